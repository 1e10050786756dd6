//! Implements CORS. A browser lets a page read only responses that allow the page's origin.
//!
//! Source: <https://fetch.spec.whatwg.org/#http-cors-protocol>. API keys are sent in a header and never in cookies, so
//! a page without a key can read nothing.

use axum::body::Body;
use gateway_config::Http;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Method, Request, Response};

/// The path prefixes of client routes. Operator routes do not allow cross-origin requests.
const CORS_PATH_PREFIXES: [&str; 14] = [
    "/v1",
    "/anthropic",
    "/chat/",
    "/responses",
    "/conversations",
    "/embeddings",
    "/messages",
    "/models",
    "/upload/",
    "/mcp",
    "/.well-known/oauth-",
    "/oauth/register",
    "/oauth/token",
    "/oauth/revoke",
];

/// The time for which a browser may cache a preflight response, in seconds. Browsers do not honor a longer time.
const MAX_AGE: HeaderValue = HeaderValue::from_static("7200");

/// The origins that may call the gateway, from `http.allowed_origins`.
pub(crate) struct AllowedOrigins {
    is_any: bool,
    names: Vec<String>,
}

impl AllowedOrigins {
    pub(crate) fn new(config: &Http) -> Self {
        let names = config.allowed_origins.iter().map(|name| name.trim_end_matches('/').to_ascii_lowercase());
        Self { is_any: config.allowed_origins.iter().any(|name| name == "*"), names: names.collect() }
    }

    /// Returns the value for the `Access-Control-Allow-Origin` response header, or `None` if the request has no
    /// `Origin` header, its origin is not allowed, or its path is not a client route.
    pub(crate) fn allowed_origin<B>(&self, request: &Request<B>) -> Option<HeaderValue> {
        let origin = request.headers().get(header::ORIGIN)?;
        let path = request.uri().path();
        if !CORS_PATH_PREFIXES.iter().any(|start| path.starts_with(start)) {
            return None;
        }
        if self.is_any {
            return Some(HeaderValue::from_static("*"));
        }
        let name = origin.to_str().ok()?.to_ascii_lowercase();
        self.names.contains(&name).then(|| origin.clone())
    }
}

/// Adds the headers that let a page from `origin` read the response and all of its headers.
pub(crate) fn add_cors_headers(origin: HeaderValue, headers: &mut HeaderMap) {
    if origin != "*" {
        headers.append(header::VARY, HeaderValue::from_static("Origin"));
    }
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
}

/// Returns the response to a preflight request, which has no API key, or `None` for any other request.
/// [`add_cors_headers`] adds the allowed origin.
pub(crate) fn preflight_response<B>(request: &Request<B>) -> Option<Response<Body>> {
    let headers = request.headers();
    if request.method() != Method::OPTIONS || !headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD) {
        return None;
    }
    let mut response = Response::new(Body::empty());
    let response_headers = response.headers_mut();
    response_headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST, DELETE"));
    response_headers.insert(header::ACCESS_CONTROL_MAX_AGE, MAX_AGE);
    if let Some(requested) = headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        response_headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, requested.clone());
    }
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(allowed: &[&str], path: &str, origin: &str) -> Option<String> {
        let config = Http { allowed_origins: allowed.iter().map(|&name| name.into()).collect(), ..Http::default() };
        let request = Request::builder().uri(path).header("origin", origin).body(()).unwrap();
        AllowedOrigins::new(&config).allowed_origin(&request).map(|value| value.to_str().unwrap().to_owned())
    }

    #[test]
    fn cors_follows_the_config_and_never_allows_admin_routes() {
        let chat = "/v1/chat/completions";
        let page = "https://chat.example.org";
        assert_eq!(origin(&["*"], chat, page).as_deref(), Some("*"));
        assert_eq!(origin(&["https://Chat.example.org/"], chat, page).as_deref(), Some(page));
        assert_eq!(origin(&["https://chat.example.org"], chat, "https://evil.example.org"), None);
        assert_eq!(origin(&[], chat, page), None);
        for path in ["/api/v1/admin/keys", "/metrics", "/health", "/"] {
            assert_eq!(origin(&["*"], path, page), None, "{path}");
        }
    }
}
