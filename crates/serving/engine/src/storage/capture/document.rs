//! The stored form of a captured request: a JSON document that is compressed with DEFLATE and then encrypted.

use super::queue::{Exchange, Format, Loss};
use super::scrub::scrub;
use bytes::Bytes;
use dialects::{Wire, otel_messages};
use firewall::concealer::Concealer;
use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder};
use gateway_config::encryption;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use std::io::Read;
use store::tool_limits::MCP_ENDPOINT;
use store::usage::RequestId;

/// The format version of a document.
const VERSION: u8 = 1;

/// The maximum size of a stored document. In base64, it must fit into one message between nodes.
const STORED_BYTES_MAX: usize = 10 << 20;

/// The API formats that contain a conversation, with their names in a document.
const CONVERSATION_FORMATS: [(Wire, &str); 4] = [
    (Wire::Chat, "chat_completions"),
    (Wire::Responses, "responses"),
    (Wire::Anthropic, "messages"),
    (Wire::Gemini, "generate_content"),
];

/// A request and its response, without media and without the values that guardrails redacted.
#[derive(Serialize, Deserialize)]
pub struct Document {
    version: u8,
    /// The name of the API format or endpoint type, e.g. `chat_completions` or `embeddings`.
    pub endpoint: String,
    /// The request body, or `None` if it was too large.
    pub request: Option<Box<RawValue>>,
    /// The response body, unless it is binary, contains vectors, or is a stream that was assembled.
    pub response: Option<Box<RawValue>>,
    /// The model's response as OpenTelemetry messages.
    pub output_messages: Option<Box<RawValue>>,
    /// The size of the response that the client received.
    pub response_bytes: u64,
    /// The gateway's own error message.
    pub error: Option<String>,
    /// Whether the request or a part of the response is missing because of a size limit.
    pub truncated: bool,
    /// Whether the client disconnected before the end of the response.
    pub client_disconnected: bool,
}

/// The reason that stored bytes cannot be read as a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnreadableContent {
    #[error(
        "The content is damaged or was encrypted with a different key. If you rotated `seal.key`, add the previous key \
         to `seal.earlier_keys`."
    )]
    Undecryptable,
    #[error("The content has an unknown format. Read it through a node that runs the latest release.")]
    UnknownFormat,
}

impl Document {
    /// Converts a recording. This can take as long as parsing the request and the response.
    pub(super) fn from_exchange(mut exchange: Exchange) -> Result<Self, Loss> {
        let concealer = |attempts: usize| {
            let all = exchange.rules[..attempts].iter().flatten().map(|rules| &rules.placeholders);
            Concealer::new(all).map_err(|_| Loss::TooLarge)
        };
        // A fallback model with other rules can receive a value that was redacted for an earlier model.
        let of_earlier_attempts = concealer(exchange.rules.len().saturating_sub(1))?;
        let of_all_attempts = concealer(exchange.rules.len())?;
        let is_used = |(wire, _): &&(Wire, &str)| matches!(exchange.format, Format::Model(used, None) if used == *wire);
        let format = CONVERSATION_FORMATS.iter().find(is_used);
        if exchange.response_body.starts_with(b"[") && !exchange.is_complete {
            // Close the array of an interrupted Gemini stream.
            exchange.response_body.push(b']');
        }
        let body = Bytes::from(exchange.response_body);
        let is_success = exchange.http_status.is_some_and(|status| status < 300);
        let messages = format.filter(|_| is_success).and_then(|(wire, _)| otel_messages::from_response(*wire, &body));
        let is_assembled = messages.is_some() && (exchange.is_event_stream || body.starts_with(b"["));
        let response = (!is_assembled).then(|| to_json(&body, exchange.is_event_stream)).flatten();
        let clean = |json: Option<String>, concealer: &Option<Concealer>| {
            RawValue::from_string(scrub(&json?, concealer.as_ref())).ok()
        };
        let conceal = |text: String| of_all_attempts.as_ref().and_then(|values| values.conceal(&text)).unwrap_or(text);
        let endpoint = match exchange.format {
            Format::Model(_, Some(kind)) => kind.name,
            Format::Model(_, None) => format.map_or("embeddings", |(_, name)| *name),
            Format::ToolCall => MCP_ENDPOINT,
        };
        Ok(Self {
            version: VERSION,
            endpoint: endpoint.to_owned(),
            request: clean(to_json(&exchange.request_body, false), &of_earlier_attempts),
            response: clean(response, &of_all_attempts),
            output_messages: clean(messages, &of_all_attempts),
            response_bytes: exchange.response_bytes,
            error: exchange.error.map(conceal),
            truncated: exchange.is_truncated,
            client_disconnected: !exchange.is_complete,
        })
    }

    /// Compresses and encrypts the document. It is never returned unencrypted.
    pub(super) fn encode(&self, request: RequestId) -> Result<Bytes, Loss> {
        if !encryption::is_enabled() {
            return Err(Loss::NoEncryptionKey);
        }
        let compressed = self.compress();
        if compressed.len() > STORED_BYTES_MAX {
            return Err(Loss::TooLarge);
        }
        Ok(encryption::encrypt(&encryption_context(request), &compressed).into())
    }

    fn compress(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("a document consists of JSON values");
        let mut compressed = Vec::new();
        DeflateEncoder::new(&json[..], Compression::new(2)).read_to_end(&mut compressed).expect("memory can be read");
        compressed
    }

    /// Decrypts and parses the stored content of `request`.
    ///
    /// # Errors
    /// Returns an error unless the bytes were encrypted for this request with one of this node's keys.
    pub fn decode(request: RequestId, stored: Vec<u8>) -> Result<Self, UnreadableContent> {
        if !encryption::is_encrypted(&stored) {
            return Err(UnreadableContent::Undecryptable);
        }
        let compressed = encryption::decrypt(&encryption_context(request), stored);
        Self::decompress(&compressed.map_err(|_| UnreadableContent::Undecryptable)?)
    }

    fn decompress(compressed: &[u8]) -> Result<Self, UnreadableContent> {
        let mut json = Vec::new();
        DeflateDecoder::new(compressed).read_to_end(&mut json).map_err(|_| UnreadableContent::UnknownFormat)?;
        let document = serde_json::from_slice::<Self>(&json).ok();
        document.filter(|document| document.version == VERSION).ok_or(UnreadableContent::UnknownFormat)
    }

    /// Converts the request to OpenTelemetry messages, as `(system instructions, messages)` in JSON. Returns `None` if
    /// the request contains no conversation.
    pub fn input_messages(&self) -> Option<(Option<String>, String)> {
        let (wire, _) = CONVERSATION_FORMATS.iter().find(|(_, name)| *name == self.endpoint)?;
        otel_messages::from_request(*wire, self.request.as_ref()?.get().as_bytes())
    }
}

fn encryption_context(request: RequestId) -> String {
    format!("capture/{request}")
}

/// Returns a body as JSON text: JSON as it is, an event stream as an array of its events, and other text as a string.
/// Returns `None` for an empty body.
fn to_json(body: &[u8], is_event_stream: bool) -> Option<String> {
    let as_json = |text: &str| match serde_json::from_str::<IgnoredAny>(text) {
        Ok(_) if text.trim_start().starts_with(['{', '[']) => text.to_owned(),
        _ => Value::from(text).to_string(),
    };
    let text = String::from_utf8_lossy(body);
    if !is_event_stream {
        return (!text.is_empty()).then(|| as_json(&text));
    }
    let events = dialects::sse::data_text(&text).map(|data| as_json(data.trim()));
    Some(format!("[{}]", events.collect::<Vec<_>>().join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_format_is_stable_and_is_never_stored_unencrypted() {
        let json = concat!(
            r#"{"version":1,"endpoint":"embeddings","request":{"input":"x"},"response":null,"output_messages":null,"#,
            r#""response_bytes":9,"error":null,"truncated":false,"client_disconnected":false}"#
        );
        // A DEFLATE block without compression.
        let block = |json: &str| {
            let length = u16::try_from(json.len()).unwrap();
            [&[1][..], &length.to_le_bytes(), &(!length).to_le_bytes(), json.as_bytes()].concat()
        };
        let document = Document::decompress(&block(json)).unwrap();
        assert_eq!(serde_json::to_string(&Document::decompress(&document.compress()).unwrap()).unwrap(), json);
        let newer = block(&json.replace("\"version\":1", "\"version\":2"));
        assert_eq!(Document::decompress(&newer).err(), Some(UnreadableContent::UnknownFormat));

        let request = RequestId([1; 16]);
        assert_eq!(document.encode(request), Err(Loss::NoEncryptionKey));
        assert_eq!(Document::decode(request, block(json)).err(), Some(UnreadableContent::Undecryptable));
    }

    #[test]
    fn any_text_body_becomes_json() {
        assert_eq!(
            to_json(b"data: {\"a\":1}\r\n\r\n: ping\n\ndata: [DONE]\n\n", true).unwrap(),
            r#"[{"a":1},"[DONE]"]"#
        );
        assert_eq!(to_json(b"5551234\n", false).unwrap(), r#""5551234\n""#);
        assert_eq!(to_json(b"", false), None);
    }
}
