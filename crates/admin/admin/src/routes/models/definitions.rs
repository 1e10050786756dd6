//! `/api/v1/admin/models` and `/aliases`: lists the served models with their origin, and manages models that are added
//! at runtime.

use crate::auth::principal::AdminPrincipal;
use crate::dependents;
use crate::error::AdminError;
use crate::input::fields::{PathName, expected_version};
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::limits::model_limits::show_active_limits;
use crate::routes::shared::fallback_access;
use crate::settings::documents::NodeSyncStatus;
use crate::settings::model_documents::{Edit, ModelEdit};
use crate::settings::model_edits::{self, ModelChange};
use crate::settings::redacted_settings::redact_table;
use crate::settings::{model_presets, model_validation};
use crate::state::Admin;
use admin_api::models::aliases::{AliasAssignment, AliasDeletion, ModelAlias, SetAliasRequest};
use admin_api::models::definitions::{
    ModelCapacity, ModelDeletion, ModelDetails, ModelList, ModelListEntry, ModelSummary, ModelSyncStatus, ModelTarget,
    ModelTest, SetModelRequest, TargetTest, TargetTestCall,
};
use axum::extract::State;
use engine::routing;
use engine::routing::replicas::Replica;
use engine::upstream::ModelCheckResult;
use gateway_config::{Origin, Pool, Target, redact};
use serde_json::{Value, json};
use std::sync::Arc;
use store::audit::ExternalChange;

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<ModelList> {
    admin.capacity.try_catch_up().await;
    let configured = admin.app.pools.served_config();
    let without_price = admin.prices.unpriced_models();
    let models = configured.served.pools().map(|(name, pool)| ModelListEntry {
        summary: summary(&admin, name, pool, configured.file.origin(name, &configured.added)),
        has_price: !without_price.iter().any(|model| model == name),
    });
    let aliases = configured.served.aliases.iter().map(|(alias, model)| {
        let in_file = configured.file.aliases.contains_key(alias);
        let added = configured.added.aliases.get(alias);
        let origin = match added {
            Some(added) if added.over_file => Origin::ClusterOverFile,
            Some(_) if !in_file => Origin::Cluster,
            _ => Origin::File,
        };
        ModelAlias { alias: alias.clone(), model: model.clone(), from: origin_name(origin) }
    });
    let models = models.collect();
    let aliases = aliases.collect();
    let (version, nodes) = admin.settings.models.sync_status().await;
    let node =
        |NodeSyncStatus { id, is_applied: has_it, reason: why, .. }| ModelSyncStatus { id, has_them: has_it, why };
    let nodes = nodes.into_iter().map(node).collect();
    let problems = configured.problems.iter().map(ToString::to_string).collect();
    Ok(Reply::ok(&ModelList { version, models, aliases, nodes, problems }))
}

fn origin_name(origin: Origin) -> String {
    let name = match origin {
        Origin::File => "file",
        Origin::Cluster => "cluster",
        Origin::ClusterOverFile => "cluster_over_file",
    };
    name.to_owned()
}

fn summary(admin: &Admin, name: &str, pool: &Pool, origin: Origin) -> ModelSummary {
    let targets = pool.targets(name).into_iter().map(|target| {
        let upstream_model = if target.upstream_model.is_empty() { name } else { &target.upstream_model };
        ModelTarget {
            name: target.name.clone(),
            provider: target.provider.clone(),
            dialect: target.dialect.name().to_owned(),
            base_url: short_url(&target.base_url),
            auth: target.auth.name().to_owned(),
            computes_in: target.location().processing_regions(upstream_model).map(str::to_owned).collect(),
            capacity: target
                .limits_pool_name(name)
                .and_then(|own_pool| model_capacity(admin, &own_pool))
                .unwrap_or_default(),
        }
    });
    ModelSummary {
        name: name.to_owned(),
        from: origin_name(origin),
        targets: targets.collect(),
        fallback: pool.fallback.clone(),
        capacity: model_capacity(admin, name).unwrap_or_default(),
    }
}

/// Returns the current limits of the model or target `pool`, with the source of each limit, in the same format as the
/// `/pools` endpoint. Returns `None` if this node has no entry for that name.
fn model_capacity(admin: &Admin, pool: &str) -> Option<ModelCapacity> {
    let view = admin.capacity.local_pool(pool)?;
    Some(ModelCapacity { limits: Some(view.limits), sources: Some(view.sources), set_by: Some(view.set_by) })
}

/// Shortens a URL for display by redacting its secrets and removing its query string.
fn short_url(url: &str) -> String {
    redact::url(url).split('?').next().unwrap_or_default().to_owned()
}

pub(crate) async fn show(State(admin): State<Admin>, PathName(name): PathName, _: Input) -> Outcome<ModelDetails> {
    admin.capacity.try_catch_up().await;
    Ok(Reply::ok(&details(&admin, &name).ok_or_else(|| AdminError::not_found("model", &name))?))
}

fn details(admin: &Admin, name: &str) -> Option<ModelDetails> {
    let configured = admin.app.pools.served_config();
    let pool = configured.served.provider.local.pools.get(name)?;
    let summary = summary(admin, name, pool, configured.file.origin(name, &configured.added));
    let mut table = pool.display_settings();
    if !pool.targets.is_empty() {
        table.insert("targets".to_owned(), pool.display_targets(name).into());
    }
    let capacity = &admin.capacity;
    show_active_limits(name, &mut table, |pool| Some((capacity.seeds.get(pool)?, capacity.local_pool(pool)?.limits)));
    let notes = ignored_setting_notes(&configured, name, pool);
    Some(ModelDetails { summary, set: redact_table(table), tried: Vec::new(), notes })
}

/// Returns a warning for each setting of the model `name` that has no effect.
pub(crate) fn ignored_setting_notes(configured: &routing::ServedConfig, name: &str, pool: &Pool) -> Vec<String> {
    // When a model from the file gets its first `targets` at runtime, the file's settings move to the first target.
    let had_no_targets = configured.file.provider.local.pools.get(name).is_some_and(|file| file.targets.is_empty());
    let added = configured.added.models.get(name).filter(|_| had_no_targets && !pool.targets.is_empty());
    let has_moved = |key: &str| !key.contains('.') && added.is_some_and(|model| !model.fields.contains_key(key));
    let ignored = pool.ignored_settings(name).into_iter().filter(|problem| !has_moved(&problem.key));
    let mut notes: Vec<_> = ignored.map(|problem| format!("`{}` {}.", problem.key, problem.message)).collect();
    notes.extend(model_presets::withheld_key_notes(name, pool, configured.file.provider.local.pools.get(name)));
    for Target { name, api_key, .. } in pool.targets(name) {
        if !api_key.is_empty() && api_key.provider_key().is_empty() {
            notes.push(format!(
                "The API key of target \"{name}\" is not sent to the provider, because it is a reference in an \
                 unsupported syntax. Set the key itself, or write `env:NAME` in the configuration file."
            ));
        }
    }
    notes
}

/// Creates a model or updates its settings.
pub(crate) async fn set(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    mut input: BodyInput<SetModelRequest>,
) -> Outcome<ModelDetails> {
    let SetModelRequest { new, over_file, untested, set, target, key_from, without_target, version } =
        input.body().await?;
    let version = expected_version(version, &input.head.headers)?;
    let change = ModelChange {
        is_new: new.into_value_or_empty(),
        overrides_file: over_file,
        set,
        target,
        remove_target: without_target,
    };
    if change.target.as_ref().is_some_and(|target| target.get("name").and_then(Value::as_str).is_none()) {
        return Err(AdminError::invalid("target", "The target must have a `name`."));
    }
    let mut detail = audit_detail(&change);
    let named = change.specified_keys(&name);
    let can_remove_targets = change.remove_target.is_some() || change.set.contains_key("targets");
    let affects_fallbacks =
        ["fallback", "larger_model", "region", "targets"].iter().any(|setting| change.set.contains_key(*setting));
    let edit = match key_from {
        Some(source) => {
            detail["key_from"] = source.as_str().into();
            crate::settings::key_reuse::edit(&admin.app, &source, name.clone(), change)?
        }
        None => model_edits::set(name.clone(), change)?,
    };
    if can_remove_targets {
        dependents::check_model_edit(&admin, &edit, &format!("remove a target of model \"{name}\"")).await?;
    }
    let tests = if untested { Vec::new() } else { test_before_change(&admin, &principal, &name, &edit).await? };
    commit_change(&admin, principal, ModelEdit { edit, specified_keys: named }, version, ("model.set", &name), detail)
        .await?;
    let mut details = details(&admin, &name).ok_or(AdminError::Internal)?;
    if affects_fallbacks {
        details.notes.extend(fallback_access::notes_for_model(&admin, Some(&name)).await);
    }
    Ok(Reply::ok(&ModelDetails { tried: tests, ..details }))
}

/// Sends test requests to a model's targets before `edit` is saved, if the edit changes their connection settings.
/// Returns the test results, or an error if a target fails every test.
async fn test_before_change(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
    edit: &Edit,
) -> Result<Vec<TargetTest>, AdminError> {
    let before = admin.app.pools.served_config();
    let mut added = before.added.clone();
    edit(&mut added, &before)?;
    model_validation::check(&before.file, &before.added, &added)?;
    let (served, _) = before.file.with_added_models(&added);
    let places = |pool: Option<&Pool>| {
        let targets = pool.map(|pool| pool.targets(name)).unwrap_or_default();
        let connection_settings = |one: Target| {
            // Outside a cloud, the region is only a label.
            let cloud = one.cloud().map(|_| (one.auth, one.region, one.project, one.role));
            let format = (one.dialect, one.api, one.max_tokens_field);
            (one.name, one.base_url, one.api_key, one.upstream_model, format, cloud)
        };
        targets.into_iter().map(connection_settings).collect::<Vec<_>>()
    };
    let pools = &served.provider.local.pools;
    if places(pools.get(name)) == places(before.served.provider.local.pools.get(name)) {
        return Ok(Vec::new());
    }
    pools.get(name).map_or(Ok(()), |pool| model_presets::require_key(name, pool))?;
    let pool = admin.app.pools.build(&served, name).map_err(|error| {
        AdminError::invalid("set", format!("The settings of model \"{name}\" are invalid: {}.", error.problem))
    })?;
    let Some(pool) = pool else { return Ok(Vec::new()) };
    let mut all = Vec::new();
    let is_testable = |target: &&Arc<routing::Target>| !target.is_marketplace() && !name.contains('*');
    let targets: Vec<_> = pool.targets.iter().filter(is_testable).cloned().collect();
    audit_test(admin, principal, name, &targets).await;
    for target in &targets {
        let test = test_target(admin, target, name).await;
        if test.calls.iter().all(|call| !call.works)
            && let Some(cause) = test.calls.first().and_then(|call| call.why.as_ref())
        {
            let cause = add_version_hint(cause, pools.get(name).map(|pool| pool.targets(name)), &target.name);
            return Err(AdminError::invalid("target", test_failure_message(&target.name, &cause)));
        }
        all.push(test);
    }
    Ok(all)
}

/// Returns `cause`, followed by advice if it is a 404 and the base URL of the target `name` lacks an API version.
fn add_version_hint(cause: &str, targets: Option<Vec<Target>>, name: &str) -> String {
    let failed = targets.into_iter().flatten().find(|target| target.name == name);
    match failed.and_then(|target| target.missing_version_hint()).filter(|_| cause.starts_with("HTTP status 404")) {
        Some(hint) => format!("{} {hint}", crate::format::ensure_period(cause)),
        None => cause.to_owned(),
    }
}

async fn test_target(admin: &Admin, target: &routing::Target, model: &str) -> TargetTest {
    let results = admin.app.client.check_model(target, model).await;
    let call =
        |ModelCheckResult { call, works, why, took_ms }| TargetTestCall { call: call.to_owned(), works, why, took_ms };
    TargetTest { target: target.name.to_string(), calls: results.into_iter().map(call).collect() }
}

/// Returns the error message for a target that failed its test.
pub(crate) fn test_failure_message(target: &str, cause: &str) -> String {
    let cause = crate::format::ensure_period(cause);
    format!(
        "The test request to target \"{target}\" failed: {cause} No changes were saved. To save without testing, set \
         `untested` to true (CLI: --skip-test)."
    )
}

/// Tests each target of a model with a plain request, a streaming request and a tool call.
pub(crate) async fn test(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    _: Input,
) -> Outcome<ModelTest> {
    let found = admin.app.pools.find(&name).ok_or_else(|| AdminError::not_found("model", &name))?;
    let mut targets = Vec::new();
    let pool = &found.pool;
    let first = found.pool.first_target();
    let replicas = first.base().map(|base| admin.app.replicas.ready_replicas(&pool.label, base)).unwrap_or_default();
    let at_replica =
        |replica: Replica| admin.app.pools.target_at(pool, replica.name(&first.name), &replica.base).map(Arc::new);
    let replica_targets: Vec<_> = replicas.into_iter().filter_map(at_replica).collect();
    let tested = if replica_targets.is_empty() { &pool.targets } else { &replica_targets };
    audit_test(&admin, &principal, &name, tested).await;
    for target in tested {
        targets.push(test_target(&admin, target, &found.model).await);
    }
    Ok(Reply::ok(&ModelTest { model: name, tried: targets }))
}

/// Writes the audit entry for a model test. Call this before sending the test requests, so that the entry exists even
/// if they fail or the client disconnects.
async fn audit_test(admin: &Admin, principal: &AdminPrincipal, name: &str, targets: &[Arc<routing::Target>]) {
    if targets.is_empty() {
        return;
    }
    let describe = |target: &Arc<routing::Target>| match target.base() {
        Some(base) => format!("{} at {}", target.name, short_url(base.as_str())),
        None => target.name.to_string(),
    };
    let entry = ExternalChange {
        actor: principal.actor.clone(),
        action: "model.test".to_owned(),
        target_kind: "model",
        target_name: name.to_owned(),
        detail: json!({ "targets": targets.iter().map(describe).collect::<Vec<_>>() }),
    };
    admin.identity.record_audit(entry).await;
}

pub(crate) async fn remove(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    _: Input,
) -> Outcome<ModelDeletion> {
    let edit = model_edits::remove(name.clone());
    dependents::check_model_edit(&admin, &edit, &format!("delete model \"{name}\"")).await?;
    commit_change(&admin, principal, edit, None, ("model.remove", &name), json!({})).await?;
    Ok(Reply::ok(&ModelDeletion { now: details(&admin, &name), name, removed: true }))
}

pub(crate) async fn set_alias(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    mut input: BodyInput<SetAliasRequest>,
) -> Outcome<AliasAssignment> {
    let SetAliasRequest { model, over_file } = input.body().await?;
    if model.is_empty() {
        return Err(AdminError::invalid("model", "is required"));
    }
    if admin.app.pools.find(&model).is_none() {
        return Err(AdminError::invalid(
            "model",
            format!("Model \"{model}\" was not found. Run `gateway model list` to see all models."),
        ));
    }
    let edit = model_edits::set_alias(name.clone(), model.clone(), over_file);
    commit_change(&admin, principal, edit, None, ("alias.set", &name), json!({ "model": model })).await?;
    crate::routes::spend::reload_prices(&admin).await;
    let note = |_| {
        format!(
            "Alias \"{name}\" has its own price, which applies instead of the price of \"{model}\". To remove it, run \
             `gateway model price delete {}`.",
            store::format::shell_quote(&name)
        )
    };
    let notes = admin.app.prices.get_for_alias(&name).map(note).into_iter().collect();
    Ok(Reply::ok(&AliasAssignment { alias: name, model, notes }))
}

pub(crate) async fn remove_alias(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    _: Input,
) -> Outcome<AliasDeletion> {
    let edit = model_edits::remove_alias(name.clone());
    dependents::check_model_edit(&admin, &edit, &format!("delete alias \"{name}\"")).await?;
    commit_change(&admin, principal, edit, None, ("alias.remove", &name), json!({})).await?;
    Ok(Reply::ok(&AliasDeletion { alias: name, removed: true }))
}

/// Applies a model or alias edit on all nodes and writes the audit entry. Returns the new configuration version.
pub(crate) async fn commit_change(
    admin: &Admin,
    principal: AdminPrincipal,
    edit: impl Into<ModelEdit>,
    version: Option<u64>,
    (action, name): (&str, &str),
    detail: Value,
) -> Result<u64, AdminError> {
    if admin.file_only_models {
        let problem = "Models can only be changed in the configuration files, because this gateway is configured with \
            `[node] models = \"file\"`.";
        return Err(AdminError::Conflict { field: "models".to_owned(), problem: problem.to_owned() });
    }
    let before = admin.app.pools.served_config();
    let version = admin.settings.models.change(edit.into(), version, &principal.actor.to_string()).await?;
    for (deleted, _) in
        before.served.pools().filter(|(name, _)| !name.contains('*') && admin.app.pools.get(name).is_none())
    {
        // Models can be changed without the database, and most prices were bound when they were set.
        if let Err(error) = admin.identity.bind_prices_to_model(deleted).await {
            tracing::warn!(%error, model = deleted, "an alias with this deleted model's name might get its price");
        }
    }
    let note = ExternalChange {
        actor: principal.actor,
        action: action.to_owned(),
        target_kind: "model",
        target_name: name.to_owned(),
        detail,
    };
    admin.identity.record_audit(note).await;
    Ok(version)
}

/// Returns the JSON that describes a model change in the audit log, with secrets redacted.
fn audit_detail(change: &ModelChange) -> Value {
    redact::json(json!({
        "new": change.is_new, "over_file": change.overrides_file, "set": change.set,
        "target": change.target, "without_target": change.remove_target,
    }))
}
