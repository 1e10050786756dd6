//! Replicates settings documents, such as models and guardrail rules, to all nodes. The documents can contain secrets,
//! so they are kept out of the Raft log.
//!
//! A change is first written to the disks of a majority. The ledger then records a reference to the new document. As a
//! result, changes are ordered, the document survives the loss of any one node, and a node can detect that it lacks the
//! latest version.

mod peer_messages;
mod store;

pub(crate) use peer_messages::NodeSyncStatus;
pub(crate) use peer_messages::is_for_kind;
pub(crate) use store::{VersionedDocument, hash};

use crate::error::AdminError;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use ledger::entry::{Op, Outcome};
use ledger::state::State;
use parking_lot::Mutex;
use peer_messages::PeerResponse;
use raft::group::Role;
use raft::{Leader, ProposeError, Replica, SettingsMessage, Version, Versions};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use store::{Hash, Store};
use tokio::sync::oneshot;

/// The maximum size of a replicated settings document, in bytes. The size is capped because nodes send a document in a
/// single message.
const BYTES_MAX: usize = 8 << 20;

/// The delay before a node retries fetching a settings document that it is missing.
const RETRY_DELAY: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum time that another node can take to respond to a message about settings documents. The measured network
/// round-trip time to that node is added.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// The slowest expected transfer rate between nodes, in bytes per millisecond. Used to extend the timeout for sending a
/// large document.
const BYTES_PER_MS: usize = 1_000;

/// The maximum time that another node can take to send a document.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum time that startup waits for the latest settings document from other nodes. After the timeout, startup
/// proceeds and the fetch continues in the background. A fetch normally needs four round trips, which take at most 600
/// ms on supported networks.
pub(crate) const STARTUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum time that a settings change waits for all reachable nodes to apply it before the admin API responds. The
/// response lists any node that is late. The nodes have already received the document, so applying it takes about two
/// round trips, or 300 ms at the highest supported latency.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Identifies the current version of a settings document. The Raft state (the ledger) stores only this reference, and
/// the contents are replicated separately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DocumentRef {
    /// The version number, which each change increments by one. Zero means that there has never been a document.
    pub number: u64,
    /// The SHA-256 hash of the document.
    pub hash: Hash,
    /// Whether nodes must have this version of the document. If true, a node that has not received it yet must not
    /// continue with the previous version.
    pub is_required: bool,
}

/// Defines one type of replicated settings document, such as added models or guardrail rules. An implementation
/// specifies how documents of its type are named and versioned, and applies them on this node.
pub(crate) trait Kind: Send + Sync + 'static {
    /// The name of the file in the node's data directory that stores the documents of this type.
    const FILE: &'static str;
    /// The name of the job that keeps this node's copy up to date.
    const JOB: &'static str;
    /// The prefix that marks a message between nodes as being about this type of document, e.g. `models/`. It
    /// distinguishes these messages from others on the same channel, such as messages about provider API keys, whose
    /// names are JSON without a prefix.
    const PREFIX: &'static str;
    /// A short name for the documents' contents, used in log and error messages, e.g. "model settings".
    const DESCRIPTION: &'static str;
    /// A phrase that describes how the node behaves while it has no readable copy of the document, e.g. "it serves only
    /// the models in its configuration file". It is appended to the log message about an unreadable settings file.
    const FALLBACK_NOTE: &'static str;
    /// The CLI command that shows the settings in effect.
    const SHOW_COMMAND: &'static str;

    /// Returns the version number and hash of the current document, as recorded in the replicated `state`.
    fn current_ref(state: &State) -> DocumentRef;
    /// Returns the current version number of this type of document from the replicated state's `versions`. The sync job
    /// watches the number to detect a new document.
    fn version(versions: &Versions) -> u64;
    /// Returns the Raft operation that makes `named` the cluster's current document. `by` is the actor who made the
    /// change.
    fn op(named: DocumentRef, by: &str) -> Op;
    /// Returns whether this release of the gateway supports every feature that the document text `body` uses.
    fn is_supported(body: &str) -> bool;
    /// Returns the version number of the document in effect on this node, if any.
    fn active_version(&self) -> Option<u64>;
    /// Applies a document body and returns whether that succeeded.
    fn apply(&self, body: &str) -> bool;
    /// Records whether this node is missing a document version that all nodes are required to have. While `is_behind`
    /// is true, the node must not rely on its outdated version.
    fn set_behind(&self, is_behind: bool);
}

/// The new document that a change produces.
pub(crate) struct NextDocument {
    /// The text of the document.
    pub body: String,
    /// Whether nodes must have this version of the document. If true, a node that has not received it yet must not
    /// continue with the previous version.
    pub is_required: bool,
}

/// The input to an edit of a settings document: the document's current text, and the version number that the edited
/// document will get.
pub(crate) struct CurrentDocument {
    /// The version number that the edited document will get.
    pub number: u64,
    /// The text of the current document. `None` if no document has ever been created, or if `is_lost` is true.
    pub body: Option<String>,
    /// Whether the current document is unavailable: the cluster has committed a version, but no reachable node has a
    /// copy of it.
    pub is_lost: bool,
}

/// Stores one type of settings document, such as the guardrail rules, and keeps it in sync across all nodes. Clones
/// share the same state.
pub(crate) struct Documents<K>(Arc<DocumentsInner<K>>);

impl<K> Clone for Documents<K> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

pub(crate) struct DocumentsInner<K> {
    kind: K,
    leader: Leader,
    /// The documents on disk. The lock is held during file writes, so it must be taken only on blocking threads, not in
    /// async code.
    store: Mutex<Store>,
    /// A lock that serializes the changes started on this node.
    change_lock: tokio::sync::Mutex<()>,
}

/// Whether this node has applied the cluster's current settings document, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncStatus {
    /// The document is in effect on this node.
    Applied,
    /// The node does not have the document.
    Missing,
    /// The document on this node's disk is newer than the version that the node's copy of the Raft state refers to,
    /// because the Raft state has not caught up yet.
    Ahead,
    /// The node has the document but cannot apply it, e.g. because the node runs an older release.
    Unusable,
}

impl<K> fmt::Debug for Documents<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Documents").finish_non_exhaustive()
    }
}

impl<K: Kind> Documents<K> {
    /// Opens the document store in `data_dir`, and applies the document that was last in effect on this node, if any.
    pub(crate) async fn open(kind: K, leader: Leader, data_dir: &Path) -> Self {
        let store = Store::open(data_dir.join(K::FILE), K::DESCRIPTION, K::FALLBACK_NOTE);
        let documents =
            Self(Arc::new(DocumentsInner { kind, leader, store: Mutex::new(store), change_lock: Default::default() }));
        documents
            .with_store(|shared, store| store.documents().active().is_some_and(|written| shared.apply(written)))
            .await;
        documents
    }

    /// Returns the component that applies the documents on this node.
    pub(crate) fn kind(&self) -> &K {
        &self.0.kind
    }

    /// Returns the handle that reads the replicated cluster state and proposes changes to the Raft leader.
    pub(crate) fn leader(&self) -> &Leader {
        &self.0.leader
    }

    /// Starts the background job that keeps this node on the cluster's current document until shutdown. Waits up to
    /// `STARTUP_TIMEOUT` for the first sync.
    pub(crate) async fn start_sync(&self) {
        let (settled, first) = oneshot::channel();
        let job = jobs::Job::new(K::JOB).reported_elsewhere();
        self.0.leader.group().jobs().supervise(job, (self.clone(), Some(settled)), |(documents, settled), reporter| {
            Box::pin(documents.run_sync(settled, reporter))
        });
        let _ = tokio::time::timeout(STARTUP_TIMEOUT, first).await;
    }

    /// Makes one attempt to fetch and apply the document that this node's copy of the ledger refers to.
    pub(crate) async fn try_sync(&self) {
        self.sync_once().await;
    }

    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&DocumentsInner<K>, &mut Store) -> T + Send + 'static,
    ) -> Option<T> {
        let shared = self.0.clone();
        let work = move || work(&shared, &mut shared.store.lock());
        jobs::blocking::try_run(work).await.ok()
    }

    async fn run_sync(&self, settled: &mut Option<oneshot::Sender<()>>, reporter: &jobs::Reporter) {
        let mut changes = self.0.leader.group().with_machine(Replica::changes);
        loop {
            let number = K::version(&changes.borrow_and_update());
            let status = self.sync_once().await;
            match status {
                SyncStatus::Applied => reporter.success(),
                SyncStatus::Ahead => reporter.skip(),
                SyncStatus::Missing | SyncStatus::Unusable => {
                    reporter.failure(&"this node does not have the latest version of the settings")
                }
            }
            if let Some(settled) = settled.take_if(|_| status != SyncStatus::Missing) {
                // Startup may have stopped waiting.
                let _ = settled.send(());
            }
            let wait = if status == SyncStatus::Missing { RETRY_DELAY } else { POLL_INTERVAL };
            let changed = changes.wait_for(|versions| K::version(versions) != number);
            // A closed channel means that Raft has stopped, and the node is shutting down.
            if tokio::time::timeout(wait, changed).await.is_ok_and(|changed| changed.is_err()) {
                return;
            }
        }
    }

    /// Applies the cluster's current settings document on this node. If this node does not have the document, first
    /// fetches it from the other nodes.
    async fn sync_once(&self) -> SyncStatus {
        let status = self.apply_stored().await;
        if status != SyncStatus::Missing {
            return status;
        }
        let wanted = self.0.current_ref().hash;
        let message = SettingsMessage {
            known: vec![peer_messages::fetch_request(K::PREFIX, &wanted)],
            ..SettingsMessage::default()
        };
        // Use the first response that contains the document, because another node may be unreachable.
        let mut responses = self.query_peers(&message, TRANSFER_TIMEOUT);
        while let Some((node, response)) = responses.next().await {
            let given = response.map(|response| response.updates).unwrap_or_default();
            if given.is_empty() {
                continue;
            }
            match self.with_store(move |_, store| store_received::<K>(store, given)).await {
                Some(Ok(())) => return self.apply_stored().await,
                cause => {
                    tracing::error!(
                        node,
                        ?cause,
                        what = K::DESCRIPTION,
                        "failed to store settings received from another node"
                    );
                    return SyncStatus::Unusable;
                }
            }
        }
        status
    }

    async fn apply_stored(&self) -> SyncStatus {
        self.with_store(DocumentsInner::<K>::apply_stored).await.unwrap_or(SyncStatus::Unusable)
    }

    /// Sends `message` to all other nodes concurrently, and yields each node's ID and response in the order in which
    /// the responses arrive.
    fn query_peers(
        &self,
        message: &SettingsMessage,
        timeout: Duration,
    ) -> FuturesUnordered<BoxFuture<'_, PeerResponse>> {
        let group = self.0.leader.group();
        let own_id = group.identity().node_id;
        let others = group.members().into_iter().map(|member| member.id).filter(|id| *id != own_id);
        let query_peer = |id| -> BoxFuture<'_, PeerResponse> {
            let message = message.clone();
            Box::pin(async move {
                (id, group.exchange_settings(id, message, timeout).await.map_err(|error| error.to_string()))
            })
        };
        others.map(query_peer).collect()
    }

    /// Asks every node, including this one, which settings documents it has stored, and returns the responses sorted by
    /// node ID. The query claims that this node already has the current document `hash`, so that no node sends that
    /// document's contents.
    async fn query_inventories(&self, hash: Hash) -> Vec<PeerResponse> {
        let own_id = self.0.leader.group().identity().node_id;
        let known = self
            .with_store(|_, store| peer_messages::inventory(K::PREFIX, store.documents()))
            .await
            .unwrap_or_default();
        // Claim the highest version so that no peer sends the document, even if this node lacks it.
        let known_here = raft::KnownSetting {
            version: Version { number: u64::MAX, node: 0 },
            ..peer_messages::fetch_request(K::PREFIX, &hash)
        };
        let mut all = vec![(own_id, Ok(SettingsMessage { known, ..SettingsMessage::default() }))];
        let message = SettingsMessage { known: vec![known_here], ..SettingsMessage::default() };
        all.extend(self.query_peers(&message, PEER_TIMEOUT).collect::<Vec<_>>().await);
        all.sort_by_key(|(id, _)| *id);
        all
    }

    /// Returns the text of the settings document that is in effect on this node, or `None` if there is none.
    pub(crate) async fn active_body(&self) -> Option<String> {
        self.with_store(|_, store| store.documents().active().map(|written| written.body.clone())).await?
    }

    /// Returns the version and hash of the cluster's current document, and whether each node has applied it. The list
    /// of nodes is empty if no document has ever been created.
    pub(crate) async fn sync_status(&self) -> (DocumentRef, Vec<NodeSyncStatus>) {
        let reference = self.0.current_ref();
        let nodes = match reference.number {
            0 => Vec::new(),
            _ => self
                .query_inventories(reference.hash)
                .await
                .iter()
                .map(|response| peer_messages::sync_status(K::PREFIX, response, &reference.hash))
                .collect(),
        };
        (reference, nodes)
    }

    /// Waits for this node to catch up with the Raft leader, and then fetches and applies the cluster's current
    /// settings document. Returns whether that document is now in effect on this node.
    pub(crate) async fn catch_up(&self) -> bool {
        self.0.leader.catch_up().await && self.sync_once().await == SyncStatus::Applied
    }

    /// Edits the current settings document with `edit` and replicates the new document to all nodes. Returns whether
    /// `edit` produced a new document. Fails without editing if `version` is given and is not the current version.
    pub(crate) async fn change(
        &self,
        version: Option<u64>,
        by: &str,
        edit: impl FnOnce(CurrentDocument) -> Result<Option<NextDocument>, AdminError> + Send + 'static,
    ) -> Result<bool, AdminError> {
        let _one = self.0.change_lock.lock().await;
        if !self.0.leader.catch_up().await {
            return Err(AdminError::Unavailable("a majority of the group".to_owned()));
        }
        let reference = self.0.current_ref();
        if version.is_some_and(|version| version != reference.number) {
            return Err(stale_error::<K>());
        }
        let status = self.sync_once().await;
        if status == SyncStatus::Unusable {
            let problem = "This node's version does not support the cluster's current settings. Upgrade the node, or \
                send the request to another node.";
            return Err(AdminError::Conflict { field: "version".to_owned(), problem: problem.to_owned() });
        }
        let number = reference.number + 1;
        // The edit can be slow, so it runs on a blocking thread.
        let edited = self.with_store(move |_, store| {
            let body = store.documents().active().map(|written| written.body.clone());
            let is_lost = status == SyncStatus::Missing;
            edit(CurrentDocument { number, body: body.filter(|_| !is_lost && number > 1), is_lost })
        });
        let Some(NextDocument { body, is_required: acts }) = edited.await.ok_or(AdminError::Internal)?? else {
            return Ok(false);
        };
        if body.len() > BYTES_MAX {
            let problem = format!("The {} cannot exceed {} MB in total.", K::DESCRIPTION, BYTES_MAX >> 20);
            return Err(AdminError::invalid("body", problem));
        }
        let written =
            VersionedDocument { version: Version { number, node: self.0.leader.group().identity().node_id }, body };
        let hash = written.hash();
        let outcome = self.commit(written, DocumentRef { number, hash, is_required: acts }, by).await;
        if let Err(error) = outcome {
            // If the outcome is unknown, other nodes may still request the document from this node.
            if !matches!(error, AdminError::Indeterminate(_)) {
                self.with_store(move |_, store| store.remove(&hash)).await;
            }
            return Err(error);
        }
        self.sync_once().await;
        self.wait_until_applied().await;
        Ok(true)
    }

    /// Stores a new document on a majority of the voting nodes. Then commits `reference`, the document's version and
    /// hash, through Raft, which makes it the cluster's current document.
    async fn commit(&self, written: VersionedDocument, reference: DocumentRef, by: &str) -> Result<(), AdminError> {
        let given = peer_messages::to_setting(K::PREFIX, &reference.hash, &written);
        let kept = self.with_store(move |_, store| store.add(written)).await;
        kept.ok_or(AdminError::Internal)?.map_err(|cause| {
            tracing::error!(%cause, what = K::DESCRIPTION, "failed to write the cluster's settings to disk");
            AdminError::Internal
        })?;
        let timeout = PEER_TIMEOUT + Duration::from_millis((given.body.len() / BYTES_PER_MS) as u64);
        let message = SettingsMessage { updates: vec![given], ..SettingsMessage::default() };
        let others: Vec<PeerResponse> = self.query_peers(&message, timeout).collect().await;
        let group = self.0.leader.group();
        let own_id = group.identity().node_id;
        let voters: Vec<u64> =
            group.members().into_iter().filter(|member| member.role == Role::Voter).map(|member| member.id).collect();
        let has_stored = |id: &u64| {
            *id == own_id
                || others.iter().any(|(other, response)| {
                    other == id && peer_messages::has_document(K::PREFIX, response, &reference.hash)
                })
        };
        if voters.iter().filter(|id| has_stored(id)).count() * 2 <= voters.len() {
            for (node, response) in &others {
                if let Err(why) = response {
                    tracing::warn!(node, why, what = K::DESCRIPTION, "a node did not accept the new settings");
                }
            }
            return Err(AdminError::Unavailable("a majority of the nodes".to_owned()));
        }
        match self.0.leader.propose_with_retry(vec![K::op(reference, by)]).await {
            Ok(outcomes) if outcomes == [Outcome::Done] => Ok(()),
            // Another node may have made the same change.
            Ok(_) if self.0.current_ref().hash == reference.hash => Ok(()),
            Ok(_) => Err(stale_error::<K>()),
            Err(ProposeError::Indeterminate) => {
                Err(AdminError::Indeterminate(format!("Run `{}` before you try again.", K::SHOW_COMMAND)))
            }
            Err(_) => Err(AdminError::Unavailable("the ledger".to_owned())),
        }
    }

    /// Waits until every reachable node has applied the latest document, for at most `APPLY_TIMEOUT`.
    async fn wait_until_applied(&self) {
        let until = async {
            while self.sync_status().await.1.iter().any(|node| node.is_reachable && !node.is_applied) {
                tokio::time::sleep(APPLY_POLL_INTERVAL).await;
            }
        };
        // On timeout, the admin API response lists the nodes that have not applied the document yet.
        let _ = tokio::time::timeout(APPLY_TIMEOUT, until).await;
    }

    /// Handles a settings message from another node. Stores the documents that it contains, and responds with the
    /// documents that it requests and a list of all documents on this node.
    pub(crate) fn handle_message(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, String>> {
        Box::pin(async move {
            let response = self.with_store(move |_, store| {
                store_received::<K>(store, message.updates)?;
                let stored = store.documents();
                Ok(SettingsMessage {
                    updates: peer_messages::requested_documents(K::PREFIX, stored, &message.known),
                    known: peer_messages::inventory(K::PREFIX, stored),
                })
            });
            response.await.unwrap_or_else(|| Err("the node failed to read its stored settings".to_owned()))
        })
    }
}

impl<K: Kind> DocumentsInner<K> {
    /// Returns the version and hash of the cluster's current document, according to this node's copy of the replicated
    /// state.
    fn current_ref(&self) -> DocumentRef {
        self.leader.with_state(K::current_ref)
    }

    /// Applies the cluster's current settings document if it is in this node's store, and returns the resulting status.
    fn apply_stored(&self, store: &mut Store) -> SyncStatus {
        let reference = self.current_ref();
        let stored = store.documents();
        if reference.number == 0 {
            return SyncStatus::Applied;
        }
        let Some(written) = stored.documents.get(&reference.hash).cloned() else {
            if stored.active().is_some_and(|present| present.version.number > reference.number) {
                return SyncStatus::Ahead;
            }
            self.kind.set_behind(reference.is_required);
            return SyncStatus::Missing;
        };
        if stored.active_hash == Some(reference.hash) && self.kind.active_version() == Some(reference.number) {
            self.kind.set_behind(false);
            return SyncStatus::Applied;
        }
        if !self.apply(&written) {
            self.kind.set_behind(reference.is_required);
            return SyncStatus::Unusable;
        }
        if let Err(cause) = store.activate(reference.hash) {
            tracing::error!(%cause, what = K::DESCRIPTION, "applied the cluster's settings but failed to write them to disk; \
                this node will fetch them again after a restart");
        }
        SyncStatus::Applied
    }

    fn apply(&self, written: &VersionedDocument) -> bool {
        let is_applied = self.kind.apply(&written.body);
        if is_applied {
            tracing::info!(number = written.version.number, "applied the {}", K::DESCRIPTION);
        }
        is_applied
    }
}

fn store_received<K: Kind>(store: &mut Store, given: Vec<raft::Setting>) -> Result<(), String> {
    for setting in given {
        let written = peer_messages::parse_document::<K>(setting)?;
        store
            .add(written)
            .map_err(|error| format!("the node failed to write the {} to disk: {error}", K::DESCRIPTION))?;
    }
    Ok(())
}

fn stale_error<K: Kind>() -> AdminError {
    let description = K::DESCRIPTION;
    AdminError::Stale(format!(
        "The {description} were changed by another request. Review them with `{}` and try again.",
        K::SHOW_COMMAND
    ))
}
