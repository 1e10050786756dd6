//! A gateway client. It uses an API key for inference, the admin key for admin routes, and no key for metrics.

use crate::clock;
use crate::metrics::Metrics;
use crate::reply::{ChatReply, LiveStream, StreamReply};
use anyhow::Context;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use std::time::Duration;

/// An HTTP client for one node, with one API key and one admin key.
#[derive(Clone, Debug)]
pub struct GatewayClient {
    http: reqwest::Client,
    base_url: String,
    key: String,
    admin_key: String,
}

/// Builds a chat completion request body with a single user message.
pub fn chat_body(model: &str, text: &str, max_tokens: u64) -> Value {
    json!({"model": model, "messages": [{"role": "user", "content": text}], "max_tokens": max_tokens})
}

impl GatewayClient {
    /// Creates a client for the node at `base_url` (`http://ADDR`, without a path).
    ///
    /// # Panics
    /// Panics if the HTTP client cannot be built.
    pub fn new(base_url: &str, key: &str, admin_key: &str) -> Self {
        // Another test in this process may have installed a crypto provider already. Any provider works.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let http = reqwest::Client::builder().tcp_nodelay(true).no_proxy().pool_max_idle_per_host(4096).build();
        Self {
            http: http.expect("the HTTP client's settings are valid"),
            base_url: base_url.trim_end_matches('/').to_owned(),
            key: key.to_owned(),
            admin_key: admin_key.to_owned(),
        }
    }

    /// Returns a client for the same node with a different API key.
    #[must_use]
    pub fn with_key(&self, key: &str) -> Self {
        Self { key: key.to_owned(), ..self.clone() }
    }

    /// Returns the client's API key.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the client's admin key.
    pub fn admin_key(&self) -> &str {
        &self.admin_key
    }

    /// Returns the full URL for `path`.
    pub fn url(&self, path: &str) -> String {
        format!("{}{path}", self.base_url)
    }

    /// Creates a request that is authenticated with the API key. Send it with [`GatewayClient::send`].
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, self.url(path)).bearer_auth(&self.key)
    }

    /// Sends a request and reads the whole response.
    pub async fn send(&self, request: RequestBuilder) -> anyhow::Result<ChatReply> {
        let sent_us = clock::boot_us();
        let response = request.send().await?;
        let status = response.status().as_u16();
        let headers = response.headers().clone();
        let body = response.bytes().await?;
        Ok(ChatReply { status, headers, body, sent_us, ended_us: clock::boot_us() })
    }

    /// Sends a non-streaming chat completion request.
    ///
    /// # Errors
    /// Returns an error if no complete response arrives. An HTTP error status is returned as `Ok`.
    pub async fn chat(&self, body: &Value) -> anyhow::Result<ChatReply> {
        self.chat_with(body, &[]).await
    }

    /// Sends a non-streaming chat completion request with additional headers.
    ///
    /// # Errors
    /// Returns an error if no complete response arrives. An HTTP error status is returned as `Ok`.
    pub async fn chat_with(&self, body: &Value, headers: &[(&str, &str)]) -> anyhow::Result<ChatReply> {
        self.send(self.chat_request(body, headers)).await
    }

    /// Sends a chat completion request with `stream` set and reads the stream to its end.
    pub async fn chat_stream(&self, body: &Value) -> anyhow::Result<StreamReply> {
        Ok(self.open_stream(body, &[]).await?.finish().await)
    }

    /// Sends a chat completion request with `stream` set and returns as soon as the response headers arrive.
    pub async fn open_stream(&self, body: &Value, headers: &[(&str, &str)]) -> anyhow::Result<LiveStream> {
        let mut body = body.clone();
        body["stream"] = Value::Bool(true);
        let request = self.chat_request(&body, headers);
        let sent_us = clock::boot_us();
        let response = request.send().await?;
        Ok(LiveStream::new(response, sent_us))
    }

    /// Sends an admin API request with the admin key. `path` is relative to `/api/v1/admin`.
    ///
    /// # Errors
    /// Returns an error if no complete response arrives. An HTTP error status is returned as `Ok`.
    pub async fn admin(&self, method: Method, path: &str, body: Option<&Value>) -> anyhow::Result<(u16, Value)> {
        let mut request =
            self.http.request(method, self.url(&format!("/api/v1/admin{path}"))).bearer_auth(&self.admin_key);
        if let Some(body) = body {
            request = request.json(body);
        }
        let reply = self.send(request).await?;
        Ok((reply.status, reply.json()))
    }

    /// Creates an API key with the given fields and returns its secret.
    ///
    /// # Errors
    /// Returns an error if the request is rejected or the response contains no key.
    pub async fn create_key(&self, fields: &Value) -> anyhow::Result<String> {
        let (status, reply) = self.admin(Method::POST, "/keys", Some(fields)).await?;
        anyhow::ensure!((200..300).contains(&status), "cannot create a key: {status} {reply}");
        find_key(&reply).with_context(|| format!("no key in {reply}"))
    }

    /// Sets the limits of the pool that serves `model`.
    pub async fn set_pool(&self, model: &str, limits: &Value) -> anyhow::Result<Value> {
        let (status, reply) = self.admin(Method::PUT, &format!("/pools/{model}"), Some(limits)).await?;
        anyhow::ensure!((200..300).contains(&status), "cannot set the pool's limits: {status} {reply}");
        Ok(reply)
    }

    /// Scrapes the metrics.
    pub async fn metrics(&self) -> anyhow::Result<Metrics> {
        let reply = self.send(self.http.get(self.url("/metrics"))).await?;
        Ok(Metrics::parse(&String::from_utf8_lossy(&reply.body)))
    }

    /// Scrapes the metrics until they satisfy `condition`.
    ///
    /// # Errors
    /// Returns an error if the condition is not met within `timeout`.
    pub async fn metrics_until(
        &self,
        timeout: Duration,
        condition: impl Fn(&Metrics) -> bool,
    ) -> anyhow::Result<Metrics> {
        let started_us = clock::boot_us();
        loop {
            let metrics = self.metrics().await?;
            if condition(&metrics) {
                return Ok(metrics);
            }
            anyhow::ensure!(
                clock::elapsed_since(started_us) < timeout,
                "timed out waiting for the metrics: {metrics:?}"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    fn chat_request(&self, body: &Value, headers: &[(&str, &str)]) -> RequestBuilder {
        let request = self.request(Method::POST, "/v1/chat/completions").json(body);
        headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))
    }
}

/// Returns the first string in `value` that looks like an API key.
fn find_key(value: &Value) -> Option<String> {
    match value {
        // The length check excludes the short key prefixes that appear in listings.
        Value::String(text) if text.starts_with("tok_") && text.len() > 32 => Some(text.clone()),
        Value::Array(items) => items.iter().find_map(find_key),
        Value::Object(fields) => fields.values().find_map(find_key),
        _ => None,
    }
}
