//! Describes changes to provider API keys, and their status on each node. The keys themselves are never shown.

use crate::targets::key_setter::encode_target_name;
use crate::targets::key_store::{Entry, TargetName};
use admin_api::models::target_keys::{TargetKey, TargetKeyNode};
use raft::KnownSetting;
use std::fmt;
use store::format::rfc3339;

/// A change to a target's provider API key. The `Debug` output omits the key.
#[derive(Clone)]
pub(crate) struct TargetKeyChange {
    /// The target whose key is changed, as the target's name or as `MODEL@TARGET`.
    pub target: String,
    /// The new API key, or `None` to use the key in the configuration.
    pub key: Option<String>,
    /// Whether to change only this target. If `false`, all targets that share this target's current API key get the new
    /// key too.
    pub only_this_target: bool,
    /// Whether to skip testing the key with the provider.
    pub skip_test: bool,
    /// The actor who makes the change.
    pub by: String,
}

impl fmt::Debug for TargetKeyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TargetKeyChange").field("target", &self.target).finish_non_exhaustive()
    }
}

/// Converts a stored provider API key change to its admin API representation, including whether each node has it.
/// `nodes` contains each node's ID with its key versions or an error.
pub(crate) fn view(target: TargetName, entry: &Entry, nodes: &[(u64, Result<Vec<KnownSetting>, String>)]) -> TargetKey {
    let name = encode_target_name(&target);
    let node = |(id, known): &(u64, Result<Vec<KnownSetting>, String>)| {
        let reason = match known {
            Err(reason) => Some(reason.clone()),
            Ok(known) => match known.iter().find(|known| known.name == name) {
                Some(known) if known.version < entry.version => Some("the node has an older key".to_owned()),
                Some(known) if known.version > entry.version => Some("the node has a newer key".to_owned()),
                Some(known) if known.is_overridden => Some(
                    "the node uses a newer key from its configuration file, or no longer has the target".to_owned(),
                ),
                Some(_) => None,
                None => Some("the node has not received the key yet".to_owned()),
            },
        };
        TargetKeyNode { id: *id, has_it: reason.is_none(), why: reason }
    };
    let mut nodes: Vec<TargetKeyNode> = nodes.iter().map(node).collect();
    nodes.sort_by_key(|node| node.id);
    let source = if entry.change.key.is_some() { "command" } else { "configuration" };
    TargetKey {
        pool: target.pool,
        target: target.target,
        source: source.to_owned(),
        set_at: rfc3339(entry.change.set_us),
        by: entry.change.by.clone(),
        fallback_until: entry.change.before.as_ref().map(|before| rfc3339(before.until_us)),
        nodes,
    }
}
