//! Tests content capture: what is recorded, and the policies that select it.

pub(crate) mod bucket;
mod storage;

use crate::command::{cli_json, gateway, output_text, run};
use crate::rig::{TEST_TIMEOUT, app, client_with, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;
use support::client::chat_body;
use support::{
    ChatReply, GatewayClient, Reply, ReplyAction, Script, TestApp, TestAppBuilder, WallClock, WebhookReceiver,
};

const SEAL_KEY: &str = "sixteen characters and more";
const MARKER: &str = "zanzibar";

/// Returns a builder for a gateway that can capture content. It serves the model `m`, and the model `down` that falls
/// back to `m`.
fn capture_app() -> TestAppBuilder {
    let app = app().pool("m", |pool| pool).pool("down", |pool| pool.set("fallback", vec!["m"]));
    app.set("seal.key", SEAL_KEY)
}

async fn admin(client: &GatewayClient, method: Method, path: &str, body: Value) -> Value {
    let (status, reply) = client.admin(method, path, Some(&body).filter(|body| !body.is_null())).await.unwrap();
    assert!(status < 300, "{path}: {status} {reply}");
    reply
}

/// Starts recording `scope`, and returns a client whose admin key is an auditor's API key that can read the content.
pub(crate) async fn start_capture(client: &GatewayClient, scope: &str) -> GatewayClient {
    admin(client, Method::PUT, &format!("/capture/policies/{scope}"), json!({})).await;
    admin(client, Method::POST, "/users", json!({ "name": "ada", "role": "auditor" })).await;
    let key = client.create_key(&json!({ "name": "review", "user": "ada", "scopes": ["admin"] })).await.unwrap();
    admin(client, Method::PUT, "/capture/readers/key:review", json!({})).await;
    GatewayClient::new(&client.url(""), &key, &key)
}

/// Waits until a request has been stored, and returns its content.
pub(crate) async fn content(reader: &GatewayClient, request: &str) -> Value {
    let path = format!("/capture/requests/{request}");
    wait_until(async || reader.admin(Method::GET, &path, None).await.unwrap().0 != 404).await;
    admin(reader, Method::GET, &path, Value::Null).await
}

async fn post(client: &GatewayClient, path: &str, body: &Value) -> ChatReply {
    client.send(client.request(Method::POST, path).json(body)).await.unwrap()
}

/// Sends a chat request that must succeed, and returns its ID.
async fn chat(client: &GatewayClient, text: &str) -> String {
    let reply = client.chat(&chat_body("m", text, 20)).await.unwrap();
    assert_eq!(reply.status, 200, "{}", reply.json());
    reply.header("x-request-id").to_owned()
}

async fn wait_for_count(client: &GatewayClient, metric: &str, labels: &[(&str, &str)], count: u32) {
    let name = format!("tokligence_capture_{metric}_total");
    client.metrics_until(TEST_TIMEOUT, |metrics| metrics.sum(&name, labels) == f64::from(count)).await.unwrap();
}

/// Returns all files below `folder`.
fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn files_containing(folder: &Path, text: &str) -> Vec<PathBuf> {
    let has_text = |path: &PathBuf| String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).contains(text);
    files(folder).into_iter().filter(has_text).collect()
}

/// Returns the name, path and body of a request with the prompt `text` in each API format.
fn requests(model: &str, text: &str, stream: bool) -> [(&'static str, String, Value); 4] {
    let turns = json!([{ "role": "user", "content": text }]);
    let messages = json!({ "model": model, "max_tokens": 20, "stream": stream, "messages": turns });
    let action = if stream { "streamGenerateContent?alt=sse" } else { "generateContent" };
    [
        ("chat_completions", "/v1/chat/completions".into(), messages.clone()),
        ("messages", "/v1/messages".into(), messages),
        (
            "responses",
            "/v1/responses".into(),
            json!({ "model": model, "input": text, "stream": stream, "store": false }),
        ),
        (
            "generate_content",
            format!("/v1beta/models/{model}:{action}"),
            json!({ "contents": [{ "role": "user", "parts": [{ "text": text }] }] }),
        ),
    ]
}

fn first_text(messages: &Value) -> &str {
    messages[0]["parts"][0]["content"].as_str().unwrap_or_else(|| panic!("no text in {messages}"))
}

fn error_reply(status: u16, message: &str) -> Reply {
    let body = json!({ "error": { "message": message, "type": "invalid_request_error" } }).to_string();
    Reply { act: ReplyAction::Status { status, body: Some(body) }, ..Reply::default() }
}

#[tokio::test]
async fn without_a_policy_a_prompt_appears_in_no_file_row_span_or_log_line() {
    let collector = WebhookReceiver::start(&[]).await.unwrap();
    let script = Script::from(Reply::default().text(MARKER))
        .on_model("down", Reply::status(503))
        .on_body("invalid", error_reply(400, &format!("Cannot process '{MARKER} invalid'")))
        .on_body("cut", Reply::cut_after(1));
    let app = capture_app().script(script).set("traces.endpoint", collector.url());
    let mut app = app.set("log.level", "debug,openraft=warn,sqlx=warn").start().await.unwrap();
    let recorded = client_with(&app, json!({ "name": "recorded" })).await;
    start_capture(&app.client, "key:recorded").await;
    for (model, kind, stream) in [("m", "", false), ("down", "", true), ("m", "invalid", false), ("m", "cut", true)] {
        for (_, path, body) in requests(model, &format!("{MARKER} {kind}"), stream) {
            assert_eq!(post(&app.client, &path, &body).await.status, if kind == "invalid" { 400 } else { 200 });
        }
    }
    chat(&recorded, MARKER).await;
    app.gateway.sigterm().unwrap();
    app.gateway.wait_exit(TEST_TIMEOUT).await.unwrap();

    // The one recorded request was stored at shutdown, and is encrypted.
    let stored = files(&app.gateway.data_dir().join("captures"));
    assert_eq!(stored.len(), 1);
    assert!(std::fs::read(&stored[0]).unwrap().starts_with(b"tokligence sealed 1\n"));
    assert_eq!(files_containing(app.gateway.data_dir(), MARKER), Vec::<PathBuf>::new());
    assert!(!app.gateway.log().contains(MARKER));
    let spans: String = collector.calls().iter().map(|call| String::from_utf8_lossy(&call.body).into_owned()).collect();
    assert!(spans.contains("gen_ai.") && !spans.contains(MARKER));
}

#[tokio::test]
async fn every_api_format_is_readable_when_plain_streamed_cut_or_served_by_a_fallback() {
    let script = Script::from(Reply::tokens(3).text("one two three"))
        .on_model("down", Reply::status(503))
        .on_body("cut", Reply { output_tokens: Some(10), ..Reply::cut_after(2) });
    let app = capture_app().script(script).start().await.unwrap();
    let reader = start_capture(&app.client, "key:test").await;
    let mut sent = Vec::new();
    for (model, text, stream) in
        [("m", "plain", false), ("m", "streamed", true), ("m", "cut", true), ("down", "moved", true)]
    {
        let mut all = requests(model, text, stream).to_vec();
        let mut gemini_array = all[3].clone();
        gemini_array.1 = gemini_array.1.replace("?alt=sse", "");
        all.push(gemini_array);
        for (endpoint, path, body) in all {
            let id = post(&app.client, &path, &body).await.header("x-request-id").to_owned();
            sent.push((id, endpoint, text, body));
        }
    }
    for (id, endpoint, text, body) in &sent {
        let content = content(&reader, id).await;
        let facts = [&content["endpoint"], &content["model"], &content["status"], &content["client_disconnected"]];
        assert_eq!(json!(facts), json!([endpoint, "m", 200, false]), "{content}");
        assert_eq!((&content["request"], first_text(&content["input_messages"])), (body, *text));
        let output = &content["output_messages"];
        if *text == "cut" {
            assert!(!first_text(output).is_empty() && output[0]["finish_reason"] == "error", "{content}");
        } else {
            assert_eq!((first_text(output), &output[0]["finish_reason"]), ("one two three", &json!("stop")));
        }
    }

    let as_reader = ["--endpoint", &app.gateway.base_url(), "--admin-key", reader.admin_key()];
    let shown = output_text(&run(&[&["capture", "show", &sent[0].0], &as_reader[..]].concat()).await);
    assert!(shown.ends_with("[user]\n  plain\n\n[response]\n  one two three\n"), "{shown}");
    let export = run(&[&["capture", "export", "--key", "test", "--since", "1h"], &as_reader[..]].concat()).await;
    let lines = export.stdout.split_inclusive(|byte| *byte == b'\n');
    let lines: Vec<Value> = lines.map(|line| serde_json::from_slice(line).unwrap()).collect();
    let exported =
        Vec::from_iter(lines.iter().rev().map(|line| (line["request_id"].as_str().unwrap(), &line["request"])));
    assert_eq!(exported, Vec::from_iter(sent.iter().map(|(id, _, _, body)| (id.as_str(), body))));
    for (until, is_listed) in [("now", true), ("1h", false)] {
        let list =
            run(&[&["capture", "list", "--since", "yesterday", "--until", until], &as_reader[..]].concat()).await;
        assert!(list.status.success() && output_text(&list).contains(&sent[0].0) == is_listed, "{list:?}");
    }
    let page = admin(&reader, Method::GET, &format!("/capture/export?limit=1&after={}", sent[2].0), Value::Null).await;
    assert_eq!(json!([page["requests"][0]["request_id"], page["next"]]), json!([sent[1].0, sent[1].0]));
}

#[tokio::test]
async fn errors_disconnects_and_batch_lines_are_recorded_without_media_or_vectors() {
    let vectors = json!({ "data": [{ "index": 0, "embedding": [0.123_456] }], "usage": { "prompt_tokens": 1 } });
    let script = Script::from(Reply::default().text("a cat"))
        .on_body("invalid", error_reply(400, "bad parameter"))
        .on_body("garbage", Reply::garbage_json())
        .on_body("hangs", Reply { act: ReplyAction::HangAfter { chunks: 2 }, ..Reply::tokens(10) });
    // The scripted upstream does not serve embeddings.
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1", listener.local_addr().unwrap());
    let embedder = axum::Router::new().fallback(axum::Json(vectors.clone()));
    tokio::spawn(axum::serve(listener, embedder).into_future());
    let app = capture_app().pool("e", |pool| pool.set("base_url", url)).script(script).start().await.unwrap();
    let reader = start_capture(&app.client, "key:test").await;
    let read = async |path: &str, body: Value| {
        content(&reader, post(&app.client, path, &body).await.header("x-request-id")).await
    };
    let path = "/v1/chat/completions";
    let url = format!("data:image/png;base64,{}", "QUJD".repeat(99));
    let image = json!([{ "type": "image_url", "image_url": { "url": url } }]);
    let (invalid, garbage, embedding, image) = tokio::join!(
        read(path, chat_body("m", "invalid", 20)),
        read(path, chat_body("m", "garbage", 20)),
        read("/v1/embeddings", json!({ "model": "e", "input": "embed this" })),
        read(path, json!({ "model": "m", "messages": [{ "role": "user", "content": image }] })),
    );
    assert_eq!(json!([invalid["status"], invalid["response"]["error"]["message"]]), json!([400, "bad parameter"]));
    assert!(garbage["status"] == 502 && garbage["error"].as_str().unwrap().contains("JSON"), "{garbage}");
    let facts = json!([embedding["request"]["input"], embedding["response"], embedding["response_bytes"]]);
    assert_eq!(facts, json!(["embed this", null, vectors.to_string().len()]));
    let url = &image["request"]["messages"][0]["content"][0]["image_url"]["url"];
    assert_eq!(url, "data:image/png;base64,[396 base64 characters omitted]");
    let part = json!({ "type": "media", "mime_type": "image/png", "modality": "image" });
    assert_eq!(image["input_messages"][0]["parts"], json!([part]));

    let mut stream = app.client.open_stream(&chat_body("m", "hangs", 20), &[]).await.unwrap();
    let id = stream.headers()["x-request-id"].to_str().unwrap().to_owned();
    for _ in 0..2 {
        stream.next().await.unwrap();
    }
    drop(stream);
    let left = content(&reader, &id).await;
    assert!(left["client_disconnected"] == true && !first_text(&left["output_messages"]).is_empty(), "{left}");

    crate::batches::create(&app.client, &crate::batches::lines(1)).await;
    wait_for_count(&app.client, "stored", &[], 6).await;
    let line = admin(&reader, Method::GET, "/capture/export?limit=1", Value::Null).await;
    assert_eq!(first_text(&line["requests"][0]["output_messages"]), "a cat");
}

#[tokio::test]
async fn values_that_guardrails_redact_or_block_are_not_stored() {
    let email = "ann@example.com";
    let app = capture_app().start().await.unwrap();
    cli_json(&app.gateway, &["guardrail", "set", "email", "redact"]).await;
    let reader = start_capture(&app.client, "key:test").await;
    chat(&app.client, email).await;
    let placeholder = app.upstream.calls()[0].json()["messages"][0]["content"].as_str().unwrap().to_owned();
    let arguments = json!({ "to": placeholder }).to_string();
    app.upstream.set(Reply::default().text(format!("Mail {placeholder} now")).tool("t1", "send", &arguments));
    let mut ids = Vec::new();
    for (_, path, body) in [requests("m", email, false), requests("m", email, true)].concat() {
        let reply = post(&app.client, &path, &body).await;
        assert!(String::from_utf8_lossy(&reply.body).contains(email), "the client gets the original value");
        ids.push(reply.header("x-request-id").to_owned());
    }
    for id in &ids {
        let content = content(&reader, id).await;
        assert!(!content.to_string().contains(email), "{content}");
        assert_eq!(first_text(&content["input_messages"]), placeholder);
        let parts = content["output_messages"][0]["parts"].as_array().unwrap();
        let text: String = parts.iter().filter_map(|part| part["content"].as_str()).collect();
        assert_eq!(text, format!("Mail {placeholder} now"));
        assert_eq!(parts[1]["arguments"]["to"], placeholder);
    }

    cli_json(&app.gateway, &["guardrail", "set", "email", "enforce", "--unreadable", "pass"]).await;
    assert_eq!(app.client.chat(&chat_body("m", email, 20)).await.unwrap().status, 400);
    content(&reader, &chat(&app.client, "harmless").await).await;
    assert_eq!(files(&app.gateway.data_dir().join("captures")).len(), 10);
}

async fn notices(client: &GatewayClient) -> Value {
    client.send(client.request(Method::GET, "/api/v1/me")).await.unwrap().json()["capture"].take()
}

#[tokio::test]
async fn a_policy_samples_its_team_notifies_the_users_and_ends_on_time() {
    let clock = WallClock::new().unwrap();
    let app = capture_app().clock(&clock).start().await.unwrap();
    cli_json(&app.gateway, &["team", "create", "search"]).await;
    let member = client_with(&app, json!({ "name": "bot", "team": "search" })).await;
    let reader = start_capture(&app.client, "key:test").await;
    cli_json(&app.gateway, &["capture", "on", "team:search", "--sample-percent", "50", "--for", "1h"]).await;
    let me = output_text(&run(&["me", "--endpoint", &app.gateway.base_url(), "--api-key", member.key()]).await);
    assert!(me.contains("Content capture is on for team \"search\", until 20"), "{me}");
    assert!(me.contains("50% of requests are recorded and kept for up to 7 days"), "{me}");
    assert_eq!(notices(&reader).await, Value::Null);

    // The key `test` is always recorded, so its request shows that the earlier requests have been processed.
    let recorded_after = async |count: usize| {
        for _ in 0..count {
            chat(&member, "x").await;
        }
        content(&reader, &chat(&app.client, "x").await).await;
        let list = cli_json(&app.gateway, &["capture", "list", "--team", "search", "--limit", "500"]).await;
        list["requests"].as_array().unwrap().len()
    };
    let sampled = recorded_after(100).await;
    // The bounds are six standard deviations from the mean.
    assert!((20..=80).contains(&sampled), "{sampled}");
    cli_json(&app.gateway, &["capture", "on", "key:bot", "--for", "1h"]).await;
    assert_eq!(recorded_after(10).await, sampled + 10, "the higher rate applies");
    clock.set_ahead(Duration::from_secs(3_601)).unwrap();
    wait_until(async || notices(&member).await.is_null()).await;
    assert_eq!(recorded_after(10).await, sampled + 10);
}

async fn settings(app: &TestApp) -> Value {
    let status = cli_json(&app.gateway, &["capture", "status"]).await;
    let sorted = |field: &str, name: fn(&Value) -> String| {
        let mut names: Vec<String> = status[field].as_array().unwrap().iter().map(name).collect();
        names.sort();
        names
    };
    let policy = |policy: &Value| format!("{} {} {}", policy["name"], policy["sample_percent"], policy["until"]);
    json!([sorted("policies", policy), sorted("readers", |reader| reader["name"].to_string())])
        .to_string()
        .replace("\\\"", "")
        .into()
}

#[tokio::test]
async fn the_settings_are_exported_applied_and_removed_with_their_subjects() {
    let app = capture_app().start().await.unwrap();
    let node = &app.gateway;
    cli_json(node, &["team", "create", "search"]).await;
    start_capture(&app.client, "key:test").await;
    cli_json(node, &["capture", "on", "team:search", "--sample-percent", "5", "--until", "2090-01-01T00:00:00Z"]).await;
    cli_json(node, &["capture", "grant", "user:ada"]).await;
    for wrong in [&["on", "user:ada"][..], &["grant", "team:search"], &["on", "key:test", "--until", "2020-01-01"]] {
        assert_eq!(gateway(node, &[&["capture"], wrong].concat()).await.status.code(), Some(1), "{wrong:?}");
    }
    let all = r#"[["search 5 2090-01-01T00:00:00Z","test 100 null"],["ada","review"]]"#;
    assert_eq!(settings(&app).await, all);

    let path = node.data_dir().with_extension("settings");
    let apply = ["config", "apply", path.to_str().unwrap()];
    let export = String::from_utf8(gateway(node, &["config", "export"]).await.stdout).unwrap();
    std::fs::write(&path, &export).unwrap();
    for change in [["off", "key:test"], ["on", "team:search"], ["revoke", "user:ada"], ["on", "key:review"]] {
        cli_json(node, &[&["capture"], &change[..]].concat()).await;
    }
    cli_json(node, &apply).await;
    assert_eq!(settings(&app).await, all);
    std::fs::write(&path, export.replace("2090-01-01", "2020-01-01")).unwrap();
    cli_json(node, &apply).await;
    assert_eq!(settings(&app).await, r#"[["test 100 null"],["ada","review"]]"#, "an expired policy is no policy");

    cli_json(node, &["key", "revoke", "test", "--yes"]).await;
    cli_json(node, &["user", "delete", "ada", "--yes"]).await;
    assert_eq!(settings(&app).await, "[[],[]]");
}
