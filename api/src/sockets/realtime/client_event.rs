//! Parses a client's realtime event within the input limits and the memory budget. An event that cannot be parsed is
//! rejected, never forwarded.

use dialects::json_limits::{Input, Shape};
use engine::error::Error;
use engine::resources::memory::{BodyMemory, MemoryReservation};
use ledger::model::KeyId;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// The maximum length of a client event's `event_id`, in bytes. It is limited because the ID is kept in memory until
/// the provider responds. OpenAI accepts 512 characters.
const EVENT_ID_BYTES_MAX: usize = 4_096;

/// The largest client event that is exempt from the API key's memory limit, in bytes, counting both its text and its
/// parsed JSON.
const UNCOUNTED_BYTES_MAX: usize = 64 << 10;

/// The number of copies of an event's parsed JSON tree to reserve memory for: the parsed event itself, and its copy in
/// the pipeline request that admits it.
const TREE_COPIES: usize = 2;

/// A validated event from a realtime client, with the memory reservation that is held until the event has been sent to
/// the provider.
pub(super) enum ClientEvent {
    /// An `input_audio_buffer.append` event, which is forwarded unchanged. `base64_chars` is the length of its base64
    /// audio.
    Audio {
        text: String,
        base64_chars: u64,
        reserved: Option<MemoryReservation>,
    },
    Other(ParsedEvent),
}

/// A client event with its original `text` and its parsed JSON `tree`, which is an object with a `type` field.
pub(super) struct ParsedEvent {
    pub(super) text: String,
    pub(super) tree: Value,
    pub(super) reserved: Option<MemoryReservation>,
}

/// The reason why a client event was rejected, together with the event's `event_id` if it could be read.
pub(super) struct EventRejection {
    pub(super) error: Box<Error>,
    pub(super) event_id: Value,
}

impl EventRejection {
    pub(super) fn new(error: Error, event_id: Value) -> Self {
        Self { error: Box::new(error), event_id }
    }
}

/// The top-level fields of a client event, which are deserialized without parsing the whole event into a JSON tree.
#[derive(Deserialize)]
struct ClientEventHead<'a> {
    r#type: String,
    #[serde(borrow)]
    event_id: Option<&'a RawValue>,
    #[serde(borrow)]
    audio: Option<&'a RawValue>,
}

/// Returns the length in bytes of the raw JSON string `audio` without its quotes, or 0 if `audio` is `None`.
pub(super) fn string_length(audio: Option<&RawValue>) -> u64 {
    audio.map_or(0, |audio| audio.get().len().saturating_sub(2) as u64)
}

impl ClientEvent {
    pub(super) fn read(event: &[u8], memory: &BodyMemory, key: KeyId) -> Result<Self, EventRejection> {
        let text = str::from_utf8(event).ok().filter(|text| text.trim_start().starts_with('{'));
        let Some((text, head)) =
            text.and_then(|text| Some((text, serde_json::from_str::<ClientEventHead<'_>>(text).ok()?)))
        else {
            return Err(EventRejection::new(
                Error::invalid("type", "Each event must be a JSON object with exactly one `type` field."),
                Value::Null,
            ));
        };
        let event_id = head.event_id.map_or("null", RawValue::get);
        if event_id.len() > EVENT_ID_BYTES_MAX {
            let message = format!("`event_id` is longer than {EVENT_ID_BYTES_MAX} bytes. Use a shorter ID.");
            return Err(EventRejection::new(Error::invalid("event_id", message), Value::Null));
        }
        Self::parse(text, &head, memory, key)
            .map_err(|error| EventRejection::new(error, serde_json::from_str(event_id).unwrap_or_default()))
    }

    fn parse(text: &str, head: &ClientEventHead<'_>, memory: &BodyMemory, key: KeyId) -> Result<Self, Error> {
        if head.r#type == "input_audio_buffer.append" {
            let reserved = memory.reserve(key, text.len())?;
            return Ok(Self::Audio { text: text.to_owned(), base64_chars: string_length(head.audio), reserved });
        }
        let shape = Shape::measure(Input::RealtimeEvent, text.as_bytes())?;
        // Ordinary events are not counted, so that a client can still cancel a response when its key has no memory
        // left.
        let is_small = text.len() + shape.parsed_bytes() <= UNCOUNTED_BYTES_MAX;
        let reserved =
            memory.reserve(key, if is_small { 0 } else { text.len() + TREE_COPIES * shape.parsed_bytes() })?;
        let tree: Value = serde_json::from_str(text).map_err(|cause| Error::Invalid {
            message: format!(
                "The event cannot be parsed: {cause}. Check for an unpaired surrogate, such as half of an emoji, a number that is out of \
                 range, or more than 127 levels of nesting."
            ),
            param: None,
        })?;
        if head.r#type == "response.create" && !matches!(tree["response"], Value::Null | Value::Object(_)) {
            return Err(Error::invalid("response", "`response` must be an object."));
        }
        Ok(Self::Other(ParsedEvent { text: text.to_owned(), tree, reserved }))
    }
}
