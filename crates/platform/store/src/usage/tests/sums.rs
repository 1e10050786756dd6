//! Tests that reports match their usage records on both databases, regardless of which release wrote the records and
//! when.

use super::*;
use crate::db::sql::{dynamic_sql, sql};
use crate::db::{Schema, query_plans};
use base::clock::DAY_US;
use gateway_config::calendar::Calendar;
use ledger::model::{CountedQuotas, KeyId, TeamId, UserId};
use std::collections::BTreeMap;
use support::PostgresServer;

const QUARTER_US: u64 = 900_000_000;
/// 2026-11-23T00:00 in Kolkata, where days start in the middle of a UTC hour.
const MIDNIGHT: u64 = 1_795_372_200_000_000;

/// A deterministic pseudo-random number generator.
pub(super) struct Random(pub(super) u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }

    fn id(&mut self, kinds: u64) -> Option<[u8; 16]> {
        Some(self.below(kinds) as u8).filter(|id| *id > 0).map(|id| [id; 16])
    }
}

/// Returns attempts spread over four days. Some are counted in the day before or after their start time.
pub(super) fn calls(count: u64, calendar: &Calendar, random: &mut Random) -> Vec<(Intent, SettledAttempt)> {
    let call = |number: u64| {
        let mut of = intent(0);
        of.call.request.0[..8].copy_from_slice(&number.to_be_bytes());
        of.call.request.0[8..].copy_from_slice(&random.0.to_be_bytes());
        // One in five attempts starts near midnight.
        of.started_wall_us = match random.below(5) {
            0 => MIDNIGHT + DAY_US * random.below(3) + random.below(2 * QUARTER_US) - QUARTER_US,
            _ => MIDNIGHT - DAY_US + random.below(4 * DAY_US),
        };
        let shown = of.started_wall_us + random.below(2 * 600_000_000) - 600_000_000;
        if random.below(3) > 0 {
            of.counted = CountedQuotas { windows: calendar.windows(shown), quotas: 1, ..CountedQuotas::default() };
        }
        of.key_id = KeyId(random.id(4).unwrap_or([9; 16]));
        (of.user, of.team) = (random.id(3).map(UserId), random.id(3).map(TeamId));
        (of.model, of.target) = (format!("m{}", random.below(3)).into(), format!("t{}", random.below(3)).into());
        of.tag = Some(random.below(3)).filter(|tag| *tag > 0).map(|tag| format!("tag {tag}").into());
        of.session = random.id(5);
        let status = [Status::Ok, Status::Ok, Status::Cut, Status::Lost][random.below(4) as usize];
        let incomplete = (random.below(4) == 0).then_some(IncompleteReason::Estimated);
        let http_status = [200, 200, 429, 500][usize::from(of.call.request.0[9]) % 4];
        (of, SettledAttempt { status, incomplete, http_status, ..settled(random.below(1_000)) })
    };
    (0..count).map(call).collect()
}

/// Drops the totals, to recreate the schema from before they existed.
pub(super) async fn forget(database: &Database) {
    let of = if database.is_postgres() { " ON usage_entries" } else { "" };
    let tables =
        ["groups", "quarters", "days", "months", "years", "sessions"].map(|name| format!("DROP TABLE usage_{name}"));
    let mut undo = vec![format!("DROP TRIGGER usage_summed{of}")];
    let more: &[&str] = match database.is_postgres() {
        true => &["DROP FUNCTION sum_usage"],
        false => &["DROP VIEW usage_added", "ALTER TABLE usage_entries DROP COLUMN summed"],
    };
    undo.extend(more.iter().map(|&statement| statement.to_owned()));
    undo.extend(tables);
    undo.push("DELETE FROM _sqlx_migrations WHERE version IN (21, 24, 30)".to_owned());
    for statement in undo {
        database.run(dynamic_sql(statement)).await.unwrap();
    }
}

pub(super) async fn write(database: &Database, calls: &[(Intent, SettledAttempt)]) {
    rows::begin_and_insert(database, &mut calls.to_vec()).await.unwrap().0.commit().await.unwrap();
}

/// Computes the expected report by adding up individual records.
pub(super) async fn expected(
    database: &Database,
    by: GroupBy,
    period: Period,
    calendar: &Calendar,
) -> BTreeMap<String, UsageSum> {
    let mut sums: BTreeMap<String, UsageSum> = BTreeMap::new();
    let counted = sql("SELECT request_id, day FROM usage_entries WHERE started_at >= 0");
    let counted = database.fetch_all(counted).await.unwrap().into_iter();
    let counted: BTreeMap<_, _> =
        counted.map(|row| (row.text("request_id").unwrap(), row.unsigned("day").unwrap())).collect();
    let mut query = UsageQuery { period, after: None, limit: PAGE_MAX };
    loop {
        let page = usage_page(database, &query).await.unwrap();
        let Some(last) = page.last() else { return sums };
        query.after = Some(last.into());
        for row in page {
            let day = || {
                let counted = counted[&row.request_id];
                let day = if counted > 0 { counted } else { calendar.windows(row.started_at).day };
                (jiff::civil::date(1970, 1, 1) + jiff::Span::new().days(day as i64)).to_string()
            };
            let of = match by {
                GroupBy::Key => row.key_id.clone(),
                GroupBy::User => row.user_id.clone().unwrap_or_default(),
                GroupBy::Team => row.team_id.clone().unwrap_or_default(),
                GroupBy::Model => row.model.clone(),
                GroupBy::Provider => row.provider.clone(),
                GroupBy::Tag => row.tag.clone().unwrap_or_default(),
                GroupBy::Session => row.session_id.clone().unwrap_or_default(),
                GroupBy::Day => day(),
                GroupBy::Month => day()[..7].to_owned(),
            };
            let sum = sums.entry(of.clone()).or_insert_with(|| UsageSum { of, ..UsageSum::default() });
            sum.calls += 1;
            match row.status.as_str() {
                "ok" => sum.ok += 1,
                "refused" | "failed" => sum.provider_errors += 1,
                "cut" => sum.cut += 1,
                _ => sum.lost += 1,
            }
            sum.interrupted = sum.cut + sum.lost;
            sum.prompt_tokens += row.prompt_tokens;
            sum.completion_tokens += row.completion_tokens;
            sum.charged_tokens += row.charged_tokens;
            sum.cost_nano_usd += row.cost_nano_usd.unwrap_or(0);
            sum.incomplete += u64::from(row.incomplete.is_some());
        }
    }
}

pub(super) async fn report(
    database: &Database,
    by: GroupBy,
    period: Period,
    calendar: &Calendar,
) -> BTreeMap<String, UsageSum> {
    let sums = usage_sums(database, by, period, calendar).await.unwrap();
    sums.into_iter().map(|sum| (sum.of.clone(), sum)).collect()
}

/// Runs a report with several dimensions and aggregates it by the dimension at index `place`.
async fn folded(
    database: &Database,
    by: &[GroupBy],
    place: usize,
    only: &ReportFilter,
    period: Period,
    calendar: &Calendar,
) -> BTreeMap<String, UsageSum> {
    let mut sums: BTreeMap<String, UsageSum> = BTreeMap::new();
    for row in usage_report(database, by, only, period, calendar).await.unwrap() {
        let of = row.group[place].clone();
        sums.entry(of.clone()).or_insert_with(|| UsageSum { of, ..UsageSum::default() }).add(&row.sum);
    }
    sums
}

const SEVERAL: [&[GroupBy]; 4] = [
    &[GroupBy::Month, GroupBy::Team],
    &[GroupBy::Day, GroupBy::Key, GroupBy::Tag],
    &[GroupBy::Model, GroupBy::Provider],
    &[GroupBy::User, GroupBy::Day],
];

pub(super) async fn both(dir: &Path, server: &PostgresServer, name: &str) -> [String; 2] {
    // PostgreSQL would otherwise use sequential scans for small tables.
    let postgres = format!("{}?options[enable_seqscan]=off", server.create_database(name).unwrap());
    [format!("sqlite:{}/{name}.db", dir.display()), postgres]
}

/// Returns a random bound: the start of a quota day, the start of a quarter hour, or an arbitrary time.
pub(super) fn bound(calendar: &Calendar, random: &mut Random) -> Bound {
    let days = random.below(5);
    match random.below(3) {
        0 => {
            let wall_us = MIDNIGHT + days * DAY_US - DAY_US;
            Bound { wall_us, day: Some(calendar.windows(wall_us).day) }
        }
        1 => Bound::at(MIDNIGHT - DAY_US + random.below(400) * QUARTER_US),
        _ => Bound::at(MIDNIGHT - DAY_US + random.below(4 * DAY_US)),
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_report_of_any_period_is_the_sum_of_its_rows() {
    let dir = tempfile::tempdir().unwrap();
    let server = PostgresServer::start().unwrap();
    let calendar = Calendar::for_zone("Asia/Kolkata").unwrap();
    for url in both(dir.path(), &server, "any").await {
        let database = Database::open(&url).await.unwrap();
        let mut random = Random(7);
        let calls = calls(1_000, &calendar, &mut random);
        write(&database, &calls[..600]).await;
        // The overlapping records must count only once.
        write(&database, &calls[500..]).await;
        let mut periods = vec![Period::default()];
        periods.extend((0..30).map(|_| {
            let mut bounds = [bound(&calendar, &mut random), bound(&calendar, &mut random)];
            bounds.sort_by_key(|bound| bound.wall_us);
            Period { from: bounds[0], to: bounds[1] }
        }));
        let mut found = 0;
        for (place, period) in periods.into_iter().enumerate() {
            // Check all dimensions for the first period, and a third of them for each later period.
            for by in GroupBy::ALL.into_iter().enumerate().filter(|(way, _)| place == 0 || place % 3 == way % 3) {
                let expected = expected(&database, by.1, period, &calendar).await;
                assert_eq!(report(&database, by.1, period, &calendar).await, expected, "{url} {by:?} {period:?}");
                found += expected.len();
            }
            let several = SEVERAL[place % SEVERAL.len()];
            for (at, by) in several.iter().enumerate() {
                let expected = expected(&database, *by, period, &calendar).await;
                let only = ReportFilter::default();
                assert_eq!(
                    folded(&database, several, at, &only, period, &calendar).await,
                    expected,
                    "{url} {several:?} {period:?}"
                );
            }
            for by in [GroupBy::Day, GroupBy::Month] {
                let found = folded(&database, &[by], 0, &ReportFilter::default(), period, &calendar).await;
                assert_eq!(found, expected(&database, by, period, &calendar).await, "{url} {by:?} {period:?}");
            }
            let teams = expected(&database, GroupBy::Team, period, &calendar).await;
            let only = ReportFilter {
                teams: Some(crate::team_history::TeamHistory::without_subteams(TeamId([1; 16]))),
                ..ReportFilter::default()
            };
            let days = folded(&database, &[GroupBy::Day], 0, &only, period, &calendar).await;
            let expected = teams.get(&hex::encode([1; 16])).map_or(0, |sum| sum.charged_tokens);
            assert_eq!(days.values().map(|sum| sum.charged_tokens).sum::<u64>(), expected, "{url} {period:?}");
        }
        assert!(found > 200, "{found}");
        query_plans::assert_no_scans(&database).await;
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_report_of_years_is_the_sum_of_its_rows() {
    let dir = tempfile::tempdir().unwrap();
    let server = PostgresServer::start().unwrap();
    let calendar = Calendar::for_zone("Asia/Kolkata").unwrap();
    for url in both(dir.path(), &server, "years").await {
        let database = Database::open(&url).await.unwrap();
        let mut random = Random(11);
        let mut calls = calls(400, &calendar, &mut random);
        // Spread the attempts over three years that include a leap day.
        for (of, _) in &mut calls {
            (of.started_wall_us, of.counted) =
                (of.started_wall_us - random.below(1_100) * DAY_US, CountedQuotas::default());
        }
        write(&database, &calls).await;
        for _ in 0..25 {
            let mut ends = [(); 2].map(|()| MIDNIGHT - random.below(1_200) * DAY_US);
            ends.sort_unstable();
            let [from, to] = ends.map(|wall_us| Bound { wall_us, day: Some(calendar.windows(wall_us).day) });
            let period = Period { from, to };
            let expected = expected(&database, GroupBy::Key, period, &calendar).await;
            assert_eq!(report(&database, GroupBy::Key, period, &calendar).await, expected, "{url} {period:?}");
        }
        assert!(query_plans::count_matching("FROM usage_years") > 5);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn days_and_months_follow_a_zone_with_daylight_saving_time() {
    let dir = tempfile::tempdir().unwrap();
    let server = PostgresServer::start().unwrap();
    let calendar = Calendar::for_zone("Europe/Berlin").unwrap();
    for url in both(dir.path(), &server, "summer").await {
        let database = Database::open(&url).await.unwrap();
        let mut random = Random(13);
        let mut calls = calls(800, &calendar, &mut random);
        for (call, _) in &mut calls {
            (call.counted, call.started_wall_us) =
                (CountedQuotas::default(), MIDNIGHT + random.below(500 * 96) * QUARTER_US);
        }
        write(&database, &calls).await;
        for (place, by) in [GroupBy::Month, GroupBy::Day].into_iter().enumerate() {
            let expected = expected(&database, by, Period::default(), &calendar).await;
            let several = [GroupBy::Month, GroupBy::Day];
            let folded =
                folded(&database, &several, place, &ReportFilter::default(), Period::default(), &calendar).await;
            assert_eq!(folded, expected, "{url} {by:?}");
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn totals_include_rows_that_predate_them_and_rows_from_older_builds() {
    let dir = tempfile::tempdir().unwrap();
    let server = PostgresServer::start().unwrap();
    let calendar = Calendar::utc();
    for url in both(dir.path(), &server, "before").await {
        let database = Database::open_with(&url, Schema::without_migration_35()).await.unwrap();
        let calls = calls(300, &calendar, &mut Random(3));
        write(&database, &calls[..200]).await;
        forget(&database).await;
        database.close().await;
        let database = Database::open(&url).await.unwrap();
        // An older release lists only the columns that it supports.
        let columns = "status, incarnation, key_id, pool, model, provider, priority, reserved_tokens, prompt_tokens, \
                       completion_tokens, charged_tokens, http_status, streamed, latency_us, queue_wait_us, started_at";
        let older = format!(
            "INSERT INTO usage_entries (request_id, {columns}) SELECT 'older', {columns} FROM usage_entries \
             WHERE request_id = $1 ON CONFLICT (request_id) DO NOTHING"
        );
        for _ in 0..2 {
            database.run(dynamic_sql(older.clone()).bind(calls[0].0.call.to_string().as_str())).await.unwrap();
        }
        write(&database, &calls[200..]).await;
        for by in GroupBy::ALL {
            let expected = expected(&database, by, Period::default(), &calendar).await;
            assert_eq!(expected.values().map(|sum| sum.calls).sum::<u64>(), 301);
            assert_eq!(report(&database, by, Period::default(), &calendar).await, expected, "{url} {by:?}");
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn an_untagged_request_uses_its_keys_tag() {
    let dir = tempfile::tempdir().unwrap();
    let server = PostgresServer::start().unwrap();
    for url in both(dir.path(), &server, "tags").await {
        let database = Database::open(&url).await.unwrap();
        // Create more keys than one query looks up, and give every second key a tag.
        let mut calls = calls(3_000, &Calendar::utc(), &mut Random(11));
        let mut change = database.begin().await.unwrap();
        for (number, (call, _)) in calls.iter_mut().enumerate() {
            let low = (number / 2) as u8;
            let high = (number / 512) as u8;
            call.key_id = KeyId(std::array::from_fn(|at| if at % 2 == 0 { low } else { high }));
            call.tag = (number % 5 == 0).then(|| "own".into());
            if number % 2 == 0 {
                let key = sql("INSERT INTO api_keys (id, key_hash, key_prefix, name, created_at, tag) \
                     VALUES ($1, $2, $3, $3, 1, $4)");
                let hash = [call.key_id.0; 2].concat();
                let name = format!("key {number}");
                let tag = (number % 4 == 0).then_some("of key");
                change.run(key.bind(call.key_id).bind(&hash[..]).bind(name.as_str()).bind(tag)).await.unwrap();
            }
        }
        change.commit().await.unwrap();
        write(&database, &calls).await;
        let sums = report(&database, GroupBy::Tag, Period::default(), &Calendar::utc()).await;
        let sums: Vec<_> = sums.into_iter().map(|(tag, sum)| (tag, sum.calls)).collect();
        assert_eq!(sums, [(String::new(), 1_200), ("of key".to_owned(), 1_200), ("own".to_owned(), 600)], "{url}");
    }
}

/// A batch with few keys is written with precomputed totals.
#[tokio::test]
async fn rows_with_precomputed_totals_also_count_once() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", dir.path().join("few.db").display());
    let calendar = Calendar::utc();
    let database = Database::open(&url).await.unwrap();
    let mut calls = calls(600, &calendar, &mut Random(5));
    for (number, (call, settled)) in calls.iter_mut().enumerate() {
        // This is more than any attempt can use.
        if number == 7 {
            settled.charged_tokens = u64::MAX;
        }
        let shared = intent(0);
        (call.started_wall_us, call.counted) = (MIDNIGHT + QUARTER_US * (number as u64 / 300), shared.counted);
        (call.user, call.team, call.session, call.model, call.target) =
            (shared.user, None, None, shared.model, shared.target);
    }
    write(&database, &calls[..300]).await;
    write(&database, &calls[200..500]).await;
    write(&database, &calls[500..]).await;
    let summed =
        database.fetch_optional(sql("SELECT count(*) AS n FROM usage_entries WHERE summed = 1")).await.unwrap();
    assert_eq!(summed.unwrap().unsigned("n").unwrap(), 400);
    for by in GroupBy::ALL {
        let sums = report(&database, by, Period::default(), &calendar).await;
        let mut expected = expected(&database, by, Period::default(), &calendar).await;
        for (of, sum) in &mut expected {
            if sum.charged_tokens > i64::MAX as u64 {
                sum.charged_tokens -= i64::MAX as u64 - 1_000_000_000_000;
            }
            assert_eq!(sums.get(of), Some(&*sum), "{by:?}");
        }
        assert_eq!(sums.len(), expected.len());
        assert_eq!(sums.values().map(|sum| sum.calls).sum::<u64>(), 600);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn totals_outlive_their_rows_until_their_own_retention_ends() {
    let dir = tempfile::tempdir().unwrap();
    let server = PostgresServer::start().unwrap();
    let calendar = Calendar::utc();
    for url in both(dir.path(), &server, "kept").await {
        let database = Database::open(&url).await.unwrap();
        let now = base::clock::wall_us() / DAY_US * DAY_US;
        let day = |number: u8| {
            let mut of = intent(number);
            of.started_wall_us = now - u64::from(number) * DAY_US + 1_000_000;
            (of, settled(number.into()))
        };
        let mut tool_call = day(90);
        tool_call.0.pool = crate::mcp_names::pool_name("wiki").into();
        (tool_call.0.model, tool_call.0.target) = ("mcp:wiki/search".into(), "mcp:wiki".into());
        write(&database, &[tool_call, day(80), day(1)]).await;
        let all = async |from_us| {
            let period = Period { from: Bound::at(from_us), ..Period::default() };
            let sums = usage_sums(&database, GroupBy::Model, period, &calendar).await;
            sums.map(|sums| sums.iter().map(|sum| sum.charged_tokens).sum::<u64>())
        };
        let eighty = now - 80 * DAY_US;
        assert_eq!(all(eighty + 5).await.unwrap(), 81);
        assert_eq!(retention::remove_records_before(&database, 0, now - 30 * DAY_US).await.unwrap(), 2);
        assert_eq!((all(0).await.unwrap(), all(eighty).await.unwrap()), (171, 81));
        assert!(matches!(all(eighty + 5).await, Err(SummaryError::RecordsDeleted)), "{url}");
        // This quarter hour never had any records, so none are missing.
        assert_eq!(all(eighty + QUARTER_US + 5).await.unwrap(), 1);
        retention::remove_totals(&database, eighty + 5).await.unwrap();
        assert_eq!(all(0).await.unwrap(), 81);
        assert_eq!(report(&database, GroupBy::Day, Period::default(), &calendar).await.len(), 2);
    }
}

/// The nodes would deadlock if they locked the totals in the order of their attempts.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn nodes_writing_the_same_totals_concurrently_do_not_deadlock() {
    let server = PostgresServer::start().unwrap();
    let url = server.create_database("many").unwrap();
    let calendar = Calendar::utc();
    let nodes: Vec<_> = (1..=4)
        .map(|node| {
            let url = url.clone();
            let calls = calls(1_000, &calendar, &mut Random(node));
            tokio::spawn(async move {
                let database = Database::open(&url).await.unwrap();
                for batch in calls.chunks(250) {
                    write(&database, batch).await;
                }
            })
        })
        .collect();
    for node in nodes {
        node.await.unwrap();
    }
    let database = Database::open(&url).await.unwrap();
    let sums = usage_sums(&database, GroupBy::Key, Period::default(), &calendar).await.unwrap();
    assert_eq!(sums.iter().map(|sum| sum.calls).sum::<u64>(), 4_000);
}
