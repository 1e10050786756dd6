//! The short-lived values that the nodes share about one user's OAuth connection to one server.

use base::clock::cluster_wall_us;
use ledger::model::UserId;
use store::error::StoreError;
use store::identity::{Identity, KeyHash};

/// The type of a shared value.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    /// The encrypted state of a connection that its user has not finished.
    PendingConnection,
    /// The scopes that the server demanded and the connection lacks.
    MissingScopes,
    /// The ID of the only refresh that can use the refresh token.
    RefreshLock,
}

/// A value in the database that expires.
pub(crate) struct SharedValue<'a> {
    identity: &'a Identity,
    key: String,
    lifetime_s: u64,
}

impl<'a> SharedValue<'a> {
    pub(crate) fn new(identity: &'a Identity, purpose: Purpose, server: [u8; 16], user: UserId) -> Self {
        let (prefix, lifetime_s) = match purpose {
            Purpose::PendingConnection => ("pending", 600),
            Purpose::MissingScopes => ("scopes", 86_400),
            // A token request takes at most 20 seconds.
            Purpose::RefreshLock => ("lock", 30),
        };
        let owner = KeyHash::from_secret(&hex::encode([server, user.0].concat()));
        Self { identity, key: format!("{prefix}:{}", hex::encode(owner.0)), lifetime_s }
    }

    pub(crate) async fn get(&self) -> Result<Option<String>, StoreError> {
        Ok(self.identity.run_while_up(self.identity.database().mcp_session(&self.key, cluster_wall_us())).await?)
    }

    /// Stores `value` unless there is one already. Returns whether `value` is stored.
    pub(crate) async fn insert(&self, value: &str) -> Result<bool, StoreError> {
        let now = cluster_wall_us();
        let insert =
            self.identity.database().claim_mcp_session(&self.key, value, now, now + self.lifetime_s * 1_000_000);
        Ok(self.identity.run_while_up(insert).await?)
    }

    pub(crate) async fn replace(&self, value: &str) -> Result<(), StoreError> {
        if let Some(earlier) = self.get().await? {
            self.remove(&earlier).await?;
        }
        self.insert(value).await.map(drop)
    }

    /// Removes the value if it still equals `value`.
    pub(crate) async fn remove(&self, value: &str) -> Result<(), StoreError> {
        Ok(self.identity.run_while_up(self.identity.database().delete_mcp_session(&self.key, value)).await?)
    }
}
