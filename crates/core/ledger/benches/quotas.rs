//! Benchmarks the leader's cost for a request with a quota, with 10 and with 100,000 active tenants.
//!
//! Each measurement covers a whole round, from the node's message to the replies. `tests/bench/quotas.sh` shows this
//! cost as part of a complete request.

use criterion::measurement::{Measurement, WallTime};
use ledger::entry::{Entry, LeaseId, LogPos, NodeMessage, Op, Outcome, QueuedRequest, Report, Request, ReservationEnd};
use ledger::model::{
    Epoch, NodeId, PoolId, PoolLimits, Priority, QuotaLimit, QuotaWindow, Quotas, Scope, ScopeKind, Spend,
    TenantLimits, Windows,
};
use ledger::policy::{Config, Discipline, Policy};
use ledger::rules::Rules;
use ledger::state::State;
use ledger::time::{BootTime, LedgerClock, Stamp};
use std::hint::black_box;
use std::sync::Arc;

const NODE: NodeId = NodeId(1);
const MANY: u64 = 100_000;
const FEW: u64 = 10;
/// The number of requests that reach the leader together, as they do under load.
const BATCH: u64 = 20;
const ROUNDS: u64 = 2_000;
const WINDOWS: Windows = Windows { day: 20_000, month: 660, quarter: 0 };

struct Rig {
    state: State,
    policy: Policy,
    clock: LedgerClock,
    who: LeaseId,
    index: u64,
    now: BootTime,
    number: u64,
    seq: u64,
    ended: Vec<u64>,
    tenants: Vec<Arc<[TenantLimits]>>,
}

impl Rig {
    fn new(count: u64) -> Self {
        let tenants = (0..count).map(|number| {
            let mut id = [0; 16];
            id[..8].copy_from_slice(&number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
            let quotas = Quotas::default().with(QuotaWindow::Day.tokens(), Some(QuotaLimit::hard(1 << 50)));
            let scope = Scope { kind: ScopeKind::Key, id };
            Arc::from([TenantLimits { quotas, ..TenantLimits::unlimited(scope, 1) }])
        });
        let now = BootTime(1_000_000);
        let mut rig = Self {
            state: State::new(Rules::ALL),
            policy: Policy::new(Config { discipline: Discipline::Strict, levels: 10, aging_us: 2_000_000 }),
            clock: LedgerClock::new(Stamp(0), now, Rules::ALL),
            who: LeaseId::default(),
            index: 0,
            now,
            number: 0,
            seq: 0,
            ended: Vec::new(),
            tenants: tenants.collect(),
        };
        let set = Op::SetPool { name: "gpt".into(), limits: PoolLimits::default(), request_us_max: 1 };
        let up = Op::NodeUp { node: NODE, boot_id: "boot".into(), life: 1 };
        let roll = [Op::RollDay { day: WINDOWS.day }, Op::RollMonth { month: WINDOWS.month }];
        let outcomes = rig.apply([set, up].into_iter().chain(roll).collect());
        let Outcome::Up(incarnation) = outcomes[1] else { panic!("the node is new") };
        rig.who = LeaseId { node: NODE, incarnation, epoch: Epoch(1) };
        rig.policy.start_term(1, rig.now);
        // Give every tenant some usage.
        for _ in 0..count.div_ceil(BATCH) {
            rig.round();
        }
        rig
    }

    fn apply(&mut self, ops: Vec<Op>) -> Vec<Outcome> {
        self.index += 1;
        let entry = Entry { proposer_term: 1, stamp: Stamp(self.now.0), ops };
        self.state.apply(LogPos { term: 1, index: self.index }, &entry).outcomes
    }

    /// Runs one round, in which a batch of requests arrives and the previous batch completes.
    fn round(&mut self) {
        self.number += 1;
        self.now.0 += 1_000;
        let queued = (0..BATCH).map(|_| {
            self.seq += 1;
            let tenants = &self.tenants[(self.seq % self.tenants.len() as u64) as usize];
            let request = Request {
                pool: PoolId(0),
                priority: Priority(5),
                spend: Spend::tokens(1_000),
                weight: 1_500,
                tenant: Some(tenants[0].scope),
                tenants: tenants.clone(),
                replica: None,
            };
            QueuedRequest { seq: self.seq, request, waited_us: 0 }
        });
        let queued: Vec<QueuedRequest> = queued.collect();
        let ends = self
            .ended
            .iter()
            .map(|&seq| ReservationEnd { seq, used: Some(Spend::tokens(500)), requests: 0, forfeited_tokens: 0 })
            .collect();
        let low = self.ended.first().copied().unwrap_or(self.seq + 1 - BATCH);
        let report = Report { absorbed: self.ended.clone(), ends, low, ..Report::default() };
        self.ended = queued.iter().map(|ask| ask.seq).collect();
        let number = self.number;
        let sent = self.now;
        let lease_requests = Vec::new();
        let slices = Vec::new();
        let contact = NodeMessage {
            lease_id: self.who,
            number,
            sent_at: sent,
            windows: WINDOWS,
            report,
            queued,
            lease_requests,
            slice_requests: slices,
            last_recall: 0,
            deferrable: false,
        };
        let mut plan = self.policy.plan(self.now, Stamp(self.now.0), &self.state, vec![contact]);
        self.index += 1;
        let entry = Entry { proposer_term: 1, stamp: Stamp(self.now.0), ops: std::mem::take(&mut plan.ops) };
        let applied = self.state.apply(LogPos { term: 1, index: self.index }, &entry);
        let replies = self.policy.finish(&self.state, plan, &applied);
        assert_eq!(replies.iter().map(|reply| reply.decisions.len() as u64).sum::<u64>(), BATCH, "all are granted");
        black_box(self.policy.next_wakeup(self.now, &self.clock, &self.state));
    }

    fn nanos_each(&mut self) -> u64 {
        let began = WallTime.start();
        for _ in 0..ROUNDS {
            self.round();
        }
        u64::try_from(WallTime.end(began).as_nanos()).unwrap_or(u64::MAX) / (ROUNDS * BATCH)
    }
}

#[expect(clippy::print_stdout, reason = "a bench reports on its standard output")]
fn main() {
    let mut few = Rig::new(FEW);
    let mut many = Rig::new(MANY);
    // Alternate between the rigs and keep the best time of each, so that noise on the machine affects both.
    let mut of_few = u64::MAX;
    let mut of_many = u64::MAX;
    for _ in 0..5 {
        of_few = of_few.min(few.nanos_each());
        of_many = of_many.min(many.nanos_each());
    }
    println!("a request with a quota: {of_few} ns of the leader with {FEW} active quotas, {of_many} ns with {MANY}");
}
