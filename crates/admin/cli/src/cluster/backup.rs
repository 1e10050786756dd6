//! `gateway cluster backup`: downloads a backup, verifies it, and reports the secret that a restore needs.

use super::backup_file::{BackupFile, LockedBackup, Rows, required_key};
use crate::Context;
use crate::failure::Failure;
use crate::output::pairs;
use admin_api::cluster::members::{self, ClusterBackupQuery};
use raft::recovery::NewCluster;
use raft::{Machine, Replica};
use serde::Serialize;
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use store::backup_files::{BACKUP_ROWS_FILE, Content, FileKeys, KeyKind, SETTING_FILES, Salt};
use tempfile::NamedTempFile;

/// The maximum time that a node can take to build a backup. A million keys take about half a minute.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(600);

/// A summary of a backup's contents.
#[derive(Debug, Serialize)]
struct BackupSummary {
    file: String,
    bytes: u64,
    cluster_id: String,
    term: u64,
    index: u64,
    digest: String,
    /// The names of the files that the backup contains in addition to the replicated cluster state, such as settings
    /// files and database rows.
    holds: Vec<String>,
    /// Always empty, because an incomplete backup is an error.
    lacks: [&'static str; 0],
    /// Whether the backup contains usage records and the audit log.
    has_history: bool,
    /// Whether the backup is encrypted. Only a node of release 0.3.0 or earlier returns a backup in plaintext.
    is_sealed: bool,
    /// A description of the secret that a restore needs.
    required_key: Option<String>,
}

impl BackupSummary {
    fn new(path: &Path, bytes: u64, backup: &BackupFile, salt: Option<Salt>) -> Result<Self, Failure> {
        let state = &backup.state;
        let mut ledger = Replica::new();
        state.restore_into(&mut ledger).map_err(|error| Failure::file("verify the backup", path, &error))?;
        let (term, index) = state.last_position();
        let has = |name: &&str| *name == BACKUP_ROWS_FILE || state.files.contains_key(*name);
        let mut holds: Vec<_> =
            SETTING_FILES.into_iter().chain([BACKUP_ROWS_FILE]).filter(has).map(str::to_owned).collect();
        holds.sort();
        Ok(Self {
            file: path.display().to_string(),
            bytes,
            cluster_id: hex(&state.cluster_id()),
            term,
            index,
            digest: format!("{:032x}", ledger.digest().1),
            holds,
            lacks: [],
            has_history: backup.rows == Rows::SettingsAndHistory,
            is_sealed: salt.is_some(),
            required_key: salt.map(required_key),
        })
    }

    fn text(&self) -> String {
        let [firewall, target_keys, models] = SETTING_FILES;
        let has = |name: &str| self.holds.iter().any(|included| included == name);
        let contents = [
            (true, "cluster state, users, API keys and prices"),
            (has(firewall), "guardrails"),
            (has(target_keys), "provider API keys"),
            (has(models), "models created at runtime"),
            (self.has_history, "usage records, audit log"),
        ];
        let contents: Vec<&str> = contents.into_iter().filter_map(|(is, label)| is.then_some(label)).collect();
        let secret = match &self.required_key {
            Some(key) => {
                format!("The backup is encrypted. To restore it, you need {key}. Keep a copy outside the cluster.")
            }
            None => {
                "The backup is not encrypted, because the node runs an earlier release. Store it securely.".to_owned()
            }
        };
        let history = match self.has_history {
            true => "",
            false => {
                "\n\nThe backup does not include usage records or the audit log. With PostgreSQL, also run `pg_dump`. \
                 With SQLite, run `gateway cluster upgrade finalize` to include them."
            }
        };
        let facts = pairs([
            ("backup", self.file.clone()),
            ("bytes", self.bytes.to_string()),
            ("cluster", self.cluster_id.clone()),
            ("log position", format!("term {}, index {}", self.term, self.index)),
            ("digest", self.digest.clone()),
            ("contents", contents.join(", ")),
        ]);
        format!("{facts}\n\n{secret}{history}")
    }
}

/// The summary that is printed after a restore or a recovery has created a new cluster.
#[derive(Debug, Serialize)]
pub(super) struct NewClusterSummary {
    cluster_id: String,
    node_id: u64,
    term: u64,
    index: u64,
    digest: String,
}

impl From<NewCluster> for NewClusterSummary {
    fn from(new_cluster: NewCluster) -> Self {
        let (term, index) = new_cluster.last;
        let cluster_id = hex(&new_cluster.cluster_id);
        let digest = format!("{:032x}", new_cluster.digest);
        Self { cluster_id, node_id: new_cluster.node, term, index, digest }
    }
}

impl NewClusterSummary {
    pub(super) fn text(&self) -> String {
        let node = self.node_id;
        let facts = pairs([
            ("cluster", self.cluster_id.clone()),
            ("only member", format!("node {node}")),
            ("log position", format!("term {}, index {}", self.term, self.index)),
            ("digest", self.digest.clone()),
        ]);
        format!(
            "{facts}\n\nNext steps:\n\
             1. Start node {node}.\n\
             2. Configure each additional node with `gateway init --join`, a new ID and an empty data directory.\n\
             3. Start each additional node, then run `gateway cluster add ID ADDR` and `gateway cluster promote ID`.\n\
             4. Run `gateway cluster fence ID` for each node of the old cluster to release its reserved capacity."
        )
    }
}

/// Encodes bytes as hexadecimal digits.
pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Reads the passphrase from `file`, without trailing line breaks. Returns `None` if no file is given, and an error if
/// the file is empty.
pub(super) fn read_passphrase(file: Option<&Path>) -> Result<Option<String>, Failure> {
    let Some(file) = file else { return Ok(None) };
    let read_failure = |cause: String| Failure::file("read the passphrase from", file, &cause);
    let text = base::text_file::read(file).map_err(|error| read_failure(error.to_string()))?;
    let text = text.trim_end_matches(['\r', '\n']);
    if text.is_empty() { Err(read_failure("the file is empty".to_owned())) } else { Ok(Some(text.to_owned())) }
}

pub(super) async fn backup(context: &Context, file: &Path, passphrase_file: Option<&Path>) -> Result<(), Failure> {
    let passphrase = read_passphrase(passphrase_file)?;
    if file.exists() {
        return Err(Failure::Conflict(format!("The file \"{}\" already exists. Choose another path.", file.display())));
    }
    let write_failure = |error: std::io::Error| Failure::file("write", file, &error);
    let mut saved = download(context, file).await?;
    // Read the backup before accepting it, because a file that cannot be restored is useless.
    let backup = LockedBackup::new(saved.reopen(), file)?.open_through_gateway(context).await?;
    if backup.coverage().is_partial {
        let message = "No backup was created, because the database is unavailable or has lost its users and API keys. \
                       Run `gateway doctor` for details.";
        return Err(Failure::Unhealthy(message.to_owned()));
    }
    if let Some(passphrase) = passphrase {
        saved = temporary_file(file)?;
        let keys = FileKeys::derive(KeyKind::Passphrase, &passphrase, None);
        backup.content()?.write(saved.as_file(), &keys).map_err(write_failure)?;
    }
    let bytes = saved.as_file().metadata().map_err(write_failure)?.len();
    let summary = BackupSummary::new(file, bytes, &backup, Content::salt(saved.as_file()).map_err(write_failure)?)?;
    saved.as_file().sync_all().map_err(write_failure)?;
    saved.persist(file).map_err(|error| write_failure(error.error))?;
    context.output.show(&summary, BackupSummary::text)
}

/// Downloads a backup to a temporary file next to `file`.
async fn download(context: &Context, file: &Path) -> Result<NamedTempFile, Failure> {
    let mut saved = temporary_file(file)?;
    let request = members::BACKUP.with_query(&ClusterBackupQuery { whole: true });
    let mut response = context.client.with_min_timeout(BACKUP_TIMEOUT).stream(request.into()).await?;
    let interrupted =
        |error: reqwest::Error| Failure::Unreachable(format!("The backup download was interrupted: {error}."));
    while let Some(chunk) = response.chunk().await.map_err(interrupted)? {
        saved.write_all(&chunk).map_err(|error| Failure::file("write", file, &error))?;
    }
    Ok(saved)
}

/// Creates a file in the folder of `file` that only its owner can read.
fn temporary_file(file: &Path) -> Result<NamedTempFile, Failure> {
    NamedTempFile::new_in(file.parent().unwrap_or(file)).map_err(|error| Failure::file("write", file, &error.kind()))
}
