//! SQL storage for usage records: idempotent batch inserts and paginated reads.

use super::batch_totals::BatchTotals;
use super::month::date_from_day;
use super::period::{Period, period_condition, report_day};
use super::record::{CallId, IncompleteReason, Intent, SettledAttempt};
use super::request_log::LogEntry;
use super::tags;
use crate::db::sql::{Query, Row, Value, dynamic_sql, positional_sql, sql, sql_with_list};
use crate::db::{Database, DbTransaction};
use gateway_config::calendar::Calendar;
use ledger::model::{ANCESTORS_MAX, KeyId, TeamQuotas};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet};
use std::sync::OnceLock;

/// The maximum number of records on one page.
pub const PAGE_MAX: u32 = 1_000;

/// The maximum number of rows in one statement; a power of two.
const STATEMENT_MAX: usize = 128;
/// The maximum number of IDs that one statement looks up.
const LOOKUP_MAX: usize = 512;

pub(super) const COLUMNS: &str = "request_id, status, incarnation, key_id, user_id, team_id, pool, model, provider, priority, \
                       reserved_tokens, prompt_tokens, completion_tokens, charged_tokens, http_status, streamed, \
                       latency_us, queue_wait_us, started_at, cost_nano_usd, day, month, counted, session_id, incomplete, \
                       findings, quarter, tag, provider_request_id, billed, served_model, upstream_model, via_alias, \
                       fallback_price, reported_cost_nano_usd, ancestor_1, counted_1, ancestor_2, counted_2";

/// The columns for the ancestor teams whose quotas an attempt counted toward: the team's ID and its quota bits.
pub(crate) const ANCESTOR_COLUMNS: [(&str, &str); ANCESTORS_MAX] =
    [("ancestor_1", "counted_1"), ("ancestor_2", "counted_2")];

/// Returns the SQL statement that inserts `rows` usage records, with numbered (`$N`) placeholders.
fn numbered_sql(rows: usize) -> String {
    let columns = COLUMNS.split(", ").count();
    let row =
        |row: usize| (1..=columns).map(|column| format!("${}", row * columns + column)).collect::<Vec<_>>().join(", ");
    let values = (0..rows).map(|at| format!("({})", row(at))).collect::<Vec<_>>().join(", ");
    format!("INSERT INTO usage_entries ({COLUMNS}) VALUES {values} ON CONFLICT (request_id) DO NOTHING")
}

/// Returns the SQLite statement that inserts `rows` usage records, with `?` placeholders. Set `is_summed` if the caller
/// adds the records to the usage totals itself, so that the database does not add them again.
fn unnumbered_sql(rows: usize, is_summed: bool) -> String {
    let row = format!("({}, {})", vec!["?"; COLUMNS.split(", ").count()].join(", "), u8::from(is_summed));
    let values = vec![row; rows].join(", ");
    format!("INSERT INTO usage_entries ({COLUMNS}, summed) VALUES {values} ON CONFLICT (request_id) DO NOTHING")
}

/// The usage records of a batch that were not inserted, because a record with the same ID exists. Crash recovery can
/// report an attempt again. The keys are indexes into the batch.
pub(super) type Duplicates = BTreeMap<usize, CallId>;

/// Calls [`insert_batch`] for usage records that have no request log entries.
#[cfg(any(test, feature = "sabotage"))]
pub(super) async fn begin_and_insert(
    database: &Database,
    rows: &mut [(Intent, SettledAttempt)],
) -> Result<(DbTransaction, Duplicates), sqlx::Error> {
    insert_batch(database, rows, &mut []).await
}

/// Starts a transaction, inserts the usage records in `rows`, and returns the uncommitted transaction. Records that
/// already exist are left unchanged. A record or an entry without a reporting tag gets the tag of its API key.
pub(super) async fn insert_batch(
    database: &Database,
    rows: &mut [(Intent, SettledAttempt)],
    entries: &mut [LogEntry],
) -> Result<(DbTransaction, Duplicates), sqlx::Error> {
    let mut tx = database.begin().await?;
    tags::apply_key_tags(&mut tx, rows, entries).await?;
    if rows.is_empty() {
        return Ok((tx, Duplicates::new()));
    }
    super::month_close::move_late_records(&mut tx, rows).await?;
    let sums = if database.is_postgres() { None } else { BatchTotals::from_rows(rows) };
    if insert(&mut tx, rows, sums.is_some()).await? == rows.len() as u64 {
        if let Some(sums) = sums {
            sums.add(&mut tx).await?;
        }
        return Ok((tx, Duplicates::new()));
    }
    // Some records already exist and are in the totals. Roll back to identify them, and let the database aggregate.
    drop(tx);
    let mut tx = database.begin().await?;
    super::month_close::move_late_records(&mut tx, rows).await?;
    let duplicates = find_duplicates(&mut tx, rows).await?;
    insert(&mut tx, rows, false).await?;
    Ok((tx, duplicates))
}

/// Returns the records in `rows` whose ID is in the database or occurs earlier in `rows`.
async fn find_duplicates(tx: &mut DbTransaction, rows: &[(Intent, SettledAttempt)]) -> Result<Duplicates, sqlx::Error> {
    let ids: Vec<String> = rows.iter().map(|(intent, _)| intent.call.to_string()).collect();
    let mut known = HashSet::new();
    for ids in ids.chunks(LOOKUP_MAX) {
        let text = "SELECT request_id FROM usage_entries WHERE request_id IN ({})";
        for row in tx.fetch_all(sql_with_list(text, ids.iter().map(String::as_str))).await? {
            known.insert(row.text("request_id")?);
        }
    }
    let duplicates = ids.into_iter().enumerate().filter_map(|(index, id)| (!known.insert(id)).then_some(index));
    Ok(duplicates.map(|index| (index, rows[index].0.call)).collect())
}

/// Inserts usage records, skipping those that already exist, and returns the number inserted. The database adds them to
/// the usage totals, unless `is_summed` indicates that the caller does so.
async fn insert(
    tx: &mut DbTransaction,
    rows: &[(Intent, SettledAttempt)],
    is_summed: bool,
) -> Result<u64, sqlx::Error> {
    super::fallback_charges::add(tx, rows).await?;
    let mut rest = rows;
    let mut added = 0;
    while !rest.is_empty() {
        // Powers of two keep the number of prepared statements small.
        let count = (1 << rest.len().ilog2()).min(STATEMENT_MAX);
        let (now, later) = rest.split_at(count);
        added += tx.run(insert_query(now, is_summed)).await?;
        rest = later;
    }
    Ok(added)
}

/// Returns the insert statement for `rows` records. The text for each database is built once and cached.
fn statement(rows: usize, is_summed: bool) -> Query {
    const STATEMENTS: usize = STATEMENT_MAX.ilog2() as usize + 1;
    static TEXTS: [OnceLock<[String; 3]>; STATEMENTS] = [const { OnceLock::new() }; STATEMENTS];
    let [numbered, single, summed] = TEXTS[rows.ilog2() as usize]
        .get_or_init(|| [self::numbered_sql(rows), unnumbered_sql(rows, false), unnumbered_sql(rows, true)]);
    positional_sql(numbered, if is_summed { summed } else { single })
}

fn insert_query(rows: &[(Intent, SettledAttempt)], is_summed: bool) -> Query {
    rows.iter().fold(statement(rows.len(), is_summed), |query, (intent, settled)| {
        let served = intent.served.as_ref();
        let ancestors = intent.counted.teams[..ANCESTORS_MAX].iter().map(|it| Some(it).filter(|it| it.kinds != 0));
        let columns = |it: Option<&TeamQuotas>| [it.map(|it| it.team).into(), it.map(|it| u64::from(it.kinds)).into()];
        query
            .bind(intent.call.to_string().as_str())
            .bind(settled.status.as_str())
            .bind(intent.incarnation.0)
            .bind(intent.key_id)
            .bind(intent.user)
            .bind(intent.team)
            .bind(&*intent.pool)
            .bind(&*intent.model)
            .bind(&*intent.target)
            .bind(u64::from(intent.priority.0))
            .bind(intent.tokens_reserved)
            .bind(settled.prompt_tokens)
            .bind(settled.completion_tokens)
            .bind(settled.charged_tokens)
            .bind(u64::from(settled.http_status))
            .bind(u64::from(settled.streamed))
            .bind(settled.latency_us)
            .bind(settled.wait_us)
            .bind(intent.started_wall_us)
            .bind(settled.cost_nano_usd)
            .bind(intent.counted.windows.day)
            .bind(intent.counted.windows.month)
            .bind(intent.counted.quotas)
            .bind(intent.session)
            .bind(settled.incomplete.map(IncompleteReason::as_str))
            .bind(settled.guardrail_matches.as_deref())
            .bind(intent.counted.windows.quarter)
            .bind(intent.tag.as_deref())
            .bind(settled.provider_request_id.as_deref())
            .bind(settled.billing_details.as_ref().map(super::BillingDetails::encode).as_deref())
            .bind(served.map(|served| &*served.model))
            .bind(served.filter(|served| served.upstream_model != served.model).map(|served| &*served.upstream_model))
            .bind(served.is_some_and(|served| served.via_alias).then_some(1_u64))
            .bind(super::fallback_charges::is_charged(intent, settled).then_some(1_u64))
            .bind(settled.reported_nano_usd)
            .bind_all(ancestors.flat_map(columns))
    })
}

/// A usage record, which describes one upstream attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRow {
    /// The ID of the request, with the suffix `.1` and so on for later attempts.
    pub request_id: String,
    /// The outcome of the attempt: `ok`, `refused` (upstream 4xx), `failed` (upstream 5xx), `cut` (interrupted) or
    /// `lost` (unknown). The value `correction` marks a cost adjustment, which is not an attempt.
    pub status: String,
    /// The wall-clock time at which the attempt started, in microseconds since the Unix epoch.
    pub started_at: u64,
    /// The ID of the API key, in hexadecimal.
    pub key_id: String,
    /// The ID of the user.
    pub user_id: Option<String>,
    /// The ID of the team.
    pub team_id: Option<String>,
    /// The name of the configured model pool that the request was routed to. A pool is a model's set of targets and
    /// their shared limits.
    pub pool: String,
    /// The requested model.
    pub model: String,
    /// The target that was called.
    pub provider: String,
    /// The priority of the request.
    pub priority: u8,
    /// The number of tokens that were reserved from the limits before the attempt was sent.
    pub reserved_tokens: u64,
    /// The number of input tokens.
    pub prompt_tokens: u64,
    /// The number of output tokens.
    pub completion_tokens: u64,
    /// The number of tokens that were charged against the rate limits and quotas.
    pub charged_tokens: u64,
    /// The cost in nano-USD, or `None` in records from an early release that did not record costs. Only a record with
    /// the status `correction` can have a negative cost.
    pub cost_nano_usd: Option<i64>,
    /// The upstream's HTTP status, or 0 if none was received.
    pub http_status: u16,
    /// Whether the response was streamed.
    pub streamed: bool,
    /// The duration of the attempt, in microseconds.
    pub latency_us: u64,
    /// The time that the request waited in the queue, in microseconds.
    pub queue_wait_us: u64,
    /// The ID of the agent session that the request belongs to, or `None` if the API key does not use sessions.
    #[serde(default)]
    pub session_id: Option<String>,
    /// The reason why the cost may differ from the provider's bill: `unpriced`, `estimated` or `implausible`.
    #[serde(default)]
    pub incomplete: Option<String>,
    /// The guardrail matches in the request and the response, by rule and mode, e.g. `card=monitor:1 email=redact:2`.
    #[serde(default)]
    pub findings: Option<String>,
    /// The reporting tag that the request specified, or else the default tag of its API key.
    #[serde(default)]
    pub tag: Option<String>,
    /// The request ID that the provider returned.
    #[serde(default)]
    pub provider_request_id: Option<String>,
    /// The endpoint type, e.g. `speech`, or `None` for chat and embeddings.
    #[serde(default)]
    pub kind: Option<String>,
    /// The usage in units other than tokens, e.g. `seconds=12.5`.
    #[serde(default)]
    pub units: Option<String>,
    /// The details that the price depends on, such as `cached=1200 web_searches=2`.
    pub billing_details: Option<String>,
    /// The provider's name for the model that served the attempt, if it was recorded.
    pub upstream_model: Option<String>,
    /// The cost that the provider reported, in nano-USD.
    pub reported_cost_nano_usd: Option<i64>,
    /// The day whose quotas the attempt counted against, in days since 1970-01-01, or 0 if it counted against none.
    #[serde(skip)]
    pub counted_day: u64,
}

impl UsageRow {
    /// Returns the date whose reports contain this record, e.g. `2027-01-31`.
    pub fn date(&self, calendar: &Calendar) -> String {
        let date = date_from_day(report_day(self.started_at, self.counted_day, calendar));
        date.map(|date| date.to_string()).unwrap_or_default()
    }
}

/// A query for one page of usage records, oldest first.
#[derive(Clone, Debug)]
pub struct UsageQuery {
    /// The period in which the attempts started.
    pub period: Period,
    /// The position after which the page starts.
    pub after: Option<UsageCursor>,
    /// The maximum number of records, capped at [`PAGE_MAX`].
    pub limit: u32,
}

/// The position of a record in chronological order. The position stays valid if the record is deleted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UsageCursor {
    /// The time at which the attempt started, in microseconds since the Unix epoch.
    pub started_at: u64,
    /// The ID of the record.
    pub request_id: String,
}

impl From<&UsageRow> for UsageCursor {
    fn from(row: &UsageRow) -> Self {
        Self { started_at: row.started_at, request_id: row.request_id.clone() }
    }
}

/// Returns one page of usage records in chronological order. If the page is full, more records may follow. Later pages
/// are as cheap to query as the first.
pub async fn usage_page(database: &Database, query: &UsageQuery) -> Result<Vec<UsageRow>, sqlx::Error> {
    // No ID is empty, so the first page can also start after a position.
    let begin = UsageCursor { started_at: query.period.earliest_us(), request_id: String::new() };
    let after = query.after.as_ref().map_or(&begin, |after| after.max(&begin));
    // List the columns explicitly, so that the prepared statement survives when a newer release adds a column.
    let text = format!(
        "SELECT {COLUMNS} FROM usage_entries WHERE (started_at, request_id) > ($7, $8) AND started_at < $4 + $5 AND {} \
         ORDER BY started_at, request_id LIMIT $9",
        period_condition("started_at")
    );
    let rows = query.period.bind(dynamic_sql(text)).bind(after.started_at).bind(after.request_id.as_str());
    database.fetch_all(rows.bind(u64::from(query.limit.min(PAGE_MAX)))).await?.iter().map(read).collect()
}

/// A query for the most recent usage records, optionally filtered by key or model.
#[derive(Clone, Debug, Default)]
pub struct LatestQuery {
    /// The period in which the attempts started.
    pub period: Period,
    /// The ID of the key to filter by.
    pub key_id: Option<KeyId>,
    /// The model to filter by. It is compared with both the requested model name and the name of the configured model
    /// that served the request.
    pub model: Option<String>,
    /// The position before which the page starts.
    pub before: Option<UsageCursor>,
    /// The maximum number of records, capped at [`PAGE_MAX`].
    pub limit: u32,
}

/// The maximum number of records scanned for one page, which bounds the cost of a filter that rarely matches.
const SCANNED_MAX: u64 = 20_000;

/// Returns one page of usage records, newest first, and the cursor for the next page. The cursor is `None` if there are
/// no more records.
pub async fn latest_usage(
    database: &Database,
    query: &LatestQuery,
) -> Result<(Vec<UsageRow>, Option<UsageCursor>), sqlx::Error> {
    let end = UsageCursor { started_at: query.period.end_us().min(i64::MAX as u64), request_id: String::new() };
    let before = query.before.as_ref().map_or(&end, |before| before.min(&end));
    let rows = format!(
        "FROM usage_entries WHERE (started_at, request_id) < ($7, $8) AND started_at >= $1 - $2 AND {} \
         ORDER BY started_at DESC, request_id DESC LIMIT",
        period_condition("started_at")
    );
    let bind =
        |text: String| query.period.bind(dynamic_sql(text)).bind(before.started_at).bind(before.request_id.as_str());
    let limit = u64::from(query.limit.min(PAGE_MAX));
    let is_search = query.key_id.is_some() || query.model.is_some();
    let scanned = if is_search { SCANNED_MAX } else { limit };
    let mut wanted = Vec::new();
    let mut values = Vec::new();
    if let Some(key_id) = &query.key_id {
        values.push(Value::from(*key_id));
        wanted.push("key_id = $11".to_owned());
    }
    if let Some(model) = &query.model {
        values.push(Value::from(model.as_str()));
        wanted.push(format!("(pool = ${0} OR model = ${0})", 10 + values.len()));
    }
    let wanted = if wanted.is_empty() { String::new() } else { format!("WHERE {}", wanted.join(" AND ")) };
    let text = format!(
        "SELECT {COLUMNS} FROM (SELECT {COLUMNS} {rows} $9) AS latest {wanted} \
         ORDER BY started_at DESC, request_id DESC LIMIT $10"
    );
    let found = database.fetch_all(bind(text).bind(scanned).bind(limit).bind_all(values)).await?;
    let found = found.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    if found.len() as u64 == limit || !is_search {
        let last = found.last().filter(|_| found.len() as u64 == limit).map(Into::into);
        return Ok((found, last));
    }
    // The page is not full. Either all records were scanned, or the scan limit was reached and the next page continues
    // from there.
    let last = bind(format!("SELECT started_at, request_id {rows} 1 OFFSET $9")).bind(scanned - 1);
    Ok((found, database.fetch_optional(last).await?.map(read_cursor).transpose()?))
}

/// Returns the position of the record with this ID, if the record exists.
pub async fn usage_cursor(database: &Database, request_id: &str) -> Result<Option<UsageCursor>, sqlx::Error> {
    let query = sql("SELECT started_at, request_id FROM usage_entries WHERE request_id = $1").bind(request_id);
    database.fetch_optional(query).await?.map(read_cursor).transpose()
}

fn read_cursor(row: Row) -> Result<UsageCursor, sqlx::Error> {
    Ok(UsageCursor { started_at: row.unsigned("started_at")?, request_id: row.text("request_id")? })
}

/// Returns the IDs in `ids` whose records have estimated token counts.
pub async fn estimated_attempts(database: &Database, ids: &[String]) -> Result<HashSet<String>, sqlx::Error> {
    let mut estimated = HashSet::new();
    for ids in ids.chunks(LOOKUP_MAX) {
        let text = "SELECT request_id FROM usage_entries WHERE request_id IN ({}) AND incomplete = 'estimated'";
        for row in database.fetch_all(sql_with_list(text, ids.iter().map(String::as_str))).await? {
            estimated.insert(row.text("request_id")?);
        }
    }
    Ok(estimated)
}

/// Returns all attempts of a request, in order.
pub async fn request_attempts(database: &Database, request_id: &str) -> Result<Vec<UsageRow>, sqlx::Error> {
    // No request has more attempts, because each must be admitted separately within the request's timeout.
    const CALLS_MAX: usize = 64;
    let placeholders = (1..=CALLS_MAX).map(|index| format!("${index}")).collect::<Vec<_>>().join(", ");
    let query = dynamic_sql(format!("SELECT {COLUMNS} FROM usage_entries WHERE request_id IN ({placeholders})"));
    let later = (1..CALLS_MAX).map(|call| format!("{request_id}.{call}"));
    let rows = database.fetch_all(later.fold(query.bind(request_id), |query, id| query.bind(id.as_str()))).await?;
    let mut calls = rows.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    calls.sort_by_key(|row| (row.started_at, row.request_id.len()));
    Ok(calls)
}

pub(super) fn read(row: &Row) -> Result<UsageRow, sqlx::Error> {
    let id = |column: &str| row.optional_bytes::<16>(column).map(|id| id.map(hex::encode));
    let small = |column: &str| row.unsigned(column).map(|value| u16::try_from(value).unwrap_or(u16::MAX));
    let status = row.text("status")?;
    let http_status = small("http_status")?;
    // The stored status only shows whether the response completed, so derive upstream errors from the HTTP status.
    let status = match http_status {
        _ if row.text("request_id")?.starts_with(super::CORRECTION_PREFIX) => "correction".to_owned(),
        400..500 if status == "ok" => "refused".to_owned(),
        500.. if status == "ok" => "failed".to_owned(),
        _ => status,
    };
    let billing_details = row.optional_text("billed")?.filter(|text| !text.is_empty());
    let billed = billing_details.as_deref().and_then(super::BillingDetails::parse);
    Ok(UsageRow {
        billing_details,
        upstream_model: row.optional_text("upstream_model")?.or(row.optional_text("served_model")?),
        reported_cost_nano_usd: row.optional_signed("reported_cost_nano_usd")?,
        kind: billed.as_ref().and_then(super::BillingDetails::kind).map(|kind| kind.name.to_owned()),
        units: billed.as_ref().and_then(super::BillingDetails::format_units),
        request_id: row.text("request_id")?,
        status,
        started_at: row.unsigned("started_at")?,
        counted_day: row.unsigned("day")?,
        key_id: id("key_id")?.unwrap_or_default(),
        user_id: id("user_id")?,
        team_id: id("team_id")?,
        pool: row.text("pool")?,
        model: row.text("model")?,
        provider: row.text("provider")?,
        priority: u8::try_from(small("priority")?).unwrap_or(u8::MAX),
        reserved_tokens: row.unsigned("reserved_tokens")?,
        prompt_tokens: row.unsigned("prompt_tokens")?,
        completion_tokens: row.unsigned("completion_tokens")?,
        charged_tokens: row.unsigned("charged_tokens")?,
        cost_nano_usd: row.optional_signed("cost_nano_usd")?,
        http_status,
        streamed: small("streamed")? > 0,
        latency_us: row.unsigned("latency_us")?,
        queue_wait_us: row.unsigned("queue_wait_us")?,
        session_id: id("session_id")?,
        incomplete: row.optional_text("incomplete")?,
        findings: row.optional_text("findings")?,
        tag: row.optional_text("tag")?,
        provider_request_id: row.optional_text("provider_request_id")?,
    })
}
