//! Tests `secret:NAME` references in alert destinations and MCP servers.

use crate::mcp::setup::admin_ok;
use crate::rig::{app, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::Path;
use support::mcp::{Generation, McpServer};
use support::{GatewayClient, TestApp, WebhookReceiver};

const TOKEN: &str = "first-token-value";

/// Starts a node with one secret for each of `values`, in files in `dir`.
async fn start(dir: &Path, values: &[(&str, &str)]) -> TestApp {
    let mut builder = app();
    for (name, value) in values {
        std::fs::write(dir.join(name), value).unwrap();
        builder = builder.set(&format!("secrets.{name}"), format!("file:{}", dir.join(name).display()));
    }
    builder.start().await.unwrap()
}

async fn get(client: &GatewayClient, path: &str) -> Value {
    admin_ok(client, Method::GET, path, Value::Null).await
}

async fn apply(client: &GatewayClient, settings: &Value) -> Value {
    admin_ok(client, Method::PUT, "/config/settings", json!({ "settings": settings })).await
}

async fn diff(client: &GatewayClient, settings: &Value) -> (u16, Value) {
    client.admin(Method::POST, "/config/settings/diff", Some(&json!({ "settings": settings }))).await.unwrap()
}

/// Returns the names of the entries that differ from `settings`.
async fn differences(client: &GatewayClient, settings: &Value) -> Value {
    let (status, plan) = diff(client, settings).await;
    assert_eq!(status, 200, "{plan}");
    plan["settings"].as_array().unwrap().iter().map(|change| change["name"].clone()).collect()
}

/// Sends a test alert to `ops`, and returns the status of a test of the server `wiki`.
async fn test_both(client: &GatewayClient) -> Value {
    assert_eq!(admin_ok(client, Method::POST, "/alert-destinations/ops/test", Value::Null).await["state"], "taken");
    admin_ok(client, Method::POST, "/mcp-servers/wiki/test", Value::Null).await["status"].take()
}

fn require_token(server: &McpServer, token: &str) {
    server.script(|script| script.required_headers = vec![("x-key".to_owned(), token.to_owned())]);
}

#[tokio::test]
async fn references_survive_an_export_are_restored_by_an_apply_and_follow_a_rotation() {
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let other_hook = WebhookReceiver::start(&[]).await.unwrap();
    let server = McpServer::start(Generation::Modern).await;
    require_token(&server, TOKEN);
    server.script(|script| script.oauth_client = Some(("id".into(), "client-secret-value".into())));
    let url = format!("{}?key=query-value", server.url());
    let values = [("hook", hook.url()), ("token", TOKEN), ("client", "client-secret-value"), ("wiki", &url)];
    let dir = tempfile::tempdir().unwrap();
    let first = start(dir.path(), &values).await;
    let destination = json!({ "type": "webhook", "url": "secret:hook", "signing_secret": "secret:token" });
    let mut wiki = json!({
        "name": "wiki", "url": "secret:wiki", "headers": { "X-Key": "secret:token" },
        "oauth": { "client_id": "id", "token_url": server.token_url() }, "client_secret": "secret:client",
    });
    admin_ok(&first.client, Method::PUT, "/alert-destinations/ops", destination.clone()).await;
    admin_ok(&first.client, Method::POST, "/mcp-servers", wiki.clone()).await;
    let settings = get(&first.client, "/config/settings").await["settings"].take();
    assert_eq!(settings["alert_destinations"]["ops"], destination);

    let second = start(dir.path(), &values).await;
    let admin = &second.client;
    let plan = apply(admin, &settings).await;
    assert!(!plan["notes"].to_string().contains("gateway mcp"), "{plan}");
    assert_eq!(test_both(admin).await, "ok");
    assert_eq!(differences(admin, &settings).await, json!([]));
    let shown = json!([settings, plan, get(admin, "/mcp-servers").await, get(admin, "/audit").await]).to_string();
    for (name, value) in values.into_iter().chain([("path", &*server.url()), ("query", "query-value")]) {
        assert!(!shown.contains(value), "{name}: {shown}");
    }

    let mut unnamed = settings.clone();
    unnamed["alert_destinations"]["ops"] = json!({ "type": "webhook" });
    unnamed["mcp_servers"]["wiki"].as_object_mut().unwrap().retain(|field, _| field != "headers");
    assert_eq!(differences(admin, &unnamed).await, json!([]));

    admin_ok(admin, Method::PUT, "/alert-destinations/ops", json!({ "type": "slack", "url": other_hook.url() })).await;
    wiki = json!({ "headers": { "x-key": "replaced" }, "skip_test": true });
    admin_ok(admin, Method::PATCH, "/mcp-servers/wiki", wiki).await;
    assert_eq!(differences(admin, &settings).await, json!(["ops", "wiki"]));
    apply(admin, &settings).await;
    assert_eq!(test_both(admin).await, "ok");
    assert_eq!([hook.calls().len(), other_hook.calls().len()], [2, 0]);

    std::fs::write(dir.path().join("hook"), other_hook.url()).unwrap();
    std::fs::write(dir.path().join("token"), "second-token-value").unwrap();
    require_token(&server, "second-token-value");
    wait_until(async || test_both(admin).await == "ok" && !other_hook.calls().is_empty()).await;
    assert_eq!(differences(admin, &settings).await, json!([]));
}

#[tokio::test]
async fn only_a_root_admin_uses_a_named_secret_and_a_diff_does_not_read_it() {
    let server = McpServer::start(Generation::Modern).await;
    let dir = tempfile::tempdir().unwrap();
    let app = start(dir.path(), &[("token", TOKEN)]).await;
    let root = &app.client;
    let url = format!("{}?key=right", server.url());
    admin_ok(
        root,
        Method::POST,
        "/mcp-servers",
        json!({ "name": "a", "url": url, "disabled": true, "skip_test": true }),
    )
    .await;
    let client = async |role: &str| {
        admin_ok(root, Method::POST, "/users", json!({ "name": role, "role": role })).await;
        let key = root.create_key(&json!({ "name": role, "user": role, "scopes": ["admin"] })).await.unwrap();
        GatewayClient::new(&app.gateway.base_url(), "", &key)
    };
    // Reading the secret would now fail with status 400.
    std::fs::remove_file(dir.path().join("token")).unwrap();
    let admin = client("gateway_admin").await;
    for (method, path, body) in [
        (Method::PATCH, "/mcp-servers/a", json!({ "headers": { "x-key": "secret:token" } })),
        (Method::PATCH, "/mcp-servers/a", json!({ "url": "secret:token" })),
        (Method::POST, "/mcp-servers", json!({ "name": "b", "url": "secret:token" })),
        (Method::PUT, "/alert-destinations/b", json!({ "type": "slack", "url": "secret:token" })),
    ] {
        assert_eq!(admin.admin(method.clone(), path, Some(&body)).await.unwrap().0, 403, "{body}");
        let (status, error) = root.admin(method, path, Some(&body)).await.unwrap();
        assert!(status == 400 && error.to_string().contains("Cannot read `secret:token`"), "{error}");
    }
    let mixed = json!({ "type": "webhook", "url": server.url(), "signing_secret": "secret:token" });
    let (_, error) = root.admin(Method::PUT, "/alert-destinations/b", Some(&mixed)).await.unwrap();
    assert!(error.to_string().contains("must be `secret:NAME`"), "{error}");

    let auditor = client("auditor").await;
    let eu = "https://events.eu.pagerduty.com/v2/enqueue";
    for (section, entry, problem) in [
        ("alert_destinations", json!({ "type": "slack", "url": "secret:token" }), ""),
        ("alert_destinations", json!({ "type": "pagerduty", "url": eu, "routing_key": "secret:token" }), ""),
        ("alert_destinations", json!({ "type": "slack", "url": "secret:absent" }), "is not defined"),
        ("alert_destinations", json!({ "type": "slack", "url": server.url() }), "is a secret"),
        ("alert_destinations", json!({ "type": "slack", "routing_key": "secret:token" }), "applies only to"),
        ("mcp_servers", json!({ "url": "secret:token" }), ""),
        ("mcp_servers", json!({ "url": server.url(), "headers": { "x-key": "secret:token" } }), ""),
        ("mcp_servers", json!({ "url": "secret:absent" }), "is not defined"),
        ("mcp_servers", json!({ "url": server.url(), "headers": { "x-key": "literal" } }), "is a secret"),
        ("mcp_servers", json!({ "url": url }), "are secrets"),
    ] {
        let (status, response) = diff(&auditor, &json!({ "format": 2, section: { "a": entry } })).await;
        let expected = if problem.is_empty() { 200 } else { 400 };
        assert!(status == expected && response.to_string().contains(problem), "{entry}: {status} {response}");
    }
    assert!(server.requests().is_empty());
}
