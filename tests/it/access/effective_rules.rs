//! Compares the output of `key show`, `user show` and `team show` with the results of requests.

use super::company::without_sso;
use crate::circuits::gateway;
use crate::rig::wait_until;
use serde_json::{Value, json};

fn sources(shown: &Value, rule: &str) -> Vec<String> {
    let rules = shown["effective"]["rules"].as_array().unwrap().iter().filter(|it| it["rule"] == rule);
    rules.map(|it| format!("{} {}", it["source"].as_str().unwrap(), it["values"][0].as_str().unwrap())).collect()
}

#[tokio::test]
async fn restricting_a_team_restricts_a_key_with_its_own_list_and_the_sources_are_shown() {
    let (_app, root) = without_sso(|app| app.pool("large", |pool| pool)).await;
    root.send_ok("POST ~/users", json!({ "name": "ann", "team": "red" })).await;
    let settings = json!({ "name": "app", "user": "ann", "models": ["large", "small"], "priority": 1 });
    let key = root.key("POST ~/keys", settings).await;
    assert_eq!([key.chat("small", &[]).await, key.chat("large", &[]).await], [200, 200]);

    root.send_ok("PATCH ~/teams/red", json!({ "parent": "blue", "member_models": ["small"], "member_priority": 7 }))
        .await;
    root.send_ok("PATCH ~/teams/blue", json!({ "member_priority": 3, "rpm": 600, "allowed_ips": ["127.0.0.1"] })).await;
    root.send_ok("PUT ~/firewall/rules/email", json!({ "for": "team:blue", "mode": "redact" })).await;
    root.send_ok("PUT ~/firewall/rules/email", json!({ "for": "key:app", "mode": "monitor" })).await;
    assert_eq!([key.chat("small", &[]).await, key.chat("large", &[]).await], [200, 403]);
    let shown = root.get("~/keys/app").await;
    let effective = &shown["effective"];
    assert_eq!((&shown["models"], &effective["models"]), (&json!(["large", "small"]), &json!(["small"])));
    assert_eq!(
        (&effective["can_make_requests"], &effective["limits"][0]["source"]),
        (&json!(true), &json!("team:blue"))
    );
    assert_eq!(sources(&shown, "models"), ["key:app large", "team:red small"]);
    assert_eq!(sources(&shown, "allowed_ips"), ["team:blue 127.0.0.1/32"]);
    assert_eq!(sources(&shown, "guardrail:email"), ["team:blue redact"]);
    assert_eq!(sources(&shown, "priority_ceiling"), ["team:blue 3"], "an admin's key is capped only from above");
    for path in ["~/users/ann", "~/teams/red"] {
        let shown = root.get(path).await;
        assert_eq!(sources(&shown, "models"), ["team:red small"], "{path}");
        assert_eq!(sources(&shown, "priority_ceiling"), ["team:red 7"], "{path}");
    }
    for line in ["key show app", "user show ann", "team show red"] {
        let (code, text) = gateway(&root.0, line).await;
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            code == 0 && words.contains("can make requests yes") && words.contains("models team:red small"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn the_status_agrees_with_requests_and_names_the_reason() {
    let (_app, root) = without_sso(|app| app).await;
    root.send_ok("PATCH ~/teams/red", json!({ "parent": "blue" })).await;
    root.send_ok("POST ~/users", json!({ "name": "ann", "team": "red" })).await;
    let key = root.key("POST ~/keys", json!({ "name": "app", "user": "ann" })).await;
    let reason = async |path: &str| root.get(path).await["effective"]["reason"].as_str().unwrap_or_default().to_owned();
    for (path, change, undo, expected) in [
        ("teams/blue", json!({ "suspended": true }), json!({ "suspended": false }), "team \"blue\" is suspended"),
        ("users/ann", json!({ "suspended": true }), json!({ "suspended": false }), "user \"ann\" is suspended"),
        ("teams/blue", json!({ "regions": ["eu"] }), json!({ "regions": [] }), "No model is allowed"),
        ("teams/red", json!({ "member_models": ["other"] }), json!({ "member_models": [] }), "No model is allowed"),
    ] {
        root.send_ok(&format!("PATCH ~/{path}"), change).await;
        assert!([401, 403].contains(&key.chat("small", &[]).await), "{expected}");
        for shown in ["~/keys/app", "~/users/ann"] {
            assert!(reason(shown).await.contains(expected), "{shown}: {expected}");
        }
        root.send_ok(&format!("PATCH ~/{path}"), undo).await;
        wait_until(async || key.chat("small", &[]).await == 200).await;
        assert_eq!(reason("~/keys/app").await, "");
    }
    root.send_ok("PATCH ~/teams/blue", json!({ "requests_per_day": 1 })).await;
    assert_eq!([key.chat("small", &[]).await, key.chat("small", &[]).await], [200, 429]);
    wait_until(async || reason("~/teams/red").await.contains("`requests_per_day` of team:blue is exhausted")).await;
    root.send_ok("DELETE ~/keys/app", Value::Null).await;
    assert!(reason("~/keys/app").await.contains("revoked"));
}
