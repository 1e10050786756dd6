//! Tests which entries a file can change and prune, and the drift that a diff reports.

use super::{apply, export, get, names, run_on_file, send};
use crate::access::company::Company;
use crate::command::cli_json;
use crate::rig::app;
use reqwest::Method;
use serde_json::{Value, json};

#[tokio::test]
async fn a_file_prunes_only_what_it_has_named() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let node = &app.gateway;
    let client = &app.client;
    let file = |owner: &str, entries: &str| format!("format = 2\nowner = \"{owner}\"\n{entries}");
    apply(node, &["--prune"], &file("a", "[teams.a1]\n[teams.a2]\n[firewall.card]\nmode = \"redact\"\n")).await;
    apply(node, &["--prune"], &file("b", "[teams.b1]\n[provider.local.chat]\ndialect = \"loopback\"\n")).await;
    send(client, Method::POST, "/teams", json!({ "name": "manual" })).await;
    send(client, Method::PUT, "/firewall/rules/email", json!({ "mode": "redact" })).await;

    apply(node, &["--prune"], &file("a", "[teams.a1]\n")).await;
    assert_eq!(names(client, "teams").await, ["a1", "b1", "manual"]);
    let settings = get(client, "/config/settings").await["settings"].take();
    assert_eq!(settings["firewall"], json!({ "email": { "modes": { "cluster": "redact" } } }));
    assert_eq!(settings["models"], json!({ "chat": { "dialect": "loopback" } }));

    // A rollback also undoes an adoption.
    apply(node, &[], &file("a", "[teams.a1]\n[teams.manual]\nrpm = 5\n")).await;
    cli_json(node, &["config", "rollback"]).await;
    apply(node, &["--prune"], &file("a", "[teams.a1]\n")).await;
    assert_eq!(names(client, "teams").await, ["a1", "b1", "manual"]);

    send(client, Method::POST, "/keys", json!({ "name": "by-hand", "team": "a1" })).await;
    let (code, output) = run_on_file(node, &["apply", "--prune"], &file("a", "")).await;
    assert!(code == 1 && output.contains("\"by-hand\"") && output.contains("needs team \"a1\""), "{output}");
}

#[tokio::test]
async fn unrelated_files_with_the_same_name_do_not_prune_each_other() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let node = &app.gateway;
    let client = &app.client;
    let prune = async |entries: &str| apply(node, &["--prune"], &format!("format = 2\n{entries}")).await;
    prune("owner = \"team.toml\"\n[teams.a1]\n[teams.a2]\n").await;
    assert!(prune("owner = \"team.toml\"\n[teams.b]\n").await.contains("shares no entry"));
    prune("owner = \"team.toml\"\n").await;
    prune("owner = \"team.toml\"\n[teams.a1]\n").await;
    assert_eq!(names(client, "teams").await, ["a1", "b"]);
    prune("owner = \"team.toml#2\"\n[teams.c]\n").await;
    assert_eq!(names(client, "teams").await, ["a1", "c"]);
}

#[tokio::test]
async fn a_guardrail_keeps_the_modes_that_people_set() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let node = &app.gateway;
    let client = &app.client;
    let file = |modes: &str| format!("format = 2\n[teams.own]\n[firewall.email]\nmodes = {{ {modes} }}\n");
    apply(node, &["--prune"], &file("cluster = \"monitor\", \"team:own\" = \"redact\"")).await;
    for (team, mode) in [("strict", "redact"), ("exempt", "disabled")] {
        send(client, Method::POST, "/teams", json!({ "name": team })).await;
        send(client, Method::PUT, "/firewall/rules/email", json!({ "for": format!("team:{team}"), "mode": mode }))
            .await;
    }
    apply(node, &["--prune"], &file("cluster = \"monitor\"")).await;
    let modes = get(client, "/config/settings").await["settings"]["firewall"]["email"]["modes"].take();
    assert_eq!(modes, json!({ "cluster": "monitor", "team:strict": "redact" }));
    let (code, output) = run_on_file(node, &["apply", "--prune"], "format = 2\n[teams.own]\n").await;
    assert!(code == 1 && output.contains("someone has set it for `team:strict`"), "{output}");
}

#[tokio::test]
async fn a_renamed_object_is_still_the_files_object() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let node = &app.gateway;
    let client = &app.client;
    let file = "format = 2\n[teams.search]\nrpm = 5\n[keys.bot]\nteam = \"search\"\n";
    apply(node, &["--prune"], file).await;
    let ids = async || json!([get(client, "/teams/search").await["id"], get(client, "/keys/bot").await["id"]]);
    let before = ids().await;
    send(client, Method::PATCH, "/teams/search", json!({ "name": "find" })).await;
    send(client, Method::PATCH, "/keys/bot", json!({ "name": "robot" })).await;
    apply(node, &["--prune"], file).await;
    assert_eq!(ids().await, before);
    assert_eq!(get(client, "/keys/bot").await["revoked_at"], Value::Null);
    cli_json(node, &["config", "rollback"]).await;
    assert_eq!(get(client, "/keys/robot").await["team"], "find");
}

#[tokio::test]
async fn no_file_or_spreadsheet_creates_an_erased_person_again() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let node = &app.gateway;
    let client = &app.client;
    let file = "format = 2\n[users.ann]\nemail = \"Ann@example.com\"\n[users.bob]\n[keys.anns]\nuser = \"ann\"\n\
                [firewall.email]\nmodes = { \"key:anns\" = \"disabled\", cluster = \"redact\" }\n";
    apply(node, &[], file).await;
    cli_json(node, &["user", "forget", "ann", "--yes"]).await;
    let output = apply(node, &["--prune"], file).await;
    assert!(output.contains("belong to an erased user: \"ann\" in section `users` and \"anns\""), "{output}");
    let row = |name: &str, email: &str| json!({ "name": name, "email": email });
    let rows = json!({ "users": [row("Ann Lee", "ann@example.com"), row("ann", "other@example.com")] });
    let result = send(client, Method::PUT, "/people", rows).await;
    assert_eq!(json!([result["made"], result["skipped"][0]["name"]]), json!([1, "Ann Lee"]), "{result}");
    assert_eq!(get(client, "/users/ann").await["email"], "other@example.com");
}

#[tokio::test]
async fn a_diff_reports_the_drift_that_an_apply_leaves() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let node = &app.gateway;
    let client = &app.client;
    let url = app.upstream.base_url();
    let file = format!(
        "format = 2\n[provider.local.chat]\nbase_url = \"{url}\"\napi_key = \"sk-file\"\n\
         [[provider.local.same.targets]]\nname = \"same\"\nbase_url = \"{url}\"\napi_key = \"sk-file\"\n"
    );
    apply(node, &[], &file).await;
    for model in ["chat", "m"] {
        cli_json(node, &["model", "limits", "update", model, "--rpm", "7"]).await;
    }
    send(client, Method::PUT, "/target-keys/same", json!({ "key": "sk-pasted", "untested": true })).await;
    send(client, Method::PUT, "/target-keys/chat", json!({ "key": "sk-pasted", "untested": true })).await;
    send(client, Method::POST, "/users", json!({ "name": "extra", "role": "root_admin" })).await;
    send(client, Method::POST, "/keys", json!({ "name": "extra", "user": "extra", "scopes": ["admin"] })).await;
    assert_eq!(run_on_file(node, &["apply", "--prune"], &file).await.0, 0);
    let (code, output) = run_on_file(node, &["diff", "--prune"], &file).await;
    assert!(code == 3 && !output.contains("sk-"), "{output}");
    for drift in [
        "`max_rpm` of model \"chat\" is 7 instead of none",
        "limits of model \"m\" are overridden",
        "Model \"chat\" uses a provider API key that was set at runtime",
        "Model \"same@same\" uses a provider API key that was set at runtime",
        "User \"extra\" is a root_admin whom no file manages",
        "API key \"extra\" acts as a root_admin",
    ] {
        assert!(output.contains(drift), "{drift}: {output}");
    }
    let (code, output) = run_on_file(node, &["diff", "--prune"], &export(node).await).await;
    assert_eq!(code, 0, "{output}");
}

#[tokio::test]
async fn a_file_that_needs_a_directory_user_leaves_the_team_to_the_directory() {
    let company = Company::start().await;
    let node = &company.app.gateway;
    let client = &company.app.client;
    for name in ["ann", "lea"] {
        company.sign_in(name, &["red"]).await;
    }
    let schedule = json!({ "from": "22:00", "to": "06:00", "set": [{ "of": "user:ann", "rpm": 5 }] });
    send(client, Method::PUT, "/time-rules/night", schedule).await;
    let file = export(node).await;
    assert!(file.contains("[users.ann]") && !file.contains("lea@"), "{file}");
    company.sign_in("ann", &["blue"]).await;
    assert_eq!(apply(node, &["--prune"], &file).await.trim(), "No changes.");
    assert_eq!(get(client, "/users/ann").await["team"], "blue");
    assert_eq!(names(client, "users").await, ["ann", "lea"]);
}

#[tokio::test]
async fn a_sync_is_authorized_like_the_routes_and_can_be_rolled_back() {
    let company = Company::start().await;
    let node = &company.app.gateway;
    let root = &company.root;
    root.send_ok("POST ~/users", json!({ "name": "gus", "role": "gateway_admin" })).await;
    root.send_ok("POST ~/users", json!({ "name": "ann", "email": "ann@example.com", "rps": 2 })).await;
    let gus = root.key("POST ~/keys", json!({ "name": "gus", "user": "gus", "scopes": ["admin"] })).await;
    let ann = json!({ "name": "Ann Lee", "email": "ann@example.com", "rpm": 9, "team": "new" });
    let rows = |role: &str| json!({ "teams": [{ "name": "new" }], "users": [ann, { "name": "eve", "role": role }] });
    let rejected = gus.send_ok("PUT ~/people", rows("root_admin")).await;
    assert_eq!(json!([rejected["done"], rejected["refused"]]), json!([false, 1]), "{rejected}");
    assert_eq!(root.get("~/config/plans").await["plans"], json!([]));

    assert_eq!(gus.send_ok("PUT ~/people", rows("auditor")).await["done"], true);
    let user = root.get("~/users/ann@example.com").await;
    assert_eq!(json!([user["name"], user["rps"], user["rpm"], user["team"]]), json!(["Ann Lee", 0, 9, "new"]));
    cli_json(node, &["config", "rollback"]).await;
    let user = root.get("~/users/ann@example.com").await;
    assert_eq!(json!([user["name"], user["rps"], user["rpm"], user["team"]]), json!(["ann", 2, 0, null]));
    assert_eq!(names(&company.app.client, "users").await, ["ann", "gus"]);
}
