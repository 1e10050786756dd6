//! The current limits, and the changes that a scenario makes to them.

use crate::limits::quotas::QuotaLedger;
use crate::limits::tenant_cache::Tenant;
use crate::limits::time_rule_views::{base_limits, parse_hours};
use engine::App;
use engine::admission::Options;
use ledger::model::{BucketLimit, PoolLimits, Rate, Scope, TimeRule, TimedKind, TimedSubject};
use replay::{EstimateBias, Setup};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::identity::LimitsChange;

const MINUTE_US: u128 = 60_000_000;

/// A snapshot of the limits currently in effect, taken from the replicated cluster state and the configuration. Replay
/// scenarios are applied on top of it.
pub(crate) struct CurrentLimits {
    /// Maps each pool (a model or one of its targets) to `[configured, reported]`: the limits set on the pool before
    /// any schedule is applied, and the limits that its provider has reported.
    pools: BTreeMap<Arc<str>, [PoolLimits; 2]>,
    /// Maps each model to the names (`model@target`) under which the limits of its individual targets are stored. Only
    /// models with several targets use per-target limits, so a listed name may have no limits.
    targets: BTreeMap<Arc<str>, Vec<Arc<str>>>,
    /// The names of the self-hosted models whose requests are distributed across replicas.
    pub(crate) with_replicas: BTreeSet<Arc<str>>,
    rules: Vec<TimeRule>,
    options: Options,
    /// Whether limit enforcement is enabled in the configuration.
    pub(crate) has_limits: bool,
    pub(crate) has_priorities: bool,
}

/// A hypothetical set of changes to the current limits, whose effect a replay simulates.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scenario {
    pub(crate) pools: BTreeMap<Arc<str>, PoolLimits>,
    /// Scale factors for limits, by model, in percent (200 doubles the limits). A factor also applies to the limits of
    /// the model's targets and provider.
    pub(crate) scale_percents: BTreeMap<Arc<str>, u64>,
    pub(crate) tenants: BTreeMap<Scope, Tenant>,
    pub(crate) profiles: BTreeMap<String, LimitsChange>,
    /// The changed schedules, by name. `None` removes a schedule.
    pub(crate) rules: BTreeMap<Arc<str>, Option<TimeRule>>,
    /// The limits that keep a fixed value in this scenario, even if a schedule would change them. Each entry is the
    /// limit's owner and the type of limit.
    pub(crate) pinned: BTreeSet<(TimedSubject, TimedKind)>,
    /// Whether the replay uses the likely, low or high estimate for values that it cannot know exactly, such as the
    /// response length of a request that was rejected.
    pub(crate) estimate_bias: EstimateBias,
    /// Whether the replay collects statistics for each limit, such as how many requests the limit rejected or delayed.
    pub(crate) records_limit_effects: bool,
}

impl CurrentLimits {
    pub(super) fn capture(app: &App, quotas: &QuotaLedger) -> Self {
        let (pools, rules) = quotas.leader.with_state(|state| (state.pools(state.stamp()), state.time_rules().clone()));
        let pools = pools.into_iter().map(|pool| {
            let base = base_limits(&rules, &pool.name, pool.limits);
            (pool.name, [base, pool.provider.limits])
        });
        let models = app.pools.all();
        let targets = models.iter().map(|pool| {
            let names = pool.targets.iter().map(|target| format!("{}@{}", pool.label, target.name).into());
            (pool.label.clone(), names.collect())
        });
        let mut all = rules.rules().to_vec();
        for rule in &mut all {
            rule.sets.retain(|(subject, value)| rules.manual_override(subject, value.kind()) != Some(true));
        }
        let options = Options::from_config(&app.pools.served_config().served);
        let has_limits = options.enabled;
        let has_priorities = app.settings.priorities.are_enabled();
        let with_replicas =
            models.iter().filter(|pool| pool.replicas.is_some()).map(|pool| pool.label.clone()).collect();
        Self {
            pools: pools.collect(),
            targets: targets.collect(),
            with_replicas,
            rules: all,
            options,
            has_limits,
            has_priorities,
        }
    }

    /// Returns the limits configured on the model or target `label`, with the changes of `scenario` applied. Limits
    /// reported by the provider are not included. Returns `None` if neither the scenario nor the cluster has limits
    /// under that label.
    pub(crate) fn configured_limits(&self, scenario: &Scenario, label: &str) -> Option<PoolLimits> {
        scenario.pools.get(label).copied().or_else(|| self.pools.get(label).map(|[base, _]| *base))
    }

    /// Returns the number of targets of the model `label`, or 1 if the model is unknown.
    pub(crate) fn target_count(&self, label: &str) -> u64 {
        self.targets.get(label).map_or(1, |targets| targets.len() as u64)
    }

    /// Returns whether any target of the model `label` has limits in `scenario`, either configured on the target or
    /// reported by its provider.
    pub(crate) fn has_limited_targets(&self, scenario: &Scenario, label: &str) -> bool {
        self.targets
            .get(label)
            .into_iter()
            .flatten()
            .any(|name| self.active_limits(scenario, name) != PoolLimits::default())
    }

    fn active_limits(&self, scenario: &Scenario, label: &str) -> PoolLimits {
        let providers = self.pools.get(label).map(|[_, providers]| *providers).unwrap_or_default();
        min_limits(self.configured_limits(scenario, label).unwrap_or_default(), providers)
    }

    /// Returns a model's effective limits: its own limits, or the sum of its targets' limits where that is lower.
    pub(super) fn pool_limits(&self, scenario: &Scenario, label: &str) -> PoolLimits {
        if !self.has_limits {
            return PoolLimits::default();
        }
        let targets = self.targets.get(label).into_iter().flatten().map(|name| self.active_limits(scenario, name));
        let limits = min_limits(self.active_limits(scenario, label), targets.reduce(sum_limits).unwrap_or_default());
        scenario.scale_percents.get(label).map_or(limits, |percent| scale_limits(limits, *percent))
    }

    pub(super) fn replay_setup(&self, scenario: &Scenario, step_us: u64) -> Setup {
        let unchanged = self.rules.iter().filter(|rule| !scenario.rules.contains_key(&rule.name));
        let rules = unchanged.chain(scenario.rules.values().flatten()).filter(|_| self.has_limits).filter_map(|rule| {
            let mut rule = rule.clone();
            rule.sets.retain(|(subject, value)| !scenario.pinned.contains(&(subject.clone(), value.kind())));
            parse_hours(&rule.text).map(|hours| (rule, hours))
        });
        let Options { policy, queue_depth, calendar, .. } = &self.options;
        Setup {
            policy_config: policy.clone(),
            queue_depth: *queue_depth,
            rules: rules.collect(),
            calendar: calendar.clone(),
            step_us,
            estimate_bias: scenario.estimate_bias,
        }
    }
}

impl Scenario {
    /// Returns the key, user or team `current` with this scenario's changes to its limits applied.
    pub(crate) fn apply_to_tenant<'a>(&'a self, current: &'a Tenant) -> Cow<'a, Tenant> {
        let tenant = self.tenants.get(&current.scope).unwrap_or(current);
        match tenant.profile.as_ref().and_then(|name| self.profiles.get(name)) {
            Some(change) => Cow::Owned(Tenant { limits: change.apply_to(tenant.limits), ..tenant.clone() }),
            None => Cow::Borrowed(tenant),
        }
    }
}

fn per_min(limit: BucketLimit) -> u64 {
    u64::try_from(u128::from(limit.rate.units) * MINUTE_US / u128::from(limit.rate.per_us.max(1))).unwrap_or(u64::MAX)
}

/// Combines two sets of pool limits by taking the stricter value for each rate limit and for concurrency.
fn min_limits(one: PoolLimits, other: PoolLimits) -> PoolLimits {
    let lower = |at: usize| {
        [one, other].into_iter().filter_map(|limits| limits.rates()[at]).min_by_key(|limit| per_min(*limit))
    };
    let concurrent = one.concurrent.into_iter().chain(other.concurrent).min();
    PoolLimits { concurrent, ..one.with_rates(std::array::from_fn(lower)) }
}

/// Adds two sets of pool limits field by field. A field is unlimited in the result if it is unlimited in either input.
fn sum_limits(one: PoolLimits, other: PoolLimits) -> PoolLimits {
    let both = |at: usize| {
        let one = one.rates()[at]?;
        let other = other.rates()[at]?;
        let rate = Rate::per_min(per_min(one).saturating_add(per_min(other)));
        Some(BucketLimit { rate, burst: one.burst.saturating_add(other.burst) })
    };
    let concurrent = one.concurrent.zip(other.concurrent).map(|(one, other)| one.saturating_add(other));
    PoolLimits { concurrent, ..one.with_rates(std::array::from_fn(both)) }
}

fn scale_limits(limits: PoolLimits, percent: u64) -> PoolLimits {
    let scale = |amount: u64| amount.saturating_mul(percent).saturating_add(50) / 100;
    let bucket =
        |limit: BucketLimit| BucketLimit { rate: Rate::per_min(scale(per_min(limit))), burst: scale(limit.burst) };
    PoolLimits {
        concurrent: limits.concurrent.map(scale),
        ..limits.with_rates(limits.rates().map(|limit| limit.map(bucket)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_limits_are_summed() {
        let pool_limits = |per_sec: u64, concurrent| PoolLimits {
            tokens: (per_sec > 0).then(|| BucketLimit { rate: Rate::per_sec(per_sec), burst: per_sec }),
            concurrent,
            ..PoolLimits::default()
        };
        let shown = |limits: PoolLimits| (limits.tokens.map(|limit| (per_min(limit), limit.burst)), limits.concurrent);
        assert_eq!(shown(sum_limits(pool_limits(10, Some(2)), pool_limits(20, None))), (Some((1_800, 30)), None));
        assert_eq!(
            shown(min_limits(pool_limits(0, Some(8)), sum_limits(pool_limits(10, Some(2)), pool_limits(20, Some(3))))),
            (Some((1_800, 30)), Some(5))
        );
        assert_eq!(shown(scale_limits(pool_limits(10, Some(6)), 133)), (Some((798, 13)), Some(8)));
    }
}
