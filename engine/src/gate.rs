//! Lets a request out to its upstream, or not, at the last moment: while its admission holds (rule g of the ledger) and its target may
//! be called.

use crate::admission::Admitted;
use crate::circuits::{CircuitStatus, Circuits, Probe};
use crate::routing::Target;
use std::any::Any;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// How long a connection that has carried nothing is taken for open: longer than another request takes to open one.
const SPARE_FOR_US: u64 = 10_000_000;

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
    /// Goes from a call that was late to the next one of its request.
    pub spare: Option<Box<SpareConnection>>,
}

/// A connection that was opened too late for its call.
#[derive(Debug)]
pub struct SpareConnection {
    /// Its base URL, and whether that is a supplier's, who may not be everywhere.
    to: (Box<str>, bool),
    until_us: u64,
    /// reqwest does not name its type. The lock only lets a request that has it be shared.
    connection: Mutex<Box<dyn Any + Send>>,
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
        let hold = Hold { admitted: Some(admitted), passed: Passed::NotYet, probe, circuits, target, spare: None };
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

    /// Leaves a connection to a base URL here, for the next call.
    pub(crate) fn leave_connection(&self, base: Box<str>, connection: impl Any + Send) {
        let mut hold = self.lock();
        let (to, until_us) = ((base, hold.target.supplier.is_some()), base::clock::boot_us() + SPARE_FOR_US);
        hold.spare = Some(Box::new(SpareConnection { to, until_us, connection: Mutex::new(Box::new(connection)) }));
    }

    /// Takes the one that the call before has left, if it leads there.
    pub(crate) fn take_connection<C: Any>(&self, base: &str) -> Option<C> {
        let mut hold = self.lock();
        let SpareConnection { to, until_us, connection } = *hold.spare.take()?;
        let fits = (&*to.0, to.1) == (base, hold.target.supplier.is_some()) && base::clock::boot_us() < until_us;
        connection.into_inner().ok().filter(|_| fits)?.downcast().ok().map(|connection| *connection)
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
