//! Measures the duration of typical statistics queries.
//!
//! `make bench-stats` uses ten million requests and prints the timings. The tests use few requests and check only the
//! totals. With `STATS_FILE`, the SQLite database is kept in that file, and a later run reuses it.

use super::*;
use crate::db::query_timer::QueryTime;
use crate::db::sql::{Value, dynamic_sql};

const BATCH: u64 = 32_768;
/// The number of requests that stay in the inbox: half a minute at ten million requests per day.
const INBOX_REQUESTS: u64 = 3_500;
const QUERY_MAX_US: u64 = 200_000;
/// Just before the end of a day, a range needs the most periods.
const END: u64 = START + 400 * DAY - 7;

/// The time ranges, as `(minutes before the end, length, step, number of groups)`. A step of 0 selects only totals.
const RANGES: [(u64, u64, u64, usize); 8] = [
    (0, 60, 1, 10),
    // A day in minutes has too many points for more than three groups.
    (0, DAY, 1, 3),
    (0, DAY, 15, 10),
    (0, 7 * DAY, 60, 10),
    (0, 30 * DAY, DAY, 10),
    (0, 30 * DAY, 0, 20),
    (60, 30 * DAY, 0, 20),
    (0, 365 * DAY, DAY, 10),
];

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

#[expect(clippy::print_stderr, reason = "the benchmark prints its results")]
fn print(text: &str) {
    if setting("STATS_REQUESTS").is_some() {
        eprintln!("{text}");
    }
}

/// Writes `total` requests over the `minutes` before the end. Each key uses two of eight models and three targets, and
/// a tenth of the keys make two thirds of all requests.
async fn fill(database: &Database, total: u64, minutes: u64, keys: u64) {
    let mut random = Random(59);
    retention::remove(database, NO_LIMITS, END).await.unwrap();
    let horizons = table::horizons(&mut database.begin_reading().await.unwrap()).await.unwrap();
    let compacted = total - INBOX_REQUESTS.min(total / 10);
    let starts: Vec<u64> = (0..compacted).step_by(BATCH as usize).chain([compacted, total]).collect();
    for pair in starts.windows(2) {
        let batch = (pair[0]..pair[1]).map(|number| {
            // Rounding to the stored resolution gives the same pages with far less compaction.
            let minute = horizons.round_down(END - minutes + number * minutes / total);
            let keys = if random.below(3) > 0 { keys / 10 } else { keys };
            request(number, minute * MINUTE_US, random.below(keys), &mut random)
        });
        let batch: Vec<Request> = batch.collect();
        // Queries read only the tags and the keys' users from the usage tables, and one batch provides them.
        let mut tx = match pair[0] {
            0 => rows::begin_and_insert(database, &mut batch.clone()).await.unwrap().0,
            _ => database.begin().await.unwrap(),
        };
        add_batch(&mut tx, &batch, &rows::Duplicates::new(), &log(&batch)).await.unwrap();
        tx.commit().await.unwrap();
        if pair[1] < total {
            compaction::compact(database, END - minutes + pair[1] * minutes / total).await.unwrap();
        }
    }
}

/// Copies the tables that queries read, which is much faster than compacting the requests again.
async fn copy(from: &Database, to: &Database) {
    retention::remove(to, NO_LIMITS, END).await.unwrap();
    for (table, integers, texts, blobs) in [
        ("stats_pages", &["tier", "layout", "minute", "shard", "bytes"][..], &[][..], &["page"][..]),
        ("stats_inbox", &["bytes"], &[], &["id", "page"]),
        ("usage_groups", &["last_day"], &["model", "provider", "tag"], &["key_id", "user_id", "team_id"]),
    ] {
        let columns = [integers, texts, blobs].concat();
        let select = format!("SELECT rowid AS n, * FROM {table} WHERE rowid > $1 ORDER BY rowid LIMIT 128");
        let mut last = 0_u64;
        loop {
            let rows = from.fetch_all(dynamic_sql(select.clone()).bind(last)).await.unwrap();
            let Some(row) = rows.last() else { break };
            last = row.unsigned("n").unwrap();
            let mut values: Vec<Value> = Vec::new();
            let mut tuples = Vec::new();
            for row in &rows {
                let numbers = (1..=columns.len()).map(|number| format!("${}", values.len() + number));
                tuples.push(format!("({})", numbers.collect::<Vec<_>>().join(", ")));
                values.extend(integers.iter().map(|column| Value::from(row.unsigned(column).unwrap())));
                values.extend(texts.iter().map(|column| Value::from(&*row.text(column).unwrap())));
                values.extend(blobs.iter().map(|column| Value::from(row.blob(column).unwrap())));
            }
            let insert = format!("INSERT INTO {table} ({}) VALUES {}", columns.join(", "), tuples.join(", "));
            to.run(dynamic_sql(insert).bind_all(values)).await.unwrap();
        }
    }
    to.run(sql("VACUUM ANALYZE stats_pages, usage_groups")).await.unwrap();
}

fn selections() -> Vec<(String, StatsFilter, Option<Grouping>)> {
    let example = request(0, 0, 8, &mut Random(1)).0;
    let mut all = vec![("total".to_owned(), StatsFilter::default(), None)];
    all.extend(GROUPINGS.map(|(by, _)| (format!("by {by:?}"), StatsFilter::default(), Some(by))));
    for (filter, by) in [
        (Grouping::Model, Grouping::Target),
        (Grouping::Model, Grouping::Key),
        (Grouping::Team, Grouping::Model),
        (Grouping::Team, Grouping::Key),
        (Grouping::User, Grouping::Model),
        (Grouping::Key, Grouping::Model),
        (Grouping::Tag, Grouping::Model),
    ] {
        all.push((format!("one {filter:?} by {by:?}"), filter_like(&example, filter), Some(by)));
    }
    all
}

/// Prints the median duration of each query in milliseconds, and returns the queries that took too long.
async fn measure(database: &Database, total: u64, minutes: u64) -> Vec<String> {
    let engine = if database.is_postgres() { "postgres" } else { "sqlite" };
    let labels = RANGES.map(|(before, length, step, _)| match (before, step) {
        (0, 0) => format!("{}h", length / 60),
        (0, _) => format!("{}h/{step}m", length / 60),
        _ => format!("past {}h", length / 60),
    });
    print(
        &labels
            .iter()
            .fold(format!("{:22}", format!("{engine} (elapsed/CPU)")), |line, label| format!("{line}{label:>12}")),
    );
    let runs = if setting("STATS_REQUESTS").is_some() { 3 } else { 1 };
    let mut slow = Vec::new();
    for (name, filter, by) in selections() {
        let mut line = format!("{name:22}");
        for ((before, length, step, top), label) in RANGES.into_iter().zip(&labels) {
            let wanted = StatsQuery {
                from_us: (END - before - length) * MINUTE_US,
                to_us: (END - before) * MINUTE_US,
                filter: filter.clone(),
                by,
                step_us: (step > 0).then_some(step * MINUTE_US),
                top: Some(top),
            };
            let mut times = Vec::new();
            for _ in 0..runs {
                let (report, time) = QueryTime::measure(database, report::query_at(database, &wanted, END - 1)).await;
                let report = report.unwrap();
                times.push(time);
                if !name.starts_with("one") && before == 0 && length >= minutes {
                    assert_eq!(report.total.total.requests(), total, "{name}, {label}");
                }
            }
            let median = QueryTime::median(&times);
            line += &format!("{median:>12}");
            slow.extend((median.elapsed_us > QUERY_MAX_US).then(|| format!("{engine}, {name}, {label}: {median}")));
        }
        print(&line);
    }
    slow
}

#[tokio::test]
#[ignore = "long"]
async fn typical_queries_over_many_requests_are_fast() {
    let total = setting("STATS_REQUESTS").unwrap_or(100);
    let minutes = setting("STATS_DAYS").unwrap_or(30) * DAY;
    let dir = tempfile::tempdir().unwrap();
    let file = std::env::var("STATS_FILE").unwrap_or_else(|_| format!("{}/stats.db", dir.path().display()));
    let sqlite = Database::open(&format!("sqlite:{file}")).await.unwrap();
    if count(&sqlite, "SELECT count(*) AS n FROM stats_inbox").await == 0 {
        fill(&sqlite, total, minutes, setting("STATS_KEYS").unwrap_or(1_000)).await;
    }
    let bytes = count(&sqlite, "SELECT CAST(coalesce(sum(bytes), 0) AS BIGINT) AS n FROM stats_pages").await;
    print(&format!("{total} requests, {} MiB", bytes >> 20));
    let mut slow = measure(&sqlite, total, minutes).await;
    if std::env::var("ONLY").ok().as_deref() != Some("sqlite") {
        let server = PostgresServer::start().unwrap();
        let postgres = Database::open(&server.create_database("stats").unwrap()).await.unwrap();
        postgres.prepare().await.unwrap();
        copy(&sqlite, &postgres).await;
        slow.extend(measure(&postgres, total, minutes).await);
        postgres.close().await;
    }
    sqlite.close().await;
    assert!(setting("STATS_REQUESTS").is_none() || slow.is_empty(), "{slow:#?}");
}
