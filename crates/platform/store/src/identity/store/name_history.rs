//! Finds out when a name or an email address referred to a given user or key. Both can pass from one holder to another.

use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::format;
use crate::format::parse_id;
use ledger::model::{Scope, ScopeKind};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::Range;

/// The end of a period that has not ended. It is the largest number that both databases can store.
const OPEN_END: u64 = i64::MAX.unsigned_abs();

/// A current or former name or email address of a user or key.
pub(super) struct HeldName {
    pub(super) name: String,
    /// The periods in which the name referred to nothing else, in wall-clock microseconds.
    pub(super) periods: Vec<Range<u64>>,
}

impl HeldName {
    /// Returns whether no other user or key has taken over the name.
    pub(super) fn is_last_holder(&self) -> bool {
        self.periods.last().is_some_and(|period| period.end == OPEN_END)
    }
}

/// Returns the periods in which each of `names` referred to the user or key `holder`. Call this function before the
/// names are erased from the audit log.
pub(super) async fn held_names(
    tx: &mut DbTransaction,
    holder: Scope,
    names: BTreeSet<String>,
) -> Result<Vec<HeldName>, StoreError> {
    let mut held = Vec::new();
    for name in names {
        let mut periods = Vec::new();
        let mut start = Some(0);
        for (at, id) in find_holders(tx, holder.kind, &name).await? {
            if id == holder.id {
                start.get_or_insert(at);
            } else {
                periods.extend(start.take().map(|start| start..at));
            }
        }
        periods.extend(start.map(|start| start..OPEN_END));
        held.push(HeldName { name, periods });
    }
    Ok(held)
}

/// Returns `(time, ID)` for each time that a user or key was saved with `name` as its name or email address, oldest
/// first.
async fn find_holders(tx: &mut DbTransaction, kind: ScopeKind, name: &str) -> Result<Vec<(u64, [u8; 16])>, StoreError> {
    let email = format!("\"email\":{}", Value::from(name.to_lowercase()));
    let [create, update] = ["create", "update"].map(|verb| format!("{}.{verb}", format::kind(kind)));
    let events = sql("SELECT at, target_id FROM audit_events WHERE action IN ($1, $2) \
                      AND (target_name = $3 OR detail <> replace(detail, $4, '')) ORDER BY id");
    let mut holders = Vec::new();
    for row in tx.fetch_all(events.bind(create.as_str()).bind(update.as_str()).bind(name).bind(email.as_str())).await? {
        let at = row.unsigned("at")?;
        holders.extend(parse_id(&row.text("target_id")?).map(|id| (at, id)));
    }
    // A user or key that was restored from a backup can be missing from the audit log.
    let audited: BTreeSet<[u8; 16]> = holders.iter().map(|&(_, id)| id).collect();
    let current = sql(match kind {
        ScopeKind::User => "SELECT id, created_at FROM users WHERE name = $1 OR email = lower($1)",
        _ => "SELECT id, created_at FROM api_keys WHERE name = $1",
    });
    for row in tx.fetch_all(current.bind(name)).await? {
        let id = row.bytes("id")?;
        if !audited.contains(&id) {
            holders.push((row.unsigned("created_at")?, id));
        }
    }
    holders.sort_by_key(|&(at, _)| at);
    Ok(holders)
}
