//! Request admission: reserves capacity from the ledger, waits for it and releases it.
//!
//! The `ledger` crate makes the admission decisions. This module only locks that crate's `LeaseHolder`, which manages
//! this node's capacity, and queues and wakes requests.

mod batches;
mod binding_limit;
pub(crate) mod claims;
mod lease_loop;
pub mod limit_status;
mod pool_and_target;
pub mod priority;
mod proposals;
mod providers;
mod remaining_quota;
pub(crate) mod renewal;
mod report_throttle;
pub(crate) mod restart_refunds;
pub mod running_calls;
mod serving_level;
pub mod session_names;
mod sessions;
mod shares;
pub mod start;
mod tool_pools;
pub mod waiting;

pub use pool_and_target::AlternativeTargets;
pub use remaining_quota::BudgetStanding;
pub use renewal::ExpiredAdmission;
pub use sessions::Session;
pub use start::{NodeLedger, Options, PoolSeed, StartError};

pub use crate::error::rejection::{LimitOwner, Oversize, Rejection, Shortfall};
use base::clock;
use ledger::entry::ReplicaId;
use ledger::holder::{Decision, RemainingQuota, Request, Ticket, WaitOutcome};
use ledger::model::{CountedQuotas, Epoch, Incarnation, Spend};
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use waiting::{QueuePlace, SharedAdmission};

/// The time that startup, or a request that needs a change to the ledger, waits for the cluster to have a leader.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A request to reserve capacity from a pool's limits and the caller's limits before an upstream request is sent.
#[derive(Clone, Debug)]
pub struct AdmissionRequest {
    /// The name of the pool (a model or target with its own limits) to reserve capacity from. It is resolved to the
    /// pool ID that `request` needs.
    pub pool: Arc<str>,
    /// The maximum time that the request may wait in the queue.
    pub max_wait: Duration,
    /// The time that the request has already waited in earlier admission attempts. Its arrival time in the queue is
    /// moved back by this much, so that it keeps its original position.
    pub waited: Duration,
    /// The capacity to reserve.
    pub request: Request,
    /// An expired, unused permit that this request replaces, if any. The old permit is released first. Because the
    /// request was already admitted once, it is accepted into the queue even if the queue is full.
    pub renews: Option<ExpiredAdmission>,
}

/// The way in which a request was admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdmissionPath {
    /// Admitted locally, from the capacity that the leader has leased to this node, without contacting the leader.
    Local,
    /// Admitted by the Raft leader on request, without waiting in the queue for capacity.
    Direct,
    /// Admitted after waiting in the queue.
    Queued,
}

/// Whether an admission can be used right away.
#[derive(Clone, Copy, Debug)]
enum AdmissionKind {
    Final,
    /// The admission must be confirmed before the request is sent. Until then, dropping it loses no capacity.
    Provisional,
}

/// Permission to send one request upstream, with the capacity that is reserved for it.
///
/// If this value is dropped before the request is sent, the whole reservation is released. That loses no capacity while
/// the permit is provisional, which it normally is until [`Self::may_send`] confirms it. If the value is dropped after
/// the request was sent and without being settled, the whole reservation is charged.
pub struct AdmissionPermit {
    /// The way in which the request was admitted.
    pub path: AdmissionPath,
    /// The time that the request waited for admission.
    pub wait: Duration,
    /// The request's position when it entered the queue, starting at 1, or `None` if it was not queued.
    pub queue_position: Option<u32>,
    /// The lowest number of tokens that remain in any of the caller's token quotas, or `None` if the caller has no
    /// token quota.
    pub quota_remaining: Option<u64>,
    /// The lowest amount that remains in any of the caller's budgets, in nano-USD, or `None` if the caller has no
    /// budget.
    pub budget_remaining: Option<u64>,
    /// The remaining amounts of the session's limits, as `[budget in nano-USD, tokens]`. An element is `None` if the
    /// session has no such limit.
    pub session_remaining: [Option<u64>; 2],
    /// The tokens and cost that are reserved for the request.
    pub spend: Spend,
    /// The ID of the run of the node's process that made the reservation. It changes with every restart.
    pub incarnation: Incarnation,
    /// The ID of the ledger reservation that the request holds against the limits of its key, user and team, or 0 if
    /// there is none.
    pub reservation: u64,
    /// The sequence number of the node's lease under which the request was admitted. A lease is the node's time-limited
    /// permission to use rate limit capacity that the leader has granted to it.
    pub epoch: Epoch,
    /// The running total of the model's tokens that this node has spent under its lease (see `epoch`), including this
    /// request's tokens.
    pub lease_tokens_spent: u64,
    /// The quotas that the request counts toward.
    pub counted_quotas: CountedQuotas,
    ticket: Option<(Arc<SharedAdmission>, Ticket)>,
    is_sent: bool,
    /// A second permit for the chosen target's own limits, if the target has limits in addition to the model's.
    target_permit: Option<Box<AdmissionPermit>>,
}

impl AdmissionPermit {
    /// Merges `target_permit`, the permit for a target's own limits, into this permit for the model's limits, so that
    /// both are settled or released together.
    ///
    /// `waited` is the total time that the request waited for both permits, or `None` if both had capacity immediately.
    fn combine(mut self, target_permit: Self, waited: Option<Duration>) -> Self {
        self.wait = waited.unwrap_or(self.wait + target_permit.wait);
        if target_permit.path == AdmissionPath::Queued || waited.is_some() {
            self.path = AdmissionPath::Queued;
        }
        self.queue_position = self.queue_position.or(target_permit.queue_position);
        self.target_permit = Some(Box::new(target_permit));
        self
    }

    /// Counts this permit and the permit for the target's own limits as spent, unless either has expired. Returns
    /// whether the request can be sent.
    pub(crate) fn confirm(&mut self) -> bool {
        let Some((shared, ticket)) = &mut self.ticket else { return true };
        let target_ticket = self.target_permit.as_mut().and_then(|permit| permit.ticket.as_mut());
        let mut tickets = [Some(ticket), target_ticket.map(|(_, ticket)| ticket)];
        shared.with_state(|state| {
            let now = clock_now();
            tickets.iter().flatten().all(|ticket| state.holder.is_in_time(now, ticket))
                && tickets.iter_mut().flatten().all(|ticket| {
                    state.holder.confirm(ticket);
                    state.holder.can_send(now, ticket)
                })
        })
    }

    fn is_expired(&self) -> bool {
        self.ticket.as_ref().is_some_and(|(_, ticket)| ticket.is_expired(clock_now()))
    }

    /// Returns the inference engine replica that the request was assigned to, or `None` if its model has no replicas.
    pub fn replica(&self) -> Option<ReplicaId> {
        self.ticket.as_ref()?.1.replica()
    }

    /// Returns whether the permit is still valid, and if so marks the request as sent. A permit is valid for only 100
    /// ms, so call this immediately before writing the request headers. If it returns `false`, the request must be
    /// admitted again.
    pub fn may_send(&mut self) -> bool {
        let is_confirmed = self.confirm();
        self.set_sent(is_confirmed);
        is_confirmed
    }

    /// Marks the request as sent without checking that the permit is still valid, because a response has already been
    /// received. Dropping the permit then charges the reservation. The permit must not be provisional.
    pub(crate) fn mark_responded(&mut self) {
        self.set_sent(true);
    }

    fn set_sent(&mut self, sent: bool) {
        self.is_sent = sent;
        if let Some(target_permit) = &mut self.target_permit {
            target_permit.is_sent = sent;
        }
    }

    /// Returns whether neither this permit nor the permit for the target's own limits, if there is one, has expired.
    pub fn is_fully_valid(&self) -> bool {
        self.is_valid() && self.target_permit.as_deref().is_none_or(Self::is_valid)
    }

    fn is_valid(&self) -> bool {
        self.ticket.as_ref().is_none_or(|(shared, ticket)| shared.lock().holder.is_in_time(clock_now(), ticket))
    }

    /// Releases the caller's concurrency slot while the upstream request continues.
    pub fn release_caller_slot(&mut self) {
        if let Some((shared, ticket)) = &mut self.ticket {
            shared.with_state(|state| state.holder.release_caller_permit(ticket));
        }
    }

    /// Records the request's actual usage `used`, and refunds the unused part of the reservation.
    pub fn settle(mut self, used: Spend) {
        if let Some((shared, ticket)) = self.ticket.take() {
            shared.with_state(|state| state.holder.settle(ticket, used));
        }
        if let Some(target_permit) = self.target_permit.take() {
            target_permit.settle(used);
        }
    }

    /// Records the known usage of a request whose connection closed early. The provider may have generated tokens that
    /// the gateway never read, so the whole reservation still counts toward rate limits.
    pub fn settle_canceled(mut self, used: Spend) {
        if let Some((shared, ticket)) = self.ticket.take() {
            shared.with_state(|state| state.holder.settle_canceled(ticket, used));
        }
        if let Some(target_permit) = self.target_permit.take() {
            target_permit.settle_canceled(used);
        }
    }
}

impl Drop for AdmissionPermit {
    fn drop(&mut self) {
        let Some((shared, ticket)) = self.ticket.take() else { return };
        let used = self.is_sent.then_some(self.spend);
        shared.with_state(|state| match used {
            Some(used) => state.holder.settle(ticket, used),
            None => state.holder.release(ticket),
        });
    }
}

impl fmt::Debug for AdmissionPermit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admitted").field("path", &self.path).field("spend", &self.spend).finish_non_exhaustive()
    }
}

/// A handle to this node's admission control. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Admission {
    /// The shared state, or `None` if scheduling is disabled and every request is admitted.
    shared: Option<Arc<SharedAdmission>>,
    /// The same state, for the node's standing in the cluster, which also matters if scheduling is disabled.
    node: Option<Arc<SharedAdmission>>,
}

impl Admission {
    /// Creates an `Admission` that belongs to no cluster, and ignores limits and queues.
    pub fn disabled() -> Self {
        Self { shared: None, node: None }
    }

    /// Returns whether the upgrade to this release is finalized.
    pub fn is_finalized(&self) -> bool {
        self.node.as_ref().is_none_or(|node| node.is_finalized())
    }

    /// Returns the reason that the cluster cannot reach the feature level at which nodes serve, if there is one.
    pub fn upgrade_blocker(&self) -> Option<String> {
        self.node.as_ref()?.upgrade_blocker()
    }

    /// Returns whether this node has loaded the cluster state. A restarted node may have to wait for a leader first.
    pub fn has_ledger_state(&self) -> bool {
        self.node.as_ref().is_none_or(|node| node.has_ledger_state())
    }

    /// Returns whether this process has registered with the cluster.
    pub fn has_joined(&self) -> bool {
        self.node.as_ref().is_none_or(|node| node.has_joined())
    }

    /// Returns the longest expected network delay for an admission decision by the Raft leader, estimated as 2.5 times
    /// the measured round-trip time. Returns zero if the latency between nodes is negligible, as in a single-zone
    /// cluster.
    pub fn leader_decision_time(&self) -> Duration {
        self.shared.as_ref().and_then(|shared| shared.round_trip()).unwrap_or_default() * 5 / 2
    }

    /// Returns the API keys that have requests queued on this node. The key with the most requests comes first.
    pub fn waiting_keys(&self) -> Vec<waiting::WaitingKey> {
        self.shared.as_ref().map(|shared| shared.waiting_keys()).unwrap_or_default()
    }

    /// Waits until the request is admitted or rejected. Dropping the future removes the request from the queue.
    pub fn admit(&self, request: AdmissionRequest) -> impl Future<Output = Result<AdmissionPermit, Rejection>> {
        self.admit_as(AdmissionKind::Provisional, request)
    }

    /// Works like [`Self::admit`] for a line that a provider's batch service processes. The capacity counts as spent
    /// immediately, because the line keeps its permit for hours and never calls [`AdmissionPermit::may_send`].
    pub fn admit_to_batch_service(
        &self,
        request: AdmissionRequest,
    ) -> impl Future<Output = Result<AdmissionPermit, Rejection>> {
        let pool = Self::batch_service_pool(&request.pool);
        self.admit_as(AdmissionKind::Final, AdmissionRequest { pool, ..request })
    }

    async fn admit_as(
        &self,
        kind: AdmissionKind,
        admission_request: AdmissionRequest,
    ) -> Result<AdmissionPermit, Rejection> {
        let Some(shared) = &self.shared else { return Ok(unlimited_permit(admission_request.request.spend)) };
        let (request, place) = match Self::admit_or_enqueue(shared, kind, &admission_request)? {
            ControlFlow::Break(admitted) => return Ok(admitted),
            ControlFlow::Continue(waiting) => waiting,
        };
        wait_for_grant(shared, admission_request.max_wait, &request, place).await
    }

    /// Works like [`Self::admit`], but admits or queues the request during this call instead of when the returned
    /// future is first polled.
    fn start_admission(
        shared: &Arc<SharedAdmission>,
        admission_request: AdmissionRequest,
    ) -> impl Future<Output = Result<AdmissionPermit, Rejection>> {
        let admission = Self::admit_or_enqueue(shared, AdmissionKind::Provisional, &admission_request);
        async move {
            match admission? {
                ControlFlow::Break(admitted) => Ok(admitted),
                ControlFlow::Continue((request, place)) => {
                    wait_for_grant(shared, admission_request.max_wait, &request, place).await
                }
            }
        }
    }

    /// Admits the request immediately from the capacity that this node holds (`Break`), or queues it and returns its
    /// place in the queue (`Continue`).
    ///
    /// This function is separate from `wait_for_grant` so that its local variables do not take up space in the waiting
    /// future.
    fn admit_or_enqueue(
        shared: &Arc<SharedAdmission>,
        kind: AdmissionKind,
        admission_request: &AdmissionRequest,
    ) -> Result<ControlFlow<AdmissionPermit, (Request, QueuePlace)>, Rejection> {
        let admission = shared.with_state(|state| {
            admission_request.renews.iter().for_each(|expired| expired.release(&mut state.holder));
            let request = Request { pool: state.pool(&admission_request.pool)?, ..admission_request.request.clone() };
            let decision = match kind {
                AdmissionKind::Final => state.holder.admit(clock_now(), &request),
                AdmissionKind::Provisional => state.holder.admit_provisionally(clock_now(), &request),
            };
            let place = match decision {
                Decision::Wait(id) => {
                    state
                        .holder
                        .backdate_arrival(id, u64::try_from(admission_request.waited.as_micros()).unwrap_or(u64::MAX));
                    Some(shared.enqueue(state, id, &request, admission_request.renews.is_some()))
                }
                _ => None,
            };
            Some((request, decision, place))
        });
        let Some((request, decision, place)) = admission else {
            return Err(Rejection::Unavailable { retry_after: Duration::from_secs(1) });
        };
        if let Some(place) = place {
            return Ok(ControlFlow::Continue((request, place?)));
        }
        match decision {
            Decision::Admit(ticket) => Ok(ControlFlow::Break(granted_permit(
                shared,
                AdmissionPath::Local,
                Duration::ZERO,
                request.spend,
                ticket,
                None,
            ))),
            Decision::TooLarge { dimension, max: most } => {
                Err(Rejection::NeverFits { dimension, limit: most, owner: LimitOwner::Model, oversize: None })
            }
            Decision::UnknownPool | Decision::Wait(_) => {
                Err(Rejection::Unavailable { retry_after: Duration::from_secs(1) })
            }
        }
    }
}

/// Returns this machine's boot clock reading as the ledger's time type.
pub fn clock_now() -> ledger::time::BootTime {
    ledger::time::BootTime(clock::boot_us())
}

/// Waits in the queue for a decision. Any early exit gives up the request's place in the queue.
async fn wait_for_grant(
    shared: &Arc<SharedAdmission>,
    max_wait: Duration,
    request: &Request,
    mut place: QueuePlace,
) -> Result<AdmissionPermit, Rejection> {
    let started_us = clock::boot_us();
    let outcome = tokio::time::timeout(max_wait, place.outcome()).await;
    let wait = Duration::from_micros(clock::boot_us().saturating_sub(started_us));
    let outcome = match outcome {
        Ok(Some(outcome)) => outcome,
        // The pool was removed, or its limit was lowered below the size of the request.
        Ok(None) => {
            let limit = shared.lock().holder.exceeded_limit(request);
            return Err(match limit {
                Some((dimension, maximum)) => {
                    Rejection::NeverFits { dimension, limit: maximum, owner: LimitOwner::Model, oversize: None }
                }
                None => Rejection::Unavailable { retry_after: Duration::from_secs(1) },
            });
        }
        Err(_) => return Err(place.timeout_rejection(request)),
    };
    match outcome {
        WaitOutcome::Granted { ticket, position, aged } => {
            if aged {
                shared.count_aged_grant();
            }
            let path = if position.is_some() || ticket.is_without_lease() {
                AdmissionPath::Queued
            } else {
                AdmissionPath::Direct
            };
            Ok(granted_permit(shared, path, wait, request.spend, ticket, position))
        }
        WaitOutcome::Rejected { scope, dimension, retry, retry_us } => {
            Err(shared.rejection(scope, dimension, retry, Duration::from_micros(retry_us)))
        }
    }
}

fn granted_permit(
    shared: &Arc<SharedAdmission>,
    path: AdmissionPath,
    wait: Duration,
    spend: Spend,
    ticket: Ticket,
    queue_position: Option<u32>,
) -> AdmissionPermit {
    let left = ticket.remaining_quota();
    let RemainingQuota { tokens: quota_remaining, budget: budget_remaining, session: session_remaining, counted } =
        left;
    AdmissionPermit {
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
        lease_tokens_spent: ticket.tokens_spent(),
        counted_quotas: counted,
        ticket: Some((shared.clone(), ticket)),
        is_sent: false,
        target_permit: None,
    }
}

fn unlimited_permit(spend: Spend) -> AdmissionPermit {
    AdmissionPermit {
        path: AdmissionPath::Local,
        wait: Duration::ZERO,
        queue_position: None,
        quota_remaining: None,
        budget_remaining: None,
        session_remaining: [None; 2],
        spend,
        incarnation: Incarnation::default(),
        reservation: 0,
        epoch: Epoch::default(),
        lease_tokens_spent: 0,
        counted_quotas: CountedQuotas::default(),
        ticket: None,
        is_sent: false,
        target_permit: None,
    }
}
