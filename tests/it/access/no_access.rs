//! A caller whom nothing limits gets no access: a user without a team, and a request without an end user.

use super::company::{Company, employee, without_sso};
use crate::mcp::setup::{McpClient, grant, register};
use crate::rig::{sized_body, wait_until};
use serde_json::{Value, json};
use support::mcp::{Generation, McpServer};

#[tokio::test]
async fn a_user_without_a_team_signs_in_but_calls_nothing_until_a_team_profile_or_hard_budget_applies() {
    let company = Company::start_with("domains = ['example.com']", |app| app).await;
    let root = &company.root;
    root.send_ok("PUT ~/profiles/guest", json!({ "rpm": 6_000 })).await;
    let session = company.sign_in("ann", &[]).await;
    let token = company.token(&employee("ann", &[]));
    let program = root.with_tokens(&session.device_login().await);
    let body = sized_body("small", "x", 30);
    for caller in [&session, &token, &program] {
        for route in ["POST /v1/chat/completions", "POST /v1/messages", "POST /v1/batches"] {
            caller.expect_rejection(route, body.clone(), 403, "Ask a gateway admin").await;
        }
        caller.expect_rejection("GET /v1/models", Value::Null, 403, "no_access").await;
    }
    let list_tools = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/list" });
    token.expect_rejection("POST /mcp", list_tools, 403, "Ask a gateway admin").await;
    let me = session.get("/me").await;
    assert!(me["no_access"].is_string() && me["models"] == json!([]), "{me}");
    assert_eq!(root.get("~/users/ann").await["effective"]["can_make_requests"], false);
    assert_eq!(
        root.key("POST ~/keys", json!({ "name": "granted", "user": "ann" })).await.chat("small", &[]).await,
        200
    );

    for (change, status) in [
        (json!({ "team": "red" }), 200),
        (json!({ "team": null }), 403),
        (json!({ "profile": "guest" }), 200),
        (json!({ "profile": null }), 403),
        (json!({ "budget_usd": 5 }), 200),
        (json!({ "soft_quotas": ["budget_nano_usd"] }), 403),
    ] {
        root.send_ok("PATCH ~/users/ann", change.clone()).await;
        for caller in [&session, &token, &program] {
            assert_eq!(caller.chat("small", &[]).await, status, "{change}");
        }
    }
}

#[tokio::test]
async fn an_invitation_needs_a_team_or_a_profile_and_defaults_to_the_only_team() {
    let (_app, root) = without_sso(|app| app).await;
    for role in ["gateway_user", "team_lead"] {
        let body = json!({ "users": ["ann@example.com"], "role": role });
        root.expect_rejection("POST ~/invitations", body, 400, "need a team or a limit profile").await;
    }
    root.send_ok("PUT ~/profiles/guest", json!({ "rpm": 60 })).await;
    assert_eq!(root.onboard("ann@example.com", json!({ "profile": "guest" })).await.chat("small", &[]).await, 200);

    root.send_ok("DELETE ~/teams/blue", Value::Null).await;
    assert_eq!(root.onboard("bo@example.com", json!({})).await.get("/me").await["team"], "red");
    let auditor = root.onboard("aud@example.com", json!({ "role": "auditor" })).await;
    assert_eq!([auditor.status("GET ~/audit").await, auditor.chat("small", &[]).await], [200, 403]);
}

#[tokio::test]
async fn requests_without_an_end_user_share_the_limits_of_one_and_get_no_tools_from_its_profile() {
    let (_app, root) = without_sso(|app| app).await;
    root.send_ok("PUT ~/profiles/chat", json!({ "requests_per_day": 2 })).await;
    let server = McpServer::start(Generation::Modern).await;
    register(&root.0, "wiki", &server, json!({})).await;
    grant(&root.0, "wiki", "profile:chat", &[]).await;
    let mut named = sized_body("small", "x", 30);
    named["user"] = "ann".into();
    for source in ["x-person", "user"] {
        let settings = json!({ "name": source, "people_by": source, "people_profile": "chat" });
        let key = root.key("POST ~/keys", settings).await;
        let blank = [("x-person", " ")];
        assert_eq!([key.chat("small", &[]).await, key.chat("small", &blank).await], [200, 200], "{source}");
        assert_eq!([key.chat("small", &[]).await, key.chat("small", &blank).await], [429, 429], "{source}");
        assert_eq!(McpClient::modern(&key.0, "/mcp").tools().await, Vec::<String>::new());

        let shared = format!("PATCH ~/users/unidentified%20({source})");
        root.send_ok(&shared, json!({ "suspended": true })).await;
        wait_until(async || key.chat("small", &[]).await == 403).await;
        assert_eq!(key.send("POST /mcp", &json!({}), &[]).await.status, 403);
        assert_eq!(key.send("POST /v1/chat/completions", &named, &[("x-person", "ann")]).await.status, 200);
    }
}
