//! Drains the rest of a request body after an early response, such as a 401 or 413.
//!
//! Many clients write the whole request before they read anything. If the connection were closed, they would see a
//! connection error instead of the response. The rest of the body is therefore read and discarded. Source: RFC 9112,
//! 9.6.

use super::chunk_deadline;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The maximum time to wait for the next chunk while the unread rest of a request body is read and discarded (drained).
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum time that a body waits for its turn to be drained.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum number of bytes that are discarded from one body.
const BYTES_MAX: u64 = 1 << 30;

/// Limits how many unread request bodies are drained concurrently, because each needs a buffer. Making a body wait for
/// a permit is harmless, except that it delays a client that sends its whole body before reading the response.
static DRAIN_PERMITS: Semaphore = Semaphore::const_new(256);

/// A request body wrapper that reads and discards (drains) any unread data when it is dropped.
pub struct DrainOnDropBody {
    /// The wrapped body, or `None` after it has ended.
    body: Option<Incoming>,
    /// Whether the client is waiting for `100 Continue` before it sends the body. If the body is dropped unread, such a
    /// client receives only the final response.
    expects_continue: bool,
}

impl DrainOnDropBody {
    pub fn new(body: Incoming, expects_continue: bool) -> Self {
        Self { body: Some(body), expects_continue }
    }
}

impl Body for DrainOnDropBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        self.expects_continue = false;
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(&mut *body).poll_frame(cx));
        if !matches!(frame, Some(Ok(_))) || body.is_end_stream() {
            self.body = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), Incoming::size_hint)
    }
}

impl Drop for DrainOnDropBody {
    fn drop(&mut self) {
        let rest = self.body.take().filter(|body| !self.expects_continue && !body.is_end_stream());
        if let (Some(rest), Ok(runtime)) = (rest, Handle::try_current()) {
            runtime.spawn(discard(rest));
        }
    }
}

async fn discard(mut rest: Incoming) {
    let Ok(Ok(_turn)) = tokio::time::timeout(PERMIT_TIMEOUT, DRAIN_PERMITS.acquire()).await else { return };
    let started_at = Instant::now();
    let mut received_bytes = 0;
    while received_bytes < BYTES_MAX {
        let frame =
            tokio::time::timeout_at(chunk_deadline(started_at, IDLE_TIMEOUT, received_bytes), rest.frame()).await;
        let Ok(Some(Ok(frame))) = frame else { return };
        received_bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
    }
}
