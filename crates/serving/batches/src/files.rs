//! Implements the Files APIs of OpenAI, Anthropic and Gemini on one file store.
//!
//! A file for prompts is available in all three APIs, whichever one uploaded it. The files of batches exist only in
//! OpenAI's API. Sources: `resources/files.py` in OpenAI's Python SDK 3.76 and in Anthropic's Python SDK 2.25, and
//! `files.py` in google-genai 3.12.

mod form_upload;
mod listing;
mod objects;
mod resumable_upload;

pub(crate) use form_upload::upload;
pub(crate) use listing::list_files;
pub(crate) use resumable_upload::{UPLOAD_ID, continue_upload, start_upload};

use crate::api_request::{BatchApiRequest, json_reply};
use crate::content;
use crate::context::{database_error, now};
use axum::body::Body;
use base::clock::{HOUR_US, SECOND_US};
use dialects::Family;
use engine::error::Error;
use http::Response;
use store::batches::{File, Id};
use store::format::parse_id;

/// The `purpose` value of a batch's input file in the Files API. Result files use `OUTPUT_PURPOSE`.
pub(crate) const INPUT_PURPOSE: &str = "batch";
pub(crate) const OUTPUT_PURPOSE: &str = "batch_output";

/// The `purpose` value of the input and result files of an Anthropic batch. The `/v1/files` routes do not expose these
/// files.
pub(crate) const MESSAGES_PURPOSE: &str = "messages";

/// The `purpose` value of files that were uploaded through Anthropic's or Gemini's API, which have no purposes.
const DEFAULT_PURPOSE: &str = "user_data";

/// The `purpose` values of files for prompts. Azure OpenAI clients use `assistants` for them.
const PROMPT_PURPOSES: [&str; 3] = [DEFAULT_PURPOSE, "vision", "assistants"];

const NAME_CHARS_MAX: usize = 255;

/// Formats the ID of a batch's input or result file.
pub(crate) fn format_file_id(id: Id) -> String {
    format!("file-{}", hex::encode(id))
}

/// Parses the ID of a file for a batch or for prompts.
fn parse_file_id(name: &str) -> Option<Id> {
    dialects::files::parse_id(name).or_else(|| parse_id(name.strip_prefix("file-")?))
}

pub(crate) fn is_for_prompts(file: &File) -> bool {
    PROMPT_PURPOSES.contains(&&*file.purpose)
}

/// Returns the name to store for a file that the client calls `name`.
fn clean_name(name: Option<&str>) -> String {
    let name = name.filter(|name| !name.is_empty()).unwrap_or("upload");
    name.chars().filter(|c| !c.is_control()).take(NAME_CHARS_MAX).collect()
}

fn empty_file_error() -> Error {
    Error::invalid("file", "The file is empty. Upload a file that has content.")
}

/// Returns the retention time of a file in microseconds, which is the client's requested `seconds` capped at the
/// configured retention. Returns an error for the request field `member` if `seconds` is less than one hour.
pub(crate) fn file_retention_us(
    request: &BatchApiRequest,
    member: &'static str,
    seconds: Option<u64>,
) -> Result<u64, Error> {
    let requested = seconds.map_or(u64::MAX, |seconds| seconds.saturating_mul(SECOND_US));
    if requested < HOUR_US {
        let nested = if member.ends_with("seconds") { "" } else { ".seconds" };
        return Err(Error::invalid(member, format!("`{member}{nested}` must be at least 3600 (one hour).")));
    }
    Ok(requested.min(request.shared.retention_us()))
}

pub(crate) async fn retrieve(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    if request.family == Family::Gemini
        && let Some(name) = request.id.strip_suffix(":download")
    {
        return content::download_response(&request.shared.chunks, &load_file(request, name).await?).await;
    }
    let file = load_file(request, &request.id).await?;
    Ok(json_reply(&objects::file_object(request.family, &request.head, &file)))
}

pub(crate) async fn download(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    content::download_response(&request.shared.chunks, &load_file(request, &request.id).await?).await
}

/// Deletes a file. A batch that is reading the file continues to run.
pub(crate) async fn delete(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    let file = load_file(request, &request.id).await?;
    request.shared.store.expire_file(file.id).await.map_err(database_error)?;
    request.shared.sweep.notify_one();
    Ok(json_reply(&objects::deletion_object(request.family, &file)))
}

/// Loads one of the caller's files. Another owner's file is reported as not found.
pub(crate) async fn load_file(request: &BatchApiRequest, name: &str) -> Result<File, Error> {
    let unknown = || Error::UnknownObject { object_type: "file", id: name.to_owned() };
    let found = request.shared.store.file(request.owner, parse_file_id(name).ok_or_else(unknown)?, now()).await;
    let is_exposed = |file: &File| is_for_prompts(file) || [INPUT_PURPOSE, OUTPUT_PURPOSE].contains(&&*file.purpose);
    found.map_err(database_error)?.filter(is_exposed).ok_or_else(unknown)
}
