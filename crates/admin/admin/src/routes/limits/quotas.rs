//! `/api/v1/admin/quotas`: daily and monthly token quotas and budgets, their usage in the ledger, and manual
//! adjustments of that usage.
//!
//! A scope is written as `key:NAME`, `user:NAME` or `team:NAME`. An ID can be used in place of any name.

use super::time_rules;
use crate::auth::principal::AdminPrincipal;
use crate::changes::{audit, authorize};
use crate::error::AdminError;
use crate::input::fields::{PathName as Path, expected_version};
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::limits::burn_rate::exhausted_in_us;
use crate::limits::quotas::QuotaUse;
use crate::routes::shared::{limit_fields, new_quotas, unpriced};
use crate::state::Admin;
use crate::tenants::{Tenant, find_tenant, parse_scope_kind};
use admin_api::limits::quotas::{
    self, AdjustQuotaRequest, ListQuotasQuery, QuotaExtra, QuotaList, QuotaListEntry, QuotaStatus, ScopeQuotas,
    SetQuotasRequest,
};
use axum::extract::State;
use base::clock::wall_us;
use ledger::model::{KeyId, QuotaKind, Scope, ScopeKind, TenantLimits};
use store::format::{self, parse_id, rfc3339};
use store::identity::{
    IdempotentRequest, KeyPatch, KeyRef, LIMIT_MAX, ModelQuotas, OwnerPatch, OwnerRef, parse_quota, quota_name,
};

/// The number of keys, users and teams on each page of the quota list.
const PAGE_SIZE: usize = 500;

/// Lists the keys, users and teams that have quota usage. If the `near` parameter is set, lists only those that have
/// used at least that percentage of a quota.
pub(crate) async fn list(State(admin): State<Admin>, input: Input<ListQuotasQuery>) -> Outcome<QuotaList> {
    let ListQuotasQuery { after, near } = input.query()?;
    let after = after.map(|after| {
        let unknown = || AdminError::invalid("after", "must be the `next` value from the previous page of results");
        let (kind, id) = after.split_once(':').ok_or_else(unknown)?;
        Ok::<_, AdminError>(Scope {
            kind: parse_scope_kind(kind).ok_or_else(unknown)?,
            id: parse_id(id).ok_or_else(unknown)?,
        })
    });
    let page = match near {
        None => admin.quotas.list(after.transpose()?, PAGE_SIZE),
        Some(percent) => near_limits(&admin, after.transpose()?, percent.into()),
    };
    let names = admin.identity.names(&page.iter().map(|(scope, _)| *scope).collect::<Vec<_>>()).await;
    let next = if page.len() == PAGE_SIZE { page.last().map(|(scope, _)| format::scope(*scope)) } else { None };
    let mut scopes = Vec::new();
    for (scope, uses) in page.iter().filter(|(scope, _)| !scope.is_mcp()) {
        if !scope.is_per_model() {
            scopes.push(QuotaListEntry {
                scope: format::scope(*scope),
                name: names.get(scope).cloned(),
                quotas: uses.iter().map(quota_status).collect(),
                model_quotas: None,
            });
        } else if let Ok(Some(owner)) = admin.identity.model_quota_owner(*scope).await {
            let statuses =
                uses.iter().map(|used| QuotaStatus { models: Some(owner.models.clone()), ..quota_status(used) });
            scopes.push(QuotaListEntry {
                scope: format::scope(owner.scope),
                model_quotas: Some(statuses.collect()),
                name: Some(owner.name),
                quotas: Vec::new(),
            });
        }
    }
    Ok(Reply::ok(&QuotaList { scopes, next }))
}

fn near_limits(admin: &Admin, mut after: Option<Scope>, percent: u64) -> Vec<(Scope, Vec<QuotaUse>)> {
    let mut found = Vec::new();
    loop {
        let page = admin.quotas.list(after, PAGE_SIZE);
        after = page.last().map(|(scope, _)| *scope);
        let is_last = page.len() < PAGE_SIZE;
        found.extend(page.into_iter().filter(|(_, uses)| uses.iter().any(|quota| quota.is_near_limit(percent))));
        if is_last || found.len() >= PAGE_SIZE {
            found.truncate(PAGE_SIZE);
            return found;
        }
    }
}

pub(crate) async fn show(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    Path(scope): Path,
    _: Input,
) -> Outcome<ScopeQuotas> {
    let tenant = find_tenant(&admin, &scope, None).await?;
    principal.require_view(tenant.team)?;
    Ok(Reply::ok(&with_notes(&admin, &tenant, None).await))
}

/// Builds the response that shows the quotas of a key, user or team. Adds a warning to `notes` if a budget covers
/// models that have no price.
async fn with_notes(admin: &Admin, tenant: &Tenant, mut notes: Option<Vec<String>>) -> ScopeQuotas {
    let quotas = scope_quotas(admin, tenant).await;
    if let Some(note) = unpriced::note_for_owner(admin, tenant.scope).await {
        notes.get_or_insert_default().push(note);
    }
    ScopeQuotas { notes, ..quotas }
}

pub(crate) async fn set(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    Path(scope): Path,
    mut input: BodyInput<SetQuotasRequest>,
) -> Outcome<ScopeQuotas> {
    // The body is received first, so that a slow client cannot delay the change after the permission check.
    let request = input.unvalidated_body().await?;
    let tenant = find_tenant(&admin, &scope, Some(&principal)).await?;
    let mut request = request.validate()?;
    request.version = expected_version(request.version, &input.head.headers)?;
    Ok(Reply::ok(&set_quotas(&admin, &principal, &tenant, request).await?))
}

/// Sets the quotas of `tenant`, which must have been looked up with the caller's permissions.
pub(crate) async fn set_quotas(
    admin: &Admin,
    principal: &AdminPrincipal,
    tenant: &Tenant,
    request: SetQuotasRequest,
) -> Result<ScopeQuotas, AdminError> {
    authorize(principal, &quotas::SET.operation)?;
    let SetQuotasRequest { limits, models, version, keep } = request;
    let limits = limit_fields::parse(&limits)?;
    time_rules::check_keep(principal, keep)?;
    if !limits.has_only_quotas() {
        return Err(AdminError::invalid(
            "body",
            "This endpoint sets only budgets and quotas, not rate limits or other settings. To change those, use \
             `PATCH` on the API key, user or team, e.g. `PATCH /api/v1/admin/keys/NAME`.",
        ));
    }
    if !models.is_empty() {
        if version.is_some_and(|version| version != tenant.version) {
            return Err(store::error::StoreError::Stale { now: tenant.version }.into());
        }
        admin.identity.set_model_quotas(tenant.scope, &models, &limits, &principal.actor).await?;
        let mut notes: Vec<_> = models.iter().filter_map(|model| admin.unknown_model_warning(model)).collect();
        if keep {
            notes.push("`keep` has no effect with `models`, because schedules never change per-model quotas.".into());
        }
        let updated = find_tenant(admin, &format::scope(tenant.scope), None).await?;
        notes.extend(new_quotas::note_for_models(&tenant.model_quotas, &updated.model_quotas));
        return Ok(with_notes(admin, &updated, Some(notes)).await);
    }
    let id = tenant.scope.id;
    match tenant.scope.kind {
        ScopeKind::Key => {
            let change = KeyPatch { limits, version, ..KeyPatch::default() };
            admin.identity.update_key(&KeyRef::Id(KeyId(id)), &change, &principal.actor).await?;
        }
        kind @ (ScopeKind::User | ScopeKind::Team) => {
            let change = OwnerPatch { limits, version, ..OwnerPatch::default() };
            admin.identity.update_owner(kind, &OwnerRef::Id(id), &change, &principal.actor).await?;
        }
        ScopeKind::Session => {}
    }
    time_rules::pin_limits(admin, tenant.scope, &limits, false, keep, principal).await?;
    let updated = find_tenant(admin, &format::scope(tenant.scope), None).await?;
    let note = new_quotas::note((tenant.scope, &tenant.name), &tenant.limits, &updated.limits);
    Ok(with_notes(admin, &updated, note.map(|note| vec![note])).await)
}

/// Increases or decreases a quota's usage in the current window.
pub(crate) async fn adjust(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    Path(scope): Path,
    mut input: BodyInput<AdjustQuotaRequest>,
) -> Outcome<ScopeQuotas> {
    let (AdjustQuotaRequest { quota, delta }, bytes) = input.body_with_bytes().await?;
    let kind = parse_quota("quota", &quota)?;
    let tenant = find_tenant(&admin, &scope, Some(&principal)).await?;
    if tenant.limits.quota(kind) == 0 {
        return Err(AdminError::invalid(
            "quota",
            format!("\"{scope}\" has no `{quota}` quota to adjust. Set one with `gateway budget set` first."),
        ));
    }
    let limits = tenant.limits.to_tenant_limits(tenant.scope, tenant.version, wall_us());
    let is_done = match principal.idempotency_token(&input.head.headers, &format!("adjust {scope}"), &bytes)? {
        None => admin.quotas.adjust(limits, kind, delta, &principal.actor.to_string()).await.map(|()| true)?,
        Some(idempotency) => adjust_once(&admin, &principal, &idempotency, limits, kind, delta).await?,
    };
    if is_done {
        let detail = serde_json::json!({ "quota": quota, "delta": delta });
        audit(&admin, &principal, "quota.adjust", "quota", &format::scope(tenant.scope), detail).await;
    }
    Ok(Reply::ok(&scope_quotas(&admin, &tenant).await))
}

/// Adds `delta` to a quota's usage in the cluster's counters, at most once per idempotency key. Returns `false` if the
/// adjustment was already made.
///
/// The idempotency key is claimed before the counters change and is confirmed afterward. A retry between these steps is
/// rejected, because it is unknown whether the first request succeeded.
pub(crate) async fn adjust_once(
    admin: &Admin,
    principal: &AdminPrincipal,
    idempotency: &IdempotentRequest,
    limits: TenantLimits,
    kind: QuotaKind,
    delta: i64,
) -> Result<bool, AdminError> {
    if admin.identity.claim_idempotency_key(idempotency).await? {
        return Ok(false);
    }
    let adjusted = admin.quotas.adjust(limits, kind, delta, &principal.actor.to_string()).await;
    match adjusted {
        Err(error @ AdminError::Indeterminate(_)) => return Err(error),
        Err(error) => {
            admin.identity.release_idempotency_key(idempotency).await?;
            return Err(error);
        }
        Ok(()) => {}
    }
    if let Err(error) = admin.identity.complete_idempotent_request(idempotency).await {
        tracing::warn!(%error, "adjusted a quota, but failed to confirm the request's Idempotency-Key");
    }
    Ok(true)
}

/// Returns the quotas and budgets of a key, user or team, with their usage, in their admin API representation.
pub(crate) async fn scope_quotas(admin: &Admin, tenant: &Tenant) -> ScopeQuotas {
    // Without the database, it is unknown which part of a limit is a temporary increase.
    let extras = admin.identity.quota_increases(tenant.scope).await.unwrap_or_default();
    let ledger = tenant.limits.to_tenant_limits(tenant.scope, tenant.version, wall_us());
    let with_extra = |used: &QuotaUse| {
        let extra = extras.iter().find(|extra| extra.quota == used.kind && extra.raised_to == used.limit);
        let extra = extra.map(|extra| QuotaExtra { amount: extra.amount, until: rfc3339(extra.ends_at) });
        QuotaStatus { extra, ..quota_status(used) }
    };
    ScopeQuotas {
        scope: format::scope(tenant.scope),
        name: tenant.name.clone(),
        version: tenant.version,
        quotas: quota_usage(admin, &ledger).iter().map(with_extra).collect(),
        model_quotas: model_quota_statuses(admin, &ledger, &tenant.model_quotas),
        notes: None,
    }
}

/// Returns the limit and usage of each per-model quota in `groups`. `owner` contains the general limits of the key,
/// user or team that has these quotas.
pub(crate) fn model_quota_statuses(admin: &Admin, owner: &TenantLimits, groups: &[ModelQuotas]) -> Vec<QuotaStatus> {
    let statuses = groups.iter().flat_map(|group| {
        let uses = quota_usage(admin, &group.to_tenant_limits(owner)).into_iter();
        uses.map(|used| QuotaStatus { models: Some(group.models.clone()), ..quota_status(&used) })
    });
    statuses.collect()
}

/// Returns the quota of a key, user or team that is closest to its limit, counting both used and reserved amounts and
/// including per-model quotas. Returns `None` if there are no quotas.
pub(crate) fn fullest_quota(admin: &Admin, owner: &TenantLimits, groups: &[ModelQuotas]) -> Option<QuotaStatus> {
    let utilization = |status: &QuotaStatus| {
        (u128::from(status.used) + u128::from(status.pending)) * 1_000_000 / u128::from(status.limit.max(1))
    };
    let own_quotas = quota_usage(admin, owner);
    own_quotas.iter().map(quota_status).chain(model_quota_statuses(admin, owner, groups)).max_by_key(utilization)
}

/// Returns the current usage of each quota in `tenant`. A quota that the cluster's counters do not track yet has zero
/// usage. The limits are taken from `tenant` and the active schedules, because the counters may not reflect a recent
/// limit change yet.
pub(crate) fn quota_usage(admin: &Admin, tenant: &TenantLimits) -> Vec<QuotaUse> {
    let tenant = &admin.quotas.effective_limits(tenant);
    let known = admin.quotas.usage(tenant.scope);
    let uses = tenant.quotas.iter().map(|(kind, limit)| {
        let used = known.iter().find(|used| used.kind == kind).copied();
        QuotaUse {
            limit: limit.most,
            soft: limit.soft,
            ..used.unwrap_or_else(|| admin.quotas.empty_usage(tenant, kind))
        }
    });
    uses.collect()
}

/// Returns the API form of a quota's usage.
pub(crate) fn quota_status(used: &QuotaUse) -> QuotaStatus {
    let now = wall_us();
    let time_after = |wait_us: u64| rfc3339(now.saturating_add(wait_us));
    QuotaStatus {
        quota: quota_name(used.kind).to_owned(),
        limit: used.limit,
        soft: used.soft,
        used: used.used,
        pending: used.pending,
        left: used.limit.saturating_sub(used.used.saturating_add(used.pending)).min(LIMIT_MAX),
        window: used.window,
        used_before: used.previous_used,
        resets_at: used.resets_in_us.map(time_after),
        spent_at_this_pace: exhausted_in_us(used, now).map(time_after),
        models: None,
        extra: None,
    }
}
