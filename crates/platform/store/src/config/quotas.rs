//! `[quotas]`: in whose time they are counted, and who is told of them and of trouble.

use super::Secret;
use serde::{Deserialize, Serialize};

/// `[quotas]`: the calendar of quotas, and who gets alerts about them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Quotas {
    /// Days and months begin at midnight here; the same on every node.
    pub time_zone: String,
    /// The webhook that gets an alert for quotas at 80, 90 and 100 percent; empty for none.
    pub alert_url: Secret,
    /// Signs what the webhook gets.
    pub alert_secret: Secret,
    /// The form of its alerts.
    pub alert_form: AlertForm,
    /// Is called once a minute while the cluster works, so that its silence tells somebody.
    pub heartbeat_url: Secret,
}

/// The form of alerts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertForm {
    /// As Slack takes it where the address is Slack's, else as JSON.
    #[default]
    Auto,
    /// As JSON, for programs.
    Json,
    /// As Slack and Mattermost take it, for people.
    Slack,
}

impl Default for Quotas {
    fn default() -> Self {
        Self {
            time_zone: "UTC".into(),
            alert_url: Secret::default(),
            alert_secret: Secret::default(),
            alert_form: AlertForm::Auto,
            heartbeat_url: Secret::default(),
        }
    }
}
