//! A response body that is copied while it is sent, and stored before the client receives its end. If the client
//! disconnects, the rest of the body is still read.

use super::{ResponseClaim, SavedResponse};
use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use http::Response;
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::runtime::Handle;

/// A response body that keeps a copy of the data that it sends, and stores the copy so that a retry with the same
/// idempotency key can replay it.
pub struct TeeBody {
    /// The wrapped body, or `None` after it has ended.
    inner: Option<Body>,
    copy: Option<ResponseCopy>,
    /// Set while the copied response is being saved: the future that saves it, and the body's last chunk. That chunk is
    /// held back so that the client sees the end of the response only after it has been stored.
    pending_save: Option<(BoxFuture<'static, ()>, Option<Bytes>)>,
}

struct ResponseCopy {
    claim: ResponseClaim,
    response: SavedResponse,
    bytes: BytesMut,
}

impl ResponseCopy {
    /// Appends a chunk to the copy. Returns `false` if the copy would exceed the size limit.
    fn add(&mut self, data: &[u8]) -> bool {
        let has_room = self.bytes.len() + data.len() <= self.claim.bytes_max();
        if has_room {
            self.bytes.extend_from_slice(data);
        }
        has_room
    }

    async fn store(self) {
        self.claim.save(self.response, &self.bytes).await;
    }
}

impl TeeBody {
    /// Wraps a response so that its body is copied while it is sent.
    pub fn wrap(response: Response<Body>, claim: ResponseClaim) -> Response<Body> {
        let (head, body) = response.into_parts();
        let copy =
            ResponseCopy { response: SavedResponse::from_head(&head, claim.request()), claim, bytes: BytesMut::new() };
        Response::from_parts(head, Body::new(Self { inner: Some(body), copy: Some(copy), pending_save: None }))
    }

    /// Appends a chunk to the copy of the response. If the copy would exceed the size limit, it is discarded, so the
    /// response is not stored and cannot be replayed.
    fn append_to_copy(&mut self, data: &[u8]) {
        let fits = self.copy.as_mut().is_none_or(|copy| copy.add(data));
        if !fits && let Some(copy) = self.copy.take() {
            tracing::warn!(request_id = %copy.claim.request(), "did not store the response for an idempotency key because it is larger than idempotency.max_bytes");
        }
    }

    fn end(&mut self, last: Option<Bytes>) {
        self.inner = None;
        let copy = self.copy.take();
        self.pending_save = Some((
            Box::pin(async move {
                if let Some(copy) = copy {
                    copy.store().await
                }
            }),
            last,
        ));
    }
}

impl http_body::Body for TeeBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        loop {
            if let Some((saving, _)) = &mut self.pending_save {
                ready!(saving.as_mut().poll(cx));
                let last = self.pending_save.take().and_then(|(_, last)| last);
                return Poll::Ready(last.map(|last| Ok(Frame::data(last))));
            }
            let Some(inner) = &mut self.inner else { return Poll::Ready(None) };
            let frame = ready!(Pin::new(&mut *inner).poll_frame(cx)).transpose()?;
            let is_last = inner.is_end_stream();
            match frame.map(Frame::into_data) {
                None => self.end(None),
                Some(Err(_)) => {}
                Some(Ok(data)) => {
                    self.append_to_copy(&data);
                    if !is_last {
                        return Poll::Ready(Some(Ok(Frame::data(data))));
                    }
                    self.end(Some(data));
                }
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_none() && self.pending_save.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map_or_else(SizeHint::default, Body::size_hint)
    }
}

impl Drop for TeeBody {
    fn drop(&mut self) {
        // Without a runtime, the process is exiting and the response cannot be stored.
        let Ok(runtime) = Handle::try_current() else { return };
        if let Some((saving, _)) = self.pending_save.take() {
            runtime.spawn(saving);
        }
        let (Some(mut inner), Some(mut copy)) = (self.inner.take(), self.copy.take()) else { return };
        runtime.spawn(async move {
            while let Some(frame) = inner.frame().await {
                let Ok(frame) = frame else { return };
                if frame.data_ref().is_some_and(|data| !copy.add(data)) {
                    return;
                }
            }
            copy.store().await;
        });
    }
}
