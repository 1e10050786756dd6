//! Fuzzing harnesses for all readers and writers and for the stream parser.
//!
//! No input may cause a panic or unbounded recursion, and all output must be valid JSON. `tests/fuzz.rs` runs the
//! harnesses on mutated fixtures, and the targets in `tests/fuzz/` also call them.
//!
//! This module also loads the fixtures. Each fixture has an input in one API format and the expected translations.

use super::*;
use crate::chat::{Event, EventAction, ModelResponse, RequestChanges, ResponseSummary};
use crate::openai::summary;
use crate::sse::{EventInspector, Scanner};
use crate::tokens::Meter;
use crate::tokens::Tokenizer;
use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::Value;
use std::path::Path;

/// The maximum size of a stream event during fuzzing. Inflated inputs fit, so that their cost is measured.
const EVENT_BYTES_MAX: usize = 1 << 20;
/// A second limit on the size of a stream event, which ordinary fuzz inputs can exceed.
const SMALL_EVENT_BYTES_MAX: usize = 256;

/// The API formats of clients, with their names.
pub(crate) const NAMES: [(&str, Wire); 4] =
    [("chat", Wire::Chat), ("responses", Wire::Responses), ("anthropic", Wire::Anthropic), ("gemini", Wire::Gemini)];

/// The API formats of upstreams, with their names.
pub(crate) const UPSTREAM_NAMES: [(&str, Wire); 5] =
    [NAMES[0], NAMES[1], NAMES[2], NAMES[3], ("converse", Wire::Converse)];

/// Sample embeddings requests and responses in each format.
const EMBEDDINGS: [&str; 8] = [
    r#"{"embedding":[0.5,-1e3],"inputTextTokenCount":2}"#,
    r#"{"embeddings":{"float":[[0.5],[1]]},"response_type":"embeddings_by_type"}"#,
    r#"{"model":"m","input":["a","b"],"dimensions":3,"encoding_format":"base64","user":"u"}"#,
    r#"{"model":"m","input":"a"}"#,
    r#"{"content":{"role":"user","parts":[{"text":"a"},{"text":"b"}]},"outputDimensionality":3}"#,
    r#"{"requests":[{"model":"models/m","content":{"parts":[{"text":"a"}]}}]}"#,
    r#"{"data":[{"index":0,"embedding":[0.5,-1e3]}],"usage":{"prompt_tokens":1,"total_tokens":1}}"#,
    r#"{"embeddings":[{"values":[0.5]},{"values":[]}]}"#,
];

/// A fixture with one input and its expected translations.
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) input: String,
    /// The expected translations, as `(API format name, expected output)` pairs.
    pub(crate) expected: Vec<(String, String)>,
}

/// Parses a fixture file.
pub(crate) fn parse_cases(text: &str) -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("== ") {
            cases.push(Case { name: name.to_owned(), input: String::new(), expected: Vec::new() });
            continue;
        }
        let case = cases.last_mut().expect("a file begins with a case");
        if let Some(format_name) = line.strip_prefix("-- ") {
            case.expected.push((format_name.to_owned(), String::new()));
            continue;
        }
        let text = case.expected.last_mut().map_or(&mut case.input, |(_, text)| text);
        text.push_str(line);
        text.push('\n');
    }
    cases
}

/// Merges two JSON objects from a fixture file: `base` has the fields that all test cases share, and `more` has the
/// fields of one case, which take precedence.
pub(crate) fn merge_case(base: &str, more: &str) -> String {
    let read = |text| serde_json::from_str::<serde_json::Map<String, Value>>(text).expect("a fixture is an object");
    let mut all = read(base);
    all.extend(read(more));
    Value::Object(all).to_string()
}

/// Returns the fuzzing seed inputs for the API format `dialect`, read from its fixture file in `folder` (`requests`,
/// `answers` or `streams`). If the file's first test case is named `base`, that case is not an input itself, and its
/// fields are merged into every other case.
///
/// # Panics
/// Panics if the fixture file does not exist.
pub fn seeds(folder: &str, dialect: &str) -> Vec<String> {
    if dialect == "embeddings" {
        return EMBEDDINGS.map(str::to_owned).to_vec();
    }
    let path = format!("src/tests/fixtures/{folder}/{dialect}.txt");
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect("there are fixtures");
    let mut inputs: Vec<(String, String)> =
        parse_cases(&text).into_iter().map(|case| (case.name, case.input)).collect();
    if inputs[0].0 == "base" {
        let base = inputs.remove(0).1;
        inputs.iter_mut().for_each(|(_, inputs)| *inputs = merge_case(&base, inputs));
    }
    inputs.into_iter().map(|(_, inputs)| inputs.trim_end().to_owned()).collect()
}

fn wire(dialect: &str) -> Wire {
    let found = UPSTREAM_NAMES.into_iter().find(|(name, _)| *name == dialect);
    found.expect("it is the name of a dialect").1
}

fn assert_json(text: &[u8], from: &str, to: &str) {
    let is_json = serde_json::from_slice::<IgnoredAny>(text).is_ok();
    assert!(is_json, "{from} to {to}: {}", String::from_utf8_lossy(text));
}

fn meta() -> ResponseMeta {
    let echo = Vec::new();
    let namespaces = Vec::new();
    let custom = Vec::new();
    ResponseMeta {
        id: "1".into(),
        created_s: 1,
        prompt_tokens: 0,
        model: "m".into(),
        wants_usage: true,
        is_array: false,
        echoed_fields: echo,
        namespaces,
        custom_tools: custom,
    }
}

/// Parses arbitrary bytes as a request in one API format and translates the request to every format.
///
/// # Panics
/// Panics if the input exposes a bug in the gateway.
pub fn request(dialect: &str, bytes: &[u8]) {
    let wire = wire(dialect);
    let model = (wire == Wire::Gemini).then(|| "m".to_owned());
    let Ok(outline) = crate::parse_outline(&Route { model, ..Route::from_wire(wire) }, bytes) else { return };
    outline.count_prompt(bytes, Meter::new(Tokenizer::Bytes));
    let body = Bytes::copy_from_slice(bytes);
    // Llama needs the most changes to its messages.
    let targets = UPSTREAM_NAMES.map(|(name, to)| (name, to, "up"));
    for (name, to, model) in targets.into_iter().chain([("converse", Wire::Converse, "meta.llama3-3")]) {
        let output_max = outline.params.output_max;
        let changes = RequestChanges {
            model,
            output_max,
            output_field: "max_tokens",
            profile: models::Profile::lookup(to, None, model),
            caching: chat::PromptCaching::Off,
        };
        if let Ok(out) = build_upstream_body(&outline, &body, to, changes) {
            assert_json(&out.body.to_bytes(), dialect, name);
        }
    }
    // Both calls are allowed to fail.
    let _ = responses::items::prepend_history(bytes, &["{}".to_owned()]);
    let _ = responses::items::from_request(bytes, "s");
}

/// Parses arbitrary bytes as an embeddings request and as an embeddings response, in each format.
///
/// # Panics
/// Panics if the input exposes a bug in the gateway.
pub fn embeddings(bytes: &[u8]) {
    let forms = [Wire::Embeddings, Wire::GeminiEmbed, Wire::GeminiEmbedBatch];
    let body = Bytes::copy_from_slice(bytes);
    let usage = embed::reported_usage(bytes).unwrap_or_default();
    let mut collector = embed::ResponseCollector::default();
    if collector.add(bytes, None).is_ok() {
        let joined = embed::translate_response(forms[0], Wire::BedrockEmbed, &collector.finish(), "m", &usage, false);
        assert_json(&joined.expect("the collector writes vectors"), "bedrock", "embeddings");
    }
    for from in forms {
        let text = String::from_utf8_lossy(bytes);
        for model in ["amazon.titan-embed-text-v2:0", "amazon.nova-2-multimodal-embeddings-v1:0", "cohere.embed-v4:0"] {
            let Ok(requests) = embed::translate(from, Wire::BedrockEmbed, &text, model) else { continue };
            requests.split(|byte| *byte == b'\n').for_each(|line| assert_json(line, "a request", model));
        }
        let outline = crate::parse_outline(&Route { model: Some("m".into()), ..Route::from_wire(from) }, bytes);
        for to in forms {
            if let Ok(response) = embed::translate_response(to, from, bytes, "m", &usage, bytes.len().is_multiple_of(2))
            {
                assert_json(&response, "an answer", "embeddings");
            }
            let Ok(outline) = &outline else { continue };
            outline.count_prompt(bytes, Meter::new(Tokenizer::Bytes));
            let changes = RequestChanges {
                model: "up",
                output_max: None,
                output_field: "max_tokens",
                profile: models::Profile::lookup(to, None, "up"),
                caching: chat::PromptCaching::Off,
            };
            if let Ok(out) = build_upstream_body(outline, &body, to, changes) {
                assert_json(&out.body.to_bytes(), "a request", "embeddings");
            }
        }
    }
}

/// Parses arbitrary bytes as a non-streaming upstream response and translates the response to every format.
///
/// # Panics
/// Panics if the input exposes a bug in the gateway.
pub fn response(dialect: &str, bytes: &[u8]) {
    let wire = wire(dialect);
    parse_error(wire.family(), 0, bytes);
    let mut events = Vec::new();
    if Reader::new(wire, "s").parse_response(bytes, &mut events).is_err() {
        return;
    }
    let response = ModelResponse::from_events(events);
    for (name, to) in NAMES {
        assert_json(&write_response(to, &response, &meta()), dialect, name);
    }
}

/// Parses arbitrary bytes as an upstream stream, split into chunks at `cuts`, and translates the stream to every
/// format.
///
/// # Panics
/// Panics if the input exposes a bug in the gateway.
pub fn stream(dialect: &str, bytes: &[u8], cuts: &[usize]) {
    let wire = wire(dialect);
    let [_, events] = [SMALL_EVENT_BYTES_MAX, EVENT_BYTES_MAX].map(|limit| {
        let events = parse_stream(wire, bytes, cuts, limit);
        assert_eq!(events, parse_stream(wire, bytes, &[], limit), "the events depend on the chunk boundaries");
        events
    });
    for (name, to) in NAMES {
        let mut writer = Writer::new(to, meta());
        let mut out = Vec::new();
        events.iter().for_each(|event| writer.write_event(event.clone(), &mut out));
        writer.end(&mut out);
        let text = String::from_utf8(out).expect("what is written is text");
        let data = text.lines().filter_map(|line| line.strip_prefix("data: ")).filter(|data| *data != "[DONE]");
        data.for_each(|data| assert_json(data.as_bytes(), dialect, name));
    }
}

/// A stream consumer for fuzzing. It passes each event to both production code paths: the parser for translated
/// streams, and the usage reader for Chat Completions streams that are forwarded unchanged.
struct StreamCheck {
    reader: Reader,
    events: Vec<Event>,
    summary: ResponseSummary,
    is_malformed: bool,
}

impl EventInspector for StreamCheck {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        if !self.is_malformed {
            self.is_malformed = self.reader.parse_event(data, &mut self.events).is_err();
        }
        summary::read_event(data, true, &mut self.summary)
    }

    fn is_done(&self) -> bool {
        self.summary.done
    }
}

fn parse_stream(wire: Wire, bytes: &[u8], cuts: &[usize], event_bytes_max: usize) -> Vec<Event> {
    let summary = ResponseSummary::new(Meter::new(Tokenizer::Bytes));
    let mut listening =
        StreamCheck { reader: Reader::new(wire, "s"), events: Vec::new(), summary, is_malformed: false };
    let mut scanner = Scanner::new(event_bytes_max);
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
