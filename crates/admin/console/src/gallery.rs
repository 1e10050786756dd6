//! The page `/console/components`, which shows every component with sample data. Contributors use it as a reference,
//! and `make console-check` tests the components on it.

use crate::form_action::FormAction;
use crate::formatting::{count, money};
use crate::layout::Page;
use crate::ui::{
    Cell, Chart, ChartKind, Column, DangerZone, Dialog, EmptyState, Field, Goal, RangePreset, Series, Table, Tabs,
    Tile, TimeRange, Tone, Unit, badge, code_block, copy_button, dialog_link,
};
use crate::view::View;
use admin_api::models::definitions;
use base::clock::wall_us;
use icondata_lu::{LuKeyRound, LuPencil};
use maud::{Markup, html};

const TABS: [(&str, &str); 3] = [("charts", "Tiles and charts"), ("tables", "Tables"), ("elements", "Elements")];
const TEAMS: [&str; 4] = ["search", "support", "research", "platform"];
const MODELS: [&str; 4] = ["gpt-5", "claude-opus", "gemini-pro", "llama-70b"];

pub(crate) fn page(view: &View) -> Page {
    let tabs = Tabs::new(view, &TABS);
    let range = TimeRange::new(view, RangePreset::DAY, wall_us());
    let content = match tabs.selected() {
        "tables" => tables(view),
        "elements" => elements(),
        _ => html! { (tiles(&range)) (charts(&range)) },
    };
    Page::new("Components", content)
        .with_description("The console's design system. All data on this page is sample data.")
        .with_actions(html! { (range) (dialog_link(view, "edit", LuPencil, "Edit sample")) })
        .with_header(html! { (tabs) })
        .with_dialog(view.is_dialog_open("edit").then(|| dialog(view)))
        .refresh_every(0)
}

/// Returns the start of each bucket from `from_s` to `to_s`.
fn starts((from_s, to_s): (i64, i64), step_s: i64) -> impl Iterator<Item = i64> {
    (from_s / step_s..=(to_s - 1) / step_s).map(move |index| index * step_s)
}

/// Returns a value near `mean` that depends only on the time and `seed`.
fn sample(start_s: i64, mean: f64, seed: f64) -> f64 {
    let hours = start_s as f64 / 3_600.0;
    let noise = ((hours * 91.7 + seed * 17.3).sin() * 4_375.85).fract();
    mean * (1.0 + 0.35 * (hours / 3.82 + seed / 4.0).sin() + 0.12 * (hours / 13.0 + seed).sin() + 0.09 * noise)
}

fn samples(range: &TimeRange<'_>, period: (i64, i64), mean: f64, seed: f64) -> Vec<f64> {
    starts(period, range.step_s()).map(|start_s| sample(start_s, mean, seed)).collect()
}

fn tiles(range: &TimeRange<'_>) -> Markup {
    let figures = [
        ("Requests", Unit::Count, 2_700.0, Goal::Higher),
        ("Error rate", Unit::Percent, 1.4, Goal::Lower),
        ("p95 latency", Unit::Microseconds, 2.1e6, Goal::Lower),
        ("p95 TTFT", Unit::Microseconds, 4.2e5, Goal::Lower),
        ("Tokens", Unit::Count, 3.9e6, Goal::Neither),
        ("Spend", Unit::NanoUsd, 2.6e10, Goal::Neither),
    ];
    let tile = |seed: f64, (label, unit, mean, goal)| {
        let values = samples(range, (range.from_s, range.to_s), mean, seed);
        let aggregate = |values: &[f64]| {
            let divisor = if matches!(unit, Unit::Count | Unit::NanoUsd) { 1 } else { values.len() };
            Some(values.iter().sum::<f64>() / divisor as f64)
        };
        let previous = aggregate(&samples(range, range.previous(), mean, seed));
        Tile::new(label, unit, aggregate(&values)).previous(previous, goal).trend(values).link("/console/logs")
    };
    html! { div.tiles {
        @for (index, figure) in figures.into_iter().enumerate() { (tile(index as f64 * 5.0, figure)) }
    } }
}

fn charts(range: &TimeRange<'_>) -> Markup {
    let period = (range.from_s, range.to_s);
    let step_s = range.step_s();
    let buckets: Vec<_> =
        starts(period, step_s).map(|start_s| range.bucket(start_s, step_s, "/console/logs")).collect();
    let chart = |kind, title, unit| Chart::new(kind, title, unit, buckets.clone());
    let series = |name, mean, seed| Series::new(name, samples(range, period, mean, seed));
    let spend = MODELS.into_iter().zip([11e9, 8e9, 5e9, 2e9]).map(|(model, mean)| series(model, mean, mean / 3e9));
    html! { div.charts {
        (chart(ChartKind::StackedBars, "Requests", Unit::Count)
            .series(series("Succeeded", 2_550.0, 0.0))
            .series(series("Rate limited", 110.0, 3.0).tone(Tone::Warning))
            .series(series("Errors", 40.0, 5.0).tone(Tone::Danger)))
        (chart(ChartKind::Line, "Latency", Unit::Microseconds)
            .series(series("p50", 7e5, 1.0))
            .series(series("p95", 2.1e6, 2.0))
            .series(series("p99", 3.4e6, 3.0)))
        (spend.fold(chart(ChartKind::StackedBars, "Spend by model", Unit::NanoUsd), Chart::series))
        (chart(ChartKind::Area, "Tokens per minute", Unit::Count)
            .series(series("Used", 1.2e5, 4.0))
            .limit("Limit", 1.8e5))
    } }
}

fn tables(view: &View) -> Markup {
    const COLUMNS: [Column; 5] = [
        Column::text("Name").sortable("name"),
        Column::text("Status").sortable("status"),
        Column::text("Team").sortable("team"),
        Column::number("Requests").sortable("requests"),
        Column::number("Spend").sortable("spend"),
    ];
    let row = |index: usize| {
        let team = TEAMS[index % TEAMS.len()];
        let requests = (index as u64 * 7_919) % 50_000;
        let spend = requests * (index as u64 % 7 + 1) * 1_300_000;
        let (tone, status) = if index % 9 == 4 { (Tone::Warning, "Suspended") } else { (Tone::Success, "Active") };
        vec![
            Cell::text(&format!("{team}-{index:02}")),
            Cell::text(status).display(badge(tone, status)),
            Cell::optional((index % 11 != 3).then_some(team)),
            Cell::number(requests, &count(requests)),
            Cell::number(spend, &money(spend)),
        ]
    };
    let empty = EmptyState::new(LuKeyRound, "No API keys yet", "Create a key to send your first request.");
    html! {
        (Table::new(view, "Sample keys", &COLUMNS, Some((1..=60).map(row).collect())).searchable("Search sample keys"))
        h2 { "Empty" }
        (Table::new(view, "Empty sample", &COLUMNS, Some(Vec::new())).prefix("empty_").empty(empty))
        h2 { "Unavailable" }
        (Table::new(view, "Unavailable sample", &COLUMNS, None).prefix("unavailable_"))
    }
}

fn elements() -> Markup {
    let badges = [
        (Tone::Neutral, "Revoked"),
        (Tone::Info, "In progress"),
        (Tone::Success, "Healthy"),
        (Tone::Warning, "Rate limited"),
        (Tone::Danger, "Unavailable"),
    ];
    let revoke = html! { button type="button" { "Revoke key" } };
    html! {
        h2 { "Badges" }
        div.row { @for (tone, text) in badges { (badge(tone, text)) } }
        h2 { "Buttons" }
        div.row {
            button.primary type="button" { "Create key" }
            button type="button" { "Rotate key" }
            button.danger type="button" { "Delete team" }
            button disabled { "Save" }
        }
        h2 { "Copy buttons" }
        p { code { "req_sample" } (copy_button("req_sample", "request ID")) }
        (code_block("gateway key create search-prod --team search", "command"))
        h2 { "Notice" }
        p.trouble { "Node 3 did not report its requests." }
        (DangerZone::default().action("Revoke this key", "All requests with this key will be rejected.", revoke))
    }
}

/// The sample's route does not exist, so saving shows an error and changes nothing.
fn dialog(view: &View) -> Dialog<'_> {
    let names = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
    let fields = html! {
        (Field::input("Name", "name").current(Some("search-prod")).required())
        div.field-row {
            (Field::picker("Team", "team", names(&TEAMS)).current(Some("search")))
            (Field::select("Tier", "tier", &[("standard", "Standard"), ("partner", "Partner")]).initial("standard"))
        }
        (Field::input("Requests per minute", "rpm:count").current(Some(600)).hint("Leave empty for no limit."))
        (Field::checklist("Allowed models", "models", names(&MODELS)).current(["gpt-5"]))
        (Field::secret("Provider API key", "api_key").placeholder("Unchanged"))
        (Field::text_area("Notes", "notes"))
    };
    Dialog::new(view, "Edit sample", &FormAction::at(&definitions::GET, "sample"), fields)
        .description("This form changes nothing.")
}
