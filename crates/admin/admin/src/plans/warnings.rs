//! Finds the parts of a valid plan that may be a mistake, or that have effects which its changes do not show.

use super::entries::{Place, Section, Settings, Step, items, label};
use super::references::{TENANT_SECTIONS, dependencies, referrers};
use crate::format::join_list;
use crate::routes::models::definitions::ignored_setting_notes;
use crate::settings::model_edits::origins;
use crate::state::{Admin, unknown_model_warning};
use crate::targets::key_setter::{HttpTarget, pool_targets};
use engine::routing::ServedConfig;
use gateway_config::{Config, nearest};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of users or keys that a warning lists by name.
const LISTED_MAX: usize = 10;

/// Returns the warnings about the models that differ in `after`: settings without effect, and provider API keys that
/// stop applying or go to another host.
pub(super) fn for_models(admin: &Admin, after: &ServedConfig) -> Vec<String> {
    let before = admin.app.pools.served_config();
    let [old_origins, new_origins] = [&before.served, &after.served].map(origins);
    let targets = pool_targets(&admin.app.pools.all()).into_iter().filter(HttpTarget::has_runtime_key);
    let rotated: BTreeSet<(String, String)> = targets.map(|target| (target.name.pool, target.name.target)).collect();
    let mut notes = Vec::new();
    for (model, pool) in &after.served.provider.local.pools {
        let old_pool = before.served.provider.local.pools.get(model);
        if old_pool == Some(pool) {
            continue;
        }
        let ignored = ignored_setting_notes(after, model, pool);
        notes.extend(ignored.into_iter().map(|note| format!("Model \"{model}\": {note}")));
        let old_targets = old_pool.map(|pool| pool.targets(model)).unwrap_or_default();
        for target in pool.targets(model) {
            let Some(old) = old_targets.iter().find(|old| old.name == target.name) else { continue };
            let label = if *model == target.name { model.clone() } else { format!("{model}@{}", target.name) };
            let name = (model.clone(), target.name);
            let is_same_key = old.api_key == target.api_key;
            let problem = if !is_same_key && target.api_key.is_empty() {
                "has no provider API key after this change"
            } else if !is_same_key && rotated.contains(&name) {
                "stops using its rotated provider API key, because its `api_key` changes"
            } else if rotated.contains(&name) && old_origins.get(&name) != new_origins.get(&name) {
                "sends its rotated provider API key to a new address"
            } else {
                continue;
            };
            notes.push(format!("Target \"{label}\" {problem}. To set a key, run `gateway model target key set`."));
        }
    }
    notes
}

/// Returns a warning for each team and API key that a routing rule in `configured` names and that `settings` lack.
pub(super) fn for_routing_rules(settings: &Settings, configured: &ServedConfig) -> Vec<String> {
    let mut notes = Vec::new();
    for (model, pool) in configured.served.pools() {
        for rule in &pool.rules {
            let lists = [(Section::Teams, "team", &rule.teams), (Section::Keys, "API key", &rule.keys)];
            for (section, noun, names) in lists {
                let is_name = |name: &&String| store::format::parse_id(name).is_none();
                for name in names.iter().filter(is_name).filter(|name| settings.get(section, name).is_none()) {
                    let rule = format!("Routing rule \"{}\" of model \"{model}\"", rule.name);
                    notes.push(format!("{rule} refers to {noun} \"{name}\", which does not exist."));
                }
            }
        }
    }
    notes
}

/// Returns one warning for each model and region that the `steps` specify and that `served` lacks.
pub(super) fn for_unknown_names(steps: &[Step], served: &Config) -> Vec<String> {
    let mut regions = BTreeSet::new();
    let mut priced_names = BTreeSet::new();
    for (model, pool) in served.pools() {
        for target in pool.targets(model) {
            let upstream_model = if target.upstream_model.is_empty() { model } else { &target.upstream_model };
            regions.extend(target.location().processing_regions(upstream_model).map(str::to_owned));
            priced_names.extend([upstream_model.to_owned(), format!("{model}@{}", target.name), target.name.clone()]);
        }
    }
    let mut checked_models = BTreeSet::new();
    let mut checked_regions = BTreeSet::new();
    let mut notes = Vec::new();
    for step in steps.iter().filter(|step| step.after.is_some()) {
        let changed = |field: &str| step.updated(field).filter(|_| step.changes(field));
        let groups = items(changed("model_quotas")).iter().chain(changed("cache")).map(|group| group.get("models"));
        let lists = groups.chain([changed("models"), changed("member_models")]);
        let is_price = step.section == Section::Prices && step.updated("imported").is_none();
        let priced = (is_price && !priced_names.contains(&step.name)).then_some(step.name.as_str());
        let models = lists.flat_map(items).filter_map(Value::as_str).chain(priced);
        let models = models.filter(|name| checked_models.insert(*name));
        let named = items(changed("regions")).iter().filter_map(Value::as_str);
        let unknown = named.filter(|name| !regions.contains(*name) && checked_regions.insert(*name));
        let warnings = models.filter_map(|name| unknown_model_warning(served, name));
        let warnings = warnings.chain(unknown.map(|name| region_warning(name, &regions)));
        notes.extend(
            warnings.map(|text| format!("Check \"{}\" in section `{}`. {text}", step.name, step.section.name())),
        );
    }
    notes
}

fn region_warning(name: &str, known: &BTreeSet<String>) -> String {
    let advice = match nearest(name, known.iter().map(String::as_str)) {
        Some(near) => format!("Did you mean \"{near}\"?"),
        None => "Run `gateway model list` to see all targets, and set their `region`.".to_owned(),
    };
    format!("No target is in region \"{name}\". {advice}")
}

/// Returns a warning if the `steps` create users, because an outdated file would bring back a user who was deleted.
pub(super) fn for_new_users(steps: &[Step]) -> Option<String> {
    let created = steps.iter().filter(|step| step.section == Section::Users && step.before.is_none());
    let names: Vec<String> = created.map(|step| format!("\"{}\"", step.name)).collect();
    (!names.is_empty()).then(|| {
        format!(
            "The file creates these new users: {}. If you deleted one of them, remove it from the file.",
            join_list(&names, LISTED_MAX)
        )
    })
}

/// Returns a warning if the `steps` change settings of users from SSO or SCIM that the directory can also set.
pub(super) fn for_directory_users(current: &Settings, steps: &[Step]) -> Option<String> {
    let is_overridden = |step: &&Step| {
        let user = current.get(step.section, &step.name).filter(|_| step.section == Section::Users);
        user.is_some_and(|user| user.is_personal) && ["team", "role", "suspended"].iter().any(|it| step.changes(it))
    };
    let names: Vec<String> = steps.iter().filter(is_overridden).map(|step| format!("\"{}\"", step.name)).collect();
    let list = join_list(&names, LISTED_MAX);
    (!names.is_empty())
        .then(|| format!("This overrides the team, role or suspension of users from SSO or SCIM: {list}."))
}

/// Returns a warning if a list of allowed models has a `deleted` model or alias.
pub(super) fn for_deleted_models(wanted: &Settings, deleted: &BTreeSet<String>) -> Option<String> {
    let mut names = Vec::new();
    for (section, field) in [(Section::Teams, "member_models"), (Section::Keys, "models")] {
        let is_deleted = |model: &Value| model.as_str().is_some_and(|model| deleted.contains(model));
        let affected =
            wanted.entries(section).filter(|(_, entry)| items(entry.fields.get(field)).iter().any(is_deleted));
        names.extend(affected.map(|(name, _)| label(&(section, name.clone()))));
    }
    let list = join_list(&names, LISTED_MAX);
    (!names.is_empty())
        .then(|| format!("Update the allowed models of these entries, which name a deleted model or alias: {list}."))
}

/// Returns a warning if the file has entries of `erased` users.
pub(super) fn for_erased(erased: &BTreeSet<Place>) -> Option<String> {
    let names: Vec<String> = erased.iter().map(label).collect();
    (!names.is_empty()).then(|| {
        format!(
            "These entries are skipped, because they belong to an erased user: {}. Remove them from the file. If the \
             person has returned, run `gateway user create` first.",
            join_list(&names, LISTED_MAX)
        )
    })
}

/// Returns a warning for each deleted team or user that has session keys or end users, which no step lists.
pub(super) fn for_automatic_dependents(wanted: &Settings, steps: &[Step]) -> Vec<String> {
    let deleted = steps.iter().filter(|step| step.after.is_none() && step.section.tenant_kind().is_some());
    let mut dependents: BTreeMap<(Section, &str), Vec<String>> =
        deleted.map(|step| ((step.section, step.name.as_str()), Vec::new())).collect();
    let mut settings = BTreeMap::<(Section, String), Vec<String>>::new();
    for (object, (section, entry)) in referrers(wanted) {
        settings.entry(object).or_default().push(format!("its part of \"{entry}\" in section `{}`", section.name()));
    }
    for section in TENANT_SECTIONS {
        for (name, entry) in wanted.entries(section).filter(|(_, entry)| entry.is_automatic) {
            for owner in dependencies(&entry.fields) {
                let Some(list) = dependents.get_mut(&owner) else { continue };
                list.push(format!("{} \"{name}\"", section.tenant_kind().unwrap_or_default()));
                list.extend(settings.remove(&(section, name.clone())).unwrap_or_default());
            }
        }
    }
    let describe = |((section, name), list): ((Section, &str), Vec<String>)| {
        let kind = section.tenant_kind().unwrap_or_default();
        format!("Deleting {kind} \"{name}\" also disables {}.", join_list(&list, LISTED_MAX))
    };
    dependents.into_iter().filter(|(_, list)| !list.is_empty()).map(describe).collect()
}
