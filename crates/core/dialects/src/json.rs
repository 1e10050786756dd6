//! Reads JSON without building a tree: the members of one object as they stand, and the texts inside a value.

mod cursor;
mod ends;

pub(crate) use cursor::{Cursor, Written};
pub(crate) use ends::Ends;

use crate::tokens::Piece;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::ops::Range;

/// Lists in lists as deep are gone through.
pub(crate) const DEPTH_MAX: usize = 128;

/// One member of an object that is of interest.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a, F> {
    /// Which.
    pub field: F,
    /// Its value as it stands in the text.
    pub raw: &'a str,
}

/// A name of interest. What is not one is skipped.
pub trait Field: Sized {
    /// Knows a member by its name, after JSON's escapes were undone.
    fn named(name: &str) -> Option<Self>;
}

/// Reads the members of interest of the object that `text` is, in order, repeated ones too.
///
/// # Errors
/// When the text is not one JSON object.
pub fn members<F: Field>(text: &str) -> Result<Vec<Member<'_, F>>, serde_json::Error> {
    members_with(text, |_, at| at)
}

/// The same; `comma` is that of [`Cursor::value_with`], for each member that is an array.
pub(crate) fn members_with<F: Field>(
    text: &str,
    mut comma: impl FnMut(usize, usize) -> usize,
) -> Result<Vec<Member<'_, F>>, serde_json::Error> {
    let mut found = Vec::with_capacity(8);
    let mut cursor = Cursor::new(text);
    let read = cursor.object(|cursor, name| {
        let field = F::named(&name.text()?);
        let raw = cursor.value_with(&mut comma)?;
        found.extend(field.map(|field| Member { field, raw }));
        Some(())
    });
    if read.and_then(|()| cursor.end()).is_some() {
        return Ok(found);
    }
    // It says what is wrong, and where.
    let crate::fields::Members(members) = serde_json::from_str(text)?;
    let known = members.into_iter().filter_map(|(name, raw)| F::named(&name).map(|field| Member { field, raw }));
    Ok(known.collect())
}

/// The values of the array that `raw` is, as they stand.
pub(crate) fn elements<'a>(raw: &'a str, ends: &Ends) -> Option<Vec<&'a str>> {
    let (mut cursor, mut values) = (Cursor::new(raw), Vec::new());
    cursor.array(|cursor| cursor.value_by(ends).map(|value| values.push(value)))?;
    cursor.end().map(|()| values)
}

/// The values of the sound array that `raw` is, which is gone through only as far as they are asked for; none of anything else.
pub fn first_elements(raw: &str) -> impl Iterator<Item = &str> {
    let mut cursor = Cursor::new(raw.strip_prefix('[').unwrap_or_default());
    std::iter::from_fn(move || cursor.value().inspect(|_| _ = cursor.comma()))
}

/// What the string says that `raw` is.
pub(crate) fn string(raw: &str) -> Option<String> {
    let mut cursor = Cursor::new(raw);
    let written = cursor.string()?;
    cursor.end()?;
    written.text().map(Cow::into_owned)
}

/// Reads a value of an upstream. Of members that stand there twice, which no reader of ours takes, the last one counts; `mended` holds the
/// text without the others.
pub(crate) fn read<'a, T: Deserialize<'a>>(text: &'a str, mended: &'a mut String) -> Option<T> {
    if let Ok(value) = serde_json::from_str(text) {
        return Some(value);
    }
    *mended = crate::shape::tree(text)?.to_string();
    serde_json::from_str(mended).ok()
}

/// Reads a member whatever type it has: one that is not of the type in question is none.
pub(crate) fn soft<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    let raw = <&RawValue>::deserialize(deserializer)?;
    Ok(serde_json::from_str::<Option<T>>(raw.get()).ok().flatten())
}

/// Reads a provider's field as a tree. A field with too many values is treated as absent.
pub(crate) fn small_tree<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<serde_json::Value>, D::Error> {
    Ok(Option::<&RawValue>::deserialize(deserializer)?.and_then(|raw| crate::shape::tree(raw.get())))
}

/// Where `part`, a slice of `whole`, stands in it.
pub fn range_in(whole: &(impl AsRef<[u8]> + ?Sized), part: &str) -> Range<usize> {
    let start = part.as_ptr() as usize - whole.as_ref().as_ptr() as usize;
    start..start + part.len()
}

/// Whether this is a JSON object.
pub fn is_object(body: &[u8]) -> bool {
    serde_json::from_slice::<crate::fields::Members<'_>>(body).is_ok()
}

/// Hands every text inside a JSON value to `sink`; ids, roles and types are not texts. Values nested too deep, or broken, are handed over as
/// they stand, which counts too much rather than too little.
pub fn texts(raw: &str, sink: &mut dyn FnMut(Piece<'_>)) {
    written(raw, &mut |piece| match piece {
        Piece::Escaped(text) => sink(Piece::Text(&unescaped(text))),
        other => sink(other),
    });
}

/// The same, with texts that have escapes as they stand; also of several values with commas between them.
pub(crate) fn written(raw: &str, sink: &mut dyn FnMut(Piece<'_>)) {
    let mut cursor = Cursor::new(raw);
    while pieces(&mut cursor, DEPTH_MAX, sink).is_some() {
        if !cursor.comma() {
            return;
        }
    }
    sink(Piece::Text(raw));
}

/// What a string says that stands in JSON so; one that is broken, as it stands.
pub(crate) fn unescaped(raw: &str) -> Cow<'_, str> {
    Written::Escaped(raw).text().unwrap_or(Cow::Borrowed(raw))
}

/// Goes through a value and hands its texts to `sink`; those that have escapes as they stand.
pub(crate) fn pieces(cursor: &mut Cursor<'_>, depth: usize, sink: &mut dyn FnMut(Piece<'_>)) -> Option<()> {
    let depth = depth.checked_sub(1)?;
    match cursor.peek()? {
        b'"' => sink(match cursor.string()? {
            Written::Plain(text) => Piece::Text(text),
            Written::Escaped(text) => Piece::Escaped(text),
        }),
        b'[' => cursor.array(|cursor| pieces(cursor, depth, sink))?,
        b'{' => cursor.object(|cursor, name| {
            let meaning = Meaning::of(&name.text()?);
            if let Meaning::Content = meaning {
                return pieces(cursor, depth, sink);
            }
            let raw = cursor.value()?;
            match meaning {
                Meaning::Role => sink(Piece::Message),
                Meaning::Image => sink(Piece::Image),
                Meaning::Blob => sink(Piece::Opaque(if raw == "null" { 0 } else { raw.len() })),
                Meaning::Source => sink(source(raw)),
                Meaning::Raw => sink(Piece::Text(raw)),
                Meaning::Mark | Meaning::Content => {}
            }
            Some(())
        })?,
        first => {
            cursor.value()?;
            if first == b'-' || first.is_ascii_digit() {
                sink(Piece::Opaque(8));
            }
        }
    }
    Some(())
}

enum Meaning {
    Role,
    Mark,
    Image,
    Blob,
    /// A picture, or a file of text or of something else.
    Source,
    /// Read as it stands, names of members too.
    Raw,
    Content,
}

/// What a source holds, by its media type, which stands near its begin or its end.
fn source(raw: &str) -> Piece<'_> {
    let near = |word: &str| {
        let head = &raw[..raw.floor_char_boundary(200)];
        let tail = &raw[raw.ceil_char_boundary(raw.len().saturating_sub(200))..];
        head.contains(word) || tail.contains(word)
    };
    if near("text/") {
        Piece::Text(raw)
    } else if near("application/") || near("audio/") || near("video/") {
        Piece::Opaque(raw.len())
    } else {
        Piece::Image
    }
}

impl Meaning {
    fn of(name: &str) -> Self {
        match name {
            "role" => Self::Role,
            "type" | "id" | "tool_call_id" | "tool_use_id" | "call_id" | "index" | "detail" | "cache_control"
            | "status" | "signature" | "thoughtSignature" | "thought_signature" => Self::Mark,
            "image_url" => Self::Image,
            "input_audio" | "file" | "audio" | "file_data" | "encrypted_content" => Self::Blob,
            "source" | "inlineData" | "inline_data" | "fileData" | "image" => Self::Source,
            "input" | "args" | "response" => Self::Raw,
            _ => Self::Content,
        }
    }
}
