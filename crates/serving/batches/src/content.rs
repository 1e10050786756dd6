//! Writes what a file holds, and reads it: whole, or a line at a time.

use crate::pieces::{PIECE, Pieces};
use crate::shared::{DAY_US, Shared, database_fails, now};
use axum::body::Body;
use bytes::Bytes;
use engine::error::Error;
use futures_util::{StreamExt, stream};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Response};
use std::collections::VecDeque;
use std::sync::Arc;
use store::batches::{File, Id};
use tokio::runtime::Handle;
use tokio::sync::Mutex;

/// Pieces that a reader of lines keeps.
const KEPT: usize = 3;

/// A file that is being written. Dropping it has it purged.
pub(crate) struct Writer {
    shared: Arc<Shared>,
    /// What is known of it; its length is what was added so far.
    pub(crate) file: File,
    pending: Vec<u8>,
    pieces: u64,
    partner: u64,
    is_kept: bool,
}

impl Writer {
    pub(crate) async fn begin(shared: &Arc<Shared>, owner: Id, key_id: Id) -> Result<Self, Error> {
        let (id, created_at) = (shared.app.ids.next().0, now());
        let file = File { id, owner, key_id, created_at, expires_at: created_at + DAY_US, ..File::default() };
        shared.store.begin_file(&file).await.map_err(database_fails)?;
        Ok(Self { shared: shared.clone(), file, pending: Vec::new(), pieces: 0, partner: 0, is_kept: false })
    }

    pub(crate) async fn add(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        self.file.bytes += bytes.len() as u64;
        while !bytes.is_empty() {
            let (fitting, rest) = bytes.split_at(bytes.len().min(PIECE - self.pending.len()));
            self.pending.extend_from_slice(fitting);
            bytes = rest;
            if self.pending.len() == PIECE {
                self.flush().await?;
            }
        }
        Ok(())
    }

    /// Writes the last piece.
    pub(crate) async fn flush(&mut self) -> Result<(), Error> {
        if !self.pending.is_empty() {
            self.shared.pieces.put(self.file.id, self.pieces, &self.pending, &mut self.partner).await?;
            self.pieces += 1;
            self.pending.clear();
        }
        Ok(())
    }

    /// Leaves it to the caller to complete its row. Without that it ends after a day.
    pub(crate) fn keep(mut self) -> File {
        self.is_kept = true;
        self.file.clone()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let Some(runtime) = Handle::try_current().ok().filter(|_| !self.is_kept) else { return };
        let (shared, id) = (self.shared.clone(), self.file.id);
        runtime.spawn(async move {
            if shared.store.expire_file(id).await.is_ok() {
                shared.sweep.notify_one();
            }
        });
    }
}

/// The reply that has all of a file. One that cannot be read at all is an error, not a reply that breaks off.
pub(crate) async fn reply(pieces: &Arc<Pieces>, file: &File) -> Result<Response<Body>, Error> {
    let (pieces, id, count) = (pieces.clone(), file.id, file.bytes.div_ceil(PIECE as u64));
    let first = if count > 0 { pieces.get(id, 0).await? } else { Bytes::new() };
    let rest = stream::iter(1..count).then(move |number| {
        let pieces = pieces.clone();
        async move { pieces.get(id, number).await }
    });
    let mut response = Response::new(Body::from_stream(stream::iter([Ok(first)]).chain(rest)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_LENGTH, HeaderValue::from(file.bytes));
    Ok(response)
}

/// Reads parts of one file that lie near each other.
#[derive(Debug)]
pub(crate) struct Reader {
    pieces: Arc<Pieces>,
    file: Id,
    latest: Mutex<VecDeque<(u64, Bytes)>>,
}

impl Reader {
    pub(crate) fn new(pieces: Arc<Pieces>, file: Id) -> Self {
        Self { pieces, file, latest: Mutex::default() }
    }

    /// A copy of so many bytes, so that a line which waits keeps no piece.
    pub(crate) async fn read(&self, start: u64, bytes: u64) -> Result<Bytes, Error> {
        let length = usize::try_from(bytes).map_err(|_| Error::Internal)?;
        let (mut read, mut latest) = (Vec::with_capacity(length), self.latest.lock().await);
        while read.len() < length {
            let at = start + read.len() as u64;
            let (number, within) = (at / PIECE as u64, (at % PIECE as u64) as usize);
            let piece = match latest.iter().find(|(known, _)| *known == number) {
                Some((_, piece)) => piece.clone(),
                None => {
                    let piece = self.pieces.get(self.file, number).await?;
                    latest.push_front((number, piece.clone()));
                    latest.truncate(KEPT);
                    piece
                }
            };
            let part = piece.get(within..).filter(|part| !part.is_empty()).ok_or(Error::Internal)?;
            read.extend_from_slice(&part[..part.len().min(length - read.len())]);
        }
        Ok(read.into())
    }
}
