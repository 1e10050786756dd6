//! Tests batches and their files on a single node: SDK compatibility, isolation between callers, lower priority than
//! interactive requests, and the ways in which a batch ends.

mod budgets;
mod nodes;
mod policy;
mod services;
mod tables;

use crate::rig::{
    TEST_TIMEOUT, app, client_with, sized_body, spawn_chat_at_priority, upstream_prompts, usage_rows, wait_until,
};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use store::db::Database;
use store::db::sql::dynamic_sql;
use support::{ChatReply, GatewayClient, Reply, Script, TestApp};

const CHAT: &str = "/v1/chat/completions";

/// Returns a batch input of `count` lines, each of which reserves 100 tokens.
pub(crate) fn lines(count: usize) -> String {
    let line = |at| json!({ "custom_id": format!("l{at}"), "method": "POST", "url": CHAT, "body": sized_body("m", &format!("l{at}"), 100) });
    (0..count).map(|at| format!("{}\n", line(at))).collect()
}

async fn send_file(client: &GatewayClient, purpose: &str, content: &str) -> ChatReply {
    let field = |name: &str| format!("--b\r\nContent-Disposition: form-data; name={name}\r\n\r\n");
    let form =
        format!("{}{purpose}\r\n{}{content}\r\n--b--\r\n", field("purpose"), field("file; filename=\"in.jsonl\""));
    let request = client.request(Method::POST, "/v1/files").header("content-type", "multipart/form-data; boundary=b");
    client.send(request.body(form)).await.unwrap()
}

async fn upload(client: &GatewayClient, content: &str) -> String {
    let reply = send_file(client, "batch", content).await;
    assert_eq!(reply.status, 200, "{}", reply.json());
    reply.json()["id"].as_str().unwrap().to_owned()
}

async fn call(client: &GatewayClient, method: Method, path: &str) -> ChatReply {
    client.send(client.request(method, path)).await.unwrap()
}

async fn create_with(client: &GatewayClient, content: &str, window: &str, headers: &[(&str, &str)]) -> ChatReply {
    let wanted =
        json!({ "input_file_id": upload(client, content).await, "endpoint": CHAT, "completion_window": window });
    let request = client.request(Method::POST, "/v1/batches").json(&wanted);
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    // Retry while the nodes elect a leader, as the SDKs do.
    for _ in 0..10 {
        match client.send(request.try_clone().unwrap()).await.unwrap() {
            reply if reply.status == 503 => tokio::time::sleep(Duration::from_secs(1)).await,
            reply => return reply,
        }
    }
    client.send(request).await.unwrap()
}

/// Creates a batch and returns its URL path.
pub(crate) async fn create(client: &GatewayClient, content: &str) -> String {
    batch_path(&create_with(client, content, "24h", &[]).await)
}

fn batch_path(created: &ChatReply) -> String {
    assert_eq!(created.status, 200, "{}", created.json());
    format!("/v1/batches/{}", created.json()["id"].as_str().unwrap())
}

/// Waits until the batch satisfies `condition`, and returns the batch.
async fn wait_for_batch(client: &GatewayClient, batch: &str, condition: impl Fn(&Value) -> bool) -> Value {
    let started = tokio::time::Instant::now();
    let mut shown = Value::Null;
    while started.elapsed() < 2 * TEST_TIMEOUT {
        shown = call(client, Method::GET, batch).await.json();
        if condition(&shown) {
            return shown;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("timed out waiting for the batch: {shown}");
}

/// Waits until exactly `count` batch lines in the gateway's database satisfy the SQL `condition`.
async fn wait_for_lines(app: &TestApp, condition: &str, count: usize) {
    let url = format!("sqlite:{}", app.gateway.data_dir().join("identity.db").display());
    let database = Database::open(&url).await.unwrap();
    let query = format!("SELECT line FROM batch_lines WHERE {condition}");
    wait_until(async || database.fetch_all(dynamic_sql(query.clone())).await.unwrap().len() == count).await;
    database.close().await;
}

/// Waits until the batch worker has stopped starting lines, and has released all but the `running` lines.
async fn wait_for_release(app: &TestApp, running: usize) {
    // State 1 means that a worker has claimed the line.
    wait_for_lines(app, "state = 1", running).await;
}

fn has_ended(batch: &Value) -> bool {
    matches!(batch["status"].as_str(), Some("completed" | "failed" | "expired" | "cancelled"))
        || batch["processing_status"] == "ended"
}

pub(crate) async fn wait_for_end(client: &GatewayClient, batch: &str) -> Value {
    wait_for_batch(client, batch, has_ended).await
}

async fn json_lines(client: &GatewayClient, path: &str) -> Vec<Value> {
    let reply = call(client, Method::GET, path).await;
    assert_eq!(reply.status, 200, "{}", reply.json());
    reply.body.split_inclusive(|byte| *byte == b'\n').map(|line| serde_json::from_slice(line).unwrap()).collect()
}

/// Returns the batch's responses and errors, which together contain exactly one result per input line.
async fn results(client: &GatewayClient, batch: &Value) -> [Vec<Value>; 2] {
    let mut both = [Vec::new(), Vec::new()];
    for (found, file) in both.iter_mut().zip(["output_file_id", "error_file_id"]) {
        if let Some(file) = batch[file].as_str() {
            *found = json_lines(client, &format!("/v1/files/{file}/content")).await;
        }
    }
    let number = |result: &Value| result["custom_id"].as_str().unwrap()[1..].parse::<u64>().unwrap();
    let mut numbers: Vec<u64> = both.iter().flatten().map(number).collect();
    numbers.sort_unstable();
    assert!(numbers.iter().copied().eq(0..batch["request_counts"]["total"].as_u64().unwrap()), "{batch}");
    assert_eq!(
        (&batch["request_counts"]["completed"], &batch["request_counts"]["failed"]),
        (&json!(both[0].len()), &json!(both[1].len()))
    );
    both
}

#[tokio::test]
async fn each_line_gets_a_response_or_error_and_is_charged_to_its_batchs_session() {
    let script = Script::from(Reply::tokens(5)).on_body("\"l1\"", Reply::status(400));
    let once = support::Rule {
        body_contains: Some("\"l2\"".to_owned()),
        times: Some(2),
        ..support::Rule::match_all(Reply::status(500))
    };
    let app = app().pool("m", |pool| pool.concurrent(4)).script(script.rule(once)).start().await.unwrap();
    let created = create_with(&app.client, &lines(40), "24h", &[("x-tokligence-tag", "evals")]).await;
    let batch = wait_for_end(&app.client, &batch_path(&created)).await;
    assert_eq!((&batch["status"], &batch["usage"]["output_tokens"]), (&json!("completed"), &json!(39 * 5)), "{batch}");
    let [responses, errors] = results(&app.client, &batch).await;
    assert_eq!(
        (&errors[0]["custom_id"], &errors[0]["response"]["status_code"], errors.len()),
        (&json!("l1"), &json!(400), 1)
    );
    assert_eq!(responses[1]["custom_id"], "l2", "the line is retried and keeps its position");
    assert_eq!(responses[1]["response"]["body"]["object"], "chat.completion");
    assert!(app.upstream.stats().peak_in_flight <= 4);
    let session = batch["tokligence"]["session_id"].as_str().unwrap();
    for row in usage_rows(&app.client, 42).await {
        assert_eq!((row["session_id"].as_str(), row["tag"].as_str()), (Some(session), Some("evals")), "{row}");
    }
}

#[tokio::test]
async fn lines_can_use_embeddings_and_other_endpoints_that_their_key_allows() {
    let url = crate::endpoint_types::provider::Provider::start().await.url;
    let app = app().pool("tokens", move |pool| pool.set("base_url", url)).start().await.unwrap();
    let of_chats = client_with(&app, json!({ "name": "chats", "scopes": ["chat"] })).await;
    for (endpoint, body) in [
        ("/v1/embeddings", json!({ "model": "tokens", "input": "x" })),
        ("/v1/images/generations", json!({ "model": "tokens", "prompt": "x" })),
    ] {
        let make = async |client: &GatewayClient| {
            let file = upload(client, &json!({ "custom_id": "l0", "url": endpoint, "body": body }).to_string()).await;
            let wanted = json!({ "input_file_id": file, "endpoint": endpoint });
            client.send(client.request(Method::POST, "/v1/batches").json(&wanted)).await.unwrap()
        };
        let [responses, errors] =
            results(&app.client, &wait_for_end(&app.client, &batch_path(&make(&app.client).await)).await).await;
        assert!(errors.is_empty() && responses[0]["response"]["body"]["data"].is_array(), "{errors:?}");
        assert_eq!(make(&of_chats).await.status, 403);
    }
}

#[tokio::test]
async fn files_and_batches_are_private_and_a_deleted_file_is_removed_from_disk() {
    let app = app().pool("m", |pool| pool).set("seal.key", "sixteen characters and more").start().await.unwrap();
    // The file spans more than one chunk, and a line crosses the chunk boundary.
    let content = format!("{}{}", " \n".repeat((1 << 19) - 20), lines(2));
    let batch = wait_for_end(&app.client, &create(&app.client, &content).await).await;
    assert_eq!(batch["request_counts"]["completed"], 2);
    let [input, output] =
        ["input_file_id", "output_file_id"].map(|file| format!("/v1/files/{}", batch[file].as_str().unwrap()));
    assert!(call(&app.client, Method::GET, &format!("{input}/content")).await.body == content);

    let other = client_with(&app, json!({ "name": "other" })).await;
    let own_path = format!("/v1/batches/{}", batch["id"].as_str().unwrap());
    for (method, path) in [
        (Method::GET, own_path.clone()),
        (Method::POST, format!("{own_path}/cancel")),
        (Method::GET, format!("{output}/content")),
        (Method::DELETE, input.clone()),
    ] {
        assert_eq!(call(&other, method, &path).await.status, 404, "{path}");
    }
    for list in ["/v1/files", "/v1/batches"] {
        assert_eq!(call(&other, Method::GET, list).await.json()["data"], json!([]));
        assert_eq!(call(&other.with_key("tok_wrong"), Method::GET, list).await.status, 401);
    }
    let wanted = json!({ "input_file_id": batch["input_file_id"], "endpoint": CHAT });
    assert_eq!(other.send(other.request(Method::POST, "/v1/batches").json(&wanted)).await.unwrap().status, 404);

    let folder = app.gateway.data_dir().join("files").join(&input["/v1/files/file-".len()..]);
    assert!(
        !String::from_utf8_lossy(&std::fs::read(folder.join("1")).unwrap()).contains("messages"),
        "the file is encrypted"
    );
    assert_eq!(call(&app.client, Method::DELETE, &input).await.json()["deleted"], true);
    assert_eq!(call(&app.client, Method::GET, &input).await.status, 404);
    wait_until(async || !folder.exists()).await;
}

#[tokio::test]
async fn end_users_of_one_key_see_and_pay_for_only_their_own_batches() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let client = client_with(&app, json!({ "name": "chat", "people_by": "x-person" })).await;
    let wanted = json!({ "requests": [{ "custom_id": "a", "params": sized_body("m", "x", 50) }] });
    let request = |method, path: &str, end_user| client.request(method, path).header("x-person", end_user);
    let created = client.send(request(Method::POST, "/v1/messages/batches", "ann").json(&wanted)).await.unwrap().json();
    let path = format!("/v1/messages/batches/{}", created["id"].as_str().unwrap());
    for (end_user, status) in [("ann", 200), ("bob", 404)] {
        assert_eq!(client.send(request(Method::GET, &path, end_user)).await.unwrap().status, status);
    }
    assert!(usage_rows(&app.client, 1).await[0]["user_id"].is_string());
    assert_eq!(app.upstream.calls()[0].header("x-person"), None);
}

#[tokio::test]
async fn invalid_or_oversized_input_is_rejected_before_any_line_runs() {
    let app = app().pool("m", |pool| pool).set("batches.max_key_mb", 5).start().await.unwrap();
    let invalid_input = format!("{}no json\n{}{{\n", lines(1), lines(2).replace("\"m\"", "\"other\""));
    let batch = create_with(&app.client, &invalid_input, "24h", &[]).await.json();
    let problems: Vec<_> = batch["errors"]["data"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| (one["code"].clone(), one["line"].clone()))
        .collect();
    let expected =
        [("invalid_json_line", 2), ("duplicate_custom_id", 3), ("model_not_found", 4), ("invalid_json_line", 5)];
    assert_eq!(
        (&batch["status"], problems),
        (&json!("failed"), expected.map(|(code, line)| (json!(code), json!(line))).to_vec())
    );
    for window in ["8d", "18446744073709551615s1000ms"] {
        let rejected = create_with(&app.client, &lines(1), window, &[]).await;
        assert_eq!(rejected.json()["error"]["param"], "completion_window");
    }
    assert_eq!(send_file(&app.client, "fine-tune", "x").await.json()["error"]["param"], "purpose");
    let many: String = (0..=50_000)
        .map(|at| {
            format!("{{\"custom_id\":\"{at}\",\"body\":{{\"model\":\"m\",\"messages\":[],\"x\":\"{at:030}\"}}}}\n")
        })
        .collect();
    assert_eq!(create_with(&app.client, &many, "24h", &[]).await.json()["errors"]["data"][0]["code"], "too_many_tasks");
    upload(&app.client, &" ".repeat(1 << 20)).await;
    assert_eq!(send_file(&app.client, "batch", "x").await.error_code(), "storage_limit_reached");
    assert_eq!(app.upstream.stats().requests, 0);
}

#[tokio::test]
async fn a_lowest_priority_user_waits_only_for_running_batch_lines() {
    let app = app().pool("m", |pool| pool.concurrent(2)).set("scheduling.aging_quantum_ms", 20);
    let app = app.set("scheduling.policy", "weighted_fair").script(Reply::tokens(1).held()).start().await.unwrap();
    let batch = create(&app.client, &lines(30)).await;
    app.upstream.wait_in_flight(2).await;
    // By the time a forecast exists, the lines have waited many times the aging interval that raises the priority of
    // other requests.
    let forecast = wait_for_batch(&app.client, &batch, |batch| batch["tokligence"]["forecast"].is_object()).await;
    assert_eq!(forecast["tokligence"]["forecast"]["past_weeks"], 0);
    let interactive: Vec<_> =
        (0..5).map(|_| spawn_chat_at_priority(&app.client, 9, sized_body("m", "person", 50))).collect();
    crate::rig::wait_for_queued(&app.client, 5).await;
    for arrived in 3..=8 {
        app.upstream.release(1);
        app.upstream.wait_arrived(arrived).await;
    }
    assert_eq!(upstream_prompts(&app.upstream)[2..7], ["person"; 5]);
    app.upstream.open();
    assert!(crate::rig::join_replies(interactive).await.iter().all(|reply| reply.status == 200));
    assert_eq!(wait_for_end(&app.client, &batch).await["request_counts"]["completed"], 30);
}

#[tokio::test]
async fn lines_leave_headroom_in_their_callers_limits() {
    let app =
        app().pool("m", |pool| pool).script(Script::from(Reply::tokens(1).held()).on_body("person", Reply::tokens(1)));
    let app = app.start().await.unwrap();
    let client = client_with(&app, json!({ "name": "both", "concurrency": 4, "rps": 20 })).await;
    let batch = create(&client, &lines(60)).await;
    app.upstream.wait_in_flight(3).await;
    wait_for_batch(&client, &batch, |batch| batch["tokligence"]["forecast"].is_object()).await;
    assert_eq!(client.chat(&sized_body("m", "person", 50)).await.unwrap().status, 200);
    app.upstream.open();
    app.upstream.wait_arrived(40).await;
    for _ in 0..5 {
        assert_eq!(client.chat(&sized_body("m", "person", 50)).await.unwrap().status, 200);
    }
    assert_eq!(wait_for_end(&client, &batch).await["request_counts"]["completed"], 60);
}

#[tokio::test]
#[ignore = "long"]
async fn a_cancelled_or_expired_batch_keeps_and_pays_for_only_the_lines_that_ran() {
    for (window, status, code) in [("24h", "cancelled", "batch_cancelled"), ("3s", "expired", "batch_expired")] {
        let app = app().pool("m", |pool| pool.concurrent(2)).script(Reply::tokens(1).held()).start().await.unwrap();
        let batch = batch_path(&create_with(&app.client, &lines(50), window, &[]).await);
        app.upstream.wait_in_flight(2).await;
        if status == "cancelled" {
            assert_eq!(
                call(&app.client, Method::POST, &format!("{batch}/cancel")).await.json()["status"],
                "cancelling"
            );
        }
        wait_for_batch(&app.client, &batch, |batch| batch["status"] != "in_progress").await;
        wait_for_release(&app, 2).await;
        app.upstream.open();
        let batch = wait_for_end(&app.client, &batch).await;
        let [responses, errors] = results(&app.client, &batch).await;
        assert_eq!((&batch["status"], responses.len(), app.upstream.stats().requests), (&json!(status), 2, 2));
        assert!(errors.iter().all(|error| error["error"]["code"] == code && error["response"].is_null()));
        assert!(batch[format!("{status}_at")].is_u64());
    }
}

#[tokio::test]
async fn message_batches_run_on_any_model_and_admins_see_and_cancel_them() {
    let app = app()
        .pool("m", |pool| pool.concurrent(1))
        .script(Script::from(Reply::tokens(3)).on_body("stuck", Reply::tokens(3).held()));
    let app = app.start().await.unwrap();
    let make = async |texts: &[&str]| {
        let requests: Vec<_> =
            texts.iter().map(|text| json!({ "custom_id": text, "params": sized_body("m", text, 50) })).collect();
        let body = serde_json::to_string_pretty(&json!({ "requests": requests })).unwrap();
        app.client.send(app.client.request(Method::POST, "/v1/messages/batches").body(body)).await.unwrap()
    };
    let twice = make(&["a", "a"]).await;
    assert_eq!((twice.status, &twice.json()["error"]["type"]), (400, &json!("invalid_request_error")));
    let path = format!("/v1/messages/batches/{}", make(&["a", "b"]).await.json()["id"].as_str().unwrap());
    let batch = wait_for_end(&app.client, &path).await;
    let found = json_lines(&app.client, batch["results_url"].as_str().unwrap()).await;
    assert_eq!((&found[1]["custom_id"], &found[1]["result"]["message"]["type"]), (&json!("b"), &json!("message")));
    assert_eq!(call(&app.client, Method::GET, "/v1/files").await.json()["data"], json!([]));
    assert_eq!(call(&app.client, Method::DELETE, &path).await.json()["type"], "message_batch_deleted");
    assert_eq!(call(&app.client, Method::GET, &path).await.status, 404);

    let person = spawn_chat_at_priority(&app.client, 5, sized_body("m", "stuck", 50));
    app.upstream.wait_in_flight(1).await;
    let id = make(&["c"]).await.json()["id"].as_str().unwrap().to_owned();
    let listed = crate::command::cli_json(&app.gateway, &["batch", "list", "--all-keys"]).await;
    assert_eq!((&listed[0]["id"], &listed[0]["status"]), (&json!(id), &json!("in_progress")));
    let console = crate::console::signed_in(&app).await;
    let page = console.get("/console/batches").await.1;
    assert!(page.contains("In progress") && page.contains("0 of 1"), "{page}");
    let page = console.get(&format!("/console/batches/{id}?dialog=cancel")).await.1;
    assert!(page.contains(&format!("delete /batches/{}", id.replace('_', "%5F"))), "{page}");
    assert_eq!(console.get("/console/batches/unknown").await.0, 404);
    crate::command::cli_json(&app.gateway, &["batch", "cancel", &id, "--all-keys"]).await;
    let batch = wait_for_end(&app.client, &format!("/v1/messages/batches/{id}")).await;
    assert_eq!(batch["request_counts"]["canceled"], 1);
    let found = json_lines(&app.client, batch["results_url"].as_str().unwrap()).await;
    assert_eq!(found, [json!({ "custom_id": "c", "result": { "type": "canceled" } })]);
    person.abort();
}
