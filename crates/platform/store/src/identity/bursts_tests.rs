//! Tests concurrent lookups of thousands of uncached keys against real PostgreSQL and Redis servers.

use super::*;
use crate::db::query_plans;
use support::{PostgresServer, RedisServer};

/// The number of keys. Many more would reach the lookup timeout in an unoptimized build on a busy machine.
const KEYS: usize = 4_000;

/// Returns the secret of the key with this number.
fn secret(number: usize) -> String {
    format!("tok_{number:043}")
}

/// Inserts the keys in the form in which the gateway would store them.
fn fill(server: &PostgresServer, database: &str) {
    let statements = format!(
        "INSERT INTO api_keys (id, key_hash, key_prefix, name, created_at) \
         SELECT decode(md5(i::text), 'hex'), sha256(convert_to('tok_' || lpad(i::text, 43, '0'), 'UTF8')), 'tok_00000000', 'burst ' || i, i \
         FROM generate_series(0, {KEYS} - 1) AS i; \
         INSERT INTO token_metadata (token_hash, tier, priority, priority_ceiling, created_at, updated_at) \
         SELECT key_hash, 'standard', 5, 5, 1, 1 FROM api_keys; ANALYZE"
    );
    server.sql(database, &statements).unwrap();
}

async fn all_at_once(identity: &Identity) -> usize {
    let lookups: Vec<_> = (0..KEYS)
        .map(|number| {
            let identity = identity.clone();
            tokio::spawn(async move { identity.lookup(&secret(number)).await })
        })
        .collect();
    let mut served = 0;
    for lookup in lookups {
        served += usize::from(lookup.await.unwrap().is_ok());
    }
    served
}

#[tokio::test]
#[ignore = "long"]
async fn concurrent_key_lookups_are_batched() {
    let postgres = PostgresServer::start().unwrap();
    let redis = RedisServer::start().unwrap();
    let options = Options {
        database_url: postgres.create_database("burst").unwrap(),
        redis_url: redis.url(),
        snapshot: None,
        snapshot_refresh: Duration::from_secs(300),
        cache_ttl: Duration::from_secs(600),
        keys_in_memory: KEYS,
        migration_gate: None,
        mode: KeyMode::FailClosed,
        jobs: jobs::Jobs::default(),
    };
    let identity = Identity::start(options.clone()).await.unwrap();
    fill(&postgres, "burst");
    assert_eq!(all_at_once(&identity).await, KEYS);
    let batches = query_plans::count_matching("WHERE key_hash IN");
    assert!((1..=KEYS / lookup_coalescing::BATCH_MAX + 5).contains(&batches), "{batches} questions");
    let counts = identity.lookup_counts();
    let count = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
    assert_eq!((count(&counts.sql_hit), count(&counts.sql_error), count(&counts.redis_error)), (KEYS as u64, 0, 0));
    assert!(!identity.stores_are_down() && !identity.database_is_down());

    // All keys are written to Redis, and a node with an empty cache reads them from there.
    let told = async {
        while redis.key_count().unwrap() < KEYS as u64 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), told).await.unwrap();
    let other = Identity::start(options).await.unwrap();
    assert_eq!(all_at_once(&other).await, KEYS);
    assert_eq!((count(&other.lookup_counts().redis_hit), count(&other.lookup_counts().sql_hit)), (KEYS as u64, 0));
}
