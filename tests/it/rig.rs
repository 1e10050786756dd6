//! Shared test fixtures: a gateway in front of a scripted upstream, requests of a known size, and functions that wait
//! for a condition.

use reqwest::Method;
use serde_json::Value;
use std::io::Write;
use std::panic::Location;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use support::client::chat_body;
use support::clock;
use support::{ChatReply, GatewayClient, TestApp, TestAppBuilder, Upstream};
use tokio::task::JoinHandle;

pub(crate) const GATEWAYD: &str = concat!(env!("PROGRAMS"), "/gatewayd");
/// The time that a test waits for something before it fails.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The tokens that a request with one user message costs in addition to its text, with the `bytes` tokenizer.
const FRAME_TOKENS: usize = 12;

/// Returns a builder for a gateway that has no pools yet.
pub(crate) fn app() -> TestAppBuilder {
    TestApp::builder(GATEWAYD)
}

/// Returns the number of input tokens of a request built by [`sized_body`].
pub(crate) fn prompt_tokens(text: &str) -> u64 {
    (text.len() + FRAME_TOKENS) as u64
}

/// Builds a request that reserves exactly `tokens` in a pool whose tokenizer is `bytes`.
pub(crate) fn sized_body(model: &str, text: &str, tokens: u64) -> Value {
    chat_body(model, text, tokens - prompt_tokens(text))
}

/// A request in flight.
pub(crate) type Pending = JoinHandle<ChatReply>;

/// Sends a request in the background.
pub(crate) fn spawn_chat(client: &GatewayClient, body: Value, headers: &[(&'static str, String)]) -> Pending {
    let client = client.clone();
    let headers = headers.to_vec();
    tokio::spawn(async move {
        let headers: Vec<(&str, &str)> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        client.chat_with(&body, &headers).await.unwrap()
    })
}

/// Sends a request with the given priority in the background.
pub(crate) fn spawn_chat_at_priority(client: &GatewayClient, priority: u8, body: Value) -> Pending {
    spawn_chat(client, body, &[("x-tokligence-priority", priority.to_string())])
}

/// Waits for every response, and returns the responses in request order.
pub(crate) async fn join_replies(pending: Vec<Pending>) -> Vec<ChatReply> {
    let mut replies = Vec::new();
    for reply in pending {
        replies.push(reply.await.unwrap());
    }
    replies
}

/// Waits until exactly `count` requests are queued.
pub(crate) async fn wait_for_queued(client: &GatewayClient, count: usize) {
    let condition = |metrics: &support::Metrics| metrics.sum("tokligence_scheduling_queue_depth", &[]) == count as f64;
    client.metrics_until(TEST_TIMEOUT, condition).await.unwrap();
}

/// Returns the usage of a pool's limit, as an absolute value and as a fraction of the limit.
pub(crate) fn usage(metrics: &support::Metrics, dimension: &str, model: &str) -> (f64, f64) {
    let labels = [("dimension", dimension), ("model", model)];
    let value = |name| metrics.get(name, &labels).unwrap_or_else(|| panic!("no {name} of {dimension} {model}"));
    (value("tokligence_capacity_usage"), value("tokligence_capacity_utilization"))
}

/// Waits until no pool has capacity in use and no request is queued.
pub(crate) async fn wait_until_idle(client: &GatewayClient) {
    let condition = |metrics: &support::Metrics| {
        let taken = metrics.sum("tokligence_capacity_usage", &[]);
        let waiting = metrics.sum("tokligence_scheduling_queue_depth", &[]);
        taken == 0.0 && waiting == 0.0 && metrics.sum("tokligence_requests_in_flight", &[]) == 0.0
    };
    client.metrics_until(TEST_TIMEOUT, condition).await.unwrap();
}

/// Returns the text of every request that reached the upstream, in order of arrival.
pub(crate) fn upstream_prompts(upstream: &Upstream) -> Vec<String> {
    let text = |call: &support::Call| call.json()["messages"][0]["content"].as_str().unwrap_or_default().to_owned();
    upstream.calls().iter().map(text).collect()
}

/// Creates a key and returns a client that uses it.
pub(crate) async fn client_with(app: &TestApp, fields: Value) -> GatewayClient {
    let key = app.client.create_key(&fields).await.unwrap();
    app.client.with_key(&key)
}

/// Waits until `condition` returns true. On a timeout, the panic names the line that waited.
#[track_caller]
pub(crate) fn wait_until(condition: impl AsyncFn() -> bool) -> impl Future<Output = ()> {
    let caller = Location::caller();
    async move {
        let wait = async {
            while !condition().await {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let result = tokio::time::timeout(TEST_TIMEOUT, wait).await;
        assert!(result.is_ok(), "timed out waiting for the condition at {caller}");
    }
}

/// Waits until there are at least `count` usage records, and returns all of them.
pub(crate) async fn usage_rows(client: &GatewayClient, count: usize) -> Vec<Value> {
    let read = async {
        loop {
            let rows = all_rows(client).await;
            if rows.len() >= count {
                return rows;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, read)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting for {count} usage records"))
}

pub(crate) async fn all_rows(client: &GatewayClient) -> Vec<Value> {
    let (status, rows) = client.admin(Method::GET, "/usage?format=json", None).await.unwrap();
    assert_eq!(status, 200, "{rows}");
    rows.as_array().cloned().unwrap_or_default()
}

/// Returns the ID of the request that a usage record belongs to, without the number of the attempt.
pub(crate) fn request_id_of(row: &Value) -> &str {
    row["request_id"].as_str().unwrap().split('.').next().unwrap()
}

/// Waits for the usage record of a request and returns it.
pub(crate) async fn usage_row_for(client: &GatewayClient, request_id: &str) -> Value {
    let read = async {
        loop {
            let found = all_rows(client).await.into_iter().find(|row| request_id_of(row) == request_id);
            match found {
                Some(row) => return row,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, read).await.unwrap_or_else(|_| panic!("no usage record for {request_id}"))
}

/// Asserts that a response is an OpenAI rate limit error with the right code and with `Retry-After` headers.
pub(crate) fn assert_rate_limited(reply: &ChatReply) {
    assert_eq!((reply.status, reply.error_code().as_str()), (429, "rate_limit_exceeded"), "{}", reply.json());
    let seconds: u64 = reply.header("retry-after").parse().unwrap();
    let millis: u64 = reply.header("retry-after-ms").parse().unwrap();
    assert!(seconds >= 1 && millis >= 1 && millis <= seconds * 1_000, "{seconds} s, {millis} ms");
    assert_eq!(reply.header("x-should-retry"), "");
}

/// A monitor of how late this process's timers fire, which is the delay that machine load adds to every measured
/// duration.
pub(crate) struct TimerLagMonitor {
    max_lag_us: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl TimerLagMonitor {
    pub(crate) fn start() -> Self {
        let worst_us = Arc::new(AtomicU64::new(0));
        let seen = worst_us.clone();
        let watch = tokio::spawn(async move {
            const STEP: Duration = Duration::from_millis(5);
            loop {
                let started_us = clock::boot_us();
                tokio::time::sleep(STEP).await;
                let late = clock::elapsed_since(started_us).saturating_sub(STEP);
                seen.fetch_max(u64::try_from(late.as_micros()).unwrap(), Ordering::Relaxed);
            }
        });
        Self { max_lag_us: worst_us, task: watch }
    }

    pub(crate) fn max_lag(&self) -> Duration {
        Duration::from_micros(self.max_lag_us.load(Ordering::Relaxed))
    }
}

impl Drop for TimerLagMonitor {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Returns whether the tests run as benchmarks, as they do in `make bench-timing`: one at a time, on an idle machine.
pub(crate) fn has_speed_aims() -> bool {
    std::env::var_os("SPEED_AIMS").is_some()
}

/// Checks a bound that a busy machine can miss, but only if the test runs as a benchmark. Never use this function for a
/// safety property, such as a limit, a balance or an order.
#[track_caller]
pub(crate) fn speed_aim(is_met: bool, measured: impl std::fmt::Debug) {
    assert!(is_met || !has_speed_aims(), "a speed aim was missed: {measured:?}");
}

/// Prints a measured value in the test's output.
pub(crate) fn report(text: &str) {
    // Ignore the error, because stderr may have no reader.
    let _ = writeln!(std::io::stderr(), "measured: {text}");
}
