//! The one place where an error becomes HTTP, in the words of the caller's dialect.

use crate::error::{Error, is_quota};
use crate::refusal::Refusal;
use axum::body::{Body, Bytes};
use dialects::chat::Failure;
use dialects::{Family, FullContext, refusal};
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

/// What an error is, in OpenAI's words, from which the other dialects' follow.
struct Shape {
    status: StatusCode,
    kind: &'static str,
    code: Option<&'static str>,
    param: Option<Cow<'static, str>>,
    /// Trying again is of no use.
    is_final: bool,
}

/// Makes the reply to a request that failed.
pub fn respond(error: &Error, family: Family, id: RequestId) -> Response<Body> {
    respond_as(error, &shape(error), family, id)
}

fn respond_as(error: &Error, shape: &Shape, family: Family, id: RequestId) -> Response<Body> {
    let mut response = Response::new(Body::from(body(error, shape, family, id).to_string()));
    let status = refusal::status(shape.status.as_u16(), family);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(shape.status);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Some(after) = error.retry_after() {
        headers.insert(RETRY_AFTER, HeaderValue::from(whole(after, Duration::from_secs(1))));
        headers.insert(RETRY_AFTER_MS, HeaderValue::from(whole(after, Duration::from_millis(1))));
    }
    if shape.is_final {
        headers.insert(SHOULD_RETRY, HeaderValue::from_static("false"));
    }
    if *error == Error::NoWebSocket {
        // What is spoken here instead: RFC 9110, 15.5.22.
        headers.insert(UPGRADE, HeaderValue::from_static("HTTP/1.1"));
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    }
    response
}

/// The reply for Codex, where something is spent. It shows a sentence of its own for `insufficient_quota`, and tries a 402 five more times; at this
/// type it stops, and shows the header. Source: Codex 0.177.3, in `tests/agents/spent.py`.
pub fn spent_for_codex(error: &Error, id: RequestId) -> Option<Response<Body>> {
    let spent = Some(shape(error)).filter(|shape| shape.is_final)?;
    let shape = Shape { status: StatusCode::TOO_MANY_REQUESTS, kind: "usage_limit_reached", ..spent };
    let mut sentence = message(error, Family::Openai, id).replace(|c: char| !c.is_ascii() || c.is_ascii_control(), "?");
    sentence.get_mut(..1)?.make_ascii_uppercase();
    let mut response = respond_as(error, &shape, Family::Openai, id);
    response.headers_mut().insert("x-codex-promo-message", sentence.trim_end_matches('.').parse().ok()?);
    Some(response)
}

/// The status of an error, and the code by which programs know it.
pub(crate) fn status_and_reason(error: &Error) -> (u16, &'static str) {
    let shape = shape(error);
    (shape.status.as_u16(), shape.code.unwrap_or(shape.kind))
}

/// The text of a reply.
pub fn text(error: &Error, family: Family, id: RequestId) -> String {
    body(error, &shape(error), family, id).to_string()
}

/// The event that ends a stream which broke in the middle.
pub fn event(error: &Error, family: Family, id: RequestId) -> String {
    as_event(&text(error, family, id), family)
}

/// An error as an event of a WebSocket.
pub fn socket_event(error: &Error, id: RequestId) -> String {
    let shape = shape(error);
    let error = body(error, &shape, Family::Openai, id)["error"].take();
    json!({"type": "error", "status": shape.status.as_u16(), "error": error}).to_string()
}

/// The same of a reply that refuses, with the headers that say when to come again.
pub async fn as_socket_event(reply: Response<Body>) -> Value {
    let (head, body) = reply.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    let status = if head.status.is_success() { StatusCode::BAD_GATEWAY } else { head.status }.as_u16();
    let own = serde_json::from_slice::<Value>(&body).ok().and_then(|mut said| said.get_mut("error").map(Value::take));
    let error = own.filter(Value::is_object).unwrap_or_else(|| {
        refusal::body(&dialects::failure(Family::Openai, status, &body), Family::Openai, "")["error"].take()
    });
    let headers = head.headers.iter().filter(|(name, _)| *name != CONTENT_TYPE);
    let headers: Value = headers.filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?))).collect();
    json!({"type": "error", "status": status, "error": error, "headers": headers})
}

/// The text of an upstream's error in another dialect.
pub fn failure_text(failure: &Failure, family: Family, id: RequestId) -> String {
    refusal::body(failure, family, &id.to_string()).to_string()
}

/// An error as the event that ends a stream.
pub fn as_event(error: &str, family: Family) -> String {
    format!("{}data: {error}\n\n", family.vendor().error_event)
}

/// An error of ours as an upstream would send it, in OpenAI's words.
pub fn failure(error: &Error) -> Failure {
    let shape = shape(error);
    let code = shape.code.unwrap_or(shape.kind).to_owned();
    Failure { status: shape.status.as_u16(), message: error.to_string(), code: Some(code), ..Failure::default() }
}

/// An upstream's error with OpenAI's word for it.
pub fn in_openai_words(failure: &Failure, id: RequestId) -> Failure {
    let body = refusal::body(failure, Family::Openai, &id.to_string());
    let code = [&body["error"]["code"], &body["error"]["type"]].into_iter().find_map(Value::as_str);
    Failure { code: code.map(str::to_owned), ..failure.clone() }
}

/// Makes the reply that has an upstream's refusal in the words of another dialect.
pub fn respond_failure(failure: &Failure, family: Family, id: RequestId) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(refusal::body(failure, family, &id.to_string()).to_string()));
    let status = refusal::status(failure.status, family);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Some(seconds) = failure.retry_after_s {
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(seconds));
    }
    response
}

/// So many whole units, rounded up, at least 1.
fn whole(span: Duration, unit: Duration) -> u64 {
    let units = span.as_micros().div_ceil(unit.as_micros()).max(1);
    u64::try_from(units).unwrap_or(u64::MAX)
}

fn shape(error: &Error) -> Shape {
    let invalid = "invalid_request_error";
    let (status, kind, code) = match error {
        Error::Invalid { .. } | Error::BodyBroken => (StatusCode::BAD_REQUEST, invalid, None),
        Error::ContextLength { .. } => (StatusCode::BAD_REQUEST, invalid, Some("context_length_exceeded")),
        Error::NoKey | Error::BadKey | Error::BadToken { .. } => {
            (StatusCode::UNAUTHORIZED, invalid, Some("invalid_api_key"))
        }
        Error::Payer(PayerError::StoresDown) => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("overloaded")),
        Error::Payer(PayerError::TooLong) => (StatusCode::BAD_REQUEST, invalid, None),
        Error::Payer(PayerError::PersonRefused) => (StatusCode::FORBIDDEN, invalid, Some("user_suspended")),
        Error::Payer(PayerError::NotMember | PayerError::NoModels) => {
            (StatusCode::FORBIDDEN, invalid, Some("team_not_allowed"))
        }
        Error::ModelNotAllowed { .. } => (StatusCode::FORBIDDEN, invalid, Some("model_not_allowed")),
        Error::OutsideRegions { .. } => (StatusCode::FORBIDDEN, invalid, Some("region_not_allowed")),
        Error::RouteNotAllowed { .. } => (StatusCode::FORBIDDEN, invalid, Some("route_not_allowed")),
        Error::AddressNotAllowed { .. } => (StatusCode::FORBIDDEN, invalid, Some("ip_not_allowed")),
        Error::UnknownModel { .. } => (StatusCode::NOT_FOUND, invalid, Some("model_not_found")),
        Error::NoPrice { .. } => (StatusCode::BAD_REQUEST, invalid, Some("model_without_price")),
        Error::NoSuchKind { .. } => (StatusCode::BAD_REQUEST, invalid, Some("kind_not_supported")),
        Error::NotScreened => (StatusCode::BAD_REQUEST, invalid, Some("firewall_blocked")),
        // OpenAI's, at which Codex connects anew. Source: `codex-api/src/endpoint/responses_websocket.rs`.
        Error::SocketEnds => (StatusCode::BAD_REQUEST, invalid, Some("websocket_connection_limit_reached")),
        Error::UnknownPrevious { .. } => (StatusCode::BAD_REQUEST, invalid, Some("previous_response_not_found")),
        Error::UnknownResponse { .. } | Error::UnknownObject { .. } => {
            (StatusCode::NOT_FOUND, invalid, Some("not_found"))
        }
        Error::Rule { code, .. } => (StatusCode::BAD_REQUEST, invalid, Some(*code)),
        Error::UnknownRoute { .. } => (StatusCode::NOT_FOUND, invalid, Some("unknown_url")),
        Error::MethodNotAllowed { .. } => (StatusCode::METHOD_NOT_ALLOWED, invalid, Some("method_not_supported")),
        Error::NoWebSocket => (StatusCode::UPGRADE_REQUIRED, invalid, Some("websocket_not_supported")),
        Error::HeadersTooLarge { .. } => {
            (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, invalid, Some("headers_too_large"))
        }
        Error::BodyTooLarge { .. } | Error::NeedsTooMuchMemory { .. } => {
            (StatusCode::PAYLOAD_TOO_LARGE, invalid, Some("request_too_large"))
        }
        Error::NoMemory { is_of_key: true, .. } => {
            (StatusCode::TOO_MANY_REQUESTS, "requests", Some("rate_limit_exceeded"))
        }
        Error::NoMemory { is_of_key: false, .. } => {
            (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("overloaded"))
        }
        Error::BodyTimeout => (StatusCode::REQUEST_TIMEOUT, invalid, Some("request_timeout")),
        Error::Refused(refusal) => refused(refusal),
        Error::KeyReused => (StatusCode::BAD_REQUEST, invalid, Some("idempotency_key_reused")),
        Error::OutcomeUnknown => (StatusCode::CONFLICT, invalid, Some("idempotency_outcome_unknown")),
        Error::KeysUnavailable
        | Error::KeysUndecided
        | Error::ResponsesUnavailable
        | Error::BatchesUnavailable { .. }
        | Error::RulesUnavailable
        | Error::JournalUnavailable
        | Error::UploadUnwritten
        | Error::NoRoom
        | Error::NodeOverloaded
        | Error::Shed
        | Error::Draining => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("overloaded")),
        Error::UpstreamBusy { .. } => (StatusCode::TOO_MANY_REQUESTS, "requests", Some("rate_limit_exceeded")),
        Error::UpstreamWithoutCredit => {
            (StatusCode::TOO_MANY_REQUESTS, "insufficient_quota", Some("insufficient_quota"))
        }
        Error::CircuitOpen { .. } => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("circuit_open")),
        Error::UpstreamKey => (StatusCode::BAD_GATEWAY, "server_error", Some("upstream_key_refused")),
        Error::UpstreamToken | Error::UpstreamProject => {
            (StatusCode::BAD_GATEWAY, "server_error", Some("upstream_identity_unavailable"))
        }
        Error::UpstreamUnreachable => (StatusCode::BAD_GATEWAY, "server_error", Some("upstream_unreachable")),
        Error::UpstreamCut | Error::UpstreamClosed | Error::UpstreamBroken(_) => {
            (StatusCode::BAD_GATEWAY, "server_error", Some("upstream_broken"))
        }
        Error::UpstreamTimeout => (StatusCode::GATEWAY_TIMEOUT, "server_error", Some("upstream_timeout")),
        Error::NoSupplier { .. } => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("no_supplier")),
        Error::BadPass { .. } => (StatusCode::UNAUTHORIZED, invalid, Some("bad_pass")),
        Error::PassSpent => (StatusCode::PAYMENT_REQUIRED, "insufficient_quota", Some("pass_spent")),
        Error::TakenBack => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("capacity_taken_back")),
        Error::Internal => (StatusCode::INTERNAL_SERVER_ERROR, "server_error", Some("internal_error")),
    };
    let param = match error {
        Error::Invalid { param, .. } => param.clone(),
        Error::ContextLength { .. } => Some("messages".into()),
        Error::UnknownPrevious { .. } => Some("previous_response_id".into()),
        Error::KeyReused | Error::OutcomeUnknown => Some("Idempotency-Key".into()),
        Error::UnknownModel { .. }
        | Error::ModelNotAllowed { .. }
        | Error::NoPrice { .. }
        | Error::NoSuchKind { .. } => Some("model".into()),
        _ => None,
    };
    let is_final = kind == "insufficient_quota";
    Shape { status, kind, code, param, is_final }
}

fn refused(refusal: &Refusal) -> (StatusCode, &'static str, Option<&'static str>) {
    let kind = |dimension: &Dimension| match dimension {
        Dimension::Tokens | Dimension::InputTokens | Dimension::OutputTokens => "tokens",
        _ => "requests",
    };
    match refusal {
        Refusal::Tenant { dimension, .. } | Refusal::NeverFits { dimension, .. } if is_quota(*dimension) => {
            (StatusCode::TOO_MANY_REQUESTS, "insufficient_quota", Some("insufficient_quota"))
        }
        Refusal::QueueFull { dimension, .. }
        | Refusal::QueueTimeout { dimension, .. }
        // Others hold the rest for a moment.
        | Refusal::Held { dimension, .. }
        | Refusal::Tenant { dimension, .. } => {
            (StatusCode::TOO_MANY_REQUESTS, kind(dimension), Some("rate_limit_exceeded"))
        }
        // Clients try again after 429, whatever else is said; this answer is the last one.
        Refusal::SessionEnded { .. } => {
            (StatusCode::PAYMENT_REQUIRED, "insufficient_quota", Some("session_budget_spent"))
        }
        Refusal::NeverFits { .. } => (StatusCode::BAD_REQUEST, "invalid_request_error", Some("request_exceeds_limit")),
        Refusal::UpgradePending | Refusal::Unavailable { .. } => (StatusCode::SERVICE_UNAVAILABLE, "server_error", Some("overloaded")),
    }
}

fn body(error: &Error, shape: &Shape, family: Family, id: RequestId) -> Value {
    let words = refusal::Words {
        status: shape.status.as_u16(),
        message: &message(error, family, id),
        kind: shape.kind,
        param: shape.param.as_deref(),
        code: shape.code,
        details: details(error, shape),
    };
    refusal::written(&words, family, &id.to_string())
}

/// What is said. Agents make room by themselves when a conversation has become too long, if they read that in their vendor's words.
fn message(error: &Error, family: Family, id: RequestId) -> String {
    let words = match *error {
        Error::ContextLength { most, prompt, output, .. } => {
            FullContext { prompt: Some(prompt), output: Some(output), most: Some(most) }.in_words_of(family)
        }
        // SDKs and chat servers show nothing but the sentence, and `gateway why` needs the id.
        Error::Refused(_) => Some(format!("{error} (request {id})")),
        _ => None,
    };
    words.unwrap_or_else(|| error.to_string())
}

/// In how long to try again, as Google says it.
fn details(error: &Error, shape: &Shape) -> Value {
    let Some(after) = error.retry_after() else { return json!([]) };
    let delay = format!("{}s", whole(after, Duration::from_secs(1)));
    let retry = json!({"@type": "type.googleapis.com/google.rpc.RetryInfo", "retryDelay": delay});
    if shape.status != StatusCode::TOO_MANY_REQUESTS {
        return json!([retry]);
    }
    let violation = json!({"subject": shape.code, "description": error.to_string()});
    json!([{"@type": "type.googleapis.com/google.rpc.QuotaFailure", "violations": [violation]}, retry])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::refusal::LimitOwner;
    use ledger::model::{QuotaWindow, Scope, ScopeKind};

    fn written(error: &Error, family: Family) -> Value {
        body(error, &shape(error), family, RequestId([0; 16]))
    }

    #[test]
    fn a_refusal_carries_the_true_time_rounded_up() {
        let retry_after = Duration::from_micros(1_200_300);
        let error = Error::Refused(Refusal::QueueFull { dimension: Dimension::Concurrent, retry_after });
        let response = respond(&error, Family::Openai, RequestId([0; 16]));
        assert_eq!(response.status(), 429);
        assert_eq!(response.headers()["retry-after"], "2");
        assert_eq!(response.headers()["retry-after-ms"], "1201");
        assert!(!response.headers().contains_key("x-should-retry"));
        assert_eq!(written(&error, Family::Openai)["error"]["code"], "rate_limit_exceeded");
    }

    #[test]
    fn a_queues_refusal_names_what_is_short() {
        let short =
            [(Dimension::Tokens, "tokens"), (Dimension::Requests, "requests"), (Dimension::Concurrent, "requests")];
        for (dimension, kind) in short {
            let retry_after = Duration::from_secs(1);
            for refusal in
                [Refusal::QueueFull { dimension, retry_after }, Refusal::QueueTimeout { dimension, retry_after }]
            {
                assert_eq!(written(&Error::Refused(refusal), Family::Openai)["error"]["type"], kind);
            }
        }
    }

    #[test]
    fn an_exhausted_day_says_not_to_retry() {
        let scope = Scope { kind: ScopeKind::Key, id: [0; 16] };
        let retry_after = Duration::from_secs(7_000);
        let error = Error::Refused(Refusal::Tenant {
            scope,
            dimension: Dimension::Quota(QuotaWindow::Day.tokens()),
            retry_after,
            most: Some(200_000),
            shortfall: None,
        });
        let response = respond(&error, Family::Openai, RequestId([0; 16]));
        assert_eq!(response.headers()["x-should-retry"], "false");
        assert_eq!(written(&error, Family::Openai)["error"]["type"], "insufficient_quota");
        assert_eq!(written(&error, Family::Gemini)["error"]["details"][1]["retryDelay"], "7000s");
    }

    #[test]
    fn a_day_that_running_requests_hold_says_to_come_back_soon() {
        let scope = Scope { kind: ScopeKind::Team, id: [0; 16] };
        let dimension = Dimension::Quota(QuotaWindow::Day.money());
        let error = Error::Refused(Refusal::Held { scope, dimension, retry_after: Duration::from_secs(1) });
        let response = respond(&error, Family::Openai, RequestId([0; 16]));
        assert_eq!((response.status().as_u16(), &response.headers()["retry-after"]), (429, &HeaderValue::from(1)));
        assert!(!response.headers().contains_key("x-should-retry"));
        let told = &written(&error, Family::Openai)["error"];
        assert_eq!(told["code"], "rate_limit_exceeded");
        assert_eq!(
            told["message"],
            "what is left of the budget of your team is held by requests that run; try again in 1.000 s \
             (request req_00000000000000000000000000000000)"
        );
    }

    #[test]
    fn a_request_that_never_fits_names_the_setting_that_would_take_it() {
        let error =
            Error::Refused(Refusal::NeverFits { dimension: Dimension::Tokens, most: 30_000, of: LimitOwner::Model });
        assert_eq!(shape(&error).code, Some("request_exceeds_limit"));
        let message = error.to_string();
        assert!(message.contains("30000") && message.contains("`max_tokens_per_min`"), "{message}");
        // No setting of a key helps while it cannot be looked up.
        let error = Refusal::NeverFits { dimension: Dimension::Tokens, most: 100, of: LimitOwner::UncheckedKeys };
        let message = Error::Refused(error).to_string();
        assert!(message.contains("cannot look keys up") && !message.contains('`'), "{message}");
    }

    #[test]
    fn every_dialect_has_its_own_envelope() {
        let error = Error::UnknownModel { model: "x".into() };
        assert_eq!(
            written(&error, Family::Openai),
            json!({"error": {"message": "the model `x` does not exist", "type": "invalid_request_error",
                "param": "model", "code": "model_not_found"}})
        );
        assert_eq!(written(&error, Family::Anthropic)["error"]["type"], "not_found_error");
        assert_eq!(written(&error, Family::Gemini)["error"]["status"], "NOT_FOUND");
        assert_eq!(written(&Error::UpstreamCut, Family::Openai)["error"]["code"], "upstream_broken");
    }
}
