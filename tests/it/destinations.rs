//! A caller's data reaches only the models and MCP servers that its lists and regions allow, and a skipped destination
//! is named.

use crate::mcp::setup::{McpClient, add_server, admin_ok, grant};
use crate::rig::{app, client_with, sized_body, spawn_chat, wait_for_queued, wait_until};
use crate::user_management::run_line_json;
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::mcp::Generation;
use support::{GatewayClient, Reply, Script, TestApp};

const NOT_ALLOWED: &str = r#"skipped, because the API key is not allowed to use model "cloud""#;

async fn start() -> TestApp {
    let script =
        Script::from(Reply::tokens(2)).on_model("down", Reply::status(503)).on_body("blocker", Reply::tokens(2).held());
    let app = app()
        .script(script)
        .pool("down", |pool| pool.set("region", "eu").set("fallback", vec!["cloud"]))
        .pool("small", |pool| pool.set("region", "eu").context(100).set("larger_model", "cloud"))
        .pool("cloud", |pool| pool.set("region", "us").context(10_000).concurrent(1).set("larger_model", "huge"))
        .pool("huge", |pool| pool.set("region", "us"))
        .set("aliases.best", "cloud")
        .set("scheduling.queue_timeout_ms", 60_000);
    let app = app.start().await.unwrap();
    admin_ok(&app.client, Method::POST, "/teams", json!({"name": "eu", "regions": ["eu"]})).await;
    app
}

fn take_models(app: &TestApp) -> Vec<String> {
    let models = app.upstream.calls().into_iter().map(|call| call.model).collect();
    app.upstream.clear();
    models
}

async fn listed(client: &GatewayClient) -> Value {
    let reply = client.send(client.request(Method::GET, "/v1/models")).await.unwrap();
    reply.json()["data"].as_array().unwrap().iter().map(|model| model["id"].clone()).collect()
}

fn contains(value: &Value, text: &str) -> bool {
    value.to_string().replace("\\\"", "\"").contains(text)
}

#[tokio::test]
async fn a_denied_fallback_or_larger_model_is_skipped_with_its_reason() {
    let app = start().await;
    let long = "long ".repeat(200);
    for (key, reason) in [
        (json!({"name": "listed", "models": ["down", "small"]}), NOT_ALLOWED),
        (json!({"name": "european", "team": "eu"}), r#"skipped, because model "cloud" has no target in the team's"#),
    ] {
        let client = client_with(&app, key.clone()).await;
        assert_eq!(listed(&client).await, json!(["down", "small"]));
        for (model, text, status) in [("down", "hi", 503), ("small", &*long, 400)] {
            let reply = client.chat(&chat_body(model, text, 5)).await.unwrap();
            assert!(reply.status == status && contains(&reply.json(), reason), "{reply:?}");
            let log = format!("/logs/{}", reply.header("x-request-id"));
            wait_until(async || contains(&app.client.admin(Method::GET, &log, None).await.unwrap().1, reason)).await;
            let route = format!("/routes/{model}?key={}", key["name"].as_str().unwrap());
            let route = admin_ok(&app.client, Method::GET, &route, Value::Null).await;
            assert!(contains(&route, reason), "{route}");
        }
        assert_eq!(take_models(&app), ["down"]);
    }

    let by_alias = client_with(&app, json!({"name": "by-alias", "models": ["down", "small", "best"]})).await;
    let past_cloud = client_with(&app, json!({"name": "past-cloud", "models": ["small", "huge"]})).await;
    for (client, model, text) in
        [(&by_alias, "down", "hi"), (&by_alias, "small", &*long), (&past_cloud, "small", &*long)]
    {
        assert_eq!(client.chat(&chat_body(model, text, 5)).await.unwrap().status, 200, "{model}");
    }
    assert_eq!(take_models(&app), ["down", "cloud", "cloud", "huge"]);
    assert_eq!(listed(&by_alias).await, json!(["best", "cloud", "down", "small"]));
}

#[tokio::test]
async fn a_request_that_waits_at_a_fallback_is_not_sent_after_its_key_loses_that_model() {
    let app = start().await;
    let client = client_with(&app, json!({"name": "narrowed"})).await;
    let blocker = spawn_chat(&app.client, sized_body("cloud", "blocker", 50), &[]);
    app.upstream.wait_in_flight(1).await;
    let queued = spawn_chat(&client, sized_body("down", "secret", 50), &[]);
    wait_for_queued(&app.client, 1).await;
    run_line_json(&app, &["key", "update", "narrowed", "--models", "down"]).await;
    app.upstream.open();
    assert_eq!([blocker.await.unwrap().status, queued.await.unwrap().status], [200, 503]);
    assert_eq!(take_models(&app).iter().filter(|model| *model == "cloud").count(), 1);
}

#[tokio::test]
async fn saving_a_list_or_a_fallback_names_the_keys_that_cannot_use_the_fallback() {
    let app = start().await;
    let send = async |method, path, body| admin_ok(&app.client, method, path, body).await["notes"].clone();
    let notes = send(Method::POST, "/keys", json!({"name": "app", "models": ["down"]})).await;
    assert!(
        contains(&notes, r#""down" but not its fallback "cloud", which their requests will skip: app."#),
        "{notes}"
    );
    assert!(!contains(&notes, "small"), "{notes}");
    let notes = send(Method::PATCH, "/keys/app", json!({"models": ["down", "best", "huge"]})).await;
    assert!(!contains(&notes, "skip"), "{notes}");

    send(Method::POST, "/teams", json!({"name": "legal"})).await;
    send(Method::POST, "/teams", json!({"name": "contracts", "parent": "legal"})).await;
    for number in 0..11 {
        client_with(&app, json!({"name": format!("k{number}"), "team": "contracts"})).await;
    }
    let notes = send(Method::PATCH, "/teams/legal", json!({"member_models": ["small", "new"]})).await;
    assert!(contains(&notes, r#"larger model "cloud", which their requests will skip: k0, k1"#), "{notes}");
    assert!(contains(&notes, "k9 and others."), "{notes}");
    let model = json!({"new": true, "untested": true, "set": {"dialect": "loopback", "fallback": ["huge"]}});
    let notes = send(Method::PUT, "/models/new", model).await;
    assert!(contains(&notes, r#""new" but not its fallback "huge", which their requests will skip: k0"#), "{notes}");

    let notes = send(Method::PATCH, "/teams/contracts", json!({"parent": "eu"})).await;
    assert!(contains(&notes, r#""down" but not its fallback "cloud", which their requests will skip: k0"#), "{notes}");
    let file = tempfile::NamedTempFile::with_suffix(".toml").unwrap();
    let (_, export) = crate::circuits::gateway(&app.client, "config export").await;
    std::fs::write(&file, export.replace(r#"fallback = ["huge"]"#, r#"fallback = ["cloud"]"#)).unwrap();
    let (code, text) = crate::circuits::gateway(&app.client, &format!("config apply {}", file.path().display())).await;
    assert!(code == 0 && text.contains(r#""new" but not its fallback "cloud""#), "{text}");
}

#[tokio::test]
async fn a_response_from_a_later_fallback_names_the_skipped_one() {
    let app = app()
        .script(Script::from(Reply::tokens(2)).on_model("down", Reply::status(503)))
        .pool("down", |pool| pool.set("fallback", vec!["cloud", "spare"]))
        .pool("cloud", |pool| pool)
        .pool("spare", |pool| pool);
    let app = app.start().await.unwrap();
    let client = client_with(&app, json!({"name": "app", "models": ["down", "spare"]})).await;
    let reply = client.chat(&chat_body("down", "hi", 5)).await.unwrap();
    assert!(reply.status == 200 && reply.header("x-tokligence-skipped").contains(NOT_ALLOWED), "{reply:?}");
    assert_eq!(take_models(&app), ["down", "spare"]);
}

#[tokio::test]
async fn a_restricted_team_lists_and_calls_only_the_mcp_servers_in_its_regions() {
    let app = start().await;
    let server = add_server(&app.client, "wiki", Generation::Modern, json!({})).await;
    grant(&app.client, "wiki", "team:eu", &[]).await;
    let client = client_with(&app, json!({"name": "european", "team": "eu"})).await;
    for (region, is_allowed) in
        [("us-east-1", false), ("eu-west-1", true), ("", false), ("global", false), ("eu", true)]
    {
        run_line_json(&app, &["mcp", "update", "wiki", "--region", region]).await;
        let before = server.calls().len();
        for (path, tool) in [("/mcp", "wiki__echo"), ("/mcp/wiki", "echo")] {
            let mcp = McpClient::modern(&client, path);
            let tools = format!("{:?}", mcp.request("tools/list", json!({})).await);
            assert_eq!(tools.contains("echo"), is_allowed, "{region}: {tools}");
            let reply = format!("{:?}", mcp.call(tool, json!({"text": "hello"})).await);
            assert_eq!(reply.contains("restricted to other regions"), !is_allowed, "{region}: {reply}");
        }
        assert_eq!(server.calls().len() - before, if is_allowed { 2 } else { 0 }, "{region}");
    }
    let (status, _) =
        app.client.admin(Method::PATCH, "/mcp-servers/wiki", Some(&json!({"region": "EU"}))).await.unwrap();
    assert_eq!(status, 400);
}
