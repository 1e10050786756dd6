//! Reports a usage feed that is behind. Every node with `[usage_feed]` checks, because the leader might lack it.

use crate::doctor::findings::{USAGE_FEED_DELAYED, USAGE_FEED_RETENTION};
use base::clock::{DAY_US, cluster_wall_us};
use base::format::{plural, time};
use engine::App;
use jobs::{Job, Outcome, Schedule};
use std::sync::Arc;
use std::time::Duration;
use store::usage::feed::FeedState;

/// The delay from which the feed is reported. It exceeds the longest `usage_feed.interval_ms`.
const DELAY_US_MAX: u64 = 15 * 60_000_000;

pub(super) fn start(app: &Arc<App>, interval: Duration, retention_days: u64) {
    let check =
        DelayCheck { app: app.clone(), retention_days, caught_up_us: cluster_wall_us(), oldest_undelivered_us: None };
    let schedule = Schedule::every(interval);
    app.jobs().schedule(Job::new("usage-feed-status").uses_database(), schedule, check, |check| Box::pin(check.run()));
}

/// The last known progress of the feed. Until the feed has started, the delay counts from this node's start.
struct DelayCheck {
    app: Arc<App>,
    retention_days: u64,
    caught_up_us: u64,
    oldest_undelivered_us: Option<u64>,
}

impl DelayCheck {
    async fn run(&mut self) -> Outcome {
        let identity = &self.app.identity;
        let loaded = identity.run_while_up(FeedState::load(identity.database())).await;
        if let Ok(Some(state)) = &loaded {
            self.caught_up_us = state.caught_up_us;
            self.oldest_undelivered_us = state.oldest_undelivered_us;
        }
        // The feed also falls behind while the database is unavailable.
        self.publish();
        Ok(loaded.map(drop)?)
    }

    /// Updates the `doctor` findings. A text identifies its alert, so it does not change while the delay lasts.
    fn publish(&self) {
        let age_us = |time_us: u64| cluster_wall_us().saturating_sub(time_us);
        let is_delayed = age_us(self.caught_up_us) > DELAY_US_MAX;
        let delay = is_delayed.then(|| format!("The usage feed has been behind since {}", time(self.caught_up_us)));
        self.app.set_notices(USAGE_FEED_DELAYED, delay.into_iter().collect());

        let retention_us = self.retention_days.saturating_mul(DAY_US);
        let is_expiring = self.oldest_undelivered_us.is_some_and(|oldest_us| age_us(oldest_us) > retention_us / 2);
        let expiry = (is_delayed && retention_us > 0 && is_expiring).then(|| {
            let period = plural(self.retention_days, "day");
            format!("The usage feed has undelivered records that are past half of their retention period of {period}")
        });
        self.app.set_notices(USAGE_FEED_RETENTION, expiry.into_iter().collect());
    }
}
