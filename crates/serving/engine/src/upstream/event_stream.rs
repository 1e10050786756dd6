//! Converts Bedrock's binary event stream to server-sent events, for Converse and for older Claude models.
//!
//! The message layout is `length u32 | length of headers u32 | CRC32 | headers | payload | CRC32`, big-endian. Source:
//! Smithy, "Amazon Event Stream Specification".

use super::UpstreamResponse;
use crate::resources::memory::ResponseMemory;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes, BytesMut};
use dialects::json_limits;
use futures_util::{StreamExt, stream};
use http::HeaderValue;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use std::io;

pub(super) const CONTENT_TYPE: &str = "application/vnd.amazon.eventstream";

/// The size in bytes of the prelude that starts each event stream message: the total length, the length of the headers
/// and a CRC32.
const PRELUDE_BYTES: usize = 12;
const CHECKSUM_BYTES: usize = 4;
/// The maximum size in bytes of one message, according to the AWS event stream specification.
const BYTES_MAX: usize = 25 << 20;
/// The number of copies of a message while it is converted: the buffer, the decoded payload and the event.
const MESSAGE_COPIES: usize = 3;

/// An error for a stream that violates the AWS event stream specification.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the event stream is malformed")]
struct MalformedStream;

/// One message of an AWS event stream, the binary format in which Bedrock streams responses.
#[derive(Debug, Default, PartialEq, Eq)]
struct Message {
    /// The message's string-valued headers.
    headers: Vec<(String, String)>,
    payload: Bytes,
}

impl Message {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns the name and the text of the error that this message reports.
    fn error(&self) -> (&str, String) {
        let name = self.header(":exception-type").or(self.header(":error-code")).unwrap_or("error");
        let payload = json_limits::parse_tree(&self.payload[..]).unwrap_or_default();
        (name, payload["message"].as_str().or(self.header(":error-message")).unwrap_or(name).to_owned())
    }
}

/// Converts a response body from the AWS event stream format to server-sent events. The new body returns an error at
/// the first corrupt or truncated message. The events are in Anthropic's format unless `is_converse` is set.
pub(super) fn as_sse(mut response: UpstreamResponse, is_converse: bool) -> UpstreamResponse {
    set_sse_headers(response.headers_mut());
    let to_event = if is_converse { to_converse_event } else { to_sse_event };
    response.map(|body| {
        let reading = (body.into_data_stream(), BytesMut::new(), ResponseMemory::for_gateway());
        let events = stream::try_unfold(reading, move |(mut body, mut buffer, mut memory)| async move {
            loop {
                memory.resize(MESSAGE_COPIES * buffer.len(), None).await.map_err(io::Error::other)?;
                if let Some(message) = take_message(&mut buffer).map_err(io::Error::other)? {
                    let event = to_event(&message).ok_or_else(|| io::Error::other(MalformedStream))?;
                    return Ok(Some((event, (body, buffer, memory))));
                }
                match body.next().await {
                    Some(chunk) => buffer.extend_from_slice(&chunk.map_err(io::Error::other)?),
                    None if buffer.is_empty() => return Ok(None),
                    None => return Err(io::Error::other(MalformedStream)),
                }
            }
        });
        reqwest::Body::wrap_stream(events)
    })
}

/// Converts a complete JSON response to a stream that has the response as its only event.
pub fn as_one_event(mut response: http::Response<Bytes>) -> UpstreamResponse {
    set_sse_headers(response.headers_mut());
    response.map(|body| data_event(&[&body]).into())
}

fn set_sse_headers(headers: &mut http::HeaderMap) {
    headers.remove(http::header::CONTENT_LENGTH);
    headers.insert(http::header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
}

/// Returns a server-sent event whose data is the JSON text in `parts`. A line break in JSON is only whitespace, so it
/// is replaced with a space.
fn data_event(parts: &[&[u8]]) -> Bytes {
    let mut event = b"data: ".to_vec();
    for part in parts {
        event.extend(part.iter().map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }));
    }
    event.extend(b"\n\n");
    event.into()
}

/// Converts a message of a Converse stream to the event that `dialects::Reader` expects. Returns `None` if the message
/// is malformed.
fn to_converse_event(message: &Message) -> Option<Bytes> {
    if message.header(":message-type")? == "event" {
        let name = Value::from(message.header(":event-type")?).to_string();
        return Some(data_event(&[b"{", name.as_bytes(), b":", &message.payload, b"}"]));
    }
    let (name, text) = message.error();
    Some(data_event(&[json!({ "exception": { "type": name, "message": text } }).to_string().as_bytes()]))
}

/// Removes and returns the first message in the buffer, or `None` if it is incomplete.
fn take_message(buffer: &mut BytesMut) -> Result<Option<Message>, MalformedStream> {
    let Some(mut prelude) = buffer.get(..PRELUDE_BYTES) else { return Ok(None) };
    let length = prelude.get_u32() as usize;
    let headers_length = prelude.get_u32() as usize;
    let fits = length <= BYTES_MAX
        && length.checked_sub(PRELUDE_BYTES + CHECKSUM_BYTES).is_some_and(|available| headers_length <= available);
    if prelude.get_u32() != crc32fast::hash(&buffer[..8]) || !fits {
        return Err(MalformedStream);
    }
    if buffer.len() < length {
        return Ok(None);
    }
    let mut message = buffer.split_to(length).freeze();
    if message.split_off(length - CHECKSUM_BYTES).get_u32() != crc32fast::hash(&message) {
        return Err(MalformedStream);
    }
    let payload = message.split_off(PRELUDE_BYTES + headers_length);
    Ok(Some(Message { headers: parse_string_headers(&message[PRELUDE_BYTES..]).ok_or(MalformedStream)?, payload }))
}

fn parse_string_headers(mut headers: &[u8]) -> Option<Vec<(String, String)>> {
    let mut found = Vec::new();
    while let Ok(name_length) = headers.try_get_u8() {
        let name = headers.split_off(..usize::from(name_length))?;
        let kind = headers.try_get_u8().ok()?;
        let length = match kind {
            6 | 7 => usize::from(headers.try_get_u16().ok()?),
            fixed => *[0, 0, 1, 2, 4, 8, 0, 0, 8, 16].get(usize::from(fixed))?,
        };
        let value = headers.split_off(..length)?;
        if kind == 7 {
            found.push((String::from_utf8(name.to_vec()).ok()?, String::from_utf8(value.to_vec()).ok()?));
        }
    }
    Some(found)
}

/// Converts one Bedrock event stream message to a server-sent event in Anthropic's format. Returns `None` if the
/// message is malformed. The Bedrock event and exception names come from `ResponseStream` in botocore's bedrock-runtime
/// model.
fn to_sse_event(message: &Message) -> Option<Bytes> {
    let payload = json_limits::parse_tree(&message.payload[..]).unwrap_or_default();
    let data = match (message.header(":message-type")?, message.header(":event-type")) {
        ("event", Some("chunk")) => json_limits::parse_tree(&STANDARD.decode(payload["bytes"].as_str()?).ok()?)?,
        ("event", _) => json!({ "type": "ping" }),
        _ => {
            let (name, error_message) = message.error();
            let kind = match name {
                "throttlingException" => "rate_limit_error",
                "serviceUnavailableException" => "overloaded_error",
                "validationException" => "invalid_request_error",
                _ => "api_error",
            };
            json!({ "type": "error", "error": { "type": kind, "message": error_message } })
        }
    };
    let data: Value = data;
    Some(
        format!("event: {}\ndata: {data}\n\n", data["type"].as_str().filter(|kind| !kind.contains(['\r', '\n']))?)
            .into(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The `valid_with_all_headers_and_payload` and `valid_no_headers` test vectors from the aws-smithy-eventstream
    /// crate (Apache-2.0).
    const OFFICIAL: [&str; 2] = [
        "000000960000007a8bb495fb0474727565000566616c736501046279746502320573686f7274034e2003696e74040007a120\
         046c6f6e67050000000ba43b740005627974657306000a736f6d6520627974657303737472070008736f6d65207374720474\
         696d6508000000012a05f200047575696409b79bc914de214e13b8b2bc47e85b7f0b736f6d65207061796c6f616401a05860",
        "0000002400000000516356ad616e6f746865722074657374207061796c6f61648df80e65",
    ];

    #[test]
    fn the_official_messages_are_parsed_however_they_are_split() {
        let mut held = BytesMut::new();
        let mut read = Vec::new();
        for byte in hex::decode(OFFICIAL.concat()).unwrap() {
            held.extend_from_slice(&[byte]);
            read.extend(take_message(&mut held).unwrap());
        }
        let first = Message { headers: vec![("str".into(), "some str".into())], payload: "some payload".into() };
        assert_eq!(read, [first, Message { payload: "another test payload".into(), ..Message::default() }]);
    }

    #[test]
    fn a_message_with_any_byte_changed_is_invalid() {
        let whole = hex::decode(OFFICIAL[0]).unwrap();
        for at in 0..whole.len() {
            let mut changed = BytesMut::from(&whole[..]);
            changed[at] ^= 0x40;
            assert_eq!(take_message(&mut changed), Err(MalformedStream), "{at}");
        }
        assert_eq!(
            [
                parse_string_headers(b"\x09a"),
                parse_string_headers(b"\x01a\x07\xff\xffb"),
                parse_string_headers(b"\x01a\x60")
            ],
            [None, None, None]
        );
    }
}
