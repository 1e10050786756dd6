//! Handles the signatures that providers attach to their models' reasoning.
//!
//! A provider accepts only its own signatures. A signature that is sent to a client of another API format is therefore
//! tagged with the provider's name.

use crate::chat::{Part, Request};
use crate::fields::{Fields, JsonNode, Members, elements};
use crate::json_edit::{member, replace_slices, value_at};
use crate::json_writer::{Array, object_text, quoted};
use crate::{Family, Wire, reasoning_details};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use memchr::memmem;

/// The placeholder to send as the thought signature of a tool call that a non-Gemini model generated. It makes Gemini
/// skip signature validation.
///
/// The value is attributed to ai.google.dev, "Thought signatures", but has not been verified against that page.
pub(crate) const PLACEHOLDER_SIGNATURE: &str = "skip_thought_signature_validator";

/// The separator in a tagged reasoning signature, which has the form `provider:signature`. Providers' own signatures
/// never contain this character.
const TAG_SEPARATOR: char = ':';

/// The starts of a signature from Bedrock's Converse API in raw JSON, like `Vendor::signature_prefixes`.
const CONVERSE_PREFIXES: [&str; 2] = ["\"converse:", "\"Y29udmVyc2U6"];

/// The prefix that identifies a synthetic tool call signature, which the gateway creates to carry reasoning text to the
/// next turn. The prefix and the text are base64-encoded together, because Gemini clients treat signatures as bytes.
const REASONING_PREFIX: &[u8] = b"tokligence-thoughts:";

/// Embeds reasoning text that has no signature in a synthetic signature for the tool call that follows it. This
/// preserves the reasoning across turns, because Gemini agents send back only the signature.
pub(crate) fn encode_reasoning(reasoning: &str) -> String {
    STANDARD.encode([REASONING_PREFIX, reasoning.as_bytes()].concat())
}

/// Returns the reasoning text that [`encode_reasoning`] embedded in a tool call's `signature`, or `None` if the
/// signature was not created by that function.
pub(crate) fn decode_reasoning(signature: &str) -> Option<String> {
    // Base64 encodes groups of three bytes, so only complete groups form a stable prefix.
    let start = STANDARD.encode(&REASONING_PREFIX[..REASONING_PREFIX.len() / 3 * 3]);
    let bytes = STANDARD.decode(Some(signature).filter(|signature| signature.starts_with(&start))?).ok()?;
    String::from_utf8(bytes.strip_prefix(REASONING_PREFIX)?.to_vec()).ok()
}

/// Prefixes a reasoning signature with `vendor:`, so that its provider can be identified when a client of another API
/// family sends it back. For Gemini clients, which treat signatures as bytes, the prefixed signature is base64-encoded.
pub(crate) fn tag_signature(vendor: &str, signature: &str, client: Family) -> String {
    let named = format!("{vendor}{TAG_SEPARATOR}{signature}");
    if client.vendor().signatures_are_bytes { STANDARD.encode(named) } else { named }
}

/// Decodes a base64 signature that a Gemini client sent back into the `vendor:signature` form. Returns `None` if the
/// signature was not produced by [`tag_signature`].
pub(crate) fn decode_tagged(signature: &str) -> Option<String> {
    let mut prefixes = Family::ALL.iter().map(|family| family.vendor().signature_prefixes).chain([CONVERSE_PREFIXES]);
    let is_named = prefixes.any(|[_, encoded]| signature.starts_with(&encoded[1..]));
    String::from_utf8(STANDARD.decode(Some(signature).filter(|_| is_named)?).ok()?).ok()
}

/// Prepares the reasoning signatures in a request from a client of the API family `from` for an upstream of the family
/// `to`. Removes the signatures that other providers issued, because the upstream would reject them, and strips the
/// gateway's `vendor:` prefix from the remaining signatures. `chat_model` is the upstream model name if the upstream
/// uses Chat Completions.
pub(crate) fn adapt(request: &mut Request, (from, to): (Family, Family), chat_model: Option<&str>) {
    retain_signatures(request, from, |seal| {
        let inner = seal.strip_prefix(&Family::Openai.vendor().signature_prefixes[0][1..]).unwrap_or(seal);
        if reasoning_details::is_carrier(inner) {
            *seal = inner.to_owned();
            return chat_model.is_some_and(|model| reasoning_details::is_from_model(seal, model));
        }
        match seal.split_once(TAG_SEPARATOR) {
            Some((vendor, untagged)) => {
                let is_own = vendor == to.vendor().name;
                *seal = untagged.to_owned();
                is_own
            }
            None => from == to || from == Family::Openai && !is_from_openai(seal),
        }
    });
}

/// Removes the signatures that do not have the tag `tag` from a request, and strips the tag from the others.
pub(crate) fn keep_tagged(request: &mut Request, from: Family, tag: &str) {
    retain_signatures(request, from, |seal| {
        let Some(own) = seal.strip_prefix(tag).and_then(|rest| rest.strip_prefix(TAG_SEPARATOR)) else { return false };
        *seal = own.to_owned();
        true
    });
}

/// Removes the signatures for which `is_accepted` returns `false`. It receives each signature in its tagged form, and
/// can rewrite it.
fn retain_signatures(request: &mut Request, from: Family, is_accepted: impl Fn(&mut String) -> bool) {
    let fits = |seal: &mut String| {
        if let Some(named) = from.vendor().signatures_are_bytes.then(|| decode_tagged(seal)).flatten() {
            *seal = named;
        }
        is_accepted(seal)
    };
    for turn in &mut request.turns {
        turn.parts.retain_mut(|part| match part {
            Part::Redacted(seal) => fits(seal),
            Part::Thinking { signature, .. } => {
                signature.take_if(|seal| !fits(seal));
                true
            }
            Part::ToolUse(call) => {
                call.signature.take_if(|seal| !fits(seal));
                true
            }
            _ => true,
        });
    }
}

/// Returns whether OpenAI issued this reasoning signature. OpenAI's encrypted reasoning uses the Fernet token format,
/// which starts with `gAAAA`.
fn is_from_openai(signature: &str) -> bool {
    signature.starts_with("gAAAA")
}

/// Returns whether a request in the API format `wire` may contain reasoning from a provider other than the one that
/// defines that format. This is a quick check for requests that are forwarded without translation, and it can give
/// false positives.
pub(crate) fn may_have_foreign_reasoning(wire: Wire, body: &[u8]) -> bool {
    if wire.signature_array_names().is_none() {
        return false;
    }
    let contains = |mark: &str| find_string_prefix(body, mark).is_some();
    foreign_prefixes(wire.family()).any(contains)
        || wire.family().vendor().signatures_are_bytes && contains(&reasoning_json_prefix())
}

/// Removes other providers' reasoning, which the upstream would reject, from a request that is forwarded without
/// translation. Returns the new body, or `None` if there is nothing to remove.
pub(crate) fn strip_foreign_reasoning(wire: Wire, body: &[u8]) -> Option<Vec<u8>> {
    let (list, inner) = wire.signature_array_names()?;
    let family = wire.family();
    if let Some(repaired) = family.vendor().signatures_are_bytes.then(|| strip_embedded_reasoning(body)).flatten() {
        return Some(strip_foreign_reasoning(wire, &repaired).unwrap_or(repaired));
    }
    if !foreign_prefixes(family).any(|mark| find_string_prefix(body, mark).is_some()) {
        return None;
    }
    let Members(members) = Members::from_body(body)?;
    let written = object_text(|o| {
        for (name, raw) in &members {
            match elements(list, raw) {
                Ok(turns) if name == list => o.array(list, |array| {
                    turns.iter().for_each(|turn| write_without_foreign(array, turn, inner, family))
                }),
                _ => o.raw(name, raw),
            };
        }
    });
    Some(written.into_bytes())
}

/// Returns the byte offset of the first JSON string in `body` that starts with `start`, or `None` if there is none.
/// `start` must include the opening quote.
///
/// A match whose quote is escaped is skipped, because it is inside another string, such as the contents of a file that
/// an agent has read.
fn find_string_prefix(body: &[u8], start: &str) -> Option<usize> {
    memmem::find_iter(body, start).find(|at| !body[..*at].ends_with(b"\\"))
}

/// Returns the text that every signature from [`encode_reasoning`] starts with in a JSON body, including the opening
/// quote.
fn reasoning_json_prefix() -> String {
    format!("\"{}", STANDARD.encode(&REASONING_PREFIX[..REASONING_PREFIX.len() / 3 * 3]))
}

/// Replaces each signature created by [`encode_reasoning`] with Google's placeholder for a missing signature. Returns
/// the new body, or `None` if `body` has no such signature.
fn strip_embedded_reasoning(body: &[u8]) -> Option<Vec<u8>> {
    let start = reasoning_json_prefix();
    let mut out = Vec::new();
    let mut rest = body;
    while let Some(at) = find_string_prefix(rest, &start) {
        let end = at + 1 + memchr::memchr(b'"', &rest[at + 1..])?;
        out.extend_from_slice(&rest[..=at]);
        out.extend_from_slice(PLACEHOLDER_SIGNATURE.as_bytes());
        rest = &rest[end..];
    }
    (rest.len() < body.len()).then(|| [&out, rest].concat())
}

/// Returns the string prefixes that mark a reasoning signature as issued by a provider other than `own_family`, e.g.
/// `"openai:`. The prefixes include the opening quote, so that they can be searched for in raw JSON.
fn foreign_prefixes(own_family: Family) -> impl Iterator<Item = &'static str> {
    let forms = if own_family.vendor().signatures_are_bytes { 2 } else { 1 };
    let others = Family::ALL.into_iter().filter(move |family| *family != own_family);
    // Clients of other families receive reasoning details with OpenAI's tag in front.
    let details = (own_family == Family::Openai).then_some(reasoning_details::JSON_PREFIX);
    let prefixes = others.map(|family| family.vendor().signature_prefixes).chain([CONVERSE_PREFIXES]);
    prefixes.flat_map(move |prefixes| prefixes.into_iter().take(forms)).chain(details)
}

fn write_without_foreign(array: &mut Array<'_>, turn: &JsonNode<'_>, inner: &str, family: Family) {
    if inner.is_empty() {
        if !is_foreign(turn, family) {
            array.raw(turn.raw);
        }
        return;
    }
    let Ok(Members(members)) = serde_json::from_str::<Members<'_>>(turn.raw) else { return array.raw(turn.raw) };
    let list = member(&members, inner).unwrap_or_default();
    let Ok(parts) = elements(inner, list) else { return array.raw(turn.raw) };
    let kept = parts.iter().filter_map(|part| match is_foreign(part, family) {
        false => Some(part.raw.to_owned()),
        // Gemini puts a signature on a call or on text, which must remain.
        true if value_at(part.raw, &["thought"]) != Some("true") => {
            let signature =
                ["thoughtSignature", "thought_signature"].iter().find_map(|name| value_at(part.raw, &[name]))?;
            Some(replace_slices(part.raw, vec![(signature, quoted(PLACEHOLDER_SIGNATURE))]))
        }
        true => None,
    });
    let kept: Vec<String> = kept.collect();
    // A response that was canceled while the model reasoned leaves an empty turn, which providers reject.
    if !kept.is_empty() {
        array.raw(&replace_slices(turn.raw, vec![(list, format!("[{}]", kept.join(",")))]));
    }
}

fn is_foreign(part: &JsonNode<'_>, family: Family) -> bool {
    let Ok(mut fields) = Fields::parse("", part.raw) else { return false };
    let names = ["signature", "data", "thoughtSignature", "thought_signature", "encrypted_content"];
    names
        .into_iter()
        .filter_map(|name| fields.take(name))
        .any(|signature| foreign_prefixes(family).any(|mark| signature.starts_with(mark)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn text_that_quotes_a_signature_is_not_signed() {
        for (wire, seal) in [(Wire::Anthropic, "openai:a".to_owned()), (Wire::Gemini, encode_reasoning("hm"))] {
            let body = |text: String| json!({"contents": [{"parts": [{"text": text}]}]}).to_string().into_bytes();
            assert!(may_have_foreign_reasoning(wire, &body(seal.clone())));
            let quoting = body(format!("let seal = \"{seal}\";"));
            assert!(
                !may_have_foreign_reasoning(wire, &quoting) && strip_foreign_reasoning(wire, &quoting).is_none(),
                "{wire:?}"
            );
        }
    }
}
