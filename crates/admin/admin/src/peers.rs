//! Named requests that nodes send to each other over the peer port on behalf of operators.
//!
//! The requests travel in the settings exchange. Older builds use that exchange only for settings and do not respond to
//! these requests.

use futures_util::future::join_all;
use raft::{Leader, SettingsMessage};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;
use store::identity::parse_id;

/// A call to another node. Its arguments are part of its wire name, and its response is JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerCall {
    /// Returns the node's running, queued and rejected requests by API key.
    Activity,
    /// Returns the sizes of the node's response caches.
    CacheSizes,
    /// Returns one checksum of all models in the node's configuration file.
    ConfigChecksum,
    /// Returns a hash of each model in the node's configuration file.
    ConfigModels,
    /// Returns the database that the node uses.
    Database,
    /// Returns the node's `doctor` findings.
    Findings,
    /// Returns examples of the node's guardrail matches.
    GuardrailExamples,
    /// Returns the capacity that the node holds in each pool.
    LeasedCapacity,
    /// Returns the IDs of the members that respond to the node.
    ReachableNodes,
    /// Reloads the cache settings and clears one cache. Returns whether the reload succeeded.
    InvalidateCache { id: [u8; 16] },
    /// Returns the node's recent rejections. The filter stays text, because the response must repeat it exactly.
    Rejections { filter_json: String },
}

impl PeerCall {
    /// Returns the call's wire name, which older releases depend on.
    fn name(&self) -> String {
        match self {
            Self::Activity => "activity/".to_owned(),
            Self::CacheSizes => "caches/".to_owned(),
            Self::ConfigChecksum => "file-models/sum".to_owned(),
            Self::ConfigModels => "file-models/each".to_owned(),
            Self::Database => "database/own".to_owned(),
            Self::Findings => "doctor/findings".to_owned(),
            Self::GuardrailExamples => "firewall-examples".to_owned(),
            Self::LeasedCapacity => "capacity/held".to_owned(),
            Self::ReachableNodes => "doctor/reached".to_owned(),
            Self::InvalidateCache { id } => format!("caches/{}", hex::encode(id)),
            Self::Rejections { filter_json } => format!("refusals/{filter_json}"),
        }
    }

    /// Parses a wire name. Returns `None` if this release has no such call.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "activity/" => Self::Activity,
            "caches/" => Self::CacheSizes,
            "file-models/sum" => Self::ConfigChecksum,
            "file-models/each" => Self::ConfigModels,
            "database/own" => Self::Database,
            "doctor/findings" => Self::Findings,
            "firewall-examples" => Self::GuardrailExamples,
            "capacity/held" => Self::LeasedCapacity,
            "doctor/reached" => Self::ReachableNodes,
            _ => match name.split_once('/')? {
                ("caches", id) => Self::InvalidateCache { id: parse_id(id)? },
                ("refusals", filter) => Self::Rejections { filter_json: filter.to_owned() },
                _ => return None,
            },
        })
    }

    fn request(&self) -> SettingsMessage {
        SettingsMessage::request(&self.name(), Vec::new())
    }

    /// Builds the response to this call.
    pub(crate) fn response(&self, body: &impl Serialize) -> SettingsMessage {
        SettingsMessage::response(&self.name(), serde_json::to_vec(body).unwrap_or_default())
    }
}

/// Sends a request to every other member and returns the responses by node. A node that does not respond in time has
/// `None`.
pub(crate) async fn query_all<T: DeserializeOwned>(
    leader: &Leader,
    call: PeerCall,
    within: Duration,
) -> Vec<(u64, Option<T>)> {
    let group = leader.group();
    let own = group.identity().node_id;
    let others = group.members().into_iter().map(|member| member.id).filter(|&id| id != own).collect();
    query_nodes(leader, others, call, within).await
}

/// Sends the same request to each of `nodes`. A node that does not respond in time has no result.
pub(crate) async fn query_nodes<T: DeserializeOwned>(
    leader: &Leader,
    nodes: Vec<u64>,
    call: PeerCall,
    within: Duration,
) -> Vec<(u64, Option<T>)> {
    let group = leader.group();
    let name = call.name();
    let responses = nodes.into_iter().map(async |id| {
        let response = group.exchange(id, call.request(), within).await.ok();
        let body = response.and_then(|response| response.into_body(&name));
        (id, body.and_then(|body| serde_json::from_slice(&body).ok()))
    });
    join_all(responses).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::{KnownSetting, Setting, Version};

    #[test]
    fn calls_keep_their_released_names_and_envelopes() {
        let version = Version { number: 0, node: 0 };
        for (call, name) in [
            (PeerCall::Activity, "activity/"),
            (PeerCall::CacheSizes, "caches/"),
            (PeerCall::ConfigChecksum, "file-models/sum"),
            (PeerCall::ConfigModels, "file-models/each"),
            (PeerCall::Database, "database/own"),
            (PeerCall::Findings, "doctor/findings"),
            (PeerCall::GuardrailExamples, "firewall-examples"),
            (PeerCall::LeasedCapacity, "capacity/held"),
            (PeerCall::ReachableNodes, "doctor/reached"),
            (PeerCall::InvalidateCache { id: [0xab; 16] }, "caches/abababababababababababababababab"),
            (PeerCall::Rejections { filter_json: r#"{"key":"a/b"}"#.into() }, r#"refusals/{"key":"a/b"}"#),
        ] {
            let known = vec![KnownSetting { name: name.into(), version, is_overruled: false }];
            assert_eq!(call.request(), SettingsMessage { given: Vec::new(), known });
            let given = vec![Setting { name: name.into(), version, body: b"[1]".to_vec() }];
            assert_eq!(call.response(&[1]), SettingsMessage { given, known: Vec::new() });
            assert_eq!(PeerCall::parse(name), Some(call));
        }
    }
}
