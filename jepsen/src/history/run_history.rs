//! The history in the form that checkers use, with each operation joined to its outcome and each fault to its phases.

use super::{Arrival, Call, Event, EventKind, Header, NodeState, Phase, Recovery, ReturnedNode, Row, Value};
use anyhow::Context;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;

/// The name of the nemesis that simulates a power failure, which can destroy the most recent records in a node's usage
/// journal.
pub(crate) const POWER_LOSS: &str = "power-loss";

/// The name of the nemesis (fault injector) that adds latency to every network link.
pub(crate) const DISTANCE: &str = "distance";

/// The name of the nemesis (fault injector) that destroys a node's disk, including its usage journal, and then replaces
/// the node.
pub(crate) const REPLACE: &str = "replace";

/// The name of the nemesis that permanently destroys a majority of the nodes and their journals.
pub(crate) const RECOVER: &str = "recover";

/// The names of the nemeses that make a node's disk fail, so that it cannot write to its usage journal.
const DISK_FAILS: [&str; 2] = ["disk-full", "sync-fails"];

/// The time, in microseconds, for which a fault can still affect the cluster after it is repaired. It is long enough
/// for a node's lease on capacity to expire and for one Raft election to finish.
const AFTERMATH_US: u64 = 3_000_000;

/// The longest that a client on a busy test machine may take to read a response that a node sent just before it was
/// killed, in microseconds.
const READ_DELAY_US: u64 = 500_000;

/// An upper bound, in microseconds, on the time until a record in a node's usage journal is synced to disk on a busy
/// machine.
const JOURNAL_SYNC_US: u64 = 2_000_000;

/// The name of the nemesis that shuts a node down gracefully and then deletes its data. The nemesis named by `PROMOTE`
/// also does this.
pub(crate) const MEMBER: &str = "member";
pub(crate) const PROMOTE: &str = "promote";

/// The name prefix of the nemeses (fault injectors) that disrupt PostgreSQL.
const POSTGRES: &str = "postgres";

/// The name of the nemesis that temporarily replaces the PostgreSQL database with an empty one.
pub(crate) const POSTGRES_EMPTY: &str = "postgres-empty";

/// An upper bound, in microseconds, on the time until a node notices that PostgreSQL is available again.
const RECONNECT_US: u64 = 1_000_000;

/// Returns the period from the start of a PostgreSQL fault until every node has noticed its end.
fn outage_period(outage: &Fault) -> RangeInclusive<u64> {
    outage.from_us..=outage.to_us.map_or(u64::MAX, |to_us| to_us + RECONNECT_US)
}

/// An upper bound, in microseconds, on the time until a record in a node's usage journal reaches the database, even
/// after a database outage.
const SHIPPING_DELAY_US: u64 = 15_000_000;

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The operation took effect.
    Ok(Value),
    /// The operation definitely did not take effect.
    Fail(String),
    /// The operation may or may not have taken effect.
    Unknown(String),
}

/// A client operation with its timing and outcome.
#[derive(Clone, Debug)]
pub(crate) struct Op {
    /// The ID of the operation.
    pub(crate) id: u64,
    /// The node that received the request.
    pub(crate) node: u64,
    /// The request that the client sent.
    pub(crate) call: Call,
    /// The time at which the operation started, in microseconds on the boot clock.
    pub(crate) invoked_us: u64,
    /// The time at which the operation ended, in microseconds on the boot clock, or `None` if it never ended.
    pub(crate) ended_us: Option<u64>,
    /// The outcome of the operation.
    pub(crate) outcome: Outcome,
}

/// An injected fault with its timing and observations.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fault {
    /// The name of the nemesis that injected the fault.
    pub(crate) nemesis: String,
    /// The IDs of the affected nodes.
    pub(crate) nodes: Vec<u64>,
    /// The time at which the fault started, in microseconds on the boot clock.
    pub(crate) from_us: u64,
    /// The time at which the fault was observed to take effect, or `None` if no effect was observed.
    pub(crate) took_effect_us: Option<u64>,
    /// The time at which the fault was repaired, or `None` if the history records no repair.
    pub(crate) to_us: Option<u64>,
    /// The nemesis's notes on its actions and observations.
    pub(crate) notes: Vec<String>,
    /// The violation that the nemesis detected, if any.
    pub(crate) violation: Option<String>,
}

/// The state of a quota or budget after the run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quota {
    /// The name of the key, user or team that has the quota.
    pub(crate) key: String,
    /// The names of the keys whose usage records count toward the quota.
    pub(crate) keys: Vec<String>,
    /// The price per token in nano-USD for a budget, or 0 for a token quota.
    pub(crate) price: u64,
    /// The amount that the quota allows: tokens for a token quota, or nano-USD for a budget.
    pub(crate) limit: u64,
    /// The remaining amount, in the same unit as `limit`. It is `None` if so little remained that the request to read
    /// it was rejected.
    pub(crate) remaining: Option<u64>,
}

/// The parsed history of one test run, which is the only input of the checkers.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunHistory {
    /// The configuration of the run.
    pub(crate) header: Header,
    /// The operations, in order of start time.
    pub(crate) ops: Vec<Op>,
    /// The requests that reached the upstream, as `(arrival time in microseconds, request)`, in order of arrival.
    pub(crate) arrivals: Vec<(u64, Arrival)>,
    /// The usage records.
    pub(crate) rows: Vec<Row>,
    /// The faults, in order of start time.
    pub(crate) faults: Vec<Fault>,
    /// The states that the nodes reported, as `(time in microseconds, state)`.
    pub(crate) states: Vec<(u64, NodeState)>,
    /// The quotas after the run.
    pub(crate) quotas: Vec<Quota>,
    /// The recoveries from the loss of a majority, in order.
    pub(crate) recoveries: Vec<Recovery>,
    /// The nodes that came back after their cluster had been replaced.
    pub(crate) returned: Vec<ReturnedNode>,
    /// The longest time for which the test machine stalled during the run, in microseconds. Checkers add it to their
    /// timing tolerances.
    pub(crate) stall_us: u64,
    /// Set if a node did not come back after all faults were repaired: the error message, and whether the node's
    /// process exited (`true`) or was only too slow to become ready (`false`).
    pub(crate) restart_failure: Option<(String, bool)>,
    /// The stages of the run, as `(start time in microseconds, name)`.
    pub(crate) stages: Vec<(u64, String)>,
}

impl RunHistory {
    /// Reads a history file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or a line is not a valid event.
    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        let line = |(number, line): (usize, &str)| -> anyhow::Result<Event> {
            serde_json::from_str(line).with_context(|| format!("{}:{}: invalid event", path.display(), number + 1))
        };
        let events: Vec<Event> = text.lines().enumerate().map(line).collect::<anyhow::Result<_>>()?;
        Ok(Self::from_events(&events))
    }

    /// Builds the history from a list of events.
    pub(crate) fn from_events(events: &[Event]) -> Self {
        let mut folded = Self::default();
        let mut ops: BTreeMap<u64, Op> = BTreeMap::new();
        let mut faults: BTreeMap<u64, Fault> = BTreeMap::new();
        let end = |op: &u64, at_us: u64, outcome: Outcome, ops: &mut BTreeMap<u64, Op>| {
            if let Some(op) = ops.get_mut(op) {
                (op.ended_us, op.outcome) = (Some(at_us), outcome);
            }
        };
        for Event { at_us, what } in events {
            let at_us = *at_us;
            match what {
                EventKind::Run(header) => folded.header = header.clone(),
                EventKind::Invoke { op, node, call, .. } => {
                    let outcome = Outcome::Unknown("never completed".to_owned());
                    let call = call.clone();
                    let started_op = Op { id: *op, node: *node, call, invoked_us: at_us, ended_us: None, outcome };
                    ops.insert(*op, started_op);
                }
                EventKind::Ok { op, value } => end(op, at_us, Outcome::Ok(value.clone()), &mut ops),
                EventKind::Fail { op, error } => end(op, at_us, Outcome::Fail(error.clone()), &mut ops),
                EventKind::Info { op, error } => end(op, at_us, Outcome::Unknown(error.clone()), &mut ops),
                EventKind::Fault { fault, nemesis, phase, nodes, note } => {
                    let fault = faults.entry(*fault).or_insert_with(|| Fault {
                        nemesis: nemesis.clone(),
                        nodes: Vec::new(),
                        from_us: at_us,
                        took_effect_us: None,
                        to_us: None,
                        notes: Vec::new(),
                        violation: None,
                    });
                    fault.advance(at_us, *phase, nodes, note);
                }
                EventKind::Arrival(arrival) => folded.arrivals.push((at_us, arrival.clone())),
                EventKind::Row(row) => folded.rows.push(row.clone()),
                EventKind::Stall { us } => folded.stall_us = folded.stall_us.max(*us),
                EventKind::Node(state) => folded.states.push((at_us, state.clone())),
                EventKind::Quota { key, keys, price, limit, left } => {
                    let keys = if keys.is_empty() { vec![key.clone()] } else { keys.clone() };
                    folded.quotas.push(Quota {
                        key: key.clone(),
                        keys,
                        price: *price,
                        limit: *limit,
                        remaining: *left,
                    });
                }
                EventKind::Recovered { sure_us, lost } => {
                    let lost = lost.iter().map(|&node| (node, u64::MAX)).collect();
                    folded.recoveries.push(Recovery { at_us, replicated_until_us: *sure_us, lost });
                }
                EventKind::Returned { node, reached_us, ended_us } => {
                    folded.returned.push(ReturnedNode { node: *node, reached_us: *reached_us, ended_us: *ended_us });
                }
                EventKind::Rejoined { node } => {
                    let until_us = folded.recoveries.last_mut().and_then(|last| last.lost.get_mut(node));
                    if let Some(until_us) = until_us {
                        *until_us = at_us;
                    }
                }
                EventKind::Unmended { error, ended } => folded.restart_failure = Some((error.clone(), *ended)),
                EventKind::Stage { name } => folded.stages.push((at_us, name.clone())),
            }
        }
        folded.ops = ops.into_values().collect();
        folded.faults = faults.into_values().collect();
        folded.arrivals.sort_by_key(|(at_us, _)| *at_us);
        folded
    }

    /// Returns the operation with the given ID.
    pub(crate) fn op(&self, id: u64) -> Option<&Op> {
        self.ops.binary_search_by_key(&id, |op| op.id).ok().map(|place| &self.ops[place])
    }

    /// Returns the time at which the first client operation started.
    pub(crate) fn start_us(&self) -> u64 {
        self.ops.first().map_or(0, |op| op.invoked_us)
    }

    /// Returns whether no fault was active between `from_us` and `to_us`. A fault counts as active until `AFTERMATH_US`
    /// after its repair.
    pub(crate) fn is_fault_free(&self, from_us: u64, to_us: u64) -> bool {
        let touches = |fault: &Fault| {
            let over_us = fault.to_us.map_or(u64::MAX, |to_us| to_us + AFTERMATH_US);
            fault.from_us <= to_us && from_us <= over_us
        };
        !self.faults.iter().any(touches)
    }

    /// Returns whether a fault affected the node at any point between two times.
    pub(crate) fn had_fault(&self, node: u64, from_us: u64, to_us: u64) -> bool {
        let of_node = self.faults.iter().filter(|fault| fault.nodes.contains(&node));
        of_node.into_iter().any(|fault| fault.from_us <= to_us && fault.to_us.is_none_or(|over_us| from_us <= over_us))
    }

    /// Returns the periods in which a node cannot verify any API key, as pairs of node ID and time range. This happens
    /// if the node starts with an empty disk while PostgreSQL is down.
    pub(crate) fn periods_without_keys(&self) -> Vec<(u64, RangeInclusive<u64>)> {
        let mut periods = Vec::new();
        for outage in self.faults.iter().filter(|fault| fault.nemesis.starts_with(POSTGRES)) {
            let during = outage_period(outage);
            for fault in self.faults.iter().filter(|fault| [REPLACE, MEMBER].contains(&fault.nemesis.as_str())) {
                let Some(started_us) = fault.to_us.filter(|to_us| during.contains(to_us)) else { continue };
                periods.extend(fault.nodes.iter().map(|&node| (node, started_us..=*during.end())));
            }
        }
        periods
    }

    /// Returns whether the database was empty at `at_us`, or the nodes may not have noticed yet that its data is back.
    pub(crate) fn was_database_empty(&self, at_us: u64) -> bool {
        self.faults.iter().any(|fault| fault.nemesis == POSTGRES_EMPTY && outage_period(fault).contains(&at_us))
    }

    /// Returns the periods in which a node's usage records may legitimately be missing, as pairs of node ID and time
    /// range. A response in such a period was served shortly before the node lost power or its disk.
    pub(crate) fn record_loss_periods(&self) -> Vec<(u64, RangeInclusive<u64>)> {
        let spans = self.faults.iter().filter_map(|fault| {
            let lag_us = self.loss_window_us(fault)?;
            let until_us = match fault.nemesis.as_str() {
                // Nodes that come back after a recovery may also respond to requests before they exit.
                MEMBER | PROMOTE | RECOVER => fault.to_us,
                _ => fault.took_effect_us.map(|at_us| at_us + READ_DELAY_US),
            };
            let span = fault.from_us.saturating_sub(lag_us)..=until_us.unwrap_or(u64::MAX);
            Some(fault.nodes.iter().map(move |&node| (node, span.clone())))
        });
        spans.flatten().collect()
    }

    /// Returns how far back before its start a fault can destroy a node's usage records, in microseconds. Returns
    /// `None` if the fault cannot destroy any.
    fn loss_window_us(&self, fault: &Fault) -> Option<u64> {
        if fault.nemesis == POWER_LOSS {
            return Some(JOURNAL_SYNC_US);
        }
        let ends_well = [MEMBER, PROMOTE].contains(&fault.nemesis.as_str());
        if !ends_well && ![REPLACE, RECOVER].contains(&fault.nemesis.as_str()) {
            return None;
        }
        let from_us = self.unshipped_since_us(fault);
        let to_us = fault.to_us.unwrap_or(u64::MAX);
        // A node that shuts down gracefully first ships its usage records, if the database is available.
        let no_database = || {
            let databases = self.faults.iter().filter(|other| other.nemesis.starts_with(POSTGRES));
            databases.into_iter().any(|other| other.from_us <= to_us && other.to_us.is_none_or(|over| from_us <= over))
        };
        (!ends_well || no_database()).then(|| fault.from_us - from_us)
    }

    /// Returns the time before which all usage records of the nodes affected by `fault` had certainly reached the
    /// database. This is normally `SHIPPING_DELAY_US` before the fault. It moves further back by any time that those
    /// nodes spent under earlier faults, when they may have been down.
    fn unshipped_since_us(&self, fault: &Fault) -> u64 {
        let is_before = |other: &&Fault| other.from_us < fault.from_us;
        let of_node = |other: &&Fault| other.nodes.iter().any(|node| fault.nodes.contains(node));
        let others = self.faults.iter().rev().filter(is_before).filter(of_node);
        others.fold(fault.from_us.saturating_sub(SHIPPING_DELAY_US), |since_us, other| match other.to_us {
            Some(over_us) if over_us >= since_us => since_us.saturating_sub(over_us - other.from_us),
            _ => since_us,
        })
    }

    /// Returns whether a fault made the disk of `node` fail at the time `at_us`, or within `JOURNAL_SYNC_US` after it.
    /// A usage record from that time may not have been written.
    pub(crate) fn disk_failed(&self, node: u64, at_us: u64) -> bool {
        let of_node = |fault: &&Fault| DISK_FAILS.contains(&fault.nemesis.as_str()) && fault.nodes.contains(&node);
        self.faults
            .iter()
            .filter(of_node)
            .any(|fault| fault.from_us <= at_us + JOURNAL_SYNC_US && fault.to_us.is_none_or(|to_us| at_us <= to_us))
    }

    /// Returns whether the run had a fault that can make the usage records disagree with what the ledger charged. Such
    /// faults either destroy journal records or prevent them from being written.
    pub(crate) fn journals_failed(&self) -> bool {
        !self.record_loss_periods().is_empty()
            || self.faults.iter().any(|fault| DISK_FAILS.contains(&fault.nemesis.as_str()))
    }

    /// Returns the start time of the stage `name` in microseconds, or `None` if the run never reached that stage.
    pub(crate) fn stage_start_us(&self, name: &str) -> Option<u64> {
        self.stages.iter().find(|(_, stage)| stage == name).map(|(at_us, _)| *at_us)
    }
}

impl Fault {
    fn advance(&mut self, at_us: u64, phase: Phase, nodes: &[u64], note: &str) {
        if !nodes.is_empty() {
            self.nodes = nodes.to_vec();
        }
        if !note.is_empty() {
            self.notes.push(note.to_owned());
        }
        match phase {
            Phase::Begin => self.from_us = at_us,
            Phase::Struck => self.took_effect_us = Some(at_us),
            Phase::End | Phase::Missed => self.to_us = Some(at_us),
            Phase::Broken => self.violation = Some(note.to_owned()),
        }
    }
}

impl Op {
    /// Returns the response if the operation is a chat completion that was received completely.
    pub(crate) fn response(&self) -> Option<&super::ChatResponse> {
        match &self.outcome {
            Outcome::Ok(Value::Chat(response)) => Some(response),
            _ => None,
        }
    }
}

impl Arrival {
    /// Returns whether the upstream reported token usage. Zero tokens for a response with output do not count.
    pub(crate) fn has_usage(&self) -> bool {
        self.prompt_tokens.is_some()
            && self.completion_tokens.is_some_and(|count| count > 0 || self.emitted_tokens == 0)
    }

    /// Returns the total tokens that the upstream used for the request, or 0 if the request failed. If the upstream
    /// reported no usage, returns `prompt_tokens` plus the output tokens that it actually sent.
    pub(crate) fn tokens(&self, prompt_tokens: u64) -> u64 {
        if self.status >= 400 {
            return 0;
        }
        match (self.prompt_tokens, self.completion_tokens) {
            (Some(prompt), Some(completion)) if self.has_usage() => prompt + completion,
            _ => prompt_tokens + self.emitted_tokens,
        }
    }
}
