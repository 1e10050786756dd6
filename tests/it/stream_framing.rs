//! Tests providers that ignore `stream`, mislabel a stream, or end it without a result, in every pair of API formats.

use crate::malformed_data::{DIALECTS, body, is_error, path, raw, send, start};
use crate::rig::usage_row_for;
use serde_json::json;
use support::{ChatReply, Reply, TestApp};

const EVENTS: &str = "text/event-stream";
const JSON: &str = "application/json";

async fn ask(app: &TestApp, client: &str, upstream: &str, stream: bool) -> (ChatReply, String) {
    let mut request = body(client, upstream, stream);
    if client == "openai" && stream {
        request["stream_options"] = json!({"include_usage": true});
    }
    let reply = send(app, &path(client, upstream, stream), request.to_string().into_bytes()).await;
    let text = String::from_utf8_lossy(&reply.body).into_owned();
    (reply, text)
}

#[tokio::test]
async fn a_client_receives_the_form_that_it_asked_for_and_pays_the_reported_usage() {
    let app = start().await;
    let mut ids = Vec::new();
    for upstream in DIALECTS {
        app.upstream.set(Reply::tokens(1).text("marmalade").prompt_tokens(777));
        let whole = ask(&app, upstream, upstream, false).await.1;
        let events = ask(&app, upstream, upstream, true).await.1;
        for (media_type, sent, wants_stream) in
            [(JSON, &whole, true), (JSON, &events, true), ("text/plain", &events, true), (EVENTS, &events, false)]
        {
            app.upstream.set(raw(media_type, sent.as_bytes()));
            for client in DIALECTS {
                let (reply, text) = ask(&app, client, upstream, wants_stream).await;
                let case = format!("{client} from {upstream} as {media_type}: {text}");
                assert!(reply.status == 200 && text.contains("marmalade") && !is_error(client, &reply), "{case}");
                assert_eq!(reply.header("content-type").starts_with(EVENTS), wants_stream, "{case}");
                assert_eq!(serde_json::from_str::<serde_json::Value>(&text).is_err(), wants_stream, "{case}");
                ids.push((reply.header("x-tokligence-request-id").to_owned(), case));
            }
        }
    }
    for (id, case) in ids {
        let row = usage_row_for(&app.client, &id).await;
        assert_eq!((&row["status"], &row["prompt_tokens"]), (&json!("ok"), &json!(777)), "{case}");
    }
}

#[tokio::test]
async fn an_unreadable_response_to_a_streaming_request_gets_an_error_status() {
    let app = start().await;
    for upstream in DIALECTS {
        for client in DIALECTS {
            for (media_type, sent) in [("text/html", "<html>welcome</html>"), (JSON, "{\"id\":"), (JSON, "")] {
                app.upstream.set(raw(media_type, sent.as_bytes()));
                let (reply, text) = ask(&app, client, upstream, true).await;
                assert_eq!(reply.status, 502, "{client} from {upstream} for {sent:?}: {text}");
                // A success in between keeps the circuit breaker closed.
                app.upstream.set(Reply::tokens(1));
                assert!(!is_error(client, &ask(&app, client, upstream, true).await.0));
            }
        }
    }
}

#[tokio::test]
async fn an_end_marker_does_not_turn_a_failed_or_empty_stream_into_a_success() {
    let app = start().await;
    let half = json!({"type": "response.output_text.delta", "output_index": 0, "delta": "Half a"});
    let started = json!({"type": "message_start", "message": {"id": "m", "usage": {"input_tokens": 9}}});
    let error = json!({"error": {"message": "the proxy lost its upstream"}});
    for (upstream, events, expected) in [
        ("openai", String::new(), "interrupted"),
        ("anthropic", format!("data: {started}\n\ndata: {{\"type\":\"message_stop\"}}\n\n"), "interrupted"),
        ("responses", format!("data: {half}\n\n"), "interrupted"),
        ("anthropic", format!("data: {started}\n\ndata: {error}\n\n"), "lost its upstream"),
        ("responses", format!("data: {half}\n\ndata: {error}\n\n"), "lost its upstream"),
    ] {
        for client in DIALECTS {
            app.upstream.set(raw(EVENTS, format!("{events}data: [DONE]\n\n").as_bytes()));
            let (reply, text) = ask(&app, client, upstream, true).await;
            assert!(is_error(client, &reply) && text.contains(expected), "{client} from {upstream}: {text}");
            let row = usage_row_for(&app.client, reply.header("x-tokligence-request-id")).await;
            assert_eq!(row["status"], "cut", "{client} from {upstream}: {text}");
            // A success in between keeps the circuit breaker closed.
            app.upstream.set(Reply::tokens(1));
            assert!(!is_error(client, &ask(&app, client, upstream, true).await.0));
        }
    }
}
