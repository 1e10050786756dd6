//! Copies each API key's daily token usage from the ledger to the database. Only the leader writes the copy, and it is
//! used only for display. Limits are enforced from the ledger.

use crate::limits::quotas::QuotaLedger;
use base::clock;
use jobs::{Job, Schedule};
use ledger::entry::Retry;
use ledger::model::{KeyId, QuotaWindow, Scope, ScopeKind};
use std::time::Duration;
use store::error::StoreError;
use store::identity::{DailyUsage, Identity};

/// The interval at which the leader copies each API key's daily usage from the replicated state to the database.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of keys, users and teams whose usage is read from the replicated state and written to the
/// database in one batch (a page).
const PAGE_SIZE: usize = 256;
/// The maximum number of pages of `PAGE_SIZE` entries that one run of the job copies to the database. The next run
/// continues where this run stopped.
const PAGES_MAX: usize = 8;

impl QuotaLedger {
    /// Starts the leader's job that removes expired temporary quota increases.
    fn start_extra_expiry(identity: &Identity) {
        let job = Job::new("extra-quota-expiry").leader_only().needs_database();
        identity.jobs().schedule(job, Schedule::every(EXPIRY_INTERVAL), identity.clone(), |identity| {
            Box::pin(async move {
                identity.expire_increases(clock::wall_us()).await?;
                Ok(())
            })
        });
    }

    /// Starts the leader's quota jobs, which write each key's daily usage to the database and remove expired temporary
    /// quota increases.
    pub fn start_jobs(self, identity: &Identity) {
        Self::start_extra_expiry(identity);
        let job = Job::new("daily-usage").leader_only().needs_database();
        let state = (self, identity.clone(), None::<Scope>);
        identity.jobs().schedule(job, Schedule::every(WRITE_INTERVAL), state, |(quotas, identity, after)| {
            Box::pin(async move { Ok(quotas.write_pages(identity, after).await?) })
        });
    }

    async fn write_pages(&self, identity: &Identity, after: &mut Option<Scope>) -> Result<(), StoreError> {
        for _ in 0..PAGES_MAX {
            let (all, last) = self.daily_usage_page(*after);
            identity.record_daily_usage(&all).await?;
            *after = last;
            if last.is_none() {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Reads the page of keys, users and teams that follows `after`. Returns the daily usage of the API keys in that
    /// page, and the cursor for the next page, which is `None` after the last page.
    fn daily_usage_page(&self, after: Option<Scope>) -> (Vec<DailyUsage>, Option<Scope>) {
        let now = clock::wall_us();
        let today = self.calendar.windows(now).day;
        let page = self.leader.with_state(|state| state.quotas_after(after, PAGE_SIZE));
        let last = page.last().filter(|_| page.len() == PAGE_SIZE).map(|(scope, _)| *scope);
        let key_tenants = page.iter().filter(|(scope, _)| scope.kind == ScopeKind::Key);
        let all = key_tenants.filter_map(|(scope, quotas)| {
            // For a moment after midnight, the ledger still has the previous day's window.
            let quota = quotas.iter().find(|quota| quota.kind == QuotaWindow::Day.tokens())?;
            let left = self
                .calendar
                .time_until_reset(quota.resets_at, now)
                .filter(|_| quota.resets_at != Retry::NextDay || quota.window == today)?;
            let resets_at = now.saturating_add(u64::try_from(left.as_micros()).unwrap_or(0));
            Some(DailyUsage { key: KeyId(scope.id), used: quota.used, resets_at })
        });
        (all.collect(), last)
    }
}
