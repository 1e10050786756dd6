//! An upstream's refusal in the words of each family of dialects.

use crate::chat::Failure;
use crate::full_context::{self, FullContext};
use crate::{Family, Wire};
use serde_json::{Value, json};

/// What a refusal says, in OpenAI's words, from which the other dialects' follow.
#[derive(Debug)]
pub struct Words<'a> {
    /// Its status.
    pub status: u16,
    /// What it says.
    pub message: &'a str,
    /// What kind of error it is.
    pub kind: &'a str,
    /// The member that is wrong.
    pub param: Option<&'a str>,
    /// The code by which programs know it.
    pub code: Option<&'a str>,
    /// What Google's clients get besides.
    pub details: Value,
}

/// The body of a refusal; `id` names the request, where the family says that.
pub fn written(words: &Words<'_>, family: Family, id: &str) -> Value {
    let Words { status, message, kind, param, code, ref details } = *words;
    match family {
        Family::Openai => json!({"error": {"message": message, "type": kind, "param": param, "code": code}}),
        Family::Anthropic => json!({
            "type": "error",
            "error": {"type": anthropic_type(status), "message": message},
            "request_id": id,
        }),
        Family::Gemini => json!({
            "error": {"code": status, "message": message, "status": gemini_status(status), "details": details}
        }),
    }
}

/// The same of an upstream's.
pub fn body(failure: &Failure, family: Family, id: &str) -> Value {
    let Failure { status, message, param, .. } = failure;
    let full = FullContext::of(failure);
    let words = full.and_then(|full| full.in_words_of(family));
    let message = words.as_ref().unwrap_or(message);
    let (kind, code) = match status {
        _ if full.is_some() => ("invalid_request_error", Some(full_context::CODE)),
        429 => ("requests", Some("rate_limit_exceeded")),
        400..=499 => ("invalid_request_error", failure.code.as_deref()),
        503 | 529 => ("server_error", Some("overloaded")),
        _ => ("server_error", failure.code.as_deref()),
    };
    let kind = if code == Some("upstream_error") { "upstream_error" } else { kind };
    let words = Words { status: *status, message, kind, param: param.as_deref(), code, details: json!([]) };
    written(&words, family, id)
}

/// Whether clients of this form read an upstream's refusal as it stands: it is of their own vendor's form, and says what they go by.
pub fn is_understood(failure: &Failure, upstream: Wire, client: Wire) -> bool {
    let says_less = client.family() == Family::Openai && failure.code.as_deref() != Some(full_context::CODE);
    client.family() == upstream.family() && !(says_less && FullContext::of(failure).is_some())
}

/// Whether a refusal is in the envelope of a family. A cloud has its own beside that of the vendor.
pub fn is_in_envelope(family: Family, body: &[u8]) -> bool {
    let said = crate::shape::tree(body).unwrap_or_default();
    said["error"]["message"].is_string() && (family != Family::Anthropic || said["type"] == "error")
}

/// The status of a refusal in a family: each has its own for an overload.
pub fn status(status: u16, family: Family) -> u16 {
    if matches!(status, 503 | 529) { family.vendor().overloaded } else { status }
}

/// Anthropic's word for a status.
fn anthropic_type(status: u16) -> &'static str {
    match status {
        400 => "invalid_request_error",
        401 => "authentication_error",
        402 => "billing_error",
        403 => "permission_error",
        404 | 405 => "not_found_error",
        409 => "conflict_error",
        413 => "request_too_large",
        429 => "rate_limit_error",
        408 | 504 => "timeout_error",
        503 | 529 => "overloaded_error",
        _ => "api_error",
    }
}

/// Google's word for a status.
fn gemini_status(status: u16) -> &'static str {
    match status {
        401 => "UNAUTHENTICATED",
        403 => "PERMISSION_DENIED",
        404 => "NOT_FOUND",
        409 => "ABORTED",
        429 => "RESOURCE_EXHAUSTED",
        500 => "INTERNAL",
        501 | 405 => "UNIMPLEMENTED",
        502 | 503 | 529 => "UNAVAILABLE",
        408 | 504 => "DEADLINE_EXCEEDED",
        _ => "INVALID_ARGUMENT",
    }
}
