//! A hosted model is never free by accident, and a price belongs to what served the request.

use super::interruptions::{Leave, budgeted, findings, record, request, start};
use super::provider::CENT;
use super::streaming_provider::{INPUT, OUTPUT, Report, Script};
use crate::circuits::gateway;
use crate::rig::{app, client_with, usage_row_for, wait_until};
use serde_json::{Value, json};
use support::client::chat_body;
use support::{GatewayClient, Reply, TestApp};

async fn run(app: &TestApp, line: &str) -> String {
    let (code, shown) = gateway(&app.client, line.trim_end()).await;
    assert_eq!(code, 0, "{line}: {shown}");
    shown
}

async fn used(app: &TestApp, key: &str) -> Value {
    let path = format!("/quotas/key:{key}");
    app.client.admin(reqwest::Method::GET, &path, None).await.unwrap().1["quotas"][0]["used"].clone()
}

#[tokio::test]
async fn a_hosted_model_without_a_price_is_limited_and_refunded() {
    let (mut app, _provider) = start().await;
    let client = client_with(&app, json!({"name": "app", "budget_nano_usd": 5 * CENT})).await;
    let script = Script { visible: 100, ..Script::default() };
    let (bill, fallback) = (20 * INPUT + 100 * OUTPUT, 20 * 30_000 + 100 * 180_000);
    request(&client, &script.body("new", 100), Leave::Never).await;
    request(&client, &Script { report: Report::WithCost, ..script }.body("new", 100), Leave::Never).await;
    // Without a hard budget, nothing is guessed.
    request(&app.client, &script.body("new", 100), Leave::Never).await;
    for (count, cost) in [(1, fallback), (2, bill), (3, 0)] {
        assert_eq!(record(&app, count).await, ("ok".to_owned(), json!("unpriced"), cost));
    }
    let rejection = request(&client, &script.body("new", 1_000), Leave::Never).await;
    assert!(rejection.contains("has no price") && rejection.contains("`gateway model price set new "), "{rejection}");
    wait_until(async || findings(&app).await.contains("\"fallback_price\"")).await;

    app.restart().await.unwrap();
    run(&app, "model price set new --input-price 2 --output-price 50").await;
    let refunded = 20 * INPUT + 100 * OUTPUT / 2;
    wait_until(async || used(&app, "app").await == refunded + bill).await;
    assert_eq!(
        [record(&app, 1).await, record(&app, 2).await],
        [refunded, bill].map(|cost| ("ok".to_owned(), Value::Null, cost))
    );
    wait_until(async || !findings(&app).await.contains("\"fallback_price\"")).await;

    // The provider's own figure shows that the new price is wrong.
    request(&app.client, &Script { report: Report::WithCost, ..script }.body("new", 100), Leave::Never).await;
    assert_eq!(crate::rig::usage_rows(&app.client, 4).await[3]["reported_cost_nano_usd"], bill);
    wait_until(async || findings(&app).await.contains("reported_cost_differs")).await;
}

#[tokio::test]
async fn a_new_version_costs_its_familys_price_unless_fallback_prices_are_off() {
    let (app, _provider) = start().await;
    let client = budgeted(&app, "app").await;
    let session = client_with(&app, json!({"name": "agent", "session_budget_nano_usd": 100 * CENT})).await;
    let body = Script { visible: 10, ..Script::default() }.body("new", 100);
    run(&app, "model price set new-1 --input-price 1 --output-price 7").await;
    run(&app, "model price set new-2 --input-price 1 --output-price 3").await;
    request(&client, &body, Leave::Never).await;
    assert_eq!(record(&app, 1).await.2, 20 * 1_000 + 10 * 7_000);
    assert!(request(&session, &body, Leave::Never).await.contains("cannot be used in a session"));
    run(&app, "model price fallback disable").await;
    request(&client, &body, Leave::Never).await;
    assert_eq!(record(&app, 2).await.2, 0);
    assert!(run(&app, "config export").await.contains("fallback = false"));
}

/// Returns the cost of a request for `model` in thousands of nano-USD, which is the price of a million output tokens in
/// US dollars, and the request's ID.
async fn cost(client: &GatewayClient, model: &str) -> (u64, String) {
    let reply = client.chat(&chat_body(model, "hello", 10)).await.unwrap();
    let id = reply.header("x-request-id").to_owned();
    (cost_of(client, &id).await, id)
}

async fn cost_of(client: &GatewayClient, id: &str) -> u64 {
    usage_row_for(client, id).await["cost_nano_usd"].as_u64().unwrap() / 1_000
}

#[tokio::test]
async fn aliases_and_deletions_never_move_a_request_to_another_models_price() {
    let app = app().script(Reply::tokens(1)).start().await.unwrap();
    let price = async |name: &str, usd: u64, more: &str| {
        run(&app, &format!("model price set {name} --input-price 0 --output-price {usd} {more}")).await
    };
    // A price can be set before its model exists.
    price("old", 1, "").await;
    for name in ["old", "large", "small"] {
        run(&app, &format!("model create {name} --base-url {} --skip-test", app.upstream.base_url())).await;
    }
    price("large", 20, "--from 2020-01-01 --yes").await;
    price("small", 2, "--from 2020-01-01 --yes").await;
    run(&app, "model delete old --yes").await;
    assert!(!run(&app, "model alias set old large").await.contains("own price"));
    let (retired, through_alias) = cost(&app.client, "old").await;
    assert_eq!(retired, 20);
    assert!(!run(&app, "config export").await.contains("prices.old"));

    // Corrections follow the model that served, wherever the alias points now.
    run(&app, "model alias set old small").await;
    let (_, moved) = cost(&app.client, "old").await;
    price("small", 4, "--from 2020-01-01 --yes").await;
    wait_until(async || cost_of(&app.client, &moved).await == 4).await;
    assert_eq!(cost_of(&app.client, &through_alias).await, 20);
    price("large", 30, "--from 2020-01-01 --yes").await;
    wait_until(async || cost_of(&app.client, &through_alias).await == 30).await;

    price("old", 9, "").await;
    assert!(run(&app, "model alias set old large").await.contains("has its own price"));
    assert_eq!(cost(&app.client, "old").await.0, 9);
    assert!(!price("large@large", 5, "").await.contains("not found"));
    assert_eq!([cost(&app.client, "old").await.0, cost(&app.client, "large").await.0], [5, 5]);
}

#[tokio::test]
async fn a_refund_ignores_the_price_of_another_model_with_the_same_name() {
    let app = app().script(Reply::tokens(1)).start().await.unwrap();
    let client = budgeted(&app, "app").await;
    let create = async |name: &str, upstream: &str| {
        let url = app.upstream.base_url();
        let options = "--set on_disconnect=stops --skip-test";
        run(&app, &format!("model create {name} --upstream-model {upstream} --base-url {url} {options}")).await
    };
    let price = async |name: &str, usd: u64| {
        run(&app, &format!("model price set {name} --input-price 0 --output-price {usd}")).await
    };
    create("chat", "large").await;
    create("other", "other").await;
    let [(fallback, first), (_, other)] = [cost(&client, "chat").await, cost(&client, "other").await];
    run(&app, "model delete chat --yes").await;
    create("chat", "small").await;
    price("chat", 1).await;
    // This refund shows that the job has seen both prices.
    price("other", 2).await;
    wait_until(async || cost_of(&app.client, &other).await == 2).await;
    assert_eq!(cost_of(&app.client, &first).await, fallback);
    price("large", 20).await;
    wait_until(async || cost_of(&app.client, &first).await == 20).await;
}

#[tokio::test]
async fn a_prompt_that_moves_to_a_larger_model_costs_that_models_price() {
    let app = app().pool("small", |pool| pool.set("max_context_length", 15).set("larger_model", "large"));
    let app = app.pool("large", |pool| pool).script(Reply::tokens(1)).start().await.unwrap();
    run(&app, "model price set small --input-price 0 --output-price 2").await;
    run(&app, "model price set large --input-price 0 --output-price 20").await;
    assert_eq!(cost(&app.client, "small").await.0, 20);
}
