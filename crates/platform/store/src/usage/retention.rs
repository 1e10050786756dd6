//! Enforces the retention periods of usage records and totals.

use super::feed::OLDEST_UNDELIVERED;
use super::period::QUARTERS_PER_DAY;
use crate::db::Database;
use crate::db::sql::{Query, dynamic_sql, sql};
use base::clock::DAY_US;
use jobs::{Job, Jobs, Schedule};
use std::time::Duration;

/// The maximum number of rows that one statement deletes, which keeps lock times short.
const DELETE_BATCH_SIZE: u64 = 5_000;
/// The longest time, in days, for which a quota window can stay open and count usage (two months). Usage records that
/// counted against a quota are kept for at least this long.
const OPEN_DAYS: u64 = 62;
const CLEANUP_INTERVAL: Duration = Duration::from_secs(3_600);
/// The number of cleanup runs between full table scans, which find old records that arrived late. With hourly runs,
/// this is one full scan per day.
const RUNS_PER_FULL_SCAN: u64 = 24;

/// The retention periods in days. 0 keeps the data permanently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionDays {
    /// The number of days for which individual usage records are kept.
    pub records: u64,
    /// The number of days for which aggregated usage totals are kept.
    pub totals: u64,
}

/// Starts the job that deletes old usage records and totals. It is safe to run on every node.
pub fn start_retention(jobs: &Jobs, database: Database, days: RetentionDays) {
    if days == RetentionDays::default() {
        return;
    }
    let schedule = Schedule::every(CLEANUP_INTERVAL).first_after(Duration::ZERO);
    let retention = Retention { database, days, runs: 0, checked_wall_us: 0 };
    jobs.schedule(Job::new("usage-retention").needs_database(), schedule, retention, |retention| {
        Box::pin(async move {
            let now = base::clock::wall_us();
            let records = retention.remove_records(now).await;
            if retention.days.totals > 0 {
                remove_totals(&retention.database, now.saturating_sub(retention.days.totals * DAY_US)).await?;
            }
            Ok(records?)
        })
    });
}

/// The state of the retention job.
struct Retention {
    database: Database,
    days: RetentionDays,
    runs: u64,
    /// The cutoff time of the previous cleanup run, in microseconds since the Unix epoch. Older records have already
    /// been checked, so only a full scan looks at them again.
    checked_wall_us: u64,
}

impl Retention {
    /// Deletes old usage records and guardrail counts.
    async fn remove_records(&mut self, now: u64) -> Result<(), sqlx::Error> {
        let days = self.days.records;
        if days == 0 {
            return Ok(());
        }
        let before = now.saturating_sub(days * DAY_US);
        let from = if self.runs.is_multiple_of(RUNS_PER_FULL_SCAN) { 0 } else { self.checked_wall_us };
        let removed = remove_records_before(&self.database, from, before).await?;
        if removed > 0 {
            tracing::info!(removed, days, "deleted usage records older than the retention period");
        }
        self.runs += 1;
        self.checked_wall_us = before;
        remove_guardrail_counts(&self.database, before).await
    }
}

/// Deletes the hourly guardrail match counts from before `wall_us`, and the `firewall_writers` rows of gateway
/// processes that have written no counts since then.
pub(super) async fn remove_guardrail_counts(database: &Database, wall_us: u64) -> Result<(), sqlx::Error> {
    let hour = wall_us / base::clock::HOUR_US;
    database.run(sql("DELETE FROM firewall_counts WHERE hour < $1").bind(hour)).await?;
    database.run(sql("DELETE FROM firewall_writers WHERE at < $1").bind(wall_us)).await.map(drop)
}

/// Deletes the usage records that started before `wall_us`, and returns how many were deleted.
///
/// Records that count toward a quota window that may still be open are kept. There can be very many of them, so the
/// records before `checked_wall_us`, the previous run's cutoff, are not scanned again until all of their windows have
/// closed. The oldest record that the usage feed has yet to deliver is also kept, along with all later records.
pub(super) async fn remove_records_before(
    database: &Database,
    checked_wall_us: u64,
    wall_us: u64,
) -> Result<u64, sqlx::Error> {
    let open = base::clock::wall_us().saturating_sub(OPEN_DAYS * DAY_US);
    // The bound is part of each statement, because an old record can arrive or change at any time. It is a single
    // value, so that the index scan ends there.
    let delete = |condition: &str, before_us: u64| {
        let text = format!(
            "DELETE FROM usage_entries WHERE request_id IN (SELECT request_id FROM usage_entries WHERE started_at < \
             (SELECT min(at) FROM (SELECT $1 AS at UNION ALL SELECT {OLDEST_UNDELIVERED}) AS bounds) \
             {condition} ORDER BY started_at LIMIT $2)"
        );
        dynamic_sql(text).bind(before_us).bind(DELETE_BATCH_SIZE)
    };
    let closed_windows = delete("", wall_us.min(open));
    let uncounted = delete("AND started_at >= $3 AND counted = 0", wall_us).bind(checked_wall_us.max(open));
    let mut removed = 0;
    for delete in [closed_windows, uncounted] {
        removed += delete_in_batches(database, delete).await?;
    }
    Ok(removed)
}

/// Deletes the usage totals of UTC days that ended before `wall_us`, and the `usage_groups` rows that have had no usage
/// since then.
pub(super) async fn remove_totals(database: &Database, wall_us: u64) -> Result<(), sqlx::Error> {
    let day = wall_us / DAY_US;
    let quarter = day * QUARTERS_PER_DAY;
    for (text, before) in [
        (
            "DELETE FROM usage_quarters WHERE (quarter, group_id, day) IN (SELECT quarter, group_id, day \
          FROM usage_quarters WHERE quarter < $1 LIMIT $2)",
            quarter,
        ),
        (
            "DELETE FROM usage_sessions WHERE (quarter, day, session_id) IN (SELECT quarter, day, session_id \
          FROM usage_sessions WHERE quarter < $1 LIMIT $2)",
            quarter,
        ),
        (
            "DELETE FROM usage_days WHERE (utc_day, group_id) IN (SELECT utc_day, group_id \
          FROM usage_days WHERE utc_day < $1 LIMIT $2)",
            day,
        ),
    ] {
        delete_in_batches(database, sql(text).bind(before).bind(DELETE_BATCH_SIZE)).await?;
    }
    database.run(sql("DELETE FROM usage_groups WHERE last_day < $1").bind(day)).await.map(drop)
}

/// Repeats a statement that deletes at most [`DELETE_BATCH_SIZE`] rows until none are left. Returns the number of
/// deleted rows.
async fn delete_in_batches(database: &Database, delete: Query) -> Result<u64, sqlx::Error> {
    let mut removed = 0;
    loop {
        let now = database.run(delete.clone()).await?;
        removed += now;
        if now < DELETE_BATCH_SIZE {
            return Ok(removed);
        }
    }
}
