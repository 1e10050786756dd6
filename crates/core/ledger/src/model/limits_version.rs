//! The version of a tenant's limits, so that an older copy never replaces a newer one.
//!
//! Shape: the lower 40 bits are the version that the store of keys gave; the others, which change by a rule of time these limits are of.
//! The store's version counts first: limits that were changed there are newer than all that rules have made of the ones before.

use super::{LocalClock, TenantLimits};

const STORE_BITS: u32 = 40;

impl TenantLimits {
    /// Whether they take the place of limits of another version.
    pub fn is_newer_than(&self, version: u64) -> bool {
        order(self.version) > order(version)
    }

    /// Whether they say nothing else than limits of the same version, but let more requests go at once: builds from level 6 on do, where nobody
    /// has said how many.
    pub(crate) fn bursts_more_than(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|limits| limits.requests.map_or(0, |limit| limit.burst));
        own > others && Self { requests: other.requests, clock: other.clock, ..*self } == *other
    }

    /// What the clocks of its time zone show, as the newer of two copies has it. They change without another version.
    pub(crate) fn latest_clock(&self, other: &Self) -> Option<LocalClock> {
        let is_of_same = other.store_version() == self.store_version();
        let is_later = is_of_same && other.clock.map(|clock| clock.since) > self.clock.map(|clock| clock.since);
        if is_later || other.is_newer_than(self.version) { other.clock } else { self.clock }
    }

    /// The version that the store of keys gave.
    pub fn store_version(&self) -> u64 {
        order(self.version).0
    }

    /// The same limits, as rules by time have changed them for the `change`th time.
    pub(crate) fn of_change(self, change: u64) -> Self {
        Self { version: self.store_version() | change << STORE_BITS, ..self }
    }
}

fn order(version: u64) -> (u64, u64) {
    (version & ((1 << STORE_BITS) - 1), version >> STORE_BITS)
}

#[cfg(test)]
mod tests {
    use super::super::{Quotas, Scope, ScopeKind};
    use super::*;

    #[test]
    fn what_the_store_changed_is_newer_than_what_rules_made_of_the_version_before() {
        let scope = Scope { kind: ScopeKind::Key, id: [1; 16] };
        let quotas = Quotas::default();
        let of = |version| TenantLimits { quotas, ..TenantLimits::unlimited(scope, version) };
        let by_age = [of(1), of(1).of_change(7), of(1).of_change(8), of(2), of(2).of_change(3), of(3)];
        for (at, limits) in by_age.iter().enumerate() {
            for (other_at, other) in by_age.iter().enumerate() {
                assert_eq!(limits.is_newer_than(other.version), at > other_at, "{at} {other_at}");
            }
        }
        assert_eq!(by_age[4].store_version(), 2);
    }
}
