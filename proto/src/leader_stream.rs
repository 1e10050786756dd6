//! Protobuf conversions for the messages between a node and the leader.

use crate::report::{decode_caller_amounts, encode_caller_amounts};
use crate::{DecodeError, malformed, peer, required};
use ledger::entry::{
    Backlog, CallerSliceRequest, LeaderDecision, LeaseRequest, NodeMessage, PoolReply, QueuedRequest, Reply, Request,
    SliceRecall,
};
use ledger::model::{Epoch, PoolId, Priority, Spend, Windows};
use ledger::time::{BootTime, Stamp};
use std::sync::Arc;

impl From<&NodeMessage> for peer::Contact {
    fn from(contact: &NodeMessage) -> Self {
        Self {
            who: Some((&contact.lease_id).into()),
            number: contact.number,
            sent_us: contact.sent_at.0,
            report: Some((&contact.report).into()),
            queued: contact.queued.iter().map(Into::into).collect(),
            lease_requests: contact.lease_requests.iter().map(Into::into).collect(),
            day: contact.windows.day,
            month: contact.windows.month,
            slices: contact.slice_requests.iter().map(Into::into).collect(),
            recalled: contact.last_recall,
            deferrable: contact.deferrable,
            quarter: contact.windows.quarter,
        }
    }
}

impl TryFrom<peer::Contact> for NodeMessage {
    type Error = DecodeError;

    fn try_from(contact: peer::Contact) -> Result<Self, DecodeError> {
        Ok(Self {
            lease_id: required(contact.who, "the node that made contact")?.into(),
            number: contact.number,
            sent_at: BootTime(contact.sent_us),
            windows: Windows { day: contact.day, month: contact.month, quarter: contact.quarter },
            report: required(contact.report, "the report of a contact")?.into(),
            queued: contact.queued.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            lease_requests: contact.lease_requests.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            slice_requests: contact.slices.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            last_recall: contact.recalled,
            deferrable: contact.deferrable,
        })
    }
}

impl From<&CallerSliceRequest> for peer::CallerSliceRequest {
    fn from(queued: &CallerSliceRequest) -> Self {
        let (tokens, amounts) = encode_caller_amounts(queued.amounts);
        Self { seq: queued.seq, tokens, tenants: queued.tenants.iter().map(Into::into).collect(), amounts }
    }
}

impl TryFrom<peer::CallerSliceRequest> for CallerSliceRequest {
    type Error = DecodeError;

    fn try_from(queued: peer::CallerSliceRequest) -> Result<Self, DecodeError> {
        Ok(Self {
            seq: queued.seq,
            amounts: decode_caller_amounts(queued.tokens, queued.amounts),
            tenants: queued.tenants.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
        })
    }
}

impl From<&QueuedRequest> for peer::QueuedRequest {
    fn from(QueuedRequest { seq, request, waited_us }: &QueuedRequest) -> Self {
        Self {
            seq: *seq,
            pool: request.pool.0,
            priority: u32::from(request.priority.0),
            tokens: request.spend.tokens,
            cost_nano_usd: request.spend.cost_nano_usd,
            extra_tokens: request.spend.extra_tokens,
            output_tokens: request.spend.output_tokens,
            weight: request.weight,
            tenant: request.tenant.as_ref().map(Into::into),
            tenants: request.tenants.iter().map(Into::into).collect(),
            waited_us: *waited_us,
            replica: request.replica.as_deref().map(Into::into),
        }
    }
}

impl TryFrom<peer::QueuedRequest> for QueuedRequest {
    type Error = DecodeError;

    fn try_from(queued: peer::QueuedRequest) -> Result<Self, DecodeError> {
        let request = Request {
            pool: PoolId(queued.pool),
            priority: Priority(u8::try_from(queued.priority).map_err(|_| malformed("a priority above 255"))?),
            spend: Spend {
                tokens: queued.tokens,
                cost_nano_usd: queued.cost_nano_usd,
                extra_tokens: queued.extra_tokens,
                output_tokens: queued.output_tokens,
            },
            weight: queued.weight,
            replica: queued.replica.map(TryInto::try_into).transpose()?.map(Arc::new),
            tenant: queued.tenant.map(TryInto::try_into).transpose()?,
            tenants: queued.tenants.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
        };
        Ok(Self { seq: queued.seq, request, waited_us: queued.waited_us })
    }
}

impl From<&LeaseRequest> for peer::LeaseRequest {
    fn from(request: &LeaseRequest) -> Self {
        Self { pool: request.pool.0, amounts: Some((&request.amounts).into()) }
    }
}

impl TryFrom<peer::LeaseRequest> for LeaseRequest {
    type Error = DecodeError;

    fn try_from(request: peer::LeaseRequest) -> Result<Self, DecodeError> {
        Ok(Self {
            pool: PoolId(request.pool),
            amounts: required(request.amounts, "the amounts of a slice request")?.into(),
        })
    }
}

impl From<&Reply> for peer::Reply {
    fn from(reply: &Reply) -> Self {
        Self {
            term: reply.term,
            index: reply.index,
            stamp_us: reply.stamp.0,
            who: Some((&reply.lease_id).into()),
            answers_to: reply.in_reply_to.map(|(number, sent)| peer::Answered { number, sent_us: sent.0 }),
            pools: reply.pools.iter().map(Into::into).collect(),
            decisions: reply.decisions.iter().map(|(seq, decision)| encode_decision(*seq, decision)).collect(),
            recall: reply.recall.number,
            recalled: reply.recall.scopes.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<peer::Reply> for Reply {
    type Error = DecodeError;

    fn try_from(reply: peer::Reply) -> Result<Self, DecodeError> {
        Ok(Self {
            term: reply.term,
            index: reply.index,
            stamp: Stamp(reply.stamp_us),
            lease_id: required(reply.who, "the recipient of a reply")?.into(),
            in_reply_to: reply.answers_to.map(|original| (original.number, BootTime(original.sent_us))),
            pools: reply.pools.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            decisions: reply.decisions.into_iter().map(decode_decision).collect::<Result<_, _>>()?,
            recall: SliceRecall {
                number: reply.recall,
                scopes: reply.recalled.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            },
        })
    }
}

impl From<&PoolReply> for peer::PoolReply {
    fn from(reply: &PoolReply) -> Self {
        let Backlog { waiting: [tokens, requests, input, output], levels, backoff_us: rest_us } = &reply.backlog;
        Self {
            pool: reply.pool.0,
            granted: Some((&reply.granted).into()),
            contended: reply.contended,
            backlog_tokens: tokens.clone(),
            backlog_requests: requests.clone(),
            backlog_input_tokens: input.clone(),
            backlog_output_tokens: output.clone(),
            level_tokens: levels[0],
            level_requests: levels[1],
            level_input_tokens: levels[2],
            level_output_tokens: levels[3],
            rest_us: *rest_us,
        }
    }
}

impl TryFrom<peer::PoolReply> for PoolReply {
    type Error = DecodeError;

    fn try_from(reply: peer::PoolReply) -> Result<Self, DecodeError> {
        Ok(Self {
            pool: PoolId(reply.pool),
            granted: required(reply.granted, "what a node holds of a pool")?.into(),
            contended: reply.contended,
            backlog: Backlog {
                waiting: [
                    reply.backlog_tokens,
                    reply.backlog_requests,
                    reply.backlog_input_tokens,
                    reply.backlog_output_tokens,
                ],
                levels: [reply.level_tokens, reply.level_requests, reply.level_input_tokens, reply.level_output_tokens],
                backoff_us: reply.rest_us,
            },
        })
    }
}

fn encode_decision(seq: u64, decision: &LeaderDecision) -> peer::LeaderDecision {
    let decision = match decision {
        LeaderDecision::Granted { epoch, hold, position, aged } => {
            peer::leader_decision::Decision::Granted(peer::Granted {
                epoch: epoch.0,
                hold: Some(hold.into()),
                position: *position,
                aged: *aged,
            })
        }
        LeaderDecision::Rejected { scope, dimension, retry, retry_us } => {
            peer::leader_decision::Decision::Refused(peer::Refused {
                scope: Some(scope.into()),
                dimension: peer::Dimension::from(*dimension).into(),
                retry: Some((*retry).into()),
                retry_us: *retry_us,
            })
        }
    };
    peer::LeaderDecision { seq, decision: Some(decision) }
}

fn decode_decision(decision: peer::LeaderDecision) -> Result<(u64, LeaderDecision), DecodeError> {
    let seq = decision.seq;
    let found = match decision.decision.ok_or(DecodeError::UnknownEvent)? {
        peer::leader_decision::Decision::Granted(granted) => LeaderDecision::Granted {
            epoch: Epoch(granted.epoch),
            hold: required(granted.hold, "the units of a grant")?.try_into()?,
            position: granted.position,
            aged: granted.aged,
        },
        peer::leader_decision::Decision::Refused(rejection) => LeaderDecision::Rejected {
            dimension: rejection.dimension().try_into()?,
            scope: required(rejection.scope, "the scope of the limit that rejected the request")?.try_into()?,
            retry: required(rejection.retry, "the retry time of a rejection")?.try_into()?,
            retry_us: rejection.retry_us,
        },
    };
    Ok((seq, found))
}
