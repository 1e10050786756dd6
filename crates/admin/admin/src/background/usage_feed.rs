//! Delivers usage records to a folder or a bucket, from which a data warehouse loads them.

mod delay;
mod file;

use crate::destination::Destination;
use base::clock::{self, cluster_wall_us};
use engine::App;
use engine::upstream::ObjectBody;
use gateway_config::Config;
use gateway_config::calendar::Calendar;
use jobs::{Job, Outcome, Schedule, blocking};
use std::sync::Arc;
use std::time::Duration;
use store::usage::feed::{self, Batch, FeedState};

/// The longest pause between two runs while records are waiting, and the pause after the first failure.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// The maximum number of files in one run. A node that is no longer the leader stops between runs.
const FILES_PER_RUN: usize = 20;
/// The time without a delivery attempt after which a node without `[usage_feed]` stops the feed. It allows for a
/// configuration change that reaches the nodes one by one.
const UNUSED_AFTER_US: u64 = 86_400_000_000;
const CLEANUP_INTERVAL: Duration = Duration::from_secs(3_600);
/// A loader that runs as another user can read the files through the gateway's group.
const FILE_MODE: u32 = 0o640;

/// Starts the feed's jobs, or the job that cleans up after a feed that was disabled.
pub(crate) fn start(config: &Config, app: &Arc<App>, calendar: &Calendar) {
    let settings = &config.usage_feed;
    let Some(location) = settings.location() else { return start_cleanup(app) };
    let interval = Duration::from_millis(settings.interval_ms);
    delay::start(app, interval, config.usage.retention_days);
    let destination =
        Destination::new(&settings.folder, FILE_MODE, settings.bucket(), &config.cloud_variables, &app.client);
    let delivery =
        Delivery { app: app.clone(), calendar: calendar.clone(), destination, location, interval, due: Duration::ZERO };
    let pause = interval.min(CHECK_INTERVAL);
    let schedule = Schedule::every(pause).retry(pause, interval.min(RETRY_PAUSE_MAX));
    let job = Job::new("usage-feed").leader_only().needs_database();
    app.jobs().schedule(job, schedule, delivery, |delivery| Box::pin(delivery.run()));
}

fn start_cleanup(app: &App) {
    let schedule = Schedule::every(CLEANUP_INTERVAL).first_after(Duration::ZERO);
    app.jobs().schedule(Job::new("usage-feed-cleanup").needs_database(), schedule, app.identity.clone(), |identity| {
        Box::pin(async move {
            let since_us = cluster_wall_us().saturating_sub(UNUSED_AFTER_US);
            Ok(identity.run_while_up(feed::stop_if_unused(identity.database(), since_us)).await?)
        })
    });
}

/// The state of the job that writes the files.
struct Delivery {
    app: Arc<App>,
    calendar: Calendar,
    destination: Destination,
    location: String,
    interval: Duration,
    /// The boot time at which the next delivery is due.
    due: Duration,
}

impl Delivery {
    async fn run(&mut self) -> Outcome {
        // A leader that has lost its majority would compete with its successor.
        if clock::boot() < self.due || !self.app.limit_status.is_confirmed() {
            return Ok(());
        }
        let identity = &self.app.identity;
        for _ in 0..FILES_PER_RUN {
            let Some(batch) = identity.run_while_up(self.next_batch()).await? else { break };
            let Batch { records, deleted, revision, receipt } = batch;
            if !records.is_empty() {
                let describe = |cause| format!("Could not write to {}: {cause}", self.location);
                let permit = self.destination.reserve().map_err(describe)?;
                let name = file::name(cluster_wall_us(), revision, &records);
                let calendar = self.calendar.clone();
                let bytes = blocking::run(move || file::encode(revision, &records, &calendar)).await?;
                self.destination.write(&name, ObjectBody::Bytes(bytes.into()), permit).await.map_err(describe)?;
            }
            if deleted > 0 {
                tracing::error!(deleted, "usage records were deleted before the usage feed could deliver them");
            }
            if !identity.run_while_up(receipt.commit(identity.database())).await? {
                self.due = clock::boot() + self.interval;
                break;
            }
        }
        Ok(())
    }

    /// Returns the next batch, or `None` if the feed had to be started or another node took the batch.
    async fn next_batch(&self) -> sqlx::Result<Option<Batch>> {
        let database = self.app.identity.database();
        match FeedState::load(database).await? {
            Some(state) if state.destination == self.location => state.next_batch(database, cluster_wall_us()).await,
            _ => feed::start(database, &self.location, cluster_wall_us()).await.map(|()| None),
        }
    }
}
