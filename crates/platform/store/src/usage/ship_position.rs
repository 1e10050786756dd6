//! How far a journal is in the database, as the database itself knows it, and what is lost for good.
//!
//! The place is written in the transaction of the rows. So a database that comes back from an older dump says itself what
//! it lacks, and the shipper goes back there.

use super::segment::Position;
use crate::db::sql::{Row, sql};
use crate::db::{Change, Database};
use ledger::model::NodeId;
use serde::Serialize;
use std::fs;
use std::io;
use std::path::Path;

/// Which journal, and of which node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct JournalId {
    id: [u8; 16],
    pub(super) node: u64,
}

/// Where a journal's own id stands, in its folder.
const NAME: &str = "id";

impl JournalId {
    /// The id of the journal in a folder; a new one where the journal is new.
    pub(super) fn of(dir: &Path, node: NodeId, is_new: bool) -> io::Result<Self> {
        let path = dir.join(NAME);
        let mut id = [0; 16];
        let known =
            !is_new && fs::read_to_string(&path).is_ok_and(|text| hex::decode_to_slice(text.trim(), &mut id).is_ok());
        if !known {
            // Under a new id all that is there is shipped anew, which adds no row twice.
            getrandom::fill(&mut id).map_err(|error| io::Error::other(error.to_string()))?;
            fs::write(path, hex::encode(id))?;
        }
        Ok(Self { id, node: node.0 })
    }
}

/// Where the database has come to in a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShipPosition {
    pub(super) at: Position,
    /// When that was written, by the wall clock.
    pub(super) wall_us: u64,
}

/// Rows of a time that neither the database nor a journal has any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Gap {
    /// Whose journal it was.
    pub node: u64,
    /// From when on rows may be missing, in microseconds of the wall clock.
    pub from_wall_us: u64,
    /// Until when.
    pub to_wall_us: u64,
}

/// Reads it; none when the database knows nothing of the journal.
pub(super) async fn load(database: &Database, journal: JournalId) -> Result<Option<ShipPosition>, sqlx::Error> {
    let query = sql("SELECT segment, position, at FROM usage_shipped WHERE journal = $1").bind(journal.id);
    let read = |row: Row| {
        let at = Position { segment: row.whole("segment")?, offset: row.whole("position")? };
        Ok(ShipPosition { at, wall_us: row.whole("at")? })
    };
    database.first(query).await?.map(read).transpose()
}

/// Goes on from one place to the next; false when the database is somewhere else.
pub(super) async fn advance(
    change: &mut Change,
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
    Ok(change.run(query).await? > 0)
}

/// Notes a gap; once more changes nothing.
pub(super) async fn note_gap(
    change: &mut Change,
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
    change.run(insert).await.map(drop)
}

/// Every gap, the oldest first.
///
/// # Errors
/// When the database does not answer.
pub async fn gaps(database: &Database) -> Result<Vec<Gap>, sqlx::Error> {
    let rows = database.all(sql("SELECT node, from_at, to_at FROM usage_gaps ORDER BY from_at, node")).await?;
    let read = |row: &Row| {
        let (from_wall_us, to_wall_us) = (row.whole("from_at")?, row.whole("to_at")?);
        Ok(Gap { node: row.whole("node")?, from_wall_us, to_wall_us })
    };
    rows.iter().map(read).collect()
}
