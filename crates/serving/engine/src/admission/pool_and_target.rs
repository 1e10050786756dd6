//! Reserves capacity from both a pool and a target with its own limits, or from neither.
//!
//! An admission is valid only briefly (ledger rule g), so a request cannot hold one admission while it waits for the
//! other. The request waits for whichever limit lacked capacity and then reserves from the other, which usually has
//! capacity. This requires a leader that decides before the first admission expires. A distant leader instead receives
//! both requests in one message and grants both in one reply.

use super::waiting::SharedAdmission;
use super::{Admission, Admitted, Ask, Path, Refusal};
use ledger::holder::Request;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for the second admission while the first is held. It is part of the time between admission and sending,
/// so it cannot grow with distance.
const TOGETHER_WITHIN: Duration = Duration::from_millis(40);

/// The targets that a request can be sent to.
pub trait AlternativeTargets {
    /// Returns the name of the ledger pool for the current target's own limits, if it has any.
    fn own_pool(&self) -> Option<Arc<str>>;

    /// Switches to another target because the current target has no capacity. Returns `false` if there is no other
    /// target.
    fn try_next(&mut self) -> bool;
}

impl Admission {
    /// Waits until both the pool and the target have capacity. If the target is full, switches to another target that
    /// might have capacity.
    ///
    /// # Errors
    /// Returns a [`Refusal`] if the request is rejected.
    pub async fn admit_to(&self, ask: Ask, targets: &mut impl AlternativeTargets) -> Result<Admitted, Refusal> {
        if let Some(shared) = &self.shared
            && let Some(round_trip) = shared.round_trip()
        {
            return Box::pin(self.admit_together(shared, round_trip, ask, targets)).await;
        }
        let began = Instant::now();
        let until = Instant::now() + ask.max_wait;
        let mut target_first = false;
        let mut has_waited = false;
        loop {
            let max_wait = until.saturating_duration_since(Instant::now());
            let of_pool = Ask { max_wait, ..ask.clone() };
            let Some(pool) = targets.own_pool() else { return self.admit(of_pool).await };
            let of_target = target_ask(pool, &of_pool);
            let (first, second) = if target_first { (of_target, of_pool) } else { (of_pool, of_target) };
            let first = self.admit(first).await?;
            let second = self.admit(Ask { max_wait: TOGETHER_WITHIN.min(max_wait), ..second }).await;
            let refusal = match second {
                Ok(second) => {
                    let (pool, target) = if target_first { (second, first) } else { (first, second) };
                    return Ok(pool.beside(target, has_waited.then(|| began.elapsed())));
                }
                Err(refusal) => refusal,
            };
            drop(first);
            has_waited = true;
            if !target_first && targets.try_next() {
                continue;
            }
            if matches!(refusal, Refusal::Tenant { .. } | Refusal::Held { .. } | Refusal::NeverFits { .. }) {
                return Err(refusal);
            }
            target_first = !target_first;
        }
    }

    /// Requests the capacity of the pool and of the target in one message, until both are granted at the same time.
    async fn admit_together(
        &self,
        shared: &Arc<SharedAdmission>,
        round_trip: Duration,
        ask: Ask,
        targets: &mut impl AlternativeTargets,
    ) -> Result<Admitted, Refusal> {
        let began = Instant::now();
        let remaining = || {
            let elapsed = began.elapsed();
            Ask { max_wait: ask.max_wait.saturating_sub(elapsed), waited: ask.waited + elapsed, ..ask.clone() }
        };
        // Admissions that expired or have no counterpart.
        let mut unpaired: Vec<Admitted> = Vec::new();
        let mut was_pool_late = false;
        let mut has_queued = false;
        loop {
            let Some(name) = targets.own_pool() else {
                drop(unpaired);
                return self.admit(remaining()).await;
            };
            let decided_by = Instant::now() + 3 * round_trip + TOGETHER_WITHIN;
            let (pool, target) = {
                // The leader sees the returned capacity together with the new requests, which have kept their places in
                // the queues.
                let _batch = shared.batch();
                unpaired.clear();
                let pool = Self::start_admission(shared, remaining());
                (pool, Self::start_admission(shared, target_ask(name.clone(), &remaining())))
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
            let was_local = early.path == Path::Local;
            let mut early = Some(early);
            let late = if is_pool_early { &mut target } else { &mut pool };
            let mut outcome = tokio::time::timeout(TOGETHER_WITHIN, &mut *late).await.ok();
            if outcome.is_none() {
                // When both limits are saturated, requests could keep trading them. So the pool's capacity stays
                // reserved until the next attempt, in which the oldest request gets both.
                unpaired.extend(early.take().filter(|_| is_pool_early && was_pool_late));
                was_pool_late |= !is_pool_early;
                outcome = tokio::time::timeout_at(decided_by, &mut *late).await.ok();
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
            has_queued |= late.path == Path::Queued;

            // Capacity that this node admitted in memory a moment ago is probably still available.
            if early.is_none() && was_local {
                let again = Ask { max_wait: Duration::ZERO, ..remaining() };
                early = self.admit(if is_pool_early { again } else { target_ask(name, &again) }).await.ok();
            }
            let Some(early) = early else {
                unpaired.push(late);
                continue;
            };
            let (pool, target) = if is_pool_early { (early, late) } else { (late, early) };
            let is_local = pool.path == Path::Local && target.path == Path::Local;
            let mut both = pool.beside(target, has_queued.then(|| began.elapsed()));
            if !is_local {
                both.wait = began.elapsed();
            }
            if !is_local && both.path == Path::Local {
                both.path = Path::Direct;
            }
            return Ok(both);
        }
    }
}

/// Returns the same request for the pool of its target. The caller's limits are charged once, with the model's pool.
fn target_ask(pool: Arc<str>, of_pool: &Ask) -> Ask {
    let request = Request { tenants: Arc::new([]), ..of_pool.request.clone() };
    Ask { pool, request, ..of_pool.clone() }
}
