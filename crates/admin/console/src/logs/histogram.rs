//! The chart above the list of requests. A click on a bar narrows the time range and keeps the filters.

use super::search::{FILTERS, Period, sees_only_own};
use crate::filters;
use crate::formatting::plural;
use crate::traffic::{self, Filter};
use crate::ui::{Chart, ChartKind, Series, Tone, Unit};
use crate::view::View;
use admin_api::diagnostics::stats::{StatsFigures, StatsOptions};
use maud::{Markup, html};

/// The filters that the statistics support.
const CHARTED: [&str; 8] = ["model", "target", "team", "key", "user", "tag", "outcome", "errors"];

/// Returns the number of requests that have one of `outcomes` and match the URL's outcome filters.
fn matching(view: &View, figures: &StatsFigures, outcomes: &[&str]) -> u64 {
    let counts = [
        ("success", if view.param("errors") == Some("true") { 0 } else { figures.succeeded }),
        ("rejected", figures.rejected + figures.blocked),
        ("upstream_error", figures.upstream_errors),
        ("interrupted", figures.interrupted),
        ("canceled", figures.canceled),
        ("lost", figures.lost),
    ];
    let is_match = |outcome: &str| outcomes.contains(&outcome) && view.param("outcome").is_none_or(|it| it == outcome);
    counts.into_iter().filter_map(|(outcome, count)| is_match(outcome).then_some(count)).sum()
}

/// Renders nothing if there are no requests or no statistics. The list reports invalid filters and outages.
pub(super) async fn render(view: &View, period: &Period<'_>) -> Markup {
    let Some(range) = &period.picker else { return html! {} };
    let is_own = sees_only_own(view);
    let [model, target, team, key, user, tag, ..] = CHARTED.map(|name| view.owned_param(name));
    let step_s = Some(range.step_s().unsigned_abs());
    let options = StatsOptions { step_s, time: period.api.clone(), ..StatsOptions::default() };
    let mut filter = Filter { resolves_models: model.is_some(), model, target, team, key, user, tag, is_own };
    let mut stats = view.admin.fetch(filter.request(options.clone())).await;
    // The log's filter also accepts a name that is not a configured model, such as an alias.
    if filter.resolves_models && !stats.as_ref().is_ok_and(|stats| stats.total.requests > 0) {
        filter.resolves_models = false;
        stats = view.admin.fetch(filter.request(options)).await;
    }
    let Ok(stats) = stats else { return html! {} };
    let url = view.url_with(&["range", "from", "to", "after"].map(|name| (name, "")));
    let starts = stats.points.iter().map(|point| point.start.as_str());
    let buckets = traffic::buckets(range, starts, stats.step_s.unwrap_or_default(), Some(&url));
    let groups: [(&str, Tone, &[&str]); 4] = [
        ("Succeeded", Tone::Info, &["success"]),
        ("Canceled", Tone::Neutral, &["canceled"]),
        ("Rejected", Tone::Warning, &["rejected"]),
        ("Failed", Tone::Danger, &["upstream_error", "interrupted", "lost"]),
    ];
    let mut total = 0;
    let mut all_series = Vec::new();
    for (name, tone, outcomes) in groups {
        let sum = matching(view, &stats.total, outcomes);
        let values = stats.points.iter().map(|point| matching(view, &point.figures, outcomes) as f64);
        all_series.extend((sum > 0).then(|| Series::new(name, values).tone(tone)));
        total += sum;
    }
    let is_charted = |name: &str| CHARTED.contains(&name) && !(is_own && name == "key");
    let active = filters::active(view, &FILTERS);
    let omitted: Vec<&str> = active.iter().filter(|filter| !is_charted(filter.name)).map(|it| it.label).collect();
    let title = match omitted[..] {
        [] => plural(total, "request"),
        _ => format!("{} before filtering by {}", plural(total, "request"), omitted.join(", ")),
    };
    let chart = Chart::new(ChartKind::StackedBars, &title, Unit::Count, buckets);
    html! { @if total > 0 { div.histogram { (all_series.into_iter().fold(chart, Chart::series)) } } }
}
