//! Whose turn it is among the targets of a pool: each comes as often as its weight says, spread evenly. No randomness: the
//! same requests go the same ways on every run.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

/// A cycle of targets, by number, and where it stands.
#[derive(Debug)]
pub(super) struct Rotation {
    /// The weights of the configuration.
    weights: Box<[u32]>,
    cycle: RwLock<Arc<[u16]>>,
    next: AtomicUsize,
}

impl Rotation {
    /// Spreads targets of these weights.
    pub(super) fn new(weights: &[u32]) -> Self {
        Self { weights: weights.into(), cycle: RwLock::new(cycle(weights)), next: AtomicUsize::new(0) }
    }

    /// Spreads them by other weights where any is set, for requests to come.
    pub(super) fn set(&self, weight: impl Fn(usize) -> Option<u32>) {
        let weights = self.weights.iter().enumerate().map(|(target, own)| weight(target).unwrap_or(*own));
        let changed = cycle(&weights.collect::<Vec<_>>());
        if *self.cycle() != *changed {
            *self.cycle.write().unwrap_or_else(PoisonError::into_inner) = changed;
        }
    }

    fn cycle(&self) -> Arc<[u16]> {
        // It is replaced as a whole, so whatever stands there can be read.
        self.cycle.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The turn of the next request. It keeps it for all its calls, so that retries do not shift the others' turns.
    pub(super) fn next(&self) -> usize {
        // With one target there is nothing to share among the processors.
        if self.weights.len() > 1 { self.next.fetch_add(1, Ordering::Relaxed) % self.cycle().len() } else { 0 }
    }

    /// The targets in the order in which a request of this turn tries them; a target may come more than once.
    pub(super) fn from(&self, turn: usize) -> impl Iterator<Item = usize> + use<> {
        let cycle = self.cycle();
        (0..cycle.len()).map(move |step| usize::from(cycle[(turn + step) % cycle.len()]))
    }
}

/// Each target as often as its weight says, spread evenly.
fn cycle(weights: &[u32]) -> Arc<[u16]> {
    let unit = weights.iter().fold(0, |unit, &weight| common_divisor(unit, weight)).max(1);
    let parts: Vec<i64> = weights.iter().map(|&weight| i64::from(weight / unit)).collect();
    let whole: i64 = parts.iter().sum();
    let mut due = vec![0; parts.len()];
    let rotation = (0..whole).map(|_| {
        due.iter_mut().zip(&parts).for_each(|(due, part)| *due += part);
        // Of those that have waited for most, the first.
        let most = (0..due.len()).rev().max_by_key(|&target| due[target]).unwrap_or(0);
        due[most] -= whole;
        u16::try_from(most).unwrap_or(u16::MAX)
    });
    rotation.collect()
}

fn common_divisor(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { common_divisor(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_target_comes_as_often_as_its_weight_says_and_evenly_spread() {
        let rotation = Rotation::new(&[30, 10, 20]);
        let firsts: Vec<usize> = (0..12).filter_map(|_| rotation.from(rotation.next()).next()).collect();
        assert_eq!(firsts, [0, 2, 0, 1, 2, 0, 0, 2, 0, 1, 2, 0]);
        assert_eq!(rotation.from(3).count(), 6);
    }

    #[test]
    fn other_weights_hold_for_requests_to_come_and_the_own_ones_come_back() {
        let rotation = Rotation::new(&[1, 1]);
        let order = |turn| rotation.from(turn).collect::<Vec<_>>();
        rotation.set(|target| (target == 1).then_some(3));
        assert_eq!(order(0), [1, 0, 1, 1]);
        rotation.set(|_| None);
        assert_eq!(order(3), [1, 0], "a request goes on that has begun with another cycle");
    }

    #[test]
    fn whoever_comes_first_the_others_follow() {
        let rotation = Rotation::new(&[1, 1, 1]);
        let orders: Vec<Vec<usize>> = (0..3).map(|_| rotation.from(rotation.next()).collect()).collect();
        assert_eq!(orders, [[0, 1, 2], [1, 2, 0], [2, 0, 1]]);
        assert_eq!(Rotation::new(&[7]).from(0).collect::<Vec<_>>(), [0]);
    }
}
