//! HTTP clients for external guardrail services.
//!
//! The rules alone determine which service is called and with which key. Client input never does.

mod bedrock;
mod chunking;
mod guardrail;
mod health;
mod moderation;
mod name_finder;
mod presidio;
mod prompt_shields;
mod service_client;
#[cfg(test)]
mod tests;
mod verdict_cache;

pub use name_finder::NamesModel;

use crate::routing::cloud::CloudIdentity;
use crate::upstream::Client;
use base::clock::boot_us;
use firewall::rules::{Detector, Service};
use gateway_config::{Auth, CloudVariables};
use health::{CallPermit, Health};
use parking_lot::Mutex;
use reqwest::{Method, Url};
use service_client::ServiceClient;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use store::identity::Caller;
use store::usage::RequestId;
use verdict_cache::VerdictCache;

/// The maximum number of external guardrail services whose circuit breaker state is tracked.
const SERVICES_MAX: usize = 1_000;
/// The timeout for fetching model information from the `tokligence-names` name detection service. It must cover a new
/// TLS connection and the request, which together take three round trips (1.2 s at a round-trip time of 400 ms).
const MODEL_INFO_TIMEOUT: Duration = Duration::from_secs(2);

/// An external guardrail service and the API that it uses.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Filter<'a> {
    /// LiteLLM's generic guardrail API.
    Guardrail(&'a Service),
    /// The Presidio analyzer API.
    Presidio(&'a Service),
    /// The API of `tokligence-names`, this project's service for detecting names in text.
    Names(&'a Service),
    PromptShields(&'a Service),
    Bedrock(&'a Service),
    Moderation(&'a Service),
}

/// A text and the name of the JSON field that contains it.
#[derive(Clone, Copy)]
pub(crate) struct Text<'a> {
    pub(crate) text: &'a str,
    pub(crate) field: &'a str,
}

/// Identifies where the texts sent to an external guardrail come from: the caller, the request, and whether they belong
/// to the request or its response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source<'a> {
    /// The caller that made the request. Its identity is sent to a service only if `send_identity` is set.
    pub(crate) caller: &'a Caller,
    pub(crate) request: RequestId,
    /// Whether the texts are model output.
    pub(crate) is_response: bool,
}

/// A service's verdict on a text. `Debug` does not show the text.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The text has no matches.
    Clean,
    /// The service found matches in the text. They are sorted by start position and can be nested.
    Found(Arc<[Match]>),
    /// The guardrail rewrote the text. The value is the replacement to use instead of the original.
    Changed(Arc<str>),
    /// The service blocked the batch of texts that were sent in one call. It does not identify the offending text, so
    /// this verdict is assigned to the first text of the batch.
    Blocked,
    /// The request had too much new text to check completely. The inner verdict applies to the part that was checked.
    Partial(Box<Verdict>),
}

/// A match in a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Match {
    /// The byte range of the match.
    pub range: Range<usize>,
    /// The entity type, e.g. `PERSON`. It has up to 64 letters, digits and underscores.
    pub kind: Arc<str>,
    pub(crate) score_percent: u8,
}

/// The error for an external guardrail service that failed or timed out. The request is rejected if the rule blocks or
/// redacts, and continues if the rule only monitors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GuardrailUnavailable;

/// The reason that a service returned no verdict. It never contains content from the service's response.
#[derive(Debug)]
enum Failure {
    /// The service is unavailable or misbehaving.
    Service(String),
    /// The service returned this HTTP status.
    Status(u16),
}

impl Failure {
    fn is_input_error(&self) -> bool {
        matches!(self, Self::Status(400 | 413 | 422))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service(cause) => f.write_str(cause),
            Self::Status(status) => write!(f, "the service returned HTTP status {status}"),
        }
    }
}

impl fmt::Debug for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Clean => f.write_str("Clean"),
            Self::Found(found) => f.debug_tuple("Found").field(found).finish(),
            Self::Changed(_) => f.write_str("Changed"),
            Self::Blocked => f.write_str("Blocked"),
            Self::Partial(part) => f.debug_tuple("Partial").field(part).finish(),
        }
    }
}

impl<'a> Filter<'a> {
    /// Returns the external guardrail service that a rule with the detector `finds` calls, or `None` if the gateway
    /// evaluates the rule itself.
    pub(crate) fn for_rule(finds: &'a Detector) -> Option<Self> {
        match finds {
            Detector::Guardrail(service) => Some(Self::Guardrail(service)),
            Detector::Presidio(service) => Some(Self::Presidio(service)),
            Detector::Names(service) => Some(Self::Names(service)),
            Detector::PromptShields(service) => Some(Self::PromptShields(service)),
            Detector::BedrockGuardrail(service) => Some(Self::Bedrock(service)),
            Detector::OpenaiModeration(service) => Some(Self::Moderation(service)),
            Detector::BuiltIn | Detector::Pattern { .. } | Detector::Words { .. } => None,
        }
    }

    pub(crate) fn service(self) -> &'a Service {
        match self {
            Self::Guardrail(service)
            | Self::Presidio(service)
            | Self::Names(service)
            | Self::PromptShields(service)
            | Self::Bedrock(service)
            | Self::Moderation(service) => service,
        }
    }

    /// Returns a SHA-256 hasher that has already been fed the service's settings and everything else, apart from the
    /// text, that affects a verdict. Callers add a text to the hasher to get that text's key in the verdict cache.
    fn cache_key_hasher(self, source: Source<'_>) -> Sha256 {
        let service = self.service();
        let (name, is_response) = match self {
            Self::Guardrail(_) => ("guardrail", source.is_response),
            Self::Bedrock(_) => ("bedrock", source.is_response),
            // These services do not distinguish requests from responses.
            Self::Names(_) => ("names", false),
            Self::PromptShields(_) => ("prompt_shields", false),
            Self::Moderation(_) => ("moderation", false),
            Self::Presidio(_) => ("presidio", false),
        };
        let caller = service.send_identity.then(|| source.caller.owners.scopes().collect::<Vec<_>>());
        // JSON encoding keeps the boundaries between the parts unambiguous, whatever they contain.
        let settings = serde_json::json!([name, service, is_response, caller]).to_string();
        Sha256::new_with_prefix(Sha256::digest(settings))
    }
}

/// The client for all external guardrail services.
#[derive(Debug)]
pub struct Services {
    client: Client,
    /// The circuit breaker state of each service, keyed by the service's serialized settings. Rules with different
    /// settings get separate breakers, so a rule whose timeout is too short cannot disable the service for other rules.
    health: Mutex<HashMap<String, Arc<Health>>>,
    cache: Mutex<VerdictCache>,
    variables: CloudVariables,
    /// The cloud identities of this machine, which authenticate calls to guardrail services that have no API key
    /// configured. They are keyed by OAuth scope for Azure and by region for AWS.
    identities: Mutex<HashMap<String, Arc<CloudIdentity>>>,
}

impl Services {
    /// Creates the client. Like upstream requests, guardrail calls use pooled connections and do not follow redirects.
    pub(crate) fn new(client: Client, variables: CloudVariables) -> Self {
        Self { client, health: Mutex::default(), cache: Mutex::default(), variables, identities: Mutex::default() }
    }

    /// Queries the `tokligence-names` name detection service for a description of the model that it runs. Returns
    /// `None` if the service does not respond.
    pub async fn names_model(&self, service: &Service) -> Option<NamesModel> {
        let call = ServiceClient::new(&self.client, Filter::Names(service), None).send(
            Method::GET,
            "/about",
            bytes::Bytes::new(),
        );
        tokio::time::timeout(MODEL_INFO_TIMEOUT, call).await.ok()?.ok()
    }

    /// Sends a test text to the `tokligence-names` name detection service and returns the matches. Returns `None` if
    /// the call fails, times out or covers only part of the text.
    pub async fn find_names(&self, service: &Service, text: &str) -> Option<Arc<[Match]>> {
        let texts = [Text { text, field: "" }];
        let call = name_finder::check(ServiceClient::new(&self.client, Filter::Names(service), None), &texts);
        match tokio::time::timeout(Duration::from_millis(service.deadline_ms), call).await.ok()?.ok()?.pop()? {
            Verdict::Clean => Some(Arc::default()),
            Verdict::Found(found) => Some(found),
            Verdict::Changed(_) | Verdict::Blocked | Verdict::Partial(_) => None,
        }
    }

    /// Returns a service's verdict for each text, in order. Recent verdicts are served from the cache. The service's
    /// timeout applies to the whole call.
    ///
    /// # Errors
    ///
    /// Returns an error if any text has no verdict.
    pub(crate) async fn check(
        &self,
        filter: Filter<'_>,
        texts: &[Text<'_>],
        source: Source<'_>,
    ) -> Result<Vec<Verdict>, GuardrailUnavailable> {
        let hash = filter.cache_key_hasher(source);
        let hash = |Text { text, field: member }: &Text<'_>| {
            let member = if matches!(filter, Filter::Names(_)) { member } else { "" };
            hash.clone()
                .chain_update(member.len().to_le_bytes())
                .chain_update(member)
                .chain_update(text)
                .finalize()
                .into()
        };
        let hashes: Vec<[u8; 32]> = texts.iter().map(hash).collect();
        let mut verdicts = {
            let mut cache = self.cache.lock();
            let now_us = boot_us();
            let known = |(one, hash): (&Text<'_>, _)| {
                if one.text.is_empty() { Some(Verdict::Clean) } else { cache.get(hash, now_us) }
            };
            texts.iter().zip(&hashes).map(known).collect::<Vec<_>>()
        };
        let missing: Vec<usize> = (0..texts.len()).filter(|&at| verdicts[at].is_none()).collect();
        if !missing.is_empty() {
            let uncached: Vec<Text<'_>> = missing.iter().map(|&at| texts[at]).collect();
            let fresh = self.call(filter, &uncached, source).await?;
            // If several texts were blocked together, the offending text is unknown, so no verdict can be cached.
            let is_known = missing.len() == 1 || !fresh.contains(&Verdict::Blocked);
            let mut cache = self.cache.lock();
            let now_us = boot_us();
            for (&at, verdict) in missing.iter().zip(fresh) {
                if is_known && !matches!(verdict, Verdict::Partial(_)) {
                    cache.put(hashes[at], verdict.clone(), now_us);
                }
                verdicts[at] = Some(verdict);
            }
        }
        verdicts.into_iter().collect::<Option<_>>().ok_or(GuardrailUnavailable)
    }

    /// Calls the service, unless its circuit breaker is open.
    async fn call(
        &self,
        filter: Filter<'_>,
        inputs: &[Text<'_>],
        source: Source<'_>,
    ) -> Result<Vec<Verdict>, GuardrailUnavailable> {
        let service = filter.service();
        let texts = &inputs.iter().map(|one| one.text).collect::<Vec<_>>();
        let health = self.service_health(service);
        let permit = CallPermit::try_acquire(&health, boot_us()).ok_or(GuardrailUnavailable)?;
        let identity = self.identity(filter);
        let client = ServiceClient::new(&self.client, filter, identity.as_deref());
        let call = async {
            match filter {
                Filter::Guardrail(_) => guardrail::check(client, texts, source).await,
                Filter::Presidio(_) => presidio::check(client, &health, texts).await,
                Filter::Names(_) => name_finder::check(client, inputs).await,
                Filter::PromptShields(_) => prompt_shields::check(client, texts).await,
                Filter::Bedrock(_) => bedrock::check(client, texts, source.is_response).await,
                Filter::Moderation(_) => moderation::check(client, texts).await,
            }
        };
        let result = match tokio::time::timeout(Duration::from_millis(service.deadline_ms), call).await {
            Ok(result) => result.and_then(|result| match result.len() == texts.len() {
                true => Ok(result),
                false => Err(Failure::Service("the service returned the wrong number of results".to_owned())),
            }),
            Err(_) => Err(Failure::Service(format!("the service timed out after {} ms", service.deadline_ms))),
        };
        let host =
            || Url::parse(&service.url).ok().and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default();
        match result {
            Ok(result) => {
                if permit.record_outcome(true, boot_us()) {
                    tracing::info!(service = host(), "an external guardrail has recovered");
                }
                Ok(result)
            }
            Err(failure) => {
                // A service that rejects this request's texts may still accept others.
                let should_log = if failure.is_input_error() {
                    permit.record_rejection()
                } else {
                    permit.record_outcome(false, boot_us())
                };
                if should_log {
                    tracing::warn!(service = host(), cause = %failure, "an external guardrail is unavailable");
                }
                Err(GuardrailUnavailable)
            }
        }
    }

    /// Returns the cloud identity of this machine with which to authenticate to an Azure or AWS guardrail. Returns
    /// `None` if the rule specifies an API key or uses another service.
    fn identity(&self, filter: Filter<'_>) -> Option<Arc<CloudIdentity>> {
        let (auth, within) = match filter {
            Filter::PromptShields(service) if service.key.is_empty() => {
                (Auth::Azure, crate::routing::cloud::national_scope(&service.url).unwrap_or(prompt_shields::SCOPE))
            }
            Filter::Bedrock(service) if service.key.is_empty() => (Auth::Aws, service.region()),
            _ => return None,
        };
        let mut known = self.identities.lock();
        let new = || self.client.machine_identity(auth, within, &self.variables);
        Some(known.entry(within.to_owned()).or_insert_with(new).clone())
    }

    fn service_health(&self, service: &Service) -> Arc<Health> {
        let settings = serde_json::json!(service).to_string();
        let mut known = self.health.lock();
        if known.len() >= SERVICES_MAX && !known.contains_key(&settings) {
            // Discard the entries that earlier versions of the rules left behind.
            known.clear();
        }
        known.entry(settings).or_default().clone()
    }
}
