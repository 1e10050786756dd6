//! Proptest strategies that generate arbitrary entries with every type of operation.

use ledger::entry::{
    Amounts, Entry, LeaseId, Op, PoolReport, ProbeId, ProviderReport, RateReport, Refund, Report, ReservationEnd,
    SessionStart, SliceReduction,
};
use ledger::model::{
    AuditRef, BucketLimit, CallerAmounts, CircuitLimits, Credential, DatabaseMark, DegradedMode, Epoch, FirewallRules,
    Incarnation, KeyId, LocalClock, ModelList, NodeId, PoolId, PoolLimits, QuotaKind, QuotaLimit, Quotas, Rate, Scope,
    ScopeKind, Spend, TenantLimits, TimeRule, TimeRuleChange, TimedSubject, TimedValue, VotePeriod,
};
use ledger::time::Stamp;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use std::sync::Arc;

pub(crate) fn entry() -> impl Strategy<Value = Entry> {
    (number(), number(), vec(op(), 0..8)).prop_map(|(proposer_term, stamp, ops)| Entry {
        proposer_term,
        stamp: Stamp(stamp),
        ops,
    })
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        (name(), pool_limits(), number()).prop_map(|(name, limits, request_us_max)| Op::SetPool {
            name,
            limits,
            request_us_max
        }),
        (name(), number(), pool_limits(), number()).prop_map(|(name, version, limits, request_us_max)| {
            Op::ChangePool { name, version, limits, request_us_max }
        }),
        name().prop_map(|name| Op::RemovePool { name }),
        (number(), name(), number()).prop_map(|(node, boot_id, life)| Op::NodeUp { node: NodeId(node), boot_id, life }),
        (who(), report()).prop_map(|(who, report)| Op::Contact { who, report }),
        who().prop_map(|who| Op::Expire { who }),
        Just(Op::FreeLost),
        (who(), pool(), amounts()).prop_map(|(who, pool, amounts)| Op::Grant { who, pool, amounts }),
        (who(), number(), pool(), spend(), vec(tenant_limits(), 0..4)).prop_map(|(who, seq, pool, spend, tenants)| {
            Op::Reserve { who, seq, pool, spend, tenants: tenants.into() }
        }),
        (who(), number(), caller_amounts(), vec(tenant_limits(), 0..4))
            .prop_map(|(who, seq, amounts, tenants)| Op::Lend { who, seq, amounts, tenants: tenants.into() }),
        (number(), number(), number(), used()).prop_map(|(node, incarnation, seq, used)| Op::Correct {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
            seq,
            used
        }),
        number().prop_map(|day| Op::RollDay { day }),
        number().prop_map(|month| Op::RollMonth { month }),
        number().prop_map(|quarter| Op::RollQuarter { quarter }),
        (tenant_limits(), quota_kind(), any::<i64>(), name()).prop_map(|(limits, kind, delta, by)| Op::AdjustQuota {
            limits,
            kind,
            delta,
            by
        }),
        Just(Op::Checkpoint),
        (credential(), number()).prop_map(|(credential, until_day)| Op::Revoke { credential, until_day }),
        tenant_limits().prop_map(|limits| Op::SetTenant { limits }),
        any::<u32>().prop_map(|level| Op::Finalize { level }),
        (name(), mode(), any::<u8>(), vec(number().prop_map(NodeId), 0..4))
            .prop_map(|(pool, mode, share_percent, owners)| Op::SetMode { pool, mode, share_percent, owners }),
        (name(), any::<bool>(), any::<u32>(), option::of(probe()), circuit_limits()).prop_map(
            |(target, answered, failures, probe, limits)| Op::ReportCalls { target, answered, failures, probe, limits }
        ),
        (probe(), name(), number()).prop_map(|(id, target, probe_us_max)| Op::ProbeGrant { id, target, probe_us_max }),
        (name(), any::<bool>(), name()).prop_map(|(target, open, by)| Op::SetCircuit { target, open, by }),
        (any::<[[u8; 16]; 3]>(), number(), number()).prop_map(|([key, request, asked], node, ttl_us)| Op::Claim {
            key,
            node: NodeId(node),
            request,
            asked,
            ttl_us
        }),
        any::<[[u8; 16]; 2]>().prop_map(|[key, request]| Op::Release { key, request }),
        (number(), any::<bool>(), name()).prop_map(|(node, on, by)| Op::Drain { node: NodeId(node), on, by }),
        (number(), number(), name()).prop_map(|(node, incarnation, by)| Op::Fence {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
            by
        }),
        (tenant_limits(), session_start()).prop_map(|(limits, start)| Op::BeginSession { limits, start }),
        (scope(), any::<bool>(), number(), number(), name()).prop_map(|(scope, stop, tokens, cost_nano_usd, by)| {
            Op::ChangeSession { scope, stop, tokens, cost_nano_usd, by }
        }),
        (tenant_limits(), quota_kind(), any::<u64>(), any::<i64>())
            .prop_map(|(limits, kind, window, delta)| Op::RepriceQuota { limits, kind, window, delta }),
        (scope(), quota_kind()).prop_map(|(scope, kind)| Op::Exhausted { scope, kind }),
        (number(), any::<[u8; 32]>(), any::<bool>(), name())
            .prop_map(|(number, hash, acts, by)| Op::SetFirewall { rules: FirewallRules { number, hash, acts }, by }),
        (number(), any::<[u8; 32]>(), name())
            .prop_map(|(number, hash, by)| Op::SetModels { models: ModelList { number, hash }, by }),
        (name(), number(), pool_limits(), proptest::array::uniform4(option::of(number())), option::of(number()))
            .prop_map(|(pool, request_us_max, limits, left, rest_us)| Op::HearProvider {
                pool,
                request_us_max,
                report: ProviderReport { limits, left, rest_us }
            }),
        (time_rule_change(), name()).prop_map(|(change, by)| Op::TimeRules { change, by }),
        proptest::array::uniform2((number(), number()).prop_map(|(id, at_us)| AuditRef { id, at_us }))
            .prop_map(|[newest, last_rewind]| Op::MarkDatabase { mark: DatabaseMark { newest, last_rewind } }),
        (scope(), number(), any::<Option<u32>>()).prop_map(|(scope, version, sources)| Op::SetSuspension {
            scope,
            version,
            sources
        }),
    ]
    .boxed()
}

fn time_rule_change() -> impl Strategy<Value = TimeRuleChange> {
    let kind = || timed_value().prop_map(|value| value.kind());
    let nodes = vec(number().prop_map(NodeId), 0..4);
    prop_oneof![
        (name(), name(), vec((subject(), timed_value()), 0..4), number(), vec(tenant_limits(), 0..3)).prop_map(
            |(name, text, sets, over, limits)| TimeRuleChange::Set {
                rule: TimeRule { name, text, sets },
                over,
                limits
            }
        ),
        name().prop_map(TimeRuleChange::Remove),
        (number(), nodes, vec(name(), 0..4), option::of((number(), number()))).prop_map(
            |(node, voters, rules, period)| TimeRuleChange::Show {
                node: NodeId(node),
                voters,
                rules,
                period: period.map(|(version, end_us)| VotePeriod { version, end_us }),
            }
        ),
        (subject(), vec(kind(), 0..4), any::<bool>(), option::of(tenant_limits()))
            .prop_map(|(of, kinds, keep, limits)| TimeRuleChange::Hold { of, kinds, keep, limits }),
        (name(), pool_limits()).prop_map(|(pool, limits)| TimeRuleChange::SetBase { pool, limits }),
    ]
    .boxed()
}

fn subject() -> impl Strategy<Value = TimedSubject> {
    prop_oneof![
        name().prop_map(TimedSubject::Pool),
        scope().prop_map(TimedSubject::Tenant),
        name().prop_map(TimedSubject::Tier)
    ]
}

fn timed_value() -> impl Strategy<Value = TimedValue> {
    prop_oneof![
        bucket().prop_map(TimedValue::Requests),
        bucket().prop_map(TimedValue::Tokens),
        bucket().prop_map(TimedValue::InputTokens),
        bucket().prop_map(TimedValue::OutputTokens),
        option::of(number()).prop_map(TimedValue::Concurrent),
        (quota_kind(), option::of(number())).prop_map(|(kind, most)| TimedValue::Quota(kind, most)),
        any::<u32>().prop_map(TimedValue::Weight),
        any::<u8>().prop_map(TimedValue::Priority),
    ]
}

fn session_start() -> impl Strategy<Value = SessionStart> {
    (any::<[u8; 16]>(), name(), option::of(scope()), option::of(number()), option::of(number()), number(), number())
        .prop_map(|(key, name, parent, tokens, cost_nano_usd, per_day, wall_us)| SessionStart {
            key: KeyId(key),
            name,
            parent,
            tokens,
            cost_nano_usd,
            per_day,
            wall_us,
        })
}

fn mode() -> impl Strategy<Value = DegradedMode> {
    prop_oneof![Just(DegradedMode::FailClosed), Just(DegradedMode::FairShare), Just(DegradedMode::FailOpen)]
}

/// Generates a number. Zero and small values are as likely as arbitrary values.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![Just(0), 1..300_u64, any::<u64>(), Just(u64::MAX)]
}

fn name() -> impl Strategy<Value = Arc<str>> {
    any::<String>().prop_map(Into::into)
}

fn pool() -> impl Strategy<Value = PoolId> {
    prop_oneof![0..4_u32, any::<u32>()].prop_map(PoolId)
}

fn who() -> impl Strategy<Value = LeaseId> {
    (number(), number(), number()).prop_map(|(node, incarnation, epoch)| LeaseId {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
        epoch: Epoch(epoch),
    })
}

fn amounts() -> impl Strategy<Value = Amounts> {
    (proptest::array::uniform4(number()), number()).prop_map(|(rates, permits)| Amounts::new(rates, permits))
}

fn caller_amounts() -> impl Strategy<Value = CallerAmounts> {
    (spend(), number(), number()).prop_map(|(spend, requests, permits)| CallerAmounts { spend, requests, permits })
}

fn report() -> impl Strategy<Value = Report> {
    let end = (number(), option::of(spend()), number(), number())
        .prop_map(|(seq, used, requests, forfeited_tokens)| ReservationEnd { seq, used, requests, forfeited_tokens });
    let shares = vec((pool(), number()), 0..3);
    let reduction = (number(), caller_amounts(), number());
    let lowered = vec(reduction.prop_map(|(seq, amounts, overrun)| SliceReduction { seq, amounts, overrun }), 0..3);
    (vec(pool_report(), 0..4), vec(number(), 0..6), vec(end, 0..6), number(), shares, lowered).prop_map(
        |(pools, absorbed, ends, low, shares, lowered)| Report { pools, absorbed, ends, low, shares, lowered },
    )
}

fn pool_report() -> impl Strategy<Value = PoolReport> {
    let refund = (number(), proptest::array::uniform4(number())).prop_map(|(slot, units)| Refund { slot, units });
    let counters = proptest::array::uniform14(number());
    (pool(), counters, vec(refund, 0..4))
        .prop_map(|(pool, counters, refunds)| PoolReport {
            pool,
            rates: [(0, 2), (3, 13), (8, 9), (11, 12)].map(|(at, overrun)| RateReport {
                spent: counters[at],
                returned: counters[at + 1],
                overrun: if overrun == 13 { 0 } else { counters[overrun] },
            }),
            permits_base: counters[5],
            permits_returned: counters[6],
            refunds,
            oldest_slot: counters[7],
        })
        .boxed()
}

fn bucket() -> impl Strategy<Value = Option<BucketLimit>> {
    option::of(
        (number(), number(), number())
            .prop_map(|(units, per_us, burst)| BucketLimit { rate: Rate { units, per_us }, burst }),
    )
    .boxed()
}

fn pool_limits() -> impl Strategy<Value = PoolLimits> {
    (proptest::array::uniform4(bucket()), option::of(number()))
        .prop_map(|(rates, concurrent)| PoolLimits { concurrent, ..PoolLimits::default() }.with_rates(rates))
        .boxed()
}

fn scope() -> impl Strategy<Value = Scope> {
    let kind =
        prop_oneof![Just(ScopeKind::Key), Just(ScopeKind::User), Just(ScopeKind::Team), Just(ScopeKind::Session)];
    (kind, any::<[u8; 16]>()).prop_map(|(kind, id)| Scope { kind, id })
}

fn credential() -> impl Strategy<Value = Credential> {
    prop_oneof![any::<[u8; 32]>().prop_map(Credential::Hash), scope().prop_map(Credential::Scope)]
}

fn probe() -> impl Strategy<Value = ProbeId> {
    (number(), number(), number()).prop_map(|(node, incarnation, number)| ProbeId {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
        number,
    })
}

fn circuit_limits() -> impl Strategy<Value = CircuitLimits> {
    (any::<u32>(), number()).prop_map(|(failures, open_us)| CircuitLimits { failures, open_us })
}

fn used() -> impl Strategy<Value = Spend> {
    (number(), number()).prop_map(|(tokens, cost_nano_usd)| Spend { cost_nano_usd, ..Spend::tokens(tokens) })
}

fn spend() -> impl Strategy<Value = Spend> {
    (used(), number(), number())
        .prop_map(|(used, extra_tokens, output_tokens)| Spend { extra_tokens, output_tokens, ..used })
        .boxed()
}

fn quota_kind() -> impl Strategy<Value = QuotaKind> {
    proptest::sample::select(&QuotaKind::ALL[..])
}

fn quotas() -> impl Strategy<Value = Quotas> {
    let limit = || option::of((number(), any::<bool>()).prop_map(|(most, soft)| QuotaLimit { most, soft }));
    proptest::array::uniform15(limit())
        .prop_map(|limits| {
            QuotaKind::ALL
                .into_iter()
                .zip(limits)
                .fold(Quotas::default(), |quotas, (kind, limit)| quotas.with(kind, limit))
        })
        .boxed()
}

fn tenant_limits() -> impl Strategy<Value = TenantLimits> {
    let clock = (any::<i16>(), number()).prop_map(|(ahead, since)| LocalClock { ahead, since });
    (
        scope(),
        number(),
        proptest::array::uniform4(bucket()),
        option::of(number()),
        quotas(),
        option::of(clock),
        option::of(0..=100_u8),
    )
        .prop_map(|(scope, version, buckets, concurrent, quotas, clock, threshold_percent)| {
            let [tokens, requests, input_tokens, output_tokens] = buckets;
            TenantLimits {
                scope,
                version,
                requests,
                tokens,
                concurrent,
                quotas,
                input_tokens,
                output_tokens,
                clock,
                threshold_percent,
            }
        })
        .boxed()
}
