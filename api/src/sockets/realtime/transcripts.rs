//! Applies guardrails to the conversation events of a realtime session: transcripts of the speaker, and items that
//! repeat a transcript or a model's output.

use super::super::SseDataParser;
use dialects::Wire;
use dialects::endpoints::{restore_base64, strip_base64};
use engine::error::Error;
use engine::screening::{Findings, ResponseRules, StreamScreener};
use ledger::model::TeamId;
use std::collections::HashMap;
use std::sync::Arc;

const TRANSCRIPTION: &str = "conversation.item.input_audio_transcription.";

/// The guardrail state for the transcripts of one session.
#[derive(Default)]
pub(super) struct Transcripts {
    /// The guardrail rules to apply to transcripts, or `None` if no response rule is active for the session's models.
    pub(super) rules: Option<Arc<ResponseRules>>,
    /// The ID of the caller's team, under which blocked transcripts are counted in the guardrail statistics.
    pub(super) team: Option<TeamId>,
    /// The guardrail screener of each unfinished transcript, by item ID. It is kept between events because a match can
    /// span several deltas.
    open: HashMap<String, StreamScreener>,
}

impl Transcripts {
    pub(super) fn new(rules: Option<Arc<ResponseRules>>) -> Self {
        Self { rules, ..Self::default() }
    }

    /// Applies guardrails to a `conversation.item.*` event, and returns the events to send to the client. New matches
    /// are added to `findings` when a transcript ends.
    ///
    /// # Errors
    /// Returns [`Error::Rule`] if a rule blocks the event.
    pub(super) fn screen(
        &mut self,
        (event_type, item): (&str, &str),
        event: &str,
        findings: &mut Findings,
    ) -> Result<Vec<String>, Error> {
        let stage = event_type.strip_prefix(TRANSCRIPTION);
        let open = stage.and_then(|_| self.open.remove(item));
        let new = || Some(StreamScreener::new(self.rules.clone()?, Wire::Responses, false));
        let Some(mut stream) = open.or_else(new) else { return Ok(vec![event.to_owned()]) };
        let text = strip_base64(event);
        if stage.is_none() && is_client_text(&text) {
            return Ok(vec![event.to_owned()]);
        }
        let passed = stream.screen_events(format!("data: {}\n\n", text.replace(['\r', '\n'], " ")).into());
        match stage {
            Some("delta" | "segment") if passed.is_ok() => _ = self.open.insert(item.to_owned(), stream),
            // The matches in a repeated item were counted when its text first arrived.
            None if passed.is_ok() => {}
            _ => findings.extend(stream.findings),
        }
        Ok(SseDataParser::new().feed(passed?).iter().map(|screened| restore_base64(screened, event)).collect())
    }
}

/// Returns whether an event only echoes text from the client, which the request rules have already checked.
fn is_client_text(event: &str) -> bool {
    let event = dialects::json_limits::parse_tree(event).unwrap_or_default();
    let item = &event["item"];
    let is_from_client =
        matches!(item["role"].as_str(), Some("user" | "system")) || item["type"] == "function_call_output";
    is_from_client && item["content"].as_array().into_iter().flatten().all(|part| !part["transcript"].is_string())
}
