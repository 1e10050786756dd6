//! Months that are closed: finance has their numbers, so that nothing changes them any more.

use super::month::Month;
use super::record::{Intent, Settled};
use crate::db::sql::{Query, Row, sql};
use crate::db::{Change, Database};
use ledger::model::Counted;

/// A month can be closed so long after its end: by then its last calls have ended.
pub const CLOSED_AFTER_US: u64 = 3_600_000_000;

/// The last month that is closed, and with it all before.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Closed {
    /// As `2026-11`; none where none is.
    pub month: Option<String>,
    ends_at: u64,
    end_day: u64,
}

impl Closed {
    /// Whether a call is of these months, which began then and was counted in that day, or with 0 in none.
    pub fn has(&self, started_at: u64, day: u64) -> bool {
        // As in reports, the day decides only around midnight.
        if day > 0 && started_at.abs_diff(self.ends_at) < super::period::QUARTER_US {
            day < self.end_day
        } else {
            started_at < self.ends_at
        }
    }

    /// Returns the time unchanged, or the start of the first open month if the time is in a closed month.
    pub(super) fn open_time(&self, wall_us: u64) -> u64 {
        wall_us.max(self.ends_at)
    }

    fn query() -> Query {
        sql("SELECT month, ends_at, end_day FROM closed_months ORDER BY month DESC LIMIT 1")
    }

    fn of(row: Option<Row>) -> Result<Self, sqlx::Error> {
        let Some(row) = row else { return Ok(Self::default()) };
        Ok(Self { month: Some(row.text("month")?), ends_at: row.whole("ends_at")?, end_day: row.whole("end_day")? })
    }
}

/// What is closed now.
///
/// # Errors
/// When the database does not answer.
pub async fn closed(database: &Database) -> Result<Closed, sqlx::Error> {
    Closed::of(database.first(Closed::query()).await?)
}

/// Keeps all others from changing sums or closing months until this change ends; gives what is closed.
///
/// # Errors
/// When the database does not answer.
pub async fn lock_books(change: &mut Change) -> Result<Closed, sqlx::Error> {
    if let Change::Postgres(_) = change {
        // The lock of the trigger that sums rows up. In SQLite whoever changes anything has the only one.
        change.run(sql("SELECT pg_advisory_xact_lock(8102640151), set_config('idle_in_transaction_session_timeout', '10000', true)")).await?;
    }
    Closed::of(change.first(Closed::query()).await?)
}

/// Closes a month and all before it, for ever.
///
/// # Errors
/// When the database does not answer.
pub async fn close_month(database: &Database, month: Month) -> Result<(), sqlx::Error> {
    let mut change = database.begin().await?;
    lock_books(&mut change).await?;
    let insert =
        sql("INSERT INTO closed_months (month, ends_at, end_day) VALUES ($1, $2, $3) ON CONFLICT (month) DO NOTHING");
    change.run(insert.bind(month.to_string().as_str()).bind(month.period.to.wall_us).bind(month.period.to.day)).await?;
    change.commit().await
}

/// Calls of a closed month that come late, from a node that was away, stand at the first moment of the open one.
pub(super) async fn keep_out(change: &mut Change, rows: &mut [(Intent, Settled)]) -> Result<(), sqlx::Error> {
    let late = base::clock::wall_us().saturating_sub(CLOSED_AFTER_US / 2);
    if rows.iter().all(|(call, _)| call.started_wall_us > late) {
        return Ok(());
    }
    let closed = lock_books(change).await?;
    for (call, _) in rows.iter_mut().filter(|(call, _)| closed.has(call.started_wall_us, call.counted.windows.day)) {
        (call.started_wall_us, call.counted) = (closed.ends_at, Counted::default());
    }
    Ok(())
}
