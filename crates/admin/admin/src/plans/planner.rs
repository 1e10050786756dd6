//! Validates a settings document, and computes the settings that the cluster has once the document is applied.

use super::entries::{Section, Settings, entry_error, items, to_object};
use super::references::{Directory, REFERRING_SECTIONS, TENANT_SECTIONS, dependencies, referrers};
use super::suspensions::{self, ResumedTenants};
use super::{capacity, guardrails, prices, tenants, warnings};
use crate::error::AdminError;
use crate::format::join_list;
use crate::input::validation::parse;
use crate::limits::model_limits::FileDeclarations;
use crate::routes::shared::new_quotas;
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::models::settings_document::SettingsDocument;
use admin_api::spend::builtin_prices::SetBuiltinPricesRequest;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The settings that a plan leads to.
#[derive(Default)]
pub(super) struct Target {
    pub(super) settings: Settings,
    /// The fields that affect how an entry is written and are not settings: `keep`, or the past `from` of a price.
    pub(super) options: BTreeMap<(Section, String), Value>,
    pub(super) missing_word_lists: Vec<String>,
    pub(super) notes: Vec<String>,
}

struct Planner<'a> {
    admin: &'a Admin,
    declarations: FileDeclarations,
    directory: Directory,
    resumed: ResumedTenants,
    target: Target,
}

type Sections = BTreeMap<Section, BTreeMap<String, JsonObject>>;

/// Returns the result of applying `document` to `current`.
pub(super) fn plan(
    admin: &Admin,
    current: &Settings,
    document: &SettingsDocument,
    prune: bool,
) -> Result<Target, AdminError> {
    let mut sections = sections(document);
    let is_finalized = admin.app.admission.is_finalized();
    if !is_finalized {
        share_guardrail_policy(&mut sections, current);
    }
    let mut target = Target { settings: current.clone(), ..Target::default() };
    let listed_users = sections.get(&Section::Users);
    target.notes.extend(listed_users.and_then(|listed| warnings::for_unlisted_users(current, listed, prune)));
    for (section, entries) in sections.iter().filter(|(section, _)| prune || !section.needs_prune()) {
        target.settings.entries_mut(*section).retain(|name, entry| {
            let is_kept =
                entry.is_automatic || *section == Section::BuiltinPrices || prices::is_imported(&entry.fields);
            is_kept || entries.contains_key(name)
        });
    }
    let mut directory = Directory::new(&target.settings);
    // A team's parent can be a later entry.
    for name in sections.get(&Section::Teams).into_iter().flat_map(BTreeMap::keys) {
        directory.add(Section::Teams, name, None);
    }
    // A model that overrides the file has its limits in its own settings.
    let declarations = FileDeclarations::new(&admin.app.pools.served_config().file, &Default::default());
    let mut planner = Planner { admin, declarations, directory, resumed: ResumedTenants::new(), target };
    for (section, entries) in sections {
        for (name, fields) in entries {
            planner.add(section, &name, fields).map_err(|error| entry_error(section, &name, error))?;
        }
    }
    let Planner { mut target, resumed, .. } = planner;
    target.notes.extend(suspensions::keep(current, &mut target.settings, &resumed));
    tenants::drop_profile_limits(current, &mut target.settings);
    check_dependencies(&target.settings)?;
    check_references(&target.settings)?;
    super::alerts::check_destinations(&target.settings)?;
    if !is_finalized {
        guardrails::check_policy(&target.settings)?;
    }
    Ok(target)
}

/// Returns the sections that a document contains.
fn sections(document: &SettingsDocument) -> Sections {
    let mut document = to_object(document);
    let mut take = |section: Section| Some((section, serde_json::from_value(document.remove(section.name())?).ok()?));
    Section::ALL.into_iter().filter_map(&mut take).collect()
}

/// Moves a guardrail's policy for content that cannot be scanned to the shared settings, where 0.3.0 stores it.
fn share_guardrail_policy(sections: &mut Sections, current: &Settings) {
    let rules = sections.get_mut(&Section::Guardrails).into_iter().flat_map(BTreeMap::values_mut);
    if let Some(policy) = rules.filter_map(|rule| rule.remove("unreadable")).fold(None, |_, policy| Some(policy)) {
        let shared = sections.entry(Section::GuardrailSettings).or_default().entry("all".to_owned());
        let shared =
            shared.or_insert_with(|| current.fields(Section::GuardrailSettings, "all").cloned().unwrap_or_default());
        shared.insert("unreadable".to_owned(), policy);
    }
}

impl Planner<'_> {
    fn add(&mut self, section: Section, name: &str, mut fields: JsonObject) -> Result<(), AdminError> {
        if let Some(only) = section.only_entry().filter(|only| *only != name) {
            return Err(AdminError::invalid(
                "name",
                format!("This section has only one entry. Rename it to \"{only}\"."),
            ));
        }
        if let Some((target, reference)) = self.directory.use_names(section, &mut fields).pop() {
            return Err(missing_error(target, &reference));
        }
        if fields.get(suspensions::FIELD).is_some_and(|value| value == false) {
            self.resumed.insert((section, name.to_owned()));
        }
        let option = match section {
            Section::Teams | Section::Users | Section::Keys => fields.remove("keep"),
            Section::Prices => prices::backdated_start(self.admin, &fields),
            _ => None,
        };
        self.target.options.extend(option.map(|option| ((section, name.to_owned()), option)));
        let Some(mut fields) = self.normalize(section, name, fields)? else {
            self.target.missing_word_lists.push(name.to_owned());
            return Ok(());
        };
        // Normalization can change the order of the lists that contain references.
        self.directory.use_names(section, &mut fields);
        if section.tenant_kind().is_some() || section == Section::Profiles {
            self.directory.add(section, name, None);
            self.directory.add_email(section, name, &fields);
        }
        self.target.settings.set(section, name, Some(fields));
        Ok(())
    }

    /// Returns the normal form of an entry, or `None` if it needs a word list that the cluster lacks.
    fn normalize(
        &mut self,
        section: Section,
        name: &str,
        fields: JsonObject,
    ) -> Result<Option<JsonObject>, AdminError> {
        let admin = self.admin;
        let settings = &self.target.settings;
        let current = settings.fields(section, name);
        Ok(Some(match section {
            Section::Profiles | Section::Teams | Section::Users | Section::Keys => {
                let wanted = tenants::normalize(admin, settings, (section, name), fields)?;
                let owner = format!("{}:{name}", section.name().trim_end_matches('s'));
                let current = current.filter(|_| section != Section::Profiles);
                self.target
                    .notes
                    .extend(current.and_then(|current| new_quotas::note_for_entry(&owner, current, &wanted)));
                wanted
            }
            Section::ModelLimits => {
                self.declarations.normalize(name, parse(capacity::rename_model_limits(fields)?)?)?
            }
            Section::Prices => {
                let is_marked_free = fields.contains_key("free");
                let price = prices::normalize(admin, fields, current)?;
                if price.contains_key("free") && !is_marked_free && current != Some(&price) {
                    self.target.notes.push(format!("All prices of model \"{name}\" are 0, so the model is free."));
                }
                price
            }
            Section::BuiltinPrices => {
                let mut all = current.cloned().unwrap_or_default();
                all.extend(to_object(&parse::<SetBuiltinPricesRequest>(fields)?));
                all
            }
            Section::Reservations => capacity::normalize_reservations(admin, fields)?,
            Section::Schedules => capacity::normalize_schedule(admin, fields)?,
            Section::AlertDestinations => super::alerts::normalize_destination(name, fields, current)?,
            Section::AlertRules => super::alerts::normalize_rule(name, fields)?,
            Section::McpServers => super::mcp::normalize(admin, name, fields)?,
            Section::Guardrails => return guardrails::normalize_rule(name, fields, current),
            Section::GuardrailSettings => guardrails::normalize_settings(fields)?,
        }))
    }
}

fn missing_error(section: Section, name: &str) -> AdminError {
    let kind = section.tenant_kind().unwrap_or("profile");
    let problem = format!(
        "It refers to {kind} \"{name}\", which does not exist or would be deleted. Add it to the section `{}`, or \
         remove the reference.",
        section.name()
    );
    AdminError::invalid(kind, problem)
}

/// Fails if a team, user or key needs a profile, team or user that will not exist. An automatic entry does not prevent
/// the deletion of its team or user.
fn check_dependencies(settings: &Settings) -> Result<(), AdminError> {
    for section in TENANT_SECTIONS {
        for (name, entry) in settings.entries(section) {
            let mut needed =
                dependencies(&entry.fields).filter(|(target, _)| !entry.is_automatic || *target == Section::Profiles);
            if let Some((target, missing)) = needed.find(|(target, name)| settings.get(*target, name).is_none()) {
                return Err(entry_error(section, name, missing_error(target, missing)));
            }
        }
    }
    Ok(())
}

/// Fails if a section that the document omits refers to a pruned key, user or team.
fn check_references(settings: &Settings) -> Result<(), AdminError> {
    let broken = referrers(settings).into_iter().filter(|((target, name), _)| settings.get(*target, name).is_none());
    let describe = |((target, name), (section, entry)): ((Section, String), (Section, &str))| {
        let kind = target.tenant_kind().unwrap_or("profile");
        format!("\"{entry}\" in section `{}` (for {kind} \"{name}\")", section.name())
    };
    let broken: Vec<String> = broken.map(describe).collect();
    if broken.is_empty() {
        return Ok(());
    }
    let problem = format!(
        "These settings refer to a profile, team, user or API key that would be deleted: {}. Add their sections to the \
         file without these references, or keep the objects that they refer to.",
        join_list(&broken, broken.len())
    );
    Err(AdminError::invalid("prune", problem))
}

/// Fails if a reservation, schedule, guardrail or alert rule refers to a `deleted` model, target or alias.
pub(super) fn check_deleted_models(settings: &Settings, deleted: &BTreeSet<String>) -> Result<(), AdminError> {
    for section in REFERRING_SECTIONS {
        for (name, entry) in settings.entries(section) {
            let field = |field: &str| entry.fields.get(field);
            let overrides = ["modes", "allow_for"].into_iter().filter_map(|name| field(name)?.as_object()).flatten();
            let agents = items(field("coding_agents")).iter().filter_map(Value::as_str);
            let scopes = overrides.map(|(scope, _)| scope.as_str()).chain(agents);
            let alerted = items(field("models").filter(|_| section == Section::AlertRules));
            let mut models = scopes
                .filter_map(|scope| scope.strip_prefix("model:"))
                .chain(items(field("set")).iter().filter_map(|item| item["of"].as_str()))
                .chain(alerted.iter().filter_map(Value::as_str))
                .chain((section == Section::Reservations).then_some(name.as_str()));
            if let Some(model) = models.find(|model| deleted.contains(*model)) {
                let problem =
                    format!("It refers to model \"{model}\", which would be deleted. Remove the reference first.");
                return Err(entry_error(section, name, AdminError::invalid("models", problem)));
            }
        }
    }
    Ok(())
}
