//! Provides channels to members: persistent channels for all time-critical requests, and new connections for rare or
//! large requests.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, ConnectError, Status};

use super::connector::Connector;
use super::peer_credentials::PeerCredentials;
use super::pre_votes::PreVotes;
use super::round_trips::RoundTrips;
use super::single_use::SingleUseChannel;
use super::tls::Tls;
use crate::types::NodeId;

/// The interval between HTTP/2 keepalive PINGs on an idle connection to a peer. The same value is the timeout after
/// which an unacknowledged PING closes the connection.
///
/// The timeout is long enough because a PING takes one round trip, and the allowed range of `cluster.election_ms_max`
/// only supports shorter round trips.
const KEEPALIVE: Duration = Duration::from_millis(700);

/// The purpose of a persistent connection. Each purpose has its own connection, so that small messages never wait
/// behind large messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Heartbeats, votes and leadership transfers.
    Control,
    /// Log entries.
    Log,
    /// Messages from a node to the leader: usage reports, capacity requests, proposals, and requests for the log index
    /// that a linearizable read must wait for.
    Ledger,
    /// Messages that synchronize shared settings between members, and other node-to-node calls that reuse the settings
    /// RPC.
    Exchange,
}

impl Lane {
    pub(crate) const ALL: [Self; 4] = [Self::Control, Self::Log, Self::Ledger, Self::Exchange];
}

/// The persistent gRPC channels, keyed by the member's node ID, its address and the purpose of the channel (its lane).
type Channels = BTreeMap<(NodeId, String, Lane), Channel>;

/// Opens and caches gRPC channels to the other cluster members. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    pub(crate) credentials: PeerCredentials,
    pub(super) pre_votes: PreVotes,
    connector: Connector,
    address_overrides: Arc<BTreeMap<NodeId, String>>,
    /// The latest address of each member. Clients look up the address here, because openraft keeps using its existing
    /// clients when a member's address changes.
    addresses: Arc<Mutex<BTreeMap<NodeId, String>>>,
    channels: Arc<Mutex<Channels>>,
}

impl Dialer {
    pub(crate) fn new(
        credentials: PeerCredentials,
        tls: Option<Tls>,
        address_overrides: BTreeMap<NodeId, String>,
    ) -> Self {
        Self {
            credentials,
            pre_votes: PreVotes::default(),
            connector: Connector::new(tls),
            address_overrides: Arc::new(address_overrides),
            addresses: Arc::default(),
            channels: Arc::default(),
        }
    }

    /// Records a member's current address.
    pub(crate) fn record_address(&self, node: NodeId, addr: &str) {
        self.addresses.lock().insert(node, addr.to_owned());
    }

    /// Returns the latest recorded address of `node` if it differs from `addr`. Returns `None` if the address is
    /// unchanged or unknown.
    pub(crate) fn changed_address(&self, node: NodeId, addr: &str) -> Option<String> {
        let addresses = self.addresses.lock();
        addresses.get(&node).filter(|now| *now != addr).cloned()
    }

    /// Returns the persistent channel to the member `to` for the purpose `lane`, and creates the channel if necessary.
    /// The channel reconnects when its connection breaks, and the pings in `group::peer_pings` keep it connected.
    ///
    /// Every request on this channel needs a timeout, for the reason that `single_use` describes.
    pub(crate) fn persistent_channel(&self, to: NodeId, addr: &str, lane: Lane) -> Result<Channel, Status> {
        let mut channels = self.channels.lock();
        let key = (to, addr.to_owned(), lane);
        if let Some(channel) = channels.get(&key) {
            return Ok(channel.clone());
        }
        let channel = self.endpoint(to, addr)?.connect_with_connector_lazy(self.connector.service(to));
        channels.insert(key, channel.clone());
        Ok(channel)
    }

    /// Drops all persistent channels except those for which `keep` returns `true`.
    pub(crate) fn retain_channels(&self, keep: impl Fn(NodeId, &str) -> bool) {
        self.channels.lock().retain(|(node, addr, _), _| keep(*node, addr));
    }

    /// Opens a new connection for one request. This also verifies that both sides still accept each other's
    /// certificates.
    pub(crate) async fn connect(&self, to: NodeId, addr: &str) -> Result<SingleUseChannel, Status> {
        let connected = self.endpoint(to, addr)?.connect_with_connector(self.connector.service(to)).await;
        connected.map(SingleUseChannel::new).map_err(|error| Status::unavailable(super::accept::root_cause(&error)))
    }

    /// Returns the measured round-trip times to members.
    pub(crate) fn round_trips(&self) -> &RoundTrips {
        &self.connector.round_trips
    }

    /// Returns this node's certificates, if TLS is enabled.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.connector.tls.as_ref()
    }

    /// Returns the earlier of the expiration times of this node's certificate and its CA certificate, in seconds since
    /// the Unix epoch. Returns `None` if TLS is off.
    pub(crate) fn certificate_expiry(&self) -> Option<u64> {
        self.tls()?.expiries().iter().map(|expiry| expiry.expires_at).min()
    }

    /// Returns why connections from this node to the member `node` are rejected, e.g. a certificate error or an
    /// incompatible protocol version. Returns `None` if no rejection is known.
    pub(crate) fn rejection(&self, node: NodeId) -> Option<String> {
        self.connector.rejection(node)
    }

    /// Returns the response of an RPC to `node`, or `None` if the RPC failed. As a side effect, a `FailedPrecondition`
    /// error (e.g. a different protocol version) is stored as the reason why `node` rejects this node, and a success
    /// clears that reason.
    pub(crate) fn handle_response<T>(&self, node: NodeId, response: Result<T, Status>) -> Option<T> {
        match response {
            Ok(response) => {
                self.connector.record_rejection(node, None);
                Some(response)
            }
            Err(rejection) => {
                if rejection.code() == Code::FailedPrecondition {
                    self.connector.record_rejection(node, Some(rejection.message()));
                }
                None
            }
        }
    }

    fn endpoint(&self, to: NodeId, addr: &str) -> Result<Endpoint, Status> {
        let addr = self.address_overrides.get(&to).map_or(addr, String::as_str);
        let bad = |error: tonic::transport::Error| Status::unavailable(format!("failed to connect to {addr}: {error}"));
        // The connector handles TLS, because a channel would keep using its initial certificates.
        let endpoint = Endpoint::from_shared(format!("http://{addr}")).map_err(bad)?;
        Ok(endpoint.http2_keep_alive_interval(KEEPALIVE).keep_alive_timeout(KEEPALIVE).keep_alive_while_idle(true))
    }
}

/// Returns whether a request failed because no connection could be opened, which proves that it was not sent.
pub(super) fn was_not_sent(status: &Status) -> bool {
    std::iter::successors(status.source(), |&error| error.source()).any(<dyn Error>::is::<ConnectError>)
}
