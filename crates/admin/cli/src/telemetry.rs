//! `gateway telemetry`: shows which data the gateway would send to its developers, and whether sending is enabled.

use super::Context;
use super::failure::Failure;
use admin_api::Response;
use admin_api::cluster::telemetry::{self, TelemetryStatus};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(super) enum TelemetryCommand {
    /// Show the exact contents of the telemetry report, the address that it is sent to, and the telemetry terms.
    Show,
}

impl TelemetryCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let TelemetryCommand::Show = self;
        let status = context.client.call(telemetry::STATUS.request()).await?;
        context.output.show(&status, render)
    }
}

fn render(status: &Response<TelemetryStatus>) -> String {
    // Print the original JSON, so that the report is complete even if the node runs a later release.
    let report = serde_json::to_string_pretty(&status.json()["report"]).unwrap_or_default();
    let address = &status.to;
    let version = &status.terms_version;
    if status.sends {
        return format!("Telemetry is on. This report is sent to {address} once a day:\n\n{report}");
    }
    format!(
        "Telemetry is off: {}. If you enable it, this report will be sent to {address}:\n\n{report}\n\n{}\n\n\
         To accept these terms and enable telemetry, add this to the configuration file:\n\n  \
         [telemetry]\n  enabled = true\n  consent = \"{version}\"",
        status.silent_since.as_deref().unwrap_or_default().trim_end_matches('.'),
        status.terms
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_terms_and_how_to_agree_are_shown_before_consent() {
        let status = json!({
            "sends": false, "silent_since": "telemetry.enabled is false", "to": "https://m/v1/telemetry", "report": { "nodes": 3 },
            "terms": "Once a day.", "terms_version": "1",
        });
        let text = render(&status.try_into().unwrap());
        assert!(
            text.starts_with(
                "Telemetry is off: telemetry.enabled is false. If you enable it, this report will be sent to \
                 https://m/v1/telemetry:"
            ),
            "{text}"
        );
        assert!(text.contains("\"nodes\": 3") && text.ends_with("consent = \"1\""), "{text}");
    }
}
