//! One node's work on one batch. It keeps a few lines waiting for capacity, so that the ledger finds one for each gap, and has a turn at the
//! database several times a second: results go there, and further lines come.

use crate::forecast::Limits;
use crate::sent::{self, Notes};
use crate::service::{self, Service};
use crate::shared::{Shared, now};
use crate::work::{Slot, Stage, State, Work};
use crate::{line, tender};
use jobs::Reporter;
use ledger::model::TenantLimits;
use std::sync::Arc;
use std::time::Duration;
use store::batches::{Batch, Report, SAMPLE_LINES, Turn, Worker};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Lines that wait for capacity.
const ASKING: u64 = 16;

/// How long the lines may be together that are in memory.
const BYTES_MAX: u64 = 64 << 20;

/// Between two turns with something to say, and two without.
const SOON: Duration = Duration::from_millis(100);
const LATEST: Duration = Duration::from_millis(700);

/// Works until the batch has ended, the node stops, or the others have taken it for dead.
pub(crate) async fn run(shared: Arc<Shared>, batch: Batch, leaving: CancellationToken, reporter: &Reporter) {
    // After a panic, the lines that still wait for capacity must not be sent for a worker that no longer exists.
    let _leave_on_panic = leaving.clone().drop_guard();
    let (notes, noted) = tokio::sync::mpsc::unbounded_channel();
    let work = Arc::new(Work::new(shared, batch, Notes(notes), leaving));
    let noting = sent::write(&work.shared.store, (work.batch.id, work.number), noted);
    let beside = async { tokio::join!(start_lines(&work), noting, tender::run(&work)) };
    tokio::join!(take_turns(&work, reporter), work.leaving.run_until_cancelled(beside));
}

async fn start_lines(work: &Arc<Work>) {
    let service = Arc::new(Service::default());
    loop {
        // Interactive requests go first when the node is short of CPU.
        while work.shared.app.overload.is_sustained() {
            tokio::time::sleep(LATEST).await;
        }
        let running_max = Limits::of_model(&work.shared.app, &work.batch.model).lines_at_once(&work.shared.config);
        while let Some(slot) = next(work, running_max) {
            tokio::spawn(line::run(slot, service.clone()));
        }
        work.changed.notified().await;
    }
}

/// The next line, if there is room for one.
fn next(work: &Arc<Work>, running_max: u64) -> Option<Arc<Slot>> {
    let mut state = work.state();
    let bytes = state.ready.front()?.bytes;
    // Limits of a caller refuse at once. Lines look one after another at what they leave of these.
    let refuses = |limits: &TenantLimits| limits.concurrent.is_some() || limits.requests.or(limits.tokens).is_some();
    let asking_max = if state.tenants.as_ref().is_none_or(|all| all.iter().any(refuses)) { 1 } else { ASKING };
    let (asking, running) = (state.at(Stage::Asking), state.at(Stage::Running));
    let has_room = state.is_confirmed()
        && asking < asking_max
        && asking + running < running_max
        && state.stages.iter().sum::<u64>() < running_max.max(service::LINES_MAX)
        && (state.bytes == 0 || state.bytes + bytes <= BYTES_MAX);
    let line = state.ready.pop_front_if(|_| has_room)?;
    Some(Slot::begin(work, &mut state, line))
}

async fn take_turns(work: &Work, reporter: &Reporter) {
    let Shared { node, process, store, .. } = &*work.shared;
    let mut joins = Some(Worker { node: *node, process: *process, beat: 0 });
    // When the last turn was, whether it gave lines, and whether its outcome is unknown.
    let (mut last, mut got_lines, mut is_unsure) = (Instant::now(), true, false);
    loop {
        if let Some(report) = report(work, got_lines, last.elapsed() >= LATEST) {
            let holds = is_unsure.then(|| work.state().held.clone());
            let report = Report { joins, holds, ..report };
            last = Instant::now();
            let turn = store.turn(work.batch.id, &report).await;
            reporter.report(&turn);
            match turn {
                Ok(_) if report.leaves => return,
                Ok(Some(turn)) => {
                    (joins, got_lines, is_unsure) = (None, !turn.taken.is_empty(), false);
                    hear(work, &report, turn, last);
                }
                Ok(None) => return work.leaving.cancel(),
                Err(cause) => {
                    if !std::mem::replace(&mut is_unsure, true) {
                        tracing::warn!(batch = work.batch.name(), %cause, "a batch waits for the database");
                    }
                    // Nothing is lost with a worker that has no result to bring.
                    if report.leaves && report.results.is_empty() && work.shared.app.is_draining() {
                        return;
                    }
                    put_back(&mut work.state(), report);
                    tokio::time::sleep(LATEST).await;
                }
            }
        }
        tokio::time::sleep(SOON).await;
    }
}

/// What the next turn says; nothing while there is no need for one.
fn report(work: &Work, got_lines: bool, is_due: bool) -> Option<Report> {
    let is_judged = work.progress.borrow().is_judged;
    let mut state = work.state();
    let is_away = work.leaving.is_cancelled() || state.resting.is_some_and(|until| Instant::now() < until);
    if is_away || work.closing.is_cancelled() {
        let State { ready, report, .. } = &mut *state;
        ready.retain(|line| {
            let stays = !is_away && line.remote.as_ref().is_some_and(|remote| !remote.is_empty());
            report.given_back.extend((!stays).then_some(line.number));
            stays
        });
    }
    // Enough for a turn that takes three times as long as the last one.
    let wanted = if is_away { 0 } else { (ASKING + 3 * state.started).saturating_sub(state.ready.len() as u64) };
    let leaves = work.leaving.is_cancelled() && state.stages.iter().all(|count| *count == 0) && state.bytes == 0;
    let Report { results, given_back, unanswered, paused, .. } = &state.report;
    let has_news = !results.is_empty() || !given_back.is_empty() || !unanswered.is_empty() || paused.is_some();
    if !(is_due || has_news || leaves || got_lines && wanted > 0) {
        return None;
    }
    state.started = 0;
    let before = if is_judged { u64::MAX } else { SAMPLE_LINES };
    Some(Report { worker: work.number, wanted, before, leaves, now: now(), ..std::mem::take(&mut state.report) })
}

fn hear(work: &Work, said: &Report, turn: Turn, began: Instant) {
    let progress = turn.batch.progress;
    let is_known = progress.workers.contains_key(&work.number);
    {
        let mut state = work.state();
        let results = said.results.iter().map(|result| &result.number);
        for number in results.chain(&said.given_back).chain(&said.unanswered) {
            state.held.remove(number);
        }
        state.held.extend(turn.taken.iter().map(|line| line.number));
        state.ready.extend(turn.taken);
        state.confirmed = (is_known && progress.finalizing_at.is_none()).then_some(began);
    }
    if !is_known {
        work.leaving.cancel();
    } else if progress.ending.is_some() || progress.finalizing_at.is_some() {
        work.closing.cancel();
    }
    work.progress.send_replace(progress);
    work.changed.notify_one();
}

/// Has the next turn say again what this one may not have said.
fn put_back(state: &mut State, report: Report) {
    state.report.results.extend(report.results);
    state.report.given_back.extend(report.given_back);
    state.report.unanswered.extend(report.unanswered);
    state.report.paused = state.report.paused.take().or(report.paused);
}
