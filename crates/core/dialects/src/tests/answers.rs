//! Tests that responses are unchanged after a round trip through each API format.

use super::super::*;
use super::{WIRES, meta, said, tool};
use crate::chat::{Block, Event, ModelResponse, StopReason, Usage};
use proptest::prelude::*;
use serde_json::{Value, json};

/// Writes events as a streaming or non-streaming response in the format `wire`, and parses the result.
fn again(wire: Wire, events: &[Event], is_stream: bool) -> ModelResponse {
    let mut reader = Reader::new(wire, "s");
    let mut read = Vec::new();
    if is_stream {
        let mut writer = Writer::new(wire, meta());
        let mut out = Vec::new();
        events.iter().for_each(|event| writer.write_event(event.clone(), &mut out));
        writer.end(&mut out);
        for event in String::from_utf8(out).unwrap().split("\n\n") {
            if let Some(data) = event.lines().find_map(|line| line.strip_prefix("data: ")) {
                reader.parse_event(data.as_bytes(), &mut read).unwrap();
            }
        }
    } else {
        let body = write_response(wire, &ModelResponse::from_events(events.to_vec()), &meta());
        reader.parse_response(&body, &mut read).unwrap();
    }
    let mut answer = ModelResponse::from_events(read);
    (answer.id, answer.model) = (None, None);
    answer
}

#[test]
fn a_response_round_trips_through_every_format() {
    let usage = Usage { prompt: 20, completion: 9, cached: 5, reasoning: 3, ..Usage::default() };
    let two_calls = [said(tool("a", "f"), r#"{"z":1,"a":"é\n"}"#), said(tool("b", "g"), r#"{"q":[1, 2]}"#)].concat();
    for (body, stop) in [
        (said(Block::Text, "hello\n\"w\u{1f600}rld\""), StopReason::End),
        (said(Block::Text, "cut"), StopReason::Length),
        (two_calls.clone(), StopReason::Tool),
        ([said(Block::Text, "let me see"), two_calls].concat(), StopReason::Tool),
        ([said(Block::Thinking, "hm"), said(Block::Text, "so")].concat(), StopReason::End),
    ] {
        let mut events = vec![Event::Start { id: None, model: None }];
        events.extend(body);
        events.extend([Event::Stop(stop), Event::Usage(usage.clone()), Event::Done]);
        let expected = ModelResponse::from_events(events.clone());
        for wire in WIRES {
            for is_stream in [false, true] {
                let mut got = again(wire, &events, is_stream);
                // Anthropic's format writes a missing signature as an empty string, and a Gemini stream ends with an
                // empty text.
                got.blocks.retain(|said| !said.text.is_empty());
                assert_eq!(got, expected, "{wire:?} {is_stream}");
            }
        }
    }
}

#[test]
fn every_stop_reason_has_a_name_in_every_format() {
    let word = |wire, stop: StopReason| -> String {
        let answer = ModelResponse { stop: Some(stop), ..ModelResponse::default() };
        let body: Value = serde_json::from_slice(&write_response(wire, &answer, &meta())).unwrap();
        let word = match wire {
            Wire::Anthropic => &body["stop_reason"],
            Wire::Gemini => &body["candidates"][0]["finishReason"],
            _ => &body["choices"][0]["finish_reason"],
        };
        word.as_str().unwrap().to_owned()
    };
    for (stop, openai, anthropic, gemini) in [
        (StopReason::End, "stop", "end_turn", "STOP"),
        (StopReason::Length, "length", "max_tokens", "MAX_TOKENS"),
        (StopReason::Tool, "tool_calls", "tool_use", "STOP"),
        (StopReason::Sequence(None), "stop", "stop_sequence", "STOP"),
        (StopReason::Filter, "content_filter", "refusal", "SAFETY"),
        (StopReason::Refusal, "content_filter", "refusal", "SAFETY"),
        (StopReason::Pause, "stop", "pause_turn", "OTHER"),
        (StopReason::Context, "length", "model_context_window_exceeded", "MAX_TOKENS"),
        (StopReason::Malformed, "stop", "end_turn", "MALFORMED_FUNCTION_CALL"),
    ] {
        let words = (word(Wire::Chat, stop.clone()), word(Wire::Anthropic, stop.clone()), word(Wire::Gemini, stop));
        assert_eq!((words.0.as_str(), words.1.as_str(), words.2.as_str()), (openai, anthropic, gemini));
    }
}

fn answer_events() -> impl Strategy<Value = Vec<Event>> {
    let text = "[ -~é漢\n\"\\\\]{1,12}";
    let args = prop::collection::btree_map("[a-z]{1,4}", "[ -~é]{0,6}", 0..3).prop_map(|map| json!(map).to_string());
    let block = prop_oneof![
        text.prop_map(|text| said(Block::Text, &text)),
        ("[a-z0-9]{1,6}", "[a-z_]{1,6}", args).prop_map(|(id, name, args)| said(tool(&id, &name), &args)),
    ];
    (prop::collection::vec(block, 1..4), 0u64..9_999, 0u64..9_999).prop_map(|(blocks, prompt, completion)| {
        let mut events: Vec<Event> = blocks.concat();
        events.push(Event::Usage(Usage { prompt, completion, ..Usage::default() }));
        events
    })
}

proptest! {
    #[test]
    fn texts_arguments_and_usage_survive_every_dialect(events in answer_events(), is_stream in any::<bool>()) {
        let expected = ModelResponse::from_events(events.clone());
        for wire in WIRES {
            let got = again(wire, &events, is_stream);
            let texts = |answer: &ModelResponse| answer.joined_text(|block| *block == Block::Text);
            let calls = |answer: &ModelResponse| -> Vec<_> {
                let tools = answer.blocks.iter().filter(|said| matches!(said.block, Block::Tool { .. }));
                tools.map(|said| (said.block.clone(), said.arguments().to_owned())).collect()
            };
            prop_assert_eq!(texts(&got), texts(&expected));
            prop_assert_eq!(calls(&got).len(), calls(&expected).len());
            for (got, expected) in calls(&got).into_iter().zip(calls(&expected)) {
                prop_assert_eq!(got, expected);
            }
            prop_assert_eq!(got.usage, expected.usage.clone());
        }
    }
}
