//! The Cache misses tab: the spend that prompt cache misses lost, by cause, team, key, client and model.

use super::selection::Selection;
use crate::formatting::{count, money, plural, with_code_spans};
use crate::ui::{Cell, Column, EmptyState, Table, Tile, Unit};
use crate::view::View;
use admin_api::diagnostics::cache_misses::{self, CacheMissCause, CacheMissGroup, CacheMissQuery, CacheMissReport};
use admin_api::spend::usage_summary::UsageFilter;
use icondata_lu::LuDatabaseZap;
use maud::{Markup, html};

const CAUSE_COLUMNS: [Column; 4] =
    [Column::text("Cause and fix"), Column::number("Misses"), Column::number("Input tokens"), Column::number("Loss")];

pub(super) async fn content(selection: &Selection<'_>) -> Markup {
    let view = selection.view;
    let UsageFilter { key, user, team, model, provider, tag, .. } = selection.filter.clone();
    let query = CacheMissQuery { key, user, team, model, time: super::caching::time_range(selection) };
    let report = view.admin.fetch(cache_misses::GET.with_query(&query)).await;
    html! {
        div.usage-toolbar { (selection.filter_chips()) }
        @if provider.is_some() || tag.is_some() { div.notice { "The target and tag filters do not apply to this tab." } }
        @match &report {
            Ok(report) => (render(view, report)),
            Err(error) => div.notice { (with_code_spans(&error.message)) },
        }
    }
}

fn render(view: &View, report: &CacheMissReport) -> Markup {
    let row = |cause: &CacheMissCause| {
        vec![
            Cell::markup(html! { div { strong { (cause.label) } div.small.quiet { (with_code_spans(&cause.fix)) } } }),
            Cell::number(cause.misses, &count(cause.misses)),
            Cell::number(cause.tokens, &count(cause.tokens)),
            Cell::number(cause.loss_nano_usd, &money(cause.loss_nano_usd)),
        ]
    };
    let explanation = "A miss is a turn that pays again for input that its conversation has already sent.";
    let causes = Table::new(view, "Loss by cause", &CAUSE_COLUMNS, Some(report.causes.iter().map(row).collect()))
        .empty(EmptyState::new(LuDatabaseZap, "No prompt cache misses in this period", explanation));
    let tile = |label, unit, value: u64, note: &str| Tile::new(label, unit, Some(value as f64)).note(note);
    html! {
        div.tiles {
            (tile("Lost to prompt cache misses", Unit::NanoUsd, report.loss_nano_usd, "Compared with cache reads"))
            (tile("Caused by the gateway", Unit::NanoUsd, report.gateway_loss_nano_usd, "Routing and translation"))
            (tile("Misses", Unit::Count, report.misses, &format!("In {}", plural(report.turns, "turn"))))
        }
        @for advice in &report.lifetimes { p class=(if advice.saving_nano_usd > 0 { "notice" } else { "quiet" }) {
            (advice.sentence)
            @if let Some(command) = &advice.command { " To enable it, run " code { (command) } "." }
        } }
        (causes)
        @if report.misses > 0 {
            h2 { "Largest losses" }
            div.charts { @for (title, groups) in report.groups() { div { (group_table(view, title, groups)) } } }
        }
        @for note in &report.notes { p.hint { (with_code_spans(note)) } }
    }
}

fn group_table(view: &View, title: &'static str, groups: &[CacheMissGroup]) -> Markup {
    let row = |group: &CacheMissGroup| {
        let main = group.causes.first().map(|cause| format!("{} ({})", cause.label, money(cause.loss_nano_usd)));
        let loss = Cell::number(group.loss_nano_usd, &money(group.loss_nano_usd));
        vec![Cell::optional(group.name.as_deref()), Cell::optional(main.as_deref()), loss]
    };
    let columns = [Column::text(title), Column::text("Main cause"), Column::number("Loss")];
    html! { (Table::new(view, &format!("{title} losses"), &columns, Some(groups.iter().map(row).collect()))) }
}
