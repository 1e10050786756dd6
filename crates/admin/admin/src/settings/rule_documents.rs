//! The firewall's rules, the same on all nodes: a document that the ledger names. A node that lacks the newest refuses what they may cover.

use crate::documents::{Documents, Kind, Named, Next, NodeStanding, Present};
use crate::error::{AdminError, may_have};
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

/// What a change makes of the rules.
pub(crate) type Edit = Box<dyn FnOnce(&KnownRules) -> Result<RuleSet, AdminError> + Send>;

/// What a change begins with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownRules {
    /// The rules; none where no node that answers has them.
    pub rules: Option<RuleSet>,
    /// What they were before the last change, where that is kept.
    pub before: Option<RuleSet>,
}

/// Rules of before are kept as long as the document stays below this size.
const WITH_BEFORE_BYTES_MAX: usize = 4 << 20;

/// The name by which a node asks another for the examples of what its rules found.
pub(crate) const EXAMPLES: &str = "firewall-examples";

/// A change of the rules.
pub(crate) struct RuleChange {
    /// What becomes of them. It may take a moment.
    pub edit: Edit,
    /// The version that it is meant for.
    pub version: Option<u64>,
    /// Who makes it.
    pub by: String,
}

impl fmt::Debug for RuleChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RuleChange").field("version", &self.version).field("by", &self.by).finish_non_exhaustive()
    }
}

/// Whether a node goes by the rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct FirewallNode {
    /// The node.
    pub id: u64,
    /// Whether it does.
    pub has_rules: bool,
    /// Why not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// The rules of a moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FirewallState {
    /// Grows by one with each change.
    pub version: u64,
    /// The rules, as this node has them.
    pub rules: RuleSet,
    /// Every member of the group; none as long as there were no rules.
    pub nodes: Vec<FirewallNode>,
}

/// What goes by the rules on this node.
pub(crate) struct Rules(Arc<App>);

impl Kind for Rules {
    const FILE: &'static str = "firewall.json";
    const JOB: &'static str = "guardrail-sync";
    const PREFIX: &'static str = "firewall/";
    const WHAT: &'static str = "the rules of the firewall";
    const WITHOUT: &'static str = "requests that they may cover are refused";
    const SHOWN_BY: &'static str = "gateway firewall list";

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
            tracing::error!("this build does not know all that the rules of the firewall use: upgrade this node");
            return false;
        };
        let put = self.0.firewall.put(document);
        if let Err(BadRule { rule, problem }) = &put {
            tracing::error!(rule, problem, "the rules of the firewall cannot be used on this node");
        }
        put.is_ok()
    }

    fn set_behind(&self, is_behind: bool) {
        self.0.firewall.set_behind(is_behind);
    }
}

/// A document; nothing where another build has written what this one does not know.
fn read(body: &str) -> Option<Document> {
    serde_json::from_str(body).ok()
}

/// The rules of all nodes. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct RuleDocuments(Documents<Rules>);

impl RuleDocuments {
    /// Puts the rules in force that this node has on its disk.
    pub(super) async fn open(app: Arc<App>, leader: Leader, data_dir: &Path) -> Self {
        Self(Documents::open(Rules(app), leader, data_dir).await)
    }

    /// What nodes have of each other.
    pub(super) fn documents(&self) -> &Documents<Rules> {
        &self.0
    }

    /// The rules, and who goes by them.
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
            rules.check().map_err(|BadRule { rule, problem }| AdminError::invalid(&rule, problem))?;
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
        self.0.change(version, &by, |state| may_have("rules", 2, state), edit).await?;
        Ok(self.state().await)
    }
}

fn written(document: &Document) -> String {
    serde_json::to_string(document).expect("a document is plain data")
}

fn new_secret() -> Result<[u8; 32], AdminError> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(|cause| {
        tracing::error!(%cause, "the system gives no random numbers");
        AdminError::Internal
    })?;
    Ok(secret)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A document as nodes have it.
    pub(crate) fn document(number: u64) -> String {
        written(&Document { number, secret: [1; 32], rules: RuleSet::default(), before: None })
    }
}
