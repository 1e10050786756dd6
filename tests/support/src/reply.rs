//! Gateway responses, captured with their status, headers, body, events and timing.

use crate::clock;
use crate::sse::{SseEvent, SseParser};
use bytes::Bytes;
use reqwest::Response;
use reqwest::header::HeaderMap;
use serde_json::Value;
use std::collections::VecDeque;
use std::time::Duration;

/// A complete response.
#[derive(Clone, Debug)]
pub struct ChatReply {
    /// The HTTP status code.
    pub status: u16,
    /// The response headers.
    pub headers: HeaderMap,
    /// The raw response body.
    pub body: Bytes,
    /// The time at which the request was sent, in boot clock microseconds.
    pub sent_us: u64,
    /// The time at which the last byte arrived.
    pub ended_us: u64,
}

impl ChatReply {
    /// Parses the body as JSON. Returns null if the body is not valid JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or(Value::Null)
    }

    /// Returns the value of a header, or an empty string if the header is absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("")
    }

    /// Returns `error.code` from an OpenAI error envelope, or an empty string if it is absent.
    pub fn error_code(&self) -> String {
        self.json()["error"]["code"].as_str().unwrap_or("").to_owned()
    }

    /// Returns the message text of the first choice.
    pub fn text(&self) -> String {
        self.json()["choices"][0]["message"]["content"].as_str().unwrap_or("").to_owned()
    }

    /// Returns the value of `X-Tokligence-Queue-Wait-Ms`, or 0 if the header is absent.
    pub fn queue_wait_ms(&self) -> f64 {
        self.header("x-tokligence-queue-wait-ms").parse().unwrap_or(0.0)
    }

    /// Returns the time from sending the request to receiving the last byte.
    pub fn elapsed(&self) -> Duration {
        Duration::from_micros(self.ended_us.saturating_sub(self.sent_us))
    }
}

/// A streaming response that has been read to its end.
#[derive(Clone, Debug)]
pub struct StreamReply {
    /// The HTTP status code.
    pub status: u16,
    /// The response headers.
    pub headers: HeaderMap,
    /// All events in order, including `[DONE]`.
    pub events: Vec<SseEvent>,
    /// The time at which the request was sent, in boot clock microseconds.
    pub sent_us: u64,
    /// The time at which the response headers arrived.
    pub head_us: u64,
    /// The time at which the last byte arrived.
    pub ended_us: u64,
    /// The error that interrupted the stream, if any.
    pub interruption: Option<String>,
}

impl StreamReply {
    /// Returns the value of a header, or an empty string if the header is absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("")
    }

    /// Returns whether the stream ended with `[DONE]`.
    pub fn is_done(&self) -> bool {
        self.events.last().is_some_and(|event| event.data == "[DONE]")
    }

    /// Returns the concatenated text of the first choice.
    pub fn text(&self) -> String {
        let json = self.events.iter().filter_map(SseEvent::json);
        json.filter_map(|event| event["choices"][0]["delta"]["content"].as_str().map(str::to_owned)).collect()
    }

    /// Returns the usage object, if the stream contained one.
    pub fn usage(&self) -> Option<Value> {
        self.events.iter().filter_map(SseEvent::json).map(|event| event["usage"].clone()).find(Value::is_object)
    }

    /// Returns the error object, if the stream contained one.
    pub fn error(&self) -> Option<Value> {
        self.events.iter().filter_map(SseEvent::json).map(|event| event["error"].clone()).find(Value::is_object)
    }
}

/// A streaming response that is still open. Dropping it closes the connection.
#[derive(Debug)]
pub struct LiveStream {
    response: Response,
    parser: SseParser,
    ready: VecDeque<SseEvent>,
    /// The time at which the request was sent, in boot clock microseconds.
    pub sent_us: u64,
    /// The time at which the response headers arrived.
    pub head_us: u64,
}

impl LiveStream {
    pub(crate) fn new(response: Response, sent_us: u64) -> Self {
        let head_us = clock::boot_us();
        Self { response, parser: SseParser::default(), ready: VecDeque::new(), sent_us, head_us }
    }

    /// Returns the HTTP status code.
    pub fn status(&self) -> u16 {
        self.response.status().as_u16()
    }

    /// Returns the response headers.
    pub fn headers(&self) -> &HeaderMap {
        self.response.headers()
    }

    /// Returns the next event, or `None` at the end of the stream.
    pub async fn next(&mut self) -> anyhow::Result<Option<SseEvent>> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Ok(Some(event));
            }
            match self.response.chunk().await? {
                Some(bytes) => self.ready.extend(self.parser.feed(&bytes)),
                None => return Ok(None),
            }
        }
    }

    /// Reads the rest of the stream.
    pub async fn finish(mut self) -> StreamReply {
        let mut events = Vec::new();
        let broken = loop {
            match self.next().await {
                Ok(Some(event)) => events.push(event),
                Ok(None) if self.parser.is_mid_event() => break Some("the stream ended inside an event".to_owned()),
                Ok(None) => break None,
                Err(error) => break Some(format!("{error:#}")),
            }
        };
        StreamReply {
            status: self.status(),
            headers: self.response.headers().clone(),
            events,
            sent_us: self.sent_us,
            head_us: self.head_us,
            ended_us: clock::boot_us(),
            interruption: broken,
        }
    }
}
