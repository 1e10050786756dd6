//! Finds what the rules look for in a text, whole or as it comes: what a piece may still become a part of is left open, so that the cuts
//! change nothing.

use crate::builtin::{self, BuiltIn, Class, SAYS_WHO_ASKS};
use crate::clean::{BYTES_MIN, CleanTexts};
use crate::pattern::{Begin, Look, Pattern, Signs, spellings};
use crate::rules::{BadRule, Finds, For, LooksAt, Mode, Rule, RuleSet, Whose};
use crate::spelling;
use crate::table_head::TableHead;
use aho_corasick::AhoCorasick;
use std::ops::Range;
use std::sync::Arc;

/// How far before a match the words are looked for that it needs.
///
/// Units: bytes.
pub const NEAR: usize = 64;

/// Rules that a word of bits has room for.
const GROUP: usize = 64;

/// A set of rules, ready to look at texts.
#[derive(Debug, Default)]
pub struct Scanner {
    rules: Vec<ReadyRule>,
    /// For each 64 of them.
    groups: Vec<Group>,
    clean: CleanTexts,
}

/// Tells by the first bytes of a place which rules may have a match there: a bit for each.
#[derive(Debug)]
struct Group {
    /// By the first byte.
    first: [u64; 256],
    /// By the first two bytes, and by the next two; see [`Begin`].
    pairs: [Box<[u64]>; 2],
    /// Those that may begin in the middle of a word.
    anywhere: u64,
}

/// Where a pair of bytes stands in a table of pairs.
fn pair(first: u8, second: u8) -> usize {
    usize::from(first & 31) << 5 | usize::from(second & 31)
}

impl Group {
    fn new(rules: &[ReadyRule]) -> Self {
        let pairs = || vec![0; 32 * 32].into_boxed_slice();
        let mut group = Self { first: [0; 256], pairs: [pairs(), pairs()], anywhere: 0 };
        for (bit, pattern) in rules.iter().enumerate().filter_map(|(bit, rule)| Some((bit, rule.pattern.as_ref()?))) {
            group.anywhere |= u64::from(!pattern.bounds[0]) << bit;
            let Begin { first, pairs } = pattern.begin();
            group.first.iter_mut().zip(first).for_each(|(of, may)| *of |= u64::from(may) << bit);
            for (table, rows) in group.pairs.iter_mut().zip(pairs) {
                let bits = rows.into_iter().flat_map(|row| (0..32).map(move |second| u64::from(row >> second & 1)));
                table.iter_mut().zip(bits).for_each(|(of, may)| *of |= may << bit);
            }
        }
        group
    }

    /// The rules of `these` that may have a match at the begin of `text`.
    fn at(&self, text: &[u8], these: u64) -> u64 {
        match text {
            &[a, b, c, d, ..] => {
                let these = these & self.first[usize::from(a)];
                if these == 0 { 0 } else { these & self.pairs[0][pair(a, b)] & self.pairs[1][pair(c, d)] }
            }
            &[a, ..] => these & self.first[usize::from(a)],
            [] => 0,
        }
    }
}

#[derive(Debug)]
struct ReadyRule {
    name: Arc<str>,
    class: Class,
    rule: Rule,
    pattern: Option<Pattern>,
    check: fn(&str) -> bool,
    /// The words of which one has to stand before a match; none where it needs none.
    near: Option<AhoCorasick>,
    allow: Vec<Allowed>,
    /// For whose requests its exceptions hold; none: for those of whom there are no others.
    of: Option<For>,
}

#[derive(Debug)]
enum Allowed {
    Whole(String),
    Begin(String),
    End(String),
}

/// Which way a text goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// From a client to a model.
    Request,
    /// Back.
    Answer,
}

/// What each rule does with the texts of one request.
pub type Modes = Arc<[Mode]>;

/// A match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The rule's place in its scanner.
    pub rule: u16,
    /// Where it stands.
    pub at: Range<usize>,
}

/// How far a text was looked at, so that the look can go on when more of it comes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Where the next match may begin.
    pub at: usize,
    /// By rule, where its last match ended: another one begins there at the earliest.
    ends: Vec<(u16, usize)>,
    /// The table at hand, of a text that is there as a whole.
    table: Option<TableHead>,
}

impl Progress {
    /// Goes on in a text that begins so many bytes later.
    pub fn shift(&mut self, by: usize) {
        self.at -= by;
        self.ends.retain_mut(|(_, end)| {
            *end = end.saturating_sub(by);
            *end > 0
        });
    }
}

impl Scanner {
    /// Builds what the rules need. Takes a moment; rules that look at nothing are left out.
    ///
    /// # Errors
    /// Names the rule whose pattern cannot be.
    pub fn new(rules: &RuleSet) -> Result<Self, BadRule> {
        let looks = rules.rules.iter().filter(|(_, rule)| rule.strictest() != Mode::Disabled);
        // A rule stands once more for each who has exceptions of their own.
        let each = looks.flat_map(|(name, rule)| {
            let of = std::iter::once(None).chain(rule.allow_for.keys().cloned().map(Some));
            of.map(move |of| ReadyRule::new(name, rule, of))
        });
        let rules = each.collect::<Result<Vec<_>, _>>()?;
        let groups = rules.chunks(GROUP).map(Group::new).collect();
        Ok(Self { rules, groups, clean: CleanTexts::default() })
    }

    /// What each rule does with a request or its answer.
    pub fn modes(&self, whose: Whose<'_>, way: Way) -> Modes {
        let mode = |ready: &ReadyRule| match (ready.rule.looks_at, way) {
            (LooksAt::Requests, Way::Answer) | (LooksAt::Answers, Way::Request) => Mode::Disabled,
            _ if ready.rule.exceptions_of(whose) != ready.of.as_ref() => Mode::Disabled,
            _ => ready.rule.mode(whose),
        };
        self.rules.iter().map(mode).collect()
    }

    /// The name of a rule.
    pub fn name(&self, rule: u16) -> &Arc<str> {
        &self.rules[usize::from(rule)].name
    }

    /// What a rule is about.
    pub fn class(&self, rule: u16) -> Class {
        self.rules[usize::from(rule)].class
    }

    /// Whether a rule asks a filter outside.
    pub fn asks_outside(&self, rule: u16) -> bool {
        self.rules[usize::from(rule)].rule.finds.service().is_some()
    }

    /// Whether a text is one of the exceptions of a rule.
    pub fn allows(&self, rule: u16, text: &str) -> bool {
        self.rules[usize::from(rule)].is_allowed(text)
    }

    /// Whether a rule that looks at an answer has looked at its request.
    pub(crate) fn looks_at_both(&self, rule: u16) -> bool {
        self.rules[usize::from(rule)].rule.looks_at == LooksAt::Both
    }

    /// The rules by their places, with what they are.
    pub fn rules(&self) -> impl Iterator<Item = (u16, &Arc<str>, &Rule)> {
        (0..).zip(&self.rules).map(|(at, ready)| (at, &ready.name, &ready.rule))
    }

    /// The longest match of the rules that act, which is the most that is held back of a stream.
    pub fn longest(&self, modes: &Modes) -> usize {
        let acting = self.rules.iter().zip(modes.iter()).filter(|(_, mode)| mode.acts());
        acting.filter_map(|(rule, _)| rule.pattern.as_ref()).map(|pattern| pattern.longest).max().unwrap_or(0)
    }

    /// Finds all matches of a whole text.
    pub fn find(&self, modes: &Modes, text: &str, member: &str) -> Vec<Found> {
        let mut found = Vec::new();
        let hash = (text.len() >= BYTES_MIN).then(|| self.clean.hash(modes, text, member));
        if hash.is_some_and(|hash| self.clean.has(hash)) {
            return found;
        }
        let mut progress = Progress { table: Some(TableHead::default()), ..Progress::default() };
        self.scan(modes, text, member, true, &mut progress, &mut found);
        if let (Some(hash), true) = (hash, found.is_empty()) {
            self.clean.add(hash);
        }
        found
    }

    /// Finds who asks: all of a text that stands in a member for that. What a tool is given there is another matter.
    pub fn whose(&self, modes: &Modes, text: &str, member: &str) -> Option<Found> {
        if text.is_empty() || !SAYS_WHO_ASKS.contains(&member) {
            return None;
        }
        let is_it = |(rule, mode): (&ReadyRule, &Mode)| {
            *mode != Mode::Disabled && rule.rule.finds == Finds::BuiltIn && *rule.name == *"end_user"
        };
        let rule = self.rules.iter().zip(modes.iter()).position(is_it)?;
        (!self.rules[rule].is_allowed(text))
            .then(|| Found { rule: u16::try_from(rule).unwrap_or(u16::MAX), at: 0..text.len() })
    }

    /// Goes on looking at a text, of which more may come unless it `is_whole`: up to the first place where a match may have begun that the
    /// text does not decide. `member` is the name of the member whose value it is; the text may begin in the middle.
    pub fn scan(
        &self,
        modes: &Modes,
        text: &str,
        member: &str,
        is_whole: bool,
        progress: &mut Progress,
        found: &mut Vec<Found>,
    ) {
        let (bytes, mut ends) = (text.as_bytes(), Vec::new());
        let mut at = progress.at;
        // What a whole text lacks, no match in it has. Of others more may come.
        let signs = if is_whole && at == 0 { Signs::of(bytes) } else { Signs::ALL };
        let looking = self.looking(modes, signs);
        if looking.iter().all(|&bits| bits == 0) {
            progress.at = bytes.len();
            return;
        }
        let is_anywhere = self.groups.iter().zip(&looking).any(|(group, &looking)| group.anywhere & looking != 0);
        let mut goes_on = text[..at].chars().next_back().is_some_and(is_of_word);
        while let Some(&byte) = bytes.get(at) {
            if goes_on && !is_anywhere && byte.is_ascii_alphanumeric() {
                // Nothing begins before the word ends.
                let rest = &bytes[at..];
                at += rest.iter().position(|byte| !byte.is_ascii_alphanumeric()).unwrap_or(rest.len());
                continue;
            }
            let (is_word, width) = if byte.is_ascii() {
                (byte.is_ascii_alphanumeric(), 1)
            } else {
                text[at..].chars().next().map_or((false, 1), |letter| (is_of_word(letter), letter.len_utf8()))
            };
            // The digits behind a point go on with the number before it.
            let is_fraction = byte.is_ascii_digit() && matches!(bytes[..at], [.., b'0'..=b'9', b'.']);
            let in_word = goes_on && is_word || is_fraction;
            for (number, (group, &looking)) in self.groups.iter().zip(&looking).enumerate() {
                let mut these = group.at(&bytes[at..], if in_word { looking & group.anywhere } else { looking });
                while these != 0 {
                    let rule = number * GROUP + these.trailing_zeros() as usize;
                    these &= these - 1;
                    if self.look(rule, (text, at, member), is_whole, &mut ends, (progress, found)) == Look::Open {
                        progress.at = at;
                        return;
                    }
                }
            }
            goes_on = is_word;
            at += width;
        }
        progress.at = at;
    }

    /// The rules that have to look at a text with these signs: a bit for each.
    fn looking(&self, modes: &Modes, signs: Signs) -> Vec<u64> {
        let looks = |(mode, ready): (&Mode, &ReadyRule)| {
            *mode != Mode::Disabled && ready.pattern.as_ref().is_some_and(|pattern| signs.has(pattern.needs))
        };
        let bits = |(modes, rules): (&[Mode], &[ReadyRule])| {
            modes.iter().zip(rules).enumerate().map(|(bit, of)| u64::from(looks(of)) << bit).sum::<u64>()
        };
        modes.chunks(GROUP).zip(self.rules.chunks(GROUP)).map(bits).collect()
    }

    /// Has one rule look at one place; says whether more text is needed to decide.
    fn look(
        &self,
        rule: usize,
        (text, at, member): (&str, usize, &str),
        is_whole: bool,
        ends: &mut Vec<usize>,
        (progress, found): (&mut Progress, &mut Vec<Found>),
    ) -> Look {
        let (ready, rule) = (&self.rules[rule], u16::try_from(rule).unwrap_or(u16::MAX));
        let Some(pattern) = &ready.pattern else { return Look::Done };
        if progress.ends.iter().any(|&(other, end)| other == rule && end > at) {
            return Look::Done;
        }
        ends.clear();
        let look = pattern.look(&text.as_bytes()[at..], ends);
        // What ends with the text may be a part of a longer word.
        let is_open = look == Look::Open || ends.last().is_some_and(|&end| at + end == text.len());
        if is_open && !is_whole {
            return Look::Open;
        }
        let table = &mut progress.table;
        if let Some(&end) = ends.iter().rev().find(|&&end| ready.is_match(text, at..at + end, member, table)) {
            progress.ends.retain(|&(other, _)| other != rule);
            progress.ends.push((rule, at + end));
            found.push(Found { rule, at: at..at + end });
        }
        Look::Done
    }
}

impl ReadyRule {
    fn new(name: &str, rule: &Rule, of: Option<For>) -> Result<Self, BadRule> {
        let known: Option<&'static BuiltIn> = builtin::find(name);
        let pattern = match (&rule.finds, known) {
            (Finds::BuiltIn, Some(known)) if known.longest > 0 => {
                Some(Pattern::built_in(known.pattern, known.longest, known.is_number()))
            }
            (Finds::Pattern { pattern, longest }, _) => Some(Pattern::expression(pattern, *longest)),
            (Finds::Words { words }, _) => Some(Pattern::words(words.iter().map(String::as_str))),
            _ => None,
        };
        let near = rule.near.iter().map(String::as_str).chain(known.into_iter().flat_map(|known| known.near).copied());
        let near: Vec<String> = near.flat_map(spellings).collect();
        let near = (!near.is_empty()).then(|| AhoCorasick::builder().ascii_case_insensitive(true).build(near));
        let near = near.transpose().map_err(|_| BadRule::new(name, "it needs too many words before a match"))?;
        Ok(Self {
            name: name.into(),
            class: known.map_or(Class::Personal, |known| known.class),
            pattern: pattern.transpose().map_err(|problem| BadRule::new(name, problem))?,
            check: known.map_or(|_| true, |known| known.check),
            near,
            allow: rule
                .allow
                .iter()
                .chain(of.as_ref().and_then(|of| rule.allow_for.get(of)).into_iter().flatten())
                .map(|text| Allowed::of(&text.to_lowercase()))
                .collect(),
            of,
            rule: rule.clone(),
        })
    }

    fn is_match(&self, text: &str, at: Range<usize>, member: &str, table: &mut Option<TableHead>) -> bool {
        let matched = &text[at.clone()];
        let ends_in_word = matched.chars().next_back().is_some_and(is_of_word);
        let ends_word = self.pattern.as_ref().is_some_and(|pattern| pattern.bounds[1]);
        if ends_word && ends_in_word && text[at.end..].chars().next().is_some_and(is_of_word) {
            return false;
        }
        (self.check)(&spelling::plain(matched))
            && !self.is_allowed(matched)
            && (self.has_near(&text[..at.start], member)
                || table.as_mut().is_some_and(|table| self.is_below(table.of(text, at.start))))
    }

    /// Whether the head of a column has a word that it needs.
    fn is_below(&self, head: &str) -> bool {
        self.near.as_ref().is_some_and(|near| has_word(head, near))
    }

    fn is_allowed(&self, matched: &str) -> bool {
        if self.allow.is_empty() {
            return false;
        }
        let matched = matched.to_lowercase();
        self.allow.iter().any(|allowed| match allowed {
            Allowed::Whole(text) => matched == *text,
            Allowed::Begin(text) => matched.starts_with(text),
            Allowed::End(text) => matched.ends_with(text),
        })
    }

    fn has_near(&self, before: &str, member: &str) -> bool {
        let Some(near) = &self.near else { return true };
        let before = &before[before.ceil_char_boundary(before.len().saturating_sub(NEAR))..];
        has_word(before, near) || has_word(member, near)
    }
}

/// Whether a text has one of these words, at whose ends no other letters stand.
fn has_word(text: &str, words: &AhoCorasick) -> bool {
    words.find_overlapping_iter(text).any(|found| {
        let (before, word, after) = (&text[..found.start()], &text[found.start()..found.end()], &text[found.end()..]);
        begins_word(before, word) && ends_word(word, after) && !is_stand_in(before, after)
    })
}

fn is_letter(letter: Option<char>) -> bool {
    letter.is_some_and(|letter| is_of_word(letter) && !letter.is_numeric())
}

fn is_upper(letter: Option<char>) -> bool {
    letter.is_some_and(char::is_uppercase)
}

/// Also within a name as programs write it, as `homePhone`; one small letter begins a name of a product.
fn begins_word(before: &str, word: &str) -> bool {
    let mut before = before.chars().rev();
    let last = before.next();
    !is_letter(last) || is_upper(word.chars().next()) && !is_upper(last) && is_letter(before.next())
}

/// As `phoneNumber` and `NHSNumber` have it.
fn ends_word(word: &str, after: &str) -> bool {
    let mut after = after.chars();
    let next = after.next();
    !is_letter(next) || is_upper(next) && (!is_upper(word.chars().next_back()) || !is_upper(after.next()))
}

/// Whether a word is in the name of a stand-in, which says nothing of the next number.
fn is_stand_in(before: &str, after: &str) -> bool {
    const HEX: [usize; 2] = [6, 12];
    let Some((name, _)) = after.split_once('>') else { return false };
    let is_hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    let ends_so = name.rsplit_once('_').is_some_and(|(_, end)| HEX.contains(&end.len()) && end.bytes().all(is_hex));
    let is_name = |letter: char| letter.is_ascii_uppercase() || letter.is_ascii_digit() || letter == '_';
    let begin = before.trim_end_matches(is_name);
    // What stands further before was cut off.
    ends_so && (begin.is_empty() || begin.ends_with('<'))
}

impl Allowed {
    fn of(text: &str) -> Self {
        match (text.strip_prefix('*'), text.strip_suffix('*')) {
            (Some(end), _) => Self::End(end.to_owned()),
            (None, Some(begin)) => Self::Begin(begin.to_owned()),
            (None, None) => Self::Whole(text.to_owned()),
        }
    }
}

/// Whether a letter or digit makes words longer. Scripts without spaces have no such words.
fn is_of_word(letter: char) -> bool {
    let is_spaceless = matches!(letter, '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}' | '\u{2e80}'..='\u{d7ff}' | '\u{20000}'..='\u{3ffff}');
    letter.is_alphanumeric() && !is_spaceless
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::For;

    fn scanner(rules: &[(&str, Rule)]) -> Scanner {
        let everywhere = |mut rule: Rule| {
            rule.modes.insert(For::Cluster, Mode::Redact);
            rule
        };
        let rules = rules.iter().map(|(name, rule)| ((*name).to_owned(), everywhere(rule.clone()))).collect();
        Scanner::new(&RuleSet { rules, ..RuleSet::default() }).unwrap()
    }

    fn found(scanner: &Scanner, text: &str, member: &str) -> Vec<String> {
        let modes = scanner.modes(Whose::default(), Way::Request);
        let shown = |found: Found| format!("{}:{}", scanner.name(found.rule), &text[found.at]);
        scanner.find(&modes, text, member).into_iter().map(shown).collect()
    }

    fn pattern(pattern: &str) -> Rule {
        Rule { finds: Finds::Pattern { pattern: pattern.to_owned(), longest: 40 }, ..Rule::default() }
    }

    fn words(words: &[&str]) -> Rule {
        Rule { finds: Finds::Words { words: words.iter().map(|&word| word.to_owned()).collect() }, ..Rule::default() }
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
    fn a_text_without_what_a_rule_needs_is_not_searched_for_it() {
        let scanner =
            scanner(&[("email", Rule::default()), ("ticket", pattern("[A-Z]{2,4}-[0-9]{3}")), ("x", pattern("x@?y"))]);
        let needs: Vec<Signs> = scanner.rules.iter().map(|rule| rule.pattern.as_ref().unwrap().needs).collect();
        assert_eq!(needs, [Signs::of(b"@"), Signs::of(b"-1"), Signs::of(b"")]);
        assert_eq!(found(&scanner, "AB-123 xy", ""), ["ticket:AB-123", "x:xy"]);
    }

    #[test]
    fn a_text_that_was_clean_is_so_for_the_same_rules_and_member_only() {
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
    fn a_match_may_need_a_word_before_it_and_may_be_allowed() {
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
        let far = format!("badge {} 1234", "-".repeat(NEAR));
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

    /// Each value as it is typed, and as Word, banks, programs and lists write it.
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
    fn an_exception_of_some_holds_for_them_alone() {
        let allow_for = [(For::Team([2; 16]), vec!["*@partner.de".to_owned()])].into();
        let scanner = scanner(&[("email", Rule { allow: vec!["a@b.de".to_owned()], allow_for, ..Rule::default() })]);
        let text = "a@b.de x@partner.de c@d.de";
        for (team, expected) in [(None, 2), (Some([2; 16]), 1), (Some([3; 16]), 2)] {
            let modes = scanner.modes(Whose { team, ..Whose::default() }, Way::Request);
            assert_eq!(scanner.find(&modes, text, "").len(), expected, "{team:?}");
        }
    }

    #[test]
    fn a_phrase_wraps_over_a_line() {
        let scanner = scanner(&[("secret", words(&["Project Blue Heron"]))]);
        for text in
            ["project blue heron", "Project Blue\nHeron", "Project  Blue  Heron", "Project\u{a0}Blue\u{a0}Heron"]
        {
            assert_eq!(found(&scanner, text, "").len(), 1, "{text:?}");
        }
    }

    #[test]
    fn a_pattern_that_cannot_be_says_why() {
        for (wrong, part) in [
            ("(a", "unclosed group"),
            ("a*", "empty text"),
            ("^a", "come in pieces"),
            (r"a\bb", "come in pieces"),
            (r"(\w{50}){50}", "too large"),
        ] {
            let rules =
                [("wrong".to_owned(), Rule { modes: [(For::Cluster, Mode::Monitor)].into(), ..pattern(wrong) })];
            let error = Scanner::new(&RuleSet { rules: rules.into(), ..RuleSet::default() }).unwrap_err();
            assert!(error.problem.contains(part), "{wrong}: {error}");
        }
    }
}
