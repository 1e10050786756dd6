//! Renewal of an admission that expired before its request was sent.

use super::{Admission, AdmissionPermit};
use ledger::holder::LeaseHolder;
use ledger::model::{Spend, TenantLimits};
use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// The longest time for which a slow step keeps a permit provisional. It covers the handshakes with a distant provider.
const PROVISIONAL_TIME_MAX: Duration = Duration::from_secs(1);

/// An admission permit that expired before its request was sent, and that is about to be replaced by a new one.
///
/// The old permit is released and the new permit is requested under one lock. Both changes therefore reach the leader
/// in one message, and no other request can take the capacity in between. Clones share the same permit.
#[derive(Clone, Debug)]
pub struct ExpiredAdmission(Arc<Mutex<Option<AdmissionPermit>>>);

impl ExpiredAdmission {
    /// Wraps an expired permit whose request the upstream has not processed. Its reservation will be refunded in full.
    pub fn new(mut admitted: AdmissionPermit) -> Self {
        admitted.mark_unprocessed();
        Self(Arc::new(Mutex::new(Some(admitted))))
    }

    /// Returns the capacity that the expired permit reserved, including any capacity reserved at the target, to this
    /// node's lease `holder`. Does nothing if the permit was already released.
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
    /// Returns whether a request that needs `spend` takes more than half the burst size of any rate limit of the model
    /// (`pool`) or the caller (`tenants`).
    pub fn takes_most_of_a_burst(&self, pool: &str, tenants: &[TenantLimits], spend: Spend) -> bool {
        let Some(leader) = self.shared.as_ref().and_then(|shared| shared.leader()) else { return false };
        let now = leader.ledger_time();
        let limits = leader.with_state(|state| state.pool(pool, now)).map(|view| view.terms.limits);
        ledger::holder::takes_most_of_a_burst(limits.unwrap_or_default(), tenants, spend)
    }
}

impl AdmissionPermit {
    /// Waits for a step that can hang before the request is sent, such as opening a connection.
    ///
    /// The units of a provisional permit keep their buckets from refilling, so requests to an unreachable target could
    /// block all other requests. If the step takes more than a second, the units therefore count as spent.
    pub async fn hold_during<T>(&mut self, step: impl Future<Output = T> + Unpin) -> T {
        run_step(step, || self.count_as_spent()).await
    }

    /// Lets the buckets refill the units of this permit, even if it has expired.
    pub(crate) fn count_as_spent(&mut self) {
        let target_ticket = self.target_permit.as_mut().and_then(|permit| permit.ticket.as_mut());
        for (shared, ticket) in self.ticket.iter_mut().chain(target_ticket) {
            shared.with_state(|state| state.holder.confirm(ticket));
        }
    }

    /// Records that the upstream provably did not process the request, so that dropping this permit refunds its whole
    /// reservation.
    pub(crate) fn mark_unprocessed(&mut self) {
        self.set_sent(false);
    }
}

/// Runs a step that precedes the sending of a request, and calls `on_hang` if it takes more than a second.
pub(crate) async fn run_step<T>(mut step: impl Future<Output = T> + Unpin, on_hang: impl FnOnce()) -> T {
    // Most steps do not wait, and then need no timer.
    if let Poll::Ready(output) = poll_fn(|context| Poll::Ready(Pin::new(&mut step).poll(context))).await {
        return output;
    }
    if let Ok(output) = tokio::time::timeout(PROVISIONAL_TIME_MAX, &mut step).await {
        return output;
    }
    on_hang();
    step.await
}
