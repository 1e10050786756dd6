//! The table of the limits that apply to a key, user or team, with their usage and reset times.

use super::limit_names::{label, quota_label};
use crate::chart::gauge;
use crate::formatting::{quota_amount, time};
use crate::ui::{Cell, Column, EmptyState, Table, Tone, badge};
use crate::view::View;
use admin_api::limits::quotas::QuotaStatus;
use icondata_lu::LuInfinity;
use maud::{Markup, Render, html};

const COLUMNS: [Column; 5] = [
    Column::text("Type"),
    Column::text("Applies to"),
    Column::text("Used"),
    Column::number("Limit"),
    Column::text("Resets"),
];

/// Renders the table. `rows` come from [`quota_row`] and [`rate_row`], and are `None` if the limits are unavailable.
pub(super) fn render(view: &View, rows: Option<Vec<Vec<Cell>>>) -> Markup {
    let empty = EmptyState::new(LuInfinity, "No limits", "No budget, quota or rate limit applies.");
    html! { div.limit-table { (Table::new(view, "Limits", &COLUMNS, rows).prefix("limits_").empty(empty).render()) } }
}

/// Returns the row of a budget or quota. `holder` is the key, user or team that has the limit.
pub(super) fn quota_row(holder: &Markup, quota: &QuotaStatus) -> Vec<Cell> {
    let amount = |number| quota_amount(&quota.quota, number);
    let is_exhausted = quota.used >= quota.limit;
    let title = html! {
        (quota_label(quota))
        @if quota.soft { " " (badge(Tone::Neutral, "Warning only")) }
        @if is_exhausted { " " (badge(Tone::Danger, "Exhausted")) }
    };
    let left = quota.limit.saturating_sub(quota.used).saturating_sub(quota.pending);
    let used = html! {
        div.used-figures { span { (amount(quota.used)) } " " span.quiet { (amount(left)) " left" } }
        (gauge(quota.used, quota.pending, quota.limit))
        @if quota.pending > 0 { div.small { (amount(quota.pending)) " reserved by running requests" } }
    };
    let limit = html! {
        (amount(quota.limit))
        @if let Some(extra) = &quota.extra {
            div.small { "Includes " (amount(extra.amount)) " until " (time(&extra.until)) }
        }
    };
    let resets = html! {
        @if let Some(at) = &quota.resets_at { (time(at)) } @else { "Never" }
        @if let Some(at) = quota.spent_at_this_pace.as_ref().filter(|_| !is_exhausted) {
            div.small.warn { "At this rate, exhausted by " (time(at)) }
        }
    };
    [title, holder.clone(), used, limit, resets].map(Cell::markup).into()
}

/// Returns the row of a limit without a period. `peak` is its highest usage in the last hour, if that is known.
pub(super) fn rate_row(holder: &Markup, name: &str, limit: u64, peak: Option<u64>) -> Vec<Cell> {
    let used = peak.map(|peak| {
        Cell::markup(html! {
            div.used-figures { span { (quota_amount(name, peak)) } " " span.quiet { "peak in the last hour" } }
            (gauge(peak, 0, limit))
        })
    });
    let refills = ["rps", "rpm", "tpm", "input_tpm", "output_tpm"].contains(&name);
    vec![
        Cell::text(label(name)),
        Cell::markup(holder.clone()),
        used.unwrap_or_else(|| Cell::optional(None)),
        Cell::text(&quota_amount(name, limit)),
        Cell::optional(refills.then_some("Continuously")),
    ]
}
