//! Limits and restrictions stay in effect while PostgreSQL is down, and changes that need it fail with 503.

use super::{
    COST, PRICE_PER_1K, all_day, assert_statuses, preview, red_senders, start_with, wait_for_spend, wait_for_value,
};
use crate::access::company::employee;
use crate::command::{gateway, output_text};
use crate::rig::wait_until;
use serde_json::{Value, json};
use support::PostgresServer;

#[tokio::test]
async fn limits_and_restrictions_apply_during_a_database_outage_and_changes_are_rejected() {
    let mut postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let company = start_with(|app| app.pool("stored", |pool| pool).set("identity.database_url", url)).await;
    let root = &company.root;
    let price = json!({ "input_nano_usd_per_1k": PRICE_PER_1K, "output_nano_usd_per_1k": PRICE_PER_1K });
    root.send_ok("PUT ~/prices/stored", price.clone()).await;
    root.send_ok("PATCH ~/teams/red", json!({ "budget_nano_usd": 14 * COST })).await;
    let senders = red_senders(&company).await;
    assert_statuses(&senders, "stored", 200).await;
    let mut restricted = Vec::new();
    for (settings, before, during) in [
        (json!({ "name": "models", "models": ["large"] }), 403, 403),
        (json!({ "name": "network", "allowed_ips": ["10.0.0.0/8"] }), 403, 403),
        (json!({ "name": "rate", "rpm": 1, "burst_requests": 1 }), 200, 429),
        (json!({ "name": "session", "session_budget_nano_usd": COST }), 200, 402),
        (json!({ "name": "scheduled" }), 200, 429),
    ] {
        let key = root.key("POST ~/keys", settings).await;
        restricted.push((key, before, during));
    }
    root.send_ok("PUT ~/time-rules/day", all_day(&json!([{ "of": "key:scheduled", "requests_total": 1 }]))).await;
    for (key, before, _) in &restricted {
        assert_eq!(key.chat("small", &[]).await, *before);
    }

    postgres.kill().unwrap();
    // Until the node has noticed the outage, a change can also fail with an unknown outcome (504).
    wait_until(async || root.get("~/doctor").await.to_string().contains("database_down")).await;
    for (route, body) in [
        ("POST ~/keys", json!({ "name": "new" })),
        ("PATCH ~/teams/red", json!({ "budget_nano_usd": 0 })),
        ("PUT ~/people", json!({ "users": [{ "name": "max" }] })),
        ("PUT ~/prices/stored", json!({ "free": true })),
        ("PUT ~/time-rules/night", all_day(&json!([{ "of": "team:red", "rpm": 6 }]))),
        ("POST ~/preview", preview("PUT", "/pools/small", &json!({ "rpm": 6 }))),
    ] {
        let reply = root.send(route, &body, &[]).await;
        assert_eq!(reply.status, 503, "{route}: {}", reply.json());
    }
    let file = company.app.gateway.data_dir().with_extension("yaml");
    std::fs::write(
        &file,
        "model_list: [{ model_name: new, litellm_params: { model: openai/a, api_base: 'http://127.0.0.1:1' } }]",
    )
    .unwrap();
    let import = gateway(&company.app.gateway, &["import", "litellm", file.to_str().unwrap()]).await;
    assert!(!import.status.success() && output_text(&import).contains("database"), "{}", output_text(&import));
    assert_eq!(root.get("~/config").await["models"], json!({}));
    assert_eq!(company.try_sign_in(&employee("ann", &["red"])).await.status, 503);
    assert_eq!(company.token(&employee("new", &["red"])).chat("small", &[]).await, 503);

    for (key, _, during) in &restricted {
        assert_eq!(key.chat("small", &[]).await, *during);
    }
    assert_statuses(&senders, "stored", 200).await;
    assert_statuses(&senders, "stored", 429).await;
    // Sessions, model limits and their schedules are not stored in the database.
    assert_eq!(root.send_ok("DELETE ~/sessions/run", Value::Null).await["state"], "stopped");
    root.send_ok("PUT ~/time-rules/night", all_day(&json!([{ "of": "small", "max_rpm": 6 }]))).await;
    wait_for_value(root, "~/pools/small", "/limits/rpm", json!(6)).await;

    postgres.restart().unwrap();
    wait_for_spend(root, "team:red", 14).await;
    wait_for_value(root, "~/usage/summary?by=team&team=red", "/sums/0/cost_nano_usd", json!(14 * COST)).await;
}
