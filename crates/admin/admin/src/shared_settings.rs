//! Settings that nodes replicate outside the Raft log because they contain secrets or sensitive terms, such as provider
//! API keys and guardrail rules.

mod dispatch;
mod keyring_sync;

use crate::doctor::production::backup_source::BackupSource;
use crate::doctor::production::node_facts::{self, NodeFacts, StartupSettings};
use crate::limits::capacity::Capacity;
use crate::limits::cluster_usage::ClusterUsage;
use crate::mcp::registry::Registry;
use crate::settings::documents::STARTUP_TIMEOUT;
use crate::settings::model_documents::ModelDocuments;
use crate::settings::rule_documents::RuleDocuments;
use crate::targets::key_rotation::TargetKeys;
use engine::App;
use engine::marketplace::Marketplace;
use gateway_config::encryption;
use keyring_sync::KeyringSync;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::backup_files::SETTING_FILES;
use store::price_book::PriceBook;
use store::private_file;

const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A node's replicated settings. Clones share the same state.
#[derive(Clone)]
pub(crate) struct SharedSettings {
    /// The provider API keys of targets.
    pub target_keys: TargetKeys,
    /// The guardrail rules.
    pub rules: RuleDocuments,
    /// The models that were added through the admin API, in addition to the models in the configuration files.
    pub models: ModelDocuments,
    /// The MCP servers. They are stored in the database, and nodes notify each other of changes.
    pub mcp: Registry,
    /// The generated encryption keys.
    pub keyring: KeyringSync,
    /// The settings with which this node was started. Other nodes query them for the production checklist.
    pub startup: Arc<OnceLock<StartupSettings>>,
    /// The destination and passphrase of scheduled backups, if they are enabled. Set before `startup`.
    pub backups: Arc<OnceLock<BackupSource>>,
    prices: Arc<PriceBook>,
    marketplace: Marketplace,
    cluster_usage: Arc<ClusterUsage>,
    app: Arc<App>,
    leader: raft::Leader,
    data_dir: Arc<Path>,
}

impl std::fmt::Debug for SharedSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedSettings").finish_non_exhaustive()
    }
}

impl SharedSettings {
    /// Loads the replicated settings (provider API keys, guardrail rules and added models) from disk and from other
    /// nodes, applies them, and starts the jobs that keep them in sync.
    pub(crate) async fn start(
        app: Arc<App>,
        capacity: &Capacity,
        prices: Arc<PriceBook>,
        mcp: Registry,
        data_dir: &Path,
    ) -> Self {
        let leader = capacity.leader().clone();
        let group = leader.group().clone();
        let marketplace = app.marketplace.clone();
        let target_keys = TargetKeys::open(app.clone(), (*group).clone(), data_dir);
        let seeds = (capacity.seeds.clone(), capacity.share_percent);
        let models =
            ModelDocuments::open(app.clone(), leader.clone(), seeds, prices.clone(), target_keys.clone(), data_dir)
                .await;
        let rules = RuleDocuments::open(app.clone(), leader.clone(), data_dir).await;
        let cluster_use = capacity.cluster_usage.clone();
        let data_dir = Arc::<Path>::from(data_dir);
        let cipher = mcp.key().clone();
        let keyring = KeyringSync { app: app.clone(), leader: leader.clone(), cipher, data_dir: data_dir.clone() };
        keyring.start();
        let settings = Self {
            keyring,
            target_keys,
            rules,
            models,
            mcp,
            startup: Arc::default(),
            backups: Arc::default(),
            prices,
            marketplace,
            cluster_usage: cluster_use,
            app,
            leader,
            data_dir,
        };
        group.share_settings(Arc::new(settings.clone()));
        tokio::join!(
            settings.target_keys.start_sync(),
            settings.rules.documents().start_sync(),
            settings.models.documents().start_sync()
        );
        settings.models.apply_file_limits().await;
        let syncing = settings.clone().sync_after_joining(capacity.has_synced.clone());
        let syncing = group.jobs().critical("settings-start", syncing);
        if capacity.has_joined() {
            // After the timeout, the node starts and reports that it is not ready yet.
            let _ = tokio::time::timeout(STARTUP_TIMEOUT, syncing).await;
        }
        settings
    }

    /// Sets `has_synced`, which keeps load balancers away from a new node that has no models, guardrail rules or
    /// keys yet. One attempt is enough, because a document that every node has lost must not take the
    /// cluster out of service.
    async fn sync_after_joining(self, has_synced: Arc<AtomicBool>) {
        while !self.app.admission.has_joined() {
            tokio::time::sleep(JOIN_POLL_INTERVAL).await;
        }
        tokio::join!(
            self.sync_keyring(),
            self.target_keys.try_sync(),
            self.rules.documents().try_sync(),
            self.models.documents().try_sync()
        );
        has_synced.store(true, Ordering::Release);
    }

    /// After a failure, the jobs of the keyring and the MCP servers try again and report the error.
    async fn sync_keyring(&self) {
        let key_count = encryption::key_count();
        let _ = self.keyring.sync().await;
        if encryption::key_count() != key_count {
            let _ = tokio::time::timeout(STARTUP_TIMEOUT, self.mcp.refresh()).await;
        }
    }

    /// Returns this node's facts for the production checklist, or `None` while the node is starting.
    pub(crate) async fn production_facts(&self) -> Option<NodeFacts> {
        let cluster = hex::encode(self.leader.group().cluster_id()?);
        node_facts::collect(&self.app, &self.prices, self.startup.get(), self.backups.get(), &cluster).await
    }

    /// Reads the settings files for a backup. A node that starts with these files has all shared settings.
    pub(crate) async fn read_backup_files(&self) -> io::Result<BTreeMap<String, Vec<u8>>> {
        let mut files = BTreeMap::new();
        for name in SETTING_FILES {
            let path = self.data_dir.join(name);
            let read = jobs::blocking::try_run(move || private_file::read_bytes(&path)).await;
            if let Some(content) = read.map_err(io::Error::other)?? {
                files.insert(name.to_owned(), content);
            }
        }
        Ok(files)
    }
}
