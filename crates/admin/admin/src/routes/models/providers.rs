//! `/api/v1/admin/providers`: lists the provider presets and a provider's models, and adds several models at once.

use super::definitions::commit_change;
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::format::ensure_period;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::settings::model_documents::Edit;
use crate::settings::model_edits::{self, ModelChange};
use crate::settings::model_presets;
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::models::providers::{
    AddModelsRequest, AddModelsResult, DiscoverModelsRequest, DiscoveredModel, DiscoveredModelList, MODELS_MAX,
    ProviderConnection, ProviderList, ProviderPreset,
};
use axum::extract::State;
use engine::routing::ServedConfig;
use engine::upstream::DiscoveryError;
use gateway_config::presets::{PRESETS, Preset, process_variable};
use gateway_config::{AddedModels, Config, redact};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::audit::ExternalChange;

/// The maximum length of a model name, in bytes.
const NAME_BYTES_MAX: usize = 256;

/// The name of the unsaved model through which a provider's list is requested.
const DRAFT: &str = "draft";

pub(crate) async fn list(State(_): State<Admin>, _: Input) -> Outcome<ProviderList> {
    let describe = |preset: &Preset| ProviderPreset {
        id: preset.id.to_owned(),
        name: preset.name.to_owned(),
        dialect: preset.dialect.name().to_owned(),
        base_url: preset.default_url().map(str::to_owned),
        key_variables: preset.key_variables.iter().map(|name| (*name).to_owned()).collect(),
        has_key: preset.default_key(&process_variable).is_some(),
    };
    Ok(Reply::ok(&ProviderList { providers: PRESETS.iter().map(describe).collect() }))
}

pub(crate) async fn discover(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<DiscoverModelsRequest>,
) -> Outcome<DiscoveredModelList> {
    let DiscoverModelsRequest { connection, prefix } = input.body().await?;
    let prefix = name_prefix(&connection, prefix)?;
    let offered = fetch_models(&admin, &principal, &connection).await?;
    let total = offered.len();
    let configured = admin.app.pools.served_config();
    let describe = |id: String| {
        let name = format!("{prefix}{id}");
        is_valid_name(&id, &name).then(|| DiscoveredModel { exists: is_taken(&configured.served, &name), id, name })
    };
    let models: Vec<_> = offered.into_iter().filter_map(describe).collect();
    let skipped = total - models.len();
    let note = (skipped > 0).then(|| format!("Skipped {skipped} of the provider's models, whose names are invalid."));
    Ok(Reply::ok(&DiscoveredModelList { models, notes: note.into_iter().collect() }))
}

pub(crate) async fn add_models(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<AddModelsRequest>,
) -> Outcome<AddModelsResult> {
    let AddModelsRequest { connection, prefix, models, untested } = input.body().await?;
    let prefix = name_prefix(&connection, prefix)?;
    let ids: BTreeSet<String> = models.into_iter().collect();
    if !(1..=MODELS_MAX).contains(&ids.len()) {
        let problem = format!("You selected {} models. Select 1 to {MODELS_MAX} models.", ids.len());
        return Err(AdminError::invalid("models", problem));
    }
    if let Some(id) = ids.iter().find(|id| !is_valid_name(id, &format!("{prefix}{id}"))) {
        return Err(invalid_name_error("models", id));
    }
    if !untested {
        let offered = fetch_models(&admin, &principal, &connection).await?;
        ids.difference(&offered).next().map_or(Ok(()), |id| Err(unlisted_model_error(id, &offered)))?;
    }
    admin.capacity.try_catch_up().await;
    let configured = admin.app.pools.served_config();
    let settings = to_settings(&connection);
    let mut result = AddModelsResult::default();
    let mut edits = Vec::new();
    for id in ids {
        let name = format!("{prefix}{id}");
        if is_taken(&configured.served, &name) {
            result.existing.push(name);
            continue;
        }
        let mut set = settings.clone();
        set.insert("upstream_model".to_owned(), id.into());
        edits.push(model_edits::set(name.clone(), ModelChange { is_new: Some(true), set, ..ModelChange::default() })?);
        result.created.push(name);
    }
    if let Some(first) = result.created.first() {
        let edit: Edit = Arc::new(move |added, configured| edits.iter().try_for_each(|edit| edit(added, configured)));
        let detail = redact::json(json!({ "new": true, "set": settings, "models": result.created }));
        let subject = if result.created.len() == 1 { first.clone() } else { format!("{prefix}*") };
        commit_change(&admin, principal, edit, None, ("model.add", &subject), detail).await?;
    }
    let unpriced: BTreeSet<_> = admin.prices.unpriced_models().into_iter().collect();
    result.unpriced = result.created.iter().filter(|name| unpriced.contains(*name)).cloned().collect();
    Ok(Reply::ok(&result))
}

/// Returns the text that precedes the provider's names for its models.
fn name_prefix(connection: &ProviderConnection, given: Option<String>) -> Result<String, AdminError> {
    if connection.provider.is_none() && connection.base_url.is_none() {
        return Err(AdminError::invalid("base_url", "Specify a provider preset, or the base URL (CLI: --base-url)."));
    }
    match given {
        Some(prefix) if !is_valid_name("m", &prefix) => Err(invalid_name_error("prefix", &prefix)),
        Some(prefix) => Ok(prefix),
        None => {
            let preset = connection.provider.as_deref().and_then(Preset::find);
            Ok(preset.map(|preset| format!("{}/", preset.id)).unwrap_or_default())
        }
    }
}

/// Returns whether clients can request the provider's model `id` as `name`. A `*` would make the name a pattern.
fn is_valid_name(id: &str, name: &str) -> bool {
    let has_special = name.contains('*') || name.contains("..") || name.chars().any(char::is_control);
    !id.trim().is_empty() && name.len() <= NAME_BYTES_MAX && !has_special
}

fn is_taken(served: &Config, name: &str) -> bool {
    served.provider.local.pools.contains_key(name) || served.aliases.contains_key(name)
}

fn invalid_name_error(field: &str, text: &str) -> AdminError {
    let shown: String = text.chars().take(NAME_BYTES_MAX).collect();
    let problem = format!(
        "{shown:?} cannot be used in a model name. A name has 1 to {NAME_BYTES_MAX} bytes, and contains no `*`, `..` \
         or control characters."
    );
    AdminError::invalid(field, problem)
}

fn unlisted_model_error(id: &str, offered: &BTreeSet<String>) -> AdminError {
    let valid = offered.iter().map(String::as_str).filter(|name| is_valid_name(name, name));
    let advice = gateway_config::nearest(id, valid).map(|name| format!(" Did you mean \"{name}\"?"));
    let problem = format!(
        "The provider does not list model \"{id}\", so no models were created.{} To skip this check, set `untested` \
         to true (CLI: --skip-test).",
        advice.unwrap_or_default()
    );
    AdminError::invalid("models", problem)
}

/// Converts a connection to model settings. The fields have the same names.
fn to_settings(connection: &ProviderConnection) -> JsonObject {
    json!(connection).as_object().cloned().unwrap_or_default()
}

/// Returns a configuration whose only model is [`DRAFT`]. The model is validated and gets its key like a saved model.
fn draft_config(admin: &Admin, connection: &ProviderConnection) -> Result<Config, AdminError> {
    let file = Config { secrets: admin.app.pools.served_config().file.secrets.clone(), ..Config::default() };
    let configured = ServedConfig { file, ..ServedConfig::default() };
    let mut added = AddedModels::default();
    let change = ModelChange { set: to_settings(connection), ..ModelChange::default() };
    model_edits::set(DRAFT.to_owned(), change)?(&mut added, &configured)?;
    let (served, problems) = configured.file.with_added_models(&added);
    let table = format!("provider.local.{DRAFT}");
    let Some(problem) = problems.into_iter().chain(served.validate()).find(|found| found.key.starts_with(&table))
    else {
        return Ok(served);
    };
    let field = problem.key.strip_prefix(&format!("{table}.")).unwrap_or("connection");
    Err(AdminError::invalid(field, ensure_period(&format!("Check `{field}`: {}", problem.message))))
}

/// Requests the provider's list of models. The audit entry is written first, because the request can carry a secret.
async fn fetch_models(
    admin: &Admin,
    principal: &AdminPrincipal,
    connection: &ProviderConnection,
) -> Result<BTreeSet<String>, AdminError> {
    let config = draft_config(admin, connection)?;
    let draft = config.provider.local.pools.get(DRAFT).ok_or(AdminError::Internal)?;
    model_presets::require_key(DRAFT, draft)?;
    let preset = draft.targets(DRAFT).first().and_then(gateway_config::Target::preset);
    let path = match preset.filter(|preset| preset.dialect == draft.dialect) {
        Some(Preset { model_list: Some((path, _)), .. }) => *path,
        Some(Preset { id, name, .. }) => {
            let problem = format!(
                "The gateway cannot list the models of {name}. Create each model by name, e.g. with `gateway model \
                 create {id}/MODEL`."
            );
            return Err(AdminError::invalid("provider", problem));
        }
        None => "/models",
    };
    let pool = admin.app.pools.build(&config, DRAFT).map_err(|error| {
        AdminError::invalid("connection", format!("The connection settings are invalid: {}.", error.problem))
    })?;
    let pool = pool.ok_or(AdminError::Internal)?;
    let url = redact::url(&draft.base_url);
    let entry = ExternalChange {
        actor: principal.actor.clone(),
        action: "model.discover".to_owned(),
        target_kind: "model",
        target_name: format!("{}*", preset.map(|preset| format!("{}/", preset.id)).unwrap_or_default()),
        detail: json!({ "base_url": url }),
    };
    admin.identity.record_audit(entry).await;
    admin.app.client.discover_models(pool.first_target(), path).await.map_err(|error| {
        let field = if matches!(error, DiscoveryError::KeyRejected(_)) { "api_key" } else { "base_url" };
        let hint = draft.targets(DRAFT).first().and_then(gateway_config::Target::missing_version_hint);
        let hint = hint.filter(|_| error == DiscoveryError::Status(404)).map(|hint| format!(" {hint}"));
        AdminError::invalid(field, format!("Failed to list the models at {url}: {error}.{}", hint.unwrap_or_default()))
    })
}
