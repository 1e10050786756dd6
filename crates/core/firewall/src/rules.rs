//! Defines the guardrail rules that operators configure, with their modes and scopes. The rules form one document that
//! all nodes share.

use crate::builtin;
use ledger::model::{ANCESTORS_MAX, KeyId, Scope, ScopeKind, TeamId};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

/// The default for the maximum length in bytes of a match of a custom regular expression rule.
pub const DEFAULT_MATCH_BYTES: usize = 256;
/// The upper bound in bytes on the maximum match length that a custom regular expression rule can be configured with.
pub const MATCH_BYTES_MAX: usize = 4_096;
/// The maximum number of rules in a cluster.
pub const RULES_MAX: usize = 500;
/// The maximum total number of words in all word lists.
pub const WORDS_MAX: usize = 200_000;

/// The default for `Service::new_characters_max`, the maximum number of characters per request that are sent to the
/// model that detects personal names. Text that was scanned before does not count. The value is large enough for a
/// coding agent's first request.
pub const NEW_CHARACTERS_MAX: u64 = 150_000;
/// The types of personal data that `tokligence-names`, the external name detection service, can find.
pub const ENTITY_TYPES: [&str; 5] = ["PERSON", "LOCATION", "ADDRESS", "BIRTH_DATE", "DOCUMENT_NUMBER"];

/// The complete guardrail configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RuleSet {
    /// The guardrail rules by name. A built-in rule appears here only once an operator has configured it.
    pub rules: BTreeMap<String, Rule>,
    /// The policy for content that cannot be scanned, for the rules that have no policy of their own. `Refuse` affects
    /// only rules in `enforce` mode.
    pub unreadable: Option<UnreadablePolicy>,
    /// The names of the tools that may receive redacted secrets, card numbers and national IDs. Placeholders for such
    /// values are replaced by the originals only in calls to these tools.
    pub trusted_tools: BTreeSet<String>,
    /// The scopes, such as teams or API keys, whose requests are treated as coming from coding agents. For these
    /// requests, model output is never redacted and every tool is treated as if it were in `trusted_tools`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub coding_agents: BTreeSet<RuleScope>,
}

/// A guardrail rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rule {
    /// The detector that defines what the rule finds, such as a regular expression, a word list or an external service.
    pub finds: Detector,
    /// The rule's mode for each scope. See [`crate::effective`] for the mode that applies to a request.
    pub modes: BTreeMap<RuleScope, Mode>,
    /// Context words such as `phone`, one of which must appear shortly before a value for that value to count as a
    /// match. For a built-in rule, they extend the built-in context words. A rule that has no context words matches a
    /// value anywhere.
    pub near: Vec<String>,
    /// Case-insensitive exceptions that never count as a match. An entry with a leading `*` matches a suffix, and an
    /// entry with a trailing `*` matches a prefix.
    pub allow: Vec<String>,
    /// Additional exceptions for specific scopes, in the same format as `allow`. A request uses `allow` plus the list
    /// of the narrowest scope that covers it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub allow_for: BTreeMap<RuleScope, Vec<String>>,
    /// Whether the rule scans requests, responses or both.
    pub looks_at: ScanTarget,
    /// The rule's policy for content that cannot be scanned. Without any policy, images and audio pass, and documents
    /// do not. It is set only after the upgrade is finalized, because 0.3.0 cannot read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<UnreadablePolicy>,
}

/// The method by which a guardrail rule finds matches: a built-in detector, a regular expression, a word list or an
/// external service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum Detector {
    /// The built-in detector that has the same name as the rule.
    #[default]
    BuiltIn,
    /// A regular expression.
    Pattern {
        /// The expression in the syntax of Rust's `regex` crate. `^` and `$` are not allowed, and `\b` is allowed only
        /// at the start or end.
        pattern: String,
        /// The maximum length of a match, in bytes.
        longest: usize,
    },
    /// A case-insensitive list of words or phrases.
    Words {
        /// The words or phrases to match.
        words: Vec<String>,
    },
    /// A service that implements the generic guardrail API of `LiteLLM`.
    Guardrail(Service),
    /// A Presidio analyzer.
    Presidio(Service),
    /// The `tokligence-names` service, which uses a model to detect personal names, addresses and similar data.
    Names(Service),
    /// Azure Prompt Shields, which detects attacks.
    PromptShields(Service),
    /// A Bedrock guardrail, which blocks or masks content.
    BedrockGuardrail(Service),
    /// OpenAI's moderation API.
    OpenaiModeration(Service),
}

impl Detector {
    /// Returns the external guardrail service that this detector calls, if any.
    pub fn service(&self) -> Option<&Service> {
        match self {
            Self::BuiltIn | Self::Pattern { .. } | Self::Words { .. } => None,
            Self::Guardrail(service)
            | Self::Presidio(service)
            | Self::Names(service)
            | Self::PromptShields(service)
            | Self::BedrockGuardrail(service)
            | Self::OpenaiModeration(service) => Some(service),
        }
    }

    /// Returns the name of the detector's type, as used in the rules document and the API.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::BuiltIn => "built_in",
            Self::Pattern { .. } => "pattern",
            Self::Words { .. } => "words",
            Self::Guardrail(_) => "guardrail",
            Self::Presidio(_) => "presidio",
            Self::Names(_) => "names",
            Self::PromptShields(_) => "prompt_shields",
            Self::BedrockGuardrail(_) => "bedrock_guardrail",
            Self::OpenaiModeration(_) => "openai_moderation",
        }
    }

    /// Returns whether the detector is an external service that can give a verdict on a text as a whole, such as
    /// "blocked". Other detectors only report the positions of sensitive values.
    pub fn can_reject_text(&self) -> bool {
        self.service().is_some() && !matches!(self, Self::Presidio(_) | Self::Names(_))
    }

    /// Validates the settings of this detector's external guardrail service. Returns an error message if they are
    /// invalid, and `None` if they are valid or there is no service.
    fn validation_error(&self) -> Option<String> {
        let service = self.service()?;
        let is_source = |key: &str| key.is_empty() || key.starts_with("env:") || key.starts_with("file:");
        let is_version = |text: &str| {
            text == "DRAFT" || text.parse::<u32>().is_ok_and(|number| number > 0 && number.to_string() == text)
        };
        let is_known = |kind: &String| ENTITY_TYPES.contains(&kind.as_str());
        let problem = match self {
            Self::BedrockGuardrail(_) if service.region().is_empty() => {
                "specify the Bedrock guardrail by its ARN, e.g. \
                 arn:aws:bedrock:eu-central-1:123456789012:guardrail/abc123"
            }
            Self::BedrockGuardrail(_) if !is_version(&service.guardrail_version) => {
                "the guardrail version must be a number or DRAFT"
            }
            Self::Names(_) if !service.entities.iter().all(is_known) => {
                return Some(format!("the entity types must be chosen from {}", ENTITY_TYPES.join(", ")));
            }
            _ if !(service.url.starts_with("http://") || service.url.starts_with("https://")) => {
                "the URL must start with http:// or https://"
            }
            _ if !(10..=60_000).contains(&service.deadline_ms) => "the timeout must be between 10 and 60,000 ms",
            _ if !is_source(&service.key) => {
                "the API key must be given as env:NAME or file:PATH, so that each node can read it"
            }
            _ => return None,
        };
        Some(problem.to_owned())
    }
}

/// The settings of an external guardrail service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Service {
    /// The base URL of the service.
    pub url: String,
    /// The location from which each node reads the service's API key, as `env:NAME` or `file:PATH`. An empty string
    /// means that there is no key.
    pub key: String,
    /// The timeout in milliseconds for one call to the guardrail service.
    pub deadline_ms: u64,
    /// Whether the caller's identity is sent to the service.
    pub send_identity: bool,
    /// The language of the texts, for Presidio.
    pub language: String,
    /// The Presidio entity types to match, e.g. `PERSON`. An empty list matches all types.
    pub entities: Vec<String>,
    /// The minimum score of a match, in percent. Matches with a lower score are ignored.
    pub score_percent_min: u8,
    /// The maximum number of characters per request that are sent to the model that detects personal names. Text that
    /// was scanned before does not count. Defaults to [`NEW_CHARACTERS_MAX`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_characters_max: Option<u64>,
    /// Whether to forward or reject a request whose unscanned text is longer than `new_characters_max`. If `None`, the
    /// request is rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beyond: Option<UnreadablePolicy>,
    /// The ARN of the Bedrock guardrail.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub guardrail: String,
    /// The version of the Bedrock guardrail, which is a number or `DRAFT`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub guardrail_version: String,
}

impl Service {
    /// Returns the region in the Bedrock guardrail's ARN, or an empty string if there is no valid ARN.
    pub fn region(&self) -> &str {
        let is_plain =
            |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        match self.guardrail.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "bedrock", region, _, resource]
                if is_plain(region) && resource.strip_prefix("guardrail/").is_some_and(is_plain) =>
            {
                region
            }
            _ => "",
        }
    }
}

impl Default for Service {
    fn default() -> Self {
        Self {
            url: String::new(),
            key: String::new(),
            deadline_ms: 1_000,
            send_identity: false,
            language: "en".to_owned(),
            entities: Vec::new(),
            score_percent_min: 50,
            new_characters_max: None,
            beyond: None,
            guardrail: String::new(),
            guardrail_version: String::new(),
        }
    }
}

/// The action that a rule takes on a match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// The rule does not scan.
    #[default]
    Disabled,
    /// The rule only counts matches.
    Monitor,
    /// The rule replaces each match with a placeholder.
    Redact,
    /// The rule rejects the request or terminates the response.
    Enforce,
}

impl Mode {
    /// All modes, from the least to the most strict.
    pub const ALL: [Self; 4] = [Self::Disabled, Self::Monitor, Self::Redact, Self::Enforce];

    /// Returns the mode's lowercase name, e.g. `monitor`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Monitor => "monitor",
            Self::Redact => "redact",
            Self::Enforce => "enforce",
        }
    }

    /// Returns whether the mode changes or blocks content, which is true for both `Redact` and `Enforce`.
    pub fn is_enforcing(self) -> bool {
        self >= Self::Redact
    }
}

/// The traffic that a rule scans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScanTarget {
    /// Both requests and responses.
    #[default]
    Both,
    /// Only requests.
    Requests,
    /// Only responses.
    Answers,
}

/// The policy for content that cannot be scanned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnreadablePolicy {
    /// The unscannable content is forwarded as it is, and the occurrence is counted.
    Pass,
    /// The unscannable content is not forwarded.
    Refuse,
}

/// The set of requests that a guardrail setting applies to. The variants are ordered from widest to narrowest, and are
/// written as `cluster`, `model:NAME`, `team:ID` and `key:ID`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuleScope {
    /// All requests.
    Cluster,
    /// Requests for the model with the given name. The name is compared with the name that the client requested, the
    /// name after alias resolution, and the configured name (see [`ModelNames`]).
    Model(String),
    /// Requests with one API key, or with any of a team's API keys.
    Tenant(Scope),
}

impl RuleScope {
    /// Returns whether the request described by `subject` is in this scope, based on its API key, team or model.
    fn covers(&self, subject: RuleSubject<'_>) -> bool {
        match self {
            Self::Cluster => true,
            Self::Model(model) => subject.model.contains(&model.as_str()),
            Self::Tenant(scope) => scope.key() == Some(subject.key) || subject.team.map(TeamId::scope) == Some(*scope),
        }
    }

    /// Returns the key or team, or `None` for the cluster or a model.
    pub fn tenant(&self) -> Option<Scope> {
        match *self {
            Self::Tenant(scope) => Some(scope),
            Self::Cluster | Self::Model(_) => None,
        }
    }

    fn sort_key(&self) -> (u8, &str, Option<Scope>) {
        match self {
            Self::Cluster => (0, "", None),
            Self::Model(name) => (1, name, None),
            Self::Tenant(scope) => (if scope.kind == ScopeKind::Key { 3 } else { 2 }, "", Some(*scope)),
        }
    }
}

/// Orders scopes from the widest to the narrowest.
impl Ord for RuleScope {
    fn cmp(&self, other: &Self) -> Ordering {
        self.sort_key().cmp(&other.sort_key())
    }
}

impl PartialOrd for RuleScope {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for RuleScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, id) = match self {
            Self::Cluster => return f.write_str("cluster"),
            Self::Model(name) => return write!(f, "model:{name}"),
            Self::Tenant(Scope { kind: ScopeKind::Key, id }) => ("key", id),
            Self::Tenant(Scope { id, .. }) => ("team", id),
        };
        write!(f, "{kind}:{:032x}", u128::from_be_bytes(*id))
    }
}

impl FromStr for RuleScope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let id = |hex: &str| {
            let is_hex = hex.len() == 32 && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
            let id = u128::from_str_radix(hex, 16).ok().filter(|_| is_hex);
            id.map(u128::to_be_bytes).ok_or_else(|| format!("`{text}` must contain an ID of 32 hexadecimal digits"))
        };
        match text.split_once(':') {
            None if text == "cluster" => Ok(Self::Cluster),
            Some(("model", name)) if !name.is_empty() => Ok(Self::Model(name.to_owned())),
            Some(("team", hex)) => id(hex).map(|id| Self::Tenant(TeamId(id).scope())),
            Some(("key", hex)) => id(hex).map(|id| Self::Tenant(KeyId(id).scope())),
            _ => Err(format!("`{text}` is not a valid scope; use cluster, team:ID, key:ID or model:NAME")),
        }
    }
}

impl Serialize for RuleScope {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for RuleScope {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The three names under which a guardrail scope can refer to a model: the name that the client requested, the name
/// after alias resolution, and the configured model name or pattern that matched.
pub type ModelNames<'a> = [&'a str; 3];

/// The attributes of a request that determine which guardrail scopes cover it: its API key, its team and its models.
#[derive(Clone, Copy, Debug, Default)]
pub struct RuleSubject<'a> {
    /// The ID of the request's API key.
    pub key: KeyId,
    /// The ID of the API key's team, or `None` if the key has no team.
    pub team: Option<TeamId>,
    /// The teams above `team`, starting with its parent.
    pub ancestors: [Option<TeamId>; ANCESTORS_MAX],
    /// The model that the request is sent to. Model-scoped exceptions (`allow_for`) are looked up for this model only,
    /// and not for `other_models`.
    pub model: ModelNames<'a>,
    /// Further models whose guardrail modes also apply to the request, such as the originally requested model when a
    /// fallback serves it.
    pub other_models: &'a [ModelNames<'a>],
}

impl<'a> RuleSubject<'a> {
    /// Yields one `RuleSubject` for each model whose guardrail settings apply to the request: first `self`, then a copy
    /// with `model` replaced by each entry of `other_models`.
    pub(crate) fn per_model(self) -> impl Iterator<Item = Self> {
        std::iter::once(self.model).chain(self.other_models.iter().copied()).map(move |model| self.with_model(model))
    }

    fn with_model(self, model: ModelNames<'a>) -> Self {
        Self { model, ..self }
    }
}

impl Rule {
    fn team_mode(&self, team: TeamId) -> Mode {
        self.modes.get(&RuleScope::Tenant(team.scope())).copied().unwrap_or(Mode::Disabled)
    }

    /// Returns the narrowest scope in `allow_for` that covers the request, if any. That scope's exceptions apply in
    /// addition to `allow`.
    pub(crate) fn exception_scope(&self, subject: RuleSubject<'_>) -> Option<&RuleScope> {
        // The exceptions of a subteam or of its keys must not loosen a rule that an ancestor has.
        let subject = match subject.ancestors.into_iter().flatten().rfind(|it| self.team_mode(*it) != Mode::Disabled) {
            Some(team) => RuleSubject { team: Some(team), model: subject.model, ..RuleSubject::default() },
            None => subject,
        };
        self.allow_for.keys().rfind(|scope| scope.covers(subject))
    }

    /// Returns the rule's strictest mode across all scopes.
    pub fn strictest_mode(&self) -> Mode {
        self.modes.values().copied().max().unwrap_or_default()
    }
}

/// A validation error in a rule set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{rule}: {problem}")]
pub struct BadRule {
    /// The name of the invalid rule, or of the invalid part of the rule set.
    pub rule: String,
    /// A description of the error and how to fix it.
    pub problem: String,
}

impl BadRule {
    pub(crate) fn new(rule: &str, problem: impl Into<String>) -> Self {
        Self { rule: rule.to_owned(), problem: problem.into() }
    }
}

impl RuleSet {
    /// Returns whether all rules are disabled.
    pub fn are_all_disabled(&self) -> bool {
        self.rules.values().all(|rule| rule.strictest_mode() == Mode::Disabled)
    }

    /// Returns whether a request comes from a coding agent.
    pub fn is_coding_agent(&self, subject: RuleSubject<'_>) -> bool {
        self.coding_agents.iter().any(|scope| subject.per_model().any(|subject| scope.covers(subject)))
    }

    /// Returns whether any rule has a mode or an exception for a specific model.
    pub fn has_model_scopes(&self) -> bool {
        let mut scopes = self.rules.values().flat_map(|rule| rule.modes.keys().chain(rule.allow_for.keys()));
        scopes.any(|scope| matches!(scope, RuleScope::Model(_)))
    }

    /// Validates the rules and checks their limits. Patterns are validated later, when they are compiled.
    ///
    /// # Errors
    /// Returns an error if there are too many rules or a rule is invalid. The error identifies the first invalid rule.
    pub fn check(&self) -> Result<(), BadRule> {
        if self.rules.len() > RULES_MAX {
            return Err(BadRule::new(
                "rules",
                format!("there are {} rules, but at most {RULES_MAX} are allowed", self.rules.len()),
            ));
        }
        let mut words_in_all = 0;
        for (name, rule) in &self.rules {
            let bad = |problem: String| Err(BadRule::new(name, problem));
            let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
            if name.is_empty() || name.len() > 40 || !name.bytes().all(is_plain) {
                return bad("a rule name must be 1 to 40 characters long and use only a-z, 0-9 and _".to_owned());
            }
            let is_built_in = builtin::find(name).is_some();
            match &rule.finds {
                Detector::BuiltIn if !is_built_in => {
                    let problem = "no built-in rule has this name. Run `gateway guardrail list` to see the built-in \
                                   rules. To create a custom rule, specify a pattern or a word list";
                    return bad(problem.to_owned());
                }
                Detector::BuiltIn => {}
                _ if is_built_in => {
                    return bad("this name belongs to a built-in rule; choose a different name".to_owned());
                }
                Detector::Pattern { longest, .. } if !(1..=MATCH_BYTES_MAX).contains(longest) => {
                    return bad(format!("the maximum match length must be between 1 and {MATCH_BYTES_MAX} bytes"));
                }
                Detector::Pattern { .. } => {}
                Detector::Words { words } => {
                    words_in_all += words.len();
                    if words.is_empty()
                        || words.iter().any(|word| word.trim().is_empty() || word.len() > DEFAULT_MATCH_BYTES)
                    {
                        return bad(format!(
                            "`words` must list at least one word, and each word must be 1 to \
                             {DEFAULT_MATCH_BYTES} bytes long"
                        ));
                    }
                    if words_in_all > WORDS_MAX {
                        return bad(format!("all word lists combined can contain at most {WORDS_MAX} words"));
                    }
                }
                filter => filter.validation_error().map_or(Ok(()), bad)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_parses_from_its_text_form() {
        for of in [
            RuleScope::Cluster,
            RuleScope::Model("a:b".to_owned()),
            RuleScope::Tenant(TeamId([0xab; 16]).scope()),
            RuleScope::Tenant(KeyId([1; 16]).scope()),
        ] {
            assert_eq!(of.to_string().parse(), Ok(of));
        }
        for wrong in ["", "team:x", "key:+0000000000000000000000000000001", "model:", "user:00"] {
            assert!(wrong.parse::<RuleScope>().is_err(), "{wrong}");
        }
    }
}
