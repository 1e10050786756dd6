//! Usage by day or month, split by the selected grouping.

use super::metric::Metric;
use super::selection::Selection;
use crate::ui::{Bucket, Chart, ChartKind, Series, Tone};
use admin_api::spend::usage_summary::{UsageFilter, UsageGroup, UsageTotals};
use futures_util::future::join_all;
use jiff::ToSpan;
use jiff::civil::Date;
use std::collections::HashMap;

/// The longest period that is charted by day, unless the user groups by day.
const DAYS_MAX: i32 = 92;
const BUCKETS_MAX: usize = 400;
/// The number of groups with their own color.
const SERIES_MAX: usize = 7;
/// The number of groups up to which one report splits all of them. With more groups, such a report would be too large,
/// so each of `SEPARATE_SERIES_MAX` groups has its own report.
const COMBINED_GROUPS_MAX: usize = 100;
const SEPARATE_SERIES_MAX: usize = 3;

/// Usage by day or month, as the admin API formats them.
type TotalsByTime = HashMap<String, UsageTotals>;

#[derive(Debug)]
pub(super) struct Timeline<'a> {
    selection: &'a Selection<'a>,
    /// `day` or `month`.
    step: &'static str,
    /// The totals of each day or month that has usage, or `None` if they are unavailable.
    pub(super) totals: Option<Vec<UsageGroup>>,
    /// The first day of each bucket.
    starts: Vec<Date>,
    /// The name and the usage of the largest groups.
    series: Vec<(String, TotalsByTime)>,
    has_other_groups: bool,
}

fn by_time(groups: &[UsageGroup]) -> TotalsByTime {
    groups.iter().filter_map(|group| Some((group.of.clone()?, group.totals.clone()))).collect()
}

impl<'a> Timeline<'a> {
    pub(super) async fn fetch(selection: &'a Selection<'a>) -> Self {
        let Selection { view, period, by, filter } = selection;
        let is_short = period.first_day().is_some_and(|first| (period.last_day() - first).get_days() < DAYS_MAX);
        let step = if by.name == "day" || is_short && !by.is_time() { "day" } else { "month" };
        let totals = view.admin.fetch_optional(selection.request(step, filter.clone())).await.map(|all| all.sums);
        let earliest = totals.iter().flatten().filter_map(|group| group.of.as_ref()).min();
        let earliest = earliest.and_then(|time| time.parse().or_else(|_| format!("{time}-01").parse()).ok());
        let first = period.first_day().or(earliest).unwrap_or(period.today);
        let last = period.last_day().min(period.today.last_of_month());
        let starts = match step {
            "day" => last.series(-1.day()),
            _ => last.first_of_month().series(-1.month()),
        };
        let first = if step == "day" { first } else { first.first_of_month() };
        let mut starts: Vec<Date> = starts.take_while(|start| *start >= first).take(BUCKETS_MAX).collect();
        starts.reverse();
        Self { selection, step, totals, starts, series: Vec::new(), has_other_groups: false }
    }

    /// Fetches the usage over time of the first of the `ranked` groups.
    pub(super) async fn split(&mut self, ranked: &[UsageGroup]) {
        let by = self.selection.by;
        self.series = match ranked {
            _ if by.is_time() => return,
            [] => return,
            [group] => vec![(by.label(group), by_time(self.totals.as_deref().unwrap_or_default()))],
            _ if ranked.len() <= COMBINED_GROUPS_MAX => self.fetch_combined(ranked).await,
            _ => self.fetch_separately(ranked).await,
        };
        self.has_other_groups = ranked.len() > self.series.len();
    }

    async fn fetch_combined(&self, ranked: &[UsageGroup]) -> Vec<(String, TotalsByTime)> {
        let Selection { view, by, filter, .. } = self.selection;
        let request = self.selection.request(&format!("{},{}", self.step, by.name), filter.clone());
        let Some(report) = view.admin.fetch_optional(request).await else { return Vec::new() };
        let mut all: HashMap<String, TotalsByTime> = HashMap::new();
        for row in report.sums {
            let value = row.team_id.or(row.key_id).or(row.user_id).or(row.model).or(row.provider).or(row.tag);
            all.entry(value.unwrap_or_default()).or_default().extend(row.day.or(row.month).zip(Some(row.totals)));
        }
        let mut usage = |group: &UsageGroup| all.remove(group.of.as_deref().unwrap_or_default()).unwrap_or_default();
        ranked.iter().take(SERIES_MAX).map(|group| (by.label(group), usage(group))).collect()
    }

    async fn fetch_separately(&self, ranked: &[UsageGroup]) -> Vec<(String, TotalsByTime)> {
        let Selection { view, by, filter, .. } = self.selection;
        let fetch = async |group: &UsageGroup| {
            let mut filter = filter.clone();
            let UsageFilter { key, user, team, model, provider, tag, .. } = &mut filter;
            let fields = [("key", key), ("user", user), ("team", team), ("model", model), ("provider", provider)];
            fields.into_iter().find(|(name, _)| *name == by.name).map_or(tag, |(_, field)| field).clone_from(&group.of);
            let report = view.admin.fetch(self.selection.request(self.step, filter)).await.ok()?;
            Some((by.label(group), by_time(&report.sums)))
        };
        let named = ranked.iter().filter(|group| group.of.as_ref().is_some_and(|value| !value.is_empty()));
        let mut requests = Vec::new();
        for group in named.take(SEPARATE_SERIES_MAX) {
            requests.push(fetch(group));
        }
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// Formats the start of a bucket as the admin API does.
    fn time(&self, start: Date) -> String {
        start.strftime(if self.step == "day" { "%Y-%m-%d" } else { "%Y-%m" }).to_string()
    }

    fn read(&self, totals: &TotalsByTime, metric: Metric) -> Vec<Option<f64>> {
        let value = |start: &Date| {
            let value = totals.get(&self.time(*start)).map(metric.2);
            value.or((*start <= self.selection.period.today).then(|| metric.2(&UsageTotals::default())))
        };
        self.starts.iter().map(value).collect()
    }

    /// Returns the total of each bucket up to today.
    pub(super) fn values(&self, metric: Metric) -> Vec<Option<f64>> {
        let mut values = self.read(&by_time(self.totals.as_deref().unwrap_or_default()), metric);
        values.retain(Option::is_some);
        values
    }

    /// Returns the values for a sparkline. The current bucket is incomplete and would look like a drop, so it is
    /// included only if there is no earlier usage.
    pub(super) fn trend(&self, metric: Metric) -> Vec<Option<f64>> {
        let period = &self.selection.period;
        let mut values = self.values(metric);
        let has_earlier = values.iter().rev().skip(1).flatten().any(|value| *value > 0.0);
        if has_earlier && period.last_day() >= period.today {
            values.pop();
        }
        values
    }

    fn bucket(&self, start: Date) -> Bucket {
        let selection = self.selection;
        let time = self.time(start);
        let is_day = self.step == "day";
        let logs = selection.logs_url(&time, &start.saturating_add(1.day()).to_string()).filter(|_| is_day);
        Bucket {
            label: start.strftime(if is_day { "%b %-d" } else { "%b %Y" }).to_string(),
            title: start.strftime(if is_day { "%a, %b %-d, %Y" } else { "%B %Y" }).to_string(),
            url: (start <= selection.period.today).then(|| logs.unwrap_or_else(|| selection.time_url(&time))),
        }
    }

    pub(super) fn chart(&self, metric: Metric) -> Chart {
        let (name, unit, _) = metric;
        let title = match self.series.len() {
            0 => format!("{name} per {}", self.step),
            _ => format!("{name} per {} by {}", self.step, self.selection.by.noun),
        };
        let buckets = self.starts.iter().map(|start| self.bucket(*start)).collect();
        let mut chart = Chart::new(ChartKind::StackedBars, &title, unit, buckets);
        let mut rest = self.read(&by_time(self.totals.as_deref().unwrap_or_default()), metric);
        for (group, totals) in &self.series {
            let values = self.read(totals, metric);
            for (rest, value) in rest.iter_mut().zip(&values) {
                *rest = rest.map(|rest| rest - value.unwrap_or(0.0));
            }
            chart = chart.series(Series::new(group, values));
        }
        match self.series.len() {
            0 => chart.series(Series::new(name, rest)),
            _ if self.has_other_groups => chart.series(Series::new("Other", rest).tone(Tone::Neutral)),
            _ => chart,
        }
    }
}
