//! Whose texts rules found something in, by the usage rows of calls: what a rule refused has none, and stands among the refusals.

use super::counts::{HOUR_US, RuleCount};
use std::collections::BTreeMap;
use std::ops::Range;
use store::db::Database;
use store::db::sql::sql;

/// Whose texts are told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoundBy {
    /// Those of each key.
    Key,
    /// Those of each team.
    Team,
}

/// What rules found, by the name of a key or a team; none for those that have no team.
///
/// # Errors
/// When the database does not answer.
pub async fn found_by(
    database: &Database,
    hours: Range<u64>,
    by: FoundBy,
) -> Result<Vec<(Option<String>, RuleCount)>, sqlx::Error> {
    // Further calls of a request found the same; their ids have a point.
    let query = sql(match by {
        FoundBy::Key => {
            "SELECT e.findings, e.n, (SELECT name FROM api_keys WHERE id = e.key_id) AS name FROM (SELECT findings, key_id, count(*) AS n \
             FROM usage_entries WHERE started_at >= $1 AND started_at < $2 AND findings IS NOT NULL AND request_id NOT LIKE '%.%' \
             GROUP BY findings, key_id) AS e"
        }
        FoundBy::Team => {
            "SELECT e.findings, e.n, (SELECT name FROM teams WHERE id = e.team_id) AS name FROM (SELECT findings, team_id, count(*) AS n \
             FROM usage_entries WHERE started_at >= $1 AND started_at < $2 AND findings IS NOT NULL AND request_id NOT LIKE '%.%' \
             GROUP BY findings, team_id) AS e"
        }
    });
    let mut all: BTreeMap<(Option<String>, String, String), [u64; 2]> = BTreeMap::new();
    for row in database.all(query.bind(hours.start * HOUR_US).bind(hours.end.saturating_mul(HOUR_US))).await? {
        let (findings, requests, name) = (row.text("findings")?, row.whole("n")?, row.optional_text("name")?);
        // As `Findings` writes them: `email=redact:2 card=monitor:1`.
        for part in findings.split(' ') {
            let Some((rule, (mode, count))) =
                part.split_once('=').and_then(|(rule, of)| Some((rule, of.split_once(':')?)))
            else {
                continue;
            };
            let [of, found] = all.entry((name.clone(), rule.to_owned(), mode.to_owned())).or_default();
            *of += requests;
            *found += requests * count.parse::<u64>().unwrap_or(0);
        }
    }
    let counts = all
        .into_iter()
        .map(|((name, rule, mode), [requests, found])| (name, RuleCount { rule, mode, requests, found }));
    Ok(counts.collect())
}
