//! Protobuf conversions for the outcomes of operations.

use crate::op::decode_id;
use crate::{DecodeError, peer, required};
use ledger::entry::{Hold, Outcome, ReplicaId, Retry};
use ledger::model::{CountedQuotas, Dimension, Epoch, Incarnation, PoolId, QuotaKind, TeamId, TeamQuotas, Windows};
use ledger::time::Stamp;
use peer::outcome::Kind;
use peer::retry::When;

impl From<&Outcome> for peer::Outcome {
    fn from(outcome: &Outcome) -> Self {
        let kind = match outcome {
            Outcome::Done => Kind::Done(peer::Empty {}),
            Outcome::Pool(pool) => Kind::Pool(pool.0),
            Outcome::Up(incarnation) => Kind::Up(incarnation.0),
            Outcome::Stale(epoch) => Kind::Stale(peer::Stale { epoch: epoch.map(|epoch| epoch.0) }),
            Outcome::Reserved(hold) => Kind::Reserved(hold.into()),
            Outcome::Short => Kind::Short(peer::Empty {}),
            Outcome::Refused { scope, dimension, retry } => Kind::Refused(peer::Refused {
                scope: Some(scope.into()),
                dimension: peer::Dimension::from(*dimension).into(),
                retry: Some((*retry).into()),
                retry_us: 0,
            }),
            Outcome::Nothing => Kind::Nothing(peer::Empty {}),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<peer::Outcome> for Outcome {
    type Error = DecodeError;

    fn try_from(outcome: peer::Outcome) -> Result<Self, DecodeError> {
        Ok(match outcome.kind.ok_or(DecodeError::UnknownEvent)? {
            Kind::Done(_) => Self::Done,
            Kind::Pool(pool) => Self::Pool(PoolId(pool)),
            Kind::Up(incarnation) => Self::Up(Incarnation(incarnation)),
            Kind::Stale(stale) => Self::Stale(stale.epoch.map(Epoch)),
            Kind::Reserved(hold) => Self::Reserved(hold.try_into()?),
            Kind::Short(_) => Self::Short,
            Kind::Refused(rejection) => Self::Refused {
                dimension: rejection.dimension().try_into()?,
                scope: required(rejection.scope, "the scope of the limit that rejected the request")?.try_into()?,
                retry: required(rejection.retry, "the retry time of a rejection")?.try_into()?,
            },
            Kind::Nothing(_) => Self::Nothing,
        })
    }
}

impl From<&Hold> for peer::Hold {
    fn from(hold: &Hold) -> Self {
        Self {
            amounts: Some((&hold.amounts).into()),
            tenants: hold.holds_tenant_limits,
            quota_left: hold.quota_left,
            budget_left: hold.budget_left,
            session_cost_left: hold.session_left[0],
            session_tokens_left: hold.session_left[1],
            slot: hold.slot,
            day: hold.counted_quotas.windows.day,
            month: hold.counted_quotas.windows.month,
            quotas: hold.counted_quotas.quotas,
            slice: hold.slice.as_ref().map(Into::into),
            quarter: hold.counted_quotas.windows.quarter,
            replica: hold.replica.map(|replica| replica.0),
            teams: (hold.counted_quotas.listed_teams())
                .map(|TeamQuotas { team, kinds }| peer::TeamQuotas { team: team.0.to_vec(), kinds: kinds.into() })
                .collect(),
        }
    }
}

impl TryFrom<peer::Hold> for Hold {
    type Error = DecodeError;

    fn try_from(hold: peer::Hold) -> Result<Self, DecodeError> {
        let windows = Windows { day: hold.day, month: hold.month, quarter: hold.quarter };
        let mut counted_quotas = CountedQuotas { windows, quotas: hold.quotas, ..CountedQuotas::default() };
        for peer::TeamQuotas { team, kinds } in hold.teams {
            counted_quotas.list_team(TeamQuotas { team: TeamId(decode_id(team)?), kinds: kinds as u16 });
        }
        Ok(Self {
            amounts: required(hold.amounts, "the amounts of a hold")?.into(),
            holds_tenant_limits: hold.tenants,
            quota_left: hold.quota_left,
            budget_left: hold.budget_left,
            session_left: [hold.session_cost_left, hold.session_tokens_left],
            slot: hold.slot,
            counted_quotas,
            slice: hold.slice.map(Into::into),
            replica: hold.replica.map(ReplicaId),
        })
    }
}

impl From<Dimension> for peer::Dimension {
    fn from(dimension: Dimension) -> Self {
        match dimension {
            Dimension::Tokens => Self::Tokens,
            Dimension::Requests => Self::Requests,
            Dimension::Concurrent => Self::Concurrent,
            Dimension::Quota(kind) => QUOTA_DIMENSIONS[usize::from(kind.number())],
            Dimension::InputTokens => Self::InputTokens,
            Dimension::OutputTokens => Self::OutputTokens,
        }
    }
}

/// The protobuf `Dimension` for each `QuotaKind`, indexed by `QuotaKind::number`. A table is needed because the
/// protobuf values are not contiguous: two non-quota dimensions are numbered in between.
const QUOTA_DIMENSIONS: [peer::Dimension; QuotaKind::ALL.len()] = [
    peer::Dimension::TokensPerDay,
    peer::Dimension::TokensPerMonth,
    peer::Dimension::CostPerDay,
    peer::Dimension::CostPerMonth,
    peer::Dimension::TokensInAll,
    peer::Dimension::CostInAll,
    peer::Dimension::TokensPerHour,
    peer::Dimension::TokensPerWeek,
    peer::Dimension::CostPerHour,
    peer::Dimension::CostPerWeek,
    peer::Dimension::RequestsPerHour,
    peer::Dimension::RequestsPerDay,
    peer::Dimension::RequestsPerWeek,
    peer::Dimension::RequestsPerMonth,
    peer::Dimension::RequestsInAll,
];

impl TryFrom<peer::Dimension> for Dimension {
    type Error = DecodeError;

    fn try_from(dimension: peer::Dimension) -> Result<Self, DecodeError> {
        Ok(match dimension {
            peer::Dimension::Unspecified => return Err(DecodeError::UnknownEvent),
            peer::Dimension::Tokens => Self::Tokens,
            peer::Dimension::Requests => Self::Requests,
            peer::Dimension::Concurrent => Self::Concurrent,
            peer::Dimension::InputTokens => Self::InputTokens,
            peer::Dimension::OutputTokens => Self::OutputTokens,
            quota => {
                let kind = QuotaKind::ALL
                    .into_iter()
                    .zip(QUOTA_DIMENSIONS)
                    .find_map(|(kind, known)| (known == quota).then_some(kind));
                Self::Quota(kind.ok_or(DecodeError::UnknownEvent)?)
            }
        })
    }
}

impl From<Retry> for peer::Retry {
    fn from(retry: Retry) -> Self {
        let when = match retry {
            Retry::At(stamp) => When::AtUs(stamp.0),
            Retry::NextDay => When::NextDay(peer::Empty {}),
            Retry::NextMonth => When::NextMonth(peer::Empty {}),
            Retry::OnRelease => When::OnRelease(peer::Empty {}),
            Retry::Never(max) => When::Never(max),
            Retry::Ended => When::Ended(peer::Empty {}),
            Retry::NextWeek => When::NextWeek(peer::Empty {}),
            Retry::Quarter(quarter) => When::Quarter(quarter),
        };
        Self { when: Some(when) }
    }
}

impl TryFrom<peer::Retry> for Retry {
    type Error = DecodeError;

    fn try_from(retry: peer::Retry) -> Result<Self, DecodeError> {
        Ok(match retry.when.ok_or(DecodeError::UnknownEvent)? {
            When::AtUs(at) => Self::At(Stamp(at)),
            When::NextDay(_) => Self::NextDay,
            When::NextMonth(_) => Self::NextMonth,
            When::OnRelease(_) => Self::OnRelease,
            When::Never(max) => Self::Never(max),
            When::Ended(_) => Self::Ended,
            When::NextWeek(_) => Self::NextWeek,
            When::Quarter(quarter) => Self::Quarter(quarter),
        })
    }
}
