//! One pool: an upstream behind a model, and its limits.

use super::{Auth, CachedInput, DeploymentType, HeaderPattern, Replicas, Secret, address};
use dialects::Family;
use dialects::tokens::Tokenizer;
use dialects::vendor::Vendor;
use ledger::model::{BucketLimit, DegradedMode, PoolLimits, Rate};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// `[provider.local."MODEL"]`: one pool. In every number, 0 means unlimited or "derive it".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Pool {
    /// What the upstream speaks.
    pub dialect: Dialect,
    /// Which of OpenAI's two APIs it has, where it speaks OpenAI's dialect.
    pub api: Api,
    /// Where the upstream is, up to and with its version: `http://127.0.0.1:9999/v1`.
    pub base_url: String,
    /// The key that the upstream wants.
    pub api_key: Secret,
    /// The cloud that it is at, which is shown the machine's identity where there is no `api_key`.
    pub auth: Auth,
    /// Where it is: a region of its cloud, or any word, as `eu`.
    pub region: String,
    /// Its project at Google; empty: that of the identity.
    pub project: String,
    /// The name of its resource at Azure.
    pub resource: String,
    /// Whom the machine acts as: a service account of Google, the client id of an identity of Azure, or a role of AWS.
    pub role: String,
    /// How far its deployment sends requests on.
    pub deployment_type: DeploymentType,
    /// The account that the key belongs to, where several targets are of one; empty: unknown.
    pub account: String,
    /// The model's name at the upstream; empty: the name that was asked for.
    pub upstream_model: String,
    /// Tokens each second.
    pub max_tokens_per_sec: u64,
    /// Tokens each minute; one of the two.
    pub max_tokens_per_min: u64,
    /// Tokens of prompts each minute, where the provider limits these apart. So many may come at once.
    pub max_input_tokens_per_min: u64,
    /// Tokens of answers each minute, as above.
    pub max_output_tokens_per_min: u64,
    /// How much a token of a prompt counts in all these limits that the provider reads out of its cache, in percent; `auto`: as its vendor
    /// counts, Anthropic 0 and others 100.
    pub cached_input_percent: CachedInput,
    /// Requests each second.
    pub max_rps: u64,
    /// Requests each minute; one of the two.
    pub max_rpm: u64,
    /// Requests in flight.
    pub max_concurrent: u64,
    /// Tokens that may be saved up; 0: four seconds of rate.
    pub burst_tokens: u64,
    /// Requests that may be saved up; 0: one second of rate, and five of one by the minute.
    pub burst_requests: u64,
    /// Tokens of prompt and answer together.
    pub max_context_length: u64,
    /// The output cap of a request that names none; 0: the model writes as much as it likes.
    pub default_max_tokens: u64,
    /// How prompts are counted before the upstream counts them.
    pub tokenizer: Tokenizer,
    /// Which prompts Anthropic is asked to keep in its cache, where the client says nothing about that.
    pub cache: Cache,
    /// What its model takes of requests, where the gateway's table says otherwise: lines of that table.
    pub takes: Vec<String>,
    /// Headers of clients that go on to it beside those of its dialect: `X-Title`, `Helicone-*`.
    pub client_headers: Vec<HeaderPattern>,
    /// The field that carries the output cap when the client used none.
    pub max_tokens_field: MaxTokensField,
    /// The longest time one request may take at the upstream; 0: ten minutes, and a stream as long as events come.
    pub max_request_ms: u64,
    /// Other models, tried in order when this one fails.
    pub fallback: Vec<String>,
    /// The model for prompts over `max_context_length`; empty: they are refused.
    pub larger_model: String,
    /// What happens without contact to a majority of the nodes.
    pub degraded_mode: PoolMode,
    /// Replicas of the upstream that come and go.
    pub replicas: Replicas,
    /// Several upstreams instead of one.
    pub targets: Vec<Target>,
}

impl Default for Pool {
    fn default() -> Self {
        Self {
            dialect: Dialect::Openai,
            api: Api::Chat,
            base_url: String::new(),
            api_key: Secret::default(),
            auth: Auth::Key,
            region: String::new(),
            project: String::new(),
            resource: String::new(),
            role: String::new(),
            deployment_type: DeploymentType::Auto,
            account: String::new(),
            upstream_model: String::new(),
            max_tokens_per_sec: 0,
            max_tokens_per_min: 0,
            max_input_tokens_per_min: 0,
            max_output_tokens_per_min: 0,
            cached_input_percent: CachedInput::Auto,
            max_rps: 0,
            max_rpm: 0,
            max_concurrent: 0,
            burst_tokens: 0,
            burst_requests: 0,
            max_context_length: 0,
            default_max_tokens: 0,
            tokenizer: Tokenizer::Auto,
            cache: Cache::Auto,
            takes: Vec::new(),
            client_headers: Vec::new(),
            max_tokens_field: MaxTokensField::MaxTokens,
            max_request_ms: 0,
            fallback: Vec::new(),
            larger_model: String::new(),
            degraded_mode: PoolMode::Inherit,
            replicas: Replicas::default(),
            targets: Vec::new(),
        }
    }
}

/// What an upstream speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dialect {
    /// OpenAI's, at any base URL.
    #[default]
    Openai,
    /// Anthropic's.
    Anthropic,
    /// Gemini's.
    Gemini,
    /// The built-in upstream that answers by itself.
    Loopback,
    /// Whoever the marketplace finds.
    Marketplace,
}

impl Dialect {
    /// Whose clients speak so, and what the gateway's own upstreams speak.
    pub fn family(self) -> Family {
        match self {
            Self::Openai | Self::Loopback | Self::Marketplace => Family::Openai,
            Self::Anthropic => Family::Anthropic,
            Self::Gemini => Family::Gemini,
        }
    }

    /// That of a vendor.
    pub fn of(family: Family) -> Self {
        match family {
            Family::Openai => Self::Openai,
            Family::Anthropic => Self::Anthropic,
            Family::Gemini => Self::Gemini,
        }
    }

    /// What is particular to its vendor; none where a target has no address.
    pub fn vendor(self) -> Option<&'static Vendor> {
        (!matches!(self, Self::Loopback | Self::Marketplace)).then(|| self.family().vendor())
    }

    /// As the configuration has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Loopback => "loopback",
            Self::Marketplace => "marketplace",
            vendors => vendors.family().vendor().name,
        }
    }
}

/// Which of OpenAI's two APIs an upstream has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Api {
    /// Chat completions, as every compatible server.
    #[default]
    Chat,
    /// Both; each client's requests go to its own, others to chat completions.
    Both,
    /// Responses only.
    Responses,
}

/// Which prompts Anthropic is asked to keep in its cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cache {
    /// Those that are likely to be read again.
    #[default]
    Auto,
    /// None.
    Off,
    /// All.
    Always,
}

/// The field that carries the output cap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaxTokensField {
    /// `max_tokens`, which every server knows.
    #[default]
    MaxTokens,
    /// `max_completion_tokens`, which OpenAI's reasoning models insist on.
    MaxCompletionTokens,
}

/// What happens to one pool without contact to a majority of the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PoolMode {
    /// As `scheduling.degraded_mode` says.
    #[default]
    Inherit,
    /// Requests are refused with 503.
    FailClosed,
    /// Each node serves its own share of the limits, exactly.
    FairShare,
    /// Everything is served, unbounded, with an alarm.
    FailOpen,
}

impl PoolMode {
    /// The pool's own mode, or else the one that it takes over.
    pub fn or(self, inherited: DegradedMode) -> DegradedMode {
        match self {
            Self::Inherit => inherited,
            Self::FailClosed => DegradedMode::FailClosed,
            Self::FairShare => DegradedMode::FairShare,
            Self::FailOpen => DegradedMode::FailOpen,
        }
    }
}

/// `[[provider.local."MODEL".targets]]`: one of several upstreams of a pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Target {
    /// Its name in headers and metrics.
    pub name: String,
    /// What it speaks.
    pub dialect: Dialect,
    /// Which of OpenAI's two APIs it has, where it speaks OpenAI's dialect.
    pub api: Api,
    /// Where it is.
    pub base_url: String,
    /// The key that it wants.
    pub api_key: Secret,
    /// The cloud that it is at, which is shown the machine's identity where there is no `api_key`.
    pub auth: Auth,
    /// Where it is: a region of its cloud, or any word, as `eu`.
    pub region: String,
    /// Its project at Google; empty: that of the identity.
    pub project: String,
    /// The name of its resource at Azure.
    pub resource: String,
    /// Whom the machine acts as: a service account of Google, the client id of an identity of Azure, or a role of AWS.
    pub role: String,
    /// How far its deployment sends requests on.
    pub deployment_type: DeploymentType,
    /// The account that the key belongs to; as for a pool.
    pub account: String,
    /// The model's name there; empty: the name that was asked for.
    pub upstream_model: String,
    /// Its share among the targets.
    pub weight: u32,
    /// What its model takes of requests; as for a pool.
    pub takes: Vec<String>,
    /// Headers of clients that go on to it beside those of its dialect: `X-Title`, `Helicone-*`.
    pub client_headers: Vec<HeaderPattern>,
    /// The field that carries the output cap when the client used none.
    pub max_tokens_field: MaxTokensField,
    /// Tokens each second, beside the limits of the pool; the others are as there.
    pub max_tokens_per_sec: u64,
    /// Tokens each minute; one of the two.
    pub max_tokens_per_min: u64,
    /// Tokens of prompts each minute; as for a pool.
    pub max_input_tokens_per_min: u64,
    /// Tokens of answers each minute; as for a pool.
    pub max_output_tokens_per_min: u64,
    /// How much a token counts that its provider reads out of its cache; as for a pool.
    pub cached_input_percent: CachedInput,
    /// Requests each second.
    pub max_rps: u64,
    /// Requests each minute; one of the two.
    pub max_rpm: u64,
    /// Requests in flight.
    pub max_concurrent: u64,
    /// Tokens that may be saved up; 0: four seconds of rate.
    pub burst_tokens: u64,
    /// Requests that may be saved up; 0: one second of rate, and five of one by the minute.
    pub burst_requests: u64,
}

impl Default for Target {
    fn default() -> Self {
        Self {
            name: String::new(),
            dialect: Dialect::Openai,
            api: Api::Chat,
            base_url: String::new(),
            api_key: Secret::default(),
            auth: Auth::Key,
            region: String::new(),
            project: String::new(),
            resource: String::new(),
            role: String::new(),
            deployment_type: DeploymentType::Auto,
            account: String::new(),
            upstream_model: String::new(),
            weight: 1,
            takes: Vec::new(),
            client_headers: Vec::new(),
            max_tokens_field: MaxTokensField::MaxTokens,
            max_tokens_per_sec: 0,
            max_tokens_per_min: 0,
            max_input_tokens_per_min: 0,
            max_output_tokens_per_min: 0,
            cached_input_percent: CachedInput::Auto,
            max_rps: 0,
            max_rpm: 0,
            max_concurrent: 0,
            burst_tokens: 0,
            burst_requests: 0,
        }
    }
}

impl Target {
    /// A pool with the same limits, which mean the same.
    pub(super) fn rates(&self) -> Pool {
        Pool {
            max_tokens_per_sec: self.max_tokens_per_sec,
            max_tokens_per_min: self.max_tokens_per_min,
            max_input_tokens_per_min: self.max_input_tokens_per_min,
            max_output_tokens_per_min: self.max_output_tokens_per_min,
            max_rps: self.max_rps,
            max_rpm: self.max_rpm,
            max_concurrent: self.max_concurrent,
            burst_tokens: self.burst_tokens,
            burst_requests: self.burst_requests,
            ..Pool::default()
        }
    }

    /// Its own limits as the ledger takes them.
    pub fn limits(&self) -> PoolLimits {
        self.rates().limits()
    }

    /// The name under which the ledger knows its limits, if it has any.
    pub fn own_pool(&self, label: &str) -> Option<String> {
        (self.limits() != PoolLimits::default()).then(|| format!("{label}@{}", self.name))
    }
}

impl Pool {
    /// The upstreams of the pool: its `targets`, or the one that it is itself, named like the pool. Each has its base URL, whatever of the
    /// path was written.
    pub fn targets(&self, label: &str) -> Vec<Target> {
        let mut targets = self.written_targets(label);
        for target in &mut targets {
            target.complete(label);
            target.base_url = address::base_url(target.dialect, &target.base_url);
        }
        targets
    }

    pub(super) fn written_targets(&self, label: &str) -> Vec<Target> {
        if self.targets.is_empty() { vec![self.itself(label)] } else { self.targets.clone() }
    }

    fn itself(&self, label: &str) -> Target {
        Target {
            name: label.to_owned(),
            dialect: self.dialect,
            api: self.api,
            base_url: self.base_url.clone(),
            api_key: self.api_key.clone(),
            auth: self.auth,
            region: self.region.clone(),
            project: self.project.clone(),
            resource: self.resource.clone(),
            role: self.role.clone(),
            deployment_type: self.deployment_type,
            account: self.account.clone(),
            upstream_model: self.upstream_model.clone(),
            max_tokens_field: self.max_tokens_field,
            cached_input_percent: self.cached_input_percent,
            takes: self.takes.clone(),
            client_headers: self.client_headers.clone(),
            ..Target::default()
        }
    }

    /// The longest time that one request may take, but for a stream that goes on.
    pub fn request_max(&self) -> Duration {
        Duration::from_millis(if self.max_request_ms == 0 { 600_000 } else { self.max_request_ms })
    }

    /// The limits as the ledger takes them.
    pub fn limits(&self) -> PoolLimits {
        let tokens = rate(self.max_tokens_per_sec, self.max_tokens_per_min);
        let requests = rate(self.max_rps, self.max_rpm);
        let of_provider = |units: u64| (units > 0).then(|| BucketLimit { rate: Rate::per_min(units), burst: units });
        PoolLimits {
            tokens: tokens.map(|rate| BucketLimit { rate, burst: chosen(self.burst_tokens, || rate.burst(4)) }),
            requests: requests
                .map(|rate| BucketLimit { rate, burst: chosen(self.burst_requests, || rate.burst_of_requests()) }),
            concurrent: (self.max_concurrent > 0).then_some(self.max_concurrent),
            input_tokens: of_provider(self.max_input_tokens_per_min),
            output_tokens: of_provider(self.max_output_tokens_per_min),
        }
    }
}

fn rate(per_sec: u64, per_min: u64) -> Option<Rate> {
    match (per_sec, per_min) {
        (0, 0) => None,
        (0, per_min) => Some(Rate::per_min(per_min)),
        (per_sec, _) => Some(Rate::per_sec(per_sec)),
    }
}

fn chosen(configured: u64, default: impl FnOnce() -> u64) -> u64 {
    if configured > 0 { configured } else { default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_without_limits_is_unlimited() {
        assert_eq!(Pool::default().limits(), PoolLimits::default());
    }

    #[test]
    fn bursts_default_to_four_seconds_of_tokens_and_to_what_a_page_asks() {
        let limits = Pool { max_tokens_per_sec: 1_000, max_rpm: 30, max_concurrent: 7, ..Pool::default() }.limits();
        assert_eq!(limits.tokens, Some(BucketLimit { rate: Rate::per_sec(1_000), burst: 4_000 }));
        assert_eq!(limits.requests, Some(BucketLimit { rate: Rate::per_min(30), burst: 5 }));
        for (pool, burst) in [
            (Pool { max_rpm: 3, ..Pool::default() }, 3),
            (Pool { max_rpm: 600, ..Pool::default() }, 10),
            (Pool { max_rps: 1, ..Pool::default() }, 1),
            (Pool { max_rpm: 60, burst_requests: 1, ..Pool::default() }, 1),
        ] {
            assert_eq!(pool.limits().requests.map(|limit| limit.burst), Some(burst));
        }
        assert_eq!(limits.concurrent, Some(7));
        let limits = Pool { max_tokens_per_min: 600, burst_tokens: 5, ..Pool::default() }.limits();
        assert_eq!(limits.tokens, Some(BucketLimit { rate: Rate::per_min(600), burst: 5 }));
    }
}
