//! The endpoint that reports active issues and background jobs.

use super::TROUBLESHOOTING_TAG as TAG;
use crate::{Endpoint, NoBody, NoQuery, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /doctor` lists the cluster's active issues with their impact and suggested fixes.
pub const LIST_ISSUES: Endpoint<NoQuery, NoBody, DoctorReport> =
    Endpoint::new("get", "/doctor", TAG, "list_issues", "List active issues with their impact and suggested fixes")
        .description("The response includes the issues of every node that the responding node can reach.");

/// The cluster's active issues and one node's background jobs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DoctorReport {
    /// The ID of the responding node.
    pub node_id: u64,
    /// The active issues, most severe first.
    pub findings: Vec<Issue>,
    /// The background jobs of the responding node.
    pub jobs: Vec<BackgroundJob>,
}

/// A problem that needs an operator's attention.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Issue {
    /// The type of the issue, e.g. `node_down` or `limit_reached`.
    pub kind: String,
    /// The severity, which is `critical` while the issue causes requests to fail, and otherwise `warning`.
    pub severity: String,
    /// The time at which the issue was first observed.
    pub since: String,
    /// The description of the problem.
    pub what: String,
    /// A description of how the problem affects users.
    pub hits: String,
    /// The recommended next step or command to fix the problem.
    pub next: String,
    /// The object that the issue affects, such as a target, team or node. It distinguishes issues that have the same
    /// `kind`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// Whether the reporting node knows of the failure only from the shared cluster state and did not observe it
    /// directly. If so, the description in `what` does not include the cause.
    #[serde(skip_serializing_if = "is_false")]
    pub is_hearsay: bool,
}

/// The status of a background job on one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BackgroundJob {
    /// The ID of the node that runs the job.
    pub node: Option<u64>,
    /// The name of the job.
    pub name: String,
    /// Whether the job runs only on the leader.
    pub leader_only: bool,
    /// The number of copies of this job that are currently running on the node.
    pub instances: u64,
    /// The time of the last successful run, or `null` if no run has succeeded since the node started.
    pub last_success: Option<String>,
    /// The number of failed runs since the node started.
    pub failures: u64,
    /// The number of times that the job has crashed (panicked) since the node started.
    pub panics: u64,
    /// The latest error message while the job keeps failing, or `null` otherwise.
    pub error: Option<String>,
}
