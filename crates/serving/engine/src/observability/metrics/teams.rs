//! The team names and budgets for the team metrics. A background job reads them, so that neither a request nor a scrape
//! waits for the database.

use super::text::Family;
use ledger::model::TeamId;
use std::collections::HashMap;
use std::sync::Arc;
use store::identity::Dollars;

/// The names of all teams at one point in time.
#[derive(Debug, Default)]
pub struct TeamNames {
    /// The name of each team, by ID.
    pub by_id: HashMap<TeamId, Arc<str>>,
    /// The boot clock time at which the database read started. A team that was in use before this time and is not
    /// listed has been deleted.
    pub read_at_us: u64,
}

/// The state of one team budget.
#[derive(Clone, Debug)]
pub struct TeamBudget {
    pub team: Arc<str>,
    /// The period after which the budget resets, such as `month`.
    pub window: &'static str,
    /// The comma-separated models of a per-model budget. It is empty for a budget that covers all models.
    pub models: Arc<str>,
    pub limit_nano_usd: u64,
    pub remaining_nano_usd: u64,
}

/// The teams and their exported budgets.
#[derive(Debug, Default)]
pub(super) struct TeamSnapshot {
    pub(super) names: Arc<TeamNames>,
    budgets: Vec<TeamBudget>,
    pub(super) omits_budgets: bool,
}

impl TeamSnapshot {
    /// Keeps the `max_budgets` budgets that have the smallest share remaining, because alerts are about those budgets.
    pub(super) fn new(names: Arc<TeamNames>, mut budgets: Vec<TeamBudget>, max_budgets: usize) -> Self {
        let omits_budgets = budgets.len() > max_budgets;
        if omits_budgets {
            budgets.sort_by_key(|budget| {
                u128::from(budget.remaining_nano_usd) * 1_000_000 / u128::from(budget.limit_nano_usd.max(1))
            });
            budgets.truncate(max_budgets);
        }
        Self { names, budgets, omits_budgets }
    }

    pub(super) fn write_budgets(&self, out: &mut Vec<u8>) {
        let help = "Amount of each team budget, in USD. Every node reports the same value. Requires the metrics token.";
        let mut limits = Family::gauge(out, "tokligence_team_budget_usd", help);
        for TeamBudget { team, window, models, limit_nano_usd, .. } in &self.budgets {
            limits.write_series(&[("models", models), ("team", team), ("window", window)], Dollars(*limit_nano_usd));
        }
        let help = "Remaining amount of each team budget, in USD. Every node reports the same value. Requires the \
                    metrics token.";
        let mut remaining = Family::gauge(out, "tokligence_team_budget_remaining_usd", help);
        for TeamBudget { team, window, models, remaining_nano_usd: amount, .. } in &self.budgets {
            remaining.write_series(&[("models", models), ("team", team), ("window", window)], Dollars(*amount));
        }
    }
}
