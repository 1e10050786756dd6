//! Linearizability of one object: each operation takes effect at one moment between its begin and its end.
//!
//! First the order that the gateway itself tells, if it does: when that order explains every reply and no operation comes
//! before one that had ended when it began, it is the proof. Else a search for any such order, Wing and Gong's in Lowe's
//! form: events in order of time, and the set of configurations (the state, and which open operations have taken effect
//! already) that could have led here. When an operation ends, those survive in which it has taken effect. An operation
//! whose end is unknown stays open for ever: it may take effect at any time or never.
//!
//! Source: G. Lowe, Testing for linearizability, Concurrency and Computation 29(4), 2017.

use std::collections::{BTreeSet, HashSet};
use std::hash::Hash;

/// More configurations than this are not searched: the verdict is unknown.
const CONFIGURATIONS_MAX: usize = 200_000;

/// An operation; `to_us` is none when its end is unknown.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span<E> {
    pub(super) id: u64,
    pub(super) effect: E,
    pub(super) from_us: u64,
    pub(super) to_us: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    Linearizable,
    /// The operation that could not have taken effect.
    Broken(u64),
    TooMany,
}

/// Whether these operations, in this order, explain every reply, and none comes before one that had ended when it began.
/// `step` gives the state after an effect, or nothing when the effect cannot be in that state.
pub(super) fn explains<S, E>(initial: S, order: &[&Span<E>], step: impl Fn(&S, &E) -> Option<S>) -> bool {
    let (mut state, mut latest_begin_us) = (initial, 0);
    for span in order {
        latest_begin_us = latest_begin_us.max(span.from_us);
        if span.to_us.is_some_and(|to_us| to_us < latest_begin_us) {
            return false;
        }
        match step(&state, &span.effect) {
            Some(next) => state = next,
            None => return false,
        }
    }
    true
}

/// Looks for an order in which all operations could have taken effect. `step` as in [`explains`].
pub(super) fn search<S, E>(initial: S, spans: &[Span<E>], step: impl Fn(&S, &E) -> Option<S>) -> Found
where
    S: Clone + Eq + Hash,
{
    // Ends come after begins of the same microsecond: that allows more orders, never fewer.
    let begins = spans.iter().enumerate().map(|(place, span)| (span.from_us, false, place));
    let ends = spans.iter().enumerate().filter_map(|(place, span)| Some((span.to_us?, true, place)));
    let mut events: Vec<(u64, bool, usize)> = begins.chain(ends).collect();
    events.sort_unstable();
    let mut open = BTreeSet::new();
    let mut configurations = HashSet::from([(initial, BTreeSet::new())]);
    for (_, is_end, place) in events {
        if !is_end {
            open.insert(place);
            continue;
        }
        let mut seen = configurations.clone();
        let mut next: Vec<_> = configurations.drain().collect();
        while let Some((state, done)) = next.pop() {
            if done.contains(&place) {
                let mut done = done;
                done.remove(&place);
                configurations.insert((state, done));
                continue;
            }
            for &other in open.difference(&done) {
                let Some(state) = step(&state, &spans[other].effect) else { continue };
                let mut done = done.clone();
                done.insert(other);
                if seen.insert((state.clone(), done.clone())) {
                    next.push((state, done));
                }
            }
            if seen.len() > CONFIGURATIONS_MAX {
                return Found::TooMany;
            }
        }
        if configurations.is_empty() {
            return Found::Broken(spans[place].id);
        }
        open.remove(&place);
    }
    Found::Linearizable
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chance::Chance;
    use todc_utils::{Action, History, Specification, WGLChecker};

    /// A purse and a register in one: enough to tell searches apart.
    #[derive(Clone, Copy, Debug)]
    enum Effect {
        Write(i64),
        Read(i64),
        Take(i64),
        Refused(i64),
    }

    fn step(state: &i64, effect: &Effect) -> Option<i64> {
        match *effect {
            Effect::Write(value) => Some(value),
            Effect::Read(value) => (value == *state).then_some(*state),
            Effect::Take(amount) => (amount <= *state).then_some(*state - amount),
            Effect::Refused(amount) => (amount > *state).then_some(*state),
        }
    }

    struct Published;

    impl Specification for Published {
        type State = i64;
        type Operation = Effect;

        fn init() -> i64 {
            0
        }

        fn apply(effect: &Effect, state: &i64) -> (bool, i64) {
            step(state, effect).map_or((false, *state), |next| (true, next))
        }
    }

    /// By the checker of the crate `todc-utils`. What never ended ends last of all: whatever it does then, nobody sees.
    fn published(spans: &[Span<Effect>]) -> bool {
        let begins = spans.iter().enumerate().map(|(place, span)| (span.from_us, false, place));
        let ends = spans.iter().enumerate().map(|(place, span)| (span.to_us.unwrap_or(u64::MAX), true, place));
        let mut events: Vec<_> = begins.chain(ends).collect();
        events.sort_unstable();
        let action = |(_, is_end, place): (u64, bool, usize)| {
            let effect = spans[place].effect;
            (place, if is_end { Action::Response(effect) } else { Action::Call(effect) })
        };
        WGLChecker::<Published>::is_linearizable(History::from_actions(events.into_iter().map(action).collect()))
    }

    #[test]
    fn the_search_agrees_with_a_published_checker() {
        let mut chance = Chance::of(1, "linear");
        let mut verdicts = [0, 0];
        for _ in 0..4_000 {
            let count = chance.within(2, 9);
            let spans: Vec<Span<Effect>> = (0..count)
                .map(|id| {
                    let from_us = chance.within(0, 30);
                    let to_us = from_us + chance.within(0, 12);
                    let value = i64::try_from(chance.within(0, 3)).unwrap();
                    let (effect, to_us) = match chance.within(0, 6) {
                        0 => (Effect::Write(value), None),
                        1 | 2 => (Effect::Write(value), Some(to_us)),
                        3 => (Effect::Take(value), Some(to_us)),
                        4 => (Effect::Refused(value), Some(to_us)),
                        _ => (Effect::Read(value), Some(to_us)),
                    };
                    Span { id, effect, from_us, to_us }
                })
                .collect();
            let agrees = search(0, &spans, step) == Found::Linearizable;
            assert_eq!(agrees, published(&spans), "{spans:?}");
            verdicts[usize::from(agrees)] += 1;
        }
        assert!(verdicts.iter().all(|count| *count > 400), "{verdicts:?}");
    }

    #[test]
    fn an_order_is_a_proof_only_if_it_keeps_to_time_and_explains_every_reply() {
        let span = |id, effect, from_us, to_us| Span { id, effect, from_us, to_us: Some(to_us) };
        let (write, read) = (span(1, Effect::Write(5), 10, 20), span(2, Effect::Read(5), 15, 30));
        assert!(explains(0, &[&write, &read], step));
        assert!(!explains(0, &[&read, &write], step));
        let stale = span(3, Effect::Read(0), 25, 30);
        assert!(!explains(0, &[&stale, &write], step), "it began after the write had ended");
    }
}
