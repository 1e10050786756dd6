//! Looks at one place of a text for what a rule looks for. Each pattern is an automaton that reads every byte once, so that no text takes
//! it long, and that says whether more text could still change what it found.

use crate::spelling;
use aho_corasick::Anchored as AnchoredWords;
use aho_corasick::automaton::Automaton as _;
use aho_corasick::nfa::contiguous::NFA as WordTree;
use regex_automata::dfa::{Automaton as _, StartKind, dense};
use regex_automata::util::primitives::StateID;
use regex_automata::util::start;
use regex_automata::util::syntax;
use regex_automata::{Anchored, MatchKind};
use regex_syntax::hir::{self, Hir, HirKind};
use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::sync::LazyLock;

/// The most memory that the automaton of one pattern may take, and its making.
const PATTERN_BYTES_MAX: usize = 8 << 20;

/// How a match may begin: its first byte, and its first two pairs of bytes, of which the lower five bits count, so that letters of both
/// cases are one.
#[derive(Clone, Debug)]
pub(crate) struct Begin {
    pub(crate) first: [bool; 256],
    /// By the first byte of a pair, a bit for each second one.
    pub(crate) pairs: [[u32; 32]; 2],
}

impl Begin {
    fn new<S: Copy + Eq + Hash>(start: S, next: impl Fn(S, u8) -> S, is_dead: impl Fn(S) -> bool) -> Self {
        let first = std::array::from_fn(|byte| !is_dead(next(start, u8::try_from(byte).unwrap_or_default())));
        let mut begin = Self { first, pairs: [[0; 32]; 2] };
        let mut states = HashSet::from([start]);
        let alive = |state: S| (0..=u8::MAX).map(move |byte| (byte, state));
        for pairs in &mut begin.pairs {
            // The states behind a first byte, with the bytes that lead there.
            let mut between: HashMap<S, u32> = HashMap::new();
            for (byte, state) in states.iter().flat_map(|&state| alive(state)) {
                let to = next(state, byte);
                if !is_dead(to) {
                    *between.entry(to).or_default() |= 1 << (byte & 31);
                }
            }
            states.clear();
            for (state, firsts) in between {
                let mut seconds = 0;
                for (byte, state) in alive(state) {
                    let to = next(state, byte);
                    if !is_dead(to) {
                        seconds |= 1_u32 << (byte & 31);
                        states.insert(to);
                    }
                }
                (0..32).filter(|first| firsts >> first & 1 == 1).for_each(|first| pairs[first] |= seconds);
            }
        }
        begin
    }
}

/// Finds where a match that begins at a place may end.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    kind: Kind,
    /// A match has at most so many bytes.
    pub(crate) longest: usize,
    /// Whether a match begins only where no word goes on, and ends so.
    pub(crate) bounds: [bool; 2],
    /// The kinds of signs without which there is no match.
    pub(crate) needs: Signs,
}

/// Kinds of signs that most texts lack, as bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Signs(u8);

/// What the bits stand for.
const KINDS: [fn(u8) -> bool; 5] = [
    // Or `%40`, as addresses have it.
    |byte| matches!(byte, b'@' | b'%'),
    // Or the first byte of a wide one; likewise for dashes and spaces.
    |byte| byte.is_ascii_digit() || byte == 0xef,
    |byte| matches!(byte, b'-' | 0xe2 | 0xef),
    |byte| byte == b'_',
    |byte| matches!(byte, b' ' | b'\t' | 0xc2 | 0xe2 | 0xe3),
];

impl Signs {
    /// As if a text had all.
    pub(crate) const ALL: Self = Self(u8::MAX);

    /// Those of a text.
    pub(crate) fn of(text: &[u8]) -> Self {
        static BITS: LazyLock<[u8; 256]> = LazyLock::new(|| {
            std::array::from_fn(|byte| {
                let byte = u8::try_from(byte).unwrap_or_default();
                (0..).zip(KINDS).map(|(bit, is_it)| u8::from(is_it(byte)) << bit).sum()
            })
        });
        let bits = &*BITS;
        Self(text.iter().fold(0, |signs, &byte| signs | bits[usize::from(byte)]))
    }

    pub(crate) fn has(self, needs: Self) -> bool {
        self.0 & needs.0 == needs.0
    }
}

#[derive(Clone, Debug)]
enum Kind {
    Expression { automaton: Box<dense::DFA<Vec<u32>>>, start: StateID },
    Words(Box<WordTree>),
}

/// What was found at a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Look {
    /// All that there is to find was reported.
    Done,
    /// The text ended before that.
    Open,
}

impl Pattern {
    /// An expression of the built-in rules; with `is_spelled` of numbers, which people write in many ways.
    pub(crate) fn built_in(pattern: &str, longest: usize, is_spelled: bool) -> Result<Self, String> {
        let hir = parse(pattern)?;
        match is_spelled {
            true => Self::of(&spelling::in_all(&hir), longest * spelling::BYTES, [true; 2]),
            false => Self::of(&hir, longest, [true; 2]),
        }
    }

    /// An expression of an operator.
    pub(crate) fn expression(pattern: &str, longest: usize) -> Result<Self, String> {
        let hir = parse(pattern)?;
        if hir.properties().minimum_len().is_none_or(|least| least == 0) {
            return Err("its pattern matches an empty text, which is everywhere: have it need something".to_owned());
        }
        let (hir, bounds) = without_bounds(hir);
        if !hir.properties().look_set().is_empty() {
            return Err("`^`, `$` and `\\b` inside of a pattern are not possible, since texts come in pieces; `\\b` may stand at its \
                        begin and end"
                .to_owned());
        }
        let longest = hir.properties().maximum_len().map_or(longest, |most| most.min(longest));
        Self::of(&hir, longest, bounds)
    }

    fn of(hir: &Hir, longest: usize, bounds: [bool; 2]) -> Result<Self, String> {
        let too_large = || "its pattern is too large: have its repeats count less far".to_owned();
        let compiler = regex_automata::nfa::thompson::Config::new().nfa_size_limit(Some(PATTERN_BYTES_MAX));
        let nfa = regex_automata::nfa::thompson::Compiler::new().configure(compiler).build_from_hir(hir);
        let config = dense::Config::new()
            .start_kind(StartKind::Anchored)
            .match_kind(MatchKind::All)
            .dfa_size_limit(Some(PATTERN_BYTES_MAX))
            .determinize_size_limit(Some(PATTERN_BYTES_MAX));
        let nfa = nfa.map_err(|_| too_large())?;
        let automaton = dense::Builder::new().configure(config).build_from_nfa(&nfa).map_err(|_| too_large())?;
        let start = automaton.start_state(&start::Config::new().anchored(Anchored::Yes));
        let start = start.map_err(|error| error.to_string())?;
        let is_needed = |&(_, is_it): &(u32, fn(u8) -> bool)| !matches_without(&automaton, start, is_it);
        let needs = Signs((0..).zip(KINDS).filter(is_needed).map(|(bit, _)| 1 << bit).sum());
        Ok(Self { kind: Kind::Expression { automaton: Box::new(automaton), start }, longest, bounds, needs })
    }

    /// Words, whatever their letter case.
    pub(crate) fn words<'a>(words: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let mut all: Vec<String> =
            words.into_iter().flat_map(|word| spellings(word.trim())).flat_map(|word| wrapped(&word)).collect();
        all.sort();
        all.dedup();
        let longest = all.iter().map(String::len).max().unwrap_or(0);
        let tree = WordTree::builder().ascii_case_insensitive(true).prefilter(false).build(&all);
        let tree = tree.map_err(|_| "its words are too many".to_owned())?;
        Ok(Self { kind: Kind::Words(Box::new(tree)), longest, bounds: [true; 2], needs: Signs(0) })
    }

    /// How a match may begin.
    pub(crate) fn begin(&self) -> Begin {
        match &self.kind {
            Kind::Expression { automaton, start } => {
                let is_whole = |state| automaton.is_match_state(automaton.next_eoi_state(state));
                // Behind a match that is whole all bytes are alike.
                let next = |state: Option<_>, byte| match state {
                    Some(state) if !is_whole(state) => Some(automaton.next_state(state, byte)),
                    _ => None,
                };
                Begin::new(Some(*start), next, |state| state.is_some_and(|state| automaton.is_dead_state(state)))
            }
            Kind::Words(tree) => {
                let start = tree.start_state(AnchoredWords::Yes).ok();
                let next = |state: Option<_>, byte| match state {
                    Some(state) if !tree.is_match(state) => Some(tree.next_state(AnchoredWords::Yes, state, byte)),
                    _ => None,
                };
                Begin::new(start, next, |state| state.is_some_and(|state| tree.is_dead(state)))
            }
        }
    }

    /// Looks at the begin of `text`, and reports the lengths of all matches there, the shortest first.
    pub(crate) fn look(&self, text: &[u8], ends: &mut Vec<usize>) -> Look {
        let within = &text[..text.len().min(self.longest)];
        let is_open = match &self.kind {
            Kind::Expression { automaton, start } => expression(automaton, *start, within, ends),
            Kind::Words(tree) => words(tree, within, ends),
        };
        if is_open && within.len() == text.len() { Look::Open } else { Look::Done }
    }
}

/// Whether there is a match without any byte of a kind.
fn matches_without(automaton: &dense::DFA<Vec<u32>>, start: StateID, is_it: fn(u8) -> bool) -> bool {
    let classes = automaton.byte_classes();
    // Of bytes that no state tells apart, one is enough.
    let mut bytes: Vec<u8> = (0..=u8::MAX).filter(|&byte| !is_it(byte)).collect();
    bytes.sort_by_key(|&byte| classes.get(byte));
    bytes.dedup_by_key(|byte| classes.get(*byte));
    let (mut seen, mut open) = (HashSet::from([start]), vec![start]);
    while let Some(state) = open.pop() {
        if automaton.is_match_state(automaton.next_eoi_state(state)) {
            return true;
        }
        let next = bytes.iter().map(|&byte| automaton.next_state(state, byte));
        open.extend(next.filter(|&next| !automaton.is_dead_state(next) && seen.insert(next)));
    }
    false
}

/// Says whether the text ended before the automaton did.
fn expression(automaton: &dense::DFA<Vec<u32>>, start: StateID, text: &[u8], ends: &mut Vec<usize>) -> bool {
    let mut state = start;
    for (at, &byte) in text.iter().enumerate() {
        state = automaton.next_state(state, byte);
        if automaton.is_special_state(state) {
            if automaton.is_match_state(state) {
                // It is reported one byte later.
                ends.push(at);
            } else if automaton.is_dead_state(state) || automaton.is_quit_state(state) {
                return false;
            }
        }
    }
    if automaton.is_match_state(automaton.next_eoi_state(state)) {
        ends.push(text.len());
    }
    true
}

fn words(tree: &WordTree, text: &[u8], ends: &mut Vec<usize>) -> bool {
    let Ok(mut state) = tree.start_state(AnchoredWords::Yes) else { return false };
    for (at, &byte) in text.iter().enumerate() {
        state = tree.next_state(AnchoredWords::Yes, state, byte);
        if tree.is_dead(state) {
            return false;
        }
        // Words that end here and began later are reported as well.
        let length = at + 1;
        let is_whole = |index| tree.pattern_len(tree.match_pattern(state, index)) == length;
        if tree.is_match(state) && (0..tree.match_len(state)).any(is_whole) {
            ends.push(length);
        }
    }
    true
}

fn parse(pattern: &str) -> Result<Hir, String> {
    syntax::parse(pattern).map_err(|error| {
        let text = error.to_string();
        let cause = text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned();
        format!("its pattern cannot be read: {cause}")
    })
}

/// A pattern without `\b` at its ends, and whether it had them.
fn without_bounds(hir: Hir) -> (Hir, [bool; 2]) {
    let is_bound = |hir: &Hir| matches!(hir.kind(), HirKind::Look(hir::Look::WordAscii | hir::Look::WordUnicode));
    let HirKind::Concat(parts) = hir.kind() else { return (hir, [false; 2]) };
    let bounds = [parts.first().is_some_and(is_bound), parts.last().is_some_and(is_bound)];
    let inner = &parts[usize::from(bounds[0])..parts.len() - usize::from(bounds[1])];
    (Hir::concat(inner.to_vec()), bounds)
}

/// A phrase as letters have it, where a line may end at any of its spaces, and some are no-break or double.
fn wrapped(phrase: &str) -> Vec<String> {
    let mut all = vec![phrase.to_owned()];
    if phrase.contains(' ') {
        all.extend(["\u{a0}", "  "].map(|space| phrase.replace(' ', space)));
        for (at, _) in phrase.match_indices(' ') {
            all.extend(["\n", "\r\n"].map(|end| format!("{}{end}{}", &phrase[..at], &phrase[at + 1..])));
        }
    }
    all
}

/// A word as people write it. Letters beyond ASCII have no case for the automaton.
pub(crate) fn spellings(word: &str) -> Vec<String> {
    if word.is_ascii() {
        return vec![word.to_owned()];
    }
    let first = word.chars().next().into_iter().flat_map(char::to_uppercase);
    let titled = first.chain(word.to_lowercase().chars().skip(1)).collect();
    vec![word.to_owned(), word.to_lowercase(), word.to_uppercase(), titled]
}
