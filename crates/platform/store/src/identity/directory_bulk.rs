//! Directory operations that affect many entries: profiles, and imports from spreadsheets and other gateways.

use super::{Actor, Extra, Identity, Key, KeyHash, LimitsChange, ModelsOwner, Owner, Profile, StoreError, Taken};
use futures_util::future::BoxFuture;
use gateway_config::AllowedIps;
use ledger::model::{QuotaKind, Scope};

impl Identity {
    /// Returns all profiles, ordered by name.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn profiles(&self) -> Result<Vec<Profile>, StoreError> {
        self.read(self.store().profiles()).await
    }

    /// Creates or updates a profile, and applies the change to everything that uses the profile. Unspecified settings
    /// are unchanged.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn set_profile(
        &self,
        name: &str,
        change: &LimitsChange,
        allowed_ips: Option<&AllowedIps>,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        self.change(self.store().set_profile(name, change, allowed_ips, actor)).await
    }

    /// Deletes a profile that is not in use.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn remove_profile(&self, name: &str, actor: &Actor) -> Result<(), StoreError> {
        self.change(self.store().remove_profile(name, actor)).await
    }

    /// Returns the temporary quota increases of a key, user or team.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn extras(&self, of: Scope) -> Result<Vec<Extra>, StoreError> {
        self.read(self.store().extras(of)).await
    }

    /// Returns the temporary quota increases of all keys, users and teams.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn all_extras(&self) -> Result<Vec<Extra>, StoreError> {
        self.read(self.store().all_extras()).await
    }

    /// Raises a quota until `ends_at`. An amount of zero cancels the existing increase.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn give_extra(
        &self,
        of: Scope,
        quota: QuotaKind,
        amount: u64,
        ends_at: u64,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        self.change(self.store().give_extra(of, quota, amount, ends_at, actor)).await
    }

    /// Reverts the quota increases that have expired by `now`, and returns their number.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn end_extras(&self, now: u64) -> Result<usize, StoreError> {
        self.change(self.store().end_extras(now, &Actor::node())).await
    }

    /// Sets the quotas of a key, user or team for a group of models. Unspecified quotas are unchanged.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn set_model_quotas(
        &self,
        of: Scope,
        models: &[String],
        change: &LimitsChange,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        self.change(self.store().set_model_quotas(of, models, change, actor)).await?;
        self.doubt(of);
        Ok(())
    }

    /// Returns the owner of a per-model quota scope, or `None` if those quotas no longer exist.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn owner_of_models(&self, of: Scope) -> Result<Option<ModelsOwner>, StoreError> {
        self.read(self.store().owner_of_models(of)).await
    }

    /// Erases the names of a removed user from records, reports and the audit log.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn forget_person(&self, person: &Owner, actor: &Actor) -> Result<(), StoreError> {
        self.change(self.store().forget(person, actor)).await
    }

    /// Returns the keys whose current secrets have these hashes, including revoked keys.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn keys_with(&self, hashes: &[KeyHash]) -> Result<Vec<(KeyHash, Key)>, StoreError> {
        self.read(self.store().with_hashes(hashes)).await
    }

    /// Returns the external spend that has already been counted against a quota, as its period and amount.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn spent_elsewhere(&self, scope: &str) -> Result<Option<(String, u64)>, StoreError> {
        self.read(self.store().spent_elsewhere(scope)).await
    }

    /// Records the external spend that has been counted against a quota.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub async fn note_spent_elsewhere(&self, scope: &str, period: &str, nano_usd: u64) -> Result<(), StoreError> {
        self.change(self.store().note_spent_elsewhere(scope, period, nano_usd)).await
    }

    /// Creates and updates users, teams and keys from an external source, if `is_meant` is set and no entry is
    /// rejected. Returns the errors of the rejected entries with their indexes.
    ///
    /// # Errors
    /// Returns a [`StoreError`] if the operation fails.
    pub fn take_over<'a>(
        &'a self,
        all: &'a [Taken],
        is_meant: bool,
        actor: &'a Actor,
    ) -> BoxFuture<'a, Result<Vec<(usize, StoreError)>, StoreError>> {
        Box::pin(async move { self.change(self.store().take_over(all, is_meant, actor)).await })
    }
}
