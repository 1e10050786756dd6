//! What is too long for one entry of the log, cut into several by its bytes.

use std::collections::{BTreeSet, VecDeque};

use ledger::entry::{Applied, Entry, Op, Outcome};
use ledger::model::PoolId;

use crate::store::MAX_PAYLOAD_BYTES;

/// What an entry has beside its operations: the envelope's head, term and stamp.
const ENTRY_HEAD_MAX: usize = 32;

/// Most bytes of operations in one entry.
pub(crate) const OPS_BYTES_MAX: usize = MAX_PAYLOAD_BYTES - ENTRY_HEAD_MAX;

/// Operations that fit one entry.
#[derive(Debug, Default)]
pub(crate) struct Part {
    pub(crate) ops: Vec<Op>,
    /// For each, which of all the operations it is, or is a part of.
    of: Vec<usize>,
}

/// Operations in their order, in parts of at most so many bytes. Only a node's report can be longer by itself: it is sent in
/// several, of which the last one has its outcome.
pub(crate) fn cut(ops: Vec<Op>, bytes_max: usize) -> Vec<Part> {
    let mut rest: VecDeque<(usize, Op)> = ops.into_iter().enumerate().collect();
    let mut parts: Vec<Part> = Vec::new();
    let mut bytes = 0;
    while let Some((which, op)) = rest.pop_front() {
        let length = proto::length_of(&op);
        let op = match op {
            Op::Contact { who, report } if length > bytes_max => match report.clone().halves() {
                Some((first, second)) => {
                    rest.push_front((which, Op::Contact { who, report: second }));
                    rest.push_front((which, Op::Contact { who, report: first }));
                    continue;
                }
                None => Op::Contact { who, report },
            },
            op => op,
        };
        match parts.last_mut() {
            Some(part) if bytes + length <= bytes_max => part.push(which, op),
            _ => {
                bytes = 0;
                let mut part = Part::default();
                part.push(which, op);
                parts.push(part);
            }
        }
        bytes += length;
    }
    parts
}

impl Part {
    fn push(&mut self, which: usize, op: Op) {
        self.ops.push(op);
        self.of.push(which);
    }
}

/// The outcomes of one plan whose operations stand in several entries.
#[derive(Debug)]
pub(crate) struct PartOutcomes {
    outcomes: Vec<Outcome>,
    /// Once a pool was short, nothing behind in its queue may pass, as within one entry.
    short: BTreeSet<PoolId>,
}

impl PartOutcomes {
    /// For so many operations, none of which has done anything yet.
    pub(crate) fn new(count: usize) -> Self {
        Self { outcomes: vec![Outcome::Nothing; count], short: BTreeSet::new() }
    }

    /// The next entry, without requests that may not pass any more.
    pub(crate) fn next(&mut self, part: Part, like: &Entry) -> (Entry, Vec<usize>) {
        let (mut ops, mut of) = (Vec::with_capacity(part.ops.len()), Vec::with_capacity(part.ops.len()));
        for (which, op) in part.of.into_iter().zip(part.ops) {
            if matches!(&op, Op::Reserve { pool, .. } | Op::Place { pool, .. } if self.short.contains(pool)) {
                self.outcomes[which] = Outcome::Short;
                continue;
            }
            ops.push(op);
            of.push(which);
        }
        (Entry { proposer_term: like.proposer_term, stamp: like.stamp, ops }, of)
    }

    /// Takes note of what an entry gave.
    pub(crate) fn note(&mut self, entry: &Entry, of: &[usize], applied: Applied) {
        for ((op, &which), outcome) in entry.ops.iter().zip(of).zip(applied.outcomes) {
            if let (Op::Reserve { pool, .. } | Op::Place { pool, .. }, Outcome::Short) = (op, &outcome) {
                self.short.insert(*pool);
            }
            self.outcomes[which] = outcome;
        }
    }

    pub(crate) fn outcomes(self) -> Vec<Outcome> {
        self.outcomes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::entry::{End, LeaseId, Report};
    use ledger::model::{PoolLimits, Spend};
    use ledger::time::Stamp;

    fn set(name: String) -> Op {
        Op::SetPool { name: name.into(), limits: PoolLimits::default(), request_us_max: 1 }
    }

    fn reserve(seq: u64, pool: u32) -> Op {
        let (who, spend) = (LeaseId::default(), Spend::tokens(1));
        Op::Reserve { who, seq, pool: PoolId(pool), spend, tenants: Default::default() }
    }

    #[test]
    fn every_entry_fits_and_nothing_is_lost_or_moved() {
        let ends = (0..20_000).map(|seq| End { seq, used: Some(Spend::tokens(seq)), requests: 0 }).collect::<Vec<_>>();
        let report = Report { ends: ends.clone(), low: 20_000, ..Report::default() };
        let mut ops: Vec<Op> = (0..2_000).map(|number| set(format!("{number}-{}", "n".repeat(90)))).collect();
        ops.insert(700, Op::Contact { who: LeaseId::default(), report });
        let parts = cut(ops.clone(), OPS_BYTES_MAX);
        let (mut told, mut others) = (Vec::new(), Vec::new());
        for part in &parts {
            let entry = Entry { proposer_term: u64::MAX, stamp: Stamp(u64::MAX), ops: part.ops.clone() };
            let bytes = proto::encode(&entry).len();
            assert!(bytes <= MAX_PAYLOAD_BYTES, "{bytes}");
            for (op, which) in part.ops.iter().zip(&part.of) {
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
        let bytes: usize = ops.iter().map(proto::length_of).sum();
        assert!(parts.len() <= bytes / OPS_BYTES_MAX * 3 / 2 + 2, "{} entries for {bytes} bytes", parts.len());
    }

    #[test]
    fn behind_a_request_that_was_short_none_of_its_pool_passes_in_a_later_entry() {
        let ops = vec![reserve(1, 7), reserve(2, 7), reserve(3, 8)];
        let like = Entry { proposer_term: 1, stamp: Stamp(5), ops: Vec::new() };
        let mut gathered = PartOutcomes::new(ops.len());
        let mut asked = Vec::new();
        for part in cut(ops, 1) {
            let (entry, of) = gathered.next(part, &like);
            asked.extend(of.clone());
            let outcomes = of.iter().map(|which| if *which == 0 { Outcome::Short } else { Outcome::Done }).collect();
            gathered.note(&entry, &of, Applied { outcomes, ..Applied::default() });
        }
        assert_eq!(asked, [0, 2]);
        assert_eq!(gathered.outcomes(), [Outcome::Short, Outcome::Short, Outcome::Done]);
    }
}
