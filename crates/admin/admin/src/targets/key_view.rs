//! Admin API types for viewing and changing provider API keys. The keys themselves are never shown.

use crate::targets::key_setter::name;
use crate::targets::key_store::{Entry, TargetName};
use raft::KnownSetting;
use serde::{Deserialize, Serialize};
use std::fmt;
use store::format::rfc3339;

/// A change to a target's provider API key. The `Debug` output omits the key.
#[derive(Clone)]
pub(crate) struct TargetKeyChange {
    /// The target's name, or `POOL@TARGET`.
    pub target: String,
    /// The new API key, or `None` to use the key in the configuration.
    pub key: Option<String>,
    /// Whether the provider's other targets keep the key that they shared with this target.
    pub only: bool,
    /// Whether to skip testing the key with the provider.
    pub untested: bool,
    /// The actor who makes the change.
    pub by: String,
}

impl fmt::Debug for TargetKeyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TargetKeyChange").field("target", &self.target).finish_non_exhaustive()
    }
}

/// The result of changing a provider API key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetKeyOutcome {
    /// Whether the provider accepted the key in a test.
    pub tested: bool,
    /// The reason why the key was not tested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub untested_because: Option<String>,
    /// The targets that now use the key.
    pub target_keys: Vec<TargetKeyView>,
}

/// A target whose provider API key was set by a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetKeyView {
    /// The target's pool.
    pub pool: String,
    /// The target's name.
    pub target: String,
    /// The source of the key: `command`, or `configuration` after the key was unset.
    pub source: String,
    /// The time at which the key was set.
    pub set_at: String,
    /// The actor who set the key.
    pub by: String,
    /// The time until which the previous key is used if the provider rejects this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback_until: Option<String>,
    /// The status of the key on every cluster member.
    pub nodes: Vec<TargetKeyNode>,
}

/// The status of a provider API key on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetKeyNode {
    /// The node's ID.
    pub id: u64,
    /// Whether the node calls the target with this key.
    pub has_it: bool,
    /// The reason why the node does not use the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// Builds the view of a stored change, with its status on each node.
pub(crate) fn view(of: TargetName, entry: &Entry, nodes: &[(u64, Result<Vec<KnownSetting>, String>)]) -> TargetKeyView {
    let name = name(&of);
    let node = |(id, known): &(u64, Result<Vec<KnownSetting>, String>)| {
        let why = match known {
            Err(why) => Some(why.clone()),
            Ok(known) => match known.iter().find(|known| known.name == name) {
                Some(known) if known.version < entry.version => Some("the node has an older key".to_owned()),
                Some(known) if known.version > entry.version => Some("the node has a newer key".to_owned()),
                Some(known) if known.is_overruled => {
                    Some("the node uses a newer key from its configuration file".to_owned())
                }
                Some(_) => None,
                None => Some("the node has not received the key yet".to_owned()),
            },
        };
        TargetKeyNode { id: *id, has_it: why.is_none(), why }
    };
    let mut nodes: Vec<TargetKeyNode> = nodes.iter().map(node).collect();
    nodes.sort_by_key(|node| node.id);
    let source = if entry.change.key.is_some() { "command" } else { "configuration" };
    TargetKeyView {
        pool: of.pool,
        target: of.target,
        source: source.to_owned(),
        set_at: rfc3339(entry.change.set_us),
        by: entry.change.by.clone(),
        fallback_until: entry.change.before.as_ref().map(|before| rfc3339(before.until_us)),
        nodes,
    }
}
