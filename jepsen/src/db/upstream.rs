//! Runs the scripted upstream as a separate process, sets its script, and collects the requests that it received.

use super::process::ProcessSpec;
use super::{AddressBlock, Binaries, READY_TIMEOUT};
use crate::history::{Arrival, EventKind, Pool, Recorder};
use anyhow::Context;
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tokio::process::Child;
use tokio::sync::Mutex;

/// The request header that carries the ID of the test operation, so that a request that reaches the upstream can be
/// matched to the client operation that caused it.
pub(crate) const OP_HEADER: &str = "x-jepsen-op";

/// The request header that makes the scripted upstream respond with HTTP 500. It takes effect only for pools that are
/// configured to test circuit breakers (`Pool::breaks`).
pub(crate) const FAILS_HEADER: &str = "x-jepsen-fails";

/// The token count of every prompt that the harness sends. It is predictable because the gateway counts each byte of
/// text as one token in these tests.
pub(crate) const PROMPT_TOKENS: u64 = 24;

/// A handle to the running scripted upstream, a mock LLM provider that records the requests that it receives.
#[derive(Debug)]
pub(crate) struct Upstream {
    /// The address on which the upstream listens.
    pub(crate) address: SocketAddr,
    http: reqwest::Client,
    child: Mutex<Option<Child>>,
    pools: Vec<Pool>,
    /// The lock that serializes calls to `collect_arrivals`, so that the final collection of requests waits for an
    /// earlier one that is still in progress.
    collecting: Mutex<()>,
}

/// A request that the scripted upstream received, as reported by its `/_control/take` endpoint.
#[derive(Debug, Deserialize)]
struct Call {
    model: String,
    arrived_us: u64,
    ended_us: Option<u64>,
    closed_early_at: Option<u64>,
    status: u16,
    prompt_tokens: Option<i64>,
    completion_tokens: Option<i64>,
    emitted_tokens: u64,
    headers: Vec<(String, String)>,
}

impl Upstream {
    /// Starts the mock upstream and loads its script, which is the set of rules that determine its responses.
    pub(super) async fn start(
        binaries: &Binaries,
        dir: &Path,
        addresses: &AddressBlock,
        pools: &[Pool],
    ) -> anyhow::Result<Self> {
        let address = addresses.upstream();
        let file = dir.join("upstream.address");
        let launch = ProcessSpec {
            program: binaries.upstream.clone(),
            args: vec![
                "--listen".into(),
                address.to_string().into(),
                "--address-file".into(),
                file.clone().into_os_string(),
            ],
            log: dir.join("upstream.log"),
            ..ProcessSpec::default()
        };
        let child = launch.spawn()?;
        let wait = async {
            while !file.exists() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(READY_TIMEOUT, wait).await.context("the upstream did not start")?;
        let http = reqwest::Client::builder().no_proxy().build()?;
        let upstream =
            Self { address, http, child: Mutex::new(Some(child)), pools: pools.to_vec(), collecting: Mutex::new(()) };
        upstream.reset_script().await?;
        Ok(upstream)
    }

    /// Makes the upstream respond normally to every request.
    ///
    /// # Errors
    /// Returns an error if the upstream rejects the script.
    pub(crate) async fn reset_script(&self) -> anyhow::Result<()> {
        self.put_script(&build_script(&self.pools, &[])).await
    }

    /// Makes the mock upstream send scripted responses before it resumes responding normally. Each `(count, response)`
    /// pair in `replies` is sent `count` times.
    ///
    /// # Errors
    /// Returns an error if the upstream rejects the script.
    pub(crate) async fn inject_responses(&self, replies: &[(u64, Value)]) -> anyhow::Result<()> {
        self.put_script(&build_script(&self.pools, replies)).await
    }

    async fn put_script(&self, script: &Value) -> anyhow::Result<()> {
        let reply = self.http.put(self.url("script")).json(script).send().await?;
        anyhow::ensure!(reply.status().is_success(), "the upstream rejected the script: {}", reply.text().await?);
        Ok(())
    }

    /// Moves the records of all completed requests from the upstream into the history.
    pub(crate) async fn collect_arrivals(&self, recorder: &Recorder) -> anyhow::Result<()> {
        let _collecting = self.collecting.lock().await;
        let reply = self.http.post(self.url("take")).send().await?.error_for_status()?;
        for call in reply.json::<Vec<Call>>().await? {
            let (at_us, arrival) = call.into_arrival();
            recorder.record_at(at_us, EventKind::Arrival(arrival));
        }
        Ok(())
    }

    /// Returns the number of requests that the mock upstream has received.
    pub(crate) async fn arrival_count(&self) -> anyhow::Result<u64> {
        self.read_counter("requests").await
    }

    /// Returns the number of requests in flight.
    pub(crate) async fn in_flight(&self) -> anyhow::Result<u64> {
        self.read_counter("in_flight").await
    }

    async fn read_counter(&self, counter: &str) -> anyhow::Result<u64> {
        let stats: Value = self.http.get(self.url("stats")).send().await?.error_for_status()?.json().await?;
        stats[counter].as_u64().with_context(|| format!("the upstream's stats have no {counter}"))
    }

    /// Kills the upstream.
    pub(super) async fn teardown(&self) {
        if let Some(mut child) = self.child.lock().await.take() {
            // The process may have exited already.
            let _ = child.kill().await;
        }
    }

    fn url(&self, route: &str) -> String {
        format!("http://{}/_control/{route}", self.address)
    }
}

/// Builds the JSON rules that define how the scripted upstream responds, including each pool's response time. `first`
/// lists `(count, response)` pairs to send before normal responses resume. Output token counts are not in the script,
/// because each request specifies its own.
fn build_script(pools: &[Pool], first: &[(u64, Value)]) -> Value {
    let rule = |pool: &Pool| {
        json!({"model": pool.name, "reply": {
            "spread_ms": pool.answer_ms, "prompt_tokens": PROMPT_TOKENS, "tokens_per_chunk": 20,
        }})
    };
    let first = first.iter().map(|(times, reply)| json!({"times": times, "reply": reply}));
    let breaks = pools.iter().filter(|pool| pool.breaks).flat_map(|pool| {
        let act = json!({"status": {"status": 500, "body": null}});
        let reply = json!({"act": act, "head_delay_ms": pool.answer_ms});
        // The gateway sends a health check only after a failure, so the check must confirm the outage.
        [[FAILS_HEADER, "1"], ["user-agent", "tokligence-health-check"]]
            .map(|header| json!({"model": pool.name, "header": header, "reply": reply}))
    });
    let honest = pools.iter().filter(|pool| pool.honest).map(rule);
    // The first matching rule applies, so the outage rules come first. Otherwise, a health check could get an injected
    // success and close the circuit breaker, which the `probes` checker would report as a violation.
    let rules: Vec<Value> = breaks.chain(honest).chain(first).chain(pools.iter().map(rule)).collect();
    json!({"rules": rules, "otherwise": {"prompt_tokens": PROMPT_TOKENS}})
}

impl Call {
    fn into_arrival(self) -> (u64, Arrival) {
        let op = self.headers.iter().find(|(name, _)| name == OP_HEADER).and_then(|(_, value)| value.parse().ok());
        let tokens = |count: Option<i64>| count.and_then(|count| u64::try_from(count).ok());
        let arrival = Arrival {
            op,
            model: self.model,
            ended_us: self.ended_us,
            closed_early: self.closed_early_at.is_some(),
            status: self.status,
            prompt_tokens: tokens(self.prompt_tokens),
            completion_tokens: tokens(self.completion_tokens),
            emitted_tokens: self.emitted_tokens,
        };
        (self.arrived_us, arrival)
    }
}
