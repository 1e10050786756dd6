//! `gateway advise`: evaluates the current limits against recorded requests.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::cell;
use super::time_range::{TimeRangeArgs, entries, format_range, send_with_spinner};
use serde_json::Value;

/// The maximum number of lines under each heading.
const LINES_MAX: usize = 10;

const SECTIONS: [(&str, &str); 5] = [
    ("binds_daily", "Limits reached every day"),
    ("binds_sometimes", "Limits reached occasionally"),
    ("waits_behind", "API keys delayed by other keys"),
    ("would_save", "Recommendations"),
    ("never_binds", "Limits never reached"),
];

pub(super) async fn run(context: &Context, time: &TimeRangeArgs) -> Result<(), Failure> {
    let advice =
        send_with_spinner(context, time.add_to_query(Call::get(&["advice"])), "Replaying recorded requests").await?;
    context.output.show(&advice, render)?;
    context.output.notes(&advice)
}

fn render(advice: &Value) -> String {
    let line = |one: &Value| match one["command"].as_str() {
        Some(_) => format!("  {}\n    {}", cell(&one["sentence"]), cell(&one["command"])),
        None => format!("  {}", cell(&one["sentence"])),
    };
    let parts = SECTIONS.into_iter().filter_map(|(list, title)| {
        let lines: Vec<String> = entries(advice, list).take(LINES_MAX).map(line).collect();
        (!lines.is_empty()).then(|| format!("\n\n{title}\n{}", lines.join("\n")))
    });
    let parts = Some(parts.collect::<String>()).filter(|parts| !parts.is_empty());
    let none = || "\nNo limits applied to these requests.".to_owned();
    let requests = base::format::plural(advice["requests"].as_u64().unwrap_or(0), "request");
    format!("{}: replayed {requests} against the current limits.{}", format_range(advice), parts.unwrap_or_else(none))
}
