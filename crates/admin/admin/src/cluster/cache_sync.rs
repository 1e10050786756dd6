//! Cluster-wide operations on response caches. After a change, each node reloads the cache settings and removes its
//! cached responses. Nodes also report the size of their caches.

use crate::peers::{self, CacheSizesCall, InvalidateCacheCall};
use engine::App;
use engine::storage::cache_settings::SETTINGS_TTL;
use ledger::model::{Scope, ScopeKind};
use raft::Leader;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum time that another node can take to respond to a call about response caches. The measured network
/// round-trip time to that node is added.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Maps the hexadecimal ID of each response cache to `(number of cached responses, total size in bytes)`.
pub(crate) type CacheSizes = BTreeMap<String, (u64, u64)>;

/// Notifies all nodes that the response cache of `scope` has changed, and waits until no node can serve the old
/// responses.
///
/// If a node does not confirm the change, waits for `SETTINGS_TTL`, after which that node's copy of the cache settings
/// has expired.
pub(crate) async fn broadcast_change(app: &App, leader: &Leader, scope: Scope) {
    let changed_at = Instant::now();
    let call = InvalidateCacheCall { id: scope.id };
    let (local, others) = tokio::join!(apply_change(app, scope), peers::query_all(leader, call, PEER_TIMEOUT));
    if !local || others.iter().any(|(_, has_read)| *has_read != Some(true)) {
        tokio::time::sleep_until(changed_at + SETTINGS_TTL).await;
    }
}

/// Returns the size of each response cache, summed over all nodes that respond.
pub(crate) async fn cluster_sizes(app: &App, leader: &Leader) -> CacheSizes {
    let mut all = local_sizes(app);
    let others = peers::query_all(leader, CacheSizesCall, PEER_TIMEOUT).await;
    for (id, (responses, bytes)) in others.into_iter().filter_map(|(_, sizes)| sizes).flatten() {
        let sum = all.entry(id).or_default();
        *sum = (sum.0 + responses, sum.1 + bytes);
    }
    all
}

/// Handles another node's notice that the response cache `id` has changed, by reloading the cache settings and clearing
/// that cache. Returns whether the settings were reloaded.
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

/// Returns the number of entries and the size in bytes of each response cache on this node.
pub(crate) fn local_sizes(app: &App) -> CacheSizes {
    let size_entry = |scope: Scope| Some((hex::encode(scope.id), app.response_store.store()?.cache_size(scope)));
    app.cache_settings.scopes().into_iter().filter_map(size_entry).collect()
}
