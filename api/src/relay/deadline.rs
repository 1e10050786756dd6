//! The deadline of a stream.
//!
//! An active stream may outlast other requests as long as a majority confirms its node. A lost node's reservations are
//! released to others after a timeout, and none of its streams may still be running upstream by then.

use engine::limit_status::Board;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The time for which a confirmation by the majority extends the deadline.
const HOLDS: Duration = Duration::from_secs(5);

/// The time at which a stream must end.
#[derive(Clone)]
pub(crate) struct Deadline {
    at: Instant,
    /// The source of the majority's confirmation, or `None` if the deadline cannot be extended.
    board: Option<Arc<dyn Board>>,
}

impl Deadline {
    pub(crate) fn new(at: Instant, board: Option<Arc<dyn Board>>) -> Self {
        Self { at, board }
    }

    /// Returns the current deadline.
    pub(crate) fn at(&self) -> Instant {
        self.at
    }

    /// Returns whether the deadline has passed, after extending it if possible.
    pub(crate) fn is_over(&mut self, now: Instant) -> bool {
        if now >= self.at && self.board.as_ref().is_some_and(|board| board.is_confirmed()) {
            self.at = now + HOLDS;
        }
        now >= self.at
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::limit_status::Blank;

    struct Alone;

    impl Board for Alone {
        fn is_confirmed(&self) -> bool {
            false
        }
    }

    #[test]
    fn a_stream_continues_while_the_cluster_confirms_its_node() {
        let now = Instant::now();
        let boards: [(Option<Arc<dyn Board>>, bool); 3] =
            [(None, true), (Some(Arc::new(Alone)), true), (Some(Arc::new(Blank)), false)];
        for (board, ends) in boards {
            let mut deadline = Deadline::new(now + HOLDS, board);
            assert!(!deadline.is_over(now));
            assert_eq!(deadline.is_over(now + HOLDS), ends);
            assert_eq!(deadline.at(), if ends { now + HOLDS } else { now + 2 * HOLDS });
        }
    }
}
