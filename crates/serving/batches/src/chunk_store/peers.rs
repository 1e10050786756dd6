//! File requests between nodes, which use the settings exchange as their transport. A response is a setting that has
//! the name of its request.

use super::{ChunkStore, Listing};
use engine::batch_line::PEER_REQUEST_PREFIX;
use futures_util::future::BoxFuture;
use raft::SettingsMessage;
use std::collections::BTreeSet;
use std::time::Duration;
use store::batches::Id;
use store::identity::parse_id;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerRequest {
    /// Stores a piece.
    Put(Id, u64),
    Get(Id, u64),
    Remove(Id),
    /// Lists the pieces that the node has.
    List,
    /// Makes the node poll for batches immediately.
    Look,
    /// Checks only that the node responds.
    Present,
}

impl PeerRequest {
    fn name(self) -> String {
        match self {
            Self::Put(file, number) => format!("{PEER_REQUEST_PREFIX}put/{}/{number}", hex::encode(file)),
            Self::Get(file, number) => format!("{PEER_REQUEST_PREFIX}get/{}/{number}", hex::encode(file)),
            Self::Remove(file) => format!("{PEER_REQUEST_PREFIX}remove/{}", hex::encode(file)),
            Self::List => format!("{PEER_REQUEST_PREFIX}list"),
            Self::Look => format!("{PEER_REQUEST_PREFIX}look"),
            Self::Present => format!("{PEER_REQUEST_PREFIX}present"),
        }
    }

    fn from_name(name: &str) -> Option<Self> {
        Some(match name.strip_prefix(PEER_REQUEST_PREFIX)?.split('/').collect::<Vec<_>>()[..] {
            ["put", file, number] => Self::Put(parse_id(file)?, number.parse().ok()?),
            ["get", file, number] => Self::Get(parse_id(file)?, number.parse().ok()?),
            ["remove", file] => Self::Remove(parse_id(file)?),
            ["list"] => Self::List,
            ["look"] => Self::Look,
            ["present"] => Self::Present,
            _ => return None,
        })
    }

    fn timeout(self) -> Duration {
        Duration::from_secs(if matches!(self, Self::Put(..) | Self::Get(..) | Self::List) { 10 } else { 2 })
    }
}

impl ChunkStore {
    /// Sends a request to a node and returns the response. Returns `None` if the node does not respond or the operation
    /// fails.
    pub(super) async fn query_peer(&self, node: u64, question: PeerRequest, body: Vec<u8>) -> Option<Vec<u8>> {
        let name = question.name();
        let response = self.group.exchange(node, SettingsMessage::request(&name, body), question.timeout()).await;
        let response = response
            .inspect_err(|why| tracing::debug!(node, why, name, "a node did not respond to a batch file request"));
        response.ok()?.into_body(&name)
    }

    async fn handle_peer_request(&self, question: PeerRequest, body: Vec<u8>) -> std::io::Result<Vec<u8>> {
        match question {
            PeerRequest::Put(file, number) => self.disk.write(file, number, body.into()).await?,
            PeerRequest::Get(file, number) => return self.disk.read(file, number).await,
            PeerRequest::Remove(file) => self.disk.remove(file).await?,
            PeerRequest::List => {
                let listed = self.disk.listing().await?.into_iter().map(|(file, pieces)| (hex::encode(file), pieces));
                return Ok(serde_json::to_vec(&listed.collect::<Vec<_>>())?);
            }
            PeerRequest::Look => self.news.notify_one(),
            PeerRequest::Present => {}
        }
        Ok(Vec::new())
    }
}

impl raft::Settings for ChunkStore {
    fn merge(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, String>> {
        Box::pin(async move {
            let name = message.request_name().unwrap_or_default().to_owned();
            let question = PeerRequest::from_name(&name).ok_or("this node does not support the requested operation")?;
            let body = message.into_body(&name).unwrap_or_default();
            let body = self.handle_peer_request(question, body).await.map_err(|cause| cause.to_string())?;
            Ok(SettingsMessage::response(&name, body))
        })
    }
}

/// Parses the response to [`PeerRequest::List`].
pub(super) fn parse_listing(body: &[u8]) -> Listing {
    let listed: Vec<(String, BTreeSet<u64>)> = serde_json::from_slice(body).unwrap_or_default();
    listed.into_iter().filter_map(|(file, pieces)| Some((parse_id(&file)?, pieces))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_calls_keep_their_released_names() {
        let file = [0xab; 16];
        for (call, name) in [
            (PeerRequest::Put(file, 7), "batches/put/abababababababababababababababab/7"),
            (PeerRequest::Get(file, 7), "batches/get/abababababababababababababababab/7"),
            (PeerRequest::Remove(file), "batches/remove/abababababababababababababababab"),
            (PeerRequest::List, "batches/list"),
            (PeerRequest::Look, "batches/look"),
            (PeerRequest::Present, "batches/present"),
        ] {
            assert_eq!(call.name(), name);
            assert_eq!(PeerRequest::from_name(name), Some(call));
        }
    }
}
