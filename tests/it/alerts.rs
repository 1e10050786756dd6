//! Tests alert delivery. The configured webhooks receive an alert when a problem starts and when it is resolved, and a
//! heartbeat every minute while the cluster is working.

use crate::circuits::gateway;
use crate::rig::{TEST_TIMEOUT, app};
use serde_json::{Value, json};
use std::time::Duration;
use support::{Reply, WebhookReceiver};

#[tokio::test]
#[ignore = "long"]
async fn webhooks_receive_alerts_resolutions_and_heartbeats() {
    // The webhook rejects the first alert, so the gateway retries the delivery.
    let hook = WebhookReceiver::start(&[503]).await.unwrap();
    let heart = WebhookReceiver::start(&[]).await.unwrap();
    let app = app().pool("m", |pool| pool).script(Reply::default());
    let app = app.set("quotas.alert_url", hook.url()).set("quotas.heartbeat_url", heart.url()).start().await.unwrap();
    tokio::time::timeout(TEST_TIMEOUT, heart.wait_calls(1)).await.expect("a heartbeat soon after the start");
    assert_eq!(gateway(&app.client, "model circuit open m").await.0, 0);
    let nth_alert = |call: usize| {
        let hook = hook.clone();
        async move {
            let calls = tokio::time::timeout(Duration::from_secs(60), hook.wait_calls(call + 1)).await.unwrap();
            serde_json::from_slice::<Value>(&calls[call].body).unwrap()
        }
    };
    let firing = nth_alert(0).await;
    assert_eq!(nth_alert(1).await, firing);
    assert_eq!(
        (&firing["type"], &firing["state"], &firing["severity"]),
        (&json!("finding"), &json!("began"), &json!("critical")),
        "{firing}"
    );
    assert!(firing["next"].as_str().unwrap().contains("gateway model circuit close"), "{firing}");
    assert_eq!(gateway(&app.client, "model circuit close m").await.0, 0);
    let resolved = nth_alert(2).await;
    assert_eq!((&resolved["id"], &resolved["state"]), (&firing["id"], &json!("over")), "{resolved}");
    // The command tests both the alert URL and the heartbeat URL.
    let (code, shown) = gateway(&app.client, "alert test").await;
    assert_eq!((code, shown.as_str()), (0, "alerts: delivered\nheartbeat: delivered\n"));
    assert_eq!(nth_alert(3).await["type"], "test");
}

#[tokio::test]
async fn an_alert_test_reports_a_failing_url_without_revealing_it() {
    let hook = WebhookReceiver::start(&[404]).await.unwrap();
    let app = app().set("quotas.alert_url", hook.url()).start().await.unwrap();
    let (code, shown) = gateway(&app.client, "alert test").await;
    assert_eq!(code, 3, "{shown}");
    assert!(
        shown.starts_with(
            "alerts: delivery failed: the server returned HTTP status 404\n\
             heartbeat: not configured (set `quotas.heartbeat_url`)"
        ),
        "{shown}"
    );
    assert!(!shown.contains("hidden-part-of-the-address"), "{shown}");
}
