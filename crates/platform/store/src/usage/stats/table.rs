//! SQL storage for statistics: the inbox, the pages of each level, and the time at which each level starts.

use super::layout::Layout;
use super::timeline::{Horizons, LEVELS, Run};
use crate::db::DbTransaction;
use crate::db::sql::{Row, Value, decode_error, dynamic_sql, sql};
use std::collections::{BTreeMap, BTreeSet};

/// The `tier` of pending pages is their level plus this number. The `tier` of settled pages is their level.
const PENDING: u64 = 8;

/// The pages of one period and layout, by shard.
pub(super) type Pages = BTreeMap<u64, Vec<u8>>;

/// The address of the pages of one period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) level: usize,
    /// Whether the pages are pending. Their content is in the settled pages of all finer levels, but not yet in the
    /// settled pages of this level or any coarser level.
    pub(super) is_pending: bool,
    pub(super) layout: Layout,
    /// The first minute of the period.
    pub(super) minute: u64,
}

impl Place {
    fn key(self) -> [Value; 3] {
        [tier(self.level, self.is_pending), self.layout as u64, self.minute].map(Value::from)
    }
}

fn tier(level: usize, is_pending: bool) -> u64 {
    level as u64 + if is_pending { PENDING } else { 0 }
}

pub(super) fn corrupt_page() -> sqlx::Error {
    decode_error("page", "has statistics that are corrupt or were written by a newer release")
}

fn page(row: &Row) -> Result<Vec<u8>, sqlx::Error> {
    row.optional_blob("page")?.ok_or_else(corrupt_page)
}

fn by_shard(rows: &[Row]) -> Result<Pages, sqlx::Error> {
    rows.iter().map(|row| Ok((row.unsigned("shard")?, page(row)?))).collect()
}

/// Returns a SQL condition on `shard` with placeholders from `$first`, and the values to bind. The list is padded to a
/// power of two, which keeps the number of prepared statements small.
fn shard_condition(shards: impl Iterator<Item = u64>, first: usize) -> (String, Vec<Value>) {
    let mut values: Vec<Value> = shards.map(Value::from).collect();
    values.resize(values.len().next_power_of_two(), Value::from(-1_i64));
    let placeholders: Vec<String> = (first..first + values.len()).map(|index| format!("${index}")).collect();
    (format!("AND shard IN ({})", placeholders.join(", ")), values)
}

/// Blocks other transactions from changing pages and horizons until this transaction ends, and returns the horizons.
pub(super) async fn lock(tx: &mut DbTransaction) -> Result<Horizons, sqlx::Error> {
    if let DbTransaction::Postgres(_) = tx {
        // In SQLite, every writer already holds the only write lock.
        tx.run(sql("SELECT pg_advisory_xact_lock(8102640159)")).await?;
    }
    horizons(tx).await
}

pub(super) async fn horizons(tx: &mut DbTransaction) -> Result<Horizons, sqlx::Error> {
    let rows = tx.fetch_all(sql("SELECT first_minute FROM stats_levels ORDER BY level")).await?;
    let minutes = rows.iter().map(|row| row.unsigned("first_minute")).collect::<Result<Vec<_>, _>>()?;
    minutes.try_into().map(Horizons).map_err(|_| decode_error("level", "is missing from the table stats_levels"))
}

pub(super) async fn set_horizons(tx: &mut DbTransaction, horizons: Horizons) -> Result<(), sqlx::Error> {
    for (level, minute) in (0_u64..).zip(horizons.0) {
        tx.run(sql("UPDATE stats_levels SET first_minute = $2 WHERE level = $1").bind(level).bind(minute)).await?;
    }
    Ok(())
}

/// Returns the time before which usage records are not in the statistics, in microseconds since the Unix epoch.
pub(super) async fn start_us(tx: &mut DbTransaction) -> Result<u64, sqlx::Error> {
    let row = tx.fetch_optional(sql("SELECT started_at FROM stats_start")).await?;
    row.map_or(Ok(0), |row| row.unsigned("started_at"))
}

pub(super) async fn add_to_inbox(tx: &mut DbTransaction, page: &[u8]) -> Result<(), sqlx::Error> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|error| std::io::Error::other(error.to_string()))?;
    let insert = sql("INSERT INTO stats_inbox (id, bytes, page) VALUES ($1, $2, $3)");
    tx.run(insert.bind(id).bind(page.len() as u64).bind(page)).await.map(drop)
}

pub(super) async fn read_inbox(tx: &mut DbTransaction) -> Result<Vec<Vec<u8>>, sqlx::Error> {
    tx.fetch_all(sql("SELECT page FROM stats_inbox")).await?.iter().map(page).collect()
}

/// Removes and returns pages from the inbox until their size reaches `bytes_max`.
pub(super) async fn take_inbox(tx: &mut DbTransaction, bytes_max: u64) -> Result<Vec<Vec<u8>>, sqlx::Error> {
    let take = "DELETE FROM stats_inbox WHERE id IN (SELECT id FROM \
                (SELECT id, sum(bytes) OVER (ORDER BY id) - bytes AS earlier FROM stats_inbox) AS sizes \
                WHERE earlier < $1) RETURNING page";
    tx.fetch_all(sql(take).bind(bytes_max)).await?.iter().map(page).collect()
}

/// Returns the stored pages at `place` whose shard is in `shards`.
pub(super) async fn read(tx: &mut DbTransaction, place: Place, shards: Vec<u64>) -> Result<Pages, sqlx::Error> {
    let (condition, shards) = shard_condition(shards.into_iter(), 4);
    let text =
        format!("SELECT shard, page FROM stats_pages WHERE tier = $1 AND layout = $2 AND minute = $3 {condition}");
    by_shard(&tx.fetch_all(dynamic_sql(text).bind_all(place.key()).bind_all(shards)).await?)
}

/// Removes and returns all pages at `place`.
pub(super) async fn take(tx: &mut DbTransaction, place: Place) -> Result<Pages, sqlx::Error> {
    let take = sql("DELETE FROM stats_pages WHERE tier = $1 AND layout = $2 AND minute = $3 RETURNING shard, page");
    by_shard(&tx.fetch_all(take.bind_all(place.key())).await?)
}

/// Stores `pages` at `place`, replacing the pages of the same shards.
pub(super) async fn write(tx: &mut DbTransaction, place: Place, pages: Pages) -> Result<(), sqlx::Error> {
    let mut pages = pages.into_iter();
    while pages.len() > 0 {
        // Powers of two keep the number of prepared statements small.
        let count = 1 << pages.len().ilog2();
        let row = |row: usize| format!("($1, $2, $3, ${}, ${}, ${})", 3 * row + 4, 3 * row + 5, 3 * row + 6);
        let insert = dynamic_sql(format!(
            "INSERT INTO stats_pages (tier, layout, minute, shard, bytes, page) VALUES {} \
             ON CONFLICT (tier, layout, minute, shard) DO UPDATE SET bytes = excluded.bytes, page = excluded.page",
            (0..count).map(row).collect::<Vec<_>>().join(", ")
        ));
        let insert = pages.by_ref().take(count).fold(insert.bind_all(place.key()), |insert, (shard, page)| {
            insert.bind(shard).bind(page.len() as u64).bind(Value::Bytes(Some(page)))
        });
        tx.run(insert).await?;
    }
    Ok(())
}

/// Stores pages at places that have none yet.
pub(super) async fn insert(tx: &mut DbTransaction, places: Vec<(Place, Pages)>) -> Result<(), sqlx::Error> {
    let rows = places.into_iter().flat_map(|(place, pages)| {
        pages.into_iter().map(move |(shard, page)| {
            let [tier, layout, minute] = place.key();
            [tier, layout, minute, shard.into(), (page.len() as u64).into(), Value::Bytes(Some(page))]
        })
    });
    tx.insert_rows("stats_pages (tier, layout, minute, shard, bytes, page)", rows.collect()).await
}

/// Returns those of `places` that have pages. `places` must be sorted.
pub(super) async fn occupied(tx: &mut DbTransaction, places: &[Place]) -> Result<BTreeSet<Place>, sqlx::Error> {
    let mut found = BTreeSet::new();
    for group in places.chunk_by(|a, b| (a.level, a.is_pending, a.layout) == (b.level, b.is_pending, b.layout)) {
        let query = sql("SELECT DISTINCT minute FROM stats_pages \
                         WHERE tier = $1 AND layout = $2 AND minute >= $3 AND minute <= $4");
        for row in tx.fetch_all(query.bind_all(group[0].key()).bind(group[group.len() - 1].minute)).await? {
            found.insert(Place { minute: row.unsigned("minute")?, ..group[0] });
        }
    }
    Ok(found)
}

/// Returns the places of the pending pages at `level` whose period starts before `end`, oldest first.
pub(super) async fn pending(tx: &mut DbTransaction, level: usize, end: u64) -> Result<Vec<Place>, sqlx::Error> {
    let query = sql("SELECT DISTINCT minute, layout FROM stats_pages WHERE tier = $1 AND minute < $2 ORDER BY 1, 2");
    let place = |row: &Row| {
        let number = row.unsigned("layout")?;
        let layout = Layout::ALL.into_iter().find(|layout| *layout as u64 == number).ok_or_else(corrupt_page)?;
        Ok(Place { level, is_pending: true, layout, minute: row.unsigned("minute")? })
    };
    tx.fetch_all(query.bind(tier(level, true)).bind(end)).await?.iter().map(place).collect()
}

/// Returns the rows of `run`, which [`StoredPage::read`] reads: its settled pages, and the pending pages of its own and
/// all finer levels. `shards` is `None` for all shards.
pub(super) async fn read_run(
    tx: &mut DbTransaction,
    run: &Run,
    layout: Layout,
    shards: Option<&BTreeSet<u64>>,
) -> Result<Vec<Row>, sqlx::Error> {
    // Level 0 has the inbox instead of pending pages, so its slot is free for the settled pages.
    let tiers: [u64; LEVELS] = std::array::from_fn(|level| match (1..=run.level).contains(&level) {
        true => tier(level, true),
        false => tier(run.level, false),
    });
    let (condition, shards) = shards.map(|shards| shard_condition(shards.iter().copied(), 9)).unwrap_or_default();
    let query = dynamic_sql(format!(
        "SELECT minute, shard, page FROM stats_pages WHERE tier IN ($1, $2, $3, $4, $5) AND layout = $6 \
         AND minute >= $7 AND minute < $8 {condition}"
    ));
    let query = query.bind_all(tiers.map(Value::from)).bind(layout as u64);
    tx.fetch_all(query.bind(run.minutes.start).bind(run.minutes.end).bind_all(shards)).await
}

/// A page in a row of [`read_run`].
pub(super) struct StoredPage<'a> {
    pub(super) minute: u64,
    pub(super) shard: u64,
    pub(super) page: &'a [u8],
}

impl<'a> StoredPage<'a> {
    pub(super) fn read(row: &'a Row) -> Result<Self, sqlx::Error> {
        Ok(Self { minute: row.unsigned("minute")?, shard: row.unsigned("shard")?, page: row.blob("page")? })
    }
}
