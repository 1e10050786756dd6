//! Enforces the age and size limits of the statistics.

use super::table;
use super::timeline::{DAY, Horizons, LEVELS};
use crate::db::Database;
use crate::db::sql::sql;
use base::clock::MINUTE_US;
use jobs::{Job, Jobs, Schedule};
use std::time::Duration;

/// The number of minutes for which each level is kept.
const AGES: [u64; LEVELS] = [26 * 60, 8 * DAY, 62 * DAY, 400 * DAY, 400 * DAY];
const INTERVAL: Duration = Duration::from_secs(1_800);
/// The maximum number of pages that one statement deletes, which keeps lock times short.
const DELETE_BATCH_SIZE: u64 = 200;

/// The limits on stored statistics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatsRetention {
    /// The retention period of the usage totals in days, which also limits the statistics. 0 sets no limit.
    pub days: u64,
    /// The maximum total size of the settled pages, in bytes. Above it, every level is shortened by the same factor.
    pub bytes: u64,
}

/// Starts the job that deletes old statistics. It is safe to run on every node.
pub fn start_cleanup(jobs: &Jobs, database: Database, retention: StatsRetention) {
    // A starting node has more urgent queries.
    let schedule = Schedule::every(INTERVAL).first_after(Duration::from_secs(20));
    jobs.schedule(Job::new("stats-retention").needs_database(), schedule, database, move |database| {
        Box::pin(async move { Ok(remove(database, retention, base::clock::wall_us() / MINUTE_US).await?) })
    });
}

/// Advances the horizons to the limits in `retention` at the minute `now`, and then deletes the pages before them.
pub(super) async fn remove(database: &Database, retention: StatsRetention, now: u64) -> Result<(), sqlx::Error> {
    let wanted = horizons_within(retention, &page_sizes(database).await?, now);
    let mut tx = database.begin().await?;
    let stored = table::lock(&mut tx).await?;
    // A clock that was far ahead must not keep hiding the present.
    let latest = Horizons::for_ages([0; LEVELS], now);
    let horizons = Horizons(std::array::from_fn(|level| wanted.0[level].max(stored.0[level]).min(latest.0[level])));
    table::set_horizons(&mut tx, horizons).await?;
    tx.commit().await?;
    for (level, first) in (0_u64..).zip(horizons.0) {
        let delete = sql("DELETE FROM stats_pages WHERE (tier, layout, minute, shard) IN \
                          (SELECT tier, layout, minute, shard FROM stats_pages \
                          WHERE tier = $1 AND minute < $2 LIMIT $3)");
        let delete = delete.bind(level).bind(first).bind(DELETE_BATCH_SIZE);
        while database.run(delete.clone()).await? == DELETE_BATCH_SIZE {}
    }
    Ok(())
}

/// Returns the first minute and the size in bytes of each settled period, by level.
async fn page_sizes(database: &Database) -> Result<[Vec<(u64, u64)>; LEVELS], sqlx::Error> {
    let mut sizes: [Vec<(u64, u64)>; LEVELS] = Default::default();
    for (level, periods) in (0_u64..).zip(&mut sizes) {
        let query =
            "SELECT minute, CAST(sum(bytes) AS BIGINT) AS bytes FROM stats_pages WHERE tier = $1 GROUP BY minute";
        for row in database.fetch_all(sql(query).bind(level)).await? {
            periods.push((row.unsigned("minute")?, row.unsigned("bytes")?));
        }
    }
    Ok(sizes)
}

fn horizons_within(retention: StatsRetention, sizes: &[Vec<(u64, u64)>; LEVELS], now: u64) -> Horizons {
    let age_max = if retention.days == 0 { u64::MAX } else { retention.days.saturating_mul(DAY) };
    let full_ages = AGES.map(|age| age.min(age_max));
    let mut ages = full_ages;
    loop {
        let horizons = Horizons::for_ages(ages, now);
        let kept = sizes.iter().zip(horizons.0).flat_map(|(periods, first)| {
            periods.iter().filter(move |(minute, _)| *minute >= first).map(|(_, bytes)| bytes)
        });
        if kept.sum::<u64>() <= retention.bytes || ages == [0; LEVELS] {
            if ages != full_ages {
                tracing::info!("deleting statistics early because they exceed `usage.stats_max_mb`");
            }
            return horizons;
        }
        ages = ages.map(|age| age * 9 / 10);
    }
}
