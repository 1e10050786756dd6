//! Queries for statistics: totals and time series, overall and by group.

use super::measures::Measures;
use super::scan::{GroupTotals, GroupValue, Grouping, Snapshot, StatsFilter};
use super::table;
use super::timeline::Cover;
use crate::db::Database;
use base::clock::MINUTE_US;
use base::format::count;
use std::cmp::Reverse;

/// The maximum number of points in one time series, which allows a day in minutes.
const POINTS_MAX: u64 = 1_500;
/// The maximum number of points in the time series of all groups together.
const GROUP_POINTS_MAX: u64 = 5_000;

/// A request for statistics. Times are in microseconds since the Unix epoch.
#[derive(Clone, Debug, Default)]
pub struct StatsQuery {
    /// The start of the time range. It is rounded down to the stored resolution.
    pub from_us: u64,
    /// The exclusive end of the time range. It is rounded up to the stored resolution.
    pub to_us: u64,
    /// The requests to include.
    pub filter: StatsFilter,
    /// The label by which to group the requests.
    pub by: Option<Grouping>,
    /// The interval between the points of a time series, or `None` for totals only. It is rounded up to a multiple of
    /// the stored resolution.
    pub step_us: Option<u64>,
    /// The maximum number of groups, or `None` for all groups.
    pub top: Option<usize>,
}

/// The result of a [`StatsQuery`]. Times are in microseconds since the Unix epoch.
#[derive(Clone, Debug, Default)]
pub struct StatsReport {
    /// The rounded start of the time range.
    pub from_us: u64,
    /// The rounded end of the time range.
    pub to_us: u64,
    /// The rounded interval between points.
    pub step_us: Option<u64>,
    /// The start of each point. Points start at multiples of the step, except for the first point.
    pub point_starts_us: Vec<u64>,
    /// The time before which usage records are missing from the statistics, because an earlier release wrote them.
    pub recorded_since_us: u64,
    /// The statistics of all matching requests.
    pub total: Series,
    /// The groups with the most requests, in descending order. They have no causes of rejections.
    pub groups: Vec<Group>,
    /// The number of further groups.
    pub omitted_groups: usize,
}

/// The statistics of the requests that share a label.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// The name of the model, target or tag, or the ID of the key, user or team in hexadecimal. It is empty for
    /// requests without that label.
    pub value: String,
    /// The group's statistics.
    pub series: Series,
}

/// Statistics for a whole time range and for each of its points.
#[derive(Clone, Debug, Default)]
pub struct Series {
    /// The statistics of the whole range.
    pub total: Measures,
    /// The statistics of each point. The list is empty if the query has no step.
    pub points: Vec<Measures>,
}

/// An error that prevents a query for statistics.
#[derive(Debug, thiserror::Error)]
pub enum StatsError {
    /// The database query failed.
    #[error(transparent)]
    Database(#[from] sqlx::Error),
    /// A time series would be too long.
    #[error(
        "The time series would have {} points, but the maximum is {}. Use a longer `step` or a shorter time range.",
        count(*.0),
        count(POINTS_MAX)
    )]
    TooManyPoints(u64),
    /// The time series of all groups would be too long together.
    #[error(
        "The time series of all groups would have {} points, but the maximum is {}. Use a longer `step`, a shorter \
         time range or a smaller `top`.",
        count(*.0),
        count(GROUP_POINTS_MAX)
    )]
    TooManyGroupPoints(u64),
}

/// Returns the statistics that `query` describes.
pub async fn query(database: &Database, query: &StatsQuery) -> Result<StatsReport, StatsError> {
    query_at(database, query, base::clock::wall_us() / MINUTE_US).await
}

/// Runs `query` in the minute `now`.
pub(super) async fn query_at(database: &Database, query: &StatsQuery, now: u64) -> Result<StatsReport, StatsError> {
    let mut snapshot = Snapshot::new(database.begin_reading().await?).await?;
    let horizons = table::horizons(&mut snapshot.tx).await?;
    let from = horizons.round_down(query.from_us / MINUTE_US);
    let to = horizons.round_up(query.to_us.div_ceil(MINUTE_US).min(now + 1)).max(from);
    let step = query.step_us.map(|us| us.div_ceil(MINUTE_US).max(1).next_multiple_of(horizons.resolution(from)));
    let bounds = point_bounds(from, to, step)?;
    let moves = move_minutes(&query.filter);
    let cover = |bounds: &[u64]| Cover::around_moves(bounds, to > now, &moves, &horizons);
    let points = cover(&bounds);
    let series = |slices| Series::from_slices(slices, step.is_some());
    let report = StatsReport {
        from_us: from * MINUTE_US,
        to_us: to * MINUTE_US,
        step_us: step.map(|step| step.saturating_mul(MINUTE_US)),
        point_starts_us: bounds.windows(2).filter(|_| step.is_some()).map(|pair| pair[0] * MINUTE_US).collect(),
        recorded_since_us: table::start_us(&mut snapshot.tx).await?,
        ..StatsReport::default()
    };
    let Some(by) = query.by else {
        return Ok(StatsReport { total: series(snapshot.totals(&query.filter, points).await?), ..report });
    };
    let groups = rank(snapshot.count_groups(&query.filter, by, cover(&[from, to])).await?);
    let top = groups.len().min(query.top.unwrap_or(usize::MAX));
    let omitted_groups = groups.len() - top;
    let group_points = (top * points.slice_count()) as u64;
    if step.is_some() && group_points > GROUP_POINTS_MAX {
        return Err(StatsError::TooManyGroupPoints(group_points));
    }
    let (total, slices) = snapshot.totals_and_groups(&query.filter, (by, &groups, top), points).await?;
    let name = |value: GroupValue| match by {
        Grouping::Model | Grouping::Target => String::from_utf8_lossy(&value).into_owned(),
        Grouping::Key | Grouping::User | Grouping::Team => hex::encode(value),
        Grouping::Tag => {
            let hash = u64::from_le_bytes(value.try_into().unwrap_or_default());
            snapshot.tag_names.get(&hash).cloned().unwrap_or_default()
        }
    };
    let groups =
        groups.into_iter().zip(slices).map(|((value, _), slices)| Group { value: name(value), series: series(slices) });
    Ok(StatsReport { total: series(total), groups: groups.collect(), omitted_groups, ..report })
}

/// Returns the statistics of the requests between each two consecutive times in the ascending list `bounds_us`. Each
/// time is rounded down to the stored resolution.
pub async fn slices(
    database: &Database,
    filter: &StatsFilter,
    bounds_us: &[u64],
) -> Result<Vec<Measures>, sqlx::Error> {
    let mut snapshot = Snapshot::new(database.begin_reading().await?).await?;
    let horizons = table::horizons(&mut snapshot.tx).await?;
    let bounds: Vec<u64> = bounds_us.iter().map(|us| horizons.round_down(us / MINUTE_US)).collect();
    snapshot.totals(filter, Cover::around_moves(&bounds, false, &move_minutes(filter), &horizons)).await
}

/// Returns the minutes in which a team entered or left the filter's teams.
fn move_minutes(filter: &StatsFilter) -> Vec<u64> {
    filter.teams.iter().flat_map(|teams| teams.moves()).map(|at_us| at_us / MINUTE_US).collect()
}

/// Returns `from`, each multiple of `step` after it, and `to`.
fn point_bounds(from: u64, to: u64, step: Option<u64>) -> Result<Vec<u64>, StatsError> {
    let Some(step) = step else { return Ok(vec![from, to]) };
    let numbers = from / step + 1..to.div_ceil(step);
    let points = numbers.end.saturating_sub(numbers.start) + 1;
    if points > POINTS_MAX {
        return Err(StatsError::TooManyPoints(points));
    }
    Ok([from].into_iter().chain(numbers.map(|number| number * step)).chain([to]).collect())
}

/// Removes the empty groups, and sorts the others by their number of requests and then of attempts.
fn rank(mut groups: Vec<(GroupValue, GroupTotals)>) -> Vec<(GroupValue, GroupTotals)> {
    let empty = Measures::default();
    groups.retain(|(_, totals)| totals.slices[0] != empty);
    groups.sort_by_cached_key(|(value, totals)| {
        let total = &totals.slices[0];
        (Reverse((total.requests(), total.counts.attempts, total.counts.usage_records)), value.clone())
    });
    groups
}

impl Series {
    fn from_slices(slices: Vec<Measures>, has_points: bool) -> Self {
        let mut total = Measures::default();
        slices.iter().for_each(|slice| total.add(slice));
        Self { total, points: if has_points { slices } else { Vec::new() } }
    }
}
