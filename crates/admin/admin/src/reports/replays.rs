//! Has the ledger decide again over the requests of a time, under several sets of limits at once: reads the records once, and feeds a thread
//! for each set. What is decided stands in the crate `replay`.

mod scenario;
mod used_before;

pub(crate) use scenario::{Scenario, Today};

use crate::error::AdminError;
use crate::quotas::QuotaLedger;
use crate::recorded::RecordedTime;
use crate::tenants::Tenants;
use engine::App;
use ledger::model::{Scope, ScopeKind};
use replay::{Arrivals, Batch, Party, Recorded, Replayed, Run, STEPS_MAX, Stream};
use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};
use used_before::UsedBefores;

/// So long before the time that is asked about, requests fill the queues of pools as they did.
const BEFORE_US: u64 = 120_000_000;

/// More entries than these are decided in steps of so long: each message between node and leader would take 30 µs for every request.
const EXACT_MAX: u64 = 1_000_000;
const STEP_US: u64 = 100_000;

/// Replays that run at a node at once, and how long a further one waits.
const RUNNING_MAX: usize = 2;
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Makes replays. Clones share their turns.
#[derive(Clone)]
pub(crate) struct Replays {
    app: Arc<App>,
    quotas: QuotaLedger,
    turns: Arc<Semaphore>,
}

/// What a replay came to.
pub(crate) struct Outcome {
    /// The time that it is of: it begins with the first record.
    pub(crate) time: Range<u64>,
    /// The longest of the steps in which it may have gone; 0: it went in none.
    pub(crate) step_us: u64,
    /// What really happened.
    pub(crate) recorded: Recorded,
    /// What happens under each set of limits.
    pub(crate) replayed: Vec<Replayed>,
}

/// One set of limits on its way through the records.
struct Lane<'a> {
    scenario: &'a Scenario,
    /// Tenants of which its run knows what they had used.
    seen: HashSet<Scope>,
    work: mpsc::Sender<(Vec<Party>, Arc<Batch>)>,
    end: oneshot::Receiver<Replayed>,
}

impl Replays {
    pub(crate) fn new(app: Arc<App>, quotas: QuotaLedger) -> Self {
        Self { app, quotas, turns: Arc::new(Semaphore::new(RUNNING_MAX)) }
    }

    /// The limits that hold.
    pub(crate) fn today(&self) -> Today {
        Today::of(&self.app, &self.quotas)
    }

    /// Decides again on the requests of a time, or on so many of the latest at the most.
    pub(crate) async fn run(
        &self,
        today: &Today,
        scenarios: &[Scenario],
        (time, most): (Range<u64>, u64),
    ) -> Result<Outcome, AdminError> {
        let busy = || AdminError::Busy {
            problem: "other previews are being made: ask again in a minute".to_owned(),
            retry_after_s: 60,
        };
        let _turn = tokio::time::timeout(WAIT_MAX, self.turns.acquire()).await.map_err(|_| busy())?;
        let mut records = RecordedTime::of(&self.app.identity, time.start.saturating_sub(BEFORE_US)..time.end).await?;
        records.keep_near(time.end, most);
        let begins_us = records.begins_us().unwrap_or(time.start);
        let time = time.start.max(begins_us).min(time.end)..time.end;
        let step_us = if records.entries() > EXACT_MAX { STEP_US } else { 0 };
        let lanes = scenarios.iter().map(|scenario| Lane::start(today, scenario, begins_us, step_us));
        let mut lanes = lanes.collect::<Result<Vec<_>, _>>()?;
        let mut tenants = Tenants::new(&self.app.identity);
        let mut used = UsedBefores::new(&self.app.identity, &self.quotas, time.start);
        let (mut arrivals, mut known) = (Arrivals::new(time.clone()), 0);
        loop {
            let slots = records.next().await?;
            let is_last = slots.is_none();
            let read = tokio::task::spawn_blocking(move || (arrivals.batch(&slots.unwrap_or_default()), arrivals));
            let (batch, read) = read.await.map_err(broken)?;
            let (batch, new) = (Arc::new(batch), &read.streams()[known..]);
            for lane in &mut lanes {
                let mut parties = Vec::new();
                for stream in new {
                    parties.push(lane.party(today, stream, &mut tenants, &mut used).await?);
                }
                lane.work.send((parties, batch.clone())).await.map_err(broken)?;
            }
            (known, arrivals) = (known + new.len(), read);
            if is_last {
                break;
            }
        }
        let mut replayed = Vec::new();
        for end in lanes.into_iter().map(|lane| lane.end).collect::<Vec<_>>() {
            replayed.push(end.await.map_err(broken)?);
        }
        Ok(Outcome { time, step_us: step_us * STEPS_MAX, recorded: arrivals.end(), replayed })
    }
}

impl<'a> Lane<'a> {
    /// Begins a run on a thread of its own, which ends when nobody feeds it any more.
    fn start(today: &Today, scenario: &'a Scenario, begins_us: u64, step_us: u64) -> Result<Self, AdminError> {
        let ((work, mut batches), (done, end)) = (mpsc::channel::<(Vec<Party>, Arc<Batch>)>(2), oneshot::channel());
        let (setup, is_watched) = (today.setup(scenario, step_us), scenario.is_watched);
        let decide = move || {
            // Requests go first. Elsewhere than on Linux this would be said of the whole process.
            if cfg!(target_os = "linux") {
                let _ = rustix::process::nice(10);
            }
            let mut run = Run::new(setup, begins_us, is_watched);
            while let Some((parties, batch)) = batches.blocking_recv() {
                parties.into_iter().for_each(|party| run.add(party));
                run.take(&batch);
            }
            // Whoever asked may have left.
            let _ = done.send(run.end());
        };
        std::thread::Builder::new().name("replay".to_owned()).spawn(decide).map_err(broken)?;
        Ok(Self { scenario, seen: HashSet::new(), work, end })
    }

    /// What binds a stream under these limits.
    async fn party(
        &mut self,
        today: &Today,
        stream: &Stream,
        tenants: &mut Tenants,
        used: &mut UsedBefores<'_>,
    ) -> Result<Party, AdminError> {
        let mut party = Party {
            pool: stream.pool.clone(),
            pool_limits: today.pool_limits(self.scenario, &stream.pool),
            key: Scope { kind: ScopeKind::Key, id: stream.who.key.unwrap_or_default() },
            tenants: Vec::new(),
            priority: None,
            used_before: Vec::new(),
        };
        for scope in stream.who.scopes().filter(|_| today.has_limits) {
            let Some(tenant) = tenants.get(scope).await? else { continue };
            let tenant = self.scenario.tenant(&tenant);
            party.priority = party.priority.or(tenant.priority.filter(|_| today.has_priorities));
            for (limits, group) in tenant.limits_for(&[&stream.model, &stream.pool]) {
                if self.seen.insert(limits.scope) {
                    party.used_before.extend(used.of(scope, &limits, group).await?);
                }
                party.tenants.push(limits);
            }
        }
        Ok(party)
    }
}

fn broken(cause: impl std::fmt::Display) -> AdminError {
    tracing::error!(%cause, "a replay of recorded requests broke off");
    AdminError::Internal
}
