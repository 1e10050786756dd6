//! Tests that no telemetry is sent to the gateway's developers unless an operator has opted in.

use crate::command::{gateway, output_text};
use crate::rig::{GATEWAYD, app, sized_body};
use serde_json::{Value, json};
use std::time::Duration;
use support::{ClusterBuilder, WebhookReceiver};

#[tokio::test]
async fn p3_priv_001_no_telemetry_is_sent_by_default_or_without_consent() {
    let hook = WebhookReceiver::start(&[200]).await.unwrap();
    for (enabled, consent) in [(false, "1"), (true, ""), (true, "0")] {
        let app = app().pool("m", |pool| pool).set("telemetry.base_url", hook.url()).set("telemetry.enabled", enabled);
        let app = app.set("telemetry.consent", consent).start().await.unwrap();
        assert_eq!(app.client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
        let shown = gateway(&app.gateway, &["telemetry", "show"]).await;
        assert!(output_text(&shown).starts_with("Telemetry is off: "), "{}", output_text(&shown));
        // Check that nothing is sent during this time.
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    assert_eq!(hook.calls().len(), 0);
}

#[tokio::test]
#[ignore = "long"]
async fn an_opted_in_cluster_sends_one_report_that_matches_the_preview() {
    let hook = WebhookReceiver::start(&[200]).await.unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).set("telemetry.enabled", true);
    let mut cluster =
        cluster.set("telemetry.consent", "1").set("telemetry.base_url", hook.url()).start().await.unwrap();
    let calls = hook.wait_calls(1).await;
    let sent: Value = serde_json::from_slice(&calls[0].body).unwrap();
    for node in &cluster.nodes {
        let shown = gateway(node, &["telemetry", "show", "--output", "json"]).await;
        let shown: Value = serde_json::from_slice(&shown.stdout).unwrap();
        assert_eq!((&shown["report"], &shown["sends"]), (&sent, &json!(true)));
    }
    let fields: Vec<&String> = sent.as_object().unwrap().keys().collect();
    assert_eq!(fields, ["database", "install_id", "nodes", "platform", "version"]);
    assert_eq!(sent["nodes"], 3);
    let headers: Vec<&String> = calls[0].headers.keys().collect();
    assert_eq!(headers, ["accept", "content-length", "content-type", "host"], "and nothing says who sends");
    // A new leader checks five seconds after its election, and finds that the report was already sent.
    let first = cluster.leader().await.unwrap();
    cluster.nodes[first - 1].kill9().await.unwrap();
    cluster.leader().await.unwrap();
    // Check that the new leader does not send a second report.
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert_eq!(hook.calls().len(), 1);
}
