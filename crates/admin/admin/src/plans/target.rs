//! The result of planning: the settings to reach, and the facts that writing them needs.

use super::entries::{Place, Rejections, Settings};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::identity::KeyHash;

/// The settings that a plan leads to.
#[derive(Default)]
pub(super) struct Target {
    pub(super) settings: Settings,
    /// The fields that affect how an entry is written and are not settings: `keep`, or the past `from` of a price.
    pub(super) options: BTreeMap<Place, Value>,
    pub(super) secrets: BTreeMap<Place, ImportedSecrets>,
    /// The IDs of the objects whose import is undone. A later import can create them again.
    pub(super) undone_imports: BTreeSet<[u8; 16]>,
    /// The teams and users that a rollback creates again, each with the ID that it had.
    pub(super) recreated: Vec<(Place, [u8; 16])>,
    /// The erased users and their keys, whose entries are skipped.
    pub(super) erased: BTreeSet<Place>,
    pub(super) rejections: Rejections,
    pub(super) missing_word_lists: Vec<String>,
    pub(super) notes: Vec<String>,
}

/// The secrets of a key from another gateway.
#[derive(Clone)]
pub(super) struct ImportedSecrets {
    pub(super) hash: KeyHash,
    pub(super) prefix: String,
    /// The secrets from before a rotation, each with its expiration time.
    pub(super) earlier: Vec<(KeyHash, u64)>,
}
