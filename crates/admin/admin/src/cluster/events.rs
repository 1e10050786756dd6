//! Admin API views of the Raft log: past events, and the state of the ledger at an earlier index.

use crate::cluster::op_display::humanize;
use crate::error::AdminError;
use crate::limits::capacity::Capacity;
use crate::limits::pool_view::PoolChange;
use crate::targets::circuits;
use admin_api::cluster::events::{EventLogEntry, EventPage, PastClusterState, PastNodeState, PastQuotaState};
use admin_api::limits::pools::{ModelLimitUsage, ModelLimits};
use base::clock;
use ledger::model::{NodeId, Scope};
use ledger::state::{NodeStatus, QuotaView, State};
use ledger::time::Stamp;
use raft::history::{Event, EventPayload, HistoricalState, HistoryError};
use serde_json::{Value, json};
use std::time::Duration;
use store::format::{self, rfc3339};
use store::identity::quota_name;

/// The default maximum number of keys, users and teams whose quotas are included in a past cluster state.
const QUOTAS_MAX: usize = 1_000;

/// The number of consecutive log entries to scan when looking for a timestamp. Entries such as leader changes have
/// none, so the timestamp of a following entry is used.
const TIMESTAMP_SCAN_MAX: usize = 20;

impl Capacity {
    /// Returns up to `max_entries` committed Raft log entries, starting at index `from`. If there is no such entry yet,
    /// waits up to `wait` for one.
    ///
    /// If `from` is `None`, starts `last` entries before the end of the log.
    ///
    /// # Errors
    /// Returns [`AdminError::Invalid`] if the log does not go back that far. The message includes the lowest available
    /// index.
    pub(crate) async fn events_since(
        &self,
        from: Option<u64>,
        last: u64,
        max_entries: usize,
        wait: Duration,
    ) -> Result<EventPage, AdminError> {
        let group = self.leader.group();
        let from = from.unwrap_or_else(|| (group.applied_index() + 1).saturating_sub(last));
        let events = match group.events(from, max_entries, wait).await {
            // If fewer than `last` entries remain in the log, return all of them.
            Err(HistoryError::Purged { lowest, .. }) if last > 0 => group.events(lowest, max_entries, wait).await,
            events => events,
        };
        let events: Vec<EventLogEntry> =
            events.map_err(to_admin_error)?.into_iter().map(|event| self.event_view(event)).collect();
        let next = events.last().map_or(from, |event| event.index + 1);
        Ok(EventPage { events, next })
    }

    /// Returns the state of the ledger after the entry at `index` was applied. Unless `all_quotas` is set, the quotas
    /// are limited to `QUOTAS_MAX` keys, users and teams.
    pub(crate) async fn ledger_at(&self, index: u64, all_quotas: bool) -> Result<PastClusterState, AdminError> {
        let past = self.leader.group().state_at(index).await.map_err(to_admin_error)?;
        Ok(self.past_state_view(index, &past, if all_quotas { usize::MAX } else { QUOTAS_MAX }))
    }

    /// Returns the index of the last Raft log entry that had been applied at the wall-clock time `wall_us`, in
    /// microseconds since the Unix epoch. The times of entries are this node's estimates.
    ///
    /// # Errors
    /// Returns [`AdminError::Invalid`] if the log does not go back that far.
    pub(crate) async fn index_at(&self, wall_us: u64) -> Result<u64, AdminError> {
        let group = self.leader.group();
        let first = match group.events(0, 1, Duration::ZERO).await {
            Err(HistoryError::Purged { lowest, .. }) => lowest,
            other => other.map_err(to_admin_error)?.first().map_or(0, |event| event.index),
        };
        // Entries that only record a new leader have no timestamp, so use the next entry's timestamp.
        let time_of = async |index: u64| -> Result<Option<u64>, AdminError> {
            let events = group.events(index, TIMESTAMP_SCAN_MAX, Duration::ZERO).await.map_err(to_admin_error)?;
            Ok(events.iter().find_map(|event| match &event.payload {
                EventPayload::Ops(entry) => Some(self.wall_us(entry.stamp)),
                _ => None,
            }))
        };
        let is_after = |time: Option<u64>| time.is_none_or(|time| time > wall_us);
        let mut low = first;
        let mut high = group.applied_index() + 1;
        if is_after(time_of(low).await?) {
            let from = time_of(low)
                .await?
                .map_or_else(String::new, |time| format!(" The oldest entry is from {}.", base::format::time(time)));
            return Err(AdminError::invalid(
                "index",
                format!("This node's event log does not go back that far.{from}"),
            ));
        }
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            if is_after(time_of(middle).await?) { high = middle } else { low = middle }
        }
        Ok(low)
    }

    /// Converts `stamp`, a time on the clock of the replicated cluster state (the ledger), to this node's estimate of
    /// the wall-clock time. Returns it in RFC 3339 format.
    fn format_wall_time(&self, stamp: Stamp) -> String {
        rfc3339(self.wall_us(stamp))
    }

    fn wall_us(&self, stamp: Stamp) -> u64 {
        clock::wall_us().saturating_sub(self.leader.ledger_time().0.saturating_sub(stamp.0))
    }

    fn event_view(&self, event: Event) -> EventLogEntry {
        let Event { index, term, payload: what } = event;
        let without_time = |op: Value| EventLogEntry { index, term, time: None, void: false, ops: vec![op] };
        match what {
            EventPayload::NewLeader => without_time(json!({ "op": "term", "term": term })),
            EventPayload::Members(members) => {
                let members = members.iter().map(|(id, addr, votes)| json!({ "id": id, "addr": addr, "votes": votes }));
                without_time(json!({ "op": "members", "members": members.collect::<Vec<_>>() }))
            }
            EventPayload::Ops(entry) => {
                let ops = entry.ops.iter().map(|op| humanize(serde_json::to_value(op).unwrap_or(Value::Null)));
                let time = Some(self.format_wall_time(entry.stamp));
                let void = entry.proposer_term != term;
                EventLogEntry { index, term, time, void, ops: ops.collect() }
            }
        }
    }

    fn past_state_view(&self, index: u64, past: &HistoricalState, tenants_max: usize) -> PastClusterState {
        let state = past.state();
        let quotas = state.quotas_after(None, tenants_max);
        let circuits = state.circuits().map(|(target, circuit)| circuits::view(target, Some(circuit), state.stamp()));
        PastClusterState {
            index,
            digest: past.digest().to_string(),
            snapshot_index: past.snapshot,
            time: self.format_wall_time(state.stamp()),
            pools: state.pools(state.stamp()).iter().map(past_model_limits).collect(),
            nodes: state.nodes().map(|(id, _)| past_node_state(state, id)).collect(),
            more_quotas: quotas.last().is_some_and(|(last, _)| !state.quotas_after(Some(*last), 1).is_empty()),
            quotas: quotas
                .iter()
                .flat_map(|(scope, quotas)| quotas.iter().map(|view| past_quota_state(*scope, view)))
                .collect(),
            circuits: circuits.collect(),
            revoked: state.revoked_count() as u64,
        }
    }
}

fn to_admin_error(error: HistoryError) -> AdminError {
    match error {
        HistoryError::Purged { .. } | HistoryError::NotApplied { .. } => {
            AdminError::invalid("index", error.to_string())
        }
        HistoryError::Io(cause) => {
            tracing::error!(%cause, "failed to read the event log for an admin request");
            AdminError::Internal
        }
    }
}

fn past_model_limits(pool: &ledger::state::PoolView) -> ModelLimits {
    let usage = ModelLimitUsage {
        tokens_level: pool.tokens.map(|bucket| bucket.level),
        requests_level: pool.requests.map(|bucket| bucket.level),
        in_flight: pool.permits_out,
        waiting: 0,
    };
    let limits = PoolChange::from_limits(&pool.limits, pool.mode).into();
    ModelLimits { model: pool.name.to_string(), version: pool.version, limits, usage, ..ModelLimits::default() }
}

fn past_node_state(state: &State, id: NodeId) -> PastNodeState {
    let lease = state.lease_id(id).unwrap_or_default();
    let status = state.node_status(id).map_or("whole", status_name).to_owned();
    PastNodeState { id: id.0, incarnation: lease.incarnation.0, epoch: lease.epoch.0, part: status }
}

fn past_quota_state(scope: Scope, view: &QuotaView) -> PastQuotaState {
    let scope = format::scope(scope);
    let quota = quota_name(view.kind).to_owned();
    PastQuotaState { scope, name: None, quota, limit: view.limit.most, used: view.used, pending: view.pending }
}

/// Returns the admin API name of a node's status, e.g. `whole` for an active node or `draining`.
pub(crate) fn status_name(part: NodeStatus) -> &'static str {
    match part {
        NodeStatus::Active => "whole",
        NodeStatus::Draining => "draining",
        NodeStatus::Drained => "drained",
        NodeStatus::Fenced => "fenced",
    }
}
