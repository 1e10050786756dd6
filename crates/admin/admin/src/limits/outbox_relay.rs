//! The leader's job that copies changes of keys, users and teams from the database's outbox table to the ledger.

use super::database_rewind;
use super::revocations::{KeyLedger, read_tenant};
use jobs::{Job, Outcome, Schedule};
use ledger::entry::Op;
use ledger::model::{Credential, Scope, Suspension, TenantLimits};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::db::for_revocation;
use store::identity::{Identity, LedgerChange, OutboxRow, PAGE_SIZE, Repair, TenantState};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone)]
struct OutboxRelay {
    keys: KeyLedger,
    identity: Identity,
    /// Whether this process has compared all suspensions in the database with the ledger's.
    has_copied_suspensions: Arc<AtomicBool>,
}

impl KeyLedger {
    /// Starts the leader's job that copies changes from the database's outbox table to the ledger.
    pub fn start_outbox_relay(self, identity: &Identity) {
        let job = Job::new("key-changes").leader_only().needs_database();
        let relay = OutboxRelay { keys: self, identity: identity.clone(), has_copied_suspensions: Arc::default() };
        // Suspensions reach the other nodes this way, so other work must not be able to hold the job up.
        identity.jobs().schedule(job, Schedule::every(POLL_INTERVAL), relay, |relay| for_revocation(relay.run()));
    }
}

impl OutboxRelay {
    async fn run(&self) -> Outcome {
        // The rows are read first, so that the ledger's mark covers every change before the ledger has that change.
        let rows = self.identity.outbox_rows().await?;
        if self.keys.leader.with_state(ledger::state::State::is_finalized) {
            if !database_rewind::check(&self.keys, &self.identity).await? {
                return Ok(());
            }
            if !self.has_copied_suspensions.load(Ordering::Relaxed) {
                self.copy_suspensions().await?;
                self.has_copied_suspensions.store(true, Ordering::Relaxed);
            }
        }
        for OutboxRow { id, change } in rows {
            match change {
                LedgerChange::SecretRevoked(hash) => {
                    let op = Op::Revoke { credential: Credential::Hash(hash.0), until_day: u64::MAX };
                    self.keys.propose(vec![op]).await?;
                }
                LedgerChange::Limits(scope) => self.copy_tenant(scope).await?,
            }
            self.identity.remove_outbox_row(id).await?;
        }
        Ok(())
    }

    /// Copies the suspensions that never passed through the outbox to this ledger, because they are older than feature
    /// level 9, or newer than the backup that the ledger was restored from.
    async fn copy_suspensions(&self) -> Outcome {
        let mut scopes = self.identity.suspended_tenants().await?;
        self.keys.leader.with_state(|state| scopes.extend(state.suspended_scopes()));
        let states = self.identity.tenant_states(&scopes).await?.into_iter();
        let ops: Vec<Op> = states.filter_map(|(scope, state)| self.keys.suspension_change(scope, state)).collect();
        for ops in ops.chunks(PAGE_SIZE as usize) {
            self.keys.propose(ops.to_vec()).await?;
        }
        Ok(())
    }

    async fn copy_tenant(&self, scope: Scope) -> Outcome {
        // The ledger is read first, so only a database that has lost changes can be behind it.
        let (known, suspension) =
            self.keys.leader.with_state(|state| (state.tenant_limits(scope), state.suspension(scope)));
        let Some((limits, state)) = read_tenant(&self.identity, scope).await? else { return Ok(()) };
        let lost_suspension = suspension.filter(|suspension| has_lost(state, *suspension));
        if lost_suspension.is_none() && !known.is_some_and(|known| would_be_ignored(&limits, &known)) {
            return self.keys.publish(limits, Some(state)).await;
        }
        // The mark does not cover this case. An example is an end user who was lost and is created again with the same ID.
        tracing::warn!(tenant = store::format::scope(scope), "raised a version that was behind the cluster state");
        let version_max = self.keys.leader.with_state(ledger::state::State::database_version_max);
        let outdated = BTreeMap::from([(scope, lost_suspension.map(|suspension| suspension.sources))]);
        self.identity.repair_rewind(&Repair { version_max, outdated, ..Repair::default() }).await?;
        Ok(())
    }
}

/// Returns whether a tenant's row lacks the ledger's `suspension`, although it is not new enough to have lifted it.
fn has_lost(state: TenantState, suspension: Suspension) -> bool {
    state.suspension.is_none() && state.version <= suspension.version
}

/// Returns whether the ledger would keep its `known` limits, although the `stored` limits are different.
fn would_be_ignored(stored: &TenantLimits, known: &TenantLimits) -> bool {
    // The offset of a time zone changes without a new version.
    let differs = TenantLimits { clock: known.clock, ..*stored } != *known;
    known.store_version() > stored.version || known.version == stored.version && differs
}
