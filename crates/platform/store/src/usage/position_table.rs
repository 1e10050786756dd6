//! Stores, in the database, the position up to which each journal has been copied there. Also records the periods in
//! which usage records were permanently lost.
//!
//! The position is written in the same transaction as the usage records. A database that was restored from an older
//! dump therefore has an older position, and the shipper resends the records from there.

use super::segment::Position;
use crate::db::sql::{Row, sql};
use crate::db::{Database, DbTransaction};
use ledger::model::NodeId;
use serde::Serialize;
use std::fs;
use std::io;
use std::path::Path;

/// The ID of a usage journal, together with the ID of the node that owns the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct JournalId {
    id: [u8; 16],
    pub(super) node: u64,
}

/// The name of the file in the journal's directory that contains the journal's ID.
const ID_FILE: &str = "id";

impl JournalId {
    /// Loads the ID of the journal in `dir`. If `is_new` is set or the ID file is missing or invalid, generates and
    /// saves a new ID.
    pub(super) fn load_or_create(dir: &Path, node: NodeId, is_new: bool) -> io::Result<Self> {
        let path = dir.join(ID_FILE);
        let mut id = [0; 16];
        let known =
            !is_new && fs::read_to_string(&path).is_ok_and(|text| hex::decode_to_slice(text.trim(), &mut id).is_ok());
        if !known {
            // With a new ID the whole journal is shipped again, which creates no duplicates.
            getrandom::fill(&mut id).map_err(|error| io::Error::other(error.to_string()))?;
            fs::write(path, hex::encode(id))?;
        }
        Ok(Self { id, node: node.0 })
    }
}

/// The position in a journal up to which its records have been written to the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShipPosition {
    pub(super) position: Position,
    /// The time at which the position was stored in the database, in microseconds since the Unix epoch.
    pub(super) wall_us: u64,
}

/// A period whose usage records are missing from both the database and the journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Gap {
    /// The node that owned the journal.
    pub node: u64,
    /// The start of the period in which records may be missing, in wall-clock microseconds.
    pub from_wall_us: u64,
    /// The end of the period in which records may be missing, in wall-clock microseconds.
    pub to_wall_us: u64,
}

/// Loads the position up to which the records of `journal` have been written to the database. Returns `None` if no
/// position is stored for the journal.
pub(super) async fn load(database: &Database, journal: JournalId) -> Result<Option<ShipPosition>, sqlx::Error> {
    let query = sql("SELECT segment, position, at FROM usage_shipped WHERE journal = $1").bind(journal.id);
    let read = |row: Row| {
        let at = Position { segment: row.unsigned("segment")?, offset: row.unsigned("position")? };
        Ok(ShipPosition { position: at, wall_us: row.unsigned("at")? })
    };
    database.fetch_optional(query).await?.map(read).transpose()
}

/// Advances the position that the database stores for `journal` from `from` to `to`, as a compare-and-swap. Returns
/// `false` if the stored position is not `from`.
pub(super) async fn advance(
    tx: &mut DbTransaction,
    journal: JournalId,
    from: Option<Position>,
    to: Position,
) -> Result<bool, sqlx::Error> {
    let now = base::clock::wall_us();
    let query = match from {
        Some(from) => sql("UPDATE usage_shipped SET segment = $2, position = $3, at = $4 \
                           WHERE journal = $1 AND segment = $5 AND position = $6")
        .bind(journal.id)
        .bind(to.segment)
        .bind(to.offset)
        .bind(now)
        .bind(from.segment)
        .bind(from.offset),
        None => sql("INSERT INTO usage_shipped (journal, segment, position, at, node) VALUES ($1, $2, $3, $4, $5) \
                     ON CONFLICT (journal) DO NOTHING")
        .bind(journal.id)
        .bind(to.segment)
        .bind(to.offset)
        .bind(now)
        .bind(journal.node),
    };
    Ok(tx.run(query).await? > 0)
}

/// Records that usage records of `journal` between `from_wall_us` and `to_wall_us` may be permanently lost. Recording
/// the same period again has no effect.
pub(super) async fn record_gap(
    tx: &mut DbTransaction,
    journal: JournalId,
    from_wall_us: u64,
    to_wall_us: u64,
) -> Result<(), sqlx::Error> {
    let insert = sql("INSERT INTO usage_gaps (journal, node, from_at, to_at, noted_at) VALUES ($1, $2, $3, $4, $5) \
                      ON CONFLICT (journal, from_at, to_at) DO NOTHING")
    .bind(journal.id)
    .bind(journal.node)
    .bind(from_wall_us)
    .bind(to_wall_us)
    .bind(base::clock::wall_us());
    tx.run(insert).await.map(drop)
}

/// Returns all periods in which usage records were permanently lost, oldest first.
pub async fn gaps(database: &Database) -> Result<Vec<Gap>, sqlx::Error> {
    let rows = database.fetch_all(sql("SELECT node, from_at, to_at FROM usage_gaps ORDER BY from_at, node")).await?;
    let read = |row: &Row| {
        let from_wall_us = row.unsigned("from_at")?;
        let to_wall_us = row.unsigned("to_at")?;
        Ok(Gap { node: row.unsigned("node")?, from_wall_us, to_wall_us })
    };
    rows.iter().map(read).collect()
}
