//! Channels to members: persistent channels for everything that is time-critical, and new connections for rare or large requests.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tonic::transport::{Channel, Endpoint};
use tonic::{Code, ConnectError, Status};

use super::connector::Connector;
use super::peer_credentials::PeerCredentials;
use super::pre_votes::PreVotes;
use super::round_trips::RoundTrips;
use super::tls::Tls;
use crate::types::NodeId;

/// An idle connection sends a PING this often, and is closed when the PING is not acknowledged in the same time. That takes one round
/// trip, and `cluster.election_ms_max` already limits round trips to less than this.
const KEEPALIVE: Duration = Duration::from_millis(700);

/// The purpose of a persistent connection. Each has its own connection, so that small messages never wait behind large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Heartbeats, votes and leadership transfers.
    Control,
    /// Log entries.
    Log,
    /// Contacts, proposals and read indexes.
    Ledger,
    /// Settings and documents that members exchange.
    Exchange,
}

impl Lane {
    pub(crate) const ALL: [Self; 4] = [Self::Control, Self::Log, Self::Ledger, Self::Exchange];
}

/// Persistent channels by member, address and purpose.
type Channels = BTreeMap<(NodeId, String, Lane), Channel>;

/// Provides channels to members. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Dial {
    pub(crate) pass: PeerCredentials,
    pub(super) pre_votes: PreVotes,
    connector: Connector,
    detours: Arc<BTreeMap<NodeId, String>>,
    /// The latest address of each member: consensus keeps its clients while a member moves.
    addresses: Arc<Mutex<BTreeMap<NodeId, String>>>,
    channels: Arc<Mutex<Channels>>,
}

impl Dial {
    pub(crate) fn new(pass: PeerCredentials, tls: Option<Tls>, detours: BTreeMap<NodeId, String>) -> Self {
        Self {
            pass,
            pre_votes: PreVotes::default(),
            connector: Connector::new(tls),
            detours: Arc::new(detours),
            addresses: Arc::default(),
            channels: Arc::default(),
        }
    }

    /// Notes where a member is.
    pub(crate) fn note_address(&self, node: NodeId, addr: &str) {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner).insert(node, addr.to_owned());
    }

    /// Where a member is, if that is another place than `addr`.
    pub(crate) fn moved(&self, node: NodeId, addr: &str) -> Option<String> {
        let addresses = self.addresses.lock().unwrap_or_else(PoisonError::into_inner);
        addresses.get(&node).filter(|now| *now != addr).cloned()
    }

    /// Returns the persistent channel to a member. It reconnects when its connection breaks; `group::distance` keeps it connected.
    pub(crate) fn persistent(&self, to: NodeId, addr: &str, lane: Lane) -> Result<Channel, Status> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (to, addr.to_owned(), lane);
        if let Some(channel) = channels.get(&key) {
            return Ok(channel.clone());
        }
        let channel = self.lazily(to, addr)?;
        channels.insert(key, channel.clone());
        Ok(channel)
    }

    /// Drops the persistent channels to all addresses but those that `keep` accepts.
    pub(crate) fn retain_channels(&self, keep: impl Fn(NodeId, &str) -> bool) {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner).retain(|(node, addr, _), _| keep(*node, addr));
    }

    /// Returns a new channel that connects when it is first used.
    pub(crate) fn lazily(&self, to: NodeId, addr: &str) -> Result<Channel, Status> {
        Ok(self.endpoint(to, addr)?.connect_with_connector_lazy(self.connector.service(to)))
    }

    /// Opens a new connection, which also verifies that both sides still accept each other's certificates.
    pub(crate) async fn now(&self, to: NodeId, addr: &str) -> Result<Channel, Status> {
        let connected = self.endpoint(to, addr)?.connect_with_connector(self.connector.service(to)).await;
        connected.map_err(|error| Status::unavailable(super::accept::root(&error)))
    }

    /// The measured round-trip times to members.
    pub(crate) fn round_trips(&self) -> &RoundTrips {
        &self.connector.round_trips
    }

    /// This node's certificates, if it has any.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.connector.tls.as_ref()
    }

    /// When this node's certificate or its authority's ends, whichever is first.
    ///
    /// Units: seconds since 1970.
    pub(crate) fn certificate_ends(&self) -> Option<u64> {
        self.tls()?.endings().iter().map(|ending| ending.ends).min()
    }

    /// Why a member does not talk with this node, if it or its certificates say so.
    pub(crate) fn refusal(&self, node: NodeId) -> Option<String> {
        self.connector.refusal(node)
    }

    /// Remembers a member that refuses this node, as one of another version does.
    pub(crate) fn heed_answer<T>(&self, node: NodeId, answer: Result<T, Status>) -> Option<T> {
        match answer {
            Ok(answer) => {
                self.connector.note_refusal(node, None);
                Some(answer)
            }
            Err(refusal) => {
                if refusal.code() == Code::FailedPrecondition {
                    self.connector.note_refusal(node, Some(refusal.message()));
                }
                None
            }
        }
    }

    fn endpoint(&self, to: NodeId, addr: &str) -> Result<Endpoint, Status> {
        let addr = self.detours.get(&to).map_or(addr, String::as_str);
        let bad = |error: tonic::transport::Error| Status::unavailable(format!("{addr} cannot be called: {error}"));
        // The connector handles TLS: a channel would keep the certificates that it started with.
        let endpoint = Endpoint::from_shared(format!("http://{addr}")).map_err(bad)?;
        Ok(endpoint.http2_keep_alive_interval(KEEPALIVE).keep_alive_timeout(KEEPALIVE).keep_alive_while_idle(true))
    }
}

/// Returns whether a request failed because no connection could be opened, which proves that it was not sent.
pub(super) fn was_not_sent(status: &Status) -> bool {
    std::iter::successors(status.source(), |&error| error.source()).any(<dyn Error>::is::<ConnectError>)
}
