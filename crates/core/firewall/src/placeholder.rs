//! Stand-ins: what a model reads in the place of a value, as `<EMAIL_7f3a9c>`. The same value has the same one in every request of a team,
//! so that models can tell values apart and caches of prompts go on working.

use crate::address::{AddressWatch, ends_host};
use crate::builtin::Class;
use crate::own_numbers::OwnNumbers;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

/// Digits of a stand-in, and those of one that would be taken for another.
const DIGITS: usize = 6;
const MORE_DIGITS: usize = 12;
/// The name of a rule has 40 letters at most; what a client typed has a few signs more.
///
/// Units: bytes.
const LONGEST: usize = 128;
/// Addresses of one request that are remembered.
const ADDRESSES_MAX: usize = 4_096;
/// How much of one request is searched for values that are known, counted once for each value.
///
/// Units: bytes.
const SEARCHED_MAX: usize = 256 << 20;

/// The stand-ins of one request, with what they stand for.
#[derive(Clone, Default)]
pub struct StandIns {
    secret: [u8; 32],
    of_values: BTreeMap<(String, String), String>,
    values: BTreeMap<String, Value>,
    /// Addresses that the client itself sent with values in them, each up to a stand-in.
    addresses: BTreeSet<String>,
    /// The stand-ins by what stands between their brackets, in capitals.
    names: BTreeMap<String, String>,
    pub(crate) numbers: OwnNumbers,
    /// The client is a coding agent, which makes new addresses of the machines that it knows.
    pub(crate) is_of_agent: bool,
    searched: usize,
}

/// What a stand-in stands for.
#[derive(Clone, PartialEq, Eq)]
pub struct Value {
    /// The client's own text.
    pub text: String,
    /// What it is; none for what a client typed that looks like a stand-in.
    pub class: Option<Class>,
}

impl std::fmt::Debug for StandIns {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StandIns").field("values", &self.values.len()).finish_non_exhaustive()
    }
}

impl StandIns {
    /// Those of a request. The secret is of its team.
    pub fn new(secret: [u8; 32]) -> Self {
        Self { secret, ..Self::default() }
    }

    /// The same, for a request that may be that of a coding agent.
    pub fn of_agent(self, is_of_agent: bool) -> Self {
        Self { is_of_agent, ..self }
    }

    /// Whether nothing was replaced.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// What stands in the place of a value that a rule found, so that it can come back.
    pub fn put(&mut self, rule: &str, class: Class, text: &str) -> &str {
        let name = (rule.to_owned(), text.to_owned());
        if !self.of_values.contains_key(&name) {
            let short = self.text(rule, text, DIGITS);
            let is_taken = self.values.get(&short).is_some_and(|value| value.text != text);
            let stand_in = if is_taken { self.text(rule, text, MORE_DIGITS) } else { short };
            self.insert(&stand_in, Value { text: text.to_owned(), class: Some(class) });
            self.of_values.insert(name.clone(), stand_in);
        }
        &self.of_values[&name]
    }

    /// The parts of a match that get a stand-in each. For an agent those are its lines, without their numbers and indents: it writes them again
    /// with others, or with the signs of a patch before each.
    pub fn parts(&self, text: &str, at: Range<usize>) -> Vec<Range<usize>> {
        if !self.is_of_agent || !text[at.clone()].contains('\n') {
            return vec![at];
        }
        let (mut parts, mut end) = (Vec::new(), at.start);
        for line in text[at].split_inclusive('\n') {
            end += line.len();
            let (whole, is_first) = (line.trim_start(), parts.is_empty());
            let numbered =
                whole.trim_start_matches(|letter: char| letter.is_ascii_digit()).strip_prefix(['\t', ':', '→']);
            let own = numbered.filter(|_| !is_first).map_or(whole, str::trim_start);
            parts.extend((!own.is_empty()).then(|| end - own.len()..end - own.len() + own.trim_end().len()));
        }
        parts
    }

    /// Adds to the edits of a tool's arguments those of values that an agent's request had before. They came back there, perhaps without what a
    /// rule knows them by, as two lines of a key in a patch. The edits are in their order, before and after.
    pub fn put_known(&mut self, text: &str, edits: &mut Vec<(Range<usize>, String)>) {
        let searched = self.searched.saturating_add(self.of_values.len().saturating_mul(text.len() + 1));
        if !self.is_of_agent || searched > SEARCHED_MAX {
            return;
        }
        self.searched = searched;
        let mut known = Vec::new();
        for ((_, value), stand_in) in &self.of_values {
            let is_letter = |letter: char| letter.is_ascii_alphanumeric();
            let places = text.match_indices(value).map(|(at, _)| at..at + value.len());
            let words =
                places.filter(|at| !text[..at.start].ends_with(is_letter) && !text[at.end..].starts_with(is_letter));
            let is_free = |at: &Range<usize>| {
                edits
                    .get(edits.partition_point(|(other, _)| other.end <= at.start))
                    .is_none_or(|(next, _)| at.end <= next.start)
            };
            known.extend(words.filter(is_free).map(|at| (at, stand_in.clone())));
        }
        edits.append(&mut known);
        edits.sort_by_key(|(at, _)| (at.start, std::cmp::Reverse(at.end)));
        edits.dedup_by(|(next, _), (last, _)| next.start < last.end);
    }

    /// What stands in the place of a value that is not the client's own, and does not come back.
    pub fn text(&self, rule: &str, text: &str, digits: usize) -> String {
        let hash = Sha256::new().chain_update(self.secret).chain_update(rule).chain_update([0]).chain_update(text);
        let hash = hash.finalize();
        let hex: String = hash.iter().take(digits / 2).map(|byte| format!("{byte:02x}")).collect();
        format!("<{}_{hex}>", rule.to_uppercase())
    }

    /// What stands in the place of a value in an answer: the value itself where it is the client's own.
    pub fn in_answer(&self, rule: &str, text: &str) -> String {
        match self.of_values.contains_key(&(rule.to_owned(), text.to_owned())) {
            true => text.to_owned(),
            false => self.text(rule, text, DIGITS),
        }
    }

    /// Remembers the addresses of a text that goes to the model: what the client itself sent so may come back so, and says nobody anything new.
    pub fn note_addresses(&mut self, text: &str) {
        let (mut watch, mut from) = (AddressWatch::default(), 0);
        while let Some(at) = text[from..].find('<').map(|at| from + at) {
            watch.pass(&text[from..at]);
            let end = end_of(text, at);
            from = match end.filter(|&end| self.values.contains_key(&text[at..end])) {
                Some(end) => {
                    let rest = if watch.is_in_host() { text[end..].split(ends_host).next() } else { None };
                    let address = watch.with(&text[at..end]).filter(|_| self.addresses.len() < ADDRESSES_MAX);
                    self.addresses.extend(address.map(|address| format!("{address}{}", rest.unwrap_or_default())));
                    end
                }
                None => {
                    watch.pass("<");
                    at + 1
                }
            };
        }
    }

    /// Remembers the long numbers of a text of the request, so that none of them is replaced in the answer.
    pub fn note_numbers(&mut self, text: &str) {
        self.numbers.note(text);
    }

    /// Whether the client sent an address that begins so; in its host up to the end of that.
    pub(crate) fn has_address(&self, begin: &str) -> bool {
        self.addresses.contains(begin)
    }

    /// Where a text that a client typed has what is a stand-in of this request by chance or by intent.
    pub fn typed(&self, text: &str) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        for (at, _) in text.match_indices('<') {
            let end = end_of(text, at);
            found.extend(end.filter(|&end| self.values.contains_key(&text[at..end])).map(|end| at..end));
        }
        found
    }

    /// What a model reads instead of something that a client typed and that [`StandIns::typed`] found; it comes back as it was typed.
    pub fn put_typed(&mut self, text: &str) -> String {
        let stand_in = format!("{}_>", text.trim_end_matches('>'));
        self.insert(&stand_in, Value { text: text.to_owned(), class: None });
        stand_in
    }

    fn insert(&mut self, stand_in: &str, value: Value) {
        self.names.insert(stand_in.trim_matches(['<', '>']).to_ascii_uppercase(), stand_in.to_owned());
        self.values.insert(stand_in.to_owned(), value);
    }

    /// The value behind a stand-in.
    pub(crate) fn value(&self, stand_in: &str) -> Option<&Value> {
        self.values.get(stand_in)
    }

    /// The stand-in with this between its brackets, and whether that may go on to be another one's.
    pub(crate) fn named(&self, name: &str) -> (Option<&str>, bool) {
        let next = self.names.range::<str, _>((Bound::Excluded(name), Bound::Unbounded)).next();
        (self.names.get(name).map(String::as_str), next.is_some_and(|(next, _)| next.starts_with(name)))
    }
}

/// Where what begins at a place ends, if it is as short as stand-ins are.
fn end_of(text: &str, at: usize) -> Option<usize> {
    let within = &text[at..text.floor_char_boundary(at + LONGEST)];
    within.find('>').map(|length| at + length + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_has_one_stand_in_in_all_requests_of_a_team() {
        let (mut one, mut two, mut other) = (StandIns::new([1; 32]), StandIns::new([1; 32]), StandIns::new([2; 32]));
        let put = |all: &mut StandIns, text: &str| all.put("email", Class::Personal, text).to_owned();
        let first = put(&mut one, "a@b.de");
        assert_eq!(first, put(&mut two, "a@b.de"));
        assert!(first.starts_with("<EMAIL_") && first.len() == "<EMAIL_7f3a9c>".len(), "{first}");
        assert_ne!(first, put(&mut other, "a@b.de"));
        assert_ne!(first, put(&mut one, "A@b.de"));
        assert_eq!(
            (one.in_answer("email", "a@b.de"), two.in_answer("email", "x@b.de")),
            ("a@b.de".to_owned(), one.text("email", "x@b.de", DIGITS))
        );
    }

    #[test]
    fn for_an_agent_each_line_of_a_value_has_a_stand_in() {
        let text = "6\t  -----BEGIN\r\n     7→  12AB\n8\t\n9:END";
        let parts = |is_of_agent| StandIns::default().of_agent(is_of_agent).parts(text, 4..text.len());
        assert_eq!(parts(true).into_iter().map(|at| &text[at]).collect::<Vec<_>>(), ["-----BEGIN", "12AB", "END"]);
        assert_eq!(parts(false), [Range { start: 4, end: text.len() }]);
    }

    #[test]
    fn what_would_be_taken_for_another_has_more_digits() {
        let mut all = StandIns::new([1; 32]);
        let short = all.text("email", "a@b.de", DIGITS);
        all.values.insert(short.clone(), Value { text: "x@y.de".to_owned(), class: Some(Class::Personal) });
        let long = all.put("email", Class::Personal, "a@b.de").to_owned();
        assert_eq!((long.len(), &long[..short.len() - 1]), (short.len() + 6, &short[..short.len() - 1]));
    }

    #[test]
    fn a_stand_in_that_a_client_typed_is_told_apart() {
        let mut all = StandIns::new([1; 32]);
        let stand_in = all.put("email", Class::Personal, "a@b.de").to_owned();
        let text = format!("<b> {stand_in} <EMAIL_000000>");
        assert_eq!(all.typed(&text), vec![Range { start: 4, end: 4 + stand_in.len() }]);
        let typed = all.put_typed(&stand_in);
        assert_eq!(all.value(&typed).map(|value| value.text.clone()), Some(stand_in));
    }
}
