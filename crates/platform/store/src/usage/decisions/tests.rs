//! Tests writing decisions from the journal to both databases and reading them back.

use super::*;
use crate::db::Database;
use crate::db::sql::sql;
use crate::usage::tests::{intent, settled};
use crate::usage::{Journal, JournalOptions, Shipper};
use ledger::model::{Dimension, QuotaKind, QuotaWindow, Scope, ScopeKind};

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
        caller: CallerIds { key: Some([key; 16]), user: None, team: Some(team.id) },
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

fn served(key: u8, ms: u64) -> Decision {
    let mut decision = refused(key, ms);
    (decision.head.limit, decision.head.rejection, decision.attempt) = (None, None, 0);
    decision.details.end =
        AttemptEnd::Sent(CallDetails { http_status: 200, duration_us: 1_234_567, ..CallDetails::default() });
    decision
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
fn the_first_page_format_is_read_and_written() {
    let page = hex::decode(include_str!("page-1.hex").trim()).unwrap();
    let all = [served(1, 5), refused(2, 7)];
    let slot = Slot::from_pages(slot_for_request(&all[0].request), [(1, &page[..])]);
    assert_eq!(slot.as_ref().map(as_decisions), Some(all.to_vec()));
    assert_eq!(hex::encode(pack(&all)), hex::encode(page));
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
