//! How upstreams are called, over all pools.

use super::Secret;
use serde::{Deserialize, Serialize};

/// `[upstream]`: how upstreams are called.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Upstream {
    /// The proxy through which providers behind TLS are called: a URL, `none`, or empty for that of the environment.
    pub proxy: Secret,
    /// What tokens of Azure are asked for.
    pub azure_scope: String,
    /// How long a connection may take to open.
    pub connect_timeout_ms: u64,
    /// How long an upstream may take until its first byte.
    pub first_byte_timeout_ms: u64,
    /// How long a stream may stay silent.
    pub idle_timeout_ms: u64,
    /// After how much silence the client of a stream gets a ping, so that it does not give up.
    pub ping_interval_ms: u64,
    /// Further calls, to other targets of a pool, after a failure before the first byte.
    pub retries_max: u32,
    /// Of those, calls to a target that has failed already, once no other is left.
    pub same_target_retries_max: u32,
    /// The longest wait before the first retry of the same target; it doubles with each. The wait is a random part of it.
    pub retry_backoff_ms: u64,
    /// The most that it grows to.
    pub retry_backoff_ms_max: u64,
    /// Retries over time, in percent of a pool's requests.
    pub retry_budget_percent: u32,
    /// The largest answer that is not streamed.
    pub max_response_bytes: usize,
    /// The largest single event of a stream.
    pub max_event_bytes: usize,
    /// How long a permit stays taken after a call was broken off, unless the upstream confirms the close earlier.
    pub cancel_grace_ms: u64,
    /// Idle connections kept per host.
    pub pool_idle_connections: usize,
    /// How long an idle connection is kept.
    pub pool_idle_timeout_ms: u64,
}

impl Default for Upstream {
    fn default() -> Self {
        Self {
            proxy: Secret::default(),
            azure_scope: "https://ai.azure.com/.default".to_owned(),
            connect_timeout_ms: 5_000,
            // OpenAI's and Anthropic's SDKs wait 600 s for an answer: what comes before that reaches somebody.
            first_byte_timeout_ms: 590_000,
            idle_timeout_ms: 300_000,
            ping_interval_ms: 15_000,
            retries_max: 2,
            same_target_retries_max: 0,
            retry_backoff_ms: 100,
            retry_backoff_ms_max: 2_000,
            retry_budget_percent: 20,
            max_response_bytes: 64 << 20,
            max_event_bytes: 64 << 20,
            cancel_grace_ms: 1_000,
            pool_idle_connections: 1_024,
            pool_idle_timeout_ms: 60_000,
        }
    }
}
