//! Sends a request, and compares the response and what the mocks received with the reference model.

use super::deployment::{Deployment, SMALL_CONTEXT_TOKENS};
use super::reference::{self, Prediction};
use super::scenario::{Channel, Request, SERVERS, Scenario};
use crate::access::company::Caller;
use crate::batches;
use crate::mcp::setup::McpClient;
use crate::websockets::Socket;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use support::client::chat_body;

const EMAIL: &str = "ann.lee@example.com";

pub(super) async fn check_request(
    deployment: &Deployment,
    scenario: &Scenario,
    request: &Request,
) -> Result<(), String> {
    let expected = reference::expect(scenario, request);
    let response = send(&deployment.keys[&request.key], request, &expected).await;
    let received = received(deployment, &request.marker);
    let times_served = received.iter().filter(|(name, _)| expected.serving.contains(name)).count();
    let is_wrongly_redacted = |(name, body): &(String, String)| {
        let is_redacted = request.has_email && expected.is_redacted_at[name];
        (body.contains(EMAIL), body.contains("<EMAIL_")) != (request.has_email && !is_redacted, is_redacted)
    };
    let problem = if received.iter().any(|(name, _)| !expected.is_redacted_at.contains_key(name)) {
        "reached a forbidden destination"
    } else if received.iter().any(is_wrongly_redacted) {
        "got the wrong guardrail mode"
    } else if response.is_ok() == expected.serving.is_empty() || times_served != usize::from(response.is_ok()) {
        "had the wrong result"
    } else if !expected.failing.iter().all(|target| received.iter().any(|(name, _)| name == target)) {
        "skipped an allowed target"
    } else {
        return Ok(());
    };
    let received = Vec::from_iter(received.iter().map(|(name, body)| (name, body.contains(EMAIL))));
    Err(format!(
        "{request:?} {problem}\n  {expected:?}\n  received (with email): {received:?}\n  response: {response:?}"
    ))
}

/// Checks `/v1/models` for the key and the headers of `caller`.
pub(super) async fn check_model_list(
    deployment: &Deployment,
    scenario: &Scenario,
    caller: &Request,
) -> Result<(), String> {
    let reply = deployment.keys[&caller.key].send("GET /v1/models", &Value::Null, &headers(caller)).await.json();
    let listed =
        reply["data"].as_array().map(|list| BTreeSet::from_iter(list.iter().filter_map(|it| it["id"].as_str())));
    let usable = reference::usable_models(scenario, caller);
    match listed == usable {
        true => Ok(()),
        false => Err(format!("{} with {:?} can use {usable:?}, but lists {listed:?}", caller.key, headers(caller))),
    }
}

/// Returns the name of each target and MCP server that received the marker, with the body that it received.
fn received(deployment: &Deployment, marker: &str) -> Vec<(String, String)> {
    let calls = deployment.provider.calls().into_iter();
    let mut all = Vec::from_iter(calls.map(|call| (call.model, String::from_utf8(call.body).unwrap())));
    for (name, server) in &deployment.servers {
        all.extend(server.requests().into_iter().map(|request| ((*name).to_owned(), request.text)));
    }
    all.retain(|(_, body)| body.contains(marker));
    all
}

fn headers(request: &Request) -> Vec<(&str, &str)> {
    let team = request.team.map(|team| ("x-tokligence-team", team));
    [("x-forwarded-for", request.address)].into_iter().chain(team).collect()
}

/// Sends the request, and returns the response as an error unless the request was served.
async fn send(caller: &Caller, request: &Request, expected: &Prediction) -> Result<(), String> {
    let email = if request.has_email { EMAIL } else { "" };
    let padding = if request.is_long { "long ".repeat(SMALL_CONTEXT_TOKENS / 4) } else { String::new() };
    let text = format!("{} {email} {padding}", request.marker);
    let mut body = chat_body(request.model, &text, 5);
    let headers = headers(request);
    // A batch retries a failure after a delay, and cannot be created from a forbidden address.
    let suits_batch = !["all targets failed", "denied by address"].iter().any(|class| expected.classes.contains(class));
    let (is_served, response) = match request.channel {
        Channel::Mcp(server) => {
            let client = McpClient::modern(&caller.0, "/mcp");
            let client = headers.iter().fold(client, |client, (name, value)| client.with_header(name, value));
            let reply = client.call(&format!("{}__echo", SERVERS[server].0), json!({ "text": text })).await;
            let result = &reply.last()["result"];
            (result.is_object() && result["isError"] != true, reply.last().clone())
        }
        Channel::Socket => {
            let mut socket = Socket::open(&caller.0, "/v1/responses").await.map_err(|status| status.to_string())?;
            socket.send(json!({ "type": "response.create", "model": request.model, "input": text })).await;
            let event = socket.wait_for("response.completed").await;
            (event["type"] == "response.completed", event)
        }
        Channel::Batch if suits_batch => {
            let line = json!({ "custom_id": "1", "method": "POST", "url": "/v1/chat/completions", "body": body });
            let path = batches::create(&caller.0, &format!("{line}\n")).await;
            let batch = batches::wait_for_end(&caller.0, &path).await;
            (batch["request_counts"]["completed"] == 1, batch)
        }
        Channel::Chat | Channel::Search | Channel::Batch => {
            if request.channel == Channel::Search {
                body["web_search_options"] = json!({});
            }
            let reply = caller.send("POST /v1/chat/completions", &body, &headers).await;
            (reply.status == 200, reply.json())
        }
    };
    if is_served { Ok(()) } else { Err(response.to_string()) }
}
