//! Reads a settings file for the planner, and records which file owns each entry.
//!
//! A file owns the entries that it has named, until it prunes them or another file names them. Only their owner can
//! prune them, so nothing that people or the directory created is deleted by a file that does not know it.

use super::entries::{Entry, NAME, Place, Section, Settings, label, text};
use super::planner::Document;
use super::prices;
use super::stored_steps::query;
use super::target::Target;
use crate::error::AdminError;
use crate::format::join_list;
use crate::state::Admin;
use admin_api::JsonObject;
use gateway_config::AddedModels;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use store::db::import_baselines::{Baselines, name_digest};
use store::error::StoreError;

/// The row of the baselines that has the owners.
const SOURCE: &str = "config:owners";
const LISTED_MAX: usize = 10;

/// The claims of all files, by `SECTION/ID` for a team, user or key, and by `SECTION/NAME` for any other entry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Ownership(BTreeMap<String, Claim>);

/// The owner of an entry, and the digest of the name that the owner's file gives it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Claim(String, String);

fn subject(section: Section, name: &str, entry: &Entry) -> String {
    format!("{}/{}", section.name(), entry.id.map_or_else(|| name.to_owned(), hex::encode))
}

fn mode_subject(guardrail: &str, scope: &str) -> String {
    format!("modes/{guardrail}/{}", name_digest(scope))
}

fn model_subjects(added: &AddedModels) -> impl Iterator<Item = (String, &String)> {
    let models = added.models.keys().map(|name| (format!("models/{name}"), name));
    models.chain(added.aliases.keys().map(|name| (format!("aliases/{name}"), name)))
}

impl Ownership {
    pub(super) async fn read(admin: &Admin) -> Result<Self, AdminError> {
        let text = query(admin, admin.identity.database().import_baseline(SOURCE)).await?;
        let parsed = text.map(|text| serde_json::from_str(&text)).transpose();
        Ok(parsed.map_err(|_| StoreError::Corrupt("the owners of settings".to_owned()))?.unwrap_or_default())
    }

    /// Returns the row that replaces `earlier`, or no row if nothing has changed.
    pub(super) fn to_baselines(&self, earlier: &Self) -> Baselines {
        (self != earlier).then(|| (SOURCE.to_owned(), Some(json!(self).to_string()))).into_iter().collect()
    }

    /// Moves the claims in the `baselines` that a rollback restores to the new IDs of the objects that it creates again.
    pub(super) fn follow_recreations(baselines: &mut Baselines, target: &Target) {
        let Some(Some(text)) = baselines.get_mut(SOURCE) else { return };
        let Ok(Self(mut claims)) = serde_json::from_str(text) else { return };
        for ((section, name), id) in &target.recreated {
            let claim = claims.remove(&subject(*section, name, &Entry { id: Some(*id), ..Entry::default() }));
            claims.extend(target.settings.get(*section, name).map(|entry| subject(*section, name, entry)).zip(claim));
        }
        *text = json!(claims).to_string();
    }

    /// Returns whether any file owns an entry.
    pub(super) fn is_managed(&self, section: Section, name: &str, entry: &Entry) -> bool {
        self.0.contains_key(&subject(section, name, entry))
    }

    /// Returns the owner, `NAME#NUMBER`, of a document that is applied under `name`. Unrelated files can have the same
    /// name, so a document continues an earlier one only if they share an entry. Also returns a note if it does not.
    pub(super) fn find_owner(&self, name: &str, document: &Document) -> (String, Option<String>) {
        if name.rsplit_once('#').is_some_and(|(_, number)| number.parse::<u32>().is_ok()) {
            return (name.to_owned(), None);
        }
        let models = [("models", &document.models), ("aliases", &document.aliases)];
        let models = models.into_iter().flat_map(|(section, all)| all.keys().map(move |name| (section, name)));
        let entries = document.sections.iter().flat_map(|(section, all)| all.keys().map(|name| (section.name(), name)));
        let listed: BTreeSet<_> = models.chain(entries).map(|(section, name)| (section, name_digest(name))).collect();
        let mut shared = BTreeMap::<&str, usize>::new();
        for (subject, Claim(owner, digest)) in &self.0 {
            if owner.rsplit_once('#').is_some_and(|(base, _)| base == name) {
                let section = subject.split('/').next().unwrap_or_default();
                *shared.entry(owner).or_default() += usize::from(listed.contains(&(section, digest.clone())));
            }
        }
        let others = join_list(&Vec::from_iter(shared.keys().map(|owner| format!("\"{owner}\""))), LISTED_MAX);
        let closest = shared.iter().max_by_key(|(_, count)| **count);
        if let Some((owner, _)) = closest.filter(|(_, count)| **count > 0 || listed.is_empty() && shared.len() == 1) {
            return ((*owner).to_owned(), None);
        }
        let note = (!shared.is_empty()).then(|| {
            format!(
                "This file shares no entry with the earlier files of the same name, {others}, so it does not prune \
                 their entries. If it replaces one of them, set `owner` to that name."
            )
        });
        let mut names = (1..=shared.len() + 1).map(|number| format!("{name}#{number}"));
        (names.find(|owner| !shared.contains_key(owner.as_str())).unwrap_or_default(), note)
    }

    /// Returns the modes of a guardrail that protect a team, key or model, and that no file has named.
    fn foreign_modes(&self, name: &str, fields: &JsonObject) -> JsonObject {
        let mut modes = fields.get("modes").and_then(Value::as_object).cloned().unwrap_or_default();
        modes.retain(|scope, mode| {
            scope != "cluster" && mode != "disabled" && !self.0.contains_key(&mode_subject(name, scope))
        });
        modes
    }

    /// Returns `document` with the guardrail modes that people have set. Fails if it prunes a guardrail that has any.
    pub(super) fn keep_foreign_modes(&self, current: &Settings, document: &Document) -> Result<Document, AdminError> {
        let mut document = document.clone();
        for (name, entry) in current.entries(Section::Guardrails) {
            let mut modes = self.foreign_modes(name, &entry.fields);
            let Some(scope) = modes.keys().next() else { continue };
            if document.deleted.contains(&(Section::Guardrails, name.clone())) {
                let problem = format!(
                    "Guardrail \"{name}\" cannot be pruned, because someone has set it for `{scope}`. Keep it in the \
                     file, or run `gateway guardrail delete`. Nothing was changed."
                );
                return Err(AdminError::invalid("prune", problem));
            }
            let listed = document.sections.get_mut(&Section::Guardrails).and_then(|all| all.get_mut(name));
            if let Some(Value::Object(given)) = listed.map(|fields| fields.entry("modes").or_insert(json!({}))) {
                modes.append(given);
                *given = modes;
            }
        }
        Ok(document)
    }

    /// Finds the objects of `owner` that someone has renamed, and puts their entries under their current name. The
    /// file would otherwise create a second object, and prune the first.
    pub(super) fn follow_renames(&self, owner: &str, current: &Settings, document: &mut Document) {
        for (section, entries) in document.sections.iter_mut().filter(|(section, _)| section.scope_kind().is_some()) {
            let new = entries.keys().filter(|name| current.get(*section, name).is_none());
            let mut new: BTreeMap<String, String> = new.map(|name| (name_digest(name), name.clone())).collect();
            for (name, entry) in current.entries(*section) {
                let claim = self.0.get(&subject(*section, name, entry)).filter(|claim| claim.0 == owner);
                if let Some(given) =
                    claim.filter(|_| !entries.contains_key(name)).and_then(|claim| new.remove(&claim.1))
                {
                    let fields = entries.remove(&given).unwrap_or_default();
                    entries.insert(name.clone(), fields);
                    document.names.insert((*section, name.clone()), given);
                }
            }
        }
    }

    /// Finds the entries of `owner` that `document` omits. Adds them to its deletions if `prune` is true, and otherwise
    /// returns a note about them.
    pub(super) fn find_omitted(
        &self,
        owner: &str,
        (current, added): (&Settings, &AddedModels),
        document: &mut Document,
        prune: bool,
    ) -> Option<String> {
        let is_owned = |subject: String| self.0.get(&subject).is_some_and(|claim| claim.0 == owner);
        let mut omitted = BTreeSet::<Place>::new();
        for section in Section::ALL.into_iter().filter(|section| *section != Section::BuiltinPrices) {
            let is_listed = |name: &str| document.sections.get(&section).is_some_and(|all| all.contains_key(name));
            for (name, entry) in current.entries(section).filter(|(name, _)| !is_listed(name)) {
                let is_kept = entry.is_automatic || prices::is_imported(&entry.fields);
                omitted.extend((!is_kept && is_owned(subject(section, name, entry))).then(|| (section, name.clone())));
            }
        }
        let models = added.models.keys().filter(|name| !document.models.contains_key(*name));
        let models: BTreeSet<String> = models.filter(|name| is_owned(format!("models/{name}"))).cloned().collect();
        let aliases = added.aliases.keys().filter(|name| !document.aliases.contains_key(*name));
        let aliases: BTreeSet<String> = aliases.filter(|name| is_owned(format!("aliases/{name}"))).cloned().collect();
        if prune {
            (document.deleted, document.deleted_models, document.deleted_aliases) = (omitted, models, aliases);
            return None;
        }
        let labels = models.iter().map(|name| format!("model \"{name}\""));
        let labels = labels.chain(aliases.iter().map(|name| format!("alias \"{name}\"")));
        let labels: Vec<String> = labels.chain(omitted.iter().map(label)).collect();
        let list = join_list(&labels, LISTED_MAX);
        (!labels.is_empty())
            .then(|| format!("The file no longer has these entries, and `--prune` deletes them: {list}."))
    }

    /// Returns the claims after `owner` has applied `document`, which leads to `wanted` and `added`. Also returns a note
    /// for each other file that loses entries.
    pub(super) fn after(
        &self,
        owner: &str,
        document: &Document,
        (wanted, added): (&Settings, &AddedModels),
    ) -> (Self, Vec<String>) {
        let mut all: Vec<(String, Option<&str>)> = Vec::new();
        for (subject, name) in model_subjects(added) {
            let is_listed = document.models.contains_key(name) || document.aliases.contains_key(name);
            all.push((subject, is_listed.then_some(name)));
        }
        for section in Section::ALL {
            for (name, entry) in wanted.entries(section) {
                let is_listed = document.sections.get(&section).is_some_and(|all| all.contains_key(name));
                all.push((subject(section, name, entry), is_listed.then(|| text(&entry.fields, NAME).unwrap_or(name))));
            }
        }
        for (name, entry) in wanted.entries(Section::Guardrails) {
            let given = document.sections.get(&Section::Guardrails).and_then(|all| all.get(name)?.get("modes"));
            for scope in entry.fields.get("modes").and_then(Value::as_object).into_iter().flat_map(JsonObject::keys) {
                all.push((mode_subject(name, scope), given.and_then(|given| given.get(scope)).map(|_| "")));
            }
        }
        let mut claims = BTreeMap::new();
        let mut others = BTreeMap::<&str, [usize; 2]>::new();
        for (subject, given) in all {
            let earlier = self.0.get(&subject);
            if let Some(Claim(other, _)) = earlier.filter(|claim| claim.0 != owner) {
                others.entry(other).or_default()[usize::from(given.is_none())] += 1;
            }
            let claim = given.map(|name| Claim(owner.to_owned(), name_digest(name))).or_else(|| earlier.cloned());
            claims.extend(claim.map(|claim| (subject, claim)));
        }
        let notes = others.into_iter().filter(|(_, [taken, _])| *taken > 0).map(|(other, [taken, left])| {
            format!(
                "\"{owner}\" takes over {taken} of the {} entries that \"{other}\" owns. A file prunes only its own \
                 entries. If both are the same configuration, give it one name with `owner = \"{other}\"`.",
                taken + left
            )
        });
        (Self(claims), notes.collect())
    }
}
