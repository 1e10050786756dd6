//! Tests bursts of load: many keys that no node has seen, slow reports, and data stored for clients up to its size
//! limit.

use crate::rig::{app, client_with, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::sync::Arc;
use support::client::chat_body;
use support::{ChatReply, GatewayClient, PostgresServer, Reply};

/// The number of clients that start together, each with a key that the node has not seen.
const CLIENTS: usize = 400;

#[tokio::test]
#[ignore = "long"]
async fn a_burst_of_new_keys_is_served() {
    let postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let app = app().pool("m", |pool| pool).set("identity.database_url", url).start().await.unwrap();
    let fill = format!(
        "INSERT INTO api_keys (id, key_hash, key_prefix, name, created_at) \
         SELECT decode(md5(i::text), 'hex'), sha256(convert_to('tok_' || lpad(i::text, 43, '0'), 'UTF8')), 'tok_00000000', 'job ' || i, i \
         FROM generate_series(1, {CLIENTS}) AS i; \
         INSERT INTO token_metadata (token_hash, tier, priority, priority_ceiling, created_at, updated_at) \
         SELECT key_hash, 'standard', 5, 5, 1, 1 FROM api_keys WHERE name LIKE 'job %'"
    );
    postgres.sql("gateway", &fill).unwrap();
    let jobs: Vec<_> = (1..=CLIENTS)
        .map(|number| {
            let client = app.client.with_key(&format!("tok_{number:043}"));
            // This route requires a key but uses no capacity.
            tokio::spawn(async move { client.send(client.request(Method::GET, "/v1/models")).await.unwrap() })
        })
        .collect();
    for job in jobs {
        let reply = job.await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.json());
    }
    let errors = [("layer", "sql"), ("result", "error")];
    assert_eq!(app.client.metrics().await.unwrap().get("tokligence_token_lookup_total", &errors), Some(0.0));
}

/// The number of concurrent reports, which exceeds the size of every connection pool.
const REPORTS: usize = 24;

#[tokio::test]
async fn reports_run_serially_and_block_no_other_requests() {
    let postgres = Arc::new(PostgresServer::start().unwrap());
    let url = postgres.create_database("gateway").unwrap();
    let app = app().pool("m", |pool| pool).set("identity.database_url", url).start().await.unwrap();
    // No report can finish while another transaction has the tables locked.
    let held = tokio::task::spawn_blocking({
        let postgres = postgres.clone();
        move || postgres.sql("gateway", "BEGIN; LOCK TABLE usage_entries, usage_groups; SELECT pg_sleep(120)")
    });
    let count = |condition: &str| {
        let query = format!("SELECT count(*) FROM pg_stat_activity WHERE {condition}");
        postgres.sql("postgres", &query).unwrap().parse::<usize>().unwrap()
    };
    wait_until(async || count("wait_event = 'PgSleep'") == 1).await;
    let reports: Vec<_> = (0..REPORTS)
        .map(|number| {
            let client = app.client.clone();
            let path = ["/usage/summary?by=model", "/usage/verify", "/usage?format=json"][number % 3];
            tokio::spawn(async move { client.admin(Method::GET, path, None).await.unwrap() })
        })
        .collect();
    // PostgreSQL shows only the first 1,023 bytes of a query, which may not include the table's name.
    wait_until(async || count("wait_event = 'relation' AND query NOT LIKE 'INSERT%'") >= 2).await;
    for number in 0..10 {
        let client = client_with(&app, json!({ "name": format!("new {number}") })).await;
        assert_eq!(client.chat(&chat_body("m", "hello", 20)).await.unwrap().status, 200);
    }
    assert!(reports.iter().all(|report| !report.is_finished()));
    let errors = [("layer", "sql"), ("result", "error")];
    assert_eq!(app.client.metrics().await.unwrap().get("tokligence_token_lookup_total", &errors), Some(0.0));
    postgres
        .sql("postgres", "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
        .unwrap();
    assert!(held.await.unwrap().is_err(), "it was cut off");
    for report in reports {
        let (status, body) = report.await.unwrap();
        assert_eq!(status, 200, "{body}");
    }
}

async fn respond(client: &GatewayClient, body: &Value) -> ChatReply {
    client.send(client.request(Method::POST, "/v1/responses").json(body)).await.unwrap()
}

#[tokio::test]
async fn data_acknowledged_as_stored_is_stored() {
    let reply = Reply::tokens(5).text("fine");
    let app = app().pool("m", |pool| pool).script(reply).set("responses.max_bytes", 4_000).start().await.unwrap();
    // The response is what pushes the size over the limit, so the outcome is not known when the request starts.
    for (input, is_kept) in [(1_000, true), (3_900, false), (5_000, false)] {
        let body = json!({"model": "m", "input": "x".repeat(input)});
        let response = respond(&app.client, &body).await.json();
        assert_eq!(response["store"], is_kept, "{input}: {response}");
        let next = json!({"model": "m", "input": "more", "previous_response_id": response["id"]});
        assert_eq!(respond(&app.client, &next).await.status, if is_kept { 200 } else { 400 }, "{input}");
        let stream = json!({"model": "m", "input": "x".repeat(input), "stream": true});
        let events = support::sse::SseParser::default().feed(&respond(&app.client, &stream).await.body);
        let last = events.iter().filter_map(support::sse::SseEvent::json).next_back().unwrap();
        assert_eq!(
            (&last["type"], &last["response"]["store"]),
            (&json!("response.completed"), &json!(is_kept)),
            "{input}"
        );
    }
}

#[tokio::test]
async fn an_oversized_conversation_gets_an_actionable_error() {
    let postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let app = app().pool("m", |pool| pool).script(Reply::tokens(5)).set("identity.database_url", url);
    let app = app.set("http.max_body_bytes", 200_000).start().await.unwrap();
    let first = respond(&app.client, &json!({"model": "m", "input": "hello"})).await.json();
    // Simulate a long conversation that continued from this response.
    let go_on = "INSERT INTO responses (id, key_id, previous_id, created_at, input, response) \
                 SELECT 'resp_' || i, key_id, CASE WHEN i = 2 THEN id ELSE 'resp_' || i - 1 END, created_at, '[]', '{\"output\":[]}' \
                 FROM responses, generate_series(2, 2000) AS i";
    postgres.sql("gateway", go_on).unwrap();
    let next = |previous: &str, store: bool, input: usize| json!({"model": "m", "input": "x".repeat(input), "previous_response_id": previous, "store": store});
    assert_eq!(respond(&app.client, &next("resp_1999", true, 1)).await.status, 200);
    let rejected = respond(&app.client, &next("resp_2000", true, 1)).await;
    let message = rejected.json()["error"]["message"].as_str().unwrap().to_owned();
    assert_eq!((rejected.status, &rejected.json()["error"]["param"]), (400, &json!("previous_response_id")));
    assert!(message.contains("2000 stored responses") && message.contains("/responses/compact"), "{message}");
    assert_eq!(respond(&app.client, &next("resp_2000", false, 1)).await.status, 200);
    // Each turn is within the limit, but the whole conversation is not.
    let long = respond(&app.client, &next(first["id"].as_str().unwrap(), true, 150_000)).await.json();
    let rejected = respond(&app.client, &next(long["id"].as_str().unwrap(), true, 100_000)).await;
    let message = rejected.json()["error"]["message"].as_str().unwrap().to_owned();
    assert!(
        rejected.status == 400 && message.contains("exceeds the limit of 200,000 bytes"),
        "{} {message}",
        rejected.status
    );
}

#[tokio::test]
async fn idempotent_responses_stay_within_their_size_limit_and_the_newest_are_kept() {
    let app =
        app().pool("m", |pool| pool).script(Reply::tokens(5)).set("idempotency.max_total_mb", 1).start().await.unwrap();
    let ask = async |number: usize| {
        let key = format!("k-{number}");
        app.client.chat_with(&chat_body("m", "hello", 20), &[("idempotency-key", &key)]).await.unwrap()
    };
    // A response occupies one 4 KiB block, and a key that is the only user of the store gets half of the space.
    let capacity = 128;
    let more = 12;
    for number in 0..capacity + more {
        assert_eq!(ask(number).await.status, 200);
    }
    let files = || {
        let hours = app.gateway.data_dir().join("answers").read_dir().unwrap();
        hours.map(|hour| hour.unwrap().path().read_dir().unwrap().count()).sum::<usize>()
    };
    assert_eq!(files(), capacity);
    for number in [more, capacity + more - 1] {
        assert_ne!(ask(number).await.header("x-tokligence-replay-of"), "", "{number}");
    }
    // A request whose response was evicted is not run again, because it was already charged.
    let gone = ask(more - 1).await;
    assert_eq!((gone.status, gone.error_code().as_str()), (409, "idempotency_outcome_unknown"));
    assert_eq!(app.upstream.stats().requests, (capacity + more) as u64);
}
