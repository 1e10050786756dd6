//! `/api/v1/admin/stats/limits`: usage against each limit of a key, user, team, model or target over time.
//!
//! The usage of a quota's current window is computed backward from the ledger's counter. It therefore includes manual
//! adjustments and usage that is older than the statistics, and ends at the value that `gateway budget show` reports.

use super::{notes, run, time_range, view};
use crate::auth::principal::AdminPrincipal;
use crate::auth::viewer::Viewer;
use crate::error::AdminError;
use crate::format::describe_limit;
use crate::input::handler::{Input, Outcome, Reply};
use crate::limits::quota_history::{window_at, window_start_us};
use crate::state::Admin;
use crate::tenants::find_tenant;
use admin_api::diagnostics::stats::{LimitPoint, LimitStats, LimitStatsQuery, LimitUsage};
use axum::extract::State;
use base::clock::{HOUR_US, MINUTE_US, SECOND_US, wall_us};
use ledger::model::{Dimension, QuotaKind, QuotaUnit, QuotaWindow, TenantLimits};
use std::collections::BTreeSet;
use std::ops::Range;
use store::error::StoreError;
use store::format::{kind, rfc3339};
use store::identity::ReportSize;
use store::model_patterns::ModelPatterns;
use store::team_history::CallerFilter;
use store::usage::request_log::{CallerIds, ReachedLimit};
use store::usage::stats::{self, Measures, StatsFilter, StatsQuery};

/// The default intervals between points, in minutes. The shortest one that gives at most `DEFAULT_POINTS_MAX` is used.
const DEFAULT_STEPS: [u64; 7] = [1, 5, 15, 60, 360, 1_440, 16 * 1_440];
const DEFAULT_POINTS_MAX: u64 = 100;

/// The key, user, team, model or target whose limits are shown.
struct Subject {
    name: String,
    /// The requests that the limits can reject.
    filter: StatsFilter,
    /// The target, if the limits count only its attempts.
    target: Option<String>,
    /// The rate limits and the concurrency limit.
    rates: Vec<ReachedLimit>,
    /// The quotas, each with the models that they apply to.
    quotas: Vec<(Vec<String>, TenantLimits)>,
}

/// The usage between consecutive times.
struct History {
    bounds_us: Vec<u64>,
    slices: Vec<Measures>,
}

/// A quota's usage as a function of time.
struct QuotaCurve<'a> {
    bounds_us: &'a [u64],
    /// The usage from the first bound to each bound.
    sums: Vec<i64>,
    /// The start of the current window, and its usage according to the ledger.
    current: (u64, u64),
}

pub(crate) async fn show(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<LimitStatsQuery>,
) -> Outcome<LimitStats> {
    let LimitStatsQuery { of, step_s, time } = input.query()?;
    let is_tenant = ["key:", "user:", "team:"].iter().any(|prefix| of.starts_with(prefix));
    let subject = if is_tenant { tenant(&admin, &principal, &of).await? } else { model(&admin, &principal, &of)? };
    let range = time_range(&admin, time)?;
    let wanted_step_us = step_s.map(|step_s| step_s * SECOND_US);
    let query = StatsQuery {
        from_us: range.start,
        to_us: range.end,
        filter: subject.filter.clone(),
        step_us: wanted_step_us.or(Some(default_step_us(&range))),
        ..StatsQuery::default()
    };
    let report = run(&admin, query).await?;
    let intervals = view::intervals(&report);
    let mut used = report.total.points.clone();
    if subject.target.is_some() {
        let bounds = intervals.iter().map(|interval| interval.start).chain([report.to_us]).collect();
        let filter = StatsFilter { target: subject.target.clone(), ..subject.filter.clone() };
        used = load_history(&admin, filter, bounds).await?.slices;
    }
    let usage = |limit: &ReachedLimit, models: &[String], used: Vec<f64>| {
        let points = intervals.iter().zip(used).zip(&report.total.points).map(|((interval, used), measures)| {
            LimitPoint { start: rfc3339(interval.start), used, rejected: rejections(measures, limit) }
        });
        let points: Vec<LimitPoint> = points.collect();
        LimitUsage {
            limit: describe_limit(limit, &subject.name),
            models: models.to_vec(),
            peak: points.iter().map(|point| point.used).fold(0.0, f64::max),
            rejected: points.iter().map(|point| point.rejected).sum(),
            points,
        }
    };
    let mut limits = Vec::new();
    for limit in &subject.rates {
        let averages = used.iter().zip(&intervals).map(|(measures, interval)| average(limit, measures, interval));
        limits.push(usage(limit, &[], averages.collect()));
    }
    for (models, quotas) in &subject.quotas {
        let patterns = (!models.is_empty()).then(|| ModelPatterns::new(models));
        let filter = StatsFilter { models: patterns, ..subject.filter.clone() };
        for (kind, used) in quota_usage(&admin, quotas, filter, &intervals).await? {
            limits.push(usage(&ReachedLimit::for_tenant(quotas, kind.dimension()), models, used));
        }
    }
    Ok(Reply::ok(&LimitStats {
        of: subject.name.clone(),
        from: rfc3339(report.from_us),
        to: rfc3339(report.to_us),
        step_s: report.step_us.unwrap_or(0) / SECOND_US,
        limits,
        notes: notes(&report, wanted_step_us),
    }))
}

fn default_step_us(range: &Range<u64>) -> u64 {
    let minutes = (range.end - range.start) / MINUTE_US;
    let step = DEFAULT_STEPS.into_iter().find(|step| minutes / step < DEFAULT_POINTS_MAX);
    step.unwrap_or(minutes / DEFAULT_POINTS_MAX + 1) * MINUTE_US
}

fn rate_dimensions() -> impl Iterator<Item = Dimension> {
    Dimension::RATES.into_iter().chain([Dimension::Concurrent])
}

async fn tenant(admin: &Admin, principal: &AdminPrincipal, name: &str) -> Result<Subject, AdminError> {
    let tenant = find_tenant(admin, name, None).await?;
    principal.require_view(tenant.team)?;
    let scope = tenant.scope;
    let callers = CallerIds { key: scope.key(), user: scope.user(), team: scope.team() };
    let CallerFilter { key, user, teams } = Viewer::with_role(principal)?.filter(admin, callers).await?;
    let stored = tenant.limits.to_tenant_limits(scope, tenant.version, wall_us());
    // The ledger's limits include the effect of schedules.
    let active = admin.capacity.leader().with_state(|state| state.tenant_limits(scope));
    let limits = active.filter(|active| active.version >= stored.version).unwrap_or(stored);
    let rates = rate_dimensions().map(|dimension| ReachedLimit::for_tenant(&limits, dimension));
    let model_quotas = tenant.model_quotas.iter().map(|group| (group.models.clone(), group.to_tenant_limits(&limits)));
    Ok(Subject {
        name: format!("{}:{}", kind(scope.kind), tenant.name),
        filter: StatsFilter { key, user, teams, ..StatsFilter::default() },
        target: None,
        rates: rates.filter(|limit| limit.max > 0).collect(),
        quotas: [(Vec::new(), limits)].into_iter().chain(model_quotas).collect(),
    })
}

fn model(admin: &Admin, principal: &AdminPrincipal, name: &str) -> Result<Subject, AdminError> {
    principal.require_view(None)?;
    let find = |name: &str| admin.app.pools.find(name).map(|found| found.pool);
    // An `@` can also be part of a model name.
    let with_target = name.rsplit_once('@').and_then(|(model, target)| {
        find(model).filter(|pool| pool.targets.iter().any(|known| &*known.name == target)).zip(Some(target.to_owned()))
    });
    let (pool, target) = match with_target {
        Some((pool, target)) => (pool, Some(target)),
        None => (find(name).ok_or_else(|| unknown_owner(name))?, None),
    };
    let label = target.as_ref().map_or_else(|| pool.label.to_string(), |target| format!("{}@{target}", pool.label));
    let leader = admin.capacity.leader();
    let now = leader.ledger_time();
    let view = leader.with_state(|state| state.pool(&label, now));
    let rates = rate_dimensions().filter_map(|dimension| ReachedLimit::for_pool(view.as_ref()?, Some(dimension)));
    Ok(Subject {
        filter: StatsFilter { pool: Some(pool.label.to_string()), ..StatsFilter::default() },
        name: label,
        target,
        rates: rates.collect(),
        quotas: Vec::new(),
    })
}

fn unknown_owner(name: &str) -> AdminError {
    let problem = format!(
        "Model \"{name}\" was not found. Specify a model name, `MODEL@TARGET`, `key:NAME`, `user:NAME` or `team:NAME`."
    );
    AdminError::invalid("of", problem)
}

/// Returns the number of requests that `limit` rejected, whatever its value was at the time.
fn rejections(measures: &Measures, limit: &ReachedLimit) -> u64 {
    let is_same = |reached: &ReachedLimit| {
        let is_end_user = |limit: &ReachedLimit| limit.scope().is_some_and(|scope| scope.is_end_user());
        let has_same_owner = reached.owner == limit.owner || is_end_user(reached) && is_end_user(limit);
        has_same_owner && reached.dimension() == limit.dimension()
    };
    let causes = measures.rejections.iter();
    causes.filter(|(cause, _)| cause.limit.as_ref().is_some_and(is_same)).map(|(_, requests)| requests).sum()
}

/// Returns the average usage of a rate limit per period of the limit, or the average number of concurrent requests.
/// The current interval is not extrapolated, because a few requests at its start would appear as a peak.
fn average(limit: &ReachedLimit, measures: &Measures, interval: &Range<u64>) -> f64 {
    let counts = &measures.counts;
    let (amount, per_us) = match limit.dimension() {
        Dimension::Concurrent => (counts.busy_us, 1),
        Dimension::Requests => (counts.usage_records, limit.per_us),
        Dimension::InputTokens => (counts.input_tokens, limit.per_us),
        Dimension::OutputTokens => (counts.output_tokens, limit.per_us),
        Dimension::Tokens | Dimension::Quota(_) => (counts.charged_tokens, limit.per_us),
    };
    amount as f64 * per_us as f64 / (interval.end - interval.start).max(MINUTE_US) as f64
}

async fn load_history(admin: &Admin, filter: StatsFilter, bounds: BTreeSet<u64>) -> Result<History, AdminError> {
    let bounds_us: Vec<u64> = bounds.into_iter().collect();
    let history = admin.identity.run_report(ReportSize::Page, move |database| async move {
        let slices = stats::slices(&database, &filter, &bounds_us).await.map_err(StoreError::from)?;
        Ok(History { bounds_us, slices })
    });
    Ok(history.await?)
}

/// Returns the usage of each quota in `limits` in each interval.
async fn quota_usage(
    admin: &Admin,
    limits: &TenantLimits,
    filter: StatsFilter,
    intervals: &[Range<u64>],
) -> Result<Vec<(QuotaKind, Vec<f64>)>, AdminError> {
    let kinds: Vec<QuotaKind> = limits.quotas.iter().map(|(kind, _)| kind).collect();
    if kinds.is_empty() {
        return Ok(Vec::new());
    }
    let calendar = &admin.quotas.calendar;
    let now_us = base::clock::wall_us();
    let start = |kind, us: u64| window_start_us(calendar, limits.clock, kind, us.min(now_us));
    // The windows that contain the first and the last moment of an interval.
    let windows =
        |kind, interval: &Range<u64>| [interval.start, interval.end.saturating_sub(1)].map(|us| start(kind, us));
    let mut bounds = BTreeSet::from([(now_us / MINUTE_US + 1) * MINUTE_US]);
    for interval in intervals {
        bounds.extend([interval.start, interval.end]);
        // A lifetime quota has a single window, which needs no earlier usage.
        bounds.extend(kinds.iter().filter(|kind| !kind.is_lifetime()).flat_map(|kind| windows(*kind, interval)));
    }
    let history = load_history(admin, filter, bounds).await?;
    let counters = admin.quotas.usage(limits.scope);
    let usage = |kind: QuotaKind| {
        let window = window_at(calendar, limits.clock, kind, now_us);
        let counter = counters.iter().find(|quota| quota.kind == kind && quota.window == window);
        let curve = QuotaCurve::new(&history, kind, (start(kind, now_us), counter.map_or(0, |quota| quota.used)));
        (kind, intervals.iter().map(|interval| curve.peak(kind, interval, windows(kind, interval))).collect())
    };
    Ok(kinds.into_iter().map(usage).collect())
}

impl<'a> QuotaCurve<'a> {
    fn new(history: &'a History, kind: QuotaKind, current: (u64, u64)) -> Self {
        let mut sums = vec![0_i64];
        for measures in &history.slices {
            let amount = match kind.unit() {
                QuotaUnit::Money => measures.cost_nano_usd,
                QuotaUnit::Tokens => measures.counts.charged_tokens.cast_signed(),
                QuotaUnit::Requests => measures.counts.usage_records.cast_signed(),
            };
            sums.push(sums[sums.len() - 1].saturating_add(amount));
        }
        Self { bounds_us: &history.bounds_us, sums, current }
    }

    fn between(&self, from_us: u64, to_us: u64) -> f64 {
        let sum = |us: u64| self.sums[self.bounds_us.partition_point(|bound| *bound < us).min(self.sums.len() - 1)];
        sum(to_us).saturating_sub(sum(from_us)) as f64
    }

    /// Returns the usage at the time `at_us` of the window that starts at `window_us`.
    fn used(&self, window_us: u64, at_us: u64) -> f64 {
        let (current_us, counter) = self.current;
        let used = match window_us == current_us {
            true => counter as f64 - self.between(at_us, u64::MAX),
            false => self.between(window_us, at_us),
        };
        used.max(0.0)
    }

    /// Returns the highest usage in `interval`, which starts in the window `first` and ends in the window `last`. If
    /// the interval is longer than a window, returns the average usage per window.
    fn peak(&self, kind: QuotaKind, interval: &Range<u64>, [first, last]: [u64; 2]) -> f64 {
        let window_us = match kind.window() {
            QuotaWindow::Hour => HOUR_US,
            QuotaWindow::Day => 24 * HOUR_US,
            QuotaWindow::Week => 7 * 24 * HOUR_US,
            QuotaWindow::Month => 31 * 24 * HOUR_US,
            QuotaWindow::Total => u64::MAX,
        };
        let length_us = interval.end - interval.start;
        if length_us > window_us {
            return self.between(interval.start, interval.end).max(0.0) * window_us as f64 / length_us as f64;
        }
        let before_reset = if first == last { 0.0 } else { self.used(first, last) };
        before_reset.max(self.used(last, interval.end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_resets_with_its_window_and_ends_at_the_ledgers_counter() {
        let half = HOUR_US / 2;
        let slices = [10, 20, 1, 2, 300, 400].map(|cost_nano_usd| Measures { cost_nano_usd, ..Measures::default() });
        let history = History { bounds_us: (0..=6).map(|index| index * half).collect(), slices: slices.to_vec() };
        let kind = QuotaWindow::Hour.budget();
        // An admin has added 5,000 to the third hour.
        let curve = QuotaCurve::new(&history, kind, (2 * HOUR_US, 5_700));
        let peak = |from: u64, to: u64| {
            curve.peak(kind, &(from * half..to * half), [from, to - 1].map(|index| index / 2 * HOUR_US))
        };
        assert_eq!([0, 1, 2, 3, 4, 5].map(|index| peak(index, index + 1)), [10.0, 30.0, 1.0, 3.0, 5_300.0, 5_700.0]);
        assert_eq!(peak(1, 3), 30.0, "the usage before the reset is higher");
        assert_eq!(peak(0, 4), 16.5, "the average of two windows");
    }
}
