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
use store::error::StoreError;
use store::identity::{Caller, KeyHash, KeyRef, LookupError, RouteGroup};
use tokio::sync::{Notify, OwnedMutexGuard, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The time for which a worker may keep sending batch requests after the start of its last successful database sync.
/// Other workers declare it dead after twice this time.
pub(crate) const LEASE: Duration = Duration::from_secs(5);

/// The `x-tokligence-timeout-ms` header value for batch requests, which limits their wait for capacity. After this
/// timeout, a request is retried with the current limits and prices.
const WAIT_MS: &str = "60000";

/// The processing stage of one request in a batch (a line of its input file).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The request is waiting for capacity, for budget or for its next attempt.
    Waiting,
    /// The request is being sent upstream, or its usage is being recorded.
    Running,
    /// The request has reserved its budget and is queued until it is submitted to the provider's batch API together
    /// with other requests.
    Gathering,
    /// The request is being submitted to the provider's batch API.
    Submitting,
    /// The request has been submitted to the provider's batch API and is waiting for its response.
    AtProvider,
    /// This worker has finished or released the request.
    Done,
}

/// The outcome of this worker's processing of one batch request (a line of the input file).
#[derive(Debug)]
pub(crate) enum Outcome {
    Result(Box<LineResult>),
    /// This worker gave the request back without a result, so that any worker can claim it again.
    Released,
    /// The provider's batch API returned no response for the request.
    NoResponse,
}

#[derive(Debug)]
pub(crate) struct BatchWork {
    pub(crate) shared: Arc<BatchContext>,
    /// The unique number that identifies this worker among the batch's workers.
    pub(crate) number: u64,
    /// The batch as it was when the worker started.
    pub(crate) batch: Batch,
    /// The batch's progress as of the worker's latest sync with the database.
    pub(crate) progress: watch::Sender<Progress>,
    pub(crate) headers: HeaderMap,
    pub(crate) input: Reader,
    pub(crate) sent_log: SentLog,
    /// A token that is canceled when the worker stops. That also cancels its child token `closing`, after which no
    /// further requests may be sent.
    pub(crate) stopping: CancellationToken,
    pub(crate) closing: CancellationToken,
    /// Wakes up the loop that starts batch requests, when a state change may allow another request to start.
    pub(crate) changed: Notify,
    /// While the batch is paused, only the request that holds this lock keeps retrying, to find out when the batch can
    /// resume.
    pub(crate) probe: Arc<tokio::sync::Mutex<()>>,
    key: tokio::sync::Mutex<Option<KeyHash>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// The batch requests that this worker has claimed from the database but has not started yet.
    pub(crate) ready: VecDeque<Line>,
    /// The line numbers of all batch requests that the database has assigned to this worker.
    pub(crate) assigned: BTreeSet<u64>,
    /// The results and other updates that the next sync will write to the database.
    pub(crate) report: Report,
    /// The number of started batch requests in each `Stage`, indexed by stage.
    pub(crate) stages: [u64; Stage::Done as usize],
    pub(crate) bytes: u64,
    /// The number of batch requests that have started since the last sync with the database.
    pub(crate) started: u64,
    /// The start time of the worker's last successful database sync. The worker may send requests only for the duration
    /// `LEASE` after this time.
    pub(crate) confirmed_at: Option<Instant>,
    /// The time until which the worker claims no batch requests, because this node could not reach the Raft leader to
    /// get them admitted.
    pub(crate) backoff_until: Option<Instant>,
    pub(crate) is_paused: bool,
    /// The limits of the batch's key, user and team. `None` until the first request has looked them up.
    pub(crate) tenants: Option<Tenants>,
}

impl State {
    pub(crate) fn lines_in_stage(&self, stage: Stage) -> u64 {
        self.stages[stage as usize]
    }

    pub(crate) fn has_valid_lease(&self) -> bool {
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
            number: shared.new_worker_number(),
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

    /// Authenticates the batch's API key again and returns the current `Caller` to bill for its requests. The key is
    /// found by its ID if its secret has been rotated.
    pub(crate) async fn caller(&self) -> Result<Arc<Caller>, Error> {
        let app = &self.shared.app;
        let mut key = self.key.lock().await;
        let mut found = Err(LookupError::Unknown);
        if let Some(hash) = *key {
            found = app.identity.lookup_hash(hash).await;
        }
        if found.is_err() {
            *key = match app.identity.key_with_hashes(&KeyRef::Id(self.batch.key_id)).await {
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
        let group = RouteGroup::for_route(
            &crate::input::route_for_endpoint(&self.batch.params.endpoint).ok_or(Error::Internal)?,
        );
        if caller.scopes.allows(group) { Ok(()) } else { Err(Error::RouteNotAllowed { group: group.as_str() }) }
    }

    /// Marks the batch as paused. `reason` describes why its requests cannot start.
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

/// Returns the limits of the caller's key, user and team that apply to requests for `model`, including any per-model
/// quotas.
pub(crate) fn caller_limits(app: &App, caller: &Caller, model: &str) -> Tenants {
    match app.pools.find(model) {
        Some(found) => caller.limits_for_model(&[model, &found.model, &found.pool.label]),
        None => caller.tenants.clone(),
    }
}

/// The runtime state of one batch request (a line of the input file) that this worker has started.
#[derive(Debug)]
pub(crate) struct LineSlot {
    pub(crate) work: Arc<BatchWork>,
    pub(crate) line: Line,
    state: Mutex<LineSlotState>,
}

#[derive(Debug)]
pub(crate) struct LineSlotState {
    stage: Stage,
    /// The ID of the provider's batch in which this request was submitted, or `None` if it was not submitted to a
    /// provider's batch API.
    pub(crate) provider_batch_id: Option<String>,
    /// Whether the database has recorded that this request is being sent upstream.
    pub(crate) is_marked_sent: bool,
    pub(crate) probe: Option<OwnedMutexGuard<()>>,
    /// The usage and cost that were recorded for the line's attempts.
    pub(crate) totals: store::batches::Totals,
}

impl LineSlot {
    /// Creates the slot for the batch request `line`, in the `Waiting` stage. `state` must be the locked state of
    /// `work`.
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

    /// Moves the request to `stage`. Returns `false` and changes nothing if the request is already `Done`.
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

    /// Waits until the worker may send no more requests and this request can be given up without a result, and then
    /// marks the request as `Done`.
    ///
    /// A request that is being sent runs to completion. A request that was submitted to a provider's batch API is given
    /// up only when the worker stops.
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
