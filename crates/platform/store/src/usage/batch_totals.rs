//! Aggregates a batch of usage records before it is written to SQLite.
//!
//! SQLite updates its totals row by row, which takes as long as inserting the records. If a few keys are busy, a
//! thousand records reduce to a handful of totals.

use super::period::QUARTER_US;
use super::record::{Intent, SettledAttempt, Status};
use super::summary::{COST_MAX, TOKENS_MAX};
use crate::db::DbTransaction;
use crate::db::sql::{Query, dynamic_sql};
use ledger::model::{KeyId, TeamId, UserId};
use std::collections::BTreeMap;

/// The maximum number of aggregated rows that one `INSERT` statement writes. It must be a power of two.
const STATEMENT_MAX: usize = 128;

const COLUMNS: &str = "quarter, day, session_id, key_id, user_id, team_id, model, provider, tag, calls, cut, lost, prompt_tokens, \
                       completion_tokens, charged_tokens, cost_nano_usd, incomplete";

/// The columns by which usage records are grouped when their totals are summed.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GroupKey<'a> {
    quarter: u64,
    day: u64,
    key: KeyId,
    session: Option<[u8; 16]>,
    user: Option<UserId>,
    team: Option<TeamId>,
    model: &'a str,
    provider: &'a str,
    tag: Option<&'a str>,
}

/// The totals for one group of usage records, in this order: attempts, interrupted attempts, attempts whose outcome was
/// lost, input tokens, output tokens, charged tokens, cost in nano-USD, and attempts whose cost is incomplete.
type Sum = [u64; 8];

/// A batch of usage records, aggregated by `GroupKey` into the amounts to add to the usage totals in the database.
pub(super) struct BatchTotals<'a>(BTreeMap<GroupKey<'a>, Sum>);

impl<'a> BatchTotals<'a> {
    /// Aggregates a batch of usage records by `GroupKey`. Returns `None` if aggregating is not worthwhile, because it
    /// would save less than an eighth of the rows. Adding an aggregated row costs slightly more than letting the
    /// database add one record.
    pub(super) fn from_rows(rows: &'a [(Intent, SettledAttempt)]) -> Option<Self> {
        let mut sums = BTreeMap::new();
        for (intent, settled) in rows {
            let shared = GroupKey {
                quarter: intent.started_wall_us / QUARTER_US,
                day: intent.counted.windows.day,
                key: intent.key_id,
                session: intent.session,
                user: intent.user,
                team: intent.team,
                model: &intent.model,
                provider: &intent.target,
                tag: intent.tag.as_deref(),
            };
            let sum: &mut Sum = sums.entry(shared).or_default();
            let one = [
                1,
                u64::from(settled.status == Status::Cut),
                u64::from(settled.status == Status::Lost),
                settled.prompt_tokens.min(TOKENS_MAX),
                settled.completion_tokens.min(TOKENS_MAX),
                settled.charged_tokens.min(TOKENS_MAX),
                settled.cost_nano_usd.min(COST_MAX),
                u64::from(settled.incomplete.is_some()),
            ];
            for (sum, one) in sum.iter_mut().zip(one) {
                *sum += one;
            }
        }
        (sums.len() <= rows.len() * 7 / 8).then_some(Self(sums))
    }

    /// Adds the batch's aggregated amounts to the usage totals in the database.
    pub(super) async fn add(&self, tx: &mut DbTransaction) -> Result<(), sqlx::Error> {
        let sums: Vec<_> = self.0.iter().collect();
        let mut rest = &sums[..];
        while !rest.is_empty() {
            // Powers of two keep the number of prepared statements small.
            let (now, later) = rest.split_at((1 << rest.len().ilog2()).min(STATEMENT_MAX));
            tx.run(add_totals_query(now)).await?;
            rest = later;
        }
        Ok(())
    }
}

fn add_totals_query(sums: &[(&GroupKey<'_>, &Sum)]) -> Query {
    let row = format!("({})", vec!["?"; COLUMNS.split(", ").count()].join(", "));
    let values = vec![row; sums.len()].join(", ");
    let query = dynamic_sql(format!("INSERT INTO usage_added ({COLUMNS}) VALUES {values}"));
    sums.iter().fold(query, |query, (group, sum)| {
        let query = query
            .bind(group.quarter)
            .bind(group.day)
            .bind(group.session)
            .bind(group.key)
            .bind(group.user)
            .bind(group.team);
        let query = query.bind(group.model).bind(group.provider).bind(group.tag);
        query.bind_all(sum.iter().map(|&value| value.into()))
    })
}
