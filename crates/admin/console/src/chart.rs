//! Gauges and bars for table cells. They are drawn as SVG because the content security policy forbids inline styles.

use maud::{Markup, html};

/// Renders a gauge of how much of a limit is used and how much is reserved by running requests.
pub(crate) fn gauge(used: u64, reserved: u64, limit: u64) -> Markup {
    let percent = |part: u64| if limit == 0 { 0.0 } else { (part as f64 * 100.0 / limit as f64).min(100.0) };
    let committed_percent = percent(used.saturating_add(reserved));
    let used = percent(used);
    let colour = match committed_percent {
        100.0.. => "bad",
        80.0.. => "warn",
        _ => "fine",
    };
    let width = |percent: f64| format!("{percent:.1}");
    html! {
        svg.level viewBox="0 0 100 6" preserveAspectRatio="none" role="img" aria-label=(format!("{committed_percent:.0}% used")) {
            rect.held width=(width(committed_percent)) height="6" {}
            rect class=(colour) width=(width(used)) height="6" {}
        }
    }
}

/// Renders a horizontal bar whose length is `part` as a fraction of `longest`, the largest value in the chart.
pub(crate) fn bar(part: u64, longest: u64) -> Markup {
    let width = if longest == 0 { 0.0 } else { part as f64 * 100.0 / longest as f64 };
    html! {
        svg.bar viewBox="0 0 100 10" preserveAspectRatio="none" aria-hidden="true" {
            rect.fine width=(format!("{width:.2}")) height="10" {}
        }
    }
}
