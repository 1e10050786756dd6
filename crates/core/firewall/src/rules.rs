//! What operators decide: the rules, what each does and for whom. One document, which all nodes have.

use crate::builtin;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

/// The longest match of a pattern that does not say.
///
/// Units: bytes.
pub const LONGEST: usize = 256;
/// The most that a pattern may state.
pub const LONGEST_MAX: usize = 4_096;
/// Rules that one group may have.
pub const RULES_MAX: usize = 500;
/// Words of all lists together.
pub const WORDS_MAX: usize = 200_000;

/// What the model of names reads for one request, where its rule does not say: more than a coding agent begins with.
pub const NEW_CHARACTERS_MAX: u64 = 150_000;
/// What `tokligence-names` finds.
pub const KINDS_OF_NAMES: [&str; 5] = ["PERSON", "LOCATION", "ADDRESS", "BIRTH_DATE", "DOCUMENT_NUMBER"];

/// All rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RuleSet {
    /// By name. A built-in rule stands here once somebody has set anything of it.
    pub rules: BTreeMap<String, Rule>,
    /// What becomes of requests with parts that nobody can read, where a rule in `enforce` covers them. Decided with the first such rule.
    pub unreadable: Option<Unreadable>,
    /// Tools whose arguments get secrets, cards and national ids back.
    pub trusted_tools: BTreeSet<String>,
    /// Whose requests are those of coding agents: nothing that a model writes for them is replaced, and all their tools are trusted.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub coding_agents: BTreeSet<For>,
}

/// One rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rule {
    /// What it looks for.
    pub finds: Finds,
    /// The modes by scope. The key's mode takes precedence, then the team's, the model's and the cluster's.
    pub modes: BTreeMap<For, Mode>,
    /// Only matches count that have one of these words shortly before them.
    pub near: Vec<String>,
    /// Texts that are no match, whatever the letter case; one that begins with `*` is the end of some, one that ends with it the beginning.
    pub allow: Vec<String>,
    /// The same for some only. Of several that hold for a request those of the narrowest count, beside those of all.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub allow_for: BTreeMap<For, Vec<String>>,
    /// Where it looks.
    pub looks_at: LooksAt,
}

/// What a rule looks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum Finds {
    /// What the built-in rule of its name does.
    #[default]
    BuiltIn,
    /// A regular expression.
    Pattern {
        /// In the syntax of Rust's `regex`, without `^` and `$`; `\b` at its ends only.
        pattern: String,
        /// A match has at most so many bytes.
        longest: usize,
    },
    /// Words or phrases, whatever the letter case.
    Words {
        /// Which.
        words: Vec<String>,
    },
    /// What a service says that speaks the generic guardrail interface of LiteLLM.
    Guardrail(Service),
    /// What Presidio's analyzer finds.
    Presidio(Service),
    /// What `tokligence-names` finds.
    Names(Service),
    /// Attacks that Azure's Prompt Shields find.
    PromptShields(Service),
    /// What a guardrail of Bedrock blocks or masks.
    BedrockGuardrail(Service),
    /// What OpenAI's moderation flags.
    OpenaiModeration(Service),
}

impl Finds {
    /// The filter outside that is asked, if one is.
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

    /// Its kind, as documents and routes name it.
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

    /// Whether it may refuse a whole text, rather than find values in it.
    pub fn judges(&self) -> bool {
        self.service().is_some() && !matches!(self, Self::Presidio(_) | Self::Names(_))
    }

    /// What is wrong with the settings of its filter.
    fn problem(&self) -> Option<String> {
        let service = self.service()?;
        let is_source = |key: &str| key.is_empty() || key.starts_with("env:") || key.starts_with("file:");
        let is_version = |text: &str| {
            text == "DRAFT" || text.parse::<u32>().is_ok_and(|number| number > 0 && number.to_string() == text)
        };
        let is_known = |kind: &String| KINDS_OF_NAMES.contains(&kind.as_str());
        let problem = match self {
            Self::BedrockGuardrail(_) if service.region().is_empty() => {
                "name the guardrail by its ARN, as arn:aws:bedrock:eu-central-1:123456789012:guardrail/abc123"
            }
            Self::BedrockGuardrail(_) if !is_version(&service.guardrail_version) => {
                "its version must be a number, or DRAFT"
            }
            Self::Names(_) if !service.entities.iter().all(is_known) => {
                return Some(format!("its kinds must be some of {}", KINDS_OF_NAMES.join(", ")));
            }
            _ if !(service.url.starts_with("http://") || service.url.starts_with("https://")) => {
                "its address must begin with http:// or https://"
            }
            _ if !(10..=60_000).contains(&service.deadline_ms) => "its deadline must be 10 to 60000 ms",
            _ if !is_source(&service.key) => "its key must be given as env:NAME or file:PATH, which each node reads",
            _ => return None,
        };
        Some(problem.to_owned())
    }
}

/// A filter outside the gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Service {
    /// Its base address.
    pub url: String,
    /// Its key: `env:NAME` or `file:PATH` on each node; empty for none.
    pub key: String,
    /// How long it may take for one request.
    pub deadline_ms: u64,
    /// It gets who calls.
    pub send_identity: bool,
    /// The language of texts, for Presidio.
    pub language: String,
    /// Presidio's kinds that count, as `PERSON`; none: all.
    pub entities: Vec<String>,
    /// Findings with a lower score do not count. In percent.
    pub score_percent_min: u8,
    /// For names: how much text of one request the model reads that it has not seen before; none is [`NEW_CHARACTERS_MAX`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_characters_max: Option<u64>,
    /// What becomes of a request with more; none refuses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beyond: Option<Unreadable>,
    /// For Bedrock: the guardrail's ARN.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub guardrail: String,
    /// Its version: a number, or `DRAFT`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub guardrail_version: String,
}

impl Service {
    /// The region of its guardrail; empty where it names none.
    pub fn region(&self) -> &str {
        let is_plain =
            |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        match self.guardrail.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "bedrock", region, _, of]
                if is_plain(region) && of.strip_prefix("guardrail/").is_some_and(is_plain) =>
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

/// What a rule does with what it finds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// It does not look.
    #[default]
    Disabled,
    /// It counts.
    Monitor,
    /// It puts a stand-in in the place of each match.
    Redact,
    /// It refuses the request, or ends the answer.
    Enforce,
}

impl Mode {
    /// Every mode, the mildest first.
    pub const ALL: [Self; 4] = [Self::Disabled, Self::Monitor, Self::Redact, Self::Enforce];

    /// Its name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Monitor => "monitor",
            Self::Redact => "redact",
            Self::Enforce => "enforce",
        }
    }

    /// Whether it changes or ends anything.
    pub fn acts(self) -> bool {
        self >= Self::Redact
    }
}

/// Where a rule looks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LooksAt {
    /// At requests and answers.
    #[default]
    Both,
    /// At requests.
    Requests,
    /// At answers.
    Answers,
}

/// What becomes of what nobody can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unreadable {
    /// It goes on, and is counted.
    Pass,
    /// The request is refused.
    Refuse,
}

/// For whom a mode holds, the widest first. As text: `cluster`, `team:ID`, `key:ID`, `model:NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum For {
    /// Everybody.
    Cluster,
    /// Requests for a model, by any of its [`ModelNames`].
    Model(String),
    /// A team's keys.
    Team([u8; 16]),
    /// A key.
    Key([u8; 16]),
}

impl For {
    /// Whether this scope covers the caller or the model that receives the request.
    fn holds(&self, whose: Whose<'_>) -> bool {
        match self {
            Self::Cluster => true,
            Self::Model(model) => whose.model.contains(&model.as_str()),
            Self::Team(team) => whose.team == Some(*team),
            Self::Key(key) => *key == whose.key,
        }
    }
}

impl fmt::Display for For {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, id) = match self {
            Self::Cluster => return f.write_str("cluster"),
            Self::Model(name) => return write!(f, "model:{name}"),
            Self::Team(id) => ("team", id),
            Self::Key(id) => ("key", id),
        };
        write!(f, "{kind}:{:032x}", u128::from_be_bytes(*id))
    }
}

impl FromStr for For {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let id = |hex: &str| {
            let is_hex = hex.len() == 32 && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
            let id = u128::from_str_radix(hex, 16).ok().filter(|_| is_hex);
            id.map(u128::to_be_bytes).ok_or_else(|| format!("`{text}` must name an id of 32 hexadecimal digits"))
        };
        match text.split_once(':') {
            None if text == "cluster" => Ok(Self::Cluster),
            Some(("model", name)) if !name.is_empty() => Ok(Self::Model(name.to_owned())),
            Some(("team", hex)) => id(hex).map(Self::Team),
            Some(("key", hex)) => id(hex).map(Self::Key),
            _ => Err(format!("`{text}` must be cluster, team:ID, key:ID or model:NAME")),
        }
    }
}

impl Serialize for For {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for For {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The names of one model: the requested name, the name after aliases, and the configured name or pattern that serves it.
pub type ModelNames<'a> = [&'a str; 3];

/// The caller and the models of a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Whose<'a> {
    /// Its key.
    pub key: [u8; 16],
    /// The key's team.
    pub team: Option<[u8; 16]>,
    /// The model that receives the request. Only this model's exceptions apply.
    pub model: ModelNames<'a>,
    /// Other models whose modes also apply, such as the requested model when a fallback serves the request.
    pub other_models: &'a [ModelNames<'a>],
}

impl Whose<'_> {
    /// Returns the request once for each of its models.
    fn per_model(self) -> impl Iterator<Item = Self> {
        std::iter::once(self).chain(self.other_models.iter().map(move |&model| Self { model, ..self }))
    }
}

impl Rule {
    /// Returns the rule's mode for a request, which is the strictest mode among the request's models.
    pub fn mode(&self, whose: Whose<'_>) -> Mode {
        whose.per_model().map(|whose| self.mode_for_one_model(whose)).max().unwrap_or_default()
    }

    fn mode_for_one_model(&self, whose: Whose<'_>) -> Mode {
        // The narrowest scope comes last.
        let mut matching = self.modes.iter().rev().filter(|(of, _)| of.holds(whose));
        match matching.next() {
            // No name of a model can weaken the mode that is set for another of its names.
            Some((For::Model(_), &mode)) => {
                matching.filter(|(of, _)| matches!(of, For::Model(_))).map(|(_, mode)| *mode).fold(mode, Mode::max)
            }
            Some((_, &mode)) => mode,
            None => Mode::Disabled,
        }
    }

    /// Whose exceptions hold for a request beside those of all.
    pub(crate) fn exceptions_of(&self, whose: Whose<'_>) -> Option<&For> {
        self.allow_for.keys().rfind(|of| of.holds(whose))
    }

    /// The strictest of its modes.
    pub fn strictest(&self) -> Mode {
        self.modes.values().copied().max().unwrap_or_default()
    }
}

/// What is wrong with a set of rules.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{rule}: {problem}")]
pub struct BadRule {
    /// Which rule; or what else it is about.
    pub rule: String,
    /// What is wrong, and what to do.
    pub problem: String,
}

impl BadRule {
    pub(crate) fn new(rule: &str, problem: impl Into<String>) -> Self {
        Self { rule: rule.to_owned(), problem: problem.into() }
    }
}

impl RuleSet {
    /// Whether no rule looks at anything.
    pub fn is_idle(&self) -> bool {
        self.rules.values().all(|rule| rule.strictest() == Mode::Disabled)
    }

    /// Whether a request is that of a coding agent.
    pub fn is_of_coding_agent(&self, whose: Whose<'_>) -> bool {
        self.coding_agents.iter().any(|of| whose.per_model().any(|whose| of.holds(whose)))
    }

    /// Whether any rule has a mode or an exception for a specific model.
    pub fn has_model_scopes(&self) -> bool {
        let mut scopes = self.rules.values().flat_map(|rule| rule.modes.keys().chain(rule.allow_for.keys()));
        scopes.any(|of| matches!(of, For::Model(_)))
    }

    /// Holds the rules against their limits; patterns are looked at when they are built.
    ///
    /// # Errors
    /// Names the first rule that cannot be.
    pub fn check(&self) -> Result<(), BadRule> {
        if self.rules.len() > RULES_MAX {
            return Err(BadRule::new("rules", format!("there are {}, and {RULES_MAX} are the most", self.rules.len())));
        }
        let mut words_in_all = 0;
        for (name, rule) in &self.rules {
            let bad = |problem: String| Err(BadRule::new(name, problem));
            let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
            if name.is_empty() || name.len() > 40 || !name.bytes().all(is_plain) {
                return bad("a rule's name has up to 40 of a-z, 0-9 and _".to_owned());
            }
            let is_built_in = builtin::find(name).is_some();
            match &rule.finds {
                Finds::BuiltIn if !is_built_in => {
                    let known = builtin::names().collect::<Vec<_>>().join(", ");
                    return bad(format!(
                        "there is no built-in rule of this name (there are {known}): say what it looks for"
                    ));
                }
                Finds::BuiltIn => {}
                _ if is_built_in => return bad("is the name of a built-in rule: choose another".to_owned()),
                Finds::Pattern { longest, .. } if !(1..=LONGEST_MAX).contains(longest) => {
                    return bad(format!("its longest match must have 1 to {LONGEST_MAX} bytes"));
                }
                Finds::Pattern { .. } => {}
                Finds::Words { words } => {
                    words_in_all += words.len();
                    if words.is_empty() || words.iter().any(|word| word.trim().is_empty() || word.len() > LONGEST) {
                        return bad(format!("each of its words must have 1 to {LONGEST} bytes"));
                    }
                    if words_in_all > WORDS_MAX {
                        return bad(format!("all lists together may have {WORDS_MAX} words"));
                    }
                }
                filter => filter.problem().map_or(Ok(()), bad)?,
            }
            if rule.strictest() == Mode::Enforce && self.unreadable.is_none() {
                return bad(
                    "before a rule refuses requests, say what becomes of pictures, PDFs and files that nobody can read: pass or refuse"
                        .to_owned(),
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_narrowest_scope_counts() {
        let (key, team) = ([1; 16], [2; 16]);
        let modes = [
            (For::Cluster, Mode::Monitor),
            (For::Model("m".to_owned()), Mode::Disabled),
            (For::Team(team), Mode::Redact),
            (For::Key(key), Mode::Enforce),
        ];
        let rule = Rule { modes: modes.into(), ..Rule::default() };
        let mode = |key, team, model| rule.mode(Whose { key, team, model: [model; 3], other_models: &[] });
        assert_eq!(mode(key, Some(team), "m"), Mode::Enforce);
        assert_eq!(mode([3; 16], Some(team), "m"), Mode::Redact);
        assert_eq!(mode([3; 16], None, "m"), Mode::Disabled);
        assert_eq!(mode([3; 16], None, "n"), Mode::Monitor);
    }

    #[test]
    fn the_strictest_mode_among_all_names_and_models_applies() {
        let model = |name: &str| For::Model(name.to_owned());
        let modes = [
            (For::Cluster, Mode::Redact),
            (model("alias"), Mode::Disabled),
            (model("external-*"), Mode::Enforce),
            (model("in-house"), Mode::Disabled),
        ];
        let rule = Rule { modes: modes.into(), ..Rule::default() };
        let mode = |model, other_models| rule.mode(Whose { model, other_models, ..Whose::default() });
        assert_eq!(mode(["alias", "external-1", "external-*"], &[]), Mode::Enforce);
        assert_eq!(mode(["other-alias", "in-house", "in-house"], &[]), Mode::Disabled);
        assert_eq!(mode(["fallback"; 3], &[["in-house"; 3]]), Mode::Redact);
        assert_eq!(mode(["in-house"; 3], &[["primary"; 3]]), Mode::Redact);
    }

    #[test]
    fn a_scope_is_read_as_it_is_written() {
        for of in [For::Cluster, For::Model("a:b".to_owned()), For::Team([0xab; 16]), For::Key([1; 16])] {
            assert_eq!(of.to_string().parse(), Ok(of));
        }
        for wrong in ["", "team:x", "key:+0000000000000000000000000000001", "model:", "user:00"] {
            assert!(wrong.parse::<For>().is_err(), "{wrong}");
        }
    }
}
