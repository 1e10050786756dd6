//! `/api/v1/admin/models` and `/aliases`: lists the served models with their origin, and manages models that are added
//! at runtime.

use super::Admin;
use super::fields::{Fields, PathName, version};
use super::principal::AdminPrincipal;
use crate::error::{AdminError, json};
use crate::limits::model_limits::show_active_limits;
use crate::settings::documents::NodeSyncStatus;
use crate::settings::model_documents::{Edit, ModelEdit};
use crate::settings::model_edits::{self, ModelChange};
use crate::settings::model_validation;
use axum::extract::{Request, State};
use axum::response::Response;
use engine::replicas::Replica;
use engine::routing;
use engine::upstream::ModelCheckResult;
use gateway_config::{Origin, Pool, Target, redact};
use http::StatusCode;
use serde_json::{Value, json as value};
use std::sync::Arc;
use store::identity::ExternalChange;

/// The maximum body size, which is enough for a model with all its targets.
const BODY_MAX: usize = 1 << 20;

pub(super) async fn list(State(admin): State<Admin>) -> Result<Response, AdminError> {
    admin.capacity.try_catch_up().await;
    let configured = admin.app.pools.served_config();
    let without_price = admin.prices.unpriced_models();
    let models = configured.served.pools().map(|(name, pool)| {
        let mut shown = summary(&admin, name, pool, configured.file.origin(name, &configured.added));
        shown["has_price"] = (!without_price.iter().any(|model| model == name)).into();
        shown
    });
    let aliases = configured.served.aliases.iter().map(|(alias, model)| {
        let in_file = configured.file.aliases.contains_key(alias);
        let added = configured.added.aliases.get(alias);
        let origin = match added {
            Some(added) if added.over_file => Origin::ClusterOverFile,
            Some(_) if !in_file => Origin::Cluster,
            _ => Origin::File,
        };
        value!({ "alias": alias, "model": model, "from": origin })
    });
    let (models, aliases): (Vec<Value>, Vec<Value>) = (models.collect(), aliases.collect());
    let (version, nodes) = admin.settings.models.sync_status().await;
    let node = |NodeSyncStatus { id, has_it, why, .. }| value!({ "id": id, "has_them": has_it, "why": why });
    let nodes: Vec<Value> = nodes.into_iter().map(node).collect();
    let problems: Vec<String> = configured.problems.iter().map(ToString::to_string).collect();
    let body =
        value!({ "version": version, "models": models, "aliases": aliases, "nodes": nodes, "problems": problems });
    Ok(json(StatusCode::OK, &body))
}

fn summary(admin: &Admin, name: &str, pool: &Pool, from: Origin) -> Value {
    let targets = pool.targets(name).into_iter().map(|target| {
        let there = if target.upstream_model.is_empty() { name } else { &target.upstream_model };
        let shown = value!({
            "name": target.name, "dialect": target.dialect, "base_url": short_url(&target.base_url), "auth": target.auth,
            "computes_in": target.location().processing_regions(there).collect::<Vec<_>>(),
        });
        match target.own_pool(name) {
            Some(own_pool) => with_limits(admin, &own_pool, shown),
            None => shown,
        }
    });
    let shown =
        value!({ "name": name, "from": from, "targets": targets.collect::<Vec<_>>(), "fallback": pool.fallback });
    with_limits(admin, name, shown)
}

/// Adds a pool's limits in effect and their sources, in the fields that `/pools` uses.
fn with_limits(admin: &Admin, pool: &str, mut shown: Value) -> Value {
    if let Some(view) = admin.capacity.local_pool(pool) {
        shown["limits"] = value!(view.limits);
        shown["sources"] = value!(view.sources);
        shown["set_by"] = value!(view.set_by);
    }
    shown
}

/// Returns a redacted URL without its query, for lists.
fn short_url(url: &str) -> String {
    redact::url(url).split('?').next().unwrap_or_default().to_owned()
}

pub(super) async fn show(State(admin): State<Admin>, PathName(name): PathName) -> Result<Response, AdminError> {
    admin.capacity.try_catch_up().await;
    let shown = model_json(&admin, &name).ok_or_else(|| AdminError::not_found("model", &name))?;
    Ok(json(StatusCode::OK, &shown))
}

fn model_json(admin: &Admin, name: &str) -> Option<Value> {
    let configured = admin.app.pools.served_config();
    let pool = configured.served.provider.local.pools.get(name)?;
    let mut shown = summary(admin, name, pool, configured.file.origin(name, &configured.added));
    let mut table = pool.display_settings();
    if !pool.targets.is_empty() {
        table.insert("targets".to_owned(), pool.display_targets(name).into());
    }
    let capacity = &admin.capacity;
    show_active_limits(name, &mut table, |pool| Some((capacity.seeds.get(pool)?, capacity.local_pool(pool)?.limits)));
    shown["set"] = redact::json(table.into());
    Some(shown)
}

/// Creates a model or updates its settings.
pub(super) async fn set(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(name): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let mut fields = Fields::from_large_body(body, BODY_MAX).await?;
    let version = version(&mut fields, &head.headers)?;
    let change = ModelChange {
        is_new: if fields.has("new") { Some(fields.flag("new")?) } else { None },
        over_file: fields.flag("over_file")?,
        set: fields.table("set")?.unwrap_or_default(),
        target: fields.table("target")?,
        without_target: fields.text("without_target")?,
    };
    let untested = fields.flag("untested")?;
    fields.finish()?;
    if change.target.as_ref().is_some_and(|target| target.get("name").and_then(Value::as_str).is_none()) {
        return Err(AdminError::invalid("target", "The target must have a `name`."));
    }
    let detail = audit_detail(&change);
    let named = change.specified_keys(&name);
    let edit = model_edits::set(name.clone(), change)?;
    let tried = if untested { Vec::new() } else { test_before_change(&admin, &who, &name, &edit).await? };
    commit_change(&admin, who, ModelEdit { edit, named }, version, ("model.set", &name), detail).await?;
    let mut body = model_json(&admin, &name).ok_or(AdminError::Internal)?;
    if !tried.is_empty() {
        body["tried"] = value!(tried);
    }
    Ok(json(StatusCode::OK, &body))
}

/// Tests a model's targets before any client request is routed to them. The change is rejected if a target fails every
/// test.
async fn test_before_change(
    admin: &Admin,
    who: &AdminPrincipal,
    name: &str,
    edit: &Edit,
) -> Result<Vec<Value>, AdminError> {
    let before = admin.app.pools.served_config();
    let mut added = before.added.clone();
    edit(&mut added, &before)?;
    model_validation::check(&before.file, &before.added, &added)?;
    let (served, _) = before.file.with_added(&added);
    let places = |pool: Option<&Pool>| {
        let targets = pool.map(|pool| pool.targets(name)).unwrap_or_default();
        let place =
            |one: Target| (one.name, one.base_url, one.api_key, one.upstream_model, one.auth, one.project, one.role);
        targets.into_iter().map(place).collect::<Vec<_>>()
    };
    let pools = &served.provider.local.pools;
    if places(pools.get(name)) == places(before.served.provider.local.pools.get(name)) {
        return Ok(Vec::new());
    }
    let pool = admin.app.pools.build(&served, name).map_err(|bad| {
        AdminError::invalid("set", format!("The settings of model \"{name}\" are invalid: {}.", bad.problem))
    })?;
    let Some(pool) = pool else { return Ok(Vec::new()) };
    let mut all = Vec::new();
    let is_testable = |target: &&Arc<routing::Target>| !target.is_marketplace() && !name.contains('*');
    let targets: Vec<_> = pool.targets.iter().filter(is_testable).cloned().collect();
    audit_test(admin, who, name, &targets).await;
    for target in &targets {
        let tried = admin.app.client.check_model(target, name).await;
        if let Some(ModelCheckResult { why: Some(why), .. }) = tried.iter().find(|one| !one.works)
            && !tried.iter().any(|one| one.works)
        {
            return Err(AdminError::invalid("target", test_failure(&target.name, why)));
        }
        all.push(value!({ "target": &*target.name, "calls": tried }));
    }
    Ok(all)
}

/// Returns the error message for a target that failed its test.
pub(super) fn test_failure(target: &str, cause: &str) -> String {
    let cause = crate::format::ensure_period(cause);
    format!(
        "The test request to target \"{target}\" failed: {cause} No changes were saved. To skip the test, use \
         `--untested`."
    )
}

/// Tests each target of a model with a plain request, a streaming request and a tool call.
pub(super) async fn test(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(name): PathName,
) -> Result<Response, AdminError> {
    let found = admin.app.pools.find(&name).ok_or_else(|| AdminError::not_found("model", &name))?;
    let mut targets = Vec::new();
    let pool = &found.pool;
    let first = found.pool.first_target();
    let replicas = first.base().map(|base| admin.app.replicas.ready_replicas(&pool.label, base)).unwrap_or_default();
    let at_replica =
        |replica: Replica| admin.app.pools.target_at(pool, replica.name(&first.name), &replica.base).map(Arc::new);
    let of_replicas: Vec<_> = replicas.into_iter().filter_map(at_replica).collect();
    let tested = if of_replicas.is_empty() { &pool.targets } else { &of_replicas };
    audit_test(&admin, &who, &name, tested).await;
    for target in tested {
        let calls = admin.app.client.check_model(target, &found.model).await;
        targets.push(value!({ "target": &*target.name, "calls": calls }));
    }
    Ok(json(StatusCode::OK, &value!({ "model": name, "tried": targets })))
}

/// Writes the audit entry for a test. It precedes the requests, so that it exists even if they fail or the client disconnects.
async fn audit_test(admin: &Admin, who: &AdminPrincipal, name: &str, targets: &[Arc<routing::Target>]) {
    if targets.is_empty() {
        return;
    }
    let describe = |target: &Arc<routing::Target>| match target.base() {
        Some(base) => format!("{} at {}", target.name, short_url(base.as_str())),
        None => target.name.to_string(),
    };
    let entry = ExternalChange {
        actor: who.actor.clone(),
        action: "model.test".to_owned(),
        target_kind: "model",
        target_name: name.to_owned(),
        detail: value!({ "targets": targets.iter().map(describe).collect::<Vec<_>>() }),
    };
    admin.identity.record_audit(entry).await;
}

pub(super) async fn remove(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(name): PathName,
) -> Result<Response, AdminError> {
    commit_change(&admin, who, model_edits::remove(name.clone()), None, ("model.remove", &name), value!({})).await?;
    Ok(json(StatusCode::OK, &value!({ "name": name, "removed": true, "now": model_json(&admin, &name) })))
}

pub(super) async fn set_alias(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(name): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(request.into_body()).await?;
    let model = fields.text("model")?;
    let over_file = fields.flag("over_file")?;
    fields.finish()?;
    let model = model.filter(|model| !model.is_empty()).ok_or_else(|| AdminError::invalid("model", "is required"))?;
    if admin.app.pools.find(&model).is_none() {
        return Err(AdminError::invalid(
            "model",
            format!("Model \"{model}\" was not found. Run `gateway model list` to see all models."),
        ));
    }
    let edit = model_edits::set_alias(name.clone(), model.clone(), over_file);
    commit_change(&admin, who, edit, None, ("alias.set", &name), value!({ "model": model })).await?;
    Ok(json(StatusCode::OK, &value!({ "alias": name, "model": model })))
}

pub(super) async fn remove_alias(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(name): PathName,
) -> Result<Response, AdminError> {
    commit_change(&admin, who, model_edits::remove_alias(name.clone()), None, ("alias.remove", &name), value!({}))
        .await?;
    Ok(json(StatusCode::OK, &value!({ "alias": name, "removed": true })))
}

/// Applies a change on all nodes and writes the audit entry.
pub(super) async fn commit_change(
    admin: &Admin,
    who: AdminPrincipal,
    edit: impl Into<ModelEdit>,
    version: Option<u64>,
    (action, name): (&str, &str),
    detail: Value,
) -> Result<u64, AdminError> {
    if admin.models_are_of_files {
        let problem = "Models can only be changed in the configuration files, because this gateway is configured with \
            `[node] models = \"file\"`.";
        return Err(AdminError::Conflict { field: "models".to_owned(), problem: problem.to_owned() });
    }
    let version = admin.settings.models.change(edit.into(), version, &who.actor.to_string()).await?;
    let note = ExternalChange {
        actor: who.actor,
        action: action.to_owned(),
        target_kind: "model",
        target_name: name.to_owned(),
        detail,
    };
    admin.identity.record_audit(note).await;
    Ok(version)
}

/// Returns the audit detail of a change, without its secrets.
fn audit_detail(change: &ModelChange) -> Value {
    redact::json(value!({
        "new": change.is_new, "over_file": change.over_file, "set": change.set,
        "target": change.target, "without_target": change.without_target,
    }))
}
