//! `gateway damage`: who was refused or charged under a limit, and giving budgets back.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, table};
use super::recorded_time::{RecordedTime, awaited, entries, money, span, time_of};
use clap::Args;
use serde_json::Value;

/// Keys that have a line in the table.
const LINES_MAX: usize = 20;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  gateway damage --limit team:search --from 'yesterday at 22:00' --to 6:00\n  \
                        gateway damage --limit team:search --key looper --last 8h --repair")]
pub(super) struct DamageArgs {
    /// Whose limits: a model, key:NAME, user:NAME or team:NAME.
    #[arg(long, value_name = "OF")]
    limit: String,
    #[command(flatten)]
    time: RecordedTime,
    /// Give back the calls of this key alone.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Give back what these calls were charged to every quota that counts them and is still open; never twice. Reports stay as they are.
    #[arg(long)]
    repair: bool,
}

impl DamageArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let call =
            self.time.of(Call::get(&["damage"])).query("limit", Some(&self.limit)).query("key", self.key.as_ref());
        let found = awaited(context, call, "reading what was decided").await?;
        if !self.repair || entries(&found, "gives_back").next().is_none() {
            return context.output.show(&found, shown);
        }
        context.output.say(&shown(&found))?;
        context.confirm("This gives that back", &self.limit)?;
        // The very time that was shown.
        let body =
            serde_json::json!({ "limit": self.limit, "key": self.key, "from": found["from"], "to": found["to"] });
        let done = awaited(context, Call::post(&["damage"], &body), "giving back").await?;
        context.output.show(&done, given_back)
    }
}

fn shown(damage: &Value) -> String {
    let row = |one: &Value| {
        let waited = span(one["wait_total_ms"].as_u64().unwrap_or(0).saturating_mul(1_000));
        [
            cell(&one["key"]),
            cell(&one["refused"]),
            waited,
            cell(&one["calls"]),
            cell(&one["tokens"]),
            money(&one["cost_nano_usd"]),
        ]
    };
    let keys = table(
        &["KEY", "REFUSED", "WAITED", "CALLS", "TOKENS", "COST"],
        entries(damage, "keys").take(LINES_MAX).map(row),
    );
    let more = entries(damage, "keys").skip(LINES_MAX).count() as u64 + damage["more_keys"].as_u64().unwrap_or(0);
    let more = if more > 0 { format!("\n{more} more keys; --output json has more of them.") } else { String::new() };
    format!("{}\n{}\n\n{keys}{more}\n\n{}", time_of(damage), cell(&damage["summary"]), given_back(damage))
}

fn given_back(damage: &Value) -> String {
    if entries(damage, "gives_back").next().is_none() {
        return "No open quota counts any of it: there is nothing to give back.".to_owned();
    }
    let row = |one: &Value| [cell(&one["limit"]["of"]), cell(&one["limit"]["in_words"]), cell(&one["in_words"])];
    let title = if damage["is_repaired"] == true { "Given back:" } else { "--repair gives back:" };
    format!("{title}\n{}", table(&["TO", "QUOTA", "AMOUNT"], entries(damage, "gives_back").map(row)))
}
