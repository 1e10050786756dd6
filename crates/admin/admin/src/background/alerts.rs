//! Starts the jobs that raise alerts about quotas, implausible usage, blocked requests and unhealthy models.

mod blocked_requests;
mod implausible_usage;
pub(crate) mod model_health;
mod quota_thresholds;

use crate::alerting::Dispatcher;
use engine::mcp::servers::McpServers;
use jobs::{Job, Schedule};
use ledger::entry::Effect;
use ledger::time::Stamp;
use raft::Leader;
use std::time::Duration;
use store::usage::{Intent, SettledAttempt};
use tokio::sync::broadcast::Receiver;

/// The streams of events that raise alerts.
#[derive(Debug)]
pub struct AlertSources {
    /// The effects of the log entries that this node applies.
    pub effects: Receiver<(Stamp, Effect)>,
    /// The attempts for which a provider reported implausible usage.
    pub implausible_attempts: Receiver<(Intent, SettledAttempt)>,
}

/// Starts the jobs. The Raft leader raises quota and model alerts, while usage and guardrail alerts are raised by the
/// node that detects them.
pub(crate) fn start(sources: AlertSources, servers: &McpServers, leader: &Leader, dispatcher: &Dispatcher) {
    let jobs = dispatcher.identity().jobs();
    let quotas =
        quota_thresholds::Watcher::new(sources.effects, servers.subscribe(), leader.clone(), dispatcher.clone());
    jobs.supervise(Job::new("quota-alerts").leader_only(), quotas, |quotas, reporter| Box::pin(quotas.run(reporter)));
    let usage = (sources.implausible_attempts, dispatcher.clone());
    jobs.supervise(Job::new("usage-alerts"), usage, |(attempts, dispatcher), reporter| {
        Box::pin(implausible_usage::run(attempts, dispatcher, reporter))
    });
    let schedule = Schedule::every(blocked_requests::POLL_INTERVAL).first_after(Duration::ZERO);
    jobs.schedule(Job::new("guardrail-alerts").uses_database(), schedule, dispatcher.clone(), |dispatcher| {
        Box::pin(blocked_requests::poll(dispatcher))
    });
    // The job runs on every node, so that a former leader releases its alerts.
    let models = model_health::Watcher::new(leader.clone(), dispatcher.clone());
    let schedule = Schedule::every(model_health::POLL_INTERVAL);
    jobs.schedule(Job::new("model-alerts").uses_database(), schedule, models, |models| Box::pin(models.poll()));
}
