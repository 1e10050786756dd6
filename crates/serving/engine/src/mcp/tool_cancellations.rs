//! Cancels MCP requests for clients whose protocol revision cancels with a notification instead of closing the stream.
//!
//! The notification can reach any node. A node that is not running the call passes the notification on to the others.

use futures_util::future::join_all;
use mcp_protocol::Id;
use parking_lot::Mutex;
use raft::SettingsMessage;
use raft::group::Participant;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The name of the call between nodes that passes on a cancellation.
pub const PEER_CALL: &str = "mcp/cancel";

/// The maximum time to wait for another node to confirm a cancellation.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// A digest of a client's MCP session and one of its request IDs.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct CallKey([u8; 32]);

impl CallKey {
    pub fn new(session: &str, request: &Id) -> Self {
        let text = serde_json::to_string(&(session, request)).expect("strings and numbers can be serialized");
        Self(Sha256::digest(text).into())
    }
}

/// The calls on this node that a notification can cancel.
#[derive(Default)]
pub struct ToolCancellations(Mutex<HashMap<CallKey, Entry>>);

#[derive(Default)]
struct Entry {
    token: CancellationToken,
    /// The number of running calls with this key. It exceeds one only if a client reuses a request ID.
    calls: usize,
}

impl ToolCancellations {
    /// Registers a call until the returned value is dropped.
    pub fn register(self: &Arc<Self>, key: CallKey) -> Registration {
        let mut calls = self.0.lock();
        let entry = calls.entry(key).or_default();
        entry.calls += 1;
        Registration { all: self.clone(), key, token: entry.token.clone() }
    }

    /// Cancels a call on whichever node runs it. A call that has already finished is not an error.
    pub async fn cancel(&self, group: &Participant, key: CallKey) {
        if self.cancel_local(key) {
            return;
        }
        let own_id = group.identity().node_id;
        let others = group.members().into_iter().map(|member| member.id).filter(|&id| id != own_id);
        let requests = others.map(async |node| {
            let request = SettingsMessage::request(PEER_CALL, key.0.to_vec());
            if let Err(error) = group.exchange_settings(node, request, PEER_TIMEOUT).await {
                tracing::debug!(node, %error, "a node did not confirm the cancellation of an MCP request");
            }
        });
        join_all(requests).await;
    }

    /// Responds to another node's [`PEER_CALL`].
    pub fn respond(&self, request: SettingsMessage) -> SettingsMessage {
        if let Some(key) = request.into_body(PEER_CALL).and_then(|body| body.try_into().ok()) {
            self.cancel_local(CallKey(key));
        }
        SettingsMessage::response(PEER_CALL, Vec::new())
    }

    fn cancel_local(&self, key: CallKey) -> bool {
        self.0.lock().get(&key).inspect(|entry| entry.token.cancel()).is_some()
    }
}

/// A call that can be canceled.
pub struct Registration {
    all: Arc<ToolCancellations>,
    key: CallKey,
    token: CancellationToken,
}

impl Registration {
    /// Completes when the client cancels the call.
    pub async fn wait(&self) {
        self.token.cancelled().await;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut calls = self.all.0.lock();
        let Some(entry) = calls.get_mut(&self.key) else { return };
        entry.calls -= 1;
        if entry.calls == 0 {
            calls.remove(&self.key);
        }
    }
}
