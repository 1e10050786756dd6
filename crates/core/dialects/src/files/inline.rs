//! Replaces references to uploaded files with the files' content, in the request's own API format.
//!
//! The file's media type selects the type of the new part, so an image is an image even if the request calls it a
//! document. Text files become text, which every model accepts and guardrails can scan.

use super::FileId;
use super::limits::InlinedFiles;
use super::media_type::is_text;
use super::references::{RawObject, Reference};
use crate::{Error, Family, Wire};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use json_string::write as quote;
use std::collections::BTreeMap;

/// An upper bound on the bytes that a new part needs for its field names and its media type.
const FRAME_BYTES_MAX: usize = 256;

/// The length of the longest JSON escape for one byte, such as `\u0001`.
const ESCAPE_BYTES_MAX: usize = 6;

/// The fields of a part that the new part replaces.
const REPLACED_FIELDS: [&str; 10] =
    ["type", "file", "file_id", "filename", "file_url", "image_url", "format", "source", "fileData", "file_data"];

/// The fields of a part that are invalid if the file's content changes the type of the part.
const TYPE_SPECIFIC_FIELDS: [&str; 6] = ["detail", "title", "context", "citations", "videoMetadata", "mediaResolution"];

/// An uploaded file with its content.
#[derive(Clone, Debug)]
pub struct FileContent {
    /// The file name.
    pub name: String,
    /// The media type, as returned by [`detect_media_type`](super::detect_media_type).
    pub media_type: String,
    /// The content of the file.
    pub data: Bytes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Content<'a> {
    Text(&'a str),
    Image,
    Audio,
    Document,
}

impl FileContent {
    fn classify(&self) -> Result<Content<'_>, Error> {
        if is_text(&self.media_type) {
            let text = simdutf8::basic::from_utf8(&self.data).map_err(|_| {
                let name = &self.name;
                Error::invalid(
                    "file_id",
                    format!("File \"{name}\" is not UTF-8 text. Save it as UTF-8 and upload it again."),
                )
            })?;
            return Ok(Content::Text(text.strip_prefix('\u{feff}').unwrap_or(text)));
        }
        Ok(match self.media_type.split('/').next() {
            Some("image") => Content::Image,
            Some("audio") => Content::Audio,
            _ => Content::Document,
        })
    }

    fn encoded_bytes_max(&self) -> usize {
        let mut bytes = encoded_bytes_min(&self.media_type, self.data.len());
        if is_text(&self.media_type) {
            let escape_bytes = |byte: &u8| match byte {
                b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 1,
                0..0x20 => ESCAPE_BYTES_MAX - 1,
                _ => 0,
            };
            bytes += self.data.iter().map(escape_bytes).sum::<usize>();
        }
        bytes + ESCAPE_BYTES_MAX * self.name.len() + FRAME_BYTES_MAX
    }
}

/// Returns the number of bytes that a file of `bytes` bytes adds to a request, not counting JSON escapes.
pub fn encoded_bytes_min(media_type: &str, bytes: usize) -> usize {
    if is_text(media_type) { bytes } else { bytes.div_ceil(3) * 4 }
}

/// Returns an upper bound on the size of the request that [`inline_files`] returns.
pub fn inlined_bytes_max(body: &[u8], references: &[Reference], files: &BTreeMap<FileId, FileContent>) -> usize {
    let sizes: BTreeMap<_, _> = files.iter().map(|(id, file)| (id, file.encoded_bytes_max())).collect();
    body.len() + references.iter().filter_map(|reference| sizes.get(&reference.id)).sum::<usize>()
}

/// Returns the request `body` with each of its `references` replaced by the content in `files`, and a summary of that
/// content.
///
/// # Errors
/// Returns an error if a file is missing from `files`, if a text file is not UTF-8, or if a screenshot is not an image.
pub fn inline_files(
    wire: Wire,
    body: &[u8],
    references: &[Reference],
    files: &BTreeMap<FileId, FileContent>,
) -> Result<(Vec<u8>, InlinedFiles), Error> {
    let mut out = Vec::with_capacity(inlined_bytes_max(body, references, files));
    let mut summary = InlinedFiles::default();
    let mut copied = 0;
    for Reference { id, range } in references {
        let file = files.get(id).ok_or_else(|| Error::invalid("file_id", "A referenced file was not found."))?;
        let content = file.classify()?;
        match content {
            Content::Document => summary.add_document(&file.media_type, file.data.len()),
            Content::Audio => summary.add_other_type(&file.media_type),
            Content::Text(_) | Content::Image => {}
        }
        out.extend_from_slice(&body[copied..range.start]);
        let part = RawObject::parse(simdutf8::basic::from_utf8(&body[range.clone()]).unwrap_or_default());
        PartWriter { out: &mut out, file, content }.write(wire.family(), &part)?;
        copied = range.end;
    }
    out.extend_from_slice(&body[copied..]);
    Ok((out, summary))
}

/// Writes the part that replaces one reference.
struct PartWriter<'a> {
    out: &'a mut Vec<u8>,
    file: &'a FileContent,
    content: Content<'a>,
}

impl PartWriter<'_> {
    fn write(mut self, family: Family, part: &RawObject<'_>) -> Result<(), Error> {
        let old_type = part.text("type").unwrap_or_default();
        self.raw("{");
        let keeps_type = match family {
            Family::Gemini => self.write_gemini(),
            Family::Anthropic => self.write_anthropic() == old_type,
            Family::Openai if old_type == "file" => self.write_chat() == old_type,
            Family::Openai => self.write_responses(&old_type)? == old_type,
        };
        let is_kept =
            |name: &str| !REPLACED_FIELDS.contains(&name) && (keeps_type || !TYPE_SPECIFIC_FIELDS.contains(&name));
        for (name, raw) in part.0.iter().filter(|(name, _)| is_kept(name)) {
            self.raw(",").text(name).raw(":").raw(raw);
        }
        self.raw("}");
        Ok(())
    }

    /// Writes the fields of a Gemini part, and returns whether it is still a media part.
    fn write_gemini(&mut self) -> bool {
        let file = self.file;
        if let Content::Text(text) = self.content {
            self.raw(r#""text":"#).text(text);
            return false;
        }
        self.raw(r#""inlineData":{"mimeType":"#).text(&file.media_type).raw(r#","data":"#).base64("").raw("}");
        true
    }

    /// Writes the fields of a Messages block, and returns its type.
    fn write_anthropic(&mut self) -> &'static str {
        let file = self.file;
        let kind = if self.content == Content::Image { "image" } else { "document" };
        self.raw(r#""type":"#).text(kind).raw(r#","source":{"type":"#);
        match self.content {
            Content::Text(text) => self.raw(r#""text","media_type":"text/plain","data":"#).text(text),
            _ => self.raw(r#""base64","media_type":"#).text(&file.media_type).raw(r#","data":"#).base64(""),
        };
        self.raw("}");
        kind
    }

    /// Writes the fields of a Chat Completions part, and returns its type.
    fn write_chat(&mut self) -> &'static str {
        let kind = match self.content {
            Content::Text(_) => "text",
            Content::Image => "image_url",
            Content::Audio => "input_audio",
            Content::Document => "file",
        };
        self.raw(r#""type":"#).text(kind).raw(",").text(kind).raw(":");
        match self.content {
            Content::Text(text) => self.named_text(text),
            Content::Image => self.raw(r#"{"url":"#).data_url().raw("}"),
            Content::Audio => self.audio(),
            Content::Document => self.raw("{").document_fields().raw("}"),
        };
        kind
    }

    /// Writes the fields of a Responses part that had the type `old_type`, and returns its new type.
    fn write_responses(&mut self, old_type: &str) -> Result<&'static str, Error> {
        let kind = match (self.content, old_type) {
            (Content::Image, "computer_screenshot") => "computer_screenshot",
            (_, "computer_screenshot") => {
                let message =
                    format!("File \"{}\" is not an image. Upload the screenshot as an image.", self.file.name);
                return Err(Error::invalid("input", message));
            }
            (Content::Text(_), _) => "input_text",
            (Content::Image, _) => "input_image",
            (Content::Audio, "input_audio") => "input_audio",
            (Content::Audio | Content::Document, _) => "input_file",
        };
        self.raw(r#""type":"#).text(kind).raw(",");
        match self.content {
            Content::Text(text) => self.raw(r#""text":"#).named_text(text),
            Content::Image => self.raw(r#""image_url":"#).data_url(),
            Content::Audio if kind == "input_audio" => self.raw(r#""input_audio":"#).audio(),
            Content::Audio | Content::Document => self.document_fields(),
        };
        Ok(kind)
    }

    fn document_fields(&mut self) -> &mut Self {
        let file = self.file;
        self.raw(r#""filename":"#).text(&file.name).raw(r#","file_data":"#).data_url()
    }

    fn audio(&mut self) -> &mut Self {
        let file = self.file;
        let format = file.media_type.trim_start_matches("audio/").trim_start_matches("x-");
        self.raw(r#"{"format":"#).text(if format == "mpeg" { "mp3" } else { format });
        self.raw(r#","data":"#).base64("").raw("}")
    }

    /// Writes one string with the file's name and its `text`. OpenAI's APIs show file names to the model, so prompts
    /// refer to files by name.
    fn named_text(&mut self, text: &str) -> &mut Self {
        quote(self.out, &format!("File: {}\n\n", self.file.name));
        // Join the two string literals without copying the text first.
        self.out.pop();
        let opening_quote = self.out.len();
        quote(self.out, text);
        self.out.remove(opening_quote);
        self
    }

    fn data_url(&mut self) -> &mut Self {
        let prefix = format!("data:{};base64,", self.file.media_type);
        self.base64(&prefix)
    }

    /// Writes one string with `prefix` and the file's content in base64.
    fn base64(&mut self, prefix: &str) -> &mut Self {
        self.text(prefix).out.pop();
        let start = self.out.len();
        self.out.resize(start + self.file.data.len().div_ceil(3) * 4, 0);
        STANDARD.encode_slice(&self.file.data, &mut self.out[start..]).expect("the space was just added");
        self.raw("\"")
    }

    fn text(&mut self, text: &str) -> &mut Self {
        quote(self.out, text);
        self
    }

    fn raw(&mut self, json: &str) -> &mut Self {
        self.out.extend_from_slice(json.as_bytes());
        self
    }
}
