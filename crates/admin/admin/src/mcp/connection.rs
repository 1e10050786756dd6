//! Keeps a user's OAuth access token for an MCP server valid.
//!
//! A refresh token can work only once, and a second use can revoke the connection. A node therefore takes a lock in the
//! database, reads the latest tokens, and stores the new ones before it releases the lock. Requests with a valid token
//! do not use the database.

use super::secrets::ServerCipher;
use super::shared_value::{Purpose, SharedValue};
use base::clock::{boot_us, cluster_wall_us};
use futures_util::future::BoxFuture;
use http::HeaderValue;
use jobs::{Job, Jobs, Schedule};
use mcp_client::{Cause, Client, Server, UserConnection, UserTokens};
use std::sync::Arc;
use std::time::Duration;
use store::error::StoreError;
use store::identity::Identity;
use store::mcp::{McpDefinition, McpTokenId, StoredMcpToken};
use tokio::sync::Mutex;

/// The interval at which a node waits for another node's refresh, or for the database.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The longest wait for another node's refresh. It exceeds the lifetime of the lock, whose holder can have been killed.
const WAIT_US_MAX: u64 = 35_000_000;
/// The time for which a failure is reused, so that waiting requests do not each call a failing token endpoint.
const FAILURE_US: u64 = 1_000_000;
/// The cause that asks the user to connect again.
const DISCONNECTED: Cause = Cause::Unauthorized { status: 401 };

/// The state that all connections to one server share.
pub(super) struct OAuthServer {
    pub(super) identity: Identity,
    pub(super) jobs: Jobs,
    pub(super) client: Client,
    pub(super) upstream: Arc<Server>,
    pub(super) definition: McpDefinition,
    pub(super) cipher: ServerCipher,
    pub(super) client_secret: Option<String>,
}

/// One user's connection, as this node has it.
pub(super) struct Connection {
    server: Arc<OAuthServer>,
    id: McpTokenId,
    id_text: String,
    state: Arc<Mutex<State>>,
}

struct State {
    tokens: UserTokens,
    /// The cause of the last failed refresh, and the time since boot until which it is reused.
    failure: Option<(Cause, u64)>,
}

impl Connection {
    /// Decrypts a stored connection. Returns `None` if this node lacks its key.
    pub(super) fn new(server: &Arc<OAuthServer>, stored: &StoredMcpToken) -> Option<Self> {
        let tokens = server.cipher.decrypt_connection(stored.user, &stored.token)?;
        Some(Self {
            server: server.clone(),
            id: McpTokenId { server: server.definition.id, user: stored.user, stored_at: stored.stored_at },
            id_text: format!("{} {}", hex::encode(stored.user), stored.stored_at),
            state: Arc::new(Mutex::new(State { tokens, failure: None })),
        })
    }

    fn shared(&self, purpose: Purpose) -> SharedValue<'_> {
        SharedValue::new(&self.server.identity, purpose, self.id.server, self.id.user)
    }

    /// Replaces `tokens` with those of another node's refresh, or else refreshes them.
    async fn renew(self: &Arc<Self>, tokens: &mut UserTokens) -> Result<(), Cause> {
        let lock = self.shared(Purpose::RefreshLock);
        let holder = getrandom::u64().map_err(|error| Cause::Refresh(error.to_string()))?.to_string();
        let deadline_us = boot_us() + WAIT_US_MAX;
        while !lock.insert(&holder).await.map_err(database_error)? {
            if boot_us() > deadline_us || self.server.jobs.is_stopping() {
                return Err(Cause::Refresh("another node is still refreshing it".to_owned()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let result = self.refresh(tokens).await;
        if self.save_and_unlock(tokens, &holder).await.is_err() {
            // This node can have the only valid refresh token.
            let job = Job::new("mcp-token-saves").uses_database();
            let state = (self.clone(), tokens.clone(), holder);
            self.server.jobs.schedule(job, Schedule::until_success(POLL_INTERVAL), state, |(own, tokens, holder)| {
                Box::pin(async move { Ok(own.save_and_unlock(tokens, holder).await?) })
            });
        }
        result
    }

    /// Does the work of [`Self::renew`] under the lock.
    async fn refresh(&self, tokens: &mut UserTokens) -> Result<(), Cause> {
        let OAuthServer { identity, client, upstream, definition, client_secret, .. } = &*self.server;
        let stored = self.load().await.map_err(database_error)?.ok_or(DISCONNECTED)?;
        if stored.version > tokens.version {
            *tokens = stored;
            if cluster_wall_us() < tokens.refresh_at {
                return Ok(());
            }
        }
        match client.refresh_tokens(upstream, tokens, client_secret.as_deref()).await {
            Ok(Some(new)) => *tokens = new,
            Ok(None) => {
                identity.expire_mcp_token(definition, self.id).await.map_err(database_error)?;
                return Err(DISCONNECTED);
            }
            Err(Cause::Unauthorized { .. }) => return Err(DISCONNECTED),
            Err(cause) => return Err(Cause::Refresh(cause.to_string())),
        }
        Ok(())
    }

    async fn load(&self) -> Result<Option<UserTokens>, StoreError> {
        let stored = self.server.identity.mcp_token(self.id).await?;
        Ok(stored.and_then(|stored| self.server.cipher.decrypt_connection(self.id.user, &stored)))
    }

    async fn save_and_unlock(&self, tokens: &UserTokens, holder: &str) -> Result<(), StoreError> {
        if self.load().await?.is_some_and(|stored| stored.version < tokens.version) {
            let encrypted = self.server.cipher.encrypt_connection(self.id.user, tokens);
            self.server.identity.renew_mcp_token(self.id, &encrypted).await?;
        }
        self.shared(Purpose::RefreshLock).remove(holder).await
    }
}

impl UserConnection for Connection {
    fn id(&self) -> &str {
        &self.id_text
    }

    fn header(self: Arc<Self>, rejected: Option<HeaderValue>) -> BoxFuture<'static, Result<HeaderValue, Cause>> {
        Box::pin(async move {
            let mut state = self.state.clone().lock_owned().await;
            let header = state.tokens.header()?;
            let is_rejected = rejected.as_ref() == Some(&header);
            if !is_rejected && cluster_wall_us() < state.tokens.refresh_at {
                return Ok(header);
            }
            let jobs = self.server.jobs.clone();
            // A canceled request must not interrupt the refresh, because the new refresh token would be lost.
            let task = jobs.complete(Box::pin(async move {
                if state.failure.as_ref().is_none_or(|(_, until_us)| *until_us <= boot_us()) {
                    let result = self.renew(&mut state.tokens).await;
                    state.failure = result.err().map(|cause| (cause, boot_us() + FAILURE_US));
                }
                match &state.failure {
                    Some((cause, _)) if is_rejected || state.tokens.expires_at <= cluster_wall_us() => {
                        Err(cause.clone())
                    }
                    _ => state.tokens.header(),
                }
            }));
            task.await.map_err(|_| Cause::Refresh("an internal error occurred".to_owned()))?
        })
    }

    fn require_scopes(&self, scopes: Vec<String>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(error) = self.shared(Purpose::MissingScopes).replace(&scopes.join(" ")).await {
                tracing::warn!(%error, "failed to record the scopes that an MCP server demands");
            }
        })
    }
}

/// Logs a database error, and returns a cause without the details, because the client sees its message.
fn database_error(error: StoreError) -> Cause {
    tracing::warn!(%error, "failed to refresh a user's token for an MCP server");
    Cause::Refresh("the gateway's database is unavailable".to_owned())
}
