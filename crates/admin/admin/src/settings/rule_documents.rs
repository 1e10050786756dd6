//! Guardrail rules, replicated to all nodes as a document that the ledger refers to. A node that lacks the latest
//! document rejects the requests that the rules may cover.

use crate::error::AdminError;
use crate::settings::documents::{CurrentDocument, DocumentRef, Documents, Kind, NextDocument, NodeSyncStatus};
use admin_api::guardrails::rules::GuardrailNode;
use engine::App;
use engine::screening::RulesDocument;
use firewall::rules::{BadRule, Mode, RuleScope, RuleSet};
use ledger::entry::Op;
use ledger::model::FirewallRules;
use ledger::state::State;
use raft::{Leader, Versions};
use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// A function that computes the new guardrail rules from the current and previous rules.
pub(crate) type Edit = Box<dyn FnOnce(&BaseRules) -> Result<RuleSet, AdminError> + Send>;

/// The input to a guardrail edit: the current rules, and the previous rules for an undo.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BaseRules {
    /// The current rules, or `None` if no reachable node has them.
    pub current: Option<RuleSet>,
    /// The guardrail rules as they were before the last change, or `None` if no earlier version is stored.
    pub previous: Option<RuleSet>,
}

/// The maximum size, in bytes, of a guardrail document that includes a copy of the previous rules for undo. If a
/// document would be larger, the copy is omitted and the change cannot be undone.
const UNDO_BYTES_MAX: usize = 4 << 20;

/// A change to the guardrail rules.
pub(crate) struct RuleChange {
    /// The function that computes the new rules. It can be slow, so it must not run on an async runtime thread.
    pub edit: Edit,
    /// The version that the current rules must have for the change to apply, or `None` to skip this check.
    pub version: Option<u64>,
    /// The actor who makes the change.
    pub by: String,
}

impl fmt::Debug for RuleChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RuleChange").field("version", &self.version).field("by", &self.by).finish_non_exhaustive()
    }
}

/// A snapshot of the guardrail rules.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FirewallState {
    /// The version, which each change increments by one.
    pub version: u64,
    /// This node's copy of the rules.
    pub rules: RuleSet,
    /// Whether each node has applied the current guardrail rules. Empty if rules have never been configured.
    pub nodes: Vec<GuardrailNode>,
}

/// The component that applies the guardrail rules on this node.
pub(crate) struct RuleApplier(Arc<App>);

impl Kind for RuleApplier {
    const FILE: &'static str = store::backup_files::RULES_FILE;
    const JOB: &'static str = "guardrail-sync";
    const PREFIX: &'static str = "firewall/";
    const DESCRIPTION: &'static str = "guardrail settings";
    const FALLBACK_NOTE: &'static str = "it rejects requests that guardrails may apply to";
    const SHOW_COMMAND: &'static str = "gateway guardrail list";

    fn current_ref(state: &State) -> DocumentRef {
        let FirewallRules { number, hash, acts } = state.firewall();
        DocumentRef { number, hash, is_required: acts }
    }

    fn version(versions: &Versions) -> u64 {
        versions.firewall
    }

    fn op(DocumentRef { number, hash, is_required: acts }: DocumentRef, by: &str) -> Op {
        Op::SetFirewall { rules: FirewallRules { number, hash, acts }, by: by.into() }
    }

    fn is_supported(body: &str) -> bool {
        parse_document(body).is_some_and(|document| document.rules.check().is_ok())
    }

    fn active_version(&self) -> Option<u64> {
        self.0.firewall.active_rules().document.as_ref().map(|document| document.number)
    }

    fn apply(&self, body: &str) -> bool {
        let Some(document) = parse_document(body) else {
            tracing::error!(
                "the cluster's guardrail settings use features that this version does not support; upgrade this node"
            );
            return false;
        };
        let put = self.0.firewall.activate(document);
        if let Err(BadRule { rule, problem }) = &put {
            tracing::error!(rule, problem, "failed to apply the guardrail settings on this node");
        }
        put.is_ok()
    }

    fn set_behind(&self, is_behind: bool) {
        self.0.firewall.set_stale(is_behind);
    }
}

/// Parses a guardrail rules document from JSON. Returns `None` if it cannot be parsed, e.g. because a newer release
/// wrote it.
fn parse_document(body: &str) -> Option<RulesDocument> {
    serde_json::from_str(body).ok()
}

/// The guardrail rules, replicated across all nodes. Clones share the same state.
#[derive(Clone, Debug)]
pub(crate) struct RuleDocuments(Documents<RuleApplier>);

impl RuleDocuments {
    /// Opens the guardrail rule store in `data_dir`, and applies the rules that were last in effect on this node.
    pub(crate) async fn open(app: Arc<App>, leader: Leader, data_dir: &Path) -> Self {
        Self(Documents::open(RuleApplier(app), leader, data_dir).await)
    }

    /// Returns the underlying replicated documents.
    pub(crate) fn documents(&self) -> &Documents<RuleApplier> {
        &self.0
    }

    /// Returns the rules, and whether each node has applied them.
    pub(crate) async fn state(&self) -> FirewallState {
        let (named, nodes) = self.0.sync_status().await;
        let rules = self.0.kind().0.firewall.active_rules().document.as_ref().map(|document| document.rules.clone());
        let node =
            |NodeSyncStatus { id, is_applied: has_it, reason: why, .. }| GuardrailNode { id, has_rules: has_it, why };
        FirewallState {
            version: named.number,
            rules: rules.unwrap_or_default(),
            nodes: nodes.into_iter().map(node).collect(),
        }
    }

    /// Changes the rules on all nodes.
    pub(crate) async fn change(&self, change: RuleChange) -> Result<FirewallState, AdminError> {
        let RuleChange { edit, version, by } = change;
        let is_finalized = self.0.kind().0.admission.is_finalized();
        let edit = move |CurrentDocument { number, body, is_lost }: CurrentDocument| {
            let before = match body {
                Some(body) => Some(parse_document(&body).ok_or(AdminError::Internal)?),
                None => None,
            };
            let known = match &before {
                Some(document) => {
                    BaseRules { current: Some(document.rules.clone()), previous: document.before.clone() }
                }
                None => BaseRules { current: (!is_lost).then(RuleSet::default), previous: None },
            };
            let rules = edit(&known)?;
            let rules = if is_finalized { rules } else { for_previous_release(rules)? };
            if known.current.as_ref() == Some(&rules) {
                return Ok(None);
            }
            rules.check().map_err(AdminError::from)?;
            let is_required = is_enforcing(&rules);
            let secret = before.map_or_else(new_secret, |document| Ok(document.secret))?;
            let mut next = RulesDocument { number, secret, rules, before: known.current };
            let mut body = encode(&next);
            if body.len() > UNDO_BYTES_MAX {
                next.before = None;
                body = encode(&next);
            }
            Ok(Some(NextDocument { body, is_required }))
        };
        self.0.change(version, &by, edit).await?;
        Ok(self.state().await)
    }

    /// Removes all settings for `scopes` on all nodes. They are also removed from the rules that an undo restores, so
    /// an undo still reverts the operator's last change.
    pub(crate) async fn remove_scopes(&self, scopes: BTreeSet<RuleScope>, by: &str) -> Result<(), AdminError> {
        let edit = move |CurrentDocument { number, body, .. }: CurrentDocument| {
            let body = body.ok_or_else(|| AdminError::Unavailable("the guardrail settings".to_owned()))?;
            let current = parse_document(&body).ok_or(AdminError::Internal)?;
            let mut next = RulesDocument { number, ..current.clone() };
            for rules in std::iter::once(&mut next.rules).chain(&mut next.before) {
                rules.coding_agents.retain(|scope| !scopes.contains(scope));
                for rule in rules.rules.values_mut() {
                    rule.modes.retain(|scope, _| !scopes.contains(scope));
                    rule.allow_for.retain(|scope, _| !scopes.contains(scope));
                }
            }
            let is_required = is_enforcing(&next.rules);
            Ok((next.rules != current.rules).then(|| NextDocument { body: encode(&next), is_required }))
        };
        self.0.change(None, by, edit).await.map(drop)
    }
}

/// Converts rules to what 0.3.0 reads. That release has one policy for content that cannot be scanned, and needs the
/// policy as soon as a rule is enforced.
fn for_previous_release(mut set: RuleSet) -> Result<RuleSet, AdminError> {
    for rule in set.rules.values_mut() {
        set.unreadable = rule.unreadable.take().or(set.unreadable);
    }
    if set.unreadable.is_none() && set.rules.values().any(|rule| rule.strictest_mode() == Mode::Enforce) {
        let problem = "Until the upgrade is finalized, an enforced guardrail needs one policy for all files that \
             cannot be scanned. Set `unreadable` to `pass` to allow them, or to `refuse` to block them (CLI: \
             --unreadable).";
        return Err(AdminError::invalid("unreadable", problem));
    }
    Ok(set)
}

/// Returns whether any rule blocks or redacts content, so that a node without these rules must reject requests.
fn is_enforcing(rules: &RuleSet) -> bool {
    rules.rules.values().any(|rule| rule.strictest_mode().is_enforcing())
}

fn encode(document: &RulesDocument) -> String {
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
    use firewall::rules::{Rule, UnreadablePolicy};

    /// Returns the JSON of a test document that has the version `number` and no guardrail rules.
    pub(crate) fn document(number: u64) -> String {
        encode(&RulesDocument { number, secret: [1; 32], rules: RuleSet::default(), before: None })
    }

    #[test]
    fn the_previous_release_gets_one_policy_for_unreadable_content() {
        let convert = |unreadable| {
            let rule = Rule { modes: [(RuleScope::Cluster, Mode::Enforce)].into(), unreadable, ..Rule::default() };
            for_previous_release(RuleSet { rules: [("email".to_owned(), rule)].into(), ..RuleSet::default() })
        };
        assert!(convert(None).is_err());
        let stored = serde_json::to_value(convert(Some(UnreadablePolicy::Pass)).unwrap()).unwrap();
        assert_eq!(stored["unreadable"], "pass");
        assert_eq!(stored["rules"]["email"].get("unreadable"), None);
    }
}
