//! Serves cached responses, and copies responses into the cache as they are relayed. Only successfully completed
//! responses are stored. A call never continues just to fill the cache.

use super::is_event_stream;
use crate::response_headers::BUFFERING;
use crate::settlement::{Call, CallEnding, UsageCell};
use axum::body::Body;
use bytes::{Bytes, BytesMut};
use dialects::Wire;
use dialects::cacheability::SentResponse;
use dialects::chat::Usage;
use engine::resources::blocking_work::off_reactor;
use engine::routing::Pool;
use engine::storage::response_store::{ResponseClaim, SavedResponse};
use http::{HeaderValue, Response};
use http_body::{Frame, SizeHint};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::runtime::Handle;

/// The result of looking up a request in the response cache: serve the cached response, or store the new one.
pub(crate) enum CacheStep {
    /// The cache contains the response and its usage.
    Hit { stored: SavedResponse, usage: Box<Usage>, cache_write_percent: [u64; 2] },
    /// The response is not cached and will be stored.
    Miss(CacheWriter),
}

/// Stores one response in the response cache. It holds the exclusive right to fill that cache entry, and releases the
/// right if it is dropped.
pub(crate) struct CacheWriter {
    claim: Option<ResponseClaim>,
    /// The pool of the model that the cache key was computed for. A response from another model, such as a fallback,
    /// must not be stored under that key.
    pub(crate) pool: Arc<Pool>,
    pub(crate) is_shortened: bool,
}

impl CacheWriter {
    pub(crate) fn new(claim: ResponseClaim, pool: Arc<Pool>) -> Self {
        Self { claim: Some(claim), pool, is_shortened: false }
    }

    /// Wraps a response so that its body is copied into the cache as it is sent. The copy is stored only if `used`
    /// contains the call's usage, which is set when the call completes successfully.
    pub(super) fn tee_response(self, response: Response<Body>, wire: Wire, used: UsageCell) -> Response<Body> {
        let (head, body) = response.into_parts();
        let Some(claim) = &self.claim else { return Response::from_parts(head, body) };
        let sent = SentResponse { wire, is_stream: is_event_stream(&head.headers), is_cap_lowered: self.is_shortened };
        let stored = SavedResponse::from_head(&head, claim.request());
        let bytes_max = claim.bytes_max();
        let copy = ResponseCopy { writer: self, stored, sent, usage_cell: used, bytes: BytesMut::new(), bytes_max };
        Response::from_parts(head, Body::new(CachingBody { body, copy: Some(copy) }))
    }
}

impl Drop for CacheWriter {
    fn drop(&mut self) {
        if let (Some(claim), Ok(runtime)) = (self.claim.take(), Handle::try_current()) {
            runtime.spawn(claim.release());
        }
    }
}

/// Returns the cached response `stored`, and ends `call` with the cached `usage`. A cached stream is replayed event by
/// event.
pub(super) fn serve_hit(mut call: Call, mut stored: SavedResponse, usage: Usage) -> Response<Body> {
    let mut rest = stored.take_body();
    let mut response = stored.into_response();
    let is_stream = is_event_stream(response.headers());
    if is_stream {
        call.mark_output();
    }
    call.end(CallEnding::Completed { http_status: response.status().as_u16(), usage });
    if !is_stream {
        return response.map(|_| Body::from(rest));
    }
    response.headers_mut().insert(BUFFERING, HeaderValue::from_static("no"));
    let events = std::iter::from_fn(move || {
        let end = memchr::memmem::find(&rest, b"\n\n").map_or(rest.len(), |at| at + 2);
        (end > 0).then(|| Ok::<_, Infallible>(rest.split_to(end)))
    });
    response.map(|_| Body::from_stream(futures_util::stream::iter(events)))
}

struct CachingBody {
    body: Body,
    /// The copy in progress, or `None` once it has been stored or abandoned.
    copy: Option<ResponseCopy>,
}

struct ResponseCopy {
    writer: CacheWriter,
    stored: SavedResponse,
    sent: SentResponse,
    usage_cell: UsageCell,
    bytes: BytesMut,
    bytes_max: usize,
}

impl ResponseCopy {
    /// Stores the copied response in the cache if it is complete. An identical request that arrives in the meantime
    /// waits until the response is stored.
    async fn store(mut self) {
        let Some((usage, write_percent)) = self.usage_cell.get().cloned() else { return };
        let bytes = self.bytes.freeze();
        let sent = self.sent;
        let whole = bytes.clone();
        if off_reactor(&bytes, move |_| sent.is_complete(&whole)).await == Ok(true)
            && let Some(claim) = self.writer.claim.take()
        {
            claim.save(self.stored.with_usage(&usage, write_percent), &bytes).await;
        }
    }
}

impl http_body::Body for CachingBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()).map_or(&[][..], |data| data);
        let fits =
            |copy: &ResponseCopy| copy.bytes.len() + data.len() <= copy.bytes_max && !matches!(frame, Some(Err(_)));
        self.copy = self.copy.take().filter(fits);
        self.copy.iter_mut().for_each(|copy| copy.bytes.extend_from_slice(data));
        if (frame.is_none() || self.body.is_end_stream())
            && let Some(copy) = self.copy.take()
        {
            tokio::spawn(copy.store());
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
