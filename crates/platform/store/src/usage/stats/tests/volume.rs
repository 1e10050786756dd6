//! Measures the cost of collecting and compacting statistics, and the duration of typical queries.
//!
//! `make bench-stats` uses ten million requests and prints the timings. The tests use few requests and check only the
//! totals.

use super::*;
use std::time::Duration;
use tokio::time::Instant;

const BATCH: u64 = 4_096;
const QUERY_MAX: Duration = Duration::from_millis(200);

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

#[expect(clippy::print_stderr, reason = "the benchmark prints its results")]
fn print(database: &Database, text: &str) {
    if setting("STATS_REQUESTS").is_some() {
        eprintln!("{:9}{text}", if database.is_postgres() { "postgres" } else { "sqlite" });
    }
}

/// Writes `total` requests over the `minutes` before `end`. A thousand keys use two of eight models and three targets
/// each, and a hundred keys make two thirds of all requests.
async fn fill(database: &Database, total: u64, minutes: u64, end: u64) {
    let mut random = Random(59);
    let step_us = minutes * MINUTE_US / total;
    let mut spent = [Duration::ZERO; 2];
    retention::remove(database, NO_LIMITS, end).await.unwrap();
    for first in (0..total).step_by(BATCH as usize) {
        let batch = (first..total.min(first + BATCH)).map(|number| {
            let keys = if random.below(3) > 0 { 100 } else { 1_000 };
            request(number, (end - minutes) * MINUTE_US + number * step_us, random.below(keys), &mut random)
        });
        let batch: Vec<Request> = batch.collect();
        let log = log(&batch);
        // Queries read only the tags and the keys' users from the usage tables, and one batch provides them.
        let mut tx = match first {
            0 => rows::begin_and_insert(database, &mut batch.clone()).await.unwrap().0,
            _ => database.begin().await.unwrap(),
        };
        let began = Instant::now();
        add_batch(&mut tx, &batch, &rows::Duplicates::new(), &log).await.unwrap();
        spent[0] += began.elapsed();
        tx.commit().await.unwrap();
        // The last batch stays in the inbox, as on a running node.
        if first + BATCH < total {
            let began = Instant::now();
            compaction::compact(database, batch[batch.len() - 1].0.started_wall_us / MINUTE_US).await.unwrap();
            spent[1] += began.elapsed();
        }
    }
    let [collect, compact] = spent.map(|spent| spent.as_secs_f64() * 1e6 / total as f64);
    let size = "SELECT CAST(coalesce(sum(bytes), 0) AS BIGINT) AS n FROM stats_pages";
    let megabytes = count(database, size).await >> 20;
    print(
        database,
        &format!("{total} requests: {collect:.1} us to collect, {compact:.1} us to compact, {megabytes} MiB"),
    );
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

#[tokio::test]
async fn typical_queries_over_many_requests_are_fast() {
    let total = setting("STATS_REQUESTS").unwrap_or(100);
    let minutes = setting("STATS_DAYS").unwrap_or(30) * DAY;
    // Just before the end of a day, a range needs the most periods.
    let end = START + 400 * DAY - 7;
    let slow = std::cell::RefCell::new(Vec::new());
    on_both_databases(async |database| {
        fill(database, total, minutes, end).await;
        for (name, filter, by) in selections() {
            let mut line = format!("{name:22}");
            // A day in minutes has too many points for more than three groups.
            for (length, step, top) in
                [(60, 1, 10), (DAY, 1, 3), (DAY, 15, 10), (30 * DAY, DAY, 10), (365 * DAY, DAY, 10)]
            {
                let wanted = StatsQuery {
                    from_us: (end - length) * MINUTE_US,
                    to_us: end * MINUTE_US,
                    filter: filter.clone(),
                    by,
                    step_us: Some(step * MINUTE_US),
                    top: Some(top),
                };
                let began = Instant::now();
                let report = query(database, &wanted).await.unwrap();
                let took = began.elapsed();
                line += &format!("  {}h/{step}m {:4} ms", length / 60, took.as_millis());
                if name.starts_with("by") && length >= minutes {
                    assert_eq!(report.total.total.requests(), total, "{name}");
                }
                slow.borrow_mut().extend((took > QUERY_MAX).then(|| format!("{name}, {length} minutes: {took:?}")));
            }
            print(database, &line);
        }
    })
    .await;
    assert!(setting("STATS_REQUESTS").is_none() || slow.borrow().is_empty(), "{:#?}", slow.borrow());
}
