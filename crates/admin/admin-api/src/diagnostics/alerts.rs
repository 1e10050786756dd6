//! The endpoint that tests alert delivery.

use crate::{Endpoint, NoBody, NoQuery, Tag};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TAG: Tag = Tag { name: "Alerts", description: "Check that alerts reach your webhook." };

/// `POST /alerts/test`
pub const TEST: Endpoint<NoQuery, NoBody, AlertTest> =
    Endpoint::new("post", "/alerts/test", TAG, "test_alerts", "Send a test alert and a test heartbeat")
        .description("The node that receives this request sends both messages.");

/// The result of sending a test alert and a test heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertTest {
    /// The result for the alert webhook.
    pub alerts: AlertDelivery,
    /// The result for the heartbeat URL.
    pub heartbeat: AlertDelivery,
}

/// The result of sending one test message.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertDelivery {
    /// `taken` if the recipient accepted the message, `failed` if it did not, or `not_set` if no URL is configured.
    pub state: String,
    /// The reason for a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}
