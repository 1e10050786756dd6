//! A soak test that compresses a busy month into a short run.
//!
//! Three nodes serve hundreds of keys with sessions while keys are created and revoked, snapshots are taken and nodes
//! restart. A node's resource usage on the last days must match its usage on the first days. `make month` simulates 30
//! days, and the normal test run a few short ones.

use crate::rig::{GATEWAYD, report, sized_body};
use serde_json::json;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayClient, PostgresServer, RedisServer, clock};
use tokio::task::JoinSet;

const CALLERS: usize = 12;
/// The number of keys that are created each day. The same number are revoked.
const NEW_KEYS: usize = 10;
/// The number of sessions per key. They represent the key's last seven days, which the ledger retains, and are reused
/// repeatedly.
const SESSIONS: usize = 20;

/// The resource usage at the end of a day, as the maximum across the three nodes.
#[derive(Clone, Copy, Debug, Default)]
struct ResourceUsage {
    memory_mb: u64,
    disk_mb: u64,
    files: u64,
    /// The median response time.
    median_us: u64,
}

fn size_of(path: &Path) -> u64 {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| Some((entry.path(), entry.metadata().ok()?)))
        .map(|(path, about)| if about.is_dir() { size_of(&path) } else { about.len() })
        .sum()
}

fn measure_resources(cluster: &Cluster, mut took_us: Vec<u64>) -> ResourceUsage {
    took_us.sort_unstable();
    let max_over_nodes =
        |measure: &dyn Fn(&support::GatewayProcess) -> u64| cluster.nodes.iter().map(measure).max().unwrap();
    ResourceUsage {
        memory_mb: max_over_nodes(&|node| node.rss_kb().unwrap()) >> 10,
        disk_mb: max_over_nodes(&|node| size_of(node.data_dir())) >> 20,
        files: max_over_nodes(&|node| {
            std::fs::read_dir(format!("/proc/{}/fd", node.pid().unwrap())).unwrap().count() as u64
        }),
        median_us: took_us[took_us.len() / 2],
    }
}

/// Sends requests with one of the current keys until the day is over.
async fn run_client(
    clients: Vec<GatewayClient>,
    keys: Arc<Mutex<Vec<String>>>,
    took: Arc<Mutex<Vec<u64>>>,
    number: usize,
    failed: Arc<AtomicU64>,
) {
    for turn in number.. {
        let key = {
            let keys = keys.lock().unwrap();
            keys[turn * 7 % keys.len()].clone()
        };
        let client = clients[turn % clients.len()].with_key(&key);
        let session = format!("run-{}", turn / 100 % SESSIONS);
        let started = clock::boot_us();
        let response = client.chat_with(&sized_body("m", "x", 40), &[("x-tokligence-session", &session)]).await;
        match response {
            Ok(reply) if reply.status == 200 => took.lock().unwrap().push(clock::boot_us() - started),
            // The key was just revoked, or the node is restarting.
            _ => _ = failed.fetch_add(1, Ordering::Relaxed),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn node_resource_usage_stays_flat_over_a_busy_month() {
    let days: usize = std::env::var("DAYS").ok().and_then(|days| days.parse().ok()).unwrap_or(4);
    let duration = Duration::from_secs(if days < 10 { 3 } else { 20 });
    let postgres = PostgresServer::start().unwrap();
    let redis = RedisServer::start().unwrap();
    let builder = ClusterBuilder::new(GATEWAYD, 3)
        .pool("m", |pool| pool.rps(100_000))
        .set("identity.database_url", postgres.create_database("gateway").unwrap())
        .set("identity.redis_url", redis.url())
        .set("identity.snapshot_refresh_ms", 5_000)
        .set("cluster.snapshot_entries", 2_000)
        .set("usage.journal_keep_mb", 4)
        .counters_only();
    let mut cluster = builder.start().await.unwrap();
    let key = async |cluster: &Cluster, name: String| {
        let fields = json!({ "name": name, "tokens_per_day": 1_000_000_000, "session_tokens": 1_000_000, "sessions_per_day": 1_000_000 });
        cluster.clients[0].create_key(&fields).await.unwrap()
    };
    let mut first = Vec::new();
    for number in 0..10 * NEW_KEYS {
        first.push(key(&cluster, format!("day 0 {number}")).await);
    }
    let keys = Arc::new(Mutex::new(first));
    let mut all = Vec::new();
    report("| day | requests | not served | memory | disk | files | median |");
    for day in 1..=days {
        let took = Arc::new(Mutex::new(Vec::new()));
        let failed = Arc::new(AtomicU64::new(0));
        let mut callers = JoinSet::new();
        for number in 0..CALLERS {
            callers.spawn(run_client(cluster.clients.clone(), keys.clone(), took.clone(), number, failed.clone()));
        }
        for number in 0..NEW_KEYS {
            let new = key(&cluster, format!("day {day} {number}")).await;
            keys.lock().unwrap().push(new);
            let name = format!("day {} {number}", day.saturating_sub(10));
            let old = keys.lock().unwrap().remove(0);
            let revoked =
                cluster.clients[1].admin(reqwest::Method::DELETE, &format!("/keys/{name}"), None).await.unwrap();
            assert!(day <= 10 || revoked.0 < 300, "{name} {old}: {revoked:?}");
        }
        // Let the load run for the configured time.
        tokio::time::sleep(duration).await;
        callers.shutdown().await;
        let took = std::mem::take(&mut *took.lock().unwrap());
        let served = took.len();
        let now = measure_resources(&cluster, took);
        let ResourceUsage { memory_mb, disk_mb, files, median_us } = now;
        let failed = failed.load(Ordering::Relaxed);
        report(&format!("| {day} | {served} | {failed} | {memory_mb} MB | {disk_mb} MB | {files} | {median_us} us |"));
        assert!(served > 0 && failed * 20 < served as u64, "{failed} of {served} were not served");
        all.push(now);
        // Each node restarts once every ten days.
        if day % 10 < 3 {
            cluster.restart(day % 10 + 1).await.unwrap();
            cluster.leader().await.unwrap();
        }
    }
    let row = "SELECT pg_total_relation_size('usage_entries') / greatest(count(*), 1) FROM usage_entries";
    report(&format!("{} bytes of the database for each call", postgres.sql("gateway", row).unwrap()));
    // The first days are a warm-up in which the retained state grows to its steady size.
    let part = days / 3;
    let max_over_days =
        |measure: fn(&ResourceUsage) -> u64, days: &[ResourceUsage]| days.iter().map(measure).max().unwrap_or(0);
    let early = &all[part..2 * part + 1];
    let late = &all[days - part..];
    for (resource, measure, percent) in [
        ("memory", (|needs| needs.memory_mb) as fn(&ResourceUsage) -> u64, 120),
        ("disk", |needs| needs.disk_mb, 130),
        ("files", |needs| needs.files, 120),
        // When other tests run at the same time, latency depends on the CPU that they leave.
        ("the median", |needs| needs.median_us, if days < 10 { 10_000 } else { 200 }),
    ] {
        let before = max_over_days(measure, early);
        let after = max_over_days(measure, late);
        assert!(after * 100 <= before.max(10) * percent, "{resource} grows from {before} to {after}");
    }
}
