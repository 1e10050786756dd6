//! `gateway init`: writes a node's configuration and admin key, and prints the next steps.
//!
//! The file and its certificates are validated as in `gatewayd config check` before the file is written.

use super::Context;
use super::failure::Failure;
use admin_api::cluster::members;
use admin_api::limits::pools::{self, ModelLimitsQuery};
use base::atomic_file::{AtomicFile, Durability};
use clap::Args;
use config_loader::Sources;
use serde::Serialize;
use std::fmt::Write as _;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The number of random bytes in an admin key.
const KEY_BYTES: usize = 24;

const NETWORK_HEADING: &str = "Network";
const CLUSTER_HEADING: &str = "Cluster";
const STORAGE_HEADING: &str = "Storage";

const EXAMPLES: &str = r"Examples:
  gateway init
  gateway init --listen 0.0.0.0:8081 --database-url env:DATABASE_URL
  gateway init --join --file n2/gateway.toml --like gateway.toml \
    --listen 127.0.0.1:8082 --peer-listen 127.0.0.1:7082";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct InitArgs {
    /// Path of the configuration file to create. The admin key is saved as `admin-key` in the same directory.
    #[arg(long, value_name = "FILE", default_value = "gateway.toml")]
    file: PathBuf,
    /// Numeric ID of this node, which must be unique in the cluster. If you omit it, the ID is taken from the
    /// certificate (--cert). Without a certificate, it is an unused ID if you pass --join, and 1 otherwise.
    #[arg(long, help_heading = CLUSTER_HEADING)]
    id: Option<u64>,
    /// Copy shared settings, such as models, limits and databases, from another node's configuration file.
    #[arg(long, value_name = "FILE")]
    like: Option<PathBuf>,
    /// Data directory of the node. Defaults to `data/n` followed by the node ID, e.g. `data/n1`.
    #[arg(long, value_name = "DIR", help_heading = STORAGE_HEADING)]
    data_dir: Option<PathBuf>,
    /// Address to listen on for client requests.
    #[arg(long, value_name = "ADDR:PORT", default_value = "127.0.0.1:8081", help_heading = NETWORK_HEADING)]
    listen: String,
    /// Address to listen on for connections from other nodes.
    #[arg(long, value_name = "ADDR:PORT", default_value = "127.0.0.1:7081", help_heading = NETWORK_HEADING)]
    peer_listen: String,
    /// Initial members of a new cluster, including this node, as comma-separated ID=HOST:PORT entries. Use the same
    /// list on every node. Defaults to a single-node cluster.
    #[arg(long, value_name = "MEMBERS", value_delimiter = ',', conflicts_with = "join", help_heading = CLUSTER_HEADING)]
    members: Vec<String>,
    /// Configure the node to join a running cluster. Pass the URL of an existing node with --endpoint, and the
    /// cluster's admin key with --admin-key.
    #[arg(long, help_heading = CLUSTER_HEADING)]
    join: bool,
    /// TLS certificate (PEM) for connections between nodes. Required unless --peer-listen is a localhost address.
    #[arg(long, value_name = "FILE", requires_all = ["key", "ca"], help_heading = NETWORK_HEADING)]
    cert: Option<PathBuf>,
    /// Private key (PEM) for the TLS certificate.
    #[arg(long, value_name = "FILE", requires = "cert", help_heading = NETWORK_HEADING)]
    key: Option<PathBuf>,
    /// CA certificate (PEM) that signed the node certificates.
    #[arg(long, value_name = "FILE", requires = "cert", help_heading = NETWORK_HEADING)]
    ca: Option<PathBuf>,
    /// Database URL: `postgres://...`, `sqlite:PATH`, or `env:NAME` to read it from an environment variable. Defaults
    /// to SQLite in the data directory.
    #[arg(long, value_name = "URL", default_value = "", hide_default_value = true, help_heading = STORAGE_HEADING)]
    database_url: String,
    /// Redis URL: `redis://...`, or `env:NAME` to read it from an environment variable.
    #[arg(long, value_name = "URL", default_value = "", hide_default_value = true, help_heading = STORAGE_HEADING)]
    redis_url: String,
}

/// The output of `gateway init`: the paths of the node's files, and the commands to run next.
#[derive(Debug, Serialize)]
struct InitResult {
    file: String,
    admin_key_file: String,
    node_id: u64,
    next: Vec<String>,
    /// Problems that do not prevent writing the configuration file, e.g. that the certificate file does not exist on
    /// this machine.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

impl InitArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        if self.file.exists() {
            return Err(Failure::Conflict(format!(
                "The file \"{}\" already exists. Use `--file` to choose another path.",
                self.file.display()
            )));
        }
        let named = self.cert.as_deref().and_then(raft::certificate_node_id);
        let id = match (self.id.or(named), self.join) {
            (Some(id), _) => id,
            (None, true) => unused_node_id(context).await?,
            (None, false) => 1,
        };
        let key_file = self.file.with_file_name("admin-key");
        let (key, is_new) = admin_key(context, &key_file, self.join)?;
        let models = if self.join && self.like.is_none() { fetch_model_names(context).await } else { Vec::new() };
        let encryption_key_file = self.file.with_file_name("seal-key");
        // A joining node uses the cluster's encryption key, which the operator copies.
        let is_new_encryption_key = !self.join && self.like.is_none() && !encryption_key_file.exists();
        let has_encryption_key = is_new_encryption_key || encryption_key_file.exists();
        let text = self.config_text(id, &key_file, has_encryption_key.then_some(&*encryption_key_file));
        let text = match &self.like {
            Some(file) => derive_config(file, &text)?,
            None => text,
        };
        let sources =
            // `env:NAME` references are resolved when the node starts. The rest of the environment is ignored.
            Sources { file: Some((self.file.clone(), text.clone())), environment: Vec::new(), flags: Vec::new() };
        let put = |path: &Path, text: &str, mode: u32| {
            write_new_file(path, text, mode).map_err(|error| Failure::file("write", path, &error))
        };
        if is_new {
            put(&key_file, &format!("{key}\n"), 0o600)?;
        }
        if is_new_encryption_key {
            put(&encryption_key_file, &format!("{}\n", random_hex()?), 0o600)?;
        }
        let invalid = |faults: Vec<config_loader::Fault>| {
            Failure::Usage(faults.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
        };
        let loaded = config_loader::load(&sources).map_err(invalid)?;
        let (faults, warnings) = config_loader::check_certificates(&loaded);
        if !faults.is_empty() {
            return Err(invalid(faults));
        }
        put(&self.file, &text, 0o644)?;
        let written = InitResult {
            file: self.file.display().to_string(),
            admin_key_file: key_file.display().to_string(),
            node_id: id,
            next: self.next_steps(id, &key_file, &models),
            warnings: warnings.iter().map(ToString::to_string).collect(),
        };
        context.output.show(&written, |written| {
            let next: String = written.next.iter().map(|line| format!("  {line}\n")).collect();
            let warnings = written.warnings.iter().map(|warning| format!("\nWarning: {warning}"));
            let warnings = warnings.collect::<Vec<_>>().concat();
            let backup_advice = if is_new_encryption_key {
                format!("\nThe encryption key is in {}. Keep a copy of it.", encryption_key_file.display())
            } else {
                String::new()
            };
            format!(
                "Created {}. The admin key is in {}.{backup_advice}{warnings}\n\nNext steps:\n{next}",
                written.file, written.admin_key_file
            )
        })
    }

    fn config_text(&self, id: u64, key_file: &Path, encryption_key_file: Option<&Path>) -> String {
        let quoted = |text: &str| toml::Value::from(text).to_string();
        let shown = |path: &Path| toml::Value::from(path.display().to_string()).to_string();
        // The node may be started from a different directory.
        let data_dir = self.data_dir.clone().unwrap_or_else(|| PathBuf::from(format!("data/n{id}")));
        let data_dir = std::path::absolute(&data_dir).unwrap_or(data_dir);
        let mut text = "# Generated by `gateway init`. Run `gatewayd config default` to see all settings.\n".to_owned();
        let mut section = |name: &str, lines: &[(&str, String)]| {
            let _ = write!(text, "\n[{name}]\n");
            for (key, value) in lines {
                let _ = writeln!(text, "{key} = {value}");
            }
        };
        section("node", &[("id", id.to_string()), ("data_dir", shown(&data_dir))]);
        section("http", &[("listen", quoted(&self.listen))]);
        let mut peer = vec![("listen", quoted(&self.peer_listen))];
        match (&self.cert, &self.key, &self.ca) {
            (Some(cert), Some(key), Some(ca)) => {
                peer.extend([("tls", quoted("mutual")), ("cert", shown(cert)), ("key", shown(key)), ("ca", shown(ca))]);
            }
            _ => peer.push(("tls", quoted("off"))),
        }
        section("peer", &peer);
        if self.join {
            section("cluster", &[("join", "true".to_owned())]);
        } else if !self.members.is_empty() {
            let members: Vec<toml::Value> =
                self.members.iter().map(|member| toml::Value::from(member.trim())).collect();
            section("cluster", &[("initial_members", toml::Value::Array(members).to_string())]);
        }
        let identity = [
            ("database_url", quoted(&self.database_url)),
            ("redis_url", quoted(&self.redis_url)),
            ("admin_key", quoted(&format!("file:{}", key_file.display()))),
        ];
        section("identity", &identity);
        if let Some(file) = encryption_key_file {
            section("seal", &[("key", quoted(&format!("file:{}", file.display())))]);
        }
        text.push_str("\n# Add one table per model. This built-in test model needs no provider.\n");
        text.push_str("[provider.local.loopback]\ndialect = \"loopback\"\nmax_rps = 100\nmax_concurrent = 50\n");
        text
    }

    fn next_steps(&self, id: u64, key_file: &Path, models: &[String]) -> Vec<String> {
        let path = |path: &Path| store::format::shell_quote(&path.display().to_string()).into_owned();
        let mut next = vec![format!("gatewayd serve --config {}", path(&self.file))];
        if !models.is_empty() {
            let file = self.file.display();
            let models = models.join(", ");
            next.insert(
                0,
                format!("# First copy these models from another node's configuration file into {file}: {models}"),
            );
        }
        if self.join {
            next.push(format!("gateway cluster add {id} {}", self.peer_listen));
            next.push(format!("gateway cluster promote {id}"));
        } else {
            next.push(format!("export TOKLIGENCE_ENDPOINT=http://{}", self.listen));
            next.push(format!("export TOKLIGENCE_ADMIN_KEY=$(cat {})", path(key_file)));
            next.push("gateway cluster status".to_owned());
        }
        next
    }
}

/// Returns a node's TOML configuration, built by copying another node's file `other` and overriding it with
/// `node_settings`.
fn derive_config(other: &Path, node_settings: &str) -> Result<String, Failure> {
    let copy_failure = |error: &dyn std::fmt::Display| Failure::file("copy settings from", other, error);
    let text = base::text_file::read(other).map_err(|error| copy_failure(&error))?;
    let mut file: toml::Table = toml::from_str(&text).map_err(|error| copy_failure(&error))?;
    let node_settings: toml::Table = toml::from_str(node_settings).map_err(|error| copy_failure(&error))?;
    // The identity and the peers are specific to each node.
    file.remove("peer");
    if let Some(cluster) = file.get_mut("cluster").and_then(toml::Value::as_table_mut) {
        cluster.remove("initial_members");
        cluster.remove("join");
    }
    for (section, table) in node_settings {
        let toml::Value::Table(table) = table else { continue };
        let into = file.entry(section.clone()).or_insert_with(|| toml::Table::new().into());
        let Some(into) = into.as_table_mut().filter(|_| section != "provider") else { continue };
        // Unspecified settings keep the other node's values.
        into.extend(table.into_iter().filter(|(_, value)| value.as_str() != Some("")));
    }
    let text = toml::to_string_pretty(&file).map_err(|error| copy_failure(&error))?;
    Ok(format!("# Generated by `gateway init` from {}.\n{text}", other.display()))
}

/// Returns the names of the models that have limits in the running cluster, or an empty list if the request fails.
///
/// `gateway init --join` uses the names to remind the operator to copy these models into the new node's configuration
/// file, because configuration files are not shared between nodes.
async fn fetch_model_names(context: &Context) -> Vec<String> {
    let list = context.client.call(pools::LIST.with_query(&ModelLimitsQuery { stale: true })).await.unwrap_or_default();
    let names = list.pools.iter().map(|limits| limits.model.as_str());
    // Skip the per-target limits, whose names consist of the pool name and an `@` suffix.
    names.filter(|name| !name.contains('@') && *name != "loopback").map(str::to_owned).collect()
}

/// Picks an ID for a joining node that no current or former node has used. The ID is the Raft commit index, or the
/// highest current node ID plus one if that is larger. The commit index is suitable because it grows with every join,
/// so no value is picked twice.
async fn unused_node_id(context: &Context) -> Result<u64, Failure> {
    let status = context.client.call(members::STATUS.request()).await?;
    let highest = status.nodes.iter().map(|node| node.id).max().unwrap_or(0);
    Ok(status.committed_index.max(highest + 1))
}

/// Returns `(admin_key, needs_saving)` for a new node.
///
/// If `file` exists, the key is read from it and `needs_saving` is `false`. Otherwise, `needs_saving` is `true`, and
/// the key is the cluster's admin key if `join` is set, or a new random key.
fn admin_key(context: &Context, file: &Path, join: bool) -> Result<(String, bool), Failure> {
    if let Ok(text) = base::text_file::read(file) {
        return Ok((text.trim().to_owned(), false));
    }
    match context.client.admin_key() {
        Some(key) if join => Ok((key.to_owned(), true)),
        _ => Ok((format!("adm_{}", random_hex()?), true)),
    }
}

fn random_hex() -> Result<String, Failure> {
    let mut bytes = [0; KEY_BYTES];
    let random = std::fs::File::open("/dev/urandom").and_then(|mut random| random.read_exact(&mut bytes));
    random.map_err(Failure::io)?;
    Ok(bytes.iter().fold(String::new(), |digits, byte| format!("{digits}{byte:02x}")))
}

/// Atomically writes `text` to `path` with the Unix permissions `mode`, creating parent directories as needed.
fn write_new_file(path: &Path, text: &str, mode: u32) -> std::io::Result<()> {
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir)?;
    }
    AtomicFile::new(path, Durability::SyncFile).mode(mode).write(text)
}
