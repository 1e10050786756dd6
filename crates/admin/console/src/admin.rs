//! An in-process client that calls the admin routes as the signed-in user.

use crate::Caller;
use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::response::{IntoResponse, Response};
use base::clock::wall_us;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, StatusCode};
use lru::LruCache;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::num::NonZeroUsize;
use std::time::Duration;
use tower::ServiceExt;

/// The maximum time that a page waits for an admin route before it shows the last known data. The slowest routes open a database connection
/// and run a few queries: about 2 s at the largest supported distance (100 ms). A database outage is reported much sooner.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum time that a page waits for usage totals.
const TOTALS_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of responses that are cached for database outages. `CACHED_BYTES_MAX` limits the size of each.
const CACHED_MAX: NonZeroUsize = NonZeroUsize::new(100).unwrap();
const CACHED_BYTES_MAX: usize = 512 << 10;
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The last response that each administrator received, by key and request path.
#[derive(Debug)]
pub(crate) struct FallbackCache(Mutex<LruCache<(String, String), (u64, Bytes)>>);

impl Default for FallbackCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(CACHED_MAX)))
    }
}

/// An error from an admin route or from the console itself.
#[derive(Clone, Debug)]
pub(crate) struct ConsoleError {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl ConsoleError {
    pub(crate) fn not_found(message: &str) -> Self {
        Self { status: StatusCode::NOT_FOUND, message: message.to_owned() }
    }

    pub(crate) fn forbidden(message: &str) -> Self {
        Self { status: StatusCode::FORBIDDEN, message: message.to_owned() }
    }

    pub(crate) fn invalid(message: String) -> Self {
        Self { status: StatusCode::BAD_REQUEST, message }
    }
}

/// Extracts the status and error message from an unsuccessful response.
pub(crate) async fn read_error(response: Response) -> ConsoleError {
    let status = response.status();
    let body = to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await.unwrap_or_default();
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let message = body["error"]["message"].as_str().map_or_else(|| status.to_string(), str::to_owned);
    ConsoleError { status, message }
}

fn read(answer: &[u8]) -> Result<Value, ConsoleError> {
    serde_json::from_slice(answer)
        .map_err(|error| ConsoleError::invalid(format!("The response is not valid JSON: {error}.")))
}

#[derive(Debug)]
pub(crate) struct Admin {
    routes: Router,
    known: std::sync::Arc<FallbackCache>,
    bearer: String,
    /// The request's origin, under which rejected sign-ins are recorded.
    caller: Caller,
    /// The messages about data that could not be fetched.
    troubles: Mutex<Vec<String>>,
    is_out: Mutex<bool>,
}

impl Admin {
    pub(crate) fn new(routes: Router, known: std::sync::Arc<FallbackCache>, bearer: String, caller: Caller) -> Self {
        Self { routes, known, bearer, caller, troubles: Mutex::default(), is_out: Mutex::default() }
    }

    /// Sends a request and returns the raw response.
    pub(crate) async fn send(&self, method: Method, path: &str, body: Body) -> Response {
        // Routes that any user may call are outside the admin prefix.
        let is_open = ["/me", "/sign-in"].iter().any(|open| path == *open || path.starts_with(&format!("{open}/")));
        let root = if is_open { "/api/v1" } else { "/api/v1/admin" };
        let request = Request::builder()
            .method(method)
            .uri(format!("{root}{path}"))
            .header(AUTHORIZATION, format!("Bearer {}", self.bearer))
            .header(CONTENT_TYPE, "application/json")
            .body(body);
        let Ok(mut request) = request else {
            return ConsoleError::invalid("The request contains characters that are not allowed in a URL.".to_owned())
                .into_response();
        };
        request.extensions_mut().extend(self.caller.0.clone());
        match self.routes.clone().oneshot(request).await {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }

    /// Calls a route and returns its JSON response.
    pub(crate) async fn call(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, ConsoleError> {
        let body = body.map_or_else(Body::empty, |body| Body::from(body.to_string()));
        read(&self.fetch_bytes(method, path, body).await?)
    }

    async fn fetch_bytes(&self, method: Method, path: &str, body: Body) -> Result<Bytes, ConsoleError> {
        let response = self.send(method, path, body).await;
        if !response.status().is_success() {
            return Err(read_error(response).await);
        }
        let body = to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await;
        body.map_err(|error| ConsoleError::invalid(format!("The response was interrupted: {error}.")))
    }

    /// Fetches the data at `path`. If this node cannot serve it now, returns the last known data and adds a notice to
    /// [`Self::notices`].
    pub(crate) async fn fetch(&self, path: &str) -> Result<Value, ConsoleError> {
        let patience = if path.starts_with("/usage/summary") { TOTALS_TIMEOUT } else { ROUTE_TIMEOUT };
        let answer = tokio::time::timeout(patience, self.fetch_bytes(Method::GET, path, Body::empty())).await;
        let answer = answer.unwrap_or_else(|_| {
            let message = format!("The request timed out after {} s.", patience.as_secs());
            Err(ConsoleError { status: StatusCode::GATEWAY_TIMEOUT, message })
        });
        let place = (self.bearer.clone(), path.to_owned());
        let known = || self.known.0.lock();
        match answer {
            Ok(answer) => {
                if answer.len() <= CACHED_BYTES_MAX {
                    known().put(place, (wall_us(), answer.clone()));
                }
                read(&answer)
            }
            Err(refused) if refused.status.is_server_error() => {
                let Some((at, answer)) = known().get(&place).cloned() else { return Err(refused) };
                self.add_notice(format!(
                    "{}. Showing data from {}.",
                    refused.message.trim_end_matches('.'),
                    base::format::time(at)
                ));
                read(&answer)
            }
            Err(refused) => {
                let is_out = refused.status == StatusCode::UNAUTHORIZED;
                *self.is_out.lock() |= is_out;
                Err(refused)
            }
        }
    }

    /// Fetches data for an optional part of a page. Returns null if no data is available.
    pub(crate) async fn get(&self, path: &str) -> Value {
        match self.fetch(path).await {
            Ok(value) => value,
            Err(refused) => {
                self.add_notice(refused.message);
                Value::Null
            }
        }
    }

    fn add_notice(&self, trouble: String) {
        let mut troubles = self.troubles.lock();
        if !troubles.contains(&trouble) {
            troubles.push(trouble);
        }
    }

    /// Returns the messages about data that could not be fetched.
    pub(crate) fn notices(&self) -> Vec<String> {
        self.troubles.lock().clone()
    }

    /// Returns whether the key was rejected because it was revoked or rotated.
    pub(crate) fn is_signed_out(&self) -> bool {
        *self.is_out.lock()
    }
}

/// Percent-encodes a name for use as a path segment.
pub(crate) fn url_segment(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}
