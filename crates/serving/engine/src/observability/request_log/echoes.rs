//! Finds the words of a provider's error message that also occur in the request, in one pass over the request.
//!
//! Both texts are reduced to the same fingerprints: one for each word, one for each six bytes within a word, and one
//! for each four consecutive words. Case, punctuation and JSON escapes do not affect them.

use std::collections::HashMap;
use std::ops::Range;

/// The number of bytes that a word must share with a word of the request to count as a fragment of it.
const FRAGMENT_BYTES: usize = 6;
const PHRASE_WORDS: usize = 4;
/// The size of the bitmap that spares most fingerprints of the request a hash table lookup.
const FILTER_BITS: usize = 1 << 15;
/// An odd constant with evenly distributed bits: 2^64 divided by the golden ratio.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A word of an error message: a run of letters and digits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Word {
    pub(super) range: Range<usize>,
    /// Whether the request contains this word or a fragment of it.
    pub(super) is_repeated: bool,
    /// Whether this word is part of a phrase that the request contains.
    pub(super) is_in_repeated_phrase: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Word,
    Phrase,
}

/// Computes the fingerprints of a text, one character at a time.
#[derive(Default)]
struct Fingerprinter {
    word: u64,
    word_bytes: usize,
    last_bytes: u64,
    /// The fingerprints of the last words. Those before the start of the text are 0.
    phrase: [u64; PHRASE_WORDS],
}

impl Fingerprinter {
    fn push(&mut self, character: char, emit: &mut impl FnMut(Unit, u64)) {
        if !character.is_alphanumeric() {
            return self.end_word(emit);
        }
        if character.is_ascii() {
            return self.push_byte(character.to_ascii_lowercase() as u8, emit);
        }
        for lower in character.to_lowercase() {
            lower.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| self.push_byte(byte, emit));
        }
    }

    fn push_byte(&mut self, byte: u8, emit: &mut impl FnMut(Unit, u64)) {
        self.word = mix(self.word, byte.into());
        self.word_bytes += 1;
        self.last_bytes = (self.last_bytes << 8 | u64::from(byte)) & ((1 << (8 * FRAGMENT_BYTES)) - 1);
        if self.word_bytes >= FRAGMENT_BYTES {
            emit(Unit::Word, mix(1, self.last_bytes));
        }
    }

    fn end_word(&mut self, emit: &mut impl FnMut(Unit, u64)) {
        if std::mem::take(&mut self.word_bytes) == 0 {
            return;
        }
        emit(Unit::Word, self.word);
        self.phrase.rotate_left(1);
        self.phrase[PHRASE_WORDS - 1] = std::mem::take(&mut self.word);
        if self.phrase[0] != 0 {
            emit(Unit::Phrase, self.phrase.into_iter().fold(2, mix));
        }
    }
}

fn mix(hash: u64, value: u64) -> u64 {
    (hash.rotate_left(23) ^ value).wrapping_mul(MULTIPLIER)
}

/// Splits `message` into words, and marks those that repeat the JSON text `request`.
pub(super) fn find_echoes(message: &str, request: &str) -> Vec<Word> {
    let mut words = Vec::new();
    let mut owners: HashMap<u64, Vec<(Unit, usize)>> = HashMap::new();
    let mut fingerprinter = Fingerprinter::default();
    for text in message.split(|character: char| !character.is_alphanumeric()).filter(|text| !text.is_empty()) {
        let mut remember = |unit, fingerprint| owners.entry(fingerprint).or_default().push((unit, words.len()));
        text.chars().chain([' ']).for_each(|character| fingerprinter.push(character, &mut remember));
        let start = text.as_ptr().addr() - message.as_ptr().addr();
        words.push(Word { range: start..start + text.len(), is_repeated: false, is_in_repeated_phrase: false });
    }
    let bit = |fingerprint: u64| (fingerprint >> (64 - FILTER_BITS.ilog2())) as usize;
    let mut filter = vec![0u64; FILTER_BITS / 64];
    owners.keys().map(|fingerprint| bit(*fingerprint)).for_each(|bit| filter[bit / 64] |= 1 << (bit % 64));
    let mut mark = |_: Unit, fingerprint: u64| {
        let bit = bit(fingerprint);
        if filter[bit / 64] & 1 << (bit % 64) == 0 {
            return;
        }
        for (unit, last) in owners.remove(&fingerprint).unwrap_or_default() {
            match unit {
                Unit::Word => words[last].is_repeated = true,
                Unit::Phrase => {
                    words[last + 1 - PHRASE_WORDS..=last].iter_mut().for_each(|word| word.is_in_repeated_phrase = true);
                }
            }
        }
    };
    let mut fingerprinter = Fingerprinter::default();
    unescaped(request).chain([' ']).for_each(|character| fingerprinter.push(character, &mut mark));
    words
}

/// Returns the characters of `json` with its escapes decoded, also in JSON that is nested in a string. Control
/// characters and surrogates become spaces.
fn unescaped(json: &str) -> impl Iterator<Item = char> {
    let mut characters = json.chars();
    std::iter::from_fn(move || {
        let character = characters.next()?;
        if character != '\\' {
            return Some(character);
        }
        let rest = characters.as_str().trim_start_matches('\\');
        let code = rest.strip_prefix('u').and_then(|digits| u32::from_str_radix(digits.get(..4)?, 16).ok());
        let length = if code.is_some() { 5 } else { usize::from(rest.starts_with(['n', 'r', 't', 'b', 'f'])) };
        characters = rest[length..].chars();
        Some(code.and_then(char::from_u32).unwrap_or(' '))
    })
}
