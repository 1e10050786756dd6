//! Keeps several log entries in flight when a commit takes a long round trip.
//!
//! The policy plans each entry against the ledger state after the previous entry. To avoid waiting for that entry's
//! commit, the leader applies its entries to a private copy of the ledger as it proposes them, and holds the replies
//! back.
//!
//! A reply is released only when its entry and all earlier entries were committed at exactly the predicted log
//! positions. The same log produces the same ledger, so the reply then describes committed state. Otherwise, the
//! replies are dropped, which nodes handle like any lost message.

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

/// The maximum number of log entries that the leader proposes per commit round trip while pipelining, i.e. while it
/// proposes entries without waiting for earlier ones to commit. With 8, an incoming message waits at most an eighth of
/// a round trip for the next entry.
const ENTRIES_PER_ROUND_TRIP: u32 = 8;

/// The maximum number of log entries that are proposed but not yet committed. At this limit, e.g. when a disk stalls,
/// incoming messages accumulate into the next entry.
const IN_FLIGHT_MAX: usize = 2 * ENTRIES_PER_ROUND_TRIP as usize;

/// The number of log entries between calls to `cache_digest` on the leader's speculative copy of the ledger. The copy
/// keeps a list of changed rows in order to update its digest (hash) incrementally. Each call clears that list, which
/// would otherwise grow without bound.
const ENTRIES_PER_DIGEST: u64 = 64;

/// A pipelined log entry whose proposal has succeeded or failed, with the replies and the callers that were waiting for
/// it.
pub(super) struct CompletedEntry {
    pub(super) result: Result<ApplyResult, ConsensusError>,
    pub(super) pending_ops: Vec<PendingOps>,
    pub(super) replies: Vec<Reply>,
    predicted: ApplyResult,
}

/// The log entries that the leader has proposed but that are not committed yet, and a speculative copy of the ledger
/// with those entries applied.
#[derive(Default)]
pub(super) struct Pipeline {
    speculative: Option<SpeculativeState>,
    in_flight: FuturesOrdered<BoxFuture<'static, CompletedEntry>>,
    /// The earliest time at which the next log entry may be proposed. The delay spreads the entries evenly over one
    /// round trip.
    next_at: Option<Instant>,
}

struct SpeculativeState {
    state: State,
    last_index: u64,
}

impl Pipeline {
    /// Returns the predicted ledger state after all uncommitted entries are applied, or `None` while pipelining is off.
    pub(super) fn state(&self) -> Option<&State> {
        self.speculative.as_ref().map(|speculative| &speculative.state)
    }

    /// Returns whether the leader must wait for all in-flight entries to complete before it plans another one. This is
    /// the case after the speculative copy of the ledger was discarded because it predicted a wrong result.
    pub(super) fn must_drain(&self) -> bool {
        self.speculative.is_none() && !self.in_flight.is_empty()
    }

    /// Turns pipelining on by making a speculative copy of this node's ledger. Does nothing if a copy already exists or
    /// entries are still in flight.
    pub(super) fn start(&mut self, group: &Group<Replica>) {
        if self.speculative.is_none() && self.in_flight.is_empty() {
            // Read the index first. If an entry is applied in between, the first prediction then fails instead of being
            // silently wrong.
            let last_index = group.applied_index();
            self.speculative =
                Some(SpeculativeState { state: group.with_machine(|replica| replica.state().clone()), last_index });
        }
    }

    /// Turns pipelining off by discarding the speculative copy of the ledger. Replies for entries that are still in
    /// flight will be dropped instead of sent.
    pub(super) fn stop(&mut self) {
        self.speculative = None;
        self.next_at = None;
    }

    /// Returns the earliest time at which the next log entry can be proposed. Returns `None` if an in-flight entry must
    /// complete first.
    pub(super) fn next_proposal_time(&self) -> Option<Instant> {
        let has_capacity = self.in_flight.len() < IN_FLIGHT_MAX && !self.must_drain();
        has_capacity.then(|| self.next_at.filter(|_| !self.in_flight.is_empty()).unwrap_or_else(Instant::now))
    }

    /// Proposes `entry`, whose encoding is `payload`, without waiting for its commit. `finish` builds the replies to
    /// nodes from the predicted outcomes, and those replies are withheld until the commit confirms the prediction.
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

    /// Waits for the oldest in-flight log entry to complete and returns it, or returns `None` if no entry is in flight.
    /// Replies are built in advance from a predicted result, so the entry's replies are removed if the prediction was
    /// wrong for this entry or an earlier one. This method is cancel safe.
    pub(super) async fn next_completed(&mut self) -> Option<CompletedEntry> {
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
