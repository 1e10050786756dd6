//! The figures that usage reports show.

use crate::ui::Unit;
use admin_api::spend::usage_summary::UsageTotals;

/// A figure of a usage report, with its title and unit.
pub(super) type Metric = (&'static str, Unit, fn(&UsageTotals) -> f64);

pub(super) const SPEND: Metric = ("Spend", Unit::NanoUsd, |totals| totals.cost_nano_usd as f64);
pub(super) const REQUESTS: Metric = ("Upstream requests", Unit::Count, |totals| totals.calls as f64);
pub(super) const INPUT: Metric = ("Input tokens", Unit::Count, |totals| totals.prompt_tokens as f64);
pub(super) const OUTPUT: Metric = ("Output tokens", Unit::Count, |totals| totals.completion_tokens as f64);
pub(super) const TOKENS: Metric = ("Tokens", Unit::Count, |totals| totals.charged_tokens as f64);
pub(super) const OUTCOMES: [Metric; 5] = [
    ("Succeeded", Unit::Count, |totals| totals.ok as f64),
    ("Upstream errors", Unit::Count, |totals| totals.provider_errors as f64),
    ("Interrupted", Unit::Count, |totals| totals.interrupted as f64),
    ("Rejected", Unit::Count, |totals| totals.rejected as f64),
    ("Unreachable", Unit::Count, |totals| totals.unreachable as f64),
];
