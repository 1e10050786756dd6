//! A request body that opens the gate itself. The HTTP/1 client asks for the first piece of the body in the same breath
//! in which it writes out the head, with a connection already in hand; an error there keeps the head from the wire. So
//! the clock is read at the last moment there is. Over HTTP/2 the head may be out before; the stream is then reset, and
//! no upstream acts on a request without its body.

use crate::gate::Gate;
use bytes::Bytes;
use dialects::Pieces;
use http_body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::task::JoinHandle;

/// The request came to the wire too late for its admission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too late for its admission")]
pub(super) struct TooLate;

/// The files of a form, as its last parts.
pub trait Files: std::fmt::Debug + Send + Sync {
    /// Their length.
    fn bytes(&self) -> u64;

    /// The next bytes from a place on. Blocks.
    ///
    /// # Errors
    /// Those of the disk.
    fn block_at(&self, at: u64) -> std::io::Result<Bytes>;
}

/// What is sent: bytes, and behind them the files of a form.
#[derive(Clone, Debug, Default)]
pub struct Payload {
    pub pieces: Pieces,
    pub upload: Option<Arc<dyn Files>>,
}

impl Payload {
    /// What of it is in memory, in one piece.
    pub(super) fn joined(&self) -> Bytes {
        self.pieces.joined()
    }
}

impl From<Pieces> for Payload {
    fn from(pieces: Pieces) -> Self {
        Self { pieces, upload: None }
    }
}

/// A body behind a gate.
pub(super) struct GatedBody {
    pieces: <Pieces as IntoIterator>::IntoIter,
    upload: Option<Arc<dyn Files>>,
    /// The next block of the files, while it is read.
    reading: Option<JoinHandle<std::io::Result<Bytes>>>,
    left: u64,
    /// Gone once the body went through it.
    gate: Option<Gate>,
}

type Cause = Box<dyn std::error::Error + Send + Sync>;

impl GatedBody {
    pub(super) fn new(Payload { pieces, upload }: Payload, gate: Gate) -> Self {
        let left = pieces.len() as u64 + upload.as_ref().map_or(0, |upload| upload.bytes());
        Self { left, pieces: pieces.into_iter(), upload, reading: None, gate: Some(gate) }
    }

    /// Its gate, until it went through.
    pub(super) fn gate(&self) -> Option<Gate> {
        self.gate.clone()
    }

    fn poll_upload(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Cause>> {
        let Some(upload) = self.upload.clone().filter(|_| self.left > 0) else { return Poll::Ready(Ok(None)) };
        let at = upload.bytes() - self.left;
        let reading = self.reading.get_or_insert_with(|| tokio::task::spawn_blocking(move || upload.block_at(at)));
        let block = ready!(Pin::new(reading).poll(cx));
        self.reading = None;
        Poll::Ready(Ok(Some(block??)))
    }
}

impl Body for GatedBody {
    type Data = Bytes;
    type Error = Cause;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Cause>>> {
        if self.gate.take().is_some_and(|gate| !gate.pass()) {
            (self.pieces, self.upload) = (Pieces::default().into_iter(), None);
            return Poll::Ready(Some(Err(TooLate.into())));
        }
        let piece = match self.pieces.next() {
            Some(piece) => Some(piece),
            None => ready!(self.poll_upload(cx))?,
        };
        self.left -= piece.as_ref().map_or(0, |piece| piece.len() as u64);
        Poll::Ready(piece.map(|piece| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.gate.is_none() && self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}
