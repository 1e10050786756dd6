//! The leader loop: collects messages from nodes, lets the policy plan one entry, proposes the entry, and sends the
//! replies.
//!
//! While one entry is being written to disk, messages accumulate for the next entry. This provides group commit without
//! a timer. If a majority is far away, several entries are in flight instead (`pipeline`).
//!
//! Every node runs this loop, but it is active only while the node is the leader. The decision logic is in
//! `ledger::policy`.

mod entry_split;
mod inbox;
mod pipeline;

pub(crate) use inbox::{LeaderInbox, PROPOSE_TIMEOUT};

use crate::group::{ConsensusError, Group, Leadership, Role};
use crate::ledger_time::LedgerTime;
use crate::network::{LeaderConnection, propose};
use crate::replica::Replica;
use crate::state_machine::Machine;
use crate::store::MAX_PAYLOAD_BYTES;
use crate::upgrade::is_upgrade_step;
use base::clock;
use entry_split::PartOutcomes;
use futures_util::future::BoxFuture;
use inbox::{Message, OutcomeSender};
use ledger::entry::{ApplyResult, Entry, LogPos, NodeMessage, Op, Outcome, Reply};
use ledger::model::NodeId;
use ledger::policy::{Config, Plan, Policy};
use ledger::state::State;
use ledger::time::{BootTime, Stamp};
use pipeline::{CompletedEntry, Pipeline};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

/// The maximum number of messages from nodes (usage reports and capacity requests) that the leader batches into one
/// iteration of its loop. This bounds the size of the resulting log entry.
const CONTACTS_MAX: usize = 64;

/// The interval, in microseconds, at which the leader checks its local state to see whether each pool's fallback shares
/// are still divided among the current voters. A fallback share is the part of a pool's capacity that a node may use on
/// its own while it cannot reach a majority.
const OWNER_CHECK_INTERVAL_US: u64 = 1_000_000;

/// The time for which the leader loop sleeps when no timer is due sooner. An incoming message wakes the loop early.
const IDLE_SLEEP: Duration = Duration::from_secs(1);

/// An error from proposing ledger operations to the leader. Each variant tells the caller whether the operations may
/// have been applied and whether to retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader, is a leader that cannot commit, or has not reached the serving level. No operation
    /// was applied, so the caller can retry.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<u64>,
    },
    /// The operations might or might not have been applied.
    #[error("the outcome is unknown")]
    Indeterminate,
    /// No operation was applied, because this node can no longer propose operations or because the log entry was too
    /// large. The value gives the reason.
    #[error("this node has left the Raft group: {0}")]
    Stopped(String),
}

/// A handle for sending messages to the cluster's leader and reading this node's copy of the ledger. Clones share the
/// same state.
#[derive(Clone)]
pub struct Leader {
    group: Group<Replica>,
    leader_inbox: LeaderInbox,
    connection: LeaderConnection,
    clock: LedgerTime,
    queue_depths: watch::Receiver<Vec<(ledger::model::PoolId, Vec<u64>)>>,
    inversion_us_max: Arc<AtomicU64>,
}

impl fmt::Debug for Leader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leader").finish_non_exhaustive()
    }
}

/// A callback that receives the leader's replies to this node.
pub type OnReply = Box<dyn Fn(Reply) + Send + Sync>;

/// The timeout for this node's copy of the ledger to catch up with the leader, after a proposal or before a
/// linearizable read.
///
/// Catching up takes at most three round trips on an open connection, which is well within the timeout at any supported
/// network latency.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// The time that [`Leader::propose_with_retry`] waits for a leader. A leadership transfer takes a few round trips.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay between the attempts of [`Leader::propose_with_retry`].
const RETRY_DELAY: Duration = Duration::from_millis(50);

impl Leader {
    /// Starts the leader loop, which processes the nodes' messages and proposals whenever this node is the leader, and
    /// connects to the leader otherwise. `on_reply` receives the leader's replies to this node's messages.
    pub fn start(group: Group<Replica>, config: Config, on_reply: OnReply) -> Self {
        let clock = group.with_machine(Replica::clock);
        let on_reply = Arc::new(on_reply);
        let (leader_inbox, messages) = LeaderInbox::new(group.leadership());
        let (depths, waiting) = watch::channel(Vec::new());
        let inversion_us_max = Arc::new(AtomicU64::new(0));
        let finder = group.clone();
        let find = Arc::new(move |node| finder.member_address(node));
        let connection =
            LeaderConnection::start(group.jobs(), group.dialer().clone(), find, group.leadership(), on_reply.clone());
        let rounds = LeaderLoop {
            leadership: group.leadership(),
            inbox: leader_inbox.clone(),
            group: group.clone(),
            policy: Policy::new(config),
            clock: clock.clone(),
            messages,
            on_reply,
            queue_depths: depths,
            inversion_us_max: inversion_us_max.clone(),
            owner_check_due: BootTime(0),
            leadership_transfer: None,
            term: None,
            pipeline: Pipeline::default(),
        };
        group.attach_leader_inbox(leader_inbox.clone());
        group.jobs().critical("leader-rounds", rounds.run());
        Self { group, leader_inbox, connection, clock, queue_depths: waiting, inversion_us_max }
    }

    /// Sends this node's usage report and capacity requests to the leader. Delivery is not guaranteed, and only a reply
    /// from the leader confirms that the message arrived.
    pub fn send_message(&self, contact: NodeMessage) {
        if self.leader_inbox.is_leader() {
            self.leader_inbox.send_message(contact)
        } else {
            self.connection.send(&contact)
        }
    }

    /// Returns a receiver that is notified when the leader changes or a new connection to the leader is established.
    /// Messages that were sent before a notification may have been lost.
    pub fn watch_reconnects(&self) -> watch::Receiver<()> {
        self.connection.watch_reconnects()
    }

    /// Proposes operations through the current leader and returns their outcomes, after waiting for this node's copy of
    /// the ledger to apply them.
    pub fn propose(&self, ops: Vec<Op>) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        Box::pin(async move {
            // A node that has left the cluster no longer learns about leader changes.
            if let Some(reason) = self.group.watch_fatal_error().borrow().clone() {
                return Err(ProposeError::Stopped(reason));
            }
            let leadership = self.leader_inbox.leadership();
            // A member of an earlier release might not be able to read the entry.
            if self.with_state(State::level) < ledger::SERVING_LEVEL && !ops.iter().all(is_upgrade_step) {
                return Err(ProposeError::NotLeader { leader: leadership.leader });
            }
            let elsewhere = leadership.leader.filter(|_| !leadership.is_leader);
            let Some((leader, address)) =
                elsewhere.and_then(|leader| Some((leader, self.group.member_address(leader)?)))
            else {
                return self.leader_inbox.propose(ops).await.map(|(_, outcomes)| outcomes);
            };
            let mut outcomes = Vec::with_capacity(ops.len());
            let mut last = 0;
            for part in entry_split::split(ops, entry_split::OPS_BYTES_MAX) {
                let done = propose(self.group.dialer(), leader, &address, part.ops).await;
                // If an earlier part was committed, the error must not claim that nothing was applied.
                let done = done.map_err(|error| if last > 0 { ProposeError::Indeterminate } else { error });
                let (index, more) = done?;
                outcomes.extend(more);
                last = index;
            }
            if !self.group.wait_applied(last, CATCH_UP_TIMEOUT).await {
                tracing::warn!(index = last, "this node has not yet applied the changes that it sent to the leader");
            }
            Ok(outcomes)
        })
    }

    /// Works like [`Self::propose`], but waits briefly if no leader accepts the operations. Use it for an operator's
    /// changes, which must not fail because a drain or a restart is transferring leadership.
    pub fn propose_with_retry(&self, ops: Vec<Op>) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        Box::pin(async move {
            let deadline = tokio::time::Instant::now() + TRANSFER_TIMEOUT;
            loop {
                match self.propose(ops.clone()).await {
                    Err(ProposeError::NotLeader { .. }) if tokio::time::Instant::now() < deadline => {
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                    result => return result,
                }
            }
        })
    }

    /// Waits until this node's ledger includes everything that was acknowledged on any node before the call, so that a
    /// read is linearizable. Returns `false` if no majority is reachable.
    pub fn catch_up(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            #[cfg(feature = "sabotage")]
            if base::faults::is_enabled("stale-read") {
                return true;
            }
            self.group.catch_up(CATCH_UP_TIMEOUT).await
        })
    }

    /// Calls `read` with this node's copy of the ledger, which might be stale.
    pub fn with_state<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        self.group.with_machine(|replica| read(replica.state()))
    }

    /// Returns this node's estimate of the current ledger time, which is the cluster-wide monotonic clock that
    /// timestamps log entries.
    pub fn ledger_time(&self) -> Stamp {
        self.clock.with_clock(|clock| clock.stamp(BootTime(clock::boot_us())))
    }

    /// Returns, for each pool, the number of requests that are queued across the cluster at each effective priority.
    /// The list is empty unless this node is the leader.
    pub fn queue_depths(&self) -> Vec<(ledger::model::PoolId, Vec<u64>)> {
        self.queue_depths.borrow().clone()
    }

    /// Returns the worst priority inversion seen while this node was the leader: the longest time that a request had
    /// waited when a lower-priority request for the same pool was granted. See [`Policy::inversion_us_max`].
    pub fn inversion_max(&self) -> Duration {
        Duration::from_micros(self.inversion_us_max.load(Ordering::Relaxed))
    }

    /// Returns the handle to this node's Raft cluster member.
    pub fn group(&self) -> &Group<Replica> {
        &self.group
    }
}

/// The state of the leader loop, the task that turns the nodes' messages and proposals into log entries while this node
/// is the leader.
struct LeaderLoop {
    inbox: LeaderInbox,
    group: Group<Replica>,
    leadership: watch::Receiver<Leadership>,
    policy: Policy,
    clock: LedgerTime,
    messages: mpsc::UnboundedReceiver<Message>,
    on_reply: Arc<OnReply>,
    queue_depths: watch::Sender<Vec<(ledger::model::PoolId, Vec<u64>)>>,
    inversion_us_max: Arc<AtomicU64>,
    /// The time of the leader's next check that each pool's fallback shares are divided among the current voters. A
    /// node uses its fallback share of the capacity while it cannot reach a majority.
    owner_check_due: BootTime,
    /// The task of the most recent attempt to transfer leadership to another node. A new attempt starts only after this
    /// task has finished.
    leadership_transfer: Option<JoinHandle<()>>,
    /// The Raft term in which this node is acting as the leader. It is `None` on a follower, and on a new leader until
    /// it has applied all entries from earlier terms.
    term: Option<u64>,
    pipeline: Pipeline,
}

/// One caller's proposed operations while they wait for their log entry to be committed. The operations are the range
/// `first..first + count` of the entry, and their outcomes are sent to `outcome_sender`.
struct PendingOps {
    first: usize,
    count: usize,
    outcome_sender: OutcomeSender,
}

impl LeaderLoop {
    async fn run(mut self) {
        while let Some((contacts, proposals)) = self.next_batch().await {
            self.inbox.record_round();
            self.run_round(contacts, proposals).await;
        }
    }

    /// Waits until a message arrives or a timer is due, and then collects the queued messages into a batch. Returns
    /// `(messages from nodes, proposed operations)`, or `None` if the inbox is closed.
    async fn next_batch(&mut self) -> Option<(Vec<NodeMessage>, Vec<Message>)> {
        self.wait_for_pipeline().await;
        let due = self.time_until_due();
        let first = tokio::select! {
            message = self.messages.recv() => Some(message?),
            () = tokio::time::sleep(due) => None,
            Some(completed) = self.pipeline.next_completed() => {
                self.complete(completed);
                self.wait_for_pipeline().await;
                None
            }
            changed = self.leadership.changed() => {
                if changed.is_err() {
                    tokio::time::sleep(IDLE_SLEEP).await;
                }
                None
            }
        };
        let mut contacts = Vec::new();
        let mut ops = Vec::new();
        let mut next = first;
        while let Some(message) = next {
            match message {
                Message::Contact(contact) => contacts.push(*contact),
                ops_message @ Message::Ops(..) => ops.push(ops_message),
            }
            next = if contacts.len() < CONTACTS_MAX { self.messages.try_recv().ok() } else { None };
        }
        Some((contacts, ops))
    }

    /// Waits until another log entry may be proposed while earlier entries are still uncommitted (pipelining). Sends
    /// the replies for entries that complete in the meantime. New messages accumulate in the inbox during the wait.
    async fn wait_for_pipeline(&mut self) {
        loop {
            let completed = match self.pipeline.next_proposal_time() {
                Some(at) if at <= tokio::time::Instant::now() => return,
                Some(at) => tokio::time::timeout_at(at, self.pipeline.next_completed()).await.ok().flatten(),
                None => self.pipeline.next_completed().await,
            };
            completed.into_iter().for_each(|completed| self.complete(completed));
        }
    }

    /// Waits for all pipelined log entries to complete and sends their replies. Then turns pipelining off, so that
    /// entries are committed one at a time.
    async fn drain_pipeline(&mut self) {
        while let Some(completed) = self.pipeline.next_completed().await {
            self.complete(completed);
        }
        self.pipeline.stop();
    }

    fn time_until_due(&self) -> Duration {
        if self.term.is_none() {
            return IDLE_SLEEP;
        }
        let now = BootTime(clock::boot_us());
        let clock = self.clock.with_clock(|clock| clock.clone());
        let wake = with_planned_state(&self.group, &self.pipeline, |state| self.policy.next_wakeup(now, &clock, state));
        wake.map_or(IDLE_SLEEP, |at| Duration::from_micros(at.0.saturating_sub(now.0)).min(IDLE_SLEEP))
    }

    async fn run_round(&mut self, contacts: Vec<NodeMessage>, messages: Vec<Message>) {
        let leadership = *self.leadership.borrow();
        let is_in_term = leadership.is_leader && self.term == Some(leadership.term);
        if is_in_term && self.group.commit_round_trip().is_some() {
            self.pipeline.start(&self.group);
        } else {
            self.drain_pipeline().await;
        }
        if !leadership.is_leader || !is_in_term && !self.start_term(leadership.term).await {
            self.term = None;
            reject_proposals(messages, &ProposeError::NotLeader { leader: self.leadership.borrow().leader });
            return;
        }
        let now = BootTime(clock::boot_us());
        let stamp = self.clock.with_clock(|clock| clock.stamp(now));
        let policy = &mut self.policy;
        let mut plan =
            with_planned_state(&self.group, &self.pipeline, |state| policy.plan(now, stamp, state, contacts));
        self.follow_membership(now, &mut plan);
        let pending_ops = append_proposals(&mut plan, messages);
        if plan.ops.is_empty() {
            return;
        }
        let ops = std::mem::take(&mut plan.ops);
        let entry = Entry { proposer_term: leadership.term, stamp, ops };
        let payload = proto::encode(&entry);
        if self.pipeline.state().is_some() && payload.len() <= MAX_PAYLOAD_BYTES {
            let finish = |state: &State, applied: &ApplyResult| self.policy.finish(state, plan, applied);
            self.pipeline.propose(&self.group, (&entry, payload), pending_ops, finish);
        } else {
            self.drain_pipeline().await;
            self.propose((&entry, payload), plan, pending_ops).await;
        }
        self.publish_queues();
    }

    /// Prepares this node to lead in `term`: waits until it has applied all entries from earlier terms, and then
    /// initializes the ledger clock and the scheduling policy. Returns `false` if leadership changes first.
    ///
    /// The wait is needed because a node that has just started can be elected before it has caught up. The node would
    /// otherwise resume the cluster-wide ledger clock from an outdated value.
    async fn start_term(&mut self, term: u64) -> bool {
        if !self.group.wait_leader_ready(term).await {
            return false;
        }
        let now = BootTime(clock::boot_us());
        let last = self.group.with_machine(|replica| replica.state().stamp());
        #[cfg(feature = "sabotage")]
        self.clock.with_clock(|clock| crate::injected_bugs::reset_clock_if_enabled(clock, now));
        self.clock.with_clock(|clock| clock.start_term(term, last, now));
        self.policy.start_term(term, now);
        self.policy.set_voters(self.voters());
        self.term = Some(term);
        true
    }

    fn voters(&self) -> Vec<NodeId> {
        let voters = self.group.members().into_iter().filter(|member| member.role == Role::Voter);
        voters.map(|member| NodeId(member.id)).collect()
    }

    /// Passes the current voters to the policy. If they have changed, adds operations to `plan` that divide each pool's
    /// fallback shares among them. Also starts a leadership transfer if this node is being drained. Runs at most once
    /// per `OWNER_CHECK_INTERVAL_US`.
    fn follow_membership(&mut self, now: BootTime, plan: &mut Plan) {
        if now < self.owner_check_due {
            return;
        }
        self.owner_check_due = BootTime(now.0 + OWNER_CHECK_INTERVAL_US);
        let own_id = self.group.identity().node_id;
        // Run one transfer at a time. Otherwise, two successors would take leadership from each other and from the
        // current leader.
        let is_under_way = self.leadership_transfer.as_ref().is_some_and(|attempt| !attempt.is_finished());
        if !is_under_way && self.group.with_machine(|replica| replica.is_leaving(own_id)) {
            let group = self.group.clone();
            self.leadership_transfer = Some(tokio::spawn(async move { group.step_down().await }));
        }
        let owners = self.voters();
        self.policy.set_voters(owners.clone());
        let stale = self.group.with_machine(|replica| replica.state().pools_with_other_owners(&owners));
        plan.ops.extend(stale.into_iter().map(|(pool, mode, share_percent)| Op::SetMode {
            pool,
            mode,
            share_percent,
            owners: owners.clone(),
        }));
    }

    /// Commits `entry`, whose encoding is `payload`, and returns the outcomes of its operations. An entry that is too
    /// large is split into several, in which case the result has the log position of the last one.
    async fn commit(&mut self, entry: &Entry, payload: Vec<u8>) -> Result<ApplyResult, ConsensusError> {
        match self.group.propose(payload).await {
            Err(ConsensusError::TooLarge { .. }) => {}
            done => return done.map(|(_, _, applied)| applied),
        }
        let mut gathered = PartOutcomes::new(entry.ops.len());
        let mut last = 0;
        for part in entry_split::split(entry.ops.clone(), entry_split::OPS_BYTES_MAX) {
            let (part, original_indexes) = gathered.build_entry(part, entry);
            let (_, index, applied) = match self.group.propose(proto::encode(&part)).await {
                // This single operation is too large for any entry. Skip it and continue with the others.
                Err(error @ ConsensusError::TooLarge { .. }) => {
                    tracing::error!(%error, "an operation was omitted from the Raft log");
                    continue;
                }
                // If an earlier part was committed, the error must not claim that nothing was applied.
                done => done.map_err(|error| if last > 0 { ConsensusError::Indeterminate } else { error })?,
            };
            if applied.is_void {
                return Ok(applied);
            }
            gathered.record(&part, &original_indexes, applied);
            last = index;
        }
        let at = LogPos { term: entry.proposer_term, index: last };
        Ok(ApplyResult { position: at, outcomes: gathered.into_outcomes(), ..ApplyResult::default() })
    }

    /// Proposes `entry`, whose encoding is `payload`, and waits for its commit instead of pipelining it. Then sends the
    /// nodes the replies that result from `plan`, and sends each caller in `pending_ops` the outcomes of its
    /// operations.
    async fn propose(&mut self, (entry, payload): (&Entry, Vec<u8>), plan: Plan, pending_ops: Vec<PendingOps>) {
        let result = self.commit(entry, payload).await;
        let replies = match &result {
            Ok(applied) => self.group.with_machine(|replica| self.policy.finish(replica.state(), plan, applied)),
            Err(_) => {
                self.policy.abandon_plan(plan);
                Vec::new()
            }
        };
        self.respond(result, replies, pending_ops);
    }

    fn complete(&self, completed: CompletedEntry) {
        self.respond(completed.result, completed.replies, completed.pending_ops);
    }

    /// Delivers the results of one log entry: sends `replies` to their nodes, and sends each caller in `pending_ops`
    /// its outcomes or the commit error.
    fn respond(&self, result: Result<ApplyResult, ConsensusError>, replies: Vec<Reply>, pending_ops: Vec<PendingOps>) {
        let own = self.group.identity().node_id;
        // Remote replies go first, so that they travel while this node handles its own.
        let (own, others): (Vec<_>, Vec<_>) = replies.into_iter().partition(|reply| reply.lease_id.node.0 == own);
        others.iter().for_each(|reply| self.inbox.routes().send(reply));
        own.into_iter().for_each(|reply| (self.on_reply)(reply));
        let result = result.map_err(|error| {
            tracing::warn!(%error, "failed to commit a log entry");
            match error {
                ConsensusError::NotLeader { leader } => ProposeError::NotLeader { leader },
                ConsensusError::Stopped(reason) => ProposeError::Stopped(reason),
                ConsensusError::Indeterminate => ProposeError::Indeterminate,
                ConsensusError::TooLarge { .. } => ProposeError::Stopped(error.to_string()),
            }
        });
        for PendingOps { first, count, outcome_sender: answer } in pending_ops {
            let outcomes = result.as_ref().map_err(Clone::clone).and_then(|applied| {
                let outcomes = applied.outcomes.get(first..first + count).ok_or(ProposeError::Indeterminate)?;
                Ok((applied.position.index, outcomes.to_vec()))
            });
            let _ = answer.send(outcomes);
        }
    }

    fn publish_queues(&self) {
        self.inversion_us_max.store(self.policy.inversion_us_max(), Ordering::Relaxed);
        let depths: Vec<_> = self.policy.queue_depths().collect();
        self.queue_depths.send_if_modified(|old| {
            let changed = *old != depths;
            *old = depths;
            changed
        });
    }
}

/// Calls `read` with the ledger state that the next log entry will be applied to. This is the predicted state if
/// entries are being pipelined, or the committed state otherwise.
fn with_planned_state<T>(group: &Group<Replica>, pipeline: &Pipeline, read: impl FnOnce(&State) -> T) -> T {
    match pipeline.state() {
        Some(state) => read(state),
        None => group.with_machine(|replica| read(replica.state())),
    }
}

fn append_proposals(plan: &mut Plan, messages: Vec<Message>) -> Vec<PendingOps> {
    let mut pending_ops = Vec::new();
    for message in messages {
        let Message::Ops(ops, outcome_sender) = message else { continue };
        pending_ops.push(PendingOps { first: plan.ops.len(), count: ops.len(), outcome_sender });
        plan.ops.extend(ops);
    }
    pending_ops
}

fn reject_proposals(messages: Vec<Message>, error: &ProposeError) {
    for message in messages {
        if let Message::Ops(_, outcome_sender) = message {
            let _ = outcome_sender.send(Err(error.clone()));
        }
    }
}
