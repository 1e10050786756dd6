//! The Guardrails page: every guardrail with its mode, scope and matches.

mod detail;
mod dialogs;
mod labels;
mod matches;
mod sample;
mod settings;

pub(crate) use detail::page as detail_page;
pub(crate) use sample::test_result;

use crate::formatting::{count, or_dash};
use crate::layout::{Page, items};
use crate::ui::{Cell, Column, RangePreset, Table, Tabs, TimeRange, Tone, badge, dialog_link, icon};
use crate::view::View;
use admin_api::guardrails::rules::{self, Guardrail, GuardrailList};
use admin_api::guardrails::stats::GuardrailStats;
use base::clock::wall_us;
use icondata_lu::LuPlus;
use maud::{Markup, html};
use std::collections::BTreeMap;

/// The last tab is for the roles that can make changes.
const TABS: [(&str, &str); 4] =
    [("rules", "Guardrails"), ("matches", "Matches"), ("settings", "Settings"), ("test", "Test")];
const COLUMNS: [Column; 6] = [
    Column::text("Guardrail").sortable("name"),
    Column::text("Type").sortable("type"),
    Column::text("Mode").sortable("mode"),
    Column::text("Scope"),
    Column::number("Matches").sortable("matches"),
    Column::number("Actions"),
];
/// The built-in guardrails that are listed before the national ID numbers.
const COMMON: [&str; 8] =
    ["email", "phone", "card", "iban", "api_key", "private_key", "prompt_injection", "ip_address"];

pub(crate) async fn page(view: &View) -> Page {
    let tabs = Tabs::new(view, &TABS[..TABS.len() - usize::from(view.is_read_only())]);
    let page = match tabs.selected() {
        "matches" => matches::tab(view).await,
        "settings" => settings::tab(view).await,
        "test" => sample::tab(view).await,
        _ => list_tab(view).await,
    };
    page.with_description("Monitor, redact or block personal data, secrets and prompt injection.")
        .with_header(html! { (tabs) })
}

async fn list_tab(view: &View) -> Page {
    let range = TimeRange::new(view, RangePreset::WEEK, wall_us());
    let (list, stats) =
        tokio::join!(view.admin.fetch_optional(rules::LIST.request()), matches::fetch(view, &range, None));
    let rules = items(list.as_ref(), |list| &list.rules);
    let can_edit = !view.is_read_only() && list.is_some();
    let actions = html! {
        (range)
        @if can_edit { (dialog_link(view, "create", LuPlus, "Add guardrail")) }
    };
    let enabled = rules.iter().filter(|rule| labels::is_enabled(rule)).count();
    let rows = list.as_ref().map(|list| rows(list, stats.as_ref()));
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(!can_edit)];
    let content = html! {
        @if let Some(list) = &list { (node_notices(list)) }
        (matches::tiles(list.as_ref().map(|_| enabled), stats.as_ref()))
        @if can_edit && enabled == 0 { div.callout {
            div {
                strong { "Start in monitor mode" }
                p { "Monitor mode counts matches without changing any request." }
            }
            a.button href=(view.url_with(&[("dialog", "all")])) data-opens="all" { "Monitor all guardrails" }
        } }
        (Table::new(view, "Guardrails", columns, rows).searchable("Search guardrails"))
    };
    let dialog = match &list {
        Some(list) if view.is_dialog_open("create") => Some(dialogs::create(view, list).await),
        Some(_) if view.is_dialog_open("all") => Some(dialogs::set_all(view).await),
        _ => None,
    };
    Page::new("Guardrails", content).with_actions(actions).with_dialog(dialog).refresh_every(30)
}

fn node_notices(list: &GuardrailList) -> Markup {
    html! { @for node in list.nodes.iter().filter(|node| !node.has_rules) {
        p.notice { "Node " (node.id) " has not loaded the current guardrails: " (or_dash(node.why.as_ref())) }
    } }
}

fn rows(list: &GuardrailList, stats: Option<&GuardrailStats>) -> Vec<Vec<Cell>> {
    let found: BTreeMap<&str, u64> = items(stats, |stats| &stats.rules)
        .iter()
        .map(|counts| (counts.rule.as_str(), matches::total(counts)))
        .collect();
    let found = |rule: &Guardrail| found.get(rule.name.as_str()).copied().unwrap_or(0);
    let mut rules: Vec<&Guardrail> = list.rules.iter().collect();
    rules.sort_by_cached_key(|rule| {
        let rank = COMMON.iter().position(|name| *name == rule.name).unwrap_or(COMMON.len());
        (!labels::is_enabled(rule), std::cmp::Reverse(found(rule)), rule.kind == "built_in", rank, labels::title(rule))
    });
    rules.into_iter().map(|rule| row(rule, stats.map(|_| found(rule)))).collect()
}

fn row(rule: &Guardrail, found: Option<u64>) -> Vec<Cell> {
    let title = labels::title(rule);
    let (category, symbol) = labels::category(rule);
    let mode = labels::default_mode(rule);
    let overrides = rule.modes.get(1..).unwrap_or_default();
    vec![
        Cell::text(&format!("{title} {}", rule.name)).display(html! { div.cell-with-icon {
            span.cell-icon { (icon(symbol)) }
            div {
                a href=(labels::url(&rule.name)) { (title) }
                div.small {
                    @if rule.kind == "built_in" { code { (rule.name) } } @else { (labels::description(rule)) }
                }
                @if labels::is_unreachable(rule) { div.small.bad { "The service is not responding." } }
            }
        } }),
        Cell::text(category),
        if mode == "disabled" && labels::is_enabled(rule) {
            Cell::text("Overrides only").display(badge(Tone::Info, "Overrides only"))
        } else {
            Cell::text(labels::mode_name(mode)).display(labels::mode_badge(mode))
        },
        Cell::markup(html! {
            @if mode != "disabled" { div { "All requests" } } @else if overrides.is_empty() { span.missing { "–" } }
            @for one in overrides.iter().take(3) {
                div.small { (labels::scope_name(&one.scope)) ": " (labels::mode_name(&one.mode)) }
            }
            @if overrides.len() > 3 { div.small { (overrides.len() - 3) " more" } }
        }),
        found.map_or_else(|| Cell::optional(None), |found| Cell::number(found, &count(found))),
        Cell::markup(html! { div.cell-actions {
            a.button href={ (labels::url(&rule.name)) "?dialog=edit" } aria-label={ "Edit " (rule.name) } { "Edit" }
        } }),
    ]
}
