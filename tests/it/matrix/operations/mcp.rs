//! MCP servers with a node that loses its database, a node that is killed, a rotated encryption key and TLS.

use super::{SEAL_KEY, wait_for_feature_level};
use crate::mcp::setup::{McpClient, add_server, admin_ok, grant, session};
use crate::rig::{GATEWAYD, app, client_with, usage_rows, wait_until};
use reqwest::Method;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use support::mcp::{Generation, McpServer};
use support::{ClusterBuilder, Link, PostgresServer, TestCa};
use tokio::net::{TcpListener, TcpStream};

#[tokio::test]
async fn a_node_that_is_cut_off_from_the_database_applies_revocations() {
    let database = PostgresServer::start().unwrap();
    let url = database.create_database("gateway").unwrap();
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).set("identity.database_url", &*url).start().await.unwrap();
    wait_for_feature_level(&cluster).await;
    let cut = cluster.leader().await.unwrap() % 3;
    let link = Link::start(database.address()).await.unwrap();
    let linked_url = url.replace(&database.address().to_string(), &link.address().to_string());
    let config = cluster.nodes[cut].config().unwrap().clone();
    cluster.nodes[cut].set_config(config.set("identity.database_url", linked_url));
    cluster.restart(cut + 1).await.unwrap();

    let admin = &cluster.clients[(cut + 1) % 3];
    let server = add_server(admin, "wiki", Generation::Modern, json!({})).await;
    grant(admin, "wiki", "key:test", &["echo", "search"]).await;
    let client = McpClient::modern(&cluster.clients[cut], "/mcp");
    wait_until(async || client.tools().await == ["wiki__echo", "wiki__search"]).await;
    link.set_cut(true);
    assert_eq!(cluster.clients[cut].admin(Method::GET, "/mcp-servers", None).await.unwrap().0, 503);

    let revocation = json!({ "subject": "key:test", "tools": ["search"] });
    admin_ok(admin, Method::POST, "/mcp-servers/wiki/revoke", revocation).await;
    wait_until(async || client.tools().await == ["wiki__echo"]).await;
    assert!(client.call("wiki__search", json!({})).await.is_error());
    assert_eq!(client.call("wiki__echo", json!({ "text": "hello" })).await.text(), "hello");
    assert_eq!(server.calls().len(), 1);

    // The node is not notified of this change, and finds it with its periodic check.
    database.sql("gateway", "DELETE FROM mcp_grants; UPDATE mcp_servers SET version = version + 1").unwrap();
    wait_until(async || client.tools().await.is_empty()).await;
}

#[tokio::test]
async fn a_call_whose_node_is_killed_is_charged_once_and_not_repeated() {
    let mut app = app().start().await.unwrap();
    let limits = json!({ "limits": { "price_usd": "2" } });
    let server = add_server(&app.client, "shop", Generation::Modern, limits).await;
    let agent = client_with(&app, json!({ "name": "agent", "budget_usd": 3 })).await;
    grant(&app.client, "shop", "key:agent", &[]).await;
    let params = json!({ "name": "shop__wait", "_meta": { "progressToken": 1 } });
    let mut call = McpClient::modern(&agent, "/mcp").open("tools/call", params).await;
    call.next().await.unwrap();

    app.restart().await.unwrap();
    let rows = usage_rows(&app.client, 1).await;
    assert_eq!(
        json!([rows.len(), rows[0]["model"], rows[0]["cost_nano_usd"]]),
        json!([1, "mcp:shop/wait", 2_000_000_000])
    );
    let client = McpClient::modern(&app.client.with_key(agent.key()), "/mcp");
    client.call("shop__echo", json!({})).await.assert_error("$3.00");
    assert_eq!(server.calls().len(), 1);
}

/// Starts a TLS proxy for `target`, and returns its MCP URL and the file with its CA certificate.
pub(crate) async fn start_tls_proxy(dir: &Path, target: SocketAddr) -> (String, String) {
    let files = TestCa::new().unwrap().write_for(dir, "127.0.0.1").unwrap();
    let certificate = CertificateDer::from_pem_file(&files.cert).unwrap();
    let tls = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = tls.with_single_cert(vec![certificate], PrivateKeyDer::from_pem_file(&files.key).unwrap()).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/mcp", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let handshake = acceptor.accept(socket);
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut handshake.await?, &mut TcpStream::connect(target).await?).await
            });
        }
    });
    (url, files.ca.display().to_string())
}

#[tokio::test]
async fn secrets_survive_a_rotation_of_the_encryption_key_and_reach_only_a_trusted_tls_server() {
    const NEW_KEY: &str = "another key of sixteen";
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let server = McpServer::start(Generation::Legacy).await;
    let (url, authority) = start_tls_proxy(dirs[0].path(), server.address()).await;
    let (untrusted_url, _) = start_tls_proxy(dirs[1].path(), server.address()).await;
    let builder = app().set("seal.key", SEAL_KEY).set("upstream.proxy", "none");
    let mut app = builder.env("SSL_CERT_FILE", &authority).start().await.unwrap();
    let settings =
        |url| json!({ "name": "wiki", "url": url, "personal_token": {}, "headers": { "x-shared": "shared" } });
    let (status, error) =
        app.client.admin(Method::POST, "/mcp-servers", Some(&settings(&untrusted_url))).await.unwrap();
    assert!(status >= 400 && error.to_string().contains("certificate"), "{status} {error}");
    assert!(server.requests().is_empty());

    admin_ok(&app.client, Method::POST, "/mcp-servers", settings(&url)).await;
    admin_ok(&app.client, Method::POST, "/users", json!({ "name": "ann" })).await;
    grant(&app.client, "wiki", "user:ann", &[]).await;
    let ann = client_with(&app, json!({ "name": "anns", "user": "ann" })).await;
    let request = session(&app.client, "ann").await.request(Method::PUT, "/api/v1/me/mcp-servers/wiki/token");
    assert_eq!(ann.send(request.json(&json!({ "token": "Bearer anns-token" }))).await.unwrap().status, 200);

    let config = app.gateway.config().unwrap().clone().set("seal.key", NEW_KEY);
    for config in [config.clone().set("seal.earlier_keys", vec![SEAL_KEY]), config] {
        app.gateway.set_config(config);
        app.restart().await.unwrap();
        let is_done = |job: &Value| job["name"] == "mcp-encryption" && job["last_success"].is_string();
        let report = async || admin_ok(&app.client, Method::GET, "/doctor", Value::Null).await;
        wait_until(async || report().await["jobs"].as_array().unwrap().iter().any(is_done)).await;
        let client = McpClient::modern(&app.client.with_key(ann.key()), "/mcp");
        assert_eq!(client.call("wiki__echo", json!({ "text": "hello" })).await.text(), "hello");
        let call = server.calls().pop().unwrap();
        assert_eq!(
            [call.header("authorization"), call.header("x-shared")],
            [Some("Bearer anns-token"), Some("shared")]
        );
    }
}
