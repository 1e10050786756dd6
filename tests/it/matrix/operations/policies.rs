//! Regions, guardrails, budgets and input limits in the playground, in model tests and in everything that records
//! requests.

use super::{COST, Site, received};
use crate::capture::content;
use crate::mcp::setup::{McpClient, add_server, admin_ok, grant};
use crate::rig::{app, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::mcp::Generation;

/// Runs the quick test of `model` as the member, and checks that the provider received requests.
async fn test_model(site: &Site, model: &str) {
    let before = site.app.upstream.calls().len();
    admin_ok(&site.member, Method::POST, &format!("/models/{model}"), json!({})).await;
    assert!(site.app.upstream.calls().len() > before);
}

#[tokio::test]
async fn regions_apply_to_runtime_models_and_the_playground_but_not_to_tests_or_capture() {
    let site = Site::start().await;
    site.add_model(json!({ "region": "us-east-1" })).await;
    site.send(Method::PATCH, "/teams/legal", json!({ "regions": ["eu"] })).await;
    let event = site.get("/audit?action=team.update").await["events"][0].take();
    assert_eq!(event["detail"]["regions"], json!(["eu"]), "{event}");
    assert_eq!(event["detail"]["before"], json!({ "regions": [] }), "{event}");

    let rejected = site.chat("own", "confidential", 403).await;
    let (status, body) = site.playground("m", "confidential").await;
    assert!(status == 403 && body.contains("region_not_allowed"), "{body}");
    assert!(site.app.upstream.calls().is_empty());
    site.add_model(json!({ "region": "eu-west-1" })).await;
    let served = site.chat("own", "x", 200).await;

    assert_eq!(site.log_entry(&rejected).await["error"]["code"], "region_not_allowed");
    site.wait_for(&format!("/why?id={rejected}"), "region").await;
    site.assert_totals(1, 2).await;
    assert!(site.get("/stats").await["rejections"].to_string().contains("region_not_allowed"));
    let metrics = site.metrics().await;
    assert_eq!(metrics.sum("tokligence_model_requests_total", &[("status", "4xx")]), 2.0);
    assert!(received(&site.collector, &served).await.contains("region_not_allowed"));
    content(&site.reader, &served).await;
    assert_eq!(site.captured().await, [served]);

    // A model test sends a fixed prompt.
    test_model(&site, "m").await;
    let _server = add_server(&site.app.client, "wiki", Generation::Modern, json!({ "region": "eu" })).await;
    grant(&site.app.client, "wiki", "team:legal", &[]).await;
    let reply = McpClient::modern(&site.member, "/mcp").call("wiki__echo", json!({ "text": "hello" })).await;
    assert_eq!(reply.text(), "hello");

    // Guardrails apply to a restricted team as to any other.
    site.block_word().await;
    site.chat("eu", "Project Bluebird", 400).await;
}

#[tokio::test]
async fn text_that_a_guardrail_blocks_or_redacts_reaches_no_provider_report_or_trace() {
    const ADDRESS: &str = "bob@acme.com";
    let site = Site::start().await;
    site.add_model(json!({})).await;
    site.block_word().await;
    site.send(Method::PUT, "/firewall/rules/email", json!({ "mode": "redact" })).await;

    let blocked = site.chat("own", "Project Bluebird", 400).await;
    let (status, body) = site.playground("m", "Project Bluebird").await;
    assert!(status == 400 && body.contains("firewall_blocked"), "{body}");
    assert_eq!(site.playground("m", ADDRESS).await.0, 200);
    let redacted = site.chat("own", ADDRESS, 200).await;
    let prompts = crate::rig::upstream_prompts(&site.app.upstream);
    assert!(prompts.len() == 2 && prompts.iter().all(|prompt| prompt.starts_with("<EMAIL_")), "{prompts:?}");

    let entry = site.log_entry(&blocked).await;
    assert_eq!([&entry["outcome"], &entry["error"]["code"]], ["rejected", "firewall_blocked"]);
    site.assert_totals(2, 2).await;
    assert_eq!(site.metrics().await.get("tokligence_firewall_blocked_total", &[("rule", "project")]), Some(2.0));
    let traces = received(&site.collector, &redacted).await;
    assert!(traces.contains("firewall_blocked") && traces.contains("EMAIL_"), "{traces}");
    site.wait_for("/audit?target_kind=firewall", "project").await;
    for text in ["bluebird", ADDRESS] {
        assert_eq!(site.views_containing(text, &blocked).await, [""; 0], "{text}");
        assert!(!traces.to_lowercase().contains(text), "{text}");
    }

    // A model test bypasses even a guardrail that blocks every prompt.
    let rule = json!({ "mode": "enforce", "pattern": "[a-zA-Z]", "unreadable": "pass" });
    site.send(Method::PUT, "/firewall/rules/letters", rule).await;
    site.chat("own", "x", 400).await;
    test_model(&site, "own").await;
}

#[tokio::test]
async fn an_exhausted_budget_rejects_the_playground_and_agrees_with_all_reports() {
    let site = Site::start().await;
    site.add_model(json!({})).await;
    site.send(Method::PATCH, "/teams/legal", json!({ "budget_nano_usd": 2 * COST })).await;
    let detail = site.get("/audit?action=team.update").await["events"][0]["detail"].take();
    assert_eq!(
        [&detail["before"]["budget_nano_usd"], &detail["limits"]["budget_nano_usd"]],
        [400 * COST, 2 * COST],
        "{detail}"
    );

    // Neither a model test nor a blocked request uses any of the budget.
    test_model(&site, "own").await;
    site.block_word().await;
    site.chat("m", "bluebird", 400).await;
    assert_eq!(site.playground("m", "x").await.0, 200);
    let served = site.chat("own", "x", 200).await;
    let rejected = site.chat("own", "x", 429).await;
    assert_eq!(site.playground("m", "x").await.0, 429);
    test_model(&site, "own").await;

    assert_eq!(site.log_entry(&rejected).await["limit"]["of"], "team:legal");
    site.wait_for(&format!("/why?id={rejected}"), "$0.50").await;
    site.assert_totals(2, 3).await;
    let cause = site.get("/stats").await["rejections"][0].take();
    assert_eq!(json!([cause["requests"], cause["limit"]["of"]]), json!([2, "team:legal"]));
    assert_eq!(site.get("/quotas/team:legal").await["quotas"][0]["used"], 2 * COST);
    let remaining = async || site.metrics().await.get("tokligence_team_budget_remaining_usd", &[("team", "legal")]);
    wait_until(async || remaining().await == Some(0.0)).await;
    assert!(received(&site.alerts, "quota_reached").await.contains("legal"));
    content(&site.reader, &served).await;
    let captured = site.captured().await;
    assert!(captured.len() == 2 && !captured.contains(&rejected), "{captured:?}");
}

#[tokio::test]
async fn oversized_input_is_rejected_or_truncated_before_it_is_recorded() {
    let site = Site::start_with(app().set("http.max_body_bytes", 10 << 20)).await;
    let long = "z".repeat(10_000);
    let unknown = site.chat(&long, "x", 404).await;
    let tagged = site.member.chat_with(&chat_body("m", "x", 12), &[("x-tokligence-tag", &long)]).await.unwrap();
    assert_eq!(tagged.status, 400);
    let mut body = chat_body("m", "x", 12);
    body["padding"] = "p".repeat(8 << 20).into();
    let large = site.member.chat_with(&body, &[("user-agent", &long)]).await.unwrap();
    let id = large.header("x-request-id");
    let stored = content(&site.reader, id).await;
    assert_eq!(json!([large.status, stored["truncated"], stored["request"]]), json!([200, true, null]));

    site.log_entry(&unknown).await;
    site.assert_totals(1, 2).await;
    assert_eq!(site.views_containing(&long[..1_000], &unknown).await, [""; 0]);
    let traces = received(&site.collector, id).await;
    assert!(traces.len() < 50_000 && !traces.contains(&long[..1_000]), "{} bytes", traces.len());
    let metrics = site.metrics().await;
    assert!(metrics.samples.iter().flat_map(|sample| sample.labels.values()).all(|label| !label.contains("zzz")));
    assert_eq!(site.playground("m", &"x".repeat(10 << 20)).await.0, 413);
    check_admin_limits(&site, &long).await;
}

/// Checks that oversized admin requests are rejected, and leave nothing in the audit log.
async fn check_admin_limits(site: &Site, long: &str) {
    let audit = site.get("/audit").await;
    let model = json!({ "set": { "base_url": site.app.upstream.base_url() }, "untested": true });
    let rule = json!({ "events": ["finding"], "destinations": ["ops"] });
    for (method, path, body, expected) in [
        (Method::PUT, format!("/models/{long}"), model, 400),
        (Method::PUT, format!("/aliases/{long}"), json!({ "model": "m" }), 400),
        (Method::PUT, "/models/own".into(), json!({ "set": { "api_key": "k".repeat(1 << 20) } }), 413),
        (Method::PUT, "/target-keys/m".into(), json!({ "key": "k".repeat(64 << 10), "untested": true }), 413),
        (Method::PUT, format!("/firewall/rules/{long}"), json!({ "mode": "monitor", "pattern": "a" }), 400),
        (Method::POST, "/firewall/test".into(), json!({ "text": "x".repeat(1 << 20) }), 413),
        (Method::PUT, format!("/alert-rules/{long}"), rule, 400),
        (Method::PUT, format!("/alert-destinations/{long}"), json!({ "type": "webhook" }), 400),
        (Method::PUT, "/alert-destinations/ops".into(), json!({ "url": "u".repeat(64 << 10) }), 413),
        (Method::GET, "/audit?limit=1000000".into(), Value::Null, 400),
        (Method::GET, "/logs?limit=1000000".into(), Value::Null, 400),
        (Method::GET, "/stats?last_s=92000&step_s=60".into(), Value::Null, 400),
        (Method::GET, "/usage/summary?by=model&top=1000000".into(), Value::Null, 400),
    ] {
        let body = Some(&body).filter(|body| !body.is_null());
        let (status, response) = site.app.client.admin(method, &path, body).await.unwrap();
        assert_eq!(status, expected, "{path:.40}: {response}");
    }
    assert_eq!(site.get("/audit").await, audit);
}
