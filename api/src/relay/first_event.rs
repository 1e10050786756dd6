//! Reads a stream until its first content, so that a stream that fails earlier can be retried on another target like
//! any other failed call.

use super::RelayOptions;
use bytes::Bytes;
use dialects::chat::{Block, Event, EventAction, Failure, StopReason};
use dialects::sse::EventInspector;
use dialects::{FailureRules, Reader};
use engine::resources::memory::EventScanner;
use engine::upstream::Client;
use http_body_util::BodyExt;
use tokio::time::Instant;

/// The number of bytes after which a stream is relayed even without content, so that it cannot fill the memory.
const HELD_BYTES_MAX: usize = 4 << 20;

/// The part of an upstream stream that was read while waiting for its first content, and whether the stream failed
/// during that time.
#[derive(Debug, Default)]
pub(crate) struct StreamStart {
    /// The chunks received so far, which the relay must forward.
    pub(crate) chunks: Vec<Bytes>,
    /// The error or the early end that the stream sent instead of content.
    pub(crate) failure: Option<Failure>,
    /// Whether the stream was interrupted.
    pub(crate) is_interrupted: bool,
}

struct ContentDetector {
    reader: Reader,
    rules: FailureRules,
    events: Vec<Event>,
    has_content: bool,
    /// Whether the stream is not a chat, in which case every event other than an error counts as content.
    is_non_chat: bool,
    failure: Option<Failure>,
}

impl EventInspector for ContentDetector {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        if !self.is_done() {
            // The relay reports events that cannot be parsed.
            self.has_content = self.reader.parse_event(data, &mut self.events).is_err();
        }
        for event in self.events.drain(..) {
            match event {
                Event::Failed(failure) => self.failure = Some(failure),
                Event::Stop(StopReason::Other(reason)) if !self.has_content => {
                    self.failure = self.rules.finish_failure(&reason);
                }
                Event::Start { .. } | Event::Usage(_) | Event::Open(Block::Text | Block::Thinking | Block::Refusal) => {
                }
                // A stream that ends without content or a finish reason counts as interrupted.
                Event::Done if !self.is_non_chat => {}
                _ => self.has_content = true,
            }
        }
        self.has_content |= self.is_non_chat && self.failure.is_none();
        EventAction::Forward
    }

    fn is_done(&self) -> bool {
        self.has_content || self.failure.is_some()
    }
}

/// Reads the upstream stream until it produces content, fails, or the time `until` is reached. Returns the chunks that
/// were read and any failure.
pub(crate) async fn read_until_content(
    client: &Client,
    terms: &RelayOptions,
    body: &mut reqwest::Body,
    until: Instant,
) -> StreamStart {
    let mut scanner = EventScanner::new(client.event_bytes_max, terms.memory.sibling());
    let reader = Reader::new(terms.upstream, "").with_rules(terms.rules.clone());
    let is_non_chat = terms.kind.is_some();
    let mut listener = ContentDetector {
        reader,
        rules: terms.rules.clone(),
        events: Vec::new(),
        has_content: false,
        is_non_chat,
        failure: None,
    };
    let mut first = StreamStart::default();
    while !listener.is_done() && scanner.retained_bytes < HELD_BYTES_MAX {
        let Ok(frame) = tokio::time::timeout_at(until, body.frame()).await else { break };
        match frame.transpose() {
            Ok(Some(frame)) => {
                let Ok(data) = frame.into_data() else { continue };
                first.chunks.push(data.clone());
                scanner.retained_bytes += data.len();
                if scanner.push(data, &mut listener).is_err() {
                    break;
                }
            }
            Ok(None) => {
                // The relay reports an event that exceeds a limit.
                first.is_interrupted = scanner.finish(&mut listener).is_ok() && !listener.is_done();
                break;
            }
            Err(_) => {
                first.is_interrupted = true;
                break;
            }
        }
    }
    first.failure = listener.failure;
    first
}
