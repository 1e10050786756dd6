//! Clients that ask one node alone, as those behind a balancer with fixed places do: a fault of one node leaves the load of the others
//! as it was, and nobody who could ask elsewhere waits at a node that is stopped.

use super::{Generator, Mix, Step};
use crate::chance::Chance;

/// A client of one node.
#[derive(Clone, Debug)]
pub(crate) struct Bound {
    /// The node, from 1.
    pub(crate) node: u64,
    /// What it asks.
    pub(crate) mix: Mix,
    /// It comes some time after the others, once: new connections cost a busy machine more than requests do.
    pub(crate) comes_ms: Option<(u64, u64)>,
}

impl Generator for Bound {
    fn next(&mut self, chance: &mut Chance) -> Step {
        let step = self.mix.next(chance);
        match self.comes_ms.take() {
            Some((low, high)) => Step { pause: chance.millis(low, high), ..step },
            None => step,
        }
    }

    fn node(&self) -> Option<u64> {
        Some(self.node)
    }
}
