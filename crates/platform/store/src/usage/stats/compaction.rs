//! Moves statistics from the inbox into pages of one minute, and from each finished period into the next level.
//!
//! A request therefore changes only small pages. The large pages of a day are rewritten once per hour.

use super::layout::Layout;
use super::page::{self, Cells, PageReader};
use super::table::{self, Pages, Place, corrupt_page};
use super::timeline::{Horizons, LENGTHS, LEVELS, period_start};
use crate::db::{Database, DbTransaction};
use base::clock::MINUTE_US;
use jobs::{Job, Jobs, Schedule, blocking};
use std::collections::BTreeMap;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(30);
/// The size of the inbox pages that one transaction moves, which limits its duration and memory.
const INBOX_BYTES_MAX: u64 = 2 << 20;
/// The number of minutes for which a finished period stays pending, because its last requests are still running.
const GRACE_MINUTES: u64 = 5;
/// The coarsest level whose finished periods take data directly from the inbox, which is the hour. A backlog then needs
/// no transaction for each of its periods. The pages of a day are too large to rewrite for each part of the inbox.
const DIRECT_LEVEL_MAX: usize = 2;

/// The pages that are about to be added to one place, by shard.
type Additions = BTreeMap<u64, Vec<Vec<u8>>>;

/// Starts the job that compacts the statistics. It is safe to run on every node.
pub fn start_compaction(jobs: &Jobs, database: Database) {
    let schedule = Schedule::every(INTERVAL).first_after(INTERVAL);
    jobs.schedule(Job::new("stats-compaction").needs_database(), schedule, database, |database| {
        Box::pin(async move { Ok(compact(database, base::clock::wall_us() / MINUTE_US).await?) })
    });
}

/// Empties the inbox, and settles the periods that have finished at the minute `now`.
pub(super) async fn compact(database: &Database, now: u64) -> Result<(), sqlx::Error> {
    while drain_inbox(database, now).await? {}
    for (level, length) in LENGTHS.into_iter().enumerate().skip(1) {
        let end = (now + 1).saturating_sub(length + GRACE_MINUTES);
        let due = table::pending(&mut database.begin_reading().await?, level, end).await?;
        for place in due {
            settle(database, place).await?;
        }
    }
    Ok(())
}

/// Moves a part of the inbox into pages. Returns whether the inbox may have more.
async fn drain_inbox(database: &Database, now: u64) -> Result<bool, sqlx::Error> {
    let mut tx = database.begin().await?;
    let horizons = table::lock(&mut tx).await?;
    let inbox = table::take_inbox(&mut tx, INBOX_BYTES_MAX).await?;
    let is_full = inbox.iter().map(|page| page.len() as u64).sum::<u64>() >= INBOX_BYTES_MAX;
    let places = blocking::run(move || distribute(&inbox, horizons, now)).await.ok_or_else(corrupt_page)?;
    let occupied = table::occupied(&mut tx, &places.keys().copied().collect::<Vec<_>>()).await?;
    let (known, new): (Vec<_>, Vec<_>) = places.into_iter().partition(|(place, _)| occupied.contains(place));
    for (place, pages) in known {
        add(&mut tx, place, pages).await?;
    }
    let merge_new = move || new.into_iter().map(|(place, pages)| Some((place, merge(pages, Pages::new())?))).collect();
    let new: Option<Vec<(Place, Pages)>> = blocking::run(merge_new).await;
    table::insert(&mut tx, new.ok_or_else(corrupt_page)?).await?;
    tx.commit().await.map(|()| is_full)
}

/// Splits pages of the inbox into the pages of every layout at the minute `now`.
fn distribute(inbox: &[Vec<u8>], horizons: Horizons, now: u64) -> Option<BTreeMap<Place, Additions>> {
    let merged = page::merge(inbox)?;
    let merged = PageReader::open(&merged)?;
    let mut places: BTreeMap<Place, Additions> = BTreeMap::new();
    for layout in Layout::ALL {
        let mut pages: BTreeMap<(u64, u64), Cells<'_>> = BTreeMap::new();
        for cell in merged.labeled_cells() {
            let (labels, measures) = cell?;
            let (shard, projection) = layout.project(labels);
            pages.entry((labels.minute, shard)).or_default().add(projection, measures)?;
        }
        for ((minute, shard), cells) in pages {
            let page = cells.encode()?;
            for place in inbox_destinations(layout, minute, horizons, now) {
                places.entry(place).or_default().entry(shard).or_default().push(page.clone());
            }
        }
    }
    Some(places)
}

/// Returns where the inbox's data of `minute` goes. It skips the pending pages of short periods that have finished.
fn inbox_destinations(layout: Layout, minute: u64, horizons: Horizons, now: u64) -> Vec<Place> {
    let mut places: Vec<Place> = destinations(0, layout, minute, horizons).collect();
    let is_due = |place: &mut Place| {
        place.level <= DIRECT_LEVEL_MAX && place.minute + LENGTHS[place.level] + GRACE_MINUTES <= now
    };
    // The pending place is last.
    while let Some(due) = places.pop_if(is_due) {
        places.extend(destinations(due.level, layout, due.minute, horizons));
    }
    places
}

/// Returns where the data of a period at `level` goes: to the level's settled pages unless they have expired, and to
/// the pending pages of the next level.
fn destinations(level: usize, layout: Layout, minute: u64, horizons: Horizons) -> impl Iterator<Item = Place> {
    let settled = (minute >= horizons.0[level]).then_some(Place { level, is_pending: false, layout, minute });
    let next = (level + 1 < LEVELS).then(|| Place {
        level: level + 1,
        is_pending: true,
        layout,
        minute: period_start(level + 1, minute),
    });
    settled.into_iter().chain(next)
}

/// Moves the pending pages at `place` to their destinations. Another node may have moved them already.
async fn settle(database: &Database, place: Place) -> Result<(), sqlx::Error> {
    let mut tx = database.begin().await?;
    let horizons = table::lock(&mut tx).await?;
    let pages = table::take(&mut tx, place).await?;
    let pages: Additions = pages.into_iter().map(|(shard, page)| (shard, vec![page])).collect();
    for destination in destinations(place.level, place.layout, place.minute, horizons) {
        add(&mut tx, destination, pages.clone()).await?;
    }
    tx.commit().await
}

/// Adds `pages` to the pages that are stored at `place`.
async fn add(tx: &mut DbTransaction, place: Place, pages: Additions) -> Result<(), sqlx::Error> {
    let stored = table::read(tx, place, pages.keys().copied().collect()).await?;
    let merged = blocking::run(move || merge(pages, stored)).await.ok_or_else(corrupt_page)?;
    table::write(tx, place, merged).await
}

fn merge(additions: Additions, mut stored: Pages) -> Option<Pages> {
    let merge_shard = |(shard, added): (u64, Vec<Vec<u8>>)| {
        let mut pages: Vec<Vec<u8>> = stored.remove(&shard).into_iter().chain(added).collect();
        Some((shard, if pages.len() == 1 { pages.pop()? } else { page::merge(&pages)? }))
    };
    additions.into_iter().map(merge_shard).collect()
}
