//! Reads JSON objects for translation.
//!
//! Fields are consumed by name. Any remaining field is either rejected or recorded by its path, so that no part of a
//! request is dropped silently. The reader builds no tree, and values that are not inspected remain raw JSON.

mod location;

use crate::error::Error;
pub(crate) use crate::json::Members;
use crate::json::{self, Text, ValueIndex};
use location::{PathSegment, ValueLocation};
use std::borrow::Cow;
use std::rc::Rc;

/// The maximum nesting depth of an object. The limit is needed because parsing is recursive and tool results can
/// contain further tool results.
const DEPTH_MAX: usize = 32;

/// The maximum number of untranslatable request fields whose paths are reported to the client. A few paths are enough
/// to locate the problem. Each path is truncated to `PATH_MAX` characters.
const PATHS_MAX: usize = 16;
const PATH_MAX: usize = 64;

/// A reader for one JSON object in a request. Reading a field removes it, so that the fields left at the end can be
/// rejected or reported as omitted.
#[derive(Debug)]
pub(crate) struct Fields<'a> {
    location: Rc<ValueLocation<'a>>,
    members: Vec<(Cow<'a, str>, &'a str)>,
}

/// A raw JSON value and its location in the request.
#[derive(Debug)]
pub(crate) struct JsonNode<'a> {
    location: ValueLocation<'a>,
    pub(crate) raw: &'a str,
}

impl<'a> Fields<'a> {
    /// Parses `raw` as a JSON object. `at` is the object's path in the request, used in error messages.
    pub(crate) fn parse(at: impl Into<String>, raw: &'a str) -> Result<Self, Error> {
        JsonNode::new(at, raw).fields()
    }

    /// Parses `raw` as a protobuf JSON object, in which `snake_case` names are aliases for `camelCase` names.
    pub(crate) fn parse_proto(at: impl Into<String>, raw: &'a str) -> Result<Self, Error> {
        JsonNode::new(at, raw).proto_fields()
    }

    /// Returns the full path of the field `name` within the request, e.g. `messages[0].role`.
    pub(crate) fn path(&self, name: &str) -> String {
        self.location.child(PathSegment::Member(name.to_owned().into())).to_string()
    }

    /// Removes the field `name` and returns its raw JSON value, or `None` if it is missing or `null`. If the field is
    /// duplicated, the last value is used.
    pub(crate) fn take(&mut self, name: &str) -> Option<&'a str> {
        self.take_named(name).map(|(_, raw)| raw)
    }

    fn take_named(&mut self, name: &str) -> Option<(Cow<'a, str>, &'a str)> {
        self.members.extract_if(.., |(other, _)| other == name).last().filter(|(_, raw)| *raw != "null")
    }

    /// Removes the field `name` and returns its raw JSON value together with its location in the request, or `None` if
    /// it is missing or `null`.
    pub(crate) fn take_node(&mut self, name: &str) -> Option<JsonNode<'a>> {
        let (name, raw) = self.take_named(name)?;
        Some(JsonNode { location: self.location.child(PathSegment::Member(name)), raw })
    }

    /// Removes the string field `name` and returns its decoded value, or `None` if it is missing or `null`. Returns an
    /// error if it has another type.
    pub(crate) fn text(&mut self, name: &str) -> Result<Option<String>, Error> {
        self.take(name)
            .map(|raw| json::decode_string(raw).ok_or_else(|| type_error(&self.path(name), "a string")))
            .transpose()
    }

    /// Removes the string field `name` and returns its decoded value. Returns an error if the field is missing.
    pub(crate) fn require_text(&mut self, name: &str) -> Result<String, Error> {
        self.text(name)?.ok_or_else(|| self.missing_error(name))
    }

    /// Removes the string field `name` and returns it still JSON-escaped, so that it can be forwarded without being
    /// decoded. Returns `None` if the field is missing or `null`.
    pub(crate) fn raw_text(&mut self, name: &str) -> Result<Option<Text>, Error> {
        self.take(name)
            .map(|raw| Text::from_json(raw).ok_or_else(|| type_error(&self.path(name), "a string")))
            .transpose()
    }

    /// Removes the string field `name` and returns it still JSON-escaped, so that it can be forwarded without being
    /// decoded. Returns an error if the field is missing.
    pub(crate) fn require_raw_text(&mut self, name: &str) -> Result<Text, Error> {
        self.raw_text(name)?.ok_or_else(|| self.missing_error(name))
    }

    /// Removes the boolean field `name` and returns its value, or `None` if it is missing or `null`. Returns an error
    /// if it has another type.
    pub(crate) fn flag(&mut self, name: &str) -> Result<Option<bool>, Error> {
        self.take(name).map(|raw| raw.parse().map_err(|_| type_error(&self.path(name), "a boolean"))).transpose()
    }

    /// Removes the numeric field `name` and returns its value, or `None` if it is missing or `null`. Returns an error
    /// if it has another type.
    pub(crate) fn number(&mut self, name: &str) -> Result<Option<f64>, Error> {
        self.take(name)
            .map(|raw| serde_json::from_str(raw).map_err(|_| type_error(&self.path(name), "a number")))
            .transpose()
    }

    /// Removes the integer field `name` and returns its value, or `None` if it is missing or `null`. Returns an error
    /// if it has another type.
    pub(crate) fn integer(&mut self, name: &str) -> Result<Option<i64>, Error> {
        let read = |raw: &str| serde_json::from_str(raw).map_err(|_| type_error(&self.path(name), "an integer"));
        match self.members.iter().rfind(|(other, _)| other == name) {
            Some((_, raw)) if *raw != "null" => {
                let value = read(raw)?;
                self.take(name);
                Ok(Some(value))
            }
            _ => {
                self.take(name);
                Ok(None)
            }
        }
    }

    /// Removes the field `name` and parses it as a JSON object. Returns `None` if the field is missing or `null`, and
    /// an error if it is not an object.
    pub(crate) fn object(&mut self, name: &str) -> Result<Option<Fields<'a>>, Error> {
        self.take_node(name).map(|value| value.fields()).transpose()
    }

    /// Removes the field `name` and parses it as a protobuf JSON object, converting `snake_case` field names to
    /// `camelCase`. Returns `None` if the field is missing or `null`.
    pub(crate) fn proto_object(&mut self, name: &str) -> Result<Option<Fields<'a>>, Error> {
        self.take_node(name).map(|value| value.proto_fields()).transpose()
    }

    /// Removes the array field `name` and returns its elements. A missing field is treated as an empty array.
    pub(crate) fn array(&mut self, name: &str) -> Result<Vec<JsonNode<'a>>, Error> {
        self.take_node(name).map_or_else(|| Ok(Vec::new()), |value| value.elements())
    }

    /// Removes the field `name`, which contains a string or an array of strings, and returns the strings.
    pub(crate) fn texts(&mut self, name: &str) -> Result<Vec<String>, Error> {
        match self.take(name) {
            None => Ok(Vec::new()),
            Some(raw) if raw.starts_with('[') => {
                serde_json::from_str(raw).map_err(|_| type_error(&self.path(name), "an array of strings"))
            }
            Some(raw) => Ok(vec![serde_json::from_str(raw).map_err(|_| type_error(&self.path(name), "a string"))?]),
        }
    }

    /// Removes the fields in `names`, which do not matter for translation, so that they are neither rejected nor
    /// reported as omitted.
    pub(crate) fn ignore(&mut self, names: &[&str]) {
        for name in names {
            self.take(name);
        }
    }

    /// Removes the field `name`, and rejects the request unless the field is absent or equals the raw JSON value
    /// `default`. Use this for features that cannot be translated and that would break the client if they were silently
    /// dropped.
    pub(crate) fn reject_unless(&mut self, name: &str, default: &str) -> Result<(), Error> {
        match self.take(name) {
            Some(raw) if raw != default => Err(self.unsupported_error(name)),
            _ => Ok(()),
        }
    }

    /// Returns the error for a missing field.
    pub(crate) fn missing_error(&self, name: &str) -> Error {
        let path = self.path(name);
        Error::invalid(path.clone(), format!("Missing required parameter: '{path}'."))
    }

    /// Returns the error for a field, or a value of that field, that cannot be translated.
    pub(crate) fn unsupported_error(&self, name: &str) -> Error {
        unsupported_error(self.path(name))
    }

    /// Returns the error for an input item or a content part whose `type` is `kind`.
    pub(crate) fn unsupported_type(&self, kind: &str) -> Error {
        let at = self.path("type");
        let message = format!(
            "'{at}' is '{kind:.64}', which cannot be translated to the API format of this model's provider. Remove it, \
             or use another model."
        );
        Error::invalid(at, message)
    }

    /// Returns the error for a message with an unsupported `role`. `supported` is the list of valid roles to show in
    /// the error message.
    pub(crate) fn unsupported_role(&self, supported: &str) -> Error {
        let at = self.path("role");
        let message = format!("Unsupported value for '{at}'. This model supports the roles {supported}.");
        Error::invalid(at, message)
    }

    /// Finishes reading the object, and checks that no unread fields remain.
    ///
    /// # Errors
    /// Returns an error if a non-null field was not consumed.
    pub(crate) fn finish(self) -> Result<(), Error> {
        match self.members.iter().find(|(_, raw)| *raw != "null") {
            Some((name, _)) => Err(unsupported_error(self.path(name))),
            None => Ok(()),
        }
    }

    /// Returns whether a field with a value has not been read.
    pub(crate) fn has_unread(&self) -> bool {
        self.members.iter().any(|(_, raw)| *raw != "null")
    }

    /// Finishes reading the object, and records each unread field as omitted from the translated request.
    pub(crate) fn omit_rest(self) {
        for (name, _) in self.members.iter().filter(|(_, raw)| *raw != "null") {
            self.omit(name);
        }
    }

    /// Records that the field `name` is omitted from the translated request, so that it can be reported to the client.
    pub(crate) fn omit(&self, name: &str) {
        let mut known = self.location.context.omitted.borrow_mut();
        if known.len() < PATHS_MAX {
            let path = sanitize_path(&self.path(name));
            if !known.contains(&path) {
                known.push(path);
            }
        }
    }

    /// Finishes reading a request and returns the paths of all omitted fields, including fields of nested objects.
    pub(crate) fn into_omitted(self) -> impl Iterator<Item = Cow<'static, str>> {
        let whole = self.location.context.clone();
        self.omit_rest();
        whole.omitted.take().into_iter().map(Cow::Owned)
    }
}

impl<'a> JsonNode<'a> {
    /// Wraps a raw JSON value that has no parent node. `at` is its path in the request, used in error messages.
    pub(crate) fn new(at: impl Into<String>, raw: &'a str) -> Self {
        Self { location: ValueLocation::root(at.into(), ValueIndex::default()), raw }
    }

    /// Creates the root node for a request `body`, and indexes its nested values so that reading the whole request does
    /// not scan them repeatedly.
    pub(crate) fn root(body: &'a str) -> Self {
        Self { location: ValueLocation::root(String::new(), ValueIndex::build(body)), raw: body }
    }

    /// Returns the value's path within the request, e.g. `messages[0].content`.
    pub(crate) fn path(&self) -> String {
        self.location.to_string()
    }

    /// Parses the value as an object.
    pub(crate) fn fields(&self) -> Result<Fields<'a>, Error> {
        if self.location.depth > DEPTH_MAX {
            return Err(type_error(&self.path(), "a less deeply nested value"));
        }
        let members = Members::parse_indexed(self.raw, &self.location.context.value_index);
        let Members(members) = members.ok_or_else(|| type_error(&self.path(), "an object"))?;
        Ok(Fields { location: Rc::new(self.location.clone()), members })
    }

    /// Parses the value as a protobuf JSON object, converting `snake_case` field names to `camelCase`.
    pub(crate) fn proto_fields(&self) -> Result<Fields<'a>, Error> {
        let mut fields = self.fields()?;
        for (name, _) in &mut fields.members {
            if name.contains('_') {
                *name = Cow::Owned(to_camel_case(name));
            }
        }
        Ok(fields)
    }

    /// Parses the value as an array and returns its elements.
    pub(crate) fn elements(&self) -> Result<Vec<JsonNode<'a>>, Error> {
        let values = json::elements(self.raw, &self.location.context.value_index)
            .ok_or_else(|| type_error(&self.path(), "an array"))?;
        let array = Rc::new(self.location.clone());
        Ok(values
            .into_iter()
            .enumerate()
            .map(|(at, raw)| JsonNode { location: array.child(PathSegment::Element(at)), raw })
            .collect())
    }

    /// Returns the decoded string, or `None` if the value is not a string.
    pub(crate) fn text(&self) -> Option<String> {
        json::decode_string(self.raw)
    }

    /// Returns a message's `content` string without decoding its JSON escapes. Callers handle array content first, so
    /// the error for a non-string value says that a string or an array is expected.
    pub(crate) fn content_text(&self) -> Result<Text, Error> {
        Text::from_json(self.raw).ok_or_else(|| type_error(&self.path(), "a string or an array"))
    }
}

/// Returns the string in the `type` field of the JSON object `value`, or `None` if `value` is not an object or has no
/// such string.
pub(crate) fn type_field(value: &JsonNode<'_>) -> Option<String> {
    value.fields().ok()?.text("type").ok()?
}

/// Parses `raw` as a JSON array and returns its elements. `at` is the array's path in the request, used in error
/// messages.
pub(crate) fn elements<'a>(at: &str, raw: &'a str) -> Result<Vec<JsonNode<'a>>, Error> {
    JsonNode::new(at, raw).elements()
}

/// Converts the field path `path` to a form that can be sent in an HTTP header. Removes array indexes, replaces unsafe
/// characters with `?`, and truncates the result to `PATH_MAX` characters.
fn sanitize_path(path: &str) -> String {
    let mut is_place = false;
    let kept = path.chars().filter(|c| {
        is_place = (is_place || *c == '[') && *c != ']';
        !is_place && *c != ']'
    });
    kept.map(|c| if c.is_ascii_alphanumeric() || "._-".contains(c) { c } else { '?' }).take(PATH_MAX).collect()
}

/// Returns the error for a field of the wrong type.
pub(crate) fn type_error(at: &str, expected: &str) -> Error {
    let at = if at.is_empty() { "the request body" } else { at };
    Error::invalid(at.to_owned(), format!("Invalid type for '{at}': expected {expected}."))
}

/// Returns the error for a field that cannot be translated for the model's provider.
pub(crate) fn unsupported_error(at: impl Into<String>) -> Error {
    let at = at.into();
    let message = format!(
        "'{at}' cannot be translated to the API format of this model's provider. Remove it, or use another model."
    );
    Error::invalid(at, message)
}

/// Converts a name to camel case, e.g. `a_b_c` to `aBC`.
pub(crate) fn to_camel_case(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    let mut up = false;
    for c in name.chars() {
        if c == '_' {
            up = !out.is_empty();
        } else {
            out.push(if up { c.to_ascii_uppercase() } else { c });
            up = false;
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unconsumed_fields_are_rejected_by_path() {
        let mut top = Fields::parse("", r#"{"a":{"b":1,"c":null},"d":"x"}"#).unwrap();
        let inner = top.object("a").unwrap().unwrap();
        assert_eq!(top.text("d").unwrap().as_deref(), Some("x"));
        top.finish().unwrap();
        let Err(Error::Invalid { message, param }) = inner.finish() else { panic!("taken") };
        assert_eq!(param.as_deref(), Some("a.b"));
        assert_eq!(
            message,
            "'a.b' cannot be translated to the API format of this model's provider. Remove it, or use another model."
        );
    }

    #[test]
    fn both_protobuf_spellings_are_equivalent() {
        let mut fields = Fields::parse_proto("", r#"{"max_output_tokens":3,"topP":0.5}"#).unwrap();
        assert_eq!(fields.integer("maxOutputTokens").unwrap(), Some(3));
        assert_eq!(fields.number("topP").unwrap(), Some(0.5));
        assert_eq!(to_camel_case("_a_b"), "aB");
    }

    #[test]
    fn deep_values_are_skipped_without_recursion() {
        let deep = format!(r#"{{"a":{}{},"b":1}}"#, "[".repeat(100_000), "]".repeat(100_000));
        let mut fields = Fields::parse("", &deep).unwrap();
        assert!(fields.take("a").is_some());
        assert_eq!(fields.integer("b").unwrap(), Some(1));
    }
}
