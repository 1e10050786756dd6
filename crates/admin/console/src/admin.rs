//! An in-process client that calls the admin routes as the signed-in user.

use crate::Caller;
use crate::fallback_cache::{CacheKey, FallbackCache};
use admin_api::spend::{usage_summary, usage_trend};
use admin_api::{ADMIN_PREFIX, ErrorResponse, Request};
use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::response::{IntoResponse, Response};
use base::clock::wall_us;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, StatusCode};
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::time::Duration;
use tower::ServiceExt;

/// The maximum time that a console page waits for an admin API response before it falls back to cached data.
///
/// The slowest routes open a database connection and run a few queries, which takes about 2 s at the highest supported
/// round-trip time to the database (100 ms). A database outage returns an error much sooner.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum time that a console page waits for usage totals from the admin API.
const TOTALS_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The `Origin` header of a submitted form, from which the admin API builds links if no public URL is configured.
#[derive(Clone, Debug)]
pub(crate) struct BrowserOrigin(pub(crate) http::HeaderValue);

/// An error from an admin route or from the console itself.
#[derive(Clone, Debug)]
pub(crate) struct ConsoleError {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    /// The member of the request body that caused the error. A form shows the message next to that field.
    pub(crate) field: Option<String>,
}

impl ConsoleError {
    pub(crate) fn new(status: StatusCode, message: String) -> Self {
        Self { status, message, field: None }
    }

    pub(crate) fn not_found(message: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, message.to_owned())
    }

    pub(crate) fn forbidden(message: &str) -> Self {
        Self::new(StatusCode::FORBIDDEN, message.to_owned())
    }

    pub(crate) fn invalid(message: String) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }
}

/// Extracts the status and error message from an unsuccessful response.
pub(crate) async fn read_error(response: Response) -> ConsoleError {
    let status = response.status();
    let body = to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await.unwrap_or_default();
    let response: ErrorResponse = serde_json::from_slice(&body).unwrap_or_default();
    let message = if response.error.message.is_empty() { status.to_string() } else { response.error.message };
    ConsoleError { status, message, field: response.error.field }
}

pub(crate) fn parse<R: DeserializeOwned>(body: &[u8]) -> Result<R, ConsoleError> {
    serde_json::from_slice(body)
        .map_err(|error| ConsoleError::invalid(format!("The response is not valid JSON: {error}.")))
}

/// Returns the percent-encoded path and query string of an admin API request, including the API prefix.
pub(crate) fn request_uri<R>(request: &Request<R>) -> String {
    let mut uri = String::from(if request.operation.is_admin() { ADMIN_PREFIX } else { "" });
    for (segment, template) in request.segments().into_iter().zip(request.operation.path.split('/').skip(1)) {
        uri.push('/');
        // The router matches fixed segments without decoding them.
        uri.push_str(&if template.starts_with('{') { url_segment(segment) } else { segment.to_owned() });
    }
    uri + &query_string(&request.query)
}

/// Returns a percent-encoded query with its leading `?`, or an empty string if there are no parameters.
pub(crate) fn query_string(pairs: &[(String, String)]) -> String {
    let pair = |(index, (name, value)): (usize, &(String, String))| {
        format!("{}{}={}", if index == 0 { '?' } else { '&' }, url_segment(name), url_segment(value))
    };
    pairs.iter().enumerate().map(pair).collect()
}

#[derive(Debug)]
pub(crate) struct Admin {
    routes: Router,
    cache: std::sync::Arc<FallbackCache>,
    bearer: String,
    /// The identity of the HTTP client that sent the console request. It is attached to in-process admin API calls, so
    /// that a failed sign-in is attributed to the real client.
    caller: Caller,
    /// Messages to show on the page about data that could not be fetched or is out of date.
    notices: Mutex<Vec<String>>,
    is_signed_out: Mutex<bool>,
    /// Whether the gateway has reported that it contains sample data.
    pub(crate) has_sample_data: Mutex<bool>,
}

impl Admin {
    pub(crate) fn new(routes: Router, known: std::sync::Arc<FallbackCache>, bearer: String, caller: Caller) -> Self {
        let [is_signed_out, has_sample_data] = [false; 2].map(Mutex::new);
        Self { routes, cache: known, bearer, caller, notices: Mutex::default(), is_signed_out, has_sample_data }
    }

    /// Returns a client that calls `routes` as the same user.
    pub(crate) fn with_routes(self, routes: Router) -> Self {
        Self { routes, ..self }
    }

    /// Sends an in-process HTTP request to the gateway's API as the signed-in user, and returns the raw response. `uri`
    /// is the full path, including the API prefix.
    pub(crate) async fn send(&self, method: Method, uri: &str, body: Body) -> Response {
        let mut request = http::Request::builder()
            .method(method)
            .uri(uri)
            .header(AUTHORIZATION, format!("Bearer {}", self.bearer))
            .header(CONTENT_TYPE, "application/json");
        // With the length, a body that is too large is rejected before it is read.
        if let Some(length) = axum::body::HttpBody::size_hint(&body).exact() {
            request = request.header(http::header::CONTENT_LENGTH, length);
        }
        let origin = self.caller.0.get::<BrowserOrigin>().and_then(|origin| origin.0.to_str().ok()?.split_once("://"));
        if let Some((scheme, host)) = origin {
            request = request.header("x-forwarded-proto", scheme).header("x-forwarded-host", host);
        }
        let Ok(mut request) = request.body(body) else {
            return ConsoleError::invalid("The request contains characters that are not allowed in a URL.".to_owned())
                .into_response();
        };
        request.extensions_mut().extend(self.caller.0.clone());
        match self.routes.clone().oneshot(request).await {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }

    /// Calls an admin API endpoint and parses its response. Unlike [`Self::fetch`], applies no timeout and never falls
    /// back to cached data.
    pub(crate) async fn call<R: DeserializeOwned>(&self, request: Request<R>) -> Result<R, ConsoleError> {
        let method = request.operation.method.to_uppercase().parse().expect("endpoints have valid methods");
        let uri = request_uri(&request);
        let body = request.body.map_or_else(Body::empty, |body| Body::from(Value::from(body).to_string()));
        parse(&self.fetch_bytes(method, &uri, body).await?)
    }

    pub(crate) async fn fetch_bytes(&self, method: Method, uri: &str, body: Body) -> Result<Bytes, ConsoleError> {
        let response = self.send(method, uri, body).await;
        if !response.status().is_success() {
            return Err(read_error(response).await);
        }
        let body = to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await;
        body.map_err(|error| ConsoleError::invalid(format!("The response was interrupted: {error}.")))
    }

    /// Calls a `GET` endpoint of the admin API. After a timeout or server error, returns the last cached response, if
    /// there is one, and adds a message to [`Self::notices`].
    pub(crate) async fn fetch<R: DeserializeOwned>(&self, request: Request<R>) -> Result<R, ConsoleError> {
        debug_assert_eq!(request.operation.method, "get");
        let reads_totals = [usage_summary::GET.operation, usage_trend::GET.operation].contains(&request.operation);
        let timeout = if reads_totals { TOTALS_TIMEOUT } else { ROUTE_TIMEOUT };
        parse(&self.fetch_with_fallback(request_uri(&request), timeout).await?)
    }

    async fn fetch_with_fallback(&self, uri: String, timeout: Duration) -> Result<Bytes, ConsoleError> {
        let result = tokio::time::timeout(timeout, self.fetch_bytes(Method::GET, &uri, Body::empty())).await;
        let result = result.unwrap_or_else(|_| {
            let message = format!("The request timed out after {} s.", timeout.as_secs());
            Err(ConsoleError::new(StatusCode::GATEWAY_TIMEOUT, message))
        });
        let cache_key = CacheKey { bearer: self.bearer.clone(), uri };
        match result {
            Ok(body) => {
                self.cache.insert(cache_key, wall_us(), &body);
                Ok(body)
            }
            Err(error) if error.status.is_server_error() => {
                let Some(cached) = self.cache.get(&cache_key) else { return Err(error) };
                self.add_notice(format!(
                    "{}. Showing data from {}.",
                    error.message.trim_end_matches('.'),
                    base::format::time(cached.fetched_at_us)
                ));
                Ok(cached.body)
            }
            Err(error) => {
                *self.is_signed_out.lock() |= error.status == StatusCode::UNAUTHORIZED;
                Err(error)
            }
        }
    }

    /// Fetches data for an optional part of a page. Returns `None` and adds a notice if no data is available.
    pub(crate) async fn fetch_optional<R: DeserializeOwned>(&self, request: Request<R>) -> Option<R> {
        self.fetch(request).await.map_err(|error| self.add_notice(error.message)).ok()
    }

    fn add_notice(&self, notice: String) {
        let mut notices = self.notices.lock();
        if !notices.contains(&notice) {
            notices.push(notice);
        }
    }

    /// Returns the messages to show on the page about data that could not be fetched or is out of date.
    pub(crate) fn notices(&self) -> Vec<String> {
        self.notices.lock().clone()
    }

    /// Returns whether an admin route responded with 401 while fetching data, e.g. because the session's key was
    /// revoked or rotated.
    pub(crate) fn is_signed_out(&self) -> bool {
        *self.is_signed_out.lock()
    }
}

/// Percent-encodes a name for use as a path segment.
pub(crate) fn url_segment(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::access::sign_in;
    use admin_api::limits::pools::{self, ModelLimitsQuery};

    #[test]
    fn only_the_parameters_of_a_request_are_encoded() {
        let request = pools::GET.with_query(&ModelLimitsQuery { stale: true }).at("org/a?b");
        assert_eq!(request_uri(&request), "/api/v1/admin/pools/org%2Fa%3Fb?stale=true");
        assert_eq!(request_uri(&sign_in::LIST_PROVIDERS.request()), "/api/v1/sign-in");
    }
}
