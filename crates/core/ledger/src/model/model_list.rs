//! Which models were added to those of the nodes' files. The nodes have the list itself: keys of providers are in it.

use serde::{Deserialize, Serialize};

/// A list of models.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelList {
    /// Grows by one with each change; 0: there never was any.
    pub number: u64,
    /// SHA-256 of the document that holds it.
    pub hash: [u8; 32],
}
