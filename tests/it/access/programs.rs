//! Claude Code's gateway protocol: refresh tokens, revocation, budget headers and telemetry.

use super::company::{Caller, Company, without_sso};
use crate::rig::wait_until;
use serde_json::{Value, json};
use support::ChatReply;

const UNIFIED: &str = "anthropic-ratelimit-unified";

#[tokio::test]
async fn tokens_rotate_and_end_together() {
    let company = Company::start().await;
    let root = &company.root;
    let ann = company.sign_in("ann", &["red"]).await;
    let works = async |tokens: &Value| root.with_tokens(tokens).status("GET /v1/models").await == 200;

    let first = ann.device_login().await;
    let second = root.refresh(&first).await.json();
    let third = root.refresh(&second).await.json();
    let repeated = root.refresh(&second).await.json();
    assert!(["access_token", "refresh_token", "email"].iter().all(|field| repeated[field] == third[field]));
    assert!(works(&first).await && works(&third).await);
    assert_eq!(root.with_secret(third["refresh_token"].as_str().unwrap()).status("GET /v1/models").await, 401);
    // A token of this sign-in that is not known from the last minute counts as a reuse.
    let stale = json!({ "refresh_token": format!("{}x", first["refresh_token"].as_str().unwrap()) });
    let replayed = root.refresh(&stale).await;
    assert_eq!((replayed.status, replayed.json()), (401, json!({ "error": "invalid_grant" })));
    assert!(!works(&first).await && !works(&third).await);
    assert_eq!([root.refresh(&second).await.status, root.refresh(&third).await.status], [401, 401]);

    let kept = ann.device_login().await;
    for field in ["access_token", "refresh_token"] {
        let tokens = ann.device_login().await;
        assert_eq!(
            root.post_form("/oauth/revoke", format!("token={}", tokens[field].as_str().unwrap())).await.status,
            200
        );
        assert!(!works(&tokens).await && works(&kept).await);
        assert_eq!(root.refresh(&tokens).await.status, 401);
    }
    // The endpoint must not revoke other credentials.
    assert_eq!(root.post_form("/oauth/revoke", format!("token={}", ann.0.key())).await.status, 200);

    root.send_ok("PATCH ~/users/ann", json!({ "suspended": true })).await;
    assert_eq!(root.refresh(&kept).await.status, 401);
    root.send_ok("PATCH ~/users/ann", json!({ "suspended": false })).await;
    let renewed = root.refresh(&kept).await.json();
    root.send_ok("PATCH ~/users/ann", json!({ "suspended": true })).await;
    assert_eq!(root.refresh(&kept).await.status, 401, "a repeated refresh has the same checks");
    root.send_ok("PATCH ~/users/ann", json!({ "suspended": false })).await;
    let kept = renewed;
    ann.send_ok("DELETE /api/v1/sign-in", Value::Null).await;
    assert!(!works(&kept).await);
    assert_eq!(root.refresh(&kept).await.status, 401);

    // A refresh must not create the key again after an admin has revoked it.
    let tokens = company.sign_in("bob", &["red"]).await.device_login().await;
    root.send_ok("DELETE ~/keys/bob%20(programs)", Value::Null).await;
    assert_eq!(root.refresh(&tokens).await.status, 401);
}

#[tokio::test]
async fn signing_out_of_an_invited_session_ends_its_programs() {
    let (_app, root) = without_sso(|app| app).await;
    let ann = root.onboard("ann@example.com", json!({ "team": "red" })).await;
    let tokens = ann.device_login().await;
    assert_eq!(root.with_tokens(&tokens).status("GET /api/v1/me/keys").await, 403);
    ann.send_ok("DELETE /api/v1/sign-in", Value::Null).await;
    assert_eq!([ann.status("GET /me").await, root.refresh(&tokens).await.status], [401, 401]);
    wait_until(async || root.with_tokens(&tokens).status("GET /me").await == 401).await;
}

async fn message(caller: &Caller, agent: &str) -> ChatReply {
    let body = json!({ "model": "small", "max_tokens": 10, "messages": [{ "role": "user", "content": "x" }] });
    caller.send("POST /v1/messages", &body, &[("user-agent", agent)]).await
}

#[tokio::test]
async fn claude_code_gets_the_fullest_budget_in_headers_and_dollars() {
    let (_app, root) = without_sso(|app| app).await;
    root.send_ok("PUT ~/prices/small", json!({ "input_nano_usd_per_1k": 1_000, "output_nano_usd_per_1k": 1_000 }))
        .await;
    let ann = root.onboard("ann@example.com", json!({ "team": "red" })).await;
    let header = |reply: &ChatReply, name: &str| reply.header(&format!("{UNIFIED}-{name}")).to_owned();
    let claude = async || message(&ann, "claude-cli/2.1.358 (external, cli)").await;
    assert_eq!(
        (header(&claude().await, "status"), ann.get("/api/oauth/usage").await),
        (String::new(), json!({ "limits": [] }))
    );

    root.send_ok("PUT ~/quotas/user:ann@example.com", json!({ "budget_week_usd": 20 })).await;
    root.send_ok("PUT ~/quotas/team:red", json!({ "budget_usd": 100 })).await;
    let spend = async |scope: &str, quota: &str, cents: u64| {
        root.send_ok(&format!("POST ~/quotas/{scope}/adjust"), json!({ "quota": quota, "delta": cents * 10_000_000 }))
            .await;
    };
    let names = ["status", "overage-utilization", "overage-surpassed-threshold", "representative-claim"];
    for (cents, expected) in [
        (100, ["allowed", "0.05", "", "overage"]),
        (1_540, ["allowed_warning", "0.82", "0.75", "overage"]),
        (300, ["allowed_warning", "0.97", "0.95", "overage"]),
    ] {
        spend("user:ann@example.com", "budget_week_nano_usd", cents).await;
        let reply = claude().await;
        assert_eq!(names.map(|name| header(&reply, name)), expected);
    }
    let usage = ann.get("/api/oauth/usage").await;
    assert_eq!([&usage["extra_usage"]["used_credits"], &usage["extra_usage"]["monthly_limit"]], [1_940, 2_000]);
    let active = usage["limits"].as_array().unwrap().iter().find(|limit| limit["is_active"] == true).unwrap();
    let resets_at: jiff::Timestamp = active["resets_at"].as_str().unwrap().parse().unwrap();
    assert_eq!(resets_at.as_second().to_string(), header(&claude().await, "overage-reset"));
    let line = String::from_utf8(ann.send("GET /me/status", &Value::Null, &[]).await.body.to_vec()).unwrap();
    assert!(line.starts_with("$19.40 of $20.00 weekly budget used (97%). Request more: http"), "{line}");

    spend("team:red", "budget_nano_usd", 10_000).await;
    wait_until(async || claude().await.status == 429).await;
    let rejected = claude().await;
    let names = ["status", "overage-scope", "overage-period", "representative-claim", "overage-status"];
    assert_eq!(names.map(|name| header(&rejected, name)), ["rejected", "group_pool", "monthly", "", ""]);
    assert_eq!(
        (rejected.header("x-should-retry"), &rejected.json()["error"]["type"]),
        ("false", &json!("billing_error"))
    );
    let of_sdk = message(&ann, "Anthropic/Python").await;
    assert_eq!(
        (header(&of_sdk, "status"), &of_sdk.json()["error"]["type"]),
        (String::new(), &json!("rate_limit_error"))
    );

    for route in ["POST /v1/metrics", "POST /v1/logs", "POST /v1/traces"] {
        assert_eq!(ann.send_ok(route, json!({ "resourceLogs": ["x".repeat(3 << 20)] })).await, json!({}));
        assert_eq!(ann.with_secret("none").status(route).await, 401);
    }
}
