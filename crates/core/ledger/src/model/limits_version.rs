//! Versioning of tenant limits, which ensures that an older copy never replaces a newer copy.
//!
//! The lower 40 bits of a version are the key store's version. The upper bits number the changes that schedules have
//! made. The store's version is compared first, so limits that were changed in the store are newer than any scheduled
//! variant of the previous limits.

use super::{LocalClock, ScopeKind, TenantLimits};

const STORE_BITS: u32 = 40;

/// The bound on the versions of keys, users and teams, which count changes. The limits of the marketplace and of MCP
/// servers use a Unix timestamp as their version, which is larger.
const COUNTED_VERSION_MAX: u64 = 1_000_000_000;

impl TenantLimits {
    /// Returns whether these limits are newer than limits that have the given `version`, and should therefore replace
    /// them.
    pub fn is_newer_than(&self, version: u64) -> bool {
        sort_key(self.version) > sort_key(version)
    }

    /// Returns whether these limits have a larger burst size for the request rate than `other`, and are otherwise equal
    /// apart from the request rate limit and the time zone. Two copies of the same version can differ in this way,
    /// because the default burst size is larger from cluster feature level 6 on.
    pub(crate) fn has_larger_burst(&self, other: &Self) -> bool {
        let [burst, other_burst] = [self, other].map(|limits| limits.requests.map_or(0, |limit| limit.burst));
        burst > other_burst && Self { requests: other.requests, clock: other.clock, ..*self } == *other
    }

    /// Returns the tenant's most recent time zone offset, taken from either these limits or `other`. Comparing versions
    /// is not enough, because the offset can change without a new version, e.g. for daylight saving time.
    pub(crate) fn latest_clock(&self, other: &Self) -> Option<LocalClock> {
        let is_of_same = other.store_version() == self.store_version();
        let is_later = is_of_same && other.clock.map(|clock| clock.since) > self.clock.map(|clock| clock.since);
        if is_later || other.is_newer_than(self.version) { other.clock } else { self.clock }
    }

    /// Returns the part of `version` that the key store assigned, without the upper bits that count changes made by
    /// schedules.
    pub fn store_version(&self) -> u64 {
        sort_key(self.version).0
    }

    /// Returns whether these limits have the version of one key, user or team in the database.
    pub fn has_database_version(&self) -> bool {
        self.scope.kind != ScopeKind::Session && !self.scope.is_mcp() && self.store_version() < COUNTED_VERSION_MAX
    }

    /// Returns a copy of these limits with a version that marks them as modified by a schedule. `change`, the sequence
    /// number of the scheduled change, goes in the version's upper bits, and the key store's version stays in the lower
    /// bits.
    pub(crate) fn with_schedule_version(self, change: u64) -> Self {
        Self { version: self.store_version() | change << STORE_BITS, ..self }
    }
}

pub(crate) fn sort_key(version: u64) -> (u64, u64) {
    (version & ((1 << STORE_BITS) - 1), version >> STORE_BITS)
}

#[cfg(test)]
mod tests {
    use super::super::{Quotas, Scope};
    use super::*;

    #[test]
    fn a_store_update_is_newer_than_scheduled_changes_to_the_previous_version() {
        let scope = Scope { kind: ScopeKind::Key, id: [1; 16] };
        let quotas = Quotas::default();
        let of = |version| TenantLimits { quotas, ..TenantLimits::unlimited(scope, version) };
        let by_age = [
            of(1),
            of(1).with_schedule_version(7),
            of(1).with_schedule_version(8),
            of(2),
            of(2).with_schedule_version(3),
            of(3),
        ];
        for (at, limits) in by_age.iter().enumerate() {
            for (other_at, other) in by_age.iter().enumerate() {
                assert_eq!(limits.is_newer_than(other.version), at > other_at, "{at} {other_at}");
            }
        }
        assert_eq!(by_age[4].store_version(), 2);
    }
}
