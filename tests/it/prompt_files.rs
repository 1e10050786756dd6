//! Tests uploaded files in prompts: every client format with every upstream format, and the ownership, guardrails and
//! limits that apply to the files.

mod uploads;

use crate::rig::{GATEWAYD, app, client_with, wait_until};
use crate::user_management::run_line_json;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use support::{ChatReply, ClusterBuilder, Distance, GatewayClient, TestApp, TestAppBuilder};

const FORMATS: [&str; 4] = ["openai", "responses", "anthropic", "gemini"];
const PDF: &[u8] = b"%PDF-1.4\n\xff tides";
const PNG: &[u8] = b"\x89PNG\r\n\x1a\n";
const MIB: usize = 1 << 20;

/// Returns a gateway with one model for each API format, which is named after the format.
fn with_all_formats() -> TestAppBuilder {
    FORMATS.into_iter().fold(app(), |builder, name| {
        let (dialect, api) = if name == "responses" { ("openai", "responses") } else { (name, "chat") };
        builder.pool(name, move |pool| pool.set("dialect", dialect).set("api", api).set("api_key", "up-key"))
    })
}

/// Returns a PDF of `bytes` bytes in which no two chunks are equal.
fn large_pdf(bytes: usize) -> Vec<u8> {
    PDF.iter().copied().chain((0..251).cycle()).take(bytes).collect()
}

fn form(client: &GatewayClient, fields: &[(&str, &str)], media_type: &str, content: &[u8]) -> RequestBuilder {
    let start = "--boundary\r\nContent-Disposition: form-data; name=";
    let mut head: String = fields.iter().map(|(name, value)| format!("{start}\"{name}\"\r\n\r\n{value}\r\n")).collect();
    head += &format!("{start}file; filename=\"notes\"\r\nContent-Type: {media_type}\r\n\r\n");
    let request = client.request(Method::POST, "/v1/files");
    let request = request.header("content-type", "multipart/form-data; boundary=boundary");
    request.body([head.as_bytes(), content, b"\r\n--boundary--\r\n"].concat())
}

fn user_data(client: &GatewayClient, content: &[u8]) -> RequestBuilder {
    form(client, &[("purpose", "user_data")], "application/octet-stream", content)
}

async fn file_id(client: &GatewayClient, upload: RequestBuilder) -> String {
    let reply = client.send(upload).await.unwrap();
    assert_eq!(reply.status, 200, "{}", reply.json());
    reply.json()["id"].as_str().unwrap().to_owned()
}

async fn upload(client: &GatewayClient, content: &[u8]) -> String {
    file_id(client, user_data(client, content)).await
}

/// Returns the path and body of a request in the API format `format` that attaches the files `ids`.
fn prompt(format: &str, model: &str, ids: &[&str]) -> (String, Value) {
    let parts = |part: fn(&str) -> Value| ids.iter().map(|id| part(id)).collect::<Vec<_>>();
    let messages =
        |content| json!({"model": model, "max_tokens": 20, "messages": [{"role": "user", "content": content}]});
    match format {
        "openai" => {
            ("/v1/chat/completions".into(), messages(parts(|id| json!({"type": "file", "file": {"file_id": id}}))))
        }
        "responses" => {
            let content = parts(|id| json!({"type": "input_file", "file_id": id}));
            ("/v1/responses".into(), json!({"model": model, "input": [{"role": "user", "content": content}]}))
        }
        "anthropic" => {
            let content = parts(|id| json!({"type": "document", "source": {"type": "file", "file_id": id}}));
            ("/v1/messages".into(), messages(content))
        }
        _ => {
            let parts = parts(|id| json!({"fileData": {"fileUri": id}}));
            (format!("/v1beta/models/{model}:generateContent"), json!({"contents": [{"role": "user", "parts": parts}]}))
        }
    }
}

async fn post(client: &GatewayClient, (path, body): (String, Value)) -> ChatReply {
    client.send(client.request(Method::POST, &path).json(&body)).await.unwrap()
}

async fn chat(client: &GatewayClient, model: &str, ids: &[&str]) -> ChatReply {
    post(client, prompt("openai", model, ids)).await
}

fn last_upstream_body(app: &TestApp) -> String {
    String::from_utf8(app.upstream.calls().pop().unwrap().body).unwrap()
}

#[track_caller]
fn assert_rejected(reply: &ChatReply, status: u16, words: &str) {
    let error = reply.json();
    assert!(reply.status == status && error["error"]["message"].as_str().unwrap().contains(words), "{error}");
}

#[tokio::test]
async fn every_client_format_can_use_a_file_with_every_upstream_format() {
    let app = with_all_formats().start().await.unwrap();
    let pdf = upload(&app.client, PDF).await;
    let png = upload(&app.client, PNG).await;
    let text = upload(&app.client, "high tide at 6 in Łeba".as_bytes()).await;
    for format in FORMATS {
        for model in FORMATS {
            let reply = post(&app.client, prompt(format, model, &[&pdf, &png, &text])).await;
            assert_eq!(reply.status, 200, "{format} to {model}: {}", reply.json());
            let sent = last_upstream_body(&app);
            let media = |media_type: &str, data: &[u8]| match (model, STANDARD.encode(data)) {
                ("anthropic", data) => format!(r#""media_type":"{media_type}","data":"{data}""#),
                ("gemini", data) => format!(r#""mimeType":"{media_type}","data":"{data}""#),
                (_, data) => format!("data:{media_type};base64,{data}"),
            };
            for expected in [media("application/pdf", PDF), media("image/png", PNG), "at 6 in Łeba".into()] {
                assert!(sent.contains(&expected), "{format} to {model}: no {expected} in {sent}");
            }
        }
    }
    // Azure's IDs have this form.
    let foreign = format!("file-{}", "ab".repeat(16));
    assert_eq!(chat(&app.client, "openai", &[&foreign]).await.status, 200);
    assert!(last_upstream_body(&app).contains(&foreign));

    let (_, counted) = prompt("anthropic", "anthropic", &[&upload(&app.client, "tide ".repeat(999).as_bytes()).await]);
    let counted = post(&app.client, ("/v1/messages/count_tokens".into(), counted)).await.json();
    assert!(counted["input_tokens"].as_u64().unwrap() > 999, "{counted}");
}

#[tokio::test]
async fn an_audio_file_is_sent_as_audio_or_rejected() {
    let app = with_all_formats().start().await.unwrap();
    let audio = upload(&app.client, b"RIFF\0\0\0\0WAVE").await;
    for format in FORMATS {
        assert_eq!(post(&app.client, prompt(format, "anthropic", &[&audio])).await.status, 400, "{format}");
        for (model, expected) in [("openai", r#""type":"input_audio""#), ("gemini", r#""mimeType":"audio/wav""#)] {
            assert_eq!(post(&app.client, prompt(format, model, &[&audio])).await.status, 200, "{format} to {model}");
            assert!(last_upstream_body(&app).contains(expected), "{format} to {model}");
        }
    }
    assert_eq!(app.upstream.stats().requests, 8);
}

#[tokio::test]
async fn a_file_is_private_to_its_key_and_end_user() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let shared = client_with(&app, json!({"name": "chat", "people_by": "x-person"})).await;
    let id = file_id(&shared, user_data(&shared, PDF).header("x-person", "ann")).await;
    let (_, body) = prompt("openai", "m", &[&id]);
    for (client, end_user, status) in [(&shared, "ann", 200), (&shared, "bob", 404), (&app.client, "ann", 404)] {
        assert_eq!(client.chat_with(&body, &[("x-person", end_user)]).await.unwrap().status, status);
        let download = client.request(Method::GET, &format!("/v1/files/{id}/content")).header("x-person", end_user);
        assert_eq!(client.send(download).await.unwrap().status, status);
    }
    assert_eq!(app.upstream.stats().requests, 1);

    // An upload cannot specify an end user in its body, so the file belongs to the whole key.
    let by_body = client_with(&app, json!({"name": "libre", "people_by": "user"})).await;
    let (path, mut body) = prompt("openai", "m", &[&upload(&by_body, PDF).await]);
    body["user"] = "ann".into();
    assert_eq!(post(&by_body, (path, body)).await.status, 200);

    for (user, expected) in [("ann (chat)", None), ("ann (libre)", Some("1 file of a chat server's key"))] {
        let erasure = run_line_json(&app, &["user", "forget", user, "--yes"]).await;
        let files = erasure["remaining"].as_array().unwrap().iter().find(|data| data["store"] == "unattributed_files");
        assert_eq!(files.and_then(|files| files["data"].as_str()), expected, "{erasure}");
    }
}

#[tokio::test]
async fn a_stored_response_keeps_the_reference_and_loses_a_deleted_file() {
    let mut app = with_all_formats().start().await.unwrap();
    let id = upload(&app.client, PDF).await;
    let first = post(&app.client, prompt("responses", "anthropic", &[&id])).await.json()["id"].take();
    app.restart().await.unwrap();
    let next =
        || ("/v1/responses".to_owned(), json!({"model": "gemini", "input": "more", "previous_response_id": first}));
    assert_eq!(post(&app.client, next()).await.status, 200);
    assert!(last_upstream_body(&app).contains(&STANDARD.encode(PDF)));
    let deleted = app.client.send(app.client.request(Method::DELETE, &format!("/v1/files/{id}"))).await.unwrap();
    assert_eq!(deleted.json(), json!({"id": id, "object": "file", "deleted": true}));
    assert_rejected(&post(&app.client, next()).await, 404, &id);
}

#[tokio::test]
async fn guardrails_and_regions_apply_to_the_content_of_a_file() {
    let app = app().pool("m", |pool| pool.set("region", "us")).start().await.unwrap();
    let set_rule = async |mode: &str, unreadable: &str| {
        let rule = json!({"mode": mode, "unreadable": unreadable});
        let (status, body) = app.client.admin(Method::PUT, "/firewall/rules/email", Some(&rule)).await.unwrap();
        assert_eq!(status, 200, "{body}");
    };
    // The declared type does not hide text from guardrails.
    let mislabeled = form(&app.client, &[("purpose", "vision")], "image/png", b"Write to ann.lee@example.com");
    let email = file_id(&app.client, mislabeled).await;
    let clean = upload(&app.client, b"Nothing personal").await;
    let pdf = upload(&app.client, PDF).await;
    set_rule("redact", "pass").await;
    assert_eq!(chat(&app.client, "m", &[&email]).await.status, 200);
    let sent = last_upstream_body(&app);
    assert!(sent.contains("Write to <EMAIL_") && !sent.contains("ann.lee"), "{sent}");
    set_rule("enforce", "refuse").await;
    for (id, code) in [(&email, "firewall_blocked"), (&pdf, "firewall_blocked"), (&clean, "")] {
        assert_eq!(chat(&app.client, "m", &[id]).await.error_code(), code);
    }

    run_line_json(&app, &["team", "create", "legal", "--regions", "eu"]).await;
    let legal = client_with(&app, json!({"name": "desk", "team": "legal"})).await;
    assert_eq!(chat(&legal, "m", &[&upload(&legal, b"contract").await]).await.status, 403);
    assert_eq!(app.upstream.stats().requests, 2);
}

#[tokio::test]
async fn a_file_that_a_provider_cannot_take_goes_to_a_fallback_or_is_rejected() {
    let claude = |pool: support::Pool| pool.set("dialect", "anthropic").set("fallback", vec!["gemini"]);
    let builder = with_all_formats().pool("claude", claude).pool("short", |pool| pool.context(2_000));
    let app = builder.start().await.unwrap();
    let video = file_id(&app.client, form(&app.client, &[("purpose", "user_data")], "video/mp4", b"\0\0\0 ftyp")).await;
    assert_rejected(&chat(&app.client, "anthropic", &[&video]).await, 400, "files of type video/mp4");
    let pdf = upload(&app.client, &large_pdf(MIB)).await;
    assert_rejected(&chat(&app.client, "anthropic", &[pdf.as_str(); 25]).await, 400, "accepts at most 32 MiB");
    assert_rejected(&chat(&app.client, "gemini", &[pdf.as_str(); 49]).await, 400, "exceeds the gateway's limit");
    assert_eq!(app.upstream.stats().requests, 0);
    assert_eq!(chat(&app.client, "claude", &[&video]).await.status, 200);
    assert!(last_upstream_body(&app).contains(r#""mimeType":"video/mp4""#));

    // The size of a PDF does not show whether it fits into the context window, but the size of a text does.
    assert_eq!(chat(&app.client, "short", &[&upload(&app.client, &large_pdf(99_000)).await]).await.status, 200);
    let text = upload(&app.client, "tide ".repeat(9_000).as_bytes()).await;
    assert_eq!(chat(&app.client, "short", &[&text]).await.error_code(), "context_length_exceeded");
}

#[tokio::test]
async fn files_count_toward_the_memory_budget_and_the_storage_limit() {
    let app = app().pool("m", |pool| pool).set("http.max_bodies_mb", 8).set("batches.max_key_mb", 3);
    let app = app.start().await.unwrap();
    let small = upload(&app.client, &large_pdf(MIB)).await;
    let large = upload(&app.client, &large_pdf(2 * MIB)).await;
    assert_eq!(app.client.send(user_data(&app.client, PDF)).await.unwrap().error_code(), "storage_limit_reached");
    // One key can use 4 MiB. The larger file needs 2 MiB for itself and 2.7 MiB in the request.
    assert_eq!(chat(&app.client, "m", &[&large]).await.status, 413);
    for _ in 0..4 {
        wait_until(async || chat(&app.client, "m", &[&small]).await.status == 200).await;
    }
}

#[tokio::test]
async fn a_file_is_uploaded_and_used_through_any_nodes() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    cluster.leader().await.unwrap();
    let content = large_pdf(MIB + 7);
    let url = uploads::start(&cluster.clients[0], content.len()).await;
    assert_eq!(uploads::send(&cluster.clients[1], &url, "upload", 0, &content[..MIB]).await.status, 200);
    let reply = uploads::send(&cluster.clients[2], &url, "upload, finalize", MIB, &content[MIB..]).await.json();
    for client in &cluster.clients {
        assert_eq!(chat(client, "m", &[reply["file"]["uri"].as_str().unwrap()]).await.status, 200);
        let sent = cluster.upstream.calls().pop().unwrap().json();
        let expected = format!("data:application/pdf;base64,{}", STANDARD.encode(&content));
        assert!(sent["messages"][0]["content"][0]["file"]["file_data"] == expected);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_conversation_with_a_file_continues_through_an_alias_on_distant_nodes_and_after_a_restart() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).distance(Distance::ms(150)).pool("m", |pool| pool);
    let mut cluster = cluster.start().await.unwrap();
    cluster.leader().await.unwrap();
    let alias = cluster.clients[1].admin(Method::PUT, "/aliases/best", Some(&json!({"model": "m"}))).await.unwrap();
    assert!(alias.0 < 300, "{}", alias.1);
    let post = async |client: &GatewayClient, path: &str, body: Value| {
        let reply = client.send(client.request(Method::POST, path).body(body.to_string())).await.unwrap();
        assert_eq!(reply.status, 200, "{path}: {}", reply.json());
        reply.json()
    };
    let file = upload(&cluster.clients[0], PDF).await;
    let items = json!([{"role": "user", "content": [{"type": "input_file", "file_id": file}]}]);
    let conversation = post(&cluster.clients[0], "/v1/conversations", json!({"items": items})).await;
    let turn = |input: Value| json!({"model": "best", "conversation": conversation["id"], "input": input});
    post(&cluster.clients[1], "/v1/responses", turn(json!("first question"))).await;

    cluster.nodes[2].kill9().await.unwrap();
    cluster.restart(3).await.unwrap();
    cluster.leader().await.unwrap();
    let sent_history = || {
        let sent = cluster.upstream.calls().pop().unwrap().json().to_string();
        [sent.contains(&STANDARD.encode(PDF)), sent.contains("first question")]
    };
    post(&cluster.clients[2], "/v1/responses", turn(json!([{"type": "compaction_trigger"}]))).await;
    assert_eq!(sent_history(), [true, true]);
    post(&cluster.clients[1], "/v1/responses", turn(json!("second question"))).await;
    assert_eq!(sent_history(), [false, false], "the summary replaces the history");
}
