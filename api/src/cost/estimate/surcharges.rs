//! Reads the parts of a request that can make it cost more than its text tokens, so that a budget can reserve for them.

use crate::cost::markers::{Marker, Markers, without_needless_escapes};
use crate::cost::referenced_files;
use dialects::Wire;
use dialects::chat::{BillingTier, MediaTokens, Modality, Usage};
use dialects::provider_tools::{self, ProviderTool};
use dialects::request_outline::RequestOutline;
use gateway_config::prices::{BillingTerms, Price};
use memchr::memmem;

/// The divisor that converts estimated prompt tokens into an upper bound on audio tokens. The prompt estimate counts
/// one token per three bytes of a recording. Audio is billed at 32 tokens per second, so a recording of 8 kbit/s or
/// more has at most a tenth as many audio tokens.
const ESTIMATED_TOKENS_PER_AUDIO_TOKEN: u64 = 10;

/// The options of a request that raise the price of its tokens.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TokenOptions {
    /// Whether the request asks for prompt caching of an hour or longer.
    pub(super) has_long_cache: bool,
    tier: BillingTier,
    in_region: bool,
    has_audio: bool,
    asks_for_audio: bool,
    asks_for_images: bool,
}

/// The request features that can cost more than plain text tokens: pricing options, provider-run tools and referenced
/// files. A budget must reserve extra for them.
#[derive(Debug, Default)]
pub(super) struct Surcharges {
    pub(super) options: TokenOptions,
    pub(super) tools: Vec<ProviderTool>,
    /// The name of the first request field that makes the provider add input, if any.
    pub(super) file: Option<&'static str>,
}

impl Surcharges {
    /// Returns whether the request uses a provider-run tool whose cost depends on a model or option that only the
    /// request specifies, or that has side effects. Such a request must be parsed even if no budget applies.
    pub(super) fn affect_charge(outline: &RequestOutline, body: &[u8]) -> bool {
        let words: &[&str] = match outline.wire {
            Wire::Responses => &["image_generation", "memory_limit", "\"mcp\""],
            Wire::Anthropic => &["advisor_"],
            _ => return false,
        };
        let mut tools = outline.tool_lists(body).map(without_needless_escapes);
        tools.any(|tools| words.iter().any(|word| memmem::find(&tools, word.as_bytes()).is_some()))
            || outline.member(body, "mcp_servers").is_some()
    }

    pub(super) fn read(outline: &RequestOutline, body: &[u8]) -> Self {
        let plain = without_needless_escapes(body);
        let has = |word: &str| memmem::find(&plain, word.as_bytes()).is_some();
        let markers = Markers::find(&plain);
        let says = |member: &str, word: &str| {
            let mut values = outline.members(body, member).map(|raw| without_needless_escapes(raw.as_bytes()));
            values.any(|value| memmem::find(&value.to_ascii_lowercase(), word.as_bytes()).is_some())
        };
        let tier_fields = ["service_tier", "serviceTier", "speed"];
        let has_tier = tier_fields.iter().any(|member| outline.member(body, member).is_some());
        let in_tier = |word: &str| has_tier && tier_fields.iter().any(|member| says(member, word));
        let asks_for = |modality: &str| {
            says("modalities", modality)
                || outline.wire == Wire::Gemini && has(&format!("\"{}\"", modality.to_uppercase()))
        };
        let options = TokenOptions {
            has_long_cache: markers.contains(Marker::LongCache),
            tier: match (in_tier("ultrafast"), in_tier("priority") || in_tier("fast")) {
                (true, _) => BillingTier::Ultrafast,
                (false, true) => BillingTier::Priority,
                (false, false) => BillingTier::Standard,
            },
            in_region: outline.members(body, "inference_geo").any(|raw| !["null", "\"global\""].contains(&raw)),
            has_audio: outline.wire != Wire::Anthropic && markers.contains(Marker::AudioInput),
            asks_for_audio: asks_for("audio"),
            asks_for_images: asks_for("image"),
        };
        Self {
            options,
            tools: provider_tools::find(outline, body),
            file: referenced_files::find(outline, body, markers),
        }
    }
}

impl TokenOptions {
    /// Returns these options with the regional surcharge added if `in_region` is true. Pass true if a cloud provider
    /// may serve the model from a single region.
    pub(super) fn with_regional_pricing(self, in_region: bool) -> Self {
        Self { in_region: self.in_region || in_region, ..self }
    }

    /// Returns these options with long-lived cache writes if the model's settings request them.
    pub(super) fn with_long_cache(self, has_long_cache: bool) -> Self {
        Self { has_long_cache: self.has_long_cache || has_long_cache, ..self }
    }

    /// Returns the most expensive usage that the request's options allow for `prompt` input tokens and `completion`
    /// output tokens. Image and video output is considered whenever the model has a price for it, because the model can
    /// produce it without being asked.
    pub(super) fn worst_usage(self, prompt: u64, completion: u64, price: &Price, terms: BillingTerms) -> Usage {
        let audio_input = if self.has_audio { prompt / ESTIMATED_TOKENS_PER_AUDIO_TOKEN } else { 0 };
        let mut usage = Usage {
            prompt,
            completion,
            audio: MediaTokens::new(audio_input, 0, 0),
            billed_as: self.tier,
            in_region: self.in_region,
            ..Usage::default()
        };
        let may_produce = |modality: &Modality| match modality {
            Modality::Text => true,
            Modality::Audio => self.asks_for_audio,
            Modality::Image => self.asks_for_images || price.media_output(*modality).is_some(),
            Modality::Video => price.media_output(*modality).is_some(),
        };
        let with_output = |mut usage: Usage, modality| {
            let output = u32::try_from(usage.completion).unwrap_or(u32::MAX);
            usage.media_mut(modality).into_iter().for_each(|tokens| tokens.output = output);
            usage
        };
        for modality in [Modality::Audio, Modality::Image, Modality::Video].into_iter().filter(may_produce) {
            let text_output = Usage {
                image: MediaTokens::default(),
                audio: MediaTokens { output: 0, ..usage.audio },
                ..usage.clone()
            };
            let other = with_output(text_output, modality);
            if price.bill(&other, terms).nano_usd > price.bill(&usage, terms).nano_usd {
                usage = other;
            }
        }
        usage
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dialects::Route;

    #[test]
    fn long_cache_lifetimes_and_audio_input_are_detected() {
        for (part, expected) in [
            (r#"{"type":"text","text":"1h of audio/video"}"#, (false, false)),
            (r#"{"type":"text","text":"hi","cache_control":{"ttl":"1h"}}"#, (true, false)),
            (r#"{"type":"text","text":"hi","cache_control":{"ttl":"12h"}}"#, (true, false)),
            (r#"{"type":"input_audio"}"#, (false, true)),
            (r#"{"type":"file","mime_type":"audio/wav"}"#, (false, true)),
            (r#"{"type":"file","mime_type":"audio\/wav"}"#, (false, true)),
        ] {
            let body = format!(r#"{{"model":"m","messages":[{{"role":"user","content":[{part}]}}]}}"#).into_bytes();
            let outline = dialects::parse_outline(&Route::from_wire(Wire::Chat), &body).unwrap();
            let options = Surcharges::read(&outline, &body).options;
            assert_eq!((options.has_long_cache, options.has_audio), expected, "{part}");
        }
    }
}
