//! A group of one node without network, disk or clock: the shipped lease holder, policy and ledger, and the messages between them. It holds
//! no rule of admission.

use crate::guess::Guesses;
use ledger::entry::{Applied, Contact, Entry, LogPos, Op, Outcome, Reply};
use ledger::holder::{LeaseHolder, WaitId, WaitOutcome};
use ledger::model::{NodeId, PoolId, PoolLimits, TenantLimits, TimeRule, TimeRuleChange, TimedSubject};
use ledger::policy::{Config, Policy};
use ledger::rules::Rules;
use ledger::state::State;
use ledger::time::{Boot, LedgerClock, Stamp};
use std::sync::Arc;
use store::calendar::Calendar;
use store::calendar::hours::Hours;

const NODE: NodeId = NodeId(1);
const TERM: u64 = 1;
const MINUTE_US: u64 = 60_000_000;
/// What the node's clock shows when the run begins.
const UP_FOR_US: u64 = 10_000_000;

/// As a node does it: how soon it looks after its lease again, at the earliest and at the latest.
const LOOK_US: u64 = 20_000;
const REST_US_MAX: u64 = 100_000;
/// The leader rests for so long after a round with nothing in it.
const EMPTY_ROUND_US: u64 = 1_000;
/// An entry with so many operations may have left others for the next one.
const FULL_ENTRY: usize = 100;
/// A step is longer by itself for each so many who wait.
const WAITING_FOR_STEP: u64 = 150;
/// The longest step of a run is so many times [`Setup::step_us`].
pub const STEPS_MAX: u64 = 5;
/// Only the permits of lost processes go by it, and none is lost here.
const REQUEST_US_MAX: u64 = 3_600_000_000;

/// What holds for all of a run.
#[derive(Clone, Debug)]
pub struct Setup {
    /// How the leader schedules.
    pub order: Config,
    /// Most requests that wait, per node, pool and priority.
    pub queue_depth: usize,
    /// The rules by time, with their hours.
    pub rules: Vec<(TimeRule, Hours)>,
    /// By which quotas begin anew.
    pub calendar: Calendar,
    /// Node and leader talk only so often, and less often while many wait, since their messages are most of the work; 0: as often as they do.
    pub step_us: u64,
    /// What is made of all that is not known exactly.
    pub guesses: Guesses,
}

/// The group. Its times are those of the wall clock of the records.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) setup: Setup,
    pub(crate) holder: LeaseHolder,
    pub(crate) state: State,
    policy: Policy,
    clock: LedgerClock,
    origin_us: u64,
    pub(crate) now_us: u64,
    /// How long a round takes.
    pub(crate) round_us: u64,
    /// How many requests wait.
    pub(crate) waiting: usize,
    /// How many of them would have gone by the end of a step, where the run goes in steps: as many as went after the last one.
    pub(crate) behind: usize,
    /// Messages that the leader has not taken up.
    contacts: Vec<Contact>,
    /// The replies of the round in flight, and when they come.
    replies: Vec<Reply>,
    replied_us: u64,
    /// Until when the node sends nothing, where the run goes in steps.
    silent_us: u64,
    /// From when on the leader may begin a round.
    free_us: u64,
    /// When a round is due without any message.
    wake_us: u64,
    /// When the node looks after its lease.
    look_us: u64,
    /// When the calendar is looked at.
    minute_us: u64,
    pools_version: u64,
}

impl Group {
    pub(crate) fn new(setup: Setup, now_us: u64) -> Self {
        let mut group = Self {
            holder: LeaseHolder::new(Rules::ALL),
            state: State::new(Rules::ALL),
            policy: Policy::new(setup.order.clone()),
            clock: LedgerClock::new(Stamp(0), Boot(0), Rules::ALL),
            setup,
            origin_us: now_us.saturating_sub(UP_FOR_US),
            now_us,
            round_us: 0,
            waiting: 0,
            behind: 0,
            contacts: Vec::new(),
            replies: Vec::new(),
            replied_us: 0,
            silent_us: 0,
            free_us: 0,
            wake_us: u64::MAX,
            look_us: u64::MAX,
            minute_us: 0,
            pools_version: 0,
        };
        group.policy.begin_term(TERM, group.boot());
        let up = Op::NodeUp { node: NODE, boot_id: "replay".into(), life: 1 };
        if let [Outcome::Up(incarnation), ..] =
            group.apply(vec![up, Op::Finalize { level: ledger::LEVEL }]).outcomes[..]
        {
            group.holder.hold_all_kinds();
            group.holder.node_up(NODE, incarnation, group.state.stamp());
        }
        for (rule, _) in group.setup.rules.clone() {
            let over = group.state.time_rules().version();
            group.change_rules(TimeRuleChange::Set { rule, over, limits: Vec::new() });
        }
        group.look_at_calendar();
        group
    }

    /// What the node's own clock shows.
    pub(crate) fn boot(&self) -> Boot {
        Boot(self.now_us - self.origin_us)
    }

    /// The pool of a label, which is made with these limits when it is new.
    pub(crate) fn pool(&mut self, name: &Arc<str>, limits: PoolLimits) -> PoolId {
        if self.state.pool(name, self.state.stamp()).is_none() {
            self.apply(vec![Op::SetPool { name: name.clone(), limits, request_us_max: REQUEST_US_MAX }]);
            self.pools_version = self.state.pools_version();
        }
        let pool = self.state.pool(name, self.state.stamp()).expect("it was just made");
        self.holder.set_pool(pool.id, pool.terms);
        pool.id
    }

    /// Lets rules by time know what a tenant has by itself, if they name it.
    pub(crate) fn introduce(&mut self, own: &TenantLimits) {
        let known = self.state.time_rules().limits_of(own.scope);
        if known.is_some_and(|known| known.store_version() < own.version) {
            let of = TimedSubject::Tenant(own.scope);
            self.change_rules(TimeRuleChange::Hold { of, kinds: Vec::new(), keep: false, limits: Some(*own) });
        }
    }

    /// For how long node and leader are silent after a round. Each round looks at all who wait, and a long queue changes slowly.
    pub(crate) fn step_us(&self) -> u64 {
        self.setup.step_us * (self.waiting as u64 / WAITING_FOR_STEP).clamp(1, STEPS_MAX)
    }

    /// When the next thing happens by itself.
    pub(crate) fn next_us(&self) -> u64 {
        let round_us = if self.contacts.is_empty() { self.wake_us.max(self.free_us) } else { self.free_us };
        let replied_us = if self.replies.is_empty() { u64::MAX } else { self.replied_us };
        round_us.min(replied_us).min(self.look_us.max(self.silent_us)).min(self.minute_us)
    }

    /// Does what is due now; gives the leader's decisions on requests that wait.
    pub(crate) fn step(&mut self) -> Vec<(WaitId, WaitOutcome)> {
        if self.now_us >= self.minute_us {
            self.look_at_calendar();
        }
        let (now, mut decided) = (self.boot(), Vec::new());
        if self.now_us >= self.replied_us && !self.replies.is_empty() {
            for reply in std::mem::take(&mut self.replies) {
                decided.extend(self.holder.reply(now, &reply));
            }
            self.behind = if self.setup.step_us > 0 { decided.len() } else { 0 };
            self.send();
        }
        if self.now_us >= self.look_us.max(self.silent_us) {
            self.contacts.extend(self.holder.contact(now));
            let rest_us = self.holder.due(now).map(|due| due.0.saturating_sub(now.0).max(LOOK_US));
            self.look_us = rest_us.map_or(u64::MAX, |rest_us| self.now_us + rest_us);
        }
        if self.now_us >= self.free_us && (!self.contacts.is_empty() || self.now_us >= self.wake_us) {
            self.round();
        }
        decided
    }

    /// Sends what has become urgent at the node; to be called after all work on the lease holder.
    pub(crate) fn send(&mut self) {
        if self.now_us < self.silent_us {
            self.look_us = self.look_us.min(self.silent_us);
        } else if self.holder.is_urgent() {
            self.contacts.extend(self.holder.contact(self.boot()));
        }
        self.look_us = self.look_us.min(self.now_us + REST_US_MAX);
    }

    fn round(&mut self) {
        let now = self.boot();
        let mut plan = self.policy.plan(now, self.clock.stamp(now), &self.state, std::mem::take(&mut self.contacts));
        self.free_us = self.now_us + EMPTY_ROUND_US;
        if !plan.ops.is_empty() {
            // An entry has room for only so many, and a step must not be what limits them.
            let step_us = if plan.ops.len() < FULL_ENTRY { self.step_us() } else { 0 };
            let applied = self.apply(std::mem::take(&mut plan.ops));
            self.replies = self.policy.finish(&self.state, plan, &applied);
            (self.replied_us, self.silent_us) = (self.now_us + self.round_us.max(1), self.now_us + step_us);
            self.free_us = self.replied_us.max(self.silent_us);
        }
        let wake = self.policy.wake(now, &self.clock, &self.state);
        self.wake_us = wake.map_or(u64::MAX, |wake| wake.0.saturating_add(self.origin_us));
    }

    /// Commits an entry.
    pub(crate) fn apply(&mut self, ops: Vec<Op>) -> Applied {
        let at = LogPos { term: TERM, index: self.state.at().index + 1 };
        self.state.apply(at, &Entry { proposer_term: TERM, stamp: self.clock.stamp(self.boot()), ops })
    }

    /// Commits these, if there are any.
    pub(crate) fn tell(&mut self, ops: Vec<Op>) {
        if !ops.is_empty() {
            self.apply(ops);
        }
    }

    fn change_rules(&mut self, change: TimeRuleChange) {
        self.apply(vec![Op::TimeRules { change, by: "".into() }]);
    }

    /// Begins the windows of quotas and the hours of rules that are due: all of them begin with a minute.
    fn look_at_calendar(&mut self) {
        self.minute_us = (self.now_us / MINUTE_US + 1) * MINUTE_US;
        let (shown, known) = (self.setup.calendar.windows(self.now_us), self.state.windows());
        let (day, month, quarter) = (shown.day, shown.month, shown.quarter);
        if shown != known {
            // The ledger takes only what is next, and leaves the others.
            self.apply(vec![Op::RollDay { day }, Op::RollMonth { month }, Op::RollQuarter { quarter }]);
            self.holder.set_windows(shown, self.state.windows());
        }
        let in_force = self.setup.rules.iter().filter(|(_, hours)| hours.are_at(self.now_us));
        let rules: Vec<Arc<str>> = in_force.map(|(rule, _)| rule.name.clone()).collect();
        let known = self.state.time_rules().in_force();
        if rules.len() != known.len() || rules.iter().any(|rule| !known.contains(rule)) {
            self.change_rules(TimeRuleChange::Show { node: NODE, voters: vec![NODE], rules });
        }
        if self.pools_version != self.state.pools_version() {
            self.pools_version = self.state.pools_version();
            self.state.pools(self.state.stamp()).iter().for_each(|pool| self.holder.set_pool(pool.id, pool.terms));
            self.send();
        }
    }
}
