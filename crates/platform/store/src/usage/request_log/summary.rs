//! Writes and searches `request_log_summaries`, which lets a search skip most rows of the request log's index.
//!
//! A summary has the distinct terms of many index rows from one period, split into buckets by caller. A search reads
//! only the buckets of its callers. Each index row is marked in the transaction that summarizes it, and a search treats
//! every unmarked row as a possible match. Late and merged pages therefore need no special handling.

use super::filter::LogFilter;
use super::terms::{PageTerms, TermCondition, split_by_bucket};
use crate::db::sql::{Row, Value, dynamic_sql, sql};
use crate::db::{Database, DbTransaction};
use std::collections::BTreeMap;
use std::ops::Range;

/// The number of slots (five minutes) in the period of a summary.
const PERIOD_SLOTS: u64 = 30;
/// The number of slots after its end for which a period is not summarized, because its pages are still being merged.
const GRACE_SLOTS: u64 = 6;
/// The maximum number of index rows that one transaction summarizes, which limits its duration and memory.
const BATCH_ROWS: usize = 256;
/// The maximum number of rows that one statement deletes, which keeps lock times short.
const DELETE_BATCH_SIZE: u64 = 200;

/// The terms of summaries, by the first slot of their period and their bucket.
type Summaries = BTreeMap<(u64, u64), PageTerms>;

/// Summarizes the index rows of the periods that have ended in the slot `now`. It is safe to run on every node.
pub(super) async fn summarize(database: &Database, now: u64) -> Result<(), sqlx::Error> {
    let end = period_start(now.saturating_sub(GRACE_SLOTS));
    let lock = if database.is_postgres() { "FOR UPDATE SKIP LOCKED" } else { "" };
    let mark = dynamic_sql(format!(
        "UPDATE request_log_index SET is_summarized = 1 WHERE (slot, node, id) IN (SELECT slot, node, id \
         FROM request_log_index WHERE is_summarized = 0 AND slot < $1 ORDER BY slot LIMIT {BATCH_ROWS} {lock}) \
         RETURNING slot, terms, status_terms"
    ));
    loop {
        let mut tx = database.begin().await?;
        let rows = tx.fetch_all(mark.clone().bind(end)).await?;
        let is_last = rows.len() < BATCH_ROWS;
        insert(&mut tx, jobs::blocking::run(move || collect(&rows)).await?).await?;
        tx.commit().await?;
        if is_last {
            return Ok(());
        }
    }
}

fn period_start(slot: u64) -> u64 {
    slot - slot % PERIOD_SLOTS
}

fn collect(rows: &[Row]) -> Result<Summaries, sqlx::Error> {
    let mut periods: BTreeMap<u64, PageTerms> = BTreeMap::new();
    for row in rows {
        let period = periods.entry(period_start(row.unsigned("slot")?)).or_default();
        period.terms.extend_from_slice(row.blob("terms")?);
        period.status_terms.extend_from_slice(row.blob("status_terms")?);
    }
    let mut summaries = Summaries::new();
    for (slot, period) in periods {
        for (bucket, terms) in split_by_bucket(&period.terms) {
            summaries.entry((slot, bucket)).or_default().terms = terms;
        }
        for (bucket, terms) in split_by_bucket(&period.status_terms) {
            summaries.entry((slot, bucket)).or_default().status_terms = terms;
        }
    }
    Ok(summaries)
}

async fn insert(tx: &mut DbTransaction, summaries: Summaries) -> Result<(), sqlx::Error> {
    let mut id = [0; 8];
    getrandom::fill(&mut id).map_err(|error| std::io::Error::other(error.to_string()))?;
    let mut summaries = summaries.into_iter();
    while summaries.len() > 0 {
        // Powers of two keep the number of prepared statements small.
        let count = 1 << summaries.len().ilog2().min(5);
        let row = |row: usize| format!("($1, ${}, ${}, ${}, ${})", 4 * row + 2, 4 * row + 3, 4 * row + 4, 4 * row + 5);
        let insert = dynamic_sql(format!(
            "INSERT INTO request_log_summaries (id, first_slot, bucket, terms, status_terms) VALUES {}",
            (0..count).map(row).collect::<Vec<_>>().join(", ")
        ));
        let values = summaries.by_ref().take(count).flat_map(|((slot, bucket), PageTerms { terms, status_terms })| {
            [slot.into(), bucket.into(), Value::Bytes(Some(terms)), Value::Bytes(Some(status_terms))]
        });
        tx.run(insert.bind(id).bind_all(values)).await?;
    }
    Ok(())
}

/// Returns the part of `slots` outside of which no page has the terms of `filter`. It can be empty.
pub(super) async fn narrow(
    database: &Database,
    filter: &LogFilter,
    slots: Range<u64>,
) -> Result<Range<u64>, sqlx::Error> {
    let Some(TermCondition { text, values }) = TermCondition::for_summaries(filter, database.is_postgres(), 3) else {
        return Ok(slots);
    };
    // One statement reads both tables, so it cannot miss a row that is being summarized.
    let query = dynamic_sql(format!(
        "SELECT min(low) AS low, max(high) AS high FROM (\
         SELECT first_slot AS low, first_slot + {PERIOD_SLOTS} AS high FROM request_log_summaries \
         WHERE first_slot >= $1 AND first_slot < $3{text} \
         UNION ALL SELECT slot, slot + 1 FROM request_log_index WHERE is_summarized = 0 AND slot >= $2 AND slot < $3\
         ) AS candidates"
    ));
    let query = query.bind(period_start(slots.start)).bind(slots.start).bind(slots.end).bind_all(values);
    let Some(row) = database.fetch_optional(query).await? else { return Ok(0..0) };
    let bounds = row.optional_unsigned("low")?.zip(row.optional_unsigned("high")?);
    Ok(bounds.map_or(0..0, |(low, high)| low.max(slots.start)..high.min(slots.end)))
}

/// Deletes the summaries of the periods that end before `first_slot`.
pub(super) async fn remove_before(database: &Database, first_slot: u64) -> Result<(), sqlx::Error> {
    let delete = sql("DELETE FROM request_log_summaries WHERE (first_slot, bucket, id) IN \
                      (SELECT first_slot, bucket, id FROM request_log_summaries WHERE first_slot < $1 LIMIT $2)");
    let delete = delete.bind(period_start(first_slot)).bind(DELETE_BATCH_SIZE);
    while database.run(delete.clone()).await? == DELETE_BATCH_SIZE {}
    Ok(())
}
