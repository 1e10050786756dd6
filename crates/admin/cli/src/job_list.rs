//! `gateway doctor --jobs`: lists the background jobs of each endpoint.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, table};
use serde::Deserialize;
use serde_json::Value;

const HEADINGS: [&str; 7] = ["NODE", "JOB", "LEADER ONLY", "LAST SUCCESS", "FAILURES", "PANICS", "ERROR"];
const FIELDS: [&str; 7] = ["node", "name", "leader_only", "last_success", "failures", "panics", "error"];

#[derive(Debug, Deserialize)]
struct Report {
    /// The node's jobs. Nodes of earlier releases do not report them.
    jobs: Option<Vec<Value>>,
}

/// Prints the jobs of the endpoints that respond, and fails if any endpoint does not.
pub(super) async fn run(context: &Context) -> Result<(), Failure> {
    let mut jobs = Vec::new();
    let mut outcome = Ok(());
    for client in context.client.per_endpoint() {
        match client.json::<Report>(Call::get(&["doctor"])).await {
            Ok(Report { jobs: Some(listed) }) => jobs.extend(listed),
            Ok(Report { jobs: None }) => {
                let message = format!(
                    "The node at {} runs an older version that cannot list its jobs.",
                    client.display_endpoints()
                );
                outcome = Err(Failure::Unhealthy(message));
            }
            Err(failure) => outcome = Err(failure),
        }
    }
    if !jobs.is_empty() {
        let row = |job: &Value| FIELDS.map(|field| cell(&job[field]));
        context.output.show(&jobs, |jobs| table(&HEADINGS, jobs.iter().map(row)))?;
    }
    outcome
}
