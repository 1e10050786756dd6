//! Filters outside the gateway: asked over HTTP what they say of texts. Whom the gateway asks, and with which key, is in its rules; nothing
//! that a client sends decides it.

mod bedrock;
mod guardrail;
mod health;
mod kept;
mod line;
mod moderation;
mod names;
mod pieces;
mod presidio;
mod prompt_shields;
#[cfg(test)]
mod tests;

pub use names::NamesModel;

use crate::cloud::CloudIdentity;
use crate::upstream::Client;
use base::clock::boot_us;
use firewall::rules::{Finds, Service};
use health::{Health, Turn};
use kept::Kept;
use line::Line;
use reqwest::{Method, Url};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use store::config::{Auth, CloudVariables};
use store::identity::Caller;
use store::usage::RequestId;

/// Services of which it is remembered how they are.
const SERVICES_MAX: usize = 1_000;
/// The maximum time that `tokligence-names` can take to describe its model. A new TLS connection and the request take three round trips, 1.2 s
/// at 400 ms.
const ABOUT_WITHIN: Duration = Duration::from_secs(2);

/// What a service speaks.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Filter<'a> {
    /// The generic guardrail interface of LiteLLM.
    Guardrail(&'a Service),
    /// That of Presidio's analyzer.
    Presidio(&'a Service),
    /// That of `tokligence-names`.
    Names(&'a Service),
    PromptShields(&'a Service),
    Bedrock(&'a Service),
    Moderation(&'a Service),
}

/// A text, with the name of the member whose value it is.
#[derive(Clone, Copy)]
pub(crate) struct Text<'a> {
    pub(crate) text: &'a str,
    pub(crate) member: &'a str,
}

/// Where texts are from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source<'a> {
    /// Of whose request. Services get this only where `send_identity` is set.
    pub(crate) caller: &'a Caller,
    pub(crate) request: RequestId,
    /// Whether a model wrote them.
    pub(crate) is_answer: bool,
}

/// What a service says of a text. `Debug` does not show the text.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Nothing is wrong with it.
    Clean,
    /// This is in it, by where it begins. Some may lie within others.
    Found(Arc<[Match]>),
    /// This is to stand in its place.
    Changed(Arc<str>),
    /// It must not pass, nor may those that were asked for with it: the service does not say which of them it is, so that the first has this.
    Blocked,
    /// Too much of its request was new to read all of it; this holds for what was read.
    InPart(Box<Verdict>),
}

/// A place in a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Match {
    /// Units: bytes.
    pub range: Range<usize>,
    /// As `PERSON`: up to 64 letters, digits and `_`.
    pub kind: Arc<str>,
    pub(crate) score_percent: u8,
}

/// A service did not say what it was asked, in time or at all. Whether texts may pass then is for the rule's mode to say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoAnswer;

/// Why a service gives no answer. Holds nothing that it said.
#[derive(Debug)]
enum Failure {
    /// It is not well, or not what it should be.
    Service(String),
    /// It answered with this status.
    Status(u16),
}

impl Failure {
    fn is_of_texts(&self) -> bool {
        matches!(self, Self::Status(400 | 413 | 422))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service(cause) => f.write_str(cause),
            Self::Status(status) => write!(f, "it answers with status {status}"),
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
            Self::InPart(part) => f.debug_tuple("InPart").field(part).finish(),
        }
    }
}

impl<'a> Filter<'a> {
    /// The service that a rule asks, if it does.
    pub(crate) fn of(finds: &'a Finds) -> Option<Self> {
        match finds {
            Finds::Guardrail(service) => Some(Self::Guardrail(service)),
            Finds::Presidio(service) => Some(Self::Presidio(service)),
            Finds::Names(service) => Some(Self::Names(service)),
            Finds::PromptShields(service) => Some(Self::PromptShields(service)),
            Finds::BedrockGuardrail(service) => Some(Self::Bedrock(service)),
            Finds::OpenaiModeration(service) => Some(Self::Moderation(service)),
            Finds::BuiltIn | Finds::Pattern { .. } | Finds::Words { .. } => None,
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

    /// The beginning of the hash under which a verdict is kept: all that decides it beside the text.
    fn hash(self, source: Source<'_>) -> Sha256 {
        let service = self.service();
        let (name, is_answer) = match self {
            Self::Guardrail(_) => ("guardrail", source.is_answer),
            Self::Bedrock(_) => ("bedrock", source.is_answer),
            // These do not ask who wrote a text.
            Self::Names(_) => ("names", false),
            Self::PromptShields(_) => ("prompt_shields", false),
            Self::Moderation(_) => ("moderation", false),
            Self::Presidio(_) => ("presidio", false),
        };
        let caller =
            service.send_identity.then_some([Some(source.caller.key_id), source.caller.user, source.caller.team]);
        // Each part ends where the next begins, whatever is in it.
        let settings = serde_json::json!([name, service, is_answer, caller]).to_string();
        Sha256::new_with_prefix(Sha256::digest(settings))
    }
}

/// All services that rules ask.
#[derive(Debug)]
pub struct Services {
    client: Client,
    /// By their settings: a rule with a deadline that is too short takes no service from another.
    health: Mutex<HashMap<String, Arc<Health>>>,
    kept: Mutex<Kept>,
    variables: CloudVariables,
    /// Who this machine is at the clouds whose guards are asked without a key: at Azure by the scope, at AWS by the region.
    identities: Mutex<HashMap<String, Arc<CloudIdentity>>>,
}

impl Services {
    /// Asks over connections like those to upstreams, which are kept, and follow no redirects.
    pub(crate) fn new(client: Client, variables: CloudVariables) -> Self {
        Self { client, health: Mutex::default(), kept: Mutex::default(), variables, identities: Mutex::default() }
    }

    /// What `tokligence-names` says of itself; none where it does not answer.
    pub async fn names_model(&self, service: &Service) -> Option<NamesModel> {
        let asked =
            Line::new(&self.client, Filter::Names(service), None).send(Method::GET, "/about", bytes::Bytes::new());
        tokio::time::timeout(ABOUT_WITHIN, asked).await.ok()?.ok()
    }

    /// What it finds in a text that somebody tries; none where it does not read all of it in time.
    pub async fn names_in(&self, service: &Service, text: &str) -> Option<Arc<[Match]>> {
        let texts = [Text { text, member: "" }];
        let asked = names::ask(Line::new(&self.client, Filter::Names(service), None), &texts);
        match tokio::time::timeout(Duration::from_millis(service.deadline_ms), asked).await.ok()?.ok()?.pop()? {
            Verdict::Clean => Some(Arc::default()),
            Verdict::Found(found) => Some(found),
            Verdict::Changed(_) | Verdict::Blocked | Verdict::InPart(_) => None,
        }
    }

    /// Asks a service for its verdict on each of these texts, in their order. What it said of a text within the last minutes is not asked
    /// again. The service's deadline holds for all of it.
    ///
    /// # Errors
    /// When there is a text without a verdict.
    pub(crate) async fn ask(
        &self,
        filter: Filter<'_>,
        texts: &[Text<'_>],
        source: Source<'_>,
    ) -> Result<Vec<Verdict>, NoAnswer> {
        let hash = filter.hash(source);
        let hash = |Text { text, member }: &Text<'_>| {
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
            let (mut kept, now_us) = (self.kept(), boot_us());
            let known = |(one, hash): (&Text<'_>, _)| {
                if one.text.is_empty() { Some(Verdict::Clean) } else { kept.get(hash, now_us) }
            };
            texts.iter().zip(&hashes).map(known).collect::<Vec<_>>()
        };
        let open: Vec<usize> = (0..texts.len()).filter(|&at| verdicts[at].is_none()).collect();
        if !open.is_empty() {
            let asked: Vec<Text<'_>> = open.iter().map(|&at| texts[at]).collect();
            let said = self.call(filter, &asked, source).await?;
            // Of one that is blocked with others nothing is known.
            let is_known = open.len() == 1 || !said.contains(&Verdict::Blocked);
            let (mut kept, now_us) = (self.kept(), boot_us());
            for (&at, verdict) in open.iter().zip(said) {
                if is_known && !matches!(verdict, Verdict::InPart(_)) {
                    kept.put(hashes[at], verdict.clone(), now_us);
                }
                verdicts[at] = Some(verdict);
            }
        }
        verdicts.into_iter().collect::<Option<_>>().ok_or(NoAnswer)
    }

    /// Asks the service, if it is well.
    async fn call(
        &self,
        filter: Filter<'_>,
        placed: &[Text<'_>],
        source: Source<'_>,
    ) -> Result<Vec<Verdict>, NoAnswer> {
        let (service, texts) = (filter.service(), &placed.iter().map(|one| one.text).collect::<Vec<_>>());
        let health = self.health_of(service);
        let turn = Turn::take(&health, boot_us()).ok_or(NoAnswer)?;
        let identity = self.identity(filter);
        let line = Line::new(&self.client, filter, identity.as_deref());
        let asked = async {
            match filter {
                Filter::Guardrail(_) => guardrail::ask(line, texts, source).await,
                Filter::Presidio(_) => presidio::ask(line, &health, texts).await,
                Filter::Names(_) => names::ask(line, placed).await,
                Filter::PromptShields(_) => prompt_shields::ask(line, texts).await,
                Filter::Bedrock(_) => bedrock::ask(line, texts, source.is_answer).await,
                Filter::Moderation(_) => moderation::ask(line, texts).await,
            }
        };
        let said = match tokio::time::timeout(Duration::from_millis(service.deadline_ms), asked).await {
            Ok(said) => said.and_then(|said| match said.len() == texts.len() {
                true => Ok(said),
                false => Err(Failure::Service("it says something of another number of texts".to_owned())),
            }),
            Err(_) => Err(Failure::Service(format!("no answer within {} ms", service.deadline_ms))),
        };
        let host =
            || Url::parse(&service.url).ok().and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default();
        match said {
            Ok(said) => {
                if turn.end(true, boot_us()) {
                    tracing::info!(service = host(), "an external filter answers again");
                }
                Ok(said)
            }
            Err(failure) => {
                // One that takes no texts of this request may well take others.
                let is_news = if failure.is_of_texts() { turn.refuse() } else { turn.end(false, boot_us()) };
                if is_news {
                    tracing::warn!(service = host(), cause = %failure, "an external filter gives no verdict");
                }
                Err(NoAnswer)
            }
        }
    }

    /// Who this machine is to a cloud's guard for which its rule names no key.
    fn identity(&self, filter: Filter<'_>) -> Option<Arc<CloudIdentity>> {
        let (auth, within) = match filter {
            Filter::PromptShields(service) if service.key.is_empty() => (Auth::Azure, prompt_shields::SCOPE),
            Filter::Bedrock(service) if service.key.is_empty() => (Auth::Aws, service.region()),
            _ => return None,
        };
        let mut known = self.identities.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || self.client.identity_of_machine(auth, within, &self.variables);
        Some(known.entry(within.to_owned()).or_insert_with(new).clone())
    }

    fn health_of(&self, service: &Service) -> Arc<Health> {
        let settings = serde_json::json!(service).to_string();
        let mut known = self.health.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= SERVICES_MAX && !known.contains_key(&settings) {
            // Rules had others before.
            known.clear();
        }
        known.entry(settings).or_default().clone()
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
