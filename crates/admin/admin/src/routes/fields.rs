//! Parses admin requests field by field, so that every error identifies its field.

use super::validation::sanitize_name;
use crate::error::AdminError;
use axum::body::Body;
use axum::extract::{FromRequestParts, Path, Query};
use bytes::{Bytes, BytesMut};
use dialects::shape::{self, Input};
use futures_util::StreamExt;
use http::header::IF_MATCH;
use http::request::Parts;
use http::{HeaderMap, Uri};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use store::identity::{LIMIT_MAX, LIMITS, LimitsChange, SoftQuotas, ZoneName, nano_usd};
use time::Date;
use time::macros::format_description;

/// The maximum size of a request body.
const BODY_MAX: usize = 64 * 1024;

/// The name of an object in the request path, such as a key or a pool.
pub(super) struct PathName(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for PathName {
    type Rejection = AdminError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, AdminError> {
        let path = Path::<String>::from_request_parts(parts, state).await;
        path.map(|Path(name)| Self(name)).map_err(|_| {
            AdminError::invalid("path", "The name in the request path is not valid. Check its URL encoding.")
        })
    }
}

/// Returns the version that a change expects, from the `If-Match` header or the `version` field.
pub(super) fn version(fields: &mut Fields, headers: &HeaderMap) -> Result<Option<u64>, AdminError> {
    expected_version(fields.unsigned("version", LIMIT_MAX)?, headers)
}

/// Returns the version that a change expects. The `If-Match` header overrides the `version` field.
pub(super) fn expected_version(given: Option<u64>, headers: &HeaderMap) -> Result<Option<u64>, AdminError> {
    let Some(header) = headers.get(IF_MATCH) else { return Ok(given) };
    let text = header.to_str().map(|text| text.trim().trim_matches('"')).unwrap_or_default();
    text.parse()
        .map(Some)
        .map_err(|_| AdminError::invalid("If-Match", "The `If-Match` header must be a version number."))
}

/// Reads an optional date without a time.
pub(super) fn day(fields: &mut Fields, field: &str) -> Result<Option<Date>, AdminError> {
    fields.text(field)?.map(|text| parse_day(field, &text)).transpose()
}

/// Parses a date without a time.
pub(super) fn parse_day(field: &str, text: &str) -> Result<Date, AdminError> {
    let day = Date::parse(text, format_description!("[year]-[month]-[day]"));
    day.map_err(|_| AdminError::invalid(field, "must be a date, e.g. 2027-01-31"))
}

/// Reads a complete body. For an oversized body, stops at the limit and returns an error that names the field that
/// exceeded it.
pub(super) async fn read(body: Body) -> Result<Bytes, AdminError> {
    read_up_to(body, BODY_MAX).await
}

async fn read_up_to(body: Body, most: usize) -> Result<Bytes, AdminError> {
    let mut body = body.into_data_stream();
    let mut read = BytesMut::new();
    while let Some(piece) = body.next().await {
        read.extend_from_slice(&piece.map_err(|_| {
            AdminError::invalid("body", "The connection was interrupted before the request body was complete.")
        })?);
        if read.len() > most {
            let field = last_field(&read[..most]).unwrap_or_else(|| "body".to_owned());
            return Err(AdminError::TooLarge { field });
        }
    }
    Ok(read.freeze())
}

/// Returns the top-level field that a truncated JSON object ends in.
fn last_field(bytes: &[u8]) -> Option<String> {
    let mut depth = 0;
    let mut is_name = false;
    let mut field = None;
    let mut rest = bytes.iter().enumerate();
    while let Some((begin, byte)) = rest.next() {
        match byte {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            b'"' => {
                let mut is_escaped = false;
                let end = rest.find(|(_, byte)| {
                    let ends = **byte == b'"' && !is_escaped;
                    is_escaped = **byte == b'\\' && !is_escaped;
                    ends
                });
                let Some((end, _)) = end else { break };
                if is_name {
                    field = serde_json::from_slice::<String>(&bytes[begin..=end]).ok();
                }
            }
            _ => {}
        }
        is_name = depth == 1 && matches!(byte, b'{' | b',') || is_name && byte.is_ascii_whitespace();
    }
    field.map(|field| sanitize_name(&field))
}

/// The fields of a request that have not been read yet.
pub(super) struct Fields(Map<String, Value>);

impl Fields {
    /// Wraps the fields of a nested object.
    pub(super) fn from_object(object: Map<String, Value>) -> Self {
        Self(object)
    }

    /// Reads a JSON object.
    pub(super) async fn from_body(body: Body) -> Result<Self, AdminError> {
        Self::with_bytes(body).await.map(|(fields, _)| fields)
    }

    /// Reads a JSON object of at most `most` bytes.
    pub(super) async fn from_large_body(body: Body, most: usize) -> Result<Self, AdminError> {
        Self::read(&read_up_to(body, most).await?)
    }

    /// Reads the fields of a period.
    pub(super) fn period(&mut self) -> Result<admin_api::Period, AdminError> {
        Ok(admin_api::Period {
            from: self.text("from")?,
            to: self.text("to")?,
            month: self.text("month")?,
            through: self.text("through")?,
        })
    }

    /// Reads the fields of a time range.
    pub(super) fn time_range(&mut self) -> Result<admin_api::TimeRange, AdminError> {
        Ok(admin_api::TimeRange {
            last_s: self.unsigned("last_s", 3_660 * 86_400)?,
            from: self.text("from")?,
            to: self.text("to")?,
        })
    }

    /// Returns the unread fields.
    pub(super) fn into_object(self) -> Map<String, Value> {
        self.0
    }

    pub(super) fn read(bytes: &[u8]) -> Result<Self, AdminError> {
        if let Err(error) = shape::check(Input::Admin, bytes) {
            return Err(AdminError::invalid("body", error.to_string()));
        }
        match serde_json::from_slice(bytes) {
            Ok(Value::Object(map)) => Ok(Self(map)),
            Ok(_) => Err(AdminError::invalid("body", "The request body must be a JSON object.")),
            Err(error) => Err(AdminError::invalid("body", format!("The request body is not valid JSON: {error}."))),
        }
    }

    /// Reads a JSON object, and also returns its raw bytes.
    pub(super) async fn with_bytes(body: Body) -> Result<(Self, Bytes), AdminError> {
        let bytes = read(body).await?;
        Ok((Self::read(&bytes)?, bytes))
    }

    /// Reads the query parameters of a URL.
    pub(super) fn from_query(uri: &Uri) -> Result<Self, AdminError> {
        let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri)
            .map_err(|_| AdminError::invalid("query", "The query string is not valid. Check its URL encoding."))?;
        let mut map = Map::new();
        for (name, value) in pairs {
            if map.insert(name.clone(), Value::String(value)).is_some() {
                return Err(AdminError::invalid(&name, "must be specified only once"));
            }
        }
        Ok(Self(map))
    }

    /// Reads an optional string.
    pub(super) fn text(&mut self, field: &str) -> Result<Option<String>, AdminError> {
        match self.take(field) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(AdminError::invalid(field, "must be a string")),
        }
    }

    /// Reads an optional string that can be cleared. Returns `Some(None)` if the value is null or empty.
    #[expect(clippy::option_option, reason = "absent, none and some are three things")]
    pub(super) fn nullable_text(&mut self, field: &str) -> Result<Option<Option<String>>, AdminError> {
        match self.0.get(field) {
            None => Ok(None),
            Some(Value::Null) => {
                self.0.remove(field);
                Ok(Some(None))
            }
            Some(_) => Ok(self.text(field)?.map(|text| Some(text).filter(|text| !text.is_empty()))),
        }
    }

    /// Reads an optional JSON object.
    pub(super) fn table(&mut self, field: &str) -> Result<Option<Map<String, Value>>, AdminError> {
        match self.take(field) {
            None => Ok(None),
            Some(Value::Object(table)) => Ok(Some(table)),
            Some(_) => Err(AdminError::invalid(field, "must be an object")),
        }
    }

    /// Returns the names of the fields that have not been read yet.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns whether a field is present, even if it is null.
    pub(super) fn has(&self, field: &str) -> bool {
        self.0.contains_key(field)
    }

    /// Reads the limits that the request specifies. Zero means unlimited.
    pub(super) fn limits(&mut self) -> Result<LimitsChange, AdminError> {
        let mut change = LimitsChange::default();
        for row in &LIMITS {
            change.set(row.name, self.limit(row.name)?);
            if let Some(field) = row.usd_name()
                && self.has(&field)
            {
                change.set(row.name, self.dollars(&field)?);
            }
        }
        if self.has("soft_quotas") {
            change.soft_quotas = Some(SoftQuotas::parse(self.texts("soft_quotas")?)?);
        }
        if let Some(zone) = self.nullable_text("time_zone")? {
            change.time_zone = Some(ZoneName::parse(&zone.unwrap_or_default())?);
        }
        Ok(change)
    }

    /// Reads an optional signed integer.
    pub(super) fn signed(&mut self, field: &str) -> Result<Option<i64>, AdminError> {
        let Some(value) = self.take(field) else { return Ok(None) };
        let number = value.as_i64().filter(|number| number.unsigned_abs() <= LIMIT_MAX);
        let wrong = || AdminError::invalid(field, format!("must be a whole number from -{LIMIT_MAX} to {LIMIT_MAX}"));
        number.map(Some).ok_or_else(wrong)
    }

    /// Reads an optional integer from 0 to `most`.
    pub(super) fn unsigned(&mut self, field: &str, most: u64) -> Result<Option<u64>, AdminError> {
        let number = match self.take(field) {
            None => return Ok(None),
            Some(Value::Number(number)) => number.as_u64(),
            Some(Value::String(text)) if text.bytes().all(|byte| byte.is_ascii_digit()) => text.parse().ok(),
            Some(_) => None,
        };
        let number = number.filter(|number| *number <= most);
        number.map(Some).ok_or_else(|| AdminError::invalid(field, format!("must be a whole number from 0 to {most}")))
    }

    /// Reads an optional limit. Zero means unlimited.
    pub(super) fn limit(&mut self, field: &str) -> Result<Option<u64>, AdminError> {
        self.unsigned(field, LIMIT_MAX)
    }

    /// Reads an optional dollar amount and returns it in nano-USD. Zero means no amount.
    pub(super) fn dollars(&mut self, field: &str) -> Result<Option<u64>, AdminError> {
        let text = match self.take(field) {
            None => return Ok(None),
            Some(Value::Number(number)) => number.to_string(),
            Some(Value::String(text)) => text,
            Some(_) => String::new(),
        };
        let nano = if ["0", "0.0"].contains(&text.as_str()) { Some(0) } else { nano_usd(&text) };
        let nano = nano.filter(|nano| *nano <= LIMIT_MAX);
        nano.map(Some)
            .ok_or_else(|| AdminError::invalid(field, "must be an amount in US dollars, e.g. 5 or 0.5, or 0 for none"))
    }

    /// Reads an optional boolean.
    pub(super) fn optional_bool(&mut self, field: &str) -> Result<Option<bool>, AdminError> {
        if self.0.get(field).is_none_or(Value::is_null) {
            self.take(field).map_or(Ok(None), |_| Ok(None))
        } else {
            self.flag(field).map(Some)
        }
    }

    /// Reads a boolean that defaults to `false`.
    pub(super) fn flag(&mut self, field: &str) -> Result<bool, AdminError> {
        match self.take(field) {
            None => Ok(false),
            Some(Value::Bool(flag)) => Ok(flag),
            Some(Value::String(text)) if text == "true" || text == "false" => Ok(text == "true"),
            Some(_) => Err(AdminError::invalid(field, "must be true or false")),
        }
    }

    /// Reads a list of strings that defaults to empty.
    pub(super) fn texts(&mut self, field: &str) -> Result<Vec<String>, AdminError> {
        let wrong = || AdminError::invalid(field, "must be an array of strings");
        match self.take(field) {
            None => Ok(Vec::new()),
            Some(Value::Array(items)) => {
                items.into_iter().map(|item| item.as_str().map(str::to_owned).ok_or_else(wrong)).collect()
            }
            Some(_) => Err(wrong()),
        }
    }

    /// Reads a list of objects that defaults to empty.
    pub(super) fn objects(&mut self, field: &str) -> Result<Vec<Self>, AdminError> {
        let wrong = || AdminError::invalid(field, "must be an array of objects");
        let object = |item| if let Value::Object(map) = item { Ok(Self(map)) } else { Err(wrong()) };
        match self.take(field) {
            None => Ok(Vec::new()),
            Some(Value::Array(items)) => items.into_iter().map(object).collect(),
            Some(_) => Err(wrong()),
        }
    }

    /// Returns all unread fields by name.
    pub(super) fn into_members(self) -> BTreeMap<String, Value> {
        self.0.into_iter().collect()
    }

    /// Rejects any remaining field as unknown. Call this after reading all known fields.
    pub(super) fn finish(self) -> Result<(), AdminError> {
        match self.0.keys().next() {
            None => Ok(()),
            Some(field) => Err(AdminError::invalid(&sanitize_name(field), "is not a known field")),
        }
    }

    fn take(&mut self, field: &str) -> Option<Value> {
        self.0.remove(field).filter(|value| !value.is_null())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_field_at_which_a_body_is_truncated_is_identified() {
        for (body, field) in [
            (r#"{"name":"xxxx"#, Some("name")),
            (r#"{"rps": 1, "na\"me" : {"x":"y","z":[1,"#, Some("na\"me")),
            (r#"{"a":"b\\","models":["a","b"#, Some("models")),
            (r#"{"a":1,"xxxx"#, Some("a")),
            ("[\"a\"", None),
            ("    ", None),
        ] {
            assert_eq!(last_field(body.as_bytes()).as_deref(), field, "{body}");
        }
    }
}
