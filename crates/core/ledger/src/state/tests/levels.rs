//! Tests of the cluster level, which an operation can raise but never lower.

use crate::entry::{Entry, LogPos, Op, Outcome};
use crate::model::FirewallRules;
use crate::rules::Rules;
use crate::state::{State, storage_format};
use crate::time::Stamp;

#[test]
fn raising_the_level_is_permanent() {
    let mut state = State::new(Rules::ALL);
    let mut finalize = |index, level| {
        let entry = Entry { proposer_term: 1, stamp: Stamp(index), ops: vec![Op::Finalize { level }] };
        let outcome = state.apply(LogPos { term: 1, index }, &entry).outcomes[0].clone();
        (outcome, state.level())
    };
    assert_eq!(finalize(1, 1), (Outcome::Nothing, 1));
    assert_eq!(finalize(2, 3), (Outcome::Done, 3));
    assert_eq!(finalize(3, 2), (Outcome::Nothing, 3));
    assert_eq!(finalize(4, 3), (Outcome::Nothing, 3));
}

/// Builds of earlier levels have no field for the guardrail rules.
#[test]
fn firewall_rules_are_in_snapshots_of_their_level_and_in_digests_when_present() {
    let rules = FirewallRules { number: 1, hash: [7; 32], acts: true };
    let before = State::new(Rules::ALL);
    let after = State { firewall: rules, ..State::new(Rules::ALL) };
    assert_ne!(before.digest(), after.digest());
    assert_ne!(after.digest(), State { firewall: FirewallRules { acts: false, ..rules }, ..before.clone() }.digest());
    let stored = |form, state: &State| {
        storage_format::with_format(form, || bincode::serde::encode_to_vec(state, bincode::config::standard()).unwrap())
    };
    let read = |form, bytes: &[u8]| -> State {
        storage_format::with_format(form, || {
            bincode::serde::decode_from_slice(bytes, bincode::config::standard()).unwrap().0
        })
    };
    assert_eq!(stored(1, &before), stored(1, &after));
    assert_eq!(read(1, &stored(1, &after)), before);
    assert_eq!(read(2, &stored(2, &after)), after);
}

#[test]
fn each_level_uses_the_format_of_its_release() {
    assert_eq!([0, 1, 4, 5, 6, 7, 8, 9, 10].map(storage_format::for_level), [1, 1, 1, 2, 3, 4, 5, 6, 6]);
    assert_eq!(
        [9, 10, 12, 14, 15, 16, 17, 18, 19].map(storage_format::from_marker),
        [None, Some(1), None, Some(2), Some(3), Some(4), Some(5), Some(6), None]
    );
}

#[test]
fn the_digest_covers_the_level() {
    let with = |level| State { level, ..State::new(Rules::ALL) }.digest();
    assert_ne!(with(2), with(3));
    assert_ne!(with(0), with(2));
}
