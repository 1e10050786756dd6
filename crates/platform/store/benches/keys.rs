//! Benchmarks a store with a million keys: a cached lookup in under a microsecond (P2-LAYER-001), the size of the
//! snapshot, and the startup time with the snapshot and with the database.

#![expect(clippy::print_stdout, clippy::unwrap_used, reason = "a benchmark prints its results and panics on errors")]

use gateway_config::KeyMode;
use sha2::{Digest, Sha256};
use sqlx::sqlite::{SqliteConnectOptions, SqlitePool};
use std::hint::black_box;
use std::path::Path;
use std::time::Duration;
use store::identity::{Identity, Options};

const KEYS: u64 = 1_000_000;
/// The number of hot keys, which equals the capacity of the in-memory cache.
const HOT: usize = 10_000;
const LOOKUPS: usize = 1_000_000;
const START_MAX_US: u64 = 3_000_000;

fn secret(number: usize) -> String {
    format!("tok_{number:043}")
}

/// Fills the database with a million keys, of which the hot keys have known secrets.
async fn fill(path: &Path) {
    let pool = SqlitePool::connect_with(SqliteConnectOptions::new().filename(path)).await.unwrap();
    let mut change = pool.begin().await.unwrap();
    let keys = "INSERT INTO api_keys (id, key_hash, key_prefix, name, created_at)";
    for number in 0..HOT {
        sqlx::query(sqlx::AssertSqlSafe(format!("{keys} VALUES (randomblob(16), $1, 'tok_00000000', $2, $3)")))
            .bind(Sha256::digest(secret(number)).to_vec())
            .bind(format!("hot {number}"))
            .bind(number as i64)
            .execute(&mut *change)
            .await
            .unwrap();
    }
    let rest = KEYS - HOT as u64;
    for statement in [
        format!(
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rest}) \
             {keys} SELECT randomblob(16), randomblob(32), 'tok_12345678', 'service ' || i, i FROM n"
        ),
        "INSERT INTO token_metadata (token_hash, tier, priority, priority_ceiling, rps, quota_limit, created_at, updated_at) \
         SELECT key_hash, 'standard', 5, 5, 10, 1000000, 1, 1 FROM api_keys"
            .to_owned(),
    ] {
        sqlx::query(sqlx::AssertSqlSafe(statement)).execute(&mut *change).await.unwrap();
    }
    change.commit().await.unwrap();
    pool.close().await;
}

fn options(database_url: String, snapshot: &Path) -> Options {
    Options {
        database_url,
        redis_url: String::new(),
        snapshot: Some(snapshot.to_owned()),
        snapshot_refresh: Duration::from_secs(3_600),
        cache_ttl: Duration::from_secs(3_600),
        keys_in_memory: HOT,
        migration_gate: None,
        mode: KeyMode::FailClosed,
        jobs: jobs::Jobs::default(),
    }
}

/// Returns the resident memory of this process, in megabytes.
fn resident_mb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches("kB").trim().parse::<u64>().unwrap() / 1_024
}

fn main() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let database = dir.path().join("i.db");
        let snapshot = dir.path().join("keys.snapshot");
        let url = format!("sqlite:{}", database.display());
        Identity::open(&url).await.unwrap().database().close().await;
        fill(&database).await;

        let began_us = base::clock::boot_us();
        let identity = Identity::start(options(url.clone(), &snapshot)).await.unwrap();
        let with_database_us = base::clock::boot_us() - began_us;
        while identity.snapshot_stats().0 < usize::try_from(KEYS).unwrap() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let refresh_ms = (base::clock::boot_us() - began_us) / 1_000;
        hot(&identity).await;
        identity.database().close().await;
        drop(identity);

        // No database listens at this address, so only the snapshot is measured.
        let before = resident_mb();
        let began_us = base::clock::boot_us();
        let identity = Identity::start(options("postgres://127.0.0.1:9/none".into(), &snapshot)).await.unwrap();
        let with_snapshot_us = base::clock::boot_us() - began_us;
        assert_eq!(identity.snapshot_stats().0, usize::try_from(KEYS).unwrap());
        let file_mb = snapshot.metadata().unwrap().len() >> 20;
        let bytes = snapshot.metadata().unwrap().len() / KEYS + 4;
        let now = resident_mb();
        println!("a snapshot of {KEYS} keys: {bytes} bytes a key, {file_mb} MB on disk, {} MB more in use", now.saturating_sub(before));
        println!(
            "a start with {KEYS} keys: {} ms with their database, {} ms with their snapshot alone (aim: 3000); the snapshot is taken in {refresh_ms} ms",
            with_database_us / 1_000,
            with_snapshot_us / 1_000,
        );
        assert!(with_database_us.max(with_snapshot_us) < START_MAX_US);
        assert!(identity.lookup(&secret(7)).await.is_ok(), "served from the snapshot");
    });
}

/// Fills the in-memory cache with keys and measures round-robin lookups of those keys.
async fn hot(identity: &Identity) {
    let secrets: Vec<String> = (0..HOT).map(secret).collect();
    for secret in &secrets {
        identity.lookup(secret).await.unwrap();
    }
    let began_us = base::clock::boot_us();
    for number in 0..LOOKUPS {
        black_box(identity.lookup_cached(black_box(&secrets[number % HOT]))).unwrap().unwrap();
    }
    let nanos = (base::clock::boot_us() - began_us) * 1_000 / LOOKUPS as u64;
    println!(
        "a hot key, one of {HOT} in memory and {KEYS} in the store, is found in {nanos} ns, its SHA-256 included (aim: 1000)"
    );
    assert!(cfg!(debug_assertions) || nanos < 1_000, "{nanos} ns");
}
