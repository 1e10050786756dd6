//! Findings about the nodes of the cluster: reachability, certificates and clocks.
//!
//! A node that gets no response cannot tell a dead peer from a broken link. So a node is reported as down only if the observer reaches a
//! majority of the voters and none of the nodes that it reaches can reach that node. Two majorities overlap, so a node that is connected to
//! a majority is never reported as down.

use crate::cluster::status::query_status;
use crate::doctor::findings::{KeyedFinding, new_finding};
use crate::peers::{self, ReachableNodesCall};
use admin_api::cluster::members::{ClusterNode, ClusterStatus};
use admin_shared::issues::{NODE_DOWN, PEERS_UNREACHABLE};
use engine::observability::active_findings::Finding;
use raft::Leader;
use raft::group::membership_check::ContactStatus;
use std::collections::BTreeSet;
use std::time::Duration;
use store::format::rfc3339;

/// The maximum time that another node can take to report which members it can reach. The measured network round-trip
/// time to that node is added.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

const RENEWAL_ADVICE: &str = "Renew the certificates with `certificates.sh renew`. Until then, the nodes will reject \
    connections from each other";

/// Queries the status of all cluster members, and returns `doctor` findings about them, e.g. about nodes that are down
/// or unreachable.
pub(crate) async fn collect(leader: &Leader) -> Vec<Finding> {
    // The cluster rejects every call of a removed node, which reports its own state as `not_ready`.
    if leader.group().contact_status() == ContactStatus::Removed {
        return Vec::new();
    }
    let status = query_status(leader, false).await;
    let mut reached_by_peers = BTreeSet::new();
    if status.reaches_majority() && status.nodes.iter().any(|node| !node.alive) {
        let witnesses = status.nodes.iter().filter(|node| node.alive && node.id != status.node_id);
        let witnesses = witnesses.map(|node| node.id).collect();
        let reports = peers::query_nodes(leader, witnesses, ReachableNodesCall, PEER_TIMEOUT).await;
        reached_by_peers.extend(reports.into_iter().filter_map(|(_, reached)| reached).flatten());
    }
    let now = rfc3339(base::clock::wall_us());
    let all = findings_from_status(&status, &reached_by_peers).into_iter();
    all.map(|(_, finding)| Finding { since: now.clone(), ..finding }).collect()
}

/// Returns the members that respond to this node, including the node itself.
pub(crate) async fn reachable_nodes(leader: &Leader) -> Vec<u64> {
    let members = leader.group().query_members().await.into_iter();
    members.filter(|(_, status)| status.is_some()).map(|(member, _)| member.id).collect()
}

fn findings_from_status(status: &ClusterStatus, reached_by_peers: &BTreeSet<u64>) -> Vec<KeyedFinding> {
    let has_majority = status.reaches_majority();
    let is_down = |node: &ClusterNode| has_majority && !node.alive && !reached_by_peers.contains(&node.id);
    let has_expired_certificate =
        status.nodes.iter().flat_map(|node| &node.warnings).any(|warning| warning == "certificate_expired");
    let mut all = Vec::new();
    if !status.change_waits_for.is_empty() {
        let summary =
            format!("A cluster membership change is waiting for {}", format_node_ids(&status.change_waits_for));
        let impact = "No other membership changes can be made until this one completes".to_owned();
        let next = "Start the missing node or restore its network connection. The change will then complete \
            automatically"
            .to_owned();
        all.push(new_finding("change_waits", "", false, [summary, impact, next]));
    }
    for node in &status.nodes {
        all.extend(rejected_connection(status.node_id, node, is_down(node)));
        if is_down(node) {
            all.push(node_down(node, has_expired_certificate));
        }
        if node.damaged {
            let summary = format!("The cluster state stored on node {} is corrupted", node.id);
            let next = format!("Remove the node with `gateway cluster remove {}`, then add a replacement", node.id);
            all.push(new_finding(
                "node_damaged",
                &node.id.to_string(),
                true,
                [summary, "Requests sent to this node may fail".to_owned(), next],
            ));
        }
        all.extend(node.warnings.iter().filter_map(|warning| node_warning(node.id, warning)));
    }
    let missed: Vec<u64> =
        status.nodes.iter().filter(|node| !node.alive && !is_down(node)).map(|node| node.id).collect();
    if !missed.is_empty() {
        all.push(peers_unreachable(status.node_id, &missed, has_majority, has_expired_certificate));
    }
    all
}

fn node_down(node: &ClusterNode, has_expired_certificate: bool) -> KeyedFinding {
    let ClusterNode { id, addr, .. } = node;
    let summary = format!("Node {id} at {addr} does not respond to the rest of the cluster");
    let impact = "Requests sent to this node fail. Losing another node may stop the cluster".to_owned();
    let next = if has_expired_certificate {
        RENEWAL_ADVICE.to_owned()
    } else {
        format!(
            "If its process is stopped, start it. If it is running, restore its network connection to the other \
             nodes. Only if its machine is permanently lost, run `gateway cluster fence {id}` and then `gateway \
             cluster remove {id}`"
        )
    };
    new_finding(NODE_DOWN, &id.to_string(), false, [summary, impact, next])
}

/// Builds the `doctor` finding that node `observer` cannot reach the nodes in `missed`. Those nodes are not reported as
/// down, because either other nodes can reach them or `observer` itself may be cut off from the majority.
fn peers_unreachable(observer: u64, missed: &[u64], has_majority: bool, has_expired_certificate: bool) -> KeyedFinding {
    let missed = format_node_ids(missed);
    let [summary, impact, next] = if has_majority {
        [
            format!("node {observer} cannot reach {missed}, which other nodes can reach"),
            format!("Requests sent to node {observer} may fail whenever it cannot reach the leader"),
            format!("check the firewall rules and `peer.via` between node {observer} and {missed}"),
        ]
    } else {
        [
            format!("Node {observer} is cut off, or a majority of the cluster is down: it cannot reach {missed}"),
            format!("Requests sent to node {observer} may fail. Other nodes may be serving normally"),
            format!(
                "Run `gateway doctor` with every node in `--endpoint`. Start any node that is stopped. If all nodes \
                 are running, restore the network connection of node {observer}. Do not remove a node because of \
                 this issue"
            ),
        ]
    };
    let next = if has_expired_certificate { RENEWAL_ADVICE.to_owned() } else { next };
    new_finding(PEERS_UNREACHABLE, &observer.to_string(), false, [summary, impact, next])
}

/// Returns a `doctor` finding if `observer` cannot connect to `node` because of a certificate or version mismatch, and
/// `None` otherwise. The finding names `node` as the cause only if no node can reach it (`is_down`), because otherwise
/// either side may be at fault.
fn rejected_connection(observer: u64, node: &ClusterNode, is_down: bool) -> Option<KeyedFinding> {
    let reason = node.refused.as_ref()?;
    let id = node.id;
    Some(if is_down {
        let summary = format!("The cluster rejects connections with node {id}: {reason}");
        let next = "Fix the node's certificate or upgrade its version. `gateway cluster status` shows both".to_owned();
        new_finding(
            "node_refused",
            &id.to_string(),
            true,
            [summary, "Requests sent to this node may fail".to_owned(), next],
        )
    } else {
        let summary = format!("node {observer} cannot connect to node {id}: {reason}");
        let impact = format!("Requests sent to node {observer} may fail");
        let next =
            format!("Check the certificate, `peer.ca` and the version on node {observer}, and then on node {id}");
        new_finding("node_refused", &format!("{observer} to {id}"), true, [summary, impact, next])
    })
}

fn node_warning(id: u64, warning: &str) -> Option<KeyedFinding> {
    const CONNECTION_IMPACT: &str = "Nodes cannot connect to each other with an expired certificate";
    let [summary, impact, next] = match warning {
        "clock_off" | "clocks_differ" => [
            "has a clock that differs from the clocks of the other nodes",
            "API keys may expire and quotas may reset at the wrong time",
            "Synchronize the node's clock, e.g. with `chronyc makestep`",
        ],
        "certificate_expired" => [
            "has an expired certificate or CA certificate",
            CONNECTION_IMPACT,
            "Renew the certificates with `certificates.sh renew`",
        ],
        "certificate_expires_soon" => [
            "has a certificate or CA certificate that expires soon",
            CONNECTION_IMPACT,
            "Renew the certificates with `certificates.sh renew`",
        ],
        _ => return None,
    };
    let texts = [format!("Node {id} {summary}"), impact.to_owned(), next.to_owned()];
    Some(new_finding(warning, &id.to_string(), warning == "certificate_expired", texts))
}

fn format_node_ids(ids: &[u64]) -> String {
    let noun = if ids.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::issues::from_finding;
    use admin_api::diagnostics::doctor::Issue;
    use admin_shared::issues::merge_issues;

    /// Returns five voters as seen by `observer`, which reaches the nodes in `alive`.
    fn status(observer: u64, alive: &[u64]) -> ClusterStatus {
        let node = |id| ClusterNode { id, role: "voter".into(), alive: alive.contains(&id), ..ClusterNode::default() };
        ClusterStatus { node_id: observer, nodes: (1..=5).map(node).collect(), ..ClusterStatus::default() }
    }

    fn findings(status: &ClusterStatus, reached_by_peers: &[u64]) -> Vec<Issue> {
        let all = findings_from_status(status, &reached_by_peers.iter().copied().collect());
        all.into_iter().map(|(_, finding)| from_finding(finding)).collect()
    }

    fn subjects(findings: &[Issue]) -> Vec<(&str, &str)> {
        findings.iter().map(|finding| (finding.kind.as_str(), finding.about.as_str())).collect()
    }

    fn advises_removal(findings: &[Issue], id: u64) -> bool {
        findings.iter().any(|finding| finding.next.contains(&format!("cluster remove {id}")))
    }

    #[test]
    fn the_majority_names_the_missing_node_and_the_minority_names_itself() {
        let majority = findings(&status(1, &[1, 2, 3, 4]), &[1, 2, 3, 4]);
        assert_eq!(subjects(&majority), [("node_down", "5")]);
        assert!(advises_removal(&majority, 5));

        let minority = findings(&status(5, &[5]), &[]);
        assert_eq!(subjects(&minority), [("peers_unreachable", "5")]);
        assert!(minority[0].what.ends_with("it cannot reach nodes 1, 2, 3, 4"), "{minority:?}");

        let both: Vec<Issue> = majority.iter().chain(&majority).chain(&minority).cloned().collect();
        assert_eq!(subjects(&merge_issues(both, &BTreeSet::from([1, 2, 5]))), [("node_cut_off", "5")]);
        assert_eq!(subjects(&merge_issues(majority, &BTreeSet::from([1]))), [("node_down", "5")]);
    }

    #[test]
    fn no_set_of_broken_links_leads_to_removing_a_node_that_is_connected_to_the_majority() {
        let pairs: Vec<[u64; 2]> = (1..=5).flat_map(|a| (a + 1..=5).map(move |b| [a, b])).collect();
        for links in 0..1_u32 << pairs.len() {
            let is_linked = |a: u64, b: u64| {
                let index = pairs.iter().position(|pair| *pair == [a.min(b), a.max(b)]);
                index.is_none_or(|index| links & (1 << index) != 0)
            };
            let reached = |from: u64| (1..=5).filter(|&to| is_linked(from, to)).collect::<Vec<u64>>();
            let mut reports = Vec::new();
            for observer in 1..=5 {
                let direct = reached(observer);
                let indirect: Vec<u64> = direct.iter().flat_map(|&peer| reached(peer)).collect();
                let report = findings(&status(observer, &direct), &indirect);
                assert_eq!(report.is_empty(), direct.len() == 5, "links {links:b}, node {observer}");
                // Nodes that all reach each other and form a majority can elect a leader and serve.
                let serves = |id: u64| {
                    let peers: Vec<u64> = reached(id).into_iter().filter(|&peer| peer != id).collect();
                    peers.iter().any(|&a| peers.iter().any(|&b| a != b && is_linked(a, b)))
                };
                for id in (1..=5).filter(|&id| serves(id)) {
                    assert!(!advises_removal(&report, id), "links {links:b}: node {observer} blames node {id}");
                }
                reports.extend(report);
            }
            let merged = merge_issues(reports, &(1..=5).collect());
            assert!((1..=5).all(|id| !advises_removal(&merged, id)), "links {links:b}: {merged:?}");
        }
    }

    #[test]
    fn a_broken_link_is_not_a_node_that_is_down() {
        let all = findings(&status(1, &[1, 2, 3]), &[1, 2, 3, 4]);
        assert_eq!(subjects(&all), [("node_down", "5"), ("peers_unreachable", "1")]);
        assert_eq!(all[1].what, "Node 1 cannot reach node 4, which other nodes can reach");
    }

    #[test]
    fn learners_do_not_count_toward_the_majority() {
        let mut status = status(4, &[3, 4, 5]);
        status.nodes[3..].iter_mut().for_each(|node| node.role = "learner".into());
        assert_eq!(subjects(&findings(&status, &[3, 4, 5])), [("peers_unreachable", "4")]);
    }

    #[test]
    fn only_the_majority_blames_a_rejected_connection_on_the_other_node() {
        let reason = "the peer speaks version 1, this node speaks version 2";
        let rejected = |mut status: ClusterStatus| {
            status.nodes[1].refused = Some(reason.to_owned());
            let first = findings(&status, &[]).remove(0);
            assert_eq!((first.kind.as_str(), first.severity.as_str()), ("node_refused", "critical"));
            first.what
        };
        assert_eq!(
            rejected(status(1, &[1, 3, 4, 5])),
            format!("The cluster rejects connections with node 2: {reason}")
        );
        assert_eq!(rejected(status(1, &[1])), format!("Node 1 cannot connect to node 2: {reason}"));
    }

    #[test]
    fn a_waiting_change_of_voters_names_the_missing_node() {
        let all = findings(&ClusterStatus { change_waits_for: vec![3], ..ClusterStatus::default() }, &[]);
        let [waits] = &all[..] else { panic!("{all:?}") };
        assert_eq!(
            (waits.kind.as_str(), waits.what.as_str()),
            ("change_waits", "A cluster membership change is waiting for node 3")
        );
    }

    #[test]
    fn a_fault_is_listed_once_with_its_cause_although_each_node_words_it_differently() {
        let report = |summary: &str, is_hearsay| Issue {
            kind: "provider_down".into(),
            about: "5".into(),
            what: summary.into(),
            is_hearsay,
            ..Issue::default()
        };
        let all = merge_issues(vec![report("no cause", true), report("status 500", false)], &BTreeSet::from([5]));
        assert_eq!(all, [report("status 500", false)]);
    }
}
