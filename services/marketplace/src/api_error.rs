//! Why a request is refused, and how that looks on the wire: `{"error":{"code","message"}}`.

use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

/// A refusal, as whoever asked gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) code: &'static str,
    pub(crate) message: String,
}

pub(crate) fn refused(status: StatusCode, code: &'static str, message: impl Into<String>) -> Refusal {
    Refusal { status, code, message: message.into() }
}

/// Something that was said makes no sense.
pub(crate) fn invalid(message: impl Into<String>) -> Refusal {
    refused(StatusCode::BAD_REQUEST, "invalid", message)
}

pub(crate) fn not_found(what: &str) -> Refusal {
    refused(StatusCode::NOT_FOUND, "not_found", format!("{what} is not here"))
}

impl From<sqlx::Error> for Refusal {
    fn from(cause: sqlx::Error) -> Self {
        tracing::error!(%cause, "the database refused");
        refused(
            StatusCode::SERVICE_UNAVAILABLE,
            "unavailable",
            "the database does not answer: nothing was changed, try again",
        )
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        answer(self.status, &json!({ "error": { "code": self.code, "message": self.message } }))
    }
}

/// An answer in JSON that no cache may keep.
pub(crate) fn answer(status: StatusCode, body: &impl Serialize) -> Response {
    let text = serde_json::to_vec(body).expect("answers have plain keys");
    let head = [(http::header::CONTENT_TYPE, "application/json"), (http::header::CACHE_CONTROL, "no-store")];
    (status, head, text).into_response()
}

/// Reads a body; what is wrong with it is named.
pub(crate) fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    serde_json::from_slice(body).map_err(|cause| invalid(cause.to_string()))
}

/// What stands in an address behind its question mark.
pub(crate) type Asked<T> = Result<Query<T>, QueryRejection>;

pub(crate) fn asked<T>(query: Asked<T>) -> Result<T, Refusal> {
    query.map(|Query(asked)| asked).map_err(|cause| invalid(cause.body_text()))
}

/// A short text that somebody typed: not empty, and without line breaks or other control characters.
pub(crate) fn word(name: &str, text: &str, most: usize) -> Result<String, Refusal> {
    let text = text.trim();
    match () {
        () if text.is_empty() => Err(invalid(format!("{name}: must not be empty"))),
        () if text.len() > most => Err(invalid(format!("{name}: at most {most} bytes"))),
        () if text.chars().any(char::is_control) => Err(invalid(format!("{name}: has a control character"))),
        () => Ok(text.to_owned()),
    }
}
