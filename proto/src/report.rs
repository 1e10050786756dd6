//! Protobuf conversions for node reports.

use crate::pb;
use ledger::entry::{Amounts, LeaseId, PoolReport, RateReport, Refund, Report, ReservationEnd, SliceReduction};
use ledger::model::{CallerAmounts, Epoch, Incarnation, NodeId, PoolId, Spend};

impl From<&LeaseId> for pb::LeaseId {
    fn from(lease_id: &LeaseId) -> Self {
        Self { node: lease_id.node.0, incarnation: lease_id.incarnation.0, epoch: lease_id.epoch.0 }
    }
}

impl From<pb::LeaseId> for LeaseId {
    fn from(lease_id: pb::LeaseId) -> Self {
        Self {
            node: NodeId(lease_id.node),
            incarnation: Incarnation(lease_id.incarnation),
            epoch: Epoch(lease_id.epoch),
        }
    }
}

impl From<&Amounts> for pb::Amounts {
    fn from(amounts: &Amounts) -> Self {
        let Amounts { tokens, requests, permits, input_tokens, output_tokens } = *amounts;
        Self { tokens, requests, permits, input_tokens, output_tokens }
    }
}

impl From<pb::Amounts> for Amounts {
    fn from(amounts: pb::Amounts) -> Self {
        let pb::Amounts { tokens, requests, permits, input_tokens, output_tokens } = amounts;
        Self { tokens, requests, permits, input_tokens, output_tokens }
    }
}

impl From<&CallerAmounts> for pb::CallerAmounts {
    fn from(amounts: &CallerAmounts) -> Self {
        let Spend { tokens, cost_nano_usd, extra_tokens, output_tokens } = amounts.spend;
        let requests = amounts.requests;
        let permits = amounts.permits;
        Self { tokens, cost_nano_usd, extra_tokens, requests, permits, output_tokens }
    }
}

impl From<pb::CallerAmounts> for CallerAmounts {
    fn from(amounts: pb::CallerAmounts) -> Self {
        let pb::CallerAmounts { tokens, cost_nano_usd, extra_tokens, requests, permits, output_tokens } = amounts;
        Self { spend: Spend { tokens, cost_nano_usd, extra_tokens, output_tokens }, requests, permits }
    }
}

/// Encodes `amounts` as the protobuf field pair `(tokens, amounts)`. If only a token count is set, returns `(token
/// count, None)`, because stored entries have that form and the encoding must be canonical. Otherwise returns `(0,
/// Some(all amounts))`.
pub(crate) fn encode_caller_amounts(amounts: CallerAmounts) -> (u64, Option<pb::CallerAmounts>) {
    if amounts.is_tokens_only() { (amounts.spend.tokens, None) } else { (0, Some((&amounts).into())) }
}

pub(crate) fn decode_caller_amounts(tokens: u64, amounts: Option<pb::CallerAmounts>) -> CallerAmounts {
    amounts.map_or(CallerAmounts::tokens(tokens), Into::into)
}

impl From<&Report> for pb::Report {
    fn from(report: &Report) -> Self {
        Self {
            pools: report.pools.iter().map(Into::into).collect(),
            absorbed: report.absorbed.clone(),
            ends: report.ends.iter().map(Into::into).collect(),
            low: report.low,
            shares: report.shares.iter().map(|&(pool, version)| pb::ShareKept { pool: pool.0, version }).collect(),
            lowered: report.lowered.iter().map(Into::into).collect(),
        }
    }
}

impl From<pb::Report> for Report {
    fn from(report: pb::Report) -> Self {
        Self {
            pools: report.pools.into_iter().map(Into::into).collect(),
            absorbed: report.absorbed,
            ends: report.ends.into_iter().map(Into::into).collect(),
            low: report.low,
            shares: report.shares.into_iter().map(|share| (PoolId(share.pool), share.version)).collect(),
            lowered: report.lowered.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<&SliceReduction> for pb::SliceReduction {
    fn from(lowered: &SliceReduction) -> Self {
        let (tokens, amounts) = encode_caller_amounts(lowered.amounts);
        Self { seq: lowered.seq, tokens, amounts, overrun: lowered.overrun }
    }
}

impl From<pb::SliceReduction> for SliceReduction {
    fn from(lowered: pb::SliceReduction) -> Self {
        let amounts = decode_caller_amounts(lowered.tokens, lowered.amounts);
        Self { seq: lowered.seq, amounts, overrun: lowered.overrun }
    }
}

impl From<&PoolReport> for pb::PoolReport {
    fn from(report: &PoolReport) -> Self {
        let [tokens, requests, input, output] = report.rates;
        Self {
            pool: report.pool.0,
            tokens_spent: tokens.spent,
            tokens_returned: tokens.returned,
            tokens_overrun: tokens.overrun,
            requests_spent: requests.spent,
            requests_returned: requests.returned,
            input_tokens_spent: input.spent,
            input_tokens_returned: input.returned,
            input_tokens_overrun: input.overrun,
            output_tokens_spent: output.spent,
            output_tokens_returned: output.returned,
            output_tokens_overrun: output.overrun,
            permits_base: report.permits_base,
            permits_returned: report.permits_returned,
            refunds: report.refunds.iter().map(Into::into).collect(),
            oldest_slot: report.oldest_slot,
        }
    }
}

impl From<pb::PoolReport> for PoolReport {
    fn from(report: pb::PoolReport) -> Self {
        let rate = |spent, returned, overrun| RateReport { spent, returned, overrun };
        Self {
            pool: PoolId(report.pool),
            rates: [
                rate(report.tokens_spent, report.tokens_returned, report.tokens_overrun),
                rate(report.requests_spent, report.requests_returned, 0),
                rate(report.input_tokens_spent, report.input_tokens_returned, report.input_tokens_overrun),
                rate(report.output_tokens_spent, report.output_tokens_returned, report.output_tokens_overrun),
            ],
            permits_base: report.permits_base,
            permits_returned: report.permits_returned,
            refunds: report.refunds.into_iter().map(Into::into).collect(),
            oldest_slot: report.oldest_slot,
        }
    }
}

impl From<&Refund> for pb::Refund {
    fn from(refund: &Refund) -> Self {
        let slot = refund.slot;
        let [tokens, requests, input_tokens, output_tokens] = refund.units;
        Self { slot, tokens, requests, input_tokens, output_tokens }
    }
}

impl From<pb::Refund> for Refund {
    fn from(refund: pb::Refund) -> Self {
        let pb::Refund { slot, tokens, requests, input_tokens, output_tokens } = refund;
        Self { slot, units: [tokens, requests, input_tokens, output_tokens] }
    }
}

impl From<&ReservationEnd> for pb::End {
    fn from(end: &ReservationEnd) -> Self {
        let Spend { cost_nano_usd, extra_tokens, output_tokens, .. } = end.used.unwrap_or_default();
        Self {
            seq: end.seq,
            used: end.used.map(|used| used.tokens),
            cost_nano_usd,
            requests: end.requests,
            extra_tokens,
            output_tokens,
            forfeited_tokens: end.forfeited_tokens,
        }
    }
}

impl From<pb::End> for ReservationEnd {
    fn from(end: pb::End) -> Self {
        let pb::End { seq, used, cost_nano_usd, requests, extra_tokens, output_tokens, forfeited_tokens } = end;
        let used = used.map(|tokens| Spend { tokens, cost_nano_usd, extra_tokens, output_tokens });
        Self { seq, used, requests, forfeited_tokens }
    }
}
