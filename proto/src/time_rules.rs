//! Protobuf conversions for time rules (scheduled limits).

use crate::limits::decode_quota_kind;
use crate::pb::{self, TimedValueKind, time_rules::Change, timed_subject::Subject};
use crate::{DecodeError, malformed, required};
use ledger::model::{NodeId, TenantLimits, TimeRule, TimeRuleChange, TimedKind, TimedSubject, TimedValue, VotePeriod};

impl From<&TimeRuleChange> for Change {
    fn from(change: &TimeRuleChange) -> Self {
        match change {
            TimeRuleChange::Set { rule, over, limits } => Self::Set(pb::SetTimeRule {
                name: rule.name.as_ref().to_owned(),
                text: rule.text.as_ref().to_owned(),
                sets: rule.sets.iter().map(Into::into).collect(),
                over: *over,
                limits: limits.iter().map(Into::into).collect(),
            }),
            TimeRuleChange::Remove(name) => Self::Remove(name.as_ref().to_owned()),
            TimeRuleChange::Show { node, voters, rules, period } => Self::Show(pb::ShownTimeRules {
                node: node.0,
                voters: voters.iter().map(|voter| voter.0).collect(),
                rules: rules.iter().map(|name| name.as_ref().to_owned()).collect(),
                period: period.map(|VotePeriod { version, end_us }| pb::VotePeriod { version, end_us }),
            }),
            TimeRuleChange::Hold { of, kinds, keep, limits } => Self::Hold(pb::HeldValues {
                of: Some(of.into()),
                kinds: kinds.iter().map(|kind| (*kind).into()).collect(),
                keep: *keep,
                limits: limits.as_ref().map(Into::into),
            }),
            TimeRuleChange::SetBase { pool, limits } => {
                Self::SetBase(pb::BaseLimits { pool: pool.as_ref().to_owned(), limits: Some(limits.into()) })
            }
        }
    }
}

impl TryFrom<Change> for TimeRuleChange {
    type Error = DecodeError;

    fn try_from(change: Change) -> Result<Self, DecodeError> {
        Ok(match change {
            Change::Set(set) => Self::Set {
                rule: TimeRule {
                    name: set.name.into(),
                    text: set.text.into(),
                    sets: set.sets.into_iter().map(decode_setting).collect::<Result<_, _>>()?,
                },
                over: set.over,
                limits: set.limits.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            },
            Change::Remove(name) => Self::Remove(name.into()),
            Change::Show(report) => Self::Show {
                node: NodeId(report.node),
                voters: report.voters.into_iter().map(NodeId).collect(),
                rules: report.rules.into_iter().map(Into::into).collect(),
                period: report.period.map(|pb::VotePeriod { version, end_us }| VotePeriod { version, end_us }),
            },
            Change::Hold(held) => Self::Hold {
                of: required(held.of, "the subject of the held values")?.try_into()?,
                kinds: held.kinds.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
                keep: held.keep,
                limits: held.limits.map(TenantLimits::try_from).transpose()?,
            },
            Change::SetBase(base) => {
                Self::SetBase { pool: base.pool.into(), limits: required(base.limits, "the limits of a pool")?.into() }
            }
        })
    }
}

impl From<&(TimedSubject, TimedValue)> for pb::TimedSetting {
    fn from((subject, value): &(TimedSubject, TimedValue)) -> Self {
        let (rate, amount) = match value {
            TimedValue::Requests(limit)
            | TimedValue::Tokens(limit)
            | TimedValue::InputTokens(limit)
            | TimedValue::OutputTokens(limit) => (limit.as_ref().map(Into::into), None),
            TimedValue::Concurrent(amount) | TimedValue::Quota(_, amount) => (None, *amount),
            TimedValue::Weight(weight) => (None, Some(u64::from(*weight))),
            TimedValue::Priority(priority) => (None, Some(u64::from(*priority))),
        };
        Self { of: Some(subject.into()), kind: Some(value.kind().into()), rate, amount }
    }
}

fn decode_setting(setting: pb::TimedSetting) -> Result<(TimedSubject, TimedValue), DecodeError> {
    let pb::TimedSetting { of, kind, rate, amount } = setting;
    let kind = required(kind, "the kind of a scheduled setting")?.try_into()?;
    let is_rate =
        matches!(kind, TimedKind::Requests | TimedKind::Tokens | TimedKind::InputTokens | TimedKind::OutputTokens);
    if if is_rate { amount.is_some() } else { rate.is_some() } {
        return Err(malformed("a schedule sets a value of another kind"));
    }
    let value = match kind {
        TimedKind::Requests => TimedValue::Requests(rate.map(Into::into)),
        TimedKind::Tokens => TimedValue::Tokens(rate.map(Into::into)),
        TimedKind::InputTokens => TimedValue::InputTokens(rate.map(Into::into)),
        TimedKind::OutputTokens => TimedValue::OutputTokens(rate.map(Into::into)),
        TimedKind::Concurrent => TimedValue::Concurrent(amount),
        TimedKind::Quota(kind) => TimedValue::Quota(kind, amount),
        TimedKind::Weight => TimedValue::Weight(narrow_amount(amount)?),
        TimedKind::Priority => TimedValue::Priority(narrow_amount(amount)?),
    };
    Ok((required(of, "the subject of a scheduled setting")?.try_into()?, value))
}

fn narrow_amount<T: TryFrom<u64>>(amount: Option<u64>) -> Result<T, DecodeError> {
    let amount = amount.and_then(|amount| T::try_from(amount).ok());
    amount.ok_or_else(|| malformed("a weight or a priority of a schedule is missing or too large"))
}

impl From<&TimedSubject> for pb::TimedSubject {
    fn from(value: &TimedSubject) -> Self {
        let subject = match value {
            TimedSubject::Pool(name) => Subject::Pool(name.as_ref().to_owned()),
            TimedSubject::Tenant(scope) => Subject::Tenant(scope.into()),
            TimedSubject::Tier(name) => Subject::Tier(name.as_ref().to_owned()),
        };
        Self { subject: Some(subject) }
    }
}

impl TryFrom<pb::TimedSubject> for TimedSubject {
    type Error = DecodeError;

    fn try_from(message: pb::TimedSubject) -> Result<Self, DecodeError> {
        Ok(match required(message.subject, "the subject of a scheduled setting")? {
            Subject::Pool(name) => Self::Pool(name.into()),
            Subject::Tenant(scope) => Self::Tenant(scope.try_into()?),
            Subject::Tier(name) => Self::Tier(name.into()),
        })
    }
}

impl From<TimedKind> for pb::TimedKind {
    fn from(kind: TimedKind) -> Self {
        let (kind, quota) = match kind {
            TimedKind::Requests => (TimedValueKind::Requests, pb::QuotaKind::Unspecified),
            TimedKind::Tokens => (TimedValueKind::Tokens, pb::QuotaKind::Unspecified),
            TimedKind::InputTokens => (TimedValueKind::InputTokens, pb::QuotaKind::Unspecified),
            TimedKind::OutputTokens => (TimedValueKind::OutputTokens, pb::QuotaKind::Unspecified),
            TimedKind::Concurrent => (TimedValueKind::Concurrent, pb::QuotaKind::Unspecified),
            TimedKind::Quota(kind) => (TimedValueKind::Quota, kind.into()),
            TimedKind::Weight => (TimedValueKind::Weight, pb::QuotaKind::Unspecified),
            TimedKind::Priority => (TimedValueKind::Priority, pb::QuotaKind::Unspecified),
        };
        Self { kind: kind.into(), quota: quota.into() }
    }
}

impl TryFrom<pb::TimedKind> for TimedKind {
    type Error = DecodeError;

    fn try_from(message: pb::TimedKind) -> Result<Self, DecodeError> {
        // An unrecognized value was written by a newer version.
        let kind = TimedValueKind::try_from(message.kind).map_err(|_| DecodeError::UnknownEvent)?;
        if kind != TimedValueKind::Quota && message.quota != 0 {
            return Err(malformed("a value that is not a quota has a quota kind"));
        }
        Ok(match kind {
            TimedValueKind::Unspecified => return Err(malformed("the kind of a value is missing")),
            TimedValueKind::Requests => Self::Requests,
            TimedValueKind::Tokens => Self::Tokens,
            TimedValueKind::InputTokens => Self::InputTokens,
            TimedValueKind::OutputTokens => Self::OutputTokens,
            TimedValueKind::Concurrent => Self::Concurrent,
            TimedValueKind::Quota => Self::Quota(decode_quota_kind(message.quota)?),
            TimedValueKind::Weight => Self::Weight,
            TimedValueKind::Priority => Self::Priority,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_needs_a_matching_kind_and_a_subject() {
        let of = || Some(pb::TimedSubject { subject: Some(Subject::Pool("m".to_owned())) });
        let kind = |kind: TimedValueKind| Some(pb::TimedKind { kind: kind.into(), quota: 0 });
        let whole = |kind, amount| pb::TimedSetting { of: of(), kind, rate: None, amount };
        assert!(decode_setting(whole(kind(TimedValueKind::Weight), Some(3))).is_ok());
        for wrong in [
            whole(kind(TimedValueKind::Weight), None),
            whole(kind(TimedValueKind::Priority), Some(256)),
            whole(kind(TimedValueKind::Requests), Some(3)),
            whole(kind(TimedValueKind::Quota), Some(3)),
            whole(None, None),
            pb::TimedSetting { of: None, ..whole(kind(TimedValueKind::Weight), Some(3)) },
        ] {
            assert!(matches!(decode_setting(wrong.clone()), Err(DecodeError::Malformed(_))), "{wrong:?}");
        }
        let newer = pb::TimedKind { kind: 9, quota: 0 };
        assert_eq!(TimedKind::try_from(newer), Err(DecodeError::UnknownEvent));
    }
}
