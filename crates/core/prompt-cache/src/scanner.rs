//! Feeds JSON values to a hash in one pass, without the parts that do not affect a provider's prompt cache.
//!
//! Clients move their cache marks with every turn, and wrap a plain text in a block in order to mark it. The scanner
//! therefore omits the marks, all punctuation, and the words that such a block adds.

use highway::{HighwayHash, HighwayHasher};

/// The start of Claude Code's billing line, which is not part of the cached prompt.
const BILLING_LINE: &[u8] = b"\"x-anthropic-billing-header:";
const BUFFER_BYTES: usize = 512;

/// A hash that collects short inputs in a buffer, because hashing them one by one is slow.
pub(crate) struct Digest {
    empty: HighwayHasher,
    hasher: HighwayHasher,
    buffer: [u8; BUFFER_BYTES],
    buffered: usize,
    /// The size of the input so far.
    pub(crate) bytes: usize,
}

impl Digest {
    pub(crate) fn new(empty: HighwayHasher) -> Self {
        Self { hasher: empty.clone(), empty, buffer: [0; BUFFER_BYTES], buffered: 0, bytes: 0 }
    }

    fn add(&mut self, token: &[u8]) {
        self.bytes += token.len();
        if let Some(free) = self.buffer.get_mut(self.buffered..self.buffered + token.len()) {
            free.copy_from_slice(token);
            self.buffered += token.len();
        } else {
            self.flush();
            self.hasher.append(token);
        }
    }

    /// Adds a string, including its quotes, unless it only gives structure to a message.
    #[inline]
    pub(crate) fn add_string(&mut self, string: &[u8]) {
        let is_structure = matches!(string, b"\"type\"" | b"\"text\"" | b"\"role\"" | b"\"user\"" | b"\"content\"");
        if !is_structure && !string.starts_with(BILLING_LINE) {
            self.add(string);
        }
    }

    fn flush(&mut self) {
        self.hasher.append(&self.buffer[..std::mem::take(&mut self.buffered)]);
    }

    /// Returns the hash of the input, and starts a new hash.
    pub(crate) fn take(&mut self) -> u64 {
        self.flush();
        self.bytes = 0;
        std::mem::replace(&mut self.hasher, self.empty.clone()).finalize64()
    }
}

/// A position in a JSON text. Its methods return `None` if the text is malformed.
pub(crate) struct Scanner<'a> {
    pub(crate) rest: &'a [u8],
    /// The number of cache marks so far.
    pub(crate) marks: usize,
    /// The shortest cache lifetime that was requested so far, in seconds. 0 stands for the provider's default.
    pub(crate) lifetime_s: Option<u32>,
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(text: &'a [u8]) -> Self {
        Self { rest: text, marks: 0, lifetime_s: None }
    }

    /// Skips separators, and returns the first byte of the next token.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        let start = self.rest.iter().position(|byte| !matches!(byte, b',' | b':' | ..=b' '))?;
        self.rest = &self.rest[start..];
        Some(self.rest[0])
    }

    /// Reads `bracket` if it is the next token.
    pub(crate) fn accept(&mut self, bracket: u8) -> bool {
        let is_next = self.peek() == Some(bracket);
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    /// Reads a string with its quotes, or else one byte.
    #[inline(always)]
    pub(crate) fn token(&mut self) -> Option<&'a [u8]> {
        let mut length = 1;
        if self.peek()? == b'"' {
            length = 2 + json_string::find_closing_quote(&self.rest[1..])?;
        }
        self.rest.split_off(..length)
    }

    /// Reads one value, and passes all its tokens except brackets to `visit`.
    fn walk(&mut self, mut visit: impl FnMut(&mut Self, &'a [u8]) -> Option<()>) -> Option<()> {
        let mut depth = 0_usize;
        loop {
            match self.token()? {
                [b'{' | b'['] => depth += 1,
                [b'}' | b']'] => depth = depth.checked_sub(1)?,
                token => visit(self, token)?,
            }
            // A number or a keyword continues up to a separator.
            if depth == 0 && matches!(self.rest, [] | [b',' | b'}' | b']' | ..=b' ', ..]) {
                return Some(());
            }
        }
    }

    pub(crate) fn skip_value(&mut self) -> Option<()> {
        self.walk(|_, _| Some(()))
    }

    pub(crate) fn hash_value(&mut self, digest: &mut Digest) -> Option<()> {
        self.walk(|scanner, token| {
            if is_mark(token) && scanner.rest.trim_ascii_start().starts_with(b":") {
                return scanner.read_mark();
            }
            digest.add_string(token);
            Some(())
        })
    }

    pub(crate) fn read_mark(&mut self) -> Option<()> {
        if self.peek()? != b'{' {
            return self.skip_value();
        }
        self.marks += 1;
        self.read_lifetime()
    }

    /// Reads a value that can contain a lifetime, such as `"5m"` or `"1h"`.
    pub(crate) fn read_lifetime(&mut self) -> Option<()> {
        let mut seconds = 0;
        self.walk(|_, token| {
            seconds = parse_seconds(token).unwrap_or(seconds);
            Some(())
        })?;
        self.lifetime_s = Some(self.lifetime_s.map_or(seconds, |shortest| shortest.min(seconds)));
        Some(())
    }
}

/// Returns whether a field is a cache mark of Anthropic, Bedrock or OpenAI.
#[inline]
pub(crate) fn is_mark(name: &[u8]) -> bool {
    matches!(name, b"\"cache_control\"" | b"\"cachePoint\"" | b"\"prompt_cache_breakpoint\"")
}

fn parse_seconds(token: &[u8]) -> Option<u32> {
    let [b'"', digits @ .., unit @ (b'm' | b'h'), b'"'] = token else { return None };
    let number: u32 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    number.checked_mul(if *unit == b'm' { 60 } else { 3_600 })
}
