//! The way to the ledger: asks for capacity, waits for it, gives it back. It decides nothing itself: it locks the
//! lease holder, waits, and wakes.

mod batches;
mod left;
mod met;
mod pair;
pub(crate) mod past;
mod providers;
mod renewal;
mod sessions;
mod shares;
pub mod start;
pub mod waiting;

pub use pair::AlternativeTargets;
pub use renewal::ExpiredAdmission;
pub use sessions::Session;
pub use start::{NodeLedger, Options, Seed, StartError};

pub use crate::refusal::{LimitOwner, Refusal, Shortfall};
use base::clock;
use ledger::entry::ReplicaId;
use ledger::holder::{Decision, RemainingQuota, Request, Ticket, WaitOutcome};
use ledger::model::{Counted, Epoch, Incarnation, Spend, TenantLimits};
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use waiting::{QueuePlace, SharedAdmission};

/// A request that is to be admitted.
#[derive(Clone, Debug)]
pub struct Ask {
    /// Label of the pool, by which the request's own is found.
    pub pool: Arc<str>,
    /// How long it may wait in the queue.
    pub max_wait: Duration,
    /// How long ago it first asked, where it keeps that place in the queue.
    pub waited: Duration,
    /// What it asks for.
    pub request: Request,
    /// The admission that this one replaces. A renewal is never rejected by a full queue.
    pub renews: Option<ExpiredAdmission>,
}

/// How a request came through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    /// From this node's lease, in memory.
    Local,
    /// Decided by the ledger at once.
    Direct,
    /// After a wait in the queue.
    Queued,
}

/// The right to send one request upstream. Dropping it before it was sent gives everything back; dropping it after
/// that charges the full reservation.
pub struct Admitted {
    /// How it came through.
    pub path: Path,
    /// Time spent waiting.
    pub wait: Duration,
    /// Its place in the queue when it came to wait, from 1.
    pub queue_position: Option<u32>,
    /// Tokens left of the caller's smallest quota of tokens.
    pub quota_remaining: Option<u64>,
    /// Nano-USD left of the caller's smallest budget.
    pub budget_remaining: Option<u64>,
    /// What is left of its session: money in nano-USD, and tokens.
    pub session_remaining: [Option<u64>; 2],
    /// What is reserved.
    pub spend: Spend,
    /// The life of this node that reserved.
    pub incarnation: Incarnation,
    /// The reservation that tenants' holds hang on; 0 when there is none.
    pub reservation: u64,
    /// The lease that its units are from.
    pub epoch: Epoch,
    /// Tokens of the pool that this node has spent under that lease, with this request's.
    pub spent: u64,
    /// The quotas that it counts in.
    pub counted: Counted,
    held: Option<(Arc<SharedAdmission>, Ticket)>,
    sent: bool,
    /// What it takes of its target, where that has limits of its own.
    of_target: Option<Box<Admitted>>,
}

impl Admitted {
    /// Holds capacity of a target beside that of its pool; `waited` for both in all, where one of them had no room at first.
    fn beside(mut self, of_target: Self, waited: Option<Duration>) -> Self {
        self.wait = waited.unwrap_or(self.wait + of_target.wait);
        if of_target.path == Path::Queued || waited.is_some() {
            self.path = Path::Queued;
        }
        self.queue_position = self.queue_position.or(of_target.queue_position);
        self.of_target = Some(Box::new(of_target));
        self
    }

    /// The replica that it has room on.
    pub fn replica(&self) -> Option<ReplicaId> {
        self.held.as_ref()?.1.replica()
    }

    /// Says whether the request head may be written right now (rule g); false means: ask again.
    pub fn may_send(&mut self) -> bool {
        self.note_sent(self.is_all_in_time());
        self.sent
    }

    /// Counts as sent: its request has its answer.
    pub(crate) fn note_answered(&mut self) {
        self.note_sent(true);
    }

    fn note_sent(&mut self, sent: bool) {
        self.sent = sent;
        if let Some(of_target) = &mut self.of_target {
            of_target.sent = sent;
        }
    }

    /// Whether it holds still, at its pool and at its target.
    pub fn is_all_in_time(&self) -> bool {
        self.is_in_time() && self.of_target.as_deref().is_none_or(Self::is_in_time)
    }

    fn is_in_time(&self) -> bool {
        self.held.as_ref().is_none_or(|(shared, ticket)| shared.lock().holder.may_send(clock_now(), ticket))
    }

    /// Ends the reservation with what the request really used.
    pub fn settle(mut self, used: Spend) {
        if let Some((shared, ticket)) = self.held.take() {
            shared.with(|state| state.holder.settle(ticket, used));
        }
        if let Some(of_target) = self.of_target.take() {
            of_target.settle(used);
        }
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let Some((shared, ticket)) = self.held.take() else { return };
        let used = self.sent.then_some(self.spend);
        shared.with(|state| match used {
            Some(used) => state.holder.settle(ticket, used),
            None => state.holder.give_back(ticket),
        });
    }
}

impl fmt::Debug for Admitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admitted").field("path", &self.path).field("spend", &self.spend).finish_non_exhaustive()
    }
}

/// Admission on this node. Clones share it.
#[derive(Clone, Debug)]
pub struct Admission {
    /// Nothing while scheduling is off: then every request passes.
    shared: Option<Arc<SharedAdmission>>,
}

impl Admission {
    /// Admission with scheduling off: limits and queues do not count.
    pub fn off() -> Self {
        Self { shared: None }
    }

    /// Whether the group uses what came with a release.
    pub fn has_release(&self, release: u8) -> bool {
        self.shared.as_ref().is_none_or(|shared| shared.has_release(release))
    }

    /// The most network time that a decision by the leader takes at the measured distance. It is zero in a cluster within one zone.
    pub fn decision_time(&self) -> Duration {
        self.shared.as_ref().and_then(|shared| shared.round_trip()).unwrap_or_default() * 5 / 2
    }

    /// Whose requests wait at this node; who has most first.
    pub fn waiting_keys(&self) -> Vec<waiting::WaitingKey> {
        self.shared.as_ref().map(|shared| shared.waiting_keys()).unwrap_or_default()
    }

    /// Waits until the request may go, or says why it may not. Dropping the future leaves the queue.
    ///
    /// # Errors
    /// See [`Refusal`].
    pub async fn admit(&self, ask: Ask) -> Result<Admitted, Refusal> {
        let Some(shared) = &self.shared else { return Ok(passed(ask.request.spend)) };
        let (request, place) = match Self::ask_holder(shared, &ask)? {
            ControlFlow::Break(admitted) => return Ok(admitted),
            ControlFlow::Continue(waiting) => waiting,
        };
        wait(shared, ask.max_wait, &request, place).await
    }

    /// Works like [`Self::admit`], but the request takes its place before the future is polled.
    fn start_admission(shared: &Arc<SharedAdmission>, ask: Ask) -> impl Future<Output = Result<Admitted, Refusal>> {
        let asked = Self::ask_holder(shared, &ask);
        async move {
            match asked? {
                ControlFlow::Break(admitted) => Ok(admitted),
                ControlFlow::Continue((request, place)) => wait(shared, ask.max_wait, &request, place).await,
            }
        }
    }

    /// Admits from memory, or takes a place in the queue. Apart from the wait, which would keep the room of all this.
    fn ask_holder(
        shared: &Arc<SharedAdmission>,
        ask: &Ask,
    ) -> Result<ControlFlow<Admitted, (Request, QueuePlace)>, Refusal> {
        let release = ask.request.tenants.iter().map(TenantLimits::since_release).max().unwrap_or(1);
        if release > 1 && !shared.has_release(release) {
            tracing::error!(
                "a limit of this key needs an upgraded group: `gateway cluster upgrade finalize` ends its upgrade"
            );
            return Err(Refusal::UpgradePending);
        }
        let asked = shared.with(|state| {
            ask.renews.iter().for_each(|expired| expired.release(&mut state.holder));
            let request = Request { pool: state.pool(&ask.pool)?, ..ask.request.clone() };
            let decision = state.holder.admit(clock_now(), &request);
            let place = match decision {
                Decision::Wait(id) => {
                    state.holder.backdate(id, u64::try_from(ask.waited.as_micros()).unwrap_or(u64::MAX));
                    Some(shared.take_place(state, id, &request, ask.renews.is_some()))
                }
                _ => None,
            };
            Some((request, decision, place))
        });
        let Some((request, decision, place)) = asked else {
            return Err(Refusal::Unavailable { retry_after: Duration::from_secs(1) });
        };
        if let Some(place) = place {
            return Ok(ControlFlow::Continue((request, place?)));
        }
        match decision {
            Decision::Go(ticket) => {
                Ok(ControlFlow::Break(granted(shared, Path::Local, Duration::ZERO, request.spend, ticket, None)))
            }
            Decision::Never { dimension, most } => Err(Refusal::NeverFits { dimension, most, of: LimitOwner::Model }),
            Decision::NoPool | Decision::Wait(_) => Err(Refusal::Unavailable { retry_after: Duration::from_secs(1) }),
        }
    }
}

/// This machine's boot clock, as the ledger takes it.
pub fn clock_now() -> ledger::time::Boot {
    ledger::time::Boot(clock::boot_us())
}

/// Waits in the queue. Leaving early, in whatever way, gives the place up.
async fn wait(
    shared: &Arc<SharedAdmission>,
    max_wait: Duration,
    request: &Request,
    mut place: QueuePlace,
) -> Result<Admitted, Refusal> {
    let began_us = clock::boot_us();
    let outcome = tokio::time::timeout(max_wait, place.outcome()).await;
    let wait = Duration::from_micros(clock::boot_us().saturating_sub(began_us));
    let outcome = match outcome {
        Ok(Some(outcome)) => outcome,
        // The pool was removed, or its limit was lowered below the size of the request.
        Ok(None) => {
            let limit = shared.lock().holder.never_fits(request);
            return Err(match limit {
                Some((dimension, most)) => Refusal::NeverFits { dimension, most, of: LimitOwner::Model },
                None => Refusal::Unavailable { retry_after: Duration::from_secs(1) },
            });
        }
        Err(_) => return Err(place.timeout(request)),
    };
    match outcome {
        WaitOutcome::Granted { ticket, position, aged } => {
            if aged {
                shared.count_aged();
            }
            let path = if position.is_some() || ticket.is_without_lease() { Path::Queued } else { Path::Direct };
            Ok(granted(shared, path, wait, request.spend, ticket, position))
        }
        WaitOutcome::Refused { scope, dimension, retry, retry_us } => {
            Err(shared.refusal(scope, dimension, retry, Duration::from_micros(retry_us)))
        }
    }
}

fn granted(
    shared: &Arc<SharedAdmission>,
    path: Path,
    wait: Duration,
    spend: Spend,
    ticket: Ticket,
    queue_position: Option<u32>,
) -> Admitted {
    let left = ticket.left();
    let RemainingQuota { quota: quota_remaining, budget: budget_remaining, session: session_remaining, counted } = left;
    Admitted {
        path,
        wait,
        queue_position,
        quota_remaining,
        budget_remaining,
        session_remaining,
        spend,
        incarnation: shared.incarnation(),
        reservation: ticket.reservation().unwrap_or(0),
        epoch: ticket.epoch(),
        spent: ticket.spent(),
        counted,
        held: Some((shared.clone(), ticket)),
        sent: false,
        of_target: None,
    }
}

fn passed(spend: Spend) -> Admitted {
    Admitted {
        path: Path::Local,
        wait: Duration::ZERO,
        queue_position: None,
        quota_remaining: None,
        budget_remaining: None,
        session_remaining: [None; 2],
        spend,
        incarnation: Incarnation::default(),
        reservation: 0,
        epoch: Epoch::default(),
        spent: 0,
        counted: Counted::default(),
        held: None,
        sent: false,
        of_target: None,
    }
}
