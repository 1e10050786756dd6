//! Replica lookups for the request path: the address of the replica that the ledger chose, and whether any replica is
//! ready.
//!
//! `replica_watch` discovers and health-checks the replicas.

use ledger::entry::{Op, ReplicaChange, ReplicaCheck, ReplicaId, ReplicaNeed};
use ledger::state::{ReplicaRow, ReplicaSet, ReplicaStatus, State};
use raft::Leader;
use reqwest::Url;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The maximum number of times to look up a replica in this node's copy of the ledger, `POLL_INTERVAL` apart. A request
/// can be assigned to a replica before that replica's entry has been replicated to this node.
const POLLS_MAX: u32 = 200;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The replica (one server instance of a model) to which an upstream request is sent.
#[derive(Clone, Debug)]
pub struct Replica {
    pub id: ReplicaId,
    /// The model's base URL with this replica's host and port.
    pub base: Url,
}

impl Replica {
    /// Returns the replica's name as shown to clients and operators, in the form `TARGET#ID`. `target` is the name of
    /// the replica's target.
    pub fn name(&self, target: &str) -> String {
        format!("{target}#{}", self.id.0)
    }
}

/// A view of the replicas (server instances) of all models, read from this node's copy of the replicated cluster state.
#[derive(Default)]
pub struct Replicas {
    leader: OnceLock<Leader>,
}

impl Replicas {
    pub(crate) fn set_leader(&self, leader: Leader) {
        // The leader handle is set only once, at startup.
        let _ = self.leader.set(leader);
    }

    /// Calls `read` with this node's copy of the replicated cluster state (the ledger). Returns `None` if the state is
    /// not available yet during startup.
    pub fn with_state<T>(&self, read: impl FnOnce(&State) -> T) -> Option<T> {
        self.leader.get().map(|leader| leader.with_state(read))
    }

    fn with_replica_set<T>(&self, pool: &str, read: impl FnOnce(&ReplicaSet) -> T) -> Option<T> {
        self.with_state(|state| state.replica_set(pool).map(read))?
    }

    /// Returns whether a pool has a ready replica that is not in `avoided`.
    pub fn has_ready(&self, pool: &str, avoided: &[ReplicaId]) -> bool {
        self.with_replica_set(pool, |set| set.ready_replicas().any(|(id, _)| !avoided.contains(&id))).unwrap_or(false)
    }

    /// Returns whether `pool` has a replica that might become ready later, because it is starting or is failing its
    /// health checks.
    pub fn is_starting(&self, pool: &str) -> bool {
        let starts = |status| matches!(status, ReplicaStatus::Starting | ReplicaStatus::Failing);
        self.with_replica_set(pool, |set| set.rows.values().any(|row| starts(row.status))).unwrap_or(false)
    }

    /// Returns the ready replicas of a pool.
    pub fn ready_replicas(&self, pool: &str, base: &Url) -> Vec<Replica> {
        let replica =
            |(id, row): (ReplicaId, &ReplicaRow)| Some(Replica { id, base: replica_url(base, &row.address)? });
        self.with_replica_set(pool, |set| set.ready_replicas().filter_map(replica).collect()).unwrap_or_default()
    }

    /// Returns the number of concurrent requests that a pool's ready replicas can serve.
    pub fn total_slots(&self, pool: &str) -> u64 {
        self.with_replica_set(pool, ReplicaSet::total_slots).unwrap_or(0)
    }

    /// Returns the desired number of replicas for a pool.
    pub fn desired_count(&self, pool: &str) -> u32 {
        self.with_replica_set(pool, |set| set.wanted).unwrap_or(0)
    }

    /// Returns the address of the replica `chosen`, which admission assigned to the request. If `chosen` is `None`
    /// because limits are not being enforced, picks a random ready replica. Returns `None` if no such replica is found.
    pub async fn locate(
        &self,
        pool: &str,
        base: &Url,
        chosen: Option<ReplicaId>,
        need: &ReplicaNeed,
    ) -> Option<Replica> {
        let id = match chosen {
            Some(id) => id,
            None => self.with_replica_set(pool, |set| {
                let ready: Vec<_> =
                    set.ready_replicas().map(|(id, _)| id).filter(|id| !need.avoided.contains(id)).collect();
                ready.get((getrandom::u32().unwrap_or(0) as usize).checked_rem(ready.len())?).copied()
            })??,
        };
        for _ in 0..POLLS_MAX {
            if let Some(address) = self.with_replica_set(pool, |set| Some(set.rows.get(&id)?.address.clone())).flatten()
            {
                return Some(Replica { id, base: replica_url(base, &address)? });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Marks a replica that refused a connection as unhealthy until it passes a health check. Otherwise the unreachable
    /// replica would appear idle, and every request would be routed to it.
    pub fn mark_unreachable(&self, pool: &Arc<str>, replica: ReplicaId) {
        let is_ready = self.with_replica_set(pool, |set| set.ready_replicas().any(|(id, _)| id == replica));
        let Some(leader) = self.leader.get().filter(|_| is_ready == Some(true)).cloned() else { return };
        let check = ReplicaCheck {
            replica,
            found: Err("the replica is not accepting connections".into()),
            began: leader.ledger_time(),
            ended: 0,
        };
        let op = Op::Replicas { pool: pool.clone(), change: ReplicaChange::Checked(check) };
        // If this proposal is lost, the next health check detects the same failure.
        tokio::spawn(async move { _ = leader.propose(vec![op]).await });
    }
}

/// Returns `base` with its host and port replaced by the `HOST:PORT` in `address`.
pub(crate) fn replica_url(base: &Url, address: &str) -> Option<Url> {
    let (host, port) = address.rsplit_once(':')?;
    let mut url = base.clone();
    url.set_host(Some(host)).ok()?;
    url.set_port(port.parse().ok()).ok()?;
    Some(url)
}
