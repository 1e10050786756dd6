//! Parsing and translation of model API formats.
//!
//! Each format converts to and from the intermediate representation in `chat.rs`, and no format depends on another.
//! This file only selects the reader and the writer for a format. The crate never waits, opens a connection or, outside
//! of tests, reads a file.

mod adapt;
pub mod agent_forms;
pub mod anthropic;
mod billing_header;
mod block_sequencer;
pub mod cache_breakpoints;
pub mod cacheability;
pub mod chat;
pub mod cloud;
mod context_overflow;
pub mod conversation;
pub mod converse;
mod delta_template;
pub mod embed;
pub mod end_user;
pub mod endpoints;
pub mod error;
pub mod error_body;
mod error_field_names;
mod failure_rules;
mod failures;
mod field_fit;
pub mod field_rejection;
mod fields;
pub mod files;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod gemini;
mod hashed_chunks;
mod history_repair;
mod image_output;
pub mod json;
mod json_edit;
pub mod json_limits;
mod json_writer;
pub mod litellm_fields;
pub mod model_fields;
pub mod models;
pub mod openai;
pub mod otel_messages;
mod outgoing;
mod part_repair;
pub mod prefixes;
pub mod profile_overrides;
pub mod provider_tools;
mod reader;
mod reasoning_details;
mod reported_cost;
pub mod request_outline;
pub mod responses;
pub mod rules;
mod schema;
mod segmented_bytes;
mod signature_removal;
mod signatures;
mod splice;
pub mod sse;
mod stop_sequences;
mod surrogates;
#[cfg(test)]
mod tests;
pub mod text_visitor;
pub mod tokens;
mod untranslatable;
pub mod vendor;
pub mod web_search;

pub use adapt::Rewrites;
use chat::{Block, Event, Failure, ModelResponse};
pub use context_overflow::ContextOverflow;
pub use error::Error;
pub use failure_rules::{FailureClass, FailureRule, FailureRules};
pub use failures::{FailedResponse, detect_failed_response, parse_error};
use json_writer::percent_encode;
use outgoing::read_request;
pub use outgoing::{SMALL_BYTES_MAX, UpstreamBody, build_upstream_body, share_long_strings};
pub use prompt_cache;
pub use reader::Reader;
use request_outline::RequestOutline;
pub use segmented_bytes::SegmentedBytes;
pub use signature_removal::strip_signatures;

/// The provider whose API conventions a client follows. The family determines the format of error responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Family {
    /// OpenAI and OpenAI-compatible APIs.
    #[default]
    Openai,
    /// The Anthropic API.
    Anthropic,
    /// The Gemini API.
    Gemini,
}

/// The method names that can follow the model name in a Gemini path.
const GEMINI_METHODS: [&str; 5] =
    ["generateContent", "streamGenerateContent", "embedContent", "batchEmbedContents", "countTokens"];

impl Family {
    /// All API families.
    pub const ALL: [Self; 3] = [Self::Openai, Self::Anthropic, Self::Gemini];

    /// Detects the client's API family from the request's path, query string and headers, defaulting to OpenAI. This is
    /// used for routes that several families share and for unknown routes. `has_header` returns whether the request has
    /// the named header.
    pub fn detect(path: &str, query: Option<&str>, has_header: impl Fn(&str) -> bool) -> Self {
        // Most requests use these paths, so skip the header checks for them.
        if matches!(path, "/v1/chat/completions" | "/v1/responses" | "/v1/embeddings") {
            return Self::Openai;
        }
        let keyed = query.is_some_and(|query| query.split('&').any(|pair| pair.starts_with("key=")));
        // A model name can also contain a colon, e.g. `llama3:8b`.
        let is_of_models = ["/v1/models/", "/models/"].iter().any(|start| path.starts_with(start));
        let verb = path.rsplit_once(':').is_some_and(|(_, verb)| !is_of_models || GEMINI_METHODS.contains(&verb));
        let is_gemini_path = path.starts_with("/v1beta/") && !path.starts_with("/v1beta/openai/");
        let bare = path.trim_start_matches("/v1");
        let is_anthropic_path =
            path.starts_with("/anthropic/") || bare == "/messages" || bare.starts_with("/messages/");
        if is_anthropic_path {
            Self::Anthropic
        } else if has_header("x-goog-api-key") || keyed || verb || is_gemini_path {
            Self::Gemini
        } else if has_header("anthropic-version") {
            Self::Anthropic
        } else {
            Self::Openai
        }
    }
}

/// An API format for requests and responses, such as OpenAI Chat Completions or Anthropic Messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wire {
    /// OpenAI Chat Completions.
    Chat,
    /// OpenAI Responses.
    Responses,
    /// Anthropic Messages.
    Anthropic,
    /// Gemini `generateContent`.
    Gemini,
    /// OpenAI Embeddings.
    Embeddings,
    /// Gemini `embedContent`.
    GeminiEmbed,
    /// Gemini `batchEmbedContents`.
    GeminiEmbedBatch,
    /// Bedrock Converse. Only upstreams use this format.
    Converse,
    /// Titan, Nova or Cohere embeddings on Bedrock. Only upstreams use this format.
    BedrockEmbed,
}

/// The properties of a request that are known from its route, before the body is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The wire format of the request.
    pub wire: Wire,
    /// The model name, if the path contains one.
    pub model: Option<String>,
    /// Whether the path requests a streaming response.
    pub stream: bool,
    /// Whether a streaming response is sent as one JSON array (a Gemini option) instead of as server-sent events.
    pub is_array: bool,
    /// The endpoint type, for endpoints other than chat and embeddings.
    pub kind: Option<&'static endpoints::EndpointKind>,
}

impl Route {
    /// Creates a route that specifies only the wire format.
    pub fn from_wire(wire: Wire) -> Self {
        Self { wire, model: None, stream: false, is_array: false, kind: None }
    }

    /// Creates the route for an endpoint type.
    pub fn from_kind(kind: &'static endpoints::EndpointKind) -> Self {
        Self { kind: Some(kind), ..Self::from_wire(kind.wire) }
    }
}

/// The metadata that a response contains in addition to the model's output.
#[derive(Clone, Debug, Default)]
pub struct ResponseMeta {
    /// The unique part of the response ID, without the prefix that each API format adds, such as `chatcmpl-`.
    pub id: String,
    /// The creation time, in wall-clock seconds since the Unix epoch.
    pub created_s: u64,
    /// The model that the client requested.
    pub model: String,
    /// The gateway's own count of input tokens, for clients that expect a count before the upstream reports usage.
    pub prompt_tokens: u64,
    /// Whether the client asked for token usage at the end of the stream. Only relevant to API formats in which usage
    /// reporting is optional.
    pub wants_usage: bool,
    /// Whether a streaming response is sent as one JSON array (a Gemini option) instead of as server-sent events.
    pub is_array: bool,
    /// The request fields that the response echoes, as names and JSON values.
    pub echoed_fields: Vec<(&'static str, String)>,
    /// The names of the tool namespaces (named groups of tools) in the request. Empty if the request's API format has
    /// no namespaces.
    pub namespaces: Vec<String>,
    /// The names of the request's custom tools, which take free-form text input, if its format supports them.
    pub custom_tools: Vec<String>,
}

impl ResponseMeta {
    /// Returns whether `block` is a call to a custom tool, which takes free-form text input.
    fn is_custom(&self, block: &Block) -> bool {
        matches!(block, Block::Tool { name, .. } if self.custom_tools.contains(name))
    }
}

impl Wire {
    /// Returns the provider whose API defines this wire format: OpenAI, Anthropic or Gemini. Bedrock's formats have no
    /// clients, and follow OpenAI's conventions for authentication and status codes.
    pub fn family(self) -> Family {
        match self {
            Self::Chat | Self::Responses | Self::Embeddings | Self::Converse | Self::BedrockEmbed => Family::Openai,
            Self::Anthropic => Family::Anthropic,
            Self::Gemini | Self::GeminiEmbed | Self::GeminiEmbedBatch => Family::Gemini,
        }
    }

    /// Returns the name of the field that contains the conversation turns, or `None` if the format has no such field.
    pub fn turns_field(self) -> Option<&'static str> {
        match self {
            Self::Chat | Self::Anthropic | Self::Converse => Some("messages"),
            Self::Responses => Some("input"),
            Self::Gemini => Some("contents"),
            Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch | Self::BedrockEmbed => None,
        }
    }

    /// Returns where requests in this API format can contain signed reasoning, as the field names `(array of turns,
    /// array of parts within a turn)`. The second name is empty if reasoning items are direct elements of the first
    /// array. Returns `None` if the format has no reasoning signatures.
    fn signature_array_names(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Anthropic | Self::Converse => Some(("messages", "content")),
            Self::Gemini => Some(("contents", "parts")),
            Self::Responses => Some(("input", "")),
            Self::Chat | Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch | Self::BedrockEmbed => None,
        }
    }

    /// Returns where requests in this format set the output token limit, as `(parent field, field)` with an empty
    /// parent for a top-level field. Returns `None` for embeddings, and for Chat Completions, where the field name
    /// depends on the target.
    fn output_cap_location(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Anthropic => Some(("", "max_tokens")),
            Self::Gemini => Some(("generationConfig", "maxOutputTokens")),
            Self::Responses => Some(("", "max_output_tokens")),
            Self::Converse => Some(("inferenceConfig", "maxTokens")),
            Self::Chat | Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch | Self::BedrockEmbed => None,
        }
    }

    /// Returns the OpenTelemetry operation name (`gen_ai.operation.name`) for requests in this API format, e.g.
    /// `embeddings`.
    pub fn operation(self) -> &'static str {
        if self.is_embedding() { "embeddings" } else { self.family().vendor().operation }
    }

    /// Parses the body of a token counting request into a `RequestOutline`, a shallow summary of its top-level fields.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`Self::parse_outline`].
    pub fn parse_count_outline(self, body: &[u8]) -> Result<RequestOutline, Error> {
        match self {
            Self::Anthropic => anthropic::parse_count_outline(body),
            Self::Responses => responses::parse_outline(body),
            // Of these formats, only Gemini has a token counting route.
            _ => gemini::parse_count_outline(body),
        }
    }

    /// Returns the response body for a token counting request.
    pub fn token_count_body(self, tokens: u64) -> String {
        match self {
            Self::Anthropic => format!(r#"{{"input_tokens":{tokens}}}"#),
            Self::Responses => format!(r#"{{"object":"response.input_tokens","input_tokens":{tokens}}}"#),
            _ => embed::token_count_body(tokens),
        }
    }

    /// Returns whether this is an embeddings format.
    pub fn is_embedding(self) -> bool {
        matches!(self, Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch | Self::BedrockEmbed)
    }

    /// Parses a request body into a `RequestOutline`, a shallow summary of its top-level fields such as the model and
    /// the stream flag. `route` selects the API format.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if a field is missing or has the wrong type. The error names the field.
    pub fn parse_outline(route: &Route, body: &[u8]) -> Result<RequestOutline, Error> {
        if let Some(kind) = route.kind {
            return endpoints::parse_outline(kind, body);
        }
        let mut outline = match route.wire {
            Self::Converse | Self::BedrockEmbed => unreachable!("no route has a format that only upstreams use"),
            Self::Chat => openai::parse_outline(body)?,
            Self::Responses => responses::parse_outline(body)?,
            Self::Anthropic => anthropic::parse_outline(body)?,
            Self::Gemini => gemini::parse_outline(body)?,
            Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch => embed::parse_outline(route.wire, body)?,
        };
        if let Some(model) = &route.model {
            outline.params.model.clone_from(model);
        }
        outline.params.stream |= route.stream;
        Ok(outline)
    }

    /// Returns the upstream request path for this format, relative to the base URL.
    pub fn path(self, model: &str, is_stream: bool) -> String {
        let verb = match self {
            Self::Chat => return "/chat/completions".to_owned(),
            Self::Responses => return "/responses".to_owned(),
            Self::Embeddings => return "/embeddings".to_owned(),
            Self::Anthropic => return "/messages".to_owned(),
            Self::Converse if is_stream => return converse::path(model, converse::STREAM_OPERATION),
            Self::Converse => return converse::path(model, converse::OPERATION),
            Self::BedrockEmbed => return converse::path(model, converse::EMBED_OPERATION),
            Self::Gemini if is_stream => "streamGenerateContent?alt=sse",
            Self::Gemini => "generateContent",
            Self::GeminiEmbed => "embedContent",
            Self::GeminiEmbedBatch => "batchEmbedContents",
        };
        let kind = if model.contains('/') { "" } else { "models/" };
        format!("/{kind}{}:{verb}", percent_encode(model))
    }
}

/// A serializer that converts format-independent events into a stream in the client's format.
#[derive(Debug)]
pub struct Writer(FormatWriter);

#[derive(Debug)]
enum FormatWriter {
    Chat(openai::reply::Writer),
    Anthropic(anthropic::reply::Writer),
    Gemini(gemini::reply::Writer),
    Responses(responses::reply::Writer),
}

impl Writer {
    /// Creates a writer for `wire` with the response metadata `meta`.
    pub fn new(wire: Wire, meta: ResponseMeta) -> Self {
        Self(match wire {
            Wire::Anthropic => FormatWriter::Anthropic(anthropic::reply::Writer::new(meta)),
            Wire::Gemini => FormatWriter::Gemini(gemini::reply::Writer::new(meta)),
            Wire::Responses => FormatWriter::Responses(responses::reply::Writer::new(meta)),
            _ => FormatWriter::Chat(openai::reply::Writer::new(meta)),
        })
    }

    /// Writes `event` to `out` in the client's format.
    pub fn write_event(&mut self, event: Event, out: &mut Vec<u8>) {
        match &mut self.0 {
            FormatWriter::Chat(writer) => writer.write_event(event, out),
            FormatWriter::Anthropic(writer) => writer.write_event(event, out),
            FormatWriter::Gemini(writer) => writer.write_event(event, out),
            FormatWriter::Responses(writer) => writer.write_event(event, out),
        }
    }

    /// Sets the time at which the response was complete, in seconds since the Unix epoch, for formats that report it.
    pub fn set_completed_at(&mut self, seconds: u64) {
        if let FormatWriter::Responses(writer) = &mut self.0 {
            writer.completed_s = Some(seconds);
        }
    }

    /// Writes the end of the stream.
    pub fn end(&mut self, out: &mut Vec<u8>) {
        match &mut self.0 {
            FormatWriter::Chat(writer) => writer.end(out),
            FormatWriter::Anthropic(writer) => writer.end(out),
            FormatWriter::Gemini(writer) => writer.end(out),
            FormatWriter::Responses(writer) => writer.end(out),
        }
    }

    /// Ends a Responses API stream with an event that reports `failure`. Writes nothing for other formats, which have
    /// no dedicated failure event.
    pub fn fail(&mut self, failure: &Failure, out: &mut Vec<u8>) {
        if let FormatWriter::Responses(writer) = &mut self.0 {
            writer.fail(failure, out);
        }
    }

    /// Ends a stream that is framed as a JSON array (a Gemini option) by writing `error` as the last element. Returns
    /// `false` if the stream is not framed as an array.
    pub fn end_array(&mut self, error: &str, out: &mut Vec<u8>) -> bool {
        if let FormatWriter::Gemini(writer) = &mut self.0 { writer.end_array(error, out) } else { false }
    }

    /// Returns the number of response bytes that the writer has buffered.
    pub fn buffered_bytes(&self) -> usize {
        match &self.0 {
            FormatWriter::Responses(writer) => writer.buffered_bytes(),
            FormatWriter::Gemini(writer) => writer.buffered_bytes(),
            FormatWriter::Chat(writer) => writer.custom_arguments.as_ref().map_or(0, String::len),
            FormatWriter::Anthropic(_) => 0,
        }
    }

    /// Removes and returns the JSON of the complete response object that was written at the end of a Responses API
    /// stream. Returns `None` for other formats, or if the stream has not ended.
    pub fn take_response(&mut self) -> Option<String> {
        if let FormatWriter::Responses(writer) = &mut self.0 { writer.final_response.take() } else { None }
    }
}

/// Serializes a non-streaming response in the given format.
pub fn write_response(wire: Wire, response: &ModelResponse, meta: &ResponseMeta) -> Vec<u8> {
    match wire {
        Wire::Anthropic => anthropic::reply::serialize_response(response, meta),
        Wire::Gemini => gemini::reply::serialize_response(response, meta),
        Wire::Responses => responses::reply::serialize_response(response, meta),
        _ => openai::reply::serialize_response(response, meta),
    }
}

/// Returns the error for a body that is not valid JSON. The message does not quote the body.
pub(crate) fn invalid_json_error(cause: &serde_json::Error) -> Error {
    let line = cause.line();
    let column = cause.column();
    let message = match (line, column) {
        // The body is empty, or it is an array.
        (1, 0) => "The request body must be a JSON object.".to_owned(),
        _ => format!("The request body is not valid JSON (line {line}, column {column})."),
    };
    Error::Invalid { message, param: None }
}
