//! What an operator should see to before it stops a node: certificates that end, and clocks that are wrong.

use operator::ClusterNode;
use std::time::Duration;

/// A clock that is further off makes its node unhealthy: receivers of signed messages, `quotas.alert_url` among them, commonly
/// refuse what is five minutes old.
const FAR_OFF_MS: u64 = 300_000;

/// Whether a node's clock is so far off that others notice.
pub(super) fn is_far_off(node: &ClusterNode) -> bool {
    node.clock_ahead_ms.is_some_and(|ahead| ahead.unsigned_abs() > FAR_OFF_MS)
}

/// One line for each thing; empty when all is well.
pub(in super::super) fn notes(nodes: &[ClusterNode]) -> String {
    nodes.iter().flat_map(of_node).collect::<Vec<_>>().join("\n")
}

fn of_node(node: &ClusterNode) -> Vec<String> {
    let warns = |kind: &str| node.warnings.iter().any(|warning| warning == kind);
    let ends = node.certificate_ends.as_deref().unwrap_or_default();
    let day = ends.split('T').next().unwrap_or_default();
    let mut notes = Vec::new();
    if let Some(why) = &node.refused {
        notes.push(format!("node {}: {why}", node.id));
    }
    if warns("certificate_expired") {
        notes.push(format!("node {}: its certificate or its authority's ended on {day}: renew it", node.id));
    }
    if warns("certificate_expires_soon") {
        notes.push(format!("node {}: its certificate or its authority's ends on {day}: renew it", node.id));
    }
    if let Some(ahead) = node.clock_ahead_ms {
        let (by, side) = (duration(ahead.unsigned_abs()), if ahead > 0 { "ahead" } else { "behind" });
        if warns("clock_off") {
            notes.push(format!("node {}: its clock is {by} {side}: set it", node.id));
        }
        if warns("clocks_differ") {
            let unknown = "of that of the node that answers, and no majority says which is right";
            notes.push(format!("node {}: its clock is {by} {side} {unknown}", node.id));
        }
    }
    notes
}

/// To the second, and from an hour on to the minute.
fn duration(ms: u64) -> humantime::FormattedDuration {
    let unit_ms = if ms < 3_600_000 { 1_000 } else { 60_000 };
    humantime::format_duration(Duration::from_millis((ms + unit_ms / 2) / unit_ms * unit_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_ends_or_is_off_has_a_line_of_its_own() {
        let well = ClusterNode { id: 1, alive: true, clock_ahead_ms: Some(3), ..ClusterNode::default() };
        let worse = ClusterNode {
            id: 2,
            certificate_ends: Some("2027-01-04T10:00:00Z".into()),
            clock_ahead_ms: Some(-172_800_500),
            warnings: vec!["certificate_expires_soon".into(), "clock_off".into()],
            ..ClusterNode::default()
        };
        assert_eq!(notes(std::slice::from_ref(&well)), "");
        assert_eq!(
            notes(&[well.clone(), worse.clone()]),
            "node 2: its certificate or its authority's ends on 2027-01-04: renew it\n\
             node 2: its clock is 2days behind: set it"
        );
        assert!(is_far_off(&worse) && !is_far_off(&well));
    }
}
