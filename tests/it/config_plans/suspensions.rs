//! An apply or rollback lifts no suspension that the file does not mention.

use super::{apply, export, get, run_on_file, send};
use crate::command::cli_json;
use crate::rig::{app, client_with, wait_until};
use reqwest::Method;
use serde_json::json;
use support::client::chat_body;
use support::{GatewayClient, TestApp};

async fn start() -> TestApp {
    app().pool("m", |pool| pool).start().await.unwrap()
}

async fn suspend(app: &TestApp, path: &str) {
    send(&app.client, Method::PATCH, path, json!({ "suspended": true })).await;
}

async fn is_suspended(app: &TestApp, path: &str) -> bool {
    get(&app.client, path).await["suspended_at"].is_string()
}

async fn works(key: &GatewayClient) -> bool {
    key.chat(&chat_body("m", "x", 5)).await.unwrap().status == 200
}

#[tokio::test]
async fn only_an_explicit_entry_lifts_a_suspension() {
    let app = start().await;
    apply(&app.gateway, &[], "format = 2\n[teams.search]\n[users.ann]\n").await;
    let leaked = client_with(&app, json!({ "name": "leaked" })).await;
    let file = export(&app.gateway).await;
    assert!(!file.contains("suspended"), "{file}");
    let entries =
        [("/teams/search", "[teams.search]\n"), ("/users/ann", "[users.ann]\n"), ("/keys/leaked", "[keys.leaked]\n")];
    for (path, _) in entries {
        suspend(&app, path).await;
    }
    let (code, output) = run_on_file(&app.gateway, &["diff"], &file).await;
    assert!(code == 0 && output.contains(r#"team "search", user "ann" and key "leaked""#), "{output}");

    // The entries change in another setting, so that each is written.
    let with =
        |line: &str| entries.iter().fold(file.clone(), |file, (_, head)| file.replace(head, &[head, line].concat()));
    apply(&app.gateway, &["--prune"], &with("rpm = 60\n")).await;
    for (path, _) in entries {
        assert!(is_suspended(&app, path).await && get(&app.client, path).await["rpm"] == 60, "{path}");
    }
    assert!(!works(&leaked).await);

    apply(&app.gateway, &[], &with("suspended = false\n")).await;
    for (path, _) in entries {
        assert!(!is_suspended(&app, path).await, "{path}");
    }
    wait_until(async || works(&leaked).await).await;
}

#[tokio::test]
async fn a_new_owner_does_not_end_the_suspension_of_the_old_one() {
    let app = start().await;
    apply(&app.gateway, &[], "format = 2\n[teams.search]\n[teams.ranking]\nparent = \"search\"\n[users.ann]\n").await;
    let laptop = client_with(&app, json!({ "name": "laptop", "user": "ann" })).await;
    let bot = client_with(&app, json!({ "name": "bot", "team": "ranking" })).await;
    let file = export(&app.gateway).await;
    // The file has the former names of objects that it does not own, so the apply creates a new user and a new team.
    for path in ["/users/ann", "/teams/search"] {
        send(&app.client, Method::PATCH, path, json!({ "name": "former", "suspended": true })).await;
    }
    apply(&app.gateway, &["--prune"], &format!("owner = \"other\"\n{file}")).await;
    assert!(is_suspended(&app, "/keys/laptop").await && is_suspended(&app, "/teams/ranking").await);
    assert!(!is_suspended(&app, "/keys/bot").await, "the key's team is suspended instead");
    assert!(!works(&laptop).await && !works(&bot).await);
}

#[tokio::test]
async fn a_rollback_lifts_no_suspension() {
    let app = start().await;
    apply(&app.gateway, &[], "format = 2\n[users.ann]\n[users.bob]\n").await;
    let version = get(&app.client, "/config").await["version"].to_string();
    apply(&app.gateway, &[], "format = 2\n[users.ann]\nsuspended = true\nrpm = 60\n").await;
    let report = cli_json(&app.gateway, &["config", "rollback"]).await;
    assert!(report["notes"].to_string().contains("gateway user resume"), "{report}");
    assert!(is_suspended(&app, "/users/ann").await && get(&app.client, "/users/ann").await["rpm"] != 60);

    // The rollback creates a pruned user again, and would delete a user whom the next apply creates again.
    apply(&app.gateway, &[], "format = 2\n[users.bob]\nsuspended = true\n[users.eve]\n").await;
    apply(&app.gateway, &["--prune"], "format = 2\n[users.ann]\n[users.eve]\n").await;
    suspend(&app, "/users/eve").await;
    cli_json(&app.gateway, &["config", "rollback", &version]).await;
    for path in ["/users/ann", "/users/bob", "/users/eve"] {
        assert!(is_suspended(&app, path).await, "{path}");
    }
}

#[tokio::test]
async fn a_failed_apply_undoes_its_own_suspension() {
    let app = start().await;
    apply(&app.gateway, &[], "format = 2\n[users.ann]\n").await;
    let file = "format = 2\n[users.ann]\nsuspended = true\n[keys.bot]\ncache = { ttl_s = 99999999 }\n";
    let (code, output) = run_on_file(&app.gateway, &["apply"], file).await;
    assert!(code != 0 && output.contains("Nothing was changed"), "{output}");
    assert!(!is_suspended(&app, "/users/ann").await);
}
