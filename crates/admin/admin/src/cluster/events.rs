//! The log as the admin routes show it: what happened, and the ledger as it was.

use crate::capacity::Capacity;
use crate::circuits;
use crate::circuits::CircuitView;
use crate::error::AdminError;
use crate::pool_view::{PoolUsage, PoolView};
use crate::readable_op::readable;
use base::clock;
use ledger::model::{NodeId, Scope};
use ledger::state::{NodeStatus, QuotaView, State};
use ledger::time::Stamp;
use raft::past::{Event, Past, PastUnavailable, What};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;
use store::identity::quota_name;
use store::written::{self, moment};

/// Scopes whose quotas are shown of one moment.
const QUOTAS_MAX: usize = 1_000;

/// Among so many entries there is one with a time.
const TIMED_WITHIN: usize = 20;

/// Events, and where to go on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EventPage {
    /// In the order of the log.
    pub events: Vec<EventView>,
    /// The index to ask for next, of any node.
    pub next: u64,
}

/// One entry of the log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EventView {
    /// Its place, the same on every node.
    pub index: u64,
    /// The term that it was appended in.
    pub term: u64,
    /// When it happened, as this node reckons: ledger time stands still while nobody leads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// Its proposer's term had ended, so nothing happened.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub void: bool,
    /// What happened, in order: objects that name it as `op`.
    pub ops: Vec<Value>,
}

/// The ledger at an index.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LedgerAt {
    /// The index.
    pub index: u64,
    /// The ledger's digest then, the same on every node.
    pub digest: String,
    /// The snapshot that the replay began with; absent when it began with the first entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_index: Option<u64>,
    /// When that was, as this node reckons.
    pub time: String,
    /// Pools: limits and what was used of them.
    pub pools: Vec<PoolView>,
    /// Nodes and their part in it.
    pub nodes: Vec<NodeAt>,
    /// Quotas of which something was used.
    pub quotas: Vec<QuotaAt>,
    /// Whether there were more quotas than these.
    pub more_quotas: bool,
    /// Circuits that were not at rest.
    pub circuits: Vec<CircuitView>,
    /// Keys, users and teams that were revoked.
    pub revoked: u64,
}

/// A node at an index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAt {
    /// Its id.
    pub id: u64,
    /// The index at which its process had begun.
    pub incarnation: u64,
    /// How often its lease had ended since, and one.
    pub epoch: u64,
    /// How it took part: `whole`, `draining`, `drained` or `fenced`.
    pub part: String,
}

/// A quota at an index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaAt {
    /// Whose: `key:ID`, `user:ID` or `team:ID`.
    pub scope: String,
    /// Which.
    pub quota: String,
    /// What it allowed.
    pub limit: u64,
    /// What was used of it.
    pub used: u64,
    /// What running requests held of it.
    pub pending: u64,
}

impl Capacity {
    /// Committed entries from an index on; without one, those that come next and the `last` before them. Waits for the first.
    ///
    /// # Errors
    /// [`AdminError::Invalid`] when the log does not reach back so far; the sentence names the lowest index that it has.
    pub(crate) async fn events_since(
        &self,
        from: Option<u64>,
        last: u64,
        most: usize,
        wait: Duration,
    ) -> Result<EventPage, AdminError> {
        let group = self.leader.group();
        let from = from.unwrap_or_else(|| (group.applied_index() + 1).saturating_sub(last));
        let events = match group.events(from, most, wait).await {
            // The last ones are as many as there are.
            Err(PastUnavailable::Purged { lowest, .. }) if last > 0 => group.events(lowest, most, wait).await,
            events => events,
        };
        let events: Vec<EventView> = events.map_err(refusal)?.into_iter().map(|event| self.event_view(event)).collect();
        let next = events.last().map_or(from, |event| event.index + 1);
        Ok(EventPage { events, next })
    }

    /// The ledger when an entry had been applied.
    ///
    /// # Errors
    /// As [`Self::events_since`].
    pub(crate) async fn ledger_at(&self, index: u64) -> Result<LedgerAt, AdminError> {
        let past = self.leader.group().at(index).await.map_err(refusal)?;
        Ok(self.shown_at(index, &past))
    }

    /// The last entry that had been applied at a moment, as far as this node knows the time of entries.
    ///
    /// # Errors
    /// [`AdminError::Invalid`] when the log does not reach back so far.
    pub(crate) async fn index_at(&self, wall_us: u64) -> Result<u64, AdminError> {
        let group = self.leader.group();
        let first = match group.events(0, 1, Duration::ZERO).await {
            Err(PastUnavailable::Purged { lowest, .. }) => lowest,
            other => other.map_err(refusal)?.first().map_or(0, |event| event.index),
        };
        // Entries that only say who leads have no time: that of the next one stands for theirs.
        let time_of = async |index: u64| -> Result<Option<u64>, AdminError> {
            let events = group.events(index, TIMED_WITHIN, Duration::ZERO).await.map_err(refusal)?;
            Ok(events.iter().find_map(|event| match &event.what {
                What::Ops(entry) => Some(self.wall_us(entry.stamp)),
                _ => None,
            }))
        };
        let is_after = |time: Option<u64>| time.is_none_or(|time| time > wall_us);
        let (mut low, mut high) = (first, group.applied_index() + 1);
        if is_after(time_of(low).await?) {
            let from = time_of(low).await?.map_or_else(String::new, |time| format!(": it begins at {}", moment(time)));
            return Err(AdminError::invalid(
                "index",
                format!("the log of this node does not reach back to that moment{from}"),
            ));
        }
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            if is_after(time_of(middle).await?) { high = middle } else { low = middle }
        }
        Ok(low)
    }

    /// Ledger time on the wall clock, as far as this node knows.
    fn wall(&self, stamp: Stamp) -> String {
        moment(self.wall_us(stamp))
    }

    fn wall_us(&self, stamp: Stamp) -> u64 {
        clock::wall_us().saturating_sub(self.leader.stamp().0.saturating_sub(stamp.0))
    }

    fn event_view(&self, event: Event) -> EventView {
        let Event { index, term, what } = event;
        let view = EventView { index, term, ..EventView::default() };
        match what {
            What::Leads => EventView { ops: vec![json!({ "op": "term", "term": term })], ..view },
            What::Members(members) => {
                let shown = members.iter().map(|(id, addr, votes)| json!({ "id": id, "addr": addr, "votes": votes }));
                EventView { ops: vec![json!({ "op": "members", "members": shown.collect::<Vec<_>>() })], ..view }
            }
            What::Ops(entry) => {
                let ops = entry.ops.iter().map(|op| readable(serde_json::to_value(op).unwrap_or(Value::Null)));
                let (time, void) = (Some(self.wall(entry.stamp)), entry.proposer_term != term);
                EventView { time, void, ops: ops.collect(), ..view }
            }
        }
    }

    fn shown_at(&self, index: u64, past: &Past) -> LedgerAt {
        let state = past.state();
        let quotas = state.quotas_behind(None, QUOTAS_MAX);
        let circuits = state.circuits().map(|(target, circuit)| circuits::view(target, Some(circuit), state.stamp()));
        LedgerAt {
            index,
            digest: past.digest().to_string(),
            snapshot_index: past.snapshot,
            time: self.wall(state.stamp()),
            pools: state.pools(state.stamp()).iter().map(pool).collect(),
            nodes: state.nodes().map(|(id, _)| node(state, id)).collect(),
            more_quotas: quotas.len() == QUOTAS_MAX,
            quotas: quotas.iter().flat_map(|(scope, quotas)| quotas.iter().map(|view| quota(*scope, view))).collect(),
            circuits: circuits.collect(),
            revoked: state.revoked_count() as u64,
        }
    }
}

fn refusal(error: PastUnavailable) -> AdminError {
    match error {
        PastUnavailable::Purged { .. } | PastUnavailable::ToCome { .. } => {
            AdminError::invalid("index", error.to_string())
        }
        PastUnavailable::Io(cause) => {
            tracing::error!(%cause, "the log cannot be read for an admin");
            AdminError::Internal
        }
    }
}

fn pool(pool: &ledger::state::PoolView) -> PoolView {
    let usage = PoolUsage {
        tokens_level: pool.tokens.map(|bucket| bucket.level),
        requests_level: pool.requests.map(|bucket| bucket.level),
        in_flight: pool.permits_out,
        waiting: 0,
    };
    let mut view = PoolView { version: pool.version, usage, ..PoolView::of(&pool.name, &pool.limits, None) };
    view.limits.degraded_mode = pool.mode;
    view
}

fn node(state: &State, id: NodeId) -> NodeAt {
    let who = state.who(id).unwrap_or_default();
    let part = state.node_status(id).map_or("whole", part_name).to_owned();
    NodeAt { id: id.0, incarnation: who.incarnation.0, epoch: who.epoch.0, part }
}

fn quota(scope: Scope, view: &QuotaView) -> QuotaAt {
    let (scope, quota) = (written::scope(scope), quota_name(view.kind).to_owned());
    QuotaAt { scope, quota, limit: view.limit.most, used: view.used, pending: view.pending }
}

/// A node's part in the ledger, as operators read it.
pub(super) fn part_name(part: NodeStatus) -> &'static str {
    match part {
        NodeStatus::Active => "whole",
        NodeStatus::Draining => "draining",
        NodeStatus::Drained => "drained",
        NodeStatus::Fenced => "fenced",
    }
}
