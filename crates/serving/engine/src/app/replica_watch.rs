//! Discovers and health-checks each model's replicas on the leader, and computes the desired replica count.
//!
//! Changes are written to the ledger. The leader keeps no local state that its successor would need.

mod discovery;
mod engines;
mod gauges;

use crate::app::App;
use crate::routing::Pool;
use crate::routing::replicas::replica_url;
use discovery::ReplicaFinder;
use engines::{Engine, EngineError};
use gateway_config::Replicas;
use jobs::{Job, Reporter};
use ledger::entry::{EngineMetrics, Op, ReplicaChange, ReplicaCheck, ReplicaId};
use ledger::state::{ReplicaRow, ReplicaSet, ReplicaStatus};
use parking_lot::Mutex;
use raft::Leader;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// The load polling interval for a replica that is serving requests, in microseconds. All replicas are polled at the
/// same moments, so that their results can be batched into one Raft log entry.
const TICK_US: u64 = 250_000;

/// The load polling interval for an idle replica, as a multiple of `TICK_US`.
const IDLE_TICKS: u32 = 4;

/// The interval between health checks of a healthy replica. Healthy replicas are checked less often than unhealthy
/// ones, because some inference engines generate a token for each check.
const HEALTHY_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const UNHEALTHY_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The polling interval when no model has replicas.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Starts the job that watches the replicas of all models whenever this node is the leader.
pub fn start(app: &Arc<App>, leader: Leader) {
    app.replicas.set_leader(leader.clone());
    app.jobs().supervise(Job::new("replica-models").leader_only(), (app.clone(), leader), |(app, leader), reporter| {
        Box::pin(watch_models(app, leader, reporter))
    });
}

async fn watch_models(app: &Arc<App>, leader: &Leader, reporter: &Reporter) {
    let mut changes = app.pools.subscribe();
    let mut watched: BTreeMap<Arc<str>, (Arc<Pool>, AbortOnDropHandle<()>)> = BTreeMap::new();
    loop {
        let pools: Vec<Arc<Pool>> = app.pools.all().into_iter().filter(|pool| pool.replicas.is_some()).collect();
        let is_leader = reporter.may_run() && app.admission.upgrade_blocker().is_none();
        watched.retain(|_, (known, _)| is_leader && pools.iter().any(|pool| Arc::ptr_eq(pool, known)));
        for pool in pools.iter().filter(|_| is_leader) {
            let Some(config) = pool.replicas.clone().filter(|_| !watched.contains_key(&pool.label)) else {
                continue;
            };
            let model = ModelWatcher {
                app: app.clone(),
                leader: leader.clone(),
                pool: pool.clone(),
                config,
                unready: Mutex::default(),
            };
            let job = Job::new("replica-discovery").leader_only().reported_elsewhere();
            let task =
                app.jobs().supervise(job, Arc::new(model), |model, reporter| Box::pin(model.clone().watch(reporter)));
            watched.insert(pool.label.clone(), (pool.clone(), AbortOnDropHandle::new(task)));
        }
        let gone = leader.with_state(|state| {
            let sets = state.replica_sets().filter(|(name, _)| !pools.iter().any(|pool| pool.label == **name));
            sets.flat_map(|(name, set)| removal_changes(set).map(|change| Op::Replicas { pool: name.clone(), change }))
                .collect::<Vec<_>>()
        });
        let rest =
            if pools.is_empty() && gone.is_empty() { IDLE_POLL_INTERVAL } else { Duration::from_micros(TICK_US) };
        if is_leader && !gone.is_empty() {
            // If this proposal is lost, the next iteration makes it again.
            reporter.report(&leader.propose(gone).await);
        } else if is_leader {
            reporter.success();
        }
        let _ = tokio::time::timeout(rest, changes.changed()).await;
    }
}

/// Returns the ledger changes that remove all replicas in `set` and set its desired count to zero. Used when a model is
/// no longer configured to have replicas.
fn removal_changes(set: &ReplicaSet) -> impl Iterator<Item = ReplicaChange> + use<> {
    let stays = set.rows.values().any(|row| row.status != ReplicaStatus::Leaving);
    let found = stays.then(|| ReplicaChange::Found { terms: set.terms, addresses: Vec::new(), problem: None });
    found.into_iter().chain((set.wanted > 0).then_some(ReplicaChange::Wanted { replicas: 0, waiting: 0 }))
}

/// The state of the leader's task that discovers and health-checks one model's replicas.
struct ModelWatcher {
    app: Arc<App>,
    leader: Leader,
    pool: Arc<Pool>,
    config: Arc<Replicas>,
    /// The addresses that the discovery source lists but reports as not ready.
    unready: Mutex<BTreeSet<Arc<str>>>,
}

impl ModelWatcher {
    async fn watch(self: Arc<Self>, reporter: &Reporter) {
        let Some(base) = self.pool.first_target().base() else { return };
        let mut finder = ReplicaFinder::new(self.config.clone(), base.clone());
        // Run discovery first, so that a new leader knows which replicas are not ready before it checks any.
        self.discover(&mut finder, reporter).await;
        let find = async {
            loop {
                sleep(Duration::from_millis(self.config.find_every_ms)).await;
                self.discover(&mut finder, reporter).await;
            }
        };
        let follow = async {
            let mut checks: BTreeMap<ReplicaId, AbortOnDropHandle<()>> = BTreeMap::new();
            let mut peaks = VecDeque::from([(Instant::now(), self.with_replica_set(|set| set.wanted).unwrap_or(0))]);
            loop {
                let rows =
                    self.with_replica_set(|set| set.rows.iter().map(|(&id, row)| (id, row.address.clone())).collect());
                let rows: BTreeMap<ReplicaId, Arc<str>> = rows.unwrap_or_default();
                checks.retain(|id, _| rows.contains_key(id));
                for (id, address) in rows {
                    checks.entry(id).or_insert_with(|| self.start_checks(id, address));
                }
                self.publish_desired_count(&mut peaks).await;
                next_tick().await;
            }
        };
        tokio::select! { () = find => {} () = follow => {} }
    }

    fn with_replica_set<T>(&self, read: impl FnOnce(&ReplicaSet) -> T) -> Option<T> {
        self.leader.with_state(|state| state.replica_set(&self.pool.label).map(read))
    }

    fn with_replica<T>(&self, id: ReplicaId, read: impl FnOnce(&ReplicaRow) -> T) -> Option<T> {
        self.with_replica_set(|set| set.rows.get(&id).map(read))?
    }

    /// Proposes a change to this model's replicas to the replicated ledger. A failure is only logged, because the next
    /// poll detects the same change and proposes it again.
    async fn propose(&self, change: ReplicaChange) {
        if let Err(error) = self.leader.propose(vec![Op::Replicas { pool: self.pool.label.clone(), change }]).await {
            tracing::debug!(%error, "failed to share the list of replicas with the cluster");
        }
    }

    async fn discover(&self, finder: &mut ReplicaFinder, reporter: &Reporter) {
        let found = finder.find().await;
        reporter.report(&found);
        let known = self.with_replica_set(|set| {
            let staying = set.rows.values().filter(|row| row.status != ReplicaStatus::Leaving);
            (set.terms, staying.map(|row| row.address.clone()).collect::<BTreeSet<_>>(), set.problem.clone())
        });
        let (addresses, problem) = match found {
            Ok(found) => {
                let unready = found.iter().filter(|(_, is_ready)| !**is_ready).map(|(address, _)| address.clone());
                *self.unready.lock() = unready.collect();
                (found.into_keys().collect(), None)
            }
            // The known replicas keep serving as long as they pass their health checks.
            Err(problem) => (known.as_ref().map(|known| known.1.clone()).unwrap_or_default(), Some(Arc::from(problem))),
        };
        let now = (self.config.ledger_settings(), addresses, problem);
        if known.as_ref() == Some(&now) {
            return;
        }
        let (terms, addresses, problem) = now;
        match &problem {
            Some(problem) => {
                tracing::warn!(pool = %self.pool.label, %problem, "replica discovery failed; continuing with the known replicas")
            }
            None => tracing::info!(pool = %self.pool.label, replicas = addresses.len(), "discovered replicas"),
        }
        self.propose(ReplicaChange::Found { terms, addresses: addresses.into_iter().collect(), problem }).await;
    }

    /// Writes the model's desired replica count to the replicated ledger if it has changed. To delay scaling down, the
    /// count is the highest demand seen in the last `keep_ms` milliseconds. `peaks` keeps the recent `(time, replicas
    /// needed)` samples between calls.
    async fn publish_desired_count(&self, peaks: &mut VecDeque<(Instant, u32)>) {
        let stamp = self.leader.ledger_time();
        let queues = self.leader.queue_depths();
        let known = self.leader.with_state(|state| {
            let id = state.pool(&self.pool.label, stamp)?.id;
            let set = state.replica_set(&self.pool.label)?;
            let waiting = queues.iter().filter(|(pool, _)| *pool == id).flat_map(|(_, by_priority)| by_priority).sum();
            Some((set.desired_replicas(waiting, stamp, state.windows().quarter), waiting, (set.wanted, set.waiting)))
        });
        let Some((needed, waiting, published)) = known else { return };
        peaks.retain(|(at, peak)| *peak > needed && at.elapsed() < Duration::from_millis(self.config.keep_ms));
        peaks.push_back((Instant::now(), needed));
        let replicas = peaks.front().map_or(needed, |(_, peak)| *peak);
        if (replicas, waiting) != published {
            self.propose(ReplicaChange::Wanted { replicas, waiting }).await;
        }
    }

    fn start_checks(self: &Arc<Self>, id: ReplicaId, address: Arc<str>) -> AbortOnDropHandle<()> {
        let job = Job::new("replica-health").leader_only().reported_elsewhere();
        AbortOnDropHandle::new(self.app.jobs().supervise(job, self.clone(), move |model, reporter| {
            Box::pin(model.clone().monitor_replica(id, address.clone(), reporter))
        }))
    }

    /// Monitors one replica for as long as it exists. Health checks run concurrently with metric polling, because a
    /// health check can take a second.
    async fn monitor_replica(self: Arc<Self>, id: ReplicaId, address: Arc<str>, reporter: &Reporter) {
        let Some(base) = self.pool.first_target().base().and_then(|base| replica_url(base, &address)) else { return };
        let engine = Engine { client: &self.app.client, target: self.pool.first_target(), base };
        let model = engine.target.has_fixed_model().then(|| engine.target.upstream_model(&self.pool.label));
        let health = watch::Sender::new(None::<Result<EngineMetrics, Arc<str>>>);
        let ask_health = async {
            let mut was_timeout = false;
            loop {
                let size = health.borrow().clone().and_then(Result::ok);
                let found = match (engine.check_health(model.as_ref()).await, size) {
                    (Ok(()), Some(size)) => Ok(size),
                    (Ok(()), None) => engine.fetch_capacity().await,
                    (Err(cause), _) => Err(cause),
                };
                reporter.report(&found);
                // Tolerate a single timeout, because the engine may just be busy.
                let is_timeout = matches!(found, Err(EngineError::Timeout));
                let is_tolerated = is_timeout && !was_timeout && size.is_some();
                was_timeout = is_timeout;
                let rest = if found.is_ok() { HEALTHY_CHECK_INTERVAL } else { UNHEALTHY_CHECK_INTERVAL };
                if !is_tolerated {
                    health.send_replace(Some(found.map_err(|cause| cause.to_string().into())));
                }
                sleep(rest).await;
            }
        };
        let read = async {
            for tick in (0..IDLE_TICKS).cycle() {
                next_tick().await;
                let Some(size) = health.borrow().clone() else { continue };
                if tick == 0
                    || self.with_replica(id, |row| row.placement_count() > 0 || row.status != ReplicaStatus::Ready)
                        == Some(true)
                {
                    let is_unready = self.unready.lock().contains(&address);
                    self.poll_load(
                        id,
                        &engine,
                        if is_unready { Err("Kubernetes reports that the replica is not ready".into()) } else { size },
                    )
                    .await;
                }
            }
        };
        tokio::select! { () = ask_health => {} () = read => {} }
    }

    async fn poll_load(&self, replica: ReplicaId, engine: &Engine<'_>, size: Result<EngineMetrics, Arc<str>>) {
        let Some((ended, status)) = self.with_replica(replica, |row| (row.ended, row.status)) else { return };
        let began = self.leader.ledger_time();
        let found = match size {
            Ok(size) => match engine.fetch_load(size, &self.config).await {
                // The health check decides whether the engine is hung.
                Err(EngineError::Timeout) => return,
                read => read.map_err(|cause| cause.to_string().into()),
            },
            Err(problem) => Err(problem),
        };
        if let (ReplicaStatus::Ready, Err(problem)) = (status, &found) {
            tracing::warn!(pool = %self.pool.label, replica = replica.0, %problem, "a replica is unhealthy and will receive no requests until it recovers");
        }
        if self.with_replica(replica, |row| row.is_check_informative(&found)) == Some(true) {
            self.propose(ReplicaChange::Checked(ReplicaCheck { replica, found, began, ended })).await;
        }
    }
}

async fn next_tick() {
    sleep(Duration::from_micros(TICK_US - base::clock::boot_us() % TICK_US)).await;
}
