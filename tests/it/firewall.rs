//! Tests guardrails in front of a scripted upstream: what the upstream receives, what the client gets back, and what a
//! rejection costs.

mod agents;
mod documents;
mod filters;
mod stream_endings;

use crate::rig::{app, client_with, usage_row_for, usage_rows, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use support::{ChatReply, Reply, TestApp};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const EMAIL: &str = "ann.lee@example.com";
const CARD: &str = "4111 1111 1111 1111";

async fn start() -> TestApp {
    let builder = app().script(Reply::tokens(2)).pool("m", |pool| pool);
    let builder = builder.pool("a", |pool| pool.set("dialect", "anthropic"));
    builder.pool("g", |pool| pool.set("dialect", "gemini")).start().await.unwrap()
}

async fn set_rule(app: &TestApp, rule: &str, change: Value) {
    let (status, body) =
        app.client.admin(Method::PUT, &format!("/firewall/rules/{rule}"), Some(&change)).await.unwrap();
    assert_eq!(status, 200, "{body}");
}

/// Sends a request in the client API format `dialect`.
async fn send_chat(app: &TestApp, dialect: &str, model: &str, text: &str, stream: bool) -> ChatReply {
    let user = json!([{"role": "user", "content": text}]);
    let (path, body) = match dialect {
        "chat" => ("/v1/chat/completions".to_owned(), json!({"model": model, "stream": stream, "messages": user})),
        "responses" => ("/v1/responses".to_owned(), json!({"model": model, "stream": stream, "input": user})),
        "anthropic" => {
            ("/v1/messages".to_owned(), json!({"model": model, "stream": stream, "max_tokens": 90, "messages": user}))
        }
        _ => {
            let verb = if stream { "streamGenerateContent" } else { "generateContent" };
            let contents = json!({"contents": [{"role": "user", "parts": [{"text": text}]}]});
            (format!("/v1beta/models/{model}:{verb}"), contents)
        }
    };
    app.client.send(app.client.request(Method::POST, &path).json(&body)).await.unwrap()
}

fn body_text(reply: &ChatReply) -> String {
    String::from_utf8_lossy(&reply.body).into_owned()
}

fn last_upstream_body(app: &TestApp) -> String {
    app.upstream.calls().last().unwrap().json().to_string()
}

/// Personal data never reaches a provider, in any API format.
#[tokio::test]
async fn a_model_receives_placeholders_and_the_client_gets_the_original_values() {
    let app = start().await;
    set_rule(&app, "email", json!({"mode": "redact"})).await;
    send_chat(&app, "chat", "m", EMAIL, false).await;
    let placeholder = app.upstream.calls()[0].json()["messages"][0]["content"].as_str().unwrap().to_owned();
    assert!(placeholder.starts_with("<EMAIL_"), "{placeholder}");
    app.upstream.set(Reply::tokens(9).text(format!("I wrote to {placeholder} today.")));
    for dialect in ["chat", "responses", "anthropic", "gemini"] {
        for model in ["m", "a", "g"] {
            for stream in [false, true] {
                let reply = send_chat(&app, dialect, model, &format!("write to {EMAIL}"), stream).await;
                let text = body_text(&reply);
                let sent = last_upstream_body(&app);
                assert!(sent.contains(&placeholder) && !sent.contains(EMAIL), "{dialect} to {model}: {sent}");
                assert_eq!(reply.status, 200, "{text}");
                assert!(!text.contains("EMAIL_"), "{dialect} to {model}, stream {stream}: {text}");
                let is_whole = text.contains(EMAIL) || stream;
                assert!(is_whole, "{dialect} to {model}: {text}");
            }
        }
    }
    let row = usage_rows(&app.client, 25).await.pop().unwrap();
    assert_eq!(row["findings"], "email=redact:1", "{row}");
}

/// Covers scenario P1-PROT-001.
#[tokio::test]
async fn a_rejection_names_the_rule_and_costs_nothing() {
    let app = start().await;
    set_rule(&app, "card", json!({"mode": "enforce", "unreadable": "pass"})).await;
    for dialect in ["chat", "responses", "anthropic", "gemini"] {
        let reply = send_chat(&app, dialect, "m", &format!("pay with {CARD}"), true).await;
        assert_eq!(reply.status, 400, "{dialect}: {}", body_text(&reply));
        assert!(
            body_text(&reply).contains("firewall_blocked") && body_text(&reply).contains(r#"Guardrail \"card\""#),
            "{dialect}: {}",
            body_text(&reply)
        );
        assert!(!body_text(&reply).contains("4111"), "{dialect}: {}", body_text(&reply));
    }
    assert_eq!(app.upstream.stats().requests, 0);
    let metrics = app.client.metrics().await.unwrap();
    assert_eq!(metrics.get("tokligence_firewall_blocked_total", &[("rule", "card")]), Some(4.0));
    assert_eq!(metrics.sum("tokligence_capacity_usage", &[]), 0.0);
    let stats = async || app.client.admin(Method::GET, "/firewall/stats", None).await.unwrap().1;
    wait_until(async || stats().await["rules"][0]["enforce"]["requests"] == 4).await;
    assert_eq!(stats().await["rules"][0]["rule"], "card");
    assert_eq!(usage_rows(&app.client, 0).await, [] as [Value; 0]);
}

#[tokio::test]
async fn a_rule_ends_a_stream_and_the_received_output_is_charged() {
    let app = start().await;
    set_rule(&app, "card", json!({"mode": "enforce", "unreadable": "pass"})).await;
    app.upstream.set(Reply::tokens(9).text(format!("It is {CARD}, as you know.")));
    for (dialect, end) in [
        ("chat", "content_filter"),
        ("responses", "response.incomplete"),
        ("anthropic", "\"refusal\""),
        ("gemini", "PROHIBITED_CONTENT"),
    ] {
        let reply = send_chat(&app, dialect, "m", "which card?", true).await;
        assert!(
            body_text(&reply).contains(end) && !body_text(&reply).contains("1111"),
            "{dialect}: {}",
            body_text(&reply)
        );
        let row = usage_row_for(&app.client, reply.header("x-request-id")).await;
        assert_eq!((row["status"].as_str(), row["findings"].as_str()), (Some("cut"), Some("card=enforce:1")), "{row}");
        assert!(row["charged_tokens"].as_u64() > Some(0), "{row}");
        let whole = send_chat(&app, dialect, "m", "which card?", false).await;
        assert_eq!(whole.status, 400, "{dialect}: {}", body_text(&whole));
        assert!(
            body_text(&whole).contains(r#"Guardrail \"card\""#) && !body_text(&whole).contains("1111"),
            "{dialect}: {}",
            body_text(&whole)
        );
    }
}

#[tokio::test]
async fn a_stored_conversation_keeps_the_originals_without_exposing_them_in_the_database() {
    let app = start().await;
    set_rule(&app, "email", json!({"mode": "redact"})).await;
    let post = async |body: Value| {
        let request = app.client.request(Method::POST, "/v1/responses").json(&body);
        app.client.send(request).await.unwrap()
    };
    let first: Value = serde_json::from_str(&body_text(&post(json!({"model": "m", "input": EMAIL})).await)).unwrap();
    let id = first["id"].as_str().unwrap();
    let before = last_upstream_body(&app);
    post(json!({"model": "m", "input": "and now?", "previous_response_id": id})).await;
    let placeholder = before.split("<EMAIL_").nth(1).unwrap().split('>').next().unwrap();
    assert!(
        last_upstream_body(&app).contains(placeholder) && !last_upstream_body(&app).contains(EMAIL),
        "{}",
        last_upstream_body(&app)
    );
    let items = app.client.request(Method::GET, &format!("/v1/responses/{id}/input_items"));
    assert!(body_text(&app.client.send(items).await.unwrap()).contains(EMAIL));
    for file in ["identity.db", "identity.db-wal"] {
        let bytes = std::fs::read(app.gateway.data_dir().join(file)).unwrap_or_default();
        assert!(!String::from_utf8_lossy(&bytes).contains(EMAIL), "{file}");
    }
}

#[tokio::test]
async fn token_ids_are_scanned_as_text() {
    let app =
        app().script(Reply::tokens(2)).pool("m", |pool| pool.set("tokenizer", "cl100k_base")).start().await.unwrap();
    set_rule(&app, "email", json!({"mode": "enforce", "unreadable": "refuse"})).await;
    // Each printable byte is a separate token, whose ID is the byte's position after the space character.
    let tokens: Vec<u8> = EMAIL.bytes().map(|byte| byte - b'!').collect();
    let calm: Vec<u8> = b"hello".iter().map(|byte| byte - b'!').collect();
    // The upstream does not support embeddings, so a request that reaches it returns 404.
    for (tokens, status) in [(json!(tokens), 400), (json!([calm, tokens]), 400), (json!(calm), 404)] {
        let request = app.client.request(Method::POST, "/v1/embeddings").json(&json!({"model": "m", "input": tokens}));
        let reply = app.client.send(request).await.unwrap();
        assert_eq!(reply.status, status, "{tokens}: {}", body_text(&reply));
    }
    let image = json!([{"type": "image_url", "image_url": {"url": "data:image/png;base64,iVBORw0KGgo="}}]);
    let body = json!({"model": "m", "messages": [{"role": "user", "content": image}]});
    let reply = app.client.send(app.client.request(Method::POST, "/v1/chat/completions").json(&body)).await.unwrap();
    assert!(reply.status == 400 && body_text(&reply).contains("cannot scan"), "{}", body_text(&reply));
}

/// Starts a mock guardrail that responds as LiteLLM documents. Returns its URL and the requests that it receives.
async fn start_guardrail(respond: fn(&Value) -> Value) -> (String, Arc<Mutex<Vec<Value>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = requests.clone();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(serve(socket, respond, seen.clone()));
        }
    });
    (url, requests)
}

async fn serve(mut socket: TcpStream, respond: fn(&Value) -> Value, seen: Arc<Mutex<Vec<Value>>>) {
    let mut bytes = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let length = || {
            let (head, _) = text.split_once("\r\n\r\n")?;
            let line = head.lines().find(|line| line.to_lowercase().starts_with("content-length:"))?;
            Some(head.len() + 4 + line[15..].trim().parse::<usize>().unwrap())
        };
        match length() {
            Some(length) if bytes.len() >= length => {
                let body: Value = serde_json::from_slice(&bytes[text.find("\r\n\r\n").unwrap() + 4..length]).unwrap();
                let response = respond(&body).to_string();
                seen.lock().unwrap().push(body);
                bytes.drain(..length);
                let head = format!(
                    "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
                    response.len()
                );
                socket.write_all([head, response].concat().as_bytes()).await.unwrap();
            }
            _ => match socket.read_buf(&mut bytes).await {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            },
        }
    }
}

#[tokio::test]
async fn an_external_filter_checks_requests_and_if_configured_responses() {
    let app = start().await;
    let (url, requests) = start_guardrail(|body| {
        let texts = body["texts"].to_string();
        match () {
            () if texts.contains("weapon") => json!({"action": "BLOCKED", "blocked_reason": "hunter2"}),
            () if texts.contains("mild") => {
                let texts: Vec<String> = body["texts"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|text| text.as_str().unwrap().replace("mild", "[..]"))
                    .collect();
                json!({"action": "GUARDRAIL_INTERVENED", "texts": texts})
            }
            () => json!({"action": "NONE"}),
        }
    })
    .await;
    let rule = json!({"guardrail": url, "mode": "redact"});
    set_rule(&app, "own", rule).await;
    let reply = send_chat(&app, "chat", "m", "a weapon", false).await;
    assert!(
        reply.status == 400
            && body_text(&reply).contains(r#"Guardrail \"own\""#)
            && !body_text(&reply).contains("hunter2"),
        "{}",
        body_text(&reply)
    );
    assert_eq!(send_chat(&app, "chat", "m", "a mild word", false).await.status, 200);
    assert!(last_upstream_body(&app).contains("a [..] word"), "{}", last_upstream_body(&app));
    app.upstream.set(Reply::tokens(9).text("a mild answer"));
    let reply = send_chat(&app, "chat", "m", "hello", true).await;
    assert!(body_text(&reply).contains("mild"), "answers are not looked at by default: {}", body_text(&reply));
    assert!(!requests.lock().unwrap().iter().any(|body| body.to_string().contains("answer")));

    set_rule(&app, "own", json!({"looks_at": "both"})).await;
    for dialect in ["chat", "responses", "anthropic", "gemini"] {
        for stream in [false, true] {
            let reply = send_chat(&app, dialect, "m", "hello", stream).await;
            assert!(
                reply.status == 200 && body_text(&reply).contains("[..]") && !body_text(&reply).contains("mild"),
                "{dialect} {stream}: {}",
                body_text(&reply)
            );
        }
    }
    app.upstream.set(Reply::tokens(9).text("a weapon"));
    let reply = send_chat(&app, "chat", "m", "hello", true).await;
    assert!(
        body_text(&reply).contains("content_filter") && !body_text(&reply).contains("weapon"),
        "{}",
        body_text(&reply)
    );

    // Nothing listens on this port.
    set_rule(&app, "own", json!({"guardrail": "http://127.0.0.1:1"})).await;
    let reply = send_chat(&app, "chat", "m", "new words", false).await;
    assert_eq!(reply.status, 503, "{}", body_text(&reply));
    set_rule(&app, "own", json!({"mode": "monitor"})).await;
    assert_eq!(send_chat(&app, "chat", "m", "new words", false).await.status, 200);
}

#[tokio::test]
async fn external_filter_findings_in_a_streamed_response_are_in_the_usage_record() {
    let app = start().await;
    let (url, _) = start_guardrail(|body| {
        let is_found = body["texts"].to_string().contains("weapon");
        if is_found { json!({"action": "BLOCKED"}) } else { json!({"action": "NONE"}) }
    })
    .await;
    set_rule(&app, "own", json!({"guardrail": url, "mode": "monitor", "looks_at": "both"})).await;
    app.upstream.set(Reply::tokens(9).text("a weapon"));
    for (number, dialect) in ["chat", "responses", "anthropic", "gemini"].into_iter().enumerate() {
        assert_eq!(send_chat(&app, dialect, "m", "hello", true).await.status, 200);
        let rows = usage_rows(&app.client, number + 1).await;
        assert_eq!(rows.last().unwrap()["findings"], "own=monitor:1", "{dialect}: {rows:?}");
    }
    set_rule(&app, "own", json!({"mode": "enforce", "unreadable": "pass"})).await;
    let reply = send_chat(&app, "chat", "m", "hello", true).await;
    assert!(!body_text(&reply).contains("weapon"), "{}", body_text(&reply));
    assert!(usage_rows(&app.client, 5).await.iter().any(|row| row["findings"] == "own=enforce:1"));
    let found = |mode| [("rule", "own"), ("mode", mode)];
    let metrics = app.client.metrics().await.unwrap();
    let counted = ["monitor", "enforce"].map(|mode| metrics.get("tokligence_firewall_found_total", &found(mode)));
    assert_eq!(counted, [Some(4.0), Some(1.0)]);
}

#[tokio::test]
async fn a_stream_that_an_external_filter_blocks_for_tool_arguments_is_counted() {
    let app = start().await;
    let (url, _) = start_guardrail(|body| {
        let is_found = body["texts"].to_string().contains("weapon");
        if is_found { json!({"action": "BLOCKED"}) } else { json!({"action": "NONE"}) }
    })
    .await;
    set_rule(&app, "own", json!({"guardrail": url, "mode": "enforce", "unreadable": "pass", "looks_at": "both"})).await;
    app.upstream.set(Reply::tokens(1).tool("call_1", "order", r#"{"item":"weapon"}"#));
    // The Gemini format sends the arguments in one event, and the other format sends them in chunks.
    for (count, dialect) in [(1.0, "gemini"), (2.0, "chat")] {
        let reply = send_chat(&app, dialect, "m", "hello", true).await;
        assert!(!body_text(&reply).contains("weapon"), "{}", body_text(&reply));
        let metrics = app.client.metrics().await.unwrap();
        let blocked = metrics.get("tokligence_firewall_blocked_total", &[("rule", "own")]);
        let found = metrics.get("tokligence_firewall_found_total", &[("rule", "own"), ("mode", "enforce")]);
        assert_eq!([blocked, found], [Some(count); 2], "{dialect}");
    }
    let rows = usage_rows(&app.client, 2).await;
    assert!(rows.iter().all(|row| row["findings"] == "own=enforce:1"), "{rows:?}");
}

#[tokio::test]
async fn a_rule_applies_to_the_callers_it_is_set_for() {
    let app = start().await;
    let (status, team) = app.client.admin(Method::POST, "/teams", Some(&json!({"name": "research"}))).await.unwrap();
    assert!(status == 200 || status == 201, "{team}");
    set_rule(&app, "email", json!({"mode": "redact", "for": "team:research"})).await;
    let member = client_with(&app, json!({"name": "r", "team": "research"})).await;
    let body = json!({"model": "m", "messages": [{"role": "user", "content": EMAIL}]});
    app.client.chat(&body).await.unwrap();
    assert!(last_upstream_body(&app).contains(EMAIL));
    member.chat(&body).await.unwrap();
    assert!(!last_upstream_body(&app).contains(EMAIL));
}

#[tokio::test]
async fn filter_latency_counts_toward_the_admission_time() {
    let app = start().await;
    let (url, _) = start_guardrail(|_| {
        // Simulate a slow guardrail.
        std::thread::sleep(std::time::Duration::from_millis(300));
        json!({"action": "NONE"})
    })
    .await;
    set_rule(&app, "own", json!({"guardrail": url, "mode": "redact"})).await;
    let waited = async || app.client.metrics().await.unwrap().sum("tokligence_scheduling_latency_seconds_sum", &[]);
    let before = waited().await;
    assert_eq!(send_chat(&app, "chat", "m", "new words", false).await.status, 200);
    let took = waited().await - before;
    assert!((0.3..5.0).contains(&took), "{took} s");
}
