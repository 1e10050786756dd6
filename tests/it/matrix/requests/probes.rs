//! Sends one request of each type, reads each type of stored object, and reports the outcomes by name.

use super::fixture::TEXT;
use crate::batches::{create, lines, wait_for_end};
use crate::endpoint_types::{form, post, wav};
use crate::rig::wait_until;
use crate::websockets::Socket;
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use support::client::chat_body;
use support::{ChatReply, GatewayClient};

const CHAT: &str = "/v1/chat/completions";
const RESPONSES: &str = "/v1/responses";

pub(super) type Outcomes = BTreeMap<&'static str, String>;

/// Asserts that all outcomes are `usual`, except for those in `exceptions`.
#[track_caller]
pub(super) fn assert_outcomes(outcomes: &Outcomes, usual: &str, exceptions: &[(&'static str, &str)]) {
    let unusual = outcomes.iter().map(|(name, outcome)| (*name, outcome.as_str())).filter(|(_, found)| *found != usual);
    let expected: BTreeMap<_, _> = exceptions.iter().copied().filter(|(_, outcome)| *outcome != usual).collect();
    assert_eq!(unusual.collect::<BTreeMap<_, _>>(), expected, "the other outcomes are {usual}");
}

pub(super) async fn get(client: &GatewayClient, path: &str) -> ChatReply {
    client.send(client.request(Method::GET, path)).await.unwrap()
}

pub(super) fn id(reply: &ChatReply) -> String {
    assert_eq!(reply.status, 200, "{}", reply.json());
    reply.json()["id"].as_str().unwrap().to_owned()
}

/// Returns `ok`, or the error code of a failed request. An error without a code yields its status and parameter.
fn outcome(reply: &ChatReply) -> String {
    match (reply.status, reply.error_code()) {
        (200, _) => "ok".to_owned(),
        (status, code) if code.is_empty() => {
            format!("{status} {}", reply.json()["error"]["param"].as_str().unwrap_or_default())
        }
        (_, code) => code,
    }
}

/// Like [`outcome`], but returns `otherwise` for a successful response that does not meet `condition`.
fn outcome_if(reply: &ChatReply, condition: bool, otherwise: &str) -> String {
    if reply.status == 200 && !condition { otherwise.to_owned() } else { outcome(reply) }
}

pub(super) async fn upload(client: &GatewayClient, purpose: &str, content: &str) -> ChatReply {
    client.send(form(client, "/v1/files", ("file", content.as_bytes()), &[("purpose", purpose)])).await.unwrap()
}

async fn send_with_key(client: &GatewayClient, key: &str, text: &str) -> ChatReply {
    client.chat_with(&chat_body("m", text, 20), &[("idempotency-key", key)]).await.unwrap()
}

/// Sends `text` in one request of each type.
pub(super) async fn send_all(client: &GatewayClient, text: &str) -> Outcomes {
    let (batch, mut outcomes) = tokio::join!(send_batch(client, text), send_others(client, text));
    outcomes.insert("batch", batch);
    outcomes
}

/// Sends `text` in one request of each type except a batch.
pub(super) async fn send_others(client: &GatewayClient, text: &str) -> Outcomes {
    let mut outcomes = Outcomes::new();
    let mut stream = chat_body("claude", text, 20);
    stream["stream"] = true.into();
    for (name, path, body) in [
        ("chat", CHAT, chat_body("m", text, 20)),
        ("translated stream", CHAT, stream),
        ("fallback", CHAT, chat_body("best", text, 20)),
        ("replica", CHAT, chat_body("hosted", text, 20)),
        ("compaction", "/v1/responses/compact", json!({"model": "m", "input": text, "store": false})),
        ("embeddings", "/v1/embeddings", json!({"model": "tokens", "input": text})),
        ("image", "/v1/images/generations", json!({"model": "painter", "prompt": text})),
        ("rerank", "/v1/rerank", json!({"model": "cohere", "query": "q", "documents": [text]})),
    ] {
        outcomes.insert(name, outcome(&post(client, path, &body).await));
    }
    let fields = [("model", "whisper"), ("prompt", text)];
    let transcription = form(client, "/v1/audio/transcriptions", ("file", &wav(100, 100)), &fields);
    outcomes.insert("transcription", outcome(&client.send(transcription).await.unwrap()));

    let reply = post(client, RESPONSES, &json!({"model": "m", "input": text})).await;
    outcomes.insert("response", outcome_if(&reply, reply.json()["store"] == true, "not stored"));
    let reply = post(client, CHAT, &chat_body("routed", text, 20)).await;
    outcomes.insert("rule", outcome_if(&reply, reply.header("x-tokligence-rule") == "by-team", "not routed"));
    post(client, CHAT, &chat_body("cached", text, 20)).await;
    let reply = post(client, CHAT, &chat_body("cached", text, 20)).await;
    outcomes.insert("cache", outcome_if(&reply, reply.header("x-tokligence-cache") == "hit", "not cached"));

    let new_key = format!("new-{}", support::clock::boot_us());
    outcomes.insert("new idempotency key", outcome(&send_with_key(client, &new_key, text).await));
    // This key is the same in each call with the same text.
    let same_key = format!("same-{}", text.len());
    send_with_key(client, &same_key, text).await;
    let reply = send_with_key(client, &same_key, text).await;
    outcomes.insert("replay", outcome_if(&reply, !reply.header("x-tokligence-replay-of").is_empty(), "not replayed"));

    outcomes.insert("file", send_file(client, text).await);
    outcomes.insert("realtime", send_realtime(client, text).await);
    outcomes
}

async fn send_file(client: &GatewayClient, text: &str) -> String {
    let file = upload(client, "user_data", text).await;
    if file.status != 200 {
        return outcome(&file);
    }
    let mut body = chat_body("m", "", 20);
    body["messages"][0]["content"] = json!([{"type": "file", "file": {"file_id": id(&file)}}]);
    outcome(&post(client, CHAT, &body).await)
}

/// Returns the HTTP status if the session cannot be opened.
async fn send_realtime(client: &GatewayClient, text: &str) -> String {
    let mut socket = match Socket::open(client, "/v1/realtime?model=voice").await {
        Ok(socket) => socket,
        Err(status) => return status.to_string(),
    };
    socket.send(json!({"type": "response.create", "response": {"instructions": text}})).await;
    let event = socket.wait_for("response.done").await;
    match event["type"].as_str() {
        Some("response.done") => "ok".to_owned(),
        _ => event["error"]["code"].as_str().map_or_else(|| event.to_string(), str::to_owned),
    }
}

async fn send_batch(client: &GatewayClient, text: &str) -> String {
    let file = upload(client, "batch", &json!({"custom_id": "a", "body": chat_body("m", text, 20)}).to_string()).await;
    if file.status != 200 {
        return outcome(&file);
    }
    let created = post(client, "/v1/batches", &json!({"input_file_id": id(&file), "endpoint": CHAT})).await;
    let path = format!("/v1/batches/{}", id(&created));
    let is_settled = |batch: &Value| {
        batch["status"] == "completed" || batch["status"] == "failed" || batch["tokligence"]["paused"].is_string()
    };
    wait_until(async || is_settled(&get(client, &path).await.json())).await;
    let batch = get(client, &path).await.json();
    let code = match batch["error_file_id"].as_str() {
        Some(file) => {
            get(client, &format!("/v1/files/{file}/content")).await.json()["response"]["body"]["error"].take()
        }
        None if batch["request_counts"]["completed"] == 1 => return "ok".to_owned(),
        None if batch["tokligence"]["paused"].is_string() => return "paused".to_owned(),
        None => batch["errors"]["data"][0].clone(),
    };
    code["code"].as_str().map_or_else(|| batch.to_string(), str::to_owned)
}

/// One object of each type that the gateway stores for a caller.
pub(super) struct StoredObjects {
    response: String,
    conversation: String,
    compaction: Value,
    file: String,
    batch: String,
    /// The ID of the request whose response is stored under an idempotency key.
    request: String,
}

impl StoredObjects {
    pub(super) async fn create(client: &GatewayClient) -> Self {
        let batch = create(client, &lines(1)).await;
        let prompt = json!({"model": "m", "input": TEXT});
        let items = json!({"items": [{"role": "user", "content": TEXT}]});
        let stored = Self {
            response: id(&post(client, RESPONSES, &prompt).await),
            conversation: id(&post(client, "/v1/conversations", &items).await),
            compaction: post(client, "/v1/responses/compact", &prompt).await.json()["output"].take(),
            file: id(&upload(client, "user_data", TEXT).await),
            request: send_with_key(client, "stored", TEXT).await.header("x-request-id").to_owned(),
            batch,
        };
        wait_for_end(client, &stored.batch).await;
        stored
    }

    /// Reads or uses each object, and returns the HTTP statuses.
    pub(super) async fn read(&self, client: &GatewayClient) -> Outcomes {
        let mut outcomes = Outcomes::new();
        for (name, path) in [
            ("response", format!("{RESPONSES}/{}", self.response)),
            ("input items", format!("{RESPONSES}/{}/input_items", self.response)),
            ("conversation", format!("/v1/conversations/{}/items", self.conversation)),
            ("file", format!("/v1/files/{}/content", self.file)),
            ("batch", self.batch.clone()),
        ] {
            outcomes.insert(name, get(client, &path).await.status.to_string());
        }
        for (name, body) in [
            ("continuation", json!({"model": "m", "input": "more", "previous_response_id": self.response})),
            ("compaction", json!({"model": "m", "input": self.compaction})),
        ] {
            outcomes.insert(name, post(client, RESPONSES, &body).await.status.to_string());
        }
        let reply = send_with_key(client, "stored", TEXT).await;
        let is_new = reply.status == 200 && reply.header("x-tokligence-replay-of") != self.request;
        outcomes.insert("replay", if is_new { "new response".to_owned() } else { reply.status.to_string() });
        outcomes
    }
}
