//! Charts of the usage against each limit of a key, user, team, model or target.

use super::{Filter, api_range, buckets};
use crate::formatting::{plural, took};
use crate::ui::{Bucket, Chart, ChartKind, Series, TimeRange, Tone, Unit};
use crate::view::View;
use admin_api::diagnostics::stats::{self, LimitStats, LimitStatsQuery, LimitUsage};
use maud::{Markup, Render, html};

/// It renders as a `div.charts` with one chart for each limit and one for their rejections, or as nothing if there are
/// no limits.
#[derive(Debug)]
pub(crate) struct LimitCharts {
    /// `None` if the statistics are unavailable.
    pub(crate) stats: Option<LimitStats>,
    buckets: Vec<Bucket>,
}

impl LimitCharts {
    /// Fetches the limits of the filter's key, user, team, or model and target, whichever is set first.
    pub(crate) async fn fetch(view: &View, range: &TimeRange<'_>, filter: &Filter) -> Self {
        let tenants = [("key", &filter.key), ("user", &filter.user), ("team", &filter.team)];
        let tenant = tenants.into_iter().find_map(|(kind, name)| Some(format!("{kind}:{}", name.as_ref()?)));
        let target = filter.target.as_ref().map(|target| format!("@{target}")).unwrap_or_default();
        let Some(of) = tenant.or_else(|| Some(format!("{}{target}", filter.model.as_ref()?))) else {
            return Self { stats: Some(LimitStats::default()), buckets: Vec::new() };
        };
        let query = LimitStatsQuery { of, step_s: Some(range.step_s().unsigned_abs()), time: api_range(view, range) };
        let stats = view.admin.fetch_optional(stats::GET_LIMITS.with_query(&query)).await;
        let buckets = stats.as_ref().and_then(|stats| {
            let starts = stats.limits.first()?.points.iter().map(|point| point.start.as_str());
            Some(buckets(range, starts, stats.step_s, filter.logs_url(view).as_deref()))
        });
        Self { stats, buckets: buckets.unwrap_or_default() }
    }

    /// Returns whether the statistics are available and there are no limits.
    pub(crate) fn is_empty(&self) -> bool {
        self.stats.as_ref().is_some_and(|stats| stats.limits.is_empty())
    }

    fn usage_chart(&self, usage: &LimitUsage, step_s: u64) -> Chart {
        let limit = &usage.limit;
        let unit = if limit.counts.contains("nano_usd") { Unit::NanoUsd } else { Unit::Count };
        let is_rate = limit.per_s.is_some() || limit.counts == "concurrent";
        let name = if is_rate { format!("Average over {}", took(step_s * 1_000_000)) } else { "Used".to_owned() };
        let title = match usage.rejected {
            0 => title(usage),
            rejected => format!("{} ({} rejected)", title(usage), plural(rejected, "request")),
        };
        let chart = Chart::new(ChartKind::Area, &title, unit, self.buckets.clone())
            .series(Series::new(&name, usage.points.iter().map(|point| point.used)));
        limit.most.into_iter().fold(chart, |chart, most| chart.limit("Limit", most as f64))
    }

    fn rejections_chart(&self, limits: &[LimitUsage]) -> Option<Chart> {
        let reached: Vec<&LimitUsage> = limits.iter().filter(|usage| usage.rejected > 0).collect();
        let series = reached.iter().map(|usage| {
            let series = Series::new(&title(usage), usage.points.iter().map(|point| point.rejected as f64));
            if reached.len() == 1 { series.tone(Tone::Warning) } else { series }
        });
        let chart = Chart::new(ChartKind::StackedBars, "Rejections by limit", Unit::Count, self.buckets.clone());
        (!reached.is_empty()).then(|| series.fold(chart, Chart::series))
    }
}

impl Render for LimitCharts {
    fn render(&self) -> Markup {
        html! { @if let Some(stats) = &self.stats { @if !self.is_empty() { div.charts {
            @for usage in &stats.limits { (self.usage_chart(usage, stats.step_s)) }
            @if let Some(chart) = self.rejections_chart(&stats.limits) { (chart) }
        } } } }
    }
}

/// Returns the name of a limit, e.g. `Requests per minute` or `Budget per day for gpt-5`.
fn title(usage: &LimitUsage) -> String {
    let name = crate::formatting::quota_name(&usage.limit.counts);
    let mut title = match usage.limit.per_s {
        _ if name == "concurrent" => "concurrent requests".to_owned(),
        None => name,
        Some(1) => format!("{name} per second"),
        Some(60) => format!("{name} per minute"),
        Some(seconds) => format!("{name} per {}", took(seconds * 1_000_000)),
    };
    if let Some(first) = title.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    if usage.models.is_empty() { title } else { format!("{title} for {}", usage.models.join(", ")) }
}
