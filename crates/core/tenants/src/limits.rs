//! The configured limits of a key, user or team, and their conversion to the token buckets and quotas that the ledger
//! enforces.

pub mod limit_table;
pub mod soft_quotas;
pub mod time_zone;

use crate::error::SettingsError;
use ledger::model::{BucketLimit, QuotaKind, QuotaLimit, Quotas, Rate, Scope, TenantLimits, TimedKind};
use limit_table::{LIMITS, LimitRow, SOFT_INDEX, VALUE_COUNT, row_at};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use soft_quotas::{SoftQuotas, quota_name};
use std::collections::BTreeSet;
use time_zone::ZoneName;

/// The maximum value of any limit. It is far above any realistic limit and far below values that could overflow in
/// arithmetic.
pub const LIMIT_MAX: u64 = 1_000_000_000_000_000;

/// The limits of a key, user or team. A limit of 0 means unlimited, and a burst of 0 selects the default burst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// The maximum requests per second. It cannot be combined with `rpm`.
    pub rps: u64,
    /// The maximum requests per minute.
    pub rpm: u64,
    /// The burst capacity of the request rate limit. 0 selects the default, which is one second's worth of requests and
    /// at least one. For per-minute limits, the default is raised to a few requests, because clients often send several
    /// at once.
    pub burst_requests: u64,
    /// The maximum tokens per minute.
    pub tpm: u64,
    /// The burst capacity of the token rate limit. 0 selects the full per-minute limit. The default is this large
    /// because requests over a tenant's limit are rejected instead of queued, so a smaller burst would reject ordinary
    /// requests.
    pub burst_tokens: u64,
    /// The maximum number of concurrent requests.
    pub concurrency: u64,
    /// The budget of each session (one run of an agent), in nano-USD.
    pub session_budget_nano_usd: u64,
    /// The token quota of each session.
    pub session_tokens: u64,
    /// The maximum number of concurrent requests in each session.
    pub session_concurrency: u64,
    /// The maximum number of MCP tool calls in each session.
    pub session_tool_calls: u64,
    /// The maximum number of new sessions per day. 0 selects the default.
    pub sessions_per_day: u64,
    /// The amount in nano-USD to reserve from a session's budget for each request whose cost cannot be estimated in
    /// advance, because it uses provider-hosted tools or file IDs.
    pub session_reserve_nano_usd: u64,
    /// The maximum input tokens per minute.
    pub input_tpm: u64,
    /// The maximum output tokens per minute.
    pub output_tpm: u64,
    /// The limit of each quota, indexed by `QuotaKind::number`. 0 means that the quota is not set.
    pub quotas: [u64; QuotaKind::ALL.len()],
    /// The soft quotas, which only cause a warning. Requests that exceed them are still admitted.
    pub soft_quotas: SoftQuotas,
    /// The time zone whose midnight resets the quotas. If it is unset, the gateway-wide time zone applies.
    pub time_zone: ZoneName,
}

/// A partial update of limits. Unspecified limits are unchanged. Setting `rps` clears `rpm`, and vice versa.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitsChange {
    /// The new values, in the order of [`LIMITS`].
    values: [Option<u64>; LIMITS.len()],
    /// The complete new set of soft quotas.
    pub soft_quotas: Option<SoftQuotas>,
    /// The new time zone whose midnight resets the quotas.
    pub time_zone: Option<ZoneName>,
    /// Whether the update may change limits that a limits profile otherwise controls. It is `true` only for temporary
    /// quota increases, which are tracked separately from the regular limits.
    pub beyond_profile: bool,
}

impl Limits {
    /// Returns all limit values as an array, in the order in which they are stored. The index of a limit never changes
    /// between releases.
    pub fn values(&self) -> [u64; VALUE_COUNT] {
        std::array::from_fn(|index| row_at(index).map_or(self.soft_quotas.bits(), |row| row.get(self)))
    }

    /// Builds limits from values in storage order.
    pub fn from_values(values: [u64; VALUE_COUNT]) -> Self {
        let mut limits = Self { soft_quotas: SoftQuotas::from_bits(values[SOFT_INDEX]), ..Self::default() };
        for (index, value) in values.into_iter().enumerate() {
            row_at(index).into_iter().for_each(|row| row.set(&mut limits, value));
        }
        limits
    }

    /// Returns the value of a quota. 0 means that the quota is not set.
    pub fn quota(&self, kind: QuotaKind) -> u64 {
        self.quotas[usize::from(kind.number())]
    }

    /// Returns these limits with one quota replaced.
    #[must_use]
    pub fn with_quota(mut self, kind: QuotaKind, amount: u64) -> Self {
        self.quotas[usize::from(kind.number())] = amount;
        self
    }

    fn ledger_quotas(&self) -> Quotas {
        QuotaKind::ALL.into_iter().fold(Quotas::default(), |quotas, kind| {
            let soft = self.soft_quotas.has(kind);
            quotas.with(kind, nonzero(self.quota(kind)).map(|most| QuotaLimit { most, soft }))
        })
    }

    /// Converts the configured limits to the token buckets and quotas that the ledger enforces for the tenant `scope`.
    /// `version` is the version of the record that the limits come from, and `wall_us` selects the UTC offset of the
    /// time zone.
    pub fn to_tenant_limits(&self, scope: Scope, version: u64, wall_us: u64) -> TenantLimits {
        let requests = match (self.rps, self.rpm) {
            (0, 0) => None,
            (0, rpm) => Some(Rate::per_min(rpm)),
            (rps, _) => Some(Rate::per_sec(rps)),
        };
        TenantLimits {
            scope,
            version,
            requests: requests.map(|rate| bucket(rate, self.burst_requests, rate.default_request_burst())),
            tokens: nonzero(self.tpm).map(|tpm| bucket(Rate::per_min(tpm), self.burst_tokens, tpm)),
            concurrent: nonzero(self.concurrency),
            quotas: self.ledger_quotas(),
            input_tokens: nonzero(self.input_tpm).map(|tpm| bucket(Rate::per_min(tpm), 0, tpm)),
            output_tokens: nonzero(self.output_tpm).map(|tpm| bucket(Rate::per_min(tpm), 0, tpm)),
            clock: self.time_zone.local_clock(wall_us),
            threshold_percent: None,
        }
    }

    /// Returns these limits with the values that a schedule has overridden in `effective`. An overridden rate limit
    /// includes its burst.
    #[must_use]
    pub fn with_scheduled(mut self, effective: &TenantLimits) -> Self {
        let stored = self.to_tenant_limits(effective.scope, effective.version, 0);
        let units = |limit: Option<BucketLimit>| limit.map_or(0, |limit| limit.rate.units);
        let burst = |limit: Option<BucketLimit>| limit.map_or(0, |limit| limit.burst);
        if effective.requests != stored.requests {
            let per_second = effective.requests.filter(|limit| limit.rate == Rate::per_sec(limit.rate.units));
            self.rps = units(per_second);
            self.rpm = units(effective.requests.filter(|_| per_second.is_none()));
            self.burst_requests = burst(effective.requests);
        }
        if effective.tokens != stored.tokens {
            self.tpm = units(effective.tokens);
            self.burst_tokens = burst(effective.tokens);
        }
        self.input_tpm = units(effective.input_tokens);
        self.output_tpm = units(effective.output_tokens);
        self.concurrency = effective.concurrent.unwrap_or(0);
        let amount = |kind: QuotaKind| effective.quotas.get(kind).map_or(0, |quota| quota.most);
        QuotaKind::ALL.into_iter().fold(self, |limits, kind| limits.with_quota(kind, amount(kind)))
    }

    /// Validates the limits.
    pub fn check(&self) -> Result<(), SettingsError> {
        if let Some(row) = LIMITS.iter().find(|row| row.get(self) > LIMIT_MAX) {
            return Err(SettingsError::invalid(
                row.name,
                format!("The limit `{}` must be at most {LIMIT_MAX}.", row.name),
            ));
        }
        if self.rps > 0 && self.rpm > 0 {
            return Err(SettingsError::invalid(
                "rpm",
                "The limits `rpm` and `rps` cannot both be set. Use one of them.",
            ));
        }
        if self.burst_requests > 0 && self.rps == 0 && self.rpm == 0 {
            return Err(SettingsError::invalid(
                "burst_requests",
                "The limit `burst_requests` requires a request rate limit. Set `rps` or `rpm` as well.",
            ));
        }
        if self.burst_tokens > 0 && self.tpm == 0 {
            return Err(SettingsError::invalid(
                "burst_tokens",
                "The limit `burst_tokens` requires a token rate limit. Set `tpm` as well.",
            ));
        }
        if let Some(kind) = self.soft_quotas.iter().find(|&kind| self.quota(kind) == 0) {
            return Err(SettingsError::invalid(
                "soft_quotas",
                format!(
                    "The quota `{}` cannot be made soft (warn only) because it is not set. Set the quota first.",
                    quota_name(kind)
                ),
            ));
        }
        Ok(())
    }
}

/// Serializes the limits as a map from the names in [`LIMITS`] to their values.
impl Serialize for Limits {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        LIMITS.iter().try_for_each(|row| map.serialize_entry(row.name, &row.get(self)))?;
        map.serialize_entry("soft_quotas", &self.soft_quotas)?;
        if !self.time_zone.is_none() {
            map.serialize_entry("time_zone", &self.time_zone)?;
        }
        map.end()
    }
}

impl LimitsChange {
    /// Sets the limit that has this name in [`LIMITS`].
    pub fn set(&mut self, name: &str, value: Option<u64>) {
        let rows = LIMITS.iter().zip(&mut self.values);
        rows.filter(|(row, _)| row.name == name).for_each(|(_, known)| *known = value);
    }

    /// Returns the limits that the update specifies, with their values.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&'static LimitRow, u64)> + '_ {
        LIMITS.iter().zip(self.values).filter_map(|(row, value)| Some((row, value?)))
    }

    /// Returns whether this update explicitly sets the limit called `name`. Always returns `false` if the update is a
    /// temporary quota increase, which does not count as setting a limit.
    pub fn sets(&self, name: &str) -> bool {
        !self.beyond_profile && self.get(name).is_some()
    }

    fn get(&self, name: &str) -> Option<u64> {
        LIMITS.iter().zip(self.values).find(|(row, _)| row.name == name)?.1
    }

    /// Returns the categories of limits that this update changes, in the form that schedules (time-of-day rules) use to
    /// override them. Session limits are omitted, because schedules cannot override them.
    pub fn timed_kinds(&self) -> BTreeSet<TimedKind> {
        let specified = LIMITS.iter().zip(self.values).filter(|(_, value)| value.is_some());
        specified.filter_map(|(row, _)| row.timed_kind()).collect()
    }

    /// Returns whether all limits in this update are quotas.
    pub fn has_only_quotas(&self) -> bool {
        LIMITS.iter().zip(self.values).all(|(row, value)| row.quota().is_some() || value.is_none())
    }

    /// Applies the update and returns the new limits. Removing a rate limit also removes its burst, and removing a
    /// quota also removes its soft flag.
    pub fn apply_to(&self, current: Limits) -> Limits {
        let mut updated = Limits {
            soft_quotas: self.soft_quotas.unwrap_or(current.soft_quotas),
            time_zone: self.time_zone.unwrap_or(current.time_zone),
            ..current
        };
        for (row, value) in LIMITS.iter().zip(self.values) {
            value.into_iter().for_each(|value| row.set(&mut updated, value));
        }
        let rps = self.get("rps");
        let rpm = self.get("rpm");
        if rps.is_none() && rpm.is_some_and(|rpm| rpm > 0) {
            updated.rps = 0;
        }
        if rpm.is_none() && rps.is_some_and(|rps| rps > 0) {
            updated.rpm = 0;
        }
        if self.soft_quotas.is_none() {
            updated.soft_quotas =
                SoftQuotas::from_kinds(current.soft_quotas.iter().filter(|&kind| updated.quota(kind) > 0));
        }
        if updated.rps == 0 && updated.rpm == 0 && self.get("burst_requests").is_none() {
            updated.burst_requests = 0;
        }
        if updated.tpm == 0 && self.get("burst_tokens").is_none() {
            updated.burst_tokens = 0;
        }
        updated
    }
}

fn nonzero(limit: u64) -> Option<u64> {
    (limit > 0).then_some(limit)
}

fn bucket(rate: Rate, burst: u64, default: u64) -> BucketLimit {
    BucketLimit { rate, burst: nonzero(burst).unwrap_or(default).max(1) }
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
    fn limits_become_buckets_and_zero_is_unlimited() {
        let none = Limits::default();
        assert!(none.to_tenant_limits(SCOPE, 1, 0).is_unlimited());
        let ten = Limits { rps: 10, ..none }.with_quota(QuotaWindow::Day.tokens(), 1_000).to_tenant_limits(SCOPE, 7, 0);
        assert_eq!(ten.requests, Some(BucketLimit { rate: Rate::per_sec(10), burst: 10 }));
        assert_eq!(
            (ten.scope, ten.version, ten.quotas.get(QuotaWindow::Day.tokens()), ten.concurrent),
            (SCOPE, 7, Some(QuotaLimit::hard(1_000)), None)
        );
        let slow = Limits { rpm: 30, tpm: 600, concurrency: 2, ..none }.to_tenant_limits(SCOPE, 1, 0);
        assert_eq!(slow.requests, Some(BucketLimit { rate: Rate::per_min(30), burst: 5 }));
        assert_eq!(slow.tokens, Some(BucketLimit { rate: Rate::per_min(600), burst: 600 }));
        let own =
            Limits { rpm: 30, burst_requests: 2, tpm: 600, burst_tokens: 50, ..none }.to_tenant_limits(SCOPE, 1, 0);
        assert_eq!((own.requests.unwrap().burst, own.tokens.unwrap().burst), (2, 50));
    }

    #[test]
    fn scheduled_values_replace_only_the_limits_that_they_override() {
        let stored = Limits { rps: 10, tpm: 600, input_tpm: 7, concurrency: 4, session_tokens: 9, ..Limits::default() }
            .with_quota(QuotaWindow::Day.tokens(), 1_000);
        let effective = stored.to_tenant_limits(SCOPE, 1, 0);
        assert_eq!(stored.with_scheduled(&effective), stored);
        let requests = Some(BucketLimit { rate: Rate::per_min(30), burst: 5 });
        let quotas = effective.quotas.with(QuotaWindow::Day.tokens(), Some(QuotaLimit::hard(50)));
        let scheduled = stored.with_scheduled(&TenantLimits { requests, concurrent: None, quotas, ..effective });
        let expected = Limits { rps: 0, rpm: 30, burst_requests: 5, concurrency: 0, ..stored };
        assert_eq!(scheduled, expected.with_quota(QuotaWindow::Day.tokens(), 50));
    }

    #[test]
    fn a_change_keeps_omitted_limits_and_one_rate_unit_replaces_the_other() {
        let now = Limits { rps: 10, burst_requests: 20, tpm: 600, burst_tokens: 700, ..Limits::default() };
        assert_eq!(LimitsChange::default().apply_to(now), now);
        let per_minute = change(&[("rpm", 60)]).apply_to(now);
        assert_eq!((per_minute.rps, per_minute.rpm, per_minute.burst_requests), (0, 60, 20));
        let none = change(&[("rps", 0), ("tpm", 0)]).apply_to(now);
        assert_eq!(none, Limits::default());
        let soft = SoftQuotas::from_kinds([QuotaWindow::Day.tokens()]);
        let warned = LimitsChange { soft_quotas: Some(soft), ..change(&[("tokens_per_day", 5)]) };
        let warned = warned.apply_to(Limits::default());
        assert_eq!(
            warned.to_tenant_limits(SCOPE, 1, 0).quotas.get(QuotaWindow::Day.tokens()),
            Some(QuotaLimit { most: 5, soft: true })
        );
        let gone = change(&[("tokens_per_day", 0)]).apply_to(warned);
        assert_eq!(gone, Limits::default());
        let nothing = Limits { soft_quotas: soft, ..Limits::default() };
        assert!(matches!(nothing.check(), Err(SettingsError::Invalid { field: "soft_quotas", .. })));
    }
}
