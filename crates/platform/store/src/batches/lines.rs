//! SQL storage for the lines of a batch. Workers claim lines and report results. Only the first result for a line is
//! stored, whichever worker reports it.
//!
//! The `state` column of a line is 0 (pending), 1 (claimed), 2 (successful), 3 (failed) or 4 (sent twice, and both
//! times the worker died before it stored a result).

use super::{Batch, BatchStore, DbFuture, EndReason, Id, Totals, Worker, commit, lock};
use crate::db::DbTransaction;
use crate::db::encrypted_text::{read_text, stored_text};
use crate::db::sql::{Query, Row, Value, decode_error, dynamic_sql, positional_sql, sql, sql_with_list};
use gateway_config::encryption;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The number of batch lines that one bulk `INSERT` statement writes. The next constant, `RESULTS_PER_UPDATE`, is the
/// equivalent for the `UPDATE` statement that stores results.
const LINES_PER_INSERT: usize = 500;
const RESULTS_PER_UPDATE: usize = 16;

/// The maximum number of batch lines that one SQL statement refers to in its `IN` list. Marking lines as sent uses the
/// smaller `SENT_PER_UPDATE`, because that statement delays the upstream requests.
const LINES_PER_QUERY: usize = 512;
const SENT_PER_UPDATE: usize = 8;

/// The maximum number of lines that are read at a time. `READ_BYTES_MAX` limits the size of their results.
const READ_LINES_MAX: u64 = 1_000;
const READ_BYTES_MAX: u64 = 8 << 20;

/// The time in microseconds for which a batch keeps waiting for results from a provider's batch API after the batch's
/// completion window has ended.
const REMOTE_GRACE_US: u64 = 2 * 3_600_000_000;

/// One line (request) of a batch's input file, to be inserted with a new batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewLine {
    /// The client's ID for the line, as a JSON string.
    pub custom_id: String,
    /// The byte offset of the line in the file.
    pub offset: u64,
    /// The length of the line, in bytes.
    pub bytes: u64,
}

/// One line (request) of a batch's input file that a worker has claimed for processing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Line {
    /// The zero-based index of the line.
    pub number: u64,
    /// The byte offset of the line in the file.
    pub offset: u64,
    /// The length of the line, in bytes.
    pub bytes: u64,
    /// The ID of the provider's batch to which this line was submitted, or `None` if it was never submitted. An empty
    /// string means that it was submitted but the provider returned no response for it.
    pub remote_batch_id: Option<String>,
}

/// The result of one line, as a worker reports it.
#[derive(Clone, Debug, Default)]
pub struct LineResult {
    /// The index of the line.
    pub number: u64,
    /// The counts, tokens and costs of this one line, to be added to the batch's totals.
    pub totals: Totals,
    /// The content to write for this line in the batch's result file.
    pub text: Vec<u8>,
}

/// The progress report that a batch worker writes each time it synchronizes with the database. It delivers results,
/// releases lines and claims new lines.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The ID of the worker.
    pub worker: u64,
    /// The node and process of a worker that is joining the batch. Set only in the worker's first report.
    pub joining_worker: Option<Worker>,
    /// The results of finished lines.
    pub results: Vec<LineResult>,
    /// The indexes of the lines that the worker gives back without having sent them upstream, so that any worker can
    /// claim them.
    pub released_lines: Vec<u64>,
    /// The indexes of the lines for which the provider's batch API returned no response. They are requeued.
    pub lines_without_response: Vec<u64>,
    /// A change to the paused state: `Some(Some(reason))` pauses the batch, `Some(None)` resumes it, and `None` changes
    /// nothing.
    pub paused: Option<Option<String>>,
    /// The indexes of all lines that the worker has claimed, according to its own state. Set only if the worker cannot
    /// tell whether its previous report was committed. The store then releases any other lines that are assigned to the
    /// worker.
    pub held_lines: Option<BTreeSet<u64>>,
    /// The maximum number of new lines to assign to the worker.
    pub claim_count: u64,
    /// The exclusive upper bound on the indexes of the lines to claim.
    pub claim_before: u64,
    /// Whether the worker is leaving the batch, which releases all of its lines.
    pub is_leaving: bool,
    /// The current time, in microseconds since the Unix epoch.
    pub now: u64,
}

/// The store's response to a batch worker's report, with the batch's state and the newly assigned lines.
#[derive(Clone, Debug)]
pub struct WorkAssignment {
    /// The current state of the batch. If the reporting worker is not in `batch.progress.workers`, that worker has been
    /// declared dead.
    pub batch: Batch,
    /// The lines that were assigned to the worker in response to this report.
    pub claimed_lines: Vec<Line>,
}

/// The stored result of a line, as it is read when the batch ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredResult {
    /// The index of the line.
    pub number: u64,
    /// The client's ID for the line, as a JSON string.
    pub custom_id: String,
    /// The outcome of the line.
    pub outcome: StoredOutcome,
}

/// The outcome of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredOutcome {
    /// A successful response.
    Response(Vec<u8>),
    /// An error response.
    Error(Vec<u8>),
    /// The line was sent upstream twice, and both times the node died before the result was stored. The line is not
    /// retried again.
    Lost,
    /// The batch ended before the line was run.
    NotRun,
}

impl BatchStore {
    /// Applies a worker's report and assigns more lines to the worker. Returns `None` if the batch does not exist.
    pub fn apply_report<'a>(&'a self, id: Id, report: &'a Report) -> DbFuture<'a, Option<WorkAssignment>> {
        self.with_database(move |database| async move {
            let Some((mut tx, mut batch)) = lock(database, id).await? else { return Ok(None) };
            if batch.progress.ended_at.is_some() {
                return Ok(Some(WorkAssignment { batch, claimed_lines: Vec::new() }));
            }
            record_heartbeat(&mut tx, &mut batch, report).await?;
            let mut claimed = Vec::new();
            if batch.progress.finalizing_at.is_none() {
                store_results(&mut tx, &mut batch, &report.results).await?;
                release_lines(&mut tx, id, report).await?;
                let progress = &mut batch.progress;
                if let Some(paused) = report.paused.as_ref().filter(|_| progress.ending.is_none()) {
                    progress.paused.clone_from(paused);
                }
                if report.now >= batch.params.expires_at && progress.totals.finished_lines() < batch.params.lines {
                    progress.stop_new_lines(EndReason::Expired, report.now);
                }
                if report.claim_count > 0 && progress.workers.contains_key(&report.worker) {
                    claimed = claim_lines(&mut tx, &batch, report).await?;
                }
                if is_finished(&mut tx, &batch, report.now).await? {
                    batch.progress.finalizing_at = Some(report.now);
                }
            }
            commit(tx, &batch).await?;
            Ok(Some(WorkAssignment { batch, claimed_lines: claimed }))
        })
    }

    /// Declares a worker dead and requeues its lines. `beat` is the last observed value of the worker's heartbeat
    /// counter. If the counter has changed since, the worker is still alive and nothing happens.
    pub fn mark_worker_dead(&self, id: Id, worker: u64, beat: u64) -> DbFuture<'_, ()> {
        self.with_database(move |database| async move {
            let Some((mut tx, mut batch)) = lock(database, id).await? else { return Ok(()) };
            if batch.progress.workers.get(&worker).is_some_and(|known| known.beat == beat) {
                requeue_lost_lines(&mut tx, &mut batch, worker).await?;
            }
            commit(tx, &batch).await
        })
    }

    /// Sets the "sent upstream" flag of the given batch lines to `is_sent`. Only lines that are still claimed by
    /// `worker` are updated, and their indexes are returned.
    pub fn mark_sent<'a>(&'a self, id: Id, worker: u64, lines: &'a [u64], is_sent: bool) -> DbFuture<'a, Vec<u64>> {
        const UPDATE: &str = "UPDATE batch_lines SET is_sent = $1 \
                              WHERE batch_id = $2 AND line IN ($4, $5, $6, $7, $8, $9, $10, $11) AND worker = $3 AND state + 0 = 1 \
                              RETURNING line";
        self.with_database(move |database| async move {
            let mut tx = database.begin().await?;
            let mut noted = Vec::new();
            for lines in lines.chunks(SENT_PER_UPDATE) {
                let update = sql(UPDATE).bind(u64::from(is_sent)).bind(id).bind(worker);
                let lines = lines.iter().copied().cycle().take(SENT_PER_UPDATE).map(Value::from);
                for row in tx.fetch_all(update.bind_all(lines.collect::<Vec<_>>())).await? {
                    noted.push(row.unsigned("line")?);
                }
            }
            tx.commit().await.map(|()| noted)
        })
    }

    /// Records that the given `lines` of batch `id` were submitted in the provider's batch with the ID `remote`.
    pub fn set_remote_id<'a>(&'a self, id: Id, lines: &'a [u64], remote: &'a str) -> DbFuture<'a, ()> {
        self.with_database(move |database| async move {
            let Some((mut change, _)) = lock(database, id).await? else { return Ok(()) };
            for lines in lines.chunks(LINES_PER_QUERY) {
                let text = "UPDATE batch_lines SET remote = $514 WHERE batch_id = $513 AND line IN ({})";
                change.run(query_for_lines(text, lines).bind(id).bind(remote)).await?;
            }
            change.commit().await
        })
    }

    /// Returns the next page of lines with their results, starting at index `from`. The page is empty after the last
    /// line.
    pub fn results(&self, id: Id, from: u64) -> DbFuture<'_, Vec<StoredResult>> {
        self.with_database(move |database| async move {
            let sizes =
                sql("SELECT line, CAST(coalesce(octet_length(result), 0) AS BIGINT) AS bytes FROM batch_lines \
                             WHERE batch_id = $1 AND line >= $2 ORDER BY line LIMIT $3");
            let mut end = from;
            let mut bytes = 0;
            for row in database.fetch_all(sizes.bind(id).bind(from).bind(READ_LINES_MAX)).await? {
                if bytes < READ_BYTES_MAX {
                    (end, bytes) = (row.unsigned("line")? + 1, bytes + row.unsigned("bytes")?);
                }
            }
            let query = sql("SELECT line, custom_id, state, result FROM batch_lines \
                             WHERE batch_id = $1 AND line >= $2 AND line < $3 ORDER BY line");
            database
                .fetch_all(query.bind(id).bind(from).bind(end))
                .await?
                .iter()
                .map(|row| read_result(id, row))
                .collect()
        })
    }
}

pub(super) async fn insert(tx: &mut DbTransaction, id: Id, lines: &[NewLine]) -> Result<(), sqlx::Error> {
    const INSERT_PREFIX: &str = "INSERT INTO batch_lines (batch_id, line, custom_id, start, bytes) VALUES";
    static BULK_INSERT_SQL: LazyLock<[String; 2]> = LazyLock::new(|| {
        let row = |at: usize| format!("(${}, ${}, ${}, ${}, ${})", at + 1, at + 2, at + 3, at + 4, at + 5);
        let numbered: Vec<_> = (0..LINES_PER_INSERT).map(|line| row(5 * line)).collect();
        [numbered.join(", "), ["(?, ?, ?, ?, ?)"; LINES_PER_INSERT].join(", ")]
            .map(|rows| format!("{INSERT_PREFIX} {rows}"))
    });
    let mut number = 0;
    let mut values = |lines: &[NewLine]| {
        let mut values: Vec<Value> = Vec::with_capacity(5 * lines.len());
        for line in lines {
            let custom_id = stored_text(&encryption_context(id, number), &line.custom_id);
            values.extend([id.into(), Value::from(number), custom_id.as_str().into()]);
            values.extend([line.offset, line.bytes].map(Value::from));
            number += 1_u64;
        }
        values
    };
    let full_chunks = lines.chunks_exact(LINES_PER_INSERT);
    let rest = full_chunks.remainder();
    for lines in full_chunks {
        tx.run(positional_sql(&BULK_INSERT_SQL[0], &BULK_INSERT_SQL[1]).bind_all(values(lines))).await?;
    }
    for line in rest.chunks(1) {
        tx.run(dynamic_sql(format!("{INSERT_PREFIX} ($1, $2, $3, $4, $5)")).bind_all(values(line))).await?;
    }
    Ok(())
}

/// Records a worker's join, heartbeat or departure. When a node's new process joins, the workers of its earlier
/// processes are declared dead immediately.
async fn record_heartbeat(tx: &mut DbTransaction, batch: &mut Batch, report: &Report) -> Result<(), sqlx::Error> {
    if let Some(this_worker) = report.joining_worker {
        let is_earlier = |known: &Worker| known.node == this_worker.node && known.process != this_worker.process;
        let workers = batch.progress.workers.iter();
        let earlier: Vec<u64> = workers.filter(|(_, known)| is_earlier(known)).map(|(&worker, _)| worker).collect();
        for worker in earlier {
            requeue_lost_lines(tx, batch, worker).await?;
        }
        batch.progress.workers.insert(report.worker, this_worker);
    }
    if report.is_leaving {
        batch.progress.workers.remove(&report.worker);
    }
    if let Some(this_worker) = batch.progress.workers.get_mut(&report.worker) {
        this_worker.beat += 1;
    }
    Ok(())
}

/// Removes a dead worker from the batch and requeues the lines that it had claimed. If this is the second time that a
/// worker died after sending a line upstream, that line is marked as failed instead.
async fn requeue_lost_lines(tx: &mut DbTransaction, batch: &mut Batch, worker: u64) -> Result<(), sqlx::Error> {
    batch.progress.workers.remove(&worker);
    let mark_lost = sql("UPDATE batch_lines SET state = 4 \
                     WHERE batch_id = $1 AND state = 1 AND worker = $2 AND is_sent = 1 AND was_lost = 1 RETURNING bytes");
    for row in tx.fetch_all(mark_lost.bind(batch.id).bind(worker)).await? {
        batch.progress.totals.add(&Totals { failed: 1, bytes: row.unsigned("bytes")?, ..Totals::default() });
    }
    let others = sql("UPDATE batch_lines SET state = 0, was_lost = was_lost + is_sent, is_sent = 0 \
                      WHERE batch_id = $1 AND state = 1 AND worker = $2");
    tx.run(others.bind(batch.id).bind(worker)).await.map(drop)
}

async fn store_results(tx: &mut DbTransaction, batch: &mut Batch, results: &[LineResult]) -> Result<(), sqlx::Error> {
    static UPDATE_SQL: LazyLock<String> = LazyLock::new(|| {
        let of_each =
            |part: &dyn Fn(usize) -> String| (0..RESULTS_PER_UPDATE).map(|at| part(3 * at + 2)).collect::<Vec<_>>();
        let case = |offset: usize| of_each(&|at| format!("WHEN ${at} THEN ${}", at + offset)).join(" ");
        format!(
            "UPDATE batch_lines SET state = CASE line {} END, result = CASE line {} END \
             WHERE batch_id = $1 AND line IN ({}) AND state + 0 < 2 RETURNING line",
            case(1),
            case(2),
            of_each(&|at| format!("${at}")).join(", ")
        )
    });
    for results in results.chunks(RESULTS_PER_UPDATE) {
        let values = (0..RESULTS_PER_UPDATE).flat_map(|at| match results.get(at) {
            Some(result) => {
                let state: u64 = if result.totals.answered > 0 { 2 } else { 3 };
                let text = encryption::encrypt(&encryption_context(batch.id, result.number), &result.text);
                [result.number.into(), state.into(), Value::Bytes(Some(text))]
            }
            None => [Value::from(-1_i64), Value::Integer(None), Value::Bytes(None)],
        });
        let update = sql(&UPDATE_SQL).bind(batch.id).bind_all(values.collect::<Vec<_>>());
        for row in tx.fetch_all(update).await? {
            let number = row.unsigned("line")?;
            if let Some(result) = results.iter().find(|result| result.number == number) {
                batch.progress.totals.add(&result.totals);
            }
        }
    }
    Ok(())
}

async fn release_lines(tx: &mut DbTransaction, id: Id, report: &Report) -> Result<(), sqlx::Error> {
    const RELEASE_SQL: &str = "UPDATE batch_lines SET state = 0, is_sent = 0 \
                        WHERE batch_id = $513 AND line IN ({}) AND worker = $514 AND state + 0 = 1";
    const RELEASE_REMOTE_SQL: &str = "UPDATE batch_lines SET state = 0, remote = '' \
                              WHERE batch_id = $513 AND line IN ({}) AND worker = $514 AND state + 0 = 1";
    let mut unknown = Vec::new();
    if let Some(held_lines) = &report.held_lines {
        let all = sql("SELECT line FROM batch_lines WHERE batch_id = $1 AND state = 1 AND worker = $2");
        for row in tx.fetch_all(all.bind(id).bind(report.worker)).await? {
            unknown.extend(Some(row.unsigned("line")?).filter(|line| !held_lines.contains(line)));
        }
    }
    for (text, lines) in [
        (RELEASE_SQL, &unknown),
        (RELEASE_SQL, &report.released_lines),
        (RELEASE_REMOTE_SQL, &report.lines_without_response),
    ] {
        for lines in lines.chunks(LINES_PER_QUERY) {
            tx.run(query_for_lines(text, lines).bind(id).bind(report.worker)).await?;
        }
    }
    if report.is_leaving {
        let all =
            sql("UPDATE batch_lines SET state = 0, is_sent = 0 WHERE batch_id = $1 AND state = 1 AND worker = $2");
        tx.run(all.bind(id).bind(report.worker)).await?;
    }
    Ok(())
}

/// Assigns the lowest-numbered pending lines to the reporting worker, and returns them. If the batch is ending, only
/// lines that were already submitted to a provider's batch API are assigned, because their usage must still be
/// recorded.
async fn claim_lines(tx: &mut DbTransaction, batch: &Batch, report: &Report) -> Result<Vec<Line>, sqlx::Error> {
    let (which, before) = match batch.progress.ending {
        None => ("", report.claim_before),
        Some(_) if may_have_remote_results(batch, report.now) => ("AND remote <> ''", u64::MAX),
        Some(_) => return Ok(Vec::new()),
    };
    let first = format!(
        "SELECT line, start, bytes, remote FROM batch_lines \
         WHERE batch_id = $1 AND state = 0 AND line < $2 {which} ORDER BY line LIMIT $3"
    );
    let mut claimed = Vec::new();
    for row in tx.fetch_all(dynamic_sql(first).bind(batch.id).bind(before).bind(report.claim_count)).await? {
        let number = row.unsigned("line")?;
        let start = row.unsigned("start")?;
        let bytes = row.unsigned("bytes")?;
        claimed.push(Line { number, offset: start, bytes, remote_batch_id: row.optional_text("remote")? });
    }
    if let Some((first, last)) = claimed.first().zip(claimed.last()) {
        let update = format!(
            "UPDATE batch_lines SET state = 1, worker = $2 WHERE batch_id = $1 AND state = 0 AND line >= $3 AND line <= $4 {which}"
        );
        tx.run(dynamic_sql(update).bind(batch.id).bind(report.worker).bind(first.number).bind(last.number)).await?;
    }
    Ok(claimed)
}

fn may_have_remote_results(batch: &Batch, now: u64) -> bool {
    batch.progress.service.is_some() && now < batch.params.expires_at + REMOTE_GRACE_US
}

/// Returns whether the batch expects no more results, because every line has a result, or because the batch is ending
/// and no line is still being processed. An ending batch stops waiting `REMOTE_GRACE_US` after its completion window.
async fn is_finished(tx: &mut DbTransaction, batch: &Batch, now: u64) -> Result<bool, sqlx::Error> {
    if batch.progress.totals.finished_lines() >= batch.params.lines {
        return Ok(true);
    }
    if batch.progress.ending.is_none() {
        return Ok(false);
    }
    if now >= batch.params.expires_at + REMOTE_GRACE_US {
        return Ok(true);
    }
    let claimed = sql("SELECT line FROM batch_lines WHERE batch_id = $1 AND state = 1 LIMIT 1");
    let remote = sql("SELECT line FROM batch_lines WHERE batch_id = $1 AND state = 0 AND remote <> '' LIMIT 1");
    Ok(tx.fetch_optional(claimed.bind(batch.id)).await?.is_none()
        && !(may_have_remote_results(batch, now) && tx.fetch_optional(remote.bind(batch.id)).await?.is_some()))
}

/// Builds a statement from `text`, replacing `{}` with a list of exactly [`LINES_PER_QUERY`] parameters. The line
/// indexes in `lines` are repeated to fill the list, so that the statement text is always the same.
fn query_for_lines(text: &'static str, lines: &[u64]) -> Query {
    sql_with_list(text, lines.iter().copied().cycle().take(LINES_PER_QUERY))
}

/// Returns the associated data for encrypting a batch line's values. It consists of the batch ID and line index, so
/// that one line's result cannot be substituted for another's.
fn encryption_context(id: Id, line: u64) -> String {
    format!("{}/{line}", hex::encode(id))
}

fn read_result(id: Id, row: &Row) -> Result<StoredResult, sqlx::Error> {
    let number = row.unsigned("line")?;
    let text = || {
        let decrypted =
            encryption::decrypt(&encryption_context(id, number), row.optional_blob("result")?.unwrap_or_default());
        decrypted.map_err(|_| decode_error("result", "is encrypted with a key that this node does not have"))
    };
    let outcome = match row.unsigned("state")? {
        2 => StoredOutcome::Response(text()?),
        3 => StoredOutcome::Error(text()?),
        4 => StoredOutcome::Lost,
        _ => StoredOutcome::NotRun,
    };
    Ok(StoredResult { number, custom_id: read_text(row, "custom_id", &encryption_context(id, number))?, outcome })
}
