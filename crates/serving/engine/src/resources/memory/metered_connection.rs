//! The connection beneath a WebSocket to a client or a provider. It counts the bytes of each incoming message against
//! the API key's memory budget.

use super::BufferReservation;
use crate::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A connection whose incoming bytes count against the memory budget.
#[derive(Debug)]
pub struct MeteredConnection<T> {
    /// The underlying connection, whose bytes are not counted.
    pub io: T,
    /// The reservation for the socket's read buffer.
    pub memory: BufferReservation,
    /// The error to report to the client if reading stopped because the memory budget was exhausted. Otherwise `None`.
    pub rejection: Option<Error>,
}

impl<T> MeteredConnection<T> {
    /// Wraps the connection `io`.
    pub fn new(io: T, memory: BufferReservation) -> Self {
        Self { io, memory, rejection: None }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for MeteredConnection<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, into))?;
        self.rejection = self.memory.add(into.filled().len() - before).err();
        Poll::Ready(if self.rejection.is_some() { Err(io::ErrorKind::OutOfMemory.into()) } else { Ok(()) })
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for MeteredConnection<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
