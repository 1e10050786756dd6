//! `gateway telemetry`: shows which data the gateway would send to its developers, and whether sending is enabled.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use clap::Subcommand;
use serde_json::Value;

#[derive(Debug, Subcommand)]
pub(super) enum TelemetryCommand {
    /// Show the exact contents of the telemetry report, the address that it is sent to, and the telemetry terms.
    Show,
}

impl TelemetryCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let TelemetryCommand::Show = self;
        let shown: Value = context.client.json(Call::get(&["telemetry"])).await?;
        context.output.show(&shown, render)
    }
}

fn render(shown: &Value) -> String {
    let text = |field: &str| shown[field].as_str().unwrap_or_default();
    let report = serde_json::to_string_pretty(&shown["report"]).unwrap_or_default();
    let address = text("to");
    let version = text("terms_version");
    if shown["sends"] == true {
        return format!("Telemetry is on. This report is sent to {address} once a day:\n\n{report}");
    }
    format!(
        "Telemetry is off: {}. If you enable it, this report will be sent to {address}:\n\n{report}\n\n{}\n\n\
         To accept these terms and enable telemetry, add this to the configuration file:\n\n  \
         [telemetry]\n  enabled = true\n  consent = \"{version}\"",
        text("silent_since").trim_end_matches('.'),
        text("terms")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_terms_and_how_to_agree_are_shown_before_consent() {
        let shown = json!({
            "sends": false, "silent_since": "telemetry.enabled is false", "to": "https://m/v1/telemetry", "report": { "nodes": 3 },
            "terms": "Once a day.", "terms_version": "1",
        });
        let text = render(&shown);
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
