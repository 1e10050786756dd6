//! `/api/v1/admin/users`: creates, lists, shows, updates and deletes users.

use super::settings::parse_user_settings;
use super::view::user_view;
use super::{apply_change, find, find_created, find_visible, list_page, new_owner, remove_owner};
use crate::auth::permissions;
use crate::auth::principal::{Action, AdminPrincipal};
use crate::input::fields::{PathName, expected_version};
use crate::input::handler::{BodyInput, Input, Outcome, Reply, UnvalidatedBody};
use crate::routes::access::listing::Listing;
use crate::routes::access::mcp_delegation;
use crate::routes::access::{effective, lead_changes};
use crate::state::Admin;
use admin_api::access::owners::ListOwnersQuery;
use admin_api::access::users::{CreateUserRequest, UpdateUserRequest, User, UserList};
use axum::extract::State;
use http::{HeaderMap, StatusCode};
use ledger::model::ScopeKind;
use store::db::for_revocation;
use store::identity::OwnerPatch;

pub(crate) async fn create(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<CreateUserRequest>,
) -> Outcome<User> {
    let (CreateUserRequest { name, settings }, bytes) = input.body_with_bytes().await?;
    let idempotency = principal.idempotency_token(&input.head.headers, "users", &bytes)?;
    if let Some(user) = find_created(&admin, &principal, ScopeKind::User, idempotency.as_ref()).await? {
        return Ok(Reply::ok(&user_view(&user)));
    }
    let new = new_owner(&principal, ScopeKind::User, &name, &parse_user_settings(&admin, settings).await?)?;
    mcp_delegation::check_profile(&admin, &principal, None, Some(&new.profile)).await?;
    let user = admin.identity.create_owner(new, idempotency.as_ref(), &principal.actor).await?;
    Ok(Reply::with_status(StatusCode::CREATED, &user_view(&user)))
}

pub(crate) async fn list(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<ListOwnersQuery>,
) -> Outcome<UserList> {
    let query = input.query()?;
    let Listing { items, next, total } = list_page(&admin, &principal, ScopeKind::User, query).await?;
    let users = items.into_iter().map(|((user, fullest_quota), month_spend_nano_usd)| User {
        fullest_quota,
        month_spend_nano_usd,
        ..user_view(&user)
    });
    Ok(Reply::ok(&UserList { users: users.collect(), next, total }))
}

pub(crate) async fn show(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<User> {
    let user = find_visible(&admin, &principal, ScopeKind::User, &reference).await?;
    Ok(Reply::ok(&User { effective: Some(effective::for_owner(&admin, &user).await?), ..user_view(&user) }))
}

pub(crate) async fn update(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    mut input: BodyInput<UpdateUserRequest>,
) -> Outcome<User> {
    // Permissions are checked after the body has arrived, so that a slow client cannot act on an outdated check.
    let body = input.unvalidated_body().await?;
    body.handle(|body| apply_update(admin, principal, reference, input.head.headers, body)).await
}

async fn apply_update(
    admin: Admin,
    principal: AdminPrincipal,
    reference: String,
    headers: HeaderMap,
    body: UnvalidatedBody<UpdateUserRequest>,
) -> Outcome<User> {
    let current = find(&admin, ScopeKind::User, &reference).await?;
    let ties = permissions::check_owner_change(&admin, &principal, &current).await?;
    let UpdateUserRequest { name, version, keep, settings } = body.validate()?;
    let version = expected_version(version, &headers)?;
    let change = OwnerPatch { name, version, ..parse_user_settings(&admin, settings).await? };
    if let Some(team) = change.team {
        principal.require_view(team)?;
        principal.authorize(Action::MoveUser(&current, team))?;
        lead_changes::check_user_move(&admin, &principal, &current, team).await?;
    }
    if change.email.as_ref().is_some_and(|email| email.as_deref().map(str::to_lowercase) != current.email) {
        principal.authorize(Action::ChangeEmail(&current, &ties))?;
        mcp_delegation::check_new_email(&admin, &principal, &current).await?;
    }
    if let Some(role) = change.role.filter(|role| *role != current.role) {
        principal.authorize(Action::GrantRole(role))?;
    }
    mcp_delegation::check_profile(&admin, &principal, Some(&current.profile), change.profile.as_deref()).await?;
    let (user, notes) = apply_change(&admin, &principal, &current, &change, keep).await?;
    Ok(Reply::ok(&User { notes, ..user_view(&user) }))
}

pub(crate) async fn remove(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<User> {
    let (user, notes) = for_revocation(remove_owner(&admin, &principal, ScopeKind::User, &reference)).await?;
    Ok(Reply::ok(&User { notes, ..user_view(&user) }))
}
