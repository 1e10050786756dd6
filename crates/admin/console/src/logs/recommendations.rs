//! The Recommendations tab, which replays recent requests against the current limits.

use super::labels::{failure, owner_link};
use crate::formatting::{count, time, took, with_code_spans};
use crate::layout::Page;
use crate::navigation::scope_url;
use crate::ui::{Cell, Column, EmptyState, Table, Tile, Tone, Unit, badge, code_block};
use crate::view::View;
use admin_api::TimeRange;
use admin_api::diagnostics::advice::{self, Advice, AdviceQuery, LimitAdvice, QueueAdvice, Recommendation};
use icondata_lu::LuLightbulb;
use maud::{Markup, Render, html};

/// The maximum number of recent requests that the console replays. The CLI replays all requests of the last seven days.
const REQUESTS_MAX: u64 = 300_000;

const LIMIT_COLUMNS: [Column; 7] = [
    Column::text("Owner").sortable("owner"),
    Column::text("Limit"),
    Column::text("Reached").sortable("reached"),
    Column::number("Days reached").sortable("days"),
    Column::number("Rejected").sortable("rejected"),
    Column::number("Delayed").sortable("delayed"),
    Column::number("Peak usage").sortable("peak"),
];
const QUEUE_COLUMNS: [Column; 4] = [
    Column::text("API key"),
    Column::number("Queued requests"),
    Column::number("Total queue time"),
    Column::text("Waited behind"),
];

pub(super) async fn page(view: &View, tabs: Markup) -> Page {
    if view.param("run").is_none() {
        let description = "The gateway will replay recent requests against your limits. This can take a few seconds.";
        let start = EmptyState::new(LuLightbulb, "Find limits that need attention", description)
            .action(html! { a.button.primary href=(view.url_with(&[("run", "true")])) { "Analyze requests" } });
        return Page::new("Logs", html! { div.data-table { (start) } }).with_header(tabs).refresh_every(0);
    }
    let query = AdviceQuery { requests_max: Some(REQUESTS_MAX), time: TimeRange::default() };
    let live = match view.admin.call(advice::GET.with_query(&query)).await {
        Ok(advice) => render(view, &advice),
        Err(error) => failure("No recommendations are available", &error),
    };
    Page::new("Logs", live).with_header(tabs).refresh_every(0)
}

fn render(view: &View, advice: &Advice) -> Markup {
    let figures = [
        ("Requests replayed", advice.requests),
        ("Limits reached daily", advice.binds_daily.len() as u64),
        ("Limits reached occasionally", advice.binds_sometimes.len() as u64),
        ("Suggested changes", advice.would_save.len() as u64),
    ];
    html! {
        div.tiles { @for (label, value) in figures { (Tile::new(label, Unit::Count, Some(value as f64))) } }
        @if !advice.would_save.is_empty() { div.log-section {
            h2 { "Suggested changes" }
            @for change in &advice.would_save { (suggestion(change)) }
        } }
        div.log-section {
            h2 { "Limits" }
            p.quiet {
                "The requests since " (time(&advice.from)) ", replayed against the current limits. "
                "Up to 25 limits of each group are listed."
            }
            (limits(view, advice))
        }
        @if !advice.waits_behind.is_empty() { div.log-section {
            h2 { "Queue contention" }
            @let rows = advice.waits_behind.iter().map(queue_row).collect();
            (Table::new(view, "Queue contention", &QUEUE_COLUMNS, Some(rows)).prefix("queues_"))
        } }
        @for note in &advice.notes { p.hint { (with_code_spans(note)) } }
    }
}

fn suggestion(change: &Recommendation) -> Markup {
    let model = change.model.as_ref().map(|model| format!("model:{}", model.split('@').next().unwrap_or(model)));
    let scope = model.or_else(|| change.key_id.as_ref().map(|id| format!("key:{id}")));
    html! { div.log-panel {
        div.content-offer {
            p { (change.sentence) }
            @if let Some(scope) = scope { a.button href={ (scope_url(&scope)) "?tab=limits" } { "View limits" } }
        }
        @if let Some(command) = &change.command {
            details.disclosure { summary { "CLI command" } (code_block(command, "command")) }
        }
    } }
}

fn limits(view: &View, advice: &Advice) -> Markup {
    let row = |tone: Tone, frequency: &str, limit: &LimitAdvice| {
        vec![
            Cell::text(&limit.limit.of).display(owner_link(view, &limit.limit.of)),
            Cell::text(&limit.limit.in_words),
            Cell::text(frequency).display(badge(tone, frequency)),
            Cell::number(limit.days_bound, &format!("{} of {}", limit.days_bound, limit.days_used)),
            Cell::number(limit.refused, &count(limit.refused)),
            Cell::number(limit.waited, &count(limit.waited)),
            Cell::number(limit.peak_percent, &format!("{}%", limit.peak_percent)),
        ]
    };
    let mut rows = Vec::new();
    for (tone, frequency, limits) in [
        (Tone::Danger, "Daily", &advice.binds_daily),
        (Tone::Warning, "Occasionally", &advice.binds_sometimes),
        (Tone::Neutral, "Never", &advice.never_binds),
    ] {
        rows.extend(limits.iter().map(|limit| row(tone, frequency, limit)));
    }
    let empty = EmptyState::new(LuLightbulb, "No limits to evaluate", "No limit applied to the recent requests.");
    Table::new(view, "Limits", &LIMIT_COLUMNS, Some(rows)).empty(empty).render()
}

fn queue_row(queue: &QueueAdvice) -> Vec<Cell> {
    let behind: Vec<String> = queue.behind.iter().map(|share| format!("{} ({}%)", share.key, share.percent)).collect();
    vec![
        Cell::text(&queue.key),
        Cell::number(queue.waited, &count(queue.waited)),
        Cell::number(queue.wait_total_ms, &took(queue.wait_total_ms.saturating_mul(1_000))),
        Cell::optional((!behind.is_empty()).then(|| behind.join(", ")).as_deref()),
    ]
}
