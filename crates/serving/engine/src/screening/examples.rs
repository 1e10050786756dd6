//! Keeps masked examples of guardrail matches in requests. The last few examples per rule and API key are stored, only
//! in this node's memory.

use ledger::model::{KeyId, TeamId};
use lru::LruCache;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::num::NonZeroUsize;
use std::sync::Arc;

/// The maximum number of example matches that are kept for each combination of guardrail rule and API key.
pub const EACH: usize = 5;
/// The maximum number of (guardrail rule, API key) pairs for which example matches are kept.
const PAIRS_MAX: NonZeroUsize = NonZeroUsize::new(1_000).expect("it is not zero");

/// An example of a guardrail match, with the matched value masked. See [`firewall::example::masked`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Example {
    /// The rule that matched.
    pub rule: Arc<str>,
    /// The ID of the request's API key.
    pub key: KeyId,
    /// The team that the key belongs to.
    pub team: Option<TeamId>,
    /// The masked text that is displayed.
    pub text: String,
    /// The time at which the match was last seen.
    pub at_us: u64,
}

type RuleAndKey = (Arc<str>, KeyId);

/// The masked examples of guardrail matches that this node has collected, by rule and API key.
#[derive(Debug)]
pub struct Examples(Mutex<LruCache<RuleAndKey, Vec<Example>>>);

impl Default for Examples {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(PAIRS_MAX)))
    }
}

impl Examples {
    pub(super) fn record(&self, example: Example) {
        let mut all = self.0.lock();
        let own = all.get_or_insert_mut((example.rule.clone(), example.key), Vec::new);
        // A conversation repeats the same match on every turn, so remove duplicates.
        own.retain(|other| other.text != example.text);
        own.insert(0, example);
        own.truncate(EACH);
    }

    /// Returns all examples.
    pub fn all(&self) -> Vec<Example> {
        self.0.lock().iter().flat_map(|(_, own)| own).cloned().collect()
    }
}
