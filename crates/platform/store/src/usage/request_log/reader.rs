//! Loads the pages that the request log index selects, and extracts the entries that match a filter.

use super::entry::{LogEntry, LogHead};
use super::filter::LogFilter;
use super::index::IndexedPage;
use super::terms::TermCondition;
use crate::db::Database;
use crate::db::sql::{Query, Value, dynamic_sql};
use std::collections::BTreeMap;

/// A request log entry together with its head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedRequest {
    /// The fields that the request shares with similar requests.
    pub head: LogHead,
    /// The fields that are specific to the request.
    pub entry: LogEntry,
}

/// Reads the index and the pages for one filter.
pub(super) struct LogReader<'a> {
    pub(super) database: &'a Database,
    pub(super) filter: &'a LogFilter,
}

impl LogReader<'_> {
    /// Builds the statement `start`, the filter's condition on the terms, and `end`. `values` are the parameters of
    /// `start`.
    pub(super) fn statement(&self, start: &str, values: &[u64], end: &str) -> Query {
        let terms = TermCondition::new(self.filter, self.database.is_postgres(), values.len());
        let values = values.iter().copied().map(Value::from).chain(terms.values);
        dynamic_sql(format!("{start}{} {end}", terms.text)).bind_all(values)
    }

    /// Returns the newest `limit` matching entries, oldest first, of the pages whose index row `i` meets `condition`.
    /// `is_wanted` receives each matching entry and its shipping time, and can exclude the entry.
    ///
    /// One statement reads the index and the pages, so a concurrent merge cannot hide or repeat an entry.
    pub(super) async fn load(
        &self,
        (condition, values): (&str, &[u64]),
        limit: usize,
        is_wanted: impl Fn(&LogEntry, u64) -> bool + Send + 'static,
    ) -> Result<Vec<LoggedRequest>, sqlx::Error> {
        // The subquery keeps the planner from reading pages that the index does not select.
        let start = format!(
            "SELECT i.slot, i.node, i.last_shipped, i.shipped_before, (SELECT p.page FROM decision_pages AS p \
             WHERE p.slot = i.slot AND p.node = i.node AND p.id = i.id) AS page \
             FROM request_log_index AS i WHERE {condition}"
        );
        let rows = self.database.fetch_all(self.statement(&start, values, "")).await?;
        let filter = self.filter.clone();
        jobs::blocking::run(move || {
            let mut found: BTreeMap<[u8; 16], LoggedRequest> = BTreeMap::new();
            for row in rows.into_iter().rev() {
                // The retention job deletes a page before its index row.
                let Some(page) = row.optional_blob("page")? else { continue };
                let IndexedPage { log, shipped } = IndexedPage::decode(&row, &page)?;
                let heads: Vec<bool> = log.heads.iter().map(|head| filter.matches_head(head)).collect();
                for (entry, shipped) in log.entries.into_iter().zip(shipped).rev() {
                    let is_too_old = found.len() >= limit && found.keys().next().is_some_and(|id| entry.request < *id);
                    if !is_too_old && heads[entry.head] && filter.matches_entry(&entry) && is_wanted(&entry, shipped) {
                        found.insert(entry.request, LoggedRequest { head: log.heads[entry.head].clone(), entry });
                    }
                    if found.len() > limit {
                        found.pop_first();
                    }
                }
            }
            Ok(found.into_values().collect())
        })
        .await
    }
}
