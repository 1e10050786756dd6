//! Reads multipart forms with files.
//!
//! The form's fields become a JSON object, like the body of any other request. The files are streamed to disk, already
//! encoded as the parts that the provider will receive. They are stored in an unnamed temporary file that disappears
//! with the request.

use super::{BodyLimits, audio_duration, chunk_deadline, collect, reject_compressed};
use crate::error::Error;
use crate::request::context::RequestContext;
use crate::resources::memory::MemoryReservation;
use crate::upstream::Files;
use axum::body::Body;
use bytes::Bytes;
use dialects::Route;
use dialects::endpoints::{Attachments, EndpointKind, RequestEncoding, Unit, form_fields};
use futures_util::Stream;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use http_body_util::BodyExt;
use ledger::model::KeyId;
use multer::{Field, Multipart};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::time::Instant;

/// The block size for disk reads and writes.
const BLOCK_BYTES: usize = 256 << 10;

/// The maximum number of parts in a multipart form. The total size of the non-file fields is limited separately by
/// `FIELDS_BYTES_MAX`.
const PARTS_MAX: usize = 256;
const FIELDS_BYTES_MAX: usize = 1 << 20;

/// The maximum number of received body bytes that the multipart parser has not processed yet. Without this limit, the
/// parser would buffer an entire body that contains no multipart boundary.
const UNPARSED_MAX: usize = 8 << 20;

/// The uploaded files of a form.
#[derive(Debug)]
pub struct Upload {
    file: File,
    bytes: u64,
    boundary: String,
    /// The properties of the files that are needed to calculate the cost.
    pub attachments: Attachments,
    /// A hash of the files' names, media types and contents.
    pub digest: [u8; 32],
    _reservation: MemoryReservation,
}

impl Upload {
    /// Returns the `Content-Type` of the form that is sent to the provider.
    pub fn content_type(&self) -> HeaderValue {
        HeaderValue::try_from(format!("multipart/form-data; boundary={}", self.boundary))
            .expect("a boundary is hexadecimal")
    }

    /// Encodes the fields of a JSON object as the form parts that precede the files.
    pub fn encode_fields(&self, object: &[u8]) -> Bytes {
        let part = |(name, value): (String, String)| {
            format!(
                "--{}\r\nContent-Disposition: form-data; name=\"{}\"\r\n\r\n{value}\r\n",
                self.boundary,
                sanitize_name(&name)
            )
        };
        form_fields(object).into_iter().map(part).collect::<String>().into()
    }
}

impl Files for Upload {
    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn block_at(&self, at: u64) -> io::Result<Bytes> {
        let mut block = vec![0; usize::try_from(self.bytes - at).unwrap_or(BLOCK_BYTES).min(BLOCK_BYTES)];
        self.file.read_exact_at(&mut block, at)?;
        Ok(block.into())
    }
}

/// Reads the whole request body. For a multipart form on a route that accepts forms, returns the fields as JSON and the
/// uploaded files. Any other body is read with [`collect`] and returned with `None` for the files.
///
/// # Errors
/// Returns the errors of [`collect`], [`Error::Invalid`] if the form is malformed, and [`Error::UploadWriteFailed`] if
/// writing to disk fails.
pub async fn collect_body_or_form(
    limits: &BodyLimits,
    (route, headers): (&Route, &HeaderMap),
    body: Body,
    context: &mut RequestContext,
) -> Result<(Bytes, Option<Arc<Upload>>), Error> {
    let kind = route.kind.filter(|kind| kind.encoding == RequestEncoding::Form && context.body.is_none());
    let boundary = kind.and_then(|_| multer::parse_boundary(headers.get(CONTENT_TYPE)?.to_str().ok()?).ok());
    let Some((kind, boundary)) = kind.zip(boundary) else {
        return Ok((collect(limits, headers, body, context).await?, None));
    };
    reject_compressed(headers)?;
    let content_length = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    if content_length.is_some_and(|length| length > limits.upload_bytes_max) {
        return Err(Error::BodyTooLarge { limit: limits.upload_bytes_max });
    }
    let started_us = base::clock::boot_us();
    let key = context.caller.as_ref().map(|caller| caller.key_id()).unwrap_or_default();
    let read = Box::pin(read(limits, (kind, key), body, boundary)).await;
    context.external_us += base::clock::boot_us().saturating_sub(started_us);
    read.map(|(fields, upload)| (fields, Some(Arc::new(upload))))
}

async fn read(
    limits: &BodyLimits,
    (kind, key): (&EndpointKind, KeyId),
    body: Body,
    boundary: String,
) -> Result<(Bytes, Upload), Error> {
    let unparsed = Arc::new(AtomicUsize::new(0));
    let mut form = Multipart::new(chunks(limits, limits.upload_bytes_max, body, unparsed.clone()), boundary);
    let mut spool = Spool::create(limits, key).await?;
    let mut members = Vec::new();
    let mut remaining_bytes = FIELDS_BYTES_MAX;
    while let Some(mut field) = form.next_field().await.map_err(multipart_error)? {
        let name = field.name().unwrap_or_default().to_owned();
        let is_file = field.file_name().is_some();
        remaining_bytes = remaining_bytes
            .checked_sub(name.len())
            .filter(|_| members.len() < PARTS_MAX)
            .ok_or_else(too_many_fields)?;
        let mut text = Vec::new();
        if is_file {
            spool.start_file(&field);
        }
        while let Some(chunk) = field.chunk().await.map_err(multipart_error)? {
            unparsed.store(0, Ordering::Relaxed);
            if is_file {
                spool.add(&chunk).await?;
            } else {
                remaining_bytes = remaining_bytes.checked_sub(chunk.len()).ok_or_else(too_many_fields)?;
                text.extend_from_slice(&chunk);
            }
        }
        let value = match is_file {
            true => spool.end_file(),
            false => Value::from(String::from_utf8_lossy(&text)).to_string(),
        };
        members.push(format!("{}:{value}", Value::from(name)));
    }
    let fields = limits.memory.track_body(key, format!("{{{}}}", members.join(",")).into())?;
    Ok((fields, spool.finish(kind.unit == Unit::Second).await?))
}

/// Returns a request body of up to `limit` bytes as a stream of chunks, for incremental processing. The stream adds the
/// size of each chunk to `unparsed`, and fails once that counter exceeds `UNPARSED_MAX`. The consumer must reset the
/// counter to 0 whenever it has processed data.
///
/// # Errors
/// Returns [`Error::BodyTooLarge`] if `Content-Length` exceeds the limit, and [`Error::Invalid`] if the body is
/// compressed.
pub fn stream_large_body(
    limits: &BodyLimits,
    limit: usize,
    (headers, body): (&HeaderMap, Body),
    unparsed: Arc<AtomicUsize>,
) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<>, Error> {
    reject_compressed(headers)?;
    let content_length = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    if content_length.is_some_and(|length| length > limit) {
        return Err(Error::BodyTooLarge { limit });
    }
    Ok(chunks(limits, limit, body, unparsed))
}

/// Streams the chunks of a body while enforcing the size and time limits.
fn chunks(
    limits: &BodyLimits,
    limit: usize,
    body: Body,
    unparsed: Arc<AtomicUsize>,
) -> impl Stream<Item = Result<Bytes, Error>> + use<> {
    let started_at = Instant::now();
    let time_max = limits.idle_timeout;
    futures_util::stream::try_unfold((body, 0, unparsed), move |(mut body, received_bytes, unparsed)| async move {
        // Yield, because the parser consumes all available chunks before it returns anything.
        tokio::task::yield_now().await;
        let frame =
            tokio::time::timeout_at(chunk_deadline(started_at, time_max, received_bytes as u64), body.frame()).await;
        let Some(frame) = frame.map_err(|_| Error::BodyTimeout)? else { return Ok(None) };
        let data = frame.map_err(|_| Error::BodyInterrupted)?.into_data().unwrap_or_default();
        let received_bytes = received_bytes + data.len();
        if received_bytes > limit {
            return Err(Error::BodyTooLarge { limit });
        }
        if unparsed.fetch_add(data.len(), Ordering::Relaxed) > UNPARSED_MAX {
            return Err(invalid_form_error());
        }
        Ok(Some((data, (body, received_bytes, unparsed))))
    })
}

/// Converts a multipart parser error into a request error.
pub fn multipart_error(cause: multer::Error) -> Error {
    match cause {
        multer::Error::StreamReadFailed(cause) => {
            cause.downcast::<Error>().map_or(Error::BodyInterrupted, |error| *error)
        }
        _ => invalid_form_error(),
    }
}

fn invalid_form_error() -> Error {
    Error::invalid(
        "Content-Type",
        "The request body is not valid multipart/form-data. Check that it is complete and uses the boundary given \
         in the Content-Type header.",
    )
}

fn too_many_fields() -> Error {
    let message = format!(
        "A multipart form can have at most {PARTS_MAX} parts and {} bytes of non-file fields.",
        base::format::count(FIELDS_BYTES_MAX as u64)
    );
    Error::Invalid { message, param: None }
}

/// Replaces quotes, backslashes and control characters in a form field name with `_`, so that the name is safe in a
/// `Content-Disposition` header.
fn sanitize_name(name: &str) -> String {
    name.replace(|character: char| character.is_control() || matches!(character, '"' | '\\'), "_")
}

/// A writer that spools uploaded files to disk.
struct Spool {
    /// The temporary file and the running hash of the upload. It is `None` while a disk write has taken them.
    disk: Option<(File, Sha256)>,
    /// The buffered bytes that have not been written to disk yet. The `contents` field lists the ranges of this buffer
    /// that are included in the upload's hash, which are everything except the multipart boundaries.
    pending: Vec<u8>,
    contents: Vec<Range<usize>>,
    written: u64,
    files: Vec<Range<u64>>,
    boundary: String,
    reservation: MemoryReservation,
}

impl Spool {
    async fn create(limits: &BodyLimits, key: KeyId) -> Result<Self, Error> {
        let folder = limits.upload_dir.clone();
        let file = run_blocking_io(move || tempfile::tempfile_in(folder)).await?;
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|_| Error::Internal)?;
        Ok(Self {
            disk: Some((file, Sha256::new())),
            pending: Vec::new(),
            contents: Vec::new(),
            written: 0,
            files: Vec::new(),
            boundary: hex::encode(random),
            reservation: limits.disk.acquire(key, 0)?,
        })
    }

    fn length(&self) -> u64 {
        self.written + self.pending.len() as u64
    }

    /// Starts a file part.
    ///
    /// Providers detect a file's format from its extension. The rest of the file name could identify a user, so it is
    /// not forwarded.
    fn start_file(&mut self, field: &Field<'_>) {
        let extension = field.file_name().and_then(|name| name.rsplit_once('.')).map(|(_, extension)| extension);
        let extension = extension
            .filter(|extension| extension.len() <= 8 && extension.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        let name = extension.map_or_else(|| "upload".to_owned(), |extension| format!("upload.{extension}"));
        let media_type = field.content_type().map_or("application/octet-stream", |media_type| media_type.essence_str());
        self.pending.extend(format!("--{}\r\n", self.boundary).bytes());
        let field = sanitize_name(field.name().unwrap_or_default());
        self.append_hashed(format!("Content-Disposition: form-data; name=\"{field}\"; filename=\"{name}\"\r\nContent-Type: {media_type}\r\n\r\n").as_bytes());
        self.files.push(self.length()..self.length());
    }

    fn append_hashed(&mut self, content: &[u8]) {
        self.contents.push(self.pending.len()..self.pending.len() + content.len());
        self.pending.extend_from_slice(content);
    }

    async fn add(&mut self, chunk: &[u8]) -> Result<(), Error> {
        self.append_hashed(chunk);
        if self.pending.len() >= BLOCK_BYTES { self.write().await } else { Ok(()) }
    }

    /// Finishes a file part. Returns the placeholder `{"bytes":SIZE}`, which represents the file in the JSON object of
    /// the form's fields.
    fn end_file(&mut self) -> String {
        let end = self.length();
        self.pending.extend_from_slice(b"\r\n");
        let bytes = self.files.last_mut().map_or(0, |file| {
            file.end = end;
            end - file.start
        });
        format!("{{\"bytes\":{bytes}}}")
    }

    async fn write(&mut self) -> Result<(), Error> {
        self.reservation.grow(self.pending.len())?;
        self.written = self.length();
        let pending = std::mem::take(&mut self.pending);
        let contents = std::mem::take(&mut self.contents);
        let (mut file, mut hash) = self.disk.take().ok_or(Error::Internal)?;
        let write = move || {
            contents.into_iter().for_each(|content| hash.update(&pending[content]));
            file.write_all(&pending).map(|()| (file, hash))
        };
        self.disk = Some(run_blocking_io(write).await?);
        Ok(())
    }

    async fn finish(mut self, are_recordings: bool) -> Result<Upload, Error> {
        self.pending.extend(format!("--{}--\r\n", self.boundary).bytes());
        self.write().await?;
        let Self { disk, written: bytes, files, boundary, reservation: held, .. } = self;
        let (file, hash) = disk.ok_or(Error::Internal)?;
        run_blocking_io(move || {
            let mut attached = Attachments { files: files.len() as u64, ..Attachments::default() };
            for at in files.into_iter().filter(|_| are_recordings) {
                let (milliseconds, is_estimate) = audio_duration::duration_ms(&file, at);
                attached.milliseconds = attached.milliseconds.saturating_add(milliseconds);
                attached.is_duration_estimated |= is_estimate;
            }
            Ok(Upload {
                file,
                bytes,
                boundary,
                attachments: attached,
                digest: hash.finalize().into(),
                _reservation: held,
            })
        })
        .await
    }
}

async fn run_blocking_io<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, Error> {
    jobs::blocking::try_run(work).await.map_err(|_| Error::Internal)?.map_err(|cause| {
        tracing::error!(%cause, "failed to write an upload to the data directory");
        Error::UploadWriteFailed
    })
}
