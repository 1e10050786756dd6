//! What the commands that go over recorded requests have in common: the time that they are about, and waiting for their answer.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::cell;
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};
use std::time::Duration;

/// Which requests.
#[derive(Clone, Debug, Args)]
pub(super) struct RecordedTime {
    /// Those of the last so long, as 7d or 90m.
    #[arg(long, value_name = "SPAN", value_parser = humantime::parse_duration, conflicts_with = "from")]
    last: Option<Duration>,
    /// Those from then on: 14:10, 'yesterday at 14:10', '2h ago', 2026-12-24T14:10:00Z. Times without a zone are those of quotas.time_zone.
    #[arg(long, value_name = "WHEN")]
    from: Option<String>,
    /// Those before then [default: now].
    #[arg(long, value_name = "WHEN")]
    to: Option<String>,
}

impl RecordedTime {
    /// As members of a body.
    pub(super) fn body(&self) -> Value {
        json!({ "last_s": self.last.map(|last| last.as_secs()), "from": self.from, "to": self.to })
    }

    /// As parameters of a call.
    pub(super) fn of<'a>(&self, call: Call<'a>) -> Call<'a> {
        call.query("last_s", self.last.map(|last| last.as_secs()))
            .query("from", self.from.as_ref())
            .query("to", self.to.as_ref())
    }
}

/// Calls, and shows meanwhile that it goes on.
pub(super) async fn awaited(context: &Context, call: Call<'_>, doing: &'static str) -> Result<Value, Failure> {
    let bar = if context.output.is_table() { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
    // A template that cannot be read only costs its looks.
    bar.set_style(
        ProgressStyle::with_template("{spinner} {msg}  {elapsed}").unwrap_or_else(|_| ProgressStyle::default_spinner()),
    );
    bar.set_message(doing);
    bar.enable_steady_tick(Duration::from_millis(200));
    let answer = context.client.json(call.patient()).await;
    bar.finish_and_clear();
    answer
}

/// The time that an answer is of.
pub(super) fn time_of(answer: &Value) -> String {
    format!("From {} until {}", cell(&answer["from"]), cell(&answer["to"]))
}

/// The entries of a list in an answer.
pub(super) fn entries<'a>(answer: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> {
    answer[name].as_array().into_iter().flatten()
}

/// Microseconds in a cell.
pub(super) fn span(us: u64) -> String {
    if us == 0 { "0".to_owned() } else { operator::span(us) }
}

/// Nano-USD in a cell.
pub(super) fn money(nano_usd: &Value) -> String {
    store::identity::Amount(nano_usd.as_i64().unwrap_or(i64::MAX)).to_string()
}
