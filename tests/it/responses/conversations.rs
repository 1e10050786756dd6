//! Tests the Conversations API. A conversation works with every upstream and on every node, belongs to its caller, and
//! has size limits.

use super::{id_of, last_sent, post, post_to, response_of, start};
use crate::command::cli_json;
use crate::rig::{GATEWAYD, app, client_with};
use futures_util::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};
use store::db::Database;
use store::db::sql::sql;
use support::{ChatReply, ClusterBuilder, GatewayClient, PostgresServer, Reply};

async fn call(client: &GatewayClient, method: Method, path: &str) -> ChatReply {
    client.send(client.request(method, &format!("/v1/conversations/{path}"))).await.unwrap()
}

fn user_items(texts: &[&str]) -> Value {
    json!({"items": texts.iter().map(|text| json!({"role": "user", "content": text})).collect::<Vec<_>>()})
}

async fn create(client: &GatewayClient, body: Value) -> String {
    id_of(&post_to(client, "/v1/conversations", body).await)
}

async fn list(client: &GatewayClient, id: &str) -> Vec<Value> {
    let page = response_of(&call(client, Method::GET, &format!("{id}/items?order=asc&limit=100")).await);
    page["data"].as_array().unwrap().clone()
}

/// Returns the text of each message, and the type of each other item.
async fn texts(client: &GatewayClient, id: &str) -> Value {
    let text = |item: &Value| item.pointer("/content/0/text").unwrap_or(&item["type"]).clone();
    list(client, id).await.iter().map(text).collect()
}

#[tokio::test]
async fn a_conversation_collects_turns_from_every_upstream_and_can_be_edited_and_compacted() {
    let app = start().await;
    let client = &app.client;
    let id = create(client, user_items(&["opening"])).await;
    let mut expected = vec!["opening"];
    let mut last = Value::Null;
    for (model, stream, store) in [("own", true, false), ("gemini", false, false), ("anthropic", true, true)] {
        let body =
            json!({"model": model, "stream": stream, "store": store, "input": model, "conversation": {"id": id}});
        last = response_of(&post(client, body).await);
        assert_eq!(last["conversation"]["id"], id, "{model}");
        expected.push(model);
        let sent = last_sent(&app);
        assert!(expected.iter().all(|text| sent.contains(text)) && !sent.contains(&id), "{sent}");
        expected.push("the capital is Paris");
        assert_eq!(super::call(client, Method::GET, last["id"].as_str().unwrap()).await.status == 200, store);
    }
    assert_eq!(texts(client, &id).await, json!(expected));
    let aside = post(client, json!({"model": "own", "input": "aside", "previous_response_id": last["id"]})).await;
    assert_eq!(response_of(&aside)["previous_response_id"], last["id"]);
    assert!(expected.iter().all(|text| last_sent(&app).contains(text)));

    let added = response_of(&post_to(client, &format!("/v1/conversations/{id}/items"), user_items(&["added"])).await);
    let path = format!("{id}/items/{}", added["last_id"].as_str().unwrap());
    assert_eq!(call(client, Method::GET, &path).await.json(), added["data"][0]);
    for item in &list(client, &id).await[..3] {
        let path = format!("{id}/items/{}", item["id"].as_str().unwrap());
        assert_eq!(id_of(&call(client, Method::DELETE, &path).await), id);
        assert_eq!(call(client, Method::DELETE, &path).await.status, 404);
    }
    assert_eq!(texts(client, &id).await, json!([&expected[3..], &["added"]].concat()));

    id_of(
        &post(client, json!({"model": "openai", "conversation": id, "input": [{"type": "compaction_trigger"}]})).await,
    );
    assert!(last_sent(&app).contains("added") && !last_sent(&app).contains("opening"));
    id_of(&post(client, json!({"model": "openai", "conversation": id, "input": "next"})).await);
    assert!(last_sent(&app).contains("Paris") && !last_sent(&app).contains("added"));
    assert_eq!(texts(client, &id).await.as_array().unwrap()[4..7], ["added", "compaction", "next"]);

    let updated = post_to(client, &format!("/v1/conversations/{id}"), json!({"metadata": {"topic": "maps"}})).await;
    assert_eq!(updated.json()["metadata"], json!({"topic": "maps"}));
    assert_eq!(call(client, Method::GET, &id).await.json(), updated.json());
    assert_eq!(call(client, Method::DELETE, &id).await.json()["deleted"], true);
    assert_eq!(post(client, json!({"model": "own", "conversation": id, "input": "hi"})).await.status, 404);
}

#[tokio::test]
async fn invalid_and_oversized_requests_are_rejected_and_provider_conversations_pass_through() {
    let app = start().await;
    let id = create(&app.client, json!({})).await;
    let items = format!("/v1/conversations/{id}/items");
    let large = "x".repeat(4_000);
    let turn = |id: &str, input: &str| json!({"model": "openai", "conversation": id, "input": input});
    let mut both = turn(&id, "hi");
    both["previous_response_id"] = "resp_1".into();
    for (path, body, status, message) in [
        (&*items, user_items(&["a"; 21]), 400, "the limit is 20"),
        (&items, user_items(&[large.as_str()]), 400, "the limit is 4,000 bytes"),
        (&items, json!({"items": [{"role": "user"}]}), 400, "items[0].content"),
        (&items, json!({}), 400, "'items'"),
        ("/v1/conversations", json!({"item": []}), 400, "Unknown parameter: 'item'"),
        ("/v1/conversations", json!({"metadata": {"a": 1}}), 400, "string values"),
        ("/v1/responses", turn(&id, &large), 400, "the limit is 4,000 bytes"),
        ("/v1/responses", both, 400, "previous_response_id"),
        ("/v1/responses", turn("conv_1", "hi"), 404, "No conversation"),
        ("/v1/responses", json!({"model": "openai", "input": "hi", "previous_response_id": id}), 400, "not found"),
    ] {
        let reply = post_to(&app.client, path, body).await;
        let error = reply.json()["error"]["message"].to_string();
        assert!(reply.status == status && error.contains(message), "{message}: {} {error}", reply.status);
    }
    assert_eq!(super::call(&app.client, Method::DELETE, &id).await.status, 404);
    assert_eq!((texts(&app.client, &id).await, app.upstream.stats().requests), (json!([]), 0));
    id_of(&post(&app.client, json!({"model": "own", "conversation": "conv_1", "input": "hi"})).await);
    assert!(last_sent(&app).contains("conv_1"));
}

#[tokio::test]
async fn a_conversation_that_fills_its_keys_storage_keeps_every_turn() {
    let app = app().pool("m", |pool| pool.context(1_000_000)).set("responses.max_total_mb", 1).start().await.unwrap();
    let id = create(&app.client, json!({})).await;
    // The key's 512 KiB have space for this text only once.
    let turn = json!({"model": "m", "conversation": id, "input": "x".repeat(300_000)});
    assert_eq!(response_of(&post(&app.client, turn.clone()).await)["store"], false);
    assert_eq!(list(&app.client, &id).await.len(), 2);
    let error = post(&app.client, turn).await.json()["error"]["message"].to_string();
    assert!(error.contains("size limit of 524,288 bytes"), "{error}");
    assert_eq!(app.upstream.stats().requests, 1);
}

#[tokio::test]
async fn a_conversation_is_encrypted_belongs_to_its_end_user_and_is_erased_with_that_user() {
    let app = app().pool("m", |pool| pool).set("seal.key", "sixteen characters and more").start().await.unwrap();
    let chat = client_with(&app, json!({"name": "webui"})).await;
    cli_json(&app.gateway, &["key", "update", "webui", "--end-user-from", "x-person"]).await;
    let send = async |client: &GatewayClient, person: &str, method: Method, path: &str, body: &Value| {
        client.send(client.request(method, path).header("x-person", person).json(body)).await.unwrap()
    };
    let ann = "ann@example.com";
    let created = send(&chat, ann, Method::POST, "/v1/conversations", &user_items(&["secret"])).await;
    let path = format!("/v1/conversations/{}", id_of(&created));
    let items = format!("{path}/items");
    let added = send(&chat, ann, Method::POST, &items, &user_items(&["secret"])).await.json();
    let item = format!("{items}/{}", added["first_id"].as_str().unwrap());
    let turn = json!({"model": "m", "input": "hi", "store": false, "conversation": id_of(&created)});
    let none = json!({});
    let requests = [
        (Method::GET, &*path, &none),
        (Method::POST, &path, &json!({"metadata": {"a": "secret"}})),
        (Method::GET, &items, &none),
        (Method::POST, &items, &user_items(&["secret"])),
        (Method::GET, &item, &none),
        (Method::DELETE, &item, &none),
        (Method::POST, "/v1/responses", &turn),
        (Method::DELETE, &path, &none),
    ];
    for (client, person, status, count) in [(&chat, "bob", 404, 8), (&app.client, ann, 404, 8), (&chat, ann, 200, 7)] {
        for (method, path, body) in &requests[..count] {
            assert_eq!(
                send(client, person, method.clone(), path, body).await.status,
                status,
                "{person} {method} {path}"
            );
        }
    }
    let url = format!("sqlite:{}", app.gateway.data_dir().join("identity.db").display());
    let database = Database::open(&url).await.unwrap();
    let stored = async || database.fetch_all(sql("SELECT input || response AS text FROM responses")).await.unwrap();
    let rows = stored().await;
    assert!(rows.len() == 4 && rows.iter().all(|row| !row.text("text").unwrap().contains("\"secret\"")));
    cli_json(&app.gateway, &["user", "forget", ann, "--yes"]).await;
    assert_eq!(stored().await.len(), 0);
}

#[tokio::test]
#[ignore = "long"]
async fn concurrent_changes_on_different_nodes_are_all_applied() {
    let postgres = PostgresServer::start().unwrap();
    postgres.create_database("gateway").unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).script(Reply::tokens(5).text("Paris"));
    let cluster = cluster.set("identity.database_url", postgres.url("gateway")).start().await.unwrap();
    let clients = &cluster.clients;
    let id = create(&clients[0], user_items(&["old"; 9])).await;
    let paths: Vec<_> = list(&clients[1], &id)
        .await
        .iter()
        .map(|item| format!("{id}/items/{}", item["id"].as_str().unwrap()))
        .collect();
    let deletions = paths.iter().zip(clients.iter().cycle()).map(|(path, client)| call(client, Method::DELETE, path));
    let turns = clients.iter().map(|client| post(client, json!({"model": "m", "input": "new", "conversation": id})));
    let (deleted, responded) = tokio::join!(join_all(deletions), join_all(turns));
    assert!(deleted.iter().chain(&responded).all(|reply| reply.status == 200));
    assert_eq!(texts(&clients[2], &id).await, json!(["new", "Paris"].repeat(3)));
}
