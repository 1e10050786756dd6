//! Counts past requests toward quotas and budgets, and keeps one team near its budget.

use crate::client::Client;
use crate::company::TIGHT_TEAM;
use crate::error::DemoError;
use admin_api::limits::quotas::ScopeQuotas;
use gateway_config::calendar::Calendar;
use ledger::entry::Op;
use ledger::model::{CountedQuotas, QuotaKind, Scope, Spend, TenantLimits, Windows};
use raft::Leader;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use store::identity::Caller;

const DOLLAR: u64 = 1_000_000_000;
/// The share of its budget that [`TIGHT_TEAM`] has spent, in percent.
const TIGHT_PERCENT: u64 = 96;

/// The usage of past requests that falls into the current and previous periods of their quotas.
pub(crate) struct Charges {
    calendar: Calendar,
    current: Windows,
    /// The usage by owner, quota and period number.
    amounts: BTreeMap<(Scope, QuotaKind, u64), (TenantLimits, u64)>,
}

impl Charges {
    pub(crate) fn new(calendar: Calendar) -> Self {
        Self { current: calendar.windows(base::clock::wall_us()), calendar, amounts: BTreeMap::new() }
    }

    /// Adds an attempt that started at `at_us`. Returns the quotas that it counts toward, for its usage record.
    pub(crate) fn add(&mut self, caller: &Caller, at_us: u64, spend: Spend) -> CountedQuotas {
        let mut counted = CountedQuotas { windows: self.calendar.windows(at_us), ..CountedQuotas::default() };
        for tenant in caller.tenants.iter() {
            for (kind, _) in tenant.quotas.iter() {
                let window = counted.windows.number_for(kind);
                if window + 1 >= self.current.number_for(kind) {
                    counted.quotas |= CountedQuotas::bit(tenant.scope.kind, kind);
                    let (_, amount) = self.amounts.entry((tenant.scope, kind, window)).or_insert((*tenant, 0));
                    *amount += kind.units_for_request(spend);
                }
            }
        }
        counted
    }

    /// Adds the usage to the cluster's counters.
    pub(crate) async fn apply(self, leader: &Leader) -> Result<(), DemoError> {
        // Unlike a manual adjustment, this operation counts usage that also has usage records.
        let charge = |((_, kind, window), (limits, amount)): (_, (_, u64))| Op::RepriceQuota {
            limits,
            kind,
            window,
            delta: amount.cast_signed(),
        };
        let ops: Vec<Op> = self.amounts.into_iter().map(charge).collect();
        for ops in ops.chunks(200) {
            leader.propose(ops.to_vec()).await.map_err(DemoError::in_step("count sample usage toward budgets"))?;
        }
        Ok(())
    }
}

/// Waits until the cluster's counters are in the current day, because usage cannot be added to a future period.
pub(crate) async fn wait_for_ledger(leader: &Leader, calendar: &Calendar) -> Result<(), DemoError> {
    let waiting = async {
        while leader.with_state(|state| state.windows().day) < calendar.windows(base::clock::wall_us()).day {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), waiting).await.map_err(DemoError::in_step("wait for the cluster"))
}

/// Sets the monthly budget of [`TIGHT_TEAM`] slightly above its spend, and returns that budget. `previous` is the
/// result of the last call. A budget that a user has changed or removed since then stays unchanged.
pub(crate) async fn tighten(client: &Client, admin_key: &str, previous: Option<u64>) -> Result<Option<u64>, DemoError> {
    let path = format!("/quotas/team:{TIGHT_TEAM}");
    let team: ScopeQuotas = match client.admin(admin_key, &format!("GET {path}"), None).await {
        Err(DemoError::Rejected { status: 404, .. }) => return Ok(previous),
        result => result?,
    };
    let budget = team.quotas.iter().find(|quota| quota.quota == "budget_nano_usd");
    let Some(budget) = budget.filter(|budget| previous.is_none_or(|previous| previous == budget.limit)) else {
        return Ok(previous);
    };
    let limit = (budget.used * 100 / TIGHT_PERCENT).next_multiple_of(DOLLAR).max(DOLLAR);
    if limit != budget.limit {
        client.change(admin_key, &format!("PUT {path}"), json!({ "budget_nano_usd": limit })).await?;
    }
    Ok(Some(limit))
}
