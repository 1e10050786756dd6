//! Tests the translation of requests, responses and streams between each pair of API formats, and that no input crashes
//! a reader or a writer.

mod adaptation;
mod again;
mod agents;
mod answers;
mod capabilities;
mod content;
mod fixtures;
mod fuzz;
mod garbage;
mod growth;
mod irregular_streams;
mod repeated_events;
mod requests;
mod usage;
mod vendors;

use super::*;
use crate::chat::{Block, Event, ModelResponse, PromptCaching, RequestChanges};
use crate::request_outline::RequestOutline;
use bytes::Bytes;
use serde_json::{Value, json};

const WIRES: [Wire; 4] = [Wire::Chat, Wire::Responses, Wire::Anthropic, Wire::Gemini];

fn asked(wire: Wire, body: &Value) -> Result<(RequestOutline, Bytes), Error> {
    let body = Bytes::from(body.to_string());
    let model = (wire == Wire::Gemini).then(|| "m".to_owned());
    Ok((crate::parse_outline(&Route { model, ..Route::from_wire(wire) }, &body)?, body))
}

/// Returns the profile of a model that accepts every reasoning effort.
fn reasoning_profile(wire: Wire) -> models::Profile {
    models::Profile::at(models::Server::default(), wire, "up", false)
}

/// Translates a request from one API format to another.
fn translated(from: Wire, to: Wire, body: &Value) -> Result<Value, Error> {
    let (asked, body) = asked(from, body)?;
    let output_max = Some(asked.params.output_max.unwrap_or(1_024));
    let changes = RequestChanges {
        model: "up",
        output_max,
        output_field: "max_tokens",
        profile: reasoning_profile(to),
        caching: PromptCaching::Off,
    };
    let out = build_upstream_body(&asked, &body, to, changes)?.body.to_bytes();
    Ok(serde_json::from_slice(&out).unwrap())
}

fn refused_at(from: Wire, to: Wire, body: &Value) -> String {
    match translated(from, to, body) {
        Err(Error::Invalid { param, .. }) => param.map(Into::into).unwrap_or_default(),
        other => panic!("{body} is not refused: {other:?}"),
    }
}

fn openai(more: Value) -> Value {
    with(json!({"model": "m", "messages": [{"role": "user", "content": "hi"}]}), more)
}

fn anthropic(more: Value) -> Value {
    with(json!({"model": "m", "max_tokens": 2_000, "messages": [{"role": "user", "content": "hi"}]}), more)
}

fn gemini(more: Value) -> Value {
    with(json!({"contents": [{"role": "user", "parts": [{"text": "hi"}]}]}), more)
}

fn with(mut base: Value, more: Value) -> Value {
    base.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    base
}

/// Asserts that `got` has every field of `expected` with the same value. Other fields of `got` are ignored.
fn holds(got: &Value, expected: &Value, case: &str) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&got[name], value, "{case}: {name} of {got}");
    }
}

fn meta() -> ResponseMeta {
    ResponseMeta {
        id: "1".into(),
        created_s: 1,
        model: "m".into(),
        prompt_tokens: 0,
        wants_usage: true,
        is_array: false,
        echoed_fields: Vec::new(),
        namespaces: Vec::new(),
        custom_tools: Vec::new(),
    }
}

fn said(block: Block, text: &str) -> Vec<Event> {
    let mut events = vec![Event::Open(block)];
    events.extend((!text.is_empty()).then(|| Event::Delta(text.to_owned())));
    events
}

fn tool(id: &str, name: &str) -> Block {
    Block::Tool { id: id.into(), name: name.into() }
}
