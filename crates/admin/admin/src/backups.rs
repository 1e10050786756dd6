//! Backups: starts the jobs of the schedule, and reports its status.

mod archive;
mod catalog;
mod schedule;

use crate::format::ensure_period;
use crate::limits::capacity::Capacity;
use crate::shared_settings::SharedSettings;
use admin_api::cluster::backups::{self, BackupStatus, ScheduledBackup};
use archive::Archiver;
use catalog::Entry;
use engine::App;
use gateway_config::Config;
use jobs::{Job, Schedule};
use schedule::BackupSchedule;
use std::sync::Arc;
use std::time::Duration;
use store::format::rfc3339;

/// The interval at which a node checks its copy of the catalog for work, and the pause after the first failure.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(300);
/// The interval at which a node reads the catalog from the database.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which a status request waits for the database before it uses this node's copy of the catalog.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// A node's handle to its backups. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Backups {
    pub(crate) archiver: Arc<Archiver>,
    schedule: Option<Arc<BackupSchedule>>,
}

impl Backups {
    /// Starts the jobs, if backups are scheduled.
    pub(crate) fn start(config: &Config, app: &Arc<App>, capacity: Arc<Capacity>, settings: SharedSettings) -> Self {
        let archiver = Arc::new(Archiver::new(config, app.clone(), capacity.clone(), settings.clone()));
        if !config.backups.is_enabled() {
            return Self { archiver, schedule: None };
        }
        let shared = Arc::new(BackupSchedule::new(config, app.clone(), capacity, &settings, archiver.clone()));
        let jobs = app.jobs();
        let checks = Schedule::every(CHECK_INTERVAL).retry(CHECK_INTERVAL, RETRY_PAUSE_MAX);
        let job = Job::new("backups").leader_only().needs_database();
        jobs.schedule(job, checks, shared.clone(), |shared| Box::pin(shared.back_up_if_due()));
        let job = Job::new("backup-retention").needs_database();
        jobs.schedule(job, checks, shared.clone(), |shared| Box::pin(shared.delete_expired()));
        let refreshes = Schedule::every(REFRESH_INTERVAL).first_after(Duration::ZERO);
        jobs.schedule(Job::new("backup-status").uses_database(), refreshes, shared.clone(), |shared| {
            Box::pin(async move {
                // A backup also becomes overdue while the database is unavailable.
                let refreshed = shared.refresh().await.inspect_err(|_| shared.publish());
                shared.prepare_fingerprint().await;
                Ok(refreshed?)
            })
        });
        Self { archiver, schedule: Some(shared) }
    }

    /// Returns the status from the database, or from this node's copy if the database does not respond.
    pub(crate) async fn status(&self) -> BackupStatus {
        let required_key = self.archiver.key_kind().description().to_owned();
        let Some(schedule) = &self.schedule else {
            return BackupStatus { state: backups::DISABLED.to_owned(), required_key, ..BackupStatus::default() };
        };
        // The job `backup-status` reports the errors of this query.
        let _ = tokio::time::timeout(STATUS_TIMEOUT, schedule.refresh()).await;
        let settings = BackupStatus {
            state: backups::UNKNOWN.to_owned(),
            destination: Some(schedule.source.location.clone()),
            every_hours: schedule.config.every_hours,
            keep: schedule.config.keep,
            required_key,
            ..BackupStatus::default()
        };
        let Some(catalog) = schedule.catalog() else { return settings };
        let now_us = base::clock::cluster_wall_us();
        let due_us = catalog.due_us(schedule.timetable, now_us);
        let state = match &catalog.last_error {
            _ if now_us > due_us + schedule.timetable.grace_us => backups::MISSED,
            Some(_) => backups::FAILING,
            None if catalog.backups.is_empty() => backups::PENDING,
            None => backups::CURRENT,
        };
        let describe = |Entry { name, node, started_us, bytes }: &Entry| ScheduledBackup {
            name: name.clone(),
            created_at: rfc3339(*started_us),
            node: *node,
            bytes: *bytes,
        };
        BackupStatus {
            state: state.to_owned(),
            last_success_at: catalog.backups.last().map(|backup| rfc3339(backup.started_us)),
            next_at: Some(rfc3339(due_us)),
            last_error: catalog.last_error.as_deref().map(ensure_period),
            backups: catalog.backups.iter().rev().map(describe).collect(),
            ..settings
        }
    }
}
