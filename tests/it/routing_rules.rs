//! Tests routing rules and target orders: both examples on three nodes, the conditions, policy, and administration.

mod administration;

use crate::rig::{GATEWAYD, app, client_with, join_replies, spawn_chat, usage_rows, wait_until};
use crate::user_management::run_line_json;
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::client::chat_body;
use support::{ChatReply, ClusterBuilder, GatewayClient, Reply, Script, TestApp, Upstream};

const CENT: u64 = 10_000_000;
const EMAIL: &str = "ann.lee@example.com";

async fn admin(client: &GatewayClient, method: Method, path: &str, body: Value) -> Value {
    let (status, response) = client.admin(method, path, Some(&body).filter(|body| !body.is_null())).await.unwrap();
    assert!(status < 300, "{path}: {response}");
    response
}

/// Runs a CLI command whose arguments contain no spaces.
pub(crate) async fn cli(app: &TestApp, line: &str) -> Value {
    run_line_json(app, &line.split(' ').collect::<Vec<_>>()).await
}

fn toml_value(value: &Value) -> toml::Value {
    toml::Value::try_from(value).unwrap()
}

/// Returns a request for 10 output tokens.
fn body(model: &str) -> Value {
    chat_body(model, "hi", 10)
}

/// Returns the price at which a response of 10 tokens costs `cents`.
fn price(cents: u64) -> Value {
    json!({ "input_nano_usd_per_1k": 0, "output_nano_usd_per_1k": cents * CENT * 100 })
}

/// Returns the target and the rule of a successful response, separated by a space.
fn route(reply: &ChatReply) -> String {
    assert_eq!(reply.status, 200, "{}", reply.json());
    format!("{} {}", reply.header("x-tokligence-provider"), reply.header("x-tokligence-rule")).trim().to_owned()
}

async fn chat_route(client: &GatewayClient, body: &Value) -> String {
    route(&client.chat(body).await.unwrap())
}

/// Sends `sequential` requests and then `concurrent` requests to the nodes in turn, and returns their routes.
async fn send_to_all(clients: &[GatewayClient], model: &str, sequential: usize, concurrent: usize) -> Vec<String> {
    let mut routes = Vec::new();
    for client in clients.iter().cycle().take(sequential) {
        routes.push(chat_route(client, &body(model)).await);
    }
    let pending = clients.iter().cycle().take(concurrent).map(|client| spawn_chat(client, body(model), &[]));
    routes.extend(join_replies(pending.collect()).await.iter().map(route));
    routes
}

fn count(routes: &[String], route: &str) -> usize {
    routes.iter().filter(|known| *known == route).count()
}

#[tokio::test]
async fn both_example_rules_switch_at_the_exact_point_on_three_nodes() {
    let provider = Upstream::start().await;
    let targets = json!([
        { "name": "on-demand", "base_url": provider.base_url() },
        { "name": "provisioned", "base_url": provider.base_url(), "max_rpm": 1, "burst_requests": 24 },
    ]);
    let cluster = ClusterBuilder::new(GATEWAYD, 3)
        .script(Reply::tokens(10).head_delay(Duration::from_millis(5)))
        .pool("big", |pool| pool)
        .pool("small", |pool| pool)
        .set("provider.local.spill.targets", toml_value(&targets))
        .set("provider.local.spill.rules", toml_value(&json!([{ "name": "fill", "prefer_targets": ["provisioned"] }])))
        .set("prices.big", toml_value(&price(1)))
        .set("prices.small.free", true);
    let cluster = cluster.start().await.unwrap();
    let first = &cluster.clients[0];

    assert_eq!(send_to_all(&cluster.clients, "spill", 18, 0).await, ["provisioned fill"; 18]);
    // If a stalled node renews an admission, the ledger refunds it only up to the spend that it knew of 100 ms earlier
    // (rule f). Nodes report their spend every 200 ms.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let routes = send_to_all(&cluster.clients, "spill", 0, 24).await;
    assert_eq!([count(&routes, "provisioned fill"), count(&routes, "on-demand fill")], [6, 18]);

    let rule = json!({ "name": "save", "budget_percent": 80, "use_model": "small", "over_file": true });
    admin(first, Method::PUT, "/routing-rules/big", rule).await;
    admin(first, Method::POST, "/teams", json!({ "name": "research", "budget_nano_usd": 100 * CENT })).await;
    let key = first.create_key(&json!({ "name": "app", "team": "research" })).await.unwrap();
    let clients: Vec<_> = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    for client in &clients {
        let rules = async || admin(client, Method::GET, "/routing-rules/big", Value::Null).await["rules"].clone();
        wait_until(async || rules().await[0]["name"] == "save").await;
    }
    // The first requests make every node hold a slice of the budget.
    let routes = send_to_all(&clients, "big", 30, 75).await;
    assert_eq!(routes[..30], ["big"; 30]);
    assert_eq!([count(&routes, "big"), count(&routes, "small save")], [80, 25]);
    assert_eq!(send_to_all(&clients, "big", 3, 0).await, ["small save"; 3]);
    assert_eq!(cluster.upstream.calls().iter().filter(|call| call.model == "big").count(), 80);

    let explain = async || admin(&clients[2], Method::GET, "/routes/big?key=app", Value::Null).await;
    wait_until(async || explain().await["steps"].to_string().contains("has spent $0.80 and")).await;
    let explanation = explain().await;
    assert_eq!([&explanation["rule"], &explanation["target"]], ["save", "small"], "{explanation}");
    admin(first, Method::PATCH, "/teams/research", json!({ "budget_nano_usd": 200 * CENT })).await;
    wait_until(async || chat_route(&clients[1], &body("big")).await == "big").await;
}

#[tokio::test]
async fn rules_match_their_conditions_and_never_bypass_policy() {
    let rules = json!([
        { "name": "tagged", "tags": ["nightly"], "use_model": "cheap" },
        { "name": "long", "min_input_tokens": 200, "endpoints": ["chat"], "use_model": "long" },
        { "name": "vectors", "endpoints": ["embeddings"], "use_model": "long" },
        { "name": "interns", "teams": ["interns"], "use_model": "small" },
    ]);
    let chained = json!([{ "name": "own", "prefer_targets": ["small"] }]);
    let app = app()
        .script(Script::from(Reply::tokens(10)))
        .pool("m", move |pool| pool.context(150).set("region", "eu").set("rules", toml_value(&rules)))
        .pool("small", move |pool| pool.set("fallback", vec!["m"]).set("rules", toml_value(&chained)))
        .pool("long", |pool| pool)
        .set("aliases.cheap", "small")
        .set("aliases.best", "m");
    let app = app.start().await.unwrap();
    let tagged = async |client: &GatewayClient, text: &str| {
        client.chat_with(&chat_body("best", text, 10), &[("x-tokligence-tag", "nightly")]).await.unwrap()
    };
    assert_eq!(chat_route(&app.client, &body("m")).await, "m");
    let reply = tagged(&app.client, "hi").await;
    assert_eq!(route(&reply), "small tagged,own");
    usage_rows(&app.client, 2).await;
    let path = format!("/logs/{}", reply.header("x-request-id"));
    wait_until(async || app.client.admin(Method::GET, &path, None).await.unwrap().0 == 200).await;
    let entry = admin(&app.client, Method::GET, &path, Value::Null).await;
    let attempt = &entry["attempts"][0];
    assert_eq!(
        json!([entry["rule"], entry["configured_model"], attempt["fallback"]]),
        json!(["tagged,own", "m", false])
    );
    // The prompt does not fit into the requested model.
    assert_eq!(chat_route(&app.client, &chat_body("m", &"word ".repeat(400), 10)).await, "long long");
    let embedding = app.client.request(Method::POST, "/v1/embeddings").json(&json!({ "model": "m", "input": "a" }));
    assert_eq!(app.client.send(embedding).await.unwrap().header("x-tokligence-rule"), "vectors");
    cli(&app, "team create interns").await;
    let intern = client_with(&app, json!({ "name": "intern", "team": "interns" })).await;
    assert_eq!(chat_route(&intern, &body("m")).await, "small interns,own");

    let restricted = client_with(&app, json!({ "name": "restricted", "models": ["m"] })).await;
    assert_eq!(route(&tagged(&restricted, "hi").await), "m");
    admin(&app.client, Method::POST, "/teams", json!({ "name": "europe", "regions": ["eu"] })).await;
    let european = client_with(&app, json!({ "name": "european", "team": "europe" })).await;
    assert_eq!(route(&tagged(&european, "hi").await), "m");
    for model in ["small", "m"] {
        let rule = json!({ "mode": "enforce", "for": format!("model:{model}"), "unreadable": "pass" });
        admin(&app.client, Method::PUT, "/firewall/rules/email", rule).await;
        assert_eq!(tagged(&app.client, EMAIL).await.error_code(), "firewall_blocked", "{model}");
        admin(&app.client, Method::DELETE, "/firewall/rules/email", Value::Null).await;
    }

    // The fallback is the requested model, whose rule must not send the request back to the failed model.
    app.upstream.clear();
    app.upstream.set(Script::from(Reply::tokens(10)).on_model("small", Reply::status(503)));
    assert_eq!(route(&tagged(&app.client, "hi").await), "m tagged,own");
    assert_eq!(app.upstream.calls().len(), 2);
}

#[tokio::test]
async fn a_rejected_provider_key_is_blamed_on_the_model_that_a_rule_selected() {
    let rules = json!([{ "name": "save", "tags": ["nightly"], "use_model": "mini" }]);
    let app = app().script(Reply::status(401)).pool("mini", |pool| pool);
    let app = app.pool("big", move |pool| pool.set("rules", toml_value(&rules))).start().await.unwrap();
    let reply = app.client.chat_with(&body("big"), &[("x-tokligence-tag", "nightly")]).await.unwrap();
    assert_eq!(reply.error_code(), "upstream_key_refused");
    let message = reply.json()["error"]["message"].as_str().unwrap().to_owned();
    assert!(message.contains("credentials for model \"mini\"."), "{message}");
}

#[tokio::test]
async fn a_threshold_holds_for_soft_budgets_fallbacks_and_restricted_keys() {
    let rules = json!([
        { "name": "last", "budget_percent": 90, "use_model": "tiny" },
        { "name": "save", "budget_percent": 60, "use_model": "small" },
    ]);
    let app = app()
        .script(Script::from(Reply::tokens(10)).on_model("down", Reply::status(503)))
        .pool("big", move |pool| pool.set("rules", toml_value(&rules)))
        .pool("small", |pool| pool.set("fallback", vec!["big"]))
        .pool("tiny", |pool| pool)
        .pool("down", |pool| pool.set("fallback", vec!["big"]))
        .set("prices.big", toml_value(&price(2)))
        .set("prices.small", toml_value(&price(1)))
        .set("prices.tiny.free", true)
        .set("prices.down.free", true);
    let app = app.start().await.unwrap();
    let team = json!({ "name": "core", "budget_nano_usd": 10 * CENT, "soft_quotas": ["budget_nano_usd"] });
    admin(&app.client, Method::POST, "/teams", team).await;
    let member = client_with(&app, json!({ "name": "member", "team": "core" })).await;
    let restricted = client_with(&app, json!({ "name": "restricted", "team": "core", "models": ["big"] })).await;
    assert_eq!(chat_route(&restricted, &body("big")).await, "big");
    assert_eq!(send_to_all(std::slice::from_ref(&member), "big", 3, 0).await, ["big", "big", "small save"]);
    let reply = restricted.chat(&body("big")).await.unwrap();
    assert_eq!((reply.error_code().as_str(), reply.header("x-tokligence-rule")), ("budget_threshold_reached", "save"));
    assert_eq!(chat_route(&member, &body("down")).await, "small save");

    app.upstream.clear();
    app.upstream.set(Script::from(Reply::tokens(10)).first(1, Reply::status(503)));
    assert_eq!(member.chat(&body("big")).await.unwrap().status, 503, "the fallback is past its threshold");
    assert_eq!(app.upstream.calls().len(), 1);
    cli(&app, "cache on team:core").await;
    assert_eq!(send_to_all(std::slice::from_ref(&member), "big", 1, 0).await, ["small save"]);
    let explain = async || admin(&app.client, Method::GET, "/routes/big?team=core", Value::Null).await.to_string();
    wait_until(async || explain().await.contains("has spent $0.09 and")).await;
    let routes = send_to_all(std::slice::from_ref(&member), "big", 2, 0).await;
    assert_eq!(routes, ["tiny last", "answer-cache last"], "each model has its own cached responses");
    assert_eq!(chat_route(&app.client, &body("big")).await, "big", "a key without a budget never matches");
}

#[tokio::test]
async fn spend_limits_hold_behind_a_preference_and_at_target_prices() {
    let rules = json!([
        { "name": "own", "prefer_targets": ["big"] },
        { "name": "save", "budget_percent": 50, "use_model": "small" },
    ]);
    let app = app()
        .script(Script::from(Reply::tokens(10)))
        .pool("big", move |pool| pool.set("rules", toml_value(&rules)))
        .pool("small", |pool| pool.set("target_order", "lowest_price"))
        .set("prices.big", toml_value(&price(2)))
        .set("prices.small.free", true);
    let app = app.start().await.unwrap();
    admin(&app.client, Method::POST, "/teams", json!({ "name": "core", "budget_nano_usd": 8 * CENT })).await;
    let member = client_with(&app, json!({ "name": "member", "team": "core" })).await;
    let explain = async || admin(&app.client, Method::GET, "/routes/big?team=core", Value::Null).await;
    assert_eq!(send_to_all(&[member], "big", 3, 0).await, ["big own", "big own", "small save"]);
    wait_until(async || explain().await["rule"] == "save").await;
    assert!(explain().await["steps"].to_string().contains("a later rule's budget threshold is reached"));

    admin(&app.client, Method::PUT, "/prices/small@small", price(3)).await;
    let check = admin(&app.client, Method::POST, "/model-checks/small", json!({ "max_cost_nano_usd": CENT })).await;
    assert_eq!(json!([check["cap_reached"], check["cost_nano_usd"]]), json!([true, 0]), "{check}");

    let create = ["model", "create", "new", "--base-url", &app.upstream.base_url(), "--skip-test"];
    let created = crate::command::output_text(&crate::command::gateway(&app.gateway, &create).await);
    assert!(created.contains("Model \"new\" has no price"), "{created}");
}

#[tokio::test]
async fn targets_are_ordered_by_price_or_ttft_and_spill_over_when_full() {
    let fast = Upstream::start().await;
    let slow = Upstream::start().await;
    slow.set(Reply::tokens(1).head_delay(Duration::from_millis(400)));
    let timed =
        json!([{ "name": "slow", "base_url": slow.base_url() }, { "name": "fast", "base_url": fast.base_url() }]);
    let priced = json!([
        { "name": "unpriced", "base_url": fast.base_url() },
        { "name": "costly", "base_url": fast.base_url() },
        { "name": "cheap", "base_url": fast.base_url(), "max_concurrent": 2 },
    ]);
    let app = app()
        .pool("timed", move |pool| pool.set("targets", toml_value(&timed)).set("target_order", "lowest_ttft"))
        .pool("priced", move |pool| pool.set("targets", toml_value(&priced)).set("target_order", "lowest_price"));
    let app = app.start().await.unwrap();
    let mut routes = Vec::new();
    for number in 0..8 {
        routes.push(chat_route(&app.client, &chat_body("timed", &number.to_string(), 10)).await);
    }
    assert_eq!([count(&routes[..2], "slow"), count(&routes, "fast")], [1, 7], "each is measured once: {routes:?}");

    admin(&app.client, Method::PUT, "/prices/priced@costly", price(3)).await;
    admin(&app.client, Method::PUT, "/prices/priced@cheap", price(2)).await;
    let steps = cli(&app, "model explain priced").await["steps"].to_string();
    let positions = ["cheap", "costly", "unpriced"].map(|target| steps.find(target).unwrap());
    assert!(positions.is_sorted(), "{steps}");
    fast.clear();
    fast.set(Reply::tokens(10).held());
    let mut pending = Vec::new();
    for number in 1..=3 {
        pending.push(spawn_chat(&app.client, chat_body("priced", &number.to_string(), 10), &[]));
        fast.wait_in_flight(number).await;
    }
    fast.open();
    assert_eq!(join_replies(pending).await.iter().map(route).collect::<Vec<_>>(), ["cheap", "cheap", "costly"]);
    let rows = usage_rows(&app.client, 11).await;
    assert_eq!(rows.iter().map(|row| row["cost_nano_usd"].as_u64().unwrap()).sum::<u64>(), 7 * CENT);
}

#[tokio::test]
async fn each_line_of_a_batch_is_routed_by_the_rules() {
    let rules = json!([{ "name": "bulk", "use_model": "small" }]);
    let app = app().pool("m", move |pool| pool.set("rules", toml_value(&rules))).pool("small", |pool| pool);
    let app = app.start().await.unwrap();
    crate::batches::create(&app.client, &crate::batches::lines(2)).await;
    app.upstream.wait_ended(2).await;
    assert!(app.upstream.calls().iter().all(|call| call.model == "small"));
}
