//! Converts Gemini's schema format, a subset of `OpenAPI`, to JSON Schema.
//!
//! Type names become lowercase, and `nullable` becomes the `null` type. Field order is preserved.

use crate::error::Error;
use crate::fields::{Members, to_camel_case, type_error};
use crate::json;
use crate::json_writer::{Object, object_text, quoted};
use std::fmt;

/// The maximum nesting depth of a Gemini schema that is converted to JSON Schema. The limit bounds recursion, and real
/// schemas stay below it.
const DEPTH_MAX: usize = 64;

/// The path of a value within a schema, as a linked list. It is formatted only when an error occurs, because building a
/// string for every value would copy long field names repeatedly.
#[derive(Clone, Copy)]
enum Path<'a> {
    Root(&'a str),
    Member(&'a Path<'a>, &'a str),
    Element(&'a Path<'a>, usize),
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root(path) => f.write_str(path),
            Self::Member(outer, name) => write!(f, "{outer}.{name}"),
            Self::Element(outer, index) => write!(f, "{outer}[{index}]"),
        }
    }
}

impl Path<'_> {
    fn type_error(&self, expected: &str) -> Error {
        type_error(&self.to_string(), expected)
    }
}

/// Converts a Gemini schema to JSON Schema.
pub(super) fn to_json_schema(at: &str, raw: &str) -> Result<String, Error> {
    let mut written = Ok(());
    let text = object_text(|o| written = write_schema(o, &Path::Root(at), raw, DEPTH_MAX));
    written.map(|()| text)
}

fn write_schema(o: &mut Object<'_>, at: &Path<'_>, raw: &str, depth: usize) -> Result<(), Error> {
    let depth = depth.checked_sub(1).ok_or_else(|| at.type_error("a less deeply nested schema"))?;
    let Members(members) = Members::parse(raw).ok_or_else(|| at.type_error("a schema"))?;
    let is_nullable = members.iter().any(|(name, raw)| name == "nullable" && *raw == "true");
    members.iter().try_for_each(|(name, raw)| write_member(o, at, (&to_camel_case(name), raw), is_nullable, depth))
}

fn write_member(
    o: &mut Object<'_>,
    outer: &Path<'_>,
    (name, raw): (&str, &str),
    is_nullable: bool,
    depth: usize,
) -> Result<(), Error> {
    let at = Path::Member(outer, name);
    let mut written = Ok(());
    match name {
        "nullable" | "propertyOrdering" | "example" => {}
        "type" => {
            let kind = quoted(&json::decode_string(raw).ok_or_else(|| at.type_error("a string"))?.to_ascii_lowercase());
            o.raw(name, &if is_nullable { format!(r#"[{kind},"null"]"#) } else { kind });
        }
        "items" | "additionalProperties" if raw.starts_with('{') => {
            o.object(name, |o| written = write_schema(o, &at, raw, depth));
        }
        "properties" | "defs" => {
            let name = if name == "defs" { "$defs" } else { name };
            o.object(name, |o| written = write_named_schemas(o, &at, raw, depth));
        }
        "anyOf" if !raw.starts_with('[') => return Err(at.type_error("an array")),
        "anyOf" => {
            o.try_array(name, json::iter_elements(raw).enumerate(), |array, (index, raw)| {
                let mut written = Ok(());
                array.object(|o| written = write_schema(o, &Path::Element(&at, index), raw, depth));
                written
            })?;
        }
        // Protobuf writes 64-bit numbers as strings.
        "minItems" | "maxItems" | "minLength" | "maxLength" | "minProperties" | "maxProperties" => {
            let digits = raw.trim_matches('"');
            if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
                return Err(at.type_error("an integer"));
            }
            o.raw(name, digits);
        }
        // References are forwarded, never expanded.
        "ref" => _ = o.raw("$ref", raw),
        _ => _ = o.raw(name, raw),
    }
    written
}

fn write_named_schemas(o: &mut Object<'_>, at: &Path<'_>, raw: &str, depth: usize) -> Result<(), Error> {
    let Members(members) = Members::parse(raw).ok_or_else(|| at.type_error("an object"))?;
    members.iter().try_for_each(|(name, raw)| {
        let mut written = Ok(());
        o.object(name, |o| written = write_schema(o, &Path::Member(at, name), raw, depth));
        written
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn geminis_schemas_become_json_schemas_in_the_same_order() {
        let gemini = r#"{"type":"OBJECT","properties":{"b":{"type":"STRING","nullable":true},
            "a":{"type":"ARRAY","items":{"type":"INTEGER"},"max_items":"3"}},"required":["b"],"property_ordering":["b"]}"#;
        let expected = r#"{"type":"object","properties":{"b":{"type":["string","null"]},"a":{"type":"array","items":{"type":"integer"},"maxItems":3}},"required":["b"]}"#;
        assert_eq!(to_json_schema("s", gemini).unwrap(), expected);
        assert!(to_json_schema("s", r#"{"maxItems":"1},\"x\":{"}"#).is_err());
        assert!(to_json_schema("s", &format!("{}{{}}{}", r#"{"items":"#.repeat(80), "}".repeat(80))).is_err());
    }
}
