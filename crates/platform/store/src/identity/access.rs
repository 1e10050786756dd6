//! Reads the user, team and key data that authorization decisions need, and revokes sign-ins.

use super::{Identity, Key, KeyHash, Owner};
use crate::audit::Actor;
use crate::error::StoreError;
use crate::role::Role;
use ledger::model::{KeyId, ScopeKind, TeamId, UserId};
use std::collections::{BTreeSet, HashSet};

/// The sign-in session of a browser that uses the web console. The console attaches it to its in-process calls to the
/// gateway's API.
#[derive(Clone, Copy, Debug)]
pub struct ConsoleSession {
    /// The hash that identifies the session. The cluster revokes this hash when the user signs out.
    pub hash: KeyHash,
    /// The time at which the session's cookie expires, in microseconds since the Unix epoch.
    pub expires_at: u64,
}

/// A user's team memberships, and whether the user has keys that an admin created. Used to check that a team lead's
/// change to the user affects neither other teams nor an admin's keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserMemberships {
    /// The teams that the user belongs to or has an active key in.
    pub teams: BTreeSet<TeamId>,
    /// Whether the user has an active API key that was created by an admin, or by an earlier gateway release that did
    /// not record the creator.
    pub has_admin_keys: bool,
}

/// The user and expiration time of a secret that was issued by an interactive sign-in.
#[derive(Clone, Debug)]
pub struct SignInSecret {
    /// The internal API key that the secret authenticates as.
    pub key: KeyId,
    /// The user who signed in.
    pub user: UserId,
    /// The signed-in user, in the form that audit events record as their actor.
    pub actor: Actor,
    /// The time at which the secret expires, in microseconds since the Unix epoch.
    pub expires_at: u64,
}

impl Identity {
    /// Looks up an interactive sign-in by the hash of its secret, and returns its user and expiration time. The sign-in
    /// is found even if its user is suspended. Returns `None` if there is no such sign-in.
    pub async fn sign_in_secret(&self, hash: &KeyHash) -> Result<Option<SignInSecret>, StoreError> {
        self.read(self.store().sign_in_secret(hash)).await
    }

    /// Returns the teams that a user belongs to or has keys in, and whether the user has keys that an admin created.
    pub async fn user_memberships(&self, user: UserId) -> Result<UserMemberships, StoreError> {
        self.read(self.store().user_ties(user)).await
    }

    /// Returns the roles, other than `GatewayUser`, of the users who are members of this team or of one of its subteams,
    /// or have a key there.
    pub async fn team_roles(&self, team: TeamId) -> Result<Vec<Role>, StoreError> {
        self.read(self.store().team_roles(team)).await
    }

    /// Returns whether the named limits profile is assigned to an admin, an admin's key or an admin's team.
    pub async fn profile_has_admin(&self, profile: &str) -> Result<bool, StoreError> {
        self.read(self.store().profile_has_admin(profile)).await
    }

    /// Returns the IDs of a user's most recently revoked keys that used the limits profile `profile`.
    pub async fn revoked_keys(&self, user: UserId, profile: &str) -> Result<Vec<KeyId>, StoreError> {
        self.read(self.store().revoked_keys(user, profile)).await
    }

    /// Returns the active API keys that have no recorded creator and have more rights than their team gives its
    /// members, meaning additional models or a higher priority.
    pub async fn legacy_keys_exceeding_team(&self) -> Result<Vec<Key>, StoreError> {
        self.read(self.store().unknown_keys_exceeding_team()).await
    }

    /// Returns the hashed external IDs (such as `litellm:ID`) of the imported users or teams that have since been
    /// removed. `kind` selects users or teams.
    pub async fn removed_origins(&self, kind: ScopeKind) -> Result<HashSet<String>, StoreError> {
        self.read(self.store().removed_origins(kind)).await
    }

    /// Returns the IDs of the internal API keys that represent a user's sign-ins and identity provider tokens.
    pub async fn sign_in_keys(&self, user: UserId) -> Result<Vec<KeyId>, StoreError> {
        self.read(self.store().sign_in_keys(user)).await
    }

    /// Removes a user's link to an identity provider, and revokes the user's sign-ins and tokens in the database.
    pub async fn unlink_user(&self, user: &Owner, actor: &Actor) -> Result<(), StoreError> {
        let hashes = self.write(self.store().unlink(user, actor)).await?;
        self.evict_from_caches(&hashes).await;
        self.mark_stale(user.scope);
        Ok(())
    }

    /// Cancels the device logins that a user approved during one sign-in, which is identified by its expiration time
    /// `ends_at`. Returns the hashes of the secrets that those devices have already received, so that they can be
    /// revoked.
    pub async fn cancel_device_logins(&self, user: UserId, ends_at: u64) -> Result<Vec<KeyHash>, StoreError> {
        self.write(self.store().cancel_device_logins(user, ends_at)).await
    }
}
