//! Invitations and budget requests across renames, deletions, exports, restores and a database outage.

use super::{COST, column, export, restore_from_backup, start, start_with, wait_for_value};
use crate::access::company::{Caller, Company, employee};
use crate::command::cli_json;
use crate::rig::wait_until;
use serde_json::{Value, json};
use support::PostgresServer;

const REQUEST_BUDGET: &str = "POST /api/v1/me/budget-requests";

fn request_body(scope: &str) -> Value {
    json!({ "scope": scope, "amount_nano_usd": COST, "reason": "Launch" })
}

/// Creates a key of the team red whose budget covers one request.
async fn budgeted_key(root: &Caller, name: &str) -> Caller {
    root.key("POST ~/keys", json!({ "name": name, "team": "red", "budget_nano_usd": COST })).await
}

/// Requests the budget for one more request, and returns the route that approves it.
async fn request_budget(caller: &Caller, scope: &str) -> String {
    let request = caller.send_ok(REQUEST_BUDGET, request_body(scope)).await;
    format!("POST ~/budget-requests/{}/approve", request["id"].as_str().unwrap())
}

/// Invites a user to the team red with the budget for one request, and returns the route that shows the invitation.
async fn invite(company: &Company, name: &str) -> String {
    let settings = json!({ "team": "red", "budget_nano_usd": COST });
    format!("GET /api/v1/invitations/{}", company.root.invite(&format!("{name}@example.com"), settings).await)
}

#[tokio::test]
async fn an_invited_user_has_the_invitations_budget_and_the_teams_regions() {
    let company = start().await;
    company.root.send_ok("PATCH ~/teams/red", json!({ "regions": ["eu"] })).await;
    invite(&company, "ann").await;
    let ann = company.sign_in_with(&employee("ann", &["red"])).await;
    assert_eq!([ann.chat("us", &[]).await, ann.chat("eu", &[]).await, ann.chat("eu", &[]).await], [403, 200, 429]);
}

#[tokio::test]
async fn invitations_and_budget_requests_follow_renames_and_deletions() {
    let company = start().await;
    let root = &company.root;
    let [kept, forgotten] = [invite(&company, "ann").await, invite(&company, "bo").await];
    let approve = request_budget(&budgeted_key(root, "app").await, "key:app").await;
    let approve_revoked = request_budget(&budgeted_key(root, "old").await, "key:old").await;
    root.send_ok("PATCH ~/keys/app", json!({ "name": "renamed" })).await;
    budgeted_key(root, "app").await;
    root.send_ok("PATCH ~/teams/red", json!({ "name": "green" })).await;
    root.send_ok("DELETE ~/keys/old", Value::Null).await;
    root.send_ok("POST ~/users/bo@example.com/forget", Value::Null).await;

    assert_eq!(root.send_ok(&kept, Value::Null).await["team"], "green");
    assert_eq!(root.status(&forgotten).await, 404);
    assert!(column(&root.get("~/budget-requests").await["requests"], "name").contains(&"renamed".to_owned()));
    root.send_ok(&approve, Value::Null).await;
    wait_for_value(root, "~/quotas/key:renamed", "/quotas/0/limit", json!(2 * COST)).await;
    wait_for_value(root, "~/quotas/key:app", "/quotas/0/limit", json!(COST)).await;
    assert_eq!(root.status(&approve_revoked).await, 409);
    assert_eq!(root.status(&approve_revoked.replace("/approve", "/decline")).await, 200);
    root.send_ok("DELETE ~/keys/renamed", Value::Null).await;
    assert_eq!(root.status(&approve).await, 200, "an approval can be repeated after its key is revoked");
}

#[tokio::test]
async fn an_apply_keeps_links_and_requests_and_a_restore_keeps_only_the_requests() {
    let mut company = start().await;
    let link = invite(&company, "ann").await;
    let key = budgeted_key(&company.root, "app").await;
    company.root.send_ok(&request_budget(&key, "key:app").await, Value::Null).await;
    let pending = request_budget(&key, "key:app").await;
    let file = export(&company).await;
    cli_json(&company.app.gateway, &["config", "apply", "--prune", &file]).await;
    assert_eq!(company.root.status(&link).await, 200);
    assert_eq!(column(&company.root.get("~/budget-requests").await["requests"], "status"), ["approved", "pending"]);

    restore_from_backup(&mut company).await;
    let root = &company.root;
    wait_for_value(root, "~/quotas/key:app", "/quotas/0/limit", json!(2 * COST)).await;
    assert_eq!([root.status(&link).await, root.status(&pending).await], [404, 200]);
    wait_for_value(root, "~/quotas/key:app", "/quotas/0/limit", json!(3 * COST)).await;
    wait_for_value(root, "~/quotas/user:ann@example.com", "/quotas/0/limit", json!(COST)).await;
}

#[tokio::test]
async fn invitations_and_approvals_fail_during_a_database_outage_and_work_afterward() {
    let mut postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let company = start_with(|app| app.set("identity.database_url", url)).await;
    let root = &company.root;
    let link = invite(&company, "ann").await;
    let key = budgeted_key(root, "app").await;
    assert_eq!(key.chat("small", &[]).await, 200);
    let approve = request_budget(&key, "key:app").await;

    postgres.kill().unwrap();
    wait_until(async || root.get("~/doctor").await.to_string().contains("database_down")).await;
    assert_eq!([root.status(&link).await, root.status(&approve).await, key.chat("small", &[]).await], [503, 503, 429]);
    postgres.restart().unwrap();
    wait_until(async || root.status(&approve).await == 200).await;
    assert_eq!([root.status(&link).await, key.chat("small", &[]).await, key.chat("small", &[]).await], [200, 200, 429]);
}

#[tokio::test]
async fn oversized_invitations_and_budget_requests_are_rejected() {
    let company = start().await;
    let root = &company.root;
    let many: Vec<String> = (0..1_001).map(|number| format!("dev{number}@example.com")).collect();
    for users in [many, vec![format!("{}@example.com", "x".repeat(5_000))]] {
        assert_eq!(root.send("POST ~/invitations", &json!({ "users": users, "team": "red" }), &[]).await.status, 400);
    }
    let key = budgeted_key(root, "app").await;
    for (field, value) in [("reason", json!("x".repeat(501))), ("amount_nano_usd", json!(u64::MAX))] {
        let mut body = request_body("key:app");
        body[field] = value;
        key.expect_rejection(REQUEST_BUDGET, body, 400, field).await;
    }
    assert_eq!(root.get("~/users").await["users"], json!([]));
    assert_eq!(root.get("~/budget-requests").await["requests"], json!([]));
}
