//! Tests rotating provider API keys under traffic. A new key is tested first and applied on all nodes together, with
//! the previous key as a fallback.

use crate::command::{cli_json, command, gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, wait_until};
use reqwest::Method;
use serde_json::Value;
use std::collections::BTreeSet;
use std::process::{Output, Stdio};
use std::sync::{Arc, Mutex};
use support::client::chat_body;
use support::{ClusterBuilder, GatewayClient, GatewayProcess, TestCa};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufStream};
use tokio::net::{TcpListener, TcpStream};

const ONE: &str = "sk-provider-one-0123456789";
const TWO: &str = "sk-provider-two-0123456789";
const THREE: &str = "sk-provider-three-0123456789";
const BAD: &str = "sk-provider-bad-0123456789";

/// A fake provider that accepts only valid keys, and records the key of each chat request.
struct Provider {
    url: String,
    valid_keys: Arc<Mutex<BTreeSet<&'static str>>>,
    received_keys: Arc<Mutex<Vec<String>>>,
}

impl Provider {
    async fn start(good: &[&'static str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/v1", listener.local_addr().unwrap());
        let good = Arc::new(Mutex::new(good.iter().copied().collect::<BTreeSet<_>>()));
        let seen = Arc::new(Mutex::new(Vec::new()));
        let keys = good.clone();
        let notes = seen.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(respond(stream, keys.clone(), notes.clone()));
            }
        });
        Self { url, valid_keys: good, received_keys: seen }
    }

    fn set_valid_keys(&self, keys: &[&'static str]) {
        *self.valid_keys.lock().unwrap() = keys.iter().copied().collect();
    }

    /// Returns the keys of the requests received since the last call.
    fn take_received_keys(&self) -> Vec<String> {
        std::mem::take(&mut *self.received_keys.lock().unwrap())
    }
}

/// Responds to one request and closes the connection.
async fn respond(stream: TcpStream, valid_keys: Arc<Mutex<BTreeSet<&'static str>>>, seen: Arc<Mutex<Vec<String>>>) {
    let mut stream = BufStream::new(stream);
    let mut first = String::new();
    let mut key = String::new();
    let mut length = 0;
    let mut is_health_check = false;
    stream.read_line(&mut first).await.unwrap();
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line).await.unwrap() <= 2 {
            break;
        }
        let (name, value) = line.trim().split_once(": ").unwrap();
        match name {
            "authorization" => key = value.trim_start_matches("Bearer ").to_owned(),
            "user-agent" => is_health_check = value == support::upstream::HEALTH_CHECK_AGENT,
            "content-length" => length = value.parse().unwrap(),
            _ => {}
        }
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.unwrap();
    let is_valid = valid_keys.lock().unwrap().contains(key.as_str());
    if first.starts_with("POST") && !is_health_check {
        seen.lock().unwrap().push(key);
    }
    let (status, response_body) = match is_valid {
        true => (
            "200 OK",
            r#"{"choices":[{"index":0,"message":{"role":"assistant","content":"hi"},"finish_reason":"stop"}]}"#,
        ),
        false => ("401 Unauthorized", r#"{"error":{"message":"no such key"}}"#),
    };
    let head = format!("HTTP/1.1 {status}\r\ncontent-type: application/json\r\nconnection: close\r\n");
    let whole = format!("{head}content-length: {}\r\n\r\n{response_body}", response_body.len());
    stream.write_all(whole.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
}

async fn chat_status(client: &GatewayClient) -> u16 {
    client.chat(&chat_body("m", "hello", 20)).await.unwrap().status
}

/// Runs `gateway model target key set` with `key` on its standard input.
async fn set_key(node: &GatewayProcess, key: &str, args: &[&str]) -> Output {
    let endpoint = node.base_url();
    let admin_key = node.admin_key().unwrap();
    let args =
        [&["model", "target", "key", "set", "m", "--endpoint", &endpoint, "--admin-key", &admin_key], args].concat();
    let mut running =
        command(&args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    running.stdin.take().unwrap().write_all(format!("{key}\n").as_bytes()).await.unwrap();
    tokio::time::timeout(TEST_TIMEOUT, running.wait_with_output()).await.unwrap().unwrap()
}

/// Returns the IDs of the nodes that call `m` with the key that was set.
fn nodes(keys: &Value) -> Vec<u64> {
    let nodes = keys["target_keys"][0]["nodes"].as_array().unwrap();
    nodes.iter().filter(|node| node["has_it"] == true).map(|node| node["id"].as_u64().unwrap()).collect()
}

#[tokio::test]
async fn a_new_key_is_tested_then_applied_on_all_nodes_including_returning_ones() {
    let provider = Provider::start(&[ONE, TWO]).await;
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3)
        .pool("m", |pool| pool.set("api_key", ONE))
        .set("provider.local.m.base_url", provider.url.clone())
        .mutual_tls(TestCa::new().unwrap())
        .start()
        .await
        .unwrap();
    for client in &cluster.clients {
        assert_eq!(chat_status(client).await, 200);
    }
    assert_eq!(provider.take_received_keys(), [ONE; 3]);

    let rejected = set_key(&cluster.nodes[0], BAD, &[]).await;
    assert_eq!(rejected.status.code(), Some(1), "{}", output_text(&rejected));
    assert!(
        output_text(&rejected)
            .contains("rejected the API key for target \"m\" with status 401. No changes were saved."),
        "{}",
        output_text(&rejected)
    );
    assert_eq!(
        cli_json(&cluster.nodes[0], &["model", "target", "key", "list"]).await["target_keys"],
        Value::Array(Vec::new())
    );

    cluster.nodes[2].kill9().await.unwrap();
    let took = set_key(&cluster.nodes[0], TWO, &["--output", "json"]).await;
    assert_eq!(took.status.code(), Some(0), "{}", output_text(&took));
    let took: Value = serde_json::from_slice(&took.stdout).unwrap();
    assert_eq!((&took["tested"], nodes(&took)), (&Value::Bool(true), vec![1, 2]), "{took}");
    for client in &cluster.clients[..2] {
        assert_eq!(chat_status(client).await, 200);
    }
    assert_eq!(provider.take_received_keys(), [TWO; 2]);

    // Node 3 gets the key when it rejoins, and node 2 reloads the key from its own disk.
    cluster.restart(3).await.unwrap();
    cluster.restart(2).await.unwrap();
    for client in &cluster.clients[1..] {
        assert_eq!(chat_status(client).await, 200);
    }
    assert_eq!(provider.take_received_keys(), [TWO; 2]);
    let listed = cli_json(&cluster.nodes[2], &["model", "target", "key", "list"]).await;
    assert_eq!(nodes(&listed), [1, 2, 3], "{listed}");

    let unset = cli_json(&cluster.nodes[1], &["model", "target", "key", "unset", "m"]).await;
    assert_eq!(
        (&unset["target_keys"][0]["source"], nodes(&unset)),
        (&"configuration".into(), vec![1, 2, 3]),
        "{unset}"
    );
    for client in &cluster.clients {
        assert_eq!(chat_status(client).await, 200);
    }
    assert_eq!(provider.take_received_keys(), [ONE; 3]);
    assert_keys_not_leaked(&cluster.clients[0], &cluster.nodes).await;
}

async fn assert_keys_not_leaked(client: &GatewayClient, nodes: &[GatewayProcess]) {
    let mut outputs: Vec<String> = nodes.iter().map(GatewayProcess::log).collect();
    let root = client.with_key(client.admin_key());
    for path in ["audit", "events?last=100", "cluster/backup", "target-keys", "circuits"] {
        let response = root.send(root.request(Method::GET, &format!("/api/v1/admin/{path}"))).await.unwrap();
        assert_eq!(response.status, 200, "{path}");
        outputs.push(String::from_utf8_lossy(&response.body).into_owned());
    }
    assert!(outputs[nodes.len()].contains("target_key.set"), "{}", outputs[nodes.len()]);
    for key in [ONE, TWO, BAD] {
        assert_eq!(outputs.iter().find(|text| text.contains(&key[..15])), None);
    }
}

#[tokio::test]
async fn the_previous_key_is_used_when_the_provider_rejects_the_new_one() {
    let provider = Provider::start(&[ONE, TWO]).await;
    let url = provider.url.clone();
    let mut app = app().pool("m", move |pool| pool.set("base_url", url).set("api_key", ONE)).start().await.unwrap();
    assert_eq!(set_key(&app.gateway, TWO, &[]).await.status.code(), Some(0));
    provider.set_valid_keys(&[ONE]);
    assert_eq!(chat_status(&app.client).await, 200);
    assert_eq!(provider.take_received_keys(), [TWO, ONE]);
    let log = app.gateway.log();
    assert!(log.contains("using the previous key"), "{log}");
    provider.set_valid_keys(&[]);
    let rejected = app.client.chat(&chat_body("m", "hello", 20)).await.unwrap();
    assert_eq!((rejected.status, rejected.error_code().as_str()), (502, "upstream_key_refused"));

    // Once its hour has passed, the previous key is no longer stored anywhere.
    let file = app.gateway.data_dir().join("target-keys.json");
    app.gateway.kill9().await.unwrap();
    crate::encryption::load_keys(&app.gateway);
    let read = || String::from_utf8(store::private_file::read_bytes(&file).unwrap().unwrap()).unwrap();
    let text = read();
    let (start, rest) = text.split_once("\"until_us\":").unwrap();
    let rest = rest.trim_start_matches(|digit: char| digit.is_ascii_digit());
    assert!(text.contains(ONE));
    std::fs::write(&file, format!("{start}\"until_us\":1{rest}")).unwrap();
    app.restart().await.unwrap();
    wait_until(async || !read().contains(ONE)).await;
    provider.set_valid_keys(&[ONE]);
    provider.take_received_keys();
    assert_eq!(chat_status(&app.client).await, 502);
    assert_eq!(provider.take_received_keys(), [TWO]);
}

#[tokio::test]
async fn a_valid_key_closes_the_circuit_and_a_newly_configured_key_takes_effect() {
    let provider = Provider::start(&[TWO]).await;
    let url = provider.url.clone();
    let app = app().pool("m", move |pool| pool.set("base_url", url).set("api_key", ONE));
    let mut app = app.set("circuit.failures", 1).set("circuit.open_ms", 600_000).start().await.unwrap();
    assert_eq!(chat_status(&app.client).await, 502);
    let state = async || app.client.admin(Method::GET, "/circuits/m", None).await.unwrap().1["state"].clone();
    wait_until(async || state().await == "open").await;
    assert_eq!(chat_status(&app.client).await, 503);
    assert_eq!(set_key(&app.gateway, TWO, &[]).await.status.code(), Some(0));
    assert_eq!(chat_status(&app.client).await, 200);

    // A restart keeps the key that was set, but a new key in the configuration file replaces it.
    app.restart().await.unwrap();
    assert_eq!(chat_status(&app.client).await, 200);
    provider.set_valid_keys(&[BAD]);
    provider.take_received_keys();
    let config = app.gateway.config().unwrap().clone().set("provider.local.m.api_key", BAD);
    app.gateway.set_config(config);
    app.restart().await.unwrap();
    assert_eq!(chat_status(&app.client).await, 200);
    assert_eq!(provider.take_received_keys(), [BAD]);
    let listed = gateway(&app.gateway, &["model", "target", "key", "list"]).await;
    assert!(output_text(&listed).contains("uses a newer key from its configuration file"), "{}", output_text(&listed));
}

#[tokio::test]
async fn an_untestable_key_is_accepted_when_requested() {
    let app = app().pool("m", |pool| pool.set("base_url", "http://127.0.0.1:9/v1")).start().await.unwrap();
    let rejected = set_key(&app.gateway, TWO, &[]).await;
    assert_eq!(rejected.status.code(), Some(1));
    assert!(output_text(&rejected).contains("the provider is unreachable"), "{}", output_text(&rejected));
    let taken = set_key(&app.gateway, TWO, &["--skip-test"]).await;
    assert!(
        taken.status.success() && output_text(&taken).contains("the test was skipped on request"),
        "{}",
        output_text(&taken)
    );
}

#[tokio::test]
async fn a_key_is_reused_only_on_its_host_and_one_rotation_updates_every_model() {
    let (provider, other) = (Provider::start(&[ONE, TWO, THREE]).await, Provider::start(&[ONE]).await);
    let app = app().pool("unrelated", |pool| pool).start().await.unwrap();
    let node = &app.gateway;
    let file = tempfile::NamedTempFile::new().unwrap();
    // Windows PowerShell saves files in this form.
    let wide = format!("\u{feff}{ONE}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    std::fs::write(&file, wide).unwrap();
    let path = file.path().to_str().unwrap();
    cli_json(node, &["model", "create", "m", "--base-url", &provider.url, "--key-file", path, "--skip-test"]).await;
    let reuse = async |name, url| gateway(node, &["model", "create", name, "--base-url", url, "--key-from", "m"]).await;

    let stolen = reuse("elsewhere", &other.url).await;
    assert!(output_text(&stolen).contains("same preset and host"), "{}", output_text(&stolen));
    assert!(other.take_received_keys().is_empty());

    let mut models = vec!["m"];
    // The third model copies a key that has already been rotated.
    for (name, current, next) in [("second", ONE, TWO), ("third", TWO, THREE)] {
        let created = reuse(name, &provider.url).await;
        assert!(created.status.success() && !output_text(&created).contains(current), "{}", output_text(&created));
        assert_eq!(provider.take_received_keys().last().unwrap(), current);
        models.push(name);
        assert!(set_key(node, next, &[]).await.status.success());
        for model in &models {
            assert_eq!(app.client.chat(&chat_body(model, "hello", 20)).await.unwrap().status, 200);
        }
        assert_eq!(provider.take_received_keys(), vec![next; models.len()]);
    }
}
