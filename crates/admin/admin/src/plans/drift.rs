//! Finds the differences between a file and the cluster that an apply would leave.

use super::draft::Draft;
use super::entries::{Entry, Section, Settings, items, text};
use super::ownership::Ownership;
use super::planner::Document;
use crate::state::Admin;
use crate::targets::key_setter::{HttpTarget, pool_targets};
use admin_api::JsonObject;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::format::shell_quote;
use store::role::Role;

/// Returns the overridden limits and the replaced provider API keys of the models in `document`.
pub(super) fn for_models(admin: &Admin, document: &Document, draft: &Draft) -> Vec<String> {
    let configured = &draft.models.configured;
    let in_effect = draft.models.request.in_effect(admin, configured);
    let replaced = replaced_keys(admin);
    // A target with its model's name is listed under that name alone.
    let is_replaced = |label: &String| match label.split_once('@') {
        Some((model, target)) if model == target => replaced.contains(model),
        _ => replaced.contains(label),
    };
    let mut drift = Vec::new();
    for model in document.models.keys() {
        let tables =
            [&configured.added, &in_effect].map(|all| all.models.get(model).map(|it| tables(model, &it.fields)));
        let [Some(declared), Some(active)] = tables else { continue };
        for (label, table) in declared {
            let active = active.get(&label).copied().unwrap_or(table);
            let fields: BTreeSet<&String> =
                table.keys().chain(active.keys()).filter(|name| *name != "targets").collect();
            for field in fields.into_iter().filter(|field| table.get(*field) != active.get(*field)) {
                let [file, now] = [table, active].map(|it| it.get(field).map_or("none".to_owned(), Value::to_string));
                drift.push(format!(
                    "The limit `{field}` of model \"{label}\" is {now} instead of {file}. Set it in the file, or change \
                     it back with `gateway model limits update`."
                ));
            }
        }
        let given = document.models[model].as_object().map(|table| self::tables(model, table)).unwrap_or_default();
        for (label, _) in given.iter().filter(|(label, table)| table.contains_key("api_key") && is_replaced(label)) {
            drift.push(format!(
                "Model \"{label}\" uses a provider API key that was set at runtime, instead of the file's `api_key`. \
                 To use the file's key again, run `gateway model target key unset {}`.",
                shell_quote(label)
            ));
        }
    }
    drift
}

/// Returns the settings of a model and of its targets, by `MODEL` and `MODEL@TARGET`.
fn tables<'a>(model: &str, table: &'a JsonObject) -> BTreeMap<String, &'a JsonObject> {
    let targets = items(table.get("targets")).iter().filter_map(Value::as_object);
    let targets = targets.map(|target| (format!("{model}@{}", text(target, "name").unwrap_or_default()), target));
    targets.chain([(model.to_owned(), table)]).collect()
}

/// Returns the models and targets that use a key that was set at runtime, as `MODEL` or `MODEL@TARGET`.
pub(super) fn replaced_keys(admin: &Admin) -> BTreeSet<String> {
    let targets = pool_targets(&admin.app.pools.all()).into_iter().filter(HttpTarget::has_runtime_key);
    let label = |HttpTarget { name, .. }| match name.pool == name.target {
        true => name.pool,
        false => format!("{}@{}", name.pool, name.target),
    };
    targets.map(label).collect()
}

/// Returns the admin whose rights an entry has: the user itself, or the user of a key with the scope `admin`.
pub(super) fn admin_behind<'a>(settings: &'a Settings, section: Section, entry: &'a Entry) -> Option<&'a Entry> {
    let user = match section {
        Section::Users => entry,
        Section::Keys if !entry.is_automatic && items(entry.fields.get("scopes")).iter().any(|it| it == "admin") => {
            settings.get(Section::Users, text(&entry.fields, "user")?)?
        }
        _ => return None,
    };
    Role::parse(text(&user.fields, "role")?)?.is_admin().then_some(user)
}

/// Returns the admins, their keys and the limit overrides that no file manages. The admins whom the directory manages
/// are expected, so they become `notes` instead.
pub(super) fn for_unmanaged(wanted: &Settings, ownership: &Ownership, notes: &mut Vec<String>) -> Vec<String> {
    let mut drift = Vec::new();
    for section in [Section::Users, Section::Keys, Section::ModelLimits] {
        for (name, entry) in wanted.entries(section).filter(|(name, entry)| !ownership.is_managed(section, name, entry))
        {
            let role = admin_behind(wanted, section, entry).and_then(|admin| text(&admin.fields, "role"));
            match (section, role) {
                (Section::ModelLimits, _) => drift.push(format!(
                    "The limits of model \"{name}\" are overridden: {}. Add them to the section `model_limits`, or \
                     change them back with `gateway model limits update`.",
                    Value::from(entry.fields.clone())
                )),
                (Section::Users, Some(role)) if entry.directory_fields.contains(&"role") => {
                    notes.push(format!(
                        "User \"{name}\" is a {role} through the directory, and no file manages the user."
                    ));
                }
                (Section::Users, Some(role)) => drift.push(format!(
                    "User \"{name}\" is a {role} whom no file manages. Add the user to a file, or remove the role."
                )),
                (_, Some(role)) => drift.push(format!(
                    "API key \"{name}\" acts as a {role}, and no file manages it. Add the key to a file, or revoke it."
                )),
                (_, None) => {}
            }
        }
    }
    drift
}
