//! The history put together for checkers: each operation with its end, each fault with its phases.

use super::{Arrival, Call, Event, Header, NodeState, Phase, Recovery, Returned, Row, Value, What};
use anyhow::Context;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;

/// The nemesis after which the end of a journal may be gone.
pub(crate) const POWER_LOSS: &str = "power-loss";

/// The nemesis that delays every link.
pub(crate) const DISTANCE: &str = "distance";

/// The nemesis that takes a node with its journal.
pub(crate) const REPLACE: &str = "replace";

/// The nemesis that takes a majority for good, with its journals.
pub(crate) const RECOVER: &str = "recover";

/// Nemeses under which a journal takes no more records.
const DISK_FAILS: [&str; 2] = ["disk-full", "sync-fails"];

/// A fault is over this long after it was mended: a lease and an election.
const AFTERMATH_US: u64 = 3_000_000;

/// A client on a busy machine reads so much later what a process had sent before it was killed.
const READ_US: u64 = 500_000;

/// Longer than a journal waits for its sync, on a machine that is busy.
const JOURNAL_US: u64 = 2_000_000;

/// The nemeses that have a node end in good order, and take its disk then.
pub(crate) const MEMBER: &str = "member";
pub(crate) const PROMOTE: &str = "promote";

/// How the names of nemeses begin that are about the database.
const POSTGRES: &str = "postgres";

/// Longer than a row waits in a journal until the database has it, also when that was down.
const SHIPPED_US: u64 = 15_000_000;

/// How an operation ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// It happened.
    Ok(Value),
    /// It certainly did not happen.
    Fail(String),
    /// Nobody knows.
    Unknown(String),
}

/// An operation from its begin to its end.
#[derive(Clone, Debug)]
pub(crate) struct Op {
    /// Its number.
    pub(crate) id: u64,
    /// The node that was asked.
    pub(crate) node: u64,
    /// What was asked.
    pub(crate) call: Call,
    /// When it began.
    pub(crate) invoked_us: u64,
    /// When it ended; `None`: it never did.
    pub(crate) ended_us: Option<u64>,
    /// How it ended.
    pub(crate) outcome: Outcome,
}

/// A fault from its begin to its end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fault {
    /// Which nemesis.
    pub(crate) nemesis: String,
    /// The nodes that it struck.
    pub(crate) nodes: Vec<u64>,
    /// When it began.
    pub(crate) from_us: u64,
    /// When it was seen to strike.
    pub(crate) struck_us: Option<u64>,
    /// When it was mended.
    pub(crate) to_us: Option<u64>,
    /// What was done and seen.
    pub(crate) notes: Vec<String>,
    /// What it showed that must not be.
    pub(crate) broken: Option<String>,
}

/// A quota after the run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quota {
    /// Name of the key, or what else it is of.
    pub(crate) key: String,
    /// Names of the keys whose rows count in it.
    pub(crate) keys: Vec<String>,
    /// Nano-USD for a token when it is a budget; 0: it is of tokens.
    pub(crate) price: u64,
    /// What it allows.
    pub(crate) limit: u64,
    /// What is left; `None`: less than one request takes.
    pub(crate) left: Option<u64>,
}

/// Everything that checkers may look at.
#[derive(Clone, Debug, Default)]
pub(crate) struct Folded {
    /// What ran.
    pub(crate) header: Header,
    /// Operations in order of their begin.
    pub(crate) ops: Vec<Op>,
    /// Requests at the upstream with the time of their arrival, in order.
    pub(crate) arrivals: Vec<(u64, Arrival)>,
    /// Usage rows.
    pub(crate) rows: Vec<Row>,
    /// Faults in order of their begin.
    pub(crate) faults: Vec<Fault>,
    /// What nodes said of themselves, with the time.
    pub(crate) states: Vec<(u64, NodeState)>,
    /// Quotas after the run.
    pub(crate) quotas: Vec<Quota>,
    /// Losses of a majority, after which one survivor went on, in order.
    pub(crate) recoveries: Vec<Recovery>,
    /// Nodes of clusters that were over, which came back.
    pub(crate) returned: Vec<Returned>,
    /// The largest stall of the machine.
    pub(crate) stall_us: u64,
    /// A node that did not come back: why, and whether it ended by itself.
    pub(crate) unmended: Option<(String, bool)>,
    /// Stages with the time at which they began.
    pub(crate) stages: Vec<(u64, String)>,
}

impl Folded {
    /// Reads a history file.
    ///
    /// # Errors
    /// When it cannot be read, or a line is none of a history.
    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        let line = |(number, line): (usize, &str)| -> anyhow::Result<Event> {
            serde_json::from_str(line).with_context(|| format!("{}:{}: no event", path.display(), number + 1))
        };
        let events: Vec<Event> = text.lines().enumerate().map(line).collect::<anyhow::Result<_>>()?;
        Ok(Self::of(&events))
    }

    /// Puts events together.
    pub(crate) fn of(events: &[Event]) -> Self {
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
                What::Run(header) => folded.header = header.clone(),
                What::Invoke { op, node, call, .. } => {
                    let outcome = Outcome::Unknown("never ended".to_owned());
                    let call = call.clone();
                    let begun = Op { id: *op, node: *node, call, invoked_us: at_us, ended_us: None, outcome };
                    ops.insert(*op, begun);
                }
                What::Ok { op, value } => end(op, at_us, Outcome::Ok(value.clone()), &mut ops),
                What::Fail { op, error } => end(op, at_us, Outcome::Fail(error.clone()), &mut ops),
                What::Info { op, error } => end(op, at_us, Outcome::Unknown(error.clone()), &mut ops),
                What::Fault { fault, nemesis, phase, nodes, note } => {
                    let fault = faults.entry(*fault).or_insert_with(|| Fault {
                        nemesis: nemesis.clone(),
                        nodes: Vec::new(),
                        from_us: at_us,
                        struck_us: None,
                        to_us: None,
                        notes: Vec::new(),
                        broken: None,
                    });
                    fault.advance(at_us, *phase, nodes, note);
                }
                What::Arrival(arrival) => folded.arrivals.push((at_us, arrival.clone())),
                What::Row(row) => folded.rows.push(row.clone()),
                What::Stall { us } => folded.stall_us = folded.stall_us.max(*us),
                What::Node(state) => folded.states.push((at_us, state.clone())),
                What::Quota { key, keys, price, limit, left } => {
                    let keys = if keys.is_empty() { vec![key.clone()] } else { keys.clone() };
                    folded.quotas.push(Quota { key: key.clone(), keys, price: *price, limit: *limit, left: *left });
                }
                What::Recovered { sure_us, lost } => {
                    let lost = lost.iter().map(|&node| (node, u64::MAX)).collect();
                    folded.recoveries.push(Recovery { at_us, sure_us: *sure_us, lost });
                }
                What::Returned { node, reached_us, ended_us } => {
                    folded.returned.push(Returned { node: *node, reached_us: *reached_us, ended_us: *ended_us });
                }
                What::Rejoined { node } => {
                    let until_us = folded.recoveries.last_mut().and_then(|last| last.lost.get_mut(node));
                    if let Some(until_us) = until_us {
                        *until_us = at_us;
                    }
                }
                What::Unmended { error, ended } => folded.unmended = Some((error.clone(), *ended)),
                What::Stage { name } => folded.stages.push((at_us, name.clone())),
            }
        }
        folded.ops = ops.into_values().collect();
        folded.faults = faults.into_values().collect();
        folded.arrivals.sort_by_key(|(at_us, _)| *at_us);
        folded
    }

    /// The number of an operation to the operation.
    pub(crate) fn op(&self, id: u64) -> Option<&Op> {
        self.ops.binary_search_by_key(&id, |op| op.id).ok().map(|place| &self.ops[place])
    }

    /// When clients began to work.
    pub(crate) fn began_us(&self) -> u64 {
        self.ops.first().map_or(0, |op| op.invoked_us)
    }

    /// Whether no fault was at work between two moments, nor shortly before.
    pub(crate) fn in_calm(&self, from_us: u64, to_us: u64) -> bool {
        let touches = |fault: &Fault| {
            let over_us = fault.to_us.map_or(u64::MAX, |to_us| to_us + AFTERMATH_US);
            fault.from_us <= to_us && from_us <= over_us
        };
        !self.faults.iter().any(touches)
    }

    /// Whether a fault was about this node at some time between two moments.
    pub(crate) fn had_fault(&self, node: u64, from_us: u64, to_us: u64) -> bool {
        let of_node = self.faults.iter().filter(|fault| fault.nodes.contains(&node));
        of_node.into_iter().any(|fault| fault.from_us <= to_us && fault.to_us.is_none_or(|over_us| from_us <= over_us))
    }

    /// When nodes lost their power, or their disks, so soon after an answer that its row may be gone with it: of which node, from
    /// when, until when.
    pub(crate) fn lost_rows(&self) -> Vec<(u64, RangeInclusive<u64>)> {
        let spans = self.faults.iter().filter_map(|fault| {
            let lag_us = self.takes_rows(fault)?;
            let until_us = match fault.nemesis.as_str() {
                // Nodes that come back after a recovery may answer, too, before they end.
                MEMBER | PROMOTE | RECOVER => fault.to_us,
                _ => fault.struck_us.map(|at_us| at_us + READ_US),
            };
            let span = fault.from_us.saturating_sub(lag_us)..=until_us.unwrap_or(u64::MAX);
            Some(fault.nodes.iter().map(move |&node| (node, span.clone())))
        });
        spans.flatten().collect()
    }

    /// Of how long before a fault rows may be gone with it.
    fn takes_rows(&self, fault: &Fault) -> Option<u64> {
        if fault.nemesis == POWER_LOSS {
            return Some(JOURNAL_US);
        }
        let ends_well = [MEMBER, PROMOTE].contains(&fault.nemesis.as_str());
        if !ends_well && ![REPLACE, RECOVER].contains(&fault.nemesis.as_str()) {
            return None;
        }
        let from_us = self.unshipped_since_us(fault);
        let to_us = fault.to_us.unwrap_or(u64::MAX);
        // Who ends in good order ships its rows first, if there is a database.
        let no_database = || {
            let databases = self.faults.iter().filter(|other| other.nemesis.starts_with(POSTGRES));
            databases.into_iter().any(|other| other.from_us <= to_us && other.to_us.is_none_or(|over| from_us <= over))
        };
        (!ends_well || no_database()).then(|| fault.from_us - from_us)
    }

    /// Since when a fault's node may have rows that the database lacks. While the node had another fault it may have been down,
    /// so that such a time does not count.
    fn unshipped_since_us(&self, fault: &Fault) -> u64 {
        let is_before = |other: &&Fault| other.from_us < fault.from_us;
        let of_node = |other: &&Fault| other.nodes.iter().any(|node| fault.nodes.contains(node));
        let others = self.faults.iter().rev().filter(is_before).filter(of_node);
        others.fold(fault.from_us.saturating_sub(SHIPPED_US), |since_us, other| match other.to_us {
            Some(over_us) if over_us >= since_us => since_us.saturating_sub(over_us - other.from_us),
            _ => since_us,
        })
    }

    /// Whether the node's disk took no records at that moment, or soon after.
    pub(crate) fn disk_failed(&self, node: u64, at_us: u64) -> bool {
        let of_node = |fault: &&Fault| DISK_FAILS.contains(&fault.nemesis.as_str()) && fault.nodes.contains(&node);
        self.faults
            .iter()
            .filter(of_node)
            .any(|fault| fault.from_us <= at_us + JOURNAL_US && fault.to_us.is_none_or(|to_us| at_us <= to_us))
    }

    /// Whether some node's journal may not hold all that its ledger has charged, or the other way round.
    pub(crate) fn journals_failed(&self) -> bool {
        !self.lost_rows().is_empty() || self.faults.iter().any(|fault| DISK_FAILS.contains(&fault.nemesis.as_str()))
    }

    /// When a stage began.
    pub(crate) fn stage_us(&self, name: &str) -> Option<u64> {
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
            Phase::Struck => self.struck_us = Some(at_us),
            Phase::End | Phase::Missed => self.to_us = Some(at_us),
            Phase::Broken => self.broken = Some(note.to_owned()),
        }
    }
}

impl Op {
    /// The reply of a chat completion that came whole.
    pub(crate) fn answer(&self) -> Option<&super::Answer> {
        match &self.outcome {
            Outcome::Ok(Value::Chat(answer)) => Some(answer),
            _ => None,
        }
    }
}

impl Arrival {
    /// Whether the upstream said what it used.
    pub(crate) fn tells_usage(&self) -> bool {
        self.prompt_tokens.is_some() && self.completion_tokens.is_some()
    }

    /// Tokens that the upstream used for it: as reported, else what it had read and written.
    pub(crate) fn tokens(&self, prompt_tokens: u64) -> u64 {
        if self.status >= 400 {
            return 0;
        }
        match (self.prompt_tokens, self.completion_tokens) {
            (Some(prompt), Some(completion)) => prompt + completion,
            _ => prompt_tokens + self.emitted_tokens,
        }
    }
}
