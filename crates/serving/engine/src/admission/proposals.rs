//! Proposes the ledger changes that a client's request needs before it can be admitted, such as starting its session.

use super::waiting::SharedAdmission;
use super::{LEADER_WAIT_TIMEOUT, Rejection, clock_now};
use ledger::entry::{Op, Outcome};
use raft::ProposeError;
use std::time::Duration;
use tokio::time::Instant;

const RETRY_DELAY: Duration = Duration::from_millis(50);

impl SharedAdmission {
    /// Proposes `ops`, and waits for a new leader if there is none, as a request for capacity would. The operations
    /// must be idempotent, because a failed attempt might have been applied.
    pub(super) async fn propose_for_request(&self, ops: Vec<Op>) -> Result<Vec<Outcome>, Rejection> {
        let unavailable = || Rejection::Unavailable { retry_after: Duration::from_secs(1) };
        let leader = self.leader().ok_or_else(unavailable)?;
        let deadline = Instant::now() + LEADER_WAIT_TIMEOUT;
        loop {
            match leader.propose(ops.clone()).await {
                Ok(outcomes) => return Ok(outcomes),
                Err(ProposeError::Stopped(_)) => return Err(unavailable()),
                Err(ProposeError::NotLeader { .. } | ProposeError::Indeterminate) => {}
            }
            if Instant::now() >= deadline || self.lock().holder.is_partitioned(clock_now()) {
                return Err(unavailable());
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
