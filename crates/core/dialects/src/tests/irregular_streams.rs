//! Tests streams that compatible servers send in an unusual order or with placeholders.

use super::*;
use crate::block_sequencer::DELAYED_BYTES_MAX;
use crate::chat::StopReason;

/// Returns the assembled response, or the reason why a client would get an error.
fn read(wire: Wire, stream: &[Value]) -> Result<ModelResponse, &'static str> {
    let mut reader = Reader::new(wire, "s");
    let mut events = Vec::new();
    stream.iter().try_for_each(|event| reader.parse_event(event.to_string().as_bytes(), &mut events))?;
    reader.untranslatable_part().map_or(Ok(ModelResponse::from_events(events)), Err)
}

fn assert_blocks(wire: Wire, stream: &[Value], expected: &[(Block, &str)]) {
    let response = read(wire, stream).unwrap();
    let blocks: Vec<_> = response.blocks.iter().map(|content| (content.block.clone(), &*content.text)).collect();
    assert_eq!(blocks, expected, "{}", json!(stream));
}

/// Returns a chunk with the empty finish reason that some servers send instead of `null`.
fn chunk(delta: &Value) -> Value {
    json!({"choices": [{"delta": delta, "finish_reason": ""}]})
}

fn call_chunk(id: &str, name: &str, arguments: &str) -> Value {
    chunk(&json!({"tool_calls": [{"index": 0, "id": id, "function": {"name": name, "arguments": arguments}}]}))
}

fn tool_stop() -> Value {
    json!({"choices": [{"finish_reason": "tool_calls"}]})
}

#[test]
fn text_between_the_chunks_of_a_tool_call_follows_the_call() {
    // Source: vllm-project/vllm#45287.
    for (field, block) in [("content", Block::Text), ("reasoning_content", Block::Thinking)] {
        let text = chunk(&json!({field: "hm"}));
        for at in 1..=3 {
            let mut stream =
                vec![call_chunk("a", "f", ""), call_chunk("", "", "{"), call_chunk("", "", "}"), tool_stop()];
            stream.insert(at, text.clone());
            assert_blocks(Wire::Chat, &stream, &[(tool("a", "f"), "{}"), (block.clone(), "hm")]);
        }
        assert_blocks(
            Wire::Chat,
            &[call_chunk("a", "f", ""), text, tool_stop()],
            &[(tool("a", "f"), ""), (block, "hm")],
        );
    }
}

#[test]
fn a_tool_name_can_follow_its_arguments() {
    // Source: vercel/ai#14722.
    let stream = [call_chunk("a", "", "{"), call_chunk("", "f", "}"), tool_stop()];
    assert_blocks(Wire::Chat, &stream, &[(tool("a", "f"), "{}")]);
}

#[test]
fn a_tool_call_that_is_sent_again_arrives_once() {
    // Sources: mudler/LocalAI#9722 and lidge-jun/opencodex#361.
    let first = [call_chunk("a", "f", "["), call_chunk("", "", "1]")];
    for (index, id, name, arguments, is_repetition) in [
        (0, "a", "f", "[1]", true),
        (1, "a", "f", "[1]", true),
        (1, "b", "f", "[1]", false),
        (1, "a", "g", "[1]", false),
        (1, "a", "f", "[2]", false),
    ] {
        let call = json!({"index": index, "id": id, "function": {"name": name, "arguments": arguments}});
        let stream = [&first[..], &[chunk(&json!({"tool_calls": [call]})), tool_stop()]].concat();
        let calls = [(tool("a", "f"), "[1]"), (tool(id, name), arguments)];
        assert_blocks(Wire::Chat, &stream, &calls[..if is_repetition { 1 } else { 2 }]);
    }
}

#[test]
fn arguments_that_cannot_be_delivered_are_an_error() {
    let stream = [call_chunk("a", "f", "{"), tool_stop(), call_chunk("", "", "}")];
    assert_eq!(read(Wire::Chat, &stream), Err("arguments after the end of their tool call"));
}

#[test]
fn delayed_output_has_a_size_limit() {
    let mut reader = Reader::new(Wire::Chat, "s");
    reader.parse_event(call_chunk("a", "", "{").to_string().as_bytes(), &mut Vec::new()).unwrap();
    assert_eq!(reader.parse_event(&vec![b'{'; DELAYED_BYTES_MAX + 1], &mut Vec::new()), Err("is too large"));
}

#[test]
fn text_without_a_tool_call_does_not_wait_for_tool_results() {
    let response = read(Wire::Chat, &[chunk(&json!({"content": "hi"})), tool_stop()]).unwrap();
    assert_eq!(response.stop, Some(StopReason::End));
}

fn call_item(id: &str, arguments: &str) -> Value {
    json!({"type": "function_call", "call_id": id, "name": "f", "arguments": arguments})
}

fn message_item() -> Value {
    json!({"type": "message", "content": [{"type": "output_text", "text": "hi"}]})
}

fn item_event(step: &str, index: u64, item: &Value) -> Value {
    json!({"type": format!("response.output_item.{step}"), "output_index": index, "item": item})
}

fn delta_event(kind: &str, index: u64, text: &str) -> Value {
    json!({"type": format!("response.{kind}.delta"), "output_index": index, "delta": text})
}

fn completed(output: &Value) -> Value {
    json!({"type": "response.completed", "response": {"status": "completed", "output": output}})
}

#[test]
fn overlapping_responses_items_arrive_once_in_every_order() {
    let call = |index, id, rest| {
        [
            item_event("added", index, &call_item(id, "")),
            delta_event("function_call_arguments", index, "{"),
            delta_event("function_call_arguments", index, rest),
            item_event("done", index, &call_item(id, &format!("{{{rest}"))),
        ]
    };
    let output = json!([message_item(), call_item("a", "{}"), call_item("b", "{ }")]);
    // Each bit selects the call that sends the next event. The first call starts.
    for order in (0..256_usize).step_by(2).filter(|order| order.count_ones() == 4) {
        let mut calls = [call(1, "a", "}").into_iter(), call(2, "b", " }").into_iter()];
        let mut stream = vec![delta_event("output_text", 0, "hi")];
        stream.extend((0..8).map(|bit| calls[(order >> bit) & 1].next().unwrap()));
        stream.extend([item_event("done", 0, &message_item()), completed(&output)]);
        assert_blocks(
            Wire::Responses,
            &stream,
            &[(Block::Text, "hi"), (tool("a", "f"), "{}"), (tool("b", "f"), "{ }")],
        );
    }
}

#[test]
fn the_final_response_supplies_the_output_that_was_not_streamed() {
    // Source: TanStack/ai#937.
    let start = [delta_event("output_text", 0, "hi"), item_event("added", 1, &call_item("a", ""))];
    for streamed in 0..=2 {
        let stream = [&start[..streamed], &[completed(&json!([message_item(), call_item("a", "{}")]))]].concat();
        assert_blocks(Wire::Responses, &stream, &[(Block::Text, "hi"), (tool("a", "f"), "{}")]);
    }
    for output in [Value::Null, json!([{"type": "reasoning"}, message_item()])] {
        assert_blocks(Wire::Responses, &[start[0].clone(), completed(&output)], &[(Block::Text, "hi")]);
    }
}

#[test]
fn a_zero_replaces_an_input_count_only_if_its_tokens_moved() {
    // Sources: envoyproxy/ai-gateway#1631 and BerriAI/litellm#40736.
    let counts = |[input, read, written]: [u64; 3]| {
        json!({"input_tokens": input, "cache_read_input_tokens": read, "cache_creation_input_tokens": written,
            "cache_creation": {"ephemeral_1h_input_tokens": written}})
    };
    for (last, expected) in [
        ([0, 0, 0], [1_000, 900, 90]),
        ([10, 0, 0], [1_000, 900, 90]),
        ([50, 0, 0], [1_040, 900, 90]),
        ([10, 990, 0], [1_000, 990, 0]),
        ([0, 995, 0], [995, 995, 0]),
        ([1_000, 0, 0], [1_000, 0, 0]),
    ] {
        let start = json!({"type": "message_start", "message": {"usage": counts([10, 900, 90])}});
        let end = json!({"type": "message_delta", "usage": counts(last)});
        let usage = read(Wire::Anthropic, &[start, end]).unwrap().usage.unwrap();
        assert_eq!([usage.prompt, usage.cached, usage.cache_written], expected, "{last:?}");
        assert_eq!(usage.cache_written_long, usage.cache_written, "{last:?}");
    }
}
