//! The CLI's HTTP client. It tries endpoints in order, exchanges JSON, and classifies the outcome of each request.

use super::failure::{CHECK_FIRST, Failure};
use admin_api::{Page, Request, Response};
use reqwest::{Method, Url};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The directory in which `gatewayd dev` stores its keys, relative to the working directory.
const DEV_DIR: &str = "data/dev";

/// The timeout for fetching one endpoint's metrics. It allows for opening a TLS connection and sending the request
/// (three round trips) with a round-trip time of 400 ms.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(2);

/// The Prometheus metrics that were fetched from one gateway URL.
#[derive(Clone, Debug)]
pub(super) struct EndpointMetrics {
    pub(super) url: String,
    /// The metrics text, or `None` if the endpoint did not respond.
    pub(super) text: Option<String>,
}

/// The base URLs of the gateway.
#[derive(Clone, Debug)]
pub(super) struct Endpoints(Vec<Url>);

impl Endpoints {
    /// Parses a comma-separated list of URLs.
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let parse = |text: &str| {
            let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
            url.ok_or_else(|| {
                Failure::Usage(format!("`--endpoint` must be an http:// or https:// URL, but it is \"{text}\"."))
            })
        };
        Ok(Self(text.split(',').map(|text| parse(text.trim())).collect::<Result<_, _>>()?))
    }

    /// Reads the key file `name` that `gatewayd dev` stores in `./data/dev`. Returns `None` if the file is missing or
    /// any endpoint is not a loopback address, so that the key is never sent to a remote gateway.
    pub(super) fn read_dev_key(&self, name: &str) -> Option<String> {
        if !self.0.iter().all(is_loopback) {
            return None;
        }
        let key = std::fs::read_to_string(Path::new(DEV_DIR).join(name)).ok()?;
        Some(key.trim().to_owned()).filter(|key| !key.is_empty())
    }

    pub(super) fn display(&self) -> String {
        self.0.iter().map(|url| url.as_str().trim_end_matches('/')).collect::<Vec<_>>().join(", ")
    }
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or("").trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// A request to the gateway. Admin requests are built from an [`admin_api::Endpoint`].
#[derive(Clone, Debug)]
pub(super) struct Call {
    method: Method,
    path: Vec<String>,
    query: Vec<(String, String)>,
    body: Option<serde_json::Value>,
    /// A non-JSON request body.
    bytes: Option<bytes::Bytes>,
    headers: Vec<(&'static str, String)>,
    /// The minimum timeout for this request, regardless of `--timeout`.
    min_timeout: Duration,
}

impl<R> From<Request<R>> for Call {
    fn from(request: Request<R>) -> Self {
        let segments = request.segments();
        let call = Self::get(segments.strip_prefix(&["api", "v1"]).unwrap_or(&segments));
        let method = request.operation.method.to_uppercase().parse().expect("endpoints use standard methods");
        Self { method, query: request.query, body: request.body.map(Value::Object), ..call }
    }
}

impl Call {
    /// Creates a GET request from path segments, which are normally relative to `/api/v1/admin`.
    ///
    /// If the first segment is in `NON_ADMIN_ROUTES`, the path is relative to `/api/v1` instead. If the first segment
    /// is `v1`, the path is relative to the server root.
    pub(super) fn get(path: &[&str]) -> Self {
        let path = path.iter().map(|&segment| segment.to_owned()).collect();
        let query = Vec::new();
        let headers = Vec::new();
        Self { method: Method::GET, path, query, body: None, bytes: None, headers, min_timeout: Duration::ZERO }
    }

    /// Creates a DELETE request.
    pub(super) fn delete(path: &[&str]) -> Self {
        Self { method: Method::DELETE, ..Self::get(path) }
    }

    /// Creates a POST request.
    pub(super) fn post(path: &[&str], body: &impl Serialize) -> Self {
        Self { method: Method::POST, body: Some(to_json(body)), ..Self::get(path) }
    }

    /// Creates a POST request that uploads a file.
    pub(super) fn upload(path: &[&str], content_type: &str, bytes: Vec<u8>) -> Self {
        let call = Self { method: Method::POST, bytes: Some(bytes.into()), ..Self::get(path) };
        call.header("content-type", Some(content_type)).with_long_timeout()
    }

    /// Adds a header if `value` is present.
    pub(super) fn header(mut self, name: &'static str, value: Option<impl ToString>) -> Self {
        self.headers.extend(value.map(|value| (name, value.to_string())));
        self
    }

    /// Returns whether the request can change the gateway's state.
    fn is_mutating(&self) -> bool {
        self.method != Method::GET && !READ_ONLY_POSTS.iter().any(|path| self.path == *path)
    }

    /// Raises the timeout to at least 10 minutes, for a slow request such as one that scans many usage records.
    pub(super) fn with_long_timeout(self) -> Self {
        Self { min_timeout: Duration::from_secs(600), ..self }
    }

    /// Adds a query parameter if `value` is present.
    pub(super) fn query(mut self, name: &str, value: Option<impl ToString>) -> Self {
        self.query.extend(value.map(|value| (name.to_owned(), value.to_string())));
        self
    }

    fn url(&self, endpoint: &Url) -> Url {
        let mut url = endpoint.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            let is_open = self.path.first().is_some_and(|first| NON_ADMIN_ROUTES.contains(&first.as_str()));
            let root: &[&str] = match self.path.first().map(String::as_str) {
                Some("v1") => &[],
                _ if is_open => &["api", "v1"],
                _ => &["api", "v1", "admin"],
            };
            segments.pop_if_empty().extend(root).extend(&self.path);
        }
        if !self.query.is_empty() {
            url.query_pairs_mut().extend_pairs(&self.query);
        }
        url
    }
}

/// The first path segments of the routes that are under `/api/v1` instead of `/api/v1/admin`, and that need no admin
/// role.
const NON_ADMIN_ROUTES: [&str; 2] = ["me", "sign-in"];

/// The admin routes that change nothing, although they use POST.
const READ_ONLY_POSTS: [&[&str]; 5] = [
    &["preview"],
    &["firewall", "test"],
    &["providers", "discover"],
    &["usage", "reconcile"],
    &["config", "settings", "diff"],
];

fn to_json(body: &impl Serialize) -> serde_json::Value {
    serde_json::to_value(body).expect("request bodies are plain structs")
}

/// A client for the admin API.
#[derive(Clone, Debug)]
pub(super) struct Client {
    http: reqwest::Client,
    endpoints: Endpoints,
    admin_key: Option<String>,
    timeout: Duration,
    /// If set, the client is in preview mode. It does not send requests that would change state, and instead stores the
    /// first such request in this cell as JSON.
    captured_change: Option<Arc<OnceLock<Value>>>,
}

impl Client {
    /// Creates a client. `timeout` applies to each response.
    pub(super) fn new(endpoints: Endpoints, admin_key: Option<String>, timeout: Duration) -> Result<Self, Failure> {
        let failed = |cause: String| Failure::rejected(format!("Could not start the HTTP client: {cause}."));
        let tls = net::tls::config().map_err(|error| failed(error.to_string()))?;
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls);
        let http = http.no_proxy().connect_timeout(timeout).build().map_err(|error| failed(error.to_string()))?;
        // A key from a file or a mounted secret ends with a line break.
        let admin_key = admin_key.map(|key| key.trim().to_owned()).filter(|key| !key.is_empty());
        Ok(Self { http, endpoints, admin_key, timeout, captured_change: None })
    }

    /// Formats the gateway URLs that this client uses, for display in messages.
    pub(super) fn display_endpoints(&self) -> String {
        self.endpoints.display()
    }

    /// Returns the admin key, if any.
    pub(super) fn admin_key(&self) -> Option<&str> {
        self.admin_key.as_deref()
    }

    /// Returns the response timeout.
    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns a copy of the client that waits at least `timeout` for a response.
    pub(super) fn with_min_timeout(&self, timeout: Duration) -> Self {
        Self { timeout: self.timeout.max(timeout), ..self.clone() }
    }

    /// Returns `(client, cell)` for previewing a command. The client is a copy that fails every state-changing request
    /// instead of sending it. The cell receives the first such request, as JSON in the format that the preview endpoint
    /// expects.
    pub(super) fn capture_changes(&self) -> (Self, Arc<OnceLock<Value>>) {
        let kept = Arc::new(OnceLock::new());
        (Self { captured_change: Some(kept.clone()), ..self.clone() }, kept)
    }

    /// Sends a request to an admin endpoint.
    pub(super) async fn call<R: DeserializeOwned>(&self, request: Request<R>) -> Result<Response<R>, Failure> {
        decode(self.call_json(request.into()).await?)
    }

    /// Sends a request that can take minutes, such as one that scans many usage records.
    pub(super) async fn call_slow<R: DeserializeOwned>(&self, request: Request<R>) -> Result<Response<R>, Failure> {
        decode(self.call_json(Call::from(request).with_long_timeout()).await?)
    }

    /// Fetches the items of all pages of a list.
    pub(super) async fn list<P: Page>(&self, request: Request<P>) -> Result<Vec<Response<P::Item>>, Failure> {
        let call = Call::from(request);
        self.fetch_all_pages(P::ITEMS, || call.clone()).await?.into_iter().map(decode).collect()
    }

    /// Fetches all pages of a list. Each page contains its items in the field `name`.
    pub(super) async fn fetch_all_pages(&self, name: &str, call: impl Fn() -> Call) -> Result<Vec<Value>, Failure> {
        let (mut all, mut after): (Vec<Value>, Option<String>) = (Vec::new(), None);
        loop {
            let mut page: Value = self.call_json(call().query("after", after)).await?;
            let Some(Value::Array(rows)) = page.get_mut(name).map(Value::take) else {
                return Err(Failure::unexpected_response(&format!("missing field `{name}`")));
            };
            all.extend(rows);
            after = page["next"].as_str().map(str::to_owned);
            if after.is_none() {
                return Ok(all);
            }
        }
    }

    /// Sends a request and parses the response as JSON.
    pub(super) async fn call_json<T: DeserializeOwned>(&self, call: Call) -> Result<T, Failure> {
        let writes = call.is_mutating();
        let path = call.path.clone();
        let timeout = self.timeout.max(call.min_timeout);
        let response = tokio::time::timeout(timeout, async {
            let response = self.send(call).await?;
            response.bytes().await.map_err(|error| interrupted_error(writes, &error))
        });
        let body = match response.await.unwrap_or_else(|_| Err(timeout_error(timeout, writes))) {
            Err(Failure::Rejected(mut error)) if error.code == "not_found" => {
                error.message = Box::pin(self.suggest_similar_name(&path, error.message)).await;
                return Err(Failure::Rejected(error));
            }
            response => response?,
        };
        let body: &[u8] = if body.is_empty() { b"null" } else { &body };
        serde_json::from_slice(body).map_err(|error| Failure::unexpected_response(&error))
    }

    /// Improves a "not found" `message` about the key, user or team in `path` by suggesting the closest existing name.
    /// Returns `message` unchanged if there is no suggestion.
    async fn suggest_similar_name(&self, path: &[String], message: String) -> String {
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let (list, name) = match path.as_slice() {
            [list @ ("keys" | "users" | "teams"), name, ..] => ((*list).to_owned(), *name),
            ["quotas", scope, ..] => match scope.split_once(':') {
                Some((kind, name)) => (format!("{kind}s"), name),
                None => return message,
            },
            _ => return message,
        };
        let path = [list.as_str()];
        let Ok(response) = self.send(Call::get(&path)).await else { return message };
        let known: serde_json::Value = response.json().await.unwrap_or_default();
        let names = known[&list].as_array().into_iter().flatten().filter_map(|row| row["name"].as_str());
        // If the name exists, the missing object is another one, such as a team that the request body refers to.
        let Some(near) = gateway_config::nearest(name, names).filter(|near| *near != name) else { return message };
        let missing = message.split_once(". Run ").map_or(message.trim_end_matches('.'), |(missing, _)| missing);
        format!("{missing}. Did you mean \"{near}\"?")
    }

    /// Sends a request and returns the response so that its body can be streamed.
    pub(super) async fn stream(&self, call: Call) -> Result<reqwest::Response, Failure> {
        let response = tokio::time::timeout(self.timeout, self.send(call)).await;
        response.unwrap_or_else(|_| Err(timeout_error(self.timeout, false)))
    }

    /// Fetches the metrics of every endpoint. The text is `None` for endpoints that do not respond.
    pub(super) async fn scrape_metrics(&self) -> Vec<EndpointMetrics> {
        let all = self.endpoints.0.iter().map(|endpoint| async {
            let read = async { self.http.get(endpoint.join("/metrics").ok()?).send().await.ok()?.text().await.ok() };
            let text = tokio::time::timeout(self.timeout.min(SCRAPE_TIMEOUT), read).await.ok().flatten();
            EndpointMetrics { url: endpoint.as_str().trim_end_matches('/').to_owned(), text }
        });
        futures_util::future::join_all(all).await
    }

    /// Returns one client for each configured gateway URL, so that each node can be queried individually.
    pub(super) fn per_endpoint(&self) -> impl Iterator<Item = Self> + '_ {
        self.endpoints.0.iter().map(|url| Self { endpoints: Endpoints(vec![url.clone()]), ..self.clone() })
    }

    /// Sends `call` to each gateway URL in turn until a node accepts the connection and can handle the request.
    ///
    /// A node that is partitioned from the cluster, for example, may be unable to handle the request. If a request may
    /// already have been applied, it is never sent again.
    async fn send(&self, call: Call) -> Result<reqwest::Response, Failure> {
        if let Some(captured) = self.captured_change.as_ref().filter(|_| call.method != Method::GET) {
            let path: String = call.path.iter().map(|part| format!("/{}", part.replace('%', "%25"))).collect();
            captured
                .get_or_init(|| serde_json::json!({ "method": call.method.as_str(), "path": path, "body": call.body }));
            return Err(Failure::rejected("Nothing was changed.".to_owned()));
        }
        let key = self.admin_key.as_deref().ok_or_else(|| {
            let message =
                "An admin key is required. Pass `--admin-key`, set `TOKLIGENCE_ADMIN_KEY`, or run `gateway login`.";
            Failure::NotAllowed(message.to_owned())
        })?;
        let mut last = String::new();
        let mut unavailable = None;
        for endpoint in &self.endpoints.0 {
            let mut request = self.http.request(call.method.clone(), call.url(endpoint)).bearer_auth(key);
            if let Some(body) = &call.body {
                request = request.json(body);
            }
            if let Some(bytes) = &call.bytes {
                request = request.body(bytes.clone());
            }
            let request = call.headers.iter().fold(request, |request, (name, value)| request.header(*name, value));
            match request.send().await {
                Ok(response) if response.status().is_success() => return Ok(response),
                Ok(response) => {
                    let status = response.status().as_u16();
                    let failure = Failure::from_response(status, &response.text().await.unwrap_or_default());
                    if !matches!(failure, Failure::NoQuorum(_)) {
                        return Err(failure);
                    }
                    unavailable.get_or_insert(failure);
                }
                Err(error) if error.is_connect() => last = root_cause(&error),
                Err(error) => return Err(interrupted_error(call.is_mutating(), &error)),
            }
        }
        if let Some(failure) = unavailable {
            return Err(failure);
        }
        let shown = self.endpoints.display();
        Err(Failure::Unreachable(format!(
            "Could not connect to the gateway at {shown}: {last}. Check that it is running, or use `--endpoint` to \
             specify another address."
        )))
    }
}

fn decode<R: DeserializeOwned>(json: Value) -> Result<Response<R>, Failure> {
    json.try_into().map_err(|error| Failure::unexpected_response(&error))
}

fn timeout_error(after: Duration, writes: bool) -> Failure {
    let message = format!(
        "The request timed out after {}.",
        base::format::duration(after.as_micros().try_into().unwrap_or(u64::MAX))
    );
    if writes {
        return Failure::OutcomeUnknown(format!("{message} {CHECK_FIRST}"));
    }
    Failure::Unreachable(format!("{message} Use `--timeout` to wait longer."))
}

fn interrupted_error(writes: bool, error: &reqwest::Error) -> Failure {
    let message = format!("The connection to the gateway was interrupted: {}.", root_cause(error));
    if writes { Failure::OutcomeUnknown(format!("{message} {CHECK_FIRST}")) } else { Failure::Unreachable(message) }
}

/// Returns the innermost cause of an error, which is the part that users can act on.
fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_gateway_on_this_machine_gets_the_dev_key() {
        for (text, loopback) in [
            ("http://127.0.0.1:8081", true),
            ("http://localhost:1", true),
            ("http://[::1]:1", true),
            ("http://10.0.0.1:8081", false),
            ("https://localhost.example.com", false),
        ] {
            assert_eq!(is_loopback(&Url::parse(text).unwrap()), loopback, "{text}");
        }
    }

    #[test]
    fn an_invalid_endpoint_is_a_usage_error() {
        assert_eq!(Endpoints::parse("127.0.0.1:8081").unwrap_err().exit_code(), 2);
        assert_eq!(Endpoints::parse("http://a,http://b").unwrap().0.len(), 2);
    }

    #[test]
    fn names_are_escaped_in_paths_and_queries() {
        let call = Call::get(&["pools", "a/b *"]).query("from", Some("x&y")).query("to", None::<&str>);
        let url = call.url(&Url::parse("http://h/base/").unwrap());
        assert_eq!(url.as_str(), "http://h/base/api/v1/admin/pools/a%2Fb%20*?from=x%26y");
    }

    #[test]
    fn a_post_that_only_reads_is_not_reported_as_a_change() {
        assert!(!Call::post(&["firewall", "test"], &"text").is_mutating());
        assert!(Call::post(&["firewall", "undo"], &()).is_mutating());
        assert!(Call::delete(&["keys", "preview"]).is_mutating());
    }

    #[tokio::test]
    async fn no_server_is_unreachable_and_a_missing_key_is_not_allowed() {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let endpoints = Endpoints::parse("http://127.0.0.1:9").unwrap();
        let client = Client::new(endpoints.clone(), Some("k".into()), Duration::from_secs(5)).unwrap();
        let failure = client.call_json::<serde_json::Value>(Call::get(&["keys"])).await.unwrap_err();
        assert_eq!(failure.exit_code(), 4, "{failure}");
        let client = Client::new(endpoints, None, Duration::from_secs(5)).unwrap();
        assert_eq!(client.call_json::<serde_json::Value>(Call::get(&["keys"])).await.unwrap_err().exit_code(), 7);
    }
}
