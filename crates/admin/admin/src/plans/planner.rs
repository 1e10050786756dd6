//! Validates a document, and computes the settings that the cluster has once the document is applied.

use super::entries::{NAME, Place, Section, Settings, entry_error, items, text, to_object};
use super::references::{Directory, REFERRING_SECTIONS, TENANT_SECTIONS, dependencies, referrers};
use super::suspensions::{self, ResumedTenants};
use super::target::{ImportedSecrets, Target};
use super::{capacity, guardrails, prices, tenants};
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
use std::collections::{BTreeMap, BTreeSet, HashSet};
use store::db::import_baselines::name_digest;
use store::identity::Source;

type Sections = BTreeMap<Section, BTreeMap<String, JsonObject>>;

/// The input of the planner, which each reader produces. An entry replaces all settings of its object. Objects that the
/// document neither has nor deletes stay as they are.
#[derive(Clone, Default)]
pub(super) struct Document {
    pub(super) models: JsonObject,
    pub(super) aliases: JsonObject,
    pub(super) sections: Sections,
    pub(super) deleted_models: BTreeSet<String>,
    pub(super) deleted_aliases: BTreeSet<String>,
    pub(super) deleted: BTreeSet<Place>,
    /// The names of the teams, users and keys whose entries are under another name.
    pub(super) names: BTreeMap<Place, String>,
    pub(super) sources: BTreeMap<Place, Source>,
    pub(super) secrets: BTreeMap<Place, ImportedSecrets>,
}

impl From<SettingsDocument> for Document {
    fn from(document: SettingsDocument) -> Self {
        let mut all = to_object(&document);
        let take = |section: Section| Some((section, serde_json::from_value(all.remove(section.name())?).ok()?));
        let sections = Section::ALL.into_iter().filter_map(take).collect();
        Self { models: document.models, aliases: document.aliases, sections, ..Self::default() }
    }
}

struct Planner<'a> {
    admin: &'a Admin,
    declarations: FileDeclarations,
    directory: Directory,
    resumed: ResumedTenants,
    erased_names: &'a HashSet<String>,
    target: Target,
}

/// Returns the result of applying `document` to `current`. It has all invalid entries as rejections.
pub(super) fn plan(
    admin: &Admin,
    current: &Settings,
    document: Document,
    erased_names: &HashSet<String>,
) -> Result<Target, AdminError> {
    let Document { mut sections, deleted, names, sources, secrets, .. } = document;
    let is_finalized = admin.app.admission.is_finalized();
    if !is_finalized {
        share_guardrail_policy(&mut sections, current);
    }
    let mut target = Target { settings: current.clone(), secrets, ..Target::default() };
    deleted.iter().for_each(|(section, name)| target.settings.set(*section, name, None));
    let mut directory = Directory::new(&target.settings);
    // A team's parent can be a later entry.
    for name in sections.get(&Section::Teams).into_iter().flat_map(BTreeMap::keys) {
        directory.add(Section::Teams, name, None);
    }
    names.iter().for_each(|((section, name), alias)| directory.add_alias(*section, name, alias));
    // A model that overrides the file has its limits in its own settings.
    let declarations = FileDeclarations::new(&admin.app.pools.served_config().file, &Default::default());
    let mut planner = Planner { admin, declarations, directory, resumed: ResumedTenants::new(), erased_names, target };
    for (section, entries) in sections {
        for (name, fields) in entries {
            if let Err(error) = planner.add(section, &name, fields) {
                planner.target.rejections.insert((section, name), error);
            }
        }
    }
    let Planner { mut target, resumed, .. } = planner;
    target.notes.extend(suspensions::keep(current, &mut target.settings, &resumed));
    tenants::drop_profile_limits(current, &mut target.settings);
    for ((section, name), new) in names {
        let entry = target.settings.entries_mut(section).get_mut(&name);
        entry.into_iter().for_each(|entry| _ = entry.fields.insert(NAME.to_owned(), new.as_str().into()));
    }
    for ((section, name), source) in sources {
        let entry = target.settings.entries_mut(section).get_mut(&name);
        entry.into_iter().for_each(|entry| entry.source = Some(source.clone()));
    }
    check_dependencies(current, &mut target);
    if target.rejections.is_empty() {
        check_references(&target.settings)?;
        super::alerts::check_destinations(&target.settings)?;
        if !is_finalized {
            guardrails::check_policy(&target.settings)?;
        }
    }
    Ok(target)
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
        let (erased, unknown): (Vec<Place>, Vec<Place>) =
            self.directory.use_names(section, &mut fields).into_iter().partition(|place| self.is_erased(place));
        if let Some((target, reference)) = unknown.first() {
            return Err(missing_error(*target, reference));
        }
        let is_new_user = section == Section::Users && self.target.settings.get(section, name).is_none();
        let person = text(&fields, "email").filter(|email| !email.is_empty()).unwrap_or(name);
        if is_new_user && self.erased_names.contains(&name_digest(person))
            || section == Section::Keys && !erased.is_empty()
        {
            self.target.erased.insert((section, name.to_owned()));
            return Ok(());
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

    /// Returns whether an unknown reference means an erased user, or a key of such a user.
    fn is_erased(&self, place: &Place) -> bool {
        self.target.erased.contains(place)
            || place.0 == Section::Users && self.erased_names.contains(&name_digest(&place.1))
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
            Section::Schedules => {
                // A schedule stores its budgets in the unit in which they were entered.
                let wanted = capacity::normalize_schedule(admin, fields)?;
                let in_nano = |fields| admin_shared::dollars::to_nano(fields).ok();
                let same = current.filter(|current| in_nano(current).is_some_and(|it| Some(it) == in_nano(&wanted)));
                same.cloned().unwrap_or_else(|| wanted.clone())
            }
            Section::AlertDestinations => super::alerts::normalize_destination(admin, name, fields, current)?,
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
        "It refers to {kind} \"{name}\", which does not exist or would be deleted. Create the {kind}, or remove the \
         reference."
    );
    AdminError::invalid(kind, problem)
}

/// Rejects each team, user and key that needs a profile, team or user that will not exist. An automatic entry does not
/// prevent the deletion of its team or user.
fn check_dependencies(current: &Settings, Target { settings, rejections, .. }: &mut Target) {
    for section in TENANT_SECTIONS {
        for (name, entry) in settings.entries(section) {
            let mut needed =
                dependencies(&entry.fields).filter(|(target, _)| !entry.is_automatic || *target == Section::Profiles);
            let Some((target, missing)) = needed.find(|(target, name)| settings.get(*target, name).is_none()) else {
                continue;
            };
            let mut error = missing_error(target, missing);
            if current.get(target, missing).is_some() {
                let kind = target.tenant_kind().unwrap_or("profile");
                let problem = format!(
                    "It needs {kind} \"{missing}\", which would be deleted. Keep the {kind} in the file, or first move \
                     or delete everything that needs it."
                );
                error = AdminError::invalid(kind, problem);
            }
            rejections.entry((section, name.clone())).or_insert(error);
        }
    }
}

/// Fails if an entry that the document omits refers to a pruned key, user or team.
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
        "These settings refer to a profile, team, user or API key that would be deleted: {}. Add them to the file \
         without these references, or keep the objects that they refer to.",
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
