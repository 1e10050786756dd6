//! The match counts and masked examples of guardrails.

use super::labels;
use crate::formatting::{count, time};
use crate::layout::{Page, items};
use crate::ui::{Cell, Column, EmptyState, RangePreset, Table, Tile, TimeRange, Unit};
use crate::view::View;
use admin_api::guardrails::rules::{self, Guardrail};
use admin_api::guardrails::stats::{self, GuardrailCounts, GuardrailModeCount, GuardrailStats, GuardrailStatsQuery};
use base::clock::wall_us;
use icondata_lu::{LuEyeOff, LuShieldCheck};
use maud::{Markup, html};
use std::collections::BTreeMap;
use store::format::rfc3339;

const HOUR_S: u64 = 3_600;
const EXAMPLE_COLUMNS: [Column; 5] = [
    Column::text("Guardrail").sortable("rule"),
    Column::text("Example"),
    Column::text("Team").sortable("team"),
    Column::text("Key").sortable("key"),
    Column::text("Time").sortable("time"),
];

/// Fetches the matches in `range`, grouped by `team` or `key` if `by` is set.
pub(super) async fn fetch(view: &View, range: &TimeRange<'_>, by: Option<&str>) -> Option<GuardrailStats> {
    // Matches are stored per hour. Whole hours also keep the request the same, so that an outage can use a cached copy.
    let [from_s, to_s] = [range.from_s, range.to_s].map(|at| u64::try_from(at).unwrap_or(0));
    let [since, until] = [from_s / HOUR_S, to_s.div_ceil(HOUR_S)].map(|hour| Some(rfc3339(hour * HOUR_S * 1_000_000)));
    view.admin
        .fetch_optional(stats::GET.with_query(&GuardrailStatsQuery { since, until, by: by.map(str::to_owned) }))
        .await
}

pub(super) fn total(counts: &GuardrailCounts) -> u64 {
    counts.monitor.found + counts.redact.found + counts.enforce.found
}

/// Renders the number of enabled guardrails, and the matches in each mode.
pub(super) fn tiles(enabled: Option<usize>, stats: Option<&GuardrailStats>) -> Markup {
    let tile = |label, mode: fn(&GuardrailCounts) -> &GuardrailModeCount| {
        let found = stats.map(|stats| stats.rules.iter().map(|counts| mode(counts).found).sum::<u64>());
        Tile::new(label, Unit::Count, found.map(|found| found as f64))
    };
    html! { div.tiles {
        (Tile::new("Enabled guardrails", Unit::Count, enabled.map(|enabled| enabled as f64)))
        (tile("Matches monitored", |counts| &counts.monitor))
        (tile("Matches redacted", |counts| &counts.redact))
        (tile("Matches blocked", |counts| &counts.enforce))
    } }
}

pub(super) async fn tab(view: &View) -> Page {
    let range = TimeRange::new(view, RangePreset::WEEK, wall_us());
    let (list, stats) =
        tokio::join!(view.admin.fetch_optional(rules::LIST.request()), fetch(view, &range, Some(grouping(view))));
    let content = tables(view, stats.as_ref(), items(list.as_ref(), |list| &list.rules));
    Page::new("Guardrails", content).with_actions(html! { (range) }).refresh_every(30)
}

pub(super) fn grouping(view: &View) -> &'static str {
    if view.param("by") == Some("key") { "key" } else { "team" }
}

/// Renders the counts and the examples in `stats`. `rules` provides the titles.
pub(super) fn tables(view: &View, stats: Option<&GuardrailStats>, rules: &[Guardrail]) -> Markup {
    let titles: BTreeMap<&str, String> = rules.iter().map(|rule| (rule.name.as_str(), labels::title(rule))).collect();
    let rule_cell = |name: &str| match titles.get(name) {
        Some(title) => Cell::text(title).display(html! { a href=(labels::url(name)) { (title) } }),
        None => Cell::text(name),
    };
    let by = grouping(view);
    let columns = [
        Column::text("Guardrail").sortable("rule"),
        Column::text(if by == "key" { "Key" } else { "Team" }).sortable("owner"),
        Column::text("Mode").sortable("mode"),
        Column::number("Requests").sortable("requests"),
        Column::number("Matches").sortable("matches"),
    ];
    let mut counts: Vec<_> = items(stats, |stats| &stats.rules)
        .iter()
        .flat_map(|all| [(all, "monitor", &all.monitor), (all, "redact", &all.redact), (all, "enforce", &all.enforce)])
        .filter(|(_, _, counts)| counts.found > 0)
        .collect();
    counts.sort_by_key(|(_, _, counts)| std::cmp::Reverse(counts.found));
    let rows = counts.into_iter().map(|(all, mode, counts)| {
        let [requests, found] = [counts.requests, counts.found].map(|number| Cell::number(number, &count(number)));
        let mode = Cell::text(mode).display(labels::mode_badge(mode));
        vec![rule_cell(&all.rule), Cell::optional(all.of.value().map(String::as_str)), mode, requests, found]
    });
    let examples = items(stats, |stats| &stats.examples).iter().map(|example| {
        let [team, key] = [&example.team, &example.key].map(|name| Cell::optional(name.as_deref()));
        let text = Cell::markup(html! { div.alert-text { code { (example.text) } } });
        vec![rule_cell(&example.rule), text, team, key, Cell::text(&example.at).display(time(&example.at))]
    });
    html! {
        div.table-title {
            h2 { "Matches" }
            div.segments { @for (value, label) in [("team", "By team"), ("key", "By key")] {
                a href=(view.url_with(&[("by", value), ("page", "")])) aria-current=[(value == by).then_some("true")] {
                    (label)
                }
            } }
        }
        (Table::new(view, "Matches", &columns, stats.map(|_| rows.collect()))
            .empty(EmptyState::new(LuShieldCheck, "No matches", "No guardrail matched in this time range.")))
        h2 { "Masked examples" }
        @for node in items(stats, |stats| &stats.silent_nodes) {
            p.notice { "Node " (node) " did not respond, so its examples are missing." }
        }
        (Table::new(view, "Masked examples", &EXAMPLE_COLUMNS, stats.map(|_| examples.collect()))
            .prefix("examples_")
            .empty(EmptyState::new(LuEyeOff, "No examples", "Each node keeps recent examples until it restarts.")))
    }
}
