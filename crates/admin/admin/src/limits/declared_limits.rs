//! What the configuration says of pools: their limits there, and the longest time of a request. It changes with the models that are served.

use engine::admission::Seed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock};

/// The pools of the configuration, by name. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeedTable(Arc<RwLock<Moment>>);

#[derive(Debug, Default)]
struct Moment {
    seeds: Seeds,
    /// Models that were added once, and are served no more.
    gone: BTreeSet<String>,
    /// The pools that added models declare. All other pools are declared by the file.
    cluster: BTreeMap<String, ClusterEntry>,
}

/// The declaration of a pool by an added model.
#[derive(Clone, Debug)]
pub(crate) struct ClusterEntry {
    /// The limit keys that the model's settings contain.
    pub(crate) keys: BTreeSet<String>,
    /// The file's declaration of the same pool.
    pub(crate) in_file: Option<Seed>,
}

/// Those of a moment.
pub(crate) type Seeds = Arc<BTreeMap<Arc<str>, Seed>>;

impl SeedTable {
    /// All of them.
    pub(crate) fn all(&self) -> Seeds {
        self.0.read().unwrap_or_else(PoisonError::into_inner).seeds.clone()
    }

    /// One of them.
    pub(crate) fn get(&self, name: &str) -> Option<Seed> {
        self.all().get(name).cloned()
    }

    /// Puts others in their place.
    pub(crate) fn put(&self, seeds: impl IntoIterator<Item = Seed>) {
        let seeds = seeds.into_iter().map(|seed| (seed.name.clone(), seed)).collect();
        self.0.write().unwrap_or_else(PoisonError::into_inner).seeds = Arc::new(seeds);
    }

    /// Replaces the pools that added models declare.
    pub(crate) fn put_cluster_entries(&self, entries: BTreeMap<String, ClusterEntry>) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).cluster = entries;
    }

    /// Returns the declaration of a pool by an added model.
    pub(crate) fn cluster_entry(&self, name: &str) -> Option<ClusterEntry> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).cluster.get(name).cloned()
    }

    /// Returns the declaration of a pool by this node's file.
    pub(crate) fn in_file(&self, name: &str) -> Option<Seed> {
        self.cluster_entry(name).map_or_else(|| self.get(name), |entry| entry.in_file)
    }

    /// Notes which models were added once, be they served or not.
    pub(crate) fn knew(&self, models: BTreeSet<String>) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).gone = models;
    }

    /// Whether a pool is what is left of a model that was removed.
    pub(crate) fn is_gone(&self, name: &str) -> bool {
        let now = self.0.read().unwrap_or_else(PoisonError::into_inner);
        !now.seeds.contains_key(name) && now.gone.contains(name.split_once('@').map_or(name, |(model, _)| model))
    }
}
