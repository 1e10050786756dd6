//! A client for the marketplace's JSON API.

use crate::resources::memory::read_document;
use http::Method;
use serde_json::Value;
use std::time::Duration;

/// The path of supplier discovery. A repeated request is safe, because it tops up the same passes to the same amount.
pub(super) const DISCOVERY_PATH: &str = "/v1/marketplace/discover";

/// The timeout for ordinary marketplace API calls. It is short because a client request may be waiting for the result.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for submitting usage reports to the marketplace. It can be long because no client request waits for the
/// call, and a timeout would force the whole batch to be sent again.
const USAGE_REPORT_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum size of a marketplace response.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The reason that a marketplace call returned no usable response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MarketplaceError {
    /// The marketplace is unreachable or failing.
    #[error("the marketplace is unreachable: {0}")]
    Unavailable(String),
    /// The marketplace rejected the request.
    #[error("the marketplace rejected the request: {0}")]
    Rejected(String),
}

/// An HTTP client for the marketplace.
#[derive(Clone)]
pub(super) struct MarketplaceClient {
    http: reqwest::Client,
    base_url: String,
    key: String,
}

impl std::fmt::Debug for MarketplaceClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Service")
            .field("base_url", &gateway_config::redact::url(&self.base_url))
            .finish_non_exhaustive()
    }
}

impl MarketplaceClient {
    /// Creates a client that authenticates with the account's API key.
    pub(super) fn new(base_url: &str, key: &str) -> Result<Self, String> {
        let tls = net::tls::config().map_err(|error| error.to_string())?;
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls);
        let http = http.redirect(reqwest::redirect::Policy::none()).build().map_err(|error| error.to_string())?;
        Ok(Self { http, base_url: base_url.trim_end_matches('/').to_owned(), key: key.trim().to_owned() })
    }

    /// Sends a request and returns the parsed response.
    pub(super) async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, MarketplaceError> {
        self.request_with_timeout(RESPONSE_TIMEOUT, method, path, body).await
    }

    /// Submits usage reports for billing.
    pub(super) async fn send_reports(&self, rows: &Value) -> Result<Value, MarketplaceError> {
        self.request_with_timeout(USAGE_REPORT_TIMEOUT, Method::POST, "/v1/marketplace/usage", Some(rows)).await
    }

    async fn request_with_timeout(
        &self,
        timeout: Duration,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, MarketplaceError> {
        let is_repeatable = method.is_idempotent() || path == DISCOVERY_PATH;
        let mut request = self.http.request(method, format!("{}{path}", self.base_url)).timeout(timeout);
        if !self.key.is_empty() {
            request = request.bearer_auth(&self.key);
        }
        if let Some(body) = body {
            request = request.json(body);
        }
        let unavailable = |error: reqwest::Error| MarketplaceError::Unavailable(net::root_cause(&error.without_url()));
        let copy = is_repeatable.then(|| request.try_clone()).flatten();
        let response = match (request.send().await, copy) {
            // A marketplace instance that stops closes its idle connections, and another instance can serve the request.
            (Err(error), Some(copy)) if !error.is_connect() && !error.is_timeout() => copy.send().await,
            (outcome, _) => outcome,
        };
        let response = response.map_err(unavailable)?;
        let status = response.status();
        let read = read_document(response, RESPONSE_BYTES_MAX).await;
        let read = read.map_err(|cause| MarketplaceError::Unavailable(format!("the response {cause}")))?;
        let parsed: Value = serde_json::from_slice(&read).unwrap_or_default();
        let message = || {
            let message =
                parsed["error"]["message"].as_str().map(|text| text.chars().filter(|c| !c.is_control()).take(300));
            message.map_or_else(|| format!("HTTP status {}", status.as_u16()), Iterator::collect)
        };
        match status.as_u16() {
            200..=299 => Ok(parsed),
            400..=499 if status.as_u16() != 429 => Err(MarketplaceError::Rejected(message())),
            _ => Err(MarketplaceError::Unavailable(message())),
        }
    }
}
