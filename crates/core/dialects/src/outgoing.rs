//! Chooses how a request gets to its upstream: in the client's own bytes, or through the hub.

use crate::asked::RequestOutline;
use crate::chat::{self, Changes};
use crate::{Error, Pieces, Turned, Wire};
use crate::{anthropic, billing, caches, embed, fields, fit, gemini, openai, responses, seals, splice};
use bytes::Bytes;
use simdutf8::basic::from_utf8;
use std::borrow::Cow;

/// Bodies up to this many bytes are read and written in no time, when they have capacity: their JSON is, at a gigabyte a second. A context
/// of 200,000 tokens has about so many.
pub const SMALL_BYTES_MAX: usize = 1 << 20;

/// A request as an upstream takes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpstreamBody {
    /// Its body.
    pub body: Pieces,
    /// What has to be turned back in the answer.
    pub turned: Turned,
    /// Members that the model does not take and the client does without: by OpenAI's names where they are known, else by their paths.
    pub left_out: Vec<Cow<'static, str>>,
    /// Members that had to be changed for the model to take them: by OpenAI's names.
    pub changed: Vec<&'static str>,
}

/// Writes a request for an upstream: the client's own bytes where it speaks the same, else out of the hub.
///
/// # Errors
/// Names what the upstream's dialect has no word for.
pub fn outgoing(asked: &RequestOutline, body: &Bytes, to: Wire, changes: Changes<'_>) -> Result<UpstreamBody, Error> {
    let (cap, output_max) = (changes.output_max, fitting_cap(asked, to, changes));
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
        let takes_out = seals::may_have_foreign(to, body) || !is_anthropics && billing::may_have(body);
        if !takes_out {
            if to == Wire::Anthropic
                && is_anthropics
                && let Some(mended) = anthropic::mend::mended(&written.joined())
            {
                changed.push("messages");
                return Ok(UpstreamBody { body: shared(body, mended.into()), changed, ..UpstreamBody::default() });
            }
            return Ok(UpstreamBody { body: written, changed, ..UpstreamBody::default() });
        }
        let written = written.joined();
        let written = seals::without_foreign(to, &written).map_or(written, Bytes::from);
        let written = if is_anthropics { written } else { billing::without(&written).map_or(written, Bytes::from) };
        let mended = if to == Wire::Anthropic && is_anthropics { anthropic::mend::mended(&written) } else { None };
        let written = mended.map_or(written, Bytes::from);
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
        billing::take_out(&mut request);
    }
    let fitted = fit::fit(&mut request, (asked.wire.family(), to.family()), changes.profile)?;
    changed.extend(fitted.changed);
    if to == Wire::Anthropic {
        caches::keep(&mut request, changes);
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

/// The cap that the model takes in the place of the client's, or ours. Anthropic's clients fill its cache with one of 0.
fn fitting_cap(asked: &RequestOutline, to: Wire, changes: Changes<'_>) -> Option<u64> {
    let fills_cache = |cap: &u64| *cap == 0 && asked.wire == to;
    changes.output_max.map(|cap| if fills_cache(&cap) { cap } else { changes.profile.fitting_cap(cap) })
}

/// What was written out of a body, which is held as long: a large one shares what it can with it.
pub fn shared(body: &Bytes, written: Bytes) -> Pieces {
    if body.len() <= SMALL_BYTES_MAX { written.into() } else { Pieces::sharing(body, &written) }
}

/// Reads a whole request.
///
/// # Errors
/// Names the first member that cannot be carried.
pub(crate) fn read_request(from: Wire, text: &str) -> Result<chat::Request, Error> {
    match from {
        Wire::Anthropic => anthropic::read::request(text),
        Wire::Gemini => gemini::read::request(text),
        Wire::Responses => responses::read::request(text),
        Wire::Chat | Wire::Embeddings | Wire::GeminiEmbed | Wire::GeminiEmbedBatch => openai::read::request(text),
    }
}
