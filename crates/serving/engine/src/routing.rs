//! The pools and targets that serve models, built from the configuration. This module makes no capacity decisions.

mod accounts;
pub mod billing_watch;
pub mod capabilities;
mod charged_tokens;
pub mod circuits;
pub mod cloud;
mod cloud_settings;
pub mod confirmation;
pub mod credential;
pub mod destinations;
mod failures;
mod home_target;
mod latency_averages;
mod limit_headers;
mod outcome_counters;
pub(crate) mod pacing;
mod pools;
pub mod price_lookup;
mod prompt_prefixes;
pub mod replicas;
mod responsiveness;
mod retry_budget;
mod round_robin;
pub mod rules;
pub(crate) mod server_time;
mod stall_detection;
mod sticky_targets;
mod supplier;
pub mod target_health;
mod target_sequence;
pub mod typical_output;

use crate::error::Error;
pub use accounts::{Account, ConversationAccounts, SignatureOrigin};
use billing_watch::BillingWatch;
use capabilities::Capabilities;
use charged_tokens::ChargedTokenRatio;
use cloud::CloudIdentity;
pub use cloud_settings::CloudSettings;
pub(crate) use cloud_settings::{BETA_HEADER, VERSION_HEADER};
use credential::{Credentials, KeyHeaderFormat};
use dialects::chat::PromptCaching;
use dialects::cloud::Cloud;
use dialects::endpoints::{EndpointKind, RequestEncoding};
use dialects::models::{self, ImageSupport, Profile};
use dialects::{FailureRules, Wire};
pub(crate) use failures::FailureKind;
pub use failures::{CallFailure, Cause, FailureStats, UnprocessedReason};
use gateway_config::catalog::Seller;
use gateway_config::{Api, Dialect, HeaderPattern, Location, ModelPattern, OnDisconnect, Tokenizer};
pub use outcome_counters::{CallEnd, OutcomeCounters};
pub use pacing::Pacer;
pub use pools::{BadPool, Pools, ServedConfig};
use prompt_prefixes::PromptPrefixes;
use reqwest::Url;
pub use responsiveness::{PendingResponse, Responsiveness, TrialPermit};
use retry_budget::RetryBudget;
use round_robin::Rotation;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;
use sticky_targets::StickyTargets;
pub use supplier::{HeldPass, Supplier, full_price};
use target_health::TargetHealth;
pub(crate) use target_sequence::Ranking;
pub use target_sequence::{OrderInput, TargetSequence};
use typical_output::TypicalOutput;

/// The minimum number of output tokens that must still fit in the context window after the prompt. If fewer fit, the
/// request is rejected as too long instead of getting a tiny output limit.
const OUTPUT_TOKENS_MIN: u64 = 1_024;

/// A configured model or wildcard pattern, with the upstream targets that serve it and its routing settings and limits.
#[derive(Debug)]
pub struct Pool {
    /// The model's name or wildcard pattern.
    pub label: Arc<str>,
    /// The targets that serve the model.
    pub targets: Vec<Arc<Target>>,
    /// The replica discovery settings, if the pool's single target has replicas.
    pub replicas: Option<Arc<gateway_config::Replicas>>,
    rotation: Rotation,
    weights: Vec<u32>,
    /// The routing rules and the target order, or `None` if the model has no rules and uses weights.
    pub routing: Option<Box<rules::ModelRouting>>,
    /// Models that are tried in order when this one fails.
    pub fallback: Vec<Arc<str>>,
    pub(crate) retry_budget: RetryBudget,
    pub tokenizer: Tokenizer,
    pub default_output: Option<u64>,
    pub typical_output: TypicalOutput,
    pub charged_token_ratio: ChargedTokenRatio,
    cache: gateway_config::Cache,
    prompt_prefixes: PromptPrefixes,
    pub(crate) sticky_targets: StickyTargets,
    /// Whether the pool has a marketplace target.
    pub has_marketplace_target: bool,
    /// Tracks which provider account last served each conversation, so that reasoning blocks signed by an account are
    /// sent back to that account. All pools share one tracker. The field is `None` if no target of this pool has an
    /// `account` configured.
    pub accounts: Option<Arc<ConversationAccounts>>,
    /// The maximum number of input and output tokens combined.
    pub context_max: Option<u64>,
    /// The model that serves requests that are too long for this one, if any.
    pub larger_model: Option<Arc<str>>,
    pub request_max: Duration,
    /// Whether a streamed response can exceed the maximum request duration as long as events keep arriving. It is
    /// `true` if the pool does not set its own `max_request_ms`.
    pub allows_long_streams: bool,
    pub limits: ledger::model::PoolLimits,
    /// A hash of the model's name and serialized settings, which exclude API keys.
    pub fingerprint: [u8; 32],
}

/// One upstream endpoint and credential that serves a model, together with its runtime state.
#[derive(Debug)]
pub struct Target {
    /// The target's name, which targets in several pools can share.
    pub name: Arc<str>,
    /// The name of the separate limit pool that enforces the limits configured for this target alone, as opposed to the
    /// limits of the whole model. It is `None` if the target has no limits of its own.
    pub own_pool: Option<Arc<str>>,
    /// The name of the limit pool in which the cluster tracks the rate limits that the provider reports for this
    /// target. It is the model's name or `MODEL@TARGET`.
    pub(crate) provider_pool: Arc<str>,
    /// The percentage of cached input tokens (those read from the provider's prompt cache) that counts toward rate
    /// limits.
    pub cached_percent: u8,
    /// The target's API format.
    pub dialect: Dialect,
    /// The provider account that the API key belongs to, if known.
    pub(crate) account: Option<Account>,
    pub(crate) api: Api,
    /// The destination of the target's requests: an HTTP base URL, this process, or a marketplace supplier.
    pub address: TargetLocation,
    /// The cloud-specific settings, if the target is hosted at a cloud provider.
    pub cloud: Option<Box<CloudSettings>>,
    /// The geographic location at which the target runs inference.
    pub location: Location,
    /// The provider whose built-in list prices apply to this target, if known. Despite the name, it is unrelated to
    /// selling on the marketplace.
    pub seller: Option<Seller>,
    /// The upstream model name, if it differs from the requested name. A `*` is replaced by the text that the pool's
    /// wildcard matched.
    model: Option<Arc<str>>,
    /// The pool's name, if it has a wildcard.
    wildcard_name: Option<Box<str>>,
    pub output_field: &'static str,
    /// Whether the target is OpenAI itself or a cloud that hosts OpenAI's API. Such a target supports both the Chat
    /// Completions API and the Responses API. Other OpenAI-compatible servers support only the API that is configured
    /// in `Target::api`.
    is_at_openai: bool,
    /// The client headers that are forwarded in addition to the standard headers of the API format.
    pub(crate) client_headers: Vec<HeaderPattern>,
    /// The parameters and limits that the target's models accept.
    pub capabilities: Capabilities,
    /// The rate limits that the provider has reported, which are used to delay requests that would exceed them.
    pub pacer: Pacer,
    /// The counts of upstream requests by outcome.
    pub outcomes: OutcomeCounters,
    /// The counts of failed upstream requests by cause.
    pub failures: FailureStats,
    /// The target's response times, and whether it is responding at all.
    pub responsiveness: Responsiveness,
    /// The rules that classify the target's errors and finish reasons.
    pub failure_rules: FailureRules,
    pub health: TargetHealth,
    /// The target's behavior and billing when its connection is closed.
    pub on_disconnect: OnDisconnect,
    /// The observations of the target's speed, its prompt cache and its bills.
    pub billing: BillingWatch,
    /// The supplier, if the target was discovered through the marketplace.
    pub supplier: Option<Supplier>,
}

/// The destination of a target's requests: this process, a marketplace supplier, or an HTTP base URL.
#[derive(Debug)]
pub enum TargetLocation {
    /// The target runs in this process.
    Loopback,
    /// The target is a placeholder for a supplier that is discovered through the marketplace when a request arrives.
    Marketplace,
    /// The target is at a base URL. The URL's query string is sent with every request.
    Http {
        /// The base URL.
        base: Url,
        /// The API keys with which the target is called.
        credentials: Box<Credentials>,
    },
}

/// A model name that has been resolved to a pool.
#[derive(Clone, Debug)]
pub struct ResolvedModel {
    /// The model name after alias resolution.
    pub model: Arc<str>,
    /// The pool that serves the model.
    pub pool: Arc<Pool>,
    /// Whether the requested name is an alias for `model`.
    pub via_alias: bool,
}

impl TargetLocation {
    fn from_config(target: &gateway_config::Target, cloud: Option<&CloudSettings>) -> Result<Self, String> {
        match target.dialect {
            Dialect::Loopback => Ok(Self::Loopback),
            Dialect::Marketplace => Ok(Self::Marketplace),
            dialect => {
                let base = Url::parse(&target.base_url).map_err(|cause| format!("base_url: {cause}"))?;
                let is_azure = base.query().is_some_and(|query| query.contains("api-version="));
                let form = cloud.map_or_else(
                    || KeyHeaderFormat::for_dialect(dialect, is_azure),
                    |cloud| cloud.key_header_format(dialect),
                );
                let configured = credential::resolve_key(&form, &target.api_key)?;
                Ok(Self::Http { base, credentials: Box::new(Credentials::new(form, configured)) })
            }
        }
    }
}

impl Pool {
    fn new(
        label: &str,
        pool: &gateway_config::Pool,
        (retry_percent, silence): (u32, Duration),
        accounts: Arc<ConversationAccounts>,
        known: impl Fn(&gateway_config::Target) -> Option<Arc<Target>>,
        identity: impl Fn(&gateway_config::Target) -> Option<Arc<CloudIdentity>>,
    ) -> Result<Self, String> {
        let targets = pool.targets(label);
        let model = if pool.upstream_model.is_empty() { label } else { &pool.upstream_model };
        let is_openai = |target: &gateway_config::Target| matches!(target.dialect, Dialect::Openai | Dialect::Loopback);
        let tokenizer = pool.tokenizer.resolve(model, targets.iter().all(is_openai));
        let weights: Vec<u32> = targets.iter().map(|target| target.weight).collect();
        let built = targets.iter().map(|target| {
            if let Some(known) = known(target) {
                return Ok(known);
            }
            let built = Target::new(label, target, pool.targets.is_empty(), identity(target))?;
            Ok(Arc::new(Target { responsiveness: Responsiveness::new(silence), ..built }))
        });
        Ok(Self {
            label: label.into(),
            targets: built.collect::<Result<Vec<_>, String>>()?,
            replicas: (pool.replicas.find != gateway_config::ReplicaDiscovery::Off)
                .then(|| Arc::new(pool.replicas.clone())),
            rotation: Rotation::new(&weights),
            routing: rules::ModelRouting::new(pool, &targets),
            weights,
            fallback: pool.fallback.iter().map(|model| model.as_str().into()).collect(),
            retry_budget: RetryBudget::new(retry_percent),
            tokenizer,
            cache: pool.cache,
            prompt_prefixes: PromptPrefixes::default(),
            sticky_targets: StickyTargets::default(),
            has_marketplace_target: targets.iter().any(|target| target.dialect == Dialect::Marketplace),
            accounts: Some(accounts).filter(|_| targets.iter().any(|target| !target.account.is_empty())),
            typical_output: TypicalOutput::default(),
            charged_token_ratio: ChargedTokenRatio::default(),
            default_output: (pool.default_max_tokens > 0).then_some(pool.default_max_tokens),
            context_max: (pool.max_context_length > 0).then_some(pool.max_context_length),
            larger_model: (!pool.larger_model.is_empty()).then(|| pool.larger_model.as_str().into()),
            request_max: pool.request_timeout(),
            allows_long_streams: pool.max_request_ms == 0,
            limits: pool.limits(),
            fingerprint: Sha256::digest(serde_json::to_vec(&(label, pool)).map_err(|cause| cause.to_string())?).into(),
        })
    }

    /// Returns the number of output tokens to reserve for each completion choice of a request that has `prompt` input
    /// tokens.
    ///
    /// This is the client's limit `requested` if there is one. Otherwise it is the pool's default or `typical_output`,
    /// reduced to fit the context window.
    ///
    /// # Errors
    ///
    /// Returns [`Error::ContextLength`] if the input and output do not fit in the context window.
    pub fn output_max(&self, prompt: u64, requested: Option<u64>, typical_output: u64) -> Result<u64, Error> {
        let context_max = self.context_max.unwrap_or(u64::MAX);
        let left = context_max.saturating_sub(prompt);
        let output = requested.unwrap_or_else(|| self.default_output.unwrap_or(typical_output).min(left.max(1)));
        if output > left {
            let needed = prompt.saturating_add(output);
            return Err(Error::ContextLength { limit: context_max, needed, prompt, output, skipped: None });
        }
        Ok(output)
    }

    /// Returns the number of output tokens that fit in the context window after `prompt` input tokens. Returns `None`
    /// if no context length is configured or fewer than `OUTPUT_TOKENS_MIN` tokens fit.
    pub fn remaining_output(&self, prompt: u64) -> Option<u64> {
        let left = self.context_max?.saturating_sub(prompt);
        (left >= OUTPUT_TOKENS_MIN).then_some(left)
    }

    /// Returns the context window size and the maximum output of the model `name`, in that order and in tokens. Each is
    /// `None` if it is unknown.
    pub fn model_limits(&self, name: &str) -> (Option<u64>, Option<u64>) {
        let (context, output) = self.profile(name).token_limits();
        (self.context_max.or(context), output)
    }

    /// Returns the capability profile (the supported features) of the model `name` for chat requests to the pool's
    /// first target.
    pub fn profile(&self, name: &str) -> Profile {
        let target = self.first_target();
        let wire = target.upstream_wire(Wire::Chat).unwrap_or(Wire::Chat);
        target.profile(Wire::Chat, wire, &target.upstream_model(&name.into())).1
    }

    /// Returns the policy that decides for which prompts the gateway enables Anthropic's prompt caching.
    pub fn caching_policy(&self) -> PromptCaching<'_> {
        match self.cache {
            gateway_config::Cache::Auto | gateway_config::Cache::OneHour => PromptCaching::Auto(&self.prompt_prefixes),
            gateway_config::Cache::Off => PromptCaching::Off,
            gateway_config::Cache::Always => PromptCaching::Always,
        }
    }

    /// Returns whether all cache marks in requests to Claude are extended to one hour.
    pub fn has_long_cache(&self) -> bool {
        self.cache == gateway_config::Cache::OneHour
    }

    /// Returns the first target, which represents the pool wherever a single target is needed.
    pub fn first_target(&self) -> &Target {
        self.targets.first().expect("a pool is built with at least one target")
    }

    /// Sets the load balancing weights of the pool's targets. The callback `set` receives a target's name and returns
    /// its new weight, or `None` to use the configured weight.
    pub fn set_weights(&self, set: impl Fn(&str) -> Option<u32>) {
        self.rotation.set_weights(|target| set(&self.targets[target].name));
    }

    /// Advances the pool's weighted round-robin counter, and returns the order in which the next request tries the
    /// targets.
    pub(crate) fn next_sequence(&self) -> TargetSequence {
        self.rotation.sequence_at(self.rotation.next_position())
    }

    /// Returns the index of the target that a conversation prefers, so that it can reuse the provider's prompt cache.
    /// The choice depends on the conversation's hash, so every node picks the same target.
    pub(crate) fn home_target(&self, conversation_hash: u64) -> Option<usize> {
        let targets = self.targets.iter().zip(&self.weights).map(|(target, &weight)| (&*target.name, weight));
        home_target::choose(conversation_hash, targets)
    }

    /// Returns the indexes of the pool's targets in the order in which to try them, starting at `position` in the
    /// weighted round-robin cycle.
    pub fn rotation(&self, position: usize) -> impl Iterator<Item = usize> + '_ {
        self.rotation.order_from(position)
    }
}

impl Target {
    /// Returns the upstream name of the model that a client requested.
    pub fn upstream_model(&self, requested: &Arc<str>) -> Arc<str> {
        let Some(model) = &self.model else { return requested.clone() };
        let Some(name) = self.wildcard_name.as_ref().filter(|_| model.contains('*')) else { return model.clone() };
        ModelPattern::new(model).fill(ModelPattern::new(name).capture(requested).unwrap_or(requested)).into()
    }

    /// Returns whether the provider processes requests for `model` within a single region. Providers can charge more
    /// for such regional processing.
    pub fn is_regional(&self, model: &Arc<str>) -> bool {
        self.seller.as_ref().is_some_and(|seller| seller.is_regional)
            || self.location.is_regional(&self.upstream_model(model))
    }

    /// Returns the wire format in which to send this target a request that the client sent in the format `wire`.
    /// Returns `None` if the target does not support that kind of request.
    pub fn upstream_wire(&self, wire: Wire) -> Option<Wire> {
        match (self.dialect, self.api) {
            (Dialect::Loopback, _) if wire.is_embedding() => None,
            (Dialect::Converse, _) => Some(if wire.is_embedding() { Wire::BedrockEmbed } else { Wire::Converse }),
            _ if self.cloud.as_ref().is_some_and(|cloud| !cloud.api.accepts(wire)) => None,
            (Dialect::Openai, Api::Responses) if !wire.is_embedding() => Some(Wire::Responses),
            (Dialect::Openai, Api::Both) if wire == Wire::Responses => Some(Wire::Responses),
            (dialect, _) => dialect.family().vendor().upstream_wire(wire),
        }
    }

    /// Returns the API format in which this target receives requests of an endpoint type.
    pub fn endpoint_wire(&self, kind: &EndpointKind) -> Wire {
        kind.upstream_wire(self.dialect.family())
    }

    /// Returns the path for an endpoint type and model, relative to the base URL. Returns `None` if the target has no
    /// such endpoint.
    pub fn endpoint_path(&self, kind: &EndpointKind, model: &str) -> Option<String> {
        let TargetLocation::Http { base, .. } = &self.address else { return None };
        let wire = self.endpoint_wire(kind);
        if wire != kind.wire {
            let cloud_path = self.cloud.as_ref().map(|cloud| cloud.api.path(wire, model, false));
            let generates_images =
                self.capabilities.profile(wire, model, true).image_support(model) != ImageSupport::No;
            return generates_images.then(|| cloud_path.unwrap_or_else(|| wire.path(model, false)));
        }
        if self.dialect != Dialect::Openai || self.cloud.as_ref().is_some_and(|cloud| cloud.api != Cloud::Azure) {
            return None;
        }
        let up = if kind.is_unversioned && base.path().trim_end_matches('/').ends_with("/v1") { "/.." } else { "" };
        let deployment = base.path().trim_end_matches('/').rsplit_once("/openai/deployments/").map(|(_, name)| name);
        Some(match kind.encoding {
            // Azure serves realtime sessions next to its deployments. Source: `lib/azure.py` in the `openai` package.
            RequestEncoding::Socket if let Some(name) = deployment => format!("/../..{}?deployment={name}", kind.path),
            RequestEncoding::Socket => {
                let model = percent_encoding::utf8_percent_encode(model, percent_encoding::NON_ALPHANUMERIC);
                format!("{}?model={model}", kind.path)
            }
            _ if self.cloud.is_some() && cloud_settings::needs_azure_deployment(kind, base) => {
                cloud_settings::azure_deployment_path(kind, model)
            }
            RequestEncoding::Json | RequestEncoding::Form => format!("{up}{}", kind.path),
        })
    }

    /// Returns a placeholder target that represents the response cache.
    pub(crate) fn for_cache() -> Self {
        let target = gateway_config::Target {
            name: "answer-cache".to_owned(),
            dialect: Dialect::Loopback,
            ..gateway_config::Target::default()
        };
        Self::new(&target.name, &target, true, None).expect("a target in this process has neither address nor key")
    }

    /// Returns the wire format to use upstream, and the capability profile of `model` in that format. `client_wire` is
    /// the format that the client used, and `to` is the format that this target would normally receive.
    ///
    /// The format can differ from `to`, because OpenAI serves some models better through its Responses API.
    pub fn profile(&self, client_wire: Wire, to: Wire, model: &str) -> (Wire, Profile) {
        let profile = self.capabilities.profile(to, model, client_wire != to);
        if to == Wire::Chat && client_wire != Wire::Chat && self.is_at_openai && profile.prefers_responses_api() {
            return (
                Wire::Responses,
                self.capabilities.profile(Wire::Responses, model, client_wire != Wire::Responses),
            );
        }
        (to, profile)
    }

    /// Returns whether a request for `model` in the format `wire` reaches this target without translation.
    pub fn passes_through(&self, wire: Wire, model: &Arc<str>) -> bool {
        self.upstream_wire(wire).is_some_and(|to| self.profile(wire, to, &self.upstream_model(model)).0 == wire)
    }

    /// Returns whether this target is known to run the web search tool of the format `wire`.
    pub fn has_web_search(&self, wire: Wire, model: &Arc<str>) -> bool {
        let name = self.upstream_model(model);
        let is_vendors_model = match wire {
            Wire::Anthropic => self.capabilities.profile(wire, &name, false).is_claude(),
            Wire::Responses => self.is_at_openai,
            Wire::Chat => self.is_at_openai && name.contains("search"),
            _ => true,
        };
        let is_bedrock =
            self.cloud.as_ref().is_some_and(|cloud| matches!(cloud.api, Cloud::Bedrock | Cloud::BedrockMantle));
        is_vendors_model && !is_bedrock && self.passes_through(wire, model)
    }

    /// Returns whether the operator chose the upstream model. With a wildcard, each client does.
    pub fn has_fixed_model(&self) -> bool {
        self.wildcard_name.is_none() || self.model.as_ref().is_some_and(|model| !model.contains('*'))
    }

    /// Returns the cloud identity that supplies access tokens, if the target uses the machine's identity.
    pub fn identity(&self) -> Option<&Arc<CloudIdentity>> {
        self.cloud.as_ref()?.identity.as_ref()
    }

    fn new(
        label: &str,
        target: &gateway_config::Target,
        is_only: bool,
        identity: Option<Arc<CloudIdentity>>,
    ) -> Result<Self, String> {
        let cloud = CloudSettings::from_config(target, identity);
        let place = TargetLocation::from_config(target, cloud.as_deref())?;
        let host = if let TargetLocation::Http { base, .. } = &place { base.host_str() } else { None };
        // Many clients address OpenAI's models as `openai/*`, but OpenAI does not accept the prefix.
        let of_vendor = target.dialect.vendor().filter(|vendor| host == Some(vendor.host.0));
        let without_vendor = of_vendor.and_then(|vendor| label.strip_prefix(vendor.name)?.strip_prefix('/'));
        let model = Some(target.upstream_model.as_str()).filter(|model| !model.is_empty()).or(without_vendor);
        let model: Option<Arc<str>> = model.map(Into::into);
        let preset = target.preset();
        let cached_percent = target.cached_input_percent.percent_for(target.dialect, preset);
        let (has_openai, is_at_openai) = match &cloud {
            Some(cloud) => cloud.openai_support(model.as_deref().unwrap_or(label)),
            None => (false, host.is_some_and(models::is_openai_host)),
        };
        let host = if has_openai { Some(models::OPENAI_HOST) } else { host };
        let capabilities = Capabilities::new(target, host).map_err(|problem| format!("takes: {problem}"))?;
        let is_openai = is_at_openai || !target.takes.is_empty() && capabilities.follows_openai();
        let output_field = match target.max_tokens_field {
            // OpenAI accepts the newer field name for every model and requires it for some.
            gateway_config::MaxTokensField::MaxTokens if !is_openai => "max_tokens",
            gateway_config::MaxTokensField::MaxTokens | gateway_config::MaxTokensField::MaxCompletionTokens => {
                "max_completion_tokens"
            }
        };
        Ok(Self {
            capabilities,
            name: target.name.as_str().into(),
            own_pool: target.limits_pool_name(label).map(Into::into),
            provider_pool: if is_only { label.into() } else { format!("{label}@{}", target.name).into() },
            cached_percent,
            dialect: target.dialect,
            account: (!target.account.is_empty())
                .then(|| Account { dialect: target.dialect, name: target.account.as_str().into() }),
            api: preset.filter(|_| target.api == Api::Chat).map_or(target.api, |preset| preset.api),
            address: place,
            cloud,
            location: target.location(),
            seller: Seller::for_target(target),
            model,
            wildcard_name: label.contains('*').then(|| label.into()),
            output_field,
            is_at_openai,
            client_headers: target.client_headers.clone(),
            pacer: Pacer::new(preset),
            outcomes: OutcomeCounters::default(),
            failures: FailureStats::default(),
            responsiveness: Responsiveness::default(),
            failure_rules: FailureRules::new(&target.failure_rules, preset.map(|preset| preset.id))?,
            health: TargetHealth::default(),
            on_disconnect: OnDisconnect::resolve(target),
            billing: BillingWatch::default(),
            supplier: None,
        })
    }

    /// Creates the target for a supplier, with a display name and the supplier's declared region.
    pub(crate) fn for_supplier(name: &str, supplier: Supplier, region: String) -> Result<Self, String> {
        let target = gateway_config::Target {
            region,
            name: name.to_owned(),
            base_url: format!("{}/v1", supplier.endpoint.trim_end_matches('/')),
            upstream_model: supplier.model.to_string(),
            ..gateway_config::Target::default()
        };
        Ok(Self {
            supplier: Some(supplier),
            ..Self::new(&format!("marketplace:{}", target.upstream_model), &target, false, None)?
        })
    }

    /// Returns the target's base URL, or `None` for the loopback target and the marketplace placeholder.
    pub fn base(&self) -> Option<&Url> {
        if let TargetLocation::Http { base, .. } = &self.address { Some(base) } else { None }
    }

    /// Adds the target's API key to `headers`, if it has a key.
    pub(crate) fn add_key_header(&self, headers: &mut http::HeaderMap) {
        if let TargetLocation::Http { credentials, .. } = &self.address {
            credentials.active().credential.into_iter().for_each(|credential| credential.add_header(headers));
        }
    }

    /// Returns whether this target is the marketplace placeholder, which must be replaced by a discovered supplier
    /// before a request can be sent.
    pub fn is_marketplace(&self) -> bool {
        matches!(self.address, TargetLocation::Marketplace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upstream_key_is_never_shown() {
        let target = gateway_config::Target {
            base_url: "http://127.0.0.1:1/v1/".into(),
            api_key: gateway_config::Secret::new("sk-hunter2"),
            ..gateway_config::Target::default()
        };
        let target = Target::new("m", &target, true, None).unwrap();
        assert!(!format!("{target:?}").contains("hunter2"));
        let TargetLocation::Http { base, .. } = target.address else { panic!("not http") };
        assert_eq!(base.as_str(), "http://127.0.0.1:1/v1/");
    }
}
