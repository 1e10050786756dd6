//! Grants and personal tokens through renames, deletions, delegation, a database outage and a restore.

use super::setup::{McpClient, add_server, admin_ok, grant, session};
use crate::command::{cli_json, output_text, run};
use crate::rig::{GATEWAYD, app, client_with, wait_until};
use crate::stores::Stores;
use reqwest::Method;
use serde_json::{Value, json};
use support::mcp::{Generation, McpServer};
use support::{GatewayBuilder, GatewayClient, TestApp};

const TOKEN_PATH: &str = "/api/v1/me/mcp-servers/wiki/token";

async fn tools(client: &GatewayClient) -> Vec<String> {
    McpClient::modern(client, "/mcp").tools().await
}

async fn send(client: &GatewayClient, method: Method, path: &str, body: Value) -> (u16, Value) {
    let reply = client.send(client.request(method, path).json(&body)).await.unwrap();
    (reply.status, reply.json())
}

async fn show(admin: &GatewayClient) -> Value {
    admin_ok(admin, Method::GET, "/mcp-servers/wiki", Value::Null).await
}

async fn subjects(admin: &GatewayClient) -> Vec<Value> {
    show(admin).await["grants"].as_array().unwrap().iter().map(|grant| grant["subject"].clone()).collect()
}

#[tokio::test]
async fn grants_follow_renames_and_never_pass_to_a_new_object_with_an_old_name() {
    let app = app().start().await.unwrap();
    let admin = &app.client;
    let _server = add_server(admin, "wiki", Generation::Modern, json!({})).await;
    admin_ok(admin, Method::PUT, "/profiles/power", json!({ "rpm": 6_000 })).await;
    admin_ok(admin, Method::POST, "/teams", json!({ "name": "red" })).await;
    admin_ok(admin, Method::POST, "/users", json!({ "name": "ann", "team": "red", "profile": "power" })).await;
    let ann = client_with(&app, json!({ "name": "anns", "user": "ann" })).await;
    assert_eq!(tools(&ann).await, [""; 0]);
    for (subject, tool) in
        [("team:red", "echo"), ("user:ann", "search"), ("key:anns", "fail"), ("profile:power", "wait")]
    {
        grant(admin, "wiki", subject, &[tool]).await;
    }
    // The key is cached without its user's profile until the node learns of the profile's first grant.
    let all = ["wiki__echo", "wiki__fail", "wiki__search", "wiki__wait"];
    wait_until(async || tools(&ann).await == all).await;
    check_team_lead(&app).await;

    admin_ok(admin, Method::PATCH, "/teams/red", json!({ "name": "crimson" })).await;
    admin_ok(admin, Method::POST, "/teams", json!({ "name": "red" })).await;
    assert_eq!(subjects(admin).await, ["key:anns", "profile:power", "team:crimson", "user:ann"]);
    assert_eq!(tools(&ann).await, all);
    assert_eq!(tools(&client_with(&app, json!({ "name": "new", "team": "red" })).await).await, [""; 0]);
    admin_ok(admin, Method::POST, "/mcp-servers/wiki/revoke", json!({ "subject": "user:ann" })).await;
    admin_ok(admin, Method::PATCH, "/users/ann", json!({ "profile": null })).await;
    wait_until(async || tools(&ann).await == all[..2]).await;

    let deleted = admin_ok(admin, Method::DELETE, "/teams/crimson", Value::Null).await;
    assert!(deleted["notes"].to_string().contains("the grant for MCP server"), "{deleted}");
    admin_ok(admin, Method::DELETE, "/profiles/power", Value::Null).await;
    admin_ok(admin, Method::PUT, "/profiles/power", json!({ "rpm": 6_000 })).await;
    admin_ok(admin, Method::POST, "/teams", json!({ "name": "crimson", "profile": "power" })).await;
    assert_eq!(tools(&client_with(&app, json!({ "name": "heir", "team": "crimson" })).await).await, [""; 0]);
    assert_eq!(subjects(admin).await, ["key:anns"], "a member's key outlives the team");
}

/// A team lead gets the team's tools, but not the grants of a member, a member's key or a profile.
async fn check_team_lead(app: &TestApp) {
    admin_ok(&app.client, Method::POST, "/users", json!({ "name": "lea", "team": "red", "role": "team_lead" })).await;
    let lead = client_with(app, json!({ "name": "leas", "user": "lea", "scopes": ["admin"] })).await;
    for (path, body) in [
        ("keys", json!({ "name": "k", "profile": "power" })),
        ("keys", json!({ "name": "k", "people_by": "user", "people_profile": "power" })),
        ("users", json!({ "name": "u", "profile": "power" })),
        ("keys", json!({ "name": "k", "profile": "power " })),
        ("keys", json!({ "name": "k", "people_by": "user", "people_profile": " power" })),
        ("users", json!({ "name": "u", "profile": "power " })),
        ("keys/anns/rotate", json!({})),
    ] {
        let (status, reply) = send(&lead, Method::POST, &format!("/api/v1/admin/{path}"), body).await;
        assert!(status == 403 && reply.to_string().contains("MCP tools"), "{path}: {status} {reply}");
    }
    let (_, key) = send(&lead, Method::POST, "/api/v1/admin/keys", json!({ "name": "k", "user": "ann" })).await;
    let issued = lead.with_key(key["key"].as_str().unwrap());
    assert_eq!(tools(&issued).await, ["wiki__echo"]);
    assert_eq!(send(&issued, Method::PUT, TOKEN_PATH, json!({ "token": "t" })).await.0, 403);

    // The lead still knows the secret after an admin's update, and during the overlap of a rotation.
    admin_ok(&app.client, Method::PATCH, "/keys/k", json!({ "team": "red", "user": "ann" })).await;
    for (overlap_s, expected) in [(60, &["wiki__echo"][..]), (0, &["wiki__echo", "wiki__search", "wiki__wait"])] {
        let key = admin_ok(&app.client, Method::POST, "/keys/k/rotate", json!({ "overlap_s": overlap_s })).await;
        assert_eq!(tools(&lead.with_key(key["key"].as_str().unwrap())).await, expected);
    }
}

/// Adds a server with personal tokens, and returns a client of a user who has access through a profile and a token.
async fn add_token_user(app: &TestApp) -> (McpServer, GatewayClient) {
    let admin = &app.client;
    let settings = json!({ "personal_token": {}, "headers": { "x-shared": "shared" } });
    let server = add_server(admin, "wiki", Generation::Modern, settings).await;
    admin_ok(admin, Method::PUT, "/profiles/dev", json!({ "budget_usd": 5 })).await;
    grant(admin, "wiki", "profile:dev", &[]).await;
    admin_ok(admin, Method::POST, "/users", json!({ "name": "ann", "profile": "dev" })).await;
    let ann = client_with(app, json!({ "name": "anns", "user": "ann" })).await;
    let signed_in = session(admin, "ann").await;
    let (status, own) = send(&signed_in, Method::PUT, TOKEN_PATH, json!({ "token": "Bearer anns-token" })).await;
    assert_eq!((status, &own["token_status"], &own["notes"]), (200, &json!("stored"), &json!([])));
    (server, ann)
}

async fn assert_calls_as_ann(client: &GatewayClient, server: &McpServer) {
    let reply = McpClient::modern(client, "/mcp").call("wiki__echo", json!({ "text": "hello" })).await;
    assert_eq!(reply.text(), "hello");
    let call = server.calls().pop().unwrap();
    assert_eq!([call.header("authorization"), call.header("x-shared")], [Some("Bearer anns-token"), Some("shared")]);
}

#[tokio::test]
async fn grants_and_tokens_work_on_a_node_that_starts_while_the_database_is_down() {
    let mut stores = Stores::start();
    let mut app = stores.app().start().await.unwrap();
    let (server, ann) = add_token_user(&app).await;
    assert_calls_as_ann(&ann, &server).await;
    wait_until(async || stores.redis.key_count().unwrap() > 0).await;
    stores.postgres.kill().unwrap();
    app.restart().await.unwrap();
    assert_calls_as_ann(&app.client.with_key(ann.key()), &server).await;
}

#[tokio::test]
async fn a_key_from_an_earlier_release_acts_as_its_user_only_after_a_rotation() {
    let stores = Stores::start();
    let app = stores.app().start().await.unwrap();
    let (server, _) = add_token_user(&app).await;
    let old = client_with(&app, json!({ "name": "old", "user": "ann" })).await;
    let downgrade = "UPDATE api_keys SET creator_role = NULL, secret_private = NULL WHERE name = 'old'";
    stores.postgres.sql("gateway", downgrade).unwrap();
    // An update makes the node reload the key.
    admin_ok(&app.client, Method::PATCH, "/keys/old", json!({ "rpm": 6_000 })).await;
    McpClient::modern(&old, "/mcp").call("wiki__echo", json!({})).await.assert_error("--overlap 0s");
    let key = admin_ok(&app.client, Method::POST, "/keys/old/rotate", json!({ "overlap_s": 0 })).await;
    assert_calls_as_ann(&old.with_key(key["key"].as_str().unwrap()), &server).await;
}

#[tokio::test]
async fn a_personal_token_survives_a_restore_and_is_deleted_with_its_user() {
    let mut app = app().set("seal.key", "a key that is long enough for the test").start().await.unwrap();
    let (server, ann) = add_token_user(&app).await;
    admin_ok(&app.client, Method::POST, "/users", json!({ "name": "bob" })).await;
    let bob = session(&app.client, "bob").await;
    for (client, status) in [(&bob, 404), (&app.client, 403)] {
        assert_eq!(send(client, Method::PUT, TOKEN_PATH, json!({ "token": "t" })).await.0, status);
    }
    let dir = tempfile::tempdir().unwrap();
    let [backup, data, database, config_file] =
        ["backup", "data", "identity.db", "node.toml"].map(|name| dir.path().join(name).display().to_string());
    cli_json(&app.gateway, &["cluster", "backup", &backup]).await;
    app.gateway.kill9().await.unwrap();
    let config = app.gateway.config().unwrap().clone().set("node.data_dir", data.as_str());
    let config = config.set("identity.database_url", format!("sqlite:{database}"));
    std::fs::write(&config_file, config.to_toml()).unwrap();
    let output = run(&["cluster", "restore", &backup, "--config", &config_file]).await;
    assert!(output.status.success(), "{}", output_text(&output));
    let node = GatewayBuilder::serve(GATEWAYD, &data, config).start().await.unwrap();
    let ann = GatewayClient::new(&node.base_url(), ann.key(), &node.admin_key().unwrap());
    assert_calls_as_ann(&ann, &server).await;

    grant(&ann, "wiki", "user:ann", &["echo"]).await;
    std::fs::write(&backup, "anns-new-token\n").unwrap();
    let signed_in = session(&ann, "ann").await;
    for (args, status) in [(&["delete", "wiki"][..], "missing"), (&["set", "wiki", "--token-file", &backup], "stored")]
    {
        let args = [&["mcp", "token"], args, &["--api-key", signed_in.key()]].concat();
        assert_eq!(cli_json(&node, &args).await["token_status"], status);
    }
    admin_ok(&ann, Method::DELETE, "/users/ann", Value::Null).await;
    assert_eq!((show(&ann).await["token_count"].clone(), subjects(&ann).await), (json!(0), vec![json!("profile:dev")]));
    cli_json(&node, &["user", "forget", "ann", "--yes"]).await;
    let audit = admin_ok(&ann, Method::GET, "/audit", Value::Null).await.to_string();
    assert!(audit.contains("mcp_server.set_token") && !audit.contains("anns") && !audit.contains(":ann"), "{audit}");
}
