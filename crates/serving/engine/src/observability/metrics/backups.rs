//! Exports the status of scheduled backups.

use super::Metrics;
use prometheus::{IntGaugeVec, Opts};

/// The metrics of scheduled backups. They are absent until the first [`Self::set`], so that a node that has not read
/// the status yet does not report that there is no backup.
#[derive(Debug)]
pub struct BackupMetrics {
    last_success: IntGaugeVec,
    deadline: IntGaugeVec,
}

impl BackupMetrics {
    /// Registers the metrics.
    ///
    /// # Panics
    /// Panics if they are already registered.
    pub fn register(metrics: &Metrics) -> Self {
        let gauge = |name: &str, help: &str, labels: &[&str]| {
            let gauge = IntGaugeVec::new(Opts::new(name, help), labels).expect("the names are valid");
            metrics.registry().register(Box::new(gauge.clone())).expect("backups are started once");
            gauge
        };
        Self {
            last_success: gauge(
                "tokligence_backup_last_success_timestamp_seconds",
                "Unix time of the cluster's last successful scheduled backup, or 0 if there is none.",
                &["destination"],
            ),
            deadline: gauge(
                "tokligence_backup_deadline_timestamp_seconds",
                "Unix time after which the next scheduled backup counts as missed.",
                &["destination"],
            ),
        }
    }

    /// Updates the metrics. `destination` is `folder` or `s3`, and the times are in microseconds.
    pub fn set(&self, destination: &str, last_success_us: Option<u64>, deadline_us: u64) {
        for (gauge, us) in [(&self.last_success, last_success_us.unwrap_or(0)), (&self.deadline, deadline_us)] {
            gauge.with_label_values(&[destination]).set((us / 1_000_000).cast_signed());
        }
    }
}
