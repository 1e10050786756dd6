//! Recognizes the strings that attach a file in any API format, and writes the notice that replaces an attachment.

use super::file_content::{self, Content, TextFile, is_media_type};
use super::outline::{Frame, Outline, Token};
use super::{Edit, Unreadable, is_data_field, truncated_label, unescaped_name};
use crate::json_writer::quoted;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::borrow::Cow;
use std::ops::Range;

pub(super) const DOCUMENT_NOTICE: &str = "The gateway removed a document here, because its guardrails cannot scan the file. Provide the content as UTF-8 text.";
const MEDIA_NOTICE: &str = "The gateway removed an image, audio or video here, because its guardrails cannot scan it.";

/// The length below which a tool's `data` is a word, although a word can be valid base64.
const WORD_BYTES_MAX: usize = 32;

/// A file that a string contains or refers to.
pub(super) enum Attachment {
    /// A text file, whose base64 data starts at the byte `start` of the string.
    Text { start: usize, file: TextFile },
    /// A file that cannot be scanned.
    Unreadable {
        content: Unreadable,
        /// Whether the string is also text, as a URL is.
        is_text: bool,
        /// The edits that put a notice in the file's place. There are none if the API has no place for a notice.
        notice: Vec<Edit>,
    },
}

/// A string in a JSON body, with its surroundings.
pub(super) struct Site<'a> {
    pub(super) body: &'a str,
    pub(super) outline: &'a Outline,
    pub(super) token: &'a Token,
    /// The name of the string's field.
    pub(super) member: &'a str,
    /// Whether `body` is itself the content of a JSON string.
    pub(super) is_nested: bool,
}

impl Site<'_> {
    /// Returns the file that the string `text` attaches, or `None` if the string is ordinary text.
    pub(super) fn attachment(&self, text: &str) -> Option<Attachment> {
        let is_api_field = self.is_api_field();
        if let Some(file) = is_api_field.then(|| self.provider_file(text)).flatten() {
            return Some(file);
        }
        self.possible_file(text)
    }

    /// Returns whether the provider's API defines the string's field. The Responses API also accepts its content parts
    /// as a tool's output.
    fn is_api_field(&self) -> bool {
        let frame = self.frame();
        !frame.is_data && !is_data_field(self.member)
            || !self.is_nested && matches!(self.kind(frame), "input_file" | "input_image" | "computer_screenshot")
    }

    /// Recognizes the fields from which a provider reads or fetches a file.
    fn provider_file(&self, text: &str) -> Option<Attachment> {
        use Unreadable::{Document, Media};
        let frame = self.frame();
        let parent = self.parent(frame);
        let name = self.name(frame);
        let kind = self.kind(frame);
        let part = if name == "source" { self.kind(parent) } else { kind };
        let is_file_part = name == "file" || matches!(part, "input_file" | "file" | "document" | "container_upload");
        let is_image_part = matches!(part, "input_image" | "image" | "computer_screenshot")
            || matches!(name, "images" | "mask" | "input_image_mask");
        let external = match self.member {
            "data"
                if matches!((name, kind), ("source", "base64") | ("inlineData" | "inline_data" | "input_audio", _)) =>
            {
                let label = if name == "input_audio" { "audio/".into() } else { self.media_type() };
                return Some(self.inline_file(&label, text, 0));
            }
            "file_data" if is_file_part && !text.starts_with("data:") => return Some(self.inline_file("", text, 0)),
            "file_data" | "file_id" | "file_url" | "url" if is_file_part => Document,
            "file_id" | "url" if is_image_part => Media,
            "file_ids" if matches!(self.name(parent), "container" | "environment") => Document,
            "document_url" if kind == "document_url" => Document,
            "image_url" => Media,
            "url" if matches!(name, "image_url" | "audio_url" | "video_url") => Media,
            "fileUri" | "file_uri" => {
                // Gemini's only references that need no media type are YouTube videos.
                let hosts = ["https://www.youtube.com/", "https://youtube.com/", "https://youtu.be/"];
                let is_video = hosts.iter().any(|host| text.starts_with(host));
                if is_video || is_media_type(&self.media_type()) { Media } else { Document }
            }
            _ => return None,
        };
        Some(match parse_data_url(text) {
            Some((label, start)) => self.inline_file(label, text, start),
            // Without base64, a data URL contains its text either literally or in percent-encoding.
            None if text.starts_with("data:") && !text.contains('%') => return None,
            None if text.starts_with("data:") => self.unreadable_part(Document, true),
            None => self.unreadable_part(external, !matches!(self.member, "file_id" | "fileUri" | "file_uri")),
        })
    }

    fn inline_file(&self, label: &str, text: &str, start: usize) -> Attachment {
        match file_content::read(label, &text[start..]) {
            Content::Text(file) => Attachment::Text { start, file },
            Content::Unreadable(content) => self.unreadable_part(content, false),
            Content::Malformed => self.unreadable_part(Unreadable::Document, true),
        }
    }

    /// Recognizes a file in a string that can be any text, as in a tool's arguments or results. The string counts as a
    /// file only if its label and its encoding are both valid.
    fn possible_file(&self, text: &str) -> Option<Attachment> {
        let frame = self.frame();
        let is_resource = self.member == "blob" && frame.has_uri;
        let is_labeled =
            matches!(self.member, "data" | "blob") && frame.media_type.is_some() && self.kind(frame) != "text";
        let (label, start) = match parse_data_url(text) {
            Some((label, start)) => (label.into(), start),
            None if is_resource || is_labeled => (self.media_type(), 0),
            None => return None,
        };
        let label: &str = &label;
        if !label.replace("; ", ";").bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/+-.;=_".contains(&byte)) {
            return None;
        }
        let is_text_label = label.starts_with("text/")
            || ["json", "xml", "yaml", "csv", "javascript"].iter().any(|format| label.ends_with(format));
        let is_binary_label = !is_text_label
            && (label.contains('/') || is_media_type(label) || matches!(label, "pdf" | "docx" | "xlsx" | "pptx"));
        let is_certain = start > 0 || is_resource || is_binary_label;
        if !is_certain && !is_text_label {
            return None;
        }
        match file_content::read(label, &text[start..]) {
            Content::Text(file) => Some(Attachment::Text { start, file }),
            Content::Unreadable(content) if is_certain || text.len() >= WORD_BYTES_MAX => {
                Some(Attachment::Unreadable { content, is_text: is_text_label, notice: self.data_notice(content) })
            }
            Content::Unreadable(_) | Content::Malformed => None,
        }
    }

    /// Returns an attachment whose notice is a content part in the request's own API format.
    fn unreadable_part(&self, content: Unreadable, is_text: bool) -> Attachment {
        let frame = self.frame();
        let parent = self.parent(frame);
        let notice = notice(content);
        let whole = |frame: &Frame, json: String| Some((frame.range.clone(), json));
        let edit = match (self.name(frame), self.kind(frame), self.kind(parent)) {
            (_, "input_file" | "input_image", _) => Some(text_part(frame, "input_text", notice)),
            // The block stays a document, because citations count documents, and a fetched page must be a document.
            ("source", _, "document") => {
                whole(frame, format!(r#"{{"type":"text","media_type":"text/plain","data":"{notice}"}}"#))
            }
            ("source", _, "image") => Some(text_part(parent, "text", notice)),
            ("inlineData" | "inline_data" | "fileData" | "file_data", ..) => {
                // The parts of a function response can only be files.
                let owner = self.name(self.parent(self.parent(parent)));
                let file = || format!(r#"{{"mimeType":"text/plain","data":"{}"}}"#, STANDARD.encode(notice));
                match owner {
                    "functionResponse" | "function_response" => {
                        whole(parent, format!(r#"{{"inlineData":{}}}"#, file()))
                    }
                    _ => whole(parent, format!(r#"{{"text":"{notice}"}}"#)),
                }
            }
            (name, _, part) if name == part && !part.is_empty() => {
                Some(text_part(parent, if parent.is_in_messages { "text" } else { "input_text" }, notice))
            }
            ("content", kind, _) if frame.is_in_messages && !kind.is_empty() && frame.is_object => {
                Some(text_part(frame, "text", notice))
            }
            _ => None,
        };
        Attachment::Unreadable { content, is_text, notice: edit.into_iter().collect() }
    }

    /// Returns the edits that replace a file in a tool's data. MCP's content blocks and resources stay valid.
    fn data_notice(&self, content: Unreadable) -> Vec<Edit> {
        let frame = self.frame();
        let notice = notice(content);
        match (self.member, &self.token.member) {
            ("data", _) if frame.is_object && matches!(self.kind(frame), "image" | "audio") => {
                vec![text_part(frame, "text", notice)]
            }
            ("blob", Some(name)) if frame.has_uri => {
                let text = (name.start..self.token.range.end, format!(r#""text":"{notice}""#));
                frame.media_type.clone().map(|at| (at, quoted("text/plain"))).into_iter().chain([text]).collect()
            }
            _ => vec![(self.token.range.clone(), quoted(notice))],
        }
    }

    fn frame(&self) -> &Frame {
        &self.outline.frames[self.token.frame]
    }

    fn parent(&self, frame: &Frame) -> &Frame {
        &self.outline.frames[frame.parent]
    }

    /// Returns the name of the field that holds `frame`.
    fn name(&self, frame: &Frame) -> &str {
        self.label(frame.member.clone())
    }

    /// Returns the `type` field of `frame`.
    fn kind(&self, frame: &Frame) -> &str {
        self.label(frame.type_range.clone())
    }

    fn media_type(&self) -> Cow<'_, str> {
        unescaped_name(self.label(self.frame().media_type.clone()))
    }

    fn label(&self, at: Option<Range<usize>>) -> &str {
        at.map_or("", |at| truncated_label(self.body, at))
    }
}

fn notice(content: Unreadable) -> &'static str {
    match content {
        Unreadable::Media => MEDIA_NOTICE,
        Unreadable::Document => DOCUMENT_NOTICE,
    }
}

fn text_part(frame: &Frame, kind: &str, notice: &str) -> Edit {
    (frame.range.clone(), format!(r#"{{"type":"{kind}","text":"{notice}"}}"#))
}

/// Returns the media type of a base64 `data:` URL, and the offset of its data.
fn parse_data_url(text: &str) -> Option<(&str, usize)> {
    let (header, data) = text.strip_prefix("data:")?.split_once(',')?;
    Some((header.strip_suffix(";base64")?, text.len() - data.len()))
}
