//! The Metrics tab of a model: requests, errors, latency, throughput and usage against limits.

use super::controls::heading;
use super::errors;
use crate::formatting::{count, or_dash, took};
use crate::traffic::{Filter, LimitCharts, P95_LATENCY, Traffic};
use crate::ui::{ChartKind, EmptyState, TimeRange, Unit};
use crate::view::View;
use admin_api::diagnostics::stats::{StatsFigures, StatsGrouping};
use admin_api::models::definitions::ModelSummary;
use icondata_lu::LuChartColumn;
use maud::{Markup, html};

pub(super) async fn content(view: &View, model: &ModelSummary, range: &TimeRange<'_>, filter: &Filter) -> Markup {
    let by = (model.targets.len() > 1).then_some(StatsGrouping::Target);
    let traffic = async {
        let traffic = Traffic::fetch(view, range, filter, by).await;
        let errors = match &traffic.stats {
            Some(stats) => errors::section(view, model, range, stats).await,
            None => html! {},
        };
        (traffic, errors)
    };
    let ((traffic, errors), limits) = tokio::join!(traffic, LimitCharts::fetch(view, range, filter));
    let Some(stats) = &traffic.stats else { return traffic.tiles() };
    if traffic.is_empty() {
        let next = "Send a request from the playground, or select a longer time range.";
        return html! { div.chart { (EmptyState::new(LuChartColumn, "No requests in this period", next)) } };
    }
    let attempts = |figures: &StatsFigures| Some(figures.attempts as f64);
    html! {
        (traffic.tiles())
        div.charts {
            (percentiles(&stats.total)) (throughput(&stats.total))
            (traffic.requests_chart()) (traffic.speed_chart())
            (traffic.latency_chart()) (traffic.ttft_chart())
            (traffic.tokens_chart()) (traffic.spend_chart())
            (traffic.group_chart(ChartKind::StackedBars, "Attempts by target", Unit::Count, attempts))
            (traffic.group_chart(ChartKind::Line, "p95 latency by target", Unit::Microseconds, P95_LATENCY))
        }
        (errors)
        @if limits.stats.is_some() && !limits.is_empty() { (heading("Usage against limits", "", &html! {})) (limits) }
    }
}

fn percentiles(total: &StatsFigures) -> Markup {
    let rows = [("Latency", &total.latency), ("Time to first token", &total.ttft), ("Queue time", &total.queue_time)];
    html! { div.model-card.model-percentiles { table aria-label="Percentiles" {
        thead { tr {
            th scope="col" { "Duration" }
            @for name in ["p50", "p95", "p99"] { th.number scope="col" { (name) } }
        } }
        tbody { @for (name, all) in rows { tr {
            th scope="row" { (name) }
            @for us in [all.p50_us, all.p95_us, all.p99_us] { td.number { (or_dash(us.map(took))) } }
        } } }
    } } }
}

fn throughput(total: &StatsFigures) -> Markup {
    let figures = [
        ("Throughput", Some(token_rate(total.throughput_tokens_per_s))),
        ("Output speed", total.output_tokens_per_s.map(token_rate)),
        ("Cache hit rate", total.cache_hit_rate.map(|rate| Unit::Percent.format(rate * 100.0))),
        ("Retries", Some(count(total.retries))),
        ("Fallbacks", Some(count(total.fallbacks))),
        ("Rejected", Some(count(total.rejected))),
    ];
    html! { div.model-card { dl.model-figures.model-totals {
        @for (label, value) in figures { div { dt { (label) } dd { (or_dash(value)) } } }
    } } }
}

fn token_rate(per_s: f64) -> String {
    match per_s {
        10.0.. => format!("{} tokens/s", Unit::Count.format(per_s)),
        0.01.. => format!("{per_s:.2} tokens/s"),
        _ if per_s > 0.0 => "<0.01 tokens/s".to_owned(),
        _ => "0 tokens/s".to_owned(),
    }
}
