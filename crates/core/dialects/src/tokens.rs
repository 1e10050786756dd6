//! Counts tokens before the upstream does: of the prompt for the reservation, of the answer when it breaks off. Knows
//! texts only; which texts of a request count is the dialect's business.

mod memo;

pub(crate) use memo::{TextHash, hasher};

use crate::json::{self, Written};
use memo::{BYTES_MIN, Memo};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::LazyLock;
use tokenizer::Vocabulary;

/// Tokens added for each message: its role and its marks.
pub const PER_MESSAGE: u64 = 4;
/// Tokens added to each request: the start of the answer, and a margin.
pub const PER_REQUEST: u64 = 8;
/// Tokens taken for an image: the most that OpenAI's tiling of one gives.
pub const PER_IMAGE: u64 = 1_445;
/// Bodies above this many bytes are counted off the reactor.
pub const INLINE_BYTES_MAX: usize = 64 << 10;

/// Text is handed to the tokenizer in slices of at most this, so that one endless word stays linear.
const SLICE: usize = 16 << 10;

/// Tells texts with escapes from others that say just that.
const ESCAPED: u8 = 1 << 7;
/// Tells parts of requests from texts.
const OF_REQUEST: u8 = 1 << 6;

static MEMO: LazyLock<Memo> = LazyLock::new(Memo::new);

/// How prompts are counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tokenizer {
    /// The model's own where it is known, else an estimate.
    #[default]
    #[serde(rename = "auto")]
    Auto,
    /// OpenAI's newer vocabulary.
    #[serde(rename = "o200k_base")]
    O200kBase,
    /// OpenAI's older vocabulary.
    #[serde(rename = "cl100k_base")]
    Cl100kBase,
    /// One token for each byte, the safe bound.
    #[serde(rename = "bytes")]
    Bytes,
    /// One and a half of what OpenAI's newer vocabulary gives, for vendors that keep their own to themselves.
    #[serde(rename = "estimate")]
    Estimate,
}

impl Tokenizer {
    /// Those that count.
    pub const COUNTING: [Self; 4] = [Self::O200kBase, Self::Cl100kBase, Self::Bytes, Self::Estimate];

    /// Its name in configuration and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::O200kBase => "o200k_base",
            Self::Cl100kBase => "cl100k_base",
            Self::Bytes => "bytes",
            Self::Estimate => "estimate",
        }
    }

    /// The one that counts for a model, where every upstream of it speaks as OpenAI does or not.
    pub fn of(self, model: &str, is_openais: bool) -> Self {
        let older = ["gpt-4-", "gpt-3.5", "text-embedding-"];
        let is_older = model == "gpt-4" || older.iter().any(|start| model.starts_with(start));
        match self {
            Self::Auto if !is_openais => Self::Estimate,
            Self::Auto if is_older => Self::Cl100kBase,
            Self::Auto => Self::O200kBase,
            chosen => chosen,
        }
    }
}

impl Tokenizer {
    /// Counts the tokens of one text.
    pub fn count(self, text: &str) -> u64 {
        let mut room = usize::MAX;
        self.count_within(Written::Plain(text), &mut room).unwrap_or_default()
    }

    /// The same, if the text is known or has no more bytes than there is `room` for; takes these from it.
    fn count_within(self, written: Written<'_>, room: &mut usize) -> Option<u64> {
        let read = || match written {
            Written::Plain(text) => Cow::Borrowed(text),
            Written::Escaped(text) => json::unescaped(text),
        };
        let (salt, vocabulary) = match self {
            Self::Bytes => return Some(read().len() as u64),
            Self::Estimate => return Self::O200kBase.count_within(written, room).map(estimated),
            Self::Auto | Self::O200kBase => (0, Vocabulary::O200kBase),
            Self::Cl100kBase => (1, Vocabulary::Cl100kBase),
        };
        let mut count = || {
            let text = read();
            *room = room.checked_sub(text.len())?;
            Some(slices(&text).map(|slice| vocabulary.count(slice) as u64).sum())
        };
        // A long text is known by how it stands there, so that one which comes again is not even read.
        match written {
            Written::Plain(text) if text.len() >= BYTES_MIN => MEMO.count(salt, TextHash::of(text.as_bytes()), count),
            Written::Escaped(text) if text.len() >= BYTES_MIN => {
                MEMO.count(salt | ESCAPED, TextHash::of(text.as_bytes()), count)
            }
            _ => count(),
        }
    }
}

impl Tokenizer {
    /// The text that token numbers stand for; none where the model's vocabulary is not known.
    pub fn text(self, tokens: &[u32]) -> Option<String> {
        match self {
            Self::O200kBase => Some(Vocabulary::O200kBase.text(tokens)),
            Self::Cl100kBase => Some(Vocabulary::Cl100kBase.text(tokens)),
            Self::Auto | Self::Bytes | Self::Estimate => None,
        }
    }
}

/// An upper estimate of what another vendor's tokenizer gives, by what OpenAI's gives: half as much again. From memory of
/// the vendors' own comparisons, no page was opened; `tokligence_prompt_count_ratio` shows how it holds.
fn estimated(tokens: u64) -> u64 {
    tokens.saturating_mul(3).div_ceil(2)
}

/// Builds the tables of a tokenizer, which takes a moment at first use.
pub fn warm_up(tokenizer: Tokenizer) {
    tokenizer.count("a");
}

fn slices(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let (slice, left) = rest.split_at(rest.floor_char_boundary(SLICE));
        rest = left;
        Some(slice)
    })
}

/// Something in a request or an answer that costs tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// One message begins.
    Message,
    /// Text that the model reads or wrote.
    Text(&'a str),
    /// The same as it stands in JSON, with its quotes and escapes.
    Escaped(&'a str),
    /// A picture.
    Image,
    /// Anything else, by its length in bytes.
    Opaque(usize),
}

/// A running count.
#[derive(Debug)]
pub struct Meter {
    tokenizer: Tokenizer,
    counted: u64,
    text: String,
    /// Bytes of new text that it may still count; none once there were more.
    room: Option<usize>,
}

/// Where a count stood.
#[derive(Debug)]
pub(crate) struct Mark {
    counted: u64,
    gathered: usize,
}

impl Meter {
    /// Nothing is counted yet.
    pub fn new(tokenizer: Tokenizer) -> Self {
        Self { tokenizer, counted: 0, text: String::new(), room: Some(usize::MAX) }
    }

    /// The same, which counts no more than so many bytes of text that the tokenizer does not know yet.
    pub(crate) fn with_room(self, bytes: usize) -> Self {
        Self { room: Some(bytes), ..self }
    }

    /// Whether everything was counted.
    pub(crate) fn had_room(&self) -> bool {
        self.room.is_some()
    }

    /// What it counts with.
    pub fn tokenizer(&self) -> Tokenizer {
        self.tokenizer
    }

    /// Adds a piece at once.
    pub fn add(&mut self, piece: Piece<'_>) {
        self.counted = self.counted.saturating_add(match piece {
            Piece::Message => PER_MESSAGE,
            Piece::Text(text) => self.count(Written::Plain(text)),
            Piece::Escaped(text) => self.count(Written::Escaped(text)),
            Piece::Image if self.tokenizer == Tokenizer::Estimate => estimated(PER_IMAGE),
            Piece::Image => PER_IMAGE,
            Piece::Opaque(bytes) => bytes as u64 / 4 + 1,
        });
    }

    /// Adds what a part of a request came to before, without a look into it; `count` adds the pieces of one that is new.
    pub(crate) fn add_known(&mut self, part: TextHash, count: impl FnOnce(&mut Self)) {
        if !self.had_room() {
            return;
        }
        let before = self.counted;
        let tokens = MEMO.count(OF_REQUEST | self.tokenizer as u8, part, || {
            count(self);
            self.had_room().then(|| self.counted - before)
        });
        self.counted = before.saturating_add(tokens.unwrap_or_default());
    }

    fn count(&mut self, text: Written<'_>) -> u64 {
        let Some(room) = &mut self.room else { return 0 };
        let counted = self.tokenizer.count_within(text, room);
        if counted.is_none() {
            self.room = None;
        }
        counted.unwrap_or_default()
    }

    /// Adds a piece that may be a part of a word: texts are gathered, and counted only when needed or when many.
    pub fn gather(&mut self, piece: Piece<'_>) {
        match piece {
            Piece::Text(text) if self.text.len() + text.len() <= SLICE => self.text.push_str(text),
            Piece::Text(text) => {
                self.flush();
                self.add(Piece::Text(text));
            }
            Piece::Escaped(text) => self.gather(Piece::Text(&json::unescaped(text))),
            other => self.add(other),
        }
    }

    /// Marks where the count stands before texts of so many bytes are gathered; none where that is too much to take back.
    pub(crate) fn mark(&mut self, bytes: usize) -> Option<Mark> {
        if bytes > SLICE {
            return None;
        }
        if self.text.len() + bytes > SLICE {
            self.flush();
        }
        Some(Mark { counted: self.counted, gathered: self.text.len() })
    }

    /// Takes back what was gathered since.
    pub(crate) fn go_back(&mut self, mark: &Mark) {
        self.counted = mark.counted;
        self.text.truncate(mark.gathered);
    }

    /// The count so far.
    pub fn tokens(&mut self) -> u64 {
        self.flush();
        self.counted
    }

    fn flush(&mut self) {
        self.counted = self.counted.saturating_add(self.tokenizer.count(&self.text));
        self.text.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_those_of_the_vocabulary() {
        assert_eq!(Tokenizer::O200kBase.count("hello world"), 2);
        assert_eq!(Tokenizer::Cl100kBase.count("hello world"), 2);
        assert_eq!(Tokenizer::Bytes.count("hello wörld"), 12);
        assert_eq!(Tokenizer::O200kBase.count(""), 0);
        assert_eq!(Tokenizer::Estimate.count("hello world"), 3);
    }

    #[test]
    fn one_endless_word_is_counted_in_linear_time() {
        let word = "é".repeat(200_000);
        assert!(Tokenizer::O200kBase.count(&word) > 1_000);
    }

    #[test]
    fn a_gathered_count_does_not_depend_on_the_cuts() {
        let mut meter = Meter::new(Tokenizer::O200kBase);
        for part in ["hel", "lo wo", "rld"] {
            meter.gather(Piece::Text(part));
        }
        assert_eq!(meter.tokens(), 2);
    }
}
