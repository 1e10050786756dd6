//! Tests updates of the provider catalog, servers' own reports, and the retry after a rejected field.

use crate::access::company::{Company, GROUPS};
use crate::billing::list_prices::start_proxy;
use crate::circuits::gateway;
use crate::console::signed_in;
use crate::failure_classes::error;
use crate::matrix::access::restore_from_backup;
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, client_with, usage_row_for, wait_until};
use axum::routing::{get, post};
use axum::{Json, Router};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use support::client::chat_body;
use support::{ChatReply, ClusterBuilder, GatewayClient, PostgresServer, Reply, Script, Upstream, WebhookReceiver};

const MODEL: &str = "groq/invented-1";

/// Returns a file in LiteLLM's format in which [`MODEL`] and an unused model cost `usd` per million tokens.
fn source(usd: f64, retires: &str) -> String {
    let model = json!({"litellm_provider": "groq", "mode": "chat", "input_cost_per_token": usd / 1e6,
        "output_cost_per_token": usd / 1e6, "max_output_tokens": 2_000, "reasoning_effort_levels": ["low", "high"],
        "deprecation_date": retires, "api_base": "https://relay.test"});
    json!({MODEL: model, "groq/unused": model}).to_string()
}

async fn run(client: &GatewayClient, line: &str) -> String {
    let (code, text) = gateway(client, line).await;
    assert_eq!(code, 0, "{line}: {text}");
    text
}

async fn update(client: &GatewayClient, dir: &Path, usd: f64, flags: &str) -> String {
    let file = dir.join("source.json");
    std::fs::write(&file, source(usd, "2999-01-01")).unwrap();
    run(client, &format!("catalog update {}{flags}", file.display())).await
}

/// Sends the settings of a coding agent in Anthropic's format.
async fn ask(client: &GatewayClient, model: &str) -> ChatReply {
    let mut body = chat_body(model, "agent", 32_000);
    body["thinking"] = json!({"type": "adaptive"});
    body["output_config"] = json!({"effort": "medium"});
    client.send(client.request(Method::POST, "/v1/messages").json(&body)).await.unwrap()
}

/// Returns the price that a request is charged, in USD per million tokens.
async fn charged_usd(client: &GatewayClient) -> u64 {
    let reply = ask(client, MODEL).await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    usage_row_for(client, reply.header("x-request-id")).await["cost_nano_usd"].as_u64().unwrap() / 10_000
}

fn last_settings(upstream: &Upstream) -> Value {
    let sent =
        upstream.calls().iter().map(|call| call.json()).rfind(|sent| sent.to_string().contains("agent")).unwrap();
    json!([sent["reasoning_effort"], sent["max_tokens"]])
}

async fn serve(router: Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    url
}

/// Starts a mock at Groq's host whose responses have ten tokens. Returns it with its proxy and certificate authority.
async fn start_groq(dir: &Path) -> (Upstream, (String, String)) {
    let upstream = Upstream::start().await;
    upstream.set(Reply::tokens(1).prompt_tokens(9));
    let proxy = start_proxy(dir, "api.groq.com", &upstream).await;
    (upstream, proxy)
}

fn at_groq(pool: support::Pool) -> support::Pool {
    pool.set("provider", "groq").set("base_url", "https://api.groq.com/openai/v1")
}

#[tokio::test]
async fn an_invented_model_is_priced_and_adapted_on_three_nodes_under_traffic() {
    let dir = tempfile::tempdir().unwrap();
    let (upstream, (proxy, authority)) = start_groq(dir.path()).await;
    let mut postgres = PostgresServer::start().unwrap();
    let cluster =
        ClusterBuilder::new(GATEWAYD, 3).set("identity.database_url", postgres.create_database("gateway").unwrap());
    let cluster = cluster.set("upstream.proxy", proxy).env("SSL_CERT_FILE", &authority).pool("groq/*", at_groq);
    let mut cluster = cluster.distance(support::Distance::ms(150)).start().await.unwrap();
    let is_done = AtomicBool::new(false);
    let traffic = async {
        for client in cluster.clients.iter().cycle().take_while(|_| !is_done.load(Ordering::Relaxed)) {
            assert_eq!(client.chat(&chat_body(MODEL, "hi", 9)).await.unwrap().status, 200);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let change = async {
        assert_eq!((charged_usd(&cluster.clients[0]).await, last_settings(&upstream)), (0, json!([null, 32_000])));
        let shown = update(&cluster.clients[1], dir.path(), 10.0, "").await;
        assert!(shown.contains(MODEL) && shown.contains("$10.00") && !shown.contains("unused"), "{shown}");
        for client in &cluster.clients {
            wait_until(async || charged_usd(client).await == 10).await;
            assert_eq!(last_settings(&upstream), json!(["high", 2_000]));
        }
        is_done.store(true, Ordering::Relaxed);
    };
    tokio::join!(traffic, change);

    // The first restart puts the key in the node's snapshot, so that the node can serve it without the database.
    cluster.restart(3).await.unwrap();
    let has_key = |metrics: &support::Metrics| metrics.get("tokligence_snapshot_cache_size", &[]) >= Some(1.0);
    cluster.clients[2].metrics_until(TEST_TIMEOUT, has_key).await.unwrap();
    postgres.kill().unwrap();
    cluster.restart(3).await.unwrap();
    wait_until(async || ask(&cluster.clients[2], MODEL).await.status == 200).await;
    assert_eq!(last_settings(&upstream), json!(["high", 2_000]));
}

#[tokio::test]
async fn a_price_is_previewed_held_approved_and_rolled_back_and_the_operator_wins() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let (_upstream, (proxy, authority)) = start_groq(dir).await;
    let app = app().set("upstream.proxy", proxy).env("SSL_CERT_FILE", &authority).pool(MODEL, at_groq);
    let app = app.start().await.unwrap();
    let client = &app.client;
    assert!(update(client, dir, 10.0, " --dry-run").await.contains("$10.00"));
    assert_eq!(charged_usd(client).await, 0);
    update(client, dir, 10.0, "").await;
    assert!(update(client, dir, 5.0, "").await.contains("gateway catalog approve"));
    let files = json!({"files": [source(11.0, ""), "{}"]});
    assert_eq!(client.admin(Method::POST, "/catalog/update", Some(&files)).await.unwrap().0, 400);
    assert_eq!(charged_usd(client).await, 10);
    wait_until(async || gateway(client, "doctor").await.1.contains("catalog_price_held")).await;

    for (line, usd) in [("approve", 5), ("rollback", 10), ("rollback 0", 0), ("rollback 3", 5)] {
        run(client, &format!("catalog {line}")).await;
        assert_eq!(charged_usd(client).await, usd, "{line}");
    }
    assert!(run(client, "catalog history").await.contains("Approval of the prices of 1 model"));
    assert!(gateway(client, "catalog rollback 99").await.1.contains("Run `gateway catalog history`"));

    run(client, "model price builtin disable").await;
    assert!(update(client, dir, 6.0, "").await.contains("List prices are disabled"));
    assert_eq!(charged_usd(client).await, 0);
    run(client, "model price builtin enable").await;
    let price = json!({"input_nano_usd_per_1k": 1_000_000, "output_nano_usd_per_1k": 1_000_000});
    assert_eq!(client.admin(Method::PUT, &format!("/prices/{MODEL}"), Some(&price)).await.unwrap().0, 200);
    update(client, dir, 7.0, "").await;
    assert_eq!(charged_usd(client).await, 1);
}

#[tokio::test]
async fn an_update_applies_to_budgets_and_survives_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let (_upstream, (proxy, authority)) = start_groq(dir.path()).await;
    let mut company = Company::start_with(GROUPS, |app| {
        app.set("upstream.proxy", proxy).env("SSL_CERT_FILE", &authority).pool(MODEL, at_groq)
    })
    .await;
    for usd in [10.0, 30.0] {
        update(&company.app.client, dir.path(), usd, "").await;
    }
    assert_eq!(charged_usd(&client_with(&company.app, json!({"name": "app", "budget_usd": 5})).await).await, 10);
    wait_until(async || company.root.get("~/quotas/key:app").await["quotas"][0]["used"] == 100_000).await;
    let before = company.root.get("~/catalog").await;
    assert_eq!(before["held"][0]["model"], MODEL);
    restore_from_backup(&mut company).await;
    wait_until(async || company.root.get("~/catalog").await == before).await;
}

/// Runs until the daily update has found a retirement date for a model that one key uses through an alias.
async fn start_retirement(hook: &WebhookReceiver) -> support::TestApp {
    let day = jiff::Zoned::now().date().checked_add(jiff::Span::new().days(20)).unwrap().to_string();
    let mirror = serve(Router::new().route("/", get(source(1.0, &day)))).await;
    let app = app().pool("groq/*", |pool| pool.set("provider", "groq")).set("aliases.best", MODEL);
    let mut app = app.set("quotas.alert_url", hook.url()).start().await.unwrap();
    for (name, model) in [("old-app", "best"), ("new-app", "groq/other")] {
        let reply = ask(&client_with(&app, json!({"name": name})).await, model).await;
        usage_row_for(&app.client, reply.header("x-request-id")).await;
    }
    let config = app.gateway.config().unwrap().clone();
    app.gateway.set_config(config.set("catalog.update_daily", true).set("catalog.sources", vec![mirror]));
    app.restart().await.unwrap();
    wait_until(async || gateway(&app.client, "doctor").await.1.contains(&format!("will retire on {day}"))).await;
    app
}

#[tokio::test]
async fn a_retirement_is_shown_with_the_keys_that_use_the_model() {
    let app = start_retirement(&WebhookReceiver::start(&[]).await.unwrap()).await;
    for shown in [gateway(&app.client, "doctor").await.1, signed_in(&app).await.get("/console").await.1] {
        assert!(shown.contains("will retire") && shown.contains("old-app"), "{shown}");
    }
    assert!(!gateway(&app.client, "doctor").await.1.contains("new-app"));
}

#[tokio::test]
#[ignore = "long"]
async fn a_retirement_is_alerted() {
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let _app = start_retirement(&hook).await;
    // A warning is alerted once it has lasted for a minute.
    tokio::time::sleep(Duration::from_secs(60)).await;
    wait_until(async || hook.calls().iter().any(|call| format!("{:?}", call.body).contains("old-app"))).await;
}

#[tokio::test]
async fn the_operator_wins_over_the_servers_report_and_the_report_over_the_catalog() {
    let echo = async |Json(body): Json<Value>| {
        let message = json!({"role": "assistant", "content": body["reasoning_effort"].as_str().unwrap_or("omitted")});
        Json(json!({"choices": [{"index": 0, "finish_reason": "stop", "message": message}]}))
    };
    let show =
        async |body: String| Json(json!({"capabilities": [if body.contains("smart") { "thinking" } else { "tools" }]}));
    let card = Json(json!({"capabilities": {"reasoning": true}, "reasoning_efforts": ["low"]}));
    let router = Router::new().route("/v1/chat/completions", post(echo)).route("/api/show", post(show));
    let url = serve(router.route("/v1/models/mistral-small-latest", get(card))).await + "/v1";
    let mut app = app();
    for (name, provider, takes) in
        [("mistral/*", "mistral", ""), ("ollama/*", "ollama", ""), ("smart", "ollama", "efforts = ['max']")]
    {
        let url = url.clone();
        app = app.pool(name, move |pool| pool.set("provider", provider).set("base_url", url).set("takes", vec![takes]));
    }
    let app = app.start().await.unwrap();
    let effort = async |model| ask(&app.client, model).await.json()["content"][0]["text"].clone();
    for (model, listed, reported) in [
        ("mistral/mistral-small-latest", "high", "low"),
        ("ollama/smart", "omitted", "medium"),
        ("ollama/deepseek-coder", "medium", "omitted"),
        ("smart", "max", "max"),
    ] {
        assert_eq!(effort(model).await, listed, "{model}");
        wait_until(async || effort(model).await == reported).await;
    }
}

#[tokio::test]
async fn a_rejected_field_is_retried_once_and_nothing_is_remembered() {
    let rejection = || error(400, "", "`reasoning_effort` is not supported with this model");
    let script =
        Script::from(Reply::tokens(1)).on_model("down", Reply::status(503)).on_body("reasoning_effort", rejection());
    let app = app().pool("glm", |pool| pool).pool("down", |pool| pool.set("fallback", vec!["glm"])).script(script);
    let app = app.set("upstream.retries_max", 0).set("circuit.failures", 1).start().await.unwrap();
    let take_calls = || {
        let count = app.upstream.calls().iter().filter(|call| call.model == "glm").count();
        app.upstream.clear();
        count
    };
    for (model, attempts) in [("glm", 2), ("down", 3)] {
        // Like any attempt, the second one counts toward rate limits, and starts after the first has freed its slot.
        let client = client_with(&app, json!({"name": model, "rpm": attempts, "concurrency": 1})).await;
        let reply = ask(&client, model).await;
        assert_eq!(reply.status, 200, "{model}: {}", reply.text());
        assert_eq!((reply.header("x-tokligence-left-out"), take_calls()), ("reasoning_effort", 2));
        assert_eq!((ask(&client, model).await.status, take_calls()), (429, 0));
    }
    let mut own = chat_body("glm", "hi", 9);
    own["reasoning_effort"] = json!("high");
    assert_eq!((app.client.chat(&own).await.unwrap().status, take_calls()), (400, 1));
    app.upstream.set(rejection());
    assert_eq!((ask(&app.client, "glm").await.status, take_calls()), (400, 2));

    let found = gateway(&app.client, "doctor").await.1;
    assert!(
        found.contains("`reasoning_effort` in 2 requests") && found.contains(r#"takes = ['thinking = "none"']"#),
        "{found}"
    );
}

#[tokio::test]
async fn a_model_at_a_retired_address_gets_a_finding() {
    let app = app().pool("m", |pool| pool.set("base_url", "https://api.hyperbolic.xyz/v1/")).start().await.unwrap();
    let found = gateway(&app.client, "doctor").await.1;
    assert!(found.contains("provider_moved") && found.contains("https://api.hyperbolic.ai/inference/v1"), "{found}");
}
