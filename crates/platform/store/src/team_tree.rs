//! Tells which teams were below which at any time, so that moving a team does not change past reports.

use crate::db::Database;
use crate::db::sql::{Query, Row, sql};
use ledger::model::TeamId;
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

/// Returns a SQL query for a team and its current subteams. `team` is the placeholder for the team's ID.
pub(crate) fn with_subteams_sql(team: &str) -> String {
    format!(
        "SELECT {team} UNION ALL SELECT team_id FROM team_ancestors WHERE ancestor_id = {team} AND ended_at IS NULL"
    )
}

/// A time during which a team was below `ancestor`.
#[derive(Clone, Debug)]
struct Link {
    ancestor: TeamId,
    /// In microseconds since the Unix epoch.
    time: Range<u64>,
}

/// Current and past links between teams and their ancestors. Each team's links are sorted with the top level first.
#[derive(Clone, Debug, Default)]
pub(crate) struct TeamLinks(HashMap<TeamId, Vec<Link>>);

impl TeamLinks {
    /// Returns the query for the links that lead to `ancestor`.
    pub(crate) fn query(ancestor: TeamId) -> Query {
        sql("SELECT * FROM team_ancestors WHERE ancestor_id = $1").bind(ancestor)
    }

    pub(crate) async fn load_all(database: &Database) -> Result<Self, sqlx::Error> {
        Self::read(&database.fetch_all(sql("SELECT * FROM team_ancestors ORDER BY level DESC")).await?)
    }

    pub(crate) fn read(rows: &[Row]) -> Result<Self, sqlx::Error> {
        let mut links = Self::default();
        for row in rows {
            let time = row.unsigned("started_at")?..row.optional_unsigned("ended_at")?.unwrap_or(u64::MAX);
            links.0.entry(row.id("team_id")?).or_default().push(Link { ancestor: row.id("ancestor_id")?, time });
        }
        Ok(links)
    }

    /// Returns the times at which a link started or ended.
    pub(crate) fn changes(&self) -> BTreeSet<u64> {
        let times = self.0.values().flatten().flat_map(|link| [link.time.start, link.time.end]);
        times.filter(|at| !matches!(*at, 0 | u64::MAX)).collect()
    }

    /// Moves each start and end of a link to the time that `new_time` returns for it.
    pub(crate) fn move_changes(&mut self, new_time: impl Fn(u64) -> u64) {
        for Link { time, .. } in self.0.values_mut().flatten() {
            *time = new_time(time.start)..if time.end == u64::MAX { u64::MAX } else { new_time(time.end) };
        }
    }

    /// Returns whether any team is or was below another.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether `team` is or was below another.
    pub(crate) fn has_team(&self, team: TeamId) -> bool {
        self.0.contains_key(&team)
    }

    /// Returns every team that is or was below another.
    pub(crate) fn teams(&self) -> impl Iterator<Item = TeamId> + '_ {
        self.0.keys().copied()
    }

    /// Returns the teams that were above `team` at `at_us`, with the top level first.
    pub(crate) fn ancestors(&self, team: TeamId, at_us: u64) -> impl Iterator<Item = TeamId> + '_ {
        self.0.get(&team).into_iter().flatten().filter(move |link| link.time.contains(&at_us)).map(|link| link.ancestor)
    }

    /// Returns the teams that were below `team` at `at_us`.
    pub(crate) fn subteams(&self, team: TeamId, at_us: u64) -> Vec<TeamId> {
        self.teams().filter(|other| self.ancestors(*other, at_us).any(|ancestor| ancestor == team)).collect()
    }
}
