//! `gateway cluster restore --try`: starts a temporary node from a backup in a separate directory, queries its
//! contents, and removes it.

use super::backup_file::{BackupFile, Coverage, required_key};
use super::restore::{DatabaseRestore, format_counts, restore_database, restore_node_data};
use crate::Context;
use crate::client::{Client, Endpoints};
use crate::failure::Failure;
use crate::output::pairs;
use admin_api::cluster::members;
use admin_api::guardrails::rules::{self, Guardrail};
use admin_api::limits::pools;
use base::atomic_file::{AtomicFile, Durability};
use base::clock;
use base::format::{duration, plural};
use raft::recovery::NodeLocation;
use serde::Serialize;
use serde_json::Value;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use store::backup_files::SETTING_FILES;
use tokio::process::{Child, Command};

/// The maximum time that the temporary node can take to start and become the leader. A backup with a million API keys
/// needs a few seconds.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The report of `gateway cluster restore --try`: what a temporary node that was started from the backup contains, and
/// how long it took to start.
#[derive(Debug, Serialize)]
struct TrialReport {
    term: u64,
    index: u64,
    models: usize,
    #[serde(flatten)]
    database: DatabaseRestore,
    firewall_rules: usize,
    firewall_in_force: bool,
    target_keys: usize,
    ready_after_ms: u128,
    #[serde(flatten)]
    coverage: Coverage,
    /// A description of the secret that a real restore needs, if the running gateway provided the key for this test.
    untested_key: Option<String>,
}

impl TrialReport {
    fn text(&self) -> String {
        let rules = match (self.firewall_rules, self.firewall_in_force) {
            (0, _) => "none".to_owned(),
            (count, true) => format!("{}, active", plural(count as u64, "rule")),
            (count, false) => format!("{}, NOT active", plural(count as u64, "rule")),
        };
        let rows =
            if self.database.rows.is_empty() { "not included".to_owned() } else { format_counts(&self.database.rows) };
        let facts = pairs([
            ("log position", format!("term {}, index {}", self.term, self.index)),
            ("models with limits", self.models.to_string()),
            ("database", rows),
            ("guardrails", rules),
            ("rotated provider API keys", self.target_keys.to_string()),
            ("startup time", duration(u64::try_from(self.ready_after_ms * 1_000).unwrap_or(u64::MAX))),
        ]);
        let verdict = if self.coverage.is_partial { "partial" } else { "valid" };
        let key = self.untested_key.iter().map(|key| {
            format!(
                "\n\nThe running gateway provided the key for this test. A restore needs {key}. To test your copy, \
                 pass it with --passphrase-file."
            )
        });
        format!(
            "The backup is {verdict}: a temporary node started from it. Your cluster was not affected.\n\n{facts}{}{}",
            self.coverage.text(),
            key.collect::<String>()
        )
    }
}

pub(super) async fn run(context: &Context, file: &BackupFile, used_gateway: bool) -> Result<(), Failure> {
    let backup = &file.state;
    let started = clock::boot();
    let dir = tempfile::tempdir().map_err(Failure::io)?;
    let node = backup.members().first().map_or(1, |(id, _)| *id);
    let location = NodeLocation { data_dir: dir.path().join("data"), node, addr: "127.0.0.1:0".to_owned() };
    let new_cluster = restore_node_data(&location, backup, true).await?;
    let database =
        restore_database(file, &format!("sqlite:{}", location.data_dir.join("identity.db").display())).await?;
    let key = store::identity::Secret::generate().map_err(|error| Failure::rejected(error.to_string()))?;
    let mut process = spawn_node(dir.path(), &location, key.expose()).map_err(Failure::io)?;
    let client = wait_until_leader(dir.path(), &location, key.expose(), context.client.timeout(), &mut process).await?;
    let models = client.call(pools::LIST.request()).await?.pools.len();
    let guardrails = client.call(rules::LIST.request()).await?;
    let keys = backup.files.get(SETTING_FILES[1]).and_then(|file| serde_json::from_slice(file).ok());
    let trial = TrialReport {
        term: new_cluster.last.0,
        index: new_cluster.last.1,
        models,
        database,
        firewall_rules: guardrails.rules.iter().filter(|rule| is_enabled(rule)).count(),
        firewall_in_force: guardrails.nodes.iter().all(|node| node.has_rules),
        target_keys: keys.map_or(0, |file: Value| file["keys"].as_array().map_or(0, Vec::len)),
        ready_after_ms: (clock::boot() - started).as_millis(),
        coverage: file.coverage(),
        untested_key: file.salt().filter(|_| used_gateway).map(required_key),
    };
    // The node's data is discarded, so it needs no graceful shutdown.
    process.kill().await.map_err(Failure::io)?;
    context.output.show(&trial, TrialReport::text)
}

/// Returns whether a guardrail rule is enabled for any scope.
fn is_enabled(rule: &Guardrail) -> bool {
    rule.modes.iter().any(|scope| scope.mode != "disabled")
}

/// Spawns `gatewayd serve` for the temporary node, with a minimal configuration that has no models, providers or
/// webhooks.
fn spawn_node(dir: &Path, location: &NodeLocation, key: &str) -> std::io::Result<Child> {
    let config = dir.join("gateway.toml");
    let data = location.data_dir.display();
    let id = location.node;
    let text = format!(
        "[node]\nid = {id}\ndata_dir = \"{data}\"\n\n[http]\nlisten = \"127.0.0.1:0\"\n\n[identity]\nadmin_key = \"{key}\"\n\n\
         [telemetry]\nenabled = false\n"
    );
    AtomicFile::new(&config, Durability::Unsynced).mode(0o600).write(text)?;
    let mut command = Command::new(daemon_path());
    command.arg("serve").arg("--config").arg(config).env_clear().kill_on_drop(true);
    let log = File::create(log_path(dir))?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()
}

fn log_path(dir: &Path) -> PathBuf {
    dir.join("log")
}

/// Returns the path of `gatewayd` next to this program, falling back to a `PATH` lookup.
fn daemon_path() -> PathBuf {
    let sibling = std::env::current_exe().map(|path| path.with_file_name("gatewayd"));
    sibling.ok().filter(|path| path.is_file()).unwrap_or_else(|| PathBuf::from("gatewayd"))
}

/// Waits until the temporary node has become the leader of its single-node cluster, and returns a client for it. Fails
/// if the node's process exits first.
async fn wait_until_leader(
    dir: &Path,
    location: &NodeLocation,
    key: &str,
    timeout: Duration,
    process: &mut Child,
) -> Result<Client, Failure> {
    let started = clock::boot();
    let ended = |problem: &str| {
        let log = std::fs::read_to_string(log_path(dir)).unwrap_or_default();
        Failure::Unhealthy(format!(
            "The temporary node for this backup {problem}. Its last log line was: {}",
            log.lines().last().unwrap_or("(none)")
        ))
    };
    loop {
        if process.try_wait().map_err(Failure::io)?.is_some() {
            return Err(ended("failed to start"));
        }
        if let Ok(text) = std::fs::read(location.data_dir.join("ready.json"))
            && let Ok(ready) = serde_json::from_slice::<Value>(&text)
            && let Some(address) = ready["address"].as_str()
        {
            let client = Client::new(Endpoints::parse(&format!("http://{address}"))?, Some(key.to_owned()), timeout)?;
            let status = client.call(members::STATUS.request()).await;
            if status.is_ok_and(|status| status.leader_id.is_some()) {
                return Ok(client);
            }
        }
        if (clock::boot() - started) > STARTUP_TIMEOUT {
            return Err(ended("did not become the leader in time"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
