//! Cluster-wide operations on response caches. After a change, each node reloads the cache settings and removes its
//! cached responses. Nodes also report the size of their caches.

use crate::peers::{self, CacheSizesCall, InvalidateCacheCall};
use engine::App;
use engine::cache_settings::SETTINGS_TTL;
use ledger::model::{Scope, ScopeKind};
use raft::Leader;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum time that another node can take to respond. The measured network round-trip time to that node is added.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of cached responses and their size in bytes, by hexadecimal cache ID.
pub(crate) type CacheSizes = BTreeMap<String, (u64, u64)>;

/// Notifies all nodes that a cache has changed, and waits until no node can serve its old responses.
///
/// If a node does not confirm the change, this waits until that node's copy of the cache settings has expired.
pub(crate) async fn broadcast_change(app: &App, leader: &Leader, scope: Scope) {
    let changed_at = Instant::now();
    let call = InvalidateCacheCall { id: scope.id };
    let (local, others) = tokio::join!(apply_change(app, scope), peers::query_all(leader, call, PEER_TIMEOUT));
    if !local || others.iter().any(|(_, has_read)| *has_read != Some(true)) {
        tokio::time::sleep_until(changed_at + SETTINGS_TTL).await;
    }
}

/// Returns the total cache sizes of all nodes that respond.
pub(crate) async fn cluster_sizes(app: &App, leader: &Leader) -> CacheSizes {
    let mut all = local_sizes(app);
    let others = peers::query_all(leader, CacheSizesCall, PEER_TIMEOUT).await;
    for (id, (responses, bytes)) in others.into_iter().filter_map(|(_, sizes)| sizes).flatten() {
        let sum = all.entry(id).or_default();
        *sum = (sum.0 + responses, sum.1 + bytes);
    }
    all
}

/// Applies another node's change to a cache. Returns whether the cache settings were reloaded.
pub(crate) async fn invalidate(app: &App, id: [u8; 16]) -> bool {
    // A cache is identified by its ID alone, so the scope kind does not matter.
    apply_change(app, Scope { kind: ScopeKind::Team, id }).await
}

async fn apply_change(app: &App, scope: Scope) -> bool {
    let has_read = app.cache_settings.reload().await;
    if let Some(store) = app.response_store.store() {
        store.remove_cached(scope).await;
    }
    has_read
}

/// Returns the sizes of this node's caches.
pub(crate) fn local_sizes(app: &App) -> CacheSizes {
    let size_entry = |scope: Scope| Some((hex::encode(scope.id), app.response_store.store()?.cache_size(scope)));
    app.cache_settings.scopes().into_iter().filter_map(size_entry).collect()
}
