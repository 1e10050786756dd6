//! Tests that a provider's error message is kept, but not the prompt or the provider API key that it repeats.

use super::stored_entries;
use crate::endpoint_types::post;
use crate::rig::app;
use serde_json::json;
use std::path::{Path, PathBuf};
use support::client::chat_body;
use support::upstream::ReplyAction;
use support::{Reply, Script};

const MARKER: &str = "zebrafinch";

/// Returns the files at or below `path` that contain the lowercase `text` in any case.
fn files_with(path: &Path, text: &str) -> Vec<PathBuf> {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flatten().flat_map(|entry| files_with(&entry.path(), text)).collect();
    }
    let content = std::fs::read(path).unwrap_or_default().to_ascii_lowercase();
    Vec::from_iter(String::from_utf8_lossy(&content).contains(text).then(|| path.to_owned()))
}

#[tokio::test]
async fn an_echoed_prompt_or_key_reaches_no_file_or_log_line() {
    let message = format!("Failed to process {} with key upstream-key near gibberish", MARKER.to_uppercase());
    let error = json!({"error": {"message": message, "type": "server_error", "code": "server_error"}});
    let with_status =
        |status| Reply { act: ReplyAction::Status { status, body: Some(error.to_string()) }, ..Reply::default() };
    let content = json!({"choices": [{"index": 0, "delta": {"content": "Hi"}}]});
    let script = Script::from(with_status(400)).on_body("case-500", with_status(500));
    let script = script.on_body("case-200", Reply::raw_body("application/json", &error.to_string()));
    let script = script.on_body("case-early", Reply::raw_body("text/event-stream", &format!("data: {error}\n\n")));
    let app = app().pool("m", |pool| pool.context(1_000_000)).pool("a", |pool| pool.set("fallback", vec!["m"]));
    let late = Reply::raw_body("text/event-stream", &format!("data: {content}\n\ndata: {error}\n\n"));
    let late = Reply { split_bytes: Some(8), ..late };
    let app = app.set("log.level", "trace").set("circuit.failures", 0).script(script.on_body("case-late", late));
    let app = app.start().await.unwrap();
    let body = |model: &str, case: &str| chat_body(model, &format!("{case}:\n{MARKER} is confidential"), 5);

    let large = "filler ".repeat(20_000);
    for (model, case) in [("m", "case-400"), ("m", &large), ("a", "case-500"), ("m", "case-200")] {
        let reply = app.client.chat(&body(model, case)).await.unwrap();
        assert!(reply.json().to_string().contains("ZEBRAFINCH"), "the client receives the message: {}", reply.json());
    }
    assert_eq!(post(&app.client, "/v1/messages", &body("m", "case-400")).await.status, 400);
    for (model, case) in [("a", "case-early"), ("m", "case-late")] {
        app.client.chat_stream(&body(model, case)).await.unwrap();
    }

    let entries = stored_entries(&app.gateway, 7).await;
    for (at, (head, entry)) in entries.iter().enumerate() {
        let attempts = head.attempts(&entry.details).map(|(attempt, _)| &attempt.error);
        for error in attempts.chain([&head.error]) {
            let error = error.as_deref().unwrap_or_else(|| panic!("{at}: {head:?}"));
            // After the first output, the request is no longer available for a comparison.
            let is_shortened = at == 6 && &*error.message == "Failed to process [redacted]";
            let is_whole = &*error.message == "Failed to process [redacted] with key *** near gibberish";
            assert!(error.is_from_provider && (is_whole || is_shortened), "{at}: {error:?}");
        }
    }
    assert_eq!([2, 5].map(|at| entries[at].0.retries()), [1, 1]);
    let data = app.gateway.data_dir();
    assert!(!files_with(data, "near gibberish").is_empty(), "the search finds stored messages");
    for secret in [MARKER, "upstream-key"] {
        assert_eq!(files_with(data, secret), Vec::<PathBuf>::new(), "{secret}");
        assert!(!app.gateway.log().to_lowercase().contains(secret), "{secret}");
    }
}
