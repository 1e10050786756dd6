//! What a client still sends when its request was answered already, as 401 or 413 are. Many write all of a request before they read
//! anything: with their connection closed under them they would see that, and no answer. So the rest is read, and forgotten.
//! Source: RFC 9112, 9.6.

use super::patience;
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

/// How long the rest may stay silent.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// How long it waits until it is read.
const TURN_MAX: Duration = Duration::from_secs(60);

/// The most that is read for nothing.
const BYTES_MAX: u64 = 1 << 30;

/// So many are read at a time, since each takes a buffer. Whoever reads while it writes has its answer before.
static TURNS: Semaphore = Semaphore::const_new(256);

/// A request's body whose rest is read when nobody wants it any more.
pub struct WatchedBody {
    /// Gone once it has ended.
    body: Option<Incoming>,
    /// The client waits for a word before it sends anything, and gets the answer instead.
    waits: bool,
}

impl WatchedBody {
    pub fn new(body: Incoming, waits: bool) -> Self {
        Self { body: Some(body), waits }
    }
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        self.waits = false;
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

impl Drop for WatchedBody {
    fn drop(&mut self) {
        let rest = self.body.take().filter(|body| !self.waits && !body.is_end_stream());
        if let (Some(rest), Ok(runtime)) = (rest, Handle::try_current()) {
            runtime.spawn(forget(rest));
        }
    }
}

async fn forget(mut rest: Incoming) {
    let Ok(Ok(_turn)) = tokio::time::timeout(TURN_MAX, TURNS.acquire()).await else { return };
    let (began, mut came) = (Instant::now(), 0);
    while came < BYTES_MAX {
        let frame = tokio::time::timeout_at(patience(began, SILENCE_MAX, came), rest.frame()).await;
        let Ok(Some(Ok(frame))) = frame else { return };
        came += frame.data_ref().map_or(0, |data| data.len() as u64);
    }
}
