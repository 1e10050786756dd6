//! Stores the turns of all nodes, and matches each turn with the previous turn of its conversation.

use super::cache_results::{Results, TurnOwner, first_id_at};
use super::entry::{LogEntry, LogHead, RequestLog};
use super::page::{BINCODE_CONFIG, encode_into};
use crate::db::sql::{Row, Value, dynamic_sql, sql, sql_with_list};
use crate::db::{Database, DbTransaction};
use base::clock::wall_us;
use prompt_cache::Turn;

/// The format version of the column `turn`.
const VERSION: u8 = 1;
const BATCH_ROWS: usize = 256;
/// The time that other nodes get to ship a previous turn before the first search for it.
const FIRST_SEARCH_US: u64 = 1_500_000;
/// The time after which a turn whose previous turn is still missing counts as unmatched.
const LAST_SEARCH_US: u64 = 15 * 60_000_000;
/// The time for which hashes are kept. No provider's prompt cache lasts longer.
const RETENTION_US: u64 = 24 * 3_600_000_000;

/// Stores the turns among the request log entries that are being shipped.
pub(super) async fn add(tx: &mut DbTransaction, log: &RequestLog) -> Result<(), sqlx::Error> {
    let now_us = wall_us();
    let rows = log.iter().filter_map(|(head, entry)| to_row(head, entry, now_us)).collect();
    let table = "prompt_turns (request, started_at, stored_at, due_at, prompt, anchor, previous_prompt, \
                 previous_anchor, turn)";
    tx.upsert_rows(table, rows, "ON CONFLICT DO NOTHING").await
}

fn to_row(head: &LogHead, entry: &LogEntry, now_us: u64) -> Option<[Value; 9]> {
    let turn = entry.turn.as_deref()?;
    let owner = TurnOwner { caller: entry.caller, client: head.client, model: head.last.as_ref()?.model.clone() };
    let mut bytes = vec![VERSION];
    encode_into(&mut bytes, (owner, turn));
    let prompt = &turn.client;
    Some([
        entry.request.into(),
        turn.started_us.into(),
        now_us.into(),
        (now_us + FIRST_SEARCH_US).into(),
        prompt.prompt_at(prompt.end).cast_signed().into(),
        prompt.end.anchor.cast_signed().into(),
        Value::Integer(prompt.previous.map(|previous| prompt.prompt_at(previous).cast_signed())),
        Value::Integer(prompt.previous.map(|previous| previous.anchor.cast_signed())),
        Value::Bytes(Some(bytes)),
    ])
}

/// Analyzes the turns that are due. It is safe to run on every node, and counts each turn once.
pub(super) async fn analyze(database: &Database, now_us: u64) -> Result<(), sqlx::Error> {
    // A transaction takes SQLite's write lock, so an idle node does not start one.
    let any = sql("SELECT due_at FROM prompt_turns WHERE due_at <= $1 ORDER BY due_at LIMIT 1").bind(now_us);
    if database.fetch_optional(any).await?.is_some() {
        while analyze_batch(database, now_us).await? == BATCH_ROWS {}
    }
    Ok(())
}

async fn analyze_batch(database: &Database, now_us: u64) -> Result<usize, sqlx::Error> {
    let [same_prompt, same_anchor] = ["prompt", "anchor"].map(|hash| {
        format!(
            "(SELECT p.turn FROM prompt_turns AS p WHERE p.{hash} = t.previous_{hash} \
             AND p.started_at < t.started_at ORDER BY p.started_at DESC LIMIT 1)"
        )
    });
    let lock = if database.is_postgres() { "FOR UPDATE SKIP LOCKED" } else { "" };
    let select = dynamic_sql(format!(
        "SELECT request, stored_at, turn, coalesce({same_prompt}, {same_anchor}) AS previous \
         FROM prompt_turns AS t WHERE due_at <= $1 ORDER BY due_at LIMIT {BATCH_ROWS} {lock}"
    ));
    let mut tx = database.begin().await?;
    let rows = tx.fetch_all(select.bind(now_us)).await?;
    let mut results = Results::default();
    let mut finished = Vec::new();
    let mut waiting = Vec::new();
    for row in &rows {
        let request: [u8; 16] = row.bytes("request")?;
        let previous = decode(row, "previous")?.map(|(_, turn)| turn);
        let can_wait = now_us < row.unsigned("stored_at")? + LAST_SEARCH_US;
        match decode(row, "turn")? {
            Some((_, turn)) if turn.client.previous.is_some() && previous.is_none() && can_wait => {
                waiting.push(request);
                continue;
            }
            Some((owner, turn)) => results.add(request, owner, &turn, previous.as_ref()),
            None => tracing::error!("skipped an unreadable turn in the prompt cache analysis"),
        }
        finished.push(request);
    }
    for (update, requests) in [
        ("UPDATE prompt_turns SET due_at = NULL WHERE request IN ({})", finished),
        ("UPDATE prompt_turns SET due_at = stored_at + 5 * (due_at - stored_at) WHERE request IN ({})", waiting),
    ] {
        if !requests.is_empty() {
            tx.run(sql_with_list(update, requests)).await?;
        }
    }
    results.write(&mut tx).await?;
    tx.commit().await?;
    Ok(rows.len())
}

fn decode(row: &Row, column: &str) -> Result<Option<(TurnOwner, Turn)>, sqlx::Error> {
    let parse = |bytes: Vec<u8>| bincode::decode_from_slice(bytes.strip_prefix(&[VERSION])?, BINCODE_CONFIG).ok();
    Ok(row.optional_blob(column)?.and_then(parse).map(|(decoded, _)| decoded))
}

/// Deletes the turns that are too old to be compared with new turns.
pub(super) async fn remove_old(database: &Database, now_us: u64) -> Result<(), sqlx::Error> {
    let before_us = now_us.saturating_sub(RETENTION_US);
    let delete = sql("DELETE FROM prompt_turns WHERE request IN \
                      (SELECT request FROM prompt_turns WHERE request < $1 AND stored_at < $2 LIMIT $3)");
    let delete = delete.bind(first_id_at(before_us)).bind(before_us).bind(BATCH_ROWS as u64);
    while database.run(delete.clone()).await? == BATCH_ROWS as u64 {}
    Ok(())
}
