//! Reads all fields of a JSON object, in order and with duplicates.

use super::{Cursor, ValueIndex};
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

/// All fields of a JSON object, as `(field name, raw JSON value)` pairs in their original order.
pub(crate) struct Members<'a>(pub(crate) Vec<(Cow<'a, str>, &'a str)>);

impl<'a> Members<'a> {
    /// Parses `raw` as a JSON object, or returns `None` if it is not a valid object. This is faster than serde on long
    /// strings, but does not report why parsing failed.
    pub(crate) fn parse(raw: &'a str) -> Option<Self> {
        let mut cursor = Cursor::new(raw);
        let mut members = Vec::with_capacity(8);
        cursor.object(|cursor, name| {
            members.push((name.decode()?, cursor.value()?));
            Some(())
        })?;
        cursor.expect_end().map(|()| Self(members))
    }

    /// Returns the same result as [`Self::parse`], but scans `raw` only if `index` does not contain it.
    pub(crate) fn parse_indexed(raw: &'a str, index: &ValueIndex) -> Option<Self> {
        let Some(indexed) = index.members(raw) else { return Self::parse(raw) };
        let mut members = Vec::with_capacity(8);
        for (name, value) in indexed {
            members.push((name.decode()?, value));
        }
        Some(Self(members))
    }

    /// Parses a request body as a JSON object, like [`Self::parse`]. Returns `None` if the body is not UTF-8 or not a
    /// valid object.
    pub(crate) fn from_body(body: &'a [u8]) -> Option<Self> {
        Self::parse(simdutf8::basic::from_utf8(body).ok()?)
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
                while let Some(FieldName(name)) = map.next_key::<FieldName<'de>>()? {
                    members.push((name, map.next_value::<&RawValue>()?.get()));
                }
                Ok(Members(members))
            }
        }
        deserializer.deserialize_map(All)
    }
}

/// The decoded name of a JSON field. It borrows from the input unless the name contains escapes.
struct FieldName<'a>(Cow<'a, str>);

impl<'de> Deserialize<'de> for FieldName<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = FieldName<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }
            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(FieldName(Cow::Borrowed(text)))
            }
            fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
                Ok(FieldName(Cow::Owned(text.to_owned())))
            }
        }
        deserializer.deserialize_str(Either)
    }
}
