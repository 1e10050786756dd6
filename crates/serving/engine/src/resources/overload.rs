//! Sheds load when the node is short of CPU.
//!
//! Each runtime that serves requests has a [`Throttle`]. A request passes it after its headers are read and before its
//! body is. The throttle limits how many requests start in each round of the runtime's task queue, so that the rounds
//! stay short for the work that is already running. Requests that wait for a provider or for a limit use no CPU, so
//! they have no effect on it.
//!
//! Large bodies are processed on worker threads, whose queue the runtime's rounds do not show. A large request
//! therefore passes a second throttle, whose round is the wait for a worker.

mod fair_queue;
mod throttle;

pub use fair_queue::Class;
pub use throttle::Verdict;

use crate::resources::{blocking_work, core_runtimes};
use base::clock::boot_us;
use dialects::tokens::INLINE_BYTES_MAX;
use parking_lot::Mutex;
use prometheus::{Histogram, HistogramOpts, IntCounterVec, IntGauge, Opts, Registry};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use throttle::{PAUSE_DELAY_US, Throttle};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// The number of request body bytes that add one work unit to a request's estimated CPU cost.
const BYTES_PER_UNIT: u64 = 16 << 10;
/// The cap on one request's estimated CPU cost, in work units. It is half of `ALLOWANCE_MAX`, the most work that an
/// overload throttle can start in one pass through the runtime's task queue.
const UNITS_MAX: u64 = 64;
/// The number of tasks in Tokio's global queue above which the runtime counts as still busy during a queueing delay
/// measurement. The measuring task does not pass through the global queue, where tasks that other threads woke are
/// waiting. It therefore keeps yielding while that queue is longer than this.
const REMOTE_TASKS_MAX: usize = 16;
/// The time without any shed (rejected) request after which a period of overload is considered over, in microseconds.
const EPISODE_GAP_US: u64 = 60_000_000;
const WAIT_BUCKETS: [f64; 9] = [0.001, 0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];

/// The overload protection of a node.
pub struct Overload {
    /// The overload throttles of each async runtime, indexed by [`core_runtimes::current_core`].
    throttles: Vec<Arc<Mutex<Throttles>>>,
    episode: Mutex<OverloadPeriod>,
    shed: IntCounterVec,
    waiting: IntGauge,
    waits: Histogram,
}

/// The two overload throttles of one runtime, indexed by [`Stage`]. They share a single limit on the number of queued
/// requests.
struct Throttles([Throttle; 2]);

impl Throttles {
    fn new(capacity: usize) -> Self {
        Self([Throttle::new(capacity), Throttle::new(capacity)])
    }

    fn for_stage(&mut self, stage: Stage) -> &mut Throttle {
        let held_elsewhere = self.0[1 - stage as usize].pending_count();
        let throttle = &mut self.0[stage as usize];
        throttle.set_other_pending(held_elsewhere);
        throttle
    }
}

#[derive(Default)]
struct OverloadPeriod {
    started_us: u64,
    last_us: u64,
    /// The number of requests that were shed (rejected for lack of CPU), by API key name. `None` counts the requests
    /// without a valid key.
    by_key: HashMap<Option<Arc<str>>, u64>,
}

/// A summary of the requests that were shed (rejected for lack of CPU) during the current period of overload.
#[derive(Debug)]
pub struct ShedSummary {
    pub requests: u64,
    /// The time since the first request was shed in the current period of overload.
    pub since: Duration,
    /// The name of the API key with the most shed requests, and how many of its requests were shed. The name is `None`
    /// for requests without a valid key.
    pub top_key: (Option<Arc<str>>, u64),
}

/// The source of queueing delay that an overload throttle monitors. Each runtime has one throttle per stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The task queue of the async runtime that serves the request.
    Runtime,
    /// The queue of large request bodies that are waiting for a worker thread.
    Workers,
}

/// Returns the stages whose overload throttles a request with a body of `body_bytes` must pass, in order. Every request
/// passes the runtime stage, and a large body then also passes the worker stage. The worker stage comes last so that
/// requests cannot pile up after it and then reach the worker threads in a burst.
fn stages_for_size(body_bytes: u64) -> &'static [Stage] {
    if body_bytes > INLINE_BYTES_MAX as u64 { &[Stage::Runtime, Stage::Workers] } else { &[Stage::Runtime] }
}

/// Estimates a request's CPU cost from its body size: one unit of work, plus one for each `BYTES_PER_UNIT` bytes, up to
/// `UNITS_MAX`.
fn work_units(body_bytes: u64) -> u64 {
    (1 + body_bytes / BYTES_PER_UNIT).min(UNITS_MAX)
}

impl Overload {
    pub(crate) fn new(max_connections: usize, registry: &Registry) -> prometheus::Result<Self> {
        let help = "Requests rejected because the node was short of CPU.";
        let shed = IntCounterVec::new(Opts::new("tokligence_overload_shed_total", help), &["priority"])?;
        registry.register(Box::new(shed.clone()))?;
        shed.with_label_values(&["none"]);
        let waiting =
            IntGauge::new("tokligence_overload_waiting", "Requests waiting for CPU or for their 503 response.")?;
        registry.register(Box::new(waiting.clone()))?;
        let help = "Time that requests waited for CPU before they started. Requests that did not wait are not counted.";
        let options = HistogramOpts::new("tokligence_overload_wait_seconds", help).buckets(WAIT_BUCKETS.to_vec());
        let waits = Histogram::with_opts(options)?;
        registry.register(Box::new(waits.clone()))?;
        // A waiting HTTP/1.1 request occupies a connection. A quarter of the connections stays free for other clients
        // and health checks.
        let per_core = max_connections / 4 * 3 / core_runtimes::core_count();
        let capacity = |core: usize| if core == 0 { max_connections } else { per_core };
        let throttles =
            (0..=core_runtimes::core_count()).map(|core| Arc::new(Mutex::new(Throttles::new(capacity(core)))));
        Ok(Self { throttles: throttles.collect(), episode: Mutex::default(), shed, waiting, waits })
    }

    /// Lets a request with a body of `body_bytes` start if CPU capacity is available now.
    ///
    /// # Errors
    /// Returns the throttling stage that has no capacity, at which the request must [`wait`](Self::wait).
    pub fn try_start(&self, body_bytes: u64) -> Result<(), Stage> {
        let cost = work_units(body_bytes);
        let is_full = |stage: &&Stage| !self.with_throttle(**stage, |throttle| throttle.try_start(cost));
        stages_for_size(body_bytes).iter().find(is_full).map_or(Ok(()), |stage| Err(*stage))
    }

    /// Records a request that bypassed overload throttling. Each such request allows one more throttled request to
    /// start, so that a flood of exempt requests cannot starve the throttled ones.
    pub fn record_exempt(&self) {
        self.with_throttle(Stage::Runtime, Throttle::record_exempt);
    }

    /// Queues a request at the throttling stage `first` and then at each later stage, and returns whether the request
    /// can start or is shed. Dropping the future removes the request from the queue.
    pub async fn wait(&self, class: Class, body_bytes: u64, first: Stage) -> Verdict {
        let arrived_us = boot_us();
        let cost = work_units(body_bytes);
        let _counted = GaugeGuard::new(&self.waiting);
        for stage in stages_for_size(body_bytes).iter().skip_while(|stage| **stage != first) {
            let (sender, verdict) = oneshot::channel();
            self.with_throttle(*stage, |throttle| throttle.enqueue(class, cost, sender));
            if verdict.await != Ok(Verdict::Start) {
                return Verdict::Shed;
            }
        }
        self.waits.observe(Duration::from_micros(boot_us().saturating_sub(arrived_us)).as_secs_f64());
        Verdict::Start
    }

    /// Counts a request that was shed because of overload, for the metrics and for the `gateway doctor` report.
    pub fn count_shed(&self, class: Class, key_name: Option<Arc<str>>) {
        let priority = class.key.map_or_else(|| "none".to_owned(), |_| class.priority.0.to_string());
        self.shed.with_label_values(&[&priority]).inc();
        let now_us = boot_us();
        let mut episode = self.episode.lock();
        if episode.by_key.is_empty() || now_us.saturating_sub(episode.last_us) > EPISODE_GAP_US {
            *episode = OverloadPeriod { started_us: now_us, ..OverloadPeriod::default() };
        }
        episode.last_us = now_us;
        *episode.by_key.entry(key_name).or_default() += 1;
    }

    /// Returns a summary of the requests that were shed in the current period of overload, or `None` if no request was
    /// shed in the last minute.
    pub fn recently_shed(&self) -> Option<ShedSummary> {
        let now_us = boot_us();
        let episode = self.episode.lock();
        let (key, count) = episode.by_key.iter().max_by_key(|(_, count)| **count)?;
        (now_us.saturating_sub(episode.last_us) <= EPISODE_GAP_US).then(|| ShedSummary {
            requests: episode.by_key.values().sum(),
            since: Duration::from_micros(now_us.saturating_sub(episode.started_us)),
            top_key: (key.clone(), *count),
        })
    }

    /// Returns whether the overload is sustained rather than a short burst, which means that some throttle's queue has
    /// not been empty for at least two seconds.
    pub fn is_sustained(&self) -> bool {
        self.throttles.iter().any(|throttles| throttles.lock().0.iter().any(Throttle::has_sustained_queue))
    }

    /// Calls `change` on the current runtime's throttle for `stage`. If the throttle then needs queue delay
    /// measurements, spawns the background task that provides them.
    fn with_throttle<T>(&self, stage: Stage, change: impl FnOnce(&mut Throttle) -> T) -> T {
        let shared = &self.throttles[core_runtimes::current_core()];
        let mut throttles = shared.lock();
        let throttle = throttles.for_stage(stage);
        let outcome = change(throttle);
        if throttle.start_rounds() {
            drop(throttles);
            match stage {
                Stage::Runtime => tokio::spawn(run_rounds(shared.clone(), boot_us())),
                Stage::Workers => tokio::spawn(run_worker_rounds(shared.clone())),
            };
        }
        outcome
    }
}

/// Repeatedly measures how long this task waits in the runtime's task queue, and reports each delay to the runtime's
/// overload throttle. Returns when the throttle has no more queued requests.
async fn run_rounds(throttles: Arc<Mutex<Throttles>>, mut queued_us: u64) {
    let runtime = Handle::current().metrics();
    loop {
        let now_us = boot_us();
        let delay_us = now_us.saturating_sub(queued_us);
        // Tasks that other threads wake are in a second queue, which this task does not pass through.
        if runtime.global_queue_depth() <= REMOTE_TASKS_MAX || delay_us > PAUSE_DELAY_US {
            if !throttles.lock().for_stage(Stage::Runtime).end_round(delay_us) {
                return;
            }
            queued_us = now_us;
        }
        tokio::task::yield_now().await;
    }
}

/// Repeatedly measures how long a large body would wait for a worker thread, and reports each delay to the
/// [`Stage::Workers`] throttle. Returns when the throttle has no more queued requests.
async fn run_worker_rounds(throttles: Arc<Mutex<Throttles>>) {
    loop {
        let started_us = boot_us();
        // The requests of the last round read their bodies and join the workers' queue in the meantime.
        tokio::task::yield_now().await;
        let queued_us = boot_us();
        blocking_work::wait_for_worker().await;
        let mut throttles = throttles.lock();
        let throttle = throttles.for_stage(Stage::Workers);
        throttle.advance_time(queued_us.saturating_sub(started_us));
        if !throttle.end_round(boot_us().saturating_sub(queued_us)) {
            return;
        }
    }
}

/// A guard that keeps a gauge incremented until it is dropped.
struct GaugeGuard<'a>(&'a IntGauge);

impl<'a> GaugeGuard<'a> {
    fn new(gauge: &'a IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_stages_share_one_capacity() {
        let mut throttles = Throttles::new(1_000);
        let stages = [Stage::Runtime, Stage::Workers];
        let mut clients = Vec::new();
        // Each stage alone would have room for its requests. Rounds are so long that hardly any request starts.
        for stage in stages {
            for _ in 0..900 {
                let (sender, verdict) = oneshot::channel();
                throttles.for_stage(stage).enqueue(Class::ANONYMOUS, UNITS_MAX, sender);
                clients.push(verdict);
            }
        }
        for stage in stages.into_iter().cycle().take(2 * 25) {
            throttles.for_stage(stage).end_round(100_000);
        }
        let held: usize = throttles.0.iter().map(Throttle::pending_count).sum();
        assert!((900..=1_000).contains(&held), "{held}");
    }
}
