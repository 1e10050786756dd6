//! Starts admission control: registers the node with the ledger, creates the configured pools, and settles the
//! reservations that the node's earlier process runs left open.

use super::restart_refunds::PastUsage;
use super::shares::Shares;
use super::waiting::SharedAdmission;
use super::{Admission, LEADER_WAIT_TIMEOUT, serving_level};
use base::clock;
use futures_util::future::BoxFuture;
use gateway_config::calendar::Calendar;
use gateway_config::{Config, Policy, Target};
use ledger::entry::{Op, Outcome};
use ledger::model::{DegradedMode, Incarnation, NodeId, PoolLimits, Windows};
use ledger::policy;
use raft::group::Role;
use raft::{Group, Leader, ProposeError, Replica};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use store::usage::request_log::LogRecord;
use store::usage::{Journal, LogWrite, PreviousRun};
use tokio::sync::watch;

/// The delay between retries of a ledger proposal during startup, while the cluster has no leader. The delay starts
/// only after a proposal has failed, so it does not need to allow for network latency.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The admission settings of this node.
#[derive(Clone)]
pub struct Options {
    /// The ID of this node.
    pub node: NodeId,
    /// The number that identifies this start of the node's process (see `raft::incarnation::next`). It is higher than
    /// the numbers of all earlier starts, but it is not a count, because it grows by a random step.
    pub start_number: u64,
    /// Whether limits are enforced. If `false`, every request is admitted.
    pub enabled: bool,
    /// The leader's scheduling policy.
    pub policy: policy::Config,
    /// The maximum number of queued requests per pool and priority.
    pub queue_depth: usize,
    /// The time without a reply from the leader after which the node considers itself cut off from the cluster, and
    /// applies each pool's degraded mode.
    pub degraded_after: Duration,
    /// The percentage of a model's limits that is split among the nodes if the model's degraded mode is `fair_share`. A
    /// node that is cut off from the cluster can keep using its part.
    pub share_percent: u8,
    /// The directory in which the node stores its fixed shares of pool capacity.
    pub data_dir: PathBuf,
    /// The configured pools. Each is created unless the ledger already has a pool with that name.
    pub pools: Vec<PoolSeed>,
    /// The calendar that defines quota windows.
    pub calendar: Calendar,
    /// Whether request log entries are stored, instead of only counting toward statistics.
    pub stores_requests: bool,
    /// Becomes `true` once the cluster is at [`ledger::SERVING_LEVEL`], so that no member runs a release before 0.3.0.
    pub has_serving_level: watch::Sender<bool>,
}

impl Options {
    /// Creates options from the configuration. The caller must fill in `node` and `start_number`.
    pub fn from_config(config: &Config) -> Self {
        let scheduling = &config.scheduling;
        let discipline = match scheduling.policy {
            Policy::Strict => policy::Discipline::Strict,
            Policy::WeightedFair => policy::Discipline::WeightedFair,
            Policy::Hybrid => policy::Discipline::Hybrid,
        };
        // Without priorities, aging would be the only way for a request to overtake others, so it is disabled.
        let aging_quantum_ms = if scheduling.priority_enabled { scheduling.aging_quantum_ms } else { 0 };
        Self {
            node: NodeId::default(),
            start_number: 0,
            enabled: scheduling.enabled,
            policy: policy::Config {
                discipline,
                levels: scheduling.priority_levels,
                aging_us: aging_quantum_ms.saturating_mul(1_000),
            },
            queue_depth: usize::try_from(scheduling.queue_depth).unwrap_or(usize::MAX),
            degraded_after: Duration::from_secs(5),
            share_percent: scheduling.fair_share_percent,
            data_dir: PathBuf::new(),
            pools: pool_seeds(config).collect(),
            // Configuration validation reports an unknown time zone before anything starts.
            calendar: Calendar::for_zone(&config.quotas.time_zone).unwrap_or_else(|_| Calendar::utc()),
            stores_requests: config.usage.decisions_days > 0,
            has_serving_level: watch::Sender::default(),
        }
    }
}

/// Returns the definitions of the ledger pools that the configuration needs: one for each model, and one for each
/// target that has its own limits.
pub fn pool_seeds(config: &Config) -> impl Iterator<Item = PoolSeed> + '_ {
    let scheduling = &config.scheduling;
    config.pools().flat_map(move |(name, pool)| {
        let pool_seed = PoolSeed {
            name: name.into(),
            limits: scheduling.capacity_model.enforced_limits(pool.limits()),
            context: Some(pool.max_context_length).filter(|&context| context > 0),
            request_max: pool.request_timeout(),
            mode: pool.degraded_mode.resolve(scheduling.degraded_mode),
            is_target: false,
        };
        let of_target = |target: &Target| {
            let name = target.limits_pool_name(name)?.into();
            let limits = scheduling.capacity_model.enforced_limits(target.limits());
            Some(PoolSeed { name, limits, context: None, is_target: true, ..pool_seed.clone() })
        };
        let target_seeds: Vec<PoolSeed> = pool.targets.iter().filter_map(of_target).collect();
        std::iter::once(pool_seed).chain(target_seeds)
    })
}

/// The configured definition of a pool (a model, or a target with its own limits), from which the pool is created in
/// the ledger at startup.
#[derive(Clone, Debug)]
pub struct PoolSeed {
    /// The pool's name.
    pub name: Arc<str>,
    /// The pool's limits.
    pub limits: PoolLimits,
    /// The model's context window in tokens. `None` if it is not configured, or if this pool belongs to a target.
    pub context: Option<u64>,
    /// The maximum duration of a request.
    pub request_max: Duration,
    /// The way that a node handles the pool's requests while it cannot reach a majority of the cluster.
    pub mode: DegradedMode,
    /// Whether this pool holds the limits of a single target instead of a model. Its usage is recorded under the
    /// model's pool.
    pub is_target: bool,
}

/// An error that prevents admission from starting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// The node cannot participate in the cluster.
    #[error("cannot access the cluster state: {0}")]
    Ledger(String),
    /// The journal cannot be written.
    #[error("cannot write to the usage journal: {0}")]
    Journal(String),
    /// The file that stores this node's fixed shares of pool capacity cannot be read.
    #[error("cannot read this node's share of the model limits: {0}")]
    Shares(String),
}

impl Admission {
    /// Starts admission control on this node. It registers this process with the ledger, settles the reservations that
    /// earlier runs left open, creates missing pools and starts renewing the node's capacity lease.
    pub fn start<'a>(
        group: Group<Replica>,
        options: Options,
        journal: &'a Journal,
    ) -> BoxFuture<'a, Result<(Self, NodeLedger), StartError>> {
        Box::pin(async move {
            let Options { queue_depth, degraded_after, ref policy, ref calendar, .. } = options;
            let shared = SharedAdmission::new(queue_depth, degraded_after, policy.clone(), calendar.clone());
            let shares = Shares::open(options.data_dir.clone(), options.node);
            let shares = shares.map_err(|error| StartError::Shares(error.to_string()))?;
            let waiting = shared.clone();
            let leader =
                Leader::start(group, options.policy.clone(), Box::new(move |reply| waiting.handle_reply(&reply)));
            shared.set_leader(leader.clone());
            let jobs = leader.group().jobs().clone();
            jobs.critical("lease-holder", shared.clone().run(shares));
            let Options { node, share_percent, ref pools, .. } = options;
            let ledger = NodeLedger {
                shared: shared.clone(),
                leader: leader.clone(),
                node,
                share_percent,
                pools: pools.clone(),
            };
            let enabled = options.enabled;
            let (sender, outcome) = tokio::sync::oneshot::channel();
            let taking_part = join_ledger(shared.clone(), leader, options, journal.clone());
            jobs.critical("admission-start", async move {
                // Startup reports the error itself while it still waits.
                if let Err(Err(error)) = sender.send(taking_part.await) {
                    tracing::error!(%error, "this node cannot admit requests");
                }
            });
            match tokio::time::timeout(LEADER_WAIT_TIMEOUT, outcome).await {
                Ok(Ok(taken)) => taken?,
                Ok(Err(_)) => return Err(StartError::Ledger("the admission startup task panicked".to_owned())),
                Err(_) if shared.upgrade_blocker().is_some() => {}
                // There is no leader yet. The node serves requests that need no lease, and joins as soon as a leader is
                // elected.
                Err(_) => tracing::warn!("the cluster has no leader yet; requests will wait until one is elected"),
            }
            Ok((Self { shared: enabled.then(|| shared.clone()), node: Some(shared) }, ledger))
        })
    }
}

/// This node's handle to the ledger, for code that displays the ledger or changes its limits.
#[derive(Clone)]
pub struct NodeLedger {
    /// This node's admission state, which includes its request queues.
    pub shared: Arc<SharedAdmission>,
    /// The handle for communicating with the leader.
    pub leader: Leader,
    /// The ID of this node.
    pub node: NodeId,
    /// The percentage of a model's limits that is split among the nodes if the model's degraded mode is `fair_share`. A
    /// node that is cut off from the cluster can keep using its part.
    pub share_percent: u8,
    /// The configured pools.
    pub pools: Vec<PoolSeed>,
}

/// Registers this process with the ledger, settles the reservations of the node's earlier runs and creates missing
/// pools. Then enables admission on the node.
async fn join_ledger(
    shared: Arc<SharedAdmission>,
    leader: Leader,
    options: Options,
    journal: Journal,
) -> Result<(), StartError> {
    serving_level::reach(&shared, &leader).await.map_err(StartError::Ledger)?;
    options.has_serving_level.send_replace(true);
    let incarnation = register_process(&leader, &options).await?;
    wait_for_registration(&leader, options.node, incarnation).await?;
    settle_past_incarnations(&leader, &options, &journal).await?;
    create_missing_pools(&leader, &options).await?;
    let stamp = leader.with_state(ledger::state::State::stamp);
    shared.mark_registered(options.node, incarnation, stamp);
    shared.reload_pools();
    shared.update_quota_windows();
    Ok(())
}

async fn register_process(leader: &Leader, options: &Options) -> Result<Incarnation, StartError> {
    let up = Op::NodeUp { node: options.node, boot_id: clock::boot_id().into(), life: options.start_number };
    match propose(leader, vec![up]).await?.first() {
        Some(Outcome::Up(incarnation)) => Ok(*incarnation),
        _ => Err(StartError::Ledger("a newer process has already started with this node's ID".to_owned())),
    }
}

/// Waits until this node's copy of the ledger contains its registration. A proposal waits only briefly for that, and an
/// older copy lacks the charges to correct and the pools that already exist.
async fn wait_for_registration(leader: &Leader, node: NodeId, incarnation: Incarnation) -> Result<(), StartError> {
    while leader.with_state(|state| state.lease_id(node)).is_none_or(|lease| lease.incarnation < incarnation) {
        let stopped = leader.group().watch_fatal_error().borrow().clone();
        if let Some(reason) = stopped {
            return Err(StartError::Ledger(reason));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Ok(())
}

/// Corrects what the ledger charged for this node's earlier process runs (incarnations), using the actual usage in the
/// journal.
///
/// The ledger has charged every open reservation of those processes in full. A completed request is corrected to its
/// actual usage. A request that was never sent is charged nothing, provided that the journal is complete. Each
/// unfinished request gets exactly one usage record. If the journal is incomplete, the charges that match no recorded
/// request get one usage record per pool, with the status `lost`.
async fn settle_past_incarnations(leader: &Leader, options: &Options, journal: &Journal) -> Result<(), StartError> {
    let recovered = journal.recover();
    let charged = leader.with_state(|state| state.correctable_charges(options.node));
    let failed = |error: std::io::Error| StartError::Journal(error.to_string());
    let mut corrections = Vec::new();
    let mut losses = leader.with_state(|state| state.losses(options.node));
    let of_targets = options.pools.iter().filter(|seed| seed.is_target).map(|seed| &seed.name);
    let of_targets: BTreeSet<&Arc<str>> = of_targets.collect();
    losses.retain(|loss| !of_targets.contains(&loss.pool));
    let past = PastUsage::read(journal, &recovered, &charged, &losses)
        .map_err(|error| StartError::Journal(error.to_string()))?;
    for (incarnation, seq, charged) in charged {
        let used = past.actual_spend(incarnation, seq, charged, recovered.is_complete);
        corrections.push(Op::Correct { node: options.node, incarnation, seq, used });
    }
    for ops in corrections.chunks(500) {
        propose(leader, ops.to_vec()).await?;
    }
    for left in &recovered.open {
        let mut record = LogRecord::lost(&left.intent);
        journal.write_off(&left.intent, Some(LogWrite::new(&mut record, options.stores_requests))).map_err(failed)?;
    }
    if recovered.previous_run != PreviousRun::SameBoot {
        for ((incarnation, pool), tokens) in past.unaccounted_tokens(&losses) {
            tracing::warn!(
                pool,
                tokens,
                "charged reserved tokens in full because the usage journal does not show how many were used"
            );
            journal.write_off_remainder(incarnation, pool, tokens).map_err(failed)?;
        }
    }
    Ok(())
}

/// Creates the configured pools that the ledger does not have yet. In a new ledger, also opens the first quota windows,
/// because usage outside any window would not be counted.
async fn create_missing_pools(leader: &Leader, options: &Options) -> Result<(), StartError> {
    let stamp = leader.ledger_time();
    let missing: Vec<Op> = leader.with_state(|state| {
        let mut missing = Vec::new();
        if state.windows() == Windows::default() {
            let Windows { day, month, quarter } = options.calendar.windows(clock::wall_us());
            missing.extend([Op::RollDay { day }, Op::RollMonth { month }, Op::RollQuarter { quarter }]);
        }
        for seed in &options.pools {
            let known = state.pool(&seed.name, stamp);
            if known.is_none() {
                missing.push(seed.creation_op());
            }
            let has_mode = known.is_some_and(|pool| pool.mode.is_some());
            if !has_mode && seed.mode != DegradedMode::FailClosed {
                missing.push(degraded_mode_op(leader, &seed.name, seed.mode, options.share_percent));
            }
        }
        missing
    });
    if !missing.is_empty() {
        propose(leader, missing).await?;
    }
    Ok(())
}

/// Returns the ledger operation that sets a pool's degraded mode, which determines how nodes serve the pool when they
/// are cut off from the cluster. The current Raft voters become the nodes among which `share_percent` of the pool's
/// capacity is split.
pub fn degraded_mode_op(leader: &Leader, pool: &Arc<str>, mode: DegradedMode, share_percent: u8) -> Op {
    let voters = leader.group().members().into_iter().filter(|member| member.role == Role::Voter);
    let owners = voters.map(|member| NodeId(member.id)).collect();
    Op::SetMode { pool: pool.clone(), mode, share_percent, owners }
}

impl PoolSeed {
    /// Returns the operation that creates the pool in the ledger with its limits.
    pub fn creation_op(&self) -> Op {
        Op::SetPool { name: self.name.clone(), limits: self.limits, request_us_max: self.request_us_max() }
    }

    /// Returns the maximum duration of a request, in microseconds.
    pub fn request_us_max(&self) -> u64 {
        u64::try_from(self.request_max.as_micros()).unwrap_or(u64::MAX)
    }
}

/// Proposes `ops` to the ledger, retrying until there is a leader, and returns their outcomes. Retrying is safe,
/// because every operation that this module proposes can be repeated.
async fn propose(leader: &Leader, ops: Vec<Op>) -> Result<Vec<Outcome>, StartError> {
    loop {
        match leader.propose(ops.clone()).await {
            Ok(outcomes) => return Ok(outcomes),
            Err(ProposeError::Stopped(reason)) => return Err(StartError::Ledger(reason)),
            Err(ProposeError::NotLeader { .. } | ProposeError::Indeterminate) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::state::State;
    use raft::group::Settings;
    use store::usage::JournalOptions;

    #[tokio::test]
    async fn the_first_windows_exist_before_any_usage_is_counted() {
        let dir = tempfile::tempdir().unwrap();
        let group = Group::start(Settings::new(dir.path(), 1), Replica::new()).await.unwrap();
        let journal = Journal::open(&dir.path().join("usage"), &JournalOptions::default()).unwrap();
        let config = Options::from_config(&Config::default());
        let options = Options { node: NodeId(1), start_number: 1, data_dir: dir.path().to_owned(), ..config };
        let (_admission, ledger) = Admission::start(group, options, &journal).await.unwrap();
        let shown = Calendar::utc().windows(clock::wall_us());
        let first = ledger.leader.with_state(State::windows);
        assert!(first == shown || first.day + 1 == shown.day, "{first:?}");
    }
}
