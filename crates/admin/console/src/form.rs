//! Reads a submitted form within a limit on its number of fields.

use crate::admin::ConsoleError;
use axum::RequestExt;
use axum::body::to_bytes;
use axum::extract::{Form, Request};
use http::StatusCode;

/// The names and values of a form's fields, in order.
pub(crate) type Fields = Vec<(String, String)>;

/// The maximum number of fields in a form. This limits memory use, because a tiny field takes about 50 times its
/// encoded size once parsed.
const FIELDS_MAX: usize = 1_000;

/// Reads a URL-encoded form. The router has already limited its size.
pub(crate) async fn read(request: Request) -> Result<Fields, ConsoleError> {
    let (head, body) = request.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.unwrap_or_default();
    if bytes.split(|byte| *byte == b'&').nth(FIELDS_MAX).is_some() {
        return Err(ConsoleError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "The form has more than 1,000 fields.".to_owned(),
        ));
    }
    match Request::from_parts(head, bytes.into()).extract::<Form<Fields>, _>().await {
        Ok(Form(fields)) => Ok(fields),
        Err(error) => Err(ConsoleError::new(error.status(), error.body_text())),
    }
}

/// Returns the trimmed value of the field `name`, or an empty string if the form has no such field.
pub(crate) fn value<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.iter().find(|field| field.0 == name).map_or("", |field| field.1.trim())
}
