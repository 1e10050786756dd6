//! Tests the history entry, the rollback and the stored baseline of a LiteLLM import.

use super::{KEYS, admin, assert_verdicts, cli, import, import_command, status};
use crate::command::output_text;
use crate::migrations::proxy_database;
use crate::rig::{app, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::{PostgresServer, TestApp};

fn priced_model(number: u32) -> String {
    format!(
        "model_list: [{{ model_name: chat, litellm_params: {{ model: openai/a, api_base: UPSTREAM, \
         api_key: sk-v{number}, input_cost_per_token: {number}e-6, output_cost_per_token: 0 }} }}]"
    )
}

/// Waits until `key` works, and returns the provider API key that its request used.
async fn provider_key(app: &TestApp, key: &str) -> String {
    wait_until(async || status(app, key, "chat").await == 200).await;
    app.upstream.calls().last().unwrap().header("authorization").unwrap().to_owned()
}

#[tokio::test]
async fn an_import_can_be_rolled_back_and_repeated() {
    let server = PostgresServer::start().unwrap();
    let url = proxy_database(&server);
    let app = app().start().await.unwrap();
    let database = ["--database", url.as_str()];
    let settings = async || admin(&app, Method::GET, "/config/settings", None).await["settings"].clone();
    let empty = settings().await;
    let text = output_text(&import_command(&app, &priced_model(1), &database).output().await.unwrap());
    let undo = text.split('`').find_map(|part| part.strip_prefix("gateway config rollback ")).expect(&text);
    let plans = admin(&app, Method::GET, "/config/plans", None).await;
    assert_eq!(plans["plans"].as_array().unwrap().iter().map(|plan| &plan["kind"]).collect::<Vec<_>>(), ["import"]);
    assert_eq!(provider_key(&app, "sk-1234").await, "Bearer sk-v1");
    let imported = settings().await;

    cli(&app, &format!("config rollback {undo}")).await;
    assert_eq!(settings().await, empty);
    wait_until(async || status(&app, "sk-1234", "chat").await == 401).await;
    import(&app, &priced_model(1), &database).await;
    assert_eq!(settings().await, imported);
    for key in ["sk-1234", "sk-of-ida-00000000002", "sk-old-00000000000007"] {
        assert_eq!(provider_key(&app, key).await, "Bearer sk-v1");
    }
    assert_eq!(import(&app, &priced_model(1), &database).await["previous_version"], Value::Null, "nothing changed");

    // The rollback of a later import restores the baseline too, so the same changes can be imported again.
    server.sql("litellm", &format!("UPDATE {KEYS} SET rpm_limit = 77 WHERE key_alias = 'rotated'")).unwrap();
    let changed = import(&app, &priced_model(2), &database).await;
    let updated = settings().await;
    cli(&app, &format!("config rollback {}", changed["previous_version"])).await;
    assert_eq!(settings().await, imported);
    assert_eq!(provider_key(&app, "sk-1234").await, "Bearer sk-v1");
    import(&app, &priced_model(2), &database).await;
    assert_eq!((settings().await, &cli(&app, "key show rotated").await["rpm"]), (updated, &json!(77)));
    assert_eq!(provider_key(&app, "sk-1234").await, "Bearer sk-v2");
}

#[tokio::test]
async fn targets_are_merged_by_name_with_a_baseline_in_the_released_format() {
    let app = app().start().await.unwrap();
    let yaml = |rpm: u32| {
        let params = format!("litellm_params: {{ model: openai/a, api_base: UPSTREAM, rpm: {rpm}, weight: 1 }}");
        let target = |id: &str| format!("- {{ model_name: m, model_info: {{ id: {id} }}, {params} }}\n");
        format!("model_list:\n{}", ["west", "east"].map(target).concat())
    };
    import(&app, &yaml(10), &[]).await;
    let baseline = admin(&app, Method::GET, "/import-baselines/litellm", None).await;
    assert_eq!(baseline["settings"]["models"]["m"]["targets"]["west"]["max_rpm"], 10, "{baseline}");
    let mut config = admin(&app, Method::GET, "/config", None).await;
    config["models"]["m"]["targets"][0]["max_rpm"] = json!(77);
    admin(&app, Method::PUT, "/config", Some(&config)).await;
    for _ in 0..2 {
        assert_verdicts(&import(&app, &yaml(20), &[]).await, &["by_hand model m: targets.west.max_rpm"]);
    }
    let targets = &admin(&app, Method::GET, "/config", None).await["models"]["m"]["targets"];
    assert_eq!(json!([targets[0]["name"], targets[0]["max_rpm"], targets[1]["max_rpm"]]), json!(["west", 77, 20]));
    assert_verdicts(&import(&app, &priced_model(1), &[]).await, &["by_hand model m: model_name"]);

    let unnamed = json!({ "models": { "x": { "targets": [{ "base_url": "a" }, { "base_url": "b" }] } } });
    for (settings, problem) in [(json!({ "teams": { "x": {} } }), "`teams`"), (unnamed, "unique name")] {
        let body = json!({ "from": "litellm", "merge": true, "settings": settings });
        let (status, error) = app.client.admin(Method::PUT, "/people", Some(&body)).await.unwrap();
        assert!(status == 400 && error.to_string().contains(problem), "{error}");
    }
}
