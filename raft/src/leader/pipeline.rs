//! Keeps several log entries in flight when a commit takes a long round trip.
//!
//! The policy plans each entry against the ledger state after the previous entry. To avoid waiting for that entry's
//! commit, the leader applies its entries to a private copy of the ledger as it proposes them, and holds the replies
//! back.
//!
//! A reply is released only when its entry and all earlier entries were committed at exactly the predicted log
//! positions. The same log produces the same ledger (L9), so the reply then describes committed state. Otherwise, the
//! replies are dropped, which nodes handle like any lost message (decision 0006).

use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use ledger::entry::{ApplyResult, Entry, LogPos, Reply};
use ledger::state::State;
use tokio::time::Instant;

use super::PendingOps;
use crate::group::{ConsensusError, Group};
use crate::replica::Replica;

/// The number of entries per round trip. A message waits at most this fraction of a round trip for the next entry.
const ENTRIES_PER_ROUND_TRIP: u32 = 8;

/// The limit on entries in flight. Messages are batched while it is reached, e.g. when a disk stalls.
const IN_FLIGHT_MAX: usize = 2 * ENTRIES_PER_ROUND_TRIP as usize;

/// The number of log entries between calls to `cache_digest` on the copy. The copy tracks changed rows for its digest
/// until that call.
const ENTRIES_PER_DIGEST: u64 = 64;

/// An entry whose proposal has completed.
pub(super) struct CompletedEntry {
    pub(super) result: Result<ApplyResult, ConsensusError>,
    pub(super) pending_ops: Vec<PendingOps>,
    pub(super) replies: Vec<Reply>,
    predicted: ApplyResult,
}

/// The entries in flight, and the ledger as it will be after them.
#[derive(Default)]
pub(super) struct Pipeline {
    speculative: Option<SpeculativeState>,
    in_flight: FuturesOrdered<BoxFuture<'static, CompletedEntry>>,
    /// The earliest time for the next entry.
    next_at: Option<Instant>,
}

struct SpeculativeState {
    state: State,
    last_index: u64,
}

impl Pipeline {
    /// Returns the ledger after all entries in flight; `None` while the pipeline is not in use.
    pub(super) fn state(&self) -> Option<&State> {
        self.speculative.as_ref().map(|speculative| &speculative.state)
    }

    /// Returns whether entries are in flight whose predictions failed. They must complete before anything is planned.
    pub(super) fn is_broken(&self) -> bool {
        self.speculative.is_none() && !self.in_flight.is_empty()
    }

    /// Copies this node's ledger unless the pipeline is already in use.
    pub(super) fn start(&mut self, group: &Group<Replica>) {
        if self.speculative.is_none() && self.in_flight.is_empty() {
            // Read the index first. If an entry is applied in between, the first prediction then fails instead of being
            // silently wrong.
            let last_index = group.applied_index();
            self.speculative =
                Some(SpeculativeState { state: group.with_machine(|replica| replica.state().clone()), last_index });
        }
    }

    /// Drops the copy. The replies of any entries still in flight are dropped with it.
    pub(super) fn stop(&mut self) {
        self.speculative = None;
        self.next_at = None;
    }

    /// Returns when the next entry can be proposed; `None` if another entry must complete first.
    pub(super) fn next_proposal_time(&self) -> Option<Instant> {
        let has_capacity = self.in_flight.len() < IN_FLIGHT_MAX && !self.is_broken();
        has_capacity.then(|| self.next_at.filter(|_| !self.in_flight.is_empty()).unwrap_or_else(Instant::now))
    }

    /// Proposes an entry, encoded as `payload`. `finish` turns its predicted outcomes into the replies to hold back.
    pub(super) fn propose(
        &mut self,
        group: &Group<Replica>,
        (entry, payload): (&Entry, Vec<u8>),
        pending_ops: Vec<PendingOps>,
        finish: impl FnOnce(&State, &ApplyResult) -> Vec<Reply>,
    ) {
        let speculative = self.speculative.as_mut().expect("entries are proposed only while the pipeline is in use");
        speculative.last_index += 1;
        let predicted =
            speculative.state.apply(LogPos { term: entry.proposer_term, index: speculative.last_index }, entry);
        if speculative.last_index.is_multiple_of(ENTRIES_PER_DIGEST) {
            speculative.state.cache_digest();
        }
        let replies = finish(&speculative.state, &predicted);
        let spacing = group.commit_round_trip().map_or(Duration::ZERO, |time| time / ENTRIES_PER_ROUND_TRIP);
        self.next_at = Some(Instant::now() + spacing);
        let group = group.clone();
        let proposal = async move {
            let result = group.propose(payload).await.map(|(_, _, applied)| applied);
            CompletedEntry { result, pending_ops, replies, predicted }
        };
        self.in_flight.push_back(proposal.boxed());
    }

    /// Drives the proposals and returns the oldest when it completes; `None` if there are none. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<CompletedEntry> {
        let mut completed = self.in_flight.next().await?;
        if completed.result.as_ref() != Ok(&completed.predicted) {
            self.stop();
        }
        if self.speculative.is_none() {
            completed.replies.clear();
        }
        Some(completed)
    }
}
