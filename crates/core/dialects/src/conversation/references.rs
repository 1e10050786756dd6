//! Finds the references to provider-side state in requests and responses, and reduces each to a fingerprint.
//!
//! Provider-side state is anything that only the provider account that created it can use, such as signed reasoning, a
//! stored item, an uploaded file or a cache.

use crate::Wire;
use crate::json::{Cursor, DEPTH_MAX, RawString};
use crate::signatures::decode_tagged;
use memchr::memmem;
use model_types::Fingerprint;
use std::borrow::Cow;
use std::collections::VecDeque;

/// The maximum number of references of each kind that are read from a request. The latest ones are used.
const REQUEST_REFERENCES_MAX: usize = 8;
/// The maximum number of references that are read from a response. The latest ones are used.
const RESPONSE_REFERENCES_MAX: usize = 64;

/// The type of state that a reference points to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Signed or encrypted reasoning, which a request can do without.
    Signature,
    /// The ID of a Responses API item whose content is also in the request.
    ItemId,
    /// State that a request cannot do without, such as a file, a cache or compacted history.
    Resource,
}

impl Kind {
    fn fingerprint(self, value: RawString<'_>) -> Fingerprint {
        let text = value.decode().unwrap_or_default();
        if self != Self::Signature {
            return Fingerprint::from_bytes(text.bytes());
        }
        // A translated signature starts with its provider's name, and Google's SDK re-encodes it as URL-safe base64.
        let standard = text.replace('-', "+").replace('_', "/");
        let tagged = decode_tagged(&standard).unwrap_or(standard);
        let signature = tagged.rsplit(':').next().unwrap_or_default();
        Fingerprint::from_bytes(signature.bytes().filter(u8::is_ascii_alphanumeric))
    }
}

/// The provider-side state that a request refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestReferences {
    /// The state that can be removed from the request: reasoning signatures and then item IDs, each latest first.
    pub history: Vec<Fingerprint>,
    /// The state that the request cannot do without, latest first.
    pub resources: Vec<Fingerprint>,
    /// Whether the client has specified how Anthropic must treat thinking blocks whose earlier messages were edited.
    pub handles_edits: bool,
}

impl RequestReferences {
    /// Finds the references in a request body that is in the API format `wire`.
    pub fn find(wire: Wire, body: &[u8]) -> Self {
        let contains = |text: &str| memmem::find(body, text.as_bytes()).is_some();
        // Few Chat Completions requests have references, and searching costs less than parsing.
        if wire.is_embedding() || wire == Wire::Chat && !contains("ignature\"") && !contains("\"file_id\"") {
            return Self::default();
        }
        let mut latest: [VecDeque<RawString<'_>>; 3] = Default::default();
        visit(wire, Source::Request, body, &mut |kind, value| {
            push_latest(&mut latest[kind as usize], value, REQUEST_REFERENCES_MAX);
        });
        let fingerprints = |kind: Kind| latest[kind as usize].iter().rev().map(move |value| kind.fingerprint(*value));
        Self {
            history: fingerprints(Kind::Signature).chain(fingerprints(Kind::ItemId)).collect(),
            resources: fingerprints(Kind::Resource).collect(),
            handles_edits: wire == Wire::Anthropic && contains("\"prefix_mismatch_behavior\""),
        }
    }
}

/// The provider-side state that a response has created so far.
#[derive(Debug, Default)]
pub struct ResponseReferences {
    fingerprints: VecDeque<Fingerprint>,
    is_complete: bool,
}

impl ResponseReferences {
    /// Reads a non-streaming response, or one event of a stream, in the API format `wire`.
    pub fn read(&mut self, wire: Wire, json: &[u8]) {
        visit(wire, Source::Response, json, &mut |kind, value| {
            push_latest(&mut self.fingerprints, kind.fingerprint(value), RESPONSE_REFERENCES_MAX);
        });
        let last_events: &[&str] = match wire {
            Wire::Responses => &["\"response.completed\"", "\"response.incomplete\""],
            Wire::Anthropic => &["\"message_stop\""],
            Wire::Gemini => &["\"finishReason\""],
            Wire::Chat
            | Wire::Embeddings
            | Wire::GeminiEmbed
            | Wire::GeminiEmbedBatch
            | Wire::Converse
            | Wire::BedrockEmbed => &[],
        };
        self.is_complete |= last_events.iter().any(|name| memmem::find(json, name.as_bytes()).is_some());
    }

    /// Returns whether the last event of the stream has been read.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Removes and returns the fingerprints that have been read.
    pub fn take(&mut self) -> Vec<Fingerprint> {
        self.fingerprints.drain(..).collect()
    }
}

/// Returns whether `turn`, the JSON of one message or item of a request, contains the reference `fingerprint`.
pub(crate) fn contains_reference(wire: Wire, turn: &str, fingerprint: Fingerprint) -> bool {
    let mut is_found = false;
    visit(wire, Source::Request, turn.as_bytes(), &mut |kind, value| {
        is_found |= kind.fingerprint(value) == fingerprint;
    });
    is_found
}

fn push_latest<T: PartialEq>(latest: &mut VecDeque<T>, value: T, count_max: usize) {
    if !latest.contains(&value) {
        latest.push_back(value);
    }
    if latest.len() > count_max {
        latest.pop_front();
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Request,
    Response,
}

/// Passes each reference in `json` to `sink`, in order. Stops at the first malformed value.
fn visit<'a>(wire: Wire, source: Source, json: &'a [u8], sink: &mut dyn FnMut(Kind, RawString<'a>)) {
    if let Ok(text) = simdutf8::basic::from_utf8(json) {
        Visitor { wire, source, sink }.visit_value(&mut Cursor::new(text), "", 0);
    }
}

struct Visitor<'a, 'sink> {
    wire: Wire,
    source: Source,
    sink: &'sink mut dyn FnMut(Kind, RawString<'a>),
}

/// The fields of an object whose meaning depends on the object's type.
#[derive(Default)]
struct TypedFields<'a> {
    object_type: Option<Cow<'a, str>>,
    id: Option<RawString<'a>>,
    encrypted_content: Option<RawString<'a>>,
    data: Option<RawString<'a>>,
}

impl<'a> Visitor<'a, '_> {
    /// Visits the value of the field `name`, or one element of it.
    fn visit_value(&mut self, cursor: &mut Cursor<'a>, name: &str, depth: usize) -> Option<()> {
        match cursor.peek()? {
            b'"' => {
                let value = cursor.string()?;
                let kind = if self.is_stored_object(name) { Some(Kind::Resource) } else { field_kind(name, value) };
                self.report(kind, Some(value));
                Some(())
            }
            b'[' if depth < DEPTH_MAX => cursor.array(|cursor| self.visit_value(cursor, name, depth + 1)),
            b'{' if depth < DEPTH_MAX => self.visit_object(cursor, name, depth),
            _ => cursor.value().map(drop),
        }
    }

    fn visit_object(&mut self, cursor: &mut Cursor<'a>, parent: &str, depth: usize) -> Option<()> {
        let mut fields = TypedFields::default();
        cursor.object(|cursor, name| {
            let name = name.decode()?;
            match (&*name, cursor.peek()? == b'"') {
                ("type", true) => fields.object_type = cursor.string()?.decode(),
                ("id", true) => fields.id = Some(cursor.string()?),
                ("encrypted_content", true) => fields.encrypted_content = Some(cursor.string()?),
                ("data", true) => fields.data = Some(cursor.string()?),
                (name, _) if self.is_skipped(name) => _ = cursor.value()?,
                (name, _) => self.visit_value(cursor, name, depth + 1)?,
            }
            Some(())
        })?;
        let id_kind = match fields.object_type.as_deref() {
            _ if parent == "container" || self.is_stored_object(parent) => Some(Kind::Resource),
            Some("item_reference") => Some(Kind::Resource),
            Some("compaction" | "compaction_summary") => {
                self.report(Some(Kind::Resource), fields.encrypted_content);
                None
            }
            Some("redacted_thinking") => {
                self.report(Some(Kind::Signature), fields.data);
                None
            }
            Some("reasoning") => {
                self.report(Some(Kind::Signature), fields.encrypted_content);
                Some(Kind::ItemId)
            }
            other => other.filter(|_| self.wire == Wire::Responses).map(|_| Kind::ItemId),
        };
        self.report(id_kind, fields.id);
        Some(())
    }

    /// Returns whether a field identifies a conversation or a prompt template that is stored at the provider.
    fn is_stored_object(&self, name: &str) -> bool {
        self.wire == Wire::Responses && matches!(name, "conversation" | "prompt")
    }

    /// Returns whether a field has application data, or in a response only repeats state that already existed.
    fn is_skipped(&self, name: &str) -> bool {
        match name {
            "args" | "parameters" | "input_schema" | "metadata" | "annotations" | "citations" | "results" => true,
            "input" => matches!(self.wire, Wire::Anthropic | Wire::Converse),
            "response" => self.wire == Wire::Gemini,
            "tools" => self.source == Source::Response,
            _ => false,
        }
    }

    fn report(&mut self, kind: Option<Kind>, value: Option<RawString<'a>>) {
        if let Some((kind, value)) = kind.zip(value.filter(|value| *value != RawString::Plain(""))) {
            (self.sink)(kind, value);
        }
    }
}

/// Returns the type of state that the string `value` of the field `name` refers to, if any.
fn field_kind(name: &str, value: RawString<'_>) -> Option<Kind> {
    match name {
        "signature" | "thoughtSignature" | "thought_signature" | "redactedContent" => Some(Kind::Signature),
        "file_id" | "file_ids" | "vector_store_ids" | "cachedContent" | "cached_content" | "container"
        | "container_id" => Some(Kind::Resource),
        // Any account can read other URIs, such as the address of a public video.
        "fileUri" | "file_uri" => value.decode()?.contains("files/").then_some(Kind::Resource),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Family;
    use crate::signatures::tag_signature;
    use serde_json::{Value, json};

    fn find(wire: Wire, body: &Value) -> RequestReferences {
        RequestReferences::find(wire, body.to_string().as_bytes())
    }

    fn created_by(wire: Wire, response: &Value) -> Vec<Fingerprint> {
        let mut references = ResponseReferences::default();
        references.read(wire, response.to_string().as_bytes());
        references.take()
    }

    #[test]
    fn a_signature_has_the_same_fingerprint_in_every_format() {
        let signature = "Eq+QB/x==";
        let thinking = json!({"type": "thinking", "signature": signature});
        let created = created_by(Wire::Anthropic, &json!({"id": "msg_1", "type": "message", "content": [thinking]}));
        assert_eq!(created.len(), 1);
        let for_openai = tag_signature("anthropic", signature, Family::Openai);
        let for_gemini = tag_signature("anthropic", signature, Family::Gemini).replace('+', "-").replace('/', "_");
        for (wire, body) in [
            (Wire::Anthropic, json!({"messages": [{"content": [thinking]}]})),
            (Wire::Chat, json!({"messages": [{"thinking_blocks": [{"signature": for_openai}]}]})),
            (Wire::Responses, json!({"input": [{"encrypted_content": for_openai, "type": "reasoning"}]})),
            (Wire::Gemini, json!({"contents": [{"parts": [{"thoughtSignature": for_gemini}]}]})),
        ] {
            assert_eq!(find(wire, &body).history, created, "{body}");
        }
    }

    #[test]
    fn resources_are_found_but_not_in_application_data() {
        let file = json!({"file_id": "f"});
        let gemini_file = |uri: &str| json!({"contents": [{"parts": [{"fileData": {"fileUri": uri}}]}]});
        for (wire, body, count) in [
            (Wire::Chat, json!({"messages": [{"content": [{"type": "file", "file": file}]}]}), 1),
            (Wire::Responses, json!({"tools": [{"container": {"file_ids": ["a", "b"]}}]}), 2),
            (Wire::Responses, json!({"input": [{"type": "compaction", "encrypted_content": "gAAAA"}]}), 1),
            (Wire::Responses, json!({"input": [{"type": "item_reference", "id": "rs_1"}]}), 1),
            (Wire::Responses, json!({"conversation": "conv_1", "prompt": {"id": "pmpt_1"}}), 2),
            (Wire::Responses, json!({"conversation": {"id": "conv_1"}}), 1),
            (Wire::Anthropic, json!({"container": {"id": "container_1"}}), 1),
            (Wire::Gemini, json!({"cachedContent": "cachedContents/1"}), 1),
            (Wire::Gemini, gemini_file("https://generativelanguage.googleapis.com/v1beta/files/a"), 1),
            (Wire::Gemini, gemini_file("https://www.youtube.com/watch?v=a"), 0),
            (Wire::Gemini, json!({"contents": [{"parts": [{"functionResponse": {"response": file}}]}]}), 0),
            (Wire::Anthropic, json!({"messages": [{"content": [{"type": "tool_use", "id": "t", "input": file}]}]}), 0),
        ] {
            let found = find(wire, &body);
            assert_eq!((found.resources.len(), found.history.len()), (count, 0), "{body}");
        }
    }

    #[test]
    fn only_the_latest_references_of_a_request_are_used() {
        let item = |number: usize| json!({"type": "reasoning", "encrypted_content": format!("gAAAA{number}")});
        let found = find(Wire::Responses, &json!({"input": (0..100).map(item).collect::<Vec<_>>()}));
        let expected = (92..100).rev().flat_map(|number| created_by(Wire::Responses, &item(number)));
        assert_eq!(found.history, expected.collect::<Vec<_>>());
    }
}
