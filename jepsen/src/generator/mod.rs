//! Generators, which decide each client's next operation from the seed alone, never from earlier outcomes.

mod mix;
mod outages;
mod purses;
mod registers;
mod revocation;
mod sticky;
mod team_moves;
mod waves;

pub(crate) use mix::Mix;
pub(crate) use outages::OutageGenerator;
pub(crate) use purses::PurseGenerator;
pub(crate) use registers::Registers;
pub(crate) use revocation::RevocationGenerator;
pub(crate) use sticky::StickyClient;
pub(crate) use team_moves::TeamMoves;
pub(crate) use waves::Waves;

use crate::history::Call;
use crate::rng::Rng;
use std::time::Duration;

/// One step of a test client's workload: an operation, and how long to wait before performing it.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// The time to wait before the operation.
    pub(crate) pause: Duration,
    /// The earliest time for the operation, measured from the start of the run.
    pub(crate) not_before: Option<Duration>,
    /// The operation to perform.
    pub(crate) call: Call,
}

/// A source of steps for one client.
pub(crate) trait Generator: Send {
    /// Returns the client's next step.
    fn next(&mut self, chance: &mut Rng) -> Step;

    /// Returns the ID of the node to which the client sends all operations, where IDs start at 1. If it returns `None`,
    /// a random node is chosen for each operation.
    fn node(&self) -> Option<u64> {
        None
    }
}
