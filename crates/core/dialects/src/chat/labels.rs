//! The ID and finish reasons of a response, which are collected only for traces.

use super::event::StopReason;

/// The maximum size of a response ID in bytes. Longer IDs are ignored.
const ID_BYTES_MAX: usize = 256;

/// The values of `gen_ai.response.id` and `gen_ai.response.finish_reasons`.
#[derive(Debug, Default)]
pub struct ResponseLabels {
    /// The provider's ID for the response.
    pub id: Option<String>,
    /// The distinct finish reasons of the response's choices.
    pub finish_reasons: Vec<&'static str>,
}

impl ResponseLabels {
    pub(crate) fn record_id(&mut self, id: &str) {
        // Azure's first stream event has an empty ID.
        if self.id.is_none() && (1..=ID_BYTES_MAX).contains(&id.len()) {
            self.id = Some(id.to_owned());
        }
    }

    pub(crate) fn record_stop(&mut self, stop: &StopReason) {
        let reason = stop.name_in_traces().unwrap_or("other");
        if !self.finish_reasons.contains(&reason) {
            self.finish_reasons.push(reason);
        }
    }
}

impl StopReason {
    /// Returns OpenTelemetry's name for the reason, or `None` if only the provider defines the reason.
    pub(crate) fn name_in_traces(&self) -> Option<&'static str> {
        Some(match self {
            Self::End | Self::Sequence(_) | Self::Pause => "stop",
            Self::Length | Self::Context => "length",
            Self::Tool => "tool_call",
            Self::Filter | Self::Refusal => "content_filter",
            Self::Malformed => "error",
            Self::Other(_) => return None,
        })
    }
}
