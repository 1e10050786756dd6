//! What an answer tells of what it used, in one piece or in the events of a stream.

use super::{Kind, Unit};
use crate::chat::{AnswerSummary, Keep, Usage};
use crate::fields::{Members, elements};
use serde_json::Value;

/// What a provider has told so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Told {
    /// Its tokens.
    pub tokens: Option<Usage>,
    /// How many of its kind's unit.
    pub amount: Option<u64>,
}

impl Told {
    /// Reads an answer, or an event. One that is no JSON object tells nothing.
    pub fn of(kind: &Kind, answer: &[u8]) -> Self {
        serde_json::from_slice(answer).map(|members| Self::of_members(kind, &members)).unwrap_or_default()
    }

    fn of_members(kind: &Kind, members: &Members<'_>) -> Self {
        let amount = kind.told.iter().find_map(|pointer| number(members, pointer));
        let scale = if kind.unit == Unit::Second { 1_000.0 } else { 1.0 };
        // A thousandth of a second is not rounded up for what a float cannot hold.
        let amount = amount.map(|amount| (amount * scale - 1e-6).ceil() as u64);
        let usage = member(members, "usage").and_then(|raw| serde_json::from_str(raw).ok());
        Self { tokens: usage.as_ref().and_then(tokens), amount }
    }
}

fn member<'a>(members: &Members<'a>, name: &str) -> Option<&'a str> {
    members.0.iter().rfind(|(known, _)| known == name).map(|(_, raw)| *raw)
}

/// The number at a pointer, or the length of the list at the top, which may be large and is not built.
fn number(members: &Members<'_>, pointer: &str) -> Option<f64> {
    let (top, rest) = pointer[1..].split_at(pointer[1..].find('/').unwrap_or(pointer.len() - 1));
    let raw = member(members, top)?;
    if raw.starts_with('[') {
        return Some(elements("", raw).ok()?.len() as f64);
    }
    let value = serde_json::from_str::<Value>(raw).ok()?;
    // vLLM has the duration in quotes.
    let found = value.pointer(rest)?;
    found.as_f64().or_else(|| found.as_str()?.parse().ok()).filter(|number| *number >= 0.0)
}

/// Tokens by any of the names that OpenAI, vLLM and Jina have for them.
fn tokens(usage: &Value) -> Option<Usage> {
    let at = |pointers: &[&str]| pointers.iter().find_map(|pointer| usage.pointer(pointer)?.as_u64());
    let completion = at(&["/output_tokens", "/completion_tokens"]).unwrap_or(0);
    let of_total = || Some(at(&["/total_tokens"])?.saturating_sub(completion));
    let media = ["/input_token_details/audio_tokens", "/input_tokens_details/image_tokens"];
    let cached_media = at(&["/input_token_details/cached_tokens_details/audio_tokens"]).unwrap_or(0);
    Some(Usage {
        prompt: at(&["/input_tokens", "/prompt_tokens"]).or_else(of_total)?,
        completion,
        cached: at(&["/input_token_details/cached_tokens", "/input_tokens_details/cached_tokens"]).unwrap_or(0),
        media_prompt: at(&media).unwrap_or(0).saturating_sub(cached_media),
        media_completion: at(&["/output_token_details/audio_tokens", "/output_tokens_details/image_tokens"])
            .unwrap_or(0),
        ..Usage::default()
    })
}

/// Reads the data of one event of a stream. OpenAI ends one with `….done`, or with `….completed` for each picture; vLLM as a chat.
pub fn read_event(kind: &Kind, data: &[u8], seen: &mut AnswerSummary) -> Keep {
    seen.done |= data == b"[DONE]";
    let Ok(members) = serde_json::from_slice::<Members<'_>>(data) else { return Keep::All };
    let (told, name) = (Told::of_members(kind, &members), member(&members, "type").unwrap_or_default());
    let is_picture = kind.unit == Unit::Image && name.ends_with(".completed\"");
    seen.finished |= is_picture || name.ends_with(".done\"");
    let before = seen.told;
    seen.told = match (is_picture, before.tokens, told.tokens) {
        (true, earlier, now) => {
            let sum = earlier.zip(now).map(|(earlier, now)| Usage {
                completion: earlier.completion.saturating_add(now.completion),
                media_completion: earlier.media_completion.saturating_add(now.media_completion),
                ..now
            });
            Told { tokens: sum.or(now).or(earlier), amount: Some(before.amount.unwrap_or(0) + 1) }
        }
        (false, earlier, now) => Told { tokens: now.or(earlier), amount: told.amount.or(before.amount) },
    };
    Keep::All
}
