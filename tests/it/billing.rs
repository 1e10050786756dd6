//! Media and provider-run tools are charged at their own prices, and budgets reserve for them before the provider is called.

#[expect(dead_code, reason = "the simulator uses the rest")]
#[path = "../sim/chance.rs"]
pub(crate) mod chance;
mod interrupted_overshoot;
mod interruptions;
pub(crate) mod list_prices;
mod overshoot;
mod price_ownership;
mod provider;
mod streaming_provider;

use crate::rig::{app, client_with, usage_row_for, usage_rows};
use crate::user_management::run_line_json;
use provider::{CENT, PRICES, Provider, Script};
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, GatewayClient, TestApp};

async fn start() -> (TestApp, Provider) {
    let provider = Provider::start().await;
    let prices: toml::Table = PRICES.parse().unwrap();
    (app().set("provider.local", provider.models()).set("prices", prices).start().await.unwrap(), provider)
}

async fn post(client: &GatewayClient, path: &str, body: &Value) -> ChatReply {
    client.send(client.request(Method::POST, path).json(body)).await.unwrap()
}

/// Sends a request that must succeed, and returns its cost in cents and its `incomplete` mark.
async fn post_and_get_cost(client: &GatewayClient, path: &str, body: &Value) -> (f64, Value) {
    let response = post(client, path, body).await;
    assert_eq!(response.status, 200, "{}", response.json());
    cost_of(&usage_row_for(client, response.header("x-request-id")).await)
}

fn cost_of(row: &Value) -> (f64, Value) {
    // The rounding hides the one input token of each request.
    ((row["cost_nano_usd"].as_f64().unwrap() * 100.0 / CENT as f64).round() / 100.0, row["incomplete"].clone())
}

fn with_tools(model: &str, script: &Script, tools: &Value) -> Value {
    json!({"model": model, "input": script.text(), "max_output_tokens": 100, "tools": tools})
}

#[tokio::test]
async fn tools_are_capped_to_what_a_budget_can_pay_and_charged_at_their_models_prices() {
    let (app, provider) = start().await;
    let image_tool = json!([{"type": "image_generation", "model": "painter-v2"}]);
    let greedy = Script { calls: 50, ..Script::default() };

    // Without a budget there is no cap. The image model is known by its upstream name, and each image is 6,000 tokens at $40.
    let two = with_tools("responder", &Script { calls: 2, ..greedy }, &image_tool);
    assert_eq!(post_and_get_cost(&app.client, "/v1/responses", &two).await, (48.0, Value::Null));
    assert_eq!(provider.last_request().get("max_tool_calls"), None);

    // A large budget adds the default cap and keeps the client's own.
    let large = client_with(&app, json!({"name": "large", "budget_nano_usd": 10_000 * CENT})).await;
    let mut search = with_tools("responder", &greedy, &json!([{"type": "web_search"}]));
    assert_eq!(post(&large, "/v1/responses", &search).await.header("x-tokligence-changed"), "max_tool_calls");
    assert_eq!(provider.last_request()["max_tool_calls"], 20);
    search["max_tool_calls"] = 40.into();
    assert_eq!(post_and_get_cost(&large, "/v1/responses", &search).await, (40.0, Value::Null));

    // A small budget lowers the cap, also through an alias, and rejects once it cannot pay for one more image.
    run_line_json(&app, &["model", "alias", "set", "best", "responder"]).await;
    let small = client_with(&app, json!({"name": "small", "budget_nano_usd": 100 * CENT})).await;
    let images = with_tools("best", &greedy, &image_tool);
    for _ in 0..2 {
        assert_eq!(post_and_get_cost(&small, "/v1/responses", &images).await, (24.0, Value::Null));
    }
    assert_eq!(post(&small, "/v1/responses", &images).await.error_code(), "insufficient_quota");
    assert_eq!(post(&small, "/v1/responses", &with_tools("best", &greedy, &json!([]))).await.status, 200);

    // A correction of the requested model's price keeps the cost of the images.
    let rows = usage_rows(&app.client, 6).await;
    assert_eq!(rows[0]["billing_details"], "sub_call=painter-v2,0,12000,480000000");
    let total = |rows: &[Value]| rows.iter().map(|row| cost_of(row).0).sum::<f64>();
    let doubled = ["--input-price", "2", "--output-price", "10", "--web-search-usd", "0.02"];
    run_line_json(&app, &[&["model", "price", "set", "responder", "--from", "2020-01-01"], &doubled[..]].concat())
        .await;
    assert_eq!((total(&rows), total(&usage_rows(&app.client, 6).await)), (156.0, 216.0));
}

#[tokio::test]
async fn items_without_a_price_cost_the_conservative_rates_under_a_budget() {
    let (app, _provider) = start().await;
    let budgeted = client_with(&app, json!({"name": "budgeted", "budget_nano_usd": 10_000 * CENT})).await;
    let once = Script { calls: 1, ..Script::default() };
    let speech = Script { output: 1_000, ..Script::default() };
    let speech = |model| json!({"model": model, "messages": [{"role": "user", "content": speech.text()}], "modalities": ["audio"], "max_tokens": 1_000});
    for (path, body, without_budget, with_budget) in [
        ("/v1/responses", with_tools("text-only", &once, &json!([{"type": "web_search"}])), 0.0, 3.5),
        (
            "/v1/responses",
            with_tools("responder", &once, &json!([{"type": "image_generation", "model": "new"}])),
            0.0,
            72.0,
        ),
        ("/v1/chat/completions", speech("text-only-chat"), 1.0, 8.8),
        // A chat model without any price stays at $0.
        ("/v1/responses", with_tools("unpriced", &once, &json!([{"type": "web_search"}])), 0.0, 0.0),
    ] {
        let costs =
            [post_and_get_cost(&app.client, path, &body).await, post_and_get_cost(&budgeted, path, &body).await];
        assert_eq!(costs, [without_budget, with_budget].map(|cents| (cents, json!("unpriced"))), "{body}");
    }
    assert_eq!(post_and_get_cost(&budgeted, "/v1/chat/completions", &speech("speaker")).await, (6.4, Value::Null));

    // The size and quality select an image's price. `auto` could be any, so it costs the highest.
    let prices = ["quality=hd,usd=0.08", "quality=hd,size=1792x1024,usd=0.12"].map(|price| ["--image-price", price]);
    run_line_json(
        &app,
        &[&["model", "price", "set", "painter", "--image-usd", "0.04"], prices.as_flattened()].concat(),
    )
    .await;
    for (options, cents, mark) in [
        (json!({}), 4.0, Value::Null),
        (json!({"quality": "hd"}), 8.0, Value::Null),
        (json!({"quality": "HD", "size": "1792x1024"}), 12.0, Value::Null),
        (json!({"quality": "auto", "size": "auto"}), 12.0, json!("unpriced")),
    ] {
        let mut body = options;
        (body["model"], body["prompt"]) = ("painter".into(), Script::default().text().into());
        assert_eq!(post_and_get_cost(&budgeted, "/v1/images/generations", &body).await, (cents, mark), "{body}");
    }
    let exported = run_line_json(&app, &["config", "export"]).await;
    assert_eq!(
        exported["prices"]["painter"]["images"][1],
        json!({"size": "1792x1024", "quality": "hd", "nano_usd": 12 * CENT})
    );
}

#[tokio::test]
async fn a_client_that_disconnects_before_the_final_usage_pays_for_the_images_it_received() {
    let (app, _provider) = start().await;
    let client = client_with(&app, json!({"name": "leaves", "budget_nano_usd": 1_000 * CENT})).await;
    let tool = json!([{"type": "image_generation", "model": "painter-v2", "size": "1024x1024", "quality": "medium"}]);
    let mut body = with_tools("responder", &Script { calls: 2, ..Script::default() }, &tool);
    body["stream"] = true.into();
    let mut response = client.request(Method::POST, "/v1/responses").json(&body).send().await.unwrap();
    let mut received = String::new();
    while received.matches("AAAA").count() < 2 {
        received += &String::from_utf8_lossy(&response.chunk().await.unwrap().unwrap());
    }
    drop(response);
    // Each image is charged its reservation: 2,397 output tokens at $40, 6,500 image tokens at $10 and 1,000 text tokens at $5.
    let (cents, mark) = cost_of(&usage_rows(&app.client, 1).await[0]);
    // The estimate adds 10,000 input tokens for each result, and unseen output up to the limit of 100 tokens.
    assert!((cents - 2.0 * (16.588 + 2.0) - 0.1).abs() < 0.03 && mark == "estimated", "{cents} {mark}");
}
