//! Reads the results of the prompt cache analysis.

use super::cache_results::{PERIOD_US, first_id_at};
use crate::db::Database;
use crate::db::sql::{Row, Value, dynamic_sql, sql_with_list};
use crate::team_history::CallerFilter;
use prompt_cache::Cause;
use std::collections::BTreeMap;
use std::ops::Range;

/// The number of groups that a report has for each of its columns.
const GROUPS_MAX: usize = 10;
const LOSS_COLUMNS: [&str; 4] = ["turns", "unpriced", "tokens", "loss_nano_usd"];

/// The misses with one cause.
#[derive(Clone, Copy, Debug)]
pub struct CacheLoss {
    /// The reason for the misses.
    pub cause: Cause,
    /// Whether the gateway caused the misses.
    pub by_gateway: bool,
    /// The number of misses.
    pub misses: u64,
    /// The number of misses at models without a price.
    pub unpriced: u64,
    /// The input tokens that were not read from the cache.
    pub tokens: u64,
    /// The cost above the cost of cache reads.
    pub nano_usd: u64,
}

/// The turns that one configured model served.
#[derive(Clone, Debug)]
pub struct ModelTurns {
    /// The name of the configured model.
    pub pool: String,
    /// The number of turns.
    pub turns: u64,
    /// The number of turns whose previous turn was not found.
    pub unmatched: u64,
    /// The cost of the writes that a one-hour lifetime would have turned into reads.
    pub avoided_nano_usd: u64,
    /// The amount by which a one-hour lifetime would have raised the cost of all writes.
    pub added_nano_usd: u64,
}

/// The losses of the groups that lost most. Each group's largest loss comes first.
pub type CacheLossGroups<K> = BTreeMap<K, Vec<CacheLoss>>;

/// The prompt cache misses of a time range.
#[derive(Debug)]
pub struct CacheReport {
    /// The requested range, widened to whole quarter hours.
    pub time: Range<u64>,
    /// All losses, largest first.
    pub causes: Vec<CacheLoss>,
    /// The losses by team ID, which is all zeros for callers without a team.
    pub teams: CacheLossGroups<[u8; 16]>,
    /// The losses by key ID.
    pub keys: CacheLossGroups<[u8; 16]>,
    /// The losses by client program.
    pub clients: CacheLossGroups<String>,
    /// The losses by model name, as in usage records.
    pub models: CacheLossGroups<String>,
    /// The totals of all turns.
    pub turns: Vec<ModelTurns>,
}

impl CacheReport {
    /// Loads the report for the turns that have `model` and match `callers`.
    pub async fn load(
        database: &Database,
        time: Range<u64>,
        callers: &CallerFilter,
        model: Option<&str>,
    ) -> Result<Self, sqlx::Error> {
        let time = time.start / PERIOD_US * PERIOD_US..time.end.next_multiple_of(PERIOD_US);
        let [from, to] = [time.start, time.end].map(|at_us| Value::from(first_id_at(at_us)));
        let mut values = vec![from, to, callers.key.into(), callers.user.into(), model.into()];
        let mut selected = SELECTED.to_owned();
        if let Some(teams) = &callers.teams {
            let mut bind = |value: Value| {
                values.push(value);
                format!("${}", values.len())
            };
            let misses = teams.request_id_sql("id", &mut bind);
            let totals = teams.for_totals(PERIOD_US, |_| true).request_id_sql("id", &mut bind);
            selected += &format!(" AND (cause IS NOT NULL AND {misses} OR cause IS NULL AND {totals})");
        }
        let selection = Selection { database, selected: &selected, values };
        let totals = sums(["turns", "unmatched", "avoided_nano_usd", "added_nano_usd"]);
        let turns = selection.fetch(format!("SELECT pool, {totals} {selected} GROUP BY pool ORDER BY pool")).await?;
        Ok(Self {
            time,
            causes: selection.losses("", "").await?.iter().map(read_loss).collect::<Result<_, _>>()?,
            teams: selection.groups("team_id", Row::bytes).await?,
            keys: selection.groups("key_id", Row::bytes).await?,
            clients: selection.groups("client", Row::text).await?,
            models: selection.groups("model", Row::text).await?,
            turns: turns.iter().map(read_turns).collect::<Result<_, _>>()?,
        })
    }
}

/// The rows that [`Selection::values`] select.
const SELECTED: &str = "FROM prompt_cache_results WHERE id >= $1 AND id < $2 AND (key_id = $3 OR $3 IS NULL) \
    AND (user_id = $4 OR $4 IS NULL) AND (model = $5 OR $5 IS NULL)";

struct Selection<'a> {
    database: &'a Database,
    /// [`SELECTED`], and the condition on the teams.
    selected: &'a str,
    values: Vec<Value>,
}

impl Selection<'_> {
    async fn fetch(&self, statement: String) -> Result<Vec<Row>, sqlx::Error> {
        self.database.fetch_all(dynamic_sql(statement).bind_all(self.values.clone())).await
    }

    async fn losses(&self, more_columns: &str, condition: &str) -> Result<Vec<Row>, sqlx::Error> {
        let statement = format!(
            "SELECT cause, by_gateway{more_columns}, {} {} AND cause IS NOT NULL {condition} \
             GROUP BY cause, by_gateway{more_columns} ORDER BY sum(loss_nano_usd) DESC, cause",
            sums(LOSS_COLUMNS),
            self.selected
        );
        self.fetch(statement).await
    }

    async fn groups<K: Ord>(
        &self,
        column: &'static str,
        read: fn(&Row, &str) -> Result<K, sqlx::Error>,
    ) -> Result<CacheLossGroups<K>, sqlx::Error> {
        let largest = format!(
            "AND {column} IN (SELECT {column} {} AND cause IS NOT NULL GROUP BY {column} \
             ORDER BY sum(loss_nano_usd) DESC, {column} LIMIT {GROUPS_MAX})",
            self.selected
        );
        let rows = self.losses(&format!(", {column}"), &largest).await?;
        let mut groups = CacheLossGroups::new();
        for row in &rows {
            groups.entry(read(row, column)?).or_default().push(read_loss(row)?);
        }
        Ok(groups)
    }
}

/// Returns the misses among `requests`, by request ID.
pub async fn cache_misses(
    database: &Database,
    requests: Vec<[u8; 16]>,
) -> Result<BTreeMap<[u8; 16], CacheLoss>, sqlx::Error> {
    let mut misses = BTreeMap::new();
    for part in requests.chunks(512) {
        let select = "SELECT id, cause, by_gateway, turns, unpriced, tokens, loss_nano_usd FROM prompt_cache_results \
                      WHERE id IN ({})";
        for row in database.fetch_all(sql_with_list(select, part.to_vec())).await? {
            misses.insert(row.bytes("id")?, read_loss(&row)?);
        }
    }
    Ok(misses)
}

fn sums(columns: [&str; 4]) -> String {
    columns.map(|column| format!("CAST(sum({column}) AS BIGINT) AS {column}")).join(", ")
}

fn read_loss(row: &Row) -> Result<CacheLoss, sqlx::Error> {
    Ok(CacheLoss {
        cause: Cause::from_name(&row.text("cause")?),
        by_gateway: row.unsigned("by_gateway")? > 0,
        misses: row.unsigned("turns")?,
        unpriced: row.unsigned("unpriced")?,
        tokens: row.unsigned("tokens")?,
        nano_usd: row.unsigned("loss_nano_usd")?,
    })
}

fn read_turns(row: &Row) -> Result<ModelTurns, sqlx::Error> {
    Ok(ModelTurns {
        pool: row.text("pool")?,
        turns: row.unsigned("turns")?,
        unmatched: row.unsigned("unmatched")?,
        avoided_nano_usd: row.unsigned("avoided_nano_usd")?,
        added_nano_usd: row.unsigned("added_nano_usd")?,
    })
}
