//! Tests the metrics by model and team: their values, their limits, and the token that protects the team metrics.

use crate::rig::{TEST_TIMEOUT, app, client_with, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{ChatReply, Metrics, Reply, Script, TestApp, TestAppBuilder};

const TOKEN: &str = "a-token-for-prometheus";
const REQUESTS: &str = "tokligence_model_requests_total";
const COST: &str = "tokligence_team_cost_usd_total";
const REMAINING: &str = "tokligence_team_budget_remaining_usd";

/// Returns a gateway with the metrics token, on which each token of `models` costs one cent.
fn priced_app(models: &[&str]) -> TestAppBuilder {
    let price = |app: TestAppBuilder, model: &&str| {
        let app = app.set(&format!("prices.{model}.input_nano_usd_per_1k"), 10_000_000_000_i64);
        app.set(&format!("prices.{model}.output_nano_usd_per_1k"), 10_000_000_000_i64)
    };
    models.iter().fold(app().set("metrics.token", "env:METRICS_TOKEN").env("METRICS_TOKEN", TOKEN), price)
}

/// A response that costs $0.25.
fn reply() -> Reply {
    Reply::tokens(5).prompt_tokens(20)
}

async fn scrape_with(app: &TestApp, token: &str) -> ChatReply {
    app.client.send(app.client.with_key(token).request(Method::GET, "/metrics")).await.unwrap()
}

async fn scrape(app: &TestApp) -> Metrics {
    Metrics::parse(&String::from_utf8_lossy(&scrape_with(app, TOKEN).await.body))
}

async fn admin(app: &TestApp, method: Method, path: &str, body: Option<Value>) {
    let (status, reply) = app.client.admin(method, path, body.as_ref()).await.unwrap();
    assert!((200..300).contains(&status), "{path}: {status} {reply}");
}

#[tokio::test]
async fn requests_are_counted_by_model_and_status_and_streams_have_a_ttft() {
    let slow = reply().head_delay(Duration::from_millis(300));
    let script = Script::from(reply()).on_body("slow", slow).on_body("invalid", Reply::status(400));
    let script = script.on_body("cut", Reply::cut_after(3)).on_model("down", Reply::status(500));
    let app = app().pool("m", |pool| pool).pool("down", |pool| pool).script(script).start().await.unwrap();
    let limited = client_with(&app, json!({ "name": "limited", "tokens_per_day": 10 })).await;
    for (model, text, status) in [("m", "x", 200), ("m", "invalid", 400), ("down", "x", 500), ("typo", "x", 404)] {
        assert_eq!(app.client.chat(&sized_body(model, text, 50)).await.unwrap().status, status, "{model} {text}");
    }
    assert_eq!(limited.chat(&sized_body("m", "x", 50)).await.unwrap().status, 429);
    for text in ["slow", "cut"] {
        app.client.chat_stream(&sized_body("m", text, 50)).await.unwrap();
    }
    assert_eq!(app.client.send(app.client.request(Method::GET, "/no/such/route")).await.unwrap().status, 404);

    let metrics = app.client.metrics_until(TEST_TIMEOUT, |metrics| metrics.sum(REQUESTS, &[]) >= 7.0).await.unwrap();
    let counted = metrics.find(REQUESTS, &[]).filter(|sample| sample.value > 0.0);
    let counted: Vec<_> = counted
        .map(|sample| format!("{} {} {}", sample.labels["model"], sample.labels["status"], sample.value))
        .collect();
    assert_eq!(counted, ["_none 4xx 1", "down 5xx 1", "m 2xx 2", "m 4xx 1", "m 429 1", "m interrupted 1"]);
    let model = [("model", "m")];
    assert_eq!(metrics.get("tokligence_model_request_duration_seconds_count", &model), Some(2.0));
    assert_eq!(metrics.get("tokligence_model_ttft_seconds_count", &model), Some(2.0));
    assert!(metrics.sum("tokligence_model_ttft_seconds_sum", &model) >= 0.3);
    // Without a configured token, the team metrics are off, and credentials are ignored as before.
    let reply = scrape_with(&app, "anything").await;
    assert_eq!(reply.status, 200);
    assert!(!String::from_utf8_lossy(&reply.body).contains("tokligence_team_"));
}

#[tokio::test]
async fn team_metrics_require_the_token_and_follow_renames_and_deletions() {
    let app = priced_app(&["m"]).pool("m", |pool| pool).script(reply()).start().await.unwrap();
    admin(&app, Method::POST, "/teams", Some(json!({ "name": "search", "budget_nano_usd": 10_000_000_000_u64 }))).await;
    let client = client_with(&app, json!({ "name": "app", "team": "search" })).await;
    for client in [&client, &client, &app.client] {
        assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    }
    let search = [("team", "search")];
    wait_until(async || scrape(&app).await.get(REMAINING, &search) == Some(9.5)).await;
    let metrics = scrape(&app).await;
    assert_eq!(metrics.get("tokligence_team_budget_usd", &[("team", "search"), ("window", "month")]), Some(10.0));
    assert_eq!([metrics.get(COST, &search), metrics.get(COST, &[("team", "_none")])], [Some(0.5), Some(0.25)]);
    let tokens = ["uncached_input", "output"]
        .map(|token_type| metrics.sum("tokligence_team_tokens_total", &[("team", "search"), ("type", token_type)]));
    assert_eq!(tokens, [40.0, 10.0]);

    let public = app.client.metrics().await.unwrap();
    assert_eq!(public.sum("tokligence_model_tokens_total", &[("model", "m")]), 75.0);
    let reveals = |name: &str| name.contains("team") || name.contains("usd");
    assert!(!public.samples.iter().any(|sample| reveals(&sample.name) || sample.labels.contains_key("team")));
    for wrong in [&TOKEN[1..], client.key(), app.client.admin_key()] {
        let reply = scrape_with(&app, wrong).await;
        assert_eq!((reply.status, reply.header("www-authenticate")), (401, "Bearer"));
    }
    assert!(!app.gateway.log().contains(TOKEN));

    admin(&app, Method::PATCH, "/teams/search", Some(json!({ "name": "find" }))).await;
    wait_until(async || scrape(&app).await.get(COST, &[("team", "find")]) == Some(0.5)).await;
    admin(&app, Method::DELETE, "/teams/find", None).await;
    wait_until(async || scrape(&app).await.find(REMAINING, &[]).count() == 0).await;
    assert_eq!(scrape(&app).await.sum(COST, &[]), 0.25);
}

#[tokio::test]
async fn cost_belongs_to_the_model_that_served_it_and_clients_cannot_add_series() {
    let script = Script::from(reply()).on_model("down", Reply::status(500));
    let app = priced_app(&["down", "spare", "third"]).set("metrics.max_models", 3).script(script);
    let app = app.pool("down", |pool| pool.set("fallback", vec!["spare"])).pool("spare", |pool| pool);
    let app = app.pool("any-*", |pool| pool).pool("third", |pool| pool).start().await.unwrap();
    for model in ["down", "any-1", "any-2", "third"] {
        assert_eq!(app.client.chat(&sized_body(model, "x", 50)).await.unwrap().status, 200, "{model}");
    }
    wait_until(async || scrape(&app).await.sum(REQUESTS, &[]) == 4.0).await;
    let metrics = scrape(&app).await;
    let by_model = |name, labels| -> Vec<_> {
        metrics.find(name, labels).map(|sample| (sample.labels["model"].as_str(), sample.value)).collect()
    };
    assert_eq!(
        by_model(REQUESTS, &[("status", "2xx")]),
        [("_other", 1.0), ("any-*", 2.0), ("down", 1.0), ("spare", 0.0)]
    );
    assert_eq!(by_model(COST, &[]), [("_other", 0.25), ("any-*", 0.0), ("spare", 0.25)]);
    assert_eq!(metrics.get("tokligence_series_limit_reached", &[("limit", "max_models")]), Some(1.0));
}
