//! Directory operations that affect many entries: profiles, and imports from spreadsheets and other gateways.

use super::store::Store;
use super::{
    Identity, ImportEntry, Key, KeyHash, LimitsChange, ModelQuotaOwner, Owner, Profile, QuotaIncrease, ReportSize,
};
use crate::audit::Actor;
use crate::error::StoreError;
use futures_util::future::BoxFuture;
use gateway_config::AllowedIps;
use ledger::model::{KeyId, QuotaKind, Scope, ScopeKind, TeamId};
use tenants::owner::OwnerRef;

impl Identity {
    /// Returns the keys with these IDs, in any order. Pass at most one page of IDs.
    pub async fn keys_by_id(&self, ids: &[KeyId]) -> Result<Vec<Key>, StoreError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let ids = ids.to_vec();
        self.run_report(ReportSize::Page, |database| async move { Store::new(database).keys_by_id(&ids).await }).await
    }

    /// Returns the users or teams with these IDs, in any order. Pass at most one page of IDs.
    pub async fn owners_by_id(&self, kind: ScopeKind, ids: &[[u8; 16]]) -> Result<Vec<Owner>, StoreError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let ids = ids.to_vec();
        let list = move |database| async move { Store::new(database).owners_by_id(kind, &ids).await };
        self.run_report(ReportSize::Page, list).await
    }

    /// Returns all profiles (reusable sets of limits), ordered by name.
    pub async fn profiles(&self) -> Result<Vec<Profile>, StoreError> {
        self.read(self.store().profiles()).await
    }

    /// Creates or updates a profile, and applies the change to everything that uses the profile. Unspecified settings
    /// are unchanged.
    pub async fn set_profile(
        &self,
        name: &str,
        change: &LimitsChange,
        allowed_ips: Option<&AllowedIps>,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        self.write(self.store().set_profile(name, change, allowed_ips, actor)).await
    }

    /// Deletes a profile that is not in use.
    pub async fn remove_profile(&self, name: &str, actor: &Actor) -> Result<(), StoreError> {
        self.write(self.store().remove_profile(name, actor)).await
    }

    /// Returns the temporary quota increases of a key, user or team.
    pub async fn quota_increases(&self, scope: Scope) -> Result<Vec<QuotaIncrease>, StoreError> {
        self.read(self.store().quota_increases(scope)).await
    }

    /// Returns the temporary quota increases of all keys, users and teams.
    pub async fn all_quota_increases(&self) -> Result<Vec<QuotaIncrease>, StoreError> {
        self.read(self.store().all_quota_increases()).await
    }

    /// Temporarily raises the `quota` of `scope` by `amount`, until `ends_at` in microseconds since the Unix epoch. An
    /// amount of zero cancels the existing increase.
    pub async fn grant_increase(
        &self,
        scope: Scope,
        quota: QuotaKind,
        amount: u64,
        ends_at: u64,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        self.write(self.store().grant_increase(scope, quota, amount, ends_at, actor)).await
    }

    /// Reverts the quota increases that have expired by `now`, and returns their number.
    pub async fn expire_increases(&self, now: u64) -> Result<usize, StoreError> {
        self.write(self.store().expire_increases(now, &Actor::node())).await
    }

    /// Sets the quotas of a key, user or team for a group of models. Unspecified quotas are unchanged.
    pub async fn set_model_quotas(
        &self,
        scope: Scope,
        models: &[String],
        change: &LimitsChange,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        self.write(self.store().set_model_quotas(scope, models, change, actor)).await?;
        self.mark_stale(scope);
        Ok(())
    }

    /// Returns the key, user or team that a per-model quota belongs to, given the quota's ledger `scope`. Returns
    /// `None` if the quota no longer exists.
    pub async fn model_quota_owner(&self, scope: Scope) -> Result<Option<ModelQuotaOwner>, StoreError> {
        self.read(self.store().model_quota_owner(scope)).await
    }

    /// Returns the user that `which` identifies, followed by the end users and deleted users with the same email
    /// address. The list is never empty.
    pub async fn personal_accounts(&self, which: &OwnerRef) -> Result<Vec<Owner>, StoreError> {
        self.read(self.store().personal_accounts(which)).await
    }

    /// Erases the names of deleted users from the database. Returns the other keys, users and teams whose name or tag
    /// matches one of the erased names.
    pub async fn anonymize_users(&self, users: &[Owner], actor: &Actor) -> Result<Vec<Scope>, StoreError> {
        self.write(self.store().anonymize_users(users, actor)).await
    }

    /// Returns the keys whose current secrets have these hashes, including revoked keys.
    pub async fn keys_by_hash(&self, hashes: &[KeyHash]) -> Result<Vec<(KeyHash, Key)>, StoreError> {
        self.read(self.store().keys_by_hash(hashes)).await
    }

    /// Returns how much spend from outside this gateway, e.g. from a previous gateway, has already been counted against
    /// the budget of `scope`, as `(budget period, amount in nano-USD)`. Returns `None` if no such spend was recorded.
    pub async fn external_spend(&self, scope: &str) -> Result<Option<(String, u64)>, StoreError> {
        self.read(self.store().external_spend(scope)).await
    }

    /// Records that `nano_usd` of spend from outside this gateway has been counted against the quota of `scope` in
    /// `period`.
    pub async fn record_external_spend(&self, scope: &str, period: &str, nano_usd: u64) -> Result<(), StoreError> {
        self.write(self.store().record_external_spend(scope, period, nano_usd)).await
    }

    /// Returns the former names of all teams, in alphabetical order.
    pub async fn former_team_names(&self) -> Result<Vec<(TeamId, String)>, StoreError> {
        self.read(self.store().former_team_names()).await
    }

    /// Returns the users who come from SSO or SCIM, each with the settings that the directory gave.
    pub async fn directory_user_ids(&self) -> Result<super::DirectoryUsers, StoreError> {
        self.read(self.store().directory_user_ids()).await
    }

    /// Writes all entries or none. An error comes with the index of the entry that was being written.
    pub fn import<'a>(
        &'a self,
        all: &'a [ImportEntry],
        actor: &'a Actor,
    ) -> BoxFuture<'a, Result<(), (usize, StoreError)>> {
        Box::pin(async move {
            let mut position = 0;
            let result = self.write(self.store().import(all, &mut position, actor)).await;
            self.evict_from_caches(&result.map_err(|error| (position, error))?).await;
            let owners = all.iter().filter_map(|entry| match entry {
                ImportEntry::Owner(scope, _) => Some(*scope),
                _ => None,
            });
            self.mark_all_stale(&owners.collect());
            Ok(())
        })
    }
}
