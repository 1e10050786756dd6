//! `gateway cluster`: inspects and manages the cluster.

mod backup;
mod backup_file;
mod backup_status;
mod drain;
mod recover;
mod restore;
mod trial_restore;
mod upgrade;
mod verify;
mod warnings;

use super::Context;
use super::failure::Failure;
use super::output::{number, sanitize, table};
use admin_api::cluster::members::{self, AddClusterMemberRequest, ClusterNode, ClusterStatus, TransferLeaderRequest};
use admin_api::{Request, Response};
use clap::Subcommand;
use config_loader::FileArgs;
use std::path::PathBuf;
use std::time::Duration;
pub(super) use warnings::format_warnings;

const BACKUP_EXAMPLES: &str = "Examples:
  gateway cluster backup gateway.backup
  gateway cluster backup gateway.backup --passphrase-file passphrase.txt";

const RESTORE_EXAMPLES: &str = "Examples:
  gateway cluster restore gateway.backup --try
  gateway cluster restore gateway.backup --try --passphrase-file seal-key
  gateway cluster restore gateway.backup --config gateway.toml";

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Show the cluster's nodes and its current leader. Exits with code 5 if there is no leader, or code 3 if a node is
    /// unhealthy.
    Status,
    /// List the cluster's members.
    Members,
    /// Add a node to the cluster as a non-voting member. First start the new node with `cluster.join = true` in its
    /// configuration file. Afterward, run `gateway cluster promote` to let the node vote in leader elections.
    #[command(after_help = "Examples:\n  gateway cluster add 4 10.0.0.4:7081")]
    Add {
        /// ID of the new node. Choose an ID that has never been used in this cluster.
        id: u64,
        /// Address that other nodes use to connect to the new node, as HOST:PORT.
        addr: String,
    },
    /// Promote a non-voting member to a voting member, which takes part in electing the cluster leader.
    Promote {
        /// Node ID.
        id: u64,
    },
    /// Remove a node from the cluster, whether it is running or not. Its ID cannot be reused.
    Remove {
        /// Node ID.
        id: u64,
    },
    /// Make another node the cluster leader.
    TransferLeader {
        /// ID of the new leader. Defaults to any other voting member.
        id: Option<u64>,
    },
    /// Drain a node so that you can safely stop or remove it.
    ///
    /// The node reports that it is not ready, so that your load balancer stops sending it traffic. It also releases its
    /// share of the rate limits and budgets to the other nodes. The command waits until draining is complete. A drained
    /// node still serves any requests that it receives.
    #[command(after_help = "Examples:\n  gateway cluster drain 2\n  gateway cluster drain 2 --undo")]
    Drain {
        /// Node ID.
        id: u64,
        /// Return a drained node to normal service.
        #[arg(long)]
        undo: bool,
        /// Maximum time to wait for the node's in-flight requests to finish. Use 0s to return immediately.
        #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = crate::duration::parse)]
        wait: Duration,
    },
    /// Immediately release a failed node's share of the rate limits and concurrency limits, so that other nodes can use
    /// that capacity. The command fails if the node is still responding.
    Fence {
        /// Node ID.
        id: u64,
    },
    /// Verify that all nodes have the same copy of the cluster state. Exits with code 3 if a node's copy differs or a
    /// node does not respond.
    Verify,
    /// Check the status of a rolling upgrade, or finalize the upgrade.
    Upgrade {
        #[command(subcommand)]
        run: upgrade::UpgradeCommand,
    },
    /// Back up a running cluster to a file.
    ///
    /// The backup contains the cluster state, users, teams, API keys, prices and settings. With SQLite, it also contains
    /// usage records and the audit log. It is encrypted, and the command shows which secret a restore needs.
    #[command(after_help = BACKUP_EXAMPLES)]
    Backup {
        /// Path of the backup file to create. The file must not already exist.
        file: PathBuf,
        /// File with a passphrase that encrypts the backup instead of the gateway's own secret.
        #[arg(long, value_name = "PATH")]
        passphrase_file: Option<PathBuf>,
    },
    /// Show the status of scheduled backups, and list them. Exits with code 3 if backups are not scheduled, are failing
    /// or are overdue.
    BackupStatus,
    /// Restore a backup into an empty data directory on this machine. The restored node becomes the first node of a new
    /// cluster.
    #[command(after_help = RESTORE_EXAMPLES)]
    Restore(restore::RestoreArgs),
    /// Rebuild a cluster from a surviving node after a majority of the nodes is permanently lost.
    ///
    /// Stop the surviving node, then run this command on the same machine. Unless you pass `--apply`, the command only
    /// shows the recovery plan.
    Recover {
        #[command(flatten)]
        node: FileArgs,
        /// Perform the recovery instead of only showing the plan.
        #[arg(long)]
        apply: bool,
        /// Recover even if other nodes of the old cluster are still running. The two clusters will enforce limits
        /// independently, so their combined usage can be up to double your limits.
        #[arg(long)]
        beside: bool,
    },
}

impl ClusterCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            ClusterCommand::Status => {
                let status = status(context).await?;
                context.output.show(&status, |status| render_status(status))?;
                check_health(&status)
            }
            ClusterCommand::Members => context.output.show(&status(context).await?.nodes, |nodes| members_table(nodes)),
            ClusterCommand::Add { id, addr } => {
                let member = AddClusterMemberRequest { id: Some(id), addr: Some(addr) };
                apply_change(context, members::ADD.with_body(&member)).await
            }
            ClusterCommand::Promote { id } => apply_change(context, members::PROMOTE.request().at(id)).await,
            ClusterCommand::Remove { id } => {
                context.confirm(&format!("This permanently removes node {id} from the cluster"), &id.to_string())?;
                apply_change(context, members::REMOVE.request().at(id)).await
            }
            ClusterCommand::TransferLeader { id } => {
                apply_change(context, members::TRANSFER_LEADER.with_body(&TransferLeaderRequest { id })).await
            }
            ClusterCommand::Drain { id, undo, wait } => drain::drain(context, id, undo, wait).await,
            ClusterCommand::Fence { id } => drain::fence(context, id).await,
            ClusterCommand::Verify => verify::verify(context).await,
            ClusterCommand::Upgrade { run } => run.run(context).await,
            ClusterCommand::Backup { file, passphrase_file } => {
                backup::backup(context, &file, passphrase_file.as_deref()).await
            }
            ClusterCommand::BackupStatus => backup_status::run(context).await,
            ClusterCommand::Restore(args) => restore::run(context, args).await,
            ClusterCommand::Recover { node, apply, beside } => recover::recover(context, &node, apply, beside).await,
        }
    }
}

/// Fetches the cluster status. Prefers an endpoint whose node has a leader and can reach a majority of the cluster, and
/// otherwise uses the first endpoint that responds.
pub(super) async fn status(context: &Context) -> Result<Response<ClusterStatus>, Failure> {
    let mut first = None;
    for client in context.client.per_endpoint() {
        let status = client.call(members::STATUS.request()).await;
        if status.as_ref().is_ok_and(|status| has_majority(status)) {
            return status;
        }
        if first.as_ref().is_none_or(Result::is_err) {
            first = Some(status);
        }
    }
    // There is always an endpoint. The repeated request produces the error message if none responds.
    match first {
        Some(Ok(status)) => Ok(status),
        _ => context.client.call(members::STATUS.request()).await,
    }
}

fn has_majority(status: &ClusterStatus) -> bool {
    status.leader_id.is_some() && status.reaches_majority()
}

/// Returns a node's state for the status table: `up`, `down` or `unreachable`.
///
/// An unresponsive node is normally `down`. It is `unreachable` if the node that reported the status cannot reach a
/// majority, because the reporting node may then be the one that is cut off.
pub(super) fn node_state(status: &ClusterStatus, node: &ClusterNode) -> &'static str {
    match node.alive {
        true => "up",
        false if status.reaches_majority() => "down",
        false => "unreachable",
    }
}

async fn apply_change(context: &Context, request: Request<ClusterStatus>) -> Result<(), Failure> {
    let status = context.client.call(request).await?;
    context.output.show(&status, |status| render_status(status))
}

/// Returns an error if the cluster has no majority or no leader, or if a node is unresponsive or has a large clock
/// skew. The majority is checked first, because a node keeps reporting itself as the leader for a few seconds after
/// losing the majority.
pub(super) fn check_health(status: &ClusterStatus) -> Result<(), Failure> {
    if !status.reaches_majority() {
        let id = status.node_id;
        return Err(Failure::NoQuorum(format!(
            "The cluster has no leader, because node {id} cannot reach a majority of the nodes. Either they are down \
             or node {id} is cut off from them. List every node in `--endpoint` to find out which."
        )));
    }
    if status.leader_id.is_none() {
        let message =
            "The cluster has no leader. A majority of the nodes must be running and able to reach each other.";
        return Err(Failure::NoQuorum(message.to_owned()));
    }
    let named = |predicate: fn(&ClusterNode) -> bool| {
        let nodes = status.nodes.iter().filter(|node| predicate(node));
        nodes.map(|node| node.id.to_string()).collect::<Vec<_>>().join(", node ")
    };
    let down = named(|node| !node.alive);
    let off = named(warnings::has_large_clock_skew);
    match (down.is_empty(), off.is_empty()) {
        (false, _) => Err(Failure::Unhealthy(format!(
            "No response from node {down}. Restart each affected node or check its network."
        ))),
        (true, false) => Err(Failure::Unhealthy(format!(
            "The clock is off by more than 5 minutes on node {off}. Synchronize it with NTP."
        ))),
        (true, true) if status.upgrade_blocker.is_some() => Err(Failure::Unhealthy(format!(
            "Node {} cannot serve requests until the upgrade is complete.",
            status.node_id
        ))),
        (true, true) => Ok(()),
    }
}

fn render_status(status: &ClusterStatus) -> String {
    let leader = number(status.leader_id);
    let nodes = status_table(status);
    let waits: Vec<String> = status.change_waits_for.iter().map(u64::to_string).collect();
    let waits = match waits.is_empty() {
        true => String::new(),
        false => {
            format!("\n\nA membership change is in progress. Start node {} to complete it.", waits.join(" or node "))
        }
    };
    let blocker = sanitize(status.upgrade_blocker.as_deref().unwrap_or_default());
    let notes = [blocker, format_warnings(&status.nodes), status.file_differences.join("\n")];
    let notes = notes.into_iter().filter(|notes| !notes.is_empty()).collect::<Vec<_>>().join("\n");
    let notes = if notes.is_empty() { notes } else { format!("\n\n{notes}") };
    let newest = status.newest_version.as_deref().filter(|newest| is_newer(newest, env!("CARGO_PKG_VERSION")));
    let newest = newest.map_or_else(String::new, |newest| format!("\n\nGateway version {newest} is available."));
    format!(
        "leader {leader}, term {}, committed {}, applied {} (reported by node {}){waits}\n\n{nodes}{notes}{newest}",
        status.term, status.committed_index, status.applied_index, status.node_id
    )
}

/// Returns whether a dotted version number is newer than another.
fn is_newer(version: &str, than: &str) -> bool {
    let parts = |text: &str| text.split('.').map(|part| part.parse().unwrap_or(0)).collect::<Vec<u64>>();
    parts(version) > parts(than)
}

fn status_table(status: &ClusterStatus) -> String {
    table(
        &["NODE", "ADDRESS", "ROLE", "STATE", "APPLIED", "MATCHED", "VERSION"],
        status.nodes.iter().map(|node| {
            let role = if status.leader_id == Some(node.id) { "leader" } else { node.role.as_str() };
            let state = [node_state(status, node), node.part.as_deref().unwrap_or_default()];
            let state = state.join(" ").trim_end().replace(' ', ", ");
            let applied = number(node.applied_index);
            let matched = number(node.matched_index);
            let version = node.version.clone().unwrap_or_else(|| "-".to_owned());
            [node.id.to_string(), node.addr.clone(), role.to_owned(), state, applied, matched, version]
        }),
    )
}

fn members_table(nodes: &[ClusterNode]) -> String {
    let rows = nodes.iter().map(|node| [node.id.to_string(), node.addr.clone(), node.role.clone()]);
    table(&["NODE", "ADDRESS", "ROLE"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_waits_for_an_upgrade_is_unhealthy_and_shows_the_reason() {
        let nodes = vec![ClusterNode { id: 1, role: "voter".to_owned(), alive: true, ..ClusterNode::default() }];
        let mut status = ClusterStatus { node_id: 1, leader_id: Some(1), nodes, ..ClusterStatus::default() };
        assert!(check_health(&status).is_ok());
        status.upgrade_blocker = Some("Node 2 runs an older release.".to_owned());
        assert!(render_status(&status).ends_with("\n\nNode 2 runs an older release."));
        assert_eq!(check_health(&status).unwrap_err().exit_code(), 3);
    }
}
