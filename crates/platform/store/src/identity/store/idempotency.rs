//! Idempotency for POST requests with an Idempotency-Key header. A request is executed once, and retries receive the
//! stored result.
//!
//! Stored results contain no secrets. A plaintext key appears only in the first response to its creator.

use super::{Store, commit};
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use base::clock::wall_us;
use sha2::{Digest, Sha256};

/// The time in microseconds for which the result of an idempotent request is kept for retries.
const RETENTION_US: u64 = 24 * 3_600 * 1_000_000;

/// The identity of an idempotent request, as hashes of its idempotency key and its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdempotentRequest {
    key: [u8; 32],
    request: [u8; 32],
}

impl IdempotentRequest {
    /// Creates the identity of a request from the caller's name, the idempotency key that the caller sent, and the
    /// request content. Keys of different callers never collide.
    pub fn new(caller: &str, key: &str, request: &[u8]) -> Self {
        let mut of_key = Sha256::new();
        of_key.update(caller.as_bytes());
        of_key.update([0]);
        of_key.update(key.as_bytes());
        Self { key: of_key.finalize().into(), request: Sha256::digest(request).into() }
    }
}

impl Store {
    /// Looks up an earlier request with the same idempotency key and returns its stored result, e.g. the ID of the
    /// object that it created. Returns `None` if there was no such request.
    ///
    /// # Errors
    /// Returns [`StoreError::Conflict`] if the idempotency key was used for a different request.
    pub(in crate::identity) async fn find_idempotent_result(
        &self,
        request: &IdempotentRequest,
    ) -> Result<Option<String>, StoreError> {
        let query = sql("SELECT request_hash, answer FROM idempotency WHERE key_hash = $1 AND created_at > $2")
            .bind(request.key)
            .bind(wall_us().saturating_sub(RETENTION_US));
        let Some(row) = self.database.fetch_optional(query).await? else { return Ok(None) };
        if row.bytes::<32>("request_hash")? != request.request {
            let problem = "This Idempotency-Key was already used for a different request. Use a new key.";
            return Err(StoreError::Conflict { field: "Idempotency-Key", problem: problem.to_owned() });
        }
        Ok(Some(row.text("answer")?))
    }
}

/// The status code stored for an idempotent request that has started but whose outcome is not yet known (HTTP 202
/// Accepted).
const CLAIMED: u64 = 202;

impl Store {
    /// Reserves the idempotency key of a request that is about to make a change outside the database. Returns `true` if
    /// the request has already been completed and must not run again.
    ///
    /// # Errors
    /// Returns [`StoreError::Conflict`] if the idempotency key was used for a different request, or for a request with
    /// an unknown outcome.
    pub(in crate::identity) async fn claim_idempotency_key(
        &self,
        request: &IdempotentRequest,
    ) -> Result<bool, StoreError> {
        if let Some(result) = self.find_idempotent_result(request).await? {
            let problem = "An earlier request with this Idempotency-Key has an unknown outcome. Check whether it took effect \
                 before you retry with a new key.";
            let unknown = StoreError::Conflict { field: "Idempotency-Key", problem: problem.to_owned() };
            return if result.is_empty() { Err(unknown) } else { Ok(true) };
        }
        let mut tx = self.begin().await?;
        insert(&mut tx, request, CLAIMED, "").await?;
        commit(tx).await?;
        Ok(false)
    }

    /// Marks an idempotent request as completed. Its idempotency key must have been reserved before the request ran.
    pub(in crate::identity) async fn complete_idempotent_request(
        &self,
        request: &IdempotentRequest,
    ) -> Result<(), StoreError> {
        let update = sql("UPDATE idempotency SET status = 200, answer = 'done' WHERE key_hash = $1");
        self.database.run(update.bind(request.key)).await?;
        Ok(())
    }

    /// Releases the idempotency key of a request that had no effect, so that the request can be retried.
    pub(in crate::identity) async fn release_idempotency_key(
        &self,
        request: &IdempotentRequest,
    ) -> Result<(), StoreError> {
        self.database.run(sql("DELETE FROM idempotency WHERE key_hash = $1").bind(request.key)).await?;
        Ok(())
    }
}

/// Stores `created_id` as the result of an idempotent request, in the transaction that creates the object. If two
/// requests with the same idempotency key race, the second waits for the first and then fails with a conflict.
pub(super) async fn record_result(
    tx: &mut DbTransaction,
    request: Option<&IdempotentRequest>,
    created_id: &str,
) -> Result<(), StoreError> {
    match request {
        Some(request) => insert(tx, request, 201, created_id).await,
        None => Ok(()),
    }
}

async fn insert(
    tx: &mut DbTransaction,
    request: &IdempotentRequest,
    status: u64,
    result: &str,
) -> Result<(), StoreError> {
    let now = wall_us();
    let old = sql("DELETE FROM idempotency WHERE created_at <= $1").bind(now.saturating_sub(RETENTION_US));
    tx.run(old).await?;
    let insert = sql("INSERT INTO idempotency (key_hash, request_hash, status, answer, created_at) \
                      VALUES ($1, $2, $3, $4, $5) ON CONFLICT (key_hash) DO NOTHING")
    .bind(request.key)
    .bind(request.request)
    .bind(status)
    .bind(result)
    .bind(now);
    if tx.run(insert).await? == 0 {
        let problem =
            "Another request with this Idempotency-Key is in progress or has just finished. Retry to get its result.";
        return Err(StoreError::Conflict { field: "Idempotency-Key", problem: problem.to_owned() });
    }
    Ok(())
}
