//! Replays the requests of a time range through the ledger under several sets of limits in parallel.
//!
//! The records are read once and fed to one thread for each set of limits. The decision logic is in the `replay` crate.

mod prior_usage;
mod scenario;

pub(crate) use scenario::{Scenario, Today};

use crate::error::AdminError;
use crate::limits::quotas::QuotaLedger;
use crate::limits::tenant_cache::Tenants;
use crate::reports::decision_reader::RecordedTime;
use engine::App;
use ledger::model::{Scope, ScopeKind};
use prior_usage::UsedBefores;
use replay::{Arrivals, Batch, Party, Recorded, Replayed, Run, STEPS_MAX, Stream};
use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// The warm-up period before the requested time range, during which requests fill the pools' queues as they originally
/// did.
const BEFORE_US: u64 = 120_000_000;

/// The number of entries above which a replay advances in steps of `STEP_US`. Simulating each message between node and
/// leader would take 30 µs per request.
const EXACT_MAX: u64 = 1_000_000;
const STEP_US: u64 = 100_000;

/// The maximum number of concurrent replays on a node. A further replay waits for up to `WAIT_MAX`.
const RUNNING_MAX: usize = 2;
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Runs replays. Clones share the same concurrency limit.
#[derive(Clone)]
pub(crate) struct Replays {
    app: Arc<App>,
    quotas: QuotaLedger,
    turns: Arc<Semaphore>,
}

/// The result of a replay.
pub(crate) struct Outcome {
    /// The time range that was replayed. It starts no earlier than the first record.
    pub(crate) time: Range<u64>,
    /// The longest step that the replay may have taken, or 0 if it did not use steps.
    pub(crate) step_us: u64,
    /// The outcomes that were actually recorded.
    pub(crate) recorded: Recorded,
    /// The simulated outcomes under each set of limits.
    pub(crate) replayed: Vec<Replayed>,
}

/// A running replay under one set of limits.
struct Lane<'a> {
    scenario: &'a Scenario,
    /// The tenants whose earlier usage has been passed to this replay.
    seen: HashSet<Scope>,
    work: mpsc::Sender<(Vec<Party>, Arc<Batch>)>,
    end: oneshot::Receiver<Replayed>,
}

impl Replays {
    pub(crate) fn new(app: Arc<App>, quotas: QuotaLedger) -> Self {
        Self { app, quotas, turns: Arc::new(Semaphore::new(RUNNING_MAX)) }
    }

    /// Returns the limits that are currently in effect.
    pub(crate) fn today(&self) -> Today {
        Today::of(&self.app, &self.quotas)
    }

    /// Replays the requests in a time range, limited to the latest `most` entries.
    pub(crate) async fn run(
        &self,
        today: &Today,
        scenarios: &[Scenario],
        (time, most): (Range<u64>, u64),
    ) -> Result<Outcome, AdminError> {
        let busy = || AdminError::Busy {
            problem: "Too many previews are running. Try again in 60 s.".to_owned(),
            retry_after_s: 60,
        };
        let _turn = tokio::time::timeout(WAIT_MAX, self.turns.acquire()).await.map_err(|_| busy())?;
        let mut records = RecordedTime::of(&self.app.identity, time.start.saturating_sub(BEFORE_US)..time.end).await?;
        records.keep_near(time.end, most);
        let begins_us = records.begins_us().unwrap_or(time.start);
        let time = time.start.max(begins_us).min(time.end)..time.end;
        let step_us = if records.entries() > EXACT_MAX { STEP_US } else { 0 };
        let lanes = scenarios.iter().map(|scenario| Lane::start(today, scenario, begins_us, step_us));
        let mut lanes = lanes.collect::<Result<Vec<_>, _>>()?;
        let mut tenants = Tenants::new(&self.app.identity);
        let mut used = UsedBefores::new(&self.app.identity, &self.quotas, time.start);
        let mut arrivals = Arrivals::new(time.clone());
        let mut known = 0;
        loop {
            let slots = records.next().await?;
            let is_last = slots.is_none();
            let read = tokio::task::spawn_blocking(move || (arrivals.batch(&slots.unwrap_or_default()), arrivals));
            let (batch, read) = read.await.map_err(broken)?;
            let batch = Arc::new(batch);
            let new = &read.streams()[known..];
            for lane in &mut lanes {
                let mut parties = Vec::new();
                for stream in new {
                    parties.push(lane.party(today, stream, &mut tenants, &mut used).await?);
                }
                lane.work.send((parties, batch.clone())).await.map_err(broken)?;
            }
            (known, arrivals) = (known + new.len(), read);
            if is_last {
                break;
            }
        }
        let mut replayed = Vec::new();
        for end in lanes.into_iter().map(|lane| lane.end).collect::<Vec<_>>() {
            replayed.push(end.await.map_err(broken)?);
        }
        Ok(Outcome { time, step_us: step_us * STEPS_MAX, recorded: arrivals.end(), replayed })
    }
}

impl<'a> Lane<'a> {
    /// Starts a replay on a dedicated thread. The thread exits when its input channel is closed.
    fn start(today: &Today, scenario: &'a Scenario, begins_us: u64, step_us: u64) -> Result<Self, AdminError> {
        let (work, mut batches) = mpsc::channel::<(Vec<Party>, Arc<Batch>)>(2);
        let (done, end) = oneshot::channel();
        let setup = today.setup(scenario, step_us);
        let is_watched = scenario.is_watched;
        let decide = move || {
            // Lower this thread's priority so that live requests go first. On systems other than Linux, this would
            // affect the whole process.
            if cfg!(target_os = "linux") {
                let _ = rustix::process::nice(10);
            }
            let mut run = Run::new(setup, begins_us, is_watched);
            while let Some((parties, batch)) = batches.blocking_recv() {
                parties.into_iter().for_each(|party| run.add(party));
                run.take(&batch);
            }
            // The caller may have stopped waiting.
            let _ = done.send(run.end());
        };
        std::thread::Builder::new().name("replay".to_owned()).spawn(decide).map_err(broken)?;
        Ok(Self { scenario, seen: HashSet::new(), work, end })
    }

    /// Returns the limits that apply to a stream of requests in this scenario.
    async fn party(
        &mut self,
        today: &Today,
        stream: &Stream,
        tenants: &mut Tenants,
        used: &mut UsedBefores<'_>,
    ) -> Result<Party, AdminError> {
        let mut party = Party {
            pool: stream.pool.clone(),
            pool_limits: today.pool_limits(self.scenario, &stream.pool),
            key: Scope { kind: ScopeKind::Key, id: stream.who.key.unwrap_or_default() },
            tenants: Vec::new(),
            priority: None,
            used_before: Vec::new(),
        };
        for scope in stream.who.scopes().filter(|_| today.has_limits) {
            let Some(tenant) = tenants.get(scope).await? else { continue };
            let tenant = self.scenario.tenant(&tenant);
            party.priority = party.priority.or(tenant.priority.filter(|_| today.has_priorities));
            for (limits, group) in tenant.limits_for(&[&stream.model, &stream.pool]) {
                if self.seen.insert(limits.scope) {
                    party.used_before.extend(used.of(scope, &limits, group).await?);
                }
                party.tenants.push(limits);
            }
        }
        Ok(party)
    }
}

fn broken(cause: impl std::fmt::Display) -> AdminError {
    tracing::error!(%cause, "a replay of recorded requests failed");
    AdminError::Internal
}
