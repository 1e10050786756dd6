//! SQL storage for the lines of a batch. Workers claim lines and report results. Only the first result for a line is
//! stored, whichever worker reports it.

use super::{Asked, Batch, BatchStore, Ending, Id, Totals, Worker, commit, lock};
use crate::db::Change;
use crate::db::sql::{Query, Row, Value, sql, sql_among, sql_in_order, sql_of, unreadable};
use gateway_config::encryption;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The number of lines that one statement inserts. `WRITTEN` is the number of results that one statement writes.
const INSERTED: usize = 500;
const WRITTEN: usize = 16;

/// The number of lines that one statement lists. `NOTED` is the same for the statement that runs between the admission
/// of lines and their upstream requests.
const NAMED: usize = 512;
const NOTED: usize = 8;

/// The maximum number of lines that are read at a time. `READ_BYTES_MAX` limits the size of their results.
const READ_MAX: u64 = 1_000;
const READ_BYTES_MAX: u64 = 8 << 20;

/// The time for which a batch keeps waiting for lines at a provider after its completion window has ended.
const REMOTE_US: u64 = 2 * 3_600_000_000;

/// A line of an input file, to be inserted with a new batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewLine {
    /// The client's ID for the line, as a JSON string.
    pub custom_id: String,
    /// The byte offset of the line in the file.
    pub start: u64,
    /// The length of the line.
    pub bytes: u64,
}

/// A line that a worker has claimed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Line {
    /// The zero-based index of the line.
    pub number: u64,
    /// The byte offset of the line in the file.
    pub start: u64,
    /// The length of the line.
    pub bytes: u64,
    /// The ID of the provider's batch that contains the line. It is empty if the provider returned no response for the
    /// line.
    pub remote: Option<String>,
}

/// The result of one line, as a worker reports it.
#[derive(Clone, Debug, Default)]
pub struct LineResult {
    /// The index of the line.
    pub number: u64,
    /// The amounts that the line adds to the batch's totals.
    pub totals: Totals,
    /// The line's content in the result file.
    pub text: Vec<u8>,
}

/// The report that a worker submits on each turn.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The ID of the worker.
    pub worker: u64,
    /// The worker's identity, which is set on its first turn.
    pub joins: Option<Worker>,
    /// The results of finished lines.
    pub results: Vec<LineResult>,
    /// The lines that the worker releases without having sent them upstream.
    pub given_back: Vec<u64>,
    /// The lines for which a provider's batch service returned no response.
    pub unanswered: Vec<u64>,
    /// A change to the paused state: `Some(Some(reason))` pauses the batch, `Some(None)` resumes it, and `None` changes
    /// nothing.
    pub paused: Option<Option<String>>,
    /// All lines that the worker knows it holds, set after a turn with an unknown outcome. Any other lines assigned to
    /// the worker are released.
    pub holds: Option<BTreeSet<u64>>,
    /// The number of lines to claim.
    pub wanted: u64,
    /// The exclusive upper bound on the indexes of the lines to claim.
    pub before: u64,
    /// Whether the worker releases all its lines and leaves the batch.
    pub leaves: bool,
    /// The current time.
    pub now: u64,
}

/// The response to a worker's report.
#[derive(Clone, Debug)]
pub struct Turn {
    /// The current state of the batch. A worker that is missing from the batch's workers has been declared dead.
    pub batch: Batch,
    /// The lines that the worker has claimed.
    pub taken: Vec<Line>,
}

/// The stored result of a line, as it is read when the batch ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredResult {
    /// The index of the line.
    pub number: u64,
    /// The client's ID for the line, as a JSON string.
    pub custom_id: String,
    /// The outcome of the line.
    pub written: Written,
}

/// The outcome of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    /// A successful response.
    Answer(Vec<u8>),
    /// An error response.
    Error(Vec<u8>),
    /// Two nodes died while an upstream request for the line was in flight.
    Lost,
    /// The line did not run.
    Nothing,
}

impl BatchStore {
    /// Applies a worker's report and assigns more lines to the worker. Returns `None` if the batch does not exist.
    pub fn turn<'a>(&'a self, id: Id, report: &'a Report) -> Asked<'a, Option<Turn>> {
        self.ask(move |database| async move {
            let Some((mut change, mut batch)) = lock(database, id).await? else { return Ok(None) };
            if batch.progress.ended_at.is_some() {
                return Ok(Some(Turn { batch, taken: Vec::new() }));
            }
            attend(&mut change, &mut batch, report).await?;
            let mut taken = Vec::new();
            if batch.progress.finalizing_at.is_none() {
                note_results(&mut change, &mut batch, &report.results).await?;
                give_back(&mut change, id, report).await?;
                let progress = &mut batch.progress;
                if let Some(paused) = report.paused.as_ref().filter(|_| progress.ending.is_none()) {
                    progress.paused.clone_from(paused);
                }
                if report.now >= batch.terms.expires_at && progress.totals.done() < batch.terms.lines {
                    progress.close(Ending::Expired, report.now);
                }
                if report.wanted > 0 && progress.workers.contains_key(&report.worker) {
                    taken = take(&mut change, &batch, report).await?;
                }
                if is_over(&mut change, &batch, report.now).await? {
                    batch.progress.finalizing_at = Some(report.now);
                }
            }
            commit(change, &batch).await?;
            Ok(Some(Turn { batch, taken }))
        })
    }

    /// Declares a worker dead, unless its heartbeat counter has advanced past `beat`.
    pub fn lose(&self, id: Id, worker: u64, beat: u64) -> Asked<'_, ()> {
        self.ask(move |database| async move {
            let Some((mut change, mut batch)) = lock(database, id).await? else { return Ok(()) };
            if batch.progress.workers.get(&worker).is_some_and(|known| known.beat == beat) {
                lose(&mut change, &mut batch, worker).await?;
            }
            commit(change, &batch).await
        })
    }

    /// Marks lines as sent upstream, or clears the mark. Returns the lines that still belong to this worker.
    pub fn note_sent<'a>(&'a self, id: Id, worker: u64, lines: &'a [u64], is_sent: bool) -> Asked<'a, Vec<u64>> {
        const UPDATE: &str = "UPDATE batch_lines SET is_sent = $1 \
                              WHERE batch_id = $2 AND line IN ($4, $5, $6, $7, $8, $9, $10, $11) AND worker = $3 AND state + 0 = 1 \
                              RETURNING line";
        self.ask(move |database| async move {
            let mut change = database.begin().await?;
            let mut noted = Vec::new();
            for lines in lines.chunks(NOTED) {
                let update = sql(UPDATE).bind(u64::from(is_sent)).bind(id).bind(worker);
                let lines = lines.iter().copied().cycle().take(NOTED).map(Value::from);
                for row in change.all(update.bind_all(lines.collect::<Vec<_>>())).await? {
                    noted.push(row.whole("line")?);
                }
            }
            change.commit().await.map(|()| noted)
        })
    }

    /// Records the ID of the provider's batch that contains these lines.
    pub fn note_remote<'a>(&'a self, id: Id, lines: &'a [u64], remote: &'a str) -> Asked<'a, ()> {
        self.ask(move |database| async move {
            let Some((mut change, _)) = lock(database, id).await? else { return Ok(()) };
            for lines in lines.chunks(NAMED) {
                let text = "UPDATE batch_lines SET remote = $514 WHERE batch_id = $513 AND line IN ({})";
                change.run(among(text, lines).bind(id).bind(remote)).await?;
            }
            change.commit().await
        })
    }

    /// Returns the next page of lines with their results, starting at index `from`. The page is empty after the last
    /// line.
    pub fn results(&self, id: Id, from: u64) -> Asked<'_, Vec<StoredResult>> {
        self.ask(move |database| async move {
            let sizes =
                sql("SELECT line, CAST(coalesce(octet_length(result), 0) AS BIGINT) AS bytes FROM batch_lines \
                             WHERE batch_id = $1 AND line >= $2 ORDER BY line LIMIT $3");
            let mut end = from;
            let mut bytes = 0;
            for row in database.all(sizes.bind(id).bind(from).bind(READ_MAX)).await? {
                if bytes < READ_BYTES_MAX {
                    (end, bytes) = (row.whole("line")? + 1, bytes + row.whole("bytes")?);
                }
            }
            let query = sql("SELECT line, custom_id, state, result FROM batch_lines \
                             WHERE batch_id = $1 AND line >= $2 AND line < $3 ORDER BY line");
            database.all(query.bind(id).bind(from).bind(end)).await?.iter().map(|row| stored(id, row)).collect()
        })
    }
}

pub(super) async fn insert(change: &mut Change, id: Id, lines: &[NewLine]) -> Result<(), sqlx::Error> {
    const BEGIN: &str = "INSERT INTO batch_lines (batch_id, line, custom_id, start, bytes) VALUES";
    static MANY: LazyLock<[String; 2]> = LazyLock::new(|| {
        let row = |at: usize| format!("(${}, ${}, ${}, ${}, ${})", at + 1, at + 2, at + 3, at + 4, at + 5);
        let numbered: Vec<_> = (0..INSERTED).map(|line| row(5 * line)).collect();
        [numbered.join(", "), ["(?, ?, ?, ?, ?)"; INSERTED].join(", ")].map(|rows| format!("{BEGIN} {rows}"))
    });
    let mut number = 0;
    let mut values = |lines: &[NewLine]| {
        let mut values: Vec<Value> = Vec::with_capacity(5 * lines.len());
        for line in lines {
            values.extend([id.into(), Value::from(number), line.custom_id.as_str().into()]);
            values.extend([line.start, line.bytes].map(Value::from));
            number += 1_u64;
        }
        values
    };
    let whole = lines.chunks_exact(INSERTED);
    let rest = whole.remainder();
    for lines in whole {
        change.run(sql_in_order(&MANY[0], &MANY[1]).bind_all(values(lines))).await?;
    }
    for line in rest.chunks(1) {
        change.run(sql_of(format!("{BEGIN} ($1, $2, $3, $4, $5)")).bind_all(values(line))).await?;
    }
    Ok(())
}

/// Records a worker's join, heartbeat or departure. When a node's new process joins, the workers of its earlier
/// processes are declared dead immediately.
async fn attend(change: &mut Change, batch: &mut Batch, report: &Report) -> Result<(), sqlx::Error> {
    if let Some(own) = report.joins {
        let is_earlier = |known: &Worker| known.node == own.node && known.process != own.process;
        let workers = batch.progress.workers.iter();
        let earlier: Vec<u64> = workers.filter(|(_, known)| is_earlier(known)).map(|(&worker, _)| worker).collect();
        for worker in earlier {
            lose(change, batch, worker).await?;
        }
        batch.progress.workers.insert(report.worker, own);
    }
    if report.leaves {
        batch.progress.workers.remove(&report.worker);
    }
    if let Some(own) = batch.progress.workers.get_mut(&report.worker) {
        own.beat += 1;
    }
    Ok(())
}

/// Requeues the lines of a dead worker, except for lines whose second attempt was lost with the worker.
async fn lose(change: &mut Change, batch: &mut Batch, worker: u64) -> Result<(), sqlx::Error> {
    batch.progress.workers.remove(&worker);
    let twice = sql("UPDATE batch_lines SET state = 4 \
                     WHERE batch_id = $1 AND state = 1 AND worker = $2 AND is_sent = 1 AND was_lost = 1 RETURNING bytes");
    for row in change.all(twice.bind(batch.id).bind(worker)).await? {
        batch.progress.totals.add(&Totals { failed: 1, bytes: row.whole("bytes")?, ..Totals::default() });
    }
    let others = sql("UPDATE batch_lines SET state = 0, was_lost = was_lost + is_sent, is_sent = 0 \
                      WHERE batch_id = $1 AND state = 1 AND worker = $2");
    change.run(others.bind(batch.id).bind(worker)).await.map(drop)
}

async fn note_results(change: &mut Change, batch: &mut Batch, results: &[LineResult]) -> Result<(), sqlx::Error> {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        let of_each = |part: &dyn Fn(usize) -> String| (0..WRITTEN).map(|at| part(3 * at + 2)).collect::<Vec<_>>();
        let case = |offset: usize| of_each(&|at| format!("WHEN ${at} THEN ${}", at + offset)).join(" ");
        format!(
            "UPDATE batch_lines SET state = CASE line {} END, result = CASE line {} END \
             WHERE batch_id = $1 AND line IN ({}) AND state + 0 < 2 RETURNING line",
            case(1),
            case(2),
            of_each(&|at| format!("${at}")).join(", ")
        )
    });
    for results in results.chunks(WRITTEN) {
        let values = (0..WRITTEN).flat_map(|at| match results.get(at) {
            Some(result) => {
                let state: u64 = if result.totals.answered > 0 { 2 } else { 3 };
                let text = encryption::sealed(&place(batch.id, result.number), &result.text);
                [result.number.into(), state.into(), Value::Bytes(Some(text))]
            }
            None => [Value::from(-1_i64), Value::Whole(None), Value::Bytes(None)],
        });
        let update = sql(&TEXT).bind(batch.id).bind_all(values.collect::<Vec<_>>());
        for row in change.all(update).await? {
            let number = row.whole("line")?;
            if let Some(result) = results.iter().find(|result| result.number == number) {
                batch.progress.totals.add(&result.totals);
            }
        }
    }
    Ok(())
}

async fn give_back(change: &mut Change, id: Id, report: &Report) -> Result<(), sqlx::Error> {
    const SOME: &str = "UPDATE batch_lines SET state = 0, is_sent = 0 \
                        WHERE batch_id = $513 AND line IN ({}) AND worker = $514 AND state + 0 = 1";
    const UNANSWERED: &str = "UPDATE batch_lines SET state = 0, remote = '' \
                              WHERE batch_id = $513 AND line IN ({}) AND worker = $514 AND state + 0 = 1";
    let mut unknown = Vec::new();
    if let Some(holds) = &report.holds {
        let all = sql("SELECT line FROM batch_lines WHERE batch_id = $1 AND state = 1 AND worker = $2");
        for row in change.all(all.bind(id).bind(report.worker)).await? {
            unknown.extend(Some(row.whole("line")?).filter(|line| !holds.contains(line)));
        }
    }
    for (text, lines) in [(SOME, &unknown), (SOME, &report.given_back), (UNANSWERED, &report.unanswered)] {
        for lines in lines.chunks(NAMED) {
            change.run(among(text, lines).bind(id).bind(report.worker)).await?;
        }
    }
    if report.leaves {
        let all =
            sql("UPDATE batch_lines SET state = 0, is_sent = 0 WHERE batch_id = $1 AND state = 1 AND worker = $2");
        change.run(all.bind(id).bind(report.worker)).await?;
    }
    Ok(())
}

/// Assigns the first pending lines to a worker. If the batch is ending, only lines at a provider are assigned, because
/// their usage must still be recorded.
async fn take(change: &mut Change, batch: &Batch, report: &Report) -> Result<Vec<Line>, sqlx::Error> {
    let (which, before) = match batch.progress.ending {
        None => ("", report.before),
        Some(_) if may_have_remote(batch, report.now) => ("AND remote <> ''", u64::MAX),
        Some(_) => return Ok(Vec::new()),
    };
    let first = format!(
        "SELECT line, start, bytes, remote FROM batch_lines \
         WHERE batch_id = $1 AND state = 0 AND line < $2 {which} ORDER BY line LIMIT $3"
    );
    let mut taken = Vec::new();
    for row in change.all(sql_of(first).bind(batch.id).bind(before).bind(report.wanted)).await? {
        let number = row.whole("line")?;
        let start = row.whole("start")?;
        let bytes = row.whole("bytes")?;
        taken.push(Line { number, start, bytes, remote: row.optional_text("remote")? });
    }
    if let Some((first, last)) = taken.first().zip(taken.last()) {
        let update = format!(
            "UPDATE batch_lines SET state = 1, worker = $2 WHERE batch_id = $1 AND state = 0 AND line >= $3 AND line <= $4 {which}"
        );
        change.run(sql_of(update).bind(batch.id).bind(report.worker).bind(first.number).bind(last.number)).await?;
    }
    Ok(taken)
}

fn may_have_remote(batch: &Batch, now: u64) -> bool {
    batch.progress.service.is_some() && now < batch.terms.expires_at + REMOTE_US
}

/// Returns whether the batch expects no more results.
async fn is_over(change: &mut Change, batch: &Batch, now: u64) -> Result<bool, sqlx::Error> {
    if batch.progress.totals.done() >= batch.terms.lines {
        return Ok(true);
    }
    if batch.progress.ending.is_none() {
        return Ok(false);
    }
    if now >= batch.terms.expires_at + REMOTE_US {
        return Ok(true);
    }
    let taken = sql("SELECT line FROM batch_lines WHERE batch_id = $1 AND state = 1 LIMIT 1");
    let remote = sql("SELECT line FROM batch_lines WHERE batch_id = $1 AND state = 0 AND remote <> '' LIMIT 1");
    Ok(change.first(taken.bind(batch.id)).await?.is_none()
        && !(may_have_remote(batch, now) && change.first(remote.bind(batch.id)).await?.is_some()))
}

/// Builds a statement whose first [`NAMED`] parameters are these lines.
fn among(text: &'static str, lines: &[u64]) -> Query {
    sql_among(text, lines.iter().copied().cycle().take(NAMED))
}

/// Returns the context to which the encrypted result of a line is bound.
fn place(id: Id, line: u64) -> String {
    format!("{}/{line}", hex::encode(id))
}

fn stored(id: Id, row: &Row) -> Result<StoredResult, sqlx::Error> {
    let number = row.whole("line")?;
    let text = || {
        let opened = encryption::opened(&place(id, number), row.optional_blob("result")?.unwrap_or_default());
        opened.map_err(|_| unreadable("result", "is encrypted with a key that this node does not have"))
    };
    let written = match row.whole("state")? {
        2 => Written::Answer(text()?),
        3 => Written::Error(text()?),
        4 => Written::Lost,
        _ => Written::Nothing,
    };
    Ok(StoredResult { number, custom_id: row.text("custom_id")?, written })
}
