//! Tests models on Bedrock's Converse API and Bedrock's embedding models. `make converse` checks the same traffic
//! against botocore's service model.

use super::mock_server::{Clouds, MockResponse, ReceivedRequest};
use super::model_services::{event_stream, message as frame};
use super::{message, post, send_chat, text};
use crate::command::{cli_json, gateway, output_text};
use crate::rig::usage_row_for;
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::{ChatReply, TestApp};

const MODELS: &str = r#"
    nova = { auth = "aws", upstream_model = "us.amazon.nova-pro-v1:0" }
    llama = { auth = "aws", upstream_model = "us.meta.llama3-3-70b-instruct-v1:0", api_key = "secret-key" }
    profile = { auth = "aws", dialect = "converse", upstream_model = "arn:aws:bedrock:us-east-1:1:profile/a" }
    flaky = { auth = "aws", upstream_model = "us.amazon.nova-lite-v1:0", fallback = ["claude"] }
    claude = { auth = "aws", upstream_model = "us.anthropic.claude-opus-5" }
    titan = { auth = "aws", upstream_model = "amazon.titan-embed-text-v2:0" }
    cohere = { auth = "aws", upstream_model = "cohere.embed-english-v3" }
"#;

async fn start() -> (Clouds, TestApp) {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(MODELS, &[("AWS_REGION", "us-east-1")]).await;
    (clouds, app)
}

fn event(name: &str, payload: &Value) -> Vec<u8> {
    frame([(":event-type", name), (":message-type", "event")], payload)
}

fn exception(name: &str) -> Vec<u8> {
    frame([(":exception-type", name), (":message-type", "exception")], &json!({ "message": "Too many tokens" }))
}

fn usage() -> Value {
    json!({ "inputTokens": 3, "outputTokens": 1, "totalTokens": 14, "cacheReadInputTokens": 10 })
}

/// Returns the messages of a stream whose text arrives in `chunks`.
fn text_stream(chunks: &[&str]) -> Vec<Vec<u8>> {
    let delta = |text: &&str| event("contentBlockDelta", &json!({ "contentBlockIndex": 0, "delta": { "text": text } }));
    let mut messages = vec![event("messageStart", &json!({ "role": "assistant", "p": "abc" }))];
    messages.extend(chunks.iter().map(delta));
    messages.push(event("contentBlockStop", &json!({ "contentBlockIndex": 0 })));
    messages.push(event("messageStop", &json!({ "stopReason": "end_turn" })));
    messages.push(event("metadata", &json!({ "usage": usage(), "metrics": { "latencyMs": 1 } })));
    messages
}

/// Returns Bedrock's response if `request` calls Converse or an embedding model. A model calls the first tool that it
/// receives, and a text's vector is its length.
pub(super) fn respond(request: &ReceivedRequest, path: &str) -> Option<MockResponse> {
    let body = request.json();
    let length = |text: &Value| json!([text.as_str().unwrap().len()]);
    let tool = &body["toolConfig"]["tools"][0]["toolSpec"]["name"];
    let (block, reason) = match tool {
        Value::Null => (json!({ "text": "hi" }), "end_turn"),
        name => (json!({ "toolUse": { "toolUseId": "t1", "name": name, "input": { "word": "OK" } } }), "tool_use"),
    };
    let rejection = |message: &str| MockResponse::new(400, json!({ "message": message }));
    Some(match path.rsplit('/').next()? {
        "converse" | "converse-stream" if path.contains("embed") => rejection("This action doesn't support the model"),
        "converse" => {
            let output = json!({ "message": { "role": "assistant", "content": [block] } });
            MockResponse::new(200, format!("{:#}", json!({ "output": output, "stopReason": reason, "usage": usage() })))
        }
        "converse-stream" if !tool.is_null() => rejection("This model doesn't support tool use in streaming mode."),
        "converse-stream" => event_stream(text_stream(&["hi"]).concat()),
        "invoke" if body["inputText"] == "invalid" => rejection("Malformed input request"),
        "invoke" if body["inputText"] == "cut" => MockResponse::new(200, "{").with_header("content-length", "100"),
        "invoke" if path.contains("titan-embed") => {
            MockResponse::new(200, json!({ "embedding": length(&body["inputText"]), "inputTextTokenCount": 2 }))
        }
        "invoke" if path.contains("cohere.embed") => {
            let vectors: Vec<Value> = body["texts"].as_array()?.iter().map(length).collect();
            MockResponse::new(200, json!({ "embeddings": { "float": vectors } }))
                .with_header("x-amzn-bedrock-input-token-count", &(2 * vectors.len()).to_string())
        }
        _ => return None,
    })
}

async fn usage_row(app: &TestApp, reply: &ChatReply) -> Value {
    usage_row_for(&app.client, reply.header("x-tokligence-request-id")).await
}

#[tokio::test]
async fn converse_serves_every_client_and_bills_cached_tokens() {
    let (clouds, app) = start().await;
    let rates = ["--input-price", "1", "--output-price", "4", "--cached-input-price", "0.25"];
    cli_json(&app.gateway, &[&["model", "price", "set", "nova"][..], &rates].concat()).await;
    for (model, name) in
        [("nova", "us.amazon.nova-pro-v1%3A0"), ("profile", "arn%3Aaws%3Abedrock%3Aus-east-1%3A1%3Aprofile%2Fa")]
    {
        assert_eq!(send_chat(&app.client, model).await.text(), "hi");
        assert_eq!(clouds.last().1.path, format!("/model/{name}/converse"));
    }
    let contents = json!({ "contents": [{ "parts": [{ "text": "hello" }] }] });
    for (path, body) in [
        ("/v1/messages", message("nova", json!({}))),
        ("/v1/messages", message("nova", json!({ "stream": true }))),
        ("/v1/chat/completions", message("nova", json!({ "stream": true }))),
        ("/v1/responses", json!({ "model": "nova", "input": "hello", "stream": true })),
        ("/v1beta/models/nova:streamGenerateContent?alt=sse", contents),
    ] {
        let reply = post(&app.client, path, &body, &[]).await;
        assert!(reply.status == 200 && text(&reply).contains("\"hi\""), "{path}: {}", text(&reply));
        let row = usage_row(&app, &reply).await;
        let billed = ["prompt_tokens", "completion_tokens", "cost_nano_usd"].map(|name| row[name].as_u64().unwrap());
        assert_eq!(billed, [13, 1, 3_000 + 4_000 + 2_500], "{row}");
    }

    // A model that cannot stream tool calls is called without streaming, and the client still receives a stream.
    let tools = json!([{ "name": "say", "input_schema": { "type": "object" } }]);
    let reply =
        post(&app.client, "/v1/messages", &message("llama", json!({ "stream": true, "tools": tools })), &[]).await;
    assert!(
        text(&reply).contains(r#""name":"say""#) && text(&reply).contains("event: message_stop"),
        "{}",
        text(&reply)
    );
    assert_eq!(
        (clouds.last().0, usage_row(&app, &reply).await["prompt_tokens"].clone()),
        ("api_key".into(), json!(13))
    );
    for model in ["llama", "titan"] {
        cli_json(&app.gateway, &["model", "test", model]).await;
    }
    clouds.state().served.clear();
    let report = output_text(&gateway(&app.gateway, &["model", "test", "llama", "--full"]).await);
    let is_rejected =
        |(_, sent): &(String, ReceivedRequest)| sent.path.ends_with("-stream") && sent.body.contains("toolSpec");
    assert!(clouds.state().served.iter().any(is_rejected) && !report.contains("streaming mode"), "{report}");
}

#[tokio::test]
async fn converse_errors_fall_back_and_guardrails_screen_its_streams() {
    let (clouds, app) = start().await;
    let stream = |model: &str| message(model, json!({ "stream": true }));
    let begun = text_stream(&["hi"])[..2].concat();
    for (end, error_type) in [(exception("throttlingException"), "rate_limit_error"), (Vec::new(), "api_error")] {
        clouds.state().script.push_back(event_stream([&begun[..], &end].concat()));
        let body = text(&post(&app.client, "/v1/messages", &stream("nova"), &[]).await);
        let (before, error) = body.split_once("event: error").unwrap_or_else(|| panic!("{body}"));
        assert!(before.contains("\"hi\"") && error.contains(error_type), "{body}");
    }
    let too_long = json!({ "message": "Input is too long for requested model." });
    clouds.state().script.push_back(MockResponse::new(400, too_long));
    let reply = post(&app.client, "/v1/chat/completions", &stream("nova"), &[]).await;
    assert_eq!((reply.status, reply.error_code()), (400, "context_length_exceeded".to_owned()));

    let redact = json!({ "mode": "redact" });
    assert_eq!(app.client.admin(Method::PUT, "/firewall/rules/email", Some(&redact)).await.unwrap().0, 200);
    clouds.state().script.push_back(event_stream(text_stream(&["Write to bob.st", "one@acme.io today"]).concat()));
    let screened = app.client.chat_stream(&chat_body("profile", "I am ann.lee@acme.io", 50)).await.unwrap().text();
    assert!(screened.starts_with("Write to ") && screened.ends_with(" today") && !screened.contains('@'), "{screened}");
    assert!(!clouds.last().1.body.contains("ann.lee"));

    // An exception before the first token is not sent to the client, so another model can serve the request.
    let failing = [text_stream(&[]).remove(0), exception("serviceUnavailableException")].concat();
    clouds.state().script.push_back(event_stream(failing));
    let body = text(&post(&app.client, "/v1/messages", &stream("flaky"), &[]).await);
    assert!(body.contains("\"hi\"") && !body.contains("event: error"), "{body}");
    assert_eq!(clouds.last().1.path, "/anthropic/v1/messages");
}

#[tokio::test]
async fn bedrock_embeddings_keep_their_order_and_are_billed_once() {
    let (clouds, app) = start().await;
    for (model, count, requests) in [("titan", 20, 20), ("cohere", 100, 2)] {
        let before = clouds.state().served.len();
        let input: Vec<String> = (1..=count).map(|length| "a".repeat(length)).collect();
        let reply = post(&app.client, "/v1/embeddings", &json!({ "model": model, "input": input }), &[]).await;
        let item = |index: usize| json!({ "object": "embedding", "index": index, "embedding": [index + 1] });
        assert_eq!(reply.json()["data"], (0..count).map(item).collect::<Value>(), "{}", text(&reply));
        assert_eq!(usage_row(&app, &reply).await["prompt_tokens"], 2 * count);
        assert_eq!(clouds.state().served.len() - before, requests);
    }
    // Bedrock bills the texts before the one that it rejects.
    let reply =
        post(&app.client, "/v1/embeddings", &json!({ "model": "titan", "input": ["a", "b", "invalid"] }), &[]).await;
    assert_eq!((reply.status, &reply.json()["error"]["message"]), (400, &json!("Malformed input request")));
    assert_eq!(usage_row(&app, &reply).await["prompt_tokens"], 4);
    // The same applies if the connection fails.
    let input = ["a", "b", "cut", &"long ".repeat(100)];
    let reply = post(&app.client, "/v1/embeddings", &json!({ "model": "titan", "input": input }), &[]).await;
    assert_eq!(reply.status, 502, "{}", text(&reply));
    assert_eq!(usage_row(&app, &reply).await["prompt_tokens"], 4);
}

#[tokio::test]
async fn litellms_bedrock_models_are_imported_and_served() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(super::ONE_OF_EACH, &[]).await;
    let yaml = "model_list:
- { model_name: a, litellm_params: { model: bedrock/converse/qwen.qwen3-32b-v1:0, aws_region_name: eu-west-1 } }
- { model_name: b, litellm_params: { model: bedrock/us-west-2/us.anthropic.claude-opus-5, aws_access_key_id: AKIA1 } }
- { model_name: c, litellm_params: { model: bedrock/cohere.rerank-v3-5:0, aws_region_name: eu-west-1 } }
- { model_name: d, litellm_params: { model: bedrock/meta.llama3, aws_region_name: os.environ/UNSET_REGION } }
";
    let output =
        gateway(&app.gateway, &["import", "litellm", &clouds.file("proxy.yaml", yaml), "--output", "json"]).await;
    let result: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", output_text(&output)));
    let manual = result["verdicts"].as_array().unwrap().iter().filter(|verdict| verdict["fate"] == "by_hand");
    let manual: Vec<String> = manual.map(|verdict| format!("{} {}", verdict["of"], verdict["field"])).collect();
    for expected in [r#""model b" "aws_access_key_id""#, r#""model c" "model""#, r#""model d" "aws_region_name""#] {
        assert!(manual.iter().any(|line| line == expected), "{expected} not in {result:#}");
    }
    for (model, path, region) in
        [("a", "/model/qwen.qwen3-32b-v1%3A0/converse", "/eu-west-1/"), ("b", "/anthropic/v1/messages", "/us-west-2/")]
    {
        assert_eq!(send_chat(&app.client, model).await.text(), "hi");
        let sent = clouds.last().1;
        assert!(sent.path == path && sent.header("authorization").contains(region), "{sent:?}");
    }
    assert_eq!(send_chat(&app.client, "c").await.status, 404);
}
