//! Cluster-wide operations on response caches. After a change, each node reloads the cache settings and removes its
//! cached responses. Nodes also report the size of their caches.

use crate::peers;
use engine::App;
use engine::cache_settings::BELIEVED;
use ledger::model::{Scope, ScopeKind};
use raft::{Leader, SettingsMessage};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The prefix of peer requests about caches. The ID of a changed cache follows the prefix. The bare prefix requests the
/// cache sizes.
pub(crate) const ASKED: &str = "caches/";

/// The maximum time that another node can take to respond. The exchange adds the measured round trip.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The number of cached responses and their size in bytes, by hexadecimal cache ID.
pub(crate) type Held = BTreeMap<String, (u64, u64)>;

/// Notifies all nodes that a cache has changed, and waits until no node can serve its old responses.
///
/// If a node does not confirm the change, this waits until that node's copy of the cache settings has expired.
pub(crate) async fn changed(app: &App, leader: &Leader, scope: Scope) {
    let changed_at = Instant::now();
    let name = format!("{ASKED}{}", hex::encode(scope.id));
    let (here, others) = tokio::join!(take_up(app, scope), peers::ask::<bool>(leader, &name, ANSWER_WITHIN));
    if !here || others.iter().any(|(_, has_read)| *has_read != Some(true)) {
        tokio::time::sleep_until(changed_at + BELIEVED).await;
    }
}

/// Returns the total cache sizes of all nodes that respond.
pub(crate) async fn held(app: &App, leader: &Leader) -> Held {
    let mut all = held_here(app);
    let others = peers::ask::<Held>(leader, ASKED, ANSWER_WITHIN).await;
    for (id, (answers, bytes)) in others.into_iter().filter_map(|(_, held)| held).flatten() {
        let sum = all.entry(id).or_default();
        *sum = (sum.0 + answers, sum.1 + bytes);
    }
    all
}

/// Handles a peer request about caches.
pub(crate) async fn answer(app: &App, name: &str) -> SettingsMessage {
    let mut id = [0; 16];
    match hex::decode_to_slice(&name[ASKED.len()..], &mut id) {
        // A cache is identified by its ID alone, so the scope kind does not matter.
        Ok(()) => peers::answer(name, &take_up(app, Scope { kind: ScopeKind::Team, id }).await),
        Err(_) => peers::answer(name, &held_here(app)),
    }
}

async fn take_up(app: &App, scope: Scope) -> bool {
    let has_read = app.caches.read().await;
    if let Some(store) = app.answers.store() {
        store.remove_cached(scope).await;
    }
    has_read
}

fn held_here(app: &App) -> Held {
    let of = |scope: Scope| Some((hex::encode(scope.id), app.answers.store()?.cached_of(scope)));
    app.caches.scopes().into_iter().filter_map(of).collect()
}
