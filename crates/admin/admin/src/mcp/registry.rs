//! This node's copy of the MCP servers. The copy is also kept on disk, so that a node that starts while the database is
//! down can serve tool calls. A node that is cut off from the database reads the servers through another node, so that
//! it stops serving revoked grants.

use super::entry::ServerEntry;
use crate::alerting::{SecretCipher, start_reencryption};
use crate::peers::{self, McpServerCall, McpVersionsCall, ReloadMcpCall};
use engine::App;
use engine::mcp::servers::McpSnapshot;
use gateway_config::encryption;
use jobs::{Job, Outcome, Schedule};
use parking_lot::Mutex;
use raft::Leader;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use store::error::StoreError;
use store::mcp::StoredMcpServer;
use store::setting_copy::{CopyFile, Reload, SettingCopy};

const FILE: &str = "mcp.json";
/// The interval at which a node looks for changes that it was not notified of.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum time that startup waits for the database.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(1);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum time to wait for the nodes' lists of versions. It is shorter than `PEER_TIMEOUT`, so that a node can
/// confirm a change even if a third node is unresponsive.
const VERSIONS_TIMEOUT: Duration = Duration::from_secs(1);

/// The servers, by name.
pub(crate) type Entries = BTreeMap<String, Arc<ServerEntry>>;

/// Loads the MCP servers, and publishes them to the request path. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Registry(Arc<Inner>);

struct Inner {
    app: Arc<App>,
    leader: Leader,
    key: SecretCipher,
    entries: SettingCopy<Entries>,
    /// The reason that the last write of the file failed, which the refresh job reports.
    write_error: Mutex<Option<io::Error>>,
}

impl Registry {
    /// Loads the servers from disk and from the database, and starts the jobs that keep them up to date.
    pub(crate) async fn start(app: Arc<App>, leader: Leader, key: SecretCipher, data_dir: &Path) -> Self {
        let (entries, cached) = SettingCopy::open(CopyFile::Private(data_dir.join(FILE))).await;
        let registry = Self(Arc::new(Inner { app, leader, key, entries, write_error: Mutex::default() }));
        registry.0.entries.restore(registry.serve(Entries::new(), cached).await);
        // After a failure, the job tries again.
        let _ = tokio::time::timeout(STARTUP_TIMEOUT, registry.reload()).await;
        let jobs = registry.app().jobs();
        let job = Job::new("mcp-settings").uses_database();
        jobs.schedule(job, Schedule::every(REFRESH_INTERVAL), registry.clone(), |registry| {
            Box::pin(async move {
                registry.refresh().await?;
                registry.0.write_error.lock().take().map_or(Ok(()), |error| Err(error.into()))
            })
        });
        let job = Job::new("mcp-encryption");
        start_reencryption(jobs, job, registry.clone(), |registry| Box::pin(registry.reencrypt()));
        registry
    }

    pub(crate) fn app(&self) -> &Arc<App> {
        &self.0.app
    }

    pub(crate) fn key(&self) -> &SecretCipher {
        &self.0.key
    }

    /// Returns all servers that this node has loaded, including the disabled servers.
    pub(crate) fn entries(&self) -> Arc<Entries> {
        self.0.entries.get()
    }

    /// Loads the servers that have changed in the database, and returns all servers.
    pub(crate) async fn reload(&self) -> Result<Arc<Entries>, StoreError> {
        let reload = self.0.entries.start_reload().await;
        let (kept, outdated) = self.compare(self.stored_versions().await?);
        let mut changed = Vec::new();
        for name in outdated {
            changed.extend(self.0.app.identity.mcp_server(&name).await?);
        }
        self.update(reload, kept, changed).await;
        Ok(self.entries())
    }

    /// Loads the servers that have changed, through another node if this node cannot read the database.
    pub(crate) async fn refresh(&self) -> Result<(), StoreError> {
        match self.reload().await {
            Ok(_) => Ok(()),
            Err(error) => self.reload_through_peer().await.ok_or(error),
        }
    }

    /// Returns the version of each server in the database. This takes no lock, because other nodes call it while they
    /// hold their own.
    pub(crate) async fn stored_versions(&self) -> Result<BTreeMap<String, u64>, StoreError> {
        let statuses = self.0.app.identity.mcp_statuses().await?;
        Ok(statuses.into_iter().map(|(name, status)| (name, status.version)).collect())
    }

    /// Loads the servers that have changed through a node that can read the database. Returns `None` if that fails.
    async fn reload_through_peer(&self) -> Option<()> {
        let reload = self.0.entries.start_reload().await;
        let responses = peers::query_all(&self.0.leader, McpVersionsCall, VERSIONS_TIMEOUT).await;
        let (node, versions) = responses.into_iter().find_map(|(node, versions)| Some((node, versions.flatten()?)))?;
        let (kept, outdated) = self.compare(versions);
        let mut changed = Vec::new();
        for server in outdated {
            let mut responses =
                peers::query_nodes(&self.0.leader, vec![node], McpServerCall { server }, PEER_TIMEOUT).await;
            changed.push(responses.pop()?.1.flatten()?);
        }
        self.update(reload, kept, changed).await;
        Some(())
    }

    /// Returns the loaded servers that are still at their version in `versions`, and the names of the other servers.
    fn compare(&self, versions: BTreeMap<String, u64>) -> (Entries, Vec<String>) {
        let current = self.entries();
        let key_count = encryption::key_count();
        let mut kept = Entries::new();
        let mut outdated = Vec::new();
        for (name, version) in versions {
            match current.get(&name).filter(|entry| entry.stored.version == version && entry.key_count == key_count) {
                Some(entry) => _ = kept.insert(name, entry.clone()),
                None => outdated.push(name),
            }
        }
        (kept, outdated)
    }

    /// Puts `kept` and `changed` into effect if they differ from the loaded servers, and updates the file.
    async fn update(&self, mut reload: Reload<'_, Entries>, kept: Entries, changed: Vec<StoredMcpServer>) {
        if !changed.is_empty() || kept.len() != self.entries().len() {
            reload.publish(self.serve(kept, changed).await);
        }
        let saved = reload.save(|entries| {
            let stored: Vec<&StoredMcpServer> = entries.values().map(|entry| &entry.stored).collect();
            serde_json::to_vec(&stored)
        });
        let error = saved.await.err();
        *self.0.write_error.lock() = error;
    }

    /// Makes all nodes load a change. Returns a note for each node that did not confirm.
    pub(crate) async fn announce(&self) -> Vec<String> {
        let leader = &self.0.leader;
        let (local, mut nodes) = tokio::join!(self.reload(), peers::query_all(leader, ReloadMcpCall, PEER_TIMEOUT));
        nodes.push((leader.group().identity().node_id, Some(local.is_ok())));
        let note = |(node, _): (u64, _)| {
            format!(
                "Node {node} did not confirm the change. It will apply the change within {} seconds after it can \
                 reach the database or another node.",
                REFRESH_INTERVAL.as_secs()
            )
        };
        nodes.into_iter().filter(|(_, has_reloaded)| *has_reloaded != Some(true)).map(note).collect()
    }

    /// Gives the servers in `entries` and `changed` to the request path, and returns all of them.
    async fn serve(&self, mut entries: Entries, changed: Vec<StoredMcpServer>) -> Entries {
        let previous = self.entries();
        let key = self.0.key.clone();
        let app = self.0.app.clone();
        let (entries, snapshot) = jobs::blocking::run(move || {
            for stored in changed {
                let name = stored.definition.name.clone();
                match ServerEntry::new(&app, stored, &key, previous.get(&name).map(Arc::as_ref)) {
                    Ok(entry) => _ = entries.insert(name, Arc::new(entry)),
                    Err(error) => tracing::error!(%error, name, "skipped an MCP server that this release cannot read"),
                }
            }
            let enabled = entries.values().filter(|entry| !entry.definition.is_disabled());
            let snapshot = McpSnapshot::new(enabled.map(|entry| entry.server.clone()));
            (entries, snapshot)
        })
        .await;
        self.0.app.mcp_servers.publish(snapshot);
        entries
    }

    /// Encrypts all secrets and tokens with the current key, so that an earlier key can be removed.
    async fn reencrypt(&self) -> Outcome {
        for entry in self.reload().await?.values() {
            let cipher = entry.cipher(&self.0.key);
            // A refresh changes an OAuth token without changing the server's version.
            let Some(old) = self.0.app.identity.mcp_server(entry.name()).await? else { continue };
            let mut new = old.clone();
            if let Some(secrets) = cipher.decrypt_secrets(&new.definition.secrets) {
                new.definition.secrets = cipher.encrypt_secrets(&secrets);
            }
            for stored in &mut new.tokens {
                if let Some(token) = cipher.decrypt_token(stored.user, &stored.token) {
                    stored.token = cipher.encrypt_token(stored.user, &token);
                }
            }
            if new != old {
                self.0.app.identity.reencrypt_mcp_server(&old, &new).await?;
            }
        }
        Ok(())
    }
}
