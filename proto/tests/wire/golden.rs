//! Golden bytes written by past releases. They must always decode, so add new fixtures and never edit existing ones.

use ledger::entry::{
    Amounts, Entry, LeaseId, Op, PoolReport, ProbeId, ProviderReport, RateReport, Refund, Report, ReservationEnd,
    SessionStart, SliceReduction,
};
use ledger::model::{
    AuditRef, BucketLimit, CallerAmounts, CircuitLimits, Credential, DatabaseMark, DegradedMode, Epoch, FirewallRules,
    Incarnation, KeyId, LocalClock, ModelList, NodeId, PoolId, PoolLimits, QuotaKind, QuotaLimit, QuotaWindow, Quotas,
    Rate, Scope, ScopeKind, Spend, TenantLimits, TimeRule, TimeRuleChange, TimedKind, TimedSubject, TimedValue,
};
use ledger::time::Stamp;

const EVERY_OP: &str = include_str!("every_op_1.hex");
const LATER_OPS: &str = include_str!("later_ops.hex");

/// Returns the entry encoded in `every_op_1.hex`. It contains every operation, with a distinct value in each field.
pub(crate) fn every_op() -> Entry {
    let ops = vec![
        Op::SetPool {
            name: "gpt-5/größer".into(),
            limits: PoolLimits {
                tokens: Some(BucketLimit { rate: Rate::per_min(2_000_000), burst: 500_000 }),
                requests: Some(BucketLimit { rate: Rate { units: 7, per_us: 3 }, burst: 11 }),
                concurrent: Some(64),
                ..PoolLimits::default()
            },
            request_us_max: 600_000_000,
        },
        Op::RemovePool { name: "old".into() },
        Op::NodeUp { node: NodeId(3), boot_id: "4f1a6c1e-0b1d".into(), life: 12 },
        Op::Contact { who: who(), report: report() },
        Op::Expire { who: LeaseId { epoch: Epoch(10), ..who() } },
        Op::FreeLost,
        Op::Grant { who: who(), pool: PoolId(2), amounts: Amounts::new([40_000, 21, 0, 0], 22) },
        reserve(vec![
            tenant(ScopeKind::Key, 0x10),
            TenantLimits { requests: None, tokens: None, concurrent: None, ..tenant(ScopeKind::User, 0x20) },
            TenantLimits { concurrent: Some(0), quotas: Quotas::default(), ..tenant(ScopeKind::Team, 0x30) },
        ]),
        Op::Correct { node: NodeId(3), incarnation: Incarnation(77), seq: 4_003, used: Spend::tokens(950) },
        Op::RollDay { day: 20_654 },
        Op::Checkpoint,
    ];
    Entry { proposer_term: 5, stamp: Stamp(1_234_567_890), ops }
}

/// Returns the two entries that one request needs under contention: its reservation and the report of its completion.
pub(crate) fn per_request() -> [Entry; 2] {
    let one = |op| Entry { proposer_term: 5, stamp: Stamp(1_234_567_890), ops: vec![op] };
    let pools = vec![PoolReport {
        pool: PoolId(2),
        rates: [1_000_000, 1_000, 0, 0].map(|spent| RateReport { spent, ..RateReport::default() }),
        permits_returned: 1_000,
        oldest_slot: 12_345,
        ..PoolReport::default()
    }];
    let ends = vec![ReservationEnd { seq: 4_004, used: Some(Spend::tokens(950)), requests: 0, forfeited_tokens: 0 }];
    let report = Report { pools, absorbed: vec![4_004], ends, low: 4_005, ..Report::default() };
    [one(reserve(vec![tenant(ScopeKind::Key, 0x10)])), one(Op::Contact { who: who(), report })]
}

fn who() -> LeaseId {
    LeaseId { node: NodeId(3), incarnation: Incarnation(77), epoch: Epoch(9) }
}

fn reserve(tenants: Vec<TenantLimits>) -> Op {
    Op::Reserve { who: who(), seq: 4_004, pool: PoolId(2), spend: Spend::tokens(1_500), tenants: tenants.into() }
}

fn tenant(kind: ScopeKind, first: u8) -> TenantLimits {
    TenantLimits {
        scope: Scope { kind, id: std::array::from_fn(|i| first + i as u8) },
        version: 6,
        requests: Some(BucketLimit { rate: Rate::per_sec(5), burst: 10 }),
        tokens: Some(BucketLimit { rate: Rate::per_min(90_000), burst: 9_000 }),
        concurrent: Some(4),
        quotas: Quotas::default().with(QuotaWindow::Day.tokens(), Some(QuotaLimit::hard(1_000_000))),
        input_tokens: None,
        output_tokens: None,
        clock: None,
        threshold_percent: None,
    }
}

fn report() -> Report {
    let first = PoolReport {
        pool: PoolId(1),
        rates: [
            RateReport { spent: 101, returned: 102, overrun: 103 },
            RateReport { spent: 104, returned: 105, overrun: 0 },
            RateReport::default(),
            RateReport::default(),
        ],
        permits_base: 106,
        permits_returned: 107,
        refunds: vec![Refund { slot: 12_345, units: [201, 202, 0, 0] }, Refund { slot: 12_346, units: [203, 0, 0, 0] }],
        oldest_slot: 12_340,
    };
    let ends = vec![
        ReservationEnd { seq: 4_001, used: Some(Spend::tokens(300)), requests: 0, forfeited_tokens: 0 },
        ReservationEnd { seq: 4_002, used: Some(Spend::tokens(0)), requests: 0, forfeited_tokens: 0 },
        ReservationEnd { seq: 4_003, used: None, requests: 0, forfeited_tokens: 0 },
    ];
    let pools = vec![first, PoolReport { pool: PoolId(u32::MAX), ..PoolReport::default() }];
    Report { pools, absorbed: vec![3_999, 4_000, u64::MAX], ends, low: 3_998, ..Report::default() }
}

/// Returns the entries of later releases, oldest first. Each entry corresponds to one line of `later_ops.hex`.
fn later() -> Vec<Entry> {
    let one = |ops| Entry { proposer_term: 6, stamp: Stamp(2_345_678_901), ops };
    let quotas = tenant(ScopeKind::Key, 0x60).quotas;
    let quotas = quotas.with(QuotaWindow::Month.tokens(), Some(QuotaLimit { most: 9_000_000, soft: true }));
    let quotas = quotas.with(QuotaWindow::Day.budget(), Some(QuotaLimit { most: 1_000_000_000, soft: true }));
    let quotas = quotas.with(QuotaWindow::Month.budget(), Some(QuotaLimit::hard(20_000_000_000)));
    let budgeted = TenantLimits { quotas, ..tenant(ScopeKind::Key, 0x60) };
    let spent = Spend { tokens: 950, cost_nano_usd: 11_000_000, ..Spend::default() };
    let ends = vec![ReservationEnd { seq: 4_004, used: Some(spent), requests: 0, forfeited_tokens: 0 }];
    let probe = ProbeId { node: NodeId(3), incarnation: Incarnation(77), number: 12 };
    let lendable = TenantLimits { requests: None, tokens: None, concurrent: None, ..tenant(ScopeKind::Key, 0x70) };
    let lowered = vec![SliceReduction { seq: 4_006, amounts: CallerAmounts::tokens(70_000), overrun: 0 }];
    let totals = Quotas::default()
        .with(QuotaWindow::Total.tokens(), Some(QuotaLimit::hard(8_000_000)))
        .with(QuotaWindow::Total.budget(), Some(QuotaLimit::hard(5_000_000_000)));
    let run = TenantLimits { quotas: totals, requests: None, tokens: None, ..tenant(ScopeKind::Session, 0x80) };
    let of_caller = CallerAmounts {
        spend: Spend { tokens: 120_000, cost_nano_usd: 40_000_000, extra_tokens: 60_000, output_tokens: 0 },
        requests: 80,
        permits: 12,
    };
    let of_slice = Report {
        lowered: vec![SliceReduction { seq: 4_008, amounts: of_caller, overrun: 7_000 }],
        ends: vec![ReservationEnd { seq: 4_009, used: Some(spent), requests: 31, forfeited_tokens: 0 }],
        ..Report::default()
    };
    let every_quota = QuotaKind::ALL.into_iter().zip(1_u64..).fold(Quotas::default(), |quotas, (kind, number)| {
        quotas.with(kind, Some(QuotaLimit { most: 1_000 * number, soft: number % 2 == 0 }))
    });
    let clock = Some(LocalClock { ahead: -14, since: 1_990_000 });
    let every_quota = TenantLimits { quotas: every_quota, clock, ..tenant(ScopeKind::Team, 0xd0) };
    vec![
        one(vec![
            Op::Revoke { credential: Credential::Hash(std::array::from_fn(|i| i as u8)), until_day: 21_000 },
            Op::Revoke { credential: Credential::Scope(tenant(ScopeKind::Team, 0x40).scope), until_day: u64::MAX },
            Op::SetTenant { limits: tenant(ScopeKind::User, 0x50) },
        ]),
        one(vec![
            Op::RollMonth { month: 680 },
            Op::AdjustQuota { limits: budgeted, kind: QuotaWindow::Month.budget(), delta: -70_000, by: "ann".into() },
            Op::Reserve {
                who: who(),
                seq: 4_005,
                pool: PoolId(2),
                spend: Spend { tokens: 1_600, cost_nano_usd: 20_000_000, ..Spend::default() },
                tenants: [budgeted].into(),
            },
            Op::Contact { who: who(), report: Report { ends, ..Report::default() } },
            Op::Correct { node: NodeId(3), incarnation: Incarnation(77), seq: 4_003, used: spent },
        ]),
        one(vec![Op::ChangePool {
            name: "gpt-5".into(),
            version: 8,
            limits: PoolLimits { concurrent: Some(65), ..PoolLimits::default() },
            request_us_max: 610_000_000,
        }]),
        one(vec![Op::Finalize { level: 2 }]),
        one(vec![
            Op::SetMode {
                pool: "gpt-5".into(),
                mode: DegradedMode::FairShare,
                share_percent: 50,
                owners: vec![NodeId(1), NodeId(2), NodeId(3)],
            },
            Op::Contact { who: who(), report: Report { shares: vec![(PoolId(2), 88)], ..Report::default() } },
        ]),
        one(vec![
            Op::ReportCalls {
                target: "azure-1".into(),
                answered: true,
                failures: 2,
                probe: Some(probe),
                limits: CircuitLimits { failures: 4, open_us: 31_000_000 },
            },
            Op::ProbeGrant { id: probe, target: "azure-1".into(), probe_us_max: 601_000_000 },
            Op::SetCircuit { target: "azure-2".into(), open: true, by: "ann".into() },
        ]),
        one(vec![
            Op::Claim { key: [1; 16], node: NodeId(3), request: [2; 16], asked: [3; 16], ttl_us: 86_400_000_000 },
            Op::Release { key: [1; 16], request: [2; 16] },
        ]),
        one(vec![
            Op::Drain { node: NodeId(3), on: true, by: "ann".into() },
            Op::Fence { node: NodeId(3), incarnation: Incarnation(77), by: "ann".into() },
        ]),
        one(vec![
            Op::Lend { who: who(), seq: 4_006, amounts: CallerAmounts::tokens(120_000), tenants: [lendable].into() },
            Op::Contact { who: who(), report: Report { lowered, ..Report::default() } },
        ]),
        one(vec![Op::Reserve {
            who: who(),
            seq: 4_007,
            pool: PoolId(2),
            spend: Spend { cost_nano_usd: 20_000_000, extra_tokens: 31_000, ..Spend::tokens(1_600) },
            tenants: [lendable].into(),
        }]),
        one(vec![
            Op::BeginSession {
                limits: run,
                start: SessionStart {
                    key: KeyId([0x11; 16]),
                    name: "nightly/größer".into(),
                    parent: Some(tenant(ScopeKind::Session, 0x90).scope),
                    tokens: Some(5_000_000),
                    cost_nano_usd: Some(4_000_000_000),
                    per_day: 100,
                    wall_us: 1_797_800_000_000_000,
                },
            },
            Op::ChangeSession { scope: run.scope, stop: true, tokens: 1_000, cost_nano_usd: 2_000, by: "ann".into() },
            Op::Exhausted { scope: run.scope, kind: QuotaWindow::Total.budget() },
        ]),
        one(vec![
            Op::Lend { who: who(), seq: 4_008, amounts: of_caller, tenants: [tenant(ScopeKind::Key, 0xa0)].into() },
            Op::Contact { who: who(), report: of_slice },
        ]),
        one(vec![Op::SetFirewall {
            rules: FirewallRules { number: 12, hash: std::array::from_fn(|i| 0xb0 + i as u8), acts: true },
            by: "ann".into(),
        }]),
        one(time_rules()),
        one(apart()),
        one(vec![Op::RollQuarter { quarter: 1_992_763 }, Op::SetTenant { limits: every_quota }]),
        one(vec![Op::SetModels {
            models: ModelList { number: 5, hash: std::array::from_fn(|i| 0x40 + i as u8) },
            by: "ann".into(),
        }]),
        one(vec![
            Op::MarkDatabase {
                mark: DatabaseMark { newest: AuditRef { id: 1, at_us: 2 }, last_rewind: AuditRef { id: 3, at_us: 4 } },
            },
            Op::SetSuspension { scope: tenant(ScopeKind::User, 0x20).scope, version: 5, sources: Some(0) },
        ]),
    ]
}

/// Returns operations that cover separate input and output token limits, and provider reports.
fn apart() -> Vec<Op> {
    let limit = |units| Some(BucketLimit { rate: Rate::per_min(units), burst: units });
    let limits = PoolLimits { input_tokens: limit(2_000_000), output_tokens: limit(400_000), ..PoolLimits::default() };
    let spend = Spend { tokens: 9_000, cost_nano_usd: 30_000_000, extra_tokens: 71_000, output_tokens: 1_000 };
    let tenant =
        TenantLimits { input_tokens: limit(50_000), output_tokens: limit(8_000), ..tenant(ScopeKind::Key, 0xc0) };
    let rate = |first| RateReport { spent: first, returned: first + 1, overrun: first + 2 };
    let pools = vec![PoolReport {
        pool: PoolId(2),
        rates: [RateReport::default(), RateReport::default(), rate(301), rate(401)],
        refunds: vec![Refund { slot: 12_347, units: [0, 0, 31, 41] }],
        ..PoolReport::default()
    }];
    let ends = vec![ReservationEnd { seq: 4_010, used: Some(spend), requests: 0, forfeited_tokens: 0 }];
    vec![
        Op::SetPool { name: "claude".into(), limits, request_us_max: 600_000_000 },
        Op::Grant { who: who(), pool: PoolId(2), amounts: Amounts::new([0, 0, 5_000, 700], 0) },
        Op::Reserve { who: who(), seq: 4_010, pool: PoolId(2), spend, tenants: [tenant].into() },
        Op::Contact { who: who(), report: Report { pools, ends, ..Report::default() } },
        Op::HearProvider {
            pool: "claude@eu".into(),
            request_us_max: 600_000_000,
            report: ProviderReport { limits, left: [None, Some(0), Some(1_200), None], rest_us: Some(2_500_000) },
        },
    ]
}

/// Returns operations that cover every type of time rule change, subject and value.
fn time_rules() -> Vec<Op> {
    let key = tenant(ScopeKind::Key, 0xc0);
    let pool = TimedSubject::Pool("gpt-5@azure-1".into());
    let rate = BucketLimit { rate: Rate::per_min(600), burst: 11 };
    let sets = vec![
        (pool.clone(), TimedValue::Requests(Some(rate))),
        (pool.clone(), TimedValue::Tokens(None)),
        (pool.clone(), TimedValue::Concurrent(Some(0))),
        (pool.clone(), TimedValue::Weight(30)),
        (TimedSubject::Tenant(key.scope), TimedValue::Quota(QuotaWindow::Month.budget(), Some(9_000_000_000))),
        (TimedSubject::Tier("external".into()), TimedValue::Priority(4)),
    ];
    let rule = TimeRule { name: "night".into(), text: "{\"from\":\"22:00\"}".into(), sets };
    let shown = vec!["night".into(), "sunday".into()];
    let kinds = vec![TimedKind::Requests, TimedKind::Quota(QuotaWindow::Day.tokens())];
    let changes = [
        TimeRuleChange::Set { rule, over: 12, limits: vec![key] },
        TimeRuleChange::Remove("night".into()),
        TimeRuleChange::Show { node: NodeId(3), voters: vec![NodeId(1), NodeId(3)], rules: shown, period: None },
        TimeRuleChange::Hold { of: TimedSubject::Tenant(key.scope), kinds, keep: true, limits: Some(key) },
        TimeRuleChange::Hold { of: pool, kinds: vec![TimedKind::Weight], keep: false, limits: None },
    ];
    changes.into_iter().map(|change| Op::TimeRules { change, by: "ann".into() }).collect()
}

#[test]
fn fixtures_from_later_releases_round_trip() {
    let written: Vec<&str> = LATER_OPS.lines().collect();
    let entries = later();
    assert_eq!(entries.iter().map(|entry| hex::encode(proto::encode(entry))).collect::<Vec<_>>(), written);
    for (entry, written) in entries.iter().zip(written) {
        assert_eq!(proto::decode(&hex::decode(written).unwrap()).as_ref(), Ok(entry));
    }
}

#[test]
fn fixtures_from_version_1_round_trip() {
    let written: String = EVERY_OP.split_whitespace().collect();
    assert_eq!(hex::encode(proto::encode(&every_op())), written, "left is written now, right is what was written");
    let entry = proto::decode(&hex::decode(written).unwrap());
    assert_eq!(entry, Ok(every_op()));
}
