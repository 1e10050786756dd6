//! Converts the settings of an API key between their stored form and the admin API: requests, responses and exports.
//!
//! The API's types are destructured and built without `..`, so a new setting does not compile until all three have it.

use crate::auth::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::input::fields::{parse_allowed_ips, parse_day};
use crate::routes::access::mcp_delegation;
use crate::routes::shared::limit_fields;
use crate::state::Admin;
use crate::tenants::{effective_team, resolve_key_user, team_id};
use admin_api::access::keys::{self as api, ApiKey};
use admin_api::{LimitsUpdate, Patch};
use base::clock::cluster_wall_us;
use gateway_config::calendar::Calendar;
use ledger::model::{Priority, ScopeKind, TeamId, UserId};
use store::format::rfc3339;
use store::identity::{Delegation, Key, KeyPatch, KeySettings, OwnerRef, RouteGroup, Scopes, Tier};
use tenants::fields::non_empty;

/// Validates and authorizes the requested API key settings, and converts them to a `KeyPatch`. `current` is the key
/// being updated, or `None` when a key is being created.
pub(crate) async fn parse_settings(
    admin: &Admin,
    principal: &AdminPrincipal,
    current: Option<&Key>,
    settings: api::KeySettings,
) -> Result<KeyPatch, AdminError> {
    let api::KeySettings {
        tier,
        priority,
        priority_ceiling,
        user,
        team,
        scopes,
        models,
        tag,
        expires_in_s,
        expires_on,
        profile,
        suspended,
        people_by,
        people_profile,
        allowed_ips,
        limits,
    } = settings;
    let mut change = KeyPatch {
        limits: limit_fields::parse(&limits)?,
        tier: tier.map(stored_tier),
        priority: priority.map(Priority),
        ceiling: priority_ceiling.map(Priority),
        scopes: scopes.into_value_or_empty().map(Scopes::parse).transpose()?,
        models: models.into_value_or_empty(),
        tag: tag.into_value_or_empty(),
        expires_at: expiry_time(expires_in_s).into_change(),
        user: match user.into_text_change() {
            Some(Some(user)) => Some(Some(resolve_key_user(admin, principal, &user).await?)),
            other => other.map(|_| None),
        },
        team: match team.into_text_change() {
            Some(Some(team)) => Some(Some(team_id(admin, &team).await?)),
            other => other.map(|_| None),
        },
        profile: profile.into_value_or_empty(),
        suspended,
        end_user_source: people_by.into_value_or_empty().map(|source| source.trim().to_lowercase()),
        end_user_profile: people_profile.into_value_or_empty(),
        allowed_ips: parse_allowed_ips(allowed_ips)?,
        name: None,
        delegation: None,
        version: None,
    };
    authorize(admin, principal, current, &change).await?;
    mcp_delegation::check_key_change(admin, principal, current, &change).await?;
    if let Some(day) = expires_on {
        let day = parse_day("expires_on", &day)?;
        let team = change.team.unwrap_or(current.and_then(|key| key.caller.team()));
        let user = change.user.unwrap_or(current.and_then(|key| key.caller.user()));
        change.expires_at = Some(Some(end_of_day(admin, day, team, user).await?));
    }
    Ok(change)
}

/// Checks that the caller is allowed to give an API key the team and scopes in `change`.
async fn authorize(
    admin: &Admin,
    principal: &AdminPrincipal,
    current: Option<&Key>,
    change: &KeyPatch,
) -> Result<(), AdminError> {
    if let Some(team @ Some(_)) = change.team {
        principal.require_view(team)?;
    }
    if change.scopes.is_some_and(|scopes| scopes.allows(RouteGroup::Admin)) {
        let role = match change.user.unwrap_or(current.and_then(|key| key.caller.user())) {
            Some(user) => Some(admin.identity.owner(ScopeKind::User, &OwnerRef::Id(user.0)).await?.role),
            None => None,
        };
        principal.authorize(Action::GrantScope(RouteGroup::Admin, role))?;
    }
    if change.scopes.is_some_and(|scopes| scopes.allows(RouteGroup::SelfService))
        && !current.is_some_and(|key| key.caller.scopes.allows(RouteGroup::SelfService))
    {
        principal.authorize(Action::GrantScope(RouteGroup::SelfService, None))?;
    }
    Ok(())
}

/// Builds a new API key from the settings in `change`, using defaults for the settings that `change` omits.
pub(crate) fn new_key(admin: &Admin, name: &str, change: KeyPatch, delegation: Delegation) -> KeySettings {
    // An explicit priority overrides the tier's priority. An explicitly chosen tier overrides the configured default.
    let priority = change.priority.or(change.tier.is_none().then_some(Priority(admin.default_priority)));
    KeyPatch { priority, delegation: Some(delegation), ..change }.create(name, cluster_wall_us())
}

/// Returns the request that gives a key its `settings`. `limits` are those that no profile or increase determines.
pub(crate) fn export(settings: &KeySettings, limits: LimitsUpdate) -> api::KeySettings {
    let text = |text: &str| Patch::set_if_some(non_empty(text).map(str::to_owned));
    api::KeySettings {
        tier: TIERS.into_iter().find(|tier| stored_tier(*tier) == settings.tier && *tier != api::Tier::Standard),
        priority: Some(settings.priority.0),
        priority_ceiling: (settings.ceiling != settings.priority).then_some(settings.ceiling.0),
        user: Patch::set_if_some(settings.user.map(hex::encode)),
        team: Patch::set_if_some(settings.team.map(hex::encode)),
        scopes: Patch::Set(settings.scopes.names().map(str::to_owned).collect()),
        models: Patch::Set(settings.models.clone()),
        tag: text(&settings.tag),
        // An export has the time of expiration instead.
        expires_in_s: Patch::Keep,
        expires_on: None,
        profile: text(&settings.profile),
        suspended: Some(settings.suspended_at.is_some()),
        people_by: text(&settings.end_user_source),
        people_profile: text(&settings.end_user_profile),
        allowed_ips: Patch::Set(settings.allowed_ips.to_strings()),
        limits,
    }
}

/// Converts a stored API key to its admin API representation. The fields that only some endpoints have are left empty.
pub(crate) fn view(key: &Key) -> ApiKey {
    let text = |text: &str| non_empty(text).map(str::to_owned);
    let [priority, ceiling] = key.team_priorities();
    ApiKey {
        id: hex::encode(key.id),
        prefix: key.prefix.clone(),
        name: key.name.clone(),
        tier: key.tier.as_str().to_owned(),
        priority: priority.0,
        priority_ceiling: ceiling.0,
        limits: limit_fields::view(&key.limits),
        user_id: key.user.map(hex::encode),
        user: key.user_name(),
        team_id: key.caller.team().map(hex::encode),
        team: key.team_name(),
        scopes: key.scopes.names().map(str::to_owned).collect(),
        models: key.models.clone(),
        tag: text(&key.tag),
        version: key.version,
        previous_until: key.previous_until.filter(|until| *until > cluster_wall_us()).map(rfc3339),
        created_at: rfc3339(key.created_at),
        expires_at: key.expires_at.map(rfc3339),
        revoked_at: key.revoked_at.map(rfc3339),
        suspended_at: key.suspended_at.map(rfc3339),
        last_used_on: None,
        profile: text(&key.profile),
        origin: key.source.as_ref().map(|source| source.origin.clone()),
        people_by: text(&key.end_user_source),
        people_profile: text(&key.end_user_profile),
        allowed_ips: key.allowed_ips.to_strings(),
        created_by_role: key.delegation.creator.map(|role| role.as_str().to_owned()),
        fullest_quota: None,
        month_spend_nano_usd: None,
        effective: None,
        notes: Vec::new(),
    }
}

const TIERS: [api::Tier; 4] = [api::Tier::Internal, api::Tier::Partner, api::Tier::Standard, api::Tier::External];

/// Converts an API key's priority tier from the admin API type to the storage type.
pub(crate) fn stored_tier(tier: api::Tier) -> Tier {
    match tier {
        api::Tier::Internal => Tier::Internal,
        api::Tier::Partner => Tier::Partner,
        api::Tier::Standard => Tier::Standard,
        api::Tier::External => Tier::External,
    }
}

/// Converts a key's remaining lifetime in seconds to its expiration time in Unix microseconds.
fn expiry_time(expires_in_s: Patch<u64>) -> Patch<u64> {
    match expires_in_s {
        Patch::Set(seconds) => Patch::Set(cluster_wall_us() + seconds * 1_000_000),
        other => other,
    }
}

/// Returns the time at which `day` ends, in Unix microseconds, for use as a key's expiration time. Uses the time zone
/// of the key's team, or `quotas.time_zone` if the team has none.
async fn end_of_day(
    admin: &Admin,
    day: jiff::civil::Date,
    team: Option<TeamId>,
    user: Option<UserId>,
) -> Result<u64, AdminError> {
    let team = effective_team(admin, team, user).await?;
    let zone = team.and_then(|team| team.limits.time_zone.name().map(str::to_owned));
    let calendar = zone.and_then(|zone| Calendar::for_zone(&zone).ok());
    let calendar = calendar.as_ref().unwrap_or(&admin.quotas.calendar);
    let end = calendar.end_of_day(day.year().into(), day.month().cast_unsigned(), day.day().cast_unsigned());
    let end = end.filter(|end| *end > cluster_wall_us());
    end.ok_or_else(|| AdminError::invalid("expires_on", "The expiration date must be today or later."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_api_accepts_every_stored_tier() {
        for tier in Tier::ALL {
            assert_eq!(stored_tier(serde_json::from_value(tier.as_str().into()).unwrap()), tier);
        }
    }
}
