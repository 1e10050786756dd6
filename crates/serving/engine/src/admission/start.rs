//! How admission begins: the node is announced to the ledger, pools are seeded, what earlier lives left is charged.

use super::Admission;
use super::past::Past;
use super::shares::Shares;
use super::waiting::SharedAdmission;
use base::clock;
use futures_util::future::BoxFuture;
use ledger::entry::{Op, Outcome};
use ledger::model::{DegradedMode, Incarnation, NodeId, PoolLimits, Windows};
use ledger::policy;
use raft::group::Role;
use raft::upgrade::NotFinalized;
use raft::{Group, Leader, Replica, Unproposed};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use store::calendar::Calendar;
use store::config::{Config, Policy, Target};
use store::usage::{Journal, LastLife};

/// The retry interval for announcing the node while there is no leader. It starts after a failure, so distance cannot affect it.
const AGAIN: Duration = Duration::from_millis(200);

/// How long a start waits for the group's leader before the node serves without one.
pub(super) const START_WITHIN: Duration = Duration::from_secs(5);

/// How admission works on this node.
#[derive(Clone)]
pub struct Options {
    /// This node.
    pub node: NodeId,
    /// Which start of the node this is ([`raft::starts::next`]).
    pub life: u64,
    /// False: every request passes, and limits do not count.
    pub enabled: bool,
    /// How the leader schedules.
    pub policy: policy::Config,
    /// Most requests that wait, per pool and priority.
    pub queue_depth: usize,
    /// How long requests queue without an answer of the leader.
    pub degraded_after: Duration,
    /// How much of a pool in `fair_share` is shared out, in percent.
    pub share_percent: u8,
    /// Where the node writes what it owns.
    pub data_dir: PathBuf,
    /// Pools of the configuration, to be made where the ledger has none of that name.
    pub pools: Vec<Seed>,
    /// The calendar of quotas.
    pub calendar: Calendar,
}

impl Options {
    /// What the configuration says; the node and its life are the caller's to fill in.
    pub fn of(config: &Config) -> Self {
        let scheduling = &config.scheduling;
        let discipline = match scheduling.policy {
            Policy::Strict => policy::Discipline::Strict,
            Policy::WeightedFair => policy::Discipline::WeightedFair,
            Policy::Hybrid => policy::Discipline::Hybrid,
        };
        // Who waits long would pass others by it, where nobody else does.
        let aging_quantum_ms = if scheduling.priority_enabled { scheduling.aging_quantum_ms } else { 0 };
        Self {
            node: NodeId::default(),
            life: 0,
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
            pools: seeds(config).collect(),
            // A zone that does not exist is a problem of the configuration, found before anything starts.
            calendar: Calendar::of(&config.quotas.time_zone).unwrap_or_else(|_| Calendar::utc()),
        }
    }
}

/// What a configuration says of its pools, and of targets with limits of their own.
pub fn seeds(config: &Config) -> impl Iterator<Item = Seed> + '_ {
    let scheduling = &config.scheduling;
    config.pools().flat_map(move |(name, pool)| {
        let of_pool = Seed {
            name: name.into(),
            limits: scheduling.capacity_model.of(pool.limits()),
            context: Some(pool.max_context_length).filter(|&context| context > 0),
            request_max: pool.request_max(),
            mode: pool.degraded_mode.or(scheduling.degraded_mode),
            is_target: false,
        };
        let of_target = |target: &Target| {
            let name = target.own_pool(name)?.into();
            let limits = scheduling.capacity_model.of(target.limits());
            Some(Seed { name, limits, context: None, is_target: true, ..of_pool.clone() })
        };
        let of_targets: Vec<Seed> = pool.targets.iter().filter_map(of_target).collect();
        std::iter::once(of_pool).chain(of_targets)
    })
}

/// A pool of the configuration.
#[derive(Clone, Debug)]
pub struct Seed {
    /// Its label.
    pub name: Arc<str>,
    /// Its limits.
    pub limits: PoolLimits,
    /// Its longest context.
    pub context: Option<u64>,
    /// The longest that one of its requests lives.
    pub request_max: Duration,
    /// How nodes go on with it without a majority.
    pub mode: DegradedMode,
    /// It limits one target of another pool, which has the usage rows.
    pub is_target: bool,
}

/// Admission cannot begin.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// The group cannot take part.
    #[error("the ledger cannot be reached: {0}")]
    Ledger(String),
    /// The journal cannot be written.
    #[error("the usage journal cannot be written: {0}")]
    Journal(String),
    /// What the node owns of pools cannot be read.
    #[error("the node's shares of pools cannot be read: {0}")]
    Shares(String),
}

impl Admission {
    /// Announces this life of the node, charges what earlier ones left open, seeds the pools, and keeps the lease from
    /// then on.
    ///
    /// # Errors
    /// When this node has left the Raft group, or its own files cannot be used.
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
            let taking_part = take_part(shared.clone(), leader, options, journal.clone());
            jobs.critical("admission-start", async move {
                // Startup reports the error itself while it still waits.
                if let Err(Err(error)) = sender.send(taking_part.await) {
                    tracing::error!(%error, "this node cannot take part in admission");
                }
            });
            match tokio::time::timeout(START_WITHIN, outcome).await {
                Ok(Ok(taken)) => taken?,
                Ok(Err(_)) => return Err(StartError::Ledger("the task that starts admission panicked".to_owned())),
                // Nobody leads yet. The node serves what needs no lease, and takes part as soon as there is a leader.
                Err(_) => tracing::warn!("the group has no leader yet; requests wait for one"),
            }
            let shared = enabled.then_some(shared);
            Ok((Self { shared }, ledger))
        })
    }
}

/// The ledger as this node has it, for those who show it and change its limits.
#[derive(Clone)]
pub struct NodeLedger {
    /// What requests at this node wait behind.
    pub shared: Arc<SharedAdmission>,
    /// The way to the leader.
    pub leader: Leader,
    /// This node.
    pub node: NodeId,
    /// What of a pool a node without contact may use, in percent of its part.
    pub share_percent: u8,
    /// The pools of the configuration.
    pub pools: Vec<Seed>,
}

/// Announces this life of the node to the ledger, and has it take part from then on.
async fn take_part(
    shared: Arc<SharedAdmission>,
    leader: Leader,
    options: Options,
    journal: Journal,
) -> Result<(), StartError> {
    let incarnation = announce(&leader, &options).await?;
    settle_earlier_lives(&leader, &options, &journal).await?;
    seed(&leader, &options).await?;
    let stamp = leader.with_state(ledger::state::State::stamp);
    shared.node_up(options.node, incarnation, stamp);
    shared.learn_pools();
    shared.look_at_calendar();
    Ok(())
}

async fn announce(leader: &Leader, options: &Options) -> Result<Incarnation, StartError> {
    let up = Op::NodeUp { node: options.node, boot_id: clock::boot_id().into(), life: options.life };
    match propose(leader, vec![up]).await?.first() {
        Some(Outcome::Up(incarnation)) => Ok(*incarnation),
        _ => Err(StartError::Ledger("a later life of this node has begun already".to_owned())),
    }
}

/// The ledger has charged every reservation of earlier lives in full. The journal knows better: what was settled counts
/// as that, and what was never sent, on a journal that is whole, counts nothing. Then calls without an end get their
/// row, once, and what the ledger charged of which a broken journal knows no call gets one `lost` row for each pool.
async fn settle_earlier_lives(leader: &Leader, options: &Options, journal: &Journal) -> Result<(), StartError> {
    let recovered = journal.recover();
    let charged = leader.with_state(|state| state.charged(options.node));
    let failed = |error: std::io::Error| StartError::Journal(error.to_string());
    let mut corrections = Vec::new();
    let mut losses = leader.with_state(|state| state.losses(options.node));
    let of_targets = options.pools.iter().filter(|seed| seed.is_target).map(|seed| &seed.name);
    let of_targets: BTreeSet<&Arc<str>> = of_targets.collect();
    losses.retain(|loss| !of_targets.contains(&loss.pool));
    let past =
        Past::read(journal, &recovered, &charged, &losses).map_err(|error| StartError::Journal(error.to_string()))?;
    for (incarnation, seq, charged) in charged {
        let used = past.used(incarnation, seq, charged, recovered.is_whole);
        corrections.push(Op::Correct { node: options.node, incarnation, seq, used });
    }
    for ops in corrections.chunks(500) {
        propose(leader, ops.to_vec()).await?;
    }
    for left in &recovered.open {
        journal.write_off(&left.intent).map_err(failed)?;
    }
    if recovered.last_life != LastLife::SameBoot {
        for ((incarnation, pool), tokens) in past.unaccounted(&losses) {
            tracing::warn!(pool, tokens, "charged in full: the journal does not tell what was spent of these tokens");
            journal.write_off_rest(incarnation, pool, tokens).map_err(failed)?;
        }
    }
    Ok(())
}

/// A new group uses all that its first members know. It has no data that a build before could go back to.
async fn begin_at_newest_level(leader: &Leader) {
    let is_new = leader.with_state(|state| state.windows() == Windows::default() && state.level() < ledger::LEVEL);
    if !is_new {
        return;
    }
    match leader.finalize().await {
        Ok(level) => tracing::debug!(level, "the new group uses what all its builds know"),
        Err(NotFinalized::Nothing { .. }) => {}
        Err(error) => {
            tracing::warn!(%error, "the new group stays at an earlier level: `gateway cluster upgrade finalize` raises it");
        }
    }
}

/// Makes what a new ledger lacks: pools, and the first windows of quotas, since what counts for none is forgotten.
async fn seed(leader: &Leader, options: &Options) -> Result<(), StartError> {
    begin_at_newest_level(leader).await;
    let stamp = leader.stamp();
    let missing: Vec<Op> = leader.with_state(|state| {
        let mut missing = Vec::new();
        if state.windows() == Windows::default() {
            let Windows { day, month, quarter } = options.calendar.windows(clock::wall_us());
            missing.extend([Op::RollDay { day }, Op::RollMonth { month }]);
            missing.extend(state.has_release(2).then_some(Op::RollQuarter { quarter }));
        }
        for seed in &options.pools {
            let known = state.pool(&seed.name, stamp);
            if known.is_none() {
                missing.push(seed.op());
            }
            let has_mode = known.is_some_and(|pool| pool.mode.is_some());
            if !has_mode && seed.mode != DegradedMode::FailClosed {
                missing.push(mode_op(leader, &seed.name, seed.mode, options.share_percent));
            }
        }
        missing
    });
    if !missing.is_empty() {
        propose(leader, missing).await?;
    }
    Ok(())
}

/// Sets how nodes go on with a pool; its shares are owned by those who vote now.
pub fn mode_op(leader: &Leader, pool: &Arc<str>, mode: DegradedMode, share_percent: u8) -> Op {
    let voters = leader.group().members().into_iter().filter(|member| member.role == Role::Voter);
    let owners = voters.map(|member| NodeId(member.id)).collect();
    Op::SetMode { pool: pool.clone(), mode, share_percent, owners }
}

impl Seed {
    /// Makes the pool in the ledger, with its limits.
    pub fn op(&self) -> Op {
        Op::SetPool { name: self.name.clone(), limits: self.limits, request_us_max: self.request_us_max() }
    }

    /// The longest that one of its requests lives, in microseconds.
    pub fn request_us_max(&self) -> u64 {
        u64::try_from(self.request_max.as_micros()).unwrap_or(u64::MAX)
    }
}

/// Proposes until there is a leader; every operation here may be repeated.
async fn propose(leader: &Leader, ops: Vec<Op>) -> Result<Vec<Outcome>, StartError> {
    loop {
        match leader.propose(ops.clone()).await {
            Ok(outcomes) => return Ok(outcomes),
            Err(Unproposed::Stopped(why)) => return Err(StartError::Ledger(why)),
            Err(Unproposed::NotLeader { .. } | Unproposed::Indeterminate) => tokio::time::sleep(AGAIN).await,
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
    async fn the_first_windows_are_there_before_anything_can_count_in_them() {
        let dir = tempfile::tempdir().unwrap();
        let group = Group::start(Settings::new(dir.path(), 1), Replica::new()).await.unwrap();
        let journal = Journal::open(&dir.path().join("usage"), &JournalOptions::default()).unwrap();
        let config = Options::of(&Config::default());
        let options = Options { node: NodeId(1), life: 1, data_dir: dir.path().to_owned(), ..config };
        let (_admission, ledger) = Admission::start(group, options, &journal).await.unwrap();
        let shown = Calendar::utc().windows(clock::wall_us());
        let first = ledger.leader.with_state(State::windows);
        assert!(first == shown || first.day + 1 == shown.day, "{first:?}");
    }
}
