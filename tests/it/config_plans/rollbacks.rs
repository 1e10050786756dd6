//! Tests that undoing an apply keeps rotated provider API keys and the edits that were made after the apply.

use super::{apply, export, get, names, run_on_file, send};
use crate::command::cli_json;
use crate::rig::app;
use reqwest::Method;
use serde_json::{Value, json};
use support::TestApp;
use support::client::chat_body;

async fn set_model(app: &TestApp, name: &str, settings: Value) {
    send(&app.client, Method::PUT, &format!("/models/{name}"), json!({ "untested": true, "set": settings })).await;
}

/// Sends a request to the model `chat`, and returns the provider API key that the upstream receives.
async fn sent_key(app: &TestApp) -> Option<String> {
    app.upstream.clear();
    app.client.chat(&chat_body("chat", "x", 5)).await.unwrap();
    let call = app.upstream.calls().pop().unwrap();
    call.header("authorization").map(|value| value.trim_start_matches("Bearer ").to_owned())
}

async fn roll_back(app: &TestApp) -> String {
    let report = cli_json(&app.gateway, &["config", "rollback"]).await;
    report["notes"].as_array().unwrap().iter().map(|note| note.as_str().unwrap()).collect()
}

#[tokio::test]
async fn undoing_an_apply_does_not_bring_back_a_replaced_provider_key() {
    let mut app = app().pool("m", |pool| pool).start().await.unwrap();
    let url = app.upstream.base_url();
    set_model(&app, "chat", json!({ "base_url": url, "api_key": "sk-old" })).await;
    send(&app.client, Method::PUT, "/target-keys/chat", json!({ "key": "sk-new", "untested": true })).await;
    let moved = export(&app.gateway).await.replace(&url, &format!("{url}/moved"));

    let failing = format!("{moved}\n[teams.legal]\ncache = {{ ttl_s = 99999999 }}\n");
    assert_ne!(run_on_file(&app.gateway, &["apply"], &failing).await.0, 0);
    assert_eq!(get(&app.client, "/config/plans").await["plans"][0]["status"], "undone");
    assert_eq!(sent_key(&app).await.as_deref(), Some("sk-new"));

    let output = apply(&app.gateway, &[], &moved).await;
    assert!(output.contains("Target \"chat\" has no provider API key after this change"), "{output}");
    assert!(output.contains("omitted the provider API key for \"chat\""), "{output}");
    app.restart().await.unwrap();
    roll_back(&app).await;
    assert_eq!(sent_key(&app).await.as_deref(), Some("sk-new"));
}

#[tokio::test]
async fn a_rollback_keeps_later_changes_to_models() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let url = app.upstream.base_url();
    set_model(&app, "chat", json!({ "base_url": url, "api_key": "sk-old", "max_rpm": 600 })).await;
    let version = get(&app.client, "/config").await["version"].to_string();
    let file = format!(
        "format = 2\n[provider.local.chat]\nbase_url = \"{url}\"\nmax_rpm = 1200\n\
         [provider.local.applied]\ndialect = \"loopback\"\n"
    );
    apply(&app.gateway, &[], &file).await;
    set_model(&app, "chat", json!({ "api_key": "sk-new" })).await;
    set_model(&app, "later", json!({ "dialect": "loopback" })).await;

    assert_eq!(roll_back(&app).await, "The rollback keeps the later changes to `api_key` of model \"chat\".");
    let chat = json!({ "base_url": url, "max_rpm": 600 });
    let expected = json!({ "chat": chat, "later": { "dialect": "loopback" } });
    assert_eq!(get(&app.client, "/config").await["models"], expected);
    assert_eq!(sent_key(&app).await.as_deref(), Some("sk-new"));
    cli_json(&app.gateway, &["config", "rollback", &version]).await;
    assert_eq!(get(&app.client, "/config").await["models"], json!({ "chat": chat }));
}

#[tokio::test]
async fn a_rollback_keeps_and_reports_later_edits_of_the_same_entry() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let client = &app.client;
    let file = |rpm: u64| {
        format!(
            "format = 2\n[teams.search]\nrpm = {rpm}\ntag = \"t{rpm}\"\n\
             [prices.m]\ninput_nano_usd_per_1k = {rpm}\noutput_nano_usd_per_1k = 1\n"
        )
    };
    apply(&app.gateway, &[], &file(10)).await;
    apply(&app.gateway, &[], &(file(20) + "[firewall.email]\nmodes = { cluster = \"redact\" }\n")).await;
    send(client, Method::PATCH, "/teams/search", json!({ "rpm": 3 })).await;
    send(client, Method::PUT, "/firewall/rules/email", json!({ "for": "team:search", "mode": "redact" })).await;
    let future = json!({ "input_nano_usd_per_1k": 7, "output_nano_usd_per_1k": 7, "from": "2090-01-01" });
    send(client, Method::PUT, "/prices/m", future).await;

    let notes = roll_back(&app).await;
    for kept in ["`rpm` of \"search\"", "`modes` of \"email\"", "`later` of \"m\""] {
        assert!(notes.contains(kept), "{notes}");
    }
    let settings = get(client, "/config/settings").await["settings"].take();
    assert_eq!(settings["teams"]["search"], json!({ "rpm": 3, "tag": "t10" }));
    assert_eq!(settings["firewall"]["email"]["modes"], json!({ "team:search": "redact" }));
    let price = &settings["prices"]["m"];
    assert_eq!([&price["input_nano_usd_per_1k"], &price["later"][0]["input_nano_usd_per_1k"]], [10, 7]);
    assert_eq!(cli_json(&app.gateway, &["config", "rollback"]).await["changes"], json!([]));
}

#[tokio::test]
async fn a_team_is_not_deleted_with_settings_that_the_plan_does_not_show() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let client = &app.client;
    apply(&app.gateway, &[], "format = 2\n[teams.nw]\n[teams.unused]\n").await;
    let schedule = json!({ "from": "22:00", "to": "06:00", "set": [{ "of": "team:nw", "rpm": 5 }] });
    send(client, Method::PUT, "/time-rules/night", schedule).await;
    send(client, Method::PUT, "/firewall/rules/email", json!({ "for": "team:nw", "mode": "redact" })).await;
    let mut expected = get(client, "/config/settings").await["settings"].take();

    let (code, rejection) = run_on_file(&app.gateway, &["apply", "--prune"], "format = 2\n[teams]\n").await;
    assert_ne!(code, 0, "{rejection}");
    for output in [rejection, roll_back(&app).await] {
        assert!(output.contains("\"night\" in section") && output.contains("\"email\" in section"), "{output}");
    }
    assert_eq!(names(client, "teams").await, ["nw"]);
    expected["teams"] = json!({ "nw": {} });
    assert_eq!(get(client, "/config/settings").await["settings"], expected);
}
