//! SQL storage for the users and services that a token issuer authenticates: their user record, their teams, and the
//! internal API key that represents their tokens.

use super::keys::{insert_key, lock_row, replace_hash, update_key};
use super::linking::{KnownUser, bind_subject, find_or_link, linked_user, retire_key};
use super::owners::{conflicting_field, insert};
use super::placement::{Report, Teams, place};
use super::{KEY_TEAM, Store, commit, group_links, new_id, rows, team_names};
use crate::audit::Actor;
use crate::db::DbTransaction;
use crate::db::sql::{Query, Row, dynamic_sql, sql};
use crate::error::{SignInRejection, StoreError};
use crate::identity::federated::FederatedIdentity;
use crate::identity::secret::KeyHash;
use crate::role::Role;
use ledger::model::{KeyId, Priority, ScopeKind, TeamId, UserId};
use std::cmp::Ordering;
use tenants::delegation::Delegation;
use tenants::fields::{NAME_CHARS_MAX, sanitize_name};
use tenants::key::{KeyPatch, KeyRef, KeySettings};
use tenants::owner::{MemberKeys, OwnerSettings};
use tenants::scopes::{RouteGroup, Scopes};
use tenants::tier::Tier;

/// The result of updating a user from the claims of an identity provider's token.
pub(super) enum ClaimsOutcome {
    /// The user with this ID now matches the claims.
    Current(UserId),
    /// The claims are older than the last change to the user with this ID, so the user was not changed.
    Outdated(UserId),
    /// The claims list no team that exists on the gateway, so the sign-in must be rejected. The user has lost
    /// their teams and role in the transaction, which the caller must still commit.
    NoTeam,
}

impl Store {
    /// Creates or updates the internal API key that represents the JWT subject in `claims`. All JWTs of that subject
    /// authenticate as this key. Returns `true` if the key or its user may have changed, and `false` if nothing was
    /// written.
    pub(in crate::identity) async fn sync_claims(&self, claims: &FederatedIdentity) -> Result<bool, StoreError> {
        match self.try_sync_claims(claims).await {
            // Another node made the change first, so retry.
            Err(StoreError::Conflict { .. } | StoreError::Stale { .. }) => self.try_sync_claims(claims).await,
            done => done,
        }
    }

    async fn try_sync_claims(&self, claims: &FederatedIdentity) -> Result<bool, StoreError> {
        if let Some(row) = self.database.fetch_optional(token_key_query(&claims.hash())).await?
            && is_already_applied(&row, claims)?
        {
            return Ok(false);
        }
        let actor = claims.actor();
        let mut tx = self.begin().await?;
        tx.run(sql("UPDATE api_keys SET name = name WHERE key_hash = $1").bind(claims.hash().0)).await?;
        let mut known = tx.fetch_optional(token_key_query(&claims.hash())).await?;
        if known.as_ref().map_or(Ok(false), |row| is_already_applied(row, claims))? {
            return Ok(false);
        }
        let teams = resolve_teams(&mut tx, claims, &actor).await?;
        let mut holder = TokenHolder::default();
        // Access tokens often omit the email address, and still belong to the user who has signed in with the same subject.
        if claims.is_person || linked_user(&mut tx, claims).await?.is_some() {
            holder.user = Some(match resolve_user(&mut tx, claims, &teams, &actor).await? {
                ClaimsOutcome::Outdated(_) if known.as_ref().map_or(Ok(false), is_enabled)? => return Ok(false),
                ClaimsOutcome::Current(user) | ClaimsOutcome::Outdated(user) => user,
                ClaimsOutcome::NoTeam => {
                    commit(tx).await?;
                    return Err(SignInRejection::NoTeam.into());
                }
            });
        } else {
            // Without a team, the program would have no limits and its usage could not be billed.
            let unknown = || {
                StoreError::invalid(
                    "team",
                    format!(
                        "None of the token's teams {:?} exists on this gateway. Ask an admin to create one of them.",
                        claims.groups.values().collect::<Vec<_>>()
                    ),
                )
            };
            holder.team = Some(*teams.first().ok_or_else(unknown)?);
        }
        if known.is_none()
            && let Some(former) = claims.former_hash()
            && let Some(row) = tx.fetch_optional(token_key_query(&former)).await?
        {
            // The key keeps its limits and usage when its subject is read from another claim.
            replace_hash(&mut tx, row.id("id")?, &claims.hash(), &actor, "key.update").await?;
            known = Some(row);
        }
        if let Some(row) = &known
            && row.optional_id("user_id")?.is_some_and(|user| holder.user != Some(user))
        {
            retire_key(&mut tx, row.id("id")?, &actor).await?;
            known = None;
        }
        store_token_key(&mut tx, claims, known.as_ref(), holder, &actor).await?;
        commit(tx).await?;
        Ok(true)
    }
}

/// The owner of the internal API key that represents a JWT subject: a user if the subject is a person, or a team if it
/// is a service account.
#[derive(Clone, Copy, Default)]
struct TokenHolder {
    user: Option<UserId>,
    team: Option<TeamId>,
}

fn token_key_query(hash: &KeyHash) -> Query {
    let removed = "SELECT disabled_at FROM users WHERE id = k.user_id";
    let team_removed = format!("SELECT disabled_at FROM teams WHERE id = {KEY_TEAM}");
    let columns =
        format!("id, user_id, origin_said, claims_after, coalesce(({removed}), ({team_removed})) AS disabled_at");
    dynamic_sql(format!("SELECT {columns} FROM api_keys AS k WHERE key_hash = $1")).bind(hash.0)
}

fn is_enabled(key: &Row) -> Result<bool, StoreError> {
    Ok(key.optional_unsigned("disabled_at")?.is_none())
}

fn has_same_claims(key: &Row, claims: &FederatedIdentity) -> Result<bool, StoreError> {
    Ok(key.optional_text("origin_said")?.is_some_and(|stored_claims| stored_claims == claims.serialize_claims()))
}

/// Returns whether a token's `claims` can be ignored, because the same or newer claims were already applied. `key` is
/// the row of the internal API key that represents the token's subject. Always returns `false` if that key is disabled.
fn is_already_applied(key: &Row, claims: &FederatedIdentity) -> Result<bool, StoreError> {
    Ok(is_enabled(key)?
        && match claims.compare_issue_time(key.optional_unsigned("claims_after")?.unwrap_or(0)) {
            Ordering::Less => true,
            Ordering::Equal => has_same_claims(key, claims)?,
            Ordering::Greater => false,
        })
}

/// Saves the internal API key that represents the JWT subject in `claims`. `known` is the key's existing row, which is
/// updated. If `known` is `None`, the key is created.
async fn store_token_key(
    tx: &mut DbTransaction,
    claims: &FederatedIdentity,
    known: Option<&Row>,
    TokenHolder { user, team }: TokenHolder,
    actor: &Actor,
) -> Result<(), StoreError> {
    let members = member_settings(tx, user, team).await?;
    let priority = claims.priority().or(members.priority);
    let has_role = user.is_some() && claims.role().is_some_and(|role| role != Role::GatewayUser);
    // A token cannot create keys, because they would outlive it.
    let scopes = scopes_where(|group| group != RouteGroup::SelfService && (has_role || group != RouteGroup::Admin))?;
    let id = match known {
        Some(row) if is_enabled(row)? && has_same_claims(row, claims)? && row.optional_id("user_id")? == user => {
            row.id("id")?
        }
        Some(row) => {
            let current = lock_row(tx, &KeyRef::Id(row.id("id")?)).await?.stored.delegation;
            let requested = KeyPatch {
                user: Some(user),
                team: Some(team),
                scopes: Some(scopes),
                priority,
                ceiling: priority,
                delegation: priority.map(|_| sign_in_delegation(current, claims.priority())),
                ..KeyPatch::default()
            };
            update_key(tx, &KeyRef::Id(row.id("id")?), &requested, actor).await?.0
        }
        None => {
            let id = KeyId(new_id()?);
            let name = unused_name(tx, &format!("{}: {}", claims.issuer, claims.name), id).await?;
            let defaults = KeyPatch { priority, ..KeyPatch::default() }.create(&name, 0);
            let delegation = sign_in_delegation(Delegation::default(), claims.priority());
            let new = KeySettings { user, team, scopes, profile: members.profile, delegation, ..defaults };
            insert_key(tx, id, &claims.hash(), &format!("jwt_{}", &hex::encode(claims.hash().0)[..8]), &new, actor)
                .await?;
            id
        }
    };
    let note = sql(
        "UPDATE api_keys SET origin = $2, origin_said = $3, claims_after = coalesce($4, claims_after) WHERE id = $1",
    );
    let origin = format!("issuer:{}", claims.issuer);
    tx.run(note.bind(id).bind(origin.as_str()).bind(claims.serialize_claims().as_str()).bind(claims.issued_at_s))
        .await?;
    Ok(())
}

/// Returns the caps (`Delegation`) in `current`, adjusted for an internal API key that represents an SSO sign-in or a
/// JWT. Such a key inherits its priority from its team, unless the identity provider granted a `claimed_priority`.
pub(super) fn sign_in_delegation(current: Delegation, claimed_priority: Option<Priority>) -> Delegation {
    let fallback_priority = claimed_priority.is_none().then_some(Tier::Standard.priority());
    Delegation { creator: current.creator.or(Some(Role::GatewayUser)), fallback_priority, ..current }
}

pub(super) fn scopes_where(has: impl Fn(RouteGroup) -> bool) -> Result<Scopes, StoreError> {
    Ok(Scopes::parse(RouteGroup::ALL.into_iter().filter(|group| has(*group)).map(RouteGroup::as_str))?)
}

/// Returns the teams named in an identity provider's `claims`, without their ancestors and with the oldest first. A team
/// that does not exist is created if the claims allow it, and skipped otherwise.
pub(super) async fn resolve_teams(
    tx: &mut DbTransaction,
    claims: &FederatedIdentity,
    actor: &Actor,
) -> Result<Vec<TeamId>, StoreError> {
    let mut found = Vec::new();
    for (group, name) in &claims.groups {
        let link = group_links::link_claimed(tx, &claims.issuer, claims.group_id(group), group, Some(name)).await?;
        found.extend(link);
        // A removed team is never recreated automatically.
        if link.is_none() && claims.new_teams && team_names::find(tx, name).await?.is_none() {
            let id = new_id()?;
            let new = OwnerSettings {
                profile: claims.team_profile.clone(),
                ..OwnerSettings::named(ScopeKind::Team, &team_names::normalize(name))
            };
            insert(tx, id, &new.validate()?, actor).await?;
            found.push(TeamId(id));
        }
    }
    Ok(Teams::load(tx, found).await?.lowest)
}

/// Finds or creates the user for an identity provider's claims, linking an existing user to the subject if needed. Then
/// updates the user's role and teams to match the claims. `teams` is the result of [`resolve_teams`].
pub(super) async fn resolve_user(
    tx: &mut DbTransaction,
    claims: &FederatedIdentity,
    teams: &[TeamId],
    actor: &Actor,
) -> Result<ClaimsOutcome, StoreError> {
    let known = find_or_link(tx, claims, teams, actor).await?;
    let age = known.as_ref().map_or(Ordering::Greater, |user| claims.compare_issue_time(user.claims_after));
    if let Some(user) = known.as_ref().filter(|_| age == Ordering::Less) {
        return Ok(ClaimsOutcome::Outdated(user.id));
    }
    let had_role = known.as_ref().map_or(Role::GatewayUser, |user| user.role);
    let needs_team =
        claims.names_teams && matches!(claims.role().unwrap_or(had_role), Role::GatewayUser | Role::TeamLead);
    // An access token without the groups claim provides no information about the user's teams.
    let is_complete = claims.is_interactive || claims.has_groups;
    if needs_team && (!is_complete || known.is_none() && teams.is_empty()) {
        return Err(SignInRejection::NoTeam.into());
    }
    let id = match &known {
        Some(user) => user.id,
        None => create_user(tx, claims, teams, actor).await?,
    };
    let groups = claims.groups.keys().map(|group| claims.group_id(group));
    let report = Report {
        groups: (claims.names_teams && is_complete).then(|| groups.collect()),
        role: reported_role(claims, known.as_ref(), age),
        lead_teams: claims.lead_teams.clone(),
        is_repeated: false,
    };
    let mut has_team = true;
    if report.groups.is_some() || report.role.is_some() {
        let team = place(tx, id, &report, actor).await?.and_then(|placed| placed.team);
        has_team = !teams.is_empty() || !Teams::load(tx, team.into_iter().collect()).await?.lowest.is_empty();
    }
    record_claims_time(tx, id, claims).await?;
    match known {
        _ if has_team || !needs_team => Ok(ClaimsOutcome::Current(id)),
        Some(user) if !user.is_newly_linked => Ok(ClaimsOutcome::NoTeam),
        _ => Err(SignInRejection::NoTeam.into()),
    }
}

/// Returns the role that `claims` give. Claims that cannot be ordered against the last change can only lower a role.
fn reported_role(claims: &FederatedIdentity, user: Option<&KnownUser>, age: Ordering) -> Option<Role> {
    let role = claims.role()?;
    let Some(user) = user.filter(|user| age == Ordering::Equal && !user.is_newly_linked) else { return Some(role) };
    Some(role.intersect(user.role)).filter(|lowered| *lowered == role || *lowered != user.role)
}

async fn create_user(
    tx: &mut DbTransaction,
    claims: &FederatedIdentity,
    teams: &[TeamId],
    actor: &Actor,
) -> Result<UserId, StoreError> {
    let new = OwnerSettings {
        email: claims.email.clone(),
        // A lead's role depends on the user's teams.
        role: claims.role().filter(|role| *role != Role::TeamLead).unwrap_or(Role::GatewayUser),
        team: teams.first().copied(),
        profile: claims.user_profile.clone(),
        ..OwnerSettings::named(ScopeKind::User, &claims.name)
    };
    let id = insert_user(tx, new, actor).await?;
    bind_subject(tx, id, &claims.hash()).await?;
    Ok(id)
}

/// Creates a user whose name comes from an identity provider, and may therefore be invalid or in use.
pub(super) async fn insert_user(
    tx: &mut DbTransaction,
    mut new: OwnerSettings,
    actor: &Actor,
) -> Result<UserId, StoreError> {
    let id = new_id()?;
    // A team lead can give a user any name, and must not be able to block a sign-in that way.
    let unique = format!("{} {}", sanitize_name(&new.name, NAME_CHARS_MAX - 9), &hex::encode(id)[..8]);
    let email = new.email.as_deref().map(|email| sanitize_name(email, NAME_CHARS_MAX));
    new.name = sanitize_name(&new.name, NAME_CHARS_MAX);
    for name in email.into_iter().chain([unique]) {
        if conflicting_field(tx, None, &new).await? == Some("name") {
            new.name = name;
        }
    }
    insert(tx, id, &new.validate()?, actor).await?;
    Ok(UserId(id))
}

/// Stores the issue time of `claims` on the user, so that the claims of tokens issued earlier are ignored from now on.
async fn record_claims_time(
    tx: &mut DbTransaction,
    user: UserId,
    claims: &FederatedIdentity,
) -> Result<(), StoreError> {
    let advance = sql("UPDATE users SET claims_after = $2 WHERE id = $1 AND coalesce(claims_after, 0) < $2");
    tx.run(advance.bind(user).bind(claims.issued_at_s.unwrap_or(0))).await?;
    Ok(())
}

/// Returns a team's default settings for its members' API keys. Uses `team` if it is given, and otherwise the team of
/// `user`.
pub(super) async fn member_settings(
    tx: &mut DbTransaction,
    user: Option<UserId>,
    team: Option<TeamId>,
) -> Result<MemberKeys, StoreError> {
    let query = sql("SELECT member_profile, member_models, member_priority, member_keys FROM teams \
                     WHERE id = coalesce($1, (SELECT team_id FROM users WHERE id = $2))");
    tx.fetch_optional(query.bind(team).bind(user))
        .await?
        .map_or_else(|| Ok(MemberKeys::default()), |row| rows::members(&row))
}

/// Derives a valid key name from `name`. If an active key already has that name, the first eight hexadecimal digits of
/// `id` are appended.
pub(super) async fn unused_name(tx: &mut DbTransaction, name: &str, id: KeyId) -> Result<String, StoreError> {
    let short = sanitize_name(name, NAME_CHARS_MAX);
    let taken = sql("SELECT id FROM api_keys WHERE name = $1 AND revoked_at IS NULL").bind(short.as_str());
    Ok(match tx.fetch_optional(taken).await? {
        None => short,
        Some(_) => format!("{} {}", sanitize_name(name, NAME_CHARS_MAX - 9), &hex::encode(id)[..8]),
    })
}
