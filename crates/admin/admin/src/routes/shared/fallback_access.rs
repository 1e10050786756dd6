//! Names the API keys that can use a model but not its fallback or larger model, when a model list or a model is saved.

use crate::state::Admin;
use engine::routing::destinations::Restrictions;
use engine::routing::{Pools, ResolvedModel};
use ledger::model::TeamId;
use std::sync::Arc;
use store::error::StoreError;
use store::identity::{Caller, ListPage};

/// The maximum number of notes, and of key names in a note.
const LISTED_MAX: usize = 10;

/// A model that takes over the requests of another model, with the keys that cannot use it.
struct Alternative {
    source: ResolvedModel,
    /// The term for the relation between the models.
    kind: &'static str,
    name: Arc<str>,
    destination: ResolvedModel,
    /// Up to one more than [`LISTED_MAX`] key names.
    keys: Vec<Arc<str>>,
}

impl Alternative {
    fn all(pools: &Pools) -> Vec<Self> {
        let mut sources = pools.all();
        sources.sort_by_key(|pool| pool.label.clone());
        let mut all = Vec::new();
        for source in sources.iter().filter_map(|pool| pools.find(&pool.label)) {
            let fallbacks = source.pool.fallback.iter().map(|name| ("fallback", name));
            for (kind, name) in fallbacks.chain(source.pool.larger_model.iter().map(|name| ("larger model", name))) {
                let Some(destination) = pools.find(name) else { continue };
                all.push(Self { source: source.clone(), kind, name: name.clone(), destination, keys: Vec::new() });
            }
        }
        all
    }

    fn is_full(&self) -> bool {
        self.keys.len() > LISTED_MAX
    }

    /// Returns whether `key` can request the source model, which for a pattern includes any name that it matches.
    fn is_requested_by(&self, pools: &Pools, key: &Caller, restrictions: &Restrictions<'_>) -> bool {
        let is_allowed = |found: &ResolvedModel| restrictions.check_lists(pools, found).is_ok();
        let mut listed = key.model_lists().flat_map(|list| list.iter()).filter_map(|name| pools.find(name));
        let label = &self.source.pool.label;
        is_allowed(&self.source)
            || label.contains('*') && listed.any(|found| found.pool.label == *label && is_allowed(&found))
    }

    fn note(&self) -> String {
        let Self { source, kind, name, keys, .. } = self;
        let more = if self.is_full() { " and others" } else { "" };
        format!(
            "These API keys can use model \"{}\" but not its {kind} \"{name}\", which their requests will skip: {}{more}. \
             To use the {kind}, a key needs it in its allowed models and its team's regions.",
            source.model,
            keys[..keys.len().min(LISTED_MAX)].join(", "),
        )
    }
}

fn add_key(all: &mut [Alternative], pools: &Pools, key: &Caller) {
    let restrictions = Restrictions::for_caller(key);
    for alternative in all.iter_mut().filter(|alternative| !restrictions.is_empty() && !alternative.is_full()) {
        if restrictions.check_model(pools, &alternative.destination).is_err()
            && alternative.is_requested_by(pools, key, &restrictions)
        {
            alternative.keys.push(key.key_name.clone());
        }
    }
}

fn notes(all: &[Alternative]) -> Vec<String> {
    let mut affected = all.iter().filter(|alternative| !alternative.keys.is_empty());
    let mut notes: Vec<_> = affected.by_ref().take(LISTED_MAX).map(Alternative::note).collect();
    if affected.next().is_some() {
        notes.push("More fallbacks will be skipped. Run `gateway model explain MODEL --key KEY` to see them.".into());
    }
    notes
}

/// Returns a note for each fallback and larger model that `key` cannot use.
pub(crate) fn notes_for_key(admin: &Admin, key: &Caller) -> Vec<String> {
    let pools = &admin.app.pools;
    let mut all = Alternative::all(pools);
    add_key(&mut all, pools, key);
    notes(&all)
}

/// Returns a note for each fallback and larger model that a key of `team` or its subteams cannot use.
pub(crate) async fn notes_for_team(admin: &Admin, team: TeamId) -> Vec<String> {
    let keys = ListPage { team: Some(team), with_subteams: true, ..ListPage::default() };
    search(admin, Alternative::all(&admin.app.pools), keys).await
}

/// Returns a note for each fallback and larger model that any key cannot use. With `model`, it covers only the fallbacks
/// of that model and the uses of that model as a fallback.
pub(crate) async fn notes_for_model(admin: &Admin, model: Option<&str>) -> Vec<String> {
    let mut all = Alternative::all(&admin.app.pools);
    all.retain(|it| {
        model.is_none_or(|model| [&it.source, &it.destination].iter().any(|end| *end.pool.label == *model))
    });
    search(admin, all, ListPage::default()).await
}

async fn search(admin: &Admin, mut all: Vec<Alternative>, keys: ListPage) -> Vec<String> {
    // The change that the notes accompany is already saved, so a failed search must not fail the request.
    match add_keys(admin, &mut all, keys).await {
        Ok(()) => notes(&all),
        Err(_) => vec![
            "Could not check which API keys cannot use a fallback. Run `gateway model explain MODEL --key KEY`.".into(),
        ],
    }
}

async fn add_keys(admin: &Admin, all: &mut [Alternative], mut page: ListPage) -> Result<(), StoreError> {
    let now = base::clock::wall_us();
    while !all.iter().all(Alternative::is_full) {
        let keys = admin.identity.list_keys(false, page.clone()).await?;
        let Some(last) = keys.last() else { break };
        page.after = Some(last.caller.key_id().0);
        for key in keys.iter().filter(|key| !key.is_disabled() && key.expires_at.is_none_or(|at| at > now)) {
            add_key(all, &admin.app.pools, &key.caller);
        }
    }
    Ok(())
}
