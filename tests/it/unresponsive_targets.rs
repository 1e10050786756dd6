//! Tests targets that accept requests but never respond, and targets that are slow.
//!
//! The tests check how such a target is reported, and use the upstreams' request counts to check where requests go in
//! the meantime.

use crate::command::{gateway, output_text};
use crate::doctor::wait_for_first_issue;
use crate::providers::{hello, routed_to, start_two_upstreams, status_and_provider, target};
use crate::rig::{Pending, TEST_TIMEOUT, app, join_replies, spawn_chat, wait_until};
use serde_json::json;
use std::time::Duration;
use support::client::chat_body;
use support::{Reply, TestApp, TestAppBuilder, Upstream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use toml::Value;

/// Configures a gateway that soon considers a target unresponsive.
///
/// The circuit breaker is disabled, because it would hide which target is avoided for being unresponsive.
fn app_with_targets(targets: Vec<Value>, silent_ms: i64) -> TestAppBuilder {
    let app = app().pool("m", move |pool| pool.set("targets", targets));
    app.set("circuit.silent_ms", silent_ms).set("circuit.failures", 0).set("upstream.cancel_grace_ms", 10)
}

/// Lets both targets respond, then makes `silent` hang and returns the requests that are stuck there.
async fn hang_requests_at(app: &TestApp, silent: &Upstream) -> Vec<Pending> {
    for _ in 0..8 {
        assert_eq!(app.client.chat(&hello()).await.unwrap().status, 200);
    }
    silent.set(Reply::hang());
    let all: Vec<_> = (0..8).map(|_| spawn_chat(&app.client, hello(), &[])).collect();
    silent.wait_in_flight(4).await;
    all
}

#[tokio::test]
#[ignore = "long"]
async fn an_unresponsive_target_is_reported_and_probed_serially_until_it_responds() {
    let (a, b) = start_two_upstreams(Reply::tokens(1), Reply::tokens(1)).await;
    let app = app_with_targets(vec![target("a", &a, 1), target("b", &b, 1)], 2_000).start().await.unwrap();
    let stuck = hang_requests_at(&app, &a).await;
    let found = wait_for_first_issue(&app.gateway, "provider_silent").await;
    let text = found.to_string();
    assert!(text.contains(r#"Target \"a\" accepts requests but has not responded for "#), "{text}");
    assert!(
        text.contains("requests waiting: 4") && text.contains(r#"New requests for \"m\" go to other targets"#),
        "{text}"
    );
    assert_eq!(found["severity"], "warning", "{text}");

    // One request probes the target for two thirds of a second, and is then served by the other target.
    let before = a.stats().requests;
    let pending = (0..20).map(|_| spawn_chat(&app.client, hello(), &[])).collect();
    for reply in join_replies(pending).await {
        assert_eq!(status_and_provider(&reply), routed_to(200, "b"));
    }
    assert_eq!(a.stats().requests - before, 1, "others were sent there, too");

    // The stuck requests keep waiting. The target responds to new requests, which is enough for it to recover.
    a.set(Reply::tokens(1));
    let back = async { while status_and_provider(&app.client.chat(&hello()).await.unwrap()) != routed_to(200, "a") {} };
    tokio::time::timeout(Duration::from_secs(2), back).await.expect("a target that answers again gets requests");
    wait_until(async || gateway(&app.gateway, &["doctor"]).await.status.code() == Some(0)).await;
    stuck.iter().for_each(Pending::abort);
}

#[tokio::test]
async fn a_models_only_target_is_reported_but_never_disabled() {
    let app = app().pool("m", |pool| pool).set("circuit.silent_ms", 200).start().await.unwrap();
    assert_eq!(app.client.chat(&hello()).await.unwrap().status, 200);
    app.upstream.set(Reply::tokens(1).held());
    let busy: Vec<_> = (0..4).map(|_| spawn_chat(&app.client, hello(), &[])).collect();
    let found = wait_for_first_issue(&app.gateway, "provider_silent").await;
    let text = found.to_string();
    assert!(
        text.contains("no other target is available") && text.contains("a second target or a working fallback"),
        "{text}"
    );
    assert_eq!(found["severity"], "critical", "{text}");
    let one_more = spawn_chat(&app.client, hello(), &[]);
    app.upstream.wait_in_flight(5).await;
    app.upstream.open();
    assert!(join_replies(busy).await.iter().all(|reply| reply.status == 200));
    assert_eq!(one_more.await.unwrap().status, 200);
    let output = gateway(&app.gateway, &["doctor"]).await;
    assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
}

/// Starts a server that sends the headers of a stream for each request and then nothing more. Returns its URL.
async fn start_headers_only_server() -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let head = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n";
                let mut request = [0; 4_096];
                let _ = stream.read(&mut request).await;
                let _ = stream.write_all(head).await;
                while stream.read(&mut request).await.is_ok_and(|read| read > 0) {}
            });
        }
    });
    url
}

#[tokio::test]
async fn a_stream_that_sends_only_headers_counts_as_unresponsive() {
    let b = Upstream::start().await;
    let Value::Table(mut headers_only) = target("a", &b, 1) else { panic!("a target is a table") };
    headers_only.insert("base_url".into(), start_headers_only_server().await.into());
    let app = app_with_targets(vec![Value::Table(headers_only), target("b", &b, 1)], 300).start().await.unwrap();
    let stream = || {
        let client = app.client.clone();
        tokio::spawn(async move { client.chat_stream(&hello()).await.unwrap() })
    };
    let stuck: Vec<_> = (0..8).map(|_| stream()).collect();
    wait_for_first_issue(&app.gateway, "provider_silent").await;
    for _ in 0..4 {
        let served = tokio::time::timeout(TEST_TIMEOUT, stream()).await.expect("a stream is served").unwrap();
        assert_eq!((served.status, served.header("x-tokligence-provider"), served.is_done()), (200, "b", true));
    }
    stuck.iter().for_each(tokio::task::JoinHandle::abort);
}

#[tokio::test]
async fn a_conversation_leaves_a_slow_target_for_a_quick_one_and_stays_there() {
    let (slow, quick) =
        start_two_upstreams(Reply::tokens(1).head_delay(Duration::from_millis(1_500)), Reply::tokens(1)).await;
    let app = app_with_targets(vec![target("slow", &slow, 1), target("quick", &quick, 1)], 0).start().await.unwrap();
    // The start of a conversation determines which target it has affinity to.
    let mut of_slow = None;
    let mut of_quick = None;
    for person in 0.. {
        let reply = app.client.chat(&chat_body("m", &format!("I am person {person}"), 50)).await.unwrap();
        let place = if status_and_provider(&reply) == routed_to(200, "slow") { &mut of_slow } else { &mut of_quick };
        place.get_or_insert(person);
        if of_slow.is_some() && of_quick.is_some() {
            break;
        }
    }
    let before = slow.stats().requests;
    let mut messages = vec![json!({ "role": "user", "content": format!("I am person {}", of_slow.unwrap()) })];
    for turn in 0..3 {
        messages.push(json!({ "role": "assistant", "content": "fine" }));
        messages.push(json!({ "role": "user", "content": format!("and then, {turn}?") }));
        let mut body = chat_body("m", "", 50);
        body["messages"] = json!(messages);
        assert_eq!(status_and_provider(&app.client.chat(&body).await.unwrap()), routed_to(200, "quick"), "turn {turn}");
    }
    assert_eq!(slow.stats().requests, before);
}
