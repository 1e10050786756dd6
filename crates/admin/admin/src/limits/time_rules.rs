//! Rules by time on this node: what its wall clock shows goes to the ledger, and what the ledger has in force to the node's targets and
//! priorities. Rules of the configuration are put into the ledger where it has none of that name.

use crate::error::{AdminError, may_have};
use crate::time_rule_views::{HeldLimits, TimeRuleEdit, TimeRuleView, hours, view};
use base::clock;
use engine::App;
use ledger::entry::{Op, Outcome};
use ledger::model::{NodeId, Scope, ScopeKind, TenantLimits, TimeRule, TimeRuleChange, TimedSubject, TimedValue};
use ledger::state::{TIME_RULES_MAX, TimeRules as RulesOfLedger};
use raft::group::Role;
use raft::{Leader, Replica, Unproposed};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use store::calendar::hours::Hours;
use store::config::{self, Config};
use store::identity::{Identity, KeyRef, OwnerRef};
use store::time_rules::{Places, Subject, check_name, read};

/// How often the wall clock is looked at while there are rules: it may be set.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How soon it is tried again what came to nothing.
const AGAIN: Duration = Duration::from_millis(200);

/// How often a change is made anew when others change the rules meanwhile.
const CHANGES_MAX: usize = 10;

/// The maximum time that a change waits until the schedule's state is known. This is one decision by the leader, under 400 ms at the largest
/// supported distance (150 ms).
const SHOWN_WITHIN: Duration = Duration::from_secs(1);

/// The rules by time. Clones share them.
#[derive(Clone)]
pub(crate) struct TimeRules(Arc<Shared>);

struct Shared {
    app: Arc<App>,
    leader: Leader,
    node: NodeId,
    identity: Identity,
    /// Where hours are that name no time zone.
    zone: String,
    in_file: BTreeMap<String, config::TimeRule>,
}

impl fmt::Debug for TimeRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TimeRules").finish_non_exhaustive()
    }
}

impl TimeRules {
    /// Follows the clock and the ledger until the node ends.
    pub(crate) fn start(app: Arc<App>, leader: Leader, identity: Identity, config: &Config) -> Self {
        let zone = config.quotas.time_zone.clone();
        let whole = |rule: &config::TimeRule| in_zone(rule.clone(), &zone);
        let in_file = config.time_rules.iter().map(|(name, rule)| (name.clone(), whole(rule))).collect();
        let node = NodeId(leader.group().identity().node_id);
        let rules = Self(Arc::new(Shared { app, leader, node, identity, zone, in_file }));
        let job = jobs::Job::new("scheduled-limits");
        rules.0.app.jobs().supervise(job, rules.clone(), |rules, reporter| Box::pin(rules.follow(reporter)));
        rules
    }

    fn with<T>(&self, read: impl FnOnce(&RulesOfLedger) -> T) -> T {
        self.0.leader.with_state(|state| read(state.time_rules()))
    }

    async fn follow(&self, reporter: &jobs::Reporter) {
        let mut changes = self.0.leader.group().with_machine(Replica::changes);
        let mut missing: Vec<String> = self.0.in_file.keys().cloned().collect();
        // Models that were changed have the weights of their configuration until these are set again.
        let mut models = self.0.app.pools.changes();
        let (mut hours, mut known, mut logged) = (Vec::new(), None, BTreeSet::new());
        loop {
            let version = (changes.borrow_and_update().time_rules, *models.borrow_and_update());
            if known != Some(version) {
                hours = self.take_over();
                known = Some(version);
            }
            let mut wait = self.show(&hours).await;
            if missing.is_empty() {
                reporter.success();
            } else {
                self.seed(&mut missing, &mut logged).await;
                wait = if missing.is_empty() { Duration::ZERO } else { wait.min(LOOK_EVERY) };
            }
            // Without changes to wait for the group has ended, and the node with it.
            let ends = async {
                tokio::select! {
                    changed = changes.changed() => changed.is_err(),
                    _ = models.changed() => false,
                }
            };
            if tokio::time::timeout(wait, ends).await.is_ok_and(|ends| ends) {
                return;
            }
        }
    }

    /// Has targets and priorities follow the ledger, and gives the hours of all rules, by name.
    fn take_over(&self) -> Vec<(Arc<str>, Hours)> {
        self.with(|rules| {
            for pool in self.0.app.pools.all() {
                pool.set_weights(|target| {
                    let of = TimedSubject::Pool(format!("{}@{target}", pool.label).into());
                    match rules.value(&of, ledger::model::TimedKind::Weight) {
                        Some((TimedValue::Weight(weight), _)) => Some(weight),
                        _ => None,
                    }
                });
            }
            self.0.app.timed_priorities.set(rules);
            let hours = rules.rules().iter().filter_map(|rule| Some((rule.name.clone(), hours(&rule.text)?)));
            hours.collect()
        })
    }

    /// Tells the ledger what the wall clock shows, where it does not know. Gives how long nothing else is to be shown.
    async fn show(&self, hours: &[(Arc<str>, Hours)]) -> Duration {
        if hours.is_empty() {
            return Duration::MAX;
        }
        let wall_us = clock::wall_us();
        let shown = hours.iter().filter(|(_, hours)| hours.are_at(wall_us)).map(|(name, _)| name);
        let rules: Vec<Arc<str>> = shown.cloned().collect();
        if !self.with(|known| known.shown_by(self.0.node).iter().eq(&rules)) {
            let members = self.0.leader.group().members().into_iter();
            let voters = members.filter(|member| member.role == Role::Voter).map(|member| NodeId(member.id));
            let voters: Vec<NodeId> = voters.collect();
            if voters.contains(&self.0.node) {
                let change = TimeRuleChange::Show { node: self.0.node, voters, rules };
                let op = Op::TimeRules { change, by: "".into() };
                if self.0.leader.propose(vec![op]).await.is_err() {
                    return AGAIN;
                }
            }
        }
        let edges = hours.iter().filter_map(|(_, hours)| hours.next_edge(wall_us));
        let next = edges.map(|(at, _)| at).min().unwrap_or(u64::MAX);
        Duration::from_micros(next.saturating_sub(clock::wall_us())).min(LOOK_EVERY)
    }

    /// Puts rules of the configuration into the ledger; those that cannot be yet stay `missing`.
    async fn seed(&self, missing: &mut Vec<String>, logged: &mut BTreeSet<String>) {
        if !self.0.leader.with_state(|state| state.has_release(2)) || !self.0.leader.catches_up().await {
            return;
        }
        let mut left = Vec::new();
        for name in missing.drain(..) {
            let Some(rule) = self.0.in_file.get(&name) else { continue };
            let (version, known) = self.with(|rules| (rules.version(), text_of(rules, &name)));
            if let Some(known) = known {
                if *known != *text(rule) {
                    tracing::warn!(
                        rule = name,
                        "the group has another rule by time of this name than the configuration: `gateway time-rule list` shows it"
                    );
                }
                continue;
            }
            match self.put(&name, rule, version, "").await {
                Ok(true) => {}
                Ok(false) => left.push(name),
                Err(error) => {
                    // The configuration was checked, so that it names a key, a user or a team that is still to be made.
                    if matches!(error, AdminError::Invalid { .. }) && logged.insert(name.clone()) {
                        tracing::warn!(rule = name, %error, "a rule by time of the configuration has to wait");
                    }
                    left.push(name);
                }
            }
        }
        *missing = left;
    }

    /// Puts a rule into the ledger; false where others have changed the rules since `version`.
    async fn put(&self, name: &str, rule: &config::TimeRule, version: u64, by: &str) -> Result<bool, AdminError> {
        let (rule, limits) = self.for_ledger(name, rule).await?;
        self.propose(TimeRuleChange::Set { rule, over: version, limits }, by).await
    }

    /// A rule as it would be after a change, which is not made.
    pub(crate) async fn edited(&self, name: &str, edit: TimeRuleEdit) -> Result<TimeRule, AdminError> {
        let now = self.with(|rules| text_of(rules, name)).and_then(|text| serde_json::from_str(&text).ok());
        let rule = in_zone(edit.over(now.unwrap_or_default()), &self.0.zone);
        Ok(self.for_ledger(name, &rule).await?.0)
    }

    /// A rule as the ledger takes it, with the limits of the tenants that it names.
    async fn for_ledger(
        &self,
        name: &str,
        rule: &config::TimeRule,
    ) -> Result<(TimeRule, Vec<TenantLimits>), AdminError> {
        check_name(name).map_err(|problem| AdminError::invalid("rule", problem))?;
        let wrong = |wrong: Vec<(String, String)>| match wrong.into_iter().next() {
            Some((field, problem)) => AdminError::Invalid { field, problem },
            None => AdminError::Internal,
        };
        let settings = read(rule, &self.0.zone, &Places::of(&self.0.app.pools.configured().served)).map_err(wrong)?;
        let (mut sets, mut limits) = (Vec::new(), Vec::new());
        for (at, (of, values)) in (1..).zip(settings) {
            let of = match of {
                Subject::Pool(label) => TimedSubject::Pool(label),
                Subject::Tier(tier) => TimedSubject::Tier(tier.as_str().into()),
                Subject::Tenant(kind, named) => {
                    let scope = self.scope(kind, &named).await.map_err(|error| match error {
                        AdminError::NotFound(what) => {
                            let problem = format!("there is no {what} `{named}`: make it first");
                            AdminError::Invalid { field: format!("set[{at}].of"), problem }
                        }
                        other => other,
                    })?;
                    limits.extend(self.0.identity.limits_of(scope).await?);
                    TimedSubject::Tenant(scope)
                }
            };
            sets.extend(values.into_iter().map(|value| (of.clone(), value)));
        }
        Ok((TimeRule { name: name.into(), text: text(rule).into(), sets }, limits))
    }

    async fn scope(&self, kind: ScopeKind, named: &str) -> Result<Scope, AdminError> {
        let identity = &self.0.identity;
        let id = match kind {
            ScopeKind::User | ScopeKind::Team => identity.owner(kind, &OwnerRef::parse(named)).await?.scope.id,
            ScopeKind::Key | ScopeKind::Session => identity.key(&KeyRef::parse(named)?).await?.caller.key_id,
        };
        Ok(Scope { kind, id })
    }

    /// Proposes a change; false when it changed nothing.
    async fn propose(&self, change: TimeRuleChange, by: &str) -> Result<bool, AdminError> {
        match self.0.leader.propose(vec![Op::TimeRules { change, by: by.into() }]).await {
            Ok(outcomes) => Ok(outcomes == [Outcome::Done]),
            Err(Unproposed::Indeterminate) => {
                Err(AdminError::Indeterminate("look at the rules before you try again".to_owned()))
            }
            Err(_) => Err(AdminError::Unavailable("the ledger".to_owned())),
        }
    }

    async fn catches_up(&self) -> Result<(), AdminError> {
        let caught_up = self.0.leader.catches_up().await;
        caught_up.then_some(()).ok_or_else(|| AdminError::Unavailable("a majority of the group".to_owned()))
    }

    /// Every rule, by name. Of several that set the same value, the last one counts.
    pub(crate) fn list(&self) -> Vec<TimeRuleView> {
        let wall_us = clock::wall_us();
        let in_file = |name: &str| self.0.in_file.get(name).map(text);
        self.with(|rules| rules.rules().iter().map(|rule| view(rules, rule, in_file(&rule.name), wall_us)).collect())
    }

    /// Removes a rule, and gives what it was.
    pub(crate) async fn remove(&self, name: &str, by: &str) -> Result<TimeRuleView, AdminError> {
        self.catches_up().await?;
        let removed = self.shown(name)?;
        self.propose(TimeRuleChange::Remove(name.into()), by).await?;
        Ok(removed)
    }

    /// Makes a rule, or changes one; what is not named stays.
    pub(crate) async fn set(&self, name: &str, edit: TimeRuleEdit, by: &str) -> Result<TimeRuleView, AdminError> {
        for _ in 0..CHANGES_MAX {
            self.catches_up().await?;
            self.0.leader.with_state(|state| may_have("rules by time", 2, state))?;
            let (version, count, known) =
                self.with(|rules| (rules.version(), rules.rules().len(), text_of(rules, name)));
            if known.is_none() && count >= TIME_RULES_MAX {
                let problem = format!("there are {TIME_RULES_MAX} rules already: remove one first");
                return Err(AdminError::Conflict { field: "rule".to_owned(), problem });
            }
            let now = known.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
            let rule = in_zone(edit.clone().over(now), &self.0.zone);
            if self.put(name, &rule, version, by).await? {
                self.settled().await;
                return self.shown(name);
            }
        }
        Err(AdminError::Stale("the rules by time are being changed by others, too".to_owned()))
    }

    /// Waits until the ledger has in force what this node's clock shows; not for long, since others may see another time.
    async fn settled(&self) {
        let hours = self.take_over();
        let is_so = || {
            let wall_us = clock::wall_us();
            let shown = hours.iter().filter(|(_, hours)| hours.are_at(wall_us)).map(|(name, _)| name);
            self.with(|rules| rules.in_force().iter().eq(shown))
        };
        let wait = async {
            while !is_so() {
                tokio::time::sleep(AGAIN / 10).await;
            }
        };
        let _ = tokio::time::timeout(SHOWN_WITHIN, wait).await;
    }

    fn shown(&self, name: &str) -> Result<TimeRuleView, AdminError> {
        let found = self.list().into_iter().find(|rule| rule.name == name);
        found.ok_or_else(|| AdminError::NotFound("rule by time".to_owned()))
    }

    /// Has rules leave limits that were set by hand.
    pub(crate) async fn hold(&self, held: HeldLimits, by: &str) -> Result<(), AdminError> {
        let HeldLimits { scope, kinds, keep } = held;
        let of = TimedSubject::Tenant(scope);
        let is_named = self.with(|rules| rules.limits_of(scope).is_some());
        if !is_named || kinds.is_empty() {
            return Ok(());
        }
        let limits: Option<TenantLimits> = self.0.identity.limits_of(scope).await?;
        self.propose(TimeRuleChange::Hold { of, kinds, keep, limits }, by).await.map(drop)
    }
}

/// The same rule, which says where its hours are.
fn in_zone(rule: config::TimeRule, zone: &str) -> config::TimeRule {
    let time_zone = if rule.time_zone.is_empty() { zone.to_owned() } else { rule.time_zone };
    config::TimeRule { time_zone, ..rule }
}

/// A rule as the ledger keeps it.
fn text(rule: &config::TimeRule) -> String {
    serde_json::to_string(rule).unwrap_or_default()
}

fn text_of(rules: &RulesOfLedger, name: &str) -> Option<Arc<str>> {
    rules.rules().iter().find(|rule| &*rule.name == name).map(|rule| rule.text.clone())
}
