//! Parses the usage reported by endpoints other than chat and embeddings, from a complete response or from stream
//! events.

use super::{EndpointKind, Unit};
use crate::chat::{EventAction, ImageOptions, MediaTokens, ReportedUsage, ResponseSummary, Usage};
use crate::fields::Members;
use crate::{json, json_limits};
use serde_json::Value;

impl ReportedUsage {
    /// Parses the usage from a response or a stream event. Anything other than a JSON object yields no usage.
    pub fn parse(kind: &EndpointKind, response: &[u8]) -> Self {
        serde_json::from_slice(response).map(|members| Self::from_members(kind, &members)).unwrap_or_default()
    }

    fn from_members(kind: &EndpointKind, members: &Members<'_>) -> Self {
        let amount = kind.amount_pointers.iter().find_map(|pointer| number_at(members, pointer));
        let scale = if kind.unit == Unit::Second { 1_000.0 } else { 1.0 };
        // Subtract an epsilon so that floating-point error does not round up to an extra millisecond.
        let amount = amount.map(|amount| (amount * scale - 1e-6).ceil() as u64);
        let value = |name| member(members, name).and_then(json_limits::parse_tree);
        // Cohere reports tokens in `meta`.
        let of_cohere = || parse_token_counts(value("meta")?.get("billed_units")?);
        let text = |name| member(members, name).map(|raw| raw.trim_matches('"'));
        Self {
            tokens: value("usage").as_ref().and_then(parse_token_counts).or_else(of_cohere),
            amount,
            image_options: ImageOptions::parse(text("size"), text("quality")),
        }
    }
}

fn member<'a>(members: &Members<'a>, name: &str) -> Option<&'a str> {
    members.0.iter().rfind(|(known, _)| known == name).map(|(_, raw)| *raw)
}

/// Returns the number at the JSON `pointer` in a response. If the pointer's top-level field is an array, returns the
/// array's length instead, without parsing its possibly large elements into a tree.
fn number_at(members: &Members<'_>, pointer: &str) -> Option<f64> {
    let (top, rest) = pointer[1..].split_at(pointer[1..].find('/').unwrap_or(pointer.len() - 1));
    let raw = member(members, top)?;
    if raw.starts_with('[') {
        return Some(json::iter_elements(raw).count() as f64);
    }
    let value = json_limits::parse_tree(raw)?;
    // vLLM reports the duration as a string.
    let found = value.pointer(rest)?;
    found.as_f64().or_else(|| found.as_str()?.parse().ok()).filter(|number| *number >= 0.0)
}

/// Parses the token counts from a response's `usage` object, accepting the field names of OpenAI, vLLM, Jina and
/// Cohere. Returns `None` if the object has neither an input nor a total token count.
fn parse_token_counts(usage: &Value) -> Option<Usage> {
    // Cohere's counts are floats.
    let whole = |value: &Value| value.as_u64().or_else(|| value.as_f64().map(|count| count.ceil() as u64));
    let first = |names: &[&str]| names.iter().find_map(|name| usage.get(name).filter(|value| !value.is_null()));
    let count = |names: &[&str]| first(names).and_then(whole);
    let detail =
        |details: Option<&Value>, name: &str| details.and_then(|details| whole(details.get(name)?)).unwrap_or(0);
    let input = first(&["input_token_details", "input_tokens_details", "prompt_tokens_details"]);
    let output = first(&["output_token_details", "output_tokens_details", "completion_tokens_details"]);
    let cached = input.and_then(|input| input.get("cached_tokens_details"));
    let media = |name| MediaTokens::new(detail(input, name), detail(cached, name), detail(output, name));
    let completion = count(&["output_tokens", "completion_tokens"]).unwrap_or(0);
    let of_total = || Some(count(&["total_tokens"])?.saturating_sub(completion));
    Some(Usage {
        prompt: count(&["input_tokens", "prompt_tokens"]).or_else(of_total)?,
        completion,
        cached: detail(input, "cached_tokens"),
        audio: media("audio_tokens"),
        image: media("image_tokens"),
        ..Usage::default()
    })
}

/// Reads one stream event from an endpoint other than chat and embeddings, and records its usage and any
/// end-of-response marker in `seen`. Always returns `EventAction::Forward`.
///
/// OpenAI ends a stream with a `*.done` event, or sends a `*.completed` event for each image. vLLM uses the same end
/// marker as in a chat stream.
pub fn read_event(kind: &EndpointKind, data: &[u8], seen: &mut ResponseSummary) -> EventAction {
    seen.done |= data == b"[DONE]";
    let Ok(members) = serde_json::from_slice::<Members<'_>>(data) else { return EventAction::Forward };
    let reported = ReportedUsage::from_members(kind, &members);
    let name = member(&members, "type").unwrap_or_default();
    let is_image = kind.unit == Unit::Image && name.ends_with(".completed\"");
    seen.finished |= is_image || name.ends_with(".done\"");
    let before = std::mem::take(&mut seen.endpoint_usage);
    let tokens = match (before.tokens, reported.tokens) {
        // Each image reports the shared prompt again.
        (Some(earlier), Some(now)) if is_image => Some(Usage {
            completion: earlier.completion.saturating_add(now.completion),
            image: MediaTokens { output: earlier.image.output.saturating_add(now.image.output), ..now.image },
            ..now
        }),
        (earlier, now) => now.or(earlier),
    };
    let amount = if is_image { Some(before.amount.unwrap_or(0) + 1) } else { reported.amount.or(before.amount) };
    seen.endpoint_usage =
        ReportedUsage { tokens, amount, image_options: before.image_options.with_reported(reported.image_options) };
    EventAction::Forward
}
