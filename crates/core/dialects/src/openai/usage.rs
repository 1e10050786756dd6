//! Parses the usage of a Chat Completions response, including the extensions of OpenAI-compatible providers.

use crate::chat::{BillingExtras, MediaTokens, Usage};
use crate::json::{self, Field};
use crate::rules::{ProviderRules, providers};
use memchr::memmem::Finder;
use std::sync::LazyLock;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UsageField {
    Prompt,
    Completion,
    Total,
    PromptDetails,
    CompletionDetails,
    /// The cached input tokens, under a provider's own name.
    CacheHits,
    /// The tokens that were written to the cache, under a provider's own name.
    CacheWrites,
    /// Perplexity's `search_context_size` field. Its presence counts as one web search, because Perplexity searches for
    /// every request.
    SearchSize,
    /// Perplexity's `num_search_queries` field, which gives the number of web searches when a request needed more than
    /// one.
    Searches,
}

impl Field for UsageField {
    fn from_name(name: &str) -> Option<Self> {
        // Every provider's names apply everywhere, because a proxy passes them on.
        let is_listed = |field: fn(&ProviderRules) -> &Option<String>| {
            providers().values().any(|provider| field(provider).as_deref() == Some(name))
        };
        Some(match name {
            "prompt_tokens" => Self::Prompt,
            "completion_tokens" => Self::Completion,
            "total_tokens" => Self::Total,
            "prompt_tokens_details" => Self::PromptDetails,
            "completion_tokens_details" => Self::CompletionDetails,
            "search_context_size" => Self::SearchSize,
            "num_search_queries" => Self::Searches,
            _ if is_listed(|provider| &provider.cache_read_field) => Self::CacheHits,
            _ if is_listed(|provider| &provider.cache_write_field) => Self::CacheWrites,
            _ => return None,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DetailsField {
    Cached,
    CacheWritten,
    Reasoning,
    Audio,
    Image,
    Video,
}

impl Field for DetailsField {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "cached_tokens" => Self::Cached,
            "cache_write_tokens" | "cache_creation_input_tokens" | "cache_creation_tokens" => Self::CacheWritten,
            "reasoning_tokens" => Self::Reasoning,
            "audio_tokens" => Self::Audio,
            "image_tokens" => Self::Image,
            "video_tokens" => Self::Video,
            _ => return None,
        })
    }
}

/// Parses an upstream's `usage` object. Returns `None` if the input count is missing or either token count is not a
/// non-negative integer.
pub(crate) fn parse_usage(raw: &str) -> Option<Usage> {
    let mut prompt = None;
    let mut completion = None;
    let mut total = 0;
    let mut usage = Usage::default();
    for member in json::members::<UsageField>(raw).ok()? {
        match member.field {
            UsageField::Prompt => prompt = Some(parse_u64(member.raw)?),
            UsageField::Completion => completion = Some(parse_u64(member.raw)?),
            UsageField::Total => total = parse_u64(member.raw).unwrap_or(0),
            UsageField::PromptDetails | UsageField::CompletionDetails => {
                let is_written = member.field == UsageField::CompletionDetails;
                for member in json::members::<DetailsField>(member.raw).unwrap_or_default() {
                    let tokens = parse_u64(member.raw).unwrap_or(0);
                    match (member.field, is_written) {
                        (DetailsField::Cached, false) => usage.cached = usage.cached.max(tokens),
                        (DetailsField::CacheWritten, false) => usage.cache_written = usage.cache_written.max(tokens),
                        (DetailsField::Reasoning, true) => usage.reasoning = tokens,
                        (DetailsField::Audio, _) => record_media_tokens(&mut usage.audio, tokens, is_written),
                        (DetailsField::Image, _) => record_media_tokens(&mut usage.image, tokens, is_written),
                        (DetailsField::Video, _) => record_media_tokens(&mut usage.video, tokens, is_written),
                        _ => {}
                    }
                }
            }
            UsageField::CacheHits => usage.cached = usage.cached.max(parse_u64(member.raw).unwrap_or(0)),
            UsageField::CacheWrites => {
                usage.cache_written = usage.cache_written.max(parse_u64(member.raw).unwrap_or(0));
            }
            UsageField::SearchSize => usage.hosted.web_searches = usage.hosted.web_searches.max(1),
            UsageField::Searches => {
                usage.hosted.web_searches = u32::try_from(parse_u64(member.raw).unwrap_or(0)).unwrap_or(u32::MAX);
            }
        }
    }
    let prompt = prompt?;
    let completion = completion.unwrap_or(0);
    // Some hosts count as Anthropic does, without the cached tokens. That is evident if they exceed the input.
    let is_apart = usage.cached.max(usage.cache_written) > prompt;
    Some(Usage {
        prompt: if is_apart { prompt.saturating_add(usage.cached).saturating_add(usage.cache_written) } else { prompt },
        completion: completion + extra_reasoning_tokens(prompt, completion, total, usage.reasoning),
        reported_nano_usd: crate::reported_cost::nano_usd(raw),
        ..usage
    })
}

fn record_media_tokens(media: &mut MediaTokens, tokens: u64, is_output: bool) {
    let counter = if is_output { &mut media.output } else { &mut media.input };
    *counter = u32::try_from(tokens).unwrap_or(u32::MAX);
}

/// Returns whether a stream chunk contains audio, by searching its bytes for `"audio":{`. Generated text cannot cause a
/// false match, because quotes inside JSON strings are escaped.
pub(crate) fn has_audio(data: &[u8]) -> bool {
    static AUDIO: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"audio\":{"));
    AUDIO.find(data).is_some()
}

/// Returns the number of `reasoning` tokens that the upstream included in `total` but not in `completion`, and that
/// must therefore be added to the output tokens. xAI reports usage this way (github.com/vercel/ai/pull/12425).
pub(crate) fn extra_reasoning_tokens(prompt: u64, completion: u64, total: u64, reasoning: u64) -> u64 {
    total.saturating_sub(prompt.saturating_add(completion)).min(reasoning)
}

/// Records the service tier from the raw value of `service_tier`.
pub(crate) fn record_tier(raw: &str, extras: &mut BillingExtras) {
    if raw != "null" {
        extras.set_tier(raw.trim_matches('"'));
    }
}

/// Records one web search in `extras` if none is recorded yet and `data` contains `"url_citation"`. Generated text
/// cannot cause a false match, because quotes inside JSON strings are escaped.
pub(crate) fn record_citations(data: &[u8], extras: &mut BillingExtras) {
    static CITATION_FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"url_citation\""));
    if extras.hosted.web_searches == 0 && CITATION_FINDER.find(data).is_some() {
        extras.hosted.web_searches = 1;
    }
}

/// Parses `raw` as a non-negative integer, saturating at `u64::MAX`. Returns `None` unless `raw` consists only of
/// digits.
fn parse_u64(raw: &str) -> Option<u64> {
    let is_whole = !raw.is_empty() && raw.bytes().all(|byte| byte.is_ascii_digit());
    is_whole.then(|| raw.parse().unwrap_or(u64::MAX))
}
