//! Searches a request body for the words that indicate an extra cost, in a single pass.

use aho_corasick::packed::Searcher;
use memchr::memmem;
use std::sync::LazyLock;

/// A feature that a word in a request body indicates.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Marker {
    /// A cache lifetime of an hour or longer.
    LongCache,
    AudioInput,
    /// A field that refers to a file.
    FileField,
    Document,
    Url,
}

const WORDS: [(&str, Marker); 13] = [
    ("\"1h\"", Marker::LongCache),
    ("\"12h\"", Marker::LongCache),
    ("input_audio\"", Marker::AudioInput),
    ("\"audio/", Marker::AudioInput),
    ("\"audio\\/", Marker::AudioInput),
    ("\"file_id", Marker::FileField),
    ("\"file_url", Marker::FileField),
    ("\"file_uri", Marker::FileField),
    ("\"fileUri", Marker::FileField),
    ("\"fileData", Marker::FileField),
    ("\"file_data", Marker::FileField),
    ("\"document\"", Marker::Document),
    ("\"url\"", Marker::Url),
];

/// The markers that a request body contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Markers(u8);

impl Markers {
    pub(crate) fn find(body: &[u8]) -> Self {
        static SEARCHER: LazyLock<Option<Searcher>> = LazyLock::new(|| Searcher::new(WORDS.map(|(word, _)| word)));
        // The searcher is unavailable on processors without SIMD instructions.
        let Some(searcher) = &*SEARCHER else { return Self::find_one_by_one(body) };
        let found = searcher.find_iter(body).filter(|found| !is_escaped_quote(body, found.start()));
        found.map(|found| WORDS[found.pattern().as_usize()].1).fold(Self::default(), Self::with)
    }

    fn find_one_by_one(body: &[u8]) -> Self {
        let has = |word: &str| memmem::find_iter(body, word).any(|at| !is_escaped_quote(body, at));
        WORDS.into_iter().filter(|(word, _)| has(word)).map(|(_, marker)| marker).fold(Self::default(), Self::with)
    }

    fn with(self, marker: Marker) -> Self {
        Self(self.0 | 1 << marker as u8)
    }

    pub(crate) fn contains(self, marker: Marker) -> bool {
        self.with(marker) == self
    }
}

/// Returns whether the byte at `at` is a quote that follows a backslash. Such a quote never starts a JSON string, but it
/// is common in prompts that contain source code.
fn is_escaped_quote(body: &[u8], at: usize) -> bool {
    body[..=at].ends_with(b"\\\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_that_are_quoted_in_a_text_are_not_markers() {
        let body = br#"{"file_path":"1h of {\"file_id\": \"audio/wav\"} in a \"document\""}"#;
        assert_eq!([Markers::find(body), Markers::find_one_by_one(body)], [Markers::default(); 2]);
        assert!(Markers::find(br#"{"text":"C:\\","file_id":"x"}"#).contains(Marker::FileField));
    }

    #[test]
    fn every_pair_of_words_is_found_at_any_offset() {
        for (first, first_marker) in WORDS {
            for (offset, (second, second_marker)) in WORDS.into_iter().enumerate() {
                let body = format!("{}{first}:{second}", " ".repeat(7 * offset)).into_bytes();
                let expected = Markers::default().with(first_marker).with(second_marker);
                assert_eq!([Markers::find(&body), Markers::find_one_by_one(&body)], [expected; 2], "{first} {second}");
            }
        }
    }
}
