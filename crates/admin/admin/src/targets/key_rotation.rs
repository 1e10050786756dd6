//! Runtime rotation of provider API keys.
//!
//! A new key is tested first, and then sent over the peer port so that it takes effect on all nodes immediately. Keys
//! are never written to the ledger's log or the database. For one hour, the previous key is used if the provider
//! rejects the new key.

use crate::error::AdminError;
use crate::targets::circuits;
use crate::targets::key_setter::{ChangeSource, HttpTarget, KeySetter, inventory, pool_targets, to_setting};
use crate::targets::key_store::{Entry, Store, TargetName};
use crate::targets::key_view::{TargetKeyChange, view};
use admin_api::models::target_keys::{TargetKey, TargetKeyOutcome};
use engine::App;
use engine::marketplace::Account;
use engine::routing::Pool;
use engine::upstream::KeyCheckResult;
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use raft::group::Participant;
use raft::{KnownSetting, MergeError, Setting, SettingsMessage, Version};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The interval at which a node synchronizes its provider API keys with the other nodes.
const SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum time that another node can take to respond when synchronizing provider API keys. The measured network
/// round-trip time to that node is added.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum time that startup waits for provider API keys from the other nodes. After the timeout, startup proceeds
/// and the fetch continues in the background. A fetch normally needs four round trips, which take at most 600 ms on
/// supported networks.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum time to wait for the leader to close a target's circuit breaker after the target's API key is replaced.
/// Closing takes under 400 ms at the highest supported latency (150 ms). After a timeout, the circuit breaker stays
/// open until a test request to the target succeeds.
const CIRCUIT_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The name of the file in the data directory that stores the provider API keys that were set at runtime.
pub(crate) const FILE: &str = store::backup_files::TARGET_KEYS_FILE;

/// The provider API keys of all targets. Clones share the same state.
#[derive(Clone)]
pub(crate) struct TargetKeys(Arc<KeySetter>);

impl fmt::Debug for TargetKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TargetKeys").finish_non_exhaustive()
    }
}

impl TargetKeys {
    /// Opens the provider API key store in `data_dir`. Call [`Self::apply_stored`] before the node serves requests.
    pub(crate) fn open(app: Arc<App>, group: Participant, data_dir: &Path) -> Self {
        let store = Store::open(data_dir.join(FILE));
        Self(Arc::new(KeySetter { app, group, store: Mutex::new(store) }))
    }

    /// Applies the stored keys to this node's targets at startup. The models that were added at runtime must be loaded
    /// first, because they can replace the configured key of a model in the file.
    pub(crate) async fn apply_stored(&self) {
        self.with_store(|shared, store| shared.init_targets(store, shared.targets().collect(), ChangeSource::File))
            .await;
    }

    /// Gives the targets of `pools` their current provider API keys before they start serving requests. This function
    /// blocks on disk I/O.
    pub(crate) fn apply_to_pools(&self, pools: &[Arc<Pool>], source: ChangeSource) {
        let mut store = self.0.store.lock();
        self.0.init_targets(&mut store, pool_targets(pools), source);
    }

    /// Starts the background job that synchronizes provider API keys with the other nodes. Waits up to
    /// `STARTUP_TIMEOUT` for the first synchronization.
    pub(crate) async fn start_sync(&self) {
        let (compared, first) = oneshot::channel();
        // An unreachable node has its own finding.
        let job = jobs::Job::new("provider-key-sync").reported_elsewhere();
        let schedule =
            jobs::Schedule::every(SYNC_INTERVAL).first_after(Duration::ZERO).retry(SYNC_INTERVAL, SYNC_INTERVAL);
        self.0.app.jobs().schedule(job, schedule, (self.clone(), Some(compared)), |(keys, compared)| {
            Box::pin(keys.sync_once(compared))
        });
        // Wait for the first comparison, because a key that was replaced while this node was down may be invalid.
        let _ = tokio::time::timeout(STARTUP_TIMEOUT, first).await;
    }

    /// Fetches newer keys from the nodes that respond.
    pub(crate) async fn try_sync(&self) {
        self.exchange_with_peers(Vec::new()).await;
    }

    /// Runs `work` on the key store in a blocking thread, so that disk I/O does not stall other tasks. Returns `None`
    /// if the thread panics or is canceled.
    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&KeySetter, &mut Store) -> T + Send + 'static,
    ) -> Option<T> {
        let shared = self.0.clone();
        let work = move || work(&shared, &mut shared.store.lock());
        jobs::blocking::try_run(work).await.ok()
    }

    /// Synchronizes the provider API keys once: removes previous keys whose fallback period has expired, and then
    /// fetches newer keys from the other nodes. If `compared` still contains a sender, it is signaled afterward, so
    /// that startup can continue.
    async fn sync_once(&self, compared: &mut Option<oneshot::Sender<()>>) -> jobs::Outcome {
        self.with_store(KeySetter::remove_expired).await;
        let responses = self.exchange_with_peers(Vec::new()).await;
        if let Some(compared) = compared.take() {
            // Startup may have stopped waiting.
            let _ = compared.send(());
        }
        Ok(responses.into_iter().try_for_each(|(_, response)| response.map(drop))?)
    }

    /// Sends the key changes in `given` to all other nodes, and applies the newer changes that they return. Returns
    /// each node's ID with the key versions that it now has, or with an error message.
    async fn exchange_with_peers(&self, given: Vec<Setting>) -> Vec<(u64, Result<Vec<KnownSetting>, String>)> {
        let group = &self.0.group;
        let own_id = group.identity().node_id;
        let others = group.members().into_iter().map(|member| member.id).filter(|id| *id != own_id);
        let others: Vec<u64> = others.collect();
        if others.is_empty() {
            return Vec::new();
        }
        let known = self.with_store(|_, store| inventory(store)).await.unwrap_or_default();
        let exchanges = others.into_iter().map(|id| {
            let message = SettingsMessage { updates: given.clone(), known: known.clone() };
            async move {
                let SettingsMessage { updates: given, known } =
                    match group.exchange_settings(id, message, PEER_TIMEOUT).await {
                        Ok(response) => response,
                        Err(error) => return (id, Err(error.to_string())),
                    };
                if !given.is_empty() {
                    let merged = self.with_store(move |shared, store| shared.merge_received(store, given)).await;
                    if let Some(Err(cause)) = merged {
                        tracing::error!(%cause, "failed to write provider API keys to disk; this node continues to \
                            use the previous keys");
                    }
                }
                (id, Ok(known))
            }
        });
        join_all(exchanges).await
    }

    /// Lists the provider API keys that were set at runtime, each with its sync status on every node. The secrets are
    /// not included.
    pub(crate) async fn list(&self) -> Vec<TargetKey> {
        let message = self.exchange_with_peers(Vec::new()).await;
        self.views(message).await.into_values().collect()
    }

    /// Tests a target's new API key with the provider, and then replaces the key on all nodes. `before_test` is awaited
    /// just before the test request, and is not run if the test is skipped.
    pub(crate) async fn change(
        &self,
        change: TargetKeyChange,
        before_test: impl Future<Output = ()>,
    ) -> Result<TargetKeyOutcome, AdminError> {
        let TargetKeyChange { target, key, only_this_target: only, skip_test: untested, by } = change;
        let mut matching = self.0.matching_targets(&target, only)?;
        // Only the targets with the same configured key can return to it together.
        let configured = |target: &HttpTarget| target.url_and_credentials().map(|(_, keys)| keys.configured.clone());
        let restored = matching.first().and_then(configured);
        matching.retain(|target| key.is_some() || configured(target) == restored);
        let (base, credentials) =
            matching.first().and_then(HttpTarget::url_and_credentials).ok_or(AdminError::Internal)?;
        let credential = match &key {
            Some(key) => {
                credentials.header_format.credential(key).map_err(|problem| AdminError::invalid("key", problem))?
            }
            None => credentials.configured.clone(),
        };
        let check_result = match untested {
            true => KeyCheckResult::Inconclusive("the test was skipped on request"),
            false => {
                before_test.await;
                self.0.app.client.check_key(matching[0].target.dialect, base, credential.as_ref()).await
            }
        };
        let untested_reason = match check_result {
            KeyCheckResult::Accepted => None,
            KeyCheckResult::Inconclusive(reason) => Some(reason.to_owned()),
            KeyCheckResult::Rejected(status) => {
                let problem = format!(
                    "The provider rejected the API key for target \"{target}\" with status {status}. No changes were \
                     saved."
                );
                return Err(AdminError::invalid("key", problem));
            }
            KeyCheckResult::NoResponse(reason) => {
                let problem = format!(
                    "The API key for target \"{target}\" could not be tested: {} No changes were saved. To save \
                     without testing, set `untested` to true (CLI: --skip-test).",
                    crate::format::ensure_period(&reason)
                );
                return Err(AdminError::invalid("key", problem));
            }
        };
        let changed: Vec<TargetName> = matching.iter().map(|http_target| http_target.name.clone()).collect();
        let names = matching.clone();
        let actor = by.clone();
        let given = self.with_store(move |shared, store| shared.write_key(store, &names, key.as_deref(), &actor)).await;
        let given = given.ok_or(AdminError::Internal)?.map_err(|cause| {
            tracing::error!(%cause, "failed to write provider API keys to disk");
            AdminError::Internal
        })?;
        tracing::info!(target_key = %target, targets = matching.len(), %by, "replaced the provider API key of a target");
        let message = self.exchange_with_peers(given).await;
        if untested_reason.is_none() {
            self.close_circuits(&matching, &by).await;
        }
        let mut target_keys = self.views(message).await;
        target_keys.retain(|target_name, _| changed.contains(target_name));
        let target_keys = target_keys.into_values().collect();
        Ok(TargetKeyOutcome { tested: untested_reason.is_none(), untested_because: untested_reason, target_keys })
    }

    /// Stores the gateway's marketplace account credentials on all nodes. `by` is the actor who made the change.
    pub(crate) async fn store_account(&self, account: Account, by: String) -> Result<(), AdminError> {
        let given = self.with_store(move |shared, store| shared.write_account(store, &account, &by)).await;
        let given = given.ok_or(AdminError::Internal)?.map_err(|cause| {
            tracing::error!(%cause, "failed to write the marketplace account to disk");
            AdminError::Internal
        })?;
        self.exchange_with_peers(given).await;
        Ok(())
    }

    /// Closes the circuit breakers of `targets` after their new API key has passed its test. Manually opened circuit
    /// breakers stay open.
    async fn close_circuits(&self, targets: &[HttpTarget], by: &str) {
        let known = &self.0.app.routing_policy.circuits;
        for name in targets.iter().map(|target| &target.target.name).collect::<std::collections::BTreeSet<_>>() {
            let circuit = circuits::for_target(known, name);
            if circuit.state == "closed" || circuit.by_hand {
                continue;
            }
            match tokio::time::timeout(CIRCUIT_CLOSE_TIMEOUT, circuits::set(known, name, false, by)).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) | Err(_) => {
                    tracing::warn!(circuit = %name, "failed to close the circuit breaker; it stays open until a test \
                        request succeeds")
                }
            }
        }
    }

    /// Returns the admin API representation of each provider API key that was set at runtime and is still in use, by
    /// target. `others` lists the key versions that each other node has, and is used to report whether the node is in
    /// sync.
    async fn views(&self, others: Vec<(u64, Result<Vec<KnownSetting>, String>)>) -> BTreeMap<TargetName, TargetKey> {
        let own_id = self.0.group.identity().node_id;
        let entries = self.with_store(|_, store| (store.entries().clone(), inventory(store))).await;
        let (entries, ours) = entries.unwrap_or_default();
        let all: Vec<_> = std::iter::once((own_id, Ok(ours))).chain(others).collect();
        let is_target_key = |name: &TargetName, entry: &Entry| {
            *name != KeySetter::marketplace_account_name()
                && (entry.change.key.is_some() || entry.change.before.is_some())
        };
        let active = entries.into_iter().filter(|(name, entry)| is_target_key(name, entry));
        active.map(|(name, entry)| (name.clone(), view(name, &entry, &all))).collect()
    }
}

impl raft::Settings for TargetKeys {
    fn merge(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, MergeError>> {
        Box::pin(async move {
            let response = self.with_store(move |shared, store| {
                if !message.updates.is_empty() {
                    shared.merge_received(store, message.updates)?;
                }
                let theirs: BTreeMap<String, Version> =
                    message.known.into_iter().map(|known| (known.name, known.version)).collect();
                let settings = store.entries().iter().map(|(name, entry)| to_setting(name, entry));
                let is_newer =
                    |setting: &Setting| theirs.get(&setting.name).is_none_or(|version| *version < setting.version);
                Ok(SettingsMessage { updates: settings.filter(is_newer).collect(), known: inventory(store) })
            });
            let response = response
                .await
                .unwrap_or_else(|| Err("the node failed to read its stored provider API keys".to_owned()));
            response.map_err(MergeError)
        })
    }
}
