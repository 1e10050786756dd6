//! `gateway cluster restore --try`: a node from a backup in a folder of its own, which is asked what it has, and removed.

use super::restore::{Rows, counted, fill, put_back};
use crate::Context;
use crate::client::{Call, Client, Endpoints};
use crate::failure::Failure;
use crate::output::pairs;
use base::clock;
use operator::{ClusterStatus, SETTING_FILES};
use raft::Backup;
use raft::rescue::Place;
use serde::Serialize;
use serde_json::Value;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};

/// How long a node may take from its start to a leader: one with a million keys needs some seconds.
const STARTS_WITHIN: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// What a node had that was started from a backup.
#[derive(Debug, Serialize)]
struct Trial {
    term: u64,
    index: u64,
    models: usize,
    #[serde(flatten)]
    database: Rows,
    firewall_rules: usize,
    firewall_in_force: bool,
    target_keys: usize,
    ready_after_ms: u128,
}

impl Trial {
    fn text(&self) -> String {
        let rules = match (self.firewall_rules, self.firewall_in_force) {
            (0, _) => "no rules".to_owned(),
            (count, true) => format!("rules {count}, in force"),
            (count, false) => format!("rules {count}, NOT in force"),
        };
        let rows = if self.database.rows.is_empty() { "not in it".to_owned() } else { counted(&self.database.rows) };
        let facts = pairs([
            ("up to", format!("term {}, index {}", self.term, self.index)),
            ("models with limits", self.models.to_string()),
            ("database", rows),
            ("firewall", rules),
            ("keys of providers", self.target_keys.to_string()),
            ("ready after", format!("{:.1} s", self.ready_after_ms as f64 / 1_000.0)),
        ]);
        format!("A node starts from this backup, and leads. Nothing else was touched.\n\n{facts}")
    }
}

pub(super) async fn run(context: &Context, backup: &Backup) -> Result<(), Failure> {
    let began = clock::boot();
    let dir = tempfile::tempdir().map_err(Failure::io)?;
    let node = backup.members().first().map_or(1, |(id, _)| *id);
    let place = Place { data_dir: dir.path().join("data"), node, addr: "127.0.0.1:0".to_owned() };
    let renewed = put_back(&place, backup, true).await?;
    let database = fill(backup, &format!("sqlite:{}", place.data_dir.join("identity.db").display())).await?;
    let key = store::identity::Secret::generate().map_err(|error| Failure::Refused(error.to_string()))?;
    let mut process = start(dir.path(), &place, key.expose()).map_err(Failure::io)?;
    let client = ready(dir.path(), &place, key.expose(), context.client.timeout(), &mut process).await?;
    let pools: Vec<Value> = client.pages("pools", || Call::get(&["pools"])).await?;
    let firewall: Value = client.json(Call::get(&["firewall"])).await?;
    let all = |list: &Value| list.as_array().map_or(0, Vec::len);
    let keys = backup.files.get(SETTING_FILES[1]).and_then(|file| serde_json::from_slice(file).ok());
    let trial = Trial {
        term: renewed.last.0,
        index: renewed.last.1,
        models: pools.len(),
        database,
        firewall_rules: firewall["rules"].as_array().into_iter().flatten().filter(|rule| is_on(rule)).count(),
        firewall_in_force: firewall["nodes"]
            .as_array()
            .is_some_and(|nodes| nodes.iter().all(|node| node["has_rules"] == true)),
        target_keys: keys.map_or(0, |keys: Value| all(&keys["keys"])),
        ready_after_ms: (clock::boot() - began).as_millis(),
    };
    // What it has is thrown away: it need not end in good order.
    process.kill().await.map_err(Failure::io)?;
    context.output.show(&trial, Trial::text)
}

/// Whether a rule does anything for anybody.
fn is_on(rule: &Value) -> bool {
    rule["modes"].as_array().is_some_and(|modes| modes.iter().any(|of| of["mode"] != "disabled"))
}

/// Starts it as `gatewayd serve` does anywhere, without a model, a provider or a webhook.
fn start(dir: &Path, place: &Place, key: &str) -> std::io::Result<Child> {
    let (config, data) = (dir.join("gateway.toml"), place.data_dir.display());
    let id = place.node;
    let text = format!(
        "[node]\nid = {id}\ndata_dir = \"{data}\"\n\n[http]\nlisten = \"127.0.0.1:0\"\n\n[identity]\nadmin_key = \"{key}\"\n\n\
         [telemetry]\nenabled = false\n"
    );
    store::private_file::write(&config, text.as_bytes())?;
    let mut command = Command::new(daemon());
    command.arg("serve").arg("--config").arg(config).env_clear().kill_on_drop(true);
    let log = File::create(log(dir))?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()
}

fn log(dir: &Path) -> PathBuf {
    dir.join("log")
}

/// The daemon beside this program, or that of the path.
fn daemon() -> PathBuf {
    let beside = std::env::current_exe().map(|path| path.with_file_name("gatewayd"));
    beside.ok().filter(|path| path.is_file()).unwrap_or_else(|| PathBuf::from("gatewayd"))
}

/// Waits until it leads, and gives a client of it.
async fn ready(
    dir: &Path,
    place: &Place,
    key: &str,
    timeout: Duration,
    process: &mut Child,
) -> Result<Client, Failure> {
    let began = clock::boot();
    let ended = |what: &str| {
        let log = std::fs::read_to_string(log(dir)).unwrap_or_default();
        Failure::Unhealthy(format!(
            "a node from this backup {what}: {}",
            log.lines().last().unwrap_or("it said nothing")
        ))
    };
    loop {
        if process.try_wait().map_err(Failure::io)?.is_some() {
            return Err(ended("does not start"));
        }
        if let Ok(text) = std::fs::read(place.data_dir.join("ready.json"))
            && let Ok(said) = serde_json::from_slice::<Value>(&text)
            && let Some(address) = said["address"].as_str()
        {
            let client = Client::new(Endpoints::parse(&format!("http://{address}"))?, Some(key.to_owned()), timeout)?;
            let status: Result<ClusterStatus, Failure> = client.json(Call::get(&["cluster"])).await;
            if status.is_ok_and(|status| status.leader_id.is_some()) {
                return Ok(client);
            }
        }
        if (clock::boot() - began) > STARTS_WITHIN {
            return Err(ended("does not lead"));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
