//! Keys of targets that operators replace while they serve: tried first, then in force on all nodes at once, over the port of the nodes.
//! Neither the ledger's log nor the database ever has one. The key before serves for an hour where the provider refuses the new one.

use crate::circuits;
use crate::error::AdminError;
use crate::target_key_sites::{HttpTarget, KeySetter, known, setting, sites_of};
use crate::target_key_store::{Entry, Store, TargetName};
use crate::target_key_view::{TargetKeyChange, TargetKeyView, TargetKeysChanged, view};
use engine::App;
use engine::marketplace::Account;
use engine::routing::Pool;
use engine::upstream::KeyTrial;
use futures_util::future::{BoxFuture, join_all};
use raft::group::Participant;
use raft::{KnownSetting, Setting, SettingsMessage, Version};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// How often a node compares what it has with the others.
const COMPARE_EVERY: Duration = Duration::from_secs(5);

/// The maximum time that another node can take to respond. The exchange adds the measured round trip.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The maximum time that startup waits for the provider API keys that other nodes have. A new connection and the exchange take four round
/// trips, 600 ms at the largest supported distance. A slower exchange continues in the background.
const START_WITHIN: Duration = Duration::from_secs(1);

/// The maximum time that closing a circuit breaker can take, after which a probe closes it. This is one decision by the leader, under 400 ms
/// at the largest supported distance (150 ms).
const CLOSE_WITHIN: Duration = Duration::from_secs(2);

/// The file in the data directory.
pub(crate) const FILE: &str = "target-keys.json";

/// The keys of all targets. Clones share them.
#[derive(Clone)]
pub(crate) struct TargetKeys(Arc<KeySetter>);

impl fmt::Debug for TargetKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TargetKeys").finish_non_exhaustive()
    }
}

impl TargetKeys {
    /// Puts the keys in force that were set before on this node.
    pub(super) async fn open(app: Arc<App>, group: Participant, data_dir: &Path) -> Self {
        let store = Store::open(data_dir.join(FILE));
        let keys = Self(Arc::new(KeySetter { app, group, store: Mutex::new(store) }));
        keys.with_store(|shared, store| shared.begin(store, shared.sites().collect())).await;
        keys
    }

    /// Has targets called with their keys of now, before they serve. Waits for the disk.
    pub(super) fn prepare(&self, pools: &[Arc<Pool>]) {
        let mut store = self.0.store.lock().unwrap_or_else(PoisonError::into_inner);
        self.0.begin(&mut store, sites_of(pools));
    }

    /// Keeps them as the other nodes have them until this one ends.
    pub(super) async fn keep_up(&self) {
        let (compared, first) = oneshot::channel();
        // An unreachable node has its own finding.
        let job = jobs::Job::new("provider-key-sync").reported_elsewhere();
        let schedule =
            jobs::Schedule::every(COMPARE_EVERY).first_after(Duration::ZERO).retry(COMPARE_EVERY, COMPARE_EVERY);
        self.0.app.jobs().schedule(job, schedule, (self.clone(), Some(compared)), |(keys, compared)| {
            Box::pin(keys.compare(compared))
        });
        // A key that was replaced while this node was down may be good no more.
        let _ = tokio::time::timeout(START_WITHIN, first).await;
    }

    /// Works on the store where a wait for the disk holds up nobody.
    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&KeySetter, &mut Store) -> T + Send + 'static,
    ) -> Option<T> {
        let shared = self.0.clone();
        let work = move || work(&shared, &mut shared.store.lock().unwrap_or_else(PoisonError::into_inner));
        tokio::task::spawn_blocking(work).await.ok()
    }

    /// Removes expired keys, and compares this node's keys with the other nodes' keys.
    async fn compare(&self, compared: &mut Option<oneshot::Sender<()>>) -> jobs::Outcome {
        self.with_store(KeySetter::forget).await;
        let responses = self.ask_others(Vec::new()).await;
        if let Some(compared) = compared.take() {
            // Startup may have stopped waiting.
            let _ = compared.send(());
        }
        Ok(responses.into_iter().try_for_each(|(_, response)| response.map(drop))?)
    }

    /// Gives settings to all other members, takes up what they have, and says what each had then.
    async fn ask_others(&self, given: Vec<Setting>) -> Vec<(u64, Result<Vec<KnownSetting>, String>)> {
        let group = &self.0.group;
        let own = group.identity().node_id;
        let others = group.members().into_iter().map(|member| member.id).filter(|id| *id != own);
        let others: Vec<u64> = others.collect();
        if others.is_empty() {
            return Vec::new();
        }
        let known = self.with_store(|_, store| known(store)).await.unwrap_or_default();
        let asked = others.into_iter().map(|id| {
            let message = SettingsMessage { given: given.clone(), known: known.clone() };
            async move {
                let SettingsMessage { given, known } = match group.exchange(id, message, ANSWER_WITHIN).await {
                    Ok(answer) => answer,
                    Err(why) => return (id, Err(why)),
                };
                if !given.is_empty() {
                    let taken = self.with_store(move |shared, store| shared.take(store, given)).await;
                    if let Some(Err(cause)) = taken {
                        tracing::error!(%cause, "the keys of targets cannot be written; this node calls with the ones before");
                    }
                }
                (id, Ok(known))
            }
        });
        join_all(asked).await
    }

    /// Those that were set by command, and the nodes that have them.
    pub(crate) async fn list(&self) -> Vec<TargetKeyView> {
        let message = self.ask_others(Vec::new()).await;
        self.views(message).await.into_values().collect()
    }

    /// Replaces a key on all nodes, once its provider accepts the new one. `before_test` runs only if the provider is called.
    pub(crate) async fn change(
        &self,
        change: TargetKeyChange,
        before_test: impl Future<Output = ()>,
    ) -> Result<TargetKeysChanged, AdminError> {
        let TargetKeyChange { target, key, only, untested, by } = change;
        let sites = self.0.sites_of(&target, only)?;
        let (base, credentials) = sites.first().and_then(HttpTarget::http).ok_or(AdminError::Internal)?;
        let credential = match &key {
            Some(key) => credentials.form.with(key).map_err(|problem| AdminError::invalid("key", problem))?,
            None => credentials.configured.clone(),
        };
        let tried = match untested {
            true => KeyTrial::Unknown("nobody asked the provider"),
            false => {
                before_test.await;
                self.0.app.client.try_key(sites[0].target.dialect, base, credential.as_ref()).await
            }
        };
        let untested_because = match tried {
            KeyTrial::Good => None,
            KeyTrial::Unknown(why) => Some(why.to_owned()),
            KeyTrial::Refused(status) => {
                let problem = format!("the provider refuses it with status {status}; nothing was changed");
                return Err(AdminError::invalid("key", problem));
            }
            KeyTrial::Unanswered(why) => {
                let problem = format!("cannot be tested: {why}. Nothing was changed; `untested` sets it all the same");
                return Err(AdminError::invalid("key", problem));
            }
        };
        let changed: Vec<TargetName> = sites.iter().map(|site| site.of.clone()).collect();
        let (names, who) = (sites.clone(), by.clone());
        let given = self.with_store(move |shared, store| shared.write(store, &names, key.as_deref(), &who)).await;
        let given = given.ok_or(AdminError::Internal)?.map_err(|cause| {
            tracing::error!(%cause, "the keys of targets cannot be written");
            AdminError::Internal
        })?;
        tracing::info!(target_key = %target, targets = sites.len(), %by, "the key of a target was replaced");
        let message = self.ask_others(given).await;
        if untested_because.is_none() {
            self.close_circuits(&sites, &by).await;
        }
        let mut target_keys = self.views(message).await;
        target_keys.retain(|of, _| changed.contains(of));
        let target_keys = target_keys.into_values().collect();
        Ok(TargetKeysChanged { tested: untested_because.is_none(), untested_because, target_keys })
    }

    /// Keeps the marketplace's account on all nodes.
    pub(crate) async fn keep_account(&self, account: Account, by: String) -> Result<(), AdminError> {
        let given = self.with_store(move |shared, store| shared.write_account(store, &account, &by)).await;
        let given = given.ok_or(AdminError::Internal)?.map_err(|cause| {
            tracing::error!(%cause, "the account of the marketplace cannot be written");
            AdminError::Internal
        })?;
        self.ask_others(given).await;
        Ok(())
    }

    /// Closes the circuits that failures have opened: the provider answers, and takes the key.
    async fn close_circuits(&self, sites: &[HttpTarget], by: &str) {
        let known = &self.0.app.routing_policy.circuits;
        for name in sites.iter().map(|site| &site.target.name).collect::<std::collections::BTreeSet<_>>() {
            let circuit = circuits::of(known, name);
            if circuit.state == "closed" || circuit.by_hand {
                continue;
            }
            match tokio::time::timeout(CLOSE_WITHIN, circuits::set(known, name, false, by)).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) | Err(_) => {
                    tracing::warn!(circuit = %name, "the circuit stays open until a probe goes well")
                }
            }
        }
    }

    /// What is shown of each change that still says something, given what the others have.
    async fn views(
        &self,
        others: Vec<(u64, Result<Vec<KnownSetting>, String>)>,
    ) -> BTreeMap<TargetName, TargetKeyView> {
        let own = self.0.group.identity().node_id;
        let entries = self.with_store(|_, store| (store.entries().clone(), known(store))).await;
        let (entries, ours) = entries.unwrap_or_default();
        let all: Vec<_> = std::iter::once((own, Ok(ours))).chain(others).collect();
        let is_of_target = |of: &TargetName, entry: &Entry| {
            *of != KeySetter::account() && (entry.change.key.is_some() || entry.change.before.is_some())
        };
        let shown = entries.into_iter().filter(|(of, entry)| is_of_target(of, entry));
        shown.map(|(of, entry)| (of.clone(), view(of, &entry, &all))).collect()
    }
}

impl raft::Settings for TargetKeys {
    fn take_up(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, String>> {
        Box::pin(async move {
            let answer = self.with_store(move |shared, store| {
                if !message.given.is_empty() {
                    shared.take(store, message.given)?;
                }
                let theirs: BTreeMap<String, Version> =
                    message.known.into_iter().map(|known| (known.name, known.version)).collect();
                let settings = store.entries().iter().map(|(of, entry)| setting(of, entry));
                let is_newer =
                    |setting: &Setting| theirs.get(&setting.name).is_none_or(|version| *version < setting.version);
                Ok(SettingsMessage { given: settings.filter(is_newer).collect(), known: known(store) })
            });
            answer.await.unwrap_or_else(|| Err("it cannot look at its keys".to_owned()))
        })
    }
}
