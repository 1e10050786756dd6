//! The RPC clients that openraft uses. There is one client per member and purpose.

use std::future::Future;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use proto::peer;
use proto::peer::raft_client::RaftClient;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::commit_updates::coalesce_commit_updates;
use super::dialer::{Dialer, Lane};
use super::{CHUNK_BYTES, MESSAGE_BYTES_MAX, wire};
use crate::types::{Node, NodeId, Snapshot, TypeConfig, Vote};

/// The delay before a Raft RPC is retried after the member was unreachable.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The minimum timeout for a Raft RPC, excluding network time. An allowance based on the measured round-trip time is
/// added for each request.
const RPC_TIMEOUT: Duration = Duration::from_millis(300);

/// The timeout for a snapshot transfer.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
type BoxStream<'a, T> = std::pin::Pin<Box<dyn Stream<Item = T> + Send + 'a>>;

/// The factory that creates RPC clients for members.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    dialer: Dialer,
}

impl Network {
    pub(crate) fn new(dialer: Dialer) -> Self {
        Self { dialer }
    }

    fn client(&self, target: NodeId, node: &Node, is_for_heartbeats: bool) -> Client {
        self.dialer.record_address(target, &node.addr);
        Client {
            target,
            addr: node.addr.clone(),
            store_uuid: node.store_uuid,
            dialer: self.dialer.clone(),
            is_for_heartbeats,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: NodeId, node: &Node) -> Client {
        self.client(target, node, false)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Node) -> Client {
        self.client(target, node, true)
    }
}

/// The Raft RPC client for one member. openraft creates new clients after every election, so the connections are kept
/// in [`Dialer`], where they outlive the client.
#[derive(Debug)]
pub(crate) struct Client {
    target: NodeId,
    addr: String,
    store_uuid: [u8; 16],
    dialer: Dialer,
    is_for_heartbeats: bool,
}

impl Client {
    /// Returns a gRPC client for the target member. The client uses the persistent connection for the purpose `lane`,
    /// such as heartbeats or log entries.
    fn grpc_client(&mut self, lane: Lane) -> Result<RaftClient<Channel>, Status> {
        self.refresh_address();
        let client = RaftClient::new(self.dialer.persistent_channel(self.target, &self.addr, lane)?);
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    fn refresh_address(&mut self) {
        if let Some(addr) = self.dialer.changed_address(self.target, &self.addr) {
            self.addr = addr;
        }
    }

    fn timeout(&self, option: &RPCOption) -> Duration {
        self.dialer.round_trips().timeout(self.target, option.soft_ttl().max(RPC_TIMEOUT))
    }

    fn with_credentials<T>(&self, message: T) -> Request<T> {
        self.dialer.credentials.add_headers(Request::new(message), self.target, Some(self.store_uuid))
    }

    async fn with_timeout<T>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, Status> {
        let response = tokio::time::timeout(timeout, call).await;
        let response =
            response.map_err(|_| Status::deadline_exceeded(format!("node {} did not respond", self.target)))?;
        response
            .map(tonic::Response::into_inner)
            .inspect_err(|rejection| self.dialer.credentials.handle_rejection(rejection))
    }

    async fn stream<S>(
        &mut self,
        input: S,
        option: &RPCOption,
    ) -> Result<BoxStream<'static, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, Status>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let mut raft = self.grpc_client(Lane::Log)?;
        let entries = coalesce_commit_updates(input).map(|request| wire::encode_append(&request));
        let responses = self.with_timeout(self.timeout(option), raft.append(self.with_credentials(entries))).await?;
        let responses = responses.map(|response| response.and_then(wire::decode_append_response).map_err(to_rpc_error));
        Ok(Box::pin(responses))
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let mut raft = self.grpc_client(Lane::Control).map_err(to_rpc_error)?;
        let call = raft.heartbeat(self.with_credentials(wire::encode_append(&rpc)));
        self.with_timeout(self.timeout(&option), call)
            .await
            .and_then(wire::decode_append_response)
            .map_err(to_rpc_error)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        if self.is_for_heartbeats {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            match self.stream(input, &option).await {
                Ok(responses) => Ok(responses as BoxStream<'s, _>),
                Err(status) => {
                    // openraft backs off only in response to a request for entries, which an unreachable member never
                    // makes. Pause here instead.
                    tokio::time::sleep(RETRY_DELAY).await;
                    Err(to_rpc_error(status))
                }
            }
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut raft = self.grpc_client(Lane::Control).map_err(to_rpc_error)?;
        let call = raft.vote(self.with_credentials(wire::encode_vote_request(&rpc)));
        self.with_timeout(self.timeout(&option), call).await.and_then(wire::decode_vote_response).map_err(to_rpc_error)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut raft = self.grpc_client(Lane::Control).map_err(to_rpc_error)?;
        self.dialer.pre_votes.record(&rpc);
        let call = raft.pre_vote(self.with_credentials(wire::encode_vote_request(&rpc)));
        self.with_timeout(self.timeout(&option), call).await.and_then(wire::decode_vote_response).map_err(to_rpc_error)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        use peer::snapshot_chunk::Part;
        self.refresh_address();
        let head = wire::encode_snapshot_head(&vote, &snapshot.meta, snapshot.snapshot.len());
        let body = snapshot.snapshot;
        let chunks = (0..body.len()).step_by(CHUNK_BYTES);
        let parts: Vec<_> = chunks.map(|at| body[at..body.len().min(at + CHUNK_BYTES)].to_vec()).collect();
        let parts = std::iter::once(Part::Head(head)).chain(parts.into_iter().map(Part::Body));
        let parts = stream::iter(parts.map(|part| peer::SnapshotChunk { part: Some(part) }));
        let sent = self.with_timeout(SNAPSHOT_TIMEOUT, async {
            let raft = RaftClient::new(self.dialer.connect(self.target, &self.addr).await?);
            raft.max_encoding_message_size(MESSAGE_BYTES_MAX).snapshot(self.with_credentials(parts)).await
        });
        let response = tokio::select! {
            response = sent => response,
            closed = cancel => return Err(closed.into()),
        };
        let vote = response.and_then(|response| wire::decode_vote(response.vote));
        vote.map(SnapshotResponse::new).map_err(|status| StreamingError::Unreachable(to_unreachable(&status)))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut raft = self.grpc_client(Lane::Control).map_err(to_rpc_error)?;
        let call = raft.transfer(self.with_credentials(wire::encode_transfer(&request)));
        self.with_timeout(self.timeout(&option), call)
            .await
            .and_then(wire::decode_transfer_response)
            .map_err(to_rpc_error)
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_DELAY)))
    }
}

fn to_unreachable(status: &Status) -> Unreachable<TypeConfig> {
    Unreachable::from_string(format!("{}: {}", status.code(), status.message()))
}

fn to_rpc_error(status: Status) -> RPCError<TypeConfig> {
    RPCError::Unreachable(to_unreachable(&status))
}
