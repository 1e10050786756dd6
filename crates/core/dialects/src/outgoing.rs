//! Builds the upstream request body, either by editing the client's bytes or by translating through the intermediate
//! representation.

use crate::chat::{self, RequestChanges};
use crate::field_rejection::WrittenFields;
use crate::request_outline::RequestOutline;
use crate::{Error, SegmentedBytes, UpstreamBody, Wire};
use crate::{
    adapt, anthropic, billing_header, cache_breakpoints, converse, embed, field_fit, fields, gemini, history_repair,
    image_output, openai, responses, signatures, splice, surrogates,
};
use bytes::Bytes;
use simdutf8::basic::from_utf8;

/// The maximum size in bytes of a request body that counts as small. A small body is parsed and rewritten inline,
/// without a blocking thread, once the request has been admitted.
///
/// JSON is processed at about a gigabyte per second, so a body of this size takes about a millisecond. A prompt of
/// 200,000 tokens has roughly this size.
pub const SMALL_BYTES_MAX: usize = 1 << 20;

/// Builds the request body for an upstream. The client's bytes are reused if both sides use the same format, and the
/// request is translated otherwise.
///
/// # Errors
/// Returns an error that names the field if the upstream's format cannot express part of the request.
pub fn build_upstream_body(
    outline: &RequestOutline,
    body: &Bytes,
    to: Wire,
    changes: RequestChanges<'_>,
) -> Result<UpstreamBody, Error> {
    let mut built = build(outline, body, to, changes)?;
    if let Some(fitted) = field_fit::fit(&mut built, (outline, body), to, &changes) {
        built.body = share_long_strings(body, fitted.into());
    }
    Ok(built)
}

fn build(outline: &RequestOutline, body: &Bytes, to: Wire, changes: RequestChanges<'_>) -> Result<UpstreamBody, Error> {
    let cap = changes.output_max;
    let output_max = clamp_output_cap(outline, to, changes);
    let changes = RequestChanges { output_max, ..changes };
    let mut changed = Vec::new();
    if cap.is_some_and(|cap| cap > 0) && cap != output_max {
        changed.push("max_tokens");
    }
    if outline.wire == to {
        return Ok(build_untranslated_body(outline, body, changes, changed));
    }
    let text = from_utf8(body).expect("the body was read as UTF-8");
    if to.is_embedding() {
        let body = embed::translate(outline.wire, to, &surrogates::replace_unpaired(text), changes.model)?;
        return Ok(UpstreamBody { body: Bytes::from(body).into(), ..UpstreamBody::default() });
    }
    if outline.params.choices > 1 {
        return Err(fields::unsupported_error(if outline.wire == Wire::Gemini {
            "generationConfig.candidateCount"
        } else {
            "n"
        }));
    }
    let mut request = chat::Request { bytes: text.len() + text.len() / 16 + 256, ..read_request(outline.wire, text)? };
    let has_breakpoints = cache_breakpoints::is_supported(to, changes.profile);
    cache_breakpoints::remove_unsupported(&mut request, has_breakpoints);
    if !changes.profile.is_claude() || to != Wire::Anthropic {
        billing_header::remove(&mut request);
    }
    image_output::adapt(&mut request, to, changes)?;
    let mut fitted = adapt::adapt_request(&mut request, (outline.wire, to), changes.profile, changes.model)?;
    changed.extend(fitted.changed);
    if has_breakpoints {
        cache_breakpoints::insert_defaults(&mut request, changes);
    }
    if to == Wire::Converse {
        converse::write::remove_unsupported(&mut request, changes.profile, &mut fitted.omitted);
        // Bedrock's own tiers have other prices than the gateway reserves.
        if outline.params.service_tier != chat::RequestedTier::Standard {
            fitted.omitted.push("service_tier".into());
        }
        if converse::turns::arrange(&mut request, changes.profile) && !changed.contains(&"messages") {
            changed.push("messages");
        }
    }
    let written = match to {
        Wire::Anthropic => anthropic::write::write_request(&request, &outline.params, changes),
        Wire::Gemini => gemini::write::write_request(&request, changes),
        Wire::Responses => responses::write::write_request(&request, &outline.params, changes),
        Wire::Converse => converse::write::write_request(&request, changes),
        Wire::Chat | Wire::Embeddings | Wire::GeminiEmbed | Wire::GeminiEmbedBatch | Wire::BedrockEmbed => {
            openai::write::write_request(&request, &outline.params, changes)
        }
    };
    let written = written.map_err(|error| error.for_client(outline.wire))?;
    Ok(UpstreamBody {
        body: share_long_strings(body, written.into()),
        rewrites: fitted.rewrites,
        omitted: fitted.omitted,
        changed,
        written: WrittenFields::translated(&request, to, outline.params.stream, &changes.profile),
    })
}

/// Builds the request body for an upstream that uses the client's API format, so that no translation is needed.
/// `changed` lists the fields that the caller has already changed, and is extended and returned in the result.
fn build_untranslated_body(
    outline: &RequestOutline,
    body: &Bytes,
    changes: RequestChanges<'_>,
    mut changed: Vec<&'static str>,
) -> UpstreamBody {
    let to = outline.wire;
    let (mut written, new_effort) = splice::splice(outline, body, changes);
    if new_effort.is_some() {
        changed.push("reasoning_effort");
    }
    let is_anthropic = to != Wire::Anthropic || changes.profile.is_claude();
    // Other models behind the Messages API can depend on their own form of ID.
    let id_max = if is_anthropic { changes.profile.call_id_max } else { 0 };
    let repair = |body: &[u8]| history_repair::repair_body(from_utf8(body).ok()?, to, id_max);
    // Checking the client's bytes first avoids a copy of every request that needs no repair.
    if let Some(repaired) = repair(body).and_then(|_| repair(&written.to_bytes())) {
        written = share_long_strings(body, repaired.into());
        changed.push("messages");
    }
    let takes_out =
        signatures::may_have_foreign_reasoning(to, body) || !is_anthropic && billing_header::may_be_present(body);
    let stripped = takes_out.then(|| {
        let written = written.to_bytes();
        let written = signatures::strip_foreign_reasoning(to, &written).map_or(written, Bytes::from);
        if is_anthropic { written } else { billing_header::strip_from_body(&written).map_or(written, Bytes::from) }
    });
    let repaired = if to == Wire::Anthropic && is_anthropic {
        anthropic::repair::repair_request(&stripped.clone().unwrap_or_else(|| written.to_bytes()))
    } else {
        None
    };
    if repaired.is_some() && !changed.contains(&"messages") {
        changed.push("messages");
    }
    let rewritten = repaired.map(Bytes::from).or(stripped);
    let body = rewritten.map_or(written, |rewritten| share_long_strings(body, rewritten));
    let written = WrittenFields::passed_through(outline, new_effort.as_deref(), &changes.profile);
    UpstreamBody { body, changed, written, ..UpstreamBody::default() }
}

/// Returns the output token limit `changes.output_max`, clamped to the range that the model accepts. A limit of 0 is
/// kept if the request is not translated, because Anthropic clients use it to warm the prompt cache.
fn clamp_output_cap(outline: &RequestOutline, to: Wire, changes: RequestChanges<'_>) -> Option<u64> {
    let fills_cache = |cap: &u64| *cap == 0 && outline.wire == to;
    changes.output_max.map(|cap| if fills_cache(&cap) { cap } else { changes.profile.clamp_output_cap(cap) })
}

/// Converts the rewritten request `written` to `SegmentedBytes`. If the client's original `body` is larger than
/// `SMALL_BYTES_MAX`, long strings that occur in both point into `body` instead of being stored twice. This saves
/// memory, because `body` is kept for as long as the rewritten request anyway.
pub fn share_long_strings(body: &Bytes, written: Bytes) -> SegmentedBytes {
    if body.len() <= SMALL_BYTES_MAX { written.into() } else { SegmentedBytes::from_shared(body, &written) }
}

/// Parses the request `text`, which is in the API format `from`, into the format-independent `chat::Request`.
pub(crate) fn read_request(from: Wire, text: &str) -> Result<chat::Request, Error> {
    let text = &*surrogates::replace_unpaired(text);
    match from {
        Wire::Anthropic => anthropic::read::parse_request(text),
        Wire::Gemini => gemini::read::parse_request(text),
        Wire::Responses => responses::read::parse_request(text),
        Wire::Chat
        | Wire::Embeddings
        | Wire::GeminiEmbed
        | Wire::GeminiEmbedBatch
        | Wire::Converse
        | Wire::BedrockEmbed => openai::read::parse_request(text),
    }
}
