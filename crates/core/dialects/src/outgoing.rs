//! Builds the upstream request body, either by editing the client's bytes or by translating through the intermediate
//! representation.

use crate::chat::{self, Changes};
use crate::request_outline::RequestOutline;
use crate::{Error, Pieces, Turned, Wire};
use crate::{
    adapt, anthropic, billing_header, cache_breakpoints, embed, fields, gemini, openai, responses, signatures, splice,
};
use bytes::Bytes;
use simdutf8::basic::from_utf8;
use std::borrow::Cow;

/// The largest body that takes negligible time to parse and write once its request has capacity.
///
/// JSON is processed at about a gigabyte per second. A context of 200,000 tokens has roughly this size.
pub const SMALL_BYTES_MAX: usize = 1 << 20;

/// A request body that is ready to send upstream, with a record of the changes made to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpstreamBody {
    /// The serialized request.
    pub body: Pieces,
    /// The rewrites to reverse in the response.
    pub turned: Turned,
    /// The omitted fields, which the model does not support and the client can work without. Known fields use OpenAI's
    /// names, and other fields use their paths.
    pub left_out: Vec<Cow<'static, str>>,
    /// The fields that were changed so that the model accepts them, by OpenAI's names.
    pub changed: Vec<&'static str>,
}

/// Builds the request body for an upstream. The client's bytes are reused if both sides use the same format, and the
/// request is translated otherwise.
///
/// # Errors
/// Returns an error that names the field if the upstream's format cannot express part of the request.
pub fn outgoing(asked: &RequestOutline, body: &Bytes, to: Wire, changes: Changes<'_>) -> Result<UpstreamBody, Error> {
    let cap = changes.output_max;
    let output_max = fitting_cap(asked, to, changes);
    let changes = Changes { output_max, ..changes };
    let mut changed = Vec::new();
    if cap.is_some_and(|cap| cap > 0) && cap != output_max {
        changed.push("max_tokens");
    }
    if asked.wire == to {
        let (written, has_other_effort) = splice::splice(asked, body, changes);
        if has_other_effort {
            changed.push("reasoning_effort");
        }
        let is_anthropics = to != Wire::Anthropic || changes.profile.is_claude();
        let takes_out = signatures::may_have_foreign(to, body) || !is_anthropics && billing_header::may_have(body);
        if !takes_out {
            if to == Wire::Anthropic
                && is_anthropics
                && let Some(repaired) = anthropic::repair::mended(&written.joined())
            {
                changed.push("messages");
                return Ok(UpstreamBody { body: shared(body, repaired.into()), changed, ..UpstreamBody::default() });
            }
            return Ok(UpstreamBody { body: written, changed, ..UpstreamBody::default() });
        }
        let written = written.joined();
        let written = signatures::without_foreign(to, &written).map_or(written, Bytes::from);
        let written =
            if is_anthropics { written } else { billing_header::without(&written).map_or(written, Bytes::from) };
        let repaired = if to == Wire::Anthropic && is_anthropics { anthropic::repair::mended(&written) } else { None };
        let written = repaired.map_or(written, Bytes::from);
        return Ok(UpstreamBody { body: shared(body, written), changed, ..UpstreamBody::default() });
    }
    let text = from_utf8(body).expect("the body was read as UTF-8");
    if to.is_embedding() {
        let body = embed::translate(asked.wire, to, text, changes.model)?;
        return Ok(UpstreamBody { body: Bytes::from(body).into(), ..UpstreamBody::default() });
    }
    if asked.head.choices > 1 {
        return Err(fields::refused(if asked.wire == Wire::Gemini { "generationConfig.candidateCount" } else { "n" }));
    }
    let mut request = chat::Request { bytes: text.len() + text.len() / 16 + 256, ..read_request(asked.wire, text)? };
    if !changes.profile.is_claude() {
        billing_header::take_out(&mut request);
    }
    let fitted = adapt::fit(&mut request, (asked.wire.family(), to.family()), changes.profile)?;
    changed.extend(fitted.changed);
    if to == Wire::Anthropic {
        cache_breakpoints::keep(&mut request, changes);
    }
    let written = match to {
        Wire::Anthropic => anthropic::write::request(&request, &asked.head, changes),
        Wire::Gemini => gemini::write::request(&request, changes),
        Wire::Responses => responses::write::request(&request, &asked.head, changes),
        Wire::Chat | Wire::Embeddings | Wire::GeminiEmbed | Wire::GeminiEmbedBatch => {
            openai::write::request(&request, &asked.head, changes)
        }
    };
    let written = written.map_err(|error| error.in_words_of(asked.wire))?;
    Ok(UpstreamBody { body: shared(body, written.into()), turned: fitted.turned, left_out: fitted.left_out, changed })
}

/// Clamps the client's or the gateway's output token limit to the model's range. A limit of 0 is kept in passthrough
/// requests, because Anthropic clients use it to warm the cache.
fn fitting_cap(asked: &RequestOutline, to: Wire, changes: Changes<'_>) -> Option<u64> {
    let fills_cache = |cap: &u64| *cap == 0 && asked.wire == to;
    changes.output_max.map(|cap| if fills_cache(&cap) { cap } else { changes.profile.fitting_cap(cap) })
}

/// Wraps `written`, which was derived from `body`. Both stay in memory equally long, so a large request shares its long
/// strings with `body`.
pub fn shared(body: &Bytes, written: Bytes) -> Pieces {
    if body.len() <= SMALL_BYTES_MAX { written.into() } else { Pieces::sharing(body, &written) }
}

/// Parses a complete request into the intermediate representation.
///
/// # Errors
/// Returns an error that names the first field that cannot be translated.
pub(crate) fn read_request(from: Wire, text: &str) -> Result<chat::Request, Error> {
    match from {
        Wire::Anthropic => anthropic::read::request(text),
        Wire::Gemini => gemini::read::request(text),
        Wire::Responses => responses::read::request(text),
        Wire::Chat | Wire::Embeddings | Wire::GeminiEmbed | Wire::GeminiEmbedBatch => openai::read::request(text),
    }
}
