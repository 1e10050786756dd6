//! Tests what a coding agent receives from a model, compared with another key on the same gateway.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{app, client_with};
use serde_json::json;
use support::Reply;
use support::client::chat_body;

#[tokio::test]
async fn model_generated_values_are_preserved_only_for_a_coding_agent() {
    let model_output = "assert valid('made.up@example.com')";
    let app =
        app().script(Reply::tokens(9).text(model_output.to_owned())).pool("m", |pool| pool).start().await.unwrap();
    let agent = client_with(&app, json!({ "name": "agent" })).await;
    cli_json(&app.gateway, &["guardrail", "set", "all", "redact"]).await;
    cli_json(&app.gateway, &["guardrail", "coding-agent", "--key", "agent"]).await;
    assert!(output_text(&gateway(&app.gateway, &["guardrail", "list"]).await).contains("Coding agents: key agent."));
    let body = chat_body("m", "write a test like that for ann@example.com", 20);
    assert!(super::body_text(&agent.chat(&body).await.unwrap()).contains(model_output));
    assert!(!super::last_upstream_body(&app).contains("ann@"), "its requests are looked at as before");
    assert!(super::body_text(&app.client.chat(&body).await.unwrap()).contains("valid('<EMAIL_"));

    cli_json(&app.gateway, &["guardrail", "coding-agent", "--key", "agent", "--off"]).await;
    assert!(super::body_text(&agent.chat(&body).await.unwrap()).contains("valid('<EMAIL_"));
    for (args, expected_text) in
        [(&["--key", "agent", "--off"][..], "is not marked as a coding agent"), (&[], "--key NAME")]
    {
        let output = gateway(&app.gateway, &[&["guardrail", "coding-agent"], args].concat()).await;
        assert!(!output.status.success() && output_text(&output).contains(expected_text), "{}", output_text(&output));
    }
}

#[tokio::test]
async fn a_number_from_the_request_is_replaced_in_the_response_only_by_a_response_only_rule() {
    let model_output = "Her NHS number is 943 476 5919.";
    let app =
        app().script(Reply::tokens(9).text(model_output.to_owned())).pool("m", |pool| pool).start().await.unwrap();
    let ask = async || super::body_text(&app.client.chat(&chat_body("m", "whose is 9434765919?", 20)).await.unwrap());
    cli_json(&app.gateway, &["guardrail", "set", "uk_nhs", "redact"]).await;
    assert!(ask().await.contains(model_output));
    cli_json(&app.gateway, &["guardrail", "set", "uk_nhs", "--looks-at", "answers"]).await;
    assert!(ask().await.contains("number is <UK_NHS_"));
}
