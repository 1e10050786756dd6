//! Keeps the ledger pool of each MCP server in line with the server's definition.
//!
//! The node that admits a call creates or updates the pool, so no call is admitted under limits that are older than the
//! node's own definition of the server.

use super::{Admission, Rejection};
use ledger::entry::Op;
use ledger::model::{PoolLimits, TenantLimits};
use ledger::state::State;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of proposals for one call. A proposal has no effect if another call has just changed the pool.
const PROPOSALS_MAX: usize = 3;

impl Admission {
    /// Makes sure that the ledger has the pool `name`, with the rate and concurrency limits of `server`. Returns the
    /// rest of the server's limits, which are its quotas.
    ///
    /// # Errors
    /// Returns [`Rejection::Unavailable`] if the pool needs a change that the cluster cannot make right now.
    pub(crate) async fn open_tool_pool(
        &self,
        name: &Arc<str>,
        server: TenantLimits,
        call_max: Duration,
    ) -> Result<TenantLimits, Rejection> {
        let quotas = TenantLimits { requests: None, concurrent: None, ..server };
        let Some(shared) = &self.shared else { return Ok(quotas) };
        let unavailable = || Rejection::Unavailable { retry_after: Duration::from_secs(1) };
        let leader = shared.leader().ok_or_else(unavailable)?;
        let limits = PoolLimits { requests: server.requests, concurrent: server.concurrent, ..PoolLimits::default() };
        let request_us_max = u64::try_from(call_max.as_micros()).unwrap_or(u64::MAX);
        let outdated_version = |state: &State| {
            let Some(pool) = state.pool(name, state.stamp()) else { return Some(0) };
            // A node with an old definition must not undo the change of a node with a newer one.
            let is_behind = state.tenant_limits(server.scope).is_some_and(|known| known.is_newer_than(server.version));
            (!is_behind && (pool.limits, pool.request_us_max) != (limits, request_us_max)).then_some(pool.version)
        };
        for _ in 0..PROPOSALS_MAX {
            let Some(version) = leader.with_state(outdated_version) else {
                shared.reload_pools();
                return Ok(quotas);
            };
            let change = Op::ChangePool { name: name.clone(), version, limits, request_us_max };
            shared.propose_for_request(vec![Op::SetTenant { limits: quotas }, change]).await?;
        }
        Err(unavailable())
    }

    /// Removes the pool and the circuit breaker state of the deleted MCP server `server`. If this fails, the unused
    /// pool stays in the ledger until a server with the same name is deleted.
    pub async fn remove_tool_pool(&self, server: &str) {
        let Some(leader) = self.shared.as_ref().and_then(|shared| shared.leader()) else { return };
        let name: Arc<str> = store::tool_limits::pool_name(server).into();
        let close = Op::SetCircuit { target: name.clone(), open: false, by: "MCP server deletion".into() };
        let close = leader.with_state(|state| state.circuit(&name).is_some()).then_some(close);
        if let Err(error) = leader.propose([Op::RemovePool { name }].into_iter().chain(close).collect()).await {
            tracing::warn!(server, %error, "failed to remove the limit counters of a deleted MCP server");
        }
    }
}
