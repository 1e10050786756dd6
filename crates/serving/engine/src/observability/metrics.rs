//! Defines and records the gateway's Prometheus metrics.
//!
//! Labeled children are resolved once at startup, so that the hot path does no hashing. Per-pool and per-target series
//! are rendered from the state of the limits and the targets.

mod access;
pub mod backups;
mod capacity;
pub mod findings;
mod histogram;
pub mod job_status;
mod models;
pub mod replicas;
pub mod targets;
pub mod teams;
pub(crate) mod text;
mod token_accuracy;

pub use access::ScrapeAccess;
pub use models::ModelMetrics;

use crate::admission::AdmissionPath;
use crate::admission::limit_status::LimitStatus;
use gateway_config::{DegradedMode, KeyMode};
use prometheus::{
    Encoder, Gauge, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGaugeVec, Opts, Registry,
    TextEncoder,
};
use std::borrow::Cow;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::identity::Identity;
use token_accuracy::TokenAccuracy;

/// Histogram buckets, in seconds, for the time that a request waits for admission. They range from 100 µs, which is
/// typical when a node admits a request locally, up to the longest queue waits.
const WAIT_BUCKETS: [f64; 18] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0];
const UPSTREAM_BUCKETS: [f64; 12] = [0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0];
const OVERHEAD_BUCKETS: [f64; 12] =
    [0.000_025, 0.000_05, 0.0001, 0.0002, 0.0004, 0.0008, 0.0016, 0.005, 0.02, 0.1, 0.5, 2.0];

/// The outcome of a request, as counted in the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// The response had a 2xx status and was sent completely.
    Ok,
    /// The response had a non-2xx status.
    Rejected,
    /// The response was interrupted.
    Interrupted,
}

/// All metrics of this crate, and the registry to which other crates add their metrics.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    queue_depth: IntGaugeVec,
    waits: Vec<Histogram>,
    admissions: [IntCounter; 3],
    served_without_lease: [IntCounter; 2],
    token_lookups: IntCounterVec,
    snapshot: [Gauge; 2],
    snapshot_refreshes: IntCounter,
    store_wait: Gauge,
    degraded: IntGaugeVec,
    starvation_prevented: IntCounter,
    overrun_tokens: IntCounter,
    pub token_accuracy: TokenAccuracy,
    tool_loops: [IntCounter; 2],
    overhead: Histogram,
    /// Two histograms of upstream latency, labeled by target: the time to the first byte, and the time to the last
    /// byte.
    upstream: [HistogramVec; 2],
    outcomes: [IntCounter; 3],
    tokens: [IntCounter; 2],
    lease_age: Gauge,
    inversion: Gauge,
    retries: IntCounterVec,
    dropped_fields: IntCounterVec,
    pub in_flight: Gauge,
    pub body_bytes: Gauge,
    pub models: ModelMetrics,
}

impl Metrics {
    /// Creates and registers all metrics for `levels` priority levels.
    pub fn new(levels: u8) -> prometheus::Result<Self> {
        let registry = Registry::new();
        let counters = |name: &str, help: &str, labels: &[&str]| {
            let counter = IntCounterVec::new(Opts::new(name, help), labels)?;
            registry.register(Box::new(counter.clone()))?;
            prometheus::Result::Ok(counter)
        };
        let int_gauges = |name: &str, help: &str, labels: &[&str]| {
            let gauge = IntGaugeVec::new(Opts::new(name, help), labels)?;
            registry.register(Box::new(gauge.clone()))?;
            prometheus::Result::Ok(gauge)
        };
        let counter = |name: &str, help: &str| {
            let counter = IntCounter::new(name, help)?;
            registry.register(Box::new(counter.clone()))?;
            prometheus::Result::Ok(counter)
        };
        let wait = HistogramVec::new(
            HistogramOpts::new(
                "tokligence_scheduling_latency_seconds",
                "Time from a request's arrival until it is admitted.",
            )
            .buckets(WAIT_BUCKETS.to_vec()),
            &["priority"],
        )?;
        registry.register(Box::new(wait.clone()))?;
        let overhead = Histogram::with_opts(
            HistogramOpts::new(
                "tokligence_gateway_overhead_seconds",
                "Time that a request spends in the gateway, excluding queue time and upstream time.",
            )
            .buckets(OVERHEAD_BUCKETS.to_vec()),
        )?;
        registry.register(Box::new(overhead.clone()))?;
        let by_target = |name: &str, help: &str| {
            let options = HistogramOpts::new(name, help).buckets(UPSTREAM_BUCKETS.to_vec());
            let times = HistogramVec::new(options, &["provider"])?;
            registry.register(Box::new(times.clone()))?;
            prometheus::Result::Ok(times)
        };
        let first_byte =
            by_target("tokligence_upstream_first_byte_seconds", "Time to the first byte of a target's response.")?;
        let whole = by_target("tokligence_upstream_seconds", "Total duration of an upstream request.")?;
        let in_flight = Gauge::new("tokligence_requests_in_flight", "Upstream requests in progress.")?;
        registry.register(Box::new(in_flight.clone()))?;
        let body_bytes = Gauge::new(
            "tokligence_request_body_bytes",
            "Memory used by large requests and responses that are queued or in progress.",
        )?;
        registry.register(Box::new(body_bytes.clone()))?;
        let snapshot = [
            Gauge::new("tokligence_snapshot_cache_size", "API keys in the local key snapshot.")?,
            Gauge::new(
                "tokligence_snapshot_cache_taken_seconds",
                "Unix time at which the local key snapshot was taken, or 0 if there is none.",
            )?,
        ];
        for gauge in &snapshot {
            registry.register(Box::new(gauge.clone()))?;
        }
        let store_wait = Gauge::new(
            "tokligence_key_store_wait_ms_max",
            "Longest time that a request has waited for the key store since this process started.",
        )?;
        registry.register(Box::new(store_wait.clone()))?;
        let lease_age = Gauge::new(
            "tokligence_lease_age_seconds",
            "Time since this node last renewed its capacity lease with the leader. An idle node lets its lease expire.",
        )?;
        registry.register(Box::new(lease_age.clone()))?;
        let inversion = Gauge::new(
            "tokligence_priority_inversion_ms_max",
            "Longest time that a request had waited at the leader when a lower-priority request for the same model \
             was admitted.",
        )?;
        registry.register(Box::new(inversion.clone()))?;
        let admissions = counters(
            "tokligence_admissions_total",
            "Admitted requests, by path: `local` (by this node), `direct` (by the leader) or `queued` (after waiting).",
            &["path"],
        )?;
        let alone = counters(
            "tokligence_admissions_alone_total",
            "Requests that this node admitted without the leader, either from its own share of the limits or \
             without limits.",
            &["mode"],
        )?;
        let outcomes = counters(
            "tokligence_requests_total",
            "Inference requests, by outcome: `ok`, `refused` (non-2xx status) or `cut` (interrupted response).",
            &["outcome"],
        )?;
        let loops = counters(
            "tokligence_tool_loops_total",
            "Requests with a repeated tool call, by the action taken.",
            &["action"],
        )?;
        let tokens = counters("tokligence_tokens_total", "Tokens charged, by token type.", &["kind"])?;
        Ok(Self {
            queue_depth: int_gauges(
                "tokligence_scheduling_queue_depth",
                "Requests waiting in the queue, by priority.",
                &["priority"],
            )?,
            waits: (0..levels.max(1)).map(|level| wait.with_label_values(&[level.to_string()])).collect(),
            served_without_lease: ["fair_share", "fail_open"].map(|mode| alone.with_label_values(&[mode])),
            admissions: ["local", "direct", "queued"].map(|path| admissions.with_label_values(&[path])),
            token_lookups: counters(
                "tokligence_token_lookup_total",
                "API key lookups, by layer and result.",
                &["layer", "result"],
            )?,
            snapshot,
            snapshot_refreshes: counter(
                "tokligence_snapshot_cache_refresh_total",
                "Refreshes of the local key snapshot.",
            )?,
            store_wait,
            degraded: int_gauges(
                "tokligence_degradation_mode_active",
                "Whether a degraded mode is active (1) or not (0).",
                &["mode"],
            )?,
            starvation_prevented: counter(
                "tokligence_scheduling_starvation_prevented_total",
                "Requests that were admitted only because waiting had raised their priority.",
            )?,
            overrun_tokens: counter(
                "tokligence_reservation_overrun_tokens_total",
                "Tokens used in excess of the amount reserved.",
            )?,
            token_accuracy: TokenAccuracy::new(&registry)?,
            tool_loops: ["warned", "refused"].map(|action| loops.with_label_values(&[action])),
            overhead,
            upstream: [first_byte, whole],
            outcomes: ["ok", "refused", "cut"].map(|outcome| outcomes.with_label_values(&[outcome])),
            tokens: ["prompt", "completion"].map(|kind| tokens.with_label_values(&[kind])),
            dropped_fields: counters(
                "tokligence_request_members_left_out_total",
                "Request fields dropped in translation because the model does not support them, by OpenAI field name.",
                &["member"],
            )?,
            retries: counters(
                "tokligence_upstream_retries_total",
                "Upstream retries, by the target that received the retry.",
                &["provider"],
            )?,
            lease_age,
            inversion,
            in_flight,
            body_bytes,
            models: ModelMetrics::default(),
            registry,
        })
    }

    /// Applies the `[metrics]` section of the configuration.
    #[must_use]
    pub fn with_config(self, config: &gateway_config::Metrics) -> Self {
        Self { models: ModelMetrics::new(config), ..self }
    }

    /// Counts a request in which the same tool call repeats in a loop. `is_rejected` is whether the request was
    /// rejected, as opposed to only triggering a warning.
    pub fn record_tool_loop(&self, is_rejected: bool) {
        self.tool_loops[usize::from(is_rejected)].inc();
    }

    /// Returns the registry, so that other crates can register their metrics.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Counts an admitted request and records its scheduling latency. `since` is the time from the request's arrival to
    /// its admission, excluding time spent waiting for the client or for upstream providers.
    pub fn record_admission(&self, path: AdmissionPath, priority: u8, since: Duration) {
        let path = match path {
            AdmissionPath::Local => 0,
            AdmissionPath::Direct => 1,
            AdmissionPath::Queued => 2,
        };
        self.admissions[path].inc();
        let last = self.waits.len() - 1;
        self.waits[usize::from(priority).min(last)].observe(since.as_secs_f64());
    }

    /// Counts the request fields in `members`, which were dropped when a request was translated to another API format.
    /// Unknown field names share the label `other`, to limit the number of metric series.
    pub fn record_dropped_fields(&self, members: &[Cow<'static, str>]) {
        for member in members {
            let label = if let Cow::Borrowed(known) = member { known } else { "other" };
            self.dropped_fields.with_label_values(&[label]).inc();
        }
    }

    pub fn record_retry(&self, provider: &str) {
        self.retries.with_label_values(&[provider]).inc();
    }

    pub fn record_overhead(&self, us: u64) {
        self.overhead.observe(Duration::from_micros(us).as_secs_f64());
    }

    pub fn record_first_byte(&self, target: &str, us: u64) {
        self.upstream[0].with_label_values(&[target]).observe(Duration::from_micros(us).as_secs_f64());
    }

    pub fn record_upstream_time(&self, target: &str, us: u64) {
        self.upstream[1].with_label_values(&[target]).observe(Duration::from_micros(us).as_secs_f64());
    }

    pub fn record_outcome(&self, outcome: RequestOutcome) {
        self.outcomes[outcome as usize].inc();
    }

    pub fn record_settlement(&self, prompt: u64, completion: u64, reserved: u64) {
        self.tokens[0].inc_by(prompt);
        self.tokens[1].inc_by(completion);
        self.overrun_tokens.inc_by(prompt.saturating_add(completion).saturating_sub(reserved));
    }

    /// Renders all metrics except those by target, model and team in the Prometheus text format.
    pub fn render(&self, limit_status: &dyn LimitStatus, identity: &Identity) -> prometheus::Result<Vec<u8>> {
        let waiting = limit_status.queued_by_priority();
        for priority in 0..self.waits.len().max(waiting.len()) {
            let depth = i64::try_from(waiting.get(priority).copied().unwrap_or(0)).unwrap_or(i64::MAX);
            self.queue_depth.with_label_values(&[priority.to_string()]).set(depth);
        }
        self.update_key_metrics(identity);
        let new = limit_status.starvation_prevented().saturating_sub(self.starvation_prevented.get());
        self.starvation_prevented.inc_by(new);
        self.lease_age.set(limit_status.lease_age().unwrap_or_default().as_secs_f64());
        self.inversion.set(limit_status.inversion_max().as_secs_f64() * 1_000.0);
        let down = identity.stores_are_down();
        self.update_degraded_gauges(&limit_status.degraded_modes(), down.then(|| identity.degraded_mode()));
        let (from_shares, without_limits) = limit_status.served_without_lease();
        for (counter, served) in self.served_without_lease.iter().zip([from_shares, without_limits]) {
            counter.inc_by(served.saturating_sub(counter.get()));
        }
        let mut out = Vec::with_capacity(16 << 10);
        TextEncoder::new().encode(&self.registry.gather(), &mut out)?;
        capacity::write(&mut out, &limit_status.pools());
        Ok(out)
    }

    fn update_degraded_gauges(&self, scheduling: &[DegradedMode], keys: Option<KeyMode>) {
        for (name, mode) in [
            ("scheduling_fail_closed", DegradedMode::FailClosed),
            ("scheduling_fair_share", DegradedMode::FairShare),
            ("scheduling_fail_open", DegradedMode::FailOpen),
        ] {
            self.degraded.with_label_values(&[name]).set(i64::from(scheduling.contains(&mode)));
        }
        for (name, mode) in [("identity_fail_closed", KeyMode::FailClosed), ("identity_fail_open", KeyMode::FailOpen)] {
            self.degraded.with_label_values(&[name]).set(i64::from(keys == Some(mode)));
        }
    }

    fn update_key_metrics(&self, identity: &Identity) {
        let counts = identity.lookup_counts();
        for (layer, result, count) in counts.all() {
            let counter = self.token_lookups.with_label_values(&[layer, result]);
            counter.inc_by(count.saturating_sub(counter.get()));
        }
        let (keys, taken_wall_us) = identity.snapshot_stats();
        self.snapshot[0].set(keys as f64);
        self.snapshot[1].set(Duration::from_micros(taken_wall_us).as_secs_f64());
        let refreshes = counts.snapshot_refreshes.load(Ordering::Relaxed);
        self.snapshot_refreshes.inc_by(refreshes.saturating_sub(self.snapshot_refreshes.get()));
        self.store_wait.set(counts.waited_us_max.load(Ordering::Relaxed) as f64 / 1_000.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::limit_status::PoolGauge;
    use ledger::model::{BucketLimit, PoolLimits, Rate};

    struct One;

    impl LimitStatus for One {
        fn pools(&self) -> Vec<PoolGauge> {
            let tokens = Some(BucketLimit { rate: Rate::per_sec(1_000), burst: 1_000 });
            vec![PoolGauge {
                pool: "m".into(),
                limits: PoolLimits { tokens, concurrent: Some(10), ..PoolLimits::default() },
                used: [650, 0, 0, 0],
                rate_per_mille: [100, 0, 0, 0],
                in_flight: 2,
            }]
        }

        fn queued_by_priority(&self) -> Vec<u64> {
            vec![0, 3]
        }
    }

    async fn identity(dir: &tempfile::TempDir) -> Identity {
        Identity::open(&format!("sqlite:{}/i.db", dir.path().display())).await.unwrap()
    }

    #[tokio::test]
    async fn capacity_is_exported_as_an_absolute_value_and_a_ratio() {
        let metrics = Metrics::new(2).unwrap();
        metrics.record_admission(AdmissionPath::Queued, 200, Duration::from_millis(3));
        let text =
            String::from_utf8(metrics.render(&One, &identity(&tempfile::tempdir().unwrap()).await).unwrap()).unwrap();
        for line in [
            r#"tokligence_capacity_usage{dimension="tokens",model="m"} 650"#,
            r#"tokligence_capacity_utilization{dimension="tokens",model="m"} 0.65"#,
            r#"tokligence_capacity_limit{dimension="concurrent",model="m"} 10"#,
            r#"tokligence_scheduling_queue_depth{priority="0"} 0"#,
            r#"tokligence_scheduling_queue_depth{priority="1"} 3"#,
            r#"tokligence_admissions_total{path="queued"} 1"#,
            r#"tokligence_scheduling_latency_seconds_count{priority="1"} 1"#,
        ] {
            assert!(text.contains(line), "{line}\n{text}");
        }
    }

    #[test]
    fn every_degraded_mode_is_exported_and_only_the_active_one_is_1() {
        let metrics = Metrics::new(2).unwrap();
        for (keys, closed, open) in [(None, 0, 0), (Some(KeyMode::FailClosed), 1, 0), (Some(KeyMode::FailOpen), 0, 1)] {
            metrics.update_degraded_gauges(&[], keys);
            let mut text = Vec::new();
            TextEncoder::new().encode(&metrics.registry.gather(), &mut text).unwrap();
            let text = String::from_utf8(text).unwrap();
            let mut modes: Vec<_> = text.lines().filter(|line| line.starts_with("tokligence_degradation")).collect();
            modes.sort_unstable();
            let expected = [
                ("identity_fail_closed", closed),
                ("identity_fail_open", open),
                ("scheduling_fail_closed", 0),
                ("scheduling_fail_open", 0),
                ("scheduling_fair_share", 0),
            ]
            .map(|(mode, value)| format!("tokligence_degradation_mode_active{{mode=\"{mode}\"}} {value}"));
            assert_eq!(modes, expected);
        }
    }
}
