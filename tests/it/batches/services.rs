//! Tests batch lines that are sent to a provider's batch service. The provider is a second gateway, whose routes are
//! tested against the official SDKs (`make sdk`).

use super::budgets::CENT;
use super::{
    batch_path, call, create, create_with, lines, results, wait_for_batch, wait_for_end, wait_for_lines,
    wait_for_release,
};
use crate::command::output_text;
use crate::rig::{app, client_with, sized_body, usage_rows, wait_until};
use crate::user_management::{gateway, run_line_json};
use reqwest::Method;
use serde_json::{Value, json};
use support::{Reply, Script, TestApp};

/// The command that sets the price: ten cents per line, or five cents through the batch service.
const PRICE: [&str; 10] = [
    "model",
    "price",
    "set",
    "m",
    "--input-price",
    "10000",
    "--output-price",
    "10000",
    "--rate",
    "class=batch,input=5000,output=5000",
];

pub(super) async fn start_in_front_of(provider: &TestApp, dialect: &'static str) -> TestApp {
    let url = format!("{}/v1", provider.gateway.base_url());
    let key = provider.client.key().to_owned();
    let app = app()
        .pool("m", move |pool| pool.concurrent(1).set("base_url", url).set("api_key", key).set("dialect", dialect));
    let app = app.start().await.unwrap();
    run_line_json(&app, &PRICE).await;
    app
}

pub(super) async fn start_provider(script: impl Into<Script>) -> TestApp {
    app().pool("m", |pool| pool.concurrent(4)).script(script).start().await.unwrap()
}

fn provider_reply() -> Reply {
    Reply::tokens(5).prompt_tokens(5)
}

pub(super) async fn batches_at(provider: &TestApp) -> Vec<Value> {
    run_line_json(provider, &["batch", "list", "--all-keys"]).await.as_array().unwrap().clone()
}

#[tokio::test]
#[ignore = "long"]
async fn lines_use_the_batch_service_at_half_price_in_both_dialects_unless_time_is_short() {
    for dialect in ["openai", "anthropic"] {
        let provider = start_provider(Script::from(provider_reply()).on_body("l110", Reply::status(400))).await;
        let app = start_in_front_of(&provider, dialect).await;
        let batch = wait_for_end(&app.client, &create(&app.client, &lines(140)).await).await;
        let [responses, errors] = results(&app.client, &batch).await;
        assert_eq!(
            (&responses[120]["response"]["body"]["object"], errors.len()),
            (&json!("chat.completion"), 1),
            "{errors:?}"
        );
        assert_eq!(batch["tokligence"]["provider_service"]["answered"], 39, "{batch}");
        // The first 100 lines run immediately, to produce the cost estimate.
        let cost = (100 * 10 + 39 * 5) * CENT;
        assert_eq!((&batch["tokligence"]["cost_nano_usd"], provider.upstream.stats().requests), (&json!(cost), 140));
        let rows = usage_rows(&app.client, 140).await;
        assert_eq!(rows.iter().map(|row| row["cost_nano_usd"].as_u64().unwrap()).sum::<u64>(), cost);
        let why_args = ["why", responses[120]["response"]["request_id"].as_str().unwrap()];
        wait_until(async || gateway(&app, &why_args).await.status.success()).await;
        let explanation = output_text(&gateway(&app, &[&why_args[..], &["--output", "table"]].concat()).await);
        assert!(
            explanation.contains("The batch API of target \"m\" responded") && explanation.contains("$5,000.00 input"),
            "{explanation}"
        );
        let preview = async || {
            run_line_json(&app, &["preview", "model limits update m --concurrency 2"]).await["all"]["happened"]["cost_nano_usd"]
                .clone()
        };
        wait_until(async || preview().await == cost).await;

        let soon = wait_for_end(&app.client, &batch_path(&create_with(&app.client, &lines(3), "1h", &[]).await)).await;
        assert_eq!(
            (&soon["tokligence"]["provider_service"], &soon["tokligence"]["cost_nano_usd"]),
            (&Value::Null, &json!(30 * CENT))
        );
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_provider_result_that_does_not_fit_in_memory_is_still_charged() {
    // These results exceed half of the gateway's memory budget only together.
    let large = (100..112).fold(Script::from(provider_reply()), |script, line| {
        script.on_body(&format!("l{line}"), provider_reply().text("x".repeat(100_000)))
    });
    let provider = start_provider(large).await;
    let mut app = start_in_front_of(&provider, "openai").await;
    app.gateway.set_config(app.gateway.config().unwrap().clone().set("http.max_bodies_mb", 2));
    app.restart().await.unwrap();
    wait_for_end(&app.client, &create(&app.client, &lines(112)).await).await;
    let rows = usage_rows(&app.client, usize::try_from(provider.upstream.stats().requests).unwrap()).await;
    assert!(rows.iter().all(|row| row["cost_nano_usd"].as_u64() > Some(0)), "{rows:?}");
    assert!(app.gateway.log().contains("short of memory"), "{}", app.gateway.log());
}

#[tokio::test]
#[ignore = "long"]
async fn submitted_lines_reserve_budget_not_capacity_and_are_billed_once_despite_a_crash() {
    let provider = start_provider(Script::from(provider_reply().held()).on_body("person", provider_reply())).await;
    let mut app = start_in_front_of(&provider, "openai").await;
    let key = client_with(&app, json!({ "name": "evals", "budget_usd": 100 })).await.key().to_owned();
    let batch = create(&app.client.with_key(&key), &lines(3)).await;
    provider.upstream.wait_in_flight(3).await;
    let quota = async |app: &TestApp, field: &str| {
        run_line_json(app, &["budget", "show", "key:evals"]).await["quotas"][0][field].clone()
    };
    assert_eq!(quota(&app, "pending").await, 300 * CENT);
    assert_eq!(app.client.chat(&sized_body("m", "person", 50)).await.unwrap().status, 200);
    // The provider's batch is recorded in the database just after the provider receives it.
    wait_for_lines(&app, "remote <> ''", 3).await;
    app.gateway.kill9().await.unwrap();
    app.restart().await.unwrap();
    provider.upstream.open();
    let batch = wait_for_end(&app.client.with_key(&key), &batch).await;
    assert_eq!(
        (&batch["tokligence"]["provider_service"]["answered"], batches_at(&provider).await.len()),
        (&json!(3), 1)
    );
    wait_until(async || quota(&app, "used").await == 15 * CENT && quota(&app, "pending").await == 0).await;
}

#[tokio::test]
#[ignore = "long"]
async fn provider_results_of_a_cancelled_batch_are_charged_and_returned() {
    let provider = start_provider(provider_reply().held()).await;
    let app = start_in_front_of(&provider, "openai").await;
    let batch = create(&app.client, &lines(10)).await;
    provider.upstream.wait_in_flight(4).await;
    call(&app.client, Method::POST, &format!("{batch}/cancel")).await;
    wait_until(async || batches_at(&provider).await[0]["status"] == "cancelling").await;
    wait_for_release(&provider, 4).await;
    provider.upstream.open();
    let batch = wait_for_end(&app.client, &batch).await;
    let [responses, errors] = results(&app.client, &batch).await;
    assert_eq!((responses.len(), &errors[0]["error"]["code"]), (4, &json!("batch_cancelled")));
    assert_eq!(batch["tokligence"]["cost_nano_usd"], 20 * CENT);
}

#[tokio::test]
async fn without_a_provider_batch_service_lines_run_locally_and_the_batch_reports_it() {
    let app = super::budgets::start_with_prices().await;
    run_line_json(&app, &PRICE).await;
    let batch = wait_for_batch(&app.client, &create(&app.client, &lines(5)).await, super::has_ended).await;
    assert!(batch["tokligence"]["provider_service"]["ended"].as_str().unwrap().contains("status 404"), "{batch}");
    assert_eq!(
        (&batch["request_counts"]["completed"], &batch["tokligence"]["cost_nano_usd"]),
        (&json!(5), &json!(50 * CENT))
    );
}
