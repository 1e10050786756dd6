//! A batch line that has waited is checked again before it is sent.

use super::services::{batches_at, before, provider};
use super::{create, ended, lines, results};
use crate::rig::{PATIENCE, app, client_with, until};
use crate::user_management::done;
use serde_json::json;
use std::time::Duration;
use support::Reply;
use tokio::net::TcpListener;

#[tokio::test]
async fn queued_lines_are_not_sent_while_the_key_is_suspended_or_after_the_regions_change() {
    let app = app().pool("m", |pool| pool.concurrent(1).set("region", "us")).script(Reply::tokens(2).held());
    let app = app.start().await.unwrap();
    done(&app, &["team", "create", "--name", "legal"]).await;
    let client = client_with(&app, json!({"name": "desk", "team": "legal"})).await;
    let batch = create(&client, &lines(3)).await;
    app.upstream.wait_in_flight(1).await;
    // No metric shows queued lines. A line that reaches the queue later has the same result.
    tokio::time::sleep(Duration::from_millis(500)).await;
    done(&app, &["key", "suspend", "desk"]).await;
    app.upstream.open();
    until(async || done(&app, &["batch", "list", "--all-keys"]).await.to_string().contains("is suspended")).await;
    done(&app, &["team", "update", "legal", "--regions", "eu"]).await;
    done(&app, &["key", "resume", "desk"]).await;
    let [responses, errors] = results(&client, &ended(&client, &batch).await).await;
    assert_eq!((responses.len(), app.upstream.stats().requests), (1, 1));
    assert!(errors.iter().all(|line| line["response"]["status_code"] == 403), "{errors:?}");
}

#[tokio::test]
async fn a_line_is_not_submitted_to_a_batch_service_after_the_regions_change() {
    let provider = provider(Reply::tokens(5)).await;
    let app = before(&provider, "openai").await;
    done(&app, &["team", "create", "--name", "legal"]).await;
    let client = client_with(&app, json!({"name": "desk", "team": "legal"})).await;
    // An external guardrail that does not respond pauses the line after its caller was looked up.
    let guardrail = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", guardrail.local_addr().unwrap());
    done(&app, &["firewall", "set", "slow", "monitor", "--guardrail", &url, "--deadline", "60s"]).await;
    let batch = create(&client, &lines(1)).await;
    let connection = tokio::time::timeout(PATIENCE, guardrail.accept()).await.unwrap().unwrap();
    done(&app, &["team", "update", "legal", "--regions", "eu"]).await;
    drop(connection);
    tokio::spawn(async move { while guardrail.accept().await.is_ok() {} });
    let batch = ended(&client, &batch).await;
    assert!(batch["tokligence"]["provider_service"].is_object(), "{batch}");
    let [_, errors] = results(&client, &batch).await;
    assert_eq!(errors[0]["response"]["status_code"], 403);
    assert_eq!((batches_at(&provider).await.len(), provider.upstream.stats().requests), (0, 0));
}
