//! Reads the body of an operator request within its route's limit, so that no handler can read more.

use crate::auth::access_rule::AccessRule;
use crate::error::AdminError;
use crate::input::validation::sanitize_name;
use admin_shared::route_rules::BodyLimit;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;

/// The body limit of a route that requires a credential, unless the route table gives it another one.
pub(super) const DEFAULT_BYTES_MAX: usize = 64 << 10;

/// Middleware that runs after the route's credential has been checked.
pub(super) async fn limit_body(
    State((access, limit)): State<(AccessRule, BodyLimit)>,
    request: Request,
    next: Next,
) -> Response {
    let (head, body) = request.into_parts();
    let read = match limit {
        BodyLimit::Bytes(bytes_max) => read_up_to(body, bytes_max).await,
        BodyLimit::Unread | BodyLimit::Configured => {
            // The listener discards the rest, which some clients send before they read the response.
            drop(body);
            Ok(Bytes::new())
        }
    };
    match read {
        Ok(bytes) => next.run(Request::from_parts(head, bytes.into())).await,
        Err(error) if access == AccessRule::ScimToken => error.into_scim_response(),
        Err(error) => error.into_response(),
    }
}

async fn read_up_to(body: Body, bytes_max: usize) -> Result<Bytes, AdminError> {
    let too_large =
        |field: Option<String>| AdminError::TooLarge { field: field.unwrap_or_else(|| "body".to_owned()), bytes_max };
    // The default limit is for a single object, in which one field is usually the cause. Finding it reads little.
    let names_field = bytes_max == DEFAULT_BYTES_MAX;
    if !names_field && body.size_hint().lower() > bytes_max as u64 {
        return Err(too_large(None));
    }
    let mut body = body.into_data_stream();
    let mut read = BytesMut::new();
    while let Some(chunk) = body.next().await {
        read.extend_from_slice(&chunk.map_err(|_| {
            AdminError::invalid("body", "The connection was interrupted before the request body was complete.")
        })?);
        if read.len() > bytes_max {
            return Err(too_large(names_field.then(|| last_field(&read[..bytes_max])).flatten()));
        }
    }
    Ok(read.freeze())
}

/// Returns the name of the last top-level field in a truncated JSON object, which is the field that was cut off.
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
                    let is_closing_quote = **byte == b'"' && !is_escaped;
                    is_escaped = **byte == b'\\' && !is_escaped;
                    is_closing_quote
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
