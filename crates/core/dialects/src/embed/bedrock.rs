//! The embeddings formats of Amazon Titan, Amazon Nova and Cohere on Bedrock's `InvokeModel` API.
//!
//! One client request can need several upstream requests, because Titan and Nova embed one text at a time and Cohere at
//! most 96. The translated body therefore has one upstream request per line, and [`ResponseCollector`] joins the
//! responses.
//!
//! Sources: AWS, "Amazon Titan Embeddings G1 - Text" and "Cohere Embed and Cohere Embed v4 models" in the Bedrock user
//! guide, and AWS's samples for Nova Multimodal Embeddings.

use super::Request;
use crate::error::Error;
use crate::fields::unsupported_error;
use crate::json::{UNREADABLE, lenient};
use crate::json_writer::{Object, object};
use crate::models::bedrock_model_name;
use serde::Deserialize;
use serde_json::value::RawValue;

/// The maximum number of texts in a client's request, which bounds the number of upstream requests. OpenAI has the same
/// limit.
const TEXTS_MAX: usize = 2_048;
/// The maximum number of texts that Cohere accepts in one request.
const COHERE_TEXTS_MAX: usize = 96;
/// The values of Cohere's `input_type` for text.
const INPUT_TYPES: [&str; 4] = ["search_document", "search_query", "classification", "clustering"];
/// Nova's `embeddingPurpose` for each of `INPUT_TYPES`.
const NOVA_PURPOSES: [&str; 4] = ["GENERIC_INDEX", "GENERIC_RETRIEVAL", "CLASSIFICATION", "CLUSTERING"];

/// The models that share a request format.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ModelFamily {
    Titan,
    Nova,
    Cohere,
}

impl ModelFamily {
    fn from_model(model: &str) -> Option<Self> {
        let name = bedrock_model_name(model);
        let prefixes = [
            ("amazon.titan-embed", Self::Titan),
            ("amazon.nova-2-multimodal-embeddings", Self::Nova),
            ("cohere.embed", Self::Cohere),
        ];
        prefixes.into_iter().find(|(prefix, _)| name.starts_with(prefix)).map(|(_, family)| family)
    }
}

/// Returns the Cohere `input_type` that corresponds to a Gemini `taskType`, if there is one.
pub(super) fn input_type_for_task(task: &str) -> Option<&'static str> {
    match task {
        "RETRIEVAL_QUERY" | "CODE_RETRIEVAL_QUERY" | "QUESTION_ANSWERING" => Some("search_query"),
        "CLASSIFICATION" => Some("classification"),
        "CLUSTERING" => Some("clustering"),
        _ => None,
    }
}

/// Writes the upstream requests for `model`, one per line.
///
/// # Errors
/// Returns an error if the model is not a supported embedding model, or if it cannot serve the request.
pub(super) fn write_requests(request: &Request, model: &str) -> Result<Vec<u8>, Error> {
    let Some(family) = ModelFamily::from_model(model) else {
        let message = "This Bedrock model does not support embeddings. Use a Titan, Nova or Cohere embedding model.";
        return Err(Error::invalid("model", message));
    };
    if family == ModelFamily::Titan && request.truncate.is_some() {
        return Err(unsupported_error("truncate"));
    }
    let count = request.texts.len();
    if !(1..=TEXTS_MAX).contains(&count) {
        let message = format!("The request has {count} texts, but this model accepts 1 to 2,048 texts per request.");
        return Err(Error::invalid("input", message));
    }
    let input_type = match request.input_type.as_deref() {
        Some(_) if family == ModelFamily::Titan => return Err(unsupported_error("input_type")),
        Some(input_type) if !INPUT_TYPES.contains(&input_type) => {
            let message = format!("'input_type' must be one of {}.", INPUT_TYPES.join(", "));
            return Err(Error::invalid("input_type", message));
        }
        input_type => input_type.or(request.task_input_type).unwrap_or(INPUT_TYPES[0]),
    };
    let mut out = Vec::new();
    for texts in request.texts.chunks(if family == ModelFamily::Cohere { COHERE_TEXTS_MAX } else { 1 }) {
        out.extend((!out.is_empty()).then_some(b'\n'));
        object(&mut out, |o| match family {
            ModelFamily::Titan => write_dimensions(o.text("inputText", &texts[0]), "dimensions", request),
            ModelFamily::Nova => write_nova(o, request, &texts[0], input_type),
            ModelFamily::Cohere => write_cohere(o, request, texts, input_type),
        });
    }
    Ok(out)
}

fn write_cohere(o: &mut Object<'_>, request: &Request, texts: &[String], input_type: &str) {
    o.texts("texts", texts).text("input_type", input_type).raw("embedding_types", r#"["float"]"#);
    // The values differ between Cohere's versions, so Bedrock validates them.
    if let Some(truncate) = &request.truncate {
        o.text("truncate", truncate);
    }
    write_dimensions(o, "output_dimension", request);
}

fn write_nova(o: &mut Object<'_>, request: &Request, text: &str, input_type: &str) {
    let purpose = INPUT_TYPES.iter().position(|known| *known == input_type).unwrap_or(0);
    // Nova requires a mode. `NONE` rejects a text that is too long, as OpenAI does.
    let truncation = request.truncate.as_deref().unwrap_or("NONE");
    o.text("taskType", "SINGLE_EMBEDDING").object("singleEmbeddingParams", |o| {
        o.text("embeddingPurpose", NOVA_PURPOSES[purpose]);
        o.object("text", |o| _ = o.text("truncationMode", truncation).text("value", text));
        write_dimensions(o, "embeddingDimension", request);
    });
}

fn write_dimensions(o: &mut Object<'_>, name: &'static str, request: &Request) {
    if let Some(dimensions) = request.dimensions {
        o.raw(name, &dimensions.to_string());
    }
}

/// Joins the upstream responses to one client request.
#[derive(Debug, Default)]
pub struct ResponseCollector {
    vectors: Vec<String>,
    bytes: usize,
    tokens: u64,
    /// Whether a response had no token count, in which case the gateway counts the tokens itself.
    lacks_count: bool,
}

/// A Titan, Nova or Cohere response.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response<'a> {
    #[serde(borrow)]
    embedding: Option<&'a RawValue>,
    #[serde(borrow)]
    embeddings: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "lenient")]
    input_text_token_count: Option<u64>,
}

#[derive(Deserialize)]
struct VectorsByType<'a> {
    #[serde(borrow)]
    float: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
struct NovaVector<'a> {
    #[serde(borrow)]
    embedding: &'a RawValue,
}

/// Parses a list of vectors, each of which Nova wraps in an object.
fn parse_list(raw: &str) -> Vec<&RawValue> {
    if !raw[1..].trim_start().starts_with('{') {
        return serde_json::from_str(raw).unwrap_or_default();
    }
    let wrapped: Vec<NovaVector<'_>> = serde_json::from_str(raw).unwrap_or_default();
    wrapped.into_iter().map(|vector| vector.embedding).collect()
}

impl ResponseCollector {
    /// Adds the response to the next upstream request. `header_tokens` is the input token count from its headers.
    pub fn add(&mut self, body: &[u8], header_tokens: Option<u64>) -> Result<(), &'static str> {
        let response: Response<'_> = serde_json::from_slice(body).map_err(|_| UNREADABLE)?;
        let vectors = match (response.embedding, response.embeddings.map(RawValue::get)) {
            (Some(vector), _) => vec![vector],
            (None, Some(raw)) if raw.starts_with('[') => parse_list(raw),
            (None, Some(raw)) => {
                serde_json::from_str::<VectorsByType<'_>>(raw).map(|all| all.float).unwrap_or_default()
            }
            (None, None) => Vec::new(),
        };
        if vectors.is_empty() || vectors.iter().any(|vector| !vector.get().starts_with('[')) {
            return Err("contains no embeddings");
        }
        self.vectors.extend(vectors.iter().map(|vector| vector.get().to_owned()));
        self.bytes += vectors.iter().map(|vector| vector.get().len()).sum::<usize>();
        let tokens = response.input_text_token_count.or(header_tokens);
        self.lacks_count |= tokens.is_none();
        self.tokens = self.tokens.saturating_add(tokens.unwrap_or(0));
        Ok(())
    }

    /// Returns the size of the vectors that have been collected, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the joined response, which [`super::translate_response`] and [`super::reported_usage`] can read.
    pub fn finish(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes);
        object(&mut out, |o| {
            o.array("embeddings", |all| self.vectors.iter().for_each(|raw| all.object(|o| _ = o.raw("values", raw))));
            if !self.lacks_count {
                self.write_usage(o);
            }
        });
        out
    }

    /// Returns an error body that has `message` and the usage of the requests that succeeded, which Bedrock bills.
    pub fn fail(self, message: &str) -> Vec<u8> {
        let mut out = Vec::new();
        object(&mut out, |o| self.write_usage(o.text("message", message)));
        out
    }

    fn write_usage(&self, o: &mut Object<'_>) {
        o.object("usage", |o| _ = o.integer("prompt_tokens", self.tokens).integer("total_tokens", self.tokens));
    }
}
