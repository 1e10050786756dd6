//! Checks the manual's table of supported endpoints against a running gateway.

use crate::rig::app;
use crate::route_rules::route_rules;
use admin_shared::route_rules::Requirement;
use regex::Regex;
use reqwest::{Method, RequestBuilder};
use support::{ChatReply, GatewayClient};

const PAGE: &str = include_str!("../../docs/reference/endpoints.md");

/// One endpoint in the manual's table.
#[derive(Debug)]
struct Endpoint {
    sdk: &'static str,
    feature: &'static str,
    /// An HTTP method, `WebSocket`, or `None` if the row covers all methods.
    method: Option<&'static str>,
    path: &'static str,
    is_supported: bool,
}

fn endpoints() -> Vec<Endpoint> {
    let (_, table) = PAGE.split_once("| SDK | Feature | Endpoints | Supported |\n|---|---|---|---|\n").unwrap();
    let mut endpoints = Vec::new();
    for row in table.lines().take_while(|line| line.starts_with('|')) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [_, sdk, feature, listed, verdict, _] = cells[..] else { panic!("expected four cells: {row}") };
        let is_supported = verdict.starts_with("Yes");
        assert!(is_supported || verdict.starts_with("No"), "{row}");
        for text in listed.split('`').skip(1).step_by(2) {
            let (method, path) = text.split_once(' ').map_or((None, text), |(method, path)| (Some(method), path));
            endpoints.push(Endpoint { sdk, feature, method, path, is_supported });
        }
    }
    endpoints
}

impl Endpoint {
    /// Returns sample requests as the endpoint's SDK sends them, under each of the SDK's base URLs.
    fn requests(&self, client: &GatewayClient) -> Vec<RequestBuilder> {
        let (prefixes, headers): (&[&str], &[(&str, &str)]) = match self.sdk {
            "OpenAI" => (&["", "/openai"], &[("authorization", "Bearer tok_unknown")]),
            "Anthropic" => (&["", "/anthropic"], &[("x-api-key", "tok_unknown"), ("anthropic-version", "2023-06-01")]),
            "Google" => (&[""], &[("x-goog-api-key", "tok_unknown")]),
            other => panic!("unknown SDK {other}"),
        };
        let samples = match self.method {
            Some(method) => vec![(method, self.path.to_owned())],
            None => vec![("GET", self.path.replace("/*", "")), ("POST", self.path.replace('*', "ID/action"))],
        };
        let http = reqwest::Client::new();
        let build = |prefix: &str, method: &str, path: &str| {
            let url = client.url(&format!("{prefix}{path}"));
            let request = match method {
                "WebSocket" => with_handshake(http.get(url)),
                _ => http.request(method.parse().unwrap(), url),
            };
            headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))
        };
        let pairs = prefixes.iter().flat_map(|prefix| samples.iter().map(move |sample| (prefix, sample)));
        pairs.map(|(prefix, (method, path))| build(prefix, method, path)).collect()
    }

    fn has_own_error_format(&self, reply: &ChatReply) -> bool {
        let body = reply.json();
        match self.sdk {
            "OpenAI" => body["error"]["code"] == "endpoint_not_supported",
            "Anthropic" => body["type"] == "error" && body["error"]["type"] == "invalid_request_error",
            _ => body["error"]["status"] == "INVALID_ARGUMENT",
        }
    }
}

fn with_handshake(request: RequestBuilder) -> RequestBuilder {
    let request = request.header("connection", "upgrade").header("upgrade", "websocket");
    request.header("sec-websocket-version", "13").header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==")
}

#[tokio::test]
async fn every_endpoint_responds_as_the_support_table_says() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let endpoints = endpoints();
    assert!(endpoints.len() > 100, "{}", endpoints.len());
    let mut problems = Vec::new();
    for endpoint in &endpoints {
        for request in endpoint.requests(&app.client) {
            let reply = app.client.send(request).await.unwrap();
            let message = reply.json()["error"]["message"].to_string().to_lowercase();
            let is_expected = if endpoint.is_supported {
                // Only a route's handler checks the API key.
                reply.status == 401
            } else {
                let names_feature = message.contains(&format!("{}. ", endpoint.feature.to_lowercase()));
                reply.status == 400 && names_feature && endpoint.has_own_error_format(&reply)
            };
            problems.extend((!is_expected).then(|| format!("{endpoint:?}: {} {message}", reply.status)));
        }
    }
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));

    // A browser can read the error only if the preflight request succeeds.
    let preflight = app.client.request(Method::OPTIONS, "/v1/vector_stores");
    let preflight = preflight.header("origin", "https://example.org").header("access-control-request-method", "POST");
    let reply = app.client.send(preflight).await.unwrap();
    assert_eq!((reply.status, reply.header("access-control-allow-origin")), (200, "*"));
}

#[test]
fn the_manual_lists_every_inference_route() {
    let placeholder = Regex::new(r"\{[^}]*\}|\b[A-Z_]{2,}\b").unwrap();
    let normalize = |path: &str| placeholder.replace_all(&path.replace("/v1beta", "/v1"), "ID").into_owned();
    let supported = endpoints().into_iter().filter(|endpoint| endpoint.is_supported);
    let supported: Vec<String> = supported.map(|endpoint| normalize(endpoint.path)).collect();
    let is_inference =
        |requirement: &Requirement| *requirement == Requirement::Credential("A key or token with the endpoint's scope");
    let rules = route_rules().into_iter().filter(|rule| is_inference(&rule.requirement));
    let paths: Vec<String> = rules.map(|rule| normalize(&rule.path)).collect();
    assert!(paths.len() > 30, "{paths:?}");
    // Endpoints that none of the SDKs has, such as `rerank`, are in the page's table of endpoint types.
    let (_, other_endpoints) = PAGE.split_once("| Path under `/v1` |").unwrap();
    let is_listed = |path: &String| {
        supported.iter().any(|listed| path.ends_with(listed.as_str()))
            || other_endpoints.contains(&format!("`{}`", path.trim_start_matches("/v1/")))
    };
    let missing: Vec<&String> = paths.iter().filter(|path| !is_listed(path)).collect();
    assert!(missing.is_empty(), "add these routes to docs/reference/endpoints.md: {missing:?}");
}
