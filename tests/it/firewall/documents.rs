//! Tests what guardrails do with attachments that they cannot scan, and which mode applies if several are set.

use super::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

const UNSCANNED: &str = "x-tokligence-unscanned";
const IMAGE: &str = "iVBORw0KGgo=";

fn pdf() -> String {
    STANDARD.encode(format!("%PDF-1.4 ({EMAIL})"))
}

/// Returns a request with one attached file in each API format.
fn requests(model: &str, media_type: &str, data: &str) -> [(String, Value); 4] {
    let url = format!("data:{media_type};base64,{data}");
    let user = |part: Value| json!([{"role": "user", "content": [part]}]);
    let (chat, responses, block) = if data == IMAGE {
        let chat = json!({"type": "image_url", "image_url": {"url": url}});
        (chat, json!({"type": "input_image", "image_url": url}), "image")
    } else {
        let chat = json!({"type": "file", "file": {"filename": "a", "file_data": url}});
        (chat, json!({"type": "input_file", "filename": "a", "file_data": url}), "document")
    };
    let block = json!({"type": block, "source": {"type": "base64", "media_type": media_type, "data": data}});
    let contents = json!([{"role": "user", "parts": [{"inlineData": {"mimeType": media_type, "data": data}}]}]);
    [
        ("/v1/chat/completions".to_owned(), json!({"model": model, "messages": user(chat)})),
        ("/v1/responses".to_owned(), json!({"model": model, "input": user(responses)})),
        ("/v1/messages".to_owned(), json!({"model": model, "max_tokens": 9, "messages": user(block)})),
        (format!("/v1beta/models/{model}:generateContent"), json!({"contents": contents})),
    ]
}

async fn post(app: &TestApp, (path, body): &(String, Value)) -> ChatReply {
    app.client.send(app.client.request(Method::POST, path).json(body)).await.unwrap()
}

#[tokio::test]
async fn redaction_replaces_a_document_and_reports_an_image_in_every_format() {
    let app = start().await;
    set_rule(&app, "email", json!({"mode": "redact"})).await;
    for model in ["m", "a", "g"] {
        for request in requests(model, "application/pdf", &pdf()) {
            let reply = post(&app, &request).await;
            assert_eq!((reply.status, reply.header(UNSCANNED)), (200, "replaced=1"), "{request:?}");
            let sent = last_upstream_body(&app);
            assert!(sent.contains("removed a document") && !sent.contains(&pdf()), "{sent}");
            assert_eq!(
                usage_row_for(&app.client, reply.header("x-request-id")).await["findings"],
                "unreadable=redact:1"
            );
        }
        for request in requests(model, "image/png", IMAGE) {
            assert_eq!(post(&app, &request).await.header(UNSCANNED), "passed=1", "{request:?}");
            assert!(last_upstream_body(&app).contains(IMAGE));
        }
    }
}

#[tokio::test]
async fn each_rule_decides_about_documents_and_the_strictest_rule_wins() {
    let app = start().await;
    let outcomes = async || {
        let mut outcomes = Vec::new();
        for (media_type, data) in [("application/pdf", pdf()), ("image/png", IMAGE.to_owned())] {
            let reply = post(&app, &requests("m", media_type, &data)[0]).await;
            let outcome =
                if reply.status == 200 { reply.header(UNSCANNED).to_owned() } else { reply.error_code().to_string() };
            outcomes.push(outcome);
        }
        outcomes
    };
    let set_shared = async |policy: &str| {
        let body = json!({"unreadable": policy});
        assert_eq!(app.client.admin(Method::PUT, "/firewall/settings", Some(&body)).await.unwrap().0, 200);
    };
    set_rule(&app, "email", json!({"mode": "enforce"})).await;
    assert_eq!(outcomes().await, ["firewall_blocked", "passed=1"]);
    set_rule(&app, "api_key", json!({"mode": "enforce", "unreadable": "pass"})).await;
    assert_eq!(outcomes().await, ["firewall_blocked", "passed=1"]);
    set_rule(&app, "email", json!({"unreadable": "pass"})).await;
    assert_eq!(outcomes().await, ["passed=1", "passed=1"]);
    set_rule(&app, "email", json!({"mode": "redact", "unreadable": "refuse"})).await;
    set_shared("pass").await;
    assert_eq!(outcomes().await, ["replaced=1", "replaced=1"]);
    set_rule(&app, "email", json!({"unreadable": "default"})).await;
    assert_eq!(outcomes().await, ["passed=1", "passed=1"]);
    set_shared("default").await;
    assert_eq!(outcomes().await, ["replaced=1", "passed=1"]);
}

#[tokio::test]
async fn only_an_explicit_exception_turns_off_a_wider_redaction() {
    let app = start().await;
    app.client.admin(Method::POST, "/teams", Some(&json!({"name": "trial"}))).await.unwrap();
    let member = client_with(&app, json!({"name": "app", "team": "trial"})).await;
    let leaks = async |model: &str| {
        member.chat(&json!({"model": model, "messages": [{"role": "user", "content": EMAIL}]})).await.unwrap();
        last_upstream_body(&app).contains(EMAIL)
    };
    set_rule(&app, "email", json!({"mode": "monitor", "for": "team:trial"})).await;
    set_rule(&app, "email", json!({"mode": "redact", "for": "model:m"})).await;
    assert_eq!((leaks("m").await, leaks("a").await), (false, true));
    set_rule(&app, "email", json!({"mode": "redact"})).await;
    assert_eq!((leaks("m").await, leaks("a").await), (false, false));
    set_rule(&app, "email", json!({"mode": "disabled", "for": "team:trial"})).await;
    assert_eq!((leaks("m").await, leaks("a").await), (true, true));
}
