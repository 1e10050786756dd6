//! Visits every text in a request or response body and replaces texts in place.
//!
//! This covers known and unknown fields, field names, numbers in tool arguments, JSON nested in strings, and text
//! files. Bytes outside the replacements are preserved.
//!
//! The body is assumed to be JSON that has already been validated. In any other input, some texts may be missed.

mod outline;
pub mod stream;

use crate::json_limits;
use crate::json_writer::quoted;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE};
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

/// A visitor that inspects, and can replace, each text in a JSON request or response body. Guardrails use it to scan
/// and redact content.
pub trait TextVisitor {
    /// Visits a text and returns its replacement, or `None` to keep it.
    fn visit_text(&mut self, place: &TextContext<'_>, text: &str) -> Option<String>;

    /// Called for content that the gateway cannot inspect, such as an image, a PDF or a file referenced by ID.
    fn visit_unreadable(&mut self);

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
    let mut edits: Vec<(Range<usize>, String)> = Vec::new();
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
                edits.extend(
                    visit_token(body, &outline, token, outer, visitor, depth).map(|text| (token.range.clone(), text)),
                );
            }
        }
    }
    (!edits.is_empty()).then(|| apply_edits(body, &edits))
}

fn visit_token(
    body: &str,
    outline: &Outline,
    token: &Token,
    outer: &TextContext<'_>,
    visitor: &mut dyn TextVisitor,
    depth: usize,
) -> Option<String> {
    let raw = &body[token.range.clone()];
    let member = field_name(body, token);
    match classify_string(body, &outline.frames[token.frame], member, raw) {
        StringKind::Metadata => None,
        StringKind::Unreadable => {
            visitor.visit_unreadable();
            None
        }
        StringKind::Encoded(range) => {
            let (Some(text), encoded) = (decode_base64(&raw[range.clone()]), &raw[range.clone()]) else {
                visitor.visit_unreadable();
                return None;
            };
            let place = text_context(body, outline, token, outer);
            let changed = visitor.visit_text(&place, &text)?;
            let encoded =
                if encoded.contains(['-', '_']) { URL_SAFE.encode(changed) } else { STANDARD.encode(changed) };
            Some([&raw[..range.start], &encoded, &raw[range.end..]].concat())
        }
        StringKind::Text { is_external: is_elsewhere } => {
            if is_elsewhere {
                visitor.visit_unreadable();
            }
            let place = text_context(body, outline, token, outer);
            let text = unescape(raw);
            if depth < DEPTH_MAX && is_json(&text) {
                return visit_json(&text, &place, &[], visitor, depth + 1).map(|text| quoted(&text));
            }
            visitor.visit_text(&place, &text).map(|text| quoted(&text))
        }
    }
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

/// The kind of content in a JSON string, which determines whether and how it is passed to the visitor.
enum StringKind {
    /// Protocol metadata, such as an ID, a type or a signature.
    Metadata,
    /// Content that the gateway cannot inspect.
    Unreadable,
    /// Base64-encoded text. The range locates the base64 data within the JSON string literal, in bytes.
    Encoded(Range<usize>),
    Text {
        /// Whether the string is the URL of external content, such as an image or a file, which the gateway cannot
        /// inspect.
        is_external: bool,
    },
}

fn classify_string(body: &str, frame: &Frame, member: &str, raw: &str) -> StringKind {
    let inner = 1..raw.len() - 1;
    let is_id = || raw[inner.clone()].bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:/".contains(&byte));
    let kind = frame.type_range.clone().map(|at| &body[at]);
    // A replacement inside the encoded data would corrupt the image.
    if matches!(member, "result" | "partial_image_b64")
        && kind.is_some_and(|kind| kind.len() < LABEL_BYTES_MAX && kind.contains("image_generation_call"))
        && crate::image_type::is_base64_image(raw)
    {
        return StringKind::Unreadable;
    }
    if !frame.is_data {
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
            | "service_tier"
                if is_id() =>
            {
                return StringKind::Metadata;
            }
            "signature" | "thoughtSignature" | "thought_signature" | "encrypted_content" | "obfuscation" => {
                return StringKind::Metadata;
            }
            "data" if matches!(kind, Some("\"redacted_thinking\"" | "\"reasoning.encrypted\"")) => {
                return StringKind::Metadata;
            }
            "file_id" | "fileUri" | "file_uri" => return StringKind::Unreadable,
            "file_url" => return StringKind::Text { is_external: true },
            _ => {}
        }
    }
    let is_data = frame.is_data || is_data_field(member);
    if let Some(url) = raw.strip_prefix("\"data:") {
        // A provider decodes these fields. Any other text can start with `data:` by coincidence.
        let is_file = !is_data && matches!(member, "url" | "image_url" | "file_data");
        let (header, data) = url.split_once(',').unwrap_or_default();
        let payload = raw.len() - data.len()..raw.len() - 1;
        return match header.strip_suffix(";base64") {
            Some(media_type) if is_file => classify_file(media_type, payload),
            Some(media_type) => classify_possible_file(media_type, raw, payload),
            None if is_file && data.is_empty() => StringKind::Unreadable,
            None => StringKind::Text { is_external: false },
        };
    }
    let is_payload = member == "data" && kind != Some("\"text\"") || member == "blob" && is_data;
    if let Some(at) = frame.media_type.clone().filter(|_| is_payload) {
        let media_type = truncated_label(body, at);
        return if is_data { classify_possible_file(media_type, raw, inner) } else { classify_file(media_type, inner) };
    }
    let is_media = matches!(member, "url" | "image_url") && frame.is_media;
    StringKind::Text { is_external: is_media || member == "image_url" }
}

/// Classifies the base64 data of a file in a field that the provider's API defines.
fn classify_file(media_type: &str, payload: Range<usize>) -> StringKind {
    if is_text_media_type(media_type) { StringKind::Encoded(payload) } else { StringKind::Unreadable }
}

/// Classifies a string whose label suggests a file, but which can be any text, as in a tool's arguments. It counts as a
/// file only if its media type and its encoding are both valid.
fn classify_possible_file(media_type: &str, raw: &str, payload: Range<usize>) -> StringKind {
    const BINARY_FORMATS: [&str; 10] = ["wav", "mp3", "flac", "ogg", "png", "jpeg", "jpg", "gif", "webp", "pdf"];
    let has_only =
        |text: &str, signs: &[u8]| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte));
    let data = &raw[payload.clone()];
    // Backslashes belong to JSON escapes, such as `\/`.
    if !has_only(&media_type.replace("; ", ";"), b"/+-.;=\\") || !has_only(data, b"+/=-_\\") {
        return StringKind::Text { is_external: false };
    }
    if is_text_media_type(media_type) {
        return decode_base64(data).map_or(StringKind::Text { is_external: true }, |_| StringKind::Encoded(payload));
    }
    let is_binary = media_type.contains('/') || BINARY_FORMATS.contains(&media_type);
    if is_binary { StringKind::Unreadable } else { StringKind::Text { is_external: false } }
}

fn is_text_media_type(media_type: &str) -> bool {
    let is_json = |end: &str| media_type.contains(end);
    media_type.starts_with("text/") || ["json", "xml", "yaml", "csv", "javascript"].into_iter().any(is_json)
}

fn decode_base64(encoded: &str) -> Option<String> {
    let unescaped = encoded.replace("\\/", "/");
    let bytes = STANDARD.decode(&unescaped).or_else(|_| STANDARD_NO_PAD.decode(&unescaped));
    String::from_utf8(bytes.or_else(|_| URL_SAFE.decode(&unescaped)).ok()?).ok()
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
