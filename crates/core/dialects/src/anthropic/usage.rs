//! Parses the `usage` object of an Anthropic Messages response. Source: platform.claude.com, Messages API reference.

use crate::chat::{BillingExtras, HostedCalls, SubCall, ToolKind, Usage, valid_model_name};
use crate::json::lenient;
use serde::Deserialize;

/// The `usage` object of an Anthropic Messages response, or one entry of its `iterations` list.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct UsageCounts {
    #[serde(default, deserialize_with = "lenient")]
    input_tokens: Option<u64>,
    #[serde(default, deserialize_with = "lenient")]
    output_tokens: Option<u64>,
    #[serde(default, deserialize_with = "lenient")]
    cache_read_input_tokens: Option<u64>,
    #[serde(default, deserialize_with = "lenient")]
    cache_creation_input_tokens: Option<u64>,
    #[serde(default, deserialize_with = "lenient")]
    cache_creation: Option<CacheWrites>,
    #[serde(default, deserialize_with = "lenient")]
    output_tokens_details: Option<OutputDetails>,
    #[serde(default, deserialize_with = "lenient")]
    server_tool_use: Option<ServerToolUse>,
    #[serde(default, deserialize_with = "lenient")]
    service_tier: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    speed: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    inference_geo: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    fallback_credit: Option<FallbackCredit>,
    /// The separate model calls that Anthropic made to produce the response, e.g. for compaction or a fallback, each
    /// with its own token counts.
    #[serde(default, deserialize_with = "lenient")]
    iterations: Option<Vec<UsageCounts>>,
    /// The type of the model call, e.g. `message`, `compaction` or `advisor_message`. Set only in the entries of
    /// `iterations`.
    #[serde(default, deserialize_with = "lenient")]
    r#type: Option<String>,
    /// The model that served the call. Set only in the entries of `iterations`.
    #[serde(default, deserialize_with = "lenient")]
    model: Option<String>,
}

/// The tokens written to the cache, broken down by cache lifetime.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
struct CacheWrites {
    #[serde(default, deserialize_with = "lenient")]
    ephemeral_1h_input_tokens: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
struct OutputDetails {
    #[serde(default, deserialize_with = "lenient")]
    thinking_tokens: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
struct ServerToolUse {
    #[serde(default, deserialize_with = "lenient")]
    web_search_requests: Option<u32>,
    /// The number of web fetches. Fetches are billed only for their tokens.
    #[serde(default, deserialize_with = "lenient")]
    web_fetch_requests: Option<u32>,
}

#[derive(Clone, Debug, Default, Deserialize)]
struct FallbackCredit {
    #[serde(default, deserialize_with = "lenient")]
    status: Option<CreditStatus>,
}

#[derive(Clone, Debug, Default, Deserialize)]
struct CreditStatus {
    #[serde(default)]
    r#type: String,
}

impl UsageCounts {
    /// Merges the later usage report `new` into these counts. Counts are cumulative, and an omitted count keeps its
    /// previous value.
    pub(super) fn merge(&mut self, mut new: Self) {
        new.remove_placeholders(self);
        let before = std::mem::take(self);
        *self = Self {
            input_tokens: new.input_tokens.or(before.input_tokens),
            output_tokens: new.output_tokens.or(before.output_tokens),
            cache_read_input_tokens: new.cache_read_input_tokens.or(before.cache_read_input_tokens),
            cache_creation_input_tokens: new.cache_creation_input_tokens.or(before.cache_creation_input_tokens),
            cache_creation: new.cache_creation.or(before.cache_creation),
            output_tokens_details: new.output_tokens_details.or(before.output_tokens_details),
            server_tool_use: new.server_tool_use.or(before.server_tool_use),
            service_tier: new.service_tier.or(before.service_tier),
            speed: new.speed.or(before.speed),
            inference_geo: new.inference_geo.or(before.inference_geo),
            fallback_credit: new.fallback_credit.or(before.fallback_credit),
            iterations: new.iterations.or(before.iterations),
            r#type: None,
            model: None,
        };
    }

    /// Removes the zeros that some servers send for the input counts that they have reported `before`. A zero is real if
    /// its tokens have moved to another count, e.g. when a cache write turns out to be a cache read.
    fn remove_placeholders(&mut self, before: &Self) {
        let Some(earlier) = before.token_usage() else { return };
        let has_moved = self.cache_read_input_tokens > Some(earlier.cached)
            || self.cache_creation_input_tokens > Some(earlier.cache_written)
            || self.token_usage().is_some_and(|usage| usage.prompt == earlier.prompt);
        if self.cache_creation_input_tokens == Some(0) {
            self.cache_creation = has_moved.then(CacheWrites::default);
        }
        if !has_moved {
            for count in
                [&mut self.input_tokens, &mut self.cache_read_input_tokens, &mut self.cache_creation_input_tokens]
            {
                *count = count.filter(|tokens| *tokens > 0);
            }
        }
    }

    /// Converts Anthropic's token counts to the gateway's [`Usage`]. Returns `None` if no input tokens have been
    /// reported yet. `has_container` is whether Anthropic ran code in a container for this response, which can cost
    /// extra.
    pub(super) fn usage(&self, has_container: bool) -> Option<Usage> {
        let usage = self.with_iterations(self.token_usage()?);
        let mut extras = BillingExtras::default();
        let tools = self.server_tool_use.unwrap_or_default();
        extras.hosted.web_searches = tools.web_search_requests.unwrap_or(0);
        // Code execution is free when used with web search or web fetch. Otherwise it is billed by duration, which the
        // response does not report (platform.claude.com, code execution tool).
        if has_container && extras.hosted.web_searches == 0 && tools.web_fetch_requests.unwrap_or(0) == 0 {
            extras.hosted = HostedCalls { code_runs: 1, ..extras.hosted };
            extras.is_incomplete = true;
        }
        // Fast mode has its own price, regardless of the service tier (platform.claude.com, fast mode).
        let class = self.speed.as_deref().filter(|speed| *speed != "standard").or(self.service_tier.as_deref());
        class.into_iter().for_each(|word| extras.set_tier(word));
        extras.in_region =
            self.inference_geo.as_deref().is_some_and(|geo| !matches!(geo, "" | "global" | "not_available"));
        let credit = self.fallback_credit.as_ref().and_then(|credit| credit.status.as_ref());
        extras.is_incomplete |= credit.is_some_and(|status| status.r#type == "redeemed");
        Some(extras.with_tokens(usage))
    }

    /// Returns `usage` extended with the model calls in `iterations` that Anthropic's top-level token counts omit:
    /// context compaction, advisor tool calls, and attempts that a fallback model replaced. Sources:
    /// platform.claude.com, "Compaction", "Advisor tool" and "Server-side fallback pricing".
    fn with_iterations(&self, mut usage: Usage) -> Usage {
        let iterations = self.iterations.as_deref().unwrap_or_default();
        let fallback = iterations.iter().rfind(|iteration| iteration.r#type.as_deref() == Some("fallback_message"));
        usage.served_by = fallback.and_then(|fallback| valid_model_name(fallback.model.as_deref()));
        for iteration in iterations {
            let call = |tool| SubCall {
                tool,
                model: valid_model_name(iteration.model.as_deref()),
                usage: iteration.token_usage().unwrap_or_default(),
            };
            match iteration.r#type.as_deref().unwrap_or("message") {
                "message" if fallback.is_some_and(|fallback| fallback.model != iteration.model) => {
                    // An attempt without output is billed only for some refusal categories, which the usage does not state.
                    usage.is_incomplete |= iteration.output_tokens.unwrap_or(0) == 0;
                    usage.add_sub_call(call(None));
                }
                "message" | "fallback_message" => {}
                "compaction" => usage = usage.plus_tokens(&iteration.token_usage().unwrap_or_default()),
                "advisor_message" => {
                    usage.hosted.add(ToolKind::Advisor);
                    usage.add_sub_call(call(Some(ToolKind::Advisor)));
                }
                _ => {
                    usage.is_incomplete = true;
                    usage.add_sub_call(call(None));
                }
            }
        }
        usage
    }

    fn token_usage(&self) -> Option<Usage> {
        let cached = self.cache_read_input_tokens.unwrap_or(0);
        let cache_written = self.cache_creation_input_tokens.unwrap_or(0);
        Some(Usage {
            prompt: self.input_tokens?.saturating_add(cached).saturating_add(cache_written),
            completion: self.output_tokens.unwrap_or(0),
            cached,
            cache_written,
            cache_written_long: self.cache_creation.and_then(|written| written.ephemeral_1h_input_tokens).unwrap_or(0),
            reasoning: self.output_tokens_details.and_then(|details| details.thinking_tokens).unwrap_or(0),
            ..Usage::default()
        })
    }
}
