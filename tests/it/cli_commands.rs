//! `gateway status`, the one-step `gateway model create`, and the former names of commands and options.

use crate::command::{cli_json, gateway, output_text, run};
use crate::rig::app;
use serde_json::json;

#[tokio::test]
async fn status_summarizes_the_cluster_its_models_and_its_issues() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let status = cli_json(&app.gateway, &["status"]).await;
    assert_eq!(status["endpoint"], app.gateway.base_url());
    assert_eq!(status["versions"], json!([env!("CARGO_PKG_VERSION")]));
    assert_eq!(status["cluster"]["state"], "healthy", "{status}");
    let state_of_m = |status: &serde_json::Value| {
        status["models"].as_array().unwrap().iter().find(|model| model["name"] == "m").unwrap()["state"].clone()
    };
    assert_eq!(state_of_m(&status), "available");

    let targets = cli_json(&app.gateway, &["model", "target", "list", "m"]).await;
    cli_json(&app.gateway, &["model", "circuit", "open", targets[0]["name"].as_str().unwrap()]).await;
    let status = cli_json(&app.gateway, &["status"]).await;
    assert_eq!(state_of_m(&status), "unavailable");
    assert!(status["active_issues"].as_u64().unwrap() > 0, "{status}");
    let text = output_text(&gateway(&app.gateway, &["status"]).await);
    assert!(text.contains("healthy (1 of 1 node up") && text.contains("`gateway doctor`"), "{text}");

    let with_wrong_key = run(&["status", "--endpoint", &app.gateway.base_url(), "--admin-key", "wrong"]).await;
    assert_eq!(with_wrong_key.status.code(), Some(7));
    assert!(output_text(&with_wrong_key).contains("rejected the key as invalid"), "{}", output_text(&with_wrong_key));
}

#[tokio::test]
async fn one_command_creates_a_model_with_its_price_limits_and_fallback() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let url = app.upstream.base_url();
    let create = ["model", "create", "acme", "--base-url", &url, "--input-price", "3", "--output-price", "15"];

    // A rejected model leaves neither a model nor a price behind.
    let rejected = gateway(&app.gateway, &[&create[..], &["--fallback", "missing"]].concat()).await;
    assert_eq!(rejected.status.code(), Some(1), "{}", output_text(&rejected));
    assert!(output_text(&rejected).contains("The price was not set."), "{}", output_text(&rejected));
    for list in [&["model", "list"][..], &["model", "price", "list"]] {
        assert!(!cli_json(&app.gateway, list).await.to_string().contains("acme"), "{list:?}");
    }
    let without_url = output_text(&gateway(&app.gateway, &["model", "create", "foo"]).await);
    assert!(without_url.contains("`--base-url` is required"), "{without_url}");
    assert_eq!(gateway(&app.gateway, &create[..7]).await.status.code(), Some(2), "an output price is required");

    let options = ["--rpm", "600", "--tpm", "2M", "--fallback", "m"];
    let created = cli_json(&app.gateway, &[&create[..], &options].concat()).await;
    assert_eq!(created["fallback"], json!(["m"]));
    assert_eq!(created["price"]["output_nano_usd_per_1k"], 15_000_000);
    let limits = cli_json(&app.gateway, &["model", "limits", "show", "acme"]).await;
    assert_eq!(limits["limits"]["rpm"], 600);
    assert_eq!(limits["limits"]["tokens_per_min"], 2_000_000);
    let shown = output_text(&gateway(&app.gateway, &["model", "show", "acme"]).await);
    assert!(shown.contains("$3.00 input, $15.00 output") && shown.contains("acme: closed"), "{shown}");

    // A model from the configuration file gets a price without being overridden.
    let priced = cli_json(&app.gateway, &["model", "update", "m", "--input-price", "1", "--output-price", "2"]).await;
    assert_eq!(priced["from"], "file");
    assert_eq!(priced["price"]["input_nano_usd_per_1k"], 1_000_000);
}
