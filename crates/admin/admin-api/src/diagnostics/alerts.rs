//! The endpoint that tests alert delivery.

use crate::{Endpoint, NoBody, NoQuery, Tag};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) const TAG: Tag =
    Tag { name: "Alerts", description: "Manage alert destinations and alert rules, and test the delivery of alerts." };

/// `POST /alerts/test`
pub const TEST: Endpoint<NoQuery, NoBody, AlertTest> =
    Endpoint::new("post", "/alerts/test", TAG, "test_alerts", "Send a test alert and a test heartbeat").description(
        "The node that receives this request sends them to `quotas.alert_url` and `quotas.heartbeat_url`.",
    );

/// The result of sending a test alert and a test heartbeat, the periodic signal that confirms that the gateway is
/// running.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertTest {
    /// The result of sending the test alert to the alert webhook.
    pub alerts: AlertDelivery,
    /// The result of sending the test heartbeat to the heartbeat URL.
    pub heartbeat: AlertDelivery,
}

/// The result of sending one test message.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertDelivery {
    /// The delivery status: `taken` if the recipient accepted the message, `failed` if the delivery failed, or
    /// `not_set` if no URL is configured.
    pub state: String,
    /// The reason why the delivery failed. It is present only if `state` is `failed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}
