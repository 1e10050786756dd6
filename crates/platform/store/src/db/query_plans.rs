//! Checks the query plans of the queries that a test has run. A query must not do a full scan of a table that grows
//! with use.

use super::database::Database;
use super::sql::Query;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The tables that grow with use, which queries must therefore never scan in full. The short entries such as `k` and
/// `tl` are the aliases under which these tables appear in query plans for API keys.
const GROWING_TABLES: [&str; 31] = [
    "api_keys",
    "audit_events",
    "batch_files",
    "batch_lines",
    "batches",
    "decision_pages",
    "earlier_secrets",
    "firewall_counts",
    "idempotency",
    "outbox",
    "request_log_index",
    "request_log_summaries",
    "responses",
    "stats_pages",
    "teams",
    "tenant_limits",
    "token_metadata",
    "usage_days",
    "usage_entries",
    "usage_months",
    "usage_quarters",
    "usage_rejections",
    "usage_sessions",
    "usage_years",
    "users",
    "k",
    "m",
    "t",
    "tl",
    "u",
    "ul",
];

thread_local! {
    /// The SQL queries that the test on this thread has run, keyed by their text, each with the number of times that it
    /// ran.
    static RECORDED_QUERIES: RefCell<BTreeMap<String, (Query, usize)>> = const { RefCell::new(BTreeMap::new()) };
}

/// Records that the current test ran `query`, so that its query plan can be checked later.
pub(super) fn record_query(query: &Query) {
    RECORDED_QUERIES.with_borrow_mut(|queries| {
        queries.entry(query.text().to_owned()).or_insert_with(|| (query.clone(), 0)).1 += 1;
    });
}

/// Returns the number of executed queries whose text contains `part`.
pub(crate) fn count_matching(part: &str) -> usize {
    RECORDED_QUERIES.with_borrow(|queries| {
        queries.iter().filter(|(text, _)| text.contains(part)).map(|(_, (_, times))| times).sum()
    })
}

/// Asserts that no query recorded in this test fully scans a table in `GROWING_TABLES`. PostgreSQL must be configured
/// to avoid sequential scans, because it prefers them for small tables.
pub(crate) async fn assert_no_scans(database: &Database) {
    let (checked, problems) = scans(database).await;
    assert!(checked > 5, "too little was asked");
    assert!(problems.is_empty(), "whole tables are read:\n{}", problems.join("\n"));
}

/// Checks the query plans of the queries recorded in this test. Returns the number of checked queries and a description
/// of each full table scan.
async fn scans(database: &Database) -> (usize, Vec<String>) {
    let queries = RECORDED_QUERIES.take();
    let (explain_prefix, column, scan) = match database.is_postgres() {
        true => ("EXPLAIN ", "QUERY PLAN", "Seq Scan on "),
        false => ("EXPLAIN QUERY PLAN ", "detail", "SCAN "),
    };
    let reads = |text: &&String| ["SELECT", "UPDATE", "DELETE", "WITH"].iter().any(|verb| text.starts_with(verb));
    let mut problems = Vec::new();
    for text in queries.keys().filter(reads) {
        let plan = database.fetch_all(queries[text].0.clone().explain(explain_prefix)).await.unwrap();
        for line in plan.iter().map(|row| row.text(column).unwrap()) {
            let scanned = line.split_once(scan).and_then(|(_, table)| table.split_whitespace().next());
            if scanned.is_some_and(|table| GROWING_TABLES.contains(&table)) {
                problems.push(format!("{}\n    in {text}", line.trim()));
            }
        }
    }
    (queries.keys().filter(reads).count(), problems)
}

#[tokio::test]
async fn a_full_table_scan_is_detected_on_both_databases() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    let postgres = format!("{}?options[enable_seqscan]=off", server.create_database("plans").unwrap());
    for url in [format!("sqlite:{}", dir.path().join("i.db").display()), postgres] {
        let database = Database::open(&url).await.unwrap();
        RECORDED_QUERIES.take();
        for text in ["SELECT id FROM api_keys WHERE name = $1 OR $1 = ''", "SELECT id FROM users WHERE name = $1"] {
            database.fetch_all(super::sql::sql(text).bind("app")).await.unwrap();
        }
        let (checked, problems) = scans(&database).await;
        assert_eq!((checked, problems.len()), (2, 1), "{problems:?}");
    }
}
