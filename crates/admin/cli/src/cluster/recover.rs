//! `gateway cluster recover`: rebuilds a cluster that has permanently lost its quorum from one surviving node's data.

use super::backup::{NewClusterSummary, hex};
use crate::Context;
use crate::failure::{Failure, ensure_period};
use crate::output::table;
use config_loader::FileArgs;
use raft::group::StartError;
use raft::recovery::{self, DiskContents, NodeLocation};
use serde::Serialize;
use std::time::Duration;
use tokio::net::TcpStream;

/// The time that a member of the old cluster has to accept a connection before it is treated as dead. Mistaking a slow
/// member for a dead one is dangerous, so the timeout allows for a DNS lookup and lost packets.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The recovery plan that `gateway cluster recover` shows: the state on the surviving node's disk, and which other
/// members are still reachable.
#[derive(Debug, Serialize)]
struct RecoveryPlan {
    node_id: u64,
    data_dir: String,
    cluster_id: String,
    term: u64,
    index: u64,
    digest: String,
    members: Vec<Member>,
    voters: usize,
    voters_answering: usize,
}

#[derive(Debug, Serialize)]
struct Member {
    id: u64,
    addr: String,
    role: &'static str,
    answers: bool,
}

/// Loads the node's configuration file and returns where the node stores its Raft data.
pub(super) fn data_location(node: &FileArgs) -> Result<NodeLocation, Failure> {
    let loaded = node.load().map_err(|problems| Failure::Usage(problems.join("; ")))?;
    Ok(NodeLocation::from_config(&loaded.config.raft))
}

/// Fails if a member of the old cluster still responds, because two clusters would then run at the same time.
pub(super) async fn ensure_old_members_down(members: Vec<(u64, String)>) -> Result<(), Failure> {
    for (id, addr) in members {
        if is_reachable(&addr).await {
            return Err(Failure::Conflict(format!(
                "Node {id} of the old cluster is still running at {addr}. If both clusters run, each counts usage \
                 separately, so clients can use twice their limits. Permanently \
                 stop the node first, or pass `--beside` to continue anyway."
            )));
        }
    }
    Ok(())
}

async fn is_reachable(addr: &str) -> bool {
    matches!(tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(addr)).await, Ok(Ok(_)))
}

pub(super) async fn recover(
    context: &Context,
    node: &FileArgs,
    apply: bool,
    allow_running_nodes: bool,
) -> Result<(), Failure> {
    let location = data_location(node)?;
    let disk = recovery::examine(&location.data_dir).await.map_err(to_failure)?;
    let others = disk.members.iter().filter(|(id, ..)| *id != disk.node);
    let others: Vec<_> = others.map(|(id, addr, _)| (*id, addr.clone())).collect();
    let plan = RecoveryPlan::build(&location, disk).await;
    if !apply {
        return context.output.show(&plan, RecoveryPlan::text);
    }
    if !allow_running_nodes {
        ensure_old_members_down(others).await?;
    }
    let name = format!("node {}", plan.node_id);
    context.confirm(
        &format!("This replaces cluster {} and discards any changes that only the lost nodes had", plan.cluster_id),
        &name,
    )?;
    let new_cluster = recovery::recover(&location).await.map_err(to_failure)?;
    context.output.show(&NewClusterSummary::from(new_cluster), NewClusterSummary::text)
}

#[expect(clippy::needless_pass_by_value, reason = "passed to map_err")]
fn to_failure(error: StartError) -> Failure {
    Failure::rejected(ensure_period(&format!("Could not recover the cluster: {error}")))
}

impl RecoveryPlan {
    async fn build(location: &NodeLocation, disk: DiskContents) -> Self {
        let mut members = Vec::new();
        for (id, addr, votes) in disk.members {
            let responds = id != disk.node && is_reachable(&addr).await;
            members.push(Member { id, addr, role: if votes { "voter" } else { "learner" }, answers: responds });
        }
        let voters = || members.iter().filter(|member| member.role == "voter");
        Self {
            node_id: disk.node,
            data_dir: location.data_dir.display().to_string(),
            cluster_id: hex(&disk.cluster_id),
            term: disk.last.0,
            index: disk.last.1,
            digest: format!("{:032x}", disk.digest),
            voters: voters().count(),
            voters_answering: voters().filter(|member| member.answers).count(),
            members,
        }
    }

    fn text(&self) -> String {
        let rows = self.members.iter().map(|member| {
            let reachability = match (member.id == self.node_id, member.answers) {
                (true, _) => "this node",
                (false, true) => "yes",
                (false, false) => "no",
            };
            [member.id.to_string(), member.addr.clone(), member.role.to_owned(), reachability.to_owned()]
        });
        let members = table(&["NODE", "ADDRESS", "ROLE", "REACHABLE"], rows);
        let quorum = self.voters / 2 + 1;
        let advice = if self.voters_answering + 1 >= quorum {
            "Starting this node would restore the majority without data loss, so start it instead of recovering."
        } else {
            "Recover from the surviving node with the highest term. If several have it, choose the highest index.\n\
             With `--apply`, this node becomes the only member of a new cluster and keeps everything in its log.\n\
             Changes that only the lost nodes received are lost, and the old nodes can never rejoin."
        };
        format!(
            "Node {} of cluster {}, data directory {}\nLast log entry: term {}, index {}, digest {}\n\n{members}\n\n\
             A majority requires {quorum} of {} voters. {advice}",
            self.node_id, self.cluster_id, self.data_dir, self.term, self.index, self.digest, self.voters
        )
    }
}
