//! Measures a month of usage records: the initial aggregation of existing records, the cost of each new record, and
//! every report.
//!
//! `make bench-reports` uses ten million records and prints the timings. The tests use few records and check only the
//! totals.

use super::*;
use crate::db::sql::{dynamic_sql, sql};
use gateway_config::calendar::Calendar;
use ledger::model::KeyId;
use support::PostgresServer;
use tokio::time::Instant;

const ROWS: u64 = 20_000;
/// The number of records written in consecutive batches, as on a busy node: from fifty keys within a few seconds.
const WRITTEN: u64 = 10_000;
const MONTH_US: u64 = 30 * 86_400_000_000;
/// The start of 2026-11-01 in UTC.
const BEGIN: u64 = 1_793_491_200_000_000;
/// The maximum time that a report may take.
const REPORT_MAX: Duration = Duration::from_secs(2);

/// Returns SQL that generates records for a thousand keys with two models and three providers. Every fourth key has a
/// tag.
///
/// A hundred keys make two thirds of all requests. One key in ten uses sessions, which average a hundred requests.
fn fill(rows: u64, is_server: bool) -> String {
    let step = MONTH_US / rows;
    let (numbers, bytes) = match is_server {
        true => (
            format!("SELECT i::bigint FROM generate_series(1, {rows}) AS i"),
            ["decode(lpad(to_hex(", "), 32, '0'), 'hex')"],
        ),
        false => (
            format!(
                "WITH RECURSIVE n (i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) SELECT i FROM n"
            ),
            ["CAST(printf('%016d', ", ") AS BLOB)"],
        ),
    };
    let id = |number: &str| format!("{}{number}{}", bytes[0], bytes[1]);
    let request = if is_server { "'req_' || lpad(i::text, 32, '0')" } else { "printf('req_%032d', i)" };
    // Multiples of a large prime serve as pseudo-random numbers.
    let key = "CASE WHEN i * 7919 % 3 > 0 THEN i * 104729 % 100 ELSE i * 104729 % 1000 END";
    format!(
        "INSERT INTO usage_entries (request_id, status, incarnation, key_id, user_id, team_id, pool, model, provider, \
         priority, reserved_tokens, prompt_tokens, completion_tokens, charged_tokens, http_status, streamed, latency_us, \
         queue_wait_us, started_at, cost_nano_usd, day, month, counted, session_id, tag) \
         SELECT {request}, CASE WHEN i % 100 = 0 THEN 'cut' ELSE 'ok' END, 1, {key_id}, {user}, {team}, \
         'model-' || ((k + i / 1000 % 2) % 8), 'model-' || ((k + i / 1000 % 2) % 8), 'provider-' || (i / 7000 % 3), 5, 2000, 900, 100, 1000, 200, \
         i % 2, 1000000, 0, {BEGIN} + i * {step}, 12000, (({BEGIN} + i * {step}) / 86400000000) * (k % 2), 682 * (k % 2), \
         k % 2, CASE WHEN k % 10 = 0 THEN {session} END, CASE WHEN k % 4 = 0 THEN 'centre ' || (k % 40) END \
         FROM (SELECT i, {key} AS k FROM ({numbers}) AS n) AS k",
        key_id = id("k"),
        user = id("k % 200"),
        team = id("k % 20"),
        session = id(&format!("k + 1000 * (i / ({rows} / 100 + 1))")),
    )
}

#[tokio::test]
async fn a_month_of_rows_is_reported_from_its_totals_in_sqlite() {
    let dir = tempfile::tempdir().unwrap();
    month("sqlite", &format!("sqlite:{}/month.db", dir.path().display())).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_month_of_rows_is_reported_from_its_totals_in_postgres() {
    let server = PostgresServer::start().unwrap();
    month("postgres", &server.create_database("month").unwrap()).await;
}

#[expect(clippy::print_stderr, reason = "what was measured is for who asks")]
async fn month(name: &str, url: &str) {
    let given = std::env::var("REPORT_ROWS").ok().map(|rows| rows.parse::<u64>().unwrap());
    let rows = given.unwrap_or(ROWS);
    let say = |what: &str, took: Duration| {
        if given.is_some() {
            eprintln!("{name:9} {what:40} {:>9.3} s", took.as_secs_f64());
        }
    };
    let calendar = Calendar::utc();
    let database = Database::open_with(url, crate::db::Schema::without_migration_35()).await.unwrap();
    sums::forget(&database).await;
    let began = Instant::now();
    database.run(dynamic_sql(fill(rows, database.is_postgres()))).await.unwrap();
    say(&format!("{rows} rows made"), began.elapsed());
    let price = async |database: &Database| {
        let mut calls = sums::calls(WRITTEN.min(rows), &calendar, &mut sums::Random(2));
        for (number, (of, _)) in calls.iter_mut().enumerate() {
            (of.key_id, of.user, of.team, of.session) = (KeyId([(number % 50) as u8; 16]), None, None, None);
            of.started_wall_us = BEGIN - MONTH_US + number as u64 * 1_000;
        }
        let began = Instant::now();
        for batch in calls.chunks(1_000) {
            sums::write(database, batch).await;
        }
        began.elapsed()
    };
    database.close().await;
    let began = Instant::now();
    let database = Database::open(url).await.unwrap();
    database.prepare().await.unwrap();
    say("all rows summed up", began.elapsed());
    say(&format!("{WRITTEN} rows written, sums included"), price(&database).await);
    let period = Period { from: Bound::at(BEGIN), to: Bound::at(BEGIN + MONTH_US) };
    let inside = "SELECT count(*) AS calls FROM usage_entries WHERE started_at >= $1 AND started_at < $2";
    let inside = sql(inside).bind(period.from.wall_us).bind(period.to.wall_us);
    let calls = database.fetch_optional(inside).await.unwrap().unwrap().unsigned("calls").unwrap();
    for by in GroupBy::ALL {
        let began = Instant::now();
        let sums = usage_sums(&database, by, period, &calendar).await.unwrap();
        let took = began.elapsed();
        say(&format!("by {}: {} lines", by.as_str(), sums.len()), took);
        assert_eq!(sums.iter().map(|sum| sum.calls).sum::<u64>(), calls, "{name} {by:?}");
        assert!(given.is_none() || took < REPORT_MAX, "{name} {by:?} took {took:?}");
    }
    database.close().await;
}
