//! Counts guardrail matches per rule. The metrics are updated immediately, and the database every few seconds.
//!
//! Counts stay in memory and are retried until the database accepts them. Each batch is written with a sequence number,
//! so that a batch with an unknown outcome is not added twice.

use super::findings::Findings;
use crate::error::Error;
use base::clock::HOUR_US;
use firewall::rules::Mode;
use jobs::{Job, Jobs, Schedule};
use ledger::model::TeamId;
use parking_lot::Mutex;
use prometheus::{IntCounterVec, Opts, Registry};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use store::db::sql::{Query, Row, dynamic_sql, sql};
use store::db::{Database, DbTransaction};

/// The interval at which counts are written to the database.
const FLUSH_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum number of rows in one SQL upsert statement. It must be a power of two, because only power-of-two sizes
/// are used in order to limit the number of prepared statements.
const ROWS_MAX: usize = 64;

/// The guardrail match counters of this node. Each request is recorded once, and its response is recorded through
/// [`ResponseCounts`].
#[derive(Debug)]
pub struct Counts {
    matches: IntCounterVec,
    blocked: IntCounterVec,
    pending: Mutex<Batch>,
}

/// The guardrail match counts that have not been written to the database yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Batch {
    /// The guardrail match counts, keyed by `(hour since the Unix epoch, rule name, mode)`. Each value is `[requests
    /// with a match, total matches]`.
    counts: BTreeMap<(u64, Arc<str>, &'static str), [u64; 2]>,
    /// The number of blocked requests by rule and team.
    blocks: BTreeMap<(Arc<str>, Option<TeamId>), u64>,
}

impl Counts {
    /// Creates the counters and registers their metrics.
    pub(crate) fn new(registry: &Registry) -> prometheus::Result<Self> {
        let counters = |name: &str, help: &str, labels: &[&str]| {
            let counter = IntCounterVec::new(Opts::new(name, help), labels)?;
            registry.register(Box::new(counter.clone()))?;
            prometheus::Result::Ok(counter)
        };
        Ok(Self {
            matches: counters(
                "tokligence_firewall_found_total",
                "Guardrail matches, by rule and mode.",
                &["rule", "mode"],
            )?,
            blocked: counters(
                "tokligence_firewall_blocked_total",
                "Requests and responses that a guardrail blocked, by rule.",
                &["rule"],
            )?,
            pending: Mutex::default(),
        })
    }

    /// Records the matches in one request.
    pub fn record(&self, findings: &Findings) {
        if !findings.is_empty() {
            self.add(findings, |_, _| true);
        }
    }

    /// Records one match in a request that arrived at the earlier time `wall_us`. Metrics do not include the match.
    pub fn record_past(&self, wall_us: u64, rule: &str, mode: Mode) {
        let mut pending = self.pending.lock();
        let counts = pending.counts.entry((wall_us / HOUR_US, rule.into(), mode.as_str())).or_default();
        *counts = counts.map(|count| count + 1);
    }

    /// Adds `findings` to the match counters. The callback `is_first` returns whether this is the first match of a rule
    /// and mode in the current request. Only then does the rule's request count increase, so that each request is
    /// counted once.
    fn add(&self, findings: &Findings, mut is_first: impl FnMut(&Arc<str>, Mode) -> bool) {
        let hour = base::clock::wall_us() / HOUR_US;
        let mut waiting = self.pending.lock();
        for (rule, mode, count) in findings.iter() {
            self.matches.with_label_values(&[&**rule, mode.as_str()]).inc_by(count.into());
            let [requests, found] = waiting.counts.entry((hour, rule.clone(), mode.as_str())).or_default();
            *requests += u64::from(is_first(rule, mode));
            *found += u64::from(count);
        }
    }

    /// Records that a rule blocked a team's request or its response. The event is later sent to the webhook.
    pub fn record_block(&self, rule: &Arc<str>, team: Option<TeamId>) {
        self.blocked.with_label_values(&[&**rule]).inc();
        *self.pending.lock().blocks.entry((rule.clone(), team)).or_default() += 1;
    }
}

/// Counts the guardrail matches in one response, which can arrive chunk by chunk. It remembers which rules have already
/// matched, so that each rule's request count increases at most once.
#[derive(Debug)]
pub struct ResponseCounts {
    counts: Arc<Counts>,
    seen: Mutex<BTreeSet<(Arc<str>, Mode)>>,
    /// The reason why guardrails stopped the response, if they did.
    pub(super) stop_reason: Mutex<Option<Error>>,
}

impl ResponseCounts {
    /// Creates the counter for a response. The matches in `request_findings` have already been counted.
    pub(crate) fn new(counts: Arc<Counts>, request_findings: &Findings) -> Self {
        let known = request_findings.iter().map(|(rule, mode, _)| (rule.clone(), mode)).collect();
        Self { counts, seen: Mutex::new(known), stop_reason: Mutex::default() }
    }

    /// Records the matches in a chunk of the response or in the whole response.
    pub(crate) fn record(&self, findings: &Findings) {
        if !findings.is_empty() {
            let mut known = self.seen.lock();
            self.counts.add(findings, |rule, mode| known.insert((rule.clone(), mode)));
        }
    }

    /// Records a blocked response. See [`Counts::record_block`].
    pub(crate) fn record_block(&self, rule: &Arc<str>, team: Option<TeamId>) {
        self.counts.record_block(rule, team);
        *self.stop_reason.lock() = Some(Error::Rule { code: "firewall_blocked", problem: String::new() });
    }
}

/// The background job that writes a node's guardrail match counts to the database.
pub(crate) struct CountWriter {
    counts: Arc<Counts>,
    database: Database,
    /// The unique ID of this process. The database stores the last batch number under this ID, so that a retried batch
    /// is not counted twice.
    writer: [u8; 16],
    /// The sequence number of the last batch that was started.
    batch_number: u64,
    /// The batch of counts that is being written. It is kept for a retry until the database has accepted it.
    batch: Option<Batch>,
}

impl CountWriter {
    /// Creates the job that writes `counts` to `database`. `writer` is an ID that must be unique to this process.
    pub(crate) fn new(counts: Arc<Counts>, database: Database, writer: [u8; 16]) -> Self {
        Self { counts, database, writer, batch_number: 0, batch: None }
    }

    /// Starts writing the counts to the database every `FLUSH_INTERVAL`, and once more at shutdown.
    pub(crate) fn start(self, jobs: &Jobs) {
        let schedule = Schedule::every(FLUSH_INTERVAL).with_final_run();
        jobs.schedule(Job::new("guardrail-counts").uses_database(), schedule, self, |shipper| {
            Box::pin(async move { Ok(shipper.flush_counts().await?) })
        });
    }

    /// Writes all pending counts to the database.
    ///
    /// # Errors
    ///
    /// Returns an error if the database is unavailable. The next call retries the batch.
    async fn flush_counts(&mut self) -> Result<(), sqlx::Error> {
        loop {
            if self.batch.is_none() {
                let next = take(&mut *self.counts.pending.lock());
                if next == Batch::default() {
                    return Ok(());
                }
                (self.batch_number, self.batch) = (self.batch_number + 1, Some(next));
            }
            if let Some(batch) = &self.batch {
                self.write(batch).await?;
            }
            self.batch = None;
        }
    }

    async fn write(&self, batch: &Batch) -> Result<(), sqlx::Error> {
        let mut change = self.database.begin().await?;
        let mark_batch = sql("INSERT INTO firewall_writers (writer, batch, at) VALUES ($1, $2, $3) \
                         ON CONFLICT (writer) DO UPDATE SET batch = excluded.batch, at = excluded.at \
                         WHERE firewall_writers.batch < excluded.batch");
        let mark_batch = mark_batch.bind(self.writer).bind(self.batch_number).bind(base::clock::wall_us());
        if change.run(mark_batch).await? == 0 {
            // An earlier attempt committed this batch, but its acknowledgment was lost.
            return Ok(());
        }
        let counts = batch.counts.iter().map(|((hour, rule, mode), [requests, found])| {
            move |query: Query| query.bind(*hour).bind(&**rule).bind(*mode).bind(*requests).bind(*found)
        });
        upsert_counts(&mut change, "firewall_counts", &["hour", "rule", "mode"], &["requests", "found"], counts)
            .await?;
        let blocks = batch.blocks.iter().map(|((rule, team), blocked)| {
            let team = team.map(hex::encode).unwrap_or_default();
            move |query: Query| query.bind(&**rule).bind(team.as_str()).bind(*blocked)
        });
        upsert_counts(&mut change, "firewall_refusals", &["rule", "team"], &["refused"], blocks).await?;
        change.commit().await
    }
}

/// Upserts rows into `table`, adding the `amounts` columns to those of any existing row with the same `keys`. Each item
/// of `rows` binds one row's values. The rows must have distinct keys, and all nodes must write them in the same order
/// to prevent deadlocks.
async fn upsert_counts(
    change: &mut DbTransaction,
    table: &'static str,
    keys: &[&'static str],
    amounts: &[&'static str],
    rows: impl Iterator<Item = impl FnOnce(Query) -> Query>,
) -> Result<(), sqlx::Error> {
    let columns = [keys, amounts].concat();
    let width = columns.len();
    let sums = amounts.iter().map(|amount| format!("{amount} = {table}.{amount} + excluded.{amount}"));
    let sums = sums.collect::<Vec<_>>().join(", ");
    let mut rows: Vec<_> = rows.collect();
    while !rows.is_empty() {
        // Use power-of-two sizes to limit the number of prepared statements.
        let count = (1 << rows.len().ilog2()).min(ROWS_MAX);
        let row = |row| (1..=width).map(move |column| format!("${}", row * width + column));
        let values = (0..count).map(|number| format!("({})", row(number).collect::<Vec<_>>().join(", ")));
        let statement = dynamic_sql(format!(
            "INSERT INTO {table} ({}) VALUES {} ON CONFLICT ({}) DO UPDATE SET {sums}",
            columns.join(", "),
            values.collect::<Vec<_>>().join(", "),
            keys.join(", "),
        ));
        change.run(rows.drain(..count).fold(statement, |query, bind| bind(query))).await?;
    }
    Ok(())
}

/// The match counts of one rule in one mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleCount {
    /// The name of the rule.
    pub rule: String,
    /// The mode in which the rule matched.
    pub mode: String,
    /// The number of requests with at least one match.
    pub requests: u64,
    /// The total number of matches.
    pub matches: u64,
}

/// Returns the cluster-wide match counts by rule for a range of hours since the Unix epoch.
pub async fn counts_by_rule(database: &Database, hours: Range<u64>) -> Result<Vec<RuleCount>, sqlx::Error> {
    let query =
        sql("SELECT rule, mode, CAST(sum(requests) AS BIGINT) AS requests, CAST(sum(found) AS BIGINT) AS found \
                     FROM firewall_counts WHERE hour >= $1 AND hour < $2 GROUP BY rule, mode ORDER BY rule, mode");
    let read = |row: &Row| {
        let requests = row.unsigned("requests")?;
        let found = row.unsigned("found")?;
        Ok(RuleCount { rule: row.text("rule")?, mode: row.text("mode")?, requests, matches: found })
    };
    database.fetch_all(query.bind(hours.start).bind(hours.end)).await?.iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(of: &[(&str, Mode)]) -> Findings {
        let mut findings = Findings::default();
        of.iter().for_each(|(rule, mode)| findings.add(&(*rule).into(), *mode));
        findings
    }

    fn counts() -> (Arc<Counts>, Registry) {
        let registry = Registry::new();
        (Arc::new(Counts::new(&registry).unwrap()), registry)
    }

    async fn all(database: &Database) -> Vec<(String, String, u64, u64)> {
        let found = counts_by_rule(database, 0..u64::MAX).await.unwrap();
        found.into_iter().map(|count| (count.rule, count.mode, count.requests, count.matches)).collect()
    }

    fn row(rule: &str, mode: &str, requests: u64, found: u64) -> (String, String, u64, u64) {
        (rule.to_owned(), mode.to_owned(), requests, found)
    }

    #[tokio::test]
    async fn counts_of_all_nodes_are_added_once_on_both_databases() {
        let dir = tempfile::tempdir().unwrap();
        let server = support::PostgresServer::start().unwrap();
        let sqlite = format!("sqlite:{}", dir.path().join("i.db").display());
        for url in [sqlite, server.create_database("counts").unwrap()] {
            let database = Database::open(&url).await.unwrap();
            let nodes = [1, 2].map(|node| CountWriter::new(counts().0, database.clone(), [node; 16]));
            for mut node in nodes {
                node.counts.record(&findings(&[
                    ("email", Mode::Redact),
                    ("email", Mode::Redact),
                    ("card", Mode::Monitor),
                ]));
                node.counts.record(&findings(&[("email", Mode::Redact)]));
                node.flush_counts().await.unwrap();
                node.counts.record(&findings(&[("email", Mode::Redact)]));
                node.flush_counts().await.unwrap();
                // Without new counts, nothing is written.
                node.flush_counts().await.unwrap();
            }
            assert_eq!(all(&database).await, [row("card", "monitor", 2, 2), row("email", "redact", 6, 8)]);
            let now = base::clock::wall_us() / HOUR_US;
            assert!(counts_by_rule(&database, 0..now - 1).await.unwrap().is_empty());
        }
    }

    #[test]
    fn a_chunked_response_counts_as_one_request() {
        let counts = counts().0;
        let of_request = findings(&[("email", Mode::Redact)]);
        counts.record(&of_request);
        let answer = ResponseCounts::new(counts.clone(), &of_request);
        for _ in 0..3 {
            answer.record(&findings(&[("email", Mode::Redact), ("card", Mode::Monitor), ("card", Mode::Monitor)]));
        }
        let waiting = counts.pending.lock();
        let counted: Vec<_> = waiting.counts.iter().map(|((_, rule, _), count)| (&**rule, *count)).collect();
        assert_eq!(counted, [("card", [1, 6]), ("email", [1, 4])]);
    }

    #[tokio::test]
    async fn a_batch_committed_without_acknowledgment_is_not_added_again() {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(&format!("sqlite:{}", dir.path().join("i.db").display())).await.unwrap();
        let mut node = CountWriter::new(counts().0, database.clone(), [1; 16]);
        node.counts.record(&findings(&[("email", Mode::Enforce)]));
        let batch = node.counts.pending.lock().clone();
        node.flush_counts().await.unwrap();
        // Simulate a connection that broke before the acknowledgment arrived.
        node.batch = Some(batch);
        node.counts.record(&findings(&[("email", Mode::Enforce)]));
        node.flush_counts().await.unwrap();
        assert_eq!(all(&database).await, [row("email", "enforce", 2, 2)]);
    }

    #[tokio::test]
    async fn counts_stay_in_memory_when_the_database_write_fails() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("i.db").display());
        let database = Database::open(&url).await.unwrap();
        let mut node = CountWriter::new(counts().0, database.clone(), [1; 16]);
        // Use more rules than fit in one statement.
        let rules = (0..100).map(|rule| format!("rule_{rule:02}")).collect::<Vec<_>>();
        rules.iter().for_each(|rule| node.counts.record(&findings(&[(rule, Mode::Monitor)])));
        database.close().await;
        node.flush_counts().await.unwrap_err();
        node.counts.record(&findings(&[(&rules[0], Mode::Monitor)]));
        node.flush_counts().await.unwrap_err();
        node.database = Database::open(&url).await.unwrap();
        node.flush_counts().await.unwrap();
        let found = all(&node.database).await;
        assert_eq!((found.len(), &found[0]), (100, &row("rule_00", "monitor", 2, 2)));
        assert_eq!(found[99], row("rule_99", "monitor", 1, 1));
    }

    #[tokio::test]
    async fn remaining_counts_are_written_at_shutdown() {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(&format!("sqlite:{}", dir.path().join("i.db").display())).await.unwrap();
        let node = CountWriter::new(counts().0, database.clone(), [1; 16]);
        node.counts.record(&findings(&[("email", Mode::Monitor)]));
        let jobs = Jobs::default();
        node.start(&jobs);
        jobs.stop().await;
        assert_eq!(all(&database).await, [row("email", "monitor", 1, 1)]);
    }

    #[test]
    fn metrics_report_matches_and_rejections() {
        let (counts, registry) = counts();
        counts.record(&findings(&[("email", Mode::Enforce), ("email", Mode::Enforce)]));
        counts.record_block(&"email".into(), None);
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        for line in [
            r#"tokligence_firewall_found_total{mode="enforce",rule="email"} 2"#,
            r#"tokligence_firewall_blocked_total{rule="email"} 1"#,
        ] {
            assert!(text.contains(line), "{line}\n{text}");
        }
    }
}
