//! The final check before a request is sent upstream: its admission must still be valid, and its target must still be
//! callable.

use crate::admission::{AdmissionPermit, renewal};
use crate::routing::circuits::{CircuitStatus, Circuits, Probe};
use crate::routing::{Cause, Target, UnprocessedReason};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;

/// The check that runs immediately before a request is sent upstream. It verifies that the request's admission has not
/// expired and that the target's circuit breaker still allows the call.
#[derive(Clone, Debug)]
pub struct SendGate(Arc<Mutex<GateState>>);

/// The admission permit, target and circuit breaker state that `SendGate` checks before a request is sent upstream. It
/// is kept until the upstream request has finished.
#[derive(Debug)]
pub struct GateState {
    /// The request's admission, or `None` after the upstream request has finished.
    pub permit: Option<AdmissionPermit>,
    pub status: GateStatus,
    /// The permission to send this request as a recovery probe while the target's circuit breaker is open, or `None`
    /// for an ordinary request.
    pub probe: Option<Probe>,
    pub circuits: Circuits,
    pub target: Arc<Target>,
    /// Whether the request's failure must not count toward the circuit breaker.
    pub is_failure_excluded: bool,
    /// Whether the upstream closed the connection too soon to have read the request.
    pub is_unread: bool,
    /// Whether the request continues an attempt that has already passed its own gate.
    is_follow_up: bool,
}

/// The result of the final admission and circuit breaker check that runs just before a request is sent upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateStatus {
    /// The final check before sending has not run yet.
    Pending,
    /// The check passed, so the request was sent upstream.
    Passed,
    /// The admission has expired, so the request must be admitted again.
    Expired,
    /// The target's circuit opened after the request was admitted.
    CircuitOpen,
    /// The request was sent, but the upstream provably did not process it.
    Unprocessed(UnprocessedReason),
}

impl GateState {
    fn may_call(&self) -> bool {
        match &self.probe {
            Some(probe) => probe.may_send(),
            None => self.circuits.status(&self.target.name) == CircuitStatus::Closed,
        }
    }
}

impl SendGate {
    /// Creates the pre-send check for an admitted request to `target`, in the `Pending` state. `probe` allows the
    /// request even though the target's circuit breaker is open.
    pub fn new(permit: AdmissionPermit, (target, probe): (Arc<Target>, Option<Probe>), circuits: Circuits) -> Self {
        let state = GateState {
            permit: Some(permit),
            status: GateStatus::Pending,
            probe,
            circuits,
            target,
            is_failure_excluded: false,
            is_unread: false,
            is_follow_up: false,
        };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Returns the gate for a further HTTP request of the attempt that passed this gate. The new gate is open, because
    /// the attempt was admitted as a whole, and it does not change the attempt's status.
    pub(crate) fn for_follow_up(&self) -> Self {
        let first = self.lock();
        Self(Arc::new(Mutex::new(GateState {
            permit: None,
            status: GateStatus::Pending,
            probe: None,
            circuits: first.circuits.clone(),
            target: first.target.clone(),
            is_failure_excluded: false,
            is_unread: false,
            is_follow_up: first.status == GateStatus::Passed,
        })))
    }

    /// Checks that the request's admission is still valid and that the circuit breaker allows the call. Returns whether
    /// the request may be sent, and records the result in the gate's status. Call this immediately before writing the
    /// request headers.
    pub fn try_pass(&self) -> bool {
        let mut state = self.lock();
        state.status = match state.may_call() {
            _ if state.is_follow_up => GateStatus::Passed,
            false => GateStatus::CircuitOpen,
            true if state.permit.as_mut().is_some_and(AdmissionPermit::may_send) => GateStatus::Passed,
            true => GateStatus::Expired,
        };
        state.status == GateStatus::Passed
    }

    /// Returns whether the request can no longer be sent, because its admission has expired or the target's circuit
    /// breaker has opened. If so, also records the reason in the gate's status.
    pub(crate) fn has_closed(&self) -> bool {
        let state = self.lock();
        let is_open = state.may_call() && state.permit.as_ref().is_some_and(AdmissionPermit::is_fully_valid);
        drop(state);
        !is_open && !self.try_pass()
    }

    /// Works like [`Self::try_pass`] for a request that counts as sent only if the provider responds, such as a
    /// WebSocket handshake. Call [`Self::mark_sent_unchecked`] when the response arrives.
    pub(crate) fn try_start(&self) -> bool {
        let mut state = self.lock();
        let is_open = state.may_call() && state.permit.as_mut().is_some_and(AdmissionPermit::confirm);
        drop(state);
        is_open || self.try_pass()
    }

    /// Works like [`AdmissionPermit::hold_during`] for the permit of this gate.
    pub(crate) async fn hold_during<T>(&self, step: impl Future<Output = T> + Unpin) -> T {
        renewal::run_step(step, || self.lock().permit.iter_mut().for_each(AdmissionPermit::count_as_spent)).await
    }

    /// Records that the upstream did not process the request. Such a request is not charged and gets no usage record.
    pub(crate) fn mark_unprocessed(&self, reason: UnprocessedReason) {
        let mut state = self.lock();
        state.permit.iter_mut().for_each(AdmissionPermit::mark_unprocessed);
        state.status = GateStatus::Unprocessed(reason);
    }

    /// Stops resending a request that the upstream keeps refusing without processing it, and records a connection
    /// failure for the target.
    pub fn give_up_resending(&self) {
        let mut state = self.lock();
        let message = match state.status {
            GateStatus::Unprocessed(UnprocessedReason::ConnectionClosing) => {
                "the server keeps closing connections (GOAWAY)"
            }
            GateStatus::Unprocessed(UnprocessedReason::StreamRefused) => {
                "the server keeps rejecting streams (REFUSED_STREAM)"
            }
            _ => return,
        };
        state.target.failures.record_failure(Cause::Connection, message.to_owned());
        state.status = GateStatus::Pending;
    }

    /// Excludes this request's failure from the circuit breaker's count. Used when the request may have caused the
    /// failure, and when one broken connection fails several requests.
    pub fn exclude_failure(&self) {
        self.lock().is_failure_excluded = true;
    }

    /// Marks the request as sent without checking its admission or the circuit breaker. Use this when the provider has
    /// already responded, e.g. through its batch service or by accepting a WebSocket connection.
    ///
    /// The checks are skipped because the request's usage must be recorded in any case.
    pub fn mark_sent_unchecked(&self) {
        let mut state = self.lock();
        state.permit.iter_mut().for_each(AdmissionPermit::mark_responded);
        state.status = GateStatus::Passed;
    }

    pub fn lock(&self) -> MutexGuard<'_, GateState> {
        self.0.lock()
    }
}
