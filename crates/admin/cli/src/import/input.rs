//! Tracks which values of LiteLLM's configuration and database the importer has used.
//!
//! The importer can reach a value only through [`Input`]. A value counts as used once it has been read as the type that
//! it has, so an unknown setting and a known setting with an invalid value are both reported.

use serde_json::Value;
use std::cell::RefCell;
use std::collections::HashMap;

/// The import status of a value. A later variant replaces an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    /// The value is a list or a mapping whose members are tracked individually.
    Opened,
    Overridden,
    Invalid(String),
    Used,
}

/// The record of all reads. Values are identified by their address, so a document must not change once it is read.
#[derive(Debug, Default)]
pub(super) struct Reads {
    marks: RefCell<HashMap<usize, Mark>>,
    subjects: RefCell<HashMap<usize, String>>,
}

/// The reason that a value was not used.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// The importer has no use for the value.
    Unknown,
    /// Another value takes precedence, as it does in LiteLLM.
    Overridden,
    /// The value cannot be read, for the given reason.
    Invalid(String),
}

/// A value that the importer did not use.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UnusedValue {
    /// The object that the value belongs to, e.g. `key support-bot`.
    pub(super) subject: String,
    /// The value's path within the object, e.g. `metadata.guardrails`.
    pub(super) field: String,
    pub(super) cause: Cause,
    /// Whether the value is `false` or 0.
    pub(super) is_off: bool,
}

impl UnusedValue {
    /// Returns the last part of the value's path.
    pub(super) fn name(&self) -> &str {
        self.field.rsplit('.').next().unwrap_or_default()
    }
}

/// A value in LiteLLM's configuration or database. A missing value is null.
#[derive(Clone, Copy, Debug)]
pub(super) struct Input<'a> {
    value: &'a Value,
    reads: &'a Reads,
}

impl<'a> Input<'a> {
    pub(super) fn new(value: &'a Value, reads: &'a Reads) -> Self {
        Self { value, reads }
    }

    /// Returns a missing value.
    pub(super) fn missing(self) -> Self {
        Self { value: &Value::Null, ..self }
    }

    pub(super) fn is_set(self) -> bool {
        !self.value.is_null()
    }

    /// Returns whether the value is missing, empty, `false` or 0.
    pub(super) fn is_off(self) -> bool {
        is_empty(self.value, true)
    }

    pub(super) fn is_mapping(self) -> bool {
        self.value.is_object()
    }

    /// Returns the member `name` of a mapping.
    pub(super) fn get(self, name: &str) -> Self {
        let members = self.open(self.value.as_object(), "a mapping");
        members.and_then(|members| members.get(name)).map_or(self.missing(), |value| Self { value, ..self })
    }

    /// Returns the members of a mapping.
    pub(super) fn members(self) -> impl Iterator<Item = (&'a str, Self)> {
        let members = self.open(self.value.as_object(), "a mapping").into_iter().flatten();
        members.map(move |(name, value)| (name.as_str(), Self { value, ..self }))
    }

    /// Returns the items of a list.
    pub(super) fn items(self) -> impl Iterator<Item = Self> {
        self.open(self.value.as_array(), "a list").into_iter().flatten().map(move |value| Self { value, ..self })
    }

    /// Returns a string that is not empty.
    pub(super) fn text(self) -> Option<&'a str> {
        self.read(self.value.as_str(), "a string").filter(|text| !text.is_empty())
    }

    /// Returns a list of strings.
    pub(super) fn texts(self) -> Vec<String> {
        self.items().filter_map(Self::text).map(str::to_owned).collect()
    }

    /// Returns a number. Like LiteLLM, this also accepts a number in a string.
    pub(super) fn number(self) -> Option<f64> {
        self.read(self.value.as_f64().or_else(|| parse_number(self.value.as_str()?)), "a number")
    }

    pub(super) fn is_true(self) -> bool {
        self.read(self.value.as_bool(), "true or false").unwrap_or(false)
    }

    /// Returns the value without using it.
    pub(super) fn peek(self) -> &'a Value {
        self.value
    }

    /// Uses the value with everything in it. The caller has reported it, or it has no effect on requests.
    pub(super) fn consume(self) {
        self.mark(Mark::Used);
    }

    /// Consumes the members `names` of a mapping.
    pub(super) fn consume_members(self, names: &[&str]) {
        for name in names {
            self.get(name).consume();
        }
    }

    /// Records why the value cannot be used. `problem` must not contain the value, which can be a secret.
    pub(super) fn reject(self, problem: String) {
        self.mark(Mark::Invalid(problem));
    }

    /// Returns this value if it is set, in which case it overrides `other`.
    pub(super) fn or(self, other: Self) -> Self {
        if !self.is_set() {
            return other;
        }
        other.mark(if other.value == self.value { Mark::Used } else { Mark::Overridden });
        self
    }

    /// Sets the subject under which the unused members of this value are reported.
    pub(super) fn describe(self, subject: &str) -> Self {
        self.reads.subjects.borrow_mut().insert(self.address(), subject.to_owned());
        self.open(self.value.as_object(), "a mapping");
        self
    }

    /// Calls `visit` for each unused value in this one. Empty values have no effect and are not visited. If
    /// `has_defaults` is set, the same goes for `false` and 0, which a database stores for settings that are not in
    /// use.
    pub(super) fn visit_unused(self, has_defaults: bool, visit: &mut impl FnMut(UnusedValue)) {
        self.visit_from("the proxy", "", has_defaults, visit);
    }

    fn visit_from(self, subject: &str, field: &str, has_defaults: bool, visit: &mut impl FnMut(UnusedValue)) {
        if is_empty(self.value, has_defaults) {
            return;
        }
        let subjects = self.reads.subjects.borrow();
        let own_subject = subjects.get(&self.address());
        let subject = own_subject.map_or(subject, String::as_str);
        let mark = self.reads.marks.borrow().get(&self.address()).cloned();
        let cause = match mark {
            Some(Mark::Used) => return,
            Some(Mark::Opened) => {
                let field = if own_subject.is_some() { "" } else { field };
                for value in self.value.as_array().into_iter().flatten() {
                    Self { value, ..self }.visit_from(subject, field, has_defaults, visit);
                }
                for (name, value) in self.value.as_object().into_iter().flatten() {
                    let path = if field.is_empty() { name.clone() } else { format!("{field}.{name}") };
                    Self { value, ..self }.visit_from(subject, &path, has_defaults, visit);
                }
                return;
            }
            Some(Mark::Overridden) => Cause::Overridden,
            Some(Mark::Invalid(problem)) => Cause::Invalid(problem),
            None => Cause::Unknown,
        };
        visit(UnusedValue { subject: subject.to_owned(), field: field.to_owned(), cause, is_off: self.is_off() });
    }

    fn open<T>(self, members: Option<T>, expected: &str) -> Option<T> {
        self.mark_if_valid(members, Mark::Opened, expected)
    }

    fn read<T>(self, value: Option<T>, expected: &str) -> Option<T> {
        self.mark_if_valid(value, Mark::Used, expected)
    }

    fn mark_if_valid<T>(self, value: Option<T>, mark: Mark, expected: &str) -> Option<T> {
        if value.is_some() {
            self.mark(mark);
        } else if self.is_set() {
            self.reject(format!("The value must be {expected}. Fix it and import again"));
        }
        value
    }

    fn mark(self, mark: Mark) {
        if self.is_set() {
            let mut marks = self.reads.marks.borrow_mut();
            let known = marks.entry(self.address()).or_insert(Mark::Opened);
            if mark > *known {
                *known = mark;
            }
        }
    }

    fn address(self) -> usize {
        std::ptr::from_ref(self.value).addr()
    }
}

/// Parses a finite number as Python does, which allows underscores between digits.
pub(super) fn parse_number(text: &str) -> Option<f64> {
    text.trim().replace('_', "").parse().ok().filter(|number: &f64| number.is_finite())
}

fn is_empty(value: &Value, has_defaults: bool) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => has_defaults && !flag,
        Value::Number(number) => has_defaults && number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_value_that_was_not_read_as_its_own_type_is_unused() {
        let document = json!({
            "rows": [{ "used": 1, "wrong": "many", "new": { "a": 1 }, "off": false, "none": [], "nested": { "b": 2 } }],
            "first": 1, "second": 2,
        });
        let reads = Reads::default();
        let root = Input::new(&document, &reads);
        let row = root.get("rows").items().next().unwrap().describe("row 1");
        assert_eq!((row.get("used").number(), row.get("wrong").number()), (Some(1.0), None));
        assert!(!row.get("nested").get("absent").is_set());
        assert_eq!(root.get("first").or(root.get("second")).number(), Some(1.0));
        let unused = |has_defaults| {
            let mut all = Vec::new();
            root.visit_unused(has_defaults, &mut |value| all.push(format!("{}: {}", value.subject, value.field)));
            all.sort();
            all
        };
        assert_eq!(unused(true), ["row 1: nested.b", "row 1: new", "row 1: wrong", "the proxy: second"]);
        assert!(unused(false).contains(&"row 1: off".to_owned()));
    }
}
