//! Runs schedules (time rules) on this node.
//!
//! The node reports to the ledger which schedules are active according to its wall clock. It applies the ledger's
//! active schedules to its targets and priorities. A schedule in the configuration is added to the ledger if the ledger
//! has no schedule of that name.

use crate::error::AdminError;
use crate::limits::revocations::KeyLedger;
use crate::limits::time_rule_subjects::{Definition, rule_tenants, set_subject, subject};
use crate::limits::time_rule_views::{ManualLimits, apply_edit, parse_hours, view};
use admin_api::limits::schedules::{Schedule, SetScheduleRequest};
use base::clock;
use engine::App;
use gateway_config::Config;
use gateway_config::calendar::hours::Hours;
use ledger::entry::{Op, Outcome};
use ledger::model::{
    NodeId, Scope, ScopeKind, TenantLimits, TimeRule, TimeRuleChange, TimedSubject, TimedValue, VotePeriod,
};
use ledger::state::{TIME_RULES_MAX, TimeRules as RulesOfLedger};
use raft::group::Role;
use raft::{Leader, ProposeError, Replica};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use store::error::StoreError;
use store::identity::{Identity, KeyRef, OwnerRef};
use store::time_rules::{RuleSubjects, Subject, check_name, parse_rule};

/// The interval at which the wall clock is checked while any schedule exists. The job polls instead of sleeping until
/// the next transition, because the clock may be adjusted.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The delay before a schedule update that could not be committed through Raft is retried.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The maximum number of attempts at a change when the schedules are being changed concurrently.
const ATTEMPTS_MAX: usize = 10;

/// The maximum time to wait, after a schedule is changed, for the cluster to update which schedules are active. The
/// update needs one Raft proposal, which takes under 400 ms at the largest supported network latency (150 ms).
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

/// This node's handle to the schedules (time rules), which change limits during recurring hours. Clones share the same
/// state.
#[derive(Clone)]
pub(crate) struct TimeRules(Arc<TimeRulesInner>);

struct TimeRulesInner {
    app: Arc<App>,
    leader: Leader,
    node: NodeId,
    identity: Identity,
    /// The time zone for schedules that do not specify one.
    zone: String,
    in_file: BTreeMap<String, gateway_config::TimeRule>,
}

impl fmt::Debug for TimeRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TimeRules").finish_non_exhaustive()
    }
}

impl TimeRules {
    /// Creates the handle, and starts the job that activates schedules by the wall clock and applies their values on
    /// this node. The job runs until the node shuts down.
    pub(crate) fn start(app: Arc<App>, leader: Leader, identity: Identity, config: &Config) -> Self {
        let zone = config.quotas.time_zone.clone();
        let whole = |rule: &gateway_config::TimeRule| with_default_zone(rule.clone(), &zone);
        let in_file = config.time_rules.iter().map(|(name, rule)| (name.clone(), whole(rule))).collect();
        let node = NodeId(leader.group().identity().node_id);
        let rules = Self(Arc::new(TimeRulesInner { app, leader, node, identity, zone, in_file }));
        let job = jobs::Job::new("scheduled-limits");
        rules.0.app.jobs().supervise(job, rules.clone(), |rules, reporter| Box::pin(rules.run(reporter)));
        rules
    }

    fn with_rules<T>(&self, read: impl FnOnce(&RulesOfLedger) -> T) -> T {
        self.0.leader.with_state(|state| read(state.time_rules()))
    }

    async fn run(&self, reporter: &jobs::Reporter) {
        let mut changes = self.0.leader.group().with_machine(Replica::changes);
        let mut missing: Vec<String> = self.0.in_file.keys().cloned().collect();
        // A changed model has its configured weights until the scheduled weights are applied again.
        let mut models = self.0.app.pools.subscribe();
        let mut hours = Vec::new();
        let mut known = None;
        let mut logged = BTreeSet::new();
        loop {
            let version = (changes.borrow_and_update().time_rules, *models.borrow_and_update());
            if known != Some(version) {
                hours = self.apply_scheduled();
                known = Some(version);
            }
            let mut wait = self.report_active(&hours, version.0).await;
            if missing.is_empty() {
                reporter.success();
            } else {
                self.add_configured(&mut missing, &mut logged).await;
                wait = if missing.is_empty() { Duration::ZERO } else { wait.min(POLL_INTERVAL) };
            }
            // A closed channel means that Raft has stopped, and the node is shutting down.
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

    /// Applies the target weights and request priorities that the active schedules set to this node. Returns the name
    /// and hours of every schedule, whether it is active or not.
    fn apply_scheduled(&self) -> Vec<(Arc<str>, Hours)> {
        self.with_rules(|rules| {
            for pool in self.0.app.pools.all() {
                pool.set_weights(|target| {
                    let subject = TimedSubject::Pool(format!("{}@{target}", pool.label).into());
                    match rules.scheduled_value(&subject, ledger::model::TimedKind::Weight) {
                        Some((TimedValue::Weight(weight), _)) => Some(weight),
                        _ => None,
                    }
                });
            }
            self.0.app.scheduled_priorities.set(rules);
            let hours = rules.rules().iter().filter_map(|rule| Some((rule.name.clone(), parse_hours(&rule.text)?)));
            hours.collect()
        })
    }

    /// Reports to the cluster which schedules are active according to this node's wall clock, unless the node's
    /// previous report is still correct. `version` is the version of the schedules that was read before `hours`.
    /// Returns the time until the next check.
    async fn report_active(&self, hours: &[(Arc<str>, Hours)], version: u64) -> Duration {
        if hours.is_empty() {
            return Duration::MAX;
        }
        let wall_us = clock::wall_us();
        let active = hours.iter().filter(|(_, hours)| hours.contains(wall_us)).map(|(name, _)| name.clone()).collect();
        let edges = hours.iter().filter_map(|(_, hours)| hours.next_boundary(wall_us));
        let next = edges.map(|(at, _)| at).min().unwrap_or(u64::MAX);
        let members = self.0.leader.group().members().into_iter();
        let voters = members.filter(|member| member.role == Role::Voter).map(|member| NodeId(member.id)).collect();
        let period = VotePeriod { version, end_us: next };
        let vote = self.0.leader.with_state(|state| state.schedule_vote(self.0.node, voters, active, period));
        if let Some(change) = vote
            && self.0.leader.propose(vec![Op::TimeRules { change, by: "".into() }]).await.is_err()
        {
            return RETRY_DELAY;
        }
        Duration::from_micros(next.saturating_sub(clock::wall_us())).min(POLL_INTERVAL)
    }

    /// Adds the configuration file's schedules whose names are in `missing` to the cluster, unless the cluster already
    /// has them. A schedule that cannot be added yet stays in `missing`. `logged` records the warnings that were
    /// already logged, so that they are not repeated.
    async fn add_configured(&self, missing: &mut Vec<String>, logged: &mut BTreeSet<String>) {
        if !self.0.app.admission.has_joined() || !self.0.leader.catch_up().await {
            return;
        }
        let mut left = Vec::new();
        for name in missing.drain(..) {
            let Some(rule) = self.0.in_file.get(&name) else { continue };
            let (version, known) = self.with_rules(|rules| (rules.version(), definition(rules, &name)));
            if let Some(known) = known {
                if !self.matches_file(&known, rule).await {
                    tracing::warn!(
                        rule = name,
                        "the cluster's schedule with this name differs from the configuration file; see `gateway \
                         schedule list`"
                    );
                }
                continue;
            }
            match self.write_rule(&name, rule, version, "").await {
                Ok(true) => {}
                Ok(false) => left.push(name),
                Err(error) => {
                    // The configuration was validated, so the schedule must refer to a key, user or team that does not
                    // exist yet.
                    if matches!(error, AdminError::Invalid { .. }) && logged.insert(name.clone()) {
                        tracing::warn!(rule = name, %error, "a schedule in the configuration file cannot be applied \
                            yet");
                    }
                    left.push(name);
                }
            }
        }
        *missing = left;
    }

    /// Writes a schedule to the ledger. Returns `false` if the schedules have changed since `version`.
    async fn write_rule(
        &self,
        name: &str,
        rule: &gateway_config::TimeRule,
        version: u64,
        by: &str,
    ) -> Result<bool, AdminError> {
        let (rule, limits) = self.to_ledger_rule(name, rule).await?;
        self.propose(TimeRuleChange::Set { rule, over: version, limits }, by).await
    }

    /// Returns the schedule that an edit would produce, without applying the edit.
    pub(crate) async fn preview_edit(&self, name: &str, edit: SetScheduleRequest) -> Result<TimeRule, AdminError> {
        let current = self.with_rules(|rules| definition(rules, name)).unwrap_or_default();
        let (rule, _) = self.edited_rule(current, edit).await?;
        Ok(self.to_ledger_rule(name, &rule).await?.0)
    }

    /// Applies `edit` to a stored schedule. If the edit keeps the stored entries, drops those of deleted keys, users
    /// and teams, which the cleanup job may not have removed yet. Also returns these tenants.
    async fn edited_rule(
        &self,
        mut current: Definition,
        edit: SetScheduleRequest,
    ) -> Result<(gateway_config::TimeRule, BTreeSet<Scope>), AdminError> {
        let tenants: Vec<Scope> = current.tenants().iter().flatten().copied().collect();
        let mut deleted = BTreeSet::new();
        if !tenants.is_empty() && edit.set.clone().into_value_or_empty().is_none() {
            let found = self.0.identity.run_while_up(self.0.identity.database().deleted_tenants(&tenants)).await;
            deleted.extend(found.map_err(StoreError::from)?.iter().map(|tenant| tenant.scope));
            current.remove_tenants(|scope| deleted.contains(&scope));
            if current.tenants().is_empty() {
                let problem = "All keys, users and teams in this schedule have been deleted. Specify new entries, or \
                               delete the schedule.";
                return Err(AdminError::invalid("set", problem));
            }
        }
        Ok((with_default_zone(apply_edit(edit, current.with_ids()), &self.0.zone), deleted))
    }

    /// Validates a schedule and converts it to the form that the replicated state stores. Also returns the limits of
    /// the keys, users and teams that the schedule refers to.
    async fn to_ledger_rule(
        &self,
        name: &str,
        rule: &gateway_config::TimeRule,
    ) -> Result<(TimeRule, Vec<TenantLimits>), AdminError> {
        check_name(name).map_err(|problem| AdminError::invalid("rule", problem.to_string()))?;
        let wrong = |wrong: Vec<(String, String)>| match wrong.into_iter().next() {
            Some((field, problem)) => AdminError::Invalid { field, problem },
            None => AdminError::Internal,
        };
        let settings =
            parse_rule(rule, &self.0.zone, &RuleSubjects::from_config(&self.0.app.pools.served_config().served))
                .map_err(wrong)?;
        let mut sets = Vec::new();
        let mut limits = Vec::new();
        let mut stored = rule.clone();
        for ((at, (subject, values)), entry) in (1..).zip(settings).zip(&mut stored.set) {
            let subject = match subject {
                Subject::Pool(label) => TimedSubject::Pool(label),
                Subject::Tier(tier) => TimedSubject::Tier(tier.as_str().into()),
                Subject::Tenant(kind, named) => {
                    let scope = self.resolve_scope(kind, &named).await.map_err(|error| match error {
                        AdminError::NotFound(missing_kind) => {
                            let problem = format!(
                                "There is no {missing_kind} named \"{named}\". Create it before you add it to a schedule."
                            );
                            AdminError::Invalid { field: format!("set[{at}].of"), problem }
                        }
                        other => other,
                    })?;
                    limits.extend(self.0.identity.tenant_limits(scope).await?);
                    set_subject(entry, store::format::scope(scope));
                    TimedSubject::Tenant(scope)
                }
            };
            sets.extend(values.into_iter().map(|value| (subject.clone(), value)));
        }
        Ok((TimeRule { name: name.into(), text: serialize_rule(&stored).into(), sets }, limits))
    }

    /// Looks up a key, user or team by its name or ID. A deleted tenant counts as not found.
    async fn resolve_scope(&self, kind: ScopeKind, named: &str) -> Result<Scope, AdminError> {
        let identity = &self.0.identity;
        let id = match kind {
            ScopeKind::User | ScopeKind::Team => identity.owner(kind, &OwnerRef::parse(named)).await?.scope.id,
            ScopeKind::Key | ScopeKind::Session => identity.key(&KeyRef::parse(named)?).await?.caller.key_id().0,
        };
        let scope = Scope { kind, id };
        let deleted = identity.run_while_up(identity.database().deleted_tenants(&[scope])).await;
        let exists = deleted.map_err(StoreError::from)?.is_empty();
        exists.then_some(scope).ok_or_else(|| AdminError::NotFound(store::format::kind(kind).to_owned()))
    }

    /// Returns whether a stored schedule equals the schedule `in_file` from the configuration file. A name that cannot
    /// be looked up, because the database is unavailable, is assumed to match.
    async fn matches_file(&self, stored: &Definition, in_file: &gateway_config::TimeRule) -> bool {
        let mut in_file = in_file.clone();
        for (entry, scope) in in_file.set.iter_mut().zip(stored.tenants()) {
            let Some(scope) = *scope else { continue };
            let prefix = format!("{}:", store::format::kind(scope.kind));
            let Some(named) = subject(entry).strip_prefix(&prefix) else { return false };
            let is_same = match self.resolve_scope(scope.kind, named).await {
                Ok(found) => found == scope,
                Err(error) => matches!(error, AdminError::Unavailable(_)),
            };
            if !is_same {
                return false;
            }
            set_subject(entry, store::format::scope(scope));
        }
        in_file == stored.with_ids()
    }

    /// Proposes a change to the schedules through Raft. Returns `false` if the change had no effect.
    async fn propose(&self, change: TimeRuleChange, by: &str) -> Result<bool, AdminError> {
        match self.0.leader.propose_with_retry(vec![Op::TimeRules { change, by: by.into() }]).await {
            Ok(outcomes) => Ok(outcomes == [Outcome::Done]),
            Err(ProposeError::Indeterminate) => {
                Err(AdminError::Indeterminate("Run `gateway schedule list` before you try again.".to_owned()))
            }
            Err(_) => Err(AdminError::Unavailable("the ledger".to_owned())),
        }
    }

    async fn catch_up(&self) -> Result<(), AdminError> {
        let caught_up = self.0.leader.catch_up().await;
        caught_up.then_some(()).ok_or_else(|| AdminError::Unavailable("a majority of the group".to_owned()))
    }

    /// Returns all schedules, ordered by name. If several schedules set the same value, the last one wins.
    pub(crate) async fn list(&self) -> Vec<Schedule> {
        self.views(|_| true).await
    }

    /// Returns the schedule `name`.
    pub(crate) async fn get(&self, name: &str) -> Result<Schedule, AdminError> {
        self.views(|rule| &*rule.name == name).await.pop().ok_or_else(|| AdminError::not_found("schedule", name))
    }

    /// Returns the selected schedules, with the current names of their keys, users and teams.
    async fn views(&self, is_selected: impl Fn(&TimeRule) -> bool) -> Vec<Schedule> {
        let selected: Vec<(TimeRule, bool)> = self.with_rules(|rules| {
            let selected = rules.rules().iter().filter(|rule| is_selected(rule));
            selected.map(|rule| (rule.clone(), rules.active().contains(&rule.name))).collect()
        });
        let scopes: BTreeSet<Scope> = selected.iter().flat_map(|(rule, _)| rule_tenants(rule)).collect();
        let scopes = Vec::from_iter(scopes);
        let names = if scopes.is_empty() { BTreeMap::new() } else { self.0.identity.names(&scopes).await };
        let mut views = Vec::new();
        for (rule, is_active) in selected {
            let stored = Definition::parse(&rule).unwrap_or_default();
            let matches_file = match self.0.in_file.get(&*rule.name) {
                Some(in_file) => Some(self.matches_file(&stored, in_file).await),
                None => None,
            };
            views.push(view(&rule, stored.with_names(&names), is_active, matches_file, clock::wall_us()));
        }
        views
    }

    /// Removes a schedule and returns it.
    pub(crate) async fn remove(&self, name: &str, by: &str) -> Result<Schedule, AdminError> {
        self.catch_up().await?;
        let removed = self.get(name).await?;
        self.propose(TimeRuleChange::Remove(name.into()), by).await?;
        Ok(removed)
    }

    /// Removes the entries of `tenants` from all schedules. A schedule that has no entries left is deleted. Returns the
    /// names of the deleted schedules.
    pub(crate) async fn remove_tenants(
        &self,
        tenants: &BTreeSet<Scope>,
        by: &str,
    ) -> Result<BTreeSet<Arc<str>>, AdminError> {
        let mut deleted = BTreeSet::new();
        // Each change advances the version, so the schedules are changed one at a time.
        for _ in 0..TIME_RULES_MAX + ATTEMPTS_MAX {
            self.catch_up().await?;
            let is_affected = |rule: &&TimeRule| rule_tenants(rule).any(|scope| tenants.contains(&scope));
            let (over, rule) =
                self.with_rules(|rules| (rules.version(), rules.rules().iter().find(is_affected).cloned()));
            let Some(mut rule) = rule else { return Ok(deleted) };
            let mut stored = Definition::parse(&rule).ok_or(AdminError::Internal)?;
            stored.remove_tenants(|scope| tenants.contains(&scope));
            rule.text = serialize_rule(&stored.with_ids()).into();
            rule.sets.retain(|(subject, _)| !matches!(subject, TimedSubject::Tenant(scope) if tenants.contains(scope)));
            let change = if rule.sets.is_empty() {
                deleted.insert(rule.name.clone());
                TimeRuleChange::Remove(rule.name)
            } else {
                TimeRuleChange::Set { rule, over, limits: Vec::new() }
            };
            self.propose(change, by).await?;
        }
        Err(concurrent_change_error())
    }

    /// Creates or updates a schedule. Omitted fields keep their values.
    pub(crate) async fn set(&self, name: &str, edit: SetScheduleRequest, by: &str) -> Result<Schedule, AdminError> {
        for _ in 0..ATTEMPTS_MAX {
            self.catch_up().await?;
            let (version, count, known) =
                self.with_rules(|rules| (rules.version(), rules.rules().len(), definition(rules, name)));
            if known.is_none() && count >= TIME_RULES_MAX {
                let problem =
                    format!("The cluster already has the maximum of {TIME_RULES_MAX} schedules. Delete one first.");
                return Err(AdminError::Conflict { field: "rule".to_owned(), problem });
            }
            let (rule, deleted) = self.edited_rule(known.unwrap_or_default(), edit.clone()).await?;
            KeyLedger::new(self.0.leader.clone()).revoke_deleted_keys(&deleted).await?;
            if self.write_rule(name, &rule, version, by).await? {
                self.wait_for_sync().await;
                return self.get(name).await;
            }
        }
        Err(concurrent_change_error())
    }

    /// Waits up to `SYNC_TIMEOUT` until the schedules that the cluster considers active are the ones that are active by
    /// this node's clock. The timeout is needed because the other nodes' clocks can disagree.
    async fn wait_for_sync(&self) {
        let hours = self.apply_scheduled();
        let is_synced = || {
            let wall_us = clock::wall_us();
            let shown = hours.iter().filter(|(_, hours)| hours.contains(wall_us)).map(|(name, _)| name);
            self.with_rules(|rules| rules.active().iter().eq(shown))
        };
        let wait = async {
            while !is_synced() {
                tokio::time::sleep(RETRY_DELAY / 10).await;
            }
        };
        let _ = tokio::time::timeout(SYNC_TIMEOUT, wait).await;
    }

    /// Stops schedules from overwriting the manually set limits in `manual`. Does nothing if no schedule applies to the
    /// owner of those limits.
    pub(crate) async fn pin_limits(&self, manual: ManualLimits, by: &str) -> Result<(), AdminError> {
        let ManualLimits { scope, kinds, keep } = manual;
        let tenant_subject = TimedSubject::Tenant(scope);
        let is_named = self.with_rules(|rules| rules.effective_limits(scope).is_some());
        if !is_named || kinds.is_empty() {
            return Ok(());
        }
        let limits: Option<TenantLimits> = self.0.identity.tenant_limits(scope).await?;
        self.propose(TimeRuleChange::Hold { of: tenant_subject, kinds, keep, limits }, by).await.map(drop)
    }
}

/// Returns the schedule with its time zone set to `zone`, unless it already has a time zone.
fn with_default_zone(rule: gateway_config::TimeRule, zone: &str) -> gateway_config::TimeRule {
    let time_zone = if rule.time_zone.is_empty() { zone.to_owned() } else { rule.time_zone };
    gateway_config::TimeRule { time_zone, ..rule }
}

/// Serializes a schedule in the form that the ledger stores.
fn serialize_rule(rule: &gateway_config::TimeRule) -> String {
    serde_json::to_string(rule).unwrap_or_default()
}

/// Returns the definition of the schedule `name`. The definition is empty if this build cannot parse it.
fn definition(rules: &RulesOfLedger, name: &str) -> Option<Definition> {
    rules.rules().iter().find(|rule| &*rule.name == name).map(|rule| Definition::parse(rule).unwrap_or_default())
}

fn concurrent_change_error() -> AdminError {
    AdminError::Stale("The schedules are being changed by another request. Try again.".to_owned())
}
