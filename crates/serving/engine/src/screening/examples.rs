//! Masked examples of what rules found in requests: the last few of each rule and key, in this node's memory alone.

use lru::LruCache;
use serde::{Deserialize, Serialize};
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, PoisonError};

/// Examples of one rule and key.
pub const EACH: usize = 5;
/// Pairs of a rule and a key that have some.
const PAIRS_MAX: NonZeroUsize = NonZeroUsize::new(1_000).expect("it is not zero");

/// One match; see [`firewall::example::masked`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Example {
    /// The rule that found it.
    pub rule: Arc<str>,
    /// The key of its request.
    pub key: [u8; 16],
    /// That key's team.
    pub team: Option<[u8; 16]>,
    /// What is shown.
    pub text: String,
    /// When it was last seen.
    pub at_us: u64,
}

type Pair = (Arc<str>, [u8; 16]);

/// Those of this node.
#[derive(Debug)]
pub struct Examples(Mutex<LruCache<Pair, Vec<Example>>>);

impl Default for Examples {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(PAIRS_MAX)))
    }
}

impl Examples {
    pub(super) fn note(&self, example: Example) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let own = all.get_or_insert_mut((example.rule.clone(), example.key), Vec::new);
        // A conversation brings the same one with each turn.
        own.retain(|other| other.text != example.text);
        own.insert(0, example);
        own.truncate(EACH);
    }

    /// All of them.
    pub fn all(&self) -> Vec<Example> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().flat_map(|(_, own)| own).cloned().collect()
    }
}
