//! The monthly budgets of the teams in the table.

use super::selection::Selection;
use admin_api::limits::quotas::{self, ListQuotasQuery, QuotaStatus};
use admin_api::spend::usage_summary::UsageGroup;
use std::collections::HashMap;

/// The monthly budgets by team ID.
pub(super) type Budgets = HashMap<String, QuotaStatus>;

/// The cursor before the first team. The list of quotas has all keys and users first.
const FIRST_TEAM_CURSOR: &str = "user:ffffffffffffffffffffffffffffffff";
/// The maximum number of pages to read, each with 500 teams.
const PAGES_MAX: usize = 4;

/// Returns `None` unless the table shows this month's spend by team. The spend must be unfiltered, because a budget
/// applies to all of a team's requests.
pub(super) async fn fetch(selection: &Selection<'_>, teams: &[UsageGroup]) -> Option<Budgets> {
    let Selection { view, period, by, .. } = selection;
    if by.name != "team" || !period.is_this_month() || selection.filters().any(|(by, _)| by.name != "team") {
        return None;
    }
    let monthly = |scope: &str, quotas: Vec<QuotaStatus>| {
        let budget = quotas.into_iter().find(|quota| quota.quota == "budget_nano_usd" && quota.limit > 0);
        Some((scope.strip_prefix("team:")?.to_owned(), budget?))
    };
    let mut budgets = Budgets::new();
    // A team lead cannot list all quotas, or read the quotas of a team that has moved to another parent.
    if view.is_lead() {
        let scopes: Vec<String> = teams.iter().filter_map(|team| Some(format!("team:{}", team.of.as_ref()?))).collect();
        for scope in &scopes {
            if let Ok(team) = view.admin.fetch(quotas::GET.request().at(scope)).await {
                budgets.extend(monthly(scope, team.quotas));
            }
        }
        return (!scopes.is_empty()).then_some(budgets);
    }
    let mut after = Some(FIRST_TEAM_CURSOR.to_owned());
    for _ in 0..PAGES_MAX {
        let page = view.admin.fetch_optional(quotas::LIST.with_query(&ListQuotasQuery { after, near: None })).await?;
        budgets.extend(page.scopes.into_iter().filter_map(|entry| monthly(&entry.scope, entry.quotas)));
        after = page.next.filter(|next| next.starts_with("team:"));
        if after.is_none() {
            break;
        }
    }
    Some(budgets)
}
