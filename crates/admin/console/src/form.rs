//! Reads a submitted form within limits on its size and its number of fields.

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

/// Reads a URL-encoded form of at most `bytes_max` bytes.
pub(crate) async fn read(request: Request, bytes_max: usize) -> Result<Fields, ConsoleError> {
    let too_large = || ConsoleError {
        status: StatusCode::PAYLOAD_TOO_LARGE,
        message: format!("The form is larger than {} KiB, or has more than 1,000 fields.", bytes_max >> 10),
        field: None,
    };
    let (head, body) = request.into_parts();
    let bytes = to_bytes(body, bytes_max).await.map_err(|_| too_large())?;
    if bytes.split(|byte| *byte == b'&').nth(FIELDS_MAX).is_some() {
        return Err(too_large());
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
