//! Tests writing decisions from the journal to both databases and reading them back.

use super::*;
use crate::db::Database;
use crate::db::sql::sql;
use crate::usage::tests::{intent, settled};
use crate::usage::{Journal, JournalOptions, LogWrite, Shipper};
use ledger::model::{Dimension, KeyId, QuotaKind, QuotaWindow, Scope, ScopeKind, TeamId};

/// Noon on 2026-12-24.
const NOON_MS: u64 = 1_798_113_600_000;
const DAY_MS: u64 = 86_400_000;

fn id(ms: u64, counter: u32) -> [u8; 16] {
    let mut id = [9; 16];
    id[..6].copy_from_slice(&ms.to_be_bytes()[2..]);
    id[12..].copy_from_slice(&counter.to_be_bytes());
    id
}

/// Returns a rejection for `key`, `ms` milliseconds after noon.
pub(in crate::usage) fn refused(key: u8, ms: u64) -> Decision {
    let team = Scope { kind: ScopeKind::Team, id: [3; 16] };
    let head = Head {
        caller: CallerIds { key: Some(KeyId([key; 16])), user: None, team: Some(TeamId(team.id)) },
        params: DecisionParams {
            model: Some("größer".into()),
            pool: Some("g*".into()),
            priority: 5,
            ..DecisionParams::default()
        },
        limit: Some(Box::new(ReachedLimit::unknown(team.into(), QuotaWindow::Day.budget().dimension()))),
        rejection: Some(Box::new(RecordedError { status: 429, reason: "quota".into(), message: "too little".into() })),
    };
    let size = RequestSize { prompt_tokens: 1_000 + ms, ..RequestSize::default() };
    let facts = DecisionDetails {
        size: Some(size),
        wait: Wait::default(),
        end: AttemptEnd::Rejected(RejectionDetails::default()),
    };
    let request = id(NOON_MS + ms, u32::try_from(ms % DAY_MS).unwrap());
    Decision { head, request, attempt: FINAL_ATTEMPT, at_us: (NOON_MS + ms) * 1_000 + 250, details: facts }
}

pub(super) fn served(key: u8, ms: u64) -> Decision {
    let mut decision = refused(key, ms);
    (decision.head.limit, decision.head.rejection, decision.attempt) = (None, None, 0);
    decision.details.end =
        AttemptEnd::Sent(CallDetails { http_status: 200, duration_us: 1_234_567, ..CallDetails::default() });
    decision
}

/// Returns the entry of a request that a fallback served, `ms` milliseconds after noon.
fn logged(key: u8, ms: u64) -> LogRecord {
    let Decision { head: Head { caller, .. }, request, .. } = refused(key, ms);
    let head = LogHead {
        status: 200,
        endpoint: ShortText::new("chat"),
        client: ShortText::new("curl/8.5.0"),
        model: Some("m".into()),
        pool: Some("m".into()),
        is_stream: true,
        cache: CacheStatus::Miss,
        ..LogHead::default()
    };
    let details = LogDetails {
        latency_us: 900_000,
        ttft_us: Some(300_000),
        queue_us: 70,
        session: Some([4; 16]),
        is_captured: true,
        ..LogDetails::default()
    };
    let mut record = LogRecord { request, caller, tag: Some("nightly".into()), head, details, turn: None };
    let error = LogError { code: ShortText::new("server_error"), message: "Overloaded".into(), is_from_provider: true };
    let sent = AttemptHead { model: "m".into(), target: "first".into(), was_sent: true, ..AttemptHead::default() };
    record.push_attempt(
        AttemptHead { outcome: Outcome::UpstreamError, status: 503, error: Some(Box::new(error)), ..sent.clone() },
        AttemptDetails {
            start_us: 100,
            duration_us: 50_000,
            usage: LogUsage { cost_nano_usd: 7, ..LogUsage::default() },
        },
    );
    let usage = LogUsage { input_tokens: 1_000, output_tokens: 20, cached_tokens: 800, cost_nano_usd: 5_000 };
    record.push_attempt(
        AttemptHead {
            number: 1,
            model: "spare".into(),
            target: "second".into(),
            status: 200,
            is_fallback: true,
            ..sent
        },
        AttemptDetails { start_us: 60_000, duration_us: 840_000, usage },
    );
    record
}

fn collect(records: &[LogRecord]) -> RequestLog {
    let mut collector = LogCollector::default();
    for record in records {
        let mut bytes = Vec::new();
        encode_log_record(&mut bytes, record, true);
        collector.add(1, &bytes[..bytes.len() - 1]);
        collector.add(1, &bytes);
    }
    collector.log
}

fn as_records(log: &RequestLog) -> Vec<LogRecord> {
    let record = |(head, entry): (&LogHead, &LogEntry)| {
        let LogEntry { request, caller, tag, details, .. } = entry.clone();
        LogRecord { request, caller, tag, head: head.clone(), details, turn: None }
    };
    log.iter().map(record).collect()
}

fn pack(decisions: &[Decision]) -> Vec<u8> {
    Packer::from_decisions(decisions.iter().cloned()).pages(&RequestLog::default()).remove(0).bytes
}

fn as_decisions(slot: &Slot) -> Vec<Decision> {
    let decision = |(head, entry): (&Head, &Entry)| Decision {
        head: head.clone(),
        request: entry.request,
        attempt: entry.attempt,
        at_us: entry.at_us,
        details: entry.details,
    };
    slot.decisions().map(decision).collect()
}

async fn databases(dir: &std::path::Path, server: &support::PostgresServer) -> [Database; 2] {
    let postgres = format!("{}?options[enable_seqscan]=off", server.create_database("decisions").unwrap());
    let sqlite = Database::open(&format!("sqlite:{}", dir.join("i.db").display())).await.unwrap();
    [sqlite, Database::open(&postgres).await.unwrap()]
}

async fn pages(database: &Database) -> u64 {
    let query = sql("SELECT count(*) AS n FROM decision_pages WHERE slot >= 0");
    database.fetch_optional(query).await.unwrap().unwrap().unsigned("n").unwrap()
}

#[test]
fn packed_decisions_are_read_once_and_identical_rejections_share_a_record() {
    let mut all: Vec<Decision> = (0..900).map(|ms| if ms % 9 == 0 { served(1, ms) } else { refused(2, ms) }).collect();
    // Simulate a clock that was set back while the request was being read.
    all[5].at_us -= 60_000_000;
    let bytes = pack(&all);
    assert!(bytes.len() < 900 * 36, "{}", bytes.len());
    let number = slot_for_request(&all[0].request);
    let slot = Slot::from_pages(number, [(1, &bytes[..]), (1, &bytes[..])]).unwrap();
    assert_eq!((as_decisions(&slot), slot.heads.len()), (all, 2));
    assert_eq!(slot.count_similar(&slot.entries[1]), 800);
    for end in 0..bytes.len().min(400) {
        assert_eq!(Slot::from_pages(number, [(1, &bytes[..end])]), None, "{end}");
    }
}

/// Pages are persistent, so every later release must be able to read these bytes.
#[test]
fn the_first_page_format_is_read() {
    let page = hex::decode(include_str!("page-1.hex").trim()).unwrap();
    let all = [served(1, 5), refused(2, 7)];
    let slot = Slot::from_pages(slot_for_request(&all[0].request), [(1, &page[..])]);
    assert_eq!(slot.as_ref().map(as_decisions), Some(all.to_vec()));
}

#[test]
fn the_second_page_format_is_read_and_written() {
    let page = hex::decode(include_str!("page-2.hex").trim()).unwrap();
    let earlier = hex::decode(include_str!("page-1.hex").trim()).unwrap();
    let written = Packer::from_decisions([served(1, 5)]).pages(&collect(&[logged(1, 5)])).remove(0).bytes;
    assert_eq!(hex::encode(written), hex::encode(&page));
    let number = slot_for_request(&served(1, 5).request);
    let log = RequestLog::from_pages(number, [(1, &earlier[..]), (1, &page[..]), (1, &page[..])]).unwrap();
    assert_eq!(as_records(&log), [logged(1, 5)]);
    assert_eq!(Slot::from_pages(number, [(1, &page[..])]).as_ref().map(as_decisions), Some(vec![served(1, 5)]));
    for end in 0..page.len() {
        assert_eq!(Slot::from_pages(number, [(1, &page[..end])]), None, "{end}");
    }
}

#[test]
fn a_log_entry_adds_few_bytes_to_its_page() {
    let single_attempt = |ms: u64| {
        let mut record = logged((ms % 20) as u8, ms);
        (record.head.earlier, record.details.earlier, record.details.session) = (Vec::new(), Vec::new(), None);
        record.head.is_stream = ms.is_multiple_of(3);
        record
    };
    let all: Vec<LogRecord> = (0..2_500).map(single_attempt).collect();
    let pages = Packer::default().pages(&collect(&all));
    let bytes: usize = pages.iter().map(|page| page.bytes.len()).sum();
    assert!(pages.len() == 3 && bytes < 2_500 * 50, "{} pages, {bytes} bytes", pages.len());
    let log = RequestLog::from_pages(pages[0].slot, pages.iter().map(|page| (1, &page.bytes[..]))).unwrap();
    assert_eq!((as_records(&log), log.heads.len()), (all, 2));
}

#[tokio::test]
async fn log_entries_of_any_size_survive_a_restart_and_a_merge() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    let long: std::sync::Arc<str> = "€".repeat(10_000).into();
    let error = Some(Box::new(LogError { message: long.clone(), ..LogError::default() }));
    let mut huge = logged(2, 1);
    (huge.head.model, huge.head.pool, huge.tag) = (Some(long.clone()), Some(long.clone()), Some(long.clone()));
    huge.head.error.clone_from(&error);
    for number in 2..=250 {
        let head = AttemptHead { number, model: long.clone(), target: long.clone(), ..AttemptHead::default() };
        huge.push_attempt(AttemptHead { error: error.clone(), ..head }, huge.details.last);
    }
    let usage = huge.details.usage();
    for (place, database) in databases(dir.path(), &server).await.into_iter().enumerate() {
        let open = || Journal::open(&dir.path().join(place.to_string()), &JournalOptions::default()).unwrap();
        let journal = open();
        let attempt = journal.record_intent(intent(1)).unwrap();
        attempt.settle_request(&settled(5), Some(LogWrite::new(&mut logged(1, 0), true))).unwrap();
        journal.record_request(None, Some(LogWrite::new(&mut logged(1, 9), false))).unwrap();
        drop(journal);
        let journal = open();
        let mut shipper = Shipper::new(journal.clone(), database.clone());
        shipper.ship().await.unwrap();
        journal.record_request(Some(refused(2, 1)), Some(LogWrite::new(&mut huge, true))).unwrap();
        shipper.ship().await.unwrap();
        let number = NOON_MS * 1_000 / SLOT_US;
        assert_eq!(pages(&database).await, 2);
        table::merge(&database, 0, number).await.unwrap();
        let stored = as_records(&request_logs(&database, number..number + 1).await.unwrap()[0].1);
        assert_eq!((&stored, pages(&database).await), (&vec![logged(1, 0), huge.clone()], 1));
        assert_eq!((stored[1].details.usage(), stored[1].head.last.as_ref().unwrap().number), (usage, 250));
        assert_eq!(as_decisions(&slots(&database, number..number + 1).await.unwrap()[0]), [refused(2, 1)]);
    }
}

#[test]
fn repeated_heads_are_distinguished_from_heads_with_the_same_prefix() {
    let nobody = |ms| Decision { head: Head::default(), ..refused(0, ms) };
    let kinds: [&dyn Fn(u64) -> Decision; 4] =
        [&|ms| served(1, ms), &|ms| refused(1, ms), &|ms| served(2, ms), &nobody];
    let mut packer = Packer::default();
    for batch in 0..3 {
        let all: Vec<Decision> = (0..200).map(|ms| kinds[(ms * ms / 7 + batch) as usize % 4](ms)).collect();
        packer.clear();
        packer.add(vec![0xff; 40]);
        all.iter().for_each(|decision| packer.add(bincode::encode_to_vec(decision, BINCODE_CONFIG).unwrap()));
        let pages = packer.pages(&RequestLog::default());
        let [page] = &pages[..] else { panic!("{pages:?}") };
        let slot = Slot::from_pages(page.slot, [(1, &page.bytes[..])]).unwrap();
        assert_eq!((as_decisions(&slot), slot.heads.len(), page.entries), (all, 4, 200));
    }
}

#[test]
fn every_limit_has_a_unique_number() {
    let rates = [Dimension::Tokens, Dimension::Requests, Dimension::InputTokens, Dimension::OutputTokens];
    for dimension in rates.into_iter().chain([Dimension::Concurrent]).chain(QuotaKind::ALL.map(Dimension::Quota)) {
        assert_eq!(dimension_from_number(dimension_number(dimension)), dimension);
    }
}

#[tokio::test]
async fn decisions_survive_a_restart_and_an_idle_slot_is_one_page() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    for (place, database) in databases(dir.path(), &server).await.into_iter().enumerate() {
        let folder = dir.path().join(place.to_string());
        let open = || Journal::open(&folder, &JournalOptions::default()).unwrap();
        let mut long = served(1, 0);
        long.head.params.model = Some("€".repeat(10_000).into());
        let journal = open();
        let mut call = journal.record_intent(intent(1)).unwrap();
        call.set_decision(Box::new(long));
        call.settle(&settled(5)).unwrap();
        drop(journal);
        let journal = open();
        let mut shipper = Shipper::new(journal.clone(), database.clone());
        for ms in 1..=5 {
            journal.record_request(Some(refused(2, ms)), None).unwrap();
            shipper.ship().await.unwrap();
        }
        let number = NOON_MS * 1_000 / SLOT_US;
        let before = slots(&database, number..number + 1).await.unwrap();
        assert_eq!((before[0].entries.len(), pages(&database).await), (6, 6));
        assert_eq!(before[0].heads[before[0].entries[0].head].params.model.as_deref(), Some(&*"€".repeat(133)));
        let mut loose = UnmergedSlots::default();
        loose.record([(number, (6, 6))].into(), 0);
        loose.merge(&database, 0, 1_000_000).await;
        assert_eq!(pages(&database).await, 6, "more may come");
        loose.merge(&database, 0, 60_000_000).await;
        let after = slots(&database, number..number + 1).await.unwrap();
        assert_eq!((as_decisions(&after[0]), pages(&database).await), (as_decisions(&before[0]), 1));
    }
}

#[tokio::test]
#[ignore = "long"]
async fn the_latest_decisions_are_retained_within_age_and_size_limits() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    for database in databases(dir.path(), &server).await {
        // Fill three slots on each of twenty days.
        let times = (0..20).flat_map(|day| [0, 10_000, 20_000].map(|ms| day * DAY_MS + ms));
        let mut change = database.begin().await.unwrap();
        let packer = Packer::from_decisions(times.map(|ms| refused(1, ms)));
        add_decisions(&mut change, 1, &packer, &RequestLog::default()).await.unwrap();
        change.commit().await.unwrap();
        let now_us = (NOON_MS + 19 * DAY_MS + 60_000) * 1_000;
        let left = async |days, bytes| {
            maintenance::remove(&database, DecisionRetention { days, bytes }, now_us).await.unwrap();
            slot_sizes(&database, 0..u64::MAX).await.unwrap()
        };
        let of_days = left(14, u64::MAX).await;
        assert_eq!(of_days.len(), 14 * 3);
        let five: u64 = of_days.iter().rev().take(5).map(|slot| slot.bytes).sum();
        assert_eq!(left(14, five + 1).await, of_days[14 * 3 - 5..]);
        assert_eq!(left(0, u64::MAX).await, []);
        let repair =
            RefundRecord { number: 1, subject: "pool:m".into(), key: None, from_us: 1, to_us: 2, ended_before_us: 3 };
        assert!(claim_refund(&database, &repair).await.unwrap() && !claim_refund(&database, &repair).await.unwrap());
        assert_eq!(list_refunds(&database).await.unwrap(), [repair]);
        delete_refund(&database, 1).await.unwrap();
        slots(&database, 0..1).await.unwrap();
        crate::db::query_plans::assert_no_scans(&database).await;
    }
}
