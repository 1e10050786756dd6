//! SQL storage for the links between teams and their ancestors.

use super::Store;
use crate::db::DbTransaction;
use crate::db::sql::{Row, sql};
use crate::error::StoreError;
use crate::identity::{Identity, Owner};
use crate::team_history::TeamHistory;
use crate::team_tree::TeamLinks;
use base::clock::wall_us;
use ledger::model::{ANCESTORS_MAX, TeamId};

const SUBTEAMS: &str = "SELECT a.team_id, a.level, t.name FROM team_ancestors AS a JOIN teams AS t ON t.id = a.team_id \
                        WHERE a.ancestor_id = $1 AND a.ended_at IS NULL ORDER BY a.level, t.name";
const ANCESTORS: &str = "SELECT ancestor_id FROM team_ancestors WHERE team_id = $1 AND ended_at IS NULL ORDER BY level";
/// The maximum number of subteams that an error message names.
const NAMED_MAX: usize = 10;

impl Identity {
    /// Returns the teams above `team`, starting with its parent.
    pub async fn ancestors(&self, team: TeamId) -> Result<Vec<Owner>, StoreError> {
        self.read(self.store().ancestors(team)).await
    }

    /// Returns the teams below `team`, at all levels.
    pub async fn subteams(&self, team: TeamId) -> Result<Vec<TeamId>, StoreError> {
        let rows = self.read(self.store().fetch_all(sql(SUBTEAMS).bind(team))).await?;
        Ok(rows.iter().map(|row| row.id("team_id")).collect::<Result<_, _>>()?)
    }

    /// Returns the requests of `team`, and the requests that other teams sent while they were below `team`.
    pub async fn team_history(&self, team: TeamId) -> Result<TeamHistory, StoreError> {
        let rows = self.read(self.store().fetch_all(TeamLinks::query(team))).await?;
        Ok(TeamHistory::new(team, &TeamLinks::read(&rows)?))
    }

    /// Checks that `team` can be deleted.
    ///
    /// # Errors
    /// Returns [`StoreError::Conflict`] if the team has subteams.
    pub async fn check_no_subteams(&self, team: TeamId) -> Result<(), StoreError> {
        reject_subteams(&self.read(self.store().fetch_all(sql(SUBTEAMS).bind(team))).await?)
    }
}

impl Store {
    pub(in crate::identity) async fn ancestors(&self, team: TeamId) -> Result<Vec<Owner>, StoreError> {
        let mut ancestors = Vec::new();
        for row in self.fetch_all(sql(ANCESTORS).bind(team)).await? {
            ancestors.extend(self.find_owner(row.id::<TeamId>("ancestor_id")?.scope()).await?);
        }
        Ok(ancestors)
    }
}

/// Moves `team` and its subteams below `parent`. Reports use the new links for requests that start at `since_us` or
/// later.
pub(super) async fn set_parent(
    tx: &mut DbTransaction,
    team: TeamId,
    parent: Option<TeamId>,
    since_us: u64,
) -> Result<(), StoreError> {
    lock_links(tx).await?;
    let above = chain_from(tx, parent).await?;
    if above.contains(&team) {
        return Err(StoreError::invalid("parent", "A team cannot be below itself or below one of its subteams."));
    }
    let mut moved = vec![(team, 0)];
    for row in tx.fetch_all(sql(SUBTEAMS).bind(team)).await? {
        moved.push((row.id("team_id")?, row.unsigned("level")?));
    }
    if moved.iter().any(|(_, depth)| depth + above.len() as u64 > ANCESTORS_MAX as u64) {
        let problem = "Teams can have at most three levels, including subteams. Choose a parent that is higher up.";
        return Err(StoreError::invalid("parent", problem));
    }
    for (member, depth) in moved {
        let end = sql("UPDATE team_ancestors SET ended_at = $3 WHERE team_id = $1 AND level > $2 AND ended_at IS NULL");
        tx.run(end.bind(member).bind(depth).bind(since_us)).await?;
        for (level, ancestor) in (depth + 1..).zip(&above) {
            let insert =
                sql("INSERT INTO team_ancestors (team_id, level, ancestor_id, started_at) VALUES ($1, $2, $3, $4)");
            tx.run(insert.bind(member).bind(level).bind(*ancestor).bind(since_us)).await?;
        }
    }
    Ok(())
}

/// Ends the links of a team that is being deleted. Fails if it has subteams.
pub(super) async fn detach(tx: &mut DbTransaction, team: TeamId) -> Result<(), StoreError> {
    set_parent(tx, team, None, wall_us()).await?;
    reject_subteams(&tx.fetch_all(sql(SUBTEAMS).bind(team)).await?)
}

/// Two concurrent moves could each be valid, and together form a cycle. In SQLite, every writer already holds the only
/// write lock.
async fn lock_links(tx: &mut DbTransaction) -> Result<(), StoreError> {
    if let DbTransaction::Postgres(_) = tx {
        tx.run(sql("LOCK TABLE team_ancestors IN SHARE ROW EXCLUSIVE MODE")).await?;
    }
    Ok(())
}

/// Returns `parent` and the teams above it.
async fn chain_from(tx: &mut DbTransaction, parent: Option<TeamId>) -> Result<Vec<TeamId>, StoreError> {
    let Some(parent) = parent else { return Ok(Vec::new()) };
    let found = tx.fetch_optional(sql("SELECT id FROM teams WHERE id = $1 AND disabled_at IS NULL").bind(parent));
    if found.await?.is_none() {
        let problem = "The parent team does not exist. Create it with `gateway team create NAME`.";
        return Err(StoreError::invalid("parent", problem));
    }
    let mut chain = vec![parent];
    for row in tx.fetch_all(sql(ANCESTORS).bind(parent)).await? {
        chain.push(row.id("ancestor_id")?);
    }
    Ok(chain)
}

fn reject_subteams(subteams: &[Row]) -> Result<(), StoreError> {
    if subteams.is_empty() {
        return Ok(());
    }
    let names = subteams.iter().take(NAMED_MAX).map(|row| row.text("name").map(|name| format!("\"{name}\"")));
    let problem = format!(
        "This team was not deleted, because its subteams would lose its limits and rules: {}{}. Delete them first, or \
         move them with `gateway team update TEAM --parent PARENT`.",
        names.collect::<Result<Vec<_>, _>>()?.join(", "),
        if subteams.len() > NAMED_MAX { " and others" } else { "" }
    );
    Err(StoreError::Conflict { field: "team", problem })
}
