//! Remembers the session in which a model requested each MCP tool call, for clients that send only the tool call's ID
//! to the MCP server, as Claude Code does.
//!
//! The node that relays the model's response sends each ID to the other nodes, so that the ID survives that node. A
//! tool call can arrive before that message, so a node that lacks an ID also queries the others.

use crate::admission::session_names::RequestedSession;
use axum::body::Body;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use http::Response;
use http::header::CONTENT_TYPE;
use http_body::{Frame, SizeHint};
use ledger::model::KeyId;
use lru::LruCache;
use memchr::memmem;
use parking_lot::Mutex;
use raft::{Leader, SettingsMessage};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::borrow::Cow;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// The name of the call between nodes that shares or queries tool call IDs.
pub const PEER_CALL: &str = "mcp/tool-uses";

/// The number of IDs that a node remembers. The least recently used ID is forgotten first.
const IDS_MAX: usize = 100_000;

const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// The prefix that Claude Code gives the names of MCP tools. Calls of its built-in tools never reach the gateway.
const MCP_TOOL_PREFIX: &str = "mcp__";

/// A hash of an API key's ID and a tool call's ID. One key therefore cannot find another key's tool calls.
type UseId = [u8; 16];

/// The sessions of recent tool calls. Clones share the same state.
#[derive(Clone)]
pub struct ToolUses {
    sessions: Arc<Mutex<LruCache<UseId, Arc<RequestedSession>>>>,
    leader: Option<Leader>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum PeerRequest {
    Remember { ids: Vec<UseId>, session: Arc<RequestedSession> },
    Find { id: UseId },
}

impl ToolUses {
    pub(crate) fn new(leader: Option<Leader>) -> Self {
        Self { sessions: Arc::new(Mutex::new(LruCache::unbounded())), leader }
    }

    /// Wraps a response in Anthropic's format, so that each MCP tool call in it is remembered before the client
    /// receives that tool call. `key` is the ID of the caller's API key.
    pub fn watch(&self, response: Response<Body>, key: KeyId, session: RequestedSession) -> Response<Body> {
        let content_type = response.headers().get(CONTENT_TYPE);
        let is_stream = content_type.is_some_and(|value| value.as_bytes().starts_with(b"text/event-stream"));
        let uses = self.clone();
        let session = Arc::new(session);
        let inspect = move |chunk: &Bytes| {
            let ids: Vec<UseId> = mcp_tool_use_ids(chunk, is_stream).iter().map(|id| use_id(key, id)).collect();
            if !ids.is_empty() {
                uses.remember(&ids, &session);
                uses.share(PeerRequest::Remember { ids, session: session.clone() });
            }
        };
        response.map(|body| Body::new(InspectedBody { body, inspect: Box::new(inspect) }))
    }

    /// Returns the session in which the tool call `id` was requested with the API key `key`, on any node.
    pub async fn find(&self, key: KeyId, id: &str) -> Option<Arc<RequestedSession>> {
        let id = use_id(key, id);
        let known = self.sessions.lock().get(&id).cloned();
        if known.is_some() {
            return known;
        }
        let leader = self.leader.as_ref()?;
        let mut responses: FuturesUnordered<_> = call_peers(leader, &PeerRequest::Find { id }).collect();
        while let Some(response) = responses.next().await {
            let body = response.and_then(|response| response.into_body(PEER_CALL));
            if let Some(Some(session)) = body.and_then(|body| serde_json::from_slice(&body).ok()) {
                return Some(session);
            }
        }
        // The ID can have arrived from a node that has stopped since.
        self.sessions.lock().get(&id).cloned()
    }

    /// Responds to another node's [`PEER_CALL`].
    pub fn respond(&self, request: SettingsMessage) -> SettingsMessage {
        let found = match request.into_body(PEER_CALL).and_then(|body| serde_json::from_slice(&body).ok()) {
            Some(PeerRequest::Find { id }) => self.sessions.lock().get(&id).cloned(),
            Some(PeerRequest::Remember { ids, session }) => {
                self.remember(&ids, &session);
                None
            }
            None => None,
        };
        SettingsMessage::response(PEER_CALL, serde_json::to_vec(&found).expect("a session is valid JSON"))
    }

    fn remember(&self, ids: &[UseId], session: &Arc<RequestedSession>) {
        let mut sessions = self.sessions.lock();
        for id in ids {
            sessions.put(*id, session.clone());
            if sessions.len() > IDS_MAX {
                sessions.pop_lru();
            }
        }
    }

    fn share(&self, request: PeerRequest) {
        let Some(leader) = self.leader.clone() else { return };
        // A node that misses this message queries the others when it needs the ID.
        tokio::spawn(async move { join_all(call_peers(&leader, &request)).await });
    }
}

/// Returns one call with `request` for each other node. A call yields `None` if the node does not respond.
fn call_peers<'a>(
    leader: &'a Leader,
    request: &PeerRequest,
) -> impl Iterator<Item = impl Future<Output = Option<SettingsMessage>> + use<'a>> + use<'a> {
    let message = SettingsMessage::request(PEER_CALL, serde_json::to_vec(request).expect("a request is valid JSON"));
    let group = leader.group();
    let own_id = group.identity().node_id;
    group.members().into_iter().filter(move |member| member.id != own_id).map(move |member| {
        let call = group.exchange_settings(member.id, message.clone(), PEER_TIMEOUT);
        async move { call.await.ok() }
    })
}

fn use_id(key: KeyId, id: &str) -> UseId {
    let hash = Sha256::new().chain_update(key).chain_update(id).finalize();
    std::array::from_fn(|index| hash[index])
}

/// A complete message, or an event of a stream, reduced to the fields that identify tool calls.
#[derive(Deserialize)]
struct Blocks<'a> {
    #[serde(borrow)]
    content_block: Option<Block<'a>>,
    #[serde(borrow, default)]
    content: Vec<Block<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Block<'a> {
    #[serde(borrow, rename = "type")]
    kind: Cow<'a, str>,
    #[serde(borrow)]
    id: Option<Cow<'a, str>>,
    #[serde(borrow)]
    name: Option<Cow<'a, str>>,
}

/// Returns the IDs of the MCP tool calls in `chunk`. The relay never splits an event or a complete message.
fn mcp_tool_use_ids(chunk: &[u8], is_stream: bool) -> Vec<String> {
    let has_tool_use = |text: &[u8]| memmem::find(text, b"\"tool_use\"").is_some();
    if !has_tool_use(chunk) {
        return Vec::new();
    }
    let documents = match is_stream {
        true => dialects::sse::data(chunk).collect(),
        false => vec![Cow::Borrowed(chunk)],
    };
    let documents = documents.iter().filter(|json| has_tool_use(json));
    let parsed = documents.filter_map(|json| serde_json::from_slice::<Blocks<'_>>(json).ok());
    let is_mcp_call = |block: &Block<'_>| {
        block.kind == "tool_use" && block.name.as_ref().is_some_and(|name| name.starts_with(MCP_TOOL_PREFIX))
    };
    let blocks = parsed.flat_map(|blocks| blocks.content.into_iter().chain(blocks.content_block));
    blocks.filter(is_mcp_call).filter_map(|block| block.id.map(Cow::into_owned)).collect()
}

/// A body that shows each chunk to a function before it yields the chunk.
struct InspectedBody {
    body: Body,
    inspect: Box<dyn Fn(&Bytes) + Send>,
}

impl http_body::Body for InspectedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(chunk) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            (self.inspect)(chunk);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_of_mcp_tools_are_found_in_messages_and_streams() {
        let message = br#"{"content":[{"type":"text","text":"\"tool_use\""},
            {"id":"a","input":{"id":"x"},"name":"mcp__g__search","type":"tool_use"},
            {"type":"tool_use","id":"b","name":"Bash","input":{"type":"tool_use","id":"y","name":"mcp__g__x"}},
            {"type":"mcp_tool_use","id":"c","name":"mcp__remote"}],"stop_reason":"tool_use"}"#;
        assert_eq!(mcp_tool_use_ids(message, false), ["a"]);
        let start = |id| format!(r#"data: {{"content_block":{{"type":"tool_use","id":"{id}","name":"mcp__g__t"}}}}"#);
        let end = r#"data: {"delta":{"stop_reason":"tool_use"}}"#;
        let stream = format!("event: content_block_start\r\n{}\r\n\r\n{}\n\n{end}\n\n", start("d"), start("e"));
        assert_eq!(mcp_tool_use_ids(stream.as_bytes(), true), ["d", "e"]);
    }

    #[tokio::test]
    async fn an_id_is_found_only_with_its_own_key() {
        let uses = ToolUses::new(None);
        let session = Arc::new(RequestedSession { name: Some("run".into()), ..RequestedSession::default() });
        uses.remember(&[use_id(KeyId([1; 16]), "a")], &session);
        assert_eq!(uses.find(KeyId([1; 16]), "a").await, Some(session));
        assert_eq!(uses.find(KeyId([2; 16]), "a").await, None);
    }
}
