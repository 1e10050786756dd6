//! Idle client connections outlive the header timeout, but never keep a new client out.

use crate::rig::{TEST_TIMEOUT, app, join_replies, sized_body, spawn_chat};
use std::time::Duration;
use support::{RawConn, Reply};
use tokio::time::{sleep, timeout};

const REQUEST: &[u8] = b"GET /health/live HTTP/1.1\r\nHost: gateway\r\n\r\n";
/// The HTTP/2 connection preface and an empty SETTINGS frame.
const HTTP2_START: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

async fn is_served(connection: &mut RawConn) -> bool {
    connection.send(REQUEST).await.unwrap();
    timeout(TEST_TIMEOUT, connection.reply()).await.unwrap().is_some_and(|reply| reply.status == 200)
}

#[tokio::test]
async fn the_header_timeout_starts_with_the_first_byte_of_each_request() {
    let app = app().pool("m", |pool| pool).set("http.header_read_timeout_ms", 500).start().await.unwrap();
    let mut connection = RawConn::open(app.gateway.address()).await.unwrap();
    assert!(is_served(&mut connection).await);
    // Stay idle for longer than the header read timeout.
    sleep(Duration::from_millis(1_200)).await;
    assert!(is_served(&mut connection).await);

    connection.send(b"GET /health/live HTTP/1.1\r\nX-Slow: ").await.unwrap();
    let dripping = connection.send_slowly(b"x", Duration::from_millis(50));
    assert!(timeout(TEST_TIMEOUT, dripping).await.unwrap().is_none());
}

#[tokio::test]
async fn an_idle_connection_is_closed_after_the_keep_alive_timeout() {
    let app = app().pool("m", |pool| pool).set("http.keep_alive_timeout_ms", 300).start().await.unwrap();
    let mut connection = RawConn::open(app.gateway.address()).await.unwrap();
    assert!(is_served(&mut connection).await);
    assert!(timeout(TEST_TIMEOUT, connection.read_until_closed()).await.unwrap().is_empty());
}

#[tokio::test]
#[ignore = "long"]
async fn idle_connections_are_evicted_for_new_clients_and_busy_ones_are_not() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(2).held_at("end")).set("http.max_connections", 4);
    let app = app.start().await.unwrap();
    let address = app.gateway.address();
    let busy_http1 = spawn_chat(&app.client, sized_body("m", "x", 30), &[]);
    let http2 = reqwest::Client::builder().http2_prior_knowledge().no_proxy().build().unwrap();
    let request = http2.post(format!("http://{address}/v1/chat/completions")).bearer_auth(app.client.key());
    let busy_http2 = tokio::spawn(request.body(sized_body("m", "x", 30).to_string()).send());
    app.upstream.wait_in_flight(2).await;

    // This client never acknowledges GOAWAY.
    let mut idle_http2 = RawConn::open(address).await.unwrap();
    idle_http2.send(HTTP2_START).await.unwrap();
    let mut idle_http1 = RawConn::open(address).await.unwrap();
    assert!(is_served(&mut idle_http1).await);

    let mut newcomer = RawConn::open(address).await.unwrap();
    assert!(is_served(&mut newcomer).await);
    timeout(TEST_TIMEOUT, idle_http1.read_until_closed()).await.unwrap();
    timeout(TEST_TIMEOUT, idle_http2.read_until_closed()).await.unwrap();

    app.upstream.open_at("end");
    assert_eq!(join_replies(vec![busy_http1]).await[0].status, 200);
    assert_eq!(busy_http2.await.unwrap().unwrap().status(), 200);
}
