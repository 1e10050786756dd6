//! Imports daily usage from another gateway, so that reports cover the time before the migration.
//!
//! Imported days are stored as totals without usage records, with the other gateway's name as their provider.

use super::month::date_from_day;
use super::period::{QUARTER_US, QUARTERS_PER_DAY};
use crate::db::sql::sql;
use crate::db::{Database, DbTransaction};
use gateway_config::calendar::Calendar;
use ledger::model::{KeyId, TeamId, UserId};
use sha2::{Digest, Sha256};
use std::collections::HashMap;

/// An API key's usage of one model on one day, imported from another gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportedDay {
    /// The day, counted from 1970-01-01.
    pub day: u64,
    /// The ID of the key.
    pub key: KeyId,
    /// The ID of the key's user.
    pub user: Option<UserId>,
    /// The ID of the key's team.
    pub team: Option<TeamId>,
    /// The requested model.
    pub model: String,
    /// The request counts, as `[all requests, failed requests]`.
    pub calls: [u64; 2],
    /// The input and output token counts.
    pub tokens: [u64; 2],
    /// The cost, in nano-USD.
    pub cost_nano_usd: u64,
}

/// Replaces all usage that was previously imported from the gateway named `from` with the daily totals in `days`.
pub async fn set_imported_days(
    database: &Database,
    from: &str,
    days: &[ImportedDay],
    calendar: &Calendar,
) -> Result<(), sqlx::Error> {
    // Each day is stored at its noon in the quotas' time zone, so that reports show it under its own date.
    let noon = |day: u64| {
        let wall_us = date_from_day(day).and_then(|date| calendar.wall_us(date.at(12, 0, 0, 0)));
        wall_us.map_or(day * QUARTERS_PER_DAY, |wall_us| wall_us / QUARTER_US)
    };
    // Session totals have no provider column, so one synthetic session represents all usage from this gateway.
    let digest = Sha256::new().chain_update(b"used elsewhere ").chain_update(from).finalize();
    let session = &digest[..16];
    let mut tx = database.begin().await?;
    for table in ["usage_quarters", "usage_days"] {
        let text = format!("DELETE FROM {table} WHERE group_id IN (SELECT id FROM usage_groups WHERE provider = $1)");
        tx.run(crate::db::sql::dynamic_sql(text).bind(from)).await?;
    }
    tx.run(sql("DELETE FROM usage_groups WHERE provider = $1").bind(from)).await?;
    tx.run(sql("DELETE FROM usage_sessions WHERE session_id = $1").bind(session)).await?;
    let mut last_days: HashMap<KeyId, u64> = HashMap::new();
    for one in days {
        let last = last_days.entry(one.key).or_default();
        *last = one.day.max(*last);
    }
    let mut groups: HashMap<_, u64> = HashMap::new();
    for one in days {
        let place = (one.key, one.user, one.team, one.model.as_str());
        let group = match groups.get(&place) {
            Some(group) => *group,
            None => {
                let last = noon(last_days[&one.key]);
                let insert = sql(
                    "INSERT INTO usage_groups (key_id, user_id, team_id, model, provider, tag, last_day, last_quarter) \
                                  VALUES ($1, $2, $3, $4, $5, '', $6, $7) RETURNING id",
                )
                .bind(one.key)
                .bind(one.user.as_ref().map_or(&[][..], AsRef::as_ref))
                .bind(one.team.as_ref().map_or(&[][..], AsRef::as_ref))
                .bind(one.model.as_str())
                .bind(from)
                .bind(last / QUARTERS_PER_DAY)
                .bind(last);
                let row = tx.fetch_optional(insert).await?.ok_or(sqlx::Error::RowNotFound)?;
                *groups.entry(place).or_insert(row.unsigned("id")?)
            }
        };
        add_to_totals(&mut tx, one, noon(one.day), group, session).await?;
    }
    tx.commit().await
}

/// Adds one day of imported usage to the quarter-hour, daily and per-session totals. All of it is recorded under the
/// quarter hour `quarter` and the usage group `group`.
async fn add_to_totals(
    tx: &mut DbTransaction,
    usage: &ImportedDay,
    quarter: u64,
    group: u64,
    session: &[u8],
) -> Result<(), sqlx::Error> {
    let tokens = usage.tokens.map(|tokens| tokens.min(super::summary::TOKENS_MAX));
    let sums = [
        usage.calls[0],
        usage.calls[1],
        tokens[0],
        tokens[1],
        tokens[0] + tokens[1],
        usage.cost_nano_usd.min(i64::MAX as u64 / 1_000),
    ];
    let add = "calls = {t}.calls + excluded.calls, provider_errors = {t}.provider_errors + excluded.provider_errors, \
               prompt_tokens = {t}.prompt_tokens + excluded.prompt_tokens, \
               completion_tokens = {t}.completion_tokens + excluded.completion_tokens, charged_tokens = {t}.charged_tokens + excluded.charged_tokens, \
               cost_nano_usd = {t}.cost_nano_usd + excluded.cost_nano_usd";
    let columns = "calls, provider_errors, prompt_tokens, completion_tokens, charged_tokens, cost_nano_usd, cut, lost, incomplete";
    for (table, places, conflict) in [
        ("usage_quarters", "quarter, day, group_id", "quarter, group_id, day"),
        ("usage_days", "utc_day, group_id", "utc_day, group_id"),
        ("usage_sessions", "quarter, day, session_id", "quarter, day, session_id"),
    ] {
        let count = places.split(", ").count();
        let values: Vec<String> = (1..=count + sums.len()).map(|place| format!("${place}")).collect();
        let text = format!(
            "INSERT INTO {table} ({places}, {columns}) VALUES ({}, 0, 0, 0) ON CONFLICT ({conflict}) DO UPDATE SET {}",
            values.join(", "),
            add.replace("{t}", table)
        );
        let query = crate::db::sql::dynamic_sql(text);
        let query = match table {
            "usage_days" => query.bind(quarter / QUARTERS_PER_DAY).bind(group),
            "usage_quarters" => query.bind(quarter).bind(0u64).bind(group),
            _ => query.bind(quarter).bind(0u64).bind(session),
        };
        tx.run(query.bind_all(sums.map(Into::into))).await?;
    }
    Ok(())
}
