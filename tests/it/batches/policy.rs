//! A batch line that has waited is checked again before it is sent.

use super::services::{batches_at, start_in_front_of, start_provider};
use super::{create, lines, results, wait_for_end, wait_for_lines};
use crate::rig::{TEST_TIMEOUT, app, client_with, wait_until};
use crate::user_management::run_line_json;
use serde_json::json;
use std::time::Duration;
use support::Reply;
use tokio::net::TcpListener;

#[tokio::test]
async fn queued_lines_are_not_sent_while_the_key_is_suspended_or_after_the_regions_change() {
    let app = app().pool("m", |pool| pool.concurrent(1).set("region", "us")).script(Reply::tokens(2).held());
    let app = app.start().await.unwrap();
    run_line_json(&app, &["team", "create", "legal"]).await;
    let client = client_with(&app, json!({"name": "desk", "team": "legal"})).await;
    let batch = create(&client, &lines(3)).await;
    app.upstream.wait_in_flight(1).await;
    // No metric shows queued lines. A line that reaches the queue later has the same result.
    tokio::time::sleep(Duration::from_millis(500)).await;
    run_line_json(&app, &["key", "suspend", "desk"]).await;
    app.upstream.open();
    wait_until(async || {
        run_line_json(&app, &["batch", "list", "--all-keys"]).await.to_string().contains("is suspended")
    })
    .await;
    run_line_json(&app, &["team", "update", "legal", "--regions", "eu"]).await;
    run_line_json(&app, &["key", "resume", "desk"]).await;
    let [responses, errors] = results(&client, &wait_for_end(&client, &batch).await).await;
    assert_eq!((responses.len(), app.upstream.stats().requests), (1, 1));
    assert!(errors.iter().all(|line| line["response"]["status_code"] == 403), "{errors:?}");
}

#[tokio::test]
async fn queued_lines_are_not_sent_after_a_revocation_or_a_deletion() {
    let commands: [&[&str]; 4] = [
        &["key", "revoke", "desk", "--yes"],
        &["user", "forget", "ann", "--yes"],
        &["team", "delete", "legal", "--yes"],
        &["model", "delete", "m", "--yes"],
    ];
    futures_util::future::join_all(commands.map(async |command| {
        let app = app().pool("other", |pool| pool).script(Reply::tokens(2).held()).start().await.unwrap();
        let url = app.upstream.base_url();
        run_line_json(&app, &["model", "create", "m", "--base-url", &url, "--concurrency", "1", "--skip-test"]).await;
        run_line_json(&app, &["team", "create", "legal"]).await;
        run_line_json(&app, &["user", "create", "ann", "--team", "legal"]).await;
        create(&client_with(&app, json!({"name": "desk", "user": "ann"})).await, &lines(4)).await;
        app.upstream.wait_in_flight(1).await;
        // State 1 means that the worker has claimed the line.
        wait_for_lines(&app, "state = 1", 4).await;
        run_line_json(&app, command).await;
        app.upstream.open();
        // Depending on the command, the batch pauses, is deleted, or fails its remaining lines.
        wait_until(async || {
            let batches = run_line_json(&app, &["batch", "list", "--all-keys"]).await;
            let batch = &batches[0];
            batches == json!([]) || batch["tokligence"]["paused"].is_string() || batch["ended_at"].is_string()
        })
        .await;
        assert_eq!(app.upstream.stats().requests, 1, "{command:?}");
    }))
    .await;
}

#[tokio::test]
async fn a_line_is_not_submitted_to_a_batch_service_after_the_regions_change() {
    let provider = start_provider(Reply::tokens(5)).await;
    let app = start_in_front_of(&provider, "openai").await;
    run_line_json(&app, &["team", "create", "legal"]).await;
    let client = client_with(&app, json!({"name": "desk", "team": "legal"})).await;
    // An external guardrail that does not respond pauses the line after its caller was looked up.
    let guardrail = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", guardrail.local_addr().unwrap());
    run_line_json(&app, &["guardrail", "set", "slow", "monitor", "--guardrail", &url, "--deadline", "60s"]).await;
    let batch = create(&client, &lines(1)).await;
    let connection = tokio::time::timeout(TEST_TIMEOUT, guardrail.accept()).await.unwrap().unwrap();
    run_line_json(&app, &["team", "update", "legal", "--regions", "eu"]).await;
    drop(connection);
    tokio::spawn(async move { while guardrail.accept().await.is_ok() {} });
    let batch = wait_for_end(&client, &batch).await;
    assert!(batch["tokligence"]["provider_service"].is_object(), "{batch}");
    let [_, errors] = results(&client, &batch).await;
    assert_eq!(errors[0]["response"]["status_code"], 403);
    assert_eq!((batches_at(&provider).await.len(), provider.upstream.stats().requests), (0, 0));
}
