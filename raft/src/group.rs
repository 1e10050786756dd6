//! A node's membership in the Raft cluster. This module is the crate's only interface to consensus.
//!
//! On the main path, a batch of ledger operations is submitted with [`Participant::propose`], which returns its log
//! position and the result of applying it. The state machine interprets entries, and the leader decides what is
//! proposed.

pub mod certificates;
pub mod clocks;
mod consensus_error;
mod heartbeats;
mod interrupted_change;
mod members;
pub mod membership_check;
mod monitors;
mod peer_pings;
pub mod settings;
mod stalls;
pub mod start;
mod watcher;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use jobs::Jobs;
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::metrics::WaitError;
use std::fs::File;
use std::marker::PhantomData;
use std::ops::Deref;
use tokio::sync::watch;

pub use self::consensus_error::ConsensusError;
pub use self::members::{ChangeError, Member, MemberStatus, Role};
pub use self::settings::{LatencyHook, Peer, Settings};
pub use self::start::StartError;
pub use self::watcher::Leadership;
use crate::apply::Applier;
use crate::backup::Backup;
use crate::fault::Fault;
use crate::identity::{ClusterId, Identity};
use crate::leader::LeaderInbox;
use crate::network::{self, Dialer, FetchError, PeerCredentials, PeerService, ResponseSource};
use crate::replaced_clusters::{ReplacedClusters, ReplacementStatus};
use crate::snapshot::Snapshots;
use crate::state_machine::{ApplyResult, Machine};
use crate::store::flusher::FsyncStats;
use crate::store::{MAX_PAYLOAD_BYTES, Store};
use crate::types::{NodeId, Payload, TypeConfig};
use std::net::SocketAddr;

/// The maximum time that a shutdown waits for in-progress reads of the local Raft log to finish.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval at which `snapshot_now` repeats its request to openraft until the snapshot exists. openraft ignores the
/// request while an earlier snapshot is being built.
const SNAPSHOT_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The timeout for the startup check that detects another process running as the same node by querying the node's
/// registered address.
///
/// The value is fixed, because no round-trip times have been measured at that point. It allows three round trips of up
/// to 300 ms for a new connection. It is kept short because a normal startup might have to wait for the whole timeout.
const DUPLICATE_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// The delay before `catch_up` asks the leader again for the read index (the log index that a linearizable read must
/// wait for). The request can fail, e.g. during an election.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A handle to this node's running Raft member, with typed access to its state machine `M`. Clones refer to the same
/// member.
#[derive(Debug)]
pub struct Group<M> {
    participant: Participant,
    machine: PhantomData<fn() -> M>,
}

/// A handle to this node's running Raft member. Unlike [`Group`], this type is not generic over the state machine.
/// Clones refer to the same member, which runs until [`Self::shutdown`] is called, even if all clones are dropped.
///
/// The public methods return boxed futures to reduce compile times. An `async fn` would be compiled again, with all of
/// the consensus code, in every crate that awaits it.
#[derive(Clone, Debug)]
pub struct Participant {
    inner: base::OpaqueArc<Inner>,
}

#[derive(Debug)]
struct Inner {
    raft: Raft<TypeConfig, Applier>,
    applier: Applier,
    identity: Identity,
    fault: Fault,
    stats: Arc<FsyncStats>,
    leadership: watch::Receiver<Leadership>,
    closing: Arc<AtomicBool>,
    store_close_notice: crate::store::WeakStore,
    lock: parking_lot::Mutex<Option<File>>,
    dialer: Dialer,
    peer_service: Arc<PeerService>,
    /// The address on which this node listens for other nodes, or `None` if it has no peers.
    peer_address: Option<SocketAddr>,
    stop_peers: watch::Sender<bool>,
    confirmations: membership_check::MembershipCheck,
    clocks: clocks::Clocks,
    stalls: stalls::Stalls,
    distances: peer_pings::RoundTripEstimates,
    /// Whether the last digest comparison found that the members' replicated states differ, with no majority to show
    /// which state is correct.
    ledgers_differ: AtomicBool,
    jobs: Jobs,
}

/// A member's Raft progress and disk statistics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Metrics {
    /// The latest term that the member has seen.
    pub term: u64,
    /// The current leader, if known.
    pub leader: Option<NodeId>,
    /// The index of the last entry in the member's log.
    pub last_log: Option<u64>,
    /// The index of the last entry that is known to be committed.
    pub committed: Option<u64>,
    /// The index of the last applied entry.
    pub applied: Option<u64>,
    /// The index of the last entry that the latest snapshot covers.
    pub snapshot: Option<u64>,
    /// The index of the last entry that was deleted from the log because a snapshot covers it, or `None` if no entry
    /// has been deleted.
    pub purged: Option<u64>,
    /// The number of times that the log has been synced to disk.
    pub fsync_count: u64,
    /// The total time spent syncing the Raft log to disk, in microseconds.
    pub fsync_sum_us: u64,
}

impl<M> Clone for Group<M> {
    fn clone(&self) -> Self {
        Self { participant: self.participant.clone(), machine: PhantomData }
    }
}

impl<M> Deref for Group<M> {
    type Target = Participant;

    fn deref(&self) -> &Participant {
        &self.participant
    }
}

impl<M: Machine> Group<M> {
    /// Starts a cluster member that drives `machine`. See [`Participant::start`].
    pub async fn start(settings: impl Into<Settings>, machine: M) -> Result<Self, StartError> {
        let participant = Participant::start(settings.into(), Box::new(machine)).await?;
        Ok(Self { participant, machine: PhantomData })
    }

    /// Calls `read` with this node's state machine. No entry is applied until `read` returns.
    pub fn with_machine<T>(&self, read: impl FnOnce(&M) -> T) -> T {
        self.inner.applier.with_machine(|machine| {
            let machine: &dyn std::any::Any = machine;
            read(machine.downcast_ref().expect("a group is made with its own machine only"))
        })
    }
}

impl Participant {
    /// Opens the data directory, restores the state machine from it, and starts participating in the cluster.
    ///
    /// A node without peers creates a single-node cluster when it first starts. In a single-node cluster, the node is
    /// the leader and has applied its entire log by the time this function returns.
    pub fn start(settings: Settings, machine: Box<dyn Machine>) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let fault = Fault::new();
            let on_append = settings.on_append.clone();
            let on_fsync = settings.on_fsync.clone();
            let stats = Arc::new(FsyncStats { on_append, on_fsync, ..FsyncStats::default() });
            let (tls, listening) = start::bind_peer(&settings).await?;
            let opened = start::open(&settings, &fault, &stats).await?;
            let store = opened.store.downgrade();
            let applier = Applier::new(machine, opened.snapshots, fault.clone());
            let identity = opened.identity;
            let credentials = Self::load_credentials(&settings, &identity, &fault, tls.is_some())?;
            let address_overrides =
                settings.peer.as_ref().map(|peer| peer.address_overrides.clone()).unwrap_or_default();
            let dialer = Dialer::new(credentials.clone(), tls, address_overrides);
            let (raft, start_state) = start::start_raft(&settings, &identity, opened.store, applier.clone(), &dialer)
                .await
                .map_err(|error| fault.reason().map_or(error, StartError::Consensus))?;
            let closing = Arc::new(AtomicBool::new(false));
            let jobs = &settings.jobs;
            let leadership = watcher::start(jobs, raft.clone(), settings.node_id, fault.clone(), closing.clone());
            let heartbeat = Duration::from_millis(settings.heartbeat_ms);
            jobs.critical("raft-heartbeats", heartbeats::send(raft.clone(), leadership.clone(), heartbeat));
            let lock = parking_lot::Mutex::new(Some(opened.lock));
            let peer_service = Arc::new(PeerService {
                credentials,
                raft: raft.clone(),
                applier: applier.clone(),
                leader_inbox: std::sync::OnceLock::new(),
                response_source: std::sync::OnceLock::new(),
                settings: std::sync::OnceLock::new(),
                data_dir: settings.data_dir.clone(),
                dialer: dialer.clone(),
            });
            let peer = listening.as_ref().and_then(|listening| listening.address().ok());
            let stop_peers = watch::Sender::new(false);
            if let Some(listening) = listening {
                jobs.critical("peer-listener", network::serve(listening, peer_service.clone(), stop_peers.subscribe()));
            }
            let inner = Inner {
                raft,
                applier,
                identity,
                fault,
                stats,
                leadership,
                closing,
                store_close_notice: store,
                lock,
                dialer,
                peer_service,
                peer_address: peer,
                stop_peers,
                confirmations: membership_check::MembershipCheck::new(),
                clocks: clocks::Clocks::default(),
                stalls: stalls::Stalls::default(),
                distances: peer_pings::RoundTripEstimates::new(settings.round_trip_max()),
                ledgers_differ: AtomicBool::new(false),
                jobs: jobs.clone(),
            };
            let group = Self { inner: base::OpaqueArc::new(inner) };
            if let Err(error) = group.enter_cluster(&settings, start_state).await {
                group.shutdown().await;
                return Err(error);
            }
            Ok(group)
        })
    }

    /// Builds the credentials that this node presents to its peers. They contain its node, store and cluster IDs, and
    /// the earlier clusters that this cluster replaced, which are read from the data directory.
    fn load_credentials(
        settings: &Settings,
        identity: &Identity,
        fault: &Fault,
        has_tls: bool,
    ) -> Result<PeerCredentials, StartError> {
        let cluster = ClusterId::from_identity(identity);
        let replaced =
            ReplacedClusters::read(&settings.data_dir).map_err(|error| StartError::io(&settings.data_dir, error))?;
        Ok(PeerCredentials::new(settings.node_id, identity.store_uuid, cluster, fault.clone(), has_tls)
            .with_replaced_clusters(replaced))
    }

    /// Completes startup: checks that no other process runs as this node, enables elections, bootstraps a new cluster
    /// if needed, and starts the monitoring jobs. After an error, the caller must shut down this member.
    async fn enter_cluster(&self, settings: &Settings, state: start::StartState) -> Result<(), StartError> {
        if let Some(error) = self.check_duplicate(settings).await {
            return Err(error);
        }
        let Inner { raft, dialer: dial, fault, closing, jobs, .. } = &*self.inner;
        start::enable_elections(settings, raft, fault, state).await?;
        if state == start::StartState::Bootstrap {
            let bootstrap =
                start::bootstrap(raft.clone(), dial.clone(), settings.members.clone(), fault.clone(), closing.clone());
            jobs.critical("cluster-bootstrap", bootstrap);
        }
        monitors::start(self).await;
        Ok(())
    }

    /// Checks whether another process is already running as this node, before this process takes part in any election.
    /// Returns `StartError::DuplicateNode` if so, and `None` otherwise.
    ///
    /// The check queries the node's registered address. If a different process responds, that process is the real node,
    /// and this process was started from a copy of its data.
    async fn check_duplicate(&self, settings: &Settings) -> Option<StartError> {
        let Inner { dialer: dial, peer_address: peer, .. } = &*self.inner;
        let node = settings.node_id;
        let address = peer.and_then(|_| self.member_address(settings.node_id))?;
        let status_call = network::request_status(dial, node, &address, false);
        let response = tokio::time::timeout(DUPLICATE_CHECK_TIMEOUT, status_call).await.ok()?.ok()?;
        let is_other = !response.process.is_empty() && response.process != dial.credentials.process_id();
        is_other.then(|| StartError::DuplicateNode { node, address, path: settings.data_dir.clone() })
    }

    /// Proposes a log entry and waits until it is committed and applied on this node. Returns `(term, index, result of
    /// applying the entry)`.
    ///
    /// # Errors
    /// Returns a [`ConsensusError`] if the entry was rejected or its outcome is unknown. A caller that stops waiting
    /// must also treat the outcome as unknown.
    pub fn propose(&self, payload: Vec<u8>) -> BoxFuture<'_, Result<(u64, u64, ApplyResult), ConsensusError>> {
        Box::pin(async move {
            let bytes = payload.len();
            let limit = MAX_PAYLOAD_BYTES;
            if bytes > limit {
                return Err(ConsensusError::TooLarge { bytes, limit });
            }
            if let Some(reason) = self.stop_reason() {
                return Err(ConsensusError::Stopped(reason));
            }
            match self.inner.raft.client_write(Payload(payload)).await {
                Ok(response) => {
                    let applied = response.data.applied.ok_or(ConsensusError::Indeterminate)?;
                    Ok((response.log_id.leader_id.term, response.log_id.index, applied))
                }
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                    Err(ConsensusError::NotLeader { leader: forward.leader_id })
                }
                // The entry might have been written before Raft stopped or another leader took over.
                Err(_) => Err(ConsensusError::Indeterminate),
            }
        })
    }

    /// Waits until this node has applied every entry that was acknowledged on any node before the call, so that a
    /// subsequent read is linearizable.
    ///
    /// This takes two steps, and `timeout` applies to each: getting the log index to wait for from a leader that a
    /// majority confirms, and applying the log up to that index. Returns `false` if either step times out.
    pub fn catch_up(&self, timeout: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let index = async {
                loop {
                    let leadership = *self.leadership().borrow();
                    let elsewhere = leadership.leader.filter(|_| !leadership.is_leader);
                    let index = match elsewhere.and_then(|leader| Some((leader, self.member_address(leader)?))) {
                        Some((leader, address)) => network::read_index(self.dialer(), leader, &address).await.ok(),
                        None => self.inner.peer_service.read_index().await,
                    };
                    match index {
                        Some(index) => return index,
                        // A leader change might be in progress.
                        None => tokio::time::sleep(RETRY_DELAY).await,
                    }
                }
            };
            match tokio::time::timeout(timeout, index).await {
                Ok(index) => self.wait_applied(index, timeout).await,
                Err(_) => false,
            }
        })
    }

    /// Returns a receiver that tracks the current leader.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Returns a receiver that gets an error message when a disk error or a state machine fault makes this node leave
    /// the cluster. A normal shutdown does not produce a message.
    pub fn watch_fatal_error(&self) -> watch::Receiver<Option<String>> {
        self.inner.fault.watch()
    }

    /// Makes the Raft task panic.
    #[cfg(test)]
    pub(crate) async fn inject_panic(&self) {
        let _ = self.inner.raft.external_request(|_| panic!("on purpose")).await;
    }

    /// Returns the node's job runner.
    pub fn jobs(&self) -> &Jobs {
        &self.inner.jobs
    }

    /// Returns this node's identity, which consists of its node ID, cluster ID and store UUID.
    pub fn identity(&self) -> &Identity {
        &self.inner.identity
    }

    /// Returns the ID of this node's cluster, or `None` if the node has not joined a cluster yet.
    pub fn cluster_id(&self) -> Option<[u8; 16]> {
        self.inner.peer_service.credentials.cluster().get()
    }

    /// Returns the ID and status of each earlier cluster that this cluster replaced through a restore or a disaster
    /// recovery.
    pub fn replaced_clusters(&self) -> Vec<([u8; 16], ReplacementStatus)> {
        self.inner.peer_service.credentials.replaced_clusters().all()
    }

    /// Returns whether this node is confirmed as a member by a majority, isolated from the majority, or removed from
    /// the cluster.
    pub fn contact_status(&self) -> membership_check::ContactStatus {
        if self.inner.peer_address.is_none() {
            membership_check::ContactStatus::Confirmed
        } else {
            self.inner.confirmations.status()
        }
    }

    /// Returns this node's current Raft progress and disk statistics.
    pub fn metrics(&self) -> Metrics {
        let raft = self.inner.raft.metrics();
        let raft = raft.borrow_watched();
        Metrics {
            term: raft.current_term,
            leader: raft.current_leader,
            last_log: raft.last_log_index,
            committed: raft.local_committed.map(|id| id.index),
            applied: raft.last_applied.map(|id| id.index),
            snapshot: raft.snapshot.map(|id| id.index),
            purged: raft.purged.map(|id| id.index),
            fsync_count: self.inner.stats.count.load(Ordering::Relaxed),
            fsync_sum_us: self.inner.stats.sum_us.load(Ordering::Relaxed),
        }
    }

    /// Returns the address of the peer listener, if this node has one.
    pub fn peer_address(&self) -> Option<SocketAddr> {
        self.inner.peer_address
    }

    /// Returns the dialer for connections to other members.
    pub(crate) fn dialer(&self) -> &Dialer {
        &self.inner.dialer
    }

    /// Registers the inbox of this node's leader loop, the task that processes the nodes' capacity requests and
    /// proposals while this node is the leader. The gRPC peer service then forwards messages from other nodes to that
    /// inbox.
    pub(crate) fn attach_leader_inbox(&self, leader_inbox: LeaderInbox) {
        // The inbox is attached only once, when the loop starts.
        let _ = self.inner.peer_service.leader_inbox.set(leader_inbox);
    }

    /// Registers the local store of responses to idempotent requests, so that other nodes can fetch those responses
    /// from this node.
    pub fn set_response_source(&self, source: Arc<dyn ResponseSource>) {
        // The source is registered only once, at startup.
        let _ = self.inner.peer_service.response_source.set(source);
    }

    /// Registers this node's store of runtime settings with the peer gRPC service, so that other members can
    /// synchronize their copies of the settings with this node.
    pub fn share_settings(&self, settings: Arc<dyn network::Settings>) {
        // The settings are registered only once, at startup.
        let _ = self.inner.peer_service.settings.set(settings);
    }

    /// Fetches the stored response to an idempotent request from the cluster member `node`, waiting until the response
    /// is available. `name` is the key under which the response is stored. Returns `None` if that member has no such
    /// response.
    ///
    /// # Errors
    /// Returns an error if `node` is not a member or the request fails. In that case, it is unknown whether the node
    /// has the data.
    pub fn fetch_stored_response(
        &self,
        node: NodeId,
        name: [u8; 16],
    ) -> BoxFuture<'_, Result<Option<Vec<u8>>, FetchError>> {
        Box::pin(async move {
            let address = self.member_address(node).ok_or(FetchError::NotMember(node))?;
            let fetched = network::fetch(self.dialer(), node, &address, name).await;
            fetched.map_err(|status| FetchError::Failed(node, status.message().to_owned()))
        })
    }

    /// Returns the index of the last log entry that this node has applied, or 0 if it has applied none.
    pub fn applied_index(&self) -> u64 {
        self.inner.applier.applied_index().unwrap_or(0)
    }

    /// Waits until this node has applied the entry at `index`. Returns `false` on timeout.
    pub(crate) async fn wait_applied(&self, index: u64, timeout: Duration) -> bool {
        let wait = self.inner.raft.wait(Some(timeout));
        wait.applied_index_at_least(Some(index), "the caller's own entry").await.is_ok()
    }

    /// Waits until this node, as the leader of `term`, has applied all entries from earlier terms. Returns `false` if
    /// the term ends first.
    ///
    /// A leader starts its term with an empty entry. Once that entry is applied, all earlier entries are applied too.
    /// See Ongaro and Ousterhout, "In search of an understandable consensus algorithm", section 8.
    pub(crate) async fn wait_leader_ready(&self, term: u64) -> bool {
        let wait = self.inner.raft.wait(None);
        let is_decided = |metrics: &openraft::RaftMetrics<TypeConfig>| {
            let applied = metrics.last_applied.as_ref().map_or(0, |id| id.leader_id.term);
            metrics.current_term > term || applied >= term
        };
        wait.metrics(is_decided, "all entries of earlier terms").await.is_ok_and(|metrics| metrics.current_term == term)
    }

    /// Takes a snapshot of all applied entries, and returns once the snapshot is on disk and Raft has registered it.
    ///
    /// # Errors
    /// Returns [`ConsensusError::Stopped`] if this node has left the cluster.
    pub fn snapshot_now(&self) -> BoxFuture<'_, Result<(), ConsensusError>> {
        Box::pin(async move {
            let stopped = |error: String| ConsensusError::Stopped(self.stop_reason().unwrap_or(error));
            // Read the index from the state machine, because the Raft metrics lag slightly behind it.
            let raft = &self.inner.raft;
            let applied = self.inner.applier.applied_index();
            loop {
                raft.trigger().snapshot().await.map_err(|error| stopped(error.to_string()))?;
                let wait = raft.wait(Some(SNAPSHOT_RETRY_INTERVAL));
                match wait.metrics(|m| m.snapshot.map(|id| id.index) >= applied, "a snapshot").await {
                    Ok(_) => return Ok(()),
                    // The trigger is ignored while an earlier snapshot that covers fewer entries is in progress.
                    Err(WaitError::Timeout(..)) => {}
                    Err(error) => return Err(stopped(error.to_string())),
                }
            }
        })
    }

    /// Creates a backup of the state that this node has applied.
    ///
    /// # Errors
    /// Returns [`ConsensusError::Stopped`] if this node has left the cluster or has not joined a cluster yet.
    pub fn backup(&self) -> BoxFuture<'_, Result<Backup, ConsensusError>> {
        Box::pin(async move {
            let stopped = |error: String| ConsensusError::Stopped(self.stop_reason().unwrap_or(error));
            let Some(cluster_id) = self.inner.peer_service.credentials.cluster().get() else {
                return Err(stopped("this node has not joined a cluster yet".to_owned()));
            };
            let applier = self.inner.applier.clone();
            let taken = jobs::blocking::try_run(move || applier.snapshot_in_memory()).await;
            let snapshot =
                taken.map_err(|error| stopped(error.to_string()))?.map_err(|error| stopped(error.to_string()))?;
            Ok(Backup { cluster_id, snapshot, files: BTreeMap::new() })
        })
    }

    /// Runs `read` with this node's Raft log and snapshot files on the blocking thread pool, so that the disk I/O does
    /// not delay async tasks.
    pub(crate) async fn read_storage<T: Send + 'static, E: From<std::io::Error> + Send + 'static>(
        &self,
        read: impl FnOnce(&Store, &Snapshots) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let closed = || std::io::Error::other("this node has left the Raft group");
        let store = self.inner.store_close_notice.store().ok_or_else(closed)?;
        let snapshots = self.inner.applier.snapshots().clone();
        jobs::blocking::try_run(move || read(&store, &snapshots)).await.map_err(std::io::Error::other)?
    }

    /// Records a fatal error, which makes this node stop participating in the cluster. `reason` is shown to the
    /// operator.
    pub fn leave(&self, reason: impl Into<String>) {
        self.inner.fault.raise(reason);
    }

    /// Returns whether this node has left the cluster or has been shut down.
    pub(crate) fn has_stopped(&self) -> bool {
        self.stop_reason().is_some()
    }

    /// Shuts down this member gracefully. When it returns, the data directory is unlocked and the peer port is free.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inner.closing.store(true, Ordering::Release);
            self.inner.stop_peers.send_replace(true);
            if let Err(error) = self.inner.raft.shutdown().await {
                tracing::warn!(%error, "Raft did not shut down cleanly");
            }
            if !self.inner.store_close_notice.wait_closed(CLOSE_TIMEOUT).await {
                tracing::warn!("the Raft log is still being read after shutdown");
            }
            // The listener's task drops its receiver after it has closed the socket.
            self.inner.stop_peers.closed().await;
            self.inner.lock.lock().take();
        })
    }

    /// Returns the fault handle, which tests use to simulate a failing disk.
    #[cfg(test)]
    pub(crate) fn fault(&self) -> &Fault {
        &self.inner.fault
    }

    fn stop_reason(&self) -> Option<String> {
        let closing = self.inner.closing.load(Ordering::Acquire);
        self.inner.fault.reason().or_else(|| closing.then(|| "the node was shut down".to_owned()))
    }
}
