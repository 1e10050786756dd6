//! OAuth grants: the programs that a user has authorized, with their access tokens and rotating refresh tokens.
//!
//! An access token is a temporary secret of one of the user's internal API keys. A refresh token is `FAMILY.SECRET`,
//! where the family is the same for all tokens of a grant, so that a token that was already used is recognized.
//! The result of a refresh is stored encrypted with the token that was presented, so only its holder can read it again.

use super::invitations::{SESSION_US, renewal};
use super::key_query::{self, KeyRow, keys_where};
use super::sign_ins::{SecretRecipient, inherit_restrictions, new_secret};
use super::{Store, commit, new_id};
use crate::audit::Actor;
use crate::db::DbTransaction;
use crate::db::sql::{Query, decode_error, dynamic_sql, sql};
use crate::error::{SignInRejection, StoreError};
use crate::identity::Identity;
use crate::identity::secret::{KeyHash, Secret};
use base::clock::{MINUTE_US, cluster_wall_us};
use gateway_config::encryption::Cipher;
use ledger::model::{KeyId, UserId};
use serde::{Deserialize, Serialize};
use tenants::resolve::Key;

/// The maximum lifetime of an access token that can be refreshed.
const ACCESS_US: u64 = 12 * 60 * MINUTE_US;
/// The maximum lifetime of an MCP client's access token.
const MCP_ACCESS_US: u64 = 60 * MINUTE_US;
/// The minimum lifetime of a refreshed token. Clients would refresh a shorter-lived token before every request.
const ACCESS_US_MIN: u64 = 5 * MINUTE_US;
/// The time for which a used refresh token gets the same tokens again. Several processes of one program can race to
/// refresh, but a later reuse means that the token has leaked.
const RACE_US: u64 = MINUTE_US;
/// The name under which a device login is listed, because its program does not identify itself.
pub(super) const DEVICE_LOGIN_NAME: &str = "Device login";
/// The maximum number of grants per user. Beyond it, the least recently refreshed grants expire.
const GRANTS_MAX: u64 = 100;

/// The tokens that a program receives.
#[derive(Clone, Debug)]
pub struct IssuedTokens {
    /// The access token.
    pub access: Secret,
    /// The time at which the access token expires, in microseconds since the Unix epoch.
    pub ends_at: u64,
    /// The refresh token, which has one successor.
    pub refresh: Secret,
    /// The name of the user.
    pub user_name: String,
}

/// The MCP client that a grant is for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct McpClient {
    /// The OAuth client ID.
    pub id: String,
    /// The name that the client gave itself.
    pub name: String,
    /// The only server that the client can use, or `None` for all of the user's servers.
    pub server: Option<String>,
}

/// The result of presenting a refresh token or an authorization code.
#[derive(Clone, Debug)]
pub enum Refresh {
    /// The token was exchanged for new tokens.
    Issued(IssuedTokens),
    /// The token is unknown, or its user has lost access.
    Rejected,
    /// The token has been used before, so its grant must be revoked.
    Replayed,
}

/// An access token that has not expired.
#[derive(Clone, Copy, Debug)]
pub struct AccessToken {
    /// The hash of the token.
    pub hash: KeyHash,
    /// The time at which the token expires, in microseconds since the Unix epoch.
    pub ends_at: u64,
}

/// A selection of grants.
#[derive(Clone, Copy, Debug)]
pub enum GrantRef<'a> {
    /// The grant that issued this access token or refresh token.
    Token(&'a str),
    /// The grants of the console session with this key and expiration time.
    Session(KeyId, u64),
    /// The grant with this ID, if it belongs to this user.
    Id(UserId, [u8; 16]),
}

impl GrantRef<'_> {
    /// Returns the statement `start`, followed by the condition that selects the grants.
    pub(super) fn select(self, start: &'static str) -> Query {
        let query = |condition: &str| dynamic_sql(format!("{start} WHERE {condition}"));
        match self {
            Self::Token(token) => {
                query("id = $1 OR id IN (SELECT grant_id FROM oauth_access_tokens WHERE key_hash = $2)")
                    .bind(grant_id(token))
                    .bind(KeyHash::from_secret(token).0)
            }
            Self::Id(user, id) => query("user_id = $1 AND id = $2").bind(user).bind(id),
            // A grant whose own session has expired is refreshed under any later session, so it ends with that one. An
            // invited user has only one session, whose end moves.
            Self::Session(key, ends_at) => {
                let grants = query(
                    "session_key = $1 AND (session_ends_at = $2 OR session_ends_at <= $3 \
                     OR (SELECT origin FROM api_keys WHERE id = $1) = 'sign-in:link')",
                );
                grants.bind(key).bind(ends_at).bind(cluster_wall_us())
            }
        }
    }
}

/// Returns the ID of a refresh token's grant. It is a hash, so that the ID does not reveal the token's family.
fn grant_id(refresh_token: &str) -> [u8; 16] {
    let hash = KeyHash::from_secret(family(refresh_token));
    *hash.0.first_chunk().expect("a hash is longer than an ID")
}

fn family(refresh_token: &str) -> &str {
    refresh_token.split('.').next().unwrap_or_default()
}

impl Identity {
    /// Approves a device login in a console `session` that expires at `ends_at`. The program that presents `code` can
    /// then call models as the session's user.
    pub async fn approve_device_login(&self, code: &str, session: &Key, ends_at: u64) -> Result<(), StoreError> {
        let insert = sql("INSERT INTO device_sign_ins (code, user_id, ends_at, session_key) VALUES ($1, $2, $3, $4) \
                          ON CONFLICT (code) DO NOTHING");
        let insert = insert.bind(code).bind(session.caller.user()).bind(ends_at).bind(session.caller.key_id());
        self.write(async {
            self.database().run(sql("DELETE FROM device_sign_ins WHERE ends_at <= $1").bind(cluster_wall_us())).await?;
            self.database().run(insert).await?;
            Ok(())
        })
        .await
    }

    /// Exchanges an approved device code for tokens. Returns `None` before the approval, and after the first exchange.
    pub async fn redeem_device_code(&self, code: &str) -> Result<Option<IssuedTokens>, StoreError> {
        self.write(self.store().redeem_device_code(code)).await
    }

    /// Exchanges a refresh token for new tokens, for as long as the user has a console session. If `renews_session` is
    /// true, the exchange counts as a use of an invited session. An MCP client's `client_id` must be its own, or empty.
    pub async fn refresh_grant(
        &self,
        token: &str,
        client_id: &str,
        renews_session: bool,
    ) -> Result<Refresh, StoreError> {
        self.write(self.store().refresh_grant(token, client_id, renews_session)).await
    }

    /// Stops grants from issuing tokens. Returns their access tokens, which the caller must revoke in the ledger.
    pub async fn end_grants(&self, which: GrantRef<'_>) -> Result<Vec<AccessToken>, StoreError> {
        self.write(async {
            let mut tokens = Vec::new();
            // Any client can send a token, so write nothing for an unknown one.
            for grant in self.database().fetch_all(which.select("SELECT id FROM oauth_grants")).await? {
                let id: [u8; 16] = grant.bytes("id")?;
                // The name keeps a grant listed until `record_disconnection` confirms its revocation.
                let end = sql("UPDATE oauth_grants SET expires_at = 0, client_name = coalesce(client_name, $2) \
                               WHERE id = $1 AND expires_at > 0");
                self.database().run(end.bind(id).bind(DEVICE_LOGIN_NAME)).await?;
                let live =
                    sql("SELECT key_hash, ends_at FROM oauth_access_tokens WHERE grant_id = $1 AND ends_at > $2");
                for row in self.database().fetch_all(live.bind(id).bind(cluster_wall_us())).await? {
                    tokens
                        .push(AccessToken { hash: KeyHash(row.bytes("key_hash")?), ends_at: row.unsigned("ends_at")? });
                }
            }
            Ok(tokens)
        })
        .await
    }
}

impl Store {
    async fn redeem_device_code(&self, code: &str) -> Result<Option<IssuedTokens>, StoreError> {
        // Any client can poll, so take no lock until there is a secret to return.
        if self.fetch_all(sql("SELECT code FROM device_sign_ins WHERE code = $1").bind(code)).await?.is_empty() {
            return Ok(None);
        }
        let mut tx = self.begin().await?;
        let take = sql("DELETE FROM device_sign_ins WHERE code = $1 RETURNING user_id, ends_at, session_key");
        let Some(row) = tx.fetch_optional(take.bind(code)).await? else { return Ok(None) };
        let user: UserId = row.id("user_id")?;
        let session = match row.optional_id::<KeyId>("session_key")? {
            Some(key) => keys_where("id = $1").bind(key),
            None => keys_where("user_id = $1 AND origin = 'sign-in' AND revoked_at IS NULL").bind(user),
        };
        let session = usable_key(&mut tx, session).await?.ok_or(SignInRejection::Suspended)?;
        let tokens = create_grant(&mut tx, &session, row.unsigned("ends_at")?, &hex::encode(new_id()?), None).await?;
        commit(tx).await.map(|()| tokens)
    }

    async fn refresh_grant(&self, token: &str, client_id: &str, renews_session: bool) -> Result<Refresh, StoreError> {
        let id = grant_id(token);
        if self.fetch_all(sql("SELECT id FROM oauth_grants WHERE id = $1").bind(id)).await?.is_empty() {
            return Ok(Refresh::Rejected);
        }
        let now = cluster_wall_us();
        self.database.run(sql("DELETE FROM oauth_refreshes WHERE expires_at <= $1").bind(now)).await?;
        let mut tx = self.begin().await?;
        // The update locks the row, so that only one of several concurrent requests can use the token.
        let lock = sql("UPDATE oauth_grants SET user_id = user_id WHERE id = $1 AND expires_at > $2 RETURNING *");
        let Some(grant) = tx.fetch_optional(lock.bind(id).bind(now)).await? else { return Ok(Refresh::Rejected) };
        let hash = KeyHash::from_secret(token);
        let earlier = earlier_refresh(&mut tx, token).await?;
        if earlier.is_none() && hash != KeyHash(grant.bytes("refresh_hash")?) {
            // A node of 0.3.0 does not store the result of a refresh.
            let is_previous = grant.optional_bytes("previous_hash")?.map(KeyHash) == Some(hash);
            let is_race = is_previous && now < grant.unsigned("refreshed_at")? + RACE_US;
            return Ok(if is_race { Refresh::Rejected } else { Refresh::Replayed });
        }
        let client = grant.optional_bytes("client_hash")?.map(KeyHash);
        if client.is_some_and(|own| !client_id.is_empty() && own != KeyHash::from_secret(client_id)) {
            return Ok(Refresh::Rejected);
        }
        let session_key: KeyId = grant.id("session_key")?;
        if renews_session {
            tx.run(renewal(session_key)).await?;
        }
        let session = usable_key(&mut tx, keys_where("id = $1").bind(session_key)).await?;
        let program = usable_key(&mut tx, keys_where("id = $1").bind(grant.id::<KeyId>("key_id")?)).await?;
        let (Some(session), Some(_)) = (session, program) else { return Ok(Refresh::Rejected) };
        let user_name = session.user_name().unwrap_or_default();
        if let Some((access, ends_at, refresh)) = earlier {
            return commit(tx).await.map(|()| Refresh::Issued(IssuedTokens { access, ends_at, refresh, user_name }));
        }
        let user = grant.id("user_id")?;
        let server = grant.optional_text("mcp_server")?;
        let session_end = session.expires_at.unwrap_or(0);
        let (recipient, ends_at) = if client.is_some() {
            let end = session_end.max(provisioned_until(&mut tx, user).await?);
            (SecretRecipient::McpClient(&session, server.as_deref()), end.min(now + MCP_ACCESS_US))
        } else {
            (SecretRecipient::Program(&session), session_end.min(now + ACCESS_US))
        };
        if ends_at < now + ACCESS_US_MIN {
            return Ok(Refresh::Rejected);
        }
        let (key, access) = new_secret(&mut tx, user, recipient, ends_at, &Actor::node()).await?;
        inherit_restrictions(&mut tx, &session, key).await?;
        let refresh = Secret::refresh_token(family(token)).map_err(StoreError::Random)?;
        let rotate =
            sql("UPDATE oauth_grants SET previous_hash = refresh_hash, refresh_hash = $2, refreshed_at = $3, \
                          expires_at = $4 WHERE id = $1");
        tx.run(rotate.bind(id).bind(refresh.hash().0).bind(now).bind(now + SESSION_US)).await?;
        tx.run(sql("DELETE FROM oauth_access_tokens WHERE grant_id = $1 AND ends_at <= $2").bind(id).bind(now)).await?;
        let tokens = IssuedTokens { access, ends_at, refresh, user_name };
        record_access_token(&mut tx, &tokens).await?;
        record_refresh(&mut tx, token, &tokens, now + RACE_US).await?;
        commit(tx).await.map(|()| Refresh::Issued(tokens))
    }
}

/// Returns the cipher for the result of refreshing `token`. Its key cannot be computed from the token's stored hash.
fn refresh_cipher(token: &str) -> Cipher {
    Cipher::derive("refresh results", token)
}

/// Stores the `tokens` for which `token` was exchanged, until `expires_at`.
async fn record_refresh(
    tx: &mut DbTransaction,
    token: &str,
    tokens: &IssuedTokens,
    expires_at: u64,
) -> Result<(), StoreError> {
    let text = serde_json::json!([tokens.access.expose(), tokens.ends_at, tokens.refresh.expose()]).to_string();
    let insert = sql("INSERT INTO oauth_refreshes (token_hash, tokens, expires_at) VALUES ($1, $2, $3)");
    let insert = insert.bind(hex::encode(KeyHash::from_secret(token).0).as_str());
    tx.run(insert.bind(refresh_cipher(token).encrypt(&text).as_str()).bind(expires_at)).await?;
    Ok(())
}

/// Returns the access token, its expiration time and the refresh token that [`record_refresh`] stored for `token`.
async fn earlier_refresh(tx: &mut DbTransaction, token: &str) -> Result<Option<(Secret, u64, Secret)>, StoreError> {
    let query = sql("SELECT tokens FROM oauth_refreshes WHERE token_hash = $1");
    let query = query.bind(hex::encode(KeyHash::from_secret(token).0).as_str());
    let Some(row) = tx.fetch_optional(query).await? else { return Ok(None) };
    let tokens = refresh_cipher(token).decrypt(&row.text("tokens")?).and_then(|text| serde_json::from_str(&text).ok());
    let (access, ends_at, refresh) = tokens.ok_or_else(|| decode_error("tokens", "it cannot be decrypted"))?;
    Ok(Some((Secret(access), ends_at, Secret(refresh))))
}

/// Creates a grant with its first tokens. Returns `None` if the grant of `family` exists, in which case the transaction
/// must be rolled back.
pub(super) async fn create_grant(
    tx: &mut DbTransaction,
    session: &Key,
    session_ends_at: u64,
    family: &str,
    client: Option<&McpClient>,
) -> Result<Option<IssuedTokens>, StoreError> {
    let now = cluster_wall_us();
    let user = session.caller.user().ok_or(StoreError::NotFound("user"))?;
    let server = client.and_then(|client| client.server.as_deref());
    let (recipient, ends_at) = match client {
        Some(_) => (SecretRecipient::McpClient(session, server), session_ends_at.min(now + MCP_ACCESS_US)),
        None if session.is_invitation() => (SecretRecipient::Program(session), session_ends_at.min(now + ACCESS_US)),
        // A program that ignores refresh tokens keeps working until the SSO session ends.
        None => (SecretRecipient::Program(session), session_ends_at),
    };
    // The lock keeps two of a user's first grants from each creating the key.
    tx.run(sql("UPDATE users SET version = version WHERE id = $1").bind(user)).await?;
    prune(tx, user, now).await?;
    let (key, access) = new_secret(tx, user, recipient, ends_at, &Actor::node()).await?;
    inherit_restrictions(tx, session, key).await?;
    let refresh = Secret::refresh_token(family).map_err(StoreError::Random)?;
    let insert = sql("INSERT INTO oauth_grants (id, user_id, key_id, session_key, session_ends_at, refresh_hash, \
                      created_at, refreshed_at, expires_at, client_hash, client_name, mcp_server) \
                      VALUES ($1, $2, $3, $4, $5, $6, $7, $7, $8, $9, $10, $11) ON CONFLICT (id) DO NOTHING");
    let insert = insert.bind(grant_id(family)).bind(user).bind(key).bind(session.caller.key_id());
    let insert = insert.bind(session_ends_at).bind(refresh.hash().0).bind(now).bind(now + SESSION_US);
    let insert = insert.bind(client.map(|client| KeyHash::from_secret(&client.id).0));
    if tx.run(insert.bind(client.map(|client| client.name.as_str())).bind(server)).await? == 0 {
        return Ok(None);
    }
    let tokens = IssuedTokens { access, ends_at, refresh, user_name: session.user_name().unwrap_or_default() };
    record_access_token(tx, &tokens).await?;
    Ok(Some(tokens))
}

/// Returns the time until which `user` needs no console session, or 0. A directory that is in use reports with SCIM
/// when a user leaves, so no sign-in has to confirm the user's access.
async fn provisioned_until(tx: &mut DbTransaction, user: UserId) -> Result<u64, StoreError> {
    let query = sql("SELECT a.last_request_at, u.signed_in_until FROM scim_resources AS r \
                     JOIN scim_activity AS a ON a.issuer = r.issuer JOIN users AS u ON u.id = r.user_id \
                     WHERE r.user_id = $1");
    let Some(row) = tx.fetch_optional(query.bind(user)).await? else { return Ok(0) };
    let keys_end = row.optional_unsigned("signed_in_until")?.unwrap_or(u64::MAX);
    Ok(keys_end.min(row.unsigned("last_request_at")? + SESSION_US))
}

/// Returns the key that `query` selects, unless the key, its user or its team is revoked or suspended.
pub(super) async fn usable_key(tx: &mut DbTransaction, query: Query) -> Result<Option<Key>, StoreError> {
    let key = key_query::fetch(tx, query).await?.pop().map(KeyRow::into_key);
    Ok(key.filter(|key| key.revoked_at.is_none() && !key.is_disabled() && !key.is_suspended()))
}

/// Records the access token under its grant, so that it can be revoked.
async fn record_access_token(tx: &mut DbTransaction, tokens: &IssuedTokens) -> Result<(), StoreError> {
    let insert = sql("INSERT INTO oauth_access_tokens (key_hash, grant_id, ends_at) VALUES ($1, $2, $3)");
    tx.run(insert.bind(tokens.access.hash().0).bind(grant_id(tokens.refresh.expose())).bind(tokens.ends_at)).await?;
    Ok(())
}

/// Makes room for another grant of `user`. A grant is deleted only after its access tokens have expired.
async fn prune(tx: &mut DbTransaction, user: UserId, now: u64) -> Result<(), StoreError> {
    let expire =
        sql("UPDATE oauth_grants SET expires_at = 0 WHERE user_id = $1 AND id NOT IN (SELECT id FROM oauth_grants \
                      WHERE user_id = $1 AND expires_at > 0 ORDER BY refreshed_at DESC LIMIT $2)");
    tx.run(expire.bind(user).bind(GRANTS_MAX - 1)).await?;
    let delete = sql("DELETE FROM oauth_grants WHERE user_id = $1 AND expires_at <= $2 AND NOT EXISTS \
                      (SELECT 1 FROM oauth_access_tokens WHERE grant_id = oauth_grants.id AND ends_at > $2)");
    tx.run(delete.bind(user).bind(now)).await?;
    Ok(())
}
