//! Measures searches of a large request log.
//!
//! `make bench-logs` uses ten million requests and prints the timings. Without `LOG_REQUESTS`, one tiny run on SQLite
//! checks only the results, so that the benchmark keeps working.
//!
//! A hundredth of the requests is written like the shipper writes them, with their decisions. The database then copies
//! their pages to later slots, which is possible because a page's times are relative to its slot.

#![expect(clippy::print_stderr, reason = "a benchmark prints its results")]

use super::*;
use crate::db::query_timer::QueryTime;
use crate::db::sql::dynamic_sql;

const COPIES: u64 = 100;
const NODES: u64 = 3;
/// The number of keys. All are equally active and each has its own user, which makes the index as large as it gets.
const KEYS: u64 = 10_000;
const TEAMS: u64 = 200;
const PAGE_SIZE: usize = 50;
/// The number of slots since the index was last summarized, which is the job's interval.
const JOB_SLOTS: u64 = 30;
const FIRST_PAGE_MAX_US: u64 = 1_000_000;

#[tokio::test]
async fn indexed_filters_return_their_first_page_quickly() {
    let requests = std::env::var("LOG_REQUESTS").ok().map(|count| count.parse::<u64>().unwrap());
    let only = std::env::var("ONLY").unwrap_or_default();
    let mut slow = Vec::new();
    // Two weeks make many small pages. A rate of 10,000 requests per second makes few, large slots.
    for (traffic, slots) in [("sparse", 14 * 8_640), ("dense", requests.unwrap_or(0) / 100_000)] {
        for engine in ["sqlite", "postgres"] {
            let name = format!("{engine}-{traffic}");
            if !requests.map_or(name == "sqlite-dense", |_| name.contains(&only)) {
                continue;
            }
            let dir = tempfile::tempdir().unwrap();
            let server = (engine == "postgres").then(|| support::PostgresServer::start().unwrap());
            let url = server.as_ref().map(|server| server.create_database("logs").unwrap());
            let url = url.unwrap_or_else(|| format!("sqlite:{}/logs.db", dir.path().display()));
            let database = Database::open(&url).await.unwrap();
            fill(&database, &name, requests.unwrap_or(10_000) / COPIES, slots.div_ceil(COPIES).max(1)).await;
            // Searches are several times slower on the SQLite connections that ran the bulk copy.
            database.close().await;
            let database = Database::open(&url).await.unwrap();
            slow.extend(measure(&database, &name).await);
            database.close().await;
        }
    }
    assert!(requests.is_none() || slow.is_empty(), "no complete first page within a second: {slow:?}");
}

/// Writes `count` requests into `slots` slots, and copies them. The only rare request is older than all others.
async fn fill(database: &Database, name: &str, count: u64, slots: u64) {
    let started_us = boot_us();
    let shipment_size = (count / NODES).div_ceil(slots).min(1_666) * slots;
    for node in 1..=NODES {
        let numbers: Vec<u64> = (node - 1..count).step_by(NODES as usize).collect();
        for numbers in numbers.chunks(shipment_size as usize + NODES as usize) {
            let one = |number: &u64| {
                let pick = |salt: u64, choices: u64| mix(number * 8 + salt) % choices;
                let status = [429, 500].get(pick(0, 20) as usize).copied().unwrap_or(200);
                let ms = SLOT_MS + number * slots * SLOT_MS / count;
                request(node, ms, *number, caller(pick(1, KEYS), TEAMS), &format!("model-{}", pick(2, 8)), status)
            };
            let requests: Vec<LoggedRequest> = numbers.iter().map(one).collect();
            ship(database, &requests, &decisions(&requests)).await;
        }
    }
    for (table, columns) in [
        ("decision_pages", "node, id, entries, bytes, page"),
        ("request_log_index", "node, id, entries, first_shipped, last_shipped, terms, status_terms, shipped_before"),
    ] {
        let copy = format!(
            "INSERT INTO {table} (slot, {columns}) SELECT slot + $1, {columns} FROM {table} \
             WHERE slot <= $2 ORDER BY slot"
        );
        for number in 1..COPIES {
            database.run(dynamic_sql(copy.clone()).bind(number * slots).bind(NOON_MS / SLOT_MS + slots)).await.unwrap();
        }
    }
    ship(database, &[request(1, 0, 0, caller(KEYS, KEYS + 1), "rare", 503)], &Packer::default()).await;
    let summarizing = summary::summarize(database, NOON_MS / SLOT_MS + (COPIES * slots).saturating_sub(JOB_SLOTS));
    let (result, time) = QueryTime::measure(database, summarizing).await;
    result.unwrap();
    eprintln!("{name}: summarized in {time} ms (elapsed/CPU)");
    if database.is_postgres() {
        database.run(sql("VACUUM ANALYZE decision_pages, request_log_index, request_log_summaries")).await.unwrap();
    }
    let bytes: u64 = slot_sizes(database, 0..u64::MAX).await.unwrap().iter().map(|slot| slot.bytes).sum();
    let size = async |table: &str| {
        let query =
            format!("SELECT CAST(coalesce(sum(length(terms) + length(status_terms)), 0) AS BIGINT) AS n FROM {table}");
        database.fetch_optional(dynamic_sql(query)).await.unwrap().unwrap().unsigned("n").unwrap()
    };
    let summaries = size("request_log_summaries").await;
    let terms = size("request_log_index").await + summaries;
    let total = count * COPIES;
    let seconds = (boot_us() - started_us) / 1_000_000;
    eprintln!(
        "{name}: {total} requests in {seconds} s, {} bytes each, of which {} are terms",
        (bytes + summaries) / total,
        terms / total
    );
}

/// Returns the indexed searches, each with the number of requests that it must find if that number is known.
fn searches() -> Vec<(&'static str, LogFilter, Option<usize>)> {
    let all = LogFilter::default;
    let key = |number| LogFilter { caller: CallerIds { key: caller(number, 1).key, ..CallerIds::default() }, ..all() };
    let team = |number| CallerIds { team: caller(number, u64::MAX).team, ..CallerIds::default() };
    let model = |name: &str| LogFilter { model: Some(name.to_owned()), ..all() };
    let status = |text| LogFilter { status: StatusFilter::parse(text), ..all() };
    let active_key = mix(1) % KEYS;
    vec![
        ("latest", all(), Some(PAGE_SIZE)),
        ("time: oldest", LogFilter { to_us: Some((NOON_MS + 2 * SLOT_MS) * 1_000), ..all() }, None),
        ("status: common", status("5xx"), Some(PAGE_SIZE)),
        ("status: rare", status("503"), Some(1)),
        ("status: absent", status("418"), Some(0)),
        ("model: common", model("model-1"), Some(PAGE_SIZE)),
        ("model: rare", model("rare"), Some(1)),
        ("model: absent", model("absent"), Some(0)),
        ("team: one of 200", LogFilter { caller: team(active_key % TEAMS), ..all() }, Some(PAGE_SIZE)),
        ("team: rare", LogFilter { caller: team(KEYS), ..all() }, Some(1)),
        ("team: absent", LogFilter { caller: team(KEYS + 1), ..all() }, Some(0)),
        ("key: one of 10,000", key(active_key), Some(PAGE_SIZE)),
        ("key: rare", key(KEYS), Some(1)),
        ("key: absent", key(KEYS + 1), Some(0)),
        ("key and status: absent", LogFilter { status: StatusFilter::parse("503"), ..key(active_key) }, Some(0)),
        (
            "team, model and status: absent",
            LogFilter { caller: team(1), status: StatusFilter::parse("503"), ..model("model-1") },
            Some(0),
        ),
    ]
}

/// Runs each search without a time limit, and returns the names of the searches that took too long.
async fn measure(database: &Database, name: &str) -> Vec<String> {
    let run = async |what: &str, search: LogSearch| {
        let (result, time) = QueryTime::measure(database, search.run(database)).await;
        let result = result.unwrap();
        let cursor = if result.next.is_some() { ", with a cursor" } else { "" };
        eprintln!("{name:16} {what:32} {time:>10} ms (elapsed/CPU)  {} requests{cursor}", result.requests.len());
        (result.requests.len(), time.elapsed_us)
    };
    let mut slow = Vec::new();
    for (what, filter, expected) in searches() {
        let (found, us) = run(what, LogSearch { time_max: Duration::MAX, ..LogSearch::new(filter, PAGE_SIZE) }).await;
        assert!(expected.map_or(found > 0, |expected| found == expected), "{name} {what}: {found}");
        slow.extend((us >= FIRST_PAGE_MAX_US).then(|| format!("{name} {what}")));
    }
    let min = LogThresholds { latency_us: u64::MAX, ..LogThresholds::default() };
    run("latency: absent (not indexed)", LogSearch::new(LogFilter { min, ..LogFilter::default() }, PAGE_SIZE)).await;
    slow
}
