//! The targets of this node, and the keys with which they are called: changes are written down first, and then in force.

use crate::error::AdminError;
use crate::target_key_store::{Change, Entry, KeyFingerprint, PreviousKey, Store, TargetName};
use base::clock;
use engine::App;
use engine::marketplace::Account;
use engine::routing::credential::{self, Credentials, InForce};
use engine::routing::{Place, Pool, Target};
use raft::group::Participant;
use raft::{KnownSetting, Setting, Version};
use reqwest::Url;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// How long the key before serves.
const BEFORE_US: u64 = 3_600_000_000;

/// What the keys of targets are made of.
pub(super) struct KeySetter {
    pub(super) app: Arc<App>,
    pub(super) group: Participant,
    /// Held while the file is written, so on threads that may wait only.
    pub(super) store: Mutex<Store>,
}

/// A target that is called over HTTP.
#[derive(Clone)]
pub(super) struct HttpTarget {
    pub(super) of: TargetName,
    pub(super) target: Arc<Target>,
}

impl HttpTarget {
    pub(super) fn http(&self) -> Option<(&Url, &Credentials)> {
        match &self.target.place {
            Place::Http { base, credentials } => Some((base, credentials.as_ref())),
            Place::Loopback | Place::Marketplace => None,
        }
    }

    /// Whether both are called with one key, of one account at one provider.
    pub(super) fn shares_key_with(&self, other: &Self) -> bool {
        let (Some((base, own)), Some((others_base, others))) = (self.http(), other.http()) else { return false };
        self.target.dialect == other.target.dialect
            && base.origin() == others_base.origin()
            && own.in_force().credential == others.in_force().credential
            && own.configured == others.configured
    }
}

impl KeySetter {
    pub(super) fn sites(&self) -> std::vec::IntoIter<HttpTarget> {
        sites_of(&self.app.pools.all()).into_iter()
    }

    /// The targets that an operator names, and all others that are called with the same key, but for `only`.
    pub(super) fn sites_of(&self, name: &str, only: bool) -> Result<Vec<HttpTarget>, AdminError> {
        let in_full = |site: &HttpTarget| format!("{}@{}", site.of.pool, site.of.target);
        let mut named: Vec<HttpTarget> = self.sites().filter(|site| in_full(site) == name).collect();
        if named.is_empty() {
            named = self.sites().filter(|site| site.of.target == name).collect();
        }
        named.sort_by(|one, other| one.of.cmp(&other.of));
        let first = named.first().cloned().ok_or_else(|| AdminError::NotFound("target".to_owned()))?;
        let Some((_, credentials)) = first.http() else {
            return Err(AdminError::invalid("target", "is built in, and has no key"));
        };
        if !named.iter().all(|site| site.shares_key_with(&first)) {
            let names: Vec<String> = named.iter().map(in_full).collect();
            let problem = format!("there are several with keys of their own: name one of {}", names.join(", "));
            return Err(AdminError::invalid("target", problem));
        }
        if !only && credentials.in_force().credential.is_some() {
            named = self.sites().filter(|site| site.shares_key_with(&first)).collect();
        }
        Ok(named)
    }

    /// Puts what was set in force for targets that are about to serve. Where the configuration has another key since, that one counts.
    pub(super) fn begin(&self, store: &mut Store, sites: Vec<HttpTarget>) {
        let mut overruled = Vec::new();
        for HttpTarget { of, target } in sites.clone() {
            let (Some(entry), Place::Http { credentials, .. }) = (store.entries().get(&of), &target.place) else {
                continue;
            };
            let is_other = |mark: &KeyFingerprint| !mark.is_of(credentials.configured.as_ref());
            if entry.change.key.is_some() && !entry.is_overruled && entry.replaced.as_ref().is_some_and(is_other) {
                tracing::info!(pool = %of.pool, provider = %of.target, "the configuration has a new key for this target, which counts now");
                overruled.push((of, Entry { is_overruled: true, ..entry.clone() }));
            }
        }
        if let Err(cause) = store.put(overruled) {
            tracing::error!(%cause, "the keys of targets cannot be written");
        }
        self.apply_to(store, sites);
    }

    /// The marketplace's account, which is kept as the keys of targets are.
    pub(super) fn account() -> TargetName {
        TargetName { pool: String::new(), target: "marketplace".to_owned() }
    }

    /// Writes the marketplace's account down and takes part with it; gives it as the others are to have it.
    pub(super) fn write_account(
        &self,
        store: &mut Store,
        account: &Account,
        by: &str,
    ) -> std::io::Result<Vec<Setting>> {
        let now_us = clock::wall_us();
        let newest = store.entries().values().map(|entry| entry.version.number).max().unwrap_or(0);
        let version = Version { number: now_us.max(newest + 1), node: self.group.identity().node_id };
        let key = serde_json::to_string(account).map_err(std::io::Error::other)?;
        let change = Change { key: Some(key), before: None, set_us: now_us, by: by.to_owned() };
        let entry = Entry { version, change, replaced: None, is_overruled: false };
        let given = vec![setting(&Self::account(), &entry)];
        store.put([(Self::account(), entry)])?;
        self.apply(store);
        Ok(given)
    }

    /// Has every target called with its key of now.
    pub(super) fn apply(&self, store: &Store) {
        self.apply_to(store, self.sites());
    }

    fn apply_to(&self, store: &Store, sites: impl IntoIterator<Item = HttpTarget>) {
        let account = store.entries().get(&Self::account()).and_then(|entry| entry.change.key.as_deref());
        match account.map(serde_json::from_str::<Account>) {
            Some(Ok(account)) => self.app.marketplace.set_account(&account),
            Some(Err(_)) => tracing::error!("the account of the marketplace is of a newer build: upgrade this node"),
            None => {}
        }
        for HttpTarget { of, target } in sites {
            let (Some(entry), Place::Http { credentials, .. }) = (store.entries().get(&of), &target.place) else {
                continue;
            };
            // It was looked at when it was set.
            let with = |key: &str| credentials.form.with(key).ok().flatten();
            let change = Some(&entry.change).filter(|_| !entry.is_overruled);
            let before = change.and_then(|change| change.before.as_ref()).and_then(|before| {
                Some(credential::PreviousCredential { credential: with(&before.key)?, until_us: before.until_us })
            });
            let credential = match change.and_then(|change| change.key.as_deref()) {
                Some(key) => with(key),
                None => credentials.configured.clone(),
            };
            if credentials.in_force().credential != credential {
                target.forbidden.clear();
            }
            credentials.set(InForce { credential, before });
        }
    }

    /// Forgets the keys before whose time is over.
    pub(super) fn forget(&self, store: &mut Store) {
        let now_us = clock::wall_us();
        let is_over = |entry: &Entry| entry.change.before.as_ref().is_some_and(|before| before.until_us <= now_us);
        let over = store.entries().iter().filter(|(_, entry)| is_over(entry));
        let over: Vec<(TargetName, Entry)> = over.map(|(of, entry)| (of.clone(), entry.clone())).collect();
        if over.is_empty() {
            return;
        }
        let without = |(of, mut entry): (TargetName, Entry)| {
            entry.change.before = None;
            (of, entry)
        };
        match store.put(over.into_iter().map(without)) {
            Ok(()) => self.apply(store),
            Err(cause) => tracing::error!(%cause, "a key whose time is over cannot be taken out of the file of keys"),
        }
    }

    /// Writes a change down and puts it in force here; gives it as the others are to have it.
    pub(super) fn write(
        &self,
        store: &mut Store,
        sites: &[HttpTarget],
        key: Option<&str>,
        by: &str,
    ) -> Result<Vec<Setting>, std::io::Error> {
        let now_us = clock::wall_us();
        let newest = store.entries().values().map(|entry| entry.version.number).max().unwrap_or(0);
        let version = Version { number: now_us.max(newest + 1), node: self.group.identity().node_id };
        let mut changed = Vec::new();
        for site in sites {
            let Some((_, credentials)) = site.http() else { continue };
            let InForce { credential, before } = credentials.in_force();
            let next = match key {
                Some(key) => credentials.form.with(key).ok().flatten(),
                None => credentials.configured.clone(),
            };
            let until_us = now_us + BEFORE_US;
            let before = match credential.filter(|credential| Some(credential) != next.as_ref()) {
                Some(credential) => Some(PreviousKey { key: credential.text(), until_us }),
                // The same key once more.
                None => before.map(|before| PreviousKey { key: before.credential.text(), until_us: before.until_us }),
            };
            let change = Change { key: key.map(str::to_owned), before, set_us: now_us, by: by.to_owned() };
            let replaced = KeyFingerprint::of(credentials.configured.as_ref());
            changed.push((site.of.clone(), Entry { version, change, replaced, is_overruled: false }));
        }
        let given = changed.iter().map(|(of, entry)| setting(of, entry)).collect();
        store.put(changed)?;
        self.apply(store);
        Ok(given)
    }

    /// Takes up changes that were made elsewhere, as far as they are newer.
    pub(super) fn take(&self, store: &mut Store, given: Vec<Setting>) -> Result<(), String> {
        let configured: BTreeMap<TargetName, Option<KeyFingerprint>> = self
            .sites()
            .filter_map(|site| Some((site.of.clone(), KeyFingerprint::of(site.http()?.1.configured.as_ref()))))
            .collect();
        let mut newer = Vec::new();
        for Setting { name, version, body } in given {
            let unreadable = |_: serde_json::Error| "a newer build has set it: upgrade this node".to_owned();
            let of: TargetName = serde_json::from_str(&name).map_err(unreadable)?;
            if store.entries().get(&of).is_some_and(|entry| entry.version >= version) {
                continue;
            }
            let change: Change = serde_json::from_slice(&body).map_err(unreadable)?;
            tracing::info!(pool = %of.pool, provider = %of.target, by = %change.by, node = version.node, "another node has a new key for this target");
            let replaced = configured.get(&of).cloned().flatten();
            newer.push((of, Entry { version, change, replaced, is_overruled: false }));
        }
        store.put(newer).map_err(|error| format!("it cannot write the key down: {error}"))?;
        self.apply(store);
        Ok(())
    }
}

/// All targets of some pools.
pub(super) fn sites_of(pools: &[Arc<Pool>]) -> Vec<HttpTarget> {
    let of_pool = |pool: &Arc<Pool>| {
        let site = |target: &Arc<Target>| HttpTarget {
            of: TargetName { pool: pool.label.to_string(), target: target.name.to_string() },
            target: target.clone(),
        };
        pool.targets.iter().map(site).collect::<Vec<_>>()
    };
    pools.iter().flat_map(of_pool).collect()
}

/// The name of a target between nodes.
pub(super) fn name(of: &TargetName) -> String {
    serde_json::to_string(of).expect("two texts are JSON")
}

pub(super) fn setting(of: &TargetName, entry: &Entry) -> Setting {
    let body = serde_json::to_vec(&entry.change).expect("texts and numbers are JSON");
    Setting { name: name(of), version: entry.version, body }
}

pub(super) fn known(store: &Store) -> Vec<KnownSetting> {
    let known = |(of, entry): (&TargetName, &Entry)| KnownSetting {
        name: name(of),
        version: entry.version,
        is_overruled: entry.is_overruled,
    };
    store.entries().iter().map(known).collect()
}
