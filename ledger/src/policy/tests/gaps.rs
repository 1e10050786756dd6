//! Requests that fill gaps: behind everybody, and yet up to the whole limit.

use super::labelled_rig::{LabelledRig, ONE_AT_A_TIME, STRICT};
use crate::model::{BucketLimit, PoolLimits, Priority, Rate};
use crate::policy::{Config, Discipline};
use crate::schedules::rig::request_of;

const SECOND: u64 = 1_000_000;

#[test]
fn they_go_behind_the_last_priority_in_every_discipline_however_long_they_wait() {
    for (discipline, levels) in [(Discipline::Strict, 10), (Discipline::WeightedFair, 10), (Discipline::Hybrid, 1)] {
        let mut labelled = LabelledRig::new(2, ONE_AT_A_TIME, Config { discipline, levels, aging_us: SECOND / 10 });
        labelled.ask(0, 'x', &request_of(0, 1, None, &[]));
        labelled.ask(1, 'g', &request_of(Priority::GAPS.0, 1, None, &[]));
        labelled.run(2 * SECOND);
        (0..30).for_each(|_| labelled.ask(0, 'p', &request_of(9, 1, None, &[])));
        labelled.end_times(31);
        assert_eq!((labelled.count('p'), labelled.served.last()), (30, Some(&'g')), "{discipline:?}");
    }
}

#[test]
fn they_use_the_whole_rate_and_leave_half_of_the_burst() {
    let limit = BucketLimit { rate: Rate::per_sec(100), burst: 400 };
    let mut labelled = LabelledRig::new(2, PoolLimits { tokens: Some(limit), ..PoolLimits::default() }, STRICT);
    labelled.run(5 * SECOND);
    (0..150).for_each(|_| labelled.ask(1, 'g', &request_of(Priority::GAPS.0, 10, None, &[])));
    (0..100).for_each(|_| labelled.run(SECOND / 10));
    // Half of the burst, and what came in within ten seconds.
    assert!((118..=122).contains(&labelled.count('g')), "{}", labelled.count('g'));
    labelled.ask(0, 'p', &request_of(9, 200, None, &[]));
    assert_eq!(labelled.count('p'), 1, "it has not waited");
}
