//! Reports guardrail matches by API key or team, based on usage records.
//!
//! Requests that a rule blocked have no usage record. They are counted with the rejections instead.

use super::counts::RuleCount;
use base::clock::HOUR_US;
use std::collections::BTreeMap;
use std::ops::Range;
use store::db::Database;
use store::db::sql::sql;

/// The attribute by which a report groups guardrail matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MatchGrouping {
    /// Matches are grouped by API key.
    Key,
    /// Matches are grouped by team.
    Team,
}

/// Returns the guardrail match counts in a range of hours since the Unix epoch, each paired with the name of its API
/// key or team, depending on `by`. When grouping by team, the name is `None` for keys without a team.
pub async fn counts_by_group(
    database: &Database,
    hours: Range<u64>,
    by: MatchGrouping,
) -> Result<Vec<(Option<String>, RuleCount)>, sqlx::Error> {
    // Later attempts of a request repeat its matches, so they are excluded. Their IDs contain a period.
    let query = sql(match by {
        MatchGrouping::Key => {
            "SELECT e.findings, e.n, (SELECT name FROM api_keys WHERE id = e.key_id) AS name FROM (SELECT findings, key_id, count(*) AS n \
             FROM usage_entries WHERE started_at >= $1 AND started_at < $2 AND findings IS NOT NULL AND request_id NOT LIKE '%.%' \
             GROUP BY findings, key_id) AS e"
        }
        MatchGrouping::Team => {
            "SELECT e.findings, e.n, (SELECT name FROM teams WHERE id = e.team_id) AS name FROM (SELECT findings, team_id, count(*) AS n \
             FROM usage_entries WHERE started_at >= $1 AND started_at < $2 AND findings IS NOT NULL AND request_id NOT LIKE '%.%' \
             GROUP BY findings, team_id) AS e"
        }
    });
    let mut all: BTreeMap<(Option<String>, String, String), [u64; 2]> = BTreeMap::new();
    for row in database.fetch_all(query.bind(hours.start * HOUR_US).bind(hours.end.saturating_mul(HOUR_US))).await? {
        let findings = row.text("findings")?;
        let requests = row.unsigned("n")?;
        let name = row.optional_text("name")?;
        // Parse the text form of `Findings`: `email=redact:2 card=monitor:1`.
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
        .map(|((name, rule, mode), [requests, found])| (name, RuleCount { rule, mode, requests, matches: found }));
    Ok(counts.collect())
}
