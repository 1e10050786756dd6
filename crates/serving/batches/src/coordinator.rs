//! Performs the housekeeping for a batch: detecting dead workers, checking the cost estimate against budgets,
//! forecasting and finalizing.
//!
//! Every worker detects dead workers and checks the budgets. Only the worker with the lowest number forecasts and
//! finalizes. It is harmless if two workers do the same task at the same time.

use crate::context::{database_error, now};
use crate::forecast::{ForecastInput, Limits, LineSize};
use crate::worker_state::{BatchWork, LEASE, caller_limits};
use crate::{provider_batch, results};
use base::clock::{DAY_US, HOUR_US};
use engine::error::Error;
use jobs::Job;
use ledger::model::ScopeKind;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use store::batches::{Batch, EndReason, HourlyUsage, Problem, Progress};
use tokio::time::Instant;

/// The number of past weeks of usage on which the forecast of a batch's completion time is based.
const HISTORY_WEEKS: u64 = 4;

/// The sliding window over which a batch's throughput is measured. No throughput is reported until the samples cover at
/// least `THROUGHPUT_WINDOW_MIN`.
const THROUGHPUT_WINDOW: Duration = Duration::from_secs(300);
const THROUGHPUT_WINDOW_MIN: Duration = Duration::from_secs(2);

/// The interval between forecast updates.
const FORECAST_INTERVAL: Duration = Duration::from_secs(2);

/// The initial retry delay after a failure to check or finalize a batch. The delay doubles up to `RETRY_MAX`, because
/// retries are expensive: each attempt to finalize rewrites the result files.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(8);

#[derive(Default)]
struct Coordinator {
    /// Maps each worker's number to its last seen heartbeat counter and the time since which that counter has been
    /// unchanged.
    heartbeats: BTreeMap<u64, (u64, Instant)>,
    last_check_at: Option<Instant>,
    /// Samples of `(time, number of finished batch requests)`, taken once per second to measure throughput.
    completed_samples: VecDeque<(Instant, u64)>,
    last_forecast_at: Option<Instant>,
    /// The cached usage history for completion forecasts, as `(hour in which it was loaded, one series per past week)`.
    /// The hour is counted from the Unix epoch. Each series is the model's hourly non-batch usage, starting at the same
    /// hour of that past week.
    history: Option<(u64, Vec<Vec<HourlyUsage>>)>,
}

/// Runs a batch's housekeeping each time that the worker has synced with the database. It detects dead workers, checks
/// the budget, updates the forecast, and writes the result files once no request is running.
pub(crate) async fn run(work: &BatchWork) {
    let jobs = work.shared.app.jobs();
    let checks = jobs.reporter(Job::new("batch-progress").uses_database());
    let finalization = jobs.reporter(Job::new("batch-finalization").uses_database());
    let mut coordinator = Coordinator::default();
    let mut turns = work.progress.subscribe();
    let mut pause = FIRST_RETRY;
    while turns.changed().await.is_ok() {
        let batch = Batch { progress: turns.borrow_and_update().clone(), ..work.batch.clone() };
        let mut outcome = coordinator
            .check_batch(work, &batch)
            .await
            .map_err(|error| format!("cannot update {}: {error}", batch.name()));
        checks.report(&outcome);
        if batch.progress.finalizing_at.is_none() || !is_lead_worker(work, &batch.progress) {
            finalization.skip();
        } else if outcome.is_ok() {
            outcome = results::write(&work.shared, &batch)
                .await
                .map_err(|error| format!("cannot finalize {}: {error}", batch.name()));
            finalization.report(&outcome);
        }
        if outcome.is_ok() {
            pause = FIRST_RETRY;
        } else {
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(RETRY_MAX);
        }
    }
}

/// Returns whether this worker is the batch's lead worker, which computes the forecast and writes the result files. The
/// lead worker is the one with the lowest number.
fn is_lead_worker(work: &BatchWork, progress: &Progress) -> bool {
    progress.workers.keys().next() == Some(&work.number)
}

impl Coordinator {
    async fn check_batch(&mut self, work: &BatchWork, batch: &Batch) -> Result<(), Error> {
        let progress = &batch.progress;
        self.detect_dead_workers(work, batch).await?;
        self.record_throughput(progress);
        if progress.finalizing_at.is_some() || progress.ending.is_some() {
            return Ok(());
        }
        if !progress.is_judged && batch.has_cost_sample() {
            check_budget(work, batch).await?;
        }
        if is_lead_worker(work, progress) && self.last_forecast_at.is_none_or(|at| at.elapsed() >= FORECAST_INTERVAL) {
            self.last_forecast_at = Some(Instant::now());
            self.update_forecast(work, batch).await?;
        }
        Ok(())
    }

    /// Marks other workers of the batch as dead if their heartbeat counter has not changed for `2 * LEASE`. Time is
    /// counted only while the calling worker can itself sync with the database.
    ///
    /// As a result, a database outage cannot cause a worker to be declared dead, and no clocks are compared across
    /// nodes.
    async fn detect_dead_workers(&mut self, work: &BatchWork, batch: &Batch) -> Result<(), Error> {
        let workers = &batch.progress.workers;
        let now = Instant::now();
        if self.last_check_at.replace(now).is_none_or(|last_check_at| now - last_check_at > LEASE) {
            self.heartbeats.clear();
        }
        self.heartbeats.retain(|worker, (beat, _)| workers.get(worker).is_some_and(|known| known.beat == *beat));
        for (&number, worker) in workers {
            let (beat, since) = *self.heartbeats.entry(number).or_insert((worker.beat, now));
            if now - since >= 2 * LEASE {
                tracing::warn!(
                    batch = batch.name(),
                    node = worker.node,
                    "a node is unresponsive; reassigning its batch requests to other nodes"
                );
                work.shared.store.mark_worker_dead(batch.id, number, beat).await.map_err(database_error)?;
            }
        }
        Ok(())
    }

    fn record_throughput(&mut self, progress: &Progress) {
        if progress.paused.is_some() || progress.service_in_use().is_some() {
            self.completed_samples.clear();
        } else if self.completed_samples.back().is_none_or(|(at, _)| at.elapsed() >= Duration::from_secs(1)) {
            self.completed_samples.push_back((Instant::now(), progress.totals.finished_lines()));
            self.completed_samples.retain(|(at, _)| at.elapsed() <= THROUGHPUT_WINDOW);
        }
    }

    fn throughput(&self) -> Option<f64> {
        // Skip the first second, which includes the initial burst and no responses to slow lines.
        let mut samples = self.completed_samples.iter().skip(1).skip_while(|(_, done)| *done == 0);
        let (from, before) = *samples.next()?;
        let (to, after) = *samples.last()?;
        (to - from >= THROUGHPUT_WINDOW_MIN).then(|| after.saturating_sub(before) as f64 / (to - from).as_secs_f64())
    }

    async fn update_forecast(&mut self, work: &BatchWork, batch: &Batch) -> Result<(), Error> {
        let shared = &work.shared;
        let progress = &batch.progress;
        let limits = Limits::for_model(&shared.app, &batch.model);
        let throughput = self.throughput();
        let now = now();
        let (first_hour, weeks) = match &self.history {
            Some(history) => history,
            None => self.history.insert(load_usage_history(work, now).await?),
        };
        let outlook = ForecastInput {
            now,
            remaining_lines: batch.params.lines.saturating_sub(progress.totals.finished_lines()),
            line: LineSize::from_batch(batch),
            concurrency: limits.line_concurrency(&shared.config).saturating_mul(progress.workers.len() as u64),
            weeks: if limits.is_unlimited() { &[] } else { weeks },
            first_hour: *first_hour,
            caller_limits: Limits::for_caller(work.state().tenants.as_deref().unwrap_or_default()),
            limits,
            throughput,
        };
        let here = outlook.forecast();
        let is_recalled =
            progress.service.is_some() && provider_batch::should_finish_locally(batch, now, here.latest - now);
        let change = |progress: &mut Progress| {
            if is_recalled {
                progress.is_recalled = true;
                progress.service_ended.get_or_insert_with(|| {
                    "the deadline is near, so the gateway runs the remaining requests itself".to_owned()
                });
            }
            // No forecast is possible while the batch waits for budget or for a provider's batch API.
            let is_known =
                progress.paused.is_none() && progress.service_in_use().is_none() && progress.ending.is_none();
            progress.forecast = (is_known && progress.ended_at.is_none()).then_some(here);
        };
        shared.store.update_progress(batch.id, change).await.map(drop).map_err(database_error)
    }
}

/// Loads the past non-batch usage of the batch's model, for forecasting spare capacity. Returns the current hour
/// (counted from the Unix epoch) and one series of hourly usage per past week that had requests. Each series starts at
/// the same hour of the week as now and covers the batch's remaining completion window.
async fn load_usage_history(work: &BatchWork, now: u64) -> Result<(u64, Vec<Vec<HourlyUsage>>), Error> {
    let app = &work.shared.app;
    let batch = &work.batch;
    let first_hour = now / HOUR_US;
    let mut names = vec![batch.model.clone()];
    if let Some(found) = app.pools.find(&batch.model) {
        let aliases = app.pools.aliases();
        let others = aliases.iter().filter(|(_, model)| **model == found.model).map(|(alias, _)| alias.to_string());
        names.extend([found.model.to_string()].into_iter().chain(others));
        names.dedup();
    }
    let hours = 24 * batch.params.expires_at.saturating_sub(now).div_ceil(DAY_US).max(1);
    let mut weeks = Vec::new();
    for week in 1..=HISTORY_WEEKS {
        let from = first_hour.saturating_sub(week * 7 * 24);
        let used = work.shared.store.interactive_usage(&names, from..from + hours).await.map_err(database_error)?;
        if !used.is_empty() {
            weeks.push((from..from + hours).map(|hour| used.get(&hour).copied().unwrap_or_default()).collect());
        }
    }
    Ok((first_hour, weeks))
}

/// Fails a batch if the estimated cost of its remaining requests exceeds the budget that will be available before its
/// completion window ends.
async fn check_budget(work: &BatchWork, batch: &Batch) -> Result<(), Error> {
    let app = &work.shared.app;
    let caller = work.caller().await?;
    let now = now();
    let session = app.admission.batch_session(&caller, batch).await?;
    let mut tenants = caller_limits(app, &caller, &batch.model).to_vec();
    tenants.extend(session.iter().flat_map(|session| &session.tenants));
    let money =
        app.admission.budget_within(&tenants, Duration::from_micros(batch.params.expires_at.saturating_sub(now)));
    let short = money.zip(batch.remaining_cost()).filter(|((_, money), rest)| rest > money);
    let problem = short.map(|((scope, money), rest)| {
        let totals = &batch.progress.totals;
        let owner = match scope.kind {
            ScopeKind::Key => "your API key".to_owned(),
            ScopeKind::User => {
                caller.user_name().map_or_else(|| "your user account".to_owned(), |name| format!("user \"{name}\""))
            }
            ScopeKind::Team if caller.ancestor_names().iter().any(|(team, _)| team.owns(scope)) => {
                "a parent team".to_owned()
            }
            ScopeKind::Team => {
                caller.team_name().map_or_else(|| "your team".to_owned(), |name| format!("team \"{name}\""))
            }
            ScopeKind::Session => "its session".to_owned(),
        };
        let message = format!(
            "This batch would cost about {}, but the budget of {owner} has only {} left for it. Results are \
             available for the first {}, which cost {}. Submit the remaining requests after the budget resets or is \
             raised.",
            base::format::money(totals.cost.saturating_add(rest)),
            base::format::money(money),
            base::format::plural(totals.finished_lines(), "request"),
            base::format::money(totals.cost),
        );
        Problem { code: "insufficient_quota".to_owned(), message, line: None, param: None }
    });
    let change = |progress: &mut Progress| {
        let is_first = !std::mem::replace(&mut progress.is_judged, true);
        if let Some(problem) = problem.filter(|_| is_first)
            && progress.stop_new_lines(EndReason::Failed, now)
        {
            progress.problems.push(problem);
        }
    };
    work.shared.store.update_progress(batch.id, change).await.map(drop).map_err(database_error)
}
