//! Starts a cluster member: locks the data directory, opens the store, identity and snapshots, and starts Raft. Also
//! defines the errors of each step.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use openraft::{Raft, ServerState};

use super::settings::Settings;
use crate::apply::Applier;
use crate::disk;
use crate::fault::Fault;
use crate::identity::{self, Identity, NO_CLUSTER};
use crate::network::{self, Dialer, Network};
use crate::snapshot::{Snapshots, UnusableSnapshot};
use crate::store::flusher::FsyncStats;
use crate::store::{OpenError, Store};
use crate::types::{Node, NodeId, TypeConfig};

/// The reason why a cluster member could not start. The messages are written for the operator.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error("invalid cluster configuration: {0}")]
    Config(String),
    /// Another process is using the data directory.
    #[error("the data directory {} is in use by another process{holder}", path.display())]
    AlreadyRunning {
        /// The data directory.
        path: PathBuf,
        /// The text that the error message appends to identify the other process, e.g. ` (pid 4711)`. It is empty if
        /// the process ID is unknown.
        holder: String,
    },
    /// A path is not writable.
    #[error("failed to write {}: {source}", path.display())]
    ReadOnly {
        /// The path that could not be written.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The disk is full.
    #[error("the disk that contains {} is full", path.display())]
    DiskFull {
        /// The path that could not be written.
        path: PathBuf,
    },
    /// Another file system error occurred.
    #[error("failed to access {}: {source}", path.display())]
    Io {
        /// The path that could not be accessed.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The data on disk is corrupt or was not written in a format that this build supports.
    #[error("the data in {} is corrupt: {reason}", path.display())]
    Corrupt {
        /// The path of the corrupt data.
        path: PathBuf,
        /// A description of the corruption.
        reason: String,
    },
    /// The node has lost its data: its identity file exists, but the Raft log that belongs to that file is missing.
    #[error("node {node} lost its data; remove it from the cluster and add it again with a new ID")]
    LostData {
        /// The node ID in the identity file.
        node: NodeId,
    },
    /// The data belongs to another node.
    #[error("the data directory {} belongs to node {found}, not to node {expected}", path.display())]
    OtherNode {
        /// The data directory.
        path: PathBuf,
        /// The ID of the node that owns the data.
        found: NodeId,
        /// The ID of the node that was being started.
        expected: NodeId,
    },
    /// The data directory is a copy of the data of a node that is running in another process.
    #[error(
        "node {node} is already running at {address}, and {} is a copy of its data. Running both would enforce limits \
         incorrectly. To add a separate node, empty the directory and join with an unused ID (`gateway init --join`). \
         To replace the running node, stop it first",
        path.display()
    )]
    DuplicateNode {
        /// The node's ID.
        node: NodeId,
        /// The node's registered peer address.
        address: String,
        /// The copied data directory.
        path: PathBuf,
    },
    /// The data directory contains no node data.
    #[error("no node data was found in {}", path.display())]
    NoData {
        /// The data directory.
        path: PathBuf,
    },
    /// The data directory contains data that would be overwritten.
    #[error("the directory {} contains data from a node or an interrupted restore; use an empty directory", path.display())]
    NotEmpty {
        /// The data directory.
        path: PathBuf,
    },
    /// Raft failed during startup.
    #[error("failed to start Raft: {0}")]
    Consensus(String),
    /// No leader was elected before the startup timeout. The value is that timeout in milliseconds.
    #[error("the cluster did not elect a leader within {0} ms")]
    NoLeader(u64),
}

impl StartError {
    /// Converts a file system error at `path` into `DiskFull`, `ReadOnly` or the generic `Io`, so that the message
    /// shows the operator what to fix.
    pub(crate) fn io(path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull { path },
            io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied => Self::ReadOnly { path, source },
            _ => Self::Io { path, source },
        }
    }
}

impl From<OpenError> for StartError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Io { path, source } => Self::io(&path, source),
            OpenError::Corrupt { path, reason } => Self::Corrupt { path, reason },
        }
    }
}

/// An opened data directory: its lock, Raft log store, snapshots and node identity, which have been verified to belong
/// together.
pub(crate) struct DiskState {
    pub(crate) lock: File,
    pub(crate) store: Store,
    pub(crate) snapshots: Snapshots,
    pub(crate) identity: Identity,
}

/// Loads the TLS certificates and binds the listener for connections from other nodes. Returns `None` for whichever of
/// the two is not configured. Binding early detects a port conflict before anything else starts.
pub(crate) async fn bind_peer(
    settings: &Settings,
) -> Result<(Option<network::Tls>, Option<network::PeerListener>), StartError> {
    let Some(peer) = &settings.peer else { return Ok((None, None)) };
    let tls = peer.tls.as_ref().map(network::Tls::read).transpose();
    let tls = tls.map_err(|problem| StartError::Config(problem.to_string()))?;
    let listening = network::listen(peer.listen, tls.clone()).await.map_err(|error| match error.kind() {
        io::ErrorKind::AddrInUse => {
            StartError::Config(format!("peer.listen: {} is already in use by another process", peer.listen))
        }
        _ => StartError::Config(format!("peer.listen: failed to listen on {}: {error}", peer.listen)),
    })?;
    Ok((tls, Some(listening)))
}

/// Opens the data directory, and creates it if necessary.
pub(crate) async fn open(settings: &Settings, fault: &Fault, stats: &Arc<FsyncStats>) -> Result<DiskState, StartError> {
    let dir = settings.data_dir.clone();
    let fault = fault.clone();
    let stats = stats.clone();
    let opened = jobs::blocking::try_run(move || {
        let at = |error| StartError::io(&dir, error);
        fs::create_dir_all(&dir).map_err(at)?;
        disk::sync_dir(disk::parent(&dir)).map_err(at)?;
        let lock = lock(&dir)?;
        let store = Store::open(&dir.join("raft"), fault, stats)?;
        let snapshots = Snapshots::open(&dir.join("snapshots")).map_err(at)?;
        Ok::<_, StartError>((lock, store, snapshots))
    });
    let (lock, store, snapshots) = opened.await.map_err(|error| StartError::Consensus(error.to_string()))??;
    let identity = load_identity(settings, &store).await?;
    let (purged, _) = store.log_bounds().map_err(|error| StartError::io(store.dir(), error))?;
    snapshots.recover(purged).map_err(|error| match error {
        UnusableSnapshot::Io(reason) => StartError::Corrupt { path: settings.data_dir.join("snapshots"), reason },
        gap @ UnusableSnapshot::Gap { .. } => {
            StartError::Corrupt { path: settings.data_dir.clone(), reason: gap.to_string() }
        }
    })?;
    Ok(DiskState { lock, store, snapshots, identity })
}

/// Locks the data directory for this process. The operating system releases the lock when the process exits for any
/// reason.
pub(crate) fn lock(dir: &Path) -> Result<File, StartError> {
    let path = dir.join("lock");
    let at = |error| StartError::io(&path, error);
    let options = OpenOptions::new().create(true).truncate(false).read(true).write(true).open(&path);
    let mut file = options.map_err(at)?;
    match rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let mut holder = String::new();
            let known = file.read_to_string(&mut holder).is_ok() && !holder.is_empty();
            let holder = if known { format!(" (pid {})", holder.trim()) } else { String::new() };
            return Err(StartError::AlreadyRunning { path: dir.to_owned(), holder });
        }
        Err(error) => return Err(at(error.into())),
    }
    file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id())).map_err(at)?;
    Ok(file)
}

/// Loads this node's identity file, or creates it on the first start. Verifies that the file matches the configured
/// node ID and the Raft log in `store`.
async fn load_identity(settings: &Settings, store: &Store) -> Result<Identity, StartError> {
    let path = settings.data_dir.join(identity::FILE);
    let known = Identity::read(&path).map_err(|reason| StartError::Corrupt { path: path.clone(), reason })?;
    let at = |error| StartError::io(store.dir(), error);
    let uuid = store.uuid().map_err(at)?;
    match (known, uuid) {
        (Some(known), Some(uuid)) if known.store_uuid == uuid => {
            let found = known.node_id;
            let expected = settings.node_id;
            if found != expected {
                return Err(StartError::OtherNode { path: settings.data_dir.clone(), found, expected });
            }
            Ok(known)
        }
        (Some(known), None) => Err(StartError::LostData { node: known.node_id }),
        (Some(_), Some(_)) => {
            let reason = "the identity file does not match the Raft log in the same directory".to_owned();
            Err(StartError::Corrupt { path, reason })
        }
        (None, uuid) => {
            // The first start writes the identity file last, but before any log entry. A non-empty log without this
            // file therefore cannot be the result of an interrupted first start.
            if !store.is_blank().map_err(at)? {
                let reason = "the identity file is missing, but the directory contains a Raft log".to_owned();
                return Err(StartError::Corrupt { path, reason });
            }
            let store_uuid = match uuid {
                Some(uuid) => uuid,
                None => {
                    let uuid = random_id()?;
                    store.save_uuid(uuid).await.map_err(at)?;
                    uuid
                }
            };
            // Only the node that bootstraps a cluster generates the cluster ID. The other nodes receive the ID from it.
            let cluster_id = if settings.is_bootstrap_node() { random_id()? } else { NO_CLUSTER };
            let identity = Identity { cluster_id, node_id: settings.node_id, store_uuid };
            identity.write(&path).map_err(|error| StartError::io(&path, error))?;
            Ok(identity)
        }
    }
}

pub(crate) fn random_id() -> Result<[u8; 16], StartError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| StartError::Consensus(error.to_string()))?;
    Ok(bytes)
}

/// Starts Raft, and initializes a new single-node cluster if necessary. Returns the Raft handle and a `StartState`,
/// which tells the caller whether this node is alone, is a member of a larger cluster, or must still create that
/// cluster.
///
/// Election timeouts stay disabled until [`enable_elections`] runs, so that they cannot interfere with the election
/// that this function triggers.
pub(crate) async fn start_raft(
    settings: &Settings,
    identity: &Identity,
    store: Store,
    applier: Applier,
    dialer: &Dialer,
) -> Result<(Raft<TypeConfig, Applier>, StartState), StartError> {
    let fatal = |error: &dyn std::fmt::Display| StartError::Consensus(error.to_string());
    let openraft = settings.to_openraft("tokligence")?;
    let network = Network::new(dialer.clone());
    let raft = Raft::new(settings.node_id, openraft, network, store, applier).await.map_err(|error| fatal(&error))?;
    let start_state = if raft.is_initialized().await.map_err(|error| fatal(&error))? {
        // Query the Raft state directly, because the metrics are not up to date at this point.
        let me = settings.node_id;
        let voters = raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([me])).await;
        let alone = voters.map_err(|error| fatal(&error))?;
        if alone {
            // No other node can be the leader, so there is no need to wait for an election timeout.
            raft.trigger().elect(false).await.map_err(|error| fatal(&error))?;
        }
        if alone { StartState::SingleNode } else { StartState::Member }
    } else if let [(id, addr)] = settings.members.as_slice() {
        let node = Node { addr: addr.clone(), store_uuid: identity.store_uuid };
        raft.initialize(BTreeMap::from([(*id, node)])).await.map_err(|error| fatal(&error))?;
        StartState::SingleNode
    } else if settings.is_bootstrap_node() {
        StartState::Bootstrap
    } else {
        StartState::Member
    };
    Ok((raft, start_state))
}

/// Enables elections. In a single-node cluster, also waits until this node is the leader and has applied its existing
/// log.
///
/// In a multi-node cluster, the function does not wait for a leader, because the other members might still be down. The
/// node starts serving as soon as there is a leader.
pub(crate) async fn enable_elections(
    settings: &Settings,
    raft: &Raft<TypeConfig, Applier>,
    fault: &Fault,
    start_state: StartState,
) -> Result<(), StartError> {
    let stopped = |error: String| StartError::Consensus(fault.reason().unwrap_or(error));
    if start_state != StartState::SingleNode {
        raft.runtime_config().elect(true);
        return Ok(());
    }
    let timeout = Duration::from_millis(settings.start_ms_max);
    let leads = raft.wait(Some(timeout)).state(ServerState::Leader, "a group of one leads itself").await;
    raft.runtime_config().elect(true);
    leads.map_err(|error| match fault.reason() {
        None => StartError::NoLeader(settings.start_ms_max),
        Some(_) => stopped(error.to_string()),
    })?;
    let recovered = raft.wait_for_recovery(Some(timeout)).await;
    recovered.map(|_| ()).map_err(|error| stopped(error.to_string()))
}

/// This node's situation right after Raft has started: it is the only voter, is a member of a larger cluster, or must
/// still create that cluster. The value determines the remaining startup steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartState {
    /// The node is the only voter.
    SingleNode,
    /// The node is, or will become, a member of a multi-node cluster.
    Member,
    /// The node must create (bootstrap) a new multi-node cluster from the initial members.
    Bootstrap,
}

/// The delay before cluster bootstrap tries again to reach initial members that did not respond.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Forms a new multi-node cluster. Waits until every initial member is reachable and has accepted this node's cluster
/// ID, and then initializes Raft with those members.
pub(crate) async fn bootstrap(
    raft: Raft<TypeConfig, Applier>,
    dialer: Dialer,
    members: Vec<(NodeId, String)>,
    fault: Fault,
    closing: Arc<std::sync::atomic::AtomicBool>,
) {
    let Some(cluster) = dialer.credentials.cluster().get() else { return };
    dialer.credentials.set_bootstrapping(true);
    let mut logged = String::new();
    while fault.reason().is_none() && !closing.load(std::sync::atomic::Ordering::Acquire) {
        match network::assign_cluster_id_to_all(&dialer, &members, cluster).await {
            Ok(nodes) => {
                dialer.credentials.set_bootstrapping(false);
                if let Err(error) = raft.initialize(nodes).await {
                    tracing::error!(%error, "failed to initialize the cluster");
                }
                return;
            }
            Err(status) if status.code() == tonic::Code::FailedPrecondition => {
                fault.raise(status.message());
            }
            Err(status) => {
                if logged != status.message() {
                    tracing::info!(
                        reason = status.message(),
                        "waiting for all initial members to start before forming the cluster"
                    );
                    status.message().clone_into(&mut logged);
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}
