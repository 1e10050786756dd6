//! Tests shipping to a database restored from an older dump, and the comparison of usage records with the ledger's
//! totals.

use super::*;
use ledger::model::{CountedQuotas, LocalClock, QuotaWindow, Scope, ScopeKind, TeamId, Windows};
use ledger::state::QuotaTotal;

const WINDOWS: Windows = Windows { day: 20_780, month: 682, quarter: 0 };
const KEY: Scope = Scope { kind: ScopeKind::Key, id: [9; 16] };

async fn database(dir: &Path, name: &str) -> Database {
    Database::open(&format!("sqlite:{}/{name}.db", dir.display())).await.unwrap()
}

async fn ids(database: &Database) -> Vec<String> {
    let all = UsageQuery { period: Period::default(), after: None, limit: PAGE_MAX };
    usage_page(database, &all).await.unwrap().into_iter().map(|row| row.request_id).collect()
}

fn used(journal: &Journal, numbers: std::ops::Range<u8>) {
    numbers.for_each(|number| journal.record_intent(intent(number)).unwrap().settle(&settled(number.into())).unwrap());
}

/// A database dump that can be restored later.
struct Dump(Vec<u8>);

impl Dump {
    async fn capture(dir: &Path, database: Database) -> Self {
        database.close().await;
        Self(fs::read(dir.join("usage.db")).unwrap())
    }

    async fn restore(&self, dir: &Path) -> Database {
        for file in ["usage.db", "usage.db-wal", "usage.db-shm"] {
            let _ = fs::remove_file(dir.join(file));
        }
        fs::write(dir.join("usage.db"), &self.0).unwrap();
        database(dir, "usage").await
    }
}

#[tokio::test]
async fn restoring_an_older_dump_reships_the_records_still_in_the_journal() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("journal");
    let keep = JournalOptions { keep_bytes: 1 << 20, ..options("boot") };
    let journal = Journal::open(&path, &keep).unwrap();
    let first = database(dir.path(), "usage").await;
    used(&journal, 0..10);
    Shipper::new(journal.clone(), first.clone()).ship().await.unwrap();
    let dump = Dump::capture(dir.path(), first).await;
    let second = database(dir.path(), "usage").await;
    used(&journal, 10..30);
    Shipper::new(journal.clone(), second.clone()).ship().await.unwrap();
    assert_eq!(ids(&second).await.len(), 30);
    second.close().await;
    let old = dump.restore(dir.path()).await;
    assert_eq!(ids(&old).await.len(), 10);
    assert_eq!(Shipper::new(journal.clone(), old.clone()).ship().await.unwrap(), 20);
    assert_eq!(ids(&old).await.len(), 30);
    assert_eq!(gaps(&old).await.unwrap(), []);
    // An empty database receives all records.
    let empty = database(dir.path(), "empty").await;
    assert_eq!(Shipper::new(journal, empty.clone()).ship().await.unwrap(), 30);
    assert_eq!((ids(&empty).await.len(), gaps(&empty).await.unwrap().len()), (30, 0));
}

#[tokio::test]
async fn a_running_shipper_detects_a_database_rollback() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(&dir.path().join("journal"));
    let database = database(dir.path(), "usage").await;
    let mut shipper = Shipper::new(journal.clone(), database.clone());
    used(&journal, 0..10);
    assert_eq!(shipper.ship().await.unwrap(), 10);
    // Simulate the restore of an older dump.
    for statement in ["DELETE FROM usage_entries WHERE charged_tokens >= 4", "DELETE FROM usage_shipped"] {
        database.run(crate::db::sql::sql(statement)).await.unwrap();
    }
    used(&journal, 10..11);
    assert!(matches!(shipper.ship().await, Err(ShipError::PositionChanged)));
    assert_eq!(shipper.ship().await.unwrap(), 11);
    assert_eq!(ids(&database).await.len(), 11);
}

#[tokio::test]
async fn records_missing_from_all_journals_are_reported_as_a_gap_with_its_times() {
    let dir = tempfile::tempdir().unwrap();
    let small = JournalOptions { segment_bytes: 1_000, ..options("boot") };
    let journal = Journal::open(&dir.path().join("journal"), &small).unwrap();
    let first = database(dir.path(), "usage").await;
    used(&journal, 0..5);
    Shipper::new(journal.clone(), first.clone()).ship().await.unwrap();
    let dump = Dump::capture(dir.path(), first).await;
    let second = database(dir.path(), "usage").await;
    used(&journal, 5..60);
    journal.writer().age();
    Shipper::new(journal.clone(), second.clone()).ship().await.unwrap();
    assert_eq!(segment::list(&dir.path().join("journal")).unwrap().len(), 1, "the rest is trimmed");
    used(&journal, 60..62);
    second.close().await;
    let old = dump.restore(dir.path()).await;
    for _ in 0..2 {
        Shipper::new(journal.clone(), old.clone()).ship().await.unwrap();
    }
    let found = gaps(&old).await.unwrap();
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].from_wall_us > 1_790_000_000_000_000, "since the dump: {found:?}");
    assert!((1_000_005..=1_000_060).contains(&found[0].to_wall_us), "until the first that is left: {found:?}");
    assert!(ids(&old).await.len() < 62);
    let compared = compare(&old, WINDOWS, Vec::new).await.unwrap();
    assert_eq!(compared, ComparisonResult::default());
}

#[tokio::test]
async fn the_journal_retains_the_configured_amount() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("journal");
    let keep = JournalOptions { segment_bytes: 1_000, keep_bytes: 3_000, ..options("boot") };
    let journal = Journal::open(&path, &keep).unwrap();
    used(&journal, 0..60);
    journal.writer().age();
    Shipper::new(journal, database(dir.path(), "usage").await).ship().await.unwrap();
    let left = segment::list(&path).unwrap();
    let size: u64 =
        left[..left.len() - 1].iter().map(|&number| segment::path(&path, number).metadata().unwrap().len()).sum();
    assert!((3_000..4_000).contains(&size), "{size}");
}

#[tokio::test]
async fn records_are_checked_against_the_ledger_by_scope_quota_and_window_on_both_dbs() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    let postgres = Database::open(&server.create_database("verify").unwrap()).await.unwrap();
    for (name, database) in [("sqlite", database(dir.path(), "usage").await), ("postgres", postgres)] {
        let journal = open(&dir.path().join(name));
        let quotas = CountedQuotas::bit(ScopeKind::Key, QuotaWindow::Day.tokens())
            | CountedQuotas::bit(ScopeKind::Team, QuotaWindow::Month.budget());
        for number in 0..6 {
            let mut of = intent(number);
            of.team = Some(TeamId([3; 16]));
            // The first attempt counts against no quota, and the last counts in the previous day.
            let day = if number == 5 { WINDOWS.day - 1 } else { WINDOWS.day };
            of.counted = CountedQuotas {
                windows: Windows { day, ..WINDOWS },
                quotas: if number == 0 { 0 } else { quotas },
                ..CountedQuotas::default()
            };
            journal.record_intent(of).unwrap().settle(&settled(10 + u64::from(number))).unwrap();
        }
        Shipper::new(journal, database.clone()).ship().await.unwrap();
        let team = Scope { kind: ScopeKind::Team, id: [3; 16] };
        let total = |scope, kind, window, used| QuotaTotal { scope, kind, window, used, pending: 0, clock: None };
        let right = [
            total(KEY, QuotaWindow::Day.tokens(), WINDOWS.day, 11 + 12 + 13 + 14),
            total(KEY, QuotaWindow::Day.tokens(), WINDOWS.day - 1, 15),
            total(team, QuotaWindow::Month.budget(), WINDOWS.month, 11 + 12 + 13 + 14 + 15),
        ];
        let compared = compare(&database, WINDOWS, || right.to_vec()).await.unwrap();
        assert_eq!((compared.windows, compared.differences), (3, vec![]), "{name}");
        // The comparison reports a total that is off by one, an unsettled reservation, and records that are missing
        // from the ledger.
        let wrong = [QuotaTotal { used: 49, ..right[0] }, QuotaTotal { pending: 7, ..right[1] }];
        let compared = compare(&database, WINDOWS, || wrong.to_vec()).await.unwrap();
        let named: Vec<_> = compared
            .differences
            .iter()
            .map(|found| (found.scope.kind, found.ledger, found.pending, found.rows))
            .collect();
        let key = ScopeKind::Key;
        let of_team = ScopeKind::Team;
        assert_eq!(named, [(key, Some(49), 0, 50), (key, Some(15), 7, 15), (of_team, None, 0, 65)], "{name}");
    }
}

#[tokio::test]
async fn hours_weeks_and_other_zones_days_are_checked_against_the_ledger_on_both_dbs() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    let postgres = Database::open(&server.create_database("zones").unwrap()).await.unwrap();
    // The time is 23:15 in UTC, which is 08:15 on the next day in Tokyo.
    let now = Windows { quarter: WINDOWS.day * 96 + 93, ..WINDOWS };
    let tokyo = Some(LocalClock { ahead: 36, since: 7 });
    let team = Scope { kind: ScopeKind::Team, id: [3; 16] };
    for (name, database) in [("sqlite", database(dir.path(), "usage").await), ("postgres", postgres)] {
        let journal = open(&dir.path().join(name));
        let bit = |scope, kind| CountedQuotas::bit(scope, kind);
        let of_key =
            bit(ScopeKind::Key, QuotaWindow::Hour.requests()) | bit(ScopeKind::Key, QuotaWindow::Week.tokens());
        let quotas = of_key | bit(ScopeKind::Team, QuotaWindow::Day.tokens());
        // Use this hour, the previous hour, and 14:00, which was still the previous day in Tokyo.
        for (number, quarter) in [(1, 93), (2, 92), (3, 88), (4, 56)] {
            let mut of = intent(number);
            of.team = Some(TeamId([3; 16]));
            of.counted = CountedQuotas {
                windows: Windows { quarter: WINDOWS.day * 96 + quarter, ..WINDOWS },
                quotas,
                ..CountedQuotas::default()
            };
            of.started_wall_us = of.counted.windows.quarter * 900_000_000;
            journal.record_intent(of).unwrap().settle(&settled(10 + u64::from(number))).unwrap();
        }
        Shipper::new(journal, database.clone()).ship().await.unwrap();
        let total = |scope, kind, window, used, clock| QuotaTotal { scope, kind, window, used, pending: 0, clock };
        let hour = WINDOWS.day * 24 + 23;
        let right = [
            total(KEY, QuotaWindow::Hour.requests(), hour, 2, None),
            total(KEY, QuotaWindow::Hour.requests(), hour - 1, 1, None),
            total(KEY, QuotaWindow::Week.tokens(), now.number_for(QuotaWindow::Week.tokens()), 11 + 12 + 13 + 14, None),
            total(KEY, QuotaWindow::Total.budget(), 1, 999, None),
            total(team, QuotaWindow::Day.tokens(), WINDOWS.day + 1, 11 + 12 + 13, tokyo),
            total(team, QuotaWindow::Day.tokens(), WINDOWS.day, 14, tokyo),
        ];
        let compared = compare(&database, now, || right.to_vec()).await.unwrap();
        assert_eq!((compared.windows, compared.differences), (5, vec![]), "{name}");
    }
}
