//! The settings of a realtime session that affect its cost.
//!
//! A provider that responds automatically when the speaker stops would do so before admission. The gateway disables
//! that setting and requests the response itself, while the client still sees its own settings.
//!
//! Source: `types/realtime` in OpenAI's SDK, 2026-12. The second path of each setting belongs to the beta API.

use serde_json::{Value, json};
use std::collections::BTreeSet;

const TURNS: [&str; 2] = ["/audio/input/turn_detection", "/turn_detection"];
const TRANSCRIPTION: [&str; 2] = ["/audio/input/transcription/model", "/input_audio_transcription/model"];
const CAP: [&str; 2] = ["/max_output_tokens", "/max_response_output_tokens"];
const HEARD_AS: [&str; 2] = ["/audio/input/format/type", "/input_audio_format"];
const SPOKEN_AS: [&str; 2] = ["/audio/output/format/type", "/output_audio_format"];

/// The event ID of the gateway's own `session.update`.
pub(super) const OWN_UPDATE: &str = "tokligence_turns";

/// The settings of a session.
#[derive(Debug, Default)]
pub(super) struct Settings {
    /// The settings that the provider last reported.
    session: Value,
    /// Whether the client wants a response when the speaker stops.
    wants_answers: bool,
}

impl Settings {
    fn at(&self, places: [&str; 2]) -> Option<&Value> {
        places.iter().find_map(|place| self.session.pointer(place))
    }

    /// Records the session's initial settings. Returns the event that disables the provider's automatic responses, if
    /// one is needed.
    pub(super) fn begin(&mut self, session: &Value) -> Option<Value> {
        self.session = billed_settings(session);
        let mut turns = self.at(TURNS).filter(|turns| turns.is_object() && turns["create_response"] != false)?.clone();
        self.wants_answers = true;
        turns["create_response"] = false.into();
        let update = match session.pointer(TURNS[0]) {
            Some(_) => json!({ "type": session["type"], "audio": { "input": { "turn_detection": turns } } }),
            None => json!({ "turn_detection": turns }),
        };
        Some(json!({ "type": "session.update", "event_id": OWN_UPDATE, "session": update }))
    }

    /// Rewrites the client's settings for the provider. `model` is the upstream model name.
    pub(super) fn for_provider(&mut self, session: &mut Value, model: &str) {
        if let Some(named) = session.get_mut("model") {
            *named = model.into();
        }
        if let Some(turns) = turns_of(session) {
            self.wants_answers = turns["create_response"] != false;
            turns["create_response"] = false.into();
        }
    }

    /// Records the provider's settings, and rewrites them to match what the client set.
    pub(super) fn for_client(&mut self, session: &mut Value) {
        self.session = billed_settings(session);
        if let Some(turns) = turns_of(session).filter(|_| self.wants_answers) {
            turns["create_response"] = true.into();
        }
    }

    /// Returns whether the gateway requests a response when the speaker stops.
    pub(super) fn asks_for_answers(&self) -> bool {
        self.wants_answers && self.at(TURNS).is_some_and(|turns| turns["create_response"] == false)
    }

    /// Returns the transcription model.
    pub(super) fn transcribed_by(&self) -> Option<&str> {
        self.at(TRANSCRIPTION)?.as_str()
    }

    pub(super) fn cap(&self) -> Option<u64> {
        self.at(CAP)?.as_u64()
    }

    /// Returns the duration of input audio that has `letters` base64 characters.
    pub(super) fn heard_ms(&self, letters: u64) -> u64 {
        self.milliseconds(HEARD_AS, letters)
    }

    /// Returns the duration of output audio that has `letters` base64 characters.
    pub(super) fn spoken_ms(&self, letters: u64) -> u64 {
        self.milliseconds(SPOKEN_AS, letters)
    }

    /// Converts a base64 length to a duration. G.711 has 8,000 one-byte samples per second, and PCM has 24,000 two-byte
    /// samples.
    fn milliseconds(&self, format: [&str; 2], letters: u64) -> u64 {
        let is_g711 = matches!(
            self.at(format).and_then(Value::as_str),
            Some("audio/pcmu" | "audio/pcma" | "g711_ulaw" | "g711_alaw")
        );
        letters * 3 / 4 / if is_g711 { 8 } else { 48 }
    }
}

/// Copies the top-level fields that [`Settings`] reads. Instructions and tools can be large, and would stay in memory for the whole session.
fn billed_settings(session: &Value) -> Value {
    let places = [TURNS, TRANSCRIPTION, CAP, HEARD_AS, SPOKEN_AS].into_iter().flatten();
    let names: BTreeSet<&str> = places.filter_map(|place| place.split('/').nth(1)).collect();
    names.into_iter().filter_map(|name| Some((name, session.get(name)?.clone()))).collect()
}

fn turns_of(session: &mut Value) -> Option<&mut Value> {
    let place = TURNS.iter().find(|place| session.pointer(place).is_some_and(Value::is_object))?;
    session.pointer_mut(place)
}
