//! Selects the past requests that belong to a team, by the team tree at the time of each request. Every read of history
//! that is filtered by team, or restricted to a team lead, uses [`TeamHistory`]. This module performs no I/O.

use crate::db::sql::Value;
use crate::team_tree::TeamLinks;
use ledger::model::{KeyId, TeamId, UserId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const ALWAYS: Range<u64> = 0..u64::MAX;

/// The callers whose past requests a query reads. A request must match every field that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallerFilter {
    /// The API key.
    pub key: Option<KeyId>,
    /// The user.
    pub user: Option<UserId>,
    /// The teams.
    pub teams: Option<TeamHistory>,
}

/// A set of past requests, defined by the team that was billed and the time. The default value has no requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TeamHistory {
    /// The ascending, separate times of each team, in microseconds since the Unix epoch.
    spans: BTreeMap<TeamId, Vec<Range<u64>>>,
    /// Whether a stored total is omitted if a move divides its period. Otherwise, the total counts for the parent that
    /// the team had at the end of the period, so that the reports of all parents add up.
    omits_divided_periods: bool,
}

impl TeamHistory {
    /// Returns the requests that were billed to `team` itself.
    pub fn without_subteams(team: TeamId) -> Self {
        Self::new(team, &TeamLinks::default())
    }

    /// Returns the requests of `team`, and the requests that other teams sent while they were below `team`.
    pub fn new(team: TeamId, links: &TeamLinks) -> Self {
        let mut below: Vec<_> = links.times_below(team).chain([(team, ALWAYS)]).collect();
        below.sort_by_key(|(_, time)| time.start);
        let mut history = Self::default();
        for (member, time) in below {
            history.push(member, time);
        }
        history
    }

    /// Turns this history into a permission, which never includes a total that may contain other requests.
    pub fn into_permission(self) -> Self {
        Self { omits_divided_periods: true, ..self }
    }

    /// Returns the requests that are in both histories.
    pub fn intersect(&self, other: &Self) -> Self {
        let omits_divided_periods = self.omits_divided_periods || other.omits_divided_periods;
        let mut both = Self { omits_divided_periods, ..Self::default() };
        for (team, time) in self.spans() {
            for other in other.times(team) {
                both.push(team, time.start.max(other.start)..time.end.min(other.end));
            }
        }
        both
    }

    /// Returns whether the history includes a request that was billed to `team` and arrived at `at_us`.
    pub fn contains(&self, team: Option<TeamId>, at_us: u64) -> bool {
        team.is_some_and(|team| self.times(team).iter().any(|time| time.contains(&at_us)))
    }

    /// Returns whether the history includes `team` at any time.
    pub fn has_team(&self, team: TeamId) -> bool {
        self.spans.contains_key(&team)
    }

    /// Returns the teams that the history includes at any time.
    pub fn teams(&self) -> impl ExactSizeIterator<Item = TeamId> + '_ {
        self.spans.keys().copied()
    }

    /// Returns the times at which a team entered or left the history.
    pub fn moves(&self) -> BTreeSet<u64> {
        let times = self.spans().flat_map(|(_, time)| [time.start, time.end]);
        times.filter(|at| !matches!(*at, 0 | u64::MAX)).collect()
    }

    /// Returns whether the history includes the stored total of `team` for `period`, which is not empty.
    pub(crate) fn includes_total(&self, team: TeamId, period: &Range<u64>) -> bool {
        let last_us = period.end - 1;
        let first_us = if self.omits_divided_periods { period.start } else { last_us };
        self.times(team).iter().any(|time| time.contains(&first_us) && time.contains(&last_us))
    }

    /// Returns the history that applies to totals with periods of `period_us`. `is_total` receives the time of a move,
    /// and returns whether only a total is stored for that time.
    pub(crate) fn for_totals(&self, period_us: u64, is_total: impl Fn(u64) -> bool) -> Self {
        let round = |at: u64, is_up: bool| match at != u64::MAX && is_total(at) {
            true if is_up => at.next_multiple_of(period_us),
            true => at - at % period_us,
            false => at,
        };
        let mut rounded = Self { omits_divided_periods: self.omits_divided_periods, ..Self::default() };
        for (team, time) in self.spans() {
            rounded.push(team, round(time.start, self.omits_divided_periods)..round(time.end, false));
        }
        rounded
    }

    /// Returns a SQL condition on `team_id` and on the column `time_column`. `to_value` converts a time to a value of
    /// that column, and `bind` returns the placeholder for a value.
    pub(crate) fn sql(
        &self,
        (time_column, to_value): (&str, fn(u64) -> Value),
        mut bind: impl FnMut(Value) -> String,
    ) -> String {
        let mut teams = Vec::new();
        // A long chain of `OR` would exceed SQLite's limit on the depth of an expression.
        let mut cases = String::new();
        for (team, times) in &self.spans {
            let team = bind((*team).into());
            if *times != [ALWAYS] {
                for time in times {
                    let [from, to] = [time.start, time.end].map(|at| bind(to_value(at)));
                    cases +=
                        &format!(" WHEN team_id = {team} AND {time_column} >= {from} AND {time_column} < {to} THEN 1");
                }
                cases += &format!(" WHEN team_id = {team} THEN 0");
            }
            teams.push(team);
        }
        let in_teams = in_teams_sql(&teams);
        if cases.is_empty() { in_teams } else { format!("{in_teams} AND CASE{cases} ELSE 1 END = 1") }
    }

    /// Returns a SQL condition on `team_id` and on `id_column`, which has request IDs.
    pub(crate) fn request_id_sql(&self, id_column: &str, bind: impl FnMut(Value) -> String) -> String {
        // A request ID starts with 48 bits for its arrival time in milliseconds.
        let first_id =
            |at_us: u64| Value::from((u128::from(at_us.div_ceil(1_000).min((1 << 48) - 1)) << 80).to_be_bytes());
        self.sql((id_column, first_id), bind)
    }

    fn times(&self, team: TeamId) -> &[Range<u64>] {
        self.spans.get(&team).map_or(&[], Vec::as_slice)
    }

    fn spans(&self) -> impl Iterator<Item = (TeamId, &Range<u64>)> {
        self.spans.iter().flat_map(|(team, times)| times.iter().map(|time| (*team, time)))
    }

    /// Appends a time that starts no earlier than the team's other times. Adjacent times are joined, because a move
    /// within a department does not divide any of that department's periods.
    fn push(&mut self, team: TeamId, time: Range<u64>) {
        if time.is_empty() {
            return;
        }
        let times = self.spans.entry(team).or_default();
        match times.last_mut() {
            Some(last) if last.end >= time.start => last.end = last.end.max(time.end),
            _ => times.push(time),
        }
    }
}

/// Returns a SQL condition that `team_id` is one of the `placeholders`.
pub(crate) fn in_teams_sql(placeholders: &[String]) -> String {
    if placeholders.is_empty() { "1 = 0".to_owned() } else { format!("team_id IN ({})", placeholders.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADS: TeamId = TeamId([1; 16]);

    fn history(times: &[(u64, u64)]) -> TeamHistory {
        let mut history = TeamHistory::default();
        times.iter().for_each(|(start, end)| history.push(ADS, *start..*end));
        history
    }

    #[test]
    fn a_period_with_a_move_counts_for_the_new_parent_but_neither_lead_sees_it() {
        let parents = [history(&[(0, 25)]), history(&[(25, u64::MAX)])];
        let leads = parents.clone().map(TeamHistory::into_permission);
        let company = history(&[(0, 25), (25, u64::MAX)]).into_permission();
        for (history, expected) in [
            (&parents[0], [true, false, false]),
            (&parents[1], [false, true, true]),
            (&leads[0], [true, false, false]),
            (&leads[1], [false, false, true]),
            (&company, [true, true, true]),
            (&TeamHistory::without_subteams(ADS).intersect(&leads[1]), [false, false, true]),
        ] {
            assert_eq!([10, 20, 30].map(|at| history.includes_total(ADS, &(at..at + 10))), expected);
            let rounded = history.for_totals(10, |_| true);
            assert_eq!([10, 20, 30].map(|at| rounded.contains(Some(ADS), at)), expected);
        }
    }

    #[test]
    fn a_team_that_returns_does_not_bring_the_requests_from_its_absence() {
        let returned = history(&[(0, 10), (20, u64::MAX)]);
        assert_eq!([9, 10, 19, 20].map(|at| returned.contains(Some(ADS), at)), [true, false, false, true]);
        assert!(!returned.into_permission().includes_total(ADS, &(0..30)));
    }
}
