//! Endpoint types other than chat and embeddings, such as images, speech and reranking.
//!
//! These requests are forwarded without translation to providers that support them. Only image generation is also
//! translated, for Gemini. Each type is fully described by its entry in [`KINDS`], so adding a type takes one entry and
//! its test.

mod base64_media;
mod image_generation;
mod reported_usage;
mod request;
#[cfg(test)]
mod tests;
mod usage_estimate;
mod worst_case;

pub use crate::chat::ReportedUsage;
pub use base64_media::{restore_base64, strip_base64};
pub use image_generation::{ImageResponse, translate_image_request, translate_image_response};
pub use model_types::endpoints::{
    EndpointKind, KINDS, OutputKind, REALTIME, REALTIME_TRANSCRIPTION, RequestEncoding, Scope, Unit,
};
pub use reported_usage::read_event;
pub(crate) use request::parse_outline;
pub use request::{build_upstream_body, form_fields, unreadable_input};
pub use usage_estimate::UsageEstimate;
pub use worst_case::{Attachments, IMAGE_INPUT_TOKENS, image_output_tokens};
