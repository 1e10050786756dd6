//! SQL storage for corrections: reads the affected requests, updates usage records and totals, and queues budget
//! changes for the ledger.

use super::Changes;
use super::budgets::{BudgetWindow, KINDS};
use super::plan::{Call, MonthChange, RepricedCall};
use crate::db::sql::{Query, Row, Value, decode_error, dynamic_sql, sql};
use crate::db::{Database, DbTransaction};
use crate::format;
use crate::identity::{KeyHash, parse_quota, quota_name};
use crate::prices::StoredPrice;
use crate::usage::{BillingDetails, CORRECTION_LABEL, CORRECTION_PREFIX, ClosedMonth, UsageCursor, lock_totals};
use base::clock::{DAY_US, wall_us};
use gateway_config::prices::Price;
use ledger::model::{CountedQuotas, Scope, TeamQuotas, Windows};
use std::collections::BTreeMap;

/// The page size for price corrections: the number of requests that are repriced in one transaction, and the number of
/// budget changes that are sent in one Raft log entry.
const PAGE_SIZE: u64 = 256;
/// The delays, in microseconds after a price correction is created, at which it rescans the last day's usage records.
/// The rescans pick up records that arrived late, from requests that were still running or from nodes that were
/// unavailable.
const RESCAN_DELAYS_US: [u64; 3] = [10_000_000, 1_800_000_000, DAY_US];

/// A price correction, which applies a backdated price to past requests, and its progress through the usage records.
#[derive(Clone, Debug)]
pub struct Correction {
    /// The ID of the correction, which is its creation time in microseconds since the Unix epoch.
    pub id: u64,
    /// The actor who created the correction.
    pub actor: String,
    /// The model whose price is corrected.
    pub model: String,
    /// The time from which the corrected price applies, in microseconds since the Unix epoch.
    pub valid_from: u64,
    /// The number of times that the correction has finished scanning the usage records.
    pub passes: u64,
    /// The position of the last usage record that the current scan has processed.
    pub cursor: UsageCursor,
    pub(super) prices_before: BTreeMap<u64, Price>,
}

impl Correction {
    pub(super) fn new(new: &StoredPrice, id: u64) -> Self {
        let cursor = UsageCursor { started_at: new.valid_from, request_id: String::new() };
        Self {
            id,
            actor: String::new(),
            model: new.model.clone(),
            valid_from: new.valid_from,
            passes: 0,
            cursor,
            prices_before: BTreeMap::new(),
        }
    }

    /// Returns the two names to search for in usage records: the corrected model's name as given, and that name without
    /// any `@TARGET` suffix. The name as given is still needed, because an `@` can also be part of a Vertex AI model
    /// name.
    pub(super) fn search_names(&self) -> [&str; 2] {
        [&self.model, self.model.rsplit_once('@').map_or(&self.model, |(model, _)| model)]
    }

    /// Returns the oldest price correction whose next scan of the usage records is due at the time `at`, if any.
    pub async fn next_due(database: &Database, at: u64) -> Result<Option<Self>, sqlx::Error> {
        let query = sql("SELECT * FROM price_corrections WHERE due_at <= $1 ORDER BY id LIMIT 1").bind(at);
        database.fetch_optional(query).await?.as_ref().map(Self::read).transpose()
    }

    fn read(row: &Row) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.unsigned("id")?,
            actor: row.text("actor")?,
            model: row.text("model")?,
            valid_from: row.unsigned("valid_from")?,
            passes: row.unsigned("passes")?,
            cursor: UsageCursor { started_at: row.unsigned("place_at")?, request_id: row.text("place_id")? },
            prices_before: serde_json::from_str(&row.text("prices_before")?)
                .map_err(|_| decode_error("prices_before", "is not a valid list of prices"))?,
        })
    }
}

/// Returns the latest 500 price corrections, newest first, each with its effect on monthly costs.
pub async fn list(database: &Database) -> Result<Vec<(Correction, Changes)>, sqlx::Error> {
    let rows = database.fetch_all(sql("SELECT * FROM price_corrections ORDER BY id DESC LIMIT 500")).await?;
    let mut all = rows
        .iter()
        .map(|row| Ok((Correction::read(row)?, Changes::default())))
        .collect::<Result<Vec<_>, sqlx::Error>>()?;
    let oldest = all.last().map_or(0, |(correction, _)| correction.id);
    for row in database.fetch_all(sql("SELECT * FROM corrected_months WHERE correction >= $1").bind(oldest)).await? {
        let id = row.unsigned("correction")?;
        let Some((_, changes)) = all.iter_mut().find(|(correction, _)| correction.id == id) else { continue };
        let month = MonthChange {
            calls: row.unsigned("calls")?,
            estimated: row.unsigned("estimated")?,
            before_nano_usd: row.signed("before_nano_usd")?,
            after_nano_usd: row.signed("after_nano_usd")?,
        };
        changes.months.insert((row.text("month")?, row.text("booked_in")?), month);
    }
    Ok(all)
}

/// Returns every model name that has been requested.
pub(super) async fn requested_models(database: &Database) -> Result<Vec<String>, sqlx::Error> {
    database
        .fetch_all(sql("SELECT DISTINCT model FROM usage_groups"))
        .await?
        .iter()
        .map(|row| row.text("model"))
        .collect()
}

/// Returns the next page of usage records that `correction` might reprice, starting after its cursor and limited to
/// requests that started before `until`. `models` lists additional model names to match, such as aliases. Records that
/// this or a later correction has already changed are skipped.
pub(super) async fn read_page(
    database: &Database,
    correction: &Correction,
    models: &[String],
    until: u64,
) -> Result<Vec<Call>, sqlx::Error> {
    let others: String = (0..models.len()).map(|index| format!(", ${}", index + 7)).collect();
    let query = dynamic_sql(format!(
        "SELECT request_id, started_at, key_id, user_id, team_id, pool, model, provider, tag, prompt_tokens, completion_tokens, billed, \
         incomplete, coalesce(cost_nano_usd, 0) + coalesce(carried_nano_usd, 0) AS cost, day, month, quarter, counted, \
         served_model, upstream_model, via_alias, fallback_price, reported_cost_nano_usd, charged_tokens, \
         ancestor_1, counted_1, ancestor_2, counted_2 FROM usage_entries \
         WHERE (started_at, request_id) > ($1, $2) AND started_at < $3 AND coalesce(corrected_by, 0) < $4 \
         AND (pool IN ($5, $6) OR model IN ($5, $6{others}) OR served_model IN ($5, $6) OR upstream_model = $5) \
         AND provider NOT LIKE 'marketplace/%' ORDER BY started_at, request_id LIMIT {PAGE_SIZE}"
    ));
    let query = query
        .bind(correction.cursor.started_at)
        .bind(correction.cursor.request_id.as_str())
        .bind(until)
        .bind(correction.id)
        .bind_all(correction.search_names().map(Value::from));
    let read = |row: &Row| {
        let is_set = |column| row.optional_signed(column).map(|value| value.is_some());
        let via_alias = is_set("via_alias")?;
        let upstream = row.optional_text("upstream_model")?;
        Ok(Call {
            served: row
                .optional_text("served_model")?
                .map(|model| (via_alias, model.clone(), upstream.unwrap_or(model))),
            has_fallback_price: is_set("fallback_price")?,
            has_reported_cost: is_set("reported_cost_nano_usd")?,
            charged_tokens: row.unsigned("charged_tokens")?,
            cursor: UsageCursor { started_at: row.unsigned("started_at")?, request_id: row.text("request_id")? },
            owners: [row.optional_bytes("key_id")?, row.optional_bytes("user_id")?, row.optional_bytes("team_id")?],
            pool: row.text("pool")?,
            model: row.text("model")?,
            provider: row.text("provider")?,
            tag: row.optional_text("tag")?,
            tokens: [row.unsigned("prompt_tokens")?, row.unsigned("completion_tokens")?],
            billing_details: row.optional_text("billed")?.as_deref().and_then(BillingDetails::parse),
            is_unpriced: row.optional_text("incomplete")?.as_deref() == Some("unpriced"),
            cost_nano_usd: row.signed("cost")?,
            counted: read_counted(row)?,
        })
    };
    database
        .fetch_all(query.bind_all(models.iter().map(|model| Value::from(model.as_str()))))
        .await?
        .iter()
        .map(read)
        .collect()
}

pub(super) async fn end_pass(database: &Database, correction: &Correction) -> Result<(), sqlx::Error> {
    let due_at = usize::try_from(correction.passes)
        .ok()
        .and_then(|passes| RESCAN_DELAYS_US.get(passes))
        .map(|after| correction.id + after);
    let update = sql(
        "UPDATE price_corrections SET passes = $2 + 1, due_at = $3, place_at = $4, place_id = '' WHERE id = $1 AND passes = $2",
    );
    database
        .run(
            update
                .bind(correction.id)
                .bind(correction.passes)
                .bind(due_at)
                .bind(correction.valid_from.max(correction.id - DAY_US)),
        )
        .await
        .map(drop)
}

/// Writes one page of repriced requests and their effect on totals and budgets in a single transaction, and advances
/// the correction's cursor to `next`.
///
/// Returns `false` and writes nothing if the latest closed accounting month is no longer `closed`, or if another node
/// changed one of the requests.
pub(super) async fn write_page(
    database: &Database,
    correction: &Correction,
    next: &UsageCursor,
    closed: &ClosedMonth,
    repriced: &[RepricedCall<'_>],
    changes: &Changes,
) -> Result<bool, sqlx::Error> {
    let mut tx = database.begin().await?;
    if lock_totals(&mut tx).await? != *closed || !mark_corrected(&mut tx, correction, repriced).await? {
        return Ok(false);
    }
    // For each record ID: the cost to add, and the amounts to subtract from the request count and the incomplete count.
    let mut added: BTreeMap<String, [i64; 3]> = BTreeMap::new();
    for RepricedCall { call, cost, carry_over: carried } in repriced {
        let delta = cost.nano_usd - call.cost_nano_usd;
        let Some(months) = carried else {
            added.insert(call.cursor.request_id.clone(), [delta, 0, cost.is_newly_priced.into()]);
            continue;
        };
        let (id, insert) = adjustment_record(correction, call, months);
        // The database counts every new record as a request, so the count must be undone for a correction record.
        let is_new = !added.contains_key(&id) && tx.run(insert).await? > 0;
        added.entry(id).or_insert([0, is_new.into(), 0])[0] += delta;
    }
    apply_deltas(&mut tx, &added).await?;
    let cost_changes = added.iter().map(|(id, [delta, ..])| (id.as_str(), *delta)).collect();
    crate::usage::stats::add_cost_changes(&mut tx, cost_changes).await?;
    for ((month, booked_in), sum) in &changes.months {
        let note = sql(
            "INSERT INTO corrected_months AS m VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT (correction, month, booked_in) \
                        DO UPDATE SET calls = m.calls + $4, estimated = m.estimated + $5, before_nano_usd = m.before_nano_usd + $6, \
                        after_nano_usd = m.after_nano_usd + $7",
        );
        let note =
            note.bind(correction.id).bind(month.as_str()).bind(booked_in.as_str()).bind(sum.calls).bind(sum.estimated);
        tx.run(note.bind(sum.before_nano_usd).bind(sum.after_nano_usd)).await?;
    }
    for (window, delta) in &changes.budgets {
        tx.run(budget_change_query(window, *delta)).await?;
    }
    let advance = sql("UPDATE price_corrections SET place_at = $3, place_id = $4 WHERE id = $1 AND passes = $2");
    tx.run(advance.bind(correction.id).bind(correction.passes).bind(next.started_at).bind(next.request_id.as_str()))
        .await?;
    tx.commit().await.map(|()| true)
}

/// Builds the SQL clause `WITH d (COLUMNS) AS (VALUES ..)` with placeholders for `rows` rows. The placeholders start at
/// `$2`, which leaves `$1` for the rest of the statement.
fn values_cte(columns: &str, rows: usize) -> String {
    let width = columns.split(", ").count();
    let row =
        |row: usize| (0..width).map(|column| format!("${}", 2 + row * width + column)).collect::<Vec<_>>().join(", ");
    format!("WITH d ({columns}) AS (VALUES ({}))", (0..rows).map(row).collect::<Vec<_>>().join("), ("))
}

/// Marks the usage records in `repriced` as corrected. Returns `false` if any record has changed since it was read, in
/// which case the transaction must not be committed.
async fn mark_corrected(
    tx: &mut DbTransaction,
    correction: &Correction,
    repriced: &[RepricedCall<'_>],
) -> Result<bool, sqlx::Error> {
    if repriced.is_empty() {
        return Ok(true);
    }
    // If the join compared the cost with `= d.was`, SQLite would index that column and check every row of the table
    // against the index.
    let update = dynamic_sql(format!(
        "{} UPDATE usage_entries SET corrected_by = $1, fallback_price = NULL, carried_nano_usd = nullif(coalesce(carried_nano_usd, 0) + d.carried, 0) FROM d \
         WHERE request_id = d.id AND coalesce(cost_nano_usd, 0) + coalesce(carried_nano_usd, 0) - d.was = 0 AND coalesce(corrected_by, 0) < $1",
        values_cte("id, was, carried", repriced.len())
    ));
    let values = repriced.iter().flat_map(|RepricedCall { call, cost, carry_over: carried }| {
        let carried = if carried.is_some() { cost.nano_usd - call.cost_nano_usd } else { 0 };
        [call.cursor.request_id.as_str().into(), call.cost_nano_usd.into(), carried.into()]
    });
    Ok(tx.run(update.bind(correction.id).bind_all(values)).await? == repriced.len() as u64)
}

fn read_counted(row: &Row) -> Result<CountedQuotas, sqlx::Error> {
    let windows =
        Windows { day: row.unsigned("day")?, month: row.unsigned("month")?, quarter: row.unsigned("quarter")? };
    let mut counted = CountedQuotas { windows, quotas: row.unsigned("counted")?, ..CountedQuotas::default() };
    for (team, kinds) in crate::usage::ANCESTOR_COLUMNS {
        if let Some(team) = row.optional_id(team)? {
            counted.list_team(TeamQuotas { team, kinds: row.unsigned(kinds)? as u16 });
        }
    }
    Ok(counted)
}

/// Builds the usage record that carries price corrections from a closed month into the current month. Returns the
/// record's ID and its `INSERT` statement. The record starts with zero cost, and the corrections are added afterward.
/// Requests with the same owners, model, provider, tag and months share one such record.
fn adjustment_record(correction: &Correction, call: &Call, months: &(String, String)) -> (String, Query) {
    let group_key = serde_json::json!([correction.id, call.owners, call.model, call.provider, call.tag, months]);
    let id = format!("{CORRECTION_PREFIX}{}", hex::encode(&KeyHash::from_secret(&group_key.to_string()).0[..16]));
    let insert = sql(
        "INSERT INTO usage_entries (request_id, key_id, user_id, team_id, model, provider, tag, started_at, status, pool, \
                      incarnation, priority, reserved_tokens, prompt_tokens, completion_tokens, charged_tokens, cost_nano_usd, http_status, \
                      streamed, latency_us, queue_wait_us) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, 'ok', '', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0) \
                      ON CONFLICT (request_id) DO NOTHING",
    );
    let model = format!("{}{CORRECTION_LABEL}{})", call.model, months.0);
    let insert = insert.bind(id.as_str()).bind_all(call.owners.map(Value::from)).bind(model.as_str());
    (id, insert.bind(call.provider.as_str()).bind(call.tag.as_deref()).bind(wall_us()))
}

/// Applies changes to usage records and to every total that includes them. `added` maps each request ID to `[cost to
/// add, decrease in the request count, decrease in the count of incomplete records]`.
async fn apply_deltas(tx: &mut DbTransaction, added: &BTreeMap<String, [i64; 3]>) -> Result<(), sqlx::Error> {
    const GROUP: &str = "(SELECT g.id FROM usage_groups AS g WHERE g.key_id = e.key_id AND g.model = e.model AND g.provider = e.provider \
                         AND g.tag = coalesce(e.tag, '') AND g.user_id = coalesce(e.user_id, $1) AND g.team_id = coalesce(e.team_id, $1))";
    const QUARTER: &str = "e.started_at / 900000000";
    if added.is_empty() {
        return Ok(());
    }
    let deltas_cte = values_cte("id, delta, uncalled, resolved", added.len());
    let totals_updates = [
        ("usage_quarters", [QUARTER, GROUP, "e.day"], "s.quarter = x.a AND s.group_id = x.b AND s.day = x.c"),
        ("usage_days", ["e.started_at / 86400000000", GROUP, "length($1)"], "s.utc_day = x.a AND s.group_id = x.b"),
        (
            "usage_sessions",
            [QUARTER, "coalesce(e.session_id, $1)", "e.day"],
            "s.quarter = x.a AND s.session_id = x.b AND s.day = x.c",
        ),
    ];
    let totals_updates = totals_updates.map(|(table, [a, b, c], same)| {
        format!(
            "{deltas_cte} UPDATE {table} AS s SET cost_nano_usd = s.cost_nano_usd + x.delta, calls = s.calls - x.uncalled, \
             incomplete = s.incomplete - x.resolved FROM (SELECT {a} AS a, {b} AS b, {c} AS c, sum(d.delta) AS delta, sum(d.uncalled) AS uncalled, \
             sum(d.resolved) AS resolved FROM d JOIN usage_entries AS e ON e.request_id = d.id GROUP BY 1, 2, 3) AS x WHERE {same}"
        )
    });
    let records_update = format!(
        "{deltas_cte} UPDATE usage_entries SET cost_nano_usd = coalesce(cost_nano_usd, 0) + d.delta, \
         incomplete = CASE WHEN d.resolved = 0 THEN incomplete END FROM d WHERE request_id = d.id"
    );
    for text in totals_updates.into_iter().chain([records_update]) {
        let values = added
            .iter()
            .flat_map(|(id, numbers)| [Value::from(id.as_str())].into_iter().chain(numbers.map(Value::from)));
        // The totals tables represent a missing ID as an empty ID.
        tx.run(dynamic_sql(text).bind([0u8; 0]).bind_all(values)).await?;
    }
    Ok(())
}

fn budget_change_query(budget: &BudgetWindow, delta: i64) -> Query {
    let insert = sql("INSERT INTO budget_corrections AS b VALUES ($1, $2, $3, $4, $5, $6) \
                      ON CONFLICT (scope_id, quota, window_number) DO UPDATE SET delta = b.delta + $6");
    insert
        .bind(format::kind(budget.scope.kind))
        .bind(budget.scope.id)
        .bind(budget.owner.id)
        .bind(quota_name(budget.kind))
        .bind(budget.window)
        .bind(delta)
}

/// Removes a page of pending budget changes from the queue and returns them, each with the amount in nano-USD to add to
/// the budget's spend. They are removed before they are sent to the ledger, so that no change is applied twice.
pub async fn take_budget_changes(database: &Database) -> Result<Vec<(BudgetWindow, i64)>, sqlx::Error> {
    if database.fetch_optional(sql("SELECT delta FROM budget_corrections LIMIT 1")).await?.is_none() {
        return Ok(Vec::new());
    }
    let take = sql(
        "DELETE FROM budget_corrections WHERE scope_id IN (SELECT scope_id FROM budget_corrections LIMIT $1) RETURNING *",
    );
    let read = |row: &Row| {
        let name = row.text("scope_kind")?;
        let scope_kind = KINDS
            .into_iter()
            .find(|kind| format::kind(*kind) == name)
            .ok_or_else(|| decode_error("scope_kind", "has an unknown value"))?;
        let window = BudgetWindow {
            owner: Scope { kind: scope_kind, id: row.bytes("owner_id")? },
            scope: Scope { kind: scope_kind, id: row.bytes("scope_id")? },
            kind: parse_quota("quota", &row.text("quota")?)
                .map_err(|_| decode_error("quota", "has an unknown value"))?,
            window: row.unsigned("window_number")?,
        };
        Ok((window, row.signed("delta")?))
    };
    database.fetch_all(take.bind(PAGE_SIZE)).await?.iter().map(read).collect()
}

/// Puts budget changes from `take_budget_changes` back into the queue. Call this only if the ledger definitely did not
/// receive them.
pub async fn return_budget_changes(database: &Database, all: &[(BudgetWindow, i64)]) -> Result<(), sqlx::Error> {
    let mut tx = database.begin().await?;
    for (window, delta) in all {
        tx.run(budget_change_query(window, *delta)).await?;
    }
    tx.commit().await
}
