//! What the nodes do together for answer caches: each reads their terms anew after a change, removes its answers, and says how many it has.

use crate::peers;
use engine::App;
use engine::caches::BELIEVED;
use ledger::model::{Scope, ScopeKind};
use raft::{Leader, SettingsMessage};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// What other nodes are asked; behind it the id of a cache that has changed, or nothing for what they hold.
pub(crate) const ASKED: &str = "caches/";

/// The maximum time that another node can take to respond. The exchange adds the measured round trip.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Answers and their bytes, by the id of their cache in hexadecimal.
pub(crate) type Held = BTreeMap<String, (u64, u64)>;

/// Returns once no node gives an answer of this cache as it was: one that does not say so has stopped believing its terms by then.
pub(crate) async fn changed(app: &App, leader: &Leader, scope: Scope) {
    let (changed_at, name) = (Instant::now(), format!("{ASKED}{}", hex::encode(scope.id)));
    let (here, others) = tokio::join!(take_up(app, scope), peers::ask::<bool>(leader, &name, ANSWER_WITHIN));
    if !here || others.iter().any(|(_, has_read)| *has_read != Some(true)) {
        tokio::time::sleep_until(changed_at + BELIEVED).await;
    }
}

/// What the nodes that answer hold together.
pub(crate) async fn held(app: &App, leader: &Leader) -> Held {
    let (mut all, others) = (held_here(app), peers::ask::<Held>(leader, ASKED, ANSWER_WITHIN).await);
    for (id, (answers, bytes)) in others.into_iter().filter_map(|(_, held)| held).flatten() {
        let sum = all.entry(id).or_default();
        *sum = (sum.0 + answers, sum.1 + bytes);
    }
    all
}

/// Answers another node.
pub(crate) async fn answer(app: &App, name: &str) -> SettingsMessage {
    let mut id = [0; 16];
    match hex::decode_to_slice(&name[ASKED.len()..], &mut id) {
        // Its id alone names a cache.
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
