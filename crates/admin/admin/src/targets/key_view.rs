//! Keys of targets as operators see and change them. None is shown.

use crate::target_key_sites::name;
use crate::target_key_store::{Entry, TargetName};
use raft::KnownSetting;
use serde::{Deserialize, Serialize};
use std::fmt;
use store::written::moment;

/// A change of a target's key. `Debug` does not show it.
#[derive(Clone)]
pub(crate) struct TargetKeyChange {
    /// The target's name, or `POOL@TARGET`.
    pub target: String,
    /// The new key; none: that of the configuration.
    pub key: Option<String>,
    /// Whether other targets of the provider keep the key that this one had.
    pub only: bool,
    /// Whether the provider is not asked first.
    pub untested: bool,
    /// Who makes it.
    pub by: String,
}

impl fmt::Debug for TargetKeyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TargetKeyChange").field("target", &self.target).finish_non_exhaustive()
    }
}

/// What became of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetKeysChanged {
    /// Whether the provider was seen to take the key.
    pub tested: bool,
    /// Why not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub untested_because: Option<String>,
    /// The targets that have it now.
    pub target_keys: Vec<TargetKeyView>,
}

/// A target whose key was set by command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetKeyView {
    /// Its pool.
    pub pool: String,
    /// Its name.
    pub target: String,
    /// `command`, or `configuration` once it was unset.
    pub source: String,
    /// Since when.
    pub set_at: String,
    /// Who set it.
    pub by: String,
    /// Until when the key before it serves where the provider refuses this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback_until: Option<String>,
    /// Every member of the group.
    pub nodes: Vec<TargetKeyNode>,
}

/// Whether a node calls a target with the key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetKeyNode {
    /// The node.
    pub id: u64,
    /// Whether it does.
    pub has_it: bool,
    /// Why not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// A change that was made, with what each node has of it.
pub(super) fn view(of: TargetName, entry: &Entry, nodes: &[(u64, Result<Vec<KnownSetting>, String>)]) -> TargetKeyView {
    let name = name(&of);
    let node = |(id, known): &(u64, Result<Vec<KnownSetting>, String>)| {
        let why = match known {
            Err(why) => Some(why.clone()),
            Ok(known) => match known.iter().find(|known| known.name == name) {
                Some(known) if known.version < entry.version => Some("it has an earlier one".to_owned()),
                Some(known) if known.version > entry.version => Some("it has a later one".to_owned()),
                Some(known) if known.is_overruled => Some("its configuration has a new key since".to_owned()),
                Some(_) => None,
                None => Some("it has not heard of it yet".to_owned()),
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
        set_at: moment(entry.change.set_us),
        by: entry.change.by.clone(),
        fallback_until: entry.change.before.as_ref().map(|before| moment(before.until_us)),
        nodes,
    }
}
