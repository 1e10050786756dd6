//! A team lead or a narrow key cannot reach what a user does or holds outside the team.

use super::company::Company;
use crate::mcp::setup::{add_server, grant};
use crate::rig::{usage_rows, wait_until};
use serde_json::{Value, json};
use support::mcp::Generation;

#[tokio::test]
async fn a_narrow_key_shows_nothing_of_its_users_other_team() {
    let company = Company::start().await;
    let lea = company.sign_in("lea", &["red", "leads"]).await;
    let max = company.sign_in("max", &["red", "blue"]).await;
    let in_red = lea.key("POST ~/keys", json!({ "name": "from-lea", "user": "max" })).await;
    assert_eq!(max.chat("small", &[("x-tokligence-team", "blue")]).await, 200);
    usage_rows(&company.root.0, 1).await;
    wait_until(async || max.status("GET /api/v1/me/why").await == 200).await;
    assert_eq!(max.get("/me").await["used"]["models"][0]["calls"], 1);
    assert_eq!(in_red.status("GET /api/v1/me/why").await, 404);
    assert_eq!(in_red.get("/me").await["used"]["models"], json!([]));

    assert_eq!(in_red.chat("small", &[]).await, 200);
    usage_rows(&company.root.0, 2).await;
    wait_until(async || in_red.status("GET /api/v1/me/why").await == 200).await;
    assert_eq!(in_red.get("/me").await["used"]["models"][0]["calls"], 1);
}

#[tokio::test]
async fn a_lead_cannot_change_who_signs_in_as_a_user_with_an_mcp_grant() {
    let company = Company::start().await;
    let root = &company.root;
    let lea = company.sign_in("lea", &["red", "leads"]).await;
    let _server = add_server(&root.0, "wiki", Generation::Modern, json!({})).await;
    root.send_ok("PUT ~/profiles/vip", json!({ "rpm": 600 })).await;
    for (name, subject) in [("zed", "user:zed"), ("zoe", "profile:vip")] {
        let route = format!("PATCH ~/users/{name}");
        let address = |number: u8| json!({ "email": format!("{name}{number}@example.com") });
        lea.send_ok("POST ~/users", json!({ "name": name, "team": "red" })).await;
        root.send_ok(&route, json!({ "profile": "vip" })).await;
        lea.send_ok(&route, address(1)).await;
        grant(&root.0, "wiki", subject, &["echo"]).await;
        lea.expect_rejection(&route, address(2), 403, "access to MCP tools").await;
        root.send_ok(&route, address(2)).await;
    }
}

#[tokio::test]
async fn only_a_session_changes_a_personal_token() {
    let company = Company::start().await;
    let root = &company.root;
    let max = company.sign_in("max", &["red"]).await;
    let _server = add_server(&root.0, "wiki", Generation::Modern, json!({ "personal_token": {} })).await;
    grant(&root.0, "wiki", "team:red", &["echo"]).await;
    let key = root.key("POST ~/keys", json!({ "name": "agent", "user": "max", "scopes": ["chat", "own"] })).await;
    let program = root.with_tokens(&max.device_login().await);
    for (method, body) in [("PUT", json!({ "token": "t" })), ("DELETE", Value::Null)] {
        let route = format!("{method} /api/v1/me/mcp-servers/wiki/token");
        for caller in [&key, &program] {
            caller.expect_rejection(&route, body.clone(), 403, "instead of an API key").await;
        }
        max.send_ok(&route, body).await;
    }
}

#[tokio::test]
async fn a_member_who_fills_the_store_with_many_keys_evicts_no_other_teams_conversations() {
    let company = Company::start_with("", |app| app.set("responses.max_total_mb", 2)).await;
    let root = &company.root;
    let create = async |name: String, team: &str, bytes: usize| {
        let key = root.key("POST ~/keys", json!({ "name": name, "team": team })).await;
        let items = json!({ "items": [{ "role": "user", "content": "x".repeat(bytes) }] });
        let id = key.send_ok("POST /v1/conversations", items).await["id"].as_str().unwrap().to_owned();
        (key, format!("GET /v1/conversations/{id}"))
    };
    // This is both the oldest and the largest key.
    let (blue, kept) = create("blue".to_owned(), "blue", 150_000).await;
    for number in 0..25 {
        let (red, newest) = create(format!("red-{number}"), "red", 100_000).await;
        assert_eq!(red.status(&newest).await, 200);
        root.send_ok(&format!("DELETE ~/keys/red-{number}"), Value::Null).await;
    }
    assert_eq!(blue.status(&kept).await, 200);
}
