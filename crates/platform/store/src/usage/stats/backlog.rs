//! Compacts a large amount of past statistics while it is being loaded.

use super::retention::{self, StatsRetention};
use crate::db::Database;
use base::clock::MINUTE_US;

/// Compacts the statistics as the background job would have at the past time `loaded_until_us`. Calling this after each
/// part of a large load keeps transactions short.
pub async fn compact_backlog(database: &Database, loaded_until_us: u64) -> Result<(), sqlx::Error> {
    // This avoids writing fine pages that have expired already.
    let by_age = StatsRetention { days: 0, bytes: u64::MAX };
    retention::remove(database, by_age, base::clock::wall_us() / MINUTE_US).await?;
    super::compaction::compact(database, loaded_until_us / MINUTE_US).await
}
