//! Generates moves of one team between two parents.

use super::{Generator, Step};
use crate::history::Call;
use crate::rng::Rng;

/// Moves a team back and forth every few seconds.
#[derive(Clone, Debug)]
pub(crate) struct TeamMoves {
    team: &'static str,
    parents: [&'static str; 2],
    moves: usize,
}

impl TeamMoves {
    /// Creates the generator for a team that starts below the first of `parents`.
    pub(crate) fn new(team: &'static str, parents: [&'static str; 2]) -> Self {
        Self { team, parents, moves: 0 }
    }
}

impl Generator for TeamMoves {
    fn next(&mut self, rng: &mut Rng) -> Step {
        self.moves += 1;
        // The first move comes before the parents' budgets are exhausted.
        let pause = if self.moves == 1 { rng.millis(1_500, 2_500) } else { rng.millis(3_000, 7_000) };
        let call = Call::MoveTeam { team: self.team.to_owned(), parent: self.parents[self.moves % 2].to_owned() };
        Step { pause, not_before: None, call }
    }
}
