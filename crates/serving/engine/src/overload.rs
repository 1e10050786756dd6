//! Sheds load when the node is short of CPU (decision 0054).
//!
//! Each runtime that serves requests has a [`Throttle`]. A request passes it after its headers are read and before its body is. The
//! throttle limits how many requests start in each round of the runtime's task queue, so that the rounds stay short for the work that is
//! already running. Requests that wait for a provider or for a limit use no CPU, so they have no effect on it.

mod fair_queue;
mod throttle;

pub use fair_queue::Class;
pub use throttle::Verdict;

use crate::cores;
use base::clock::boot_us;
use prometheus::{Histogram, HistogramOpts, IntCounterVec, IntGauge, Opts, Registry};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use throttle::{PAUSE_DELAY_US, Throttle};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// A request counts as one more unit of work for each this many bytes of its body.
const BYTES_PER_UNIT: u64 = 16 << 10;
/// Larger bodies are processed on other threads, so they do not count for more.
const UNITS_MAX: u64 = 64;
/// A round is not over while more than this many tasks that other threads woke are still waiting to run.
const REMOTE_TASKS_MAX: usize = 16;
/// An episode of shedding ends after this long without a shed request.
const EPISODE_GAP_US: u64 = 60_000_000;
const WAIT_BUCKETS: [f64; 9] = [0.001, 0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];

/// The overload protection of a node.
pub struct Overload {
    /// The throttles by [`cores::here`].
    throttles: Vec<Arc<Mutex<Throttle>>>,
    episode: Mutex<Episode>,
    shed: IntCounterVec,
    waiting: IntGauge,
    waits: Histogram,
}

#[derive(Default)]
struct Episode {
    started_us: u64,
    last_us: u64,
    /// The shed requests by key name. `None` counts those without a valid key.
    by_key: HashMap<Option<Arc<str>>, u64>,
}

/// A summary of the requests that were shed in the current episode of overload.
#[derive(Debug)]
pub struct ShedSummary {
    pub requests: u64,
    /// The time since the first of them.
    pub since: Duration,
    /// The key that had the most of them, if it is valid, and their number.
    pub top_key: (Option<Arc<str>>, u64),
}

/// Returns the units of work of a request whose body has this length.
pub fn cost_of(body_bytes: u64) -> u64 {
    (1 + body_bytes / BYTES_PER_UNIT).min(UNITS_MAX)
}

impl Overload {
    pub(crate) fn new(max_connections: usize, registry: &Registry) -> prometheus::Result<Self> {
        let help = "requests that were rejected because the node was short of CPU";
        let shed = IntCounterVec::new(Opts::new("tokligence_overload_shed_total", help), &["priority"])?;
        registry.register(Box::new(shed.clone()))?;
        shed.with_label_values(&["none"]);
        let waiting = IntGauge::new("tokligence_overload_waiting", "requests that wait for CPU or for their 503")?;
        registry.register(Box::new(waiting.clone()))?;
        let help = "time that requests waited for CPU before they started, counting only those that waited";
        let options = HistogramOpts::new("tokligence_overload_wait_seconds", help).buckets(WAIT_BUCKETS.to_vec());
        let waits = Histogram::with_opts(options)?;
        registry.register(Box::new(waits.clone()))?;
        // A waiting HTTP/1.1 request occupies a connection. A quarter of them stays free for other clients and health checks.
        let per_core = max_connections / 4 * 3 / cores::number();
        let capacity = |core: usize| if core == 0 { max_connections } else { per_core };
        let throttles = (0..=cores::number()).map(|core| Arc::new(Mutex::new(Throttle::new(capacity(core)))));
        Ok(Self { throttles: throttles.collect(), episode: Mutex::default(), shed, waiting, waits })
    }

    /// Starts a request if the CPU has room for it now. Otherwise the caller must [`wait`](Self::wait).
    pub fn try_start(&self, cost: u64) -> bool {
        self.with_throttle(|throttle| throttle.try_start(cost))
    }

    /// Notes a request that is never throttled. It earns a throttled request its start, so that a flood of them cannot stop all others.
    pub fn note_exempt(&self) {
        self.with_throttle(Throttle::note_exempt);
    }

    /// Waits until a request may start or is shed. Dropping the future leaves the queue.
    pub async fn wait(&self, class: Class, cost: u64) -> Verdict {
        let arrived_us = boot_us();
        let (sender, verdict) = oneshot::channel();
        let _counted = Counted::new(&self.waiting);
        self.with_throttle(|throttle| throttle.enqueue(class, cost, sender));
        let verdict = verdict.await.unwrap_or(Verdict::Shed);
        if verdict == Verdict::Start {
            self.waits.observe(Duration::from_micros(boot_us().saturating_sub(arrived_us)).as_secs_f64());
        }
        verdict
    }

    /// Counts a shed request for the metrics and for `doctor`.
    pub fn count_shed(&self, class: Class, key_name: Option<Arc<str>>) {
        let priority = class.key.map_or_else(|| "none".to_owned(), |_| class.priority.0.to_string());
        self.shed.with_label_values(&[&priority]).inc();
        let now_us = boot_us();
        let mut episode = lock(&self.episode);
        if episode.by_key.is_empty() || now_us.saturating_sub(episode.last_us) > EPISODE_GAP_US {
            *episode = Episode { started_us: now_us, ..Episode::default() };
        }
        episode.last_us = now_us;
        *episode.by_key.entry(key_name).or_default() += 1;
    }

    /// Summarizes the current episode, if a request was shed in the last minute.
    pub fn recently_shed(&self) -> Option<ShedSummary> {
        let now_us = boot_us();
        let episode = lock(&self.episode);
        let (key, count) = episode.by_key.iter().max_by_key(|(_, count)| **count)?;
        (now_us.saturating_sub(episode.last_us) <= EPISODE_GAP_US).then(|| ShedSummary {
            requests: episode.by_key.values().sum(),
            since: Duration::from_micros(now_us.saturating_sub(episode.started_us)),
            top_key: (key.clone(), *count),
        })
    }

    /// Whether requests have been waiting for CPU for longer than a burst lasts.
    pub fn is_sustained(&self) -> bool {
        self.throttles.iter().any(|throttle| lock(throttle).is_standing())
    }

    /// Changes this runtime's throttle, and starts its rounds if it needs them.
    fn with_throttle<T>(&self, change: impl FnOnce(&mut Throttle) -> T) -> T {
        let shared = &self.throttles[cores::here()];
        let mut throttle = lock(shared);
        let outcome = change(&mut throttle);
        if throttle.start_rounds() {
            drop(throttle);
            tokio::spawn(run_rounds(shared.clone(), boot_us()));
        }
        outcome
    }
}

/// Runs a throttle's rounds until nothing waits. A round is the time that this task spends in its runtime's queue.
async fn run_rounds(throttle: Arc<Mutex<Throttle>>, mut queued_us: u64) {
    let runtime = Handle::current().metrics();
    loop {
        let now_us = boot_us();
        let delay_us = now_us.saturating_sub(queued_us);
        // Tasks that other threads wake are in a second queue, which this task does not pass through.
        if runtime.global_queue_depth() <= REMOTE_TASKS_MAX || delay_us > PAUSE_DELAY_US {
            if !lock(&throttle).end_round(delay_us) {
                return;
            }
            queued_us = now_us;
        }
        tokio::task::yield_now().await;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Counts in a gauge until it is dropped.
struct Counted<'a>(&'a IntGauge);

impl<'a> Counted<'a> {
    fn new(gauge: &'a IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
