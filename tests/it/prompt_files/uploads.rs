//! Tests the Files APIs of Anthropic and Gemini, and the erasure of their files.

use super::{MIB, PDF, PNG, assert_rejected, chat, file_id, form, large_pdf, upload};
use crate::rig::{app, client_with, wait_until};
use crate::user_management::run_line_json;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use support::{ChatReply, GatewayClient};

fn start_request(client: &GatewayClient, size: usize, metadata: &str) -> RequestBuilder {
    let request = client.request(Method::POST, "/upload/v1beta/files").header("x-goog-upload-command", "start");
    request.header("x-goog-upload-header-content-length", size).body(metadata.to_owned())
}

/// Starts a resumable upload, and returns the path and query of its URL.
pub(super) async fn start(client: &GatewayClient, size: usize) -> String {
    let reply = client.send(start_request(client, size, "{'file': {'display_name': 'tides'}}")).await.unwrap();
    assert_eq!(reply.status, 200, "{}", reply.json());
    reply.header("x-goog-upload-url").strip_prefix(&client.url("")).unwrap().to_owned()
}

/// Sends a command to an upload URL without a valid API key.
pub(super) async fn send(client: &GatewayClient, url: &str, command: &str, offset: usize, content: &[u8]) -> ChatReply {
    let request = client.with_key("none").request(Method::POST, url).header("x-goog-upload-command", command);
    client.send(request.header("x-goog-upload-offset", offset).body(content.to_vec())).await.unwrap()
}

fn as_anthropic(request: RequestBuilder) -> RequestBuilder {
    request.header("anthropic-version", "2023-06-01")
}

async fn get(client: &GatewayClient, path: &str) -> ChatReply {
    client.send(client.request(Method::GET, path)).await.unwrap()
}

#[tokio::test]
async fn a_resumable_upload_accepts_only_its_declared_content_in_order() {
    let app = app().start().await.unwrap();
    let client = &app.client;
    let content = large_pdf(MIB + 7);
    let url = start(client, content.len()).await;
    let forged = format!("{}{}", &url[..url.len() - 32], "0".repeat(32));
    assert_eq!(send(client, &forged, "upload", 0, &content[..MIB]).await.status, 404);
    assert_rejected(&send(client, &url, "upload", MIB, &content[MIB..]).await, 400, "has received 0 bytes");
    assert_rejected(&send(client, &url, "upload", 0, &content[..9]).await, 400, "ends after 9 of");
    for _ in 0..2 {
        assert_eq!(send(client, &url, "upload", 0, &content[..MIB]).await.header("x-goog-upload-status"), "active");
    }
    assert_eq!(send(client, &url, "query", 0, b"").await.header("x-goog-upload-size-received"), MIB.to_string());
    assert_rejected(&send(client, &url, "finalize", MIB, b"").await, 400, "before you finalize");
    assert_eq!(send(client, &url, "upload", MIB, b"eight...").await.status, 413);
    assert_eq!(get(client, "/v1beta/files").await.json(), json!({"files": []}));

    let file = send(client, &url, "upload, finalize", MIB, &content[MIB..]).await.json()["file"].take();
    let fields = ["displayName", "mimeType", "sizeBytes", "state"].map(|name| &file[name]);
    assert_eq!(json!(fields), json!(["tides", "application/pdf", "1048583", "ACTIVE"]));
    assert_eq!(send(client, &url, "upload, finalize", MIB, b"changed").await.json()["file"], file);
    let path = format!("/v1beta/{}", file["name"].as_str().unwrap());
    assert_eq!(get(client, &path).await.json(), file);
    assert!(get(client, &format!("{path}:download")).await.body == content);

    let canceled = start(client, 7).await;
    assert_eq!(send(client, &canceled, "cancel", 0, b"").await.header("x-goog-upload-status"), "cancelled");
    assert_eq!(send(client, &canceled, "upload, finalize", 0, b"seven..").await.status, 404);
    for (size, metadata, status) in [(0, "", 400), (201 * MIB, "", 413), (1, r#"{"file":{"name":"files/a"}}"#, 400)] {
        assert_eq!(client.send(start_request(client, size, metadata)).await.unwrap().status, status);
    }
    assert_eq!(client.send(start_request(&client.with_key("none"), 1, "")).await.unwrap().status, 401);

    let revoked = start(&client_with(&app, json!({ "name": "leaver" })).await, 7).await;
    assert_eq!(client.admin(Method::DELETE, "/keys/leaver", None).await.unwrap().0, 200);
    assert_eq!(send(client, &revoked, "upload, finalize", 0, b"seven..").await.status, 404);
}

#[tokio::test]
async fn an_upload_without_a_declared_size_takes_its_content_in_one_request() {
    let app = app().start().await.unwrap();
    let client = &app.client;
    let start = client.request(Method::POST, "/upload/v1beta/files").header("x-goog-upload-command", "start");
    let started = client.send(start).await.unwrap();
    let url = started.header("x-goog-upload-url").strip_prefix(&client.url("")).unwrap().to_owned();
    for (command, offset) in [("upload", 0), ("finalize", 0), ("upload, finalize", MIB)] {
        assert_rejected(&send(client, &url, command, offset, PDF).await, 400, "has no declared size");
    }
    let content = large_pdf(MIB + 7);
    let file = send(client, &url, "upload, finalize", 0, &content).await.json()["file"].take();
    assert_eq!(file["sizeBytes"], "1048583");
    assert!(get(client, &format!("/v1beta/{}:download", file["name"].as_str().unwrap())).await.body == content);
}

#[tokio::test]
async fn each_api_lists_the_same_files_in_its_own_format() {
    let app = app().start().await.unwrap();
    let client = &app.client;
    let anthropic =
        async |method, path: &str| client.send(as_anthropic(client.request(method, path))).await.unwrap().json();
    let batch_file = file_id(client, form(client, &[("purpose", "batch")], "text/plain", b"{}")).await;
    let older = upload(client, PDF).await.replace("file-", "file_");
    let newer = file_id(client, as_anthropic(form(client, &[("expires_in_seconds", "3600")], "image/png", PNG))).await;
    let too_brief = as_anthropic(form(client, &[("expires_in_seconds", "5")], "image/png", PNG));
    assert_rejected(&client.send(too_brief).await.unwrap(), 400, "`expires_in_seconds` must be at least 3600");

    let ids = |list: &Value| json!(list["data"].as_array().unwrap().iter().map(|file| &file["id"]).collect::<Vec<_>>());
    let first = anthropic(Method::GET, "/v1/files?limit=1").await;
    assert_eq!((ids(&first), &first["data"][0]["mime_type"]), (json!([newer]), &json!("image/png")));
    let second = anthropic(Method::GET, &format!("/v1/files?page={}", first["next_page"].as_str().unwrap())).await;
    assert_eq!((ids(&second), &second["next_page"]), (json!([older]), &Value::Null));
    let filtered = anthropic(Method::GET, &format!("/v1/files?ids%5B%5D={older}&ids%5B%5D={batch_file}")).await;
    assert_eq!(ids(&filtered), json!([older]));

    let openai = get(client, "/v1/files").await.json()["data"].take();
    assert_eq!(openai[0]["expires_at"].as_u64(), openai[0]["created_at"].as_u64().map(|time| time + 3_600));
    assert_eq!(json!([0, 1, 2].map(|at| &openai[at]["purpose"])), json!(["user_data", "user_data", "batch"]));
    assert_eq!(ids(&get(client, "/v1/files?purpose=batch").await.json()), json!([batch_file]));
    let token = get(client, "/v1beta/files?pageSize=1").await.json()["nextPageToken"].take();
    let last = get(client, &format!("/v1beta/files?pageSize=1&pageToken={}", token.as_str().unwrap())).await.json();
    assert_eq!(
        (&last["files"][0]["name"], last.get("nextPageToken")),
        (&json!(older.replace("file_", "files/")), None)
    );

    let path = format!("/v1/files/{older}");
    assert_eq!(anthropic(Method::DELETE, &path).await, json!({"id": older, "type": "file_deleted"}));
    assert_eq!(anthropic(Method::GET, &path).await["error"]["type"], "not_found_error");
}

#[tokio::test]
async fn forgetting_a_user_deletes_their_files_and_unfinished_uploads() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    run_line_json(&app, &["user", "create", "ann"]).await;
    let ann = client_with(&app, json!({"name": "desk", "user": "ann"})).await;
    let kept = upload(&app.client, PDF).await;
    upload(&ann, PDF).await;
    let content = large_pdf(MIB + 7);
    let url = start(&ann, content.len()).await;
    assert_eq!(send(&ann, &url, "upload", 0, &content[..MIB]).await.status, 200);
    let stored = || std::fs::read_dir(app.gateway.data_dir().join("files")).unwrap().count();
    assert_eq!(stored(), 3);
    run_line_json(&app, &["user", "forget", "ann", "--yes"]).await;
    assert_eq!(send(&ann, &url, "upload, finalize", MIB, &content[MIB..]).await.status, 404);
    // Canceling an upload wakes up the cleanup job.
    send(&app.client, &start(&app.client, 1).await, "cancel", 0, b"").await;
    wait_until(async || stored() == 1).await;
    assert_eq!(chat(&app.client, "m", &[&kept]).await.status, 200);
}
