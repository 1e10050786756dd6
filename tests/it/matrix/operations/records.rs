//! Logs, statistics, cost reports, captured content and the audit log through renames, deletions, erasures and applied
//! settings files.

use super::{ADMIN_VIEWS, COST, EMAIL, KEY, METRICS_TOKEN, Site, received, wait_for_feature_level};
use crate::capture::content;
use crate::command::{cli_json, gateway, output_text};
use crate::console::signed_in;
use crate::mcp::setup::admin_ok;
use crate::rig::{GATEWAYD, app, client_with, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::{ClusterBuilder, TestApp, Upstream};

/// Sends one request that is served and one that is rejected, and waits until both are recorded. Returns their IDs.
async fn leave_records(site: &Site, model: &str) -> [String; 2] {
    site.send(Method::PUT, "/firewall/rules/email", json!({ "mode": "monitor" })).await;
    site.send(Method::PATCH, "/users/zenobia", json!({ "requests_per_day": 1 })).await;
    let body = chat_body(model, "bob@acme.com", 12);
    let served = site.member.chat_with(&body, &[("x-tokligence-tag", EMAIL)]).await.unwrap();
    let ids = [served.header("x-request-id").to_owned(), site.chat(model, "x", 429).await];
    site.assert_totals(1, 1).await;
    site.log_entry(&ids[1]).await;
    content(&site.reader, &ids[0]).await;
    site.wait_for("/firewall/stats?by=key", KEY).await;
    ids
}

#[tokio::test]
async fn records_follow_renames_and_outlive_their_key_team_and_model() {
    let site = Site::start().await;
    site.add_model(json!({})).await;
    let [served, rejected] = leave_records(&site, "own").await;
    // The overview's live activity keeps the name that a key had when its request arrived.
    let views_with = async |name: &str| {
        let mut views = site.views_containing(name, &rejected).await;
        views.retain(|view| view != "/console");
        views
    };
    let views = views_with(KEY).await;
    for view in ["/logs", "/refusals", "/stats?by=key", "/usage/summary?by=key", "/capture/requests", "/console/logs"] {
        assert!(views.iter().any(|found| found == view), "{view} is not in {views:?}");
    }

    site.send(Method::PATCH, &format!("/keys/{KEY}"), json!({ "name": "workstation" })).await;
    site.send(Method::PATCH, "/teams/legal", json!({ "name": "counsel" })).await;
    assert_eq!(views_with("workstation").await, views);
    assert_eq!(views_with(KEY).await, ["/audit", "/console/audit"]);

    // A new key and a new team with the old names have no history, and are not captured.
    site.send(Method::POST, "/teams", json!({ "name": "legal" })).await;
    let successor = client_with(&site.app, json!({ "name": KEY, "team": "legal" })).await;
    for filter in [format!("key={KEY}"), "team=legal".to_owned()] {
        assert_eq!(site.get(&format!("/logs?{filter}")).await["requests"], json!([]), "{filter}");
        assert_eq!(site.get(&format!("/stats?{filter}")).await["total"]["requests"], 0, "{filter}");
        assert_eq!(site.get(&format!("/capture/requests?{filter}")).await["requests"], json!([]), "{filter}");
    }
    assert_eq!(site.get(&format!("/refusals?key={KEY}")).await["refusals"], json!([]));
    assert_eq!(site.get("/usage/summary?by=model&team=legal").await["sums"], json!([]));

    for path in ["/keys/workstation", "/teams/counsel", "/models/own"] {
        site.send(Method::DELETE, path, Value::Null).await;
    }
    site.assert_totals(1, 1).await;
    let entry = site.log_entry(&served).await;
    assert_eq!([&entry["key"], &entry["team"], &entry["model"]], ["workstation", "counsel", "own"]);
    assert_eq!(content(&site.reader, &served).await["key"], "workstation");
    assert!(site.views_containing("workstation", &rejected).await.contains(&"/console/usage?by=key".to_owned()));
    let reply = successor.chat(&chat_body("m", "x", 12)).await.unwrap();
    assert_eq!(site.log_entry(reply.header("x-request-id")).await["captured"], false);
}

#[tokio::test]
async fn a_rotated_provider_key_survives_a_restart_and_never_passes_to_another_host() {
    let mut app = app().pool("m", |pool| pool).start().await.unwrap();
    let other = Upstream::start().await;
    let put = async |app: &TestApp, path: &str, mut body: Value| {
        body["untested"] = true.into();
        admin_ok(&app.client, Method::PUT, path, body).await;
    };
    let sent = async |app: &TestApp, model: &str, upstream: &Upstream| {
        assert_eq!(app.client.chat(&chat_body(model, "x", 12)).await.unwrap().status, 200);
        upstream.calls().last().unwrap().header("authorization").unwrap_or_default().to_owned()
    };
    put(&app, "/models/m", json!({ "over_file": true, "set": { "api_key": "sk-override" } })).await;
    put(&app, "/models/own", json!({ "set": { "base_url": app.upstream.base_url() } })).await;
    for target in ["m", "own"] {
        put(&app, &format!("/target-keys/{target}"), json!({ "key": "sk-rotated" })).await;
    }
    app.restart().await.unwrap();
    for model in ["m", "own"] {
        assert_eq!(sent(&app, model, &app.upstream).await, "Bearer sk-rotated", "{model}");
    }

    for (upstream, expected) in [(&other, ""), (&app.upstream, "Bearer sk-rotated")] {
        admin_ok(&app.client, Method::DELETE, "/models/own", Value::Null).await;
        put(&app, "/models/own", json!({ "set": { "base_url": upstream.base_url() } })).await;
        assert_eq!(sent(&app, "own", upstream).await, expected);
    }
}

#[tokio::test]
async fn a_forgotten_user_appears_in_no_report_and_the_totals_remain() {
    let site = Site::start().await;
    site.add_model(json!({})).await;
    let [served, rejected] = leave_records(&site, "own").await;
    let rule = json!({ "events": ["quota_reached"], "destinations": ["ops"] });
    admin_ok(&site.member, Method::PUT, "/alert-rules/quotas", rule).await;
    let mode = json!({ "mode": "monitor", "for": format!("key:{KEY}") });
    admin_ok(&site.member, Method::PUT, "/firewall/rules/card", mode).await;
    admin_ok(&site.member, Method::POST, "/models/own", json!({})).await;
    received(&site.alerts, "zenobia").await;
    let views = site.views_containing("zenobia", &rejected).await;
    assert!(ADMIN_VIEWS.iter().all(|view| views.iter().any(|found| found == view)), "{views:?}");

    let erasure = cli_json(&site.app.gateway, &["user", "forget", EMAIL, "--yes"]).await;
    assert_eq!(site.views_containing("zenobia", &rejected).await, [""; 0]);
    site.assert_totals(1, 1).await;
    assert_eq!(site.log_entry(&served).await["cost_nano_usd"], COST);
    assert_eq!(site.reader.admin(Method::GET, &format!("/capture/requests/{served}"), None).await.unwrap().0, 404);
    let rules = site.get("/firewall").await["rules"].to_string();
    assert!(!rules.contains("zenobia") && !rules.contains("forgotten"), "{rules}");
    assert!(!site.get("/alert-rules").await.to_string().contains("zenobia"));
    assert!(!format!("{:?}", site.metrics().await.samples).contains("zenobia"));
    assert_eq!(site.app.client.chat(&chat_body("own", "x", 12)).await.unwrap().status, 200);
    let remaining = erasure["remaining"].to_string();
    for part in ["traces, alerts, backups", "settings_history"] {
        assert!(remaining.contains(part), "{remaining}");
    }
}

#[tokio::test]
async fn a_forgotten_users_rejections_leave_the_memory_of_every_node() {
    // Without the request log, all rejections come from memory.
    let cluster = ClusterBuilder::new(GATEWAYD, 2).set("usage.decisions_days", 0).start().await.unwrap();
    wait_for_feature_level(&cluster).await;
    let admin = &cluster.clients[0];
    admin_ok(admin, Method::POST, "/users", json!({ "name": "zenobia" })).await;
    let key = admin.create_key(&json!({ "name": KEY, "user": "zenobia" })).await.unwrap();
    for client in [admin.with_key(&key), cluster.clients[1].with_key(&key), admin.clone()] {
        assert_eq!(client.chat(&chat_body("unknown", "x", 1)).await.unwrap().status, 404);
    }
    let keys = async || -> Vec<Value> {
        let list = admin_ok(admin, Method::GET, "/refusals?all_nodes=true", Value::Null).await;
        list["refusals"].as_array().unwrap().iter().map(|rejection| rejection["key"].clone()).collect()
    };
    assert_eq!(keys().await, ["test", KEY, KEY]);
    cli_json(&cluster.nodes[0], &["user", "forget", "zenobia", "--yes"]).await;
    assert_eq!(keys().await, ["test"]);
}

#[tokio::test]
async fn an_export_moves_settings_but_no_records_and_an_apply_is_audited() {
    let folder = tempfile::tempdir().unwrap();
    let scheduled = app().set("backups.folder", folder.path().to_str().unwrap());
    let (site, other) =
        tokio::join!(Site::start_with(scheduled.set("backups.passphrase", "a passphrase for backups")), Site::start());
    site.add_model(json!({ "region": "eu-west-1" })).await;
    site.send(Method::PUT, "/firewall/rules/card", json!({ "mode": "enforce", "unreadable": "pass" })).await;
    let [served, _] = leave_records(&site, "own").await;
    let export = String::from_utf8(gateway(&site.app.gateway, &["config", "export"]).await.stdout).unwrap();
    for absent in [METRICS_TOKEN, site.collector.url(), "a passphrase", "sk-own", "bob@acme.com", &served] {
        assert!(!export.contains(absent), "{absent}: {export}");
    }

    let file = other.app.gateway.data_dir().with_extension("settings");
    std::fs::write(&file, export).unwrap();
    let applied = gateway(&other.app.gateway, &["config", "apply", file.to_str().unwrap()]).await;
    let output = output_text(&applied);
    assert!(applied.status.success() && output.contains("omitted the provider API key"), "{output}");
    other.assert_totals(0, 0).await;
    assert_eq!(other.get("/logs").await["requests"], json!([]));
    assert_eq!(other.get("/cluster/backups").await["state"], "disabled");
    other.chat("own", "my card is 4111 1111 1111 1111", 400).await;
    other.chat("own", "x", 200).await;
    assert!(signed_in(&other.app).await.get("/console/models").await.1.contains(">own</a>"));

    // Pruning a key deletes none of its records.
    let mut settings = site.get("/config/settings").await["settings"].take();
    site.send(Method::PUT, "/config/settings", json!({ "settings": settings })).await;
    settings["keys"].as_object_mut().unwrap().remove(KEY).unwrap();
    settings["teams"]["legal"]["budget_nano_usd"] = (4 * COST).into();
    site.send(Method::PUT, "/config/settings", json!({ "settings": settings, "prune": true })).await;
    site.assert_totals(1, 1).await;
    assert_eq!(site.log_entry(&served).await["key"], KEY);
    let audit = site.get("/audit").await.to_string();
    for action in ["config.plan", "key.revoke", "team.update"] {
        assert!(audit.contains(action), "{action}: {audit}");
    }
    let remaining = async || site.metrics().await.get("tokligence_team_budget_remaining_usd", &[("team", "legal")]);
    wait_until(async || remaining().await == Some(0.75)).await;
    site.wait_for("/cluster/backups", "current").await;
}
