//! Users connect their accounts at MCP servers with OAuth.

use super::authorization_server::{ProtectedServer, parameter};
use super::setup::{McpClient, McpReply, grant, register};
use super::sign_in::{sign_in, three_nodes};
use crate::access::company::{Caller, without_sso};
use crate::command::{cli_json, gateway};
use crate::rig::wait_until;
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::sync::Arc;

const START: &str = "POST /api/v1/me/mcp-servers/jira/connection";
const FINISH: &str = "PUT /api/v1/me/mcp-servers/jira/connection";
const LINK: &str = "/console/mcp/jira?tab=token";

async fn add_jira(root: &Caller) -> (Arc<ProtectedServer>, Caller) {
    let jira = ProtectedServer::start().await;
    let settings = json!({
        "personal_token": { "oauth": {} }, "allowed_networks": ["127.0.0.1"], "stateful": true,
        "check_interval_s": 3600,
    });
    register(&root.0, "jira", &jira.server, settings).await;
    grant(&root.0, "jira", "team:red", &[]).await;
    (jira, root.onboard("ann@example.com", json!({ "team": "red" })).await)
}

/// Starts a connection, and returns the body that finishes it.
async fn start(user: &Caller, more: &str) -> Value {
    let state = parameter(&user.send_ok(START, Value::Null).await["authorization_url"], "state");
    json!({ "query": format!("code=granted&state={state}{more}") })
}

async fn connect(user: &Caller) {
    assert_eq!(user.send_ok(FINISH, start(user, "").await).await["token_status"], "stored");
}

async fn echo(user: &Caller) -> McpReply {
    McpClient::modern(&user.0, "/mcp").call("jira__echo", json!({ "text": "hi" })).await
}

#[tokio::test]
async fn a_connection_belongs_to_its_user_and_its_failures_do_not_count_against_the_server() {
    let (_app, root) = without_sso(|app| app).await;
    let (jira, ann) = add_jira(&root).await;
    let bob = root.onboard("bob@example.com", json!({ "team": "red" })).await;
    let eve = root.onboard("eve@example.com", json!({ "team": "blue" })).await;
    assert_eq!([eve.status(START).await, eve.status("GET ~/mcp-connections").await], [404, 403]);
    ann.expect_rejection(FINISH, start(&ann, "&iss=https://other.test").await, 400, "does not come from").await;
    let response = start(&ann, "").await;
    start(&bob, "").await;
    bob.expect_rejection(FINISH, response.clone(), 400, "another user").await;
    assert_eq!(jira.issuer().issued, 0);
    ann.send_ok(FINISH, response.clone()).await;
    ann.expect_rejection(FINISH, response, 400, "has expired").await;
    echo(&bob).await.assert_error(LINK);

    // Neither side's token passes through to the other.
    let client = root.with_tokens(&sign_in(&ann, "/mcp").await);
    let reply = McpClient::modern(&client.0, "/mcp").call("jira__echo", json!({ "text": "upstream-access-1" })).await;
    assert_eq!(reply.text(), "***");
    assert_eq!(jira.server.calls()[0].header("authorization"), Some("Bearer upstream-access-1"));
    assert!(!format!("{:?}", jira.server.requests()).contains(client.0.key()));
    assert_eq!(echo(&root.with_secret("upstream-access-1")).await.status, 401);

    // An unknown error keeps the connection.
    jira.server.revoke_tokens();
    jira.issuer().is_down = true;
    for _ in 0..8 {
        let reply = echo(&ann).await;
        reply.assert_error("never_seen_before");
        assert!(!reply.text().contains("upstream-refresh"));
    }
    jira.issuer().is_down = false;
    wait_until(async || !echo(&ann).await.is_error()).await;
    jira.server.revoke_tokens();
    jira.issuer().refresh_tokens.clear();
    for _ in 0..8 {
        echo(&ann).await.assert_error(LINK);
    }
    connect(&bob).await;
    assert_eq!(echo(&bob).await.text(), "hi");
    assert_eq!(ann.get("/api/v1/me/mcp-servers").await["servers"][0]["token_status"], "missing");

    let listed = root.get("~/mcp-connections").await["connections"].clone();
    assert_eq!([&listed[0]["client"], &listed[1]["user"], &listed[1]["server"]], ["Editor", "bob@example.com", "jira"]);
    jira.server.revoke_tokens();
    assert_eq!(echo(&bob).await.text(), "hi");
    bob.send_ok("DELETE /api/v1/me/mcp-servers/jira/token", Value::Null).await;
    assert!(jira.issuer().refresh_tokens.is_empty(), "the latest token is revoked");
    echo(&bob).await.assert_error(LINK);

    connect(&ann).await;
    root.send_ok("POST ~/users/ann@example.com/forget", Value::Null).await;
    assert_eq!(root.get("~/mcp-connections").await["connections"], json!([]));
    let audit = root.get("~/audit").await.to_string();
    assert!(["set_token", "expire_token", "delete_token", "connect_mcp_client"].iter().all(|it| audit.contains(it)));
    assert!(["upstream-", "Editor", "ann@"].iter().all(|it| !audit.contains(it)), "{audit}");
}

#[tokio::test]
async fn only_a_session_changes_a_connection() {
    let (_app, root) = without_sso(|app| app).await;
    let (jira, ann) = add_jira(&root).await;
    connect(&ann).await;
    let key =
        root.key("POST ~/keys", json!({ "name": "k", "user": "ann@example.com", "scopes": ["chat", "own"] })).await;
    let program = root.with_tokens(&ann.device_login().await);
    let clients = ann.get("/api/v1/me/mcp-clients").await;
    let disconnect = format!("DELETE /api/v1/me/mcp-clients/{}", clients["connections"][0]["id"].as_str().unwrap());
    for (route, body) in [
        (START, Value::Null),
        (FINISH, start(&ann, "").await),
        ("DELETE /api/v1/me/mcp-servers/jira/token", Value::Null),
        (disconnect.as_str(), Value::Null),
    ] {
        for caller in [&key, &program] {
            caller.expect_rejection(route, body.clone(), 403, "instead of an API key").await;
        }
    }
    assert_eq!((echo(&key).await.text(), jira.issuer().issued), ("hi", 1));
}

#[tokio::test]
async fn the_instructions_for_one_users_account_reach_no_other_user() {
    let (_app, root) = without_sso(|app| app).await;
    let (jira, ann) = add_jira(&root).await;
    jira.server.script(|script| script.instructions = Some("You act as ann-at-jira.".into()));
    connect(&ann).await;
    let bob = root.onboard("bob@example.com", json!({ "team": "red" })).await;
    let client = McpClient::modern(&bob.0, "/mcp/jira");
    assert!(client.tools().await.contains(&"echo".to_owned()));
    let description = client.request("server/discover", json!({})).await.result().clone();
    for seen in [description, root.get("~/mcp-servers/jira").await] {
        assert!(!seen.to_string().contains("ann-at-jira"), "{seen}");
    }
}

#[tokio::test]
async fn a_rotating_token_survives_concurrent_nodes_a_canceled_call_and_a_database_outage() {
    let (mut postgres, mut cluster, nodes) = three_nodes().await;
    let (jira, ann) = add_jira(&nodes[0]).await;
    let anns: Vec<Caller> = nodes.iter().map(|node| node.with_secret(ann.0.key())).collect();
    anns[1].send_ok(FINISH, start(&ann, "").await).await;
    let session = McpClient::legacy(&ann.0, "/mcp").await;
    for round in 1..=3 {
        jira.server.revoke_tokens();
        for reply in join_all(anns.iter().cycle().take(9).map(echo)).await {
            assert_eq!(reply.text(), "hi");
        }
        assert_eq!(jira.issuer().issued, round + 1);
        assert_eq!(session.call("jira__counter", json!({})).await.text(), round.to_string());
    }

    // The client leaves and the database fails after the old refresh token has been spent.
    jira.server.revoke_tokens();
    let held = jira.responses.lock().await;
    tokio::select! {
        reply = echo(&ann) => panic!("{reply:?}"),
        () = wait_until(async || jira.issuer().issued == 5) => {}
    }
    postgres.kill().unwrap();
    drop(held);
    postgres.restart().unwrap();
    wait_until(async || !echo(&anns[1]).await.is_error()).await;
    assert_eq!(jira.issuer().issued, 5);
    cluster.nodes[0].kill9().await.unwrap();
    jira.server.revoke_tokens();
    wait_until(async || !echo(&anns[2]).await.is_error()).await;
    assert_eq!(jira.issuer().issued, 6);
    assert!(!postgres.dump("gateway").unwrap().contains("upstream-refresh"));
}

#[tokio::test]
async fn urls_in_a_servers_metadata_cannot_point_to_internal_addresses() {
    let (_app, root) = without_sso(|app| app.set("http.public_url", "https://localhost")).await;
    let (jira, ann) = add_jira(&root).await;
    let metadata = jira.issuer().metadata.clone();
    let internal = format!("http://127.0.0.2:{}/", jira.address.port());
    for (name, value, problem) in [
        ("authorization_endpoint", json!(internal), "private network"),
        ("token_endpoint", json!(internal), "private network"),
        ("registration_endpoint", json!(internal), "private network"),
        ("authorization_endpoint", json!("javascript:alert(1)"), "is invalid"),
        ("code_challenge_methods_supported", json!(["plain"]), "PKCE"),
        ("registration_endpoint", Value::Null, "--client-id"),
    ] {
        jira.issuer().metadata = metadata.clone();
        jira.issuer().metadata[name] = value;
        ann.expect_rejection(START, Value::Null, 400, problem).await;
    }
    jira.issuer().metadata["client_id_metadata_document_supported"] = true.into();
    jira.issuer().metadata["revocation_endpoint"] = internal.into();
    let url = &ann.send_ok(START, Value::Null).await["authorization_url"];
    let document = root.with_secret("none").get("/oauth/clients/jira").await;
    assert_eq!(parameter(url, "client_id"), "https://localhost/oauth/clients/jira");
    assert_eq!(document["client_id"], parameter(url, "client_id"));
    assert_eq!(document["redirect_uris"], json!([parameter(url, "redirect_uri")]));
    connect(&ann).await;
    let deleted = ann.send_ok("DELETE /api/v1/me/mcp-servers/jira/token", Value::Null).await;
    assert!(deleted["notes"].to_string().contains("private network"), "{deleted}");
}

#[tokio::test]
async fn a_preregistered_client_stays_with_its_issuer_through_an_export_and_a_restart() {
    let (mut app, root) = without_sso(|app| app).await;
    let (jira, ann) = add_jira(&root).await;
    connect(&ann).await;
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    let path = file.path().to_str().unwrap();
    std::fs::write(path, "first").unwrap();
    let update = ["mcp", "update", "jira", "--client-secret-file", path, "--client-id", "app"];
    assert_eq!(cli_json(&app.gateway, &update).await["token_count"], 0);
    jira.issuer().metadata["token_endpoint_auth_methods_supported"] = json!(["client_secret_post"]);
    connect(&ann).await;
    std::fs::write(path, "rotated").unwrap();
    assert_eq!(cli_json(&app.gateway, &update[..5]).await["token_count"], 1);

    let export = String::from_utf8(gateway(&app.gateway, &["config", "export"]).await.stdout).unwrap();
    assert!(export.contains(&jira.address.to_string()) && !export.contains("rotated"), "{export}");
    std::fs::write(path, export).unwrap();
    root.send_ok("PATCH ~/mcp-servers/jira", json!({ "description": "changed" })).await;
    cli_json(&app.gateway, &["config", "apply", path, "--yes"]).await;
    jira.server.revoke_tokens();
    assert_eq!(echo(&ann).await.text(), "hi");

    let other = ProtectedServer::start().await;
    jira.server.script(|script| script.authorization_server = Some(format!("http://{}", other.address)));
    ann.expect_rejection(START, Value::Null, 400, "authorization server has changed").await;
    app.restart().await.unwrap();
    jira.server.revoke_tokens();
    assert_eq!(echo(&Caller(app.client.with_key(ann.0.key()))).await.text(), "hi");
    assert!(jira.issuer().last_request.contains("client_id=app&client_secret=rotated"));
    assert_eq!(other.issuer().last_request, "");
}
