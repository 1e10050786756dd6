//! `gateway alert destination`: manages the receivers of alerts.

use crate::Context;
use crate::failure::Failure;
use crate::output::{list_cell, table, text_cell, time_text};
use crate::target::read_secret;
use admin_api::diagnostics::alert_destinations::{
    self, AlertDestination, AlertDestinationSettings, AlertDestinationType, PAGERDUTY_EU_URL,
    SetAlertDestinationRequest,
};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum DestinationCommand {
    /// List alert destinations and their delivery status. URLs and keys are never shown.
    List,
    /// Create or replace an alert destination. Reads its URL or PagerDuty routing key from standard input, unless you
    /// specify a file.
    #[command(after_help = "Examples:\n  \
                            gateway alert destination set ops --type slack\n  \
                            gateway alert destination set on-call --type pagerduty --routing-key-file key.txt")]
    Set(SetArgs),
    /// Delete an alert destination that no rule uses.
    Delete {
        /// Name of the destination.
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    /// Name of the destination, e.g. ops.
    name: String,
    /// Type of the destination. Use `slack` for Mattermost too.
    #[arg(long = "type", value_name = "TYPE", value_parser = type_parser())]
    kind: AlertDestinationType,
    /// File that contains the URL.
    #[arg(long, value_name = "PATH")]
    url_file: Option<PathBuf>,
    /// File that contains the integration key of a PagerDuty Events API v2 integration.
    #[arg(long, value_name = "PATH")]
    routing_key_file: Option<PathBuf>,
    /// File that contains the secret with which to sign the requests to a webhook.
    #[arg(long, value_name = "PATH")]
    signing_secret_file: Option<PathBuf>,
    /// Send events to PagerDuty's EU service region instead of its US region.
    #[arg(long, conflicts_with = "url_file")]
    eu: bool,
}

fn type_parser() -> impl TypedValueParser<Value = AlertDestinationType> {
    PossibleValuesParser::new(AlertDestinationType::ALL.map(AlertDestinationType::as_str))
        .map(|name| AlertDestinationType::parse(&name).expect("the name is one of the possible values"))
}

impl SetArgs {
    fn read_request(&self) -> Result<SetAlertDestinationRequest, Failure> {
        let is_pagerduty = self.kind == AlertDestinationType::PagerDuty;
        if !is_pagerduty && (self.eu || self.routing_key_file.is_some()) {
            return Err(Failure::Usage("--eu and --routing-key-file apply only to --type pagerduty.".to_owned()));
        }
        let read = |file: &Option<PathBuf>, is_required: bool, noun: &str| {
            let prompt = format!("Enter the {noun} for \"{}\"", self.name);
            (is_required || file.is_some()).then(|| read_secret(file.as_deref(), &prompt, noun)).transpose()
        };
        Ok(SetAlertDestinationRequest {
            settings: AlertDestinationSettings { kind: self.kind },
            url: read(&self.url_file, !is_pagerduty, "URL")?.or_else(|| self.eu.then(|| PAGERDUTY_EU_URL.to_owned())),
            routing_key: read(&self.routing_key_file, is_pagerduty, "routing key")?,
            signing_secret: read(&self.signing_secret_file, false, "signing secret")?,
        })
    }
}

impl DestinationCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            Self::List => {
                let list = context.client.call(alert_destinations::LIST.request()).await?;
                context.output.show(&list.json()["destinations"], |_| render(&list.destinations))
            }
            Self::Set(args) => {
                let request = alert_destinations::SET.with_body(&args.read_request()?).at(&args.name);
                context.output.show(&context.client.call(request).await?, |destination| {
                    let name = text_cell(destination.name.as_str());
                    format!("Saved alert destination \"{name}\". To test it, run `gateway alert test {name}`.")
                })
            }
            Self::Delete { name } => {
                let deletion = context.client.call(alert_destinations::DELETE.request().at(name)).await?;
                context.output.show(&deletion, |deletion| {
                    format!("Deleted alert destination \"{}\".", text_cell(deletion.name.as_str()))
                })
            }
        }
    }
}

fn render(destinations: &[AlertDestination]) -> String {
    let rows = destinations.iter().map(|destination| {
        [
            text_cell(destination.name.as_str()),
            text_cell(destination.kind.as_str()),
            text_cell(destination.status.as_str()),
            destination.last_delivered_at.as_deref().map_or_else(|| "-".to_owned(), time_text),
            list_cell(&destination.rules),
            text_cell(destination.error.as_deref()),
        ]
    });
    table(&["NAME", "TYPE", "STATUS", "LAST DELIVERY", "RULES", "ERROR"], rows)
}
