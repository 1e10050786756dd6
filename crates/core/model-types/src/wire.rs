//! The API formats, their families and their upstream paths.

use crate::{bedrock, percent_encode};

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
    pub fn signature_array_names(self) -> Option<(&'static str, &'static str)> {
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
    pub fn output_cap_location(self) -> Option<(&'static str, &'static str)> {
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

    /// Returns whether this is an embeddings format.
    pub fn is_embedding(self) -> bool {
        matches!(self, Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch | Self::BedrockEmbed)
    }

    /// Returns the upstream request path for this format, relative to the base URL.
    pub fn path(self, model: &str, is_stream: bool) -> String {
        let verb = match self {
            Self::Chat => return "/chat/completions".to_owned(),
            Self::Responses => return "/responses".to_owned(),
            Self::Embeddings => return "/embeddings".to_owned(),
            Self::Anthropic => return "/messages".to_owned(),
            Self::Converse if is_stream => return bedrock::path(model, bedrock::STREAM_OPERATION),
            Self::Converse => return bedrock::path(model, bedrock::OPERATION),
            Self::BedrockEmbed => return bedrock::path(model, bedrock::EMBED_OPERATION),
            Self::Gemini if is_stream => "streamGenerateContent?alt=sse",
            Self::Gemini => "generateContent",
            Self::GeminiEmbed => "embedContent",
            Self::GeminiEmbedBatch => "batchEmbedContents",
        };
        let kind = if model.contains('/') { "" } else { "models/" };
        format!("/{kind}{}:{verb}", percent_encode(model))
    }
}
