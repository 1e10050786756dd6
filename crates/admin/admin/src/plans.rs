//! `/api/v1/admin/config`: all models and aliases that were created through the admin API, as one document.
//!
//! The routes list the changes, roll them back in one step, and apply a whole document atomically. Provider API keys
//! are never shown, and an omitted key keeps its value.
//!
//! The modules below are the planner for all settings. A reader turns a file ([`ownership`]) or a sync ([`imports`]) into
//! a document, [`planner`] computes the settings that it leads to, [`draft`] checks the steps, and [`runner`] runs them.

mod alerts;
mod author;
mod capacity;
mod checks;
mod coverage;
mod draft;
mod drift;
mod entries;
pub(crate) mod export;
mod guardrails;
pub(crate) mod imports;
mod later_edits;
mod mcp;
mod model_request;
mod ownership;
mod planner;
mod prices;
mod references;
mod reversal;
mod runner;
pub(crate) mod settings;
mod snapshot;
mod stored_steps;
mod suspensions;
mod target;
mod team_tree;
mod tenants;
mod three_way;
mod warnings;
mod writer;

pub(crate) use runner::start;

use super::dependents;
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::fields::expected_version;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::limits::model_limits::{EditPlan, specified_keys, with_current_limits};
use crate::routes::models::definitions::commit_change;
use crate::routes::models::rule_tenants::RuleNames;
use crate::settings::model_documents::{Edit, ModelEdit};
use crate::settings::model_edits;
use crate::settings::model_history::{self, Change};
use crate::settings::redacted_settings::redact_table;
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::models::config::{
    ApplyConfigRequest, ConfigChange, ConfigExport, ConfigHistory, ConfigOutcome, ConfigVersion, ExportConfigQuery,
    RollBackConfigRequest,
};
use axum::extract::State;
use gateway_config::{AddedAlias, AddedModel, AddedModels, redact};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::format::rfc3339;

/// The name of the flag in a model's settings that makes them override the same model in the configuration files.
const OVERRIDE_KEY: &str = "over_file";

pub(crate) async fn export_models(
    State(admin): State<Admin>,
    input: Input<ExportConfigQuery>,
) -> Outcome<ConfigExport> {
    // The list is opt-in, so that the plain response remains a valid body for `PUT /config`.
    let ExportConfigQuery { omitted_keys: lists_keys } = input.query()?;
    let models = exported_models(&admin).await;
    let omitted_keys = lists_keys.then(|| omitted_keys(&admin.app.pools.served_config().added));
    Ok(Reply::ok(&ConfigExport { omitted_keys, ..models }))
}

/// Returns the models with the limits that are in effect, and without secrets.
async fn exported_models(admin: &Admin) -> ConfigExport {
    admin.capacity.try_catch_up().await;
    let configured = admin.app.pools.served_config();
    let mut added = with_current_limits(admin.settings.models.limit_writer(), &configured.file, &configured.added);
    let names = RuleNames::read(admin).await;
    added.models.values_mut().for_each(|model| names.show(&mut model.fields));
    let (version, _) = admin.settings.models.sync_status().await;
    ConfigExport {
        version,
        models: added.models.iter().map(|(name, model)| (name.clone(), redacted_table(model))).collect(),
        aliases: configured.added.aliases.iter().map(|(alias, to)| (alias.clone(), to.model.clone())).collect(),
        omitted_keys: None,
    }
}

/// Returns the models (`MODEL`) and targets (`MODEL@TARGET`) whose provider API key is omitted from a configuration
/// export.
fn omitted_keys(added: &AddedModels) -> Vec<String> {
    let is_omitted =
        |key: Option<&Value>| key.is_some_and(|key| !is_secret_reference(key) && key != redact::HIDDEN && key != "");
    let mut owners = Vec::new();
    for (name, model) in &added.models {
        owners.extend(is_omitted(model.fields.get("api_key")).then(|| name.clone()));
        let targets = model.fields.get("targets").and_then(Value::as_array).into_iter().flatten();
        let targets = targets.filter(|target| is_omitted(target.get("api_key")));
        owners.extend(targets.filter_map(|target| Some(format!("{name}@{}", target["name"].as_str()?))));
    }
    owners
}

/// Returns whether an `api_key` value is a reference (`secret:NAME`) to an entry in `[secrets]`. A reference is safe to
/// show, unlike an actual key.
fn is_secret_reference(key: &Value) -> bool {
    key.as_str().is_some_and(|key| key.starts_with("secret:"))
}

pub(crate) async fn history(State(admin): State<Admin>, _: Input) -> Outcome<ConfigHistory> {
    let versions = admin.settings.models.history().await.into_iter().rev().map(|change| ConfigVersion {
        version: change.number,
        at: rfc3339(change.at_us),
        by: change.by,
        changes: differences(&change.before, &change.after),
    });
    Ok(Reply::ok(&ConfigHistory { history: versions.collect() }))
}

/// Replaces all models and aliases that were added through the API with the ones in the request.
pub(crate) async fn apply(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<ApplyConfigRequest>,
) -> Outcome<ConfigOutcome> {
    let ApplyConfigRequest { models, aliases, dry_run, version } = input.body().await?;
    let version = expected_version(version, &input.head.headers)?;
    let edit = replacement(&admin, AddedModels::default(), models, aliases).await?;
    // A client can call this route before it removes the settings that refer to a model, so these references are
    // reported instead of rejected.
    let notes = dependents::model_edit_warnings(&admin, &edit.edit).await?;
    let outcome = apply_edit(&admin, principal, edit, version, dry_run, ("config.apply", "all")).await?;
    Ok(Reply::ok(&ConfigOutcome { notes, ..outcome }))
}

/// Returns the edit after which the added models and aliases are the given ones, and the others in `kept`.
async fn replacement(
    admin: &Admin,
    mut kept: AddedModels,
    models: JsonObject,
    aliases: JsonObject,
) -> Result<ModelEdit, AdminError> {
    let names = RuleNames::read(admin).await;
    let configured = admin.app.pools.served_config();
    let mut all = AddedModels::default();
    for (name, table) in models {
        let Value::Object(mut table) = table else {
            return Err(AdminError::invalid(
                "models",
                format!(
                    "The settings of model \"{name}\" must be a JSON object \
                 (a table in TOML)."
                ),
            ));
        };
        let over_file = table.remove(OVERRIDE_KEY).is_some_and(|flag| flag == true);
        if let Some(stored) = configured.added.models.get(&name) {
            names.restore(&mut table, &stored.fields);
        }
        all.models.insert(name, AddedModel { over_file, fields: table });
    }
    for (alias, model) in aliases {
        let Value::String(model) = model else {
            return Err(AdminError::invalid(
                "aliases",
                format!("The value of alias \"{alias}\" must be a model name."),
            ));
        };
        let over_file = admin.app.pools.served_config().file.aliases.contains_key(&alias);
        all.aliases.insert(alias, AddedAlias { over_file, model });
    }
    let named = all.models.iter().flat_map(|(name, model)| specified_keys(name, &model.fields)).collect();
    kept.models.extend(all.models);
    kept.aliases.extend(all.aliases);
    Ok(ModelEdit { edit: model_edits::replace(kept)?, specified_keys: named })
}

/// Rolls the configuration back to an earlier version, by creating a new version with that version's contents.
pub(crate) async fn rollback(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<RollBackConfigRequest>,
) -> Outcome<ConfigOutcome> {
    let RollBackConfigRequest { to, dry_run } = input.body().await?;
    let to = to.ok_or_else(|| {
        AdminError::invalid(
            "to",
            "`to` is required. Specify the configuration version that you want to restore. Run `gateway config \
             history` to list the versions.",
        )
    })?;
    let edit = restoration(&admin, to).await;
    dependents::check_model_edit(&admin, &edit, "delete these models or aliases").await?;
    let outcome = apply_edit(&admin, principal, edit.into(), None, dry_run, ("config.rollback", &to.to_string())).await;
    Ok(Reply::ok(&outcome?))
}

/// Returns the edit that restores the models and aliases of version `to`.
async fn restoration(admin: &Admin, to: u64) -> Edit {
    let history: Vec<Change> = admin.settings.models.history().await;
    Arc::new(move |added, _| {
        let newest = history.last().map_or(0, |change| change.number);
        let then = if to <= newest { model_history::models_at_version(&history, added, to) } else { None };
        *added = then.ok_or_else(|| unknown_version_error(to))?;
        Ok(())
    })
}

fn unknown_version_error(version: u64) -> AdminError {
    let problem = format!(
        "Version {version} is not in the configuration history. Run `gateway config history` to list the available \
         versions."
    );
    AdminError::invalid("to", problem)
}

async fn apply_edit(
    admin: &Admin,
    principal: AdminPrincipal,
    edit: ModelEdit,
    version: Option<u64>,
    dry_run: bool,
    audit_subject: (&str, &str),
) -> Result<ConfigOutcome, AdminError> {
    admin.capacity.try_catch_up().await;
    let before = admin.app.pools.served_config();
    let mut after = before.added.clone();
    (edit.edit)(&mut after, &before)?;
    let limits = admin.settings.models.limit_writer();
    let plan = EditPlan::new(limits, &before.file, &before.added, &after, &edit.specified_keys);
    let current = with_current_limits(limits, &before.file, &before.added);
    let mut changes = differences(&current, &plan.models_after(limits, &before.file, &after));
    let names = RuleNames::read(admin).await;
    let tables = changes.iter_mut().flat_map(|change| [&mut change.before, &mut change.after]);
    tables.filter_map(Value::as_object_mut).for_each(|table| names.show(table));
    let version = if dry_run {
        admin.settings.models.check(&after)?;
        admin.settings.models.sync_status().await.0
    } else {
        let detail = json!({ "changes": changes.len() });
        commit_change(admin, principal, edit, version, audit_subject, detail).await?
    };
    Ok(ConfigOutcome { version, dry_run, changes, notes: Vec::new() })
}

/// Returns one change for each model or alias that differs between `before` and `after`. A changed provider API key is
/// flagged, but its value is never included.
fn differences(before: &AddedModels, after: &AddedModels) -> Vec<ConfigChange> {
    let mut all = Vec::new();
    for name in before.models.keys().chain(after.models.keys()).collect::<BTreeSet<_>>() {
        let old = before.models.get(name);
        let new = after.models.get(name);
        if old != new {
            let before = old.map(redacted_table);
            let after = new.map(redacted_table);
            all.push(ConfigChange {
                model: Some(name.clone()),
                alias: None,
                other_key: Some(before == after),
                before: before.into(),
                after: after.into(),
            });
        }
    }
    for alias in before.aliases.keys().chain(after.aliases.keys()).collect::<BTreeSet<_>>() {
        let model = |all: &AddedModels| all.aliases.get(alias).map(|to| to.model.clone());
        if model(before) != model(after) {
            all.push(ConfigChange {
                model: None,
                alias: Some(alias.clone()),
                before: model(before).into(),
                after: model(after).into(),
                other_key: None,
            });
        }
    }
    all
}

/// Returns a model's settings as a JSON object that is safe to show: provider API keys are removed and URLs are
/// redacted.
fn redacted_table(model: &AddedModel) -> JsonObject {
    let without_key =
        |table: &mut JsonObject| table.retain(|name, value| name != "api_key" || is_secret_reference(value));
    let mut fields = model.fields.clone();
    without_key(&mut fields);
    let targets = fields.get_mut("targets").and_then(Value::as_array_mut).into_iter().flatten();
    targets.filter_map(Value::as_object_mut).for_each(without_key);
    if model.over_file {
        fields.insert(OVERRIDE_KEY.to_owned(), true.into());
    }
    redact_table(fields)
}
