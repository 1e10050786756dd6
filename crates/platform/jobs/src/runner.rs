//! Starts jobs, restarts them after a panic, and stops them at shutdown.

use crate::job::{Backoff, Job, Outcome, Schedule};
use crate::status::{JobStatus, Registry, Reporter};
use base::clock;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::any::Any;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The pause before a job that panicked is restarted.
const RESTART_BACKOFF: Backoff = Backoff { first: Duration::from_millis(250), max: Duration::from_secs(30) };

/// If a supervised job runs for at least this long before it panics, its restart backoff resets to the shortest delay.
const STABLE_AFTER: Duration = Duration::from_secs(60);

/// The longest time between two checks of whether a postponed job may run.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time for which shutdown waits for a scheduled job's current run to complete before canceling it.
const STOP_GRACE: Duration = Duration::from_millis(500);

/// The runner that starts, restarts and stops the background jobs of a process. Clones refer to the same runner.
///
/// A job keeps its state when it is restarted after a panic, so that no queued work is lost. The state must therefore
/// be valid at every point at which a run can be interrupted.
#[derive(Clone, Default)]
pub struct Jobs(Arc<Inner>);

#[derive(Default)]
struct Inner {
    registry: Arc<Registry>,
    stop: CancellationToken,
    /// The tasks that [`Jobs::stop`] waits for.
    tasks: TaskTracker,
    /// A watch channel that holds the message of the first panic in a critical task, which tells the node to exit.
    /// `None` until such a panic occurs.
    fatal: watch::Sender<Option<String>>,
}

impl fmt::Debug for Jobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Jobs").finish_non_exhaustive()
    }
}

/// A job's state and code. It is a trait object so that the runner is compiled once, and not for each job.
trait Work: Send {
    fn start<'a>(&'a mut self, reporter: &'a Reporter) -> BoxFuture<'a, Outcome>;
}

struct ScheduledWork<S, F>(S, F);

impl<S: Send, F: Send + for<'a> FnMut(&'a mut S) -> BoxFuture<'a, Outcome>> Work for ScheduledWork<S, F> {
    fn start<'a>(&'a mut self, _: &'a Reporter) -> BoxFuture<'a, Outcome> {
        (self.1)(&mut self.0)
    }
}

struct SupervisedWork<S, F>(S, F);

impl<S: Send, F: Send + for<'a> FnMut(&'a mut S, &'a Reporter) -> BoxFuture<'a, ()>> Work for SupervisedWork<S, F> {
    fn start<'a>(&'a mut self, reporter: &'a Reporter) -> BoxFuture<'a, Outcome> {
        Box::pin((self.1)(&mut self.0, reporter).map(Ok))
    }
}

impl Jobs {
    /// Sets the function that returns whether this node is the Raft leader. Jobs marked [`Job::leader_only`] do not run
    /// until it is set. Only the first call has an effect.
    pub fn set_leader_check(&self, is_leader: impl Fn() -> bool + Send + Sync + 'static) {
        let _ = self.0.registry.is_leader.set(Box::new(is_leader));
    }

    /// Sets the function that returns whether the database is down, for jobs marked [`Job::needs_database`] or
    /// [`Job::uses_database`]. Only the first call has an effect.
    pub fn set_database_check(&self, is_down: impl Fn() -> bool + Send + Sync + 'static) {
        let _ = self.0.registry.database_is_down.set(Box::new(is_down));
    }

    /// Calls `run` with `state` on a schedule, and records each result. Dropping the handle leaves the job running.
    pub fn schedule<S, F>(&self, job: Job, schedule: Schedule, state: S, run: F) -> JoinHandle<()>
    where
        S: Send + 'static,
        F: for<'a> FnMut(&'a mut S) -> BoxFuture<'a, Outcome> + Send + 'static,
    {
        self.start(job, Some(schedule), Box::new(ScheduledWork(state, run)))
    }

    /// Starts a job whose `run` function contains its own loop. It runs until the function returns or the node stops,
    /// and is restarted after a panic. Dropping the handle leaves the job running.
    ///
    /// The loop must report the result of each iteration to its `Reporter`. Otherwise the job's status never shows a
    /// success.
    pub fn supervise<S, F>(&self, job: Job, state: S, run: F) -> JoinHandle<()>
    where
        S: Send + 'static,
        F: for<'a> FnMut(&'a mut S, &'a Reporter) -> BoxFuture<'a, ()> + Send + 'static,
    {
        self.start(job, None, Box::new(SupervisedWork(state, run)))
    }

    /// Spawns a task that must not be restarted after a panic. If it panics, [`Jobs::fatal`] returns so that the node
    /// can exit. [`Jobs::stop`] does not cancel the task.
    pub fn critical(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        self.start_critical(name, Box::pin(task))
    }

    /// Spawns a short task that must not be interrupted, even if its caller is canceled. [`Jobs::stop`] waits for it.
    pub fn complete<T: Send + 'static>(&self, task: BoxFuture<'static, T>) -> JoinHandle<T> {
        self.0.tasks.spawn(task)
    }

    /// Registers `job` without starting a task, and returns a handle for reporting its successes and failures. Use it
    /// for work that runs inside another job but needs its own status.
    pub fn reporter(&self, job: Job) -> Reporter {
        self.0.registry.reporter(job)
    }

    /// Returns the status of every job that has been started, ordered by name.
    pub fn statuses(&self) -> Vec<JobStatus> {
        self.0.registry.statuses()
    }

    /// Waits until a critical task has panicked, and returns an error message that identifies the task.
    pub async fn fatal(&self) -> String {
        let mut fatal = self.0.fatal.subscribe();
        let message = fatal.wait_for(Option::is_some).await.expect("the runner owns the sender");
        message.clone().unwrap_or_default()
    }

    /// Returns whether [`Jobs::stop`] has been called. A run that starts after that is the job's final run.
    pub fn is_stopping(&self) -> bool {
        self.0.stop.is_cancelled()
    }

    /// Cancels the jobs, and waits for them and for their final runs. Call it before closing the stores.
    pub async fn stop(&self) {
        self.0.stop.cancel();
        self.0.tasks.close();
        self.0.tasks.wait().await;
    }

    fn start(&self, job: Job, schedule: Option<Schedule>, work: Box<dyn Work>) -> JoinHandle<()> {
        let stop = if job.outlives_stores { CancellationToken::new() } else { self.0.stop.child_token() };
        let tracked = (!job.outlives_stores).then(|| self.0.tasks.token());
        let task = Task { work, reporter: self.reporter(job), stop };
        tokio::spawn(async move {
            match schedule {
                Some(schedule) => task.run_on_schedule(schedule).await,
                None => task.supervise().await,
            }
            drop(tracked);
        })
    }

    fn start_critical(&self, name: &'static str, task: BoxFuture<'static, ()>) -> JoinHandle<()> {
        let reporter = self.reporter(Job::new(name));
        let fatal = self.0.fatal.clone();
        tokio::spawn(async move {
            if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
                reporter.count_panic();
                let message = format!("the critical task `{name}` panicked: {}", panic_message(&*panic));
                fatal.send_modify(|first| _ = first.get_or_insert(message));
            }
        })
    }
}

/// One instance of a restartable job.
struct Task {
    work: Box<dyn Work>,
    reporter: Reporter,
    stop: CancellationToken,
}

/// The way in which a run ended.
#[derive(Clone, Copy)]
enum RunEnd {
    Succeeded,
    Failed,
    Panicked,
}

impl Task {
    async fn run_on_schedule(mut self, schedule: Schedule) {
        let stop = self.stop.clone();
        let mut pause = schedule.first;
        let mut failures = 0_u32;
        while stop.run_until_cancelled(sleep(pause)).await.is_some() {
            if !self.reporter.may_run() {
                pause = schedule.interval.unwrap_or(schedule.retry.first).min(RECHECK_INTERVAL);
                continue;
            }
            let overdue = async {
                stop.cancelled().await;
                sleep(STOP_GRACE).await;
            };
            let end = tokio::select! {
                end = self.run_once() => end,
                () = overdue, if !schedule.has_final_run => return,
            };
            failures = if matches!(end, RunEnd::Succeeded) { 0 } else { failures.saturating_add(1) };
            pause = match (end, schedule.interval) {
                (RunEnd::Succeeded, Some(interval)) => interval,
                (RunEnd::Succeeded, None) => return,
                (RunEnd::Failed, _) => schedule.retry.pause_after(failures),
                (RunEnd::Panicked, _) => {
                    schedule.retry.pause_after(failures).max(RESTART_BACKOFF.pause_after(failures))
                }
            };
        }
        if schedule.has_final_run
            && let Some(Err(error)) = self.call().await
        {
            tracing::warn!(job = self.reporter.name(), %error, "the final run of a background job failed");
        }
    }

    async fn run_once(&mut self) -> RunEnd {
        self.reporter.set_running(true);
        let outcome = self.call().await;
        self.reporter.set_running(false);
        let Some(outcome) = outcome else { return RunEnd::Panicked };
        self.reporter.report(&outcome);
        if outcome.is_ok() { RunEnd::Succeeded } else { RunEnd::Failed }
    }

    async fn supervise(mut self) {
        let stop = self.stop.clone();
        let restarting = async {
            let mut panics = 0_u32;
            loop {
                let started = clock::boot();
                if self.call().await.is_some() {
                    return;
                }
                let was_stable = clock::boot().saturating_sub(started) >= STABLE_AFTER;
                panics = if was_stable { 1 } else { panics.saturating_add(1) };
                sleep(RESTART_BACKOFF.pause_after(panics)).await;
            }
        };
        stop.run_until_cancelled(restarting).await;
    }

    /// Calls the job's code. Returns `None` if it panicked.
    async fn call(&mut self) -> Option<Outcome> {
        let Self { work, reporter, .. } = self;
        let result = AssertUnwindSafe(async { work.start(reporter).await }).catch_unwind().await;
        let report = |panic: Box<dyn Any + Send>| {
            reporter.count_panic();
            let panic = panic_message(&*panic);
            tracing::error!(job = reporter.name(), panic, "a background job panicked and will be restarted");
        };
        result.map_err(report).ok()
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}
