//! Guardrail rules, replicated to all nodes as a document that the ledger refers to. A node that lacks the latest
//! document rejects the requests that the rules may cover.

use crate::error::{AdminError, may_have};
use crate::settings::documents::{Documents, Kind, Named, Next, NodeStanding, Present};
use engine::App;
use engine::screening::Document;
use firewall::rules::{BadRule, RuleSet};
use ledger::entry::Op;
use ledger::model::FirewallRules;
use ledger::state::State;
use raft::{Leader, Versions};
use serde::Serialize;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// A function that computes the new rules.
pub(crate) type Edit = Box<dyn FnOnce(&KnownRules) -> Result<RuleSet, AdminError> + Send>;

/// The rules from which a change starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownRules {
    /// The current rules, or `None` if no reachable node has them.
    pub rules: Option<RuleSet>,
    /// The rules before the last change, if they were kept.
    pub before: Option<RuleSet>,
}

/// The maximum document size at which the previous rules are still kept.
const WITH_BEFORE_BYTES_MAX: usize = 4 << 20;

/// A change to the guardrail rules.
pub(crate) struct RuleChange {
    /// The function that computes the new rules. It can be slow.
    pub edit: Edit,
    /// The version that the change expects the current rules to have.
    pub version: Option<u64>,
    /// The actor who makes the change.
    pub by: String,
}

impl fmt::Debug for RuleChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RuleChange").field("version", &self.version).field("by", &self.by).finish_non_exhaustive()
    }
}

/// The status of the guardrail rules on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct FirewallNode {
    /// The node's ID.
    pub id: u64,
    /// Whether the node has applied the rules.
    pub has_rules: bool,
    /// The reason why the node has not applied the rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// A snapshot of the guardrail rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FirewallState {
    /// The version, which each change increments by one.
    pub version: u64,
    /// This node's copy of the rules.
    pub rules: RuleSet,
    /// The status of every cluster member; empty if there have never been any rules.
    pub nodes: Vec<FirewallNode>,
}

/// The component that applies the guardrail rules on this node.
pub(crate) struct Rules(Arc<App>);

impl Kind for Rules {
    const FILE: &'static str = "firewall.json";
    const JOB: &'static str = "guardrail-sync";
    const PREFIX: &'static str = "firewall/";
    const WHAT: &'static str = "guardrail settings";
    const WITHOUT: &'static str = "it rejects requests that guardrails may apply to";
    const SHOWN_BY: &'static str = "gateway guardrail list";

    fn named(state: &State) -> Named {
        let FirewallRules { number, hash, acts } = state.firewall();
        Named { number, hash, acts }
    }

    fn number(versions: &Versions) -> u64 {
        versions.firewall
    }

    fn op(Named { number, hash, acts }: Named, by: &str) -> Op {
        Op::SetFirewall { rules: FirewallRules { number, hash, acts }, by: by.into() }
    }

    fn is_known(body: &str) -> bool {
        read(body).is_some_and(|document| document.rules.check().is_ok())
    }

    fn in_force(&self) -> Option<u64> {
        self.0.firewall.now().document.as_ref().map(|document| document.number)
    }

    fn put(&self, body: &str) -> bool {
        let Some(document) = read(body) else {
            tracing::error!(
                "the cluster's guardrail settings use features that this version does not support; upgrade this node"
            );
            return false;
        };
        let put = self.0.firewall.put(document);
        if let Err(BadRule { rule, problem }) = &put {
            tracing::error!(rule, problem, "failed to apply the guardrail settings on this node");
        }
        put.is_ok()
    }

    fn set_behind(&self, is_behind: bool) {
        self.0.firewall.set_behind(is_behind);
    }
}

/// Parses a document. Returns `None` if another build wrote content that this build does not support.
fn read(body: &str) -> Option<Document> {
    serde_json::from_str(body).ok()
}

/// The guardrail rules, replicated across all nodes. Clones share the same state.
#[derive(Clone, Debug)]
pub(crate) struct RuleDocuments(Documents<Rules>);

impl RuleDocuments {
    /// Opens the store and applies the rules on this node's disk.
    pub(crate) async fn open(app: Arc<App>, leader: Leader, data_dir: &Path) -> Self {
        Self(Documents::open(Rules(app), leader, data_dir).await)
    }

    /// Returns the underlying replicated documents.
    pub(crate) fn documents(&self) -> &Documents<Rules> {
        &self.0
    }

    /// Returns the rules, and whether each node has applied them.
    pub(crate) async fn state(&self) -> FirewallState {
        let (named, nodes) = self.0.standing().await;
        let rules = self.0.kind().0.firewall.now().document.as_ref().map(|document| document.rules.clone());
        let node = |NodeStanding { id, has_it, why, .. }| FirewallNode { id, has_rules: has_it, why };
        FirewallState {
            version: named.number,
            rules: rules.unwrap_or_default(),
            nodes: nodes.into_iter().map(node).collect(),
        }
    }

    /// Changes the rules on all nodes.
    pub(crate) async fn change(&self, change: RuleChange) -> Result<FirewallState, AdminError> {
        let RuleChange { edit, version, by } = change;
        let edit = |Present { number, body, is_lost }: Present| {
            let before = match body {
                Some(body) => Some(read(&body).ok_or(AdminError::Internal)?),
                None => None,
            };
            let known = match &before {
                Some(document) => KnownRules { rules: Some(document.rules.clone()), before: document.before.clone() },
                None => KnownRules { rules: (!is_lost).then(RuleSet::default), before: None },
            };
            let rules = edit(&known)?;
            if known.rules.as_ref() == Some(&rules) {
                return Ok(None);
            }
            rules.check().map_err(AdminError::from)?;
            let acts = rules.rules.values().any(|rule| rule.strictest().acts());
            let secret = before.map_or_else(new_secret, |document| Ok(document.secret))?;
            let mut next = Document { number, secret, rules, before: known.rules };
            let mut body = written(&next);
            if body.len() > WITH_BEFORE_BYTES_MAX {
                next.before = None;
                body = written(&next);
            }
            Ok(Some(Next { body, acts }))
        };
        self.0.change(version, &by, |state| may_have("guardrails", 2, state), edit).await?;
        Ok(self.state().await)
    }
}

fn written(document: &Document) -> String {
    serde_json::to_string(document).expect("a document is plain data")
}

fn new_secret() -> Result<[u8; 32], AdminError> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(|cause| {
        tracing::error!(%cause, "the operating system failed to provide random numbers");
        AdminError::Internal
    })?;
    Ok(secret)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a serialized document in the form that nodes store.
    pub(crate) fn document(number: u64) -> String {
        written(&Document { number, secret: [1; 32], rules: RuleSet::default(), before: None })
    }
}
