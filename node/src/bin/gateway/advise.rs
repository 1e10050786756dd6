//! `gateway advise`: what the recorded requests say of today's limits.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::cell;
use super::recorded_time::{RecordedTime, awaited, entries, time_of};
use serde_json::Value;

/// Lines under each heading.
const LINES_MAX: usize = 10;

const PARTS: [(&str, &str); 5] = [
    ("binds_daily", "Limits that bind daily"),
    ("binds_sometimes", "Limits that bind now and then"),
    ("waits_behind", "Who waits behind whom"),
    ("would_save", "What would help"),
    ("never_binds", "Limits that never bind"),
];

pub(super) async fn run(context: &Context, time: &RecordedTime) -> Result<(), Failure> {
    let advice = awaited(context, time.of(Call::get(&["advice"])), "deciding again").await?;
    context.output.show(&advice, shown)?;
    context.output.notes(&advice)
}

fn shown(advice: &Value) -> String {
    let line = |one: &Value| match one["command"].as_str() {
        Some(_) => format!("  {}\n    {}", cell(&one["sentence"]), cell(&one["command"])),
        None => format!("  {}", cell(&one["sentence"])),
    };
    let parts = PARTS.into_iter().filter_map(|(list, title)| {
        let lines: Vec<String> = entries(advice, list).take(LINES_MAX).map(line).collect();
        (!lines.is_empty()).then(|| format!("\n\n{title}\n{}", lines.join("\n")))
    });
    let parts = Some(parts.collect::<String>()).filter(|parts| !parts.is_empty());
    let none = || "\nNo limit applied to any of them.".to_owned();
    format!("{}: {} requests, under today's limits.{}", time_of(advice), advice["requests"], parts.unwrap_or_else(none))
}
