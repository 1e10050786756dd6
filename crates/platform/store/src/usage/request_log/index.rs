//! Writes `request_log_index`, which has one row for each page that contains request log entries.
//!
//! A row has the page's search terms, and the time at which each entry was shipped. A node's shipping times increase
//! with each of its transactions, and they survive the merging of pages. A reader that remembers one shipping time per
//! node therefore sees every entry exactly once, however late the entry is shipped.

use super::entry::{LogEntry, LogHead, RequestLog};
use super::page::{BINCODE_CONFIG, encode_into};
use super::terms::PageTerms;
use crate::db::sql::{Row, Value, decode_error, sql};
use crate::db::{Database, DbTransaction};
use std::collections::HashMap;

/// The maximum number of rows that one statement deletes, which keeps lock times short.
const DELETE_BATCH_SIZE: u64 = 200;

/// The table, with the columns of [`PageIndex::into_row`].
pub(super) const INDEX_TABLE: &str =
    "request_log_index (slot, node, id, entries, first_shipped, last_shipped, terms, status_terms, shipped_before)";

/// The shipping times of the entries that are being written, in milliseconds since the Unix epoch.
pub(super) enum ShippingTimes {
    /// The entries are new, and all have this time.
    New(u64),
    /// The entries come from pages that are being merged, and keep their times. The key is the request ID.
    Kept(HashMap<[u8; 16], u64>),
}

impl ShippingTimes {
    /// Returns a time that is later than all shipping times of `node`, even if the node's clock was set back.
    pub(super) async fn next(tx: &mut DbTransaction, node: u64) -> Result<Self, sqlx::Error> {
        let query = sql("SELECT max(last_shipped) AS shipped FROM request_log_index WHERE node = $1").bind(node);
        let row = tx.fetch_optional(query).await?;
        let latest = row.map(|row| row.optional_unsigned("shipped")).transpose()?.flatten().unwrap_or(0);
        Ok(Self::New((latest + 1).max(base::clock::wall_us() / 1_000)))
    }

    /// Deletes the index rows of `pages`, and returns the times of their entries. `pages` are the rows (`id` and
    /// `page`) that `tx` has deleted from the pages that `node` wrote for `slot`.
    pub(super) async fn take(tx: &mut DbTransaction, node: u64, slot: u64, pages: &[Row]) -> Result<Self, sqlx::Error> {
        let delete = sql("DELETE FROM request_log_index WHERE slot = $1 AND node = $2 \
                          RETURNING slot, node, id, last_shipped, shipped_before");
        let rows = tx.fetch_all(delete.bind(slot).bind(node)).await?;
        let rows = rows.iter().map(|row| Ok((row.bytes::<8>("id")?, row)));
        let rows = rows.collect::<Result<HashMap<_, _>, sqlx::Error>>()?;
        let mut times = HashMap::new();
        for page in pages {
            let Some(row) = rows.get(&page.bytes("id")?) else { continue };
            let bytes = page.optional_blob("page")?.unwrap_or_default();
            let IndexedPage { log, shipped } = IndexedPage::decode(row, &bytes)?;
            times.extend(log.entries.iter().map(|entry| entry.request).zip(shipped));
        }
        Ok(Self::Kept(times))
    }
}

/// The request log entries of one stored page.
pub(super) struct IndexedPage {
    pub(super) log: RequestLog,
    /// The shipping time of each entry, in the order of `log.entries`.
    pub(super) shipped: Vec<u64>,
}

impl IndexedPage {
    /// Decodes `page`, whose index row has the columns `slot`, `node`, `last_shipped` and `shipped_before`.
    pub(super) fn decode(row: &Row, page: &[u8]) -> Result<Self, sqlx::Error> {
        let log = RequestLog::from_pages(row.unsigned("slot")?, [(row.unsigned("node")?, page)]);
        let log = log.ok_or_else(|| decode_error("page", "is corrupt or was written by a newer release"))?;
        let last = row.unsigned("last_shipped")?;
        let before: Option<Vec<u64>> = match row.optional_blob("shipped_before")? {
            Some(bytes) => bincode::decode_from_slice(&bytes, BINCODE_CONFIG).ok().map(|(before, _)| before),
            None => Some(vec![0; log.entries.len()]),
        };
        let before = before.filter(|before| before.len() == log.entries.len());
        let before = before.ok_or_else(|| decode_error("shipped_before", "does not match its page"))?;
        Ok(Self { log, shipped: before.into_iter().map(|ms| last.saturating_sub(ms)).collect() })
    }
}

/// The index row of a page that is about to be stored.
#[derive(Debug)]
pub(super) struct PageIndex {
    terms: PageTerms,
    requests: Vec<[u8; 16]>,
}

impl PageIndex {
    /// Creates the row for a page with `entries`, whose heads are in `heads`.
    pub(super) fn new(heads: &[LogHead], entries: &[&LogEntry]) -> Self {
        Self { terms: PageTerms::new(heads, entries), requests: entries.iter().map(|entry| entry.request).collect() }
    }

    /// Returns the values for [`INDEX_TABLE`], and the size of the variable-length columns, which counts toward
    /// `usage.decisions_max_mb`. Returns `None` if the page has no request log entries.
    pub(super) fn into_row(
        self,
        (slot, node, id): (u64, u64, [u8; 8]),
        times: &ShippingTimes,
    ) -> Option<([Value; 9], u64)> {
        let Self { terms: PageTerms { terms, status_terms }, mut requests } = self;
        if requests.is_empty() {
            return None;
        }
        let shipped: Vec<u64> = match times {
            ShippingTimes::New(time) => vec![*time],
            ShippingTimes::Kept(times) => {
                // A page's entries are sorted by request ID when they are decoded.
                requests.sort_unstable();
                requests.iter().map(|request| times.get(request).copied().unwrap_or(0)).collect()
            }
        };
        let first = shipped.iter().copied().min().unwrap_or(0);
        let last = shipped.iter().copied().max().unwrap_or(0);
        let before = (first < last).then(|| {
            let mut bytes = Vec::new();
            encode_into(&mut bytes, shipped.iter().map(|time| last - time).collect::<Vec<u64>>());
            bytes
        });
        let bytes = terms.len() + status_terms.len() + before.as_ref().map_or(0, Vec::len);
        let [slot, node, entries, first, last] = [slot, node, requests.len() as u64, first, last].map(Value::from);
        let [terms, status_terms, before] = [Some(terms), Some(status_terms), before].map(Value::Bytes);
        Some(([slot, node, id.into(), entries, first, last, terms, status_terms, before], bytes as u64))
    }
}

/// Deletes the index rows of the slots before `first_slot`.
pub(super) async fn remove_before(database: &Database, first_slot: u64) -> Result<(), sqlx::Error> {
    let delete = sql("DELETE FROM request_log_index WHERE (slot, node, id) IN \
                      (SELECT slot, node, id FROM request_log_index WHERE slot < $1 LIMIT $2)");
    let delete = delete.bind(first_slot).bind(DELETE_BATCH_SIZE);
    while database.run(delete.clone()).await? == DELETE_BATCH_SIZE {}
    Ok(())
}
