//! Seals that vendors put on their models' thoughts. Each reads its own only, so that one which passed through a client of another
//! dialect says whose it is.

use crate::build::{Array, Object, array_text, object_text};
use crate::chat::{Part, Request};
use crate::fields::{At, Fields, Members, elements};
use crate::gemini::write::NO_SIGNATURE;
use crate::{Family, Wire};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use memchr::memmem;

/// Stands between a vendor and its seal. No seal holds it.
const OF: char = ':';

/// How thoughts begin that go along with a call: as base64, since a seal is bytes for Google's clients.
const CARRIED: &[u8] = b"tokligence-thoughts:";

/// Thoughts without a seal of their own, as the seal of the call behind them: Gemini's agents send back that one only.
pub(crate) fn carry(thoughts: &str) -> String {
    STANDARD.encode([CARRIED, thoughts.as_bytes()].concat())
}

/// The thoughts that a call's seal carries.
pub(crate) fn carried(seal: &str) -> Option<String> {
    // Three bytes are four characters.
    let start = STANDARD.encode(&CARRIED[..CARRIED.len() / 3 * 3]);
    let bytes = STANDARD.decode(Some(seal).filter(|seal| seal.starts_with(&start))?).ok()?;
    String::from_utf8(bytes.strip_prefix(CARRIED)?.to_vec()).ok()
}

/// A seal as the client of another vendor keeps it. Google's take it for bytes, which are base64 in JSON.
pub(crate) fn named(vendor: &str, seal: &str, client: Family) -> String {
    let named = format!("{vendor}{OF}{seal}");
    if client.vendor().seals_are_bytes { STANDARD.encode(named) } else { named }
}

/// Reads a seal that one of Google's clients has kept.
fn of_bytes(seal: &str) -> Option<String> {
    let is_named = Family::ALL.iter().any(|family| seal.starts_with(&family.vendor().seals[1][1..]));
    String::from_utf8(STANDARD.decode(Some(seal).filter(|_| is_named)?).ok()?).ok()
}

/// Takes off seals that the vendor at hand refuses.
pub(crate) fn fit(request: &mut Request, from: Family, to: Family) {
    let fits = |seal: &mut String| {
        if let Some(named) = from.vendor().seals_are_bytes.then(|| of_bytes(seal)).flatten() {
            *seal = named;
        }
        match seal.split_once(OF) {
            Some((vendor, own)) => {
                let is_own = vendor == to.vendor().name;
                *seal = own.to_owned();
                is_own
            }
            None => from == to || from == Family::Openai && !is_openais(seal),
        }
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

/// OpenAI's sealed thoughts are Fernet tokens, which begin alike.
fn is_openais(seal: &str) -> bool {
    seal.starts_with("gAAAA")
}

/// Whether a request that passes as it is can have thoughts of other vendors.
pub(crate) fn may_have_foreign(wire: Wire, body: &[u8]) -> bool {
    if wire.sealed_lists().is_none() {
        return false;
    }
    let is_there = |mark: &str| string_with(body, mark).is_some();
    others(wire.family()).any(is_there) || wire.family().vendor().seals_are_bytes && is_there(&carried_start())
}

/// A request that passes as it is, without the thoughts of other vendors; nothing where there are none.
pub(crate) fn without_foreign(wire: Wire, body: &[u8]) -> Option<Vec<u8>> {
    let (list, inner) = wire.sealed_lists()?;
    let own = wire.family();
    if let Some(mended) = own.vendor().seals_are_bytes.then(|| without_carried(body)).flatten() {
        return Some(without_foreign(wire, &mended).unwrap_or(mended));
    }
    if !others(own).any(|mark| string_with(body, mark).is_some()) {
        return None;
    }
    let Members(members) = Members::of_body(body)?;
    let written = object_text(|o| {
        for (name, raw) in &members {
            match elements(list, raw) {
                Ok(turns) if name == list => {
                    o.array(list, |array| turns.iter().for_each(|turn| put(array, turn, inner, own)))
                }
                _ => o.raw(name, raw),
            };
        }
    });
    Some(written.into_bytes())
}

/// Where the first string stands that begins so, with its quote. An escaped quote begins none: agents read files that have anything in them.
fn string_with(body: &[u8], start: &str) -> Option<usize> {
    memmem::find_iter(body, start).find(|at| !body[..*at].ends_with(b"\\"))
}

/// How a seal that carries thoughts begins, as JSON.
fn carried_start() -> String {
    format!("\"{}", STANDARD.encode(&CARRIED[..CARRIED.len() / 3 * 3]))
}

/// A request for Gemini with Google's word for a missing seal where a call carries the thoughts of another model.
fn without_carried(body: &[u8]) -> Option<Vec<u8>> {
    let start = carried_start();
    let (mut out, mut rest) = (Vec::new(), body);
    while let Some(at) = string_with(rest, &start) {
        let end = at + 1 + memchr::memchr(b'"', &rest[at + 1..])?;
        out.extend_from_slice(&rest[..=at]);
        out.extend_from_slice(NO_SIGNATURE.as_bytes());
        rest = &rest[end..];
    }
    (rest.len() < body.len()).then(|| [&out, rest].concat())
}

/// How the seals of other vendors begin, as JSON.
fn others(own: Family) -> impl Iterator<Item = &'static str> {
    let forms = if own.vendor().seals_are_bytes { 2 } else { 1 };
    let others = Family::ALL.into_iter().filter(move |family| *family != own);
    others.flat_map(move |family| family.vendor().seals.into_iter().take(forms))
}

fn put(array: &mut Array<'_>, turn: &At<'_>, inner: &str, own: Family) {
    if inner.is_empty() {
        if !is_foreign(turn, own) {
            array.raw(turn.raw);
        }
        return;
    }
    let Ok(Members(members)) = serde_json::from_str::<Members<'_>>(turn.raw) else { return array.raw(turn.raw) };
    array.object(|o: &mut Object<'_>| {
        for (name, raw) in &members {
            match elements(inner, raw) {
                Ok(parts) if name == inner => {
                    let kept = parts.iter().filter(|part| !is_foreign(part, own));
                    o.raw(inner, &array_text(|array| kept.for_each(|part| array.raw(part.raw))))
                }
                _ => o.raw(name, raw),
            };
        }
    });
}

fn is_foreign(part: &At<'_>, own: Family) -> bool {
    let Ok(mut fields) = Fields::of("", part.raw) else { return false };
    let names = ["signature", "data", "thoughtSignature", "thought_signature", "encrypted_content"];
    names.into_iter().filter_map(|name| fields.take(name)).any(|seal| others(own).any(|mark| seal.starts_with(mark)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_text_that_quotes_a_seal_has_none() {
        for (wire, seal) in [(Wire::Anthropic, "openai:a".to_owned()), (Wire::Gemini, carry("hm"))] {
            let body = |text: String| json!({"contents": [{"parts": [{"text": text}]}]}).to_string().into_bytes();
            assert!(may_have_foreign(wire, &body(seal.clone())));
            let quoting = body(format!("let seal = \"{seal}\";"));
            assert!(!may_have_foreign(wire, &quoting) && without_foreign(wire, &quoting).is_none(), "{wire:?}");
        }
    }
}
