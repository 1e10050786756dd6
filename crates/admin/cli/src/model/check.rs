//! `gateway model test --full`: runs the full check of a model, and shows its progress and results.

use crate::Context;
use crate::client::Call;
use crate::failure::Failure;
use crate::output::{sanitize, table, text_cell};
use admin_api::models::checks::{self, CheckModelRequest, ModelCheck, ModelCheckLine};
use base::format::{duration, money};
use clap::Args;
use std::time::Duration;

/// The longest wait for one check. A check sends up to two requests, and retries each once if it is rate limited.
const CHECK_TIMEOUT: Duration = Duration::from_secs(310);

const HEADING: &str = "Full check";

#[derive(Debug, Args)]
pub(crate) struct FullCheckArgs {
    /// Check each client API format, streaming, cancellation, the output limit, tools, images, prompt caching, usage,
    /// price and rate limit headers.
    #[arg(long, help_heading = HEADING)]
    pub(super) full: bool,
    /// Spending cap in USD for all targets together, e.g. 0.10. Defaults to 0.50.
    #[arg(long, value_name = "USD", value_parser = parse_cap, requires = "full", help_heading = HEADING)]
    max_cost: Option<u64>,
    /// Name of the only target or replica to check.
    #[arg(long, value_name = "NAME", requires = "full", help_heading = HEADING)]
    target: Option<String>,
    /// Print a report without secrets that you can paste into a bug report.
    #[arg(long, requires = "full", help_heading = HEADING)]
    report: bool,
}

fn parse_cap(text: &str) -> Result<u64, String> {
    store::identity::parse_nano_usd(text)
        .ok_or_else(|| "expected a positive amount in US dollars, e.g. 0.10".to_owned())
}

impl FullCheckArgs {
    pub(super) async fn run(self, context: &Context, model: &str) -> Result<(), Failure> {
        let request = CheckModelRequest { max_cost_nano_usd: self.max_cost, target: self.target, stream: true };
        let cap = money(self.max_cost.unwrap_or(checks::DEFAULT_MAX_COST_NANO_USD));
        let response = context.client.stream(Call::from(checks::RUN.with_body(&request).at(model))).await?;
        context.output.progress(&format!("Checking model \"{model}\" with a spending cap of {cap}."))?;
        let result = read_result(context, response).await?;
        context.output.show(&result, |result| if self.report { result.report.clone() } else { render(result) })?;
        match result.count("failed") {
            0 if result.cap_reached => Err(Failure::Unhealthy(format!(
                "Some checks of model \"{model}\" did not fit in the spending cap of {cap}. Raise `--max-cost` \
                 to run them."
            ))),
            0 => Ok(()),
            failed => Err(Failure::Unhealthy(format!(
                "Model \"{model}\" failed {}.{}",
                base::format::plural(failed as u64, "check"),
                if self.report { "" } else { " Add `--report` to get a report that is safe to share." }
            ))),
        }
    }
}

/// Prints each progress line of `response`, and returns the final result.
async fn read_result(context: &Context, mut response: reqwest::Response) -> Result<ModelCheck, Failure> {
    let interrupted = || {
        Failure::Unreachable(
            "The connection to the gateway was interrupted, which stops the check. Try again.".to_owned(),
        )
    };
    let mut line = Vec::new();
    loop {
        let chunk = tokio::time::timeout(CHECK_TIMEOUT, response.chunk()).await;
        let chunk = chunk.ok().and_then(Result::ok).flatten().ok_or_else(interrupted)?;
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            line.extend_from_slice(part);
            if !part.ends_with(b"\n") {
                continue;
            }
            let parsed = serde_json::from_slice(&std::mem::take(&mut line));
            match parsed.map_err(|error| Failure::unexpected_response(&error))? {
                ModelCheckLine::Finished { result } => return Ok(result),
                ModelCheckLine::Progress { target, finished, total, check } => {
                    let text = format!("[{finished}/{total}] {target}: {}: {}", check.title, check.status);
                    context.output.progress(&sanitize(&text))?;
                }
            }
        }
    }
}

fn render(result: &ModelCheck) -> String {
    let rows = result.targets.iter().flat_map(|target| {
        target.checks.iter().map(|check| {
            [
                text_cell(target.target.as_str()),
                text_cell(check.title.as_str()),
                text_cell(check.status.as_str()),
                duration(check.took_ms.saturating_mul(1_000)),
                text_cell(check.detail.as_str()),
            ]
        })
    });
    format!(
        "{}\n\n{}. Cost: {} (cap: {}).",
        table(&["TARGET", "CHECK", "RESULT", "LATENCY", "DETAILS"], rows),
        result.summary(),
        money(result.cost_nano_usd),
        money(result.max_cost_nano_usd)
    )
}
