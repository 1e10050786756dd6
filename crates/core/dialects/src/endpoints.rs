//! Endpoint types other than chat and embeddings, such as images, speech and reranking.
//!
//! These requests are forwarded without translation to providers that support them. Each type is fully described by its
//! entry in [`KINDS`], so adding a type takes one entry and its test.

mod base64_media;
mod reported_usage;
mod request;
mod table;
#[cfg(test)]
mod tests;
mod usage_estimate;

pub use base64_media::{restore_base64, strip_base64};
pub use reported_usage::{ReportedUsage, read_event};
pub(crate) use request::parse_outline;
pub use request::{build_upstream_body, form_fields, is_unreadable};
pub use table::{IMAGE_INPUT_TOKENS, KINDS, REALTIME, REALTIME_TRANSCRIPTION, image_output_tokens};
pub use usage_estimate::{Attachments, UsageEstimate};

use crate::Wire;
use crate::chat::{MediaTokens, Usage};
use usage_estimate::{RequestView, WorstCaseUsage};

/// The description of an endpoint type.
#[derive(Debug)]
pub struct EndpointKind {
    /// The name used in usage records and traces.
    pub name: &'static str,
    /// The path relative to the base URL, both on the gateway and at providers.
    pub path: &'static str,
    /// Whether providers serve the path outside their API version prefix.
    pub is_unversioned: bool,
    /// The way that clients send a request.
    pub encoding: RequestEncoding,
    /// The wire format of the stream events. The embeddings format is used for all endpoint types without conversation
    /// turns.
    pub wire: Wire,
    /// The scope that an API key needs if it is restricted to scopes.
    pub scope: Scope,
    /// The model to use if the request has no `model` field.
    pub default_model: Option<&'static str>,
    /// The required fields. A request must contain at least one of them.
    required_fields: &'static [&'static str],
    /// The fields that contain model input.
    text_fields: &'static [&'static str],
    /// The field that limits output tokens, if the model determines the length of the response.
    pub output_cap_field: Option<&'static str>,
    /// The unit that is counted in addition to tokens.
    pub unit: Unit,
    /// The JSON pointers at which a response reports the number of units. An array counts as its length.
    amount_pointers: &'static [&'static str],
    /// The function that computes the worst-case usage to reserve.
    estimate_worst_case: fn(&RequestView<'_>) -> WorstCaseUsage,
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

/// The way that clients send a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestEncoding {
    /// A JSON object.
    Json,
    /// A JSON object or a form with files.
    Form,
    /// An event on a WebSocket that is connected to the provider.
    Socket,
}

/// The API key scope that covers an endpoint type.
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
    /// Tokens only.
    Token,
    /// Generated images.
    Image,
    /// Seconds of audio, counted in milliseconds.
    Second,
    /// Characters converted to speech.
    Character,
    /// Document pages processed.
    Page,
    /// Requests, or the search units that a provider bills for a request.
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
    /// Data that the server returns without running the model. It is free unless a per-request price is set.
    Lookup,
}

impl EndpointKind {
    /// Returns the 1-based position of this type in [`KINDS`], which identifies it in the journal.
    pub fn number(&self) -> u32 {
        (1..).zip(KINDS).find(|(_, kind)| *kind == self).map_or(0, |(number, _)| number)
    }

    /// Returns the endpoint type with the given 1-based number.
    pub fn from_number(number: u32) -> Option<&'static Self> {
        KINDS.get(usize::try_from(number).ok()?.checked_sub(1)?).copied()
    }

    /// Returns the counts of this endpoint's own media: images for the image endpoints, and audio for all others.
    pub fn media_tokens_mut<'a>(&self, usage: &'a mut Usage) -> &'a mut MediaTokens {
        if self.unit == Unit::Image { &mut usage.image } else { &mut usage.audio }
    }

    /// Returns whether responses are relayed in the same way as chat responses.
    pub fn is_like_chat(&self) -> bool {
        self.wire == Wire::Chat && self.encoding != RequestEncoding::Socket
    }
}
