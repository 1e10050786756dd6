//! Writes the history to a file during the run, and keeps a copy in memory for the checkers.

use super::{Call, Event, EventKind, Outcome, Phase, RunHistory};
use crate::clock;
use anyhow::Context;
use parking_lot::Mutex;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// The shared log in which all parts of the harness record their actions and observations.
#[derive(Debug)]
pub(crate) struct Recorder {
    state: Mutex<RecorderState>,
    next_op: AtomicU64,
    next_fault: AtomicU64,
}

#[derive(Debug)]
struct RecorderState {
    file: BufWriter<File>,
    events: Vec<Event>,
    /// The first write error, after which the history is incomplete.
    write_error: Option<std::io::Error>,
}

impl Recorder {
    /// Starts a history in a new file.
    pub(crate) fn new(path: &Path) -> anyhow::Result<Self> {
        let file = File::create(path).with_context(|| format!("cannot create {}", path.display()))?;
        let state = RecorderState { file: BufWriter::new(file), events: Vec::new(), write_error: None };
        Ok(Self { state: Mutex::new(state), next_op: AtomicU64::new(1), next_fault: AtomicU64::new(1) })
    }

    /// Records an event at the current time.
    pub(crate) fn record(&self, kind: EventKind) {
        self.record_at(clock::boot_us(), kind);
    }

    /// Records an event with the given timestamp.
    pub(crate) fn record_at(&self, at_us: u64, kind: EventKind) {
        let event = Event { at_us, what: kind };
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let line = serde_json::to_vec(&event).map_err(std::io::Error::from);
        let written = line.and_then(|line| state.file.write_all(&line).and_then(|()| state.file.write_all(b"\n")));
        if let Err(error) = written {
            state.write_error.get_or_insert(error);
        }
        state.events.push(event);
    }

    /// Records that the client `process` starts an operation on `node`, and returns the operation's ID. `call` builds
    /// the request from that ID.
    pub(crate) fn start_op(&self, process: u64, node: u64, call: impl FnOnce(u64) -> Call) -> u64 {
        let op = self.next_op.fetch_add(1, Ordering::Relaxed);
        self.record(EventKind::Invoke { op, process, node, call: call(op) });
        op
    }

    /// Records the outcome of an operation.
    pub(crate) fn finish_op(&self, op: u64, outcome: Outcome) {
        self.record(match outcome {
            Outcome::Ok(value) => EventKind::Ok { op, value },
            Outcome::Fail(error) => EventKind::Fail { op, error },
            Outcome::Unknown(error) => EventKind::Info { op, error },
        });
    }

    /// Allocates an ID for a new fault.
    pub(crate) fn next_fault_id(&self) -> u64 {
        self.next_fault.fetch_add(1, Ordering::Relaxed)
    }

    /// Records that the fault with ID `fault`, injected by the nemesis named `nemesis`, entered `phase`. `nodes` lists
    /// the affected nodes, and `note` is a free-text detail.
    pub(crate) fn record_phase(&self, fault: u64, nemesis: &str, phase: Phase, nodes: &[u64], note: impl Into<String>) {
        let nemesis = nemesis.to_owned();
        let nodes = nodes.to_vec();
        self.record(EventKind::Fault { fault, nemesis, phase, nodes, note: note.into() });
    }

    /// Records that the run reached a new stage.
    pub(crate) fn record_stage(&self, name: &str) {
        self.record(EventKind::Stage { name: name.to_owned() });
    }

    /// Returns the number of operations that have started.
    pub(crate) fn op_count(&self) -> u64 {
        self.next_op.load(Ordering::Relaxed) - 1
    }

    /// Flushes the file and returns the history so far, in the form that checkers use.
    ///
    /// # Errors
    /// Returns an error if an event could not be written.
    pub(crate) fn finish(&self) -> anyhow::Result<RunHistory> {
        let mut state = self.state.lock();
        state.file.flush().context("the history cannot be written")?;
        if let Some(error) = state.write_error.take() {
            return Err(error).context("the history cannot be written");
        }
        Ok(RunHistory::from_events(&state.events))
    }
}
