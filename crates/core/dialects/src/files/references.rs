//! Finds the content parts of a request that refer to uploaded files or contain media. Tool arguments, tool schemas
//! and text are never searched, because a file ID in them is only data.

use super::{FileId, may_have_references, parse_id};
use crate::json::{Cursor, decode_string, iter_elements, range_in, visit_raw_texts};
use crate::tokens::{Meter, TokenSource, Tokenizer};
use crate::{Error, Family, Wire};
use std::borrow::Cow;
use std::ops::Range;

/// The number of nested objects that are searched. An image in a document in a tool result is the sixth.
const DEPTH_MAX: usize = 7;

/// The fields that lead from a request to its content parts.
const CONTAINERS: [&str; 13] = [
    "messages",
    "contents",
    "content",
    "parts",
    "output",
    "source",
    "requests",
    "generateContentRequest",
    "generate_content_request",
    "systemInstruction",
    "system_instruction",
    "functionResponse",
    "function_response",
];

/// A content part that refers to an uploaded file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// The ID of the file.
    pub id: FileId,
    /// The position of the part's JSON object in the request, in bytes.
    pub(super) range: Range<usize>,
}

/// The fields of a JSON object with their raw values. It has no fields if the value is not an object.
pub(super) struct RawObject<'a>(pub(super) Vec<(Cow<'a, str>, &'a str)>);

impl<'a> RawObject<'a> {
    pub(super) fn parse(raw: &'a str) -> Self {
        let mut fields = Vec::new();
        let parsed = Cursor::new(raw).object(|cursor, name| {
            fields.push((name.decode()?, cursor.value()?));
            Some(())
        });
        Self(parsed.map_or_else(Vec::new, |()| fields))
    }

    /// Returns the raw value of the last field that has one of `names` and is not null.
    fn get(&self, names: &[&str]) -> Option<&'a str> {
        self.0.iter().rev().find(|(name, raw)| names.contains(&&**name) && *raw != "null").map(|(_, raw)| *raw)
    }

    pub(super) fn object(&self, names: &[&str]) -> Self {
        Self::parse(self.get(names).unwrap_or_default())
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        decode_string(self.get(&[name])?)
    }

    fn file_id(&self, names: &[&str]) -> Option<FileId> {
        parse_id(&decode_string(self.get(names)?)?)
    }
}

/// Returns the references to uploaded files in the request `body`, in order. Invalid JSON has no references.
///
/// # Errors
/// Returns an error if the request passes an uploaded file to a provider-run tool or to an image edit.
pub fn find_references(wire: Wire, body: &[u8]) -> Result<Vec<Reference>, Error> {
    let text = simdutf8::basic::from_utf8(body).unwrap_or_default();
    let mut references = Vec::new();
    let mut has_tool_file = false;
    let mut has_edit_file = false;
    visit_objects(text, 0, &|raw| may_have_references(raw.as_bytes()), &mut |raw, object| {
        let id = referenced_id(wire.family(), object);
        references.extend(id.map(|id| Reference { id, range: range_in(body, raw) }));
        has_tool_file |= passes_file_to_tool(object);
        has_edit_file |= edits_file(object);
        id.is_none()
    });
    if has_edit_file {
        let message = "Files that were uploaded to this gateway cannot be used in image edits. Send the image as a \
                       multipart file or as a `data:` URL in `image_url` instead.";
        return Err(Error::invalid("images", message));
    }
    if has_tool_file {
        let message = "Files that were uploaded to this gateway cannot be passed to provider-run tools, such as code \
                       execution. Attach the file to a message as a document or an image instead.";
        return Err(Error::invalid("tools", message));
    }
    Ok(references)
}

/// Returns the part of a request's input token count that comes from inline documents, audio and video. These tokens
/// are estimated from the size of the data, and the real number is usually far lower.
pub fn media_tokens(body: &[u8]) -> u64 {
    const MEDIA_FIELDS: [&str; 6] = ["file", "file_data", "input_audio", "source", "inlineData", "inline_data"];
    let mut meter = Meter::new(Tokenizer::Estimate);
    visit_objects(simdutf8::basic::from_utf8(body).unwrap_or_default(), 0, &|_| true, &mut |raw, object| {
        let is_media = object.get(&MEDIA_FIELDS).is_some() && object.get(&["role", "model"]).is_none();
        if is_media {
            visit_raw_texts(raw, &mut |source| {
                if matches!(source, TokenSource::Opaque(_)) {
                    meter.add(source);
                }
            });
        }
        !is_media
    });
    meter.tokens()
}

/// Calls `visit` for the object `raw`. If it returns true, continues with the objects in the containers of `raw`.
/// Objects that `is_relevant` rejects are not parsed.
fn visit_objects<'a>(
    raw: &'a str,
    depth: usize,
    is_relevant: &dyn Fn(&str) -> bool,
    visit: &mut dyn FnMut(&'a str, &RawObject<'a>) -> bool,
) {
    if depth >= DEPTH_MAX || !raw.trim_start().starts_with('{') || !is_relevant(raw) {
        return;
    }
    let object = RawObject::parse(raw);
    if !visit(raw, &object) {
        return;
    }
    for &(ref name, value) in &object.0 {
        let visit_child = |child: &'a str| visit_objects(child, depth + 1, is_relevant, visit);
        // Below the top level, `input` contains the arguments of a tool call.
        if CONTAINERS.contains(&&**name) || depth == 0 && name == "input" {
            std::iter::once(value).chain(iter_elements(value)).for_each(visit_child);
        } else if depth == 0 && name == "prompt" {
            let variables = RawObject::parse(value).object(&["variables"]);
            variables.0.iter().map(|&(_, variable)| variable).for_each(visit_child);
        }
    }
}

/// Returns the uploaded file that a content part refers to.
fn referenced_id(family: Family, part: &RawObject<'_>) -> Option<FileId> {
    match (family, part.text("type").as_deref()) {
        (Family::Openai, Some("file")) => part.object(&["file"]).file_id(&["file_id"]),
        (Family::Openai, Some("input_file" | "input_image" | "input_audio" | "computer_screenshot")) => {
            part.file_id(&["file_id"])
        }
        (Family::Anthropic, Some("document" | "image")) => part.object(&["source"]).file_id(&["file_id"]),
        (Family::Gemini, _) => part.object(&["fileData", "file_data"]).file_id(&["fileUri", "file_uri"]),
        _ => None,
    }
}

/// Returns whether `object` is a request to edit an image that has an uploaded file as an image or as its mask.
fn edits_file(object: &RawObject<'_>) -> bool {
    let mut images = iter_elements(object.get(&["images"]).unwrap_or_default()).chain(object.get(&["mask"]));
    images.any(|image| RawObject::parse(image).file_id(&["file_id"]).is_some())
}

/// Returns whether `object` is a container upload of an uploaded file, or a request whose tools read such a file.
fn passes_file_to_tool(object: &RawObject<'_>) -> bool {
    if object.text("type").as_deref() == Some("container_upload") {
        return object.file_id(&["file_id"]).is_some();
    }
    iter_elements(object.get(&["tools"]).unwrap_or_default()).map(RawObject::parse).any(|tool| {
        let mut in_container = iter_elements(tool.object(&["container"]).get(&["file_ids"]).unwrap_or_default());
        in_container.any(|raw| decode_string(raw).is_some_and(|name| parse_id(&name).is_some()))
            || tool.object(&["input_image_mask"]).file_id(&["file_id"]).is_some()
    })
}
