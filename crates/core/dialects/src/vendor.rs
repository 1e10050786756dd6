//! What is particular to each vendor beside how its dialect is written: a row for each. Whoever deals with vendors asks the row, so that a new
//! one is added here.

use crate::{Family, Wire};

/// What is particular to a vendor's API, and to clients that are made for it.
#[derive(Debug)]
pub struct Vendor {
    /// Its name in the configuration, in `models.toml` and before the seals of its thoughts.
    pub name: &'static str,
    /// Its name in traces. Source: OpenTelemetry, "Semantic conventions for generative AI", `gen_ai.provider.name`.
    pub name_in_traces: &'static str,
    /// What traces call a request for an answer. Source: as above, `gen_ai.operation.name`.
    pub operation: &'static str,
    /// Where its API is, and the version behind that, which many leave out. Sources: <https://platform.openai.com/docs/api-reference>,
    /// <https://docs.anthropic.com/en/api/overview>, <https://ai.google.dev/api>
    pub host: (&'static str, &'static str),
    /// How the names of its models begin; `#` is a digit. Models of open weights, as `gpt-oss`, are at whoever runs them.
    pub models: &'static [&'static str],
    /// Where its own SDK finds a key: `openai/_client.py`, `anthropic/_client.py`, `google/genai/_api_client.py`.
    pub key_variable: &'static str,
    /// Endpoints that people leave at the end of its base URL; one with `/` at its end has more behind it.
    pub endpoints: &'static [&'static str],
    /// Whether its own SDK adds the version to a base URL, so that people give it without one.
    pub sdk_adds_version: bool,
    /// The header that carries a key, and what stands before the key there.
    pub key: (&'static str, &'static str),
    /// A header that each request needs, and its value where the client says none.
    pub needs_header: Option<(&'static str, &'static str)>,
    /// How headers begin that clients send to it alone, with those of its SDK. What is new begins so, too.
    pub client_headers: &'static [&'static str],
    /// Those of them that stay here: they have to fit the key, which is the gateway's, or say who asks.
    pub held_back: &'static [&'static str],
    /// The status with which it refuses a key that it does not know.
    pub refuses_key_with: u16,
    /// How much a token of a prompt counts in its limits that it reads out of its cache, in percent. Sources: Anthropic, "Rate limits",
    /// "cache-aware ITPM"; OpenAI, "Prompt caching", "Does prompt caching affect rate limits?".
    pub cached_input_percent: u8,
    /// The form in which it is asked for answers, and for embeddings, where it has those.
    pub wires: (Wire, Option<Wire>),
    /// What stands in answers of its models that may be none.
    pub failure_marks: &'static [&'static str],
    /// The status that its clients take for an overload.
    pub overloaded: u16,
    /// What stands before the data of an event with an error.
    pub error_event: &'static str,
    /// What keeps a stream open and says nothing.
    pub ping: &'static str,
    /// Whether its clients pass over comments in a stream. Google's SDK for Python takes every line for JSON that is neither empty nor data
    /// (`google/genai/_api_client.py`).
    pub takes_comments: bool,
    /// Another header of a reply that has the request's id.
    pub request_id: Option<&'static str>,
    /// Headers of what is left of requests and of tokens: the limit, the rest, and when it is full again.
    pub limits: [[&'static str; 3]; 2],
    /// Whether that is a moment, and not a time span.
    pub resets_at_moments: bool,
    /// How seals of its thoughts begin, as JSON, where a client of another vendor keeps them: as text, and as the bytes that Google's take
    /// them for, which are base64.
    pub seals: [&'static str; 2],
    /// Whether its clients take seals for bytes.
    pub seals_are_bytes: bool,
}

const OPENAI_LIMITS: [[&str; 3]; 2] = [
    ["x-ratelimit-limit-requests", "x-ratelimit-remaining-requests", "x-ratelimit-reset-requests"],
    ["x-ratelimit-limit-tokens", "x-ratelimit-remaining-tokens", "x-ratelimit-reset-tokens"],
];

/// Every vendor, in the order of [`Family`].
static VENDORS: [Vendor; Family::ALL.len()] = [
    Vendor {
        name: "openai",
        name_in_traces: "openai",
        operation: "chat",
        host: ("api.openai.com", "/v1"),
        models: &[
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
        key: ("authorization", "Bearer "),
        needs_header: None,
        client_headers: &["openai-", "x-openai-", "x-client-request-id", "x-stainless-"],
        // openai SDK: `organization`, `project`.
        held_back: &["openai-organization", "openai-project"],
        refuses_key_with: 401,
        cached_input_percent: 100,
        wires: (Wire::Chat, Some(Wire::Embeddings)),
        failure_marks: &["\"error\""],
        overloaded: 503,
        error_event: "",
        ping: ": ping\n\n",
        takes_comments: true,
        request_id: None,
        limits: OPENAI_LIMITS,
        resets_at_moments: false,
        seals: ["\"openai:", "\"b3BlbmFpO"],
        seals_are_bytes: false,
    },
    Vendor {
        name: "anthropic",
        name_in_traces: "anthropic",
        operation: "chat",
        host: ("api.anthropic.com", "/v1"),
        models: &["claude-"],
        key_variable: "ANTHROPIC_API_KEY",
        endpoints: &["/messages"],
        sdk_adds_version: true,
        key: ("x-api-key", ""),
        needs_header: Some(("anthropic-version", "2023-06-01")),
        client_headers: &["anthropic-", "x-anthropic-", "x-stainless-"],
        held_back: &[],
        refuses_key_with: 401,
        cached_input_percent: 0,
        wires: (Wire::Anthropic, None),
        failure_marks: &["\"error\"", "schema_enforcement_failed"],
        overloaded: 529,
        error_event: "event: error\n",
        ping: "event: ping\ndata: {\"type\": \"ping\"}\n\n",
        takes_comments: true,
        request_id: Some("request-id"),
        limits: [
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
        resets_at_moments: true,
        seals: ["\"anthropic:", "\"YW50aHJvcGljO"],
        seals_are_bytes: false,
    },
    Vendor {
        name: "gemini",
        name_in_traces: "gcp.gemini",
        operation: "generate_content",
        host: ("generativelanguage.googleapis.com", "/v1beta"),
        models: &["gemini-"],
        key_variable: "GEMINI_API_KEY",
        endpoints: &["/models/"],
        sdk_adds_version: false,
        key: ("x-goog-api-key", ""),
        needs_header: None,
        client_headers: &["x-goog-", "x-gemini-"],
        // A project that is billed; and what Google's own login proxy says of people: cloud.google.com/iap/docs/identity-howto.
        held_back: &["x-goog-api-key", "x-goog-user-project", "x-goog-authenticated-user-", "x-goog-iap-"],
        // Its word is `API_KEY_INVALID`.
        refuses_key_with: 400,
        cached_input_percent: 100,
        wires: (Wire::Gemini, Some(Wire::GeminiEmbedBatch)),
        failure_marks: &["\"error\"", "MALFORMED", "_TOOL_CALL", "MISSING_THOUGHT"],
        overloaded: 503,
        error_event: "",
        ping: "\n",
        takes_comments: false,
        request_id: None,
        limits: OPENAI_LIMITS,
        resets_at_moments: false,
        seals: ["\"gemini:", "\"Z2VtaW5pO"],
        seals_are_bytes: true,
    },
];

impl Family {
    /// Whose model has a name that no other vendor gives.
    pub fn of_model(name: &str) -> Option<Self> {
        let begins = |begin: &str| match begin.strip_suffix('#') {
            Some(begin) => name.strip_prefix(begin).is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit())),
            None => name.starts_with(begin),
        };
        Self::ALL.into_iter().find(|family| family.vendor().models.iter().any(|begin| begins(begin)))
    }

    /// What is particular to its vendor.
    pub fn vendor(self) -> &'static Vendor {
        &VENDORS[self as usize]
    }
}

impl Vendor {
    /// Whether a header of a client's is for it.
    pub fn knows_header(&self, name: &str) -> bool {
        let is_among = |starts: &[&str]| starts.iter().any(|start| name.starts_with(start));
        is_among(self.client_headers) && !is_among(self.held_back)
    }

    /// The form in which it takes a request that came in `wire`; none where it has no such thing.
    pub fn takes(&self, wire: Wire) -> Option<Wire> {
        let (answers, embeddings) = self.wires;
        match wire.is_embedding() {
            false => Some(answers),
            true => embeddings.map(|own| if own.family() == wire.family() { wire } else { own }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    #[test]
    fn each_row_is_of_its_family_and_its_seals_bear_its_name() {
        for family in Family::ALL {
            let vendor = family.vendor();
            assert_eq!(vendor.wires.0.family(), family);
            assert_eq!(vendor.seals[0], format!("\"{}:", vendor.name));
            let as_bytes = format!("\"{}", STANDARD.encode(format!("{}:{}", vendor.name, "seal")));
            assert!(as_bytes.starts_with(vendor.seals[1]), "{as_bytes}");
        }
    }

    #[test]
    fn embeddings_keep_their_form_where_the_vendor_has_it() {
        let [openai, anthropic, gemini] = Family::ALL.map(Family::vendor);
        assert_eq!(gemini.takes(Wire::GeminiEmbed), Some(Wire::GeminiEmbed));
        assert_eq!(gemini.takes(Wire::Embeddings), Some(Wire::GeminiEmbedBatch));
        assert_eq!(openai.takes(Wire::GeminiEmbed), Some(Wire::Embeddings));
        assert_eq!((anthropic.takes(Wire::Embeddings), anthropic.takes(Wire::Gemini)), (None, Some(Wire::Anthropic)));
    }
}
