//! The deadline of a stream.
//!
//! An active stream may run past its deadline as long as this node is in contact with a Raft majority. If a node loses
//! contact, the cluster gives its reserved capacity to other nodes after a timeout, so its streams must have ended by
//! then.

use engine::admission::limit_status::LimitStatus;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The time added to a stream's deadline whenever it expires while this node is still in contact with a Raft majority.
const DEADLINE_EXTENSION: Duration = Duration::from_secs(5);

/// The time at which a stream must end.
#[derive(Clone)]
pub(crate) struct Deadline {
    at: Instant,
    /// Used to check that this node is still in contact with a Raft majority, which is required to extend the deadline.
    /// `None` if the deadline cannot be extended.
    limit_status: Option<Arc<dyn LimitStatus>>,
}

impl Deadline {
    pub(crate) fn new(at: Instant, limit_status: Option<Arc<dyn LimitStatus>>) -> Self {
        Self { at, limit_status }
    }

    /// Returns the current deadline.
    pub(crate) fn expires_at(&self) -> Instant {
        self.at
    }

    /// Returns whether the deadline has passed, after extending it if possible.
    pub(crate) fn has_expired(&mut self, now: Instant) -> bool {
        if now >= self.at && self.limit_status.as_ref().is_some_and(|limit_status| limit_status.is_confirmed()) {
            self.at = now + DEADLINE_EXTENSION;
        }
        now >= self.at
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::admission::limit_status::NoLimits;

    struct IsolatedNode;

    impl LimitStatus for IsolatedNode {
        fn is_confirmed(&self) -> bool {
            false
        }
    }

    #[test]
    fn a_stream_continues_while_the_cluster_confirms_its_node() {
        let now = Instant::now();
        let boards: [(Option<Arc<dyn LimitStatus>>, bool); 3] =
            [(None, true), (Some(Arc::new(IsolatedNode)), true), (Some(Arc::new(NoLimits)), false)];
        for (board, ends) in boards {
            let mut deadline = Deadline::new(now + DEADLINE_EXTENSION, board);
            assert!(!deadline.has_expired(now));
            assert_eq!(deadline.has_expired(now + DEADLINE_EXTENSION), ends);
            assert_eq!(
                deadline.expires_at(),
                if ends { now + DEADLINE_EXTENSION } else { now + 2 * DEADLINE_EXTENSION }
            );
        }
    }
}
