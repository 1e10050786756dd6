//! Who may call: API keys, from the presented string to a [`Caller`]. First step of the main path.
//!
//! Limits are only carried here; the ledger holds their use. Memory is asked first, then the [`layers`] behind it.

mod access;
mod admin_settings;
mod batches;
mod breaker;
#[cfg(test)]
mod bursts_tests;
mod cache;
mod caller;
mod counts;
mod delegation;
mod directory;
mod directory_tables;
mod key;
mod layers;
mod limit_table;
mod limits;
mod model_quotas;
mod money;
mod payers;
mod people;
mod record;
mod redis;
mod reports;
mod round_trip;
mod scopes;
mod secret;
mod session_terms;
mod snapshot;
mod soft;
mod store;
mod tag;
mod time_zone;
mod upkeep;
mod vouched;

pub use access::{ConsoleSession, SignInSecret, UserTies};
pub use admin_settings::AdminSettings;
pub use caller::{Caller, CallerDetails, ModelPatterns, Tier};
pub use counts::LookupCounts;
pub use delegation::Delegation;
pub use key::{Key, KeyChange, KeyRef, NAME_CHARS_MAX, NewKey, Source};
pub use layers::Verdicts;
pub use limit_table::{LIMITS, LimitRow, quota_rows};
pub use limits::{LIMIT_MAX, Limits, LimitsChange};
pub use model_quotas::ModelQuotas;
pub use money::nano_usd;
pub use money::{Amount, Dollars};
pub use payers::{PayerError, TEAM_HEADER};
pub use people::{MemberKeys, MemberKeysChange, NewOwner, Owner, OwnerChange, OwnerRef};
pub use scopes::{Role, RouteGroup, Scopes};
pub use secret::{KeyHash, Secret};
pub use session_terms::SessionTerms;
pub use soft::{SoftQuotas, parse_quota, quota_name};
pub use store::{
    Actor, AuditEvent, ListPage, ListPriceSetting, Once, PAGE, Profile, StoreError, StoredPrice, Taken, TakenKey,
    TakenOwner,
};
pub use time_zone::ZoneName;
pub use vouched::{Issuers, KeyExpiry, SignInRejection, Vouched};

pub use key::{hashed_origin, parse_id};
pub use reports::Size;
pub use store::{DayUse, Extra, LedgerChange, ModelsOwner, OutboxRow, OutsideChange};
pub use tag::{TAG_CHARS_MAX, WrongTag, read_tag};

use crate::config::{KeyMode, RedisServers};
use crate::db::{Database, DatabaseError, Schema};
use breaker::Breaker;
use cache::{Cache, CacheVerdict};
use futures_util::future::BoxFuture;
use jobs::Jobs;
use layers::{Answer, Layers, jittered};
use ledger::model::{BucketLimit, Priority, QuotaLimit, QuotaWindow, Quotas, Rate, Scope, ScopeKind, TenantLimits};
use redis::Redis;
use sha2::{Digest, Sha256};
use snapshot::Snapshot;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, RwLock};
use std::time::Duration;
use store::Store;
use vouched::Tokens;

const ASK_AGAIN_MAX: usize = 3;
/// The time for which Redis can be unresponsive before it counts as down. The breaker adds an allowance for the measured round trip.
const REDIS_MAX: Duration = Duration::from_millis(50);
/// The same for PostgreSQL.
const SQL_MAX: Duration = Duration::from_millis(150);
/// The embedded database is no other machine that could hang; it may only be slow, on a disk that is.
const EMBEDDED_MAX: Duration = Duration::from_secs(5);
/// How long a lookup waits at all, while the stores answer others.
const LOOKUP_MAX: Duration = Duration::from_secs(5);
const LOOKUP_STEPS: u32 = 20;
/// The time for which a result from stale memory or the snapshot is cached before the stores are queried again.
const UNCONFIRMED_US: u64 = 1_000_000;

/// What a key that nobody can check may use under `fail_open`: of this class, so many tokens in a request and in a day,
/// and so many requests a second from its client's address.
const OPEN_TIER: Tier = Tier::External;
const OPEN_REQUEST_TOKENS: u64 = 100;
const OPEN_DAY_TOKENS: u64 = 1_000;
const OPEN_ADDRESS_RPS: u64 = 10;
pub(crate) const FAIL_OPEN: &str = "identity_fail_open";

/// Why a presented key does not make a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// No reachable store knows it.
    #[error("unknown api key")]
    Unknown,
    /// It was taken back.
    #[error("revoked api key")]
    Revoked,
    /// Its time is over.
    #[error("expired api key")]
    Expired,
    /// It is a token that is not believed, and why.
    #[error("the token is refused: {0}")]
    Token(&'static str),
    /// No store answered, so that nobody can say whether it is good.
    #[error("no key store can be reached")]
    StoresDown,
}

/// What a lookup says.
pub type Lookup = Result<Arc<Caller>, LookupError>;

/// Where keys are.
#[derive(Clone, Debug)]
pub struct Options {
    /// The database: `sqlite:PATH` or `postgres://..`.
    pub database_url: String,
    /// Redis, one server or a cluster; empty for none.
    pub redis_url: String,
    /// The file of the snapshot; none keeps none.
    pub snapshot: Option<PathBuf>,
    /// How often the snapshot is refreshed.
    pub snapshot_refresh: Duration,
    /// How long memory and Redis believe what the database said.
    pub believed: Duration,
    /// How many keys memory keeps, those used last.
    pub keys_in_memory: usize,
    /// What happens to keys that nobody can check.
    pub mode: KeyMode,
    /// The job runner that monitors the stores.
    pub jobs: Jobs,
}

/// Looks up who calls. Clones share everything.
#[derive(Clone)]
pub struct Identity {
    inner: Arc<Inner>,
}

struct Inner {
    cache: Cache,
    layers: Arc<Layers>,
    mode: KeyMode,
    tokens: Tokens,
    payers: payers::Payers,
    jobs: Jobs,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").field("remembered", &self.remembered()).finish_non_exhaustive()
    }
}

impl Identity {
    /// Opens a database alone: no Redis, no snapshot.
    ///
    /// # Errors
    /// See [`DatabaseError`].
    pub async fn open(database_url: &str) -> Result<Self, DatabaseError> {
        Self::start(Options {
            database_url: database_url.to_owned(),
            redis_url: String::new(),
            snapshot: None,
            snapshot_refresh: Duration::from_secs(300),
            believed: Duration::from_secs(60),
            keys_in_memory: 10_000,
            mode: KeyMode::FailClosed,
            jobs: Jobs::default(),
        })
        .await
    }

    /// Opens every layer and keeps them in order from then on. Redis and Postgres may be down; they are asked once they
    /// answer.
    ///
    /// # Errors
    /// See [`DatabaseError`].
    pub fn start(options: Options) -> BoxFuture<'static, Result<Self, DatabaseError>> {
        Box::pin(async move {
            let embedded = options.database_url.starts_with("sqlite:");
            let redis = match options.redis_url.as_str() {
                "" => None,
                url => Some(Redis::new(RedisServers::parse(url).ok_or(DatabaseError::Redis)?)),
            };
            let snapshot = options.snapshot.as_ref().map(|path| (path, Snapshot::load(path)));
            let snapshot = match snapshot {
                Some((path, Err(error))) => {
                    tracing::warn!(path = %path.display(), %error, "the snapshot of keys cannot be used");
                    None
                }
                Some((_, Ok(snapshot))) => snapshot,
                None => None,
            };
            let database =
                Database::open_as(&options.database_url, Schema::GATEWAY, snapshot.is_some(), &options.jobs).await?;
            let layers = Arc::new(Layers {
                redis: redis.map(|redis| (redis, Breaker::new("redis", REDIS_MAX))),
                redis_refused: AtomicBool::new(false),
                durable: Store::new(database.clone()),
                sql: Breaker::new("database", if embedded { EMBEDDED_MAX } else { SQL_MAX }),
                snapshot: RwLock::new(Arc::new(snapshot.unwrap_or_default())),
                snapshot_path: options.snapshot,
                verdicts: OnceLock::new(),
                counts: LookupCounts::default(),
                believed: options.believed,
                reports: Arc::default(),
                asked: layers::RunningQueries::default(),
            });
            upkeep::start_probes(&options.jobs, &layers);
            if database.is_prepared() {
                layers.sql.first_probe().await;
            }
            if let Some((_, breaker)) = &layers.redis {
                breaker.first_probe().await;
            }
            if layers.snapshot_path.is_some() {
                upkeep::start_snapshots(&options.jobs, layers.clone(), options.snapshot_refresh);
            }
            Ok(Self {
                inner: Arc::new(Inner {
                    cache: Cache::new(options.keys_in_memory),
                    layers,
                    mode: options.mode,
                    tokens: Tokens::default(),
                    payers: payers::Payers::default(),
                    jobs: options.jobs,
                }),
            })
        })
    }

    /// Returns the node's job runner.
    pub fn jobs(&self) -> &Jobs {
        &self.inner.jobs
    }

    /// Has what the ledger says of keys beat every store from now on.
    pub fn attach(&self, verdicts: Arc<dyn Verdicts>) {
        // A second ledger would be a mistake of the composition; the first one stays.
        let _ = self.inner.layers.verdicts.set(verdicts);
        self.drop_revoked();
    }

    /// To be called when the ledger has revoked something, or knows newer limits: drops what memory should not believe
    /// any more.
    pub fn drop_revoked(&self) {
        let layers = &self.inner.layers;
        self.inner.cache.sift(|hash, caller| {
            let scopes = [
                Some(Scope { kind: ScopeKind::Key, id: caller.key_id }),
                caller.user.map(|id| Scope { kind: ScopeKind::User, id }),
                caller.team.map(|id| Scope { kind: ScopeKind::Team, id }),
            ];
            let scopes: Vec<Scope> = scopes.into_iter().flatten().collect();
            if layers.is_revoked(hash, &scopes) {
                CacheVerdict::Gone
            } else if layers.is_outdated(caller) {
                CacheVerdict::Stale
            } else {
                CacheVerdict::Good
            }
        });
    }

    /// The database, which usage rows go to as well.
    pub fn database(&self) -> &Database {
        self.inner.layers.durable.database()
    }

    /// Looks in memory only: `None` means that [`Identity::lookup`] has to ask a store.
    pub fn lookup_cached(&self, presented: &str) -> Option<Lookup> {
        let hash = match KeyHash::of_well_formed(presented) {
            Some(hash) => hash,
            None if vouched::is_token(presented) => match self.inner.tokens.key_of(presented)? {
                Ok(key) => key,
                Err(why) => return Some(Err(why)),
            },
            None => return Some(Err(LookupError::Unknown)),
        };
        self.in_memory(&hash)
    }

    /// Finds the caller of a presented key, in memory first. Dropping the future is fine.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub async fn lookup(&self, presented: &str) -> Lookup {
        let hash = match KeyHash::of_well_formed(presented) {
            Some(hash) => hash,
            None if vouched::is_token(presented) => match self.inner.tokens.key_of(presented) {
                Some(key) => key?,
                None => return self.lookup_token(presented).await,
            },
            None => return Err(LookupError::Unknown),
        };
        self.lookup_hash(hash).await
    }

    /// The same by what the stores keep of a key, for work that goes on without its client.
    ///
    /// # Errors
    /// See [`LookupError`].
    pub async fn lookup_hash(&self, hash: KeyHash) -> Lookup {
        if let Some(answer) = self.in_memory(&hash) {
            return answer;
        }
        self.look_further(hash).await
    }

    /// Asks for a key that is not in memory.
    fn look_further(&self, hash: KeyHash) -> BoxFuture<'_, Lookup> {
        Box::pin(async move {
            LookupCounts::add(&self.counts().lru_miss);
            let Inner { cache, layers, .. } = &*self.inner;
            let began_us = base::clock::boot_us();
            let flight = cache.join(hash);
            let answer = tokio::select! {
                biased;
                answer = flight.answer(self.ask(hash)) => Some(answer),
                () = breaker::steps(self.allow_for_distance(LOOKUP_MAX), LOOKUP_STEPS) => None,
            };
            let waited_us = base::clock::boot_us().saturating_sub(began_us);
            layers.counts.waited_us_max.fetch_max(waited_us, Ordering::Relaxed);
            answer.unwrap_or_else(|| layers.without_stores(&hash, cache, cache.since()).and_then(cache::in_force))
        })
    }

    /// The caller that a key makes which nobody can check: none under `fail_closed`. Counts the request.
    pub fn unchecked(&self, presented: &str, client: Option<IpAddr>) -> Option<Arc<Caller>> {
        if self.inner.mode == KeyMode::FailClosed {
            LookupCounts::add(&self.counts().mode_closed);
            return None;
        }
        LookupCounts::add(&self.counts().mode_open);
        tracing::warn!("an unknown key is served within the strict allowance: the key stores are down");
        let tenant = |id, requests, tokens_per_day: Option<u64>| TenantLimits {
            requests,
            quotas: Quotas::default().with(QuotaWindow::Day.tokens(), tokens_per_day.map(QuotaLimit::hard)),
            ..Limits::default().tenant(Scope { kind: ScopeKind::Key, id }, 1)
        };
        let key_id = derived_id(b"key", presented.as_bytes());
        let address = client.map_or_else(|| "unknown".to_owned(), |client| client.to_string());
        let rate = BucketLimit { rate: Rate::per_sec(OPEN_ADDRESS_RPS), burst: OPEN_ADDRESS_RPS };
        Some(Arc::new(Caller {
            key_id,
            key_name: "unchecked".into(),
            key_prefix: "unchecked".into(),
            user: None,
            team: None,
            tier: OPEN_TIER,
            priority: OPEN_TIER.priority(),
            ceiling: Priority(9),
            tenants: Arc::new([
                tenant(key_id, None, Some(OPEN_DAY_TOKENS)),
                tenant(derived_id(b"address", address.as_bytes()), Some(rate), None),
            ]),
            session: None,
            models: ModelPatterns::default(),
            scopes: Scopes::default(),
            role: None,
            expires_at: None,
            versions: [1, 0, 0],
            details: Default::default(),
            request_tokens_max: Some(OPEN_REQUEST_TOKENS),
            degraded: Some(FAIL_OPEN),
            pass: None,
        }))
    }

    /// Drops what memory knows of a key, at once and for good: an answer that a store gave before this call is not
    /// remembered either.
    pub fn forget(&self, key: &KeyHash) {
        self.inner.cache.forget(key);
    }

    /// How many callers memory knows; with the stores down these can still be served.
    pub fn remembered(&self) -> usize {
        self.inner.cache.len()
    }

    /// How many keys the snapshot has, and when it was taken, in microseconds of the wall clock.
    pub fn snapshot_size(&self) -> (usize, u64) {
        let snapshot = self.inner.layers.snapshot();
        (snapshot.len(), snapshot.taken_wall_us())
    }

    /// Whether no store of keys answers.
    pub fn stores_are_down(&self) -> bool {
        self.inner.layers.are_down()
    }

    /// Whether the database does not answer.
    pub fn database_is_down(&self) -> bool {
        self.inner.layers.sql.is_open()
    }

    /// Extends the timeout of a database operation by what the measured round trip can cost: a new connection and a transaction.
    pub fn allow_for_distance(&self, timeout: Duration) -> Duration {
        self.inner.layers.sql.allow_for_distance(timeout)
    }

    /// Why Redis is of no use now, if it is to be used.
    pub fn redis_trouble(&self) -> Option<&'static str> {
        self.inner.layers.redis_trouble()
    }

    /// Works with the database for as long as it is up, however long that takes.
    ///
    /// # Errors
    /// Those of the work, and [`sqlx::Error::PoolTimedOut`] when the database is down or falls silent.
    pub async fn while_up<T: Send>(
        &self,
        work: impl Future<Output = Result<T, sqlx::Error>> + Send,
    ) -> Result<T, sqlx::Error> {
        self.inner.layers.sql.while_up(work).await.unwrap_or(Err(sqlx::Error::PoolTimedOut))
    }

    /// What happens to keys that nobody can check.
    pub fn mode(&self) -> KeyMode {
        self.inner.mode
    }

    /// Whether any key can be served at all.
    pub fn can_serve(&self) -> bool {
        let known = || self.remembered() > 0 || self.snapshot_size().0 > 0;
        !self.stores_are_down() || self.inner.mode == KeyMode::FailOpen || known()
    }

    /// What lookups came to.
    pub fn counts(&self) -> &LookupCounts {
        &self.inner.layers.counts
    }

    fn in_memory(&self, hash: &KeyHash) -> Option<Lookup> {
        let answer = self.inner.cache.get(hash)?;
        LookupCounts::add(&self.counts().lru_hit);
        Some(answer)
    }

    /// Asks the stores until no key was forgotten meanwhile, then remembers what they say.
    async fn ask(&self, hash: KeyHash) -> Lookup {
        let (cache, layers) = (&self.inner.cache, &self.inner.layers);
        for _ in 1..ASK_AGAIN_MAX {
            let since = cache.since();
            let Answer { lookup, promote, is_unconfirmed } = layers.ask(&hash, cache, since).await;
            let believed = u64::try_from(jittered(layers.believed).as_micros()).unwrap_or(u64::MAX);
            if cache.remember(hash, since, &lookup, if is_unconfirmed { UNCONFIRMED_US } else { believed }) {
                if let Some(record) = promote {
                    let layers = Arc::clone(layers);
                    tokio::spawn(async move { layers.promote(hash, record).await });
                }
                return lookup.and_then(cache::in_force);
            }
        }
        let since = cache.since();
        layers.ask(&hash, cache, since).await.lookup.and_then(cache::in_force)
    }
}

/// The id of something that no store knows.
fn derived_id(kind: &[u8], of: &[u8]) -> [u8; 16] {
    let digest =
        Sha256::new().chain_update(b"unchecked ").chain_update(kind).chain_update([0]).chain_update(of).finalize();
    let mut id = [0; 16];
    id.copy_from_slice(&digest[..16]);
    id
}

#[cfg(test)]
mod tests;
