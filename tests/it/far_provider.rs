//! Test setup: a gateway whose model `m` is a scripted provider behind nginx with TLS, at a distance.

use crate::rig::{Pending, app, join_replies, sized_body, spawn_chat};
use std::net::SocketAddr;
use std::time::Duration;
use support::{Distance, GatewayClient, HttpVersion, Link, Nginx, Pool, TestApp, TestAppBuilder, Upstream};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

pub(crate) struct FarProvider {
    pub(crate) upstream: Upstream,
    pub(crate) link: Link,
    nginx: Nginx,
}

impl FarProvider {
    /// Starts the provider. `directives` are added to nginx's `server` block.
    pub(crate) async fn start(version: HttpVersion, distance: Distance, directives: &str) -> Self {
        let upstream = Upstream::start().await;
        let nginx = Nginx::start(upstream.addr(), version, directives).unwrap();
        let link = Link::with_distance(distance, nginx.address()).await.unwrap();
        Self { upstream, link, nginx }
    }

    /// Returns a builder for a gateway that connects directly. One counted failure opens its circuit breaker for the
    /// rest of the test.
    pub(crate) fn gateway(&self, limits: impl FnOnce(Pool) -> Pool + 'static) -> TestAppBuilder {
        let url = format!("https://{}/v1", self.link.address());
        app()
            .pool("m", move |pool| limits(pool.set("base_url", url)))
            .set("upstream.proxy", "none")
            .set("circuit.failures", 1)
            .set("circuit.open_ms", 600_000)
            .env("SSL_CERT_FILE", self.nginx.ca_file().to_str().unwrap())
    }

    /// Starts a gateway that connects through a proxy next to the provider, so that CONNECT costs another round trip.
    pub(crate) async fn gateway_with_proxy(&self, distance: Distance) -> (TestApp, Link) {
        let proxy = Link::with_distance(distance, connect_proxy().await).await.unwrap();
        self.link.set_distance(Distance::default());
        let gateway =
            self.gateway(|pool| pool).set("upstream.proxy", format!("http://user:secret@{}", proxy.address()));
        (gateway.env("NO_PROXY", "").env("no_proxy", "").start().await.unwrap(), proxy)
    }
}

/// Starts a CONNECT proxy that requires the credentials `user:secret`.
async fn connect_proxy() -> SocketAddr {
    async fn serve(mut client: TcpStream) -> std::io::Result<()> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(client.read_u8().await?);
        }
        let head = String::from_utf8(head).unwrap();
        if !head.contains("Basic dXNlcjpzZWNyZXQ=") {
            return client.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n").await;
        }
        let mut server = TcpStream::connect(head.split(' ').nth(1).unwrap()).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        copy_bidirectional(&mut client, &mut server).await.map(drop)
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client));
        }
    });
    address
}

/// Starts `count` requests to `m`, one every `interval`.
pub(crate) async fn start_requests(client: &GatewayClient, count: u32, interval: Duration) -> Vec<Pending> {
    let started = tokio::time::Instant::now();
    let mut pending = Vec::new();
    for number in 0..count {
        tokio::time::sleep_until(started + interval * number).await;
        pending.push(spawn_chat(client, sized_body("m", "x", 50), &[]));
    }
    pending
}

/// Asserts that all requests succeed, and returns the most that were in progress at the same time.
pub(crate) async fn assert_all_succeed(pending: Vec<Pending>) -> u64 {
    let replies = join_replies(pending).await;
    for reply in &replies {
        assert_eq!(reply.status, 200, "{}", reply.json());
    }
    let in_progress =
        |at_us: u64| replies.iter().filter(|reply| (reply.sent_us..reply.ended_us).contains(&at_us)).count();
    replies.iter().map(|reply| in_progress(reply.sent_us)).max().unwrap_or(0) as u64
}
