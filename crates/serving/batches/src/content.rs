//! Writes file contents, and reads them either completely or one line at a time.

use crate::chunk_store::{CHUNK_BYTES, ChunkStore};
use crate::context::{BatchContext, database_error, now};
use axum::body::Body;
use base::clock::DAY_US;
use bytes::Bytes;
use dialects::files::{SNIFF_BYTES, detect_media_type};
use engine::error::Error;
use futures_util::{StreamExt, stream};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Response};
use ledger::model::KeyId;
use std::collections::VecDeque;
use std::sync::Arc;
use store::batches::{File, Id};
use tokio::runtime::Handle;
use tokio::sync::Mutex;

/// The number of chunks that a [`Reader`] caches.
const CACHED_CHUNKS: usize = 3;

/// A writer that stores a file in chunks. If it is dropped without calling `persist`, the file is deleted.
pub(crate) struct Writer {
    shared: Arc<BatchContext>,
    /// The metadata of the file. Its size is the number of bytes added so far.
    pub(crate) file: File,
    /// The first bytes that were added.
    head: Vec<u8>,
    pending: Vec<u8>,
    chunk_count: u64,
    partner_node: u64,
    is_persisted: bool,
}

impl Writer {
    pub(crate) async fn create(shared: &Arc<BatchContext>, owner: Id, key_id: KeyId) -> Result<Self, Error> {
        let id = shared.app.request_ids.next().0;
        let created_at = now();
        let file = File { id, owner, key_id, created_at, expires_at: created_at + DAY_US, ..File::default() };
        shared.store.register_file(&file).await.map_err(database_error)?;
        let mut writer = Self::resume(shared, file);
        writer.is_persisted = false;
        Ok(writer)
    }

    /// Creates a writer that appends to the stored `file`, whose size must be a multiple of the chunk size. This writer
    /// never deletes the file.
    pub(crate) fn resume(shared: &Arc<BatchContext>, file: File) -> Self {
        Self {
            shared: shared.clone(),
            chunk_count: file.bytes / CHUNK_BYTES as u64,
            file,
            head: Vec::new(),
            pending: Vec::new(),
            partner_node: 0,
            is_persisted: true,
        }
    }

    /// Returns the media type of a file that this writer has written from its start.
    pub(crate) fn detect_media_type(&self, declared: Option<&str>) -> String {
        detect_media_type(declared, &self.head)
    }

    pub(crate) async fn add(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        self.file.bytes += bytes.len() as u64;
        self.head.extend(bytes.iter().take(SNIFF_BYTES - self.head.len()));
        while !bytes.is_empty() {
            let (fitting, rest) = bytes.split_at(bytes.len().min(CHUNK_BYTES - self.pending.len()));
            self.pending.extend_from_slice(fitting);
            bytes = rest;
            if self.pending.len() == CHUNK_BYTES {
                self.flush().await?;
            }
        }
        Ok(())
    }

    /// Writes the buffered data as a chunk.
    pub(crate) async fn flush(&mut self) -> Result<(), Error> {
        if !self.pending.is_empty() {
            self.shared.chunks.put(self.file.id, self.chunk_count, &self.pending, &mut self.partner_node).await?;
            self.chunk_count += 1;
            self.pending.clear();
        }
        Ok(())
    }

    /// Consumes the writer without deleting its file, and returns the file's metadata. The caller must then mark the
    /// file as complete in the database. Otherwise the file expires after a day.
    pub(crate) fn persist(mut self) -> File {
        self.is_persisted = true;
        self.file.clone()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let Some(runtime) = Handle::try_current().ok().filter(|_| !self.is_persisted) else { return };
        let shared = self.shared.clone();
        let id = self.file.id;
        runtime.spawn(async move {
            if shared.store.expire_file(id).await.is_ok() {
                shared.sweep.notify_one();
            }
        });
    }
}

/// Returns a response that streams a whole file.
///
/// The first chunk is read in advance, so that an unreadable file produces an error instead of a truncated response.
pub(crate) async fn download_response(chunk_store: &Arc<ChunkStore>, file: &File) -> Result<Response<Body>, Error> {
    let chunk_store = chunk_store.clone();
    let id = file.id;
    let count = file.bytes.div_ceil(CHUNK_BYTES as u64);
    let first = if count > 0 { chunk_store.get(id, 0).await? } else { Bytes::new() };
    let rest = stream::iter(1..count).then(move |number| {
        let chunk_store = chunk_store.clone();
        async move { chunk_store.get(id, number).await }
    });
    let mut response = Response::new(Body::from_stream(stream::iter([Ok(first)]).chain(rest)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_LENGTH, HeaderValue::from(file.bytes));
    Ok(response)
}

/// A reader for byte ranges of one stored file. It caches the most recently read chunks, so reading nearby ranges is
/// cheap.
#[derive(Debug)]
pub(crate) struct Reader {
    chunks: Arc<ChunkStore>,
    file: Id,
    cache: Mutex<VecDeque<(u64, Bytes)>>,
}

impl Reader {
    pub(crate) fn new(chunk_store: Arc<ChunkStore>, file: Id) -> Self {
        Self { chunks: chunk_store, file, cache: Mutex::default() }
    }

    /// Reads `bytes` bytes from the offset `start`. The data is copied to a new buffer, so that a batch request that
    /// waits for a long time does not keep a whole chunk in memory.
    pub(crate) async fn read(&self, start: u64, bytes: u64) -> Result<Bytes, Error> {
        let length = usize::try_from(bytes).map_err(|_| Error::Internal)?;
        let mut read = Vec::with_capacity(length);
        let mut latest = self.cache.lock().await;
        while read.len() < length {
            let at = start + read.len() as u64;
            let number = at / CHUNK_BYTES as u64;
            let within = (at % CHUNK_BYTES as u64) as usize;
            let chunk = match latest.iter().find(|(known, _)| *known == number) {
                Some((_, chunk)) => chunk.clone(),
                None => {
                    let chunk = self.chunks.get(self.file, number).await?;
                    latest.push_front((number, chunk.clone()));
                    latest.truncate(CACHED_CHUNKS);
                    chunk
                }
            };
            let part = chunk.get(within..).filter(|part| !part.is_empty()).ok_or(Error::Internal)?;
            read.extend_from_slice(&part[..part.len().min(length - read.len())]);
        }
        Ok(read.into())
    }
}
