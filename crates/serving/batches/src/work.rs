//! What one node has of one batch: the lines that it has taken, where each stands, and what the database is yet to be told.

use crate::content::Reader;
use crate::sent::Notes;
use crate::shared::{Shared, database_fails};
use engine::App;
use engine::error::Error;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue};
use ledger::model::Tenants;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use store::batches::{Batch, Line, LineResult, Progress, Report};
use store::identity::{Caller, KeyHash, KeyRef, LookupError, RouteGroup, StoreError};
use tokio::sync::{Notify, OwnedMutexGuard, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// No line is sent later than this after a turn began that the database took: others take the worker for dead after twice as long.
pub(crate) const LEASE: Duration = Duration::from_secs(5);

/// How long a line waits for capacity before it is read anew, with the limits and prices of then. Units: milliseconds.
const WAIT_MS: &str = "60000";

/// Where a line stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// It waits for capacity, money or its next try.
    Asking,
    /// It is sent, or booked.
    Running,
    /// It holds its money, and waits for others that go to a batch service with it.
    Gathering,
    /// It is on its way there.
    Submitting,
    /// It is there.
    AtService,
    /// It is over for this worker.
    Gone,
}

/// What becomes of a line here.
#[derive(Debug)]
pub(crate) enum Outcome {
    Result(Box<LineResult>),
    /// Whoever takes it next goes on with it.
    GivenBack,
    /// A batch service has not answered it.
    Unanswered,
}

#[derive(Debug)]
pub(crate) struct Work {
    pub(crate) shared: Arc<Shared>,
    /// The worker's number.
    pub(crate) number: u64,
    /// The batch as it was when the worker began.
    pub(crate) batch: Batch,
    /// How it stood in the latest turn.
    pub(crate) progress: watch::Sender<Progress>,
    pub(crate) headers: HeaderMap,
    pub(crate) input: Reader,
    pub(crate) notes: Notes,
    /// The worker ends; and no further line is called for, which follows from that, too.
    pub(crate) leaving: CancellationToken,
    pub(crate) closing: CancellationToken,
    /// A further line may start.
    pub(crate) changed: Notify,
    /// Held by the one line that asks again while the batch is paused.
    pub(crate) probe: Arc<tokio::sync::Mutex<()>>,
    key: tokio::sync::Mutex<Option<KeyHash>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// Lines that were taken and have not started.
    pub(crate) ready: VecDeque<Line>,
    /// All that the database knows as this worker's.
    pub(crate) held: BTreeSet<u64>,
    /// What the next turn says.
    pub(crate) report: Report,
    /// How many lines stand at each stage, and how long they are together.
    pub(crate) stages: [u64; Stage::Gone as usize],
    pub(crate) bytes: u64,
    /// Lines that have started since the last turn.
    pub(crate) started: u64,
    /// When the last turn began that the database took.
    pub(crate) confirmed: Option<Instant>,
    /// Until then it takes no lines: this node cannot admit any.
    pub(crate) resting: Option<Instant>,
    pub(crate) is_paused: bool,
    /// The limits of the batch's caller, once a line has looked them up.
    pub(crate) tenants: Option<Tenants>,
}

impl State {
    pub(crate) fn at(&self, stage: Stage) -> u64 {
        self.stages[stage as usize]
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        self.confirmed.is_some_and(|at| at.elapsed() < LEASE)
    }
}

impl Work {
    pub(crate) fn new(shared: Arc<Shared>, batch: Batch, notes: Notes, leaving: CancellationToken) -> Self {
        let kept = batch.terms.headers.iter().filter_map(|(name, value)| {
            Some((HeaderName::try_from(name).ok()?, HeaderValue::from_bytes(value.as_bytes()).ok()?))
        });
        let mut headers: HeaderMap = kept.collect();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert("x-tokligence-timeout-ms", HeaderValue::from_static(WAIT_MS));
        Self {
            number: shared.worker_number(),
            input: Reader::new(shared.pieces.clone(), batch.input_file),
            progress: watch::Sender::new(batch.progress.clone()),
            closing: leaving.child_token(),
            changed: Notify::new(),
            probe: Arc::default(),
            key: tokio::sync::Mutex::default(),
            state: Mutex::default(),
            shared,
            batch,
            headers,
            notes,
            leaving,
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        // Counts and lists: whatever stands there can be used.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Who pays for the lines, as a request with the batch's key would be identified now. The key may have got another secret.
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
                Err(StoreError::Down(cause)) => return Err(database_fails(cause)),
                Err(_) => None,
            };
            found = app.identity.lookup_hash(key.ok_or(Error::BadKey)?).await;
        }
        drop(key);
        let caller =
            found.map_err(|why| if why == LookupError::StoresDown { Error::KeysUnavailable } else { Error::BadKey })?;
        api::batches::payer(app, caller, &self.headers).await
    }

    /// Checks that the caller's key may use the batch's endpoint.
    pub(crate) fn check_scope(&self, caller: &Caller) -> Result<(), Error> {
        let group = RouteGroup::of(&crate::input::route(&self.batch.terms.endpoint).ok_or(Error::Internal)?);
        if caller.scopes.allows(group) { Ok(()) } else { Err(Error::RouteNotAllowed { group: group.as_str() }) }
    }

    /// Says why lines do not start.
    pub(crate) fn pause(&self, why: String) {
        let mut state = self.state();
        (state.is_paused, state.report.paused) = (true, Some(Some(why)));
    }

    /// Says that they do.
    pub(crate) fn resume(&self) {
        let is_told = self.progress.borrow().paused.is_some();
        let mut state = self.state();
        if std::mem::take(&mut state.is_paused) || is_told {
            state.report.paused = Some(None);
        }
    }
}

/// The limits of a caller that bind its requests for a model.
pub(crate) fn tenants(app: &App, caller: &Caller, model: &str) -> Tenants {
    match app.pools.find(model) {
        Some(found) => caller.tenants_for(&[model, &found.model, &found.pool.label]),
        None => caller.tenants.clone(),
    }
}

/// A line that has started.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) work: Arc<Work>,
    pub(crate) line: Line,
    state: Mutex<SlotState>,
}

#[derive(Debug)]
pub(crate) struct SlotState {
    stage: Stage,
    /// The batch at a provider that has it.
    pub(crate) remote: Option<String>,
    /// The database knows that it is sent.
    pub(crate) is_noted: bool,
    pub(crate) probe: Option<OwnedMutexGuard<()>>,
    /// What its calls were booked with.
    pub(crate) totals: store::batches::Totals,
}

impl Slot {
    /// `state` is that of `work`.
    pub(crate) fn begin(work: &Arc<Work>, state: &mut State, line: Line) -> Arc<Self> {
        state.stages[Stage::Asking as usize] += 1;
        (state.bytes, state.started) = (state.bytes + line.bytes, state.started + 1);
        let remote = line.remote.clone().filter(|remote| !remote.is_empty());
        let own = SlotState { stage: Stage::Asking, remote, is_noted: false, probe: None, totals: Default::default() };
        Arc::new(Self { work: work.clone(), line, state: Mutex::new(own) })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, SlotState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Goes on to another stage, unless it is gone.
    pub(crate) fn enter(&self, stage: Stage) -> bool {
        self.enter_if(stage, |_| true)
    }

    fn enter_if(&self, stage: Stage, may: impl FnOnce(&SlotState) -> bool) -> bool {
        let mut own = self.state();
        if own.stage == Stage::Gone || !may(&own) {
            return false;
        }
        let mut state = self.work.state();
        state.stages[own.stage as usize] -= 1;
        if let Some(count) = state.stages.get_mut(stage as usize) {
            *count += 1;
        }
        own.stage = stage;
        self.work.changed.notify_one();
        true
    }

    /// Waits until the line is to be given back, and can be. What is sent comes to its end; what a provider has stays for as long as the worker.
    pub(crate) async fn leaves(&self) {
        self.work.closing.cancelled().await;
        loop {
            let is_leaving = self.work.leaving.is_cancelled();
            let may = |own: &SlotState| {
                !matches!(own.stage, Stage::Running | Stage::Submitting) && (is_leaving || own.remote.is_none())
            };
            if self.enter_if(Stage::Gone, may) {
                return;
            }
            if self.state().remote.is_some() {
                self.work.leaving.cancelled().await;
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
                Outcome::GivenBack => state.report.given_back.push(self.line.number),
                Outcome::Unanswered => state.report.unanswered.push(self.line.number),
            }
        }
        self.enter(Stage::Gone);
        self.work.changed.notify_one();
    }
}
