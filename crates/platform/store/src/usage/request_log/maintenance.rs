//! Merges pages of decisions and enforces their age and size limits.

use super::page::SLOT_US;
use super::{cache_results, prompt_turns, summary, table};
use crate::db::Database;
use crate::db::sql::{dynamic_sql, sql};
use jobs::{Job, Jobs, Schedule};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

const SLOTS_PER_HOUR: u64 = base::clock::HOUR_US / SLOT_US;
const CLEANUP_INTERVAL: Duration = Duration::from_secs(300);
const ANALYSIS_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum number of `decision_pages` rows that one statement deletes, which keeps lock times short.
const DELETE_BATCH_SIZE: u64 = 200;

/// The time in microseconds without new writes after which a ten-second time slot counts as idle. The pages of decision
/// records in an idle slot can be merged, because more pages are unlikely to arrive.
const IDLE_US: u64 = 2 * SLOT_US;
/// The average number of decision records per page below which the pages of a time slot are merged. Merging fuller
/// pages would save little space.
const MERGE_THRESHOLD: usize = 256;

/// The age and size limits for stored decision records, which explain why each request was served or rejected. The
/// oldest records are deleted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecisionRetention {
    /// The retention period in days. 0 disables the recording of decisions.
    pub days: u64,
    /// The maximum total size of the stored decision records, in bytes.
    pub bytes: u64,
}

/// Starts the job that deletes the oldest decision records when they exceed the age or size limit in `retention`, and
/// summarizes the request log's index. Also starts the analysis of prompt cache misses. Both are safe to run on every
/// node.
pub fn start_decision_cleanup(jobs: &Jobs, database: Database, retention: DecisionRetention) {
    let analysis = Job::new("prompt-cache-analysis").needs_database();
    jobs.schedule(analysis, Schedule::every(ANALYSIS_INTERVAL), database.clone(), |database| {
        Box::pin(async move { Ok(prompt_turns::analyze(database, base::clock::wall_us()).await?) })
    });
    // A starting node has more urgent queries.
    let schedule = Schedule::every(CLEANUP_INTERVAL).first_after(Duration::from_secs(10));
    jobs.schedule(Job::new("decision-retention").needs_database(), schedule, database, move |database| {
        Box::pin(async move {
            remove(database, retention, base::clock::wall_us()).await?;
            Ok(summary::summarize(database, base::clock::wall_us() / SLOT_US).await?)
        })
    });
}

/// Deletes the oldest pages of decision records until the rest are within the age and size limits of `retention`.
/// `wall_us` is the current time.
pub(super) async fn remove(database: &Database, retention: DecisionRetention, wall_us: u64) -> Result<(), sqlx::Error> {
    let by_age = (wall_us / SLOT_US).saturating_sub(retention.days.saturating_mul(24 * SLOTS_PER_HOUR));
    let mut free_bytes = retention.bytes;
    let mut first = by_age;
    if let Some(hour) = find_excess(database, by_age..u64::MAX, SLOTS_PER_HOUR, &mut free_bytes).await? {
        let slots = hour..(hour / SLOTS_PER_HOUR + 1) * SLOTS_PER_HOUR;
        first = find_excess(database, slots, 1, &mut free_bytes).await?.map_or(hour, |slot| slot + 1);
        tracing::info!("deleting decision records early because they exceed `usage.decisions_max_mb`");
    }
    let delete = sql("DELETE FROM decision_pages WHERE (slot, node, id) IN \
                    (SELECT slot, node, id FROM decision_pages WHERE slot < $1 LIMIT $2)");
    let delete = delete.bind(first).bind(DELETE_BATCH_SIZE);
    while database.run(delete.clone()).await? == DELETE_BATCH_SIZE {}
    prompt_turns::remove_old(database, wall_us).await?;
    cache_results::remove_before(database, by_age * SLOT_US).await?;
    super::index::remove_before(database, first).await?;
    summary::remove_before(database, first).await
}

/// Subtracts the size of each group of `length` slots from `free_bytes`, starting with the newest group in `slots`.
/// Returns the first slot of the group that does not fit, or `None` if all groups fit.
async fn find_excess(
    database: &Database,
    slots: Range<u64>,
    length: u64,
    free_bytes: &mut u64,
) -> Result<Option<u64>, sqlx::Error> {
    let sizes = dynamic_sql(format!(
        "SELECT min(slot) AS first, CAST(sum(bytes) AS BIGINT) AS bytes FROM (\
         SELECT slot, bytes FROM decision_pages WHERE slot >= $1 AND slot < $2 \
         UNION ALL SELECT first_slot, length(terms) + length(status_terms) FROM request_log_summaries \
         WHERE first_slot >= $1 AND first_slot < $2) AS sizes GROUP BY slot / {length} ORDER BY 1 DESC"
    ));
    for group in database.fetch_all(sizes.bind(slots.start).bind(slots.end)).await? {
        match free_bytes.checked_sub(group.unsigned("bytes")?) {
            Some(left) => *free_bytes = left,
            None => return group.unsigned("first").map(Some),
        }
    }
    Ok(None)
}

/// The ten-second time slots to which this node has recently written pages of decision records. They are tracked so
/// that their pages can be merged once the slot is idle.
#[derive(Debug, Default)]
pub(in crate::usage) struct UnmergedSlots(BTreeMap<u64, UnmergedSlot>);

#[derive(Debug, Default)]
struct UnmergedSlot {
    pages: usize,
    entries: usize,
    boot_us: u64,
}

impl UnmergedSlots {
    /// Records that pages of decision records were written at `boot_us`, in microseconds on the boot clock. `added`
    /// maps each time slot's number to `(pages added, entries added)`.
    pub(in crate::usage) fn record(&mut self, added: BTreeMap<u64, (usize, usize)>, boot_us: u64) {
        for (slot, (pages, entries)) in added {
            let unmerged = self.0.entry(slot).or_default();
            *unmerged = UnmergedSlot { pages: unmerged.pages + pages, entries: unmerged.entries + entries, boot_us };
        }
    }

    /// Merges this node's small decision pages in each time slot that has become idle. A failed merge is not retried,
    /// because unmerged pages only use more space.
    pub(in crate::usage) async fn merge(&mut self, database: &Database, node: u64, boot_us: u64) {
        let idle: Vec<_> = self.0.extract_if(.., |_, unmerged| boot_us >= unmerged.boot_us + IDLE_US).collect();
        for (slot, UnmergedSlot { pages, entries, .. }) in idle {
            if pages > 1
                && entries < pages * MERGE_THRESHOLD
                && let Err(error) = table::merge(database, node, slot).await
            {
                tracing::debug!(%error, "failed to merge pages of decision records");
            }
        }
    }
}
