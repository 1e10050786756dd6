//! Budget forecasts. If a team will exhaust its budget well before the reset at the current burn rate, a warning is
//! raised while there is still time to act.

use crate::limits::quotas::{QuotaLedger, QuotaUse};
use base::clock::{DAY_US, wall_us};
use engine::App;
use gateway_config::calendar::Calendar;
use jobs::{Job, Schedule};
use ledger::model::{QuotaWindow, Scope, ScopeKind};
use std::sync::Arc;
use std::time::Duration;
use store::format::shell_quote;

/// The `kind` of the `doctor` finding that warns that a team's budget will be exhausted before it resets.
pub(crate) const FINDING: &str = "budget_pace";

const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of teams whose budgets are forecast. Teams are taken in order of ID.
const TEAMS_MAX: usize = 2_000;
/// The maximum number of teams for which a budget warning is reported.
const LISTED_MAX: usize = 20;

/// Returns the time until `quota` is exhausted at the current burn rate, in microseconds. Returns `None` if the quota
/// resets first, never resets, is unused or already exhausted, or is less than a tenth into its current period.
pub(crate) fn exhausted_in_us(quota: &QuotaUse, now: u64) -> Option<u64> {
    let left_us = quota.resets_in_us?;
    let whole_us = period_us(quota, now)?;
    let over_us = whole_us.saturating_sub(left_us);
    let rest = quota.limit.saturating_sub(quota.used);
    if quota.used == 0 || rest == 0 || over_us < whole_us / 10 {
        return None;
    }
    let spent_us = u128::from(rest) * u128::from(over_us) / u128::from(quota.used);
    u64::try_from(spent_us).ok().filter(|spent_us| *spent_us < left_us)
}

/// Returns the usage by the end of the period at its average rate so far, or `None` if the quota never resets. At least
/// a tenth of the period counts as elapsed, because the first minutes would give an arbitrarily high rate.
pub(crate) fn forecast(quota: &QuotaUse, now: u64) -> Option<u64> {
    let whole_us = period_us(quota, now)?;
    let over_us = whole_us.saturating_sub(quota.resets_in_us?).max(whole_us / 10);
    u64::try_from(u128::from(quota.used) * u128::from(whole_us) / u128::from(over_us)).ok()
}

/// Returns the length of a quota's current period, or `None` if the quota never resets.
fn period_us(quota: &QuotaUse, now: u64) -> Option<u64> {
    match quota.kind.window() {
        QuotaWindow::Hour => Some(DAY_US / 24),
        QuotaWindow::Day => Some(DAY_US),
        QuotaWindow::Week => Some(7 * DAY_US),
        QuotaWindow::Month => {
            // The middle of a month is in the same month in every time zone.
            let middle = Calendar::utc().date(now.saturating_add(quota.resets_in_us?).saturating_sub(15 * DAY_US));
            Some(u64::try_from(middle.days_in_month()).ok()? * DAY_US)
        }
        QuotaWindow::Total => None,
    }
}

/// Starts the job that warns about team budgets that will be exhausted early. Only the leader computes the warnings,
/// but the job runs on every node so that a former leader clears its old warnings.
pub(crate) fn start(app: &Arc<App>, quotas: QuotaLedger) {
    app.jobs().schedule(
        Job::new("budget-forecast"),
        Schedule::every(POLL_INTERVAL),
        (app.clone(), quotas),
        |(app, quotas)| {
            Box::pin(async move {
                let is_leader = quotas.leader.group().leadership().borrow().is_leader;
                let warnings = if is_leader { forecast_overruns(app, quotas).await } else { Vec::new() };
                if !warnings.is_empty() || app.notices().contains_key(FINDING) {
                    app.set_notices(FINDING, warnings);
                }
                Ok(())
            })
        },
    );
}

/// The text that precedes the team's name in a budget warning. Together with `TEAM_SUFFIX`, it is used to extract the
/// name from the warning again.
const TEAM_PREFIX: &str = "At the current rate, team \"";
const TEAM_SUFFIX: &str = "\" will exhaust its ";

fn format_warning(team: &str, budget_nano_usd: u64, day: &str) -> String {
    format!("{TEAM_PREFIX}{team}{TEAM_SUFFIX}{} budget by {day}", base::format::money(budget_nano_usd))
}

/// Returns the name of the team that a budget warning is about.
pub(crate) fn team_name(warning: &str) -> Option<&str> {
    warning.strip_prefix(TEAM_PREFIX)?.rsplit_once(TEAM_SUFFIX).map(|(team, _)| team)
}

/// Returns the recommended commands for a budget warning. They include the team's name, which is extracted from the
/// text of `warning`.
pub(crate) fn recommended_commands(warning: &str) -> String {
    let team = team_name(warning).unwrap_or_default();
    format!(
        "Run `gateway usage export --by day,key --team {}` to see which keys are spending the most. To raise the \
         budget temporarily, use `gateway budget extra {}` with `--extra-usd` and `--until`",
        shell_quote(team),
        shell_quote(&format!("team:{team}"))
    )
}

async fn forecast_overruns(app: &App, quotas: &QuotaLedger) -> Vec<String> {
    let now = wall_us();
    // Teams are ordered after all keys and users.
    let before = Scope { kind: ScopeKind::User, id: [0xff; 16] };
    let all = quotas.list(Some(before), TEAMS_MAX);
    let mut found: Vec<(Scope, QuotaUse, u64)> = Vec::new();
    for (scope, uses) in all.into_iter().filter(|(scope, _)| scope.kind == ScopeKind::Team && !scope.is_mcp()) {
        let budgets = uses.into_iter().filter(|quota| {
            quota.kind.is_budget() && matches!(quota.kind.window(), QuotaWindow::Week | QuotaWindow::Month)
        });
        // A budget that runs out less than a day early is not worth a warning.
        let early = budgets.filter_map(|quota| {
            let spent_us = exhausted_in_us(&quota, now)?;
            (spent_us + DAY_US < quota.resets_in_us?).then_some((scope, quota, spent_us))
        });
        found.extend(early);
    }
    found.sort_by_key(|(.., spent_us)| *spent_us);
    found.truncate(LISTED_MAX);
    let names = app.identity.names(&found.iter().map(|(scope, ..)| *scope).collect::<Vec<_>>()).await;
    // The ledger still has the usage of per-model quotas that were deleted.
    let reported = found.iter().filter(|(scope, ..)| !scope.is_per_model() || names.contains_key(scope)).map(
        |(scope, quota, spent_us)| {
            let name = names.get(scope).cloned().unwrap_or_else(|| hex::encode(scope.id));
            // Report only the date, so that the warning does not change with every check.
            let day = quotas.calendar.date(now.saturating_add(*spent_us));
            // The name of a per-model budget is "TEAM for MODELS".
            match name.rsplit_once(" for ").filter(|_| scope.is_per_model()) {
                Some((team, models)) => {
                    format!("{} (models: {models})", format_warning(team, quota.limit, &day.to_string()))
                }
                None => format_warning(&name, quota.limit, &day.to_string()),
            }
        },
    );
    reported.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_and_its_commands_name_the_team() {
        let warning = format_warning("research", 3_000_000_000, "2026-12-26");
        assert_eq!(warning, "At the current rate, team \"research\" will exhaust its $3.00 budget by 2026-12-26");
        let advice = recommended_commands(&warning);
        assert!(advice.contains("`gateway usage export --by day,key --team research`"), "{advice}");
        assert!(advice.contains("`gateway budget extra team:research`") && !advice.contains("NAME"), "{advice}");
    }

    #[test]
    fn a_high_burn_rate_exhausts_the_budget_early() {
        // At 2026-12-11T00:00, ten of the month's 31 days have elapsed.
        let now = 1_796_947_200_000_000;
        let quota = |used: u64| QuotaUse {
            kind: QuotaWindow::Month.budget(),
            limit: 310,
            soft: false,
            window: 0,
            used,
            pending: 0,
            previous_used: 0,
            resets_in_us: Some(21 * DAY_US),
        };
        assert_eq!(exhausted_in_us(&quota(200), now), Some(5 * DAY_US + DAY_US / 2));
        assert_eq!((exhausted_in_us(&quota(100), now), exhausted_in_us(&quota(0), now)), (None, None));
        let early = QuotaUse { resets_in_us: Some(29 * DAY_US), ..quota(200) };
        assert_eq!(exhausted_in_us(&early, now), None, "two days say little");
    }
}
