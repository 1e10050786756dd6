//! Adds the headers that accompany every response: the request ID, rate limits and gateway-specific headers.

use crate::budget_headers;
use crate::marketplace_body::ReportedBody;
use axum::body::Body;
use dialects::Family;
use engine::app::App;
use engine::error::{Error, envelope};
use engine::marketplace::Deal;
use engine::observability::traces::{AttributeValue, RequestTrace};
use engine::request::context::RequestContext;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use http::{Response, StatusCode};
use serde::Serialize;
use std::fmt::{self, Display};
use std::io::Write;
use std::sync::LazyLock;
use std::time::Duration;
use store::identity::{Dollars, Tier};
use store::usage::RequestId;

/// Builds the HTTP response from the pipeline's outcome.
pub(crate) fn finish(app: &App, context: &RequestContext, outcome: Result<Response<Body>, Error>) -> Response<Body> {
    let mut response = outcome.unwrap_or_else(|error| {
        log_error(context, &error);
        let subject = context.error_subject(&app.admission, &error);
        if !context.client.is_probe {
            app.activity.rejected_requests.record(context, &error, &subject);
            engine::app::request_end::record_error(app, context, &error);
        }
        let spent = if context.client.is_codex {
            envelope::codex_quota_response(&error, &subject, context.arrival.id)
        } else if context.client.is_claude_code {
            budget_headers::rejection(&error, &subject, context.arrival.id)
        } else {
            None
        };
        spent.unwrap_or_else(|| envelope::respond_with_subject(&error, &subject, context.family, context.arrival.id))
    });
    if let Some(deal) = &context.deal {
        response = response.map(|body| Body::new(ReportedBody::new(body, deal.clone())));
    }
    if let Some(trace) = &context.trace {
        record_span(trace, context, &response);
        response = trace.capture_response(response);
    }
    let overhead_us = context.overhead_us();
    app.metrics.record_overhead(overhead_us);
    let headers = response.headers_mut();
    headers.reserve(20);
    add_common_for(headers, app, context.arrival.id, context.family);
    add_gateway_headers(headers, context, overhead_us);
    let keys = context.caller.as_ref().and_then(|caller| caller.degraded);
    let scheduling = context.pool.as_deref().and_then(|pool| app.limit_status.degraded_mode_name(pool));
    if let Some(mode) = scheduling.or(keys) {
        headers.insert(const { header_name("x-tokligence-degraded") }, HeaderValue::from_static(mode));
    }
    add_rate_headers(headers, app, context);
    if let Some(caller) = context.caller.as_ref().filter(|_| context.client.is_claude_code)
        && response.status().is_success()
    {
        budget_headers::add(response.headers_mut(), app, caller);
    }
    response
}

/// Adds the response status, request IDs, model and API key name to the request's trace span.
fn record_span(trace: &RequestTrace, context: &RequestContext, response: &Response<Body>) {
    let status = response.status().as_u16();
    let mut attributes = vec![
        ("http.response.status_code", AttributeValue::Number(status.into())),
        ("tokligence.request_id", AttributeValue::Request(context.arrival.id)),
    ];
    attributes.extend(context.pool.clone().map(|pool| ("gen_ai.request.model", AttributeValue::Text(pool))));
    attributes.extend(
        context.caller.as_ref().map(|caller| ("tokligence.key", AttributeValue::Text(caller.key_name.clone()))),
    );
    let provider_request_id = context.attempt.provider_request_id.as_ref().and_then(|id| id.to_str().ok());
    attributes
        .extend(provider_request_id.map(|id| ("tokligence.provider_request_id", AttributeValue::Text(id.into()))));
    trace.annotate(("request", context.pool.clone()), attributes, status >= 500);
}

/// The header that tells nginx not to buffer a stream (nginx.org, `proxy_buffering`).
pub(crate) const BUFFERING: HeaderName = header_name("x-accel-buffering");

/// Adds the headers that every response carries on every route.
pub(crate) fn add_common(headers: &mut HeaderMap, app: &App, id: RequestId) {
    let id = display_header_value(id);
    headers.insert(const { header_name("x-request-id") }, id.clone());
    headers.insert(const { header_name("x-tokligence-request-id") }, id);
    headers.insert(const { header_name("x-tokligence-node") }, app.node.clone());
}

/// Adds the headers from `add_common`, and repeats the request ID under the header name that clients of the API format
/// `family` expect.
pub(crate) fn add_common_for(headers: &mut HeaderMap, app: &App, id: RequestId, family: Family) {
    add_common(headers, app, id);
    if let Some(name) = family.vendor().request_id_header {
        let id = headers["x-request-id"].clone();
        headers.insert(name, id);
    }
}

/// Creates a header name at compile time.
const fn header_name(name: &'static str) -> HeaderName {
    HeaderName::from_static(name)
}

/// Formats a number as a header value.
fn number_header_value(value: u64) -> HeaderValue {
    HeaderValue::from_str(itoa::Buffer::new().format(value)).expect("digits are plain ASCII")
}

/// Formats a short ASCII value, such as an ID or a time, as a header value. It uses a stack buffer because a response
/// has many headers.
fn display_header_value(value: impl Display) -> HeaderValue {
    let mut text = [0; 64];
    let mut rest = &mut text[..];
    write!(rest, "{value}").expect("what a header says is short");
    let length = 64 - rest.len();
    HeaderValue::from_bytes(&text[..length]).expect("what a header says is plain ASCII")
}

fn log_error(context: &RequestContext, error: &Error) {
    let id = context.arrival.id;
    let key = context.caller.as_ref().map_or("", |caller| &caller.key_prefix);
    match error {
        Error::Internal | Error::JournalUnavailable | Error::NoFileDescriptors => {
            tracing::error!(request_id = %id, key, %error, "request failed")
        }
        Error::UpstreamKey
        | Error::UpstreamToken
        | Error::UpstreamProject
        | Error::UpstreamUnreachable
        | Error::UpstreamTimeout
        | Error::UpstreamInterrupted
        | Error::UpstreamClosed
        | Error::UpstreamBroken(_)
        | Error::ResponseMemory(_)
        | Error::UntranslatableResponse(_)
        | Error::UpstreamBusy { .. }
        | Error::UpstreamOutOfCredit
        | Error::NodeOverloaded
        | Error::KeysUnavailable => {
            tracing::warn!(request_id = %id, key, provider = context.attempt.provider.as_deref(), %error, "request failed");
        }
        // Bursts of rejections, including rejections by an open circuit breaker, are summarized in one log line.
        _ => tracing::debug!(request_id = %id, key, %error, "request rejected"),
    }
}

fn add_gateway_headers(headers: &mut HeaderMap, context: &RequestContext, overhead_us: u64) {
    if let Some(caller) = &context.caller {
        let tier = HeaderValue::from_static(Tier::as_str(caller.tier));
        headers.insert(const { header_name("x-tokligence-tier") }, tier);
    }
    if let Some(provider) = context.attempt.provider.as_deref().and_then(|name| HeaderValue::try_from(name).ok()) {
        headers.insert(const { header_name("x-tokligence-provider") }, provider);
    }
    if let Some(names) = context.routing.as_ref().and_then(|routing| HeaderValue::try_from(routing.names()?).ok()) {
        headers.insert(const { header_name("x-tokligence-rule") }, names);
    }
    if let Some(id) = &context.attempt.provider_request_id {
        headers.insert(const { header_name("x-tokligence-provider-request-id") }, id.clone());
    }
    let dropped = context.content.unsupported_options.iter().map(String::as_str);
    let dropped: Vec<&str> = dropped.chain(context.attempt.dropped_fields.iter().map(AsRef::as_ref)).collect();
    if !dropped.is_empty()
        && let Ok(names) = HeaderValue::try_from(dropped.join(", "))
    {
        headers.insert(const { header_name("x-tokligence-left-out") }, names);
    }
    if !context.attempt.changed_fields.is_empty()
        && let Ok(names) = HeaderValue::try_from(context.attempt.changed_fields.join(", "))
    {
        headers.insert(const { header_name("x-tokligence-changed") }, names);
    }
    if let Some(reasons) =
        context.attempt.skipped_fallbacks.as_deref().and_then(|text| HeaderValue::try_from(text).ok())
    {
        headers.insert(const { header_name("x-tokligence-skipped") }, reasons);
    }
    if let Some(counts) = context.content.findings.unscanned().and_then(|text| HeaderValue::try_from(text).ok()) {
        headers.insert(const { header_name("x-tokligence-unscanned") }, counts);
    }
    if let Some(outcome) = context.content.cache {
        headers.insert(const { header_name("x-tokligence-cache") }, HeaderValue::from_static(outcome));
    }
    if let Some(limit) = context.admission.capped_by {
        headers.insert(const { header_name("x-tokligence-output-capped-by") }, HeaderValue::from_static(limit));
    }
    if let Some(nano_usd) = context.deal.as_ref().and_then(Deal::commission) {
        headers.insert(const { header_name("x-tokligence-commission") }, display_header_value(Dollars(nano_usd)));
    }
    let mut put = |name, value: Option<u64>| value.map(|value| headers.insert(name, number_header_value(value)));
    let wait = if context.admission.was_queued { wait_ms(context.admission.wait) } else { 0 };
    put(const { header_name("x-tokligence-queue-wait-ms") }, Some(wait));
    put(const { header_name("x-tokligence-queue-position") }, context.admission.queue_position.map(u64::from));
    put(
        const { header_name("x-tokligence-scheduled-timestamp") },
        context.admission.scheduled_wall_us.map(|at| at / 1_000),
    );
    put(const { header_name("x-tokligence-quota-remaining") }, context.admission.quota_remaining);
    put(const { header_name("x-tokligence-budget-remaining-nano-usd") }, context.admission.budget_remaining);
    if let Some([money, tokens]) = context.admission.session_remaining {
        put(const { header_name("x-tokligence-session-remaining-nano-usd") }, money);
        put(const { header_name("x-tokligence-session-remaining-tokens") }, tokens);
    }
    put(const { header_name("x-tokligence-tool-loop") }, context.content.tool_loop.map(u64::from));
    put(const { header_name("x-tokligence-overhead-us") }, Some(overhead_us));
}

/// Returns the wait in milliseconds, rounded up so that any wait is at least 1 ms.
fn wait_ms(wait: Duration) -> u64 {
    u64::try_from(wait.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX)
}

/// The names of the three response headers that describe one rate limit, in this order: the limit, the remaining amount
/// and the reset time.
type RateHeaderNames = [HeaderName; 3];

/// The names of the rate limit response headers, indexed by API family and then by limit: requests first, tokens
/// second.
static RATE_HEADERS: LazyLock<[[RateHeaderNames; 2]; Family::ALL.len()]> =
    LazyLock::new(|| Family::ALL.map(|family| family.vendor().rate_limit_headers.map(|rate| rate.map(header_name))));

fn add_rate_headers(headers: &mut HeaderMap, app: &App, context: &RequestContext) {
    let (Some(pool), Some(caller)) = (&context.pool, &context.caller) else { return };
    let rates = app.limit_status.rates(pool, &caller.tenants);
    let names = &RATE_HEADERS[context.family as usize];
    let is_timestamp = context.family.vendor().resets_are_timestamps;
    for (rate, [limit, remaining, reset]) in [rates.requests, rates.tokens].into_iter().zip(names) {
        let Some(rate) = rate else { continue };
        headers.insert(limit, number_header_value(rate.limit));
        headers.insert(remaining, number_header_value(rate.remaining));
        headers.insert(
            reset,
            if is_timestamp {
                display_header_value(timestamp_after(rate.reset))
            } else {
                display_header_value(OpenAiDuration(rate.reset))
            },
        );
    }
}

/// Returns the wall-clock time `span` from now, rounded up to a whole second. It displays in RFC 3339 format, as
/// Anthropic's rate limit headers require.
fn timestamp_after(span: Duration) -> jiff::Timestamp {
    let wall_us = base::clock::wall_us().saturating_add(u64::try_from(span.as_micros()).unwrap_or(u64::MAX));
    let seconds = i64::try_from(wall_us.div_ceil(1_000_000)).unwrap_or(i64::MAX);
    jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::MAX)
}

/// A duration that is displayed in OpenAI's format: `12ms`, `1s`, `6m0s`, `1h0m5s`.
struct OpenAiDuration(Duration);

impl Display for OpenAiDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = u64::try_from(self.0.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX);
        if millis < 1_000 {
            return write!(f, "{millis}ms");
        }
        let seconds = millis.div_ceil(1_000);
        match (seconds / 3_600, seconds / 60 % 60, seconds % 60) {
            (0, 0, seconds) => write!(f, "{seconds}s"),
            (0, minutes, seconds) => write!(f, "{minutes}m{seconds}s"),
            (hours, minutes, seconds) => write!(f, "{hours}h{minutes}m{seconds}s"),
        }
    }
}

/// Builds a JSON response that originates in the gateway.
pub(crate) fn json_response(status: StatusCode, body: &impl Serialize) -> Response<Body> {
    let text = serde_json::to_vec(body).expect("what this gateway says itself is JSON");
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_use_openais_format() {
        for (millis, expected) in
            [(0, "0ms"), (12, "12ms"), (1_000, "1s"), (1_001, "2s"), (360_000, "6m0s"), (3_605_000, "1h0m5s")]
        {
            assert_eq!(OpenAiDuration(Duration::from_millis(millis)).to_string(), expected);
        }
    }

    #[test]
    fn p3_bill_001_a_commission_is_reported_in_dollars() {
        assert_eq!(
            [600_000, 1, 2_000_000_000, 0].map(|nano| Dollars(nano).to_string()),
            ["0.0006", "0.000000001", "2", "0"]
        );
    }

    #[test]
    fn a_wait_is_never_rounded_to_zero() {
        assert_eq!((wait_ms(Duration::ZERO), wait_ms(Duration::from_micros(1))), (0, 1));
    }
}
