//! `/api/v1/admin/users` and `/teams`: creates, lists, shows, updates and deletes users and teams.

mod import;
mod offboarding;
mod sync;

pub(super) use import::import_users;
pub(super) use offboarding::{erase, list_keys, unlink};
pub(super) use sync::sync;

use super::Admin;
use super::fields::{Fields, PathName as Path, version};
use super::principal::{Action, AdminPrincipal};
use super::{permissions, quotas, time_rules};
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use base::clock::wall_us;
use gateway_config::AllowedIps;
use http::StatusCode;
use ledger::model::{Credential, Priority, ScopeKind};
use serde_json::{Value, json as value};
use store::format::rfc3339;
use store::identity::{
    LIMITS, Limits, ListPage, MemberKeys, MemberKeysChange, NewOwner, Owner, OwnerChange, OwnerRef, PAGE_SIZE, Role,
    StoreError, parse_id,
};

/// The maximum number of keys that a team can allow each member to create.
const MEMBER_KEYS_MAX: u64 = 1_000;

/// A marker that selects whether a route handles users or teams.
pub(super) trait OwnerKind {
    const KIND: ScopeKind;
}

pub(super) struct Users;
pub(super) struct Teams;

impl OwnerKind for Users {
    const KIND: ScopeKind = ScopeKind::User;
}

impl OwnerKind for Teams {
    const KIND: ScopeKind = ScopeKind::Team;
}

pub(super) async fn create<K: OwnerKind>(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let (mut fields, bytes) = Fields::with_bytes(body).await?;
    let once =
        who.idempotency_token(&head.headers, if K::KIND == ScopeKind::Team { "teams" } else { "users" }, &bytes)?;
    if let Some(once) = &once
        && let Some(id) = admin.identity.find_completed(once).await?
    {
        return show::<K>(State(admin), who, Path(id)).await;
    }
    let new = new_owner(&admin, &who, K::KIND, &mut fields).await?;
    fields.finish()?;
    let made = admin.identity.create_owner(new, once.as_ref(), &who.actor).await?;
    Ok(json(StatusCode::CREATED, &to_json(&made)))
}

/// Reads a new user or team from a request.
async fn new_owner(
    admin: &Admin,
    who: &AdminPrincipal,
    kind: ScopeKind,
    fields: &mut Fields,
) -> Result<NewOwner, AdminError> {
    let name = fields.text("name")?.ok_or_else(|| AdminError::invalid("name", "is required"))?;
    let mut person = UserFields::read(admin, kind, fields).await?;
    if let Some(own) = who.team()? {
        person.team.get_or_insert(Some(own));
        who.require_view(person.team.flatten())?;
    }
    let members = members(fields, kind)?;
    let new = NewOwner {
        kind,
        name,
        email: person.email.flatten(),
        role: person.role.unwrap_or(Role::GatewayUser),
        team: person.team.flatten(),
        limits: fields.limits()?.apply_to(Limits::default()),
        tag: fields.text("tag")?.unwrap_or_default(),
        profile: fields.text("profile")?.unwrap_or_default(),
        suspended_at: fields.flag("suspended")?.then(wall_us),
        members: members.apply_to(MemberKeys::default()),
        regions: regions(admin, fields, kind)?.unwrap_or_default(),
        allowed_ips: allowed_ips(admin, fields, kind)?.unwrap_or_default(),
    };
    if new.role != Role::GatewayUser {
        authorize_role_grant(admin, who, new.role)?;
    }
    Ok(new)
}

/// Authorizes granting a role. Roles that the first releases do not support require a fully upgraded cluster.
fn authorize_role_grant(admin: &Admin, who: &AdminPrincipal, role: Role) -> Result<(), AdminError> {
    who.authorize(Action::GrantRole(role))?;
    match role {
        Role::GatewayUser | Role::GatewayAdmin | Role::RootAdmin => Ok(()),
        _ => admin.require_upgrade("the team_lead, auditor and finance roles"),
    }
}

/// Reads a team's settings for its members' keys. Returns an empty change for a user.
fn members(fields: &mut Fields, kind: ScopeKind) -> Result<MemberKeysChange, AdminError> {
    if kind != ScopeKind::Team {
        return Ok(MemberKeysChange::default());
    }
    let priority = fields.has("member_priority").then(|| fields.unsigned("member_priority", 9)).transpose()?;
    Ok(MemberKeysChange {
        profile: fields.nullable_text("member_profile")?.map(Option::unwrap_or_default),
        models: if fields.has("member_models") { Some(fields.texts("member_models")?) } else { None },
        priority: priority.map(|priority| priority.and_then(|level| u8::try_from(level).ok()).map(Priority)),
        most: fields.unsigned("member_keys", MEMBER_KEYS_MAX)?,
    })
}

/// Reads a team's regions. They require a finalized upgrade, because a node of an earlier release would route the
/// team's requests anywhere.
fn regions(admin: &Admin, fields: &mut Fields, kind: ScopeKind) -> Result<Option<Vec<String>>, AdminError> {
    if kind != ScopeKind::Team || !fields.has("regions") {
        return Ok(None);
    }
    let regions = fields.texts("regions")?;
    if !regions.is_empty() {
        admin.require_upgrade("team regions")?;
    }
    Ok(Some(regions))
}

/// Reads a team's IP allow-list. A user gets one through a profile.
fn allowed_ips(admin: &Admin, fields: &mut Fields, kind: ScopeKind) -> Result<Option<AllowedIps>, AdminError> {
    if kind == ScopeKind::Team { admin.read_allowed_ips(fields) } else { Ok(None) }
}

/// The request fields that apply to users but not to teams.
#[derive(Default)]
struct UserFields {
    email: Option<Option<String>>,
    role: Option<Role>,
    team: Option<Option<[u8; 16]>>,
}

impl UserFields {
    async fn read(admin: &Admin, kind: ScopeKind, fields: &mut Fields) -> Result<Self, AdminError> {
        if kind == ScopeKind::Team {
            return Ok(Self::default());
        }
        let email = fields.nullable_text("email")?;
        let role = role(fields)?;
        let team = match fields.nullable_text("team")? {
            Some(Some(team)) => Some(Some(team_id(admin, &team).await?)),
            other => other.map(|_| None),
        };
        Ok(Self { email, role, team })
    }
}

pub(super) async fn list<K: OwnerKind>(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let (after, part, used) = list_params(&request)?;
    let page = admin.identity.owners(K::KIND, ListPage { after, part, team: who.team()?, user: None }).await?;
    let next = (page.len() == PAGE_SIZE as usize).then(|| page.last().map(|last| hex::encode(last.scope.id))).flatten();
    let with_use = |owner: &Owner| {
        let mut shown = to_json(owner);
        let fullest =
            || quotas::most_used_quota(&admin, &owner.limits.tenant(owner.scope, owner.version), &owner.model_quotas);
        if let Some(quota) = used.then(fullest).flatten() {
            shown["fullest_quota"] = quota;
        }
        shown
    };
    let all: Vec<Value> = page.iter().map(with_use).collect();
    let name = if K::KIND == ScopeKind::Team { "teams" } else { "users" };
    Ok(json(StatusCode::OK, &value!({ name: all, "next": next })))
}

pub(super) async fn show<K: OwnerKind>(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    Path(which): Path,
) -> Result<Response, AdminError> {
    let owner = admin.identity.owner(K::KIND, &OwnerRef::parse(&which)).await.map_err(AdminError::with_name(&which))?;
    who.require_view_owner(&owner)?;
    Ok(json(StatusCode::OK, &to_json(&owner)))
}

pub(super) async fn update<K: OwnerKind>(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    Path(which): Path,
    request: Request,
) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let mut fields = Fields::from_body(body).await?;
    let now = admin.identity.owner(K::KIND, &OwnerRef::parse(&which)).await.map_err(AdminError::with_name(&which))?;
    let ties = permissions::change_owner(&admin, &who, &now).await?;
    let name = fields.text("name")?;
    let UserFields { email, role, team } = UserFields::read(&admin, K::KIND, &mut fields).await?;
    let limits = fields.limits()?;
    let version = version(&mut fields, &head.headers)?;
    let profile = profile(&mut fields)?;
    let suspended = fields.optional_bool("suspended")?;
    let tag = fields.nullable_text("tag")?.map(Option::unwrap_or_default);
    let members = members(&mut fields, K::KIND)?;
    let regions = regions(&admin, &mut fields, K::KIND)?;
    if let Some(team) = team {
        who.require_view(team)?;
    }
    if email.as_ref().is_some_and(|email| email.as_deref().map(str::to_lowercase) != now.email) {
        who.authorize(Action::ChangeEmail(&now, &ties))?;
    }
    let change = OwnerChange {
        name,
        email,
        role,
        team,
        keeps_teams: false,
        limits,
        tag,
        profile,
        suspended,
        members,
        regions,
        allowed_ips: allowed_ips(&admin, &mut fields, K::KIND)?,
        version,
    };
    let keep = fields.flag("keep")?;
    fields.finish()?;
    if let Some(role) = change.role.filter(|role| *role != now.role) {
        authorize_role_grant(&admin, &who, role)?;
    }
    time_rules::check_keep(&who, keep)?;
    permissions::change_team_access(&admin, &who, &now, &change).await?;
    let changed = admin.identity.update_owner(K::KIND, &OwnerRef::Id(now.scope.id), &change, &who.actor).await?;
    time_rules::pin_limits(&admin, changed.scope, &change.limits, false, keep, &who).await?;
    let mut shown = value!(to_json(&changed));
    super::unpriced::add_note(&admin, changed.scope, &mut shown).await;
    Ok(json(StatusCode::OK, &shown))
}

pub(super) async fn remove<K: OwnerKind>(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    Path(which): Path,
) -> Result<Response, AdminError> {
    if K::KIND == ScopeKind::Team {
        who.require_root("Only a root_admin can delete a team, because this also revokes all of its API keys.")?;
    }
    let owner = admin.identity.owner(K::KIND, &OwnerRef::parse(&which)).await.map_err(AdminError::with_name(&which))?;
    permissions::change_owner(&admin, &who, &owner).await?;
    who.authorize(Action::RemoveUser(&owner))?;
    admin.keys.revoke(vec![Credential::Scope(owner.scope)], None).await?;
    admin.identity.drop_revoked();
    admin.identity.remove_owner(&owner, &who.actor).await?;
    show::<K>(State(admin), who, Path(hex::encode(owner.scope.id))).await
}

/// `/api/v1/admin/audit`: lists who changed what, newest first.
pub(super) async fn audit(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::from_query(request.uri())?;
    let before = fields.unsigned("before", i64::MAX as u64)?;
    fields.finish()?;
    let events = admin.identity.audit(before).await?;
    let next = (events.len() == PAGE_SIZE as usize).then(|| events.last().map(|event| event.id)).flatten();
    let scopes: Vec<_> = events.iter().filter_map(|event| scope_by_id(&event.target_name)).collect();
    let names = admin.identity.names(&scopes).await;
    let events: Vec<Value> = events
        .iter()
        .map(|event| {
            let mut shown = serde_json::to_value(event).unwrap_or_default();
            shown["at"] = rfc3339(event.at).into();
            if let Some(name) = scope_by_id(&event.target_name).and_then(|scope| names.get(&scope)) {
                shown["name"] = name.as_str().into();
            }
            shown
        })
        .collect();
    Ok(json(StatusCode::OK, &value!({ "events": events, "next": next })))
}

/// Parses an audit target of the form `key:ID`, which quota changes use.
fn scope_by_id(noted: &str) -> Option<ledger::model::Scope> {
    let (kind, id) = noted.split_once(':')?;
    let kinds = [("key", ScopeKind::Key), ("user", ScopeKind::User), ("team", ScopeKind::Team)];
    let (_, kind) = kinds.into_iter().find(|(name, _)| *name == kind)?;
    Some(ledger::model::Scope { kind, id: hex::decode(id).ok()?.try_into().ok()? })
}

/// Returns the ID of the user that a field refers to.
pub(super) async fn user_id(admin: &Admin, who: &AdminPrincipal, named: &str) -> Result<[u8; 16], AdminError> {
    let user = find_owner(admin, ScopeKind::User, named).await?;
    who.authorize(Action::IssueKeyFor(&user)).map(|()| user.scope.id)
}

/// Returns the ID of the team that a field refers to.
pub(super) async fn team_id(admin: &Admin, named: &str) -> Result<[u8; 16], AdminError> {
    find_owner(admin, ScopeKind::Team, named).await.map(|team| team.scope.id)
}

/// Returns the team that a key belongs to: its own team, or else its user's team.
pub(super) async fn effective_team(
    admin: &Admin,
    team: Option<[u8; 16]>,
    user: Option<[u8; 16]>,
) -> Result<Option<Owner>, AdminError> {
    let of = |kind, id| async move { admin.identity.owner(kind, &OwnerRef::Id(id)).await };
    let team = match (team, user) {
        (None, Some(user)) => of(ScopeKind::User, user).await?.team,
        (team, _) => team,
    };
    match team {
        Some(team) => Ok(Some(of(ScopeKind::Team, team).await?)),
        None => Ok(None),
    }
}

async fn find_owner(admin: &Admin, kind: ScopeKind, named: &str) -> Result<Owner, AdminError> {
    admin.identity.owner(kind, &OwnerRef::parse(named)).await.map_err(|error| match error {
        StoreError::NotFound(what) => AdminError::invalid(
            what,
            format!(
                "There is no {what} named \"{named}\". Check the name with `gateway {what} list`, or create it with \
                 `gateway {what} create {}`.",
                store::format::shell_quote(named)
            ),
        ),
        error => error.into(),
    })
}

/// Reads the profile in a request. An empty string means no profile.
pub(super) fn profile(fields: &mut Fields) -> Result<Option<String>, AdminError> {
    Ok(fields.nullable_text("profile")?.map(Option::unwrap_or_default))
}

fn role(fields: &mut Fields) -> Result<Option<Role>, AdminError> {
    let Some(name) = fields.text("role")? else { return Ok(None) };
    let names = Role::ALL.map(Role::as_str).join(", ");
    Role::parse(&name).map(Some).ok_or_else(|| AdminError::invalid("role", format!("must be one of {names}")))
}

/// Reads the list parameters: the page cursor, the substring that names must contain, and the `used` flag.
fn list_params(request: &Request) -> Result<(Option<[u8; 16]>, String, bool), AdminError> {
    let mut fields = Fields::from_query(request.uri())?;
    let after = fields.text("after")?;
    let part = fields.text("find")?.unwrap_or_default();
    let used = fields.flag("used")?;
    fields.finish()?;
    let unknown = || AdminError::invalid("after", "must be an ID from the previous page");
    Ok((after.map(|after| parse_id(&after).ok_or_else(unknown)).transpose()?, part, used))
}

fn to_json(owner: &Owner) -> Value {
    let mut shown = value!({
        "id": hex::encode(owner.scope.id), "name": owner.name, "version": owner.version, "created_at": rfc3339(owner.created_at),
        "updated_at": rfc3339(owner.updated_at), "removed_at": owner.removed_at.map(rfc3339),
        "suspended_at": owner.suspended_at.map(rfc3339), "profile": owner.profile, "tag": owner.tag,
    });
    if let Some(source) = &owner.source {
        shown["origin"] = source.origin.as_str().into();
    }
    if owner.scope.kind == ScopeKind::Team {
        let MemberKeys { profile, models, priority, most } = &owner.members;
        shown["member_profile"] = Some(profile).filter(|profile| !profile.is_empty()).cloned().into();
        shown["member_models"] = models.clone().into();
        shown["member_priority"] = priority.map(|priority| priority.0).into();
        shown["member_keys"] = (*most).into();
        shown["regions"] = owner.regions.clone().into();
        shown["allowed_ips"] = owner.allowed_ips.to_strings().into();
    }
    if owner.scope.kind == ScopeKind::User {
        shown["email"] = owner.email.as_deref().into();
        shown["linked"] = owner.is_linked.into();
        shown["role"] = owner.role.as_str().into();
        shown["team_id"] = owner.team.map(hex::encode).into();
        shown["team"] = owner.team_name.as_deref().into();
        if let Some(until) = owner.signed_in_until {
            shown["signed_in_until"] = rfc3339(until).into();
        }
    }
    for row in &LIMITS {
        shown[row.name] = row.get(&owner.limits).into();
    }
    shown["soft_quotas"] = owner.limits.soft_quotas.names().collect();
    if let Some(zone) = owner.limits.time_zone.name() {
        shown["time_zone"] = zone.into();
    }
    shown
}
