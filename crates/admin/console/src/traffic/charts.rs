//! The charts of [`Traffic`]. Each method renders nothing if the statistics are unavailable.

use super::{Measure, SPEND, Traffic};
use crate::ui::{Chart, ChartKind, EmptyState, Series, Tone, Unit};
use admin_api::diagnostics::stats::{Percentiles, RejectionStats, StatsFigures, StatsGroup, StatsGrouping};
use icondata_lu::LuChartColumn;
use maud::{Markup, Render, html};

/// The number of rejection causes in a chart. The remaining causes are combined.
const CAUSES_MAX: usize = 5;

impl Traffic {
    fn values(&self, measure: impl Fn(&StatsFigures) -> Option<f64>) -> Vec<Option<f64>> {
        let points = self.stats.iter().flat_map(|stats| &stats.points);
        points.map(|point| measure(&point.figures).filter(|_| !self.is_empty())).collect()
    }

    fn chart(&self, kind: ChartKind, title: &str, unit: Unit, series: impl IntoIterator<Item = Series>) -> Markup {
        if self.stats.is_none() {
            return html! {};
        }
        series.into_iter().fold(Chart::new(kind, title, unit, self.buckets.clone()), Chart::series).render()
    }

    /// Renders the requests by outcome. "Failed" counts the same requests as the error rate.
    pub(crate) fn requests_chart(&self) -> Markup {
        let series = |name, count: fn(&StatsFigures) -> u64| {
            Series::new(name, self.values(|figures| Some(count(figures) as f64)))
        };
        let series = [
            series("Succeeded", |figures| figures.succeeded),
            series("Canceled", |figures| figures.canceled).tone(Tone::Neutral),
            series("Rejected", |figures| figures.rejected + figures.blocked).tone(Tone::Warning),
            series("Failed", |figures| figures.upstream_errors + figures.interrupted + figures.lost).tone(Tone::Danger),
        ];
        self.chart(ChartKind::StackedBars, "Requests", Unit::Count, series)
    }

    fn percentile_chart(&self, title: &str, select: fn(&StatsFigures) -> &Percentiles) -> Markup {
        let series = |name, percentile: fn(&Percentiles) -> Option<u64>| {
            Series::new(name, self.values(|figures| percentile(select(figures)).map(|us| us as f64)))
        };
        let series =
            [series("p50", |all| all.p50_us), series("p95", |all| all.p95_us), series("p99", |all| all.p99_us)];
        self.chart(ChartKind::Line, title, Unit::Microseconds, series)
    }

    pub(crate) fn latency_chart(&self) -> Markup {
        self.percentile_chart("Latency", |figures| &figures.latency)
    }

    pub(crate) fn ttft_chart(&self) -> Markup {
        const TITLE: &str = "Time to first token";
        if self.stats.as_ref().is_some_and(|stats| stats.total.ttft.count == 0) {
            let empty = EmptyState::new(LuChartColumn, "No streams in this period", "Only streams have a first token.");
            return html! { figure.chart { figcaption { strong { (TITLE) } } (empty) } };
        }
        self.percentile_chart(TITLE, |figures| &figures.ttft)
    }

    pub(crate) fn tokens_chart(&self) -> Markup {
        let series = [
            Series::new("Input", self.values(|figures| Some(figures.input_tokens as f64))),
            Series::new("Output", self.values(|figures| Some(figures.output_tokens as f64))),
        ];
        self.chart(ChartKind::StackedBars, "Tokens", Unit::Count, series)
    }

    /// Renders the average speed of a response.
    pub(crate) fn speed_chart(&self) -> Markup {
        let series = Series::new("Average per response", self.values(|figures| figures.output_tokens_per_s));
        self.chart(ChartKind::Area, "Output tokens per second", Unit::Count, [series])
    }

    /// Renders the spend, stacked by group if the statistics were fetched with a grouping.
    pub(crate) fn spend_chart(&self) -> Markup {
        match self.by {
            Some(by) => {
                self.group_chart(ChartKind::StackedBars, &format!("Spend by {}", noun(by)), Unit::NanoUsd, SPEND)
            }
            None => {
                self.chart(ChartKind::StackedBars, "Spend", Unit::NanoUsd, [Series::new("Spend", self.values(SPEND))])
            }
        }
    }

    /// Renders one series for each group, e.g. the p95 latency of each target. Stacked bars add up to the total,
    /// because they include the remaining groups as "Other".
    pub(crate) fn group_chart(&self, kind: ChartKind, title: &str, unit: Unit, measure: Measure) -> Markup {
        let (Some(stats), Some(by)) = (&self.stats, self.by) else { return html! {} };
        let mut rest = self.values(measure);
        let mut series = Vec::new();
        for group in &stats.groups {
            let values: Vec<Option<f64>> = group.points.iter().map(|point| measure(&point.figures)).collect();
            // Rejected requests have no target and no spend, for example.
            if group.name.is_none() && values.iter().flatten().all(|value| *value == 0.0) {
                continue;
            }
            for (rest, value) in rest.iter_mut().zip(&values) {
                *rest = rest.map(|rest| rest - value.unwrap_or(0.0));
            }
            series.push(Series::new(&group_name(group, by), values));
        }
        if kind == ChartKind::StackedBars && stats.omitted_groups > 0 {
            series.push(Series::new("Other", rest).tone(Tone::Neutral));
        }
        self.chart(kind, title, unit, series)
    }

    /// Renders the rejections by limit or other cause, or nothing if no requests were rejected.
    pub(crate) fn rejections_chart(&self) -> Markup {
        let Some(stats) = self.stats.as_ref().filter(|stats| !stats.rejections.is_empty()) else { return html! {} };
        let mut rest: Vec<u64> = stats.points.iter().map(|point| point.figures.rejected).collect();
        let mut series = Vec::new();
        for cause in stats.rejections.iter().take(CAUSES_MAX) {
            rest.iter_mut().zip(&cause.points).for_each(|(rest, requests)| *rest = rest.saturating_sub(*requests));
            series.push(Series::new(&cause_name(cause), cause.points.iter().map(|requests| *requests as f64)));
        }
        if stats.rejections.len() > CAUSES_MAX {
            series.push(Series::new("Other", rest.into_iter().map(|requests| requests as f64)).tone(Tone::Neutral));
        }
        self.chart(ChartKind::StackedBars, "Rejections by cause", Unit::Count, series)
    }
}

pub(super) fn no_requests() -> Markup {
    let empty = EmptyState::new(LuChartColumn, "No requests in this period", "Select a longer time range.");
    html! { div.chart { (empty) } }
}

fn noun(by: StatsGrouping) -> &'static str {
    match by {
        StatsGrouping::Model => "model",
        StatsGrouping::Target => "target",
        StatsGrouping::Team => "team",
        StatsGrouping::User => "user",
        StatsGrouping::Key => "API key",
        StatsGrouping::Tag => "tag",
    }
}

fn group_name(group: &StatsGroup, by: StatsGrouping) -> String {
    group.name.clone().unwrap_or_else(|| format!("No {}", noun(by)))
}

/// Returns the limit and its owner, e.g. `60 requests per minute (team search)`, or else the error code.
fn cause_name(cause: &RejectionStats) -> String {
    match &cause.limit {
        Some(limit) if limit.of.is_empty() => limit.in_words.clone(),
        Some(limit) => {
            let owner = limit.of.split_once(':').filter(|(kind, _)| ["key", "user", "team"].contains(kind));
            let owner = owner.map_or_else(|| limit.of.clone(), |(kind, name)| format!("{kind} {name}"));
            format!("{} ({owner})", limit.in_words)
        }
        None if cause.code == "firewall_blocked" => "Blocked by a guardrail".to_owned(),
        None => cause.code.clone(),
    }
}
