//! The Caching tab: the use of the response cache and of providers' prompt caches, and the spend that they avoided.

use super::selection::Selection;
use crate::formatting::with_code_spans;
use crate::ui::{Cell, Column, EmptyState, Table, Tile, Unit};
use admin_api::diagnostics::stats::{self, StatsFigures, StatsGroup, StatsGrouping, StatsOptions, StatsQuery};
use admin_api::spend::prices::{self, ModelPrice};
use admin_api::spend::usage_summary::UsageFilter;
use icondata_lu::LuDatabaseZap;
use maud::{Markup, html};
use std::collections::HashMap;

const MODELS_MAX: u64 = 400;
const COLUMNS: [Column; 7] = [
    Column::text("Model").sortable("name"),
    Column::number("Response cache hits").sortable("hits"),
    Column::number("Hit rate").sortable("rate"),
    Column::number("Response cache savings").sortable("response"),
    Column::number("Cached input tokens").sortable("tokens"),
    Column::number("Share of input").sortable("share"),
    Column::number("Prompt cache savings").sortable("prompt"),
];

pub(super) async fn content(selection: &Selection<'_>) -> Markup {
    let view = selection.view;
    let UsageFilter { key, user, team, model, provider: target, tag, .. } = selection.filter.clone();
    let time = time_range(selection);
    let by = Some(StatsGrouping::Model);
    let options = StatsOptions { by, top: Some(MODELS_MAX), model, target, tag, time, ..StatsOptions::default() };
    // A team lead cannot read prices.
    let prices = async { if view.is_lead() { None } else { view.admin.fetch_optional(prices::LIST.request()).await } };
    let request = stats::GET.with_query(&StatsQuery { key, user, team, options });
    let (stats, prices) = tokio::join!(view.admin.fetch_optional(request), prices);
    // The first price of a model takes precedence.
    let prices = prices.iter().flat_map(|list| list.prices.iter().rev());
    let prices: HashMap<&str, &ModelPrice> = prices.map(|price| (price.model.as_str(), price)).collect();
    let prompt_savings = |group: &StatsGroup| prompt_savings(&group.total, prices.get(group.name.as_deref()?)?);
    let groups = || stats.iter().flat_map(|stats| &stats.groups).filter(|group| uses_cache(&group.total));
    let row = |group: &StatsGroup| {
        let figures = &group.total;
        vec![
            Cell::optional(group.name.as_deref()),
            cell(Unit::Count, Some(figures.cache_hits as f64)),
            cell(Unit::Percent, figures.cache_hit_rate.map(|rate| rate * 100.0)),
            cell(Unit::NanoUsd, response_savings(figures)),
            cell(Unit::Count, Some(figures.cached_tokens as f64)),
            cell(Unit::Percent, cached_percent(figures)),
            cell(Unit::NanoUsd, prompt_savings(group)),
        ]
    };
    let advice = "Enable response caching for an API key or a team, or use a provider that caches prompts.";
    let table = Table::new(view, "Caching by model", &COLUMNS, stats.as_ref().map(|_| groups().map(row).collect()))
        .empty(EmptyState::new(LuDatabaseZap, "No cached requests in this period", advice));
    let add = |left: f64, right: f64| left + right;
    let response = groups().filter_map(|group| response_savings(&group.total)).reduce(add);
    let prompt = groups().filter_map(prompt_savings).reduce(add);
    let total = stats.as_ref().map(|stats| &stats.total).filter(|total| uses_cache(total));
    html! {
        div.usage-toolbar { (selection.filter_chips()) }
        @if let Some(total) = total { (tiles(total, response, prompt)) }
        (table)
        @if total.is_some() { p.hint {
            "The estimates count a response cache hit as free, and as saving the model's average cost per request. "
            "Prompt cache savings use current prices, and exclude cache write fees."
        } }
        @for note in stats.iter().flat_map(|stats| &stats.notes) { p.hint { (with_code_spans(note)) } }
    }
}

pub(super) fn time_range(selection: &Selection<'_>) -> admin_api::TimeRange {
    let admin_api::Period { from, to, .. } = selection.period.query();
    admin_api::TimeRange { last_s: None, from: from.or_else(|| Some("1971-01-01".to_owned())), to }
}

fn tiles(total: &StatsFigures, response: Option<f64>, prompt: Option<f64>) -> Markup {
    let share = |percent: Option<f64>, whole| format!("{} of {whole}", Unit::Percent.format(percent.unwrap_or(0.0)));
    let hits = share(total.cache_hit_rate.map(|rate| rate * 100.0), "cacheable requests");
    let tokens = share(cached_percent(total), "input tokens");
    html! { div.tiles {
        (Tile::new("Response cache savings", Unit::NanoUsd, response).note("Estimated"))
        (Tile::new("Response cache hits", Unit::Count, Some(total.cache_hits as f64)).note(&hits))
        (Tile::new("Prompt cache savings", Unit::NanoUsd, prompt).note("Estimated"))
        (Tile::new("Cached input tokens", Unit::Count, Some(total.cached_tokens as f64)).note(&tokens))
    } }
}

fn cell(unit: Unit, value: Option<f64>) -> Cell {
    value.map_or(Cell::optional(None), |value| Cell::number((value * 1e3) as i128, &unit.format(value)))
}

fn uses_cache(figures: &StatsFigures) -> bool {
    figures.cache_hits > 0 || figures.cache_misses > 0 || figures.cached_tokens > 0
}

fn cached_percent(figures: &StatsFigures) -> Option<f64> {
    (figures.input_tokens > 0).then(|| figures.cached_tokens as f64 * 100.0 / figures.input_tokens as f64)
}

/// Returns what one model's cache hits would have cost at the average cost of its other requests, in nano-USD.
fn response_savings(figures: &StatsFigures) -> Option<f64> {
    let uncached = figures.succeeded.saturating_sub(figures.cache_hits);
    (uncached > 0).then(|| figures.cost_nano_usd.max(0) as f64 * figures.cache_hits as f64 / uncached as f64)
}

/// Returns the discount on one model's cached input tokens, in nano-USD.
fn prompt_savings(figures: &StatsFigures, price: &ModelPrice) -> Option<f64> {
    let discount_per_1k = price.input_nano_usd_per_1k.checked_sub(price.cached_input_nano_usd_per_1k)?;
    Some(figures.cached_tokens as f64 * discount_per_1k as f64 / 1_000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn savings_are_the_cost_that_a_cache_avoided() {
        let figures = StatsFigures {
            succeeded: 5,
            cache_hits: 3,
            cost_nano_usd: 800,
            cached_tokens: 2_500,
            ..Default::default()
        };
        let price = ModelPrice { input_nano_usd_per_1k: 100, cached_input_nano_usd_per_1k: 10, ..Default::default() };
        assert_eq!([response_savings(&figures), prompt_savings(&figures, &price)], [Some(1_200.0), Some(225.0)]);
        assert_eq!(response_savings(&StatsFigures { succeeded: 3, ..figures }), None);
    }
}
