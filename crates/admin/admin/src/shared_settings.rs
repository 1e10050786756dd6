//! What nodes hold in common beside the log, which must not have it: keys of targets, and the rules of the firewall.

use crate::activity;
use crate::caches;
use crate::capacity::Capacity;
use crate::cluster_findings;
use crate::cluster_use::ClusterUse;
use crate::databases;
use crate::documents::{Kind, is_of};
use crate::file_differences;
use crate::findings::FINDINGS;
use crate::model_documents::{ModelDocuments, Models};
use crate::peers;
use crate::refusals;
use crate::rule_documents::{RuleDocuments, Rules};
use crate::target_keys::{self, TargetKeys};
use crate::watch::found_here;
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

/// What a node has them in, each in its data directory.
pub const SETTING_FILES: [&str; 3] = [Rules::FILE, target_keys::FILE, Models::FILE];

/// What a backup calls the rows of people, keys and prices.
pub const KEPT_ROWS: &str = "rows.jsonl";

/// The settings of a node. Clones share them.
#[derive(Clone)]
pub(crate) struct SharedSettings {
    /// Keys of targets.
    pub target_keys: TargetKeys,
    /// Rules of the firewall.
    pub rules: RuleDocuments,
    /// Models that were added to those of the files.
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
    /// Puts in force what was set before, here or on other nodes, and keeps it so from then on.
    pub(crate) async fn start(app: Arc<App>, capacity: &Capacity, prices: Arc<PriceBook>, data_dir: &Path) -> Self {
        let leader = capacity.leader().clone();
        let group = leader.group().clone();
        let marketplace = app.marketplace.clone();
        let target_keys = TargetKeys::open(app.clone(), (*group).clone(), data_dir).await;
        let seeds = (capacity.seeds.clone(), capacity.share_percent);
        let models =
            ModelDocuments::open(app.clone(), leader.clone(), seeds, prices, target_keys.clone(), data_dir).await;
        let rules = RuleDocuments::open(app.clone(), leader.clone(), data_dir).await;
        let (cluster_use, data_dir) = (capacity.cluster_use.clone(), Arc::from(data_dir));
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

    /// The files that hold them, for a backup: a node that begins with these has all.
    ///
    /// # Errors
    /// When one is there and cannot be read.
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
        if let Some(name) = peers::asked(&message, file_differences::ASKED) {
            let answer = file_differences::answer(&self.app, name);
            return Box::pin(async move { Ok(answer) });
        }
        if let Some(name) = peers::asked(&message, caches::ASKED).map(str::to_owned) {
            return Box::pin(async move { Ok(caches::answer(&self.app, &name).await) });
        }
        if let Some(name) = peers::asked(&message, databases::ASKED).map(str::to_owned) {
            return Box::pin(async move { Ok(databases::answer(&self.app, &name).await) });
        }
        if let Some(name) = peers::asked(&message, refusals::ASKED).map(str::to_owned) {
            return Box::pin(async move { Ok(refusals::answer(&self.app, &name).await) });
        }
        if let Some(name) = peers::asked(&message, crate::rule_documents::EXAMPLES).map(str::to_owned) {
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
