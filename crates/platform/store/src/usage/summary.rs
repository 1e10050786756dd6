//! Usage reports for a period, grouped by key, user, team, model, provider, tag, session, day or month.
//!
//! The database aggregates usage records on insert (`migrations/*/*_usage_sums*.sql`), by quarter hour and by UTC day,
//! month and year. A report reads these totals, and reads individual records only if its period starts or ends inside a
//! quarter hour.

use super::local_days::LocalDays;
use super::period::{Period, QUARTER_US, period_condition};
use super::rollups::{self, HAS_ANY};
use crate::db::Database;
use crate::db::sql::{Query, Row, dynamic_sql, sql, sql_with_list};
use crate::format::format_day;
use base::clock::DAY_US;
use gateway_config::calendar::Calendar;
use ledger::model::KeyId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};

/// The cap on the number of tokens that one attempt adds to the usage totals, so that a false report from an upstream
/// cannot overflow them.
pub(super) const TOKENS_MAX: u64 = 1_000_000_000_000;
/// The cap on the cost that one attempt adds to the usage totals, in nano-USD ($10,000). Even ten million tokens of the
/// most expensive model cost less than this.
pub(crate) const COST_MAX: u64 = 10_000_000_000_000;

/// The SQL condition that selects the usage records of real attempts. It excludes correction records, which only adjust
/// the cost of a closed accounting month.
pub(super) const IS_CALL: &str = "request_id NOT LIKE 'cor%'";

/// The columns that every table of usage totals has. The number of successful attempts is not stored, but is derived
/// from these columns.
pub(super) const TOTAL_COLUMNS: [&str; 11] = [
    "calls",
    "cut",
    "lost",
    "prompt_tokens",
    "completion_tokens",
    "charged_tokens",
    "cost_nano_usd",
    "incomplete",
    "provider_errors",
    "rejected",
    "unreachable",
];

/// An error that prevents a report.
#[derive(Debug, thiserror::Error)]
pub enum SummaryError {
    /// The database query failed.
    #[error(transparent)]
    Database(#[from] sqlx::Error),
    /// The period covers only part of a quarter hour, which requires the individual usage records of that quarter hour,
    /// but they have been deleted.
    #[error(
        "Only 15-minute totals are kept for this period. Start and end the time range on a quarter hour, e.g. 10:00 \
         or 10:15."
    )]
    RecordsDeleted,
    /// The report would exceed the maximum number of rows.
    #[error("The report would have more than {max} rows. Choose a shorter time range or group by fewer fields.", max = super::report::REPORT_ROWS_MAX)]
    TooManyRows,
}

/// A dimension by which usage is grouped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupBy {
    /// The API key.
    Key,
    /// The user.
    User,
    /// The team.
    Team,
    /// The requested model.
    Model,
    /// The target that was called.
    Provider,
    /// The tag of the request or of its key.
    Tag,
    /// The agent session, for requests whose API key uses sessions.
    Session,
    /// The day in which the attempt counted against quotas, in the quota time zone.
    Day,
    /// The month in which the attempt counted against quotas, in the quota time zone.
    Month,
}

impl GroupBy {
    /// All dimensions.
    pub const ALL: [Self; 9] = [
        Self::Key,
        Self::User,
        Self::Team,
        Self::Model,
        Self::Provider,
        Self::Tag,
        Self::Session,
        Self::Day,
        Self::Month,
    ];

    /// Returns the name of the dimension, as used in URLs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::User => "user",
            Self::Team => "team",
            Self::Model => "model",
            Self::Provider => "provider",
            Self::Tag => "tag",
            Self::Session => "session",
            Self::Day => "day",
            Self::Month => "month",
        }
    }

    /// Parses the name of a dimension.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|by| by.as_str() == name)
    }

    /// Returns the SQL expression for this dimension in a usage record or a total. `at` is the expression for the row's
    /// start time in quarter hours.
    pub(super) fn column_sql(self, at: &str) -> String {
        // The totals tables represent a missing ID as an empty ID.
        let id = |column| format!("CASE WHEN length({column}) = 16 THEN {column} END");
        match self {
            Self::Key => id("key_id"),
            Self::User => id("user_id"),
            Self::Team => id("team_id"),
            Self::Model => "model".to_owned(),
            Self::Provider => "provider".to_owned(),
            Self::Tag => "coalesce(tag, '')".to_owned(),
            Self::Session => id("session_id"),
            // Use the day in which the ledger counted the row. Otherwise use its quarter hour, because time zone
            // offsets are multiples of a quarter hour.
            Self::Day | Self::Month => format!("CASE WHEN day > 0 THEN day ELSE {at} * {QUARTER_US} END"),
        }
    }

    /// Returns the SQL expression that looks up the name of the key, user or team whose ID is in the column
    /// `id_column`. For other dimensions, the expression is `NULL`.
    pub(super) fn name_sql(self, id_column: &str) -> String {
        match self {
            Self::Key => format!("(SELECT name FROM api_keys WHERE id = {id_column})"),
            Self::User => format!("(SELECT name FROM users WHERE id = {id_column})"),
            Self::Team => format!("(SELECT name FROM teams WHERE id = {id_column})"),
            _ => "NULL".to_owned(),
        }
    }

    /// Returns whether a report grouped by this dimension is sorted by descending usage. Reports by day or month are
    /// sorted by time instead.
    fn is_sorted_by_size(self) -> bool {
        !matches!(self, Self::Day | Self::Month)
    }
}

/// The totals of a group of usage records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageSum {
    /// The value that the records are grouped by: the ID of a key, user, team or session, the name of a model, provider
    /// or tag, or a day or month. It is empty for attempts that have no such value.
    pub of: String,
    /// The display name of the key, user or team that `of` identifies. `None` for other dimensions.
    pub name: Option<String>,
    /// The number of upstream attempts.
    pub calls: u64,
    /// The number of successful attempts.
    pub ok: u64,
    /// The number of attempts that were interrupted.
    pub cut: u64,
    /// The number of attempts with an unknown outcome.
    pub lost: u64,
    /// The number of input tokens.
    pub prompt_tokens: u64,
    /// The number of output tokens.
    pub completion_tokens: u64,
    /// The number of tokens that were charged against rate limits and quotas.
    pub charged_tokens: u64,
    /// The cost in nano-USD, excluding usage that had no price. It can be negative if the group includes corrections
    /// for a closed accounting month.
    pub cost_nano_usd: i64,
    /// The number of attempts whose cost may differ from the provider's bill.
    #[serde(default)]
    pub incomplete: u64,
    /// The number of attempts for which the provider returned a 4xx or 5xx status.
    #[serde(default)]
    pub provider_errors: u64,
    /// The number of attempts that were interrupted (`cut`) or have an unknown outcome (`lost`).
    #[serde(default)]
    pub interrupted: u64,
    /// The number of requests that the gateway rejected. They are not part of `calls`.
    #[serde(default)]
    pub rejected: u64,
    /// The number of requests that failed because the gateway could not connect to a provider. They are not part of
    /// `calls`.
    #[serde(default)]
    pub unreachable: u64,
}

impl UsageSum {
    /// Returns empty totals for the same group as `other`.
    fn empty_like(other: &Self) -> Self {
        Self { of: other.of.clone(), name: other.name.clone(), ..Self::default() }
    }

    /// Returns whether these totals include at least one upstream attempt or a cost correction. Requests that were
    /// never sent to a provider do not count.
    pub fn has_usage(&self) -> bool {
        self.calls > 0 || self.cost_nano_usd != 0
    }

    /// Returns a copy of these totals that contains only the `rejected` and `unreachable` counts, or `None` if both are
    /// zero.
    pub(super) fn unsent_counts(&self) -> Option<Self> {
        let Self { rejected, unreachable, .. } = *self;
        (rejected > 0 || unreachable > 0).then(|| Self { rejected, unreachable, ..Self::empty_like(self) })
    }

    /// Adds each count and cost in `other` to these totals.
    pub fn add(&mut self, other: &Self) {
        self.cost_nano_usd = self.cost_nano_usd.saturating_add(other.cost_nano_usd);
        for (sum, more) in [
            (&mut self.calls, other.calls),
            (&mut self.ok, other.ok),
            (&mut self.cut, other.cut),
            (&mut self.lost, other.lost),
            (&mut self.prompt_tokens, other.prompt_tokens),
            (&mut self.completion_tokens, other.completion_tokens),
            (&mut self.charged_tokens, other.charged_tokens),
            (&mut self.incomplete, other.incomplete),
            (&mut self.provider_errors, other.provider_errors),
            (&mut self.interrupted, other.interrupted),
            (&mut self.rejected, other.rejected),
            (&mut self.unreachable, other.unreachable),
        ] {
            *sum = sum.saturating_add(more);
        }
    }
}

/// Returns the usage in a period, grouped by one dimension. Days and months are sorted by time. Other groups are sorted
/// by charged tokens, highest first.
pub async fn usage_sums(
    database: &Database,
    by: GroupBy,
    period: Period,
    calendar: &Calendar,
) -> Result<Vec<UsageSum>, SummaryError> {
    let mut sums: BTreeMap<String, UsageSum> = BTreeMap::new();
    let day = match by {
        GroupBy::Day | GroupBy::Month => LocalDays::load(database, period, calendar).await?.day_sql("quarter"),
        _ => String::new(),
    };
    let of_totals = |period: Period| match by {
        GroupBy::Session => sessions_query(&by.column_sql("quarter"), "session_id", period),
        GroupBy::Day | GroupBy::Month => sessions_query(&day, "quarter, day", period),
        _ => groups_query(by, period),
    };
    let mut add = |sum: UsageSum| sums.entry(sum.of.clone()).or_insert_with(|| UsageSum::empty_like(&sum)).add(&sum);
    let partial = period.partial_quarters();
    let whole = of_totals(period.whole_quarters());
    for query in [whole].into_iter().chain(partial.iter().map(|&quarter| records_query(by, period, quarter))) {
        for row in &database.fetch_all(query).await? {
            add(read(row, by, calendar)?);
        }
    }
    for quarter in period.partial_periods() {
        for row in &database.fetch_all(of_totals(quarter)).await? {
            if let Some(unsent) = read(row, by, calendar)?.unsent_counts() {
                add(unsent);
            }
        }
    }
    // Check this last. Records that still exist now also existed during the queries above.
    for quarter in partial {
        if !has_all_records(database, quarter).await? {
            return Err(SummaryError::RecordsDeleted);
        }
    }
    let mut sums: Vec<_> = sums.into_values().collect();
    if by.is_sorted_by_size() {
        sums.sort_by_key(|sum| std::cmp::Reverse((sum.charged_tokens, sum.calls)));
    }
    Ok(sums)
}

/// Builds a usage report query on the `usage_sessions` totals table, which covers all attempts, with or without a
/// session, and is ordered by time. An inner query sums the rows grouped by `columns`, and the outer query groups those
/// sums by the SQL expression `group_column`.
fn sessions_query(group_column: &str, columns: &str, period: Period) -> Query {
    let inside = period_condition("quarter");
    let added_up = sum_columns_sql(&TOTAL_COLUMNS);
    period.bind_quarters(dynamic_sql(format!(
        "SELECT {group_column} AS what, {added_up}, NULL AS name FROM (SELECT {columns}, {added_up} FROM usage_sessions \
         WHERE quarter >= $1 - $2 AND quarter < $4 + $5 AND {inside} GROUP BY {columns}) AS s GROUP BY 1"
    )))
}

fn groups_query(by: GroupBy, period: Period) -> Query {
    let parts = rollups::period_sql(period);
    let added_up = sum_columns_sql(&TOTAL_COLUMNS);
    let text = format!(
        "SELECT s.*, {name} AS name FROM (SELECT {what} AS what, {added_up} FROM ({parts}) AS parts \
         CROSS JOIN usage_groups WHERE id = group_id GROUP BY 1 {HAS_ANY}) AS s",
        name = by.name_sql("what"),
        what = by.column_sql("quarter"),
    );
    period.bind_quarters(dynamic_sql(text))
}

/// Builds the query that aggregates the individual usage records of the quarter hour `quarter` that are within
/// `period`. It is used when the period covers only part of that quarter hour.
fn records_query(by: GroupBy, period: Period, quarter: u64) -> Query {
    let text = format!(
        "SELECT s.*, {name} AS name FROM (SELECT {what} AS what, {sums} \
         FROM usage_entries_classified WHERE started_at >= $7 AND started_at < $8 AND {inside} GROUP BY 1) AS s",
        name = by.name_sql("what"),
        what = by.column_sql(&format!("(started_at / {QUARTER_US})")),
        sums = sum_records_sql(),
        inside = period_condition("started_at"),
    );
    let from = period.earliest_us().max(quarter * QUARTER_US);
    period.bind(dynamic_sql(text)).bind(from).bind(period.end_us().min((quarter + 1) * QUARTER_US))
}

/// Returns whether the individual usage records of the quarter hour `quarter` all still exist. Retention can delete
/// records while their totals are kept.
pub(super) async fn has_all_records(database: &Database, quarter: u64) -> Result<bool, sqlx::Error> {
    let query = sql("SELECT (SELECT count(*) FROM usage_entries WHERE started_at >= $1 AND started_at < $2) AS kept, \
                     (SELECT CAST(coalesce(sum(calls), 0) AS BIGINT) FROM usage_sessions WHERE quarter = $3) AS summed")
    .bind(quarter * QUARTER_US)
    .bind((quarter + 1) * QUARTER_US)
    .bind(quarter);
    let Some(row) = database.fetch_optional(query).await? else { return Ok(false) };
    Ok(row.unsigned("kept")? >= row.unsigned("summed")?)
}

/// Returns the SQL that adds up these columns of totals.
pub(super) fn sum_columns_sql(columns: &[&str]) -> String {
    let sums = columns.iter().map(|column| format!("CAST(sum({column}) AS BIGINT) AS {column}"));
    sums.collect::<Vec<_>>().join(", ")
}

/// Returns the SQL that computes [`TOTAL_COLUMNS`] from rows of `usage_entries_classified`.
pub(super) fn sum_records_sql() -> String {
    let tokens =
        ["prompt_tokens", "completion_tokens", "charged_tokens"].map(|column| capped_sum_sql(column, TOKENS_MAX));
    format!(
        "count(CASE WHEN {IS_CALL} THEN 1 END) AS calls, count(CASE WHEN status = 'cut' THEN 1 END) AS cut, \
         count(CASE WHEN status = 'lost' THEN 1 END) AS lost, {tokens}, {cost}, count(incomplete) AS incomplete, {errors}, \
         CAST(0 AS BIGINT) AS rejected, CAST(0 AS BIGINT) AS unreachable",
        tokens = tokens.join(", "),
        cost = capped_sum_sql("cost_nano_usd", COST_MAX),
        errors = sum_columns_sql(&["provider_errors"]),
    )
}

/// Returns the SQL that sums a column, capping each attempt at `max` so that a false report from an upstream cannot
/// overflow the sum.
pub(super) fn capped_sum_sql(column: &str, max: u64) -> String {
    format!(
        "CAST(coalesce(sum(CASE WHEN {column} > {max} AND {IS_CALL} THEN {max} ELSE {column} END), 0) AS BIGINT) AS {column}"
    )
}

fn read(row: &Row, by: GroupBy, calendar: &Calendar) -> Result<UsageSum, sqlx::Error> {
    let day = || {
        row.unsigned("what").map(|group_value| match group_value {
            start_us if start_us >= DAY_US => calendar.windows(start_us).day,
            day => day,
        })
    };
    let group = match by {
        GroupBy::Key | GroupBy::User | GroupBy::Team | GroupBy::Session => {
            row.optional_bytes::<16>("what")?.map(hex::encode).unwrap_or_default()
        }
        GroupBy::Model | GroupBy::Provider | GroupBy::Tag => row.text("what")?,
        GroupBy::Day => format_day(day()?),
        // Strip the day from the date.
        GroupBy::Month => format_day(day()?).rsplit_once('-').map(|(month, _)| month.to_owned()).unwrap_or_default(),
    };
    let name = match by {
        GroupBy::Key | GroupBy::User | GroupBy::Team => row.optional_text("name")?,
        _ => None,
    };
    Ok(UsageSum { of: group, name, ..read_sum(row)? })
}

/// Reads the [`TOTAL_COLUMNS`] columns from a row.
pub(super) fn read_sum(row: &Row) -> Result<UsageSum, sqlx::Error> {
    let calls = row.unsigned("calls")?;
    let cut = row.unsigned("cut")?;
    let lost = row.unsigned("lost")?;
    let provider_errors = row.unsigned("provider_errors")?;
    let interrupted = cut.saturating_add(lost);
    Ok(UsageSum {
        of: String::new(),
        name: None,
        calls,
        ok: calls.saturating_sub(interrupted).saturating_sub(provider_errors),
        cut,
        lost,
        prompt_tokens: row.unsigned("prompt_tokens")?,
        completion_tokens: row.unsigned("completion_tokens")?,
        charged_tokens: row.unsigned("charged_tokens")?,
        cost_nano_usd: row.signed("cost_nano_usd")?,
        incomplete: row.unsigned("incomplete")?,
        provider_errors,
        interrupted,
        rejected: row.unsigned("rejected")?,
        unreachable: row.unsigned("unreachable")?,
    })
}

/// Returns the time at which each of `keys` was last used, rounded down to a quarter hour, in wall-clock microseconds.
/// Keys without recorded usage are omitted.
pub async fn last_used(database: &Database, keys: &[KeyId]) -> Result<HashMap<KeyId, u64>, sqlx::Error> {
    if keys.is_empty() {
        return Ok(HashMap::new());
    }
    let text = "SELECT key_id, max(last_quarter) AS last FROM usage_groups WHERE key_id IN ({}) AND last_quarter > 0 \
                AND model NOT LIKE '% (correction of %' GROUP BY key_id";
    let rows = database.fetch_all(sql_with_list(text, keys.iter().copied())).await?;
    rows.iter().map(|row| Ok((row.id("key_id")?, row.unsigned("last")? * QUARTER_US))).collect()
}
