//! Tests external guardrails as operators configure them. `services/name-finder/Makefile` tests `tokligence-names` itself.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{app, client_with};
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::{TestApp, WebhookReceiver};

async fn rule(app: &TestApp, name: &str) -> Value {
    let rules = app.client.admin(Method::GET, "/firewall", None).await.unwrap().1;
    rules["rules"].as_array().unwrap().iter().find(|rule| rule["name"] == name).unwrap().clone()
}

#[tokio::test]
async fn name_detection_runs_only_where_it_is_enabled() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    // This server responds, but not in the format of the real program.
    let other = WebhookReceiver::start(&[]).await.unwrap();
    cli_json(&app.gateway, &["team", "create", "clinic"]).await;
    let clinic = client_with(&app, json!({ "name": "ward", "team": "clinic" })).await;
    let set = gateway(&app.gateway, &["guardrail", "set", "names", "--team", "clinic", "--names", other.url()]).await;
    for expected_text in
        ["names: disabled, monitor for team clinic", "Start `tokligence-names`", "more than 150,000 new characters"]
    {
        assert!(output_text(&set).contains(expected_text), "{}", output_text(&set));
    }
    cli_json(&app.gateway, &["guardrail", "set", "all", "redact"]).await;
    cli_json(&app.gateway, &["guardrail", "set", "all", "redact", "--team", "clinic"]).await;
    let body = chat_body("m", "Ann Lee", 20);
    assert_eq!((app.client.chat(&body).await.unwrap().status, clinic.chat(&body).await.unwrap().status), (200, 503));
}

#[tokio::test]
async fn cloud_guardrails_are_configured_by_name_and_errors_are_reported() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let arn = "arn:aws:bedrock:eu-central-1:123456789012:guardrail/abc123";
    // The rules are disabled, so no external service is called.
    let set =
        async |args: &[&str]| gateway(&app.gateway, &[&["guardrail", "set", "guard", "disabled"], args].concat()).await;
    for (args, expected_text) in [
        (&["--bedrock-guardrail", "abc123"][..], "by its ARN"),
        (&["--bedrock-guardrail", arn, "--guardrail-version", "../1"], "a number or DRAFT"),
        (&["--openai-moderation"], "env:OPENAI_API_KEY"),
        (
            &["--prompt-shields", "https://a.example", "--beyond", "pass"],
            "applies only to guardrails of the type `names`",
        ),
        (&["--prompt-shields", "https://a.example", "--names"], "Create a separate guardrail for each"),
        (&["--names", "--entity", "PERSONS"], "chosen from PERSON, LOCATION"),
    ] {
        let output = set(args).await;
        assert!(
            !output.status.success() && output_text(&output).contains(expected_text),
            "{args:?}: {}",
            output_text(&output)
        );
    }
    for (args, kind, url) in [
        (&["--bedrock-guardrail", arn][..], "bedrock_guardrail", "https://bedrock-runtime.eu-central-1.amazonaws.com"),
        (&["--service-url", "https://private.example"], "bedrock_guardrail", "https://private.example"),
        (&["--openai-moderation", "--service-key", "env:KEY"], "openai_moderation", "https://api.openai.com/v1"),
        (&["--prompt-shields", "https://a.example"], "prompt_shields", "https://a.example"),
    ] {
        assert!(set(args).await.status.success(), "{args:?}");
        let rule = rule(&app, "guard").await;
        assert_eq!(json!([rule["kind"], rule["service"]["url"], rule["looks_at"]]), json!([kind, url, "requests"]));
    }
    assert_eq!(rule(&app, "guard").await["service"]["key"], "", "the key of one service goes to no other");
}
