//! Parses the usage of a Chat Completions response, including the extensions of OpenAI-compatible providers.

use crate::chat::{Extras, MediaTokens, Usage};
use crate::json::{self, Field};
use memchr::memmem::Finder;
use std::sync::LazyLock;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InUsage {
    Prompt,
    Completion,
    Total,
    PromptDetails,
    CompletionDetails,
    /// The count of cached tokens that `DeepSeek` reports.
    CacheHits,
    /// Perplexity's search context size. Perplexity performs a search for every request.
    SearchSize,
    /// Perplexity's search count for a request that searches more than once.
    Searches,
}

impl Field for InUsage {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "prompt_tokens" => Self::Prompt,
            "completion_tokens" => Self::Completion,
            "total_tokens" => Self::Total,
            "prompt_tokens_details" => Self::PromptDetails,
            "completion_tokens_details" => Self::CompletionDetails,
            "prompt_cache_hit_tokens" => Self::CacheHits,
            "search_context_size" => Self::SearchSize,
            "num_search_queries" => Self::Searches,
            _ => return None,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InDetails {
    Cached,
    CacheWritten,
    Reasoning,
    Audio,
    Image,
    Video,
}

impl Field for InDetails {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "cached_tokens" => Self::Cached,
            "cache_write_tokens" => Self::CacheWritten,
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
pub(crate) fn usage_of(raw: &str) -> Option<Usage> {
    let mut prompt = None;
    let mut completion = None;
    let mut total = 0;
    let mut usage = Usage::default();
    for member in json::members::<InUsage>(raw).ok()? {
        match member.field {
            InUsage::Prompt => prompt = Some(whole(member.raw)?),
            InUsage::Completion => completion = Some(whole(member.raw)?),
            InUsage::Total => total = whole(member.raw).unwrap_or(0),
            InUsage::PromptDetails | InUsage::CompletionDetails => {
                let is_written = member.field == InUsage::CompletionDetails;
                for member in json::members::<InDetails>(member.raw).unwrap_or_default() {
                    let tokens = whole(member.raw).unwrap_or(0);
                    match (member.field, is_written) {
                        (InDetails::Cached, false) => usage.cached = tokens,
                        (InDetails::CacheWritten, false) => usage.cache_written = tokens,
                        (InDetails::Reasoning, true) => usage.reasoning = tokens,
                        (InDetails::Audio, _) => count(&mut usage.audio, tokens, is_written),
                        (InDetails::Image, _) => count(&mut usage.image, tokens, is_written),
                        (InDetails::Video, _) => count(&mut usage.video, tokens, is_written),
                        _ => {}
                    }
                }
            }
            InUsage::CacheHits => usage.cached = usage.cached.max(whole(member.raw).unwrap_or(0)),
            InUsage::SearchSize => usage.hosted.web_searches = usage.hosted.web_searches.max(1),
            InUsage::Searches => {
                usage.hosted.web_searches = u32::try_from(whole(member.raw).unwrap_or(0)).unwrap_or(u32::MAX);
            }
        }
    }
    let prompt = prompt?;
    let completion = completion.unwrap_or(0);
    Some(Usage { prompt, completion: completion + beside(prompt, completion, total, usage.reasoning), ..usage })
}

fn count(media: &mut MediaTokens, tokens: u64, is_output: bool) {
    let counter = if is_output { &mut media.output } else { &mut media.input };
    *counter = u32::try_from(tokens).unwrap_or(u32::MAX);
}

/// Whether a chunk carries audio. Text cannot contain these bytes, because its quotes are escaped.
pub(crate) fn has_audio(data: &[u8]) -> bool {
    static AUDIO: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"audio\":{"));
    AUDIO.find(data).is_some()
}

/// Returns the reasoning tokens that `completion` does not include. xAI counts these tokens only in the total
/// (github.com/vercel/ai/pull/12425).
pub(crate) fn beside(prompt: u64, completion: u64, total: u64, reasoning: u64) -> u64 {
    total.saturating_sub(prompt.saturating_add(completion)).min(reasoning)
}

/// Records the service tier from the raw value of `service_tier`.
pub(crate) fn served_as(raw: &str, extras: &mut Extras) {
    if raw != "null" {
        extras.served_as(raw.trim_matches('"'));
    }
}

/// Records a web search if the response contains a URL citation. Text cannot contain the search pattern, because its
/// quotes are escaped.
pub(crate) fn note_citations(data: &[u8], extras: &mut Extras) {
    static CITED: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"url_citation\""));
    if extras.hosted.web_searches == 0 && CITED.find(data).is_some() {
        extras.hosted.web_searches = 1;
    }
}

/// Parses a non-negative integer, saturating at `u64::MAX`.
fn whole(raw: &str) -> Option<u64> {
    let is_whole = !raw.is_empty() && raw.bytes().all(|byte| byte.is_ascii_digit());
    is_whole.then(|| raw.parse().unwrap_or(u64::MAX))
}
