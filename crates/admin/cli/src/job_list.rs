//! `gateway doctor --jobs`: lists the background jobs of each endpoint.

use super::Context;
use super::failure::Failure;
use super::output::{number, table, text_cell};
use admin_api::Response;
use admin_api::diagnostics::doctor::{self, BackgroundJob};
use serde::Deserialize;

const HEADINGS: [&str; 7] = ["NODE", "JOB", "LEADER ONLY", "LAST SUCCESS", "FAILURES", "PANICS", "ERROR"];

/// Prints the background jobs of each node given in `--endpoint`. Returns an error if any node cannot list its jobs,
/// after printing the jobs of the others.
pub(super) async fn run(context: &Context) -> Result<(), Failure> {
    let mut jobs: Vec<Response<BackgroundJob>> = Vec::new();
    let mut outcome = Ok(());
    for client in context.client.per_endpoint() {
        match client.call(doctor::LIST_ISSUES.request()).await {
            // Keep each job's original JSON for `--output json`.
            Ok(report) => jobs.extend(
                Vec::<Response<_>>::deserialize(&report.json()["jobs"])
                    .map_err(|error| Failure::unexpected_response(&error))?,
            ),
            Err(failure) => outcome = Err(failure),
        }
    }
    if !jobs.is_empty() {
        context.output.show(&jobs, |jobs| table(&HEADINGS, jobs.iter().map(|job| row(job))))?;
    }
    outcome
}

fn row(job: &BackgroundJob) -> [String; HEADINGS.len()] {
    [
        number(job.node),
        text_cell(job.name.as_str()),
        job.leader_only.to_string(),
        text_cell(job.last_success.as_deref()),
        job.failures.to_string(),
        job.panics.to_string(),
        text_cell(job.error.as_deref()),
    ]
}
