//! Matches alerts against the rules, queues them for their destinations, and runs the jobs that deliver them.

use super::delivery::{self, QUEUED_MAX, Queues};
use super::settings::SettingsCache;
use jobs::{Job, Outcome, Schedule};
use ledger::model::{Scope, TeamId};
use parking_lot::Mutex;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use store::error::StoreError;
use store::identity::Identity;

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// An alert about an event that has no resolution, such as a quota threshold.
#[derive(Debug)]
pub(crate) struct Alert {
    /// The key, user or team whose name is added to the alert.
    pub(crate) scope: Option<Scope>,
    /// The team that the alert is about. If `None`, it is the team of `scope`.
    pub(crate) team: Option<TeamId>,
    pub(crate) body: Value,
}

impl Alert {
    pub(crate) fn id(&self) -> &str {
        self.body["id"].as_str().unwrap_or_default()
    }
}

/// Returns the ID of the alert that `subject` identifies.
pub(crate) fn alert_id(subject: &str) -> String {
    hex::encode(&Sha256::digest(subject)[..16])
}

/// Sends this node's alerts to their destinations. Clones share the same state.
#[derive(Clone, Debug)]
pub(crate) struct Dispatcher(Arc<DispatcherState>);

#[derive(Debug)]
struct DispatcherState {
    identity: Identity,
    settings: SettingsCache,
    queues: Queues,
    /// The alerts whose team could not be looked up, each with the destinations for which it is already queued.
    unrouted: Mutex<VecDeque<(Alert, BTreeSet<String>)>>,
}

impl Dispatcher {
    /// Starts the jobs that deliver alerts and keep the settings up to date.
    pub(crate) fn start(identity: Identity, settings: SettingsCache) -> Self {
        let jobs = identity.jobs().clone();
        let queues = Queues::new(jobs.clone());
        let dispatcher = Self(Arc::new(DispatcherState { identity, settings, queues, unrouted: Mutex::default() }));
        jobs.supervise(delivery::JOB, dispatcher.clone(), |dispatcher, _| {
            Box::pin(dispatcher.0.queues.run(&dispatcher.0.settings))
        });
        let schedule = Schedule::every(REFRESH_INTERVAL).first_after(Duration::ZERO);
        jobs.schedule(Job::new("alert-settings").needs_database(), schedule, dispatcher.clone(), |dispatcher| {
            Box::pin(dispatcher.sync())
        });
        super::secrets::start_reencryption(&jobs, Job::new("alert-encryption"), dispatcher.clone(), |dispatcher| {
            Box::pin(dispatcher.settings().reencrypt())
        });
        dispatcher
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.0.identity
    }

    pub(crate) fn settings(&self) -> &SettingsCache {
        &self.0.settings
    }

    pub(super) fn queues(&self) -> &Queues {
        &self.0.queues
    }

    /// Queues `alert` once for each destination of the rules that select it.
    pub(crate) async fn publish(&self, mut alert: Alert) {
        let settings = self.settings().active();
        let destinations = settings.route(&alert.body, None);
        let has_team_rule = settings.has_team_rule(&alert.body);
        if destinations.is_empty() && !has_team_rule {
            return;
        }
        self.add_name(&mut alert).await;
        self.queues().push(alert.id(), &alert.body, &destinations);
        if has_team_rule && self.route_to_team(&alert, &destinations).await.is_err() {
            let mut unrouted = self.0.unrouted.lock();
            if unrouted.len() == QUEUED_MAX
                && let Some((lost, _)) = unrouted.pop_front()
            {
                tracing::error!(id = lost.id(), "dropped a team's alert because the database is unavailable");
            }
            unrouted.push_back((alert, destinations));
        }
    }

    /// Queues a budget request for the destinations of its team. The destinations for all teams also get it if it
    /// `needs_admin`, or if the team has no destination.
    pub(crate) async fn publish_to_approver(&self, alert: Alert, needs_admin: bool) {
        let settings = self.settings().active();
        let of_team = settings.rules.values().filter(|rule| rule.team.is_some() && rule.team == alert.team);
        let matching = of_team.filter(|rule| rule.matches(&alert.body));
        let destinations: BTreeSet<String> = matching.flat_map(|rule| rule.settings.destinations.clone()).collect();
        if needs_admin || destinations.is_empty() {
            return self.publish(alert).await;
        }
        self.queues().push(alert.id(), &alert.body, &destinations);
    }

    /// Adds the name of the alert's key, user or team, unless the database is unavailable.
    async fn add_name(&self, alert: &mut Alert) {
        if let Some(scope) = alert.scope.filter(|_| alert.body["name"].is_null()) {
            alert.body["name"] = self.identity().names(&[scope]).await.remove(&scope).into();
        }
    }

    /// Queues `alert` for the destinations of its team and of that team's ancestors, except for those in `queued`.
    async fn route_to_team(&self, alert: &Alert, queued: &BTreeSet<String>) -> Result<(), StoreError> {
        let team = match (alert.team, alert.scope) {
            (None, Some(scope)) => self.find_team(scope).await?,
            (team, _) => team,
        };
        let ancestors = match team {
            Some(team) => self.identity().ancestors(team).await?,
            None => Vec::new(),
        };
        let settings = self.settings().active();
        let teams = ancestors.iter().map(|ancestor| ancestor.scope.team()).chain([team]);
        let destinations: BTreeSet<String> = teams.flat_map(|team| settings.route(&alert.body, team)).collect();
        self.queues().push(alert.id(), &alert.body, destinations.difference(queued));
        Ok(())
    }

    async fn find_team(&self, mut scope: Scope) -> Result<Option<TeamId>, StoreError> {
        let identity = self.identity();
        if scope.is_per_model() {
            let Some(owner) = identity.model_quota_owner(scope).await? else { return Ok(None) };
            scope = owner.scope;
        }
        Ok(identity.run_while_up(identity.database().tenant_team(scope)).await?)
    }

    /// Reloads the settings, routes the alerts that were waiting for the database, and stores the delivery statuses.
    async fn sync(&self) -> Outcome {
        let refreshed = self.settings().refresh().await;
        while let Some((mut alert, queued)) = self.next_unrouted() {
            self.add_name(&mut alert).await;
            if let Err(error) = self.route_to_team(&alert, &queued).await {
                self.0.unrouted.lock().push_front((alert, queued));
                return Err(error.into());
            }
        }
        let identity = self.identity();
        for (name, (version, status)) in self.queues().take_statuses() {
            identity.run_while_up(identity.database().set_alert_delivery_status(&name, version, &status)).await?;
        }
        refreshed
    }

    fn next_unrouted(&self) -> Option<(Alert, BTreeSet<String>)> {
        self.0.unrouted.lock().pop_front()
    }
}
