//! `/api/v1/admin/doctor`, `/refusals` and `/activity`: active problems, the users they affect, and the commands to run
//! next.

pub(crate) mod production;

use crate::cluster::activity;
use crate::doctor::findings::{merge, new_finding};
use crate::doctor::monitor::local_findings;
use crate::doctor::rejections::{self, RejectionFilter};
use crate::doctor::{cluster_findings, issues, job_findings};
use crate::input::handler::{Input, Outcome, Reply};
use crate::peers::{self, FindingsCall};
use crate::routes::access::access_findings;
use crate::routes::shared::unpriced;
use crate::state::Admin;
use admin_api::diagnostics::activity::{Activity, ActivityQuery};
use admin_api::diagnostics::doctor::DoctorReport;
use admin_api::diagnostics::rejections::{ListRejectionsQuery, RejectionList};
use axum::extract::State;
use engine::observability::active_findings::Finding;
use std::time::Duration;
use store::format::rfc3339;
use store::identity::KeyRef;

/// The maximum time that `gateway doctor` waits for the other nodes to report their findings. It allows for 13 round
/// trips at the highest supported round-trip time (150 ms), including up to four to open a connection.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const DEFAULT_REJECTIONS: u64 = 50;

/// Returns the `gateway doctor` report for the whole cluster. Every node is queried, because some problems, such as
/// provider errors and full queues, are visible only on the node where they occur.
pub(crate) async fn findings(State(admin): State<Admin>, _: Input) -> Outcome<DoctorReport> {
    let local = local_findings(&admin.app).await;
    let leader = admin.capacity.leader();
    let (mcp, alerts, access, prices, others, cluster) = tokio::join!(
        crate::routes::mcp::findings::findings(&admin),
        crate::alerts::findings::findings(&admin),
        access_findings::findings(&admin),
        unpriced::findings(&admin),
        peers::query_all(leader, FindingsCall, PEER_TIMEOUT),
        cluster_findings::collect(leader)
    );
    let mut found = merge(local, others.into_iter().filter_map(|(_, found)| found).flatten().collect());
    found.extend(cluster);
    for (subject, result) in [("API keys", access), ("prices", prices), ("alerts", alerts), ("MCP servers", mcp)] {
        match result {
            Ok(findings) => found.extend(findings),
            // An outage has its own finding, and so has a node that waits to migrate the database.
            Err(_) if admin.identity.database_is_down() || admin.capacity.is_below_serving_level() => {}
            Err(error) => {
                tracing::warn!(subject, %error, "a check of `gateway doctor` failed");
                found.push(failed_check(subject));
            }
        }
    }
    let mut findings: Vec<_> = found.into_iter().map(issues::from_finding).collect();
    admin_shared::issues::sort(&mut findings);
    Ok(Reply::ok(&DoctorReport {
        node_id: leader.group().identity().node_id,
        findings,
        jobs: job_findings::list(&admin.app),
    }))
}

/// Returns the finding for a check whose database query failed.
fn failed_check(subject: &str) -> Finding {
    let texts = [
        format!("The check of {subject} failed, because a database query returned an error"),
        format!("This report might omit issues with {subject}"),
        "Run `gateway doctor` again. If the check still fails, see the node's log for the error".to_owned(),
    ];
    let (_, finding) = new_finding("check_failed", subject, false, texts);
    Finding { since: rfc3339(base::clock::wall_us()), ..finding }
}

pub(crate) async fn list_rejections(
    State(admin): State<Admin>,
    input: Input<ListRejectionsQuery>,
) -> Outcome<RejectionList> {
    let ListRejectionsQuery { id, key, reason, limit, all_nodes } = input.query()?;
    // Ignore lookup errors, so that a key can still be matched by name while the database is down.
    let key_id = match &key {
        Some(key) => admin.identity.key(&KeyRef::parse(key)?).await.ok().map(|key| key.caller.key_id()),
        None => None,
    };
    let count_max = usize::try_from(limit.unwrap_or(DEFAULT_REJECTIONS)).unwrap_or(usize::MAX);
    let filter = RejectionFilter { id, key, key_id, reason, most: count_max };
    Ok(Reply::ok(&rejections::collect(&admin.app, admin.capacity.leader(), &filter, all_nodes).await))
}

/// Returns the API keys with the most running, queued and rejected requests.
pub(crate) async fn activity(State(admin): State<Admin>, input: Input<ActivityQuery>) -> Outcome<Activity> {
    let ActivityQuery { all_nodes } = input.query()?;
    Ok(Reply::ok(&match all_nodes {
        true => activity::collect_cluster(&admin.app, admin.capacity.leader()).await,
        false => activity::collect_local(&admin.app).await,
    }))
}
