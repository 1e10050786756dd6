//! A department's invitations and moves: what happens to links, keys and budget requests.

use super::company::{Caller, Company, without_sso};
use crate::circuits::gateway;
use crate::rig::wait_until;
use serde_json::{Value, json};
use support::{PostgresServer, TestApp, TestAppBuilder};

const ANN: &str = "ann@example.com";

/// Puts red and blue below eng, next to the department sales. Returns the admin and the lead of eng.
async fn department(change: impl FnOnce(TestAppBuilder) -> TestAppBuilder) -> (TestApp, Caller, Caller) {
    let (app, root) = without_sso(|app| change(app.pool("large", |pool| pool))).await;
    for team in ["eng", "sales"] {
        root.send_ok("POST ~/teams", json!({ "name": team })).await;
    }
    for team in ["red", "blue"] {
        root.send_ok(&format!("PATCH ~/teams/{team}"), json!({ "parent": "eng" })).await;
    }
    let lead = root.onboard("dora@example.com", json!({ "team": "eng", "role": "team_lead" })).await;
    (app, root, lead)
}

async fn is_valid(caller: &Caller, token: &str) -> bool {
    caller.status(&format!("GET /api/v1/invitations/{token}")).await == 200
}

async fn pending(caller: &Caller) -> Vec<String> {
    let list = caller.get("~/invitations").await;
    list["invitations"].as_array().unwrap().iter().map(|it| it["user"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn keys_and_requests_follow_a_move_within_a_department_and_a_move_beyond_it_names_what_stops() {
    let postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let (_app, root, lead) = department(|app| app.set("identity.database_url", url)).await;
    let user = format!("PATCH ~/users/{ANN}");
    root.send_ok("PATCH ~/teams/blue", json!({ "member_models": ["small"] })).await;
    let blue_lead = root.onboard("bea@example.com", json!({ "team": "blue", "role": "team_lead" })).await;
    let session = lead.onboard(ANN, json!({ "team": "red", "budget_usd": 5 })).await;
    let laptop = session.key("POST /api/v1/me/keys", json!({ "name": "laptop" })).await;
    let program = root.with_tokens(&session.device_login().await);
    let from_lead = lead.key("POST ~/keys", json!({ "name": "from-lead", "user": ANN })).await;
    let keys = [&session, &laptop, &program, &from_lead];
    let more = json!({ "scope": format!("user:{ANN}"), "amount_nano_usd": 1, "reason": "Release" });
    let request = session.send_ok("POST /api/v1/me/budget-requests", more).await;

    let notes = lead.send_ok(&user, json!({ "team": "blue" })).await["notes"].to_string();
    assert!(!notes.contains("stopped"), "{notes}");
    for key in keys {
        assert_eq!([key.chat("small", &[]).await, key.chat("large", &[]).await], [200, 403]);
        assert_eq!(key.get("/me").await["team"], "blue");
    }
    assert_eq!(blue_lead.get("~/budget-requests").await["requests"][0]["id"], request["id"]);
    blue_lead
        .send_ok(&format!("POST ~/budget-requests/{}/approve", request["id"].as_str().unwrap()), Value::Null)
        .await;
    lead.expect_rejection(&user, json!({ "team": "red" }), 403, "allowed models").await;

    let granted = root.key("POST ~/keys", json!({ "name": "granted", "user": ANN, "team": "blue" })).await;
    let bound = root.get(&format!("~/users/{ANN}")).await["effective"]["team_bound_keys"].clone();
    assert_eq!(bound.as_array().unwrap().len(), keys.len(), "{bound}");
    let notes = root.send_ok(&user, json!({ "team": "sales" })).await["notes"].to_string();
    assert!(notes.contains("laptop") && notes.contains("from-lead") && !notes.contains("granted"), "{notes}");
    for key in keys {
        assert_eq!(key.chat("small", &[]).await, 401);
    }
    assert_eq!(granted.get("/me").await["team"], "blue");

    // Back in the department, its lead can repair a key that stayed behind.
    root.send_ok("PATCH ~/teams/blue", json!({ "member_models": [] })).await;
    root.send_ok(&user, json!({ "team": "red" })).await;
    blue_lead.expect_rejection("POST ~/keys/from-lead/rotate", json!({}), 403, "Ask an admin").await;
    lead.send_ok("PATCH ~/keys/from-lead", json!({ "team": "red" })).await;
    assert_eq!(from_lead.chat("small", &[]).await, 200);
}

#[tokio::test]
async fn a_void_link_stays_void_when_the_change_is_undone() {
    let postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let (_app, root, lead) = department(|app| app.set("identity.database_url", url)).await;
    let dora = "users/dora@example.com";
    for (path, field, changed, original) in [
        (dora, "role", json!("gateway_user"), json!("team_lead")),
        (dora, "team", json!("sales"), json!("eng")),
        (dora, "team", Value::Null, json!("eng")),
        (dora, "suspended", json!(true), json!(false)),
        ("teams/red", "parent", json!("sales"), json!("eng")),
        ("users/ann@example.com", "team", json!("sales"), json!("red")),
    ] {
        wait_until(async || lead.status("GET ~/teams/red").await == 200).await;
        let token = lead.invite(ANN, json!({ "team": "red" })).await;
        root.send_ok(&format!("PATCH ~/{path}"), json!({ "tag": "harmless" })).await;
        assert_eq!(pending(&lead).await, [ANN]);
        for value in [changed, original] {
            root.send_ok(&format!("PATCH ~/{path}"), json!({ field: value })).await;
        }
        assert!(!is_valid(&root, &token).await && pending(&root).await.is_empty(), "{path}: {field}");
    }

    let earlier = lead.invite(ANN, json!({})).await;
    let script = json!({ "name": "script", "user": "dora@example.com", "scopes": ["admin"] });
    let from_script = root.key("POST ~/keys", script).await.invite("bo@example.com", json!({})).await;
    root.send_ok("DELETE ~/keys/script", Value::Null).await;
    assert_eq!([is_valid(&root, &earlier).await, is_valid(&root, &from_script).await], [true, false]);

    lead.send_ok(&format!("PATCH ~/users/{ANN}"), json!({ "team": "blue" })).await;
    let session = root.key(&format!("POST /api/v1/invitations/{earlier}"), Value::Null).await;
    assert_eq!(session.get("/me").await["team"], "blue");
}

#[tokio::test]
async fn a_lead_lists_and_cancels_only_the_invitations_of_their_teams() {
    let (_app, root, lead) = department(|app| app).await;
    lead.send_ok("POST ~/users", json!({ "name": "cy", "team": "blue" })).await;
    let tokens = [lead.invite(ANN, json!({ "team": "red" })).await, lead.invite("cy", json!({})).await];
    root.invite("sam@example.com", json!({ "team": "sales" })).await;
    assert_eq!(pending(&lead).await, ["cy", ANN]);
    assert_eq!(lead.status("DELETE ~/invitations/sam@example.com").await, 403);
    let (code, text) = gateway(&root.0, "user invitations").await;
    assert!(code == 0 && text.contains("sam@example.com") && !text.contains("inv_"), "{text}");

    lead.send_ok(&format!("DELETE ~/invitations/{ANN}"), Value::Null).await;
    assert_eq!(gateway(&root.0, "user cancel-invitation cy").await.0, 0);
    assert_eq!([is_valid(&root, &tokens[0]).await, is_valid(&root, &tokens[1]).await], [false, false]);
    assert_eq!(lead.status("DELETE ~/invitations/cy").await, 404);
    for person in [ANN, "cy"] {
        assert_eq!(lead.onboard(person, json!({})).await.chat("small", &[]).await, 200);
    }
}

#[tokio::test]
async fn a_canceled_invitation_gives_no_team_through_sso() {
    let company = Company::start_with("domains = ['example.com']", |app| app).await;
    company.root.invite(ANN, json!({ "team": "red", "role": "team_lead" })).await;
    company.root.send_ok(&format!("DELETE ~/invitations/{ANN}"), Value::Null).await;
    let ann = company.sign_in("ann", &[]).await;
    assert_eq!([ann.status("GET ~/teams/red").await, ann.chat("small", &[]).await], [403, 403]);
}

#[tokio::test]
async fn an_admins_link_revokes_the_keys_from_a_leads_link_and_no_others() {
    let (_app, root, lead) = department(|app| app).await;
    let first = lead.onboard(ANN, json!({ "team": "red" })).await;
    let shared = first.key("POST /api/v1/me/keys", json!({ "name": "shared" })).await;
    let notes = root.send_ok("POST ~/invitations", json!({ "users": [ANN] })).await["notes"].to_string();
    assert!(notes.contains("will be revoked: shared."), "{notes}");
    let own = root.onboard(ANN, json!({})).await.key("POST /api/v1/me/keys", json!({ "name": "own" })).await;
    root.onboard(ANN, json!({})).await;
    wait_until(async || shared.chat("small", &[]).await == 401).await;
    assert_eq!(own.chat("small", &[]).await, 200);
}

#[tokio::test]
async fn a_lead_cannot_lock_out_an_auditor_or_replace_a_user_whom_an_admin_limited() {
    let (_app, root, lead) = department(|app| app).await;
    root.send_ok("POST ~/users", json!({ "name": "aud", "team": "red", "role": "auditor" })).await;
    let narrow = json!({ "allowed_ips": ["10.0.0.1"] });
    lead.expect_rejection("PATCH ~/teams/red", narrow.clone(), 403, "auditor").await;
    lead.send_ok("PATCH ~/teams/blue", narrow).await;

    root.invite(ANN, json!({ "team": "red", "budget_usd": 5 })).await;
    lead.invite("bo@example.com", json!({ "team": "red", "budget_usd": 5 })).await;
    lead.expect_rejection(&format!("DELETE ~/users/{ANN}"), Value::Null, 403, "An admin set limits").await;
    lead.send_ok("DELETE ~/users/bo@example.com", Value::Null).await;
}

#[tokio::test]
async fn revoking_a_key_declines_its_budget_request() {
    let (_app, root) = without_sso(|app| app).await;
    let key = root.key("POST ~/keys", json!({ "name": "app", "team": "red", "budget_usd": 1 })).await;
    let more = json!({ "scope": "key:app", "amount_nano_usd": 1, "reason": "Release" });
    key.send_ok("POST /api/v1/me/budget-requests", more).await;
    root.send_ok("DELETE ~/keys/app", Value::Null).await;
    assert_eq!(root.get("~/budget-requests").await["requests"][0]["status"], "declined");
}
