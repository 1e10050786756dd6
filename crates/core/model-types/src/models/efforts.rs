//! The values that a model accepts for its reasoning effort.

use super::Effort;
use serde::{Deserialize, Deserializer};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

const WORDS: [&str; 7] = ["none", "minimal", "low", "medium", "high", "xhigh", "max"];

/// A set of reasoning efforts, including `none`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Vec<String>")]
pub struct Efforts(u8);

impl Efforts {
    /// The empty set.
    pub const NONE: Self = Self(0);

    /// Returns the efforts among `words`, and ignores all other words.
    pub fn from_words<'a>(words: impl IntoIterator<Item = &'a str>) -> Self {
        let place = |word: &str| WORDS.iter().position(|known| known.eq_ignore_ascii_case(word));
        Self(words.into_iter().filter_map(place).fold(0, |set, place| set | 1 << place))
    }

    /// Returns the names of the efforts, from lowest to highest.
    pub fn words(self) -> impl Iterator<Item = &'static str> {
        WORDS.into_iter().enumerate().filter(move |(place, _)| self.0 & 1 << place != 0).map(|(_, word)| word)
    }

    /// Returns the efforts that are also in `allowed`, or all of them if there is no such effort.
    pub fn within(self, allowed: Self) -> Self {
        if self.0 & allowed.0 == 0 { self } else { Self(self.0 & allowed.0) }
    }

    /// Returns the level that is nearest to `wanted`. The higher level wins a tie, except for the unbounded `max`.
    pub fn nearest(self, wanted: Effort) -> Option<&'static str> {
        let levels = self.words().filter_map(|word| Some((Effort::parse(word)?, word)));
        let rank = |level: Effort| ((level as u8).abs_diff(wanted as u8), level == Effort::Max, Reverse(level as u8));
        levels.min_by_key(|(level, _)| rank(*level)).map(|(_, word)| word)
    }
}

impl From<Vec<String>> for Efforts {
    fn from(words: Vec<String>) -> Self {
        Self::from_words(words.iter().map(String::as_str))
    }
}

/// The word that turns a model's reasoning off, if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffWord(pub Option<&'static str>);

impl<'de> Deserialize<'de> for OffWord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Each word is kept once, so that profiles can be copied. Only releases and operators add words.
        static KNOWN: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
        let word = String::deserialize(deserializer)?;
        let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        let word = known.get(word.as_str()).copied().unwrap_or_else(|| word.leak());
        known.insert(word);
        Ok(Self(Some(word).filter(|word| !word.is_empty())))
    }
}
