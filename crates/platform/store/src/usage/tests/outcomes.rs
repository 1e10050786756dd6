//! Outcomes and quantities in the totals, on both databases: after an upgrade, and for requests that have no usage record.

use super::sums::{Random, both, calls, expected, report, write};
use super::*;
use crate::db::Schema;
use gateway_config::calendar::Calendar;
use ledger::model::KeyId;
use support::PostgresServer;

const QUARTER_US: u64 = 900_000_000;

/// Returns attempts that each used one type of unit, and a chat whose image is not its unit.
fn media_calls(first: u8) -> Vec<(Intent, SettledAttempt)> {
    let billed = [
        ("painter", "images=2 kind=images"),
        ("listener", "media_read=7 milliseconds=12500 kind=transcriptions"),
        ("speaker", "characters=90 kind=speech"),
        ("reader", "pages=7 kind=ocr"),
        ("ranker", "requests=1 kind=rerank"),
        ("chat", "images=1"),
    ];
    // Repeated attempts make SQLite take the path on which the node sends its own totals.
    let call = |(number, (model, billed)): (u8, &(&str, &str))| {
        let settled = SettledAttempt { billing_details: Some(BillingDetails::parse(billed).unwrap()), ..settled(5) };
        (Intent { model: (*model).into(), ..intent(number) }, settled)
    };
    (first..).zip(billed.iter().cycle().take(12)).map(call).collect()
}

#[tokio::test]
#[ignore = "long"]
async fn records_from_before_and_after_the_upgrade_have_their_outcomes_and_quantities() {
    let dir = tempfile::tempdir().unwrap();
    let server = PostgresServer::start().unwrap();
    let calendar = Calendar::utc();
    for url in both(dir.path(), &server, "upgrade").await {
        let calls = calls(200, &calendar, &mut Random(3));
        let previous = Database::open_with(&url, Schema::without_migration_35()).await.unwrap();
        write(&previous, &calls[..100]).await;
        write(&previous, &media_calls(101)).await;
        let database = Database::open(&url).await.unwrap();
        // These connections were prepared before the upgrade, like the connections of a node that still runs.
        write(&previous, &calls[100..]).await;
        write(&previous, &media_calls(121)).await;
        for by in GroupBy::ALL {
            let expected = expected(&database, by, Period::default(), &calendar).await;
            assert!(expected.values().map(|sum| sum.provider_errors).sum::<u64>() > 20);
            assert_eq!(report(&database, by, Period::default(), &calendar).await, expected, "{url} {by:?}");
        }
        // The first period is read from the totals, and the second from the records.
        for end_us in [QUARTER_US, QUARTER_US - 1] {
            let period = Period { from: Bound::at(0), to: Bound::at(end_us) };
            let rows = usage_charges(&database, &ReportFilter::default(), period, &calendar).await.unwrap();
            for (model, amounts, measured) in [
                ("painter", [8, 0, 0, 0, 0], 4),
                ("listener", [0, 50_000, 0, 0, 0], 4),
                ("speaker", [0, 0, 360, 0, 0], 4),
                ("reader", [0, 0, 0, 28, 0], 4),
                ("ranker", [0, 0, 0, 0, 4], 4),
                ("chat", [0; 5], 0),
            ] {
                let row = rows.iter().find(|row| row.group[3] == model).unwrap();
                assert_eq!(row.quantities, Quantities { amounts, measured }, "{url} {model}");
            }
        }
    }
}

#[tokio::test]
async fn unsent_requests_count_once_in_every_report_and_never_in_a_closed_month() {
    let dir = tempfile::tempdir().unwrap();
    let server = PostgresServer::start().unwrap();
    let calendar = Calendar::utc();
    let november = Month::parse("2025-11", &calendar).unwrap();
    let december = Month::parse("2025-12", &calendar).unwrap().period;
    let at = december.from.wall_us + 100 * QUARTER_US;
    for url in both(dir.path(), &server, "unsent").await {
        let database = Database::open(&url).await.unwrap();
        close_month(&database, november).await.unwrap();
        let rejections = Rejections::default();
        // More keys than one statement has rows.
        for key in 0..200 {
            let request = UnsentRequest { key: Some(KeyId([key; 16])), ..UnsentRequest::default() };
            rejections.count(request.clone(), UnsentReason::Rejected, at);
            rejections.count(request, UnsentReason::Rejected, at + 5);
        }
        rejections.count(UnsentRequest::default(), UnsentReason::Unreachable, november.period.from.wall_us);
        let mut batch = rejections.take().unwrap().unwrap();
        for _ in 0..2 {
            batch.write(&database).await.unwrap();
        }
        let totals = async |by: GroupBy, period: Period| {
            let mut total = UsageSum::default();
            for sum in report(&database, by, period, &calendar).await.values() {
                total.add(sum);
            }
            if by != GroupBy::Session {
                let rows = usage_report(&database, &[by], &ReportFilter::default(), period, &calendar).await.unwrap();
                assert_eq!(rows.iter().map(|row| row.sum.rejected).sum::<u64>(), total.rejected, "{url} {by:?}");
            }
            [total.calls, total.rejected, total.unreachable]
        };
        let within_a_quarter = Period { from: Bound::at(at + 1), to: Bound::at(at + 9) };
        for by in GroupBy::ALL {
            assert_eq!(totals(by, Period::default()).await, [0, 400, 1], "{url} {by:?}");
            assert_eq!(totals(by, december).await, [0, 400, 1], "{url} {by:?}");
            assert_eq!(totals(by, november.period).await, [0, 0, 0], "{url} {by:?}");
            assert_eq!(totals(by, within_a_quarter).await, [0, 400, 0], "{url} {by:?}");
        }
        assert!(last_used(&database, &[KeyId([1; 16])]).await.unwrap().is_empty(), "a rejected request is not a use");
        retention::remove_totals(&database, at).await.unwrap();
        assert_eq!(totals(GroupBy::Key, december).await, [0, 400, 0], "{url}");
    }
}
