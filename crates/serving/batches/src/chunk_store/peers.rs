//! The RPCs about batch files between nodes. They reuse the messages with which nodes exchange settings, so a response
//! is encoded as a setting that has the name of its request.

use super::{ChunkStore, Listing};
use engine::request::batch_line::PEER_REQUEST_PREFIX;
use futures_util::future::BoxFuture;
use raft::{MergeError, SettingsMessage};
use std::collections::BTreeSet;
use std::time::Duration;
use store::batches::Id;
use store::format::parse_id;

/// The timeout for calls to other nodes that transfer file data. Calls without data use `SIGNAL_TIMEOUT`.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(2);

/// An RPC about batch files that one node sends to another. The call's arguments are encoded in the string that its
/// `name` method returns.
pub(super) trait FileCall: Copy {
    /// The type that the responder sends and the caller receives.
    type Response: ResponseBody;
    const TIMEOUT: Duration;

    /// Returns the request name that identifies this call and its arguments on the wire. The format must stay stable,
    /// because nodes of different releases call each other during a rolling upgrade.
    fn name(self) -> String;

    /// Encodes the body of the response to this call.
    fn response_body(self, response: Self::Response) -> Vec<u8> {
        response.encode()
    }
}

/// A response to a batch file RPC between nodes, which can be encoded to bytes and decoded from them.
pub(super) trait ResponseBody {
    fn encode(self) -> Vec<u8>;
    fn decode(body: Vec<u8>) -> Self;
}

impl ResponseBody for () {
    fn encode(self) -> Vec<u8> {
        Vec::new()
    }

    fn decode(_: Vec<u8>) {}
}

impl ResponseBody for Vec<u8> {
    fn encode(self) -> Vec<u8> {
        self
    }

    fn decode(body: Vec<u8>) -> Self {
        body
    }
}

impl ResponseBody for Listing {
    fn encode(self) -> Vec<u8> {
        let listed: Vec<_> = self.into_iter().map(|(file, pieces)| (hex::encode(file), pieces)).collect();
        serde_json::to_vec(&listed).expect("strings and integers can be serialized")
    }

    fn decode(body: Vec<u8>) -> Self {
        let listed: Vec<(String, BTreeSet<u64>)> = serde_json::from_slice(&body).unwrap_or_default();
        listed.into_iter().filter_map(|(file, pieces)| Some((parse_id(&file)?, pieces))).collect()
    }
}

/// Asks a node to store the request body as a chunk. The fields are the file ID and the chunk number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PutCall(pub(super) Id, pub(super) u64);

impl FileCall for PutCall {
    type Response = ();
    const TIMEOUT: Duration = TRANSFER_TIMEOUT;

    fn name(self) -> String {
        format!("{PEER_REQUEST_PREFIX}put/{}/{}", hex::encode(self.0), self.1)
    }
}

/// Asks a node for the content of a chunk. The fields are the file ID and the chunk number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GetCall(pub(super) Id, pub(super) u64);

impl FileCall for GetCall {
    type Response = Vec<u8>;
    const TIMEOUT: Duration = TRANSFER_TIMEOUT;

    fn name(self) -> String {
        format!("{PEER_REQUEST_PREFIX}get/{}/{}", hex::encode(self.0), self.1)
    }
}

/// Asks a node to delete all chunks of the file with this ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RemoveCall(pub(super) Id);

impl FileCall for RemoveCall {
    type Response = ();
    const TIMEOUT: Duration = SIGNAL_TIMEOUT;

    fn name(self) -> String {
        format!("{PEER_REQUEST_PREFIX}remove/{}", hex::encode(self.0))
    }
}

/// Asks a node for the list of chunks that it stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ListCall;

impl FileCall for ListCall {
    type Response = Listing;
    const TIMEOUT: Duration = TRANSFER_TIMEOUT;

    fn name(self) -> String {
        format!("{PEER_REQUEST_PREFIX}list")
    }
}

/// Asks a node to poll the database for new or stopped batches immediately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PollBatchesCall;

impl FileCall for PollBatchesCall {
    type Response = ();
    const TIMEOUT: Duration = SIGNAL_TIMEOUT;

    fn name(self) -> String {
        format!("{PEER_REQUEST_PREFIX}look")
    }
}

/// A ping that only checks whether a node responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PingCall;

impl FileCall for PingCall {
    type Response = ();
    const TIMEOUT: Duration = SIGNAL_TIMEOUT;

    fn name(self) -> String {
        format!("{PEER_REQUEST_PREFIX}present")
    }
}

/// A call that this node has received.
#[derive(Debug, PartialEq, Eq)]
enum IncomingCall {
    Put(PutCall),
    Get(GetCall),
    Remove(RemoveCall),
    List(ListCall),
    Look(PollBatchesCall),
    Present(PingCall),
}

impl IncomingCall {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name.strip_prefix(PEER_REQUEST_PREFIX)?.split('/').collect::<Vec<_>>()[..] {
            ["put", file, number] => Self::Put(PutCall(parse_id(file)?, number.parse().ok()?)),
            ["get", file, number] => Self::Get(GetCall(parse_id(file)?, number.parse().ok()?)),
            ["remove", file] => Self::Remove(RemoveCall(parse_id(file)?)),
            ["list"] => Self::List(ListCall),
            ["look"] => Self::Look(PollBatchesCall),
            ["present"] => Self::Present(PingCall),
            _ => return None,
        })
    }
}

impl ChunkStore {
    /// Sends a request to a node and returns the response. Returns `None` if the node does not respond or the operation
    /// fails.
    pub(super) async fn query_peer<C: FileCall>(&self, node: u64, call: C, body: Vec<u8>) -> Option<C::Response> {
        let name = call.name();
        let response = self.group.exchange_settings(node, SettingsMessage::request(&name, body), C::TIMEOUT).await;
        let response = response.inspect_err(|why| {
            tracing::debug!(node, why = why.to_string(), name, "a node did not respond to a batch file request");
        });
        response.ok()?.into_body(&name).map(C::Response::decode)
    }

    async fn handle_peer_request(&self, call: IncomingCall, body: Vec<u8>) -> std::io::Result<Vec<u8>> {
        Ok(match call {
            IncomingCall::Put(call @ PutCall(file, number)) => {
                self.disk.write(file, number, body.into()).await?;
                call.response_body(())
            }
            IncomingCall::Get(call @ GetCall(file, number)) => call.response_body(self.disk.read(file, number).await?),
            IncomingCall::Remove(call @ RemoveCall(file)) => {
                self.disk.remove(file).await?;
                call.response_body(())
            }
            IncomingCall::List(call) => call.response_body(self.disk.listing().await?),
            IncomingCall::Look(call) => {
                self.batch_created.notify_one();
                call.response_body(())
            }
            IncomingCall::Present(call) => call.response_body(()),
        })
    }
}

impl raft::Settings for ChunkStore {
    fn merge(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, MergeError>> {
        Box::pin(async move {
            let name = message.request_name().unwrap_or_default().to_owned();
            let call = IncomingCall::from_name(&name)
                .ok_or_else(|| MergeError("this node does not support the requested operation".to_owned()))?;
            let body = message.into_body(&name).unwrap_or_default();
            let body = self.handle_peer_request(call, body).await.map_err(|cause| MergeError(cause.to_string()))?;
            Ok(SettingsMessage::response(&name, body))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: Id = [0xab; 16];

    #[track_caller]
    fn assert_name<C: FileCall>(call: C, incoming: fn(C) -> IncomingCall, name: &str) {
        assert_eq!(call.name(), name);
        assert_eq!(IncomingCall::from_name(name), Some(incoming(call)));
    }

    #[test]
    fn file_calls_keep_their_released_names() {
        assert_name(PutCall(FILE, 7), IncomingCall::Put, "batches/put/abababababababababababababababab/7");
        assert_name(GetCall(FILE, 7), IncomingCall::Get, "batches/get/abababababababababababababababab/7");
        assert_name(RemoveCall(FILE), IncomingCall::Remove, "batches/remove/abababababababababababababababab");
        assert_name(ListCall, IncomingCall::List, "batches/list");
        assert_name(PollBatchesCall, IncomingCall::Look, "batches/look");
        assert_name(PingCall, IncomingCall::Present, "batches/present");
    }

    #[test]
    fn responses_keep_their_released_bytes() {
        let listing = Listing::from([(FILE, BTreeSet::from([0, 7]))]);
        let body = br#"[["abababababababababababababababab",[0,7]]]"#;
        assert_eq!(ListCall.response_body(listing.clone()), body);
        assert_eq!(Listing::decode(body.to_vec()), listing);
        assert_eq!(GetCall(FILE, 7).response_body(b"abc".to_vec()), b"abc");
        assert!(PutCall(FILE, 7).response_body(()).is_empty());
    }
}
