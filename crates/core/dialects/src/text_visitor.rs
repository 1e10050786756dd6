//! Visits every text in a request or response body and replaces texts in place.
//!
//! This covers known and unknown fields, field names, numbers in tool arguments, JSON nested in strings, and text
//! files. Bytes outside the replacements are preserved.
//!
//! The body is assumed to be JSON that has already been validated. In any other input, some texts may be missed.

mod attachment;
mod file_content;
mod outline;
pub mod stream;

use crate::json_limits;
use crate::json_writer::quoted;
use attachment::{Attachment, Site};
use outline::{Frame, Outline, Token, Value};
use serde::de::IgnoredAny;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use stream::TextId;

/// The maximum depth to which JSON embedded in a JSON string is parsed and visited. Anything nested deeper is visited
/// as plain text.
const DEPTH_MAX: usize = 4;

/// The maximum number of bytes that are read from a label, meaning a field name, tool name or media type that describes
/// a text. A label is read again for every value that it applies to, so the limit keeps very long labels from slowing
/// the scan.
const LABEL_BYTES_MAX: usize = 256;

/// The context of a text in a request or response, such as the name of the JSON field that contains the text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TextContext<'a> {
    /// The name of the JSON field whose value is the text, or is an array that contains the text.
    pub member: Cow<'a, str>,
    /// The name of the tool, if the text is part of a tool call's arguments.
    pub tool: Option<Cow<'a, str>>,
    /// Whether the text is signed or unsigned model reasoning. `None` if the text is not reasoning.
    pub reasoning: Option<ReasoningStatus>,
}

/// The signature status of a reasoning text, which determines whether it can be edited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReasoningStatus {
    /// The provider has signed the reasoning text, and rejects it if it is edited.
    Sealed,
    /// The reasoning is unsigned and can be edited.
    Open,
}

/// Content that the gateway cannot inspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// An image, audio or video.
    Media,
    /// Any other content, such as a PDF, text in an unknown encoding, or a document that the provider fetches.
    Document,
}

/// A byte range of a JSON body, and the JSON that replaces it.
type Edit = (Range<usize>, String);

/// A visitor that inspects, and can replace, each text in a JSON request or response body. Guardrails use it to scan
/// and redact content.
pub trait TextVisitor {
    /// Visits a text and returns its replacement, or `None` to keep it.
    fn visit_text(&mut self, place: &TextContext<'_>, text: &str) -> Option<String>;

    /// Visits content that the gateway cannot inspect, and returns whether to replace it with a notice. `can_replace`
    /// is false if the API has no place for a notice there, and the content then stays.
    fn visit_unreadable(&mut self, _: Unreadable, _can_replace: bool) -> bool {
        false
    }

    /// Visits the next chunk of a streamed text and returns the text to forward instead, or `None` to keep the chunk.
    fn visit_chunk(&mut self, _: TextId, _: &str) -> Option<String> {
        None
    }
}

/// Passes every text in `body` to `visitor`. Returns the edited body, or `None` if nothing was replaced.
pub fn visit(body: &str, visitor: &mut dyn TextVisitor) -> Option<String> {
    visit_json(body, &TextContext::default(), &[], visitor, 0)
}

/// Passes every text in a stream event to `visitor`, and returns the edited event, or `None` if nothing was replaced.
/// `chunks` gives the byte range and text ID of each string that is only a fragment of a longer streamed text. These
/// fragments are passed to [`TextVisitor::visit_chunk`] instead of being visited as complete texts.
pub fn visit_event(event: &str, chunks: &[(Range<usize>, TextId)], visitor: &mut dyn TextVisitor) -> Option<String> {
    visit_json(event, &TextContext::default(), chunks, visitor, 0)
}

fn visit_json(
    body: &str,
    outer: &TextContext<'_>,
    chunks: &[(Range<usize>, TextId)],
    visitor: &mut dyn TextVisitor,
    depth: usize,
) -> Option<String> {
    let outline = Outline::build(body, depth > 0);
    let mut edits: Vec<Edit> = Vec::new();
    let lanes: BTreeMap<_, _> = chunks.iter().rev().map(|(at, text_id)| ((at.start, at.end), text_id)).collect();
    for token in &outline.tokens {
        let frame = &outline.frames[token.frame];
        let raw = &body[token.range.clone()];
        match token.value {
            Value::Name if is_plain_name(raw) && !frame.is_data => {}
            Value::Name => {
                let place = TextContext { member: Cow::Borrowed(""), ..text_context(body, &outline, token, outer) };
                edits.extend(
                    visitor.visit_text(&place, &unescape(raw)).map(|text| (token.range.clone(), quoted(&text))),
                );
            }
            Value::Number => {
                if frame.is_data || is_data_field(field_name(body, token)) {
                    let place = text_context(body, &outline, token, outer);
                    edits.extend(visitor.visit_text(&place, raw).map(|text| (token.range.clone(), quoted(&text))));
                }
            }
            Value::Text if let Some(&text_id) = lanes.get(&(token.range.start, token.range.end)) => {
                edits.extend(
                    visitor.visit_chunk(*text_id, &unescape(raw)).map(|text| (token.range.clone(), quoted(&text))),
                );
            }
            Value::Text => {
                let member = unescaped_name(field_name(body, token));
                let site = Site { body, outline: &outline, token, member: &member, is_nested: depth > 0 };
                edits.extend(visit_string(&site, outer, visitor, depth));
            }
        }
    }
    // A notice replaces a whole content part, including the edits of that part's other fields.
    edits.sort_by_key(|(at, _)| at.start);
    edits.dedup_by(|(later, _), (earlier, _)| later.start < earlier.end);
    (!edits.is_empty()).then(|| apply_edits(body, &edits))
}

fn visit_string(site: &Site<'_>, outer: &TextContext<'_>, visitor: &mut dyn TextVisitor, depth: usize) -> Vec<Edit> {
    let Site { body, outline, token, member, .. } = *site;
    let frame = &outline.frames[token.frame];
    let raw = &body[token.range.clone()];
    let kind = frame.type_range.clone().map(|at| &body[at]);
    if is_generated_image(kind, member, raw) {
        visitor.visit_unreadable(Unreadable::Media, false);
        return Vec::new();
    }
    if !frame.is_data && is_metadata(kind, member, raw) {
        return Vec::new();
    }
    let text = unescape(raw);
    let place = || text_context(body, outline, token, outer);
    let changed = match site.attachment(&text) {
        Some(Attachment::Text { start, file }) => {
            let changed = visitor.visit_text(&place(), &file.text);
            changed.map(|changed| [&text[..start], &file.encode(&changed)].concat())
        }
        Some(Attachment::Unreadable { content, is_text, notice }) => {
            if visitor.visit_unreadable(content, !notice.is_empty()) {
                return notice;
            }
            is_text.then(|| visitor.visit_text(&place(), &text)).flatten()
        }
        // Outside an attachment, as in a citation, a file ID gives the model no content.
        None if member == "file_id" && !frame.is_data => None,
        None if depth < DEPTH_MAX && is_json(&text) => visit_json(&text, &place(), &[], visitor, depth + 1),
        None => visitor.visit_text(&place(), &text),
    };
    changed.map(|text| (token.range.clone(), quoted(&text))).into_iter().collect()
}

fn text_context<'a>(body: &'a str, outline: &Outline, token: &Token, outer: &'a TextContext<'a>) -> TextContext<'a> {
    let frame = &outline.frames[token.frame];
    let member = unescaped_name(field_name(body, token));
    let own_tool = is_data_field(&member).then(|| frame.name.clone()).flatten().or_else(|| frame.tool.clone());
    let thought = match reasoning_status(body, frame, &member) {
        Some(thought) => Some(thought),
        None => outer.reasoning,
    };
    TextContext {
        member: if member.is_empty() { outer.member.clone() } else { member },
        tool: own_tool.map(|at| unescaped_name(truncated_label(body, at))).or_else(|| outer.tool.clone()),
        reasoning: thought,
    }
}

fn reasoning_status(body: &str, frame: &Frame, member: &str) -> Option<ReasoningStatus> {
    let of_type = frame.type_range.clone().map(|at| &body[at]);
    match of_type {
        Some("\"thinking\"") if frame.has_signature => Some(ReasoningStatus::Sealed),
        Some("\"thinking\"" | "\"thinking_delta\"") => Some(ReasoningStatus::Open),
        _ if frame.is_reasoning => {
            Some(if frame.has_signature { ReasoningStatus::Sealed } else { ReasoningStatus::Open })
        }
        _ => matches!(member, "reasoning_content" | "reasoning" | "thinking").then_some(ReasoningStatus::Open),
    }
}

/// Returns whether the string literal `raw` is an image that a model generated. A replacement inside its encoded data
/// would corrupt the image.
fn is_generated_image(kind: Option<&str>, member: &str, raw: &str) -> bool {
    matches!(member, "result" | "partial_image_b64")
        && kind.is_some_and(|kind| kind.len() < LABEL_BYTES_MAX && kind.contains("image_generation_call"))
        && crate::image_type::is_base64_image(raw)
}

/// Returns whether the string literal `raw` is protocol metadata, such as an ID, a type or a signature.
fn is_metadata(kind: Option<&str>, member: &str, raw: &str) -> bool {
    match member {
        "type"
        | "role"
        | "id"
        | "call_id"
        | "tool_call_id"
        | "tool_use_id"
        | "item_id"
        | "response_id"
        | "previous_response_id"
        | "object"
        | "model"
        | "status"
        | "finish_reason"
        | "stop_reason"
        | "media_type"
        | "mimeType"
        | "mime_type"
        | "format"
        | "system_fingerprint"
        | "service_tier" => {
            raw[1..raw.len() - 1].bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:/".contains(&byte))
        }
        "signature" | "thoughtSignature" | "thought_signature" | "encrypted_content" | "obfuscation" => true,
        "data" => matches!(kind, Some("\"redacted_thinking\"" | "\"reasoning.encrypted\"")),
        _ => false,
    }
}

/// Returns whether the field named `member` holds arbitrary application data, such as tool call arguments or tool
/// results, rather than fields defined by the provider's API.
pub(crate) fn is_data_field(member: &str) -> bool {
    matches!(member, "input" | "args" | "arguments" | "response" | "result" | "output" | "partial_json")
}

fn is_plain_name(raw: &str) -> bool {
    raw.bytes().all(|byte| byte.is_ascii_alphabetic() || matches!(byte, b'_' | b'"'))
}

fn field_name<'a>(body: &'a str, token: &Token) -> &'a str {
    token.member.clone().map_or("", |at| truncated_label(body, at))
}

/// Returns the content of the JSON string at the byte range `at` in `body`, without its quotes and truncated to
/// [`LABEL_BYTES_MAX`] bytes.
fn truncated_label(body: &str, at: Range<usize>) -> &str {
    let inside = &body[at.start + 1..at.end - 1];
    &inside[..inside.floor_char_boundary(LABEL_BYTES_MAX)]
}

fn unescaped_name(name: &str) -> Cow<'_, str> {
    if name.contains('\\') { unescape_owned(&["\"", name, "\""].concat()).into() } else { name.into() }
}

/// Decodes the JSON string literal `raw`, which includes its quotes. If an escape is invalid, returns the undecoded
/// text between the quotes.
fn unescape(raw: &str) -> Cow<'_, str> {
    if raw.contains('\\') { unescape_owned(raw).into() } else { raw[1..raw.len() - 1].into() }
}

fn unescape_owned(raw: &str) -> String {
    serde_json::from_str(raw).unwrap_or_else(|_| raw.trim_matches('"').to_owned())
}

fn is_json(text: &str) -> bool {
    // A request's limits do not cover JSON inside its strings. Larger JSON is scanned as plain text.
    text.trim_start().starts_with(['{', '['])
        && json_limits::is_small_tree(text.as_bytes())
        && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Returns `text` with each byte range in `edits` replaced by its new text.
pub fn apply_edits(text: &str, edits: &[(Range<usize>, String)]) -> String {
    let added: usize = edits.iter().map(|(_, text)| text.len()).sum();
    let mut out = String::with_capacity(text.len() + added);
    let mut from = 0;
    for (at, new) in edits {
        out.push_str(&text[from..at.start]);
        out.push_str(new);
        from = at.end;
    }
    out.push_str(&text[from..]);
    out
}

#[cfg(test)]
mod tests;
