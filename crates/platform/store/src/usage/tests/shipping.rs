//! Tests that each attempt is shipped exactly once, despite crashes of the node or the database.

use super::*;
use crate::db::query_plans;
use gateway_config::calendar::Calendar;
use ledger::model::{KeyId, UserId};

async fn database(dir: &Path) -> Database {
    Database::open(&format!("sqlite:{}/usage.db", dir.display())).await.unwrap()
}

async fn rows(database: &Database) -> Vec<UsageRow> {
    let all = UsageQuery { period: Period::default(), after: None, limit: PAGE_MAX };
    usage_page(database, &all).await.unwrap()
}

#[tokio::test]
async fn an_attempt_becomes_one_row_with_all_its_details() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(&dir.path().join("journal"));
    let database = database(dir.path()).await;
    let mut of = intent(1);
    (of.user, of.session, of.tag) = (Some(UserId([2; 16])), Some([5; 16]), Some("cc".into()));
    let end = SettledAttempt {
        streamed: true,
        incomplete: Some(IncompleteReason::Estimated),
        guardrail_matches: Some("card=monitor:1 email=redact:2".into()),
        provider_request_id: Some("theirs".into()),
        ..settled(u64::MAX)
    };
    journal.record_intent(of.clone()).unwrap().settle(&end).unwrap();
    assert_eq!(Shipper::new(journal, database.clone()).ship().await.unwrap(), 1);
    let expected = UsageRow {
        upstream_model: None,
        reported_cost_nano_usd: None,
        request_id: of.call.to_string(),
        status: "ok".into(),
        started_at: of.started_wall_us,
        counted_day: 0,
        key_id: "09".repeat(16),
        user_id: Some("02".repeat(16)),
        team_id: None,
        pool: "pool".into(),
        model: "model".into(),
        provider: "target".into(),
        priority: 5,
        reserved_tokens: 1_001,
        prompt_tokens: 1,
        completion_tokens: 2,
        charged_tokens: i64::MAX.unsigned_abs(),
        cost_nano_usd: Some(i64::MAX),
        http_status: 200,
        streamed: true,
        latency_us: 3,
        queue_wait_us: 4,
        session_id: Some("05".repeat(16)),
        incomplete: Some("estimated".into()),
        findings: Some("card=monitor:1 email=redact:2".into()),
        tag: Some("cc".into()),
        provider_request_id: Some("theirs".into()),
        kind: None,
        units: None,
        billing_details: None,
    };
    assert_eq!(rows(&database).await, [expected]);
}

#[tokio::test]
async fn rows_are_shipped_aggregated_and_removed_identically_on_both_databases() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    // PostgreSQL would otherwise use sequential scans for small tables.
    let url = format!("{}?options[enable_seqscan]=off", server.create_database("usage").unwrap());
    let postgres = Database::open(&url).await.unwrap();
    for (name, database) in [("sqlite", database(dir.path()).await), ("postgres", postgres)] {
        let journal = open(&dir.path().join(name));
        for number in 0..5 {
            let mut of = intent(number);
            of.user = (number > 0).then_some(UserId([number % 2; 16]));
            of.model = if number == 4 { "gpt\0x".into() } else { "gpt".into() };
            of.started_wall_us = 1_790_000_000_000_000 + u64::from(number) * 43_200_000_000;
            of.session = (number > 2).then_some([7; 16]);
            let tokens = if number == 4 { u64::MAX } else { number.into() };
            let incomplete = (number > 3).then_some(IncompleteReason::Implausible);
            journal.record_intent(of).unwrap().settle(&SettledAttempt { incomplete, ..settled(tokens) }).unwrap();
        }
        Shipper::new(journal.clone(), database.clone()).ship().await.unwrap();
        let all = async |by| usage_sums(&database, by, Period::default(), &Calendar::utc()).await.unwrap();
        let sums = async |by| -> Vec<(String, u64, u64)> {
            all(by).await.into_iter().map(|sum| (sum.of, sum.calls, sum.charged_tokens)).collect()
        };
        let much = 1_000_000_000_000;
        assert_eq!(
            sums(GroupBy::Model).await,
            [("gpt\u{fffd}x".to_owned(), 1, much), ("gpt".to_owned(), 4, 6)],
            "{name}"
        );
        let [zero, one] = [0, 1].map(|byte: u8| hex::encode([byte; 16]));
        assert_eq!(sums(GroupBy::User).await, [(zero, 2, much + 2), (one, 2, 4), (String::new(), 1, 0)], "{name}");
        assert_eq!(
            sums(GroupBy::Session).await,
            [(hex::encode([7; 16]), 2, much + 3), (String::new(), 3, 3)],
            "{name}"
        );
        assert_eq!(all(GroupBy::Model).await.iter().map(|sum| sum.incomplete).collect::<Vec<_>>(), [1, 0], "{name}");
        let days: Vec<_> = sums(GroupBy::Day).await.into_iter().map(|(day, calls, _)| (day, calls)).collect();
        assert_eq!(days, [("2026-09-21".to_owned(), 1), ("2026-09-22".to_owned(), 2), ("2026-09-23".to_owned(), 2)]);
        assert_eq!(
            retention::remove_records_before(&database, 0, 1_790_000_000_000_000 + 86_400_000_000).await.unwrap(),
            2
        );
        assert_eq!(rows(&database).await.len(), 3);
        let windows = ledger::model::Windows { day: 20_000, month: 24_000, quarter: 0 };
        compare(&database, windows, Vec::new).await.unwrap();
        query_plans::assert_no_scans(&database).await;
    }
}

#[tokio::test]
async fn old_rows_are_deleted_unless_their_window_may_be_open() {
    use base::clock::DAY_US;
    let dir = tempfile::tempdir().unwrap();
    let journal = open(&dir.path().join("journal"));
    let database = database(dir.path()).await;
    let now = base::clock::wall_us();
    let add = async |number: u8, days: u64, quotas| {
        let mut of = intent(number);
        of.started_wall_us = now - days * DAY_US;
        of.counted = ledger::model::CountedQuotas { quotas, ..Default::default() };
        journal.record_intent(of).unwrap().settle(&settled(number.into())).unwrap();
        Shipper::new(journal.clone(), database.clone()).ship().await.unwrap();
    };
    for (number, days, quotas) in [(0, 70, 1), (1, 70, 0), (2, 10, 1), (3, 10, 0), (4, 1, 0)] {
        add(number, days, quotas).await;
    }
    let before = now - 5 * DAY_US;
    assert_eq!(retention::remove_records_before(&database, 0, before).await.unwrap(), 3);
    // A record that arrives late is only found by the next full scan.
    add(5, 10, 0).await;
    assert_eq!(retention::remove_records_before(&database, before, before).await.unwrap(), 0);
    assert_eq!(retention::remove_records_before(&database, 0, before).await.unwrap(), 1);
    assert_eq!(rows(&database).await.iter().map(|row| row.charged_tokens).collect::<Vec<_>>(), [2, 4]);
}

#[tokio::test]
async fn shipping_again_from_any_position_adds_no_row() {
    let dir = tempfile::tempdir().unwrap();
    let database = database(dir.path()).await;
    let path = dir.path().join("journal");
    let small = JournalOptions { segment_bytes: 1_000, ..options("boot") };
    for life in 0..4u8 {
        let journal = Journal::open(&path, &small).unwrap();
        for number in 0..10 {
            journal.record_intent(intent(life * 10 + number)).unwrap().settle(&settled(number.into())).unwrap();
        }
        let mut shipper = Shipper::new(journal.clone(), database.clone());
        assert!(shipper.ship().await.unwrap() >= 10);
        assert_eq!(shipper.ship().await.unwrap(), 0);
        if life % 2 == 0 {
            database.run(crate::db::sql::sql("DELETE FROM usage_shipped")).await.unwrap();
        }
        let again = Shipper::new(journal, database.clone()).ship().await.unwrap();
        assert_eq!(again, if life % 2 == 0 { usize::from(life + 1) * 10 } else { 0 });
    }
    let rows = rows(&database).await;
    assert_eq!(rows.len(), 40);
    assert!(rows.iter().enumerate().all(|(place, row)| row.charged_tokens == place as u64 % 10));
}

#[tokio::test]
async fn a_lost_attempt_is_one_row_at_its_reserved_amount_across_repeated_crashes() {
    let dir = tempfile::tempdir().unwrap();
    let database = database(dir.path()).await;
    let path = dir.path().join("journal");
    let journal = open(&path);
    let calls = (1..=3).map(|n| journal.record_intent(intent(n)).unwrap()).collect();
    killed(journal, calls);
    // Three runs crash right after the first, second and last write-off, before anything is shipped.
    for life in 0..3 {
        let journal = open(&path);
        let open = left(&journal);
        assert_eq!(open.len(), 3 - life);
        journal.write_off(&open[0], None).unwrap();
        journal.write_off_remainder(Incarnation(4), "pool", 77).unwrap();
        killed(journal, Vec::new());
    }
    let journal = open(&path);
    assert!(left(&journal).is_empty());
    Shipper::new(journal, database.clone()).ship().await.unwrap();
    let mut charged: Vec<_> = rows(&database).await.into_iter().map(|row| (row.status, row.charged_tokens)).collect();
    charged.sort_unstable();
    let lost = |tokens| ("lost".to_owned(), tokens);
    assert_eq!(charged, [lost(77), lost(1_001), lost(1_002), lost(1_003)]);
}

#[tokio::test]
async fn a_completion_that_was_shipped_but_lost_from_the_journal_stays_ok() {
    let dir = tempfile::tempdir().unwrap();
    let database = database(dir.path()).await;
    let path = dir.path().join("journal");
    let journal = open(&path);
    let call = journal.record_intent(intent(1)).unwrap();
    let before = journal.writer().end_position().offset;
    call.settle(&settled(5)).unwrap();
    Shipper::new(journal.clone(), database.clone()).ship().await.unwrap();
    killed(journal, Vec::new());
    fs::OpenOptions::new().write(true).open(last_segment(&path)).unwrap().set_len(before).unwrap();
    let journal = Journal::open(&path, &options("another boot")).unwrap();
    journal.write_off(&intent(1), None).unwrap();
    journal.record_intent(intent(2)).unwrap().settle(&settled(6)).unwrap();
    Shipper::new(journal, database.clone()).ship().await.unwrap();
    let charged: Vec<_> = rows(&database).await.into_iter().map(|row| (row.status, row.charged_tokens)).collect();
    assert_eq!(charged, [("ok".to_owned(), 5), ("ok".to_owned(), 6)]);
}

#[tokio::test]
async fn rows_wait_for_a_database_that_is_down() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("journal");
    let journal = open(&path);
    let down = database(dir.path()).await;
    down.close().await;
    let mut shipper = Shipper::new(journal.clone(), down);
    journal.record_intent(intent(1)).unwrap().settle(&settled(1)).unwrap();
    for _ in 0..2 {
        assert!(matches!(shipper.ship().await, Err(ShipError::Database(_))));
    }
    assert_eq!(position_file::load(&path), Position::default());
    let up = database(dir.path()).await;
    assert_eq!(Shipper::new(journal, up.clone()).ship().await.unwrap(), 1);
    assert_eq!(rows(&up).await.len(), 1);
}

#[tokio::test]
async fn a_running_shipper_flushes_pending_records_when_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(&dir.path().join("journal"));
    let database = database(dir.path()).await;
    let jobs = jobs::Jobs::default();
    Shipper::new(journal.clone(), database.clone()).start(&jobs);
    journal.record_intent(intent(1)).unwrap().settle(&settled(1)).unwrap();
    let shipped = async {
        while rows(&database).await.is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), shipped).await.unwrap();
    for number in 2..=200 {
        journal.record_intent(intent(number)).unwrap().settle(&settled(1)).unwrap();
    }
    jobs.stop().await;
    assert_eq!(rows(&database).await.len(), 200);
}

#[tokio::test]
async fn shipped_segments_are_trimmed_unless_they_or_the_next_have_an_open_attempt() {
    let dir = tempfile::tempdir().unwrap();
    let database = database(dir.path()).await;
    let path = dir.path().join("journal");
    let small = JournalOptions { segment_bytes: 1_000, ..options("boot") };
    let journal = Journal::open(&path, &small).unwrap();
    let mut shipper = Shipper::new(journal.clone(), database.clone());
    let mut number = 0;
    while journal.writer().end_position().segment == 1 {
        journal.record_intent(intent(number)).unwrap().settle(&settled(1)).unwrap();
        number += 1;
    }
    let long = journal.record_intent(intent(200)).unwrap();
    for number in number..50 {
        journal.record_intent(intent(number)).unwrap().settle(&settled(1)).unwrap();
    }
    let all = segment::list(&path).unwrap();
    shipper.ship().await.unwrap();
    assert_eq!(segment::list(&path).unwrap(), all, "all are young");
    journal.writer().age();
    assert_eq!(journal.writer().trim(position_file::load(&path)).unwrap(), 0, "a call is open in the second");
    long.settle(&settled(2)).unwrap();
    journal.writer().age();
    shipper.ship().await.unwrap();
    assert_eq!(segment::list(&path).unwrap(), [journal.writer().end_position().segment]);
    journal.record_intent(intent(201)).unwrap().settle(&settled(3)).unwrap();
    drop(shipper);
    drop(journal);
    let journal = Journal::open(&path, &small).unwrap();
    Shipper::new(journal, database.clone()).ship().await.unwrap();
    assert_eq!(rows(&database).await.len(), 52);
}

#[tokio::test]
async fn rows_are_read_in_pages_by_time() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(&dir.path().join("journal"));
    let database = database(dir.path()).await;
    for number in 0..10 {
        journal.record_intent(intent(number)).unwrap().settle(&settled(number.into())).unwrap();
    }
    Shipper::new(journal, database.clone()).ship().await.unwrap();
    let from_wall_us = 1_000_002;
    let to_wall_us = 1_000_009;
    let since = |from_wall_us| Period { from: Bound::at(from_wall_us), to: Bound::at(to_wall_us) };
    let mut query = UsageQuery { period: since(from_wall_us), after: None, limit: 3 };
    let mut seen = Vec::new();
    loop {
        let page = usage_page(&database, &query).await.unwrap();
        let Some(last) = page.last() else { break };
        query.after = Some(last.into());
        seen.extend(page.iter().map(|row| row.charged_tokens));
    }
    assert_eq!(seen, [2, 3, 4, 5, 6, 7, 8]);
    // Read the same records newest first, and then with filters.
    let mut latest = LatestQuery { period: since(from_wall_us), limit: 4, ..LatestQuery::default() };
    let (page, next) = latest_usage(&database, &latest).await.unwrap();
    assert_eq!(page.iter().map(|row| row.charged_tokens).collect::<Vec<_>>(), [8, 7, 6, 5]);
    latest.before = next;
    let (page, next) = latest_usage(&database, &latest).await.unwrap();
    assert_eq!((page.iter().map(|row| row.charged_tokens).collect::<Vec<_>>(), next), (vec![4, 3, 2], None));
    let model = page[0].model.clone();
    for (key_id, model, found) in
        [(None, Some(model.clone()), 7), (None, Some("none".to_owned()), 0), (Some([0xee; 16]), Some(model), 0)]
    {
        let latest = LatestQuery { key_id: key_id.map(KeyId), model, before: None, limit: 10, ..latest.clone() };
        let (page, next) = latest_usage(&database, &latest).await.unwrap();
        assert_eq!((page.len(), next), (found, None));
    }
    let third = usage_cursor(&database, &intent(3).call.to_string()).await.unwrap().unwrap();
    assert_eq!(usage_cursor(&database, "req_none").await.unwrap(), None);
    // The period may start later than the cursor, and the cursor may refer to a deleted record.
    let behind = async |after: &UsageCursor, from_wall_us| {
        let query = UsageQuery { period: since(from_wall_us), after: Some(after.clone()), limit: 1 };
        usage_page(&database, &query).await.unwrap()[0].charged_tokens
    };
    assert_eq!((behind(&third, 0).await, behind(&third, 1_000_006).await), (4, 6));
    assert_eq!(behind(&UsageCursor { request_id: "req_g".into(), ..third }, 0).await, 4);
}

/// A daily report contains the attempts that the day's budget counted. Days follow the quota time zone, and the
/// ledger's day decides for attempts that started around midnight.
#[tokio::test]
async fn report_days_match_budget_days() {
    use base::clock::MINUTE_US;
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    let postgres = Database::open(&server.create_database("days").unwrap()).await.unwrap();
    let calendar = Calendar::for_zone("Asia/Kolkata").unwrap();
    // This is 2026-11-23T00:00 in Kolkata.
    let day = 20_780;
    let midnight = 1_795_372_200_000_000;
    assert_eq!((calendar.windows(midnight).day, calendar.windows(midnight - 1).day), (day, day - 1));
    for (name, database) in [("sqlite", database(dir.path()).await), ("postgres", postgres)] {
        let journal = open(&dir.path().join(name));
        for (number, counted, began) in [
            (1, day - 1, midnight - MINUTE_US),
            // These attempts were counted before and after the ledger switched days.
            (2, day - 1, midnight + 1),
            (4, day, midnight - 1),
            (8, day, midnight + 1_000 * MINUTE_US),
            // These attempts were not counted against any quota.
            (16, 0, midnight - 1),
            (32, 0, midnight + 1),
            // The ledger switched days hours late for this attempt.
            (64, day - 1, midnight + 100 * MINUTE_US),
        ] {
            let mut of = intent(number);
            (of.started_wall_us, of.counted.windows.day) = (began, counted);
            journal.record_intent(of).unwrap().settle(&settled(number.into())).unwrap();
        }
        Shipper::new(journal, database.clone()).ship().await.unwrap();
        let days = usage_sums(&database, GroupBy::Day, Period::default(), &calendar).await.unwrap();
        let days: Vec<_> = days.iter().map(|sum| (sum.of.as_str(), sum.charged_tokens)).collect();
        assert_eq!(days, [("2026-11-22", 1 + 2 + 16 + 64), ("2026-11-23", 4 + 8 + 32)], "{name}");
        let records = rows(&database).await;
        let dated = |date| records.iter().filter(|row| row.date(&calendar) == date).map(|row| row.charged_tokens).sum();
        assert_eq!((dated("2026-11-22"), dated("2026-11-23")), (1_u64 + 2 + 16, 4_u64 + 8 + 32 + 64), "{name}");
        let begins = Bound { wall_us: midnight, day: Some(day) };
        let before = Period { to: begins, ..Period::default() };
        let from = Period { from: begins, ..Period::default() };
        for (period, expected) in [
            (before, 1 + 2 + 16),
            (from, 4 + 8 + 32 + 64),
            (Period { from: Bound::at(midnight), ..from }, 2 + 8 + 32 + 64),
            (Period { to: Bound::at(midnight), ..before }, 1 + 4 + 16),
        ] {
            let sums = usage_sums(&database, GroupBy::Model, period, &calendar).await.unwrap();
            assert_eq!(sums[0].charged_tokens, expected, "{name} {period:?}");
            let page = UsageQuery { period, after: None, limit: PAGE_MAX };
            let rows = usage_page(&database, &page).await.unwrap();
            assert_eq!(rows.iter().map(|row| row.charged_tokens).sum::<u64>(), expected, "{name} {period:?}");
        }
    }
}

#[tokio::test]
async fn an_unsent_attempt_has_no_row_and_is_not_left_open() {
    let dir = tempfile::tempdir().unwrap();
    let database = database(dir.path()).await;
    let path = dir.path().join("journal");
    let journal = open(&path);
    journal.record_intent(intent(1)).unwrap().void().unwrap();
    assert_eq!(Shipper::new(journal.clone(), database.clone()).ship().await.unwrap(), 0);
    drop(journal);
    assert!(left(&open(&path)).is_empty());
    assert!(rows(&database).await.is_empty());
}

/// Journals one attempt for each of `numbers`. The attempts take turns among `keys` API keys.
fn settle_for_keys(journal: &Journal, numbers: std::ops::Range<u64>, keys: u64) {
    for number in numbers {
        let mut attempt = intent(0);
        attempt.call.request.0 = u128::from(number).to_be_bytes();
        attempt.key_id = KeyId(u128::from(number % keys).to_be_bytes());
        journal.record_intent(attempt).unwrap().settle(&settled(number)).unwrap();
    }
}

#[tokio::test]
async fn one_run_is_skipped_after_a_batch_with_many_keys_and_the_totals_stay_exact() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(&dir.path().join("journal"));
    let database = database(dir.path()).await;
    let mut shipper = Shipper::new(journal.clone(), database.clone());
    let mut shipped = Vec::new();
    for (numbers, keys) in [(0..300, 255), (300..700, 300), (700..710, 300), (710..720, 300), (720..730, 300)] {
        settle_for_keys(&journal, numbers, keys);
        shipped.push(shipper.ship_if_due(false).await.unwrap());
    }
    assert_eq!(shipped, [300, 400, 0, 20, 10]);
    let calendar = Calendar::utc();
    let totals = sums::report(&database, GroupBy::Key, Period::default(), &calendar).await;
    assert_eq!(totals, sums::expected(&database, GroupBy::Key, Period::default(), &calendar).await);
    assert_eq!((totals.len(), totals.values().map(|sum| sum.charged_tokens).sum::<u64>()), (300, (0..730).sum()));
    // The database adds the records of the two small batches, in which no key repeats.
    let aggregated = crate::db::sql::sql("SELECT count(*) AS n FROM usage_entries WHERE summed = 1");
    assert_eq!(database.fetch_optional(aggregated).await.unwrap().unwrap().unsigned("n").unwrap(), 700);
}

#[tokio::test]
async fn the_final_run_ships_everything_after_a_batch_with_many_keys() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(&dir.path().join("journal"));
    let database = database(dir.path()).await;
    let mut shipper = Shipper::new(journal.clone(), database.clone());
    settle_for_keys(&journal, 0..300, 300);
    assert_eq!(shipper.ship_if_due(false).await.unwrap(), 300);
    settle_for_keys(&journal, 300..305, 300);
    let jobs = jobs::Jobs::default();
    shipper.start(&jobs);
    jobs.stop().await;
    assert_eq!(rows(&database).await.len(), 305);
}
