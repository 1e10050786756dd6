//! Judges the responses of the full model check.

use super::probe_sender::{ProbeError, ProbeSender, Reply};
use super::probes::{
    IMAGE_COLOR, LAST_NUMBER, OUTPUT_TOKENS, SHORT_OUTPUT_TOKENS, TOOL_NAME, TOOL_RESULT, UNCANCELED_TOKENS_MIN,
};
use base::format::{count, money, price_per_million, time};
use dialects::chat::{Block, StopReason, Usage};
use gateway_config::OnDisconnect;
use http::{HeaderMap, StatusCode};
use serde_json::Value;

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckStatus {
    /// The feature works.
    Passed,
    /// The model lacks an optional feature, or the check was inconclusive.
    Warning,
    /// The feature does not work.
    Failed,
    /// The check did not run.
    Skipped,
}

impl CheckStatus {
    /// Returns the status's name in the admin API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Warning => "warning",
            Self::Failed => "failed",
            Self::Skipped => "skipped",
        }
    }

    pub(super) fn because(self, detail: impl Into<String>) -> Verdict {
        Verdict { status: self, detail: detail.into() }
    }
}

use CheckStatus::{Failed, Passed, Skipped, Warning};

/// A status with its explanation.
pub(super) struct Verdict {
    pub(super) status: CheckStatus,
    pub(super) detail: String,
}

impl From<ProbeError> for Verdict {
    fn from(error: ProbeError) -> Self {
        match error {
            ProbeError::NotSent(reason) => Skipped.because(reason),
            ProbeError::Rejected(reason) | ProbeError::Failed(reason) => Failed.because(reason),
        }
    }
}

fn visible_text(reply: &Reply) -> String {
    reply.response.joined_text(|block| *block == Block::Text)
}

/// Returns the verdict for a response that lacks the expected content. That is inconclusive if the model ran out of
/// output tokens.
fn missing(reply: &Reply, problem: &str) -> Verdict {
    match reply.response.stop {
        Some(StopReason::Length) => {
            Warning.because(format!("The model used all {OUTPUT_TOKENS} output tokens before it finished responding."))
        }
        _ => Failed.because(problem),
    }
}

fn truncated(reply: &Reply) -> Option<Verdict> {
    reply.response.stop.is_none().then(|| Failed.because("The response ended without a finish reason."))
}

pub(super) fn text(reply: &Reply) -> Verdict {
    truncated(reply).unwrap_or_else(|| match visible_text(reply).trim().is_empty() {
        true => missing(reply, "The response contains no text."),
        false => Passed.because(""),
    })
}

pub(super) fn output_limit(reply: &Reply) -> Verdict {
    // Providers can count a few special tokens in addition to the limit.
    let allowed = 2 * SHORT_OUTPUT_TOKENS;
    let usage = reply.usage.clone().unwrap_or_default();
    let text = visible_text(reply);
    let is_complete = text.contains(LAST_NUMBER) && text.len() as u64 > 8 * SHORT_OUTPUT_TOKENS;
    if is_complete || usage.completion.saturating_sub(usage.reasoning) > allowed {
        Failed.because(format!(
            "The provider ignored the limit of {SHORT_OUTPUT_TOKENS} output tokens, so requests can exceed budgets. \
             Check the model's `max_tokens_field` setting."
        ))
    } else if usage.completion > allowed {
        Warning.because("The output token limit does not apply to reasoning tokens, so requests can exceed budgets.")
    } else {
        Passed.because("")
    }
}

pub(super) fn tool_call(reply: &Reply) -> Verdict {
    let is_call = |block: &Block| matches!(block, Block::Tool { name, .. } if name == TOOL_NAME);
    let Some(call) = reply.response.blocks.iter().find(|content| is_call(&content.block)) else {
        return missing(reply, "The model responded without calling the tool.");
    };
    let arguments: Option<Value> = dialects::json_limits::parse_tree(call.arguments());
    truncated(reply).unwrap_or_else(|| match arguments.is_some_and(|arguments| arguments["room"].is_string()) {
        true => Passed.because(""),
        false => missing(reply, "The arguments of the tool call do not match the tool's schema."),
    })
}

pub(super) fn tool_result(reply: &Reply) -> Verdict {
    match visible_text(reply).contains(TOOL_RESULT) {
        true => Passed.because(""),
        false => missing(reply, "The model's response does not use the tool result."),
    }
}

pub(super) fn image(reply: &Reply) -> Verdict {
    match visible_text(reply).to_lowercase().contains(IMAGE_COLOR) {
        true => Passed.because(""),
        false => missing(reply, "The provider accepted the image, but the model did not identify its color."),
    }
}

/// Judges the usage of two identical requests.
pub(super) fn caching(first: &Reply, second: &Reply) -> Verdict {
    let (Some(first), Some(second)) = (&first.usage, &second.usage) else {
        return Skipped.because("The provider does not report token usage.");
    };
    let [cached, all] = [second.cached, second.prompt].map(count);
    if first.prompt.abs_diff(second.prompt) > first.prompt / 10 {
        Failed.because(format!(
            "The provider reported {} and then {all} input tokens for the same prompt, so cached requests will be \
             recorded at the wrong cost.",
            count(first.prompt)
        ))
    } else if second.cached > 0 {
        Passed.because(format!("{cached} of {all} input tokens were read from the cache."))
    } else if first.cache_written > 0 {
        Failed.because("The provider charged for a cache write, but did not use the cache for the same prompt.")
    } else {
        Warning.because(format!("The provider reported no cached tokens for a repeated prompt of {all} tokens."))
    }
}

/// Returns the verdict for a stream that left nothing to cancel, or `None` if the stream was canceled.
pub(super) fn ended_before_cancellation(reply: &Reply) -> Option<Verdict> {
    if reply.is_canceled && reply.response.stop.is_none() {
        return None;
    }
    Some(truncated(reply).unwrap_or_else(|| {
        Warning.because("The response ended before it could be canceled. Check whether a proxy buffers streams.")
    }))
}

/// Describes a successful cancellation. Only the provider's own records show what it billed for a closed stream, so
/// the message explains how to verify the gateway's assumption.
pub(super) fn canceled_stream(sender: &ProbeSender, canceled_at_us: u64) -> Verdict {
    let price = &sender.price;
    let assumption = match sender.target.on_disconnect {
        OnDisconnect::Stops => format!(
            "the provider stops billing. If the provider's log shows over {UNCANCELED_TOKENS_MIN} output tokens \
             without reasoning, set `on_disconnect` to `continues`"
        ),
        setting if setting.is_hosted() || setting == OnDisconnect::Auto && price.is_known() && !price.is_free() => {
            "the provider bills the whole response".to_owned()
        }
        _ => "you host the server. Otherwise, set `on_disconnect` to `continues`".to_owned(),
    };
    Passed.because(format!(
        "Canceled at {}, and the next request succeeded. Billing was not verified. The gateway assumes that \
         {assumption}.",
        time(canceled_at_us)
    ))
}

/// Judges the usage of the text responses. Each comes with the title of its check.
pub(super) fn usage(replies: &[(&'static str, Reply)]) -> Verdict {
    let is_reported = |usage: &Usage| usage.prompt > 0 && usage.completion > 0;
    let lacking = replies.iter().filter(|(_, reply)| !reply.usage.as_ref().is_some_and(is_reported));
    let lacking: Vec<&str> = lacking.map(|(title, _)| *title).collect();
    if let Some(first) = lacking.first() {
        return Failed.because(format!(
            "{} of {} responses had no token counts, e.g. in the check \"{first}\". The gateway will estimate them.",
            lacking.len(),
            replies.len()
        ));
    }
    let inputs = || replies.iter().filter_map(|(_, reply)| Some(reply.usage.as_ref()?.prompt));
    match inputs().min().zip(inputs().max()) {
        // The API formats wrap the same prompt in slightly different ways.
        Some((min, max)) if max > min.saturating_mul(2).saturating_add(32) => Failed.because(format!(
            "The provider reported between {} and {} input tokens for the same prompt.",
            count(min),
            count(max)
        )),
        _ => Passed.because(format!("All {} text responses had token counts.", replies.len())),
    }
}

pub(super) fn price(sender: &ProbeSender, reply: &Reply) -> Verdict {
    let price = &sender.price;
    if !price.is_known() {
        return Failed.because("The model has no price. Set one with `gateway model price set`.");
    }
    let [input, output] = [price.input_nano_usd_per_1k, price.output_nano_usd_per_1k].map(price_per_million);
    let rates = format!("{input} input and {output} output per million tokens");
    let charge = reply.usage.as_ref().map(|usage| sender.recorded_cost(usage));
    match (charge, reply.reported_cost) {
        (Some(charge), Some(reported)) if charge.nano_usd.abs_diff(reported) > reported / 10 + 10 => {
            Failed.because(format!(
                "The provider charged {} for a request that costs {} at {rates}. Update the model's price.",
                money(reported),
                money(charge.nano_usd)
            ))
        }
        (Some(charge), _) if charge.is_unpriced => {
            Warning.because(format!("The price ({rates}) does not cover all usage that the provider reported."))
        }
        (Some(_), Some(_)) => Passed.because(format!("{rates}, which matches the cost that the provider reported.")),
        _ => Passed.because(format!("{rates}. The provider reports no cost to compare it with.")),
    }
}

pub(super) fn rate_limit_headers(sender: &ProbeSender, headers: &HeaderMap) -> Verdict {
    // This is the order of the ledger's rates.
    let units = ["tokens", "requests", "input tokens", "output tokens"];
    let remaining = sender.rate_limits(StatusCode::OK, headers).left;
    let parsed = remaining.into_iter().zip(units).filter_map(|(left, unit)| Some(format!("{} {unit}", count(left?))));
    let parsed: Vec<String> = parsed.collect();
    let is_about_limits =
        |name: &&str| ["ratelimit", "rate-limit", "tokenlimit"].iter().any(|word| name.contains(word));
    let names: Vec<&str> = headers.keys().map(http::HeaderName::as_str).filter(is_about_limits).collect();
    if !parsed.is_empty() {
        Passed.because(format!("Remaining at the provider: {}.", parsed.join(", ")))
    } else if names.is_empty() {
        Warning.because("The provider sends no rate limit headers. If it has rate limits, set them on the model.")
    } else {
        Failed.because(format!("The gateway cannot use these rate limit headers: {}.", names.join(", ")))
    }
}
