//! A client socket that detects the HTTP version, and times out clients that stop reading or send nothing at first.
//!
//! Without these timeouts, an unread response would keep its permit indefinitely and a silent connection would keep its
//! slot. The HTTP library's own timer starts only once the version is known.

use super::headers::{HeaderRejection, is_bare_rejection};
use super::idle::ConnectionActivity;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::Sleep;

/// The HTTP/2 connection preface. Source: RFC 9113, 3.4.
const PREFACE: [u8; 24] = *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The timeouts for a client socket.
#[derive(Clone, Copy, Debug)]
pub(super) struct SocketTimeouts {
    /// The timeout for the first bytes, which reveal the HTTP version.
    pub(super) first_bytes: Duration,
    /// The timeout for a write to make progress.
    pub(super) write: Duration,
}

/// The supported HTTP versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    /// HTTP/1.x.
    Http1,
    /// HTTP/2 without TLS, by prior knowledge.
    Http2,
}

/// A socket with timeouts on its first bytes and on stalled writes.
pub(super) struct Socket {
    stream: TcpStream,
    timeouts: SocketTimeouts,
    /// The first bytes of the connection, which were read to detect the HTTP version and must be replayed to hyper.
    /// `first_bytes[replayed..filled]` is the part that hyper has not read yet.
    first_bytes: [u8; PREFACE.len()],
    filled: usize,
    replayed: usize,
    /// The write timer, which is created when a write blocks and cleared when it proceeds.
    write_timer: Option<Pin<Box<Sleep>>>,
    header_rejection: Arc<HeaderRejection>,
    /// The error response that is sent instead of hyper's bare 431 response for oversized headers, and the number of
    /// its bytes written so far.
    replacement: Option<(Vec<u8>, usize)>,
    /// The connection's idle tracker, which is marked as busy whenever bytes arrive. It is set only for HTTP/1.1.
    activity: Option<Arc<ConnectionActivity>>,
}

impl Socket {
    pub(super) fn new(stream: TcpStream, timeouts: SocketTimeouts, header_rejection: Arc<HeaderRejection>) -> Self {
        let first = [0; PREFACE.len()];
        Self {
            stream,
            timeouts,
            first_bytes: first,
            filled: 0,
            replayed: 0,
            write_timer: None,
            header_rejection,
            replacement: None,
            activity: None,
        }
    }

    /// Makes the socket mark `activity` as busy whenever bytes arrive. This is for HTTP/1.1, where incoming bytes
    /// always belong to a request.
    pub(super) fn report_reads_to(&mut self, activity: Arc<ConnectionActivity>) {
        self.activity = Some(activity);
    }

    /// Registers the socket with another runtime's reactor.
    pub(super) fn move_to(mut self, runtime: &Handle) -> io::Result<Self> {
        let stream = self.stream.into_std()?;
        let _there = runtime.enter();
        self.stream = TcpStream::from_std(stream)?;
        Ok(self)
    }

    /// Waits until the first bytes reveal the HTTP version.
    pub(super) async fn detect_version(&mut self) -> io::Result<Version> {
        tokio::time::timeout(self.timeouts.first_bytes, self.read_preface()).await?
    }

    async fn read_preface(&mut self) -> io::Result<Version> {
        while self.filled < PREFACE.len() {
            let read = self.stream.read(&mut self.first_bytes[self.filled..]).await?;
            self.filled += read;
            if read == 0 || !PREFACE.starts_with(&self.first_bytes[..self.filled]) {
                return Ok(Version::Http1);
            }
        }
        Ok(Version::Http2)
    }

    /// If `reply` is hyper's bare 431 response for oversized headers, writes the gateway's full error response instead
    /// and reports `reply` as written. Returns `None` if `reply` should be written normally.
    fn poll_write_replacement(&mut self, cx: &mut Context<'_>, reply: &[u8]) -> Option<Poll<io::Result<usize>>> {
        if self.replacement.is_none() && is_bare_rejection(reply) {
            self.replacement = Some((self.header_rejection.http_response(&self.first_bytes[..self.filled]), 0));
        }
        let (text, written) = self.replacement.as_mut()?;
        while *written < text.len() {
            match Pin::new(&mut self.stream).poll_write(cx, &text[*written..]) {
                Poll::Ready(Ok(more)) => *written += more,
                other => return Some(other),
            }
        }
        Some(Poll::Ready(Ok(reply.len())))
    }

    fn check_write_timeout<T>(&mut self, cx: &mut Context<'_>, outcome: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if outcome.is_ready() {
            self.write_timer = None;
            return outcome;
        }
        let stalled = self.write_timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(self.timeouts.write)));
        ready!(stalled.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }

    /// Reads into `buf`, starting with the bytes that HTTP version detection already consumed, and continuing with the
    /// TCP stream.
    fn poll_bytes(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.replayed == self.filled {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        }
        let length = buf.remaining().min(self.filled - self.replayed);
        buf.put_slice(&self.first_bytes[self.replayed..self.replayed + length]);
        self.replayed += length;
        // Also read what follows. hyper doubles its buffer if the headers arrive in pieces, and never shrinks it.
        match Pin::new(&mut self.stream).poll_read(cx, buf) {
            Poll::Ready(Err(broken)) => Poll::Ready(Err(broken)),
            Poll::Ready(Ok(())) | Poll::Pending => Poll::Ready(Ok(())),
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let outcome = self.poll_bytes(cx, buf);
        if let Some(activity) = &self.activity
            && buf.filled().len() > before
        {
            activity.set_busy();
        }
        outcome
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let replacement = self.poll_write_replacement(cx, buf);
        let outcome = replacement.unwrap_or_else(|| Pin::new(&mut self.stream).poll_write(cx, buf));
        self.check_write_timeout(cx, outcome)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let replacement = if let [reply] = bufs { self.poll_write_replacement(cx, reply) } else { None };
        let outcome = replacement.unwrap_or_else(|| Pin::new(&mut self.stream).poll_write_vectored(cx, bufs));
        self.check_write_timeout(cx, outcome)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_flush(cx);
        self.check_write_timeout(cx, outcome)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.replacement.is_some() {
            // Closing with unread headers would reset the connection and lose the response.
            let mut rest = vec![0; 64 << 10];
            while self.stream.try_read(&mut rest).is_ok_and(|read| read > 0) {}
        }
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
