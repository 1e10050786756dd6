//! Converts a statistics report to its admin API representation.

use crate::doctor::findings::scope_argument;
use crate::format::describe_limit;
use crate::state::Admin;
use admin_api::diagnostics::limit_description::LimitDescription;
use admin_api::diagnostics::stats::{Percentiles, RejectionStats, Stats, StatsFigures, StatsGroup, StatsPoint};
use base::clock::SECOND_US;
use ledger::model::{Scope, ScopeKind};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use store::format::{parse_id, rfc3339};
use store::usage::request_log::{ReachedLimit, ReachedLimitOwner};
use store::usage::stats::{Group, Grouping, Histogram, Measures, Series, StatsReport};

const CAUSES_MAX: usize = 50;

/// Returns the response for `report`, without notes.
pub(super) async fn stats(
    admin: &Admin,
    report: &StatsReport,
    by: Option<Grouping>,
    shows_model_limits: bool,
) -> Stats {
    let kind = match by {
        Some(Grouping::Key) => Some(ScopeKind::Key),
        Some(Grouping::User) => Some(ScopeKind::User),
        Some(Grouping::Team) => Some(ScopeKind::Team),
        Some(Grouping::Model | Grouping::Target | Grouping::Tag) | None => None,
    };
    let scope = |group: &Group| Some(Scope { kind: kind?, id: parse_id(&group.value)? });
    let names = admin.identity.names(&report.groups.iter().filter_map(scope).collect::<Vec<_>>()).await;
    let intervals = intervals(report);
    let elapsed_us = elapsed_us(&(report.from_us..report.to_us));
    let group = |group: &Group| {
        let value = Some(group.value.clone()).filter(|value| !value.is_empty());
        StatsGroup {
            name: scope(group).and_then(|scope| names.get(&scope).cloned()).or_else(|| value.clone()),
            id: value.filter(|_| kind.is_some()),
            total: figures(&group.series.total, elapsed_us),
            points: points(&group.series, &intervals),
        }
    };
    let groups = report.groups.iter().map(group).collect();
    Stats {
        from: rfc3339(report.from_us),
        to: rfc3339(report.to_us),
        step_s: report.step_us.map(|us| us / SECOND_US),
        total: figures(&report.total.total, elapsed_us),
        points: points(&report.total, &intervals),
        groups,
        omitted_groups: report.omitted_groups as u64,
        rejections: rejections(admin, &report.total, shows_model_limits).await,
        notes: Vec::new(),
    }
}

/// Returns the time range of each point, in microseconds since the Unix epoch.
pub(super) fn intervals(report: &StatsReport) -> Vec<Range<u64>> {
    let ends = report.point_starts_us.iter().skip(1).chain([&report.to_us]);
    report.point_starts_us.iter().zip(ends).map(|(start, end)| *start..*end).collect()
}

/// Returns the length of the part of `interval` that is in the past, but at least a second.
fn elapsed_us(interval: &Range<u64>) -> u64 {
    interval.end.min(base::clock::wall_us()).saturating_sub(interval.start).max(SECOND_US)
}

fn points(series: &Series, intervals: &[Range<u64>]) -> Vec<StatsPoint> {
    let point = |(measures, interval): (&Measures, &Range<u64>)| StatsPoint {
        start: rfc3339(interval.start),
        figures: figures(measures, elapsed_us(interval)),
    };
    series.points.iter().zip(intervals).map(point).collect()
}

fn figures(measures: &Measures, elapsed_us: u64) -> StatsFigures {
    let counts = &measures.counts;
    StatsFigures {
        requests: measures.requests(),
        succeeded: counts.succeeded,
        rejected: counts.rejected,
        blocked: counts.blocked,
        upstream_errors: counts.upstream_errors,
        unreachable: counts.unreachable,
        interrupted: counts.interrupted,
        canceled: counts.canceled,
        lost: counts.lost,
        error_rate: measures.error_rate(),
        attempts: counts.attempts,
        failed_attempts: counts.failed_attempts,
        attempt_error_rate: measures.attempt_error_rate(),
        retries: counts.retries,
        fallbacks: counts.fallbacks,
        latency: percentiles(&measures.latency),
        ttft: percentiles(&measures.ttft),
        queue_time: percentiles(&measures.queue_time),
        output_tokens_per_s: measures.output_tokens_per_s(),
        throughput_tokens_per_s: counts.output_tokens as f64 * 1e6 / elapsed_us as f64,
        cache_hits: counts.cache_hits,
        cache_misses: counts.cache_misses,
        cache_hit_rate: measures.cache_hit_rate(),
        usage_records: counts.usage_records,
        provider_errors: counts.provider_errors,
        input_tokens: counts.input_tokens,
        cached_tokens: counts.cached_tokens,
        output_tokens: counts.output_tokens,
        charged_tokens: counts.charged_tokens,
        cost_nano_usd: measures.cost_nano_usd,
    }
}

fn percentiles(histogram: &Histogram) -> Percentiles {
    let [p50_us, p95_us, p99_us] = [50, 95, 99].map(|percent| histogram.percentile_us(percent));
    Percentiles { count: histogram.count(), p50_us, p95_us, p99_us }
}

async fn rejections(admin: &Admin, series: &Series, shows_model_limits: bool) -> Vec<RejectionStats> {
    let mut causes: Vec<_> = series.total.rejections.iter().collect();
    causes.sort_by_key(|(_, requests)| Reverse(**requests));
    causes.truncate(CAUSES_MAX);
    let scopes: Vec<Scope> = causes.iter().filter_map(|(cause, _)| cause.limit.as_ref()?.scope()).collect();
    let names = admin.identity.names(&scopes).await;
    let mut rejections = Vec::new();
    for (cause, requests) in causes {
        let limit = match &cause.limit {
            Some(limit) => Some(describe(admin, limit, &names, shows_model_limits).await),
            None => None,
        };
        let points = series.points.iter().map(|point| point.rejections.get(cause).copied().unwrap_or(0)).collect();
        rejections.push(RejectionStats { code: cause.code.clone(), limit, requests: *requests, points });
    }
    rejections
}

async fn describe(
    admin: &Admin,
    limit: &ReachedLimit,
    names: &BTreeMap<Scope, String>,
    shows_model_limits: bool,
) -> LimitDescription {
    if let ReachedLimitOwner::Pool(model) = &limit.owner {
        if shows_model_limits {
            return describe_limit(limit, model);
        }
        let hidden = ReachedLimit::unknown(limit.owner.clone(), limit.dimension());
        return LimitDescription { in_words: "the model's capacity".to_owned(), ..describe_limit(&hidden, model) };
    }
    let Some(scope) = limit.scope() else { return describe_limit(limit, "") };
    if scope.is_per_model()
        && let Ok(Some(owner)) = admin.identity.model_quota_owner(scope).await
    {
        let mut description = describe_limit(limit, &scope_argument(owner.scope, Some(&owner.name)));
        description.in_words = format!("{} for {}", description.in_words, owner.models.join(", "));
        return description;
    }
    match scope.kind {
        ScopeKind::Session => describe_limit(limit, "sessions"),
        _ if scope.is_end_user() => describe_limit(limit, "end users"),
        _ => describe_limit(limit, &scope_argument(scope, names.get(&scope))),
    }
}
