//! Tests the console's Logs and Audit log pages: who sees what, exports, captured content, sessions and filters.

use crate::console::{ConsoleClient, signed_in};
use crate::rig::{app, client_with, usage_rows, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::{GatewayClient, Reply, Script, TestApp};

async fn call(app: &TestApp, method: Method, path: &str, body: Value) -> Value {
    let (status, reply) = app.client.admin(method, path, Some(&body).filter(|body| !body.is_null())).await.unwrap();
    assert!(status < 300, "{path}: {status} {reply}");
    reply
}

async fn send(client: &GatewayClient, body: &Value) -> String {
    client.chat(body).await.unwrap().header("x-request-id").to_owned()
}

async fn wait_for(app: &TestApp, path: &str, text: &str) {
    wait_until(async || app.client.admin(Method::GET, path, None).await.unwrap().1.to_string().contains(text)).await;
}

/// Creates a user of the team `search` and an API key, both named after `role`, and signs in with the key.
async fn sign_in_as(app: &TestApp, role: &str) -> ConsoleClient {
    call(app, Method::POST, "/users", json!({ "name": role, "role": role, "team": "search" })).await;
    let key = app.client.create_key(&json!({ "name": role, "user": role, "scopes": ["admin"] })).await.unwrap();
    ConsoleClient::new(&app.gateway, &key).await.1
}

/// Returns the request IDs of the rows of a page.
async fn listed(console: &ConsoleClient, query: &str) -> Vec<String> {
    let page = console.get(&format!("/console/logs?{query}")).await.1;
    page.split("data-request=\"").skip(1).map(|row| row.split('"').next().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn each_role_lists_and_exports_only_its_requests() {
    let script = Script::from(Reply::tokens(2)).on_model("down", Reply::status(503));
    let app = app().pool("m", |pool| pool).pool("down", |pool| pool.set("fallback", vec!["m"])).script(script);
    let app = app.start().await.unwrap();
    call(&app, Method::POST, "/teams", json!({ "name": "search" })).await;
    let member = client_with(&app, json!({ "name": "prod", "team": "search", "requests_per_day": 9 })).await;
    let rescued = send(&member, &chat_body("down", "x", 8)).await;
    let other = send(&app.client, &chat_body("=1+\"1", "x", 8)).await;
    wait_for(&app, "/logs", &other).await;
    wait_for(&app, "/logs", &rescued).await;
    let admin = signed_in(&app).await;
    assert_eq!(listed(&admin, "").await, [&*other, &rescued]);
    assert_eq!(listed(&admin, "errors=true&sort=x&tab=requests").await, [&*other]);
    assert_eq!(listed(&admin, "min_attempts=2&from=1h+ago").await, [&*rescued]);
    assert!(listed(&admin, "to=2020-01-01").await.is_empty());
    assert!(admin.get("/console/logs?status=42").await.1.contains("must be an HTTP status"));

    let lead = sign_in_as(&app, "team_lead").await;
    let (_, own) = ConsoleClient::new(&app.gateway, member.key()).await;
    for console in [&lead, &own] {
        assert_eq!(listed(console, "").await, [&*rescued]);
        let page = console.get(&format!("/console/logs/{rescued}")).await.1;
        assert!(page.contains("503 Upstream error") && page.contains(">Fallback<"), "{page}");
        assert!(console.get(&format!("/console/logs/{other}")).await.1.contains("Request not found"));
        let lines = console.get("/console/files/requests.jsonl").await.1;
        assert_eq!(serde_json::from_str::<Value>(&lines).unwrap()["id"], rescued);
    }
    assert_eq!(lead.get("/console/suggestions?kind=key&find=t").await.1, r#"["team_lead"]"#);
    assert_eq!(own.get("/console/suggestions?kind=key").await.0, 403);

    let csv = admin.get("/console/files/requests.csv?status=404").await.1;
    let rows: Vec<_> = csv::Reader::from_reader(csv.as_bytes()).into_records().map(Result::unwrap).collect();
    let [row] = &rows[..] else { panic!("{csv}") };
    assert_eq!([&row[0], &row[2], &row[4], &row[6]], [&*other, "404", "model_not_found", "'=1+\"1"]);
}

#[tokio::test]
async fn captured_content_is_read_only_on_request_and_with_permission() {
    let app = app().pool("m", |pool| pool).set("seal.key", "sixteen characters and more").start().await.unwrap();
    call(&app, Method::POST, "/teams", json!({ "name": "search" })).await;
    let client = client_with(&app, json!({ "name": "R&D bot" })).await;
    let admin = signed_in(&app).await;
    let start = [("_call", "put /capture/policies/key:*"), ("_of", "R&D bot"), ("duration_s:count", "3600")];
    assert_eq!(admin.post("/console/call", &start, "same-origin").await.status(), 303);
    let tool_call = json!({ "id": "c1", "type": "function", "function": { "name": "sky", "arguments": "{\"at\":1}" } });
    let messages = json!([
        { "role": "user", "content": "<img src=zanzibar>" },
        { "role": "assistant", "tool_calls": [tool_call] },
        { "role": "tool", "tool_call_id": "c1", "content": "rain" },
    ]);
    let id = send(&client, &json!({ "model": "m", "max_tokens": 8, "messages": messages })).await;
    wait_for(&app, "/capture/requests", &id).await;
    wait_for(&app, "/logs", &id).await;

    let auditor = sign_in_as(&app, "auditor").await;
    let read = async |console: &ConsoleClient, site| {
        let response = console.post("/console/content", &[("id", &id)], site).await;
        (response.status().as_u16(), response.text().await.unwrap())
    };
    for console in [&admin, &auditor] {
        let (status, page) = read(console, "same-origin").await;
        assert!(status == 403 && page.contains("You need permission") && !page.contains("zanzibar"), "{page}");
    }
    call(&app, Method::PUT, "/capture/readers/key:auditor", json!({})).await;
    let page = auditor.get(&format!("/console/logs/{id}")).await.1;
    assert!(page.contains("View content") && !page.contains("zanzibar"), "{page}");
    let page = auditor.get("/console/logs?tab=capture").await.1;
    assert!(page.contains(&id[4..]) && !page.contains("Stop capture") && !page.contains("Start capture"), "{page}");
    assert_eq!(read(&auditor, "cross-site").await.0, 403);
    let (_, page) = read(&auditor, "same-origin").await;
    assert!(page.contains("<p>&lt;img src=zanzibar&gt;</p>") && !page.contains("<img"), "{page}");
    assert!(page.contains("<b>sky</b>") && page.contains("<p>rain</p>"), "{page}");
    let reads = call(&app, Method::GET, "/audit?action=capture.read", Value::Null).await;
    assert_eq!(reads["events"].as_array().unwrap().len(), 1, "{reads}");
}

#[tokio::test]
async fn usage_records_and_rejections_replace_a_request_log_that_is_off() {
    let app = app().pool("m", |pool| pool).set("usage.decisions_days", 0).start().await.unwrap();
    let client = client_with(&app, json!({ "name": "prod", "requests_per_day": 1 })).await;
    let served = send(&client, &chat_body("m", "x", 8)).await;
    let rejected = send(&client, &chat_body("m", "x", 8)).await;
    usage_rows(&app.client, 1).await;
    let admin = signed_in(&app).await;
    assert_eq!(listed(&admin, "key=prod").await, [&*served, &rejected]);
    assert!(admin.get("/console/logs?tag=x").await.1.contains("These filters do not apply: Tag."));
    for (id, status) in [(served, "200 Succeeded"), (rejected, "429 Rate limited")] {
        assert!(admin.get(&format!("/console/logs?id={id}")).await.1.contains(status), "{status}");
    }
}

#[tokio::test]
async fn the_audit_log_is_filtered_and_follows_a_renamed_key() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    call(&app, Method::POST, "/teams", json!({ "name": "r_and_d" })).await;
    call(&app, Method::POST, "/keys", json!({ "name": "old", "rpm": 60, "requests_per_day": 5 })).await;
    call(&app, Method::POST, "/quotas/key:old/adjust", json!({ "quota": "requests_per_day", "delta": 1 })).await;
    call(&app, Method::PATCH, "/keys/old", json!({ "name": "new", "rpm": 30, "team": "r_and_d" })).await;
    for (query, expected) in [
        ("target=new", vec!["key.update", "quota.adjust", "key.create"]),
        ("target=new&target_kind=key&limit=1", vec!["key.update"]),
        ("target=_", vec!["team.create"]),
        ("target=%25", vec![]),
        ("target=OLD&action=key.create&actor=ADMIN&from=1h+ago", vec!["key.create"]),
        ("actor=ann", vec![]),
        ("to=1h+ago", vec![]),
    ] {
        let log = call(&app, Method::GET, &format!("/audit?{query}"), Value::Null).await;
        let actions: Vec<_> = log["events"].as_array().unwrap().iter().map(|event| &event["action"]).collect();
        assert_eq!(actions, expected, "{query}");
        assert_eq!(log["next"].is_null(), !query.contains("limit"), "{query}");
    }
    let admin = signed_in(&app).await;
    let page = admin.get("/console/audit?action=key.update").await.1;
    assert!(page.contains("RPM <del>60</del> → <ins>30</ins>") && !page.contains("Team created"), "{page}");
    assert!(page.contains("Team <del>None</del> → <ins>r_and_d</ins>"), "{page}");
    let id = call(&app, Method::GET, "/audit?action=key.update", Value::Null).await["events"][0]["id"].take();
    let older = admin.get(&format!("/console/audit?after={id}")).await.1;
    assert!(older.contains("API key created") && !older.contains("API key updated"), "{older}");
}
