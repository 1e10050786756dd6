//! Making, changing and removing keys, users and teams: what the admin routes and the command line do.
//!
//! A revocation goes to the ledger first and to the database then, see [`Identity::revoke_key`].

use super::breaker::Down;
use super::reports::Size;
use super::store::{DayUse, ListPage, OutboxRow, OutsideChange, Store};
use super::{
    Actor, AuditEvent, Database, Identity, Key, KeyChange, KeyHash, KeyRef, NewKey, NewOwner, Once, Owner, OwnerChange,
    OwnerRef, Secret, StoreError, StoredPrice,
};
use crate::db::Lane;
use crate::identity::Caller;
use crate::prices::Price;
use futures_util::future::BoxFuture;
use jobs::{Job, Schedule};
use ledger::model::{Scope, ScopeKind, TenantLimits};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How soon a revocation is tried again that the database did not take.
const AGAIN: Duration = Duration::from_millis(500);
/// The maximum time that a change waits for its audit record. The measured distance to the database is added.
const NOTED_WITHIN: Duration = Duration::from_millis(250);

impl Identity {
    /// Makes a key; the secret is never to be had again.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub fn create_key<'a>(
        &'a self,
        new: &'a NewKey,
        once: Option<&'a Once>,
        actor: &'a Actor,
    ) -> BoxFuture<'a, Result<(Key, Secret), StoreError>> {
        Box::pin(async move { self.change(self.store().create(new, once, actor)).await })
    }

    /// What a request that is to be done once has made already: its id.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn done(&self, once: &Once) -> Result<Option<String>, StoreError> {
        self.read(self.store().done(once)).await
    }

    /// Claims a request that is to be done once, elsewhere than in the database; true when it was done already.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn claim(&self, once: &Once) -> Result<bool, StoreError> {
        self.change(self.store().claim(once)).await
    }

    /// Says that a claimed request is done.
    pub async fn confirm(&self, once: &Once) -> Result<(), StoreError> {
        self.change(self.store().confirm(once)).await
    }

    /// Says that a claimed request did nothing.
    pub async fn unclaim(&self, once: &Once) -> Result<(), StoreError> {
        self.change(self.store().unclaim(once)).await
    }

    /// One page (at most [`super::PAGE`]) of keys in the order of their making.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn list_keys(&self, with_revoked: bool, page: ListPage) -> Result<Vec<Key>, StoreError> {
        let list = move |database| async move { Store::new(database).list(with_revoked, &page).await };
        self.report(Size::Page, list).await
    }

    /// Shows a key.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn key(&self, which: &KeyRef) -> Result<Key, StoreError> {
        self.read(self.store().get(which)).await
    }

    /// Changes a key.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn update_key(&self, which: &KeyRef, change: &KeyChange, actor: &Actor) -> Result<Key, StoreError> {
        let (key, hashes) = self.change(self.store().update(which, change, actor)).await?;
        self.drop_everywhere(&hashes).await;
        Ok(key)
    }

    /// Gives a key a new secret; the one before is good until `until_wall_us`.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn rotate_key(
        &self,
        which: &KeyRef,
        until_wall_us: u64,
        once: Option<&Once>,
        actor: &Actor,
    ) -> Result<(Key, Secret), StoreError> {
        let (key, secret, hashes) = self.change(self.store().rotate(which, until_wall_us, once, actor)).await?;
        self.drop_everywhere(&hashes).await;
        Ok((key, secret))
    }

    /// A key and the hashes of its secrets, for the ledger to revoke.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn secrets(&self, which: &KeyRef) -> Result<(Key, Vec<KeyHash>), StoreError> {
        self.read(self.store().secrets(which)).await
    }

    /// Takes a key back in the database, for ever; once more changes nothing. From its return on no lookup on this node
    /// finds it; on others when the ledger has it, which is to get it before.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub fn revoke_key<'a>(&'a self, which: &'a KeyRef, actor: &'a Actor) -> BoxFuture<'a, Result<Key, StoreError>> {
        Box::pin(async move {
            let (key, hashes) = self.read(self.store().secrets(which)).await?;
            let key = self.change(self.store().revoke(key.caller.key_id, actor)).await?;
            self.drop_everywhere(&hashes).await;
            Ok(key)
        })
    }

    /// A key and the hashes of its secrets: from the database, or as memory or the snapshot know it while that does not
    /// answer.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn key_to_revoke(&self, which: &KeyRef) -> Result<(Arc<Caller>, Vec<KeyHash>), StoreError> {
        let down = match self.secrets(which).await {
            Ok((key, hashes)) => return Ok((key.caller, hashes)),
            Err(StoreError::Down(error)) => StoreError::Down(error),
            Err(error) => return Err(error),
        };
        let is_it = |caller: &Caller| match which {
            KeyRef::Id(id) => caller.key_id == *id,
            KeyRef::Prefix(prefix) => *caller.key_prefix == **prefix,
            KeyRef::Name(name) => *caller.key_name == **name,
        };
        let remembered = self.inner.cache.find(is_it);
        let found = remembered.or_else(|| {
            let (hash, record) = self.inner.layers.snapshot().search(|record| is_it(&record.caller(None)))?;
            Some((hash, Arc::new(record.caller(None))))
        });
        found.map(|(hash, caller)| (caller, vec![hash])).ok_or(down)
    }

    /// Writes a revocation that the ledger already has to the database, as soon as the database responds.
    pub fn revoke_later(&self, id: [u8; 16], actor: Actor) {
        let job = Job::new("pending-revocations").uses_database();
        self.jobs().schedule(job, Schedule::until_success(AGAIN), (self.clone(), actor), move |(identity, actor)| {
            Box::pin(async move {
                match identity.revoke_key(&KeyRef::Id(id), actor).await {
                    Ok(_) | Err(StoreError::NotFound(_)) => Ok(()),
                    Err(error) => Err(error.into()),
                }
            })
        });
    }

    /// Makes a user or a team.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn create_owner(&self, new: NewOwner, once: Option<&Once>, actor: &Actor) -> Result<Owner, StoreError> {
        self.change(self.store().create_owner(new, once, actor)).await
    }

    /// Makes all of these users, if `is_meant` and none of them is refused; gives those that are, by their numbers.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn create_users(
        &self,
        new: Vec<(usize, NewOwner)>,
        is_meant: bool,
        actor: &Actor,
    ) -> Result<Vec<(usize, StoreError)>, StoreError> {
        self.change(self.store().create_users(new, is_meant, actor)).await
    }

    /// The names of keys, users and teams, as far as they have one and the database answers.
    pub async fn names(&self, of: &[Scope]) -> BTreeMap<Scope, String> {
        self.read(self.store().names(of)).await.unwrap_or_default()
    }

    /// The same, or why nobody can say.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn names_or_why(&self, of: &[Scope]) -> Result<BTreeMap<Scope, String>, StoreError> {
        self.read(self.store().names(of)).await
    }

    /// One page of users, or of teams, in the order of their making.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn owners(&self, kind: ScopeKind, page: ListPage) -> Result<Vec<Owner>, StoreError> {
        let list = move |database| async move { Store::new(database).owners(kind, &page).await };
        self.report(Size::Page, list).await
    }

    /// Shows a user or a team.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn owner(&self, kind: ScopeKind, which: &OwnerRef) -> Result<Owner, StoreError> {
        self.read(self.store().owner(kind, which)).await
    }

    /// The teams that may pay for what a user asks, the present one first.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn teams_of(&self, user: [u8; 16]) -> Result<Vec<([u8; 16], String)>, StoreError> {
        self.read(self.store().teams_of(user)).await
    }

    /// Changes a user or a team.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn update_owner(
        &self,
        kind: ScopeKind,
        which: &OwnerRef,
        change: &OwnerChange,
        actor: &Actor,
    ) -> Result<Owner, StoreError> {
        let owner = self.change(self.store().update_owner(kind, which, change, actor)).await?;
        self.doubt(owner.scope);
        Ok(owner)
    }

    /// Removes a user or a team for ever; the ledger is to revoke it before.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn remove_owner(&self, owner: &Owner, actor: &Actor) -> Result<(), StoreError> {
        self.change(self.store().remove(owner.scope, &owner.name, actor)).await?;
        self.doubt(owner.scope);
        Ok(())
    }

    /// Every price, the oldest of a model first.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn prices(&self) -> Result<Vec<StoredPrice>, StoreError> {
        self.read(self.store().prices()).await
    }

    /// Returns the setting of the built-in list prices.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn list_price_setting(&self) -> Result<super::ListPriceSetting, StoreError> {
        self.read(self.store().list_price_setting()).await
    }

    /// Returns up to `most` active keys that have a budget and satisfy `is_wanted`. `owner` restricts them to one key, user or team.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn keys_with_budgets(
        &self,
        owner: Option<ledger::model::Scope>,
        is_wanted: &(dyn Fn(&super::Caller) -> bool + Sync),
        most: usize,
    ) -> Result<Vec<std::sync::Arc<super::Caller>>, StoreError> {
        self.read(self.store().keys_with_budgets(owner, is_wanted, most)).await
    }

    /// Enables or disables the built-in list prices.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn set_list_prices(&self, is_enabled: bool, actor: &Actor) -> Result<(), StoreError> {
        self.change(self.store().set_list_prices(is_enabled, actor)).await
    }

    /// The number of the last change that is noted in the database, of prices and of all else.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn last_change(&self) -> Result<u64, StoreError> {
        self.read(self.store().last_change()).await
    }

    /// Sets the price of a model from a moment of the wall clock on.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn set_price(&self, model: &str, price: Price, from: u64, actor: &Actor) -> Result<(), StoreError> {
        self.change(self.store().set_price(model, price, from, actor)).await
    }

    /// The same with its way back to the one `before`; where it `corrects`, calls since then get it, too. Gives the id of that correction.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn replace_price(
        &self,
        new: &StoredPrice,
        before: Option<&Price>,
        corrects: bool,
        actor: &Actor,
    ) -> Result<Option<u64>, StoreError> {
        self.change(self.store().replace_price(new, before, corrects, actor)).await
    }

    /// Sets the prices of a catalogue from a moment of the wall clock on.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn import_prices(
        &self,
        prices: &BTreeMap<String, Price>,
        from: u64,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        self.change(self.store().import_prices(prices, from, actor)).await
    }

    /// Forgets all prices of a model.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn remove_price(&self, model: &str, actor: &Actor) -> Result<(), StoreError> {
        self.change(self.store().remove_price(model, actor)).await
    }

    /// Notes a change that was made elsewhere than in the database. It stands in the log at once, and in the database as
    /// soon as that answers; this waits for it for a moment only.
    pub async fn note(&self, event: OutsideChange) {
        tracing::info!(actor = %event.actor, action = event.action, target_name = event.target_name, "changed");
        let job = Job::new("pending-audit-events").needs_database();
        let writing =
            self.jobs().schedule(job, Schedule::until_success(AGAIN), (self.clone(), event), |(identity, event)| {
                Box::pin(async move {
                    match identity.store().note(event).await {
                        // Of one whose outcome is unknown, a second row would be worse than none: the log has it.
                        Ok(()) | Err(StoreError::Indeterminate(_)) => Ok(()),
                        Err(error) => Err(error.into()),
                    }
                })
            });
        // Whoever stops waiting leaves it to the task.
        let _ = tokio::time::timeout(self.allow_for_distance(NOTED_WITHIN), writing).await;
    }

    /// One page of changes, the latest first.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn audit(&self, before: Option<u64>) -> Result<Vec<AuditEvent>, StoreError> {
        self.report(Size::Page, move |database| async move { Store::new(database).audit(before).await }).await
    }

    /// What the ledger is still to get.
    pub async fn outbox(&self) -> Result<Vec<OutboxRow>, StoreError> {
        self.read(self.store().outbox()).await
    }

    /// Has the database show what keys have used of their tokens for the day; gives how many rows were others.
    pub async fn note_day_use(&self, all: &[DayUse]) -> Result<usize, StoreError> {
        self.change(self.store().note_day_use(all)).await
    }

    /// Takes a row out of the outbox.
    pub async fn remove_outbox_row(&self, id: u64) -> Result<(), StoreError> {
        self.change(self.store().remove_outbox_row(id)).await
    }

    /// The limits of a tenant, as the database has them.
    pub async fn limits_of(&self, scope: Scope) -> Result<Option<TenantLimits>, StoreError> {
        self.read(self.store().limits_of(scope)).await
    }

    pub(super) fn store(&self) -> &Store {
        &self.inner.layers.durable
    }

    /// Reads from the durable store, unless it is down or falls silent: then nobody waits for it.
    pub(super) async fn read<T: Send>(
        &self,
        work: impl Future<Output = Result<T, StoreError>> + Send,
    ) -> Result<T, StoreError> {
        let done = self.inner.layers.sql.while_up(work).await;
        done.unwrap_or(Err(StoreError::Down(sqlx::Error::PoolTimedOut)))
    }

    /// Reads much: when it has its turn among other reports, and on their connections. What was begun goes on when nobody waits for it
    /// any more, since the database does.
    ///
    /// # Errors
    /// [`StoreError::Busy`], and those of the work.
    pub async fn report<T, F>(&self, size: Size, work: impl FnOnce(Database) -> F + Send) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let reports = &self.inner.layers.reports;
        let work = work(self.database().on(Lane::Reports));
        self.read(async move {
            let turn = reports.turn(size).await?;
            let running = tokio::spawn(async move {
                let done = work.await;
                drop(turn);
                done
            });
            running.await.unwrap_or_else(|broken| Err(StoreError::Corrupt(broken.to_string())))
        })
        .await
    }

    /// As [`Identity::read`], for a change: of one that was begun nobody knows whether it is there.
    pub(super) async fn change<T: Send>(
        &self,
        work: impl Future<Output = Result<T, StoreError>> + Send,
    ) -> Result<T, StoreError> {
        match self.inner.layers.sql.while_up(work).await {
            Ok(done) => done,
            Err(Down { was_asked: true }) => Err(StoreError::Indeterminate(sqlx::Error::PoolTimedOut)),
            Err(Down { was_asked: false }) => Err(StoreError::Down(sqlx::Error::PoolTimedOut)),
        }
    }

    pub(super) async fn drop_everywhere(&self, hashes: &[KeyHash]) {
        hashes.iter().for_each(|hash| self.forget(hash));
        self.inner.layers.demote(hashes).await;
        // A lookup of before may have written to Redis in between; what it wrote to memory is not believed.
        hashes.iter().for_each(|hash| self.forget(hash));
    }

    /// Has the stores asked again about every key of a tenant that memory knows.
    pub(super) fn doubt(&self, scope: Scope) {
        self.inner.payers.doubt(scope);
        self.inner.cache.sift(|_, caller| {
            let of = match scope.kind {
                ScopeKind::Key => Some(caller.key_id),
                ScopeKind::User => caller.user,
                ScopeKind::Team => caller.team,
                ScopeKind::Session => None,
            };
            if of == Some(scope.id) { super::cache::CacheVerdict::Stale } else { super::cache::CacheVerdict::Good }
        });
    }
}
