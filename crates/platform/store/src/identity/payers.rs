//! Determines the user or team that a request is billed to, if the request specifies one. This payer is either an end
//! user whom a chat server identifies, or another team of the key's user.
//!
//! The payer replaces the key's own user or team, so later steps need no special handling. Payers have
//! a separate cache, so that a hundred thousand end users do not evict any keys.

use super::lookup_layers::jittered;
use super::secret::KeyHash;
use super::store::end_user_identity;
use super::{Caller, Identity, Owner};
use crate::error::StoreError;
use base::clock::boot_us;
use ledger::model::{Priority, Scope, ScopeKind, TeamId, UserId};
use lru::LruCache;
use parking_lot::Mutex;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tenants::fields::non_empty;
use tenants::policy::{OwnerPolicy, Policy};
use tenants::resolve::team_policies;

/// The header with which a member of several teams selects the team to bill.
pub const TEAM_HEADER: &str = "x-tokligence-team";

const CACHED_MAX: NonZeroUsize = NonZeroUsize::new(100_000).expect("not zero");
/// The maximum length of the end-user or team name that a request specifies. It equals the maximum length of an email
/// address.
const NAME_BYTES_MAX: usize = 254;
/// The timeout for loading a request's end user or team from the database. It is extended based on the measured
/// round-trip time.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The cache TTL in microseconds for a lookup of an end user or team that found nothing or failed.
const NEGATIVE_TTL_US: u64 = 1_000_000;

/// The reason why no user or team can be billed for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayerError {
    /// The caller has no team, and no other limits that an admin chose.
    #[error("You cannot call models or tools, because you are not in a team. Ask a gateway admin to add you to one.")]
    NoAccess,
    /// The end user is suspended or was removed.
    #[error("Your access to this service is suspended. Contact your administrator.")]
    EndUserRejected,
    /// The end-user or team name in the request is too long.
    #[error("The end-user or team name in the request must be at most {NAME_BYTES_MAX} bytes long.")]
    NameTooLong,
    /// The key's user is not a member of the team, or the team is suspended.
    #[error("This API key cannot bill the team in the X-Tokligence-Team header. Run `gateway me` to list your teams.")]
    NotMember,
    /// The end user or team cannot be verified because the database is unavailable.
    #[error("The gateway cannot verify the user or team because its key database is unavailable. Try again later.")]
    StoresDown,
}

/// A user or a team that can be billed.
#[derive(Clone, Debug)]
struct Payer {
    limits: OwnerPolicy,
    is_rejected: bool,
    priority: Option<Priority>,
    /// The teams above a team, starting with its parent.
    ancestors: Vec<OwnerPolicy>,
}

impl Payer {
    fn new(owner: Owner, ancestors: Vec<Owner>) -> Self {
        let mut limits = OwnerPolicy::from(&owner);
        // An end user's stored name includes the name of the API key, which end users do not know.
        limits.name = limits.name.filter(|_| !owner.scope.is_end_user());
        // End users are not reloaded when their profile gets its first MCP grant.
        limits.mcp_profile = non_empty(&owner.profile).map(str::to_owned);
        let priority = owner.members.priority;
        let all: Vec<_> = [owner].into_iter().chain(ancestors).map(Arc::new).collect();
        let is_rejected = all.iter().any(|owner| owner.removed_at.is_some() || owner.suspended_at.is_some());
        Self { limits, is_rejected, priority, ancestors: team_policies(&all).1 }
    }
}

#[derive(Clone)]
struct CachedPayer {
    payer: Option<Arc<Payer>>,
    fresh_until_boot_us: u64,
    /// Whether the last database query for this entry failed or timed out. If so, the entry is used for a short time
    /// without another query, even if the user or team is known to have changed.
    is_unconfirmed: bool,
}

/// An LRU cache of the end users and teams that requests are billed to. End users are keyed by ID. Teams are keyed by a
/// hash of the request's API key and the requested team name.
pub(super) struct PayerCache(Mutex<LruCache<[u8; 16], CachedPayer>>);

impl Default for PayerCache {
    fn default() -> Self {
        let mut known = LruCache::unbounded();
        known.resize(CACHED_MAX);
        Self(Mutex::new(known))
    }
}

impl PayerCache {
    /// Marks the entries that contain an end user or a team as stale, so that they are reloaded from the database.
    pub(super) fn mark_stale(&self, scope: Scope) {
        let mut cache = self.0.lock();
        if scope.kind != ScopeKind::Team {
            return cache.peek_mut(&scope.id).into_iter().for_each(|known| known.fresh_until_boot_us = 0);
        }
        let has_team = |payer: &Payer| [&payer.limits].into_iter().chain(&payer.ancestors).any(|it| it.id == scope.id);
        for (_, known) in cache.iter_mut().filter(|(_, known)| known.payer.as_deref().is_some_and(has_team)) {
            known.fresh_until_boot_us = 0;
        }
    }
}

impl Identity {
    /// Returns a copy of `caller` whose requests are billed to the end user `name`, who is created on first use.
    /// Returns `caller` unchanged if its API key is not configured to identify end users.
    ///
    /// # Errors
    /// Returns a [`PayerError`] if the name is too long, or the end user is suspended or was removed.
    pub async fn caller_for_end_user(&self, caller: &Arc<Caller>, name: &str) -> Result<Arc<Caller>, PayerError> {
        let name = name.trim();
        if name.is_empty() { Ok(caller.clone()) } else { self.bill_end_user(caller, name).await }
    }

    /// Bills the key's shared end user if the key identifies end users, but `caller` has none. Omitting the identifier
    /// would otherwise escape the limits of end users.
    ///
    /// # Errors
    /// Returns [`PayerError::EndUserRejected`] if the shared end user is suspended or was removed.
    pub async fn with_shared_end_user(&self, caller: Arc<Caller>) -> Result<Arc<Caller>, PayerError> {
        let is_unidentified = caller.end_user_source().is_some() && caller.user().is_none();
        if is_unidentified { Box::pin(self.bill_end_user(&caller, "")).await } else { Ok(caller) }
    }

    /// Returns the end user who owns what `caller` stores. The shared end user has only limits, and owns nothing.
    pub fn named_end_user(caller: &Caller) -> Option<UserId> {
        let user = caller.end_user_source().and(caller.user())?;
        (user.scope() != end_user_identity(caller.key_id(), "").1).then_some(user)
    }

    /// The empty `name` stands for the shared end user.
    async fn bill_end_user(&self, caller: &Arc<Caller>, name: &str) -> Result<Arc<Caller>, PayerError> {
        let record = caller.policy();
        let Some((record, end_users)) = record.and_then(|record| Some((record, record.end_users.as_ref()?))) else {
            return Ok(caller.clone());
        };
        if name.len() > NAME_BYTES_MAX {
            return Err(PayerError::NameTooLong);
        }
        // Email addresses are case-insensitive, but IDs are not.
        let name = if name.contains('@') { name.to_lowercase() } else { name.to_owned() };
        let (hash, scope) = end_user_identity(record.id, &name);
        let found =
            self.lookup_payer(scope.id, ScopeKind::User, self.store().ensure_end_user(scope, record.id, &name)).await;
        let user = match found.payer {
            Some(payer) if payer.is_rejected => return Err(PayerError::EndUserRejected),
            Some(payer) => payer.limits.clone(),
            // Without the database, count usage under the same ID with the limits for new end users. Any version in the
            // ledger takes precedence over these limits.
            None => OwnerPolicy { id: scope.id, limits: end_users.limits, ..OwnerPolicy::default() },
        };
        let mcp_profile = user.mcp_profile.filter(|_| !name.is_empty());
        let record = Policy { user: Some(OwnerPolicy { mcp_profile, ..user }), ..record.clone() };
        self.inner.layers.resolve_record(&hash, &record, caller.degraded).map_err(|_| PayerError::EndUserRejected)
    }

    /// Returns a copy of `caller` whose requests are billed to `team`. The user who owns the API key must be a member
    /// of that team.
    ///
    /// # Errors
    /// Returns a [`PayerError`] if the key cannot bill this team.
    pub async fn caller_for_team(&self, caller: &Arc<Caller>, team: &str) -> Result<Arc<Caller>, PayerError> {
        let (Some(record), Some(user)) = (caller.policy(), caller.user()) else {
            return Err(PayerError::NotMember);
        };
        if team.len() > NAME_BYTES_MAX {
            return Err(PayerError::NameTooLong);
        }
        // The cache key includes the versions, so that membership is checked again after the user leaves a team.
        let versions = [ScopeKind::Key, ScopeKind::User].map(|kind| Some(caller.owners.find(kind)?.version));
        let hash = KeyHash::from_secret(&format!("team {} {versions:?} {team}", hex::encode(record.id)));
        let query = self.store().billing_team(record.id, user, team.trim());
        let found = self.lookup_payer(std::array::from_fn(|at| hash.0[at]), ScopeKind::Team, query).await;
        let payer = match found.payer {
            Some(payer) if Some(TeamId(payer.limits.id)) == caller.team() => return Ok(caller.clone()),
            Some(payer) if !payer.is_rejected => payer,
            None if found.is_unconfirmed => return Err(PayerError::StoresDown),
            _ => return Err(PayerError::NotMember),
        };
        let most_urgent = payer.priority.map_or(0, |priority| priority.0);
        let record = Policy {
            priority: record.priority.max(most_urgent),
            ceiling: record.ceiling.max(most_urgent),
            team: Some(payer.limits.clone()),
            ancestors: payer.ancestors.clone(),
            ..record.clone()
        };
        self.inner.layers.resolve_record(&hash, &record, caller.degraded).map_err(|_| PayerError::NotMember)
    }

    /// Looks up the end user or team that a request is billed to, using the cache first. Runs the database `query` if
    /// the cache entry is missing, expired or older than the version in the ledger. If the query fails, returns the old
    /// cache entry.
    async fn lookup_payer(
        &self,
        cache_key: [u8; 16],
        kind: ScopeKind,
        query: impl Future<Output = Result<Option<Owner>, StoreError>> + Send,
    ) -> CachedPayer {
        let layers = &self.inner.layers;
        let payers = &self.inner.payers;
        let is_outdated = |&OwnerPolicy { id, version, .. }: &OwnerPolicy| {
            let newer = layers.ledger.get().and_then(|ledger| ledger.newer_limits(Scope { kind, id }, version));
            newer.is_some_and(|limits| limits.store_version() > version)
        };
        let is_changed = |payer: &Arc<Payer>| is_outdated(&payer.limits) || payer.ancestors.iter().any(is_outdated);
        let known = payers.0.lock().get(&cache_key).cloned();
        if let Some(known) = &known
            && boot_us() < known.fresh_until_boot_us
            && (known.is_unconfirmed || !known.payer.as_ref().is_some_and(is_changed))
        {
            return known.clone();
        }
        let timeout = self.add_latency_allowance(QUERY_TIMEOUT);
        let load = async {
            let Some(owner) = query.await? else { return Ok(None) };
            let ancestors =
                if owner.parent.is_some() { self.store().ancestors(TeamId(owner.scope.id)).await? } else { Vec::new() };
            Ok(Some(Arc::new(Payer::new(owner, ancestors))))
        };
        let (payer, is_unconfirmed) = match tokio::time::timeout(timeout, Box::pin(self.read(load))).await {
            Ok(Ok(payer)) => (payer, false),
            Ok(Err(error)) => {
                tracing::debug!(%error, "using the cached user and team for a request");
                (known.and_then(|known| known.payer), true)
            }
            Err(_) => (known.and_then(|known| known.payer), true),
        };
        let ttl_us = u64::try_from(jittered(layers.cache_ttl).as_micros()).unwrap_or(u64::MAX);
        let fresh_us = if is_unconfirmed || payer.is_none() { NEGATIVE_TTL_US } else { ttl_us };
        let found = CachedPayer { payer, fresh_until_boot_us: boot_us().saturating_add(fresh_us), is_unconfirmed };
        payers.0.lock().put(cache_key, found.clone());
        found
    }
}
