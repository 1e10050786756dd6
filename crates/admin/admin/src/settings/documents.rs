//! Documents that all nodes hold beside the ledger's log, which must not have what is in them. A change goes to the disks of a majority
//! first, and then the ledger names it: so one change follows another, no loss of one node loses the document, and a node knows when it
//! lacks the newest.

mod nodes;
mod store;

pub(crate) use nodes::NodeStanding;
pub(super) use nodes::is_of;
pub(super) use store::{Written, hash};

use crate::error::AdminError;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use ledger::entry::{Op, Outcome};
use ledger::state::State;
use nodes::Answer;
use raft::group::Role;
use raft::{Leader, Replica, SettingsMessage, Unproposed, Version, Versions};
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use store::{Hash, Store};
use tokio::sync::oneshot;

/// The longest document: nodes send it each other in one message.
const BYTES_MAX: usize = 8 << 20;

/// How soon a node asks again for a document that it lacks, and how often it looks in other cases.
const ASK_AGAIN: Duration = Duration::from_millis(200);
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The maximum time that another node can take to respond. The exchange adds the measured round trip.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The slowest expected transfer of a document, which extends the timeout.
const BYTES_PER_MS: usize = 1_000;

/// How long another node may take to give a document.
const GIVE_WITHIN: Duration = Duration::from_secs(10);

/// The maximum time that startup waits for a document that other nodes have. A new connection and the exchange take four round trips, 600 ms
/// at the largest supported distance. A slower exchange continues in the background.
const START_WITHIN: Duration = Duration::from_secs(1);

/// The maximum time that a change waits until the reachable nodes apply it. They already have the document, so this takes about two round
/// trips, 300 ms at the largest supported distance. The response lists any node that is late.
const IN_FORCE_WITHIN: Duration = Duration::from_secs(1);
const IN_FORCE_AGAIN: Duration = Duration::from_millis(20);

/// A document as the ledger names it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Named {
    /// Grows by one with each change; 0: there never was one.
    pub number: u64,
    /// SHA-256 of it.
    pub hash: Hash,
    /// A node that lacks it must not go on by the one before.
    pub acts: bool,
}

/// A kind of documents, and what goes by them on this node.
pub(crate) trait Kind: Send + Sync + 'static {
    /// The file in the data directory.
    const FILE: &'static str;
    /// The name of the job that keeps this node's copy up to date.
    const JOB: &'static str;
    /// How their names begin between nodes. Keys of targets have names in JSON.
    const PREFIX: &'static str;
    /// What is in them.
    const WHAT: &'static str;
    /// What a node does that cannot read its file, until another one gives it the document.
    const WITHOUT: &'static str;
    /// The command that shows what holds.
    const SHOWN_BY: &'static str;

    /// What the ledger names.
    fn named(state: &State) -> Named;
    /// The number of it, which is watched.
    fn number(versions: &Versions) -> u64;
    /// Has the ledger name another one.
    fn op(named: Named, by: &str) -> Op;
    /// Whether this build knows all that a body uses.
    fn is_known(body: &str) -> bool;
    /// The number of what is in force on this node, if anything is.
    fn in_force(&self) -> Option<u64>;
    /// Puts a body in force; says whether it could.
    fn put(&self, body: &str) -> bool;
    /// The ledger names one that this node lacks, or has it again.
    fn set_behind(&self, is_behind: bool);
}

/// The next document, as a change makes it.
pub(crate) struct Next {
    /// Its text.
    pub body: String,
    /// As in [`Named`].
    pub acts: bool,
}

/// What a change begins with.
pub(crate) struct Present {
    /// The number that the next document has.
    pub number: u64,
    /// The present document; none before the first one, and where `is_lost`.
    pub body: Option<String>,
    /// The ledger names one, and no node that answers has it.
    pub is_lost: bool,
}

/// The documents of one kind. Clones share them.
pub(crate) struct Documents<K>(Arc<Shared<K>>);

impl<K> Clone for Documents<K> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

pub(crate) struct Shared<K> {
    kind: K,
    leader: Leader,
    /// Held while the file is written, so on threads that may wait only.
    store: Mutex<Store>,
    /// One change at a time begins here.
    changing: tokio::sync::Mutex<()>,
}

/// What a node has of the document that the ledger names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// It holds here.
    Holds,
    /// The node does not have it.
    Lacks,
    /// Its own copy of the ledger is not as far as its disk.
    Ahead,
    /// Its build cannot use it.
    Unusable,
}

impl<K> fmt::Debug for Documents<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Documents").finish_non_exhaustive()
    }
}

impl<K: Kind> Documents<K> {
    /// Puts the document in force that this node has on its disk.
    pub(super) async fn open(kind: K, leader: Leader, data_dir: &Path) -> Self {
        let store = Store::open(data_dir.join(K::FILE), K::WHAT, K::WITHOUT);
        let documents = Self(Arc::new(Shared { kind, leader, store: Mutex::new(store), changing: Default::default() }));
        documents.with_store(|shared, store| store.held().present().is_some_and(|written| shared.put(written))).await;
        documents
    }

    /// What goes by the documents on this node.
    pub(super) fn kind(&self) -> &K {
        &self.0.kind
    }

    /// The way to the ledger.
    pub(super) fn leader(&self) -> &Leader {
        &self.0.leader
    }

    /// Goes by what the ledger names until the node ends.
    pub(super) async fn keep_up(&self) {
        let (settled, first) = oneshot::channel();
        let job = jobs::Job::new(K::JOB).reported_elsewhere();
        self.0.leader.group().jobs().supervise(job, (self.clone(), Some(settled)), |(documents, settled), reporter| {
            Box::pin(documents.follow(settled, reporter))
        });
        let _ = tokio::time::timeout(START_WITHIN, first).await;
    }

    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared<K>, &mut Store) -> T + Send + 'static,
    ) -> Option<T> {
        let shared = self.0.clone();
        let work = move || work(&shared, &mut shared.store.lock().unwrap_or_else(PoisonError::into_inner));
        tokio::task::spawn_blocking(work).await.ok()
    }

    async fn follow(&self, settled: &mut Option<oneshot::Sender<()>>, reporter: &jobs::Reporter) {
        let mut changes = self.0.leader.group().with_machine(Replica::changes);
        loop {
            let number = K::number(&changes.borrow_and_update());
            let standing = self.settle().await;
            match standing {
                Standing::Holds => reporter.success(),
                Standing::Ahead => reporter.skip(),
                Standing::Lacks | Standing::Unusable => reporter.failure(&"this node lacks the current version"),
            }
            if let Some(settled) = settled.take_if(|_| standing != Standing::Lacks) {
                // Nobody may wait any more.
                let _ = settled.send(());
            }
            let wait = if standing == Standing::Lacks { ASK_AGAIN } else { LOOK_EVERY };
            let changed = changes.wait_for(|versions| K::number(versions) != number);
            // Without changes to wait for the group has ended, and the node with it.
            if tokio::time::timeout(wait, changed).await.is_ok_and(|changed| changed.is_err()) {
                return;
            }
        }
    }

    /// Puts in force what the ledger names; where this node does not have it, others are asked for it at once.
    async fn settle(&self) -> Standing {
        let standing = self.look().await;
        if standing != Standing::Lacks {
            return standing;
        }
        let wanted = self.0.named().hash;
        let message = SettingsMessage { known: vec![nodes::wanted(K::PREFIX, &wanted)], ..SettingsMessage::default() };
        // Whoever has them first gives them: another one may be cut off.
        let mut answers = self.ask(&message, GIVE_WITHIN);
        while let Some((node, answer)) = answers.next().await {
            let given = answer.map(|answer| answer.given).unwrap_or_default();
            if given.is_empty() {
                continue;
            }
            match self.with_store(move |_, store| take::<K>(store, given)).await {
                Some(Ok(())) => return self.look().await,
                cause => {
                    tracing::error!(node, ?cause, what = K::WHAT, "a document of the group cannot be taken up");
                    return Standing::Unusable;
                }
            }
        }
        standing
    }

    async fn look(&self) -> Standing {
        self.with_store(Shared::<K>::look).await.unwrap_or(Standing::Unusable)
    }

    /// Sends to all other members, and gives what each has then, in the order in which they answer.
    fn ask(&self, message: &SettingsMessage, within: Duration) -> FuturesUnordered<BoxFuture<'_, Answer>> {
        let group = self.0.leader.group();
        let own = group.identity().node_id;
        let others = group.members().into_iter().map(|member| member.id).filter(|id| *id != own);
        let ask = |id| -> BoxFuture<'_, Answer> {
            let message = message.clone();
            Box::pin(async move { (id, group.exchange(id, message, within).await) })
        };
        others.map(ask).collect()
    }

    /// What each node has, this one first.
    async fn nodes(&self, hash: Hash) -> Vec<Answer> {
        let own = self.0.leader.group().identity().node_id;
        let known = self.with_store(|_, store| nodes::known(K::PREFIX, store.held())).await.unwrap_or_default();
        // Whoever has them is not to send them, whatever this node has.
        let known_here =
            raft::KnownSetting { version: Version { number: u64::MAX, node: 0 }, ..nodes::wanted(K::PREFIX, &hash) };
        let mut all = vec![(own, Ok(SettingsMessage { known, ..SettingsMessage::default() }))];
        let message = SettingsMessage { known: vec![known_here], ..SettingsMessage::default() };
        all.extend(self.ask(&message, ANSWER_WITHIN).collect::<Vec<_>>().await);
        all.sort_by_key(|(id, _)| *id);
        all
    }

    /// The document that holds here, if one does.
    pub(super) async fn present(&self) -> Option<String> {
        self.with_store(|_, store| store.held().present().map(|written| written.body.clone())).await?
    }

    /// Who goes by the document that the ledger names; nobody as long as there was none.
    pub(super) async fn standing(&self) -> (Named, Vec<NodeStanding>) {
        let named = self.0.named();
        let nodes = match named.number {
            0 => Vec::new(),
            _ => self
                .nodes(named.hash)
                .await
                .iter()
                .map(|answer| nodes::standing(K::PREFIX, answer, &named.hash))
                .collect(),
        };
        (named, nodes)
    }

    /// Takes up what the group has by now; says whether this node has it then.
    pub(super) async fn catch_up(&self) -> bool {
        self.0.leader.catches_up().await && self.settle().await == Standing::Holds
    }

    /// Makes the next document on all nodes, if `edit` gives one; says whether it did. `may` looks at the ledger first.
    pub(super) async fn change(
        &self,
        version: Option<u64>,
        by: &str,
        may: impl FnOnce(&State) -> Result<(), AdminError>,
        edit: impl FnOnce(Present) -> Result<Option<Next>, AdminError> + Send + 'static,
    ) -> Result<bool, AdminError> {
        let _one = self.0.changing.lock().await;
        if !self.0.leader.catches_up().await {
            return Err(AdminError::Unavailable("a majority of the group".to_owned()));
        }
        let named = self.0.leader.with_state(|state| may(state).map(|()| K::named(state)))?;
        if version.is_some_and(|version| version != named.number) {
            return Err(stale::<K>());
        }
        let standing = self.settle().await;
        if standing == Standing::Unusable {
            let problem = "this node's build cannot use those of the group: upgrade it, or ask another node";
            return Err(AdminError::Conflict { field: "version".to_owned(), problem: problem.to_owned() });
        }
        let number = named.number + 1;
        // It may take a moment.
        let edited = self.with_store(move |_, store| {
            let body = store.held().present().map(|written| written.body.clone());
            let is_lost = standing == Standing::Lacks;
            edit(Present { number, body: body.filter(|_| !is_lost && number > 1), is_lost })
        });
        let Some(Next { body, acts }) = edited.await.ok_or(AdminError::Internal)?? else { return Ok(false) };
        if body.len() > BYTES_MAX {
            let problem = format!("{} may have {} MB together", K::WHAT, BYTES_MAX >> 20);
            return Err(AdminError::invalid("body", problem));
        }
        let written = Written { version: Version { number, node: self.0.leader.group().identity().node_id }, body };
        let hash = written.hash();
        let outcome = self.decide(written, Named { number, hash, acts }, by).await;
        if let Err(error) = outcome {
            // Of one whose outcome is unknown this node may be asked yet.
            if !matches!(error, AdminError::Indeterminate(_)) {
                self.with_store(move |_, store| store.forget(&hash)).await;
            }
            return Err(error);
        }
        self.settle().await;
        self.in_force().await;
        Ok(true)
    }

    /// Has a majority keep a document, and then the ledger name it.
    async fn decide(&self, written: Written, named: Named, by: &str) -> Result<(), AdminError> {
        let given = nodes::setting(K::PREFIX, &named.hash, &written);
        let kept = self.with_store(move |_, store| store.add(written)).await;
        kept.ok_or(AdminError::Internal)?.map_err(|cause| {
            tracing::error!(%cause, what = K::WHAT, "a document of the group cannot be written");
            AdminError::Internal
        })?;
        let within = ANSWER_WITHIN + Duration::from_millis((given.body.len() / BYTES_PER_MS) as u64);
        let message = SettingsMessage { given: vec![given], ..SettingsMessage::default() };
        let others: Vec<Answer> = self.ask(&message, within).collect().await;
        let group = self.0.leader.group();
        let own = group.identity().node_id;
        let voters: Vec<u64> =
            group.members().into_iter().filter(|member| member.role == Role::Voter).map(|member| member.id).collect();
        let has_it = |id: &u64| {
            *id == own || others.iter().any(|(other, answer)| other == id && nodes::has(K::PREFIX, answer, &named.hash))
        };
        if voters.iter().filter(|id| has_it(id)).count() * 2 <= voters.len() {
            for (node, answer) in &others {
                if let Err(why) = answer {
                    tracing::warn!(node, why, what = K::WHAT, "a node did not take up a document of the group");
                }
            }
            return Err(AdminError::Unavailable("a majority of the nodes".to_owned()));
        }
        match self.0.leader.propose(vec![K::op(named, by)]).await {
            Ok(outcomes) if outcomes == [Outcome::Done] => Ok(()),
            // Another node may have made the same change.
            Ok(_) if self.0.named().hash == named.hash => Ok(()),
            Ok(_) => Err(stale::<K>()),
            Err(Unproposed::Indeterminate) => {
                Err(AdminError::Indeterminate(format!("look at `{}` before you try again", K::SHOWN_BY)))
            }
            Err(_) => Err(AdminError::Unavailable("the ledger".to_owned())),
        }
    }

    /// Waits until every node goes by the newest that answers, for a moment at the most.
    async fn in_force(&self) {
        let until = async {
            while self.standing().await.1.iter().any(|node| node.answers && !node.has_it) {
                tokio::time::sleep(IN_FORCE_AGAIN).await;
            }
        };
        // Whoever asks is told which nodes do not go by it yet.
        let _ = tokio::time::timeout(IN_FORCE_WITHIN, until).await;
    }

    /// Answers another node about them.
    pub(super) fn take_up(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, String>> {
        Box::pin(async move {
            let answer = self.with_store(move |_, store| {
                take::<K>(store, message.given)?;
                let held = store.held();
                Ok(SettingsMessage {
                    given: nodes::given(K::PREFIX, held, &message.known),
                    known: nodes::known(K::PREFIX, held),
                })
            });
            answer.await.unwrap_or_else(|| Err("it cannot look at its documents".to_owned()))
        })
    }
}

impl<K: Kind> Shared<K> {
    /// What the ledger names, as far as this node has applied it.
    fn named(&self) -> Named {
        self.leader.with_state(K::named)
    }

    /// Puts in force what the ledger names, if it is here.
    fn look(&self, store: &mut Store) -> Standing {
        let (named, held) = (self.named(), store.held());
        if named.number == 0 {
            return Standing::Holds;
        }
        let Some(written) = held.documents.get(&named.hash).cloned() else {
            if held.present().is_some_and(|present| present.version.number > named.number) {
                return Standing::Ahead;
            }
            self.kind.set_behind(named.acts);
            return Standing::Lacks;
        };
        if held.in_force == Some(named.hash) && self.kind.in_force() == Some(named.number) {
            self.kind.set_behind(false);
            return Standing::Holds;
        }
        if !self.put(&written) {
            self.kind.set_behind(named.acts);
            return Standing::Unusable;
        }
        if let Err(cause) = store.put_in_force(named.hash) {
            tracing::error!(%cause, what = K::WHAT, "a document of the group holds, and cannot be written: after a restart this node asks for it");
        }
        Standing::Holds
    }

    fn put(&self, written: &Written) -> bool {
        let is_in_force = self.kind.put(&written.body);
        if is_in_force {
            tracing::info!(number = written.version.number, "{} are in force", K::WHAT);
        }
        is_in_force
    }
}

fn take<K: Kind>(store: &mut Store, given: Vec<raft::Setting>) -> Result<(), String> {
    for setting in given {
        let written = nodes::read::<K>(setting)?;
        store.add(written).map_err(|error| format!("it cannot write {} down: {error}", K::WHAT))?;
    }
    Ok(())
}

fn stale<K: Kind>() -> AdminError {
    let what = K::WHAT;
    AdminError::Stale(format!(
        "somebody else has changed {what} meanwhile: look at them (`{}`), and try again",
        K::SHOWN_BY
    ))
}
