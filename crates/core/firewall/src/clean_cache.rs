//! Remembers texts in which nothing was found. Conversations come again with every turn, so that most texts are looked at once. Holds no
//! text: a keyed hash.

use crate::rules::Mode;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};

/// Shorter texts are looked at as fast as they are looked up.
pub(crate) const BYTES_MIN: usize = 128;
const SLOTS: usize = 1 << 14;

/// A table of fixed size; a newer text takes the place of an older one. Two texts are mixed up once in 2^64 lookups, and nobody outside can
/// bring that about, since the hash is keyed.
#[derive(Debug)]
pub(crate) struct CleanTexts {
    key: RandomState,
    slots: Box<[AtomicU64]>,
}

impl Default for CleanTexts {
    fn default() -> Self {
        Self { key: RandomState::new(), slots: (0..SLOTS).map(|_| AtomicU64::new(0)).collect() }
    }
}

impl CleanTexts {
    /// What a text is known by, for rules that do this with it.
    pub(crate) fn hash(&self, modes: &[Mode], text: &str, member: &str) -> u64 {
        let mut hasher = self.key.build_hasher();
        modes.iter().for_each(|&mode| hasher.write_u8(u8::from(mode != Mode::Disabled)));
        hasher.write(member.as_bytes());
        hasher.write_u8(0xff);
        hasher.write(text.as_bytes());
        // An empty slot is 0.
        hasher.finish() | 1
    }

    /// Whether nothing was found in it.
    pub(crate) fn has(&self, hash: u64) -> bool {
        self.slot(hash).load(Ordering::Relaxed) == hash
    }

    /// Nothing was found in it.
    pub(crate) fn add(&self, hash: u64) {
        self.slot(hash).store(hash, Ordering::Relaxed);
    }

    fn slot(&self, hash: u64) -> &AtomicU64 {
        &self.slots[(hash >> 1) as usize % SLOTS]
    }
}
