//! The log as an event log: what happened since an index, and the ledger as it was at one.
//!
//! Any member answers from its own disk. The past reaches back to the oldest snapshot from which the log goes on without a gap; a
//! state in between is that snapshot with the entries applied that follow it, as every member applied them.

use std::io;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::BoxFuture;
use ledger::entry::Entry;
use ledger::state::{Digest, State};
use openraft::EntryPayload;

use crate::machine::Machine;
use crate::snapshot::Snapshots;
use crate::store::Store;
use crate::types::{self, NodeId};
use crate::{Group, Replica};

/// How much of the log is read at once.
const READ_BYTES: usize = 1 << 20;

/// One entry of the log that is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Its place.
    pub index: u64,
    /// The term that it was appended in.
    pub term: u64,
    /// What it says.
    pub what: What,
}

/// What an entry says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    /// A leader begins its term.
    Leads,
    /// Who is in the group from here on, and whether each has a vote.
    Members(Vec<(NodeId, String, bool)>),
    /// Operations on the ledger.
    Ops(Entry),
}

/// The ledger as it was.
#[derive(Debug)]
pub struct Past {
    ledger: Replica,
    /// The snapshot that the replay began with; none: it began with the first entry.
    pub snapshot: Option<u64>,
}

impl Past {
    /// The ledger then.
    pub fn state(&self) -> &State {
        self.ledger.state()
    }

    /// Its digest: what every member had at that index.
    pub fn digest(&self) -> Digest {
        self.state().digest()
    }
}

/// Why there is nothing to show.
#[derive(Debug, thiserror::Error)]
pub enum PastUnavailable {
    /// The log does not reach back so far any more.
    #[error("the log of this node does not reach back to index {asked}: the lowest that can be had is {lowest}")]
    Purged {
        /// What was asked for.
        asked: u64,
        /// From here on everything is there.
        lowest: u64,
    },
    /// It has not happened yet.
    #[error("the log of this node has come to index {applied}, not yet to {asked}")]
    ToCome {
        /// What was asked for.
        asked: u64,
        /// The last entry that was applied.
        applied: u64,
    },
    /// The disk, or what stands on it.
    #[error("the log cannot be read: {0}")]
    Io(#[from] io::Error),
}

impl Group<Replica> {
    /// Committed entries from an index on, in order: at most `most`, and at least one unless none comes within `wait`.
    ///
    /// # Errors
    /// [`PastUnavailable::Purged`], with the lowest index that may be named instead.
    pub fn events(&self, from: u64, most: usize, wait: Duration) -> BoxFuture<'_, Result<Vec<Event>, PastUnavailable>> {
        Box::pin(async move {
            if self.applied_index() < from {
                // What does not come in time is not there.
                let _ = self.applied(from, wait).await;
            }
            let end = (self.applied_index() + 1).min(from.saturating_add(most as u64));
            self.reading(move |store, _| {
                let lowest = purged(store)?.map_or(0, |purged| purged + 1);
                if from < lowest {
                    return Err(PastUnavailable::Purged { asked: from, lowest });
                }
                read(store, from..end)
            })
            .await
        })
    }

    /// The ledger as it was when the entry at `index` had been applied.
    ///
    /// # Errors
    /// [`PastUnavailable`].
    pub fn at(&self, index: u64) -> BoxFuture<'_, Result<Past, PastUnavailable>> {
        Box::pin(async move {
            let applied = self.applied_index();
            if index > applied {
                return Err(PastUnavailable::ToCome { asked: index, applied });
            }
            self.reading(move |store, snapshots| replay(store, snapshots, index)).await
        })
    }
}

/// The last index that the log no longer holds.
fn purged(store: &Store) -> io::Result<Option<u64>> {
    Ok(store.ends()?.0.map(|id| id.index))
}

fn read(store: &Store, range: Range<u64>) -> Result<Vec<Event>, PastUnavailable> {
    let events = store.entries(range, READ_BYTES)?.into_iter().map(|entry| {
        let (index, term) = (entry.log_id.index, entry.log_id.leader_id.term);
        let what = match entry.payload {
            EntryPayload::Blank => What::Leads,
            EntryPayload::Normal(payload) => What::Ops(proto::decode(&payload.0).map_err(io::Error::other)?),
            EntryPayload::Membership(members) => What::Members(listed(&members)),
        };
        Ok::<_, PastUnavailable>(Event { index, term, what })
    });
    events.collect()
}

fn listed(members: &types::Membership) -> Vec<(NodeId, String, bool)> {
    let voters: Vec<NodeId> = members.voter_ids().collect();
    members.nodes().map(|(&id, node)| (id, node.addr.clone(), voters.contains(&id))).collect()
}

/// Takes up the newest snapshot that is not beyond `index`, and applies what follows it up to there.
fn replay(store: &Store, snapshots: &Snapshots, index: u64) -> Result<Past, PastUnavailable> {
    let purged = purged(store)?;
    let goes_on = |snapshot: &u64| purged.is_none_or(|purged| *snapshot >= purged);
    let kept: Vec<u64> = snapshots.covered()?.into_iter().filter(goes_on).collect();
    let snapshot = kept.iter().copied().filter(|&snapshot| snapshot <= index).max();
    if snapshot.is_none() && purged.is_some() {
        let lowest = kept.iter().copied().min().unwrap_or(0);
        return Err(PastUnavailable::Purged { asked: index, lowest });
    }
    let mut ledger = Replica::new();
    let stopped = |stop: crate::Stop| io::Error::other(stop.0);
    if let Some(snapshot) = snapshot {
        ledger.restore(&snapshots.at(snapshot)?.snapshot).map_err(stopped)?;
    }
    let mut next = snapshot.map_or(0, |snapshot| snapshot + 1);
    while next <= index {
        let entries = store.entries(next..index + 1, READ_BYTES)?;
        if entries.first().is_none_or(|first| first.log_id.index != next) {
            return Err(io::Error::other(format!("entry {next} is missing")).into());
        }
        for entry in entries {
            let (at, term) = (entry.log_id.index, entry.log_id.leader_id.term);
            next = at + 1;
            if let EntryPayload::Normal(payload) = entry.payload {
                ledger.apply(term, at, &payload.0).map_err(stopped)?;
            }
        }
    }
    Ok(Past { ledger, snapshot })
}
