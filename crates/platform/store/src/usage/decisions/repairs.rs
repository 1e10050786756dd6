//! What was given back to quotas after a loop or a wrong limit, so that no call is given back twice.

use crate::db::Database;
use crate::db::sql::{Row, sql};

/// The calls that one repair gave back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// Repairs are counted from 1.
    pub number: u64,
    /// Whose limit they were under: `key:ID`, `user:ID`, `team:ID`, or `pool:LABEL`.
    pub subject: String,
    /// Those of this key alone.
    pub key: Option<[u8; 16]>,
    /// Those that asked from then on, by the wall clock.
    pub from_us: u64,
    /// And before then.
    pub to_us: u64,
    /// And had ended before then.
    pub ended_before_us: u64,
}

/// All of them, in their order.
///
/// # Errors
/// When the database does not answer.
pub async fn repairs(database: &Database) -> Result<Vec<Repair>, sqlx::Error> {
    let query = sql("SELECT number, subject, key_id, from_at, to_at, ended_before FROM quota_repairs ORDER BY number");
    let read = |row: &Row| {
        Ok(Repair {
            number: row.whole("number")?,
            subject: row.text("subject")?,
            key: row.optional_bytes("key_id")?,
            from_us: row.whole("from_at")?,
            to_us: row.whole("to_at")?,
            ended_before_us: row.whole("ended_before")?,
        })
    };
    database.all(query).await?.iter().map(read).collect()
}

/// Notes a repair before it is made; false where another one has its number by now, of which it knows nothing.
///
/// # Errors
/// When the database does not answer.
pub async fn claim_repair(database: &Database, repair: &Repair) -> Result<bool, sqlx::Error> {
    let insert = sql("INSERT INTO quota_repairs (number, subject, key_id, from_at, to_at, ended_before) \
                      VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT (number) DO NOTHING");
    let insert = insert.bind(repair.number).bind(repair.subject.as_str()).bind(repair.key);
    Ok(database.run(insert.bind(repair.from_us).bind(repair.to_us).bind(repair.ended_before_us)).await? > 0)
}

/// Forgets a repair that was surely not made.
///
/// # Errors
/// When the database does not answer.
pub async fn forget_repair(database: &Database, number: u64) -> Result<(), sqlx::Error> {
    database.run(sql("DELETE FROM quota_repairs WHERE number = $1").bind(number)).await.map(drop)
}
