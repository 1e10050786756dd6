//! Claims: which request answers under an idempotency key, decided once for all nodes. The answer itself is not here but
//! with the node that made it.

use super::State;
use super::table::Table;
use crate::entry::Outcome;
use crate::model::NodeId;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Most claims at a time; each takes about 150 bytes of every node's memory.
pub const CLAIMS_MAX: usize = 1_000_000;

/// Claims that are over and dropped with each new one, so that there are never many to be dropped at once.
const DROPPED_AT_ONCE: usize = 4;

/// Who answers under a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyClaim {
    /// The node that serves the request, and keeps its answer.
    pub node: NodeId,
    /// The request's id.
    pub request: [u8; 16],
    /// Of what the client asked, to tell a retry from another request under the same key.
    pub asked: [u8; 16],
    /// When the key is free again.
    pub until: Stamp,
}

/// All claims.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IdempotencyClaims {
    pub(crate) rows: Table<[u8; 16], IdempotencyClaim, 8>,
    /// The same, by their ends.
    ends: BTreeSet<(Stamp, [u8; 16])>,
}

impl IdempotencyClaims {
    fn insert(&mut self, key: [u8; 16], claim: IdempotencyClaim) {
        self.remove(&key);
        self.ends.insert((claim.until, key));
        self.rows.insert(key, claim);
    }

    fn remove(&mut self, key: &[u8; 16]) {
        if let Some(claim) = self.rows.remove(key) {
            self.ends.remove(&(claim.until, *key));
        }
    }

    /// Drops so many claims that are over.
    fn drop_ended(&mut self, now: Stamp, most: usize) {
        for _ in 0..most {
            let Some(&(_, key)) = self.ends.first().filter(|(until, _)| *until <= now) else { return };
            self.remove(&key);
        }
    }
}

impl State {
    /// Who answers under a key at `now`, if anybody does.
    pub fn claim_of(&self, key: &[u8; 16], now: Stamp) -> Option<IdempotencyClaim> {
        self.claims.rows.get(key).copied().filter(|claim| claim.until > now)
    }

    /// Every claim, by key, those that are over included until they are dropped.
    pub fn claims(&self) -> impl Iterator<Item = (&[u8; 16], &IdempotencyClaim)> {
        self.claims.rows.iter()
    }

    /// Whoever comes first has the key until its time is over.
    pub(crate) fn claim(&mut self, key: [u8; 16], claim: IdempotencyClaim) -> Outcome {
        let now = self.stamp;
        self.claims.drop_ended(now, DROPPED_AT_ONCE);
        if let Some(standing) = self.claim_of(&key, now) {
            // A message that comes twice claims once.
            return if standing.request == claim.request { Outcome::Done } else { Outcome::Nothing };
        }
        if self.claims.rows.len() >= CLAIMS_MAX {
            return Outcome::Short;
        }
        self.claims.insert(key, claim);
        Outcome::Done
    }

    /// The request came to nothing that has to be kept: another may have its key.
    pub(crate) fn release(&mut self, key: [u8; 16], request: [u8; 16]) -> Outcome {
        if self.claims.rows.get(&key).is_none_or(|claim| claim.request != request) {
            return Outcome::Nothing;
        }
        self.claims.remove(&key);
        Outcome::Done
    }

    /// Drops every claim that is over.
    pub(crate) fn drop_claims(&mut self) {
        self.claims.drop_ended(self.stamp, usize::MAX);
    }
}
