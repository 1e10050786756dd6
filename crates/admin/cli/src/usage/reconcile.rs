//! `gateway usage reconcile`: shows where a provider's invoice differs from recorded usage, and why.

use super::invoice::{self, Vendor};
use crate::Context;
use crate::client::Call;
use crate::failure::Failure;
use crate::output::{cell, table};
use base::format::signed_money;
use clap::Args;
use serde_json::{Value, json};
use std::path::PathBuf;

#[derive(Debug, Args)]
pub(crate) struct ReconcileArgs {
    /// Provider that issued the invoice.
    #[arg(value_enum, ignore_case = true)]
    vendor: Vendor,
    /// Daily cost report exported from the provider. You can also pass the provider's usage report. The token counts in
    /// that report help show whether a cost difference comes from prices or from missing requests.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Targets (provider endpoints) that are billed to the provider account on the invoice. Defaults to the targets
    /// that use the provider's public URL. If no target uses that URL, defaults to all targets that serve the models on
    /// the invoice.
    #[arg(long = "provider", value_name = "TARGET,..", value_delimiter = ',')]
    providers: Vec<String>,
    /// Time zone of the invoice's dates [default: UTC, or America/Los_Angeles for Google].
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Also show the days and models for which the invoice matches the recorded usage.
    #[arg(long)]
    all: bool,
}

impl ReconcileArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut lines =
            self.files.iter().map(|file| invoice::read(self.vendor, file)).collect::<Result<Vec<_>, _>>()?.concat();
        if lines.iter().all(|line| line.cost_nano_usd.is_none()) {
            return Err(Failure::Usage(
                "The files contain no costs. Include the provider's cost export, not only its usage export.".to_owned(),
            ));
        }
        // Count tokens that appear in both exports only once.
        if lines.iter().any(|line| line.cost_nano_usd.is_some() && line.tokens.is_some()) {
            lines.retain(|line| line.cost_nano_usd.is_some());
        }
        let body =
            json!({ "vendor": self.vendor, "providers": self.providers, "time_zone": self.time_zone, "lines": lines });
        let found: Value = context.client.json(Call::post(&["usage", "reconcile"], &body).with_long_timeout()).await?;
        context.output.show(&found, |found| render(found, self.all))?;
        if found["agree"] == true {
            Ok(())
        } else {
            Err(Failure::Unhealthy(
                "The invoice does not match the recorded usage. See the differences above.".to_owned(),
            ))
        }
    }
}

fn render(found: &Value, all: bool) -> String {
    let amounts = |of: &Value| {
        let [billed, booked] = ["billed_nano_usd", "booked_nano_usd"].map(|name| of[name].as_i64().unwrap_or(0));
        [billed, booked, billed.saturating_sub(booked)].map(signed_money)
    };
    let rows = || found["rows"].as_array().into_iter().flatten();
    let reasons = |row: &Value| row["reasons"].as_array().cloned().unwrap_or_default();
    let shown = rows().filter(|row| all || row["agrees"] != true).map(|row| {
        let why: Vec<String> = reasons(row).iter().map(|reason| cell(&reason["what"])).collect();
        [cell(&row["day"]), cell(&row["model"])]
            .into_iter()
            .chain(amounts(row))
            .chain([why.join("; ")])
            .collect::<Vec<_>>()
    });
    let shown = shown.collect::<Vec<_>>();
    let [billed, booked, _] = amounts(found);
    let [from, through, zone, providers] = ["from", "through", "time_zone", "providers"].map(|name| cell(&found[name]));
    let agree = rows().filter(|row| row["agrees"] == true).count();
    let mut text = format!(
        "{from} through {through} ({zone}), targets: {providers}\nBilled {billed}, recorded {booked}. {agree} of {} \
         lines match.",
        rows().count()
    );
    if !shown.is_empty() {
        text += &format!("\n\n{}", table(&["DAY", "MODEL", "BILLED", "RECORDED", "DIFFERENCE", "REASON"], shown));
    }
    if rows().flat_map(reasons).any(|reason| reason["kind"] == "price") {
        text += "\n\nTo correct the recorded costs, run `gateway model price set MODEL --from DAY` with the right \
                 price. Add `--dry-run` to preview the correction.";
    }
    text
}
