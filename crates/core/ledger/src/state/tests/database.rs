//! Tests of the ledger's record of the database.

use crate::entry::{Entry, LogPos, Op};
use crate::model::{AuditRef, Credential, DatabaseMark, Scope, ScopeKind, TenantLimits};
use crate::rules::Rules;
use crate::state::{State, storage_format};
use crate::time::Stamp;
use proptest::prelude::*;

const ANN: Scope = Scope { kind: ScopeKind::User, id: [1; 16] };

fn state_after(level: u32, ops: impl IntoIterator<Item = Op>) -> State {
    let mut state = State::new(Rules::ALL);
    let ops = [Op::Finalize { level }].into_iter().chain(ops).collect();
    state.apply(LogPos { term: 1, index: 1 }, &Entry { proposer_term: 1, stamp: Stamp(1), ops });
    state
}

fn publish(version: u64, sources: Option<u32>) -> [Op; 2] {
    [
        Op::SetSuspension { scope: ANN, version, sources },
        Op::SetTenant { limits: TenantLimits::unlimited(ANN, version) },
    ]
}

fn mark() -> Op {
    Op::MarkDatabase { mark: DatabaseMark { newest: AuditRef { id: 7, at_us: 9 }, ..DatabaseMark::default() } }
}

proptest! {
    #[test]
    fn the_newest_version_decides_a_suspension_in_any_order_of_delivery(
        history in prop::collection::vec(prop::option::of(0u32..6), 6),
        order in prop::collection::vec(0usize..6, 1..12),
    ) {
        let state = state_after(9, order.iter().flat_map(|&at| publish(at as u64 + 2, history[at])));
        let newest = *order.iter().max().unwrap();
        prop_assert_eq!(state.suspension(ANN).map(|suspension| suspension.sources), history[newest]);
        prop_assert_eq!(state.is_suspended_since(ANN, 1), history[newest].is_some());
        prop_assert!(!state.is_suspended_since(ANN, newest as u64 + 2));
    }
}

#[test]
fn the_record_is_empty_until_level_9_and_then_survives_a_snapshot() {
    let ops = || publish(5, Some(2)).into_iter().chain([mark()]);
    assert_eq!(state_after(8, ops()).database, State::default().database);
    let state = state_after(9, ops());
    assert_eq!((state.database_mark().newest.id, state.database_version_max()), (7, 5));
    assert_ne!(state.digest(), state_after(9, publish(5, Some(2))).digest());
    let config = bincode::config::standard();
    let restored: State = storage_format::with_format(storage_format::for_level(9), || {
        bincode::serde::decode_from_slice(&bincode::serde::encode_to_vec(&state, config).unwrap(), config).unwrap().0
    });
    assert_eq!(restored, state);
}

#[test]
fn a_checkpoint_drops_a_suspension_only_after_a_revocation() {
    let revoke = Op::Revoke { credential: Credential::Scope(ANN), until_day: u64::MAX };
    let suspend = || publish(2, Some(0)).into_iter();
    assert!(state_after(9, suspend().chain([Op::Checkpoint])).suspension(ANN).is_some());
    assert!(state_after(9, suspend().chain([revoke, Op::Checkpoint])).suspension(ANN).is_none());
}
