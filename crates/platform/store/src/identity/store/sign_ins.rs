//! SQL storage for sign-ins. Each user has one internal API key for interactive sign-ins and one for programs that the
//! user authorized through a device login.
//!
//! Each sign-in adds a secret with its own expiration time to the existing key, so limits and reports do not reset with
//! every new sign-in. The session that an invitation starts has its own pair of keys, because its rights are limited by
//! the inviter's rights.

use super::federated::{
    ClaimsOutcome, member_settings, resolve_teams, resolve_user, scopes_where, sign_in_delegation, unused_name,
};
use super::key_query::KeyRow;
use super::keys::{insert_key, lock_row, metadata_insert_query, update_key};
use super::{Store, commit, new_id, outbox, rows};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::{SignInRejection, StoreError};
use crate::identity::access::SignInSecret;
use crate::identity::federated::FederatedIdentity;
use crate::identity::secret::{KeyHash, Secret};
use crate::role::Role;
use base::clock::cluster_wall_us;
use ledger::model::{KeyId, Priority, ScopeKind, TeamId, UserId};
use serde_json::json;
use tenants::delegation::Delegation;
use tenants::key::{KeyPatch, KeyRef, KeySettings};
use tenants::owner::{Owner, OwnerRef};
use tenants::resolve::Key;
use tenants::scopes::{RouteGroup, Scopes};

/// The maximum number of unexpired secrets on the internal API key that holds a user's sign-ins, not counting the two
/// newest. Each sign-in adds one secret, which counts until it expires, even after sign-out.
///
/// The cap bounds the growth of the Raft log. Each sign-out writes a revocation to that log and must never be rejected,
/// so the number of sign-ins is limited instead.
const EARLIER_SECRETS_MAX: u64 = 998;

/// The recipient of a sign-in secret.
#[derive(Clone, Copy)]
pub(super) enum SecretRecipient<'a> {
    /// A user who signed in with SSO, with the priority that the identity provider assigns. The secret has all
    /// permissions of the user's role.
    User(Option<Priority>),
    /// A user who accepted an invitation, with the caps and the fixed team that result from the inviter's role.
    Invitee(Delegation, Option<TeamId>),
    /// A program that the user authorized in the given session. It can only call models.
    Program(&'a Key),
    /// An MCP client that the user authorized in the given session, for one server or for all. It shares the key of the
    /// user's programs, so that an agent's tool calls and model calls count toward the same session budget.
    McpClient(&'a Key, Option<&'a str>),
}

impl Store {
    /// Completes an SSO sign-in by creating or updating the user from `claims`. Returns the user and a new secret that
    /// expires at `ends_at`. If `counts_until` is set, the user's API keys stop working at that time unless the user
    /// signs in again.
    pub(in crate::identity) async fn sign_in(
        &self,
        claims: &FederatedIdentity,
        ends_at: u64,
        counts_until: Option<u64>,
    ) -> Result<(Owner, Secret), StoreError> {
        let actor = claims.actor();
        let mut tx = self.begin().await?;
        let teams = resolve_teams(&mut tx, claims, &actor).await?;
        let (ClaimsOutcome::Current(user) | ClaimsOutcome::Outdated(user)) =
            resolve_user(&mut tx, claims, &teams, &actor).await?
        else {
            commit(tx).await?;
            return Err(SignInRejection::NoTeam.into());
        };
        let stopped =
            sql("SELECT id FROM users WHERE id = $1 AND signed_in_until <= $2").bind(user).bind(cluster_wall_us());
        if tx.fetch_optional(stopped).await?.is_some() {
            outbox::increment_version(&mut tx, user.scope()).await?;
        }
        tx.run(sql("UPDATE users SET signed_in_until = $2 WHERE id = $1").bind(user).bind(counts_until)).await?;
        let (_, secret) = new_secret(&mut tx, user, SecretRecipient::User(claims.priority()), ends_at, &actor).await?;
        commit(tx).await?;
        Ok((self.owner(ScopeKind::User, &OwnerRef::Id(user.0)).await?, secret))
    }

    pub(in crate::identity) async fn sign_in_secret(&self, hash: &KeyHash) -> Result<Option<SignInSecret>, StoreError> {
        let query = sql("SELECT k.id, k.user_id, k.name, k.key_prefix, s.ends_at FROM api_keys AS k JOIN ( \
                         SELECT id, expires_at AS ends_at FROM api_keys WHERE key_hash = $1 \
                         UNION ALL SELECT id, previous_until FROM api_keys WHERE previous_hash = $1 \
                         UNION ALL SELECT key_id, ends_at FROM earlier_secrets WHERE key_hash = $1 \
                         ) AS s ON s.id = k.id WHERE k.origin IN ('sign-in', 'sign-in:link')");
        let Some(row) = self.database.fetch_optional(query.bind(hash.0)).await? else { return Ok(None) };
        let actor = Actor::user(&row.text("name")?, &row.text("key_prefix")?);
        let expires_at = row.unsigned("ends_at")?;
        Ok(Some(SignInSecret { key: row.id("id")?, user: row.id("user_id")?, actor, expires_at }))
    }

    /// Cancels the pending device logins that `user` approved during one sign-in session. Returns the hashes of the
    /// secrets that were already issued to devices from that session. `ends_at` is the session's expiration time in
    /// microseconds, which identifies the session because its device secrets expire at exactly the same time.
    pub(in crate::identity) async fn cancel_device_logins(
        &self,
        user: UserId,
        ends_at: u64,
    ) -> Result<Vec<KeyHash>, StoreError> {
        let cancel = sql("DELETE FROM device_sign_ins WHERE user_id = $1 AND ends_at = $2");
        self.database.run(cancel.bind(user).bind(ends_at)).await?;
        let secrets = sql("WITH k AS (SELECT * FROM api_keys WHERE user_id = $1 AND origin = 'sign-in:program') \
                           SELECT key_hash FROM k WHERE expires_at = $2 \
                           UNION SELECT previous_hash FROM k WHERE previous_until = $2 \
                           UNION SELECT key_hash FROM earlier_secrets WHERE key_id IN (SELECT id FROM k) AND ends_at = $2");
        let rows = self.fetch_all(secrets.bind(user).bind(ends_at)).await?;
        rows.iter().map(|row| Ok(KeyHash(row.bytes("key_hash")?))).collect()
    }
}

/// Copies any model restrictions and IP allow-list from the key of a user's `session` to the key of a `program` that the
/// session authorized.
pub(super) async fn inherit_restrictions(
    tx: &mut DbTransaction,
    session: &Key,
    program: KeyId,
) -> Result<(), StoreError> {
    if session.models.is_empty() && session.allowed_ips.is_empty() {
        return Ok(());
    }
    let program = lock_row(tx, &KeyRef::Id(program)).await?.stored;
    let models = session.models.clone();
    let requested = KeyPatch {
        delegation: (!models.is_empty()).then_some(Delegation { models_bounded: true, ..program.delegation }),
        models: Some(models).filter(|models| !models.is_empty()),
        allowed_ips: Some(session.allowed_ips.clone()).filter(|list| !list.is_empty()),
        ..KeyPatch::default()
    };
    update_key(tx, &KeyRef::Id(program.id), &requested, &Actor::node()).await.map(drop)
}

/// Issues a secret that expires at `ends_at`. Also returns the ID of the internal API key that it authenticates as.
pub(super) async fn new_secret(
    tx: &mut DbTransaction,
    user: UserId,
    holder: SecretRecipient<'_>,
    ends_at: u64,
    actor: &Actor,
) -> Result<(KeyId, Secret), StoreError> {
    let row = sql("SELECT role, name FROM users WHERE id = $1 AND suspended_at IS NULL AND disabled_at IS NULL");
    let row = tx.fetch_optional(row.bind(user)).await?;
    let row = row.ok_or(SignInRejection::Suspended)?;
    let has_role = rows::optional_role(&row, "role")?.is_some_and(|role| role != Role::GatewayUser);
    let scopes = holder.scopes(has_role)?;
    let (origin, label) = holder.origin_and_label();
    let priority = if let SecretRecipient::User(priority) = holder { priority } else { None };
    let (delegation, team) = match holder {
        SecretRecipient::Invitee(delegation, team) => (delegation, team),
        SecretRecipient::Program(session) | SecretRecipient::McpClient(session, _) if session.is_invitation() => {
            (session.delegation, session.team)
        }
        _ => (Delegation::default(), None),
    };
    let delegation = sign_in_delegation(delegation, priority);
    let secret = match holder {
        SecretRecipient::McpClient(_, server) => Secret::mcp_token(server),
        _ => Secret::generate(),
    };
    let secret = secret.map_err(StoreError::Random)?;
    let members = member_settings(tx, Some(user), None).await?;
    let priority = priority.or(members.priority);
    let known = sql("SELECT id FROM api_keys WHERE user_id = $1 AND origin = $2 AND revoked_at IS NULL");
    if let Some(known) = tx.fetch_optional(known.bind(user).bind(origin)).await? {
        let id = known.id("id")?;
        let requested = KeyPatch { priority, ceiling: priority, scopes: Some(scopes), ..KeyPatch::default() };
        add_secret(tx, id, &secret, ends_at, &requested, actor).await?;
        if priority.is_some() {
            let bound = sql("UPDATE api_keys SET fallback_priority = $2 WHERE id = $1").bind(id);
            tx.run(bound.bind(delegation.fallback_priority.map(|priority| u64::from(priority.0)))).await?;
        }
        return Ok((id, secret));
    }
    let id = KeyId(new_id()?);
    let name = unused_name(tx, &format!("{} ({label})", row.text("name")?), id).await?;
    let new = KeySettings {
        user: Some(user),
        team,
        scopes,
        expires_at: Some(ends_at),
        profile: members.profile,
        delegation,
        ..KeyPatch { priority, ..KeyPatch::default() }.create(&name, 0)
    };
    insert_key(tx, id, &secret.hash(), secret.prefix(), &new, actor).await?;
    tx.run(sql("UPDATE api_keys SET origin = $2 WHERE id = $1").bind(id).bind(origin)).await?;
    Ok((id, secret))
}

impl SecretRecipient<'_> {
    fn scopes(self, has_role: bool) -> Result<Scopes, StoreError> {
        let is_person = matches!(self, Self::User(_) | Self::Invitee(..));
        scopes_where(|group| match group {
            RouteGroup::Admin => is_person && has_role,
            RouteGroup::SelfService => is_person,
            _ => true,
        })
    }

    /// Returns the `origin` column of the recipient's key, and the label in the key's name.
    fn origin_and_label(self) -> (&'static str, &'static str) {
        match self {
            Self::User(_) => ("sign-in", "signed in"),
            Self::Invitee(..) => ("sign-in:link", "signed in"),
            Self::Program(session) | Self::McpClient(session, _) if session.is_invitation() => {
                ("sign-in:link:program", "programs")
            }
            Self::Program(_) | Self::McpClient(..) => ("sign-in:program", "programs"),
        }
    }
}

/// Adds the secret for a new sign-in to the internal API key `id`, which holds all of a user's sign-in secrets. Unlike
/// in a key rotation, existing secrets keep their expiration times. Cached key records therefore stay valid, and the
/// ledger is not notified.
async fn add_secret(
    tx: &mut DbTransaction,
    id: KeyId,
    secret: &Secret,
    ends_at: u64,
    requested: &KeyPatch,
    actor: &Actor,
) -> Result<(), StoreError> {
    let now = cluster_wall_us();
    let row = lock_row(tx, &KeyRef::Id(id)).await?;
    let unexpired = sql("SELECT COUNT(*) AS secrets FROM earlier_secrets WHERE key_id = $1 AND ends_at > $2");
    if let Some(count) = tx.fetch_optional(unexpired.bind(id).bind(now)).await?
        && count.unsigned("secrets")? >= EARLIER_SECRETS_MAX
    {
        return Err(SignInRejection::TooMany.into());
    }
    let KeyRow { stored: old, hash, previous_hash: before, .. } = row;
    let old_end = old.expires_at.unwrap_or(now);
    let keep = sql("INSERT INTO earlier_secrets (key_hash, key_id, ends_at) VALUES ($1, $2, $3)");
    if ends_at < old_end {
        // The key expires with its longest-lived secret, so store this shorter-lived secret as an earlier secret.
        tx.run(keep.bind(secret.hash().0).bind(id).bind(ends_at)).await?;
    } else {
        if let Some(before) = before {
            tx.run(keep.bind(before.0).bind(id).bind(old.previous_until.unwrap_or(0))).await?;
        }
        let new = requested.apply_to(old.settings.clone(), now);
        tx.run(sql("DELETE FROM token_metadata WHERE token_hash = $1").bind(hash.0)).await?;
        let update = sql(
            "UPDATE api_keys SET key_hash = $2, key_prefix = $3, previous_hash = $4, previous_until = $5, expires_at = $6, \
                          scopes = $7 WHERE id = $1",
        );
        let update =
            update.bind(id).bind(secret.hash().0).bind(secret.prefix()).bind(hash.0).bind(old_end).bind(ends_at);
        tx.run(update.bind(json!(new.scopes.names().collect::<Vec<_>>()).to_string().as_str())).await?;
        tx.run(metadata_insert_query(&secret.hash(), &new, old.version + 1, old.created_at, now)).await?;
    }
    tx.run(sql("DELETE FROM earlier_secrets WHERE key_id = $1 AND ends_at <= $2").bind(id).bind(now)).await?;
    let target = Target { kind: "key", id: &hex::encode(id), name: &old.name };
    audit::record_event(tx, actor, "key.sign_in", target, &json!({ "expires_at": ends_at })).await
}
