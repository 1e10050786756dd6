//! Replaces a tag in the stored request log, for the erasure of a user's names.

use super::decision::CallerIds;
use super::entry::{LogEntry, RequestLog};
use super::filter::LogFilter;
use super::page::{PageSections, VERSION, encode_into};
use super::page_section::{self, ValueTable};
use super::terms::TermCondition;
use crate::db::DbTransaction;
use crate::db::sql::{Query, Row, Value, decode_error, dynamic_sql, sql};
use ledger::model::UserId;
use std::sync::Arc;

/// The maximum number of pages that one statement loads.
const BATCH_PAGES: usize = 64;

/// The primary key of a page: its slot, its node and its ID. An empty ID precedes all pages.
type PageKey = (u64, u64, Vec<u8>);

/// A tag and its replacement.
#[derive(Clone, Debug)]
pub(crate) struct TagReplacement {
    pub(crate) old: Arc<str>,
    pub(crate) new: Arc<str>,
    /// The user whose entries are changed, or `None` to change the entries of all callers.
    pub(crate) user: Option<UserId>,
}

impl TagReplacement {
    /// Rewrites the pages that have the old tag. The index rows stay valid, because they do not depend on tags.
    pub(crate) async fn apply_to_log(&self, tx: &mut DbTransaction) -> Result<(), sqlx::Error> {
        let is_postgres = matches!(tx, DbTransaction::Postgres(_));
        let mut after = Some(PageKey::default());
        while let Some(start) = after {
            let rows = tx.fetch_all(self.select_pages(start, is_postgres)).await?;
            after = rows.get(BATCH_PAGES - 1).map(page_key).transpose()?;
            let this = self.clone();
            for ((slot, node, id), page) in jobs::blocking::run(move || this.rewrite_rows(&rows)).await? {
                let update = sql("UPDATE decision_pages SET bytes = bytes - length(page) + $4, page = $5 \
                                  WHERE slot = $1 AND node = $2 AND id = $3");
                let update = update.bind(slot).bind(node).bind(&id[..]).bind(page.len() as u64).bind(&page[..]);
                if tx.run(update).await? == 0 {
                    // The node has merged the page into a new page of the same slot.
                    after = Some((slot, node, Vec::new()));
                    break;
                }
            }
        }
        Ok(())
    }

    /// Builds the query for the next pages that contain the old tag's bytes.
    fn select_pages(&self, (slot, node, id): PageKey, is_postgres: bool) -> Query {
        let filter =
            LogFilter { caller: CallerIds { user: self.user, ..CallerIds::default() }, ..LogFilter::default() };
        let values = [slot.into(), node.into(), Value::from(&id[..]), self.old.as_bytes().into()];
        let TermCondition { text: terms, values: term_values } = TermCondition::new(&filter, is_postgres, values.len());
        let position = if is_postgres { "position($4 IN p.page)" } else { "instr(p.page, $4)" };
        let query = dynamic_sql(format!(
            "SELECT p.slot, p.node, p.id, p.page FROM request_log_index AS i CROSS JOIN decision_pages AS p \
             WHERE (i.slot, i.node, i.id) > ($1, $2, $3) AND p.slot = i.slot AND p.node = i.node \
             AND p.id = i.id{terms} AND {position} > 0 ORDER BY i.slot, i.node, i.id LIMIT {BATCH_PAGES}"
        ));
        query.bind_all(values).bind_all(term_values)
    }

    /// Returns the new content of the pages that change.
    fn rewrite_rows(&self, rows: &[Row]) -> Result<Vec<(PageKey, Vec<u8>)>, sqlx::Error> {
        let corrupt = || decode_error("page", "is corrupt or was written by a newer release");
        let mut changed = Vec::new();
        for row in rows {
            let (slot, node, id) = page_key(row)?;
            let page = row.blob("page")?;
            let mut log = RequestLog::from_pages(slot, [(node, page)]).ok_or_else(corrupt)?;
            if log.entries.iter().any(|entry| self.matches(entry)) {
                for entry in log.entries.iter_mut().filter(|entry| self.matches(entry)) {
                    entry.tag = Some(self.new.clone());
                }
                changed.push(((slot, node, id), replace_log(page, &log).ok_or_else(corrupt)?));
            }
        }
        Ok(changed)
    }

    fn matches(&self, entry: &LogEntry) -> bool {
        entry.tag.as_ref() == Some(&self.old) && (self.user.is_none() || entry.caller.user == self.user)
    }
}

fn page_key(row: &Row) -> Result<PageKey, sqlx::Error> {
    Ok((row.unsigned("slot")?, row.unsigned("node")?, row.blob("id")?.to_vec()))
}

/// Returns `page` with the entries of `log`. The callers keep their positions, because the decisions refer to them.
fn replace_log(page: &[u8], log: &RequestLog) -> Option<Vec<u8>> {
    let PageSections::WithLog { callers, decisions, .. } = PageSections::split(page)? else { return None };
    let mut table = ValueTable::new();
    for caller in &callers {
        table.index(caller);
    }
    let section = page_section::encode(&log.heads, &log.entries.iter().collect::<Vec<_>>(), &mut table);
    let mut bytes = Vec::with_capacity(page.len());
    encode_into(&mut bytes, (VERSION, table.values, section));
    bytes.extend_from_slice(decisions);
    Some(bytes)
}
