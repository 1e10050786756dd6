//! `gateway impact`: which keys a limit rejected or charged, and refunds.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, table};
use super::time_range::{TimeRangeArgs, entries, format_range, format_usd, send_with_spinner, span};
use base::format::{count, plural};
use clap::Args;
use serde_json::Value;

/// The maximum number of keys in the table.
const LINES_MAX: usize = 20;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
                        gateway impact --limit team:search --from 22:00 --to 23:30\n  \
                        gateway impact --limit team:search --key looper --last 8h --refund")]
pub(super) struct ImpactArgs {
    /// Analyze the limits of this model, API key, user or team. Specify it as MODEL, key:NAME, user:NAME or team:NAME.
    #[arg(long, value_name = "SCOPE")]
    limit: String,
    #[command(flatten)]
    time: TimeRangeArgs,
    /// Refund only the requests made with this API key.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Refund the usage of the matching requests to budgets and quotas. A budget or quota is skipped if it has reset
    /// since the request was made. Each request can be refunded only once. Refunds do not change usage reports.
    #[arg(long = "refund", alias = "repair")]
    repair: bool,
}

impl ImpactArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let call = self
            .time
            .add_to_query(Call::get(&["damage"]))
            .query("limit", Some(&self.limit))
            .query("key", self.key.as_ref());
        let found = send_with_spinner(context, call, "Analyzing recorded requests").await?;
        if !self.repair || entries(&found, "gives_back").next().is_none() {
            return context.output.show(&found, render);
        }
        context.output.progress(&render(&found))?;
        context.confirm("This refunds the amounts listed above", &self.limit)?;
        // Use exactly the time range that was shown.
        let body =
            serde_json::json!({ "limit": self.limit, "key": self.key, "from": found["from"], "to": found["to"] });
        let done = send_with_spinner(context, Call::post(&["damage"], &body), "Refunding").await?;
        context.output.show(&done, render_refunds)
    }
}

fn render(damage: &Value) -> String {
    let row = |one: &Value| {
        let waited = span(one["wait_total_ms"].as_u64().unwrap_or(0).saturating_mul(1_000));
        let number = |field: &str| one[field].as_u64().map_or_else(|| cell(&one[field]), count);
        [
            cell(&one["key"]),
            number("refused"),
            waited,
            number("calls"),
            number("tokens"),
            format_usd(&one["cost_nano_usd"]),
        ]
    };
    let keys = table(
        &["KEY", "REJECTED", "QUEUE TIME", "REQUESTS", "TOKENS", "COST"],
        entries(damage, "keys").take(LINES_MAX).map(row),
    );
    let more = entries(damage, "keys").skip(LINES_MAX).count() as u64 + damage["more_keys"].as_u64().unwrap_or(0);
    let more = match more {
        0 => String::new(),
        more => format!("\n{} not shown. Use `--output json` for a longer list.", plural(more, "more key")),
    };
    format!("{}\n{}\n\n{keys}{more}\n\n{}", format_range(damage), cell(&damage["summary"]), render_refunds(damage))
}

fn render_refunds(damage: &Value) -> String {
    if entries(damage, "gives_back").next().is_none() {
        return "There is nothing to refund. None of these requests count toward a current budget or quota.".to_owned();
    }
    let row = |one: &Value| [cell(&one["limit"]["of"]), cell(&one["limit"]["in_words"]), cell(&one["in_words"])];
    let title = if damage["is_repaired"] == true { "Refunded:" } else { "Add `--refund` to refund these amounts:" };
    format!("{title}\n{}", table(&["SCOPE", "QUOTA", "AMOUNT"], entries(damage, "gives_back").map(row)))
}
