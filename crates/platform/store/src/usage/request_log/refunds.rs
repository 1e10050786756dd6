//! Records the quota refunds that were made after a runaway client or a misconfigured limit, so that no attempt is
//! refunded twice.

use crate::db::Database;
use crate::db::sql::{Row, sql};
use ledger::model::KeyId;

/// A record of a quota refund, which an operator makes after a runaway client or a wrong limit consumed quota. It
/// describes which attempts were refunded, so that none is refunded twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefundRecord {
    /// The sequence number of the refund, starting at 1.
    pub number: u64,
    /// The key, user, team or model pool whose limit applied to the refunded attempts, formatted as `key:ID`,
    /// `user:ID`, `team:ID` or `pool:LABEL`.
    pub subject: String,
    /// If set, only the attempts made with this API key were refunded.
    pub key: Option<KeyId>,
    /// The inclusive start of the refunded period, in microseconds since the Unix epoch. An attempt is in the period if
    /// its admission started in it.
    pub from_us: u64,
    /// The exclusive end of the refunded period, in microseconds since the Unix epoch.
    pub to_us: u64,
    /// The cutoff time of the refund, in wall-clock microseconds. Only attempts that had ended before this time were
    /// refunded.
    pub ended_before_us: u64,
}

/// Returns all recorded quota refunds, ordered by their sequence number.
pub async fn list_refunds(database: &Database) -> Result<Vec<RefundRecord>, sqlx::Error> {
    let query = sql("SELECT number, subject, key_id, from_at, to_at, ended_before FROM quota_repairs ORDER BY number");
    let read = |row: &Row| {
        Ok(RefundRecord {
            number: row.unsigned("number")?,
            subject: row.text("subject")?,
            key: row.optional_id("key_id")?,
            from_us: row.unsigned("from_at")?,
            to_us: row.unsigned("to_at")?,
            ended_before_us: row.unsigned("ended_before")?,
        })
    };
    database.fetch_all(query).await?.iter().map(read).collect()
}

/// Records a quota refund before it is applied. Returns `false` if a concurrent refund has already taken the same
/// sequence number.
pub async fn claim_refund(database: &Database, repair: &RefundRecord) -> Result<bool, sqlx::Error> {
    let insert = sql("INSERT INTO quota_repairs (number, subject, key_id, from_at, to_at, ended_before) \
                      VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT (number) DO NOTHING");
    let insert = insert.bind(repair.number).bind(repair.subject.as_str()).bind(repair.key);
    Ok(database.run(insert.bind(repair.from_us).bind(repair.to_us).bind(repair.ended_before_us)).await? > 0)
}

/// Deletes the record of the quota refund `number`. Call this only if the refund was definitely not applied.
pub async fn delete_refund(database: &Database, number: u64) -> Result<(), sqlx::Error> {
    database.run(sql("DELETE FROM quota_repairs WHERE number = $1").bind(number)).await.map(drop)
}
