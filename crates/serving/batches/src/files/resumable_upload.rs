//! Stores a file that arrives through Google's resumable upload protocol, as Gemini's clients send it.
//!
//! The first request has the API key and returns an upload URL. Google's Python SDK sends the content to that URL
//! without the key, so the URL contains a secret token that authorizes this one upload.

use super::objects::{base_url, file_object};
use super::{DEFAULT_PURPOSE, clean_name, empty_file_error};
use crate::api_request::{BatchApiRequest, json_reply};
use crate::chunk_store::CHUNK_BYTES;
use crate::content::Writer;
use crate::context::{BatchContext, database_error, now};
use axum::body::Body;
use base::clock::DAY_US;
use dialects::Family;
use dialects::files::detect_media_type;
use engine::error::Error;
use engine::request::body::stream_large_body;
use futures_util::TryStreamExt;
use http::request::Parts;
use http::{HeaderValue, Response};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use store::batches::{File, Id, Upload, UploadToken};
use store::format::parse_id;

/// The query parameter of an upload URL. Its value is the file's ID and the token.
pub(crate) const UPLOAD_ID: &str = "upload_id";

const COMMAND: &str = "x-goog-upload-command";
const STATUS: &str = "x-goog-upload-status";
const OFFSET: &str = "X-Goog-Upload-Offset";
const DECLARED_SIZE: &str = "X-Goog-Upload-Header-Content-Length";

/// The time for which an upload URL is valid, in microseconds.
const URL_LIFETIME_US: u64 = DAY_US;

/// The maximum size of the JSON that starts an upload, in bytes.
const METADATA_BYTES_MAX: usize = 16 << 10;

#[derive(Default, Deserialize)]
#[serde(default)]
struct StartRequest {
    file: Metadata,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    name: Option<String>,
    #[serde(alias = "displayName")]
    display_name: Option<String>,
    #[serde(alias = "mimeType")]
    mime_type: Option<String>,
}

fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    std::str::from_utf8(head.headers.get(name)?.as_bytes()).ok()
}

/// Starts an upload and returns its URL.
pub(crate) async fn start_upload(request: &BatchApiRequest, body: Body) -> Result<Response<Body>, Error> {
    let BatchApiRequest { shared, head, .. } = request;
    let size = declared_size(head)?;
    let metadata = read_metadata(request, body).await?;
    request.check_storage_limit().await?;
    let name = metadata.display_name.as_deref().or_else(|| header(head, "x-goog-upload-file-name"));
    let declared_type = header(head, "x-goog-upload-header-content-type").or(metadata.mime_type.as_deref());
    let created_at = now();
    let file = File {
        id: shared.app.request_ids.next().0,
        owner: request.owner,
        key_id: request.caller.key_id(),
        purpose: DEFAULT_PURPOSE.to_owned(),
        filename: clean_name(name),
        bytes: 0,
        created_at,
        expires_at: created_at + URL_LIFETIME_US,
        // A zero byte matches no known content, which leaves the declared type.
        media_type: detect_media_type(declared_type, &[0]),
    };
    let token = Upload::generate_token().map_err(|_| Error::Internal)?;
    shared.store.start_upload(&file, size, token).await.map_err(database_error)?;
    let url = format!("{}{}?{UPLOAD_ID}={}", base_url(head), head.uri.path(), hex::encode([file.id, token].concat()));
    let mut response = status_response(head, &Upload { file, size, is_complete: false });
    response.headers_mut().insert("x-goog-upload-url", HeaderValue::try_from(url).map_err(|_| Error::Internal)?);
    response.headers_mut().insert("x-goog-upload-chunk-granularity", CHUNK_BYTES.into());
    Ok(response)
}

fn declared_size(head: &Parts) -> Result<Option<u64>, Error> {
    if header(head, COMMAND) != Some("start") {
        let message = "Only resumable uploads are supported. Start the upload with the headers \
                       `X-Goog-Upload-Protocol: resumable` and `X-Goog-Upload-Command: start`.";
        return Err(Error::invalid("X-Goog-Upload-Command", message));
    }
    header(head, DECLARED_SIZE).map(parse_size).transpose()
}

fn parse_size(text: &str) -> Result<u64, Error> {
    match text.parse::<u64>().ok() {
        None => {
            Err(Error::invalid(DECLARED_SIZE, format!("Set the `{DECLARED_SIZE}` header to the file's size in bytes.")))
        }
        Some(0) => Err(empty_file_error()),
        Some(size) if size > File::BYTES_MAX => Err(Error::BodyTooLarge { limit: File::BYTES_MAX as usize }),
        Some(size) => Ok(size),
    }
}

async fn read_metadata(request: &BatchApiRequest, body: Body) -> Result<Metadata, Error> {
    let limits = &request.shared.app.body_limits;
    let chunks = stream_large_body(limits, METADATA_BYTES_MAX, (&request.head.headers, body), Arc::default())?;
    let text = chunks.try_collect::<Vec<_>>().await?.concat();
    let text = if text.is_empty() { "{}".into() } else { String::from_utf8_lossy(&text) };
    // The `curl` examples in Google's documentation write JSON with single quotes.
    let parsed =
        serde_json::from_str::<StartRequest>(&text).or_else(|_| serde_json::from_str(&text.replace('\'', "\"")));
    let StartRequest { file } =
        parsed.map_err(|cause| Error::invalid("file", format!("The file's metadata is invalid: {cause}.")))?;
    if file.name.as_ref().is_some_and(|name| !name.is_empty()) {
        let message = "This gateway assigns the `name` of each file. Remove `name`, and use `displayName` instead.";
        return Err(Error::invalid("file.name", message));
    }
    Ok(file)
}

/// Serves a request to an upload URL, whose `upload_id` parameter has the value `upload_id`.
pub(crate) async fn continue_upload(
    shared: &Arc<BatchContext>,
    upload_id: &str,
    head: &Parts,
    body: Body,
) -> Result<Response<Body>, Error> {
    let unknown = || Error::UnknownObject { object_type: "upload", id: upload_id.chars().take(32).collect() };
    let (id, token) = parse_upload_id(upload_id).ok_or_else(unknown)?;
    let load = async || shared.store.upload(id, token, now()).await.map_err(database_error);
    let is_url_valid = |upload: &Upload| now() < upload.file.created_at + URL_LIFETIME_US;
    let mut upload = load().await?.filter(is_url_valid).ok_or_else(unknown)?;
    let command = header(head, COMMAND).unwrap_or_default().replace(' ', "");
    // A client repeats the last request if it did not receive the response.
    if upload.is_complete || command == "query" {
        return Ok(status_response(head, &upload));
    }
    // Stored chunks are immutable, so the size must be fixed before the first chunk is written.
    if upload.size.is_none()
        && command == "upload,finalize"
        && header(head, OFFSET) == Some("0")
        && let Some(length) = header(head, "content-length")
    {
        shared.store.declare_upload_size(id, parse_size(length)?).await.map_err(database_error)?;
        upload = load().await?.ok_or_else(unknown)?;
    }
    match command.as_str() {
        "upload" | "upload,finalize" => upload.file = store_content(shared, &upload, head, body).await?,
        "finalize" => {}
        "cancel" => {
            shared.store.expire_file(id).await.map_err(database_error)?;
            shared.sweep.notify_one();
            let mut response = Response::new(Body::empty());
            response.headers_mut().insert(STATUS, HeaderValue::from_static("cancelled"));
            return Ok(response);
        }
        _ => {
            let message =
                "`X-Goog-Upload-Command` must be `upload`, `upload, finalize`, `finalize`, `query` or `cancel`.";
            return Err(Error::invalid("X-Goog-Upload-Command", message));
        }
    }
    if command.ends_with("finalize") {
        finalize(shared, &mut upload)?;
    }
    if shared.store.update_upload(&upload, now()).await.map_err(database_error)? == 0 {
        let Some(current) = load().await? else {
            // The cleanup job may have deleted the file before the last chunks were written.
            shared.chunks.purge(id, upload.size).await?;
            return Err(unknown());
        };
        upload = current;
    }
    Ok(status_response(head, &upload))
}

fn parse_upload_id(text: &str) -> Option<(Id, UploadToken)> {
    let (id, token) = text.split_at_checked(2 * size_of::<Id>())?;
    parse_id(id).zip(parse_id(token))
}

fn required_size(upload: &Upload) -> Result<u64, Error> {
    upload.size.ok_or_else(|| {
        let message = format!(
            "This upload has no declared size. Send the whole file in one `upload, finalize` request with offset 0 and \
             a `Content-Length` header, or start a new upload with the `{DECLARED_SIZE}` header."
        );
        Error::invalid(DECLARED_SIZE, message)
    })
}

/// Stores the request's body at its offset, and returns the file's new metadata. Chunks are immutable, so each request
/// must start and end at a chunk boundary or at the end of the file.
async fn store_content(shared: &Arc<BatchContext>, upload: &Upload, head: &Parts, body: Body) -> Result<File, Error> {
    let size = required_size(upload)?;
    let is_boundary = |offset: u64| offset.is_multiple_of(CHUNK_BYTES as u64) || offset == size;
    let received = upload.file.bytes;
    let offset = header(head, OFFSET).and_then(|offset| offset.parse::<u64>().ok());
    let offset = offset.filter(|&offset| offset <= received && is_boundary(offset)).ok_or_else(|| {
        Error::invalid(OFFSET, format!("The upload has received {received} bytes. Set `{OFFSET}` to {received}."))
    })?;
    let unparsed = Arc::new(AtomicUsize::new(0));
    let remaining = (size - offset) as usize;
    let chunks = stream_large_body(&shared.app.body_limits, remaining, (&head.headers, body), unparsed.clone())?;
    let mut chunks = Box::pin(chunks);
    let mut writer = Writer::resume(shared, File { bytes: offset, ..upload.file.clone() });
    while let Some(chunk) = chunks.try_next().await? {
        unparsed.store(0, Ordering::Relaxed);
        writer.add(&chunk).await?;
    }
    if !is_boundary(writer.file.bytes) {
        let message = format!(
            "The content ends after {} of the declared {size} bytes. Send the rest of the file, or a multiple of \
             {CHUNK_BYTES} bytes.",
            writer.file.bytes
        );
        return Err(Error::invalid("file", message));
    }
    writer.flush().await?;
    if offset == 0 && writer.file.bytes > 0 {
        writer.file.media_type = writer.detect_media_type(Some(&upload.file.media_type));
    }
    Ok(writer.persist())
}

fn finalize(shared: &BatchContext, upload: &mut Upload) -> Result<(), Error> {
    let size = required_size(upload)?;
    if upload.file.bytes != size {
        let message = format!(
            "The upload has received {} of the declared {size} bytes. Send the rest of the file before you finalize \
             it.",
            upload.file.bytes
        );
        return Err(Error::invalid("file", message));
    }
    upload.is_complete = true;
    upload.file.expires_at = upload.file.created_at + shared.retention_us();
    Ok(())
}

fn status_response(head: &Parts, upload: &Upload) -> Response<Body> {
    let (mut response, status) = match upload.is_complete {
        true => (json_reply(&json!({ "file": file_object(Family::Gemini, head, &upload.file) })), "final"),
        false => (Response::new(Body::empty()), "active"),
    };
    response.headers_mut().insert(STATUS, HeaderValue::from_static(status));
    response.headers_mut().insert("x-goog-upload-size-received", upload.file.bytes.into());
    response
}
