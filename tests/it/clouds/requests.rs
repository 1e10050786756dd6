//! Tests every model type of each cloud, called as the official clients call it, and the errors that can occur.

use super::mock_server::{Clouds, MockResponse};
use super::model_services::{chunk, claude_response, event_stream, message as frame};
use super::{ONE_OF_EACH, message, post, send_chat, text};
use crate::rig::usage_rows;
use serde_json::json;
use support::client::chat_body;

const ALL: &str = r#"
    vertex-gemini = { auth = "google", upstream_model = "gemini-3.5-flash" }
    vertex-claude = { auth = "google", region = "eu", upstream_model = "claude-sonnet-4-5@20250929" }
    vertex-open = { auth = "google", region = "us-east5", upstream_model = "meta/llama-4-maas" }
    vertex-mistral = { auth = "google", region = "europe-west4", upstream_model = "mistralai/mistral-small-2503" }
    azure-gpt = { auth = "azure", base_url = "URL/azure/openai/v1", upstream_model = "ours" }
    azure-old = { auth = "azure", base_url = "URL/azure/openai/deployments/ours?api-version=2024-10-21", upstream_model = "gpt-5.1" }
    azure-responses = { auth = "azure", base_url = "URL/azure/openai/deployments/ours?api-version=2025-04-01-preview", api = "responses" }
    azure-claude = { auth = "azure", base_url = "URL/azure/anthropic/v1" }
    bedrock-claude = { auth = "aws", upstream_model = "us.anthropic.claude-opus-5" }
    bedrock-older = { auth = "aws", upstream_model = "us.anthropic.claude-sonnet-4-5-20250929-v1:0" }
    bedrock-gpt = { auth = "aws", upstream_model = "us.openai.gpt-5.5", api = "responses" }
    bedrock-open = { auth = "aws", upstream_model = "openai.gpt-oss-120b-1:0" }
"#;

const REGION: [(&str, &str); 1] = [("AWS_REGION", "us-east-1")];

#[tokio::test]
async fn every_model_serves_every_client_with_and_without_streaming() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(ALL, &REGION).await;
    let at = "projects/of-machine/locations";
    let paths = [
        ("vertex-gemini", format!("/v1beta1/{at}/global/publishers/google/models/gemini-3.5-flash:generateContent")),
        ("vertex-claude", format!("/v1/{at}/eu/publishers/anthropic/models/claude-sonnet-4-5@20250929:rawPredict")),
        ("vertex-open", format!("/v1/{at}/us-east5/endpoints/openapi/chat/completions")),
        ("vertex-mistral", format!("/v1/{at}/europe-west4/publishers/mistralai/models/mistral-small-2503:rawPredict")),
        ("azure-gpt", "/azure/openai/v1/chat/completions".to_owned()),
        ("azure-old", "/azure/openai/deployments/ours/chat/completions?api-version=2024-10-21".to_owned()),
        ("azure-responses", "/azure/openai/responses?api-version=2025-04-01-preview".to_owned()),
        ("azure-claude", "/azure/anthropic/v1/messages".to_owned()),
        ("bedrock-claude", "/anthropic/v1/messages".to_owned()),
        ("bedrock-older", "/model/us.anthropic.claude-sonnet-4-5-20250929-v1%3A0/invoke".to_owned()),
        ("bedrock-gpt", "/openai/v1/responses".to_owned()),
        ("bedrock-open", "/openai/v1/chat/completions".to_owned()),
    ];
    for (model, path) in &paths {
        assert_eq!((send_chat(&app.client, model).await.text(), &clouds.last().1.path), ("hi".to_owned(), path));
        let streamed = app.client.chat_stream(&chat_body(model, "hello", 50)).await.unwrap();
        assert_eq!(streamed.text(), "hi", "{model}: {streamed:?}");
        let gemini = format!("/v1beta/models/{model}:streamGenerateContent?alt=sse");
        for (path, body) in [
            ("/v1/messages", message(model, json!({}))),
            ("/v1/messages", message(model, json!({ "stream": true }))),
            ("/v1/responses", json!({ "model": model, "input": "hello", "stream": true })),
            (&gemini, json!({ "contents": [{ "parts": [{ "text": "hello" }] }] })),
        ] {
            let reply = post(&app.client, path, &body, &[]).await;
            assert!(reply.status == 200 && text(&reply).contains("\"hi\""), "{model} {path}: {}", text(&reply));
        }
    }
    for row in usage_rows(&app.client, paths.len() * 6).await {
        assert_eq!((&row["prompt_tokens"], &row["completion_tokens"]), (&json!(3), &json!(1)), "{row}");
    }
}

#[tokio::test]
async fn tools_reasoning_images_and_cache_markers_arrive_unchanged() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(ALL, &REGION).await;
    // The request is large enough to be serialized before it requests capacity.
    let image = json!({ "type": "image", "source": { "type": "base64", "media_type": "image/png", "data": "AAAA".repeat(100_000) } });
    let turns = json!([
        { "role": "user", "content": [image, { "type": "text", "text": "what is it", "cache_control": { "type": "ephemeral" } }] },
        { "role": "assistant", "content": [
            { "type": "thinking", "thinking": "hm", "signature": "c2VhbA==" }, { "type": "tool_use", "id": "toolu_1", "name": "look", "input": {} },
        ] },
        { "role": "user", "content": [{ "type": "tool_result", "tool_use_id": "toolu_1", "content": "a cat" }] },
    ]);
    let tools = json!([{ "name": "look", "input_schema": { "type": "object", "properties": {} } }]);
    let known = "interleaved-thinking-2025-05-14";
    let betas = "unknown-2030-01-01, interleaved-thinking-2025-05-14";
    for model in ["vertex-claude", "azure-claude", "bedrock-claude", "bedrock-older", "vertex-gemini"] {
        let body = message(model, json!({ "messages": turns, "tools": tools }));
        let reply = post(&app.client, "/v1/messages", &body, &[("anthropic-beta", betas)]).await;
        assert_eq!(reply.status, 200, "{model}: {}", text(&reply));
        let got = clouds.last().1;
        match model {
            "vertex-gemini" => assert!(got.body.contains("functionResponse")),
            _ => assert!(
                got.json()["messages"] == turns && got.json()["tools"] == tools,
                "{model}: {}",
                got.body.replace("AAAA", "")
            ),
        }
        assert_eq!(got.header("anthropic-beta").ends_with(known), model.ends_with("claude"), "{model}");
        assert_eq!(got.json()["anthropic_beta"] == json!([known]), model == "bedrock-older");
    }
}

#[tokio::test]
async fn a_feature_a_cloud_lacks_is_routed_to_another_target_or_rejected_by_name() {
    let clouds = Clouds::start().await;
    let both = "[[both.targets]]\nname = 'cloud'\nauth = 'google'\nupstream_model = 'claude-opus-5'\nweight = 1000\n\
                [[both.targets]]\nname = 'vendor'\ndialect = 'anthropic'\nbase_url = 'URL/vendor/v1'";
    let app = clouds.gateway(&format!("{ONE_OF_EACH}\n{both}"), &[]).await;
    let fetches = json!({ "tools": [{ "type": "web_fetch_20250910", "name": "web_fetch" }] });
    let served = post(&app.client, "/v1/messages", &message("both", fetches.clone()), &[]).await;
    assert_eq!((served.status, served.header("x-tokligence-provider")), (200, "vendor"));

    let by_url = json!([{ "role": "user", "content": [{ "type": "image_url", "image_url": { "url": "https://a.example/b.png" } }] }]);
    for (path, body, expected_text) in [
        ("/v1/messages", message("aws", fetches), "Bedrock, which does not support the `web_fetch` tool"),
        ("/v1/chat/completions", json!({ "model": "aws", "messages": by_url }), "by URL"),
        ("/v1/embeddings", json!({ "model": "google", "input": "hello" }), "does not support embeddings"),
    ] {
        let rejected = post(&app.client, path, &body, &[]).await;
        assert!(rejected.status == 400 && text(&rejected).contains(expected_text), "{}", text(&rejected));
    }
    assert_eq!(clouds.state().served.len(), 1);
}

#[tokio::test]
#[ignore = "long"]
async fn cloud_errors_reach_clients_in_the_vendor_format() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(ALL, &REGION).await;
    let unknown =
        json!({ "Output": { "__type": "com.amazon.coral.service#UnknownOperationException" }, "Version": "1.0" });
    let exhausted = json!([{ "error": { "code": 429, "message": "Quota exceeded", "status": "RESOURCE_EXHAUSTED" } }]);
    let busy = MockResponse::new(429, json!({ "error": { "code": "429", "message": "Slow down" } }))
        .with_header("retry-after-ms", "200");
    for (model, response, status, expected_text) in [
        ("bedrock-claude", MockResponse::new(200, unknown), 502, "UnknownOperationException"),
        ("bedrock-claude", MockResponse::new(424, json!({ "message": "The model failed" })), 502, "The model failed"),
        (
            "bedrock-claude",
            MockResponse::new(400, json!({ "message": "The model identifier is invalid" })),
            400,
            "identifier is invalid",
        ),
        ("bedrock-open", MockResponse::new(429, json!({ "message": "Too many tokens" })), 429, "Too many tokens"),
        ("vertex-claude", MockResponse::new(429, exhausted), 429, "Quota exceeded"),
        ("azure-claude", busy, 429, "Slow down"),
    ] {
        clouds.state().script = std::iter::repeat_n(response, 10).collect();
        let reply =
            post(&app.client, "/v1/messages", &message(model, json!({})), &[("x-tokligence-timeout-ms", "10000")])
                .await;
        let error = reply.json();
        assert!(reply.status == status && error["type"] == "error", "{model}: {} {error}", reply.status);
        assert!(error["error"]["message"].as_str().unwrap().contains(expected_text), "{model}: {error}");
    }
}

#[tokio::test]
async fn a_binary_stream_that_fails_or_breaks_after_text_ends_with_an_error() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(ALL, &REGION).await;
    let begun: Vec<u8> = claude_response().1[..3].iter().flat_map(chunk).collect();
    let throttled = frame(
        [(":exception-type", "throttlingException"), (":message-type", "exception")],
        &json!({ "message": "Too many" }),
    );
    let mut changed = chunk(&json!({ "type": "message_stop" }));
    changed[20] ^= 1;
    for (end, error_type) in
        [(&throttled[..], "rate_limit_error"), (&changed, "api_error"), (&throttled[..30], "api_error")]
    {
        clouds.state().script.push_back(event_stream([&begun, end].concat()));
        let body =
            text(&post(&app.client, "/v1/messages", &message("bedrock-older", json!({ "stream": true })), &[]).await);
        let (before, error) = body.split_once("event: error").unwrap_or_else(|| panic!("{body}"));
        assert!(before.contains("\"hi\"") && error.contains(error_type), "{body}");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn the_console_adds_a_cloud_model_without_a_url_or_key() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(ONE_OF_EACH, &[]).await;
    let (browser, console) = crate::console_overview::signed_in(&app.gateway).await;
    browser.open(&format!("{console}/models?dialog=create")).await;
    browser.press("Vertex AI").await;
    browser.fill("Model name", "claude-opus-5").await;
    browser.fill("Region", "eu").await;
    browser.press("Test and add model").await;
    browser.wait_for_text("Chat request").await;
    browser.close().await;
    assert_eq!(send_chat(&app.client, "claude-opus-5").await.text(), "hi");
    assert!(clouds.last().1.path.ends_with("/locations/eu/publishers/anthropic/models/claude-opus-5:rawPredict"));
}
