//! Scopes with derived IDs, which every node can compute without coordination.
//!
//! The last six bytes of a derived ID identify its type. All other IDs are random, and have a chance of about 1 in
//! 10^14 of ending in the same bytes.

use super::{Scope, ScopeKind};

const OF_MODELS: &[u8; 6] = b"/model";
const OF_PERSON: &[u8; 6] = b"/named";
/// The number of leading bytes that a per-model scope copies from its owner's ID.
const OWNER_BYTES: usize = 7;

impl Scope {
    /// Returns the scope that counts this key's, user's or team's usage of the set of models identified by `digest`.
    #[must_use]
    pub fn of_models(self, digest: [u8; 3]) -> Self {
        let mut id = self.id;
        id[OWNER_BYTES..10].copy_from_slice(&digest);
        id[10..].copy_from_slice(OF_MODELS);
        Self { id, ..self }
    }

    /// Returns whether this scope counts its owner's usage of a set of models.
    pub fn is_of_models(self) -> bool {
        self.id.ends_with(OF_MODELS)
    }

    /// Returns the lowest and highest possible IDs of this per-model scope's owner.
    pub fn owner_ids(self) -> [[u8; 16]; 2] {
        [0, 0xff].map(|rest| std::array::from_fn(|at| if at < OWNER_BYTES { self.id[at] } else { rest }))
    }

    /// Returns the scope of an end user who is identified in an API key's requests.
    pub fn named_person(digest: [u8; 10]) -> Self {
        let mut id = [0; 16];
        id[..10].copy_from_slice(&digest);
        id[10..].copy_from_slice(OF_PERSON);
        Self { kind: ScopeKind::User, id }
    }

    /// Returns whether this scope is an end user who is identified in an API key's requests.
    pub fn is_named_person(self) -> bool {
        self.id.ends_with(OF_PERSON)
    }
}
