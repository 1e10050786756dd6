//! The endpoint that shows whether the gateway is a demo.

use super::members::TAG;
use crate::{Access, Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/instance`
pub const GET: Endpoint<NoQuery, NoBody, Instance> =
    Endpoint::new("get", "/api/v1/instance", TAG, "get_instance", "Show whether the gateway contains sample data")
        .access(Access::Public);

/// The properties of the gateway that anyone can see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Instance {
    /// Whether the gateway was started with `gatewayd dev --demo`, so that its traffic and users are fictional.
    pub sample_data: bool,
}
