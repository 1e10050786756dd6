//! Writes the results of the prompt cache analysis: a row for each miss, and totals of the other turns.

use super::decision::CallerIds;
use super::page::{arrival_ms, encode_into};
use super::short_text::ShortText;
use crate::db::sql::{Value, sql};
use crate::db::{Database, DbTransaction};
use bincode::{Decode, Encode};
use prompt_cache::{Miss, Turn};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The period for which the turns without a miss are added up.
pub(super) const PERIOD_US: u64 = 15 * 60_000_000;
const DELETE_BATCH_SIZE: u64 = 500;

/// The values by which turns are grouped in reports.
#[derive(Encode, Decode)]
pub(super) struct TurnOwner {
    pub(super) caller: CallerIds,
    pub(super) client: ShortText,
    pub(super) model: Arc<str>,
}

struct ResultRow {
    owner: TurnOwner,
    pool: String,
    miss: Option<Miss>,
    is_unpriced: bool,
    turns: u64,
    unmatched: u64,
    added_nano_usd: u64,
}

/// The rows to add, by ID. Their order prevents deadlocks between nodes.
#[derive(Default)]
pub(super) struct Results(BTreeMap<[u8; 16], ResultRow>);

impl Results {
    /// Compares `turn` with its `previous` turn, if that was found, and adds the result.
    pub(super) fn add(&mut self, request: [u8; 16], owner: TurnOwner, turn: &Turn, previous: Option<&Turn>) {
        let miss = previous.and_then(|previous| turn.find_miss(previous));
        let id = if miss.is_some() { request } else { total_id(&request, &owner, &turn.pool) };
        let row = self.0.entry(id).or_insert_with(|| ResultRow {
            owner,
            pool: turn.pool.clone(),
            miss,
            is_unpriced: miss.is_some() && turn.usage.is_unpriced,
            turns: 0,
            unmatched: 0,
            added_nano_usd: 0,
        });
        row.turns += 1;
        row.unmatched += u64::from(turn.client.previous.is_some() && previous.is_none());
        row.added_nano_usd = row.added_nano_usd.saturating_add(turn.usage.long_write_nano_usd.unwrap_or(0));
    }

    pub(super) async fn write(self, tx: &mut DbTransaction) -> Result<(), sqlx::Error> {
        let table = "prompt_cache_results AS r (id, team_id, user_id, key_id, client, model, pool, cause, by_gateway, \
                     turns, unmatched, unpriced, tokens, loss_nano_usd, avoided_nano_usd, added_nano_usd)";
        let on_conflict = "ON CONFLICT (id) DO UPDATE SET turns = r.turns + excluded.turns, \
                           unmatched = r.unmatched + excluded.unmatched, \
                           added_nano_usd = r.added_nano_usd + excluded.added_nano_usd WHERE r.cause IS NULL";
        tx.upsert_rows(table, self.0.into_iter().map(to_values).collect(), on_conflict).await
    }
}

fn to_values((id, row): ([u8; 16], ResultRow)) -> [Value; 16] {
    let TurnOwner { caller, client, model } = row.owner;
    let of_miss = |field: fn(Miss) -> u64| Value::from(row.miss.map_or(0, field));
    [
        id.into(),
        caller.team.map_or([0; 16], |id| id.0).into(),
        caller.user.map_or([0; 16], |id| id.0).into(),
        caller.key.map_or([0; 16], |id| id.0).into(),
        client.as_str().into(),
        (&*model).into(),
        row.pool.as_str().into(),
        row.miss.map(|miss| miss.cause.as_str()).into(),
        of_miss(|miss| miss.by_gateway.into()),
        row.turns.into(),
        row.unmatched.into(),
        u64::from(row.is_unpriced).into(),
        of_miss(|miss| miss.tokens),
        of_miss(|miss| miss.loss_nano_usd),
        of_miss(|miss| miss.avoided_nano_usd),
        row.added_nano_usd.into(),
    ]
}

/// Returns the ID of the total that a request belongs to. Like a request ID, it starts with a time.
fn total_id(request: &[u8; 16], owner: &TurnOwner, pool: &str) -> [u8; 16] {
    let mut group = Vec::new();
    encode_into(&mut group, (owner, pool));
    let mut id = first_id_at(arrival_ms(request) * 1_000 / PERIOD_US * PERIOD_US);
    id[6..].copy_from_slice(&Sha256::digest(group)[..10]);
    id
}

/// Returns the lowest ID that a request can have if it arrives at `wall_us`.
pub(super) fn first_id_at(wall_us: u64) -> [u8; 16] {
    (u128::from(wall_us / 1_000) << 80).to_be_bytes()
}

/// Deletes the results of the periods that ended before `wall_us`.
pub(super) async fn remove_before(database: &Database, wall_us: u64) -> Result<(), sqlx::Error> {
    let delete = sql(
        "DELETE FROM prompt_cache_results WHERE id IN (SELECT id FROM prompt_cache_results WHERE id < $1 LIMIT $2)",
    );
    let delete = delete.bind(first_id_at(wall_us / PERIOD_US * PERIOD_US)).bind(DELETE_BATCH_SIZE);
    while database.run(delete.clone()).await? == DELETE_BATCH_SIZE {}
    Ok(())
}
