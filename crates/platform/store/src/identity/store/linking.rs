//! Links an identity provider's account to a gateway user. The link is created once, by matching the email address, and
//! only a root admin can remove it.

use super::key_query::{self, keys_where};
use super::keys::replace_hash;
use super::owners::load;
use super::{Store, commit, outbox, rows};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Row, sql};
use crate::error::{SignInRejection, StoreError};
use crate::identity::federated::FederatedIdentity;
use crate::identity::secret::{KeyHash, Secret};
use crate::role::Role;
use base::clock::cluster_wall_us;
use ledger::model::{KeyId, ScopeKind, TeamId, UserId};
use serde_json::json;
use tenants::owner::Owner;

/// The stored state of the user that a sign-in belongs to.
pub(super) struct KnownUser {
    pub(super) id: UserId,
    pub(super) role: Role,
    pub(super) team: Option<TeamId>,
    /// The cutoff for updating the user from token claims, in seconds since the Unix epoch. The claims of tokens that
    /// were issued before this time are ignored.
    pub(super) claims_after: u64,
    /// Whether the current sign-in has just linked the identity provider's subject to this user.
    pub(super) is_newly_linked: bool,
    is_removed: bool,
}

impl KnownUser {
    fn from_row(row: &Row) -> Result<Self, StoreError> {
        Ok(Self {
            id: row.id("id")?,
            role: rows::optional_role(row, "role")?.unwrap_or(Role::GatewayUser),
            team: row.optional_id("team_id")?,
            claims_after: row.optional_unsigned("claims_after")?.unwrap_or(0),
            is_newly_linked: false,
            is_removed: row.optional_unsigned("disabled_at")?.is_some(),
        })
    }
}

/// Returns the user that is linked to the identity provider's subject in `claims`, and locks the user's row. Removed
/// users are returned too.
pub(super) async fn linked_user(
    tx: &mut DbTransaction,
    claims: &FederatedIdentity,
) -> Result<Option<KnownUser>, StoreError> {
    for hash in [Some(claims.hash()), claims.former_hash()].into_iter().flatten() {
        let by_subject = sql(
            "UPDATE users SET name = name WHERE sign_in = $1 RETURNING id, role, team_id, claims_after, disabled_at",
        );
        let mut row = tx.fetch_optional(by_subject.bind(hex::encode(hash.0).as_str())).await?;
        if row.is_none() {
            // Earlier releases also linked a token's subject when it differed from the subject of the user's sign-ins.
            let by_token =
                sql("UPDATE users SET name = name WHERE id = (SELECT user_id FROM api_keys WHERE key_hash = $1 \
                                AND origin LIKE 'issuer:%') RETURNING id, role, team_id, claims_after, disabled_at");
            row = tx.fetch_optional(by_token.bind(hash.0)).await?;
        }
        let Some(row) = row else { continue };
        let user = KnownUser::from_row(&row)?;
        if hash != claims.hash() {
            bind_subject(tx, user.id, &claims.hash()).await?;
        }
        return Ok(Some(user));
    }
    Ok(None)
}

/// Returns the existing user for an SSO sign-in. If the subject has no linked user yet, links the user with the same
/// email address when that is allowed. Returns `None` if the caller should create a new user.
pub(super) async fn find_or_link(
    tx: &mut DbTransaction,
    claims: &FederatedIdentity,
    teams: &[TeamId],
    actor: &Actor,
) -> Result<Option<KnownUser>, StoreError> {
    let was_removed = match linked_user(tx, claims).await? {
        Some(user) if !user.is_removed => return Ok(Some(user)),
        other => other.is_some(),
    };
    let unknown = if was_removed { SignInRejection::Removed } else { SignInRejection::Unknown };
    let Some(email) = &claims.email else {
        return Err(if was_removed { unknown } else { SignInRejection::NoEmail }.into());
    };
    let query = sql("UPDATE users SET name = name WHERE email = $1 AND disabled_at IS NULL \
                     RETURNING id, role, team_id, claims_after, disabled_at, sign_in, email_set_by");
    let Some(row) = tx.fetch_optional(query.bind(email.as_str())).await? else {
        return if claims.may_be_new && !was_removed { Ok(None) } else { Err(unknown.into()) };
    };
    let user = KnownUser::from_row(&row)?;
    if row.optional_text("sign_in")?.is_some() {
        return Err(SignInRejection::AlreadyLinked.into());
    }
    if !claims.is_email_verified {
        return Err(SignInRejection::UnverifiedEmail.into());
    }
    // Outside its own domains, an issuer gets no user who has a role or belongs to another issuer's domain.
    if !claims.may_be_new && (user.role != Role::GatewayUser || claims.is_other_issuers_domain) {
        return Err(SignInRejection::OutsideDomains.into());
    }
    // A lead can enter any address, and must not admit an outsider or bring a deleted user back.
    let is_leads_address = rows::optional_role(&row, "email_set_by")? == Some(Role::TeamLead);
    if is_leads_address && (was_removed || claims.has_domains && !claims.may_be_new) {
        return Err(unknown.into());
    }
    let has_other_role = claims.role().is_some_and(|role| role != user.role);
    let gains_rights = is_leads_address || has_other_role || teams.iter().any(|team| Some(*team) != user.team);
    pin_existing_keys(tx, user.id, user.role, gains_rights, actor).await?;
    bind_subject(tx, user.id, &claims.hash()).await?;
    let id = hex::encode(user.id);
    let target = Target { kind: "user", id: &id, name: &claims.name };
    audit::record_event(tx, actor, "user.link", target, &json!({ "issuer": claims.issuer })).await?;
    Ok(Some(KnownUser { is_newly_linked: true, ..user }))
}

/// Links the identity provider's `subject` to `user`, and unlinks it from any other user. Unlinking lets the
/// subject move from a removed user to a replacement user that an admin created.
pub(super) async fn bind_subject(tx: &mut DbTransaction, user: UserId, subject: &KeyHash) -> Result<(), StoreError> {
    let subject = hex::encode(subject.0);
    for text in [
        "UPDATE users SET sign_in = NULL WHERE sign_in = $2 AND id <> $1",
        "UPDATE users SET sign_in = $2 WHERE id = $1",
    ] {
        tx.run(sql(text).bind(user).bind(subject.as_str())).await?;
    }
    // With SSO, the first sign-in accepts the user's invitation.
    tx.run(sql("DELETE FROM invitations WHERE user_id = $1").bind(user)).await?;
    Ok(())
}

/// Fixes a user's existing API keys to their current team and caps their role, when the user is first linked to an SSO
/// account. The person who signs in did not create these keys, so the keys must not gain that person's permissions.
///
/// Keys that an admin created are exempt, unless `gains_rights` is set, which means that the link gives the user a role
/// or a team.
pub(super) async fn pin_existing_keys(
    tx: &mut DbTransaction,
    user: UserId,
    role: Role,
    gains_rights: bool,
    actor: &Actor,
) -> Result<(), StoreError> {
    for row in key_query::fetch(tx, keys_where("user_id = $1 AND revoked_at IS NULL").bind(user)).await? {
        let key = row.into_key();
        if !gains_rights && key.delegation.creator.is_some_and(Role::is_admin) {
            continue;
        }
        let role_limit = key.delegation.with_role_limit(role).role_limit;
        let freeze = sql("UPDATE api_keys SET team_id = $2, team_fixed = 1, role_limit = $3 WHERE id = $1");
        tx.run(freeze.bind(key.caller.key_id()).bind(key.caller.team()).bind(role_limit.map(Role::as_str))).await?;
        let target = Target { kind: "key", id: &hex::encode(key.caller.key_id()), name: &key.caller.key_name };
        let detail = json!({ "team": key.team_name(), "role": role_limit.map(Role::as_str) });
        audit::record_event(tx, actor, "key.restrict", target, &detail).await?;
    }
    outbox::increment_version(tx, user.scope()).await
}

/// Revokes the internal API key that represents a subject's SSO sign-ins or JWTs. Its hash is replaced with a random
/// one, so that a new key can be created for the same subject.
pub(super) async fn retire_key(tx: &mut DbTransaction, id: KeyId, actor: &Actor) -> Result<(), StoreError> {
    replace_hash(tx, id, &Secret::generate().map_err(StoreError::Random)?.hash(), actor, "key.revoke").await?;
    let revoke = sql("UPDATE api_keys SET revoked_at = $2 WHERE id = $1 AND revoked_at IS NULL");
    tx.run(revoke.bind(id).bind(cluster_wall_us())).await?;
    Ok(())
}

const SIGN_IN_KEYS: &str =
    "SELECT id, key_hash FROM api_keys WHERE user_id = $1 AND (origin LIKE 'issuer:%' OR origin LIKE 'sign-in%')";

impl Store {
    pub(in crate::identity) async fn sign_in_keys(&self, user: UserId) -> Result<Vec<KeyId>, StoreError> {
        self.fetch_all(sql(SIGN_IN_KEYS).bind(user)).await?.iter().map(|row| Ok(row.id("id")?)).collect()
    }

    /// Unlinks a user from their SSO account, and revokes the internal API keys that represent the user's sign-ins and
    /// tokens. Returns the hashes of these keys, which the caller must evict from the caches.
    pub(in crate::identity) async fn unlink(&self, user: &Owner, actor: &Actor) -> Result<Vec<KeyHash>, StoreError> {
        let id = user.scope.id;
        let mut tx = self.begin().await?;
        let unlink = sql("UPDATE users SET sign_in = NULL, email_set_by = $2 WHERE id = $1");
        tx.run(unlink.bind(id).bind(actor.stored_role().as_str())).await?;
        // A suspension remains, but an admin can now lift it, even if the directory no longer exists.
        let mut settings = load(&mut tx, ScopeKind::User, id).await?.admin_settings;
        settings.release_directory_suspension();
        let release = sql("UPDATE users SET admin_settings = $2 WHERE id = $1");
        tx.run(release.bind(id).bind(settings.encode().as_str())).await?;
        tx.run(sql("DELETE FROM device_sign_ins WHERE user_id = $1").bind(id)).await?;
        // The next subject can be another person.
        crate::mcp_cleanup::remove_user_tokens(&mut tx, UserId(id)).await?;
        let mut hashes = Vec::new();
        for row in tx.fetch_all(sql(SIGN_IN_KEYS).bind(id)).await? {
            hashes.push(KeyHash(row.bytes("key_hash")?));
            retire_key(&mut tx, row.id("id")?, actor).await?;
        }
        outbox::increment_version(&mut tx, user.scope).await?;
        let target = Target { kind: "user", id: &hex::encode(id), name: &user.name };
        audit::record_event(&mut tx, actor, "user.unlink", target, &json!({})).await?;
        commit(tx).await?;
        Ok(hashes)
    }
}
