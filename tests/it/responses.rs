//! Tests conversations in the OpenAI Responses API. They continue on any upstream and any node, belong to their key,
//! and can be listed and deleted.

mod compaction;
mod conversations;

use crate::rig::{GATEWAYD, app};
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, ClusterBuilder, GatewayClient, PostgresServer, Reply, TestApp};

async fn start() -> TestApp {
    let reply = Reply::tokens(5).prompt_tokens(9).text("the capital is Paris");
    let builder = app().script(reply).set("responses.max_bytes", 4_000);
    let builder = ["openai", "anthropic", "gemini"]
        .into_iter()
        .fold(builder, |builder, dialect| builder.pool(dialect, move |pool| pool.set("dialect", dialect)));
    builder.pool("own", |pool| pool.set("api", "both")).start().await.unwrap()
}

async fn post(client: &GatewayClient, body: Value) -> ChatReply {
    post_to(client, "/v1/responses", body).await
}

async fn post_to(client: &GatewayClient, path: &str, body: Value) -> ChatReply {
    client.send(client.request(Method::POST, path).json(&body)).await.unwrap()
}

/// Returns the body of the last upstream request.
fn last_sent(app: &TestApp) -> String {
    String::from_utf8(app.upstream.calls().pop().unwrap().body).unwrap()
}

async fn call(client: &GatewayClient, method: Method, path: &str) -> ChatReply {
    client.send(client.request(method, &format!("/v1/responses/{path}"))).await.unwrap()
}

/// Returns the ID of a streamed or non-streamed response.
fn id_of(reply: &ChatReply) -> String {
    response_of(reply)["id"].as_str().unwrap().to_owned()
}

/// Returns the final object of a successful response, which may be streamed.
fn response_of(reply: &ChatReply) -> Value {
    assert_eq!(reply.status, 200, "{}", String::from_utf8_lossy(&reply.body));
    let plain = reply.json();
    if plain.is_object() {
        plain
    } else {
        let events = support::sse::SseParser::default().feed(&reply.body);
        events.iter().filter_map(support::sse::SseEvent::json).next_back().unwrap()["response"].clone()
    }
}

#[tokio::test]
async fn a_conversation_continues_on_every_upstream() {
    let app = start().await;
    for stream in [false, true] {
        let first = post(&app.client, json!({"model": "openai", "input": "name it", "stream": stream})).await;
        let mut previous = id_of(&first);
        for model in ["anthropic", "gemini", "own", "openai"] {
            app.upstream.clear();
            let body = json!({"model": model, "previous_response_id": previous, "stream": stream, "instructions": "brief",
                "input": [{"role": "user", "content": format!("and {model}?")}]});
            let reply = post(&app.client, body).await;
            let id = id_of(&reply);
            let sent = String::from_utf8(app.upstream.calls()[0].body.clone()).unwrap();
            let places: Vec<_> = ["name it", "the capital is Paris", &format!("and {model}?")]
                .iter()
                .map(|text| sent.find(text).unwrap_or_else(|| panic!("no {text} in {sent}")))
                .collect();
            assert!(places.is_sorted(), "{sent}");
            assert!(!sent.contains("previous_response_id"), "{sent}");
            previous = id;
        }
        let kept = call(&app.client, Method::GET, &previous).await;
        assert_eq!(kept.json()["output"][0]["content"][0]["text"], "the capital is Paris");
        let items = call(&app.client, Method::GET, &format!("{previous}/input_items?order=asc&limit=100")).await.json();
        // There is an input item and an output item for each earlier response, plus the last input.
        assert_eq!(items["data"].as_array().unwrap().len(), 9, "{items}");
        assert_eq!(items["data"][0]["content"], json!([{"type": "input_text", "text": "name it"}]));
        let after = items["data"][6]["id"].as_str().unwrap();
        let path = format!("{previous}/input_items?order=asc&limit=1&after={after}");
        let page = call(&app.client, Method::GET, &path).await.json();
        assert_eq!((&page["first_id"], &page["has_more"]), (&items["data"][7]["id"], &json!(true)));
    }
}

#[tokio::test]
async fn an_unstored_response_cannot_be_continued() {
    let app = start().await;
    let other = crate::rig::client_with(&app, json!({"name": "other"})).await;
    let kept = id_of(&post(&app.client, json!({"model": "openai", "input": "hi"})).await);
    let unkept = id_of(&post(&app.client, json!({"model": "openai", "input": "hi", "store": false})).await);
    let large = id_of(&post(&app.client, json!({"model": "openai", "input": "x".repeat(4_000)})).await);
    for (client, id) in
        [(&other, &kept), (&app.client, &unkept), (&app.client, &large), (&app.client, &"resp_no".into())]
    {
        let got = post(client, json!({"model": "openai", "input": "more", "previous_response_id": id})).await;
        assert_eq!((got.status, got.error_code().as_str()), (400, "previous_response_not_found"));
        assert_eq!(got.json()["error"]["param"], "previous_response_id");
        for (method, path) in
            [(Method::GET, id.clone()), (Method::GET, format!("{id}/input_items")), (Method::DELETE, id.clone())]
        {
            assert_eq!(call(client, method, &path).await.status, 404);
        }
    }
    let child = post(&app.client, json!({"model": "openai", "input": "more", "previous_response_id": kept})).await;
    let child = id_of(&child);
    assert_eq!(call(&app.client, Method::DELETE, &kept).await.json()["deleted"], true);
    assert_eq!(call(&app.client, Method::GET, &kept).await.status, 404);
    let got = post(&app.client, json!({"model": "openai", "input": "more", "previous_response_id": child})).await;
    assert_eq!(got.error_code(), "previous_response_not_found");
}

#[tokio::test]
async fn conversation_history_is_counted_and_reserved() {
    let app = start().await;
    let count = async |previous: Option<&str>| {
        let body = json!({"model": "openai", "input": "and then?", "previous_response_id": previous});
        let request = app.client.request(Method::POST, "/v1/responses/input_tokens").json(&body);
        app.client.send(request).await.unwrap().json()["input_tokens"].as_u64().unwrap()
    };
    let first = id_of(&post(&app.client, json!({"model": "openai", "input": "word ".repeat(300)})).await);
    assert!(count(Some(&first)).await > count(None).await + 300);
}

#[tokio::test]
#[ignore = "long"]
async fn a_conversation_continues_on_another_node() {
    let postgres = PostgresServer::start().unwrap();
    postgres.create_database("gateway").unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).script(Reply::tokens(5).text("Paris"));
    let cluster = cluster.set("identity.database_url", postgres.url("gateway")).start().await.unwrap();
    let mut previous = None;
    for (turn, client) in cluster.clients.iter().chain(&cluster.clients).enumerate() {
        let body = json!({"model": "m", "input": format!("turn {turn}"), "previous_response_id": previous});
        previous = Some(id_of(&post(client, body).await));
    }
    let id = previous.unwrap();
    let items = call(&cluster.clients[1], Method::GET, &format!("{id}/input_items?limit=100")).await.json();
    assert_eq!(items["data"].as_array().unwrap().len(), 11, "{items}");
    assert_eq!(call(&cluster.clients[2], Method::DELETE, &id).await.status, 200);
    assert_eq!(call(&cluster.clients[0], Method::GET, &id).await.status, 404);
}
