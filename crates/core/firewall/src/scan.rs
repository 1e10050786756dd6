//! Scans complete or streamed text for matches of the rules.
//!
//! The scanner waits at any position where more input could still produce a match, so chunk boundaries do not affect
//! the result.

mod compiled_rule;

use crate::builtin::{DataClass, END_USER_FIELDS};
use crate::clean_cache::{BYTES_MIN, CleanTextCache};
use crate::pattern::{CharClasses, MatchStarts, MatchStatus};
use crate::rules::{BadRule, Detector, Mode, Rule, RuleSet, RuleSubject, ScanTarget};
use crate::table_header::HeaderTracker;
use compiled_rule::{CompiledRule, is_word_char};
use std::ops::Range;
use std::sync::Arc;

/// The number of bytes before a match that are searched for context words, which are labels such as `phone`.
pub const CONTEXT_BYTES: usize = 64;

/// The number of rules that share one prefilter. The prefilter's masks are `u64` values with one bit per rule.
const GROUP_SIZE: usize = 64;

/// A compiled rule set that can scan text.
#[derive(Debug, Default)]
pub struct Scanner {
    rules: Vec<CompiledRule>,
    /// One prefilter for every 64 rules.
    prefilters: Vec<Prefilter>,
    clean_cache: CleanTextCache,
}

/// A prefilter that uses the first bytes at a position to select the rules that can match there. Each mask has one bit
/// per rule.
#[derive(Debug)]
struct Prefilter {
    /// For each byte value, a bit mask of the rules whose matches can start with that byte.
    first: [u64; 256],
    /// Bit masks of the rules that can match, looked up by byte pair with `pair_index`. `pairs[0]` is for the first two
    /// bytes at a position, and `pairs[1]` is for the next two. See [`MatchStarts`].
    pairs: [Box<[u64]>; 2],
    /// A bit mask of the rules whose matches can start in the middle of a word.
    anywhere: u64,
}

/// Returns the index of a byte pair in a `Prefilter::pairs` table, formed from the lower five bits of each byte.
fn pair_index(first: u8, second: u8) -> usize {
    usize::from(first & 31) << 5 | usize::from(second & 31)
}

impl Prefilter {
    fn new(rules: &[CompiledRule]) -> Self {
        let pairs = || vec![0; 32 * 32].into_boxed_slice();
        let mut group = Self { first: [0; 256], pairs: [pairs(), pairs()], anywhere: 0 };
        for (bit, pattern) in rules.iter().enumerate().filter_map(|(bit, rule)| Some((bit, rule.pattern.as_ref()?))) {
            group.anywhere |= u64::from(!pattern.word_boundaries[0]) << bit;
            let MatchStarts { first, pairs } = pattern.match_starts();
            group.first.iter_mut().zip(first).for_each(|(mask, may)| *mask |= u64::from(may) << bit);
            for (table, rows) in group.pairs.iter_mut().zip(pairs) {
                let bits = rows.into_iter().flat_map(|row| (0..32).map(move |second| u64::from(row >> second & 1)));
                table.iter_mut().zip(bits).for_each(|(mask, may)| *mask |= may << bit);
            }
        }
        group
    }

    /// Returns the subset of the rules in `enabled` that can match at the start of `text`.
    fn candidates(&self, text: &[u8], enabled: u64) -> u64 {
        match text {
            &[a, b, c, d, ..] => {
                let enabled = enabled & self.first[usize::from(a)];
                if enabled == 0 {
                    0
                } else {
                    enabled & self.pairs[0][pair_index(a, b)] & self.pairs[1][pair_index(c, d)]
                }
            }
            &[a, ..] => enabled & self.first[usize::from(a)],
            [] => 0,
        }
    }
}

/// The side of an exchange that is scanned: the request or the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The request, which goes from a client to a model.
    Request,
    /// The response, which goes from a model to a client.
    Response,
}

/// The mode (disabled, monitor, redact or enforce) in which each guardrail rule applies to one request, indexed by the
/// rule's position in the `Scanner`.
pub type Modes = Arc<[Mode]>;

/// A match of a rule in a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleMatch {
    /// The index of the rule in its scanner.
    pub rule: u16,
    /// The byte range of the match.
    pub range: Range<usize>,
}

/// The state of a partial scan, which allows the scan to resume when more text arrives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanProgress {
    /// The earliest offset at which the next match can start.
    pub offset: usize,
    /// For each rule that has matched, a pair of the rule's index and the end offset of its latest match. A rule cannot
    /// match again before that offset, so its matches never overlap.
    match_ends: Vec<(u16, usize)>,
    /// Tracks table headers, so that a column header such as `phone` can serve as the label that a rule requires for
    /// the values in that column. `None` when the text is scanned in chunks.
    table: Option<HeaderTracker>,
}

impl ScanProgress {
    /// Adjusts the offsets after `by` bytes have been removed from the start of the text.
    pub fn shift(&mut self, by: usize) {
        self.offset -= by;
        self.match_ends.retain_mut(|(_, end)| {
            *end = end.saturating_sub(by);
            *end > 0
        });
    }
}

impl Scanner {
    /// Compiles the rules, skipping those that are disabled in every scope. Compilation can be slow.
    ///
    /// # Errors
    /// Returns an error if a rule cannot be compiled. The error identifies the rule.
    pub fn new(rules: &RuleSet) -> Result<Self, BadRule> {
        let enabled = rules.rules.iter().filter(|(_, rule)| rule.strictest_mode() != Mode::Disabled);
        // Compile an additional copy of a rule for each scope that has its own exceptions.
        let each = enabled.flat_map(|(name, rule)| {
            let scope = std::iter::once(None).chain(rule.allow_for.keys().cloned().map(Some));
            scope.map(move |scope| CompiledRule::new(name, rule, scope))
        });
        let rules = each.collect::<Result<Vec<_>, _>>()?;
        let groups = rules.chunks(GROUP_SIZE).map(Prefilter::new).collect();
        Ok(Self { rules, prefilters: groups, clean_cache: CleanTextCache::default() })
    }

    /// Returns the mode of each rule for a request or its response.
    pub fn modes(&self, subject: RuleSubject<'_>, direction: Direction) -> Modes {
        let mode = |compiled: &CompiledRule| match (compiled.rule.looks_at, direction) {
            (ScanTarget::Requests, Direction::Response) | (ScanTarget::Answers, Direction::Request) => Mode::Disabled,
            _ if compiled.rule.exception_scope(subject) != compiled.exception_scope.as_ref() => Mode::Disabled,
            _ => compiled.rule.mode(subject),
        };
        self.rules.iter().map(mode).collect()
    }

    /// Returns the name of a rule.
    pub fn rule_name(&self, rule: u16) -> &Arc<str> {
        &self.rules[usize::from(rule)].name
    }

    /// Returns the category of the data that a rule detects.
    pub fn data_class(&self, rule: u16) -> DataClass {
        self.rules[usize::from(rule)].class
    }

    /// Returns whether a rule calls an external guardrail service.
    pub fn is_external(&self, rule: u16) -> bool {
        self.rules[usize::from(rule)].rule.finds.service().is_some()
    }

    /// Returns whether `text` is on the allow list of the rule with index `rule`, so that it does not count as a match.
    pub fn is_on_allow_list(&self, rule: u16, text: &str) -> bool {
        self.rules[usize::from(rule)].is_allowed(text)
    }

    /// Returns whether a rule scans both requests and responses.
    pub(crate) fn scans_both_directions(&self, rule: u16) -> bool {
        self.rules[usize::from(rule)].rule.looks_at == ScanTarget::Both
    }

    /// Iterates over the index, name and definition of each rule.
    pub fn rules(&self) -> impl Iterator<Item = (u16, &Arc<str>, &Rule)> {
        (0..).zip(&self.rules).map(|(at, compiled)| (at, &compiled.name, &compiled.rule))
    }

    /// Returns the length in bytes of the longest possible match among the rules that redact or block. This length
    /// limits how much of a stream is held back.
    pub fn max_match_len(&self, modes: &Modes) -> usize {
        let acting = self.rules.iter().zip(modes.iter()).filter(|(_, mode)| mode.is_enforcing());
        acting.filter_map(|(rule, _)| rule.pattern.as_ref()).map(|pattern| pattern.max_match_len).max().unwrap_or(0)
    }

    /// Finds all matches of the enabled rules in a complete text. `member` is the name of the JSON field that contains
    /// the text, which can serve as a rule's context word.
    pub fn find(&self, modes: &Modes, text: &str, member: &str) -> Vec<RuleMatch> {
        let mut found = Vec::new();
        let hash = (text.len() >= BYTES_MIN).then(|| self.clean_cache.cache_key(modes, text, member));
        if hash.is_some_and(|hash| self.clean_cache.contains(hash)) {
            return found;
        }
        let mut progress = ScanProgress { table: Some(HeaderTracker::default()), ..ScanProgress::default() };
        self.scan(modes, text, member, true, &mut progress, &mut found);
        if let (Some(hash), true) = (hash, found.is_empty()) {
            self.clean_cache.add(hash);
        }
        found
    }

    /// Returns a match of the `end_user` rule that covers all of `text`, if `member` names an end-user ID field such as
    /// `user`. Do not call this for tool arguments, which may have unrelated fields with these names.
    pub fn match_end_user(&self, modes: &Modes, text: &str, member: &str) -> Option<RuleMatch> {
        if text.is_empty() || !END_USER_FIELDS.contains(&member) {
            return None;
        }
        let is_end_user_rule = |(rule, mode): (&CompiledRule, &Mode)| {
            *mode != Mode::Disabled && rule.rule.finds == Detector::BuiltIn && *rule.name == *"end_user"
        };
        let rule = self.rules.iter().zip(modes.iter()).position(is_end_user_rule)?;
        (!self.rules[rule].is_allowed(text))
            .then(|| RuleMatch { rule: u16::try_from(rule).unwrap_or(u16::MAX), range: 0..text.len() })
    }

    /// Resumes scanning `text` from `progress` and appends the matches to `found`. Stops at the first position where a
    /// match depends on text that has not arrived yet.
    ///
    /// `is_whole` means that no more text will follow. `member` is the name of the JSON field that contains the text,
    /// and `text` can start in the middle of that field's value.
    pub fn scan(
        &self,
        modes: &Modes,
        text: &str,
        member: &str,
        is_whole: bool,
        progress: &mut ScanProgress,
        found: &mut Vec<RuleMatch>,
    ) {
        let bytes = text.as_bytes();
        let mut ends = Vec::new();
        let mut at = progress.offset;
        // Skip rules that need a character class that the complete text lacks. A partial text could still gain any
        // class.
        let classes = if is_whole && at == 0 { CharClasses::from_text(bytes) } else { CharClasses::ALL };
        let looking = self.active_masks(modes, classes);
        if looking.iter().all(|&bits| bits == 0) {
            progress.offset = bytes.len();
            return;
        }
        let is_anywhere = self.prefilters.iter().zip(&looking).any(|(group, &looking)| group.anywhere & looking != 0);
        let mut continues_word = text[..at].chars().next_back().is_some_and(is_word_char);
        while let Some(&byte) = bytes.get(at) {
            if continues_word && !is_anywhere && byte.is_ascii_alphanumeric() {
                // No match can start before the end of this word.
                let rest = &bytes[at..];
                at += rest.iter().position(|byte| !byte.is_ascii_alphanumeric()).unwrap_or(rest.len());
                continue;
            }
            let (is_word, width) = if byte.is_ascii() {
                (byte.is_ascii_alphanumeric(), 1)
            } else {
                text[at..].chars().next().map_or((false, 1), |letter| (is_word_char(letter), letter.len_utf8()))
            };
            // Digits after a decimal point continue the preceding number.
            let is_fraction = byte.is_ascii_digit() && matches!(bytes[..at], [.., b'0'..=b'9', b'.']);
            let in_word = continues_word && is_word || is_fraction;
            for (number, (group, &looking)) in self.prefilters.iter().zip(&looking).enumerate() {
                let mut enabled =
                    group.candidates(&bytes[at..], if in_word { looking & group.anywhere } else { looking });
                while enabled != 0 {
                    let rule = number * GROUP_SIZE + enabled.trailing_zeros() as usize;
                    enabled &= enabled - 1;
                    if self.match_rule(rule, (text, at, member), is_whole, &mut ends, (progress, found))
                        == MatchStatus::NeedsMoreInput
                    {
                        progress.offset = at;
                        return;
                    }
                }
            }
            continues_word = is_word;
            at += width;
        }
        progress.offset = at;
    }

    /// Returns the rules worth running on a text that contains the character classes `classes`, as one bit mask per
    /// group of 64 rules. A rule is included if it is enabled and the text has every class that its pattern requires.
    fn active_masks(&self, modes: &Modes, classes: CharClasses) -> Vec<u64> {
        let is_active = |(mode, compiled): (&Mode, &CompiledRule)| {
            *mode != Mode::Disabled
                && compiled.pattern.as_ref().is_some_and(|pattern| classes.contains(pattern.required_classes))
        };
        let bits = |(modes, rules): (&[Mode], &[CompiledRule])| {
            modes.iter().zip(rules).enumerate().map(|(bit, entry)| u64::from(is_active(entry)) << bit).sum::<u64>()
        };
        modes.chunks(GROUP_SIZE).zip(self.rules.chunks(GROUP_SIZE)).map(bits).collect()
    }

    /// Tries the rule with index `rule` at offset `at` of `text`, and appends its longest valid match to `found`.
    /// Returns [`MatchStatus::NeedsMoreInput`] if text that has not arrived yet could change the result.
    fn match_rule(
        &self,
        rule: usize,
        (text, at, member): (&str, usize, &str),
        is_whole: bool,
        ends: &mut Vec<usize>,
        (progress, found): (&mut ScanProgress, &mut Vec<RuleMatch>),
    ) -> MatchStatus {
        let compiled = &self.rules[rule];
        let rule = u16::try_from(rule).unwrap_or(u16::MAX);
        let Some(pattern) = &compiled.pattern else { return MatchStatus::Done };
        if progress.match_ends.iter().any(|&(other, end)| other == rule && end > at) {
            return MatchStatus::Done;
        }
        ends.clear();
        let look = pattern.match_prefix(&text.as_bytes()[at..], ends);
        // A match at the very end of the text could be part of a longer word.
        let is_open = look == MatchStatus::NeedsMoreInput || ends.last().is_some_and(|&end| at + end == text.len());
        if is_open && !is_whole {
            return MatchStatus::NeedsMoreInput;
        }
        let table = &mut progress.table;
        if let Some(&end) = ends.iter().rev().find(|&&end| compiled.is_match(text, at..at + end, member, table)) {
            progress.match_ends.retain(|&(other, _)| other != rule);
            progress.match_ends.push((rule, at + end));
            found.push(RuleMatch { rule, range: at..at + end });
        }
        MatchStatus::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::RuleScope;
    use ledger::model::TeamId;

    fn scanner(rules: &[(&str, Rule)]) -> Scanner {
        let everywhere = |mut rule: Rule| {
            rule.modes.insert(RuleScope::Cluster, Mode::Redact);
            rule
        };
        let rules = rules.iter().map(|(name, rule)| ((*name).to_owned(), everywhere(rule.clone()))).collect();
        Scanner::new(&RuleSet { rules, ..RuleSet::default() }).unwrap()
    }

    fn found(scanner: &Scanner, text: &str, member: &str) -> Vec<String> {
        let modes = scanner.modes(RuleSubject::default(), Direction::Request);
        let shown = |found: RuleMatch| format!("{}:{}", scanner.rule_name(found.rule), &text[found.range]);
        scanner.find(&modes, text, member).into_iter().map(shown).collect()
    }

    fn pattern(pattern: &str) -> Rule {
        Rule { finds: Detector::Pattern { pattern: pattern.to_owned(), longest: 40 }, ..Rule::default() }
    }

    fn words(words: &[&str]) -> Rule {
        Rule {
            finds: Detector::Words { words: words.iter().map(|&word| word.to_owned()).collect() },
            ..Rule::default()
        }
    }

    #[test]
    fn each_kind_of_rule_finds_whole_words() {
        let rules = [
            ("email", Rule::default()),
            ("ticket", pattern(r"\bACME-\d{3,5}\b")),
            ("hidden", pattern("[xy]{2}")),
            ("people", words(&["Ann", "Ann Lee", "müller", "shed", "he"])),
        ];
        let scanner = scanner(&rules);
        for (text, expected) in [
            ("Ask ann.lee@example.com, now", &["email:ann.lee@example.com"][..]),
            ("ACME-1234 XACME-123 ACME-123456", &["ticket:ACME-1234"]),
            ("axyyb", &["hidden:xy"]),
            ("ANN LEE met MÜLLER; Annette did not", &["people:ANN LEE", "people:MÜLLER"]),
            ("she hed shed", &["people:shed"]),
            ("東京Ann東京", &["people:Ann"]),
            ("", &[]),
        ] {
            let mut got = found(&scanner, text, "");
            got.retain(|found| !found.ends_with(":ann"));
            assert_eq!(got, expected, "{text}");
        }
    }

    #[test]
    fn a_text_without_a_rules_prerequisite_is_not_searched_for_that_rule() {
        let scanner =
            scanner(&[("email", Rule::default()), ("ticket", pattern("[A-Z]{2,4}-[0-9]{3}")), ("x", pattern("x@?y"))]);
        let needs: Vec<CharClasses> =
            scanner.rules.iter().map(|rule| rule.pattern.as_ref().unwrap().required_classes).collect();
        assert_eq!(needs, [CharClasses::from_text(b"@"), CharClasses::from_text(b"-1"), CharClasses::from_text(b"")]);
        assert_eq!(found(&scanner, "AB-123 xy", ""), ["ticket:AB-123", "x:xy"]);
    }

    #[test]
    fn a_cached_clean_result_applies_only_to_the_same_rules_and_field() {
        let near = Rule { near: vec!["badge".to_owned()], ..pattern("[0-9]{4}") };
        let scanner = scanner(&[("badge", near)]);
        let text = format!("{} 1234", "word ".repeat(BYTES_MIN / 5));
        for (member, count) in [("x", 0), ("badge", 1), ("x", 0), ("badge", 1)] {
            assert_eq!(found(&scanner, &text, member).len(), count, "{member}");
        }
        let none: Modes = [Mode::Disabled].into();
        assert_eq!((scanner.find(&none, &text, "badge").len(), found(&scanner, &text, "badge").len()), (0, 1));
    }

    #[test]
    fn a_match_can_require_a_context_word_and_can_be_allowlisted() {
        let near = Rule { near: vec!["Badge".to_owned()], ..pattern("[0-9]{4}") };
        let scanner = scanner(&[
            ("badge", near),
            (
                "email",
                Rule {
                    allow: vec!["*@Example.com".to_owned(), "bot@*".to_owned(), "a@b.de".to_owned()],
                    ..Rule::default()
                },
            ),
        ]);
        let far = format!("badge {} 1234", "-".repeat(CONTEXT_BYTES));
        for (text, member, expected) in [
            ("my badge: 1234", "", &["badge:1234"][..]),
            ("badges 1234", "", &[]),
            ("1234", "badge_number", &["badge:1234"]),
            (&far, "", &[]),
            ("x@EXAMPLE.com bot@a.de A@b.de a@b.dev", "", &["email:a@b.dev"]),
        ] {
            assert_eq!(found(&scanner, text, member), expected, "{text}");
        }
    }

    /// Checks each value as it is typed, and as Word, banks, programs and lists format it.
    #[test]
    fn a_value_is_found_in_every_spelling() {
        let scanner = scanner(
            &["card", "iban", "phone", "phone_digits", "uk_nhs", "nl_bsn", "email"].map(|name| (name, Rule::default())),
        );
        let spaces = [" ", "\u{a0}", "\u{202f}", "\u{2009}"];
        let dashes = ["-", "\u{2011}", "\u{2013}"];
        let wide = |text: &str| {
            let wide =
                |letter: char| letter.to_digit(10).and_then(|digit| char::from_u32(0xff10 + digit)).unwrap_or(letter);
            text.chars().map(wide).collect::<String>()
        };
        for (rule, value) in [
            ("card", "4111 1111 1111 1111"),
            ("iban", "DE89 3704 0044 0532 0130 00"),
            ("phone", "+44 20 7946 0958"),
            ("phone", "415-555-0132"),
            ("uk_nhs", "401 023 2137"),
        ] {
            for (space, dash) in spaces.into_iter().flat_map(|space| dashes.map(|dash| (space, dash))) {
                let value = value.replace(' ', space).replace('-', dash);
                for value in [wide(&value), value] {
                    let text = format!("NHS, or whatever: {value}.");
                    let all = found(&scanner, &text, "");
                    assert!(all.contains(&format!("{rule}:{value}")), "{text:?}: {all:?}");
                }
            }
        }
        for (text, expected) in [
            (r#"{"patientNhsNumber":"4010232137"}"#, "uk_nhs:4010232137"),
            (r#"{"NHSNumber":"4010232137"}"#, "uk_nhs:4010232137"),
            (r#"{"homePhoneNumber":"07700900118"}"#, "phone_digits:07700900118"),
            ("iPhone 07700900118", ""),
            ("<UK_NHS_3125f1>, ward 7, 4010232137", ""),
            ("GET /?to=jo%40example.nl", "email:jo%40example.nl"),
            ("Susan.O'Hara@example.ie", "email:Susan.O'Hara@example.ie"),
        ] {
            assert_eq!(found(&scanner, text, "").concat(), expected, "{text}");
        }
        let list = |count: usize| format!("naam;bsn\n{}", "Jansen, with a rather long name;123456782\n".repeat(count));
        assert_eq!(found(&scanner, &list(500), "").len(), 500);
    }

    #[test]
    fn a_scoped_exception_applies_only_to_its_scope() {
        let allow_for = [(RuleScope::Tenant(TeamId([2; 16]).scope()), vec!["*@partner.de".to_owned()])].into();
        let scanner = scanner(&[("email", Rule { allow: vec!["a@b.de".to_owned()], allow_for, ..Rule::default() })]);
        let text = "a@b.de x@partner.de c@d.de";
        for (team, expected) in [(None, 2), (Some([2; 16]), 1), (Some([3; 16]), 2)] {
            let modes =
                scanner.modes(RuleSubject { team: team.map(TeamId), ..RuleSubject::default() }, Direction::Request);
            assert_eq!(scanner.find(&modes, text, "").len(), expected, "{team:?}");
        }
    }

    #[test]
    fn a_phrase_matches_across_a_line_break() {
        let scanner = scanner(&[("secret", words(&["Project Blue Heron"]))]);
        for text in
            ["project blue heron", "Project Blue\nHeron", "Project  Blue  Heron", "Project\u{a0}Blue\u{a0}Heron"]
        {
            assert_eq!(found(&scanner, text, "").len(), 1, "{text:?}");
        }
    }

    #[test]
    fn an_invalid_pattern_reports_the_reason() {
        for (wrong, part) in [
            ("(a", "unclosed group"),
            ("a*", "empty string"),
            ("^a", "scanned in chunks"),
            (r"a\bb", "scanned in chunks"),
            (r"(\w{50}){50}", "too large"),
        ] {
            let rules =
                [("wrong".to_owned(), Rule { modes: [(RuleScope::Cluster, Mode::Monitor)].into(), ..pattern(wrong) })];
            let error = Scanner::new(&RuleSet { rules: rules.into(), ..RuleSet::default() }).unwrap_err();
            assert!(error.problem.contains(part), "{wrong}: {error}");
        }
    }
}
