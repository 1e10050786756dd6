//! Writes API key revocations and limit changes to the ledger.
//!
//! A revocation is proposed to the ledger before it is written to any database. A limit change is first written to an
//! outbox table in the database, and the leader then copies it to the ledger.

use crate::error::AdminError;
use engine::admission::waiting::SharedAdmission;
use jobs::{Job, Schedule};
use ledger::entry::Op;
use ledger::model::{Credential, Scope, ScopeKind, TenantLimits};
use parking_lot::Mutex;
use raft::{Leader, ProposeError};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::identity::{Identity, KeyHash, LedgerChange, LedgerView, OutboxRow};

/// The interval at which the leader polls the outbox, the database table of API key changes that have not been copied
/// to the replicated cluster state yet.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const DAY_US: u64 = 86_400_000_000;
/// The number of days for which a revocation is kept after the key has expired.
const RETENTION_DAYS: u64 = 366;

/// A handle for revoking API keys and checking revocations in the replicated cluster state (the ledger). Clones share
/// the same state.
#[derive(Clone, Debug)]
pub struct KeyLedger {
    leader: Leader,
    /// The node's admission state, or `None` in a handle that only revokes keys.
    admission: Option<Arc<SharedAdmission>>,
    /// The credentials whose revocation this node has sent to the Raft leader but may not have applied locally yet. The
    /// list lets the node reject these credentials immediately, even if the node is removed from the cluster and never
    /// receives the log entry.
    unapplied_revocations: Arc<Mutex<Vec<Credential>>>,
}

impl KeyLedger {
    pub(crate) fn new(leader: Leader) -> Self {
        Self { leader, admission: None, unapplied_revocations: Arc::default() }
    }

    pub(super) fn with_admission(self, admission: Arc<SharedAdmission>) -> Self {
        Self { admission: Some(admission), ..self }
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
    /// Deleting a user or team revokes only the owner. Its keys would work again under another owner, which a node of
    /// the previous release or a restored database allows.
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

    /// Starts the leader's job that copies API key changes from the database's outbox table to the ledger.
    pub fn start_outbox_relay(self, identity: &Identity) {
        let job = Job::new("key-changes").leader_only().needs_database();
        identity.jobs().schedule(job, Schedule::every(POLL_INTERVAL), (self, identity.clone()), |(keys, identity)| {
            Box::pin(async move { Ok(keys.drain_outbox(identity).await?) })
        });
    }

    async fn drain_outbox(&self, identity: &Identity) -> Result<(), String> {
        for OutboxRow { id, change: what } in identity.outbox_rows().await.map_err(|error| error.to_string())? {
            match what {
                LedgerChange::SecretRevoked(hash) => {
                    let op = Op::Revoke { credential: Credential::Hash(hash.0), until_day: u64::MAX };
                    self.propose(vec![op]).await.map_err(|error| error.to_string())?;
                }
                LedgerChange::Limits(scope) => self.publish_limits(identity, scope).await?,
            }
            identity.remove_outbox_row(id).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Copies the stored limits of a key, user or team to the ledger.
    pub(crate) async fn publish_limits(&self, identity: &Identity, scope: Scope) -> Result<(), String> {
        let limits = identity.tenant_limits(scope).await.map_err(|error| error.to_string())?;
        // No node can have limits that are older than the first version.
        let Some(limits) = limits.filter(|limits| limits.version > 1) else { return Ok(()) };
        self.propose(vec![Op::SetTenant { limits }]).await.map_err(|error| error.to_string())
    }

    async fn propose(&self, ops: Vec<Op>) -> Result<(), ProposeError> {
        self.leader.propose_with_retry(ops).await.map(drop)
    }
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

    fn supports_sign_in(&self) -> Option<bool> {
        let has_joined = self.admission.as_ref().is_some_and(|admission| admission.has_joined());
        let is_supported = self.leader.with_state(|state| state.has_release(3));
        (has_joined || is_supported).then_some(is_supported)
    }

    fn newer_limits(&self, scope: Scope, version: u64) -> Option<TenantLimits> {
        self.leader.with_state(|state| match state.time_rules().effective_limits(scope) {
            // The scheduled limits replace any version other than their own.
            Some(limits) => Some(limits).filter(|limits| limits.version != version),
            None => state.tenant_limits(scope).filter(|limits| limits.is_newer_than(version)),
        })
    }
}
