//! The endpoint that reports the activity of SCIM directories.

use super::users::TAG;
use crate::{Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /scim`
pub const GET_STATUS: Endpoint<NoQuery, NoBody, ScimStatus> =
    Endpoint::new("get", "/scim", TAG, "get_scim_status", "Get the last request and the rejections of each directory");

/// The activity of all SCIM directories.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ScimStatus {
    /// One directory for each issuer that has a `scim_token`.
    pub directories: Vec<DirectoryStatus>,
}

/// The requests that one directory sent to any node with a valid token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DirectoryStatus {
    /// The issuer's name in the configuration.
    pub issuer: String,
    /// The time of the last request, to within 10 seconds, or `null` if there was none.
    pub last_request_at: Option<String>,
    /// Up to 20 distinct rejections of the last 24 hours, newest first.
    pub rejections: Vec<DirectoryRejection>,
}

/// A SCIM request that the gateway rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DirectoryRejection {
    /// The time of the request.
    pub at: String,
    /// The request's method and resource type, e.g. `POST /Users`.
    pub request: String,
    /// The error message.
    pub message: String,
}
