//! `/api/v1/me/keys` and `/api/v1/me/team`: users create, rotate and revoke their own keys, within their team's member settings.

mod usage_carryover;

use super::keys::{self, Rotation};
use super::{key_grants, member_keys};
use crate::auth::principal::{Action, AdminPrincipal, is_sign_in_or_same};
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::state::Admin;
use crate::tenants::effective_team;
use admin_api::access::keys::{self as api, ApiKey, KeyRevocation, KeyWithSecret, RotateKeyRequest};
use admin_api::access::me::{ChooseTeamRequest, CreatePersonalKeyRequest, PersonalKeyList, TeamChoice};
use axum::extract::State;
use http::StatusCode;
use ledger::model::{Priority, ScopeKind, UserId};
use store::error::StoreError;
use store::identity::{Delegation, Key, KeyPatch, KeyRef, KeySettings, ListPage, Owner, OwnerPatch, OwnerRef};
use store::model_patterns::ModelPatterns;
use store::role::Role;

pub(crate) fn user_id(principal: &AdminPrincipal) -> Result<UserId, AdminError> {
    principal.own_key()?.caller.user().ok_or(AdminError::Unauthorized)
}

/// Returns the calling user's API keys, excluding the internal keys that represent SSO sessions and tokens.
async fn personal_keys(admin: &Admin, principal: &AdminPrincipal) -> Result<Vec<Key>, AdminError> {
    let page = ListPage { user: Some(user_id(principal)?), ..ListPage::default() };
    let keys = admin.identity.list_keys(false, page).await?;
    Ok(keys.into_iter().filter(|key| !key.is_sign_in()).collect())
}

/// Returns the team that will own any personal API key that the caller creates: the team of the caller's current
/// credential. Returns `None` if the user is not a member of that team.
async fn current_team(admin: &Admin, principal: &AdminPrincipal) -> Result<Option<Owner>, AdminError> {
    let credential = principal.own_key()?;
    effective_team(admin, credential.caller.team().filter(|_| credential.owner_is_member()), None).await
}

pub(crate) async fn list(State(admin): State<Admin>, principal: AdminPrincipal, _: Input) -> Outcome<PersonalKeyList> {
    let credential = principal.own_key()?;
    let team = current_team(&admin, &principal).await?;
    let keys = personal_keys(&admin, &principal).await?;
    let is_visible = |key: &&Key| credential.is_interactive_sign_in() || key.caller.team() == credential.caller.team();
    let keys = keys.iter().filter(is_visible).map(keys::view).collect();
    Ok(Reply::ok(&PersonalKeyList { keys, most: team.map_or(0, |team| team.members.max_keys) }))
}

pub(crate) async fn create(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<CreatePersonalKeyRequest>,
) -> Outcome<KeyWithSecret> {
    let CreatePersonalKeyRequest { name, models, tag, expires_in_s } =
        input.body().await.map_err(reword_unknown_field)?;
    let settings = api::KeySettings { models, tag, expires_in_s, ..Default::default() };
    let mut change = keys::parse_settings(&admin, &principal, None, settings).await?;
    let team = current_team(&admin, &principal).await?;
    let team = team.ok_or_else(|| {
        AdminError::Forbidden(
            "You must belong to a team to create API keys. Ask an admin to add you to one.".to_owned(),
        )
    })?;
    let count = personal_keys(&admin, &principal).await?.len() as u64;
    let keys_max = team.members.max_keys;
    if count >= keys_max {
        let problem = match keys_max {
            0 => format!(
                "Members of team \"{}\" cannot create their own API keys. Ask your team lead for a key.",
                team.name
            ),
            _ => format!(
                "Team \"{}\" allows {} per member, and you have {count}. Revoke a key before you create another.",
                team.name,
                base::format::plural(keys_max, "API key")
            ),
        };
        return Err(AdminError::Forbidden(problem));
    }
    member_keys::apply_defaults(&mut change, &team.members);
    member_keys::check_team_bounds(&admin, &team, &change)?;
    let mut notes: Vec<_> =
        change.models.iter().flatten().filter_map(|model| admin.unknown_model_warning(model)).collect();
    let mut new = keys::new_key(&admin, &name, change, key_grants::new_key_delegation(&admin, &principal, true));
    new.delegation.is_secret_shared = principal.own_key()?.delegation.is_secret_shared;
    inherit_restrictions(&mut new, principal.own_key()?)?;
    let (key, secret) = admin.identity.create_key(&new, None, &principal.actor).await?;
    if let Err(error) = finish_creation(&admin, &principal, &key, &team).await {
        // The secret was never returned.
        admin.identity.revoke_key(&KeyRef::Id(key.caller.key_id()), &principal.actor).await?;
        return Err(error);
    }
    notes.extend(crate::routes::shared::fallback_access::notes_for_key(&admin, &key.caller));
    Ok(Reply::with_status(
        StatusCode::CREATED,
        &keys::with_secret(ApiKey { notes, ..keys::view(&key) }, secret.expose()),
    ))
}

/// Rewrites the "unknown field" error of a request to create a personal key, so that it states that only a team lead or
/// an admin can set the field. The field is usually a valid key setting that ordinary members cannot choose.
fn reword_unknown_field(error: AdminError) -> AdminError {
    match error {
        AdminError::Invalid { field, problem } if problem == "is not a known field" => {
            AdminError::invalid(&field, "can only be set by your team lead or an admin")
        }
        other => other,
    }
}

/// Copies the user, team, allowed models and IP allow-list from `credential` to the key that it is creating. Fails if
/// the new key requests models that `credential` cannot use.
fn inherit_restrictions(new: &mut KeySettings, credential: &Key) -> Result<(), AdminError> {
    if new.models.is_empty() {
        new.models.clone_from(&credential.models);
    }
    if !ModelPatterns::new(&credential.models).covers(&new.models) {
        let models = credential.models.join(", ");
        return Err(AdminError::Forbidden(format!(
            "The API key that you are using can only access {models}, so the new key must be limited to these models \
             too."
        )));
    }
    new.user = credential.caller.user();
    new.team = credential.team;
    new.allowed_ips = credential.allowed_ips.clone();
    Ok(())
}

/// Completes the creation of a personal API key after it has been stored.
///
/// It checks the team's maximum number of keys per member again, because concurrent requests may also have created
/// keys. It then copies the quota usage of the user's revoked keys to the new key.
async fn finish_creation(admin: &Admin, principal: &AdminPrincipal, key: &Key, team: &Owner) -> Result<(), AdminError> {
    let keys_max = team.members.max_keys;
    if personal_keys(admin, principal).await?.len() as u64 > keys_max {
        return Err(AdminError::Forbidden(format!(
            "Team \"{}\" allows {} per member, and another key was created at the same time. Create keys one at a \
             time.",
            team.name,
            base::format::plural(keys_max, "API key")
        )));
    }
    usage_carryover::carry_over(admin, principal, key).await
}

/// Converts a key lookup error. A missing key gets the same error as a key of another user, so that the response does
/// not reveal which keys exist.
fn lookup_error(error: StoreError) -> AdminError {
    match error {
        StoreError::NotFound(_) => AdminError::own_key_not_found(),
        other => other.into(),
    }
}

pub(crate) async fn rotate(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    input: BodyInput<RotateKeyRequest>,
) -> Outcome<KeyWithSecret> {
    let key = admin.identity.key(&KeyRef::parse(&reference)?).await.map_err(lookup_error)?;
    let default_priority = Priority(admin.default_priority);
    principal.authorize(Action::RotateOwnKey(&key, default_priority))?;
    let rotation = Rotation::read(&principal, &hex::encode(key.caller.key_id()), input).await?;
    if let Some(response) = keys::response_for_retry(&admin, rotation.idempotency.as_ref()).await? {
        return Ok(response);
    }
    let credential = principal.own_key()?;
    if !is_sign_in_or_same(credential, &key) {
        super::mcp_delegation::check_reissue(&admin, &principal, &key).await?;
        let restricted = key.delegation.restricted_to(principal.role, default_priority);
        let team_fixed = restricted.team_fixed || credential.has_fixed_team();
        let is_secret_shared = key.delegation.is_secret_shared || credential.delegation.is_secret_shared;
        let delegation = Delegation { creator: key.delegation.creator, team_fixed, is_secret_shared, ..restricted };
        key_grants::restrict_delegation(&admin, &principal, &key, delegation, credential.team).await?;
    }
    keys::rotate_secret(&admin, &principal, &key, rotation).await
}

pub(crate) async fn revoke(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(reference): PathName,
    _: Input,
) -> Outcome<KeyRevocation> {
    let (key, hashes) = admin.identity.key_with_hashes(&KeyRef::parse(&reference)?).await.map_err(lookup_error)?;
    principal.authorize(Action::RevokeOwnKey(&key))?;
    keys::revoke_everywhere(&admin, principal, key.caller.key_id(), key.expires_at, &hashes).await
}

/// Chooses which of a user's teams pays for the user's requests.
pub(crate) async fn choose_team(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<ChooseTeamRequest>,
) -> Outcome<TeamChoice> {
    let ChooseTeamRequest { team: reference } = input.body().await?;
    principal.authorize(Action::ChooseTeam)?;
    let user = user_id(&principal)?;
    let teams = admin.identity.user_teams(user).await?;
    let Some((id, name)) = teams.iter().find(|(id, name)| *name == reference || hex::encode(id) == reference) else {
        let names: Vec<&str> = teams.iter().map(|(_, name)| name.as_str()).collect();
        return Err(AdminError::invalid(
            "team",
            format!("You can only choose a team that you belong to: {}.", names.join(", ")),
        ));
    };
    let credential = &principal.own_key()?.caller;
    if credential.team() != Some(*id) {
        if principal.own_key()?.user_role() == Some(Role::TeamLead) {
            let problem = "A team lead cannot switch teams. To bill a request to another team, send the \
                `X-Tokligence-Team` header.";
            return Err(AdminError::Forbidden(problem.to_owned()));
        }
        let team = admin.identity.owner(ScopeKind::Team, &OwnerRef::Id(id.0)).await?;
        // The new team limits all other keys automatically. A priority from an earlier release must not move to it.
        for key in personal_keys(&admin, &principal).await?.iter().filter(|key| !key.has_fixed_team()) {
            let has_old_priority = key.delegation.creator.is_none() && key.delegation.fallback_priority.is_none();
            let ceiling = has_old_priority.then_some(key.ceiling);
            member_keys::check_team_bounds(&admin, &team, &KeyPatch { ceiling, ..KeyPatch::default() }).map_err(
                |error| {
                    AdminError::Forbidden(format!("Revoke your key \"{}\" before you switch teams. {error}", key.name))
                },
            )?;
        }
    }
    // A concurrent change of the user's role or teams must not be overwritten.
    let version = credential.owners.find(ScopeKind::User).map(|user| user.version);
    let change = OwnerPatch { keeps_teams: true, team: Some(Some(*id)), version, ..OwnerPatch::default() };
    let changed =
        admin.identity.update_owner(ScopeKind::User, &OwnerRef::Id(user.0), &change, &principal.actor).await?;
    Ok(Reply::ok(&TeamChoice { user: changed.settings.name, team: name.clone() }))
}
