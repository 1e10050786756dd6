//! The ledger's record of the database: how far it has advanced, and which tenants are suspended. The database can be
//! restored from an older copy, and the leader then uses this record to notice that and to repair it.

use super::State;
use super::table::Table;
use crate::entry::Outcome;
use crate::model::{Credential, DatabaseMark, Scope, Suspension, TenantLimits, sort_key};
use serde::{Deserialize, Serialize};

/// The state of the database that must survive its restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DatabaseRecord {
    pub(crate) mark: DatabaseMark,
    /// The highest version that a key, user or team has been set to. It outlives the records of idle tenants, whose
    /// sessions can still have limits that are derived from that version.
    pub(crate) version_max: u64,
    pub(crate) suspensions: Table<Scope, Suspension, 15>,
}

impl State {
    /// Returns how far the cluster has seen the database advance.
    pub fn database_mark(&self) -> DatabaseMark {
        self.database.mark
    }

    /// Returns a tenant's own suspension.
    pub fn suspension(&self, scope: Scope) -> Option<Suspension> {
        self.database.suspensions.get(&scope).copied()
    }

    /// Returns whether a tenant was suspended after it had `version`, so that a copy of that version must be rejected.
    pub fn is_suspended_since(&self, scope: Scope, version: u64) -> bool {
        self.suspension(scope).is_some_and(|suspension| suspension.version > sort_key(version).0)
    }

    /// Returns the keys, users and teams that are suspended.
    pub fn suspended_scopes(&self) -> impl Iterator<Item = Scope> {
        self.database.suspensions.iter().map(|(scope, _)| *scope)
    }

    /// Returns the keys, users and teams that are revoked.
    pub fn revoked_scopes(&self) -> impl Iterator<Item = Scope> {
        self.revoked.rows.iter().filter_map(|(credential, _)| match credential {
            Credential::Scope(scope) => Some(*scope),
            Credential::Hash(_) => None,
        })
    }

    /// Returns the stored limits that have the version of a key, user or team. A tenant can appear twice.
    pub fn database_limits(&self) -> impl Iterator<Item = &TenantLimits> {
        let stored = self.tenants.values().map(|tenant| &tenant.limits);
        stored.chain(self.time_rules.tenant_limits()).filter(|limits| limits.has_database_version())
    }

    /// Returns the highest version of any key, user or team that the ledger has seen.
    pub fn database_version_max(&self) -> u64 {
        let suspended = self.database.suspensions.values().map(|suspension| suspension.version);
        let versions = self.database_limits().map(TenantLimits::store_version).chain(suspended);
        versions.fold(self.database.version_max, u64::max)
    }

    pub(super) fn record_database_version(&mut self, limits: &TenantLimits) {
        if self.is_finalized() && limits.has_database_version() {
            self.database.version_max = self.database.version_max.max(limits.store_version());
        }
    }

    pub(super) fn mark_database(&mut self, mark: DatabaseMark) -> Outcome {
        if !self.is_finalized() {
            return Outcome::Nothing;
        }
        self.database.mark = mark;
        Outcome::Done
    }

    /// Records that a tenant's `version` is suspended by `sources`, or is not suspended if that is `None`. Nodes report
    /// this in any order, so only the newest version counts.
    pub(super) fn set_suspension(&mut self, scope: Scope, version: u64, sources: Option<u32>) -> Outcome {
        let is_outdated = self.tenant_limits(scope).is_some_and(|known| known.store_version() > version)
            || self.suspension(scope).is_some_and(|known| known.version >= version);
        if is_outdated || !self.is_finalized() {
            return Outcome::Nothing;
        }
        match sources {
            Some(sources) => self.database.suspensions.insert(scope, Suspension { version, sources }),
            None => self.database.suspensions.remove(&scope),
        };
        self.limits_version += 1;
        Outcome::Done
    }

    /// Removes the suspensions of tenants that have been revoked since.
    pub(super) fn drop_revoked_suspensions(&mut self) {
        self.database.suspensions.retain(|scope, _| !self.revoked.contains(Credential::Scope(*scope)));
    }
}
