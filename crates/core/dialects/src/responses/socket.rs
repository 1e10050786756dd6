//! Responses over a WebSocket: an event that asks for one as the request that it would be over HTTP, and what a connection remembers.
//!
//! Sources: OpenAI, "WebSocket Mode" (2026-12); `types/responses/responses_client_event.py` of its SDK.

use super::items;
use crate::build::{object_text, quoted};
use crate::error::Error;
use crate::fields::{Fields, Members};
use simdutf8::basic::from_utf8;

/// The longest `stream_id`. Every event of a response repeats it.
const STREAM_ID_BYTES_MAX: usize = 1_024;

/// A `response.create`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Create {
    /// Its lane, whose events bear that name.
    pub lane: Option<String>,
    /// The model.
    pub model: String,
    /// The response that it goes on from.
    pub previous: Option<String>,
    /// Whether the response is to be kept beyond the connection.
    pub store: bool,
    /// Whether a model is asked at all; else it only says what the next one goes on from.
    pub generates: bool,
    /// The request, which asks for a stream.
    pub body: String,
}

impl Create {
    /// Reads a client's event.
    ///
    /// # Errors
    /// [`Error::Invalid`] where it is no JSON, or another event.
    pub fn read(event: &[u8]) -> Result<Self, Error> {
        let text = from_utf8(event).map_err(|_| Error::invalid("type", "an event is JSON in UTF-8"))?;
        let Members(members) = serde_json::from_str(text).map_err(|cause| crate::not_json(&cause))?;
        let raw = |wanted: &str| members.iter().rfind(|(name, _)| name == wanted).map(|(_, raw)| *raw);
        let word = |name: &str| serde_json::from_str::<String>(raw(name)?).ok();
        if word("type").as_deref() != Some("response.create") {
            return Err(Error::invalid("type", "of the events of a client, only `response.create` is served here"));
        }
        let lane = word("stream_id");
        if lane.as_ref().is_some_and(|lane| lane.len() > STREAM_ID_BYTES_MAX) {
            let message = format!("`stream_id` is longer than {STREAM_ID_BYTES_MAX} bytes. Use a shorter ID.");
            return Err(Error::invalid("stream_id", message));
        }
        let body = object_text(|o| {
            let is_of_socket = |name: &str| matches!(name, "type" | "stream_id" | "generate" | "stream" | "event_id");
            members.iter().filter(|(name, _)| !is_of_socket(name)).for_each(|(name, raw)| _ = o.raw(name, raw));
            o.flag("stream", true);
        });
        let super::Wishes { store, previous } = super::wishes(body.as_bytes())?;
        let (model, generates) = (word("model").unwrap_or_default(), raw("generate") != Some("false"));
        Ok(Self { lane, model, previous, store, generates, body })
    }

    /// Puts what the connection remembers before its input: the `items` of a conversation, which may go on from a response that is `kept`.
    ///
    /// # Errors
    /// When its input is not what it has to be.
    pub fn go_on_from(&mut self, items: &[u8], kept: Option<String>) -> Result<(), Error> {
        let before = items::split(from_utf8(items).unwrap_or("[]"))?;
        self.body = items::continued(self.body.as_bytes(), &before)?;
        if let Some(kept) = &kept {
            self.body.insert_str(1, &format!("\"previous_response_id\":{},", quoted(kept)));
        }
        self.previous = kept;
        Ok(())
    }
}

/// The items of a request and of its response, as one JSON array.
pub fn conversation(request: &[u8], output: &[String]) -> Option<String> {
    let whole = items::continued(request, &[]).ok()?;
    let mut all = items::split(Fields::of("", &whole).ok()?.take("input")?).ok()?;
    all.extend_from_slice(output);
    Some(items::joined(&all))
}

/// What an event of a stream means to a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// An item is whole.
    Item(String),
    /// The response is: its id, and its items where it repeats them.
    End(String, Vec<String>),
    /// It has failed, and does not say with which status.
    Error,
    /// Nothing.
    Other,
}

/// Reads an event of a stream.
pub fn meaning(event: &str) -> Meaning {
    let read = || {
        let mut top = Fields::of("", event).ok()?;
        Some(match top.take("type")? {
            "\"response.output_item.done\"" => Meaning::Item(top.take("item")?.to_owned()),
            "\"response.completed\"" | "\"response.incomplete\"" => {
                let response = top.take("response")?;
                Meaning::End(items::id(response)?, items::of_response(response).unwrap_or_default())
            }
            "\"error\"" if top.take("status").is_none() => Meaning::Error,
            _ => Meaning::Other,
        })
    };
    read().unwrap_or(Meaning::Other)
}

/// An event with the name of its lane, if that has one.
pub fn in_lane(mut event: String, lane: Option<&str>) -> String {
    if let Some(lane) = lane {
        event.insert_str(1, &format!("\"stream_id\":{},", quoted(lane)));
    }
    event
}

/// The events of a response for which no model was asked.
pub fn without_output(id: &str, model: &str, created_s: u64) -> [String; 2] {
    [(0, "response.created", "in_progress"), (1, "response.completed", "completed")].map(|(number, name, status)| {
        object_text(|o| {
            o.text("type", name).whole("sequence_number", number).object("response", |o| {
                o.text("id", id).text("object", "response").whole("created_at", created_s).text("model", model);
                o.text("status", status).raw("output", "[]").raw("tools", "[]").text("tool_choice", "auto");
                o.flag("parallel_tool_calls", true).flag("store", false).null("usage");
            });
        })
    })
}
