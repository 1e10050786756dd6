//! Tests that a trend has the same figures as the report by time and group, which reads every quarter hour.

use super::sums::{Random, both, bound, calls, write};
use super::*;
use crate::db::query_plans;
use gateway_config::calendar::Calendar;
use ledger::model::TeamId;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use support::PostgresServer;

/// Returns the series that `query` must find, from a report that is also grouped by day.
async fn expected(
    database: &Database,
    by: GroupBy,
    period: Period,
    query: &TrendQuery,
    calendar: &Calendar,
) -> Vec<TrendSeries> {
    let filter = ReportFilter { top: None, ..query.filter.clone() };
    let mut groups: BTreeMap<String, BTreeMap<String, i64>> = BTreeMap::new();
    for row in usage_report(database, &[GroupBy::Day, by], &filter, period, calendar).await.unwrap() {
        let value = match query.metric {
            TrendMetric::Cost => row.sum.cost_nano_usd,
            TrendMetric::Calls => row.sum.calls.cast_signed(),
            TrendMetric::Tokens => row.sum.charged_tokens.cast_signed(),
        };
        let time = &row.group[0][..if query.is_monthly { 7 } else { 10 }];
        if value != 0 {
            *groups.entry(row.group[1].clone()).or_default().entry(time.to_owned()).or_default() += value;
        }
    }
    let mut series: Vec<_> = groups.into_iter().map(|(of, values)| TrendSeries { of, name: None, values }).collect();
    let has_ids = matches!(by, GroupBy::Key | GroupBy::User | GroupBy::Team);
    series.sort_by_key(|series| (Reverse(series.values.values().sum::<i64>()), has_ids && series.of.is_empty()));
    series.truncate(query.filter.top.unwrap());
    series
}

#[tokio::test]
#[ignore = "long"]
async fn a_trend_matches_the_report_in_any_time_zone() {
    let dir = tempfile::tempdir().unwrap();
    let server = PostgresServer::start().unwrap();
    for (index, zone) in ["Asia/Kolkata", "America/Los_Angeles", "UTC"].into_iter().enumerate() {
        let calendar = Calendar::for_zone(zone).unwrap();
        for url in both(dir.path(), &server, &format!("zone{index}")).await {
            let database = Database::open(&url).await.unwrap();
            let mut random = Random(5);
            let mut calls = calls(400, &calendar, &mut random);
            // Some attempts were counted in another time zone, far from midnight.
            for (intent, _) in calls.iter_mut().step_by(9).filter(|(intent, _)| intent.counted.quotas > 0) {
                intent.counted.windows.day += 1;
            }
            write(&database, &calls).await;
            let mut points = 0;
            for round in 0..18 {
                let mut bounds = [(); 2].map(|()| quarter_bound(&calendar, &mut random));
                bounds.sort_by_key(|bound| bound.wall_us);
                let period = if round < 2 { Period::default() } else { Period { from: bounds[0], to: bounds[1] } };
                let by = GroupBy::ALL[round % 6];
                let mut query = TrendQuery::new(by, period).unwrap();
                query.metric = [TrendMetric::Cost, TrendMetric::Calls, TrendMetric::Tokens][round / 6];
                query.is_monthly = round % 4 == 1;
                query.filter.top = Some(2 + round % 3);
                query.filter.teams =
                    (round % 5 == 4).then(|| crate::team_history::TeamHistory::without_subteams(TeamId([1; 16])));
                let found = query.run(&database, &calendar).await.unwrap();
                assert_eq!(found, expected(&database, by, period, &query, &calendar).await, "{url} {query:?}");
                points += found.iter().map(|series| series.values.len()).sum::<usize>();
            }
            assert!(points > 40, "{points}");
            query_plans::assert_no_scans(&database).await;
        }
    }
}

/// Returns a random start of a quota day or of a quarter hour.
fn quarter_bound(calendar: &Calendar, random: &mut Random) -> Bound {
    let Bound { wall_us, day } = bound(calendar, random);
    let mut quarter = wall_us / period::QUARTER_US;
    let day_at = |quarter: u64| calendar.windows(quarter * period::QUARTER_US).day;
    while day.is_some() && day_at(quarter - 1) == day_at(quarter) {
        quarter -= 1;
    }
    Bound { wall_us: quarter * period::QUARTER_US, day }
}

#[test]
fn a_trend_rejects_what_the_totals_cannot_answer() {
    assert_eq!(TrendQuery::new(GroupBy::Session, Period::default()).unwrap_err(), TrendError::Grouping);
    let period = Period { from: Bound::at(1), ..Period::default() };
    assert_eq!(TrendQuery::new(GroupBy::Team, period).unwrap_err(), TrendError::UnalignedPeriod);
}
