//! Tests replays of requests whose outcomes can be calculated by hand.

use super::*;
use gateway_config::calendar::Calendar;
use gateway_config::calendar::hours::Hours;
use ledger::model::{
    BucketLimit, Dimension, KeyId, PoolLimits, QuotaLimit, QuotaWindow, Quotas, Rate, Scope, ScopeKind, Spend,
    TenantLimits, TimeRule, TimedSubject, TimedValue,
};
use ledger::policy::{Config, Discipline};
use store::identity::Tier;
use store::usage::request_log::{
    Amounts, AttemptEnd, CallDetails, CallerIds, DecisionDetails, DecisionParams, Entry, FINAL_ATTEMPT, Head,
    ReachedLimit, ReachedLimitOwner, RecordedError, RejectionDetails, RequestSize, SLOT_US, Slot, Wait,
};

const SECOND_US: u64 = 1_000_000;
const HOUR_US: u64 = 3_600 * SECOND_US;
/// The start of 2026-12-24.
const MIDNIGHT_US: u64 = 20_811 * 24 * HOUR_US;

fn setup() -> Setup {
    let order = Config { discipline: Discipline::Strict, levels: 10, aging_us: 0 };
    Setup {
        policy_config: order,
        queue_depth: 1_000,
        rules: Vec::new(),
        calendar: Calendar::utc(),
        step_us: 0,
        estimate_bias: EstimateBias::Likely,
    }
}

fn key(number: u8) -> Scope {
    Scope { kind: ScopeKind::Key, id: [number; 16] }
}

fn party(number: u8, priority: u8, pool_limits: PoolLimits) -> StreamLimits {
    StreamLimits {
        pool: "m".into(),
        pool_limits,
        key: key(number),
        tenants: vec![TenantLimits::unlimited(key(number), 1)],
        priority: Some(KeyPriority { default: priority, ceiling: priority, tier: Tier::Standard }),
        prior_usage: Vec::new(),
    }
}

fn concurrent(most: u64) -> PoolLimits {
    PoolLimits { concurrent: Some(most), ..PoolLimits::default() }
}

const AMOUNTS: Amounts = Amounts { tokens: 100, output_tokens: 50, extra_tokens: 0, cost_nano_usd: 7 };
const SIZE: RequestSize =
    RequestSize { prompt_tokens: 50, reserved: AMOUNTS, expected_nano_usd: 7, min_tokens: 100, min_nano_usd: 7 };

/// Returns `count` evenly spaced requests, each of which uses 100 tokens, runs for one second and waits for up to ten
/// seconds.
fn steady(stream: usize, every_us: u64, count: u64) -> impl Iterator<Item = Arrival> {
    (0..count).map(move |nth| Arrival {
        at_us: MIDNIGHT_US + nth * every_us,
        stream,
        wait_us_max: 10 * SECOND_US,
        size: SIZE,
        used: AMOUNTS.into(),
        duration_us: SECOND_US,
        is_in_period: true,
        is_first_attempt: true,
        ..Arrival::default()
    })
}

fn run(setup: Setup, parties: Vec<StreamLimits>, arrivals: impl Iterator<Item = Arrival>) -> ReplayResult {
    let mut run = Run::new(setup, MIDNIGHT_US, true);
    let mut arrivals = arrivals.collect::<Vec<_>>();
    parties.into_iter().for_each(|party| run.add_stream(party));
    arrivals.sort_by_key(|arrival| arrival.at_us);
    run.replay_batch(&Batch { arrivals, round_us: 1_000 }, &|| false);
    run.finish()
}

#[test]
fn a_rate_serves_what_it_allows_and_no_less() {
    let rate = |per_sec| PoolLimits {
        tokens: Some(BucketLimit { rate: Rate::per_sec(per_sec), burst: per_sec }),
        ..PoolLimits::default()
    };
    let under = |limits| run(setup(), vec![party(1, 5, limits)], steady(0, SECOND_US / 10, 1_000)).tallies.remove(0);
    let free = under(rate(2_000));
    assert_eq!((free.requests, free.rejected, free.waited, free.cost_nano_usd), (1_000, 0, 0, 7_000));
    // The limit admits five requests per second for 110 s, plus a burst of five.
    let half = under(rate(500));
    assert!((550..=555).contains(&(half.requests - half.rejected)), "{half:?}");
    assert!(half.wait_percentile_us(50).abs_diff(10 * SECOND_US) < SECOND_US / 4, "{half:?}");
    assert_eq!(half.cost_nano_usd, 7 * (half.requests - half.rejected));
}

#[test]
fn urgent_requests_are_served_before_the_others() {
    let parties = vec![party(1, 1, concurrent(4)), party(2, 7, concurrent(4))];
    let replayed = run(setup(), parties, steady(0, SECOND_US / 3, 300).chain(steady(1, SECOND_US / 2, 200)));
    let [urgent, other] = &replayed.tallies[..] else { panic!() };
    assert_eq!(urgent.rejected, 0);
    assert!(
        urgent.wait_percentile_us(95) < SECOND_US && other.wait_percentile_us(50) > 8 * SECOND_US,
        "{urgent:?} {other:?}"
    );
    // The second key gets one of the four permits, and all four once the urgent requests have finished.
    assert!((115..=125).contains(&(other.requests - other.rejected)), "{other:?}");
    let bindings = replayed.limit_effects.unwrap();
    let [only] = &bindings.limits[..] else { panic!("{:?}", bindings.limits) };
    assert_eq!((only.limit.dimension(), only.peak, only.rejected), (Dimension::Concurrent, 4, other.rejected));
    assert!(bindings.waited_behind[&(key(2), key(1))] > 2 * bindings.waited_behind[&(key(2), key(2))]);
}

#[test]
fn a_stepped_run_serves_as_many_requests_as_an_unstepped_one() {
    let tokens = Some(BucketLimit { rate: Rate::per_sec(4_000), burst: 4_000 });
    for limits in [concurrent(40), PoolLimits { tokens, ..PoolLimits::default() }] {
        let [exact, stepped] = [0, 100_000].map(|step_us| {
            let took = |nth: u64| SECOND_US / 2 + nth * 618_034 % SECOND_US;
            let arrivals = steady(0, SECOND_US / 50, 5_000).zip(0..);
            let arrivals = arrivals.map(|(arrival, nth)| Arrival { duration_us: took(nth), ..arrival });
            run(Setup { step_us, ..setup() }, vec![party(1, 5, limits)], arrivals).tallies.remove(0)
        });
        assert!(exact.rejected > 500 && stepped.rejected.abs_diff(exact.rejected) <= 50, "{exact:?} {stepped:?}");
        assert!(
            stepped.wait_percentile_us(50).abs_diff(exact.wait_percentile_us(50)) < SECOND_US / 2,
            "{exact:?} {stepped:?}"
        );
    }
}

#[test]
fn a_full_queue_rejects_per_node() {
    let at_once = |nodes: u64| {
        let arrivals = steady(0, 1, 9).zip(0..).map(|(arrival, nth)| Arrival { node: nth % nodes, ..arrival });
        run(Setup { queue_depth: 3, ..setup() }, vec![party(1, 5, concurrent(1))], arrivals).tallies[0].rejected
    };
    assert_eq!((at_once(1), at_once(3)), (6, 0));
}

#[test]
fn a_quota_starts_from_prior_usage_and_resets_daily() {
    let kind = QuotaWindow::Day.tokens();
    let quotas = Quotas::default().with(kind, Some(QuotaLimit::hard(1_000)));
    let limits = TenantLimits { quotas, ..TenantLimits::unlimited(key(1), 1) };
    let used_before = vec![PriorUsage { limits, kind, window: 20_811, used: 600 }];
    let party = StreamLimits { tenants: vec![limits], prior_usage: used_before, ..party(1, 5, PoolLimits::default()) };
    // Each request's worst case exceeds the whole quota, so it has to reserve less.
    let size = RequestSize { reserved: Amounts { extra_tokens: 32_000, ..AMOUNTS }, ..SIZE };
    let replayed = run(setup(), vec![party], steady(0, HOUR_US, 72).map(|arrival| Arrival { size, ..arrival }));
    assert_eq!(replayed.tallies[0].rejected, 72 - 4 - 10 - 10);
    let quota = &replayed.limit_effects.unwrap().limits[0];
    assert_eq!((quota.days_used, quota.days_hit, quota.peak_percent()), (3, 3, 100));
}

#[test]
fn schedules_apply_during_their_hours() {
    let rule = |of, value| {
        let hours = Hours::parse(&[], "01:00", "02:00", "UTC").unwrap();
        Setup {
            rules: vec![(TimeRule { name: "night".into(), text: "".into(), sets: vec![(of, value)] }, hours)],
            ..setup()
        }
    };
    let one = Some(BucketLimit { rate: Rate::per_min(1), burst: 1 });
    let under = |setup| {
        let tally =
            run(setup, vec![party(1, 5, PoolLimits::default())], steady(0, 20 * SECOND_US, 540)).tallies.remove(0);
        tally.rejected
    };
    assert_eq!(under(setup()), 0);
    // Of the 180 requests in that hour, every third or fourth finds the bucket refilled.
    for of in [TimedSubject::Tenant(key(1)), TimedSubject::Pool("m".into())] {
        let refused = under(rule(of.clone(), TimedValue::Requests(one)));
        assert!((119..=136).contains(&refused), "{of:?}: {refused}");
    }
    let first = |setup| {
        let parties = vec![party(1, 5, concurrent(1)), party(2, 3, concurrent(1))];
        let later = |arrival: Arrival| Arrival { at_us: arrival.at_us + HOUR_US, ..arrival };
        let tallies =
            run(setup, parties, steady(0, SECOND_US, 100).chain(steady(1, SECOND_US, 100)).map(later)).tallies;
        tallies[0].rejected < tallies[1].rejected
    };
    assert!(!first(setup()) && first(rule(TimedSubject::Tier("standard".into()), TimedValue::Priority(0))));
}

#[test]
fn only_requests_rejected_by_a_limit_are_resubmitted() {
    let who = CallerIds { key: Some(KeyId([1; 16])), ..CallerIds::default() };
    let terms = DecisionParams {
        model: Some("m".into()),
        pool: Some("m".into()),
        wait_ms_max: 5_000,
        ..DecisionParams::default()
    };
    let served = Head { caller: who, params: terms, limit: None, rejection: None };
    let refusal = Some(Box::new(RecordedError { status: 429, reason: "any".into(), message: "".into() }));
    let by = |of: ReachedLimitOwner| Head {
        limit: Some(Box::new(ReachedLimit::unknown(of, Dimension::Requests))),
        rejection: refusal.clone(),
        ..served.clone()
    };
    let session = Scope { kind: ScopeKind::Session, id: [9; 16] };
    let heads = vec![
        served.clone(),
        by(key(1).into()),
        by(session.into()),
        Head { rejection: refusal.clone(), ..served.clone() },
    ];
    let charged = Amounts { tokens: 60, output_tokens: 10, extra_tokens: 0, cost_nano_usd: 3 };
    let called = AttemptEnd::Sent(CallDetails { charged, duration_us: 77, ..CallDetails::default() });
    let flood =
        AttemptEnd::Rejected(RejectionDetails { repeats: 2, repeats_within_us: 10, ..RejectionDetails::default() });
    let entry = |request: u8, call, head, after_us: u64, end| Entry {
        request: [request; 16],
        attempt: call,
        head,
        node: 1,
        at_us: MIDNIGHT_US + after_us,
        details: DecisionDetails { size: Some(SIZE), wait: Wait::default(), end },
    };
    let entries = vec![
        entry(1, 0, 0, 0, AttemptEnd::ConnectFailed),
        entry(1, 1, 0, 1, called),
        entry(1, 2, 0, SLOT_US + 1, called),
        entry(2, FINAL_ATTEMPT, 1, 100, flood),
        entry(3, FINAL_ATTEMPT, 2, 200, AttemptEnd::Rejected(RejectionDetails::default())),
        entry(4, FINAL_ATTEMPT, 3, 300, AttemptEnd::Rejected(RejectionDetails::default())),
    ];
    let mut arrivals = ArrivalReader::new(MIDNIGHT_US..u64::MAX, Default::default());
    let batch = arrivals.next_batch(&[Slot { number: MIDNIGHT_US / SLOT_US, heads, entries }]);
    let seen: Vec<_> = batch.arrivals.iter().map(|one| (one.at_us - MIDNIGHT_US, one.used, one.duration_us)).collect();
    assert_eq!(seen, [1, 100, 105, 110].map(|at| (at, Spend::from(charged), 77)));
    let rest = arrivals.next_batch(&[]).arrivals;
    assert_eq!(rest.iter().map(|one| one.is_first_attempt).collect::<Vec<_>>(), [false]);
    let RecordedOutcomes { tallies, estimated: guessed, other_rejections: refused_otherwise, .. } = arrivals.finish();
    assert_eq!((tallies[0].requests, tallies[0].rejected, tallies[0].cost_nano_usd), (4, 3, 6));
    assert_eq!((guessed, refused_otherwise), (3, 2));
}

/// Two keys each send 100 requests per slot, and the second key's responses are three times as long. From slot 20 on,
/// the second key is rejected while all responses grow by 50%.
#[test]
fn a_long_rejected_key_is_estimated_from_other_keys_in_the_same_period() {
    let terms = DecisionParams {
        model: Some("m".into()),
        pool: Some("m".into()),
        wait_ms_max: 5_000,
        ..DecisionParams::default()
    };
    let head = |key| Head {
        caller: CallerIds { key: Some(KeyId([key; 16])), ..CallerIds::default() },
        params: terms.clone(),
        ..Head::default()
    };
    let refused = Head {
        limit: Some(Box::new(ReachedLimit::unknown(key(2).into(), Dimension::Requests))),
        rejection: Some(Box::new(RecordedError { status: 429, reason: "any".into(), message: "".into() })),
        ..head(2)
    };
    let size = RequestSize { reserved: Amounts { tokens: 1_050, output_tokens: 1_000, ..AMOUNTS }, ..SIZE };
    let slot = |nth: u64| {
        let entry = |at: u64| {
            let usual = [100, 300][at as usize % 2] * (20 + nth.saturating_sub(20).min(10)) / 20;
            let output_tokens = usual * (50 + at * 37 % 100) / 100;
            let charged = Amounts { tokens: 50 + output_tokens, output_tokens, ..AMOUNTS };
            let (head, end) = match at % 2 {
                1 if nth >= 20 => (2, AttemptEnd::Rejected(RejectionDetails::default())),
                head => (head as usize, AttemptEnd::Sent(CallDetails { charged, ..CallDetails::default() })),
            };
            let facts = DecisionDetails { size: Some(size), wait: Wait::default(), end };
            Entry {
                request: [at as u8; 16],
                attempt: 0,
                head,
                node: 1,
                at_us: MIDNIGHT_US + nth * SLOT_US + at,
                details: facts,
            }
        };
        let heads = vec![head(1), head(2), refused.clone()];
        Slot { number: MIDNIGHT_US / SLOT_US + nth, heads, entries: (0..200).map(entry).collect() }
    };
    let batch = ArrivalReader::new(MIDNIGHT_US..u64::MAX, Default::default())
        .next_batch(&(0..40).map(slot).collect::<Vec<_>>());
    let guessed: Vec<_> = batch.arrivals.iter().filter(|one| one.error_margin.is_some()).collect();
    let [first, last] = [guessed[0], guessed[1_999]].map(|one| one.used.output_tokens);
    assert!(first.abs_diff(300) <= 9 && last.abs_diff(450) <= 14, "{first} {last}");
    let tokens = [EstimateBias::Shorter, EstimateBias::Likely, EstimateBias::Longer].map(|guesses| {
        let parties = [1, 2].map(|key| party(key, 5, PoolLimits::default())).into();
        let tallies = run(Setup { estimate_bias: guesses, ..setup() }, parties, batch.arrivals.iter().copied()).tallies;
        assert_eq!((tallies[0].estimated, tallies[1].estimated), (0, 2_000));
        tallies[1].tokens
    });
    let leeway: u64 = guessed.iter().map(|one| one.used.output_tokens).sum::<u64>() / 20;
    assert!(tokens.windows(2).all(|pair| (pair[1] - pair[0]).abs_diff(leeway) < leeway / 20), "{tokens:?} {leeway}");
}

#[test]
fn barely_enough_permits_give_a_wait_range_even_without_estimated_responses() {
    let [short, likely, long] = [EstimateBias::Shorter, EstimateBias::Likely, EstimateBias::Longer].map(|guesses| {
        let arrivals = steady(0, SECOND_US / 10, 2_000);
        run(Setup { estimate_bias: guesses, ..setup() }, vec![party(1, 5, concurrent(10))], arrivals).tallies.remove(0)
    });
    assert!(
        likely.estimated == 0 && likely.concurrency_limited == likely.waited && likely.waited > 500,
        "{}",
        likely.waited
    );
    let waits = [short, likely, long].map(|tally| tally.wait_us);
    assert!(waits[0] * 2 < waits[1] && waits[1] * 2 < waits[2], "{waits:?}");
}

#[test]
#[ignore = "long"]
fn steps_add_no_delay_when_arrivals_exceed_one_entry() {
    // An hourly quota makes the ledger decide on each request.
    let quotas = Quotas::default().with(QuotaWindow::Hour.tokens(), Some(QuotaLimit::hard(1 << 40)));
    // 10,000 requests arrive per second for 15 s, and the limit admits 9,000 per second.
    let tokens = Some(BucketLimit { rate: Rate::per_sec(900_000), burst: 900_000 });
    let limits = TenantLimits { quotas, ..TenantLimits::unlimited(key(1), 1) };
    let party = StreamLimits { tenants: vec![limits], ..party(1, 5, PoolLimits { tokens, ..PoolLimits::default() }) };
    let setup = Setup { step_us: 100_000, queue_depth: 100_000, ..setup() };
    let arrivals = steady(0, 100, 150_000);
    let tally = run(setup, vec![party], arrivals).tallies.remove(0);
    assert!(
        tally.rejected == 0 && tally.wait_percentile_us(100) < 2 * SECOND_US,
        "{} {}",
        tally.rejected,
        tally.wait_percentile_us(100)
    );
}

#[test]
fn stepped_quotas_reject_as_many_requests_despite_late_ledger_updates() {
    let kind = QuotaWindow::Day.tokens();
    let team = Scope { kind: ScopeKind::Team, id: [9; 16] };
    let of = |scope, most| TenantLimits {
        quotas: Quotas::default().with(kind, Some(QuotaLimit::hard(most))),
        ..TenantLimits::unlimited(scope, 1)
    };
    let served = |step_us| {
        // The first key has its own quota, which is partly used. The other keys are limited by the team's quota, and
        // the last key also has a rate limit.
        let rate = Some(BucketLimit { rate: Rate::per_sec(1_000), burst: 1_000 });
        let own = [of(key(1), 30_000), of(key(2), 1 << 40), TenantLimits { requests: rate, ..of(key(3), 1 << 40) }];
        let party =
            |(number, own)| StreamLimits { tenants: vec![own, of(team, 200_000)], ..party(number, 5, concurrent(20)) };
        let mut parties: Vec<StreamLimits> = (1..).zip(own).map(party).collect();
        let window = Calendar::utc().windows(MIDNIGHT_US).number_for(kind);
        parties[0].prior_usage = vec![PriorUsage { limits: own[0], kind, window, used: 10_000 }];
        let on_day = |day: u64| {
            let all = (0..3).flat_map(|stream| steady(stream, SECOND_US / 7, 1_500));
            all.map(move |one| Arrival { at_us: one.at_us + day * 24 * HOUR_US, ..one })
        };
        let tallies = run(Setup { step_us, ..setup() }, parties, on_day(0).chain(on_day(1))).tallies;
        let served: Vec<u64> = tallies.iter().map(|tally| tally.requests - tally.rejected).collect();
        (served[0], served.iter().sum::<u64>())
    };
    assert_eq!([served(0), served(100_000)], [(200 + 300, 2 * 2_000); 2]);
}

#[test]
fn skipping_idle_time_gives_the_same_results_with_a_few_log_entries_for_each_request() {
    let rate = |per_sec, burst| Some(BucketLimit { rate: Rate::per_sec(per_sec), burst });
    let mut rejected = 0;
    for seed in 0..24_u64 {
        let mut state = seed;
        let mut random = |end: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % end
        };
        let tokens = rate(5 + random(20), 300);
        let limits = [PoolLimits { tokens, ..PoolLimits::default() }, concurrent(1), concurrent(50)][seed as usize % 3];
        let mut at_us = MIDNIGHT_US - HOUR_US;
        let arrivals = steady(0, 0, 100).map(|arrival| {
            let gap_max = [SECOND_US, 10 * SECOND_US, 600 * SECOND_US][random(3) as usize];
            at_us += random(gap_max);
            Arrival { at_us, duration_us: random(8 * SECOND_US), ..arrival }
        });
        let arrivals: Vec<_> = arrivals.collect();
        // In batches of one request, the next arrival is never known, so nothing is skipped.
        let [(reference, all_entries), (skipping, entries)] = [1, arrivals.len()].map(|size| {
            let mut run = Run::new(setup(), MIDNIGHT_US - HOUR_US, false);
            run.add_stream(party(1, 5, limits));
            for chunk in arrivals.chunks(size) {
                run.replay_batch(&Batch { arrivals: chunk.to_vec(), round_us: 1_000 }, &|| false);
            }
            let entries = run.cluster.state.last_applied().index;
            (run.finish().tallies.remove(0), entries)
        });
        let counts =
            |tally: &Tally| (tally.requests, tally.rejected, tally.cost_nano_usd, tally.wait_percentile_us(95));
        assert_eq!(counts(&skipping), counts(&reference), "seed {seed}");
        // In the reference, a request can also wait briefly for the return of capacity that was reserved in advance.
        assert!(skipping.waited.abs_diff(reference.waited) <= 1, "seed {seed}");
        // Without a queue, the entries do not depend on the time between requests.
        let entries_max = if reference.waited == 0 { 700 } else { all_entries * 2 / 3 };
        assert!(entries < entries_max, "seed {seed}: {entries} of {all_entries}");
        rejected += reference.rejected;
    }
    assert!(rejected > 0);
}

#[test]
fn an_abandoned_replay_stops_within_its_batch() {
    let mut run = Run::new(setup(), MIDNIGHT_US, false);
    run.add_stream(party(1, 5, concurrent(4)));
    let checks = std::cell::Cell::new(0);
    let batch = Batch { arrivals: steady(0, SECOND_US, 100).collect(), round_us: 1_000 };
    run.replay_batch(&batch, &|| checks.replace(checks.get() + 1) >= 7);
    assert_eq!(run.finish().tallies[0].requests, 7);
}
