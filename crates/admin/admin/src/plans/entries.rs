//! The sections and entries of a settings document, and the steps that change them.
//!
//! An entry is a JSON object in normal form: names instead of IDs, and no settings that have their default value. Two
//! entries are therefore equal exactly if they describe the same settings.
//!
//! A team, user or key stays under the name that it has before a plan. If the plan gives it another name, its entry has
//! the field [`NAME`].

use crate::error::AdminError;
use crate::format::ensure_period;
use admin_api::JsonObject;
use gateway_config::Config;
use ledger::model::{Scope, ScopeKind};
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::error::StoreError;
use store::identity::Source;

/// The field that renames a team, user or key.
pub(super) const NAME: &str = "name";

/// The section and the name of an entry.
pub(super) type Place = (Section, String);

/// The entries that cannot be applied, each with the cause.
pub(super) type Rejections = BTreeMap<Place, AdminError>;

/// A section of a settings document other than models and aliases. A section refers only to earlier sections,
/// except that a team refers to its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Section {
    Profiles,
    Teams,
    Users,
    Keys,
    ModelLimits,
    Prices,
    BuiltinPrices,
    Reservations,
    Schedules,
    AlertDestinations,
    AlertRules,
    McpServers,
    Guardrails,
    GuardrailSettings,
}

impl Section {
    pub(super) const ALL: [Self; 14] = [
        Self::Profiles,
        Self::Teams,
        Self::Users,
        Self::Keys,
        Self::ModelLimits,
        Self::Prices,
        Self::BuiltinPrices,
        Self::Reservations,
        Self::Schedules,
        Self::AlertDestinations,
        Self::AlertRules,
        Self::McpServers,
        Self::Guardrails,
        Self::GuardrailSettings,
    ];

    /// Returns the section's name in the document.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Profiles => "profiles",
            Self::Teams => "teams",
            Self::Users => "users",
            Self::Keys => "keys",
            Self::ModelLimits => "model_limits",
            Self::Prices => "prices",
            Self::BuiltinPrices => "builtin_prices",
            Self::Reservations => "reservations",
            Self::Schedules => "time_rules",
            Self::AlertDestinations => "alert_destinations",
            Self::AlertRules => "alert_rules",
            Self::McpServers => "mcp_servers",
            Self::Guardrails => "firewall",
            Self::GuardrailSettings => "firewall_settings",
        }
    }

    /// Returns the type of the section's objects, if they are teams, users or keys.
    pub(super) fn scope_kind(self) -> Option<ScopeKind> {
        match self {
            Self::Teams => Some(ScopeKind::Team),
            Self::Users => Some(ScopeKind::User),
            Self::Keys => Some(ScopeKind::Key),
            _ => None,
        }
    }

    /// Returns `team`, `user` or `key` if the section contains such objects.
    pub(super) fn tenant_kind(self) -> Option<&'static str> {
        self.scope_kind().map(store::format::kind)
    }

    /// Returns the name of the section's entry, if it has only one.
    pub(super) fn only_entry(self) -> Option<&'static str> {
        match self {
            Self::BuiltinPrices => Some("list"),
            Self::GuardrailSettings => Some("all"),
            _ => None,
        }
    }

    /// Returns whether deleting an entry destroys more than its settings, such as a secret or a price history.
    fn loses_data(self) -> bool {
        self.tenant_kind().is_some() || matches!(self, Self::Prices | Self::AlertDestinations | Self::McpServers)
    }
}

/// The settings of one object.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Entry {
    pub(super) fields: JsonObject,
    /// The ID of a key, user or team.
    pub(super) id: Option<[u8; 16]>,
    /// Whether the gateway created the object itself: an end user, or the key of an SSO session. Such an object is
    /// neither exported nor pruned.
    pub(super) is_automatic: bool,
    /// Whether it is a user from SSO or SCIM, a key of such a user, or a key that a member created.
    pub(super) is_personal: bool,
    /// The settings of a user that the directory gave. An entry that omits them leaves them to the directory.
    pub(super) directory_fields: Vec<&'static str>,
    /// The other gateway that the object was imported from.
    pub(super) source: Option<Source>,
}

impl From<JsonObject> for Entry {
    fn from(fields: JsonObject) -> Self {
        Self { fields, ..Self::default() }
    }
}

/// The entries of all sections, by section and name.
#[derive(Clone, Debug, Default)]
pub(super) struct Settings {
    sections: BTreeMap<Section, BTreeMap<String, Entry>>,
    /// The names of the models and targets that a schedule could mistake for a key, user or team, e.g. `team:coder`.
    pub(super) ambiguous_models: BTreeSet<String>,
    /// The names of the users whom the SCIM directory has suspended.
    pub(super) deactivated_users: BTreeSet<String>,
}

impl Settings {
    /// Records the ambiguous names among the models and targets in `served`.
    pub(super) fn add_models(&mut self, served: &Config) {
        for (model, pool) in served.pools().filter(|(model, _)| model.contains(':')) {
            self.ambiguous_models.insert(model.to_owned());
            self.ambiguous_models.extend(pool.targets.iter().map(|target| format!("{model}@{}", target.name)));
        }
    }

    pub(super) fn get(&self, section: Section, name: &str) -> Option<&Entry> {
        self.sections.get(&section)?.get(name)
    }

    pub(super) fn fields(&self, section: Section, name: &str) -> Option<&JsonObject> {
        self.get(section, name).map(|entry| &entry.fields)
    }

    pub(super) fn entries(&self, section: Section) -> impl Iterator<Item = (&String, &Entry)> {
        self.sections.get(&section).into_iter().flatten()
    }

    pub(super) fn entries_mut(&mut self, section: Section) -> &mut BTreeMap<String, Entry> {
        self.sections.entry(section).or_default()
    }

    /// Creates or replaces the settings of an entry, or deletes the entry if `fields` is `None`.
    pub(super) fn set(&mut self, section: Section, name: &str, fields: Option<JsonObject>) {
        let entries = self.entries_mut(section);
        // Outside these sections, an entry without settings is the same as no entry.
        let can_be_empty = section.tenant_kind().is_some() || section == Section::Profiles;
        match fields.filter(|fields| can_be_empty || !fields.is_empty()) {
            Some(fields) => entries.entry(name.to_owned()).or_default().fields = fields,
            None => _ = entries.remove(name),
        }
    }

    /// Gives an ID to each team, user and key that `current` lacks, so that steps can refer to it before it exists.
    pub(super) fn assign_ids(&mut self, current: &Self) -> Result<(), AdminError> {
        for (section, entries) in self.sections.iter_mut().filter(|(section, _)| section.scope_kind().is_some()) {
            for (name, entry) in entries.iter_mut().filter(|(_, entry)| entry.id.is_none()) {
                entry.id = Some(current.get(*section, name).and_then(|entry| entry.id).map_or_else(new_id, Ok)?);
            }
        }
        Ok(())
    }

    /// Returns the steps that turn these settings into `wanted`, in the order in which they must run. `order_teams`
    /// sorts the steps of the teams section.
    pub(super) fn steps_to(&self, wanted: &Self, order_teams: fn(&Self, Vec<Step>) -> Vec<Step>) -> Vec<Step> {
        let mut steps = Vec::new();
        for section in Section::ALL {
            let first = steps.len();
            let new_names = wanted.entries(section).filter_map(|(_, entry)| entry.fields.get(NAME)?.as_str());
            let new_names: BTreeSet<&str> = new_names.collect();
            for (name, entry) in self.entries(section).filter(|(name, _)| wanted.get(section, name).is_none()) {
                // A deletion runs last, so its object gives up a name that an earlier step needs.
                if let Some(id) = entry.id.filter(|_| new_names.contains(name.as_str())) {
                    let mut renamed = entry.clone();
                    let short: String = name.chars().take(40).collect();
                    renamed.fields.insert(NAME.into(), format!("{short} (replaced {})", hex::encode(&id[..4])).into());
                    steps.extend(Step::between(section, name, Some(entry), Some(&renamed)));
                }
                steps.extend(Step::between(section, name, Some(entry), None));
            }
            for (name, entry) in wanted.entries(section) {
                steps.extend(Step::between(section, name, self.get(section, name), Some(entry)));
            }
            // A rename frees a name that a new object can take.
            steps[first..].sort_by_key(|step| step.after.is_some() && step.old(NAME).is_none());
            if section == Section::Teams {
                let teams = steps.split_off(first);
                steps.extend(order_teams(self, teams));
            }
        }
        // An object can be deleted only after everything that uses it.
        steps.sort_by_key(|step| step.runs_last().then_some(std::cmp::Reverse(step.section)));
        steps
    }
}

/// A change to one entry. `before` is `None` if the entry is created, and `after` is `None` if it is deleted.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Step {
    pub(super) section: Section,
    pub(super) name: String,
    /// The ID of the key, user or team. 0.3.0 stored none until the step had created its object.
    pub(super) id: Option<[u8; 16]>,
    pub(super) before: Option<JsonObject>,
    pub(super) after: Option<JsonObject>,
    /// The source that an import replaces in an existing object. Its origin is empty if the object had none.
    pub(super) replaced_source: Option<Source>,
}

impl Step {
    /// Returns the step that turns one entry into another, unless they have the same settings.
    fn between(section: Section, name: &str, old: Option<&Entry>, new: Option<&Entry>) -> Option<Self> {
        if old.map(|old| &old.fields) == new.map(|new| &new.fields) {
            return None;
        }
        let [mut before, mut after] = [old, new].map(|entry| entry.map(|entry| entry.fields.clone()));
        match after.as_mut().filter(|after| after.contains_key(NAME)) {
            Some(after) if after[NAME] == name => _ = after.remove(NAME),
            Some(_) => before.iter_mut().for_each(|before| _ = before.insert(NAME.into(), name.into())),
            None => {}
        }
        let replaced = old.zip(new).filter(|(old, new)| old.source != new.source);
        let replaced_source = replaced.map(|(old, _)| old.source.clone().unwrap_or_default());
        let id = old.or(new).and_then(|entry| entry.id);
        (before != after).then(|| Self { section, name: name.to_owned(), id, before, after, replaced_source })
    }

    /// Returns the name of the entry after the step.
    pub(super) fn final_name(&self) -> &str {
        self.updated(NAME).and_then(Value::as_str).unwrap_or(&self.name)
    }

    pub(super) fn place(&self) -> Place {
        (self.section, self.name.clone())
    }

    /// Returns the key, user or team that the step changes.
    pub(super) fn scope(&self) -> Option<Scope> {
        Some(Scope { kind: self.section.scope_kind()?, id: self.id? })
    }

    pub(super) fn is_guardrail(&self) -> bool {
        matches!(self.section, Section::Guardrails | Section::GuardrailSettings)
    }

    /// Returns whether the step creates or updates a team, user or key.
    pub(super) fn writes_tenant(&self) -> bool {
        self.section.scope_kind().is_some() && self.after.is_some()
    }

    pub(super) fn is_irreversible(&self) -> bool {
        self.after.is_none() && self.section.loses_data()
    }

    fn runs_last(&self) -> bool {
        self.is_irreversible() || self.after.is_none() && self.section == Section::Profiles
    }

    /// Returns the setting `field` before the step.
    pub(super) fn old(&self, field: &str) -> Option<&Value> {
        self.before.as_ref()?.get(field)
    }

    /// Returns the setting `field` after the step.
    pub(super) fn updated(&self, field: &str) -> Option<&Value> {
        self.after.as_ref()?.get(field)
    }

    pub(super) fn changes(&self, field: &str) -> bool {
        self.old(field) != self.updated(field)
    }

    /// Returns the names of the settings that the step changes.
    pub(super) fn changed_fields(&self) -> impl Iterator<Item = &String> {
        let removed = self.before.iter().flatten().filter(|(field, _)| self.updated(field).is_none());
        removed.chain(self.after.iter().flatten()).map(|(field, _)| field).filter(|field| self.changes(field))
    }
}

/// Returns the ID for a new key, user or team.
pub(super) fn new_id() -> Result<[u8; 16], AdminError> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|error| StoreError::Random(std::io::Error::other(error.to_string())))?;
    Ok(id)
}

/// Serializes a struct into a JSON object.
pub(super) fn to_object(value: &impl Serialize) -> JsonObject {
    match serde_json::to_value(value) {
        Ok(Value::Object(fields)) => fields,
        _ => unreachable!("entries are structs with string keys"),
    }
}

/// Serializes a struct without its fields that are null, false or empty, at any depth of nested objects.
pub(super) fn compact(value: &impl Serialize) -> JsonObject {
    fn retain_set(fields: &mut JsonObject) {
        fields.retain(|_, value| match value {
            Value::Null | Value::Bool(false) => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            Value::Object(fields) => {
                retain_set(fields);
                !fields.is_empty()
            }
            Value::Bool(true) | Value::Number(_) => true,
        });
    }
    let mut fields = to_object(value);
    retain_set(&mut fields);
    fields
}

/// Returns the items of a list setting, or no items if it is not set.
pub(super) fn items(list: Option<&Value>) -> &[Value] {
    list.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Returns the text of the setting `field`.
pub(super) fn text<'a>(fields: &'a JsonObject, field: &str) -> Option<&'a str> {
    fields.get(field)?.as_str()
}

/// Returns whether a request that failed with `error` can succeed if it is repeated unchanged.
pub(super) fn is_transient(error: &AdminError) -> bool {
    matches!(
        error,
        AdminError::Unavailable(_)
            | AdminError::Indeterminate(_)
            | AdminError::Busy { .. }
            | AdminError::CommitIndexUnknown
    )
}

/// Returns the name of an entry as a message has it.
pub(super) fn label((section, name): &Place) -> String {
    format!("\"{name}\" in section `{}`", section.name())
}

/// Adds the name of an entry to the error that it caused.
pub(super) fn entry_error(section: Section, name: &str, error: AdminError) -> AdminError {
    if is_transient(&error) {
        return error;
    }
    let problem = format!("Cannot apply \"{name}\" in section `{}`. {error}", section.name());
    AdminError::invalid(section.name(), ensure_period(&problem))
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::models::settings_document::SettingsDocument;
    use serde_json::json;

    #[test]
    fn every_field_of_the_document_is_a_section() {
        let schema = crate::input::validation::request_schema::<SettingsDocument>();
        let mut sections = [&Section::ALL.map(Section::name)[..], &["format", "owner", "models", "aliases"]].concat();
        sections.sort_unstable();
        assert_eq!(schema["properties"].as_object().unwrap().keys().collect::<Vec<_>>(), sections);
    }

    #[test]
    fn irreversible_steps_run_last_and_dependents_are_deleted_first() {
        let settings = |sections: &[Section], name: &str| {
            let mut settings = Settings::default();
            sections.iter().for_each(|section| settings.set(*section, name, Some(to_object(&json!({ "rps": 1 })))));
            settings
        };
        let sections = [Section::Profiles, Section::Teams, Section::Keys, Section::Schedules];
        let steps = settings(&sections, "old").steps_to(&settings(&sections, "new"), |_, steps| steps);
        let order: Vec<_> = steps.iter().map(|step| format!("{} {}", step.section.name(), step.name)).collect();
        assert_eq!(
            order.join(", "),
            "profiles new, teams new, keys new, time_rules old, time_rules new, keys old, teams old, profiles old"
        );
    }
}
