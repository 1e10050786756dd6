//! What the directory does with many at once: profiles, and what comes from sheets and other gateways.

use super::{Actor, Extra, Identity, Key, KeyHash, LimitsChange, ModelsOwner, Owner, Profile, StoreError, Taken};
use crate::config::AllowedIps;
use futures_util::future::BoxFuture;
use ledger::model::{QuotaKind, Scope};

impl Identity {
    /// All profiles, by their names.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn profiles(&self) -> Result<Vec<Profile>, StoreError> {
        self.read(self.store().profiles()).await
    }

    /// Makes a profile, or changes it with all who have it; what is not named stays.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn set_profile(
        &self,
        name: &str,
        change: &LimitsChange,
        allowed_ips: Option<&AllowedIps>,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        self.change(self.store().set_profile(name, change, allowed_ips, actor)).await
    }

    /// Removes a profile that nobody has.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn remove_profile(&self, name: &str, actor: &Actor) -> Result<(), StoreError> {
        self.change(self.store().remove_profile(name, actor)).await
    }

    /// What somebody has on top of their quotas for a while.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn extras(&self, of: Scope) -> Result<Vec<Extra>, StoreError> {
        self.read(self.store().extras(of)).await
    }

    /// What anybody has on top of their quotas for a while.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn all_extras(&self) -> Result<Vec<Extra>, StoreError> {
        self.read(self.store().all_extras()).await
    }

    /// Raises a quota until a moment; nothing ends what was on top of it.
    ///
    /// # Errors
    /// See [`StoreError`].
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

    /// Takes back what is over by now; says how many there were.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn end_extras(&self, now: u64) -> Result<usize, StoreError> {
        self.change(self.store().end_extras(now, &Actor::node())).await
    }

    /// Sets quotas of somebody for a group of models; what is not named stays.
    ///
    /// # Errors
    /// See [`StoreError`].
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

    /// Whose a scope of models is; none where those quotas are gone.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn owner_of_models(&self, of: Scope) -> Result<Option<ModelsOwner>, StoreError> {
        self.read(self.store().owner_of_models(of)).await
    }

    /// Takes the names of somebody who was removed out of records, reports and audit.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn forget_person(&self, person: &Owner, actor: &Actor) -> Result<(), StoreError> {
        self.change(self.store().forget(person, actor)).await
    }

    /// The keys that have secrets with these hashes now, revoked or not.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn keys_with(&self, hashes: &[KeyHash]) -> Result<Vec<(KeyHash, Key)>, StoreError> {
        self.read(self.store().with_hashes(hashes)).await
    }

    /// What was spent elsewhere of a quota and counts here already: the period that it was spent in, and how much.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn spent_elsewhere(&self, scope: &str) -> Result<Option<(String, u64)>, StoreError> {
        self.read(self.store().spent_elsewhere(scope)).await
    }

    /// Notes that.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn note_spent_elsewhere(&self, scope: &str, period: &str, nano_usd: u64) -> Result<(), StoreError> {
        self.change(self.store().note_spent_elsewhere(scope, period, nano_usd)).await
    }

    /// Makes and changes people, teams and keys as another source has them, if `is_meant` and none of them is refused; gives those that are,
    /// by their places.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub fn take_over<'a>(
        &'a self,
        all: &'a [Taken],
        is_meant: bool,
        actor: &'a Actor,
    ) -> BoxFuture<'a, Result<Vec<(usize, StoreError)>, StoreError>> {
        Box::pin(async move { self.change(self.store().take_over(all, is_meant, actor)).await })
    }
}
