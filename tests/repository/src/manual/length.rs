//! The published manual and each of its guides stay within their word limits.

use super::links::published;
use super::pages;
use crate::assert_none;
use regex::Regex;

const MANUAL_WORDS_MAX: usize = 60_000;
const GUIDE_WORDS_MAX: usize = 1_000;

/// The pages for looking things up, which count only toward the manual's limit.
const NOT_GUIDES: [&str; 2] = ["docs/reference/", "docs/internals/benchmarks.md"];

/// Counts words as `wc -w` does, without the text from a generator's comment to its end marker or the page's end.
fn written_words(page: &str) -> usize {
    let generated = Regex::new(r"(?s)<!--[^>]*[Gg]enerated.*?(<!-- End[^>]*>|\z)").unwrap();
    generated.replace_all(page, "").split_whitespace().count()
}

#[test]
fn generated_text_is_not_counted() {
    assert_eq!(written_words("one <!-- Generated --> a <!-- End --> two <!-- This is generated --> b"), 2);
}

#[test]
fn the_manual_is_within_its_word_limits() {
    let pages = pages();
    let mut problems = Vec::new();
    let mut total = 0;
    for path in published(&pages) {
        let words = written_words(&pages[&path]);
        total += words;
        if words > GUIDE_WORDS_MAX && !NOT_GUIDES.iter().any(|start| path.starts_with(start)) {
            problems.push(format!("{path} has {words} words, but a guide can have {GUIDE_WORDS_MAX}"));
        }
    }
    if total > MANUAL_WORDS_MAX {
        problems.push(format!("the manual has {total} written words, but can have {MANUAL_WORDS_MAX}"));
    }
    assert_none(&problems);
}
