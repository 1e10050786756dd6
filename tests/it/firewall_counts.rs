//! Tests that guardrail matches are counted and reported in usage records, statistics, metrics and webhook alerts.

use crate::command::cli_json;
use crate::rig::{app, client_with, sized_body, usage_rows, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::WebhookReceiver;
use support::client::chat_body;

#[tokio::test]
async fn rule_findings_and_rejections_are_counted_and_reported() {
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let app = app().pool("m", |pool| pool).set("quotas.alert_url", hook.url()).start().await.unwrap();
    let chat = async || app.client.chat(&chat_body("m", "write to ann@example.com", 20)).await.unwrap().status;
    cli_json(&app.gateway, &["guardrail", "set", "email", "monitor"]).await;
    assert_eq!((chat().await, chat().await), (200, 200));
    cli_json(&app.gateway, &["guardrail", "set", "email", "enforce", "--unreadable", "pass"]).await;
    assert_eq!(chat().await, 400);

    let get = async |path: &str| app.client.admin(Method::GET, path, None).await.unwrap().1;
    let count = |requests: u64, found: u64| json!({ "requests": requests, "found": found });
    let expected = json!([{ "rule": "email", "monitor": count(2, 2), "redact": count(0, 0), "enforce": count(1, 1) }]);
    wait_until(async || get("/firewall/stats").await["rules"] == expected).await;
    assert!(usage_rows(&app.client, 2).await.iter().all(|row| row["findings"] == "email=monitor:1"));
    let metrics = app.client.metrics().await.unwrap();
    assert_eq!(metrics.get("tokligence_firewall_blocked_total", &[("rule", "email")]), Some(1.0));

    let alert = tokio::time::timeout(Duration::from_secs(60), hook.wait_calls(1)).await.unwrap();
    let alert: Value = serde_json::from_slice(&alert[0].body).unwrap();
    let fields = ["type", "scope", "rule", "refused"].map(|name| &alert[name]);
    assert_eq!(json!(fields), json!(["firewall_refused", null, "email", 1]));
}

#[tokio::test]
async fn findings_are_reported_by_key_and_team() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    app.client.admin(Method::POST, "/teams", Some(&json!({ "name": "core" }))).await.unwrap();
    let output = crate::command::gateway(&app.gateway, &["guardrail", "set", "email", "monitor"]).await;
    assert!(output.status.success());
    let client = client_with(&app, json!({ "name": "app", "team": "core" })).await;
    for _ in 0..2 {
        assert_eq!(client.chat(&sized_body("m", "ann@b.de and bob@b.de", 90)).await.unwrap().status, 200);
    }
    usage_rows(&app.client, 2).await;
    for (by, name) in [("team", "core"), ("key", "app")] {
        let output = crate::command::gateway(&app.gateway, &["guardrail", "stats", "--by", by]).await;
        let shown = crate::command::output_text(&output);
        assert!(shown.contains(&format!("{name:<5}  email  monitor  2         4")), "{shown}");
        assert!(shown.contains("These counts omit blocked requests."), "{shown}");
    }
}
