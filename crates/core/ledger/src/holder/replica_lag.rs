//! Replies that are ahead of the node's own copy of the ledger. A node that gets the leader's replies but not the log would renew its
//! lease and never learn of a revocation. So replies wait until the node has applied the log as far as they are about.

use super::{LeaseHolder, WaitId, WaitOutcome};
use crate::entry::Reply;
use crate::time::{Boot, RENEW_US};

/// For how long the node's ledger may be behind the replies: the log takes another connection. Nothing fails after this time:
/// a reply from a distant leader waits for its log entry, which was sent at the same time.
const BEHIND_US: u64 = 2 * RENEW_US;

/// Replies that wait at the most. Any may be lost: whatever matters is sent again.
const HELD_MAX: usize = 64;

/// How far the node's own ledger has come.
#[derive(Debug, Default)]
pub(super) struct ReplicaLag {
    /// None: the caller never said, and the ledger counts as up to date.
    applied: Option<u64>,
    /// An index that a reply was about and that is not applied, and since when the node may have missed something.
    awaited: Option<(u64, Boot)>,
    held: Vec<Reply>,
}

impl ReplicaLag {
    fn is_behind(&mut self, now: Boot, reply_index: u64, missed_since: Boot) -> bool {
        let Some(applied) = self.applied else { return false };
        if self.awaited.is_none_or(|(index, _)| index <= applied) {
            self.awaited = (reply_index > applied).then_some((reply_index, missed_since));
        }
        self.awaited.is_some_and(|(_, since)| now.0 > since.0 + BEHIND_US)
    }
}

impl LeaseHolder {
    /// Takes in a reply and gives the leader's decisions on waiting requests. While the node's ledger is behind, the reply waits.
    pub fn reply(&mut self, now: Boot, reply: &Reply) -> Vec<(WaitId, WaitOutcome)> {
        if self.replica_lag.is_behind(now, reply.index, self.unanswered_since.unwrap_or(now)) {
            if self.replica_lag.held.len() == HELD_MAX {
                self.replica_lag.held.remove(0);
            }
            self.replica_lag.held.push(reply.clone());
            return Vec::new();
        }
        self.apply_reply(now, reply)
    }

    /// Learns how far the node's own ledger has come, and takes in what waited for that.
    pub fn set_applied(&mut self, now: Boot, index: u64) -> Vec<(WaitId, WaitOutcome)> {
        self.replica_lag.applied = Some(index);
        let held = std::mem::take(&mut self.replica_lag.held);
        held.iter().flat_map(|reply| self.reply(now, reply)).collect()
    }
}
