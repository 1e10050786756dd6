//! Records who created each piece of provider-side state, so that every node can reject another team's ID.
//!
//! Records are permanent, because a provider can keep state indefinitely and does not report when it is deleted.

use crate::db::sql::{Row, Value, dynamic_sql, sql_with_list};
use crate::identity::{Caller, Identity};
use jobs::{Job, Jobs, Schedule};
use lru::LruCache;
use model_types::Fingerprint;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The maximum time that a request waits for one query.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of concurrent queries, which leaves database connections free for API key lookups.
const QUERIES_MAX: usize = 4;
/// The maximum number of IDs in one query.
const QUERY_IDS_MAX: usize = 512;
/// The maximum number of records that wait for the database, which take about 100 MB.
const PENDING_MAX: usize = 1 << 20;
/// The maximum number of allowed IDs that a node keeps in memory, which take about 30 MB.
const ALLOWED_MAX: NonZeroUsize = NonZeroUsize::new(1 << 18).expect("the limit is not zero");
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The team, user, API key or marketplace buyer that owns state, in its stored form.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StateOwner(Arc<str>);

impl StateOwner {
    /// Returns the owner of state that was created outside the gateway, which every caller can use.
    pub fn everyone() -> Self {
        Self("".into())
    }

    /// Returns the owner of the state that `caller` creates: its team, else its user, else its key.
    pub fn for_caller(caller: &Caller) -> Self {
        Self::all_for(caller).next().expect("every caller has a key")
    }

    /// Returns the owners whose state `caller` can use. State stays with a team when a key leaves that team.
    fn all_for(caller: &Caller) -> impl Iterator<Item = Self> {
        // A buyer gets a new key with each pass.
        let buyer = caller.pass.as_ref().map(|pass| format!("buyer:{}", pass.buyer));
        let team = caller.team().map(|team| format!("team:{}", hex::encode(team)));
        // An application shares its state among its end users.
        let user = caller.user().filter(|_| caller.end_user_source().is_none());
        let user = user.map(|user| format!("user:{}", hex::encode(user)));
        let key = format!("key:{}", hex::encode(caller.key_id()));
        [buyer, team, user, Some(key)].into_iter().flatten().map(|name| Self(name.into()))
    }
}

/// The owner of one ID.
#[derive(Clone, Debug)]
pub struct OwnerRecord {
    /// The hash of the ID.
    pub id: Fingerprint,
    /// The owner to record.
    pub owner: StateOwner,
    /// Whether the provider can issue the same ID to several owners. Otherwise the first record is final.
    pub can_repeat: bool,
}

/// The IDs of a request that have an owner.
#[derive(Debug, Default)]
pub struct Ownership {
    /// The IDs that belong to the caller.
    pub own: BTreeSet<Fingerprint>,
    /// The IDs that belong only to others.
    pub foreign: BTreeSet<Fingerprint>,
}

/// The reason why a caller can use an ID.
#[derive(Clone, Copy, Debug)]
enum Access {
    Owner,
    /// The ID has no owner.
    Guest,
}

/// The store for the owners of provider-side state.
#[derive(Clone, Debug)]
pub struct StateOwners {
    identity: Identity,
    queries: Arc<Semaphore>,
    /// The records that could not be written yet.
    pending: Arc<Mutex<BTreeMap<Fingerprint, OwnerRecord>>>,
    /// The IDs that each owner has recently been allowed to use. An owner never loses access.
    allowed: Arc<Mutex<LruCache<(u64, StateOwner), Access>>>,
}

impl StateOwners {
    /// Creates a store that uses the database of `identity`.
    pub fn new(identity: Identity) -> Self {
        // A cache that starts unbounded does not allocate its capacity in advance.
        let mut allowed = LruCache::unbounded();
        allowed.resize(ALLOWED_MAX);
        let queries = Arc::new(Semaphore::new(QUERIES_MAX));
        Self { identity, queries, pending: Arc::default(), allowed: Arc::new(Mutex::new(allowed)) }
    }

    /// Returns which of `ids` belong to `caller`, and which to others. Only IDs that are new to this node are queried.
    ///
    /// # Errors
    /// Returns an error if the records cannot be read in time.
    pub async fn find(&self, caller: &Caller, ids: &[Fingerprint]) -> Result<Ownership, sqlx::Error> {
        let mut found = Ownership::default();
        if ids.is_empty() {
            return Ok(found);
        }
        let accepted: Vec<StateOwner> = StateOwner::all_for(caller).collect();
        for ids in ids.chunks(QUERY_IDS_MAX) {
            let mut unknown = Vec::new();
            for id in ids {
                match self.known_access(*id, &accepted) {
                    Some(Access::Owner) => _ = found.own.insert(*id),
                    Some(Access::Guest) => {}
                    None => unknown.push(*id),
                }
            }
            for (id, owners) in self.read(&unknown).await? {
                if let Some(owner) = accepted.iter().find(|owner| owners.contains(owner)) {
                    self.allowed.lock().put((id.0, owner.clone()), Access::Owner);
                    found.own.insert(id);
                } else if owners.iter().all(|owner| owner.0.is_empty()) {
                    // An owner is recorded before any client has the ID, so this result is final too.
                    self.allowed.lock().put((id.0, accepted[0].clone()), Access::Guest);
                } else {
                    found.foreign.insert(id);
                }
            }
        }
        Ok(found)
    }

    /// Returns the access that one of the `accepted` owners has to `id`, if this node has it in memory.
    fn known_access(&self, id: Fingerprint, accepted: &[StateOwner]) -> Option<Access> {
        if self.pending.lock().get(&id).is_some_and(|record| accepted.contains(&record.owner)) {
            return Some(Access::Owner);
        }
        let mut allowed = self.allowed.lock();
        accepted.iter().find_map(|owner| allowed.get(&(id.0, owner.clone())).copied())
    }

    /// Returns the owners of each of `ids`.
    async fn read(&self, ids: &[Fingerprint]) -> Result<BTreeMap<Fingerprint, Vec<StateOwner>>, sqlx::Error> {
        if ids.is_empty() {
            return Ok(BTreeMap::new());
        }
        // A record stops being pending once the database has it, so the pending records are read first.
        let pending = |id: &Fingerprint| Vec::from_iter(self.pending.lock().get(id).map(|record| record.owner.clone()));
        let mut owners: BTreeMap<_, _> = ids.iter().map(|id| (*id, pending(id))).collect();
        let text = "SELECT fingerprint, owner FROM state_owners WHERE fingerprint IN ({})";
        let query = sql_with_list(text, ids.iter().map(|id| id.0));
        for row in self.run(self.identity.database().fetch_all(query)).await? {
            let (id, owner) = read_record(&row)?;
            owners.entry(id).or_default().push(owner);
        }
        Ok(owners)
    }

    /// Lets `owner` use `id` on this node without a query. The provider does not store that item, so it needs no record.
    pub fn allow_unstored(&self, id: Fingerprint, owner: StateOwner) {
        self.allowed.lock().put((id.0, owner), Access::Owner);
    }

    /// Writes `records`. The provider has already billed their response, so a failed write is retried in the background.
    pub async fn record(&self, records: Vec<OwnerRecord>) {
        if self.write(&records).await.is_ok() {
            return;
        }
        let mut pending = self.pending.lock();
        if pending.len() >= PENDING_MAX {
            tracing::error!("too many owners of provider-side state are waiting for the database, so some are lost");
            return;
        }
        for record in records {
            pending.entry(record.id).or_insert(record);
        }
    }

    /// Starts the job that retries failed writes.
    pub fn start(&self, jobs: &Jobs) {
        let schedule = Schedule::every(RETRY_INTERVAL).with_final_run();
        jobs.schedule(Job::new("pending-state-owners").needs_database(), schedule, self.clone(), |store| {
            Box::pin(async move { Ok(store.write_pending().await?) })
        });
    }

    async fn write_pending(&self) -> Result<(), sqlx::Error> {
        loop {
            let records: Vec<OwnerRecord> = self.pending.lock().values().take(QUERY_IDS_MAX).cloned().collect();
            if records.is_empty() {
                return Ok(());
            }
            self.write(&records).await?;
            let mut pending = self.pending.lock();
            for record in records {
                pending.remove(&record.id);
            }
        }
    }

    async fn write(&self, records: &[OwnerRecord]) -> Result<(), sqlx::Error> {
        for records in records.chunks(QUERY_IDS_MAX) {
            let row = |at: usize| format!("(${}, ${}, ${})", 3 * at + 1, 3 * at + 2, 3 * at + 3);
            let rows: Vec<String> = (0..records.len()).map(row).collect();
            let values = records.iter().flat_map(|record| {
                [Value::from(record.id.0), Value::from(&*record.owner.0), Value::from(u64::from(record.can_repeat))]
            });
            let insert = dynamic_sql(format!(
                "INSERT INTO state_owners (fingerprint, owner) SELECT column1, column2 FROM (VALUES {}) AS added \
                 WHERE column3 = 1 OR NOT EXISTS (SELECT 1 FROM state_owners WHERE fingerprint = column1) \
                 ON CONFLICT DO NOTHING RETURNING fingerprint, owner",
                rows.join(", ")
            ));
            for row in self.run(self.identity.database().fetch_all(insert.bind_all(values))).await? {
                let (id, owner) = read_record(&row)?;
                self.allowed.lock().put((id.0, owner), Access::Owner);
            }
        }
        Ok(())
    }

    async fn run<T: Send>(&self, query: impl Future<Output = Result<T, sqlx::Error>> + Send) -> Result<T, sqlx::Error> {
        // The outage is reported elsewhere.
        if self.identity.database_is_down() {
            return Err(sqlx::Error::PoolTimedOut);
        }
        let running = async {
            let _permit = self.queries.acquire().await;
            self.identity.run_while_up(query).await
        };
        let outcome = tokio::time::timeout(self.identity.add_latency_allowance(TIMEOUT), running).await;
        let outcome = outcome.unwrap_or(Err(sqlx::Error::PoolTimedOut));
        outcome.inspect_err(|cause| tracing::warn!(%cause, "failed to access the owners of provider-side state"))
    }
}

fn read_record(row: &Row) -> Result<(Fingerprint, StateOwner), sqlx::Error> {
    Ok((Fingerprint(row.unsigned("fingerprint")?), StateOwner(row.text("owner")?.into())))
}
