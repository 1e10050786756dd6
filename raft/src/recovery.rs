//! Work on the data directory of a node that does not run: a restore from a backup, and the recovery of a group that lost
//! its quorum for good. Both leave a group of one member with a cluster id of its own, so that no member of the old group is
//! ever taken in again; other nodes join it with new ids.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use ledger::model::NodeId as LedgerNode;

use crate::Replica;
use crate::apply::Applier;
use crate::backup::Backup;
use crate::config::Config;
use crate::fault::Fault;
use crate::group::start::{self, StartError};
use crate::identity::{self, Identity};
use crate::machine::Machine;
use crate::replaced::{ReplacedClusters, ReplacementStatus};
use crate::snapshot::Snapshots;
use crate::starts;
use crate::store::Store;
use crate::types::{LogId, Membership, Node, NodeId, SnapshotMeta, StoredMembership, Vote};

/// How much of the log is read at once.
const READ_BYTES: usize = 1 << 20;

/// How long the last readers of a store may take.
const CLOSING: Duration = Duration::from_secs(5);

/// Where a node's data stands, and how other nodes will reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The data directory.
    pub data_dir: PathBuf,
    /// The node's id.
    pub node: NodeId,
    /// Its peer address.
    pub addr: String,
}

impl Place {
    /// The place of the node that a configuration is for.
    pub fn of(config: &Config) -> Self {
        let (node, listen) = (config.node.id, config.peer.listen.clone());
        let own = config.members().unwrap_or_default().into_iter().find(|member| member.id == node);
        Self { data_dir: config.node.data_dir.clone(), node, addr: own.map_or(listen, |member| member.address) }
    }
}

/// What a node has on its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskContents {
    /// The cluster that it belongs to.
    pub cluster_id: [u8; 16],
    /// Who it is.
    pub node: NodeId,
    /// The members that it knows, and whether each has a vote.
    pub members: Vec<(NodeId, String, bool)>,
    /// Term and index of the last entry in its log. Of several survivors, the one with the largest lost least.
    pub last: (u64, u64),
    /// The digest of the ledger with all of the log applied.
    pub digest: u128,
}

/// A group that begins anew.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewGroup {
    /// Its id, drawn at random.
    pub cluster_id: [u8; 16],
    /// Its one member.
    pub node: NodeId,
    /// The last entry of the old group that is part of its state.
    pub last: (u64, u64),
    /// The digest of the ledger then.
    pub digest: u128,
}

/// A data directory that nobody else works on.
struct Dir {
    _lock: fs::File,
    store: Store,
    snapshots: Snapshots,
}

impl Dir {
    fn open(path: &Path) -> Result<Self, StartError> {
        let lock = start::lock(path)?;
        let store = Store::open(&path.join("raft"), Fault::new(), Arc::default())?;
        let snapshots = Snapshots::open(&path.join("snapshots")).map_err(|error| StartError::io(path, error))?;
        Ok(Self { _lock: lock, store, snapshots })
    }

    async fn close(self) {
        let closing = self.store.closing();
        drop(self.store);
        if !closing.closed(CLOSING).await {
            tracing::warn!("the store is still being read");
        }
    }

    /// The machine with everything applied that stands here, acknowledged or not: nobody is left to say what was.
    fn replay(&self) -> io::Result<(Applier, Option<LogId>)> {
        let applier = Applier::new(Box::new(Replica::new()), self.snapshots.clone(), Fault::new());
        if let Some(newest) = self.snapshots.newest()? {
            applier.restore(&newest.meta, &newest.snapshot)?;
        }
        let (_, last) = self.store.ends()?;
        let end = last.map_or(0, |id| id.index + 1);
        let mut next = applier.applied().map_or(0, |index| index + 1);
        while next < end {
            let entries = self.store.entries(next..end, READ_BYTES)?;
            if entries.first().is_none_or(|first| first.log_id.index != next) {
                return Err(io::Error::other(format!("entry {next} is missing")));
            }
            for entry in entries {
                next = entry.log_id.index + 1;
                applier.apply_one(entry)?;
            }
        }
        Ok((applier, last))
    }

    /// Makes the place the only member, with this state, from the place in the log that `last` names.
    async fn begin_anew(
        &self,
        place: &Place,
        last: LogId,
        uuid: [u8; 16],
        body: &[u8],
        before: Option<([u8; 16], ReplacementStatus)>,
    ) -> Result<[u8; 16], StartError> {
        let at = |error| StartError::io(&place.data_dir, error);
        let node = Node { addr: place.addr.clone(), store_uuid: uuid };
        let alone = Membership::new(vec![[place.node].into()], BTreeMap::from([(place.node, node)]));
        let alone = alone.map_err(|error| StartError::Consensus(error.to_string()))?;
        let last_membership = StoredMembership::new(Some(last), alone);
        // The snapshot decides: with it in place, what the log held counts no more, and a crash between these steps is
        // mended by doing them again.
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
        self.snapshots.write(&meta, body).map_err(at)?;
        self.store.purge(&last).await.map_err(at)?;
        let known = ReplacedClusters::read(&place.data_dir);
        known.and_then(|known| known.add(&place.data_dir, before.as_slice())).map_err(at)?;
        let cluster_id = start::random()?;
        let identity = Identity { cluster_id, node_id: place.node, store_uuid: uuid };
        identity.write(&place.data_dir.join(identity::FILE)).map_err(at)?;
        Ok(cluster_id)
    }
}

fn damaged(path: &Path, error: &io::Error) -> StartError {
    StartError::Damaged { path: path.to_owned(), reason: error.to_string() }
}

/// Reads who stands in a data directory.
fn identity_of(data_dir: &Path) -> Result<Identity, StartError> {
    let path = data_dir.join(identity::FILE);
    let known = Identity::read(&path).map_err(|reason| StartError::Damaged { path: path.clone(), reason })?;
    known.ok_or(StartError::NoData { path: data_dir.to_owned() })
}

/// Looks at what a node that does not run has on its disk; changes nothing.
///
/// # Errors
/// [`StartError`], one sentence each.
pub fn examine(data_dir: &Path) -> BoxFuture<'_, Result<DiskContents, StartError>> {
    Box::pin(async move {
        let identity = identity_of(data_dir)?;
        let dir = Dir::open(data_dir)?;
        let remains = remains(&dir, &identity).map_err(|error| damaged(data_dir, &error));
        dir.close().await;
        remains
    })
}

fn remains(dir: &Dir, identity: &Identity) -> io::Result<DiskContents> {
    let (applier, last) = dir.replay()?;
    let members = applier.members();
    let members = members.membership();
    let voters: Vec<NodeId> = members.voter_ids().collect();
    Ok(DiskContents {
        cluster_id: identity.cluster_id,
        node: identity.node_id,
        members: members.nodes().map(|(&id, node)| (id, node.addr.clone(), voters.contains(&id))).collect(),
        last: last.map_or((0, 0), |id| (id.leader_id.term, id.index)),
        digest: applier.with_machine(Machine::digest).1,
    })
}

/// Makes a node that does not run the only member of a new group that goes on from all that stands on its disk.
///
/// # Errors
/// [`StartError`], one sentence each; done again, it goes on where it stopped.
pub fn recover(place: &Place) -> BoxFuture<'_, Result<NewGroup, StartError>> {
    Box::pin(async move {
        let identity = identity_of(&place.data_dir)?;
        let (found, expected) = (identity.node_id, place.node);
        if found != expected {
            return Err(StartError::OtherNode { path: place.data_dir.clone(), found, expected });
        }
        let dir = Dir::open(&place.data_dir)?;
        let renewed = renew(&dir, place, &identity).await;
        dir.close().await;
        renewed
    })
}

async fn renew(dir: &Dir, place: &Place, identity: &Identity) -> Result<NewGroup, StartError> {
    let (applier, last) = dir.replay().map_err(|error| damaged(&place.data_dir, &error))?;
    let last = last.ok_or_else(|| StartError::NoData { path: place.data_dir.clone() })?;
    let (body, digest) = applier.with_machine(|machine| (machine.snapshot(), machine.digest().1));
    let before = Some((identity.cluster_id, ReplacementStatus::Now));
    let cluster_id = dir.begin_anew(place, last, identity.store_uuid, &body, before).await?;
    Ok(NewGroup { cluster_id, node: place.node, last: (last.leader_id.term, last.index), digest })
}

/// Makes a data directory for the first node of a new group that begins with a backup's state.
///
/// # Errors
/// [`StartError`], one sentence each. The directory must not hold a node's data.
///
/// `beside`: the old group may go on.
pub fn restore<'a>(place: &'a Place, backup: &'a Backup, beside: bool) -> BoxFuture<'a, Result<NewGroup, StartError>> {
    Box::pin(async move {
        let at = |error| StartError::io(&place.data_dir, error);
        if place.data_dir.join(identity::FILE).exists() || place.data_dir.join("raft").exists() {
            return Err(StartError::NotEmpty { path: place.data_dir.clone() });
        }
        let mut machine = Replica::new();
        let unreadable = |stop: crate::Stop| StartError::Consensus(stop.0);
        backup.restore_into(&mut machine).map_err(unreadable)?;
        let last =
            backup.snapshot.meta.last_log_id.ok_or_else(|| StartError::Consensus("the backup is empty".into()))?;
        fs::create_dir_all(&place.data_dir).map_err(at)?;
        // The ledger knows earlier lives of this id, and takes a lower number for a message from the past.
        let lives = machine.state().node(LedgerNode(place.node)).map_or(0, ledger::state::NodeRow::life);
        starts::set(&place.data_dir, lives).map_err(at)?;
        let dir = Dir::open(&place.data_dir)?;
        let uuid = start::random()?;
        let made = async {
            dir.store.save_uuid(uuid).await.map_err(at)?;
            // The next term must be above that of the last entry.
            dir.store.save_vote(&Vote::new(last.leader_id.term, place.node)).await.map_err(at)?;
            let before = (!beside).then_some((backup.cluster_id, ReplacementStatus::IfSilent));
            dir.begin_anew(place, last, uuid, &backup.snapshot.snapshot, before).await
        };
        let made = made.await;
        dir.close().await;
        Ok(NewGroup { cluster_id: made?, node: place.node, last: backup.last(), digest: machine.digest().1 })
    })
}
