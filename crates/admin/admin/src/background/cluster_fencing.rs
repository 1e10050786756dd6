//! Detects other clusters that use the same database, and fences a cluster that has been replaced.
//!
//! After a recovery or a restore from a backup, the old cluster's nodes may come back and would admit every limit a
//! second time. These nodes read from the database that their cluster was replaced, and exit. Nodes that can reach each
//! other also report the replacement directly (`raft/src/network/peer_credentials.rs`).
//!
//! A restore may be a drill while production is still running. A restored cluster therefore replaces the old cluster
//! only if the old cluster sends no heartbeats. Otherwise, the restored cluster shuts down.
//!
//! Two clusters on one database would each admit the full amount of every limit. A new cluster is rejected while
//! another cluster is running on the database. If two clusters already exist, both report the conflict. With SQLite, a
//! cluster writes heartbeats only after a new cluster has appeared, which avoids needless writes.

use engine::observability::duplicate_instances::DuplicateInstances;
use futures_util::future::BoxFuture;
use jobs::{Job, Reporter};
use raft::ReplacementStatus;
use raft::group::Participant;
use std::collections::BTreeMap;
use std::time::Duration;
use store::db::Database;
use store::db::sql::sql;
use store::identity::Identity;

/// The interval at which a node checks the database for signs that its cluster was replaced or duplicated.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The polling interval while the database is not ready.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The base timeout of one database check. It is extended by the measured network latency to the database.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The time that a leader has to confirm its majority after it sees another node's heartbeats.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of consecutive database checks without a new heartbeat after which an old cluster that this cluster
/// replaces is considered stopped.
const MISSED_HEARTBEATS_MAX: u32 = 5;

/// The number of times that a new cluster, at its first start, checks whether another running cluster uses the same
/// database.
const STARTUP_CHECKS: u32 = 5;

/// The number of database checks for which a cluster on SQLite keeps writing heartbeats after it last saw activity from
/// another cluster. The heartbeats let the other cluster detect this cluster. At other times none are written, to avoid
/// needless writes.
const HEARTBEAT_CHECKS: u32 = 30;

/// The heartbeats seen from old clusters that this cluster is replacing, e.g. after a restore, by cluster ID. Each
/// value is `(last heartbeat count, consecutive checks without a new heartbeat)`.
type HeartbeatCounts = BTreeMap<[u8; 16], (u64, u32)>;

/// The error for a new cluster whose database is already used by another running cluster.
#[derive(Debug, thiserror::Error)]
#[error(
    "cluster {cluster_id} is running and uses the same database, so each cluster would allow the full \
     amount of every limit. To join that cluster, clear this node's data directory, set \
     `cluster.join = true` and run `gateway cluster add` there. Otherwise, set \
     `identity.database_url` to a separate database"
)]
pub struct DatabaseInUseError {
    cluster_id: String,
}

/// Checks that no other cluster is running on the database when a cluster starts for the first time.
///
/// # Errors
/// Returns an error if another cluster is running.
pub fn reject_second_cluster(
    identity: &Identity,
    group: &Participant,
) -> BoxFuture<'static, Result<(), DatabaseInUseError>> {
    let identity = identity.clone();
    let group = group.clone();
    Box::pin(async move {
        // The check needs a database. The node checks again while it serves requests.
        let (Some(own_id), true) = (group.cluster_id().map(hex::encode), identity.database().is_prepared()) else {
            return Ok(());
        };
        let database = identity.database();
        let mut others = OtherClusters::default();
        for _ in 0..STARTUP_CHECKS {
            let check = async {
                write_heartbeat(database, &own_id).await?;
                others.refresh(database, &own_id).await
            };
            match tokio::time::timeout(identity.add_latency_allowance(CHECK_TIMEOUT), check).await {
                Ok(Ok(())) => {}
                _ => return Ok(()),
            }
            if let Some(other) = others.running_cluster() {
                // This cluster never ran, so remove its row.
                let _ = database.run(sql("DELETE FROM clusters WHERE id = $1").bind(&*own_id)).await;
                return Err(DatabaseInUseError { cluster_id: other.to_owned() });
            }
            if others.0.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    })
}

/// Tracks the other clusters that are registered in the database, by cluster ID. Each value is a tuple of the last
/// heartbeat count, the number of recent increases of that count, and the number of checks since the last increase.
#[derive(Debug, Default)]
struct OtherClusters(BTreeMap<String, (u64, u32, u32)>);

impl OtherClusters {
    async fn refresh(&mut self, database: &Database, own_id: &str) -> Result<(), sqlx::Error> {
        let text = "SELECT id, beats FROM clusters WHERE id <> $1 AND over_by IS NULL";
        let rows = database.fetch_all(sql(text).bind(own_id)).await?;
        let mut now = BTreeMap::new();
        for row in rows {
            let id = row.text("id")?;
            let heartbeats = row.unsigned("beats")?;
            let (last, increases, idle_checks) = self.0.get(&id).copied().unwrap_or((heartbeats, 0, 0));
            let seen = if heartbeats > last {
                (heartbeats, increases + 1, 0)
            } else {
                (heartbeats, increases, idle_checks + 1)
            };
            now.insert(id, if seen.2 > MISSED_HEARTBEATS_MAX { (heartbeats, 0, seen.2) } else { seen });
        }
        self.0 = now;
        Ok(())
    }

    /// Returns the ID of another cluster that is running on this database, or `None` if there is none. A cluster counts
    /// as running once its heartbeat count has increased twice, because a single increase may be its last heartbeat
    /// before stopping.
    fn running_cluster(&self) -> Option<&str> {
        self.0.iter().find(|(_, (_, increases, _))| *increases >= 2).map(|(id, _)| id.as_str())
    }

    /// Returns whether another cluster appeared in the database or wrote a heartbeat within the last `HEARTBEAT_CHECKS`
    /// checks. If so, this cluster must write heartbeats so that the other cluster can detect it.
    fn has_recent_activity(&self) -> bool {
        self.0.values().any(|(_, _, idle_checks)| *idle_checks < HEARTBEAT_CHECKS)
    }
}

/// Starts the job that checks the database for signs that this cluster was replaced or duplicated. It runs until the
/// node leaves the cluster.
pub fn start_job(
    identity: Identity,
    group: Participant,
    duplicates: DuplicateInstances,
) -> tokio::task::JoinHandle<()> {
    let jobs = identity.jobs().clone();
    let job = Job::new("cluster-fencing").needs_database();
    jobs.supervise(job, (identity, group, duplicates), |(identity, group, duplicates), reporter| {
        Box::pin(check_repeatedly(identity, group, duplicates, reporter))
    })
}

async fn check_repeatedly(
    identity: &Identity,
    group: &Participant,
    duplicates: &DuplicateInstances,
    reporter: &Reporter,
) {
    let mut seen = HeartbeatCounts::new();
    let mut others = OtherClusters::default();
    let mut own_heartbeats = OwnHeartbeats::default();
    while group.watch_fatal_error().borrow().is_none() {
        // Poll quickly, also at startup: a node of a replaced cluster serves requests until its first check.
        if !reporter.may_run() || !identity.database().is_prepared() {
            tokio::time::sleep(STARTUP_POLL_INTERVAL).await;
            continue;
        }
        let timeout = identity.add_latency_allowance(CHECK_TIMEOUT);
        let checked =
            match tokio::time::timeout(timeout, check_replacement(identity.database(), group, &mut seen)).await {
                Ok(Ok(Some(reason))) => return group.leave(reason),
                Ok(Ok(None)) => {
                    let duplicate_check =
                        check_duplicates(identity.database(), group, (&mut others, &mut own_heartbeats), duplicates);
                    tokio::time::timeout(timeout, duplicate_check).await
                }
                failed => failed.map(|result| result.map(drop)),
            };
        match checked {
            Ok(result) => reporter.report(&result),
            Err(_) => reporter.failure(&"the database query timed out"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Checks whether this node must exit, and returns the reason, or `None` if it can keep running. It must exit if its
/// cluster has been replaced, or was restored from a backup of a cluster that is still running.
///
/// On the leader, this also marks each stopped predecessor cluster as replaced in the database.
async fn check_replacement(
    database: &Database,
    group: &Participant,
    seen: &mut HeartbeatCounts,
) -> Result<Option<String>, sqlx::Error> {
    let Some(own_id) = group.cluster_id() else { return Ok(None) };
    let id = hex::encode(own_id);
    if let (_, Some(by)) = read_cluster_row(database, &id).await? {
        return Ok(Some(format!(
            "cluster {id} was replaced by cluster {by}. To bring this node back, clear its data directory and add \
             it to the new cluster with a new node ID"
        )));
    }
    if !group.leadership().borrow().is_leader {
        return Ok(None);
    }
    for (old, replacement) in group.replaced_clusters() {
        let is_silent = match replacement {
            ReplacementStatus::Confirmed => true,
            // With SQLite, clusters write no regular heartbeats.
            ReplacementStatus::IfUnresponsive if !database.is_postgres() => continue,
            ReplacementStatus::IfUnresponsive => {
                let (heartbeats, _) = read_cluster_row(database, &hex::encode(old)).await?;
                let (last, idle_checks) = seen.get(&old).copied().unwrap_or((heartbeats, 0));
                if heartbeats != last {
                    return Ok(Some(format!(
                        "this cluster was restored from a backup of cluster {}, which is running and uses the same \
                         database. To rehearse a restore, set `identity.database_url` to a separate database",
                        hex::encode(old)
                    )));
                }
                seen.insert(old, (heartbeats, idle_checks + 1));
                idle_checks >= MISSED_HEARTBEATS_MAX
            }
        };
        if is_silent {
            mark_replaced(database, &hex::encode(old), &id).await?;
        }
    }
    Ok(None)
}

/// Tracks this cluster's heartbeat count in the database in order to detect a second running copy of the cluster. The
/// leader adds one per check, so a larger increase means that another copy is writing too.
#[derive(Debug, Default)]
struct OwnHeartbeats {
    last_count: Option<u64>,
    /// The number of consecutive checks in which the cluster's heartbeat count grew by more than one, which indicates a
    /// second writer.
    duplicate_streak: u32,
}

/// On the leader, writes this cluster's heartbeat and checks whether another cluster, or a second copy of this cluster,
/// is using the database. The results are recorded in `duplicates`.
async fn check_duplicates(
    database: &Database,
    group: &Participant,
    (others, own_heartbeats): (&mut OtherClusters, &mut OwnHeartbeats),
    duplicates: &DuplicateInstances,
) -> Result<(), sqlx::Error> {
    let Some(own_id) = group.cluster_id().map(hex::encode).filter(|_| group.leadership().borrow().is_leader) else {
        *own_heartbeats = OwnHeartbeats::default();
        duplicates.set(DuplicateInstances::TWO_CLUSTERS, None);
        duplicates.set(DuplicateInstances::DUPLICATE_NODE, None);
        return Ok(());
    };
    others.refresh(database, &own_id).await?;
    let shared_database = others
        .running_cluster()
        .map(|other| format!("cluster {other} uses the same database as this cluster ({own_id})"));
    duplicates.set(DuplicateInstances::TWO_CLUSTERS, shared_database);
    if !database.is_postgres() && !others.has_recent_activity() {
        *own_heartbeats = OwnHeartbeats::default();
        return Ok(());
    }
    // A leader that a partition has cut off can still reach the database. It is not a copy of the cluster, so it stops
    // writing heartbeats once it sees its successor's.
    if own_heartbeats.duplicate_streak > 0 && !group.catch_up(MAJORITY_TIMEOUT).await {
        duplicates.set(DuplicateInstances::DUPLICATE_NODE, None);
        return Ok(());
    }
    write_heartbeat(database, &own_id).await?;
    let (heartbeats, _) = read_cluster_row(database, &own_id).await?;
    let has_second_writer = own_heartbeats.last_count.is_some_and(|last| heartbeats > last + 1);
    own_heartbeats.duplicate_streak = if has_second_writer { own_heartbeats.duplicate_streak + 1 } else { 0 };
    own_heartbeats.last_count = Some(heartbeats);
    // Two nodes may briefly both write heartbeats after a leader change.
    let duplicate_node = (own_heartbeats.duplicate_streak >= MISSED_HEARTBEATS_MAX)
        .then(|| format!("cluster {own_id} has two leaders because its data was copied and both copies are running"));
    duplicates.set(DuplicateInstances::DUPLICATE_NODE, duplicate_node);
    Ok(())
}

/// Returns `(heartbeat count, ID of the replacing cluster)` for the cluster `id`. The second value is `None` if the
/// cluster has not been replaced. An unknown cluster has a count of 0.
async fn read_cluster_row(database: &Database, id: &str) -> Result<(u64, Option<String>), sqlx::Error> {
    let row = database.fetch_optional(sql("SELECT beats, over_by FROM clusters WHERE id = $1").bind(id)).await?;
    row.map_or(Ok((0, None)), |row| Ok((row.unsigned("beats")?, row.optional_text("over_by")?)))
}

async fn write_heartbeat(database: &Database, id: &str) -> Result<(), sqlx::Error> {
    let text =
        "INSERT INTO clusters (id, beats) VALUES ($1, 1) ON CONFLICT (id) DO UPDATE SET beats = clusters.beats + 1";
    database.run(sql(text).bind(id)).await.map(drop)
}

/// Records in the database that the cluster `old` was replaced by the cluster `by`, unless `old` is already marked as
/// replaced.
async fn mark_replaced(database: &Database, old: &str, by: &str) -> Result<(), sqlx::Error> {
    let text = "INSERT INTO clusters (id, beats, over_by) VALUES ($1, 0, $2) \
                ON CONFLICT (id) DO UPDATE SET over_by = $2 WHERE clusters.over_by IS NULL";
    database.run(sql(text).bind(old).bind(by)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::Replica;
    use raft::group::{Group, Settings};

    #[tokio::test]
    async fn a_node_of_a_replaced_cluster_exits_immediately_if_it_has_a_database() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}/i.db", dir.path().display())).await.unwrap();
        let group = Group::start(Settings::new(dir.path(), 1), Replica::new()).await.unwrap();
        while group.cluster_id().is_none() {
            tokio::time::sleep(STARTUP_POLL_INTERVAL).await;
        }
        mark_replaced(identity.database(), &hex::encode(group.cluster_id().unwrap()), "another").await.unwrap();
        tokio::time::timeout(POLL_INTERVAL, start_job(identity, (*group).clone(), DuplicateInstances::default()))
            .await
            .unwrap()
            .unwrap();
        let reason = group.watch_fatal_error().borrow().clone().unwrap();
        assert!(reason.contains("was replaced by cluster another"), "{reason}");
    }
}
