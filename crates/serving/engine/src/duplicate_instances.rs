//! Whether something of this cluster is there twice: another cluster on its database, or a second process that is one of its nodes. Each would
//! admit the whole of every limit.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// What is there twice, by kind, with what is known of it. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Doubles(Arc<Mutex<BTreeMap<&'static str, String>>>);

impl Doubles {
    /// Another cluster lives on the same database.
    pub const TWO_CLUSTERS: &'static str = "two_clusters";
    /// Two processes are one node.
    pub const NODE_TWICE: &'static str = "node_twice";
    /// The data of this node was last used elsewhere.
    pub const COPIED_DATA: &'static str = "copied_data";

    /// Notes what is so now, or that it is over.
    pub fn set(&self, kind: &'static str, what: Option<String>) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match what {
            Some(what) => drop(known.insert(kind, what)),
            None => drop(known.remove(kind)),
        }
    }

    /// All that is so now.
    pub fn all(&self) -> Vec<(&'static str, String)> {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.iter().map(|(kind, what)| (*kind, what.clone())).collect()
    }
}
