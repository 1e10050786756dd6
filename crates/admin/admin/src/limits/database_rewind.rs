//! Notices that the database has gone back in time, and restores the suspensions and revocations that it lost.
//!
//! The ledger refers to the newest audit event that the leader has seen. Every admin change writes such an event, so a
//! database without that event has lost changes.

use super::revocations::KeyLedger;
use crate::peers::{self, DatabaseCall};
use ledger::entry::Op;
use ledger::model::{ANCESTORS_MAX, AuditRef, DatabaseMark, KeyId, Scope, ScopeKind};
use ledger::state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::audit::Actor;
use store::error::StoreError;
use store::format::rfc3339;
use store::identity::{Identity, KeyRef, LostChanges, OwnerRef, Repair};

/// The maximum time that another node can take to name its database.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

type CheckError = Box<dyn std::error::Error + Send + Sync>;

/// Advances the ledger's mark to the end of the audit log, after repairing the database if it is behind the mark.
/// Returns whether the changes that were read from the database before this call can be copied to the ledger.
pub(super) async fn check(keys: &KeyLedger, identity: &Identity) -> Result<bool, CheckError> {
    let mark = keys.leader.with_state(State::database_mark);
    let position = identity.audit_position(mark.newest).await?;
    if position.shared.id == mark.newest.id {
        if position.newest.id != mark.newest.id {
            keys.propose(vec![Op::MarkDatabase { mark: DatabaseMark { newest: position.newest, ..mark } }]).await?;
        }
        return Ok(true);
    }
    // An empty database must stay empty, so that a backup can be restored into it. It has a finding of its own.
    if !identity.is_populated().await? {
        return Ok(false);
    }
    // During a move, the mark can refer to the database that an earlier leader uses.
    if another_database_is_in_use(keys, identity).await? {
        return Ok(true);
    }
    // The first position can be from the middle of a restore.
    let shared = identity.audit_position(mark.newest).await?.shared;
    if shared.id != mark.newest.id {
        let last_rewind = repair(keys, identity, shared, mark.newest).await?.unwrap_or(mark.last_rewind);
        let newest = identity.audit_position(AuditRef::default()).await?.newest;
        keys.propose(vec![Op::MarkDatabase { mark: DatabaseMark { newest, last_rewind } }]).await?;
    }
    Ok(false)
}

async fn another_database_is_in_use(keys: &KeyLedger, identity: &Identity) -> Result<bool, StoreError> {
    let own = identity.run_while_up(identity.database().id()).await?;
    let others = peers::query_all(&keys.leader, DatabaseCall, PEER_TIMEOUT).await;
    Ok(others.into_iter().filter_map(|(_, database)| database?.id).any(|id| id != own))
}

/// Repairs a database whose audit log lacks the events after `shared`, up to `seen`. Returns the audit event that
/// describes the loss, or `None` if only the audit log is missing, as in a cluster that was rebuilt from a backup.
async fn repair(
    keys: &KeyLedger,
    identity: &Identity,
    shared: AuditRef,
    seen: AuditRef,
) -> Result<Option<AuditRef>, StoreError> {
    let known = keys.leader.with_state(KnownTenants::from_ledger);
    let scopes: BTreeSet<&Scope> = known.versions.keys().chain(known.suspended.keys()).chain(&known.revoked).collect();
    let scopes: Vec<Scope> = scopes.into_iter().copied().collect();
    let states = identity.tenant_states(&scopes).await?;
    let mut loss = LostChanges::default();
    let mut repair = Repair { version_max: known.version_max, raises_all: true, ..Repair::default() };
    let mut revived = Vec::new();
    for scope in scopes {
        let is_revoked = known.revoked.contains(&scope);
        match states.get(&scope) {
            None if !is_revoked => loss.missing.push(scope),
            Some(state) if !state.is_deleted && is_revoked => {
                loss.deleted.push(scope);
                revived.push(scope);
            }
            Some(state) if !state.is_deleted => {
                let sources = known.suspended.get(&scope).copied().filter(|sources| state.suspension != Some(*sources));
                // A suspension accounts for one of the lost versions.
                let restored_version = state.version + u64::from(sources.is_some());
                let is_reverted = known.versions.get(&scope).is_some_and(|version| *version > restored_version);
                sources.inspect(|_| loss.suspended.push(scope));
                if is_reverted {
                    loss.reverted.push(scope);
                }
                repair.outdated.extend((is_reverted || sources.is_some()).then_some((scope, sources)));
            }
            _ => {}
        }
    }
    loss.after = (shared.id > 0).then(|| rfc3339(shared.at_us));
    let until = rfc3339(seen.at_us);
    // A repair that was interrupted has recorded the whole loss, of which only a part is still visible.
    let recorded = identity.rewind_event(&until).await?;
    repair.loss = (recorded.is_none() && loss != LostChanges::default()).then_some(LostChanges { until, ..loss });
    let event = identity.repair_rewind(&repair).await?.or(recorded);
    delete_again(identity, revived).await?;
    Ok(event)
}

/// The keys, users and teams in the ledger.
struct KnownTenants {
    versions: BTreeMap<Scope, u64>,
    version_max: u64,
    /// The sources of each suspension.
    suspended: BTreeMap<Scope, u32>,
    revoked: BTreeSet<Scope>,
}

impl KnownTenants {
    fn from_ledger(state: &State) -> Self {
        // An end user has version 0 while the database cannot store it.
        let stored = state.database_limits().filter(|limits| !limits.scope.is_per_model() && limits.version > 0);
        let sources = |scope| Some((scope, state.suspension(scope)?.sources));
        Self {
            versions: stored.map(|limits| (limits.scope, limits.store_version())).collect(),
            version_max: state.database_version_max(),
            suspended: state.suspended_scopes().filter_map(sources).collect(),
            revoked: state.revoked_scopes().collect(),
        }
    }
}

/// Deletes tenants that the ledger rejects, so that lists do not show them as active.
async fn delete_again(identity: &Identity, mut scopes: Vec<Scope>) -> Result<(), StoreError> {
    let actor = Actor::node();
    // A team can be deleted only after its subteams. One whose subteams were moved away stays listed, and rejected.
    for _ in 0..=ANCESTORS_MAX {
        for scope in std::mem::take(&mut scopes) {
            if scope.kind == ScopeKind::Key {
                identity.revoke_key(&KeyRef::Id(KeyId(scope.id)), &actor).await?;
                continue;
            }
            let owner = identity.owner(scope.kind, &OwnerRef::Id(scope.id)).await?;
            match identity.remove_owner(&owner, &actor).await {
                Err(StoreError::Conflict { .. }) => scopes.push(scope),
                done => done?,
            }
        }
    }
    Ok(())
}
