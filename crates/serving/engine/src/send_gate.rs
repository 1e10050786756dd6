//! Lets a request out to its upstream, or not, at the last moment: while its admission holds (rule g of the ledger) and its target may
//! be called.

use crate::admission::Admitted;
use crate::circuits::{CircuitStatus, Circuits, Probe};
use crate::routing::{Cause, Target, Unprocessed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// What stands between a request and the wire.
#[derive(Clone, Debug)]
pub struct Gate(Arc<Mutex<Hold>>);

/// What a request needs to pass, until its call has ended.
#[derive(Debug)]
pub struct Hold {
    /// Gone once the call has ended.
    pub admitted: Option<Admitted>,
    pub passed: Passed,
    /// The right to call a target whose circuit is open.
    pub probe: Option<Probe>,
    pub circuits: Circuits,
    pub target: Arc<Target>,
    /// Whether the request failed together with another one that has already counted toward the circuit breaker.
    pub is_duplicate_failure: bool,
}

/// Whether the request went through its gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passed {
    /// It has not come to it.
    NotYet,
    /// It is on the wire.
    Yes,
    /// It came too late; it has to be admitted again.
    TooLate,
    /// The circuit of its target opened meanwhile.
    Barred,
    /// It was sent, but the upstream provably did not process it.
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
    /// A gate that nobody has come to.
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

    /// Asks, right before the request head is written, whether that may be done.
    pub fn pass(&self) -> bool {
        let mut hold = self.lock();
        hold.passed = match hold.may_call() {
            false => Passed::Barred,
            true if hold.admitted.as_mut().is_some_and(Admitted::may_send) => Passed::Yes,
            true => Passed::TooLate,
        };
        hold.passed == Passed::Yes
    }

    /// Asks ahead whether it can't be passed any more. Then the request counts as turned back here.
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

    /// Gives up on a request that the upstream keeps turning away unprocessed. That counts as a failure to connect.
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

    /// Lets a request through that has its answer, of a provider's batch service or on opening a WebSocket: whatever holds for calls by now, it has to be booked.
    pub fn pass_answered(&self) {
        let mut hold = self.lock();
        hold.admitted.iter_mut().for_each(Admitted::note_answered);
        hold.passed = Passed::Yes;
    }

    pub fn lock(&self) -> MutexGuard<'_, Hold> {
        // What is held stays right when a thread panics beside it.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
