//! The replicas of models as a request meets them: where the one is that the ledger chose, and whether any is ready. `replica_watch` finds
//! and checks them.

use ledger::entry::{Op, ReplicaChange, ReplicaCheck, ReplicaId, ReplicaNeed};
use ledger::state::{ReplicaRow, ReplicaSet, ReplicaStatus, State};
use raft::Leader;
use reqwest::Url;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// A grant may be here before the entry that names its replica: so often, and so long each time, that is waited for.
const LOOKS: u32 = 200;
const LOOK_AFTER: Duration = Duration::from_millis(5);

/// The replica that a call goes to.
#[derive(Clone, Debug)]
pub struct Replica {
    pub id: ReplicaId,
    /// The base URL of its model, at its own host and port.
    pub base: Url,
}

impl Replica {
    /// As clients and people see it.
    pub fn name(&self, target: &str) -> String {
        format!("{target}#{}", self.id.0)
    }
}

/// This node's way to what the ledger knows of replicas.
#[derive(Default)]
pub struct Replicas {
    leader: OnceLock<Leader>,
}

impl Replicas {
    pub(crate) fn begin(&self, leader: Leader) {
        // It is set once, at start.
        let _ = self.leader.set(leader);
    }

    /// Reads this node's copy of the ledger.
    pub fn with_state<T>(&self, read: impl FnOnce(&State) -> T) -> Option<T> {
        self.leader.get().map(|leader| leader.with_state(read))
    }

    fn with_set<T>(&self, pool: &str, read: impl FnOnce(&ReplicaSet) -> T) -> Option<T> {
        self.with_state(|state| state.replicas_of(pool).map(read))?
    }

    /// Whether a replica is ready that is none of these.
    pub fn has_ready(&self, pool: &str, avoided: &[ReplicaId]) -> bool {
        self.with_set(pool, |set| set.ready().any(|(id, _)| !avoided.contains(&id))).unwrap_or(false)
    }

    /// Whether one is there that does not serve yet.
    pub fn is_starting(&self, pool: &str) -> bool {
        let starts = |status| matches!(status, ReplicaStatus::Starting | ReplicaStatus::Failing);
        self.with_set(pool, |set| set.rows.values().any(|row| starts(row.status))).unwrap_or(false)
    }

    /// Those that are ready.
    pub fn ready(&self, pool: &str, base: &Url) -> Vec<Replica> {
        let replica = |(id, row): (ReplicaId, &ReplicaRow)| Some(Replica { id, base: at(base, &row.address)? });
        self.with_set(pool, |set| set.ready().filter_map(replica).collect()).unwrap_or_default()
    }

    /// How many requests those that are ready take at once.
    pub fn slots(&self, pool: &str) -> u64 {
        self.with_set(pool, ReplicaSet::slots).unwrap_or(0)
    }

    /// How many replicas of a model are wanted.
    pub fn wanted(&self, pool: &str) -> u32 {
        self.with_set(pool, |set| set.wanted).unwrap_or(0)
    }

    /// Where the replica is that the ledger chose. Where it chose none, since limits do not count, any that is ready.
    pub async fn locate(
        &self,
        pool: &str,
        base: &Url,
        chosen: Option<ReplicaId>,
        need: &ReplicaNeed,
    ) -> Option<Replica> {
        let id = match chosen {
            Some(id) => id,
            None => self.with_set(pool, |set| {
                let ready: Vec<_> = set.ready().map(|(id, _)| id).filter(|id| !need.avoided.contains(id)).collect();
                ready.get((getrandom::u32().unwrap_or(0) as usize).checked_rem(ready.len())?).copied()
            })??,
        };
        for _ in 0..LOOKS {
            if let Some(address) = self.with_set(pool, |set| Some(set.rows.get(&id)?.address.clone())).flatten() {
                return Some(Replica { id, base: at(base, &address)? });
            }
            tokio::time::sleep(LOOK_AFTER).await;
        }
        None
    }

    /// A replica took no connection: it gets nothing until it has passed a check. Being empty, it would draw every request meanwhile.
    pub fn note_unreachable(&self, pool: &Arc<str>, replica: ReplicaId) {
        let is_ready = self.with_set(pool, |set| set.ready().any(|(id, _)| id == replica));
        let Some(leader) = self.leader.get().filter(|_| is_ready == Some(true)).cloned() else { return };
        let check =
            ReplicaCheck { replica, found: Err("it takes no connection".into()), began: leader.stamp(), ended: 0 };
        let op = Op::Replicas { pool: pool.clone(), change: ReplicaChange::Checked(check) };
        // If this is lost, the next check finds the same.
        tokio::spawn(async move { _ = leader.propose(vec![op]).await });
    }
}

/// A base URL at another `HOST:PORT`.
pub(crate) fn at(base: &Url, address: &str) -> Option<Url> {
    let (host, port) = address.rsplit_once(':')?;
    let mut url = base.clone();
    url.set_host(Some(host)).ok()?;
    url.set_port(port.parse().ok()).ok()?;
    Some(url)
}
