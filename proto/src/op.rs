//! Protobuf conversions for entries and their operations.

use crate::limits::{decode_degraded_mode, decode_quota_kind};
use crate::pb::op::Kind;
use crate::report::{decode_caller_amounts, encode_caller_amounts};
use crate::{DecodeError, malformed, pb, required};
use ledger::entry::{Entry, LeaseId, Op, ProbeId, ProviderReport, ReplicaId, SessionStart};
use ledger::model::{
    AuditRef, CircuitLimits, Credential, DatabaseMark, FirewallRules, Incarnation, KeyId, ModelList, NodeId, PoolId,
    Spend, Tenants,
};
use ledger::time::Stamp;
use std::sync::Arc;

impl From<&Entry> for pb::Entry {
    fn from(entry: &Entry) -> Self {
        Self {
            proposer_term: entry.proposer_term,
            stamp_us: entry.stamp.0,
            ops: entry.ops.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Entry> for Entry {
    type Error = DecodeError;

    fn try_from(entry: pb::Entry) -> Result<Self, DecodeError> {
        Ok(Self {
            proposer_term: entry.proposer_term,
            stamp: Stamp(entry.stamp_us),
            ops: entry.ops.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
        })
    }
}

impl From<&Op> for pb::Op {
    fn from(op: &Op) -> Self {
        let kind = match op {
            Op::SetPool { name, limits, request_us_max } => Kind::SetPool(pb::SetPool {
                name: name.as_ref().to_owned(),
                limits: Some(limits.into()),
                request_us_max: *request_us_max,
            }),
            Op::ChangePool { name, version, limits, request_us_max } => Kind::ChangePool(pb::ChangePool {
                name: name.as_ref().to_owned(),
                version: *version,
                limits: Some(limits.into()),
                request_us_max: *request_us_max,
            }),
            Op::RemovePool { name } => Kind::RemovePool(pb::RemovePool { name: name.as_ref().to_owned() }),
            Op::NodeUp { node, boot_id, life } => {
                Kind::NodeUp(pb::NodeUp { node: node.0, boot_id: boot_id.as_ref().to_owned(), life: *life })
            }
            Op::Contact { who, report } => {
                Kind::Contact(pb::Contact { who: Some(who.into()), report: Some(report.into()) })
            }
            Op::Expire { who } => Kind::Expire(pb::Expire { who: Some(who.into()) }),
            Op::FreeLost => Kind::FreeLost(pb::FreeLost {}),
            Op::Grant { who, pool, amounts } => {
                Kind::Grant(pb::Grant { who: Some(who.into()), pool: pool.0, amounts: Some(amounts.into()) })
            }
            Op::Reserve { who, seq, pool, spend, tenants } => {
                Kind::Reserve(encode_reserve(who, *seq, *pool, spend, tenants))
            }
            Op::Place { who, seq, pool, spend, tenants, replica, need } => Kind::Place(pb::Place {
                reserve: Some(encode_reserve(who, *seq, *pool, spend, tenants)),
                replica: replica.0,
                need: Some((&**need).into()),
            }),
            Op::Replicas { pool, change } => {
                Kind::Replicas(pb::Replicas { pool: pool.as_ref().to_owned(), change: Some(change.into()) })
            }
            Op::Lend { who, seq, amounts, tenants } => {
                let (tokens, amounts) = encode_caller_amounts(*amounts);
                let tenants = tenants.iter().map(Into::into).collect();
                Kind::Lend(pb::Lend { who: Some(who.into()), seq: *seq, tokens, tenants, amounts })
            }
            Op::Correct { node, incarnation, seq, used } => Kind::Correct(pb::Correct {
                node: node.0,
                incarnation: incarnation.0,
                seq: *seq,
                tokens: used.tokens,
                cost_nano_usd: used.cost_nano_usd,
            }),
            Op::RollDay { day } => Kind::RollDay(pb::RollDay { day: *day }),
            Op::Checkpoint => Kind::Checkpoint(pb::Checkpoint {}),
            Op::Revoke { credential, until_day } => {
                let (hash, scope) = match credential {
                    Credential::Hash(hash) => (Some(hash.to_vec()), None),
                    Credential::Scope(scope) => (None, Some(scope.into())),
                };
                Kind::Revoke(pb::Revoke { hash, scope, until_day: *until_day })
            }
            Op::RollMonth { month } => Kind::RollMonth(pb::RollMonth { month: *month }),
            Op::RollQuarter { quarter } => Kind::RollQuarter(pb::RollQuarter { quarter: *quarter }),
            Op::RepriceQuota { limits, kind, window, delta } => Kind::RepriceQuota(pb::RepriceQuota {
                limits: Some(limits.into()),
                kind: pb::QuotaKind::from(*kind).into(),
                window: *window,
                delta: *delta,
            }),
            Op::AdjustQuota { limits, kind, delta, by } => Kind::AdjustQuota(pb::AdjustQuota {
                limits: Some(limits.into()),
                kind: pb::QuotaKind::from(*kind).into(),
                delta: *delta,
                by: by.as_ref().to_owned(),
            }),
            Op::SetTenant { limits } => Kind::SetTenant(pb::SetTenant { limits: Some(limits.into()) }),
            Op::Finalize { level } => Kind::Finalize(pb::Finalize { level: *level }),
            Op::SetMode { pool, mode, share_percent, owners } => Kind::SetMode(pb::SetMode {
                pool: pool.as_ref().to_owned(),
                mode: pb::DegradedMode::from(*mode).into(),
                share_percent: u32::from(*share_percent),
                owners: owners.iter().map(|owner| owner.0).collect(),
            }),
            Op::ReportCalls { target, answered, failures, probe, limits } => Kind::Outcome(pb::Outcome {
                target: target.as_ref().to_owned(),
                answered: *answered,
                failures: *failures,
                probe: probe.map(Into::into),
                failures_max: limits.failures,
                open_us: limits.open_us,
            }),
            Op::ProbeGrant { id, target, probe_us_max } => Kind::ProbeGrant(pb::ProbeGrant {
                id: Some((*id).into()),
                target: target.as_ref().to_owned(),
                probe_us_max: *probe_us_max,
            }),
            Op::SetCircuit { target, open, by } => Kind::SetCircuit(pb::SetCircuit {
                target: target.as_ref().to_owned(),
                open: *open,
                by: by.as_ref().to_owned(),
            }),
            Op::Claim { key, node, request, asked, ttl_us } => Kind::Claim(pb::Claim {
                key: key.to_vec(),
                node: node.0,
                request: request.to_vec(),
                asked: asked.to_vec(),
                ttl_us: *ttl_us,
            }),
            Op::Release { key, request } => Kind::Release(pb::Release { key: key.to_vec(), request: request.to_vec() }),
            Op::Drain { node, on, by } => Kind::Drain(pb::Drain { node: node.0, on: *on, by: by.as_ref().to_owned() }),
            Op::Fence { node, incarnation, by } => {
                Kind::Fence(pb::Fence { node: node.0, incarnation: incarnation.0, by: by.as_ref().to_owned() })
            }
            Op::BeginSession { limits, start } => Kind::BeginSession(pb::BeginSession {
                limits: Some(limits.into()),
                name: start.name.as_ref().to_owned(),
                parent: start.parent.as_ref().map(Into::into),
                tokens: start.tokens,
                cost_nano_usd: start.cost_nano_usd,
                per_day: start.per_day,
                wall_us: start.wall_us,
                key: start.key.0.to_vec(),
            }),
            Op::ChangeSession { scope, stop, tokens, cost_nano_usd, by } => Kind::ChangeSession(pb::ChangeSession {
                scope: Some(scope.into()),
                stop: *stop,
                tokens: *tokens,
                cost_nano_usd: *cost_nano_usd,
                by: by.as_ref().to_owned(),
            }),
            Op::Exhausted { scope, kind } => {
                Kind::Exhausted(pb::Exhausted { scope: Some(scope.into()), kind: pb::QuotaKind::from(*kind).into() })
            }
            Op::SetFirewall { rules: FirewallRules { number, hash, acts }, by } => {
                let hash = hash.to_vec();
                let by = by.as_ref().to_owned();
                Kind::SetFirewall(pb::SetFirewall { number: *number, hash, acts: *acts, by })
            }
            Op::SetModels { models: ModelList { number, hash }, by } => {
                let hash = hash.to_vec();
                let by = by.as_ref().to_owned();
                Kind::SetModels(pb::SetModels { number: *number, hash, by })
            }
            Op::HearProvider { pool, request_us_max, report } => {
                let [tokens_left, requests_left, input_tokens_left, output_tokens_left] = report.left;
                Kind::HearProvider(pb::HearProvider {
                    pool: pool.as_ref().to_owned(),
                    request_us_max: *request_us_max,
                    limits: Some((&report.limits).into()),
                    tokens_left,
                    requests_left,
                    input_tokens_left,
                    output_tokens_left,
                    rest_us: report.rest_us,
                })
            }
            Op::TimeRules { change, by } => {
                Kind::TimeRules(pb::TimeRules { change: Some(change.into()), by: by.as_ref().to_owned() })
            }
            Op::MarkDatabase { mark: DatabaseMark { newest, last_rewind } } => Kind::MarkDatabase(pb::MarkDatabase {
                newest_id: newest.id,
                newest_at_us: newest.at_us,
                rewind_id: last_rewind.id,
                rewind_at_us: last_rewind.at_us,
            }),
            Op::SetSuspension { scope, version, sources } => Kind::SetSuspension(pb::SetSuspension {
                scope: Some(scope.into()),
                version: *version,
                sources: *sources,
            }),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::Op> for Op {
    type Error = DecodeError;

    fn try_from(op: pb::Op) -> Result<Self, DecodeError> {
        Ok(match op.kind.ok_or(DecodeError::UnknownEvent)? {
            Kind::SetPool(op) => Op::SetPool {
                name: op.name.into(),
                limits: required(op.limits, "the limits of a pool")?.into(),
                request_us_max: op.request_us_max,
            },
            Kind::ChangePool(op) => Op::ChangePool {
                name: op.name.into(),
                version: op.version,
                limits: required(op.limits, "the limits of a pool")?.into(),
                request_us_max: op.request_us_max,
            },
            Kind::RemovePool(op) => Op::RemovePool { name: op.name.into() },
            Kind::NodeUp(op) => Op::NodeUp { node: NodeId(op.node), boot_id: op.boot_id.into(), life: op.life },
            Kind::Contact(op) => Op::Contact {
                who: required(op.who, "the node that made contact")?.into(),
                report: required(op.report, "the report of a contact")?.into(),
            },
            Kind::Expire(op) => Op::Expire { who: required(op.who, "the node whose lease expires")?.into() },
            Kind::FreeLost(pb::FreeLost {}) => Op::FreeLost,
            Kind::Grant(op) => Op::Grant {
                who: required(op.who, "the holder of a grant")?.into(),
                pool: PoolId(op.pool),
                amounts: required(op.amounts, "the amounts of a grant")?.into(),
            },
            Kind::Reserve(op) => Op::Reserve {
                who: required(op.who, "the holder of a reservation")?.into(),
                seq: op.seq,
                pool: PoolId(op.pool),
                spend: Spend {
                    tokens: op.tokens,
                    cost_nano_usd: op.cost_nano_usd,
                    extra_tokens: op.extra_tokens,
                    output_tokens: op.output_tokens,
                },
                tenants: op.tenants.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            },
            Kind::Place(op) => {
                let kind = Some(Kind::Reserve(required(op.reserve, "the reservation of a placement")?));
                let Op::Reserve { who, seq, pool, spend, tenants } = (pb::Op { kind }).try_into()? else {
                    return Err(DecodeError::UnknownEvent);
                };
                let need = Arc::new(required(op.need, "what a placement needs")?.try_into()?);
                Op::Place { who, seq, pool, spend, tenants, replica: ReplicaId(op.replica), need }
            }
            Kind::Replicas(op) => {
                Op::Replicas { pool: op.pool.into(), change: op.change.ok_or(DecodeError::UnknownEvent)?.try_into()? }
            }
            Kind::Lend(op) => Op::Lend {
                who: required(op.who, "the holder of a slice")?.into(),
                seq: op.seq,
                amounts: decode_caller_amounts(op.tokens, op.amounts),
                tenants: op.tenants.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            },
            Kind::Correct(op) => Op::Correct {
                node: NodeId(op.node),
                incarnation: Incarnation(op.incarnation),
                seq: op.seq,
                used: Spend { tokens: op.tokens, cost_nano_usd: op.cost_nano_usd, ..Spend::default() },
            },
            Kind::RollDay(op) => Op::RollDay { day: op.day },
            Kind::Checkpoint(pb::Checkpoint {}) => Op::Checkpoint,
            Kind::Revoke(op) => {
                Op::Revoke { credential: decode_credential(op.hash, op.scope)?, until_day: op.until_day }
            }
            Kind::RollMonth(op) => Op::RollMonth { month: op.month },
            Kind::RollQuarter(op) => Op::RollQuarter { quarter: op.quarter },
            Kind::RepriceQuota(op) => Op::RepriceQuota {
                limits: required(op.limits, "the limits of a tenant")?.try_into()?,
                kind: decode_quota_kind(op.kind)?,
                window: op.window,
                delta: op.delta,
            },
            Kind::AdjustQuota(op) => Op::AdjustQuota {
                limits: required(op.limits, "the limits of a tenant")?.try_into()?,
                kind: decode_quota_kind(op.kind)?,
                delta: op.delta,
                by: op.by.into(),
            },
            Kind::SetTenant(op) => Op::SetTenant { limits: required(op.limits, "the limits of a tenant")?.try_into()? },
            Kind::Finalize(op) => Op::Finalize { level: op.level },
            Kind::SetMode(op) => Op::SetMode {
                pool: op.pool.into(),
                mode: decode_degraded_mode(op.mode)?,
                share_percent: u8::try_from(op.share_percent).map_err(|_| malformed("a share is above 255 percent"))?,
                owners: op.owners.into_iter().map(NodeId).collect(),
            },
            Kind::Outcome(op) => Op::ReportCalls {
                target: op.target.into(),
                answered: op.answered,
                failures: op.failures,
                probe: op.probe.map(Into::into),
                limits: CircuitLimits { failures: op.failures_max, open_us: op.open_us },
            },
            Kind::ProbeGrant(op) => Op::ProbeGrant {
                id: required(op.id, "the probe of a grant")?.into(),
                target: op.target.into(),
                probe_us_max: op.probe_us_max,
            },
            Kind::SetCircuit(op) => Op::SetCircuit { target: op.target.into(), open: op.open, by: op.by.into() },
            Kind::Claim(op) => Op::Claim {
                key: decode_id(op.key)?,
                node: NodeId(op.node),
                request: decode_id(op.request)?,
                asked: decode_id(op.asked)?,
                ttl_us: op.ttl_us,
            },
            Kind::Release(op) => Op::Release { key: decode_id(op.key)?, request: decode_id(op.request)? },
            Kind::Drain(op) => Op::Drain { node: NodeId(op.node), on: op.on, by: op.by.into() },
            Kind::Fence(op) => {
                Op::Fence { node: NodeId(op.node), incarnation: Incarnation(op.incarnation), by: op.by.into() }
            }
            Kind::BeginSession(op) => Op::BeginSession {
                limits: required(op.limits, "the limits of a session")?.try_into()?,
                start: SessionStart {
                    name: op.name.into(),
                    parent: op.parent.map(TryInto::try_into).transpose()?,
                    tokens: op.tokens,
                    cost_nano_usd: op.cost_nano_usd,
                    per_day: op.per_day,
                    wall_us: op.wall_us,
                    key: KeyId(decode_id(op.key)?),
                },
            },
            Kind::ChangeSession(op) => Op::ChangeSession {
                scope: required(op.scope, "the scope of a session")?.try_into()?,
                stop: op.stop,
                tokens: op.tokens,
                cost_nano_usd: op.cost_nano_usd,
                by: op.by.into(),
            },
            Kind::Exhausted(op) => Op::Exhausted {
                scope: required(op.scope, "the scope of the exhausted quota")?.try_into()?,
                kind: decode_quota_kind(op.kind)?,
            },
            Kind::SetFirewall(op) => {
                let hash = op.hash.try_into().map_err(|_| malformed("the hash of rules does not have 32 bytes"))?;
                Op::SetFirewall { rules: FirewallRules { number: op.number, hash, acts: op.acts }, by: op.by.into() }
            }
            Kind::SetModels(op) => {
                let hash = op.hash.try_into().map_err(|_| malformed("the hash of models does not have 32 bytes"))?;
                Op::SetModels { models: ModelList { number: op.number, hash }, by: op.by.into() }
            }
            Kind::HearProvider(op) => Op::HearProvider {
                pool: op.pool.into(),
                request_us_max: op.request_us_max,
                report: ProviderReport {
                    limits: required(op.limits, "the limits of a provider")?.into(),
                    left: [op.tokens_left, op.requests_left, op.input_tokens_left, op.output_tokens_left],
                    rest_us: op.rest_us,
                },
            },
            Kind::TimeRules(op) => {
                Op::TimeRules { change: required(op.change, "the schedule change")?.try_into()?, by: op.by.into() }
            }
            Kind::MarkDatabase(op) => Op::MarkDatabase {
                mark: DatabaseMark {
                    newest: AuditRef { id: op.newest_id, at_us: op.newest_at_us },
                    last_rewind: AuditRef { id: op.rewind_id, at_us: op.rewind_at_us },
                },
            },
            Kind::SetSuspension(op) => Op::SetSuspension {
                scope: required(op.scope, "the suspended tenant")?.try_into()?,
                version: op.version,
                sources: op.sources,
            },
        })
    }
}

fn encode_reserve(lease_id: &LeaseId, seq: u64, pool: PoolId, spend: &Spend, tenants: &Tenants) -> pb::Reserve {
    pb::Reserve {
        who: Some(lease_id.into()),
        seq,
        pool: pool.0,
        tokens: spend.tokens,
        cost_nano_usd: spend.cost_nano_usd,
        extra_tokens: spend.extra_tokens,
        output_tokens: spend.output_tokens,
        tenants: tenants.iter().map(Into::into).collect(),
    }
}

impl From<ProbeId> for pb::ProbeId {
    fn from(id: ProbeId) -> Self {
        Self { node: id.node.0, incarnation: id.incarnation.0, number: id.number }
    }
}

impl From<pb::ProbeId> for ProbeId {
    fn from(id: pb::ProbeId) -> Self {
        Self { node: NodeId(id.node), incarnation: Incarnation(id.incarnation), number: id.number }
    }
}

pub(crate) fn decode_id(bytes: Vec<u8>) -> Result<[u8; 16], DecodeError> {
    bytes.try_into().map_err(|_| malformed("a hash or an id does not have 16 bytes"))
}

fn decode_credential(hash: Option<Vec<u8>>, scope: Option<pb::Scope>) -> Result<Credential, DecodeError> {
    match (hash, scope) {
        (Some(hash), None) => {
            let hash = hash.try_into().map_err(|_| malformed("a key's hash does not have 32 bytes"))?;
            Ok(Credential::Hash(hash))
        }
        (None, Some(scope)) => Ok(Credential::Scope(scope.try_into()?)),
        _ => Err(malformed("a revocation names a hash or a scope, and only one")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revocation_names_one_credential_of_the_right_length() {
        let scope = || Some(pb::Scope { kind: 1, id: vec![7; 16] });
        assert!(decode_credential(Some(vec![1; 32]), None).is_ok());
        assert!(decode_credential(None, scope()).is_ok());
        for (hash, scope) in [(None, None), (Some(vec![1; 32]), scope()), (Some(vec![1; 31]), None)] {
            assert!(matches!(decode_credential(hash, scope), Err(DecodeError::Malformed(_))));
        }
    }

    #[test]
    fn firewall_rules_need_a_full_length_hash() {
        let of = |bytes| {
            Op::try_from(pb::Op {
                kind: Some(Kind::SetFirewall(pb::SetFirewall { hash: vec![1; bytes], ..Default::default() })),
            })
        };
        assert!(of(32).is_ok());
        assert!(matches!(of(31), Err(DecodeError::Malformed(_))));
    }

    #[test]
    fn an_op_without_its_required_messages_is_rejected() {
        let kinds = [
            Kind::SetPool(pb::SetPool::default()),
            Kind::ChangePool(pb::ChangePool::default()),
            Kind::Contact(pb::Contact::default()),
            Kind::Contact(pb::Contact { who: Some(pb::LeaseId::default()), report: None }),
            Kind::Expire(pb::Expire::default()),
            Kind::Grant(pb::Grant::default()),
            Kind::Grant(pb::Grant { who: Some(pb::LeaseId::default()), ..Default::default() }),
            Kind::Reserve(pb::Reserve::default()),
            Kind::Lend(pb::Lend::default()),
            Kind::SetTenant(pb::SetTenant::default()),
            Kind::AdjustQuota(pb::AdjustQuota::default()),
            Kind::RepriceQuota(pb::RepriceQuota::default()),
            Kind::SetMode(pb::SetMode::default()),
            Kind::ProbeGrant(pb::ProbeGrant::default()),
            Kind::BeginSession(pb::BeginSession::default()),
            Kind::ChangeSession(pb::ChangeSession::default()),
            Kind::Exhausted(pb::Exhausted::default()),
            Kind::HearProvider(pb::HearProvider::default()),
            Kind::TimeRules(pb::TimeRules::default()),
        ];
        for kind in kinds {
            let refusal = Op::try_from(pb::Op { kind: Some(kind) }).unwrap_err();
            assert!(matches!(&refusal, DecodeError::Malformed(what) if what.ends_with("is missing")), "{refusal}");
        }
    }
}
