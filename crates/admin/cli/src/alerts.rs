//! `gateway alert`: checks that alerts reach their recipients.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use clap::Subcommand;
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
pub(super) enum AlertsCommand {
    /// Send a test alert and a test heartbeat (the periodic signal that the gateway is running). Exits with code 3 if
    /// delivery fails or no alert URL is configured.
    Test,
}

impl AlertsCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let AlertsCommand::Test = self;
        let sent: Value = context.client.json(Call::post(&["alerts", "test"], &json!({}))).await?;
        context.output.show(&sent, render)?;
        let has_failed = |what: &str| sent[what]["state"] == "failed";
        if has_failed("alerts") || has_failed("heartbeat") {
            return Err(Failure::Unhealthy(
                "Delivery failed. Check that the node can reach the URL, and that the URL accepts POST requests \
                 (alerts) or GET requests (heartbeats)."
                    .to_owned(),
            ));
        }
        if sent["alerts"]["state"] == "not_set" {
            return Err(Failure::Unhealthy(
                "Alerts are not configured. Set `quotas.alert_url` on every node, then restart the nodes.".to_owned(),
            ));
        }
        Ok(())
    }
}

fn render(sent: &Value) -> String {
    let line = |what: &str, key: &str| match sent[what]["state"].as_str() {
        Some("taken") => format!("{what}: delivered"),
        Some("failed") => format!("{what}: delivery failed: {}", sent[what]["cause"].as_str().unwrap_or("unknown")),
        _ => format!("{what}: not configured (set `{key}`)"),
    };
    [line("alerts", "quotas.alert_url"), line("heartbeat", "quotas.heartbeat_url")].join("\n")
}
