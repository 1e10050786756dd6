//! Captures prompts and responses for traces, if the operator enables it. Requests hand over their raw bytes, and the
//! export task parses them.

use super::RequestTrace;
use axum::body::Body;
use bytes::{Bytes, BytesMut};
use dialects::{Wire, otel_messages};
use http_body::{Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The maximum size of a captured text in bytes. Longer texts are omitted. The longest prompts that models accept have
/// about 4 million characters.
const TEXT_MAX: usize = 8 << 20;

/// The maximum total size of the texts that are queued for the collector, in bytes. Further texts are omitted.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// A captured request or response body that is waiting to be exported to the trace collector.
#[derive(Debug)]
pub struct Content {
    wire: Wire,
    text: Bytes,
    is_response: bool,
    _permit: OwnedSemaphorePermit,
}

impl Content {
    pub(super) fn len(&self) -> usize {
        self.text.len()
    }

    /// Converts the content to span attributes.
    pub(super) fn attributes(&self) -> Vec<(&'static str, String)> {
        if self.is_response {
            let response = otel_messages::from_response(self.wire, &self.text);
            return response.map(|text| ("gen_ai.output.messages", text)).into_iter().collect();
        }
        let Some((instructions, messages)) = otel_messages::from_request(self.wire, &self.text) else {
            return Vec::new();
        };
        let instructions = instructions.map(|text| ("gen_ai.system_instructions", text));
        instructions.into_iter().chain([("gen_ai.input.messages", messages)]).collect()
    }
}

/// Limits the total memory used by captured prompts and responses that are waiting to be sent to the trace collector.
#[derive(Debug)]
pub(super) struct ContentBudget(Arc<Semaphore>);

impl ContentBudget {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(QUEUED_BYTES_MAX)))
    }

    pub(super) fn reserve(&self, wire: Wire, text: Bytes, is_response: bool) -> Option<Content> {
        let bytes = u32::try_from(text.len()).ok().filter(|_| text.len() <= TEXT_MAX)?;
        let permit = self.0.clone().try_acquire_many_owned(bytes).ok()?;
        Some(Content { wire, text, is_response, _permit: permit })
    }
}

/// A response body that copies its data and adds the copy to the trace after the client has received it.
pub(super) struct CapturingBody {
    body: Body,
    trace: Arc<RequestTrace>,
    wire: Wire,
    copy: BytesMut,
}

impl CapturingBody {
    pub(super) fn new(body: Body, trace: Arc<RequestTrace>, wire: Wire) -> Self {
        Self { body, trace, wire, copy: BytesMut::new() }
    }
}

impl http_body::Body for CapturingBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
        // Copying past the limit marks the text as too long, so that it is omitted rather than truncated.
        if let Some(data) = data.filter(|_| self.copy.len() <= TEXT_MAX) {
            self.copy.extend_from_slice(data);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for CapturingBody {
    fn drop(&mut self) {
        self.trace.capture_content(self.wire, std::mem::take(&mut self.copy).freeze(), true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_content_is_bounded() {
        let room = ContentBudget::new();
        let text = Bytes::from(vec![b' '; TEXT_MAX]);
        let hold = |text: &Bytes| room.reserve(Wire::Chat, text.clone(), false);
        let mut held: Vec<Content> = std::iter::from_fn(|| hold(&text)).collect();
        assert_eq!(held.len(), QUEUED_BYTES_MAX / TEXT_MAX);
        held.pop();
        assert!(hold(&Bytes::from(vec![b' '; TEXT_MAX + 1])).is_none(), "too long");
        assert!(hold(&text).is_some());
    }
}
