//! Validates the settings in a request to create or update an API key, and converts them to their stored form.

use crate::auth::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::input::fields::{parse_allowed_ips, parse_day};
use crate::routes::access::mcp_delegation;
use crate::routes::shared::limit_fields;
use crate::state::Admin;
use crate::tenants::{effective_team, resolve_key_user, team_id};
use admin_api::Patch;
use admin_api::access::keys::{self as api, KeySettings};
use base::clock::cluster_wall_us;
use gateway_config::calendar::Calendar;
use ledger::model::{Priority, ScopeKind, TeamId, UserId};
use store::identity::{Delegation, Key, KeyChange, NewKey, OwnerRef, RouteGroup, Scopes, Tier};

/// Validates and authorizes the requested API key settings, and converts them to a `KeyChange`. `current` is the key
/// being updated, or `None` when a key is being created.
pub(crate) async fn parse_settings(
    admin: &Admin,
    principal: &AdminPrincipal,
    current: Option<&Key>,
    settings: KeySettings,
) -> Result<KeyChange, AdminError> {
    let KeySettings {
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
    let mut change = KeyChange {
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

/// Checks that the caller is allowed to give an API key the team and scopes in `change`, and that every node runs a
/// release that supports the requested settings.
async fn authorize(
    admin: &Admin,
    principal: &AdminPrincipal,
    current: Option<&Key>,
    change: &KeyChange,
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
pub(crate) fn new_key(admin: &Admin, name: &str, change: KeyChange, delegation: Delegation) -> NewKey {
    let KeyChange {
        tier,
        priority,
        ceiling,
        limits,
        user,
        team,
        scopes,
        models,
        tag,
        expires_at,
        profile,
        suspended,
        end_user_source: people_by,
        end_user_profile: people_profile,
        allowed_ips,
        name: _,
        delegation: _,
        version: _,
    } = change;
    let defaults = NewKey::named(name);
    NewKey {
        name: defaults.name,
        tier: tier.unwrap_or(defaults.tier),
        // An explicit priority overrides the tier's priority. An explicitly chosen tier overrides the configured default.
        priority: priority.or(tier.is_none().then_some(Priority(admin.default_priority))),
        ceiling,
        limits: limits.apply_to(defaults.limits),
        user: user.flatten(),
        team: team.flatten(),
        scopes: scopes.unwrap_or_default(),
        models: models.unwrap_or_default(),
        tag: tag.unwrap_or_default(),
        expires_at: expires_at.flatten(),
        profile: profile.unwrap_or_default(),
        suspended_at: suspended.unwrap_or(false).then(cluster_wall_us),
        end_user_source: people_by.unwrap_or_default(),
        end_user_profile: people_profile.unwrap_or_default(),
        allowed_ips: allowed_ips.unwrap_or_default(),
        delegation,
    }
}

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
