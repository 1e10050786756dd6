//! Tests targets that use different accounts at one provider. Reasoning blocks signed by one account are never sent to
//! another account.

mod provider;
mod provider_state;
mod state_owners;

use crate::rig::app;
use reqwest::Method;
use serde_json::{Value as Json, json};
use support::{Reply, TestApp, Upstream};
use toml::{Table, Value};

fn target(name: &str, account: &str, upstream: &Upstream) -> Value {
    let url = upstream.base_url();
    let fields = [("name", name), ("account", account), ("dialect", "anthropic"), ("base_url", &url)];
    Value::Table(fields.into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect::<Table>())
}

async fn send_messages(app: &TestApp, messages: &Json) -> (u16, String) {
    let body = json!({ "model": "m", "max_tokens": 20, "messages": messages });
    let reply = app.client.send(app.client.request(Method::POST, "/v1/messages").json(&body)).await.unwrap();
    (reply.status, reply.header("x-tokligence-provider").to_owned())
}

#[tokio::test]
async fn a_conversation_stays_on_its_account_or_moves_without_signed_reasoning() {
    let a = Upstream::start().await;
    let b = Upstream::start().await;
    let c = Upstream::start().await;
    let targets = vec![target("a", "one", &a), target("b", "other", &b), target("c", "one", &c)];
    let app = app().pool("m", |pool| pool.set("targets", targets)).start().await.unwrap();
    let user = |text: &str| json!({ "role": "user", "content": text });
    let reasoning = json!({ "type": "thinking", "thinking": "hm", "signature": "EqQB" });
    let assistant_turn = json!({ "role": "assistant", "content": [reasoning, { "type": "text", "text": "hi" }] });
    let heard =
        |upstream: &Upstream| upstream.calls().last().unwrap().json()["messages"][1]["content"][0]["type"].clone();

    // Find a conversation that is routed to the first target.
    let mut number = 0;
    while send_messages(&app, &json!([user(&format!("hello {number}"))])).await != (200, "a".to_owned()) {
        number += 1;
        assert!(number < 100);
    }
    let later = json!([user(&format!("hello {number}")), assistant_turn, user("go on")]);
    a.set(Reply::status(500));
    assert_eq!(send_messages(&app, &later).await, (200, "c".to_owned()));
    assert_eq!((heard(&a), heard(&c)), (json!("thinking"), json!("thinking")));
    c.set(Reply::status(500));
    assert_eq!(send_messages(&app, &later).await, (200, "b".to_owned()));
    assert_eq!(heard(&b), json!("text"), "{}", b.calls().last().unwrap().json());
}
