//! `/api/v1/admin/doctor/production`: collects the facts for the production checklist from all nodes.

use super::PEER_TIMEOUT;
use crate::alerts;
use crate::doctor::production::backup_source::FINGERPRINT_TIME_MAX;
use crate::doctor::production::checks::{self, ClusterFacts};
use crate::doctor::production::node_facts::{NodeFacts, StartupSettings};
use crate::input::handler::{Input, Outcome, Reply};
use crate::peers::{self, CaptureCountsCall, ProductionFactsCall};
use crate::routes::shared::unpriced;
use crate::state::Admin;
use admin_api::diagnostics::production::ProductionReport;
use axum::extract::State;
use raft::Leader;

impl Admin {
    /// Records the settings that this node reports for the production checklist. Only the first call has an effect.
    pub fn set_startup_settings(&self, settings: StartupSettings) {
        self.settings.startup.get_or_init(|| settings);
    }
}

pub(crate) async fn check(State(admin): State<Admin>, _: Input) -> Outcome<ProductionReport> {
    let leader = admin.capacity.leader();
    let (local, others, alert_destinations, unpriced_pattern_matches, backups) = tokio::join!(
        admin.settings.production_facts(),
        other_nodes_facts(leader),
        alerts::findings::issue_destinations(&admin),
        unpriced::unpriced_pattern_matches(&admin),
        admin.backups.status(),
    );
    let group = leader.group();
    let facts = ClusterFacts {
        nodes: others.into_iter().chain([(group.identity().node_id, local)]).collect(),
        voters: group.members().iter().filter(|member| member.role == raft::group::Role::Voter).count(),
        alert_destinations: alert_destinations.ok(),
        unpriced_pattern_matches: unpriced_pattern_matches.ok(),
        backups,
    };
    Ok(Reply::ok(&ProductionReport { checks: checks::evaluate(&facts) }))
}

/// Returns the facts of every other node, or `None` for a node that does not report them.
async fn other_nodes_facts(leader: &Leader) -> Vec<(u64, Option<NodeFacts>)> {
    // Collecting the facts needs a long timeout. To avoid waiting that long for an unresponsive node, first send each
    // node a cheap request. Its result is not used.
    let probes = peers::query_all(leader, CaptureCountsCall, PEER_TIMEOUT).await;
    let (responsive, unresponsive): (Vec<_>, Vec<_>) = probes.into_iter().partition(|(_, counts)| counts.is_some());
    let ids = responsive.into_iter().map(|(id, _)| id).collect();
    let responses = peers::query_nodes(leader, ids, ProductionFactsCall, PEER_TIMEOUT + FINGERPRINT_TIME_MAX).await;
    let reported = responses.into_iter().map(|(id, facts)| (id, facts.flatten()));
    reported.chain(unresponsive.into_iter().map(|(id, _)| (id, None))).collect()
}
