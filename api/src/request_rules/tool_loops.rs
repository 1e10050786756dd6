//! Detects tool call loops, in which a model has repeated its last tool call many times since the last user message.
//! Supports every API format, and is off unless `[tool_loops]` enables it.

use bytes::Bytes;
use dialects::request_outline::RequestOutline;
use engine::app::App;
use engine::error::{Error, truncate_input};
use engine::request::context::RequestContext;
use engine::resources::blocking_work::off_reactor;
use gateway_config::ToolLoops;
use serde_json::Value;
use std::sync::Arc;

/// A tool call that the conversation in a request repeats with identical arguments, which may indicate a loop.
#[derive(Clone, Debug, PartialEq, Eq)]
struct RepeatedCall {
    /// The name of the tool.
    name: String,
    /// The number of calls with the same arguments since the last user message.
    times: u32,
}

/// Checks whether the request's conversation keeps repeating the same tool call, if loop detection is enabled.
///
/// # Errors
/// Returns [`Error::Rule`] if the number of identical tool calls has reached the `refuse_at` threshold.
pub(super) async fn check_request(
    app: &App,
    outline: &Arc<RequestOutline>,
    body: &Bytes,
    context: &mut RequestContext,
) -> Result<(), Error> {
    if !app.settings.tool_loops.enabled {
        return Ok(());
    }
    Box::pin(detect_loop(app, outline.clone(), body, context)).await
}

async fn detect_loop(
    app: &App,
    outline: Arc<RequestOutline>,
    body: &Bytes,
    context: &mut RequestContext,
) -> Result<(), Error> {
    let config = app.settings.tool_loops.clone();
    let found = off_reactor(body, move |body| check(&config, &outline, body)).await?;
    if let Err(Error::Rule { .. }) | Ok(Some(_)) = &found {
        app.metrics.record_tool_loop(found.is_err());
    }
    context.content.tool_loop = found?.map(|found| found.times);
    Ok(())
}

/// Returns the conversation's last tool call if the number of identical calls has reached `config.warn_at`, and `None`
/// otherwise.
///
/// # Errors
/// Returns [`Error::Rule`] if the number has reached `config.refuse_at`.
fn check(config: &ToolLoops, outline: &RequestOutline, body: &[u8]) -> Result<Option<RepeatedCall>, Error> {
    let Some(found) = find_repeated_call(outline, body) else { return Ok(None) };
    match found.times {
        times if times >= config.refuse_at => Err(loop_error(&found)),
        times if times >= config.warn_at => Ok(Some(found)),
        _ => Ok(None),
    }
}

fn loop_error(found: &RepeatedCall) -> Error {
    let RepeatedCall { name, times } = found;
    let name = truncate_input(name);
    let problem = format!(
        "Tool \"{name}\" was called {times} times with the same arguments since the last user message, \
         which looks like a loop. Send a new user message to continue."
    );
    Error::Rule { code: "tool_call_loop", problem }
}

/// Returns the conversation's last tool call, with the number of identical calls since the last user message. Returns
/// `None` if no tool was called since that message or the conversation cannot be parsed.
fn find_repeated_call(outline: &RequestOutline, body: &[u8]) -> Option<RepeatedCall> {
    let turns: Vec<Value> = serde_json::from_str(outline.member(body, outline.wire.turns_field()?)?).ok()?;
    let mut calls = Vec::new();
    for turn in &turns {
        if has_user_input(turn) {
            calls.clear();
        }
        collect_tool_calls(turn, &mut calls);
    }
    // Arguments are parsed one call at a time, because the request's limits do not cover JSON inside strings.
    let (name, arguments) = calls.last()?;
    let arguments = parse_arguments(arguments);
    let times = calls.iter().filter(|call| call.0 == *name && parse_arguments(call.1) == arguments).count();
    Some(RepeatedCall { name: (*name).to_owned(), times: u32::try_from(times).unwrap_or(u32::MAX) })
}

/// Returns the content parts of a conversation turn: the `parts` array in Gemini's format, whose turns may omit the
/// role, and otherwise the `content` array. The list is empty if the content is not an array.
fn parts(turn: &Value) -> &[Value] {
    turn.get("parts").unwrap_or(&turn["content"]).as_array().map_or(&[], Vec::as_slice)
}

/// Returns whether a turn contains user input other than tool results.
fn has_user_input(turn: &Value) -> bool {
    let is_result = |part: &Value| {
        part["type"] == "tool_result" || part.get("functionResponse").or(part.get("function_response")).is_some()
    };
    let is_users = turn["role"] == "user" || turn["role"].is_null() && turn.get("parts").is_some();
    is_users && (parts(turn).is_empty() || !parts(turn).iter().all(is_result))
}

/// Appends the name and arguments of each tool call in a conversation turn to `calls`. The tool call shapes of all API
/// formats are tried, which is safe because they do not overlap.
fn collect_tool_calls<'a>(turn: &'a Value, calls: &mut Vec<(&'a str, &'a Value)>) {
    let functions = turn["tool_calls"].as_array().into_iter().flatten().map(|call| &call["function"]);
    let item = (turn["type"] == "function_call").then_some(turn);
    let of_parts = parts(turn).iter().filter_map(|part| match part["type"].as_str() {
        Some("tool_use") => Some(part),
        _ => part.get("functionCall").or(part.get("function_call")),
    });
    for call in functions.chain(item).chain(of_parts) {
        let arguments = ["arguments", "input", "args"].into_iter().find_map(|name| call.get(name));
        calls.extend(call["name"].as_str().map(|name| (name, arguments.unwrap_or(&Value::Null))));
    }
}

/// Returns the arguments as a JSON value, parsing them if they are a string.
fn parse_arguments(arguments: &Value) -> Value {
    let Value::String(text) = arguments else { return arguments.clone() };
    dialects::json_limits::parse_tree(text).unwrap_or_else(|| arguments.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dialects::{Route, Wire};
    use serde_json::json;

    const ON: ToolLoops = ToolLoops { enabled: true, warn_at: 3, refuse_at: 5 };

    fn looked(wire: Wire, body: &[u8]) -> Result<Option<RepeatedCall>, Error> {
        check(&ON, &dialects::parse_outline(&Route::from_wire(wire), body).unwrap(), body)
    }

    /// Builds a conversation that calls a tool with each of these arguments in order.
    fn request(wire: Wire, arguments: &[Value]) -> Vec<u8> {
        let mut turns = Vec::new();
        for (id, arguments) in arguments.iter().enumerate() {
            let id = format!("c{id}");
            turns.extend(match wire {
                Wire::Chat => vec![
                    json!({"role": "assistant", "tool_calls": [{"id": id, "function": {"name": "f", "arguments": arguments.to_string()}}]}),
                    json!({"role": "tool", "tool_call_id": id, "content": "x"}),
                ],
                Wire::Anthropic => vec![
                    json!({"role": "assistant", "content": [{"type": "tool_use", "id": id, "name": "f", "input": arguments}]}),
                    json!({"role": "user", "content": [{"type": "tool_result", "tool_use_id": id, "content": "x"}]}),
                ],
                Wire::Gemini => vec![
                    json!({"role": "model", "parts": [{"functionCall": {"name": "f", "args": arguments}}]}),
                    json!({"role": "user", "parts": [{"functionResponse": {"name": "f", "response": {"x": 1}}}]}),
                ],
                _ => vec![
                    json!({"type": "function_call", "call_id": id, "name": "f", "arguments": arguments.to_string()}),
                    json!({"type": "function_call_output", "call_id": id, "output": "x"}),
                ],
            });
        }
        let said = match wire {
            Wire::Gemini => json!({"role": "user", "parts": [{"text": "go"}]}),
            _ => json!({"role": "user", "content": "go"}),
        };
        turns.insert(0, said);
        let name = match wire {
            Wire::Gemini => "contents",
            Wire::Responses => "input",
            _ => "messages",
        };
        json!({"model": "m", "max_tokens": 9, name: turns}).to_string().into_bytes()
    }

    #[test]
    fn a_repeated_tool_call_gets_a_warning_then_a_rejection_in_every_format() {
        let same = json!({"a": 1, "b": [2]});
        for wire in [Wire::Chat, Wire::Responses, Wire::Anthropic, Wire::Gemini] {
            for (times, expected) in [
                (2, Ok(None)),
                (3, Ok(Some(3))),
                (4, Ok(Some(4))),
                (5, Err("was called 5 times")),
                (9, Err("was called 9 times")),
            ] {
                let got = match looked(wire, &request(wire, &vec![same.clone(); times])) {
                    Ok(found) => Ok(found.map(|found| found.times)),
                    Err(refused) => Err(refused.to_string()),
                };
                match (got, expected) {
                    (Err(problem), Err(part)) => assert!(problem.contains(part), "{wire:?} {times}: {problem}"),
                    (got, expected) => assert_eq!(got, expected.map_err(str::to_owned), "{wire:?} {times}"),
                }
            }
            let other = [same.clone(), same.clone(), same.clone(), json!({"a": 2})];
            assert_eq!(looked(wire, &request(wire, &other)), Ok(None), "{wire:?}");
        }
    }

    #[test]
    fn a_user_message_resets_the_count_and_argument_formatting_is_ignored() {
        let call = |arguments: &str| json!({"role": "assistant", "tool_calls": [{"function": {"name": "f", "arguments": arguments}}]});
        let user = json!({"role": "user", "content": "again"});
        let a = call(r#"{"a":1,"b":2}"#);
        let b = call(r#"{ "b": 2, "a": 1 }"#);
        let body = |turns: &[&Value]| json!({"model": "m", "messages": turns}).to_string().into_bytes();
        let times = |turns: &[&Value]| {
            find_repeated_call(
                &dialects::parse_outline(&Route::from_wire(Wire::Chat), &body(turns)).unwrap(),
                &body(turns),
            )
            .map(|found| found.times)
        };
        assert_eq!(times(&[&a, &b, &a]), Some(3));
        assert_eq!(times(&[&a, &b, &a, &user]), None);
        assert_eq!(times(&[&a, &b, &user, &a]), Some(1));
        assert_eq!(looked(Wire::Chat, br#"{"model":"m","messages":[7]}"#), Ok(None));
    }
}
