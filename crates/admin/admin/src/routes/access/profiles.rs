//! `/api/v1/admin/profiles`: named sets of limits that keys, users and teams share.

use crate::auth::principal::AdminPrincipal;
use crate::changes::authorize;
use crate::error::AdminError;
use crate::input::fields::parse_allowed_ips;
use crate::input::handler::{Input, Outcome, Reply};
use crate::routes::shared::limit_fields;
use crate::state::Admin;
use admin_api::access::profiles::{
    self, LimitProfile, ProfileAssignments, ProfileDeletion, ProfileList, SetProfileRequest,
};
use axum::extract::State;
use store::identity::Profile;
use tenants::profile::ProfileSettings;

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<ProfileList> {
    Ok(Reply::ok(&ProfileList { profiles: admin.identity.profiles().await?.into_iter().map(view).collect() }))
}

pub(crate) async fn set(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
    request: SetProfileRequest,
) -> Result<LimitProfile, AdminError> {
    authorize(principal, &profiles::SET.operation)?;
    let SetProfileRequest { allowed_ips, limits } = request;
    let limits = limit_fields::parse(&limits)?;
    let allowed_ips = parse_allowed_ips(allowed_ips)?;
    if let Some(list) = &allowed_ips {
        let current = admin.identity.profiles().await?.into_iter().find(|profile| profile.name == name);
        if current.is_some_and(|profile| profile.settings.allowed_ips != *list) {
            crate::auth::permissions::check_profile_access(admin, principal, name).await?;
        }
    }
    admin.identity.set_profile(name, &limits, allowed_ips.as_ref(), &principal.actor).await?;
    let found = admin.identity.profiles().await?.into_iter().find(|profile| profile.name == name);
    found.map(view).ok_or_else(|| AdminError::not_found("profile", name))
}

pub(crate) async fn remove(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
) -> Result<ProfileDeletion, AdminError> {
    authorize(principal, &profiles::DELETE.operation)?;
    admin.identity.remove_profile(name, &principal.actor).await.map_err(AdminError::from_lookup(name))?;
    Ok(ProfileDeletion { name: name.to_owned(), removed: true })
}

fn view(profile: Profile) -> LimitProfile {
    let Profile { name, settings: ProfileSettings { limits, allowed_ips }, version, use_counts: [keys, users, teams] } =
        profile;
    LimitProfile {
        name,
        allowed_ips: allowed_ips.to_strings(),
        version,
        had_by: ProfileAssignments { keys, users, teams },
        limits: limit_fields::view(&limits),
    }
}
