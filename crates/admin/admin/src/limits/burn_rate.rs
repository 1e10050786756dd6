//! Whether a budget will last. Money of a team that at its present pace is spent well before it begins anew is told while there is time to do
//! something.

use crate::quotas::{QuotaLedger, QuotaUse};
use base::clock::wall_us;
use engine::App;
use jobs::{Job, Schedule};
use ledger::model::{QuotaWindow, Scope, ScopeKind};
use std::sync::Arc;
use std::time::Duration;
use store::calendar::Calendar;
use store::identity::Dollars;

/// The kind of the finding.
pub(crate) const FINDING: &str = "budget_pace";

const LOOK_EVERY: Duration = Duration::from_secs(60);
const DAY_US: u64 = 86_400_000_000;
/// Teams that are looked at, the first of them by their ids.
const TEAMS_MAX: usize = 2_000;
/// Teams that are named.
const NAMED_MAX: usize = 20;

/// In how long a quota is spent at its present pace, where that is before it begins anew. A tenth of its time has to be over first.
pub(crate) fn spent_in_us(quota: &QuotaUse, now: u64) -> Option<u64> {
    let left_us = quota.resets_in_us?;
    let whole_us = match quota.kind.window() {
        QuotaWindow::Hour => DAY_US / 24,
        QuotaWindow::Day => DAY_US,
        QuotaWindow::Week => 7 * DAY_US,
        QuotaWindow::Month => {
            // The middle of a month is in the same month in every time zone.
            let middle = Calendar::utc().date(now.saturating_add(left_us).saturating_sub(15 * DAY_US));
            u64::try_from(middle.days_in_month()).ok()? * DAY_US
        }
        QuotaWindow::Total => return None,
    };
    let over_us = whole_us.saturating_sub(left_us);
    let rest = quota.most.saturating_sub(quota.used);
    if quota.used == 0 || rest == 0 || over_us < whole_us / 10 {
        return None;
    }
    let spent_us = u128::from(rest) * u128::from(over_us) / u128::from(quota.used);
    u64::try_from(spent_us).ok().filter(|spent_us| *spent_us < left_us)
}

/// Starts the job that forecasts team budgets. It runs on every node, so that a former leader clears its findings.
pub(crate) fn start(app: &Arc<App>, quotas: QuotaLedger) {
    app.jobs().schedule(
        Job::new("budget-forecast"),
        Schedule::every(LOOK_EVERY),
        (app.clone(), quotas),
        |(app, quotas)| {
            Box::pin(async move {
                let is_leader = quotas.leader.group().leadership().borrow().is_leader;
                let told = if is_leader { too_quick(app, quotas).await } else { Vec::new() };
                if !told.is_empty() || app.notices().contains_key(FINDING) {
                    app.set_notices(FINDING, told);
                }
                Ok(())
            })
        },
    );
}

async fn too_quick(app: &App, quotas: &QuotaLedger) -> Vec<String> {
    let now = wall_us();
    // Teams come behind all keys and users.
    let before = Scope { kind: ScopeKind::User, id: [0xff; 16] };
    let all = quotas.list(Some(before), TEAMS_MAX);
    let mut found: Vec<(Scope, QuotaUse, u64)> = Vec::new();
    for (scope, uses) in all.into_iter().filter(|(scope, _)| scope.kind == ScopeKind::Team) {
        let of_money = uses.into_iter().filter(|quota| {
            quota.kind.is_money() && matches!(quota.kind.window(), QuotaWindow::Week | QuotaWindow::Month)
        });
        // Less than a day early is no matter.
        let early = of_money.filter_map(|quota| {
            let spent_us = spent_in_us(&quota, now)?;
            (spent_us + DAY_US < quota.resets_in_us?).then_some((scope, quota, spent_us))
        });
        found.extend(early);
    }
    found.sort_by_key(|(.., spent_us)| *spent_us);
    found.truncate(NAMED_MAX);
    let names = app.identity.names(&found.iter().map(|(scope, ..)| *scope).collect::<Vec<_>>()).await;
    // Of quotas for some models that are gone the ledger still has the use.
    let told = found.iter().filter(|(scope, ..)| !scope.is_of_models() || names.contains_key(scope)).map(
        |(scope, quota, spent_us)| {
            let name = names.get(scope).cloned().unwrap_or_else(|| hex::encode(scope.id));
            // By the day: what is told anew with every look is no news.
            let day = quotas.calendar.date(now.saturating_add(*spent_us));
            format!("the budget of team {name}, ${}, is spent by {day} at its present pace", Dollars(quota.most))
        },
    );
    told.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_that_is_used_too_quickly_ends_early() {
        // 2026-12-11T00:00: ten of 31 days are over.
        let now = 1_796_947_200_000_000;
        let quota = |used: u64| QuotaUse {
            kind: QuotaWindow::Month.money(),
            most: 310,
            soft: false,
            window: 0,
            used,
            pending: 0,
            used_before: 0,
            resets_in_us: Some(21 * DAY_US),
        };
        assert_eq!(spent_in_us(&quota(200), now), Some(5 * DAY_US + DAY_US / 2));
        assert_eq!((spent_in_us(&quota(100), now), spent_in_us(&quota(0), now)), (None, None));
        let early = QuotaUse { resets_in_us: Some(29 * DAY_US), ..quota(200) };
        assert_eq!(spent_in_us(&early, now), None, "two days say little");
    }
}
