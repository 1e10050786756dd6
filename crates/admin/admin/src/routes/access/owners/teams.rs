//! `/api/v1/admin/teams`: creates, lists, shows, updates and deletes teams.

use super::settings::parse_team_settings;
use super::view::team_view;
use super::{apply_change, authorize_creation, find, find_created, find_visible, list_page, remove_owner};
use crate::auth::permissions;
use crate::auth::principal::AdminPrincipal;
use crate::format::join_list;
use crate::input::fields::{PathName, expected_version};
use crate::input::handler::{BodyInput, Input, Outcome, Reply, UnvalidatedBody};
use crate::routes::access::effective;
use crate::routes::access::listing::Listing;
use crate::state::Admin;
use admin_api::access::owners::ListOwnersQuery;
use admin_api::access::teams::{CreateTeamRequest, Team, TeamList, UpdateTeamRequest};
use axum::extract::State;
use http::{HeaderMap, StatusCode};
use ledger::model::{ScopeKind, TeamId};
use store::db::for_revocation;
use store::identity::{ListPage, Owner, OwnerPatch};

/// The maximum number of users that are listed when their team is deleted.
const LISTED_MAX: usize = 10;

pub(crate) async fn create(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<CreateTeamRequest>,
) -> Outcome<Team> {
    let (CreateTeamRequest { name, settings }, bytes) = input.body_with_bytes().await?;
    let idempotency = principal.idempotency_token(&input.head.headers, "teams", &bytes)?;
    if let Some(team) = find_created(&admin, &principal, ScopeKind::Team, idempotency.as_ref()).await? {
        return Ok(Reply::ok(&team_view(&team)));
    }
    let change = parse_team_settings(&admin, settings).await?;
    let new = authorize_creation(&admin, &principal, (ScopeKind::Team, &name), &change).await?;
    let team = admin.identity.create_owner(new, idempotency.as_ref(), &principal.actor).await?;
    Ok(Reply::with_status(StatusCode::CREATED, &team_view(&team)))
}

pub(crate) async fn list(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<ListOwnersQuery>,
) -> Outcome<TeamList> {
    let query = input.query()?;
    let Listing { items, next, total } = list_page(&admin, &principal, ScopeKind::Team, query).await?;
    let teams = items.into_iter().map(|((team, fullest_quota), month_spend_nano_usd)| Team {
        fullest_quota,
        month_spend_nano_usd,
        ..team_view(&team)
    });
    Ok(Reply::ok(&TeamList { teams: teams.collect(), next, total }))
}

pub(crate) async fn show(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<Team> {
    let team = find_visible(&admin, &principal, ScopeKind::Team, &reference).await?;
    Ok(Reply::ok(&Team { effective: Some(effective::for_owner(&admin, &team).await?), ..team_view(&team) }))
}

pub(crate) async fn update(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    mut input: BodyInput<UpdateTeamRequest>,
) -> Outcome<Team> {
    // Permissions are checked after the body has arrived, so that a slow client cannot act on an outdated check.
    let body = input.unvalidated_body().await?;
    body.handle(|body| apply_update(admin, principal, reference, input.head.headers, body)).await
}

async fn apply_update(
    admin: Admin,
    principal: AdminPrincipal,
    reference: String,
    headers: HeaderMap,
    body: UnvalidatedBody<UpdateTeamRequest>,
) -> Outcome<Team> {
    let current = find(&admin, ScopeKind::Team, &reference).await?;
    permissions::check_owner_change(&admin, &principal, &current).await?;
    let UpdateTeamRequest { name, version, keep, settings } = body.validate()?;
    let version = expected_version(version, &headers)?;
    let change = OwnerPatch { name, version, ..parse_team_settings(&admin, settings).await? };
    let (team, notes) = apply_change(&admin, &principal, &current, &change, keep).await?;
    Ok(Reply::ok(&Team { notes, ..team_view(&team) }))
}

pub(crate) async fn remove(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<Team> {
    let (team, mut notes) = for_revocation(remove_owner(&admin, &principal, ScopeKind::Team, &reference)).await?;
    notes.extend(remaining_members_note(&admin, &team).await);
    Ok(Reply::ok(&Team { notes, ..team_view(&team) }))
}

/// Returns a note that lists the users of a deleted team, or `None` if there are none. They stay in the team, because
/// their keys would otherwise work without any team limits.
async fn remaining_members_note(admin: &Admin, team: &Owner) -> Option<String> {
    let page = ListPage { team: Some(TeamId(team.scope.id)), ..ListPage::default() };
    let members = admin.identity.owners(ScopeKind::User, page).await.ok().filter(|members| !members.is_empty())?;
    let mut names: Vec<String> = members.iter().take(LISTED_MAX).map(|user| format!("\"{}\"", user.name)).collect();
    names.extend((members.len() > LISTED_MAX).then(|| "others".to_owned()));
    Some(format!(
        "These users still belong to the deleted team: {}. To restore their access, run `gateway user update USER \
         --team TEAM`.",
        join_list(&names, names.len())
    ))
}
