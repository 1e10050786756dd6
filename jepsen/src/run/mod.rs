//! Orchestrates one run: starts the processes, runs clients and nemeses, repairs faults, waits until the cluster is
//! idle, collects data, checks the history, and writes the report.

mod allowances;
mod clients;
mod collect;
mod monitors;

use crate::checker::{self, Verdict};
use crate::client::{PURSE_TOKENS, set_limits};
use crate::db::{Binaries, Db, EarlyExit, Setup};
use crate::fabric;
use crate::history::{Distances, EventKind, FINAL_STAGE, Header, Outcome, Pool, Recorder, RunHistory, Tenant};
use crate::nemesis::{self, NemesisEnv, Requirement, RunProperties};
use crate::report;
use crate::workload::{Key, Workload};
use anyhow::Context;
use indicatif::ProgressBar;
use monitors::{drain_upstream, show_progress, wait_cluster_idle, watch_nodes, watch_stalls};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// The time allowed for the test clients to stop at the end of a run. It is longer than their request timeout, so that
/// their last requests can finish.
const CLIENT_STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum time by which a run is extended so that every selected nemesis can inject its fault at least once.
const OVERTIME_MAX: Duration = Duration::from_secs(180);
/// The gateway's default number of Raft log entries between snapshots.
const DEFAULT_SNAPSHOT: u64 = 20_000;

/// The settings of one fault-injection test run, such as its seed, cluster size, workloads and nemeses.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) nodes: u64,
    pub(crate) time: Duration,
    pub(crate) workloads: Vec<&'static Workload>,
    pub(crate) nemesis: String,
    /// The simulated round-trip time and jitter of each network link, which apply for the whole run.
    pub(crate) distances: Distances,
    /// Whether every link uses TLS.
    pub(crate) tls: bool,
    pub(crate) binaries: Binaries,
    /// Whether the nodes run the gateway's test build, which gives each node simulated clocks that faults can skew.
    pub(crate) with_clocks: bool,
    /// The name of the deliberate defect to enable in the gateways during a self-test, or `None` for a normal run.
    pub(crate) sabotage: Option<String>,
    /// The `(name, reason)` of a harness feature that had to be skipped because this machine does not support it, e.g.
    /// network namespaces.
    pub(crate) skipped: Option<(String, String)>,
    /// The directory to which the report is written.
    pub(crate) out: PathBuf,
    /// The command line that repeats this run.
    pub(crate) command: String,
}

/// Executes a plan, checks the history and writes the report. Always terminates every process that it started.
///
/// # Errors
/// Returns an error if the harness or the machine fails, in which case there is no verdict.
pub(crate) async fn run(plan: &Plan, bar: &ProgressBar) -> anyhow::Result<Verdict> {
    let nodes_dir = plan.out.join("nodes");
    std::fs::create_dir_all(&nodes_dir).with_context(|| format!("cannot create {}", nodes_dir.display()))?;
    let nodes_dir = nodes_dir.canonicalize()?;
    let recorder = Arc::new(Recorder::new(&plan.out.join(report::HISTORY))?);
    let worked = execute(plan, &nodes_dir, &recorder, bar).await;
    let history = recorder.finish();
    keep_logs(&plan.out, &nodes_dir);
    worked?;
    let history = history?;
    bar.set_message("checking");
    // A search can take a long time, and Ctrl-C must still work during it.
    let judged = tokio::task::spawn_blocking(move || (checker::check_all(&history), history));
    let (findings, history) = judged.await.context("a checker panicked")?;
    let verdict = report::write(&plan.out, &history, &findings, &plan.command)?;
    Ok(verdict)
}

async fn execute(plan: &Plan, dir: &Path, recorder: &Arc<Recorder>, bar: &ProgressBar) -> anyhow::Result<()> {
    let pools: Vec<Pool> = plan.workloads.iter().flat_map(|workload| (workload.pools)()).collect();
    let named = nemesis::parse_lanes(&plan.nemesis)?;
    let tenants: Vec<Tenant> = plan.workloads.iter().flat_map(|workload| (workload.tenants)()).collect();
    let is_contended = pools.iter().any(|pool| pool.is_contended) || tenants.iter().any(|tenant| tenant.is_contended);
    let properties = RunProperties {
        nodes: plan.nodes,
        has_clocks: plan.with_clocks,
        has_previous: plan.binaries.previous.is_some(),
        measured: is_contended.then_some(plan.time),
    };
    let (lanes, skipped) = nemesis::lanes(&named, plan.seed, &properties);
    let requested = named.iter().flatten().map(|nemesis| nemesis.name.to_owned());
    let requested = requested.filter(|name| skipped.iter().all(|(other, _)| other != name)).collect();
    let purses = plan.workloads.iter().flat_map(|workload| (workload.keys)()).filter(|key| key.purse.is_some());
    recorder.record(EventKind::Run(Header {
        seed: plan.seed,
        nodes: plan.nodes,
        time_s: plan.time.as_secs(),
        workloads: plan.workloads.iter().map(|workload| workload.name.to_owned()).collect(),
        nemesis: plan.nemesis.clone(),
        asked: requested,
        fabric: match fabric::is_inside() {
            _ if plan.nodes == 1 => "none",
            true => "network namespaces, bridges and nftables",
            false => "a TCP proxy per directed link",
        }
        .to_owned(),
        distances: plan.distances,
        purses: purses.map(|key| key.name.to_owned()).collect(),
        pools: pools.clone(),
        tenants,
        worker_threads: std::thread::available_parallelism().map_or(2, |count| count.get() as u64),
        skipped: skipped.into_iter().chain(plan.skipped.clone()).collect(),
    }));
    bar.set_message("starting");
    recorder.record_stage("start");
    let needs = |requirement| {
        named
            .iter()
            .flatten()
            .any(|nemesis| nemesis.needs == requirement && (nemesis.skip_reason)(&properties).is_none())
    };
    let setup = Setup {
        binaries: plan.binaries.clone(),
        nodes: plan.nodes,
        snapshot_entries: if needs(Requirement::LongLog) && !needs(Requirement::Snapshots) {
            DEFAULT_SNAPSHOT
        } else {
            200
        },
        with_disks: needs(Requirement::Disk),
        with_postgres: needs(Requirement::Postgres) || !plan.distances.postgres.is_zero(),
        with_redis: needs(Requirement::Redis) || !plan.distances.redis.is_zero(),
        distances: plan.distances,
        tls: plan.tls,
        with_proxies: needs(Requirement::Proxies),
        with_clocks: plan.with_clocks,
        with_previous: needs(Requirement::Previous),
        sabotage: plan.sabotage.clone(),
    };
    let admin_pool = needs(Requirement::Pool).then(nemesis::administered_pool);
    let pools: Vec<Pool> = pools.into_iter().chain(admin_pool).collect();
    let db = Arc::new(Db::start(&setup, dir, &pools).await?);
    let outcome = run_workloads(plan, &db, recorder, lanes, bar).await;
    db.stop().await;
    outcome
}

async fn run_workloads(
    plan: &Plan,
    db: &Arc<Db>,
    recorder: &Arc<Recorder>,
    lanes: Vec<nemesis::Lane>,
    bar: &ProgressBar,
) -> anyhow::Result<()> {
    let keys = create_keys(plan, db).await?;
    recorder.record_stage("work");
    let until = Instant::now() + plan.time;
    let mut side = JoinSet::new();
    side.spawn(watch_stalls(recorder.clone()));
    side.spawn(watch_nodes(db.clone(), recorder.clone()));
    side.spawn(drain_upstream(db.clone(), recorder.clone()));
    side.spawn(show_progress(bar.clone(), recorder.clone(), plan.time));
    let mut nemeses = JoinSet::new();
    for lane in lanes {
        let env = NemesisEnv { db: db.clone(), recorder: recorder.clone() };
        nemeses.spawn(async move { lane.run(&env, until, until + OVERTIME_MAX).await });
    }
    let (over, is_over) = tokio::sync::watch::channel(false);
    let mut clients = clients::start_clients(plan, db, recorder, &keys, &is_over)?;
    while nemeses.join_next().await.is_some() {}
    sleep_until(until).await;
    over.send_replace(true);
    bar.set_message("healing");
    recorder.record_stage("mend");
    let healed = db.heal().await;
    let ended = tokio::time::timeout(CLIENT_STOP_TIMEOUT, async { while clients.join_next().await.is_some() {} }).await;
    ended.context("the clients did not stop")?;
    if let Err(error) = healed {
        side.shutdown().await;
        let ended = error.downcast_ref::<EarlyExit>().is_some();
        recorder.record(EventKind::Unmended { error: format!("{error:#}"), ended });
        return Ok(());
    }
    bar.set_message("waiting for the cluster to become idle");
    recorder.record_stage("quiet");
    wait_cluster_idle(db).await;
    side.shutdown().await;
    bar.set_message("collecting");
    recorder.record_stage(FINAL_STAGE);
    collect::collect(plan, db, recorder, &keys).await
}

/// Creates the users, teams and keys, and returns the key secrets by name.
async fn create_keys(plan: &Plan, db: &Db) -> anyhow::Result<HashMap<&'static str, String>> {
    let tenants: Vec<Tenant> = plan.workloads.iter().flat_map(|workload| (workload.tenants)()).collect();
    for owner in tenants.iter().filter(|tenant| tenant.kind != "key") {
        db.admin().create_owner(owner).await?;
    }
    let mut keys = HashMap::new();
    for Key { name, fields, purse, .. } in plan.workloads.iter().flat_map(|workload| (workload.keys)()) {
        let mut fields = fields;
        fields["name"] = name.into();
        for tenant in tenants.iter().filter(|tenant| tenant.keys.iter().any(|key| key == name)) {
            match tenant.kind.as_str() {
                "key" => set_limits(&mut fields, tenant),
                owner => fields[owner] = tenant.name.as_str().into(),
            }
        }
        keys.insert(name, db.admin().create_key(&fields).await?.key);
        if let Some(limit) = purse {
            let used = i64::try_from(limit - PURSE_TOKENS)?;
            let outcome = db.admin().adjust_usage(db.node(1)?, name, used).await;
            anyhow::ensure!(matches!(outcome, Outcome::Ok(_)), "cannot set up the quota of key {name}: {outcome:?}");
        }
    }
    Ok(keys)
}

/// Moves the logs and configurations into the report folder, and removes the nodes' other files.
fn keep_logs(out: &Path, nodes_dir: &Path) {
    let logs = out.join("logs");
    // Ignore errors, because a report without a log is better than no report.
    let _ = std::fs::create_dir_all(&logs);
    for entry in std::fs::read_dir(nodes_dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.extension().is_some_and(|ending| ending == "log" || ending == "toml")
            && let Some(name) = path.file_name()
        {
            let _ = std::fs::rename(&path, logs.join(name));
        }
    }
    let _ = std::fs::remove_dir_all(nodes_dir);
}

/// Runs the checkers again on the history in the report directory `dir` and rewrites the report. Returns the verdict
/// and the report text.
pub(crate) fn recheck(dir: &Path, command: &str) -> anyhow::Result<(Verdict, String)> {
    let history = RunHistory::read(&dir.join(report::HISTORY))?;
    let findings = checker::check_all(&history);
    let verdict = report::write(dir, &history, &findings, command)?;
    Ok((verdict, report::format_verdict(verdict, &history, &findings, command)))
}
