//! Tests that an event has the same effect whether it is compared with the previous one or parsed.

use crate::chat::{EventAction, ResponseSummary};
use crate::openai::summary;
use crate::tokens::{Meter, Tokenizer};
use crate::{Reader, Wire};
use proptest::prelude::*;
use serde_json::Value;

/// Events without their opening brace. Each `$` becomes a text, and each `~` becomes padding.
const CHAT: &[&str] = &[
    r#""choices":[{"index":0,"delta":{"content":$},"finish_reason":null}],"usage":null,"obfuscation":"~"}"#,
    r#""usage":null,"service_tier":"flex","choices":[{"delta":{"role":"assistant","content": $}}]}"#,
    r#""choices":[{"delta":{"reasoning_content":$,"tool_calls":null}}]}"#,
    r#""choices":[{"delta":{"reasoning":$,"reasoning_content":$}}]}"#,
    r#""choices":[{"delta":{"content":$,"refusal":"no"}}]}"#,
    r#""choices":[{"delta":{"content":[{"type":"text","text":$}]}}]}"#,
    r#""choices":[{"delta":{"content":$,"reasoning_details":[{"type":"reasoning.encrypted","data":"x"}]}}]}"#,
    r#""choices":[{"delta":{"content":$,"audio":{"data":"AAAA"}}}]}"#,
    r#""choices":[{"index":1,"delta":{"content":$}}]}"#,
    r#""choices":[{"delta":{"tool_calls":[{"index":0,"id":"c","function":{"name":"f","arguments":""}}]}}]}"#,
    r#""choices":[{"delta":{"tool_calls":[{"index":0,"function":{"arguments":$}}]}}]}"#,
    r#""choices":[{"delta":{"content":$},"finish_reason":"stop"}]}"#,
    r#""choices":[{"delta":{"content":$}}],"usage":{"prompt_tokens":3,"completion_tokens":4}}"#,
    r#""choices":[{"delta":{"content":$}}],"error":{"message":"failed"}}"#,
];
const MESSAGES: &[&str] = &[
    r#""type":"content_block_start","index":0,"content_block":{"type":"text","text":$}}"#,
    r#""type":"content_block_start","index":1,"content_block":{"type":"tool_use","id":"c","name":"f","input":{}}}"#,
    r#""type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":$}   }"#,
    r#""type":"content_block_delta","index":1,"delta":{"type":"input_json_delta","partial_json":$}}"#,
    r#""type":"content_block_delta","index":2,"delta":{"type":"thinking_delta","thinking":$}}"#,
    r#""type":"content_block_delta","index":2,"delta":{"type":"signature_delta","signature":$}}"#,
    r#""type":"content_block_delta","delta":{"text":$}}"#,
    r#""type":"content_block_stop","index":0}"#,
    r#""type":"content_block_stop","index":1}"#,
];
const TEXTS: [&str; 9] =
    [r#""a""#, r#"" word""#, r#""ü{""#, r#""}""#, r#""content""#, r#""""#, r#""\"\n""#, "null", "7"];

/// Generates runs of events with the same shape.
fn streams(shapes: &'static [&'static str]) -> impl Strategy<Value = Vec<String>> {
    let texts = prop::collection::vec((prop::sample::select(&TEXTS[..]), "[a-z]{0,3}"), 1..6);
    prop::collection::vec((prop::sample::select(shapes), texts), 1..6).prop_map(|runs| {
        let fill = |shape: &str, (text, padding): &(&str, String)| shape.replace('$', text).replace('~', padding);
        runs.iter().flat_map(|(shape, texts)| texts.iter().map(|text| fill(shape, text))).collect()
    })
}

/// Completes the events with an unknown field. If they are `unique`, its value keeps any two from being alike.
fn events(stream: &[String], unique: bool) -> impl Iterator<Item = String> {
    stream
        .iter()
        .enumerate()
        .map(move |(number, rest)| format!(r#"{{"n":{},{rest}"#, 100 + if unique { number } else { 0 }))
}

fn translate(wire: Wire, events: impl Iterator<Item = String>) -> String {
    let mut reader = Reader::new(wire, "s");
    let mut out = Vec::new();
    let read = |event: String| reader.parse_event(event.as_bytes(), &mut out);
    let outcomes: Vec<_> = events.chain(["[DONE]".to_owned()]).map(read).collect();
    format!("{out:?} {outcomes:?} {:?}", reader.untranslatable_part())
}

fn pass_through(events: impl Iterator<Item = String>) -> String {
    let mut seen = ResponseSummary::new(Meter::new(Tokenizer::O200kBase));
    let forward = |mut event: String| {
        if let EventAction::ForwardWithout(range) = summary::read_event(event.as_bytes(), true, &mut seen) {
            event.replace_range(range, "");
        }
        let mut forwarded: Value = serde_json::from_str(&event).unwrap();
        forwarded["n"] = Value::Null;
        forwarded
    };
    let forwarded: Vec<Value> = events.map(forward).collect();
    format!("{forwarded:?} {:?} {} {}", seen.usage(5, 1_000), seen.output_meter.tokens(), seen.finished)
}

proptest! {
    #[test]
    fn similar_chat_events_mean_the_same_as_unique_ones(stream in streams(CHAT)) {
        prop_assert_eq!(translate(Wire::Chat, events(&stream, false)), translate(Wire::Chat, events(&stream, true)));
        prop_assert_eq!(pass_through(events(&stream, false)), pass_through(events(&stream, true)));
    }

    #[test]
    fn similar_messages_events_mean_the_same_as_unique_ones(stream in streams(MESSAGES)) {
        let read = |unique| translate(Wire::Anthropic, events(&stream, unique));
        prop_assert_eq!(read(false), read(true));
    }
}
