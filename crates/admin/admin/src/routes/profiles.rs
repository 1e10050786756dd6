//! `/api/v1/admin/profiles`: named sets of limits that keys, users and teams share.

use super::Admin;
use super::fields::{Fields, PathName};
use super::principal::AdminPrincipal;
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde_json::{Value, json as value};
use store::identity::Profile;

pub(super) async fn list(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let profiles: Vec<Value> = admin.identity.profiles().await?.iter().map(to_json).collect();
    Ok(json(StatusCode::OK, &value!({ "profiles": profiles })))
}

pub(super) async fn set(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(name): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(request.into_body()).await?;
    let limits = fields.limits()?;
    let allowed_ips = admin.read_allowed_ips(&mut fields)?;
    fields.finish()?;
    if let Some(list) = &allowed_ips {
        let current = admin.identity.profiles().await?.into_iter().find(|profile| profile.name == name);
        if current.is_some_and(|profile| profile.allowed_ips != *list) {
            super::permissions::change_profile_access(&admin, &who, &name).await?;
        }
    }
    admin.identity.set_profile(&name, &limits, allowed_ips.as_ref(), &who.actor).await?;
    let profiles = admin.identity.profiles().await?;
    let found = profiles.iter().find(|profile| profile.name == name);
    found.map(|profile| json(StatusCode::OK, &to_json(profile))).ok_or_else(|| AdminError::not_found("profile", &name))
}

pub(super) async fn remove(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(name): PathName,
) -> Result<Response, AdminError> {
    admin.identity.remove_profile(&name, &who.actor).await.map_err(AdminError::with_name(&name))?;
    Ok(json(StatusCode::OK, &value!({ "name": name, "removed": true })))
}

fn to_json(profile: &Profile) -> Value {
    let mut shown = serde_json::to_value(profile.limits).expect("limits are plain numbers");
    let [keys, users, teams] = profile.had_by;
    shown["name"] = profile.name.as_str().into();
    shown["allowed_ips"] = profile.allowed_ips.to_strings().into();
    shown["version"] = profile.version.into();
    shown["had_by"] = value!({ "keys": keys, "users": users, "teams": teams });
    shown
}
