//! Reserves capacity for a request from both its model's limits (the pool) and its target's own limits. The request
//! gets both reservations or neither.
//!
//! An admission is valid for only 100 ms, so a request cannot hold one admission while it waits for the other. The
//! request waits for whichever limit lacked capacity and then reserves from the other, which usually has capacity. This
//! requires a leader that decides before the first admission expires. A distant leader instead receives both requests
//! in one message and grants both in one reply. A nearby leader can be just as slow, e.g. because of its disk, so a
//! request also switches to one message if it could not get its admissions one after the other.
//!
//! Both admissions are provisional until the request is sent, so that either can be given back.

use super::waiting::SharedAdmission;
use super::{Admission, AdmissionPath, AdmissionPermit, AdmissionRequest, Rejection};
use ledger::holder::Request;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for getting a request's second permit while it holds the first. A request needs two permits if both its
/// model and its target have limits. The timeout is not extended for network latency, because the first permit would
/// expire in the meantime.
const SECOND_ADMISSION_TIMEOUT: Duration = Duration::from_millis(40);

/// The number of times that a request's two permits can arrive too far apart before it tries another target.
const MISSED_PAIRS_MAX: u32 = 3;

/// The targets that a request can be sent to.
pub trait AlternativeTargets {
    /// Returns the name of the ledger pool for the current target's own limits, if it has any.
    fn own_pool(&self) -> Option<Arc<str>>;

    /// Returns whether the request may switch targets only if the current target is really full, because earlier
    /// targets are better.
    fn fills_in_order(&self) -> bool;

    /// Switches to another target because the current target has no capacity. Returns `false` if there is no other
    /// target.
    fn try_next(&mut self) -> bool;
}

impl Admission {
    /// Waits until both the model's limits and the current target's own limits have capacity for the request. If the
    /// target is full, switches to another of `targets` that might have capacity.
    pub async fn admit_with_target(
        &self,
        admission_request: AdmissionRequest,
        targets: &mut impl AlternativeTargets,
    ) -> Result<AdmissionPermit, Rejection> {
        let started_at = Instant::now();
        if let Some(shared) = &self.shared
            && (admission_request.renews.is_some() || shared.round_trip().is_some())
        {
            return Box::pin(self.admit_together(shared, started_at, None, admission_request, targets)).await;
        }
        let until = Instant::now() + admission_request.max_wait;
        if targets.fills_in_order()
            && let Some(permit) = Box::pin(self.admit_in_order(&admission_request, targets)).await?
        {
            return Ok(permit);
        }
        let mut target_first = false;
        let mut has_waited = false;
        loop {
            let max_wait = until.saturating_duration_since(Instant::now());
            let pool_request = AdmissionRequest { max_wait, ..admission_request.clone() };
            let Some(pool) = targets.own_pool() else { return self.admit(pool_request).await };
            let of_target = target_request(pool, &pool_request);
            let (first, second) = if target_first { (of_target, pool_request) } else { (pool_request, of_target) };
            let first = self.admit(first).await?;
            let second =
                self.admit(AdmissionRequest { max_wait: SECOND_ADMISSION_TIMEOUT.min(max_wait), ..second }).await;
            let rejection = match second {
                Ok(second) => {
                    let (pool, target) = if target_first { (second, first) } else { (first, second) };
                    return Ok(pool.combine(target, has_waited.then(|| started_at.elapsed())));
                }
                Err(rejection) => rejection,
            };
            has_waited = true;
            if !target_first && targets.try_next() {
                continue;
            }
            if matches!(
                rejection,
                Rejection::Tenant { .. } | Rejection::QuotaReserved { .. } | Rejection::NeverFits { .. }
            ) {
                return Err(rejection);
            }
            // Neither order has worked, so both limits are full or the leader is slow.
            if target_first && let Some(shared) = &self.shared {
                return Box::pin(self.admit_together(shared, started_at, Some(first), admission_request, targets))
                    .await;
            }
            target_first = !target_first;
        }
    }

    /// Admits a request to the first of `targets` that has capacity. Returns `None` if all of them are full.
    async fn admit_in_order(
        &self,
        request: &AdmissionRequest,
        targets: &mut impl AlternativeTargets,
    ) -> Result<Option<AdmissionPermit>, Rejection> {
        let mut model = self.admit(request.clone()).await?;
        while let Some(pool) = targets.own_pool() {
            if let Some(target) = self.admit_unless_full(target_request(pool, request)).await {
                // The search can outlast the model's permit. If it cannot be replaced locally, both are renewed later.
                if model.is_expired()
                    && let Ok(new) = self.admit(AdmissionRequest { max_wait: Duration::ZERO, ..request.clone() }).await
                {
                    let old = std::mem::replace(&mut model, new);
                    (model.path, model.wait, model.queue_position) = (old.path, old.wait, old.queue_position);
                }
                return Ok(Some(model.combine(target, None)));
            }
            if !targets.try_next() {
                return Ok(None);
            }
        }
        Ok(Some(model))
    }

    /// Admits a request against both the model's and the target's limits by asking the leader for both permits in one
    /// message. Retries until it holds both at the same time. It is used when the leader takes so long to decide that
    /// the first permit would expire while the second is requested.
    ///
    /// The request has been waiting since `started_at`. `unused` is a permit that it has already waited for.
    async fn admit_together(
        &self,
        shared: &Arc<SharedAdmission>,
        started_at: Instant,
        unused: Option<AdmissionPermit>,
        admission_request: AdmissionRequest,
        targets: &mut impl AlternativeTargets,
    ) -> Result<AdmissionPermit, Rejection> {
        let round_trip = shared.round_trip().unwrap_or(SECOND_ADMISSION_TIMEOUT);
        let remaining = || after_waiting(&admission_request, started_at.elapsed());
        let mut has_queued = unused.is_some();
        // Admissions that expired or have no counterpart.
        let mut unpaired = Vec::from_iter(unused);
        let mut was_pool_late = false;
        let mut missed_pairs = 0;
        loop {
            let Some(name) = skip_exhausted_targets(shared, &admission_request, targets) else {
                drop(unpaired);
                return self.admit(remaining()).await;
            };
            let decided_by = Instant::now() + 3 * round_trip + SECOND_ADMISSION_TIMEOUT;
            let (pool, target) = {
                // The leader sees the returned capacity together with the new requests, which have kept their places in
                // the queues.
                let _batch = shared.batch_messages();
                unpaired.clear();
                let pool = Self::start_admission(shared, remaining());
                (pool, Self::start_admission(shared, target_request(name.clone(), &remaining())))
            };
            let mut pool = pin!(pool);
            let mut target = pin!(target);
            let (early, is_pool_early) = tokio::select! {
                biased;
                early = &mut pool => (early, true),
                early = &mut target => (early, false),
            };
            let early = match early {
                Err(_) if !is_pool_early && targets.try_next() => continue,
                early => early?,
            };

            // An admission expires soon, so the early one is returned if the other takes longer.
            let was_local = early.path == AdmissionPath::Local;
            let mut early = Some(early);
            let late = if is_pool_early { &mut target } else { &mut pool };
            let mut outcome = tokio::time::timeout(SECOND_ADMISSION_TIMEOUT, &mut *late).await.ok();
            if outcome.is_none() {
                // When both limits are saturated, requests could keep trading them. So the pool's capacity stays
                // reserved until the next attempt, in which the oldest request gets both.
                unpaired.extend(early.take().filter(|_| is_pool_early && was_pool_late));
                was_pool_late |= !is_pool_early;
                outcome = tokio::time::timeout_at(decided_by, &mut *late).await.ok();
            }
            if outcome.is_none() && is_pool_early && targets.fills_in_order() {
                outcome = shared.wait_unless_full((&name, admission_request.request.spend), &mut *late).await;
            }
            let is_target_full = is_pool_early && !matches!(outcome, Some(Ok(_)));
            if is_target_full && targets.try_next() {
                has_queued = true;
                unpaired.extend(early);
                continue;
            }
            let late = match outcome {
                Some(outcome) => outcome?,
                None => late.await?,
            };
            has_queued |= late.path == AdmissionPath::Queued;

            // Capacity that this node admitted in memory a moment ago is probably still available.
            if early.is_none() && was_local {
                let again = AdmissionRequest { max_wait: Duration::ZERO, ..remaining() };
                let again = if is_pool_early { again } else { target_request(name, &again) };
                early = self.admit(again).await.ok();
            }
            let Some(early) = early else {
                unpaired.push(late);
                missed_pairs += 1;
                if missed_pairs >= MISSED_PAIRS_MAX && targets.try_next() {
                    missed_pairs = 0;
                }
                continue;
            };
            let (pool, target) = if is_pool_early { (early, late) } else { (late, early) };
            return Ok(combine_permits(pool, target, has_queued, started_at));
        }
    }
}

/// Returns a copy of `request` that keeps its deadline and its place in the queue after it has waited for `elapsed`.
fn after_waiting(request: &AdmissionRequest, elapsed: Duration) -> AdmissionRequest {
    AdmissionRequest {
        max_wait: request.max_wait.saturating_sub(elapsed),
        waited: request.waited + elapsed,
        ..request.clone()
    }
}

/// Spills over from the preferred targets that the ledger shows as full. Returns the pool of the target that is current
/// afterward, if that target has its own limits.
fn skip_exhausted_targets(
    shared: &SharedAdmission,
    request: &AdmissionRequest,
    targets: &mut impl AlternativeTargets,
) -> Option<Arc<str>> {
    loop {
        let name = targets.own_pool()?;
        // A renewal is returning the capacity that it needs, which the ledger does not show yet.
        let can_spill = targets.fills_in_order() && request.renews.is_none();
        if !(can_spill && shared.is_exhausted(&name, request.request.spend) && targets.try_next()) {
            return Some(name);
        }
    }
}

/// Merges the permits for a model's limits and for its target's limits into one. The result counts as admitted locally
/// (`AdmissionPath::Local`) only if both permits were.
fn combine_permits(
    pool: AdmissionPermit,
    target: AdmissionPermit,
    has_queued: bool,
    started: Instant,
) -> AdmissionPermit {
    let is_local = pool.path == AdmissionPath::Local && target.path == AdmissionPath::Local;
    let mut both = pool.combine(target, has_queued.then(|| started.elapsed()));
    if !is_local {
        both.wait = started.elapsed();
    }
    if !is_local && both.path == AdmissionPath::Local {
        both.path = AdmissionPath::Direct;
    }
    both
}

/// Builds the admission request for a target's own limits (`pool`) from the request for the model's limits
/// (`pool_request`). The caller's limits are omitted, because `pool_request` already counts against them.
fn target_request(pool: Arc<str>, pool_request: &AdmissionRequest) -> AdmissionRequest {
    let request = Request { tenants: Arc::new([]), ..pool_request.request.clone() };
    AdmissionRequest { pool, request, ..pool_request.clone() }
}
