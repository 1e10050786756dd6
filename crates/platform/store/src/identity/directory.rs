//! Creates, updates and deletes keys, users and teams on behalf of the admin routes and the CLI.
//!
//! A revocation is written first to the ledger (the replicated cluster state) and then to the database. See
//! [`Identity::revoke_key`].

use super::breaker::StoreDown;
use super::report_queue::ReportSize;
use super::store::{DailyUsage, ListPage, OutboxRow, Store};
use super::{
    Database, IdempotentRequest, Identity, Key, KeyHash, KeyPatch, KeyRef, KeySettings, Owner, OwnerPatch, OwnerRef,
    OwnerSettings, Secret,
};
use crate::audit::Actor;
use crate::db::{Lane, commit_watch};
use crate::error::StoreError;
use crate::identity::Caller;
use futures_util::future::BoxFuture;
use jobs::{Job, Schedule};
use ledger::model::{KeyId, Scope, ScopeKind, TeamId, TenantLimits, UserId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The retry interval for a revocation that could not be written to the database.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

impl Identity {
    /// Creates a key and returns it with its secret. The secret cannot be retrieved later.
    pub fn create_key<'a>(
        &'a self,
        new: &'a KeySettings,
        idempotency: Option<&'a IdempotentRequest>,
        actor: &'a Actor,
    ) -> BoxFuture<'a, Result<(Key, Secret), StoreError>> {
        Box::pin(async move { self.write(self.store().create_key(new, idempotency, actor)).await })
    }

    /// Returns the ID of the object that an earlier request with the same idempotency key created, or `None` if there
    /// was no such request.
    pub async fn find_idempotent_result(&self, idempotency: &IdempotentRequest) -> Result<Option<String>, StoreError> {
        self.read(self.store().find_idempotent_result(idempotency)).await
    }

    /// Records the idempotency key of a request whose effect is outside the database, before the request is executed.
    /// Returns `true` if an earlier request with that key has already completed, so that the effect must not be
    /// repeated.
    pub async fn claim_idempotency_key(&self, idempotency: &IdempotentRequest) -> Result<bool, StoreError> {
        self.write(self.store().claim_idempotency_key(idempotency)).await
    }

    /// Marks an idempotent request as completed after its idempotency key was claimed, so that retries do not repeat
    /// its effect.
    pub async fn complete_idempotent_request(&self, idempotency: &IdempotentRequest) -> Result<(), StoreError> {
        self.write(self.store().complete_idempotent_request(idempotency)).await
    }

    /// Releases the idempotency key of a claimed request that had no effect, so that the request can be retried.
    pub async fn release_idempotency_key(&self, idempotency: &IdempotentRequest) -> Result<(), StoreError> {
        self.write(self.store().release_idempotency_key(idempotency)).await
    }

    /// Returns one page of at most [`super::PAGE_SIZE`] keys, in creation order.
    pub async fn list_keys(&self, with_revoked: bool, page: ListPage) -> Result<Vec<Key>, StoreError> {
        let list = move |database| async move { Store::new(database).list_keys(with_revoked, &page).await };
        self.run_report(ReportSize::Page, list).await
    }

    /// Returns the specified key.
    pub async fn key(&self, which: &KeyRef) -> Result<Key, StoreError> {
        self.read(self.store().get_key(which)).await
    }

    /// Updates a key.
    pub async fn update_key(&self, which: &KeyRef, change: &KeyPatch, actor: &Actor) -> Result<Key, StoreError> {
        let (key, hashes) = self.write(self.store().update_key_settings(which, change, actor)).await?;
        self.evict_from_caches(&hashes).await;
        Ok(key)
    }

    /// Gives a key a new secret, and returns the key with that secret. The previous secret stays valid until
    /// `until_wall_us`, in microseconds since the Unix epoch.
    pub async fn rotate_key(
        &self,
        which: &KeyRef,
        until_wall_us: u64,
        idempotency: Option<&IdempotentRequest>,
        actor: &Actor,
    ) -> Result<(Key, Secret), StoreError> {
        let (key, secret, hashes) =
            self.write(self.store().rotate_key(which, until_wall_us, idempotency, actor)).await?;
        self.evict_from_caches(&hashes).await;
        Ok((key, secret))
    }

    /// Returns a key and the hashes of its secrets, so that the ledger can revoke them.
    pub async fn key_with_hashes(&self, which: &KeyRef) -> Result<(Key, Vec<KeyHash>), StoreError> {
        // Writes that wait for a lock cannot occupy this pool, so they cannot delay the revocation in the ledger.
        self.read(Store::new(self.database().with_lane(Lane::Keys)).key_with_hashes(which)).await
    }

    /// Permanently revokes a key in the database. The operation is idempotent.
    ///
    /// Once this function returns, lookups on this node reject the key. Other nodes learn of the revocation from the
    /// ledger, so the caller must write it to the ledger first.
    pub fn revoke_key<'a>(&'a self, which: &'a KeyRef, actor: &'a Actor) -> BoxFuture<'a, Result<Key, StoreError>> {
        Box::pin(async move {
            let (key, hashes) = self.read(self.store().key_with_hashes(which)).await?;
            let key = self.write(self.store().revoke_key(key.caller.key_id(), actor)).await?;
            self.evict_from_caches(&hashes).await;
            Ok(key)
        })
    }

    /// Finds the key to revoke, and returns its caller and the hashes of its secrets. If the database is unavailable,
    /// searches the in-memory cache and the key snapshot instead, so that keys can be revoked during an outage.
    pub async fn key_to_revoke(&self, which: &KeyRef) -> Result<(Arc<Caller>, Vec<KeyHash>), StoreError> {
        let store_error = match self.key_with_hashes(which).await {
            Ok((key, hashes)) => {
                // The revocation must outlast a suspension, and the key is protected by its user's role.
                let caller = Caller { expires_at: key.expires_at, role: key.user_role(), ..Caller::clone(&key.caller) };
                return Ok((Arc::new(caller), hashes));
            }
            Err(StoreError::Down(error)) => StoreError::Down(error),
            Err(error) => return Err(error),
        };
        let is_match = |caller: &Caller| match which {
            KeyRef::Id(id) => caller.key_id() == *id,
            KeyRef::Prefix(prefix) => *caller.key_prefix == **prefix,
            KeyRef::Name(name) => *caller.key_name == **name,
        };
        let remembered = self.inner.cache.find(is_match);
        let found = remembered.or_else(|| {
            let (hash, record) = self.inner.layers.snapshot().search(|record| is_match(&record.to_caller(None, 0)))?;
            Some((hash, Arc::new(record.to_caller(None, 0))))
        });
        found.map(|(hash, caller)| (caller, vec![hash])).ok_or(store_error)
    }

    /// Starts a background job that revokes the key `id` in the database, retrying until the database responds. Use it
    /// for a revocation that the ledger has already recorded.
    pub fn revoke_later(&self, id: KeyId, actor: Actor) {
        let job = Job::new("pending-revocations").uses_database();
        self.jobs().schedule(
            job,
            Schedule::until_success(RETRY_INTERVAL),
            (self.clone(), actor),
            move |(identity, actor)| {
                Box::pin(async move {
                    match identity.revoke_key(&KeyRef::Id(id), actor).await {
                        Ok(_) | Err(StoreError::NotFound(_)) => Ok(()),
                        Err(error) => Err(error.into()),
                    }
                })
            },
        );
    }

    /// Creates a user or a team.
    pub async fn create_owner(
        &self,
        new: OwnerSettings,
        idempotency: Option<&IdempotentRequest>,
        actor: &Actor,
    ) -> Result<Owner, StoreError> {
        self.write(self.store().create_owner(new, idempotency, actor)).await
    }

    /// Creates the users in `new` atomically. Each user is paired with its position in the input, and the result lists
    /// the position and the error of each rejected user. Nothing is written if any user is rejected, or if
    /// `should_commit` is `false` (a dry run).
    pub async fn create_users(
        &self,
        new: Vec<(usize, OwnerSettings)>,
        should_commit: bool,
        actor: &Actor,
    ) -> Result<Vec<(usize, StoreError)>, StoreError> {
        self.write(self.store().create_users(new, should_commit, actor)).await
    }

    /// Returns the names of these keys, users and teams. Omits unnamed scopes, and returns an empty map if the database
    /// is unavailable.
    pub async fn names(&self, scopes: &[Scope]) -> BTreeMap<Scope, String> {
        self.read(self.store().names(scopes)).await.unwrap_or_default()
    }

    /// Returns the names of these keys, users and teams. Unlike `names`, this function reports database errors.
    pub async fn try_names(&self, scopes: &[Scope]) -> Result<BTreeMap<Scope, String>, StoreError> {
        self.read(self.store().names(scopes)).await
    }

    /// Returns the ID of the oldest API key, even if it is revoked.
    pub async fn oldest_key(&self) -> Result<Option<KeyId>, StoreError> {
        let query = crate::db::sql::sql("SELECT id FROM api_keys ORDER BY created_at, id LIMIT 1");
        let rows = self.read(self.store().fetch_all(query)).await?;
        Ok(rows.first().map(|row| row.id("id")).transpose()?)
    }

    /// Returns one page of users or teams, in creation order.
    pub async fn owners(&self, kind: ScopeKind, page: ListPage) -> Result<Vec<Owner>, StoreError> {
        let list = move |database| async move { Store::new(database).owners(kind, &page).await };
        self.run_report(ReportSize::Page, list).await
    }

    /// Returns the specified user or team.
    pub async fn owner(&self, kind: ScopeKind, which: &OwnerRef) -> Result<Owner, StoreError> {
        self.read(self.store().owner(kind, which)).await
    }

    /// Returns the ID and name of each team to which a user can bill requests, starting with the user's primary team.
    pub async fn user_teams(&self, user: UserId) -> Result<Vec<(TeamId, String)>, StoreError> {
        self.read(self.store().user_teams(user)).await
    }

    /// Updates a user or a team.
    pub async fn update_owner(
        &self,
        kind: ScopeKind,
        which: &OwnerRef,
        change: &OwnerPatch,
        actor: &Actor,
    ) -> Result<Owner, StoreError> {
        let owner = self.write(self.store().update_owner(kind, which, change, actor)).await?;
        self.mark_stale(owner.scope);
        Ok(owner)
    }

    /// Permanently removes a user or a team from the database. The caller must first revoke its keys in the ledger, so
    /// that all nodes reject them.
    pub async fn remove_owner(&self, owner: &Owner, actor: &Actor) -> Result<(), StoreError> {
        if let Some(user) = owner.scope.user() {
            self.write(self.store().suspend_split(user, actor)).await?;
        }
        self.write(self.store().remove_owner(owner.scope, &owner.name, actor)).await?;
        self.mark_stale(owner.scope);
        Ok(())
    }

    /// Returns up to `limit` active keys that have a budget and satisfy `is_wanted`. `owner` restricts them to one key,
    /// user or team.
    pub async fn keys_with_budgets(
        &self,
        owner: Option<ledger::model::Scope>,
        is_wanted: &(dyn Fn(&super::Caller) -> bool + Sync),
        limit: usize,
    ) -> Result<Vec<std::sync::Arc<super::Caller>>, StoreError> {
        self.read(self.store().keys_with_budgets(owner, is_wanted, limit)).await
    }

    /// Returns the rows of the transactional outbox: changes to limits and revocations that are committed in the
    /// database but have not been delivered to the ledger yet.
    pub async fn outbox_rows(&self) -> Result<Vec<OutboxRow>, StoreError> {
        self.read(self.store().outbox_rows()).await
    }

    /// Writes each key's daily token usage to the database. Returns the number of rows that changed.
    pub async fn record_daily_usage(&self, all: &[DailyUsage]) -> Result<usize, StoreError> {
        self.write(self.store().record_daily_usage(all)).await
    }

    /// Deletes the row `id` from the outbox of pending ledger changes, after the ledger has received the change.
    pub async fn remove_outbox_row(&self, id: u64) -> Result<(), StoreError> {
        self.write(self.store().remove_outbox_row(id)).await
    }

    /// Returns the limits of a key, user or team as stored in the database, or `None` if it does not exist.
    pub async fn tenant_limits(&self, scope: Scope) -> Result<Option<TenantLimits>, StoreError> {
        self.read(self.store().tenant_limits(scope)).await
    }

    pub(crate) fn store(&self) -> &Store {
        &self.inner.layers.durable
    }

    /// Runs a read on the database. Fails without further waiting if the database is down or stops responding.
    pub(crate) async fn read<T: Send>(
        &self,
        work: impl Future<Output = Result<T, StoreError>> + Send,
    ) -> Result<T, StoreError> {
        let done = self.inner.layers.sql_breaker.run_while_up(work).await;
        done.unwrap_or(Err(StoreError::Down(sqlx::Error::PoolTimedOut)))
    }

    /// Runs a large read on the connection pool that is reserved for reports, after waiting in the report queue.
    ///
    /// A read that has started continues even if the caller stops waiting, because the database continues to execute
    /// it.
    ///
    /// # Errors
    /// Returns [`StoreError::Busy`] if the queue is full or the wait times out, or the error of the read.
    pub async fn run_report<T, F>(
        &self,
        size: ReportSize,
        work: impl FnOnce(Database) -> F + Send,
    ) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let reports = &self.inner.layers.reports;
        let work = work(self.database().with_lane(Lane::Reports));
        self.read(async move {
            let permit = reports.acquire(size).await?;
            let running = tokio::spawn(async move {
                let done = work.await;
                drop(permit);
                done
            });
            running.await.unwrap_or_else(|broken| Err(StoreError::Corrupt(broken.to_string())))
        })
        .await
    }

    /// Runs a write on the database, and fails without further waiting if the database is down. If the database stops
    /// responding after a commit was sent, returns `StoreError::Indeterminate`, because the write might have been
    /// committed.
    pub(crate) async fn write<T: Send>(
        &self,
        work: impl Future<Output = Result<T, StoreError>> + Send,
    ) -> Result<T, StoreError> {
        let (outcome, may_have_committed) = commit_watch::watch(self.inner.layers.sql_breaker.run_while_up(work)).await;
        match outcome {
            Ok(done) => done,
            Err(StoreDown { .. }) if may_have_committed => Err(StoreError::Indeterminate(sqlx::Error::PoolTimedOut)),
            Err(StoreDown { .. }) => Err(StoreError::Down(sqlx::Error::PoolTimedOut)),
        }
    }

    pub(super) async fn evict_from_caches(&self, hashes: &[KeyHash]) {
        hashes.iter().for_each(|hash| self.evict(hash));
        self.inner.layers.evict_from_redis(hashes).await;
        // An earlier lookup may have written to Redis in the meantime. Invalidate again to discard what it cached in
        // memory.
        hashes.iter().for_each(|hash| self.evict(hash));
    }

    /// Marks the cached API keys that belong to `scope` (a key, user or team) as stale, so that they are reloaded from
    /// the key stores.
    pub(super) fn mark_stale(&self, scope: Scope) {
        self.mark_all_stale(&[scope].into());
    }

    /// Works like [`Self::mark_stale`] for many scopes, in one pass over the cache.
    pub(super) fn mark_all_stale(&self, scopes: &std::collections::BTreeSet<Scope>) {
        scopes.iter().for_each(|scope| self.inner.payers.mark_stale(*scope));
        self.inner.cache.invalidate_with(|_, caller| {
            if caller.owners.scopes().any(|owner| scopes.contains(&owner)) {
                super::cache::CacheVerdict::MarkStale
            } else {
                super::cache::CacheVerdict::Keep
            }
        });
    }
}
