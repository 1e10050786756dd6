//! This node's shares of pools: read from its copy of the ledger, written to disk, and only then used.

use super::clock_now;
use super::start::START_WITHIN;
use super::waiting::SharedAdmission;
use ledger::model::{DegradedMode, NodeId, PoolId, PoolLimits};
use ledger::state::State;
use ledger::time::Boot;
use raft::shares::{OwnPool, OwnShares};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

/// What the node owns, and where that is written.
pub(super) struct Shares {
    dir: PathBuf,
    node: NodeId,
    own: OwnShares,
    /// The version of pools for which nothing is left to do.
    done: Option<u64>,
    /// The node goes by what is on its disk.
    is_in_force: bool,
    /// Until then the ledger is asked first: a node that was fenced owns nothing any more, and does not know.
    asks_until: Boot,
}

/// A pool as the ledger has it for this node.
struct PoolFromLedger {
    pool: OwnPool,
    /// The ledger waits until the share is on disk.
    version: Option<u64>,
}

impl Shares {
    /// Reads what the node owned when it stopped.
    ///
    /// # Errors
    /// When the file cannot be read or written, or is damaged.
    pub(super) fn open(dir: PathBuf, node: NodeId) -> io::Result<Self> {
        let within = u64::try_from(START_WITHIN.as_micros()).unwrap_or(u64::MAX);
        let asks_until = Boot(clock_now().0.saturating_add(within));
        Ok(Self { own: OwnShares::load(&dir)?, dir, node, done: None, is_in_force: false, asks_until })
    }

    /// Has the node go by what is on its disk.
    fn take_up(&self, shared: &SharedAdmission) {
        shared.with(|state| {
            state.know(self.own.pools_version, &self.own.pools);
            let now = clock_now();
            for pool in &self.own.pools {
                state.holder.set_mode(pool.id, pool.mode);
                state.holder.set_share(now, pool.id, pool.share, self.own.permits_from());
            }
        });
    }

    /// Has the node own what the ledger says; while that cannot be asked, what is on its disk.
    pub(super) async fn look(&mut self, shared: &SharedAdmission) {
        let begins = !self.is_in_force;
        if begins && !shared.is_up() && clock_now() < self.asks_until {
            return;
        }
        self.is_in_force = true;
        self.follow(shared).await;
        if begins {
            self.take_up(shared);
        }
    }

    /// Follows the ledger, if it says something new.
    async fn follow(&mut self, shared: &SharedAdmission) {
        let Some(leader) = shared.leader() else { return };
        let fresh = self.own.pools_version > 0 || shared.is_up();
        let (version, of_ledger) = leader.with_state(|state| {
            let version = state.pools_version();
            let is_new = fresh && version >= self.own.pools_version && self.done != Some(version);
            (version, if is_new { pools_of_ledger(state, self.node) } else { Vec::new() })
        });
        if of_ledger.is_empty() {
            return;
        }
        let (pools, all_fit) = self.next(shared, &of_ledger);
        if pools != self.own.pools && !self.write(shared, version, pools).await {
            return;
        }
        let owned = self.owned();
        let kept = of_ledger
            .iter()
            .filter(|of_ledger| owned.get(&of_ledger.pool.id).copied().flatten() == of_ledger.pool.share);
        let kept = kept.filter_map(|of_ledger| Some((of_ledger.pool.id, of_ledger.version?))).collect();
        shared.with(|state| state.holder.set_kept(kept));
        self.done = all_fit.then_some(version);
    }

    /// What is to stand on disk, and whether that is all that the ledger says: a share with fewer permits than are in use
    /// waits.
    fn next(&self, shared: &SharedAdmission, of_ledger: &[PoolFromLedger]) -> (Vec<OwnPool>, bool) {
        let mut all_fit = true;
        let (owned, mut pools) = (self.owned(), Vec::new());
        for PoolFromLedger { pool, .. } in of_ledger {
            let before = owned.get(&pool.id).copied().flatten();
            let fits = before == pool.share || shared.lock().holder.prepare_share(clock_now(), pool.id, pool.share);
            all_fit &= fits;
            let share = if fits { pool.share } else { before };
            if share.is_some() || pool.mode != DegradedMode::FailClosed {
                pools.push(OwnPool { share, ..pool.clone() });
            }
        }
        (pools, all_fit)
    }

    /// What stands on disk of each pool: the node's share, if it has one.
    fn owned(&self) -> BTreeMap<PoolId, Option<PoolLimits>> {
        self.own.pools.iter().map(|pool| (pool.id, pool.share)).collect()
    }

    async fn write(&mut self, shared: &SharedAdmission, pools_version: u64, pools: Vec<OwnPool>) -> bool {
        let before = self.owned();
        let next = self.own.with(pools_version, pools);
        let (dir, written) = (self.dir.clone(), next.clone());
        let saved = tokio::task::spawn_blocking(move || written.save(&dir)).await;
        if let Err(error) = saved.unwrap_or_else(|error| Err(io::Error::other(error))) {
            tracing::error!(%error, "this node's shares of pools cannot be written; it goes by the old ones");
            return false;
        }
        self.own = next;
        shared.with(|state| {
            let now = self.owned();
            for &id in before.keys().filter(|id| !now.contains_key(id)) {
                state.holder.set_mode(id, DegradedMode::FailClosed);
                state.holder.set_share(clock_now(), id, None, self.own.permits_from());
            }
        });
        self.take_up(shared);
        true
    }
}

fn pools_of_ledger(state: &State, node: NodeId) -> Vec<PoolFromLedger> {
    let pools = state.pools(state.stamp()).into_iter().map(|pool| {
        let (share, version): (Option<PoolLimits>, _) = state.share(pool.id, node);
        let mode = pool.mode.unwrap_or_default();
        let (id, name, common, request_us_max) = (pool.id, pool.name, pool.common, pool.request_us_max);
        PoolFromLedger { pool: OwnPool { id, name, mode, common, share, request_us_max }, version }
    });
    pools.collect()
}
