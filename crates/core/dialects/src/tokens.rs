//! Counts tokens before the upstream reports them: input tokens for the reservation, and output tokens for interrupted
//! responses.
//!
//! This module only counts text. Each API format determines which texts of a request are counted.

mod count_cache;

pub use crate::json::TokenSource;
pub(crate) use count_cache::{TextHash, hasher};
pub use model_types::Tokenizer;

use crate::json::{self, RawString};
use count_cache::{BYTES_MIN, CountCache};
use std::borrow::Cow;
use std::sync::LazyLock;
use tokenizer::Vocabulary;

/// The tokens added per message for its role and delimiters.
pub const PER_MESSAGE: u64 = 4;
/// The fixed number of tokens added to the input token count of every request. It covers the tokens that prompt the
/// model to start its response, plus a safety margin.
pub const PER_REQUEST: u64 = 8;
/// The number of input tokens counted for each image. It is the most that one image can cost when OpenAI splits it into
/// tiles and charges per tile.
pub const PER_IMAGE: u64 = 1_445;
/// The size in bytes of the largest body whose tokens are counted directly on an async runtime thread instead of on a
/// blocking thread.
pub const INLINE_BYTES_MAX: usize = 64 << 10;

/// The maximum number of bytes that are passed to the tokenizer in one call. Splitting longer texts keeps the running
/// time linear, even for a single very long word.
const SLICE_BYTES_MAX: usize = 16 << 10;

/// A bit that is mixed into the token count cache key of an escaped JSON string, so that it does not share an entry
/// with plain text that has the same bytes.
const ESCAPED_SALT: u8 = 1 << 7;
/// A bit that is mixed into the token count cache key of a raw JSON fragment of a request, so that it does not share an
/// entry with plain text that has the same bytes.
const FRAGMENT_SALT: u8 = 1 << 6;

static COUNT_CACHE: LazyLock<CountCache> = LazyLock::new(CountCache::new);

/// Returns the number of tokens in `text`.
pub fn count(tokenizer: Tokenizer, text: &str) -> u64 {
    let mut remaining_bytes = usize::MAX;
    count_within_budget(tokenizer, RawString::Plain(text), &mut remaining_bytes).unwrap_or_default()
}

/// Counts the tokens of the JSON string `written`, and subtracts the number of bytes that had to be tokenized from
/// `remaining_bytes`. Returns `None` if the text is longer than `remaining_bytes`. A text whose count is cached is
/// not tokenized, so it always succeeds and subtracts nothing.
fn count_within_budget(tokenizer: Tokenizer, written: RawString<'_>, remaining_bytes: &mut usize) -> Option<u64> {
    let read = || match written {
        RawString::Plain(text) => Cow::Borrowed(text),
        RawString::Escaped(text) => json::unescape(text),
    };
    let (salt, vocabulary) = match tokenizer {
        Tokenizer::Bytes => return Some(read().len() as u64),
        Tokenizer::Estimate => {
            return count_within_budget(Tokenizer::O200kBase, written, remaining_bytes).map(upper_estimate);
        }
        Tokenizer::Auto | Tokenizer::O200kBase => (0, Vocabulary::O200kBase),
        Tokenizer::Cl100kBase => (1, Vocabulary::Cl100kBase),
    };
    let mut count = || {
        let text = read();
        *remaining_bytes = remaining_bytes.checked_sub(text.len())?;
        Some(split_long_text(&text).map(|slice| vocabulary.count(slice) as u64).sum())
    };
    // Long texts are cached by their raw form, so a repeated text does not even have to be decoded.
    match written {
        RawString::Plain(text) if text.len() >= BYTES_MIN => {
            COUNT_CACHE.get_or_count(salt, TextHash::new(text.as_bytes()), count)
        }
        RawString::Escaped(text) if text.len() >= BYTES_MIN => {
            COUNT_CACHE.get_or_count(salt | ESCAPED_SALT, TextHash::new(text.as_bytes()), count)
        }
        _ => count(),
    }
}

/// Decodes token IDs to text. Returns `None` if the model's vocabulary is unknown.
pub(crate) fn decode(tokenizer: Tokenizer, tokens: &[u32]) -> Option<String> {
    match tokenizer {
        Tokenizer::O200kBase => Some(Vocabulary::O200kBase.decode(tokens)),
        Tokenizer::Cl100kBase => Some(Vocabulary::Cl100kBase.decode(tokens)),
        Tokenizer::Auto | Tokenizer::Bytes | Tokenizer::Estimate => None,
    }
}

/// Converts a token count from OpenAI's tokenizer to an upper estimate for another provider's tokenizer, by multiplying
/// it by 1.5.
///
/// The factor is attributed to tokenizer comparisons that providers have published, but has not been verified. The
/// `tokligence_prompt_count_ratio` metric shows how accurate the estimate is.
fn upper_estimate(tokens: u64) -> u64 {
    tokens.saturating_mul(3).div_ceil(2)
}

fn split_long_text(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let (slice, left) = rest.split_at(rest.floor_char_boundary(SLICE_BYTES_MAX));
        rest = left;
        Some(slice)
    })
}

/// A token counter that keeps a running total over the texts, images and other content added to it.
#[derive(Debug)]
pub struct Meter {
    tokenizer: Tokenizer,
    counted: u64,
    buffer: String,
    /// The number of bytes of text that the meter may still tokenize, or `None` once a text has exceeded this limit.
    /// Texts whose token count is cached do not reduce it.
    remaining_bytes: Option<usize>,
}

/// A saved state of a [`Meter`], to which [`Meter::roll_back`] can restore it.
#[derive(Debug)]
pub(crate) struct MeterCheckpoint {
    counted: u64,
    buffered_len: usize,
}

impl Meter {
    /// Creates a meter with a count of zero.
    pub fn new(tokenizer: Tokenizer) -> Self {
        Self { tokenizer, counted: 0, buffer: String::new(), remaining_bytes: Some(usize::MAX) }
    }

    /// Limits the meter to tokenizing at most `bytes` bytes of text, which bounds the time spent counting. Texts whose
    /// token count is cached do not count toward the limit.
    pub(crate) fn with_byte_limit(self, bytes: usize) -> Self {
        Self { remaining_bytes: Some(bytes), ..self }
    }

    /// Returns `false` if the meter has skipped text because it exceeded the limit set by [`Self::with_byte_limit`],
    /// which makes the count incomplete.
    pub(crate) fn is_within_limit(&self) -> bool {
        self.remaining_bytes.is_some()
    }

    /// Returns whether nothing has been added to the meter. Unlike [`Self::tokens`], it does not tokenize.
    pub fn is_empty(&self) -> bool {
        self.counted == 0 && self.buffer.is_empty()
    }

    /// Returns the counted tokens plus the bytes that have not been tokenized yet, which is cheap to compute.
    pub fn size(&self) -> u64 {
        self.counted.saturating_add(self.buffer.len() as u64)
    }

    /// Returns the tokenizer that the meter uses.
    pub fn tokenizer(&self) -> Tokenizer {
        self.tokenizer
    }

    /// Adds the tokens of `piece` to the count immediately, without buffering its text.
    pub fn add(&mut self, piece: TokenSource<'_>) {
        self.counted = self.counted.saturating_add(match piece {
            TokenSource::Message => PER_MESSAGE,
            TokenSource::Text(text) => self.count(RawString::Plain(text)),
            TokenSource::Escaped(text) => self.count(RawString::Escaped(text)),
            TokenSource::Image if self.tokenizer == Tokenizer::Estimate => upper_estimate(PER_IMAGE),
            TokenSource::Image => PER_IMAGE,
            TokenSource::Opaque(bytes) => bytes as u64 / 4 + 1,
        });
    }

    /// Adds the token count of the request fragment whose hash is `part`. If the count is cached, the fragment does not
    /// have to be parsed. Otherwise, calls `count` to add the fragment's contents to this meter, and caches the result.
    pub(crate) fn add_cached(&mut self, part: TextHash, count: impl FnOnce(&mut Self)) {
        if !self.is_within_limit() {
            return;
        }
        let before = self.counted;
        let tokens = COUNT_CACHE.get_or_count(FRAGMENT_SALT | self.tokenizer as u8, part, || {
            count(self);
            self.is_within_limit().then(|| self.counted - before)
        });
        self.counted = before.saturating_add(tokens.unwrap_or_default());
    }

    fn count(&mut self, text: RawString<'_>) -> u64 {
        let Some(remaining_bytes) = &mut self.remaining_bytes else { return 0 };
        let counted = count_within_budget(self.tokenizer, text, remaining_bytes);
        if counted.is_none() {
            self.remaining_bytes = None;
        }
        counted.unwrap_or_default()
    }

    /// Adds a piece of streamed output, which may end in the middle of a word. Text is buffered and tokenized only when
    /// the total is needed or the buffer is full.
    pub fn add_buffered(&mut self, piece: TokenSource<'_>) {
        match piece {
            TokenSource::Text(text) if self.buffer.len() + text.len() <= SLICE_BYTES_MAX => self.buffer.push_str(text),
            TokenSource::Text(text) => {
                self.flush();
                self.add(TokenSource::Text(text));
            }
            TokenSource::Escaped(text) => self.add_buffered(TokenSource::Text(&json::unescape(text))),
            other => self.add(other),
        }
    }

    /// Saves the meter's state so that up to `bytes` bytes of text added afterward can be undone with
    /// [`Self::roll_back`]. Returns `None` if `bytes` exceeds the size of the meter's text buffer, `SLICE_BYTES_MAX`.
    pub(crate) fn checkpoint(&mut self, bytes: usize) -> Option<MeterCheckpoint> {
        if bytes > SLICE_BYTES_MAX {
            return None;
        }
        if self.buffer.len() + bytes > SLICE_BYTES_MAX {
            self.flush();
        }
        Some(MeterCheckpoint { counted: self.counted, buffered_len: self.buffer.len() })
    }

    /// Returns what was added since `mark`, if it is only text that is still buffered.
    pub(crate) fn text_since(&self, mark: &MeterCheckpoint) -> Option<&str> {
        self.buffer.get(mark.buffered_len..).filter(|_| self.counted == mark.counted)
    }

    /// Rolls back everything that was added since `mark`.
    pub(crate) fn roll_back(&mut self, mark: &MeterCheckpoint) {
        self.counted = mark.counted;
        self.buffer.truncate(mark.buffered_len);
    }

    /// Returns the token count so far.
    pub fn tokens(&mut self) -> u64 {
        self.flush();
        self.counted
    }

    fn flush(&mut self) {
        self.counted = self.counted.saturating_add(count(self.tokenizer, &self.buffer));
        self.buffer.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_match_the_vocabulary() {
        assert_eq!(count(Tokenizer::O200kBase, "hello world"), 2);
        assert_eq!(count(Tokenizer::Cl100kBase, "hello world"), 2);
        assert_eq!(count(Tokenizer::Bytes, "hello wörld"), 12);
        assert_eq!(count(Tokenizer::O200kBase, ""), 0);
        assert_eq!(count(Tokenizer::Estimate, "hello world"), 3);
    }

    #[test]
    fn one_endless_word_is_counted_in_linear_time() {
        let word = "é".repeat(200_000);
        assert!(count(Tokenizer::O200kBase, &word) > 1_000);
    }

    #[test]
    fn an_accumulated_count_does_not_depend_on_chunking() {
        let mut meter = Meter::new(Tokenizer::O200kBase);
        for part in ["hel", "lo wo", "rld"] {
            meter.add_buffered(TokenSource::Text(part));
        }
        assert_eq!(meter.tokens(), 2);
    }
}
