//! Reads JSON without building a tree. Extracts the raw fields of an object and the strings nested in a value.

mod cursor;
mod members;
mod text;
mod value_index;

pub(crate) use cursor::{Cursor, RawString};
pub(crate) use members::Members;
pub(crate) use text::Text;
pub(crate) use value_index::ValueIndex;

use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::ops::Range;

/// The maximum nesting depth to which JSON values are traversed when their texts are collected for token counting.
pub(crate) const DEPTH_MAX: usize = 128;

/// The problem that a [`Reader`](crate::Reader) reports if a response or an event does not have the structure of its API
/// format.
pub const UNREADABLE: &str = "cannot be read";

/// One field of a JSON object whose name the [`Field`] type `F` recognizes, together with its raw value.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a, F> {
    /// The recognized field name, as returned by [`Field::from_name`].
    pub field: F,
    /// The raw JSON value of the field.
    pub raw: &'a str,
}

/// A set of field names to extract from an object. Other fields are skipped.
pub trait Field: Sized {
    /// Returns the field with the given unescaped name, or `None` if the name is not recognized.
    fn from_name(name: &str) -> Option<Self>;
}

/// Returns the recognized fields of the object `text` in order, including duplicates.
pub fn members<F: Field>(text: &str) -> Result<Vec<Member<'_, F>>, serde_json::Error> {
    members_with(text, |_, at| at)
}

/// Returns the recognized fields of the JSON object `text`, like [`members`], but lets the caller skip array elements
/// that it knows to be valid. The callback `comma` is called at each comma of an array field, with the byte offsets of
/// the array's start and of that comma. It returns the offset of the same or a later comma, where parsing resumes. See
/// [`Cursor::value_with`].
pub(crate) fn members_with<F: Field>(
    text: &str,
    mut comma: impl FnMut(usize, usize) -> usize,
) -> Result<Vec<Member<'_, F>>, serde_json::Error> {
    let mut found = Vec::with_capacity(8);
    let mut cursor = Cursor::new(text);
    let read = cursor.object(|cursor, name| {
        let field = F::from_name(&name.decode()?);
        let raw = cursor.value_with(&mut comma)?;
        found.extend(field.map(|field| Member { field, raw }));
        Some(())
    });
    if read.and_then(|()| cursor.expect_end()).is_some() {
        return Ok(found);
    }
    // Parse again with serde, which reports the cause and position of the error.
    let Members(members) = serde_json::from_str(text)?;
    let known = members.into_iter().filter_map(|(name, raw)| F::from_name(&name).map(|field| Member { field, raw }));
    Ok(known.collect())
}

/// Returns the raw JSON of each element of the array `raw`, or `None` if `raw` is not a valid array. The array is
/// scanned only if `index` does not contain it.
pub(crate) fn elements<'a>(raw: &'a str, index: &ValueIndex) -> Option<Vec<&'a str>> {
    if let Some(elements) = index.elements(raw) {
        return Some(elements.collect());
    }
    let mut cursor = Cursor::new(raw);
    let mut values = Vec::new();
    cursor.array(|cursor| cursor.value().map(|value| values.push(value)))?;
    cursor.expect_end().map(|()| values)
}

/// Iterates lazily over the raw elements of the valid JSON array `raw`. Yields nothing if `raw` is not an array.
pub fn iter_elements(raw: &str) -> impl Iterator<Item = &str> {
    let mut cursor = Cursor::new(raw.strip_prefix('[').unwrap_or_default());
    std::iter::from_fn(move || cursor.value().inspect(|_| _ = cursor.skip_comma()))
}

/// Decodes the JSON string literal `raw`, which includes its quotes. Returns `None` if `raw` is not a valid string.
pub(crate) fn decode_string(raw: &str) -> Option<String> {
    let mut cursor = Cursor::new(raw);
    let written = cursor.string()?;
    cursor.expect_end()?;
    written.decode().map(Cow::into_owned)
}

/// Deserializes the JSON `text` of an upstream response, tolerating duplicate fields. Returns `None` if it cannot be
/// deserialized.
///
/// Serde rejects duplicate fields, so a failed attempt is retried on a copy that keeps only the last of each duplicate.
/// The copy is stored in `repaired` so that the result can borrow from it.
pub(crate) fn parse_deduplicated<'a, T: Deserialize<'a>>(text: &'a str, repaired: &'a mut String) -> Option<T> {
    if let Ok(value) = serde_json::from_str(text) {
        return Some(value);
    }
    *repaired = crate::json_limits::parse_tree(text)?.to_string();
    serde_json::from_str(repaired).ok()
}

/// A serde `deserialize_with` function that returns `None` instead of an error if the field's value has the wrong type.
pub(crate) fn lenient<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    let raw = <&RawValue>::deserialize(deserializer)?;
    Ok(serde_json::from_str::<Option<T>>(raw.get()).ok().flatten())
}

/// A serde `deserialize_with` function that parses a field of a provider's response into a `serde_json::Value`. To
/// bound memory use, a field that contains too many values is treated as absent.
pub(crate) fn small_tree<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<serde_json::Value>, D::Error> {
    Ok(Option::<&RawValue>::deserialize(deserializer)?.and_then(|raw| crate::json_limits::parse_tree(raw.get())))
}

/// Returns the byte range of `part` within `whole`. `part` must be a slice of `whole`.
pub fn range_in(whole: &(impl AsRef<[u8]> + ?Sized), part: &str) -> Range<usize> {
    let start = part.as_ptr() as usize - whole.as_ref().as_ptr() as usize;
    start..start + part.len()
}

/// Returns whether `body` is a JSON object.
pub fn is_object(body: &[u8]) -> bool {
    serde_json::from_slice::<Members<'_>>(body).is_ok()
}

/// An element of a request or response that costs tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenSource<'a> {
    /// The start of a message, which adds a fixed number of tokens for the role and delimiters.
    Message,
    /// Input or output text.
    Text(&'a str),
    /// Text as a JSON string literal, including its quotes and escapes.
    Escaped(&'a str),
    /// An image.
    Image,
    /// Any other content, measured by its length in bytes.
    Opaque(usize),
}

/// Passes every text in the JSON value `raw` to `sink` for token counting, skipping metadata such as IDs, role names
/// and types.
///
/// A value that is malformed or nested too deeply is passed as raw text, so that the token count errs on the high side.
pub fn visit_texts(raw: &str, sink: &mut dyn FnMut(TokenSource<'_>)) {
    visit_raw_texts(raw, &mut |piece| match piece {
        TokenSource::Escaped(text) => sink(TokenSource::Text(&unescape(text))),
        other => sink(other),
    });
}

/// Passes every text in the JSON `raw` to `sink` for token counting, like [`visit_texts`], but leaves escapes in
/// strings undecoded. `raw` may also be several comma-separated values.
pub(crate) fn visit_raw_texts(raw: &str, sink: &mut dyn FnMut(TokenSource<'_>)) {
    let mut cursor = Cursor::new(raw);
    while visit_value(&mut cursor, DEPTH_MAX, sink).is_some() {
        if !cursor.skip_comma() {
            return;
        }
    }
    sink(TokenSource::Text(raw));
}

/// Decodes a JSON string literal. A malformed literal is returned unchanged.
pub(crate) fn unescape(raw: &str) -> Cow<'_, str> {
    RawString::Escaped(raw).decode().unwrap_or(Cow::Borrowed(raw))
}

/// Reads one JSON value from `cursor` and passes its texts to `sink` for token counting, without decoding escapes.
/// Returns `None` if the value is malformed or nested more than `depth` levels deep.
pub(crate) fn visit_value(cursor: &mut Cursor<'_>, depth: usize, sink: &mut dyn FnMut(TokenSource<'_>)) -> Option<()> {
    let depth = depth.checked_sub(1)?;
    match cursor.peek()? {
        b'"' => sink(match cursor.string()? {
            RawString::Plain(text) => TokenSource::Text(text),
            RawString::Escaped(text) => TokenSource::Escaped(text),
        }),
        b'[' => cursor.array(|cursor| visit_value(cursor, depth, sink))?,
        b'{' => cursor.object(|cursor, name| {
            let meaning = FieldKind::from_name(&name.decode()?);
            if let FieldKind::Content = meaning {
                return visit_value(cursor, depth, sink);
            }
            if matches!(meaning, FieldKind::Result) && cursor.peek()? != b'"' {
                return visit_value(cursor, depth, sink);
            }
            let raw = cursor.value()?;
            match meaning {
                FieldKind::Result if crate::image_type::is_base64_image(raw) => sink(TokenSource::Image),
                FieldKind::Result => visit_value(&mut Cursor::new(raw), depth, sink)?,
                FieldKind::Role => sink(TokenSource::Message),
                FieldKind::Image => sink(TokenSource::Image),
                FieldKind::Blob => sink(TokenSource::Opaque(if raw == "null" { 0 } else { raw.len() })),
                FieldKind::Source => sink(classify_source(raw)),
                FieldKind::Raw => sink(TokenSource::Text(raw)),
                FieldKind::Metadata | FieldKind::Content => {}
            }
            Some(())
        })?,
        first => {
            cursor.value()?;
            if first == b'-' || first.is_ascii_digit() {
                sink(TokenSource::Opaque(8));
            }
        }
    }
    Some(())
}

enum FieldKind {
    Role,
    Metadata,
    Image,
    Blob,
    /// A field that contains an attachment, e.g. `source` or `inlineData`. Its media type determines whether it is
    /// counted as an image, as text or as binary data.
    Source,
    /// A field whose whole JSON text, including field names, is counted as tokens, e.g. the arguments of a tool call.
    Raw,
    /// A field that contains the base64 image of an `image_generation_call` item, and ordinary content elsewhere.
    Result,
    Content,
}

/// Determines from its media type whether the tokens of the JSON attachment `raw` are counted as text, as binary data
/// or as an image. Only the first and last 200 bytes are searched for the media type, because the possibly large
/// attachment data fills the middle.
fn classify_source(raw: &str) -> TokenSource<'_> {
    let near = |word: &str| {
        let head = &raw[..raw.floor_char_boundary(200)];
        let tail = &raw[raw.ceil_char_boundary(raw.len().saturating_sub(200))..];
        head.contains(word) || tail.contains(word)
    };
    if near("text/") {
        TokenSource::Text(raw)
    } else if near("application/") || near("audio/") || near("video/") {
        TokenSource::Opaque(raw.len())
    } else {
        TokenSource::Image
    }
}

impl FieldKind {
    fn from_name(name: &str) -> Self {
        match name {
            "role" => Self::Role,
            "type" | "id" | "tool_call_id" | "tool_use_id" | "call_id" | "index" | "detail" | "cache_control"
            | "status" | "signature" | "thoughtSignature" | "thought_signature" => Self::Metadata,
            "image_url" => Self::Image,
            "input_audio" | "file" | "audio" | "file_data" | "encrypted_content" => Self::Blob,
            "source" | "inlineData" | "inline_data" | "fileData" | "image" => Self::Source,
            "input" | "args" | "response" | "tools" => Self::Raw,
            "result" => Self::Result,
            _ => Self::Content,
        }
    }
}
