//! Tests statistics on both databases against figures that are computed directly from the requests.

mod volume;

use super::timeline::DAY;
use super::*;
use crate::db::Database;
use crate::db::sql::sql;
use crate::usage::request_log::{
    AttemptDetails, AttemptHead, CallerIds, LogDetails, LogEntry, LogHead, LogUsage, Outcome, RequestLog, ShortText,
};
use crate::usage::tests::{intent, settled};
use crate::usage::{
    Bound, GroupBy, Intent, Journal, JournalOptions, Period, SettledAttempt, Shipper, Status, rows, usage_sums,
};
use base::clock::MINUTE_US;
use gateway_config::calendar::Calendar;
use ledger::model::{KeyId, TeamId, UserId};
use std::collections::BTreeMap;
use support::PostgresServer;

/// A minute in March 2024, two days before a period of the coarsest level starts.
const START: u64 = (1_237 * 16 - 2) * DAY;
const NO_LIMITS: StatsRetention = StatsRetention { days: 0, bytes: u64::MAX };

/// A deterministic pseudo-random number generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }
}

/// The usage record of a request with one attempt.
type Request = (Intent, SettledAttempt);

fn id(number: u64) -> [u8; 16] {
    u128::from(number + 1).to_be_bytes()
}

/// Returns a request of the key `key`, which determines its user, team and tag. One request in ten fails.
fn request(number: u64, at_us: u64, key: u64, random: &mut Random) -> Request {
    let mut intent = Intent { started_wall_us: at_us, key_id: KeyId(id(key)), ..intent(0) };
    intent.call.request.0[..6].copy_from_slice(&(at_us / 1_000).to_be_bytes()[2..]);
    intent.call.request.0[8..].copy_from_slice(&number.to_be_bytes());
    intent.user = (key % 7 != 6).then(|| id(10_000 + key % 200)).map(UserId);
    intent.team = Some(TeamId(id(20_000 + key % 20)));
    intent.tag = key.is_multiple_of(4).then(|| format!("center {}", key % 40).into());
    intent.model = format!("model-{}", (key + random.below(2)) % 8).into();
    intent.pool = intent.model.clone();
    intent.target = format!("target-{}", random.below(3)).into();
    let settled = SettledAttempt {
        http_status: if random.below(10) == 0 { 500 } else { 200 },
        latency_us: (200_000 + random.below(200_000)) << random.below(7),
        prompt_tokens: random.below(5_000),
        completion_tokens: random.below(500),
        ..settled(random.below(5_000))
    };
    (intent, settled)
}

fn log(requests: &[Request]) -> RequestLog {
    let mut log = RequestLog::default();
    for (intent, settled) in requests {
        let outcome = match (settled.status, settled.http_status) {
            (Status::Lost, _) => Outcome::Lost,
            (_, 200) => Outcome::Success,
            _ => Outcome::UpstreamError,
        };
        let model = intent.model.clone();
        let attempt =
            AttemptHead { model, target: intent.target.clone(), outcome, was_sent: true, ..Default::default() };
        let usage = LogUsage { output_tokens: settled.completion_tokens, ..LogUsage::default() };
        log.entries.push(LogEntry {
            request: intent.call.request.0,
            caller: CallerIds { key: Some(intent.key_id), user: intent.user, team: intent.team },
            tag: intent.tag.clone(),
            head: log.heads.len(),
            details: LogDetails {
                latency_us: settled.latency_us,
                ttft_us: Some(settled.latency_us / 5),
                last: AttemptDetails { start_us: 0, duration_us: settled.latency_us, usage },
                ..LogDetails::default()
            },
            ..LogEntry::default()
        });
        log.heads.push(LogHead {
            outcome,
            endpoint: ShortText::new("chat"),
            model: Some(intent.model.clone()),
            pool: Some(intent.pool.clone()),
            last: Some(attempt),
            ..LogHead::default()
        });
    }
    log
}

/// Writes usage records and statistics in one transaction, as the shipper does.
async fn ship(database: &Database, requests: &[Request]) {
    let (mut tx, duplicates) = rows::begin_and_insert(database, &mut requests.to_vec()).await.unwrap();
    add_batch(&mut tx, requests, &duplicates, &log(requests)).await.unwrap();
    tx.commit().await.unwrap();
}

async fn on_both_databases(test: impl AsyncFn(&Database)) {
    let dir = tempfile::tempdir().unwrap();
    let server = PostgresServer::start().unwrap();
    for url in [format!("sqlite:{}/stats.db", dir.path().display()), server.create_database("stats").unwrap()] {
        let database = Database::open(&url).await.unwrap();
        database.prepare().await.unwrap();
        test(&database).await;
        database.close().await;
    }
}

/// Returns requests of twelve keys around the starts of periods of every level, in time order.
fn requests(random: &mut Random) -> Vec<Request> {
    let minutes = [0, 14, 15, 59, 61, DAY - 1, 2 * DAY - 1, 2 * DAY, 18 * DAY, 19 * DAY, 19 * DAY + 76];
    let times = minutes
        .into_iter()
        .flat_map(|minute| [0, 1, 2, 3, 4, 59].map(|s| (START + minute) * MINUTE_US + s * 1_000_000));
    (0..).zip(times).map(|(number, at_us)| request(number, at_us, random.below(12), random)).collect()
}

fn range(from: u64, to: u64) -> StatsQuery {
    StatsQuery { from_us: (START + from) * MINUTE_US, to_us: (START + to) * MINUTE_US, ..StatsQuery::default() }
}

fn label(intent: &Intent, by: Grouping) -> String {
    match by {
        Grouping::Model => intent.model.to_string(),
        Grouping::Target => intent.target.to_string(),
        Grouping::Team => intent.team.map(hex::encode).unwrap_or_default(),
        Grouping::User => intent.user.map(hex::encode).unwrap_or_default(),
        Grouping::Key => hex::encode(intent.key_id),
        Grouping::Tag => intent.tag.as_deref().unwrap_or_default().to_owned(),
    }
}

const GROUPINGS: [(Grouping, GroupBy); 6] = [
    (Grouping::Model, GroupBy::Model),
    (Grouping::Target, GroupBy::Provider),
    (Grouping::Team, GroupBy::Team),
    (Grouping::User, GroupBy::User),
    (Grouping::Key, GroupBy::Key),
    (Grouping::Tag, GroupBy::Tag),
];

/// Returns a filter for the label `by` of `intent`.
fn filter_like(intent: &Intent, by: Grouping) -> StatsFilter {
    let all = StatsFilter::default();
    match by {
        Grouping::Model => StatsFilter { model: Some(label(intent, by)), ..all },
        Grouping::Target => StatsFilter { target: Some(label(intent, by)), ..all },
        Grouping::Team => {
            StatsFilter { teams: intent.team.map(crate::team_history::TeamHistory::without_subteams), ..all }
        }
        Grouping::User => StatsFilter { user: intent.user, ..all },
        Grouping::Key => StatsFilter { key: Some(intent.key_id), ..all },
        Grouping::Tag => StatsFilter { tag: Some(label(intent, by)), ..all },
    }
}

#[track_caller]
fn assert_measures(measures: &Measures, requests: &[&Request], context: &str) {
    let successes = requests.iter().filter(|(_, settled)| settled.http_status == 200);
    let mut latencies: Vec<u64> = successes.map(|(_, settled)| settled.latency_us).collect();
    latencies.sort_unstable();
    let cost: u64 = requests.iter().map(|(_, settled)| settled.cost_nano_usd).sum();
    let found = [measures.requests(), measures.counts.succeeded, measures.cost_nano_usd as u64];
    assert_eq!(found, [requests.len() as u64, latencies.len() as u64, cost], "{context}");
    for percent in [50, 95, 99].into_iter().filter(|_| !latencies.is_empty()) {
        let exact = latencies[(latencies.len() * percent).div_ceil(100) - 1];
        let reported = measures.latency.percentile_us(percent as u64).unwrap();
        assert!(reported.abs_diff(exact) * 40 <= exact, "{context}: p{percent} is {reported} instead of {exact}");
    }
}

#[track_caller]
fn assert_series(report: &StatsReport, series: &Series, requests: &[&Request], context: &str) {
    let within = |from: u64, to: u64| -> Vec<&Request> {
        requests.iter().copied().filter(|(intent, _)| (from..to).contains(&intent.started_wall_us)).collect()
    };
    assert_measures(&series.total, &within(report.from_us, report.to_us), context);
    assert_eq!(series.points.len(), report.point_starts_us.len());
    for (index, point) in series.points.iter().enumerate() {
        let end = report.point_starts_us.get(index + 1).unwrap_or(&report.to_us);
        assert_measures(point, &within(report.point_starts_us[index], *end), context);
    }
}

/// Checks every grouping with every filter, over ranges that need different levels.
async fn check_queries(database: &Database, requests: &[Request], random: &mut Random) {
    let ranges = [(0, 40 * DAY, None), (14, 19 * DAY + 1, Some(DAY)), (1, 62, Some(5)), (60, 2 * DAY + 76, Some(360))];
    for (filter_by, _) in GROUPINGS {
        for (by, _) in GROUPINGS {
            let with_user: Vec<_> = requests.iter().filter(|(intent, _)| intent.user.is_some()).collect();
            let (example, _) = with_user[random.below(with_user.len() as u64) as usize];
            // A filter on the grouped label adds little, so that case tests the absence of a filter.
            let is_filtered = by != filter_by;
            let filter = if is_filtered { filter_like(example, filter_by) } else { StatsFilter::default() };
            let matches =
                |(intent, _): &&Request| !is_filtered || label(intent, filter_by) == label(example, filter_by);
            let matching: Vec<&Request> = requests.iter().filter(matches).collect();
            let (from, to, step) = ranges[random.below(4) as usize];
            let step_us = step.map(|step| step * MINUTE_US);
            let wanted = StatsQuery { filter, by: Some(by), step_us, ..range(from, to) };
            let report = query(database, &wanted).await.unwrap();
            let context = format!("{} {wanted:?}", database.name());
            assert_series(&report, &report.total, &matching, &context);
            for group in &report.groups {
                let members = matching.iter().copied().filter(|(intent, _)| label(intent, by) == group.value);
                assert_series(&report, &group.series, &members.collect::<Vec<_>>(), &context);
            }
            let grouped: u64 = report.groups.iter().map(|group| group.series.total.requests()).sum();
            assert_eq!(grouped, report.total.total.requests(), "{context}");
        }
    }
}

async fn check_against_usage(database: &Database) {
    let wanted = range(15, 19 * DAY + 15);
    let period = Period { from: Bound::at(wanted.from_us), to: Bound::at(wanted.to_us) };
    for (by, usage_by) in GROUPINGS {
        let sums = usage_sums(database, usage_by, period, &Calendar::utc()).await.unwrap().into_iter().map(|sum| {
            let counts = [sum.calls, sum.provider_errors, sum.prompt_tokens, sum.completion_tokens, sum.charged_tokens];
            (sum.of, (counts, sum.cost_nano_usd))
        });
        let report = query(database, &StatsQuery { by: Some(by), ..wanted.clone() }).await.unwrap();
        let groups = report.groups.into_iter().map(|Group { value, series: Series { total, .. } }| {
            let Counts { usage_records, provider_errors, input_tokens, output_tokens, charged_tokens, .. } =
                total.counts;
            (
                value,
                ([usage_records, provider_errors, input_tokens, output_tokens, charged_tokens], total.cost_nano_usd),
            )
        });
        assert_eq!(groups.collect::<BTreeMap<_, _>>(), sums.collect::<BTreeMap<_, _>>(), "{by:?}");
    }
}

async fn count(database: &Database, text: &'static str) -> u64 {
    database.fetch_optional(sql(text)).await.unwrap().unwrap().unsigned("n").unwrap()
}

#[tokio::test]
#[ignore = "long"]
async fn every_query_matches_the_requests_at_every_stage_of_compaction() {
    on_both_databases(async |database| {
        let mut random = Random(81);
        let all = requests(&mut random);
        // Every sixth request arrives after its period has been settled.
        let (late, early): (Vec<Request>, Vec<Request>) =
            all.iter().cloned().partition(|(intent, _)| intent.call.request.0[15] % 6 == 0);
        for batch in early.chunks(11) {
            ship(database, batch).await;
            compaction::compact(database, batch[batch.len() - 1].0.started_wall_us / MINUTE_US).await.unwrap();
        }
        ship(database, &late).await;
        assert!(count(database, "SELECT count(DISTINCT tier) AS n FROM stats_pages WHERE tier > 8").await > 1);
        check_queries(database, &all, &mut random).await;
        check_against_usage(database).await;

        // Two nodes compact concurrently.
        let compact = || compaction::compact(database, START + 40 * DAY);
        tokio::try_join!(compact(), compact()).unwrap();
        assert_eq!(count(database, "SELECT count(*) AS n FROM stats_pages WHERE tier > 8").await, 0);
        assert_eq!(count(database, "SELECT count(*) AS n FROM stats_inbox").await, 0);
        check_queries(database, &all, &mut random).await;
        check_against_usage(database).await;

        let top = query(database, &StatsQuery { by: Some(Grouping::Target), top: Some(2), ..range(0, 40 * DAY) })
            .await
            .unwrap();
        assert_eq!((top.groups.len(), top.omitted_groups, top.total.total.requests()), (2, 1, 66));
        let too_long = query(database, &StatsQuery { step_us: Some(MINUTE_US), ..range(0, 2 * DAY) }).await;
        assert!(matches!(too_long, Err(StatsError::TooManyPoints(2_880))), "{too_long:?}");
    })
    .await;
}

#[tokio::test]
#[ignore = "long"]
async fn old_statistics_become_coarser_and_stay_within_their_size_limit() {
    on_both_databases(async |database| {
        let all = requests(&mut Random(5));
        let all_refs: Vec<&Request> = all.iter().collect();
        let now = START + 20 * DAY;
        ship(database, &all).await;
        compaction::compact(database, now).await.unwrap();
        retention::remove(database, NO_LIMITS, now).await.unwrap();
        let minutes = "SELECT count(DISTINCT minute) AS n FROM stats_pages WHERE tier = 0";
        assert_eq!(count(database, minutes).await, 2);
        let report = query(database, &StatsQuery { step_us: Some(MINUTE_US), ..range(14, 62) }).await.unwrap();
        assert_eq!((report.from_us, report.to_us), (START * MINUTE_US, (START + 120) * MINUTE_US));
        assert_eq!((report.step_us, report.total.total.requests()), (Some(60 * MINUTE_US), 30));
        assert_series(&report, &report.total, &all_refs, "hours");

        let size = "SELECT CAST(sum(bytes) AS BIGINT) AS n FROM stats_pages WHERE tier < 8";
        let bytes = count(database, size).await * 2 / 3;
        retention::remove(database, StatsRetention { days: 0, bytes }, now).await.unwrap();
        assert!((1..=bytes).contains(&count(database, size).await));
        let report = query(database, &range(14, 20 * DAY)).await.unwrap();
        assert!(report.total.total.requests() > 0);
        assert_series(&report, &report.total, &all_refs, "after the size limit");

        compaction::compact(database, now + 450 * DAY).await.unwrap();
        retention::remove(database, NO_LIMITS, now + 450 * DAY).await.unwrap();
        assert_eq!(count(database, "SELECT count(*) AS n FROM stats_pages").await, 0);
    })
    .await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_retried_shipment_and_a_recovered_attempt_count_once() {
    on_both_databases(async |database| {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(dir.path(), &JournalOptions::default()).unwrap();
        let all = requests(&mut Random(7));
        let mut shipper = Shipper::new(journal.clone(), database.clone());
        let write = |requests: &[Request]| {
            for (intent, settled) in requests.iter().cloned() {
                journal.record_intent(intent).unwrap().settle(&settled).unwrap();
            }
        };
        write(&all[..30]);
        shipper.ship().await.unwrap();
        write(&all[30..]);
        // The position is the last statement of a shipment, so everything before it is rolled back.
        database.run(sql("ALTER TABLE usage_shipped RENAME TO usage_shipped_away")).await.unwrap();
        assert!(shipper.ship().await.is_err());
        database.run(sql("ALTER TABLE usage_shipped_away RENAME TO usage_shipped")).await.unwrap();
        shipper.ship().await.unwrap();
        // Without its position, a restarted shipper sends everything again.
        database.run(sql("DELETE FROM usage_shipped")).await.unwrap();
        assert_eq!(Shipper::new(journal.clone(), database.clone()).ship().await.unwrap(), 66);

        let lost = SettledAttempt { status: Status::Lost, ..settled(900) };
        let unfinished = request(1_000, all[20].0.started_wall_us, 3, &mut Random(1)).0;
        for _ in 0..2 {
            ship(database, &[(all[20].0.clone(), lost.clone()), (unfinished.clone(), lost.clone())]).await;
        }
        let counts = query(database, &range(0, 40 * DAY)).await.unwrap().total.total.counts;
        assert_eq!((counts.usage_records, counts.lost), (67, 1));
        check_against_usage(database).await;
    })
    .await;
}

#[tokio::test]
#[ignore = "long"]
async fn an_erased_tag_cannot_be_found() {
    on_both_databases(async |database| {
        let (intent, settled) = request(0, START * MINUTE_US, 1, &mut Random(1));
        ship(database, &[(Intent { tag: Some("ann@example.com".into()), ..intent }, settled)]).await;
        let filter = StatsFilter { tag: Some("ann@example.com".to_owned()), ..StatsFilter::default() };
        let find = async || query(database, &StatsQuery { filter: filter.clone(), ..range(0, 1) }).await.unwrap();
        assert_eq!(find().await.total.total.requests(), 1);
        database.run(sql("UPDATE usage_groups SET tag = 'erased'")).await.unwrap();
        assert_eq!(find().await.total.total.requests(), 0);
        let groups = query(database, &StatsQuery { by: Some(Grouping::Tag), ..range(0, 1) }).await.unwrap().groups;
        assert_eq!((groups[0].value.as_str(), groups[0].series.total.requests()), ("other", 1));
    })
    .await;
}

fn encode<'a>(labels: impl Iterator<Item = page::Labels<'a>>, measures: &Measures) -> Vec<u8> {
    let mut page = page::PageWriter::with_capacity(0);
    labels.for_each(|labels| page.add(&labels, measures));
    page.finish()
}

fn decode(page: &[u8]) -> Vec<(page::Labels<'_>, Measures)> {
    let page = page::PageReader::open(page).unwrap();
    let cells = page.labeled_cells().map(Option::unwrap).map(|(labels, encoded)| {
        let mut measures = Measures::default();
        measures.add_encoded(encoded, true).unwrap();
        (labels, measures)
    });
    cells.collect()
}

#[test]
fn merging_adds_the_cells_with_equal_labels_and_keeps_the_others() {
    let mut random = Random(3);
    let mut expected: BTreeMap<u64, Measures> = BTreeMap::new();
    let pages = [0..6, 3..9, 5..7].map(|minutes| {
        let mut page = page::PageWriter::with_capacity(0);
        for minute in minutes {
            let counts = Counts { succeeded: random.below(3), ..Counts::default() };
            let mut measures = Measures { counts, cost_nano_usd: random.below(9) as i64 - 4, ..Measures::default() };
            for histogram in [&mut measures.latency, &mut measures.ttft, &mut measures.queue_time] {
                histogram.record(random.below(3) << random.below(20));
            }
            measures.add_rejections(RejectionCause { code: random.below(3).to_string(), limit: None }, 1);
            page.add(&page::Labels { minute, ..page::Labels::default() }, &measures);
            expected.entry(minute).or_default().add(&measures);
        }
        page.finish()
    });
    let merged = page::merge(&pages).unwrap();
    let found: Vec<_> = decode(&merged).into_iter().map(|(labels, measures)| (labels.minute, measures)).collect();
    assert_eq!(found, Vec::from_iter(expected));
    assert_eq!(page::merge([&pages[0], &pages[1][..pages[1].len() - 1].to_vec()]), None);
}

#[test]
fn arbitrary_model_names_do_not_grow_a_page_without_limit() {
    let counts = Counts { usage_records: 1, ..Counts::default() };
    let usage = Measures { counts, cost_nano_usd: 1, ..Measures::default() };
    let pages = ["0", "1", "2"].map(|part| {
        let models: Vec<String> = (0..4_000).map(|number| format!("w/{part}-{number}")).collect();
        let routes = models.iter().map(|model| [model.as_str(), "w/*", ""]).chain([[part, part, ""]]);
        encode(routes.map(|route| page::Labels { route, ..page::Labels::default() }), &usage)
    });
    let merged = page::merge(&pages).unwrap();
    let costs = decode(&merged).into_iter().map(|(labels, measures)| (labels.route[0], measures.cost_nano_usd));
    let costs: BTreeMap<&str, i64> = costs.collect();
    assert_eq!((costs.len(), costs["other"], costs["2"]), (5_004, 7_000, 1));
}

#[test]
#[ignore = "long"]
fn a_page_with_many_end_users_stays_readable() {
    let caller = |user| CallerIds { key: Some(KeyId(id(1))), user: Some(UserId(id(user))), team: Some(TeamId(id(2))) };
    let sources = (0..300_000).map(|user| page::Source { caller: caller(user), tag: 0 });
    let page = encode(sources.map(|source| page::Labels { source, ..page::Labels::default() }), &Measures::default());
    assert_eq!(page::PageReader::open(&page).unwrap().sources.len(), 300_000);
}

#[test]
fn arbitrary_tags_in_rejections_do_not_grow_a_page_without_limit() {
    let rejection = Measures { counts: Counts { rejected: 1, ..Counts::default() }, ..Measures::default() };
    let sources = (0..21_000).map(|tag| page::Source { tag, ..page::Source::default() });
    let page = encode(sources.map(|source| page::Labels { source, ..page::Labels::default() }), &rejection);
    let merged = page::merge([&page]).unwrap();
    let cells = decode(&merged);
    let total: u64 = cells.iter().map(|(_, measures)| measures.requests()).sum();
    assert_eq!((cells.len(), total), (20_001, 21_000));
}
