//! Merges and sorts the issues that `gateway doctor` reports.

use admin_api::diagnostics::doctor::Issue;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The kind of issue in which a majority reports that a node does not respond.
pub const NODE_DOWN: &str = "node_down";
/// The kind of issue in which a node reports that it cannot reach other nodes.
pub const PEERS_UNREACHABLE: &str = "peers_unreachable";

/// Sorts issues, critical ones first. Within a severity, `not_ready` and `no_majority` sort last because they are only
/// symptoms of other issues. Ties are ordered oldest first.
pub fn sort(issues: &mut [Issue]) {
    fn key(issue: &Issue) -> (&str, bool, &str) {
        (&issue.severity, ["not_ready", "no_majority"].contains(&&*issue.kind), &issue.since)
    }
    issues.sort_by(|a, b| key(a).cmp(&key(b)));
}

/// Merges the issues that several nodes returned, and sorts them.
///
/// `running` contains the IDs of the nodes that responded, which therefore cannot be down. If another node reports one
/// of them as down, that issue is changed to "running but unreachable".
pub fn merge_issues(issues: Vec<Issue>, running: &BTreeSet<u64>) -> Vec<Issue> {
    let running_node = |issue: &Issue| issue.about.parse().ok().filter(|id| running.contains(id));
    let cut_off: BTreeSet<u64> =
        issues.iter().filter(|issue| issue.kind == NODE_DOWN).filter_map(running_node).collect();
    let mut merged: BTreeMap<(String, String), Issue> = BTreeMap::new();
    for issue in issues {
        let issue = match (issue.kind.as_str(), running_node(&issue).filter(|id| cut_off.contains(id))) {
            (NODE_DOWN, Some(id)) => node_cut_off(id, issue.since),
            // This is the same fault, seen from the node that is cut off.
            (PEERS_UNREACHABLE, Some(_)) => continue,
            _ => issue,
        };
        let subject = if issue.about.is_empty() { &issue.what } else { &issue.about };
        match merged.entry((issue.kind.clone(), subject.clone())) {
            Entry::Vacant(free) => drop(free.insert(issue)),
            // The report of a node that observed the cause replaces a secondhand report.
            Entry::Occupied(mut known) if known.get().is_hearsay && !issue.is_hearsay => {
                let since = known.get().since.clone().min(issue.since.clone());
                known.insert(Issue { since, ..issue });
            }
            Entry::Occupied(_) => {}
        }
    }
    let mut merged: Vec<Issue> = merged.into_values().collect();
    sort(&mut merged);
    merged
}

fn node_cut_off(id: u64, since: String) -> Issue {
    Issue {
        kind: "node_cut_off".to_owned(),
        severity: "warning".to_owned(),
        since,
        what: format!("Node {id} is running, but the rest of the cluster cannot reach it"),
        hits: format!("Requests sent to node {id} may fail. The other nodes still have a majority"),
        next: format!(
            "Check the firewall rules, `peer.listen`, `peer.via` and the certificates between node {id} and the other \
             nodes. The node will rejoin automatically"
        ),
        about: id.to_string(),
        is_hearsay: false,
    }
}
