//! Tests teams that are restricted to regions, and the cost of requests in each region.

use super::mock_server::{Clouds, MockResponse};
use super::{send_chat, text};
use crate::command::{cli_json, gateway, output_text};
use crate::market::{Seller, chat_until_served, llama_body, start_market};
use crate::rig::{app, client_with, usage_rows, wait_until};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const MODELS: &str = r#"
    global = { auth = "aws", region = "eu-central-1", upstream_model = "global.anthropic.claude-opus-5" }
    london = { auth = "google", region = "europe-west2", upstream_model = "gemini-3.5-flash" }
    standard = { auth = "azure", base_url = "URL/azure/openai/v1", region = "swedencentral" }
    unsaid = { base_url = "URL/vendor/v1" }
    zone = { auth = "azure", base_url = "URL/azure/openai/v1", region = "swedencentral", deployment_type = "data_zone" }
    ours = { base_url = "URL/vendor/v1", region = "eu" }
    "*.anthropic.claude-opus-5" = { auth = "aws", region = "eu-central-1" }
    [claude]
    fallback = ["global", "unsaid"]
    targets = [
        { name = "anywhere", auth = "google", upstream_model = "claude-opus-5" },
        { name = "frankfurt", auth = "aws", region = "eu-central-1", upstream_model = "eu.anthropic.claude-opus-5" },
        { name = "vertex", auth = "google", region = "eu", upstream_model = "claude-opus-5" },
    ]
"#;

#[tokio::test]
async fn a_team_is_served_only_in_its_regions_even_by_fallbacks() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(MODELS, &[]).await;
    cli_json(&app.gateway, &["team", "create", "legal"]).await;
    let bound = client_with(&app, json!({ "name": "bound", "team": "legal" })).await;
    assert_eq!(send_chat(&bound, "global").await.status, 200);
    assert_eq!(cli_json(&app.gateway, &["team", "update", "legal", "--regions", "EU"]).await["regions"], json!(["eu"]));
    wait_until(async || send_chat(&bound, "global").await.status == 403).await;

    clouds.state().served.clear();
    for model in ["global", "london", "standard", "unsaid", "global.anthropic.claude-opus-5"] {
        let rejected = send_chat(&bound, model).await;
        assert!(
            rejected.error_code() == "region_not_allowed"
                && text(&rejected).contains("restricted to specific regions (eu)"),
            "{model}"
        );
    }
    assert_eq!(clouds.state().served.len(), 0);
    for model in ["zone", "ours", "eu.anthropic.claude-opus-5"] {
        assert_eq!(send_chat(&bound, model).await.status, 200, "{model}");
    }

    let down = || std::iter::repeat_n(MockResponse::new(503, json!({ "message": "down" })), 3).collect();
    clouds.state().served.clear();
    clouds.state().script = down();
    assert_eq!(send_chat(&bound, "claude").await.status, 503);
    let called: Vec<_> = clouds.state().served.iter().map(|(_, got)| format!("{} {}", got.path, got.body)).collect();
    assert!(
        called.len() == 2 && called.iter().all(|call| call.contains("/eu/") || call.contains("\"eu.")),
        "{called:?}"
    );
    clouds.state().script = down();
    assert_eq!(
        send_chat(&app.client, "claude").await.header("x-tokligence-provider"),
        "global",
        "who is not bound falls back"
    );

    let explained = cli_json(&app.gateway, &["model", "explain", "claude"]).await;
    assert_eq!([0, 1].map(|at| explained["targets"][at]["computes_in"].clone()), [json!([]), json!(["eu"])]);
    let invalid = gateway(&app.gateway, &["team", "update", "legal", "--regions", "the eu"]).await;
    assert!(invalid.status.code() == Some(1) && output_text(&invalid).contains("regions"), "{}", output_text(&invalid));
    cli_json(&app.gateway, &["team", "update", "legal", "--regions", ""]).await;
    wait_until(async || send_chat(&bound, "global").await.status == 200).await;
}

#[tokio::test]
async fn the_marketplace_never_routes_a_team_to_a_supplier_outside_its_regions() {
    let market = start_market().await;
    let mut seller = Seller::start(&market, "seller", 1.0, 4).await;
    let [_, key] = market.create_account("buyer", 10.0).await.unwrap();
    let buyer = async |expected: u16| {
        let app = app()
            .pool("llama", |pool| pool.set("dialect", "marketplace"))
            .set("provider.marketplace.enabled", true)
            .set("provider.marketplace.consent", "1")
            .set("provider.marketplace.base_url", format!("http://{}", market.address()))
            .set("provider.marketplace.api_key", key.as_str())
            .set("provider.marketplace.max_price_usd_per_million", 20.0)
            .set("provider.marketplace.allowed_networks", vec![toml::Value::from("127.0.0.0/8")]);
        let app = app.start().await.unwrap();
        cli_json(&app.gateway, &["team", "create", "legal", "--regions", "eu"]).await;
        let bound = client_with(&app, json!({ "name": "bound", "team": "legal" })).await;
        for allowed in ["team:legal", "key:test"] {
            cli_json(&app.gateway, &["marketplace", "allow", allowed]).await;
        }
        chat_until_served(&app.client, "anywhere").await;
        let reply = bound.chat(&llama_body("at home")).await.unwrap();
        assert!(reply.status == expected && (expected == 200 || text(&reply).contains("region")), "{}", text(&reply));
    };
    buyer(503).await;
    let config = seller.gateway.config().unwrap().clone();
    seller.gateway.set_config(config.set("provider.marketplace.region", "eu"));
    seller.gateway.restart().await.unwrap();
    wait_until(async || {
        market.request("GET", "/providers", None, json!(null)).await.unwrap().to_string().contains("\"eu\"")
    })
    .await;
    buyer(200).await;
}

#[tokio::test]
async fn a_request_is_priced_by_its_region_and_profile() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(MODELS, &[]).await;
    let price = |input: f64| json!({ "input_cost_per_token": input / 1e6, "output_cost_per_token": 0.0 });
    let mut catalogue = json!({
        "global.anthropic.claude-opus-5": price(10.0), "eu.anthropic.claude-opus-5": price(12.0), "vertex_ai/claude-opus-5": price(20.0),
        "azure/eu/zone": price(3.0), "azure/zone": price(2.0), "azure/eu/standard": price(3.0), "azure/global/standard": price(2.0),
    });
    catalogue["vertex_ai/claude-opus-5"]["regional_endpoint_uplift_multiplier"] = 1.1.into();
    let catalogue = clouds.file("catalogue.json", catalogue);
    cli_json(&app.gateway, &["model", "price", "import", &catalogue]).await;
    let mut calls = 0;
    let mut costs = async || {
        let earlier_calls = calls;
        // Conversations with the same start rotate among the targets, but skip a target whose admission is slow.
        let mut targets = BTreeSet::new();
        for model in ["global", "zone", "standard"].into_iter().chain(["claude"; 30]) {
            calls += 1;
            let reply = send_chat(&app.client, model).await;
            assert_eq!(reply.status, 200);
            targets.insert(reply.header("x-tokligence-provider").to_owned());
            if targets.len() == 6 {
                break;
            }
        }
        let rows = usage_rows(&app.client, calls).await;
        let cost = |row: &serde_json::Value| {
            (row["provider"].as_str().unwrap().to_owned(), row["cost_nano_usd"].as_u64().unwrap() / 3_000)
        };
        rows[earlier_calls..].iter().map(cost).collect::<BTreeMap<_, _>>()
    };
    let expected = [("anywhere", 20), ("frankfurt", 12), ("global", 10), ("standard", 2), ("vertex", 22), ("zone", 3)];
    assert_eq!(costs().await, expected.map(|(name, usd)| (name.to_owned(), usd)).into());

    let set_price = ["model", "price", "set", "claude@frankfurt", "--input-price", "7", "--output-price", "0"];
    assert_eq!(cli_json(&app.gateway, &set_price).await.get("notes"), None);
    assert_eq!(costs().await["frankfurt"], 7);
}

#[tokio::test]
async fn a_session_with_a_budget_needs_a_price_at_every_target() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(MODELS, &[]).await;
    let agent = client_with(&app, json!({ "name": "agent", "session_budget_nano_usd": 1_000_000_000 })).await;
    let body = support::client::chat_body("claude", "hello", 50);
    for (priced, status) in [("claude@frankfurt", 400), ("claude", 200)] {
        cli_json(&app.gateway, &["model", "price", "set", priced, "--input-price", "1", "--output-price", "1"]).await;
        let reply = agent.chat_with(&body, &[("x-tokligence-session", "run")]).await.unwrap();
        assert!(reply.status == status && (status == 200 || text(&reply).contains("has no price")), "{}", text(&reply));
    }
}

#[tokio::test]
async fn a_catalog_target_price_does_not_override_a_manually_set_model_price() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(MODELS, &[]).await;
    cli_json(&app.gateway, &["model", "price", "set", "claude", "--input-price", "1", "--output-price", "0"]).await;
    let catalogue =
        json!({ "eu.anthropic.claude-opus-5": { "input_cost_per_token": 1e-5, "output_cost_per_token": 0.0 } });
    cli_json(&app.gateway, &["model", "price", "import", &clouds.file("catalogue.json", catalogue)]).await;
    for _ in 0..4 {
        send_chat(&app.client, "claude").await;
    }
    assert!(usage_rows(&app.client, 4).await.iter().all(|row| row["cost_nano_usd"] == 3_000));
}
