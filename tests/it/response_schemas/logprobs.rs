//! Tests that log probabilities are translated between all API formats that have them.

use super::{assert_fields, event, events, send, start};
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, Reply};

const FORMATS: [&str; 3] = ["chat", "responses", "gemini"];

/// Returns the request fields that ask for one alternative per token.
fn request(format: &str) -> Value {
    match format {
        "chat" => json!({"logprobs": true, "top_logprobs": 1}),
        "responses" => json!({"include": ["message.output_text.logprobs"], "top_logprobs": 1}),
        _ => json!({"generationConfig": {"responseLogprobs": true, "logprobs": 1}}),
    }
}

/// Returns the log probabilities of `words` in `format`. Each word has the alternative "no".
fn logprobs(format: &str, words: &[&str]) -> Value {
    let openai = |word: &&str| {
        let other = json!({"token": "no", "logprob": -2.5, "bytes": b"no"});
        json!({"token": word, "logprob": -0.25, "bytes": word.as_bytes(), "top_logprobs": [other]})
    };
    let tokens: Value = words.iter().map(openai).collect();
    let chosen: Value = words.iter().map(|word| json!({"token": word, "logProbability": -0.25})).collect();
    let top = vec![json!({"candidates": [{"token": "no", "logProbability": -2.5}]}); words.len()];
    match format {
        "chat" => json!({"content": tokens, "refusal": null}),
        "responses" => tokens,
        _ => json!({"chosenCandidates": chosen, "topCandidates": top}),
    }
}

/// Returns a provider's response that consists of `words`, with one word per chunk in a stream.
fn upstream_reply(format: &str, words: &[&str], stream: bool) -> Reply {
    let body = |words: &[&str], is_last: bool| {
        let text = words.concat();
        let tokens = logprobs(format, words);
        let field = if stream { "delta" } else { "message" };
        match format {
            "chat" => json!({"choices": [{"index": 0, field: {"content": text}, "logprobs": tokens,
                "finish_reason": is_last.then_some("stop")}]}),
            "responses" if stream && !is_last => {
                json!({"type": "response.output_text.delta", "delta": text, "logprobs": tokens})
            }
            "responses" => json!({"id": "resp_1", "status": "completed", "output": [{"type": "message",
                "content": [{"type": "output_text", "text": text, "logprobs": tokens}]}]}),
            _ => json!({"candidates": [{"content": {"parts": [{"text": text}]}, "logprobsResult": tokens,
                "finishReason": is_last.then_some("STOP")}]}),
        }
    };
    if !stream {
        return Reply::raw_body("application/json", &body(words, true).to_string());
    }
    let last = match format {
        "responses" => json!({"type": "response.completed", "response": body(words, true)}),
        _ => body(&[], true),
    };
    let chunks = words.iter().map(|word| body(&[word], false)).chain([last]);
    Reply::raw_body("text/event-stream", &chunks.map(|chunk| format!("data: {chunk}\n\n")).collect::<Vec<_>>().concat())
}

/// Returns the log probabilities of each chunk that has any. A plain response counts as one chunk.
fn received(format: &str, reply: &ChatReply, stream: bool) -> Vec<Value> {
    let pointer = match format {
        "chat" => "/choices/0/logprobs",
        "responses" if stream => "/logprobs",
        "responses" => "/output/0/content/0/logprobs",
        _ => "/candidates/0/logprobsResult",
    };
    let bodies = if stream { events(reply) } else { vec![reply.json()] };
    let chunks = bodies.iter().filter(|body| body["type"] != "response.output_text.done");
    chunks.filter_map(|body| body.pointer(pointer).filter(|found| !found.is_null()).cloned()).collect()
}

#[tokio::test]
async fn logprobs_are_translated_in_every_direction() {
    let app = start().await;
    let words = ["Yes", " é"];
    for (client, model) in FORMATS.iter().flat_map(|a| FORMATS.map(|b| (*a, b))).filter(|(a, b)| a != b) {
        for stream in [false, true] {
            app.upstream.set(upstream_reply(model, &words, stream));
            let reply = send(&app, client, model, stream, &request(client)).await;
            let chunks = words.chunks(if stream { 1 } else { words.len() });
            let expected: Vec<Value> = chunks.map(|words| logprobs(client, words)).collect();
            assert_eq!(received(client, &reply, stream), expected, "{client} to {model}: {:?}", reply.body);
            let sent = app.upstream.calls().last().unwrap().json();
            match model {
                "gemini" => assert_fields(&sent["generationConfig"], &request(model)["generationConfig"]),
                _ => assert_fields(&sent, &request(model)),
            }
            if stream && client == "responses" {
                let all = logprobs(client, &words);
                assert_eq!(event(&reply, "response.output_text.done")["logprobs"], all);
                assert_eq!(event(&reply, "response.content_part.done")["part"]["logprobs"], json!([]));
                assert_eq!(event(&reply, "response.output_item.done")["item"]["content"][0]["logprobs"], all);
                assert_eq!(event(&reply, "response.completed")["response"]["output"][0]["content"][0]["logprobs"], all);
            }
        }
    }
}

#[tokio::test]
async fn claude_rejects_logprobs_by_the_clients_field_name() {
    let app = start().await;
    for (client, fields, name) in [
        ("chat", request("chat"), "'logprobs'"),
        ("responses", request("responses"), "'include'"),
        ("responses", json!({"top_logprobs": 2}), "'top_logprobs'"),
        ("gemini", request("gemini"), "'generationConfig.responseLogprobs'"),
    ] {
        let reply = send(&app, client, "anthropic", false, &fields).await;
        let error = reply.json()["error"].take();
        assert!(reply.status == 400 && error["message"].as_str().unwrap().contains(name), "{error}");
    }
    assert!(app.upstream.calls().is_empty());
}

#[tokio::test]
async fn geminis_omitted_and_infinite_logprobs_become_numbers() {
    let app = start().await;
    let chosen = json!([{"token": "a"}, {"token": "b", "logProbability": "-Infinity"}]);
    let body = json!({"candidates": [{"content": {"parts": [{"text": "ab"}]}, "finishReason": "STOP",
        "logprobsResult": {"chosenCandidates": chosen}}]});
    app.upstream.set(Reply::raw_body("application/json", &body.to_string()));
    let reply = send(&app, "chat", "gemini", false, &json!({"logprobs": true})).await.json();
    let tokens = &reply["choices"][0]["logprobs"]["content"];
    assert_eq!([&tokens[0]["logprob"], &tokens[1]["logprob"]], [&json!(0), &json!(-9_999)], "{reply}");
}

#[tokio::test]
async fn logprobs_do_not_reveal_redacted_text() {
    let app = start().await;
    let rule = json!({"mode": "redact"});
    assert_eq!(app.client.admin(Method::PUT, "/firewall/rules/email", Some(&rule)).await.unwrap().0, 200);
    for (client, model) in FORMATS.iter().flat_map(|a| FORMATS.map(|b| (*a, b))) {
        for stream in [false, true] {
            app.upstream.set(upstream_reply(model, &["Ask ", "annlee", "@example.com", " now"], stream));
            let reply = send(&app, client, model, stream, &request(client)).await;
            let body = String::from_utf8_lossy(&reply.body);
            assert!(body.contains("<EMAIL_") && !body.contains("annlee"), "{client} to {model}: {body}");
        }
        app.upstream.set(upstream_reply(model, &["Yes"], false));
        let reply = send(&app, client, model, false, &request(client)).await;
        assert_eq!(received(client, &reply, false), [logprobs(client, &["Yes"])], "{client} to {model}");
    }
}
