//! Stores a file that arrives in a multipart form, as OpenAI's and Anthropic's clients send it.

use super::objects::file_object;
use super::{
    DEFAULT_PURPOSE, INPUT_PURPOSE, PROMPT_PURPOSES, clean_name, empty_file_error, file_retention_us, is_for_prompts,
};
use crate::api_request::{BatchApiRequest, json_reply};
use crate::content::Writer;
use crate::context::database_error;
use axum::body::Body;
use dialects::Family;
use engine::error::Error;
use engine::request::body::{multipart_error, stream_large_body};
use http::Response;
use http::header::CONTENT_TYPE;
use multer::Multipart;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use store::batches::File;

/// The maximum number of fields that are read from an upload form.
const FIELDS_MAX: usize = 16;
const FIELD_BYTES_MAX: usize = 1_024;

/// A form whose file has been written, but is not visible yet.
struct Form {
    writer: Writer,
    /// The `Content-Type` of the file's part.
    declared_type: Option<String>,
    fields: BTreeMap<String, String>,
}

pub(crate) async fn upload(request: &BatchApiRequest, body: Body) -> Result<Response<Body>, Error> {
    let Form { mut writer, declared_type, mut fields } = read_form(request, body).await?;
    writer.file.purpose = match (fields.remove("purpose"), request.family) {
        (Some(purpose), _) => purpose,
        (None, Family::Anthropic) => DEFAULT_PURPOSE.to_owned(),
        (None, _) => return Err(purpose_error()),
    };
    if is_for_prompts(&writer.file) {
        if writer.file.bytes == 0 {
            return Err(empty_file_error());
        }
        writer.file.media_type = writer.detect_media_type(declared_type.as_deref());
    }
    let (member, seconds) = match fields.get("expires_in_seconds") {
        Some(seconds) => ("expires_in_seconds", Some(seconds)),
        None => ("expires_after", fields.get("expires_after[seconds]")),
    };
    let seconds = seconds.map(|seconds| seconds.parse().unwrap_or(0));
    writer.file.expires_at = writer.file.created_at + file_retention_us(request, member, seconds)?;
    writer.flush().await?;
    request.shared.store.complete_file(&writer.file).await.map_err(database_error)?;
    Ok(json_reply(&file_object(request.family, &request.head, &writer.persist())))
}

async fn read_form(request: &BatchApiRequest, body: Body) -> Result<Form, Error> {
    let shared = &request.shared;
    let headers = &request.head.headers;
    let boundary = headers.get(CONTENT_TYPE).and_then(|value| multer::parse_boundary(value.to_str().ok()?).ok());
    let not_a_form = || Error::invalid("file", "Send the upload as multipart/form-data with one `file` field.");
    let boundary = boundary.ok_or_else(not_a_form)?;
    let unparsed = Arc::new(AtomicUsize::new(0));
    let too_large = || Error::BodyTooLarge { limit: File::BYTES_MAX as usize };
    let chunks = stream_large_body(
        &shared.app.body_limits,
        File::BYTES_MAX as usize + (64 << 10),
        (headers, body),
        unparsed.clone(),
    );
    let mut form = Multipart::new(
        chunks.map_err(|error| if matches!(error, Error::BodyTooLarge { .. }) { too_large() } else { error })?,
        boundary,
    );
    request.check_storage_limit().await?;
    let mut writer = None;
    let mut declared_type = None;
    let mut fields = BTreeMap::new();
    for _ in 0..FIELDS_MAX {
        let Some(mut field) = form.next_field().await.map_err(multipart_error)? else { break };
        let name = field.name().unwrap_or_default().to_owned();
        if name != "file" {
            let mut text = Vec::new();
            while let Some(chunk) = field.chunk().await.map_err(multipart_error)? {
                text.extend(chunk.iter().take(FIELD_BYTES_MAX.saturating_sub(text.len())));
            }
            let value = String::from_utf8_lossy(&text).trim().to_owned();
            // The SDKs send the purpose before the file, so a wrong purpose can be rejected early.
            if name == "purpose" && value != INPUT_PURPOSE && !PROMPT_PURPOSES.contains(&&*value) {
                return Err(purpose_error());
            }
            fields.insert(name, value);
            continue;
        }
        if writer.is_some() {
            return Err(not_a_form());
        }
        let writer = writer.insert(Writer::create(shared, request.owner, request.caller.key_id()).await?);
        writer.file.filename = clean_name(field.file_name());
        declared_type = field.content_type().map(ToString::to_string);
        while let Some(chunk) = field.chunk().await.map_err(multipart_error)? {
            unparsed.store(0, Ordering::Relaxed);
            if writer.file.bytes + chunk.len() as u64 > File::BYTES_MAX {
                return Err(too_large());
            }
            writer.add(&chunk).await?;
        }
    }
    Ok(Form { writer: writer.ok_or_else(not_a_form)?, declared_type, fields })
}

fn purpose_error() -> Error {
    let message = "Set `purpose` to `user_data`, `vision` or `assistants` for a file that you use in prompts, or to \
                   `batch` for a batch input file. This gateway does not store files for other purposes.";
    Error::invalid("purpose", message)
}
