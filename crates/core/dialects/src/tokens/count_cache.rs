//! Remembers the counts of long texts. Conversations come again with every turn, and counting is the dearest step of the
//! main path, so that most of it can be saved. Holds no text: a tag of a keyed hash, and the count.

use highway::{HighwayHash, HighwayHasher, Key};
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Shorter texts are counted faster than they are looked up.
pub(super) const BYTES_MIN: usize = 128;
const SLOTS: usize = 1 << 15;
const COUNT_BITS: u32 = 24;

/// The hash of a text, by the key of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TextHash(pub(crate) u64);

impl TextHash {
    pub(crate) fn of(text: &[u8]) -> Self {
        Self(hasher().hash64(text))
    }
}

/// What makes a [`TextHash`] of a text in parts.
pub(crate) fn hasher() -> HighwayHasher {
    static KEY: LazyLock<Key> = LazyLock::new(|| Key(std::array::from_fn(|_| RandomState::new().hash_one(()))));
    HighwayHasher::new(*KEY)
}

/// A table of fixed size; a newer text takes the place of an older one.
///
/// Shape: each slot holds 40 bits of the hash above 24 bits of the count; 0 is empty. With the slot's own 15 bits, two
/// texts are mixed up once in 2^55 lookups, and nobody outside can bring that about, since the hash is keyed.
#[derive(Debug)]
pub(super) struct Memo {
    slots: Box<[AtomicU64]>,
}

impl Memo {
    pub(super) fn new() -> Self {
        Self { slots: (0..SLOTS).map(|_| AtomicU64::new(0)).collect() }
    }

    /// The count of a text, from memory or by `count`, if that gives one. `salt` tells tokenizers apart.
    pub(super) fn count(&self, salt: u8, text: TextHash, count: impl FnOnce() -> Option<u64>) -> Option<u64> {
        // The salt stands in every byte, and so in the slot and in the tag.
        let hash = text.0 ^ u64::from_le_bytes([salt; 8]);
        let slot = &self.slots[hash as usize % SLOTS];
        let tag = hash >> COUNT_BITS << COUNT_BITS;
        let found = slot.load(Ordering::Relaxed);
        let kept = found & ((1 << COUNT_BITS) - 1);
        if kept > 0 && found - kept == tag {
            return Some(kept);
        }
        let counted = count()?;
        if counted < 1 << COUNT_BITS {
            slot.store(tag | counted, Ordering::Relaxed);
        }
        Some(counted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_counted_once_for_each_tokenizer() {
        let memo = Memo::new();
        assert_eq!(memo.count(0, TextHash::of(b"text"), || None), None);
        assert_eq!(memo.count(0, TextHash::of(b"text"), || Some(7)), Some(7));
        assert_eq!(memo.count(0, TextHash::of(b"text"), || panic!("it is known")), Some(7));
        assert_eq!(memo.count(1, TextHash::of(b"text"), || Some(9)), Some(9));
        assert_eq!(memo.count(0, TextHash::of(b"other"), || Some(1 << 30)), Some(1 << 30));
        assert_eq!(memo.count(0, TextHash::of(b"other"), || Some(3)), Some(3));
    }
}
