//! Writes revocations, suspensions and limit changes to the ledger, and lets key lookups read them.
//!
//! A revocation is proposed to the ledger before it is written to any database. Other changes are first written to the
//! database, and `outbox_relay` then copies them to the ledger.

use crate::error::AdminError;
use base::clock::DAY_US;
use jobs::{Job, Outcome};
use ledger::entry::Op;
use ledger::model::{Credential, Scope, ScopeKind, Suspension, TenantLimits};
use parking_lot::Mutex;
use raft::{Leader, ProposeError};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::error::StoreError;
use store::identity::{Identity, KeyHash, LedgerView, TenantState};

/// The number of days for which a revocation is kept after the key has expired.
const RETENTION_DAYS: u64 = 366;

/// A handle for revoking API keys and checking revocations in the replicated cluster state (the ledger). Clones share
/// the same state.
#[derive(Clone, Debug)]
pub struct KeyLedger {
    pub(super) leader: Leader,
    /// The credentials whose revocation this node has sent to the Raft leader but may not have applied locally yet. The
    /// list lets the node reject these credentials immediately, even if the node is removed from the cluster and never
    /// receives the log entry.
    unapplied_revocations: Arc<Mutex<Vec<Credential>>>,
}

impl KeyLedger {
    pub(crate) fn new(leader: Leader) -> Self {
        Self { leader, unapplied_revocations: Arc::default() }
    }

    /// Permanently revokes `credentials` on every node. `expires_wall_us` is the time at which the key expires anyway,
    /// in Unix microseconds, and determines how long the revocation is stored.
    ///
    /// Returns once the revocation is in effect on this node. Other nodes enforce it as soon as they receive it.
    pub(crate) async fn revoke(
        &self,
        credentials: Vec<Credential>,
        expires_wall_us: Option<u64>,
    ) -> Result<(), AdminError> {
        let until_day = expires_wall_us.map_or(u64::MAX, |at| at / DAY_US + RETENTION_DAYS);
        self.revoke_until(credentials, until_day).await
    }

    /// Revokes the API keys among the deleted `tenants`. Call this function before you remove any of their settings.
    ///
    /// Deleting a user or team revokes only the owner. Its keys would work again under another owner, which a restored
    /// database or a node of 0.3.0 allows.
    pub(crate) async fn revoke_deleted_keys(&self, tenants: &BTreeSet<Scope>) -> Result<(), AdminError> {
        let keys = tenants.iter().filter(|&&scope| scope.kind == ScopeKind::Key && !self.is_scope_revoked(scope));
        let keys: Vec<Credential> = keys.copied().map(Credential::Scope).collect();
        if keys.is_empty() { Ok(()) } else { self.revoke(keys, None).await }
    }

    /// Returns whether this node's copy of the ledger has revoked the key, user or team `scope` itself.
    pub(crate) fn is_scope_revoked(&self, scope: Scope) -> bool {
        self.has_applied(&Credential::Scope(scope))
    }

    /// Revokes the secrets of an SSO session when its user signs out. The cluster keeps these revocations only until
    /// shortly after the session would have expired, because sign-outs are frequent.
    pub(crate) async fn sign_out(&self, hashes: &[KeyHash], expires_wall_us: u64) -> Result<(), AdminError> {
        let secrets = hashes.iter().map(|hash| Credential::Hash(hash.0)).collect();
        self.revoke_until(secrets, expires_wall_us / DAY_US + 2).await
    }

    async fn revoke_until(&self, credentials: Vec<Credential>, until_day: u64) -> Result<(), AdminError> {
        let ops = credentials.iter().map(|&credential| Op::Revoke { credential, until_day }).collect();
        self.propose(ops).await.map_err(|error| match error {
            ProposeError::NotLeader { .. } | ProposeError::Stopped(_) => {
                AdminError::Unavailable("the ledger".to_owned())
            }
            ProposeError::Indeterminate => {
                AdminError::Indeterminate("Repeat the command to make sure that access is revoked.".to_owned())
            }
        })?;
        let mut ahead = self.unapplied_revocations.lock();
        ahead.extend(credentials);
        // Every key lookup searches this list, so it must not keep a large batch that has been applied.
        ahead.retain(|credential| !self.has_applied(credential));
        Ok(())
    }

    fn has_applied(&self, credential: &Credential) -> bool {
        self.leader.with_state(|state| match credential {
            Credential::Hash(hash) => state.is_revoked(hash),
            Credential::Scope(scope) => state.is_scope_revoked(*scope),
        })
    }

    /// Starts the job that evicts revoked and changed API keys from this node's in-memory cache whenever the node
    /// applies such a change to its ledger.
    pub fn start_invalidation(self, identity: &Identity) {
        let changes = self.leader.group().with_machine(raft::Replica::changes);
        identity.attach_ledger(Arc::new(self));
        identity.jobs().supervise(
            Job::new("key-revocations"),
            (identity.clone(), changes),
            |(identity, changes), reporter| {
                Box::pin(async move {
                    loop {
                        identity.invalidate_outdated();
                        reporter.success();
                        if changes.changed().await.is_err() {
                            return;
                        }
                    }
                })
            },
        );
    }

    /// Copies the stored limits of a key, user or team to the ledger, and its suspension if it has one.
    ///
    /// Only the outbox relay lifts a suspension, because it first checks that the database has not lost it.
    pub(crate) async fn publish_limits(&self, identity: &Identity, scope: Scope) -> Outcome {
        let Some((limits, state)) = read_tenant(identity, scope).await? else { return Ok(()) };
        self.publish(limits, state.suspension.map(|_| state)).await
    }

    /// Proposes a tenant's `limits`, and the suspension or lack of one in `state`.
    pub(super) async fn publish(&self, limits: TenantLimits, state: Option<TenantState>) -> Outcome {
        // The suspension comes first, because a cached caller adopts the version of newer limits.
        let suspension = state.and_then(|state| self.suspension_change(limits.scope, state));
        let ops = suspension.into_iter().chain([Op::SetTenant { limits }]).collect();
        Ok(self.propose(ops).await?)
    }

    /// Returns the operation that copies the suspension in `state` to the ledger, unless the ledger agrees already.
    pub(super) fn suspension_change(&self, scope: Scope, state: TenantState) -> Option<Op> {
        let TenantState { version, suspension: sources, .. } = state;
        let stored = sources.map(|sources| Suspension { version, sources });
        let differs = self.leader.with_state(|ledger| ledger.is_finalized() && ledger.suspension(scope) != stored);
        differs.then_some(Op::SetSuspension { scope, version, sources })
    }

    pub(super) async fn propose(&self, ops: Vec<Op>) -> Result<(), ProposeError> {
        self.leader.propose_with_retry(ops).await.map(drop)
    }
}

/// Reads the limits and then the state of a key, user or team, so that the state is at least as new as the limits.
pub(super) async fn read_tenant(
    identity: &Identity,
    scope: Scope,
) -> Result<Option<(TenantLimits, TenantState)>, StoreError> {
    // No node can have limits that are older than the first version.
    let Some(limits) = identity.tenant_limits(scope).await?.filter(|limits| limits.version > 1) else {
        return Ok(None);
    };
    Ok(identity.tenant_states(&[scope]).await?.remove(&scope).map(|state| (limits, state)))
}

impl LedgerView for KeyLedger {
    fn is_revoked(&self, hash: &[u8; 32], scopes: &[Scope]) -> bool {
        let is_ahead = |credential: &Credential| match credential {
            Credential::Hash(revoked_hash) => revoked_hash == hash,
            Credential::Scope(scope) => scopes.contains(scope),
        };
        self.leader
            .with_state(|state| state.is_revoked(hash) || scopes.iter().any(|scope| state.is_scope_revoked(*scope)))
            || self.unapplied_revocations.lock().iter().any(is_ahead)
    }

    fn is_suspended_since(&self, scope: Scope, version: u64) -> bool {
        self.leader.with_state(|state| state.is_suspended_since(scope, version))
    }

    fn has_state(&self) -> bool {
        self.leader.group().applied_index() > 0
    }

    fn newer_limits(&self, scope: Scope, version: u64) -> Option<TenantLimits> {
        self.leader.with_state(|state| match state.time_rules().effective_limits(scope) {
            // The scheduled limits replace any version other than their own.
            Some(limits) => Some(limits).filter(|limits| limits.version != version),
            None => state.tenant_limits(scope).filter(|limits| limits.is_newer_than(version)),
        })
    }
}
