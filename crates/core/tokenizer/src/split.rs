//! Splits a text into the pieces within which tokens are found.
//!
//! Source: the patterns of `cl100k_base` and `o200k_base` in tiktoken's `tiktoken_ext/openai_public.py`. What they say is quoted at
//! the function that does it; where an expression would try again with less, so does the code.

use crate::class::Class;

/// What may stand before the letters of a word: neither letter nor number nor the end of a line.
const NO_LEAD: Class = Class::LETTER.or(Class::NUMBER);
/// Letters that a word of `o200k_base` may begin with.
const HEAD: Class = Class::UPPER.or(Class::CASELESS).or(Class::MARK);
/// Letters that it may end with.
const TAIL: Class = Class::LOWER.or(Class::CASELESS).or(Class::MARK);
/// What is no part of a run of signs.
const NO_SIGN: Class = Class::SPACE.or(Class::LETTER).or(Class::NUMBER);

/// The pieces of a text for `cl100k_base`.
pub(crate) fn cl100k(text: &str) -> impl Iterator<Item = &str> {
    pieces(text, |rest, first| {
        let ended = |end: usize| (end > 0).then_some(end);
        ended(contraction(rest)).or_else(|| plain_word(rest, first)).or_else(|| signs(rest, is_line_end))
    })
}

/// The pieces of a text for `o200k_base`.
pub(crate) fn o200k(text: &str) -> impl Iterator<Item = &str> {
    pieces(text, |rest, first| cased_word(rest, first).or_else(|| signs(rest, |char| is_line_end(char) || char == '/')))
}

/// Cuts one piece after the other. `own` finds those that the vocabularies differ in; numbers and white space are alike in both.
fn pieces<'a>(text: &'a str, own: impl Fn(&'a str, char) -> Option<usize>) -> impl Iterator<Item = &'a str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let end = own(rest, first).unwrap_or_else(|| match Class::of(first) {
            Class::NUMBER => number(rest),
            _ => space(rest),
        });
        let (piece, left) = rest.split_at(end);
        rest = left;
        Some(piece)
    })
}

fn is_line_end(char: char) -> bool {
    matches!(char, '\r' | '\n')
}

/// How many bytes of the text's beginning are of these characters.
fn run(text: &str, is: impl Fn(char) -> bool) -> usize {
    text.char_indices().find(|&(_, char)| !is(char)).map_or(text.len(), |(at, _)| at)
}

fn run_of(text: &str, any: Class) -> usize {
    run(text, |char| Class::of(char).is(any))
}

/// `(?i:'s|'t|'re|'ve|'m|'ll|'d)`: its length, or 0.
fn contraction(text: &str) -> usize {
    let Some(rest) = text.strip_prefix('\'') else { return 0 };
    let mut chars = rest.chars();
    match (chars.next(), chars.next()) {
        (Some('s' | 'S' | 't' | 'T' | 'm' | 'M' | 'd' | 'D'), _) => 2,
        // The long s, which is an s in another case.
        (Some('\u{17f}'), _) => 3,
        (Some('r' | 'R' | 'v' | 'V'), Some('e' | 'E')) | (Some('l' | 'L'), Some('l' | 'L')) => 3,
        _ => 0,
    }
}

/// Where a word's letters may begin: behind a character that is no part of it, and at once.
fn starts(first: char) -> [Option<usize>; 2] {
    let leads = !is_line_end(first) && !Class::of(first).is(NO_LEAD);
    [leads.then_some(first.len_utf8()), Some(0)]
}

/// `[^\r\n\p{L}\p{N}]?\p{L}+`
fn plain_word(text: &str, first: char) -> Option<usize> {
    starts(first).into_iter().flatten().find_map(|start| {
        let letters = run_of(&text[start..], Class::LETTER);
        (letters > 0).then_some(start + letters)
    })
}

/// `[^\r\n\p{L}\p{N}]?[\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}]*[\p{Ll}\p{Lm}\p{Lo}\p{M}]+(?i:'s|'t|'re|'ve|'m|'ll|'d)?`, or else
/// `[^\r\n\p{L}\p{N}]?[\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}]+[\p{Ll}\p{Lm}\p{Lo}\p{M}]*(?i:'s|'t|'re|'ve|'m|'ll|'d)?`
fn cased_word(text: &str, first: char) -> Option<usize> {
    let from = || starts(first).into_iter().flatten();
    let with_tail = from().find_map(|start| Some(start + head_and_tail(&text[start..])?));
    // Where there is no tail, a head is followed by nothing that could be one.
    let end = with_tail.or_else(|| {
        from().find_map(|start| {
            let head = run_of(&text[start..], HEAD);
            (head > 0).then_some(start + head)
        })
    })?;
    Some(end + contraction(&text[end..]))
}

/// `[\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}]*[\p{Ll}\p{Lm}\p{Lo}\p{M}]+`
fn head_and_tail(text: &str) -> Option<usize> {
    let head = run_of(text, HEAD);
    let tail = run_of(&text[head..], TAIL);
    if tail > 0 {
        return Some(head + tail);
    }
    // The head gives back what can be a tail: all behind the last letter that can.
    let last = text[..head].char_indices().rev().find(|&(_, char)| Class::of(char).is(TAIL));
    last.map(|(at, char)| at + char.len_utf8())
}

/// ` ?[^\s\p{L}\p{N}]+` and what may follow.
fn signs(text: &str, follows: impl Fn(char) -> bool) -> Option<usize> {
    let start = usize::from(text.starts_with(' '));
    let signs = run(&text[start..], |char| !Class::of(char).is(NO_SIGN));
    let end = start + signs;
    (signs > 0).then(|| end + run(&text[end..], follows))
}

/// `\p{N}{1,3}`
fn number(text: &str) -> usize {
    let digits = text.chars().take(3).take_while(|&char| Class::of(char) == Class::NUMBER);
    digits.map(char::len_utf8).sum()
}

/// `\s*[\r\n]+|\s+(?!\S)|\s+`
fn space(text: &str) -> usize {
    let end = run_of(text, Class::SPACE);
    if let Some(line_end) = text[..end].rfind(['\r', '\n']) {
        return line_end + 1;
    }
    let last = text[..end].chars().next_back().map_or(0, char::len_utf8);
    // The last one belongs to the word that follows, unless it is the only one.
    if end == text.len() || end == last { end } else { end - last }
}
