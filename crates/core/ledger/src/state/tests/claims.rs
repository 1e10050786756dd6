//! Tests of idempotency claims against a reference model that keeps every claim.
//!
//! At most one request owns a key at any time. The request owns the key for the duration of its claim, unless it
//! releases the key earlier.

use crate::entry::{Entry, LogPos, Op, Outcome};
use crate::model::NodeId;
use crate::rules::Rules;
use crate::state::State;
use crate::time::Stamp;
use proptest::prelude::*;

#[derive(Clone, Copy, Debug)]
enum Step {
    Pass(u64),
    Claim { key: u8, request: u8, ttl_us: u64 },
    Release { key: u8, request: u8 },
    Checkpoint,
}

fn step() -> impl Strategy<Value = Step> {
    let key = 0u8..3;
    let request = 0u8..6;
    prop_oneof![
        2 => (1u64..40).prop_map(Step::Pass),
        4 => (key.clone(), request.clone(), 1u64..100).prop_map(|(key, request, ttl_us)| Step::Claim { key, request, ttl_us }),
        2 => (key, request).prop_map(|(key, request)| Step::Release { key, request }),
        1 => Just(Step::Checkpoint),
    ]
}

/// Every claim that was ever made, as its key, its request and its expiration time.
type Model = Vec<(u8, u8, u64)>;

fn standing(model: &Model, key: u8, now: u64) -> Option<usize> {
    model.iter().position(|&(of, _, until)| of == key && until > now)
}

proptest! {
    #[test]
    fn a_key_is_claimed_by_one_request_at_a_time(steps in prop::collection::vec(step(), 1..80)) {
        let mut state = State::new(Rules::ALL);
        let mut model = Model::new();
        let mut now = 1;
        for (at, step) in steps.into_iter().enumerate() {
            let (op, expected) = match step {
                Step::Pass(us) => {
                    now += us;
                    continue;
                }
                Step::Claim { key, request, ttl_us } => {
                    let outcome = match standing(&model, key, now) {
                        Some(at) if model[at].1 == request => Outcome::Done,
                        Some(_) => Outcome::Nothing,
                        None => {
                            model.push((key, request, now + ttl_us));
                            Outcome::Done
                        }
                    };
                    let claim = Op::Claim { key: [key; 16], node: NodeId(1), request: [request; 16], asked: [0; 16], ttl_us };
                    (claim, Some(outcome))
                }
                Step::Release { key, request } => {
                    if let Some(at) = standing(&model, key, now).filter(|&at| model[at].1 == request) {
                        model[at].2 = now;
                    }
                    // An expired claim might or might not have been removed yet.
                    (Op::Release { key: [key; 16], request: [request; 16] }, None)
                }
                Step::Checkpoint => (Op::Checkpoint, Some(Outcome::Done)),
            };
            let entry = Entry { proposer_term: 1, stamp: Stamp(now), ops: vec![op] };
            let applied = state.apply(LogPos { term: 1, index: at as u64 + 1 }, &entry);
            if let Some(expected) = expected {
                prop_assert_eq!(&applied.outcomes[0], &expected, "{:?}", step);
            }
            for key in 0..3 {
                let told = state.active_claim(&[key; 16], Stamp(now)).map(|claim| (claim.request[0], claim.until.0));
                let known = standing(&model, key, now).map(|at| (model[at].1, model[at].2));
                prop_assert_eq!(told, known);
            }
            // A checkpoint removes all expired claims.
            if matches!(step, Step::Checkpoint) {
                prop_assert_eq!(state.claims().count(), (0..3).filter(|&key| standing(&model, key, now).is_some()).count());
            }
        }
    }
}
