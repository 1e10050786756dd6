//! Tracks this node's shares: the parts of each model's limits that the node may use while it is cut off from the
//! cluster. A share is read from the node's copy of the ledger, and is used only after it has been written to disk.

use super::waiting::SharedAdmission;
use super::{LEADER_WAIT_TIMEOUT, clock_now};
use ledger::model::{DegradedMode, NodeId, PoolId, PoolLimits};
use ledger::state::State;
use ledger::time::BootTime;
use raft::shares::{OwnPool, OwnShares};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

/// This node's shares of pool capacity, and the directory in which they are persisted. A share is the part of a pool's
/// limits that the node may use on its own when it is cut off from the cluster.
pub(super) struct Shares {
    dir: PathBuf,
    node: NodeId,
    stored: OwnShares,
    /// The last version of the ledger's pool settings for which this node has applied every change to its capacity
    /// shares. It is `None` if no version has been applied yet, or if a change had to be deferred.
    applied_version: Option<u64>,
    /// Whether the node has started to admit requests from the capacity shares that are stored on its disk.
    is_active: bool,
    /// The time until which a starting node waits for the ledger before it falls back to the capacity shares stored on
    /// its disk. It waits because an operator may have declared the node dead and thereby revoked those shares, which
    /// only the ledger records.
    ledger_wait_until: BootTime,
}

/// A pool's settings and this node's share of its capacity, as read from the ledger.
struct PoolFromLedger {
    pool: OwnPool,
    /// The version number of a pending change to this node's share, or `None` if there is none. The node must write the
    /// change to disk and then acknowledge this version to the ledger.
    version: Option<u64>,
}

impl Shares {
    /// Loads from `dir` the fixed shares of pool capacity that the node owned when it last stopped.
    pub(super) fn open(dir: PathBuf, node: NodeId) -> io::Result<Self> {
        let within = u64::try_from(LEADER_WAIT_TIMEOUT.as_micros()).unwrap_or(u64::MAX);
        let ledger_wait_until = BootTime(clock_now().0.saturating_add(within));
        Ok(Self {
            stored: OwnShares::load(&dir)?,
            dir,
            node,
            applied_version: None,
            is_active: false,
            ledger_wait_until,
        })
    }

    /// Applies the pool settings stored on this node's disk (limits, degraded modes and the node's capacity shares) to
    /// the in-memory admission state, so that requests are admitted according to them.
    fn apply_stored(&self, shared: &SharedAdmission) {
        shared.with_state(|state| {
            state.register_pools(self.stored.pools_version, &self.stored.pools);
            let now = clock_now();
            for pool in &self.stored.pools {
                state.holder.set_mode(pool.id, pool.mode);
                state.holder.set_share(now, pool.id, pool.share, self.stored.permits_from());
            }
        });
    }

    /// Updates the node's shares from the ledger. Uses the shares on disk while the ledger is unavailable.
    pub(super) async fn refresh(&mut self, shared: &SharedAdmission) {
        let is_first_refresh = !self.is_active;
        if is_first_refresh && !shared.has_joined() && clock_now() < self.ledger_wait_until {
            return;
        }
        self.is_active = true;
        self.apply_ledger_changes(shared).await;
        if is_first_refresh {
            self.apply_stored(shared);
        }
    }

    /// Applies any new share changes from the ledger.
    async fn apply_ledger_changes(&mut self, shared: &SharedAdmission) {
        let Some(leader) = shared.leader() else { return };
        let fresh = self.stored.pools_version > 0 || shared.has_joined();
        let (version, from_ledger) = leader.with_state(|state| {
            let version = state.pools_version();
            let is_new = fresh && version >= self.stored.pools_version && self.applied_version != Some(version);
            (version, if is_new { ledger_pools(state, self.node) } else { Vec::new() })
        });
        if from_ledger.is_empty() {
            return;
        }
        let (pools, all_fit) = self.pools_to_store(shared, &from_ledger);
        if pools != self.stored.pools && !self.write(shared, version, pools).await {
            return;
        }
        let owned = self.owned_shares();
        let kept = from_ledger
            .iter()
            .filter(|from_ledger| owned.get(&from_ledger.pool.id).copied().flatten() == from_ledger.pool.share);
        let kept = kept.filter_map(|from_ledger| Some((from_ledger.pool.id, from_ledger.version?))).collect();
        shared.with_state(|state| state.holder.set_persisted_shares(kept));
        self.applied_version = all_fit.then_some(version);
    }

    /// Computes the pool settings to write to disk from the ledger's current settings. Returns the settings and whether
    /// they include all changes. A new capacity share is left for later while more requests are running than its
    /// concurrency limit allows.
    fn pools_to_store(&self, shared: &SharedAdmission, from_ledger: &[PoolFromLedger]) -> (Vec<OwnPool>, bool) {
        let mut all_fit = true;
        let owned = self.owned_shares();
        let mut pools = Vec::new();
        for PoolFromLedger { pool, .. } in from_ledger {
            let before = owned.get(&pool.id).copied().flatten();
            let fits =
                before == pool.share || shared.lock().holder.prepare_share_change(clock_now(), pool.id, pool.share);
            all_fit &= fits;
            let share = if fits { pool.share } else { before };
            if share.is_some() || pool.mode != DegradedMode::FailClosed {
                pools.push(OwnPool { share, ..pool.clone() });
            }
        }
        (pools, all_fit)
    }

    /// Returns this node's share of each pool that is stored on disk, or `None` for a pool in which it has no share.
    fn owned_shares(&self) -> BTreeMap<PoolId, Option<PoolLimits>> {
        self.stored.pools.iter().map(|pool| (pool.id, pool.share)).collect()
    }

    async fn write(&mut self, shared: &SharedAdmission, pools_version: u64, pools: Vec<OwnPool>) -> bool {
        let before = self.owned_shares();
        let next = self.stored.with_pools(pools_version, pools);
        let dir = self.dir.clone();
        let written = next.clone();
        let saved = jobs::blocking::try_run(move || written.save(&dir)).await;
        if let Err(error) = saved.unwrap_or_else(|error| Err(io::Error::other(error))) {
            tracing::error!(%error, "failed to save this node's share of the model limits; the previous values stay in effect");
            return false;
        }
        self.stored = next;
        shared.with_state(|state| {
            let now = self.owned_shares();
            for &id in before.keys().filter(|id| !now.contains_key(id)) {
                state.holder.set_mode(id, DegradedMode::FailClosed);
                state.holder.set_share(clock_now(), id, None, self.stored.permits_from());
            }
        });
        self.apply_stored(shared);
        true
    }
}

fn ledger_pools(state: &State, node: NodeId) -> Vec<PoolFromLedger> {
    let pools = state.pools(state.stamp()).into_iter().map(|pool| {
        let (share, version): (Option<PoolLimits>, _) = state.share(pool.id, node);
        let mode = pool.mode.unwrap_or_default();
        let id = pool.id;
        let name = pool.name;
        let common = pool.common;
        let request_us_max = pool.request_us_max;
        PoolFromLedger { pool: OwnPool { id, name, mode, common, share, request_us_max }, version }
    });
    pools.collect()
}
