//! Rules by time: which there are, which of them are in force, and what they do to pools and tenants.
//!
//! All that an edge changes is changed by one operation, so that it holds from one entry of the log on. The ledger knows no hours: nodes
//! say what their wall clocks show, and a majority of them decides (rule p).
//!
//! A pool's limits are changed in its row, and what it had is kept beside, to go back to. Nodes bring a tenant's limits with each request,
//! from copies that may be old; so the tenant's own limits are kept here, and whatever a node brings is held to what rules make of those.

use super::State;
use crate::entry::Outcome;
use crate::model::{NodeId, Scope, TenantLimits, TimeRule, TimeRuleChange, TimedKind, TimedSubject, TimedValue};
use crate::rules::Rules;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Rules that there may be.
pub const TIME_RULES_MAX: usize = 100;

/// A value that a rule may set.
type Place = (TimedSubject, TimedKind);

/// The rules by time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeRules {
    /// Grows with each change that nodes go by.
    version: u64,
    /// By name: of several in force that set a value, the last one counts.
    rules: Vec<TimeRule>,
    in_force: BTreeSet<Arc<str>>,
    /// What nodes' wall clocks show, where that is not what is in force.
    shown: BTreeMap<NodeId, BTreeSet<Arc<str>>>,
    /// What pools had before rules changed it.
    own: BTreeMap<Place, TimedValue>,
    /// What was set by hand while a rule had set it, and whether it is kept over edges.
    by_hand: BTreeMap<Place, bool>,
    tenants: BTreeMap<Scope, RuledTenant>,
}

/// The limits of a tenant that a rule names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RuledTenant {
    /// As the store of keys has them.
    own: TenantLimits,
    /// As rules make them.
    limits: TenantLimits,
}

impl TimeRules {
    /// Changes whenever the rules, or what they do, change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The rules, by name: of several in force that set a value, the last one counts.
    pub fn rules(&self) -> &[TimeRule] {
        &self.rules
    }

    /// Those in force, by name.
    pub fn in_force(&self) -> &BTreeSet<Arc<str>> {
        &self.in_force
    }

    /// What a node has last said that its wall clock shows.
    pub fn shown_by(&self, node: NodeId) -> &BTreeSet<Arc<str>> {
        self.shown.get(&node).unwrap_or(&self.in_force)
    }

    /// The value that a rule in force sets, and the rule.
    pub fn value(&self, of: &TimedSubject, kind: TimedKind) -> Option<(TimedValue, &Arc<str>)> {
        let in_force = self.rules.iter().rev().filter(|rule| self.in_force.contains(&rule.name));
        let mut set = in_force.flat_map(|rule| rule.sets.iter().map(move |(subject, value)| (subject, value, rule)));
        let (_, value, rule) = set.find(|(subject, value, _)| *subject == of && value.kind() == kind)?;
        Some((*value, &rule.name))
    }

    /// Whether a value was set by hand, so that rules leave it: none if not, else whether it is kept over edges.
    pub fn by_hand(&self, of: &TimedSubject, kind: TimedKind) -> Option<bool> {
        self.by_hand.get(&(of.clone(), kind)).copied()
    }

    /// What a pool has where no rule says otherwise, if a rule does.
    pub fn own(&self, of: &TimedSubject, kind: TimedKind) -> Option<TimedValue> {
        self.own.get(&(of.clone(), kind)).copied()
    }

    /// All that the rules in force set.
    fn values(&self) -> BTreeMap<Place, TimedValue> {
        let in_force = self.rules.iter().filter(|rule| self.in_force.contains(&rule.name));
        in_force.flat_map(|rule| &rule.sets).map(|(of, value)| ((of.clone(), value.kind()), *value)).collect()
    }

    fn names(&self, place: &Place) -> bool {
        self.rules.iter().flat_map(|rule| &rule.sets).any(|(of, value)| *of == place.0 && value.kind() == place.1)
    }

    fn set(&mut self, rule: &TimeRule, over: u64, limits: &[TenantLimits]) -> Outcome {
        let place = self.rules.binary_search_by(|known| known.name.cmp(&rule.name));
        if over != self.version || (place.is_err() && self.rules.len() >= TIME_RULES_MAX) {
            return Outcome::Nothing;
        }
        match place {
            // If its hours are others now, the clocks soon show that.
            Ok(place) => self.rules[place] = rule.clone(),
            Err(place) => self.rules.insert(place, rule.clone()),
        }
        for limits in limits {
            let tenant = self.tenants.entry(limits.scope).or_insert(RuledTenant { own: *limits, limits: *limits });
            if limits.store_version() > tenant.own.version {
                tenant.own = *limits;
            }
        }
        self.changed()
    }

    fn remove(&mut self, name: &str) -> Outcome {
        let before = self.rules.len();
        self.rules.retain(|rule| &*rule.name != name);
        self.in_force.remove(name);
        if self.rules.len() == before { Outcome::Nothing } else { self.changed() }
    }

    fn changed(&mut self) -> Outcome {
        // What nodes have said was about other rules.
        self.shown.clear();
        let by_hand = std::mem::take(&mut self.by_hand);
        self.by_hand = by_hand.into_iter().filter(|(place, _)| self.names(place)).collect();
        self.version += 1;
        Outcome::Done
    }

    /// A node's clock shows these rules. They are in force once more than half of the voters say so.
    fn show(&mut self, node: NodeId, voters: &[NodeId], rules: &[Arc<str>], switches: Rules) -> Outcome {
        let is_known = |name: &&Arc<str>| self.rules.iter().any(|rule| rule.name == **name);
        let shown: BTreeSet<Arc<str>> = rules.iter().filter(is_known).cloned().collect();
        if !voters.contains(&node) || *self.shown_by(node) == shown {
            return Outcome::Nothing;
        }
        self.shown.retain(|node, _| voters.contains(node));
        if shown == self.in_force {
            self.shown.remove(&node);
            return Outcome::Done;
        }
        self.shown.insert(node, shown.clone());
        let agreeing = self.shown.values().filter(|other| **other == shown).count();
        if agreeing > voters.len() / 2 || !switches.clocks_agree {
            self.in_force = shown;
            self.shown.clear();
            self.version += 1;
        }
        Outcome::Done
    }

    fn hold(&mut self, of: &TimedSubject, kinds: &[TimedKind], keep: bool) -> Outcome {
        let values = self.values();
        for kind in kinds {
            let place = (of.clone(), *kind);
            // Where no rule sets it there is nothing to hold it against, unless one will.
            let is_ruled = if keep { self.names(&place) } else { values.contains_key(&place) };
            if is_ruled {
                self.by_hand.insert(place, keep);
            } else {
                self.by_hand.remove(&place);
            }
        }
        self.version += 1;
        Outcome::Done
    }

    /// Whether rules know of a tenant; if not, it is bound by the limits that nodes bring.
    pub(super) fn knows(&self, scope: Scope) -> bool {
        self.tenants.contains_key(&scope)
    }

    /// What binds a tenant whose limits a node brings: those that rules make of the newest that are known.
    pub(super) fn binding(&mut self, limits: &TenantLimits) -> TenantLimits {
        if self.tenants.get(&limits.scope).is_some_and(|tenant| limits.store_version() > tenant.own.version) {
            self.learn(limits);
        }
        self.limits_with(limits)
    }

    /// What binds a tenant for whom a node brings limits, as far as they are known.
    pub(super) fn limits_with(&self, limits: &TenantLimits) -> TenantLimits {
        let ruled = self.limits_of(limits.scope);
        ruled.map_or(*limits, |ruled| TenantLimits { clock: ruled.latest_clock(limits), ..ruled })
    }

    /// The limits that bind a tenant, if a rule names it.
    pub fn limits_of(&self, scope: Scope) -> Option<TenantLimits> {
        self.tenants.get(&scope).map(|tenant| tenant.limits)
    }

    /// The store of keys has other limits of a tenant.
    fn learn(&mut self, limits: &TenantLimits) {
        self.version += 1;
        let own = TenantLimits { version: limits.store_version(), ..*limits };
        let limits = self.ruled(own, &self.values());
        self.tenants.insert(own.scope, RuledTenant { own, limits });
    }

    /// What the values that are in force make of a tenant's own limits.
    fn ruled(&self, own: TenantLimits, values: &BTreeMap<Place, TimedValue>) -> TenantLimits {
        let mut limits = own;
        let of = TimedSubject::Tenant(own.scope);
        for (place, value) in values.iter().filter(|(place, _)| place.0 == of && !self.by_hand.contains_key(place)) {
            debug_assert_eq!(place.1, value.kind());
            value.set_in_tenant(&mut limits);
        }
        limits.of_change(self.version)
    }

    /// Brings the limits of all tenants that rules name to what is in force, and forgets the others. Gives those that changed, and whether
    /// each is still named.
    fn bind_tenants(&mut self, values: &BTreeMap<Place, TimedValue>) -> Vec<(TenantLimits, bool)> {
        let named = self.rules.iter().flat_map(|rule| &rule.sets).filter_map(|(of, _)| match of {
            TimedSubject::Tenant(scope) => Some(*scope),
            TimedSubject::Pool(_) | TimedSubject::Tier(_) => None,
        });
        let named: BTreeSet<Scope> = named.collect();
        for &scope in &named {
            let own = TenantLimits::unlimited(scope, 0);
            self.tenants.entry(scope).or_insert(RuledTenant { own, limits: own });
        }
        let mut changed = Vec::new();
        for (scope, mut tenant) in std::mem::take(&mut self.tenants) {
            let is_named = named.contains(&scope);
            let limits = self.ruled(tenant.own, values);
            let is_same = TenantLimits { version: limits.version, ..tenant.limits } == limits;
            if !is_same || tenant.limits.store_version() != tenant.own.version || !is_named {
                tenant.limits = limits;
                changed.push((limits, is_named));
            }
            if is_named {
                self.tenants.insert(scope, tenant);
            }
        }
        changed
    }
}

impl State {
    /// The rules by time.
    pub fn time_rules(&self) -> &TimeRules {
        &self.time_rules
    }

    /// Changes the rules by time, and with them at once all that they set.
    pub(crate) fn change_time_rules(&mut self, change: &TimeRuleChange) -> Outcome {
        let before = self.time_rules.values();
        let switches = self.rules;
        let rules = &mut self.time_rules;
        let outcome = match change {
            TimeRuleChange::Set { rule, over, limits } => rules.set(rule, *over, limits),
            TimeRuleChange::Remove(name) => rules.remove(name),
            TimeRuleChange::Show { node, voters, rules: shown } => rules.show(*node, voters, shown, switches),
            TimeRuleChange::Hold { of, kinds, keep, limits } => {
                limits.iter().for_each(|limits| _ = rules.binding(limits));
                rules.hold(of, kinds, *keep)
            }
            TimeRuleChange::SetBase { pool, limits } => {
                let of = TimedSubject::Pool(pool.clone());
                for ((_, kind), own) in rules.own.iter_mut().filter(|((subject, _), _)| *subject == of) {
                    *own = kind.of_pool(limits).unwrap_or(*own);
                }
                Outcome::Done
            }
        };
        if outcome == Outcome::Done {
            self.follow_time_rules(&before);
        }
        outcome
    }

    /// Has pools and tenants follow what the rules set, where that is not what they set `before`.
    fn follow_time_rules(&mut self, before: &BTreeMap<Place, TimedValue>) {
        let values = self.time_rules.values();
        let places: BTreeSet<&Place> = before.keys().chain(values.keys()).collect();
        let edges = places.into_iter().filter(|place| before.get(place) != values.get(place));
        let mut of_pools: BTreeMap<Arc<str>, Vec<TimedKind>> = BTreeMap::new();
        for place in edges {
            // What was set by hand held until here, unless it is kept.
            if self.time_rules.by_hand.get(place) == Some(&false) {
                self.time_rules.by_hand.remove(place);
            }
            if let TimedSubject::Pool(name) = &place.0 {
                of_pools.entry(name.clone()).or_default().push(place.1);
            }
        }
        for (name, kinds) in of_pools {
            self.set_pool_by_time(&name, &kinds, &values);
        }

        let tenants = self.time_rules.bind_tenants(&values);
        self.limits_version += u64::from(!tenants.is_empty());
        for (limits, is_named) in tenants {
            if is_named && !self.tenants.contains_key(&limits.scope) {
                continue;
            }
            let day = self.windows.day;
            let tenant = self.tenant(&limits);
            if !is_named {
                // Nodes may bring what the rule had made of them for a while.
                tenant.set_on = Some(day);
            }
        }
    }

    /// A pool was made while rules are in force that name it.
    pub(super) fn rule_new_pool(&mut self, name: &Arc<str>) {
        let of = TimedSubject::Pool(name.clone());
        self.time_rules.own.retain(|place, _| place.0 != of);
        let values = self.time_rules.values();
        let kinds: Vec<TimedKind> = values.keys().filter(|place| place.0 == of).map(|place| place.1).collect();
        self.set_pool_by_time(name, &kinds, &values);
    }

    /// Sets limits of a pool to what rules say, or back to what it had before.
    fn set_pool_by_time(&mut self, name: &Arc<str>, kinds: &[TimedKind], values: &BTreeMap<Place, TimedValue>) {
        let Some(pool) = self.names.get(name).and_then(|id| self.pools.get(id)) else { return };
        let (before, request_us_max) = (pool.limits, pool.request_us_max);
        let mut limits = before;
        let rules = &mut self.time_rules;
        for kind in kinds {
            let Some(now) = kind.of_pool(&before) else { continue };
            let place = (TimedSubject::Pool(name.clone()), *kind);
            let is_kept = rules.by_hand.contains_key(&place);
            let own = rules.own.remove(&place).filter(|_| !is_kept).unwrap_or(now);
            let by_rule = values.get(&place);
            if by_rule.is_some() {
                rules.own.insert(place, own);
            }
            if !is_kept {
                by_rule.copied().unwrap_or(own).set_in_pool(&mut limits);
            }
        }
        if limits != before {
            self.set_pool(name, limits, request_us_max);
        }
    }
}
