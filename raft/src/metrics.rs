//! Prometheus metrics for a cluster member's log progress and disk latency.
//!
//! Values are collected at scrape time, except for the two histograms, which the sync thread updates. The caller owns
//! the registry.

use crate::group::{LatencyHook, Participant, Settings};
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Counter, GaugeVec, Histogram, HistogramOpts, IntGauge, IntGaugeVec, Opts, Registry};
use std::sync::Arc;
use std::time::Duration;

/// The upper bounds, in seconds, of the disk latency histogram buckets. They range from a disk that acknowledges writes
/// from its cache (50 µs) to a disk that is about to fail (5 s).
const DISK_BUCKETS: [f64; 14] =
    [0.000_05, 0.0001, 0.0002, 0.0004, 0.0008, 0.0016, 0.0032, 0.0064, 0.0128, 0.05, 0.1, 0.5, 1.0, 5.0];

/// Prometheus histograms for the append and `fsync` latency of the Raft log. They must be created before Raft starts,
/// because `instrument` adds them to its settings.
#[derive(Clone, Debug)]
pub struct DiskHistograms {
    append: Histogram,
    fsync: Histogram,
}

impl DiskHistograms {
    /// Creates and registers the append and fsync histograms.
    pub fn new(registry: &Registry) -> prometheus::Result<Self> {
        let histogram = |name: &str, help: &str| {
            let histogram = Histogram::with_opts(HistogramOpts::new(name, help).buckets(DISK_BUCKETS.to_vec()))?;
            registry.register(Box::new(histogram.clone()))?;
            prometheus::Result::Ok(histogram)
        };
        Ok(Self {
            append: histogram(
                "tokligence_raft_append_seconds",
                "Time from appending a Raft log entry until it is on disk, including the wait for the previous sync.",
            )?,
            fsync: histogram("tokligence_raft_fsync_seconds", "Duration of one fsync of the Raft log.")?,
        })
    }

    /// Returns `settings` with hooks that record disk latency in these histograms.
    #[must_use]
    pub fn instrument(&self, settings: Settings) -> Settings {
        Settings { on_append: Some(hook(&self.append)), on_fsync: Some(hook(&self.fsync)), ..settings }
    }
}

fn hook(histogram: &Histogram) -> LatencyHook {
    let histogram = histogram.clone();
    LatencyHook(Arc::new(move |us| histogram.observe(Duration::from_micros(us).as_secs_f64())))
}

/// The gauges that report a cluster member's status.
struct MemberGauges {
    group: Participant,
    term: IntGauge,
    is_leader: IntGauge,
    last_log: IntGauge,
    committed: IntGauge,
    applied: IntGauge,
    snapshot: IntGauge,
    certificates: IntGaugeVec,
    clocks: GaugeVec,
    stalled: Counter,
}

/// Registers the gauges of a running member.
pub fn register(registry: &Registry, group: &Participant) -> prometheus::Result<()> {
    registry.register(Box::new(MemberGauges {
        group: group.clone(),
        term: IntGauge::new("tokligence_raft_term", "Latest Raft term seen by this node.")?,
        is_leader: IntGauge::new(
            "tokligence_raft_is_leader",
            "Leader status of this node: 1 if it is the cluster leader, otherwise 0.",
        )?,
        last_log: IntGauge::new("tokligence_raft_last_log_index", "Index of the last entry in this node's Raft log.")?,
        committed: IntGauge::new(
            "tokligence_raft_commit_index",
            "Index of the last committed Raft log entry, as seen by this node.",
        )?,
        applied: IntGauge::new(
            "tokligence_raft_applied_index",
            "Index of the last Raft log entry applied by this node.",
        )?,
        snapshot: IntGauge::new(
            "tokligence_raft_snapshot_index",
            "Index of the last Raft log entry included in this node's latest snapshot.",
        )?,
        certificates: IntGaugeVec::new(
            Opts::new(
                "tokligence_certificate_expires_seconds",
                "Expiration time of each peer TLS certificate, as a Unix timestamp.",
            ),
            &["file"],
        )?,
        clocks: GaugeVec::new(
            Opts::new(
                "tokligence_clock_ahead_seconds",
                "Clock offset of each node from the majority of nodes. Positive values mean that the clock is ahead.",
            ),
            &["node"],
        )?,
        stalled: Counter::new(
            "tokligence_stalled_seconds_total",
            "Total time during which this process was stalled or paused.",
        )?,
    }))
}

impl MemberGauges {
    fn gauges(&self) -> [&IntGauge; 6] {
        [&self.term, &self.is_leader, &self.last_log, &self.committed, &self.applied, &self.snapshot]
    }
}

impl Collector for MemberGauges {
    fn desc(&self) -> Vec<&Desc> {
        let watched: [&dyn Collector; 3] = [&self.certificates, &self.clocks, &self.stalled];
        self.gauges()
            .into_iter()
            .flat_map(Collector::desc)
            .chain(watched.into_iter().flat_map(Collector::desc))
            .collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let now = self.group.metrics();
        let index = |index: Option<u64>| i64::try_from(index.unwrap_or(0)).unwrap_or(i64::MAX);
        self.term.set(index(Some(now.term)));
        self.is_leader.set(i64::from(self.group.leadership().borrow().is_leader));
        self.last_log.set(index(now.last_log));
        self.committed.set(index(now.committed));
        self.applied.set(index(now.applied));
        self.snapshot.set(index(now.snapshot));
        for expiry in self.group.certificates() {
            let file = expiry.key.trim_start_matches("peer.");
            self.certificates.with_label_values(&[file]).set(i64::try_from(expiry.expires_at).unwrap_or(i64::MAX));
        }
        // Drop the series of nodes that are no longer members.
        self.clocks.reset();
        for (node, ahead_us) in self.group.clock_comparison().ahead_us {
            self.clocks.with_label_values(&[node.to_string()]).set(ahead_us as f64 / 1e6);
        }
        self.stalled.inc_by((self.group.total_stall_time().as_secs_f64() - self.stalled.get()).max(0.0));
        let watched: [&dyn Collector; 3] = [&self.certificates, &self.clocks, &self.stalled];
        let watched = watched.into_iter().flat_map(Collector::collect);
        self.gauges().into_iter().flat_map(Collector::collect).chain(watched).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::Group;
    use crate::tests::{Tape, quick};

    #[tokio::test(flavor = "multi_thread")]
    async fn a_member_reports_its_log_progress_and_disk_latency() {
        let dir = tempfile::tempdir().unwrap();
        let registry = Registry::new();
        let times = DiskHistograms::new(&registry).unwrap();
        let group = Group::start(times.instrument(quick(dir.path())), Tape::default()).await.unwrap();
        register(&registry, &group).unwrap();
        let (term, index, _) = group.propose(b"abc".to_vec()).await.unwrap();
        group.leadership().wait_for(|now| now.is_leader).await.unwrap();
        let value = |name: &str| {
            let family = registry.gather().into_iter().find(|family| family.name() == name).unwrap();
            family.get_metric()[0].get_gauge().get_value()
        };
        assert_eq!(value("tokligence_raft_term"), term as f64);
        assert_eq!(value("tokligence_raft_is_leader"), 1.0);
        for name in ["last_log", "commit", "applied"] {
            // Raft updates its metrics shortly after it responds to the proposal.
            let told = async {
                while value(&format!("tokligence_raft_{name}_index")) < index as f64 {
                    tokio::task::yield_now().await;
                }
            };
            tokio::time::timeout(Duration::from_secs(5), told).await.unwrap();
        }
        group.shutdown().await;
        assert!(times.append.get_sample_count() >= 2);
        assert_eq!(times.fsync.get_sample_count(), group.metrics().fsync_count);
        assert!(times.append.get_sample_sum() > 0.0);
    }
}
