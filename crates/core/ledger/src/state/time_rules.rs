//! Schedules (time rules), the set of active schedules, and their effect on pools and tenants.
//!
//! One operation applies all changes of a schedule transition, so they take effect at the same log entry. The ledger
//! does not evaluate times itself. Nodes report which schedules are active according to their wall clocks, and a
//! majority decides (rule p).
//!
//! A schedule changes a pool's limits directly in the pool's row, and the base limits are saved here so that they can
//! be restored. A tenant's limits arrive with each request, from copies that might be outdated. The tenant's base
//! limits are therefore stored here, and the scheduled limits derived from them override the copy that a node sends.

use super::{State, storage_format};
use crate::entry::Outcome;
use crate::model::{
    NodeId, Scope, TenantLimits, TimeRule, TimeRuleChange, TimedKind, TimedSubject, TimedValue, VotePeriod,
};
use crate::rules::Rules;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of schedules.
pub const TIME_RULES_MAX: usize = 100;

/// Identifies a setting that a schedule can override, as `(pool, tenant or tier, type of setting)`.
type SettingKey = (TimedSubject, TimedKind);

/// The schedules (rules that change settings by time of day), which of them are active, and the base values that they
/// override.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeRules {
    /// A counter that increases whenever the schedules or their effects change, so that nodes know to read them again.
    version: u64,
    /// The schedules (time rules), sorted by name. If several active schedules override the same setting, the last one
    /// in this order wins.
    rules: Vec<TimeRule>,
    in_force: BTreeSet<Arc<str>>,
    /// The votes for changing the set of active schedules. Maps each node that disagrees with the cluster's current set
    /// (`in_force`) to the names of the schedules that are active according to its own wall clock.
    shown: BTreeMap<NodeId, BTreeSet<Arc<str>>>,
    /// The original value of each pool setting that a schedule currently overrides, kept so that it can be restored
    /// when the schedule ends.
    own: BTreeMap<SettingKey, TimedValue>,
    /// The scheduled settings that an operator has overridden manually. The value is `true` if the override is
    /// permanent, and `false` if it ends the next time a schedule changes the setting.
    by_hand: BTreeMap<SettingKey, bool>,
    tenants: BTreeMap<Scope, ScheduledTenant>,
    /// The end of the period to which each vote in `shown` applies. Only votes for the same period count together.
    #[serde(serialize_with = "storage_format::write::<4, _, _>", deserialize_with = "storage_format::read::<4, _, _>")]
    vote_ends_us: BTreeMap<NodeId, u64>,
    /// The version at which the schedules or the active set last changed. A vote that is based on an earlier version
    /// was delayed, and is ignored. Other changes also increase `version`, but do not invalidate votes.
    #[serde(serialize_with = "storage_format::write::<4, _, _>", deserialize_with = "storage_format::read::<4, _, _>")]
    voting_since: u64,
}

/// The base limits and effective limits of a tenant whose limits are changed by at least one schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ScheduledTenant {
    /// The base limits from the key store.
    own: TenantLimits,
    /// The limits with the active schedules applied.
    limits: TenantLimits,
}

impl TimeRules {
    /// Returns a counter that changes whenever the schedules or their effects change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the schedules (time rules), sorted by name. If several active schedules override the same setting, the
    /// last one in this order wins.
    pub fn rules(&self) -> &[TimeRule] {
        &self.rules
    }

    /// Returns the names of the active schedules.
    pub fn active(&self) -> &BTreeSet<Arc<str>> {
        &self.in_force
    }

    /// Returns whether the ledger already records that `node` considers `rules` active in the period that ends at
    /// `end_us`. A node without a stored vote agrees with the active set.
    fn has_vote(&self, node: NodeId, rules: &BTreeSet<Arc<str>>, end_us: Option<u64>) -> bool {
        match self.shown.get(&node) {
            Some(stored) => stored == rules && self.vote_ends_us.get(&node).copied() == end_us,
            None => self.in_force == *rules,
        }
    }

    /// Returns the value that an active schedule gives to the setting `kind` of `wanted`, with the name of that
    /// schedule. Returns `None` if no active schedule overrides the setting.
    pub fn scheduled_value(&self, wanted: &TimedSubject, kind: TimedKind) -> Option<(TimedValue, &Arc<str>)> {
        let active = self.rules.iter().rev().filter(|rule| self.in_force.contains(&rule.name));
        let mut set = active.flat_map(|rule| rule.sets.iter().map(move |(subject, value)| (subject, value, rule)));
        let (_, value, rule) = set.find(|(subject, value, _)| *subject == wanted && value.kind() == kind)?;
        Some((*value, &rule.name))
    }

    /// Returns `None` if an operator has not overridden the setting, `Some(true)` if the override is permanent, and
    /// `Some(false)` if it ends at the next schedule transition. Schedules do not change an overridden setting.
    pub fn manual_override(&self, subject: &TimedSubject, kind: TimedKind) -> Option<bool> {
        self.by_hand.get(&(subject.clone(), kind)).copied()
    }

    /// Returns the value that a pool's setting will return to when its schedule ends, or `None` if no active schedule
    /// overrides the setting.
    pub fn base_value(&self, subject: &TimedSubject, kind: TimedKind) -> Option<TimedValue> {
        self.own.get(&(subject.clone(), kind)).copied()
    }

    /// Returns all values that the active schedules set.
    fn scheduled_values(&self) -> BTreeMap<SettingKey, TimedValue> {
        let active = self.rules.iter().filter(|rule| self.in_force.contains(&rule.name));
        active.flat_map(|rule| &rule.sets).map(|(subject, value)| ((subject.clone(), value.kind()), *value)).collect()
    }

    fn has_setting(&self, key: &SettingKey) -> bool {
        self.rules.iter().flat_map(|rule| &rule.sets).any(|(subject, value)| *subject == key.0 && value.kind() == key.1)
    }

    fn set(&mut self, rule: &TimeRule, base_version: u64, limits: &[TenantLimits], has_periods: bool) -> Outcome {
        let index = self.rules.binary_search_by(|known| known.name.cmp(&rule.name));
        if base_version != self.version || (index.is_err() && self.rules.len() >= TIME_RULES_MAX) {
            return Outcome::Nothing;
        }
        match index {
            // If the schedule's hours have changed, the nodes will soon report that from their clocks.
            Ok(index) => self.rules[index] = rule.clone(),
            Err(index) => self.rules.insert(index, rule.clone()),
        }
        for limits in limits {
            let tenant = self.tenants.entry(limits.scope).or_insert(ScheduledTenant { own: *limits, limits: *limits });
            if limits.store_version() > tenant.own.version {
                tenant.own = *limits;
            }
        }
        self.mark_changed(has_periods)
    }

    fn remove(&mut self, name: &str, has_periods: bool) -> Outcome {
        let before = self.rules.len();
        self.rules.retain(|rule| &*rule.name != name);
        self.in_force.remove(name);
        if self.rules.len() == before { Outcome::Nothing } else { self.mark_changed(has_periods) }
    }

    fn mark_changed(&mut self, has_periods: bool) -> Outcome {
        self.reset_votes(has_periods);
        let overrides = std::mem::take(&mut self.by_hand);
        self.by_hand = overrides.into_iter().filter(|(key, _)| self.has_setting(key)).collect();
        Outcome::Done
    }

    /// Records that the schedules named in `rules` are active according to `node`'s wall clock. That set takes effect
    /// once a majority of `voters` report it for the same period, so that one wrong clock cannot activate a schedule.
    fn record_vote(
        &mut self,
        node: NodeId,
        voters: &[NodeId],
        rules: &[Arc<str>],
        period: Option<VotePeriod>,
        switches: Rules,
    ) -> Outcome {
        let is_known = |name: &&Arc<str>| self.rules.iter().any(|rule| rule.name == **name);
        let reported: BTreeSet<Arc<str>> = rules.iter().filter(is_known).cloned().collect();
        let end_us = period.map(|period| period.end_us);
        let is_outdated = period.is_some_and(|period| period.version < self.voting_since);
        if !voters.contains(&node) || is_outdated || self.has_vote(node, &reported, end_us) {
            return Outcome::Nothing;
        }
        let is_kept = |other: &NodeId| *other != node && voters.contains(other);
        self.shown.retain(|other, _| is_kept(other));
        self.vote_ends_us.retain(|other, _| is_kept(other));
        if reported == self.in_force {
            return Outcome::Done;
        }
        self.shown.insert(node, reported.clone());
        self.vote_ends_us.extend(end_us.map(|end_us| (node, end_us)));
        let agreeing = self.shown.keys().filter(|other| self.has_vote(**other, &reported, end_us)).count();
        if agreeing > voters.len() / 2 || !switches.schedules_need_clock_majority {
            self.in_force = reported;
            self.reset_votes(period.is_some());
        }
        Outcome::Done
    }

    /// Discards all votes and increases the version, because the schedules or the active set have changed.
    fn reset_votes(&mut self, has_periods: bool) {
        self.shown.clear();
        self.vote_ends_us.clear();
        self.version += 1;
        if has_periods {
            self.voting_since = self.version;
        }
    }

    fn set_override(&mut self, subject: &TimedSubject, kinds: &[TimedKind], keep: bool) -> Outcome {
        let values = self.scheduled_values();
        for kind in kinds {
            let key = (subject.clone(), *kind);
            // An override is needed only if an active schedule sets the value, or if the override is persistent and any
            // schedule sets the value.
            let is_ruled = if keep { self.has_setting(&key) } else { values.contains_key(&key) };
            if is_ruled {
                self.by_hand.insert(key, keep);
            } else {
                self.by_hand.remove(&key);
            }
        }
        self.version += 1;
        Outcome::Done
    }

    /// Returns whether any schedule changes the limits of the tenant `scope`. If not, the limits that nodes send with
    /// requests apply unchanged.
    pub(super) fn has_tenant(&self, scope: Scope) -> bool {
        self.tenants.contains_key(&scope)
    }

    /// Returns a tenant's effective limits, which are the newest known limits with the active schedules applied. Stores
    /// `limits` as the base limits if they are newer.
    pub(super) fn resolve_limits(&mut self, limits: &TenantLimits) -> TenantLimits {
        if self.tenants.get(&limits.scope).is_some_and(|tenant| limits.store_version() > tenant.own.version) {
            self.set_base_limits(limits);
        }
        self.peek_limits(limits)
    }

    /// Returns a tenant's limits with the active schedules applied, or the given `limits` if no schedule refers to the
    /// tenant. Unlike `resolve_limits`, this does not store `limits` as the new base limits.
    pub(super) fn peek_limits(&self, limits: &TenantLimits) -> TenantLimits {
        let ruled = self.effective_limits(limits.scope);
        ruled.map_or(*limits, |ruled| TenantLimits { clock: ruled.latest_clock(limits), ..ruled })
    }

    /// Returns a tenant's limits with the active schedules applied, or `None` if no schedule refers to the tenant.
    pub fn effective_limits(&self, scope: Scope) -> Option<TenantLimits> {
        self.tenants.get(&scope).map(|tenant| tenant.limits)
    }

    /// Returns the effective limits of every tenant that a schedule refers to.
    pub(super) fn tenant_limits(&self) -> impl Iterator<Item = &TenantLimits> {
        self.tenants.values().map(|tenant| &tenant.limits)
    }

    /// Stores `limits` from the key store as a tenant's base limits, and applies the active schedules to them to get
    /// the effective limits.
    fn set_base_limits(&mut self, limits: &TenantLimits) {
        self.version += 1;
        let base = TenantLimits { version: limits.store_version(), ..*limits };
        let limits = self.apply_values(base, &self.scheduled_values());
        self.tenants.insert(base.scope, ScheduledTenant { own: base, limits });
    }

    /// Returns a tenant's base limits with the active scheduled `values` applied.
    fn apply_values(&self, base: TenantLimits, values: &BTreeMap<SettingKey, TimedValue>) -> TenantLimits {
        let mut limits = base;
        let subject = TimedSubject::Tenant(base.scope);
        for (key, value) in values.iter().filter(|(key, _)| key.0 == subject && !self.by_hand.contains_key(key)) {
            debug_assert_eq!(key.1, value.kind());
            value.set_in_tenant(&mut limits);
        }
        limits.with_schedule_version(self.version)
    }

    /// Recalculates the limits of every tenant that a schedule refers to, using the active scheduled `values`. Stops
    /// tracking the tenants that no schedule refers to anymore.
    ///
    /// Returns the limits that changed, each paired with a flag that is `true` if a schedule still refers to the
    /// tenant.
    fn update_tenants(&mut self, values: &BTreeMap<SettingKey, TimedValue>) -> Vec<(TenantLimits, bool)> {
        let referenced = self.rules.iter().flat_map(|rule| &rule.sets).filter_map(|(subject, _)| match subject {
            TimedSubject::Tenant(scope) => Some(*scope),
            TimedSubject::Pool(_) | TimedSubject::Tier(_) => None,
        });
        let referenced: BTreeSet<Scope> = referenced.collect();
        for &scope in &referenced {
            let base = TenantLimits::unlimited(scope, 0);
            self.tenants.entry(scope).or_insert(ScheduledTenant { own: base, limits: base });
        }
        let mut changed = Vec::new();
        for (scope, mut tenant) in std::mem::take(&mut self.tenants) {
            let is_referenced = referenced.contains(&scope);
            let limits = self.apply_values(tenant.own, values);
            let is_same = TenantLimits { version: limits.version, ..tenant.limits } == limits;
            if !is_same || tenant.limits.store_version() != tenant.own.version || !is_referenced {
                tenant.limits = limits;
                changed.push((limits, is_referenced));
            }
            if is_referenced {
                self.tenants.insert(scope, tenant);
            }
        }
        changed
    }
}

impl State {
    /// Returns the schedules.
    pub fn time_rules(&self) -> &TimeRules {
        &self.time_rules
    }

    /// Returns the vote with which `node` reports that `rules` are active in `period`. Returns `None` if the ledger
    /// already has that information, or if the node is not one of the `voters`.
    pub fn schedule_vote(
        &self,
        node: NodeId,
        voters: Vec<NodeId>,
        rules: BTreeSet<Arc<str>>,
        period: VotePeriod,
    ) -> Option<TimeRuleChange> {
        let period = self.has_release(4).then_some(period);
        let is_recorded = self.time_rules.has_vote(node, &rules, period.map(|period| period.end_us));
        let is_needed = !is_recorded && voters.contains(&node);
        is_needed.then(|| TimeRuleChange::Show { node, voters, rules: Vec::from_iter(rules), period })
    }

    /// Applies a change to the schedules, and atomically updates all settings that the change affects.
    pub(crate) fn change_time_rules(&mut self, change: &TimeRuleChange) -> Outcome {
        let before = self.time_rules.scheduled_values();
        let switches = self.rules;
        let has_periods = self.has_release(4);
        let rules = &mut self.time_rules;
        let outcome = match change {
            TimeRuleChange::Set { rule, over, limits } => rules.set(rule, *over, limits, has_periods),
            TimeRuleChange::Remove(name) => rules.remove(name, has_periods),
            // The node sent this vote before the upgrade was finalized, and will send it again with its period.
            TimeRuleChange::Show { period: None, .. } if has_periods => Outcome::Nothing,
            TimeRuleChange::Show { node, voters, rules: reported, period } => {
                rules.record_vote(*node, voters, reported, period.filter(|_| has_periods), switches)
            }
            TimeRuleChange::Hold { of: pool_subject, kinds, keep, limits } => {
                limits.iter().for_each(|limits| _ = rules.resolve_limits(limits));
                rules.set_override(pool_subject, kinds, *keep)
            }
            TimeRuleChange::SetBase { pool, limits } => {
                let pool_subject = TimedSubject::Pool(pool.clone());
                for ((_, kind), base) in rules.own.iter_mut().filter(|((subject, _), _)| *subject == pool_subject) {
                    *base = kind.pool_value(limits).unwrap_or(*base);
                }
                Outcome::Done
            }
        };
        if outcome == Outcome::Done {
            self.apply_time_rules(&before);
        }
        outcome
    }

    /// Updates the limits of pools and tenants after a schedule change. `before` contains the scheduled values from
    /// before the change, and only the settings that differ are updated.
    fn apply_time_rules(&mut self, before: &BTreeMap<SettingKey, TimedValue>) {
        let values = self.time_rules.scheduled_values();
        let keys: BTreeSet<&SettingKey> = before.keys().chain(values.keys()).collect();
        let changed_keys = keys.into_iter().filter(|key| before.get(key) != values.get(key));
        let mut of_pools: BTreeMap<Arc<str>, Vec<TimedKind>> = BTreeMap::new();
        for key in changed_keys {
            // A manual override ends at this transition, unless it is persistent.
            if self.time_rules.by_hand.get(key) == Some(&false) {
                self.time_rules.by_hand.remove(key);
            }
            if let TimedSubject::Pool(name) = &key.0 {
                of_pools.entry(name.clone()).or_default().push(key.1);
            }
        }
        for (name, kinds) in of_pools {
            self.set_scheduled_limits(&name, &kinds, &values);
        }

        let tenants = self.time_rules.update_tenants(&values);
        self.limits_version += u64::from(!tenants.is_empty());
        for (limits, is_referenced) in tenants {
            if is_referenced && !self.tenants.contains_key(&limits.scope) {
                continue;
            }
            let day = self.windows.day;
            let tenant = self.current_tenant_mut(&limits);
            if !is_referenced {
                // Keep the row, because nodes might send the scheduled limits for a while longer.
                tenant.set_on = Some(day);
            }
        }
    }

    /// Applies the active schedules to a newly created pool.
    pub(super) fn apply_rules_to_pool(&mut self, name: &Arc<str>) {
        let subject = TimedSubject::Pool(name.clone());
        self.time_rules.own.retain(|key, _| key.0 != subject);
        let values = self.time_rules.scheduled_values();
        let kinds: Vec<TimedKind> = values.keys().filter(|key| key.0 == subject).map(|key| key.1).collect();
        self.set_scheduled_limits(name, &kinds, &values);
    }

    /// Updates the limits listed in `kinds` for the pool `name`. Each limit is set to its scheduled value in `values`,
    /// or restored to its base value if no active schedule overrides it.
    fn set_scheduled_limits(
        &mut self,
        name: &Arc<str>,
        kinds: &[TimedKind],
        values: &BTreeMap<SettingKey, TimedValue>,
    ) {
        let Some(pool) = self.names.get(name).and_then(|id| self.pools.get(id)) else { return };
        let before = pool.limits;
        let request_us_max = pool.request_us_max;
        let mut limits = before;
        let rules = &mut self.time_rules;
        for kind in kinds {
            let Some(now) = kind.pool_value(&before) else { continue };
            let key = (TimedSubject::Pool(name.clone()), *kind);
            let is_kept = rules.by_hand.contains_key(&key);
            let base = rules.own.remove(&key).filter(|_| !is_kept).unwrap_or(now);
            let by_rule = values.get(&key);
            if by_rule.is_some() {
                rules.own.insert(key, base);
            }
            if !is_kept {
                by_rule.copied().unwrap_or(base).set_in_pool(&mut limits);
            }
        }
        if limits != before {
            self.set_pool(name, limits, request_us_max);
        }
    }
}
