//! Providers that take longer to open a connection, or to refuse a key, than an admission holds: as one does across an ocean.

use crate::command::command;
use crate::rig::{app, begin, idle, replies, served, sized, until, usage_rows, waiting};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use support::{Authority, Reply, Rule, Script, TestApp, Upstream};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// Three times what an admission holds.
pub(crate) const FAR: Duration = Duration::from_micros(3 * ledger::time::SEND_WITHIN_US);

/// Greets after a while with TLS, and leads to the upstream, which speaks HTTP/1.1. As a proxy it hears first where to.
async fn carry(mut caller: TcpStream, tls: TlsAcceptor, upstream: SocketAddr, is_proxy: bool) -> std::io::Result<()> {
    if is_proxy {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(caller.read_u8().await?);
        }
        caller.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    }
    tokio::time::sleep(FAR).await;
    let mut caller = tls.accept(caller).await?;
    copy_bidirectional(&mut caller, &mut TcpStream::connect(upstream).await?).await.map(drop)
}

/// A gateway whose model `m` is that upstream, far away.
async fn app_far_from(upstream: &Upstream, is_proxy: bool, at_once: u32) -> TestApp {
    let dir = tempfile::tempdir().unwrap();
    let files = Authority::new().unwrap().write_for(dir.path(), "127.0.0.1").unwrap();
    let (cert, key) = (CertificateDer::from_pem_file(&files.cert), PrivateKeyDer::from_pem_file(&files.key));
    let tls = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = TlsAcceptor::from(Arc::new(tls.with_single_cert(vec![cert.unwrap()], key.unwrap()).unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, upstream) = (listener.local_addr().unwrap(), upstream.addr());
    tokio::spawn(async move {
        while let Ok((caller, _)) = listener.accept().await {
            tokio::spawn(carry(caller, tls.clone(), upstream, is_proxy));
        }
    });
    let far =
        move |pool: support::Pool| pool.set("base_url", format!("https://{address}/v1")).rps(100).concurrent(at_once);
    let proxy = if is_proxy { format!("http://{address}") } else { "none".to_owned() };
    let app = app().pool("m", far).set("upstream.proxy", proxy).env("SSL_CERT_FILE", files.ca.to_str().unwrap());
    app.start().await.unwrap()
}

#[tokio::test]
async fn a_connection_may_take_longer_to_open_than_an_admission_holds() {
    for is_proxy in [false, true] {
        let upstream = Upstream::start().await;
        // No connection is used twice.
        upstream.set(Reply::tokens(2).header("connection", "close"));
        let app = app_far_from(&upstream, is_proxy, 20).await;
        for count in [1, 10] {
            let pending = (0..count).map(|_| begin(&app.client, sized("m", "x", 50), &[])).collect();
            for reply in replies(pending).await {
                assert_eq!(reply.status, 200, "through a proxy: {is_proxy}; {}", reply.json());
            }
        }
        assert_eq!(upstream.stats().requests, 11);
        assert!(usage_rows(&app.client, 11).await.iter().all(|row| row["status"] == "ok"));
        idle(&app.client).await;
    }
}

#[tokio::test]
async fn a_request_that_was_late_keeps_its_place_in_the_queue() {
    let upstream = Upstream::start().await;
    upstream.set(Reply::tokens(2).header("connection", "close").held());
    let app = app_far_from(&upstream, false, 1).await;
    let mut pending = vec![begin(&app.client, sized("m", "0", 50), &[])];
    until(async || upstream.stats().requests == 1).await;
    for number in 1..6 {
        pending.push(begin(&app.client, sized("m", &number.to_string(), 50), &[]));
        waiting(&app.client, number).await;
    }
    upstream.open();
    assert!(replies(pending).await.iter().all(|reply| reply.status == 200));
    assert_eq!(served(&upstream), ["0", "1", "2", "3", "4", "5"]);
}

#[tokio::test]
async fn the_key_before_serves_where_the_new_one_is_refused_late() {
    let with = |key: &str, reply| {
        let header = Some(("authorization".to_owned(), format!("Bearer {key}")));
        Rule { header, ..Rule::every(reply) }
    };
    let refuses = |key: &str| Script::default().rule(with(key, Reply::status(401).head_delay(FAR)));
    let app = app().pool("m", |pool| pool.set("api_key", "sk-old")).start().await.unwrap();
    let (endpoint, admin_key) = (app.gateway.base_url(), app.gateway.admin_key().unwrap());
    let mut set = command(&["target", "key", "set", "m", "--endpoint", &endpoint, "--admin-key", &admin_key]);
    let mut set = set.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    set.stdin.take().unwrap().write_all(b"sk-new\n").await.unwrap();
    assert!(set.wait().await.unwrap().success());

    // And the other way round, once the provider takes only the new one.
    for refused in ["sk-new", "sk-old"] {
        app.upstream.set(refuses(refused));
        app.upstream.clear();
        for _ in 0..3 {
            let reply = app.client.chat(&sized("m", "x", 50)).await.unwrap();
            assert_eq!(reply.status, 200, "{refused}: {}", reply.json());
        }
        assert_eq!(app.upstream.stats().requests, 4, "{refused} is tried once");
    }
}
