//! Reads a form with files. Its fields become a JSON object, as every other request is; its files go to the disk as they come, as the parts
//! that a provider is to get, in a file without a name that is gone with the request.

use super::room::HeldMemory;
use super::{BodyLimits, collect, patience, recording, refuse_packed};
use crate::error::Error;
use crate::request_context::RequestContext;
use crate::upstream::Files;
use axum::body::Body;
use bytes::Bytes;
use dialects::Route;
use dialects::kinds::{Attached, Kind, Sent, Unit, form_fields};
use futures_util::Stream;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use http_body_util::BodyExt;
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

/// So much is written to the disk, and read from it, at a time.
const BLOCK: usize = 256 << 10;

/// What a form may have beside the contents of its files.
const PARTS_MAX: usize = 256;
const FIELDS_BYTES_MAX: usize = 1 << 20;

/// So much may have come of which the parser has made nothing yet. It would gather all of a body that has no boundary in it.
const UNPARSED_MAX: usize = 8 << 20;

/// The files of a form.
#[derive(Debug)]
pub struct Upload {
    file: File,
    bytes: u64,
    boundary: String,
    /// What they are, for whoever reckons their price.
    pub attached: Attached,
    /// Of their names, types and contents.
    pub digest: [u8; 32],
    _held: HeldMemory,
}

impl Upload {
    /// The type of the form that a provider gets.
    pub fn content_type(&self) -> HeaderValue {
        HeaderValue::try_from(format!("multipart/form-data; boundary={}", self.boundary))
            .expect("a boundary is hexadecimal")
    }

    /// What stands before the files in that form: the fields of this object.
    pub fn fields(&self, object: &[u8]) -> Bytes {
        let part = |(name, value): (String, String)| {
            format!(
                "--{}\r\nContent-Disposition: form-data; name=\"{}\"\r\n\r\n{value}\r\n",
                self.boundary,
                plain(&name)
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
        let mut block = vec![0; usize::try_from(self.bytes - at).unwrap_or(BLOCK).min(BLOCK)];
        self.file.read_exact_at(&mut block, at)?;
        Ok(block.into())
    }
}

/// Reads the body of a route to its end: as [`collect`] does, or as a form where it is one.
///
/// # Errors
/// Those of [`collect`]; [`Error::Invalid`] for a form that is none, [`Error::UploadUnwritten`] where the disk fails.
pub async fn collect_any(
    limits: &BodyLimits,
    (route, headers): (&Route, &HeaderMap),
    body: Body,
    context: &mut RequestContext,
) -> Result<(Bytes, Option<Arc<Upload>>), Error> {
    let kind = route.kind.filter(|kind| kind.sent == Sent::Form && context.body.is_none());
    let boundary = kind.and_then(|_| multer::parse_boundary(headers.get(CONTENT_TYPE)?.to_str().ok()?).ok());
    let Some((kind, boundary)) = kind.zip(boundary) else {
        return Ok((collect(limits, headers, body, context).await?, None));
    };
    refuse_packed(headers)?;
    let stated = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    if stated.is_some_and(|length| length > limits.upload_bytes_max) {
        return Err(Error::BodyTooLarge { limit: limits.upload_bytes_max });
    }
    let (began_us, key) = (base::clock::boot_us(), context.caller.as_ref().map_or([0; 16], |caller| caller.key_id));
    let read = Box::pin(read(limits, (kind, key), body, boundary)).await;
    context.outside_us += base::clock::boot_us().saturating_sub(began_us);
    read.map(|(fields, upload)| (fields, Some(Arc::new(upload))))
}

async fn read(
    limits: &BodyLimits,
    (kind, key): (&Kind, [u8; 16]),
    body: Body,
    boundary: String,
) -> Result<(Bytes, Upload), Error> {
    let unparsed = Arc::new(AtomicUsize::new(0));
    let mut form = Multipart::new(chunks(limits, limits.upload_bytes_max, body, unparsed.clone()), boundary);
    let mut spool = Spool::begin(limits, key).await?;
    let (mut members, mut room) = (Vec::new(), FIELDS_BYTES_MAX);
    while let Some(mut field) = form.next_field().await.map_err(broken_form)? {
        let (name, is_file) = (field.name().unwrap_or_default().to_owned(), field.file_name().is_some());
        room = room.checked_sub(name.len()).filter(|_| members.len() < PARTS_MAX).ok_or_else(too_many_fields)?;
        let mut text = Vec::new();
        if is_file {
            spool.begin_file(&field);
        }
        while let Some(chunk) = field.chunk().await.map_err(broken_form)? {
            unparsed.store(0, Ordering::Relaxed);
            if is_file {
                spool.add(&chunk).await?;
            } else {
                room = room.checked_sub(chunk.len()).ok_or_else(too_many_fields)?;
                text.extend_from_slice(&chunk);
            }
        }
        let value = match is_file {
            true => spool.end_file(),
            false => Value::from(String::from_utf8_lossy(&text)).to_string(),
        };
        members.push(format!("{}:{value}", Value::from(name)));
    }
    let fields = limits.memory.own(key, format!("{{{}}}", members.join(",")).into())?;
    Ok((fields, spool.end(kind.unit == Unit::Second).await?))
}

/// A body of up to `limit` bytes as it comes, for a reader that keeps little of it. That one sets `unparsed` to 0 whenever it has got on.
///
/// # Errors
/// [`Error::BodyTooLarge`] where its head says so, [`Error::Invalid`] for a packed one.
pub fn large(
    limits: &BodyLimits,
    limit: usize,
    (headers, body): (&HeaderMap, Body),
    unparsed: Arc<AtomicUsize>,
) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<>, Error> {
    refuse_packed(headers)?;
    let stated = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    if stated.is_some_and(|length| length > limit) {
        return Err(Error::BodyTooLarge { limit });
    }
    Ok(chunks(limits, limit, body, unparsed))
}

/// The body as it comes, within the bounds of size and time.
fn chunks(
    limits: &BodyLimits,
    limit: usize,
    body: Body,
    unparsed: Arc<AtomicUsize>,
) -> impl Stream<Item = Result<Bytes, Error>> + use<> {
    let (began, time_max) = (Instant::now(), limits.time_max);
    futures_util::stream::try_unfold((body, 0, unparsed), move |(mut body, came, unparsed)| async move {
        // The parser takes all that is there before it gives anything.
        tokio::task::yield_now().await;
        let frame = tokio::time::timeout_at(patience(began, time_max, came as u64), body.frame()).await;
        let Some(frame) = frame.map_err(|_| Error::BodyTimeout)? else { return Ok(None) };
        let data = frame.map_err(|_| Error::BodyBroken)?.into_data().unwrap_or_default();
        let came = came + data.len();
        if came > limit {
            return Err(Error::BodyTooLarge { limit });
        }
        if unparsed.fetch_add(data.len(), Ordering::Relaxed) > UNPARSED_MAX {
            return Err(no_form());
        }
        Ok(Some((data, (body, came, unparsed))))
    })
}

/// Why a form cannot be read.
pub fn broken_form(cause: multer::Error) -> Error {
    match cause {
        multer::Error::StreamReadFailed(cause) => cause.downcast::<Error>().map_or(Error::BodyBroken, |own| *own),
        _ => no_form(),
    }
}

fn no_form() -> Error {
    Error::invalid(
        "Content-Type",
        "the request body is no whole multipart/form-data with the boundary that its type names",
    )
}

fn too_many_fields() -> Error {
    let message = format!("a form has at most {PARTS_MAX} parts, and {FIELDS_BYTES_MAX} bytes beside its files");
    Error::Invalid { message, param: None }
}

/// A name without what would end it in the head of a part.
fn plain(name: &str) -> String {
    name.replace(|letter: char| letter.is_control() || matches!(letter, '"' | '\\'), "_")
}

/// Files on their way to the disk.
struct Spool {
    /// Away while it is written to.
    disk: Option<(File, Sha256)>,
    /// What is not written yet, and which of that is content.
    pending: Vec<u8>,
    contents: Vec<Range<usize>>,
    written: u64,
    files: Vec<Range<u64>>,
    boundary: String,
    held: HeldMemory,
}

impl Spool {
    async fn begin(limits: &BodyLimits, key: [u8; 16]) -> Result<Self, Error> {
        let folder = limits.folder.clone();
        let file = blocking(move || tempfile::tempfile_in(folder)).await?;
        let mut chance = [0; 16];
        getrandom::fill(&mut chance).map_err(|_| Error::Internal)?;
        Ok(Self {
            disk: Some((file, Sha256::new())),
            pending: Vec::new(),
            contents: Vec::new(),
            written: 0,
            files: Vec::new(),
            boundary: hex::encode(chance),
            held: limits.disk.take(key, 0)?,
        })
    }

    fn length(&self) -> u64 {
        self.written + self.pending.len() as u64
    }

    /// Providers tell a file's form by the end of its name. The rest of that may say whose it is, and stays here.
    fn begin_file(&mut self, field: &Field<'_>) {
        let ending = field.file_name().and_then(|name| name.rsplit_once('.')).map(|(_, ending)| ending);
        let ending =
            ending.filter(|ending| ending.len() <= 8 && ending.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        let name = ending.map_or_else(|| "upload".to_owned(), |ending| format!("upload.{ending}"));
        let media_type = field.content_type().map_or("application/octet-stream", |media_type| media_type.essence_str());
        self.pending.extend(format!("--{}\r\n", self.boundary).bytes());
        let field = plain(field.name().unwrap_or_default());
        self.put(format!("Content-Disposition: form-data; name=\"{field}\"; filename=\"{name}\"\r\nContent-Type: {media_type}\r\n\r\n").as_bytes());
        self.files.push(self.length()..self.length());
    }

    fn put(&mut self, content: &[u8]) {
        self.contents.push(self.pending.len()..self.pending.len() + content.len());
        self.pending.extend_from_slice(content);
    }

    async fn add(&mut self, chunk: &[u8]) -> Result<(), Error> {
        self.put(chunk);
        if self.pending.len() >= BLOCK { self.write().await } else { Ok(()) }
    }

    /// Gives what stands for the file among the fields.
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
        self.held.grow(self.pending.len())?;
        self.written = self.length();
        let (pending, contents) = (std::mem::take(&mut self.pending), std::mem::take(&mut self.contents));
        let (mut file, mut hash) = self.disk.take().ok_or(Error::Internal)?;
        let write = move || {
            contents.into_iter().for_each(|content| hash.update(&pending[content]));
            file.write_all(&pending).map(|()| (file, hash))
        };
        self.disk = Some(blocking(write).await?);
        Ok(())
    }

    async fn end(mut self, are_recordings: bool) -> Result<Upload, Error> {
        self.pending.extend(format!("--{}--\r\n", self.boundary).bytes());
        self.write().await?;
        let Self { disk, written: bytes, files, boundary, held, .. } = self;
        let (file, hash) = disk.ok_or(Error::Internal)?;
        blocking(move || {
            let mut attached = Attached { files: files.len() as u64, ..Attached::default() };
            for at in files.into_iter().filter(|_| are_recordings) {
                let (milliseconds, is_guessed) = recording::length(&file, at);
                attached.milliseconds = attached.milliseconds.saturating_add(milliseconds);
                attached.is_guessed |= is_guessed;
            }
            Ok(Upload { file, bytes, boundary, attached, digest: hash.finalize().into(), _held: held })
        })
        .await
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Error::Internal)?.map_err(|cause| {
        tracing::error!(%cause, "an upload cannot be written to the data directory");
        Error::UploadUnwritten
    })
}
