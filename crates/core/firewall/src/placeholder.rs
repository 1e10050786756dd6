//! Creates the placeholders that a model sees instead of redacted values, e.g. `<EMAIL_7f3a9c>`.
//!
//! A value has the same placeholder in all of a team's requests, so that models can distinguish values and prompt
//! caching keeps working.

use crate::builtin::DataClass;
use crate::request_numbers::RequestNumbers;
use crate::url_tracker::{UrlTracker, ends_host};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

/// The number of hexadecimal hash digits in a placeholder such as `<EMAIL_7f3a9c>`. If two values would get the same
/// placeholder, the second uses `COLLISION_DIGITS` digits.
const DIGITS: usize = 6;
const COLLISION_DIGITS: usize = 12;
/// An upper bound on the length in bytes of a placeholder such as `<EMAIL_7f3a9c>`. It allows for a rule name of up to
/// 40 characters, the hash digits, and the `_` characters that escape a placeholder that appears literally in the
/// client's text.
const PLACEHOLDER_BYTES_MAX: usize = 128;
/// The maximum number of URLs with a redaction placeholder that are recorded for one request. The URLs are recorded
/// because a redacted value is restored inside a response URL only if the request contained that URL.
const URLS_MAX: usize = 4_096;
/// The maximum work spent searching one request for further occurrences of values that were already redacted. The work
/// is measured as the number of bytes searched times the number of values.
const SEARCH_BYTES_MAX: usize = 256 << 20;

/// The mapping, for one request, between redacted values and the placeholders that the model sees instead, such as
/// `<EMAIL_7f3a9c>`. It is used to restore the original values in the response.
#[derive(Clone, Default)]
pub struct Placeholders {
    secret: [u8; 32],
    by_value: BTreeMap<(String, String), String>,
    values: BTreeMap<String, OriginalValue>,
    /// The request's URLs that contain a placeholder, each truncated after the placeholder, or after the host if the
    /// placeholder is part of the host. A redacted value is restored inside a response URL only if that URL starts with
    /// one of these prefixes.
    urls: BTreeSet<String>,
    /// A case-insensitive index of the placeholders. It maps each placeholder's uppercase name without brackets, e.g.
    /// `EMAIL_7F3A9C`, to the placeholder.
    names: BTreeMap<String, String>,
    pub(crate) numbers: RequestNumbers,
    /// Whether the client is a coding agent. For such clients, a multi-line value gets one placeholder per line, so
    /// that the agent can still edit the file. A redacted host name is also restored in response URLs that the request
    /// did not contain.
    pub(crate) is_coding_agent: bool,
    searched_bytes: usize,
}

/// The original value behind a placeholder.
#[derive(Clone, PartialEq, Eq)]
pub struct OriginalValue {
    /// The text that the client sent.
    pub text: String,
    /// The category of the redacted value. `None` if nothing was redacted and this entry only escapes client text that
    /// looks like a placeholder.
    pub class: Option<DataClass>,
}

impl std::fmt::Debug for Placeholders {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StandIns").field("values", &self.values.len()).finish_non_exhaustive()
    }
}

impl Placeholders {
    /// Creates an empty set of placeholders for a request. `secret` is the team's key for hashing redacted values, so a
    /// given value gets the same placeholder in all of that team's requests.
    pub fn new(secret: [u8; 32]) -> Self {
        Self { secret, ..Self::default() }
    }

    /// Sets whether the request comes from a coding agent.
    pub fn with_coding_agent(self, is_coding_agent: bool) -> Self {
        Self { is_coding_agent, ..self }
    }

    /// Returns whether no values have been replaced.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns the placeholder for a matched value, and records the value so that it can be restored.
    pub fn redact(&mut self, rule: &str, class: DataClass, text: &str) -> &str {
        let name = (rule.to_owned(), text.to_owned());
        if !self.by_value.contains_key(&name) {
            let short = self.compute_placeholder(rule, text, DIGITS);
            let is_taken = self.values.get(&short).is_some_and(|value| value.text != text);
            let placeholder = if is_taken { self.compute_placeholder(rule, text, COLLISION_DIGITS) } else { short };
            self.insert(&placeholder, OriginalValue { text: text.to_owned(), class: Some(class) });
            self.by_value.insert(name.clone(), placeholder);
        }
        &self.by_value[&name]
    }

    /// Splits the match at the byte range `at` of `text` into the ranges that each get their own placeholder. Returns
    /// `at` unchanged unless the client is a coding agent and the match spans several lines.
    ///
    /// In that case, each line gets one range, which excludes any line number and indentation. The agent can then
    /// repeat the lines with different numbers, indentation or patch markers.
    pub fn split_match(&self, text: &str, at: Range<usize>) -> Vec<Range<usize>> {
        if !self.is_coding_agent || !text[at.clone()].contains('\n') {
            return vec![at];
        }
        let mut parts = Vec::new();
        let mut end = at.start;
        for line in text[at].split_inclusive('\n') {
            end += line.len();
            let whole = line.trim_start();
            let is_first = parts.is_empty();
            let numbered =
                whole.trim_start_matches(|letter: char| letter.is_ascii_digit()).strip_prefix(['\t', ':', '→']);
            let content = numbered.filter(|_| !is_first).map_or(whole, str::trim_start);
            parts.extend(
                (!content.is_empty()).then(|| end - content.len()..end - content.len() + content.trim_end().len()),
            );
        }
        parts
    }

    /// Finds values in `text`, a tool call's arguments, that already have a placeholder in this request, and adds an
    /// edit to `edits` that redacts each occurrence. Does nothing unless the client is a coding agent. `edits` must be
    /// sorted by position, and stays sorted.
    ///
    /// The gateway restored these values when the model made the tool call, and the rules may not detect them again
    /// without their original context. For example, a patch may contain only two lines of a private key.
    pub fn redact_known_values(&mut self, text: &str, edits: &mut Vec<(Range<usize>, String)>) {
        let searched = self.searched_bytes.saturating_add(self.by_value.len().saturating_mul(text.len() + 1));
        if !self.is_coding_agent || searched > SEARCH_BYTES_MAX {
            return;
        }
        self.searched_bytes = searched;
        let mut known = Vec::new();
        for ((_, value), placeholder) in &self.by_value {
            let is_letter = |letter: char| letter.is_ascii_alphanumeric();
            let places = text.match_indices(value).map(|(at, _)| at..at + value.len());
            let words =
                places.filter(|at| !text[..at.start].ends_with(is_letter) && !text[at.end..].starts_with(is_letter));
            let is_free = |at: &Range<usize>| {
                edits
                    .get(edits.partition_point(|(other, _)| other.end <= at.start))
                    .is_none_or(|(next, _)| at.end <= next.start)
            };
            known.extend(words.filter(is_free).map(|at| (at, placeholder.clone())));
        }
        edits.append(&mut known);
        edits.sort_by_key(|(at, _)| (at.start, std::cmp::Reverse(at.end)));
        edits.dedup_by(|(next, _), (last, _)| next.start < last.end);
    }

    /// Returns the placeholder for the value `text` matched by `rule`, with `digits` hexadecimal hash digits. Unlike
    /// `redact`, this does not record the value for later restoration, so it is also used for sensitive values that
    /// first appear in a response.
    pub fn compute_placeholder(&self, rule: &str, text: &str, digits: usize) -> String {
        let hash = Sha256::new().chain_update(self.secret).chain_update(rule).chain_update([0]).chain_update(text);
        let hash = hash.finalize();
        let hex: String = hash.iter().take(digits / 2).map(|byte| format!("{byte:02x}")).collect();
        format!("<{}_{hex}>", rule.to_uppercase())
    }

    /// Returns the text to show in place of `text`, a value that `rule` matched in a response. A value that was
    /// redacted from the request is returned unchanged, because the client already knows it. Any other value is
    /// replaced by a placeholder.
    pub fn response_replacement(&self, rule: &str, text: &str) -> String {
        match self.by_value.contains_key(&(rule.to_owned(), text.to_owned())) {
            true => text.to_owned(),
            false => self.compute_placeholder(rule, text, DIGITS),
        }
    }

    /// Records the URLs in the request text `text` that contain a placeholder, so that redacted values can be restored
    /// when the response repeats these URLs.
    ///
    /// Restoring a value in such a URL discloses nothing new, because the client sent the same URL.
    pub fn record_urls(&mut self, text: &str) {
        let mut watch = UrlTracker::default();
        let mut from = 0;
        while let Some(at) = text[from..].find('<').map(|at| from + at) {
            watch.advance(&text[from..at]);
            let end = placeholder_end(text, at);
            from = match end.filter(|&end| self.values.contains_key(&text[at..end])) {
                Some(end) => {
                    let rest = if watch.is_in_host() { text[end..].split(ends_host).next() } else { None };
                    let address = watch.push_placeholder(&text[at..end]).filter(|_| self.urls.len() < URLS_MAX);
                    self.urls.extend(address.map(|address| format!("{address}{}", rest.unwrap_or_default())));
                    end
                }
                None => {
                    watch.advance("<");
                    at + 1
                }
            };
        }
    }

    /// Records the long numbers in the request text `text`. If the response repeats one of them, it is not redacted,
    /// because the client already knows it.
    pub fn record_numbers(&mut self, text: &str) {
        self.numbers.record(text);
    }

    /// Returns whether `prefix` is the start of a request URL that contains a placeholder. `prefix` must end right
    /// after the placeholder, or at the end of the host if the placeholder is part of the host.
    pub(crate) fn has_url(&self, prefix: &str) -> bool {
        self.urls.contains(prefix)
    }

    /// Returns the byte ranges where the client's `text` already contains one of this request's placeholders literally,
    /// by accident or on purpose. These must be escaped so that they are not later replaced with a redacted value.
    pub fn find_literals(&self, text: &str) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        for (at, _) in text.match_indices('<') {
            let end = placeholder_end(text, at);
            found.extend(end.filter(|&end| self.values.contains_key(&text[at..end])).map(|end| at..end));
        }
        found
    }

    /// Escapes a placeholder that the client typed literally (see [`Placeholders::find_literals`]) by inserting `_`
    /// before its `>`. The model sees the escaped form, which is changed back to the client's text in the response.
    pub fn escape_literal(&mut self, text: &str) -> String {
        let placeholder = format!("{}_>", text.trim_end_matches('>'));
        self.insert(&placeholder, OriginalValue { text: text.to_owned(), class: None });
        placeholder
    }

    fn insert(&mut self, placeholder: &str, value: OriginalValue) {
        self.names.insert(placeholder.trim_matches(['<', '>']).to_ascii_uppercase(), placeholder.to_owned());
        self.values.insert(placeholder.to_owned(), value);
    }

    /// Returns each placeholder with the value that was redacted.
    pub(crate) fn redacted_values(&self) -> impl Iterator<Item = (&str, &str)> {
        let redacted = self.values.iter().filter(|(_, value)| value.class.is_some());
        redacted.map(|(placeholder, value)| (placeholder.as_str(), value.text.as_str()))
    }

    /// Returns the original value that `placeholder` replaces, or `None` if it is not one of this request's
    /// placeholders.
    pub(crate) fn original_value(&self, placeholder: &str) -> Option<&OriginalValue> {
        self.values.get(placeholder)
    }

    /// Looks up a placeholder by its uppercase `name` without brackets, e.g. `EMAIL_7F3A9C`. Returns the placeholder
    /// with exactly this name, if any, and a flag that is `true` if `name` is also the start of a longer placeholder
    /// name.
    pub(crate) fn find_by_name(&self, name: &str) -> (Option<&str>, bool) {
        let next = self.names.range::<str, _>((Bound::Excluded(name), Bound::Unbounded)).next();
        (self.names.get(name).map(String::as_str), next.is_some_and(|(next, _)| next.starts_with(name)))
    }
}

/// Returns the offset just past the `>` that would close a placeholder starting at `at`, or `None` if there is no `>`
/// within [`PLACEHOLDER_BYTES_MAX`] bytes.
fn placeholder_end(text: &str, at: usize) -> Option<usize> {
    let within = &text[at..text.floor_char_boundary(at + PLACEHOLDER_BYTES_MAX)];
    within.find('>').map(|length| at + length + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_has_one_placeholder_in_all_requests_of_a_team() {
        let mut one = Placeholders::new([1; 32]);
        let mut two = Placeholders::new([1; 32]);
        let mut other = Placeholders::new([2; 32]);
        let put = |all: &mut Placeholders, text: &str| all.redact("email", DataClass::Personal, text).to_owned();
        let first = put(&mut one, "a@b.de");
        assert_eq!(first, put(&mut two, "a@b.de"));
        assert!(first.starts_with("<EMAIL_") && first.len() == "<EMAIL_7f3a9c>".len(), "{first}");
        assert_ne!(first, put(&mut other, "a@b.de"));
        assert_ne!(first, put(&mut one, "A@b.de"));
        assert_eq!(
            (one.response_replacement("email", "a@b.de"), two.response_replacement("email", "x@b.de")),
            ("a@b.de".to_owned(), one.compute_placeholder("email", "x@b.de", DIGITS))
        );
    }

    #[test]
    fn for_an_agent_each_line_of_a_value_has_a_placeholder() {
        let text = "6\t  -----BEGIN\r\n     7→  12AB\n8\t\n9:END";
        let parts =
            |is_of_agent| Placeholders::default().with_coding_agent(is_of_agent).split_match(text, 4..text.len());
        assert_eq!(parts(true).into_iter().map(|at| &text[at]).collect::<Vec<_>>(), ["-----BEGIN", "12AB", "END"]);
        assert_eq!(parts(false), [Range { start: 4, end: text.len() }]);
    }

    #[test]
    fn a_colliding_placeholder_gets_more_digits() {
        let mut all = Placeholders::new([1; 32]);
        let short = all.compute_placeholder("email", "a@b.de", DIGITS);
        all.values.insert(short.clone(), OriginalValue { text: "x@y.de".to_owned(), class: Some(DataClass::Personal) });
        let long = all.redact("email", DataClass::Personal, "a@b.de").to_owned();
        assert_eq!((long.len(), &long[..short.len() - 1]), (short.len() + 6, &short[..short.len() - 1]));
    }

    #[test]
    fn a_placeholder_typed_by_the_client_is_distinguished() {
        let mut all = Placeholders::new([1; 32]);
        let stand_in = all.redact("email", DataClass::Personal, "a@b.de").to_owned();
        let text = format!("<b> {stand_in} <EMAIL_000000>");
        assert_eq!(all.find_literals(&text), vec![Range { start: 4, end: 4 + stand_in.len() }]);
        let typed = all.escape_literal(&stand_in);
        assert_eq!(all.original_value(&typed).map(|value| value.text.clone()), Some(stand_in));
    }
}
