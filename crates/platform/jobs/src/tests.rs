//! Tests of the job runner and of the blocking helpers.

use crate::job::Backoff;
use crate::{Job, JobStatus, Jobs, Schedule, blocking};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

const TICK: Duration = Duration::from_millis(5);
const HOUR: Duration = Duration::from_secs(3_600);
const PATIENCE: Duration = Duration::from_secs(20);

fn status(jobs: &Jobs, name: &str) -> JobStatus {
    jobs.statuses().into_iter().find(|status| status.name == name).unwrap()
}

async fn until(is_so: impl Fn() -> bool) {
    let wait = async {
        while !is_so() {
            sleep(TICK).await;
        }
    };
    timeout(PATIENCE, wait).await.unwrap();
}

/// Schedules a job that counts its runs.
fn counting(jobs: &Jobs, job: Job, schedule: Schedule) -> Arc<AtomicU32> {
    let runs = Arc::new(AtomicU32::new(0));
    jobs.schedule(job, schedule, runs.clone(), |runs| {
        runs.fetch_add(1, SeqCst);
        Box::pin(async { Ok(()) })
    });
    runs
}

#[tokio::test]
async fn a_scheduled_job_runs_again_after_a_panic_and_after_an_error() {
    let jobs = Jobs::default();
    let job = jobs.schedule(Job::new("a"), Schedule::until_success(TICK), 0, |runs| {
        *runs += 1;
        assert!(*runs > 1, "deliberate");
        Box::pin(async move { if *runs == 2 { Err("the second run fails".into()) } else { Ok(()) } })
    });
    timeout(PATIENCE, job).await.unwrap().unwrap();
    let status = status(&jobs, "a");
    assert_eq!((status.panics, status.failures, status.instances), (1, 1, 0));
    assert!(status.last_success_us.is_some() && status.since_panic.is_some());
}

#[tokio::test]
async fn a_loop_restarts_after_a_panic_with_its_queue_and_only_reported_runs_count() {
    let jobs = Jobs::default();
    let (sender, receiver) = mpsc::unbounded_channel::<bool>();
    jobs.supervise(Job::new("a"), receiver, |receiver, reporter| {
        Box::pin(async move {
            while let Some(is_valid) = receiver.recv().await {
                assert!(is_valid, "deliberate");
                reporter.success();
            }
        })
    });
    sender.send(false).unwrap();
    until(|| status(&jobs, "a").panics == 1).await;
    assert_eq!(status(&jobs, "a").last_success_us, None);
    sender.send(true).unwrap();
    until(|| status(&jobs, "a").last_success_us.is_some()).await;
}

#[tokio::test]
async fn a_critical_task_is_fatal_only_if_it_panics() {
    let jobs = Jobs::default();
    jobs.critical("completes", async {}).await.unwrap();
    jobs.critical("lease", async { panic!("deliberate") }).await.unwrap();
    assert_eq!(jobs.fatal().await, "the critical task `lease` panicked: deliberate");
}

#[tokio::test]
async fn a_job_waits_for_leadership_and_for_the_database() {
    let jobs = Jobs::default();
    let is_leader = Arc::new(AtomicBool::new(false));
    let is_down = Arc::new(AtomicBool::new(true));
    let check = |flag: Arc<AtomicBool>| move || flag.load(SeqCst);
    jobs.set_leader_check(check(is_leader.clone()));
    jobs.set_database_check(check(is_down.clone()));
    let on_leader = counting(&jobs, Job::new("leader").leader_only(), Schedule::every(HOUR).first_after(TICK));
    let on_database = counting(&jobs, Job::new("database").needs_database(), Schedule::every(TICK));
    let always = counting(&jobs, Job::new("always"), Schedule::every(TICK));
    until(|| always.load(SeqCst) > 5).await;
    assert_eq!((on_leader.load(SeqCst), on_database.load(SeqCst)), (0, 0));
    assert_eq!(status(&jobs, "leader").last_success_us, None, "a skipped run is not a success");
    is_leader.store(true, SeqCst);
    is_down.store(false, SeqCst);
    until(|| on_leader.load(SeqCst) == 1 && on_database.load(SeqCst) > 0).await;
}

#[tokio::test]
async fn stopping_cancels_hung_jobs_and_completes_final_runs() {
    let jobs = Jobs::default();
    jobs.schedule(Job::new("hung"), Schedule::every(TICK), (), |()| Box::pin(std::future::pending()));
    jobs.supervise(Job::new("loop"), (), |(), _| Box::pin(std::future::pending()));
    jobs.supervise(Job::new("raft").survives_stop(), (), |(), _| Box::pin(std::future::pending()));
    let flushes = counting(&jobs, Job::new("flush"), Schedule::every(HOUR).with_final_run());
    let others = counting(&jobs, Job::new("other"), Schedule::every(HOUR));
    until(|| status(&jobs, "hung").running_for.is_some()).await;
    timeout(PATIENCE, jobs.stop()).await.unwrap();
    assert_eq!((flushes.load(SeqCst), others.load(SeqCst)), (1, 0));
    let active: Vec<_> = jobs.statuses().iter().filter(|job| job.instances > 0).map(|job| job.name).collect();
    assert_eq!(active, ["raft"]);
}

#[tokio::test]
async fn only_persistent_failures_are_reported_and_another_instance_does_not_hide_them() {
    let jobs = Jobs::default();
    jobs.set_database_check(|| true);
    let failing = jobs.reporter(Job::new("a"));
    let excused = [Job::new("b").uses_database(), Job::new("c").reported_elsewhere()].map(|job| jobs.reporter(job));
    let once = jobs.reporter(Job::new("d"));
    once.failure(&"disk full");
    for _ in 0..3 {
        excused.iter().chain([&failing]).for_each(|reporter| reporter.failure(&"disk full"));
    }
    jobs.reporter(Job::new("a")).success();
    until(|| status(&jobs, "a").failing.is_some()).await;
    let streaks: Vec<_> = jobs.statuses().into_iter().map(|job| job.failing.map(|streak| streak.error)).collect();
    assert_eq!(streaks, [Some("disk full".to_owned()), None, None, None]);
    assert_eq!(status(&jobs, "b").failures, 3);
    failing.success();
    assert!(status(&jobs, "a").failing.is_none());
}

#[test]
fn a_backoff_doubles_up_to_its_maximum() {
    let backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_secs(5) };
    assert_eq!([1, 2, 3, 4, u32::MAX].map(|failures| backoff.pause_after(failures).as_secs()), [1, 2, 4, 5, 5]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn other_tasks_run_while_the_only_worker_blocks_in_place() {
    let waits = tokio::spawn(async {
        let (sender, receiver) = std::sync::mpsc::channel();
        tokio::spawn(async move { sender.send(()) });
        blocking::in_place(|| receiver.recv_timeout(PATIENCE))
    });
    assert_eq!(waits.await.unwrap(), Ok(()));
}

#[test]
fn the_blocking_pool_shrinks_after_a_burst_while_work_continues() {
    const BURST: u32 = 64;
    let threads = Arc::new(AtomicU32::new(0));
    let started = threads.clone();
    let stopped = threads.clone();
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.on_thread_start(move || _ = started.fetch_add(1, SeqCst));
    builder.on_thread_stop(move || _ = stopped.fetch_sub(1, SeqCst));
    blocking::build_runtime(&mut builder).unwrap().block_on(async {
        let all_running = Arc::new(std::sync::Barrier::new(BURST as usize));
        let mut burst = tokio::task::JoinSet::new();
        for _ in 0..BURST {
            let all_running = all_running.clone();
            burst.spawn(blocking::run(move || _ = all_running.wait()));
        }
        burst.join_all().await;

        let steady_work = async {
            while threads.load(SeqCst) > BURST / 4 {
                blocking::run(|| ()).await;
                sleep(TICK).await;
            }
        };
        assert!(timeout(PATIENCE, steady_work).await.is_ok(), "{} threads remain", threads.load(SeqCst));
    });
}
