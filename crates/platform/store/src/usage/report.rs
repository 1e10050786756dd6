//! Usage reports with several dimensions and with filters, e.g. by month and team for one tag.
//!
//! They read the same totals as [`super::summary`], and read individual records only for partly covered quarter hours.

use super::daily_totals::{Aggregates, daily_sql};
use super::local_days::LocalDays;
use super::month::Month;
use super::period::{Period, QUARTER_US, period_condition};
use super::quantities::{self, Quantities};
use super::rollups::{self, HAS_ANY};
use super::summary::{
    GroupBy, SummaryError, TOTAL_COLUMNS, UsageSum, has_all_records, read_sum, sum_columns_sql, sum_records_sql,
};
use crate::db::Database;
use crate::db::sql::{Query, Row, Value, dynamic_sql};
use crate::format::format_day;
use crate::format::parse_id;
use crate::team_history::{CallerFilter, TeamHistory, in_teams_sql};
use crate::team_tree::TeamLinks;
use gateway_config::calendar::Calendar;
use ledger::model::{KeyId, TeamId, UserId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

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
    /// The teams to filter by, with their subteams at the time of each request.
    pub teams: Option<TeamHistory>,
    /// The requested model to filter by.
    pub model: Option<String>,
    /// The target to filter by.
    pub provider: Option<String>,
    /// The tag to filter by.
    pub tag: Option<String>,
    /// The maximum number of rows to return. The first rows in the report's sort order are kept.
    pub top: Option<usize>,
}

impl From<CallerFilter> for ReportFilter {
    fn from(CallerFilter { key, user, teams }: CallerFilter) -> Self {
        Self { key, user, teams, ..Self::default() }
    }
}

impl ReportFilter {
    /// Returns this filter as SQL conditions (`AND column = $n`), and the values to bind to them. Parameter numbers
    /// start at `first`. `teams` are the filter's teams during the queried time.
    pub(super) fn sql_conditions(&self, teams: &[TeamId], first: usize) -> (String, Vec<Value>) {
        let ids = [("key_id", self.key.map(Value::from)), ("user_id", self.user.map(Value::from))];
        let texts = [("model", &self.model), ("provider", &self.provider), ("tag", &self.tag)];
        let texts = texts.map(|(column, text)| (column, text.as_deref().map(Value::from)));
        let (columns, mut values): (Vec<&str>, Vec<Value>) =
            ids.into_iter().chain(texts).filter_map(|(column, value)| Some((column, value?))).unzip();
        let mut conditions: Vec<String> =
            columns.iter().enumerate().map(|(index, column)| format!(" AND {column} = ${}", first + index)).collect();
        if self.teams.is_some() {
            let places: Vec<String> = (0..teams.len()).map(|at| format!("${}", first + values.len() + at)).collect();
            conditions.push(format!(" AND {}", in_teams_sql(&places)));
            values.extend(teams.iter().map(|team| Value::from(*team)));
        }
        (conditions.concat(), values)
    }

    /// Returns the times at which a team entered or left the filter's teams.
    pub(super) fn moves(&self) -> BTreeSet<u64> {
        self.teams.iter().flat_map(TeamHistory::moves).collect()
    }

    /// Returns the filter's teams at the start of `part`.
    pub(super) fn teams_at(&self, part: Period) -> Vec<TeamId> {
        let Some(history) = &self.teams else { return Vec::new() };
        history.teams().filter(|team| history.contains(Some(*team), part.from.wall_us)).collect()
    }

    /// Returns the filter for a report in which `is_total` tells whether only quarter-hour totals are read for a time.
    pub(super) fn for_totals(&self, is_total: impl Fn(u64) -> bool) -> Self {
        Self { teams: self.teams.as_ref().map(|teams| teams.for_totals(QUARTER_US, is_total)), ..self.clone() }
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
    /// The row's team and the teams that were above it, with the top level first. It is empty for a team that had no
    /// parent and no subteams. Only [`usage_charges`] fills it.
    pub team_path: Vec<TeamId>,
}

/// Returns usage grouped by several dimensions. Rows are sorted by day and month, and then by descending cost.
pub async fn usage_report(
    database: &Database,
    by: &[GroupBy],
    filter: &ReportFilter,
    period: Period,
    calendar: &Calendar,
) -> Result<Vec<ReportRow>, SummaryError> {
    report(database, Layout { by, has_quantities: false, has_paths: false }, filter, period, calendar).await
}

/// Returns usage by day, team, key, model, target and tag, with its quantities in units other than tokens.
pub async fn usage_charges(
    database: &Database,
    filter: &ReportFilter,
    period: Period,
    calendar: &Calendar,
) -> Result<Vec<ReportRow>, SummaryError> {
    let by = &[GroupBy::Day, GroupBy::Team, GroupBy::Key, GroupBy::Model, GroupBy::Provider, GroupBy::Tag];
    report(database, Layout { by, has_quantities: true, has_paths: true }, filter, period, calendar).await
}

/// Returns each team's spend in nano-USD, including its subteams' spend. Only the requests in `teams` count. The map is
/// empty if no team ever had a parent.
pub async fn spend_with_subteams(
    database: &Database,
    teams: Option<TeamHistory>,
    period: Period,
    calendar: &Calendar,
) -> Result<HashMap<TeamId, i64>, SummaryError> {
    let mut spend: HashMap<TeamId, i64> = HashMap::new();
    if TeamLinks::load_all(database).await?.is_empty() {
        return Ok(spend);
    }
    let layout = Layout { by: &[GroupBy::Team], has_quantities: false, has_paths: true };
    for row in report(database, layout, &ReportFilter { teams, ..ReportFilter::default() }, period, calendar).await? {
        let alone = parse_id(&row.group[0]).map(TeamId).filter(|_| row.team_path.is_empty());
        for team in row.team_path.into_iter().chain(alone) {
            let total = spend.entry(team).or_default();
            *total = total.saturating_add(row.sum.cost_nano_usd);
        }
    }
    Ok(spend)
}

/// The columns that a report query produces: the grouping dimensions, and optionally the usage in units other than
/// tokens.
#[derive(Clone, Copy)]
struct Layout<'a> {
    by: &'a [GroupBy],
    /// Whether the report includes usage in units other than tokens, such as images. It requires [`GroupBy::Day`],
    /// because only the quarter-hour totals store those units.
    has_quantities: bool,
    /// Whether the rows have a [`ReportRow::team_path`]. It requires [`GroupBy::Team`].
    has_paths: bool,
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
    let (links, filter) = align_moves(database, layout, filter, period).await?;
    let parts = period.split_at(&links.changes() | &filter.moves());
    // The database can only apply the row limit if a single query produces the whole report.
    let is_one_query = parts.len() == 1 && period.partial_quarters().is_empty();
    let top = filter.top.filter(|_| is_one_query && !by.iter().any(|by| matches!(by, GroupBy::Day | GroupBy::Month)));
    let mut rows: BTreeMap<(Vec<String>, Vec<TeamId>), ReportRow> = BTreeMap::new();
    let mut partial = BTreeSet::new();
    for part in parts {
        let selection = Selection { filter: ReportFilter { top, ..filter.clone() }, teams: filter.teams_at(part) };
        let path = path_finder(layout, &links, part.from.wall_us);
        for (query, only_unsent) in part_queries(layout, &selection, part, (&days, calendar), &mut partial) {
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
                let ReportRow { group, names, sum, quantities, .. } = row;
                let team_path = path(&group);
                let total = rows.entry((group.clone(), team_path.clone()));
                let total = total.or_insert_with(|| ReportRow { group, names, team_path, ..ReportRow::default() });
                total.sum.add(&sum);
                total.quantities.add(&quantities);
            }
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

/// Returns the links for [`ReportRow::team_path`], and the filter to apply. Each move is aligned to a quarter hour once
/// the records that could split that quarter hour are deleted.
async fn align_moves(
    database: &Database,
    layout: Layout<'_>,
    filter: &ReportFilter,
    period: Period,
) -> Result<(TeamLinks, ReportFilter), sqlx::Error> {
    let mut links = if layout.has_paths { TeamLinks::load_all(database).await? } else { TeamLinks::default() };
    let mut deleted = BTreeSet::new();
    let parts = period.split_at(&links.changes() | &filter.moves());
    let quarters: BTreeSet<u64> = parts[1..].iter().map(|it| it.from.wall_us / QUARTER_US).collect();
    for quarter in quarters {
        if !has_all_records(database, quarter).await? {
            deleted.insert(quarter);
        }
    }
    let is_total = |at: u64| deleted.contains(&(at / QUARTER_US));
    links.move_changes(|at| if is_total(at) { at - at % QUARTER_US } else { at });
    Ok((links, filter.for_totals(is_total)))
}

/// Returns a function that gives the [`ReportRow::team_path`] of a row's group at `at_us`.
fn path_finder<'a>(
    layout: Layout<'_>,
    links: &'a TeamLinks,
    at_us: u64,
) -> impl Fn(&[String]) -> Vec<TeamId> + use<'a> {
    let column = layout.by.iter().position(|by| *by == GroupBy::Team).filter(|_| layout.has_paths);
    let parents: HashSet<TeamId> = links.teams().flat_map(|team| links.ancestors(team, at_us)).collect();
    move |group| {
        let Some(team) = column.and_then(|column| parse_id(&group[column])).map(TeamId) else { return Vec::new() };
        let path: Vec<TeamId> = links.ancestors(team, at_us).chain([team]).collect();
        if path.len() > 1 || parents.contains(&team) { path } else { Vec::new() }
    }
}

/// A filter, and its teams during one part of a report's period.
struct Selection {
    filter: ReportFilter,
    teams: Vec<TeamId>,
}

/// Returns the queries for one part of a report's period, each with whether only its unsent requests count. `partial`
/// collects the quarter hours that are covered in part.
fn part_queries(
    layout: Layout<'_>,
    selection: &Selection,
    part: Period,
    (days, calendar): (&LocalDays, &Calendar),
    partial: &mut BTreeSet<u64>,
) -> Vec<(Query, bool)> {
    let whole = totals_queries(layout, selection, part.whole_quarters(), days, calendar);
    let records = part.partial_quarters().into_iter().map(|at| records_query(layout, selection, part, at, days));
    let mut queries: Vec<(Query, bool)> = whole.into_iter().chain(records).map(|query| (query, false)).collect();
    // Unsent requests are stored by quarter hour, so only the first part that touches one counts them.
    for quarter in part.partial_periods().into_iter().filter(|it| !partial.contains(&(it.from.wall_us / QUARTER_US))) {
        let filter = selection.filter.for_totals(|_| true);
        let selection = Selection { teams: filter.teams_at(quarter), filter };
        queries.extend(totals_queries(layout, &selection, quarter, days, calendar).into_iter().map(|it| (it, true)));
    }
    partial.extend(part.partial_quarters());
    queries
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
    Selection { filter, teams }: &Selection,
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
    let (condition, values) = filter.sql_conditions(teams, 7);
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
fn records_query(layout: Layout<'_>, selection: &Selection, period: Period, quarter: u64, days: &LocalDays) -> Query {
    let (condition, values) = selection.filter.sql_conditions(&selection.teams, 9);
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
