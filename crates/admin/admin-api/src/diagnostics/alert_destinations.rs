//! The endpoints that manage alert destinations.

use super::alerts::{AlertDelivery, TAG};
use crate::{Access, Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The endpoint of PagerDuty's EU service region.
pub const PAGERDUTY_EU_URL: &str = "https://events.eu.pagerduty.com/v2/enqueue";

/// `GET /alert-destinations`
pub const LIST: Endpoint<NoQuery, NoBody, AlertDestinationList> = Endpoint::new(
    "get",
    "/alert-destinations",
    TAG,
    "list_alert_destinations",
    "List alert destinations and their delivery status",
);

/// `PUT /alert-destinations/{destination}`
pub const SET: Endpoint<NoQuery, SetAlertDestinationRequest, AlertDestination> = Endpoint::new(
    "put",
    "/alert-destinations/{destination}",
    TAG,
    "set_alert_destination",
    "Create or replace an alert destination",
)
.access(Access::RootAdmin)
.description(
    "A request that contains a URL or key replaces all secrets of the destination. Secrets are stored encrypted, and \
     no endpoint returns them.",
);

/// `DELETE /alert-destinations/{destination}`
pub const DELETE: Endpoint<NoQuery, NoBody, AlertDeletion> = Endpoint::new(
    "delete",
    "/alert-destinations/{destination}",
    TAG,
    "delete_alert_destination",
    "Delete an alert destination that no rule uses",
)
.access(Access::RootAdmin);

/// `POST /alert-destinations/{destination}/test`
pub const TEST: Endpoint<NoQuery, NoBody, AlertDelivery> = Endpoint::new(
    "post",
    "/alert-destinations/{destination}/test",
    TAG,
    "test_alert_destination",
    "Send a test alert to a destination",
)
.description("In PagerDuty, the test alert is triggered and then resolved immediately.");

/// The type of an alert destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum AlertDestinationType {
    /// A Slack or Mattermost incoming webhook.
    Slack,
    /// A URL that receives each alert as a JSON object.
    Webhook,
    /// A PagerDuty service with an Events API v2 integration.
    PagerDuty,
}

impl AlertDestinationType {
    /// All types.
    pub const ALL: [Self; 3] = [Self::Slack, Self::Webhook, Self::PagerDuty];

    /// Returns the type's name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Slack => "slack",
            Self::Webhook => "webhook",
            Self::PagerDuty => "pagerduty",
        }
    }

    /// Returns the type with the given name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }
}

/// The settings of an alert destination that are not secret.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AlertDestinationSettings {
    /// The destination's type.
    #[serde(rename = "type")]
    pub kind: AlertDestinationType,
}

/// An alert destination with its secrets. Either all or none of them are `secret:NAME` references to `[secrets]`.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SetAlertDestinationRequest {
    /// The settings that are not secret.
    #[serde(flatten)]
    pub settings: AlertDestinationSettings,
    /// The URL that receives alerts. For `pagerduty`, the default is `https://events.pagerduty.com/v2/enqueue`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The 32-character integration key of a `pagerduty` destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routing_key: Option<String>,
    /// The secret with which the requests to a `webhook` destination are signed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signing_secret: Option<String>,
}

impl std::fmt::Debug for SetAlertDestinationRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetAlertDestinationRequest").field("settings", &self.settings).finish_non_exhaustive()
    }
}

/// A receiver of alerts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertDestination {
    /// The destination's name.
    pub name: String,
    /// `slack`, `webhook` or `pagerduty`.
    #[serde(rename = "type")]
    pub kind: String,
    /// `ok`, `failing` if the last delivery failed, or `needs_secret` if the URL or key is missing or cannot be
    /// decrypted.
    pub status: String,
    /// The reason for a status other than `ok`.
    pub error: Option<String>,
    /// The time of the last successful delivery, in RFC 3339 format.
    pub last_delivered_at: Option<String>,
    /// The names of the rules that send alerts to the destination.
    pub rules: Vec<String>,
}

/// All alert destinations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertDestinationList {
    /// The destinations.
    pub destinations: Vec<AlertDestination>,
}

/// The result of deleting an alert destination or an alert rule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertDeletion {
    /// The name of the destination or rule.
    pub name: String,
    /// Whether it was deleted, which is always true.
    pub removed: bool,
}
