//! The columns that usage tables have for the outcomes of requests.

use crate::formatting::count;
use maud::{Markup, html};
use serde_json::Value;

/// Column headings, and the fields of a usage total that they show.
const COLUMNS: [(&str, &str); 5] = [
    ("Succeeded", "ok"),
    ("Upstream errors", "provider_errors"),
    ("Interrupted", "interrupted"),
    ("Rejected", "rejected"),
    ("Unreachable", "unreachable"),
];

/// Returns these headings, followed by the headings of the outcomes.
pub(crate) fn head(first: &[&'static str]) -> Vec<&'static str> {
    first.iter().copied().chain(COLUMNS.map(|(title, _)| title)).collect()
}

/// Returns these cells, followed by the outcomes of a usage total.
pub(crate) fn row(mut first: Vec<Markup>, total: &Value) -> Vec<Markup> {
    first.extend(COLUMNS.map(|(_, field)| html! { (count(total[field].as_u64().unwrap_or(0))) }));
    first
}
