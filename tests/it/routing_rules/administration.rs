//! Tests how routing rules are managed: validation, roles, renames, deletions, export and the console.

use super::{admin, body, chat_route, cli};
use crate::command::{gateway, output_text};
use crate::console::signed_in;
use crate::rig::{app, client_with, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::{GatewayClient, TestApp};

async fn start() -> TestApp {
    let app = app().pool("small", |pool| pool).start().await.unwrap();
    let url = app.upstream.base_url();
    cli(&app, &format!("model create acme/big --base-url {url} --skip-test")).await;
    cli(&app, &format!("model create spare --base-url {url} --skip-test")).await;
    app
}

async fn assert_fails(app: &TestApp, line: &str, expected: &str) {
    let output = gateway(&app.gateway, &line.split(' ').collect::<Vec<_>>()).await;
    assert!(!output.status.success() && output_text(&output).contains(expected), "{line}: {}", output_text(&output));
}

async fn rules(app: &TestApp) -> Value {
    cli(app, "model rule list acme/big").await["rules"].clone()
}

async fn new_member(app: &TestApp, team: &str, key: &str) -> GatewayClient {
    cli(app, &format!("team create {team}")).await;
    client_with(app, json!({ "name": key, "team": team })).await
}

#[tokio::test]
async fn rules_follow_renames_and_deletions_and_survive_an_export() {
    let mut app = start().await;
    let ann = new_member(&app, "research", "ann").await;
    cli(&app, "model rule set acme/big by-team --teams research --use-model small").await;
    cli(&app, "team update research --name science").await;
    let bob = new_member(&app, "research", "bob").await;
    assert_eq!(rules(&app).await, json!([{ "name": "by-team", "teams": ["science"], "use_model": "small" }]));
    assert_eq!(chat_route(&ann, &body("acme/big")).await, "small by-team");
    assert_eq!(chat_route(&bob, &body("acme/big")).await, "acme/big");

    let file = app.gateway.data_dir().with_extension("toml");
    let export = String::from_utf8(gateway(&app.gateway, &["config", "export"]).await.stdout).unwrap();
    assert!(export.contains(r#"teams = ["science"]"#), "{export}");
    std::fs::write(&file, &export).unwrap();
    let apply = format!("config apply {} --yes", file.display());
    assert_eq!(cli(&app, &apply).await["changes"], json!([]));
    // An applied rule has names, here of a team that the same plan creates.
    let rule = "[[provider.local.\"acme/big\".rules]]\nname = \"new\"\nteams = [\"sales\"]\nuse_model = \"spare\"";
    std::fs::write(&file, format!("{export}\n{rule}\n[teams.sales]\n")).unwrap();
    cli(&app, &apply).await;
    let eve = client_with(&app, json!({ "name": "eve", "team": "sales" })).await;
    assert_eq!(chat_route(&eve, &body("acme/big")).await, "spare new");
    cli(&app, "team update sales --name revenue").await;
    assert_eq!(rules(&app).await[1]["teams"], json!(["revenue"]));
    app.restart().await.unwrap();
    assert_eq!(chat_route(&app.client.with_key(eve.key()), &body("acme/big")).await, "spare new");

    cli(&app, "model rule set acme/big by-key --keys ann,bob --use-model spare --position 1").await;
    let deleted = admin(&app.client, Method::DELETE, "/teams/science", Value::Null).await;
    assert!(deleted["notes"].to_string().contains(r#"the whole routing rule \"by-team\""#), "{deleted}");
    let remaining = json!([
        { "name": "by-key", "keys": ["bob"], "use_model": "spare" },
        { "name": "new", "teams": ["revenue"], "use_model": "spare" },
    ]);
    wait_until(async || rules(&app).await == remaining).await;
}

#[tokio::test]
async fn invalid_changes_are_rejected_and_the_console_edits_and_explains_rules() {
    let app = start().await;
    let url = app.upstream.base_url();
    cli(&app, &format!("model target create acme/big reserved --base-url {url} --skip-test")).await;
    cli(&app, "model rule set acme/big nightly --tags nightly --use-model spare").await;
    cli(&app, "model rule set acme/big fill --prefer-targets reserved").await;
    for (line, expected) in [
        ("model rule set acme/big late --tags x --use-model small", "can never apply"),
        ("model rule set acme/big a --teams nobody --use-model small", "There is no team named \"nobody\""),
        ("model rule set acme/big a --use-model small --position 9", "must be from 1 to 3"),
        ("model rule set spare back --use-model acme/big", "would be routed back"),
        ("model rule set small a --use-model spare", "--over-file"),
        ("model rule set absent a --use-model spare", "was not found"),
        ("model rule delete acme/big absent", "has no routing rule named"),
        ("model delete spare --yes", "rules[1].use_model"),
        ("model target delete acme/big reserved --yes", "refers to target \"reserved\""),
        ("model explain acme/big --endpoint-type chats", "endpoint type must be"),
    ] {
        assert_fails(&app, line, expected).await;
    }
    let explanation = cli(&app, "model explain acme/big").await;
    assert_eq!([&explanation["rule"], &explanation["target"]], ["fill", "reserved"]);
    for (role, statuses) in [("gateway_admin", [200, 200]), ("auditor", [200, 403]), ("gateway_user", [403, 403])] {
        admin(&app.client, Method::POST, "/users", json!({ "name": role, "role": role })).await;
        let scopes = if role == "gateway_user" { ["chat"] } else { ["admin"] };
        let key = app.client.create_key(&json!({ "name": role, "user": role, "scopes": scopes })).await.unwrap();
        let client = GatewayClient::new(&app.gateway.base_url(), &key, &key);
        let rule = json!({ "name": "fill", "prefer_targets": ["reserved"] });
        let read = client.admin(Method::GET, "/routing-rules/acme/big", None).await.unwrap().0;
        let write = client.admin(Method::PUT, "/routing-rules/acme/big", Some(&rule)).await.unwrap().0;
        assert_eq!([read, write], statuses, "{role}");
    }

    let console = signed_in(&app).await;
    let page = console.get("/console/models/acme%2Fbig?tab=routing&explain=yes&tag=nightly").await.1;
    for text in ["Tag nightly", "Prefer target reserved", "Rule: <strong>nightly</strong>"] {
        assert!(page.contains(text), "{text}: {page}");
    }
    let page = console.get("/console/models/acme%2Fbig?tab=routing&dialog=delete-rule:nightly").await.1;
    let call = "delete /routing-rules/acme%2Fbig?name=nightly";
    assert!(page.contains(call), "{page}");
    console.post("/console/call", &[("_call", call)], "same-origin").await;
    assert_eq!(rules(&app).await, json!([{ "name": "fill", "prefer_targets": ["reserved"] }]));
}
