//! Follows the request log: returns each entry once, in the order in which the nodes shipped the entries.

use super::filter::LogFilter;
use super::reader::{LogReader, LoggedRequest};
use crate::db::Database;
use crate::db::sql::sql;
use std::collections::BTreeMap;
use std::fmt;

/// The number of entries of one node after which a call stops at the end of the current shipment.
const NODE_ENTRIES_MAX: u64 = 1_000;
/// The maximum number of one node's index rows that a call reads to decide where to stop.
const NODE_PAGES_MAX: usize = 128;

/// A position in the request log: for each node, the shipping time of the last entries that were read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TailCursor(BTreeMap<u64, u64>);

/// The entries that were shipped after a [`TailCursor`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogTail {
    /// The matching entries, oldest first.
    pub requests: Vec<LoggedRequest>,
    /// The position after these entries.
    pub cursor: TailCursor,
    /// Whether the log already has entries after `cursor`.
    pub has_more: bool,
}

impl TailCursor {
    /// Returns the position after all entries that are in the database now.
    pub async fn latest(database: &Database) -> Result<Self, sqlx::Error> {
        // The recursion skips from node to node in the index instead of reading all rows.
        let query = sql("WITH RECURSIVE nodes (node) AS (SELECT min(node) FROM request_log_index UNION ALL \
                         SELECT (SELECT min(i.node) FROM request_log_index AS i WHERE i.node > nodes.node) \
                         FROM nodes WHERE nodes.node IS NOT NULL) \
                         SELECT node, (SELECT max(i.last_shipped) FROM request_log_index AS i \
                         WHERE i.node = nodes.node) AS shipped FROM nodes WHERE node IS NOT NULL");
        let rows = database.fetch_all(query).await?;
        let nodes = rows.iter().map(|row| Ok((row.unsigned("node")?, row.unsigned("shipped")?)));
        nodes.collect::<Result<_, sqlx::Error>>().map(Self)
    }

    /// Parses the text form of a cursor.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('_');
        parts.next().filter(|prefix| *prefix == "tail")?;
        let node = |part: &str| {
            let (node, shipped) = part.split_once('-')?;
            Some((node.parse().ok()?, shipped.parse().ok()?))
        };
        parts.map(node).collect::<Option<_>>().map(Self)
    }

    /// Returns the shipping time through which the entries of `node` have been read.
    pub(super) fn shipped_through(&self, node: u64) -> u64 {
        self.0.get(&node).copied().unwrap_or(0)
    }
}

impl fmt::Display for TailCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("tail")?;
        self.0.iter().try_for_each(|(node, shipped)| write!(f, "_{node}-{shipped}"))
    }
}

/// Returns the matching entries that were shipped after `cursor`, whenever their requests arrived.
pub async fn tail_log(database: &Database, filter: &LogFilter, cursor: TailCursor) -> Result<LogTail, sqlx::Error> {
    let reader = LogReader { database, filter };
    let mut tail = LogTail { requests: Vec::new(), cursor, has_more: false };
    for (node, latest) in TailCursor::latest(database).await?.0 {
        let seen = tail.cursor.shipped_through(node);
        if latest <= seen {
            continue;
        }
        let through = stopping_time(&reader, node, seen, latest).await?;
        let condition = "i.node = $1 AND i.last_shipped > $2 AND i.first_shipped <= $3";
        let is_new = move |_: &_, shipped| seen < shipped && shipped <= through;
        tail.requests.extend(reader.load((condition, &[node, seen, through]), usize::MAX, is_new).await?);
        tail.cursor.0.insert(node, through);
        tail.has_more |= through < latest;
    }
    tail.requests.sort_by_key(|request| request.entry.request);
    Ok(tail)
}

/// Returns the shipping time through which one call reads the entries of `node`. It is at most `latest`.
async fn stopping_time(reader: &LogReader<'_>, node: u64, seen: u64, latest: u64) -> Result<u64, sqlx::Error> {
    let start = "SELECT last_shipped, entries FROM request_log_index \
                 WHERE node = $1 AND last_shipped > $2 AND last_shipped <= $3";
    let end = format!("ORDER BY last_shipped LIMIT {NODE_PAGES_MAX}");
    let rows = reader.database.fetch_all(reader.statement(start, &[node, seen, latest], &end)).await?;
    let mut entries = 0;
    for (index, row) in rows.iter().enumerate() {
        entries += row.unsigned("entries")?;
        if entries >= NODE_ENTRIES_MAX || index + 1 == NODE_PAGES_MAX {
            return row.unsigned("last_shipped");
        }
    }
    Ok(latest)
}
