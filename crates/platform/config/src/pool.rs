//! The configuration of a pool, which is one model with the upstreams that serve it and their limits.

use super::{
    Auth, CachedInput, DeploymentType, HeaderPattern, OnDisconnect, ReplicaDiscovery, Replicas, RoutingRule, Secret,
    TargetOrder, address,
};
use ledger::model::{BucketLimit, DegradedMode, PoolLimits, Rate};
use model_types::Family;
use model_types::Tokenizer;
use model_types::vendor::Vendor;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A `[provider.local."MODEL"]` section, which configures the upstreams and limits of one model (internally called a
/// pool). In every numeric setting, 0 means unlimited or selects a derived default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Pool {
    /// The provider preset that supplies the base URL, the API format and the API key variable, e.g. `groq`.
    pub provider: String,
    /// The upstream's API format.
    pub dialect: Dialect,
    /// Whether the upstream supports Chat Completions, the Responses API or both. It applies only to OpenAI's API
    /// format.
    pub api: Api,
    /// The upstream's base URL, including the API version, e.g. `http://127.0.0.1:9999/v1`.
    pub base_url: String,
    /// The provider API key.
    pub api_key: Secret,
    /// The cloud that hosts the upstream. If `api_key` is not set, the gateway authenticates with the machine's
    /// identity.
    pub auth: Auth,
    /// The upstream's location: a cloud region or any label, e.g. `eu`.
    pub region: String,
    /// The Google Cloud project. If it is empty, the project of the machine's identity is used.
    pub project: String,
    /// The name of the Azure resource.
    pub resource: String,
    /// The identity to assume: a Google service account, the client ID of an Azure identity, or an AWS role.
    pub role: String,
    /// The geographic scope in which the cloud deployment can process requests: anywhere, within a data zone, or only
    /// in its own region.
    pub deployment_type: DeploymentType,
    /// A label for the provider account that owns the API key, which identifies targets that share an account. Empty if
    /// the account is unknown.
    pub account: String,
    /// The model's name at the upstream. If it is empty, the requested name is used.
    pub upstream_model: String,
    /// The maximum tokens per second.
    pub max_tokens_per_sec: u64,
    /// The maximum tokens per minute. It cannot be combined with `max_tokens_per_sec`.
    pub max_tokens_per_min: u64,
    /// The maximum input tokens per minute, for providers that limit input tokens separately. A full minute's worth of
    /// tokens can be used in one burst.
    pub max_input_tokens_per_min: u64,
    /// The maximum output tokens per minute, for providers that limit output tokens separately. A full minute's worth
    /// of tokens can be used in one burst.
    pub max_output_tokens_per_min: u64,
    /// The weight, in percent, with which input tokens from the provider's prompt cache count against all token limits.
    /// `auto` follows the provider's own rule, e.g. 0 for Anthropic and Groq, and 100 for OpenAI.
    pub cached_input_percent: CachedInput,
    /// The maximum requests per second.
    pub max_rps: u64,
    /// The maximum requests per minute. It cannot be combined with `max_rps`.
    pub max_rpm: u64,
    /// The maximum number of concurrent requests.
    pub max_concurrent: u64,
    /// The burst capacity of the token rate limit. 0 selects the number of tokens that the limit allows in four
    /// seconds.
    pub burst_tokens: u64,
    /// The burst capacity of the request rate limit. 0 selects the default, which is one second's worth of requests.
    /// For a per-minute limit, the default is raised to five requests, but not above the limit itself.
    pub burst_requests: u64,
    /// The model's context window: the maximum number of input and output tokens combined in one request.
    pub max_context_length: u64,
    /// The output token limit for requests that do not set one. With 0, output is limited only when a quota or budget
    /// is almost exhausted.
    pub default_max_tokens: u64,
    /// The tokenizer that estimates input tokens before the upstream counts them.
    pub tokenizer: Tokenizer,
    /// The policy for enabling Anthropic prompt caching on requests in which the client does not specify any caching.
    pub cache: Cache,
    /// Overrides for the model's built-in capabilities, each written as a line in the syntax of `rules.toml`, e.g.
    /// `context = 65536`.
    pub takes: Vec<String>,
    /// The client headers that are forwarded upstream in addition to the API format's standard headers, e.g. `X-Title`
    /// or `Helicone-*`.
    pub client_headers: Vec<HeaderPattern>,
    /// The request field in which the gateway sends the output token limit: `max_tokens` or `max_completion_tokens`.
    /// For OpenAI's own API, this setting is always treated as `max_completion_tokens`.
    pub max_tokens_field: MaxTokensField,
    /// The upstream's behavior and billing when its connection is closed during a response.
    pub on_disconnect: OnDisconnect,
    /// The rules that classify the upstream's errors and finish reasons, before the built-in rules.
    pub failure_rules: Vec<model_types::FailureRule>,
    /// The timeout for a whole upstream request, in milliseconds. 0 means ten minutes for non-streaming requests, and
    /// no limit for streams that keep sending events.
    pub max_request_ms: u64,
    /// The fallback models, which are tried in order if this model fails.
    pub fallback: Vec<String>,
    /// The model for prompts that exceed `max_context_length`. If it is empty, such prompts are rejected.
    pub larger_model: String,
    /// The handling of this model's requests on a node that cannot reach a majority of the cluster.
    pub degraded_mode: PoolMode,
    /// The settings for discovering and load balancing the replicas of a self-hosted model, whose addresses can change
    /// at runtime.
    pub replicas: Replicas,
    /// The model's targets (upstream endpoints), if it has several. If the list is empty, the upstream settings in this
    /// section define a single target.
    pub targets: Vec<Target>,
    /// The order in which requests try the model's targets.
    pub target_order: TargetOrder,
    /// The routing rules. The first rule that matches a request applies.
    pub rules: Vec<RoutingRule>,
}

impl Default for Pool {
    fn default() -> Self {
        Self {
            provider: String::new(),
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
            on_disconnect: OnDisconnect::Auto,
            failure_rules: Vec::new(),
            max_request_ms: 0,
            fallback: Vec::new(),
            larger_model: String::new(),
            degraded_mode: PoolMode::Inherit,
            replicas: Replicas::default(),
            targets: Vec::new(),
            target_order: TargetOrder::Weighted,
            rules: Vec::new(),
        }
    }
}

/// The API format of an upstream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dialect {
    /// OpenAI's format, at any base URL.
    #[default]
    Openai,
    /// Anthropic's format.
    Anthropic,
    /// Gemini's format.
    Gemini,
    /// Amazon Bedrock's own formats: Converse, and the embeddings formats of Titan and Cohere.
    Converse,
    /// The built-in upstream, which generates responses inside the gateway without calling a provider.
    Loopback,
    /// An upstream supplier that the marketplace selects.
    Marketplace,
}

impl Dialect {
    /// Returns the family of provider APIs (OpenAI, Anthropic or Gemini) that this format belongs to. `Loopback` and
    /// `Marketplace` use OpenAI's format, and `Converse` follows OpenAI's conventions for headers and status codes.
    pub fn family(self) -> Family {
        match self {
            Self::Openai | Self::Converse | Self::Loopback | Self::Marketplace => Family::Openai,
            Self::Anthropic => Family::Anthropic,
            Self::Gemini => Family::Gemini,
        }
    }

    /// Returns the built-in details of the provider that defines this API format, such as its host and endpoint paths.
    /// Returns `None` for `Loopback` and `Marketplace`, which have no configured URL.
    pub fn vendor(self) -> Option<&'static Vendor> {
        (!matches!(self, Self::Loopback | Self::Marketplace)).then(|| self.family().vendor())
    }

    /// Returns the name as used in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Converse => "converse",
            Self::Loopback => "loopback",
            Self::Marketplace => "marketplace",
            vendors => vendors.family().vendor().name,
        }
    }
}

/// The OpenAI APIs that an upstream supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Api {
    /// Only Chat Completions, which every compatible server supports.
    #[default]
    Chat,
    /// Both Chat Completions and the Responses API. Requests for the Responses API are sent there, and all other
    /// requests are sent to Chat Completions.
    Both,
    /// Only the Responses API.
    Responses,
}

/// The policy that selects the prompts for which the gateway enables Anthropic's prompt caching.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cache {
    /// Caches prompts that are likely to be reused.
    #[default]
    Auto,
    /// Caches no prompts.
    Off,
    /// Caches all prompts.
    Always,
    /// Works like `Auto`, but Claude keeps every cached prompt for an hour, including those that the client marked.
    #[serde(rename = "1h")]
    OneHour,
}

/// The request field that carries the output token limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaxTokensField {
    /// The `max_tokens` field, which every server supports.
    #[default]
    MaxTokens,
    /// The `max_completion_tokens` field, which OpenAI's reasoning models require.
    MaxCompletionTokens,
}

/// The handling of a model's requests on a node that cannot reach a majority of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PoolMode {
    /// Uses `scheduling.degraded_mode`.
    #[default]
    Inherit,
    /// Rejects requests with 503.
    FailClosed,
    /// Each node serves requests from its own fixed share of the model's limits.
    FairShare,
    /// Serves all requests without limits and raises an alert.
    FailOpen,
}

impl PoolMode {
    /// Returns the degraded mode that this setting selects, or `inherited` if the setting is `Inherit`.
    pub fn resolve(self, inherited: DegradedMode) -> DegradedMode {
        match self {
            Self::Inherit => inherited,
            Self::FailClosed => DegradedMode::FailClosed,
            Self::FairShare => DegradedMode::FairShare,
            Self::FailOpen => DegradedMode::FailOpen,
        }
    }
}

/// A `[[provider.local."MODEL".targets]]` entry, which configures one of a model's upstream endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Target {
    /// The target's name in headers and metrics.
    pub name: String,
    /// The provider preset, as in [`Pool::provider`].
    pub provider: String,
    /// The target's API format.
    pub dialect: Dialect,
    /// Whether the target supports Chat Completions, the Responses API or both. It applies only to OpenAI's API format.
    pub api: Api,
    /// The target's base URL.
    pub base_url: String,
    /// The provider API key.
    pub api_key: Secret,
    /// The cloud that hosts the target. If `api_key` is not set, the gateway authenticates with the machine's identity.
    pub auth: Auth,
    /// The target's location: a cloud region or any label, e.g. `eu`.
    pub region: String,
    /// The Google Cloud project. If it is empty, the project of the machine's identity is used.
    pub project: String,
    /// The name of the Azure resource.
    pub resource: String,
    /// The identity to assume: a Google service account, the client ID of an Azure identity, or an AWS role.
    pub role: String,
    /// The geographic scope in which the cloud deployment can process requests: anywhere, within a data zone, or only
    /// in its own region.
    pub deployment_type: DeploymentType,
    /// The provider account that owns the key, as in [`Pool::account`].
    pub account: String,
    /// The model's name at the target. If it is empty, the requested name is used.
    pub upstream_model: String,
    /// The target's load balancing weight.
    pub weight: u32,
    /// Overrides for the model's built-in capabilities at this target, e.g. `context = 65536`. See [`Pool::takes`].
    pub takes: Vec<String>,
    /// The client headers that are forwarded to the target in addition to the API format's standard headers, e.g.
    /// `X-Title` or `Helicone-*`.
    pub client_headers: Vec<HeaderPattern>,
    /// The request field in which the gateway sends the output token limit: `max_tokens` or `max_completion_tokens`.
    /// For OpenAI's own API, this setting is always treated as `max_completion_tokens`.
    pub max_tokens_field: MaxTokensField,
    /// The upstream's behavior and billing when its connection is closed during a response.
    pub on_disconnect: OnDisconnect,
    /// The rules that classify the upstream's errors and finish reasons, before the built-in rules.
    pub failure_rules: Vec<model_types::FailureRule>,
    /// The maximum tokens per second for this target. All of a target's limits work like the model's limits of the same
    /// name, and apply in addition to them.
    pub max_tokens_per_sec: u64,
    /// The maximum tokens per minute. It cannot be combined with `max_tokens_per_sec`.
    pub max_tokens_per_min: u64,
    /// The maximum input tokens per minute for this target, for providers that limit input tokens separately.
    pub max_input_tokens_per_min: u64,
    /// The maximum output tokens per minute for this target, for providers that limit output tokens separately.
    pub max_output_tokens_per_min: u64,
    /// The weight, in percent, with which input tokens from the provider's prompt cache count against token limits.
    /// `auto` follows the provider's own rule.
    pub cached_input_percent: CachedInput,
    /// The maximum requests per second.
    pub max_rps: u64,
    /// The maximum requests per minute. It cannot be combined with `max_rps`.
    pub max_rpm: u64,
    /// The maximum number of concurrent requests.
    pub max_concurrent: u64,
    /// The burst capacity of the token rate limit. 0 selects the number of tokens that the limit allows in four
    /// seconds.
    pub burst_tokens: u64,
    /// The burst capacity of the request rate limit. 0 selects the default, which is one second's worth of requests.
    /// For a per-minute limit, the default is raised to five requests, but not above the limit itself.
    pub burst_requests: u64,
}

impl Default for Target {
    fn default() -> Self {
        Self {
            name: String::new(),
            provider: String::new(),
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
            on_disconnect: OnDisconnect::Auto,
            failure_rules: Vec::new(),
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
    /// Returns a `Pool` that contains only this target's rate and concurrency limits, so that the pool's validation and
    /// conversion code can be reused.
    pub(super) fn limits_as_pool(&self) -> Pool {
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

    /// Returns the target's own rate and concurrency limits, converted to the token bucket limits that the ledger
    /// enforces.
    pub fn limits(&self) -> PoolLimits {
        self.limits_as_pool().limits()
    }

    /// Returns the name under which the ledger tracks this target's own limits, which is `LABEL@TARGET` with `label` as
    /// the model name. Returns `None` if the target has no limits.
    pub fn limits_pool_name(&self, label: &str) -> Option<String> {
        (self.limits() != PoolLimits::default()).then(|| format!("{label}@{}", self.name))
    }
}

impl Pool {
    /// Returns the model's configured targets. If it has none, returns one target named `label` that is built from the
    /// model's own upstream settings. Cloud settings are inferred, and base URLs are normalized.
    pub fn targets(&self, label: &str) -> Vec<Target> {
        let mut targets = self.configured_targets(label);
        for target in &mut targets {
            target.infer_settings(label);
            target.base_url = address::normalize_base_url(target.dialect, &target.base_url);
            if target.on_disconnect == OnDisconnect::Auto && self.replicas.find != ReplicaDiscovery::Off {
                target.on_disconnect = OnDisconnect::SelfHosted;
            }
        }
        targets
    }

    pub(super) fn configured_targets(&self, label: &str) -> Vec<Target> {
        if self.targets.is_empty() { vec![self.implicit_target(label)] } else { self.targets.clone() }
    }

    pub(super) fn implicit_target(&self, label: &str) -> Target {
        Target {
            name: label.to_owned(),
            provider: self.provider.clone(),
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
            on_disconnect: self.on_disconnect,
            failure_rules: self.failure_rules.clone(),
            cached_input_percent: self.cached_input_percent,
            takes: self.takes.clone(),
            client_headers: self.client_headers.clone(),
            ..Target::default()
        }
    }

    /// Returns the timeout for a whole upstream request, which is `max_request_ms`, or ten minutes if that is 0. The
    /// ten-minute default does not end a stream that keeps sending events.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_millis(if self.max_request_ms == 0 { 600_000 } else { self.max_request_ms })
    }

    /// Returns the model's rate and concurrency limits, converted to the token bucket limits that the ledger enforces.
    /// Unset burst sizes get their defaults.
    pub fn limits(&self) -> PoolLimits {
        let tokens = rate(self.max_tokens_per_sec, self.max_tokens_per_min);
        let requests = rate(self.max_rps, self.max_rpm);
        let of_provider = |units: u64| (units > 0).then(|| BucketLimit { rate: Rate::per_min(units), burst: units });
        PoolLimits {
            tokens: tokens
                .map(|rate| BucketLimit { rate, burst: nonzero_or_else(self.burst_tokens, || rate.default_burst(4)) }),
            requests: requests.map(|rate| BucketLimit {
                rate,
                burst: nonzero_or_else(self.burst_requests, || rate.default_request_burst()),
            }),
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

fn nonzero_or_else(configured: u64, default: impl FnOnce() -> u64) -> u64 {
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
    fn bursts_default_to_four_seconds_of_tokens_and_one_page_of_requests() {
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
