//! Tests that a provider's 403 is treated as specific to the client, until several clients receive it and no request
//! succeeds.

use crate::rig::{app, client_with};
use serde_json::json;
use support::client::chat_body;
use support::{Reply, ReplyAction};

#[tokio::test]
async fn a_403_is_passed_through_until_three_callers_get_it_and_no_request_succeeds() {
    let error_body = r#"{"error":{"message":"upstream-key may not use this model","type":"x","code":"not_yours"}}"#;
    let rejection =
        Reply { act: ReplyAction::Status { status: 403, body: Some(error_body.into()) }, ..Reply::default() };
    let app = app().pool("m", |pool| pool).set("circuit.failures", 1).start().await.unwrap();
    let callers = [
        client_with(&app, json!({ "name": "a" })).await,
        client_with(&app, json!({ "name": "b" })).await,
        client_with(&app, json!({ "name": "c" })).await,
    ];
    let [passed_through, key_rejected, open] =
        [(403, "not_yours"), (502, "upstream_key_refused"), (503, "circuit_open")];
    let served = (200, "");
    for (step, (caller, expected)) in [
        (0, passed_through),
        (1, passed_through),
        // A successful request shows that the provider API key is valid.
        (1, served),
        (2, passed_through),
        (0, passed_through),
        (0, passed_through),
        (1, key_rejected),
        (2, open),
    ]
    .into_iter()
    .enumerate()
    {
        app.upstream.set(if expected == served { Reply::tokens(1) } else { rejection.clone() });
        let got = callers[caller].chat(&chat_body("m", "hello", 20)).await.unwrap();
        let body = String::from_utf8_lossy(&got.body).into_owned();
        let code = if got.status == 200 { String::new() } else { got.error_code() };
        assert_eq!((got.status, code.as_str()), expected, "step {step}: {body}");
        assert!(!body.contains("upstream-key"), "{body}");
        if expected == passed_through {
            assert!(body.contains("*** may not use this model"), "{body}");
        }
        if expected == key_rejected {
            // The ledger records the failure after a short delay.
            crate::rig::wait_until(async || {
                app.client.admin(reqwest::Method::GET, "/circuits/m", None).await.unwrap().1["state"] == "open"
            })
            .await;
        }
    }
    assert!(app.gateway.log().contains("the provider rejected this target's API key"), "{}", app.gateway.log());
}
