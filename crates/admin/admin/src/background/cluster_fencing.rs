//! The clusters that use one database. After a recovery, and after a restore from a backup, the nodes of the old cluster may come back, and
//! would admit every limit a second time: they read here that they are over, and end. Nodes that reach each other say it directly
//! (`raft/src/network/peer_credentials.rs`).
//!
//! A restore may be a drill beside a production that lives. So a restored cluster takes the place of the old one only where that is silent;
//! else it ends itself.
//!
//! Two clusters on one database would each admit the whole of every limit. A new one is refused while another lives there; of two that are
//! there already, each says so. In a file of SQLite a cluster beats only while somebody new is there: else it would write for nothing.

use engine::doubles::Doubles;
use futures_util::future::BoxFuture;
use jobs::{Job, Reporter};
use raft::ReplacementStatus;
use raft::group::Participant;
use std::collections::BTreeMap;
use std::time::Duration;
use store::db::Database;
use store::db::sql::sql;
use store::identity::Identity;

/// How often a node looks.
const EVERY: Duration = Duration::from_secs(1);

/// How soon it is tried again whether there is a database to look into.
const SOON: Duration = Duration::from_millis(50);

/// The timeout of one check. The measured distance to the database is added.
const WITHIN: Duration = Duration::from_secs(2);

/// An old cluster counts as silent when so many looks in a row found nothing new.
const SILENT_LOOKS: u32 = 5;

/// A cluster in its first life looks so often whether another one lives on its database.
const FIRST_LOOKS: u32 = 5;

/// For so many looks a cluster in a file of SQLite says that it lives, once somebody new is there.
const ANSWERED_LOOKS: u32 = 30;

/// What was seen of an old cluster: its beats, and how often they were the same.
type Seen = BTreeMap<[u8; 16], (u64, u32)>;

/// Looks whether another cluster lives on the database of one that begins its first life.
///
/// # Errors
/// Says so, and what to do.
pub fn refuse_second(identity: &Identity, group: &Participant) -> BoxFuture<'static, Result<(), String>> {
    let (identity, group) = (identity.clone(), group.clone());
    Box::pin(async move {
        // Without a database nobody can know; the node looks again while it serves.
        let (Some(own), true) = (group.cluster_id().map(hex::encode), identity.database().is_prepared()) else {
            return Ok(());
        };
        let (database, mut others) = (identity.database(), Others::default());
        for _ in 0..FIRST_LOOKS {
            let looked = async {
                beat(database, &own).await?;
                others.look(database, &own).await
            };
            match tokio::time::timeout(identity.allow_for_distance(WITHIN), looked).await {
                Ok(Ok(())) => {}
                _ => return Ok(()),
            }
            if let Some(other) = others.living() {
                // It never was one.
                let _ = database.run(sql("DELETE FROM clusters WHERE id = $1").bind(&*own)).await;
                return Err(format!(
                    "cluster {other} lives and uses the same database; each of the two would admit the whole of every limit. To take this node \
                     into that one: clear its data directory, set `cluster.join = true`, and `gateway cluster add` it there. Else give it a \
                     database of its own: `identity.database_url`"
                ));
            }
            if others.0.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(EVERY).await;
        }
        Ok(())
    })
}

/// The other clusters of a database: their beats, how often these have grown lately, and for how many looks they have not.
#[derive(Debug, Default)]
struct Others(BTreeMap<String, (u64, u32, u32)>);

impl Others {
    async fn look(&mut self, database: &Database, own: &str) -> Result<(), sqlx::Error> {
        let text = "SELECT id, beats FROM clusters WHERE id <> $1 AND over_by IS NULL";
        let rows = database.all(sql(text).bind(own)).await?;
        let mut now = BTreeMap::new();
        for row in rows {
            let (id, beats) = (row.text("id")?, row.whole("beats")?);
            let (last, grown, silent) = self.0.get(&id).copied().unwrap_or((beats, 0, 0));
            let seen = if beats > last { (beats, grown + 1, 0) } else { (beats, grown, silent + 1) };
            now.insert(id, if seen.2 > SILENT_LOOKS { (beats, 0, seen.2) } else { seen });
        }
        self.0 = now;
        Ok(())
    }

    /// One that lives: a single beat may be its last.
    fn living(&self) -> Option<&str> {
        self.0.iter().find(|(_, (_, grown, _))| *grown >= 2).map(|(id, _)| id.as_str())
    }

    /// Whether somebody may wait to see whether this cluster lives.
    fn are_new(&self) -> bool {
        self.0.values().any(|(_, _, silent)| *silent < ANSWERED_LOOKS)
    }
}

/// Starts the job that checks the database until the node leaves the cluster.
pub fn follow(identity: Identity, group: Participant, doubles: Doubles) -> tokio::task::JoinHandle<()> {
    let jobs = identity.jobs().clone();
    let job = Job::new("cluster-fencing").needs_database();
    jobs.supervise(job, (identity, group, doubles), |(identity, group, doubles), reporter| {
        Box::pin(check_repeatedly(identity, group, doubles, reporter))
    })
}

async fn check_repeatedly(identity: &Identity, group: &Participant, doubles: &Doubles, reporter: &Reporter) {
    let mut seen = Seen::new();
    let mut others = Others::default();
    let mut beats = OwnBeats::default();
    while group.fatal().borrow().is_none() {
        // At the start, too: who comes back from a cluster that is over serves until it has looked.
        if !reporter.may_run() || !identity.database().is_prepared() {
            tokio::time::sleep(SOON).await;
            continue;
        }
        let timeout = identity.allow_for_distance(WITHIN);
        let checked = match tokio::time::timeout(timeout, look(identity.database(), group, &mut seen)).await {
            Ok(Ok(Some(reason))) => return group.leave(reason),
            Ok(Ok(None)) => {
                let beside = look_beside(identity.database(), group, (&mut others, &mut beats), doubles);
                tokio::time::timeout(timeout, beside).await
            }
            failed => failed.map(|result| result.map(drop)),
        };
        match checked {
            Ok(result) => reporter.report(&result),
            Err(_) => reporter.failure(&"the database query timed out"),
        }
        tokio::time::sleep(EVERY).await;
    }
}

/// Looks once; says why this node has to end, if it has.
async fn look(database: &Database, group: &Participant, seen: &mut Seen) -> Result<Option<String>, sqlx::Error> {
    let Some(own) = group.cluster_id() else { return Ok(None) };
    let id = hex::encode(own);
    if let (_, Some(by)) = read(database, &id).await? {
        return Ok(Some(format!(
            "cluster {id} is over: it went on as cluster {by}. To bring this node back, clear its data directory and take it in with a new id"
        )));
    }
    if !group.leadership().borrow().is_leader {
        return Ok(None);
    }
    for (old, over) in group.replaced() {
        let is_silent = match over {
            ReplacementStatus::Now => true,
            // Nobody beats there.
            ReplacementStatus::IfSilent if !database.is_server() => continue,
            ReplacementStatus::IfSilent => {
                let (beats, _) = read(database, &hex::encode(old)).await?;
                let (last, looks) = seen.get(&old).copied().unwrap_or((beats, 0));
                if beats != last {
                    return Ok(Some(format!(
                        "cluster {}, whose backup this one was restored from, lives and uses the same database. For a drill, give this one a \
                         database of its own: `identity.database_url`",
                        hex::encode(old)
                    )));
                }
                seen.insert(old, (beats, looks + 1));
                looks >= SILENT_LOOKS
            }
        };
        if is_silent {
            end(database, &hex::encode(old), &id).await?;
        }
    }
    Ok(None)
}

/// How this cluster's own beats grow: by more than one where two processes beat.
#[derive(Debug, Default)]
struct OwnBeats {
    last: Option<u64>,
    twice: u32,
}

/// The leader says that its cluster lives, and looks whether another one does, or the same a second time.
async fn look_beside(
    database: &Database,
    group: &Participant,
    (others, own_beats): (&mut Others, &mut OwnBeats),
    doubles: &Doubles,
) -> Result<(), sqlx::Error> {
    let Some(own) = group.cluster_id().map(hex::encode).filter(|_| group.leadership().borrow().is_leader) else {
        *own_beats = OwnBeats::default();
        doubles.set(Doubles::TWO_CLUSTERS, None);
        doubles.set(Doubles::NODE_TWICE, None);
        return Ok(());
    };
    others.look(database, &own).await?;
    let two = others.living().map(|other| format!("cluster {other} uses the same database as this one, {own}"));
    doubles.set(Doubles::TWO_CLUSTERS, two);
    if !database.is_server() && !others.are_new() {
        *own_beats = OwnBeats::default();
        return Ok(());
    }
    beat(database, &own).await?;
    let (beats, _) = read(database, &own).await?;
    let is_twice = own_beats.last.is_some_and(|last| beats > last + 1);
    own_beats.twice = if is_twice { own_beats.twice + 1 } else { 0 };
    own_beats.last = Some(beats);
    // After a change of leaders two may beat for a moment.
    let twice = (own_beats.twice >= SILENT_LOOKS)
        .then(|| format!("two processes lead cluster {own}: its data was copied, and both run"));
    doubles.set(Doubles::NODE_TWICE, twice);
    Ok(())
}

/// The beats of a cluster, and who took its place.
async fn read(database: &Database, id: &str) -> Result<(u64, Option<String>), sqlx::Error> {
    let row = database.first(sql("SELECT beats, over_by FROM clusters WHERE id = $1").bind(id)).await?;
    row.map_or(Ok((0, None)), |row| Ok((row.whole("beats")?, row.optional_text("over_by")?)))
}

async fn beat(database: &Database, id: &str) -> Result<(), sqlx::Error> {
    let text =
        "INSERT INTO clusters (id, beats) VALUES ($1, 1) ON CONFLICT (id) DO UPDATE SET beats = clusters.beats + 1";
    database.run(sql(text).bind(id)).await.map(drop)
}

/// Notes, once, that a cluster is over.
async fn end(database: &Database, old: &str, by: &str) -> Result<(), sqlx::Error> {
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
    async fn a_node_of_a_cluster_that_is_over_ends_at_once_when_it_has_a_database() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}/i.db", dir.path().display())).await.unwrap();
        let group = Group::start(Settings::new(dir.path(), 1), Replica::new()).await.unwrap();
        while group.cluster_id().is_none() {
            tokio::time::sleep(SOON).await;
        }
        end(identity.database(), &hex::encode(group.cluster_id().unwrap()), "another").await.unwrap();
        tokio::time::timeout(EVERY, follow(identity, (*group).clone(), Doubles::default())).await.unwrap().unwrap();
        let reason = group.fatal().borrow().clone().unwrap();
        assert!(reason.contains("is over: it went on as cluster another"), "{reason}");
    }
}
