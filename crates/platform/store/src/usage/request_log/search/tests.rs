//! Tests searching and following the request log on both databases, against a list of all entries.

mod benchmark;

use super::*;
use crate::usage::request_log::tests::served;
use crate::usage::request_log::{
    AttemptDetails, AttemptHead, CallerIds, DecisionRetention, LogDetails, LogError, LogHead, LogThresholds, LogUsage,
    Outcome, Packer, RequestLog, ShortText, StatusFilter, TagReplacement, add_decisions, maintenance, slot_sizes,
    table, tail_log,
};
use ledger::model::{KeyId, TeamId, UserId};
use std::collections::BTreeSet;

/// Noon on 2026-12-24.
const NOON_MS: u64 = 1_798_113_600_000;

/// Returns a pseudo-random number that depends only on `seed`.
fn mix(seed: u64) -> u64 {
    let once = (seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (once ^ once >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 16
}

/// Returns the IDs of a key, which has its own user and belongs to one of `teams` teams.
fn caller(key: u64, teams: u64) -> CallerIds {
    let id = |kind: u64, number| Some((u128::from(mix(kind)) << 64 | u128::from(mix(number))).to_be_bytes());
    CallerIds { key: id(1, key).map(KeyId), user: id(2, key).map(UserId), team: id(3, key % teams).map(TeamId) }
}

/// Returns the request `counter` of `node`, which arrived `ms` milliseconds after noon.
fn request(node: u64, ms: u64, counter: u64, caller: CallerIds, model: &str, status: u16) -> LoggedRequest {
    let outcome = match status {
        200 => Outcome::Success,
        429 => Outcome::Rejected,
        _ => Outcome::UpstreamError,
    };
    let error = (status != 200).then(|| {
        let code = ShortText::new(format!("code_{status}"));
        Box::new(LogError { code, message: "The model is overloaded.".into(), is_from_provider: status != 429 })
    });
    let target = "main".into();
    let attempt = AttemptHead { model: model.into(), target, outcome, status, was_sent: true, ..Default::default() };
    let head = LogHead {
        outcome,
        status,
        error,
        model: Some(model.into()),
        pool: Some(model.trim_end_matches("-latest").into()),
        endpoint: ShortText::new("chat"),
        client: ShortText::new("OpenAI/Python 2.8.1"),
        last: (status != 429).then_some(attempt),
        ..LogHead::default()
    };
    let latency_us = mix(counter) % 10_000_000;
    let usage = LogUsage { input_tokens: 2_000, output_tokens: 300, cached_tokens: 0, cost_nano_usd: 5_500_000 };
    let last = AttemptDetails { start_us: 90, duration_us: latency_us, usage };
    let details = LogDetails { latency_us, ttft_us: Some(latency_us / 8), last, ..LogDetails::default() };
    let request = (u128::from(NOON_MS + ms) << 80 | u128::from(node) << 32 | u128::from(counter)).to_be_bytes();
    LoggedRequest { head, entry: LogEntry { request, node, caller, details, is_stored: true, ..LogEntry::default() } }
}

/// Writes requests of one node in one transaction, as the shipper does.
async fn ship(database: &Database, requests: &[LoggedRequest], decisions: &Packer) {
    let mut heads = crate::usage::request_log::page_section::ValueTable::new();
    let entries = requests.iter().map(|one| LogEntry { head: heads.index(&one.head), ..one.entry.clone() }).collect();
    let log = RequestLog { entries, heads: heads.values };
    let mut tx = database.begin().await.unwrap();
    add_decisions(&mut tx, requests[0].entry.node, decisions, &log).await.unwrap();
    tx.commit().await.unwrap();
}

/// Returns one decision for each request.
fn decisions(requests: &[LoggedRequest]) -> Packer {
    Packer::from_decisions(requests.iter().map(|LoggedRequest { entry, .. }| {
        let mut decision = served(0, 0);
        (decision.head.caller, decision.request, decision.at_us) = (entry.caller, entry.request, entry.arrival_us());
        decision
    }))
}

async fn databases(dir: &std::path::Path, server: &support::PostgresServer) -> [Database; 2] {
    let postgres = format!("{}?options[enable_seqscan]=off", server.create_database("logs").unwrap());
    let sqlite = Database::open(&format!("sqlite:{}", dir.join("i.db").display())).await.unwrap();
    [sqlite, Database::open(&postgres).await.unwrap()]
}

fn ids<'a>(requests: impl IntoIterator<Item = &'a LoggedRequest>) -> Vec<[u8; 16]> {
    requests.into_iter().map(|request| request.entry.request).collect()
}

/// Returns the IDs on all pages of a search.
async fn search_all(database: &Database, mut search: LogSearch) -> Vec<[u8; 16]> {
    let mut all = Vec::new();
    loop {
        let SearchResult { requests, next } = search.run(database).await.unwrap();
        assert!(requests.len() <= search.limit);
        all.extend(ids(&requests));
        if next.is_none() {
            return all;
        }
        assert!(search.before.is_none() || next < search.before, "the cursor must advance");
        search.before = next;
    }
}

/// Returns 900 requests of two nodes in 150 slots, which are spread over two days.
fn traffic() -> Vec<LoggedRequest> {
    let one = |number: u64| {
        let pick = |salt: u64, count: u64| mix(number * 8 + salt) % count;
        let model = ["small", "large", "large-latest"][pick(0, 3) as usize];
        let status = [200, 200, 200, 429, 500, 503][pick(1, 6) as usize];
        let mut one = request(
            1 + number / 450,
            pick(2, 150) * 1_200_000 + pick(3, 9),
            number,
            caller(pick(4, 9), 3),
            model,
            status,
        );
        if number.is_multiple_of(100) {
            (one.head.outcome, one.head.status) = (Outcome::Interrupted, 200);
        }
        one
    };
    (0..900).map(one).collect()
}

type Check = fn(&LogHead, &LogEntry) -> bool;

/// Returns filters, each with an independent definition of the entries that it must find.
fn cases() -> Vec<(LogFilter, Check)> {
    let all = LogFilter::default;
    let key = CallerIds { key: caller(4, 3).key, ..CallerIds::default() };
    let team = CallerIds { team: caller(1, 3).team, ..CallerIds::default() };
    let model = |name: &str| Some(name.to_owned());
    let slow = LogThresholds { latency_us: 9_000_000, ..LogThresholds::default() };
    vec![
        (all(), |_, _| true),
        (LogFilter { caller: key, ..all() }, |_, entry| entry.caller == caller(4, 3)),
        (LogFilter { model: model("large"), ..all() }, |head, _| head.model.as_deref() != Some("small")),
        (LogFilter { model: model("large-latest"), ..all() }, |head, _| head.model != head.pool),
        (LogFilter { status: StatusFilter::parse("5XX"), ..all() }, |head, _| head.status >= 500),
        (LogFilter { status: StatusFilter::parse("200"), ..all() }, |head, _| head.status == 200),
        (LogFilter { errors_only: true, status: StatusFilter::parse("2xx"), ..all() }, |head, _| {
            head.outcome == Outcome::Interrupted
        }),
        (LogFilter { outcome: Some(Outcome::Success), caller: key, ..all() }, |head, entry| {
            head.outcome == Outcome::Success && entry.caller == caller(4, 3)
        }),
        (LogFilter { outcome: Some(Outcome::Rejected), ..all() }, |head, _| head.status == 429),
        (LogFilter { gateway_errors_only: true, ..all() }, |head, _| head.status == 429),
        (
            LogFilter { caller: team, model: model("small"), status: StatusFilter::parse("503"), ..all() },
            |head, entry| {
                entry.caller.team == caller(1, 3).team && head.status == 503 && head.pool.as_deref() == Some("small")
            },
        ),
        (LogFilter { visible: Some(CallerIds { user: caller(5, 3).user, ..key }), ..all() }, |_, entry| {
            [caller(4, 3), caller(5, 3)].contains(&entry.caller)
        }),
        (LogFilter { min: slow, node: Some(2), ..all() }, |_, entry| {
            entry.details.latency_us >= 9_000_000 && entry.node == 2
        }),
        (
            LogFilter {
                from_us: Some((NOON_MS + 1_200_004) * 1_000),
                to_us: Some((NOON_MS + 6_000_004) * 1_000),
                ..all()
            },
            |_, entry| (1_200_004..6_000_004).contains(&(entry.arrival_us() / 1_000 - NOON_MS)),
        ),
    ]
}

#[tokio::test]
#[ignore = "long"]
async fn every_filter_returns_exactly_its_entries_across_pages() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    let mut all = traffic();
    for database in databases(dir.path(), &server).await {
        all.sort_by_key(|one| one.entry.node);
        // The first day has summaries from two concurrent nodes, and then late pages. The second day has none.
        for shipment in all.chunks(225) {
            let summarize = || summary::summarize(&database, NOON_MS / SLOT_MS + 9_000);
            tokio::try_join!(summarize(), summarize()).unwrap();
            ship(&database, shipment, &Packer::default()).await;
        }
        all.sort_by_key(|one| std::cmp::Reverse(one.entry.request));
        for (filter, check) in cases() {
            let expected = ids(all.iter().filter(|one| check(&one.head, &one.entry)));
            assert!(expected.len() > 3, "{filter:?}");
            for (limit, time_max) in [(97, Duration::MAX), (1_000, Duration::ZERO)] {
                let search = LogSearch { time_max, ..LogSearch::new(filter.clone(), limit) };
                assert_eq!(search_all(&database, search).await, expected, "{filter:?}");
            }
        }
        let by_id = LogFilter { request: Some(all[7].entry.request), ..LogFilter::default() };
        let found = LogSearch::new(by_id.clone(), 1).run(&database).await.unwrap().requests;
        assert_eq!((&found[0].head, &found[0].entry.details), (&all[7].head, &all[7].entry.details));
        let hidden = LogFilter { visible: Some(CallerIds::default()), ..by_id };
        assert_eq!(LogSearch::new(hidden, 1).run(&database).await.unwrap(), SearchResult::default());
        crate::db::query_plans::assert_no_scans(&database).await;
    }
}

#[tokio::test]
#[ignore = "long"]
async fn an_absent_value_decodes_no_page_and_retention_removes_the_index() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    for database in databases(dir.path(), &server).await {
        // Key 0 never fails and never calls `large`, but it shares every page with a key that does both.
        let pair = |slot: u64| {
            [(0, "small", 200), (1, "large", 500)]
                .map(|(key, model, status)| request(1, slot * SLOT_MS, key, caller(key, 2), model, status))
        };
        ship(&database, &(0..20).flat_map(pair).collect::<Vec<_>>(), &Packer::default()).await;
        let pages = sql("SELECT CAST(sum(length(page)) AS BIGINT) AS n FROM decision_pages");
        let count = async |query| database.fetch_optional(query).await.unwrap().unwrap().unsigned("n").unwrap();
        let counted: u64 = slot_sizes(&database, 0..u64::MAX).await.unwrap().iter().map(|slot| slot.bytes).sum();
        assert_eq!(counted - count(pages).await, 20 * 7 * (8 + 12), "the index counts toward the size cap");

        database.run(sql("UPDATE decision_pages SET page = $1").bind([0xff])).await.unwrap();
        let first_slot = NOON_MS / SLOT_MS;
        let all = LogFilter::default;
        assert!(LogSearch::new(all(), 50).run(&database).await.is_err());
        for filter in [
            LogFilter { caller: CallerIds { team: None, ..caller(2, 2) }, ..all() },
            LogFilter { visible: Some(caller(7, 9)), ..all() },
            LogFilter { model: Some("medium".to_owned()), ..all() },
            LogFilter { status: StatusFilter::parse("503"), ..all() },
            LogFilter { status: StatusFilter::parse("4xx"), ..all() },
            LogFilter { outcome: Some(Outcome::Lost), ..all() },
            LogFilter { gateway_errors_only: true, ..all() },
            LogFilter { caller: caller(0, 2), errors_only: true, ..all() },
            LogFilter { caller: caller(0, 2), model: Some("large".to_owned()), ..all() },
            LogFilter { caller: caller(1, 2), status: StatusFilter::parse("200"), ..all() },
        ] {
            database.run(sql("UPDATE request_log_index SET is_summarized = 0")).await.unwrap();
            database.run(sql("DELETE FROM request_log_summaries")).await.unwrap();
            let search = LogSearch { time_max: Duration::MAX, ..LogSearch::new(filter, 50) };
            assert_eq!(search.run(&database).await.unwrap(), SearchResult::default(), "{search:?}");
            summary::summarize(&database, first_slot + 100).await.unwrap();
            let likely = summary::narrow(&database, &search.filter, first_slot..first_slot + 20).await.unwrap();
            assert!(likely.is_empty(), "the summaries exclude all index rows: {search:?}");
        }
        // A search that starts in the middle of a period finds the period's summary.
        let present = LogFilter { caller: caller(1, 2), model: Some("large".to_owned()), ..all() };
        let likely = summary::narrow(&database, &present, first_slot + 7..first_slot + 99).await.unwrap();
        assert_eq!(likely, first_slot + 7..first_slot + 30);

        let now_us = (NOON_MS + 86_400_000 + 15 * SLOT_MS) * 1_000;
        maintenance::remove(&database, DecisionRetention { days: 1, bytes: u64::MAX }, now_us).await.unwrap();
        assert_eq!(count(sql("SELECT count(*) AS n FROM request_log_index")).await, 5);

        let summaries = sql("SELECT CAST(coalesce(sum(length(terms) + length(status_terms)), 0) AS BIGINT) AS n \
                             FROM request_log_summaries");
        assert_eq!(count(summaries.clone()).await, 7 * (8 + 12), "the period has not expired completely");
        // The summary counts toward the size cap, at the start of its period.
        ship(&database, &pair(30), &Packer::default()).await;
        summary::summarize(&database, first_slot + 100).await.unwrap();
        let bytes = slot_sizes(&database, first_slot + 30..u64::MAX).await.unwrap()[0].bytes + 7 * (8 + 12);
        for (bytes, pages) in [(bytes, 1), (bytes - 1, 0)] {
            maintenance::remove(&database, DecisionRetention { days: 9, bytes }, now_us).await.unwrap();
            assert_eq!(count(sql("SELECT count(*) AS n FROM decision_pages")).await, pages);
        }
        maintenance::remove(&database, DecisionRetention { days: 0, bytes }, now_us).await.unwrap();
        assert_eq!(count(summaries).await, 0);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn replacing_a_tag_removes_it_from_the_pages_and_changes_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    let tags = [(1, "ann"), (0, "ann"), (0, "anna"), (0, "ann@example.com"), (1, "ann@example.com")];
    let tagged = |number: u64| {
        let (key, tag) = tags[number as usize % tags.len()];
        let mut one = request(1, number / 5 * SLOT_MS, number, caller(key, 2), "m", 200);
        one.entry.tag = Some(tag.into());
        one
    };
    for database in databases(dir.path(), &server).await {
        let mut expected: Vec<LoggedRequest> = (0..350).rev().map(tagged).collect();
        ship(&database, &expected, &decisions(&expected)).await;
        let unchanged = async || {
            let index = sql("SELECT CAST(sum(bytes - length(page)) AS BIGINT) AS n FROM decision_pages");
            let index_bytes = database.fetch_optional(index).await.unwrap().unwrap().unsigned("n").unwrap();
            (index_bytes, table::slots(&database, 0..u64::MAX).await.unwrap())
        };
        let before = unchanged().await;
        let mut tx = database.begin().await.unwrap();
        for (old, user) in [("ann", caller(0, 2).user), ("ann@example.com", None)] {
            TagReplacement { old: old.into(), new: "erased".into(), user }.apply_to_log(&mut tx).await.unwrap();
        }
        tx.commit().await.unwrap();
        for one in
            expected.iter_mut().filter(|one| [1, 3, 4].contains(&(u128::from_be_bytes(one.entry.request) as u32 % 5)))
        {
            one.entry.tag = Some("erased".into());
        }
        let found = LogSearch::new(LogFilter::default(), 1_000).run(&database).await.unwrap().requests;
        let content = |one: LoggedRequest| (one.head, LogEntry { head: 0, ..one.entry });
        assert!(found.into_iter().map(content).eq(expected.into_iter().map(content)));
        assert_eq!(unchanged().await, before);
        let pages = database.fetch_all(sql("SELECT page FROM decision_pages")).await.unwrap();
        assert!(pages.iter().all(|row| !String::from_utf8_lossy(row.blob("page").unwrap()).contains("ann@example")));
    }
}

#[tokio::test]
#[ignore = "long"]
async fn following_returns_each_entry_once_despite_late_nodes_merges_and_backlogs() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    for database in databases(dir.path(), &server).await {
        let first_slot = NOON_MS / SLOT_MS;
        let mut counter = 0;
        let mut write = async |node: u64, slot: u64, count: u64| {
            let one =
                |number| request(node, slot * SLOT_MS + mix(number) % SLOT_MS, number, caller(number % 2, 2), "m", 200);
            let requests: Vec<LoggedRequest> = (counter..counter + count).map(one).collect();
            counter += count;
            ship(&database, &requests, &Packer::default()).await;
            ids(requests.iter().filter(|request| request.entry.caller == caller(0, 2)))
        };
        let filter = LogFilter { caller: caller(0, 2), ..LogFilter::default() };
        let mut expected = write(1, 9, 6).await;
        let mut tail = LogSearch::new(filter.clone(), 50).start_tail(&database).await.unwrap();
        let early = LogSearch { shipped_through: Some(tail.cursor.clone()), ..LogSearch::new(filter.clone(), 50) };
        let mut seen = ids(&tail.requests);
        let mut backlogs = 0;
        for step in 0..40 {
            // Node 3 is new and ships requests that are older than everything that has been read.
            let node = 1 + mix(step) % if step < 20 { 2 } else { 3 };
            let slot = if node == 3 { 0 } else { 8 + mix(step + 100) % 2 };
            expected.extend(write(node, slot, if step == 30 || step == 31 { 1_500 } else { 4 }).await);
            if step % 3 == 0 {
                table::merge(&database, node, first_slot + slot).await.unwrap();
            }
            if step == 31 {
                expected.extend(write(node, slot, 4).await);
            }
            let mut is_reading = step % 4 == 3;
            while is_reading {
                let cursor = TailCursor::parse(&tail.cursor.to_string()).unwrap();
                tail = tail_log(&database, &filter, cursor).await.unwrap();
                seen.extend(ids(&tail.requests));
                backlogs += usize::from(tail.has_more);
                is_reading = tail.has_more;
                assert!(is_reading || seen.len() == expected.len(), "step {step}");
            }
        }
        assert_eq!(BTreeSet::from_iter(seen), BTreeSet::from_iter(expected));
        assert!(backlogs > 0);
        assert_eq!(early.run(&database).await.unwrap().requests.len(), 3, "later entries are left to the tail");
        assert_eq!(["", "tail_1", "tail_1-x", "1-2"].map(TailCursor::parse), [None, None, None, None]);
        crate::db::query_plans::assert_no_scans(&database).await;
    }
}
