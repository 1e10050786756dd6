//! Tracks duplicates of this cluster: another cluster on the same database, or a second process that runs as one of its
//! nodes.
//!
//! Each duplicate would admit the full amount of every limit.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The duplicates of this cluster or node that have been detected, such as a second cluster on the same database. Maps
/// each kind of duplicate to a description. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct DuplicateInstances(Arc<Mutex<BTreeMap<&'static str, String>>>);

impl DuplicateInstances {
    /// The kind of duplicate that is reported when another cluster uses the same database.
    pub const TWO_CLUSTERS: &'static str = "two_clusters";
    /// The kind of duplicate that is reported when two processes are running as the same node.
    pub const DUPLICATE_NODE: &'static str = "node_twice";
    /// The kind of duplicate that is reported when this node's data directory was last used somewhere else, and so
    /// might be a copy.
    pub const COPIED_DATA: &'static str = "copied_data";

    /// Sets the description for a kind of duplicate, or clears it if `description` is `None`.
    pub fn set(&self, kind: &'static str, description: Option<String>) {
        let mut known = self.0.lock();
        match description {
            Some(description) => drop(known.insert(kind, description)),
            None => drop(known.remove(kind)),
        }
    }

    /// Returns the kind and the description of each duplicate that is currently detected.
    pub fn all(&self) -> Vec<(&'static str, String)> {
        let known = self.0.lock();
        known.iter().map(|(kind, description)| (*kind, description.clone())).collect()
    }
}
