//! The quotas and budgets whose remaining amounts are queried after the run.

use super::Plan;
use crate::db::NANO_USD_PER_TOKEN;
use crate::history::Tenant;
use crate::workload::Key;

/// The quotas of a key, a user or a team.
pub(super) struct Allowance {
    /// The display name of the key, user or team.
    pub(super) owner: String,
    /// The names of the keys whose usage records count toward the quotas.
    pub(super) keys: Vec<String>,
    /// The name of the key that is used to query the remaining amounts.
    pub(super) probe_key: String,
    /// The pool that receives the query.
    pub(super) model: &'static str,
    /// The quotas. The list is never empty.
    pub(super) quotas: Vec<Quota>,
}

/// One quota or budget.
pub(super) struct Quota {
    /// The amount that the quota allows.
    pub(super) limit: u64,
    /// The price per token in nano-USD for a budget, or 0 for a token quota.
    pub(super) price: u64,
    /// The response header that reports the remaining amount.
    pub(super) header: &'static str,
}

/// Returns the allowances of a run, ordered so that no query consumes a quota that was queried earlier.
pub(super) fn allowances(plan: &Plan) -> Vec<Allowance> {
    let keys: Vec<Key> = plan.workloads.iter().flat_map(|workload| (workload.keys)()).collect();
    let tenants = plan.workloads.iter().flat_map(|workload| (workload.tenants)());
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

/// Returns a quota for each limit that is set and nonzero.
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
