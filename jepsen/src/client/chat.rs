//! A client for streaming and non-streaming chat completions.

use crate::clock;
use crate::db::{FAILS_HEADER, Node, OP_HEADER, PROMPT_TOKENS};
use crate::fabric::ExternalLinks;
use crate::history::{Chat, ChatResponse, Outcome, Value};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The timeout for a chat request. It is longer than the maximum queue time plus the upstream's response time. A
/// request that times out has an unknown outcome.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The delay before retrying a request that reads an API key's remaining quota, after it was rate limited. The delay
/// lets the key's rate limit partly refill.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The response header that reports the mode of a node that cannot reach a majority.
const DEGRADED_HEADER: &str = "x-tokligence-degraded";

/// The request header that identifies the session. The harness sends the API key's name as the session name, so each
/// key has one session.
const SESSION_HEADER: &str = "x-tokligence-session";

/// The number of tokens that the gateway counts as framing overhead for a chat message, in addition to the message's
/// text.
const FRAME_TOKENS: u64 = 12;

/// The token count of the minimal chat request that is sent only to read the remaining quota from the response headers:
/// the standard prompt plus one output token.
pub(crate) const PROBE_TOKENS: u64 = PROMPT_TOKENS + 1;

/// The initial size, in tokens, of each quota (called a purse) in the quota linearizability workload.
pub(crate) const PURSE_TOKENS: u64 = 1_500;

/// The number of tokens that each request in the quota linearizability workload reserves from its quota and then uses.
pub(crate) const PURSE_REQUEST_TOKENS: u64 = 100;

/// The number of output tokens in each request of the quota linearizability workload: the request's total tokens minus
/// its prompt tokens.
pub(crate) const PURSE_OUTPUT_TOKENS: u64 = PURSE_REQUEST_TOKENS - PROMPT_TOKENS;

/// A client for the inference routes.
#[derive(Clone, Debug)]
pub(crate) struct ChatClient {
    http: reqwest::Client,
    /// The simulated network links that add delay and TLS to this client's requests, or `None` if the client always
    /// connects to nodes directly.
    links: Option<Arc<ExternalLinks>>,
}

impl ChatClient {
    /// Creates a client with its own connection pool.
    pub(crate) fn new() -> anyhow::Result<Self> {
        Ok(Self { http: super::http()?, links: None })
    }

    /// Creates a client that sends its chat requests through `links`, which apply the test run's simulated network
    /// delay and TLS settings.
    pub(crate) fn with_links(links: Arc<ExternalLinks>) -> anyhow::Result<Self> {
        let builder = reqwest::Client::builder().tcp_nodelay(true).no_proxy();
        let http = builder.tls_backend_preconfigured(links.certificates.client.clone()).build()?;
        Ok(Self { http, links: Some(links) })
    }

    /// Reads an API key's remaining quotas and budgets by sending a minimal chat request of [`PROBE_TOKENS`] tokens.
    /// `headers` names the response headers that report the remaining amounts, and their values are returned in the
    /// same order. `name` is the key's name and `key` is its secret.
    ///
    /// The values are `None` if the request is rejected because too little quota remains even for this minimal request.
    ///
    /// # Errors
    /// Returns an error if the response does not show the remaining quota.
    pub(crate) async fn quota_left(
        &self,
        node: &Node,
        (model, headers): (&str, &[&str]),
        (name, key): (&str, &str),
    ) -> anyhow::Result<Vec<Option<u64>>> {
        let messages = json!([{"role": "user", "content": prompt_text(0)}]);
        let body = json!({"model": model, "max_tokens": 1, "messages": messages});
        let until = Instant::now() + REQUEST_TIMEOUT;
        let rejection = loop {
            let request = self
                .http
                .post(format!("http://{}/v1/chat/completions", node.http))
                .bearer_auth(key)
                .header(SESSION_HEADER, name)
                .header("x-bench-output-tokens", 1)
                .json(&body);
            let reply = tokio::time::timeout(REQUEST_TIMEOUT, request.send()).await??;
            let left = |header: &&str| reply.headers().get(*header)?.to_str().ok()?.parse().ok();
            let left: Vec<Option<u64>> = headers.iter().map(left).collect();
            if left.iter().all(Option::is_some) {
                return Ok(left);
            }
            let rejection = format_rejection(reply.status().as_u16(), &reply.bytes().await?);
            // The key may have just exhausted its rate limit.
            if rejection != "429 rate_limit_exceeded" || Instant::now() > until {
                break rejection;
            }
            sleep(RETRY_DELAY).await;
        };
        let is_spent = ["429 insufficient_quota", "402 session_budget_spent"].contains(&rejection.as_str());
        anyhow::ensure!(is_spent, "the response ({rejection}) does not show the remaining quota");
        Ok(vec![None; headers.len()])
    }

    /// Sends a chat request to a node and returns the outcome.
    pub(crate) async fn call(&self, node: &Node, op: u64, chat: &Chat, key: &str) -> Outcome {
        let mut body = json!({
            "model": chat.model, "max_tokens": chat.max_tokens,
            "messages": [{"role": "user", "content": prompt_text(op)}],
        });
        if chat.stream {
            body["stream"] = true.into();
        }
        let origin = self.links.as_ref().and_then(|links| links.client_origin(node.id));
        let origin = origin.unwrap_or_else(|| format!("http://{}", node.http));
        let request = self
            .http
            .post(format!("{origin}/v1/chat/completions"))
            .bearer_auth(key)
            .header(SESSION_HEADER, &chat.key)
            .header(OP_HEADER, op)
            .header("x-bench-output-tokens", chat.output_tokens)
            .header("x-tokligence-priority", u64::from(chat.priority))
            .header(FAILS_HEADER, u64::from(chat.fails))
            .json(&body);
        let exchange = async {
            let reply = request.send().await?;
            let status = reply.status().as_u16();
            let headers = reply.headers().clone();
            Ok::<_, reqwest::Error>((status, headers, reply.bytes().await?))
        };
        let timeout = chat.leaves_ms.map_or(REQUEST_TIMEOUT, Duration::from_millis);
        match tokio::time::timeout(timeout, exchange).await {
            Err(_) if chat.leaves_ms.is_some() => Outcome::Unknown("left".to_owned()),
            Err(_) => Outcome::Unknown("timeout".to_owned()),
            // Nothing was sent.
            Ok(Err(error)) if error.is_connect() => Outcome::Fail("not connected".to_owned()),
            Ok(Err(_)) => Outcome::Unknown("interrupted".to_owned()),
            Ok(Ok((200, headers, body))) => {
                if chat.stream && !body.trim_ascii_end().ends_with(b"data: [DONE]") {
                    return Outcome::Unknown("the stream was truncated".to_owned());
                }
                Outcome::Ok(Value::Chat(response_metadata(&headers)))
            }
            Ok(Ok((status, _, body))) => Outcome::Fail(format_rejection(status, &body)),
        }
    }
}

fn response_metadata(headers: &reqwest::header::HeaderMap) -> ChatResponse {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let scheduled_ms: Option<u64> = text("x-tokligence-scheduled-timestamp").parse().ok();
    // Convert the header's wall clock time to the boot clock that the history uses.
    let wall_ahead_us = clock::wall_us().saturating_sub(clock::boot_us());
    ChatResponse {
        request_id: text("x-request-id").to_owned(),
        wait_ms: text("x-tokligence-queue-wait-ms").parse().unwrap_or(0),
        degraded: headers.contains_key(DEGRADED_HEADER).then(|| text(DEGRADED_HEADER).to_owned()),
        admitted_us: scheduled_ms.map_or(0, |ms| (ms * 1_000).saturating_sub(wall_ahead_us)),
    }
}

/// Formats a rejection as its status and error code, e.g. `429 rate_limit_exceeded`, or as the status alone if there is
/// no code.
fn format_rejection(status: u16, body: &[u8]) -> String {
    let body: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    match body["error"]["code"].as_str() {
        Some(code) => format!("{status} {code}"),
        None => status.to_string(),
    }
}

/// Returns the message text for an operation, padded so that all prompts have the same length.
fn prompt_text(op: u64) -> String {
    let width = usize::try_from(PROMPT_TOKENS - FRAME_TOKENS).unwrap_or(0);
    format!("{op:0width$}")
}
