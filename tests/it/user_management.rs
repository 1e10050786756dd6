//! Tests managing users, teams and keys through the CLI against a real gateway.

use crate::rig::{app, sized_body};
use serde_json::Value;
use std::process::Output;
use support::TestApp;

pub(crate) async fn gateway(app: &TestApp, line: &[&str]) -> Output {
    let mut command = tokio::process::Command::new(crate::command::GATEWAY);
    command.args(["--yes", "--endpoint", &app.gateway.base_url()]);
    for (flag, value) in [("--admin-key", app.gateway.admin_key().unwrap()), ("--output", "json".to_owned())] {
        if !line.contains(&flag) {
            command.args([flag, &value]);
        }
    }
    command.args(line).output().await.unwrap()
}

pub(crate) async fn run_line_json(app: &TestApp, line: &[&str]) -> Value {
    let output = gateway(app, line).await;
    assert!(output.status.success(), "{line:?}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

async fn assert_fails(app: &TestApp, line: &[&str], code: i32, expected_text: &str) {
    let output = gateway(app, line).await;
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{line:?}: {stderr}");
    assert!(stderr.contains(expected_text), "{line:?}: {stderr}");
}

#[tokio::test]
async fn the_cli_manages_users_and_keys_with_correct_exit_codes() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    run_line_json(&app, &["team", "create", "core", "--rps", "50"]).await;
    let user = ["user", "create", "ann", "--email", "ann@x.org", "--team", "core", "--concurrency", "5"];
    assert_eq!(run_line_json(&app, &user).await["concurrency"], 5);
    assert_fails(&app, &user, 6, "A user with this email address already exists.").await;
    let key = ["key", "create", "app", "--user", "ann", "--rps", "100", "--budget-usd", "1.5", "--scope", "chat"];
    let key = run_line_json(&app, &key).await;
    assert_eq!(
        (&key["user"], &key["team"], &key["budget_nano_usd"]),
        (&"ann".into(), &"core".into(), &1_500_000_000_u64.into())
    );
    let client = app.client.with_key(key["key"].as_str().unwrap());
    assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    let models = client.send(client.request(reqwest::Method::GET, "/v1/models")).await.unwrap();
    assert_eq!((models.status, models.error_code().as_str()), (403, "route_not_allowed"));

    let changed = run_line_json(&app, &["key", "update", "app", "--tier", "partner", "--rps", "none"]).await;
    assert_eq!((&changed["priority"], &changed["rps"], &changed["version"]), (&3.into(), &0.into(), &2.into()));
    assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().header("x-tokligence-tier"), "partner");
    assert_fails(&app, &["key", "update", "app", "--if-version", "1", "--rps", "3"], 6, "settings (version 2)").await;
    let rotated = run_line_json(&app, &["key", "rotate", "app", "--overlap", "1h"]).await;
    let renewed = app.client.with_key(rotated["key"].as_str().unwrap());
    for client in [&client, &renewed] {
        assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    }
    run_line_json(&app, &["key", "revoke", "app"]).await;
    for client in [&client, &renewed] {
        assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 401);
    }
    assert_fails(&app, &["user", "show", "nobody"], 1, "User \"nobody\" was not found").await;
    assert_fails(&app, &["key", "create", "k", "--scope", "everything"], 1, "Each scope must be one of").await;
    assert_fails(&app, &["--admin-key", "wrong", "user", "list"], 7, "rejected the key as invalid").await;
    assert_fails(&app, &["user", "create", "x", "--rps", "0"], 2, "must be greater than 0").await;
    assert_eq!(run_line_json(&app, &["user", "list"]).await.as_array().unwrap().len(), 1);
    assert!(run_line_json(&app, &["team", "delete", "core"]).await["removed_at"].is_string());
    // The names of removed teams and users can be reused.
    let core = run_line_json(&app, &["team", "create", "core"]).await;
    assert_eq!(run_line_json(&app, &["team", "show", "core"]).await["id"], core["id"]);
    run_line_json(&app, &["user", "delete", "ann"]).await;
    run_line_json(&app, &user).await;
    let table = gateway(&app, &["--output", "table", "key", "list"]).await;
    assert!(String::from_utf8_lossy(&table.stdout).starts_with("NAME "), "{table:?}");
}

#[tokio::test]
async fn importing_users_from_a_file_is_all_or_nothing() {
    let app = app().start().await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("users.csv");
    let import = async |rows: &[u8]| {
        std::fs::write(&file, rows).unwrap();
        let output = gateway(&app, &["user", "import", file.to_str().unwrap()]).await;
        (output.status.code(), serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default())
    };
    let rows =
        b"name,email,role,team,tokens_per_day\nann,ann@x.org,,,1000\nbob,ANN@x.org,,,\neve,eve@x.org,gateway_admin,,\n\
                 ,x@x.org,,,\nann,,,,\ndan,,,nowhere,5\nkim,,,,1.000\n";
    let (code, report) = import(rows).await;
    let rejected: Vec<_> =
        report["refused"].as_array().unwrap().iter().map(|row| (&row["line"], &row["why"])).collect();
    let expected = [
        (3, "A user with this email address already exists."),
        (5, "`name` is required."),
        (6, "A user named \"ann\" already exists."),
        (
            7,
            "There is no team named \"nowhere\". Check the name with `gateway team list`, or create the team with \
             `gateway team create nowhere`.",
        ),
        (8, "tokens_per_day: \"1.000\" is ambiguous; write the number without commas or periods"),
    ];
    assert_eq!((code, report["made"].as_u64(), rejected.len()), (Some(1), Some(0), expected.len()), "{rejected:?}");
    for ((line, reason), (expected_line, expected)) in rejected.into_iter().zip(expected) {
        assert!(line == expected_line && reason == expected, "{line}: {reason}");
    }
    assert_eq!(run_line_json(&app, &["user", "list"]).await.as_array().unwrap().len(), 0);

    // Spreadsheets in much of Europe save CSV in this format.
    let rows = "Name;Email;Role;Tokens per day;Budget USD\r\nRenée;ann@x.org;;1000;2,5\r\neve;;gateway_admin;;\r\n";
    assert_eq!(import(rows.as_bytes()).await.1["made"], 2);
    let user = run_line_json(&app, &["user", "show", "ann@x.org"]).await;
    assert_eq!((&user["name"], &user["tokens_per_day"]), (&"Renée".into(), &1_000.into()));
    assert_eq!(user["budget_nano_usd"], 2_500_000_000_u64);
    assert_eq!(run_line_json(&app, &["user", "show", "eve"]).await["role"], "gateway_admin");
}

#[tokio::test]
async fn key_user_and_team_limits_apply_together_and_changes_apply_immediately() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    run_line_json(&app, &["team", "create", "core", "--tokens-per-day", "200"]).await;
    run_line_json(&app, &["user", "create", "ann", "--team", "core", "--tokens-per-day", "150"]).await;
    run_line_json(&app, &["user", "create", "bob", "--team", "core"]).await;
    let mut clients = Vec::new();
    for (name, user, limit) in [("a1", "ann", "100"), ("a2", "ann", "100"), ("b1", "bob", "100")] {
        let key = run_line_json(&app, &["key", "create", name, "--user", user, "--tokens-per-day", limit]).await;
        clients.push(app.client.with_key(key["key"].as_str().unwrap()));
    }
    app.upstream.set(support::Reply::tokens(87).prompt_tokens(13));
    let ask = async |client: usize| clients[client].chat(&sized_body("m", "x", 100)).await.unwrap();
    assert_eq!(ask(0).await.status, 200);
    // The user has only 50 tokens left, although the second key still has all of its 100.
    assert_eq!(ask(1).await.error_code(), "insufficient_quota");
    assert_eq!(ask(2).await.status, 200);
    // The team's quota is exhausted. Raising only the user's limit admits nothing, but raising the team's limit does.
    run_line_json(&app, &["user", "update", "ann", "--tokens-per-day", "1000"]).await;
    assert_eq!(ask(1).await.error_code(), "insufficient_quota");
    run_line_json(&app, &["team", "update", "core", "--tokens-per-day", "1000"]).await;
    let reply = ask(1).await;
    assert_eq!(reply.status, 200, "{}", reply.json());
}
