//! Redeems the consents for MCP clients, lists connected clients and device logins, and audits both ends of a connection.

use super::commit;
use super::grants::{DEVICE_LOGIN_NAME, GrantRef, McpClient, Refresh, create_grant, usable_key};
use super::key_query::keys_where;
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Row, dynamic_sql, sql};
use crate::error::StoreError;
use crate::identity::Identity;
use base::clock::cluster_wall_us;
use ledger::model::{KeyId, UserId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A user's consent to an MCP client. It is stored only when the client redeems it.
#[derive(Serialize, Deserialize)]
pub struct McpConsent {
    /// The random start of the grant's refresh tokens. It determines the grant's ID, so a consent works once.
    pub family: String,
    /// The key of the console session in which the user consented.
    pub session_key: KeyId,
    /// The time at which that session expires, in microseconds since the Unix epoch.
    pub session_ends_at: u64,
    /// The client.
    pub client: McpClient,
}

/// An MCP client or a device login that has a token of a user.
#[derive(Clone, Debug)]
pub struct ConnectedClient {
    /// The ID of the grant.
    pub id: [u8; 16],
    /// The user.
    pub user: UserId,
    /// The name that the client gave itself.
    pub name: String,
    /// Whether the client is a program that signed in with a device code.
    pub is_device_login: bool,
    /// The only server that the client can use, if it is restricted to one.
    pub server: Option<String>,
    /// The time of the consent, in microseconds since the Unix epoch.
    pub created_at: u64,
}

impl Identity {
    /// Exchanges a consent for tokens.
    pub async fn redeem_mcp_consent(&self, consent: &McpConsent) -> Result<Refresh, StoreError> {
        let McpConsent { family, session_key, session_ends_at, client } = consent;
        self.write(async {
            let mut tx = self.store().begin().await?;
            let Some(session) = usable_key(&mut tx, keys_where("id = $1").bind(*session_key)).await? else {
                return Ok(Refresh::Rejected);
            };
            let Some(tokens) = create_grant(&mut tx, &session, *session_ends_at, family, Some(client)).await? else {
                return Ok(Refresh::Replayed);
            };
            let user = session.caller.user().ok_or(StoreError::NotFound("user"))?;
            let actor = Actor::user(&session.caller.key_name, &session.caller.key_prefix);
            let detail = json!({ "client": client.name, "server": client.server });
            record_audit(&mut tx, &actor, "user.connect_mcp_client", user, &detail).await?;
            commit(tx).await.map(|()| Refresh::Issued(tokens))
        })
        .await
    }

    /// Returns the connected clients of one user, or of all users, oldest first.
    pub async fn mcp_clients(&self, user: Option<UserId>) -> Result<Vec<ConnectedClient>, StoreError> {
        let of_user = if user.is_some() { "AND user_id = $2" } else { "" };
        // A client whose revocation was interrupted stays in the list, so that its user can disconnect it again.
        let query = dynamic_sql(format!(
            "SELECT * FROM oauth_grants AS g WHERE (expires_at > $1 OR client_name IS NOT NULL AND EXISTS \
             (SELECT 1 FROM oauth_access_tokens WHERE grant_id = g.id AND ends_at > $1)) {of_user} \
             AND (SELECT revoked_at FROM api_keys WHERE id = g.key_id) IS NULL ORDER BY created_at"
        ));
        let query = query.bind(cluster_wall_us()).bind_all(user.map(Into::into));
        let read = |row: &Row| {
            Ok(ConnectedClient {
                id: row.bytes("id")?,
                user: row.id("user_id")?,
                name: row.optional_text("client_name")?.unwrap_or_else(|| DEVICE_LOGIN_NAME.to_owned()),
                is_device_login: row.optional_bytes::<32>("client_hash")?.is_none(),
                server: row.optional_text("mcp_server")?,
                created_at: row.unsigned("created_at")?,
            })
        };
        self.read(async { self.database().fetch_all(query).await?.iter().map(read).collect() }).await
    }

    /// Records that all tokens of the selected grants have been revoked. Each grant gets one audit event.
    pub async fn record_disconnection(
        &self,
        which: GrantRef<'_>,
        actor: &Actor,
        reason: &str,
    ) -> Result<(), StoreError> {
        self.write(async {
            for grant in self.database().fetch_all(which.select("SELECT * FROM oauth_grants")).await? {
                let Some(name) = grant.optional_text("client_name")? else { continue };
                let mut tx = self.store().begin().await?;
                let clear = sql("UPDATE oauth_grants SET client_name = NULL \
                                 WHERE id = $1 AND expires_at = 0 AND client_name IS NOT NULL");
                if tx.run(clear.bind(grant.bytes::<16>("id")?)).await? > 0 {
                    let detail = json!({ "client": name, "reason": reason });
                    record_audit(&mut tx, actor, "user.disconnect_mcp_client", grant.id("user_id")?, &detail).await?;
                }
                commit(tx).await?;
            }
            Ok(())
        })
        .await
    }
}

async fn record_audit(
    tx: &mut DbTransaction,
    actor: &Actor,
    action: &str,
    user: UserId,
    detail: &Value,
) -> Result<(), StoreError> {
    let row = tx.fetch_optional(sql("SELECT name FROM users WHERE id = $1").bind(user)).await?;
    let name = row.ok_or(StoreError::NotFound("user"))?.text("name")?;
    audit::record_event(tx, actor, action, Target { kind: "user", id: &hex::encode(user), name: &name }, detail).await
}
