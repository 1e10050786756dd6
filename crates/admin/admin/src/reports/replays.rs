//! Replays the requests of a time range through the ledger under several sets of limits in parallel.
//!
//! The records are read once and fed to one thread for each set of limits. The decision logic is in the `replay` crate.

mod prior_usage;
mod scenario;

pub(crate) use scenario::{CurrentLimits, Scenario};

use crate::error::AdminError;
use crate::limits::quotas::QuotaLedger;
use crate::limits::tenant_cache::TenantCache;
use crate::reports::decision_reader::DecisionReader;
use engine::App;
use ledger::model::{Scope, TeamId};
use prior_usage::PriorUsageCache;
use replay::{ArrivalReader, Batch, RecordedOutcomes, ReplayResult, Run, STEPS_MAX, Stream, StreamLimits};
use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use store::team_tree::TeamLinks;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// The length of the warm-up period that is replayed before the requested time range, in microseconds. Its requests
/// fill the simulated queues, so that the range starts under its original load.
const WARM_UP_US: u64 = 120_000_000;

/// The maximum number of decision records that a replay simulates exactly, including every message between a node and
/// the leader. That takes 30 µs per request, so a larger replay is approximated in time steps of `STEP_US` instead.
const EXACT_ENTRIES_MAX: u64 = 1_000_000;
const STEP_US: u64 = 100_000;

/// The maximum number of replays that can run concurrently on a node. An additional replay waits up to `WAIT_MAX` for
/// one of them to finish.
const RUNNING_MAX: usize = 2;
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Replays recorded requests to simulate the effect of different limits. Clones share one cap on the number of
/// concurrent replays.
#[derive(Clone)]
pub(crate) struct Replays {
    app: Arc<App>,
    quotas: QuotaLedger,
    permits: Arc<Semaphore>,
}

/// The result of replaying recorded requests: what actually happened, and what would have happened under each simulated
/// set of limits.
pub(crate) struct Outcome {
    /// The time range that was replayed, in Unix microseconds. It starts no earlier than the first recorded request.
    pub(crate) time: Range<u64>,
    /// An upper bound on the simulation's time step, in microseconds. It is 0 if the replay was exact and used no time
    /// steps.
    pub(crate) step_us: u64,
    /// The outcomes that were actually recorded.
    pub(crate) recorded: RecordedOutcomes,
    /// The simulated outcomes under each set of limits.
    pub(crate) replayed: Vec<ReplayResult>,
}

/// A handle to a thread that replays recorded requests under the limits of one scenario.
struct ReplayWorker<'a> {
    scenario: &'a Scenario,
    /// The keys, users and teams whose quota usage from before the replayed range has already been sent to this worker.
    seen: HashSet<Scope>,
    batch_sender: mpsc::Sender<(Vec<StreamLimits>, Arc<Batch>)>,
    result_receiver: oneshot::Receiver<ReplayResult>,
}

impl Replays {
    pub(crate) fn new(app: Arc<App>, quotas: QuotaLedger) -> Self {
        Self { app, quotas, permits: Arc::new(Semaphore::new(RUNNING_MAX)) }
    }

    /// Returns the limits that are currently in effect.
    pub(crate) fn current_limits(&self) -> CurrentLimits {
        CurrentLimits::capture(&self.app, &self.quotas)
    }

    /// Replays the requests recorded during `time` once for each scenario. If there are more than `entries_max`
    /// recorded entries, only the latest are replayed. `tree` determines the parents whose limits apply.
    pub(crate) async fn run(
        &self,
        (current, tree): (&CurrentLimits, &Arc<TeamLinks>),
        scenarios: &[Scenario],
        (time, entries_max): (Range<u64>, u64),
    ) -> Result<Outcome, AdminError> {
        let busy = || AdminError::Busy {
            problem: "Too many previews are running. Try again in 60 s.".to_owned(),
            retry_after_s: 60,
        };
        let _turn = tokio::time::timeout(WAIT_MAX, self.permits.acquire()).await.map_err(|_| busy())?;
        let mut records =
            DecisionReader::open(&self.app.identity, time.start.saturating_sub(WARM_UP_US)..time.end).await?;
        records.retain_nearest(time.end, entries_max);
        let start_us = records.start_us().unwrap_or(time.start);
        let time = time.start.max(start_us).min(time.end)..time.end;
        let step_us = if records.unread_count() > EXACT_ENTRIES_MAX { STEP_US } else { 0 };
        let workers = scenarios.iter().map(|scenario| ReplayWorker::start(current, scenario, start_us, step_us));
        let mut workers = workers.collect::<Result<Vec<_>, _>>()?;
        let mut tenants = TenantCache::new(&self.app.identity);
        let mut used = PriorUsageCache::new(&self.app.identity, &self.quotas, tree, time.start);
        let mut arrivals = ArrivalReader::new(time.clone(), tree.clone());
        let mut known = 0;
        loop {
            let slots = records.next_batch().await?;
            let is_last = slots.is_none();
            let read = jobs::blocking::try_run(move || (arrivals.next_batch(&slots.unwrap_or_default()), arrivals));
            let (batch, read) = read.await.map_err(replay_error)?;
            let batch = Arc::new(batch);
            let new = &read.streams()[known..];
            for worker in &mut workers {
                let mut new_limits = Vec::new();
                for stream in new {
                    new_limits.push(worker.stream_limits((current, tree), stream, &mut tenants, &mut used).await?);
                }
                worker.batch_sender.send((new_limits, batch.clone())).await.map_err(replay_error)?;
            }
            (known, arrivals) = (known + new.len(), read);
            if is_last {
                break;
            }
        }
        let mut replayed = Vec::new();
        for end in workers.into_iter().map(|worker| worker.result_receiver).collect::<Vec<_>>() {
            replayed.push(end.await.map_err(replay_error)?);
        }
        Ok(Outcome { time, step_us: step_us * STEPS_MAX, recorded: arrivals.finish(), replayed })
    }
}

impl<'a> ReplayWorker<'a> {
    /// Starts a replay on a dedicated thread. The thread exits when its input channel is closed.
    fn start(current: &CurrentLimits, scenario: &'a Scenario, start_us: u64, step_us: u64) -> Result<Self, AdminError> {
        let (work, mut batches) = mpsc::channel::<(Vec<StreamLimits>, Arc<Batch>)>(2);
        let (done, end) = oneshot::channel();
        let setup = current.replay_setup(scenario, step_us);
        let records_limit_effects = scenario.records_limit_effects;
        let decide = move || {
            // Live requests go first.
            base::os::lower_thread_priority();
            let mut run = Run::new(setup, start_us, records_limit_effects);
            while let Some((new_limits, batch)) = batches.blocking_recv() {
                new_limits.into_iter().for_each(|limits| run.add_stream(limits));
                run.replay_batch(&batch, &|| done.is_closed());
            }
            if !done.is_closed() {
                // The caller can still stop waiting.
                let _ = done.send(run.finish());
            }
        };
        std::thread::Builder::new().name("replay".to_owned()).spawn(decide).map_err(replay_error)?;
        Ok(Self { scenario, seen: HashSet::new(), batch_sender: work, result_receiver: end })
    }

    /// Returns the model and tenant limits that apply to `stream` (one caller's requests to one model) in this worker's
    /// scenario.
    async fn stream_limits(
        &mut self,
        (current, tree): (&CurrentLimits, &TeamLinks),
        stream: &Stream,
        tenants: &mut TenantCache,
        used: &mut PriorUsageCache<'_>,
    ) -> Result<StreamLimits, AdminError> {
        let mut result = StreamLimits {
            pool: stream.pool.clone(),
            pool_limits: current.pool_limits(self.scenario, &stream.pool),
            key: stream.caller.key.unwrap_or_default().scope(),
            tenants: Vec::new(),
            priority: None,
            prior_usage: Vec::new(),
        };
        for scope in stream_owners(stream, tree).into_iter().filter(|_| current.has_limits) {
            let Some(tenant) = tenants.get(scope).await? else { continue };
            let tenant = self.scenario.apply_to_tenant(&tenant);
            result.priority = result.priority.or(tenant.priority.filter(|_| current.has_priorities));
            for (limits, group) in tenant.limits_for(&[&stream.model, &stream.pool]) {
                if self.seen.insert(limits.scope) {
                    result.prior_usage.extend(used.get(scope, &limits, group).await?);
                }
                result.tenants.push(limits);
            }
        }
        Ok(result)
    }
}

/// Returns the key, the user and the team of `stream`, and the teams that were above that team.
pub(crate) fn stream_owners(stream: &Stream, tree: &TeamLinks) -> Vec<Scope> {
    let ancestors = stream.caller.team.into_iter().flat_map(|team| tree.ancestors(team, stream.since_us).rev());
    stream.caller.scopes().chain(ancestors.map(TeamId::scope)).collect()
}

fn replay_error(cause: impl std::fmt::Display) -> AdminError {
    tracing::error!(%cause, "a replay of recorded requests failed");
    AdminError::Internal
}
