//! Requests that a node sends to other nodes over the peer port while it handles an admin request or runs a check.
//!
//! The requests share the channel that replicates settings.

use admin_api::diagnostics::activity::Activity;
use admin_api::diagnostics::rejections::Rejection;
use engine::observability::active_findings::Finding;
use engine::screening::examples::Example;
use engine::storage::capture::CaptureCounts;
use futures_util::future::join_all;
use ledger::model::UserId;
use raft::{Leader, SettingsMessage};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;
use store::format::parse_id;
use store::mcp::StoredMcpServer;

/// A request that one node sends to another. The request is transmitted as a single string, its name, which identifies
/// the call and includes any arguments. The response is JSON.
pub(crate) trait PeerCall {
    /// The type that the responder sends and the caller receives.
    type Response: Serialize + DeserializeOwned;

    /// Returns the name string that identifies this call between nodes. It must not change, because two releases
    /// call each other during a rolling upgrade.
    fn name(&self) -> String;

    /// Builds the message that sends this call to another node.
    fn request(&self) -> SettingsMessage {
        SettingsMessage::request(&self.name(), Vec::new())
    }

    /// Builds the response to this call.
    fn response(&self, body: &Self::Response) -> SettingsMessage {
        SettingsMessage::response(&self.name(), serde_json::to_vec(body).unwrap_or_default())
    }
}

/// Defines `PeerCall` types that have no arguments. Each entry has the form `Type("name sent between nodes") ->
/// ResponseType;`.
macro_rules! calls_without_arguments {
    ($($(#[$doc:meta])* $call:ident($name:literal) -> $response:ty;)*) => {$(
        $(#[$doc])*
        #[derive(Debug, PartialEq, Eq)]
        pub(crate) struct $call;

        impl $call {
            const NAME: &str = $name;
        }

        impl PeerCall for $call {
            type Response = $response;

            fn name(&self) -> String {
                Self::NAME.to_owned()
            }
        }
    )*};
}

calls_without_arguments! {
    /// Returns the node's running, queued and rejected requests by API key.
    ActivityCall("activity/") -> Activity;
    /// Returns the number of entries and the size in bytes of each of the node's response caches, by cache ID.
    CacheSizesCall("caches/") -> BTreeMap<String, (u64, u64)>;
    /// Returns the node's content capture statistics.
    CaptureCountsCall("capture/counts") -> CaptureCounts;
    /// Makes the node reload the capture policies, and returns whether it succeeded.
    ReloadCaptureCall("capture/reload") -> bool;
    /// Makes the node reload the MCP servers, and returns whether it succeeded.
    ReloadMcpCall("mcp-servers/reload") -> bool;
    /// Returns the version of each MCP server in the database by name, or `None` if the node cannot read the database.
    McpVersionsCall("mcp-servers/versions") -> Option<BTreeMap<String, u64>>;
    /// Returns one checksum of all models in the node's configuration file.
    ConfigChecksumCall("file-models/sum") -> String;
    /// Returns a hash of each model in the node's configuration file.
    ConfigModelsCall("file-models/each") -> BTreeMap<String, String>;
    /// Returns the node's `doctor` findings.
    FindingsCall("doctor/findings") -> Vec<(String, Finding)>;
    /// Returns examples of the node's guardrail matches.
    GuardrailExamplesCall("firewall-examples") -> Vec<Example>;
    /// Returns the capacity that the node has reserved (leased) from each model's or target's limits, as one row of
    /// numbers per model or target.
    LeasedCapacityCall("capacity/held") -> Vec<Vec<u64>>;
    /// Returns the IDs of the cluster members that the receiving node can reach.
    ReachableNodesCall("doctor/reached") -> Vec<u64>;
}

/// A peer call that returns the database that the receiving node uses. Its [`PeerCall`] implementation is in
/// `cluster/database_check.rs`, which defines the response type.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DatabaseCall;

impl DatabaseCall {
    pub(crate) const NAME: &str = "database/own";
}

/// A peer call that returns the receiving node's facts for the production checklist. Its [`PeerCall`] implementation is
/// in `doctor/production/node_facts.rs`, which defines the response type.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProductionFactsCall;

impl ProductionFactsCall {
    pub(crate) const NAME: &str = "doctor/production";
}

/// A peer call that makes the receiving node reload the response cache settings and clear the cache `id`. The response
/// is whether the reload succeeded.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct InvalidateCacheCall {
    pub(crate) id: [u8; 16],
}

impl PeerCall for InvalidateCacheCall {
    type Response = bool;

    fn name(&self) -> String {
        format!("caches/{}", hex::encode(self.id))
    }
}

/// A peer call that returns the receiving node's recently rejected requests. The filter is stored as JSON text because
/// it is part of the call's name, and the response must repeat that name byte for byte.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RejectionsCall {
    pub(crate) filter_json: String,
}

impl PeerCall for RejectionsCall {
    type Response = Vec<Rejection>;

    fn name(&self) -> String {
        format!("refusals/{}", self.filter_json)
    }
}

/// A peer call that returns the encrypted content of a captured request from the receiving node's disk, in base64. The
/// response is `None` if the content does not exist, or a message if it cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CaptureContentCall {
    pub(crate) request: [u8; 16],
}

impl PeerCall for CaptureContentCall {
    type Response = Result<Option<String>, String>;

    fn name(&self) -> String {
        format!("capture/{}", hex::encode(self.request))
    }
}

/// A peer call that returns an MCP server from the database, with its secrets still encrypted. The response is `None`
/// if the server does not exist or the receiving node cannot read the database.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct McpServerCall {
    pub(crate) server: String,
}

impl PeerCall for McpServerCall {
    type Response = Option<StoredMcpServer>;

    fn name(&self) -> String {
        format!("mcp-server/{}", self.server)
    }
}

/// A peer call that removes a user's rejected requests from the receiving node's memory.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct EraseRejectionsCall {
    pub(crate) user: UserId,
}

impl PeerCall for EraseRejectionsCall {
    type Response = ();

    fn name(&self) -> String {
        format!("erase-rejections/{}", hex::encode(self.user))
    }
}

/// A call that this node has received.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum IncomingCall {
    Activity(ActivityCall),
    CacheSizes(CacheSizesCall),
    CaptureContent(CaptureContentCall),
    CaptureCounts(CaptureCountsCall),
    ReloadCapture(ReloadCaptureCall),
    ReloadMcp(ReloadMcpCall),
    McpVersions(McpVersionsCall),
    McpServer(McpServerCall),
    ConfigChecksum(ConfigChecksumCall),
    ConfigModels(ConfigModelsCall),
    Database(DatabaseCall),
    Findings(FindingsCall),
    GuardrailExamples(GuardrailExamplesCall),
    LeasedCapacity(LeasedCapacityCall),
    ProductionFacts(ProductionFactsCall),
    ReachableNodes(ReachableNodesCall),
    InvalidateCache(InvalidateCacheCall),
    Rejections(RejectionsCall),
    EraseRejections(EraseRejectionsCall),
}

impl IncomingCall {
    /// Parses a peer call from the name string that identifies it between nodes. Returns `None` if this release does
    /// not support the call.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            ActivityCall::NAME => Self::Activity(ActivityCall),
            CacheSizesCall::NAME => Self::CacheSizes(CacheSizesCall),
            CaptureCountsCall::NAME => Self::CaptureCounts(CaptureCountsCall),
            ReloadCaptureCall::NAME => Self::ReloadCapture(ReloadCaptureCall),
            ReloadMcpCall::NAME => Self::ReloadMcp(ReloadMcpCall),
            McpVersionsCall::NAME => Self::McpVersions(McpVersionsCall),
            ConfigChecksumCall::NAME => Self::ConfigChecksum(ConfigChecksumCall),
            ConfigModelsCall::NAME => Self::ConfigModels(ConfigModelsCall),
            DatabaseCall::NAME => Self::Database(DatabaseCall),
            FindingsCall::NAME => Self::Findings(FindingsCall),
            GuardrailExamplesCall::NAME => Self::GuardrailExamples(GuardrailExamplesCall),
            LeasedCapacityCall::NAME => Self::LeasedCapacity(LeasedCapacityCall),
            ProductionFactsCall::NAME => Self::ProductionFacts(ProductionFactsCall),
            ReachableNodesCall::NAME => Self::ReachableNodes(ReachableNodesCall),
            _ => match name.split_once('/')? {
                ("caches", id) => Self::InvalidateCache(InvalidateCacheCall { id: parse_id(id)? }),
                ("capture", id) => Self::CaptureContent(CaptureContentCall { request: parse_id(id)? }),
                ("erase-rejections", id) => Self::EraseRejections(EraseRejectionsCall { user: UserId(parse_id(id)?) }),
                ("mcp-server", server) => Self::McpServer(McpServerCall { server: server.to_owned() }),
                ("refusals", filter) => Self::Rejections(RejectionsCall { filter_json: filter.to_owned() }),
                _ => return None,
            },
        })
    }
}

/// Sends `call` to every other cluster member, and returns each member's node ID with its response. The response is
/// `None` if the node does not respond within `timeout`.
pub(crate) async fn query_all<C: PeerCall>(
    leader: &Leader,
    call: C,
    timeout: Duration,
) -> Vec<(u64, Option<C::Response>)> {
    let group = leader.group();
    let own_id = group.identity().node_id;
    let others = group.members().into_iter().map(|member| member.id).filter(|&id| id != own_id).collect();
    query_nodes(leader, others, call, timeout).await
}

/// Sends `call` to each of `nodes`, and returns each node ID with its response. The response is `None` if the node does
/// not respond within `timeout`.
pub(crate) async fn query_nodes<C: PeerCall>(
    leader: &Leader,
    nodes: Vec<u64>,
    call: C,
    timeout: Duration,
) -> Vec<(u64, Option<C::Response>)> {
    let group = leader.group();
    let name = call.name();
    let request = call.request();
    let responses = nodes.into_iter().map(async |id| {
        let response = group.exchange_settings(id, request.clone(), timeout).await.ok();
        let body = response.and_then(|response| response.into_body(&name));
        (id, body.and_then(|body| serde_json::from_slice(&body).ok()))
    });
    join_all(responses).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::{KnownSetting, Setting, Version};

    #[track_caller]
    fn assert_name<C: PeerCall>(call: C, incoming: fn(C) -> IncomingCall, name: &str) {
        let known =
            vec![KnownSetting { name: name.into(), version: Version { number: 0, node: 0 }, is_overridden: false }];
        assert_eq!(call.request(), SettingsMessage { updates: Vec::new(), known });
        assert_eq!(IncomingCall::parse(name), Some(incoming(call)));
    }

    #[test]
    fn calls_keep_their_released_names_and_envelopes() {
        assert_name(ActivityCall, IncomingCall::Activity, "activity/");
        assert_name(CacheSizesCall, IncomingCall::CacheSizes, "caches/");
        assert_name(ConfigChecksumCall, IncomingCall::ConfigChecksum, "file-models/sum");
        assert_name(ConfigModelsCall, IncomingCall::ConfigModels, "file-models/each");
        assert_name(DatabaseCall, IncomingCall::Database, "database/own");
        assert_name(FindingsCall, IncomingCall::Findings, "doctor/findings");
        assert_name(GuardrailExamplesCall, IncomingCall::GuardrailExamples, "firewall-examples");
        assert_name(LeasedCapacityCall, IncomingCall::LeasedCapacity, "capacity/held");
        assert_name(ProductionFactsCall, IncomingCall::ProductionFacts, "doctor/production");
        assert_name(ReachableNodesCall, IncomingCall::ReachableNodes, "doctor/reached");
        let invalidate = InvalidateCacheCall { id: [0xab; 16] };
        assert_name(invalidate, IncomingCall::InvalidateCache, "caches/abababababababababababababababab");
        let rejections = RejectionsCall { filter_json: r#"{"key":"a/b"}"#.into() };
        assert_name(rejections, IncomingCall::Rejections, r#"refusals/{"key":"a/b"}"#);
    }

    #[test]
    fn a_response_is_json_under_the_name_of_its_call() {
        let version = Version { number: 0, node: 0 };
        let given = vec![Setting { name: "doctor/reached".into(), version, body: b"[1]".to_vec() }];
        assert_eq!(ReachableNodesCall.response(&vec![1]), SettingsMessage { updates: given, known: Vec::new() });
    }
}
