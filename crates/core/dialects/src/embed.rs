//! Translates between the embeddings formats of OpenAI, Gemini and Bedrock. Anthropic has no embeddings API.

mod bedrock;

use super::Wire;
use super::fields::{Fields, JsonNode, elements, type_error, unsupported_error};
use super::gemini::usage::UsageMetadata as GeminiCounts;
use super::json::{lenient, range_in};
use super::json_writer::{Object, object, object_text, quoted};
use super::request_outline::{self, FieldNames, RequestOutline, TopField};
use crate::chat::Usage;
use crate::error::Error;
use crate::json_limits;
use crate::litellm_fields;
use crate::tokens::Tokenizer;
use base64::Engine;
pub use bedrock::ResponseCollector;
use serde::Deserialize;
use serde_json::value::RawValue;
use simdutf8::basic::from_utf8;

struct OpenaiFields;

impl FieldNames for OpenaiFields {
    const PROMPT: &'static str = "input";
    const IS_LIST: bool = false;

    fn classify(name: &str) -> Option<TopField> {
        match name {
            "model" => Some(TopField::Model),
            "input" => Some(TopField::Prompt("input")),
            "metadata" => Some(TopField::Other("metadata")),
            name => litellm_fields::classify(name),
        }
    }
}

struct GeminiSingleFields;

impl FieldNames for GeminiSingleFields {
    const PROMPT: &'static str = "content";
    const IS_LIST: bool = false;
    const HAS_MODEL: bool = false;

    fn classify(name: &str) -> Option<TopField> {
        (name == "content").then_some(TopField::Prompt("content"))
    }
}

struct GeminiBatchFields;

impl FieldNames for GeminiBatchFields {
    const PROMPT: &'static str = "requests";
    const HAS_MODEL: bool = false;

    fn classify(name: &str) -> Option<TopField> {
        (name == "requests").then_some(TopField::Prompt("requests"))
    }
}

/// Parses only the parts of an embeddings request that the gateway needs for routing and limits, such as the model and
/// the location of the input.
pub(super) fn parse_outline(wire: Wire, body: &[u8]) -> Result<RequestOutline, Error> {
    match wire {
        Wire::GeminiEmbed => request_outline::read::<GeminiSingleFields>(wire, body),
        Wire::GeminiEmbedBatch => request_outline::read::<GeminiBatchFields>(wire, body),
        Wire::Embeddings
        | Wire::Chat
        | Wire::Responses
        | Wire::Anthropic
        | Wire::Gemini
        | Wire::Converse
        | Wire::BedrockEmbed => request_outline::read::<OpenaiFields>(wire, body),
    }
}

/// The result of decoding an embeddings request whose input consists of token IDs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DecodedInput {
    /// The request body with the token IDs replaced by text.
    Readable(String),
    /// The token IDs cannot be decoded, because the model's vocabulary is unknown.
    Unreadable,
    /// The input has too many token IDs to decode.
    TooMany,
}

/// The maximum number of token IDs in an embeddings request that are decoded to text so that guardrails can scan it.
/// This bounds memory use, because one ID can expand to 128 bytes.
const DECODED_IDS_MAX: usize = 1_000_000;

/// Decodes the token IDs in the `input` of an embeddings request to text. Returns `None` if `input` does not consist of
/// token IDs, e.g. because it is already text.
pub fn decode_token_ids(body: &[u8], tokenizer: Tokenizer) -> Option<DecodedInput> {
    let text = from_utf8(body).ok()?;
    let raw = Fields::parse("", text).ok()?.take("input")?;
    if !raw.starts_with('[') || raw[1..].trim_start().starts_with('"') {
        return None;
    }
    if !json_limits::has_at_most_values(raw.as_bytes(), DECODED_IDS_MAX) {
        return Some(DecodedInput::TooMany);
    }
    let one = serde_json::from_str::<Vec<u32>>(raw).map(|tokens| vec![tokens]);
    let lists = one.or_else(|_| serde_json::from_str::<Vec<Vec<u32>>>(raw)).ok()?;
    let texts = lists.iter().map(|tokens| crate::tokens::decode(tokenizer, tokens));
    let Some(texts) = texts.collect::<Option<Vec<String>>>() else { return Some(DecodedInput::Unreadable) };
    let at = range_in(text, raw);
    let written = serde_json::to_string(&texts).ok()?;
    Some(DecodedInput::Readable([&text[..at.start], &written, &text[at.end..]].concat()))
}

/// A format-independent embeddings request.
#[derive(Default)]
struct Request {
    texts: Vec<String>,
    dimensions: Option<i64>,
    user: Option<String>,
    /// The client's `input_type`, which tells a Cohere model what the vectors are for.
    input_type: Option<String>,
    /// The `input_type` that corresponds to a Gemini client's task type.
    task_input_type: Option<&'static str>,
    /// The client's `truncate`, which tells a Cohere or Nova model how to shorten a text that is too long.
    truncate: Option<String>,
}

/// Translates an embeddings request from one format to another.
pub(super) fn translate(from: Wire, to: Wire, body: &str, model: &str) -> Result<Vec<u8>, Error> {
    let request = match from {
        Wire::Embeddings => parse_openai(body)?,
        Wire::GeminiEmbed => {
            let mut request = Request::default();
            parse_gemini_single(Fields::parse_proto("", body)?, &mut request)?;
            request
        }
        Wire::GeminiEmbedBatch
        | Wire::Chat
        | Wire::Responses
        | Wire::Anthropic
        | Wire::Gemini
        | Wire::Converse
        | Wire::BedrockEmbed => parse_gemini_batch(body)?,
    };
    if to == Wire::BedrockEmbed {
        return bedrock::write_requests(&request, model);
    }
    if request.input_type.is_some() {
        return Err(unsupported_error("input_type"));
    }
    if request.truncate.is_some() {
        return Err(unsupported_error("truncate"));
    }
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
        Wire::GeminiEmbed
        | Wire::GeminiEmbedBatch
        | Wire::Chat
        | Wire::Responses
        | Wire::Anthropic
        | Wire::Gemini
        | Wire::Converse
        | Wire::BedrockEmbed => {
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

fn parse_openai(body: &str) -> Result<Request, Error> {
    let mut top = Fields::parse("", body)?;
    // The gateway encodes the vectors itself, so `encoding_format` is not forwarded.
    top.ignore(&["model", "encoding_format"]);
    let raw = top.take("input").unwrap_or("null");
    let texts = serde_json::from_str::<String>(raw).map(|text| vec![text]);
    let texts = texts.or_else(|_| serde_json::from_str::<Vec<String>>(raw)).map_err(|_| unsupported_error("input"))?;
    let request = Request {
        texts,
        dimensions: top.integer("dimensions")?,
        user: top.text("user")?,
        input_type: top.text("input_type")?,
        task_input_type: None,
        truncate: top.text("truncate")?,
    };
    top.finish()?;
    Ok(request)
}

fn parse_gemini_batch(body: &str) -> Result<Request, Error> {
    let mut top = Fields::parse_proto("", body)?;
    let mut request = Request::default();
    for one in top.array("requests")? {
        parse_gemini_single(one.proto_fields()?, &mut request)?;
    }
    top.finish()?;
    Ok(request)
}

fn parse_gemini_single(mut fields: Fields<'_>, request: &mut Request) -> Result<(), Error> {
    // The task type and title are hints that most models do not use.
    fields.ignore(&["model", "title"]);
    let mut task = fields.take("taskType");
    let mut dimensions = fields.integer("outputDimensionality")?;
    if let Some(mut config) = fields.proto_object("embedContentConfig")? {
        config.ignore(&["title"]);
        task = config.take("taskType").or(task);
        dimensions = config.integer("outputDimensionality")?.or(dimensions);
        config.finish()?;
    }
    if !request.texts.is_empty() && dimensions != request.dimensions {
        return Err(fields.unsupported_error("outputDimensionality"));
    }
    request.dimensions = dimensions;
    request.task_input_type = task.and_then(|task| bedrock::input_type_for_task(task.trim_matches('"')));
    let mut content = fields.proto_object("content")?.ok_or_else(|| fields.missing_error("content"))?;
    content.ignore(&["role"]);
    let mut text = String::new();
    for part in content.array("parts")? {
        let mut part = part.proto_fields()?;
        text.push_str(&part.require_text("text")?);
        part.finish()?;
    }
    content.finish()?;
    request.texts.push(text);
    fields.finish()
}

/// Returns whether an OpenAI client requested base64-encoded vectors.
pub fn wants_base64(body: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct EncodingField {
        encoding_format: Option<String>,
    }
    serde_json::from_slice::<EncodingField>(body).is_ok_and(|field| field.encoding_format.as_deref() == Some("base64"))
}

/// Translates an embeddings response from the provider's format `from` to the client's format `to`. If `is_base64` is
/// set, vectors in the OpenAI format are encoded as Base64.
pub fn translate_response(
    to: Wire,
    from: Wire,
    body: &[u8],
    model: &str,
    usage: &Usage,
    is_base64: bool,
) -> Result<Vec<u8>, &'static str> {
    let text = from_utf8(body).map_err(|_| "is not valid UTF-8")?;
    let vectors = parse_vectors(from, text).map_err(|_| "contains no embeddings")?;
    let mut out = Vec::new();
    object(&mut out, |o| match to {
        Wire::Embeddings => {
            o.text("object", "list").array("data", |data| {
                for (index, raw) in vectors.iter().enumerate() {
                    data.object(|o| {
                        o.text("object", "embedding").integer("index", index as u64);
                        o.raw("embedding", &if is_base64 { encode_base64(raw) } else { (*raw).to_owned() });
                    });
                }
            });
            o.text("model", model).object("usage", |o| {
                _ = o.integer("prompt_tokens", usage.prompt).integer("total_tokens", usage.prompt);
            });
        }
        Wire::GeminiEmbed => _ = o.object("embedding", |o| write_values(o, vectors.first().copied())),
        Wire::GeminiEmbedBatch
        | Wire::Chat
        | Wire::Responses
        | Wire::Anthropic
        | Wire::Gemini
        | Wire::Converse
        | Wire::BedrockEmbed => {
            o.array("embeddings", |all| vectors.iter().for_each(|raw| all.object(|o| write_values(o, Some(raw)))));
        }
    });
    Ok(out)
}

fn write_values(o: &mut Object<'_>, raw: Option<&str>) {
    o.raw("values", raw.unwrap_or("[]"));
}

fn parse_vectors(from: Wire, text: &str) -> Result<Vec<&str>, Error> {
    let mut top = Fields::parse("", text)?;
    let mut found = Vec::new();
    let (list, name) = if from == Wire::Embeddings { ("data", "embedding") } else { ("embeddings", "values") };
    let all = match top.take("embedding") {
        Some(raw) => vec![JsonNode::new("", raw)],
        None => elements(list, top.take(list).ok_or_else(|| type_error(list, "an array"))?)?,
    };
    for one in all {
        found.push(one.fields()?.take(name).ok_or_else(|| type_error(name, "an array"))?);
    }
    Ok(found)
}

/// Converts `raw`, a JSON array of numbers, to OpenAI's base64 embedding encoding of little-endian 32-bit floats.
/// Returns the result as a quoted JSON string.
fn encode_base64(raw: &str) -> String {
    let numbers: Vec<f32> = serde_json::from_str(raw).unwrap_or_default();
    let bytes: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
    quoted(&base64::engine::general_purpose::STANDARD.encode(bytes))
}

/// Returns the token usage reported in an OpenAI or Gemini embeddings response, or `None` if the body has no readable
/// usage.
pub fn reported_usage(body: &[u8]) -> Option<Usage> {
    #[derive(Deserialize)]
    struct UsageEnvelope<'a> {
        #[serde(borrow)]
        usage: Option<&'a RawValue>,
        #[serde(default, rename = "usageMetadata", deserialize_with = "lenient")]
        of_gemini: Option<GeminiCounts>,
    }
    let response: UsageEnvelope<'_> = serde_json::from_slice(body).ok()?;
    let usage = response.usage.and_then(|raw| super::openai::usage::parse_usage(raw.get()));
    usage.or_else(|| response.of_gemini?.usage())
}

/// Returns the response body for Gemini's `countTokens`.
pub fn token_count_body(tokens: u64) -> String {
    object_text(|o| _ = o.integer("totalTokens", tokens))
}
