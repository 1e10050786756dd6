//! The cloud platforms that host providers' models, and their request paths.

mod betas;

use crate::bedrock::INVOKE_PATH;
use crate::models::bedrock_model_name;
use crate::{Wire, percent_encode};

/// The name prefix of Mistral models on Vertex, which serves them on a separate path.
pub const MISTRAL_PREFIX: &str = "mistralai/";

/// The prefixes of the Bedrock model IDs that Bedrock's OpenAI-compatible API does not serve.
const BEDROCK_API_PREFIXES: [&str; 12] = [
    "amazon.nova",
    "amazon.titan",
    "meta.llama",
    "mistral.mistral-7b",
    "mistral.mixtral",
    "mistral.mistral-small-24",
    "mistral.mistral-large-24",
    "mistral.pixtral",
    "cohere.",
    "ai21.",
    "writer.palmyra-x",
    "deepseek.r1",
];

/// Returns whether a Bedrock model ID, inference profile or ARN identifies a model that needs Bedrock's own API.
pub fn needs_bedrock_api(model: &str) -> bool {
    let name = bedrock_model_name(model);
    BEDROCK_API_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// A cloud platform that hosts other vendors' models and needs requests adapted to its own API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloud {
    /// Vertex AI.
    Vertex,
    /// Azure OpenAI and Microsoft Foundry.
    Azure,
    /// Amazon Bedrock, accessed through its `bedrock-runtime` endpoint.
    Bedrock,
    /// Amazon Bedrock, accessed through its `bedrock-mantle` endpoint.
    BedrockMantle,
}

impl Cloud {
    /// Returns the display name of the platform.
    pub fn name(self) -> &'static str {
        match self {
            Self::Vertex => "Vertex AI",
            Self::Azure => "Azure",
            Self::Bedrock | Self::BedrockMantle => "Bedrock",
        }
    }

    /// Returns whether this cloud platform accepts requests in the API format `wire`.
    ///
    /// All text generation formats are accepted. Azure also accepts the embeddings formats. Bedrock and Vertex AI have
    /// their own embeddings formats, so Bedrock accepts none of the gateway's and Vertex AI accepts only Gemini's
    /// `embedContent`.
    pub fn accepts(self, wire: Wire) -> bool {
        !wire.is_embedding() || self == Self::Azure || self == Self::Vertex && wire == Wire::GeminiEmbed
    }

    /// Returns the URL path for a request to `model` in the API format `wire` on this cloud platform.
    ///
    /// For Vertex AI, the path is relative to the URL of the project and location. On Bedrock, the path for a Claude
    /// model that requires the `InvokeModel` API starts with [`INVOKE_PATH`]. All other requests use [`Wire::path`].
    ///
    /// Sources: `vertex/_client.py` and `bedrock/_client.py` in anthropic; `_transformers.py` in google-genai; Google,
    /// "Call Vertex AI models by using the OpenAI library".
    pub fn path(self, wire: Wire, model: &str, is_stream: bool) -> String {
        let name = |model: &str| percent_encode(model).replace('/', "%2F");
        let predict = if is_stream { "streamRawPredict" } else { "rawPredict" };
        match (self, wire) {
            (Self::Vertex, Wire::Anthropic) => format!("/publishers/anthropic/models/{}:{predict}", name(model)),
            (Self::Vertex, Wire::Chat) if model.starts_with(MISTRAL_PREFIX) => {
                format!("/publishers/mistralai/models/{}:{predict}", name(&model[MISTRAL_PREFIX.len()..]))
            }
            (Self::Vertex, Wire::Chat | Wire::Responses | Wire::Embeddings) => {
                format!("/endpoints/openapi{}", wire.path(model, is_stream))
            }
            // Tuned models are named `endpoints/ID`.
            (Self::Vertex, _) if model.starts_with("endpoints/") => wire.path(model, is_stream),
            (Self::Vertex, _) => format!("/publishers/google{}", wire.path(model, is_stream)),
            (_, Wire::Anthropic) if self.uses_invoke_model(model) => {
                let verb = if is_stream { "invoke-with-response-stream" } else { "invoke" };
                format!("{INVOKE_PATH}{}/{verb}", name(model).replace('@', "%40"))
            }
            _ => wire.path(model, is_stream),
        }
    }

    /// Returns whether this platform is Bedrock and the Claude model `model` must be called through Bedrock's
    /// `InvokeModel` API. This applies to Claude 4.6 and older, and to any model identified by an Amazon Resource Name
    /// (ARN).
    ///
    /// Source: Anthropic, "Claude on Amazon Bedrock (Opus 4.6 and earlier)".
    pub fn uses_invoke_model(self, model: &str) -> bool {
        self == Self::Bedrock && ["arn:", "-v1", "-v2", "claude-sonnet-4-6"].iter().any(|mark| model.contains(mark))
    }
}
