//! Copies each key's daily token usage to the database for external readers. The ledger does the counting, and these
//! values never affect a request.

use super::{Store, commit};
use crate::db::sql::{sql, sql_with_list};
use crate::error::StoreError;
use ledger::model::KeyId;
use std::collections::HashMap;

/// A key's token usage for the day, as reported by the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DailyUsage {
    /// The key's ID.
    pub key: KeyId,
    /// The number of tokens that the key has used today.
    pub used: u64,
    /// The time at which the daily usage resets, in wall-clock microseconds.
    pub resets_at: u64,
}

impl Store {
    /// Stores each API key's daily token usage and reset time if they differ from the values in the database. Returns
    /// the number of keys updated. For a key with zero usage, a different reset time alone causes no update.
    pub(in crate::identity) async fn record_daily_usage(&self, all: &[DailyUsage]) -> Result<usize, StoreError> {
        if all.is_empty() {
            return Ok(0);
        }
        let text = "SELECT k.id, m.current_usage, m.reset_at FROM api_keys AS k \
                    JOIN token_metadata AS m ON m.token_hash = k.key_hash WHERE k.id IN ({})";
        let mut known = HashMap::with_capacity(all.len());
        for row in self.fetch_all(sql_with_list(text, all.iter().map(|one| one.key))).await? {
            let id: KeyId = row.id("id")?;
            known.insert(id, (row.unsigned("current_usage")?, row.optional_unsigned("reset_at")?));
        }
        let is_other = |one: &&DailyUsage| {
            known
                .get(&one.key)
                .is_some_and(|&(used, resets_at)| used != one.used || used > 0 && resets_at != Some(one.resets_at))
        };
        let changed: Vec<&DailyUsage> = all.iter().filter(is_other).collect();
        if changed.is_empty() {
            return Ok(0);
        }
        let mut tx = self.begin().await?;
        for one in &changed {
            let update = sql("UPDATE token_metadata SET current_usage = $2, reset_at = $3 \
                              WHERE token_hash = (SELECT key_hash FROM api_keys WHERE id = $1)");
            tx.run(update.bind(one.key).bind(one.used).bind(one.resets_at)).await?;
        }
        commit(tx).await?;
        Ok(changed.len())
    }
}
