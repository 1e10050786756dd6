//! Translates between OpenAI's embeddings format and Gemini's two embeddings formats. Anthropic has no embeddings API.

use super::Wire;
use super::fields::{At, Fields, elements, refused, wrong};
use super::gemini::usage::Counts as GeminiCounts;
use super::json::{range_in, soft};
use super::json_writer::{Object, object, object_text, quoted};
use super::request_outline::{self, Names, RequestOutline, Top};
use crate::chat::Usage;
use crate::error::Error;
use crate::litellm_fields;
use crate::shape;
use crate::tokens::Tokenizer;
use base64::Engine;
use serde::Deserialize;
use serde_json::value::RawValue;
use simdutf8::basic::from_utf8;

struct Openai;

impl Names for Openai {
    const PROMPT: &'static str = "input";
    const IS_LIST: bool = false;

    fn named(name: &str) -> Option<Top> {
        match name {
            "model" => Some(Top::Model),
            "input" => Some(Top::Prompt("input")),
            "metadata" => Some(Top::Other("metadata")),
            name => litellm_fields::named(name),
        }
    }
}

struct Single;

impl Names for Single {
    const PROMPT: &'static str = "content";
    const IS_LIST: bool = false;
    const HAS_MODEL: bool = false;

    fn named(name: &str) -> Option<Top> {
        (name == "content").then_some(Top::Prompt("content"))
    }
}

struct Batch;

impl Names for Batch {
    const PROMPT: &'static str = "requests";
    const HAS_MODEL: bool = false;

    fn named(name: &str) -> Option<Top> {
        (name == "requests").then_some(Top::Prompt("requests"))
    }
}

/// Parses the outline of an embeddings request.
///
/// # Errors
/// Returns [`Error::Invalid`] if a field is missing or has the wrong type. The error names the field.
pub(super) fn head(wire: Wire, body: &[u8]) -> Result<RequestOutline, Error> {
    match wire {
        Wire::GeminiEmbed => request_outline::read::<Single>(wire, body),
        Wire::GeminiEmbedBatch => request_outline::read::<Batch>(wire, body),
        Wire::Embeddings | Wire::Chat | Wire::Responses | Wire::Anthropic | Wire::Gemini => {
            request_outline::read::<Openai>(wire, body)
        }
    }
}

/// The result of decoding an embeddings request whose input consists of token IDs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tokens {
    /// The request body with the token IDs replaced by text.
    Readable(String),
    /// The model's vocabulary is not known.
    Unreadable,
    /// The input has too many token IDs to decode.
    TooMany,
}

/// The most token IDs that are decoded for the firewall. One ID can stand for 128 bytes of text.
const DECODED_IDS_MAX: usize = 1_000_000;

/// Decodes the token IDs in an embeddings request to text. Returns `None` if the input is already text.
pub fn readable(body: &[u8], tokenizer: Tokenizer) -> Option<Tokens> {
    let text = from_utf8(body).ok()?;
    let raw = Fields::of("", text).ok()?.take("input")?;
    if !raw.starts_with('[') || raw[1..].trim_start().starts_with('"') {
        return None;
    }
    if !shape::is_within(raw.as_bytes(), DECODED_IDS_MAX) {
        return Some(Tokens::TooMany);
    }
    let one = serde_json::from_str::<Vec<u32>>(raw).map(|tokens| vec![tokens]);
    let lists = one.or_else(|_| serde_json::from_str::<Vec<Vec<u32>>>(raw)).ok()?;
    let texts = lists.iter().map(|tokens| tokenizer.text(tokens));
    let Some(texts) = texts.collect::<Option<Vec<String>>>() else { return Some(Tokens::Unreadable) };
    let at = range_in(text, raw);
    let written = serde_json::to_string(&texts).ok()?;
    Some(Tokens::Readable([&text[..at.start], &written, &text[at.end..]].concat()))
}

/// A format-independent embeddings request.
struct Request {
    texts: Vec<String>,
    dimensions: Option<i64>,
    user: Option<String>,
}

/// Translates an embeddings request from one format to another.
///
/// # Errors
/// Returns an error that names the first field that cannot be translated.
pub(super) fn translate(from: Wire, to: Wire, body: &str, model: &str) -> Result<Vec<u8>, Error> {
    let request = match from {
        Wire::Embeddings => of_openai(body)?,
        Wire::GeminiEmbed => {
            let mut request = Request { texts: Vec::new(), dimensions: None, user: None };
            one_of_gemini(Fields::proto("", body)?, &mut request)?;
            request
        }
        Wire::GeminiEmbedBatch | Wire::Chat | Wire::Responses | Wire::Anthropic | Wire::Gemini => of_batch(body)?,
    };
    let mut out = Vec::new();
    object(&mut out, |o| match to {
        Wire::Embeddings => {
            o.text("model", model).texts("input", &request.texts).text("encoding_format", "float");
            if let Some(dimensions) = request.dimensions {
                o.raw("dimensions", &dimensions.to_string());
            }
            if let Some(user) = &request.user {
                o.text("user", user);
            }
        }
        Wire::GeminiEmbed | Wire::GeminiEmbedBatch | Wire::Chat | Wire::Responses | Wire::Anthropic | Wire::Gemini => {
            o.array("requests", |requests| {
                for text in &request.texts {
                    requests.object(|o| {
                        o.text("model", &format!("models/{model}")).object("content", |o| {
                            o.array("parts", |parts| parts.object(|o| _ = o.text("text", text)));
                        });
                        if let Some(dimensions) = request.dimensions {
                            o.raw("outputDimensionality", &dimensions.to_string());
                        }
                    });
                }
            });
        }
    });
    Ok(out)
}

fn of_openai(body: &str) -> Result<Request, Error> {
    let mut top = Fields::of("", body)?;
    // The gateway encodes the vectors itself, so `encoding_format` is not forwarded.
    top.ignore(&["model", "encoding_format"]);
    let raw = top.take("input").unwrap_or("null");
    let texts = serde_json::from_str::<String>(raw).map(|text| vec![text]);
    let texts = texts.or_else(|_| serde_json::from_str::<Vec<String>>(raw)).map_err(|_| refused("input"))?;
    let request = Request { texts, dimensions: top.whole("dimensions")?, user: top.text("user")? };
    top.done()?;
    Ok(request)
}

fn of_batch(body: &str) -> Result<Request, Error> {
    let mut top = Fields::proto("", body)?;
    let mut request = Request { texts: Vec::new(), dimensions: None, user: None };
    for one in top.array("requests")? {
        one_of_gemini(one.message()?, &mut request)?;
    }
    top.done()?;
    Ok(request)
}

fn one_of_gemini(mut fields: Fields<'_>, request: &mut Request) -> Result<(), Error> {
    // The task type and title are hints that only Google's models use.
    fields.ignore(&["model", "taskType", "title"]);
    let mut dimensions = fields.whole("outputDimensionality")?;
    if let Some(mut config) = fields.message("embedContentConfig")? {
        config.ignore(&["taskType", "title"]);
        dimensions = config.whole("outputDimensionality")?.or(dimensions);
        config.done()?;
    }
    if !request.texts.is_empty() && dimensions != request.dimensions {
        return Err(fields.refused("outputDimensionality"));
    }
    request.dimensions = dimensions;
    let mut content = fields.message("content")?.ok_or_else(|| fields.missing("content"))?;
    content.ignore(&["role"]);
    let mut text = String::new();
    for part in content.array("parts")? {
        let mut part = part.message()?;
        text.push_str(&part.need_text("text")?);
        part.done()?;
    }
    content.done()?;
    request.texts.push(text);
    fields.done()
}

/// Returns whether an OpenAI client requested base64-encoded vectors.
pub fn wants_base64(body: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct EncodingField {
        encoding_format: Option<String>,
    }
    serde_json::from_slice::<EncodingField>(body).is_ok_and(|asked| asked.encoding_format.as_deref() == Some("base64"))
}

/// Translates an embeddings response from one format to another.
///
/// # Errors
/// Returns a description of the problem if the body is malformed.
pub fn answer(
    to: Wire,
    from: Wire,
    body: &[u8],
    model: &str,
    usage: &Usage,
    is_base64: bool,
) -> Result<Vec<u8>, &'static str> {
    let text = from_utf8(body).map_err(|_| "is not valid UTF-8")?;
    let vectors = vectors(from, text).map_err(|_| "contains no embeddings")?;
    let mut out = Vec::new();
    object(&mut out, |o| match to {
        Wire::Embeddings => {
            o.text("object", "list").array("data", |data| {
                for (index, raw) in vectors.iter().enumerate() {
                    data.object(|o| {
                        o.text("object", "embedding").whole("index", index as u64);
                        o.raw("embedding", &if is_base64 { packed(raw) } else { (*raw).to_owned() });
                    });
                }
            });
            o.text("model", model).object("usage", |o| {
                _ = o.whole("prompt_tokens", usage.prompt).whole("total_tokens", usage.prompt);
            });
        }
        Wire::GeminiEmbed => _ = o.object("embedding", |o| values(o, vectors.first().copied())),
        Wire::GeminiEmbedBatch | Wire::Chat | Wire::Responses | Wire::Anthropic | Wire::Gemini => {
            o.array("embeddings", |all| vectors.iter().for_each(|raw| all.object(|o| values(o, Some(raw)))));
        }
    });
    Ok(out)
}

fn values(o: &mut Object<'_>, raw: Option<&str>) {
    o.raw("values", raw.unwrap_or("[]"));
}

fn vectors(from: Wire, text: &str) -> Result<Vec<&str>, Error> {
    let mut top = Fields::of("", text)?;
    let mut found = Vec::new();
    let (list, name) = if from == Wire::Embeddings { ("data", "embedding") } else { ("embeddings", "values") };
    let all = match top.take("embedding") {
        Some(raw) => vec![At::new("", raw)],
        None => elements(list, top.take(list).ok_or_else(|| wrong(list, "an array"))?)?,
    };
    for one in all {
        found.push(one.fields()?.take(name).ok_or_else(|| wrong(name, "an array"))?);
    }
    Ok(found)
}

/// Encodes a vector as OpenAI does: little-endian 32-bit floats in base64.
fn packed(raw: &str) -> String {
    let numbers: Vec<f32> = serde_json::from_str(raw).unwrap_or_default();
    let bytes: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
    quoted(&base64::engine::general_purpose::STANDARD.encode(bytes))
}

/// Returns the usage reported in an embeddings response.
pub fn usage(body: &[u8]) -> Option<Usage> {
    #[derive(Deserialize)]
    struct Answer<'a> {
        #[serde(borrow)]
        usage: Option<&'a RawValue>,
        #[serde(default, rename = "usageMetadata", deserialize_with = "soft")]
        of_gemini: Option<GeminiCounts>,
    }
    let answer: Answer<'_> = serde_json::from_slice(body).ok()?;
    let usage = answer.usage.and_then(|raw| super::openai::usage::usage_of(raw.get()));
    usage.or_else(|| answer.of_gemini?.usage())
}

/// Returns the response body for Gemini's `countTokens`.
pub fn counted(tokens: u64) -> String {
    object_text(|o| _ = o.whole("totalTokens", tokens))
}
