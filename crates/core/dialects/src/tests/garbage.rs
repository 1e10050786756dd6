//! Tests that malformed input never crashes a reader or a writer.

use super::super::*;
use super::{WIRES, tool};
use crate::chat::{Block, Event, ModelResponse, RequestChanges};
use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value, json};

/// Parses raw event data and assembles the response.
fn read_texts(wire: Wire, events: &[&str]) -> Result<ModelResponse, &'static str> {
    let mut reader = Reader::new(wire, "s");
    let mut out = Vec::new();
    events.iter().try_for_each(|event| reader.parse_event(event.as_bytes(), &mut out))?;
    Ok(ModelResponse::from_events(out))
}

#[test]
fn malformed_but_legible_input_is_parsed() {
    let reasoning = r#"{"choices":[{"delta":{"reasoning":"hm","reasoning_content":"hm"}}]}"#;
    let twice = r#"{"id":"1","choices":[{"delta":{"content":"x","content":"hello"}}],"id":"1"}"#;
    let parts = r#"{"choices":[{"delta":{"content":[{"type":"thinking","thinking":[{"type":"text","text":"hm"}]},{"type":"text","text":"hello"}]}}]}"#;
    let odd = r#"{"id":7,"choices":[{"index":null,"finish_reason":false,"delta":{"content":"hello","refusal":{},"tool_calls":"x"}}],"usage":3}"#;
    let end = r#"{"choices":[{"delta":{},"finish_reason":"stop"}]}"#;
    for (event, text, thought) in
        [(reasoning, "", "hm"), (twice, "hello", ""), (parts, "hello", "hm"), (odd, "hello", "")]
    {
        let answer = read_texts(Wire::Chat, &["ping", "", event, end, " [DONE]"]).unwrap();
        let got =
            (answer.joined_text(|block| *block == Block::Text), answer.joined_text(|block| *block == Block::Thinking));
        assert_eq!((got.0.as_str(), got.1.as_str()), (text, thought), "{event}");
    }
    // Some servers send the arguments as an object instead of a string.
    let call = r#"{"choices":[{"message":{"tool_calls":[{"function":{"name":"f","arguments":{"a":[1]}}},{"function":{"name":"g"}}]}}]}"#;
    let mut events = Vec::new();
    Reader::new(Wire::Chat, "s").parse_response(call.as_bytes(), &mut events).unwrap();
    let answer = ModelResponse::from_events(events);
    let calls: Vec<_> = answer.blocks.iter().map(|said| (said.block.clone(), said.arguments())).collect();
    assert_eq!(calls, [(tool("call_s_0", "f"), r#"{"a":[1]}"#), (tool("call_s_1", "g"), "{}")]);
    let late = r#"{"type":"content_block_delta","index":3,"delta":{"type":"text_delta","text":"hello"}}"#;
    assert_eq!(read_texts(Wire::Anthropic, &[late]).unwrap().joined_text(|block| *block == Block::Text), "hello");
}

#[test]
fn interleaved_tool_calls_are_emitted_one_by_one() {
    let piece = |index: u64, more: &str| {
        format!(r#"{{"choices":[{{"delta":{{"tool_calls":[{{"index":{index},{more}}}]}}}}]}}"#)
    };
    let begin = |index, id: &str| piece(index, &format!(r#""id":"{id}","function":{{"name":"f","arguments":""}}"#));
    let more = |index, text: &str| piece(index, &format!(r#""function":{{"arguments":{}}}"#, json!(text)));
    let events = [
        begin(0, "a"),
        begin(1, "b"),
        more(0, r#"{"x":"}"#),
        more(1, r#"{"y""#),
        more(0, r#"\"{"}"#),
        more(1, ":2}"),
        more(0, " "),
    ];
    let texts: Vec<&str> = events.iter().map(String::as_str).chain(["[DONE]"]).collect();
    let answer = read_texts(Wire::Chat, &texts).unwrap();
    let calls: Vec<_> = answer.blocks.iter().map(|said| (said.block.clone(), said.text.as_str())).collect();
    assert_eq!(calls, [(tool("a", "f"), r#"{"x":"}\"{"}"#), (tool("b", "f"), r#"{"y":2}"#)]);
    let start = |index: u64| {
        format!(
            r#"{{"type":"content_block_start","index":{index},"content_block":{{"type":"text","text":"{index}"}}}}"#
        )
    };
    let delta = |index: u64, text: &str| {
        format!(r#"{{"type":"content_block_delta","index":{index},"delta":{{"type":"text_delta","text":"{text}"}}}}"#)
    };
    let events = [start(0), start(1), delta(0, "a"), delta(1, "b"), delta(0, "c")];
    let texts: Vec<&str> = events.iter().map(String::as_str).chain([r#"{"type":"message_stop"}"#]).collect();
    let answer = read_texts(Wire::Anthropic, &texts).unwrap();
    assert_eq!(answer.blocks.iter().map(|said| said.text.as_str()).collect::<Vec<_>>(), ["0ac", "1b"]);
}

#[test]
fn an_unstarted_tool_call_is_reported_and_unusual_streams_are_parsed() {
    let read = |wire, events: &[Value]| {
        let mut reader = Reader::new(wire, "s");
        let mut out = Vec::new();
        events.iter().try_for_each(|event| reader.parse_event(event.to_string().as_bytes(), &mut out)).map(|()| out)
    };
    let call = |call: Value| json!({"choices": [{"delta": {"tool_calls": [call]}}]});
    let end = json!({"choices": [{"finish_reason": "tool_calls"}]});
    assert!(read(Wire::Chat, &[call(json!({"index": 0, "function": {"arguments": "{"}})), end]).is_err());
    assert!(read(Wire::Chat, &[call(json!({"index": 0, "custom": {"name": "f"}}))]).is_err());
    let began = |index, id| call(json!({"index": index, "id": id, "function": {"name": "f", "arguments": ""}}));
    // Two calls with the same index remain separate calls.
    let events = read(Wire::Chat, &[began(0, "a"), began(0, "b")]).unwrap();
    assert_eq!(events.iter().filter(|event| matches!(event, Event::Open(_))).count(), 2);
    let unknown = json!({"type": "something_new", "data": [1]});
    assert_eq!(read(Wire::Anthropic, &[unknown]).unwrap(), []);
    assert_eq!(read(Wire::Gemini, &[json!({})]).unwrap().len(), 1);
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_crash_a_reader(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        for wire in WIRES {
            let mut out = Vec::new();
            let _ = Reader::new(wire, "s").parse_event(&bytes, &mut out);
            let _ = Reader::new(wire, "s").parse_response(&bytes, &mut out);
            let _ = parse_error(wire.family(), 0, &bytes);
            let _ = crate::parse_outline(&Route::from_wire(wire), &bytes);
            if let Ok(text) = std::str::from_utf8(&bytes) {
                let _ = read_request(wire, text);
            }
        }
    }

    #[test]
    fn arbitrary_json_never_crashes_a_reader(
        names in prop::collection::vec(prop::sample::select(NAMES.to_vec()), 1..8),
        value in prop::sample::select(VALUES.to_vec()),
    ) {
        let mut text = value.to_owned();
        for (depth, name) in names.iter().enumerate() {
            text = if depth % 2 == 0 { format!(r#"{{"{name}":{text},"type":"tool_use"}}"#) } else { format!("[{text}]") };
        }
        for wire in WIRES {
            let mut out = Vec::new();
            let _ = Reader::new(wire, "s").parse_event(text.as_bytes(), &mut out);
            let _ = Reader::new(wire, "s").parse_response(text.as_bytes(), &mut out);
            let _ = read_request(wire, &text);
        }
    }
}

const NAMES: [&str; 18] = [
    "messages",
    "content",
    "choices",
    "delta",
    "message",
    "tool_calls",
    "function",
    "candidates",
    "parts",
    "contents",
    "functionCall",
    "usage",
    "tools",
    "content_block",
    "generationConfig",
    "parameters",
    "items",
    "error",
];
const VALUES: [&str; 9] = ["null", "1", "-1", "1e999", "\"x\"", "[]", "{}", "true", "{\"type\":\"text\",\"text\":7}"];

#[test]
fn deep_json_in_any_field_does_not_overflow_the_stack() {
    let deep = |name: &str| format!(r#"{{"{name}":{}{}}}"#, "[".repeat(200_000), "]".repeat(200_000));
    for wire in WIRES {
        for name in NAMES {
            let text = deep(name);
            let _ = Reader::new(wire, "s").parse_response(text.as_bytes(), &mut Vec::new());
            let _ = read_request(wire, &text);
            let _ = crate::parse_outline(&Route::from_wire(wire), text.as_bytes());
        }
    }
}

#[test]
fn deeply_nested_parts_and_schemas_do_not_overflow_the_stack() {
    let nested = |open: &str, close: &str| format!("{}{{}}{}", open.repeat(20_000), close.repeat(20_000));
    let result = nested(r#"{"type":"tool_result","tool_use_id":"a!","content":["#, "]}");
    let response = nested(r#"{"functionResponse":{"name":"f","parts":["#, "]}}");
    let chat = |schema: String| {
        let format = format!(r#"{{"type":"json_schema","json_schema":{{"schema":{schema}}}}}"#);
        format!(r#""messages":[{{"role":"user","content":"a"}}],"response_format":{format}"#)
    };
    for (from, members, is_carried) in [
        (Wire::Anthropic, format!(r#""max_tokens":9,"messages":[{{"role":"user","content":[{result}]}}]"#), false),
        (Wire::Gemini, format!(r#""contents":[{{"parts":[{response}]}}]"#), false),
        (Wire::Chat, chat(nested(r#"{"items":"#, "}")), true),
        (Wire::Chat, chat(nested(r#"{"anyOf":["#, "]}")), true),
        (Wire::Chat, chat(nested(r#"{"properties":{"a":"#, "}}")), true),
    ] {
        let body = Bytes::from(format!(r#"{{"model":"m",{members}}}"#));
        let asked = crate::parse_outline(&Route::from_wire(from), &body).unwrap();
        for to in WIRES {
            let profile = models::Profile::lookup(to, None, "claude-x");
            let caching = chat::PromptCaching::Off;
            let changes =
                RequestChanges { model: "m", output_max: Some(9), output_field: "max_tokens", profile, caching };
            match build_upstream_body(&asked, &body, to, changes) {
                Ok(_) => assert!(is_carried || to == from, "{from:?} {to:?}"),
                Err(error) => assert!(!is_carried && error.to_string().contains("less deeply nested"), "{error}"),
            }
        }
    }
}
