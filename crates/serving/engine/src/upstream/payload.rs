//! The body of an upstream request: bytes in memory, followed by the files of a form.

use bytes::Bytes;
use dialects::SegmentedBytes;
use http_body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::task::JoinHandle;

/// A source for the uploaded files of a multipart form. The files come last in the upstream request body, and are read
/// block by block while it is sent.
pub trait Files: std::fmt::Debug + Send + Sync {
    /// Returns the total size of the uploaded files, in bytes.
    fn bytes(&self) -> u64;

    /// Reads a block of the uploaded files, starting at the byte offset `at`. This function does blocking I/O.
    fn block_at(&self, at: u64) -> std::io::Result<Bytes>;
}

/// An upstream request body: bytes in memory, followed by the files of a form.
#[derive(Clone, Debug, Default)]
pub struct Payload {
    pub segments: SegmentedBytes,
    pub upload: Option<Arc<dyn Files>>,
}

impl Payload {
    /// Returns the in-memory part as one buffer.
    pub(super) fn to_bytes(&self) -> Bytes {
        self.segments.to_bytes()
    }
}

impl From<SegmentedBytes> for Payload {
    fn from(pieces: SegmentedBytes) -> Self {
        Self { segments: pieces, upload: None }
    }
}

/// An HTTP body that streams a [`Payload`]: first its in-memory bytes, then its uploaded files.
pub(super) struct PayloadBody {
    segments: <SegmentedBytes as IntoIterator>::IntoIter,
    upload: Option<Arc<dyn Files>>,
    /// The task that is reading the next block of the files.
    reading: Option<JoinHandle<std::io::Result<Bytes>>>,
    remaining_bytes: u64,
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

impl PayloadBody {
    pub(super) fn new(Payload { segments: pieces, upload }: Payload) -> Self {
        let left = pieces.len() as u64 + upload.as_ref().map_or(0, |upload| upload.bytes());
        Self { remaining_bytes: left, segments: pieces.into_iter(), upload, reading: None }
    }

    fn poll_upload(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, BoxError>> {
        let Some(upload) = self.upload.clone().filter(|_| self.remaining_bytes > 0) else {
            return Poll::Ready(Ok(None));
        };
        let at = upload.bytes() - self.remaining_bytes;
        let reading = self.reading.get_or_insert_with(|| tokio::task::spawn_blocking(move || upload.block_at(at)));
        let block = ready!(Pin::new(reading).poll(cx));
        self.reading = None;
        Poll::Ready(Ok(Some(block??)))
    }
}

impl Body for PayloadBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let piece = match self.segments.next() {
            Some(piece) => Some(piece),
            None => ready!(self.poll_upload(cx))?,
        };
        self.remaining_bytes -= piece.as_ref().map_or(0, |piece| piece.len() as u64);
        Poll::Ready(piece.map(|piece| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.remaining_bytes == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining_bytes)
    }
}
