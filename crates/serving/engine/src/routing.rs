//! What serves a model: a pool and its targets, built of the configuration. Decides nothing about capacity.

mod accounts;
mod answer_times;
mod at_cloud;
mod calls;
mod counted_prompts;
pub mod credential;
mod faults;
mod forbidden;
mod home_target;
mod limit_headers;
pub(crate) mod pace;
mod pools;
mod prompt_prefixes;
mod responsiveness;
mod retry_budget;
mod rotation;
mod silence;
mod sticky_targets;
mod supplier;
pub mod typical_output;

use crate::cloud::CloudIdentity;
use crate::error::Error;
pub use accounts::{Account, Accounts, Seals};
pub use at_cloud::AtCloud;
pub(crate) use at_cloud::{BETA, VERSION};
pub use calls::{CallEnd, Calls};
use counted_prompts::CountedPrompts;
use credential::{Credentials, Form};
use dialects::Wire;
use dialects::chat::Caching;
use dialects::cloud::Cloud;
use dialects::kinds::{Kind, Sent};
use dialects::models::{self, Profile};
use dialects::own::Own;
pub(crate) use faults::FailureKind;
pub use faults::{CallFailure, Cause, Faults, Unprocessed};
pub use forbidden::RefusedCallers;
use http::StatusCode;
pub use pace::Pace;
pub use pools::{BadPool, Configured, Pools};
use prompt_prefixes::PromptPrefixes;
use reqwest::Url;
pub use responsiveness::{PendingAnswer, Responsiveness, Trial};
use retry_budget::RetryBudget;
use rotation::Rotation;
use sha2::{Digest, Sha256};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use sticky_targets::StickyTargets;
use store::config::{self, Api, Dialect, HeaderPattern, Location, Tokenizer};
use store::list_prices::Seller;
pub use supplier::{HeldPass, Supplier, full_price};
use tokio::time::Instant;
use typical_output::TypicalOutput;

/// With less room than this for its answer, a conversation is too long: its client has to know. Units: tokens.
const OUTPUT_LEAST: u64 = 1_024;

/// The upstream capacity behind a model.
#[derive(Debug)]
pub struct Pool {
    /// Its name or pattern.
    pub label: Arc<str>,
    /// Who serves it.
    pub targets: Vec<Arc<Target>>,
    /// How the replicas of its one target are found, if that has any.
    pub replicas: Option<Arc<config::Replicas>>,
    rotation: Rotation,
    weights: Vec<u32>,
    /// Models that are tried in order when this one fails.
    pub fallback: Vec<Arc<str>>,
    pub(crate) budget: RetryBudget,
    pub tokenizer: Tokenizer,
    pub default_output: Option<u64>,
    pub typical_output: TypicalOutput,
    pub counted_prompts: CountedPrompts,
    cache: config::Cache,
    beginnings: PromptPrefixes,
    pub(crate) sticky_targets: StickyTargets,
    /// Whether a target of it is of the marketplace.
    pub buys: bool,
    /// Those of all pools, where a target of this one has an account.
    pub accounts: Option<Arc<Accounts>>,
    /// Tokens of prompt and output together.
    pub context_max: Option<u64>,
    /// The model that takes longer requests, if one does.
    pub larger_model: Option<Arc<str>>,
    pub request_max: Duration,
    /// Whether a stream may take longer, as long as events come.
    pub streams_last: bool,
    pub limits: ledger::model::PoolLimits,
    /// A hash of the model's name and serialized settings, which exclude API keys.
    pub fingerprint: [u8; 32],
}

/// One upstream of a pool.
#[derive(Debug)]
pub struct Target {
    /// Its name, which targets of several pools may share.
    pub name: Arc<str>,
    /// Where the ledger keeps its own limits, if it has any.
    pub own_pool: Option<Arc<str>>,
    /// Where the ledger keeps what its provider says of its limits.
    pub(crate) provider_pool: Arc<str>,
    /// How much a token counts in limits that its provider reads out of its cache.
    pub cached_percent: u8,
    /// What it speaks.
    pub dialect: Dialect,
    /// Where its key belongs, if that is known.
    pub(crate) account: Option<Account>,
    pub(crate) api: Api,
    /// Where it is.
    pub place: Place,
    /// What it has at a cloud.
    pub cloud: Option<Box<AtCloud>>,
    /// Where it computes.
    pub location: Location,
    /// The provider whose list prices can apply.
    pub seller: Option<Seller>,
    /// The model's name there, when it is not the one that was asked for. A `*` in it stands for what stands in that of a pattern.
    model: Option<Arc<str>>,
    /// What stands before and behind the `*` of the pattern that it serves.
    around: Option<(Box<str>, Box<str>)>,
    pub output_field: &'static str,
    /// Whether OpenAI itself is there, or a cloud with its contract, which have both of its APIs. A relay has what `api` says.
    is_at_openai: bool,
    /// The host by which the table of models knows it.
    host: Option<Box<str>>,
    /// Headers of clients that it gets beside those of its dialect.
    pub(crate) client_headers: Vec<HeaderPattern>,
    /// What its model takes, as the operator configured it.
    own: Own,
    /// What the model takes that was asked for first.
    usual: OnceLock<(Wire, Box<str>, Profile)>,
    /// What it says of its limits.
    pub pace: Pace,
    /// How its calls ended.
    pub calls: Calls,
    /// Why they failed.
    pub faults: Faults,
    /// How long it takes to answer, and whether it does.
    pub responsiveness: Responsiveness,
    /// Who was refused with 403.
    pub forbidden: RefusedCallers,
    /// Who serves there, where the marketplace found it.
    pub supplier: Option<Supplier>,
}

/// Where a target is.
#[derive(Debug)]
pub enum Place {
    /// In this process.
    Loopback,
    /// At whichever supplier the marketplace finds.
    Marketplace,
    /// Behind a base URL, whose query goes with every call.
    Http {
        /// Its address.
        base: Url,
        /// What it is called with.
        credentials: Box<Credentials>,
    },
}

/// A model's name, resolved.
#[derive(Clone, Debug)]
pub struct ResolvedModel {
    /// The model, after aliases.
    pub model: Arc<str>,
    /// The pool that serves it.
    pub pool: Arc<Pool>,
}

impl Place {
    fn of(target: &config::Target, cloud: Option<&AtCloud>) -> Result<Self, String> {
        match target.dialect {
            Dialect::Loopback => Ok(Self::Loopback),
            Dialect::Marketplace => Ok(Self::Marketplace),
            dialect => {
                let base = Url::parse(&target.base_url).map_err(|cause| format!("base_url: {cause}"))?;
                let is_azures = base.query().is_some_and(|query| query.contains("api-version="));
                let form = cloud.map_or_else(|| Form::of(dialect, is_azures), |cloud| cloud.key_form(dialect));
                let configured = credential::configured(&form, &target.api_key)?;
                Ok(Self::Http { base, credentials: Box::new(Credentials::new(form, configured)) })
            }
        }
    }
}

impl Pool {
    fn new(
        label: &str,
        pool: &config::Pool,
        (retry_percent, silence): (u32, Duration),
        accounts: Arc<Accounts>,
        known: impl Fn(&config::Target) -> Option<Arc<Target>>,
        identity: impl Fn(&config::Target) -> Option<Arc<CloudIdentity>>,
    ) -> Result<Self, String> {
        let targets = pool.targets(label);
        let model = if pool.upstream_model.is_empty() { label } else { &pool.upstream_model };
        let is_openais = |target: &config::Target| matches!(target.dialect, Dialect::Openai | Dialect::Loopback);
        let tokenizer = pool.tokenizer.of(model, targets.iter().all(is_openais));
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
            replicas: (pool.replicas.find != config::FindReplicas::Off).then(|| Arc::new(pool.replicas.clone())),
            rotation: Rotation::new(&weights),
            weights,
            fallback: pool.fallback.iter().map(|model| model.as_str().into()).collect(),
            budget: RetryBudget::new(retry_percent),
            tokenizer,
            cache: pool.cache,
            beginnings: PromptPrefixes::default(),
            sticky_targets: StickyTargets::default(),
            buys: targets.iter().any(|target| target.dialect == Dialect::Marketplace),
            accounts: Some(accounts).filter(|_| targets.iter().any(|target| !target.account.is_empty())),
            typical_output: TypicalOutput::default(),
            counted_prompts: CountedPrompts::default(),
            default_output: (pool.default_max_tokens > 0).then_some(pool.default_max_tokens),
            context_max: (pool.max_context_length > 0).then_some(pool.max_context_length),
            larger_model: (!pool.larger_model.is_empty()).then(|| pool.larger_model.as_str().into()),
            request_max: pool.request_max(),
            streams_last: pool.max_request_ms == 0,
            limits: pool.limits(),
            fingerprint: Sha256::digest(serde_json::to_vec(&(label, pool)).map_err(|cause| cause.to_string())?).into(),
        })
    }

    /// The output of one choice that is reserved, given what the client allows, else what is `usual`. A number of our own shrinks to fit
    /// the context.
    ///
    /// # Errors
    /// [`Error::ContextLength`] when prompt and output do not fit.
    pub fn output_max(&self, prompt: u64, asked: Option<u64>, typical_output: u64) -> Result<u64, Error> {
        let most = self.context_max.unwrap_or(u64::MAX);
        let left = most.saturating_sub(prompt);
        let output = asked.unwrap_or_else(|| self.default_output.unwrap_or(typical_output).min(left.max(1)));
        if output > left {
            let needed = prompt.saturating_add(output);
            return Err(Error::ContextLength { most, needed, prompt, output });
        }
        Ok(output)
    }

    /// What is left for the answer to a prompt, where that is enough for one.
    pub fn output_left(&self, prompt: u64) -> Option<u64> {
        let left = self.context_max?.saturating_sub(prompt);
        (left >= OUTPUT_LEAST).then_some(left)
    }

    /// How many tokens its model reads and writes together, and how many it writes at the most, where that is known.
    pub fn model_limits(&self, name: &str) -> (Option<u64>, Option<u64>) {
        let (context, output) = self.profile(name).limits();
        (self.context_max.or(context), output)
    }

    /// What its model takes.
    pub fn profile(&self, name: &str) -> Profile {
        let target = self.first();
        let wire = target.wire(Wire::Chat).unwrap_or(Wire::Chat);
        target.profile(Wire::Chat, wire, &target.model_named(&name.into())).1
    }

    /// Which prompts Anthropic is asked to keep.
    pub fn caching(&self) -> Caching<'_> {
        match self.cache {
            config::Cache::Auto => Caching::Auto(&self.beginnings),
            config::Cache::Off => Caching::Off,
            config::Cache::Always => Caching::Always,
        }
    }

    /// The first of its targets, which stands for the pool where one is to be named.
    pub fn first(&self) -> &Target {
        self.targets.first().expect("a pool is built with at least one target")
    }

    /// Shares requests by the weights that are `set`, and by those of the configuration where none is.
    pub fn set_weights(&self, set: impl Fn(&str) -> Option<u32>) {
        self.rotation.set(|target| set(&self.targets[target].name));
    }

    /// The turn of the next request.
    pub(crate) fn next_turn(&self) -> usize {
        self.rotation.next()
    }

    /// The target at which a conversation is at home, on whatever node.
    pub(crate) fn home(&self, begun: u64) -> Option<usize> {
        let targets = self.targets.iter().zip(&self.weights).map(|(target, &weight)| (&*target.name, weight));
        home_target::of(begun, targets)
    }

    /// The targets, by number, in the order in which a request of this turn tries them.
    pub fn rotation(&self, turn: usize) -> impl Iterator<Item = usize> + '_ {
        self.rotation.from(turn)
    }
}

impl Target {
    /// What a model is called there that a client asked for.
    pub fn model_named(&self, asked: &Arc<str>) -> Arc<str> {
        let Some(model) = &self.model else { return asked.clone() };
        let (Some((head, tail)), Some((before, behind))) = (&self.around, model.split_once('*')) else {
            return model.clone();
        };
        let within = asked.strip_prefix(&**head).and_then(|rest| rest.strip_suffix(&**tail)).unwrap_or(asked);
        format!("{before}{within}{behind}").into()
    }

    /// Whether the provider keeps requests for `model` in one region, which can cost more.
    pub fn is_regional(&self, model: &Arc<str>) -> bool {
        self.seller.as_ref().is_some_and(|seller| seller.is_regional)
            || self.location.is_regional(&self.model_named(model))
    }

    /// The form in which it takes a request that came in `wire`; none where it has no such thing.
    pub fn wire(&self, wire: Wire) -> Option<Wire> {
        match (self.dialect, self.api) {
            (Dialect::Loopback, _) if wire.is_embedding() => None,
            _ if self.cloud.as_ref().is_some_and(|cloud| !cloud.api.takes(wire)) => None,
            (Dialect::Openai, Api::Responses) if !wire.is_embedding() => Some(Wire::Responses),
            (Dialect::Openai, Api::Both) if wire == Wire::Responses => Some(Wire::Responses),
            (dialect, _) => dialect.family().vendor().takes(wire),
        }
    }

    /// Where it takes a call of a kind for one of its models, behind its base URL; none where it has no such thing.
    pub fn path_of(&self, kind: &Kind, model: &str) -> Option<String> {
        let Place::Http { base, .. } = &self.place else { return None };
        if self.dialect != Dialect::Openai || self.cloud.as_ref().is_some_and(|cloud| cloud.api != Cloud::Azure) {
            return None;
        }
        let up = if kind.is_beside_version && base.path().trim_end_matches('/').ends_with("/v1") { "/.." } else { "" };
        Some(match kind.sent {
            Sent::Socket => {
                let model = percent_encoding::utf8_percent_encode(model, percent_encoding::NON_ALPHANUMERIC);
                format!("{}?model={model}", kind.path)
            }
            Sent::Json | Sent::Form => format!("{up}{}", kind.path),
        })
    }

    /// What stands for the answer cache where a call has a target.
    pub(crate) fn of_cache() -> Self {
        let target =
            config::Target { name: "answer-cache".to_owned(), dialect: Dialect::Loopback, ..config::Target::default() };
        Self::new(&target.name, &target, true, None).expect("a target in this process has neither address nor key")
    }

    /// What one of its models takes of a request that came in one form and is to go out in another. OpenAI serves some models better
    /// behind its newer API.
    pub fn profile(&self, came_in: Wire, to: Wire, model: &str) -> (Wire, Profile) {
        let profile = self.profile_as(to, model);
        if to == Wire::Chat && came_in != Wire::Chat && self.is_at_openai && profile.wants_responses() {
            return (Wire::Responses, self.profile_as(Wire::Responses, model));
        }
        (to, profile)
    }

    /// What a model takes that is asked in this form. Most targets are asked for one model in one form, which is looked up once.
    fn profile_as(&self, wire: Wire, model: &str) -> Profile {
        if let Some(profile) = self.own.of(wire) {
            return profile;
        }
        let of = || Profile::of(wire, self.host.as_deref(), model);
        let (usual_wire, usual_model, profile) = self.usual.get_or_init(|| (wire, model.into(), of()));
        if *usual_wire == wire && **usual_model == *model { *profile } else { of() }
    }

    /// Whether an answer to a caller says that the provider refuses the gateway's own key.
    pub fn refuses_key(&self, status: StatusCode, caller: [u8; 16]) -> bool {
        match status {
            StatusCode::UNAUTHORIZED => true,
            StatusCode::FORBIDDEN => self.forbidden.note(caller, Instant::now()),
            _ => false,
        }
    }

    /// Whose token it gets, where it is called by the identity of the machine.
    pub fn identity(&self) -> Option<&Arc<CloudIdentity>> {
        self.cloud.as_ref()?.identity.as_ref()
    }

    fn new(
        label: &str,
        target: &config::Target,
        is_only: bool,
        identity: Option<Arc<CloudIdentity>>,
    ) -> Result<Self, String> {
        let cloud = AtCloud::of(target, identity);
        let place = Place::of(target, cloud.as_deref())?;
        let host = if let Place::Http { base, .. } = &place { base.host_str() } else { None };
        // `openai/*` is how many clients name all of OpenAI's models, and OpenAI itself knows none of that name.
        let of_vendor = target.dialect.vendor().filter(|vendor| host == Some(vendor.host.0));
        let without_vendor = of_vendor.and_then(|vendor| label.strip_prefix(vendor.name)?.strip_prefix('/'));
        let model = Some(target.upstream_model.as_str()).filter(|model| !model.is_empty()).or(without_vendor);
        let model: Option<Arc<str>> = model.map(Into::into);
        let around = label.split_once('*').map(|(head, tail)| (head.into(), tail.into()));
        let cached_percent = target.cached_input_percent.of(target.dialect, host);
        let (has_openai, is_at_openai) = match &cloud {
            Some(cloud) => cloud.has_openai(model.as_deref().unwrap_or(label)),
            None => (false, host.is_some_and(models::is_openais)),
        };
        let host = if has_openai { Some(models::OPENAI) } else { host };
        let own = Own::new(&target.takes, host, model.as_deref().unwrap_or(label));
        let own = own.map_err(|problem| format!("takes: {problem}"))?;
        let is_openais = is_at_openai || own.of(Wire::Chat).is_some_and(Profile::is_openais);
        let output_field = match target.max_tokens_field {
            // OpenAI takes the newer name for every model, and for some no other.
            config::MaxTokensField::MaxTokens if !is_openais => "max_tokens",
            config::MaxTokensField::MaxTokens | config::MaxTokensField::MaxCompletionTokens => "max_completion_tokens",
        };
        Ok(Self {
            own,
            usual: OnceLock::new(),
            name: target.name.as_str().into(),
            own_pool: target.own_pool(label).map(Into::into),
            provider_pool: if is_only { label.into() } else { format!("{label}@{}", target.name).into() },
            cached_percent,
            dialect: target.dialect,
            account: (!target.account.is_empty())
                .then(|| Account { dialect: target.dialect, name: target.account.as_str().into() }),
            api: target.api,
            host: host.map(Into::into),
            place,
            cloud,
            location: target.location(),
            seller: Seller::for_target(target),
            model,
            around,
            output_field,
            is_at_openai,
            client_headers: target.client_headers.clone(),
            pace: Pace::default(),
            calls: Calls::default(),
            faults: Faults::default(),
            responsiveness: Responsiveness::default(),
            forbidden: RefusedCallers::default(),
            supplier: None,
        })
    }

    /// The target that a supplier is, under a name that people read, in the region that it names.
    ///
    /// # Errors
    /// When it has no address.
    pub(crate) fn of_supplier(name: &str, supplier: Supplier, region: String) -> Result<Self, String> {
        let target = config::Target {
            region,
            name: name.to_owned(),
            base_url: format!("{}/v1", supplier.endpoint.trim_end_matches('/')),
            upstream_model: supplier.model.to_string(),
            ..config::Target::default()
        };
        Ok(Self {
            supplier: Some(supplier),
            ..Self::new(&format!("marketplace:{}", target.upstream_model), &target, false, None)?
        })
    }

    /// Its base URL, if it has an address.
    pub fn base(&self) -> Option<&Url> {
        if let Place::Http { base, .. } = &self.place { Some(base) } else { None }
    }

    /// Adds the key that it is called with, if it has one.
    pub(crate) fn put_key(&self, headers: &mut http::HeaderMap) {
        if let Place::Http { credentials, .. } = &self.place {
            credentials.in_force().credential.into_iter().for_each(|credential| credential.put(headers));
        }
    }

    /// Whether a supplier is to be found for it first.
    pub fn is_of_marketplace(&self) -> bool {
        matches!(self.place, Place::Marketplace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upstream_key_is_never_shown() {
        let target = config::Target {
            base_url: "http://127.0.0.1:1/v1/".into(),
            api_key: config::Secret::new("sk-hunter2"),
            ..config::Target::default()
        };
        let target = Target::new("m", &target, true, None).unwrap();
        assert!(!format!("{target:?}").contains("hunter2"));
        let Place::Http { base, .. } = target.place else { panic!("not http") };
        assert_eq!(base.as_str(), "http://127.0.0.1:1/v1/");
    }
}
