//! Tells which teams were below which at any time, so that moving a team does not change past reports.

use crate::db::Database;
use crate::db::sql::{Query, Row, sql};
use ledger::model::TeamId;
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

/// The SQL expression for the team of the key `k`. Lists need it to filter and sort before they read a page.
pub(crate) const KEY_TEAM: &str =
    "coalesce(k.team_id, (SELECT team_id FROM users WHERE id = k.user_id AND k.team_fixed IS NULL))";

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
pub struct TeamLinks(HashMap<TeamId, Vec<Link>>);

impl TeamLinks {
    /// Returns the query for the links that lead to `ancestor`.
    pub(crate) fn query(ancestor: TeamId) -> Query {
        sql("SELECT * FROM team_ancestors WHERE ancestor_id = $1").bind(ancestor)
    }

    /// Loads the links of all teams.
    pub async fn load_all(database: &Database) -> Result<Self, sqlx::Error> {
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

    /// Returns the current links, as if they had always existed.
    pub fn into_current(mut self) -> Self {
        for links in self.0.values_mut() {
            links.retain(|link| link.time.end == u64::MAX);
            links.iter_mut().for_each(|link| link.time.start = 0);
        }
        self
    }

    /// Divides time at each move of `team`, and returns the ascending starts of the parts that overlap `time`.
    pub fn placements(&self, team: Option<TeamId>, time: Range<u64>) -> Vec<u64> {
        let links = team.and_then(|team| self.0.get(&team)).into_iter().flatten();
        let moves = links.flat_map(|link| [link.time.start, link.time.end]);
        let first = moves.clone().filter(|at| *at <= time.start).max().unwrap_or(0);
        BTreeSet::from_iter(moves.filter(|at| time.contains(at)).chain([first])).into_iter().collect()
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

    /// Returns every team that is or was below another.
    pub(crate) fn teams(&self) -> impl Iterator<Item = TeamId> + '_ {
        self.0.keys().copied()
    }

    /// Returns the teams that were above `team` at `at_us`, with the top level first.
    pub fn ancestors(&self, team: TeamId, at_us: u64) -> impl DoubleEndedIterator<Item = TeamId> + '_ {
        self.0.get(&team).into_iter().flatten().filter(move |link| link.time.contains(&at_us)).map(|link| link.ancestor)
    }

    /// Returns each team that is or was below `ancestor`, with the time of the link.
    pub(crate) fn times_below(&self, ancestor: TeamId) -> impl Iterator<Item = (TeamId, Range<u64>)> + '_ {
        let links = self.0.iter().flat_map(|(team, links)| links.iter().map(move |link| (*team, link)));
        links.filter(move |(_, link)| link.ancestor == ancestor).map(|(team, link)| (team, link.time.clone()))
    }
}
