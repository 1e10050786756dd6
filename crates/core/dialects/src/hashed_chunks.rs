//! Cuts the arrays of a request between their elements, into stretches. An agent sends all earlier turns again with each new one, so most of
//! its stretches came before: one look at their hash then tells that they are sound JSON, where they end, and their tokens.

use crate::tokens::{TextHash, hasher};
use highway::HighwayHash;
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// From one cut to the next there are at least so many bytes.
pub(crate) const BYTES_MIN: usize = 4 << 10;

/// A stretch is looked up by so many of its first bytes.
const BEGINNING: usize = BYTES_MIN - 32;

const SLOTS: usize = 1 << 15;

/// A longer one is gone through each time, so that no wrong guess has much hashed in vain.
const LENGTH_BITS: u32 = 16;

/// Stretches that were gone through, each in the slot of its beginning; a newer one takes the place of an older one. Holds no text.
///
/// Shape: 48 bits of the hash above 16 bits of the length; 0 is empty. The hash is keyed, so that nobody outside can have other bytes pass.
static SOUND: LazyLock<Box<[AtomicU64]>> = LazyLock::new(|| (0..SLOTS).map(|_| AtomicU64::new(0)).collect());

/// Where the arrays of a request are cut. Turns that are added leave the earlier cuts as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cuts(Vec<Cut>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cut {
    /// Where its comma stands.
    at: usize,
    /// Of the stretch from the cut before, where that is at hand.
    hash: Option<TextHash>,
}

impl Cuts {
    /// Hears of a comma between the elements of an array, which is sound from its start up to there. Gives the comma to go on from: a later
    /// one, where the elements up to it came before.
    pub(crate) fn note(&mut self, text: &[u8], start: usize, mut at: usize) -> usize {
        let last = self.0.last().map_or(0, |cut| cut.at);
        if at < last + BYTES_MIN {
            return at;
        }
        let hash = (last > start).then(|| remember(&text[last + 1..at])).flatten();
        self.0.push(Cut { at, hash });
        while let Some((length, hash)) = recall(&text[at + 1..]) {
            at += 1 + length;
            self.0.push(Cut { at, hash: Some(hash) });
        }
        at
    }

    /// A member's value in stretches: itself, or some elements of it each.
    pub(crate) fn stretches(&self, value: &Range<usize>) -> impl Iterator<Item = (Range<usize>, Option<TextHash>)> {
        let place = |at: usize| self.0.partition_point(|cut| cut.at < at);
        let cuts = &self.0[place(value.start)..place(value.end)];
        let bracket = usize::from(!cuts.is_empty());
        let starts = [value.start + bracket].into_iter().chain(cuts.iter().map(|cut| cut.at + 1));
        let ends = cuts.iter().copied().chain([Cut { at: value.end - bracket, hash: None }]);
        starts.zip(ends).map(|(start, end)| (start..end.at, end.hash))
    }
}

/// Keeps a sound stretch in mind, unless it is too long.
fn remember(stretch: &[u8]) -> Option<TextHash> {
    let length = u16::try_from(stretch.len()).ok()?;
    let (slot, hash) = begun(stretch)?;
    let hash = hash(&stretch[BEGINNING..]);
    slot.store(entry(hash, length), Ordering::Relaxed);
    Some(hash)
}

/// The length and hash of the stretch that these bytes begin with, if it is known and a comma follows.
fn recall(bytes: &[u8]) -> Option<(usize, TextHash)> {
    let (slot, hash) = begun(bytes)?;
    let found = slot.load(Ordering::Relaxed);
    let length = found as u16;
    let (b',', rest) = bytes.get(BEGINNING..=usize::from(length))?.split_last()? else { return None };
    let hash = hash(rest);
    (entry(hash, length) == found).then_some((length.into(), hash))
}

/// The slot of what begins with these bytes, and what gives its hash when it is told the rest.
fn begun(bytes: &[u8]) -> Option<(&'static AtomicU64, impl FnOnce(&[u8]) -> TextHash)> {
    let mut hasher = hasher();
    hasher.append(bytes.get(..BEGINNING)?);
    let slot = &SOUND[hasher.clone().finalize64() as usize % SLOTS];
    Some((slot, move |rest: &[u8]| TextHash(hasher.hash64(rest))))
}

fn entry(TextHash(hash): TextHash, length: u16) -> u64 {
    hash >> LENGTH_BITS << LENGTH_BITS | u64::from(length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Cursor;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde::de::IgnoredAny;

    /// Turns of such lengths, which no other test has.
    fn turns(name: &str, lengths: &[usize]) -> String {
        let turn = |(at, length): (usize, &usize)| format!(r#"{{"{name}{at}":["{}",1]}}"#, r"a\n,".repeat(length / 4));
        format!("[{}]", lengths.iter().enumerate().map(turn).collect::<Vec<_>>().join(", "))
    }

    /// Its cuts if it is JSON, and how many of its bytes were not gone through.
    fn read(text: &str) -> (Option<Cuts>, usize) {
        let (mut cuts, mut skipped, mut cursor) = (Cuts::default(), 0, Cursor::new(text));
        let value = cursor.value_with(|start, at| {
            let to = cuts.note(text.as_bytes(), start, at);
            skipped += to - at;
            to
        });
        (value.and_then(|_| cursor.end()).map(|()| cuts), skipped)
    }

    #[test]
    fn turns_that_came_before_are_not_gone_through_and_are_cut_and_hashed_as_they_were() {
        let lengths = [5_000, 300, 4_000, 70_000, 9_000, 10].repeat(10);
        let text = turns("again", &lengths);
        let ((first, at_first), (second, later)) = (read(&text), read(&text));
        assert_eq!((at_first, &first), (0, &second));
        assert!((100_000..200_000).contains(&later), "{later}: all but the long ones");
        for (stretch, hash) in second.unwrap().stretches(&(0..text.len())) {
            assert!(hash.is_none_or(|hash| hash == TextHash::of(&text.as_bytes()[stretch])));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(60), ..ProptestConfig::default() })]

        #[test]
        fn a_text_that_differs_from_a_known_one_is_json_or_not_as_it_is(
            lengths in prop::collection::vec(2_000..9_000usize, 4..9),
            place in any::<prop::sample::Index>(),
            is_at_cut in any::<bool>(),
            other in prop::sample::select(&["\"", "\\", "\n", "]", ",", ",,", "x", ""][..]),
        ) {
            let mut text = turns("differs", &lengths);
            let cuts = read(&text).0.unwrap().0;
            let at = if is_at_cut { place.get(&cuts).at } else { place.index(text.len()) };
            text.replace_range(at..=at, other);
            prop_assert_eq!(read(&text).0.is_some(), serde_json::from_str::<IgnoredAny>(&text).is_ok());
        }
    }
}
