//! Reads the path, query and body of an admin request. [`super::validation`] parses their fields.

use crate::error::AdminError;
use admin_api::{JsonObject, Patch};
use axum::body::Body;
use axum::extract::{FromRequestParts, Path, Query};
use bytes::Bytes;
use dialects::json_limits::{self, Input};
use gateway_config::AllowedIps;
use http::header::IF_MATCH;
use http::request::Parts;
use http::{HeaderMap, Uri};
use jiff::civil::Date;
use serde_json::Value;
use std::borrow::Cow;

/// An extractor for the path parameter that names the object of a request, such as an API key or a model.
pub(crate) struct PathName(pub(crate) String);

impl<S: Send + Sync> FromRequestParts<S> for PathName {
    type Rejection = AdminError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, AdminError> {
        let path = Path::<String>::from_request_parts(parts, state).await;
        path.map(|Path(name)| Self(name)).map_err(|_| {
            AdminError::invalid("path", "The name in the request path is not valid. Check its URL encoding.")
        })
    }
}

/// Returns the version that the client expects the object to have, for optimistic concurrency control. The `If-Match`
/// header takes precedence over `given`, the body's `version` field.
pub(crate) fn expected_version(given: Option<u64>, headers: &HeaderMap) -> Result<Option<u64>, AdminError> {
    let Some(header) = headers.get(IF_MATCH) else { return Ok(given) };
    let text = header.to_str().map(|text| text.trim().trim_matches('"')).unwrap_or_default();
    text.parse()
        .map(Some)
        .map_err(|_| AdminError::invalid("If-Match", "The `If-Match` header must be a version number."))
}

/// Returns the end user or team that `header` identifies, by the same rules as for a model request.
pub(crate) fn payer_name<'a>(headers: &'a HeaderMap, header: Option<&str>) -> Result<Option<Cow<'a, str>>, AdminError> {
    let Some(header) = header else { return Ok(None) };
    engine::request::payer_header::payer_name(headers, header)
        .map_err(|error| AdminError::invalid(header, error.to_string()))
}

/// Parses the `allowed_ips` field of a request. Returns `None` if the field is omitted.
pub(crate) fn parse_allowed_ips(entries: Patch<Vec<String>>) -> Result<Option<AllowedIps>, AdminError> {
    let list = entries.into_value_or_empty().map(|entries| AllowedIps::parse(&entries)).transpose();
    list.map_err(|problem| AdminError::invalid("allowed_ips", problem.to_string()))
}

/// Parses a date without a time.
pub(crate) fn parse_day(field: &str, text: &str) -> Result<Date, AdminError> {
    // The parser also accepts other ISO 8601 forms, and would drop a time of day.
    let day = text.parse().ok().filter(|day: &Date| day.to_string() == text);
    day.ok_or_else(|| AdminError::invalid(field, "must be a date in YYYY-MM-DD format, e.g. 2027-01-31"))
}

/// Returns the request body, which the router has already read within the route's limit.
pub(crate) async fn read_body(body: Body) -> Result<Bytes, AdminError> {
    axum::body::to_bytes(body, usize::MAX).await.map_err(|_| AdminError::Internal)
}

/// Parses a body that must be a JSON object.
pub(crate) fn body_fields(bytes: &[u8]) -> Result<JsonObject, AdminError> {
    if let Err(error) = json_limits::check(Input::Admin, bytes) {
        return Err(AdminError::invalid("body", error.to_string()));
    }
    match serde_json::from_slice(bytes) {
        Ok(Value::Object(fields)) => Ok(fields),
        Ok(_) => Err(AdminError::invalid("body", "The request body must be a JSON object.")),
        Err(error) => Err(AdminError::invalid("body", format!("The request body is not valid JSON: {error}."))),
    }
}

/// Returns the query parameters of a URL as string fields.
pub(crate) fn query_fields(uri: &Uri) -> Result<JsonObject, AdminError> {
    let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri)
        .map_err(|_| AdminError::invalid("query", "The query string is not valid. Check its URL encoding."))?;
    let mut fields = JsonObject::new();
    for (name, value) in pairs {
        if fields.insert(name.clone(), Value::String(value)).is_some() {
            return Err(AdminError::invalid(&name, "must be specified only once"));
        }
    }
    Ok(fields)
}
