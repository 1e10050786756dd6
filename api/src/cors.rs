//! Pages in browsers that may call the gateway: a browser shows a page only answers that name its origin.
//!
//! Source: <https://fetch.spec.whatwg.org/#http-cors-protocol>. Keys stand in a header of their own, never in cookies, so that a page without one
//! learns nothing.

use axum::body::Body;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Method, Request, Response};
use store::config::Http;

/// How paths begin that are for clients; those of operators are not for pages of others.
const FOR_PAGES: [&str; 7] = ["/v1", "/anthropic", "/chat/", "/responses", "/embeddings", "/messages", "/models"];

/// For how long a browser need not ask again. Units: seconds; none takes a longer time than this.
const MAX_AGE: HeaderValue = HeaderValue::from_static("7200");

/// The origins of pages that may call, as `http.allowed_origins` has them.
pub(crate) struct AllowedOrigins {
    is_any: bool,
    names: Vec<String>,
}

impl AllowedOrigins {
    pub(crate) fn new(config: &Http) -> Self {
        let names = config.allowed_origins.iter().map(|name| name.trim_end_matches('/').to_ascii_lowercase());
        Self { is_any: config.allowed_origins.iter().any(|name| name == "*"), names: names.collect() }
    }

    /// The origin that the reply to a request has to name; none where it comes from no page, or from one that may not call.
    pub(crate) fn of<B>(&self, request: &Request<B>) -> Option<HeaderValue> {
        let origin = request.headers().get(header::ORIGIN)?;
        let path = request.uri().path();
        if !FOR_PAGES.iter().any(|start| path.starts_with(start)) {
            return None;
        }
        if self.is_any {
            return Some(HeaderValue::from_static("*"));
        }
        let name = origin.to_str().ok()?.to_ascii_lowercase();
        self.names.contains(&name).then(|| origin.clone())
    }
}

/// Lets the page read a reply, all of its headers too.
pub(crate) fn allow(origin: HeaderValue, headers: &mut HeaderMap) {
    if origin != "*" {
        headers.append(header::VARY, HeaderValue::from_static("Origin"));
    }
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
}

/// The answer to a browser that asks before a page's request, which comes without a key; none to any other request. Who may call is said by
/// [`allow`].
pub(crate) fn preflight<B>(request: &Request<B>) -> Option<Response<Body>> {
    let headers = request.headers();
    if request.method() != Method::OPTIONS || !headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD) {
        return None;
    }
    let mut response = Response::new(Body::empty());
    let said = response.headers_mut();
    said.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST, DELETE"));
    said.insert(header::ACCESS_CONTROL_MAX_AGE, MAX_AGE);
    if let Some(wanted) = headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        said.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, wanted.clone());
    }
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(allowed: &[&str], path: &str, origin: &str) -> Option<String> {
        let config = Http { allowed_origins: allowed.iter().map(|&name| name.into()).collect(), ..Http::default() };
        let request = Request::builder().uri(path).header("origin", origin).body(()).unwrap();
        AllowedOrigins::new(&config).of(&request).map(|value| value.to_str().unwrap().to_owned())
    }

    #[test]
    fn pages_may_call_as_the_configuration_says_and_never_the_routes_of_operators() {
        let (chat, page) = ("/v1/chat/completions", "https://chat.example.org");
        assert_eq!(origin(&["*"], chat, page).as_deref(), Some("*"));
        assert_eq!(origin(&["https://Chat.example.org/"], chat, page).as_deref(), Some(page));
        assert_eq!(origin(&["https://chat.example.org"], chat, "https://evil.example.org"), None);
        assert_eq!(origin(&[], chat, page), None);
        for path in ["/api/v1/admin/keys", "/metrics", "/health", "/"] {
            assert_eq!(origin(&["*"], path, page), None, "{path}");
        }
    }
}
