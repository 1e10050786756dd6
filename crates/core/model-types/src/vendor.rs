//! A table of provider-specific details other than the body format, with one entry per provider.
//!
//! All code that depends on the provider reads this table, so a new provider is added here.

use crate::{Family, Wire};

/// The conventions of a provider's API and of its SDKs, such as header names and status codes.
#[derive(Debug)]
pub struct Vendor {
    /// The provider name used in the configuration, in `rules.toml` and as the tag on reasoning signatures.
    pub name: &'static str,
    /// The provider name used in traces. Source: OpenTelemetry, "Semantic conventions for generative AI",
    /// `gen_ai.provider.name`.
    pub name_in_traces: &'static str,
    /// The operation name of a generation request in traces. Source: OpenTelemetry, `gen_ai.operation.name`.
    pub operation: &'static str,
    /// The provider's API host name and its version path, e.g. `("api.openai.com", "/v1")`. Users often omit the
    /// version path from a base URL.
    ///
    /// Sources: <https://platform.openai.com/docs/api-reference>, <https://docs.anthropic.com/en/api/overview>,
    /// <https://ai.google.dev/api>
    pub host: (&'static str, &'static str),
    /// The prefixes by which this provider's model names are recognized, where `#` matches a digit. Open-weight models
    /// such as `gpt-oss` are not listed, because their name does not show who hosts them.
    pub model_prefixes: &'static [&'static str],
    /// The environment variable from which the provider's SDK reads the API key. Sources: `openai/_client.py`,
    /// `anthropic/_client.py`, `google/genai/_api_client.py`.
    pub key_variable: &'static str,
    /// The endpoint paths, such as `/chat/completions`, that users mistakenly include in a base URL. An entry that ends
    /// in `/`, such as `/models/`, stands for that path plus whatever follows it.
    pub endpoints: &'static [&'static str],
    /// Whether the provider's SDK appends the API version to a base URL, so that users configure the URL without it.
    pub sdk_adds_version: bool,
    /// The name of the API key header and the prefix of its value.
    pub key_header: (&'static str, &'static str),
    /// The name and default value of a header that the provider requires on every request, if any. The default is used
    /// when the client omits the header.
    pub required_header: Option<(&'static str, &'static str)>,
    /// The name prefixes of the client request headers that are forwarded to this provider, including the headers of
    /// its SDK. Matching by prefix also covers headers that the provider adds later.
    pub client_headers: &'static [&'static str],
    /// The name prefixes of the client request headers that are never forwarded to this provider. These headers
    /// identify the client or the client's own provider account, so they do not apply when the gateway calls the
    /// provider with the gateway's API key.
    pub withheld_headers: &'static [&'static str],
    /// The HTTP status that the provider returns for an unknown API key.
    pub invalid_key_status: u16,
    /// The percentage of cached input tokens that counts toward the provider's rate limits: 100 if they count fully,
    /// and 0 if they do not count.
    ///
    /// Sources: Anthropic, "Rate limits", "cache-aware ITPM"; OpenAI, "Prompt caching", "Does prompt caching affect
    /// rate limits?".
    pub cached_input_percent: u8,
    /// The provider's API formats: first for text generation, and second for embeddings. The second is `None` if the
    /// provider has no embeddings API.
    pub wires: (Wire, Option<Wire>),
    /// The HTTP status by which this provider's API signals to its clients that it is overloaded: 503, or 529 for
    /// Anthropic.
    pub overloaded_status: u16,
    /// The SSE text to write before the `data:` line of an error event, such as an `event: error` line. Empty if the
    /// provider's error events have no name.
    pub error_event: &'static str,
    /// The SSE text that the gateway sends to the provider's clients to keep an idle stream open.
    pub ping: &'static str,
    /// Whether this provider's client SDKs ignore SSE comment lines, which makes it safe to send comments to them.
    /// Google's Python SDK does not: it parses every non-empty line that is not a `data:` line as JSON
    /// (`google/genai/_api_client.py`).
    pub ignores_sse_comments: bool,
    /// The name of an additional response header in which the provider's clients expect the request ID, if any.
    pub request_id_header: Option<&'static str>,
    /// The names of the rate limit response headers. The first array is for requests and the second for tokens, each in
    /// the order limit, remaining, reset time.
    pub rate_limit_headers: [[&'static str; 3]; 2],
    /// Whether the provider's rate limit reset headers contain a timestamp instead of a duration.
    pub resets_are_timestamps: bool,
    /// The two prefixes that identify this provider's reasoning signatures in raw JSON, after the gateway has tagged
    /// them with the provider name. The first is the plain tag with its opening quote, e.g. `"openai:`. The second is
    /// the base64 form of the tag, which Gemini clients receive.
    pub signature_prefixes: [&'static str; 2],
    /// Whether the provider's clients decode reasoning signatures as base64 bytes, so that any signature sent to them
    /// must be valid base64.
    pub signatures_are_bytes: bool,
}

const OPENAI_LIMITS: [[&str; 3]; 2] = [
    ["x-ratelimit-limit-requests", "x-ratelimit-remaining-requests", "x-ratelimit-reset-requests"],
    ["x-ratelimit-limit-tokens", "x-ratelimit-remaining-tokens", "x-ratelimit-reset-tokens"],
];

/// The API conventions of OpenAI, Anthropic and Gemini, in the order of the [`Family`] variants.
static VENDORS: [Vendor; Family::ALL.len()] = [
    Vendor {
        name: "openai",
        name_in_traces: "openai",
        operation: "chat",
        host: ("api.openai.com", "/v1"),
        model_prefixes: &[
            "gpt-#",
            "o#",
            "chatgpt-",
            "text-embedding-",
            "whisper-1",
            "tts-1",
            "dall-e-",
            "gpt-image-",
            "gpt-realtime",
            "omni-moderation-",
        ],
        key_variable: "OPENAI_API_KEY",
        endpoints: &["/chat/completions", "/completions", "/responses", "/embeddings"],
        sdk_adds_version: false,
        key_header: ("authorization", "Bearer "),
        required_header: None,
        client_headers: &["openai-", "x-openai-", "x-client-request-id", "x-stainless-"],
        // These are the `organization` and `project` options of the OpenAI SDK.
        withheld_headers: &["openai-organization", "openai-project"],
        invalid_key_status: 401,
        cached_input_percent: 100,
        wires: (Wire::Chat, Some(Wire::Embeddings)),
        overloaded_status: 503,
        error_event: "",
        ping: ": ping\n\n",
        ignores_sse_comments: true,
        request_id_header: None,
        rate_limit_headers: OPENAI_LIMITS,
        resets_are_timestamps: false,
        signature_prefixes: ["\"openai:", "\"b3BlbmFpO"],
        signatures_are_bytes: false,
    },
    Vendor {
        name: "anthropic",
        name_in_traces: "anthropic",
        operation: "chat",
        host: ("api.anthropic.com", "/v1"),
        model_prefixes: &["claude-"],
        key_variable: "ANTHROPIC_API_KEY",
        endpoints: &["/messages"],
        sdk_adds_version: true,
        key_header: ("x-api-key", ""),
        required_header: Some(("anthropic-version", "2023-06-01")),
        client_headers: &["anthropic-", "x-anthropic-", "x-stainless-"],
        withheld_headers: &[],
        invalid_key_status: 401,
        cached_input_percent: 0,
        wires: (Wire::Anthropic, None),
        overloaded_status: 529,
        error_event: "event: error\n",
        ping: "event: ping\ndata: {\"type\": \"ping\"}\n\n",
        ignores_sse_comments: true,
        request_id_header: Some("request-id"),
        rate_limit_headers: [
            [
                "anthropic-ratelimit-requests-limit",
                "anthropic-ratelimit-requests-remaining",
                "anthropic-ratelimit-requests-reset",
            ],
            [
                "anthropic-ratelimit-tokens-limit",
                "anthropic-ratelimit-tokens-remaining",
                "anthropic-ratelimit-tokens-reset",
            ],
        ],
        resets_are_timestamps: true,
        signature_prefixes: ["\"anthropic:", "\"YW50aHJvcGljO"],
        signatures_are_bytes: false,
    },
    Vendor {
        name: "gemini",
        name_in_traces: "gcp.gemini",
        operation: "generate_content",
        host: ("generativelanguage.googleapis.com", "/v1beta"),
        model_prefixes: &["gemini-"],
        key_variable: "GEMINI_API_KEY",
        endpoints: &["/models/"],
        sdk_adds_version: false,
        key_header: ("x-goog-api-key", ""),
        required_header: None,
        client_headers: &["x-goog-", "x-gemini-"],
        // These headers include the billing project and the user identity from Google's Identity-Aware Proxy
        // (cloud.google.com/iap/docs/identity-howto).
        withheld_headers: &["x-goog-api-key", "x-goog-user-project", "x-goog-authenticated-user-", "x-goog-iap-"],
        // The error reason is `API_KEY_INVALID`.
        invalid_key_status: 400,
        cached_input_percent: 100,
        wires: (Wire::Gemini, Some(Wire::GeminiEmbedBatch)),
        overloaded_status: 503,
        error_event: "",
        ping: "\n",
        ignores_sse_comments: false,
        request_id_header: None,
        rate_limit_headers: OPENAI_LIMITS,
        resets_are_timestamps: false,
        signature_prefixes: ["\"gemini:", "\"Z2VtaW5pO"],
        signatures_are_bytes: true,
    },
];

impl Family {
    /// Infers the API family from a model name, e.g. Anthropic for `claude-*`. Returns `None` if the name does not
    /// start with a known provider's prefix.
    pub fn from_model(name: &str) -> Option<Self> {
        let begins = |begin: &str| match begin.strip_suffix('#') {
            Some(begin) => name.strip_prefix(begin).is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit())),
            None => name.starts_with(begin),
        };
        Self::ALL.into_iter().find(|family| family.vendor().model_prefixes.iter().any(|begin| begins(begin)))
    }

    /// Returns the provider details for this family.
    pub fn vendor(self) -> &'static Vendor {
        &VENDORS[self as usize]
    }
}

impl Vendor {
    /// Returns whether a client header should be forwarded to this provider.
    pub fn accepts_header(&self, name: &str) -> bool {
        let is_among = |starts: &[&str]| starts.iter().any(|start| name.starts_with(start));
        is_among(self.client_headers) && !is_among(self.withheld_headers)
    }

    /// Returns the API format in which to send a request to this provider, given the client's format `wire`. Returns
    /// `None` for an embeddings request if the provider has no embeddings API.
    pub fn upstream_wire(&self, wire: Wire) -> Option<Wire> {
        let (generation, embeddings) = self.wires;
        match wire.is_embedding() {
            false => Some(generation),
            true => embeddings
                .map(|embeddings_wire| if embeddings_wire.family() == wire.family() { wire } else { embeddings_wire }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    #[test]
    fn each_entry_matches_its_family_and_its_signatures_carry_its_name() {
        for family in Family::ALL {
            let vendor = family.vendor();
            assert_eq!(vendor.wires.0.family(), family);
            assert_eq!(vendor.signature_prefixes[0], format!("\"{}:", vendor.name));
            let as_bytes = format!("\"{}", STANDARD.encode(format!("{}:{}", vendor.name, "seal")));
            assert!(as_bytes.starts_with(vendor.signature_prefixes[1]), "{as_bytes}");
        }
    }

    #[test]
    fn embeddings_keep_their_format_where_the_provider_supports_it() {
        let [openai, anthropic, gemini] = Family::ALL.map(Family::vendor);
        assert_eq!(gemini.upstream_wire(Wire::GeminiEmbed), Some(Wire::GeminiEmbed));
        assert_eq!(gemini.upstream_wire(Wire::Embeddings), Some(Wire::GeminiEmbedBatch));
        assert_eq!(openai.upstream_wire(Wire::GeminiEmbed), Some(Wire::Embeddings));
        assert_eq!(
            (anthropic.upstream_wire(Wire::Embeddings), anthropic.upstream_wire(Wire::Gemini)),
            (None, Some(Wire::Anthropic))
        );
    }
}
