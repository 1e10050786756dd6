//! Models that are added at runtime, replicated to all nodes as a document that the ledger refers to. A node that lacks
//! the latest document continues to use the previous version.

use crate::error::AdminError;
use crate::limits::declared_limits::SeedTable;
use crate::limits::model_limits::{EditPlan, FileLimits, LimitWriter, SpecifiedKeys, cluster_entries};
use crate::settings::documents::{CurrentDocument, DocumentRef, Documents, Kind, NextDocument, NodeSyncStatus};
use crate::settings::model_history::{Change, History};
use crate::settings::model_validation::check;
use crate::targets::key_rotation::TargetKeys;
use crate::targets::key_setter::ChangeSource;
use base::clock;
use engine::App;
use engine::admission::start::{degraded_mode_op, pool_seeds};
use engine::routing::ServedConfig;
use gateway_config::{AddedModels, Config};
use ledger::entry::Op;
use ledger::model::{DegradedMode, ModelList};
use ledger::state::State;
use raft::{Leader, Versions};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use store::price_book::PriceBook;
use store::private_file;
use tokio::time::Instant;

/// The maximum number of times that a model change is attempted when it conflicts with concurrent changes.
const ATTEMPTS_MAX: usize = 10;

/// The minimum interval between two fetches of the cluster's latest model list. A client request for an unknown model
/// triggers such a fetch, so the interval keeps clients from causing too many.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(200);

/// A function that edits the models added at runtime. It may be called several times, because a change is retried after
/// a conflict.
pub(crate) type Edit = Arc<dyn Fn(&mut AddedModels, &ServedConfig) -> Result<(), AdminError> + Send + Sync>;

/// A function that edits the models added at runtime, together with the names of the limit settings that the admin's
/// request sets explicitly.
pub(crate) struct ModelEdit {
    pub(crate) edit: Edit,
    pub(crate) specified_keys: SpecifiedKeys,
}

impl From<Edit> for ModelEdit {
    fn from(edit: Edit) -> Self {
        Self { edit, specified_keys: SpecifiedKeys::new() }
    }
}

/// The replicated settings document that lists the models added through the admin API. It contains secrets, namely
/// provider API keys.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Document {
    number: u64,
    added: AddedModels,
    #[serde(default)]
    history: History,
}

fn parse_document(body: &str) -> Option<Document> {
    serde_json::from_str(body).ok()
}

/// Returns the document that a change starts from.
fn read_current(body: Option<impl AsRef<str>>, is_lost: bool) -> Result<Document, AdminError> {
    if is_lost {
        let problem = "None of the reachable nodes has the cluster's model settings. Start the nodes that are down.";
        return Err(AdminError::Conflict { field: "models".to_owned(), problem: problem.to_owned() });
    }
    body.map_or_else(|| Ok(Document::default()), |body| parse_document(body.as_ref()).ok_or(AdminError::Internal))
}

/// Reads the models that were added through the admin API from the node's `data_dir`, for the startup steps that run
/// before the node joins the cluster. The result is empty if the file is missing or unreadable.
pub fn added_models(data_dir: &Path) -> AddedModels {
    #[derive(Deserialize)]
    struct File {
        in_force: Option<String>,
        documents: Vec<Row>,
    }
    #[derive(Deserialize)]
    struct Row {
        body: String,
    }
    let file = private_file::read::<File>(&data_dir.join(ModelApplier::FILE)).ok().flatten();
    let found = file.and_then(|file| {
        let active_hash = file.in_force?;
        let is_active = |row: &Row| crate::settings::documents::hash(&row.body) == active_hash;
        parse_document(&file.documents.into_iter().find(is_active)?.body)
    });
    found.unwrap_or_default().added
}

/// Applies the replicated list of models that were added at runtime to this node's routing, limits, prices and provider
/// API keys.
pub(crate) struct ModelApplier {
    app: Arc<App>,
    seeds: SeedTable,
    prices: Arc<PriceBook>,
    target_keys: TargetKeys,
    number: AtomicU64,
    /// Whether the node is still loading the models from its disk. Any difference then comes from the configuration file.
    is_starting: AtomicBool,
}

impl ModelApplier {
    /// Calls `change` to modify this node's file configuration and added models, and then updates the routing, provider
    /// API keys, limits and prices to match.
    fn change(&self, source: ChangeSource, change: impl FnOnce(&mut Config, &mut AddedModels)) {
        let configured = self.app.pools.update_config(change, |served, pools| {
            self.target_keys.apply_to_pools(pools, source);
            self.seeds.replace_all(pool_seeds(served));
            self.prices.set_served_models(served);
        });
        self.seeds.set_cluster_entries(cluster_entries(&configured));
    }
}

impl Kind for ModelApplier {
    const FILE: &'static str = store::backup_files::MODELS_FILE;
    const JOB: &'static str = "model-sync";
    const PREFIX: &'static str = "models/";
    const DESCRIPTION: &'static str = "model settings";
    const FALLBACK_NOTE: &'static str = "it serves only the models in its configuration file";
    const SHOW_COMMAND: &'static str = "gateway model list";

    fn current_ref(state: &State) -> DocumentRef {
        let ModelList { number, hash } = state.models();
        DocumentRef { number, hash, is_required: false }
    }

    fn version(versions: &Versions) -> u64 {
        versions.models
    }

    fn op(DocumentRef { number, hash, .. }: DocumentRef, by: &str) -> Op {
        Op::SetModels { models: ModelList { number, hash }, by: by.into() }
    }

    fn is_supported(body: &str) -> bool {
        parse_document(body).is_some()
    }

    fn active_version(&self) -> Option<u64> {
        Some(self.number.load(Ordering::Acquire)).filter(|&number| number > 0)
    }

    fn apply(&self, body: &str) -> bool {
        let Some(document) = parse_document(body) else {
            tracing::error!(
                "the cluster's model settings use features that this version does not support; upgrade this node"
            );
            return false;
        };
        let all = document.history.all().iter().flat_map(|change| [&change.before, &change.after]);
        self.seeds.record_added_models(all.flat_map(|models| models.models.keys().cloned()).collect());
        let source = if self.is_starting.load(Ordering::Acquire) { ChangeSource::File } else { ChangeSource::AdminApi };
        self.change(source, |_, added| *added = document.added);
        self.number.store(document.number, Ordering::Release);
        true
    }

    fn set_behind(&self, _: bool) {}
}

/// The models that were added through the admin API, replicated across all nodes. Clones share the same state.
#[derive(Clone, Debug)]
pub(crate) struct ModelDocuments {
    documents: Documents<ModelApplier>,
    last_catch_up: Arc<tokio::sync::Mutex<Option<Instant>>>,
    limits: LimitWriter,
    file_limits: Arc<FileLimits>,
}

impl ModelDocuments {
    /// Opens the model store on this node's disk, and starts serving the models that were previously added at runtime.
    pub(crate) async fn open(
        app: Arc<App>,
        leader: Leader,
        (seeds, share_percent): (SeedTable, u8),
        prices: Arc<PriceBook>,
        target_keys: TargetKeys,
        data_dir: &Path,
    ) -> Self {
        let limits = LimitWriter { leader: leader.clone(), seeds: seeds.clone(), share_percent };
        let file_limits = FileLimits::open(app.clone(), limits.clone(), data_dir);
        let models =
            ModelApplier { app, seeds, prices, target_keys, number: AtomicU64::new(0), is_starting: true.into() };
        let documents = Documents::open(models, leader, data_dir).await;
        documents.kind().is_starting.store(false, Ordering::Release);
        documents.kind().target_keys.apply_stored().await;
        Self { documents, last_catch_up: Arc::default(), limits, file_limits }
    }

    /// Returns the handle that reads and writes model limits in the replicated cluster state.
    pub(crate) fn limit_writer(&self) -> &LimitWriter {
        &self.limits
    }

    /// Applies to the cluster the model limits that have changed in this node's configuration file since the file was
    /// last read.
    pub(crate) async fn apply_file_limits(&self) {
        self.file_limits.apply_with_retry().await;
    }

    /// Returns the underlying replicated documents.
    pub(crate) fn documents(&self) -> &Documents<ModelApplier> {
        &self.documents
    }

    /// Fetches and applies the cluster's latest model settings, at most once per `CATCH_UP_INTERVAL`. Concurrent
    /// callers share a single query to the cluster.
    pub(crate) async fn catch_up(&self) {
        let mut last_catch_up = self.last_catch_up.lock().await;
        if last_catch_up.is_some_and(|at| at.elapsed() < CATCH_UP_INTERVAL) {
            return;
        }
        self.documents.catch_up().await;
        *last_catch_up = Some(Instant::now());
    }

    /// Reloads the models and aliases from `file`, the new contents of this node's configuration file. Also creates the
    /// cluster's limit counters for new models, and applies the limits that changed in the file.
    pub(crate) async fn reload_config_file(&self, file: Config) {
        let documents = self.documents.clone();
        let changed = jobs::blocking::try_run(move || {
            documents.kind().change(ChangeSource::File, |known, _| {
                known.provider.local = file.provider.local;
                known.aliases = file.aliases;
            });
        });
        if changed.await.is_ok() {
            let served = self.documents.kind().app.pools.served_config();
            self.create_pools(&served.served).await;
            self.apply_file_limits().await;
        }
    }

    /// Returns the version number of the cluster's model settings, and whether each node has applied that version.
    pub(crate) async fn sync_status(&self) -> (u64, Vec<NodeSyncStatus>) {
        let (named, nodes) = self.documents.sync_status().await;
        (named.number, nodes)
    }

    /// Validates `after`, a proposed set of models added at runtime, with the same rules that apply to models in a
    /// configuration file.
    pub(crate) fn check(&self, after: &AddedModels) -> Result<(), AdminError> {
        let configured = self.documents.kind().app.pools.served_config();
        check(&configured.file, &configured.added, after)
    }

    /// Returns the history of changes, oldest first.
    pub(crate) async fn history(&self) -> Vec<Change> {
        let body = self.documents.active_body().await;
        body.and_then(|body| parse_document(&body)).unwrap_or_default().history.all().to_vec()
    }

    /// Applies `edit` to the models added at runtime, replicates the result to all nodes, and returns the new version
    /// number. If a concurrent change conflicts, the edit is retried, unless the caller has specified an expected
    /// `version`.
    pub(crate) async fn change(&self, edit: ModelEdit, version: Option<u64>, by: &str) -> Result<u64, AdminError> {
        let ModelEdit { edit, specified_keys: named } = edit;
        let mut attempts = 0;
        loop {
            let before = self.documents.kind().app.pools.served_config();
            let mut added = before.added.clone();
            edit(&mut added, &before)?;
            let (served, _) = before.file.with_added_models(&added);
            self.create_pools(&served).await;
            let outcome = self.commit(edit.clone(), named.clone(), version, by).await;
            attempts += 1;
            match outcome {
                Err(AdminError::Stale(_)) if version.is_none() && attempts < ATTEMPTS_MAX => {}
                Err(error) => return Err(error),
                Ok(plan) => {
                    plan.apply(&self.limits).await?;
                    return Ok(self.documents.leader().with_state(State::models).number);
                }
            }
        }
    }

    /// Creates a version with unchanged models, to mark a change of other settings in the history, and returns its
    /// number. Fails if `current` is not the current version.
    pub(crate) async fn add_version(&self, current: u64, by: &str) -> Result<u64, AdminError> {
        let actor = by.to_owned();
        let next = move |CurrentDocument { number, body, is_lost }: CurrentDocument| {
            let mut document = read_current(body, is_lost)?;
            document.number = number;
            document.history.record(number, clock::wall_us(), &actor, &document.added, &document.added);
            let body = serde_json::to_string(&document).map_err(|_| AdminError::Internal)?;
            Ok(Some(NextDocument { body, is_required: false }))
        };
        self.documents.change(Some(current), by, next).await?;
        Ok(self.documents.leader().with_state(State::models).number)
    }

    /// Applies `edit` to the model document and replicates the result. Returns the limit changes that the edit implies,
    /// which have not been applied yet.
    async fn commit(
        &self,
        edit: Edit,
        specified_keys: SpecifiedKeys,
        version: Option<u64>,
        by: &str,
    ) -> Result<EditPlan, AdminError> {
        let limits = self.limits.clone();
        let (send_plan, plan) = tokio::sync::oneshot::channel();
        let app = self.documents.kind().app.clone();
        let actor = by.to_owned();
        let next = move |CurrentDocument { number, body, is_lost }: CurrentDocument| {
            let mut document = read_current(body, is_lost)?;
            let before = document.added.clone();
            let configured = app.pools.served_config();
            let known = ServedConfig { added: before.clone(), ..(*configured).clone() };
            edit(&mut document.added, &known)?;
            let plan = EditPlan::new(&limits, &configured.file, &before, &document.added, &specified_keys);
            let replaced = plan.models_before(&limits, &configured.file, &before);
            // The receiver is gone only if the request was canceled.
            let _ = send_plan.send(plan);
            if document.added == before && replaced == before {
                return Ok(None);
            }
            check(&configured.file, &before, &document.added)?;
            document.number = number;
            document.history.record(number, clock::wall_us(), &actor, &replaced, &document.added);
            let body = serde_json::to_string(&document).map_err(|_| AdminError::Internal)?;
            Ok(Some(NextDocument { body, is_required: false }))
        };
        self.documents.change(version, by, next).await?;
        plan.await.map_err(|_| AdminError::Internal)
    }

    /// Creates the cluster's limit counters (a pool) for each model in `served` that has none yet. A model cannot serve
    /// requests until its pool exists.
    async fn create_pools(&self, served: &Config) {
        let leader = self.documents.leader();
        let stamp = leader.ledger_time();
        let mut missing = Vec::new();
        for seed in pool_seeds(served) {
            if leader.with_state(|state| state.pool(&seed.name, stamp).is_none()) {
                missing.push(seed.creation_op());
                if seed.mode != DegradedMode::FailClosed {
                    missing.push(degraded_mode_op(leader, &seed.name, seed.mode, self.limits.share_percent));
                }
            }
        }
        // If this fails, requests for the missing pool wait until the next change or the next startup creates it.
        if !missing.is_empty()
            && let Err(error) = leader.propose_with_retry(missing).await
        {
            tracing::warn!(?error, "failed to register the limits of new models with the cluster");
        }
    }
}
