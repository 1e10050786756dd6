//! Tests `gateway config export`, `apply` and `rollback` on all settings of a cluster.

mod files;
mod generator;
mod interruptions;
mod observed_state;
mod ownership;
mod parents;
mod previews;
mod rollbacks;
mod round_trip;
mod suspensions;
mod workflow;

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{app, client_with, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::{GatewayClient, GatewayProcess, PostgresServer};

/// Sends an admin request that must succeed.
async fn send(client: &GatewayClient, method: Method, path: &str, body: Value) -> Value {
    let (status, response) = client.admin(method, path, Some(&body).filter(|body| !body.is_null())).await.unwrap();
    assert!(status < 300, "{path} {body}: {status} {response}");
    response
}

async fn get(client: &GatewayClient, path: &str) -> Value {
    send(client, Method::GET, path, Value::Null).await
}

/// Returns the sorted names of all teams, users or keys.
async fn names(client: &GatewayClient, kind: &str) -> Vec<String> {
    let list = get(client, &format!("/{kind}")).await;
    let names = list[kind].as_array().unwrap().iter().map(|item| item["name"].as_str().unwrap().to_owned());
    std::collections::BTreeSet::from_iter(names).into_iter().collect()
}

async fn export(node: &GatewayProcess) -> String {
    let output = gateway(node, &["config", "export"]).await;
    assert!(output.status.success(), "{}", output_text(&output));
    String::from_utf8(output.stdout).unwrap()
}

/// Saves a settings file next to the node's data directory, and returns its path.
fn save(node: &GatewayProcess, text: &str) -> String {
    let path = node.data_dir().with_extension("settings");
    std::fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Runs `gateway config` with `args` on a file that contains `text`. Returns the exit code and the output.
async fn run_on_file(node: &GatewayProcess, args: &[&str], text: &str) -> (i32, String) {
    let output = gateway(node, &[&["config"][..], args, &[&save(node, text)]].concat()).await;
    (output.status.code().unwrap(), output_text(&output))
}

/// Applies a file, checks that no differences remain, and returns the output of the apply.
async fn apply(node: &GatewayProcess, flags: &[&str], text: &str) -> String {
    let (code, output) = run_on_file(node, &[&["apply"][..], flags].concat(), text).await;
    assert_eq!(code, 0, "{output}");
    let (code, problems) = run_on_file(node, &["check"], text).await;
    assert_eq!(code, 0, "the offline check admits every file that can be applied: {problems}");
    let (code, differences) = run_on_file(node, &["diff"], text).await;
    assert_eq!(code, 0, "{differences}");
    output
}

#[tokio::test]
async fn pruning_every_model_needs_a_flag() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    apply(&app.gateway, &[], "format = 2\n[provider.local.chat]\ndialect = \"loopback\"\n").await;
    assert!(apply(&app.gateway, &[], "format = 2").await.contains("`--prune` deletes them: model \"chat\""));
    let (code, output) = run_on_file(&app.gateway, &["apply", "--prune"], "format = 2").await;
    assert!(code != 0 && output.contains("--delete-all-models"), "{output}");
    assert_eq!(get(&app.client, "/config").await["models"], json!({ "chat": { "dialect": "loopback" } }));
    assert!(apply(&app.gateway, &["--prune", "--delete-all-models"], "format = 2").await.contains("chat removed"));
    assert_eq!(get(&app.client, "/config").await["models"], json!({}));
}

#[tokio::test]
async fn only_prune_deletes_and_a_rollback_restores_no_revoked_key_or_forgotten_user() {
    let postgres = PostgresServer::start().unwrap();
    let database = postgres.create_database("gateway").unwrap();
    let app = app().pool("m", |pool| pool).set("identity.database_url", database).start().await.unwrap();
    let client = &app.client;
    let empty = export(&app.gateway).await;
    send(client, Method::POST, "/teams", json!({ "name": "legal", "rpm": 60, "regions": ["eu"] })).await;
    for name in ["ann", "bob"] {
        let user = json!({ "name": name, "email": format!("{name}@example.com"), "team": "legal" });
        send(client, Method::POST, "/users", user).await;
    }
    send(client, Method::PUT, "/firewall/rules/email", json!({ "for": "team:legal", "mode": "redact" })).await;
    let bot = client_with(&app, json!({ "name": "bot" })).await;
    let status = async || bot.chat(&chat_body("m", "x", 5)).await.unwrap().status;
    apply(&app.gateway, &[], &export(&app.gateway).await).await;
    apply(&app.gateway, &[], "format = 2\n[teams]\n[users]\n[keys]\n").await;
    assert_eq!((names(client, "users").await.len(), status().await), (2, 200));

    let output = apply(&app.gateway, &["--prune"], &empty).await;
    assert!(output.find("user ann removed").unwrap() < output.find("Applied as version").unwrap(), "{output}");
    assert_eq!([names(client, "teams").await, names(client, "users").await], [[""; 0]; 2]);
    assert_eq!(status().await, 401);
    cli_json(&app.gateway, &["user", "forget", "ann@example.com", "--yes"]).await;

    let report = cli_json(&app.gateway, &["config", "rollback"]).await;
    assert!(report["notes"].to_string().contains("stays revoked"), "{report}");
    assert_eq!([names(client, "users").await, names(client, "keys").await], [["bob"], ["test"]]);
    assert_eq!(status().await, 401);
    assert_eq!(get(client, "/users/bob").await["team"], "legal");
    let team = get(client, "/teams/legal").await;
    assert_eq!(json!([team["rpm"], team["regions"]]), json!([60, ["eu"]]));
    let settings = get(client, "/config/settings").await;
    assert_eq!(settings["settings"]["firewall"]["email"]["modes"], json!({ "team:legal": "redact" }));
}

#[tokio::test]
async fn a_rollback_keeps_later_renames_and_other_changes() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    send(&app.client, Method::POST, "/teams", json!({ "name": "search", "budget_nano_usd": 200 })).await;
    apply(&app.gateway, &[], "format = 2\n[teams.search]\nbudget_nano_usd = 2\n").await;
    send(&app.client, Method::PATCH, "/teams/search", json!({ "name": "find", "rpm": 60 })).await;
    cli_json(&app.gateway, &["config", "rollback"]).await;
    let team = get(&app.client, "/teams/find").await;
    assert_eq!(json!([team["budget_nano_usd"], team["rpm"]]), json!([200, 60]));
}

#[tokio::test]
async fn a_step_that_is_rejected_undoes_the_steps_before_it() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    send(&app.client, Method::POST, "/teams", json!({ "name": "search", "rpm": 60 })).await;
    let before = get(&app.client, "/config/settings").await["settings"].take();
    // Only the cache route knows the longest lifetime, so the last step fails after the others have run.
    let file = "format = 2\n[provider.local.chat]\ndialect = \"loopback\"\n[profiles.small]\nrpm = 5\n\
                [teams.search]\nprofile = \"small\"\n[teams.legal]\n[users.ann]\nteam = \"legal\"\n\
                [keys.bot]\nuser = \"ann\"\ncache = { ttl_s = 99999999 }\n";
    let (code, output) = run_on_file(&app.gateway, &["apply"], file).await;
    assert!(code != 0 && output.contains("\"bot\"") && output.contains("Nothing was changed"), "{output}");
    assert_eq!(get(&app.client, "/config/plans").await["plans"][0]["status"], "undone");
    assert_eq!(get(&app.client, "/config/settings").await["settings"], before);
    apply(&app.gateway, &[], &file.replace("99999999", "60")).await;
}

#[tokio::test]
async fn a_handwritten_file_has_no_differences_after_it_is_applied() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let file = "format = 2\n[teams.legal]\nbudget_usd = \"12.5\"\nregions = [\"EU\"]\ntag = \" law \"\ncache = {}\n\
                [users.ann]\nemail = \"Ann@example.com\"\n[keys.bot]\nuser = \"ann@example.com\"\ntier = \"internal\"\n\
                scopes = [\"embeddings\", \"chat\"]\nexpires_on = \"2090-01-01\"\n";
    apply(&app.gateway, &[], file).await;
    assert_eq!(get(&app.client, "/teams/legal").await["budget_nano_usd"], 12_500_000_000_u64);
    assert_eq!(get(&app.client, "/keys/bot").await["user"], "ann");
    let (code, output) = run_on_file(&app.gateway, &["apply"], &format!("{file}expires_in_s = 60\n")).await;
    assert!(code != 0 && output.contains("every apply would extend the key"), "{output}");
    cli_json(&app.gateway, &["user", "delete", "ann", "--yes"]).await;
    let output = apply(&app.gateway, &[], file).await;
    assert!(output.contains("key bot added"), "the deletion frees the key's name: {output}");
}

#[tokio::test]
async fn a_file_without_a_format_is_rejected() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let price = json!({ "input_nano_usd_per_1k": 1, "output_nano_usd_per_1k": 2, "image_nano_usd": 40 });
    send(&app.client, Method::PUT, "/prices/m", price).await;
    let file = "[prices.m]\ninput_nano_usd_per_1k = 5\noutput_nano_usd_per_1k = 2\n";
    let (code, output) = run_on_file(&app.gateway, &["apply"], file).await;
    assert!(code != 0 && output.contains("Run `gateway config export` to get a current file"), "{output}");
    let output = apply(&app.gateway, &[], &format!("format = 2\n{file}")).await;
    assert!(output.contains("- image_usd = 0.00000004"), "{output}");
}

#[tokio::test]
async fn end_users_are_neither_exported_nor_pruned() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    send(&app.client, Method::PUT, "/profiles/chat", json!({ "rpm": 600 })).await;
    let webui = client_with(&app, json!({ "name": "webui", "people_by": "user", "people_profile": "chat" })).await;
    let mut body = chat_body("m", "x", 5);
    body["user"] = "mara@example.com".into();
    assert_eq!(webui.chat(&body).await.unwrap().status, 200);
    wait_until(async || names(&app.client, "users").await.len() == 1).await;
    let file = export(&app.gateway).await;
    assert!(!file.contains("mara"), "{file}");
    assert_eq!(apply(&app.gateway, &["--prune"], &file).await.trim(), "No changes.");
}

#[tokio::test]
async fn a_model_is_deleted_only_together_with_the_settings_that_refer_to_it() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let kept = "format = 2\n[provider.local.kept]\ndialect = \"loopback\"\n";
    let schedule = "[time_rules.night]\nfrom = \"22:00\"\nto = \"06:00\"\nset = [{ of = \"chat\", max_rpm = 5 }]\n";
    apply(&app.gateway, &[], &format!("{kept}[provider.local.chat]\ndialect = \"loopback\"\n{schedule}")).await;
    let (code, output) = run_on_file(&app.gateway, &["apply", "--prune"], &format!("{kept}{schedule}")).await;
    assert!(code != 0 && output.contains("refers to model \"chat\""), "{output}");
    let (status, error) = app.client.admin(Method::POST, "/config/rollback", Some(&json!({ "to": 0 }))).await.unwrap();
    assert!(status == 400 && error.to_string().contains("night"), "{error}");
    // A client can delete the model first, and its schedule in a later call.
    let no_models = json!({ "models": {}, "dry_run": true });
    let (status, outcome) = app.client.admin(Method::PUT, "/config", Some(&no_models)).await.unwrap();
    assert!(status == 200 && outcome["notes"][0].as_str().unwrap().contains("night"), "{outcome}");
    apply(&app.gateway, &["--prune"], kept).await;
    assert_eq!(get(&app.client, "/time-rules").await["time_rules"], json!([]));
}

#[tokio::test]
async fn only_a_root_admin_applies_and_only_roles_that_see_all_teams_export() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    send(&app.client, Method::POST, "/teams", json!({ "name": "legal" })).await;
    for (role, export_status) in [("gateway_admin", 200), ("auditor", 200), ("finance", 403), ("team_lead", 403)] {
        send(&app.client, Method::POST, "/users", json!({ "name": role, "role": role, "team": "legal" })).await;
        let key = app.client.create_key(&json!({ "name": role, "user": role, "scopes": ["admin"] })).await.unwrap();
        let client = GatewayClient::new(&app.gateway.base_url(), "", &key);
        let statuses = [
            client.admin(Method::GET, "/config/settings", None).await,
            client.admin(Method::POST, "/config/settings/diff", Some(&json!({ "settings": { "format": 2 } }))).await,
            client.admin(Method::PUT, "/config/settings", Some(&json!({ "settings": {} }))).await,
            client.admin(Method::POST, "/config/settings/rollback", Some(&json!({}))).await,
        ];
        assert_eq!(statuses.map(|response| response.unwrap().0), [export_status, export_status, 403, 403], "{role}");
    }
}
