//! Converts Bedrock's binary event stream to server-sent events, for Converse and for older Claude models.
//!
//! Source of the prelude's layout and the size limits: Smithy, "Amazon Event Stream Specification".

use super::UpstreamResponse;
use crate::resources::memory::ResponseMemory;
use aws_smithy_eventstream::frame::read_message_from;
use aws_smithy_types::event_stream::Message;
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
/// The maximum size in bytes of one message.
const BYTES_MAX: usize = 25 << 20;
const HEADER_BYTES_MAX: usize = 128 << 10;
/// The number of copies of a message while it is converted: the buffer, the payload, its decoding and the event.
const MESSAGE_COPIES: usize = 4;

/// An error for a stream that violates the AWS event stream specification.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the event stream is malformed")]
struct MalformedStream;

/// Returns the value of a message's string header.
fn header<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    let header = message.headers().iter().find(|header| header.name().as_str() == name)?;
    Some(header.value().as_string().ok()?.as_str())
}

/// Returns the name and the text of the error that a message reports.
fn reported_error(message: &Message) -> (&str, String) {
    let name = header(message, ":exception-type").or(header(message, ":error-code")).unwrap_or("error");
    let payload = json_limits::parse_tree(message.payload()).unwrap_or_default();
    (name, payload["message"].as_str().or(header(message, ":error-message")).unwrap_or(name).to_owned())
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
    if header(message, ":message-type")? == "event" {
        let name = Value::from(header(message, ":event-type")?).to_string();
        return Some(data_event(&[b"{", name.as_bytes(), b":", message.payload(), b"}"]));
    }
    let (name, text) = reported_error(message);
    Some(data_event(&[json!({ "exception": { "type": name, "message": text } }).to_string().as_bytes()]))
}

/// Removes and returns the first message in the buffer, or `None` if it is incomplete.
fn take_message(buffer: &mut BytesMut) -> Result<Option<Message>, MalformedStream> {
    let Some(mut prelude) = buffer.get(..PRELUDE_BYTES) else { return Ok(None) };
    let length = prelude.get_u32() as usize;
    let headers_length = prelude.get_u32() as usize;
    // The library's incremental decoder would buffer up to 4 GB before it checks the prelude.
    if prelude.get_u32() != crc32fast::hash(&buffer[..8]) || length > BYTES_MAX || headers_length > HEADER_BYTES_MAX {
        return Err(MalformedStream);
    }
    if buffer.len() < length {
        return Ok(None);
    }
    read_message_from(buffer.split_to(length)).map(Some).map_err(|_| MalformedStream)
}

/// Converts one Bedrock event stream message to a server-sent event in Anthropic's format. Returns `None` if the
/// message is malformed. The Bedrock event and exception names come from `ResponseStream` in botocore's bedrock-runtime
/// model.
fn to_sse_event(message: &Message) -> Option<Bytes> {
    let payload = json_limits::parse_tree(message.payload()).unwrap_or_default();
    let data = match (header(message, ":message-type")?, header(message, ":event-type")) {
        ("event", Some("chunk")) => json_limits::parse_tree(&STANDARD.decode(payload["bytes"].as_str()?).ok()?)?,
        ("event", _) => json!({ "type": "ping" }),
        _ => {
            let (name, error_message) = reported_error(message);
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
        let read: Vec<_> = read.iter().map(|message| (header(message, "str"), &message.payload()[..])).collect();
        assert_eq!(read, [(Some("some str"), &b"some payload"[..]), (None, b"another test payload")]);
    }

    #[test]
    fn a_message_with_any_byte_changed_is_invalid() {
        let whole = hex::decode(OFFICIAL[0]).unwrap();
        for at in 0..whole.len() {
            let mut changed = BytesMut::from(&whole[..]);
            changed[at] ^= 0x40;
            assert_eq!(take_message(&mut changed), Err(MalformedStream), "{at}");
        }
    }

    #[test]
    fn malformed_headers_and_lengths_are_rejected_despite_valid_checksums() {
        let frame = |length: usize, headers_length: usize, content: &[u8]| {
            let mut frame = [length, headers_length].map(|n| u32::try_from(n).unwrap().to_be_bytes()).concat();
            frame.extend(crc32fast::hash(&frame).to_be_bytes());
            frame.extend(content);
            frame.extend(crc32fast::hash(&frame).to_be_bytes());
            take_message(&mut BytesMut::from(&frame[..]))
        };
        assert!(matches!(frame(19, 3, b"\x01a\x00"), Ok(Some(_))));
        for headers in [&b"\x09a"[..], b"\x01a\x07\xff\xffb", b"\x01a\x60", b"\x01a\x09", b"\x04abc"] {
            assert_eq!(frame(16 + headers.len(), headers.len(), headers), Err(MalformedStream), "{headers:?}");
        }
        for (length, headers_length) in [(0, 0), (15, 0), (16, 2), (BYTES_MAX + 1, 0), (BYTES_MAX, 1 << 20)] {
            assert_eq!(frame(length, headers_length, b""), Err(MalformedStream), "{length} {headers_length}");
        }
    }
}
