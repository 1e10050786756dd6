//! Tests what happens to a keep-alive connection whose stream outlasts the drain notice.

use super::fixture::{Gateway, chat};
use crate::DrainOutcome;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(10);
const ROUND_TRIP: Duration = Duration::from_millis(150);

async fn send(gateway: &Gateway, socket: &mut TcpStream, version: &str, body: &str) {
    let headers = format!("host: x\r\nconnection: keep-alive\r\nauthorization: Bearer {}", gateway.key());
    let length = body.len();
    let request = format!("POST /v1/chat/completions {version}\r\n{headers}\r\ncontent-length: {length}\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).await.unwrap();
}

async fn read_until(socket: &mut TcpStream, end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(char::from(timeout(TIMEOUT, socket.read_u8()).await.unwrap().unwrap()));
    }
    text
}

async fn read_until_closed(socket: &mut TcpStream) -> String {
    let mut text = String::new();
    timeout(TIMEOUT, socket.read_to_string(&mut text)).await.unwrap().unwrap();
    text
}

/// Starts a stream, stops the gateway, and finishes the stream after the drain notice. Returns the stream's connection.
async fn finish_stream_during_shutdown(drain_notice_ms: u64) -> (Gateway, TcpStream) {
    let mut gateway = Gateway::start_with(|config| config.http.drain_notice_ms = drain_notice_ms).await;
    let mut socket = TcpStream::connect(gateway.address()).await.unwrap();
    send(&gateway, &mut socket, "HTTP/1.1", &chat("endless").replacen('{', r#"{"stream":true,"#, 1)).await;
    let headers = read_until(&mut socket, "\r\n\r\n").await;
    assert!(headers.starts_with("HTTP/1.1 200") && !headers.contains("connection: close"), "{headers}");
    gateway.stop();
    // The stream also outlasts the grace period, which must not start until the connection is idle.
    sleep(Duration::from_millis(2 * drain_notice_ms + 300)).await;
    gateway.finish_stream();
    let body = read_until(&mut socket, "\r\n0\r\n\r\n").await;
    assert!(body.contains("data: [DONE]"), "{body}");
    (gateway, socket)
}

#[tokio::test]
#[ignore = "long"]
async fn a_connection_serves_one_more_request_after_its_stream() {
    for version in ["HTTP/1.1", "HTTP/1.0"] {
        let (gateway, mut socket) = finish_stream_during_shutdown(1_000).await;
        sleep(ROUND_TRIP).await;
        send(&gateway, &mut socket, version, &chat("plain")).await;
        let response = read_until_closed(&mut socket).await;
        assert!(response.starts_with(&format!("{version} 200")) && response.contains("hello"), "{response}");
        assert!(response.contains("\r\nconnection: close\r\n"), "{response}");
        drop(socket);
        assert_eq!(gateway.drained().await, DrainOutcome::Complete);
    }
}

#[tokio::test]
async fn a_connection_that_stays_idle_after_its_stream_is_closed() {
    for drain_notice_ms in [0, 200] {
        let (gateway, mut socket) = finish_stream_during_shutdown(drain_notice_ms).await;
        assert_eq!(read_until_closed(&mut socket).await, "");
        assert_eq!(timeout(TIMEOUT, gateway.drained()).await.unwrap(), DrainOutcome::Complete);
    }
}
