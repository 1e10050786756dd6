//! The columns that usage tables have for the outcomes of requests.

use crate::formatting::count;
use admin_api::spend::usage_summary::UsageTotals;
use maud::{Markup, html};

/// A column's heading, and the field of a usage total that it shows.
type Column = (&'static str, fn(&UsageTotals) -> u64);

const COLUMNS: [Column; 5] = [
    ("Succeeded", |totals| totals.ok),
    ("Upstream errors", |totals| totals.provider_errors),
    ("Interrupted", |totals| totals.interrupted),
    ("Rejected", |totals| totals.rejected),
    ("Unreachable", |totals| totals.unreachable),
];

/// Returns these headings, followed by the headings of the outcomes.
pub(crate) fn head(first: &[&'static str]) -> Vec<&'static str> {
    first.iter().copied().chain(COLUMNS.map(|(title, _)| title)).collect()
}

/// Returns these cells, followed by the outcomes of a usage total.
pub(crate) fn row(mut first: Vec<Markup>, totals: &UsageTotals) -> Vec<Markup> {
    first.extend(COLUMNS.map(|(_, field)| html! { (count(field(totals))) }));
    first
}
