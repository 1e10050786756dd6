//! This node's copy of the ledger, which is driven by the Raft log.
//!
//! This module decodes and applies entries, and the `ledger` crate defines their meaning. If this build cannot decode
//! an entry, the node leaves the cluster, because skipping the entry would make the copies diverge.

use crate::ledger_time::LedgerTime;
use crate::state_machine::{ApplyResult, FatalError, Machine};
use base::clock;
use ledger::entry::{Effect, LogPos};
use ledger::state::{State, storage_format};
use ledger::time::{BootTime, Stamp};
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{broadcast, watch};

/// The version of the encoding from which state digests (hashes of the replicated state) are computed. Nodes compare
/// digests only if their versions match. Adding a field to the snapshot format does not require a new version, because
/// a field affects the digest only once it is used.
const DIGEST_FORMAT: u32 = 10;

/// This node's copy of the ledger, which is the Raft-replicated state that tracks limits and their usage. This type is
/// the Raft state machine.
#[derive(Debug)]
pub struct Replica {
    state: State,
    /// The channel that publishes the state's change counters, so that components that cache parts of the state (e.g.
    /// keys or pools) know when to reload.
    changes: watch::Sender<Versions>,
    effects: broadcast::Sender<(Stamp, Effect)>,
    clock: LedgerTime,
    /// The highest cluster feature level that this build supports. A feature level is a version number that controls
    /// which Raft log formats may be written, so that new formats stay disabled during a rolling upgrade.
    level: u32,
    /// A counter that changes whenever the ledger's circuit breaker state changes. Every upstream request reads it to
    /// detect changes without locking the ledger.
    circuits_version: Arc<AtomicU64>,
    /// Recent state digests as `(log index, digest)`. Every node records digests at the same indexes, so that the nodes
    /// can compare them.
    recent_digests: VecDeque<(u64, u128)>,
}

/// Change counters for the parts of the ledger that rarely change. Components that cache one of these parts compare its
/// counter to detect when to reload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    /// The change counter for the list of revoked credentials.
    pub revoked: u64,
    /// The change counter for the limits of keys, users and teams.
    pub limits: u64,
    /// The change counter for the pools. It covers their limits, and which nodes own a share of those limits for use
    /// while no majority is reachable.
    pub pools: u64,
    /// The change counter for the guardrail rules.
    pub firewall: u64,
    /// The change counter for the scheduled limits and the values that they currently set.
    pub time_rules: u64,
    /// The change counter for the list of models that were added at runtime, in addition to the models in the
    /// configuration files.
    pub models: u64,
}

/// The number of log entries between two recorded state digests (hashes), which nodes compare to detect diverging
/// state. Each node keeps its last `DIGESTS_MAX` digests, so that even a lagging node has one at a log index that the
/// other nodes also have.
const DIGEST_INTERVAL: u64 = 64;
const DIGESTS_MAX: usize = 64;

/// The capacity of the channel that broadcasts the `Effect`s of applied entries. A subscriber that falls further behind
/// misses effects.
const EFFECTS_MAX: usize = 1_024;

impl Replica {
    /// Creates an empty ledger.
    pub fn new() -> Self {
        Self {
            state: State::new(crate::rules()),
            clock: LedgerTime::new(),
            changes: watch::Sender::default(),
            effects: broadcast::Sender::new(EFFECTS_MAX),
            level: ledger::LEVEL,
            circuits_version: Arc::default(),
            recent_digests: VecDeque::new(),
        }
    }

    /// Creates an empty ledger whose clock resumes from the state that the previous process saved in `data_dir`.
    #[must_use]
    pub fn with_data_dir(data_dir: &Path, jobs: &jobs::Jobs) -> Self {
        Self { clock: LedgerTime::open(data_dir, jobs), ..Self::new() }
    }

    /// Creates an empty ledger that simulates a build with the given feature level.
    #[cfg(test)]
    pub(crate) fn with_level(level: u32) -> Self {
        Self { level, ..Self::new() }
    }

    /// Checks that this build supports the cluster's feature level, the version number that controls which Raft log
    /// formats may be written. A build without that support would apply entries differently from the other nodes.
    fn check_feature_level(&self) -> Result<(), FatalError> {
        let build = self.level;
        let group = self.state.level();
        if group > build {
            return Err(FatalError::new(format!(
                "the cluster is at feature level {group}, but this release supports only up to level {build}; upgrade \
                 this node"
            )));
        }
        if !ledger::LEVELS.contains(&group) {
            let next = "first run `gateway cluster upgrade finalize` with the build that wrote this data, or with a later \
                 build of the same release";
            return Err(FatalError::new(format!(
                "the cluster is at feature level {group}, which no release supports; {next}"
            )));
        }
        Ok(())
    }

    pub(crate) fn clock(&self) -> LedgerTime {
        self.clock.clone()
    }

    /// Returns the ledger state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns a receiver that is notified when any of the [`Versions`] changes, e.g. after a revocation or a change to
    /// a tenant's or pool's limits.
    pub fn changes(&self) -> watch::Receiver<Versions> {
        self.changes.subscribe()
    }

    /// Subscribes to the notable events (`Effect`s) that result from applying log entries, e.g. for alerts. Each event
    /// comes with its ledger timestamp. Entries that are reapplied at startup produce their events again.
    pub fn effects(&self) -> broadcast::Receiver<(Stamp, Effect)> {
        self.effects.subscribe()
    }

    /// Returns a shared counter that changes whenever this node applies a change to circuit breaker state. Callers can
    /// read it without locking the ledger.
    pub fn circuits_version(&self) -> Arc<AtomicU64> {
        self.circuits_version.clone()
    }

    /// Records the state digest (hash) if the entry that was just applied reached or crossed a multiple of
    /// `DIGEST_INTERVAL`. `before` is the previously applied log index. The rule depends only on log indexes, so all
    /// nodes record digests at the same indexes and can compare them.
    fn record_digest(&mut self, before: u64) {
        let index = self.state.last_applied().index;
        if index / DIGEST_INTERVAL == before / DIGEST_INTERVAL {
            return;
        }
        self.recent_digests.push_back((index, self.state.cache_digest().0));
        if self.recent_digests.len() > DIGESTS_MAX {
            self.recent_digests.pop_front();
        }
    }

    fn publish_versions(&self) {
        self.circuits_version.store(self.state.circuits_version(), Ordering::Release);
        let now = Versions {
            revoked: self.state.revocations_version(),
            limits: self.state.limits_version(),
            pools: self.state.pools_version(),
            firewall: self.state.firewall().number,
            time_rules: self.state.time_rules().version(),
            models: self.state.models().number,
        };
        self.changes.send_if_modified(|published| std::mem::replace(published, now) != now);
    }
}

impl Default for Replica {
    fn default() -> Self {
        Self::new()
    }
}

impl Machine for Replica {
    fn apply(&mut self, term: u64, index: u64, payload: &[u8]) -> Result<ApplyResult, FatalError> {
        let entry = proto::decode(payload).map_err(|error| FatalError::new(error.to_string()))?;
        // An entry is applied later than it is received, so the clock lags by that delay and never runs ahead. This
        // node's own entries do not affect the clock, because the node has been the leader since the start of their
        // term.
        self.clock.with_clock(|clock| clock.sync_with_leader(term, entry.stamp, BootTime(clock::boot_us())));
        let before = self.state.last_applied().index;
        let applied = self.state.apply(LogPos { term, index }, &entry);
        self.check_feature_level()?;
        self.record_digest(before);
        self.publish_versions();
        for effect in &applied.effects {
            // There might be no subscribers.
            let _ = self.effects.send((self.state.stamp(), effect.clone()));
        }
        Ok(applied)
    }

    /// Encodes the state in a format that every build allowed in the cluster can read.
    ///
    /// Layout: the format (1 byte), the digest (16 bytes, little-endian), the state in bincode, and the model replicas,
    /// if there are any.
    fn snapshot(&self) -> Vec<u8> {
        let form = storage_format::for_level(self.state.level());
        let mut bytes = vec![storage_format::marker(form)];
        bytes.extend_from_slice(&self.state.digest().0.to_le_bytes());
        // Encoding cannot fail, because bincode supports every type in the state and the output is a vector.
        let encoded = storage_format::with_format(form, || {
            bincode::serde::encode_to_vec(&self.state, bincode::config::standard())
        });
        bytes.extend(encoded.expect("the ledger's rows are plain data"));
        if !self.state.replicas().is_empty() {
            let encoded = bincode::serde::encode_to_vec(self.state.replicas(), bincode::config::standard());
            bytes.extend(encoded.expect("the ledger's rows are plain data"));
        }
        bytes
    }

    fn digest(&self) -> (u64, u128) {
        (self.state.last_applied().index, self.state.digest().0)
    }

    fn recent_digests(&self) -> Vec<(u64, u128)> {
        self.recent_digests.iter().copied().collect()
    }

    fn digest_format(&self) -> u32 {
        DIGEST_FORMAT
    }

    fn is_intact(&self) -> bool {
        self.state.matches_cached_hashes()
    }

    fn is_leaving(&self, node: u64) -> bool {
        self.state.is_leaving(ledger::model::NodeId(node))
    }

    fn levels(&self) -> (u32, u32) {
        (self.level, self.state.level())
    }

    fn is_known_node(&self, node: u64) -> bool {
        self.state.node(ledger::model::NodeId(node)).is_some()
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), FatalError> {
        let damaged = || FatalError::new("failed to decode the cluster state snapshot");
        let (&marker, rest) = bytes.split_first().ok_or_else(damaged)?;
        let unknown =
            || FatalError::new(format!("the snapshot has a format that this release does not support: {marker}"));
        let form = storage_format::from_marker(marker).ok_or_else(unknown)?;
        let (digest, encoded) = rest.split_first_chunk::<16>().ok_or_else(damaged)?;
        let decoded = storage_format::with_format(form, || {
            bincode::serde::decode_from_slice(encoded, bincode::config::standard())
        });
        let (mut state, read): (State, usize) = decoded.map_err(|_| damaged())?;
        if read < encoded.len() {
            let decoded = bincode::serde::decode_from_slice(&encoded[read..], bincode::config::standard());
            state = state.with_replicas(decoded.map_err(|_| damaged())?.0);
        }
        if state.cache_digest().0 != u128::from_le_bytes(*digest) {
            return Err(FatalError::new("the cluster state snapshot does not match its digest"));
        }
        #[cfg(feature = "sabotage")]
        let state = state.with_rules(crate::rules());
        self.state = state;
        self.recent_digests.clear();
        self.check_feature_level()?;
        let term = self.state.last_applied().term;
        let stamp = self.state.stamp();
        self.clock.with_clock(|clock| clock.sync_with_leader(term, stamp, BootTime(clock::boot_us())));
        self.publish_versions();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::entry::{Entry, Op};
    use ledger::model::{BucketLimit, PoolLimits, Rate};
    use ledger::time::Stamp;

    fn replica() -> Replica {
        let limits =
            PoolLimits { tokens: Some(BucketLimit { rate: Rate::per_sec(10), burst: 40 }), ..PoolLimits::default() };
        let set = Op::SetPool { name: "gpt".into(), limits, request_us_max: 1 };
        let entry = Entry { proposer_term: 1, stamp: Stamp(5), ops: vec![set] };
        let mut replica = Replica::new();
        replica.apply(1, 1, &proto::encode(&entry)).unwrap();
        replica
    }

    #[test]
    fn a_snapshot_restores_the_same_ledger() {
        let replica = replica();
        let mut other = Replica::new();
        other.restore(&replica.snapshot()).unwrap();
        assert_eq!(other.state(), replica.state());
    }

    #[test]
    fn model_replicas_are_appended_after_the_base_ledger_bytes() {
        let mut replica = replica();
        let mut apply = |index, op| {
            let entry = Entry { proposer_term: 1, stamp: Stamp(5), ops: vec![op] };
            replica.apply(1, index, &proto::encode(&entry)).unwrap();
            let mut other = Replica::new();
            other.restore(&replica.snapshot()).unwrap();
            assert_eq!(other.state(), replica.state());
            let encode = || bincode::serde::encode_to_vec(replica.state(), bincode::config::standard()).unwrap();
            let rest = storage_format::with_format(storage_format::for_level(6), encode);
            replica.snapshot()[17..].strip_prefix(&rest[..]).unwrap().len()
        };
        assert_eq!(apply(2, Op::Finalize { level: 6 }), 0);
        let addresses = vec!["10.0.0.7:8000".into()];
        let change = ledger::entry::ReplicaChange::Found { terms: Default::default(), addresses, problem: None };
        assert!(apply(3, Op::Replicas { pool: "gpt".into(), change }) > 0);
    }

    #[test]
    fn a_damaged_snapshot_is_rejected() {
        let bytes = replica().snapshot();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            let mut other = Replica::new();
            // The first byte selects the format. Another format can have the same encoding for this ledger, and then
            // restores the same state.
            let is_refused = other.restore(&damaged).is_err();
            assert!(is_refused || at == 0 && other.state() == replica().state(), "byte {at}");
        }
    }
}
