//! Admits a request to a target's own limits only if the target has capacity right now, anywhere in the cluster.

use super::SharedAdmission;
use crate::admission::{Admission, AdmissionKind, AdmissionPermit, AdmissionRequest, wait_for_grant};
use ledger::holder::WaitId;
use ledger::model::{DegradedMode, PoolId, Spend};
use ledger::state::SpareCapacity;
use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The number of polls for which nodes can return unused concurrency permits, after the leader has asked for them.
const PERMIT_POLLS: u32 = 5;

/// The longest wait for capacity that exists, but that the leader has not granted, e.g. during a failover.
const WAIT_MAX: Duration = Duration::from_secs(1);

impl Admission {
    /// Admits a request provisionally, or returns `None` if its pool is full. Unlike a fixed timeout, this does not
    /// mistake a slow leader, or capacity in another node's slice, for a full pool.
    pub(in crate::admission) async fn admit_unless_full(&self, request: AdmissionRequest) -> Option<AdmissionPermit> {
        let request = AdmissionRequest { max_wait: request.max_wait.min(WAIT_MAX), ..request };
        let Some(shared) = &self.shared else {
            return self.admit(request).await.ok();
        };
        let spend = request.request.spend;
        let pool = shared.lock().pool(&request.pool)?;
        if shared.is_exhausted(&request.pool, spend) {
            return None;
        }
        let (queued, place) = match Self::admit_or_enqueue(shared, AdmissionKind::Provisional, &request).ok()? {
            ControlFlow::Break(permit) => return Some(permit),
            ControlFlow::Continue(waiting) => waiting,
        };
        let id = place.id;
        let mut grant = pin!(wait_for_grant(shared, request.max_wait, &queued, place));
        let mut permit_polls = 0;
        while permit_polls < PERMIT_POLLS {
            if let Ok(result) = tokio::time::timeout(POLL_INTERVAL, &mut grant).await {
                return result.ok();
            }
            match shared.spare_capacity(pool, spend, Some(id)) {
                SpareCapacity::Exhausted => return None,
                SpareCapacity::PermitsLeased => permit_polls += u32::from(shared.lock().holder.is_contended(pool)),
                SpareCapacity::Available => {}
            }
        }
        None
    }
}

impl SharedAdmission {
    /// Returns whether the ledger shows that the pool `name` cannot admit a request of size `spend`. The request should
    /// then spill over without queuing, which would make all nodes return their slices.
    pub(in crate::admission) fn is_exhausted(&self, name: &str, spend: Spend) -> bool {
        let pool = {
            let state = self.lock();
            // The ledger does not know what is left of a node's share.
            state.pool(name).filter(|&pool| state.holder.mode(pool) != DegradedMode::FairShare)
        };
        pool.is_some_and(|pool| self.spare_capacity(pool, spend, None) == SpareCapacity::Exhausted)
    }

    /// Waits for `grant` as long as the ledger shows that the pool `name` has capacity for a request of size `spend`.
    pub(in crate::admission) async fn wait_unless_full<T>(
        &self,
        (name, spend): (&str, Spend),
        mut grant: impl Future<Output = T> + Unpin,
    ) -> Option<T> {
        let pool = self.lock().pool(name)?;
        let until = Instant::now() + WAIT_MAX;
        while Instant::now() < until && self.spare_capacity(pool, spend, None) == SpareCapacity::Available {
            if let Ok(outcome) = tokio::time::timeout(POLL_INTERVAL, &mut grant).await {
                return Some(outcome);
            }
        }
        None
    }

    /// Reads a pool's capacity for a request from this node's copy of the ledger.
    fn spare_capacity(&self, pool: PoolId, spend: Spend, waiting: Option<WaitId>) -> SpareCapacity {
        let reservation = waiting.and_then(|id| {
            let state = self.lock();
            Some((state.holder.lease_id().node, state.holder.wait_seq(id)?))
        });
        // A request that has left the queue has its outcome already.
        let Some(leader) = self.leader().filter(|_| waiting.is_some() == reservation.is_some()) else {
            return SpareCapacity::Available;
        };
        let now = leader.ledger_time();
        leader.with_state(|state| state.spare_capacity(pool, spend, reservation, now))
    }
}
