//! Tests generated images from Gemini's image models, and responses whose parts a client's format cannot express.

use super::provider::{GEMINI_IMAGE, Provider};
use super::{billed_usage, post};
use crate::rig::{app, client_with, usage_row_for};
use crate::user_management::run_line_json;
use serde_json::{Value, json};
use support::{ChatReply, TestApp};

/// The cost of the mock's image response: 10 input tokens at $1 and 1,290 image tokens at $30 per million.
const IMAGE_NANO_USD: u64 = 38_710_000;

async fn start_gateway(provider: &Provider) -> TestApp {
    let models = [("banana", "gemini-2.5-flash-image"), ("writer", "gemini-2.5-flash")];
    let builder = models.into_iter().fold(app(), |app, (model, upstream)| {
        let url = provider.url.clone();
        app.pool(model, move |pool| pool.set("base_url", url).set("dialect", "gemini").set("upstream_model", upstream))
    });
    let prices = [("input", 1_000_000_i64), ("output", 2_000_000), ("image_output", 30_000_000)];
    let priced = prices
        .into_iter()
        .fold(builder, |app, (item, nano)| app.set(&format!("prices.banana.{item}_nano_usd_per_1k"), nano));
    priced.start().await.unwrap()
}

fn events(reply: &ChatReply) -> Vec<Value> {
    let text = String::from_utf8_lossy(&reply.body).into_owned();
    text.lines().filter_map(|line| serde_json::from_str(line.strip_prefix("data: ")?).ok()).collect()
}

#[tokio::test]
async fn the_images_endpoint_serves_gemini_image_models_and_charges_their_tokens() {
    let provider = Provider::start().await;
    let app = start_gateway(&provider).await;
    let generate = async |body: Value| post(&app.client, "/v1/images/generations", &body).await;

    let reply = generate(json!({"model": "banana", "prompt": "cat", "size": "1536x1024", "style": "vivid"})).await;
    assert_eq!(billed_usage(&app, &reply).await, json!(["images", "images=1", IMAGE_NANO_USD, null]));
    assert_eq!(reply.json()["data"], json!([{"b64_json": GEMINI_IMAGE}]));
    assert_eq!(reply.json()["usage"]["output_tokens_details"]["image_tokens"], 1_290);
    assert_eq!((reply.header("x-tokligence-left-out"), reply.header("x-tokligence-changed")), ("style", "size"));
    let config =
        json!({"maxOutputTokens": 8_192, "responseModalities": ["IMAGE"], "imageConfig": {"aspectRatio": "3:2"}});
    let sent = json!({"contents": [{"role": "user", "parts": [{"text": "cat"}]}], "generationConfig": config});
    assert_eq!(provider.received(), [("/v1/models/gemini-2.5-flash-image:generateContent".to_owned(), sent)]);

    let streamed = generate(json!({"model": "banana", "prompt": "cat", "stream": true})).await;
    assert!(streamed.header("content-type").starts_with("text/event-stream"));
    let [event] = &events(&streamed)[..] else { panic!("{:?}", events(&streamed)) };
    assert_eq!((&event["type"], &event["b64_json"]), (&json!("image_generation.completed"), &json!(GEMINI_IMAGE)));

    // The provider charges for a text response, so the gateway does too, at the text price.
    let declined = generate(json!({"model": "banana", "prompt": "no image"})).await;
    assert_eq!((declined.status, &declined.json()["error"]["param"]), (400, &json!("prompt")));
    assert_eq!(usage_row_for(&app.client, declined.header("x-request-id")).await["cost_nano_usd"], 20_000);

    let calls = provider.received().len();
    assert_eq!(generate(json!({"model": "banana", "prompt": "cat", "n": 2})).await.json()["error"]["param"], "n");
    assert_eq!(generate(json!({"model": "writer", "prompt": "cat"})).await.error_code(), "kind_not_supported");
    // OpenAI's smallest image would reserve one cent, which is less than this model's image costs.
    let client = client_with(&app, json!({"name": "paid", "budget_nano_usd": 20_000_000})).await;
    let small = json!({"model": "banana", "prompt": "cat", "size": "256x256", "quality": "low"});
    assert_eq!(post(&client, "/v1/images/generations", &small).await.error_code(), "insufficient_quota");
    assert_eq!(provider.received().len(), calls, "rejected requests are not forwarded");
}

#[tokio::test]
async fn openai_clients_receive_an_image_and_can_ask_for_an_edit() {
    let provider = Provider::start().await;
    let app = start_gateway(&provider).await;
    run_line_json(&app, &["guardrail", "set", "email", "redact"]).await;
    let url = json!(format!("data:image/png;base64,{GEMINI_IMAGE}"));
    let chat = |stream| json!({"model": "banana", "messages": [{"role": "user", "content": "cat"}], "stream": stream});

    let reply = post(&app.client, "/v1/chat/completions", &chat(false)).await;
    assert_eq!(reply.json()["choices"][0]["message"]["images"][0]["image_url"]["url"], url);
    assert_eq!(billed_usage(&app, &reply).await[2], IMAGE_NANO_USD);
    let chunks = events(&post(&app.client, "/v1/chat/completions", &chat(true)).await);
    let urls: Vec<_> =
        chunks.iter().filter_map(|chunk| chunk.pointer("/choices/0/delta/images/0/image_url/url")).collect();
    assert_eq!(urls, [&url]);

    let first = json!({"model": "banana", "input": "cat", "stream": true});
    let response = events(&post(&app.client, "/v1/responses", &first).await).pop().unwrap()["response"].take();
    let item = &response["output"][0];
    assert_eq!((&item["type"], &item["result"]), (&json!("image_generation_call"), &json!(GEMINI_IMAGE)));
    let second = json!({"model": "banana", "input": "now in blue", "previous_response_id": response["id"]});
    assert_eq!(post(&app.client, "/v1/responses", &second).await.status, 200);
    let earlier = json!({"role": "model", "parts": [{"inlineData": {"mimeType": "image/png", "data": GEMINI_IMAGE}}]});
    assert_eq!(provider.last()["contents"][1], earlier);
}

#[tokio::test]
async fn an_untranslatable_response_is_a_charged_error_that_keeps_the_circuit_closed() {
    let provider = Provider::start().await;
    let app = start_gateway(&provider).await;
    for is_stream in [false, true].repeat(6) {
        let messages = json!([{"role": "user", "content": "cat"}]);
        let body = json!({"model": "banana", "max_tokens": 2_000, "messages": messages, "stream": is_stream});
        let reply = post(&app.client, "/v1/messages", &body).await;
        let error = if is_stream { events(&reply).pop().unwrap() } else { reply.json() };
        assert!(error["error"]["message"].as_str().unwrap().contains("contains an image"), "{error}");
        if !is_stream {
            assert_eq!((reply.status, reply.header("x-should-retry")), (502, "false"));
            let row = usage_row_for(&app.client, reply.header("x-request-id")).await;
            assert_eq!(row["cost_nano_usd"], IMAGE_NANO_USD);
        }
    }
    let native = json!({"contents": [{"parts": [{"text": "cat"}]}]});
    let reply = post(&app.client, "/v1beta/models/banana:generateContent", &native).await;
    assert_eq!(reply.json()["candidates"][0]["content"]["parts"][0]["inlineData"]["data"], GEMINI_IMAGE);
}

#[tokio::test]
async fn rerank_scores_in_a_bare_array_reach_the_client() {
    let provider = Provider::start().await;
    let url = provider.url.clone();
    let app = app().pool("sglang", move |pool| pool.set("base_url", url)).start().await.unwrap();
    let reply = post(&app.client, "/v1/rerank", &json!({"model": "sglang", "query": "q", "documents": ["a"]})).await;
    assert_eq!((reply.status, reply.json()), (200, json!([{"score": 0.5, "document": "a", "index": 0}])));
}
