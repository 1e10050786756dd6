//! Computes the settings that the cluster has once earlier steps are undone.
//!
//! Keys, users and teams are matched by ID, and only the settings that a step changed are restored. A later rename or
//! suspension therefore stays in effect.

use super::entries::{Section, Settings, Step};
use super::guardrails::{KnownSecrets, check_policy};
use super::references::{Directory, TENANT_SECTIONS, dependencies, referrers};
use super::snapshot::has_effect;
use super::suspensions::{self, is_suspended};
use super::target::Target;
use super::tenants;
use crate::format::join_list;
use admin_api::JsonObject;
use ledger::model::ANCESTORS_MAX;
use std::collections::{BTreeMap, BTreeSet};

struct Reversal<'a> {
    current: &'a Settings,
    directory: Directory,
    target: Target,
    /// The deleted teams and users to create again, by their former ID.
    deleted: BTreeMap<(Section, [u8; 16]), (String, JsonObject)>,
    changed: BTreeSet<(Section, String)>,
}

/// Returns the result of undoing `steps`, which are ordered from newest to oldest and can refer to objects by ID.
pub(super) fn reverse(current: &Settings, steps: &[Step], secrets: &KnownSecrets, is_finalized: bool) -> Target {
    let mut reversal = Reversal {
        current,
        directory: Directory::new(current),
        target: Target { settings: current.clone(), ..Target::default() },
        deleted: BTreeMap::new(),
        changed: BTreeSet::new(),
    };
    for step in steps {
        if step.section.tenant_kind().is_some() {
            reversal.undo_tenant_step(step);
        } else {
            if step.section == Section::Profiles && step.before.is_some() {
                reversal.directory.add(step.section, &step.name, None);
            }
            reversal.target.settings.set(step.section, &step.name, step.before.clone());
            reversal.changed.insert((step.section, step.name.clone()));
        }
    }
    reversal.recreate_deleted();
    reversal.resolve(secrets);
    if !is_finalized {
        reversal.keep_guardrail_policy();
    }
    reversal.keep_referenced();
    reversal.keep_dependencies();
    tenants::drop_profile_limits(current, &mut reversal.target.settings);
    reversal.target
}

fn restore_fields(step: &Step, fields: &mut JsonObject) {
    for field in step.changed_fields() {
        fields.remove(field);
        fields.extend(step.old(field).map(|value| (field.clone(), value.clone())));
    }
}

impl Reversal<'_> {
    fn undo_tenant_step(&mut self, step: &Step) {
        // Without an ID, the step has not created its object.
        let Some(id) = step.id else { return };
        let section = step.section;
        if let Some(name) = self.directory.name(section, &hex::encode(id)) {
            let entries = self.target.settings.entries_mut(section);
            match (&step.before, &step.after, entries.get_mut(name)) {
                // The next apply would create the team or user again, without the later suspension.
                (None, Some(created), Some(entry))
                    if section != Section::Keys && is_suspended(&entry.fields) && !is_suspended(created) =>
                {
                    let kind = section.tenant_kind().unwrap_or_default();
                    self.target
                        .notes
                        .push(format!("The {kind} \"{name}\" is not deleted, because it is now suspended."));
                }
                (None, ..) => {
                    let removed = entries.remove(name);
                    // A later suspension may be the response to a leak, so such a key is not imported again.
                    let was_suspended = step.after.as_ref().is_some_and(is_suspended);
                    let is_import = removed
                        .is_some_and(|entry| entry.source.is_some() && (was_suspended || !is_suspended(&entry.fields)));
                    self.target.undone_imports.extend(is_import.then_some(id));
                }
                (Some(_), Some(_), Some(entry)) => {
                    restore_fields(step, &mut entry.fields);
                    if let Some(source) = &step.replaced_source {
                        entry.source = Some(source.clone()).filter(|source| !source.origin.is_empty());
                    }
                }
                _ => {}
            }
            self.changed.insert((section, name.clone()));
            return;
        }
        match (&step.before, &step.after, self.deleted.get_mut(&(section, id))) {
            (None, ..) => _ = self.deleted.remove(&(section, id)),
            (Some(before), None, _) => _ = self.deleted.insert((section, id), (step.name.clone(), before.clone())),
            (Some(_), Some(_), Some((_, fields))) => {
                let suspension = fields.remove_entry(suspensions::FIELD);
                restore_fields(step, fields);
                fields.extend(suspension);
            }
            // Something other than a plan has deleted the object since.
            (Some(_), Some(_), None) => {}
        }
    }

    fn recreate_deleted(&mut self) {
        for ((section, id), (name, fields)) in std::mem::take(&mut self.deleted) {
            if section == Section::Keys {
                self.target.notes.push(format!("API key \"{name}\" stays revoked. Create a new key if you need one."));
                continue;
            }
            self.directory.add(section, &name, Some(id));
            self.target.recreated.push(((section, name.clone()), id));
            if self.target.settings.get(section, &name).is_none() {
                self.target.settings.set(section, &name, Some(fields));
                self.changed.insert((section, name));
            }
        }
    }

    /// Replaces the IDs and digests in the restored entries.
    fn resolve(&mut self, secrets: &KnownSecrets) {
        for (section, name) in &self.changed {
            let Some(mut fields) = self.target.settings.fields(*section, name).cloned() else { continue };
            let current = self.current.fields(*section, name);
            if *section == Section::Guardrails && !secrets.restore(&mut fields) {
                self.target.notes.push(format!(
                    "Guardrail \"{name}\" cannot be restored, because its earlier word list or URL secret is no \
                     longer stored. Configure it again with `gateway guardrail set`."
                ));
                self.target.settings.set(*section, name, current.cloned());
                continue;
            }
            let unknown = self.directory.use_names(*section, &mut fields);
            for kind in unknown.iter().map(|(target, _)| target.tenant_kind().unwrap_or("profile")) {
                // Removing the team or user of a key, or the parent of a team, would lift their limits.
                let field = if *section == Section::Teams { "parent" } else { kind };
                let kept = current.and_then(|current| current.get(field)).filter(|_| section.tenant_kind().is_some());
                fields.extend(kept.map(|value| (field.to_owned(), value.clone())));
                self.target.notes.push(format!(
                    "The reference from \"{name}\" in section `{}` to a deleted {kind} cannot be restored.",
                    section.name()
                ));
            }
            let is_kept = unknown.is_empty() || section.tenant_kind().is_some() || has_effect(*section, &fields);
            self.target.settings.set(*section, name, is_kept.then_some(fields));
        }
    }

    /// Keeps the policy for content that cannot be scanned if a guardrail is still enforced, as 0.3.0 requires.
    fn keep_guardrail_policy(&mut self) {
        let section = Section::GuardrailSettings;
        let policy = self.current.fields(section, "all").and_then(|fields| fields.get("unreadable"));
        let Some(policy) = policy.filter(|_| check_policy(&self.target.settings).is_err()) else { return };
        let shared = self.target.settings.entries_mut(section).entry("all".to_owned()).or_default();
        shared.fields.insert("unreadable".to_owned(), policy.clone());
        self.target.notes.push("The guardrail setting `unreadable` is kept, because a guardrail is enforced.".into());
    }

    /// Keeps the keys, users and teams that the steps created and that other settings now refer to. Deleting such an
    /// object would also delete those settings.
    fn keep_referenced(&mut self) {
        let mut needed = BTreeMap::<(Section, String), Vec<String>>::new();
        for ((target, name), (section, entry)) in referrers(&self.target.settings) {
            if self.target.settings.get(target, &name).is_none() {
                needed.entry((target, name)).or_default().push(format!("\"{entry}\" in section `{}`", section.name()));
            }
        }
        for ((target, name), entries) in needed {
            let Some(entry) = self.current.get(target, &name) else { continue };
            let kind = target.tenant_kind().unwrap_or("profile");
            let entries = join_list(&entries, entries.len());
            self.target.notes.push(format!("The {kind} \"{name}\" is not deleted, because it is used by {entries}."));
            self.target.settings.entries_mut(target).insert(name, entry.clone());
        }
    }

    /// Keeps the users, teams and profiles that the steps created and that other objects have started to use.
    fn keep_dependencies(&mut self) {
        // Each kept team can need one more ancestor.
        for section in TENANT_SECTIONS.into_iter().rev().chain([Section::Teams; ANCESTORS_MAX]) {
            let settings = &self.target.settings;
            let needed = settings.entries(section).flat_map(|(_, entry)| {
                dependencies(&entry.fields).filter(|(target, _)| !entry.is_automatic || *target == Section::Profiles)
            });
            let missing = needed.filter(|(target, name)| settings.get(*target, name).is_none());
            let missing: BTreeSet<(Section, String)> =
                missing.map(|(target, name)| (target, name.to_owned())).collect();
            for (target, name) in missing {
                let Some(entry) = self.current.get(target, &name) else { continue };
                let kind = target.tenant_kind().unwrap_or("profile");
                self.target.notes.push(format!("The {kind} \"{name}\" is not deleted, because it is now in use."));
                self.target.settings.entries_mut(target).insert(name, entry.clone());
            }
        }
    }
}
