//! Records which target created each piece of provider-side state, so that every node can route a request to that
//! target.
//!
//! The table is a cache with a fixed number of slots, in which a new record replaces the record in its slot. A missing
//! record costs only extra upstream requests, so database failures are logged and do not fail a request.

use crate::db::sql::{Row, Value, dynamic_sql, sql_with_list};
use crate::identity::Identity;
use ledger::model::KeyId;
use model_types::Fingerprint;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The maximum number of rows in the table. Changing this value makes the existing rows unreachable.
const SLOTS: u64 = 1 << 20;
/// The maximum time that a request waits for a read or a write.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of concurrent queries, which leaves database connections free for API key lookups.
const QUERIES_MAX: usize = 4;

/// The target that created a piece of provider-side state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateOrigin {
    /// The target's name.
    pub target: String,
    /// The target's provider account, if it has an `account` label.
    pub account: Option<String>,
    /// The last reference that was removed from the conversation's history before the target received it. Later
    /// requests must omit the same part of the history.
    pub removed_through: Option<Fingerprint>,
}

/// The store for the origins of provider-side state. Each API key has separate records.
#[derive(Clone, Debug)]
pub struct StateOrigins {
    identity: Identity,
    queries: Arc<Semaphore>,
}

impl StateOrigins {
    /// Creates a store that uses the database of `identity`.
    pub fn new(identity: Identity) -> Self {
        Self { identity, queries: Arc::new(Semaphore::new(QUERIES_MAX)) }
    }

    /// Returns the origins of the `fingerprints` that have a record for the API key `key_id`, in the same order.
    pub async fn find(&self, key_id: KeyId, fingerprints: &[Fingerprint]) -> Vec<(Fingerprint, StateOrigin)> {
        if fingerprints.is_empty() {
            return Vec::new();
        }
        let slots = fingerprints.iter().map(|fingerprint| fingerprint.for_key(key_id.0).0 % SLOTS);
        let text = "SELECT fingerprint, target, account, removed_through FROM state_origins WHERE slot IN ({})";
        let query = sql_with_list(text, slots);
        let reading = async {
            let rows = self.identity.database().fetch_all(query).await?;
            rows.iter().map(read_origin).collect::<Result<BTreeMap<_, _>, _>>()
        };
        let mut origins = self.run(reading).await.unwrap_or_default();
        let found = |fingerprint: &Fingerprint| Some((*fingerprint, origins.remove(&fingerprint.for_key(key_id.0).0)?));
        fingerprints.iter().filter_map(found).collect()
    }

    /// Records that `origin` has the state with these `fingerprints`, for the API key `key_id`.
    pub async fn record(&self, key_id: KeyId, fingerprints: &[Fingerprint], origin: &StateOrigin) {
        // One statement cannot update a row twice, and writing the slots in order prevents deadlocks.
        let scoped = fingerprints.iter().map(|fingerprint| fingerprint.for_key(key_id.0).0);
        let slots: BTreeMap<u64, u64> = scoped.map(|fingerprint| (fingerprint % SLOTS, fingerprint)).collect();
        if slots.is_empty() {
            return;
        }
        let rows: Vec<String> =
            (0..slots.len()).map(|row| format!("($1, $2, $3, ${}, ${})", 4 + 2 * row, 5 + 2 * row)).collect();
        let upsert = dynamic_sql(format!(
            "INSERT INTO state_origins (target, account, removed_through, slot, fingerprint) VALUES {} \
             ON CONFLICT (slot) DO UPDATE SET fingerprint = excluded.fingerprint, target = excluded.target, \
             account = excluded.account, removed_through = excluded.removed_through",
            rows.join(", ")
        ))
        .bind(origin.target.as_str())
        .bind(origin.account.as_deref())
        .bind(origin.removed_through.map(|fingerprint| fingerprint.0))
        .bind_all(slots.into_iter().flat_map(|(slot, fingerprint)| [Value::from(slot), Value::from(fingerprint)]));
        self.run(self.identity.database().run(upsert)).await;
    }

    /// Runs a query. Returns `None` if it fails or times out.
    async fn run<T: Send>(&self, query: impl Future<Output = Result<T, sqlx::Error>> + Send) -> Option<T> {
        // The outage is reported elsewhere.
        if self.identity.database_is_down() {
            return None;
        }
        let running = async {
            let _permit = self.queries.acquire().await;
            self.identity.run_while_up(query).await
        };
        let outcome = tokio::time::timeout(TIMEOUT, running).await.unwrap_or(Err(sqlx::Error::PoolTimedOut));
        outcome.inspect_err(|cause| tracing::warn!(%cause, "failed to access the origins of provider-side state")).ok()
    }
}

fn read_origin(row: &Row) -> Result<(u64, StateOrigin), sqlx::Error> {
    let origin = StateOrigin {
        target: row.text("target")?,
        account: row.optional_text("account")?,
        removed_through: row.optional_unsigned("removed_through")?.map(Fingerprint),
    };
    Ok((row.unsigned("fingerprint")?, origin))
}
