//! Tells from the bytes of a base64 file whether it is text, media or a document. A declared media type is often wrong.

use super::Unreadable;
use crate::files::{SNIFF_BYTES, detect_media_type};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use memchr::{memchr, memmem};

/// The image formats that [`detect_media_type`] recognizes. A file without their signature is not such an image.
const SIGNED_FORMATS: [&str; 5] = ["png", "jpeg", "jpg", "gif", "webp"];
const AUDIO_FORMATS: [&str; 4] = ["wav", "mp3", "flac", "ogg"];

/// The content of a file.
pub(super) enum Content {
    Text(TextFile),
    Unreadable(Unreadable),
    /// The data is not valid base64.
    Malformed,
}

/// A decoded text file, with what is needed to write a changed text in the same form.
pub(super) struct TextFile {
    pub(super) text: String,
    encoding: &'static Encoding,
    byte_order_mark: Vec<u8>,
    is_url_safe: bool,
}

impl TextFile {
    /// Returns the base64 data of a file that contains `text` instead.
    pub(super) fn encode(self, text: &str) -> String {
        let mut bytes = self.byte_order_mark;
        if self.encoding == UTF_16LE {
            bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
        } else if self.encoding == UTF_16BE {
            bytes.extend(text.encode_utf16().flat_map(u16::to_be_bytes));
        } else {
            bytes.extend_from_slice(text.as_bytes());
        }
        if self.is_url_safe { URL_SAFE.encode(bytes) } else { STANDARD.encode(bytes) }
    }
}

/// Returns whether a media type or a format name, such as `wav`, declares an image, audio or video.
pub(super) fn is_media_type(label: &str) -> bool {
    ["image/", "audio/", "video/"].iter().any(|kind| label.starts_with(kind))
        || SIGNED_FORMATS.iter().chain(&AUDIO_FORMATS).any(|format| *format == label)
}

/// Reads the base64 file `encoded`, whose declared media type or format is `label`.
pub(super) fn read(label: &str, encoded: &str) -> Content {
    let has_media_signature = |head: &[u8]| is_media_type(&detect_media_type(None, head));
    // Most files are images, and a conversation repeats them in every turn, so only their start is decoded.
    let start = encoded.get(..SNIFF_BYTES).and_then(decode_base64);
    if start.is_some_and(|start| is_binary(&start) && has_media_signature(&start)) {
        return Content::Unreadable(Unreadable::Media);
    }
    let Some(bytes) = decode_base64(encoded) else { return Content::Malformed };
    let head = &bytes[..bytes.len().min(SNIFF_BYTES)];
    // A PDF can consist of ASCII characters and still encode its text. Readers accept other data before its header.
    if memmem::find(head, b"%PDF-").is_some_and(|at| at == 0 || !label.starts_with("text/")) {
        return Content::Unreadable(Unreadable::Document);
    }
    let (encoding, mark) = Encoding::for_bom(&bytes).unwrap_or((UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    // UTF-16 without a byte order mark can be valid UTF-8, with a zero between its letters.
    if let Some(text) = text.filter(|text| memchr(0, text.as_bytes()).is_none() && !encodes_content(text)) {
        let byte_order_mark = bytes[..mark].to_vec();
        let is_url_safe = encoded.contains(['-', '_']);
        return Content::Text(TextFile { text: text.into_owned(), encoding, byte_order_mark, is_url_safe });
    }
    // Formats such as raw audio have no signature, so their label counts if the bytes are binary.
    let is_unsigned_media = is_media_type(label) && !SIGNED_FORMATS.iter().any(|format| label.ends_with(format));
    let is_media = has_media_signature(head) || is_unsigned_media && is_binary(&bytes);
    Content::Unreadable(if is_media { Unreadable::Media } else { Unreadable::Document })
}

/// Returns whether `text` is a container whose content a reader first decodes: RTF, or a MIME message with encoded parts.
fn encodes_content(text: &str) -> bool {
    let is_encoding_header = |(name, value): (&str, &str)| {
        name.eq_ignore_ascii_case("content-transfer-encoding")
            && ["base64", "quoted-printable"].iter().any(|encoding| value.trim().eq_ignore_ascii_case(encoding))
    };
    text.starts_with("{\\rtf") || text.lines().filter_map(|line| line.split_once(':')).any(is_encoding_header)
}

fn is_binary(bytes: &[u8]) -> bool {
    bytes.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
}

/// Decodes base64 in either alphabet, with or without padding and line breaks.
fn decode_base64(encoded: &str) -> Option<Vec<u8>> {
    let joined = encoded.replace(['\r', '\n'], "");
    let data = joined.trim_end_matches('=');
    STANDARD_NO_PAD.decode(data).or_else(|_| URL_SAFE_NO_PAD.decode(data)).ok()
}
