//! A team lead's changes and moves, which are authorized by their effect on the rules of keys.

use super::company::{Caller, without_sso};
use crate::circuits::gateway;
use serde_json::{Value, json};
use support::TestApp;

/// Puts red and blue below eng, with an admin's key and a user in red. Returns the admin and the lead of eng.
async fn department() -> (TestApp, Caller, Caller) {
    let (app, root) = without_sso(|app| app.pool("large", |pool| pool)).await;
    root.send_ok("POST ~/teams", json!({ "name": "eng" })).await;
    for team in ["red", "blue"] {
        root.send_ok(&format!("PATCH ~/teams/{team}"), json!({ "parent": "eng" })).await;
    }
    root.send_ok("POST ~/users", json!({ "name": "ann", "team": "red" })).await;
    root.send_ok("POST ~/keys", json!({ "name": "app", "team": "red" })).await;
    let lead = root.onboard("dora@example.com", json!({ "team": "eng", "role": "team_lead" })).await;
    (app, root, lead)
}

/// Moves the key and the user to `team`, and back as an admin. Returns the error, which must be the same for both.
async fn try_moves(root: &Caller, lead: &Caller, team: &str) -> Option<String> {
    let mut errors = Vec::new();
    for path in ["keys/app", "users/ann"] {
        let reply = lead.send(&format!("PATCH ~/{path}"), &json!({ "team": team }), &[]).await;
        let is_moved = root.get(&format!("~/{path}")).await["team"] == team;
        assert_eq!(reply.status, if is_moved { 200 } else { 403 }, "{path}: {}", reply.json());
        errors.push(reply.json()["error"]["message"].as_str().map(str::to_owned));
        root.send_ok(&format!("PATCH ~/{path}"), json!({ "team": "red" })).await;
    }
    assert_eq!(errors[0], errors[1]);
    errors.remove(0)
}

#[tokio::test]
async fn a_lead_moves_a_key_or_user_only_to_a_team_that_is_at_least_as_strict() {
    let (_app, root, lead) = department().await;
    root.send_ok("PUT ~/profiles/capped", json!({ "rpm": 600 })).await;
    root.send_ok("PUT ~/aliases/tiny", json!({ "model": "small" })).await;
    assert_eq!(try_moves(&root, &lead, "eng").await, None);
    for (field, strict, stricter, none, rule) in [
        ("regions", json!(["eu"]), json!(["eu-west-1"]), json!([]), "regions"),
        ("member_models", json!(["small", "large"]), json!(["tiny"]), json!([]), "allowed models"),
        ("allowed_ips", json!(["10.0.0.0/8"]), json!(["10.0.0.1"]), json!([]), "allowed IPs"),
        ("member_profile", json!("capped"), json!("capped"), Value::Null, "members' profile"),
        ("profile", json!("capped"), json!("capped"), Value::Null, "profile"),
    ] {
        root.send_ok("PATCH ~/teams/red", json!({ field: strict })).await;
        for team in ["eng", "blue"] {
            let error = try_moves(&root, &lead, team).await.unwrap_or_default();
            assert!(error.contains(&format!("the {rule} of team \"red\"")), "{rule}: {error}");
        }
        root.send_ok("PATCH ~/teams/blue", json!({ field: stricter })).await;
        assert_eq!(try_moves(&root, &lead, "blue").await, None, "{rule}");
        for team in ["red", "blue"] {
            root.send_ok(&format!("PATCH ~/teams/{team}"), json!({ field: none })).await;
        }
    }
    // The lead divides the department's budget, so a subteam's budget does not hold a key.
    root.send_ok("PATCH ~/teams/red", json!({ "budget_usd": 5 })).await;
    assert_eq!(try_moves(&root, &lead, "blue").await, None);
}

#[tokio::test]
async fn a_leads_move_cannot_escape_a_guardrail_capture_routing_rule_or_suspension() {
    for (line, rule) in [
        ("guardrail set email redact --team red", "guardrails"),
        ("guardrail set email redact --model small; guardrail set email disabled --team blue", "guardrails"),
        ("capture on team:red", "content capture"),
        ("model rule set large cheap --teams red --use-model small --over-file", "routing rules"),
        ("team suspend red", "suspension"),
    ] {
        let (_app, root, lead) = department().await;
        for line in line.split("; ") {
            let (code, text) = gateway(&root.0, line).await;
            assert_eq!(code, 0, "{line}: {text}");
        }
        let error = try_moves(&root, &lead, "blue").await.unwrap_or_default();
        assert!(error.contains(&format!("the {rule} of team \"red\"")), "{line}: {error}");
    }
}

#[tokio::test]
async fn a_moved_users_key_stays_below_the_priority_of_the_department() {
    let (_app, root, lead) = department().await;
    root.send_ok("PATCH ~/teams/eng", json!({ "member_priority": 5 })).await;
    root.send_ok("POST ~/keys", json!({ "name": "urgent", "user": "ann", "priority": 1 })).await;
    lead.expect_rejection("PATCH ~/users/ann", json!({ "team": "eng" }), 403, "the priority of team").await;
    lead.send_ok("PATCH ~/users/ann", json!({ "team": "blue" })).await;
}

#[tokio::test]
async fn a_lead_only_narrows_the_models_and_scopes_that_an_admin_gave_a_key() {
    let (_app, root, lead) = department().await;
    root.send_ok("PATCH ~/keys/app", json!({ "models": ["small", "other"], "scopes": ["chat", "models"] })).await;
    lead.send_ok("PATCH ~/keys/app", json!({ "models": ["small"], "scopes": ["chat"] })).await;
    for change in [json!({ "models": [] }), json!({ "models": ["small", "large"] }), json!({ "scopes": [] })] {
        lead.expect_rejection("PATCH ~/keys/app", change, 403, "can only narrow").await;
    }
    let own = lead.key("POST ~/keys", json!({ "name": "own", "models": ["small"], "scopes": ["chat"] })).await;
    lead.send_ok("PATCH ~/keys/own", json!({ "models": [], "scopes": [] })).await;
    assert_eq!(own.chat("large", &[]).await, 200);
}

#[tokio::test]
async fn a_lead_keeps_an_admins_priority_member_profile_and_guardrail_exception_where_they_are() {
    let (_app, root, lead) = department().await;
    root.send_ok("PATCH ~/keys/app", json!({ "priority": 8, "priority_ceiling": 8 })).await;
    lead.expect_rejection("PATCH ~/keys/app", json!({ "priority": 5 }), 403, "An admin set `priority`").await;
    for priority in [9, 8] {
        lead.send_ok("PATCH ~/keys/app", json!({ "priority": priority, "priority_ceiling": priority })).await;
    }

    root.send_ok("PUT ~/profiles/capped", json!({ "rpm": 600 })).await;
    root.send_ok("PATCH ~/teams/blue", json!({ "member_profile": "capped", "member_keys": 1 })).await;
    let member = root.onboard("bo@example.com", json!({ "team": "blue" })).await;
    member.send_ok("POST /api/v1/me/keys", json!({ "name": "laptop" })).await;
    lead.expect_rejection("PATCH ~/keys/laptop", json!({ "profile": null }), 403, "profile of a team's members").await;

    lead.send_ok("POST ~/keys/app/rotate", json!({})).await;
    root.send_ok("PUT ~/firewall/rules/email", json!({ "for": "key:app", "mode": "disabled" })).await;
    lead.expect_rejection("POST ~/keys/app/rotate", json!({}), 403, "guardrail exception").await;
    lead.expect_rejection("PATCH ~/keys/app", json!({ "team": "blue" }), 403, "guardrail exception").await;
}
