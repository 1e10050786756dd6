//! The linearizability checker for admin registers.
//!
//! A write with an unknown outcome may take effect at any time or never. A failed read is ignored. A compare-and-set
//! specifies a version. Each value is written only once, so the value that was read with a version represents that
//! version. The order of the versions in the responses is tried first.
//!
//! Each limit of a pool has a separate history. A rejected compare-and-set is not judged, because a change to the
//! pool's other limit is a valid reason for the rejection.

use super::linearizability::{SearchResult, Span, is_linearization, search};
use super::{Checker, Finding, Verdict};
use crate::history::{Call, Op, Outcome, Register, RunHistory, Value};
use std::collections::{BTreeSet, HashSet};

pub(super) const CHECKER: Checker =
    Checker { name: "register", claim: "reads and writes of an admin register are linearizable", check };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    Write(u64),
    Read(u64),
    /// A compare-and-set from the first value to the second.
    Swap(u64, u64),
}

/// The effect of an operation on a register, and the version number in the operation's response, if it had one.
#[derive(Clone, Copy, Debug)]
struct VersionedEffect {
    effect: Effect,
    version: Option<u64>,
}

fn step(value: &u64, known: &VersionedEffect) -> Option<u64> {
    match known.effect {
        Effect::Write(new) => Some(new),
        Effect::Read(read) => (read == *value).then_some(read),
        Effect::Swap(from, to) => (from == *value).then_some(to),
    }
}

/// Returns whether sorting the register's operations by the version number in their responses yields a valid
/// linearization. Returns `false` if any operation has no version.
fn is_version_order_valid(initial: u64, spans: &[Span<VersionedEffect>]) -> bool {
    let mut order: Vec<&Span<VersionedEffect>> = spans.iter().collect();
    // A write comes before the reads that saw its version.
    order.sort_by_key(|span| (span.effect.version, matches!(span.effect.effect, Effect::Read(_)), span.from_us));
    spans.iter().all(|span| span.effect.version.is_some()) && is_linearization(initial, &order, step)
}

fn check(history: &RunHistory) -> Vec<Finding> {
    let mut findings = Vec::new();
    for register in registers(history) {
        let spans = spans(history, register);
        let pool = history.header.pools.iter().find(|pool| pool.name == register.pool);
        let initial = pool.map_or(0, |pool| if register.field == "concurrent" { pool.concurrent } else { pool.rps });
        let name = format!("register {} {}", register.pool, register.field);
        let unknown = spans.iter().filter(|span| span.to_us.is_none()).count();
        let counted = format!("{} operations, {unknown} writes with an unknown outcome", spans.len());
        if is_version_order_valid(initial, &spans) {
            findings.push(Finding::new(name, Verdict::Valid, format!("{counted}; linearizable in log order")));
            continue;
        }
        findings.push(match search(initial, &spans, step) {
            SearchResult::Linearizable => {
                Finding::new(name, Verdict::Valid, format!("{counted}; the search found a valid order"))
            }
            SearchResult::TooManyConfigurations => {
                Finding::new(name, Verdict::Unknown, format!("{counted}: too many configurations to search"))
            }
            SearchResult::NotLinearizable(op) => {
                let node = history.op(op).map_or(0, |op| op.node);
                let message = format!("{counted}; operation {op} on node {node} cannot be linearized");
                Finding::new(name, Verdict::Invalid, message)
            }
        });
    }
    findings
}

fn registers(history: &RunHistory) -> BTreeSet<&Register> {
    fn op_register(op: &Op) -> Option<&Register> {
        match &op.call {
            Call::SetLimit { register, .. } | Call::SwapLimit { register, .. } | Call::GetLimit { register } => {
                Some(register)
            }
            Call::Chat(_)
            | Call::Refill { .. }
            | Call::MoveTeam { .. }
            | Call::CreateKey { .. }
            | Call::RevokeKey { .. } => None,
        }
    }
    history.ops.iter().filter_map(op_register).collect()
}

fn spans(history: &RunHistory, register: &Register) -> Vec<Span<VersionedEffect>> {
    let span = |op: &Op| {
        let known = |effect, version| (VersionedEffect { effect, version }, op.ended_us);
        let unknown = |effect| (VersionedEffect { effect, version: None }, None);
        let (effect, to_us) = match (&op.call, &op.outcome) {
            (Call::SetLimit { register: name, value }, outcome) if name == register => match outcome {
                Outcome::Ok(Value::Written { version }) => known(Effect::Write(*value), Some(*version)),
                Outcome::Ok(_) => known(Effect::Write(*value), None),
                Outcome::Unknown(_) => unknown(Effect::Write(*value)),
                Outcome::Fail(_) => return None,
            },
            (Call::SwapLimit { register: name, from, value, .. }, outcome) if name == register => match outcome {
                Outcome::Ok(Value::Written { version }) => known(Effect::Swap(*from, *value), Some(*version)),
                Outcome::Ok(Value::Set) => known(Effect::Swap(*from, *value), None),
                Outcome::Unknown(_) => unknown(Effect::Swap(*from, *value)),
                Outcome::Ok(_) | Outcome::Fail(_) => return None,
            },
            (Call::GetLimit { register: name }, Outcome::Ok(Value::Limit { value, version })) if name == register => {
                known(Effect::Read(*value), Some(*version))
            }
            _ => return None,
        };
        Some(Span { id: op.id, effect, from_us: op.invoked_us, to_us })
    };
    drop_unobserved_writes(history.ops.iter().filter_map(span).collect())
}

/// Removes writes whose outcome is unknown and whose value no other operation observed. They can safely be treated as
/// never having happened, and each one would double the number of states that the linearizability search explores.
fn drop_unobserved_writes(spans: Vec<Span<VersionedEffect>>) -> Vec<Span<VersionedEffect>> {
    let seen: HashSet<u64> = spans
        .iter()
        .filter_map(|span| match span.effect.effect {
            Effect::Read(value) | Effect::Swap(value, _) => Some(value),
            Effect::Write(_) => None,
        })
        .collect();
    let may_matter = |span: &Span<VersionedEffect>| match span.effect.effect {
        Effect::Write(value) | Effect::Swap(_, value) => span.to_us.is_some() || seen.contains(&value),
        Effect::Read(_) => true,
    };
    spans.into_iter().filter(may_matter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(id: u64, effect: Effect, from_us: u64, to_us: impl Into<Option<u64>>) -> Span<VersionedEffect> {
        Span { id, effect: VersionedEffect { effect, version: None }, from_us, to_us: to_us.into() }
    }

    fn search(initial: u64, spans: &[Span<VersionedEffect>]) -> SearchResult {
        super::search(initial, spans, step)
    }

    #[test]
    fn a_stale_read_is_invalid_and_a_concurrent_read_is_valid() {
        let write = span(1, Effect::Write(5), 10, 20);
        assert_eq!(search(0, &[write, span(2, Effect::Read(0), 30, 40)]), SearchResult::NotLinearizable(2));
        assert_eq!(search(0, &[write, span(2, Effect::Read(0), 15, 40)]), SearchResult::Linearizable);
        assert_eq!(search(0, &[write, span(2, Effect::Read(5), 30, 40)]), SearchResult::Linearizable);
        let back = [write, span(2, Effect::Read(5), 11, 12), span(3, Effect::Read(0), 13, 14)];
        assert_eq!(search(0, &back), SearchResult::NotLinearizable(3));
    }

    #[test]
    fn a_write_of_unknown_outcome_may_happen_late_or_never_but_not_twice() {
        let unknown = span(1, Effect::Write(5), 10, None);
        let never = [unknown, span(2, Effect::Read(0), 30, 40)];
        assert_eq!(search(0, &never), SearchResult::Linearizable);
        let late = [unknown, span(2, Effect::Read(0), 30, 40), span(3, Effect::Read(5), 50, 60)];
        assert_eq!(search(0, &late), SearchResult::Linearizable);
        let back = [unknown, span(2, Effect::Read(5), 30, 40), span(3, Effect::Read(0), 50, 60)];
        assert_eq!(search(0, &back), SearchResult::NotLinearizable(3));
    }

    #[test]
    fn only_one_of_two_swaps_from_the_same_value_succeeds() {
        let write = span(1, Effect::Write(5), 10, 20);
        let one = span(2, Effect::Swap(5, 6), 30, 50);
        assert_eq!(search(0, &[write, one, span(3, Effect::Read(6), 60, 70)]), SearchResult::Linearizable);
        assert_ne!(search(0, &[write, one, span(3, Effect::Swap(5, 7), 31, 51)]), SearchResult::Linearizable);
        let lost = [write, span(2, Effect::Swap(5, 6), 30, 40), span(3, Effect::Read(5), 60, 70)];
        assert_eq!(search(0, &lost), SearchResult::NotLinearizable(3));
    }

    #[test]
    fn versions_prove_the_order_when_every_reply_has_one() {
        let with = |version, span: Span<VersionedEffect>| Span {
            effect: VersionedEffect { version: Some(version), ..span.effect },
            ..span
        };
        let write = with(7, span(1, Effect::Write(5), 10, 40));
        let old = with(3, span(2, Effect::Read(0), 15, 20));
        let new = with(7, span(3, Effect::Read(5), 12, 18));
        assert!(is_version_order_valid(0, &[write, old]));
        // The new value was seen before the old one.
        assert!(!is_version_order_valid(0, &[write, with(3, span(2, Effect::Read(0), 25, 30)), new]));
        assert!(!is_version_order_valid(0, &[span(1, Effect::Write(5), 10, 40)]));
    }
}
