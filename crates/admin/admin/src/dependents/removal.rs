//! Removes the settings that refer to deleted keys, users and teams.
//!
//! A key's settings are removed only after the ledger has revoked the key itself, so that it never works without its
//! guardrails. A background job removes the settings that a request could not, e.g. because its node stopped.

use super::{Dependent, Subject, catch_up, cluster_references};
use crate::auth::principal::AdminPrincipal;
use crate::capture_settings::{self, query};
use crate::cluster::cache_sync;
use crate::error::AdminError;
use crate::format::join_list;
use crate::state::Admin;
use firewall::rules::RuleScope;
use futures_util::future::join_all;
use jobs::{Job, Schedule};
use ledger::entry::{Guarantee, Op, ReplicaChange};
use ledger::model::{KeyId, Scope, ScopeKind};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::audit::{Actor, ExternalChange};
use store::deleted_tenants::DeletedTenant;
use store::error::StoreError;
use store::format;
use store::format::parse_id;

/// The interval at which the leader looks for the settings of deleted tenants.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// The time after a deletion during which the job leaves the settings to the request, which lists them in its response.
const SWEEP_DELAY_US: u64 = 10_000_000;

/// A deleted key, user or team, and the settings that still refer to it.
struct Leftovers {
    tenant: DeletedTenant,
    dependents: Vec<Dependent>,
}

/// Starts the leader's job that removes the settings of deleted keys, users and teams.
pub(crate) fn start(admin: &Admin) {
    let job = Job::new("deletion-cleanup").leader_only().needs_database();
    admin.app.jobs().schedule(job, Schedule::every(SWEEP_INTERVAL), admin.clone(), |admin| {
        Box::pin(async move {
            let mut leftovers = find_leftovers(admin).await?;
            let now_us = base::clock::wall_us();
            leftovers.retain(|leftovers| now_us.saturating_sub(leftovers.tenant.deleted_at) >= SWEEP_DELAY_US);
            remove_leftovers(admin, &leftovers, &Actor::node()).await?;
            Ok(())
        })
    });
}

/// Removes all settings that refer to the deleted key, user or team `scope`, or to the keys that were deleted with it.
/// Returns notes that list the removed settings. Only admins can view these settings, so other callers get no notes.
///
/// This function cannot fail, because the deletion is already in effect. The background job finishes after an error.
pub(crate) async fn remove(admin: &Admin, principal: &AdminPrincipal, scope: Scope) -> Vec<String> {
    let removal = async {
        catch_up(admin).await;
        let mut leftovers = find_leftovers(admin).await?;
        leftovers.retain(|Leftovers { tenant, .. }| tenant.scope == scope || tenant.owners.contains(&scope));
        let emptied = remove_leftovers(admin, &leftovers, &principal.actor).await?;
        let emptied = emptied.iter().map(|name| format!("Deleted schedule \"{name}\", which had no other entries."));
        Ok::<Vec<String>, AdminError>(leftovers.iter().map(describe).chain(emptied).collect())
    };
    let notes = removal.await.unwrap_or_else(|error| {
        tracing::warn!(%error, scope = format::scope(scope), "failed to remove the settings of a deleted tenant");
        let noun = noun(scope.kind);
        vec![format!("Some settings may still refer to this {noun}. The gateway will remove them automatically.")]
    });
    if principal.role.is_admin() { notes } else { Vec::new() }
}

/// Fails if the key, user or team `scope` has been deleted. `field` is the request field that specifies it.
pub(crate) async fn reject_deleted(admin: &Admin, field: &str, scope: Scope) -> Result<(), AdminError> {
    let Some(DeletedTenant { name, .. }) = deleted_tenants(admin, &[scope]).await?.pop() else { return Ok(()) };
    let noun = noun(scope.kind);
    let cause = if scope.kind == ScopeKind::Key { "revoked, or deleted with its user or team" } else { "deleted" };
    Err(AdminError::invalid(field, format!("The {noun} \"{name}\" has been {cause}. Use another {noun}.")))
}

/// Fails if the key `id` was revoked, or deleted with its user or team. Such a key has lost its guardrail settings and
/// scheduled limits, so it must not return to service under another owner.
pub(crate) async fn reject_reassignment(admin: &Admin, id: KeyId) -> Result<(), AdminError> {
    let scope = id.scope();
    // A restored database can show a key as active although the ledger has revoked it.
    if !admin.keys.is_scope_revoked(scope) && deleted_tenants(admin, &[scope]).await?.is_empty() {
        return Ok(());
    }
    let problem = "This key is permanently disabled because it was revoked, or deleted with its user or team. Create \
                   a new key.";
    Err(AdminError::Conflict { field: "user".to_owned(), problem: problem.to_owned() })
}

async fn deleted_tenants(admin: &Admin, scopes: &[Scope]) -> Result<Vec<DeletedTenant>, AdminError> {
    let query = admin.identity.database().deleted_tenants(scopes);
    Ok(admin.identity.run_while_up(query).await.map_err(StoreError::from)?)
}

/// Returns all deleted tenants that settings still refer to.
async fn find_leftovers(admin: &Admin) -> Result<Vec<Leftovers>, AdminError> {
    let caches = admin.identity.run_while_up(admin.identity.database().cache_settings()).await;
    let caches = caches.map_err(StoreError::from)?;
    let mut references = cluster_references(admin);
    references.extend(caches.iter().map(|cache| (Subject::Tenant(cache.scope), Dependent::Cache)));
    let policies = capture_settings::active_policies(admin).await?.into_iter();
    references.extend(policies.map(|policy| (Subject::Tenant(policy.scope), Dependent::CapturePolicy)));
    let readers = capture_settings::readers(admin).await?.into_iter();
    references.extend(readers.map(|scope| (Subject::Tenant(scope), Dependent::CaptureReader)));
    for (name, entry) in admin.settings.mcp.reload().await?.iter() {
        let holders = entry.server.grants.iter().filter_map(|(subject, _)| subject.scope());
        references.extend(holders.map(|scope| (Subject::Tenant(scope), Dependent::McpGrant(name.clone()))));
    }
    let buyers = marketplace_buyers(admin).into_iter();
    references.extend(buyers.map(|scope| (Subject::Tenant(scope), Dependent::MarketplaceAccess)));
    let mut by_tenant: BTreeMap<Scope, Vec<Dependent>> = BTreeMap::new();
    for (subject, dependent) in references {
        if let Subject::Tenant(scope) = subject {
            by_tenant.entry(scope).or_default().push(dependent);
        }
    }
    let scopes: Vec<Scope> = by_tenant.keys().copied().collect();
    let deleted = deleted_tenants(admin, &scopes).await?.into_iter();
    Ok(deleted.filter_map(|tenant| Some(Leftovers { dependents: by_tenant.remove(&tenant.scope)?, tenant })).collect())
}

/// Returns the keys and teams that are allowed to use marketplace suppliers.
fn marketplace_buyers(admin: &Admin) -> Vec<Scope> {
    let status = admin.app.marketplace.status_json();
    let parse = |text: &String| {
        let (kind, id) = text.split_once(':')?;
        let kind = [ScopeKind::Key, ScopeKind::Team].into_iter().find(|known| format::kind(*known) == kind)?;
        Some(Scope { kind, id: parse_id(id)? })
    };
    status["allowed"].as_object().into_iter().flat_map(serde_json::Map::keys).filter_map(parse).collect()
}

/// Removes the settings in `leftovers` and writes an audit entry for each tenant. Returns the names of the schedules
/// that were deleted because they had no other entries.
async fn remove_leftovers(
    admin: &Admin,
    leftovers: &[Leftovers],
    actor: &Actor,
) -> Result<BTreeSet<Arc<str>>, AdminError> {
    admin.keys.revoke_deleted_keys(&leftovers.iter().map(|leftovers| leftovers.tenant.scope).collect()).await?;
    let database = admin.identity.database();
    let mut scheduled = BTreeSet::new();
    let mut caches = Vec::new();
    let mut routed = BTreeSet::new();
    let mut guarded = BTreeSet::new();
    let mut buyers = BTreeSet::new();
    for Leftovers { tenant: DeletedTenant { scope, .. }, dependents } in leftovers {
        for dependent in dependents {
            match dependent {
                Dependent::Schedule(_) => _ = scheduled.insert(*scope),
                Dependent::Reservation { model, team, from_quarter } => {
                    let none =
                        Guarantee { team: *team, percent: 0, from_quarter: *from_quarter, until_quarter: u64::MAX };
                    admin
                        .capacity
                        .propose(Op::Replicas { pool: model.clone(), change: ReplicaChange::Guarantee(none) })
                        .await?;
                }
                Dependent::Cache => caches.push(*scope),
                Dependent::RoutingRule { .. } => _ = routed.insert(*scope),
                Dependent::McpGrant(_) => admin.identity.remove_mcp_grants(*scope).await?,
                Dependent::AlertRule(name) => _ = crate::alert_settings::delete_alert_rule(admin, name).await?,
                Dependent::CapturePolicy => _ = query(admin, database.delete_capture_policy(*scope)).await?,
                Dependent::CaptureReader => _ = query(admin, database.delete_capture_reader(*scope)).await?,
                Dependent::Guardrail(_) | Dependent::CodingAgent => _ = guarded.insert(RuleScope::Tenant(*scope)),
                Dependent::MarketplaceAccess => _ = buyers.insert(format::scope(*scope)),
            }
        }
    }
    let by = actor.to_string();
    let emptied =
        if scheduled.is_empty() { BTreeSet::new() } else { admin.time_rules.remove_tenants(&scheduled, &by).await? };
    remove_caches(admin, &caches).await?;
    remove_from_routing_rules(admin, routed, &by).await?;
    if !guarded.is_empty() {
        admin.settings.rules.remove_scopes(guarded, &by).await?;
    }
    if !buyers.is_empty() {
        let marketplace = &admin.app.marketplace;
        marketplace.update_agreement(|agreement| agreement.allowed.retain(|scope, _| !buyers.contains(scope))).await?;
    }
    for leftovers in leftovers {
        admin.identity.record_audit(audit_entry(leftovers, actor)).await;
    }
    Ok(emptied)
}

/// Removes `scopes` from the routing rules of all models, and deletes the rules that list no other team or key.
async fn remove_from_routing_rules(admin: &Admin, scopes: BTreeSet<Scope>, by: &str) -> Result<(), AdminError> {
    if scopes.is_empty() {
        return Ok(());
    }
    let edit = crate::settings::rule_edits::replace_tenants(move |kind, entry| {
        parse_id(entry).is_none_or(|id| !scopes.contains(&Scope { kind, id })).then(|| entry.to_owned())
    });
    Box::pin(admin.settings.models.change(edit.into(), None, by)).await.map(drop)
}

/// Disables the response caches of `scopes`, and deletes their cached responses on all nodes.
async fn remove_caches(admin: &Admin, scopes: &[Scope]) -> Result<(), AdminError> {
    for &scope in scopes {
        let removal = admin.identity.database().remove_cache_settings(scope);
        admin.identity.run_while_up(removal).await.map_err(StoreError::from)?;
    }
    // Each broadcast can wait for an unresponsive node, so they run concurrently.
    join_all(scopes.iter().map(|&scope| cache_sync::broadcast_change(&admin.app, admin.capacity.leader(), scope)))
        .await;
    Ok(())
}

/// Builds the audit entry for removed settings. It identifies the tenant by ID, because its name may have been erased.
fn audit_entry(Leftovers { tenant, dependents }: &Leftovers, actor: &Actor) -> ExternalChange {
    let kind = format::kind(tenant.scope.kind);
    ExternalChange {
        actor: actor.clone(),
        action: format!("{kind}.remove_settings"),
        target_kind: kind,
        target_name: format::scope(tenant.scope),
        detail: serde_json::json!({ "removed": dependents.iter().map(Dependent::to_string).collect::<Vec<_>>() }),
    }
}

fn describe(Leftovers { tenant, dependents }: &Leftovers) -> String {
    let settings: Vec<String> = dependents.iter().map(Dependent::to_string).collect();
    let settings = join_list(&settings, settings.len());
    format!("Removed the settings of {} \"{}\": {settings}.", noun(tenant.scope.kind), tenant.name)
}

fn noun(kind: ScopeKind) -> &'static str {
    if kind == ScopeKind::Key { "API key" } else { format::kind(kind) }
}
