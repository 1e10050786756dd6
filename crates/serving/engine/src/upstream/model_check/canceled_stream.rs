//! Reads a stream until the model has started its output, and then closes the stream.

use super::BYTES_MAX;
use crate::upstream::UpstreamResponse;
use bytes::Bytes;
use dialects::chat::{Event, EventAction};
use dialects::sse::{EventInspector, Scanner};
use dialects::{Reader, Wire};
use http_body_util::BodyExt;
use std::time::Duration;
use tokio::time::Instant;

/// The time for which the stream is read after its first output. A response that a proxy has buffered ends within it.
const READ_AFTER_OUTPUT: Duration = Duration::from_millis(100);

/// The part of a response body that was read.
pub(super) struct ReceivedBody {
    pub(super) bytes: Bytes,
    /// Whether the gateway closed the response before its end.
    pub(super) is_canceled: bool,
}

/// Sets the time at which to cancel a stream, as soon as the stream contains output.
struct OutputDetector {
    reader: Reader,
    cancel_at: Option<Instant>,
}

impl EventInspector for OutputDetector {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        let mut events = Vec::new();
        // The caller parses the events again, and reports an invalid event.
        let is_valid = self.reader.parse_event(data, &mut events).is_ok();
        if is_valid && events.iter().any(|event| matches!(event, Event::Delta(text) if !text.is_empty())) {
            self.cancel_at.get_or_insert_with(|| Instant::now() + READ_AFTER_OUTPUT);
        }
        EventAction::Forward
    }

    fn is_done(&self) -> bool {
        false
    }
}

/// Returns the complete events that `response`, a stream in the format `wire`, delivers before it is canceled.
pub(super) async fn read_and_cancel(response: UpstreamResponse, wire: Wire) -> Result<ReceivedBody, &'static str> {
    const TOO_LARGE: &str = "the provider's response is too large";
    let mut body = response.into_body();
    let mut detector = OutputDetector { reader: Reader::new(wire, "check"), cancel_at: None };
    let mut scanner = Scanner::new(BYTES_MAX);
    let mut events: Vec<u8> = Vec::new();
    while events.len() <= BYTES_MAX {
        let next = match detector.cancel_at {
            Some(deadline) => tokio::time::timeout_at(deadline, body.frame()).await,
            None => Ok(body.frame().await),
        };
        let Ok(next) = next else {
            return Ok(ReceivedBody { bytes: events.into(), is_canceled: true });
        };
        let Some(frame) = next else {
            events.extend_from_slice(&scanner.finish(&mut detector));
            return Ok(ReceivedBody { bytes: events.into(), is_canceled: false });
        };
        if let Ok(chunk) = frame.map_err(|_| "the provider closed the connection")?.into_data() {
            events.extend_from_slice(&scanner.push(chunk, &mut detector).map_err(|_| TOO_LARGE)?);
        }
    }
    Err(TOO_LARGE)
}
