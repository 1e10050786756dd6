//! The endpoint that evaluates the production checklist.

use super::TROUBLESHOOTING_TAG as TAG;
use crate::{Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /doctor/production` evaluates the production checklist.
pub const CHECK: Endpoint<NoQuery, NoBody, ProductionReport> =
    Endpoint::new("get", "/doctor/production", TAG, "check_production", "Check the cluster's production readiness")
        .description("A check of node settings passes only if every node in the cluster has reported its settings.");

/// The status of a check whose requirement is met.
pub const PASSED: &str = "passed";
/// The status of a check whose requirement is not met.
pub const FAILED: &str = "failed";
/// The status of a check that found no failure, but lacks information from a node or from the database.
pub const NOT_CHECKED: &str = "not_checked";

/// The results of the production checklist.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProductionReport {
    /// The result of each check, in a fixed order.
    pub checks: Vec<ProductionCheck>,
}

/// The result of one item of the production checklist.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProductionCheck {
    /// The ID of the check, e.g. `peer_tls`.
    pub id: String,
    /// The display name of the check.
    pub title: String,
    /// `passed`, `failed`, or `not_checked` if no failure was found but a node or the database did not respond.
    pub status: String,
    /// A description of the result.
    pub detail: String,
    /// The steps that make the check pass, or `null` if it passed.
    pub fix: Option<String>,
    /// The IDs of the nodes whose own settings fail the check.
    pub failed_nodes: Vec<u64>,
    /// The IDs of the nodes that could not be checked, e.g. because they are unreachable.
    pub unchecked_nodes: Vec<u64>,
}
