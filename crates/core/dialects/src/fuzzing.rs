//! What every reader and writer, and the parser of streams, must bear: whatever comes in, nothing panics, nobody recurses
//! without end, and what goes out is whole JSON. Run on changed fixtures by `tests/fuzz.rs`, and by the targets of `fuzz/`.
//!
//! The fixtures are read here too: what one dialect says, and how each of the others says it.

use super::*;
use crate::chat::Changes;
use crate::chat::{AnswerSummary, Keep};
use crate::openai::answer;
use crate::sse::{Judge, Scanner};
use crate::tokens::Meter;
use crate::tokens::Tokenizer;
use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::Value;
use std::path::Path;

/// Longer than anything in the fixtures: an event of this size is too large.
const EVENT_BYTES_MAX: usize = 8 << 10;

/// Every dialect by its name.
pub(crate) const NAMES: [(&str, Wire); 4] =
    [("chat", Wire::Chat), ("responses", Wire::Responses), ("anthropic", Wire::Anthropic), ("gemini", Wire::Gemini)];

/// What embeddings are asked for and answered with, in each of their forms.
const EMBEDDINGS: [&str; 6] = [
    r#"{"model":"m","input":["a","b"],"dimensions":3,"encoding_format":"base64","user":"u"}"#,
    r#"{"model":"m","input":"a"}"#,
    r#"{"content":{"role":"user","parts":[{"text":"a"},{"text":"b"}]},"outputDimensionality":3}"#,
    r#"{"requests":[{"model":"models/m","content":{"parts":[{"text":"a"}]}}]}"#,
    r#"{"data":[{"index":0,"embedding":[0.5,-1e3]}],"usage":{"prompt_tokens":1,"total_tokens":1}}"#,
    r#"{"embeddings":[{"values":[0.5]},{"values":[]}]}"#,
];

/// One thing that is said, and how others say it.
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) said: String,
    /// By the name of who says it.
    pub(crate) expected: Vec<(String, String)>,
}

/// Reads a file of fixtures.
pub(crate) fn cases(text: &str) -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("== ") {
            cases.push(Case { name: name.to_owned(), said: String::new(), expected: Vec::new() });
            continue;
        }
        let case = cases.last_mut().expect("a file begins with a case");
        if let Some(who) = line.strip_prefix("-- ") {
            case.expected.push((who.to_owned(), String::new()));
            continue;
        }
        let text = case.expected.last_mut().map_or(&mut case.said, |(_, text)| text);
        text.push_str(line);
        text.push('\n');
    }
    cases
}

/// What stands at the head of a file, with the members of one case in it.
pub(crate) fn merged(base: &str, more: &str) -> String {
    let read = |text| serde_json::from_str::<serde_json::Map<String, Value>>(text).expect("a fixture is an object");
    let mut all = read(base);
    all.extend(read(more));
    Value::Object(all).to_string()
}

/// What one dialect says in a folder of fixtures (`requests`, `answers`, `streams`); requests are whole.
///
/// # Panics
/// When there is no such folder.
pub fn seeds(folder: &str, dialect: &str) -> Vec<String> {
    if dialect == "embeddings" {
        return EMBEDDINGS.map(str::to_owned).to_vec();
    }
    let path = format!("src/tests/fixtures/{folder}/{dialect}.txt");
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect("there are fixtures");
    let mut said: Vec<(String, String)> = cases(&text).into_iter().map(|case| (case.name, case.said)).collect();
    if said[0].0 == "base" {
        let base = said.remove(0).1;
        said.iter_mut().for_each(|(_, said)| *said = merged(&base, said));
    }
    said.into_iter().map(|(_, said)| said.trim_end().to_owned()).collect()
}

fn wire(dialect: &str) -> Wire {
    let found = NAMES.into_iter().find(|(name, _)| *name == dialect);
    found.expect("it is the name of a dialect").1
}

fn assert_json(text: &[u8], from: &str, to: &str) {
    let is_json = serde_json::from_slice::<IgnoredAny>(text).is_ok();
    assert!(is_json, "{from} to {to}: {}", String::from_utf8_lossy(text));
}

fn meta() -> Meta {
    let (echo, namespaces, custom) = (Vec::new(), Vec::new(), Vec::new());
    Meta {
        id: "1".into(),
        created_s: 1,
        prompt_tokens: 0,
        model: "m".into(),
        wants_usage: true,
        is_array: false,
        echo,
        namespaces,
        custom,
    }
}

/// Takes any bytes as a request of a dialect, and says it in all of them.
///
/// # Panics
/// When something is wrong with the gateway.
pub fn request(dialect: &str, bytes: &[u8]) {
    let wire = wire(dialect);
    let model = (wire == Wire::Gemini).then(|| "m".to_owned());
    let Ok(asked) = Wire::head(&Route { model, ..Route::of(wire) }, bytes) else { return };
    asked.count_prompt(bytes, Meter::new(Tokenizer::Bytes));
    let body = Bytes::copy_from_slice(bytes);
    for (name, to) in NAMES {
        let output_max = asked.head.output_max;
        let changes = Changes {
            model: "up",
            output_max,
            output_field: "max_tokens",
            profile: models::Profile::of(to, None, "up"),
            caching: chat::Caching::Off,
        };
        if let Ok(out) = outgoing(&asked, &body, to, changes) {
            assert_json(&out.body.joined(), dialect, name);
        }
    }
    // Both may say no.
    let _ = responses::items::continued(bytes, &["{}".to_owned()]);
    let _ = responses::items::of_request(bytes, "s");
}

/// Takes any bytes as a request for embeddings, and as an answer to one, in each of their forms.
///
/// # Panics
/// When something is wrong with the gateway.
pub fn embeddings(bytes: &[u8]) {
    let forms = [Wire::Embeddings, Wire::GeminiEmbed, Wire::GeminiEmbedBatch];
    let body = Bytes::copy_from_slice(bytes);
    let usage = embed::usage(bytes).unwrap_or_default();
    for from in forms {
        let asked = Wire::head(&Route { model: Some("m".into()), ..Route::of(from) }, bytes);
        for to in forms {
            if let Ok(answer) = embed::answer(to, from, bytes, "m", &usage, bytes.len().is_multiple_of(2)) {
                assert_json(&answer, "an answer", "embeddings");
            }
            let Ok(asked) = &asked else { continue };
            asked.count_prompt(bytes, Meter::new(Tokenizer::Bytes));
            let changes = Changes {
                model: "up",
                output_max: None,
                output_field: "max_tokens",
                profile: models::Profile::of(to, None, "up"),
                caching: chat::Caching::Off,
            };
            if let Ok(out) = outgoing(asked, &body, to, changes) {
                assert_json(&out.body.joined(), "a request", "embeddings");
            }
        }
    }
}

/// Takes any bytes as an upstream's answer in one piece, and says it in all dialects.
///
/// # Panics
/// When something is wrong with the gateway.
pub fn answer(dialect: &str, bytes: &[u8]) {
    let wire = wire(dialect);
    failure(wire.family(), 0, bytes);
    let mut events = Vec::new();
    if Reader::new(wire, "s").answer(bytes, &mut events).is_err() {
        return;
    }
    let answer = Answer::of(events);
    for (name, to) in NAMES {
        assert_json(&write_answer(to, &answer, &meta()), dialect, name);
    }
}

/// Takes any bytes as an upstream's stream, cut into chunks in any way, and says it in all dialects.
///
/// # Panics
/// When something is wrong with the gateway.
pub fn stream(dialect: &str, bytes: &[u8], cuts: &[usize]) {
    let wire = wire(dialect);
    let events = listen(wire, bytes, cuts);
    assert_eq!(events, listen(wire, bytes, &[]), "how it is cut makes a difference");
    for (name, to) in NAMES {
        let (mut writer, mut out) = (Writer::new(to, meta()), Vec::new());
        events.iter().for_each(|event| writer.event(event.clone(), &mut out));
        writer.end(&mut out);
        let text = String::from_utf8(out).expect("what is written is text");
        let data = text.lines().filter_map(|line| line.strip_prefix("data: ")).filter(|data| *data != "[DONE]");
        data.for_each(|data| assert_json(data.as_bytes(), dialect, name));
    }
}

/// Reads a stream as the relay does: the events of the hub, and what of chat completions only passes.
struct StreamCheck {
    reader: Reader,
    events: Vec<Event>,
    seen: AnswerSummary,
    broken: bool,
}

impl Judge for StreamCheck {
    fn judge(&mut self, data: &[u8]) -> Keep {
        if !self.broken {
            self.broken = self.reader.event(data, &mut self.events).is_err();
        }
        answer::read_event(data, true, &mut self.seen)
    }

    fn is_done(&self) -> bool {
        self.seen.done
    }
}

fn listen(wire: Wire, bytes: &[u8], cuts: &[usize]) -> Vec<Event> {
    let seen = AnswerSummary::new(Meter::new(Tokenizer::Bytes));
    let mut listening = StreamCheck { reader: Reader::new(wire, "s"), events: Vec::new(), seen, broken: false };
    let mut scanner = Scanner::new(EVENT_BYTES_MAX);
    let mut at: Vec<usize> = cuts.iter().map(|cut| cut % (bytes.len() + 1)).collect();
    at.extend([0, bytes.len()]);
    at.sort_unstable();
    for pair in at.windows(2) {
        if scanner.push(Bytes::copy_from_slice(&bytes[pair[0]..pair[1]]), &mut listening).is_err() {
            return listening.events;
        }
    }
    scanner.finish(&mut listening);
    listening.events
}
