//! Tests that secrets at rest are encrypted with one key that can be rotated, and that a backup can be restored with
//! only its passphrase.

mod generated_keys;

use crate::command::{GATEWAY, cli_json, gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::Path;
use support::{GatewayBuilder, GatewayClient};

/// Lets this process decrypt what `node` has encrypted with its generated keys.
pub(crate) fn load_keys(node: &support::GatewayProcess) {
    static LOADING: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let _loading = LOADING.lock().unwrap();
    let mut generated = gateway_config::encryption::generated_keys();
    generated.keys.extend(store::keyring::read_keys(&node.data_dir().join(store::keyring::FILE)).unwrap());
    gateway_config::encryption::set_generated_keys(generated);
}

/// Returns every file under `folder` that contains `text`.
fn files_containing(folder: &Path, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(files_containing(&path, text));
        } else if std::fs::read(&path).unwrap_or_default().windows(text.len()).any(|part| part == text.as_bytes()) {
            found.push(path.display().to_string());
        }
    }
    found
}

async fn idempotent_response(client: &GatewayClient) -> (String, String) {
    let reply = client.chat_with(&sized_body("m", "x", 40), &[("idempotency-key", "once")]).await.unwrap();
    assert_eq!(reply.status, 200, "{}", reply.json());
    (reply.header("x-tokligence-replay-of").to_owned(), reply.json()["id"].to_string())
}

#[tokio::test]
async fn no_secret_is_stored_in_plaintext_and_the_encryption_key_can_be_rotated() {
    let reply = support::Reply::default().text("what nobody else is to read");
    let app = app().pool("m", |pool| pool).script(reply).set("seal.key", "the first key of sixteen").start();
    let mut app = app.await.unwrap();
    let url = app.upstream.base_url();
    let key = app.gateway.data_dir().with_extension("sk");
    std::fs::write(&key, "sk-hunter2").unwrap();
    cli_json(&app.gateway, &["model", "add", "own", "--base-url", &url, "--key-file", key.to_str().unwrap()]).await;
    cli_json(&app.gateway, &["model", "target", "key", "set", "m", "--skip-test", "--key-file", key.to_str().unwrap()])
        .await;
    let (replayed, first) = idempotent_response(&app.client).await;
    assert_eq!(replayed, "");
    let body = json!({ "model": "m", "input": "hello", "store": true });
    let created = app.client.request(Method::POST, "/v1/responses").json(&body).send().await.unwrap();
    let created: Value = created.json().await.unwrap();
    for secret in ["hunter2", "nobody else is to read"] {
        assert_eq!(files_containing(app.gateway.data_dir(), secret), Vec::<String>::new(), "{secret}");
    }

    let config = app.gateway.config().unwrap().clone();
    let earlier = toml::Value::Array(vec!["the first key of sixteen".into()]);
    app.gateway.set_config(config.clone().set("seal.key", "another key of sixteen"));
    assert!(app.gateway.restart().await.is_err());
    assert!(app.gateway.log().contains("the data was encrypted with a different key"), "{}", app.gateway.log());
    let both = config.clone().set("seal.key", "another key of sixteen").set("seal.earlier_keys", earlier);
    app.gateway.set_config(both);
    app.gateway.restart().await.unwrap();
    let client = GatewayClient::new(&app.gateway.base_url(), app.client.key(), app.client.admin_key());
    let (replayed, again) = idempotent_response(&client).await;
    assert!(replayed.starts_with("req_") && again == first, "{replayed}");
    let path = format!("/v1/responses/{}", created["id"].as_str().unwrap());
    let read: Value = client.request(Method::GET, &path).send().await.unwrap().json().await.unwrap();
    assert!(read.to_string().contains("what nobody else is to read"), "{read}");
    assert_eq!(client.chat(&sized_body("own", "x", 40)).await.unwrap().status, 200);
    let sent = app.upstream.calls().last().unwrap().header("authorization").unwrap().to_owned();
    assert_eq!(sent, "Bearer sk-hunter2");

    // Stored settings are re-encrypted, so the previous key can be removed.
    app.gateway.set_config(config.set("seal.key", "another key of sixteen"));
    app.gateway.restart().await.unwrap();
    assert!(output_text(&gateway(&app.gateway, &["model", "list"]).await).contains("own"));
}

#[tokio::test]
async fn an_empty_machine_is_restored_from_a_backup_and_its_passphrase() {
    let app = app().pool("m", |pool| pool).set("seal.key", "the key of that machine").start().await.unwrap();
    let url = app.upstream.base_url();
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    std::fs::write(at("sk"), "sk-hunter2").unwrap();
    std::fs::write(at("passphrase"), "correct horse battery staple\n").unwrap();
    cli_json(&app.gateway, &["model", "add", "own", "--base-url", &url, "--key-file", &at("sk")]).await;
    let seals = ["--passphrase-file", &at("passphrase")];
    cli_json(&app.gateway, &[&["cluster", "backup", &at("a.backup")], &seals[..]].concat()).await;
    assert_eq!(files_containing(dir.path(), "hunter2"), [at("sk")]);

    let config =
        app.gateway.config().unwrap().clone().set("node.data_dir", at("data")).set("seal.key", "a key of its own");
    let config = config.set("identity.database_url", format!("sqlite:{}", at("identity.db")));
    std::fs::write(at("new.toml"), config.to_toml()).unwrap();
    drop(app);
    let restore = async |more: &[&str]| {
        let mut command = tokio::process::Command::new(GATEWAY);
        command.args(["cluster", "restore", &at("a.backup"), "--config", &at("new.toml")]).args(more);
        tokio::time::timeout(TEST_TIMEOUT, command.output()).await.unwrap().unwrap()
    };
    assert!(output_text(&restore(&[]).await).contains("It needs the backup passphrase"));
    let restored = restore(&seals).await;
    assert!(restored.status.success(), "{}", output_text(&restored));
    let node = GatewayBuilder::serve(GATEWAYD, at("data"), config).start().await.unwrap();
    wait_until(async || output_text(&gateway(&node, &["model", "list"]).await).contains("own")).await;
    assert_eq!(files_containing(Path::new(&at("data")), "hunter2"), Vec::<String>::new());
}
