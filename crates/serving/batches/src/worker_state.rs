//! One node's state for one batch: the lines that it has claimed, the stage of each line, and the updates that are
//! still to be written to the database.

use crate::content::Reader;
use crate::context::{BatchContext, database_error};
use crate::sent_log::SentLog;
use engine::App;
use engine::error::Error;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue};
use ledger::model::Tenants;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use store::batches::{Batch, Line, LineResult, Progress, Report};
use store::identity::{Caller, KeyHash, KeyRef, LookupError, RouteGroup, StoreError};
use tokio::sync::{Notify, OwnedMutexGuard, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The time for which a worker may send lines after the start of its last successful turn. Other workers declare the
/// worker dead after twice this time.
pub(crate) const LEASE: Duration = Duration::from_secs(5);

/// The time in milliseconds that a line waits for capacity before it is read again with the current limits and prices.
const WAIT_MS: &str = "60000";

/// The processing stage of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The line is waiting for capacity, budget or its next attempt.
    Waiting,
    /// The line is being sent, or its usage is being recorded.
    Running,
    /// The line has reserved its budget, and is waiting for other lines to be submitted to a batch API with it.
    Gathering,
    /// The line is being submitted to the provider's batch API.
    Submitting,
    /// The line is at the provider's batch API.
    AtProvider,
    /// This worker is done with the line.
    Done,
}

/// The outcome of a line on this worker.
#[derive(Debug)]
pub(crate) enum Outcome {
    Result(Box<LineResult>),
    /// The line was released, and the next worker that claims it continues it.
    Released,
    /// The provider's batch API returned no response for the line.
    NoResponse,
}

#[derive(Debug)]
pub(crate) struct BatchWork {
    pub(crate) shared: Arc<BatchContext>,
    /// The worker's number.
    pub(crate) number: u64,
    /// The batch as it was when the worker started.
    pub(crate) batch: Batch,
    /// The batch's progress as of the latest turn.
    pub(crate) progress: watch::Sender<Progress>,
    pub(crate) headers: HeaderMap,
    pub(crate) input: Reader,
    pub(crate) sent_log: SentLog,
    /// Canceled when the worker stops. `closing` is canceled when no more lines may be sent, which `stopping` implies.
    pub(crate) stopping: CancellationToken,
    pub(crate) closing: CancellationToken,
    /// Signals that another line might be able to start.
    pub(crate) changed: Notify,
    /// The lock held by the single line that keeps retrying while the batch is paused.
    pub(crate) probe: Arc<tokio::sync::Mutex<()>>,
    key: tokio::sync::Mutex<Option<KeyHash>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// The lines that have been claimed but have not started.
    pub(crate) ready: VecDeque<Line>,
    /// All lines that the database has assigned to this worker.
    pub(crate) assigned: BTreeSet<u64>,
    /// The updates for the next turn.
    pub(crate) report: Report,
    /// The number of lines in each stage. `bytes` is the total size of these lines.
    pub(crate) stages: [u64; Stage::Done as usize],
    pub(crate) bytes: u64,
    /// The number of lines that have started since the last turn.
    pub(crate) started: u64,
    /// The start time of the last turn that the database accepted.
    pub(crate) confirmed_at: Option<Instant>,
    /// The time until which the worker claims no lines, because this node cannot admit any.
    pub(crate) backoff_until: Option<Instant>,
    pub(crate) is_paused: bool,
    /// The limits of the batch's caller, once a line has looked them up.
    pub(crate) tenants: Option<Tenants>,
}

impl State {
    pub(crate) fn lines_in_stage(&self, stage: Stage) -> u64 {
        self.stages[stage as usize]
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        self.confirmed_at.is_some_and(|at| at.elapsed() < LEASE)
    }
}

impl BatchWork {
    pub(crate) fn new(shared: Arc<BatchContext>, batch: Batch, sent_log: SentLog, stopping: CancellationToken) -> Self {
        let inherited = batch.params.headers.iter().filter_map(|(name, value)| {
            Some((HeaderName::try_from(name).ok()?, HeaderValue::from_bytes(value.as_bytes()).ok()?))
        });
        let mut headers: HeaderMap = inherited.collect();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert("x-tokligence-timeout-ms", HeaderValue::from_static(WAIT_MS));
        Self {
            number: shared.worker_number(),
            input: Reader::new(shared.chunks.clone(), batch.input_file),
            progress: watch::Sender::new(batch.progress.clone()),
            closing: stopping.child_token(),
            changed: Notify::new(),
            probe: Arc::default(),
            key: tokio::sync::Mutex::default(),
            state: Mutex::default(),
            shared,
            batch,
            headers,
            sent_log,
            stopping,
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Returns the caller that pays for the lines, as if a request with the batch's API key were authenticated now. The
    /// key may have been rotated.
    pub(crate) async fn caller(&self) -> Result<Arc<Caller>, Error> {
        let app = &self.shared.app;
        let mut key = self.key.lock().await;
        let mut found = Err(LookupError::Unknown);
        if let Some(hash) = *key {
            found = app.identity.lookup_hash(hash).await;
        }
        if found.is_err() {
            *key = match app.identity.secrets(&KeyRef::Id(self.batch.key_id)).await {
                Ok((_, hashes)) => hashes.first().copied(),
                Err(StoreError::Down(cause)) => return Err(database_error(cause)),
                Err(_) => None,
            };
            found = app.identity.lookup_hash(key.ok_or(Error::BadKey)?).await;
        }
        drop(key);
        let caller = found
            .map_err(|reason| if reason == LookupError::StoresDown { Error::KeysUnavailable } else { Error::BadKey })?;
        api::batches::resolve_payer(app, caller, &self.headers).await
    }

    /// Checks that the caller's key may use the batch's endpoint.
    pub(crate) fn check_scope(&self, caller: &Caller) -> Result<(), Error> {
        let group = RouteGroup::for_route(&crate::input::route(&self.batch.params.endpoint).ok_or(Error::Internal)?);
        if caller.scopes.allows(group) { Ok(()) } else { Err(Error::RouteNotAllowed { group: group.as_str() }) }
    }

    /// Marks the batch as paused, with the reason that its lines cannot start.
    pub(crate) fn pause(&self, reason: String) {
        let mut state = self.state();
        (state.is_paused, state.report.paused) = (true, Some(Some(reason)));
    }

    /// Clears the batch's paused state.
    pub(crate) fn resume(&self) {
        let is_recorded = self.progress.borrow().paused.is_some();
        let mut state = self.state();
        if std::mem::take(&mut state.is_paused) || is_recorded {
            state.report.paused = Some(None);
        }
    }
}

/// Returns the caller's limits that apply to its requests for `model`.
pub(crate) fn tenants(app: &App, caller: &Caller, model: &str) -> Tenants {
    match app.pools.find(model) {
        Some(found) => caller.tenants_for(&[model, &found.model, &found.pool.label]),
        None => caller.tenants.clone(),
    }
}

/// The runtime state of a line that has started.
#[derive(Debug)]
pub(crate) struct LineSlot {
    pub(crate) work: Arc<BatchWork>,
    pub(crate) line: Line,
    state: Mutex<LineSlotState>,
}

#[derive(Debug)]
pub(crate) struct LineSlotState {
    stage: Stage,
    /// The ID of the provider's batch that contains the line.
    pub(crate) provider_batch_id: Option<String>,
    /// Whether the database has recorded the line as sent.
    pub(crate) is_marked_sent: bool,
    pub(crate) probe: Option<OwnedMutexGuard<()>>,
    /// The usage and cost that were recorded for the line's attempts.
    pub(crate) totals: store::batches::Totals,
}

impl LineSlot {
    /// Starts a line in the `Waiting` stage. `state` must be the locked state of `work`.
    pub(crate) fn start(work: &Arc<BatchWork>, state: &mut State, line: Line) -> Arc<Self> {
        state.stages[Stage::Waiting as usize] += 1;
        (state.bytes, state.started) = (state.bytes + line.bytes, state.started + 1);
        let remote = line.remote_batch_id.clone().filter(|remote| !remote.is_empty());
        let slot_state = LineSlotState {
            stage: Stage::Waiting,
            provider_batch_id: remote,
            is_marked_sent: false,
            probe: None,
            totals: Default::default(),
        };
        Arc::new(Self { work: work.clone(), line, state: Mutex::new(slot_state) })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, LineSlotState> {
        self.state.lock()
    }

    /// Moves the line to `stage`. Returns `false` if the line is already `Done`.
    pub(crate) fn set_stage(&self, stage: Stage) -> bool {
        self.set_stage_if(stage, |_| true)
    }

    fn set_stage_if(&self, stage: Stage, may: impl FnOnce(&LineSlotState) -> bool) -> bool {
        let mut slot_state = self.state();
        if slot_state.stage == Stage::Done || !may(&slot_state) {
            return false;
        }
        let mut state = self.work.state();
        state.stages[slot_state.stage as usize] -= 1;
        if let Some(count) = state.stages.get_mut(stage as usize) {
            *count += 1;
        }
        slot_state.stage = stage;
        self.work.changed.notify_one();
        true
    }

    /// Waits until the line should and can be released.
    ///
    /// A line that has been sent runs to completion. A line at a provider's batch API is kept until the worker stops.
    pub(crate) async fn await_release(&self) {
        self.work.closing.cancelled().await;
        loop {
            let is_leaving = self.work.stopping.is_cancelled();
            let may = |slot_state: &LineSlotState| {
                !matches!(slot_state.stage, Stage::Running | Stage::Submitting)
                    && (is_leaving || slot_state.provider_batch_id.is_none())
            };
            if self.set_stage_if(Stage::Done, may) {
                return;
            }
            if self.state().provider_batch_id.is_some() {
                self.work.stopping.cancelled().await;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    pub(crate) fn end(&self, outcome: Outcome) {
        self.state().probe = None;
        {
            let mut state = self.work.state();
            state.bytes -= self.line.bytes;
            match outcome {
                Outcome::Result(result) => state.report.results.push(*result),
                Outcome::Released => state.report.released_lines.push(self.line.number),
                Outcome::NoResponse => state.report.lines_without_response.push(self.line.number),
            }
        }
        self.set_stage(Stage::Done);
        self.work.changed.notify_one();
    }
}
