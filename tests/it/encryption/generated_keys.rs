//! Tests that nodes without `seal.key` encrypt all credentials and content, and can always read them again.

use crate::batches::wait_for_end;
use crate::command::{cli_json, gateway, output_text};
use crate::disaster_recovery::start_new_node;
use crate::mcp::setup::{McpClient, add_server, admin_ok, grant};
use crate::rig::{GATEWAYD, app, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use store::db::Database;
use store::db::sql::sql;
use support::mcp::{Generation, McpServer};
use support::{
    ClusterBuilder, Config, GatewayBuilder, GatewayClient, GatewayProcess, Pool, PostgresServer, Reply, Script,
    StorageFixture, Upstream, WebhookReceiver,
};

const MODEL_KEY: &str = "private-model-key";
const TARGET_KEY: &str = "private-target-key";
const WORD: &str = "private-guardrail-word";
const PROMPT: &str = "private-prompt";
const DELETED_PROMPT: &str = "private-deleted-prompt";
const OUTPUT: &str = "private-output";
const FILE_NAME: &str = "private-file-name";
const CUSTOM_ID: &str = "private-custom-id";
const METADATA: &str = "private-metadata";
const MCP_SECRET: &str = "private-mcp-secret";
const ALERT_SECRET: &str = "private-alert-secret";
/// What 0.3.0 stores in plaintext on a node without `seal.key`.
const ONCE_PLAINTEXT: [&str; 9] =
    [MODEL_KEY, TARGET_KEY, WORD, PROMPT, DELETED_PROMPT, OUTPUT, FILE_NAME, CUSTOM_ID, METADATA];
const PLANNED_TEAM: &str = "planned";
const NONE: [&str; 0] = [];
const NEW_ADMIN_KEY: &str = "another admin key of some length";

fn script() -> Script {
    Script::from(Reply::default().text(OUTPUT)).on_body("held-line", Reply::default().text(OUTPUT).held())
}

/// Returns the contents of all files in `folder` and its subdirectories.
fn all_files(folder: &Path) -> String {
    let read = |path: PathBuf| match path.is_dir() {
        true => all_files(&path),
        false => String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned(),
    };
    std::fs::read_dir(folder).unwrap().flatten().map(|entry| read(entry.path())).collect()
}

/// Returns the private texts that `stored` contains. A PostgreSQL dump has binary values in hexadecimal.
fn plaintext(stored: &str) -> Vec<&'static str> {
    let all = ONCE_PLAINTEXT.into_iter().chain([MCP_SECRET, ALERT_SECRET]);
    all.filter(|text| stored.contains(text) || stored.contains(&hex::encode(text))).collect()
}

async fn call(client: &GatewayClient, method: Method, path: &str, body: Option<Value>) -> Value {
    let request = client.request(method, path);
    let reply = client.send(body.iter().fold(request, |request, body| request.json(body))).await.unwrap();
    assert_eq!(reply.status, 200, "{path}: {}", reply.json());
    reply.json()
}

async fn text(client: &GatewayClient, path: &str) -> String {
    String::from_utf8_lossy(&client.send(client.request(Method::GET, path)).await.unwrap().body).into_owned()
}

fn path_of(collection: &str, created: &Value) -> String {
    format!("/v1/{collection}/{}", created["id"].as_str().unwrap())
}

async fn wait_for_job(node: &GatewayProcess, name: &str) {
    let admin = GatewayClient::new(&node.base_url(), "", &node.admin_key().unwrap());
    let is_done = |job: &Value| job["name"] == name && job["last_success"].is_string();
    let report = async || admin_ok(&admin, Method::GET, "/doctor", Value::Null).await;
    wait_until(async || report().await["jobs"].as_array().unwrap().iter().any(is_done)).await;
}

/// One of each type of credential and content.
struct StoredItems {
    api_key: String,
    response: String,
    file: String,
    /// A batch that keeps running until [`Self::finish_batch`], so that its lines are in the database.
    batch: String,
    mcp_server: McpServer,
    hook: WebhookReceiver,
}

impl StoredItems {
    async fn create(node: &GatewayProcess, upstream: &Upstream) -> Self {
        let admin = GatewayClient::new(&node.base_url(), "", &node.admin_key().unwrap());
        let api_key = admin.create_key(&json!({ "name": "writer" })).await.unwrap();
        let client = admin.with_key(&api_key);
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, content: &str| {
            std::fs::write(dir.path().join(name), content).unwrap();
            dir.path().join(name).display().to_string()
        };
        let export = String::from_utf8(gateway(node, &["config", "export"]).await.stdout).unwrap();
        cli_json(node, &["config", "apply", &file("plan.toml", &format!("{export}\n[teams.{PLANNED_TEAM}]\n"))]).await;
        let url = upstream.base_url();
        cli_json(node, &["model", "create", "own", "--base-url", &url, "--key-file", &file("model", MODEL_KEY)]).await;
        cli_json(
            node,
            &["model", "target", "key", "set", "m", "--skip-test", "--key-file", &file("target", TARGET_KEY)],
        )
        .await;
        cli_json(node, &["guardrail", "set", "names", "monitor", "--words", &file("words", WORD)]).await;
        let headers = json!({ "headers": { "x-shared": MCP_SECRET } });
        let mcp_server = add_server(&admin, "wiki", Generation::Modern, headers).await;
        grant(&admin, "wiki", "key:writer", &[]).await;
        let hook = WebhookReceiver::start(&[]).await.unwrap();
        let destination = json!({ "type": "webhook", "url": hook.url(), "signing_secret": ALERT_SECRET });
        admin_ok(&admin, Method::PUT, "/alert-destinations/hook", destination).await;

        assert_eq!(Self::idempotent_request(&client).await, "");
        let create = async |input: String| {
            let created = call(&client, Method::POST, "/v1/responses", Some(json!({ "model": "m", "input": input })));
            path_of("responses", &created.await)
        };
        let response = create(PROMPT.to_owned()).await;
        // The text fills several pages, which SQLite keeps after the deletion.
        call(&client, Method::DELETE, &create(DELETED_PROMPT.repeat(5_000)).await, None).await;
        let (file, batch) = Self::start_batch(&client).await;
        Self { api_key, response, file, batch, mcp_server, hook }
    }

    /// Returns the ID of the request whose response was replayed, or an empty string.
    async fn idempotent_request(client: &GatewayClient) -> String {
        let reply = client.chat_with(&sized_body("m", "x", 40), &[("idempotency-key", "once")]).await.unwrap();
        assert_eq!(reply.json()["choices"][0]["message"]["content"], OUTPUT, "{}", reply.json());
        reply.header("x-tokligence-replay-of").to_owned()
    }

    /// Returns the paths of the input file and of the batch.
    async fn start_batch(client: &GatewayClient) -> (String, String) {
        let endpoint = "/v1/chat/completions";
        let line = |prompt: &str| {
            let body = sized_body("m", prompt, 100);
            json!({ "custom_id": format!("{CUSTOM_ID}-{prompt}"), "method": "POST", "url": endpoint, "body": body })
        };
        let field = "--b\r\nContent-Disposition: form-data; name=";
        let lines = format!("{}\n{}\n", line(PROMPT), line("held-line"));
        let form =
            format!("{field}purpose\r\n\r\nbatch\r\n{field}file; filename={FILE_NAME}\r\n\r\n{lines}\r\n--b--\r\n");
        let upload =
            client.request(Method::POST, "/v1/files").header("content-type", "multipart/form-data; boundary=b");
        let file = client.send(upload.body(form)).await.unwrap().json();
        let wanted = json!({ "input_file_id": file["id"], "endpoint": endpoint, "metadata": { "note": METADATA } });
        let batch = path_of("batches", &call(client, Method::POST, "/v1/batches", Some(wanted)).await);
        wait_until(async || call(client, Method::GET, &batch, None).await["request_counts"]["completed"] == 1).await;
        (path_of("files", &file), batch)
    }

    async fn finish_batch(&self, node: &GatewayProcess, upstream: &Upstream) {
        upstream.open();
        wait_for_end(&self.client(node), &self.batch).await;
    }

    fn client(&self, node: &GatewayProcess) -> GatewayClient {
        GatewayClient::new(&node.base_url(), &self.api_key, &node.admin_key().unwrap())
    }

    async fn assert_secrets_are_usable(&self, node: &GatewayProcess, upstream: &Upstream) {
        let client = self.client(node);
        for (model, key) in [("own", MODEL_KEY), ("m", TARGET_KEY)] {
            assert_eq!(client.chat(&sized_body(model, "x", 40)).await.unwrap().status, 200);
            assert_eq!(upstream.calls().last().unwrap().header("authorization"), Some(&*format!("Bearer {key}")));
        }
        let tools = McpClient::modern(&client, "/mcp");
        assert_eq!(tools.call("wiki__echo", json!({ "text": "hello" })).await.text(), "hello");
        assert_eq!(self.mcp_server.calls().pop().unwrap().header("x-shared"), Some(MCP_SECRET));
        let sent = admin_ok(&client, Method::POST, "/alert-destinations/hook/test", json!({})).await;
        assert_eq!(sent, json!({ "state": "taken" }));
        assert!(self.hook.calls().pop().unwrap().headers.contains_key("x-tokligence-signature"));
    }

    async fn assert_readable(&self, node: &GatewayProcess, upstream: &Upstream) {
        self.assert_secrets_are_usable(node, upstream).await;
        let client = self.client(node);
        assert!(Self::idempotent_request(&client).await.starts_with("req_"));
        let batch = call(&client, Method::GET, &self.batch, None).await;
        assert_eq!(batch["metadata"]["note"], METADATA);
        let results = format!("/v1/files/{}/content", batch["output_file_id"].as_str().unwrap());
        for (path, expected, count) in [
            (self.response.clone(), OUTPUT, 1),
            (format!("{}/input_items", self.response), PROMPT, 1),
            (self.file.clone(), FILE_NAME, 1),
            (format!("{}/content", self.file), CUSTOM_ID, 2),
            (results.clone(), CUSTOM_ID, 2),
            (results, OUTPUT, 2),
        ] {
            let shown = text(&client, &path).await;
            assert_eq!(shown.matches(expected).count(), count, "{path}: {shown}");
        }
    }
}

async fn restart_with(node: &mut GatewayProcess, change: impl FnOnce(Config) -> Config) -> anyhow::Result<()> {
    node.set_config(change(node.config().unwrap().clone()));
    node.restart().await
}

fn fixture_of_0_3_0() -> StorageFixture {
    StorageFixture::all().unwrap().into_iter().find(|fixture| fixture.path("").ends_with("d7e5216b")).unwrap()
}

/// Returns a configuration under which the recorded data does not expire.
fn config_for_fixture(data: &Path) -> Config {
    Config::one_node(data, "adm_stored-0123456789abcdef0123456789abcdef")
        .set("batches.retention_days", 3_650)
        .set("responses.retention_hours", 1_000_000)
}

async fn start_on_0_3_0_data(data: &Path) -> (GatewayProcess, Upstream) {
    fixture_of_0_3_0().unpack(data).unwrap();
    let upstream = Upstream::start().await;
    upstream.set(script());
    let pools = ["m", "quick", "shared", "slow"].map(|name| Pool::new(name, &upstream.base_url()));
    let config = pools.into_iter().fold(config_for_fixture(data), Config::pool);
    let node = GatewayBuilder::serve(GATEWAYD, data, config).start().await.unwrap();
    // The job succeeds once the database has been migrated.
    wait_for_job(&node, "alert-settings").await;
    (node, upstream)
}

/// Undoes the plan that [`StoredItems::create`] applied, which needs the plan's steps.
async fn assert_rollback_works(node: &GatewayProcess) {
    let has_team = async || cli_json(node, &["team", "list"]).await.to_string().contains(PLANNED_TEAM);
    assert!(has_team().await);
    cli_json(node, &["config", "rollback"]).await;
    assert!(!has_team().await);
}

#[tokio::test]
async fn a_new_node_stores_no_plaintext_and_its_data_survives_every_change_of_keys() {
    const FIRST_KEY: &str = "the first key of sixteen";
    let mut app = app().pool("m", |pool| pool).script(script()).start().await.unwrap();
    let node = &mut app.gateway;
    let stored = StoredItems::create(node, &app.upstream).await;
    cli_json(node, &["capture", "on", "key:writer"]).await;
    assert_eq!(plaintext(&all_files(node.data_dir())), NONE);
    stored.finish_batch(node, &app.upstream).await;
    let keyring = node.data_dir().join("keyring.json");
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&keyring.metadata().unwrap()) & 0o777, 0o600);
    let generated: Value = serde_json::from_slice(&std::fs::read(&keyring).unwrap()).unwrap();

    restart_with(node, |config| config.set("identity.admin_key", NEW_ADMIN_KEY)).await.unwrap();
    stored.assert_readable(node, &app.upstream).await;
    restart_with(node, |config| config.set("seal.key", FIRST_KEY)).await.unwrap();
    stored.assert_readable(node, &app.upstream).await;
    assert!(!all_files(node.data_dir()).contains(generated["keys"][0].as_str().unwrap()));
    let body = json!({ "model": "m", "input": PROMPT });
    let later = path_of("responses", &call(&stored.client(node), Method::POST, "/v1/responses", Some(body)).await);
    let rotate = |config: Config| config.set("seal.key", "another key of sixteen");
    restart_with(node, |config| rotate(config).set("seal.earlier_keys", vec![FIRST_KEY])).await.unwrap();
    stored.assert_readable(node, &app.upstream).await;
    restart_with(node, |config| config.set("seal.earlier_keys", NONE.to_vec())).await.unwrap();
    assert!(text(&stored.client(node), &later).await.contains(OUTPUT));
    assert!(!all_files(node.data_dir()).contains(FIRST_KEY));
    assert_rollback_works(node).await;
    assert_eq!(plaintext(&all_files(node.data_dir())), NONE);
}

#[tokio::test]
async fn a_node_without_its_keyring_does_not_start_and_changes_nothing() {
    let mut app = app().pool("m", |pool| pool).script(script()).start().await.unwrap();
    let body = json!({ "model": "m", "input": PROMPT });
    let response = path_of("responses", &call(&app.client, Method::POST, "/v1/responses", Some(body)).await);
    wait_for_job(&app.gateway, "data-encryption").await;
    app.gateway.kill9().await.unwrap();
    let keyring = app.gateway.data_dir().join("keyring.json");
    let saved = std::fs::read(&keyring).unwrap();

    std::fs::remove_file(&keyring).unwrap();
    assert!(app.gateway.restart().await.is_err());
    assert!(app.gateway.log().contains("restore the previous `seal.key` or `keyring.json`"), "{}", app.gateway.log());
    assert!(!keyring.exists());
    std::fs::write(&keyring, &saved[..20]).unwrap();
    assert!(app.gateway.restart().await.is_err());
    assert!(app.gateway.log().contains("keyring.json: line 1 is malformed"), "{}", app.gateway.log());
    assert_eq!(std::fs::read(&keyring).unwrap(), saved[..20]);

    std::fs::write(&keyring, saved).unwrap();
    app.restart().await.unwrap();
    assert!(text(&app.client, &response).await.contains(OUTPUT));
}

#[tokio::test]
async fn finalizing_the_upgrade_from_0_3_0_leaves_no_plaintext() {
    const RECORDED: [&str; 5] =
        ["stored-model-key", "stored-target-key", "stored-guardrail-word", "stored-file-content", "remember me"];
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path();
    let (mut node, upstream) = start_on_0_3_0_data(data).await;
    let stored = StoredItems::create(&node, &upstream).await;
    // Until now, the node writes only what 0.3.0 can read.
    let before = all_files(data);
    assert_eq!(plaintext(&before), ONCE_PLAINTEXT);
    assert!(!before.contains("sealed:2:") && !before.contains("tokligence sealed"));
    assert_eq!(RECORDED.map(|text| before.contains(text)), [true; 5]);
    let rejected = output_text(&gateway(&node, &["capture", "on", "key:writer"]).await);
    assert!(rejected.contains("Content capture requires encryption"), "{rejected}");

    cli_json(&node, &["cluster", "upgrade", "finalize", "--yes"]).await;
    for job in ["data-encryption", "alert-encryption", "mcp-encryption"] {
        wait_for_job(&node, job).await;
    }
    let after = all_files(data);
    let database = Database::open(&format!("sqlite:{}", data.join("identity.db").display())).await.unwrap();
    let steps = database.fetch_all(sql("SELECT body FROM config_plan_steps")).await.unwrap();
    assert!(!steps.is_empty() && steps.iter().all(|step| step.text("body").unwrap().starts_with("sealed:2:")));
    database.close().await;
    assert_eq!(plaintext(&after), NONE);
    assert_eq!(RECORDED.map(|text| after.contains(text)), [false; 5]);
    stored.finish_batch(&node, &upstream).await;
    restart_with(&mut node, |config| config.set("identity.admin_key", NEW_ADMIN_KEY)).await.unwrap();
    stored.assert_readable(&node, &upstream).await;
    assert_rollback_works(&node).await;
}

#[tokio::test]
async fn secrets_survive_a_rotation_of_the_admin_key_before_the_upgrade_is_finalized() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, upstream) = start_on_0_3_0_data(dir.path()).await;
    let stored = StoredItems::create(&node, &upstream).await;
    stored.finish_batch(&node, &upstream).await;
    restart_with(&mut node, |config| config.set("identity.admin_key", NEW_ADMIN_KEY)).await.unwrap();
    stored.assert_secrets_are_usable(&node, &upstream).await;
}

#[tokio::test]
async fn every_node_reads_what_any_node_wrote_even_if_it_joins_after_the_admin_key_changed() {
    let postgres = PostgresServer::start().unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).script(script());
    let cluster = cluster.set("identity.database_url", postgres.create_database("keys").unwrap());
    let mut cluster = cluster.start().await.unwrap();
    let stored = StoredItems::create(&cluster.nodes[1], &cluster.upstream).await;
    assert_eq!(plaintext(&postgres.dump("keys").unwrap()), NONE);
    stored.finish_batch(&cluster.nodes[1], &cluster.upstream).await;
    for node in &cluster.nodes {
        stored.assert_readable(node, &cluster.upstream).await;
    }

    for node in &mut cluster.nodes {
        restart_with(node, |config| config.set("identity.admin_key", NEW_ADMIN_KEY)).await.unwrap();
    }
    let (joined, address) = start_new_node(&cluster, &cluster.nodes[0], 4).await;
    cli_json(&cluster.nodes[0], &["cluster", "add", "4", &address]).await;
    let client = stored.client(&joined);
    wait_until(async || client.send(client.request(Method::GET, "/health/ready")).await.unwrap().status == 200).await;
    stored.assert_readable(&joined, &cluster.upstream).await;
    let body = json!({ "model": "m", "input": PROMPT });
    let response = path_of("responses", &call(&client, Method::POST, "/v1/responses", Some(body)).await);
    assert!(text(&stored.client(&cluster.nodes[2]), &response).await.contains(OUTPUT));

    let dump = postgres.dump("keys").unwrap();
    assert_eq!(plaintext(&dump), NONE);
    let keyring = std::fs::read(joined.data_dir().join("keyring.json")).unwrap();
    let keyring: Value = serde_json::from_slice(&keyring).unwrap();
    let key = keyring["keys"][0].as_str().unwrap();
    assert!(!dump.contains(key));
    for node in cluster.nodes.iter().chain([&joined]) {
        assert_eq!(plaintext(&all_files(node.data_dir())), NONE);
        assert!(!all_files(&node.data_dir().join("raft")).contains(key) && !node.log().contains(key));
    }
}

#[tokio::test]
async fn a_new_cluster_encrypts_the_rows_that_0_3_0_left_in_postgres() {
    let postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("old").unwrap();
    let fixture = fixture_of_0_3_0();
    postgres.restore("old", &fixture.text("postgres.sql").unwrap()).unwrap();
    // The rows span more than one page.
    let rows = format!(
        "UPDATE batch_files SET filename = '{FILE_NAME}'; \
         INSERT INTO batch_lines (batch_id, line, custom_id, start, bytes, result) \
         SELECT decode(repeat('ab', 16), 'hex'), i, '{CUSTOM_ID}', 0, 0, '{OUTPUT}' FROM generate_series(0, 70) AS i; \
         INSERT INTO config_plan_steps VALUES (1, 0, 'teams', 'planned', NULL, '{METADATA}')"
    );
    postgres.sql("old", &rows).unwrap();
    let before = postgres.dump("old").unwrap();
    assert!(before.contains("remember me"));
    assert_eq!(plaintext(&before), [OUTPUT, FILE_NAME, CUSTOM_ID, METADATA]);

    let dir = tempfile::tempdir().unwrap();
    let config = config_for_fixture(dir.path()).set("identity.database_url", url);
    let node = GatewayBuilder::serve(GATEWAYD, dir.path(), config).start().await.unwrap();
    wait_for_job(&node, "data-encryption").await;
    let after = postgres.dump("old").unwrap();
    assert!(!after.contains("remember me"));
    assert_eq!(plaintext(&after), NONE);
    let recorded: Value = serde_json::from_str(&fixture.text("postgres.json").unwrap()).unwrap();
    let client = GatewayClient::new(&node.base_url(), recorded["keys"]["app"].as_str().unwrap(), "");
    let response = path_of("responses", &recorded["again"]["response"]);
    assert!(text(&client, &format!("{response}/input_items")).await.contains("remember me"));
}
