//! Converts stored users and teams to their API form.

use crate::routes::shared::limit_fields;
use admin_api::access::teams::Team;
use admin_api::access::users::User;
use store::format::rfc3339;
use store::identity::{MemberKeys, Owner};
use tenants::fields::non_empty;

/// Converts a stored user to its admin API representation. `fullest_quota` and `notes` are left empty, because only
/// some endpoints fill them in.
pub(super) fn user_view(user: &Owner) -> User {
    User {
        id: hex::encode(user.scope.id),
        name: user.name.clone(),
        email: user.email.clone(),
        role: user.role.as_str().to_owned(),
        team_id: user.team.map(hex::encode),
        team: user.team_name.clone(),
        other_teams: Vec::new(),
        linked: user.is_linked,
        signed_in_until: user.signed_in_until.map(rfc3339),
        tag: non_empty(&user.tag).map(str::to_owned),
        profile: non_empty(&user.profile).map(str::to_owned),
        origin: user.source.as_ref().map(|source| source.origin.clone()),
        version: user.version,
        created_at: rfc3339(user.created_at),
        updated_at: rfc3339(user.updated_at),
        removed_at: user.removed_at.map(rfc3339),
        suspended_at: user.suspended_at.map(rfc3339),
        limits: limit_fields::view(&user.limits),
        fullest_quota: None,
        month_spend_nano_usd: None,
        effective: None,
        notes: Vec::new(),
    }
}

/// Converts a stored team to its admin API representation. `fullest_quota` and `notes` are left empty, because only
/// some endpoints fill them in.
pub(super) fn team_view(team: &Owner) -> Team {
    let MemberKeys { profile, models, priority, max_keys: member_keys } = &team.members;
    Team {
        id: hex::encode(team.scope.id),
        name: team.name.clone(),
        parent: team.parent_name.clone(),
        parent_id: team.parent.map(hex::encode),
        member_profile: Some(profile.clone()).filter(|profile| !profile.is_empty()),
        member_models: models.clone(),
        member_priority: priority.map(|priority| priority.0),
        member_keys: *member_keys,
        regions: team.regions.clone(),
        allowed_ips: team.allowed_ips.to_strings(),
        tag: non_empty(&team.tag).map(str::to_owned),
        profile: non_empty(&team.profile).map(str::to_owned),
        origin: team.source.as_ref().map(|source| source.origin.clone()),
        version: team.version,
        created_at: rfc3339(team.created_at),
        updated_at: rfc3339(team.updated_at),
        removed_at: team.removed_at.map(rfc3339),
        suspended_at: team.suspended_at.map(rfc3339),
        limits: limit_fields::view(&team.limits),
        fullest_quota: None,
        month_spend_nano_usd: None,
        effective: None,
        notes: Vec::new(),
    }
}
