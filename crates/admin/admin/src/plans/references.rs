//! Finds the keys, users and teams that an entry refers to, and translates between their names and IDs.

use super::entries::{Section, Settings};
use admin_api::JsonObject;
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};

/// The sections whose entries have IDs.
pub(super) const TENANT_SECTIONS: [Section; 3] = [Section::Teams, Section::Users, Section::Keys];

/// The other sections whose entries can refer to keys, users, teams and models.
pub(super) const REFERRING_SECTIONS: [Section; 6] = [
    Section::Reservations,
    Section::Schedules,
    Section::AlertRules,
    Section::McpServers,
    Section::Guardrails,
    Section::GuardrailSettings,
];

/// The names and IDs of keys, users and teams, and the names of profiles.
#[derive(Debug, Default)]
pub(super) struct Directory {
    /// The name of each object, by its name, its ID and its email address.
    names: HashMap<(Section, String), String>,
    ids: HashMap<(Section, String), [u8; 16]>,
    ambiguous_models: BTreeSet<String>,
}

impl Directory {
    pub(super) fn new(settings: &Settings) -> Self {
        let mut directory = Self { ambiguous_models: settings.ambiguous_models.clone(), ..Self::default() };
        for section in TENANT_SECTIONS.into_iter().chain([Section::Profiles]) {
            for (name, entry) in settings.entries(section) {
                directory.add(section, name, entry.id);
                directory.add_email(section, name, &entry.fields);
            }
        }
        directory
    }

    /// Adds an object. `id` is `None` if the object has yet to be created.
    pub(super) fn add(&mut self, section: Section, name: &str, id: Option<[u8; 16]>) {
        self.names.insert((section, name.to_owned()), name.to_owned());
        if let Some(id) = id {
            self.names.insert((section, hex::encode(id)), name.to_owned());
            self.ids.insert((section, name.to_owned()), id);
        }
    }

    /// Adds the objects of `settings`, including those that have yet to be created.
    pub(super) fn with_ids(mut self, settings: &Settings) -> Self {
        for section in TENANT_SECTIONS {
            settings.entries(section).for_each(|(name, entry)| self.add(section, name, entry.id));
        }
        self
    }

    /// Lets `alias` refer to the object `name`, unless it already identifies an object.
    pub(super) fn add_alias(&mut self, section: Section, name: &str, alias: &str) {
        self.names.entry((section, alias.to_owned())).or_insert_with(|| name.to_owned());
    }

    /// Adds the email address in an object's settings, unless it already identifies an object.
    pub(super) fn add_email(&mut self, section: Section, name: &str, fields: &JsonObject) {
        if let Some(email) = fields.get("email").and_then(Value::as_str) {
            self.add_alias(section, name, email);
        }
    }

    /// Returns the name of the object whose name, ID or email address is `reference`.
    pub(super) fn name(&self, section: Section, reference: &str) -> Option<&String> {
        self.names.get(&(section, reference.to_owned()))
    }

    pub(super) fn id(&self, section: Section, name: &str) -> Option<[u8; 16]> {
        self.ids.get(&(section, name.to_owned())).copied()
    }

    /// Replaces the references in an entry with names. Removes and returns the references to unknown objects.
    pub(super) fn use_names(&self, section: Section, fields: &mut JsonObject) -> Vec<(Section, String)> {
        let mut unknown = Vec::new();
        rewrite(section, fields, &self.ambiguous_models, &mut |target, reference| {
            let name = self.name(target, reference).cloned();
            unknown.extend(name.is_none().then(|| (target, reference.to_owned())));
            name
        });
        unknown
    }

    /// Replaces the names of existing objects in an entry with their IDs.
    pub(super) fn use_ids(&self, section: Section, fields: &mut JsonObject) {
        rewrite(section, fields, &self.ambiguous_models, &mut |target, name| {
            Some(self.id(target, name).map_or(name.to_owned(), hex::encode))
        });
    }
}

/// The section and name of a key, user or team, followed by the section and name of an entry that refers to it.
pub(super) type Reference<'a> = ((Section, String), (Section, &'a str));

/// Returns the references of all entries in [`REFERRING_SECTIONS`].
pub(super) fn referrers(settings: &Settings) -> BTreeSet<Reference<'_>> {
    let mut all = BTreeSet::new();
    for section in REFERRING_SECTIONS {
        for (name, entry) in settings.entries(section) {
            rewrite(section, &mut entry.fields.clone(), &settings.ambiguous_models, &mut |target, reference| {
                all.insert(((target, reference.to_owned()), (section, name.as_str())));
                None
            });
        }
    }
    all
}

type Rewrite<'a> = dyn FnMut(Section, &str) -> Option<String> + 'a;

/// Replaces each reference in an entry with the result of `replace`. If that is `None`, removes the setting or list
/// item that contains the reference. In a schedule, a name in `models` is not a reference.
fn rewrite(section: Section, fields: &mut JsonObject, models: &BTreeSet<String>, replace: &mut Rewrite<'_>) {
    match section {
        Section::Teams | Section::Users | Section::Keys => {
            for (field, target) in [("parent", Section::Teams), ("team", Section::Teams), ("user", Section::Users)] {
                if !rewrite_text(fields.get_mut(field), |name| replace(target, name)) {
                    fields.remove(field);
                }
            }
        }
        Section::Reservations => retain_items(fields, "teams", |item| {
            rewrite_text(item.get_mut("team"), |name| replace(Section::Teams, name.trim_start_matches("team:")))
        }),
        Section::Schedules => {
            retain_items(fields, "set", |item| {
                item["of"].as_str().is_some_and(|name| models.contains(name))
                    || rewrite_text(item.get_mut("of"), |scope| rewrite_scope(scope, replace))
            });
        }
        Section::AlertRules => {
            // Without its team, the rule would send the alerts of all teams.
            if !rewrite_text(fields.get_mut("team"), |name| replace(Section::Teams, name)) {
                fields.clear();
            }
        }
        Section::AlertDestinations => {}
        Section::McpServers => rewrite_keys(fields, "grants", |subject| match subject.strip_prefix("profile:") {
            Some(name) => Some(format!("profile:{}", replace(Section::Profiles, name)?)),
            None => rewrite_scope(subject, replace),
        }),
        Section::Guardrails => {
            for field in ["modes", "allow_for"] {
                rewrite_keys(fields, field, |scope| rewrite_scope(scope, replace));
            }
        }
        Section::GuardrailSettings => {
            retain_items(fields, "coding_agents", |item| rewrite_text(Some(item), |text| rewrite_scope(text, replace)));
        }
        Section::Profiles | Section::ModelLimits | Section::Prices | Section::BuiltinPrices => {}
    }
    // These lists are sets, so their order must not depend on IDs.
    let set = match section {
        Section::Reservations => fields.get_mut("teams"),
        Section::GuardrailSettings => fields.get_mut("coding_agents"),
        _ => None,
    };
    if let Some(Value::Array(items)) = set {
        items.sort_by_cached_key(Value::to_string);
        items.dedup();
    }
}

/// Rewrites a non-empty string. Returns `false` if it must be removed.
fn rewrite_text(value: Option<&mut Value>, replace: impl FnOnce(&str) -> Option<String>) -> bool {
    match value {
        Some(Value::String(text)) if !text.is_empty() => replace(text).map(|new| *text = new).is_some(),
        _ => true,
    }
}

/// Rewrites a scope such as `team:search`. Other scopes, such as `model:chat`, stay unchanged.
fn rewrite_scope(scope: &str, replace: &mut Rewrite<'_>) -> Option<String> {
    let (kind, reference) = scope.split_once(':').unwrap_or_default();
    match TENANT_SECTIONS.into_iter().find(|section| section.tenant_kind() == Some(kind)) {
        Some(section) => Some(format!("{kind}:{}", replace(section, reference)?)),
        None => Some(scope.to_owned()),
    }
}

/// Rewrites the keys of the table `field`. Removes the entries for which `replace` returns `None`.
fn rewrite_keys(fields: &mut JsonObject, field: &str, mut replace: impl FnMut(&str) -> Option<String>) {
    let Some(Value::Object(table)) = fields.get_mut(field) else { return };
    let old = std::mem::take(table).into_iter();
    table.extend(old.filter_map(|(key, value)| Some((replace(&key)?, value))));
    if table.is_empty() {
        fields.remove(field);
    }
}

fn retain_items(fields: &mut JsonObject, field: &str, keep: impl FnMut(&mut Value) -> bool) {
    if let Some(Value::Array(items)) = fields.get_mut(field) {
        items.retain_mut(keep);
        if items.is_empty() {
            fields.remove(field);
        }
    }
}

/// Returns the profiles, teams and users that a team, user or key needs.
pub(super) fn dependencies(fields: &JsonObject) -> impl Iterator<Item = (Section, &str)> {
    [
        ("profile", Section::Profiles),
        ("member_profile", Section::Profiles),
        ("people_profile", Section::Profiles),
        ("parent", Section::Teams),
        ("team", Section::Teams),
        ("user", Section::Users),
    ]
    .into_iter()
    .filter_map(|(field, section)| Some((section, fields.get(field)?.as_str()?)))
}
