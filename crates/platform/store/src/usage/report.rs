//! Usage reports with several dimensions and with filters, e.g. by month and team for one tag.
//!
//! They read the same totals as [`super::summary`], and read individual records only for partly covered quarter hours.

use super::daily_totals::{Aggregates, daily_sql};
use super::decisions::CallerIds;
use super::local_days::{LocalDays, format_day};
use super::month::Month;
use super::period::{Period, QUARTER_US, period_condition};
use super::quantities::{self, Quantities};
use super::rollups::{self, HAS_ANY};
use super::summary::{
    GroupBy, SummaryError, TOTAL_COLUMNS, UsageSum, has_all_records, read_sum, sum_columns_sql, sum_records_sql,
};
use crate::db::Database;
use crate::db::sql::{Query, Row, Value, dynamic_sql};
use gateway_config::calendar::Calendar;
use ledger::model::{KeyId, TeamId, UserId};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The maximum number of rows in a report. It is ten times the size of a monthly report by user and day for a company
/// with a thousand users.
pub const REPORT_ROWS_MAX: usize = 300_000;

/// The filters of a report. A field that is `None` matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportFilter {
    /// The ID of the key to filter by.
    pub key: Option<KeyId>,
    /// The ID of the user to filter by.
    pub user: Option<UserId>,
    /// The ID of the team to filter by.
    pub team: Option<TeamId>,
    /// The requested model to filter by.
    pub model: Option<String>,
    /// The target to filter by.
    pub provider: Option<String>,
    /// The tag to filter by.
    pub tag: Option<String>,
    /// The maximum number of rows to return. The first rows in the report's sort order are kept.
    pub top: Option<usize>,
}

impl ReportFilter {
    /// Returns this filter as SQL conditions (`AND column = $n`), and the values to bind to them. Parameter numbers
    /// start at `first`.
    pub(super) fn sql_conditions(&self, first: usize) -> (String, Vec<Value>) {
        let ids = CallerIds { key: self.key, user: self.user, team: self.team }.to_bytes();
        let ids = ["key_id", "user_id", "team_id"].into_iter().zip(ids);
        let texts = [("model", &self.model), ("provider", &self.provider), ("tag", &self.tag)];
        let ids = ids.filter_map(|(column, id)| Some((column, Value::from(id?))));
        let texts = texts.into_iter().filter_map(|(column, text)| Some((column, Value::from(text.as_deref()?))));
        let (columns, values): (Vec<&str>, Vec<Value>) = ids.chain(texts).unzip();
        let conditions =
            columns.iter().enumerate().map(|(index, column)| format!(" AND {column} = ${}", first + index));
        (conditions.collect(), values)
    }
}

/// The usage for one combination of a report's dimensions, such as one team in one month.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportRow {
    /// The row's value for each grouping dimension, in order: an ID, a name, a day or a month. A value is empty if the
    /// attempts have none, e.g. no team.
    pub group: Vec<String>,
    /// For each value in `group`, the display name of that key, user or team. `None` for other dimensions.
    pub names: Vec<Option<String>>,
    /// The row's usage totals. Their `of` and `name` fields are left empty, because `group` and `names` identify the
    /// row.
    pub sum: UsageSum,
    /// Usage in units other than tokens. Only [`usage_charges`] fills it.
    pub quantities: Quantities,
}

/// Returns usage grouped by several dimensions. Rows are sorted by day and month, and then by descending cost.
///
/// # Errors
/// See [`SummaryError`].
pub async fn usage_report(
    database: &Database,
    by: &[GroupBy],
    filter: &ReportFilter,
    period: Period,
    calendar: &Calendar,
) -> Result<Vec<ReportRow>, SummaryError> {
    report(database, Layout { by, has_quantities: false }, filter, period, calendar).await
}

/// Returns usage by day, team, key, model, target and tag, with its quantities in units other than tokens.
///
/// # Errors
/// See [`SummaryError`].
pub async fn usage_charges(
    database: &Database,
    filter: &ReportFilter,
    period: Period,
    calendar: &Calendar,
) -> Result<Vec<ReportRow>, SummaryError> {
    let by = &[GroupBy::Day, GroupBy::Team, GroupBy::Key, GroupBy::Model, GroupBy::Provider, GroupBy::Tag];
    report(database, Layout { by, has_quantities: true }, filter, period, calendar).await
}

/// The columns that a report query produces: the grouping dimensions, and optionally the usage in units other than
/// tokens.
#[derive(Clone, Copy)]
struct Layout<'a> {
    by: &'a [GroupBy],
    /// Whether the report includes usage in units other than tokens, such as images. It requires [`GroupBy::Day`],
    /// because only the quarter-hour totals store those units.
    has_quantities: bool,
}

async fn report(
    database: &Database,
    layout: Layout<'_>,
    filter: &ReportFilter,
    period: Period,
    calendar: &Calendar,
) -> Result<Vec<ReportRow>, SummaryError> {
    let by = layout.by;
    let days = LocalDays::load(database, period, calendar).await?;
    let partial = period.partial_quarters();
    // The database can only apply the row limit if a single query produces the whole report.
    let top =
        filter.top.filter(|_| partial.is_empty() && !by.iter().any(|by| matches!(by, GroupBy::Day | GroupBy::Month)));
    let whole_queries =
        totals_queries(layout, &ReportFilter { top, ..filter.clone() }, period.whole_quarters(), &days, calendar);
    let partial_queries = partial.iter().map(|&quarter| records_query(layout, filter, period, quarter, &days));
    let mut queries: Vec<(Query, bool)> =
        whole_queries.into_iter().chain(partial_queries).map(|query| (query, false)).collect();
    for quarter in period.partial_periods() {
        let unsent = totals_queries(layout, &ReportFilter { top: None, ..filter.clone() }, quarter, &days, calendar);
        queries.extend(unsent.into_iter().map(|query| (query, true)));
    }
    let mut rows: BTreeMap<Vec<String>, ReportRow> = BTreeMap::new();
    for (query, only_unsent) in queries {
        let found = database.fetch_all(query).await?;
        if rows.len().max(found.len()) > REPORT_ROWS_MAX {
            return Err(SummaryError::TooManyRows);
        }
        for row in &found {
            let mut row = read(row, layout)?;
            if only_unsent {
                let Some(sum) = row.sum.unsent_counts() else { continue };
                row = ReportRow { sum, quantities: Quantities::default(), ..row };
            }
            let ReportRow { group: of, names, sum, quantities } = row;
            let total =
                rows.entry(of.clone()).or_insert_with(|| ReportRow { group: of, names, ..ReportRow::default() });
            total.sum.add(&sum);
            total.quantities.add(&quantities);
        }
    }
    for quarter in partial {
        if !has_all_records(database, quarter).await? {
            return Err(SummaryError::RecordsDeleted);
        }
    }
    let mut rows: Vec<ReportRow> = rows.into_values().collect();
    let is_time: Vec<bool> = by.iter().map(|by| matches!(by, GroupBy::Day | GroupBy::Month)).collect();
    rows.sort_by_cached_key(|row| {
        let times = row.group.iter().zip(&is_time).filter(|(_, is_time)| **is_time).map(|(time, _)| time.clone());
        (times.collect::<Vec<_>>(), Reverse((row.sum.cost_nano_usd, row.sum.charged_tokens, row.sum.calls)))
    });
    rows.truncate(filter.top.unwrap_or(usize::MAX));
    Ok(rows)
}

fn group_columns_sql(days: &LocalDays, by: &[GroupBy]) -> String {
    let columns = by.iter().enumerate().map(|(index, by)| {
        let column = match by {
            GroupBy::Day => "d".to_owned(),
            GroupBy::Month => days.month_sql(),
            other => other.column_sql(""),
        };
        format!("{column} AS w{index}")
    });
    columns.collect::<Vec<_>>().join(", ")
}

/// Wraps the SQL query `sums` to add a name column for each key, user or team dimension in `by`, and to cap the number
/// of rows.
fn join_names(by: &[GroupBy], sums: &str) -> String {
    let names = by.iter().enumerate().map(|(index, by)| format!(", {} AS n{index}", by.name_sql(&format!("w{index}"))));
    format!("SELECT s.*{} FROM ({sums}) AS s LIMIT {}", names.collect::<String>(), REPORT_ROWS_MAX + 1)
}

fn column_positions(by: &[GroupBy]) -> String {
    (1..=by.len()).map(|number| number.to_string()).collect::<Vec<_>>().join(", ")
}

fn totals_queries(
    layout: Layout<'_>,
    filter: &ReportFilter,
    period: Period,
    days: &LocalDays,
    calendar: &Calendar,
) -> Vec<Query> {
    let by = layout.by;
    let sums = if layout.has_quantities {
        [&TOTAL_COLUMNS[..], &quantities::COLUMNS[..]].concat()
    } else {
        TOTAL_COLUMNS.to_vec()
    };
    let columns = group_columns_sql(days, by);
    let added_up = sum_columns_sql(&sums);
    let numbers = column_positions(by);
    let (condition, values) = filter.sql_conditions(7);
    let query = |period: Period, rows: String| {
        let text = format!("SELECT {columns}, {added_up} FROM {rows} GROUP BY {numbers} {HAS_ANY}");
        let text = match filter.top {
            Some(top) => format!(
                "SELECT * FROM ({text}) AS t ORDER BY cost_nano_usd DESC, charged_tokens DESC, calls DESC LIMIT {top}"
            ),
            None => text,
        };
        period.bind_quarters(dynamic_sql(join_names(by, &text))).bind_all(values.clone())
    };
    let with_groups = |parts: String| format!("({parts}) AS g CROSS JOIN usage_groups WHERE id = group_id{condition}");
    let as_of_day = |period: Period, day: u64| {
        let parts = format!("SELECT p.*, CAST({day} AS BIGINT) AS d FROM ({}) AS p", rollups::period_sql(period));
        query(period, with_groups(parts))
    };
    let aggregates = Aggregates {
        columns: sums.iter().map(|column| ((*column).to_owned(), format!("sum({column})"))).collect(),
        reads_groups: false,
        filter: condition.clone(),
    };
    match (by.contains(&GroupBy::Day), by.contains(&GroupBy::Month)) {
        (false, false) => vec![as_of_day(period, 0)],
        (false, true) if period.is_day_aligned() => {
            let of_month =
                |day: &u64| Some(as_of_day(period.intersect(Month::from_day(*day, calendar)?.period)?, *day));
            days.months.iter().filter_map(of_month).collect()
        }
        _ if by.iter().all(|by| matches!(by, GroupBy::Day | GroupBy::Month)) => {
            vec![query(period, format!("({}) AS g", daily_sql(period, days, &aggregates)))]
        }
        _ => {
            let keys = format!("group_id, {} AS d", days.day_sql("quarter"));
            let inside = format!("quarter >= $1 - $2 AND quarter < $4 + $5 AND {}", period_condition("quarter"));
            vec![query(period, with_groups(aggregates.sql(&keys, "usage_quarters", &inside) + " GROUP BY 1, 2"))]
        }
    }
}

/// Builds the query that aggregates the individual usage records of the quarter hour `quarter` that are within
/// `period`. It is used when the period covers only part of that quarter hour.
fn records_query(layout: Layout<'_>, filter: &ReportFilter, period: Period, quarter: u64, days: &LocalDays) -> Query {
    let (condition, values) = filter.sql_conditions(9);
    let by = layout.by;
    let more =
        if layout.has_quantities { format!(", {}", sum_columns_sql(&quantities::COLUMNS)) } else { String::new() };
    let text = format!(
        "SELECT {columns}, {sums}{more} FROM (SELECT e.*, {day} AS d FROM usage_entries_classified AS e \
         WHERE started_at >= $7 AND started_at < $8 AND {inside}) AS g WHERE 1 = 1{condition} GROUP BY {numbers}",
        columns = group_columns_sql(days, by),
        sums = sum_records_sql(),
        day = days.day_sql(&format!("(started_at / {QUARTER_US})")),
        inside = period_condition("started_at"),
        numbers = column_positions(by),
    );
    let from = period.earliest_us().max(quarter * QUARTER_US);
    let query = period.bind(dynamic_sql(join_names(by, &text))).bind(from);
    query.bind(period.end_us().min((quarter + 1) * QUARTER_US)).bind_all(values)
}

fn read(row: &Row, layout: Layout<'_>) -> Result<ReportRow, sqlx::Error> {
    let quantities = if layout.has_quantities { Quantities::read(row)? } else { Quantities::default() };
    let mut read = ReportRow { sum: read_sum(row)?, quantities, ..ReportRow::default() };
    for (index, by) in layout.by.iter().enumerate() {
        let column = format!("w{index}");
        let name = format!("n{index}");
        read.group.push(match by {
            GroupBy::Key | GroupBy::User | GroupBy::Team | GroupBy::Session => {
                row.optional_bytes::<16>(&column)?.map(hex::encode).unwrap_or_default()
            }
            GroupBy::Model | GroupBy::Provider | GroupBy::Tag => row.text(&column)?,
            GroupBy::Day => format_day(row.unsigned(&column)?),
            GroupBy::Month => format_day(row.unsigned(&column)?).get(..7).unwrap_or_default().to_owned(),
        });
        read.names.push(match by {
            GroupBy::Key | GroupBy::User | GroupBy::Team => row.optional_text(&name)?,
            _ => None,
        });
    }
    Ok(read)
}
