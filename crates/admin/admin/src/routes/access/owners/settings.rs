//! Validates the settings in a request to create or update a user or team, and converts them to their stored form.

use crate::error::AdminError;
use crate::input::fields::parse_allowed_ips;
use crate::routes::shared::limit_fields;
use crate::state::Admin;
use crate::tenants::team_id;
use admin_api::Patch;
use admin_api::access::owners::OwnerSettings;
use admin_api::access::teams::TeamSettings;
use admin_api::access::users::{self as api, UserSettings};
use ledger::model::{Priority, TeamId};
use store::identity::{MemberKeysPatch, OwnerPatch};
use store::role::Role;

fn parse_owner_settings(settings: OwnerSettings) -> Result<OwnerPatch, AdminError> {
    let OwnerSettings { tag, profile, suspended, limits } = settings;
    Ok(OwnerPatch {
        tag: tag.into_value_or_empty(),
        profile: profile.into_value_or_empty(),
        suspended,
        limits: limit_fields::parse(&limits)?,
        ..OwnerPatch::default()
    })
}

pub(crate) async fn parse_user_settings(admin: &Admin, settings: UserSettings) -> Result<OwnerPatch, AdminError> {
    let UserSettings { email, role, team, owner } = settings;
    let team = match team.into_text_change() {
        Some(Some(team)) => Some(Some(team_id(admin, &team).await?)),
        other => other.map(|_| None),
    };
    Ok(OwnerPatch {
        email: email.into_text_change(),
        role: role.map(stored_role),
        team,
        ..parse_owner_settings(owner)?
    })
}

pub(crate) async fn parse_team_settings(admin: &Admin, settings: TeamSettings) -> Result<OwnerPatch, AdminError> {
    let TeamSettings {
        parent,
        member_profile,
        member_models,
        member_priority,
        member_keys,
        regions,
        allowed_ips,
        owner,
    } = settings;
    let change = parse_owner_settings(owner)?;
    let members = MemberKeysPatch {
        profile: member_profile.into_value_or_empty(),
        models: member_models.into_value_or_empty(),
        priority: member_priority.into_change().map(|priority| priority.map(Priority)),
        max_keys: member_keys,
    };
    let regions = regions.into_value_or_empty();
    let parent = parse_parent(admin, parent).await?;
    Ok(OwnerPatch { parent, members, regions, allowed_ips: parse_allowed_ips(allowed_ips)?, ..change })
}

async fn parse_parent(admin: &Admin, parent: Patch<String>) -> Result<Option<Option<TeamId>>, AdminError> {
    let change = parent.into_text_change();
    let Some(Some(name)) = change else { return Ok(change.map(|_| None)) };
    Ok(Some(Some(team_id(admin, &name).await?)))
}

fn stored_role(role: api::Role) -> Role {
    match role {
        api::Role::GatewayUser => Role::GatewayUser,
        api::Role::GatewayAdmin => Role::GatewayAdmin,
        api::Role::RootAdmin => Role::RootAdmin,
        api::Role::TeamLead => Role::TeamLead,
        api::Role::Auditor => Role::Auditor,
        api::Role::Finance => Role::Finance,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_api_accepts_every_stored_role() {
        for role in Role::ALL {
            assert_eq!(stored_role(serde_json::from_value(role.as_str().into()).unwrap()), role);
        }
    }
}
