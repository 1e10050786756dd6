//! Scopes whose ids are computed, so that every node finds the same without asking anybody.
//!
//! Shape: the last six bytes say which sort it is. All other ids are random, and end so once in 10^14.

use super::{Scope, ScopeKind};

const OF_MODELS: &[u8; 6] = b"/model";
const OF_PERSON: &[u8; 6] = b"/named";
/// So many bytes of its owner's id a scope of models begins with.
const OWNER_BYTES: usize = 7;

impl Scope {
    /// What this key, user or team uses of some models, which `digest` tells from others.
    #[must_use]
    pub fn of_models(self, digest: [u8; 3]) -> Self {
        let mut id = self.id;
        id[OWNER_BYTES..10].copy_from_slice(&digest);
        id[10..].copy_from_slice(OF_MODELS);
        Self { id, ..self }
    }

    /// Whether it counts what its owner uses of some models.
    pub fn is_of_models(self) -> bool {
        self.id.ends_with(OF_MODELS)
    }

    /// The lowest and the highest id that the owner of a scope of models can have.
    pub fn owner_ids(self) -> [[u8; 16]; 2] {
        [0, 0xff].map(|rest| std::array::from_fn(|at| if at < OWNER_BYTES { self.id[at] } else { rest }))
    }

    /// Somebody whom the requests of a key name.
    pub fn named_person(digest: [u8; 10]) -> Self {
        let mut id = [0; 16];
        id[..10].copy_from_slice(&digest);
        id[10..].copy_from_slice(OF_PERSON);
        Self { kind: ScopeKind::User, id }
    }

    /// Whether it is somebody whom the requests of a key name.
    pub fn is_named_person(self) -> bool {
        self.id.ends_with(OF_PERSON)
    }
}
