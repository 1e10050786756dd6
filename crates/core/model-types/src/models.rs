//! Looks up a model's capabilities in the catalog's rules, by API format, model family and provider.

mod efforts;
mod facts;
pub mod rules;
mod thinking;
mod traits;

pub use efforts::{Efforts, OffWord};
pub use facts::ModelFacts;
pub use thinking::{Effort, Thinking};
pub(crate) use traits::Traits;
pub use traits::{Profile, SamplingSupport, ThinkingStyle};

use crate::Wire;
use rules::{ModelFamily, ProviderRules, rules};

/// Whether a model in the Gemini format generates images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageSupport {
    /// The model generates images.
    Yes,
    /// The model does not generate images.
    No,
    /// The model has a custom name, so only its provider can tell.
    Unknown,
}

/// The rules that a [`Profile`] was built from.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Origin {
    wire: Wire,
    family: &'static ModelFamily,
    provider: Option<&'static ProviderRules>,
    is_at_openai: bool,
    /// Whether only a public source states the output limit.
    pub(crate) has_unverified_output: bool,
}

/// The server that a model is called at.
#[derive(Clone, Copy, Debug, Default)]
pub struct Server<'a> {
    /// The server's host name, if it has one.
    pub host: Option<&'a str>,
    /// The ID of the server's preset.
    pub provider: Option<&'a str>,
    /// Whether the operator has stated that the server's models only borrow the names of other vendors' models.
    pub has_borrowed_names: bool,
}

/// The host name of the OpenAI API.
pub const OPENAI_HOST: &str = "api.openai.com";

/// Returns whether `host` belongs to OpenAI, or to Azure's service for OpenAI models.
pub fn is_openai_host(host: &str) -> bool {
    ["openai.com", "openai.azure.com", "services.ai.azure.com"]
        .iter()
        .any(|domain| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.')))
}

/// Returns the family of a Claude, GPT or Gemini model on any host, or `None` for a name that is not evidently one.
fn vendor_family(name: &str) -> Option<&'static ModelFamily> {
    // The Gemma families describe Google's API, and not the open models that other servers run.
    let is_vendors = |of: &str| of == "anthropic" || of == "openai" || of == "gemini" && name.starts_with("gemini");
    rules().families.iter().find(|family| is_vendors(&family.of) && !family.is_default() && family.matches(name))
}

/// Returns the catalog's name for a Claude, GPT or Gemini model at its own vendor, e.g. `anthropic/claude-opus-5`.
pub fn name_at_vendor(model: &str) -> Option<String> {
    let name = normalize_model_name(model);
    Some(format!("{}/{name}", vendor_family(&name)?.of))
}

/// Returns whether `model` is the name of one of OpenAI's reasoning models.
pub fn is_openai_reasoning_model(model: &str) -> bool {
    vendor_family(&normalize_model_name(model)).is_some_and(|family| family.of == "openai" && family.may_reason())
}

impl Profile {
    /// Looks up the profile for requests that are translated to the format `wire`, at a server without a preset.
    pub fn lookup(wire: Wire, host: Option<&str>, model: &str) -> Self {
        Self::at(Server { host, ..Server::default() }, wire, model, true)
    }

    /// Looks up the profile of a model that is called in the format `wire` at `server`.
    pub fn at(server: Server<'_>, wire: Wire, model: &str, is_translated: bool) -> Self {
        let rules = rules();
        let is_bedrock = matches!(wire, Wire::Converse | Wire::BedrockEmbed);
        let is_openai = server.host.is_some_and(is_openai_host);
        let name = if is_bedrock { bedrock_model_name(model) } else { normalize_model_name(model) };
        let (format, of) = match wire {
            _ if is_bedrock => ("converse", if name.starts_with("claude") { "anthropic" } else { "converse" }),
            Wire::Responses => ("responses", if is_openai { "openai" } else { "compatible" }),
            Wire::Chat | Wire::Embeddings if is_openai => ("openai", "openai"),
            Wire::Chat | Wire::Embeddings => ("compatible", "compatible"),
            wire => (wire.family().vendor().name, wire.family().vendor().name),
        };
        let resold = (of == "compatible" && !server.has_borrowed_names).then(|| vendor_family(&name)).flatten();
        let own = || rules.families.iter().find(|family| family.of == of && family.matches(&name));
        let family = resold.or_else(own).expect("a test checks that every name has a family");
        // A provider's rules describe its OpenAI-compatible API.
        let provider = server.provider.filter(|_| of == "compatible").and_then(|id| rules.providers.get(id));
        let is_at_openai = of == "openai";
        let mut profile = Self::new(Origin { wire, family, provider, is_at_openai, has_unverified_output: false });
        profile.set(&rules.formats[format]);
        profile.set(&family.traits);
        if is_translated {
            profile.set(&family.translated);
        }
        if resold.is_some() {
            profile.use_compatible_terms();
        }
        if let Some(provider) = provider {
            profile.set(&provider.takes);
            profile.efforts = profile.efforts.within(provider.efforts);
        }
        profile
    }

    /// Restates a vendor's settings for a compatible server, which controls reasoning only with efforts.
    fn use_compatible_terms(&mut self) {
        self.wants_responses = false;
        self.cache_points = self.is_claude();
        // The host passes call IDs on to the vendor, and OpenAI's rule for them is the strictest.
        if self.is_claude() || self.origin.family.of == "openai" {
            self.call_id_max = 40;
        }
        self.off = OffWord((!self.always_reasons()).then_some("none"));
        if self.thinking == ThinkingStyle::Budget {
            self.thinking = ThinkingStyle::Effort;
            self.efforts = Efforts::from_words(["low", "medium", "high"]);
        }
    }

    /// Returns the number of output tokens to reserve for a request without a limit, which is `unknown` if the model's
    /// maximum is unknown. A public source cannot lower it, because its mistake would let spend exceed a budget.
    pub fn output_to_reserve(self, unknown: u64) -> u64 {
        self.output.filter(|output| !self.origin.has_unverified_output || *output > unknown).unwrap_or(unknown)
    }

    /// Returns `(context window, maximum output)` of the model, in tokens. Each is `None` if unknown.
    pub fn token_limits(self) -> (Option<u64>, Option<u64>) {
        (self.context, self.output)
    }

    /// Returns the price of writing to the prompt cache, as a percentage of the input token price. The first value is
    /// for cache entries that last minutes, and the second for entries that last hours.
    pub fn cache_write_percent(self) -> [u64; 2] {
        self.cache_write_percent
    }

    /// Returns the time for which the provider keeps an unused prompt by default, in seconds, or 0 if it is unknown.
    pub fn cache_lifetime_s(self) -> u32 {
        self.cache_lifetime_s.unwrap_or(match &*self.origin.family.of {
            // OpenAI introduced the 30-minute minimum together with the fee for cache writes, in GPT-5.6.
            "openai" if self.cache_write_percent[0] > 100 => 1_800,
            of if of == "openai" || self.is_claude() || self.cache_points => 300,
            _ => 0,
        })
    }

    /// Returns whether the model can produce reasoning tokens, which a stream may omit. A model can do so although it
    /// accepts no reasoning setting.
    pub fn may_reason(self) -> bool {
        self.thinking != ThinkingStyle::None || self.origin.family.may_reason()
    }

    /// Returns whether `model`, the Gemini-format model that has this profile, generates images.
    pub fn image_support(self, model: &str) -> ImageSupport {
        let name = normalize_model_name(model);
        let is_image_name = ["-image", "nano-banana"].iter().any(|mark| name.contains(mark));
        // Imagen models do not support `generateContent`.
        let is_google_name = ["gemini-", "gemma-", "imagen"].iter().any(|start| name.starts_with(start));
        match self.images.or((is_image_name || is_google_name).then_some(is_image_name)) {
            Some(true) => ImageSupport::Yes,
            Some(false) => ImageSupport::No,
            None => ImageSupport::Unknown,
        }
    }

    /// Returns whether this is a Claude model.
    pub fn is_claude(self) -> bool {
        self.origin.family.names.iter().any(|name| name.starts_with("claude"))
    }

    /// Returns whether this is an Amazon Nova model.
    pub fn is_nova(self) -> bool {
        self.origin.family.names.iter().any(|name| name.starts_with("amazon.nova"))
    }

    /// Returns whether the server is OpenAI, or a host of its API.
    pub fn is_openai(self) -> bool {
        self.origin.is_at_openai
    }

    /// Returns whether OpenAI's Responses API should be preferred over Chat Completions for this model, because the
    /// model works better with it.
    pub fn prefers_responses_api(self) -> bool {
        self.wants_responses
    }
}

/// Normalizes a model name for the capability lookup by removing reseller prefixes (`us.anthropic.`, `us.openai.`,
/// `deepseek/`) and the fine-tuning prefix `ft:`. Vertex AI's `claude-sonnet-4@20250514` becomes
/// `claude-sonnet-4-20250514`.
fn normalize_model_name(model: &str) -> String {
    let name = model.rsplit('/').next().unwrap_or(model).to_ascii_lowercase();
    let name = name.trim_start_matches("databricks-");
    match name.find("claude") {
        Some(at) => name[at..].trim_end_matches("@default").replace(['@', '.'], "-"),
        None => name.rsplit_once("openai.").map_or(name, |(_, name)| name).trim_start_matches("ft:").to_owned(),
    }
}

/// Normalizes a Bedrock model ID or ARN, and removes the prefix of an inference profile, such as `us.`.
pub fn bedrock_model_name(model: &str) -> String {
    let name = normalize_model_name(model);
    match name.split_once('.') {
        Some((area, rest)) if area.len() == 2 || ["apac", "global", "us-gov"].contains(&area) => rest.to_owned(),
        _ => name,
    }
}

/// The output token limit to send when an API requires a limit and the model's maximum is unknown. The value is low
/// enough that every model behind such an API accepts it.
const SAFE_OUTPUT_TOKENS: u64 = 4_096;

impl Profile {
    /// Clamps an output token limit to the range that the model accepts.
    pub fn clamp_output_cap(self, cap: u64) -> u64 {
        cap.min(self.output.unwrap_or(u64::MAX)).max(self.output_min)
    }

    /// Returns whether the output token limit must be sent as `max_completion_tokens` instead of `max_tokens`. OpenAI's
    /// reasoning models accept only the newer name, but older Azure API versions reject it.
    pub fn needs_max_completion_tokens(self) -> bool {
        !self.origin.is_at_openai || self.thinking != ThinkingStyle::None
    }

    /// Returns the model's maximum number of output tokens, or the conservative default `SAFE_OUTPUT_TOKENS` if the
    /// maximum is unknown.
    pub fn output_max(&self) -> u64 {
        self.output.unwrap_or(SAFE_OUTPUT_TOKENS)
    }

    /// Returns whether the model's reasoning can only be reduced, and not turned off.
    pub fn always_reasons(&self) -> bool {
        self.thinking == ThinkingStyle::Effort && self.off.0.is_none() || self.budget_min > 0
    }

    /// Returns the sampling parameters that the model is assumed to accept in translated requests.
    pub fn translated_sampling(&self) -> SamplingSupport {
        self.origin.family.translated.sampling.unwrap_or(self.sampling)
    }

    /// Returns the rules of the server's preset, if any apply.
    pub fn provider_rules(&self) -> Option<&'static ProviderRules> {
        self.origin.provider
    }

    /// Maps the requested reasoning setting `thinking` to the nearest effort level that this model supports, preferring
    /// the higher level on a tie. Returns `None` if the request leaves the effort to the model, or if the model does
    /// not support reasoning.
    pub fn nearest_effort(&self, thinking: Thinking) -> Option<&'static str> {
        if self.thinking == ThinkingStyle::None {
            return None;
        }
        let wanted = match thinking {
            Thinking::Adaptive => return None,
            Thinking::Off => match self.off.0 {
                Some(word) => return Some(word),
                None => Effort::Minimal,
            },
            Thinking::Budget(tokens) => Effort::from_budget(tokens),
            Thinking::Effort(effort) => effort,
        };
        self.efforts.nearest(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_has_a_row_and_every_row_a_name() {
        for wire in [Wire::Chat, Wire::Responses, Wire::Anthropic, Wire::Gemini, Wire::Embeddings, Wire::Converse] {
            for host in [None, Some("api.openai.com")] {
                Profile::lookup(wire, host, "a-name-that-nobody-knows");
            }
        }
        for family in &rules().families {
            assert!(rules().formats.contains_key(&family.of) && !family.names.is_empty(), "{family:?}");
            let Traits { thinking, efforts, .. } = family.traits;
            assert!(thinking.unwrap() != ThinkingStyle::Effort || efforts.unwrap() != Efforts::NONE, "{family:?}");
            for name in &family.names {
                let name = name.replace('*', "-x");
                let found = rules().families.iter().find(|other| other.of == family.of && other.matches(&name));
                assert!(std::ptr::eq(found.unwrap(), family), "{name}: a row before it takes the name");
            }
        }
    }

    #[test]
    fn models_are_identified_by_name_on_any_host() {
        let form = |wire, host, model| Profile::lookup(wire, host, model).thinking;
        for (model, expected) in [
            ("claude-haiku-4-5-20251001", ThinkingStyle::Budget),
            ("us.anthropic.claude-sonnet-4-5-20250929-v1:0", ThinkingStyle::Budget),
            ("anthropic/claude-opus-4-7", ThinkingStyle::Effort),
            ("claude-sonnet-5", ThinkingStyle::Effort),
            ("claude-of-next-year-9", ThinkingStyle::Effort),
            ("kimi-k3", ThinkingStyle::Budget),
        ] {
            assert_eq!(form(Wire::Anthropic, None, model), expected, "{model}");
        }
        assert_eq!(form(Wire::Chat, Some("api.openai.com"), "gpt-4o"), ThinkingStyle::None);
        assert_eq!(form(Wire::Chat, Some("gpt.example"), "gpt-4o"), ThinkingStyle::None);
        for (host, expected) in [("api.openai.com", true), ("x.openai.azure.com", true), ("notopenai.com", false)] {
            assert_eq!(is_openai_host(host), expected, "{host}");
        }
    }

    #[test]
    fn limits_follow_the_model_under_each_of_its_names() {
        for (wire, model, context, output) in [
            (Wire::Anthropic, "claude-opus-4-6", 1_000_000, 128_000),
            (Wire::Anthropic, "us.anthropic.claude-sonnet-4-6", 1_000_000, 128_000),
            (Wire::Anthropic, "claude-sonnet-4@20250514", 200_000, 64_000),
            (Wire::Anthropic, "claude-opus-4@20250514", 200_000, 32_000),
            (Wire::Chat, "gpt-5.2-chat-latest", 128_000, 16_384),
            (Wire::Chat, "gpt-5.4-mini", 400_000, 128_000),
            (Wire::Chat, "gpt-5-pro", 400_000, 272_000),
            (Wire::Chat, "ft:gpt-4o-mini-2024-07-18:acme::a1", 128_000, 16_384),
            (Wire::Gemini, "gemini-2.5-flash-image", 65_536, 32_768),
        ] {
            assert_eq!(
                Profile::lookup(wire, Some(OPENAI_HOST), model).token_limits(),
                (Some(context), Some(output)),
                "{model}"
            );
        }
    }

    #[test]
    fn an_effort_maps_to_the_nearest_level_the_model_accepts() {
        let effort = |wire, host, model, how| Profile::lookup(wire, host, model).nearest_effort(how);
        let openai = Some("api.openai.com");
        for (wire, host, model, how, expected) in [
            (Wire::Anthropic, None, "claude-sonnet-5", Thinking::Effort(Effort::ExtraHigh), Some("xhigh")),
            (Wire::Anthropic, None, "claude-sonnet-4-6", Thinking::Effort(Effort::ExtraHigh), Some("high")),
            (Wire::Anthropic, None, "claude-sonnet-5", Thinking::Effort(Effort::Minimal), Some("low")),
            (Wire::Anthropic, None, "claude-sonnet-5", Thinking::Off, Some("disabled")),
            (Wire::Anthropic, None, "claude-sonnet-5-5", Thinking::Off, Some("between_tools")),
            (Wire::Gemini, None, "gemini-3-pro", Thinking::Effort(Effort::Medium), Some("high")),
            (Wire::Gemini, None, "gemini-3-flash", Thinking::Off, Some("minimal")),
            (Wire::Chat, openai, "o3-mini", Thinking::Off, Some("low")),
            (Wire::Chat, openai, "gpt-4.1", Thinking::Effort(Effort::High), None),
            (Wire::Chat, openai, "gpt-6-sol", Thinking::Off, Some("none")),
            (Wire::Chat, None, "any", Thinking::Adaptive, None),
        ] {
            assert_eq!(effort(wire, host, model, how), expected, "{model} {how:?}");
        }
    }
}
