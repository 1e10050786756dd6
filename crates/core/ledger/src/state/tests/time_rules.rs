//! Tests of schedules, covering the changes at a transition, the restoration of base values and manual overrides.

use crate::entry::{Entry, LogPos, Op, Outcome, Retry};
use crate::model::{
    BucketLimit, Dimension, NodeId, PoolId, PoolLimits, QuotaLimit, QuotaWindow, Quotas, Rate, Scope, ScopeKind, Spend,
    TenantLimits, TimeRule, TimeRuleChange, TimedKind, TimedSubject, TimedValue, VotePeriod,
};
use crate::rules::Rules;
use crate::state::{State, storage_format};
use crate::time::Stamp;
use std::sync::Arc;

const KEY: Scope = Scope { kind: ScopeKind::Key, id: [7; 16] };

struct Ledger {
    state: State,
    log: Vec<(LogPos, Entry)>,
}

fn rate(units: u64) -> Option<BucketLimit> {
    Some(BucketLimit { rate: Rate::per_min(units), burst: units })
}

fn pool() -> TimedSubject {
    TimedSubject::Pool("pool".into())
}

fn key(version: u64, requests: Option<BucketLimit>) -> TenantLimits {
    TenantLimits { requests, ..TenantLimits::unlimited(KEY, version) }
}

impl Ledger {
    /// Creates a ledger with a pool that allows 60 requests per minute and five concurrent requests.
    fn new() -> Self {
        let mut ledger = Self { state: State::new(Rules::ALL), log: Vec::new() };
        ledger.set_pool("pool", rate(60), Some(5));
        ledger.apply(Op::NodeUp { node: NodeId(1), boot_id: "a".into(), life: 1 });
        ledger.apply(Op::RollDay { day: 1 });
        ledger
    }

    fn apply(&mut self, op: Op) -> Outcome {
        let at = LogPos { term: 1, index: self.log.len() as u64 + 1 };
        let entry = Entry { proposer_term: 1, stamp: Stamp(0), ops: vec![op] };
        let mut applied = self.state.apply(at, &entry);
        self.log.push((at, entry));
        assert_eq!(self.state.invariant_violation(), None);
        applied.outcomes.remove(0)
    }

    fn change(&mut self, change: TimeRuleChange) -> Outcome {
        self.apply(Op::TimeRules { change, by: "ann".into() })
    }

    fn set_pool(&mut self, name: &str, requests: Option<BucketLimit>, concurrent: Option<u64>) {
        let limits = PoolLimits { requests, concurrent, ..PoolLimits::default() };
        self.apply(Op::SetPool { name: name.into(), limits, request_us_max: 1 });
    }

    fn set(&mut self, name: &str, sets: Vec<(TimedSubject, TimedValue)>, limits: Vec<TenantLimits>) {
        let rule = TimeRule { name: name.into(), text: "".into(), sets };
        let over = self.state.time_rules().version();
        assert_eq!(self.change(TimeRuleChange::Set { rule, over, limits }), Outcome::Done);
    }

    /// Reports these schedules as active on behalf of the only voter.
    fn show(&mut self, rules: &[&str]) -> Outcome {
        self.show_at(1, &[1], rules)
    }

    fn show_at(&mut self, node: u64, voters: &[u64], rules: &[&str]) -> Outcome {
        let voters = voters.iter().copied().map(NodeId).collect();
        let rules = rules.iter().copied().map(Arc::from).collect();
        self.change(TimeRuleChange::Show { node: NodeId(node), voters, rules, period: None })
    }

    /// Creates a ledger at this build's feature level, with a schedule that allows 600 requests per minute at night.
    fn with_night() -> Self {
        let mut ledger = Self::new();
        ledger.apply(Op::Finalize { level: crate::LEVEL });
        ledger.set("night", vec![(pool(), TimedValue::Requests(rate(600)))], Vec::new());
        ledger
    }

    /// Returns the vote that one of three nodes sends when its clock is in `half_day`. Odd half days are nights.
    fn ballot(&self, node: u64, half_day: u64) -> Option<TimeRuleChange> {
        let rules = (half_day % 2 == 1).then(|| "night".into()).into_iter().collect();
        let period = VotePeriod { version: self.state.time_rules().version(), end_us: half_day + 1 };
        self.state.schedule_vote(NodeId(node), (1..=3).map(NodeId).collect(), rules, period)
    }

    fn vote(&mut self, node: u64, half_day: u64) {
        assert_eq!(self.change(self.ballot(node, half_day).unwrap()), Outcome::Done);
    }

    fn by_hand(&mut self, of: TimedSubject, kind: TimedKind, keep: bool, limits: Option<TenantLimits>) {
        let change = TimeRuleChange::Hold { of, kinds: vec![kind], keep, limits };
        assert_eq!(self.change(change), Outcome::Done);
    }

    /// Returns the pool's requests per minute and its concurrency limit.
    fn pool(&self) -> (u64, Option<u64>) {
        let limits = self.state.pool("pool", Stamp(0)).unwrap().limits;
        (limits.requests.map_or(0, |limit| limit.rate.units), limits.concurrent)
    }

    /// Returns the key's effective requests per minute, regardless of the copy of the limits that its node has.
    fn key(&self) -> u64 {
        let limits = self.state.tenant_limits(KEY).unwrap();
        limits.requests.map_or(0, |limit| limit.rate.units)
    }

    fn reserve(&mut self, seq: u64, limits: TenantLimits) -> Outcome {
        let who = self.state.lease_id(NodeId(1)).unwrap();
        self.apply(Op::Reserve { who, seq, pool: PoolId(0), spend: Spend::tokens(1), tenants: Arc::from([limits]) })
    }

    fn assert_replays(&self) {
        let mut again = State::new(Rules::ALL);
        self.log.iter().for_each(|(at, entry)| _ = again.apply(*at, entry));
        assert_eq!(again.digest(), self.state.digest());
        // A node can also start from a snapshot of this state.
        let bytes = bincode::serde::encode_to_vec(&self.state, bincode::config::standard()).unwrap();
        let read: State = bincode::serde::decode_from_slice(&bytes, bincode::config::standard()).unwrap().0;
        assert_eq!(read, self.state);
    }
}

#[test]
fn a_transition_applies_a_whole_rule_in_one_entry_and_the_next_reverts_it() {
    let mut ledger = Ledger::new();
    let of_key = TimedSubject::Tenant(KEY);
    let sets = vec![
        (pool(), TimedValue::Requests(rate(600))),
        (pool(), TimedValue::Concurrent(None)),
        (of_key.clone(), TimedValue::Requests(rate(10))),
        (of_key.clone(), TimedValue::Priority(2)),
    ];
    ledger.set("night", sets, vec![key(3, rate(30))]);
    assert_eq!((ledger.pool(), ledger.key()), ((60, Some(5)), 30));
    assert_eq!(ledger.show(&["night"]), Outcome::Done);
    assert_eq!((ledger.pool(), ledger.key()), ((600, None), 10));
    let value = |ledger: &Ledger| {
        ledger.state.time_rules().scheduled_value(&of_key, TimedKind::Priority).map(|(value, _)| value)
    };
    assert_eq!(value(&ledger), Some(TimedValue::Priority(2)));
    assert_eq!(ledger.show(&["night"]), Outcome::Nothing, "a repeat changes nothing");
    ledger.assert_replays();
    ledger.show(&[]);
    assert_eq!((ledger.pool(), ledger.key(), value(&ledger)), ((60, Some(5)), 30, None));
    ledger.assert_replays();
}

#[test]
fn a_majority_of_clocks_decides_and_a_late_clock_does_not_vote() {
    let mut ledger = Ledger::new();
    ledger.set("night", vec![(pool(), TimedValue::Requests(rate(600)))], Vec::new());
    let voters = [1, 2, 3];
    ledger.show_at(3, &voters, &["night"]);
    assert_eq!(ledger.pool().0, 60);
    // The wrong clock has been corrected.
    ledger.show_at(3, &voters, &[]);
    ledger.show_at(1, &voters, &["night"]);
    assert_eq!(ledger.pool().0, 60);
    assert_eq!(ledger.show_at(9, &voters, &["night"]), Outcome::Nothing, "it does not vote");
    ledger.show_at(2, &voters, &["night", "no such rule"]);
    assert_eq!(ledger.pool().0, 600);
    ledger.show_at(3, &voters, &["night"]);
    ledger.show_at(3, &voters, &[]);
    assert_eq!(ledger.pool().0, 600);
    ledger.show_at(1, &voters, &[]);
    assert_eq!(ledger.pool().0, 60);
}

#[test]
fn a_vote_for_an_earlier_period_does_not_count_toward_a_later_one() {
    let mut ledger = Ledger::with_night();
    ledger.vote(2, 1);
    ledger.vote(3, 1);
    assert_eq!(ledger.pool().0, 600);
    // Node 1's clock is slightly behind, so it votes for the day that has just ended. Then the node fails.
    ledger.vote(1, 0);
    // Node 3's clock jumps to the next day.
    ledger.vote(3, 2);
    assert_eq!(ledger.pool().0, 600);
    ledger.assert_replays();
    // Node 1 returns on the next day, and votes again although it names the same schedules.
    assert_eq!(ledger.ballot(3, 2), None);
    ledger.vote(1, 2);
    assert_eq!(ledger.pool().0, 60);
}

#[test]
fn delayed_votes_do_not_repeat_a_transition() {
    let mut ledger = Ledger::with_night();
    let copies = [1, 2].map(|node| ledger.ballot(node, 1).unwrap());
    for half_day in [1, 2] {
        ledger.vote(1, half_day);
        ledger.vote(2, half_day);
    }
    assert_eq!(copies.map(|copy| ledger.change(copy)), [Outcome::Nothing, Outcome::Nothing]);
    assert_eq!(ledger.pool().0, 60);
    ledger.assert_replays();
}

#[test]
fn a_changed_schedule_invalidates_a_vote_in_flight_but_an_override_does_not() {
    let mut ledger = Ledger::with_night();
    let outdated = ledger.ballot(1, 1).unwrap();
    ledger.set("night", vec![(pool(), TimedValue::Requests(rate(900)))], Vec::new());
    assert_eq!(ledger.change(outdated), Outcome::Nothing);
    let votes = [1, 2].map(|node| ledger.ballot(node, 1).unwrap());
    ledger.by_hand(pool(), TimedKind::Concurrent, false, None);
    assert_eq!(votes.map(|vote| ledger.change(vote)), [Outcome::Done, Outcome::Done]);
    assert_eq!(ledger.pool().0, 900);
}

#[test]
fn schedules_follow_a_majority_of_clocks_that_is_set_back() {
    let mut ledger = Ledger::with_night();
    for (half_day, requests) in [(101, 600), (2, 60)] {
        ledger.vote(1, half_day);
        ledger.vote(2, half_day);
        assert_eq!(ledger.pool().0, requests);
    }
}

#[test]
fn votes_have_periods_only_after_the_upgrade_is_finalized() {
    let mut ledger = Ledger::new();
    ledger.apply(Op::Finalize { level: 6 });
    ledger.set("night", vec![(pool(), TimedValue::Requests(rate(600)))], Vec::new());
    ledger.vote(1, 1);
    let in_flight = ledger.ballot(2, 1).unwrap();
    assert!(matches!(in_flight, TimeRuleChange::Show { period: None, .. }));
    // A node of the previous release can store the whole state.
    let config = bincode::config::standard();
    let stored: State = crate::state::storage_format::with_format(3, || {
        let bytes = bincode::serde::encode_to_vec(&ledger.state, config).unwrap();
        bincode::serde::decode_from_slice(&bytes, config).unwrap().0
    });
    assert_eq!(stored, ledger.state);

    ledger.apply(Op::Finalize { level: 7 });
    assert_eq!(ledger.change(in_flight), Outcome::Nothing);
    ledger.vote(2, 1);
    assert_eq!(ledger.pool().0, 60);
    ledger.vote(1, 1);
    assert_eq!(ledger.pool().0, 600);
}

#[test]
fn the_last_of_several_rules_wins_and_underlying_values_are_restored() {
    let mut ledger = Ledger::new();
    ledger.set("night", vec![(pool(), TimedValue::Requests(rate(600)))], Vec::new());
    ledger.set("sunday", vec![(pool(), TimedValue::Requests(rate(900)))], Vec::new());
    let mut at = |rules: &[&str]| {
        ledger.show(rules);
        ledger.pool().0
    };
    assert_eq!([at(&["night"]), at(&["night", "sunday"]), at(&["sunday"]), at(&["night"])], [600, 900, 900, 600]);
    ledger.set("night", vec![(pool(), TimedValue::Requests(rate(700)))], Vec::new());
    assert_eq!(ledger.pool().0, 700, "the active limit changes immediately");
    ledger.change(TimeRuleChange::Remove("night".into()));
    assert_eq!(ledger.pool().0, 60);
    assert_eq!(ledger.change(TimeRuleChange::Remove("night".into())), Outcome::Nothing);
}

#[test]
fn a_manual_pool_limit_lasts_until_the_next_transition_or_is_kept() {
    let mut ledger = Ledger::new();
    ledger.set("night", vec![(pool(), TimedValue::Requests(rate(600)))], Vec::new());
    ledger.set("sunday", vec![(pool(), TimedValue::Concurrent(Some(9)))], Vec::new());
    ledger.show(&["night"]);
    ledger.set_pool("pool", rate(100), Some(5));
    ledger.by_hand(pool(), TimedKind::Requests, false, None);
    ledger.show(&["night", "sunday"]);
    assert_eq!(ledger.pool(), (100, Some(9)), "this edge is not about requests");
    ledger.show(&[]);
    assert_eq!(ledger.pool(), (60, Some(5)));

    // A limit that is set while no schedule is active becomes the pool's base limit.
    ledger.set_pool("pool", rate(80), Some(5));
    ledger.show(&["night"]);
    assert_eq!(ledger.pool().0, 600);
    ledger.set_pool("pool", rate(100), Some(5));
    ledger.by_hand(pool(), TimedKind::Requests, true, None);
    for rules in [&[][..], &["night"], &[]] {
        ledger.show(rules);
        assert_eq!(ledger.pool().0, 100, "{rules:?}");
    }
    ledger.by_hand(pool(), TimedKind::Requests, false, None);
    ledger.show(&["night"]);
    assert_eq!(ledger.pool().0, 600);
    ledger.assert_replays();
}

#[test]
fn a_node_with_stale_key_limits_is_held_to_the_scheduled_limits() {
    let mut ledger = Ledger::new();
    let two = TimedValue::Requests(Some(BucketLimit { rate: Rate::per_min(1), burst: 2 }));
    ledger.set("night", vec![(TimedSubject::Tenant(KEY), two)], vec![key(3, None)]);
    ledger.show(&["night"]);
    for seq in 1..=2 {
        assert!(matches!(ledger.reserve(seq, key(3, None)), Outcome::Reserved(_)));
    }
    let refused = ledger.reserve(3, key(3, None));
    assert!(matches!(refused, Outcome::Refused { dimension: Dimension::Requests, retry: Retry::At(_), .. }));
    ledger.show(&[]);
    // The node sends a slightly outdated copy of the limits.
    let late = ledger.log.len() as u64;
    let late = TenantLimits { requests: rate(1), ..key(3, None).with_schedule_version(late.min(2)) };
    assert!(matches!(ledger.reserve(4, late), Outcome::Reserved(_)));
    ledger.change(TimeRuleChange::Remove("night".into()));
    assert!(matches!(ledger.reserve(5, late), Outcome::Reserved(_)));
    assert_eq!(ledger.apply(Op::SetTenant { limits: key(4, rate(7)) }), Outcome::Done, "the store has the last word");
    assert_eq!(ledger.key(), 7);
    ledger.assert_replays();
}

#[test]
fn base_key_limits_may_change_under_a_rule_and_manual_ones_apply_immediately() {
    let mut ledger = Ledger::new();
    let of_key = TimedSubject::Tenant(KEY);
    let quota = TimedValue::Quota(QuotaWindow::Day.tokens(), Some(50));
    let quotas = Quotas::default().with(QuotaWindow::Day.tokens(), Some(QuotaLimit { most: 9, soft: true }));
    let own = TenantLimits { quotas, ..key(3, rate(30)) };
    ledger.set("night", vec![(of_key.clone(), TimedValue::Requests(rate(600))), (of_key.clone(), quota)], vec![own]);
    ledger.show(&["night"]);
    let quota = ledger.state.tenant_limits(KEY).unwrap().quotas.get(QuotaWindow::Day.tokens());
    assert_eq!(quota, Some(QuotaLimit { most: 50, soft: true }), "it warns as before");
    ledger.apply(Op::SetTenant { limits: TenantLimits { concurrent: Some(2), ..key(4, rate(30)) } });
    assert_eq!((ledger.key(), ledger.state.tenant_limits(KEY).unwrap().concurrent), (600, Some(2)));
    ledger.by_hand(of_key.clone(), TimedKind::Requests, false, Some(key(5, rate(40))));
    assert_eq!(ledger.key(), 40);
    ledger.show(&[]);
    ledger.show(&["night"]);
    assert_eq!(ledger.key(), 600);
    ledger.by_hand(of_key, TimedKind::Requests, true, Some(key(6, rate(20))));
    ledger.show(&[]);
    ledger.show(&["night"]);
    assert_eq!(ledger.key(), 20);
}

#[test]
fn a_pool_created_at_night_gets_the_night_limit() {
    let mut ledger = Ledger::new();
    let new = TimedSubject::Pool("new".into());
    ledger.set("night", vec![(new, TimedValue::Requests(rate(600)))], Vec::new());
    ledger.show(&["night"]);
    ledger.set_pool("new", rate(60), None);
    let requests = |ledger: &Ledger| ledger.state.pool("new", Stamp(0)).unwrap().limits.requests;
    assert_eq!(requests(&ledger), rate(600));
    ledger.show(&[]);
    assert_eq!(requests(&ledger), rate(60));
}

/// Builds of earlier levels have no field for the schedules.
#[test]
fn schedules_are_in_snapshots_of_their_level_and_in_digests_when_present() {
    let mut ledger = Ledger::new();
    let before = ledger.state.clone();
    ledger.set("night", vec![(pool(), TimedValue::Requests(rate(600)))], Vec::new());
    let after = State { at: before.at, ..ledger.state };
    assert_ne!(before.digest(), after.digest());
    let stored = |form, state: &State| {
        storage_format::with_format(form, || bincode::serde::encode_to_vec(state, bincode::config::standard()).unwrap())
    };
    assert_eq!(stored(1, &before), stored(1, &after));
    assert_ne!(stored(2, &before), stored(2, &after));
}
