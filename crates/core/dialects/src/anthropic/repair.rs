//! Repairs Anthropic-format requests that Claude would reject.
//!
//! A conversation may have started with another model, and the client keeps that model's IDs, signatures and empty
//! turns. Images may also have the wrong media type. All other requests are forwarded unchanged.

use crate::fields::{JsonNode, Members, elements};
use crate::image_type::correct_media_type;
use crate::json;
use crate::json_writer::{Array, Object, array_text, object_text, quoted};
use crate::provider_tools::SEARCH_ID_PREFIX;
use crate::schema::add_missing_properties;
use crate::valid_name::sanitize_name;
use aho_corasick::packed::Searcher;
use std::borrow::Cow;
use std::sync::LazyLock;

/// The maximum length of a tool call ID that Claude accepts. IDs are limited to ASCII letters, digits, `_` and `-`.
const CALL_ID_MAX: usize = 64;

/// Fixes the parts of a Messages request `body` that Claude would reject, such as blank text or invalid tool call IDs.
/// Returns the new body, or `None` if nothing needs to be fixed.
pub(crate) fn repair_request(body: &[u8]) -> Option<Vec<u8>> {
    if !may_be_rejected(body) {
        return None;
    }
    let Members(members) = Members::from_body(body)?;
    let mut is_changed = false;
    let written = object_text(|o| {
        for (name, raw) in &members {
            let list = matches!(name.as_ref(), "messages" | "tools").then(|| elements(name, raw).ok()).flatten();
            let Some(list) = list else {
                o.raw(name, raw);
                continue;
            };
            let last = list.len().saturating_sub(1);
            let is_turns = name == "messages";
            o.raw(
                name,
                &array_text(|array| {
                    for (at, element) in list.iter().enumerate() {
                        is_changed |= if is_turns {
                            repair_turn(array, element, at == last)
                        } else {
                            repair_tool(array, element)
                        };
                    }
                }),
            );
        }
    });
    is_changed.then(|| written.into_bytes())
}

/// A request field whose value Claude might reject, as `(field name in JSON quotes, predicate)`. The predicate inspects
/// the raw bytes at the start of the value and returns `true` if the value is suspect.
type SuspectField = (&'static str, fn(&[u8]) -> bool);
const SUSPECT_FIELDS: [SuspectField; 6] = [
    ("\"signature\"", |value| value.starts_with(b"\"\"")),
    ("\"tool_use_id\"", is_invalid_id),
    ("\"text\"", may_be_blank),
    ("\"content\"", may_be_blank),
    ("\"media_type\"", |value| value.starts_with(b"\"image/")),
    ("\"input_schema\"", |value| value.get(1..).is_some_and(|rest| rest.trim_ascii_start().starts_with(b"}"))),
];

/// The role names, in JSON quotes, that a quick byte scan searches for to find the role of a request's last message. If
/// that message is from the assistant (a prefill), it needs checking, because Claude rejects a prefill that ends in
/// whitespace.
const ROLES: [&str; 2] = ["\"assistant\"", "\"user\""];

/// Returns whether a quick byte scan of the request `body` finds anything that Claude might reject. Most requests have
/// no match, and so do not need to be parsed for repair.
fn may_be_rejected(body: &[u8]) -> bool {
    // Search for all patterns in one pass. The searcher is unavailable on processors without SIMD instructions.
    static SEARCHER: LazyLock<Option<Searcher>> =
        LazyLock::new(|| Searcher::new(SUSPECT_FIELDS.map(|(name, _)| name).into_iter().chain(ROLES)));
    let Some(words) = &*SEARCHER else { return true };
    let mut continues = false;
    for word in words.find_iter(body) {
        let Some((_, is_suspect)) = SUSPECT_FIELDS.get(word.pattern().as_usize()) else {
            continues = body[word.range()] == *ROLES[0].as_bytes();
            continue;
        };
        let value = body[word.end()..].trim_ascii_start().strip_prefix(b":");
        if value.is_some_and(|value| is_suspect(value.trim_ascii_start())) {
            return true;
        }
    }
    continues
}

fn is_invalid_id(value: &[u8]) -> bool {
    let id = value.get(1..).unwrap_or_default().split(|byte| *byte == b'"').next().unwrap_or_default();
    !id.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'))
        || id.len() > CALL_ID_MAX
        || id.starts_with(SEARCH_ID_PREFIX.as_bytes())
}

/// Returns whether the raw JSON at the start of `value` could be an empty or whitespace-only string, which Claude
/// rejects. Leading whitespace alone does not count, because it is common in real text such as numbered file listings.
fn may_be_blank(value: &[u8]) -> bool {
    let Some(text) = value.strip_prefix(b"\"") else { return false };
    let mut rest = text;
    while let [b' ', tail @ ..] | [b'\\', b'n' | b'r' | b't', tail @ ..] = rest {
        rest = tail;
    }
    // An escape or a non-ASCII character may be another kind of whitespace.
    matches!(rest, [b'"', ..]) || rest.len() < text.len() && matches!(rest, [b'\\' | 0x80.., ..])
}

/// Appends the conversation message `turn` to `array`, after removing or fixing any content that Claude would reject. A
/// message with no content left is omitted. Returns whether the message was changed or omitted.
fn repair_turn(array: &mut Array<'_>, turn: &JsonNode<'_>, is_last: bool) -> bool {
    let Some(Members(members)) = Members::parse(turn.raw) else {
        array.raw(turn.raw);
        return false;
    };
    let is_unfinished = is_last && members.iter().any(|(name, raw)| name == "role" && *raw == "\"assistant\"");
    let Some((_, content)) = members.iter().find(|(name, _)| name == "content") else {
        array.raw(turn.raw);
        return false;
    };
    let written = match elements("content", content) {
        Ok(parts) => self::repair_parts(&parts, PartContainer::Turn { is_unfinished }),
        Err(_) => repair_text(content, is_unfinished),
    };
    match &written {
        RepairOutcome::Unchanged => array.raw(turn.raw),
        RepairOutcome::Removed => {}
        RepairOutcome::Replaced(content) => array.object(|o| write_with_field(o, &members, "content", content)),
    }
    !matches!(written, RepairOutcome::Unchanged)
}

/// The result of repairing a JSON value that Claude might reject: keep it, remove it, or replace it with the given JSON
/// text.
enum RepairOutcome {
    Unchanged,
    Removed,
    Replaced(String),
}

fn repair_text(raw: &str, is_unfinished: bool) -> RepairOutcome {
    let Some(text) = json::decode_string(raw) else { return RepairOutcome::Unchanged };
    let kept = text.trim_end();
    match () {
        () if kept.is_empty() => RepairOutcome::Removed,
        () if is_unfinished && kept.len() < text.len() => RepairOutcome::Replaced(quoted(kept)),
        () => RepairOutcome::Unchanged,
    }
}

/// The location of a list of content parts: directly in a conversation turn, or inside a tool result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PartContainer {
    Turn {
        is_unfinished: bool,
    },
    /// The parts are the content of a tool result. A tool result nested among these parts is invalid anyway and is left
    /// unrepaired.
    ToolResult,
}

fn repair_parts(parts: &[JsonNode<'_>], container: PartContainer) -> RepairOutcome {
    let is_unfinished = container == PartContainer::Turn { is_unfinished: true };
    let mut is_changed = false;
    let mut count = 0;
    let written = array_text(|array| {
        for (at, one) in parts.iter().enumerate() {
            match repair_part(one, container, is_unfinished && at + 1 == parts.len()) {
                RepairOutcome::Unchanged => array.raw(one.raw),
                RepairOutcome::Removed => {
                    is_changed = true;
                    continue;
                }
                RepairOutcome::Replaced(raw) => {
                    is_changed = true;
                    array.raw(&raw);
                }
            }
            count += 1;
        }
    });
    match (is_changed, count) {
        (false, _) => RepairOutcome::Unchanged,
        (true, 0) => RepairOutcome::Removed,
        (true, _) => RepairOutcome::Replaced(written),
    }
}

fn repair_part(part: &JsonNode<'_>, container: PartContainer, is_unfinished: bool) -> RepairOutcome {
    let Some(Members(members)) = Members::parse(part.raw) else { return RepairOutcome::Unchanged };
    let member = |wanted: &str| members.iter().find(|(name, _)| name == wanted).map(|(_, raw)| *raw);
    let with =
        |name: &str, raw: &str| RepairOutcome::Replaced(object_text(|o| write_with_field(o, &members, name, raw)));
    let id = |name: &str| {
        let id = member(name).and_then(|raw| serde_json::from_str::<String>(raw).ok());
        id.and_then(|id| sanitize_name(&id, CALL_ID_MAX))
    };
    match member("type").unwrap_or_default() {
        "\"thinking\"" if member("signature").is_none_or(|raw| matches!(raw, "\"\"" | "null")) => {
            RepairOutcome::Removed
        }
        "\"text\"" => match repair_text(member("text").unwrap_or_default(), is_unfinished) {
            RepairOutcome::Replaced(raw) => with("text", &raw),
            other => other,
        },
        "\"server_tool_use\"" | "\"web_search_tool_result\""
            if member("id").or(member("tool_use_id")).is_some_and(|id| id.contains(SEARCH_ID_PREFIX)) =>
        {
            RepairOutcome::Removed
        }
        "\"tool_use\"" => id("id").map_or(RepairOutcome::Unchanged, |id| with("id", &quoted(&id))),
        "\"tool_result\"" if container != PartContainer::ToolResult => repair_result(&members, id("tool_use_id")),
        "\"image\"" => repair_image_source(member("source").unwrap_or_default())
            .map_or(RepairOutcome::Unchanged, |raw| with("source", &raw)),
        _ => RepairOutcome::Unchanged,
    }
}

/// Repairs a `tool_result` block: removes blank text and corrects image media types in its content, and replaces its
/// `tool_use_id` with `id` if one is given.
fn repair_result(members: &[(Cow<'_, str>, &str)], id: Option<String>) -> RepairOutcome {
    let content = members.iter().find(|(name, _)| name == "content");
    let inner = content
        .and_then(|(_, raw)| elements("content", raw).ok())
        .map(|inner| repair_parts(&inner, PartContainer::ToolResult));
    let content = match inner {
        Some(RepairOutcome::Replaced(raw)) => Some(raw),
        Some(RepairOutcome::Removed) => Some("[]".to_owned()),
        _ => None,
    };
    if id.is_none() && content.is_none() {
        return RepairOutcome::Unchanged;
    }
    let id = id.as_deref().map(quoted);
    let values = [("tool_use_id", id.as_deref()), ("content", content.as_deref())];
    RepairOutcome::Replaced(object_text(|o| write_with_fields(o, members, values)))
}

/// Takes the raw JSON `source` object of an image block, and returns a copy whose `media_type` matches the actual image
/// data. Returns `None` if no correction is needed.
fn repair_image_source(raw: &str) -> Option<String> {
    let Members(members) = Members::parse(raw)?;
    let text = |wanted: &str| {
        let (_, raw) = members.iter().find(|(name, _)| name == wanted)?;
        raw.strip_prefix('"')?.strip_suffix('"')
    };
    let label = correct_media_type(text("media_type")?, text("data")?)?;
    Some(object_text(|o| write_with_field(o, &members, "media_type", &quoted(label))))
}

fn repair_tool(array: &mut Array<'_>, tool: &JsonNode<'_>) -> bool {
    let members = Members::parse(tool.raw).map(|Members(members)| members).unwrap_or_default();
    let schema = members.iter().find(|(name, _)| name == "input_schema").map(|(_, raw)| *raw);
    match schema.map(|raw| (raw, add_missing_properties(raw.to_owned()))).filter(|(raw, written)| raw != written) {
        Some((_, written)) => {
            array.object(|o| write_with_field(o, &members, "input_schema", &written));
            true
        }
        None => {
            array.raw(tool.raw);
            false
        }
    }
}

/// Writes `members` to the JSON object `o`, replacing the value of the field `wanted` with the raw JSON `value`.
fn write_with_field(o: &mut Object<'_>, members: &[(Cow<'_, str>, &str)], wanted: &str, value: &str) {
    write_with_fields(o, members, [(wanted, Some(value))]);
}

/// Writes `members` to the JSON object `o`, replacing each field for which `values` has a new raw value. A replaced
/// field is written only once, so that duplicate keys in the input cannot multiply the size of the output.
fn write_with_fields<const N: usize>(
    o: &mut Object<'_>,
    members: &[(Cow<'_, str>, &str)],
    values: [(&str, Option<&str>); N],
) {
    let mut unwritten = values.map(|(_, value)| value);
    for (name, raw) in members {
        let replaced = values.iter().position(|(wanted, value)| name == wanted && value.is_some());
        if let Some(value) = replaced.map_or(Some(*raw), |at| unwritten[at].take()) {
            o.raw(name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn mended_value(body: &Value) -> Option<Value> {
        repair_request(body.to_string().as_bytes()).map(|body| serde_json::from_slice(&body).unwrap())
    }

    #[test]
    fn a_conversation_from_another_model_is_repaired_for_claude() {
        let user = |text: &str| json!({"role": "user", "content": text});
        let body = json!({"model": "m", "max_tokens": 9, "messages": [
            user("hello"),
            {"role": "assistant", "content": [
                {"type": "thinking", "thinking": "hm", "signature": ""},
                {"type": "tool_use", "id": "functions.tide:0", "name": "tide", "input": {}},
            ]},
            {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "functions.tide:0", "content": "high"}]},
            {"role": "assistant", "content": " \n"},
            {"role": "user", "content": [{"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": "/9j/4AAQ"}}]},
            {"role": "assistant", "content": "The water is "},
        ], "tools": [{"name": "tide", "input_schema": {}}]});
        let repaired = mended_value(&body).unwrap();
        let turns = repaired["messages"].as_array().unwrap();
        assert_eq!(turns.len(), 5, "the blank turn is left out");
        let call = &turns[1]["content"][0];
        assert_eq!((&call["type"], turns[1]["content"].as_array().unwrap().len()), (&json!("tool_use"), 1));
        assert_eq!(call["id"], turns[2]["content"][0]["tool_use_id"]);
        assert!(!call["id"].as_str().unwrap().contains([':', '.']));
        assert_eq!(turns[3]["content"][0]["source"]["media_type"], "image/jpeg");
        assert_eq!(turns[4]["content"], "The water is");
        assert_eq!(repaired["tools"][0]["input_schema"]["type"], "object");
        assert_eq!(mended_value(&repaired), None, "it is right now");
    }

    #[test]
    fn a_request_that_claude_accepts_is_unchanged() {
        let body = json!({"model": "m", "max_tokens": 9, "messages": [
            {"role": "user", "content": [{"type": "text", "text": " indented"}]},
            {"role": "assistant", "content": [{"type": "thinking", "thinking": "hm", "signature": "abc"},
                                              {"type": "tool_use", "id": "toolu_1", "name": "a", "input": {"text": "", "id": "a:b"}}]},
            {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "toolu_1", "content": ""}]},
        ]});
        assert_eq!(mended_value(&body), None);
    }

    #[test]
    fn text_that_only_starts_with_whitespace_is_not_inspected() {
        let body =
            |text: &str| format!(r#"{{"messages":[{{"role":"user","content":[{{"type":"text","text":"{text}"}}]}}]}}"#);
        for blank in ["", " ", r" \n\t\r ", " \u{a0}", r"\n\u2003"] {
            assert_eq!(
                repair_request(body(blank).as_bytes()).as_deref(),
                Some(&br#"{"messages":[]}"#[..]),
                "{blank:?}"
            );
        }
        for text in [r"     1\tfn main() {}", r"\nword", "é"] {
            assert!(!may_be_rejected(body(text).as_bytes()), "{text:?}");
        }
    }
}
