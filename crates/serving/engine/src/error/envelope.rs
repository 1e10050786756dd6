//! Converts errors into HTTP responses in the caller's API format. This is the only module that does so.

use crate::error::rejection::Rejection;
use crate::error::{Error, ResponseError, Subject, is_quota};
use axum::body::{Body, Bytes};
use dialects::chat::Failure;
use dialects::{ContextOverflow, Family, error_body};
use http::header::{CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, UPGRADE};
use http::{Response, StatusCode};
use ledger::model::Dimension;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::time::Duration;
use store::identity::PayerError;
use store::usage::RequestId;

const RETRY_AFTER_MS: HeaderName = HeaderName::from_static("retry-after-ms");
const SHOULD_RETRY: HeaderName = HeaderName::from_static("x-should-retry");

/// An error's HTTP status and its type, code and parameter in OpenAI's format. The error bodies of the other API
/// formats are derived from these values.
struct ErrorClass {
    status: StatusCode,
    kind: &'static str,
    code: Option<&'static str>,
    param: Option<Cow<'static, str>>,
    /// Whether the error is permanent, so that the client should not retry the request.
    is_final: bool,
}

/// Builds the response to a failed request.
pub fn respond(error: &Error, family: Family, id: RequestId) -> Response<Body> {
    respond_with_subject(error, &Subject::default(), family, id)
}

/// Builds the response to a failed request like [`respond`], but the error message also names the API key, model and
/// limits in `subject`.
pub fn respond_with_subject(error: &Error, subject: &Subject<'_>, family: Family, id: RequestId) -> Response<Body> {
    build_response(error, subject, &classify(error), family, id)
}

fn build_response(
    error: &Error,
    subject: &Subject<'_>,
    class: &ErrorClass,
    family: Family,
    id: RequestId,
) -> Response<Body> {
    let mut response = Response::new(Body::from(build_error_body(error, subject, class, family, id).to_string()));
    let status = error_body::client_status(class.status.as_u16(), family);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(class.status);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Some(after) = error.retry_after() {
        headers.insert(RETRY_AFTER, HeaderValue::from(ceil_units(after, Duration::from_secs(1))));
        headers.insert(RETRY_AFTER_MS, HeaderValue::from(ceil_units(after, Duration::from_millis(1))));
    }
    // A retry would be charged again for a response that the client cannot receive either.
    let is_undeliverable = matches!(
        error,
        Error::UntranslatableResponse(_) | Error::ResponseMemory(ResponseError::NeedsTooMuchMemory { .. })
    );
    // Claude Code retries a 401 for minutes unless it is told not to. A retry can bring a new token, however.
    let is_permanent = matches!(class.status.as_u16(), 400..=407 | 410..=428 | 431)
        && !matches!(error, Error::BadToken { .. } | Error::SocketClosing);
    if class.is_final || is_undeliverable || is_permanent || *error == Error::UpstreamKey {
        headers.insert(SHOULD_RETRY, HeaderValue::from_static("false"));
    }
    if *error == Error::NoWebSocket {
        // A 426 response must specify the protocol to use instead (RFC 9110, 15.5.22).
        headers.insert(UPGRADE, HeaderValue::from_static("HTTP/1.1"));
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    }
    response
}

/// Builds the error response for the Codex client when a budget or quota is exhausted. Returns `None` if `error` can be
/// retried.
///
/// Codex hides the gateway's message for `insufficient_quota`, and retries a 402 five times. With the error type
/// `usage_limit_reached`, Codex stops and shows the text of the `x-codex-promo-message` header. Source: Codex 0.177.3,
/// in `tests/agents/spent.py`.
pub fn codex_quota_response(error: &Error, subject: &Subject<'_>, id: RequestId) -> Option<Response<Body>> {
    let spent = Some(classify(error)).filter(|class| class.is_final)?;
    let class = ErrorClass { status: StatusCode::TOO_MANY_REQUESTS, kind: "usage_limit_reached", ..spent };
    let sentence =
        message(error, subject, Family::Openai, id).replace(|c: char| !c.is_ascii() || c.is_ascii_control(), "?");
    let mut response = build_response(error, subject, &class, Family::Openai, id);
    response.headers_mut().insert("x-codex-promo-message", sentence.trim_end_matches('.').parse().ok()?);
    Some(response)
}

/// Builds the response that Claude Code's gateway protocol specifies for an exhausted budget.
pub fn billing_error_response(error: &Error, subject: &Subject<'_>, id: RequestId) -> Response<Body> {
    let class = classify(error);
    let mut body = build_error_body(error, subject, &class, Family::Anthropic, id);
    body["error"]["type"] = "billing_error".into();
    build_response(error, subject, &class, Family::Anthropic, id).map(|_| Body::from(body.to_string()))
}

/// Returns an error's HTTP status and machine-readable code.
pub(crate) fn status_and_reason(error: &Error) -> (u16, &'static str) {
    let class = classify(error);
    (class.status.as_u16(), class.code.unwrap_or(class.kind))
}

/// Returns the body of an error response.
pub fn error_body_text(error: &Error, family: Family, id: RequestId) -> String {
    build_error_body(error, &Subject::default(), &classify(error), family, id).to_string()
}

/// Returns the error event that ends an interrupted stream.
pub fn stream_error_event(error: &Error, family: Family, id: RequestId) -> String {
    as_event(&error_body_text(error, family, id), family)
}

/// Returns an error as a WebSocket event.
pub fn socket_event(error: &Error, id: RequestId) -> String {
    let class = classify(error);
    let error = build_error_body(error, &Subject::default(), &class, Family::Openai, id)["error"].take();
    json!({"type": "error", "status": class.status.as_u16(), "error": with_code(error)}).to_string()
}

/// Uses the type of the object `error` as its code if it has none. Open Responses requires a code on WebSockets.
fn with_code(mut error: Value) -> Value {
    if error["code"].is_null() {
        error["code"] = error["type"].clone();
    }
    error
}

/// Converts an error response into a WebSocket event, including headers such as `Retry-After`.
pub async fn as_socket_event(reply: Response<Body>) -> Value {
    let (head, body) = reply.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    let status = if head.status.is_success() { StatusCode::BAD_GATEWAY } else { head.status }.as_u16();
    let error_object =
        serde_json::from_slice::<Value>(&body).ok().and_then(|mut parsed| parsed.get_mut("error").map(Value::take));
    let error = error_object.filter(Value::is_object).unwrap_or_else(|| {
        error_body::from_failure(&dialects::parse_error(Family::Openai, status, &body), Family::Openai, "")["error"]
            .take()
    });
    let headers = head.headers.iter().filter(|(name, _)| *name != CONTENT_TYPE);
    let headers: Value = headers.filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?))).collect();
    json!({"type": "error", "status": status, "error": with_code(error), "headers": headers})
}

/// Returns the JSON body for the upstream error `failure` in the API format `family`.
pub fn failure_text(failure: &Failure, family: Family, id: RequestId) -> String {
    error_body::from_failure(failure, family, &id.to_string()).to_string()
}

/// Formats an error body as the event that ends a stream.
pub fn as_event(error: &str, family: Family) -> String {
    format!("{}data: {error}\n\n", family.vendor().error_event)
}

/// Converts a gateway error into a `Failure`, the type that describes upstream errors, using OpenAI's error code.
pub fn to_failure(error: &Error) -> Failure {
    let class = classify(error);
    let code = class.code.unwrap_or(class.kind).to_owned();
    Failure { status: class.status.as_u16(), message: error.to_string(), code: Some(code), ..Failure::default() }
}

/// Returns an upstream error with its code replaced by the OpenAI equivalent.
pub fn with_openai_code(failure: &Failure, id: RequestId) -> Failure {
    let body = error_body::from_failure(failure, Family::Openai, &id.to_string());
    let code = [&body["error"]["code"], &body["error"]["type"]].into_iter().find_map(Value::as_str);
    Failure { code: code.map(str::to_owned), ..failure.clone() }
}

/// Builds the response for the upstream error `failure` in the client's API format `family`.
pub fn respond_failure(failure: &Failure, family: Family, id: RequestId) -> Response<Bytes> {
    let mut response =
        Response::new(Bytes::from(error_body::from_failure(failure, family, &id.to_string()).to_string()));
    let status = error_body::client_status(failure.status, family);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if failure.class.needs_operator() {
        response.headers_mut().insert(SHOULD_RETRY, HeaderValue::from_static("false"));
    }
    if let Some(seconds) = failure.retry_after_s {
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(seconds));
    }
    response
}

/// Returns `span` as a whole number of `unit`s, e.g. seconds, rounded up and at least 1.
fn ceil_units(span: Duration, unit: Duration) -> u64 {
    let units = span.as_micros().div_ceil(unit.as_micros()).max(1);
    u64::try_from(units).unwrap_or(u64::MAX)
}

fn classify(error: &Error) -> ErrorClass {
    let invalid = "invalid_request_error";
    let (status, kind, code) = match error {
        Error::Invalid { .. } | Error::BodyInterrupted => (StatusCode::BAD_REQUEST, invalid, None),
        Error::ContextLength { .. } => (StatusCode::BAD_REQUEST, invalid, Some("context_length_exceeded")),
        Error::NoKey | Error::BadKey | Error::BadToken { .. } => {
            (StatusCode::UNAUTHORIZED, invalid, Some("invalid_api_key"))
        }
        Error::Payer(PayerError::StoresDown) => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("overloaded")),
        Error::Payer(PayerError::NameTooLong) => (StatusCode::BAD_REQUEST, invalid, None),
        Error::Payer(PayerError::EndUserRejected) => (StatusCode::FORBIDDEN, invalid, Some("user_suspended")),
        Error::Payer(PayerError::NotMember) => (StatusCode::FORBIDDEN, invalid, Some("team_not_allowed")),
        Error::Payer(PayerError::NoAccess) => (StatusCode::FORBIDDEN, invalid, Some("no_access")),
        Error::ModelNotAllowed { .. } => (StatusCode::FORBIDDEN, invalid, Some("model_not_allowed")),
        Error::OutsideRegions { .. } => (StatusCode::FORBIDDEN, invalid, Some("region_not_allowed")),
        Error::RouteNotAllowed { .. } => (StatusCode::FORBIDDEN, invalid, Some("route_not_allowed")),
        Error::AddressNotAllowed { .. } => (StatusCode::FORBIDDEN, invalid, Some("ip_not_allowed")),
        Error::UnknownModel { .. } => (StatusCode::NOT_FOUND, invalid, Some("model_not_found")),
        Error::NoPrice { .. } => (StatusCode::BAD_REQUEST, invalid, Some("model_without_price")),
        Error::UnsupportedEndpoint { .. } => (StatusCode::BAD_REQUEST, invalid, Some("kind_not_supported")),
        Error::NotScreened => (StatusCode::BAD_REQUEST, invalid, Some("firewall_blocked")),
        // This is OpenAI's code, which makes Codex reconnect. Source: `codex-api/src/endpoint/responses_websocket.rs`.
        Error::SocketClosing => (StatusCode::BAD_REQUEST, invalid, Some("websocket_connection_limit_reached")),
        Error::UnknownPreviousResponse { .. } => {
            (StatusCode::BAD_REQUEST, invalid, Some("previous_response_not_found"))
        }
        Error::UnknownResponse { .. } | Error::UnknownObject { .. } => {
            (StatusCode::NOT_FOUND, invalid, Some("not_found"))
        }
        Error::Rule { code, .. } => (StatusCode::BAD_REQUEST, invalid, Some(*code)),
        Error::UnknownRoute { .. } => (StatusCode::NOT_FOUND, invalid, Some("unknown_url")),
        Error::UnsupportedRoute { .. } => (StatusCode::BAD_REQUEST, invalid, Some("endpoint_not_supported")),
        Error::MethodNotAllowed { .. } => (StatusCode::METHOD_NOT_ALLOWED, invalid, Some("method_not_supported")),
        Error::NoWebSocket => (StatusCode::UPGRADE_REQUIRED, invalid, Some("websocket_not_supported")),
        Error::HeadersTooLarge { .. } => {
            (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, invalid, Some("headers_too_large"))
        }
        Error::BodyTooLarge { .. } | Error::NeedsTooMuchMemory { .. } => {
            (StatusCode::PAYLOAD_TOO_LARGE, invalid, Some("request_too_large"))
        }
        Error::NoMemory { is_key_limit: true, .. } | Error::CountRateLimited { .. } => {
            (StatusCode::TOO_MANY_REQUESTS, "requests", Some("rate_limit_exceeded"))
        }
        Error::NoMemory { is_key_limit: false, .. } => {
            (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("overloaded"))
        }
        Error::BodyTimeout => (StatusCode::REQUEST_TIMEOUT, invalid, Some("request_timeout")),
        Error::Rejected(rejection) => classify_rejection(rejection),
        Error::IdempotencyKeyReused => (StatusCode::BAD_REQUEST, invalid, Some("idempotency_key_reused")),
        Error::OutcomeUnknown => (StatusCode::CONFLICT, invalid, Some("idempotency_outcome_unknown")),
        Error::KeysUnavailable
        | Error::IdempotencyUnavailable
        | Error::ReplayCheckUnavailable
        | Error::ResponsesUnavailable
        | Error::StateOwnersUnavailable
        | Error::BatchesUnavailable { .. }
        | Error::RulesUnavailable
        | Error::JournalUnavailable
        | Error::UploadWriteFailed
        | Error::NoFileDescriptors
        | Error::NodeOverloaded
        | Error::ResponseMemory(ResponseError::NoMemory)
        | Error::Shed
        | Error::Upgrading
        | Error::Draining => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("overloaded")),
        Error::UpstreamBusy { .. } => (StatusCode::TOO_MANY_REQUESTS, "requests", Some("rate_limit_exceeded")),
        Error::UpstreamOutOfCredit => (StatusCode::TOO_MANY_REQUESTS, "insufficient_quota", Some("insufficient_quota")),
        Error::CircuitOpen { .. } => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("circuit_open")),
        Error::UpstreamKey => (StatusCode::BAD_GATEWAY, "server_error", Some("upstream_key_refused")),
        Error::UpstreamToken | Error::UpstreamProject => {
            (StatusCode::BAD_GATEWAY, "server_error", Some("upstream_identity_unavailable"))
        }
        Error::UpstreamUnreachable => (StatusCode::BAD_GATEWAY, "server_error", Some("upstream_unreachable")),
        Error::UpstreamInterrupted | Error::UpstreamClosed | Error::UpstreamBroken(_) => {
            (StatusCode::BAD_GATEWAY, "server_error", Some("upstream_broken"))
        }
        Error::ResponseMemory(_) => (StatusCode::BAD_GATEWAY, "server_error", Some("response_too_large")),
        Error::UntranslatableResponse(_) => (StatusCode::BAD_GATEWAY, "server_error", Some("untranslatable_response")),
        Error::UpstreamTimeout => (StatusCode::GATEWAY_TIMEOUT, "server_error", Some("upstream_timeout")),
        Error::NoSupplier { .. } => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("no_supplier")),
        Error::BadPass { .. } => (StatusCode::UNAUTHORIZED, invalid, Some("bad_pass")),
        Error::PassSpent => (StatusCode::PAYMENT_REQUIRED, "insufficient_quota", Some("pass_spent")),
        Error::Preempted => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("capacity_taken_back")),
        Error::Internal => (StatusCode::INTERNAL_SERVER_ERROR, "server_error", Some("internal_error")),
    };
    let param = match error {
        Error::Invalid { param, .. } => param.clone(),
        Error::ContextLength { .. } => Some("messages".into()),
        Error::UnknownPreviousResponse { .. } => Some("previous_response_id".into()),
        Error::IdempotencyKeyReused | Error::OutcomeUnknown => Some("Idempotency-Key".into()),
        Error::UnknownModel { .. }
        | Error::ModelNotAllowed { .. }
        | Error::NoPrice { .. }
        | Error::UnsupportedEndpoint { .. } => Some("model".into()),
        _ => None,
    };
    let is_final = kind == "insufficient_quota";
    ErrorClass { status, kind, code, param, is_final }
}

fn classify_rejection(rejection: &Rejection) -> (StatusCode, &'static str, Option<&'static str>) {
    let kind = |dimension: &Dimension| match dimension {
        Dimension::Tokens | Dimension::InputTokens | Dimension::OutputTokens => "tokens",
        _ => "requests",
    };
    match rejection {
        Rejection::Tenant { dimension, .. } | Rejection::NeverFits { dimension, .. } if is_quota(*dimension) => {
            (StatusCode::TOO_MANY_REQUESTS, "insufficient_quota", Some("insufficient_quota"))
        }
        Rejection::QueueFull { dimension, .. }
        | Rejection::QueueTimeout { dimension, .. }
        // Other requests have temporarily reserved the remaining quota.
        | Rejection::QuotaReserved { dimension, .. }
        | Rejection::Tenant { dimension, .. } => {
            (StatusCode::TOO_MANY_REQUESTS, kind(dimension), Some("rate_limit_exceeded"))
        }
        // Clients retry a 429 regardless of its content, but this rejection is final.
        Rejection::SessionEnded { .. } => {
            (StatusCode::PAYMENT_REQUIRED, "insufficient_quota", Some("session_budget_spent"))
        }
        Rejection::NeverFits { .. } => (StatusCode::BAD_REQUEST, "invalid_request_error", Some("request_exceeds_limit")),
        Rejection::Unavailable { .. } => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("overloaded")),
    }
}

fn build_error_body(error: &Error, subject: &Subject<'_>, class: &ErrorClass, family: Family, id: RequestId) -> Value {
    let words = error_body::ErrorContent {
        status: class.status.as_u16(),
        message: &message(error, subject, family, id),
        kind: class.kind,
        param: class.param.as_deref(),
        code: class.code,
        details: google_error_details(error, subject, class),
    };
    error_body::build(&words, family, &id.to_string())
}

/// Returns the error message for the client. Context length errors copy the provider's wording, because coding agents
/// recognize that wording and then shorten the conversation automatically.
fn message(error: &Error, subject: &Subject<'_>, family: Family, id: RequestId) -> String {
    let words = match *error {
        Error::ContextLength { limit: most, prompt, output, .. } => {
            ContextOverflow { prompt: Some(prompt), output: Some(output), context_window: Some(most) }
                .client_message(family)
        }
        // SDKs and chat servers show only the message, and `gateway why` needs the request ID.
        Error::Rejected(_) => Some(format!("{} (request {id})", error.describe(subject))),
        _ => None,
    };
    let words = words.unwrap_or_else(|| error.describe(subject));
    match error.skipped_model().or(subject.skipped) {
        Some(skipped) => with_note(&words, skipped),
        None => words,
    }
}

/// Returns `message` followed by the sentence `note`.
pub(crate) fn with_note(message: &str, note: &str) -> String {
    format!("{}. {note}", message.trim_end_matches('.'))
}

/// Adds the sentence `note` to the message of a provider's error response, in any API format.
pub fn add_note(response: &mut Response<bytes::Bytes>, note: &str) {
    let Some(mut body) = dialects::json_limits::parse_tree(response.body()) else { return };
    if let Some(Value::String(message)) = body.pointer_mut("/error/message") {
        *message = with_note(message, note);
        *response.body_mut() = body.to_string().into();
        response.headers_mut().remove(http::header::CONTENT_LENGTH);
    }
}

/// Returns the `details` array of a Google-format error: the retry delay and, for a 429, the quota violation. The array
/// is empty if the error has no retry delay.
fn google_error_details(error: &Error, subject: &Subject<'_>, class: &ErrorClass) -> Value {
    let Some(after) = error.retry_after() else { return json!([]) };
    let delay = format!("{}s", ceil_units(after, Duration::from_secs(1)));
    let retry = json!({"@type": "type.googleapis.com/google.rpc.RetryInfo", "retryDelay": delay});
    if class.status != StatusCode::TOO_MANY_REQUESTS {
        return json!([retry]);
    }
    let violation = json!({"subject": class.code, "description": error.describe(subject)});
    json!([{"@type": "type.googleapis.com/google.rpc.QuotaFailure", "violations": [violation]}, retry])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::rejection::LimitOwner;
    use ledger::model::{QuotaWindow, Scope, ScopeKind};

    fn written(error: &Error, family: Family) -> Value {
        build_error_body(error, &Subject::default(), &classify(error), family, RequestId([0; 16]))
    }

    #[test]
    fn a_rejection_carries_the_actual_retry_delay_rounded_up() {
        let retry_after = Duration::from_micros(1_200_300);
        let error = Error::Rejected(Rejection::QueueFull { dimension: Dimension::Concurrent, retry_after });
        let response = respond(&error, Family::Openai, RequestId([0; 16]));
        assert_eq!(response.status(), 429);
        assert_eq!(response.headers()["retry-after"], "2");
        assert_eq!(response.headers()["retry-after-ms"], "1201");
        assert!(!response.headers().contains_key("x-should-retry"));
        assert_eq!(written(&error, Family::Openai)["error"]["code"], "rate_limit_exceeded");
    }

    #[test]
    fn a_queue_rejection_names_the_exhausted_limit() {
        let short =
            [(Dimension::Tokens, "tokens"), (Dimension::Requests, "requests"), (Dimension::Concurrent, "requests")];
        for (dimension, kind) in short {
            let retry_after = Duration::from_secs(1);
            for refusal in
                [Rejection::QueueFull { dimension, retry_after }, Rejection::QueueTimeout { dimension, retry_after }]
            {
                assert_eq!(written(&Error::Rejected(refusal), Family::Openai)["error"]["type"], kind);
            }
        }
    }

    #[test]
    fn an_exhausted_daily_quota_tells_clients_not_to_retry() {
        let scope = Scope { kind: ScopeKind::Key, id: [0; 16] };
        let retry_after = Duration::from_secs(7_000);
        let error = Error::Rejected(Rejection::Tenant {
            scope,
            dimension: Dimension::Quota(QuotaWindow::Day.tokens()),
            retry_after,
            limit: Some(200_000),
            shortfall: None,
        });
        let response = respond(&error, Family::Openai, RequestId([0; 16]));
        assert_eq!(response.headers()["x-should-retry"], "false");
        assert_eq!(written(&error, Family::Openai)["error"]["type"], "insufficient_quota");
        assert_eq!(written(&error, Family::Gemini)["error"]["details"][1]["retryDelay"], "7000s");
    }

    #[test]
    fn a_daily_quota_reserved_by_running_requests_suggests_a_quick_retry() {
        let scope = Scope { kind: ScopeKind::Team, id: [0; 16] };
        let dimension = Dimension::Quota(QuotaWindow::Day.budget());
        let error = Error::Rejected(Rejection::QuotaReserved { scope, dimension, retry_after: Duration::from_secs(1) });
        let response = respond(&error, Family::Openai, RequestId([0; 16]));
        assert_eq!((response.status().as_u16(), &response.headers()["retry-after"]), (429, &HeaderValue::from(1)));
        assert!(!response.headers().contains_key("x-should-retry"));
        let told = &written(&error, Family::Openai)["error"];
        assert_eq!(told["code"], "rate_limit_exceeded");
        assert_eq!(
            told["message"],
            "The remaining budget of your team is reserved for requests in progress. Try again in 1 s. (request \
             req_00000000000000000000000000000000)"
        );
    }

    #[test]
    fn an_oversized_request_error_names_the_setting_that_would_admit_it() {
        let error = Error::Rejected(Rejection::NeverFits {
            dimension: Dimension::Tokens,
            limit: 30_000,
            owner: LimitOwner::Model,
            oversize: None,
        });
        assert_eq!(classify(&error).code, Some("request_exceeds_limit"));
        let message = error.to_string();
        assert!(message.contains("30,000") && message.contains("`max_tokens_per_min`"), "{message}");
        // No API key setting helps while the key cannot be looked up.
        let error = Rejection::NeverFits {
            dimension: Dimension::Tokens,
            limit: 100,
            owner: LimitOwner::UncheckedKeys,
            oversize: None,
        };
        let message = Error::Rejected(error).to_string();
        assert!(message.contains("cannot verify API keys") && !message.contains('`'), "{message}");
    }

    #[test]
    fn messages_keep_the_phrases_that_clients_match() {
        let assert_has = |error: &Error, family: Family, phrase: &str| {
            let body = written(error, family);
            assert!(body["error"]["message"].as_str().unwrap().contains(phrase), "{body}");
        };
        let too_long = |prompt: u64| Error::ContextLength {
            limit: 8_000,
            needed: prompt + 500,
            prompt,
            output: 500,
            skipped: None,
        };
        // Codex matches the code, and LiteLLM matches OpenAI's wording.
        assert_eq!(written(&too_long(9_000), Family::Openai)["error"]["code"], "context_length_exceeded");
        assert_has(&too_long(9_000), Family::Openai, "This model's maximum context length is 8000 tokens");
        // Claude Code compacts the conversation after the first phrase, and lowers `max_tokens` after the second.
        assert_has(&too_long(9_000), Family::Anthropic, "prompt is too long: 9000 tokens > 8000 maximum");
        assert_has(&too_long(7_900), Family::Anthropic, "`max_tokens` exceed context limit: 7900 + 500 > 8000");
        // Clients of the Gemini API match Google's wording.
        assert_has(&too_long(9_000), Family::Gemini, "exceeds the maximum number of tokens allowed (8000)");

        let rejected = |dimension: Dimension, millis: u64| {
            let scope = Scope { kind: ScopeKind::Key, id: [0; 16] };
            let retry_after = Duration::from_millis(millis);
            Error::Rejected(Rejection::Tenant { scope, dimension, retry_after, limit: Some(10), shortfall: None })
        };
        for family in Family::ALL {
            // Applications built on the OpenAI and Gemini SDKs match this phrase to stop retrying.
            let quota = rejected(Dimension::Quota(QuotaWindow::Day.tokens()), 1_000);
            assert_has(&quota, family, "You exceeded your current quota");
            // Codex reads the delay from "try again in" (in any case), followed by a number and `s` or `ms`.
            for (millis, delay) in [(350, "350 ms"), (1_200, "1.2 s"), (300_000, "300 s")] {
                assert_has(&rejected(Dimension::Requests, millis), family, &format!("Try again in {delay}."));
            }
        }
    }

    #[test]
    fn a_socket_error_always_has_a_code() {
        let code = |error: &Error| {
            serde_json::from_str::<Value>(&socket_event(error, RequestId([0; 16]))).unwrap()["error"]["code"].take()
        };
        assert_eq!(code(&Error::BodyInterrupted), "invalid_request_error");
        assert_eq!(code(&Error::UpstreamTimeout), "upstream_timeout");
    }

    #[test]
    fn every_dialect_has_its_own_envelope() {
        let error = Error::UnknownModel { model: "x".into() };
        assert_eq!(
            written(&error, Family::Openai),
            json!({"error": {"message": "Model \"x\" does not exist. Call `GET /v1/models` to list the available models.", "type": "invalid_request_error",
                "param": "model", "code": "model_not_found"}})
        );
        assert_eq!(written(&error, Family::Anthropic)["error"]["type"], "not_found_error");
        assert_eq!(written(&error, Family::Gemini)["error"]["status"], "NOT_FOUND");
        assert_eq!(written(&Error::UpstreamInterrupted, Family::Openai)["error"]["code"], "upstream_broken");
    }
}
