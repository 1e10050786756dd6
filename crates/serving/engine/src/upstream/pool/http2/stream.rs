//! One request and its response on an HTTP/2 connection.

use super::Http2;
use crate::routing::{CallFailure, FailureKind, UnprocessedReason};
use crate::upstream::UpstreamResponse;
use crate::upstream::pool::Connection;
use crate::upstream::pool::dialer::Endpoint;
use crate::upstream::send_gate::SendGate;
use bytes::Bytes;
use h2::{Reason, RecvStream, SendStream};
use http::header::{CONNECTION, CONTENT_LENGTH, TE, TRANSFER_ENCODING, UPGRADE};
use http::request::Parts;
use http::uri::Scheme;
use http::{HeaderName, Method, Request, Uri, Version};
use http_body::{Body, Frame, SizeHint};
use std::future::poll_fn;
use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use tokio::time::Instant;

/// The number of request body bytes that can be queued on an HTTP/2 stream before the upload pauses to wait for flow
/// control capacity. Most requests are smaller and are sent together with their headers.
const UPLOAD_AHEAD_BYTES: usize = 1 << 20;

/// Headers that HTTP/2 forbids (RFC 9113, section 8.2.2).
const CONNECTION_HEADERS: [HeaderName; 6] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// Sends a request on the HTTP/2 stream that `reservation` holds, and waits for the response headers.
pub(in crate::upstream::pool) async fn send(
    shared: Arc<Http2>,
    reservation: Connection,
    request: Request<reqwest::Body>,
    gate: Option<SendGate>,
) -> Result<UpstreamResponse, CallFailure> {
    let was_idle =
        shared.was_used.swap(true, Ordering::Relaxed) && shared.liveness.streams.load(Ordering::Relaxed) == 1;
    let reused_at = was_idle.then(Instant::now);
    let (head, body) = request.into_parts();
    let head = http2_head(head, &body, reservation.origin.endpoint()).map_err(CallFailure::connect)?;
    let is_empty = body.is_end_stream();
    let (mut response, stream) = shared
        .sender
        .clone()
        .send_request(head, is_empty)
        .map_err(|error| CallFailure::new(FailureKind::Unprocessed(UnprocessedReason::ConnectionClosing), error))?;
    let mut upload = Upload { pending: (!is_empty).then_some((body, stream)), queued_bytes: 0 };
    let outcome = poll_fn(|cx| {
        upload.drive(cx);
        Pin::new(&mut response).poll(cx)
    })
    .await;
    match outcome {
        Ok(response) => {
            let length = response.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
            Ok(response.map(|stream| {
                let remaining_bytes = if stream.is_end_stream() { Some(0) } else { length };
                let reservation = Some(reservation);
                reqwest::Body::wrap(ResponseBody { stream, upload, remaining_bytes, shared, gate, reservation })
            }))
        }
        Err(error) => {
            let if_closed = reused_at.map(|sent| reservation.origin.classify_close(sent.elapsed()));
            let kind = classify(&error, if_closed.unwrap_or(FailureKind::Broken));
            let is_duplicate = kind == FailureKind::Broken && shared.is_failure_excluded(&error);
            let mut failure = CallFailure::new(kind, error);
            failure.is_duplicate = is_duplicate;
            Err(failure)
        }
    }
}

fn http2_head(
    mut head: Parts,
    body: &reqwest::Body,
    endpoint: &Endpoint,
) -> Result<Request<()>, http::uri::InvalidUriParts> {
    let mut uri = std::mem::take(&mut head.uri).into_parts();
    uri.scheme = Some(Scheme::HTTPS);
    uri.authority = Some(endpoint.authority.clone());
    head.uri = Uri::from_parts(uri)?;
    head.version = Version::HTTP_2;
    for name in &CONNECTION_HEADERS {
        head.headers.remove(name);
    }
    let has_payload = matches!(head.method, Method::POST | Method::PUT | Method::PATCH);
    if let Some(length) = body.size_hint().exact().filter(|&length| length > 0 || has_payload) {
        head.headers.entry(CONTENT_LENGTH).or_insert(length.into());
    }
    Ok(Request::from_parts(head, ()))
}

/// Classifies an HTTP/2 error that occurred before the response headers, to determine whether the server may have
/// processed the request (RFC 9113, section 8.7). Returns `if_closed` if the connection closed without a GOAWAY.
fn classify(error: &h2::Error, if_closed: FailureKind) -> FailureKind {
    let is_close = error.get_io().is_some_and(|error| {
        matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof)
    });
    // h2 passes a GOAWAY only to streams above its last stream ID. The others continue, or fail with an I/O error.
    if error.is_remote() && error.is_go_away() {
        FailureKind::Unprocessed(UnprocessedReason::ConnectionClosing)
    } else if error.is_remote() && error.reason() == Some(Reason::REFUSED_STREAM) {
        FailureKind::Unprocessed(UnprocessedReason::StreamRefused)
    } else if is_close {
        if_closed
    } else {
        FailureKind::Broken
    }
}

/// The part of a request body that is still to be sent.
struct Upload {
    pending: Option<(reqwest::Body, SendStream<Bytes>)>,
    /// The number of request body bytes that have been passed to h2 since the upload last waited for flow control
    /// capacity.
    queued_bytes: usize,
}

impl Upload {
    /// Sends as much of the request body as flow control currently allows. Errors are ignored here, because a failed
    /// upload resets the stream, and the response then reports the error.
    fn drive(&mut self, cx: &mut Context<'_>) {
        if self.poll_send(cx).is_ready() {
            self.pending = None;
        }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        let Some((body, stream)) = &mut self.pending else { return Poll::Ready(Ok(())) };
        loop {
            if self.queued_bytes >= UPLOAD_AHEAD_BYTES {
                // h2 grants this byte only after all that is queued fits into the window.
                stream.reserve_capacity(1);
                while stream.capacity() == 0 {
                    let Some(granted) = ready!(stream.poll_capacity(cx)) else { return Poll::Ready(Ok(())) };
                    granted?;
                }
                self.queued_bytes = 0;
            }
            match ready!(Pin::new(&mut *body).poll_frame(cx)) {
                Some(Ok(frame)) => {
                    let chunk = frame.into_data().unwrap_or_default();
                    self.queued_bytes += chunk.len();
                    if body.is_end_stream() {
                        return Poll::Ready(stream.send_data(chunk, true));
                    }
                    if !chunk.is_empty() {
                        stream.send_data(chunk, false)?;
                    }
                }
                Some(Err(_)) => {
                    stream.send_reset(Reason::INTERNAL_ERROR);
                    return Poll::Ready(Ok(()));
                }
                None => return Poll::Ready(stream.send_data(Bytes::new(), true)),
            }
        }
    }
}

/// An HTTP/2 response body. It releases flow control capacity as it is read, so the server can send data only as fast
/// as the reader consumes it.
struct ResponseBody {
    stream: RecvStream,
    upload: Upload,
    remaining_bytes: Option<u64>,
    shared: Arc<Http2>,
    gate: Option<SendGate>,
    /// The reservation of this response's stream on the connection. It is dropped last, so that the stream is closed
    /// before another request can take its place.
    reservation: Option<Connection>,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let this = self.get_mut();
        this.upload.drive(cx);
        Poll::Ready(match ready!(this.stream.poll_data(cx)) {
            Some(Ok(chunk)) => {
                let _ = this.stream.flow_control().release_capacity(chunk.len());
                this.remaining_bytes = this.remaining_bytes.map(|bytes| bytes.saturating_sub(chunk.len() as u64));
                Some(Ok(Frame::data(chunk)))
            }
            Some(Err(error)) if error.is_reset() && error.reason() == Some(Reason::NO_ERROR) => {
                // A server that responds early uses this to stop the upload (RFC 9113, section 8.1).
                this.remaining_bytes.is_some_and(|bytes| bytes > 0).then_some(Err(error))
            }
            Some(Err(error)) => {
                if let Some(gate) = this.gate.take().filter(|_| this.shared.is_failure_excluded(&error)) {
                    gate.exclude_failure();
                }
                Some(Err(error))
            }
            None => {
                if this.upload.pending.is_none() {
                    this.reservation = None;
                }
                None
            }
        })
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining_bytes.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}
