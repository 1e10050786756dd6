//! Sends urgent messages to the leader: immediately, batched with each other, or when their turn comes.

use super::{AdmissionState, SharedAdmission};
use crate::admission::clock_now;
use ledger::time::BootTime;
use std::sync::Arc;
use std::time::Duration;

/// A guard that defers urgent messages until it is dropped, so that the leader receives all changes made in the
/// meantime in one message.
pub(crate) struct Batch<'a>(&'a SharedAdmission);

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        self.0.with_state(|state| state.open_batches -= 1);
    }
}

impl SharedAdmission {
    /// Starts a batch. Never hold it across an `await`.
    pub(crate) fn batch(&self) -> Batch<'_> {
        self.lock().open_batches += 1;
        Batch(self)
    }

    /// Returns the round-trip time to a distant leader or majority; `None` if both are nearby.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.leader()?.group().decision_round_trip()
    }

    pub(in crate::admission) fn send_urgent(&self, state: &mut AdmissionState) {
        if state.holder.is_urgent() {
            self.send_contact(state);
        }
        if state.holder.is_urgent() {
            self.paced_send.notify_one();
        }
    }

    fn urgent_due(&self, now: BootTime) -> Option<BootTime> {
        let state = self.lock();
        state.holder.next_message_due(now).filter(|_| state.holder.is_urgent())
    }

    /// Sends the urgent messages that had to keep their spacing from the previous one.
    pub(in crate::admission) async fn send_paced(self: Arc<Self>) {
        loop {
            self.paced_send.notified().await;
            let now = clock_now();
            let Some(due) = self.urgent_due(now) else { continue };
            tokio::time::sleep(Duration::from_micros(due.0.saturating_sub(now.0))).await;
            self.send_urgent(&mut self.lock());
        }
    }
}
