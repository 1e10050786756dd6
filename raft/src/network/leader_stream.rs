//! The streams between each node and the leader.
//!
//! Messages can be lost, and their contents are resent until they are acknowledged. This module
//! therefore does not wait for delivery, retry messages, or preserve their order across connections.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use ledger::entry::{NodeMessage, Op, Outcome, Reply};
use parking_lot::Mutex;
use proto::peer;
use proto::peer::ledger_client::LedgerClient;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::MESSAGE_BYTES_MAX;
use super::dialer::{Dialer, Lane, was_not_sent};
use super::server::PeerService;
use crate::group::Leadership;
use crate::leader::{OnReply, PROPOSE_TIMEOUT, ProposeError};
use crate::types::NodeId;

/// The maximum number of outgoing messages that are queued on one stream between a node and the leader. If the
/// connection is too slow, further messages are dropped.
const WAITING_MAX: usize = 256;

/// The delay before a node reopens its stream to the leader after the stream has failed.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// The timeout for opening the stream to the leader, excluding network time. An allowance based on the measured
/// round-trip time is added for each attempt.
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);

/// The channels on which the leader sends replies to connected nodes, keyed by node ID. Clones share the map.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplyRoutes(Arc<Mutex<BTreeMap<NodeId, mpsc::Sender<peer::Reply>>>>);

impl ReplyRoutes {
    fn open(&self, node: NodeId) -> mpsc::Receiver<peer::Reply> {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        self.0.lock().insert(node, sender);
        receiver
    }

    /// Sends a reply to its node. The reply is dropped if the node is not connected or its queue is full.
    pub(crate) fn send(&self, reply: &Reply) {
        let routes = self.0.lock();
        if let Some(route) = routes.get(&reply.lease_id.node.0) {
            let _ = route.try_send(reply.into());
        }
    }
}

/// A function that returns the peer address of the member with the given ID, or `None` if there is no such member.
pub(crate) type FindMember = Arc<dyn Fn(NodeId) -> Option<String> + Send + Sync>;

/// This node's connection to the current leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderConnection {
    /// The sender for this node's messages to the leader. It is `Some` while a connection is open or being opened.
    outgoing: Arc<Mutex<Option<mpsc::Sender<peer::Contact>>>>,
    /// A channel that is notified of each new connection, and when this node becomes the leader.
    reconnects: watch::Sender<()>,
}

impl LeaderConnection {
    /// Starts a task that maintains a connection to the leader whenever another node is the leader.
    pub(crate) fn start(
        jobs: &jobs::Jobs,
        dialer: Dialer,
        find: FindMember,
        leadership: watch::Receiver<Leadership>,
        on_reply: Arc<OnReply>,
    ) -> Self {
        let connection = Self::default();
        jobs.critical("leader-connection", connection.clone().maintain(dialer, find, leadership, on_reply));
        connection
    }

    /// Returns a receiver that is notified when a new connection to the leader is established or this node becomes the
    /// leader. Messages that were sent before a notification may have been lost.
    pub(crate) fn watch_reconnects(&self) -> watch::Receiver<()> {
        self.reconnects.subscribe()
    }

    /// Queues a message for the leader. The message is dropped if there is no connection or the queue is full.
    pub(crate) fn send(&self, contact: &NodeMessage) {
        if let Some(outgoing) = &*self.outgoing.lock() {
            let _ = outgoing.try_send(contact.into());
        }
    }

    async fn maintain(
        self,
        dialer: Dialer,
        find: FindMember,
        mut leadership: watch::Receiver<Leadership>,
        on_reply: Arc<OnReply>,
    ) {
        loop {
            let Leadership { leader, is_leader, .. } = *leadership.borrow_and_update();
            if is_leader {
                self.reconnects.send_replace(());
            }
            let leader = leader.filter(|&leader| leader != dialer.credentials.node());
            let streaming = async {
                match leader {
                    Some(leader) => self.run_stream(&dialer, leader, &find, &on_reply).await,
                    None => std::future::pending().await,
                }
            };
            let failure = tokio::select! {
                Err(status) = streaming => Some(status),
                changed = leadership.changed() => if changed.is_err() { return } else { None },
            };
            *self.outgoing.lock() = None;
            if let Some(status) = failure {
                tracing::debug!(%status, leader, "lost the connection to the leader");
                tokio::time::sleep(RECONNECT_DELAY).await;
            }
        }
    }

    /// Opens a stream to the leader, sends this node's queued messages on it, and passes each reply to `on_reply`.
    /// Returns only when the stream fails.
    async fn run_stream(
        &self,
        dialer: &Dialer,
        leader: NodeId,
        find: &FindMember,
        on_reply: &OnReply,
    ) -> Result<Infallible, Status> {
        let address = find(leader).ok_or_else(|| Status::unavailable("the leader's address is not known yet"))?;
        let (sender, outgoing) = mpsc::channel(WAITING_MAX);
        *self.outgoing.lock() = Some(sender);
        let client = LedgerClient::new(dialer.persistent_channel(leader, &address, Lane::Ledger)?);
        let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
        let request = dialer.credentials.add_headers(Request::new(ReceiverStream::new(outgoing)), leader, None);
        let opened =
            tokio::time::timeout(dialer.round_trips().timeout(leader, OPEN_TIMEOUT), client.talk(request)).await;
        let mut replies = opened.map_err(|_| Status::deadline_exceeded("the leader did not respond"))??.into_inner();
        self.reconnects.send_replace(());
        while let Some(reply) = replies.message().await? {
            on_reply(Reply::try_from(reply).map_err(|error| Status::invalid_argument(error.to_string()))?);
        }
        Err(Status::unavailable("the leader closed the connection"))
    }
}

/// Forwards `ops` to the leader, which proposes them. Returns the index of the committed log entry and the outcome of
/// each operation.
pub(crate) async fn propose(
    dialer: &Dialer,
    leader: NodeId,
    address: &str,
    ops: Vec<Op>,
) -> Result<(u64, Vec<Outcome>), ProposeError> {
    let no_leader = |_| ProposeError::NotLeader { leader: None };
    let mut client = LedgerClient::new(dialer.persistent_channel(leader, address, Lane::Ledger).map_err(no_leader)?);
    let entry = ledger::entry::Entry { proposer_term: 0, stamp: ledger::time::Stamp(0), ops };
    let proposal = peer::Proposal { entry: proto::encode(&entry) };
    let request = dialer.credentials.add_headers(Request::new(proposal), leader, None);
    let response = tokio::time::timeout(PROPOSE_TIMEOUT, client.propose(request)).await;
    let response = match response.map_err(|_| ProposeError::Indeterminate)? {
        Ok(response) => response.into_inner(),
        Err(status) if status.code() == tonic::Code::FailedPrecondition || was_not_sent(&status) => {
            return Err(ProposeError::NotLeader { leader: None });
        }
        Err(_) => return Err(ProposeError::Indeterminate),
    };
    let outcomes = response.outcomes.into_iter().map(TryInto::try_into).collect::<Result<_, _>>();
    Ok((response.index, outcomes.map_err(|_| ProposeError::Indeterminate)?))
}

/// Requests the read index from the leader. This is the log index that a node must have applied to its copy of the
/// ledger before it can serve a linearizable read.
pub(crate) async fn read_index(dialer: &Dialer, leader: NodeId, address: &str) -> Result<u64, Status> {
    let mut client = LedgerClient::new(dialer.persistent_channel(leader, address, Lane::Ledger)?);
    let request = dialer.credentials.add_headers(Request::new(peer::ReadIndexRequest {}), leader, None);
    Ok(client.read_index(request).await?.into_inner().index)
}

type Replies = Pin<Box<dyn Stream<Item = Result<peer::Reply, Status>> + Send>>;

#[tonic::async_trait]
impl peer::ledger_server::Ledger for PeerService {
    type TalkStream = Replies;

    async fn talk(&self, request: Request<Streaming<peer::Contact>>) -> Result<Response<Replies>, Status> {
        let from = self.credentials.check(&request)?;
        let leader_inbox = self.leader_inbox.get().filter(|leader_inbox| leader_inbox.is_leader());
        let leader_inbox = leader_inbox.ok_or_else(|| Status::unavailable("this node is not the leader"))?.clone();
        let replies = leader_inbox.routes().open(from);
        let mut contacts = request.into_inner();
        let credentials = self.credentials.clone();
        tokio::spawn(async move {
            while let Ok(Some(contact)) = contacts.message().await {
                let reason = match NodeMessage::try_from(contact) {
                    Ok(contact) if contact.lease_id.node.0 == from => {
                        leader_inbox.send_message(contact);
                        continue;
                    }
                    Ok(contact) => format!("node {from} sent a message on behalf of node {}", contact.lease_id.node.0),
                    Err(error) => format!("node {from}: {error}"),
                };
                return credentials.log_rejection(&reason);
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(replies).map(Ok))))
    }

    async fn propose(&self, request: Request<peer::Proposal>) -> Result<Response<peer::Outcomes>, Status> {
        self.credentials.check(&request)?;
        let leader_inbox =
            self.leader_inbox.get().ok_or_else(|| Status::failed_precondition("this node is not the leader"))?;
        let entry = proto::decode(&request.into_inner().entry);
        let entry = entry.map_err(|error| Status::invalid_argument(error.to_string()))?;
        match leader_inbox.propose(entry.ops).await {
            Ok((index, outcomes)) => {
                let outcomes = outcomes.iter().map(Into::into).collect();
                Ok(Response::new(peer::Outcomes { index, outcomes }))
            }
            Err(error @ ProposeError::NotLeader { .. }) => Err(Status::failed_precondition(error.to_string())),
            Err(error) => Err(Status::unknown(error.to_string())),
        }
    }

    async fn read_index(
        &self,
        request: Request<peer::ReadIndexRequest>,
    ) -> Result<Response<peer::ReadIndexResponse>, Status> {
        let from = self.credentials.check(&request)?;
        let index = PeerService::read_index(self).await;
        let index = index.ok_or_else(|| Status::failed_precondition("this node is not the leader"))?;
        if !self.is_member(from) {
            return Err(Status::not_found(format!("node {from} is not a cluster member")));
        }
        Ok(Response::new(peer::ReadIndexResponse { index }))
    }

    async fn fetch(&self, request: Request<peer::FetchRequest>) -> Result<Response<peer::FetchResponse>, Status> {
        self.credentials.check(&request)?;
        let source = self.response_source.get().ok_or_else(|| Status::unavailable("this node is starting"))?;
        let name = request.into_inner().name.try_into();
        let name = name.map_err(|_| Status::invalid_argument("the name must be 16 bytes long"))?;
        Ok(Response::new(peer::FetchResponse { kept: source.fetch(name).await }))
    }
}
