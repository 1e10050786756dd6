//! One figure over time, for the groups with the highest totals.
//!
//! A report by day and group has the same figures, but it adds up every column for every group. A trend has one result
//! column per group instead, so the database reads the totals once and does not sort them.

use super::daily_totals::{Aggregates, daily_sql};
use super::local_days::LocalDays;
use super::month::Month;
use super::period::Period;
use super::report::ReportFilter;
use super::rollups;
use super::summary::GroupBy;
use crate::db::Database;
use crate::db::sql::{Row, Value, dynamic_sql};
use crate::format::format_day;
use gateway_config::calendar::Calendar;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The number of the first SQL parameter after the period's six parameters.
const FIRST_PARAMETER: usize = 7;

/// The figure that a trend adds up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrendMetric {
    /// The cost in nano-USD.
    Cost,
    /// The number of upstream attempts.
    Calls,
    /// The number of charged tokens.
    Tokens,
}

/// The parameters of a trend.
#[derive(Clone, Debug)]
pub struct TrendQuery {
    /// The column of `usage_groups` that identifies a group.
    column: &'static str,
    by: GroupBy,
    period: Period,
    /// The figure to add up.
    pub metric: TrendMetric,
    /// Whether the values are per month instead of per day.
    pub is_monthly: bool,
    /// The usage to include. Its `top` is the number of series, and defaults to one.
    pub filter: ReportFilter,
}

/// The reason why a trend cannot be computed from the stored totals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrendError {
    /// The totals have no such column.
    #[error("must be `key`, `user`, `team`, `model`, `provider` or `tag`")]
    Grouping,
    /// The period starts or ends inside a quarter hour.
    #[error("The period must start and end on a quarter hour, e.g. 10:00 or 10:15.")]
    UnalignedPeriod,
}

/// The values of one group over time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrendSeries {
    /// The ID of the key, user or team, or the name of the model, target or tag. It is empty for usage that has none.
    pub of: String,
    /// The name of the key, user or team.
    pub name: Option<String>,
    /// The value of each day or month in which it is not zero.
    pub values: BTreeMap<String, i64>,
}

impl TrendQuery {
    /// Creates the query for the daily cost of the most expensive group.
    pub fn new(by: GroupBy, period: Period) -> Result<Self, TrendError> {
        let column = match by {
            GroupBy::Key => "key_id",
            GroupBy::User => "user_id",
            GroupBy::Team => "team_id",
            GroupBy::Model | GroupBy::Provider | GroupBy::Tag => by.as_str(),
            GroupBy::Session | GroupBy::Day | GroupBy::Month => return Err(TrendError::Grouping),
        };
        if !period.partial_quarters().is_empty() {
            return Err(TrendError::UnalignedPeriod);
        }
        Ok(Self { column, by, period, metric: TrendMetric::Cost, is_monthly: false, filter: ReportFilter::default() })
    }

    /// Returns the series of the groups with the highest totals, highest first. It omits groups whose total is zero.
    pub async fn run(&self, database: &Database, calendar: &Calendar) -> Result<Vec<TrendSeries>, sqlx::Error> {
        let filter = self.filter.for_totals(|_| true);
        let periods = self.period.split_at(filter.moves()).into_iter();
        let parts: Vec<Self> = periods.map(|period| Self { period, filter: filter.clone(), ..self.clone() }).collect();
        let (mut series, groups): (Vec<TrendSeries>, Vec<Value>) =
            self.rank(database, &parts).await?.into_iter().unzip();
        for part in parts.iter().filter(|_| !groups.is_empty()) {
            part.add_values(database, calendar, (&mut series, &groups)).await?;
        }
        for series in &mut series {
            series.values.retain(|_, value| *value != 0);
        }
        Ok(series)
    }

    /// Adds the usage in the query's period to each series. `groups` has the SQL value that selects each series.
    async fn add_values(
        &self,
        database: &Database,
        calendar: &Calendar,
        (series, groups): (&mut [TrendSeries], &[Value]),
    ) -> Result<(), sqlx::Error> {
        let (filter, mut values) = self.filter.sql_conditions(&self.filter.teams_at(self.period), FIRST_PARAMETER);
        let first = FIRST_PARAMETER + values.len();
        let places: Vec<String> = (first..first + groups.len()).map(|number| format!("${number}")).collect();
        values.extend_from_slice(groups);
        let sum = |place| format!("sum({}) FILTER (WHERE {} = {place})", self.metric_column(), self.column);
        let aggregates = Aggregates {
            columns: places.iter().enumerate().map(|(index, place)| (format!("s{index}"), sum(place))).collect(),
            reads_groups: true,
            filter: format!("{filter} AND {} IN ({})", self.column, places.join(", ")),
        };
        let days = LocalDays::load(database, self.period, calendar).await?;
        for (period, text) in self.queries(&days, &aggregates, calendar) {
            let query = period.bind_quarters(dynamic_sql(text)).bind_all(values.clone());
            for row in database.fetch_all(query).await? {
                let mut time = format_day(row.unsigned("d")?);
                time.truncate(if self.is_monthly { "2026-12".len() } else { time.len() });
                for (index, series) in series.iter_mut().enumerate() {
                    let value = series.values.entry(time.clone()).or_default();
                    *value = value.saturating_add(row.signed(&format!("s{index}"))?);
                }
            }
        }
        Ok(())
    }

    fn metric_column(&self) -> &'static str {
        match self.metric {
            TrendMetric::Cost => "cost_nano_usd",
            TrendMetric::Calls => "calls",
            TrendMetric::Tokens => "charged_tokens",
        }
    }

    /// Returns the queries whose rows have a day `d` and the columns of `aggregates`, each with its period.
    fn queries(&self, days: &LocalDays, aggregates: &Aggregates, calendar: &Calendar) -> Vec<(Period, String)> {
        if !self.is_monthly || !self.period.is_day_aligned() {
            return vec![(self.period, daily_sql(self.period, days, aggregates))];
        }
        let month = |day: &u64| {
            let period = self.period.intersect(Month::from_day(*day, calendar)?.period)?;
            let source = format!("({}) AS parts", rollups::period_sql(period));
            Some((period, aggregates.sql(&format!("CAST({day} AS BIGINT) AS d"), &source, "1 = 1")))
        };
        days.months.iter().filter_map(month).collect()
    }

    /// Returns an empty series for each of the highest groups, with the value that selects the group in SQL.
    /// `parts` divide the period at each move of a team.
    async fn rank(&self, database: &Database, parts: &[Self]) -> Result<Vec<(TrendSeries, Value)>, sqlx::Error> {
        let top = self.filter.top.unwrap_or(1);
        let mut groups: Vec<(i64, (TrendSeries, Value))> = Vec::new();
        let mut indexes = BTreeMap::new();
        for part in parts {
            for row in part.totals(database, Some(top).filter(|_| parts.len() == 1)).await? {
                let group = self.read_group(&row)?;
                let index = *indexes.entry(group.0.of.clone()).or_insert(groups.len());
                if index == groups.len() {
                    groups.push((0, group));
                }
                groups[index].0 = groups[index].0.saturating_add(row.signed("total")?);
            }
        }
        groups.retain(|(total, _)| *total != 0);
        groups.sort_by_key(|(total, _)| Reverse(*total));
        Ok(groups.into_iter().take(top).map(|(_, group)| group).collect())
    }

    /// Returns the `total` of each group, or of the `top` highest groups.
    async fn totals(&self, database: &Database, top: Option<usize>) -> Result<Vec<Row>, sqlx::Error> {
        let (filter, values) = self.filter.sql_conditions(&self.filter.teams_at(self.period), FIRST_PARAMETER);
        let text = format!(
            "SELECT what, CAST(total AS BIGINT) AS total, {name} AS name FROM (SELECT {what} AS what, sum({metric}) AS total FROM ({parts}) AS parts \
             CROSS JOIN usage_groups WHERE id = group_id{filter} GROUP BY 1 HAVING sum({metric}) <> 0 \
             ORDER BY 2 DESC, 1 NULLS LAST{limit}) AS s ORDER BY total DESC, what NULLS LAST",
            name = self.by.name_sql("what"),
            what = self.by.column_sql(""),
            metric = self.metric_column(),
            parts = rollups::period_sql(self.period),
            limit = top.map(|top| format!(" LIMIT {top}")).unwrap_or_default(),
        );
        database.fetch_all(self.period.bind_quarters(dynamic_sql(text)).bind_all(values)).await
    }

    fn read_group(&self, row: &Row) -> Result<(TrendSeries, Value), sqlx::Error> {
        if !matches!(self.by, GroupBy::Key | GroupBy::User | GroupBy::Team) {
            let name = row.text("what")?;
            let value = name.as_str().into();
            return Ok((TrendSeries { of: name, ..TrendSeries::default() }, value));
        }
        let id = row.optional_bytes::<16>("what")?;
        // The totals represent a missing ID as an empty ID.
        let id: &[u8] = id.as_ref().map_or(&[], |id| id.as_slice());
        Ok((TrendSeries { of: hex::encode(id), name: row.optional_text("name")?, values: BTreeMap::new() }, id.into()))
    }
}
