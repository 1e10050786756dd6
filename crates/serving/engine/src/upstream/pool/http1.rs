//! An HTTP/1.1 connection that is driven by the request that uses it, not by a separate task.
//!
//! The request head is therefore written in the same poll in which the request's admission was last checked.

use super::dialer::Socket;
use super::origin::Transport;
use super::{Connection, poll_now};
use crate::resources::core_runtimes;
use crate::routing::{CallFailure, FailureKind, UnprocessedReason};
use crate::upstream::UpstreamResponse;
use bytes::Bytes;
use http::Request;
use http::header::HOST;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use std::error::Error;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum age at which an unused HTTP/1.1 connection counts as new. Servers do not close new connections for being
/// idle, so a close before this age is treated as a real failure.
///
/// The time is measured locally, from the end of the handshake.
const NEW_CONNECTION_AGE_MAX: Duration = Duration::from_millis(500);

pub(super) struct Http1 {
    sender: http1::SendRequest<reqwest::Body>,
    /// The future that performs the connection's I/O, or `None` once the connection is closed.
    driver: Option<http1::Connection<TokioIo<Box<dyn Socket>>, reqwest::Body>>,
    /// The index of the per-core runtime that opened the connection, and whose I/O reactor the socket is registered
    /// with.
    core: usize,
    opened: Instant,
    idle_since: Instant,
    was_used: bool,
}

impl Http1 {
    pub(super) async fn handshake(socket: Box<dyn Socket>) -> io::Result<Box<Self>> {
        let (sender, driver) = http1::handshake(TokioIo::new(socket)).await.map_err(io::Error::other)?;
        let now = Instant::now();
        Ok(Box::new(Self {
            sender,
            driver: Some(driver),
            core: core_runtimes::current_core(),
            opened: now,
            idle_since: now,
            was_used: false,
        }))
    }

    /// Returns whether the connection can take a new request, because it is open and its previous request and response
    /// are complete.
    pub(super) fn is_ready(&mut self) -> bool {
        poll_now(|cx| {
            self.drive(cx);
            Poll::Ready(())
        });
        self.driver.is_some() && self.sender.is_ready()
    }

    /// Returns whether the connection was just opened and has carried no request.
    pub(super) fn is_new(&self) -> bool {
        !self.was_used && self.opened.elapsed() < NEW_CONNECTION_AGE_MAX
    }

    pub(super) fn core(&self) -> usize {
        self.core
    }

    pub(super) fn mark_idle(&mut self) {
        self.idle_since = Instant::now();
    }

    pub(super) fn idle_time(&self) -> Duration {
        self.idle_since.elapsed()
    }

    /// Polls the connection once to make progress on its I/O, and marks it as closed if it has ended. Errors are
    /// ignored here, because hyper also reports them through the response or its body.
    fn drive(&mut self, cx: &mut Context<'_>) {
        if self.driver.as_mut().is_some_and(|driver| Pin::new(driver).poll(cx).is_ready()) {
            self.driver = None;
        }
    }
}

fn transport(connection: &mut Connection) -> &mut Http1 {
    match &mut connection.transport {
        Some(Transport::Http1(transport)) => transport,
        _ => unreachable!("only HTTP/1.1 connections are passed to this module"),
    }
}

/// Sends a request on an HTTP/1.1 connection and waits for the response headers.
pub(super) async fn send(
    mut connection: Connection,
    mut request: Request<reqwest::Body>,
) -> Result<UpstreamResponse, CallFailure> {
    request.headers_mut().entry(HOST).or_insert_with(|| connection.origin.endpoint().host_header.clone());
    let http1 = transport(&mut connection);
    let reused_at = (!http1.is_new()).then(Instant::now);
    http1.was_used = true;
    let outcome = {
        let mut response = pin!(http1.sender.try_send_request(request));
        // Yielding to the cooperative budget would delay the write beyond the admission check.
        tokio::task::unconstrained(poll_fn(|cx| {
            http1.drive(cx);
            response.as_mut().poll(cx)
        }))
        .await
    };
    match outcome {
        Ok(response) => {
            Ok(response.map(|body| reqwest::Body::wrap(ResponseBody { body, connection: Some(connection) })))
        }
        Err(mut error) => {
            let was_written = error.take_message().is_none();
            let error = error.into_error();
            let kind = match reused_at {
                _ if !was_written => FailureKind::Unprocessed(UnprocessedReason::ConnectionClosing),
                Some(sent) if is_close(&error) => connection.origin.classify_close(sent.elapsed()),
                _ => FailureKind::Broken,
            };
            Err(CallFailure::new(kind, error))
        }
    }
}

/// Returns whether the server closed the connection without responding.
fn is_close(error: &hyper::Error) -> bool {
    let socket_error = error.source().and_then(|cause| cause.downcast_ref::<io::Error>()).map(io::Error::kind);
    error.is_incomplete_message()
        || error.is_closed()
        || matches!(socket_error, Some(ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof))
}

/// An HTTP/1.1 response body that performs its connection's I/O while it is polled, and returns the connection to the
/// pool when it ends.
struct ResponseBody {
    /// The response body from hyper. This field is declared before `connection` so that it is dropped first, which
    /// makes hyper either finish reading an abandoned body or close the connection.
    body: Incoming,
    connection: Option<Connection>,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let this = self.get_mut();
        let mut frame = Pin::new(&mut this.body).poll_frame(cx);
        if let (Poll::Pending, Some(connection)) = (&frame, &mut this.connection) {
            transport(connection).drive(cx);
            frame = Pin::new(&mut this.body).poll_frame(cx);
        }
        if matches!(frame, Poll::Ready(None | Some(Err(_)))) {
            this.connection = None;
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
