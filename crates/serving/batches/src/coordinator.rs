//! What a batch needs beside its lines: dead workers found, its estimate held against its budgets, its forecast, and its end. Each worker does the
//! first two, and the one with the lowest number the others; no harm comes of two that do.

use crate::forecast::{Limits, LineSize, Outlook};
use crate::shared::{DAY_US, HOUR_US, database_fails, now};
use crate::work::{LEASE, Work, tenants};
use crate::{results, service};
use engine::error::Error;
use jobs::Job;
use ledger::model::ScopeKind;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use store::batches::{Batch, Ending, HourOfUse, Problem, Progress};
use store::identity::Amount;
use tokio::time::Instant;

/// So many past weeks count.
const WEEKS: u64 = 4;

/// Its pace is that of the last minutes, and unknown in the first seconds.
const PACE_OVER: Duration = Duration::from_secs(300);
const PACE_FROM: Duration = Duration::from_secs(2);

/// How often the forecast is made anew.
const FORECAST_EVERY: Duration = Duration::from_secs(2);

/// The pause after a failure, which doubles up to its maximum. Each attempt to finalize rewrites the result files.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(8);

#[derive(Default)]
struct Tender {
    /// The beat of each other worker, and since when it stands.
    beats: BTreeMap<u64, (u64, Instant)>,
    looked: Option<Instant>,
    /// How many lines were done, second by second.
    done: VecDeque<(Instant, u64)>,
    forecast: Option<Instant>,
    /// What people used in past weeks, from this hour on.
    history: Option<(u64, Vec<Vec<HourOfUse>>)>,
}

/// Checks the batch after each turn, and finalizes it once no line is running.
pub(crate) async fn run(work: &Work) {
    let jobs = work.shared.app.jobs();
    let checks = jobs.reporter(Job::new("batch-progress").uses_database());
    let finalization = jobs.reporter(Job::new("batch-finalization").uses_database());
    let mut tender = Tender::default();
    let mut turns = work.progress.subscribe();
    let mut pause = FIRST_RETRY;
    while turns.changed().await.is_ok() {
        let batch = Batch { progress: turns.borrow_and_update().clone(), ..work.batch.clone() };
        let mut outcome =
            tender.look(work, &batch).await.map_err(|error| format!("cannot update {}: {error}", batch.name()));
        checks.report(&outcome);
        if batch.progress.finalizing_at.is_none() || !is_first(work, &batch.progress) {
            finalization.skip();
        } else if outcome.is_ok() {
            outcome = results::write(&work.shared, &batch)
                .await
                .map_err(|error| format!("cannot finalize {}: {error}", batch.name()));
            finalization.report(&outcome);
        }
        if outcome.is_ok() {
            pause = FIRST_RETRY;
        } else {
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(RETRY_MAX);
        }
    }
}

/// Returns whether this worker has the lowest number, and so does the work that is needed only once.
fn is_first(work: &Work, progress: &Progress) -> bool {
    progress.workers.keys().next() == Some(&work.number)
}

impl Tender {
    async fn look(&mut self, work: &Work, batch: &Batch) -> Result<(), Error> {
        let progress = &batch.progress;
        self.find_dead(work, batch).await?;
        self.note_pace(progress);
        if progress.finalizing_at.is_some() || progress.ending.is_some() {
            return Ok(());
        }
        if !progress.is_judged && batch.has_sample() {
            judge(work, batch).await?;
        }
        if is_first(work, progress) && self.forecast.is_none_or(|at| at.elapsed() >= FORECAST_EVERY) {
            self.forecast = Some(Instant::now());
            self.forecast(work, batch).await?;
        }
        Ok(())
    }

    /// A worker is dead that has had no turn while this one had its own all the time. No clocks are compared, and a database that was away
    /// kills nobody.
    async fn find_dead(&mut self, work: &Work, batch: &Batch) -> Result<(), Error> {
        let (workers, now) = (&batch.progress.workers, Instant::now());
        if self.looked.replace(now).is_none_or(|looked| now - looked > LEASE) {
            self.beats.clear();
        }
        self.beats.retain(|worker, (beat, _)| workers.get(worker).is_some_and(|known| known.beat == *beat));
        for (&number, worker) in workers {
            let (beat, since) = *self.beats.entry(number).or_insert((worker.beat, now));
            if now - since >= 2 * LEASE {
                tracing::warn!(
                    batch = batch.name(),
                    node = worker.node,
                    "a node is silent; its lines of a batch go to others"
                );
                work.shared.store.lose(batch.id, number, beat).await.map_err(database_fails)?;
            }
        }
        Ok(())
    }

    fn note_pace(&mut self, progress: &Progress) {
        if progress.paused.is_some() || progress.service_in_use().is_some() {
            self.done.clear();
        } else if self.done.back().is_none_or(|(at, _)| at.elapsed() >= Duration::from_secs(1)) {
            self.done.push_back((Instant::now(), progress.totals.done()));
            self.done.retain(|(at, _)| at.elapsed() <= PACE_OVER);
        }
    }

    fn pace(&self) -> Option<f64> {
        // The first second has the burst in it, and no answer yet of slow lines.
        let mut samples = self.done.iter().skip(1).skip_while(|(_, done)| *done == 0);
        let ((from, before), (to, after)) = (*samples.next()?, *samples.last()?);
        (to - from >= PACE_FROM).then(|| after.saturating_sub(before) as f64 / (to - from).as_secs_f64())
    }

    async fn forecast(&mut self, work: &Work, batch: &Batch) -> Result<(), Error> {
        let (shared, progress) = (&work.shared, &batch.progress);
        let (limits, pace, now) = (Limits::of_model(&shared.app, &batch.model), self.pace(), now());
        let (first_hour, weeks) = match &self.history {
            Some(history) => history,
            None => self.history.insert(history(work, now).await?),
        };
        let outlook = Outlook {
            now,
            rest: batch.terms.lines.saturating_sub(progress.totals.done()),
            line: LineSize::of(batch),
            at_once: limits.lines_at_once(&shared.config).saturating_mul(progress.workers.len() as u64),
            weeks: if limits.is_none() { &[] } else { weeks },
            first_hour: *first_hour,
            of_caller: Limits::of_caller(work.state().tenants.as_deref().unwrap_or_default()),
            limits,
            pace,
        };
        let here = outlook.forecast();
        let is_recalled = progress.service.is_some() && service::is_time_short(batch, now, here.latest - now);
        let change = |progress: &mut Progress| {
            if is_recalled {
                progress.is_recalled = true;
                progress
                    .service_ended
                    .get_or_insert_with(|| "the time is short, so that the rest runs here".to_owned());
            }
            // Nobody knows when there is money again, nor when a provider answers.
            let is_known =
                progress.paused.is_none() && progress.service_in_use().is_none() && progress.ending.is_none();
            progress.forecast = (is_known && progress.ended_at.is_none()).then_some(here);
        };
        shared.store.change(batch.id, change).await.map(drop).map_err(database_fails)
    }
}

/// What people used of the model in the hours of the window, in each past week that has any call of it.
async fn history(work: &Work, now: u64) -> Result<(u64, Vec<Vec<HourOfUse>>), Error> {
    let (app, batch, first_hour) = (&work.shared.app, &work.batch, now / HOUR_US);
    let mut names = vec![batch.model.clone()];
    if let Some(found) = app.pools.find(&batch.model) {
        let aliases = app.pools.aliases();
        let others = aliases.iter().filter(|(_, model)| **model == found.model).map(|(alias, _)| alias.to_string());
        names.extend([found.model.to_string()].into_iter().chain(others));
        names.dedup();
    }
    let hours = 24 * batch.terms.expires_at.saturating_sub(now).div_ceil(DAY_US).max(1);
    let mut weeks = Vec::new();
    for week in 1..=WEEKS {
        let from = first_hour.saturating_sub(week * 7 * 24);
        let used = work.shared.store.use_by_people(&names, from..from + hours).await.map_err(database_fails)?;
        if !used.is_empty() {
            weeks.push((from..from + hours).map(|hour| used.get(&hour).copied().unwrap_or_default()).collect());
        }
    }
    Ok((first_hour, weeks))
}

/// Refuses a batch whose rest, at its estimate, needs more than its budgets have until its window ends.
async fn judge(work: &Work, batch: &Batch) -> Result<(), Error> {
    let (app, caller, now) = (&work.shared.app, work.caller().await?, now());
    let session = app.admission.session_of_batch(&caller, batch).await?;
    let mut tenants = tenants(app, &caller, &batch.model).to_vec();
    tenants.extend(session.iter().flat_map(|session| &session.tenants));
    let money = app.admission.money_within(&tenants, Duration::from_micros(batch.terms.expires_at.saturating_sub(now)));
    let short = money.zip(batch.cost_of_rest()).filter(|((_, money), rest)| rest > money);
    let problem = short.map(|((scope, money), rest)| {
        let (totals, amount) = (&batch.progress.totals, |nano_usd: u64| Amount(i64::try_from(nano_usd).unwrap_or(i64::MAX)));
        let whose = match scope.kind {
            ScopeKind::Key => "your API key",
            ScopeKind::User => "your user",
            ScopeKind::Team => "your team",
            ScopeKind::Session => "its session",
        };
        let message = format!(
            "this batch would cost about {}, and the budget of {whose} has {} left for it. Its first {} requests have cost {}, and \
             have their results; send the others again when there is more money",
            amount(totals.cost.saturating_add(rest)),
            amount(money),
            totals.done(),
            amount(totals.cost),
        );
        Problem { code: "insufficient_quota".to_owned(), message, line: None, param: None }
    });
    let change = |progress: &mut Progress| {
        let is_first = !std::mem::replace(&mut progress.is_judged, true);
        if let Some(problem) = problem.filter(|_| is_first)
            && progress.close(Ending::Failed, now)
        {
            progress.problems.push(problem);
        }
    };
    work.shared.store.change(batch.id, change).await.map(drop).map_err(database_fails)
}
