//! The table of all pools, which resolves requested model names: aliases first, then exact names, then the longest
//! wildcard.
//!
//! The table is built from the node's configuration file and the models added at runtime, and is rebuilt when either
//! changes. Unchanged pools keep their state.

use super::{ConversationAccounts, Pool, ResolvedModel, Target, TargetLocation};
use crate::routing::cloud::CloudIdentities;
use gateway_config::{AddedModels, Config, HeaderPattern, ModelPattern, Problem};
use parking_lot::{Mutex, RwLock};
use reqwest::Url;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use store::tool_limits::{MCP_PREFIX, is_mcp_name};
use tokio::sync::watch;

/// The maximum length of a model name. A name that matches a wildcard is stored in every usage record, so it must be
/// bounded.
const NAME_BYTES_MAX: usize = 256;

/// An error for a pool whose configuration cannot be served.
#[derive(Debug, thiserror::Error)]
#[error("provider.local.\"{pool}\": {problem}")]
pub struct BadPool {
    pool: String,
    /// A description of the invalid setting. It does not include the pool's name.
    pub problem: String,
}

/// All pools of this gateway.
#[derive(Debug)]
pub struct Pools {
    /// The current lookup table, which is always replaced as a whole.
    table: RwLock<Arc<Table>>,
    configured: Mutex<Arc<ServedConfig>>,
    /// Serializes changes. A change can wait for secret commands and the disk, so readers never take this lock.
    change_lock: Mutex<()>,
    /// A counter that increases whenever the pools change, so that subscribers are notified.
    changes: watch::Sender<u64>,
}

/// The configuration that is in effect on a node, together with its two sources: the configuration file and the models
/// that were added at runtime.
#[derive(Clone, Debug, Default)]
pub struct ServedConfig {
    /// The node's configuration file.
    pub file: Config,
    /// The models that were added at runtime.
    pub added: AddedModels,
    /// The configuration that is in effect, which is the configuration file merged with the models that were added at
    /// runtime.
    pub served: Config,
    /// The problems that prevent this node from serving some of the added models.
    pub problems: Vec<Problem>,
}

/// A map from each alias to the model that it refers to.
type Aliases = HashMap<Arc<str>, Arc<str>>;

#[derive(Debug, Default)]
struct Table {
    exact: HashMap<Arc<str>, Arc<Pool>>,
    /// The pools whose name is a wildcard pattern, longest pattern first.
    wildcards: Vec<Arc<Pool>>,
    aliases: Arc<Aliases>,
    aliases_by_model: HashMap<Arc<str>, Vec<Arc<str>>>,
    client_headers: Arc<[HeaderPattern]>,
    accounts: Arc<ConversationAccounts>,
    identities: Arc<CloudIdentities>,
}

impl Pools {
    /// Builds the pools of a configuration file.
    pub fn new(config: &Config) -> Result<Self, BadPool> {
        let (table, bad) = Table::build(config, (&Config::default(), &Table::default()));
        if let Some(bad) = bad.into_iter().next() {
            return Err(bad);
        }
        let configured = ServedConfig { file: config.clone(), served: config.clone(), ..ServedConfig::default() };
        let table = RwLock::new(Arc::new(table));
        let configured = Mutex::new(Arc::new(configured));
        Ok(Self { table, configured, change_lock: Mutex::default(), changes: watch::Sender::new(0) })
    }

    /// Returns the configuration that is in effect, together with the file configuration and the runtime-added models
    /// from which it was merged.
    pub fn served_config(&self) -> Arc<ServedConfig> {
        self.configured.lock().clone()
    }

    /// Returns a receiver that is notified of each change.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Applies `change` to the file configuration and the added models, and serves the result to future requests.
    ///
    /// `prepare` receives the new pools before they serve any request. Pools that cannot be served are omitted and
    /// listed in the result's problems.
    pub fn update_config(
        &self,
        change: impl FnOnce(&mut Config, &mut AddedModels),
        prepare: impl FnOnce(&Config, &[Arc<Pool>]),
    ) -> Arc<ServedConfig> {
        let _only_change = self.change_lock.lock();
        let configured = self.served_config();
        let mut file = configured.file.clone();
        let mut added = configured.added.clone();
        change(&mut file, &mut added);
        let (served, mut problems) = file.with_added_models(&added);
        let before = self.table();
        let (table, bad) = Table::build(&served, (&configured.served, &before));
        problems.extend(bad.into_iter().map(|BadPool { pool, problem }| Problem::new(pool, problem)));
        for problem in problems.iter().filter(|problem| !configured.problems.contains(problem)) {
            tracing::error!(%problem, "this node cannot serve a model that was added at runtime");
        }
        prepare(&served, &table.all().cloned().collect::<Vec<_>>());
        let mut current = self.configured.lock();
        *self.table.write() = Arc::new(table);
        *current = Arc::new(ServedConfig { file, added, served, problems });
        self.changes.send_modify(|version| *version += 1);
        current.clone()
    }

    /// Builds the pool named `label` from the configuration `served` without putting it into service. Returns `None` if
    /// that configuration has no such pool.
    pub fn build(&self, served: &Config, label: &str) -> Result<Option<Arc<Pool>>, BadPool> {
        let mut only = served.clone();
        only.provider.local.pools.retain(|name, _| name == label);
        let (table, bad) = Table::build(&only, (&self.served_config().served, &self.table()));
        match bad.into_iter().next() {
            Some(bad) => Err(bad),
            None => Ok(table.all().next().cloned()),
        }
    }

    /// Returns a copy of the pool's only target with the given `name` and base URL, for testing one of the pool's
    /// replicas. Returns `None` if the pool is no longer configured or the copy cannot be built.
    pub fn target_at(&self, pool: &Pool, name: String, base: &Url) -> Option<Target> {
        let written = self.served_config().served.provider.local.pools.get(&*pool.label)?.targets(&pool.label).pop()?;
        let target = gateway_config::Target { name, base_url: base.to_string(), ..written };
        let target = Target::new(&pool.label, &target, true, None).ok()?;
        if let (
            TargetLocation::Http { credentials, .. },
            TargetLocation::Http { credentials: target_credentials, .. },
        ) = (&target.address, &pool.first_target().address)
        {
            credentials.set(target_credentials.active());
        }
        Some(target)
    }

    fn table(&self) -> Arc<Table> {
        self.table.read().clone()
    }

    /// Resolves a requested model name to its pool, using aliases, exact names and then wildcard patterns. Returns
    /// `None` if no pool matches or the name is invalid.
    pub fn find(&self, model: &str) -> Option<ResolvedModel> {
        // A name can become part of an upstream path. Control characters could also manipulate the terminal of a user
        // who lists the names.
        if model.len() > NAME_BYTES_MAX || model.contains("..") || model.chars().any(char::is_control) {
            return None;
        }
        let table = self.table();
        let alias = table.aliases.get(model);
        let name = alias.map_or(model, AsRef::as_ref);
        // A wildcard model must not serve a name under which tool calls are recorded.
        if is_mcp_name(name) {
            return None;
        }
        if let Some(pool) = table.exact.get(name) {
            return Some(ResolvedModel { model: pool.label.clone(), pool: pool.clone(), via_alias: alias.is_some() });
        }
        let pool = table.wildcards.iter().find(|pool| ModelPattern::new(&pool.label).matches(name))?;
        Some(ResolvedModel {
            model: alias.cloned().unwrap_or_else(|| model.into()),
            pool: pool.clone(),
            via_alias: alias.is_some(),
        })
    }

    /// Returns the model that is configured to take over prompts that are too long for the model `found`. Returns
    /// `None` unless its context window is strictly larger, which prevents cycles of such fallbacks.
    pub fn larger_context_model(&self, found: &ResolvedModel) -> Option<ResolvedModel> {
        let larger = self.find(found.pool.larger_model.as_deref()?)?;
        let bound = |pool: &Pool| pool.context_max.unwrap_or(u64::MAX);
        (bound(&larger.pool) > bound(&found.pool)).then_some(ResolvedModel { via_alias: false, ..larger })
    }

    /// Looks up the latest version of `target`, which was chosen earlier for the model `found`, in case the
    /// configuration has changed since. Returns `None` if the target was removed, or now has a different base URL or
    /// upstream model.
    pub fn current_target(&self, found: &ResolvedModel, target: &Target) -> Option<Arc<Target>> {
        let pool = self.get(&found.pool.label).or_else(|| Some(self.find(&found.model)?.pool))?;
        let is_same = |current: &&Arc<Target>| {
            current.name == target.name
                && current.base() == target.base()
                && current.upstream_model(&found.model) == target.upstream_model(&found.model)
        };
        pool.targets.iter().find(is_same).filter(|_| pool.label == found.pool.label).cloned()
    }

    /// Returns all current pools, with exact names before wildcards.
    pub fn all(&self) -> Vec<Arc<Pool>> {
        self.table().all().cloned().collect()
    }

    /// Returns the pool that has exactly the name `label`.
    pub fn get(&self, label: &str) -> Option<Arc<Pool>> {
        self.table().exact.get(label).cloned()
    }

    /// Returns all aliases and the models that they refer to.
    pub fn aliases(&self) -> Arc<Aliases> {
        self.table().aliases.clone()
    }

    /// Returns whether `model` has an alias that satisfies `is_wanted`.
    pub(super) fn has_alias(&self, model: &str, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.table().aliases_by_model.get(model).is_some_and(|aliases| aliases.iter().any(|alias| is_wanted(alias)))
    }

    /// Returns the patterns of the extra client headers that at least one target is configured to forward upstream.
    /// Headers that are standard for an API format are not included.
    pub fn client_headers(&self) -> Arc<[HeaderPattern]> {
        self.table().client_headers.clone()
    }
}

impl Table {
    /// Builds the lookup table for `config`, and returns it with an error for each pool that cannot be served. `before`
    /// is the previous configuration and its table, from which unchanged pools and targets are reused with all of their
    /// runtime state.
    fn build(config: &Config, before: (&Config, &Self)) -> (Self, Vec<BadPool>) {
        let accounts = before.1.accounts.clone();
        let aliases = config.aliases.iter().map(|(alias, model)| (alias.as_str().into(), model.as_str().into()));
        let mut table = Self { aliases: Arc::new(aliases.collect()), accounts: accounts.clone(), ..Self::default() };
        for (alias, model) in table.aliases.iter() {
            table.aliases_by_model.entry(model.clone()).or_default().push(alias.clone());
        }
        table.identities = before.1.identities.clone();
        let mut bad = Vec::new();
        let mut client_headers = Vec::new();
        let patterns: HashMap<&str, &Arc<Pool>> = before.1.wildcards.iter().map(|pool| (&*pool.label, pool)).collect();
        for (label, configured_as) in config.pools() {
            let known = before.0.provider.local.pools.get(label);
            let known = known.zip(before.1.exact.get(label).or_else(|| patterns.get(label).copied()));
            let built = match known {
                _ if is_mcp_name(label) => {
                    Err(format!("names that start with `{MCP_PREFIX}` are reserved for MCP servers. Rename the model"))
                }
                Some((same, pool)) if same == configured_as => Ok(pool.clone()),
                _ => {
                    let silence = Duration::from_millis(config.circuit.silent_ms);
                    let settings = (config.upstream.retry_budget_percent, silence);
                    let known = |target: &_| reusable_target(label, configured_as, target, known?);
                    let identity = |target: &_| before.1.identities.for_target(target, config);
                    Pool::new(label, configured_as, settings, accounts.clone(), known, identity).map(Arc::new)
                }
            };
            let pool = match built {
                Ok(pool) => pool,
                Err(problem) => {
                    bad.push(BadPool { pool: label.to_owned(), problem });
                    continue;
                }
            };
            for pattern in pool.targets.iter().flat_map(|target| &target.client_headers) {
                if !client_headers.contains(pattern) {
                    client_headers.push(pattern.clone());
                }
            }
            match label.contains('*') {
                true => table.wildcards.push(pool),
                false => _ = table.exact.insert(pool.label.clone(), pool),
            }
        }
        table.client_headers = client_headers.into();
        table.wildcards.sort_by_key(|pool| std::cmp::Reverse(pool.label.len()));
        (table, bad)
    }

    fn all(&self) -> impl Iterator<Item = &Arc<Pool>> {
        self.exact.values().chain(&self.wildcards)
    }
}

/// Returns the existing target, with its runtime state, to reuse when a pool is rebuilt. Returns `None` if the target's
/// configuration `configured_as` is new or has changed. `before` is the pool's previous configuration, and `built` is
/// the pool that was built from it.
fn reusable_target(
    label: &str,
    pool: &gateway_config::Pool,
    configured_as: &gateway_config::Target,
    (before, built): (&gateway_config::Pool, &Arc<Pool>),
) -> Option<Arc<Target>> {
    if pool.targets.is_empty() != before.targets.is_empty() {
        return None;
    }
    let place = before.targets(label).iter().position(|target| target == configured_as)?;
    built.targets.get(place).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use gateway_config::AddedModel;
    use serde_json::json;

    fn pools(labels: &[&str], aliases: &[(&str, &str)]) -> Pools {
        let mut config = Config::default();
        for label in labels {
            let pool =
                gateway_config::Pool { dialect: gateway_config::Dialect::Loopback, ..gateway_config::Pool::default() };
            config.provider.local.pools.insert((*label).to_owned(), pool);
        }
        config.aliases.extend(aliases.iter().map(|(alias, model)| ((*alias).to_owned(), (*model).to_owned())));
        Pools::new(&config).unwrap()
    }

    #[test]
    fn an_exact_name_wins_then_the_longest_pattern() {
        let pools = pools(&["gpt-4", "gpt-*", "gpt-4*", "*"], &[("best", "gpt-4o"), ("four", "gpt-4")]);
        for (asked, label, model) in [
            ("gpt-4", "gpt-4", "gpt-4"),
            ("gpt-4o", "gpt-4*", "gpt-4o"),
            ("gpt-3", "gpt-*", "gpt-3"),
            ("llama", "*", "llama"),
            ("best", "gpt-4*", "gpt-4o"),
            ("four", "gpt-4", "gpt-4"),
        ] {
            let found = pools.find(asked).unwrap();
            assert_eq!((&*found.pool.label, &*found.model), (label, model), "{asked}");
        }
    }

    #[test]
    fn an_overlong_name_resolves_to_no_model() {
        let pools = pools(&["*"], &[]);
        assert!(pools.find(&"m".repeat(NAME_BYTES_MAX)).is_some());
        assert!(pools.find(&"m".repeat(NAME_BYTES_MAX + 1)).is_none());
        assert!(pools.find("m\u{1b}[2J").is_none());
    }

    #[test]
    fn a_pattern_does_not_match_with_its_ends_overlapping() {
        let pools = pools(&["ab*ba"], &[]);
        assert!(pools.find("aba").is_none());
        assert!(pools.find("abba").is_some());
    }

    #[test]
    fn unchanged_pools_are_preserved() {
        let mut config = Config::default();
        let target = |name: &str| gateway_config::Target {
            name: name.into(),
            base_url: format!("http://{name}/v1"),
            ..gateway_config::Target::default()
        };
        let pool =
            gateway_config::Pool { targets: vec![target("east"), target("west")], ..gateway_config::Pool::default() };
        config.provider.local.pools.insert("m".into(), pool);
        config
            .provider
            .local
            .pools
            .insert("other".into(), gateway_config::Pool { base_url: "http://o/v1".into(), ..Default::default() });
        let pools = Pools::new(&config).unwrap();
        let m = pools.get("m").unwrap();
        let other = pools.get("other").unwrap();
        let mut seen = 0;
        let fields = json!({ "dialect": "loopback" }).as_object().unwrap().clone();
        let added = AddedModel { over_file: false, fields };
        pools.update_config(|_, all| _ = all.models.insert("new".into(), added), |_, pools| seen = pools.len());
        assert!(Arc::ptr_eq(&pools.get("m").unwrap(), &m) && pools.find("new").is_some());
        assert_eq!(seen, 3, "each is prepared before it serves");

        let without_west = |file: &mut Config, all: &mut AddedModels| {
            file.provider.local.pools.get_mut("m").unwrap().targets.truncate(1);
            all.models.clear();
        };
        pools.update_config(without_west, |_, _| {});
        let now = pools.get("m").unwrap();
        assert!(!Arc::ptr_eq(&now, &m) && Arc::ptr_eq(&now.targets[0], &m.targets[0]) && now.targets.len() == 1);
        assert!(Arc::ptr_eq(&pools.get("other").unwrap(), &other) && pools.find("new").is_none());
    }
}
