//! Splits operations that are too large for one log entry into several entries.

use std::collections::{BTreeSet, VecDeque};

use ledger::entry::{ApplyResult, Entry, Op, Outcome};
use ledger::model::PoolId;

use crate::store::MAX_PAYLOAD_BYTES;

/// The maximum number of bytes that a log entry needs in addition to its operations, for the header, the term and the
/// timestamp.
const ENTRY_HEAD_MAX: usize = 32;

/// The maximum total size of the operations in one entry, in bytes.
pub(crate) const OPS_BYTES_MAX: usize = MAX_PAYLOAD_BYTES - ENTRY_HEAD_MAX;

/// One part of a list of operations that was split so that each part fits in one log entry.
#[derive(Debug, Default)]
pub(crate) struct Part {
    pub(crate) ops: Vec<Op>,
    /// For each element of `ops`, the index in the unsplit list of the operation that it came from.
    original_indexes: Vec<usize>,
}

/// Splits operations into parts of at most `bytes_max` bytes, preserving their order.
///
/// Only a node's usage report can exceed the limit on its own. Such a report is split into several operations, and the
/// outcome of the last one counts as the outcome of the whole report.
pub(crate) fn split(ops: Vec<Op>, bytes_max: usize) -> Vec<Part> {
    let mut rest: VecDeque<(usize, Op)> = ops.into_iter().enumerate().collect();
    let mut parts: Vec<Part> = Vec::new();
    let mut bytes = 0;
    while let Some((index, op)) = rest.pop_front() {
        let length = proto::encoded_len(&op);
        let op = match op {
            Op::Contact { who, report } if length > bytes_max => match report.clone().split() {
                Some((first, second)) => {
                    rest.push_front((index, Op::Contact { who, report: second }));
                    rest.push_front((index, Op::Contact { who, report: first }));
                    continue;
                }
                None => Op::Contact { who, report },
            },
            op => op,
        };
        match parts.last_mut() {
            Some(part) if bytes + length <= bytes_max => part.push(index, op),
            _ => {
                bytes = 0;
                let mut part = Part::default();
                part.push(index, op);
                parts.push(part);
            }
        }
        bytes += length;
    }
    parts
}

impl Part {
    fn push(&mut self, index: usize, op: Op) {
        self.ops.push(op);
        self.original_indexes.push(index);
    }
}

/// Collects the outcomes of a list of operations that had to be split across several log entries, in the original order
/// of the operations.
#[derive(Debug)]
pub(crate) struct PartOutcomes {
    outcomes: Vec<Outcome>,
    /// The pools that ran out of capacity while an earlier part of the split operation list was applied. Requests for
    /// these pools in later parts are not admitted, so that they cannot overtake the earlier requests, which are still
    /// waiting.
    exhausted_pools: BTreeSet<PoolId>,
}

impl PartOutcomes {
    /// Creates outcomes for `count` operations, all initialized to `Outcome::Nothing`.
    pub(crate) fn new(count: usize) -> Self {
        Self { outcomes: vec![Outcome::Nothing; count], exhausted_pools: BTreeSet::new() }
    }

    /// Builds the log entry for `part`, with the term and timestamp of `template`. Omits requests for pools that have
    /// already run out of capacity. Returns the entry and, for each of its operations, the index in the unsplit list.
    pub(crate) fn build_entry(&mut self, part: Part, template: &Entry) -> (Entry, Vec<usize>) {
        let mut ops = Vec::with_capacity(part.ops.len());
        let mut original_indexes = Vec::with_capacity(part.ops.len());
        for (index, op) in part.original_indexes.into_iter().zip(part.ops) {
            if matches!(&op, Op::Reserve { pool, .. } | Op::Place { pool, .. } if self.exhausted_pools.contains(pool)) {
                self.outcomes[index] = Outcome::Short;
                continue;
            }
            ops.push(op);
            original_indexes.push(index);
        }
        (Entry { proposer_term: template.proposer_term, stamp: template.stamp, ops }, original_indexes)
    }

    /// Stores the outcomes from `applied`, the result of applying `entry`, at the positions that `original_indexes`
    /// gives in the unsplit operation list. Also remembers which pools ran out of capacity.
    pub(crate) fn record(&mut self, entry: &Entry, original_indexes: &[usize], applied: ApplyResult) {
        for ((op, &index), outcome) in entry.ops.iter().zip(original_indexes).zip(applied.outcomes) {
            if let (Op::Reserve { pool, .. } | Op::Place { pool, .. }, Outcome::Short) = (op, &outcome) {
                self.exhausted_pools.insert(*pool);
            }
            self.outcomes[index] = outcome;
        }
    }

    pub(crate) fn into_outcomes(self) -> Vec<Outcome> {
        self.outcomes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::entry::{LeaseId, Report, ReservationEnd};
    use ledger::model::{PoolLimits, Spend};
    use ledger::time::Stamp;

    fn set(name: String) -> Op {
        Op::SetPool { name: name.into(), limits: PoolLimits::default(), request_us_max: 1 }
    }

    fn reserve(seq: u64, pool: u32) -> Op {
        let who = LeaseId::default();
        let spend = Spend::tokens(1);
        Op::Reserve { who, seq, pool: PoolId(pool), spend, tenants: Default::default() }
    }

    #[test]
    fn every_entry_fits_and_no_operation_is_lost_or_reordered() {
        let ends = (0..20_000)
            .map(|seq| ReservationEnd { seq, used: Some(Spend::tokens(seq)), requests: 0, forfeited_tokens: 0 })
            .collect::<Vec<_>>();
        let report = Report { ends: ends.clone(), low: 20_000, ..Report::default() };
        let mut ops: Vec<Op> = (0..2_000).map(|number| set(format!("{number}-{}", "n".repeat(90)))).collect();
        ops.insert(700, Op::Contact { who: LeaseId::default(), report });
        let parts = split(ops.clone(), OPS_BYTES_MAX);
        let mut told = Vec::new();
        let mut others = Vec::new();
        for part in &parts {
            let entry = Entry { proposer_term: u64::MAX, stamp: Stamp(u64::MAX), ops: part.ops.clone() };
            let bytes = proto::encode(&entry).len();
            assert!(bytes <= MAX_PAYLOAD_BYTES, "{bytes}");
            for (op, which) in part.ops.iter().zip(&part.original_indexes) {
                match op {
                    Op::Contact { report, .. } => told.extend(report.ends.clone()),
                    op => {
                        assert_eq!(*op, ops[*which]);
                        others.push(*which);
                    }
                }
            }
        }
        assert_eq!(told, ends);
        assert_eq!(others, (0..ops.len()).filter(|which| *which != 700).collect::<Vec<_>>());
        let bytes: usize = ops.iter().map(proto::encoded_len).sum();
        assert!(parts.len() <= bytes / OPS_BYTES_MAX * 3 / 2 + 2, "{} entries for {bytes} bytes", parts.len());
    }

    #[test]
    fn a_request_short_of_capacity_is_not_overtaken_in_its_pool_by_later_entries() {
        let ops = vec![reserve(1, 7), reserve(2, 7), reserve(3, 8)];
        let like = Entry { proposer_term: 1, stamp: Stamp(5), ops: Vec::new() };
        let mut gathered = PartOutcomes::new(ops.len());
        let mut asked = Vec::new();
        for part in split(ops, 1) {
            let (entry, of) = gathered.build_entry(part, &like);
            asked.extend(of.clone());
            let outcomes = of.iter().map(|which| if *which == 0 { Outcome::Short } else { Outcome::Done }).collect();
            gathered.record(&entry, &of, ApplyResult { outcomes, ..ApplyResult::default() });
        }
        assert_eq!(asked, [0, 2]);
        assert_eq!(gathered.into_outcomes(), [Outcome::Short, Outcome::Short, Outcome::Done]);
    }
}
