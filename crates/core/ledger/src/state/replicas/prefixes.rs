//! Which beginnings of prompts a replica has read lately. No engine says what its cache holds; one that has written as many new tokens as
//! its memory has is taken to have forgotten what was not asked for meanwhile.

use crate::entry::Prefix;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Beginnings that are kept of one replica. When there are more, the older half goes.
const PREFIXES_MAX: usize = 4_096;

/// Beginnings of one prompt that are looked at.
const OF_PROMPT_MAX: usize = 32;

/// What a replica has read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Prefixes {
    /// New tokens that the replica got, in all.
    written: u64,
    /// By hash, what `written` was when it was last asked for.
    asked: BTreeMap<u64, u64>,
}

impl Prefixes {
    /// The tokens of the longest of these beginnings that a memory of this size still has.
    pub(super) fn longest(&self, prefixes: &[Prefix], kv_tokens: Option<u32>) -> u64 {
        let is_kept = |asked: &u64| kv_tokens.is_none_or(|most| self.written - asked < u64::from(most));
        let mut known = prefixes.iter().take(OF_PROMPT_MAX).rev();
        known.find(|prefix| self.asked.get(&prefix.hash).is_some_and(is_kept)).map_or(0, |prefix| prefix.tokens)
    }

    /// A request with these beginnings brings so many new tokens.
    pub(super) fn note(&mut self, prefixes: &[Prefix], new_tokens: u64) {
        self.written += new_tokens.max(1);
        self.asked.extend(prefixes.iter().take(OF_PROMPT_MAX).map(|prefix| (prefix.hash, self.written)));
        if self.asked.len() > PREFIXES_MAX {
            let mut times: Vec<u64> = self.asked.values().copied().collect();
            let middle = *times.select_nth_unstable(PREFIXES_MAX / 2).1;
            self.asked.retain(|_, asked| *asked > middle);
        }
    }
}
