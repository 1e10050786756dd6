//! Reports background jobs that fail, panic or hang, and lists all jobs for `gateway doctor --jobs`.

use crate::doctor::findings::{KeyedFinding, new_finding};
use admin_api::diagnostics::doctor::BackgroundJob;
use engine::App;
use gateway_config::redact;
use jobs::JobStatus;
use std::time::Duration;
use store::format::rfc3339;

/// The time for which `doctor` keeps reporting a background job's panic.
const PANIC_REPORTED_FOR: Duration = Duration::from_secs(600);

/// The duration after which `doctor` reports an unfinished run of a background job as stalled.
const STALLED_AFTER: Duration = Duration::from_secs(1_800);

/// Returns the `doctor` findings about this node's background jobs, such as jobs that have panicked or stalled.
pub(crate) fn findings(app: &App) -> Vec<KeyedFinding> {
    let node = app.node.to_str().unwrap_or_default();
    app.jobs().statuses().iter().flat_map(|job| job_findings(node, job)).collect()
}

/// Returns the status of each of this node's jobs.
pub(crate) fn list(app: &App) -> Vec<BackgroundJob> {
    let node = app.node.to_str().ok().and_then(|node| node.parse::<u64>().ok());
    let row = |job: JobStatus| BackgroundJob {
        node,
        name: job.name.to_owned(),
        leader_only: job.is_leader_only,
        instances: job.instances as u64,
        last_success: job.last_success_us.map(rfc3339),
        failures: job.failures,
        panics: job.panics,
        error: job.failing.map(|streak| redact::text(&streak.error)),
    };
    app.jobs().statuses().into_iter().map(row).collect()
}

fn job_findings(node: &str, job: &JobStatus) -> Vec<KeyedFinding> {
    let name = job.name;
    let last_success = job.last_success_us.map_or_else(|| "none since the node started".to_owned(), rfc3339);
    let finding = |kind: &str, problem: String, next: String| {
        let problem = problem.trim_end_matches('.');
        let summary = format!("The background job `{name}` on node {node} {problem}. Last success: {last_success}");
        new_finding(kind, &format!("{name} on node {node}"), false, [summary, describe_impact(name).to_owned(), next])
    };
    let mut all = Vec::new();
    if let Some(streak) = &job.failing {
        let problem = format!("has failed {} times in a row: {}", streak.failures, redact::text(&streak.error));
        all.push(finding(
            "job_failing",
            problem,
            "Fix the cause of the error. The job retries automatically".to_owned(),
        ));
    }
    if job.since_panic.is_some_and(|age| age < PANIC_REPORTED_FOR) {
        let problem = format!("panicked and was restarted (total panics: {})", job.panics);
        let next = format!("This is a bug. Search the log of node {node} for `panicked`, and report the message");
        all.push(finding("job_panicked", problem, next));
    }
    if let Some(duration) = job.running_for.filter(|duration| *duration >= STALLED_AFTER) {
        let problem = format!("has not completed a run that started {} ago", crate::format::elapsed(duration));
        let next = format!("Check the database and the disk. If both are idle, restart node {node}");
        all.push(finding("job_stalled", problem, next));
    }
    all
}

/// Returns a sentence that describes the effect on users while the background job named `job` is not working.
fn describe_impact(job: &str) -> &'static str {
    match job {
        "key-changes" | "key-revocations" => "Changes to API keys and their limits can take effect late",
        "batch-finalization" => "A batch stays in `finalizing`, and its results are unavailable",
        "batch-scheduler" | "batch-worker" | "batch-progress" => "Batches can start or complete late",
        "usage-records" | "rejection-counts" | "guardrail-counts" => "Reports do not include recent requests",
        "stats-compaction" => "Queries for statistics become slower",
        "stats-retention" => "Old statistics are not deleted",
        "price-refresh" | "price-catalog" | "price-corrections" => "Costs can be based on outdated prices",
        "quota-alerts" | "usage-alerts" | "guardrail-alerts" | "finding-alerts" => "Alerts are delayed",
        "model-alerts" | "alert-delivery" | "alert-settings" => "Alerts are delayed",
        "marketplace" | "marketplace-reports" => "Marketplace offers and payments are delayed",
        "backups" => "No new backups are created",
        "backup-retention" => "Expired backups are not deleted",
        "usage-feed" => "The data warehouse receives no new usage records",
        "trace-export" => "Traces are lost",
        "capture-policies" => "Changes to content capture take effect late",
        "capture-storage" | "capture-cleanup" => "Expired and erased prompts and responses are not deleted",
        "batch-cleanup" | "cache-cleanup" | "usage-retention" | "decision-retention" | "response-retention" => {
            "Expired data is not deleted"
        }
        _ => "The job's work is delayed. See docs/operations/background-jobs.md for what each job does",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recent_panic_and_a_stalled_run_are_reported_with_the_last_success() {
        let job = |since_panic: u64, running_for: u64| JobStatus {
            name: "key-changes",
            panics: 2,
            last_success_us: Some(1_000_000),
            since_panic: Some(Duration::from_secs(since_panic)),
            running_for: Some(Duration::from_secs(running_for)),
            ..JobStatus::default()
        };
        assert!(job_findings("1", &job(600, 1_799)).is_empty());
        let found = job_findings("1", &job(599, 1_800));
        let kinds: Vec<_> = found.iter().map(|(_, finding)| finding.kind.as_str()).collect();
        assert_eq!(kinds, ["job_panicked", "job_stalled"]);
        assert!(found.iter().all(|(_, finding)| finding.what.ends_with(&rfc3339(1_000_000))));
    }
}
