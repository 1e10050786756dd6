//! Settings that nodes replicate outside the log because the log must not contain them, such as provider API keys and
//! guardrail rules.

use crate::cluster::activity;
use crate::cluster::cache_sync;
use crate::cluster::config_drift;
use crate::cluster::database_check;
use crate::doctor::cluster_findings;
use crate::doctor::findings::FINDINGS;
use crate::doctor::monitor::found_here;
use crate::doctor::rejections;
use crate::limits::capacity::Capacity;
use crate::limits::cluster_usage::ClusterUse;
use crate::peers;
use crate::settings::documents::{Kind, is_of};
use crate::settings::model_documents::{ModelDocuments, Models};
use crate::settings::rule_documents::{RuleDocuments, Rules};
use crate::targets::key_rotation::{self, TargetKeys};
use engine::App;
use engine::marketplace::Marketplace;
use futures_util::future::BoxFuture;
use raft::SettingsMessage;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use store::price_book::PriceBook;
use store::private_file;

/// The files in each node's data directory that contain the shared settings.
pub const SETTING_FILES: [&str; 3] = [Rules::FILE, key_rotation::FILE, Models::FILE];

/// The name of the backup entry that contains the database rows for users, keys and prices.
pub const KEPT_ROWS: &str = "rows.jsonl";

/// A node's replicated settings. Clones share the same state.
#[derive(Clone)]
pub(crate) struct SharedSettings {
    /// The provider API keys of targets.
    pub target_keys: TargetKeys,
    /// The guardrail rules.
    pub rules: RuleDocuments,
    /// The models that were added on top of the configuration files.
    pub models: ModelDocuments,
    marketplace: Marketplace,
    cluster_use: Arc<ClusterUse>,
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
    /// Applies the settings that were previously set on this node or other nodes, and starts the jobs that keep them up
    /// to date.
    pub(crate) async fn start(app: Arc<App>, capacity: &Capacity, prices: Arc<PriceBook>, data_dir: &Path) -> Self {
        let leader = capacity.leader().clone();
        let group = leader.group().clone();
        let marketplace = app.marketplace.clone();
        let target_keys = TargetKeys::open(app.clone(), (*group).clone(), data_dir).await;
        let seeds = (capacity.seeds.clone(), capacity.share_percent);
        let models =
            ModelDocuments::open(app.clone(), leader.clone(), seeds, prices, target_keys.clone(), data_dir).await;
        let rules = RuleDocuments::open(app.clone(), leader.clone(), data_dir).await;
        let cluster_use = capacity.cluster_use.clone();
        let data_dir = Arc::from(data_dir);
        let settings = Self { target_keys, rules, models, marketplace, cluster_use, app, leader, data_dir };
        group.share(Arc::new(settings.clone()));
        tokio::join!(
            settings.target_keys.keep_up(),
            settings.rules.documents().keep_up(),
            settings.models.documents().keep_up()
        );
        settings.models.follow_file_limits().await;
        settings
    }

    /// Reads the settings files for a backup. A node that starts with these files has all shared settings.
    ///
    /// # Errors
    /// Returns an error if a file exists but cannot be read.
    pub(crate) async fn files(&self) -> io::Result<BTreeMap<String, Vec<u8>>> {
        let mut files = BTreeMap::new();
        for name in SETTING_FILES {
            let path = self.data_dir.join(name);
            let read = tokio::task::spawn_blocking(move || private_file::read_bytes(&path)).await;
            if let Some(content) = read.map_err(io::Error::other)?? {
                files.insert(name.to_owned(), content);
            }
        }
        Ok(files)
    }
}

impl raft::Settings for SharedSettings {
    fn take_up(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, String>> {
        if let Some(looked) = self.marketplace.asked_to_look(&message) {
            return Box::pin(async {
                looked.await;
                Ok(SettingsMessage::default())
            });
        }
        if peers::asked(&message, engine::batch_line::ASKED).is_some() {
            return match self.app.batch_peer.get() {
                Some(files) => files.take_up(message),
                None => Box::pin(async { Err("this node is starting".to_owned()) }),
            };
        }
        if let Some(name) = peers::asked(&message, FINDINGS).map(str::to_owned) {
            return Box::pin(async move { Ok(peers::answer(&name, &found_here(&self.app).await)) });
        }
        if let Some(name) = peers::asked(&message, cluster_findings::REACHED).map(str::to_owned) {
            return Box::pin(async move { Ok(peers::answer(&name, &cluster_findings::reached(&self.leader).await)) });
        }
        if let Some(name) = peers::asked(&message, config_drift::ASKED) {
            let answer = config_drift::answer(&self.app, name);
            return Box::pin(async move { Ok(answer) });
        }
        if let Some(name) = peers::asked(&message, cache_sync::ASKED).map(str::to_owned) {
            return Box::pin(async move { Ok(cache_sync::answer(&self.app, &name).await) });
        }
        if let Some(name) = peers::asked(&message, database_check::ASKED).map(str::to_owned) {
            return Box::pin(async move { Ok(database_check::answer(&self.app, &name).await) });
        }
        if let Some(name) = peers::asked(&message, rejections::ASKED).map(str::to_owned) {
            return Box::pin(async move { Ok(rejections::answer(&self.app, &name).await) });
        }
        if let Some(name) = peers::asked(&message, crate::settings::rule_documents::EXAMPLES).map(str::to_owned) {
            return Box::pin(async move { Ok(peers::answer(&name, &self.app.firewall.examples.all())) });
        }
        if peers::asked(&message, activity::ASKED).is_some() {
            return Box::pin(async move { Ok(peers::answer(activity::ASKED, &activity::here(&self.app).await)) });
        }
        let answer = self.marketplace.asked_for_room(&message).or_else(|| self.cluster_use.asked(&message));
        if let Some(answer) = answer {
            return Box::pin(async { Ok(answer) });
        }
        if is_of::<Rules>(&message) {
            return self.rules.documents().take_up(message);
        }
        if is_of::<Models>(&message) {
            return self.models.documents().take_up(message);
        }
        self.target_keys.take_up(message)
    }
}
