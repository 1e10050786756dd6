//! Reads what an admin request says, field by field, so that every complaint names its field.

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

/// The longest body of a request.
const BODY_MAX: usize = 64 * 1024;

/// What the address names: a key or a pool.
pub(super) struct PathName(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for PathName {
    type Rejection = AdminError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, AdminError> {
        let path = Path::<String>::from_request_parts(parts, state).await;
        path.map(|Path(name)| Self(name)).map_err(|_| AdminError::invalid("path", "cannot be read"))
    }
}

/// The version that a change is meant for: the field, or the header `If-Match`.
pub(super) fn version(fields: &mut Fields, headers: &HeaderMap) -> Result<Option<u64>, AdminError> {
    let given = fields.whole("version", LIMIT_MAX)?;
    let Some(header) = headers.get(IF_MATCH) else { return Ok(given) };
    let text = header.to_str().map(|text| text.trim().trim_matches('"')).unwrap_or_default();
    text.parse().map(Some).map_err(|_| AdminError::invalid("If-Match", "must be the version, a whole number"))
}

/// A day without a time.
pub(super) fn day(fields: &mut Fields, field: &str) -> Result<Option<Date>, AdminError> {
    let Some(text) = fields.text(field)? else { return Ok(None) };
    let day = Date::parse(&text, format_description!("[year]-[month]-[day]"));
    day.map(Some).map_err(|_| AdminError::invalid(field, "must be a day, as 2027-01-31"))
}

/// Reads a body whole. Of one that is too large only what fits is read, and the field named that does not.
pub(super) async fn read(body: Body) -> Result<Bytes, AdminError> {
    read_up_to(body, BODY_MAX).await
}

async fn read_up_to(body: Body, most: usize) -> Result<Bytes, AdminError> {
    let (mut body, mut read) = (body.into_data_stream(), BytesMut::new());
    while let Some(piece) = body.next().await {
        read.extend_from_slice(&piece.map_err(|_| AdminError::invalid("body", "broke off"))?);
        if read.len() > most {
            let field = last_field(&read[..most]).unwrap_or_else(|| "body".to_owned());
            return Err(AdminError::TooLarge { field });
        }
    }
    Ok(read.freeze())
}

/// The field of a JSON object that its first bytes come to.
fn last_field(bytes: &[u8]) -> Option<String> {
    let (mut depth, mut is_name, mut field) = (0, false, None);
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
    field.map(|field| shown(&field))
}

/// A field's name, as far as it is fit to be said back.
fn shown(field: &str) -> String {
    field.chars().filter(|c| !c.is_control()).take(64).collect()
}

/// The fields of a request that nobody has read yet.
pub(super) struct Fields(Map<String, Value>);

impl Fields {
    /// Those of an object within another.
    pub(super) fn of_object(object: Map<String, Value>) -> Self {
        Self(object)
    }

    /// Reads a JSON object.
    pub(super) async fn of_body(body: Body) -> Result<Self, AdminError> {
        Self::with_bytes(body).await.map(|(fields, _)| fields)
    }

    /// Reads a JSON object that may have so many bytes.
    pub(super) async fn of_large_body(body: Body, most: usize) -> Result<Self, AdminError> {
        Self::read(&read_up_to(body, most).await?)
    }

    fn read(bytes: &[u8]) -> Result<Self, AdminError> {
        if let Err(error) = shape::check(Input::Admin, bytes) {
            return Err(AdminError::invalid("body", error.to_string()));
        }
        match serde_json::from_slice(bytes) {
            Ok(Value::Object(map)) => Ok(Self(map)),
            Ok(_) => Err(AdminError::invalid("body", "must be a JSON object")),
            Err(error) => Err(AdminError::invalid("body", format!("is not JSON: {error}"))),
        }
    }

    /// Reads a JSON object, and keeps its bytes.
    pub(super) async fn with_bytes(body: Body) -> Result<(Self, Bytes), AdminError> {
        let bytes = read(body).await?;
        Ok((Self::read(&bytes)?, bytes))
    }

    /// Reads the parameters of an address.
    pub(super) fn of_query(uri: &Uri) -> Result<Self, AdminError> {
        let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri)
            .map_err(|_| AdminError::invalid("query", "cannot be read"))?;
        let mut map = Map::new();
        for (name, value) in pairs {
            if map.insert(name.clone(), Value::String(value)).is_some() {
                return Err(AdminError::invalid(&name, "is given twice"));
            }
        }
        Ok(Self(map))
    }

    /// Text, if it is given.
    pub(super) fn text(&mut self, field: &str) -> Result<Option<String>, AdminError> {
        match self.take(field) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(AdminError::invalid(field, "must be text")),
        }
    }

    /// Text, or `Some(None)` where it is to be none: null or empty.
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

    /// A table, if one is given.
    pub(super) fn table(&mut self, field: &str) -> Result<Option<Map<String, Value>>, AdminError> {
        match self.take(field) {
            None => Ok(None),
            Some(Value::Object(table)) => Ok(Some(table)),
            Some(_) => Err(AdminError::invalid(field, "must be an object")),
        }
    }

    /// The names of all that is said, and was not read yet.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Whether a field is there, be it null.
    pub(super) fn has(&self, field: &str) -> bool {
        self.0.contains_key(field)
    }

    /// Limits, as far as they are given; 0 is none.
    pub(super) fn limits(&mut self) -> Result<LimitsChange, AdminError> {
        let mut change = LimitsChange::default();
        for row in &LIMITS {
            change.set(row.name, self.limit(row.name)?);
            if let Some(field) = row.in_dollars()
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

    /// A whole number that may be below zero, if it is given.
    pub(super) fn signed(&mut self, field: &str) -> Result<Option<i64>, AdminError> {
        let Some(value) = self.take(field) else { return Ok(None) };
        let number = value.as_i64().filter(|number| number.unsigned_abs() <= LIMIT_MAX);
        let wrong = || AdminError::invalid(field, format!("must be a whole number from -{LIMIT_MAX} to {LIMIT_MAX}"));
        number.map(Some).ok_or_else(wrong)
    }

    /// A whole number up to `most`, if it is given.
    pub(super) fn whole(&mut self, field: &str, most: u64) -> Result<Option<u64>, AdminError> {
        let number = match self.take(field) {
            None => return Ok(None),
            Some(Value::Number(number)) => number.as_u64(),
            Some(Value::String(text)) if text.bytes().all(|byte| byte.is_ascii_digit()) => text.parse().ok(),
            Some(_) => None,
        };
        let number = number.filter(|number| *number <= most);
        number.map(Some).ok_or_else(|| AdminError::invalid(field, format!("must be a whole number from 0 to {most}")))
    }

    /// A limit, if it is given; 0 is none.
    pub(super) fn limit(&mut self, field: &str) -> Result<Option<u64>, AdminError> {
        self.whole(field, LIMIT_MAX)
    }

    /// Dollars in billionths, if any are given; 0 is none.
    pub(super) fn dollars(&mut self, field: &str) -> Result<Option<u64>, AdminError> {
        let text = match self.take(field) {
            None => return Ok(None),
            Some(Value::Number(number)) => number.to_string(),
            Some(Value::String(text)) => text,
            Some(_) => String::new(),
        };
        let nano = if ["0", "0.0"].contains(&text.as_str()) { Some(0) } else { nano_usd(&text) };
        let nano = nano.filter(|nano| *nano <= LIMIT_MAX);
        nano.map(Some).ok_or_else(|| AdminError::invalid(field, "must be dollars, as 5 or 0.5; 0 is none"))
    }

    /// Yes or no, if it is given.
    pub(super) fn choice(&mut self, field: &str) -> Result<Option<bool>, AdminError> {
        if self.0.get(field).is_none_or(Value::is_null) {
            self.take(field).map_or(Ok(None), |_| Ok(None))
        } else {
            self.flag(field).map(Some)
        }
    }

    /// Yes or no; no when it is not given.
    pub(super) fn flag(&mut self, field: &str) -> Result<bool, AdminError> {
        match self.take(field) {
            None => Ok(false),
            Some(Value::Bool(flag)) => Ok(flag),
            Some(Value::String(text)) if text == "true" || text == "false" => Ok(text == "true"),
            Some(_) => Err(AdminError::invalid(field, "must be true or false")),
        }
    }

    /// A list of texts; empty when it is not given.
    pub(super) fn texts(&mut self, field: &str) -> Result<Vec<String>, AdminError> {
        let wrong = || AdminError::invalid(field, "must be a list of texts");
        match self.take(field) {
            None => Ok(Vec::new()),
            Some(Value::Array(items)) => {
                items.into_iter().map(|item| item.as_str().map(str::to_owned).ok_or_else(wrong)).collect()
            }
            Some(_) => Err(wrong()),
        }
    }

    /// A list of objects; empty when it is not given.
    pub(super) fn objects(&mut self, field: &str) -> Result<Vec<Self>, AdminError> {
        let wrong = || AdminError::invalid(field, "must be a list of objects");
        let object = |item| if let Value::Object(map) = item { Ok(Self(map)) } else { Err(wrong()) };
        match self.take(field) {
            None => Ok(Vec::new()),
            Some(Value::Array(items)) => items.into_iter().map(object).collect(),
            Some(_) => Err(wrong()),
        }
    }

    /// All members that nobody has read, by name.
    pub(super) fn into_members(self) -> BTreeMap<String, Value> {
        self.0.into_iter().collect()
    }

    /// To be called when everything known was read: what is left is unknown.
    pub(super) fn done(self) -> Result<(), AdminError> {
        match self.0.keys().next() {
            None => Ok(()),
            Some(field) => Err(AdminError::invalid(&shown(field), "is not a known field")),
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
    fn the_field_that_a_cut_body_comes_to_is_known() {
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
