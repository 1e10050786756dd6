//! Counts requests that were rejected or could not reach a provider, and adds the counts to the usage totals. Such
//! requests have no usage record.
//!
//! Counting touches only memory. Every two seconds the counts go to the database as one batch with a random ID, so a
//! retry cannot add them twice. Counts that are still in memory when the process is killed are lost.

use super::month_close::lock_totals;
use super::period::QUARTER_US;
use super::tags::{self, OTHER};
use crate::db::Database;
use crate::db::sql::{Value, dynamic_sql, sql};
use base::clock::{DAY_US, wall_us};
use jobs::{Job, Jobs, Schedule};
use ledger::model::{KeyId, TeamId, UserId};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

const FLUSH_INTERVAL: Duration = Duration::from_secs(2);
/// The time in microseconds for which the database keeps the rows of a written batch of rejection counts. A retried
/// batch is recognized as a duplicate only during this time.
const RETENTION_US: u64 = DAY_US;
/// The maximum number of distinct (model, tag) pairs per API key and day. Clients choose these values and each pair
/// gets its own totals, so the number must be bounded. `LABELS_MAX` is the limit across all keys.
const LABELS_PER_KEY_MAX: usize = 200;
const LABELS_MAX: usize = 50_000;
/// The number of in-memory rejection counters above which detail is dropped to bound memory use. Beyond this number,
/// new rejections are grouped only by time, key, user and team. Beyond twice this number, they are grouped only by
/// time.
const PENDING_MAX: usize = 10_000;
/// The maximum number of rows in one statement; a power of two.
const STATEMENT_MAX: usize = 128;

const COLUMNS: &str = "batch_id, place, created_at, quarter, session_id, key_id, user_id, team_id, model, provider, tag, rejected, \
                       unreachable";

/// A request that was never sent to a provider and therefore has no usage record. It holds only the attributes that
/// usage reports group by. A field is `None` if the request ended before the value was known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct UnsentRequest {
    /// The ID of the API key.
    pub key: Option<KeyId>,
    /// The ID of the API key's user.
    pub user: Option<UserId>,
    /// The ID of the team that the request would have been billed to.
    pub team: Option<TeamId>,
    /// The ID of the request's agent session.
    pub session: Option<[u8; 16]>,
    /// The requested model. It is `None` if the gateway does not serve a model with that name, or if the request failed
    /// before its model was resolved.
    pub model: Option<Arc<str>>,
    /// The name of the target that the gateway could not connect to.
    pub provider: Option<Arc<str>>,
    /// The reporting tag that the request itself specified, as opposed to the tag of its API key.
    pub tag: Option<Arc<str>>,
}

/// The reason that a request was not sent to a provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnsentReason {
    /// The gateway rejected the request.
    Rejected,
    /// The gateway admitted the request but could not connect to the provider.
    Unreachable,
}

/// A node's in-memory counts of requests that were rejected or could not reach a provider. Clones share the counts.
#[derive(Clone, Debug, Default)]
pub struct Rejections(Arc<Mutex<PendingCounts>>);

/// The `(model name, reporting tag)` of a request.
type Labels = (Option<Arc<str>>, Option<Arc<str>>);

#[derive(Debug, Default)]
struct PendingCounts {
    /// The `[rejected, unreachable]` request counts, keyed by quarter-hour number and request attributes.
    counts: HashMap<(u64, UnsentRequest), [u64; 2]>,
    day: u64,
    labels: HashMap<KeyId, HashSet<Labels>>,
    label_count: usize,
}

/// A set of counts of unsent requests that is being written to the database in one transaction.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    id: [u8; 16],
    counts: Vec<((u64, UnsentRequest), [u64; 2])>,
    /// The time of the first attempt to commit this batch, in microseconds, or `None` before that attempt. If it is
    /// already set when the batch is retried, the counts may be in the database already.
    in_doubt_since_us: Option<u64>,
}

impl Rejections {
    /// Counts one request that was not sent to a provider for `reason`. `at_us` is its wall-clock time in microseconds.
    pub fn count(&self, mut request: UnsentRequest, reason: UnsentReason, at_us: u64) {
        let mut pending = self.0.lock();
        pending.limit_labels(&mut request, at_us / DAY_US);
        let mut entry = (at_us / QUARTER_US, request);
        if pending.counts.len() >= PENDING_MAX && !pending.counts.contains_key(&entry) {
            let UnsentRequest { key, user, team, .. } = entry.1;
            entry.1 = UnsentRequest { key, user, team, ..UnsentRequest::default() };
            if pending.counts.len() >= 2 * PENDING_MAX && !pending.counts.contains_key(&entry) {
                entry.1 = UnsentRequest::default();
            }
        }
        pending.counts.entry(entry).or_default()[reason as usize] += 1;
    }

    /// Starts the job that writes the counts to the database, with a final run at shutdown.
    pub fn start(self, jobs: &Jobs, database: Database) {
        let job = Job::new("rejection-counts").uses_database();
        let schedule = Schedule::every(FLUSH_INTERVAL).with_final_run();
        jobs.schedule(job, schedule, (self, database, None::<Batch>), |(rejections, database, batch)| {
            Box::pin(async move {
                if batch.is_some() {
                    rejections.flush(database, batch).await?;
                }
                Ok(rejections.flush(database, batch).await?)
            })
        });
    }

    /// Writes the pending rejection counts to the database. If `batch` holds a batch from a failed write, retries that
    /// batch instead. On failure, the unwritten batch is left in `batch` for the next call.
    async fn flush(&self, database: &Database, batch: &mut Option<Batch>) -> Result<(), sqlx::Error> {
        if batch.is_none() {
            *batch = self.take()?;
        }
        if let Some(batch) = batch {
            batch.write(database).await?;
        }
        *batch = None;
        Ok(())
    }

    pub(super) fn take(&self) -> std::io::Result<Option<Batch>> {
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(|error| std::io::Error::other(error.to_string()))?;
        let counts = std::mem::take(&mut self.0.lock().counts);
        Ok((!counts.is_empty()).then(|| Batch { id, counts: counts.into_iter().collect(), in_doubt_since_us: None }))
    }
}

impl PendingCounts {
    /// Replaces the request's model and tag with the placeholder `OTHER` if its API key, or all keys together, have
    /// used too many distinct (model, tag) pairs on `day`. This bounds the number of totals that clients can create.
    fn limit_labels(&mut self, request: &mut UnsentRequest, day: u64) {
        let Some(key) = request.key else {
            *request = UnsentRequest::default();
            return;
        };
        if day > self.day {
            self.day = day;
            self.labels.clear();
            self.label_count = 0;
        }
        let labels = (request.model.clone(), request.tag.clone());
        let known = self.labels.get(&key);
        if known.is_some_and(|known| known.contains(&labels)) {
            return;
        }
        if known.map_or(0, HashSet::len) >= LABELS_PER_KEY_MAX || self.label_count >= LABELS_MAX {
            for label in [&mut request.model, &mut request.tag].into_iter().flatten() {
                *label = OTHER.into();
            }
            return;
        }
        self.labels.entry(key).or_default().insert(labels);
        self.label_count += 1;
    }
}

impl Batch {
    pub(super) async fn write(&mut self, database: &Database) -> Result<(), sqlx::Error> {
        let now = wall_us();
        if self.in_doubt_since_us.is_some_and(|since| now.saturating_sub(since) > RETENTION_US / 2) {
            tracing::warn!("dropped some counts of rejected requests because they may already be in the database");
            return Ok(());
        }
        let mut tx = database.begin().await?;
        let untagged = self.counts.iter().map(|((_, request), _)| request).filter(|request| request.tag.is_none());
        let keys = untagged.filter_map(|request| request.key).collect();
        let tags = tags::load_key_tags(&mut tx, keys).await?;
        let closed = lock_totals(&mut tx).await?;
        let id = |id: Option<[u8; 16]>| Value::from(id.as_ref().map_or(&[][..], |id| &id[..]));
        let name = |name: Option<&Arc<str>>| Value::from(name.map_or("", |name| &**name));
        let mut place = 0;
        while place < self.counts.len() {
            // Powers of two keep the number of prepared statements small.
            let count = (1 << (self.counts.len() - place).ilog2()).min(STATEMENT_MAX);
            let mut query = dynamic_sql(insert_sql(count));
            for (at, ((quarter, request), counts)) in self.counts.iter().enumerate().skip(place).take(count) {
                let tag = request.tag.as_ref().or_else(|| tags.get(&request.key?));
                query = query
                    .bind(self.id)
                    .bind(at as u64)
                    .bind(now)
                    .bind(closed.clamp_to_open_month(quarter * QUARTER_US) / QUARTER_US)
                    .bind_all(
                        [
                            request.session,
                            request.key.map(|id| id.0),
                            request.user.map(|id| id.0),
                            request.team.map(|id| id.0),
                        ]
                        .map(id),
                    )
                    .bind_all([request.model.as_ref(), request.provider.as_ref(), tag].map(name))
                    .bind_all(counts.map(Value::from));
            }
            tx.run(query).await?;
            place += count;
        }
        // Each batch removes more old rows than it adds, but never enough to delay other writers.
        let old = sql("DELETE FROM usage_rejections WHERE (batch_id, place) IN \
                       (SELECT batch_id, place FROM usage_rejections WHERE created_at < $1 LIMIT $2)");
        tx.run(old.bind(now.saturating_sub(RETENTION_US)).bind(self.counts.len() as u64 + 1_000)).await?;
        self.in_doubt_since_us.get_or_insert(now);
        tx.commit().await
    }
}

fn insert_sql(rows: usize) -> String {
    let width = COLUMNS.split(", ").count();
    let row = |row: usize| (1..=width).map(|at| format!("${}", row * width + at)).collect::<Vec<_>>().join(", ");
    let values = (0..rows).map(row).collect::<Vec<_>>().join("), (");
    format!("INSERT INTO usage_rejections ({COLUMNS}) VALUES ({values}) ON CONFLICT (batch_id, place) DO NOTHING")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arbitrary_names_and_long_outages_do_not_grow_the_counts_without_limit() {
        let rejections = Rejections::default();
        let size_and_total = || {
            let batch = rejections.take().unwrap().unwrap();
            (batch.counts.len(), batch.counts.iter().map(|(_, counts)| counts[0]).sum::<u64>())
        };
        for key in [Some([1; 16]), None] {
            for number in 0..1_000 {
                let name = Some(Arc::from(number.to_string()));
                let request =
                    UnsentRequest { key: key.map(KeyId), model: name.clone(), tag: name, ..UnsentRequest::default() };
                rejections.count(request, UnsentReason::Rejected, 0);
            }
        }
        assert_eq!(size_and_total(), (LABELS_PER_KEY_MAX + 2, 2_000));
        for number in 0..30_000_u128 {
            let request = UnsentRequest { key: Some(KeyId(number.to_be_bytes())), ..UnsentRequest::default() };
            rejections.count(request, UnsentReason::Rejected, 0);
        }
        assert_eq!(size_and_total(), (2 * PENDING_MAX + 1, 30_000));
    }
}
