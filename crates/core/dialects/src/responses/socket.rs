//! The Responses API over WebSocket. Converts a client event to the equivalent HTTP request and extracts the
//! conversation state that a connection keeps.
//!
//! Sources: OpenAI, "WebSocket Mode" (2026-12); `types/responses/responses_client_event.py` in OpenAI's SDK.

use super::{items, reply};
use crate::ResponseMeta;
use crate::error::Error;
use crate::fields::{Fields, Members};
use crate::json_writer::{object_text, quoted};
use simdutf8::basic::from_utf8;

/// The maximum length of a `stream_id` in bytes. The length is limited because every event of a response repeats the
/// ID.
const STREAM_ID_BYTES_MAX: usize = 1_024;

/// A parsed `response.create` event, with which a client requests a response over a Responses API WebSocket connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateEvent {
    /// The `stream_id` that the client set, if any. The gateway repeats it in every event of the response, so that the
    /// client can match the events to this request.
    pub stream_id: Option<String>,
    /// The requested model.
    pub model: String,
    /// The ID of the response that the request continues.
    pub previous_response_id: Option<String>,
    /// Whether the response should be stored beyond the lifetime of the connection.
    pub store: bool,
    /// Whether to call the model. If `false`, the event only adds its input to the conversation, which a later request
    /// can continue.
    pub generates: bool,
    /// The equivalent HTTP request body, with streaming enabled.
    pub body: String,
}

impl CreateEvent {
    /// Parses a client event.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the event is not valid JSON or is not a valid `response.create` event.
    pub fn read(event: &[u8]) -> Result<Self, Error> {
        let text = from_utf8(event).map_err(|_| Error::invalid("type", "Each event must be UTF-8 encoded JSON."))?;
        let Members(members) = serde_json::from_str(text).map_err(|cause| crate::invalid_json_error(&cause))?;
        let raw = |wanted: &str| members.iter().rfind(|(name, _)| name == wanted).map(|(_, raw)| *raw);
        let word = |name: &str| serde_json::from_str::<String>(raw(name)?).ok();
        if word("type").as_deref() != Some("response.create") {
            return Err(Error::invalid(
                "type",
                "This event type is not supported. Only `response.create` events are accepted.",
            ));
        }
        let stream_id = word("stream_id");
        if stream_id.as_ref().is_some_and(|stream_id| stream_id.len() > STREAM_ID_BYTES_MAX) {
            let message = format!("`stream_id` is longer than {STREAM_ID_BYTES_MAX} bytes. Use a shorter ID.");
            return Err(Error::invalid("stream_id", message));
        }
        let body = object_text(|o| {
            let is_of_socket = |name: &str| matches!(name, "type" | "stream_id" | "generate" | "stream" | "event_id");
            members.iter().filter(|(name, _)| !is_of_socket(name)).for_each(|(name, raw)| _ = o.raw(name, raw));
            o.flag("stream", true);
        });
        let super::StateOptions { store, previous_response_id: previous } =
            super::parse_state_options(body.as_bytes())?;
        let model = word("model").unwrap_or_default();
        let generates = raw("generate") != Some("false");
        Ok(Self { stream_id, model, previous_response_id: previous, store, generates, body })
    }

    /// Prepends `items`, the JSON array of conversation history that the WebSocket connection has cached, to the
    /// request's input. `kept` is the ID of the stored response that contains the history before `items`, if any, and
    /// becomes the request's `previous_response_id`.
    pub fn prepend_history(&mut self, items: &[u8], kept: Option<String>) -> Result<(), Error> {
        let before = items::split(from_utf8(items).unwrap_or("[]"))?;
        self.body = items::prepend_history(self.body.as_bytes(), &before)?;
        if let Some(kept) = &kept {
            self.body.insert_str(1, &format!("\"previous_response_id\":{},", quoted(kept)));
        }
        self.previous_response_id = kept;
        Ok(())
    }
}

/// Returns a JSON array of the input items of `request` followed by the response's `output` items, or `None` if the
/// request is malformed.
pub fn conversation_items(request: &[u8], output: &[String]) -> Option<String> {
    let whole = items::prepend_history(request, &[]).ok()?;
    let mut all = items::split(Fields::parse("", &whole).ok()?.take("input")?).ok()?;
    all.extend_from_slice(output);
    Some(items::join(&all))
}

/// The effect of a Responses stream event on the conversation history that a WebSocket connection keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventEffect {
    /// An output item is complete. The payload is the item's JSON.
    Item(String),
    /// The response has ended. Contains the response ID and the JSON of any output items listed in the final event.
    End(String, Vec<String>),
    /// The event is an `error` event without a `status` field (an HTTP status code). An `error` event that has this
    /// field is classified as `Other`.
    Error,
    /// The event does not affect the connection's conversation history.
    Other,
}

/// Determines whether a Responses stream event completes an output item, completes the response or reports an error.
pub fn classify_event(event: &str) -> EventEffect {
    let read = || {
        let mut top = Fields::parse("", event).ok()?;
        Some(match top.take("type")? {
            "\"response.output_item.done\"" => EventEffect::Item(top.take("item")?.to_owned()),
            "\"response.completed\"" | "\"response.incomplete\"" => {
                let response = top.take("response")?;
                EventEffect::End(items::id(response)?, items::from_response(response).unwrap_or_default())
            }
            "\"error\"" if top.take("status").is_none() => EventEffect::Error,
            _ => EventEffect::Other,
        })
    };
    read().unwrap_or(EventEffect::Other)
}

/// Returns the JSON object `event` with a `stream_id` field added, or unchanged if `stream_id` is `None`.
pub fn with_stream_id(mut event: String, stream_id: Option<&str>) -> String {
    if let Some(stream_id) = stream_id {
        event.insert_str(1, &format!("\"stream_id\":{},", quoted(stream_id)));
    }
    event
}

/// Returns the `response.created` and `response.completed` events of an empty response. They are sent for a request
/// that does not call a model (`generate: false`).
pub fn empty_response_events(id: &str, model: &str, created_s: u64) -> [String; 2] {
    let [created, completed] = reply::empty_responses(ResponseMeta {
        id: id.trim_start_matches("resp_").to_owned(),
        created_s,
        model: model.to_owned(),
        prompt_tokens: 0,
        wants_usage: false,
        is_array: false,
        echoed_fields: reply::echoed_fields(b"{}", None, false),
        namespaces: Vec::new(),
        custom_tools: Vec::new(),
    });
    [(0, "response.created", created), (1, "response.completed", completed)].map(|(number, name, response)| {
        object_text(|o| _ = o.text("type", name).integer("sequence_number", number).raw("response", &response))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_warm_up_response_has_every_required_field() {
        let [_, completed] = empty_response_events("resp_1", "m", 7);
        let completed: Value = serde_json::from_str(&completed).unwrap();
        let fields = json!({"id": "resp_1", "status": "completed", "completed_at": 7, "error": null, "metadata": {},
            "incomplete_details": null, "instructions": null, "temperature": 1.0, "store": false, "output": []});
        for (name, value) in fields.as_object().unwrap() {
            assert_eq!(completed["response"].get(name), Some(value), "{name}");
        }
    }
}
