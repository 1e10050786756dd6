//! Protobuf conversions for the replica data in log entries.

use crate::pb::{self, replica_check::Found, replicas::Change};
use crate::{DecodeError, malformed, required};
use ledger::entry::{
    EngineMetrics, Guarantee, Prefix, ReplicaChange, ReplicaCheck, ReplicaId, ReplicaNeed, ReplicaSettings,
};
use ledger::time::Stamp;

impl From<&ReplicaNeed> for pb::ReplicaNeed {
    fn from(need: &ReplicaNeed) -> Self {
        Self {
            prompt_tokens: need.prompt_tokens,
            output_tokens: need.output_tokens,
            prefixes: need.prefixes.iter().map(|&Prefix { hash, tokens }| pb::Prefix { hash, tokens }).collect(),
            continues: need.continues,
            team: need.team.as_ref().map(Into::into),
            avoided: need.avoided.iter().map(|replica| replica.0).collect(),
        }
    }
}

impl TryFrom<pb::ReplicaNeed> for ReplicaNeed {
    type Error = DecodeError;

    fn try_from(need: pb::ReplicaNeed) -> Result<Self, DecodeError> {
        Ok(Self {
            prompt_tokens: need.prompt_tokens,
            output_tokens: need.output_tokens,
            prefixes: need.prefixes.into_iter().map(|pb::Prefix { hash, tokens }| Prefix { hash, tokens }).collect(),
            continues: need.continues,
            team: need.team.map(TryInto::try_into).transpose()?,
            avoided: need.avoided.into_iter().map(ReplicaId).collect(),
        })
    }
}

impl From<&ReplicaChange> for Change {
    fn from(change: &ReplicaChange) -> Self {
        match change {
            ReplicaChange::Found { terms, addresses, problem } => Self::Found(pb::ReplicasFound {
                kv_percent: terms.kv_percent.into(),
                prompt_tokens_per_sec: terms.prompt_tokens_per_sec,
                wait_aim_us: terms.wait_aim_us,
                addresses: addresses.iter().map(ToString::to_string).collect(),
                problem: problem.as_deref().map(str::to_owned),
            }),
            ReplicaChange::Checked(check) => Self::Checked(pb::ReplicaCheck {
                replica: check.replica.0,
                began_us: check.began.0,
                ended: check.ended,
                found: Some(match check.found {
                    Ok(EngineMetrics { slots, kv_tokens, running, waiting, kv_used }) => {
                        Found::Reading(pb::Reading { slots, kv_tokens, running, waiting, kv_used })
                    }
                    Err(ref problem) => Found::Problem(problem.to_string()),
                }),
            }),
            &ReplicaChange::Wanted { replicas, waiting } => Self::Wanted(pb::ReplicasWanted { replicas, waiting }),
            ReplicaChange::Guarantee(guarantee) => Self::Guarantee(pb::Guarantee {
                team: Some((&guarantee.team).into()),
                percent: guarantee.percent.into(),
                from_quarter: guarantee.from_quarter,
                until_quarter: guarantee.until_quarter,
            }),
        }
    }
}

impl TryFrom<Change> for ReplicaChange {
    type Error = DecodeError;

    fn try_from(change: Change) -> Result<Self, DecodeError> {
        let percent = |percent: u32| u8::try_from(percent).map_err(|_| malformed("a part is above 255 percent"));
        Ok(match change {
            Change::Found(found) => Self::Found {
                terms: ReplicaSettings {
                    kv_percent: percent(found.kv_percent)?,
                    prompt_tokens_per_sec: found.prompt_tokens_per_sec,
                    wait_aim_us: found.wait_aim_us,
                },
                addresses: found.addresses.into_iter().map(Into::into).collect(),
                problem: found.problem.map(Into::into),
            },
            Change::Checked(check) => Self::Checked(ReplicaCheck {
                replica: ReplicaId(check.replica),
                began: Stamp(check.began_us),
                ended: check.ended,
                found: match check.found.ok_or(DecodeError::UnknownEvent)? {
                    Found::Reading(pb::Reading { slots, kv_tokens, running, waiting, kv_used }) => {
                        Ok(EngineMetrics { slots, kv_tokens, running, waiting, kv_used })
                    }
                    Found::Problem(problem) => Err(problem.into()),
                },
            }),
            Change::Wanted(pb::ReplicasWanted { replicas, waiting }) => Self::Wanted { replicas, waiting },
            Change::Guarantee(guarantee) => Self::Guarantee(Guarantee {
                team: required(guarantee.team, "the team of a guarantee")?.try_into()?,
                percent: percent(guarantee.percent)?,
                from_quarter: guarantee.from_quarter,
                until_quarter: guarantee.until_quarter,
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::entry::{Entry, LeaseId, Op};
    use ledger::model::{PoolId, Scope, ScopeKind, Spend};

    #[test]
    fn replica_data_round_trips() {
        let team = Scope { kind: ScopeKind::Team, id: [7; 16] };
        let replica = ReplicaId(3);
        let terms = ReplicaSettings { kv_percent: 90, prompt_tokens_per_sec: 4, wait_aim_us: 5 };
        let reading =
            EngineMetrics { slots: Some(1), kv_tokens: Some(2), running: Some(0), waiting: 4, kv_used: Some(5) };
        let checked = |found| ReplicaChange::Checked(ReplicaCheck { replica, found, began: Stamp(8), ended: 9 });
        let changes = [
            ReplicaChange::Found { terms, addresses: vec!["a:1".into()], problem: Some("late".into()) },
            checked(Ok(reading)),
            checked(Ok(EngineMetrics::default())),
            checked(Err("gone".into())),
            ReplicaChange::Wanted { replicas: 2, waiting: 70 },
            ReplicaChange::Guarantee(Guarantee { team, percent: 50, from_quarter: 1, until_quarter: u64::MAX }),
        ];
        let need = ReplicaNeed {
            prompt_tokens: 10,
            output_tokens: 11,
            prefixes: vec![Prefix { hash: u64::MAX, tokens: 6 }],
            continues: true,
            team: Some(team),
            avoided: vec![ReplicaId(1)],
        };
        let who = LeaseId::default();
        let spend = Spend::tokens(21);
        let tenants = [].into();
        let place = Op::Place { who, seq: 1, pool: PoolId(2), spend, tenants, replica, need: need.into() };
        let ops = changes.into_iter().map(|change| Op::Replicas { pool: "m".into(), change }).chain([place]).collect();
        let entry = Entry { proposer_term: 1, stamp: Stamp(2), ops };
        assert_eq!(crate::decode(&crate::encode(&entry)).unwrap(), entry);
    }
}
