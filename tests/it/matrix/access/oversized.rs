//! Oversized settings, names, tokens and amounts are rejected, and the largest accepted amounts do not overflow.

use super::{COST, all_day, preview, start};
use crate::access::company::{assert_rejected, employee};
use serde_json::{Value, json};

fn numbered(pattern: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| pattern.replace('N', &format!("{number:x}"))).collect()
}

#[tokio::test]
async fn oversized_settings_are_rejected_and_change_nothing() {
    let company = start().await;
    let root = &company.root;
    root.send_ok("PATCH ~/keys/test", json!({ "budget_nano_usd": COST })).await;
    let before = root.get("~/config/settings").await;
    let long = "x".repeat(300);
    let huge = "x".repeat(70_000);
    let change = json!({ "method": "PUT", "path": "/pools/small", "body": { "rpm": 6 } });
    for (route, body, status) in [
        ("POST ~/keys", json!({ "name": long }), 400),
        ("POST ~/keys", json!({ "name": huge }), 413),
        ("PATCH ~/keys/test", json!({ "allowed_ips": numbered("2001:db8::N", 257) }), 400),
        ("PATCH ~/keys/test", json!({ "expires_in_s": u64::MAX }), 400),
        ("POST ~/teams", json!({ "name": long }), 400),
        ("POST ~/users", json!({ "name": "max", "email": format!("{long}@example.com") }), 400),
        ("PATCH ~/keys/test", json!({ "models": numbered("m-N", 101) }), 400),
        ("PATCH ~/keys/test", json!({ "models": [long] }), 400),
        ("PATCH ~/teams/red", json!({ "member_models": numbered("m-N", 101) }), 400),
        ("PATCH ~/teams/red", json!({ "regions": numbered("r-N", 65) }), 400),
        ("PATCH ~/keys/test", json!({ "people_by": long }), 400),
        ("PATCH ~/keys/test", json!({ "session_budget_nano_usd": u64::MAX }), 400),
        ("PATCH ~/keys/test", json!({ "rpm": u64::MAX }), 400),
        ("PATCH ~/keys/test", json!({ "priority": 300 }), 400),
        ("PUT ~/pools/small", json!({ "rpm": u64::MAX }), 400),
        ("PUT ~/quotas/key:test", json!({ "budget_nano_usd": u64::MAX }), 400),
        ("PUT ~/quotas/key:test", json!({ "budget_usd": 1e300 }), 400),
        ("PUT ~/quotas/key:test", json!({ "models": numbered("m-N", 101), "budget_usd": 1 }), 400),
        ("PUT ~/quotas/key:test/extra", json!({ "amount": u64::MAX, "until": "tomorrow" }), 400),
        ("PUT ~/time-rules/night", all_day(&json!([{ "of": "team:red", "rpm": u64::MAX }])), 400),
        ("PUT ~/time-rules/night", all_day(&json!([{ "of": huge, "rpm": 6 }])), 413),
        (format!("PUT ~/time-rules/{long}").as_str(), all_day(&json!([{ "of": "team:red", "rpm": 6 }])), 400),
        ("PUT ~/prices/small", json!({ "input_nano_usd_per_1k": u64::MAX, "output_nano_usd_per_1k": 1 }), 400),
        (format!("PUT ~/prices/{long}").as_str(), json!({ "free": true }), 400),
        ("POST ~/preview", json!({ "changes": vec![&change; 101] }), 400),
        ("POST ~/preview", preview("PATCH", "/keys/test", &json!({ "rpm": u64::MAX })), 400),
        ("POST ~/preview", preview("PATCH", "/keys/test", &json!({ "tag": huge })), 413),
    ] {
        let reply = root.send(route, &body, &[]).await;
        assert_eq!(reply.status, status, "{route} {:.200}: {}", body.to_string(), reply.json());
    }
    let regions = root.send("PATCH ~/teams/red", &json!({ "regions": numbered("r-N", 65) }), &[]).await.json();
    assert!(regions.to_string().contains("at most 64 regions"), "{regions}");
    let import = root.send_ok("PUT ~/users", json!({ "users": [{ "name": "max" }, { "name": long }] })).await;
    assert_eq!(import["refused"][0]["at"], 1, "{import}");
    assert_eq!(root.get("~/config/settings").await, before);
}

#[tokio::test]
async fn oversized_credentials_and_names_reach_no_provider_and_huge_amounts_raise_no_limit() {
    let company = start().await;
    let root = &company.root;
    let mut claims = employee("ann", &["red"]);
    claims["padding"] = "x".repeat(16 << 10).into();
    assert_eq!(company.token(&claims).chat("small", &[]).await, 401);
    assert_eq!(root.with_secret(&format!("tok_{}", "x".repeat(16 << 10))).chat("small", &[]).await, 401);
    claims["padding"] = "x".repeat(70_000).into();
    assert_eq!(company.try_sign_in(&claims).await.status, 413);
    claims["padding"] = Value::Null;
    claims["name"] = "é".repeat(2_000).into();
    let ann = company.sign_in_with(&claims).await;
    assert_eq!(ann.get("/me").await["user"].as_str().unwrap().chars().count(), 64);

    let long = "x".repeat(257);
    let key = json!({ "name": "app", "people_by": "x-person", "session_budget_nano_usd": COST });
    let key = root.key("POST ~/keys", key).await;
    let body = crate::rig::sized_body("small", "x", 30);
    for (caller, header, text) in [
        (&key, "x-person", "at most 254 bytes"),
        (&ann, "x-tokligence-team", "at most 254 bytes"),
        (&key, "x-tokligence-session", "at most 256 bytes"),
        (&key, "x-tokligence-priority", "Priority"),
    ] {
        assert_rejected(&caller.0.chat_with(&body, &[(header, &long)]).await.unwrap(), 400, text);
    }
    assert_eq!(company.app.upstream.stats().requests, 0);
    let raised = [("x-tokligence-session", "run"), ("x-tokligence-session-budget-usd", "9000000")];
    assert_eq!([key.chat("small", &raised).await, key.chat("small", &raised).await], [200, 402]);
}
