//! The peer server, which passes requests from other nodes to Raft and to the leader's inbox.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use futures_util::{Stream, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendError;
use openraft::{Raft, ReadPolicy};
use proto::peer;
use proto::peer::ledger_server::LedgerServer;
use proto::peer::members_server::MembersServer;
use proto::peer::raft_server::RaftServer;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use super::{MESSAGE_BYTES_MAX, accept, wire};
use crate::apply::Applier;
use crate::leader::LeaderInbox;
use crate::network::{PeerCredentials, ResponseSource, Settings};
use crate::types::{Snapshot, TypeConfig, Vote};

/// The maximum size, in bytes, of a snapshot that this node accepts from the leader.
const SNAPSHOT_BYTES_MAX: u64 = 4 << 30;

/// A bound peer listener and its TLS configuration.
pub(crate) struct PeerListener {
    listener: TcpListener,
    tls: Option<super::Tls>,
}

/// The handler for requests from peers.
#[derive(Debug)]
pub(crate) struct PeerService {
    pub(crate) credentials: PeerCredentials,
    pub(crate) raft: Raft<TypeConfig, Applier>,
    pub(crate) applier: Applier,
    /// The leader loop's inbox, which is set once the loop is running.
    pub(crate) leader_inbox: OnceLock<LeaderInbox>,
    /// This node's store of responses to idempotent and cached client requests, from which peers can fetch a response.
    pub(crate) response_source: OnceLock<Arc<dyn ResponseSource>>,
    /// The settings that this node shares with its peers.
    pub(crate) settings: OnceLock<Arc<dyn Settings>>,
    pub(crate) data_dir: std::path::PathBuf,
    pub(crate) dialer: super::Dialer,
}

impl PeerService {
    /// Returns the index that a state machine must have applied to serve a linearizable read. Returns `None` if this
    /// node is not the leader or no majority confirms its leadership.
    pub(crate) async fn read_index(&self) -> Option<u64> {
        let confirmed = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
        confirmed.ok().map(|linearizer| linearizer.read_log_id().index())
    }

    /// Returns the last vote that this node saved to disk.
    fn saved_vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }
}

/// Binds the peer listener. Binding early detects a port conflict before anything else starts.
pub(crate) async fn listen(address: SocketAddr, tls: Option<super::Tls>) -> std::io::Result<PeerListener> {
    Ok(PeerListener { listener: TcpListener::bind(address).await?, tls })
}

impl PeerListener {
    pub(crate) fn address(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// Serves peers until `stop` is set. Open connections are closed too, because they would otherwise outlive the
/// listener.
pub(crate) async fn serve(
    listening: PeerListener,
    service: std::sync::Arc<PeerService>,
    mut stop: watch::Receiver<bool>,
) {
    let raft = RaftServer::from_arc(service.clone());
    let raft = raft.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX);
    let routes = Routes::new(raft)
        .add_service(LedgerServer::from_arc(service.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(MembersServer::from_arc(service.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
        .prepare();
    let PeerListener { listener, tls } = listening;
    tokio::select! {
        () = accept::serve(listener, tls, routes, service.credentials.clone()) => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

type AppendResponses = Pin<Box<dyn Stream<Item = Result<peer::AppendResponse, Status>> + Send>>;

fn stopped_status(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("this node has left the Raft group: {error}"))
}

#[tonic::async_trait]
impl peer::raft_server::Raft for PeerService {
    type AppendStream = AppendResponses;

    async fn append(
        &self,
        request: Request<Streaming<peer::AppendRequest>>,
    ) -> Result<Response<AppendResponses>, Status> {
        let from = self.credentials.check(&request)?;
        // An invalid message ends the stream. The leader then opens a new stream.
        let credentials = self.credentials.clone();
        let readable = move |message: Result<peer::AppendRequest, Status>| {
            let read = message.and_then(wire::decode_append);
            if let Err(status) = &read
                && accept::is_invalid_request(status.code())
            {
                credentials.log_rejection(&format!("node {from}: {}", status.message()));
            }
            std::future::ready(read.ok())
        };
        let requests = request.into_inner().map(readable).buffered(1);
        let requests = requests.take_while(|request| std::future::ready(request.is_some()));
        let requests = requests.filter_map(std::future::ready);
        let results = self.raft.stream_append(Box::pin(requests));
        let results = results.map(|result| match result {
            Ok(result) => Ok(wire::encode_append_response(&result)),
            Err(fatal) => Err(stopped_status(fatal)),
        });
        Ok(Response::new(Box::pin(results)))
    }

    async fn heartbeat(&self, request: Request<peer::AppendRequest>) -> Result<Response<peer::AppendResponse>, Status> {
        let from = self.credentials.check(&request)?;
        let request = wire::decode_append(request.into_inner())?;
        let term = request.vote.leader_id.term;
        let result = self.raft.append_entries(request).await.map_err(stopped_status)?;
        if matches!(result, Err(AppendError::HigherVote(_))) {
            self.credentials
                .log_rejection(&format!("node {from} claims to be the leader for the outdated term {term}"));
        }
        Ok(Response::new(wire::encode_append_response(&result)))
    }

    async fn vote(&self, request: Request<peer::VoteRequest>) -> Result<Response<peer::VoteResponse>, Status> {
        self.credentials.check(&request)?;
        let vote_request = wire::decode_vote_request(request.into_inner(), &self.saved_vote())?;
        let voted = self.raft.vote(vote_request).await.map_err(stopped_status)?;
        Ok(Response::new(wire::encode_vote_response(&voted)))
    }

    async fn pre_vote(&self, request: Request<peer::VoteRequest>) -> Result<Response<peer::VoteResponse>, Status> {
        let from = self.credentials.check(&request)?;
        let vote_request = wire::decode_vote_request(request.into_inner(), &self.saved_vote())?;
        let round_trip = self.dialer.round_trips().last_known_estimate(from).unwrap_or_default();
        let mut voted = self.raft.pre_vote(vote_request.clone()).await.map_err(stopped_status)?;
        voted.vote_granted &= !self.dialer.pre_votes.wins_tie(&vote_request, round_trip);
        Ok(Response::new(wire::encode_vote_response(&voted)))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<peer::SnapshotChunk>>,
    ) -> Result<Response<peer::SnapshotResponse>, Status> {
        use peer::snapshot_chunk::Part;
        self.credentials.check(&request)?;
        let mut chunks = request.into_inner();
        let head = chunks.message().await?.and_then(|chunk| chunk.part);
        let Some(Part::Head(head)) = head else {
            return Err(Status::invalid_argument("the snapshot does not start with a header"));
        };
        let bytes = head.bytes;
        if bytes > SNAPSHOT_BYTES_MAX {
            return Err(Status::invalid_argument(format!("a snapshot of {bytes} bytes is too large")));
        }
        let (vote, meta) = wire::decode_snapshot_head(head)?;
        let mut body = Vec::new();
        while let Some(chunk) = chunks.message().await? {
            let Some(Part::Body(part)) = chunk.part else {
                return Err(Status::invalid_argument("the snapshot has more than one header"));
            };
            body.extend_from_slice(&part);
            if body.len() as u64 > bytes {
                return Err(Status::invalid_argument("the snapshot is longer than its header specifies"));
            }
        }
        if body.len() as u64 != bytes {
            return Err(Status::invalid_argument("the snapshot is truncated"));
        }
        let installed = self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot: body }).await;
        let response = installed.map_err(stopped_status)?;
        Ok(Response::new(peer::SnapshotResponse { vote: Some(wire::encode_vote(&response.vote)) }))
    }

    async fn transfer(
        &self,
        request: Request<peer::TransferRequest>,
    ) -> Result<Response<peer::TransferResponse>, Status> {
        self.credentials.check(&request)?;
        let request = wire::decode_transfer(request.into_inner())?;
        let response = self.raft.handle_transfer_leader(request).await.map_err(stopped_status)?;
        Ok(Response::new(wire::encode_transfer_response(&response)))
    }
}
