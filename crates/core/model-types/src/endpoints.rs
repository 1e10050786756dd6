//! Describes the endpoint types other than chat and embeddings, such as images, speech and reranking.

mod table;

pub use table::{KINDS, REALTIME, REALTIME_TRANSCRIPTION};

use crate::usage::{MediaTokens, Usage};
use crate::{Family, Wire};

/// Describes one type of endpoint other than chat and embeddings, such as image generation or speech: its path, its
/// request fields and how its usage is measured.
#[derive(Debug)]
pub struct EndpointKind {
    /// The name used in usage records and traces.
    pub name: &'static str,
    /// The path relative to the base URL, both on the gateway and at providers.
    pub path: &'static str,
    /// Whether providers serve this endpoint without the API version prefix, e.g. at `/tokenize` instead of
    /// `/v1/tokenize`.
    pub is_unversioned: bool,
    /// The encoding of requests to this endpoint: JSON, a form with files, or WebSocket events.
    pub encoding: RequestEncoding,
    /// The API format whose parser handles this endpoint's streamed responses. Endpoints that are not conversational
    /// use `Wire::Embeddings` as a placeholder.
    pub wire: Wire,
    /// The scope (permission) that an API key needs to call this endpoint, if the key is restricted to certain scopes.
    pub scope: Scope,
    /// The model to use if the request has no `model` field.
    pub default_model: Option<&'static str>,
    /// The names of alternative required fields: a request must contain at least one of them. If the list is empty, no
    /// field is required.
    pub required_fields: &'static [&'static str],
    /// The names of the request fields that contain input text for the model, and therefore count as input tokens.
    pub text_fields: &'static [&'static str],
    /// The name of the request field that limits output tokens, e.g. `max_tokens`. `None` for endpoints that have no
    /// such limit.
    pub output_cap_field: Option<&'static str>,
    /// The billable unit that this endpoint counts in addition to tokens, e.g. images or seconds of audio.
    pub unit: Unit,
    /// JSON pointers to the places in a response where providers report the billable quantity, e.g. the number of
    /// images or seconds of audio. The first pointer that matches is used. For an array, the quantity is its length.
    pub amount_pointers: &'static [&'static str],
    /// The method that estimates the highest usage that a request to this endpoint can have. The gateway reserves
    /// that amount before it sends the request upstream.
    pub estimator: Estimator,
    /// The type of content in a response.
    pub output: OutputKind,
    /// Whether a response can be reused for an identical request.
    pub is_cacheable: bool,
}

impl PartialEq for EndpointKind {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for EndpointKind {}

/// The input from which the highest possible usage of a request is estimated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Estimator {
    /// One request, and the tokens of its text.
    OneRequest,
    /// The number, size and quality of the images.
    Images,
    /// The length of the text to speak.
    Speech,
    /// The duration of the audio.
    AudioInput,
    /// The tokens of the session so far.
    Realtime,
    /// The query, once for each document.
    Rerank,
    /// Each pair of texts.
    Score,
    /// The number of pages.
    Ocr,
}

/// The encoding of a client's request to an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestEncoding {
    /// A JSON object.
    Json,
    /// The request can be a multipart form with file uploads, or a JSON object.
    Form,
    /// The request is an event on a WebSocket connection that the gateway relays to the provider.
    Socket,
}

/// The scope (permission) that an API key needs to call an endpoint type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The chat scope.
    Chat,
    /// The embeddings scope.
    Embeddings,
    /// The scope for generating or reading images.
    Images,
    /// The scope for generating or transcribing audio.
    Audio,
}

/// The unit in which an endpoint type is priced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// The endpoint is priced only by tokens and has no other billing unit.
    Token,
    /// Generated images.
    Image,
    /// Audio duration. The price is based on seconds, but the quantity is recorded in milliseconds for precision.
    Second,
    /// Characters converted to speech.
    Character,
    /// Document pages processed.
    Page,
    /// Requests. If the provider bills by search unit (for Cohere reranking, one query over up to 100 documents),
    /// search units are counted instead.
    Request,
}

/// The type of content in a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputKind {
    /// Text and numbers.
    Text,
    /// Images embedded in JSON.
    Images,
    /// Audio, which is forwarded as it arrives.
    Audio,
    /// The response is computed without running the model, as for `/tokenize`. Such requests are free unless a
    /// per-request price is set.
    Lookup,
}

impl EndpointKind {
    /// Returns the number that identifies this endpoint type in the usage journal, which is its 1-based position in
    /// [`KINDS`].
    pub fn number(&self) -> u32 {
        (1..).zip(KINDS).find(|(_, kind)| *kind == self).map_or(0, |(number, _)| number)
    }

    /// Returns the endpoint type at the 1-based position `number` in [`KINDS`], or `None` if there is none.
    pub fn from_number(number: u32) -> Option<&'static Self> {
        KINDS.get(usize::try_from(number).ok()?.checked_sub(1)?).copied()
    }

    /// Returns the API format in which a provider of the API family `family` receives this endpoint type. It differs
    /// from `self.wire` if the request is translated.
    pub fn upstream_wire(&self, family: Family) -> Wire {
        if family == Family::Gemini && self.name == "images" { Wire::Gemini } else { self.wire }
    }

    /// Returns the token counts in `usage` for the media type that this endpoint handles: `usage.image` for image
    /// endpoints, and `usage.audio` for all others.
    pub fn media_tokens_mut<'a>(&self, usage: &'a mut Usage) -> &'a mut MediaTokens {
        if self.unit == Unit::Image { &mut usage.image } else { &mut usage.audio }
    }

    /// Returns whether this is an HTTP endpoint whose responses have the Chat Completions structure, such as the legacy
    /// `/completions`. The gateway relays these responses with the same code as chat responses.
    pub fn has_chat_responses(&self) -> bool {
        self.wire == Wire::Chat && self.encoding != RequestEncoding::Socket
    }
}
