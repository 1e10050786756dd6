//! `/api/v1/admin/users`: creates, lists, shows, updates and deletes users.

use super::settings::parse_user_settings;
use super::view::user_view;
use super::{apply_change, authorize_creation, find, find_created, find_visible, list_page, remove_owner};
use crate::auth::permissions;
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::fields::{PathName, expected_version};
use crate::input::handler::{BodyInput, Input, Outcome, Reply, UnvalidatedBody};
use crate::routes::access::effective;
use crate::routes::access::listing::Listing;
use crate::state::Admin;
use admin_api::access::owners::ListOwnersQuery;
use admin_api::access::users::{CreateUserRequest, UpdateUserRequest, User, UserList};
use axum::extract::State;
use http::{HeaderMap, StatusCode};
use ledger::model::{ScopeKind, UserId};
use store::db::for_revocation;
use store::identity::{Owner, OwnerPatch};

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
    let change = parse_user_settings(&admin, settings).await?;
    let new = authorize_creation(&admin, &principal, (ScopeKind::User, &name), &change).await?;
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
    let effective = Some(effective::for_owner(&admin, &user).await?);
    Ok(Reply::ok(&User { effective, other_teams: other_teams(&admin, &principal, &user).await?, ..user_view(&user) }))
}

/// Returns the names of a user's teams that `principal` can see, without the primary team.
async fn other_teams(admin: &Admin, principal: &AdminPrincipal, user: &Owner) -> Result<Vec<String>, AdminError> {
    let teams = admin.identity.user_teams(UserId(user.scope.id)).await?.into_iter();
    let others = teams.filter(|(team, _)| Some(*team) != user.team && principal.require_view(Some(*team)).is_ok());
    Ok(others.map(|(_, name)| name).collect())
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
    permissions::check_owner_change(&admin, &principal, &current).await?;
    let UpdateUserRequest { name, version, keep, settings } = body.validate()?;
    let version = expected_version(version, &headers)?;
    let change = OwnerPatch { name, version, ..parse_user_settings(&admin, settings).await? };
    let (user, mut notes) = apply_change(&admin, &principal, &current, &change, keep).await?;
    let other_teams = other_teams(&admin, &principal, &user).await?;
    if user.team != current.team && !other_teams.is_empty() {
        let teams = other_teams.join(", ");
        notes.push(format!("The user can still bill these teams until you change their SCIM groups: {teams}."));
    }
    Ok(Reply::ok(&User { other_teams, notes, ..user_view(&user) }))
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
