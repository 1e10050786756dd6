//! SQL storage for sign-ins. Each user has one internal API key for interactive sign-ins and one for programs that the
//! user authorized through a device login.
//!
//! Each sign-in adds a secret with its own expiration time to the existing key, so limits and reports do not reset with
//! every new sign-in.

use super::federated::{
    ClaimsOutcome, member_settings, resolve_teams, resolve_user, scopes_where, sign_in_delegation, unused_name,
};
use super::keys::{insert_key, keys_where, lock_row, metadata_insert_query, update_key};
use super::{Store, commit, new_id, outbox, rows};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::{SignInRejection, StoreError};
use crate::identity::access::SignInSecret;
use crate::identity::delegation::Delegation;
use crate::identity::federated::FederatedIdentity;
use crate::identity::key::{KeyChange, KeyRef, NewKey};
use crate::identity::owners::{Owner, OwnerRef};
use crate::identity::scopes::RouteGroup;
use crate::identity::secret::{KeyHash, Secret};
use crate::role::Role;
use base::clock::cluster_wall_us;
use ledger::model::{KeyId, Priority, ScopeKind, UserId};
use serde_json::json;

/// The maximum number of unexpired secrets on the internal API key that holds a user's sign-ins, not counting the two
/// newest. Each sign-in adds one secret, which counts until it expires, even after sign-out.
///
/// The cap bounds the growth of the Raft log. Each sign-out writes a revocation to that log and must never be rejected,
/// so the number of sign-ins is limited instead.
const EARLIER_SECRETS_MAX: u64 = 998;

/// The recipient of a sign-in secret.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SecretRecipient {
    /// The user who signed in. The secret has all permissions of the user's role.
    User,
    /// A program that the user authorized through a device login. It can only call models.
    Program,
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
        let secret = new_secret(&mut tx, user, SecretRecipient::User, claims.priority(), ends_at, &actor).await?;
        commit(tx).await?;
        Ok((self.owner(ScopeKind::User, &OwnerRef::Id(user.0)).await?, secret))
    }

    /// Approves the device login `code`. The program that presents this code can then get a secret to call models as
    /// `user` until `ends_at`.
    pub(in crate::identity) async fn approve_device_login(
        &self,
        code: &str,
        user: UserId,
        ends_at: u64,
    ) -> Result<(), StoreError> {
        self.database.run(sql("DELETE FROM device_sign_ins WHERE ends_at <= $1").bind(cluster_wall_us())).await?;
        let insert = sql(
            "INSERT INTO device_sign_ins (code, user_id, ends_at) VALUES ($1, $2, $3) ON CONFLICT (code) DO NOTHING",
        );
        self.database.run(insert.bind(code).bind(user).bind(ends_at)).await?;
        Ok(())
    }

    /// Redeems an approved device code for a new secret and its expiration time. Returns `None` if no user has approved
    /// the code yet, or if it has already been redeemed.
    pub(in crate::identity) async fn redeem_device_code(
        &self,
        code: &str,
    ) -> Result<Option<(Secret, u64)>, StoreError> {
        // Any client can poll, so take no lock until there is a secret to return.
        if self
            .database
            .fetch_optional(sql("SELECT code FROM device_sign_ins WHERE code = $1").bind(code))
            .await?
            .is_none()
        {
            return Ok(None);
        }
        let mut tx = self.begin().await?;
        let take = sql("DELETE FROM device_sign_ins WHERE code = $1 RETURNING user_id, ends_at").bind(code);
        let Some(row) = tx.fetch_optional(take).await? else { return Ok(None) };
        let user = row.id("user_id")?;
        let ends_at = row.unsigned("ends_at")?;
        let secret = new_secret(&mut tx, user, SecretRecipient::Program, None, ends_at, &Actor::node()).await?;
        inherit_restrictions(&mut tx, user).await?;
        commit(tx).await?;
        Ok(Some((secret, ends_at)))
    }

    pub(in crate::identity) async fn sign_in_secret(&self, hash: &KeyHash) -> Result<Option<SignInSecret>, StoreError> {
        let query = sql("SELECT k.user_id, k.name, k.key_prefix, s.ends_at FROM api_keys AS k JOIN ( \
                         SELECT id, expires_at AS ends_at FROM api_keys WHERE key_hash = $1 \
                         UNION ALL SELECT id, previous_until FROM api_keys WHERE previous_hash = $1 \
                         UNION ALL SELECT key_id, ends_at FROM earlier_secrets WHERE key_hash = $1 \
                         ) AS s ON s.id = k.id WHERE k.origin = 'sign-in'");
        let Some(row) = self.database.fetch_optional(query.bind(hash.0)).await? else { return Ok(None) };
        let actor = Actor::user(&row.text("name")?, &row.text("key_prefix")?);
        Ok(Some(SignInSecret { user: row.id("user_id")?, actor, expires_at: row.unsigned("ends_at")? }))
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

/// Copies any model restrictions and IP allow-list from the internal API key for a user's interactive sign-ins to the
/// internal key for that user's device logins.
async fn inherit_restrictions(tx: &mut DbTransaction, user: UserId) -> Result<(), StoreError> {
    let key = |origin: &str| keys_where("user_id = $1 AND origin = $2 AND revoked_at IS NULL").bind(user).bind(origin);
    let Some(sign_in) = tx.fetch_optional(key("sign-in")).await? else { return Ok(()) };
    let sign_in = rows::key(&sign_in)?;
    if sign_in.caller.models.is_empty() && sign_in.allowed_ips.is_empty() {
        return Ok(());
    }
    let Some(program) = tx.fetch_optional(key("sign-in:program")).await? else { return Ok(()) };
    let program = rows::key(&program)?;
    let models: Vec<String> = sign_in.caller.models.iter().map(str::to_owned).collect();
    let requested = KeyChange {
        delegation: (!models.is_empty()).then_some(Delegation { models_bounded: true, ..program.delegation }),
        models: Some(models).filter(|models| !models.is_empty()),
        allowed_ips: Some(sign_in.allowed_ips).filter(|list| !list.is_empty()),
        ..KeyChange::default()
    };
    update_key(tx, &KeyRef::Id(program.caller.key_id()), &requested, &Actor::node()).await.map(drop)
}

async fn new_secret(
    tx: &mut DbTransaction,
    user: UserId,
    holder: SecretRecipient,
    priority: Option<Priority>,
    ends_at: u64,
    actor: &Actor,
) -> Result<Secret, StoreError> {
    let row = sql("SELECT role, name FROM users WHERE id = $1 AND suspended_at IS NULL AND disabled_at IS NULL");
    let row = tx.fetch_optional(row.bind(user)).await?;
    let row = row.ok_or(SignInRejection::Suspended)?;
    let has_role = rows::optional_role(&row, "role")?.is_some_and(|role| role != Role::GatewayUser);
    let scopes = scopes_where(|group| match group {
        RouteGroup::Admin => holder == SecretRecipient::User && has_role,
        RouteGroup::SelfService => holder == SecretRecipient::User,
        RouteGroup::Chat | RouteGroup::Embeddings | RouteGroup::Images | RouteGroup::Audio | RouteGroup::Models => true,
    })?;
    let (origin, label) =
        if holder == SecretRecipient::User { ("sign-in", "signed in") } else { ("sign-in:program", "programs") };
    let secret = Secret::generate().map_err(StoreError::Random)?;
    let members = member_settings(tx, Some(user), None).await?;
    let delegation = sign_in_delegation(Delegation::default(), priority);
    let priority = priority.or(members.priority);
    let expires_at = Some(ends_at);
    let known = sql("SELECT id FROM api_keys WHERE user_id = $1 AND origin = $2 AND revoked_at IS NULL");
    if let Some(known) = tx.fetch_optional(known.bind(user).bind(origin)).await? {
        let requested = KeyChange { priority, ceiling: priority, scopes: Some(scopes), ..KeyChange::default() };
        add_secret(tx, known.id("id")?, &secret, ends_at, &requested, actor).await?;
        if priority.is_some() {
            let bound = sql("UPDATE api_keys SET fallback_priority = $2 WHERE id = $1").bind(known.bytes::<16>("id")?);
            tx.run(bound.bind(delegation.fallback_priority.map(|priority| u64::from(priority.0)))).await?;
        }
        return Ok(secret);
    }
    let id = KeyId(new_id()?);
    let name = unused_name(tx, &format!("{} ({label})", row.text("name")?), id).await?;
    let new = NewKey {
        user: Some(user),
        scopes,
        priority,
        expires_at,
        profile: members.profile,
        delegation,
        ..NewKey::named(&name)
    };
    insert_key(tx, id, &secret.hash(), secret.prefix(), &new, actor).await?;
    tx.run(sql("UPDATE api_keys SET origin = $2 WHERE id = $1").bind(id).bind(origin)).await?;
    Ok(secret)
}

/// Adds the secret for a new sign-in to the internal API key `id`, which holds all of a user's sign-in secrets. Unlike
/// in a key rotation, existing secrets keep their expiration times. Cached key records therefore stay valid, and the
/// ledger is not notified.
async fn add_secret(
    tx: &mut DbTransaction,
    id: KeyId,
    secret: &Secret,
    ends_at: u64,
    requested: &KeyChange,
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
    let old = rows::key(&row)?;
    let (hash, before) = rows::hashes(&row)?;
    let old_end = old.caller.expires_at.unwrap_or(now);
    let keep = sql("INSERT INTO earlier_secrets (key_hash, key_id, ends_at) VALUES ($1, $2, $3)");
    if ends_at < old_end {
        // The key expires with its longest-lived secret, so store this shorter-lived secret as an earlier secret.
        tx.run(keep.bind(secret.hash().0).bind(id).bind(ends_at)).await?;
    } else {
        if let Some(before) = before {
            tx.run(keep.bind(before.0).bind(id).bind(old.previous_until.unwrap_or(0))).await?;
        }
        let new = requested.apply_to(&old, now);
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
    let target = Target { kind: "key", id: &hex::encode(id), name: &old.caller.key_name };
    audit::record_event(tx, actor, "key.sign_in", target, &json!({ "expires_at": ends_at })).await
}
