//! Selects the headers that are forwarded from clients to providers and from providers to clients.

use crate::routing::Target;
use dialects::Family;
use gateway_config::HeaderPattern;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::LazyLock;

/// The maximum number of header names that `WithheldHeaders` remembers. It remembers the names of client headers that
/// were not forwarded upstream, so that each name is logged only once.
const NAMES_MAX: usize = 200;

/// The headers that propagate a trace context. Source: <https://www.w3.org/TR/trace-context/>, 4.2.
const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];

/// The names of client headers that were not forwarded upstream and have already been logged, so that each name is
/// logged only once.
#[derive(Debug, Default)]
pub struct WithheldHeaders(Mutex<HashSet<HeaderName>>);

impl WithheldHeaders {
    /// Logs the names of client headers that were not forwarded upstream, with the setting that would forward them.
    /// Each name is logged only once.
    fn log_once(&self, names: &[&HeaderName]) {
        let mut known = self.0.lock();
        let free_slots = NAMES_MAX.saturating_sub(known.len());
        let new: Vec<&str> = names.iter().filter(|name| !known.contains(**name)).map(|name| name.as_str()).collect();
        if new.is_empty() || free_slots == 0 {
            return;
        }
        known.extend(names.iter().take(free_slots).map(|name| (*name).clone()));
        drop(known);
        tracing::info!(
            "some client headers were not forwarded because they could identify the user; if a provider needs them, \
             set client_headers = {new:?} on its target"
        );
    }
}

/// Returns the client headers that any target might receive: the headers of the client's API format and those that
/// match `patterns`.
///
/// Values are copied, so that a queued request does not retain its connection's read buffer. The map reserves no extra
/// capacity.
pub fn forwardable_headers(
    headers: &HeaderMap,
    family: Family,
    patterns: &[HeaderPattern],
    withheld: &WithheldHeaders,
) -> HeaderMap {
    let named: Vec<_> = base::header::elements(headers.get_all(header::CONNECTION), b',').collect();
    let is_named = |name: &HeaderName| named.iter().any(|other| other.eq_ignore_ascii_case(name.as_str()));
    let mut unknown = Vec::new();
    let mut forwardable = HeaderMap::new();
    for (name, value) in headers {
        if is_never_forwarded(name) || is_named(name) {
            continue;
        }
        if is_generic_header(name) || family.vendor().accepts_header(name.as_str()) || matches_any(patterns, name) {
            let copy = HeaderValue::from_bytes(value.as_bytes());
            forwardable.append(name.clone(), copy.unwrap_or_else(|_| value.clone()));
        } else {
            unknown.push(name);
        }
    }
    if !unknown.is_empty() {
        withheld.log_once(&unknown);
    }
    forwardable
}

/// Selects the client headers to send to `target` from `forwardable`, the result of `forwardable_headers`. If the
/// request is translated to another API format (`is_translated`), the headers that are specific to the client's format
/// are omitted.
pub fn for_target(forwardable: &HeaderMap, target: &Target, is_translated: bool) -> HeaderMap {
    let family = target.dialect.family();
    let is_forwarded = |name: &HeaderName| {
        let is_own = if is_translated {
            is_trace_header(name)
        } else {
            is_generic_header(name) || is_vendor_header(family, name)
        };
        is_own || matches_any(&target.client_headers, name)
    };
    // The gateway adds the credential, `Host`, `Content-Length`, `Accept`, `Accept-Encoding` and an API version.
    let mut headers = HeaderMap::with_capacity(forwardable.len() + 6);
    for (name, value) in forwardable.iter().filter(|(name, _)| is_forwarded(name)) {
        headers.append(name.clone(), value.clone());
    }
    if is_translated {
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(header::ACCEPT, HeaderValue::from_static("*/*"));
    }
    headers
}

fn is_vendor_header(family: Family, name: &HeaderName) -> bool {
    family.vendor().accepts_header(name.as_str())
}

fn matches_any(patterns: &[HeaderPattern], name: &HeaderName) -> bool {
    patterns.iter().any(|pattern| pattern.matches(name.as_str()))
}

fn is_trace_header(name: &HeaderName) -> bool {
    TRACE_HEADERS.contains(&name.as_str())
}

/// Returns whether a header is understood by every server and does not identify a user.
fn is_generic_header(name: &HeaderName) -> bool {
    matches!(*name, header::CONTENT_TYPE | header::ACCEPT | header::USER_AGENT) || is_trace_header(name)
}

/// Returns whether a header is never forwarded, regardless of settings: hop-by-hop headers, credentials and the
/// gateway's own headers.
///
/// `Accept-Encoding` is also dropped, because responses are parsed as they are relayed.
fn is_never_forwarded(name: &HeaderName) -> bool {
    is_hop_by_hop(name)
        || matches!(
            *name,
            header::HOST
                | header::CONTENT_LENGTH
                | header::EXPECT
                | header::ACCEPT_ENCODING
                | header::AUTHORIZATION
                | header::COOKIE
        )
        || matches!(name.as_str(), "x-api-key" | "x-goog-api-key" | "api-key")
        || name.as_str().starts_with("x-tokligence-")
}

/// Returns whether a header is hop-by-hop. Source: RFC 9110, 7.6.1.
fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(*name, header::CONNECTION | header::TRANSFER_ENCODING | header::TE | header::TRAILER | header::UPGRADE)
        || matches!(name.as_str(), "keep-alive" | "proxy-connection" | "proxy-authorization" | "proxy-authenticate")
}

/// Returns whether a header applies to the upstream's origin rather than the gateway's: CORS, HSTS and alternative
/// services.
fn is_origin_specific(name: &HeaderName) -> bool {
    matches!(*name, header::STRICT_TRANSPORT_SECURITY | header::ALT_SVC) || name.as_str().starts_with("access-control-")
}

/// Returns the upstream response headers that are forwarded to the client.
///
/// The following headers are dropped:
///
/// - Hop-by-hop headers, and headers that apply to the upstream's origin.
/// - Headers that the gateway writes itself.
/// - Cookies, which would be shared by all clients.
/// - After a translation, the headers of the upstream's API format.
pub fn headers_for_client(headers: &HeaderMap, is_translated: bool) -> HeaderMap {
    let mut passed = HeaderMap::with_capacity(headers.len() + 18);
    for (name, value) in headers {
        let text = name.as_str();
        let is_ours = matches!(*name, header::CONTENT_LENGTH | header::SET_COOKIE | header::DATE | header::SERVER)
            || matches!(text, "x-request-id" | "request-id")
            || text.starts_with("x-ratelimit-")
            || text.starts_with("anthropic-ratelimit-")
            || text.starts_with("x-tokligence-");
        let is_theirs = is_translated
            && (*name == header::CONTENT_TYPE
                || ["anthropic-", "openai-", "x-goog-", "x-gemini-"].iter().any(|start| text.starts_with(start)));
        if !is_ours && !is_theirs && !is_hop_by_hop(name) && !is_origin_specific(name) {
            passed.append(name.clone(), value.clone());
        }
    }
    passed
}

/// The headers in which providers return their request ID, most reliable first.
///
/// Sources: platform.openai.com/docs/api-reference/debugging-requests, docs.anthropic.com/en/api/errors,
/// learn.microsoft.com/azure/api-management (`apim-request-id`), and Amazon Bedrock.
static PROVIDER_ID_HEADERS: LazyLock<[HeaderName; 6]> = LazyLock::new(|| {
    ["x-request-id", "request-id", "apim-request-id", "x-ms-request-id", "x-amzn-requestid", "cf-ray"]
        .map(HeaderName::from_static)
});

/// Returns the provider's request ID from the response headers.
pub fn provider_request_id(headers: &HeaderMap) -> Option<&HeaderValue> {
    PROVIDER_ID_HEADERS.iter().find_map(|name| headers.get(name)).filter(|id| id.len() <= 200)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(names: &[&'static str]) -> HeaderMap {
        names.iter().map(|name| (HeaderName::from_static(name), HeaderValue::from_static("1"))).collect()
    }

    fn names(headers: &HeaderMap) -> Vec<&str> {
        let mut names: Vec<_> = headers.keys().map(HeaderName::as_str).collect();
        names.sort_unstable();
        names
    }

    #[test]
    fn a_provider_gets_its_dialects_headers_and_none_that_identify_the_caller() {
        let mut sent = headers(&[
            "authorization",
            "x-api-key",
            "x-goog-api-key",
            "cookie",
            "host",
            "content-length",
            "x-private",
            "x-tokligence-priority",
            "accept-encoding",
            "openai-beta",
            "openai-organization",
            "openai-project",
            "anthropic-beta",
            "x-goog-api-client",
            "x-goog-authenticated-user-email",
            "x-goog-iap-jwt-assertion",
            "x-goog-user-project",
            "content-type",
            "traceparent",
            "tracestate",
            "baggage",
            // Headers added by authentication proxies and chat servers.
            "x-openwebui-user-email",
            "x-forwarded-for",
            "x-forwarded-email",
            "x-forwarded-access-token",
            "x-auth-request-email",
            "cf-access-jwt-assertion",
            "x-amzn-oidc-data",
            "x-ms-client-principal-name",
            "referer",
            "x-title",
            "helicone-auth",
        ]);
        sent.insert("connection", HeaderValue::from_static("keep-alive, X-Private"));
        let held = WithheldHeaders::default();
        let common = ["content-type", "traceparent", "tracestate"];
        for (family, own) in Family::ALL.into_iter().zip(["openai-beta", "anthropic-beta", "x-goog-api-client"]) {
            let mut expected = [&common[..], &[own]].concat();
            expected.sort_unstable();
            assert_eq!(names(&forwardable_headers(&sent, family, &[], &held)), expected);
        }
        let patterns = ["X-Title", "Helicone-*", "Authorization"].map(|pattern| pattern.parse().unwrap());
        let more = forwardable_headers(&sent, Family::Anthropic, &patterns, &held);
        assert_eq!(
            names(&more),
            ["anthropic-beta", "content-type", "helicone-auth", "traceparent", "tracestate", "x-title"]
        );
    }

    #[test]
    fn a_client_gets_no_headers_that_refer_to_another_address() {
        let said = headers(&[
            "access-control-allow-origin",
            "strict-transport-security",
            "alt-svc",
            "set-cookie",
            "openai-version",
            "content-type",
            "x-ratelimit-limit-requests",
        ]);
        assert_eq!(names(&headers_for_client(&said, false)), ["content-type", "openai-version"]);
        assert_eq!(names(&headers_for_client(&said, true)), [""; 0]);
    }
}
