//! SQL storage for pages of decisions. Pages are written in the same transaction as usage records and are read by time
//! slot.

use super::decision::Decision;
use super::entry::RequestLog;
use super::index::{INDEX_TABLE, ShippingTimes};
use super::packer::{PackedPage, Packer};
use super::page::Slot;
use crate::db::sql::{Row, Value, decode_error, sql};
use crate::db::{Database, DbTransaction};
use std::collections::BTreeMap;
use std::ops::Range;

/// The amount of decision data that is stored for one ten-second time slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotSize {
    /// The number of the time slot, in units of ten seconds since the Unix epoch.
    pub number: u64,
    /// The number of decision records in the time slot.
    pub entries: u64,
    /// The total size of the slot's stored decision records, in bytes.
    pub bytes: u64,
}

/// Writes the decision records and the request log entries of `node` to the database as pages. Returns a map from each
/// time slot's number to `(pages added, decisions added)`.
pub(in crate::usage) async fn add_decisions(
    tx: &mut DbTransaction,
    node: u64,
    decisions: &Packer,
    log: &RequestLog,
) -> Result<BTreeMap<u64, (usize, usize)>, sqlx::Error> {
    super::prompt_turns::add(tx, log).await?;
    let times = ShippingTimes::next(tx, node).await?;
    insert_pages(tx, node, decisions.pages(log), &times).await
}

async fn insert_pages(
    tx: &mut DbTransaction,
    node: u64,
    pages: Vec<PackedPage>,
    times: &ShippingTimes,
) -> Result<BTreeMap<u64, (usize, usize)>, sqlx::Error> {
    let mut added: BTreeMap<u64, (usize, usize)> = BTreeMap::new();
    // A backlog of light traffic has thousands of pages. One statement for each would block other writers for seconds.
    let mut index_rows = Vec::new();
    let mut page_rows = Vec::new();
    for PackedPage { slot, entries, bytes, index } in pages {
        let mut id = [0; 8];
        getrandom::fill(&mut id).map_err(|error| std::io::Error::other(error.to_string()))?;
        let (index_row, index_bytes) = index.into_row((slot, node, id), times).unzip();
        index_rows.extend(index_row);
        let size = bytes.len() as u64 + index_bytes.unwrap_or(0);
        let page = Value::Bytes(Some(bytes));
        page_rows.push([slot.into(), node.into(), id.into(), (entries as u64).into(), size.into(), page]);
        let sum = added.entry(slot).or_default();
        *sum = (sum.0 + 1, sum.1 + entries);
    }
    tx.insert_rows(INDEX_TABLE, index_rows).await?;
    tx.insert_rows("decision_pages (slot, node, id, entries, bytes, page)", page_rows).await?;
    Ok(added)
}

/// Returns the record count and byte size of each time slot in `numbers` that has decision records, in time order.
pub async fn slot_sizes(database: &Database, numbers: Range<u64>) -> Result<Vec<SlotSize>, sqlx::Error> {
    let query = sql("SELECT slot, CAST(sum(entries) AS BIGINT) AS entries, CAST(sum(bytes) AS BIGINT) AS bytes \
                     FROM decision_pages WHERE slot >= $1 AND slot < $2 GROUP BY slot ORDER BY slot");
    let read = |row: &Row| {
        Ok(SlotSize { number: row.unsigned("slot")?, entries: row.unsigned("entries")?, bytes: row.unsigned("bytes")? })
    };
    database.fetch_all(query.bind(numbers.start).bind(numbers.end)).await?.iter().map(read).collect()
}

/// Loads all decision records of the time slots in `numbers`, in time order. They are all held in memory, so check the
/// amount with [`slot_sizes`] first.
pub async fn slots(database: &Database, numbers: Range<u64>) -> Result<Vec<Slot>, sqlx::Error> {
    load(database, numbers, decode_decisions).await
}

/// Loads the request log of each time slot in `numbers` that has pages, as `(slot number, entries)` in time order. The
/// entries are all held in memory, so check the amount with [`slot_sizes`] first.
pub async fn request_logs(database: &Database, numbers: Range<u64>) -> Result<Vec<(u64, RequestLog)>, sqlx::Error> {
    load(database, numbers, decode_log).await
}

/// The pages of one time slot, each as `(ID of the node that wrote it, bytes)`.
type SlotPages = [(u64, Vec<u8>)];

fn decode_decisions(number: u64, pages: &SlotPages) -> Option<Slot> {
    Slot::from_pages(number, pages.iter().map(|(node, page)| (*node, &page[..])))
}

fn decode_log(number: u64, pages: &SlotPages) -> Option<(u64, RequestLog)> {
    Some((number, RequestLog::from_pages(number, pages.iter().map(|(node, page)| (*node, &page[..])))?))
}

async fn load<T: Send + 'static>(
    database: &Database,
    numbers: Range<u64>,
    decode: fn(u64, &SlotPages) -> Option<T>,
) -> Result<Vec<T>, sqlx::Error> {
    let query = sql("SELECT slot, node, page FROM decision_pages WHERE slot >= $1 AND slot < $2");
    let rows = database.fetch_all(query.bind(numbers.start).bind(numbers.end)).await?;
    // Decoding many pages would delay the requests on this thread.
    let read = jobs::blocking::try_run(move || read(&rows, decode)).await;
    read.map_err(|broken| std::io::Error::other(broken.to_string()))?
}

fn read<T>(rows: &[Row], decode: fn(u64, &SlotPages) -> Option<T>) -> Result<Vec<T>, sqlx::Error> {
    let mut pages: BTreeMap<u64, Vec<(u64, Vec<u8>)>> = BTreeMap::new();
    for row in rows {
        let page = row.optional_blob("page")?.unwrap_or_default();
        pages.entry(row.unsigned("slot")?).or_default().push((row.unsigned("node")?, page));
    }
    let unreadable = || decode_error("page", "is corrupt or was written by a newer release");
    pages.into_iter().map(|(number, pages)| decode(number, &pages).ok_or_else(unreadable)).collect()
}

/// Merges the pages of decision records that `node` wrote for the ten-second time slot `number` into as few pages as
/// possible. Merging saves space, because fields that several decisions share are stored once per page.
pub(super) async fn merge(database: &Database, node: u64, number: u64) -> Result<(), sqlx::Error> {
    let mut tx = database.begin().await?;
    let delete = sql("DELETE FROM decision_pages WHERE slot = $1 AND node = $2 RETURNING slot, node, id, page");
    let rows = tx.fetch_all(delete.bind(number).bind(node)).await?;
    let decode = |number, pages: &SlotPages| decode_decisions(number, pages).zip(decode_log(number, pages));
    let Some((slot, (_, mut log))) = read(&rows, decode)?.pop() else { return Ok(()) };
    log.entries.sort_by_key(|entry| entry.caller);
    let mut entries: Vec<_> = slot.entries.iter().collect();
    entries.sort_by_key(|entry| entry.head);
    let decisions = entries.into_iter().map(|entry| Decision {
        head: slot.heads[entry.head].clone(),
        request: entry.request,
        attempt: entry.attempt,
        at_us: entry.at_us,
        details: entry.details,
    });
    let pages = Packer::from_decisions(decisions).pages(&log);
    let times = ShippingTimes::take(&mut tx, node, number, &rows).await?;
    insert_pages(&mut tx, node, pages, &times).await?;
    tx.commit().await
}
