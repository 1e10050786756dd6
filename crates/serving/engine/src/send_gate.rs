//! The final check before a request is sent upstream: its admission must still be valid (ledger rule g), and its target
//! must still be callable.

use crate::admission::Admitted;
use crate::circuits::{CircuitStatus, Circuits, Probe};
use crate::routing::{Cause, Target, Unprocessed};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;

/// The final check that a request must pass before it is sent.
#[derive(Clone, Debug)]
pub struct Gate(Arc<Mutex<Hold>>);

/// The state that a request needs to pass the gate. It is kept until the upstream request has finished.
#[derive(Debug)]
pub struct Hold {
    /// The request's admission, or `None` after the upstream request has finished.
    pub admitted: Option<Admitted>,
    pub passed: Passed,
    /// Permission to call a target whose circuit is open.
    pub probe: Option<Probe>,
    pub circuits: Circuits,
    pub target: Arc<Target>,
    /// Whether the request failed together with another one that has already counted toward the circuit breaker.
    pub is_duplicate_failure: bool,
}

/// The result of a request's check at the gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passed {
    /// The request has not reached the gate yet.
    NotYet,
    /// The request has been sent.
    Yes,
    /// The admission has expired, so the request must be admitted again.
    TooLate,
    /// The target's circuit opened after the request was admitted.
    Barred,
    /// The request was sent, but the upstream provably did not process it.
    Unprocessed(Unprocessed),
}

impl Hold {
    fn may_call(&self) -> bool {
        match &self.probe {
            Some(probe) => probe.may_go(),
            None => self.circuits.status(&self.target.name) == CircuitStatus::Closed,
        }
    }
}

impl Gate {
    /// Creates a gate that the request has not reached yet.
    pub fn new(admitted: Admitted, (target, probe): (Arc<Target>, Option<Probe>), circuits: Circuits) -> Self {
        let hold = Hold {
            admitted: Some(admitted),
            passed: Passed::NotYet,
            probe,
            circuits,
            target,
            is_duplicate_failure: false,
        };
        Self(Arc::new(Mutex::new(hold)))
    }

    /// Returns whether the request may be sent, and records the result. Call this immediately before writing the
    /// request head.
    pub fn pass(&self) -> bool {
        let mut hold = self.lock();
        hold.passed = match hold.may_call() {
            false => Passed::Barred,
            true if hold.admitted.as_mut().is_some_and(Admitted::may_send) => Passed::Yes,
            true => Passed::TooLate,
        };
        hold.passed == Passed::Yes
    }

    /// Checks in advance whether the request can no longer pass. If so, the request is recorded as stopped at the gate.
    pub(crate) fn has_closed(&self) -> bool {
        let hold = self.lock();
        let is_open = hold.may_call() && hold.admitted.as_ref().is_some_and(Admitted::is_all_in_time);
        drop(hold);
        !is_open && !self.pass()
    }

    /// Records that the upstream did not process the request. It is not charged, and gets no usage record.
    pub(crate) fn note_unprocessed(&self, why: Unprocessed) {
        let mut hold = self.lock();
        hold.admitted.iter_mut().for_each(Admitted::note_unprocessed);
        hold.passed = Passed::Unprocessed(why);
    }

    /// Gives up on a request that the upstream keeps rejecting without processing it. This counts as a connection
    /// failure.
    pub fn give_up_resending(&self) {
        let mut hold = self.lock();
        let message = match hold.passed {
            Passed::Unprocessed(Unprocessed::ConnectionClosing) => "the server keeps closing connections (GOAWAY)",
            Passed::Unprocessed(Unprocessed::StreamRefused) => "the server keeps rejecting streams (REFUSED_STREAM)",
            _ => return,
        };
        hold.target.faults.note(Cause::Connection, message.to_owned());
        hold.passed = Passed::NotYet;
    }

    /// Keeps the request's failure from counting toward the circuit breaker, because one broken connection counts once.
    pub(crate) fn note_duplicate_failure(&self) {
        self.lock().is_duplicate_failure = true;
    }

    /// Passes a request that already has a response, from a provider's batch service or from opening a WebSocket.
    ///
    /// The checks are skipped because the request's usage must be recorded in any case.
    pub fn pass_answered(&self) {
        let mut hold = self.lock();
        hold.admitted.iter_mut().for_each(Admitted::note_answered);
        hold.passed = Passed::Yes;
    }

    pub fn lock(&self) -> MutexGuard<'_, Hold> {
        self.0.lock()
    }
}
