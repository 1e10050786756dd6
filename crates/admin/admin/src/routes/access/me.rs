//! `GET /me`: shows the caller's usage, remaining quotas and their reset times, and the available models with their
//! prices. Agents can check this before they start.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::routes::capture::settings;
use crate::routes::limits::quotas::{model_quota_statuses, quota_status, quota_usage};
use crate::state::Admin;
use admin_api::Patch;
use admin_api::access::me::{CallerKey, CallerLimit, CallerModel, CallerUsage, LimitHolder, Me};
use admin_api::limits::quotas::QuotaStatus;
use axum::extract::State;
use base::clock::wall_us;
use engine::routing::ResolvedModel;
use engine::routing::price_lookup::first_target_price;
use ledger::model::{Scope, ScopeKind};
use store::format::{kind, rfc3339};
use store::identity::{
    Caller, Dollars, KeyRef, LIMITS, Limits, ModelQuotas, Owner, OwnerRef, OwnerSettings, PayerError, ReportSize,
    RouteGroup, TEAM_HEADER,
};
use store::team_history::TeamHistory;
use store::usage::{GroupBy, Month, ReportFilter, usage_report};

pub(crate) async fn me(State(admin): State<Admin>, principal: AdminPrincipal, input: Input) -> Outcome<Me> {
    let Some(caller) = principal.caller else {
        return Ok(Reply::ok(&Me { admin: true, models: allowed_models(&admin, |_| true), ..Me::default() }));
    };
    let end_user = crate::input::fields::payer_name(&input.head.headers, caller.end_user_source())?;
    let team = crate::input::fields::payer_name(&input.head.headers, caller.user().map(|_| TEAM_HEADER))?;
    let paying = match (end_user, team) {
        (Some(end_user), _) => admin.identity.caller_for_end_user(&caller, &end_user).await,
        (None, Some(team)) => admin.identity.caller_for_team(&caller, &team).await,
        (None, None) => Ok(caller),
    };
    let caller = paying.map_err(|error| match error {
        PayerError::StoresDown => AdminError::Unavailable("the key store".to_owned()),
        other => AdminError::Forbidden(other.to_string()),
    })?;
    let id = caller.key_id();
    let key = admin.identity.key(&KeyRef::Id(id)).await?;
    let teams = match caller.user() {
        Some(user) => admin.identity.user_teams(user).await?.into_iter().map(|(_, name)| name).collect(),
        None => Vec::new(),
    };
    let mut limits = caller_limits(&admin, id.scope(), &caller.key_name, (&key.limits, &key.model_quotas), key.version);
    let mut user = None;
    let mut team = None;
    for (kind, name) in [(ScopeKind::User, &mut user), (ScopeKind::Team, &mut team)] {
        let Some(listed) = caller.owners.find(kind) else { continue };
        let owner = admin.identity.owner(kind, &OwnerRef::Id(listed.scope.id)).await?;
        limits.extend(caller_limits(
            &admin,
            owner.scope,
            &owner.name,
            (&owner.limits, &owner.model_quotas),
            owner.version,
        ));
        *name = Some(owner.name.clone());
    }
    if let Some(own) = caller.team() {
        for Owner { scope, settings: OwnerSettings { name, limits: set, .. }, model_quotas, version, .. } in
            admin.identity.ancestors(own).await?
        {
            limits.extend(caller_limits(&admin, scope, &name, (&set, &model_quotas), version));
        }
    }
    let used = monthly_usage(&admin, &caller, &teams).await;
    Ok(Reply::ok(&Me {
        admin: false,
        key: Some(CallerKey {
            name: caller.key_name.to_string(),
            scopes: key_scopes(&caller),
            prefix: caller.key_prefix.to_string(),
            expires_at: caller.expires_at.map(rfc3339),
        }),
        user: or_null(user),
        team: or_null(team),
        teams: Some(teams),
        role: or_null(caller.role.map(|role| role.as_str().to_owned())),
        opens_admin_routes: Some(caller.scopes.allows(RouteGroup::Admin)),
        makes_keys: Some(caller.user().is_some() && caller.scopes.allows(RouteGroup::SelfService)),
        used: or_null(used),
        limits,
        capture: settings::notices(&admin, &caller).await?,
        models: allowed_models(&admin, |found| caller.has_access() && admin.app.can_use_model(&caller, found)),
        no_access: (!caller.has_access()).then(|| PayerError::NoAccess.to_string()),
    }))
}

fn key_scopes(caller: &Caller) -> Vec<String> {
    let allowed = RouteGroup::ALL.into_iter().filter(|group| caller.scopes.allows(*group));
    allowed.map(|group| group.as_str().to_owned()).collect()
}

/// Converts an `Option` to a response field that serializes `None` as an explicit `null` instead of being omitted.
fn or_null<T>(value: Option<T>) -> Patch<T> {
    value.map_or(Patch::Clear, Patch::Set)
}

/// Returns this month's usage for the caller's user, or for the API key if it has no user. Usage is reported even if no
/// limit is set. Returns `None` if the database query fails.
async fn monthly_usage(admin: &Admin, caller: &Caller, user_teams: &[String]) -> Option<CallerUsage> {
    let calendar = admin.quotas.calendar.clone();
    let month = Month::from_wall_us(base::clock::wall_us(), &calendar)?;
    // A key without the scope `own` must not reveal what its user does in other teams.
    let is_narrow = !caller.scopes.allows(RouteGroup::SelfService);
    let is_outside_teams = is_narrow && caller.team().is_none() && !user_teams.is_empty();
    let only = ReportFilter {
        user: caller.user(),
        teams: caller.team().filter(|_| is_narrow && caller.user().is_some()).map(TeamHistory::without_subteams),
        key: (caller.user().is_none() || is_outside_teams).then_some(caller.key_id()),
        ..ReportFilter::default()
    };
    let rows = admin.identity.run_report(ReportSize::Page, move |database| async move {
        usage_report(&database, &[GroupBy::Model], &only, month.period, &calendar)
            .await
            .map_err(crate::reports::to_store_error)
    });
    let rows = rows.await.ok()?;
    Some(CallerUsage {
        month: month.to_string(),
        models: crate::routes::spend::usage_report::as_json(&[GroupBy::Model], &rows),
    })
}

/// Returns every limit of the key, user or team `scope`, including the current usage of each quota. `groups` contains
/// its per-model quotas.
fn caller_limits(
    admin: &Admin,
    scope: Scope,
    name: &str,
    (limits, groups): (&Limits, &[ModelQuotas]),
    version: u64,
) -> Vec<CallerLimit> {
    let ledger = limits.to_tenant_limits(scope, version, wall_us());
    let holder = || LimitHolder { of: kind(scope.kind).to_owned(), name: name.to_owned() };
    let quotas = quota_usage(admin, &ledger).into_iter().map(|used| quota_status(&used));
    let limits = &limits.with_scheduled(&admin.quotas.effective_limits(&ledger));
    let rates = LIMITS.iter().filter(|row| row.quota().is_none() && row.get(limits) > 0);
    let rates = rates.map(|row| CallerLimit {
        whose: holder(),
        limit: row.get(limits),
        limit_of: Some(row.name.to_owned()),
        ..CallerLimit::default()
    });
    let quotas = quotas.chain(model_quota_statuses(admin, &ledger, groups));
    quotas.map(|status| quota_limit(holder(), status)).chain(rates).collect()
}

fn quota_limit(holder: LimitHolder, status: QuotaStatus) -> CallerLimit {
    let QuotaStatus {
        quota,
        limit,
        soft,
        used,
        pending,
        left,
        window,
        used_before,
        resets_at,
        spent_at_this_pace,
        models,
        extra: _,
    } = status;
    CallerLimit {
        whose: holder,
        limit,
        limit_of: None,
        quota: Some(quota),
        models,
        soft: Some(soft),
        used: Some(used),
        pending: Some(pending),
        left: Some(left),
        window: Some(window),
        used_before: Some(used_before),
        resets_at: or_null(resets_at),
        spent_at_this_pace: or_null(spent_at_this_pace),
    }
}

/// Returns the models that the caller can use, with their prices if they have any.
fn allowed_models(admin: &Admin, is_allowed: impl Fn(&ResolvedModel) -> bool) -> Vec<CallerModel> {
    let configured = admin.app.pools.served_config();
    let aliases = configured.served.aliases.iter().map(|(alias, model)| (alias.as_str(), model.as_str()));
    let models = configured.served.pools().map(|(name, _)| (name, name)).chain(aliases);
    let per_million = |nano_usd_per_1k: u64| Dollars(nano_usd_per_1k.saturating_mul(1_000)).to_string();
    let models = models.filter(|(name, _)| admin.app.pools.find(name).is_some_and(|found| is_allowed(&found))).map(
        |(name, model)| {
            let price =
                admin.app.pools.find(model).and_then(|found| first_target_price(&*admin.app.prices, name, &found));
            CallerModel {
                name: name.to_owned(),
                input_usd_per_million: price.as_ref().map(|price| per_million(price.input_nano_usd_per_1k)),
                output_usd_per_million: price.as_ref().map(|price| per_million(price.output_nano_usd_per_1k)),
            }
        },
    );
    models.collect()
}
