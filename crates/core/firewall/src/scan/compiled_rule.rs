//! One compiled rule, which decides from the surrounding text and its exceptions whether a value is a match.

use super::CONTEXT_BYTES;
use crate::builtin::{self, BuiltInRule, DataClass};
use crate::pattern::{Pattern, case_variants};
use crate::rules::{BadRule, Detector, Rule, RuleScope};
use crate::table_header::HeaderTracker;
use crate::unicode_variants;
use aho_corasick::AhoCorasick;
use std::ops::Range;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct CompiledRule {
    pub(super) name: Arc<str>,
    pub(super) class: DataClass,
    pub(super) rule: Rule,
    pub(super) pattern: Option<Pattern>,
    check: fn(&str) -> bool,
    /// The context words, one of which must precede a match, or `None` if the rule needs no context.
    context_words: Option<AhoCorasick>,
    pub(super) allow: Vec<AllowPattern>,
    /// The scope whose `allow_for` exceptions are compiled into this copy of the rule. A rule has one compiled copy for
    /// each scope in `allow_for`, plus a copy with `None` for all other requests.
    pub(super) exception_scope: Option<RuleScope>,
}

#[derive(Debug)]
pub(super) enum AllowPattern {
    Exact(String),
    Prefix(String),
    Suffix(String),
}

impl CompiledRule {
    pub(super) fn new(name: &str, rule: &Rule, scope: Option<RuleScope>) -> Result<Self, BadRule> {
        let known: Option<&'static BuiltInRule> = builtin::find(name);
        let pattern = match (&rule.finds, known) {
            (Detector::BuiltIn, Some(known)) if known.max_match_len > 0 => {
                Some(Pattern::built_in(known.pattern, known.max_match_len, known.is_number()))
            }
            (Detector::Pattern { pattern, longest }, _) => Some(Pattern::from_regex(pattern, *longest)),
            (Detector::Words { words }, _) => Some(Pattern::from_words(words.iter().map(String::as_str))),
            _ => None,
        };
        let near = rule
            .near
            .iter()
            .map(String::as_str)
            .chain(known.into_iter().flat_map(|known| known.context_words).copied());
        let near: Vec<String> = near.flat_map(case_variants).collect();
        let near = (!near.is_empty()).then(|| AhoCorasick::builder().ascii_case_insensitive(true).build(near));
        let near = near.transpose().map_err(|_| BadRule::new(name, "`near` lists too many words; remove some"))?;
        Ok(Self {
            name: name.into(),
            class: known.map_or(DataClass::Personal, |known| known.class),
            pattern: pattern.transpose().map_err(|problem| BadRule::new(name, problem))?,
            check: known.map_or(|_| true, |known| known.check),
            context_words: near,
            allow: rule
                .allow
                .iter()
                .chain(scope.as_ref().and_then(|scope| rule.allow_for.get(scope)).into_iter().flatten())
                .map(|text| AllowPattern::parse(&text.to_lowercase()))
                .collect(),
            exception_scope: scope,
            rule: rule.clone(),
        })
    }

    pub(super) fn is_match(
        &self,
        text: &str,
        at: Range<usize>,
        member: &str,
        table: &mut Option<HeaderTracker>,
    ) -> bool {
        let matched = &text[at.clone()];
        let ends_in_word = matched.chars().next_back().is_some_and(is_word_char);
        let ends_word = self.pattern.as_ref().is_some_and(|pattern| pattern.word_boundaries[1]);
        if ends_word && ends_in_word && text[at.end..].chars().next().is_some_and(is_word_char) {
            return false;
        }
        (self.check)(&unicode_variants::normalize_to_ascii(matched))
            && !self.is_allowed(matched)
            && (self.has_context_word(&text[..at.start], member)
                || table.as_mut().is_some_and(|table| self.has_header_context(table.header_at(text, at.start))))
    }

    /// Returns whether a column header contains one of the rule's context words.
    fn has_header_context(&self, head: &str) -> bool {
        self.context_words.as_ref().is_some_and(|near| has_word(head, near))
    }

    pub(super) fn is_allowed(&self, matched: &str) -> bool {
        if self.allow.is_empty() {
            return false;
        }
        let matched = matched.to_lowercase();
        self.allow.iter().any(|allowed| match allowed {
            AllowPattern::Exact(text) => matched == *text,
            AllowPattern::Prefix(text) => matched.starts_with(text),
            AllowPattern::Suffix(text) => matched.ends_with(text),
        })
    }

    fn has_context_word(&self, before: &str, member: &str) -> bool {
        let Some(near) = &self.context_words else { return true };
        let before = &before[before.ceil_char_boundary(before.len().saturating_sub(CONTEXT_BYTES))..];
        has_word(before, near) || has_word(member, near)
    }
}

/// Returns whether `text` contains one of `words` as a whole word.
fn has_word(text: &str, words: &AhoCorasick) -> bool {
    words.find_overlapping_iter(text).any(|found| {
        let before = &text[..found.start()];
        let word = &text[found.start()..found.end()];
        let after = &text[found.end()..];
        starts_word(before, word) && ends_word(word, after) && !is_placeholder(before, after)
    })
}

fn is_letter(letter: Option<char>) -> bool {
    letter.is_some_and(|letter| is_word_char(letter) && !letter.is_numeric())
}

fn is_upper(letter: Option<char>) -> bool {
    letter.is_some_and(char::is_uppercase)
}

/// Returns whether `word`, which follows `before`, starts at a word boundary. A camel case boundary counts, as in
/// `homePhone`, except after a single lowercase letter, as in the product name `iPhone`.
fn starts_word(before: &str, word: &str) -> bool {
    let mut before = before.chars().rev();
    let last = before.next();
    !is_letter(last) || is_upper(word.chars().next()) && !is_upper(last) && is_letter(before.next())
}

/// Returns whether `word` ends at a word boundary, including inside identifiers such as `phoneNumber` and `NHSNumber`.
fn ends_word(word: &str, after: &str) -> bool {
    let mut after = after.chars();
    let next = after.next();
    !is_letter(next) || is_upper(next) && (!is_upper(word.chars().next_back()) || !is_upper(after.next()))
}

/// Returns whether the word between `before` and `after` is part of a placeholder, like `PHONE` in `<PHONE_7f3a9c>`.
/// Such a word must not count as a context word for a number that follows.
fn is_placeholder(before: &str, after: &str) -> bool {
    const HEX_LENGTHS: [usize; 2] = [6, 12];
    let Some((name, _)) = after.split_once('>') else { return false };
    let is_hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    let ends_so =
        name.rsplit_once('_').is_some_and(|(_, end)| HEX_LENGTHS.contains(&end.len()) && end.bytes().all(is_hex));
    let is_name = |letter: char| letter.is_ascii_uppercase() || letter.is_ascii_digit() || letter == '_';
    let begin = before.trim_end_matches(is_name);
    // If `begin` is empty, the opening bracket may have been cut off.
    ends_so && (begin.is_empty() || begin.ends_with('<'))
}

impl AllowPattern {
    fn parse(text: &str) -> Self {
        match (text.strip_prefix('*'), text.strip_suffix('*')) {
            (Some(end), _) => Self::Suffix(end.to_owned()),
            (None, Some(begin)) => Self::Prefix(begin.to_owned()),
            (None, None) => Self::Exact(text.to_owned()),
        }
    }
}

/// Returns whether `letter` is a letter or digit for the purpose of finding word boundaries. Returns `false` for
/// scripts that are written without spaces, such as Chinese and Thai.
pub(super) fn is_word_char(letter: char) -> bool {
    let is_spaceless = matches!(letter, '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}' | '\u{2e80}'..='\u{d7ff}' | '\u{20000}'..='\u{3ffff}');
    letter.is_alphanumeric() && !is_spaceless
}
