//! Tests which pool and target receive a model's requests: aliases that change at runtime, work modes, and the output
//! of `gateway model explain`.

use crate::command::GATEWAY;
use crate::rig::{TEST_TIMEOUT, app};
use serde_json::Value as Json;
use support::client::chat_body;
use support::{GatewayClient, Reply, TestApp};
use toml::Value;

async fn explain_route(client: &GatewayClient, model: &str) -> (Json, String) {
    let line = |format: &'static str| {
        let mut command = tokio::process::Command::new(GATEWAY);
        command.args(["--endpoint", &client.url(""), "--admin-key", client.admin_key(), "--output", format]);
        command.args(["model", "explain", model]);
        command
    };
    let json = line("json").output().await.unwrap();
    let table = line("table").output().await.unwrap();
    assert!(json.status.success(), "{}", String::from_utf8_lossy(&json.stderr));
    (serde_json::from_slice(&json.stdout).unwrap(), String::from_utf8(table.stdout).unwrap())
}

async fn chat_status(app: &TestApp, model: &str) -> u16 {
    app.client.chat(&chat_body(model, "hello", 20)).await.unwrap().status
}

#[tokio::test]
async fn aliases_are_reloaded_when_the_file_changes_and_a_broken_file_changes_nothing() {
    let app = app().pool("m", |pool| pool.concurrent(4)).script(Reply::tokens(1)).start().await.unwrap();
    assert_eq!(chat_status(&app, "best").await, 404);
    let file = app.gateway.data_dir().with_extension("toml");
    let before = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("{before}\n[aliases]\nbest = \"m\"\n")).unwrap();
    let comes = async { while chat_status(&app, "best").await != 200 {} };
    tokio::time::timeout(TEST_TIMEOUT, comes).await.expect("the alias comes");

    std::fs::write(&file, format!("{before}\n[aliases]\nother = \"\"\n")).unwrap();
    let logged = async {
        while !app.gateway.log().contains("keeping the previous models and aliases") {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, logged).await.expect("the problem is told");
    assert_eq!(chat_status(&app, "best").await, 200);

    std::fs::write(&file, &before).unwrap();
    let goes = async { while chat_status(&app, "best").await != 404 {} };
    tokio::time::timeout(TEST_TIMEOUT, goes).await.expect("the alias goes");
}

#[tokio::test]
async fn a_route_is_explained_with_its_reasons() {
    let app = app()
        .pool("gpt-*", |pool| {
            let target = |name: &str, base_url: &str, weight: i64| {
                let entries = [("name", name.into()), ("base_url", base_url.into()), ("weight", Value::from(weight))];
                Value::Table(entries.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
            };
            let targets = vec![target("east", "http://127.0.0.1:1/v1", 3), target("west", "http://127.0.0.1:1/v1", 1)];
            pool.context(1_000).set("targets", targets).set("fallback", vec![Value::from("other")])
        })
        .pool("other", |pool| pool.concurrent(1))
        .set("aliases.best", "gpt-4o")
        .start()
        .await
        .unwrap();
    let (route, table) = explain_route(&app.client, "best").await;
    assert_eq!((&route["pool"], &route["target"]), (&"gpt-*".into(), &"east".into()), "{route}");
    let steps = route["steps"].as_array().unwrap().iter().map(|step| step.as_str().unwrap()).collect::<Vec<_>>();
    assert_eq!(
        steps,
        [
            "\"best\" is an alias for \"gpt-4o\"",
            "model \"gpt-*\" is the longest matching pattern",
            "the context window is 1,000 tokens (input and output), and a longer request is rejected with 400 context_length_exceeded",
            "work mode auto: requests are forwarded unchanged to targets that use the client's API format, and translated for other targets",
            "if no target responds, the request falls back to \"other\"",
            "target \"east\" of model \"gpt-*\" is available now",
        ]
    );
    assert_eq!(
        (&route["targets"][0]["share_percent"], &route["targets"][1]["share_percent"]),
        (&75.0.into(), &25.0.into())
    );
    assert_eq!(route["targets"][0]["upstream_model"], "gpt-4o");
    assert!(table.contains("east") && table.contains("75%"), "{table}");

    let (_, json) = app
        .client
        .admin(reqwest::Method::PUT, "/circuits/east", Some(&serde_json::json!({"state": "open"})))
        .await
        .unwrap();
    assert_eq!(json["by_hand"], true);
    let (route, _) = explain_route(&app.client, "gpt-4").await;
    assert_eq!(route["target"], "west", "{route}");
    assert!(route["targets"][0]["why"].as_str().unwrap().contains("circuit breaker is open"), "{route}");
    let (route, _) = explain_route(&app.client, "nothing").await;
    assert_eq!((&route["pool"], &route["target"]), (&Json::Null, &Json::Null));
}

#[tokio::test]
async fn a_work_mode_excludes_targets_that_need_the_other_mode() {
    for (mode, openai, anthropic) in [("auto", 200, 200), ("passthrough", 200, 400), ("translation", 400, 200)] {
        let app = app()
            .pool("openai", |pool| pool.concurrent(1))
            .pool("anthropic", |pool| pool.set("dialect", "anthropic").concurrent(1))
            .script(Reply::tokens(1))
            .set("routing.work_mode", mode);
        let app = app.start().await.unwrap();
        assert_eq!(
            (chat_status(&app, "openai").await, chat_status(&app, "anthropic").await),
            (openai, anthropic),
            "{mode}"
        );
    }
}
