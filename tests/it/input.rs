//! Tests resilience to requests that are malformed, too large, too slow or not HTTP, and to upstreams that hang, report
//! false data or send garbage.
//!
//! Each case ends in a proper rejection or a closed connection, and no resources are leaked once all cases have run.

mod cases;
mod upstreams;

use crate::rig::{TEST_TIMEOUT, app, join_replies, report, sized_body, spawn_chat, wait_until_idle};
use cases::RequestFactory;
use serde_json::Value;
use std::time::Duration;
use support::{RawConn, RawReply, TestApp};

/// The way in which a test case is sent.
pub(crate) enum SendMode {
    /// Sends all bytes at once.
    Bytes(Vec<u8>),
    /// Sends all bytes at once, and then closes the write side of the connection.
    Closed(Vec<u8>),
    /// Sends the head, and then repeats the chunk up to the given number of times, until the gateway responds.
    Flood(Vec<u8>, Vec<u8>, usize),
    /// Sends the head, and then single bytes with pauses between them, until the gateway responds.
    Drip(Vec<u8>),
}

/// The expected outcome of a test case.
#[derive(Clone, Debug)]
pub(crate) enum Expect {
    /// A successful response.
    Served,
    /// An OpenAI error with the given status, `code` and `param`. An empty string means null.
    Openai(u16, &'static str, &'static str),
    /// An Anthropic error with the given status and `type`.
    Anthropic(u16, &'static str),
    /// A Gemini error with the given HTTP status and `status` field.
    Gemini(u16, &'static str),
    /// An admin API error with the given status and `code`.
    Admin(u16, &'static str),
    /// The given status without a body, followed by a closed connection. Applies to input that the gateway cannot parse
    /// as HTTP.
    StatusOnly(u16),
    /// A closed connection without a response.
    Closed,
    /// Either a successful response or a closed connection. A client that half-closes may be treated as disconnected,
    /// unless the response is sent first.
    ServedOrClosed,
    /// A stream that is interrupted by an error event with the given code.
    BrokenStream(&'static str),
    /// The upstream's own response, with the given status and headers.
    PassedThrough(u16, &'static [(&'static str, &'static str)]),
}

/// One entry in the table of test cases.
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) send: SendMode,
    pub(crate) expect: Expect,
}

pub(crate) fn case(name: &'static str, bytes: Vec<u8>, expect: Expect) -> Case {
    Case { name, send: SendMode::Bytes(bytes), expect }
}

/// Sends a test case. Returns the response, if any, and the connection, so that the caller can check whether it was
/// closed.
async fn exchange(address: &str, send: &SendMode) -> (Option<RawReply>, RawConn) {
    let mut conn = RawConn::open(address).await.unwrap();
    // Ignore write errors. A gateway that has already responded may close the connection while the rest is being sent.
    match send {
        SendMode::Bytes(bytes) => {
            let _ = conn.send(bytes).await;
        }
        SendMode::Closed(bytes) => {
            let _ = conn.send(bytes).await;
            let _ = conn.shut_down_write().await;
        }
        SendMode::Flood(head, piece, times) => {
            let _ = conn.send(head).await;
            conn.send_repeated(piece, *times).await;
        }
        SendMode::Drip(head) => {
            let _ = conn.send(head).await;
            return (conn.send_slowly(b" ", Duration::from_millis(50)).await, conn);
        }
    }
    (conn.reply().await, conn)
}

async fn check(address: &str, case: &Case) -> Result<(), String> {
    let exchanged = tokio::time::timeout(TEST_TIMEOUT, exchange(address, &case.send)).await;
    let (reply, mut conn) = exchanged.map_err(|_| format!("{}: neither a reply nor a close", case.name))?;
    let closed = async |conn: &mut RawConn| {
        let rest = tokio::time::timeout(TEST_TIMEOUT, conn.read_until_closed()).await;
        rest.map(drop).map_err(|_| format!("{}: the connection stayed open", case.name))
    };
    let Some(reply) = reply else {
        return match case.expect {
            Expect::Closed | Expect::ServedOrClosed => closed(&mut conn).await,
            _ => Err(format!("{}: closed, not {:?}", case.name, case.expect)),
        };
    };
    let shown = || String::from_utf8_lossy(&reply.body).chars().take(300).collect::<String>();
    check_reply(&case.expect, &reply)
        .map_err(|reason| format!("{}: {reason}: {} {}", case.name, reply.status, shown()))?;
    if matches!(case.expect, Expect::StatusOnly(_)) { closed(&mut conn).await } else { Ok(()) }
}

fn check_reply(expect: &Expect, reply: &RawReply) -> Result<(), String> {
    let body = reply.json();
    let status = reply.status;
    let error = &body["error"];
    let (seen, wanted) = match *expect {
        Expect::Served | Expect::ServedOrClosed => {
            return check_equal((status, body["object"].as_str()), (200, Some("chat.completion")));
        }
        Expect::Openai(status, code, param) => {
            let text = |name: &str| if error[name].is_null() { Some("") } else { error[name].as_str() };
            (vec![text("code"), text("param")], (status, vec![Some(code), Some(param)]))
        }
        Expect::Anthropic(status, kind) => {
            (vec![body["type"].as_str(), error["type"].as_str()], (status, vec![Some("error"), Some(kind)]))
        }
        Expect::Gemini(status, name) => {
            check_equal(error["code"].as_u64(), Some(u64::from(status)))?;
            (vec![error["status"].as_str()], (status, vec![Some(name)]))
        }
        Expect::Admin(status, code) => (vec![error["code"].as_str()], (status, vec![Some(code)])),
        Expect::StatusOnly(wanted) => return check_equal((status, reply.body.len()), (wanted, 0)),
        Expect::Closed => return Err("a reply, not a close".to_owned()),
        Expect::BrokenStream(code) => return check_broken_stream(reply, code),
        Expect::PassedThrough(wanted, headers) => {
            check_equal(status, wanted)?;
            check_equal(error.is_object(), true)?;
            return headers.iter().try_for_each(|(name, value)| check_equal(reply.header(name), *value));
        }
    };
    check_equal((status, seen), wanted)?;
    check_equal(error["message"].as_str().is_some_and(|message| !message.is_empty() && message.len() < 1_000), true)?;
    check_equal(reply.header("content-type"), "application/json")?;
    check_equal(reply.header("x-request-id").is_empty(), false)
}

fn check_broken_stream(reply: &RawReply, code: &str) -> Result<(), String> {
    let text = String::from_utf8_lossy(&reply.body).into_owned();
    let events = text.split("\n\n").filter_map(|event| event.strip_prefix("data: "));
    let events = events.filter_map(|data| serde_json::from_str::<Value>(data).ok());
    let errors: Vec<Value> =
        events.map(|event| event["error"]["code"].clone()).filter(|code| !code.is_null()).collect();
    check_equal(reply.status, 200)?;
    check_equal(text.contains("[DONE]"), false)?;
    check_equal(errors.first().and_then(Value::as_str), Some(code))
}

fn check_equal<T: PartialEq + std::fmt::Debug>(seen: T, wanted: T) -> Result<(), String> {
    if seen == wanted { Ok(()) } else { Err(format!("{seen:?}, not {wanted:?}")) }
}

/// Starts a gateway with short timeouts, small size limits and four concurrency permits.
async fn start_with_tight_limits() -> TestApp {
    let pool = |pool: support::Pool| pool.concurrent(4).tokens_per_sec(10_000_000).burst_tokens(10_000_000);
    let app = app().pool("m", pool).pool("wild-*", |pool| pool).script(upstreams::script());
    app.set("http.max_body_bytes", 32 << 20)
        .set("http.header_read_timeout_ms", 700)
        .set("http.body_read_timeout_ms", 700)
        .set("upstream.first_byte_timeout_ms", 1_500)
        .set("upstream.idle_timeout_ms", 1_500)
        .set("upstream.cancel_grace_ms", 50)
        .set("upstream.max_response_bytes", 1 << 20)
        .set("upstream.max_event_bytes", 1 << 20)
        .start()
        .await
        .unwrap()
}

#[tokio::test]
#[ignore = "long"]
async fn bad_input_is_rejected_properly_and_leaks_nothing() {
    let app = start_with_tight_limits().await;
    let factory = RequestFactory { key: app.client.key().to_owned() };
    let table: Vec<Case> = [
        cases::bodies(&factory),
        cases::framing(&factory),
        cases::heads(&factory),
        cases::routes(&factory),
        upstreams::cases(&factory),
    ]
    .into_iter()
    .flatten()
    .collect();
    assert!(table.len() >= 100, "{}", table.len());
    // Run the table twice to detect memory that grows with each bad request. The first pass allocates the long-lived
    // buffers.
    let mut problems = Vec::new();
    let mut resident = Vec::new();
    for _ in 0..2 {
        for case in &table {
            problems.extend(check(app.gateway.address(), case).await.err());
        }
        wait_until_idle(&app.client).await;
        resident.push(app.gateway.rss_kb().unwrap() / 1_024);
    }
    problems.sort();
    problems.dedup();
    assert!(problems.is_empty(), "{} problems\n{}", problems.len(), problems.join("\n"));
    report(&format!("{} cases of bad input, twice; resident {} MB, then {} MB", table.len(), resident[0], resident[1]));
    assert!(resident[1] < resident[0] + 32 && resident[1] < 300, "{resident:?} MB");

    // No permit has leaked: four requests run concurrently, and a fifth would wait.
    app.upstream.set(support::Reply::tokens(1).held_at("after"));
    let four: Vec<_> =
        (0..4).map(|i| spawn_chat(&app.client, sized_body("m", &format!("after {i}"), 100), &[])).collect();
    app.upstream.wait_in_flight(4).await;
    app.upstream.open_at("after");
    assert!(join_replies(four).await.iter().all(|reply| reply.status == 200));
    assert!(!app.gateway.log().contains("panicked"), "{}", app.gateway.log());
}

#[tokio::test]
async fn garbage_after_a_request_does_not_affect_its_response() {
    let app = app().pool("m", |pool| pool.concurrent(1)).script(support::Reply::tokens(2)).start().await.unwrap();
    let factory = RequestFactory { key: app.client.key().to_owned() };
    for garbage in ["\0\0\0\r\n\r\n", "POST /v1/chat/completions HTTP/1.1\r\nContent-Length: x\r\n\r\n"] {
        let mut conn = RawConn::open(app.gateway.address()).await.unwrap();
        conn.send(&[factory.chat("").as_slice(), garbage.as_bytes()].concat()).await.unwrap();
        let answered = async {
            let first = conn.reply().await.unwrap();
            assert_eq!((first.status, first.json()["object"].as_str()), (200, Some("chat.completion")));
            let second = conn.reply().await.unwrap();
            assert_eq!((second.status, second.body.len()), (400, 0));
            conn.read_until_closed().await;
        };
        tokio::time::timeout(TEST_TIMEOUT, answered).await.unwrap();
    }
    // Two valid pipelined requests get two responses, in order.
    let mut conn = RawConn::open(app.gateway.address()).await.unwrap();
    conn.send(&factory.chat("").repeat(2)).await.unwrap();
    for _ in 0..2 {
        let reply = tokio::time::timeout(TEST_TIMEOUT, conn.reply()).await.unwrap().unwrap();
        assert_eq!(reply.status, 200);
    }
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn a_client_that_does_not_read_loses_its_permit_to_the_next() {
    let app = app().pool("m", |pool| pool.concurrent(1)).set("http.write_timeout_ms", 500);
    // The response is far larger than the socket buffers.
    let flood = support::Reply { tokens_per_chunk: 10_000, ..support::Reply::tokens(10_000_000) };
    let app = app.script(flood).start().await.unwrap();
    let factory = RequestFactory { key: app.client.key().to_owned() };
    let mut non_reader = RawConn::open(app.gateway.address()).await.unwrap();
    non_reader.send(&factory.chat(r#","stream":true,"max_tokens":10000000"#)).await.unwrap();
    app.upstream.wait_until("an early close", |stats| stats.closed_early == 1).await;
    app.upstream.set(support::Reply::tokens(1));
    assert_eq!(app.client.chat(&sized_body("m", "next", 100)).await.unwrap().status, 200);
    wait_until_idle(&app.client).await;
    drop(non_reader);
}

#[tokio::test]
async fn clients_that_disconnect_at_any_point_leak_nothing() {
    let app = app().pool("m", |pool| pool.concurrent(4)).set("upstream.cancel_grace_ms", 50);
    let slow = support::Reply { chunk_delay_ms: 2, ..support::Reply::tokens(10) };
    let app = app.script(slow).start().await.unwrap();
    let factory = RequestFactory { key: app.client.key().to_owned() };
    let request = factory.chat(r#","stream":true"#);
    for i in 0..120_usize {
        let mut conn = RawConn::open(app.gateway.address()).await.unwrap();
        // The first half of the clients disconnect during the request, and the rest during the response.
        let sent = if i < 60 { request.len() * i / 60 } else { request.len() };
        conn.send(&request[..sent]).await.unwrap();
        if i >= 60 {
            tokio::time::timeout(TEST_TIMEOUT, conn.wait_bytes((i - 60) * 40)).await.unwrap();
        }
        if i.is_multiple_of(2) { conn.reset().unwrap() } else { drop(conn) }
    }
    wait_until_idle(&app.client).await;
    assert!(!app.gateway.log().contains("panicked"), "{}", app.gateway.log());
    let four: Vec<_> = (0..4).map(|i| spawn_chat(&app.client, sized_body("m", &format!("{i}"), 100), &[])).collect();
    assert!(join_replies(four).await.iter().all(|reply| reply.status == 200));
}
