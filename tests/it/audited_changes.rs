//! Tests the audit entries of the changes that only a running node can make.

use crate::market::start_market;
use crate::mcp::setup::admin_ok;
use crate::rig::app;
use reqwest::Method;
use serde_json::{Value, json};

#[tokio::test]
async fn each_change_has_one_audit_entry_with_its_request() {
    let market = start_market().await;
    let [_, key] = market.create_account("buyer", 1.0).await.unwrap();
    let app = app().set("provider.marketplace.base_url", format!("http://{}", market.address()));
    let app = app.set("provider.marketplace.api_key", key).start().await.unwrap();
    let admin = &app.client;
    admin_ok(admin, Method::POST, "/teams", json!({ "name": "a" })).await;
    admin_ok(admin, Method::POST, "/users", json!({ "name": "b" })).await;
    let url = app.upstream.base_url();
    let set = json!({ "base_url": url, "replicas": { "find": "list", "addresses": [url.split('/').nth(2)] } });
    admin_ok(admin, Method::PUT, "/models/own", json!({ "set": set, "untested": true })).await;
    let schedule = json!({ "from": "01:00", "to": "02:00", "set": [{ "of": "team:a", "rps": 1 }] });
    let events = async || admin_ok(admin, Method::GET, "/audit", Value::Null).await["events"].take();
    for (path, body, kind, actions) in [
        ("/caches/team:a", json!({ "ttl_s": 60 }), "cache", &["cache.set", "cache.remove"][..]),
        ("/capture/policies/team:a", json!({ "sample_percent": 5 }), "capture", &["capture.on", "capture.off"]),
        ("/capture/readers/user:b", json!({}), "capture", &["capture.grant", "capture.revoke"]),
        ("/guarantees/own", json!({ "team": "a", "percent": 10 }), "guarantee", &["guarantee.set"]),
        ("/marketplace/access/team:a", json!({ "external_suppliers": ["*"] }), "marketplace", &["marketplace.allow"]),
        ("/time-rules/night", schedule, "time-rule", &["time_rule.set", "time_rule.remove"]),
    ] {
        for ((method, body), action) in [(Method::PUT, body), (Method::DELETE, json!({}))].into_iter().zip(actions) {
            let before = events().await[0]["id"].take();
            admin_ok(admin, method, path, body.clone()).await;
            let mut events = events().await;
            assert_eq!(events[1]["id"], before, "{action}");
            let event = &mut events[0];
            let previous = event["detail"].as_object_mut().unwrap().remove("before");
            assert_eq!(previous.is_some_and(|rule| rule["from"] == "01:00"), *action == "time_rule.remove");
            let found = json!([event["action"], event["target_kind"], event["target_name"], event["detail"]]);
            assert_eq!(found, json!([action, kind, path.rsplit('/').next(), body]));
        }
    }
}
