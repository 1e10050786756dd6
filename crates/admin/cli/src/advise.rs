//! `gateway advise`: evaluates the current limits against recorded requests, and explains prompt cache misses.

use super::Context;
use super::failure::Failure;
use super::output::{table, text_cell};
use super::time_range::{TimeRangeArgs, call_with_spinner, format_range};
use admin_api::diagnostics::advice::{self, Advice, AdviceQuery, LimitAdvice, Recommendation};
use admin_api::diagnostics::cache_misses::{CacheMissCause, CacheMissGroup, CacheMissReport};
use base::format::{count, money, plural};

/// The maximum number of entries to print under each heading of the advice report.
const LINES_MAX: usize = 10;
/// The number of causes to print for each team, key, client and model.
const CAUSES_MAX: usize = 3;

pub(super) async fn run(context: &Context, time: &TimeRangeArgs) -> Result<(), Failure> {
    let query = AdviceQuery { requests_max: None, time: time.to_time_range() };
    let advice = call_with_spinner(context, advice::GET.with_query(&query), "Replaying recorded requests").await?;
    context.output.show(&advice, |advice| render(advice))?;
    context.output.print_notes(&advice.notes)?;
    advice.cache_misses.iter().try_for_each(|report| context.output.print_notes(&report.notes))
}

fn render(advice: &Advice) -> String {
    let line = |text: &str| format!("  {}", text_cell(text));
    let limit = |limit: &LimitAdvice| line(&limit.sentence);
    let recommendation = |change: &Recommendation| match &change.command {
        Some(command) => format!("{}\n  {}", line(&change.sentence), line(command)),
        None => line(&change.sentence),
    };
    let sections = [
        section("Limits reached every day", &advice.binds_daily, limit),
        section("Limits reached occasionally", &advice.binds_sometimes, limit),
        section("API keys delayed by other keys", &advice.waits_behind, |key| line(&key.sentence)),
        section("Recommendations", &advice.would_save, recommendation),
        section("Limits never reached", &advice.never_binds, limit),
    ]
    .concat();
    format!(
        "{}: replayed {} against the current limits.{}{}",
        format_range(&advice.from, &advice.to),
        plural(advice.requests, "request"),
        if sections.is_empty() { "\nNo limits applied to these requests." } else { &sections },
        advice.cache_misses.as_ref().map(render_cache_misses).unwrap_or_default()
    )
}

fn render_cache_misses(report: &CacheMissReport) -> String {
    let mut text = format!(
        "\n\nPrompt cache misses\n  {} of {} missed the cache and lost {}. The gateway caused {} of the loss.",
        count(report.misses),
        plural(report.turns, "turn"),
        money(report.loss_nano_usd),
        money(report.gateway_loss_nano_usd)
    );
    let loss = |cause: &CacheMissCause| format!("{} ({})", text_cell(&*cause.label), money(cause.loss_nano_usd));
    for cause in &report.causes {
        text += &format!("\n  {}\n    {}", loss(cause), text_cell(&*cause.fix));
    }
    text += &section("Cache lifetime", &report.lifetimes, |advice| {
        let command = advice.command.as_deref().map(|command| format!("\n    {}", text_cell(command)));
        format!("  {}{}", text_cell(&*advice.sentence), command.unwrap_or_default())
    });
    let row = |group: &CacheMissGroup| {
        let causes: Vec<String> = group.causes.iter().take(CAUSES_MAX).map(loss).collect();
        [text_cell(group.name.as_deref()), money(group.loss_nano_usd), causes.join(", ")]
    };
    for (title, groups) in report.groups().into_iter().filter(|(_, groups)| !groups.is_empty()) {
        text += &format!("\n\n{}", table(&[&title.to_uppercase(), "LOSS", "MAIN CAUSES"], groups.iter().map(row)));
    }
    text
}

/// Formats a heading and its entries. Returns an empty string if there are no entries.
fn section<T>(title: &str, entries: &[T], line: impl Fn(&T) -> String) -> String {
    let lines: Vec<String> = entries.iter().take(LINES_MAX).map(line).collect();
    if lines.is_empty() { String::new() } else { format!("\n\n{title}\n{}", lines.join("\n")) }
}
