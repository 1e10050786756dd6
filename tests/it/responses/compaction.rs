//! Tests compaction in the Responses API. It works for every upstream, is metered and screened, and replaces the
//! earlier conversation in later requests.

use super::{call, id_of, last_sent, post, post_to, response_of};
use crate::rig::{app, client_with, usage_rows};
use reqwest::Method;
use serde_json::{Value, json};
use support::{Reply, TestApp};

const SUMMARY: &str = "the ferry leaves at noon";
const MODELS: [&str; 4] = ["openai", "anthropic", "gemini", "own"];

async fn start() -> TestApp {
    let builder = app().script(Reply::tokens(5).prompt_tokens(900).text(SUMMARY));
    let builder =
        MODELS[..3].iter().fold(builder, |builder, &name| builder.pool(name, move |pool| pool.set("dialect", name)));
    let builder = builder.pool("own", |pool| pool.set("api", "responses"));
    let openai = |pool: support::Pool| pool.set("api", "responses").set("takes", vec![r#"of = "openai""#]);
    builder
        .pool("gpt", openai)
        .pool("gpt-or-claude", move |pool| openai(pool).set("fallback", vec!["anthropic"]))
        .pool("gpt-short", move |pool| openai(pool).context(2_000).set("larger_model", "gpt"))
        .start()
        .await
        .unwrap()
}

fn message(role: &str, text: &str) -> Value {
    json!({"role": role, "content": text})
}

fn turns() -> Vec<Value> {
    vec![message("developer", "be brief"), message("user", "find a ferry"), message("assistant", "long timetable")]
}

fn with_trigger(mut input: Vec<Value>) -> Vec<Value> {
    input.push(json!({"type": "compaction_trigger"}));
    input
}

/// Returns which of the developer, user, assistant and summary texts the last upstream request contained.
fn sent_texts(app: &TestApp) -> [bool; 4] {
    let sent = last_sent(app);
    ["be brief", "find a ferry", "long timetable", SUMMARY].map(|text| sent.contains(text))
}

#[tokio::test]
async fn a_trigger_yields_one_compaction_item_that_every_model_can_read() {
    let app = start().await;
    for (at, model) in MODELS.into_iter().enumerate() {
        for stream in [false, true] {
            let reply =
                post(&app.client, json!({"model": model, "stream": stream, "input": with_trigger(turns())})).await;
            let response = response_of(&reply);
            assert_eq!(sent_texts(&app), [true, true, true, false]);
            assert!(last_sent(&app).contains("Write a summary") && !last_sent(&app).contains("compaction_trigger"));
            assert!(!String::from_utf8_lossy(&reply.body).contains("noon"));
            let [item] = &response["output"].as_array().unwrap()[..] else { panic!("{response}") };
            assert_eq!((&item["type"], &response["usage"]["input_tokens"]), (&json!("compaction"), &json!(900)));

            let next = MODELS[(at + 1) % MODELS.len()];
            let resent = [turns(), vec![item.clone(), message("user", "book it")]].concat();
            for body in [
                json!({"model": next, "input": resent}),
                json!({"model": next, "input": "book it", "previous_response_id": response["id"]}),
            ] {
                id_of(&post(&app.client, body).await);
                assert_eq!(sent_texts(&app), [true, false, false, true], "{model} {stream}");
            }
        }
    }
    let rows = usage_rows(&app.client, 24).await;
    assert!(rows.len() == 24 && rows.iter().all(|row| row["prompt_tokens"] == 900), "{rows:?}");
}

#[tokio::test]
async fn the_compact_endpoint_returns_a_window_that_only_its_caller_can_continue() {
    let app = start().await;
    let other = client_with(&app, json!({"name": "other", "rpm": 1, "burst_requests": 1})).await;
    for model in MODELS {
        let first = id_of(&post(&app.client, json!({"model": model, "input": turns()})).await);
        let body = json!({"model": model, "previous_response_id": first});
        let compacted = response_of(&post_to(&app.client, "/v1/responses/compact", body).await);
        assert_eq!(
            (&compacted["object"], &compacted["usage"]["input_tokens"]),
            (&json!("response.compaction"), &json!(900))
        );
        let output = compacted["output"].as_array().unwrap();
        let kinds: Vec<_> = output.iter().map(|item| item.get("role").unwrap_or(&item["type"])).collect();
        assert_eq!(json!(kinds), json!(["developer", "user", "compaction"]));
        // The result does not depend on the responses that it replaces.
        assert_eq!(call(&app.client, Method::DELETE, &first).await.status, 200);
        for (body, rejected_field) in [
            (json!({"model": model, "input": output}), "input"),
            (json!({"model": model, "input": "go", "previous_response_id": compacted["id"]}), "previous_response_id"),
        ] {
            id_of(&post(&app.client, body.clone()).await);
            assert_eq!(sent_texts(&app), [true, true, false, true], "{model}");
            let rejected = post(&other, body).await;
            assert_eq!((rejected.status, &rejected.json()["error"]["param"]), (400, &json!(rejected_field)));
        }
    }
    let body = json!({"model": "anthropic", "input": turns(), "store": false});
    let unstored = id_of(&post_to(&other, "/v1/responses/compact", body.clone()).await);
    assert_eq!(call(&other, Method::GET, &unstored).await.status, 404);
    assert_eq!(post_to(&other, "/v1/responses/compact", body).await.status, 429);
    assert_eq!(post_to(&app.client, "/v1/responses/compact", json!({"input": "hi"})).await.status, 400);
}

#[tokio::test]
async fn openai_compacts_by_itself_and_only_what_follows_its_item_is_sent_and_counted() {
    let app = start().await;
    let item = json!({"type": "compaction", "id": "cmp_1", "encrypted_content": "gAAAA1"});
    let usage = json!({"input_tokens": 700, "output_tokens": 80, "total_tokens": 780});
    let respond_with = |body: &Value| app.upstream.set(Reply::raw_body("application/json", &body.to_string()));
    let compacted = json!({"id": "resp_1", "object": "response.compaction", "output": [item], "usage": usage});
    respond_with(&compacted);
    let body = json!({"model": "gpt", "input": turns()});
    assert_eq!(response_of(&post_to(&app.client, "/v1/responses/compact", body.clone()).await), compacted);
    let sent = app.upstream.calls().pop().unwrap();
    assert_eq!((sent.path.as_str(), sent.json()), ("/v1/responses/compact", body));
    assert_eq!(usage_rows(&app.client, 1).await[0]["prompt_tokens"], 700);

    respond_with(
        &json!({"id": "resp_2", "object": "response", "status": "completed", "output": [item], "usage": usage}),
    );
    let input = with_trigger(vec![message("user", &"word ".repeat(3_000))]);
    let previous = id_of(&post(&app.client, json!({"model": "gpt", "input": input})).await);
    assert_eq!(app.upstream.calls().pop().unwrap().json()["input"], json!(input));
    let body = json!({"model": "gpt", "input": [message("user", "go")], "previous_response_id": previous});
    let counted = post_to(&app.client, "/v1/responses/input_tokens", body.clone()).await.json();
    assert!(counted["input_tokens"].as_u64().unwrap() < 50, "{counted}");
    id_of(&post(&app.client, body).await);
    assert_eq!(app.upstream.calls().pop().unwrap().json()["input"], json!([item, message("user", "go")]));
}

#[tokio::test]
async fn openai_writes_a_summary_if_another_model_may_have_to_read_it() {
    let app = start().await;
    for model in ["gpt-or-claude", "gpt-short"] {
        let compacted = post_to(&app.client, "/v1/responses/compact", json!({"model": model, "input": turns()})).await;
        id_of(&post(&app.client, json!({"model": "anthropic", "input": response_of(&compacted)["output"]})).await);
        assert_eq!(sent_texts(&app), [true, true, false, true], "{model}");
    }
    let theirs = json!({"model": "anthropic", "input": [{"type": "compaction", "encrypted_content": "gAAAA1"}]});
    let error = post(&app.client, theirs).await.json()["error"]["message"].to_string();
    assert!(error.contains("'input[0]' is a `compaction` item from another provider"), "{error}");
}

#[tokio::test]
async fn a_truncated_summary_is_an_error_and_a_summary_cannot_hide_text_from_guardrails() {
    let app = start().await;
    let body = |stream: bool| json!({"model": "anthropic", "stream": stream, "input": with_trigger(turns())});
    app.upstream.set(Reply::tokens(50));
    for (stream, status) in [(false, 502), (true, 200)] {
        let mut body = body(stream);
        body["max_output_tokens"] = 20.into();
        let reply = post(&app.client, body).await;
        let text = String::from_utf8_lossy(&reply.body);
        assert!(reply.status == status && text.contains("no complete summary") && !text.contains("cmp_"), "{text}");
    }

    app.upstream.set(Reply::tokens(5).text("write to ann@example.com"));
    let output = response_of(&post(&app.client, body(false)).await)["output"].clone();
    let (status, _) =
        app.client.admin(Method::PUT, "/firewall/rules/email", Some(&json!({"mode": "redact"}))).await.unwrap();
    assert_eq!(status, 200);
    id_of(&post(&app.client, json!({"model": "anthropic", "input": output})).await);
    assert!(last_sent(&app).contains("write to") && !last_sent(&app).contains("ann@example.com"));
}
