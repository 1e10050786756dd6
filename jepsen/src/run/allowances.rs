//! The quotas and budgets whose remaining amounts are queried after the run.

use super::Plan;
use crate::db::NANO_USD_PER_TOKEN;
use crate::history::Tenant;
use crate::workload::Key;

/// The quotas and budgets of one API key, user or team, with the details needed to read their remaining amounts after
/// the run.
pub(super) struct Allowance {
    /// The display name of the key, user or team.
    pub(super) owner: String,
    /// The names of the keys whose usage records count toward the quotas.
    pub(super) keys: Vec<String>,
    /// The name of the API key with which the harness sends a small request after the run. The response headers of that
    /// request report how much of each quota remains.
    pub(super) probe_key: String,
    /// The model (pool name) that the harness calls after the run in order to read the remaining quotas from the
    /// response headers.
    pub(super) model: &'static str,
    /// The quotas and budgets of the key, user or team. The list is never empty.
    pub(super) quotas: Vec<Quota>,
}

/// One quota or budget.
pub(super) struct Quota {
    /// The size of the limit: tokens for a token quota, or nano-USD for a budget.
    pub(super) limit: u64,
    /// The price per token in nano-USD for a budget, or 0 for a token quota.
    pub(super) price: u64,
    /// The response header that reports the remaining amount.
    pub(super) header: &'static str,
}

/// Returns the quotas and budgets whose remaining amounts are read after the run, grouped by key, user or team. Reading
/// them takes a small request, which itself consumes quota. The list is therefore ordered so that no such request
/// changes a quota that was already read.
pub(super) fn allowances(plan: &Plan) -> Vec<Allowance> {
    let keys: Vec<Key> = plan.workloads.iter().flat_map(|workload| (workload.keys)()).collect();
    let tenants = plan.workloads.iter().flat_map(|workload| (workload.tenants)());
    // The usage records do not show which parent a moving team's request was charged to.
    let tenants = tenants.filter(|tenant| tenant.moving_team.is_none());
    let of_tenant = |tenant: Tenant| {
        let probe_key = tenant.keys.last()?.clone();
        let model = keys.iter().find(|key| key.name == probe_key)?.model;
        let quotas = quotas(Some(tenant.tokens_per_day), Some(tenant.budget_per_day), None);
        Some(Allowance { owner: tenant.title(), keys: tenant.keys, probe_key, model, quotas })
    };
    let of_key = |key: &Key| Allowance {
        owner: key.name.to_owned(),
        keys: vec![key.name.to_owned()],
        probe_key: key.name.to_owned(),
        model: key.model,
        quotas: quotas(key.tokens_per_day, key.budget_per_day, key.session_budget),
    };
    let all = keys.iter().map(of_key).chain(tenants.filter_map(of_tenant));
    all.filter(|allowance| !allowance.quotas.is_empty()).collect()
}

/// Builds a `Quota` from each argument that is set and nonzero. `tokens` is the daily token quota, `budget` is the
/// daily budget, and `session` is the session budget.
fn quotas(tokens: Option<u64>, budget: Option<u64>, session: Option<u64>) -> Vec<Quota> {
    let rows = [
        (tokens, 0, "x-tokligence-quota-remaining"),
        (budget, NANO_USD_PER_TOKEN, "x-tokligence-budget-remaining-nano-usd"),
        (session, NANO_USD_PER_TOKEN, "x-tokligence-session-remaining-nano-usd"),
    ];
    let quota = |(limit, price, header): (Option<u64>, u64, &'static str)| {
        limit.filter(|limit| *limit > 0).map(|limit| Quota { limit, price, header })
    };
    rows.into_iter().filter_map(quota).collect()
}
