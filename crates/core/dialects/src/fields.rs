//! Reads JSON objects for translation: every member is taken by name, and what is left over is refused or noted by its
//! path, so that nothing a client asked for is lost in silence. Builds no tree; what is not looked at stays text.

mod place;

use crate::chat::Text;
use crate::error::Error;
use crate::json::{self, Cursor, Ends};
use place::{Place, Step};
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;
use std::rc::Rc;

/// No object is read that stands deeper: the answer of a tool has parts, which may be answers of tools, and reading recurses.
const DEPTH_MAX: usize = 32;

/// As many paths are noted, each of so many characters: enough to find them.
const PATHS_MAX: usize = 16;
const PATH_MAX: usize = 64;

/// An object whose members are taken one by one.
#[derive(Debug)]
pub(crate) struct Fields<'a> {
    place: Rc<Place<'a>>,
    members: Vec<(Cow<'a, str>, &'a str)>,
}

/// A value and where it stands.
#[derive(Debug)]
pub(crate) struct At<'a> {
    place: Place<'a>,
    pub(crate) raw: &'a str,
}

impl<'a> Fields<'a> {
    /// Reads the object that `raw` is.
    ///
    /// # Errors
    /// When it is none.
    pub(crate) fn of(at: impl Into<String>, raw: &'a str) -> Result<Self, Error> {
        At::new(at, raw).fields()
    }

    /// The same for protobuf's JSON, where `snake_case` names stand for the `camelCase` ones.
    ///
    /// # Errors
    /// When it is no object.
    pub(crate) fn proto(at: impl Into<String>, raw: &'a str) -> Result<Self, Error> {
        At::new(at, raw).message()
    }

    /// Where a member stands.
    pub(crate) fn path(&self, name: &str) -> String {
        self.place.inner(Step::Member(name.to_owned().into())).to_string()
    }

    /// Takes a member; of repeated ones the last. A null is none.
    pub(crate) fn take(&mut self, name: &str) -> Option<&'a str> {
        self.take_named(name).map(|(_, raw)| raw)
    }

    fn take_named(&mut self, name: &str) -> Option<(Cow<'a, str>, &'a str)> {
        self.members.extract_if(.., |(other, _)| other == name).last().filter(|(_, raw)| *raw != "null")
    }

    /// Takes a member with its place.
    pub(crate) fn value(&mut self, name: &str) -> Option<At<'a>> {
        let (name, raw) = self.take_named(name)?;
        Some(At { place: self.place.inner(Step::Member(name)), raw })
    }

    /// Takes a text.
    pub(crate) fn text(&mut self, name: &str) -> Result<Option<String>, Error> {
        self.take(name).map(|raw| json::string(raw).ok_or_else(|| wrong(&self.path(name), "a string"))).transpose()
    }

    /// Takes a text that must be there.
    pub(crate) fn need_text(&mut self, name: &str) -> Result<String, Error> {
        self.text(name)?.ok_or_else(|| self.missing(name))
    }

    /// Takes a text that is carried, and not looked into.
    pub(crate) fn carried(&mut self, name: &str) -> Result<Option<Text>, Error> {
        self.take(name).map(|raw| Text::of_value(raw).ok_or_else(|| wrong(&self.path(name), "a string"))).transpose()
    }

    /// Takes such a text that must be there.
    pub(crate) fn need_carried(&mut self, name: &str) -> Result<Text, Error> {
        self.carried(name)?.ok_or_else(|| self.missing(name))
    }

    /// Takes a boolean.
    pub(crate) fn flag(&mut self, name: &str) -> Result<Option<bool>, Error> {
        self.take(name).map(|raw| raw.parse().map_err(|_| wrong(&self.path(name), "a boolean"))).transpose()
    }

    /// Takes a number.
    pub(crate) fn number(&mut self, name: &str) -> Result<Option<f64>, Error> {
        self.take(name)
            .map(|raw| serde_json::from_str(raw).map_err(|_| wrong(&self.path(name), "a number")))
            .transpose()
    }

    /// Takes a whole number.
    pub(crate) fn whole(&mut self, name: &str) -> Result<Option<i64>, Error> {
        let read = |raw: &str| serde_json::from_str(raw).map_err(|_| wrong(&self.path(name), "an integer"));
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

    /// Takes an object.
    pub(crate) fn object(&mut self, name: &str) -> Result<Option<Fields<'a>>, Error> {
        self.value(name).map(|value| value.fields()).transpose()
    }

    /// Takes an object of protobuf's JSON.
    pub(crate) fn message(&mut self, name: &str) -> Result<Option<Fields<'a>>, Error> {
        self.value(name).map(|value| value.message()).transpose()
    }

    /// Takes an array; none is an empty one.
    pub(crate) fn array(&mut self, name: &str) -> Result<Vec<At<'a>>, Error> {
        self.value(name).map_or_else(|| Ok(Vec::new()), |value| value.elements())
    }

    /// Takes texts: one, or an array of them.
    pub(crate) fn texts(&mut self, name: &str) -> Result<Vec<String>, Error> {
        match self.take(name) {
            None => Ok(Vec::new()),
            Some(raw) if raw.starts_with('[') => {
                serde_json::from_str(raw).map_err(|_| wrong(&self.path(name), "an array of strings"))
            }
            Some(raw) => Ok(vec![serde_json::from_str(raw).map_err(|_| wrong(&self.path(name), "a string"))?]),
        }
    }

    /// Leaves members out of account that the target has no use for.
    pub(crate) fn ignore(&mut self, names: &[&str]) {
        for name in names {
            self.take(name);
        }
    }

    /// Refuses a member that a client would miss, unless it says what holds anyway.
    ///
    /// # Errors
    /// Names it.
    pub(crate) fn refuse_unless(&mut self, name: &str, usual: &str) -> Result<(), Error> {
        match self.take(name) {
            Some(raw) if raw != usual => Err(self.refused(name)),
            _ => Ok(()),
        }
    }

    /// Says that a member is missing.
    pub(crate) fn missing(&self, name: &str) -> Error {
        let path = self.path(name);
        Error::invalid(path.clone(), format!("missing required parameter: '{path}'"))
    }

    /// Says that a member, or one of its values, cannot be carried.
    pub(crate) fn refused(&self, name: &str) -> Error {
        refused(self.path(name))
    }

    /// Ends the reading.
    ///
    /// # Errors
    /// When a member is left that nobody took.
    pub(crate) fn done(self) -> Result<(), Error> {
        match self.members.iter().find(|(_, raw)| *raw != "null") {
            Some((name, _)) => Err(refused(self.path(name))),
            None => Ok(()),
        }
    }

    /// Ends the reading; what nobody took is left out, and noted.
    pub(crate) fn leave_rest(self) {
        for (name, _) in self.members.iter().filter(|(_, raw)| *raw != "null") {
            self.leave(name);
        }
    }

    /// Notes that a member is left out.
    pub(crate) fn leave(&self, name: &str) {
        let mut known = self.place.whole.left_out.borrow_mut();
        if known.len() < PATHS_MAX {
            let path = plain(&self.path(name));
            if !known.contains(&path) {
                known.push(path);
            }
        }
    }

    /// Ends the reading of a whole request: the paths of all that was left out, in every object inside too.
    pub(crate) fn rest_left_out(self) -> impl Iterator<Item = Cow<'static, str>> {
        let whole = self.place.whole.clone();
        self.leave_rest();
        whole.left_out.take().into_iter().map(Cow::Owned)
    }
}

impl<'a> At<'a> {
    /// A value that stands for itself.
    pub(crate) fn new(at: impl Into<String>, raw: &'a str) -> Self {
        Self { place: Place::top(at.into(), Ends::default()), raw }
    }

    /// A request of which all is going to be read.
    pub(crate) fn request(body: &'a str) -> Self {
        Self { place: Place::top(String::new(), Ends::of(body)), raw: body }
    }

    /// Where it stands.
    pub(crate) fn path(&self) -> String {
        self.place.to_string()
    }

    /// The value as an object.
    pub(crate) fn fields(&self) -> Result<Fields<'a>, Error> {
        if self.place.depth > DEPTH_MAX {
            return Err(wrong(&self.path(), "a value that is nested less deep"));
        }
        let members = Members::by(self.raw, &self.place.whole.ends);
        let Members(members) = members.ok_or_else(|| wrong(&self.path(), "an object"))?;
        Ok(Fields { place: Rc::new(self.place.clone()), members })
    }

    /// The value as an object of protobuf's JSON.
    pub(crate) fn message(&self) -> Result<Fields<'a>, Error> {
        let mut fields = self.fields()?;
        for (name, _) in &mut fields.members {
            if name.contains('_') {
                *name = Cow::Owned(camel(name));
            }
        }
        Ok(fields)
    }

    /// The elements of the array that the value is.
    pub(crate) fn elements(&self) -> Result<Vec<At<'a>>, Error> {
        let values = json::elements(self.raw, &self.place.whole.ends).ok_or_else(|| wrong(&self.path(), "an array"))?;
        let array = Rc::new(self.place.clone());
        Ok(values.into_iter().enumerate().map(|(at, raw)| At { place: array.inner(Step::Element(at)), raw }).collect())
    }

    /// The value as a text, if it is one.
    pub(crate) fn text(&self) -> Option<String> {
        json::string(self.raw)
    }

    /// The value as a text that is carried, where an array of parts may stand as well.
    pub(crate) fn content(&self) -> Result<Text, Error> {
        Text::of_value(self.raw).ok_or_else(|| wrong(&self.path(), "a string or an array"))
    }
}

/// What an object says that it is.
pub(crate) fn of_type(value: &At<'_>) -> Option<String> {
    value.fields().ok()?.text("type").ok()?
}

/// The elements of an array.
pub(crate) fn elements<'a>(at: &str, raw: &'a str) -> Result<Vec<At<'a>>, Error> {
    At::new(at, raw).elements()
}

/// A path without the places in arrays, and of characters that a header takes.
fn plain(path: &str) -> String {
    let mut is_place = false;
    let kept = path.chars().filter(|c| {
        is_place = (is_place || *c == '[') && *c != ']';
        !is_place && *c != ']'
    });
    kept.map(|c| if c.is_ascii_alphanumeric() || "._-".contains(c) { c } else { '?' }).take(PATH_MAX).collect()
}

/// Says that a member is of a wrong type.
pub(crate) fn wrong(at: &str, expected: &str) -> Error {
    let at = if at.is_empty() { "the request body" } else { at };
    Error::invalid(at.to_owned(), format!("invalid type for '{at}': expected {expected}"))
}

/// Says that a member cannot be carried to the model's provider.
pub(crate) fn refused(at: impl Into<String>) -> Error {
    let at = at.into();
    let message = format!("'{at}' cannot be translated for this model's provider");
    Error::invalid(at, message)
}

/// `a_b_c` as `aBC`.
pub(crate) fn camel(name: &str) -> String {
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

/// Every member of an object, values as they stand.
pub(crate) struct Members<'a>(pub(crate) Vec<(Cow<'a, str>, &'a str)>);

impl<'a> Members<'a> {
    /// Those of the object that `raw` is. Quicker over long texts than serde, which can say what is wrong.
    pub(crate) fn of(raw: &'a str) -> Option<Self> {
        Self::by(raw, &Ends::default())
    }

    fn by(raw: &'a str, ends: &Ends) -> Option<Self> {
        let (mut cursor, mut members) = (Cursor::new(raw), Vec::with_capacity(8));
        cursor.object(|cursor, name| {
            members.push((name.text()?, cursor.value_by(ends)?));
            Some(())
        })?;
        cursor.end().map(|()| Self(members))
    }

    /// The same of a body.
    pub(crate) fn of_body(body: &'a [u8]) -> Option<Self> {
        Self::of(simdutf8::basic::from_utf8(body).ok()?)
    }
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct All;
        impl<'de> Visitor<'de> for All {
            type Value = Members<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut members = Vec::with_capacity(8);
                while let Some(Name(name)) = map.next_key::<Name<'de>>()? {
                    members.push((name, map.next_value::<&RawValue>()?.get()));
                }
                Ok(Members(members))
            }
        }
        deserializer.deserialize_map(All)
    }
}

/// A text, borrowed where it holds no escapes.
struct Name<'a>(Cow<'a, str>);

impl<'de> Deserialize<'de> for Name<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = Name<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }
            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(Name(Cow::Borrowed(text)))
            }
            fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
                Ok(Name(Cow::Owned(text.to_owned())))
            }
        }
        deserializer.deserialize_str(Either)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_takes_is_refused_by_its_path() {
        let mut top = Fields::of("", r#"{"a":{"b":1,"c":null},"d":"x"}"#).unwrap();
        let inner = top.object("a").unwrap().unwrap();
        assert_eq!(top.text("d").unwrap().as_deref(), Some("x"));
        top.done().unwrap();
        let Err(Error::Invalid { message, param }) = inner.done() else { panic!("taken") };
        assert_eq!(param.as_deref(), Some("a.b"));
        assert_eq!(message, "'a.b' cannot be translated for this model's provider");
    }

    #[test]
    fn protobufs_two_spellings_are_one() {
        let mut fields = Fields::proto("", r#"{"max_output_tokens":3,"topP":0.5}"#).unwrap();
        assert_eq!(fields.whole("maxOutputTokens").unwrap(), Some(3));
        assert_eq!(fields.number("topP").unwrap(), Some(0.5));
        assert_eq!(camel("_a_b"), "aB");
    }

    #[test]
    fn deep_values_are_passed_over_without_recursion() {
        let deep = format!(r#"{{"a":{}{},"b":1}}"#, "[".repeat(100_000), "]".repeat(100_000));
        let mut fields = Fields::of("", &deep).unwrap();
        assert!(fields.take("a").is_some());
        assert_eq!(fields.whole("b").unwrap(), Some(1));
    }
}
