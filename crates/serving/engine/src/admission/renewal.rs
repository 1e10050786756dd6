//! Renewal of an admission that expired before its request was sent (decision 0050).

use super::{Admission, AdmissionPermit};
use ledger::holder::LeaseHolder;
use ledger::model::{Spend, TenantLimits};
use parking_lot::Mutex;
use std::sync::Arc;

/// An unused admission that is exchanged for a new one.
///
/// It is released under the same lock as the new one is requested, so both reach the leader in one message and no other
/// request can take the capacity in between. Clones share it.
#[derive(Clone, Debug)]
pub struct ExpiredAdmission(Arc<Mutex<Option<AdmissionPermit>>>);

impl ExpiredAdmission {
    /// Wraps an admission whose request the upstream has not processed.
    pub fn new(mut admitted: AdmissionPermit) -> Self {
        admitted.mark_unprocessed();
        Self(Arc::new(Mutex::new(Some(admitted))))
    }

    /// Releases the capacity, unless that was already done. The caller holds the lease holder's lock.
    pub(super) fn release(&self, holder: &mut LeaseHolder) {
        let mut next = self.0.lock().take();
        while let Some(mut admitted) = next {
            if let Some((_, ticket)) = admitted.ticket.take() {
                holder.release(ticket);
            }
            next = admitted.target_permit.take().map(|target_permit| *target_permit);
        }
    }
}

impl Admission {
    /// Returns whether a request needs more than half the burst of a rate limit of its pool or its caller.
    ///
    /// Nothing is refunded to a bucket that was full (rule f), so renewing such a request would have to wait for the
    /// bucket to refill.
    pub fn is_slow_to_renew(&self, pool: &str, tenants: &[TenantLimits], spend: Spend) -> bool {
        let Some(leader) = self.shared.as_ref().and_then(|shared| shared.leader()) else { return false };
        let now = leader.stamp();
        let pool_rates = leader.with_state(|state| state.pool(pool, now)).map(|view| view.terms.limits.rates());
        let all_rates = tenants.iter().map(TenantLimits::rates).chain(pool_rates);
        let mut charges = all_rates.flat_map(|rates| rates.into_iter().zip(spend.rates(1)));
        charges.any(|(limit, units)| limit.is_some_and(|limit| units > limit.burst / 2))
    }
}

impl AdmissionPermit {
    /// Records that the upstream provably did not process the request, so dropping the admission refunds all of it.
    pub(crate) fn mark_unprocessed(&mut self) {
        self.set_sent(false);
    }
}
