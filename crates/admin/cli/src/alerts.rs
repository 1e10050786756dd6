//! `gateway alert`: manages alert destinations and rules, and checks that alerts reach their recipients.

mod destination;
mod rule;

use super::Context;
use super::failure::Failure;
use super::output::text_cell;
use admin_api::diagnostics::alert_destinations;
use admin_api::diagnostics::alerts::{self, AlertDelivery, AlertTest};
use clap::Subcommand;
use std::time::Duration;

/// The time that a node can need for a test, which consists of up to two requests.
const TEST_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Subcommand)]
pub(super) enum AlertsCommand {
    /// Manage the Slack channels, webhooks and PagerDuty services that receive alerts.
    Destination {
        #[command(subcommand)]
        run: destination::DestinationCommand,
    },
    /// Manage the rules that choose events, thresholds and destinations.
    Rule {
        #[command(subcommand)]
        run: rule::RuleCommand,
    },
    /// Send a test alert to a destination. Exits with code 3 if delivery fails or no alert URL is configured.
    Test {
        /// Name of the destination. If omitted, sends a test alert to `quotas.alert_url` and a test heartbeat to
        /// `quotas.heartbeat_url`.
        destination: Option<String>,
    },
}

impl AlertsCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            Self::Destination { run } => run.run(context).await,
            Self::Rule { run } => run.run(context).await,
            Self::Test { destination: Some(name) } => test_destination(context, &name).await,
            Self::Test { destination: None } => test_configured_urls(context).await,
        }
    }
}

async fn test_destination(context: &Context, name: &str) -> Result<(), Failure> {
    let sent = context.client.with_min_timeout(TEST_TIMEOUT).call(alert_destinations::TEST.request().at(name)).await?;
    let name = text_cell(name);
    context.output.show(&sent, |sent| match &sent.cause {
        None => format!("{name}: delivered"),
        Some(cause) => format!("{name}: delivery failed: {}", text_cell(cause.as_str())),
    })?;
    if sent.state == "taken" {
        return Ok(());
    }
    Err(Failure::Unhealthy(format!(
        "Delivery failed. Check that the node can reach the destination. To replace its URL or key, run `gateway alert \
         destination set {name}`."
    )))
}

async fn test_configured_urls(context: &Context) -> Result<(), Failure> {
    let sent = context.client.with_min_timeout(TEST_TIMEOUT).call(alerts::TEST.request()).await?;
    context.output.show(&sent, |sent| render(sent))?;
    if sent.alerts.state == "failed" || sent.heartbeat.state == "failed" {
        return Err(Failure::Unhealthy(
            "Delivery failed. Check that the node can reach the URL, and that the URL accepts POST requests (alerts) \
             or GET requests (heartbeats)."
                .to_owned(),
        ));
    }
    if sent.alerts.state != "not_set" {
        return Ok(());
    }
    // The list only improves the hint, and it needs the database.
    let list = context.client.call(alert_destinations::LIST.request()).await.ok();
    Err(Failure::Unhealthy(match list.as_ref().and_then(|list| list.destinations.first()) {
        Some(destination) => format!(
            "No alert was sent. Specify the destination to test, e.g. `gateway alert test {}`.",
            text_cell(destination.name.as_str())
        ),
        None => "Alerts are not configured. Add a destination with `gateway alert destination set`.".to_owned(),
    }))
}

fn render(sent: &AlertTest) -> String {
    let line = |label: &str, delivery: &AlertDelivery, setting: &str| match delivery.state.as_str() {
        "taken" => format!("{label}: delivered"),
        "failed" => format!("{label}: delivery failed: {}", delivery.cause.as_deref().unwrap_or("unknown")),
        _ => format!("{label}: not configured (set `{setting}`)"),
    };
    [line("alerts", &sent.alerts, "quotas.alert_url"), line("heartbeat", &sent.heartbeat, "quotas.heartbeat_url")]
        .join("\n")
}
