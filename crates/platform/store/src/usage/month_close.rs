//! Closing of accounting months. The figures of a closed month have been reported to finance and never change.

use super::month::Month;
use super::record::{Intent, SettledAttempt};
use crate::db::sql::{Query, Row, sql};
use crate::db::{Database, DbTransaction};
use ledger::model::CountedQuotas;

/// The minimum time between the end of an accounting month and its closing, in microseconds. The delay gives the
/// month's last requests time to complete.
pub const CLOSED_AFTER_US: u64 = 3_600_000_000;

/// The latest accounting month that is closed, which means that its usage figures can no longer change. All earlier
/// months are closed too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClosedMonth {
    /// The month, e.g. `2026-11`, or `None` if no month is closed.
    pub month: Option<String>,
    ends_at: u64,
    end_day: u64,
}

impl ClosedMonth {
    /// Returns whether an attempt belongs to a closed month. `started_at` is its start time in microseconds since the
    /// Unix epoch. `day` is the day whose quotas it counted against, in days since 1970-01-01, or 0 if it counted
    /// against none.
    pub fn contains(&self, started_at: u64, day: u64) -> bool {
        // As in reports, the counted day only matters around midnight.
        if day > 0 && started_at.abs_diff(self.ends_at) < super::period::QUARTER_US {
            day < self.end_day
        } else {
            started_at < self.ends_at
        }
    }

    /// Returns `wall_us` unchanged if it is in an open accounting month. If it is in a closed month, returns the start
    /// of the first open month.
    pub(super) fn clamp_to_open_month(&self, wall_us: u64) -> u64 {
        wall_us.max(self.ends_at)
    }

    fn query() -> Query {
        sql("SELECT month, ends_at, end_day FROM closed_months ORDER BY month DESC LIMIT 1")
    }

    fn from_row(row: Option<Row>) -> Result<Self, sqlx::Error> {
        let Some(row) = row else { return Ok(Self::default()) };
        Ok(Self {
            month: Some(row.text("month")?),
            ends_at: row.unsigned("ends_at")?,
            end_day: row.unsigned("end_day")?,
        })
    }
}

/// Returns the latest closed month.
pub async fn last_closed_month(database: &Database) -> Result<ClosedMonth, sqlx::Error> {
    ClosedMonth::from_row(database.fetch_optional(ClosedMonth::query()).await?)
}

/// Blocks other transactions from changing totals or closing months until this transaction ends. Returns the latest
/// closed month.
pub async fn lock_totals(tx: &mut DbTransaction) -> Result<ClosedMonth, sqlx::Error> {
    if let DbTransaction::Postgres(_) = tx {
        // This is the lock that the aggregation trigger takes. In SQLite, every writer already holds the only write
        // lock.
        tx.run(sql("SELECT pg_advisory_xact_lock(8102640151)")).await?;
    }
    ClosedMonth::from_row(tx.fetch_optional(ClosedMonth::query()).await?)
}

/// Permanently closes a month and all earlier months.
pub async fn close_month(database: &Database, month: Month) -> Result<(), sqlx::Error> {
    let mut tx = database.begin().await?;
    lock_totals(&mut tx).await?;
    let insert =
        sql("INSERT INTO closed_months (month, ends_at, end_day) VALUES ($1, $2, $3) ON CONFLICT (month) DO NOTHING");
    tx.run(insert.bind(month.to_string().as_str()).bind(month.period.to.wall_us).bind(month.period.to.day)).await?;
    tx.commit().await
}

/// Moves any of `rows` that fall in a closed month to the start of the first open month, so that closed totals never
/// change. Such records arrive late, e.g. from a node that was unavailable.
pub(super) async fn move_late_records(
    tx: &mut DbTransaction,
    rows: &mut [(Intent, SettledAttempt)],
) -> Result<(), sqlx::Error> {
    let late = base::clock::wall_us().saturating_sub(CLOSED_AFTER_US / 2);
    if rows.iter().all(|(call, _)| call.started_wall_us > late) {
        return Ok(());
    }
    let closed = lock_totals(tx).await?;
    for (call, _) in rows.iter_mut().filter(|(call, _)| closed.contains(call.started_wall_us, call.counted.windows.day))
    {
        (call.started_wall_us, call.counted) = (closed.ends_at, CountedQuotas::default());
    }
    Ok(())
}
