//! Checks that all nodes use the same database, and that it contains the keys, users and teams that the ledger tracks.
//!
//! If a node's `database_url` is changed without moving the data, the node rejects every API key.

use super::rewind_finding::{self, DATABASE_REWOUND};
use crate::limits::quotas::QuotaLedger;
use crate::peers::{self, DatabaseCall, PeerCall};
use base::atomic_file::{AtomicFile, Durability};
use engine::App;
use jobs::{Job, Reporter};
use ledger::model::{Scope, ScopeKind};
use raft::Leader;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::error::StoreError;
use store::format;

/// The `kind` of the `doctor` issue that is reported when the nodes use different databases.
pub(crate) const DATABASES_DIFFER: &str = "databases_differ";
pub(crate) const TENANTS_MISSING: &str = "people_missing";

/// The file in the data directory with the ID of the oldest API key.
const OLDEST_KEY_FILE: &str = "oldest-key";

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The number of database comparisons after startup that run at a shorter interval than usual, so that an operator who
/// has just changed the database URL sees the result quickly.
const STARTUP_CHECKS: u32 = 100;
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum time that another node can take to respond. The measured network round-trip time to that node is added.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of keys, users and teams that the check looks up in the database. A sample is enough to show
/// whether the node uses the right database.
const SAMPLE_MAX: usize = 200;

/// The database that a node uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeDatabase {
    /// The database's unique ID, or `None` while the database is not responding.
    pub(crate) id: Option<String>,
    /// The database's file path (SQLite), or its host and database name (PostgreSQL).
    pub(crate) name: String,
}

impl PeerCall for DatabaseCall {
    type Response = NodeDatabase;

    fn name(&self) -> String {
        Self::NAME.to_owned()
    }
}

/// Returns the database that this node uses.
pub(crate) async fn local_database(app: &App) -> NodeDatabase {
    let database = app.identity.database();
    let id = app.identity.run_while_up(database.id()).await.ok();
    NodeDatabase { id, name: database.name().to_owned() }
}

/// Returns the database of every node. The entry is `None` if the node does not respond or its build does not support
/// the request.
pub(crate) async fn databases_by_node(app: &App, leader: &Leader) -> BTreeMap<u64, Option<NodeDatabase>> {
    let mut all: BTreeMap<u64, Option<NodeDatabase>> =
        peers::query_all(leader, DatabaseCall, PEER_TIMEOUT).await.into_iter().collect();
    all.insert(leader.group().identity().node_id, Some(local_database(app).await));
    all
}

/// Starts the job that checks that all nodes use the same database. The job also checks that this database contains the
/// keys, users and teams for which the cluster tracks quota usage.
pub(crate) fn start(app: &Arc<App>, quotas: QuotaLedger) {
    let job = Job::new("database-comparison").uses_database();
    app.jobs().supervise(job, (app.clone(), quotas), |(app, quotas), reporter| Box::pin(run(app, quotas, reporter)));
}

async fn run(app: &App, quotas: &QuotaLedger, reporter: &Reporter) {
    for check_count in 0u32.. {
        let problems = check_missing_tenants(app, quotas).await;
        reporter.report(&problems);
        let problems = problems.unwrap_or_default();
        if let (Some(message), false) = (problems.first(), app.notices().contains_key(TENANTS_MISSING)) {
            tracing::error!("{message}; run `gateway database move` to copy them from the previous database");
        }
        let is_known = !problems.is_empty() || check_count >= STARTUP_CHECKS;
        if !problems.is_empty() || app.notices().contains_key(TENANTS_MISSING) {
            app.set_notices(TENANTS_MISSING, problems);
        }
        if let Ok(summary) = rewind_finding::describe(&app.identity, &quotas.leader).await {
            app.set_notices(DATABASE_REWOUND, Vec::from_iter(summary));
        }
        if is_known {
            let all = databases_by_node(app, &quotas.leader).await;
            app.set_notices(DATABASES_DIFFER, describe_differences(&all));
        }
        tokio::time::sleep(if is_known { POLL_INTERVAL } else { STARTUP_POLL_INTERVAL }).await;
    }
}

/// Detects a wrong or empty database. Returns one warning, or an empty list.
pub(crate) async fn check_missing_tenants(app: &App, quotas: &QuotaLedger) -> Result<Vec<String>, StoreError> {
    let problems = check_tracked_tenants(app, quotas).await?;
    if problems.is_empty() { Ok(Vec::from_iter(check_oldest_key(app).await?)) } else { Ok(problems) }
}

/// Checks that the database still has the oldest key that this node has seen. This works without any quotas, because
/// the row of a key is never deleted, and every backup with keys contains the oldest one.
async fn check_oldest_key(app: &App) -> Result<Option<String>, StoreError> {
    let path = app.data_dir.join(OLDEST_KEY_FILE);
    let Some(id) = tokio::fs::read_to_string(&path).await.ok().and_then(|text| format::parse_id(&text)) else {
        if let Some(oldest) = app.identity.oldest_key().await? {
            let written =
                jobs::blocking::run(move || AtomicFile::new(&path, Durability::SyncFile).write(hex::encode(oldest.0)));
            if let Err(error) = written.await {
                tracing::debug!(%error, "failed to record the oldest API key; the next check tries again");
            }
        }
        return Ok(None);
    };
    let is_missing = app.identity.try_names(&[Scope { kind: ScopeKind::Key, id }]).await?.is_empty();
    let name = app.identity.database().name();
    Ok(is_missing.then(|| {
        format!(
            "the database {name} is missing API keys that it had earlier (if that is intended, delete {})",
            path.display()
        )
    }))
}

/// Looks up a sample of the keys, users and teams for which the cluster tracks usage. Returns one warning if the
/// database contains none of them.
async fn check_tracked_tenants(app: &App, quotas: &QuotaLedger) -> Result<Vec<String>, StoreError> {
    let known = quotas.list(None, SAMPLE_MAX);
    let has_database_owner = |scope: &Scope| {
        let limits = quotas.leader.with_state(|state| state.tenant_limits(*scope));
        !scope.is_per_model() && !scope.is_end_user() && limits.is_some_and(|limits| limits.has_database_version())
    };
    let scopes: Vec<Scope> = known.into_iter().map(|(scope, _)| scope).filter(has_database_owner).collect();
    let names = app.identity.try_names(&scopes).await?;
    // A deleted tenant keeps its name, so a subset can be missing only if a backup is older than the ledger.
    if scopes.is_empty() || !names.is_empty() {
        return Ok(Vec::new());
    }
    let count = |kind| scopes.iter().filter(|scope| scope.kind == kind && !names.contains_key(scope)).count();
    let missing = [ScopeKind::Key, ScopeKind::User, ScopeKind::Team].map(|kind| (count(kind), format::kind(kind)));
    let missing = missing.into_iter().filter(|(count, _)| *count > 0);
    let missing: Vec<String> =
        missing.map(|(count, kind)| format!("{count} {kind}{}", if count == 1 { "" } else { "s" })).collect();
    let name = app.identity.database().name();
    Ok(vec![format!("the database {name} is missing {} that the cluster has usage for", missing.join(", "))])
}

/// Returns a single message that lists which nodes use which database, or an empty list if all responding nodes use the
/// same database.
fn describe_differences(all: &BTreeMap<u64, Option<NodeDatabase>>) -> Vec<String> {
    let mut nodes: BTreeMap<&str, (&str, Vec<String>)> = BTreeMap::new();
    for (node, used) in all {
        if let Some(NodeDatabase { id: Some(id), name }) = used {
            nodes.entry(id).or_insert((name, Vec::new())).1.push(node.to_string());
        }
    }
    if nodes.len() < 2 {
        return Vec::new();
    }
    let uses = nodes.values().map(|(name, nodes)| match nodes.len() {
        1 => format!("node {} uses {name}", nodes[0]),
        _ => format!("nodes {} use {name}", nodes.join(" and ")),
    });
    vec![uses.collect::<Vec<_>>().join(", ")]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_on_another_database_are_listed_and_non_reporting_nodes_are_not() {
        let used = |id: &str, name: &str| Some(NodeDatabase { id: Some(id.to_owned()), name: name.to_owned() });
        let same = [(1, used("a", "db/x")), (2, used("a", "10.0.0.1/x")), (3, None)];
        assert!(describe_differences(&same.clone().into()).is_empty());
        let away = Some(NodeDatabase { id: None, name: "db/z".into() });
        let all = [same.to_vec(), vec![(4, used("b", "db/y")), (5, away)]].concat();
        assert_eq!(describe_differences(&all.into_iter().collect()), ["nodes 1 and 2 use db/x, node 4 uses db/y"]);
    }
}
