//! The leader loop's inbox, and the limits on how long a proposal waits in it.
//!
//! A leader that loses its majority does not step down, and its loop waits for the current entry until a majority
//! returns. Proposals therefore need their own timeout.

use super::ProposeError;
use crate::group::Leadership;
use crate::network::ReplyRoutes;
use ledger::entry::{NodeMessage, Op, Outcome};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

/// The time that a proposal waits for its outcome, whether it comes from the leader or from another node.
pub(crate) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) enum Message {
    Contact(Box<NodeMessage>),
    Ops(Vec<Op>, OutcomeSender),
}

/// The channel on which the leader loop sends a proposer its result: the index of the committed log entry and the
/// outcome of each proposed operation.
pub(super) type OutcomeSender = oneshot::Sender<Result<(u64, Vec<Outcome>), ProposeError>>;

/// The leader loop's inbox. It receives this node's messages, and also other nodes' messages while this node is the
/// leader.
#[derive(Clone)]
pub(crate) struct LeaderInbox {
    sender: mpsc::UnboundedSender<Message>,
    routes: ReplyRoutes,
    leadership: watch::Receiver<Leadership>,
    /// The time at which the loop last started a round. An idle loop starts one every `IDLE_SLEEP`.
    last_round: Arc<Mutex<Instant>>,
}

impl fmt::Debug for LeaderInbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderInbox").finish_non_exhaustive()
    }
}

impl LeaderInbox {
    /// Creates an inbox, and the receiver from which the loop reads it.
    pub(super) fn new(leadership: watch::Receiver<Leadership>) -> (Self, mpsc::UnboundedReceiver<Message>) {
        let (sender, messages) = mpsc::unbounded_channel();
        let last_round = Arc::new(Mutex::new(Instant::now()));
        (Self { sender, routes: ReplyRoutes::default(), leadership, last_round }, messages)
    }

    pub(super) fn leadership(&self) -> Leadership {
        *self.leadership.borrow()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leadership().is_leader
    }

    pub(crate) fn routes(&self) -> &ReplyRoutes {
        &self.routes
    }

    /// Records that the loop is reading the inbox.
    pub(super) fn record_round(&self) {
        *self.last_round.lock() = Instant::now();
    }

    pub(crate) fn send_message(&self, contact: NodeMessage) {
        // The loop runs until the process exits, so a send error can be ignored.
        let _ = self.sender.send(Message::Contact(Box::new(contact)));
    }

    /// Proposes `ops`, and waits for at most [`PROPOSE_TIMEOUT`]. If the loop has already been blocked for that long,
    /// the proposal is rejected immediately, so that retries cannot fill the inbox.
    pub(crate) async fn propose(&self, ops: Vec<Op>) -> Result<(u64, Vec<Outcome>), ProposeError> {
        if self.last_round.lock().elapsed() >= PROPOSE_TIMEOUT {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let (sender, outcome) = oneshot::channel();
        let _ = self.sender.send(Message::Ops(ops, sender));
        match tokio::time::timeout(PROPOSE_TIMEOUT, outcome).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Err(ProposeError::Indeterminate),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn proposals_are_not_queued_until_a_blocked_loop_resumes() {
        let (inbox, mut messages) = LeaderInbox::new(watch::channel(Leadership::default()).1);
        *inbox.last_round.lock() -= PROPOSE_TIMEOUT;
        assert_eq!(inbox.propose(Vec::new()).await, Err(ProposeError::NotLeader { leader: None }));
        assert!(messages.is_empty());

        inbox.record_round();
        let respond = async {
            let Some(Message::Ops(_, sender)) = messages.recv().await else { panic!("no proposal") };
            sender.send(Ok((7, Vec::new()))).unwrap();
        };
        assert_eq!(tokio::join!(inbox.propose(Vec::new()), respond).0, Ok((7, Vec::new())));
    }
}
