//! The body of a reply that is copied as it passes, and kept before the client sees its end. When the client leaves, the
//! rest is read all the same.

use super::{AnswerRight, StoredAnswer};
use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use http::Response;
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::runtime::Handle;

/// The body.
pub struct CopiedBody {
    /// Gone once it has ended.
    inner: Option<Body>,
    copy: Option<Copy>,
    /// The last bytes, which wait until the answer is kept.
    held: Option<(BoxFuture<'static, ()>, Option<Bytes>)>,
}

struct Copy {
    right: AnswerRight,
    kept: StoredAnswer,
    bytes: BytesMut,
}

impl Copy {
    /// Takes in what passes; false once it is more than is kept.
    fn add(&mut self, data: &[u8]) -> bool {
        let has_room = self.bytes.len() + data.len() <= self.right.bytes_max();
        if has_room {
            self.bytes.extend_from_slice(data);
        }
        has_room
    }

    async fn keep(self) {
        self.right.keep(self.kept, &self.bytes).await;
    }
}

impl CopiedBody {
    /// Has a reply copied on its way out.
    pub fn wrap(response: Response<Body>, right: AnswerRight) -> Response<Body> {
        let (head, body) = response.into_parts();
        let copy = Copy { kept: StoredAnswer::of(&head, right.request()), right, bytes: BytesMut::new() };
        Response::from_parts(head, Body::new(Self { inner: Some(body), copy: Some(copy), held: None }))
    }

    /// Copies what passes. An answer that is too large is nobody's to have again.
    fn copy(&mut self, data: &[u8]) {
        let fits = self.copy.as_mut().is_none_or(|copy| copy.add(data));
        if !fits && let Some(copy) = self.copy.take() {
            tracing::warn!(request_id = %copy.right.request(), "an answer is not kept for its idempotency key: it is larger than idempotency.max_bytes");
        }
    }

    fn end(&mut self, last: Option<Bytes>) {
        self.inner = None;
        let copy = self.copy.take();
        self.held = Some((
            Box::pin(async move {
                if let Some(copy) = copy {
                    copy.keep().await
                }
            }),
            last,
        ));
    }
}

impl http_body::Body for CopiedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        loop {
            if let Some((keeping, _)) = &mut self.held {
                ready!(keeping.as_mut().poll(cx));
                let last = self.held.take().and_then(|(_, last)| last);
                return Poll::Ready(last.map(|last| Ok(Frame::data(last))));
            }
            let Some(inner) = &mut self.inner else { return Poll::Ready(None) };
            let frame = ready!(Pin::new(&mut *inner).poll_frame(cx)).transpose()?;
            let is_last = inner.is_end_stream();
            match frame.map(Frame::into_data) {
                None => self.end(None),
                Some(Err(_)) => {}
                Some(Ok(data)) => {
                    self.copy(&data);
                    if !is_last {
                        return Poll::Ready(Some(Ok(Frame::data(data))));
                    }
                    self.end(Some(data));
                }
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_none() && self.held.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map_or_else(SizeHint::default, Body::size_hint)
    }
}

impl Drop for CopiedBody {
    fn drop(&mut self) {
        // Without a runtime the process is ending, and the answer is nobody's.
        let Ok(runtime) = Handle::try_current() else { return };
        if let Some((keeping, _)) = self.held.take() {
            runtime.spawn(keeping);
        }
        let (Some(mut inner), Some(mut copy)) = (self.inner.take(), self.copy.take()) else { return };
        runtime.spawn(async move {
            while let Some(frame) = inner.frame().await {
                let Ok(frame) = frame else { return };
                if frame.data_ref().is_some_and(|data| !copy.add(data)) {
                    return;
                }
            }
            copy.keep().await;
        });
    }
}
