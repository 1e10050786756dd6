//! Limits of a key, a user or a team, as people give them, and what they mean to the ledger.

use super::limit_table::{LIMITS, LimitRow, SOFT_AT, VALUES, row_at};
use super::soft::{SoftQuotas, quota_name};
use super::store::StoreError;
use super::time_zone::ZoneName;
use ledger::model::{BucketLimit, QuotaKind, QuotaLimit, Quotas, Rate, Scope, TenantLimits, TimedKind};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use std::collections::BTreeSet;

/// Highest value of any limit: far above any real one, far below where arithmetic on it could overflow.
pub const LIMIT_MAX: u64 = 1_000_000_000_000_000;

/// Limits; 0 is no limit, a burst of 0 is its default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Requests each second; not together with `rpm`.
    pub rps: u64,
    /// Requests each minute.
    pub rpm: u64,
    /// Requests that may come at once; by default those of one second, at least one.
    pub burst_requests: u64,
    /// Tokens each minute.
    pub tpm: u64,
    /// Tokens that may come at once; by default those of one minute, since a tenant's request never waits and a
    /// smaller bucket would refuse ordinary ones for ever.
    pub burst_tokens: u64,
    /// Requests in flight.
    pub concurrency: u64,
    /// Money for each session, one run of an agent.
    ///
    /// Units: billionths of a US dollar.
    pub session_budget_nano_usd: u64,
    /// Tokens for each session.
    pub session_tokens: u64,
    /// Requests in flight of one session.
    pub session_concurrency: u64,
    /// Sessions that may begin in a day; 0 is the default.
    pub sessions_per_day: u64,
    /// What a request reserves for hosted tools and files by id, in sessions with a budget.
    ///
    /// Units: billionths of a US dollar.
    pub session_reserve_nano_usd: u64,
    /// Tokens of prompts each minute.
    pub input_tpm: u64,
    /// Tokens of answers each minute.
    pub output_tpm: u64,
    /// What each quota allows, by its number.
    pub quotas: [u64; QuotaKind::ALL.len()],
    /// The quotas that only warn: requests beyond them pass.
    pub soft_quotas: SoftQuotas,
    /// Where its days begin; none: where those of all do.
    pub time_zone: ZoneName,
}

/// What is to change of limits; what is absent stays. Giving a rate each second ends one each minute, and the other way round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitsChange {
    /// In the order of [`LIMITS`].
    values: [Option<u64>; LIMITS.len()],
    /// The quotas that only warn, all of them.
    pub soft_quotas: Option<SoftQuotas>,
    /// Where its days begin.
    pub time_zone: Option<ZoneName>,
    /// Also where a profile sets them: for what somebody has on top for a while, which is noted as that.
    pub(super) beyond_profile: bool,
}

impl Limits {
    /// The values as they are stored: each has its place for ever.
    pub(super) fn values(&self) -> [u64; VALUES] {
        std::array::from_fn(|place| row_at(place).map_or(self.soft_quotas.bits(), |row| row.of(self)))
    }

    /// Limits of such values.
    pub(super) fn of_values(values: [u64; VALUES]) -> Self {
        let mut limits = Self { soft_quotas: SoftQuotas::of_bits(values[SOFT_AT]), ..Self::default() };
        for (place, value) in values.into_iter().enumerate() {
            row_at(place).into_iter().for_each(|row| row.set(&mut limits, value));
        }
        limits
    }

    /// What is allowed of a quota; 0 is no quota.
    pub fn quota(&self, kind: QuotaKind) -> u64 {
        self.quotas[usize::from(kind.number())]
    }

    /// These limits with another of a quota.
    #[must_use]
    pub fn with(mut self, kind: QuotaKind, most: u64) -> Self {
        self.quotas[usize::from(kind.number())] = most;
        self
    }

    fn for_ledger(&self) -> Quotas {
        QuotaKind::ALL.into_iter().fold(Quotas::default(), |quotas, kind| {
            let soft = self.soft_quotas.has(kind);
            quotas.with(kind, some(self.quota(kind)).map(|most| QuotaLimit { most, soft }))
        })
    }

    /// What the ledger gets.
    pub fn tenant(&self, scope: Scope, version: u64) -> TenantLimits {
        let requests = match (self.rps, self.rpm) {
            (0, 0) => None,
            (0, rpm) => Some(Rate::per_min(rpm)),
            (rps, _) => Some(Rate::per_sec(rps)),
        };
        TenantLimits {
            scope,
            version,
            requests: requests.map(|rate| bucket(rate, self.burst_requests, rate.burst_of_requests())),
            tokens: some(self.tpm).map(|tpm| bucket(Rate::per_min(tpm), self.burst_tokens, tpm)),
            concurrent: some(self.concurrency),
            quotas: self.for_ledger(),
            input_tokens: some(self.input_tpm).map(|tpm| bucket(Rate::per_min(tpm), 0, tpm)),
            output_tokens: some(self.output_tpm).map(|tpm| bucket(Rate::per_min(tpm), 0, tpm)),
            clock: self.time_zone.clock(base::clock::wall_us()),
        }
    }

    /// Says what is wrong with them.
    ///
    /// # Errors
    /// [`StoreError::Invalid`], naming the first field that is wrong.
    pub fn check(&self) -> Result<(), StoreError> {
        if let Some(row) = LIMITS.iter().find(|row| row.of(self) > LIMIT_MAX) {
            return Err(StoreError::invalid(row.name, format!("must be at most {LIMIT_MAX}")));
        }
        if self.rps > 0 && self.rpm > 0 {
            return Err(StoreError::invalid("rpm", "cannot be set together with rps"));
        }
        if self.burst_requests > 0 && self.rps == 0 && self.rpm == 0 {
            return Err(StoreError::invalid("burst_requests", "needs rps or rpm"));
        }
        if self.burst_tokens > 0 && self.tpm == 0 {
            return Err(StoreError::invalid("burst_tokens", "needs tpm"));
        }
        if let Some(kind) = self.soft_quotas.iter().find(|&kind| self.quota(kind) == 0) {
            return Err(StoreError::invalid("soft_quotas", format!("there is no quota {}", quota_name(kind))));
        }
        Ok(())
    }
}

/// Shape: the names of [`LIMITS`] with their values.
impl Serialize for Limits {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        LIMITS.iter().try_for_each(|row| map.serialize_entry(row.name, &row.of(self)))?;
        map.serialize_entry("soft_quotas", &self.soft_quotas)?;
        if !self.time_zone.is_none() {
            map.serialize_entry("time_zone", &self.time_zone)?;
        }
        map.end()
    }
}

impl LimitsChange {
    /// Sets a limit, by its name in [`LIMITS`].
    pub fn set(&mut self, name: &str, value: Option<u64>) {
        let rows = LIMITS.iter().zip(&mut self.values);
        rows.filter(|(row, _)| row.name == name).for_each(|(_, known)| *known = value);
    }

    /// The limits that it names, with their values.
    pub(super) fn named(&self) -> impl Iterator<Item = (&'static LimitRow, u64)> + '_ {
        LIMITS.iter().zip(self.values).filter_map(|(row, value)| Some((row, value?)))
    }

    /// Returns whether the change sets the limit with this name. A temporary increase does not count.
    pub(super) fn sets(&self, name: &str) -> bool {
        !self.beyond_profile && self.get(name).is_some()
    }

    fn get(&self, name: &str) -> Option<u64> {
        LIMITS.iter().zip(self.values).find(|(row, _)| row.name == name)?.1
    }

    /// The values that it names, as rules by time set them.
    pub fn by_time(&self) -> BTreeSet<TimedKind> {
        let named = LIMITS.iter().zip(self.values).filter(|(_, value)| value.is_some());
        named.filter_map(|(row, _)| row.by_time()).collect()
    }

    /// Whether it names nothing but quotas.
    pub fn is_of_quotas(&self) -> bool {
        LIMITS.iter().zip(self.values).all(|(row, value)| row.quota().is_some() || value.is_none())
    }

    /// The changed limits. A rate that goes takes its burst with it, and a quota that goes its softness.
    pub fn over(&self, now: Limits) -> Limits {
        let mut then = Limits {
            soft_quotas: self.soft_quotas.unwrap_or(now.soft_quotas),
            time_zone: self.time_zone.unwrap_or(now.time_zone),
            ..now
        };
        for (row, value) in LIMITS.iter().zip(self.values) {
            value.into_iter().for_each(|value| row.set(&mut then, value));
        }
        let (rps, rpm) = (self.get("rps"), self.get("rpm"));
        if rps.is_none() && rpm.is_some_and(|rpm| rpm > 0) {
            then.rps = 0;
        }
        if rpm.is_none() && rps.is_some_and(|rps| rps > 0) {
            then.rpm = 0;
        }
        if self.soft_quotas.is_none() {
            then.soft_quotas = SoftQuotas::of(now.soft_quotas.iter().filter(|&kind| then.quota(kind) > 0));
        }
        if then.rps == 0 && then.rpm == 0 && self.get("burst_requests").is_none() {
            then.burst_requests = 0;
        }
        if then.tpm == 0 && self.get("burst_tokens").is_none() {
            then.burst_tokens = 0;
        }
        then
    }
}

fn some(limit: u64) -> Option<u64> {
    (limit > 0).then_some(limit)
}

fn bucket(rate: Rate, burst: u64, default: u64) -> BucketLimit {
    BucketLimit { rate, burst: some(burst).unwrap_or(default).max(1) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::model::{QuotaWindow, ScopeKind};

    fn change(values: &[(&str, u64)]) -> LimitsChange {
        let mut change = LimitsChange::default();
        values.iter().for_each(|&(name, value)| change.set(name, Some(value)));
        change
    }

    const SCOPE: Scope = Scope { kind: ScopeKind::User, id: [1; 16] };

    #[test]
    fn limits_become_buckets_and_what_is_zero_is_unlimited() {
        let none = Limits::default();
        assert!(none.tenant(SCOPE, 1).is_unlimited());
        let ten = Limits { rps: 10, ..none }.with(QuotaWindow::Day.tokens(), 1_000).tenant(SCOPE, 7);
        assert_eq!(ten.requests, Some(BucketLimit { rate: Rate::per_sec(10), burst: 10 }));
        assert_eq!(
            (ten.scope, ten.version, ten.quotas.get(QuotaWindow::Day.tokens()), ten.concurrent),
            (SCOPE, 7, Some(QuotaLimit::hard(1_000)), None)
        );
        let slow = Limits { rpm: 30, tpm: 600, concurrency: 2, ..none }.tenant(SCOPE, 1);
        assert_eq!(slow.requests, Some(BucketLimit { rate: Rate::per_min(30), burst: 5 }));
        assert_eq!(slow.tokens, Some(BucketLimit { rate: Rate::per_min(600), burst: 600 }));
        let own = Limits { rpm: 30, burst_requests: 2, tpm: 600, burst_tokens: 50, ..none }.tenant(SCOPE, 1);
        assert_eq!((own.requests.unwrap().burst, own.tokens.unwrap().burst), (2, 50));
    }

    #[test]
    fn a_change_keeps_what_it_does_not_name_and_one_rate_ends_the_other() {
        let now = Limits { rps: 10, burst_requests: 20, tpm: 600, burst_tokens: 700, ..Limits::default() };
        assert_eq!(LimitsChange::default().over(now), now);
        let per_minute = change(&[("rpm", 60)]).over(now);
        assert_eq!((per_minute.rps, per_minute.rpm, per_minute.burst_requests), (0, 60, 20));
        let none = change(&[("rps", 0), ("tpm", 0)]).over(now);
        assert_eq!(none, Limits::default());
        let soft = SoftQuotas::of([QuotaWindow::Day.tokens()]);
        let warned = LimitsChange { soft_quotas: Some(soft), ..change(&[("tokens_per_day", 5)]) };
        let warned = warned.over(Limits::default());
        assert_eq!(
            warned.tenant(SCOPE, 1).quotas.get(QuotaWindow::Day.tokens()),
            Some(QuotaLimit { most: 5, soft: true })
        );
        let gone = change(&[("tokens_per_day", 0)]).over(warned);
        assert_eq!(gone, Limits::default());
        let nothing = Limits { soft_quotas: soft, ..Limits::default() };
        assert!(matches!(nothing.check(), Err(StoreError::Invalid { field: "soft_quotas", .. })));
    }
}
