//! The openraft state machine: applies committed entries to a [`Machine`], and creates and installs its snapshots.
//!
//! One lock protects the machine, the last applied log position and the membership, so that readers and snapshots
//! always see them in a consistent state. The lock is held for one entry at a time.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, PoisonError, RwLock};

use futures_util::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};

use crate::fault::Fault;
use crate::snapshot::Snapshots;
use crate::state_machine::{FatalError, Machine};
use crate::types::{Entry, LogId, Reply, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};

/// The Raft state machine, together with the ID of the last applied log entry and the cluster membership as of that
/// entry.
#[derive(Debug)]
struct State {
    machine: Box<dyn Machine>,
    applied: Option<LogId>,
    members: StoredMembership,
}

/// The adapter through which openraft applies committed entries to the state machine and manages its snapshots. Clones
/// share the state machine, so other code can read it.
#[derive(Clone, Debug)]
pub(crate) struct Applier {
    state: Arc<RwLock<State>>,
    snapshots: Snapshots,
    fault: Fault,
}

impl Applier {
    /// Wraps a state machine that has not applied any entries. openraft later restores the latest snapshot into it.
    pub(crate) fn new(machine: Box<dyn Machine>, snapshots: Snapshots, fault: Fault) -> Self {
        let state = State { machine, applied: None, members: StoredMembership::default() };
        Self { state: Arc::new(RwLock::new(state)), snapshots, fault }
    }

    /// Calls `read` with the state machine. No entry is applied until `read` returns.
    pub(crate) fn with_machine<T>(&self, read: impl FnOnce(&dyn Machine) -> T) -> T {
        // A panic while applying an entry makes the node leave the cluster, but the state can still be inspected.
        read(&*self.state.read().unwrap_or_else(PoisonError::into_inner).machine)
    }

    /// Returns the handle to the snapshot files on disk.
    pub(crate) fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// Returns the index of the last applied log entry, or `None` if no entry has been applied yet.
    pub(crate) fn applied_index(&self) -> Option<u64> {
        self.state.read().unwrap_or_else(PoisonError::into_inner).applied.map(|id| id.index)
    }

    /// Returns the membership as of the last applied entry.
    pub(crate) fn members(&self) -> StoredMembership {
        self.state.read().unwrap_or_else(PoisonError::into_inner).members.clone()
    }

    /// Returns an in-memory snapshot of the current state, with the log position and membership that it covers.
    pub(crate) fn snapshot_in_memory(&self) -> io::Result<Snapshot> {
        let state = self
            .state
            .read()
            .map_err(|_| self.fatal_error("taking a snapshot", "applying a log entry caused a panic"))?;
        let meta = SnapshotMeta { last_log_id: state.applied, last_membership: state.members.clone() };
        Ok(Snapshot { meta, snapshot: state.machine.snapshot() })
    }

    /// Applies one entry, which must be the next entry in the log.
    pub(crate) fn apply_one(&self, entry: Entry) -> io::Result<Reply> {
        let id = entry.log_id;
        let mut state =
            self.state.write().map_err(|_| self.apply_failure(id, "an earlier log entry caused a panic"))?;
        let state = &mut *state;
        let applied = match entry.payload {
            EntryPayload::Blank => None,
            EntryPayload::Normal(payload) => {
                let machine = &mut state.machine;
                let term = id.leader_id.term;
                let index = id.index;
                let outcome = catch_unwind(AssertUnwindSafe(|| machine.apply(term, index, &payload.0)))
                    .unwrap_or_else(|panic| Err(FatalError::new(format!("panic: {}", panic_message(&*panic)))));
                Some(outcome.map_err(|FatalError(reason)| self.apply_failure(id, &reason))?)
            }
            EntryPayload::Membership(members) => {
                state.members = StoredMembership::new(Some(id), members);
                None
            }
        };
        state.applied = Some(id);
        Ok(Reply { applied })
    }

    fn apply_failure(&self, id: LogId, reason: &str) -> io::Error {
        io::Error::other(self.fault.raise(format!("failed to apply log entry {}: {reason}", id.index)))
    }

    fn fatal_error(&self, doing: &str, error: impl std::fmt::Display) -> io::Error {
        io::Error::other(self.fault.raise(format!("{doing} failed: {error}")))
    }

    /// Takes a snapshot of the current state, writes it to disk and returns it.
    fn take_snapshot(&self) -> io::Result<Snapshot> {
        let taken = self.snapshot_in_memory()?;
        let written = self.snapshots.write(&taken.meta, &taken.snapshot);
        written.map_err(|error| self.fatal_error("writing a snapshot", error))?;
        Ok(taken)
    }

    /// Replaces the state with a snapshot, which can be older or newer than the current state.
    pub(crate) fn restore(&self, meta: &SnapshotMeta, body: &[u8]) -> io::Result<()> {
        let mut state = self
            .state
            .write()
            .map_err(|_| self.fatal_error("restoring a snapshot", "applying a log entry caused a panic"))?;
        state.machine.restore(body).map_err(|stop| self.fatal_error("restoring a snapshot", stop))?;
        state.applied = meta.last_log_id;
        state.members = meta.last_membership.clone();
        Ok(())
    }

    /// Runs disk I/O on the blocking thread pool, so that it does not delay other tasks.
    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let applier = self.clone();
        let done = jobs::blocking::try_run(move || work(&applier)).await;
        done.unwrap_or_else(|error| Err(self.fatal_error("a snapshot task", error)))
    }
}

impl RaftStateMachine<TypeConfig> for Applier {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
        Ok((state.applied, state.members.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let reply = self.apply_one(entry)?;
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, body: Vec<u8>) -> Result<(), io::Error> {
        let meta = meta.clone();
        self.run_blocking(move |applier| {
            let fail = |error| applier.fatal_error("writing a snapshot", error);
            // At startup, openraft installs the snapshot that is already on disk, so there is no need to rewrite it.
            if !applier.snapshots.is_newest(&meta).map_err(fail)? {
                applier.snapshots.write(&meta, &body).map_err(fail)?;
            }
            applier.restore(&meta, &body)
        })
        .await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        self.run_blocking(|applier| {
            applier.snapshots.newest().map_err(|error| applier.fatal_error("reading the newest snapshot", error))
        })
        .await
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Applier {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        self.run_blocking(Self::take_snapshot).await
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}
