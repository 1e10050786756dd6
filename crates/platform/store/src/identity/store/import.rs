//! Writes many changes to users, teams and keys in one transaction, with the functions that write a single change.

use super::keys::{insert_key, lock_row, replace_hash, update_key};
use super::owners::{insert, update};
use super::{Store, commit};
use crate::audit::Actor;
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::identity::secret::{KeyHash, Secret};
use ledger::model::{KeyId, Scope, ScopeKind, TeamId};
use std::collections::HashMap;
use tenants::key::{KeyPatch, KeyRef, KeySettings};
use tenants::owner::{OwnerPatch, OwnerRef, OwnerSettings};
use tenants::source::Source;

/// The names of the settings that the directory gave to each of its users, by the user's ID.
pub type DirectoryUsers = HashMap<[u8; 16], Vec<&'static str>>;

/// One change of a plan. A new object already has its ID, so that later changes can refer to it.
#[derive(Clone, Debug)]
pub enum ImportEntry {
    /// Creates a user or team.
    NewOwner([u8; 16], Box<OwnerSettings>),
    /// Updates a user or team.
    Owner(Scope, Box<OwnerPatch>),
    /// Creates a key with the hash and the display prefix of its secret.
    NewKey(KeyId, KeyHash, String, Box<KeySettings>),
    /// Updates a key.
    Key(KeyId, Box<KeyPatch>),
    /// Accepts a key's secret from before a rotation until a time, in microseconds since the Unix epoch.
    EarlierSecret(KeyId, KeyHash, u64),
    /// Detaches an imported key from its secrets, so that revoking it does not keep them from being imported again.
    ReleaseSecrets(KeyId),
    /// Sets or removes the source of a key, user or team.
    Source(Scope, Option<Source>),
    /// Gives a former name to a team, or to no team.
    FormerName(String, Option<TeamId>),
}

impl Store {
    /// Returns the spend that was incurred outside this gateway and has already been counted against the budget of
    /// `scope` (a key, user or team), as `(budget period, amount in nano-USD)`. Returns `None` if no such spend was
    /// recorded.
    pub(in crate::identity) async fn external_spend(&self, scope: &str) -> Result<Option<(String, u64)>, StoreError> {
        let query = sql("SELECT period, nano_usd FROM spent_elsewhere WHERE scope = $1").bind(scope);
        let row = self.database.fetch_optional(query).await?;
        row.map(|row| Ok((row.text("period")?, row.unsigned("nano_usd")?))).transpose()
    }

    /// Records how much spend from outside this gateway has been counted against the quota of `scope` in `period`.
    /// Replaces any earlier record for `scope`.
    pub(in crate::identity) async fn record_external_spend(
        &self,
        scope: &str,
        period: &str,
        nano_usd: u64,
    ) -> Result<(), StoreError> {
        let note =
            sql("INSERT INTO spent_elsewhere (scope, period, nano_usd) VALUES ($1, $2, $3) ON CONFLICT (scope) \
                        DO UPDATE SET period = excluded.period, nano_usd = excluded.nano_usd");
        self.database.run(note.bind(scope).bind(period).bind(nano_usd)).await?;
        Ok(())
    }

    /// Returns the former names of all teams.
    pub(in crate::identity) async fn former_team_names(&self) -> Result<Vec<(TeamId, String)>, StoreError> {
        let rows = self.fetch_all(sql("SELECT team_id, name FROM former_team_names ORDER BY name")).await?;
        rows.iter().map(|row| Ok((row.id("team_id")?, row.text("name")?))).collect()
    }

    /// Returns the users who come from SSO or SCIM, each with the settings that the directory gave: `team` and `role`.
    pub(in crate::identity) async fn directory_user_ids(&self) -> Result<DirectoryUsers, StoreError> {
        let query = sql("SELECT u.id, \
             (SELECT max(d.role) FROM directory_users AS d WHERE d.user_id = u.id AND d.role = u.role) AS role, \
             (SELECT max('team') FROM more_teams AS m WHERE m.user_id = u.id AND m.team_id = u.team_id AND NOT EXISTS \
                 (SELECT 1 FROM directory_users AS d WHERE d.user_id = u.id AND d.assigned_team = u.team_id)) AS team \
             FROM users AS u WHERE u.sign_in IS NOT NULL \
             OR u.id IN (SELECT user_id FROM scim_resources WHERE user_id IS NOT NULL)");
        let mut users = DirectoryUsers::new();
        for row in self.fetch_all(query).await? {
            let given = [row.optional_text("team")?.map(|_| "team"), row.optional_text("role")?.map(|_| "role")];
            users.insert(row.bytes("id")?, given.into_iter().flatten().collect());
        }
        Ok(users)
    }

    /// Writes all entries or none. Returns the hashes of the affected secrets, and sets `position` to the index of an
    /// entry that fails.
    pub(in crate::identity) async fn import(
        &self,
        all: &[ImportEntry],
        position: &mut usize,
        actor: &Actor,
    ) -> Result<Vec<KeyHash>, StoreError> {
        let mut tx = self.begin().await?;
        let mut hashes = Vec::new();
        for (at, entry) in all.iter().enumerate() {
            *position = at;
            hashes.extend(write(&mut tx, entry, actor).await?);
        }
        commit(tx).await.map(|()| hashes)
    }
}

async fn write(tx: &mut DbTransaction, entry: &ImportEntry, actor: &Actor) -> Result<Vec<KeyHash>, StoreError> {
    match entry {
        ImportEntry::NewOwner(id, new) => insert(tx, *id, new, actor).await?,
        ImportEntry::Owner(scope, change) => _ = update(tx, scope.kind, &OwnerRef::Id(scope.id), change, actor).await?,
        ImportEntry::NewKey(id, hash, prefix, new) => {
            return insert_key(tx, *id, hash, prefix, new, actor).await.map(|()| vec![*hash]);
        }
        ImportEntry::Key(id, change) => return Ok(update_key(tx, &KeyRef::Id(*id), change, actor).await?.1),
        ImportEntry::EarlierSecret(id, hash, ends_at) => {
            let keep = sql("INSERT INTO earlier_secrets (key_hash, key_id, ends_at) VALUES ($1, $2, $3) \
                            ON CONFLICT (key_hash) DO UPDATE SET ends_at = excluded.ends_at");
            tx.run(keep.bind(hash.0).bind(*id).bind(*ends_at)).await?;
        }
        ImportEntry::ReleaseSecrets(id) => {
            let hashes = lock_row(tx, &KeyRef::Id(*id)).await?.hashes();
            let unknown = Secret::generate().map_err(StoreError::Random)?.hash();
            replace_hash(tx, *id, &unknown, actor, "key.rotate").await?;
            tx.run(sql("DELETE FROM earlier_secrets WHERE key_id = $1").bind(*id)).await?;
            return Ok(hashes);
        }
        ImportEntry::Source(scope, source) => {
            let update = sql(match scope.kind {
                ScopeKind::Key => "UPDATE api_keys SET origin = $2, origin_said = $3 WHERE id = $1",
                ScopeKind::Team => "UPDATE teams SET origin = $2, origin_said = $3 WHERE id = $1",
                _ => "UPDATE users SET origin = $2, origin_said = $3 WHERE id = $1 AND disabled_at IS NULL",
            });
            let update = update.bind(scope.id).bind(source.as_ref().map(|source| source.origin.as_str()));
            tx.run(update.bind(source.as_ref().map(|source| source.imported_json.as_str()))).await?;
        }
        ImportEntry::FormerName(name, team) => {
            tx.run(sql("DELETE FROM former_team_names WHERE name = $1").bind(name.as_str())).await?;
            if let Some(team) = team {
                let insert = sql("INSERT INTO former_team_names (name, team_id) VALUES ($1, $2)");
                tx.run(insert.bind(name.as_str()).bind(*team)).await?;
                super::group_links::team_named(tx, name, actor).await?;
            }
        }
    }
    Ok(Vec::new())
}
