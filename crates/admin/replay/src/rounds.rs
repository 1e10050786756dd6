//! How long a round of the leader took, by what records show of it. Under a limit of requests in flight each call's permit lies idle for so long.

/// Until records say otherwise, and the most that they are believed.
const USUAL_US: u64 = 2_000;
const MOST_US: u64 = 100_000;

/// So many rounds say what is usual.
const SEEN_MIN: usize = 20;

/// What was seen of rounds since they were last asked for. Moments come with the place of their pool.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    /// How long requests waited for nothing but the leader.
    pub(crate) waits_us: Vec<u64>,
    /// When calls ended.
    pub(crate) ends: Vec<(usize, u64)>,
    /// When requests went that had waited for a permit, and when they had asked.
    pub(crate) grants: Vec<((usize, u64), u64)>,
    known_us: Option<u64>,
}

impl Rounds {
    /// How long they took lately: from the end of a call until its permit was another's, where that was seen.
    pub(crate) fn usual_us(&mut self) -> u64 {
        if !self.grants.is_empty() {
            self.ends.sort_unstable();
        }
        let since_end = |(grant, asked_us): &((usize, u64), u64)| {
            let end = self.ends[..self.ends.partition_point(|end| end <= grant)].last()?;
            // Who came after the last end has waited for something else: a permit that a node had kept.
            (end.0 == grant.0 && end.1 >= *asked_us).then(|| grant.1 - end.1).filter(|idle_us| *idle_us <= MOST_US)
        };
        let idle_us: Vec<u64> = self.grants.iter().filter_map(since_end).collect();
        if idle_us.len() >= SEEN_MIN {
            self.known_us = Some(idle_us.iter().sum::<u64>() / idle_us.len() as u64);
            self.waits_us.clear();
        } else if self.waits_us.len() >= SEEN_MIN {
            // The slower ones have waited for the round before theirs, too.
            let quarter = self.waits_us.len() / 4;
            self.known_us = Some((*self.waits_us.select_nth_unstable(quarter).1).min(MOST_US));
            self.waits_us.clear();
        }
        self.ends.clear();
        self.grants.clear();
        self.known_us.unwrap_or(USUAL_US)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_that_changed_hands_say_more_than_a_few_slow_waits() {
        let mut rounds = Rounds::default();
        assert_eq!(rounds.usual_us(), USUAL_US);
        rounds.waits_us = (1..=40).map(|ms| ms * 1_000).collect();
        assert_eq!((rounds.usual_us(), rounds.usual_us()), (11_000, 11_000));
        rounds.waits_us = vec![40_000; 30];
        for at_us in (1..=30).map(|second| second * 1_000_000) {
            rounds.ends.extend([(1, at_us), (0, at_us + 2_900)]);
            rounds.grants.extend([((1, at_us + 3_000), at_us - 1), ((1, at_us + 50_000), at_us + 49_000)]);
        }
        assert_eq!(rounds.usual_us(), 3_000);
    }
}
