//! Exports the status of background jobs. The label is `name`, because Prometheus sets `job` itself.

use jobs::Jobs;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounterVec, IntGaugeVec, Opts, Registry};

/// Registers the metrics of a node's jobs.
pub fn register(registry: &Registry, jobs: Jobs) -> prometheus::Result<()> {
    let descriptions = JobMetrics::new()?.all().into_iter().flat_map(Collector::desc).cloned().collect();
    registry.register(Box::new(JobCollector { jobs, descriptions }))
}

struct JobCollector {
    jobs: Jobs,
    descriptions: Vec<Desc>,
}

/// The background job metrics, which are created and filled for each Prometheus scrape.
struct JobMetrics {
    last_success: IntGaugeVec,
    failures: IntCounterVec,
    panics: IntCounterVec,
}

impl JobMetrics {
    fn new() -> prometheus::Result<Self> {
        let last_success = Opts::new(
            "tokligence_job_last_success_timestamp_seconds",
            "Unix time of a background job's last successful run on this node. Absent until the first success.",
        );
        let failures = Opts::new("tokligence_job_failures_total", "Failed runs of a background job.");
        let panics = Opts::new("tokligence_job_panics_total", "Panics in a background job.");
        Ok(Self {
            last_success: IntGaugeVec::new(last_success, &["name"])?,
            failures: IntCounterVec::new(failures, &["name"])?,
            panics: IntCounterVec::new(panics, &["name"])?,
        })
    }

    fn all(&self) -> [&dyn Collector; 3] {
        [&self.last_success, &self.failures, &self.panics]
    }
}

impl Collector for JobCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let families = JobMetrics::new().expect("the same metrics were created at registration");
        for job in self.jobs.statuses() {
            let labels = [job.name];
            if let Some(at_us) = job.last_success_us {
                families.last_success.with_label_values(&labels).set((at_us / 1_000_000).cast_signed());
            }
            families.failures.with_label_values(&labels).inc_by(job.failures);
            families.panics.with_label_values(&labels).inc_by(job.panics);
        }
        families.all().into_iter().flat_map(Collector::collect).collect()
    }
}
