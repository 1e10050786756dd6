//! The built-in list prices apply at a provider's own host, and an upgraded installation keeps its behavior until an admin enables them.

use super::{post, post_and_get_cost};
use crate::rig::{app, client_with};
use crate::user_management::{gateway, run_line_json};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use support::certificates::TestCa;
use support::client::chat_body;
use support::{PostgresServer, Reply, TestApp, Upstream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const CHAT: &str = "/v1/chat/completions";

/// Starts a CONNECT proxy that presents a certificate for `host` and passes every tunnel to `upstream`. Returns the proxy's URL
/// and the path of its certificate authority.
pub(crate) async fn start_proxy(dir: &Path, host: &str, upstream: &Upstream) -> (String, String) {
    let files = TestCa::new().unwrap().write_for(dir, host).unwrap();
    let tls = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let chain = vec![CertificateDer::from_pem_file(&files.cert).unwrap()];
    let tls = tokio_rustls::TlsAcceptor::from(Arc::new(
        tls.with_single_cert(chain, PrivateKeyDer::from_pem_file(&files.key).unwrap()).unwrap(),
    ));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let behind = upstream.addr();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let tls = tls.clone();
            tokio::spawn(async move {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(socket.read_u8().await?);
                }
                socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
                tokio::io::copy_bidirectional(&mut tls.accept(socket).await?, &mut TcpStream::connect(behind).await?)
                    .await
            });
        }
    });
    (url, files.ca.to_str().unwrap().to_owned())
}

/// Returns the doctor's findings about prices.
async fn findings(app: &TestApp) -> Vec<String> {
    let found: Value = serde_json::from_slice(&gateway(app, &["doctor"]).await.stdout).unwrap();
    let found = found.as_array().unwrap().iter().filter(|finding| finding["kind"].as_str().unwrap().contains("price"));
    found.map(|finding| finding["what"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
#[ignore = "long"]
async fn list_prices_apply_at_the_provider_unless_overridden_or_not_yet_accepted() {
    let choice = json!({"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": "ok"}});
    let body = json!({"choices": [choice], "usage": {"prompt_tokens": 8_000, "completion_tokens": 1_000}});
    let reply = || Reply::raw_body("application/json", &body.to_string());
    let dir = tempfile::tempdir().unwrap();
    let upstream = Upstream::start().await;
    upstream.set(reply());
    let postgres = PostgresServer::start().unwrap();
    let (proxy, authority) = start_proxy(dir.path(), "api.openai.com", &upstream).await;
    let at_openai = |pool: support::Pool| pool.set("base_url", "https://api.openai.com/v1");
    let app = app().script(reply()).set("upstream.proxy", proxy).env("SSL_CERT_FILE", &authority);
    let app = app.set("identity.database_url", postgres.create_database("gateway").unwrap());
    let app =
        app.pool("chat", move |pool| at_openai(pool).set("upstream_model", "gpt-4.1")).pool("openai/*", at_openai);
    // This model is self-hosted, and only shares its name with an OpenAI model.
    let mut app = app.pool("gpt-4o", |pool| pool).set("aliases.best", "chat").start().await.unwrap();
    let cost = async |app: &TestApp, model| post_and_get_cost(&app.client, CHAT, &chat_body(model, "hi", 100)).await;

    // GPT-4.1 costs $2 and $8 per million tokens, and GPT-4o $2.50 and $10.
    for (model, cents) in [("chat", 2.4), ("best", 2.4), ("openai/gpt-4o", 3.0)] {
        assert_eq!(cost(&app, model).await, (cents, Value::Null), "{model}");
    }
    for model in ["gpt-4o", "openai/not-released"] {
        assert_eq!(cost(&app, model).await, (0.0, json!("unpriced")), "{model}");
    }
    let limited =
        client_with(&app, json!({"name": "limited", "models": ["chat"], "budget_nano_usd": 20_000_000})).await;
    for status in [200, 429] {
        assert_eq!(post(&limited, CHAT, &chat_body("chat", "hi", 100)).await.status, status);
    }

    // Only a key that can reach the self-hosted model causes warnings.
    assert_eq!(findings(&app).await, [""; 0]);
    let note = run_line_json(&app, &["key", "create", "open", "--budget-usd", "5"]).await["notes"][0].clone();
    assert!(
        note.as_str().unwrap().contains("no price: gpt-4o. Set a price with `gateway model price set gpt-4o "),
        "{note}"
    );
    assert_eq!(run_line_json(&app, &["budget", "show", "key:open"]).await["notes"], json!([note]));
    // The fallback price limits the hosted model until it is disabled.
    assert_eq!(findings(&app).await, ["Keys with a budget can use models that have no price: gpt-4o"]);
    run_line_json(&app, &["model", "price", "fallback", "disable"]).await;
    assert_eq!(
        findings(&app).await,
        ["Keys with a budget can use models that have no price: gpt-4o, openai/not-released"]
    );
    run_line_json(&app, &["key", "revoke", "open"]).await;

    run_line_json(&app, &["model", "price", "set", "chat", "--input-price", "1", "--output-price", "2"]).await;
    assert_eq!(cost(&app, "best").await.0, 1.0);
    run_line_json(&app, &["model", "price", "delete", "chat"]).await;

    // Migration 38 turns list prices off if there are keys without a creator's role, which predate list prices.
    let downgrade = "UPDATE api_keys SET creator_role = NULL; DELETE FROM _sqlx_migrations WHERE version = 38";
    postgres.sql("gateway", downgrade).unwrap();
    app.restart().await.unwrap();
    assert_eq!(cost(&app, "chat").await, (0.0, json!("unpriced")));
    assert_eq!(
        findings(&app).await[0],
        "Built-in list prices are available for models that have no price: chat, openai/*"
    );
    assert_eq!(
        run_line_json(&app, &["config", "export"]).await["builtin_prices"],
        json!({"list": {"enabled": false, "fallback": false}})
    );
    let file = dir.path().join("settings.toml");
    std::fs::write(&file, "format = 2\n[builtin_prices.list]\nenabled = true\n").unwrap();
    run_line_json(&app, &["config", "apply", file.to_str().unwrap()]).await;
    app.restart().await.unwrap();
    assert_eq!((cost(&app, "chat").await.0, findings(&app).await), (2.4, Vec::new()));
    assert_eq!(run_line_json(&app, &["model", "price", "builtin", "disable"]).await["enabled"], false);
    assert_eq!(cost(&app, "chat").await.0, 0.0);
}
